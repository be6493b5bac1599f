use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::{DiskError, Result};

/// A fault to inject with [`SimDisk::fail_operation`](super::SimDisk::fail_operation).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskFault {
    /// One operation fails with an I/O error and has no effect. If it is a sync, the data that it should have made
    /// durable is lost.
    InputOutput,
    /// A write fails after writing half of its bytes. Other operations fail as with [`Self::InputOutput`].
    ShortWrite,
    /// The disk is full. All operations that need space fail until
    /// [`SimDisk::clear_no_space`](super::SimDisk::clear_no_space) is called.
    NoSpace,
}

pub(super) enum SyncOutcome {
    Work,
    Ignore,
    /// The sync reports success immediately, but takes effect only once the disk has performed this many operations.
    Late(u64),
    Fail,
}

pub(super) enum WriteOutcome {
    Work,
    Half,
}

/// A mutating operation that counts towards fault injection.
#[derive(Clone, Copy)]
pub(super) struct Change {
    pub(super) action: &'static str,
    /// Whether the operation needs additional disk space.
    pub(super) grows: bool,
}

impl Change {
    pub(super) const CREATE: Self = Self { action: "create", grows: true };
    pub(super) const RENAME: Self = Self { action: "rename", grows: false };
    pub(super) const REMOVE: Self = Self { action: "remove", grows: false };
}

/// Injected faults and the counters that trigger them.
#[derive(Clone, Default)]
pub(super) struct Faults {
    operations: u64,
    operations_left: Option<u64>,
    syncs_left: Option<u64>,
    reads_left: Option<u64>,
    error: Option<(u64, DiskFault)>,
    full: bool,
    /// The free space to report, in bytes.
    pub(super) space: Option<u64>,
    read_only: bool,
    failures: Vec<(&'static str, PathBuf)>,
    dead: bool,
    ignored: BTreeSet<&'static str>,
    late: BTreeMap<&'static str, u64>,
    seen: BTreeSet<&'static str>,
    trace: Vec<(&'static str, PathBuf)>,
}

impl Faults {
    pub(super) fn fail_after(&mut self, operations: u64) {
        self.operations_left = Some(operations);
    }

    pub(super) fn fail_sync_after(&mut self, syncs: u64) {
        self.syncs_left = Some(syncs);
    }

    pub(super) fn fail_operation(&mut self, after: u64, fault: DiskFault) {
        self.error = Some((after, fault));
    }

    pub(super) fn fail_read_after(&mut self, reads: u64) {
        self.reads_left = Some(reads);
    }

    pub(super) fn clear_no_space(&mut self) {
        self.full = false;
    }

    pub(super) fn ignore_syncs(&mut self, what: &'static str) {
        self.ignored.insert(what);
    }

    pub(super) fn delay_syncs(&mut self, what: &'static str, operations: u64) {
        self.late.insert(what, operations);
    }

    pub(super) fn syncs_seen(&self) -> &BTreeSet<&'static str> {
        &self.seen
    }

    pub(super) fn operations(&self) -> u64 {
        self.operations
    }

    pub(super) fn failures(&self) -> &[(&'static str, PathBuf)] {
        &self.failures
    }

    pub(super) fn trace(&self) -> &[(&'static str, PathBuf)] {
        &self.trace
    }

    /// Resets the faults for a restarted process. Settings for skipped and delayed syncs persist, as do a full disk and
    /// a read-only file system.
    pub(super) fn repair(&mut self) {
        let ignored = std::mem::take(&mut self.ignored);
        let late = std::mem::take(&mut self.late);
        let seen = std::mem::take(&mut self.seen);
        let full = self.full;
        let read_only = self.read_only;
        *self = Self { ignored, late, seen, full, read_only, ..Self::default() };
    }

    /// Makes the file system read-only after a failed directory sync. A journalling file system behaves the same way
    /// until it is remounted.
    pub(super) fn set_read_only(&mut self) {
        self.read_only = true;
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// Clears the read-only state, as a reboot would.
    pub(super) fn remount(&mut self) {
        self.read_only = false;
    }

    pub(super) fn die(&mut self) {
        self.dead = true;
    }

    /// Fails if the disk has crashed.
    pub(super) fn check_alive(&self, path: &Path) -> Result<()> {
        if self.dead { Err(DiskError::io("reach", path, io::Error::other("the disk has crashed"))) } else { Ok(()) }
    }

    /// Counts a read, and fails if an injected read error is due.
    pub(super) fn read(&mut self, path: &Path) -> Result<()> {
        self.check_alive(path)?;
        if self.reads_left == Some(0) {
            self.reads_left = None;
            return Err(self.record_failure("read", path));
        }
        self.reads_left = self.reads_left.map(|left| left.saturating_sub(1));
        Ok(())
    }

    /// Counts a mutating operation, and fails if an injected fault is due.
    pub(super) fn operation(&mut self, path: &Path, change: Change) -> Result<()> {
        match self.next(path, change)? {
            None => Ok(()),
            Some(_) => Err(self.record_failure(change.action, path)),
        }
    }

    /// Like [`Self::operation`], but for writes, which can succeed partially.
    pub(super) fn write(&mut self, path: &Path, grows: bool) -> Result<WriteOutcome> {
        let change = Change { action: "write to", grows };
        match self.next(path, change)? {
            None => Ok(WriteOutcome::Work),
            Some(DiskFault::ShortWrite) => Ok(WriteOutcome::Half),
            Some(_) => Err(self.record_failure(change.action, path)),
        }
    }

    pub(super) fn sync(&mut self, path: &Path, what: &'static str) -> Result<SyncOutcome> {
        let ordered = self.next(path, Change { action: what, grows: false })?;
        self.seen.insert(what);
        if ordered.is_some() || self.syncs_left == Some(0) {
            self.syncs_left = None;
            self.failures.push((what, path.to_owned()));
            return Ok(SyncOutcome::Fail);
        }
        self.syncs_left = self.syncs_left.map(|left| left.saturating_sub(1));
        Ok(match self.late.get(what) {
            _ if self.ignored.contains(what) => SyncOutcome::Ignore,
            Some(late) => SyncOutcome::Late(self.operations + late),
            None => SyncOutcome::Work,
        })
    }

    pub(super) fn record_failure(&mut self, action: &'static str, path: &Path) -> DiskError {
        self.failures.push((action, path.to_owned()));
        DiskError::io(action, path, io::Error::other("input/output error (injected by the test)"))
    }

    /// Counts a mutating operation and returns the injected fault that is due, if any.
    fn next(&mut self, path: &Path, change: Change) -> Result<Option<DiskFault>> {
        if self.operations_left == Some(0) {
            self.dead = true;
        }
        self.check_alive(path)?;
        self.operations += 1;
        self.operations_left = self.operations_left.map(|left| left.saturating_sub(1));
        self.trace.push((change.action, path.to_owned()));
        let due = self.error.take_if(|(left, _)| *left == 0).map(|(_, fault)| fault);
        if let Some((left, _)) = &mut self.error {
            *left -= 1;
        }
        if self.read_only {
            self.failures.push((change.action, path.to_owned()));
            return Err(DiskError::io(change.action, path, ErrorKind::ReadOnlyFilesystem.into()));
        }
        self.full |= due == Some(DiskFault::NoSpace);
        if self.full && change.grows {
            self.failures.push((change.action, path.to_owned()));
            return Err(DiskError::io(change.action, path, ErrorKind::StorageFull.into()));
        }
        Ok(due.filter(|due| *due != DiskFault::NoSpace))
    }
}
