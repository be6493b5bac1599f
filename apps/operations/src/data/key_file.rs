//! Grants files that an owner has encrypted with its own key, and publishes them as tables.

mod selection;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use client::{ClientError, Service};
use crypto::{
    Zeroizing,
    age::Identity,
    dataset::{GrantedFiles, InputVersion, TableGrant},
    shell_path,
};
use itertools::Itertools;
use tabular::Table;
use toolkit::error::{Result, usage};
use workflows::{
    check::unless_refused,
    jobs::{NextGrant, affected_by},
    tables::{PublishedTable, data_name, inherited_table, replaced_contracts},
};

use super::{
    Owner,
    record::{KeyRecord, file_time},
    services::{ChosenServices, GrantedData, ServiceChoices},
    table::{Publication, check_description, own_table},
};

/// The owner's key, and the files that it is to open.
pub struct KeyRequest<'a> {
    pub contract: &'a str,
    pub name: &'a str,
    pub key_path: &'a Path,
    pub keys: Arc<[Identity]>,
    pub key_file: Zeroizing<String>,
    pub files: FileChoice,
    /// The name that the selected object in the owner's store had when it was encrypted.
    pub object_stem: Option<&'a str>,
    /// Whether the grant replaces an existing grant even if that has another key.
    pub is_replacing: bool,
}

/// The files that a granted key opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileChoice {
    /// The newest file that was encrypted on this machine, and later versions.
    Newest,
    /// This file and later versions.
    Since(PathBuf),
    Only(PathBuf),
    Any,
}

/// A grant that has been stored.
pub struct GrantedKey {
    pub secret_id: String,
    pub files: GrantedFiles,
    pub services: ChosenServices,
    /// What must still happen before a clean room can read the data.
    pub missing: Vec<String>,
}

/// A grant whose files have been determined.
struct KeyGrant<'a> {
    request: KeyRequest<'a>,
    files: GrantedFiles,
    /// The exact file that jobs read, if it is known.
    input: Option<InputVersion>,
    record: KeyRecord,
}

/// Returns the digest that binds encrypted files and grants to a description.
pub fn description_digest(table: &Table) -> String {
    crypto::sha256_hex(table.file_schema())
}

/// Returns the newest description that the caller has signed for the data called `name`.
pub async fn signed_description(contract: &str, name: &str, service: &Service) -> Result<Option<Table>> {
    let table = own_table(contract, name, service).await?;
    let table = table.map(|table| table.newest().table.clone());
    Ok(table.filter(|table| data_name(table) == name))
}

/// Stores the key for the contract's clean rooms.
pub async fn grant(request: KeyRequest<'_>, choices: ServiceChoices, owner: &Owner<'_>) -> Result<GrantedKey> {
    let KeyRequest { contract, name, .. } = request;
    let service = owner.service;
    let table = signed_description(contract, name, service).await?;
    let replaced = match table {
        Some(_) => replaced_contracts(service, contract).await?,
        None => Vec::new(),
    };
    let grant = KeyGrant::new(request, table.as_ref(), &replaced, false).await?;
    if grant.data().lacks_file() {
        return Err(usage!(
            "no file of the table {name} has been encrypted on this machine with the description published in \
             {contract}. Encrypt one with --table, or specify an encrypted file with --since FILE"
        ));
    }
    service.contract(contract).await?;
    let services = choices.choose(&grant.data(), owner).await?;
    let missing = services.missing_steps(contract, service).await?;
    if let Some(input) = &grant.input {
        note_resumed_jobs(contract, name, input, owner).await?;
    }
    let secret_id = services.store(grant.data(), owner).await?;
    for warning in grant.warnings() {
        owner.reporter.note(warning);
    }
    Ok(GrantedKey { secret_id, files: grant.files, services, missing })
}

async fn note_resumed_jobs(contract: &str, name: &str, input: &InputVersion, owner: &Owner<'_>) -> Result {
    // Only members own the inputs of jobs.
    let Ok(me) = owner.service.connection().identity() else {
        return Ok(());
    };
    let root = input.root();
    let next =
        NextGrant { owner: me.id(), data: name, format: &input.format, version: Some(&root), changes_columns: false };
    let affected = unless_refused(Box::pin(affected_by(owner.service, contract, next)).await)?.unwrap_or_default();
    for job in affected.iter().filter(|job| job.is_resumed()) {
        owner.reporter.note(format!("warning: the job {job}"));
    }
    Ok(())
}

/// A description and a key that have passed every check, and of which nothing has been stored yet.
pub struct KeyPublication<'a> {
    pub publication: Publication,
    grant: KeyGrant<'a>,
    /// The new grant, or `None` if the table keeps its current grant.
    pub services: Option<ChosenServices>,
}

