//! Provides a file or a folder to one contract in a single step, and removes it again (D93).
//!
//! Each version has a new key, which this machine does not keep, and new object names. Storing the grant is the only step
//! that clean rooms notice, so a failure before it leaves the previous version in use.

mod journal;
mod lineage;
mod parts;
mod removal;
mod source;
mod upload;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use client::{ClientError, Service, with_precondition};
use crypto::{
    age::Identity,
    dataset::{DataLabel, GrantedFiles, InputVersion, format_of, format_of_parts, write_index},
};
use futures_util::future::BoxFuture;
use owner_services::Network;
use serde_json::{Value, json};
use toolkit::{
    error::{CliError, Result, argument, usage},
    new_file::make_directory,
};
use workflows::{
    key_services,
    owner_store::{ProfileStore, owner_tokens},
    tables::PublishedTable,
};

use super::{
    copy::IoLocation,
    folder::copy_file,
    owner::Owner,
    record::version_now,
    secret::last_change,
    services::{
        ChosenServices, GrantedData, KeyChoices, LocationChoices, Placement, ServiceChoices, token_error,
        uses_key_service,
    },
    setups,
};
use journal::Journal;
pub use journal::ProvidedData;
use lineage::Lineage;
pub use parts::PartCounts;
pub use removal::Removal;
pub use source::{Source, check_content};
use upload::Upload;

/// The error code if the owner has a secret with the data set's name that this profile did not provide.
pub const NAME_TAKEN: &str = "DataNameTaken";

/// Maximum number of characters of a contract's ID in an object's name.
const MAX_CONTRACT_CHARS: usize = 40;

/// The owner's choices for [`provide`].
#[derive(Debug)]
pub struct Request<'a> {
    pub contract: &'a str,
    /// The result of [`Source::data_name`].
    pub name: &'a str,
    /// Whether the owner has typed the name, and so means that data set even if its file had another name.
    pub is_named: bool,
    pub store: ProfileStore,
    pub key: KeyChoices,
    pub job_outputs: Option<bool>,
    /// Whether to replace a secret of this name whatever it is, and to upload every part again.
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

/// Returns the data sets that the profile has provided to a contract or to the contracts that it replaced, sorted by name.
pub async fn provided(contract: &str, owner: &Owner<'_>) -> Result<Vec<ProvidedData>> {
    let mut found = BTreeMap::new();
    for holder in Lineage::read(contract, owner.service).await?.contracts() {
        for data in journal::granted(holder, owner)? {
            found.entry(data.name.clone()).or_insert(data);
        }
    }
    Ok(found.into_values().collect())
}

/// Returns the store that has the data set's previous version, or otherwise the profile's store. The profile's store may
/// have been set for another contract, so the data moves there only if the owner `is_replacing` it.
pub async fn default_store(
    contract: &str,
    name: &str,
    is_replacing: bool,
    owner: &Owner<'_>,
) -> Result<Option<ProfileStore>> {
    let own = owner.store()?;
    let previous = provided(contract, owner)
        .await?
        .into_iter()
        .find(|data| data.name == name);
    let Some(ProvidedData { store: previous, .. }) = previous else {
        return Ok(own);
    };
    let prefers_own = match (&own, &previous) {
        _ if is_replacing => true,
        // The profile has the server's current certificate, but its role may trust only another contract.
        (Some(ProfileStore::Remote(own)), ProfileStore::Remote(previous)) if own.has_same_location(previous) => {
            own.has_same_identity(previous) || setups::includes(own, contract, owner).await?
        }
        _ => false,
    };
    Ok(own.filter(|_| prefers_own).or(Some(previous)))
}

