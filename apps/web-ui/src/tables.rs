//! Pages for a contract's data tables, which clean rooms answer questions about: a summary of the owners' table
//! descriptions, and a page for each table.

mod consent;
mod describe;
mod fields;
mod problem;
mod sign;
mod store;
mod summary;
mod uploads;

use std::{
    fs::File,
    io::{self, Read as _},
    path::PathBuf,
    sync::Arc,
};

use askama::{Template, filters::Safe};
use axum::{
    Extension,
    body::{Body, Bytes},
    extract::{Multipart, Path},
    response::Response,
};
use client::{Precondition, TermsStatus, with_precondition};
use futures_util::{future::join, stream};
use http::StatusCode;
use protocol::terms::Terms;
use tabular::TableWarning;
use tokio::sync::mpsc;

use crate::{
    FormPermission,
    context::PageContext,
    drafts::TextPages as _,
    error_page::{Refusal, Result, user_message as words_of},
    form::{EmptyForm, Form},
    page::{PageLayout, Section, download, redirect_to, render},
    questions::catalog::{self, DescribedTable},
    routes::Routes,
    text::{attachment, segment},
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};
use problem::Problem;
use sign::{TableName, VersionKey};
use store::Store;
use uploads::{MAX_UPLOAD_BYTES, PendingUploads, disk_refusal};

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
            replace,
        )
        .form(
            "/ui/contracts/{id}/tables/{name}/consent",
            FormPermission::Consent,
            consent::give,
        )
        .form(
            "/ui/contracts/{id}/tables/{name}/take-back",
            FormPermission::Keys,
            take_back,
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
    let section = TablesSection {
        frame: visit.frame(Section::Contracts),
        address: tables_url(contract),
        begun: format!("/ui/contracts/{}/new-tables", segment(contract)),
        missing,
        has_own: tables
            .iter()
            .any(|table| visit.session.member_id() == Some(&table.owner)),
        tables: tables
            .iter()
            .map(|table| TableRow::new(contract, table, visit))
            .collect(),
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
    file: Option<CurrentTableFile>,
    /// Whether clean rooms read the table's encrypted file from where this web UI writes it, so that the owner need not
    /// copy a new file to their storage.
    is_delivered: bool,
    problem: Option<Problem>,
    /// Warnings about the file that has just replaced the previous one.
    warnings: &'a [TableWarning],
    read_at: Precondition,
}

impl TablePage<'_> {
    /// Returns whether the viewer owns this withdrawn table and has stored a new file for it, so that only the viewer's
    /// consent is needed to restore the table.
    fn awaits_consent(&self) -> bool {
        self.row.is_mine && !self.row.is_allowed && self.file.is_some()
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

/// The current encrypted file of a table, stored on the owner's machine.
struct CurrentTableFile {
    /// Time at which the file was encrypted, in seconds since the Unix epoch.
    time: i64,
    path: PathBuf,
    /// Whether clean rooms read the file directly from `path`. If not, the owner must copy the file to the storage that
    /// the clean rooms read.
    is_read: bool,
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

    fn store(&self, visit: &PageContext, contract: &str) -> Result<Store> {
        Ok(Store::new(visit.site.agent(), contract, &self.0.owner, &self.0.name)?)
    }

    /// Returns the table's encrypted file on this machine, if the current member owns the table.
    fn file(&self, visit: &PageContext, contract: &str) -> Option<CurrentTableFile> {
        let is_mine = visit.session.member_id() == Some(&self.0.owner);
        let store = is_mine.then(|| self.store(visit, contract).ok()).flatten()?;
        let (time, path) = store.latest()?;
        Some(CurrentTableFile {
            time,
            path,
            is_read: store.is_read,
        })
    }

    fn page(
        &self,
        visit: &PageContext,
        contract: &str,
        problem: Option<Problem>,
        warnings: &[TableWarning],
    ) -> Response {
        approval_page(
            StatusCode::OK,
            &TablePage {
                frame: visit.frame(Section::Contracts),
                contract,
                back: workflows::TextKind::Contract.address(contract),
                row: TableRow::new(contract, &self.0, visit),
                people: summary::people(&self.0.table),
                columns: summary::columns(&self.0.table),
                made_up: summary::synthetic_rows(&self.0.table),
                document: workflows::TextKind::UserDocument.address(&self.0.document),
                file: self.file(visit, contract),
                is_delivered: visit.site.agent().data_store().is_some(),
                problem,
                warnings,
                read_at: self.1,
            },
        )
    }
}

async fn show(visit: PageContext, Path((contract, name)): Path<(String, String)>) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    Ok(found.page(&visit, &contract, None, &[]))
}

/// Serves the encrypted file as a download, for an owner whose clean room reads from a different location.
async fn encrypted_file(visit: PageContext, Path((contract, name)): Path<(String, String)>) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    let present = found.file(&visit, &contract).ok_or_else(|| {
        let why = "The encrypted file for this table is not stored on this machine.";
        Refusal::new(StatusCode::NOT_FOUND, "File not found.", why)
    })?;
    let mut file = File::open(&present.path).map_err(|why| disk_refusal(&why))?;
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

/// Replaces a table's data with a newer file that has the same description. This also restores a withdrawn table.
async fn replace(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
    form: Multipart,
) -> Result {
    let (file, found) = join(
        files.receive(&visit.site, &contract, form),
        LoadedTable::read(&visit, &contract, &name),
    )
    .await;
    let again = table_url(&contract, &name);
    let file = file.map_err(|why| why.with_next_step(again, "Choose another file"))?;
    files.remove(&file.id);
    let found = found?;
    found.check_owner(&visit)?;
    let _one = files.changing.lock().await;
    let store = found.store(&visit, &contract)?;
    let version = match describe::encrypt_file(&store, found.0.table.clone(), &file, file.leaves_out).await? {
        Ok(version) => version,
        Err(problem) => return Ok(found.page(&visit, &contract, Some(problem), &[])),
    };
    let key = Arc::new(VersionKey::new(version.grant.clone()));
    let sent = Arc::clone(&key);
    let of = TableName {
        contract: contract.clone(),
        name: name.clone(),
    };
    let read_at = file.read_at;
    let signing = visit
        .session
        .signed(|service| async move { with_precondition(read_at, sign::replace(&of, &sent, &service)).await });
    if let Err(why) = signing.await {
        if !key.may_be_stored() {
            Store::discard(&version);
        }
        let problem = Problem::new(words_of(&why));
        return Ok(found.page(&visit, &contract, Some(problem), &[]));
    }
    store.keep_only(Some(&version.file));
    if version.warnings.is_empty() {
        return Ok(redirect_to(&table_url(&contract, &name)));
    }
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    Ok(found.page(&visit, &contract, None, &version.warnings))
}

/// Withdraws a table, along with its key and its encrypted file.
async fn take_back(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
    _: Form<EmptyForm>,
) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    found.check_owner(&visit)?;
    let _one = files.changing.lock().await;
    let of = contract.clone();
    let table = name.clone();
    visit
        .session
        .signed(|service| async move { workflows::tables::take_back(&of, &table, &service).await })
        .await?;
    found.store(&visit, &contract)?.keep_only(None);
    Ok(redirect_to(&table_url(&contract, &name)))
}
