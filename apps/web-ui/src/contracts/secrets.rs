//! The list of a contract's secrets, by name.

use askama::Template;
use axum::extract::{Path, Query};
use client::Names;
use tasks::TextKind;

use crate::{
    context::PageContext,
    error_page::Result,
    page::{PageLayout, Section, page},
    search::{Search, SearchResults},
    text_pages::TextPages as _,
};

/// Maximum number of secrets shown on the Data tab. A separate page lists them all.
const MAX_SECRETS: usize = 20;

/// A secret's name, and its owner if its ID includes one.
pub(super) struct SecretRow {
    pub(super) owner: Option<String>,
    pub(super) name: String,
}

impl SecretRow {
    /// Returns rows for the first `MAX_SECRETS` secrets, which the Data tab shows.
    pub(super) fn first_rows(ids: &[String], names: &Names) -> Vec<Self> {
        ids.iter().take(MAX_SECRETS).map(|id| Self::new(id, names)).collect()
    }

    fn new(id: &str, names: &Names) -> Self {
        match id.split_once('_').filter(|(owner, _)| crypto::is_sha256(owner)) {
            Some((owner, name)) => Self { owner: Some(names.of(owner).to_owned()), name: name.to_owned() },
            None => Self { owner: None, name: id.to_owned() },
        }
    }
}

#[derive(Template)]
#[template(path = "contracts/secrets.html")]
struct SecretsPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    address: String,
    /// URL of this list.
    list: String,
    search: &'a Search,
    rows: Vec<SecretRow>,
    /// Number of secrets that match the search.
    found: usize,
    total: usize,
    pages: usize,
}

/// Shows a paginated list of all the contract's secrets.
pub(super) async fn show(visit: PageContext, Path(id): Path<String>, Query(mut search): Query<Search>) -> Result {
    let ids = visit.service().secrets(&id).await?;
    let searched = ids.iter().map(|id| {
        let owner = id.split_once('_').map_or("", |(owner, _)| visit.names.of(owner));
        (id, format!("{owner} {id}"))
    });
    let SearchResults { items, found, pages } = search.select(searched, |(_, words)| words);
    let address = TextKind::Contract.address(&id);
    Ok(page(&SecretsPage {
        frame: visit.frame(Section::Contracts),
        contract: &id,
        list: format!("{address}/secrets"),
        address,
        search: &search,
        rows: items.iter().map(|(id, _)| SecretRow::new(id, &visit.names)).collect(),
        found,
        total: ids.len(),
        pages,
    }))
}
