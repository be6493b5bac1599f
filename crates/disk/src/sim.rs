//! A simulated disk that loses unsynced data in a crash. A seed makes each crash reproducible.

mod faults;
mod state;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use fastrand::Rng;
use parking_lot::Mutex;

use crate::{Disk, DiskError, DiskFile, Lock, Result, parent};
pub use faults::DiskFault;
use state::{DiskState, FileId};

/// The size of an atomic disk write, in bytes.
const SECTOR_SIZE: usize = 512;

/// An in-memory disk for crash tests. Clones share the same disk.
///
/// The disk tracks its durable state separately from the state that the running system sees, which also includes
/// unsynced file writes and directory changes. Depending on the seed, [`SimDisk::crash`] discards all unsynced changes
/// or preserves some of them: whole writes, the start of a write, individual sectors in any order, or a subset of the
/// directory changes.
///
/// Behaviour is fully determined by the sequence of calls and the seeds.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
}

impl Default for SimDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl SimDisk {
    /// Creates a disk that contains only the empty root directory `/`.
    pub fn new() -> Self {
        Self::from_state(DiskState::new())
    }

    /// Simulates a power loss and returns the disk as the next process would find it. All further calls on this handle
    /// fail.
    #[must_use]
    pub fn crash(&self, seed: u64) -> Self {
        Self::from_state(self.take().after_power_loss(&mut Rng::with_seed(seed)))
    }

    /// Simulates killing and restarting the process while the machine keeps running. Unsynced data stays visible but
    /// does not become durable. Returns the disk for the next process, and all further calls on this handle fail.
    #[must_use]
    pub fn restart(&self) -> Self {
        let mut state = self.take();
        state.repair();
        Self::from_state(state)
    }

    /// Copies the disk, including its durable and unsynced state, as a malicious host could. Both disks remain usable.
    #[must_use]
    pub fn copy(&self) -> Self {
        let mut state = self.state.lock().clone();
        state.repair();
        Self::from_state(state)
    }

    /// Allows `operations` more changes (writes, creations, renames, removals and syncs) to succeed, then fails all
    /// calls.
    pub fn fail_after(&self, operations: u64) {
        self.state.lock().faults.fail_after(operations);
    }

    /// Allows `syncs` more syncs to succeed, then fails one with an I/O error.
    ///
    /// As on Linux, the affected data is lost even if a later sync succeeds. After a failed directory sync, the disk is
    /// read-only until [`SimDisk::crash`], like a file system with an aborted journal.
    pub fn fail_sync_after(&self, syncs: u64) {
        self.state.lock().faults.fail_sync_after(syncs);
    }

    /// Allows `operations` more changes to succeed, then injects `fault`. Changes are counted as in
    /// [`SimDisk::fail_after`].
    pub fn fail_operation(&self, operations: u64, fault: DiskFault) {
        self.state.lock().faults.fail_operation(operations, fault);
    }

    /// Allows `reads` more reads to succeed, then fails one read with an I/O error.
    pub fn fail_read_after(&self, reads: u64) {
        self.state.lock().faults.fail_read_after(reads);
    }

    /// Returns whether the disk is read-only after a failed directory sync.
    pub fn is_read_only(&self) -> bool {
        self.state.lock().faults.is_read_only()
    }

    /// Sets the free space that [`Disk::free_bytes`] reports.
    pub fn set_free_bytes(&self, bytes: u64) {
        self.state.lock().faults.space = Some(bytes);
    }

    /// Ends the condition caused by [`DiskFault::NoSpace`].
    pub fn clear_no_space(&self) {
        self.state.lock().faults.clear_no_space();
    }

    /// Returns the errors injected since the disk was created, crashed, copied or restarted, in the same format as
    /// [`SimDisk::trace`].
    pub fn failures(&self) -> Vec<(&'static str, PathBuf)> {
        self.state.lock().faults.failures().to_vec()
    }

    /// Returns the action and path of each change counted by [`SimDisk::operations`]. For a sync, the action is the
    /// sync's purpose.
    pub fn trace(&self) -> Vec<(&'static str, PathBuf)> {
        self.state.lock().faults.trace().to_vec()
    }

    /// Makes every sync with the purpose `what` report success immediately but take effect `operations` operations
    /// later. This simulates code that performs its steps in the wrong order. For example, with a delay of 1, a rename
    /// that follows the sync takes effect first.
    pub fn delay_syncs(&self, what: &'static str, operations: u64) {
        self.state.lock().faults.delay_syncs(what, operations);
    }

