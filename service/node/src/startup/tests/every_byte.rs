//! Modifies every file that startup reads, at every offset. Either startup must fail without changing anything, or the
//! byte must be listed here as insignificant. Acknowledged writes must never be lost.

use std::{
    collections::BTreeSet,
    ops::Range,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use disk::{Disk, SimDisk};

use super::simulated::{Clients, LEDGER, Node, STATE, SimulatedProcessFailure, Write, files, for_all, one_in};

/// Files up to this length are modified at every byte. Longer files are modified around each frame boundary and at some
/// offsets in between.
const SMALL: usize = 4096;
/// Number of offsets between frame boundaries at which a long file is modified.
const SPREAD: usize = 80;

const WRITES: [Write; 12] = [
    ("a", |write| write),
    ("b", |write| write.with_chunk_after()),
    ("c", |write| write),
    ("d", |write| write),
    ("e", |write| write),
    ("f", |write| write),
    ("g", |write| write),
    ("h", |write| write),
    ("i", |write| write),
    ("j", |write| write),
    ("k", |write| write),
    ("l", |write| write),
];

static NODE: LazyLock<Node> = LazyLock::new(Node::new);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// Flips the lowest bit of the byte at this offset.
    Flip(usize),
    /// Truncates the file at this offset.
    Cut(usize),
    Remove,
}

/// A file's content, with the Raft log frames that determine which of its bytes are significant.
struct File {
    path: PathBuf,
    bytes: Vec<u8>,
    frames: Vec<Frame>,
}

/// A frame in the Raft log.
struct Frame {
    place: Range<usize>,
    /// Whether the frame contains transactions.
    is_batch: bool,
}

impl File {
    fn read(disk: &SimDisk, path: PathBuf) -> Self {
        let bytes = disk.read(&path).unwrap();
        let is_segment = path.extension().is_some_and(|end| end == "log");
        let frames = if is_segment { frames(&bytes) } else { Vec::new() };
        Self { path, bytes, frames }
    }

    fn name(&self) -> &str {
        self.path.file_name().unwrap().to_str().unwrap()
    }

    fn changes(&self) -> Vec<Change> {
        let places: BTreeSet<usize> = if self.bytes.len() <= SMALL {
            (0..self.bytes.len()).collect()
        } else {
            let edges = self.frames.iter().flat_map(|frame| [frame.place.start, frame.place.end]);
            let around = edges.flat_map(|edge| edge.saturating_sub(3)..edge + 60);
            let ends = (0..64).chain(self.bytes.len() - 64..self.bytes.len());
            let between = (0..self.bytes.len()).step_by(self.bytes.len() / SPREAD);
            around.chain(ends).chain(between).filter(|at| *at < self.bytes.len()).collect()
        };
        let flips = places.iter().map(|at| Change::Flip(*at));
        let changes = flips.chain(places.iter().map(|at| Change::Cut(*at)));
        changes.step_by(one_in(32)).chain([Change::Remove]).collect()
    }

    /// Returns the reason why a change to this file is harmless, or `None` if startup must detect it.
    fn harmless_reason(&self, change: Change, is_last: bool) -> Option<&'static str> {
        let name = self.name();
        let directory = self.path.parent().unwrap();
        if name == "lock" {
            return Some("the lock has no content");
        }
        if name.ends_with(".tmp") || name.ends_with(".new") {
            return Some("an unfinished file");
        }
        if directory.ends_with("index") {
            return Some("index files are rebuilt");
        }
        if directory == Path::new(LEDGER) && !name.ends_with(".committed") {
            let is_zero = |at: usize| self.bytes[at] ^ 1 == 0;
            let blank = !matches!(change, Change::Flip(at) if !is_zero(at));
            return blank.then_some("the rest of the open chunk is read from the raft log");
        }
        let end = self.frames.last()?.place.end;
        match change {
            Change::Cut(at) if at >= end => Some("a segment is longer than its frames"),
            Change::Flip(at) if at >= end && is_last => Some("after the last frame of the raft log"),
            // Only the last frame can have been cut short by an interrupted write.
            Change::Cut(at) if is_last => self.is_behind_transactions(at),
            Change::Flip(at) if is_last && at >= self.frames.last()?.place.start => self.is_behind_transactions(at),
            _ => None,
        }
    }

    fn is_behind_transactions(&self, at: usize) -> Option<&'static str> {
        let batch = self.frames.iter().rev().find(|frame| frame.is_batch)?;
        (at >= batch.place.end).then_some("frames without transactions at the end of the raft log")
    }
}

/// Splits a Raft log segment into its frames.
fn frames(bytes: &[u8]) -> Vec<Frame> {
    let mut at = 16;
    let mut frames = Vec::new();
    while bytes[at..].starts_with(b"cgsF") {
        let length = u32::from_le_bytes(bytes[at + 4..at + 8].try_into().unwrap()) as usize;
        let place = at..at + 56 + length + 36;
        at = place.end;
        frames.push(Frame { is_batch: bytes[place.start + 56] == 3, place });
    }
    frames
}

