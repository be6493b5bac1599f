//! The owner's record of the objects that it has uploaded for one data set. An object is recorded before its upload, so
//! that it can always be deleted, and no other object is ever deleted.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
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
use tabular::typed::Exclusions;

use super::{
    removal::Deleted,
    version::{ProvidedData, RecordedData, address},
};
use crate::{
    data::{
        owner::Owner,
        owner_store::ProfileStore,
        record::{fingerprints, version_now},
    },
    error::{Result, TaskError, usage},
    hint::Hint,
    new_file::{make_directory, replace},
};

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
    /// The addresses of the objects that a removal could not delete.
    #[serde(default)]
    leftovers: Vec<String>,
    /// The other versions that clean rooms may be reading, because the service has not confirmed their grants.
    #[serde(default)]
    uncertain: Vec<ProvidedData>,
    /// Whether the data was raw when it was removed.
    #[serde(default)]
    was_raw: bool,
    /// What the owner last left out on this machine. Version 0.4 recorded this only in the versions' schemas.
    #[serde(default)]
    exclusions: Option<Exclusions>,
}

impl Record {
    fn exclusions(&self) -> Option<Exclusions> {
        self.exclusions.clone().or_else(|| {
            let imports = self.granted.iter().chain(&self.uncertain).filter_map(|data| data.import.as_ref());
            imports.map(|import| import.schema.exclusions()).reduce(|mut all, other| {
                all.extend(other);
                all
            })
        })
    }

    /// Returns the versions whose grants the service may have stored without this machine learning of it.
    fn unconfirmed(&self) -> impl Iterator<Item = &ProvidedData> {
        self.granted.iter().chain(&self.uncertain).filter(|data| data.transaction.is_none() && data.root.is_some())
    }

    /// Destroys what the parts' keys are derived from.
    fn forget_salt(&mut self) {
        self.scope = Value::Null;
        self.salt = [0; 32];
    }

    fn is_raw(&self) -> bool {
        let is_raw = |data: &ProvidedData| data.table.is_none() && data.import.is_none();
        self.granted.as_ref().map_or(self.was_raw, is_raw)
    }

    fn read(path: &Path) -> Result<Self> {
        let bytes = match fs::read(path) {
            Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            bytes => bytes.map_err(TaskError::file(path))?,
        };
        serde_json::from_slice(&bytes)
            .map_err(|why| usage!("{} is not a valid file for this cgs version: {why}", path.display()))
    }

