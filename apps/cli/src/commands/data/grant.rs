//! Grants a data key to a contract's clean rooms, restricted to the file versions that the data owner intends.

use std::{path::PathBuf, sync::Arc};

use crypto::{
    Zeroizing,
    age::Identity,
    dataset::{DataLabel, GrantedFiles, InputVersion, TableGrant, TableMismatch},
};
use operations::data::{
    copy::IoLocation,
    input_version::LabelledFile,
    record::{DefaultFile, KeyRecord, file_time},
    services::{ChosenServices, GrantedData},
};
use serde_json::{Value, json};
use tabular::Table;
use toolkit::{
    error::{Result, usage},
    files,
    new_file::InterruptibleWork,
};

use super::{key_option::KeyOption, services::ServiceOptions, signed_table};
use crate::{
    context::{Context, Session},
    support::gate::AcceptArgs,
};

/// Arguments of `cgs data grant`.
#[derive(Debug, clap::Args)]
pub(crate) struct GrantArgs {
    /// Contract ID
    contract: String,
    /// Name that clean rooms use to request the data
    name: String,
    #[command(flatten)]
    key: KeyOption,
    #[command(flatten)]
    files: FilesOption,
    /// Replace an existing key with this name. Clean rooms will no longer be able to decrypt data that needs the old
    /// key
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    services: ServiceOptions,
    #[command(flatten)]
    risks: AcceptArgs,
    /// Whether the grant is part of `cgs table publish`.
    #[arg(skip)]
    is_signing: bool,
}

/// The files that the key opens.
#[derive(Debug, Default, clap::Args)]
#[group(multiple = false)]
struct FilesOption {
    /// Allow only this encrypted file, so that clean rooms reject all others
    #[arg(long, value_name = "FILE")]
    only: Option<PathBuf>,
    /// Allow this encrypted file and later versions with the same name, and reject all other files. Later versions of a
    /// table must be encrypted with --contract [default: the newest file encrypted on this machine; if several
    /// contracts use the table, that file must have been encrypted with --contract]
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
    /// Allow any file encrypted to this key, even one that someone else created
    #[arg(long)]
    any: bool,
}

pub(super) struct PreparedGrant {
    key_file: Zeroizing<String>,
    keys: Arc<[Identity]>,
    files: GrantedFiles,
    /// The exact file that jobs read, if it is known.
    input: Option<InputVersion>,
    record: KeyRecord,
}

impl PreparedGrant {
    /// Returns whether this grant is for a table that has no known encrypted file.
    pub(super) fn lacks_file(&self) -> bool {
        matches!(&self.files, GrantedFiles::Table(table) if table.since == TableGrant::NO_FILE)
    }

    /// Returns the version number of the granted file, or `None` unless this is a table grant with a file.
    pub(super) fn table_file(&self) -> Option<u64> {
        match &self.files {
            GrantedFiles::Table(table) if !self.lacks_file() => Some(table.since),
            _ => None,
        }
    }
}

impl GrantArgs {
    /// Returns the grant arguments for signing a table. The grant applies to the file `since` or, by default, to the
    /// most recently encrypted file.
    pub(super) fn for_signing(
        contract: &str,
        name: &str,
        key: KeyOption,
        since: Option<PathBuf>,
        services: ServiceOptions,
    ) -> Self {
        Self {
            contract: contract.to_owned(),
            name: name.to_owned(),
            key,
            files: FilesOption {
                since,
                ..FilesOption::default()
            },
            replace: false,
            services,
            risks: AcceptArgs::default(),
            is_signing: true,
        }
    }

    /// Sets whether the grant replaces an existing grant even if that has another key.
    pub(super) fn replacing(self, replace: bool) -> Self {
        Self { replace, ..self }
    }

    /// Determines which files the grant covers, without changing anything. `table` is the table description, if the
    /// data is a table. `replaced` lists the contracts from which the contract has inherited the table.
    pub(super) async fn prepare(
        &self,
        table: Option<&Table>,
        replaced: &[String],
        context: &Context,
    ) -> Result<PreparedGrant> {
        let (keys, key_file) = self.key.read_with_text(context)?;
        let keys: Arc<[Identity]> = keys.into();
        let mut record = KeyRecord::load(&self.key.key);
        record.inherit(replaced, &self.name);
        let table = table.map(|table| TableGrant {
            name: self.name.clone(),
            since: TableGrant::NO_FILE,
            contract: self.contract.clone(),
            description: signed_table::digest(table),
        });
        let (files, input) = if let Some(path) = self.files.only.clone().or_else(|| self.files.since.clone()) {
            let is_only = self.files.only.is_some();
            let keys = keys.clone();
            let name = self.name.clone();
            InterruptibleWork::run(move |work| {
                read_file(&LabelledFile::open(&keys, &path)?, is_only, &name, table, work)
            })
            .await?
        } else {
            let files = self.default_files(table, &record)?;
            let input = record.input_for(&files, &keys, record.granted_input(&self.contract, &self.name));
            (files, input)
        };
        Ok(PreparedGrant {
            key_file,
            keys,
            files,
            input,
            record,
        })
    }

