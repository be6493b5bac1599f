//! Uploads a table's encrypted files to the store in the owner's profile, and deletes them when they are superseded.
//!
//! Each version is a new object, so the object in the current grant is never overwritten. The previous version stays in
//! the store until the table is replaced again, because a clean room that received the previous grant may still be
//! reading it.

use agent::{Agent, Failure};
use client::{ChangeKind, Service};
use crypto::age::Recipient;

use protocol::owner_access::OwnGrant;
use serde::{Deserialize, Serialize};
use workflows::{
    owner_store::{ProfileStore, UploadError},
    tables::replaced_contracts,
};

use super::store::{Store, Version};

/// Maximum number of uploads that are remembered for one table. The limit is reached only if deletions keep failing.
const MAX_REMEMBERED_UPLOADS: usize = 32;

/// The way in which a new encrypted file reaches the clean rooms.
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "a request has only one")]
pub(super) enum Destination {
    /// Clean rooms read the folder in which the web UI encrypts the file, as they do with `cgs dev`.
    SharedFolder,
    /// The web UI uploads the file to the profile's store.
    Store(ProfileStore),
    /// The profile's store setting cannot be read, for the given reason.
    Unreadable(String),
    /// The owner must deliver the file.
    Unset,
}

impl Destination {
    /// Reads the current setting, so that `cgs data store` takes effect without a restart.
    pub(super) fn read(agent: &Agent) -> Self {
        if agent.data_store().is_some() {
            return Self::SharedFolder;
        }
        let Some((profiles, name)) = agent.profile() else {
            return Self::Unset;
        };
        match ProfileStore::load(&profiles, &name) {
            Ok(store) => store.map_or(Self::Unset, Self::Store),
            Err(why) => Self::Unreadable(format!(
                "Your profile's store setting cannot be read: {why}. Set the store again with `cgs data store`."
            )),
        }
    }

    /// Returns the store's address, if files are uploaded.
    pub(super) fn address(&self) -> Option<String> {
        match self {
            Self::Store(store) => Some(store.to_string()),
            _ => None,
        }
    }

    /// Returns the words that extend a description of a signature, such as `publish the table`, with the upload.
    pub(super) fn intent_suffix(&self) -> String {
        let address = self.address();
        address.map_or_else(String::new, |address| format!(", upload it to {address}"))
    }
}

/// A file that this web UI has uploaded and not deleted.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Upload {
    store: ProfileStore,
    file: String,
}

impl Upload {
    fn address(&self) -> String {
        format!("{}/{}", self.store.to_string().trim_end_matches('/'), self.file)
    }
}

/// The agent's note about one table.
#[derive(Debug, Default, Serialize, Deserialize)]
struct History {
    /// Name of the file whose key this web UI stored last.
    current: Option<String>,
    /// The uploads, oldest first. No other object in a store is ever deleted.
    uploads: Vec<Upload>,
    /// The ID by which clean rooms report the current file.
    #[serde(default)]
    current_id: Option<String>,
    /// Whether the current file's key also opens the files before it.
    #[serde(default)]
    shares_key: bool,
    #[serde(default)]
    key: Option<StoredKey>,
    /// The replaced contract whose note applies instead of this one, because the table was carried over from it.
    #[serde(default)]
    origin: Option<String>,
}

/// The key that this web UI stored last in the service.
#[derive(Debug, Serialize, Deserialize)]
struct StoredKey {
    /// The public key, which can encrypt files but not read them.
    public: String,
    /// The transaction that stored the key. Another transaction means that someone has replaced the key.
    transaction: String,
}

/// The location of a table's current file, as its owner sees it. Times are in seconds since the Unix epoch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FileStatus {
    /// Clean rooms read the file from the folder in which it was encrypted.
    InSharedFolder { time: i64 },
    /// The web UI uploaded the file to `address`.
    Uploaded { time: i64, address: String },
    /// The grant specifies a file that this web UI did not upload.
    GrantedElsewhere { file: String },
    /// The owner is responsible for delivering the file.
    DeliveredByOwner { time: i64 },
}

/// The encrypted files of one table, on this machine and in the owner's stores. Changes must not run concurrently.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) agent: Agent,
    pub(super) files: Store,
    pub(super) destination: Destination,
    /// Name of the agent's note that holds the table's [`History`].
    note: String,
}

impl Delivery {
    pub(super) fn new(agent: &Agent, contract: &str, owner: &str, name: &str) -> Result<Self, Failure> {
        let origin = origin(agent, contract, owner, name);
        Ok(Self {
            agent: agent.clone(),
            files: Store::new(agent, &origin, owner, name)?,
            destination: Destination::read(agent),
            note: note_name(&origin, owner, name),
        })
    }