    /// Makes every sync with the purpose `what` report success without doing anything. This simulates code that omits
    /// the sync.
    pub fn ignore_syncs(&self, what: &'static str) {
        self.state.lock().faults.ignore_syncs(what);
    }

    /// Returns the purposes of all syncs so far, including those before crashes.
    pub fn syncs_seen(&self) -> BTreeSet<&'static str> {
        self.state.lock().faults.syncs_seen().clone()
    }

    /// Returns the number of changes since the disk was created, crashed or restarted, counted as in
    /// [`SimDisk::fail_after`].
    pub fn operations(&self) -> u64 {
        self.state.lock().faults.operations()
    }

    fn from_state(state: DiskState) -> Self {
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn take(&self) -> DiskState {
        let mut state = self.state.lock();
        let dead = DiskState::dead(&state.faults);
        std::mem::replace(&mut *state, dead)
    }

    fn file(&self, path: &Path, id: FileId, writable: bool) -> Box<dyn DiskFile> {
        Box::new(SimFile { disk: self.clone(), path: path.to_owned(), id, writable, poisoned: false })
    }
}

impl Disk for SimDisk {
    fn create_new(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        let id = self.state.lock().create(path)?;
        Ok(self.file(path, id, true))
    }

    fn open(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        let id = self.state.lock().find(path)?;
        Ok(self.file(path, id, true))
    }

    fn open_read(&self, path: &Path) -> Result<Box<dyn DiskFile>> {
        let id = self.state.lock().find(path)?;
        Ok(self.file(path, id, false))
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>> {
        let mut state = self.state.lock();
        let id = state.find(path)?;
        state.faults.read(path)?;
        Ok(state.content(id, path)?.now().to_vec())
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.state.lock().exists(path)
    }

    fn free_bytes(&self, _: &Path) -> Result<Option<u64>> {
        Ok(self.state.lock().faults.space)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.state.lock().list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        if parent(from) != parent(to) {
            return Err(DiskError::AcrossDirectories { from: from.to_owned(), to: to.to_owned() });
        }
        self.state.lock().rename(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.state.lock().remove(path)
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        self.state.lock().create_dir(path)
    }

    fn sync_dir(&self, dir: &Path, what: &'static str) -> Result<()> {
        self.state.lock().sync_dir(dir, what)
    }

    fn progress(&self) -> u64 {
        self.operations()
    }

    fn lock(&self, path: &Path) -> Result<Lock> {
        self.state.lock().lock(path)?;
        Ok(Lock { _held: Box::new(HeldLock { disk: self.clone(), path: path.to_owned() }) })
    }
}

struct HeldLock {
    disk: SimDisk,
    path: PathBuf,
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        self.disk.state.lock().unlock(&self.path);
    }
}

struct SimFile {
    disk: SimDisk,
    path: PathBuf,
    id: FileId,
    writable: bool,
    poisoned: bool,
}

impl SimFile {
    fn check_writable(&self) -> Result<()> {
        if self.poisoned {
            return Err(DiskError::Poisoned { path: self.path.clone() });
        }
        if !self.writable {
            let source = io::Error::from(io::ErrorKind::PermissionDenied);
            return Err(DiskError::io("write to", &self.path, source));
        }
        Ok(())
    }

    fn sync(&mut self, what: &'static str) -> Result<()> {
        self.check_writable()?;
        let result = self.disk.state.lock().sync_file(self.id, &self.path, what);
        self.poisoned = result.is_err();
        result
    }
}

impl DiskFile for SimFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.check_writable()?;
        self.disk.state.lock().write(self.id, &self.path, offset, bytes)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let mut state = self.disk.state.lock();
        state.faults.read(&self.path)?;
        state.content(self.id, &self.path)?.read(offset, buffer).map_err(|e| DiskError::io("read", &self.path, e))
    }

    fn len(&self) -> Result<u64> {
        Ok(self.disk.state.lock().content(self.id, &self.path)?.now().len() as u64)
    }

    fn set_len(&mut self, len: u64) -> Result<()> {
        self.check_writable()?;
        self.disk.state.lock().set_len(self.id, &self.path, len)
    }

    fn sync_data(&mut self, what: &'static str) -> Result<()> {
        self.sync(what)
    }

    fn sync_all(&mut self, what: &'static str) -> Result<()> {
        self.sync(what)
    }
}

