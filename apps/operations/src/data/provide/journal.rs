//! The profile's record of the objects that it has uploaded for one data set. An object is recorded before its upload, so
//! that it can always be deleted, and no other object is ever deleted.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, TryLockError},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use client::Profiles;
use crypto::{
    age::Identity,
    dataset::{DataVersion, GrantedFiles, InputVersion, Part},
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use toolkit::error::{CliError, Result, usage};
use workflows::owner_store::ProfileStore;

use crate::data::{owner::Owner, record::fingerprints};

pub(super) const CONCURRENT_REQUESTS: usize = 4;

/// A killed upload repeats the parts that it finished within this time.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// The objects that may exist in each store.
    objects: Vec<(ProfileStore, BTreeSet<String>)>,
    granted: Option<ProvidedData>,
    /// The store and the parties that can obtain the keys. If these change, every part is encrypted again.
    scope: Value,
    salt: [u8; 32],
    /// The uploaded parts, by their keys' fingerprints.
    parts: BTreeMap<String, UploadedPart>,
}

#[derive(Debug, Serialize, Deserialize)]
struct UploadedPart {
    object: String,
    version: Value,
}

/// A version of a data set.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProvidedData {
    pub name: String,
    pub store: ProfileStore,
    /// The encrypted file or index.
    pub object: String,
    /// The parts' objects.
    pub parts: BTreeSet<String>,
    /// The name of the owner's file or folder.
    pub(super) source: String,
    /// The transaction that stored the grant.
    pub(super) transaction: Option<String>,
}

impl ProvidedData {
    /// Returns the path of the encrypted file, if the data set is a single file on this machine.
    pub fn local_file(&self) -> Option<PathBuf> {
        match &self.store {
            ProfileStore::Folder(folder) if self.parts.is_empty() => Some(folder.join(&self.object)),
            _ => None,
        }
    }

    fn has(&self, object: &str) -> bool {
        self.object == object || self.parts.contains(object)
    }
}

/// Returns the current version of each data set that is recorded under a contract.
pub(super) fn granted(contract: &str, owner: &Owner<'_>) -> Result<Vec<ProvidedData>> {
    let Some((profiles, profile)) = owner.profile else {
        return Ok(Vec::new());
    };
    let directory = profiles.directory().join(profile);
    let prefix = file_prefix(contract);
    let mut found = Vec::new();
    for entry in fs::read_dir(&directory).map_err(CliError::file(&directory))? {
        if let Some(file) = entry?
            .file_name()
            .to_str()
            .filter(|file| file.starts_with(&prefix) && file.ends_with(".json"))
        {
            found.extend(owner.recall::<Record>(file)?.granted);
        }
    }
    Ok(found)
}

/// A data set's record, which no other process changes while this value exists.
pub(super) struct Journal<'a> {
    profiles: &'a Profiles,
    profile: &'a str,
    file: String,
    record: Record,
    /// The version that is being uploaded.
    next: Option<ProvidedData>,
    saved: Instant,
    _lock: File,
}

