//! Reads chunk files, and identifies stray files in a ledger directory.

use std::{
    io::{BufReader, Read, Seek, SeekFrom},
    ops::Range,
};

use super::{CHUNK_HEADER_LEN, ChunkName};
use crate::{
    LedgerError, Result,
    entry::{HEADER_LEN, Header},
};

/// The largest entry size, as declared in an entry's header, for which the whole buffer is allocated before reading.
/// For larger entries the buffer grows as bytes arrive, because the declared size is untrusted.
const MAX_TRUSTED_SIZE: usize = 1 << 20;

/// An entry and its position in a chunk file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Positioned {
    /// The seqno implied by the entry's position. The caller must compare it with the seqno stored in the entry.
    pub seqno: u64,
    /// The entry's byte offset in the file.
    pub offset: u64,
    /// The encoded entry.
    pub bytes: Vec<u8>,
}

/// Reads a chunk sequentially and checks its structure.
#[derive(Debug)]
pub struct ChunkReader<R> {
    name: ChunkName,
    reader: BufReader<R>,
    /// Offset of the next entry.
    at: u64,
    /// Offset at which the entries end.
    end: u64,
    /// The position table, if the chunk is complete.
    positions: Option<Vec<u32>>,
    next_seqno: u64,
}

impl<R: Read + Seek> ChunkReader<R> {
    /// Opens a chunk and reads its position table, if any. An open chunk may be shorter than its header if the node was
    /// killed while creating it.
    ///
    /// # Errors
    /// Fails if the position table lies outside the file, has a different length than the chunk name implies, or is
    /// missing although the name has an end seqno. Also fails on I/O errors.
    pub fn open(name: ChunkName, mut reader: R) -> Result<Self> {
        let io = |error| LedgerError::io(name, error);
        let len = reader.seek(SeekFrom::End(0)).map_err(io)?;
        reader.rewind().map_err(io)?;
        if len < CHUNK_HEADER_LEN && name.end.is_none() {
            return Ok(Self::over(name, reader, 0..len, None));
        }
        if len < CHUNK_HEADER_LEN {
            return Err(LedgerError::Truncated { field: "chunk header" });
        }
        let mut header = [0; 8];
        reader.read_exact(&mut header).map_err(io)?;
        let table = u64::from_le_bytes(header);
        let positions = if table == 0 { None } else { Some(read_positions(&mut reader, name, table, len)?) };
        check_positions(name, positions.as_deref())?;
        reader.seek(SeekFrom::Start(CHUNK_HEADER_LEN)).map_err(io)?;
        let end = if table == 0 { len } else { table };
        Ok(Self::over(name, reader, CHUNK_HEADER_LEN..end, positions))
    }

    fn over(name: ChunkName, reader: R, entries: Range<u64>, positions: Option<Vec<u32>>) -> Self {
        Self {
            name,
            reader: BufReader::with_capacity(1 << 16, reader),
            at: entries.start,
            end: entries.end,
            positions,
            next_seqno: name.start,
        }
    }

    /// Returns the name with which the chunk was opened.
    pub fn name(&self) -> ChunkName {
        self.name
    }

    /// Returns whether the chunk has a position table, which means that no more entries will be appended.
    pub fn is_complete(&self) -> bool {
        self.positions.is_some()
    }

    /// Returns the offset of the next entry. After the last entry, this is the offset at which an open chunk would
    /// continue.
    pub fn offset(&self) -> u64 {
        self.at
    }

    /// Returns the seqno of the next entry.
    pub(crate) fn next_seqno(&self) -> u64 {
        self.next_seqno
    }

    /// Reads the next entry, or returns `None` after the last entry.
    ///
    /// # Errors
    /// Returns [`LedgerError::IncompleteTail`] if an open chunk ends in the middle of an entry. Also fails if an
    /// entry's offset differs from the position table, if an entry runs past the end of the entry data, or on I/O
    /// errors.
    pub fn next_entry(&mut self) -> Result<Option<Positioned>> {
        let index = usize::try_from(self.next_seqno - self.name.start).unwrap_or(usize::MAX);
        let listed = self.positions.as_ref().map(|positions| positions.get(index).copied());
        if self.at == self.end {
            return match listed.flatten() {
                Some(position) => Err(LedgerError::differs(
                    "number of positions",
                    index,
                    format!("larger, with extra positions such as {position}"),
                )),
                None => Ok(None),
            };
        }
        if let Some(listed) = listed.filter(|listed| listed.map(u64::from) != Some(self.at)) {
            let got = listed.map_or("missing".to_owned(), |position| position.to_string());
            return Err(LedgerError::differs("entry offset in the position table", self.at, got));
        }
        let entry = Positioned { seqno: self.next_seqno, offset: self.at, bytes: self.read_entry()? };
        self.at += entry.bytes.len() as u64;
        self.next_seqno += 1;
        Ok(Some(entry))
    }

