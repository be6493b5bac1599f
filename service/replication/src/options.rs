//! Ledger configuration.

use std::{path::PathBuf, sync::Arc};

use disk::Disk;
use ledger::secrets::LedgerSecrets;

use crate::{
    Background, Result, SnapshotOptions,
    checkpoint::CheckpointFile,
    index_files::IndexOptions,
    log::{LogError, LogOptions, ScannedLog, SegmentLog},
    snapshots::{BaseSnapshot, SnapshotSetup},
    store::{LedgerStore, ensure_directory},
};

pub struct Options {
    pub disk: Arc<dyn Disk>,
    /// The ledger directory, which contains only chunk files.
    pub ledger_directory: PathBuf,
    /// The state directory, which contains the Raft log, the checkpoint and the index files.
    pub state_directory: PathBuf,
    /// This node's secret key for authenticating its private files.
    pub mac_key: [u8; 32],
    /// Chunk size threshold in bytes. Once a chunk's entries reach this size, the chunk ends at the next signature.
    pub chunk_size: u64,
    /// Size of each Raft log segment, in bytes.
    pub segment_bytes: u64,
    /// Whether index files, snapshots and large log entries are written on background threads or inline.
    pub background: Background,
    /// Location and frequency of snapshots. `None` disables snapshots.
    pub snapshots: Option<SnapshotOptions>,
}

impl Options {
    pub(crate) fn log_directory(&self) -> PathBuf {
        self.state_directory.join("log")
    }

    pub(crate) fn log_options(&self) -> LogOptions {
        LogOptions { segment_bytes: self.segment_bytes, ..LogOptions::new(self.mac_key) }
    }

    /// Reads the Raft log, or returns `None` if it does not exist.
    pub(crate) fn read_log(&self) -> Result<Option<ScannedLog>, LogError> {
        SegmentLog::read(self.disk.clone(), self.log_directory(), &self.log_options())
    }

    pub(crate) fn create_log(&self) -> Result<SegmentLog, LogError> {
        SegmentLog::create(self.disk.clone(), self.log_directory(), &self.log_options()).map(|(log, _)| log)
    }

    pub(crate) fn open_checkpoint(&self) -> Result<CheckpointFile> {
        CheckpointFile::open(self.disk.clone(), self.state_directory.join("covered"), self.mac_key)
    }

    pub(crate) fn open_store(&self, secrets: &LedgerSecrets) -> Result<LedgerStore> {
        LedgerStore::open(self.disk.clone(), self.ledger_directory.clone(), secrets)
    }

    pub(crate) fn index_options(&self) -> IndexOptions {
        IndexOptions {
            disk: self.disk.clone(),
            directory: self.state_directory.join("index"),
            mac_key: self.mac_key,
            background: self.background,
        }
    }

    /// Returns the snapshot writer's configuration. `base` is the snapshot from which the ledger was loaded, and
    /// `bytes_since` is the size of the entries after that snapshot.
    pub(crate) fn snapshot_setup(&self, base: Option<BaseSnapshot>, bytes_since: u64) -> Option<SnapshotSetup> {
        Some(SnapshotSetup {
            disk: self.disk.clone(),
            options: self.snapshots.clone()?,
            background: self.background,
            base,
            bytes_since,
        })
    }
}

/// Creates the ledger and state directories if needed, and syncs them. A process that is killed just after a rename
/// leaves a directory entry that is not yet durable.
pub(crate) fn ensure_directories(options: &Options) -> Result {
    for directory in [&options.ledger_directory, &options.state_directory] {
        ensure_directory(&*options.disk, directory)?;
        options.disk.sync_dir(directory, "names in a reopened directory")?;
    }
    Ok(())
}
