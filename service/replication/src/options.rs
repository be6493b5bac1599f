//! Configuration of a ledger.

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

/// Configuration of a ledger.
pub struct Options {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// Ledger directory, with chunk files only.
    pub ledger_directory: PathBuf,
    /// State directory, with the raft log, the checkpoint and the index files.
    pub state_directory: PathBuf,
    /// Secret of this node, which authenticates its private files.
    pub mac_key: [u8; 32],
    /// Size of entries after which a chunk file ends with the next signature, in bytes.
    pub chunk_size: u64,
    /// Size of a segment of the raft log, in bytes.
    pub segment_bytes: u64,
    /// Where index files and snapshots are written.
    pub background: Background,
    /// Location and frequency of snapshots; `None` disables them.
    pub snapshots: Option<SnapshotOptions>,
}

impl Options {
    /// Returns the directory of the raft log.
    pub(crate) fn log_directory(&self) -> PathBuf {
        self.state_directory.join("log")
    }

    pub(crate) fn log_options(&self) -> LogOptions {
        LogOptions {
            segment_bytes: self.segment_bytes,
            ..LogOptions::new(self.mac_key)
        }
    }

    /// Reads the raft log; `None` if there is none.
    pub(crate) fn read_log(&self) -> Result<Option<ScannedLog>, LogError> {
        SegmentLog::read(self.disk.clone(), self.log_directory(), &self.log_options())
    }

    /// Creates an empty raft log.
    pub(crate) fn create_log(&self) -> Result<SegmentLog, LogError> {
        SegmentLog::create(self.disk.clone(), self.log_directory(), &self.log_options()).map(|(log, _)| log)
    }

    pub(crate) fn open_checkpoint(&self) -> Result<CheckpointFile> {
        CheckpointFile::open(self.disk.clone(), self.state_directory.join("covered"), self.mac_key)
    }

    pub(crate) fn open_store(&self, secrets: &LedgerSecrets) -> Result<LedgerStore> {
        LedgerStore::open(self.disk.clone(), self.ledger_directory.clone(), secrets)
    }

    pub(crate) fn index(&self) -> IndexOptions {
        IndexOptions {
            disk: self.disk.clone(),
            directory: self.state_directory.join("index"),
            mac_key: self.mac_key,
            background: self.background,
        }
    }

    /// Returns the configuration of the snapshot writer. `base` is the snapshot from which the ledger was loaded, and `bytes_since`
    /// the size of the entries after it.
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

/// Creates the directories if needed and syncs the names in them: a process killed directly after a rename leaves a
/// name that is not durable.
pub(crate) fn ensure_directories(options: &Options) -> Result {
    for directory in [&options.ledger_directory, &options.state_directory] {
        ensure_directory(&*options.disk, directory)?;
        options.disk.sync_dir(directory, "names in a reopened directory")?;
    }
    Ok(())
}
