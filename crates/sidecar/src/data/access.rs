//! Opens granted data, wherever its owner keeps the key and the file.
//!
//! **Invariant:** an owner's key service or storage is contacted only with a grant from `CleanRoom::grant_access`, so
//! consent has been checked and the access has been recorded first. Tokens and sessions belong to one opened file, and
//! are never shared between grants.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use connection::ClientError;
use crypto::Zeroizing;
use futures_util::future::BoxFuture;
use owner_services::{Cause, Grant, IdTokenSource, OwnerError, Step};
use parking_lot::Mutex;
use protocol::owner_access::{AccessPurpose, code};
use serde::Deserialize;

use super::{CandidateFiles, DataPlace, DataPlaces, EncryptedFile, OpenData, RequestedVersion, blocking, stored};
use crate::{CleanRoom, Result, SidecarError};

/// Identifies the secret that holds a grant, as the workload named it in a route that ends in `{owner}/{name}` or in
/// `{id}`.
#[derive(Deserialize)]
pub(crate) struct DataKeyRef {
    pub(crate) owner: Option<String>,
    /// The secret's name, or its ID if there is no `owner`.
    #[serde(alias = "id")]
    pub(crate) name: String,
}

impl DataKeyRef {
    pub(crate) async fn secret_id(&self, room: &CleanRoom) -> Result<String> {
        match &self.owner {
            Some(owner) => room.secret_id(owner, &self.name).await,
            None => Ok(self.name.clone()),
        }
    }

    /// Returns the secret's name, without its owner's ID. By default, a file on the host is located by this name.
    fn short_name(&self) -> &str {
        match self.owner {
            Some(_) => &self.name,
            // A secret's ID is its owner's ID, an underscore and the secret's name.
            None => self.name.split_once('_').map_or("", |(_, name)| name),
        }
    }
}

impl CleanRoom {
    /// Opens the data that the secret `id` grants, as the local API's `/data` route does. The file comes from the
    /// owner's storage if the grant names one, and otherwise from `places`.
    ///
    /// Returns `None`, without a key release, if the secret is not a data grant.
    ///
    /// # Errors
    /// See [`Self::open_data`]. Returns [`SidecarError::Owner`] if the owner's key service or storage fails.
    pub async fn open_grant(&self, id: &str, places: &[DataPlace]) -> Result<Option<OpenData>> {
        let places = Arc::new(DataPlaces::new(places.to_vec())?);
        match self.open_with_services(id, None, None, None).await {
            Err(why) if why.has_code(code::NOT_DATA_GRANT) => Ok(None),
            Err(why) if names_no_store(&why) => {
                let key = DataKeyRef { owner: None, name: id.to_owned() };
                let files = self.find_granted(&places, &key, id, None, false).await?;
                self.open_files(id, files, None).await.map(Some)
            }
            opened => opened.map(Some),
        }
    }

    /// Opens granted data for a workload. `file` selects another file than the default one, and `version` requires
    /// an exact file.
    ///
    /// A file on the host is located before its key is requested, so that a missing file does not use up one of the key
    /// releases that the contract's terms allow.
    pub(crate) async fn open_requested(
        &self,
        key: &DataKeyRef,
        file: Option<&str>,
        version: Option<&RequestedVersion>,
        places: &Arc<DataPlaces>,
    ) -> Result<OpenData> {
        // Without a data location, only an owner's storage could have been meant, so an unknown owner or grant is a
        // better explanation than the missing file.
        let id = match key.secret_id(self).await {
            Ok(id) => id,
            Err(why) if places.is_empty() || why.rejects_evidence() => return Err(why),
            Err(why) => return find_on_host(places, key, file).await.and(Err(why)),
        };
        let refusal = match self.open_with_services(&id, file, None, version).await {
            Err(why) if names_no_store(&why) => why,
            opened => return opened,
        };
        match self.find_granted(places, key, &id, file, version.is_some()).await {
            Ok(files) => self.open_files(&id, files, version).await,
            Err(_) if places.is_empty() && refusal.has_code("SecretNotFound") => Err(refusal),
            Err(why) => Err(why),
        }
    }

    /// Finds the file that the secret `id` grants, or the other `file` that the workload has selected.
    async fn find_granted(
        &self,
        places: &Arc<DataPlaces>,
        key: &DataKeyRef,
        id: &str,
        file: Option<&str>,
        is_exact: bool,
    ) -> Result<CandidateFiles> {
        if file.is_none() {
            for source in &places.sources {
                if let Some(path) = source.file(id).await? {
                    return Ok(EncryptedFile::Local(path).into());
                }
            }
            // Unlike a directory, a URL cannot be listed.
            if !places.remote.is_empty()
                && let Some(sent) = self.sent_file(id).await?
            {
                let places = places.clone();
                let name = key.short_name().to_owned();
                return blocking(move || places.find_sent(&name, &sent, is_exact)).await;
            }
        }
        find_on_host(places, key, file).await
    }

