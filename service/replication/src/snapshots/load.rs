use std::path::{Path, PathBuf};

use crypto::{AesKey, Digest};
use disk::Disk;
use kv::TxId;
use ledger::{
    LedgerError, entry,
    secrets::LedgerSecrets,
    snapshot::{self, Restored, SnapshotName},
    tables,
};
use openraft::EntryPayload;

use super::SnapshotOptions;
use crate::{
    ReplicationError, Result, log::ScannedLog, replay::SIGNATURE_ROOT_FIELD, sealer::BatchContent, store::FileCursor,
};

/// A snapshot that has been verified in isolation, but not yet against the ledger.
pub(crate) struct LoadedSnapshot {
    base: BaseSnapshot,
    restored: Restored,
}

impl LoadedSnapshot {
    /// Splits the snapshot into the metadata to check against the ledger, and the restored state.
    pub(crate) fn into_parts(self) -> (BaseSnapshot, Restored) {
        (self.base, self.restored)
    }
}

/// The snapshot from which the ledger is loaded.
pub(crate) struct BaseSnapshot {
    pub(crate) name: SnapshotName,
    /// Size of the snapshot file in bytes.
    pub(crate) bytes: u64,
    file: PathBuf,
    digest: Digest,
    evidence: TxId,
    /// Whether a ledger signature after the snapshot has been replayed successfully, which shows that the snapshot's
    /// Merkle tree belongs to this ledger.
    is_verified: bool,
}

/// Loads the newest complete snapshot, if there is one.
///
/// # Errors
/// Fails if the snapshot is invalid in a way that a crash cannot explain.
pub(crate) fn load_newest(
    disk: &dyn Disk,
    options: &SnapshotOptions,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
) -> Result<Option<LoadedSnapshot>> {
    let mut all = list(disk, &options.directory)?;
    all.append(&mut list_read_only(disk, options)?);
    // If both directories contain the same snapshot name, the main directory takes precedence.
    let newest = all.into_iter().rev().max_by_key(|(name, _)| (name.seqno, name.evidence));
    newest.map(|(name, file)| read(disk, options, (name, file), secrets, candidates)).transpose()
}

/// Returns the newest complete snapshot whose evidence precedes seqno `last`, if any.
pub(crate) fn newest_before(disk: &dyn Disk, options: &SnapshotOptions, last: u64) -> Result<Option<SnapshotName>> {
    let all = list(disk, &options.directory)?.into_iter().chain(list_read_only(disk, options)?);
    let proven = all.map(|(name, _)| name).filter(|name| name.evidence < last);
    Ok(proven.max_by_key(|name| (name.seqno, name.evidence)))
}

/// Returns the path of a complete snapshot, if it exists.
pub(crate) fn find(disk: &dyn Disk, options: &SnapshotOptions, name: SnapshotName) -> Result<Option<PathBuf>> {
    let mut all = list(disk, &options.directory)?.into_iter().chain(list_read_only(disk, options)?);
    Ok(all.find(|(found, _)| *found == name).map(|(_, path)| path))
}

/// Checks, before disaster recovery, that no snapshot is newer than the ledger, which ends at seqno `last`.
pub(crate) fn check_not_after(disk: &dyn Disk, options: &SnapshotOptions, last: u64) -> Result {
    let later = list(disk, &options.directory)?.into_iter().filter(|(name, _)| name.seqno > last);
    // Also reject a snapshot in the read-only directory whose evidence transaction lies beyond the end of the ledger.
    // Such a file cannot be renamed to mark it as ignored, so the next startup would still try to use it.
    let unproven = list_read_only(disk, options)?.into_iter().filter(|(name, _)| name.evidence > last);
    match later.chain(unproven).next() {
        Some((name, file)) => Err(ReplicationError::LedgerBehindSnapshot { file, evidence: name.evidence, last }),
        None => Ok(()),
    }
}

/// Marks snapshots whose evidence comes after seqno `last` as ignored, because the recovered ledger continues from
/// there with different transactions.
pub(crate) fn ignore_unproven(disk: &dyn Disk, options: &SnapshotOptions, last: u64) -> Result {
    for (name, file) in list(disk, &options.directory)?.into_iter().filter(|(name, _)| name.evidence > last) {
        disk.rename(&file, &options.directory.join(format!("{name}.ignored")))?;
    }
    Ok(disk.sync_dir(&options.directory, "names of ignored snapshots")?)
}

fn list_read_only(disk: &dyn Disk, options: &SnapshotOptions) -> Result<Vec<(SnapshotName, PathBuf)>> {
    options.read_only_directory.as_ref().map_or(Ok(Vec::new()), |directory| list(disk, directory))
}

