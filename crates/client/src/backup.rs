//! Ledger backups, downloaded and verified while the service is running.
//!
//! ```no_run
//! # async fn example(service: &client::Service) -> Result<(), client::backup::BackupError> {
//! let mut backup = client::backup::Backup::open("copy".as_ref()).await?;
//! let update = backup.update(service, &mut |_| {}).await?;
//! println!("the copy goes up to transaction {:?}", update.verified);
//! # Ok(())
//! # }
//! ```
//!
//! | Path | Contents |
//! |---|---|
//! | `ledger/` | Verified chunks, and the committed prefix of the chunk that the node is still writing |
//! | `snapshots/` | Verified snapshots |
//! | `incoming/` | Files that are incomplete or not yet verified |
//! | `manifest.json` | The size and digest of each verified file, and the last verified transaction |
//! | `backup.lock` | Marks the directory as a backup, and is locked while a process uses it |
//!
//! A file is moved to its final name only after verification, and no later response from the service can replace it.
//! The directory can be used for disaster recovery and read by auditors. Each run checks the files against the manifest
//! and downloads any lost or damaged files again.

mod directory;
mod error;
mod fetch;
mod manifest;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::Certificate;
use kv::TxId;
use ledger::{chunk::ChunkName, snapshot::SnapshotName, verify::Continuation};
use protocol::api::TransactionStatus;

use crate::{ClientError, Connection, Service};
use directory::{BackupDirectory, blocking};
pub use error::BackupError;
pub use manifest::RecordedEnd;
use manifest::{Manifest, RereadScope};

/// Maximum number of attempts to fetch a file that the node is concurrently renaming.
const MAX_ATTEMPTS: usize = 5;
const PREFIX_SUFFIX: &str = ".committed_prefix";

/// A verified local copy of a service's ledger.
#[derive(Debug)]
pub struct Backup {
    directory: Arc<BackupDirectory>,
    manifest: Manifest,
    /// Files that have changed or disappeared since they were verified.
    damaged: Vec<Damage>,
    /// The ledger verifier's state after the last complete chunk that it verified, from which it continues with the
    /// next chunk.
    complete: Continuation,
    /// The chunk that follows the verified complete chunks, if it is missing or damaged.
    broken: Option<Damage>,
    /// The last verified transaction.
    last: Option<TxId>,
    /// The latest transaction that the backup has ever contained, even if the file that held it is now damaged.
    known: Option<TxId>,
}

/// A backup file that was lost or damaged.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Damage {
    /// Name of the affected file.
    pub file: String,
    /// Description of the damage.
    pub fault: String,
}

/// Receives the progress of each download.
type OnProgress<'a> = &'a mut (dyn FnMut(Progress) + Send);

/// Progress of a download.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Name of the file being downloaded.
    pub file: String,
    /// Bytes received so far, including those from previous attempts.
    pub done: u64,
    /// Total file size, in bytes.
    pub total: u64,
}

/// The result of [`Backup::update`].
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Update {
    /// Names of the files added to the backup.
    pub files: Vec<String>,
    /// Total size of the added files, in bytes.
    pub bytes: u64,
    /// ID of the last verified transaction in the backup.
    pub verified: Option<String>,
    /// Lost or damaged backup files that were downloaded again.
    pub restored: Vec<Damage>,
    /// Whether the primary confirmed that the node from which the backup was downloaded is up to date. If not, the
    /// service may have newer transactions than the backup.
    pub is_confirmed: bool,
}

/// The ledger file that contains the next transactions to back up.
enum NextChunk {
    Complete(ChunkName),
    /// The committed prefix of the chunk that is still being written, given by its first and last sequence numbers.
    Open(u64, u64),
}

