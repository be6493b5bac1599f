//! Fuzz target for Raft log segments.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::{Disk, SimDisk};
use replication::log::{LogEntry, LogError, LogOptions, RecoveryReport, SegmentLog};

const DIRECTORY: &str = "/log";
const KEY: [u8; 32] = [7; 32];
/// Maximum segment size for the logs under test, in bytes.
const SEGMENT: u64 = 4096;

/// Uses the input as a segment file, and as a sequence of frame bodies that are each preceded by a two-byte length.
/// Also flips one bit in the segment built from those frames.
///
/// # Panics
/// Panics if an opened log is malformed or differs when reopened, or if a modified frame is accepted.
pub fn run(data: &[u8]) {
    let _ = open_twice(data);
    let frames = frames(data);
    let file = frames.concat();
    if open_twice(&file).is_err() {
        return;
    }
    let mut changed = file;
    let at = data.iter().fold(0, |sum: usize, byte| sum.wrapping_mul(31) + usize::from(*byte)) % changed.len();
    changed[at] ^= 1 << (at % 8);
    if let Ok(after) = open_twice(&changed) {
        assert!(truncated_logs(&frames).any(|entries| entries == after), "a changed frame was taken, at {at}");
    }
}

/// Returns the log contents that remain when frames are cut off the end, one at a time.
fn truncated_logs(frames: &[Vec<u8>]) -> impl Iterator<Item = Vec<LogEntry>> {
    (1..=frames.len()).rev().filter_map(|count| open_twice(&frames[..count].concat()).ok())
}

/// Opens a single-segment log twice and returns its entries. The first open truncates any torn write left by a crash.
fn open_twice(file: &[u8]) -> Result<Vec<LogEntry>, LogError> {
    let disk = Arc::new(SimDisk::new());
    write(&disk, file);
    let (log, opened) = open(&disk)?;
    let entries: Vec<LogEntry> = log.entries().collect();
    check(&entries, &opened);
    drop(log);
    let (log, again) = open(&disk).expect("it was opened before");
    assert_eq!(again, RecoveryReport { torn_frame: None, ..opened });
    assert_eq!(log.entries().collect::<Vec<_>>(), entries);
    Ok(entries)
}

fn open(disk: &Arc<SimDisk>) -> Result<(SegmentLog, RecoveryReport), LogError> {
    let options = LogOptions { segment_bytes: SEGMENT, ..LogOptions::new(KEY) };
    SegmentLog::open(disk.clone(), PathBuf::from(DIRECTORY), options)
}

fn check(entries: &[LogEntry], opened: &RecoveryReport) {
    assert_eq!(entries.len(), opened.entries);
    let indexes: BTreeSet<u64> = entries.iter().map(|entry| entry.log_id.index).collect();
    assert_eq!(indexes.len(), entries.len(), "an index has one entry");
    if let (Some(first), Some(last)) = (indexes.first(), indexes.last()) {
        assert_eq!(last - first + 1, entries.len() as u64, "no index is missing");
        assert_eq!(opened.last.map(|last| last.index), Some(*last));
    }
}

fn write(disk: &SimDisk, file: &[u8]) {
    disk.create_dir(Path::new(DIRECTORY)).expect("a new directory");
    let path = Path::new(DIRECTORY).join("segment-0000000000000001.log");
    let mut opened = disk.create_new(&path).expect("a new file");
    opened.write_at(0, file).expect("room for a file");
}

/// Builds a segment header followed by a frame for each body, authenticated as the `replication::log` format requires.
/// Shares no code with the implementation under test.
fn frames(mut bodies: &[u8]) -> Vec<Vec<u8>> {
    let header_key = crypto::hmac_sha256(&KEY, b"cgs raft log header");
    let frame_key = crypto::hmac_sha256(&KEY, b"cgs raft log frame");
    let mut frames = vec![[b"cgs raft log".as_slice(), &1u32.to_le_bytes()].concat()];
    let mut number = 1u64;
    let mut before = [0; 32];
    while let Some((length, rest)) = bodies.split_first_chunk::<2>() {
        let (body, rest) = rest.split_at(usize::from(u16::from_le_bytes(*length)).min(rest.len()));
        let padded = (92 + body.len()).next_multiple_of(8) - 92;
        let length = u32::try_from(padded).expect("small").to_le_bytes();
        let head = [b"cgsF".as_slice(), &length, &number.to_le_bytes()].concat();
        let mut frame = [&head, &crypto::hmac_sha256(&header_key, &head)[..8], &before, body].concat();
        frame.resize(56 + padded, 0);
        before = crypto::hmac_sha256(&frame_key, &frame);
        frame.extend(before);
        frame.extend(crc32fast::hash(&frame).to_le_bytes());
        frames.push(frame);
        (bodies, number) = (rest, number + 1);
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corpus_contains_valid_logs() {
        let entries = |data: &[u8]| open_twice(&frames(data).concat()).expect("a log").len();
        assert_eq!(entries(include_bytes!("../corpus/segment/short")), 3);
        assert!(entries(include_bytes!("../corpus/segment/changes")) >= 1);
    }
}
