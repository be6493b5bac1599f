//! Provides a file or a folder to one contract in a single step, and removes it again (D93).
//!
//! Each version has a new key, which this machine does not keep, and new object names. Storing the grant is the only step
//! that clean rooms notice, so a failure before it leaves the previous version in use.

mod journal;
mod parts;
mod upload;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use client::{ClientError, Service, with_precondition};
use crypto::{
    age::Identity,
    dataset::{DataLabel, GrantedFiles, InputVersion, format_of, format_of_parts, write_index},
};
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use toolkit::{
    error::{CliError, Result, argument, usage},
    new_file::make_directory,
};
use workflows::{
    owner_store::ProfileStore,
    tables::{PublishedTable, replaced_contracts},
};

use super::{
    copy::IoLocation,
    folder::{Folder, copy_file},
    owner::Owner,
    record::version_now,
    secret::{last_change, successor},
    services::{ChosenServices, GrantedData, KeyChoices, LocationChoices, Placement, ServiceChoices, forget_location},
};
use journal::Journal;
pub use journal::{ProvidedData, provided};
pub use parts::PartCounts;
use upload::Upload;

/// The error code if the owner has a secret with the data set's name that this profile did not provide.
pub const NAME_TAKEN: &str = "DataNameTaken";

const MAX_NAME_BYTES: usize = 64;

/// Maximum number of characters of a contract's ID in an object's name.
const MAX_CONTRACT_CHARS: usize = 40;

/// The unencrypted data.
pub enum Source {
    File(File, PathBuf),
    /// A folder, whose files become the parts of the data set.
    Folder(Folder),
    /// The content of a file with this name.
    Stream(Box<dyn Read + Send>, String),
}

impl Source {
    /// Opens a file or scans a folder, and refuses what cannot have been meant as data.
    pub fn open(path: &Path, follows_links: bool) -> Result<Self> {
        if path.is_dir() {
            return Folder::new(path, follows_links).map(Self::Folder);
        }
        let file = File::open(path).map_err(CliError::file(path))?;
        if path.is_file() {
            check_content(
                File::open(path).map_err(CliError::file(path))?,
                &path.display().to_string(),
            )?;
        }
        Ok(Self::File(file, path.to_owned()))
    }

    fn file_name(&self) -> String {
        match self {
            Self::File(_, path) => path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            Self::Folder(folder) => folder.name(),
            Self::Stream(_, name) => name.clone(),
        }
    }

    /// Returns the name of the data set, which by default is the file's name without its extensions.
    pub fn data_name(&self, given: Option<&str>) -> Result<String> {
        let file_name = self.file_name();
        let name = given.or(file_name.split('.').next()).unwrap_or_default();
        let is_plain = name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if is_plain && (1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Ok(name.to_owned());
        }
        Err(argument!(
            "{name:?} cannot be a data set's name. Choose a name of 1 to {MAX_NAME_BYTES} ASCII letters, digits, hyphens or \
             underscores"
        ))
    }
}

/// Refuses a file that is empty, already encrypted or a private key.
pub fn check_content(file: impl Read, name: &str) -> Result {
    let mut start = crypto::Zeroizing::new(Vec::new());
    file.take(8 << 10)
        .read_to_end(&mut start)
        .map_err(CliError::file(name))?;
    let problem = if start.is_empty() {
        "is empty"
    } else if start.starts_with(b"age-encryption.org/") {
        "is already encrypted"
    } else if crypto::ExposedKey::find(&start).is_some() {
        "contains a private key"
    } else {
        return Ok(());
    };
    Err(argument!(
        "{name} {problem}. Choose the file with your unencrypted data"
    ))
}

/// The owner's choices for [`provide`].
#[derive(Debug)]
pub struct Request<'a> {
    pub contract: &'a str,
    /// The result of [`Source::data_name`].
    pub name: &'a str,
    pub store: ProfileStore,
    pub key: KeyChoices,
    pub job_outputs: Option<bool>,
    /// Whether to replace a secret of this name that this profile did not provide.
    pub is_replacing: bool,
}

/// A data set that has been granted.
pub struct Provided {
    pub secret_id: String,
    /// The encrypted file or index in the store.
    pub object: String,
    /// The version by which jobs identify the data, unless the file is too large to have one.
    pub input: Option<InputVersion>,
    pub parts: Option<PartCounts>,
    pub services: ChosenServices,
    /// What must still happen before a clean room can read the data.
    pub missing: Vec<String>,
}

