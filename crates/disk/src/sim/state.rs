//! A simulated disk's files and directories, both as the running system sees them and as a crash would leave them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Component, Path, PathBuf},
};

use fastrand::Rng;

use super::{
    Content,
    faults::{self, Faults, SyncOutcome, WriteOutcome},
};
use crate::{DiskError, Result};

pub(super) type FileId = u64;

pub(super) type DirId = u64;

const ROOT: DirId = 0;

#[derive(Clone)]
pub(super) struct DiskState {
    files: BTreeMap<FileId, Content>,
    dirs: BTreeMap<DirId, Directory>,
    locks: BTreeSet<PathBuf>,
    next_id: u64,
    /// Delayed syncs, each with the operation count at which it takes effect.
    late: Vec<(u64, Node)>,
    pub(super) faults: Faults,
}

impl DiskState {
    pub(super) fn new() -> Self {
        Self {
            files: BTreeMap::new(),
            dirs: BTreeMap::from([(ROOT, Directory::default())]),
            locks: BTreeSet::new(),
            next_id: ROOT + 1,
            late: Vec::new(),
            faults: Faults::default(),
        }
    }

    /// Creates the state that old handles see after a crash, in which every call fails.
    pub(super) fn dead(faults: &Faults) -> Self {
        let mut faults = faults.clone();
        faults.die();
        Self { faults, ..Self::new() }
    }

    pub(super) fn after_power_loss(mut self, random: &mut Rng) -> Self {
        self.apply_due_syncs();
        self.repair();
        self.faults.remount();
        self.files = self.files.into_iter().map(|(id, file)| (id, file.after_power_loss(random))).collect();
        self.dirs = self.dirs.into_iter().map(|(id, dir)| (id, dir.after_power_loss(random))).collect();
        self
    }

    /// Clears injected failures, releases all locks and discards delayed syncs.
    pub(super) fn repair(&mut self) {
        self.late.clear();
        self.faults.repair();
        self.locks.clear();
    }

    /// Applies the delayed syncs that are due.
    fn apply_due_syncs(&mut self) {
        let done = self.faults.operations();
        for (_, node) in self.late.extract_if(.., |(due, _)| *due < done) {
            match node {
                Node::File(id) => self.files.get_mut(&id).into_iter().for_each(Content::sync),
                Node::Dir(id) => self.dirs.get_mut(&id).into_iter().for_each(Directory::sync),
            }
        }
    }

    fn operation(&mut self, path: &Path, change: faults::Change) -> Result<()> {
        self.faults.operation(path, change)?;
        self.apply_due_syncs();
        Ok(())
    }

    pub(super) fn create(&mut self, path: &Path) -> Result<FileId> {
        let id = self.next_id;
        self.put_new(path, Node::File(id))?;
        self.files.insert(id, Content::default());
        Ok(id)
    }

    pub(super) fn create_dir(&mut self, path: &Path) -> Result<()> {
        let id = self.next_id;
        self.put_new(path, Node::Dir(id))?;
        self.dirs.insert(id, Directory::default());
        Ok(())
    }

    fn put_new(&mut self, path: &Path, node: Node) -> Result<()> {
        if self.exists(path)? {
            return Err(DiskError::Exists { path: path.to_owned() });
        }
        self.operation(path, faults::Change::CREATE)?;
        let name = name(path)?;
        self.parent(path)?.change(NameChange::Put(name, node));
        self.next_id += 1;
        Ok(())
    }

    pub(super) fn find(&self, path: &Path) -> Result<FileId> {
        match self.resolve(path)? {
            Some(Node::File(id)) => Ok(id),
            Some(Node::Dir(_)) => Err(DiskError::io("open", path, io::ErrorKind::IsADirectory.into())),
            None => Err(DiskError::NotFound { path: path.to_owned() }),
        }
    }

    pub(super) fn exists(&self, path: &Path) -> Result<bool> {
        Ok(self.resolve(path)?.is_some())
    }

