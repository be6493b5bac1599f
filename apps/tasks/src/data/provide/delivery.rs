//! Delivers an owner's encrypted file through the service's machine (D186).
//!
//! The file is encrypted into an outbox in the profile, and is uploaded once its grant names it. It stays in the outbox,
//! so that an interrupted or lost upload can be repeated without a new grant.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use client::Profiles;
use protocol::{codes, delivery::DeliveredFile, owner_access::FILE_LINE};

use super::{ProvidedData, lineage::Lineage, provided};
use crate::{
    data::{deliveries::unstored_files, owner::Owner, owner_store::ProfileStore, trusted_hosts::TrustedHosts},
    error::{Result, TaskError, usage},
    format_size,
    hint::{Hint, Note},
    new_file::InterruptibleWork,
    progress::ProgressLine,
    voting::check::unless_refused,
};

/// The profile's file with the owner's choice for each contract.
const CHOICES_FILE: &str = "delivery.json";

/// The offer to deliver a contract's files through the service's machine.
#[derive(Debug)]
pub struct Delivery {
    /// Whether the owner has agreed, under this contract or one that it replaced. `None` if it has not chosen yet.
    pub choice: Option<bool>,
    outbox: PathBuf,
}

impl Delivery {
    /// What the owner must be told before it agrees.
    pub const RISK: &str = "Its host can keep copies of deleted files";

    /// Returns `None` if the owner has a store of its own, the service keeps no files, or the contract admits a clean room
    /// that could not fetch them.
    pub async fn offered(contract: &str, owner: &Owner<'_>) -> Result<Option<Self>> {
        let service = owner.service;
        let has_store = owner.agent.is_some_and(|agent| agent.shared.is_some()) || !matches!(owner.store(), Ok(None));
        let Some((profiles, profile)) = owner.profile.filter(|_| !has_store) else {
            return Ok(None);
        };
        let choices: BTreeMap<String, bool> = owner.recall(CHOICES_FILE)?;
        let files = service.connection().delivered_files(contract).await;
        if files.as_ref().is_err_and(|why| why.code() == Some(codes::CONTRACT_NOT_FOUND)) {
            owner.reporter.note(
                "note: the service's machine takes files only under an accepted contract. To avoid sending this one \
                 yourself, provide it again after the vote",
            );
        }
        match unless_refused(files) {
            Ok(Some(Some(_))) => {}
            // An outage of the store concerns only an owner that uses it.
            Err(why) if choices.values().any(|agrees| *agrees) => return Err(why.into()),
            _ => return Ok(None),
        }
        let (lineage, hosts) = tokio::join!(Lineage::read(contract, service), TrustedHosts::read(service, contract));
        let choice = lineage?.contracts().find_map(|version| choices.get(version).copied());
        let offer = Self { choice, outbox: outbox(profiles, profile) };
        Ok(hosts?.is_permission_needed().then_some(offer))
    }

    /// Saves the owner's choice for the contract and its replacements.
    pub fn choose(contract: &str, agrees: bool, owner: &Owner<'_>) -> Result {
        owner.update(CHOICES_FILE, |choices: &mut BTreeMap<String, bool>| {
            choices.insert(contract.to_owned(), agrees);
        })
    }

    /// Returns the store with which [`super::provide`] delivers a single file, if the owner has agreed.
    pub(super) fn into_store(self) -> Option<ProfileStore> {
        (self.choice == Some(true)).then_some(ProfileStore::Folder(self.outbox))
    }
}

/// Returns whether the files in `store` are delivered through the service's machine.
pub fn is_outbox(store: &ProfileStore, profile: Option<(&Profiles, &str)>) -> bool {
    profile.is_some_and(|(profiles, name)| *store == ProfileStore::Folder(outbox(profiles, name)))
}

/// The owner's granted files that may still have to reach a clean room.
#[derive(Debug, Default)]
pub struct PendingFiles {
    /// The files that the service's machine lacks, with their copies in the outbox.
    unstored: Vec<(DeliveredFile, PathBuf)>,
    /// The names of the files that both the service's machine and this profile lack.
    pub lost: Vec<String>,
    /// The data whose file the owner sends itself. Its grant lacks the digest that the service's machine requires, and
    /// cannot be changed, because the key is not kept. Only a new version can go through the service's machine.
    pub by_hand: Vec<ProvidedData>,
}

