//! The backup manifest, which records the size and digest of each file at the time it was verified.
//!
//! Each check compares the name, size and modification time of every file with the manifest, and re-reads any file for
//! which they differ. It also re-reads the least recently read files, in order to detect silent disk corruption.

use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata},
    io::{ErrorKind, Read as _},
    path::Path,
    time::UNIX_EPOCH,
};

use connection::files;
use crypto::{Digest, sha256_of};
use kv::TxId;
use ledger::{chunk::ChunkName, snapshot::SnapshotName};
use serde::{Deserialize, Serialize};

use super::{BackupError, Damage, directory::BackupDirectory};

const MANIFEST_FILE: &str = "manifest.json";
/// Minimum number of bytes of apparently unchanged files that each check of the backup re-reads to detect silent
/// corruption. Smaller backups are re-read in full.
const MIN_REREAD_BYTES: u64 = 256 << 20;
/// Each check of a large backup re-reads the backup's total size divided by this value, that is, one hundredth, to
/// detect silent corruption.
const REREAD_DIVISOR: u64 = 100;
/// Maximum manifest size in bytes, which is enough for a backup with a million files.
const MAX_BYTES: u64 = 256 << 20;

/// Selects which apparently unchanged files a manifest check re-reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RereadScope {
    /// Only the least recently read files.
    Share,
    /// Every file.
    All,
}

/// How far a backup reached when it was last updated, according to its manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedEnd {
    /// The last transaction that was verified.
    pub last: TxId,
    /// The Merkle root of all transactions up to and including `last`, if it was recorded.
    pub root: Option<Digest>,
    /// The last time, in Unix seconds, at which the backup is known to have contained every committed transaction.
    pub complete_at: Option<i64>,
}

impl RecordedEnd {
    /// Reads the manifest of the backup in `directory`, without locking or changing the backup. Returns `None` if the
    /// manifest is missing or malformed, or if the backup is empty.
    ///
    /// # Errors
    /// Fails if the manifest exists but cannot be read.
    pub fn read(directory: &Path) -> Result<Option<Self>, BackupError> {
        let manifest = Manifest::read(directory)?;
        let root = manifest.root.as_ref().and_then(|root| hex::decode(root).ok()?.try_into().ok());
        Ok(manifest.verified().map(|last| Self { last, root, complete_at: manifest.complete_at }))
    }

    /// Returns whether a ledger that ends at `last` with Merkle root `root` has lost or changed recorded transactions.
    /// A longer ledger is not a contradiction, because an update writes the manifest last.
    #[must_use]
    pub fn is_contradicted_by(&self, last: TxId, root: &Digest) -> bool {
        let differs = last != self.last || self.root.is_some_and(|recorded| recorded != *root);
        last.seqno <= self.last.seqno && differs
    }
}

/// Sizes and digests of the verified files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Manifest {
    /// Number of times that the backup's files have been checked against this manifest.
    checks: u64,
    /// ID of the last verified transaction in the backup.
    verified: Option<String>,
    /// Hex-encoded Merkle root of all transactions up to and including `verified`. No signature covers the last
    /// signature transaction, so without the ledger secret only this root shows that it is unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    root: Option<String>,
    /// Start of the last update that succeeded and that a primary confirmed, in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    complete_at: Option<i64>,
    /// Complete chunks and snapshots, by file name. The incomplete final chunk is not listed, because every run
    /// verifies it.
    files: BTreeMap<String, FileRecord>,
}

/// The manifest entry for a verified file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileRecord {
    bytes: u64,
    /// Hex-encoded SHA-256 hash of the file.
    sha256: String,
    /// Modification time, in nanoseconds since the Unix epoch.
    modified: u64,
    /// The value of the manifest's `checks` counter when this file's content was last read, which identifies the least
    /// recently read files.
    read_by: u64,
}