/// Builds a disk with every kind of file. Two processes have written to it, and a third lost power before its first
/// write.
fn scene() -> (SimDisk, Clients) {
    let disk = SimDisk::new();
    let mut clients = Clients::default();
    NODE.run_process(&disk, &mut clients, &WRITES).unwrap();
    let disk = disk.restart();
    NODE.run_process(&disk, &mut clients, &[("m", |write| write)]).unwrap();
    let disk = disk.restart();
    let attempt = disk.copy();
    NODE.run_process(&attempt, &mut clients.clone(), &[]).unwrap();
    let frame = attempt.trace().iter().rposition(|(what, _)| *what == "frame of the raft log").unwrap();
    disk.fail_after(frame as u64 - 1);
    NODE.run_process(&disk, &mut clients, &[]).unwrap_err();
    let disk = disk.restart();
    for unfinished in ["covered.tmp", "log/segment-0000000000000099.log.new"] {
        disk.create_new(&Path::new(STATE).join(unfinished)).unwrap().append(b"half of it").unwrap();
    }
    (disk, clients)
}

fn apply(disk: &SimDisk, file: &File, change: Change) {
    let mut open = disk.open(&file.path).unwrap();
    match change {
        Change::Flip(at) => open.write_at(at as u64, &[file.bytes[at] ^ 1]).unwrap(),
        Change::Cut(at) => open.set_len(at as u64).unwrap(),
        Change::Remove => disk.remove(&file.path).unwrap(),
    }
}

/// Starts the node after applying `change` to a file. Returns `None` if startup is rejected, and otherwise the reason
/// why the change is harmless.
fn start(
    scene: &(SimDisk, Clients),
    file: &File,
    change: Change,
    is_last: bool,
) -> Result<Option<&'static str>, String> {
    let disk = scene.0.copy();
    apply(&disk, file, change);
    let disk = disk.restart();
    let listed = file.harmless_reason(change, is_last);
    let what = format!("{}: {change:?} of {}", file.path.display(), file.bytes.len());
    match (NODE.run_process(&disk, &mut scene.1.clone(), &[]), listed) {
        (Ok(()), Some(listed)) => Ok(Some(listed)),
        (Ok(()), None) => Err(format!("{what} is accepted")),
        (Err(SimulatedProcessFailure::Lost(lost)), _) => Err(format!("{what}: {lost}")),
        (Err(SimulatedProcessFailure::Stopped(why)), Some(listed)) => {
            Err(format!("{what} is refused, though it says nothing ({listed}): {why}"))
        }
        (Err(SimulatedProcessFailure::Stopped(why)), None) => {
            let is_change = |action: &str| ["create", "write to", "rename", "remove", "resize"].contains(&action);
            match disk.trace().into_iter().find(|(action, _)| is_change(action)) {
                Some(changed) => Err(format!("{what} is refused, and yet: {changed:?}. {why}")),
                None => Ok(None),
            }
        }
    }
}

#[test]
fn startup_detects_every_modified_byte_unless_listed_as_harmless() {
    let scene = scene();
    let read =
        |directory: &str| files(&scene.0, Path::new(directory)).into_iter().map(|path| File::read(&scene.0, path));
    let files: Vec<_> = read(LEDGER).chain(read(STATE)).collect();
    let last = files.iter().filter(|file| !file.frames.is_empty()).map(|file| &file.path).max().unwrap();
    let all: Vec<_> =
        files.iter().flat_map(|file| file.changes().into_iter().map(move |change| (file, change))).collect();
    println!("{} changes of {} files", all.len(), files.len());
    let results = for_all(&all, |(file, change)| start(&scene, file, *change, file.path == *last));
    let wrong: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    assert!(wrong.is_empty(), "{} of {}: {:#?}", wrong.len(), all.len(), &wrong[..wrong.len().min(60)]);
    let listed: BTreeSet<_> = results.iter().filter_map(|result| *result.as_ref().unwrap()).collect();
    assert_eq!(listed.len(), 7, "{listed:?}");
}

/// The last entry of a completed ledger chunk is a special case, because no signature covers it and the Raft log has no
/// copy of it.
#[test]
fn modified_last_entry_of_completed_chunk_is_detected() {
    let disk = SimDisk::new();
    let mut clients = Clients::default();
    NODE.run_until_log_is_truncated(&disk, &mut clients, &[("a", |write| write.with_chunk_after())]);
    let scene = (disk.restart(), clients);
    let file = File::read(&scene.0, files(&scene.0, Path::new(LEDGER)).pop().unwrap());
    // The chunk's position table follows the entries. An entry's header, GCM tag, IV and length field take 44 bytes.
    let last = u32::from_le_bytes(*file.bytes.last_chunk().unwrap()) as usize;
    let changes: Vec<_> = (last..last + 44).map(Change::Flip).collect();
    let results = for_all(&changes, |change| start(&scene, &file, *change, false));
    let wrong: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(NODE.run_process(&scene.0, &mut scene.1.clone(), &[]).is_ok(), "as it was, it is accepted");
}
