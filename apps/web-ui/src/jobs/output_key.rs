//! Shows the public key that another party needs to propose a private output for this member.

use askama::Template;
use axum::extract::Path;

use super::urls;
use crate::{
    context::PageContext,
    error_page::Result,
    form::{EmptyForm, Form},
    page::{PageLayout, Section, page},
};

#[derive(Template)]
#[template(path = "jobs/output_key.html")]
struct OutputKeyPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    key: String,
}

/// Derives the key. This takes a form, because the signing key may be on a token that asks for a touch.
pub(super) async fn show(visit: PageContext, Path(contract): Path<String>, _: Form<EmptyForm>) -> Result {
    visit.service().contract(&contract).await?;
    let key = visit.service().output_public_key(&contract).await?.to_string();
    Ok(page(&OutputKeyPage { frame: visit.frame(Section::Contracts), contract: &contract, key }))
}
