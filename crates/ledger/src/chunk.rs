//! Chunk files, which store the ledger in CCF's format.
//!
//! A chunk starts with an 8-byte header that holds the offset of the position table, followed by the entries back to
//! back. A complete chunk ends with the position table, which has one `u32` per entry.

mod reader;
mod writer;

pub use reader::{ChunkReader, Positioned, read_entry_at, strays, without_strays};
pub use writer::ChunkWriter;

use std::{fmt, str::FromStr};

use crate::LedgerError;

/// Size of the chunk header in bytes.
pub const CHUNK_HEADER_LEN: u64 = 8;

const PREFIX: &str = "ledger_";
const COMMITTED: &str = ".committed";
const RECOVERY: &str = ".recovery";
const IGNORED: &str = ".ignored";
/// Suffixes of files that CCF leaves in the ledger directory and never reads again. These are chunks that a CCF 1
/// recovery could not use, and copies of a chunk's committed prefix (CCF 7).
const UNUSED_SUFFIXES: [&str; 2] = [".corrupted", ".committed_prefix"];

/// The name of a chunk file: `ledger_<start>[-<end>][.committed][.recovery][.ignored]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkName {
    /// Seqno of the first entry.
    pub start: u64,
    /// Seqno of the last entry, or `None` while the chunk is being written.
    pub end: Option<u64>,
    /// Whether all entries are committed, so that the file no longer changes.
    pub committed: bool,
    /// Whether the file was written by a recovery that has not finished.
    pub recovery: bool,
    /// Whether the file is obsolete and must be skipped.
    pub ignored: bool,
}

impl ChunkName {
    /// Returns the name of a chunk that is being written: `ledger_<start>`.
    pub const fn open(start: u64) -> Self {
        Self { start, end: None, committed: false, recovery: false, ignored: false }
    }

    /// Returns the name of a complete and committed chunk: `ledger_<start>-<end>.committed`.
    pub const fn committed(start: u64, end: u64) -> Self {
        Self { start, end: Some(end), committed: true, recovery: false, ignored: false }
    }

    /// Returns whether a file name claims to be a chunk, meaning that it has the chunk prefix and none of CCF's
    /// unused-file suffixes. It is an error for such a name to be malformed.
    pub fn is_chunk(name: &str) -> bool {
        name.starts_with(PREFIX) && !UNUSED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
    }
}

impl fmt::Display for ChunkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.start)?;
        if let Some(end) = self.end {
            write!(f, "-{end}")?;
        }
        let suffixes = [(self.committed, COMMITTED), (self.recovery, RECOVERY), (self.ignored, IGNORED)];
        suffixes.into_iter().filter(|(set, _)| *set).try_for_each(|(_, suffix)| f.write_str(suffix))
    }
}

impl FromStr for ChunkName {
    type Err = LedgerError;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let malformed = || LedgerError::malformed("chunk file name", format!("{name:?}"));
        let rest = name.strip_prefix(PREFIX).ok_or_else(malformed)?;
        let (rest, ignored) = strip(rest, IGNORED);
        let (rest, recovery) = strip(rest, RECOVERY);
        let (rest, committed) = strip(rest, COMMITTED);
        let (start, end) = match rest.split_once('-') {
            Some((start, end)) => (start, Some(seqno(end).ok_or_else(malformed)?)),
            None => (rest, None),
        };
        let start = seqno(start).ok_or_else(malformed)?;
        if end.map_or(committed, |end| end < start) {
            return Err(malformed());
        }
        Ok(Self { start, end, committed, recovery, ignored })
    }
}

fn strip<'a>(name: &'a str, suffix: &str) -> (&'a str, bool) {
    name.strip_suffix(suffix).map_or((name, false), |rest| (rest, true))
}

/// Parses a positive decimal number without sign or leading zeros.
fn seqno(text: &str) -> Option<u64> {
    text.parse::<u64>().ok().filter(|number| *number > 0 && number.to_string() == text)
}

/// Options that select which chunk files make up a ledger.
#[derive(Debug, Clone, Copy, Default)]
pub struct Selection {
    /// Whether to include only committed chunks.
    pub committed_only: bool,
    /// Whether to include chunks from an unfinished recovery.
    pub recovery: bool,
}