#[derive(Clone)]
enum ContentChange {
    Write { offset: usize, bytes: Vec<u8> },
    SetLen(usize),
}

/// A file's contents, tracking both the durable state and the state that the running system sees.
#[derive(Clone, Default)]
struct Content {
    synced: Vec<u8>,
    pending: Vec<ContentChange>,
    now: Vec<u8>,
}

impl Content {
    fn durable(bytes: Vec<u8>) -> Self {
        Self { synced: bytes.clone(), pending: Vec::new(), now: bytes }
    }

    fn now(&self) -> &[u8] {
        &self.now
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) {
        self.change(ContentChange::Write { offset: size(offset), bytes: bytes.to_vec() });
    }

    fn set_len(&mut self, len: u64) {
        self.change(ContentChange::SetLen(size(len)));
    }

    fn change(&mut self, change: ContentChange) {
        apply(&mut self.now, &change);
        self.pending.push(change);
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let from = size(offset);
        let bytes = from.checked_add(buffer.len()).and_then(|to| self.now.get(from..to));
        buffer.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn sync(&mut self) {
        for change in self.pending.drain(..) {
            apply(&mut self.synced, &change);
        }
    }

    /// Simulates a failed sync. The running system still sees the pending changes, but they will never become durable.
    fn lose_pending(&mut self) {
        self.pending.clear();
    }

    fn after_power_loss(self, random: &mut Rng) -> Self {
        Self::durable(match random.usize(..5) {
            0 => self.synced,
            1 => self.keep_all_changes(),
            2 => self.keep_prefix(random),
            _ => self.keep_random_sectors(random),
        })
    }

    fn keep_all_changes(mut self) -> Vec<u8> {
        self.sync();
        self.synced
    }

    /// Applies a random prefix of the pending changes. The last write in the prefix may be truncated.
    fn keep_prefix(mut self, random: &mut Rng) -> Vec<u8> {
        let whole = random.usize(..self.pending.len() + 1);
        for (number, mut change) in self.pending.drain(..).enumerate().take(whole + 1) {
            if number == whole {
                match &mut change {
                    ContentChange::Write { bytes, .. } => bytes.truncate(random.usize(..bytes.len() + 1)),
                    ContentChange::SetLen(_) => break,
                }
            }
            apply(&mut self.synced, &change);
        }
        self.synced
    }

    /// Simulates independent writeback of each sector, so that each sector reflects a random prefix of its pending
    /// changes, possibly none.
    fn keep_random_sectors(mut self, random: &mut Rng) -> Vec<u8> {
        let ages = self.pending.len() + 1;
        let mut age_of = BTreeMap::new();
        for (number, change) in self.pending.iter().enumerate() {
            match change {
                ContentChange::SetLen(_) if random.bool() => apply(&mut self.synced, change),
                ContentChange::SetLen(_) => {}
                ContentChange::Write { offset, bytes } => {
                    for (at, piece) in sectors(*offset, bytes) {
                        let age = *age_of.entry(at / SECTOR_SIZE).or_insert_with(|| random.usize(..ages));
                        if number < age {
                            overwrite(&mut self.synced, at, piece);
                        }
                    }
                }
            }
        }
        self.synced
    }
}

/// Splits a write at sector boundaries.
fn sectors(offset: usize, bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut at = offset;
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let (piece, remaining) = rest.split_at_checked(SECTOR_SIZE - at % SECTOR_SIZE).unwrap_or((rest, &[]));
        let here = at;
        at += piece.len();
        rest = remaining;
        (!piece.is_empty()).then_some((here, piece))
    })
}

fn apply(content: &mut Vec<u8>, change: &ContentChange) {
    match change {
        ContentChange::Write { offset, bytes } => overwrite(content, *offset, bytes),
        ContentChange::SetLen(len) => resize(content, *len),
    }
}

fn overwrite(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset.saturating_add(bytes.len());
    if content.len() < end && !bytes.is_empty() {
        resize(content, end);
    }
    if let Some(target) = content.get_mut(offset..end) {
        target.copy_from_slice(bytes);
    }
}

/// Truncates `content` or extends it with zeros. Avoids [`Vec::resize`], which writes one byte at a time in debug
/// builds.
fn resize(content: &mut Vec<u8>, len: usize) {
    match len.checked_sub(content.len()) {
        Some(missing) => content.extend_from_slice(&vec![0; missing]),
        None => content.truncate(len),
    }
}

fn size(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