impl Manifest {
    /// Reads a backup's manifest. A missing or malformed manifest is treated as empty, so that all files are verified
    /// again.
    pub(super) fn read(directory: &Path) -> Result<Self, BackupError> {
        let path = directory.join(MANIFEST_FILE);
        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes)) {
            Err(why) if why.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map(drop).map_err(BackupError::file(&path))?,
        }
        let mut manifest: Self = serde_json::from_slice(&bytes).unwrap_or_default();
        manifest.files.retain(|name, _| belongs_in_manifest(name));
        Ok(manifest)
    }

    /// Replaces the manifest on disk.
    pub(super) fn write(&self, directory: &Path) -> Result<(), BackupError> {
        let text = serde_json::json!(self).to_string();
        Ok(files::replace(&directory.join(MANIFEST_FILE), text.as_bytes())?)
    }

    /// Returns the last verified transaction in the backup.
    pub(super) fn verified(&self) -> Option<TxId> {
        self.verified.as_ref()?.parse().ok()
    }

    pub(super) fn set_verified(&mut self, last: Option<TxId>) {
        if last != self.verified() {
            self.set_end(last, None);
        }
    }

    /// Records the last verified transaction together with its Merkle root.
    pub(super) fn set_end(&mut self, last: Option<TxId>, root: Option<Digest>) {
        self.verified = last.map(|last| last.to_string());
        self.root = root.map(hex::encode);
    }

    pub(super) fn set_complete_at(&mut self, time: i64) {
        self.complete_at = Some(time);
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.files.contains_key(name)
    }

    /// Returns whether the file at `path` has the digest recorded for `name`.
    pub(super) fn matches(&self, name: &str, path: &Path) -> Result<bool, BackupError> {
        let digest = digest(path).map_err(BackupError::file(path))?;
        Ok(self.files.get(name).is_some_and(|record| record.sha256 == digest))
    }

    /// Removes the entry for a file that is no longer part of the backup.
    pub(super) fn forget(&mut self, name: &str) {
        self.files.remove(name);
    }

    /// Returns whether the recorded chunks cover every transaction from the first up to `seqno`.
    pub(super) fn covers(&self, seqno: u64) -> bool {
        let chunks = self.files.keys().filter_map(|name| name.parse::<ChunkName>().ok());
        let ends: BTreeMap<u64, u64> = chunks.filter_map(|chunk| Some((chunk.start, chunk.end?))).collect();
        let mut next = 1;
        while next <= seqno {
            match ends.get(&next) {
                Some(end) => next = end + 1,
                None => return false,
            }
        }
        true
    }

    /// Adds entries for the verified files that are not in the manifest yet.
    pub(super) fn record_new(&mut self, directory: &BackupDirectory) -> Result<(), BackupError> {
        let chunks = directory.chunks()?.into_iter().map(|name| name.to_string());
        let snapshots = directory.snapshots()?.into_iter().map(|name| name.to_string());
        for name in chunks.chain(snapshots) {
            if !self.contains(&name) {
                let path = directory.final_path(&name);
                let record = self.create_record(&path).map_err(BackupError::file(path))?;
                self.files.insert(name, record);
            }
        }
        Ok(())
    }

    fn create_record(&self, path: &Path) -> std::io::Result<FileRecord> {
        let metadata = fs::metadata(path)?;
        let bytes = metadata.len();
        let modified = modified_nanos(&metadata);
        Ok(FileRecord { bytes, sha256: digest(path)?, modified, read_by: self.checks })
    }

    /// Returns whether the manifest lists a snapshot and all the chunks up to it.
    pub(super) fn has_all_up_to(&self, snapshot: &SnapshotName) -> bool {
        self.contains(&snapshot.to_string()) && self.covers(snapshot.seqno)
    }

    /// Compares the backup's files with the manifest and returns the files that differ.
    pub(super) fn check(
        &mut self,
        directory: &BackupDirectory,
        reading: RereadScope,
    ) -> Result<Vec<Damage>, BackupError> {
        self.checks += 1;
        let total: u64 = self.files.values().map(|record| record.bytes).sum();
        let mut left = if reading == RereadScope::All { total } else { MIN_REREAD_BYTES.max(total / REREAD_DIVISOR) };
        let mut records: Vec<(&String, &mut FileRecord)> = self.files.iter_mut().collect();
        records.sort_by_key(|(_, record)| record.read_by);
        let newest = records.iter().filter_map(|(name, _)| name.parse::<SnapshotName>().ok()).max();
        let mut damaged = Vec::new();
        let mut deleted = Vec::new();
        for (name, record) in records {
            let path = directory.final_path(name);
            let is_due = left > 0;
            let fault = match record.compare(&path, is_due) {
                Ok(Comparison::Same) => None,
                Ok(Comparison::Read(modified)) => {
                    left = left.saturating_sub(record.bytes);
                    (record.modified, record.read_by) = (modified, self.checks);
                    None
                }
                Ok(Comparison::Differs(fault)) => Some(fault),
                Err(why) if why.kind() == ErrorKind::NotFound => {
                    if name.parse::<SnapshotName>().is_ok_and(|snapshot| Some(snapshot) < newest) {
                        // A missing snapshot is not damage if the backup has a newer one, because the user may delete
                        // old snapshots.
                        deleted.push(name.clone());
                        continue;
                    }
                    Some("the file is missing".into())
                }
                Err(why) if why.kind() == ErrorKind::PermissionDenied => return Err(BackupError::file(path)(why)),
                Err(why) => Some(format!("the file cannot be read: {why}")),
            };
            damaged.extend(fault.map(|fault| Damage { file: name.clone(), fault }));
        }
        self.files.retain(|name, _| !deleted.contains(name));
        Ok(damaged)
    }
}

