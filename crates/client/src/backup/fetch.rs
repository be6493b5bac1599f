//! Downloads for a ledger backup: selecting a node, resuming transfers and replacing damaged files.

use std::{
    fs::OpenOptions,
    io::{Seek as _, SeekFrom, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    time::Duration,
};

use kv::TxId;
use ledger::{snapshot::SnapshotName, verify::Continuation};
use tokio::{task::JoinSet, time::timeout};

use super::{
    Backup, BackupError, Damage, NextChunk, OnProgress, Progress, Update, directory::blocking, manifest::RereadScope,
    parse_next_chunk,
};
use crate::{ClientError, Connection, Result, Service};

/// Maximum size of a file to download, in bytes.
const MAX_BYTES: u64 = 1 << 40;

/// Maximum number of attempts without progress before a download is abandoned.
const MAX_ATTEMPTS: u32 = 3;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Time allowed for a node to respond. The node itself may wait up to four seconds for a primary.
const NODE_TIMEOUT: Duration = Duration::from_secs(8);

/// A completed download.
pub(super) struct CompletedDownload {
    pub(super) length: u64,
    /// Whether part of the file was downloaded by a previous run.
    pub(super) is_resumed: bool,
}

/// Downloads a file, resuming after any bytes that are already on disk.
pub(super) async fn fetch(
    connection: &Connection,
    path: &str,
    to: &Path,
    name: &str,
    progress: OnProgress<'_>,
) -> Result<CompletedDownload, BackupError> {
    let total = connection.file_info(path, false).await?.length;
    if total > MAX_BYTES {
        return Err(ClientError::malformed("the file size", format!("{total} bytes")).into());
    }
    let failed = || BackupError::file(to);
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(to).map_err(failed())?;
    let mut done = file.seek(SeekFrom::End(0)).map_err(failed())?;
    if done > total {
        file.set_len(0).map_err(failed())?;
        done = file.seek(SeekFrom::Start(0)).map_err(failed())?;
    }
    let is_resumed = done > 0;
    let mut attempts = 0;
    while done < total {
        let before = done;
        let outcome = async {
            let mut stream = connection.download_from(path, done).await?;
            while let Some(piece) = stream.next_with_timeout().await? {
                let piece = piece.get(..piece.len().min(usize::try_from(total - done).unwrap_or(usize::MAX)));
                let piece = piece.unwrap_or_default();
                file.write_all(piece).map_err(failed())?;
                done += piece.len() as u64;
                progress(Progress { file: name.to_owned(), done, total });
            }
            Ok::<(), BackupError>(())
        }
        .await;
        attempts = if done > before { 0 } else { attempts + 1 };
        match outcome {
            Ok(()) if done == total => {}
            Ok(()) | Err(BackupError::Client(ClientError::Unreachable { .. })) if attempts < MAX_ATTEMPTS => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Ok(()) => {
                return Err(
                    ClientError::malformed("a ledger file", "the file is shorter than its reported size").into()
                );
            }
            Err(why) => return Err(why),
        }
    }
    file.sync_all().map_err(failed())?;
    Ok(CompletedDownload { length: total, is_resumed })
}

// Selecting the node to back up from.
//
// A node that was removed while its machine was suspended never learns of its removal, and keeps serving stale state.
// Every known URL is therefore queried, and a node is trusted to be current only if a primary with a quorum confirms
// it.

/// The state of a node that is a candidate for the backup's source.
struct CandidateNode {
    url: String,
    /// Whether a primary with a quorum confirmed that this node is still part of the service.
    is_confirmed: bool,
    /// The node's last committed transaction.
    last: TxId,
}

/// Directs subsequent requests to the most up-to-date node. Returns whether a primary confirmed that node. If not, the
/// service may have newer transactions that no known node has.
pub(super) async fn select_node(service: &Service) -> Result<bool> {
    let connection = service.connection();
    let mut asked = JoinSet::new();
    for url in connection.urls() {
        let one = Connection::new(url, connection.service().clone(), None)?;
        let one = one.requiring_if_given(connection.required())?;
        asked.spawn(async move { timeout(NODE_TIMEOUT, probe_node(one)).await.ok()?.ok() });
    }
    let found = asked.join_all().await.into_iter().flatten();
    let current = connection.url().to_owned();
    let newest = found.max_by_key(|source| (source.is_confirmed, source.last, source.url == current));
    let Some(newest) = newest else { return Ok(false) };
    connection.prefer(&newest.url);
    connection.require_at_least(newest.last);
    // Send a request only for the transaction ID in its response, which lets the profile save a pinned receipt and all
    // node URLs for the next run.
    service.network().await?;
    Ok(newest.is_confirmed)
}

async fn probe_node(connection: Connection) -> Result<CandidateNode> {
    let service = Service::without_pin(connection);
    let is_confirmed = service.reaches_primary().await?;
    // Read the node's last commit only after it has reached the primary. By then, the node has every transaction that
    // was committed before the primary responded.
    let last = service.commit().await?;
    Ok(CandidateNode { url: service.connection().url().to_owned(), is_confirmed, last })
}

// Replacing lost or damaged backup files.

impl Backup {
    /// Replaces missing or damaged files until the backup is intact.
    ///
    /// # Errors
    /// [`BackupError::Damaged`] if no node has the verified version of a file.
    pub(super) async fn restore(
        &mut self,
        connection: &Connection,
        update: &mut Update,
        progress: OnProgress<'_>,
    ) -> Result<(), BackupError> {
        while let Some(damage) = self.damaged.first().cloned() {
            if self.manifest.contains(&damage.file) {
                self.replace_recorded(connection, &damage, progress).await?;
            }
            update.restored.push(damage);
            self.damaged.remove(0);
        }
        if self.broken.is_some() {
            // Verify the chunks again, because the files that were just replaced may have repaired the gap in their
            // sequence.
            self.verify_from(self.complete.clone()).await?;
        }
        while let Some(damage) = self.broken.clone() {
            let (verified, damage) = self.replace_next_chunk(connection, damage, progress).await?;
            update.restored.push(damage);
            self.verify_from(verified).await?;
        }
        self.check_new_snapshots(connection, update).await
    }

    /// Replaces a file whose digest is in the manifest. The file is identical on all nodes, so any node can supply it.
    async fn replace_recorded(
        &mut self,
        connection: &Connection,
        damage: &Damage,
        progress: OnProgress<'_>,
    ) -> Result<(), BackupError> {
        let file = damage.file.as_str();
        for _ in connection.urls() {
            if self.fetch_recorded(connection, file, progress).await? {
                return self.directory.replace(file);
            }
            connection.use_next_node();
        }
        if SnapshotName::is_snapshot(file) {
            // No node has the snapshot, so drop it from the backup instead of failing. Snapshots only save time, and
            // the nodes have a newer one.
            self.manifest.forget(file);
            return self.directory.set_aside(file);
        }
        Err(BackupError::damaged(file)(&damage.fault))
    }

    /// Downloads a file from the current node and returns whether it matches the digest in the manifest.
    async fn fetch_recorded(
        &self,
        connection: &Connection,
        file: &str,
        progress: OnProgress<'_>,
    ) -> Result<bool, BackupError> {
        let folder = if SnapshotName::is_snapshot(file) { "snapshot" } else { "ledger-chunk" };
        let path = format!("/node/{folder}/{file}");
        let incoming = self.directory.incoming(file);
        loop {
            match fetch(connection, &path, &incoming, file, progress).await {
                Ok(_) if self.manifest.matches(file, &incoming)? => return Ok(true),
                Ok(fetched) => {
                    self.directory.discard(file)?;
                    // If the download was resumed, the previously downloaded part may be corrupt, so try again from the
                    // start.
                    if !fetched.is_resumed {
                        return Ok(false);
                    }
                }
                Err(BackupError::Client(ClientError::Refused { status: 404, .. })) => return Ok(false),
                Err(why) => return Err(why),
            }
        }
    }

    /// Replaces the missing or damaged chunk that follows the verified chunks, when the manifest has no digest for it.
    /// Returns the state from which to continue verification, and the damage report updated with the chunk's name.
    async fn replace_next_chunk(
        &mut self,
        connection: &Connection,
        damage: Damage,
        progress: OnProgress<'_>,
    ) -> Result<(Continuation, Damage), BackupError> {
        let next = self.complete.next_seqno();
        let is_last = self.directory.chunks()?.last().is_none_or(|last| last.start <= next);
        if is_last {
            // If the damaged chunk is the backup's last, just set it aside. The rest of the update downloads it again
            // as a new chunk.
            self.directory.set_aside(&damage.file)?;
            return Ok((self.complete.clone(), damage));
        }
        let found = connection.file_name(&format!("/node/ledger-chunk?since={next}")).await?;
        let Some(NextChunk::Complete(name)) = found.map(|file| parse_next_chunk(&file, next)).transpose()? else {
            return Err(BackupError::damaged(damage.file)(damage.fault));
        };
        let (verified, ..) = self.fetch_complete(connection, name, &self.complete, progress).await?;
        self.directory.set_aside(&damage.file)?;
        self.directory.install_chunk(&name.to_string(), name)?;
        Ok((verified, Damage { file: name.to_string(), ..damage }))
    }

    /// Verifies the chunks that follow the verification state `complete`.
    async fn verify_from(&mut self, complete: Continuation) -> Result<(), BackupError> {
        let directory = self.directory.clone();
        let verified = blocking(move || directory.verify_chunks(complete)).await?;
        (self.complete, self.last, self.broken) = (verified.complete, verified.last, verified.damaged);
        Ok(())
    }

    /// Verifies the snapshots that are not in the manifest, and sets damaged snapshots aside.
    async fn check_new_snapshots(&self, connection: &Connection, update: &mut Update) -> Result<(), BackupError> {
        for name in self.directory.snapshots()? {
            let file = name.to_string();
            if self.manifest.contains(&file) {
                continue;
            }
            let services = self.snapshot_signers(connection, name)?;
            if let Err(why) = self.directory.verify_snapshot(name, self.directory.final_path(&file), services).await {
                self.directory.set_aside(&file)?;
                update.restored.push(Damage { file, fault: why.to_string() });
            }
        }
        Ok(())
    }

    /// Re-reads every file and returns whether all of them still match the manifest.
    pub(super) async fn verify_all_files(&mut self) -> Result<bool, BackupError> {
        let directory = self.directory.clone();
        let mut manifest = self.manifest.clone();
        let (manifest, damaged) = blocking(move || {
            let damaged = manifest.check(&directory, RereadScope::All);
            (manifest, damaged)
        })
        .await;
        (self.manifest, self.damaged) = (manifest, damaged?);
        Ok(self.damaged.is_empty())
    }
}