impl PendingFiles {
    /// Compares the owner's grants with the service's machine and the outbox, without changing anything.
    pub async fn read(contract: &str, owner: &Owner<'_>) -> Result<Self> {
        let service = owner.service;
        // A replaced contract lists the grants as they were before its replacement.
        Lineage::read_current(contract, service).await?;
        let me = service.connection().identity()?.id();
        let (granted, list, by_hand) = tokio::join!(
            service.described_inputs(contract),
            service.connection().delivered_files(contract),
            provided(contract, owner)
        );
        let granted = granted?;
        let mut pending = Self { by_hand: by_hand?, ..Self::default() };
        pending.by_hand.retain(|data| {
            let mut own = granted.iter().filter(|grant| grant.input.owner == me && grant.input.data == data.name);
            // A grant whose key was kept still names the first file for that key.
            own.any(|grant| grant.file.as_ref().is_some_and(|file| *file == data.object || data.shares_key()))
        });
        for (_, file) in unstored_files(list?).into_iter().filter(|(sender, _)| sender == me) {
            let path = owner.profile.map(|(profiles, name)| outbox(profiles, name).join(&file.name));
            match path.filter(|path| path.metadata().is_ok_and(|found| found.len() == file.size)) {
                Some(path) => pending.unstored.push((file, path)),
                None => pending.lost.push(file.name),
            }
        }
        Ok(pending)
    }

    /// Returns the names of the files that [`Self::upload`] sends.
    pub fn uploadable(&self) -> Vec<&str> {
        self.unstored.iter().map(|(file, _)| file.name.as_str()).collect()
    }

    /// Returns the names of the data sets that are sent by hand, but whose next version could be delivered.
    pub fn deliverable_if_refreshed(&self) -> Vec<&str> {
        self.by_hand.iter().filter(|data| data.parts.is_empty()).map(|data| data.name.as_str()).collect()
    }

    /// Uploads the files that the service's machine lacks and the outbox has.
    pub async fn upload(&self, contract: &str, owner: &Owner<'_>) -> Result {
        for (file, path) in &self.unstored {
            upload(contract, file, path, owner).await?;
        }
        Ok(())
    }
}

/// How a new version's file reaches a clean room that does not read it from its owner's storage.
pub(super) enum Route {
    /// The owner or a script sends the file with this name.
    ByHand(String),
    Service(DeliveredFile, PathBuf),
}

impl Route {
    /// Refuses a file that does not fit on the service's machine, while the previous version is still in use.
    pub(super) async fn plan(
        contract: &str,
        secret_id: &str,
        (store, object): (&ProfileStore, &str),
        owner: &Owner<'_>,
    ) -> Result<Option<Self>> {
        let ProfileStore::Folder(folder) = store else { return Ok(None) };
        if !is_outbox(store, owner.profile) {
            return Ok(Some(Self::ByHand(object.to_owned())));
        }
        let path = folder.join(object);
        let read = path.clone();
        let id = Some(secret_id.to_owned());
        let file = InterruptibleWork::run(move |_| DeliveredFile::read(&read, id).map_err(TaskError::file(&read)));
        let file = file.await?;
        let space = owner.service.connection().delivered_files(contract).await?.map_or(0, |list| {
            let replaced = list.files.iter().find(|old| old.is_stored && old.file.secret_id == file.secret_id);
            list.available.saturating_add(replaced.map_or(0, |old| old.file.size))
        });
        if file.size > space {
            return Err(usage!(
                "nothing was provided, because the encrypted file has {}, and the service's machine has room for {}. \
                 Ask its host for more space, or send the file yourself",
                format_size(file.size),
                format_size(space)
            ));
        }
        Ok(Some(Self::Service(file, path)))
    }

    /// Returns the line with which the grant names the file.
    pub(super) fn grant_line(&self) -> String {
        match self {
            Self::ByHand(name) => format!("{FILE_LINE}{name}\n"),
            Self::Service(file, _) => file.grant_line(),
        }
    }

    /// Uploads a file that goes through the service. Its grant must be stored first.
    pub(super) async fn follow(&self, contract: &str, owner: &Owner<'_>) -> Result {
        let Self::Service(file, path) = self else { return Ok(()) };
        upload(contract, file, path, owner).await.map_err(|why| {
            let note = Note::new("the data is granted, but its file has not arrived: ").join(why.note()).text("\n");
            let note = note.hint(Hint::Deliver { contract: contract.to_owned() });
            TaskError::noted(|text| TaskError::Done { text, exit: why.exit() }, note)
        })
    }
}

async fn upload(contract: &str, file: &DeliveredFile, path: &Path, owner: &Owner<'_>) -> Result {
    let line = ProgressLine::for_bytes(file.size);
    let progress = |sent| line.show(sent, "uploaded");
    let uploaded = Box::pin(owner.service.connection().upload_file(contract, file, path, progress)).await;
    line.end();
    Ok(uploaded?)
}

fn outbox(profiles: &Profiles, profile: &str) -> PathBuf {
    let path = profiles.directory().join(profile).join("outbox");
    std::path::absolute(&path).unwrap_or(path)
}
