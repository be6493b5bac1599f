//! Restores consent for a withdrawn table. In the team portal, this is separate from storing the table's key, because
//! consent requires the `sign` role and may require dual approval.

use axum::extract::Path;
use client::Precondition;
use serde::Deserialize;

use super::{LoadedTable, table_url};
use crate::{context::PageContext, error_page::Result, form::Form, page::redirect_to};

#[derive(Debug, Deserialize)]
pub(super) struct ConsentFields {
    /// The ledger position at which the page was rendered. If consent is withdrawn after that position, this form can
    /// no longer restore it.
    read_at: Option<Precondition>,
}

pub(super) async fn give(
    visit: PageContext,
    Path((contract, name)): Path<(String, String)>,
    Form(fields): Form<ConsentFields>,
) -> Result {
    LoadedTable::read_own(&visit, &contract, &name).await?;
    let address = table_url(&contract, &name);
    let signing = visit.session.signed(|service| async move {
        tasks::data::tables::allow(&contract, &name, &service.unchanged_since(fields.read_at)).await
    });
    signing.await?;
    Ok(redirect_to(&address))
}
