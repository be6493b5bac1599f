//! Pages for a contract's data tables, which clean rooms answer questions about: a summary of the owners' table
//! descriptions, and a page for each table.

mod consent;
mod delivery;
mod describe;
mod fields;
mod owner_view;
mod problem;
mod sign;
mod store;
mod summary;
mod update;
mod uploads;

use std::{
    fs::File,
    io::{self, Read as _},
};

use askama::{Template, filters::Safe};
use axum::{
    Extension,
    body::{Body, Bytes},
    extract::Path,
};
use client::{Precondition, TermsStatus};
use futures_util::stream;
use http::StatusCode;
use protocol::terms::Terms;
use tabular::TableWarning;
use tokio::sync::mpsc;

use crate::{
    FormPermission,
    context::PageContext,
    drafts::TextPages as _,
    error_page::{Refusal, Result},
    page::{PageLayout, Section, download, render},
    questions::catalog::{self, DescribedTable},
    routes::Routes,
    text::{attachment, segment},
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};
use delivery::{Delivery, Destination, FileStatus};
use owner_view::{OwnerView, WaitingFile, is_undelivered};
use problem::Problem;
use uploads::{Attempt, MAX_UPLOAD_BYTES, PendingUploads, disk_refusal};

/// Size of each chunk of a file download, in bytes. `QUEUE` is the number of chunks buffered for the browser.
const CHUNK_BYTES: usize = 256 << 10;
const QUEUE: usize = 4;

pub(crate) fn routes() -> Routes {
    Routes::new()
        .upload(
            "/ui/contracts/{id}/tables",
            FormPermission::Keys,
            MAX_UPLOAD_BYTES,
            describe::upload,
        )
        .page("/ui/contracts/{id}/new-tables", describe::unsigned_uploads)
        .page("/ui/contracts/{id}/new-table/{file}", describe::show)
        .form(
            "/ui/contracts/{id}/new-table/{file}/look",
            FormPermission::Look,
            describe::preview,
        )
        .form(
            "/ui/contracts/{id}/new-table/{file}/describe",
            FormPermission::Proposals,
            describe::sign_for,
        )
        .page("/ui/contracts/{id}/tables/{name}", show)
        .page("/ui/contracts/{id}/tables/{name}/file", encrypted_file)
        .upload(
            "/ui/contracts/{id}/tables/{name}/newer",
            FormPermission::Keys,
            MAX_UPLOAD_BYTES,
            update::replace,
        )
        .form(
            "/ui/contracts/{id}/tables/{name}/retry",
            FormPermission::Keys,
            update::retry,
        )
        .form(
            "/ui/contracts/{id}/tables/{name}/consent",
            FormPermission::Consent,
            consent::give,
        )
        .form(
            "/ui/contracts/{id}/tables/{name}/take-back",
            FormPermission::Keys,
            update::take_back,
        )
        .with_extension(PendingUploads::default())
}

fn tables_url(contract: &str) -> String {
    format!("/ui/contracts/{}/tables", segment(contract))
}

/// Returns the URL of the form for describing an uploaded file.
fn new_table_url(contract: &str, file: &str) -> String {
    format!("/ui/contracts/{}/new-table/{}", segment(contract), segment(file))
}

fn table_url(contract: &str, name: &str) -> String {
    format!("{}/{}", tables_url(contract), segment(name))
}

// The tables section of the contract page.

/// Section of the contract page that lists the tables of a contract that supports questions.
#[derive(Template)]
#[template(path = "tables/section.html")]
struct TablesSection {
    frame: PageLayout,
    address: String,
    /// URL that lists the user's uploads that are not signed yet.
    begun: String,
    /// Explanation of what the terms lack in order to support questions, if anything.
    missing: Option<&'static str>,
    tables: Vec<TableRow>,
    /// Whether the current member owns any of the tables.
    has_own: bool,
    is_member: bool,
}

/// Summary of a table, as visible to the other parties.
struct TableRow {
    name: String,
    address: String,
    /// Display name of the table's owner.
    owner: String,
    is_mine: bool,
    words: Safe<String>,
    time: Option<i64>,
    /// Whether clean rooms may currently use the table.
    is_allowed: bool,
    /// Whether the viewer owns the table and may still have to deliver its file. Set only for the contract page.
    is_undelivered: bool,
}