impl Backup {
    /// Opens an existing backup, or starts one in a new or empty directory. Checks all files against the manifest and
    /// re-verifies the chunks after the last snapshot, or all chunks if there is no manifest.
    ///
    /// # Errors
    /// Fails if the directory contains unrelated files, is in use or cannot be read.
    pub async fn open(directory: &Path) -> Result<Self, BackupError> {
        let path = directory.to_owned();
        blocking(move || {
            let directory = BackupDirectory::open(&path)?;
            let mut manifest = Manifest::read(&path)?;
            let mut damaged = manifest.check(&directory, RereadScope::Share)?;
            let verified =
                directory.verify_chunks(directory.verification_start(|name| manifest.has_all_up_to(name))?)?;
            let complete = verified.complete;
            let last = verified.last;
            let broken = verified.damaged;
            let known = match manifest.verified() {
                None if broken.is_some() => directory.last_unverified_tx()?,
                recorded => recorded.max(last),
            };
            if let Some(known) = known.filter(|known| broken.is_none() && last < Some(*known)) {
                let file = ChunkName::open(complete.next_seqno()).to_string();
                damaged.push(Damage { file, fault: format!("the file ends before transaction {known}") });
            }
            Ok(Self { directory: Arc::new(directory), manifest, damaged, complete, broken, last, known })
        })
        .await
    }

    /// Returns the last transaction in the backup, or `None` if the backup is empty.
    pub fn last(&self) -> Option<TxId> {
        self.last.max(self.known)
    }