impl<'a> Journal<'a> {
    pub(super) fn open(contract: &str, name: &str, owner: &Owner<'a>) -> Result<Self> {
        let (profiles, profile) = owner
            .profile
            .ok_or_else(|| usage!("providing data needs a profile. Create one with `cgs join`"))?;
        let stem = file_stem(contract, name);
        let path = profiles.directory().join(profile).join(format!("{stem}.lock"));
        let lock = File::create(&path).map_err(CliError::file(&path))?;
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(usage!(
                "{name} is being uploaded or removed. Wait until that has finished"
            ));
        }
        let file = format!("{stem}.json");
        Ok(Self {
            profiles,
            profile,
            record: owner.recall(&file)?,
            file,
            next: None,
            saved: Instant::now(),
            _lock: lock,
        })
    }

    /// Returns the version that this profile granted last.
    pub(super) fn granted(&self) -> Option<&ProvidedData> {
        self.record.granted.as_ref()
    }

    /// Starts the `next` version. `readers` identifies those who can obtain its key.
    pub(super) fn begin(&mut self, next: ProvidedData, readers: &Value, reuses_parts: bool) -> Result {
        let store = &next.store;
        let scope = json!([store, readers]);
        if scope != self.record.scope || !reuses_parts {
            self.record.scope = scope;
            self.record.salt = crypto::random_bytes()?;
            self.record.parts.clear();
        }
        if self.record.objects.iter().all(|(known, _)| known != store) {
            self.record.objects.push((store.clone(), BTreeSet::new()));
        }
        self.next = Some(next);
        self.save()
    }

    pub(super) fn salt(&self) -> [u8; 32] {
        self.record.salt
    }

    /// Returns the object and the version of the part that was uploaded with `key`.
    pub(super) fn uploaded_part(&self, key: &Identity) -> Option<(String, Arc<DataVersion>)> {
        let part = self.record.parts.get(&fingerprint(key))?;
        Some((
            part.object.clone(),
            InputVersion::from_json(&part.version, &GrantedFiles::Any)?.version,
        ))
    }

    /// Adds the parts' objects to the new version.
    pub(super) fn plan_parts(&mut self, objects: BTreeSet<String>) -> Result {
        if let Some(next) = &mut self.next {
            next.parts = objects;
        }
        self.save()
    }

    pub(super) fn record_part(&mut self, part: &Part) -> Result {
        let input = InputVersion {
            version: part.version.clone(),
            format: String::new(),
        };
        let uploaded = UploadedPart {
            object: part.object.clone(),
            version: input.to_json(&GrantedFiles::Any),
        };
        self.record.parts.insert(fingerprint(&part.key), uploaded);
        if self.saved.elapsed() >= SAVE_INTERVAL {
            self.save()?;
        }
        Ok(())
    }

    pub(super) fn save(&mut self) -> Result {
        if let Some(next) = &self.next
            && let Some((_, objects)) = self.record.objects.iter_mut().find(|(store, _)| *store == next.store)
        {
            objects.extend(next.parts.iter().chain([&next.object]).cloned());
        }
        self.profiles.remember(self.profile, &self.file, &self.record)?;
        self.saved = Instant::now();
        Ok(())
    }

    /// Records that the new version is granted. The previous version stays, because a clean room may still be reading it,
    /// and all older objects are deleted.
    pub(super) async fn commit(mut self, transaction: Option<String>) -> Result {
        let next = self.next.take().map(|next| ProvidedData { transaction, ..next });
        let previous = std::mem::replace(&mut self.record.granted, next);
        self.delete_unused(previous.as_ref()).await.map(drop)
    }

    /// Deletes all objects and the record, and returns the number of objects.
    pub(super) async fn delete_all(mut self) -> Result<usize> {
        self.record.granted = None;
        self.record.scope = Value::Null;
        let count = self.delete_unused(None).await?;
        self.profiles.forget(self.profile, &self.file)?;
        Ok(count)
    }

    async fn delete_unused(&mut self, previous: Option<&ProvidedData>) -> Result<usize> {
        let Record { parts, granted, .. } = &mut self.record;
        parts.retain(|_, part| granted.as_ref().is_some_and(|granted| granted.has(&part.object)));
        self.save()?;
        let mut count = 0;
        let mut failure = None;
        let Record { objects, granted, .. } = &mut self.record;
        let is_used = |object: &str| granted.iter().chain(previous).any(|version| version.has(object));
        for (store, objects) in objects.iter_mut() {
            let unused: Vec<String> = objects.iter().filter(|object| !is_used(object)).cloned().collect();
            count += unused.len();
            let store = &*store;
            let delete = |object: String| async move { store.delete(&object).await };
            // A store that has become unreachable must not keep the others from being cleaned up.
            match stream::iter(unused)
                .map(Ok)
                .try_for_each_concurrent(CONCURRENT_REQUESTS, delete)
                .await
            {
                Ok(()) => objects.retain(|object| is_used(object)),
                Err(why) => failure = Some(usage!("{why}")),
            }
        }
        objects.retain(|(_, objects)| !objects.is_empty());
        self.save()?;
        failure.map_or(Ok(count), Err)
    }
}

impl Drop for Journal<'_> {
    /// Saves the progress of a failed upload. If that fails too, the next attempt only uploads some parts again.
    fn drop(&mut self) {
        if self.next.is_some() {
            let _ = self.save();
        }
    }
}

fn fingerprint(key: &Identity) -> String {
    fingerprints(std::slice::from_ref(key)).into_iter().collect()
}

/// Returns whether the profile has uploaded anything for a data set, even if that is still in progress.
pub(super) fn has_objects(contract: &str, name: &str, owner: &Owner<'_>) -> Result<bool> {
    Ok(!owner
        .recall::<Record>(&format!("{}.json", file_stem(contract, name)))?
        .objects
        .is_empty())
}

fn file_stem(contract: &str, name: &str) -> String {
    file_prefix(contract) + &short_digest(name)
}

fn file_prefix(contract: &str) -> String {
    format!("provided-{}-", short_digest(contract))
}

fn short_digest(text: &str) -> String {
    format!("{:.32}", hex::encode(crypto::sha256(text.as_bytes())))
}