    fn add(&mut self, store: &ProfileStore, objects: impl IntoIterator<Item = String>) {
        match self.objects.iter_mut().find(|(known, _)| known == store) {
            Some((_, known)) => known.extend(objects),
            None => self.objects.push((store.clone(), objects.into_iter().collect())),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct UploadedPart {
    object: String,
    version: Value,
    /// The size of the unencrypted part. Version 0.2 did not record it, because it was always that of the owner's file.
    #[serde(default)]
    size: Option<u64>,
}

/// A part that is in the store.
pub(super) struct StoredPart {
    pub(super) object: String,
    pub(super) version: Arc<DataVersion>,
    pub(super) size: Option<u64>,
}

/// Returns the current version of each data set that is recorded under a contract.
pub(super) fn granted(contract: &str, owner: &Owner<'_>) -> Result<Vec<ProvidedData>> {
    let Some(directory) = owner.records().filter(|directory| directory.exists()) else {
        return Ok(Vec::new());
    };
    let prefix = file_prefix(contract);
    let mut found = Vec::new();
    for entry in fs::read_dir(&directory).map_err(TaskError::file(&directory))? {
        if let Some(file) =
            entry?.file_name().to_str().filter(|file| file.starts_with(&prefix) && file.ends_with(".json"))
        {
            found.extend(Record::read(&directory.join(file))?.granted);
        }
    }
    Ok(found)
}

/// Destroys the salt of the data set `name`, or else of every data set, that a profile has recorded under any version of a
/// contract. Call this before the first request, which the host can stall.
pub fn destroy_salts(profiles: &Profiles, profile: &str, contract: &str, name: Option<&str>) -> Result {
    destroy_salts_in(&profiles.directory().join(profile), &profiles.countersigned_versions(profile, contract)?, name)
}

/// Like [`destroy_salts`], for the records in `directory`. One record's failure does not spare the others.
pub(super) fn destroy_salts_in(directory: &Path, contracts: &[String], name: Option<&str>) -> Result {
    let stems = contracts.iter().map(|id| name.map_or_else(|| file_prefix(id), |name| file_stem(id, name)));
    let stems: Vec<String> = stems.collect();
    let mut outcome = Ok(());
    for entry in fs::read_dir(directory).map_err(TaskError::file(directory))? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        if let Some(stem) = file.strip_suffix(".json").filter(|stem| stems.iter().any(|start| stem.starts_with(start)))
        {
            let destroyed = Journal::open_in(directory, stem, name.unwrap_or("a data set")).and_then(|mut journal| {
                journal.record.forget_salt();
                journal.save()
            });
            outcome = outcome.and(destroyed);
        }
    }
    outcome
}

/// A data set's record, which no other process changes while this value exists.
pub(super) struct Journal {
    path: PathBuf,
    record: Record,
    /// The version that is being uploaded.
    next: Option<ProvidedData>,
    saved: Instant,
    _lock: File,
}

impl Journal {
    pub(super) fn open(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Self> {
        let directory = owner.records();
        let directory = directory.ok_or_else(|| usage!("providing data needs a profile").then(Hint::Join))?;
        make_directory(&directory)?;
        Self::open_in(&directory, &file_stem(contract, name), name)
    }

    fn open_in(directory: &Path, stem: &str, name: &str) -> Result<Self> {
        let path = directory.join(format!("{stem}.lock"));
        let lock = File::create(&path).map_err(TaskError::file(&path))?;
        if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
            return Err(usage!("{name} is being uploaded or removed. Wait until that has finished"));
        }
        let path = directory.join(format!("{stem}.json"));
        Ok(Self { record: Record::read(&path)?, path, next: None, saved: Instant::now(), _lock: lock })
    }

    /// Returns the version that this profile granted last.
    pub(super) fn granted(&self) -> Option<&ProvidedData> {
        self.record.granted.as_ref()
    }

    /// Returns a version number above the current one, even if the clock was set back.
    pub(super) fn next_number(&self) -> u64 {
        version_now().max(self.granted().map_or(0, |granted| granted.number.saturating_add(1)))
    }

    /// Adds objects from an older kind of record, and the version among them that was granted last.
    pub(super) fn adopt(&mut self, objects: Vec<(ProfileStore, String)>, granted: Option<ProvidedData>) -> Result {
        for (store, object) in objects {
            self.record.add(&store, [object]);
        }
        if granted.as_ref().map(|data| data.number) > self.granted().map(|data| data.number) {
            self.record.granted = granted;
        }
        if self.record.granted.is_none() {
            self.note_leftovers();
        }
        self.save()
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
        self.next = Some(next);
        self.save()
    }

    pub(super) fn salt(&self) -> [u8; 32] {
        self.record.salt
    }

    /// Returns the part that was uploaded with `key`.
    pub(super) fn uploaded_part(&self, key: &Identity) -> Option<StoredPart> {
        let part = self.record.parts.get(&fingerprint(key))?;
        Some(StoredPart {
            object: part.object.clone(),
            version: InputVersion::from_json(&part.version, &GrantedFiles::Any)?.version,
            size: part.size,
        })
    }

    /// Saves the uploaded version and its exclusions before the grant is sent, so that no failure can lose them.
    pub(super) fn prepare_grant(&mut self, file_id: String, root: Option<String>, exclusions: Exclusions) -> Result {
        if let Some(next) = &mut self.next {
            if let Some(table) = &mut next.table {
                table.id = Some(file_id);
            }
            next.root = root;
            self.record.uncertain.push(next.clone());
        }
        self.record.exclusions = Some(exclusions);
        self.save()
    }

    /// Records that the service's current grant, which `transaction` stored, states the version `root`.
    pub(super) fn confirm(&mut self, root: &str, transaction: Option<String>) -> Result {
        let Some(found) = self.record.unconfirmed().find(|data| data.root.as_deref() == Some(root)).cloned() else {
            return Ok(());
        };
        let Record { granted, uncertain, .. } = &mut self.record;
        uncertain.extend(granted.take());
        uncertain.retain(|data| data.object != found.object);
        *granted = Some(ProvidedData { transaction, ..found });
        self.save()
    }

    /// Adds the parts' objects to the new version.
    pub(super) fn plan_parts(&mut self, objects: BTreeSet<String>) -> Result {
        if let Some(next) = &mut self.next {
            next.parts = objects;
        }
        self.save()
    }

    pub(super) fn record_part(&mut self, part: &Part) -> Result {
        let input = InputVersion { version: part.version.clone(), format: String::new() };
        let uploaded = UploadedPart {
            object: part.object.clone(),
            version: input.to_json(&GrantedFiles::Any),
            size: Some(part.size),
        };
        self.record.parts.insert(fingerprint(&part.key), uploaded);
        if self.saved.elapsed() >= SAVE_INTERVAL {
            self.save()?;
        }
        Ok(())
    }

    pub(super) fn save(&mut self) -> Result {
        if let Some(next) = &self.next {
            self.record.add(&next.store, next.parts.iter().chain([&next.object]).cloned());
        }
        replace(&self.path, &serde_json::to_vec(&self.record).map_err(io::Error::other)?)?;
        self.saved = Instant::now();
        Ok(())
    }

    /// Deletes the object of a version that the service has refused. Its parts stay for the next attempt, and an object that
    /// cannot be deleted now stays recorded.
    pub(super) async fn abandon(&mut self) {
        let Some(next) = self.next.take() else { return };
        self.record.uncertain.retain(|data| data.object != next.object);
        if next.store.delete(&next.object).await.is_ok() {
            for (_, objects) in &mut self.record.objects {
                objects.remove(&next.object);
            }
            self.record.objects.retain(|(_, objects)| !objects.is_empty());
        }
        let _ = self.save();
    }

    /// Records that clean rooms may be receiving either the new version's key or the previous one. A table's new file counts
    /// as the current one, because its owner may have to deliver it.
    pub(super) fn assume_granted(&mut self) {
        if let Some(next) = self.next.take().filter(|next| next.table.is_some()) {
            self.record.uncertain.extend(self.record.granted.replace(next));
        }
        let _ = self.save();
    }

    /// Records that the new version is granted. The previous version stays, because a clean room may still be reading it,
    /// and all older objects are deleted.
    pub(super) async fn commit(mut self, transaction: Option<String>) -> Result {
        let next = self.next.take().map(|next| ProvidedData { transaction, ..next });
        self.record.leftovers.clear();
        let mut previous = std::mem::take(&mut self.record.uncertain);
        previous.extend(std::mem::replace(&mut self.record.granted, next));
        self.delete_unused(&previous).await.map(drop)
    }

    /// Deletes all objects. The record of raw data stays, so that a script which provides it again does not
    /// publish it as a table, and so do the exclusions.
    pub(super) async fn delete_all(mut self) -> Result<Deleted> {
        self.record.exclusions = self.record.exclusions();
        self.record.was_raw = self.record.is_raw();
        self.record.granted = None;
        self.record.uncertain.clear();
        self.record.forget_salt();
        let deleted = self.delete_unused(&[]).await;
        if deleted.is_ok() && !self.record.was_raw && self.record.exclusions.as_ref().is_none_or(Exclusions::is_empty) {
            fs::remove_file(&self.path).map_err(TaskError::file(&self.path))?;
        } else {
            self.note_leftovers();
            self.save()?;
        }
        deleted
    }

    fn note_leftovers(&mut self) {
        let stores = self.record.objects.iter();
        let addresses = stores.flat_map(|(store, objects)| objects.iter().map(move |object| address(store, object)));
        self.record.leftovers = addresses.collect();
    }

    async fn delete_unused(&mut self, previous: &[ProvidedData]) -> Result<Deleted> {
        let Record { parts, granted, .. } = &mut self.record;
        parts.retain(|_, part| granted.as_ref().is_some_and(|granted| granted.has(&part.object)));
        self.save()?;
        let mut deleted = Deleted::default();
        let mut failure = None;
        let Record { objects, granted, .. } = &mut self.record;
        let is_used = |object: &str| granted.iter().chain(previous).any(|version| version.has(object));
        // Until the owner has delivered a file that kept its key, clean rooms read an earlier one in another store.
        let undelivered = granted.as_ref().filter(|data| data.shares_key());
        let is_cleaned = |store: &ProfileStore| undelivered.is_none_or(|data| data.store == *store);
        for (store, objects) in objects.iter_mut().filter(|(store, _)| is_cleaned(store)) {
            let unused: Vec<String> = objects.iter().filter(|object| !is_used(object)).cloned().collect();
            let store = &*store;
            let delete = |object: String| async move { store.delete(&object).await };
            // A store that has become unreachable must not keep the others from being cleaned up.
            match stream::iter(unused).map(delete).buffer_unordered(CONCURRENT_REQUESTS).try_collect::<Vec<_>>().await {
                Ok(versions) => {
                    let earlier_versions = versions.iter().copied().max().unwrap_or_default();
                    deleted.include(Deleted { count: versions.len(), earlier_versions });
                    objects.retain(|object| is_used(object));
                }
                Err(why) => failure = Some(usage!("{why}")),
            }
        }
        objects.retain(|(_, objects)| !objects.is_empty());
        self.save()?;
        failure.map_or(Ok(deleted), Err)
    }
}

impl Drop for Journal {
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
    Ok(!peek(contract, name, owner)?.objects.is_empty())
}

/// Returns whether the latest version that this machine provided was raw, even if it has been removed.
pub(super) fn was_raw(contract: &str, name: &str, owner: &Owner<'_>) -> Result<bool> {
    Ok(peek(contract, name, owner)?.is_raw())
}

pub(super) fn has_unconfirmed(contract: &str, name: &str, owner: &Owner<'_>) -> Result<bool> {
    Ok(peek(contract, name, owner)?.unconfirmed().next().is_some())
}

/// Returns the exclusions that this machine has recorded under the first of `contracts` that has any.
pub(super) fn exclusions<'a>(
    contracts: impl Iterator<Item = &'a str>,
    name: &str,
    owner: &Owner<'_>,
) -> Result<Exclusions> {
    for contract in contracts {
        if let Some(found) = peek(contract, name, owner)?.exclusions() {
            return Ok(found);
        }
    }
    Ok(Exclusions::default())
}

pub(super) fn recorded(contract: &str, name: &str, owner: &Owner<'_>) -> Result<RecordedData> {
    let Record { granted, leftovers, .. } = peek(contract, name, owner)?;
    Ok(RecordedData { granted, leftovers })
}

/// Reads a record without locking it.
fn peek(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Record> {
    let file = format!("{}.json", file_stem(contract, name));
    let record = owner.records().map(|directory| Record::read(&directory.join(file)));
    Ok(record.transpose()?.unwrap_or_default())
}

fn file_stem(contract: &str, name: &str) -> String {
    file_prefix(contract) + &short_digest(name)
}

fn file_prefix(contract: &str) -> String {
    format!("provided-{}-", short_digest(contract))
}

fn short_digest(text: &str) -> String {
    format!("{:.32}", crypto::sha256_hex(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d243_busy_record_does_not_spare_the_salts_of_others() {
        let directory = tempfile::tempdir().unwrap();
        let open = |contract, name| Journal::open_in(directory.path(), &file_stem(contract, name), name).unwrap();
        let all = [("c", "a"), ("c", "b"), ("c", "busy"), ("c", "d"), ("other", "a")];
        for (contract, name) in all {
            let mut journal = open(contract, name);
            journal.record.salt = [7; 32];
            journal.save().unwrap();
        }
        let busy = open("c", "busy");
        assert!(destroy_salts_in(directory.path(), &["c".into()], None).is_err());
        drop(busy);
        assert_eq!(all.map(|(contract, name)| open(contract, name).record.salt[0]), [0, 0, 7, 0, 7]);
    }
}