    /// Records that a table under `contract` continues with the files that it had under the replaced contract `from`.
    pub(super) fn carry_over(
        agent: &Agent,
        from: &str,
        contract: &str,
        owner: &str,
        name: &str,
    ) -> Result<(), Failure> {
        let history = History {
            origin: Some(origin(agent, from, owner, name)),
            ..History::default()
        };
        agent.save_note(&note_name(contract, owner, name), &history)
    }

    fn history(&self) -> History {
        // A table that an earlier cgs version published has no note, and its latest file is the current one.
        self.agent.note(&self.note).unwrap_or_else(|| History {
            current: self.files.latest(),
            ..History::default()
        })
    }

    fn update(&self, change: impl FnOnce(&mut History)) {
        let mut history = self.history();
        change(&mut history);
        let excess = history.uploads.len().saturating_sub(MAX_REMEMBERED_UPLOADS);
        history.uploads.drain(..excess);
        if let Err(why) = self.agent.save_note(&self.note, &history) {
            tracing::warn!(why = why.message(), "failed to record where a table's files are");
        }
    }

    /// Records the current file. Call this before encrypting a new version, which is not current until its key is
    /// stored.
    pub(super) fn prepare(&self) {
        self.update(|_| {});
    }

    /// Returns the name of the file whose key this web UI stored last.
    pub(super) fn current(&self) -> Option<String> {
        self.history().current
    }

    pub(super) fn current_id(&self) -> Option<String> {
        self.history().current_id
    }

    /// Returns whether the current file's key also opens the files before it.
    pub(super) fn shares_key(&self) -> bool {
        self.history().shares_key
    }

    /// Records that the service has just stored a version's key as the secret with the ID `secret`.
    pub(super) async fn remember_key(&self, version: &Version, service: &Service, contract: &str, secret: &str) {
        // Without the transaction, the next file gets a new key.
        let transaction = last_key_change(service, contract, secret).await.ok().flatten();
        let public = version.public_key.to_string();
        self.update(|history| history.key = transaction.map(|transaction| StoredKey { public, transaction }));
    }