    fn read_entry(&mut self) -> Result<Vec<u8>> {
        let left = self.end - self.at;
        if left < HEADER_LEN as u64 {
            return Err(self.cut_off(left));
        }
        let io = |error| LedgerError::io(self.name, error);
        let mut header = [0; HEADER_LEN];
        self.reader.read_exact(&mut header).map_err(io)?;
        let size = Header::from_bytes(header)?.size;
        if size > left - HEADER_LEN as u64 {
            return Err(self.cut_off(left));
        }
        read_rest(&mut self.reader, header, size).map_err(io)
    }

    fn cut_off(&self, bytes: u64) -> LedgerError {
        match self.positions {
            Some(_) => LedgerError::Truncated { field: "entry (the position table follows)" },
            None => LedgerError::IncompleteTail { offset: self.at, bytes },
        }
    }
}

/// Reads the entry at a known offset, such as an offset taken from an index.
///
/// # Errors
/// Fails if there is no entry at `offset`, or on I/O errors.
pub fn read_entry_at(name: ChunkName, reader: &mut (impl Read + Seek), offset: u64) -> Result<Vec<u8>> {
    let io = |error| LedgerError::io(name, error);
    reader.seek(SeekFrom::Start(offset)).map_err(io)?;
    let mut header = [0; HEADER_LEN];
    reader.read_exact(&mut header).map_err(io)?;
    let size = Header::from_bytes(header)?.size;
    read_rest(reader, header, size).map_err(io)
}

/// Reads an entry's body after its header. For a large declared size, the buffer grows with the bytes actually read
/// instead of being allocated up front.
fn read_rest(reader: &mut impl Read, header: [u8; HEADER_LEN], size: u64) -> std::io::Result<Vec<u8>> {
    let expected = usize::try_from(size).unwrap_or(usize::MAX);
    if expected <= MAX_TRUSTED_SIZE {
        let mut bytes = vec![0; HEADER_LEN + expected];
        let (start, body) = bytes.split_at_mut(HEADER_LEN);
        start.copy_from_slice(&header);
        reader.read_exact(body)?;
        return Ok(bytes);
    }
    let mut bytes = Vec::with_capacity(MAX_TRUSTED_SIZE);
    bytes.extend_from_slice(&header);
    let read = reader.take(size).read_to_end(&mut bytes)?;
    if read as u64 == size { Ok(bytes) } else { Err(std::io::ErrorKind::UnexpectedEof.into()) }
}

fn read_positions(reader: &mut (impl Read + Seek), name: ChunkName, at: u64, len: u64) -> Result<Vec<u32>> {
    let io = |error| LedgerError::io(name, error);
    if at < CHUNK_HEADER_LEN || at > len || !(len - at).is_multiple_of(4) {
        let expected = format!("0, or an offset from 8 to {len} followed by a multiple of 4 bytes");
        return Err(LedgerError::differs("position table offset", expected, at));
    }
    reader.seek(SeekFrom::Start(at)).map_err(io)?;
    let mut bytes = Vec::new();
    reader.take(len - at).read_to_end(&mut bytes).map_err(io)?;
    let (positions, _) = bytes.as_chunks::<4>();
    Ok(positions.iter().map(|position| u32::from_le_bytes(*position)).collect())
}

fn check_positions(name: ChunkName, positions: Option<&[u32]>) -> Result {
    let Some(end) = name.end else { return Ok(()) };
    let expected = end - name.start + 1;
    match positions {
        Some(positions) if positions.len() as u64 == expected => Ok(()),
        Some(positions) => Err(LedgerError::differs("number of positions", expected, positions.len())),
        None => Err(LedgerError::differs("position table offset", "the offset for a complete chunk", 0)),
    }
}