    /// Opens one of the host's files with the key that the secret `id` grants.
    pub(super) async fn open_files(
        &self,
        id: &str,
        files: CandidateFiles,
        version: Option<&RequestedVersion>,
    ) -> Result<OpenData> {
        match self.secret(id).await {
            Err(why) if why.has_code(code::NEEDS_KEY_SERVICE) => {
                self.open_with_services(id, None, Some(files), version).await
            }
            grant => super::open_version(grant?.value.as_text()?, files, version).await,
        }
    }

    /// Opens data with the services that the grant `id` names. The file is one of `on_host` if given, and otherwise
    /// `file` or the granted file in the owner's storage.
    async fn open_with_services(
        &self,
        id: &str,
        file: Option<&str>,
        on_host: Option<CandidateFiles>,
        version: Option<&RequestedVersion>,
    ) -> Result<OpenData> {
        let purpose = on_host.as_ref().map_or(AccessPurpose::Store, |_| AccessPurpose::Key);
        let unopened = &self.credentials.unopened_grants;
        let path = self.path(id)?;
        let received = unopened.digest_of(&path);
        let access = self.grant_access(id, purpose, received.as_deref()).await?;
        let text = access.grant.ok_or_else(|| missing("the grant"))?;
        let digest = crypto::sha256_hex(&text);
        unopened.insert(&path, &digest);

        let owner = self.owner_name(id).await;
        let of_owner = |source| SidecarError::Owner { owner: owner.clone(), source };
        let network = &self.credentials.network;
        let grant = Grant::read(&text).map_err(of_owner)?;
        // Find the file first, so that the key is not unwrapped for a file that is missing.
        let files = match (on_host, &grant.stored) {
            (Some(files), _) => files,
            (None, Some(granted)) => {
                let tokens = Arc::new(StoreTokens {
                    room: self.clone(),
                    id: id.to_owned(),
                    digest,
                    first: Mutex::new(access.store_token),
                });
                let client = granted.store.connect(network, tokens).map_err(of_owner)?;
                stored::find(client, &owner, file.unwrap_or(&granted.file)).await?.into()
            }
            (None, None) => return Err(missing("the storage location")),
        };
        let text = match &grant.key {
            Some(service) => {
                let token = access.key_token.ok_or_else(|| missing("the key service's token"))?;
                Grant::with_key_file(&text, &service.unwrap(network, &token).await.map_err(of_owner)?)
            }
            None => text,
        };
        let data = super::open_version(&text, files, version).await?;
        unopened.remove(&path);
        Ok(data)
    }
}

/// Returns whether the service refused access because there is no grant that names an owner's storage.
fn names_no_store(why: &SidecarError) -> bool {
    matches!(why, SidecarError::Service(ClientError::Refused { status: 404, .. }))
}

pub(super) fn missing(what: &str) -> SidecarError {
    SidecarError::invalid_response(format!("{what} is missing"))
}

async fn find_on_host(places: &Arc<DataPlaces>, key: &DataKeyRef, file: Option<&str>) -> Result<CandidateFiles> {
    let places = places.clone();
    let name = key.short_name().to_owned();
    let file = file.map(str::to_owned);
    blocking(move || match file {
        Some(file) => places.file(&file).map(Into::into),
        None => places.find(&name),
    })
    .await
}

/// How long a read waits for an owner to countersign a renewed token. The blocked reader cannot be cancelled.
const MAX_OWNER_WAIT: Duration = Duration::from_secs(3600);
const OWNER_PAUSE: Duration = Duration::from_secs(1);

/// The ID tokens for one grant's storage: first the token that came with the grant, then renewed tokens.
struct StoreTokens {
    room: CleanRoom,
    id: String,
    /// The grant's digest, which proves to the service that the grant's release has already been counted.
    digest: String,
    first: Mutex<Option<Zeroizing<String>>>,
}

impl IdTokenSource for StoreTokens {
    fn id_token(&self) -> BoxFuture<'_, owner_services::Result<Zeroizing<String>>> {
        let first = self.first.lock().take();
        Box::pin(async move {
            if let Some(token) = first {
                return Ok(token);
            }
            let started = Instant::now();
            let access = loop {
                let renewing = self.room.grant_access(&self.id, AccessPurpose::Renew, Some(&self.digest));
                match renewing.await {
                    Err(why) if why.has_code(protocol::codes::AWAITING_OWNER) && started.elapsed() < MAX_OWNER_WAIT => {
                        tokio::time::sleep(OWNER_PAUSE).await;
                    }
                    access => break access,
                }
            };
            let token = access.and_then(|access| access.store_token.ok_or_else(|| missing("the storage token")));
            token.map_err(|why| {
                let (cause, fix) = if why.has_code(protocol::codes::AWAITING_OWNER) {
                    (Cause::Unavailable, "Read again when the data's owners are countersigning.")
                } else if why.is_transient() {
                    (Cause::Unavailable, "Read again when the governance service is available.")
                } else {
                    (Cause::Refused, "The read cannot continue until the parties resolve this.")
                };
                OwnerError::new(Step::Token, cause, why.to_string(), fix)
            })
        })
    }
}