/// The outcome of comparing a file with its manifest entry.
enum Comparison {
    /// The size and modification time are unchanged, so the file was not read.
    Same,
    /// The file was read and its content is unchanged. Holds the current modification time.
    Read(u64),
    /// The file is damaged. Holds a description of the damage.
    Differs(String),
}

impl FileRecord {
    /// Compares a file with this manifest entry. The content is read only if `is_due` is set or the file appears to
    /// have changed.
    fn compare(&self, path: &Path, is_due: bool) -> std::io::Result<Comparison> {
        let metadata = fs::metadata(path)?;
        let modified = modified_nanos(&metadata);
        let bytes = metadata.len();
        if bytes != self.bytes {
            return Ok(Comparison::Differs(match bytes {
                0 => "the file is empty".into(),
                _ => format!("the file is {bytes} bytes long, expected {}", self.bytes),
            }));
        }
        if modified == self.modified && !is_due {
            return Ok(Comparison::Same);
        }
        if digest(path)? != self.sha256 {
            return Ok(Comparison::Differs("the file has changed since it was verified".into()));
        }
        Ok(Comparison::Read(modified))
    }
}

/// Returns whether a file belongs in the manifest, that is, whether it is a complete chunk or a snapshot.
fn belongs_in_manifest(name: &str) -> bool {
    let chunk = name.parse::<ChunkName>().is_ok_and(|chunk| chunk.committed && !chunk.recovery && !chunk.ignored);
    chunk || name.parse::<SnapshotName>().is_ok_and(|snapshot| snapshot.to_string() == name)
}

fn digest(path: &Path) -> std::io::Result<String> {
    File::open(path).and_then(sha256_of).map(hex::encode)
}