    /// Replaces lost or damaged files and downloads new transactions from the most up-to-date node. An interrupted
    /// download resumes on the next call.
    ///
    /// # Errors
    /// Fails if a request fails, or if the service's ledger does not extend the backup. In the latter case, the backup
    /// is left unchanged.
    pub async fn update(
        &mut self,
        service: &Service,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<Update, BackupError> {
        let started = crate::now();
        let is_confirmed = fetch::select_node(service).await?;
        self.check_service(service).await?;
        let mut update = Update { is_confirmed, ..Update::default() };
        let outcome = self.update_files(service.connection(), &mut update, progress).await;
        if is_confirmed && outcome.is_ok() {
            self.manifest.set_complete_at(started);
        }
        self.write_manifest().await?;
        outcome?;
        update.verified = self.last.map(|last| last.to_string());
        Ok(update)
    }

    /// Checks that the service's ledger still contains the backup's last transaction.
    async fn check_service(&self, service: &Service) -> Result<(), BackupError> {
        let Some(last) = self.last() else { return Ok(()) };
        service.connection().require_at_least(last);
        let status = service.transaction_status(last).await?;
        if status != TransactionStatus::Committed {
            return Err(BackupError::Missing { last, status });
        }
        Ok(())
    }

    async fn update_files(
        &mut self,
        connection: &Connection,
        update: &mut Update,
        progress: OnProgress<'_>,
    ) -> Result<(), BackupError> {
        self.restore(connection, update, progress).await?;
        while let Some(file) = self.differing_chunk(connection).await? {
            // The node's copy of a chunk differs from the backup's. Blame the node only if all backup files still match
            // the manifest, and otherwise repair the backup and compare again.
            if self.verify_all_files().await? {
                return Err(BackupError::Changed { file });
            }
            self.restore(connection, update, progress).await?;
        }
        self.update_chunks(connection, update, progress).await?;
        self.update_snapshot(connection, update, progress).await
    }

    /// Returns the name of the backup's last complete chunk if the node's copy of that chunk differs or is missing.
    async fn differing_chunk(&self, connection: &Connection) -> Result<Option<String>, BackupError> {
        let Some(name) = self.directory.chunks()?.last().copied() else {
            return Ok(None);
        };
        let path = format!("/node/ledger-chunk/{name}");
        let differs = match connection.file_info(&path, true).await.map(|info| info.digest) {
            Ok(Some(theirs)) => theirs != self.directory.digest(name).await?,
            Ok(None) => false,
            Err(ClientError::Refused { status: 404, .. }) => true,
            Err(why) => return Err(why.into()),
        };
        Ok(differs.then(|| name.to_string()))
    }

    /// Writes the backup's manifest of file sizes and digests. New files are added to it only if no backup file is
    /// missing or damaged.
    async fn write_manifest(&mut self) -> Result<(), BackupError> {
        let directory = self.directory.clone();
        let mut manifest = self.manifest.clone();
        manifest.set_verified(self.last());
        let is_whole = self.damaged.is_empty() && self.broken.is_none();
        self.manifest = blocking(move || {
            if is_whole {
                manifest.record_new(&directory)?;
            }
            manifest.write(directory.path())?;
            Ok::<_, BackupError>(manifest)
        })
        .await?;
        Ok(())
    }

    async fn update_chunks(
        &mut self,
        connection: &Connection,
        update: &mut Update,
        progress: OnProgress<'_>,
    ) -> Result<(), BackupError> {
        // Hold downloaded chunks back until they are authenticated. Chunks signed by a previous service identity are
        // authenticated only by the current identity's first signature, which may be in a later chunk.
        let mut ahead = self.complete.clone();
        let mut waiting = Vec::new();
        let mut attempts = 0;
        loop {
            let next = ahead.next_seqno();
            let path = format!("/node/ledger-chunk?since={next}&include_committed_prefix=true");
            let Some(file) = connection.file_name(&path).await? else {
                break;
            };
            let step = match parse_next_chunk(&file, next)? {
                NextChunk::Complete(name) => self.fetch_complete(connection, name, &ahead, progress).await,
                NextChunk::Open(start, last) if self.has_open_chunk(connection, &file, start, last).await? => break,
                NextChunk::Open(start, _) => self.fetch_open_chunk(connection, &file, start, &ahead, progress).await,
            };
            let (verified, name, bytes) = match step {
                // A 404 means that the node completed and renamed the chunk after reporting its name, so ask for the
                // name again.
                Err(BackupError::Client(ClientError::Refused { status: 404, .. })) if attempts < MAX_ATTEMPTS => {
                    attempts += 1;
                    continue;
                }
                step => step?,
            };
            attempts = 0;
            waiting.push((file, name));
            update.bytes += bytes;
            let report = verified.report().map_err(BackupError::damaged(name))?;
            if report.is_of(connection.service()) {
                for (file, name) in waiting.drain(..) {
                    self.directory.install_chunk(&file, name)?;
                    update.files.push(name.to_string());
                }
                self.last = report.verified;
                self.manifest.set_end(report.verified, report.root);
                self.complete = if name.committed { verified.clone() } else { ahead.clone() };
            }
            if !name.committed {
                break;
            }
            ahead = verified;
        }
        match waiting.last() {
            Some((file, _)) => Err(BackupError::OtherService { file: file.clone() }),
            None => Ok(()),
        }
    }

    /// Fetches and verifies a complete chunk.
    async fn fetch_complete(
        &self,
        connection: &Connection,
        name: ChunkName,
        before: &Continuation,
        progress: OnProgress<'_>,
    ) -> Result<(Continuation, ChunkName, u64), BackupError> {
        let path = format!("/node/ledger-chunk/{name}");
        let file = name.to_string();
        loop {
            let fetched = fetch::fetch(connection, &path, &self.directory.incoming(&file), &file, progress).await?;
            match self.directory.verify_incoming(&file, name, before).await {
                Ok(verified) => return Ok((verified, name, fetched.length)),
                // A resumed download may fail verification because the part from a previous attempt is corrupt. Discard
                // the file and download it from the start.
                Err(_) if fetched.is_resumed => self.directory.discard(&file)?,
                Err(why) => return Err(self.directory.refuse(&file, why)),
            }
        }
    }

    /// Returns whether the backup already has the committed prefix of the chunk that the node is still writing.
    async fn has_open_chunk(
        &self,
        connection: &Connection,
        file: &str,
        start: u64,
        last: u64,
    ) -> Result<bool, BackupError> {
        if self.last.map(|known| known.seqno) != Some(last) {
            return Ok(false);
        }
        let path = format!("/node/ledger-chunk/committed_prefix/{file}");
        match connection.file_info(&path, true).await {
            Ok(info) => Ok(info.digest == Some(self.directory.digest(ChunkName::open(start)).await?)),
            Err(ClientError::Refused { status: 404, .. }) => Ok(false),
            Err(why) => Err(why.into()),
        }
    }

    /// Downloads and verifies the committed prefix of the chunk that the node is still writing.
    async fn fetch_open_chunk(
        &self,
        connection: &Connection,
        file: &str,
        start: u64,
        before: &Continuation,
        progress: OnProgress<'_>,
    ) -> Result<(Continuation, ChunkName, u64), BackupError> {
        let path = format!("/node/ledger-chunk/committed_prefix/{file}");
        let name = ChunkName::open(start);
        self.directory.discard(file)?;
        let fetched = fetch::fetch(connection, &path, &self.directory.incoming(file), file, progress).await?;
        self.directory.mark_open(file)?;
        match self.directory.verify_incoming(file, name, before).await {
            Ok(verified) => Ok((verified, name, fetched.length)),
            Err(why) => Err(self.directory.refuse(file, why)),
        }
    }

    async fn update_snapshot(
        &self,
        connection: &Connection,
        update: &mut Update,
        progress: OnProgress<'_>,
    ) -> Result<(), BackupError> {
        let newest = self.directory.snapshots()?.last().map_or(0, |name| name.seqno);
        let Some(file) = connection.file_name(&format!("/node/snapshot?since={newest}")).await? else {
            return Ok(());
        };
        let unexpected = || ClientError::malformed("the snapshot name", format!("{file:?}"));
        let name = file.parse::<SnapshotName>().ok().filter(|name| name.committed && name.seqno > newest);
        let name = name.ok_or_else(unexpected)?;
        // The node took this snapshot after the chunks were fetched. A recovery from this backup would record another
        // transaction in place of its evidence, so it must wait for the next update.
        if self.last().is_none_or(|last| last.seqno <= name.evidence) {
            return Ok(());
        }
        let services = self.snapshot_signers(connection, name)?;
        loop {
            let path = format!("/node/snapshot/{name}");
            let incoming = self.directory.incoming(&file);
            let fetched = fetch::fetch(connection, &path, &incoming, &file, progress).await?;
            match self.directory.verify_snapshot(name, incoming, services.clone()).await {
                Ok(()) => {
                    self.directory.install_snapshot(name)?;
                    update.bytes += fetched.length;
                    update.files.push(file);
                    return Ok(());
                }
                Err(_) if fetched.is_resumed => self.directory.discard(&file)?,
                Err(why) => return Err(self.directory.refuse(&file, why)),
            }
        }
    }

    /// Returns the certificates of the service identities that may have signed a snapshot.
    fn snapshot_signers(&self, connection: &Connection, name: SnapshotName) -> Result<Vec<Certificate>, BackupError> {
        let report = self.complete.report().map_err(BackupError::damaged(name))?;
        let earlier = report.services.into_iter().map(|seen| seen.certificate);
        Ok(earlier.chain([connection.service().clone()]).collect())
    }
}

/// Returns the ledger subdirectory if `directory` is a backup, or `directory` itself otherwise.
pub fn ledger_in(directory: &Path) -> PathBuf {
    if directory.join(directory::LOCK_FILE).is_file() {
        directory.join(directory::LEDGER_DIR)
    } else {
        directory.to_owned()
    }
}

/// Parses a chunk's file name and checks that the chunk starts at `next`, the sequence number that the backup needs
/// next.
fn parse_next_chunk(file: &str, next: u64) -> Result<NextChunk, BackupError> {
    let name: Option<ChunkName> = file.strip_suffix(PREFIX_SUFFIX).unwrap_or(file).parse().ok();
    match name.filter(|name| !name.recovery && !name.ignored && name.end.is_some()) {
        Some(name) if name.start != next => Err(BackupError::Boundary { file: file.to_owned(), expected: next }),
        Some(name) if file == name.to_string() && name.committed => Ok(NextChunk::Complete(name)),
        Some(name) if file == format!("{name}{PREFIX_SUFFIX}") && !name.committed => {
            Ok(NextChunk::Open(name.start, name.end.unwrap_or_default()))
        }
        _ => Err(ClientError::malformed("the ledger chunk name", format!("{file:?}")).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_chunk_must_start_where_backup_ends() {
        assert!(
            matches!(parse_next_chunk("ledger_5-9.committed", 5), Ok(NextChunk::Complete(name)) if name.end == Some(9))
        );
        assert!(matches!(parse_next_chunk("ledger_5-9.committed_prefix", 5), Ok(NextChunk::Open(5, 9))));
        for other in ["ledger_4-9.committed", "ledger_6-9.committed", "ledger_1-9.committed_prefix"] {
            assert!(matches!(parse_next_chunk(other, 5), Err(BackupError::Boundary { .. })), "{other}");
        }
        for wrong in ["", "..", "ledger_5", "ledger_5-9", "ledger_5.committed_prefix", "ledger_05-9.committed", "x"] {
            assert!(matches!(parse_next_chunk(wrong, 5), Err(BackupError::Client(_))), "{wrong}");
        }
    }
}