/// Returns the profile's store, or otherwise the store that has the data set's previous version.
pub fn default_store(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Option<ProfileStore>> {
    if let Some(store) = owner.store()? {
        return Ok(Some(store));
    }
    Ok(provided(contract, owner)?
        .into_iter()
        .find(|data| data.name == name)
        .map(|data| data.store))
}

/// Encrypts, uploads and grants `source`. Repeating the call refreshes the data, or continues after a failure.
pub fn provide<'a>(request: Request<'a>, source: Source, owner: &'a Owner<'a>) -> BoxFuture<'a, Result<Provided>> {
    Box::pin(async move {
        let Request { contract, name, .. } = request;
        let service = owner.service;
        service.contract(contract).await?;
        // A deletion during a long upload must not be undone by the grant.
        let read_at = service.precondition(contract).await?;
        let mut journal = Journal::open(contract, name, owner)?;
        let is_replacing = check_name(&request, &journal, owner).await?;

        let key = Identity::generate()?;
        let mut label = DataLabel::new(name, version_now());
        label.extension = Some(format_of(&source.file_name()));
        let stem = format!("{name}.{}", contract_in_name(contract));
        let object = format!(
            "{stem}.{}-{}.age",
            label.number,
            hex::encode(crypto::random_bytes::<4>()?)
        );
        let since = GrantedFiles::Since {
            first: DataLabel::new(name, label.number),
            is_asked: true,
        };
        let key_file = key.to_key_file()?;
        let data = GrantedData {
            is_replacing,
            ..GrantedData::with_new_key(contract, name, &key, &key_file, &since)
        };
        let store = &request.store;
        let choices = ServiceChoices {
            key: request.key,
            location: LocationChoices {
                placement: Placement::Upload(store.stored_file(&object)),
                job_outputs: request.job_outputs,
            },
        };
        let services = choices.choose(&data, owner).await?;
        if let Some(obstacle) = services.hosts.obstacle().filter(|_| !services.allows_trusted_host) {
            return Err(usage!("nothing was provided, because {obstacle}"));
        }
        let missing = services.missing_steps(contract, service).await?;
        prepare_store(store, &source, owner)?;

        journal.begin(store, &object, &readers(&services, service).await?)?;
        let upload = Upload {
            store,
            object: &object,
            key: key.recipient(),
            label: Some(label),
            shows_progress: true,
        };
        let (input, parts) = send(source, upload, &format!("{stem}.parts"), &mut journal).await?;
        let index = input.as_ref().filter(|_| parts.is_some());
        let index = index.map(|index| GrantedFiles::Parts(index.version.clone()));
        let data = GrantedData {
            files: index.as_ref().unwrap_or(&since),
            input: input.as_ref(),
            ..data
        };
        let secret_id = with_precondition(Some(read_at), services.store(data, owner)).await?;
        if let Err(why) = finish(journal, contract, &secret_id, owner).await {
            owner.reporter.note(format!(
                "warning: the data is granted, but its earlier versions were not cleaned up: {why}"
            ));
        }
        Ok(Provided {
            secret_id,
            object,
            input,
            parts,
            services,
            missing,
        })
    })
}

/// Encrypts and uploads the source. A folder's parts go to `parts_folder`, and `upload` is then its index.
async fn send(
    source: Source,
    upload: Upload<'_>,
    parts_folder: &str,
    journal: &mut Journal<'_>,
) -> Result<(Option<InputVersion>, Option<PartCounts>)> {
    let mut format = format_of(&source.file_name());
    let mut counts = None;
    let version = match source {
        Source::File(file, path) => {
            let size = file.metadata().map_err(CliError::file(&path))?.len();
            upload
                .send(size, move |output, work| {
                    copy_file(file, &IoLocation::File(path), output, work).map(drop)
                })
                .await?
        }
        Source::Stream(mut content, _) => {
            upload
                .send(0, move |(output, to), _| {
                    io::copy(&mut content, output).map(drop).map_err(to.error_mapper())
                })
                .await?
        }
        Source::Folder(folder) => {
            let (parts, sent) = parts::send(folder, upload.store, parts_folder, journal).await?;
            format = format_of_parts(parts.iter().map(|part| part.path.as_str()));
            counts = Some(sent);
            upload
                .send(0, move |(output, to), _| {
                    write_index(&parts, output).map_err(to.error_mapper())
                })
                .await?
        }
    };
    Ok((version.map(|version| InputVersion { version, format }), counts))
}