impl TableRow {
    fn new(contract: &str, one: &DescribedTable, visit: &PageContext) -> Self {
        Self {
            address: table_url(contract, &one.name),
            name: one.name.clone(),
            owner: visit.names.of(&one.owner).to_owned(),
            is_mine: visit.session.member_id() == Some(&one.owner),
            words: summary::describe_table(&one.table),
            time: one.time,
            is_allowed: one.is_allowed,
            is_undelivered: false,
        }
    }
}

/// Checks whether a contract's terms support questions. Returns `None` if the terms do not concern questions at all,
/// `Some(Some(reason))` if something is missing, and `Some(None)` if they are complete.
pub(crate) fn missing_terms(terms: &Terms) -> Option<Option<&'static str>> {
    match (terms.budgets.is_empty(), terms.results.is_some()) {
        (true, false) => None,
        (true, true) => Some(Some(
            "This contract does not support questions, because its terms do not include a privacy budget.",
        )),
        (false, false) => Some(Some(
            "This contract does not support questions, because its terms do not say who reviews and receives results.",
        )),
        (false, true) => Some(None),
    }
}

/// Renders the tables section of a contract page. The section is empty if the terms do not concern questions.
///
/// # Errors
/// Fails if a request to the service fails.
pub(crate) async fn section(visit: &PageContext, contract: &str, status: Option<&TermsStatus>) -> Result<FormSection> {
    let terms = status.map(workflows::terms::in_force);
    let Some(missing) = terms.as_ref().and_then(missing_terms) else {
        return Ok(FormSection::default());
    };
    let tables = match missing {
        Some(_) => Vec::new(),
        None => catalog::tables(visit.service(), contract).await?,
    };
    let mut rows = Vec::new();
    for table in &tables {
        let mut row = TableRow::new(contract, table, visit);
        if row.is_mine && row.is_allowed {
            let delivery = Delivery::new(visit.site.agent(), contract, &table.owner, &table.name)?;
            row.is_undelivered = is_undelivered(visit.service(), contract, &table.name, &delivery).await?;
        }
        rows.push(row);
    }
    let section = TablesSection {
        frame: visit.frame(Section::Contracts),
        address: tables_url(contract),
        begun: format!("/ui/contracts/{}/new-tables", segment(contract)),
        missing,
        has_own: rows.iter().any(|row| row.is_mine),
        tables: rows,
        is_member: crate::proposals::create::require_membership(visit).is_ok(),
    };
    let upload = (missing.is_none() && section.is_member).then(|| FormAction::new(&section.address, "upload"));
    Ok(FormSection::new(render(&section)?, upload))
}

// The page for a single table.

#[derive(Template)]
#[template(path = "tables/page.html")]
struct TablePage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    row: TableRow,
    /// Description of how the table identifies people and how many rows each has.
    people: String,
    /// Each column's name and a description of its allowed values.
    columns: Vec<(String, Safe<String>)>,
    made_up: Vec<Vec<String>>,
    /// URL of the signed table description.
    document: String,
    /// The state of the file and the key, if the viewer owns the table.
    own: Option<OwnerView>,
    waiting: Option<WaitingFile>,
    problem: Option<Problem>,
    /// Warnings about the file that has just replaced the previous one.
    warnings: &'a [TableWarning],
    read_at: Precondition,
}

impl TablePage<'_> {
    /// Returns whether the viewer owns this withdrawn table and has stored a new file for it, so that only the viewer's
    /// consent is needed to restore the table.
    fn awaits_consent(&self) -> bool {
        let has_key = |own: &OwnerView| own.file.is_some() || own.has_key_service;
        !self.row.is_allowed && self.own.as_ref().is_some_and(has_key)
    }

    /// Returns the sentence about who holds the key of a table that is in use.
    fn key_holder(&self) -> &'static str {
        match &self.own {
            Some(own) if own.has_key_service => {
                "Your key service holds its key, and the service lets only this contract's clean rooms sign in to it."
            }
            Some(_) => "The service holds its key, and releases the key only to this contract's clean rooms.",
            None => "The service gives only this contract's clean rooms access to its key.",
        }
    }
}

