//! The parts of the Data tab that list a contract's tables for queries, and add one.

use askama::{Template, filters::Safe};
use client::TermsStatus;
use tasks::{
    TextKind,
    data::{owner_store::ProfileStore, provide::Destination, tables::TableState},
};

use super::{TableRow, carry_over, delivery, owner_view::is_undelivered, tables_url, usage::OpenedFiles};
use crate::{
    context::PageContext,
    error_page::Result,
    page::render,
    queries::catalog,
    text_pages::TextPages as _,
    user::{FormAction, FormSection},
};

/// Both parts are empty unless the terms have a budget and provide for results, which queries need.
#[derive(Default)]
pub(crate) struct TableSections {
    pub(crate) list: FormSection,
    /// Empty if the viewer cannot add a table.
    pub(crate) upload: FormSection,
    /// Whether the contract has tables, or the viewer can carry some over.
    pub(crate) has_any: bool,
    /// Why `upload` is empty.
    pub(crate) obstacle: &'static str,
}

impl TableSections {
    /// Returns the parts for a contract whose tables could not be read.
    pub(crate) fn unavailable() -> Self {
        Self {
            list: FormSection::new("<p>The tables could not be loaded.</p>".to_owned(), []),
            has_any: true,
            obstacle: "Reload this page to add a table.",
            ..Self::default()
        }
    }
}

#[derive(Template)]
#[template(path = "tables/section.html")]
struct TableList<'a> {
    /// URL of the contract page.
    here: String,
    /// The contract that has replaced this contract.
    successor: Option<&'a str>,
    tables: Vec<(TableRow, Usage)>,
    carry_over: Safe<&'a str>,
}

#[derive(Template)]
#[template(path = "tables/bring.html")]
struct TableUpload<'a> {
    form_token: &'a str,
    /// URL of the contract page.
    here: String,
    /// URL to which a new table's file is uploaded.
    address: String,
    /// The profile's folder, which is empty if it has none. `None` if no folder can be chosen in the web UI.
    folder: Option<String>,
    asks_delivery: bool,
}

/// What is known about clean rooms' use of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Usage {
    /// The viewer owns the table and must deliver its latest file.
    Undelivered,
    Unread,
    InUse,
}

/// Renders the list of tables and the form that adds one.
pub(crate) async fn sections(
    visit: &PageContext,
    contract: &str,
    status: Option<&TermsStatus>,
    asks_delivery: bool,
) -> Result<TableSections> {
    let terms = status.map(tasks::agreement::terms::in_force).unwrap_or_default();
    if terms.budgets.is_empty() || terms.results.is_none() {
        let obstacle = match status {
            None => "The parties can add tables once the contract is in force.",
            Some(_) => {
                "Queries need terms with a privacy budget, reviewers and recipients. To add them, draft a new version \
                 under Agreement."
            }
        };
        return Ok(TableSections { obstacle, ..TableSections::default() });
    }
    let successor = status.and_then(|status| status.replaced_by.as_deref());
    let is_party = visit.has_joined() && visit.session.member_id().is_some_and(|me| terms.has_party(me) != Some(false));
    let can_add = is_party && successor.is_none();
    let carry_over = match can_add && terms.replaces.is_some() {
        true => carry_over::form(visit, contract).await?,
        false => FormSection::default(),
    };
    let list = TableList {
        here: TextKind::Contract.address(contract),
        successor,
        tables: rows(visit, contract).await?,
        carry_over: carry_over.html(),
    };
    let upload = TableUpload {
        form_token: visit.site.form_token(),
        here: TextKind::Contract.address(contract),
        address: tables_url(contract),
        folder: folder(visit),
        asks_delivery,
    };
    Ok(TableSections {
        obstacle: "Only the contract's parties can add tables.",
        has_any: !list.tables.is_empty() || !list.carry_over.0.trim().is_empty(),
        list: FormSection::new(render(&list)?, carry_over.actions.clone()),
        upload: match can_add {
            true => FormSection::new(render(&upload)?, [FormAction::new(&upload.address, "upload")]),
            false => FormSection::default(),
        },
    })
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
    let agent = &visit.site.agent;
    if agent.profile().is_none() || crate::user::current_user().is_some() {
        return None;
    }
    match delivery::for_profile(visit) {
        Destination::ByHand => Some(String::new()),
        Destination::Store(ProfileStore::Folder(folder)) => Some(folder.display().to_string()),
        _ => None,
    }
}