/// Returns a ledger's chunks in order, given the names of all files in its directory. Other files, such as snapshots,
/// and `.ignored` chunks are skipped.
///
/// A chunk whose name has no end seqno may have successors, because CCF adds the end only when the chunk is committed,
/// which can be several chunks later. Missing transactions between such chunks are detected when the chunks are read.
///
/// # Errors
/// Fails if a chunk name is malformed, two files cover the same seqno, there is a gap after a chunk with an end seqno,
/// or a committed chunk follows a chunk without one.
pub fn sequence<'a>(
    names: impl IntoIterator<Item = &'a str>,
    selection: Selection,
) -> Result<Vec<ChunkName>, LedgerError> {
    let mut chunks = Vec::new();
    for name in names.into_iter().filter(|name| ChunkName::is_chunk(name)) {
        let chunk: ChunkName = name.parse()?;
        let wanted = chunk.committed || !selection.committed_only;
        if wanted && !chunk.ignored && (selection.recovery || !chunk.recovery) {
            chunks.push(chunk);
        }
    }
    chunks.sort();
    for (chunk, next) in chunks.iter().zip(chunks.iter().skip(1)) {
        let is_next = match chunk.end {
            Some(end) => end.checked_add(1) == Some(next.start),
            None => next.start > chunk.start && !next.committed,
        };
        if !is_next {
            let expected =
                chunk.end.map_or("an uncommitted chunk".into(), |end| format!("ledger_{}…", end.saturating_add(1)));
            return Err(LedgerError::differs("chunk", format!("{expected} after {chunk}"), next));
        }
    }
    Ok(chunks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunk_names_round_trip() {
        for name in [
            "ledger_1",
            "ledger_1-14",
            "ledger_1-14.committed",
            "ledger_15.recovery",
            "ledger_15-46.committed.recovery",
            "ledger_7.ignored",
            "ledger_7-8.recovery.ignored",
        ] {
            assert_eq!(name.parse::<ChunkName>().unwrap().to_string(), name);
        }
        assert_eq!(ChunkName::open(7).to_string(), "ledger_7");
        assert_eq!(ChunkName::committed(7, 9).to_string(), "ledger_7-9.committed");
    }

    #[test]
    fn malformed_chunk_names_are_rejected() {
        for name in [
            "",
            "ledger_",
            "ledger_0",
            "ledger_01",
            "ledger_+1",
            "ledger_1-",
            "ledger_2-1",
            "ledger_1.committed",
            "ledger_1-2-3",
            "ledger_1-2.commited",
            "ledger_1-2.committed.committed",
            "Ledger_1",
            "ledger_1-2.bak",
            "ledger_99999999999999999999",
        ] {
            assert!(name.parse::<ChunkName>().is_err(), "{name}");
        }
    }

    fn names(names: &[&str], selection: Selection) -> Result<Vec<String>, String> {
        let chunks = sequence(names.iter().copied(), selection).map_err(|error| error.to_string())?;
        Ok(chunks.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn chunk_sequence_must_be_contiguous() {
        let all = Selection::default();
        let files = ["ledger_10-11", "snapshot_9_10", "ledger_1-9.committed", "ledger_12", "ledger_3.ignored"];
        assert_eq!(names(&files, all).unwrap(), ["ledger_1-9.committed", "ledger_10-11", "ledger_12"]);
        let committed = Selection { committed_only: true, ..all };
        assert_eq!(names(&files, committed).unwrap(), ["ledger_1-9.committed"]);
        for bad in [
            ["ledger_1-9.committed", "ledger_11-12"],
            ["ledger_1-9.committed", "ledger_9-12"],
            ["ledger_1-9.committed", "ledger_1-9"],
            ["ledger_1", "ledger_2-3.committed"],
            ["ledger_1", "ledger_1-3"],
            ["ledger_1-9.committed", "ledger_10.tmp"],
        ] {
            assert!(names(&bad, all).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn uncommitted_chunks_have_no_end() {
        let files = [
            "ledger_1-9.committed",
            "ledger_20",
            "ledger_10",
            "ledger_10-12.corrupted",
            "ledger_20-22.committed_prefix",
        ];
        assert_eq!(names(&files, Selection::default()).unwrap(), ["ledger_1-9.committed", "ledger_10", "ledger_20"]);
    }

    #[test]
    fn recovery_chunks_are_opt_in() {
        let files = ["ledger_1-9.committed", "ledger_10.recovery"];
        assert_eq!(names(&files, Selection::default()).unwrap().len(), 1);
        assert_eq!(names(&files, Selection { recovery: true, committed_only: false }).unwrap().len(), 2);
    }
}
