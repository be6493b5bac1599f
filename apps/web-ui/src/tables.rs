//! Pages for a contract's data tables, which clean rooms answer questions about: a summary of the owners' table
//! descriptions, and a page for each table.

pub(crate) mod answers;
mod carry_over;
mod consent;
mod delivery;
mod describe;
mod fields;
mod folder;
mod owner_view;
mod problem;
mod section;
mod sign;
mod structure;
mod summary;
mod update;

mod usage;
mod wider;
mod wider_fields;

use askama::{Template, filters::Safe};
use axum::{Extension, extract::Path};
use client::Precondition;
use http::StatusCode;
use tabular::ConversionSummary;
use tasks::data::{
    data_sets::other_contracts_note,
    provide::Destination,
    tables::{REMOVAL_EFFECT, TableState, data_name},
};

use crate::{
    FormPermission,
    context::PageContext,
    error_page::{Refusal, Result},
    file_download::download_file,
    page::{PageLayout, Section},
    queries::catalog::{self, DescribedTable},
    routes::Routes,
    text::segment,
    text_pages::TextPages as _,
    uploads::{Attempt, MAX_UPLOAD_BYTES, PendingUploads},
    user::{ApprovalPage, FormAction, approval_page},
};
use delivery::FileStatus;
pub(crate) use owner_view::undelivered_tables;
use owner_view::{OwnerView, WaitingFile};
use problem::Problem;
pub(crate) use section::{TableSections, sections};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .upload("/ui/contracts/{id}/tables", FormPermission::Keys, MAX_UPLOAD_BYTES, describe::upload)
        .page("/ui/contracts/{id}/new-tables", describe::unsigned_uploads)
        .page("/ui/contracts/{id}/new-table/{file}", describe::show)
        .form("/ui/contracts/{id}/new-table/{file}/look", FormPermission::Look, describe::preview)
        .form("/ui/contracts/{id}/new-table/{file}/describe", FormPermission::Proposals, describe::sign_for)
        .page("/ui/contracts/{id}/tables/{name}", show)
        .page("/ui/contracts/{id}/tables/{name}/file", encrypted_file)
        .upload("/ui/contracts/{id}/tables/{name}/newer", FormPermission::Keys, MAX_UPLOAD_BYTES, update::replace)
        .form("/ui/contracts/{id}/tables/{name}/retry", FormPermission::Keys, update::retry)
        .form("/ui/contracts/{id}/tables/{name}/consent", FormPermission::Consent, consent::give)
        .form("/ui/contracts/{id}/tables/{name}/take-back", FormPermission::Keys, update::take_back)
        .form("/ui/contracts/{id}/carry-over", FormPermission::Proposals, carry_over::sign)
        .form("/ui/contracts/{id}/table-folder", FormPermission::MemberKey, folder::choose)
        .upload("/ui/contracts/{id}/tables/{name}/wider", FormPermission::Keys, MAX_UPLOAD_BYTES, wider::upload)
        .page("/ui/contracts/{id}/tables/{name}/wider/{file}", wider::show)
        .form("/ui/contracts/{id}/tables/{name}/wider/{file}/look", FormPermission::Look, wider::preview)
        .form("/ui/contracts/{id}/tables/{name}/wider/{file}/sign", FormPermission::Proposals, wider::sign)
        .with_extension(PendingUploads::default())
}

fn tables_url(contract: &str) -> String {
    format!("/ui/contracts/{}/tables", segment(contract))
}

/// Returns the URL of the form for describing an uploaded file.
fn new_table_url(contract: &str, file: &str) -> String {
    format!("/ui/contracts/{}/new-table/{}", segment(contract), segment(file))
}

pub(crate) fn table_url(contract: &str, name: &str) -> String {
    format!("{}/{}", tables_url(contract), segment(name))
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
    state: TableState,
}

