//! The checks that a new version passes before anything is written.

use client::{ClientError, Service};
use owner_services::Network;
use serde_json::{Value, json};

use super::{Content, Request, journal::Journal, lineage::Lineage};
use crate::{
    data::{
        key_services,
        owner::Owner,
        owner_store::{ProfileStore, owner_tokens},
        services::{ChosenServices, KeyChoices, uses_key_service},
        table::{Publication, own_table},
    },
    error::{Result, usage},
    hint::Hint,
    new_file::make_directory,
};

/// The error code if the owner has a secret with the data set's name that this profile did not provide.
pub const NAME_TAKEN: &str = "DataNameTaken";

/// The error code if only trusted hosts could read the data, and the owner has not allowed that.
pub const HOST_NOT_ALLOWED: &str = "TrustedHostPermissionNeeded";

/// The secret that a new grant replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplacedSecret {
    /// The grant that this profile stored for the data set's previous version.
    PreviousVersion,
    Unrelated,
}

/// Checks that the data can be provided under its name. Returns the secret that has this name, and the description that a
/// table for queries needs.
pub(super) async fn check_name(
    request: &Request<'_>,
    content: &Content,
    lineage: &Lineage,
    journal: &Journal,
    owner: &Owner<'_>,
) -> Result<(Option<ReplacedSecret>, Option<Publication>)> {
    let Request { contract, name, .. } = *request;
    let service = owner.service;
    let id = owner.secret_id(name).ok_or(ClientError::NoIdentity)?;
    let mut replaced = None;
    let mut is_meant = request.is_replacing;
    if service.secrets(contract).await?.contains(&id) {
        let written = lineage.last_change(&id, service).await?;
        let own = journal.granted().filter(|granted| granted.is_stored_by(written.as_deref()));
        is_meant |= own.is_some_and(|granted| request.is_named || granted.source == content.file_name());
        replaced = Some(own.map_or(ReplacedSecret::Unrelated, |_| ReplacedSecret::PreviousVersion));
    }
    // The signed description shows that a file is meant for a table, whichever machine stored the previous key.
    if let Content::Table(table) = content {
        let publication = Publication::plan(contract, name, table.description(), is_meant, service).await?;
        return Ok((replaced, Some(publication.map_err(|why| usage!("{why}"))?)));
    }
    if own_table(contract, name, service).await?.is_some() {
        return Err(usage!(
            "{name} is a table for queries in {contract}, so only a table can replace its file. Choose another name \
             for this data"
        ));
    }
    if replaced.is_none() || is_meant {
        return Ok((replaced, None));
    }
    let message = format!(
        "You already have other data or a secret named {name} in {contract}. Choose another name, or replace it."
    );
    Err(ClientError::Refused { status: 409, code: NAME_TAKEN.into(), message }.into())
}

/// Completes the owner's choices with the key service that it has set up. An earlier choice to let the service hold a
/// key is not inherited, because it cannot be undone.
pub(super) fn with_key_service(mut key: KeyChoices, lineage: &Lineage, owner: &Owner<'_>) -> Result<KeyChoices> {
    if let Some((profiles, name)) = owner.profile.filter(|_| !key.in_service) {
        // All versions of a contract share one setup.
        for contract in lineage.contracts() {
            key.kek = key.kek.or(key_services::remembered(profiles, name, contract)?);
        }
    }
    Ok(key)
}

/// Refuses a grant that no clean room could use, or that would bypass the owner's key service unasked.
pub(super) async fn check_choices(
    services: &ChosenServices,
    is_custody_chosen: bool,
    may_exclude_hosts: bool,
    contract: &str,
    owner: &Owner<'_>,
) -> Result {
    if let Some(obstacle) = services.hosts.obstacle().filter(|_| !services.allows_trusted_host && !may_exclude_hosts) {
        let message = format!("nothing was provided, because {obstacle}");
        return Err(ClientError::Refused { status: 409, code: HOST_NOT_ALLOWED.into(), message }.into());
    }
    if services.grant.key.is_none() && !is_custody_chosen && uses_key_service(contract, owner).await? {
        return Err(usage!(
            "nothing was provided, because you have used a key service before, but have none set up for {contract}"
        )
        .then(Hint::SetUpKeyService { contract: contract.to_owned() }));
    }
    if let Some(key) = &services.grant.key
        && let (Some(identity), _) = owner_tokens(owner.service, contract).await?
    {
        let subject =
            if services.hosts.is_permission_needed() { identity.trusted_host_subject } else { identity.subject };
        key.kek().check_role(&Network::for_owner(), &subject).await?;
    }
    Ok(())
}

/// Identifies those who can obtain a grant's key. When they change, the earlier ones must not keep the parts' keys.
pub(super) async fn readers(services: &ChosenServices, contract: &str, service: &Service) -> Result<Value> {
    let chain = service.custody().await?.chain;
    let quorum = chain.current_epoch().map(|epoch| (epoch.threshold, &epoch.holders));
    let is_bound = chain.origins().any(|(_, origin)| origin.binding.is_some());
    let kek = services.grant.key.as_ref().map(|key| key.kek());
    let mut readers =
        vec![json!(contract), json!(kek), json!(services.allows_trusted_host), json!(quorum), json!(is_bound)];
    // The parts' keys may have been in the ledger before the first lock.
    readers.extend(services.is_locked.then(|| json!("locked")));
    Ok(readers.into())
}

/// Creates a local store, and checks that a folder contains neither that store nor the member's keys.
pub(super) fn prepare_store(store: &ProfileStore, content: &Content, owner: &Owner<'_>) -> Result {
    let local = match store {
        ProfileStore::Folder(path) => Some(path),
        ProfileStore::Remote(_) => None,
    };
    if let Some(folder) = content.folder() {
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