    /// Returns the public key for which a file must be encrypted so that it takes over when the owner delivers it.
    /// Returns `None` if the web UI delivers the file, or does not know the key that clean rooms receive.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub(super) async fn reusable_key(
        &self,
        service: &Service,
        contract: &str,
        secret: &str,
    ) -> client::Result<Option<Recipient>> {
        let History {
            current, uploads, key, ..
        } = self.history();
        // The grant of a file in a remote store specifies that file.
        let is_remote =
            |upload: &Upload| current.as_ref() == Some(&upload.file) && matches!(upload.store, ProfileStore::Remote(_));
        let is_by_hand = matches!(self.destination, Destination::Unset) && !uploads.iter().any(is_remote);
        let Some(key) = key.filter(|_| is_by_hand) else {
            return Ok(None);
        };
        let is_current = last_key_change(service, contract, secret).await? == Some(key.transaction);
        Ok(key.public.parse().ok().filter(|_| is_current))
    }

    /// Returns the location of the table's current file, or `None` if it is unknown. `grant` describes the current
    /// grant, which the owner may have replaced from the command line.
    pub(super) fn status(&self, grant: &OwnGrant) -> Option<FileStatus> {
        let History { current, uploads, .. } = self.history();
        let upload = uploads.iter().find(|upload| current.as_ref() == Some(&upload.file));
        let granted_here = upload.filter(|upload| matches!(upload.store, ProfileStore::Remote(_)));
        if grant.has_key_service || grant.file.as_ref() != granted_here.map(|upload| &upload.file) {
            return grant.file.clone().map(|file| FileStatus::GrantedElsewhere { file });
        }
        let time = self.files.time_of(&current?)?;
        Some(match (upload, &self.destination) {
            (Some(upload), _) => FileStatus::Uploaded {
                time,
                address: upload.address(),
            },
            (None, Destination::SharedFolder) => FileStatus::InSharedFolder { time },
            (None, _) => FileStatus::DeliveredByOwner { time },
        })
    }

    /// Returns the addresses of a withdrawn table's uploads that could not be deleted.
    pub(super) fn leftovers(&self) -> Vec<String> {
        let History { current, uploads, .. } = self.history();
        let left = uploads.iter().filter(|_| current.is_none());
        left.map(Upload::address).collect()
    }

    /// Uploads a version, if the profile has a store, and checks that it arrived.
    ///
    /// # Errors
    /// Returns a message that says what to fix.
    pub(super) async fn upload(&self, version: &Version) -> Result<(), String> {
        let store = match &self.destination {
            Destination::SharedFolder | Destination::Unset => return Ok(()),
            Destination::Unreadable(why) => return Err(why.clone()),
            Destination::Store(store) => store,
        };
        let uploaded = store.upload(&version.name, &version.file, |_| {}).await;
        uploaded.map_err(|why| format!("The encrypted file did not reach {store}. {}", describe_failure(&why)))?;
        self.update(|history| {
            history.uploads.push(Upload {
                store: store.clone(),
                file: version.name.clone(),
            });
        });
        Ok(())
    }

    /// Deletes a version whose key was never stored.
    pub(super) async fn discard(&self, version: &Version) {
        Store::discard(version);
        self.delete_uploads(|file| file == version.name).await;
    }

    /// Records that the service may have stored a version's key. Nothing is deleted, because clean rooms could receive
    /// either key.
    pub(super) fn assume_current(&self, version: &Version) {
        self.update(|history| {
            history.current = Some(version.name.clone());
            history.current_id = Some(version.id.clone());
            history.shares_key = version.shares_key;
        });
    }

    /// Records that the service has stored a version's key, and deletes the uploads before the previous version.
    pub(super) async fn make_current(&self, version: &Version) {
        let previous = self.current().and_then(|file| self.files.number_of(&file));
        self.assume_current(version);
        self.files.keep_only(Some(&version.file));
        self.delete_uploads(|file| self.files.number_of(file) < previous).await;
    }

    /// Deletes all files of a table whose key has been deleted.
    pub(super) async fn delete_all(&self) {
        self.update(|history| {
            history.current = None;
            history.key = None;
        });
        self.files.keep_only(None);
        self.delete_uploads(|_| true).await;
    }

    /// Deletes the selected uploads. An upload that cannot be deleted stays in the history, for the next attempt.
    async fn delete_uploads(&self, is_selected: impl Fn(&str) -> bool) {
        let mut failed_stores = Vec::new();
        for upload in self.history().uploads {
            let store = upload.store.to_string();
            // Each request to an unreachable store would wait for its timeout.
            if !is_selected(&upload.file) || failed_stores.contains(&store) {
                continue;
            }
            match upload.store.delete(&upload.file).await {
                Ok(()) => self.update(|history| history.uploads.retain(|other| other.file != upload.file)),
                Err(why) => {
                    tracing::warn!(store, file = upload.file, %why, "failed to delete a table version");
                    failed_stores.push(store);
                }
            }
        }
    }
}

fn note_name(contract: &str, owner: &str, name: &str) -> String {
    let digest = crypto::sha256(format!("{contract}\n{owner}\n{name}").as_bytes());
    format!("table-{}", hex::encode(digest))
}

/// Returns the contract under which this web UI keeps a table's files.
fn origin(agent: &Agent, contract: &str, owner: &str, name: &str) -> String {
    let history: Option<History> = agent.note(&note_name(contract, owner, name));
    history
        .and_then(|history| history.origin)
        .unwrap_or_else(|| contract.to_owned())
}

/// Returns the transaction that stored the value of `secret` that a contract's clean rooms receive.
async fn last_key_change(service: &Service, contract: &str, secret: &str) -> client::Result<Option<String>> {
    for holder in std::iter::once(contract.to_owned()).chain(replaced_contracts(service, contract).await?) {
        if let Some(change) = service.changes_to(&ChangeKind::Secrets(holder), &[secret]).await?.pop() {
            return Ok(Some(change.transaction_id));
        }
    }
    Ok(None)
}