impl TableRow {
    fn new(contract: &str, one: &DescribedTable, visit: &PageContext) -> Self {
        Self {
            address: table_url(contract, &one.name),
            name: one.name.clone(),
            owner: visit.names.of(&one.owner).to_owned(),
            is_mine: visit.is_me(&one.owner),
            words: summary::describe_table(&one.table),
            time: one.time,
            state: one.state,
        }
    }
}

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
    columns: Vec<summary::ColumnPreview>,
    /// The name of the secret that holds the table's key.
    key: &'a str,
    /// URL of the signed table description.
    document: String,
    /// URLs of the earlier, narrower descriptions.
    earlier: Vec<String>,
    /// The contract that has replaced this contract, where the table is managed from then on.
    successor: Option<String>,
    /// The state of the file and the key, if the viewer owns the table.
    own: Option<OwnerView>,
    waiting: Option<WaitingFile>,
    problem: Option<Problem>,
    /// The import report of the file that has just replaced the previous one.
    report: Option<&'a ConversionSummary>,
    read_at: Precondition,
    removal_effect: &'static str,
    /// The other contracts that can still use the data of an owner that has paused or withdrawn the table.
    elsewhere: Option<String>,
}

impl TablePage<'_> {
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
        let restore = action("newer", "restore the table");
        let withdraw = action("take-back", &format!("withdraw the table {name}"));
        match self.row.state {
            _ if self.own.is_none() => Vec::new(),
            TableState::Available | TableState::AwaitingRemoval | TableState::KeyMissing => {
                vec![action("newer", "replace the file"), action("wider", "upload"), withdraw]
            }
            TableState::Paused => vec![restore, action("consent", &format!("allow queries on {name} again")), withdraw],
            TableState::Withdrawn => vec![restore],
        }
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
            Refusal::not_found("Table not found.", why)
        })?;
        Ok(Self(found, read_at))
    }

    /// Like [`Self::read`], but fails with 403 unless the current member owns the table.
    async fn read_own(visit: &PageContext, contract: &str, name: &str) -> Result<Self> {
        let found = Self::read(visit, contract, name).await?;
        found.check_owner(visit).map(|()| found)
    }

    /// Fails with 403 unless the current member owns the table.
    fn check_owner(&self, visit: &PageContext) -> Result<()> {
        if visit.is_me(&self.0.owner) {
            return Ok(());
        }
        let why = "Only the organisation that owns the table can do this.";
        Err(Refusal::new(StatusCode::FORBIDDEN, "No changes were made.", why))
    }

    async fn page(
        &self,
        visit: &PageContext,
        files: &PendingUploads,
        contract: &str,
        problem: Option<Problem>,
        report: Option<&ConversionSummary>,
    ) -> Result {
        let row = TableRow::new(contract, &self.0, visit);
        let successor = visit.service().contract_terms(contract).await?.replaced_by;
        let earlier = self.0.versions.iter().filter(|version| version.document != self.0.document);
        let own = if row.is_mine && successor.is_none() {
            Some(OwnerView::read(visit, contract, &row.name).await?)
        } else {
            None
        };
        let has_withdrawn = own.is_some() && !row.state.has_consent();
        let elsewhere = if has_withdrawn { other_contracts_note(visit.service(), contract).await } else { None };
        let waiting = files.for_current_user(contract, Some(&row.name));
        Ok(approval_page(&TablePage {
            frame: visit.frame(Section::Contracts),
            contract,
            back: tasks::TextKind::Contract.address(contract),
            row,
            people: summary::people(&self.0.table),
            columns: summary::columns(&self.0.table),
            key: data_name(&self.0.table),
            document: tasks::TextKind::UserDocument.address(&self.0.document),
            earlier: earlier.map(|version| tasks::TextKind::UserDocument.address(&version.document)).collect(),
            successor,
            own,
            waiting: waiting.first().map(|file| WaitingFile::new(file)),
            problem,
            report,
            read_at: self.1,
            removal_effect: REMOVAL_EFFECT,
            elsewhere,
        }))
    }
}

async fn show(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    found.page(&visit, &files, &contract, None, None).await
}

/// Serves the encrypted file as a download, for an owner whose clean room reads from a different location.
async fn encrypted_file(visit: PageContext, Path((contract, name)): Path<(String, String)>) -> Result {
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    let current = match found.check_owner(&visit) {
        Ok(()) => delivery::recorded(&visit, &contract, &name).await?.granted,
        Err(_) => None,
    };
    let (path, file) = current.and_then(|data| Some((data.local_file()?, data.file_name()))).ok_or_else(|| {
        let why = "The encrypted file for this table is not stored on this machine.";
        Refusal::not_found("File not found.", why)
    })?;
    download_file(&path, &file)
}