/// Identifies those who can obtain a grant's key. When they change, the earlier ones must not keep the parts' keys.
async fn readers(services: &ChosenServices, service: &Service) -> Result<Value> {
    let chain = service.custody().await?.chain;
    let quorum = chain.current_epoch().map(|epoch| (epoch.threshold, &epoch.holders));
    let is_bound = chain.origins().any(|(_, origin)| origin.binding.is_some());
    let kek = services.grant.key.as_ref().map(|key| key.kek());
    Ok(json!([kek, services.allows_trusted_host, quorum, is_bound]))
}

async fn finish(journal: Journal<'_>, contract: &str, secret_id: &str, owner: &Owner<'_>) -> Result {
    // Without the transaction, the next refresh asks before it replaces the grant.
    journal
        .commit(last_change(contract, secret_id, owner.service).await.ok().flatten())
        .await
}

/// Creates a local store, and checks that a folder contains neither that store nor the member's keys.
fn prepare_store(store: &ProfileStore, source: &Source, owner: &Owner<'_>) -> Result {
    let local = match store {
        ProfileStore::Folder(path) => Some(path),
        ProfileStore::Remote(_) => None,
    };
    if let Source::Folder(folder) = source {
        if let Some(existing) = local.and_then(|path| path.ancestors().find(|path| path.exists())) {
            folder.check_outside(existing, "the directory for the encrypted files")?;
        }
        if let Some((profiles, name)) = owner.profile {
            folder.check_outside(profiles.directory(), "your profile")?;
            if let Some(key) = profiles.load(name)?.member_key_file {
                folder.check_outside(&key, "your signing key")?;
            }
        }
    }
    local.map_or(Ok(()), |path| make_directory(path))
}

/// Checks that the data can be provided under its name, and returns whether the grant replaces a secret.
async fn check_name(request: &Request<'_>, journal: &Journal<'_>, owner: &Owner<'_>) -> Result<bool> {
    let Request { contract, name, .. } = *request;
    let service = owner.service;
    if let Some(next) = successor(contract, service).await? {
        return Err(usage!(
            "{contract} has been replaced. Provide the data to {next} instead"
        ));
    }
    refuse_table(contract, name, owner).await?;
    let id = owner.secret_id(name).ok_or(ClientError::NoIdentity)?;
    if !service.secrets(contract).await?.contains(&id) {
        return Ok(false);
    }
    if request.is_replacing || journal.has_stored(last_change(contract, &id, service).await?.as_deref()) {
        return Ok(true);
    }
    let message = format!(
        "You already have other data or a secret named {name} in {contract}. Choose another name, or replace it."
    );
    Err(ClientError::Refused {
        status: 409,
        code: NAME_TAKEN.into(),
        message,
    }
    .into())
}

async fn refuse_table(contract: &str, name: &str, owner: &Owner<'_>) -> Result {
    let me = owner.service.connection().identity()?.id();
    match PublishedTable::read(owner.service, contract, name).await? {
        Some(table) if table.is_signed_by(me) => Err(usage!(
            "{name} is a published table in {contract}. Update or withdraw it on the table's page, or choose another name"
        )),
        _ => Ok(()),
    }
}

fn contract_in_name(contract: &str) -> String {
    let plain = contract
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' });
    plain.take(MAX_CONTRACT_CHARS).collect()
}

/// Deletes the grant `name` and then every object that this profile has uploaded for it. Returns the number of objects.
pub fn remove<'a>(contract: &'a str, name: &'a str, owner: &'a Owner<'a>) -> BoxFuture<'a, Result<usize>> {
    Box::pin(async move {
        let service = owner.service;
        service.contract(contract).await?;
        refuse_table(contract, name, owner).await?;
        // The deletion comes first, so that it waits neither for the store nor for an upload.
        let was_granted = match service.delete_secret(contract, name).await {
            Err(why) if why.code() == Some("SecretNotFound") => false,
            deleted => deleted.map(|_| true)?,
        };
        let mut count = 0;
        for holder in [vec![contract.to_owned()], replaced_contracts(service, contract).await?].concat() {
            let deleted = async { Journal::open(&holder, name, owner)?.delete_all().await }.await;
            count += deleted.map_err(|why| CliError::done(format!("the grant is deleted, but some encrypted files remain: {why}\nRemove the data again to delete them"), &why))?;
        }
        if !was_granted && count == 0 {
            return Err(usage!("you have not provided {name:?} to {contract}"));
        }
        forget_location(contract, name, owner)?;
        Ok(count)
    })
}