/// Encrypts, uploads and grants `source`. Repeating the call refreshes the data, or continues after a failure.
pub fn provide<'a>(request: Request<'a>, source: Source, owner: &'a Owner<'a>) -> BoxFuture<'a, Result<Provided>> {
    Box::pin(async move {
        let Request { contract, name, .. } = request;
        let service = owner.service;
        let lineage = Lineage::read_current(contract, service).await?;
        // A deletion during a long upload must not be undone by the grant.
        let read_at = service.precondition(contract).await?;
        let holder = lineage.holders(name, owner)?.first().copied().unwrap_or(contract);
        let mut journal = Journal::open(holder, name, owner)?;
        let replaced = check_name(&request, &source, &lineage, &journal, owner).await?;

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
            is_replacing: replaced.is_some(),
            ..GrantedData::with_new_key(contract, name, &key, &key_file, &since)
        };
        let store = &request.store;
        let choices = ServiceChoices {
            key: with_key_service(request.key, &lineage, owner)?,
            location: LocationChoices {
                placement: Placement::Upload(store.stored_file(&object)),
                job_outputs: request.job_outputs,
            },
        };
        let services = choices.choose(&data, owner).await?;
        let is_custody_chosen = choices.key.in_service || replaced == Some(ReplacedSecret::PreviousVersion);
        check_choices(&services, is_custody_chosen, contract, owner).await?;
        let missing = services.missing_steps(contract, service).await?;
        prepare_store(store, &source, owner)?;

        let next = ProvidedData {
            name: name.to_owned(),
            store: store.clone(),
            object: object.clone(),
            parts: BTreeSet::new(),
            source: source.file_name(),
            transaction: None,
        };
        journal.begin(
            next,
            &readers(&services, contract, service).await?,
            !request.is_replacing,
        )?;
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

/// Completes the owner's choices with the key service that it has set up. An earlier choice to let the service hold a
/// key is not inherited, because it cannot be undone.
fn with_key_service(mut key: KeyChoices, lineage: &Lineage, owner: &Owner<'_>) -> Result<KeyChoices> {
    if let Some((profiles, name)) = owner.profile.filter(|_| !key.in_service) {
        // All versions of a contract share one setup.
        for contract in lineage.contracts() {
            key.kek = key.kek.or(key_services::remembered(profiles, name, contract)?);
        }
    }
    Ok(key)
}

/// Refuses a grant that no clean room could use, or that would bypass the owner's key service unasked.
async fn check_choices(
    services: &ChosenServices,
    is_custody_chosen: bool,
    contract: &str,
    owner: &Owner<'_>,
) -> Result {
    if let Some(obstacle) = services.hosts.obstacle().filter(|_| !services.allows_trusted_host) {
        return Err(usage!("nothing was provided, because {obstacle}"));
    }
    if services.grant.key.is_none() && !is_custody_chosen && uses_key_service(contract, owner).await? {
        return Err(usage!(
            "nothing was provided, because you have used a key service before, but have none set up for {contract}. \
             Run `cgs data setup {contract}` with its options. To store this key in the service instead, run `cgs data \
             provide` with --key-in-service"
        ));
    }
    if let Some(key) = &services.grant.key
        && let (Some(identity), _) = owner_tokens(owner.service, contract)
            .await
            .map_err(|why| token_error(why, owner.reporter))?
    {
        let subject = if services.hosts.is_permission_needed() {
            identity.trusted_host_subject
        } else {
            identity.subject
        };
        key.kek().check_role(&Network::for_owner(), &subject).await?;
    }
    Ok(())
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
                    let from = IoLocation::File(path);
                    // The program that writes to a pipe may have failed.
                    match copy_file(file, &from, output, work)? {
                        0 => Err(argument!("nothing was provided, because {from} is empty")),
                        _ => Ok(()),
                    }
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
async fn readers(services: &ChosenServices, contract: &str, service: &Service) -> Result<Value> {
    let chain = service.custody().await?.chain;
    let quorum = chain.current_epoch().map(|epoch| (epoch.threshold, &epoch.holders));
    let is_bound = chain.origins().any(|(_, origin)| origin.binding.is_some());
    let kek = services.grant.key.as_ref().map(|key| key.kek());
    Ok(json!([contract, kek, services.allows_trusted_host, quorum, is_bound]))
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

/// The secret that a new grant replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReplacedSecret {
    /// The grant that this profile stored for the data set's previous version.
    PreviousVersion,
    Unrelated,
}

/// Checks that the data can be provided under its name, and returns the secret that has this name.
async fn check_name(
    request: &Request<'_>,
    source: &Source,
    lineage: &Lineage,
    journal: &Journal<'_>,
    owner: &Owner<'_>,
) -> Result<Option<ReplacedSecret>> {
    let Request { contract, name, .. } = *request;
    let service = owner.service;
    refuse_table(contract, name, owner).await?;
    let id = owner.secret_id(name).ok_or(ClientError::NoIdentity)?;
    if !service.secrets(contract).await?.contains(&id) {
        return Ok(None);
    }
    let written = lineage.last_change(&id, service).await?;
    let own = journal
        .granted()
        .filter(|granted| written.is_some() && granted.transaction == written);
    if request.is_replacing || own.is_some_and(|granted| request.is_named || granted.source == source.file_name()) {
        return Ok(Some(
            own.map_or(ReplacedSecret::Unrelated, |_| ReplacedSecret::PreviousVersion),
        ));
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
            "{name} is a published table in {contract}. Update it with `cgs table publish`, withdraw it with \
             `cgs data remove`, or choose another name"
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