/// Returns the modification time in nanoseconds since the Unix epoch, or 0 if it is unknown.
fn modified_nanos(metadata: &Metadata) -> u64 {
    let since = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since.and_then(|since| u64::try_from(since.as_nanos()).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "ledger_1-4.committed";
    const SECOND: &str = "ledger_5-9.committed";

    fn sample_backup(base: &Path) -> (BackupDirectory, Manifest) {
        let directory = BackupDirectory::open(base).unwrap();
        for name in [FIRST, SECOND] {
            fs::write(directory.final_path(name), name).unwrap();
        }
        let mut manifest = Manifest::default();
        manifest.record_new(&directory).unwrap();
        (directory, manifest)
    }

    #[test]
    fn missing_empty_truncated_and_changed_files_are_reported() {
        let base = tempfile::tempdir().unwrap();
        let (directory, mut manifest) = sample_backup(base.path());
        assert_eq!(manifest.check(&directory, RereadScope::Share).unwrap(), []);
        let path = directory.final_path(FIRST);
        for (content, fault) in [
            (Some(""), "the file is empty"),
            (Some("ledger"), "the file is 6 bytes long, expected 20"),
            (Some("ledger_1-4.committeD"), "the file has changed since it was verified"),
            (None, "the file is missing"),
        ] {
            match content {
                Some(content) => fs::write(&path, content).unwrap(),
                None => fs::remove_file(&path).unwrap(),
            }
            let damaged = manifest.check(&directory, RereadScope::Share).unwrap();
            assert_eq!(damaged, [Damage { file: FIRST.into(), fault: fault.into() }]);
        }
    }

    #[test]
    fn old_snapshots_may_be_deleted() {
        let base = tempfile::tempdir().unwrap();
        let (directory, mut manifest) = sample_backup(base.path());
        let [old, new] = ["snapshot_4_5.committed", "snapshot_9_10.committed"];
        [old, new].iter().for_each(|name| fs::write(directory.final_path(name), "").unwrap());
        manifest.record_new(&directory).unwrap();
        [old, new].iter().for_each(|name| fs::remove_file(directory.final_path(name)).unwrap());
        let damaged = manifest.check(&directory, RereadScope::Share).unwrap();
        assert_eq!(damaged, [Damage { file: new.into(), fault: "the file is missing".into() }]);
        assert!(!manifest.contains(old) && manifest.contains(FIRST));
    }

    #[test]
    fn unchanged_files_in_large_backup_are_reread_in_rotation() {
        let base = tempfile::tempdir().unwrap();
        let (directory, mut manifest) = sample_backup(base.path());
        let last_read = |manifest: &Manifest| [FIRST, SECOND].map(|name| manifest.files[name].read_by);
        // Use sparse files, each as large as the amount that one check re-reads.
        for name in [FIRST, SECOND] {
            File::options().write(true).open(directory.final_path(name)).unwrap().set_len(MIN_REREAD_BYTES).unwrap();
            manifest.forget(name);
        }
        manifest.record_new(&directory).unwrap();
        manifest.check(&directory, RereadScope::Share).unwrap();
        assert_eq!(last_read(&manifest), [1, 0]);
        manifest.check(&directory, RereadScope::Share).unwrap();
        assert_eq!(last_read(&manifest), [1, 2]);
        manifest.check(&directory, RereadScope::All).unwrap();
        assert_eq!(last_read(&manifest), [3, 3]);
    }

    #[test]
    fn manifest_round_trips_and_malformed_manifest_is_empty() {
        let base = tempfile::tempdir().unwrap();
        let (directory, mut manifest) = sample_backup(base.path());
        manifest.set_verified(Some(TxId::new(2, 9)));
        manifest.write(base.path()).unwrap();
        let read = Manifest::read(base.path()).unwrap();
        assert_eq!((&read, read.verified()), (&manifest, Some(TxId::new(2, 9))));
        assert_eq!([0, 4, 9, 10].map(|seqno| read.covers(seqno)), [true, true, true, false]);
        assert!(read.matches(FIRST, &directory.final_path(FIRST)).unwrap());
        for text in ["", "{", r#"{"files": {"../x": {"bytes": 1, "sha256": "", "modified": 0, "readBy": 0}}}"#] {
            fs::write(base.path().join(MANIFEST_FILE), text).unwrap();
            assert_eq!(Manifest::read(base.path()).unwrap(), Manifest::default(), "{text}");
        }
    }
}
