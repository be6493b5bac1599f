//! The section of the contract page that lists the tables of a contract that supports questions.

use askama::{Template, filters::Safe};
use client::TermsStatus;
use protocol::terms::Terms;
use workflows::{TextKind, owner_store::ProfileStore, tables::TableState};

use super::{TableRow, carry_over, delivery::Destination, owner_view::is_undelivered, tables_url, usage::OpenedFiles};
use crate::{
    context::PageContext,
    error_page::Result,
    page::{PageLayout, Section, render},
    questions::catalog,
    text_pages::TextPages as _,
    user::{FormAction, FormSection},
};

#[derive(Template)]
#[template(path = "tables/section.html")]
struct TablesSection<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    here: String,
    /// URL to which a new table's file is uploaded.
    address: String,
    /// Explanation of what the terms lack in order to support questions, if anything.
    missing: Option<&'static str>,
    /// The contract that has replaced this contract.
    successor: Option<&'a str>,
    tables: Vec<(TableRow, Usage)>,
    carry_over: Safe<&'a str>,
    /// Whether the current member owns any of the tables.
    has_own: bool,
    /// Whether the viewer is a party, and so can add tables.
    is_party: bool,
    /// Whether the contract's attestation policy admits any clean room.
    has_policy: bool,
    /// The profile's folder, which is empty if it has none. `None` if no folder can be chosen in the web UI.
    folder: Option<String>,
}

/// What is known about clean rooms' use of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Usage {
    /// The viewer owns the table and must deliver its latest file.
    Undelivered,
    Unread,
    InUse,
}

/// Checks whether a contract's terms support questions. Returns `None` if the terms do not concern questions at all,
/// `Some(Some(reason))` if something is missing, and `Some(None)` if they are complete.
fn missing_terms(terms: &Terms) -> Option<Option<&'static str>> {
    match (terms.budgets.is_empty(), terms.results.is_some()) {
        (true, false) => None,
        (true, true) => Some(Some(
            "This contract does not support queries, because its terms do not include a privacy budget.",
        )),
        (false, false) => Some(Some(
            "This contract does not support queries, because its terms do not say who reviews and receives results.",
        )),
        (false, true) => Some(None),
    }
}

/// Renders the tables section of a contract page. The section is empty if the terms do not concern questions.
///
/// # Errors
/// Fails if a request to the service fails.
pub(crate) async fn section(visit: &PageContext, contract: &str, status: Option<&TermsStatus>) -> Result<FormSection> {
    let terms = status.map(workflows::terms::in_force).unwrap_or_default();
    let Some(missing) = missing_terms(&terms) else {
        return Ok(FormSection::default());
    };
    let successor = status.and_then(|status| status.replaced_by.as_deref());
    let is_party = crate::proposals::create::require_membership(visit).is_ok()
        && visit
            .session
            .member_id()
            .is_some_and(|me| terms.has_party(me) != Some(false));
    let can_add = is_party && missing.is_none() && successor.is_none();
    let carry_over = match can_add && terms.replaces.is_some() {
        true => carry_over::form(visit, contract).await?,
        false => FormSection::default(),
    };
    let tables = match missing {
        Some(_) => Vec::new(),
        None => rows(visit, contract).await?,
    };
    let section = TablesSection {
        frame: visit.frame(Section::Contracts),
        contract,
        here: TextKind::Contract.address(contract),
        address: tables_url(contract),
        missing,
        successor,
        has_own: tables.iter().any(|(row, _)| row.is_mine),
        tables,
        carry_over: carry_over.html(),
        is_party,
        has_policy: !can_add || !visit.service().policy(contract).await?.claims.is_empty(),
        folder: folder(visit),
    };
    let upload = can_add.then(|| FormAction::new(&section.address, "upload"));
    let actions = carry_over.actions.iter().cloned().chain(upload);
    Ok(FormSection::new(render(&section)?, actions))
}

async fn rows(visit: &PageContext, contract: &str) -> Result<Vec<(TableRow, Usage)>> {
    let service = visit.service();
    let tables = catalog::tables(service, contract).await?;
    if tables.is_empty() {
        return Ok(Vec::new());
    }
    let opened = OpenedFiles::read(service, contract).await;
    let mut rows = Vec::new();
    for table in &tables {
        let row = TableRow::new(contract, table, visit);
        let mut usage = match opened.has_any(service, contract, &table.name).await? {
            true => Usage::InUse,
            false => Usage::Unread,
        };
        let is_own = row.is_mine && row.state == TableState::Available;
        if is_own && is_undelivered(visit, contract, &table.name, &opened).await? {
            usage = Usage::Undelivered;
        }
        rows.push((row, usage));
    }
    Ok(rows)
}

/// Returns the profile's folder. Remote stores need settings that only `cgs data store` asks for, and the users of a
/// team portal must not choose where its server writes files.
fn folder(visit: &PageContext) -> Option<String> {
    let agent = visit.site.agent();
    if agent.profile().is_none() || crate::user::current_user().is_some() {
        return None;
    }
    match Destination::read(agent) {
        Destination::Unset => Some(String::new()),
        Destination::Store(ProfileStore::Folder(folder)) => Some(folder.display().to_string()),
        _ => None,
    }
}