    /// Passes the deposit gate, and decides where the key and the file are. The service is not changed.
    pub(super) async fn choose_services(
        &self,
        grant: &PreparedGrant,
        session: &Session,
        context: &Context,
    ) -> Result<ChosenServices> {
        let choices = self.services.choices(&self.contract, session, context).await?;
        choices.choose(&self.data(grant), &context.owner(session)?).await
    }

    /// Stores the grant as a secret for the contract's clean rooms, and returns the secret's ID.
    pub(super) async fn store(
        &self,
        grant: &PreparedGrant,
        services: &ChosenServices,
        session: &Session,
        context: &Context,
    ) -> Result<String> {
        services.store(self.data(grant), &context.owner(session)?).await
    }

    fn data<'a>(&'a self, grant: &'a PreparedGrant) -> GrantedData<'a> {
        GrantedData {
            contract: &self.contract,
            name: &self.name,
            key_path: Some(&self.key.key),
            key_file: &grant.key_file,
            keys: &grant.keys,
            files: &grant.files,
            input: grant.input.as_ref(),
            selected_file: self.files.only.as_deref().or(self.files.since.as_deref()),
            record: &grant.record,
            is_replacing: self.replace,
        }
    }
}

pub(super) async fn run(args: &GrantArgs, session: &Session, context: &Context) -> Result {
    args.risks.deposit(context, grant(args, session, context)).await
}

async fn grant(args: &GrantArgs, session: &Session, context: &Context) -> Result {
    let GrantArgs { contract, name, .. } = args;
    let table = signed_table::signed_description(contract, name, session).await?;
    let replaced = match table {
        Some(_) => workflows::tables::replaced_contracts(session, contract).await?,
        None => Vec::new(),
    };
    let grant = args.prepare(table.as_ref(), &replaced, context).await?;
    if grant.lacks_file() {
        return Err(usage!(
            "no file of the table {name} has been encrypted on this machine with the description published in \
             {contract}. Encrypt one with --table, or specify an encrypted file with --since FILE"
        ));
    }
    session.contract(contract).await?;
    let services = args.choose_services(&grant, session, context).await?;
    let missing = services.missing_steps(contract, session).await?.join("\n  ");
    let id = args.store(&grant, &services, session, context).await?;
    let record = &grant.record;
    if matches!(grant.files, GrantedFiles::Any) && !args.files.any {
        context.note(unknown_name_warning(name, record));
    }
    let other = record.contracts(name).into_iter().find(|other| other != contract);
    if let (Some(other), GrantedFiles::Since { .. }) = (other, &grant.files) {
        context.note(format!(
            "warning: {other} uses the same key for {name:?}, so the storage provider could swap the two contracts' \
             files. If they must read different data, use a separate key for each contract, or pass --only FILE"
        ));
    }
    let newer = record
        .newest(name)
        .filter(|newest| grant.table_file().is_some_and(|file| file < newest.number));
    if let Some(newer) = newer {
        context.note(format!(
            "warning: the granted file is not the newest version of {name}, which was encrypted at {}. If the newest \
             version is meant for {contract}, check the --contract and --table options that you encrypted it with",
            file_time(newer.number)
        ));
    }
    let file = args.key.key.display();
    let described = describe_files(&grant.files);
    let mut value = json!({ "secretId": id, "contractId": contract, "name": name, "files": described.0 });
    files::extend(&mut value, "", services.to_json());
    context.show(&value, || {
        let result = if missing.is_empty() {
            format!("clean rooms that meet the attestation policy of {contract} can now decrypt data with {file}")
        } else {
            format!("stored {file} for {contract}, but clean rooms cannot use it yet:\n  {missing}")
        };
        let exposure = if services.grant.key.is_some() {
            ""
        } else {
            ". The host of a node without a TEE can read it (check the nodes with `cgs service verify`)"
        };
        let read = if services.grant.key.is_some() || services.grant.stored.is_some() {
            format!("request /data/{id} from the sidecar")
        } else {
            format!("run: cgs data open {id} ENCRYPTED_FILE --to FOLDER")
        };
        context.complete(&format!(
            "{result}\nallowed files: {}{}\n\
             Keep {file}, because the service never returns it to any member, including you{exposure}\n\
             in the clean room, {read}",
            described.1,
            services.describe()
        ))
    })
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
    let listed: Vec<String> = names.iter().take(MAX_LISTED).map(|name| format!("{name:?}")).collect();
    let more = if names.len() > MAX_LISTED { ", …" } else { "" };
    format!(
        "{warning}. Files encrypted on this machine: {}{more}",
        listed.join(", ")
    )
}

