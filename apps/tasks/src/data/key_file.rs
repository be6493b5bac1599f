//! Grants a file that an owner has encrypted with its own key.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use client::Service;
use crypto::{
    Zeroizing,
    age::Identity,
    dataset::{DataLabel, GrantedFiles, InputVersion, TableGrant, TableMismatch},
};
use tabular::Table;

use super::{
    Owner,
    copy::IoLocation,
    input_version::LabelledFile,
    record::KeyRecord,
    services::{ChosenServices, GrantedData, ServiceChoices},
    table::own_table,
};
use crate::{
    data::tables::data_name,
    error::{Result, usage},
    hint::{Hint, Note},
    jobs::{NextGrant, affected_by},
    new_file::InterruptibleWork,
    voting::check::unless_refused,
};

/// The owner's key, and the files that it is to open.
pub struct KeyRequest<'a> {
    pub contract: &'a str,
    pub name: &'a str,
    pub key_path: &'a Path,
    pub keys: Arc<[Identity]>,
    pub key_file: Zeroizing<String>,
    pub files: FileChoice,
    /// Whether the grant replaces an existing grant even if that has another key.
    pub is_replacing: bool,
}

/// The files that a granted key opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileChoice {
    /// This file and later versions.
    Since(PathBuf),
    Only(PathBuf),
    Any,
}

impl FileChoice {
    fn path(&self) -> Option<&Path> {
        match self {
            Self::Since(path) | Self::Only(path) => Some(path),
            Self::Any => None,
        }
    }
}

/// A grant that has been stored.
pub struct GrantedKey {
    pub secret_id: String,
    pub files: GrantedFiles,
    pub services: ChosenServices,
    /// What must still happen before a clean room can read the data.
    pub missing: Vec<Note>,
}

/// Returns the digest that binds encrypted files and grants to a description.
fn description_digest(table: &Table) -> String {
    crypto::sha256_hex(table.file_schema())
}

/// Returns the newest description that the caller has signed for the data called `name`.
async fn signed_description(contract: &str, name: &str, service: &Service) -> Result<Option<Table>> {
    let table = own_table(contract, name, service).await?;
    let table = table.map(|table| table.newest().table.clone());
    Ok(table.filter(|table| data_name(table) == name))
}

/// Stores the key for the contract's clean rooms.
pub async fn grant(request: KeyRequest<'_>, choices: ServiceChoices, owner: &Owner<'_>) -> Result<GrantedKey> {
    let KeyRequest { contract, name, .. } = request;
    let service = owner.service;
    let table = signed_description(contract, name, service).await?.map(|table| TableGrant {
        name: name.to_owned(),
        since: TableGrant::NO_FILE,
        contract: contract.to_owned(),
        description: description_digest(&table),
    });
    let (files, input) = select(&request, table).await?;
    let record = KeyRecord::load(request.key_path);
    let data = GrantedData {
        contract,
        name,
        key_path: Some(request.key_path),
        key_file: &request.key_file,
        keys: &request.keys,
        files: &files,
        input: input.as_ref(),
        columns: None,
        complete: &[],
        shapes: &[],
        route_line: "",
        exclusions: None,
        selected_file: request.files.path(),
        record: &record,
        is_replacing: request.is_replacing,
    };
    service.contract(contract).await?;
    let services = choices.choose(&data, owner).await?;
    let missing = services.missing_steps(contract, service).await?;
    if let Some(input) = &input {
        note_resumed_jobs(contract, name, input, owner).await?;
    }
    let secret_id = services.store(data, owner).await?;
    Ok(GrantedKey { secret_id, files, services, missing })
}

async fn note_resumed_jobs(contract: &str, name: &str, input: &InputVersion, owner: &Owner<'_>) -> Result {
    // Only members own the inputs of jobs.
    let Ok(me) = owner.service.connection().identity() else {
        return Ok(());
    };
    let root = input.root();
    let next = NextGrant { owner: me.id(), data: name, format: &input.format, version: Some(&root), columns: None };
    let affected = unless_refused(Box::pin(affected_by(owner.service, contract, next)).await)?.unwrap_or_default();
    for job in affected.iter().filter(|job| job.is_resumed()) {
        owner.reporter.note(format!("warning: the job {job}"));
    }
    Ok(())
}

/// Returns the granted files, and the exact file that jobs read if that is known.
async fn select(request: &KeyRequest<'_>, table: Option<TableGrant>) -> Result<(GrantedFiles, Option<InputVersion>)> {
    let Some(path) = request.files.path().map(Path::to_owned) else {
        return Ok((GrantedFiles::Any, None));
    };
    let is_only = matches!(request.files, FileChoice::Only(_));
    let keys = request.keys.clone();
    let name = request.name.to_owned();
    InterruptibleWork::run(move |work| read_file(&LabelledFile::open(&keys, &path)?, is_only, &name, table, work)).await
}

/// Rejects a file that was encrypted as a different table, with a different description or for a different contract.
fn check_table_file(table: &TableGrant, label: &DataLabel, place: &IoLocation) -> Result {
    let TableGrant { name, contract, .. } = table;
    let found = match table.check(label) {
        Err(TableMismatch::Name) if label.description.is_some() => format!("as the table {:?}", label.name),
        Err(TableMismatch::Description) => "with a different description".to_owned(),
        Err(TableMismatch::Contract) => "for a different contract".to_owned(),
        _ => return Ok(()),
    };
    Err(usage!("{place} was encrypted {found}")
        .then(Hint::RefreshTable { contract: contract.clone(), name: name.clone() }))
}

/// Returns the files that `--only` or `--since` grants for `file`, and the file's version.
fn read_file(
    file: &LabelledFile<'_>,
    is_only: bool,
    name: &str,
    table: Option<TableGrant>,
    work: &InterruptibleWork,
) -> Result<(GrantedFiles, Option<InputVersion>)> {
    let LabelledFile { place, label, .. } = file;
    if let Some((table, label)) = table.as_ref().zip(label.as_ref()) {
        check_table_file(table, label, place)?;
    }
    if is_only {
        let input = file.version(work)?;
        return Ok((GrantedFiles::Only(input.version.clone()), Some(input)));
    }
    let label = label.as_ref().ok_or_else(|| {
        usage!(
            "{place} has no version label, so its later versions cannot be recognised. Use \
             --only to grant just this file"
        )
    })?;
    let name = if label.is_of(name) { name } else { &label.name };
    let files = match table {
        Some(table) => GrantedFiles::Table(TableGrant { name: name.to_owned(), since: label.number, ..table }),
        None => GrantedFiles::Since { first: DataLabel::new(name, label.number), is_asked: true },
    };
    Ok((files, file.version_if_possible(work)?))
}