/// Returns the names in a ledger directory that are not part of the ledger and can be ignored, such as copies and
/// backups of chunk files, editor and operating system leftovers, and `lost+found`.
///
/// An open chunk file whose transactions are also in a committed chunk is a stray, because it was restored from an
/// older copy. A malformed name whose seqno no chunk covers (`ledger_62.commited`) is not a stray. Such a file may be a
/// renamed part of the ledger, and [`sequence`](super::sequence) reports it.
pub fn strays<'a>(names: &[&'a str]) -> Vec<&'a str> {
    let chunks: Vec<ChunkName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    let is_stray = |name: &str| match name.parse::<ChunkName>() {
        Ok(chunk) => is_superseded(chunk, &chunks),
        Err(_) => seqno(name).is_none_or(|seqno| chunks.iter().any(|chunk| holds(*chunk, seqno))),
    };
    names.iter().copied().filter(|name| is_stray(name)).collect()
}

/// Returns the names in a ledger directory that are not [`strays`].
pub fn without_strays(names: &[String]) -> Vec<&str> {
    let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
    let strays = strays(&names);
    names.retain(|name| !strays.contains(name));
    names
}

/// Returns whether `chunk` is uncommitted and a committed chunk already contains its first transaction.
fn is_superseded(chunk: ChunkName, chunks: &[ChunkName]) -> bool {
    let is_left = !chunk.committed && !chunk.recovery && !chunk.ignored;
    is_left && chunks.iter().any(|other| other.committed && holds(*other, chunk.start))
}

/// Returns whether `chunk` contains transaction `seqno`, or is still being written and will contain it.
fn holds(chunk: ChunkName, seqno: u64) -> bool {
    !chunk.recovery && !chunk.ignored && chunk.start <= seqno && chunk.end.is_none_or(|end| seqno <= end)
}

/// Parses the leading number of a malformed chunk name.
fn seqno(name: &str) -> Option<u64> {
    let rest = name.strip_prefix(super::PREFIX)?;
    rest.split(|character: char| !character.is_ascii_digit()).next()?.parse().ok().filter(|seqno| *seqno > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::{Selection, sequence};

    const LEDGER: [&str; 3] = ["ledger_1-9.committed", "ledger_10-14.committed", "ledger_15"];

    #[test]
    fn copies_and_leftovers_are_strays() {
        for stray in [
            "lost+found",
            ".DS_Store",
            "Thumbs.db",
            "ledger_1-9 (copy).committed",
            "ledger_1-9 (1).committed",
            "ledger_1-9 copy.committed",
            "ledger_1-9.committed.bak",
            "ledger_10-14.committed~",
            "ledger_10-14.committed.orig",
            "ledger_15.swp",
            "ledger_15.bak",
            "ledger_20-30.committed.part",
            ".ledger_15.swp",
            ".ledger_10-14.committed.Xa81Jq",
            "ledger_notes.txt",
            "ledger_",
            "ledger_0.bak",
            "ledger_99999999999999999999",
            // These are strays: uncommitted chunks, restored from an older copy of the directory, whose transactions a
            // committed chunk already contains.
            "ledger_1",
            "ledger_10",
            "ledger_10-12",
        ] {
            let names = [&LEDGER[..], &[stray]].concat();
            assert_eq!(strays(&names), [stray]);
        }
        assert!(strays(&LEDGER).is_empty());
    }

    #[test]
    fn renamed_ledger_files_are_not_strays() {
        for (missing, renamed) in
            [(0, "ledger_1-9.commited"), (1, "ledger_10-14.committed.bak"), (1, "ledger_10-14 (copy)")]
        {
            let mut names = LEDGER.to_vec();
            names[missing] = renamed;
            assert!(strays(&names).is_empty(), "{renamed}");
            assert!(sequence(names, Selection::default()).is_err());
        }
        assert!(strays(&["ledger_62.commited", "ledger_1-61.committed"]).is_empty());
        // Regular, recovery and ignored chunk files are not strays.
        assert!(strays(&["ledger_1-9.committed", "ledger_5.recovery", "ledger_3.ignored"]).is_empty());
    }
}