impl<'a> KeyPublication<'a> {
    /// `file` is the path from which `table` was read.
    pub async fn plan(
        (table, file): (&Table, &Path),
        mut request: KeyRequest<'a>,
        choices: ServiceChoices,
        owner: &Owner<'_>,
    ) -> Result<Self> {
        let KeyRequest { contract, name, .. } = request;
        let service = owner.service;
        check_description(table, contract, service).await?;
        let publication = Publication::plan(contract, name, table, false, service).await?;
        let publication = publication.map_err(|why| {
            let file = file.display();
            usage!("{why} Correct {file}, or choose a different table name in it")
        })?;
        let is_wider = publication.document() != workflows::tables::document(contract, name);
        let replaced = replaced_contracts(service, contract).await?;
        // The table already has a key if this is a wider version of it, or if it comes from a replaced contract.
        let current = match is_wider || !replaced.is_empty() {
            true => table_with_key(contract, name, owner).await?,
            false => None,
        };
        request.is_replacing = current.is_some() && publication.is_pending();
        let grant = KeyGrant::new(request, Some(table), &replaced, true).await?;
        // Granting no file would stop the questions that the table's current file can answer.
        let services = match current.filter(|_| grant.data().lacks_file()) {
            None => Some(choices.choose(&grant.data(), owner).await?),
            Some(current) if current.newest().table.file_schema() == table.file_schema() => None,
            Some(_) => {
                return Err(usage!(
                    "the table's current file does not fit this description. First encrypt a file with it: cgs data \
                     encrypt FILE --table {} --contract {contract}\nor specify an encrypted file with --since FILE",
                    shell_path(file)
                ));
            }
        };
        Ok(Self { publication, grant, services })
    }

    /// Returns the version number of the granted file, or `None` if no file has been encrypted yet.
    pub fn file_number(&self) -> Option<u64> {
        self.grant.table_file()
    }

    pub async fn sign(&self, owner: &Owner<'_>) -> Result {
        let proposal = self.publication.propose(owner.service).await?;
        if let Some(services) = &self.services {
            services.store(self.grant.data(), owner).await?;
        }
        Ok(self.publication.accept(proposal.as_deref(), owner.service).await?)
    }
}

/// Returns the caller's table whose key the contract holds, whether it was published under this contract or under a
/// contract that it replaced.
async fn table_with_key(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Option<PublishedTable>> {
    let service = owner.service;
    let id = owner.secret_id(name).ok_or(ClientError::NoIdentity)?;
    if !service.secrets(contract).await?.contains(&id) {
        return Ok(None);
    }
    Ok(match PublishedTable::read(service, contract, name).await? {
        None => inherited_table(service, contract, name, service.connection().identity()?.id()).await?,
        published => published,
    })
}

impl<'a> KeyGrant<'a> {
    /// Determines which files the grant covers, without changing anything. `replaced` lists the contracts from which the
    /// contract has inherited the table.
    async fn new(
        request: KeyRequest<'a>,
        table: Option<&Table>,
        replaced: &[String],
        is_signing: bool,
    ) -> Result<Self> {
        let mut record = KeyRecord::load(request.key_path);
        record.inherit(replaced, request.name);
        let table = table.map(|table| TableGrant {
            name: request.name.to_owned(),
            since: TableGrant::NO_FILE,
            contract: request.contract.to_owned(),
            description: description_digest(table),
        });
        let (files, input) = selection::select(&request, table, &record, is_signing).await?;
        Ok(Self { request, files, input, record })
    }

    fn data(&self) -> GrantedData<'_> {
        let request = &self.request;
        GrantedData {
            contract: request.contract,
            name: request.name,
            key_path: Some(request.key_path),
            key_file: &request.key_file,
            keys: &request.keys,
            files: &self.files,
            input: self.input.as_ref(),
            columns: None,
            complete: &[],
            route_line: "",
            exclusions: None,
            selected_file: match &request.files {
                FileChoice::Since(path) | FileChoice::Only(path) => Some(path),
                FileChoice::Newest | FileChoice::Any => None,
            },
            record: &self.record,
            is_replacing: request.is_replacing,
        }
    }

    fn table_file(&self) -> Option<u64> {
        match &self.files {
            GrantedFiles::Table(table) if table.since != TableGrant::NO_FILE => Some(table.since),
            _ => None,
        }
    }

    /// Describes the ways in which the grant may cover other files than the owner meant.
    fn warnings(&self) -> Vec<String> {
        let KeyRequest { contract, name, .. } = self.request;
        let mut warnings = Vec::new();
        if self.files == GrantedFiles::Any && self.request.files != FileChoice::Any {
            warnings.push(unknown_name_warning(name, &self.record));
        }
        let other = self.record.contracts(name).into_iter().find(|other| *other != contract);
        if let (Some(other), GrantedFiles::Since { .. }) = (other, &self.files) {
            warnings.push(format!(
                "warning: {other} uses the same key for {name:?}, so the storage provider could swap the two \
                 contracts' files. If they must read different data, use a separate key for each contract, or pass \
                 --only FILE"
            ));
        }
        let newest = self.record.newest(name);
        if let Some(newer) = newest.filter(|newest| self.table_file().is_some_and(|file| file < newest.number)) {
            warnings.push(format!(
                "warning: the granted file is not the newest version of {name}, which was encrypted at {}. If the \
                 newest version is meant for {contract}, check the --contract and --table options that you encrypted \
                 it with",
                file_time(newer.number)
            ));
        }
        warnings
    }
}

/// Warns about a name that matches no encrypted file, which is often a typo.
fn unknown_name_warning(name: &str, record: &KeyRecord) -> String {
    const MAX_LISTED: usize = 10;
    let warning = format!(
        "warning: no file named {name:?} has been encrypted with this key on this machine, so the grant allows any \
         file encrypted with the key"
    );
    let names = record.names();
    if names.is_empty() {
        return warning;
    }
    let listed = names.iter().take(MAX_LISTED).map(|name| format!("{name:?}")).join(", ");
    let more = if names.len() > MAX_LISTED { ", …" } else { "" };
    format!("{warning}. Files encrypted on this machine: {listed}{more}")
}