/// Describes the granted files as JSON and as human-readable text.
fn describe_files(files: &GrantedFiles) -> (Value, String) {
    match files {
        GrantedFiles::Only(version) => {
            let root = hex::encode(version.root());
            let text = format!("only version {root}. To grant a new version, use --only FILE --replace");
            (json!({ "only": root }), text)
        }
        GrantedFiles::Since { first, .. } => {
            let text = format!(
                "the version of {:?} that you encrypted most recently, and later versions",
                first.name
            );
            (json!({ "name": first.name, "since": first.number }), text)
        }
        GrantedFiles::Table(TableGrant {
            name,
            since,
            contract,
            description,
        }) => {
            let text = format!(
                "the version of the table {name:?} encrypted at {}, and later versions encrypted with --contract \
                 {contract}",
                file_time(*since)
            );
            (
                json!({ "name": name, "since": since, "contract": contract, "description": description }),
                text,
            )
        }
        _ => {
            let text = "any file encrypted with this key. The storage provider could swap one file for another; use \
                --since FILE to prevent this";
            (json!("any"), text.to_owned())
        }
    }
}

impl GrantArgs {
    /// Determines the granted files if the owner has selected none.
    fn default_files(&self, table: Option<TableGrant>, record: &KeyRecord) -> Result<GrantedFiles> {
        let name = self.name.clone();
        if self.files.any {
            return Ok(GrantedFiles::Any);
        }
        if let Some(table) = table {
            return default_table_file(table, record, self.is_signing).map(GrantedFiles::Table);
        }
        let previous = record.granted(&self.contract, &name);
        let Some(newest) = record.newest(&name) else {
            if let Some(first) = self.services.object_stem().and_then(|stem| record.newest(stem)) {
                return Ok(GrantedFiles::Since { first, is_asked: true });
            }
            // `--since` can select a file that has another name or was encrypted on another machine.
            let Some(GrantedFiles::Since { first, is_asked }) = previous else {
                return Ok(GrantedFiles::Any);
            };
            let newest = record.newest(&first.name).map_or(0, |newest| newest.number);
            return Ok(GrantedFiles::Since {
                first: DataLabel::new(&first.name, newest.max(first.number)),
                is_asked,
            });
        };
        // If the data owner explicitly requested a version restriction in the previous grant, keep it marked as
        // requested, so that granting again does not weaken it.
        let is_asked = matches!(previous, Some(GrantedFiles::Since { is_asked: true, .. }));
        let number = newest.number;
        Ok(GrantedFiles::Since {
            first: DataLabel::new(name, number),
            is_asked,
        })
    }
}

/// Sets the file version of a table grant to the file most recently encrypted for that table, if `record` lists one.
/// Fails if that file may be meant for another contract.
fn default_table_file(table: TableGrant, record: &KeyRecord, is_signing: bool) -> Result<TableGrant> {
    let TableGrant { name, contract, .. } = &table;
    match record.default_file(contract, name, &table.description, is_signing) {
        DefaultFile::Number(since) => Ok(TableGrant { since, ..table }),
        DefaultFile::Unknown => Ok(table),
        DefaultFile::SharedWith(other) => Err(usage!(
            "the newest version of {name} was encrypted without --contract, so it could be meant for either \
             {contract} or {other}. Use --since FILE to specify which file {contract} should read, or encrypt a new \
             version with --contract {contract}"
        )),
        DefaultFile::GrantedTo(other) => Err(usage!(
            "the newest version of {name} is already granted to the contract {other}. Use --since FILE to specify \
             which file {contract} should read (it can be the same file), or encrypt a new version with --contract \
             {contract}"
        )),
    }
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
    Err(usage!(
        "{place} was encrypted {found}. Encrypt it again with the description of {name} and --contract {contract}"
    ))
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
            "{place} has no version label, because it was encrypted by another tool or an older version of cgs. \
             Encrypt it again, or use --only to grant just this file"
        )
    })?;
    let name = if label.is_of(name) { name } else { &label.name };
    let files = match table {
        Some(table) => GrantedFiles::Table(TableGrant {
            name: name.to_owned(),
            since: label.number,
            ..table
        }),
        None => GrantedFiles::Since {
            first: DataLabel::new(name, label.number),
            is_asked: true,
        },
    };
    Ok((files, file.version_if_possible(work)?))
}