/// Lists the complete snapshots in a directory. Other files are ignored.
pub(super) fn list(disk: &dyn Disk, directory: &Path) -> Result<Vec<(SnapshotName, PathBuf)>> {
    let mut found = Vec::new();
    for name in if disk.exists(directory)? { disk.list(directory)? } else { Vec::new() } {
        let snapshot = name.parse::<SnapshotName>().ok().filter(|snapshot| snapshot.committed);
        found.extend(snapshot.map(|snapshot| (snapshot, directory.join(&name))));
    }
    Ok(found)
}

fn read(
    disk: &dyn Disk,
    options: &SnapshotOptions,
    (name, file): (SnapshotName, PathBuf),
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
) -> Result<LoadedSnapshot> {
    let opened = disk.open_read(&file)?;
    let bytes = opened.len()?;
    let reader = FileCursor { file: &*opened, at: 0 };
    let restored = snapshot::restore_of_any_identity(name, reader, secrets, candidates, &options.service_certificate);
    let restored = restored.map_err(|why| match why {
        // The snapshot itself is authentic, but the stored ledger secrets do not match it.
        LedgerError::UnknownSecret { .. } => ReplicationError::ledger(name, name.seqno, why),
        why => invalid(&file, why),
    })?;
    let digest = restored.digest;
    let evidence = restored.evidence;
    Ok(LoadedSnapshot { base: BaseSnapshot { name, bytes, file, digest, evidence, is_verified: false }, restored })
}

fn invalid(file: &Path, source: LedgerError) -> ReplicationError {
    ReplicationError::Snapshot { file: file.to_owned(), source }
}

impl BaseSnapshot {
    /// Wraps `source` in an error that identifies the snapshot file.
    pub(crate) fn invalid(&self, source: LedgerError) -> ReplicationError {
        invalid(&self.file, source)
    }

    /// Checks the snapshot against the next ledger entry, whose replay result is `replayed`. `last` and `signed` are
    /// the last transaction and the last signature seqno after replaying that entry.
    pub(crate) fn check(&mut self, (last, signed): (TxId, u64), bytes: &[u8], replayed: Result<u8>) -> Result<u8> {
        let flags = replayed.map_err(|why| self.attribute(why))?;
        self.is_verified |= signed > self.name.seqno;
        if last.seqno == self.evidence.seqno {
            self.check_evidence(last, bytes).map_err(|why| self.invalid(why))?;
        }
        Ok(flags)
    }

    /// Attributes a Merkle root mismatch to the snapshot if it occurs at the first signature after the snapshot. That
    /// signature covers the tree restored from the snapshot, so a mismatch means that the snapshot belongs to another
    /// ledger.
    fn attribute(&self, why: ReplicationError) -> ReplicationError {
        match why {
            ReplicationError::Ledger { source: source @ LedgerError::Differs { field, .. }, .. }
                if !self.is_verified && field == SIGNATURE_ROOT_FIELD =>
            {
                self.invalid(source)
            }
            why => why,
        }
    }

    fn check_evidence(&self, last: TxId, bytes: &[u8]) -> Result<(), LedgerError> {
        let entry = entry::decode(bytes)?;
        let expected = Some(self.digest);
        // Other transactions have claims digests too, so the evidence must also be in its table.
        let is_evidence = entry.public.map(tables::SNAPSHOT_EVIDENCE).is_some();
        let got = entry.claims_digest.filter(|_| is_evidence);
        if (last, got) == (self.evidence, expected) {
            return Ok(());
        }
        let field = "evidence of the snapshot";
        let text = |digest: Option<Digest>| digest.map_or_else(|| "none".to_owned(), hex::encode);
        Err(LedgerError::Differs {
            field,
            expected: format!("{} with digest {}", self.evidence, text(expected)),
            got: format!("{last} with {}", text(got)),
        })
    }

    /// Returns whether the evidence is in the chunk files, which end at seqno `last`, or in the Raft log. The snapshot's own
    /// receipt is not enough, because it can be from any earlier identity that the snapshot claims.
    pub(crate) fn is_proven(&self, last: u64, log: &ScannedLog) -> bool {
        let has_evidence = |content: BatchContent| {
            let found = content.split().flatten().find(|(seqno, _)| *seqno == self.evidence.seqno);
            found.is_some_and(|(seqno, bytes)| self.check_evidence(TxId::new(content.first.view, seqno), bytes).is_ok())
        };
        self.check_reached(last).is_ok()
            || log.entries().any(|found| match &found.payload {
                EntryPayload::Normal(batch) => BatchContent::read(batch).is_some_and(has_evidence),
                _ => false,
            })
    }

    /// Checks that the ledger, which ends at seqno `last`, contains the snapshot's evidence.
    pub(crate) fn check_reached(&self, last: u64) -> Result {
        if (self.name.seqno.saturating_add(1)..last).contains(&self.evidence.seqno) {
            return Ok(());
        }
        Err(ReplicationError::LedgerBehindSnapshot { file: self.file.clone(), evidence: self.evidence.seqno, last })
    }
}