impl ApprovalPage for TablePage<'_> {
    fn plain_headline(&self) -> String {
        self.row.name.clone()
    }

    fn actions(&self) -> Vec<FormAction> {
        let TableRow { name, address, .. } = &self.row;
        let action = |step: &str, label: &str| FormAction::from_label(format!("{address}/{step}"), label);
        let mut actions = match (self.row.is_mine, self.row.is_allowed) {
            (false, _) => Vec::new(),
            (true, false) => vec![action("newer", "restore the table")],
            (true, true) => vec![
                action("newer", "replace the file"),
                action("take-back", &format!("withdraw the table {name}")),
            ],
        };
        if self.awaits_consent() {
            actions.push(action("consent", &format!("allow questions about {name} again")));
        }
        actions
    }
}

/// A table, and the ledger position from just before it was fetched. Consent forms submit that position as their
/// precondition, so that they cannot override a later withdrawal.
struct LoadedTable(DescribedTable, Precondition);

impl LoadedTable {
    async fn read(visit: &PageContext, contract: &str, name: &str) -> Result<Self> {
        let read_at = visit.service().precondition(contract).await?;
        let all = catalog::tables(visit.service(), contract).await?;
        let found = all.into_iter().find(|table| table.name == name).ok_or_else(|| {
            let why = "No table with this name has been published under this contract.";
            Refusal::new(StatusCode::NOT_FOUND, "Table not found.", why)
        })?;
        Ok(Self(found, read_at))
    }

    /// Fails with 403 unless the current member owns the table.
    fn check_owner(&self, visit: &PageContext) -> Result<()> {
        if visit.session.member_id() == Some(&self.0.owner) {
            return Ok(());
        }
        let why = "Only the organisation that owns the table can do this.";
        Err(Refusal::new(StatusCode::FORBIDDEN, "No changes were made.", why))
    }

    /// Returns the ID of the secret that holds the table's key.
    fn secret_id(&self) -> String {
        format!("{}_{}", self.0.owner, self.0.name)
    }

    fn delivery(&self, visit: &PageContext, contract: &str) -> Result<Delivery> {
        Ok(Delivery::new(
            visit.site.agent(),
            contract,
            &self.0.owner,
            &self.0.name,
        )?)
    }

    async fn page(
        &self,
        visit: &PageContext,
        files: &PendingUploads,
        contract: &str,
        problem: Option<Problem>,
        warnings: &[TableWarning],
    ) -> Result {
        let row = TableRow::new(contract, &self.0, visit);
        let own = if row.is_mine {
            let delivery = self.delivery(visit, contract)?;
            Some(OwnerView::read(visit.service(), contract, &row.name, &self.secret_id(), delivery).await?)
        } else {
            None
        };
        let waiting = files.for_current_user(contract, Some(&row.name));
        Ok(approval_page(
            StatusCode::OK,
            &TablePage {
                frame: visit.frame(Section::Contracts),
                contract,
                back: workflows::TextKind::Contract.address(contract),
                row,
                people: summary::people(&self.0.table),
                columns: summary::columns(&self.0.table),
                made_up: summary::synthetic_rows(&self.0.table),
                document: workflows::TextKind::UserDocument.address(&self.0.document),
                own,
                waiting: waiting.first().map(|file| WaitingFile::new(file)),
                problem,
                warnings,
                read_at: self.1,
            },
        ))
    }
}

async fn show(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    found.page(&visit, &files, &contract, None, &[]).await
}

/// Serves the encrypted file as a download, for an owner whose clean room reads from a different location.
async fn encrypted_file(visit: PageContext, Path((contract, name)): Path<(String, String)>) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    let delivery = found.delivery(&visit, &contract)?;
    let current = delivery.current().filter(|_| found.check_owner(&visit).is_ok());
    let current = current.ok_or_else(|| {
        let why = "The encrypted file for this table is not stored on this machine.";
        Refusal::new(StatusCode::NOT_FOUND, "File not found.", why)
    })?;
    let mut file = File::open(delivery.files.path_of(&current)).map_err(|why| disk_refusal(&why))?;
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(QUEUE);
    tokio::task::spawn_blocking(move || {
        loop {
            let mut part = Vec::with_capacity(CHUNK_BYTES);
            let read = file.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut part);
            // Stop at the end of the file, or when the browser has disconnected.
            if matches!(read, Ok(0)) || sender.blocking_send(read.map(|_| part.into())).is_err() {
                return;
            }
        }
    });
    let parts = stream::unfold(receiver, async |mut parts| Some((parts.recv().await?, parts)));
    let name = attachment(&format!("{name}.age"));
    Ok(download("application/octet-stream", name, Body::from_stream(parts)))
}