fn describe_failure(why: &UploadError) -> String {
    match why {
        UploadError::File { path, source } => format!(
            "Writing or reading {} failed: {source}. Check that the folder is mounted and writable, or choose another \
             store with `cgs data store`.",
            path.display()
        ),
        UploadError::Store(why) => text_diff::sentence(&why.to_string()),
        why => format!("{}.", why.to_string().trim_end_matches('.')),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use agent::Settings;
    use owner_services::{Store as RemoteStore, StoreOptions};

    use super::*;
    use crate::{tables::store::tests::table, uploads::tests::pending_upload};

    /// Returns a table's delivery to the folder `store`, which exists.
    async fn delivery_in(directory: &Path) -> (Delivery, PathBuf) {
        let agent = Agent::open(Settings::new(directory.join("agent"))).await.unwrap();
        let folder = directory.join("store");
        fs::create_dir(&folder).unwrap();
        let mut delivery = Delivery::new(&agent, "trial", "ada", "patients").unwrap();
        delivery.destination = Destination::Store(ProfileStore::Folder(folder.clone()));
        (delivery, folder)
    }

    fn encrypt(delivery: &Delivery, directory: &Path) -> Version {
        delivery.prepare();
        // Writing an upload blocks, which is not allowed on a runtime's thread.
        let rows = std::thread::scope(|scope| {
            let writing = scope.spawn(|| pending_upload(directory, "email;age\nann@ada.example;41\n"));
            writing.join().unwrap()
        });
        delivery.files.add(&table(), &rows, false).unwrap()
    }

    async fn publish(delivery: &Delivery, directory: &Path) -> String {
        let version = encrypt(delivery, directory);
        delivery.upload(&version).await.unwrap();
        delivery.make_current(&version).await;
        version.name
    }

    fn names_in(folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).unwrap();
        let mut names: Vec<_> = entries
            .map(|it| it.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    #[tokio::test]
    async fn store_keeps_previous_version_and_other_files() {
        let directory = tempfile::tempdir().unwrap();
        let (delivery, folder) = delivery_in(directory.path()).await;
        let other = "patients.age".to_owned();
        fs::write(folder.join(&other), "uploaded from the command line").unwrap();
        let expect = |mut names: Vec<String>| {
            names.sort();
            assert_eq!(names_in(&folder), names);
        };
        let first = publish(&delivery, directory.path()).await;
        let second = publish(&delivery, directory.path()).await;
        expect(vec![first, second.clone(), other.clone()]);
        let third = publish(&delivery, directory.path()).await;
        expect(vec![second.clone(), third.clone(), other.clone()]);

        // The service refuses the next version's key.
        let refused = encrypt(&delivery, directory.path());
        delivery.upload(&refused).await.unwrap();
        assert_eq!(delivery.current().as_ref(), Some(&third));
        delivery.discard(&refused).await;
        expect(vec![second, third, other.clone()]);

        delivery.delete_all().await;
        expect(vec![other]);
        assert_eq!(delivery.status(&OwnGrant::default()), None);
        assert!(delivery.leftovers().is_empty());
    }

    #[tokio::test]
    async fn failed_upload_leaves_current_file_and_failed_deletion_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let (delivery, folder) = delivery_in(directory.path()).await;
        let first = publish(&delivery, directory.path()).await;
        let before = delivery.status(&OwnGrant::default());
        let place = format!("{}/{first}", folder.display());
        assert!(matches!(&before, Some(FileStatus::Uploaded { address, .. }) if *address == place));

        fs::remove_dir_all(&folder).unwrap();
        fs::write(&folder, "not a folder").unwrap();
        let second = encrypt(&delivery, directory.path());
        let why = delivery.upload(&second).await.unwrap_err();
        assert!(why.contains(folder.to_str().unwrap()), "{why}");
        assert_eq!(delivery.status(&OwnGrant::default()), before);

        delivery.delete_all().await;
        assert_eq!(delivery.leftovers(), [place]);
    }

    #[tokio::test]
    async fn status_follows_the_grant_in_the_service() {
        let directory = tempfile::tempdir().unwrap();
        let (mut delivery, _) = delivery_in(directory.path()).await;
        delivery.destination = Destination::Unset;
        let file = publish(&delivery, directory.path()).await;
        let status = |has_key_service, file: Option<&str>| {
            delivery.status(&OwnGrant {
                name: "patients".into(),
                has_key_service,
                file: file.map(str::to_owned),
            })
        };
        assert!(matches!(status(false, None), Some(FileStatus::DeliveredByOwner { .. })));
        assert_eq!(status(true, None), None);

        let store = RemoteStore::from_url("https://data.ada.example/tables", &StoreOptions::default()).unwrap();
        delivery.update(|history| {
            history.uploads.push(Upload {
                store: ProfileStore::Remote(store),
                file: file.clone(),
            });
        });
        let place = format!("https://data.ada.example/tables/{file}");
        assert!(matches!(status(false, Some(&file)), Some(FileStatus::Uploaded { address, .. }) if address == place));
        assert_eq!(status(false, None), None);
        let file = "patients.age".to_owned();
        assert_eq!(status(false, Some(&file)), Some(FileStatus::GrantedElsewhere { file }));
    }
}