    pub(super) fn list(&mut self, path: &Path) -> Result<Vec<String>> {
        Ok(self.dir(path)?.now().keys().cloned().collect())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> Result<()> {
        let node = Node::File(self.find(from)?);
        self.operation(from, faults::Change::RENAME)?;
        let change = NameChange::Rename(name(from)?, name(to)?, node);
        self.parent(from)?.change(change);
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &Path) -> Result<()> {
        self.find(path)?;
        self.operation(path, faults::Change::REMOVE)?;
        let change = NameChange::Remove(name(path)?);
        self.parent(path)?.change(change);
        Ok(())
    }

    pub(super) fn content(&mut self, id: FileId, path: &Path) -> Result<&mut Content> {
        self.faults.check_alive(path)?;
        self.files.get_mut(&id).ok_or_else(|| DiskError::NotFound { path: path.to_owned() })
    }

    pub(super) fn write(&mut self, id: FileId, path: &Path, offset: u64, bytes: &[u8]) -> Result<()> {
        let grows = offset.saturating_add(bytes.len() as u64) > self.content(id, path)?.now().len() as u64;
        let outcome = self.faults.write(path, grows)?;
        self.apply_due_syncs();
        let content = self.content(id, path)?;
        match outcome {
            WriteOutcome::Work => content.write(offset, bytes),
            WriteOutcome::Half => {
                content.write(offset, bytes.get(..bytes.len() / 2).unwrap_or_default());
                return Err(self.faults.record_failure("write to", path));
            }
        }
        Ok(())
    }

    pub(super) fn set_len(&mut self, id: FileId, path: &Path, len: u64) -> Result<()> {
        let grows = len > self.content(id, path)?.now().len() as u64;
        self.operation(path, faults::Change { action: "resize", grows })?;
        self.content(id, path)?.set_len(len);
        Ok(())
    }

    pub(super) fn sync_file(&mut self, id: FileId, path: &Path, what: &'static str) -> Result<()> {
        let outcome = self.faults.sync(path, what)?;
        self.apply_due_syncs();
        let content = self.content(id, path)?;
        match outcome {
            SyncOutcome::Work => content.sync(),
            SyncOutcome::Ignore => {}
            SyncOutcome::Late(due) => self.late.push((due, Node::File(id))),
            SyncOutcome::Fail => {
                content.lose_pending();
                return Err(sync_failed(path, what));
            }
        }
        Ok(())
    }

    pub(super) fn sync_dir(&mut self, path: &Path, what: &'static str) -> Result<()> {
        let outcome = self.faults.sync(path, what)?;
        self.apply_due_syncs();
        let id = self.dir_id(path)?;
        let dir = self.dir(path)?;
        match outcome {
            SyncOutcome::Work => dir.sync(),
            SyncOutcome::Ignore => {}
            SyncOutcome::Late(due) => self.late.push((due, Node::Dir(id))),
            SyncOutcome::Fail => {
                dir.lose_pending();
                self.faults.set_read_only();
                return Err(sync_failed(path, what));
            }
        }
        Ok(())
    }

    pub(super) fn lock(&mut self, path: &Path) -> Result<()> {
        if !self.exists(path)? {
            self.create(path)?;
        }
        if self.locks.insert(path.to_owned()) { Ok(()) } else { Err(DiskError::Locked { path: path.to_owned() }) }
    }

    pub(super) fn unlock(&mut self, path: &Path) {
        self.locks.remove(path);
    }

    fn parent(&mut self, path: &Path) -> Result<&mut Directory> {
        self.dir(crate::parent(path))
    }

    fn dir_id(&self, path: &Path) -> Result<DirId> {
        match self.resolve(path)? {
            Some(Node::Dir(id)) => Ok(id),
            Some(Node::File(_)) => Err(DiskError::io("use", path, io::ErrorKind::NotADirectory.into())),
            None => Err(DiskError::NotFound { path: path.to_owned() }),
        }
    }

    fn dir(&mut self, path: &Path) -> Result<&mut Directory> {
        let id = self.dir_id(path)?;
        self.dirs.get_mut(&id).ok_or_else(|| DiskError::NotFound { path: path.to_owned() })
    }

    fn resolve(&self, path: &Path) -> Result<Option<Node>> {
        self.faults.check_alive(path)?;
        let mut node = Node::Dir(ROOT);
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            let Node::Dir(id) = node else { return Ok(None) };
            let found = self.dirs.get(&id).and_then(|dir| dir.now().get(name.to_string_lossy().as_ref()));
            let Some(found) = found else { return Ok(None) };
            node = *found;
        }
        Ok(Some(node))
    }
}

fn name(path: &Path) -> Result<String> {
    let name = path.file_name().ok_or_else(|| DiskError::io("name", path, io::ErrorKind::InvalidFilename.into()))?;
    Ok(name.to_string_lossy().into_owned())
}

fn sync_failed(path: &Path, what: &'static str) -> DiskError {
    let source = io::Error::other("input/output error (injected by the test)");
    DiskError::SyncFailed { path: path.to_owned(), what, source }
}

#[derive(Clone, Copy)]
pub(super) enum Node {
    File(FileId),
    Dir(DirId),
}

#[derive(Clone)]
pub(super) enum NameChange {
    Put(String, Node),
    Remove(String),
    /// A pending rename, which records the file itself as well as its old and new names. With only the names, a rename
    /// that survives a crash could move a different file that previously had the old name.
    Rename(String, String, Node),
}

type Names = BTreeMap<String, Node>;

/// A directory's entries, tracking both the durable state and the state that the running system sees.
#[derive(Clone, Default)]
pub(super) struct Directory {
    synced: Names,
    pending: Vec<NameChange>,
    now: Names,
}

impl Directory {
    pub(super) fn now(&self) -> &Names {
        &self.now
    }

    pub(super) fn change(&mut self, change: NameChange) {
        apply(&mut self.now, &change);
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            apply(&mut self.synced, &change);
        }
    }

    /// Simulates a failed sync. The running system still sees the pending changes, but they will never become durable.
    pub(super) fn lose_pending(&mut self) {
        self.pending.clear();
    }

    /// Simulates a power loss that preserves none, a prefix or an arbitrary subset of the pending directory changes.
    /// Renames are atomic.
    pub(super) fn after_power_loss(mut self, random: &mut Rng) -> Self {
        let survives = match random.usize(..3) {
            0 => 0,
            1 => random.usize(..self.pending.len() + 1),
            _ => usize::MAX,
        };
        for (number, change) in self.pending.drain(..).enumerate() {
            if number < survives && (survives != usize::MAX || random.bool()) {
                apply(&mut self.synced, &change);
            }
        }
        Self { now: self.synced.clone(), ..self }
    }
}

fn apply(names: &mut Names, change: &NameChange) {
    match change {
        NameChange::Put(name, node) => {
            names.insert(name.clone(), *node);
        }
        NameChange::Remove(name) => {
            names.remove(name);
        }
        NameChange::Rename(from, to, node) => {
            names.remove(from);
            names.insert(to.clone(), *node);
        }
    }
}
