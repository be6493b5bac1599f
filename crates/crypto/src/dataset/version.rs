use std::{
    fmt,
    io::{self, BufReader, Read, Seek, SeekFrom, Write},
    sync::Arc,
};

use base64::prelude::*;
use serde_json::{Value, json};

use crate::{Digest, Hasher};

/// Minimum chunk size, in bytes.
const MIN_CHUNK_SIZE: u64 = 1 << 20;

/// Maximum chunk size, in bytes. A reader holds one chunk in memory, and the grant's author chooses the size.
const MAX_CHUNK_SIZE: u64 = 256 << 20;

/// Maximum number of chunks into which a file is split for hashing. Larger files use larger chunks. The digests then
/// fill less than half of a secret's 25,600 characters, which leaves room for the keys and the owner's CAs.
const MAX_CHUNKS: u64 = 256;

/// Number of bytes that are hashed at a time, so that a download can continue while a chunk is being hashed.
const HASH_STEP: u64 = 256 << 10;

const READ_BUFFER_BYTES: usize = 256 << 10;

/// Domain separation prefix for the root digest.
const ROOT_PREFIX: &[u8] = b"cgs data version 1";

const DIGEST_LEN: usize = 32;

/// Identifies one encrypted file by the digests of its chunks, so that each chunk can be verified before a workload
/// reads it.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("DataVersion({})", hex::encode(self.root()))]
pub struct DataVersion {
    length: u64,
    piece: u64,
    digests: Vec<Digest>,
}

/// Describes how a file differs from the granted version. It is returned inside an [`io::Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExchangedData {
    /// The file's length differs from the granted version.
    #[error("the file is {found} bytes long, but the granted version is {granted} bytes long")]
    Length {
        /// The file's actual length, in bytes.
        found: u64,
        /// The granted version's length, in bytes.
        granted: u64,
    },
    /// The chunk that starts at this byte offset differs from the granted version.
    #[error("the file differs from the granted version, starting at byte {0}")]
    Piece(u64),
}

impl From<ExchangedData> for io::Error {
    fn from(why: ExchangedData) -> Self {
        Self::new(io::ErrorKind::InvalidData, why)
    }
}

impl DataVersion {
    /// Computes the version of a file that is `length` bytes long.
    ///
    /// # Errors
    /// Fails if the file is too large, reading fails or the file's actual length differs from `length`.
    pub fn of(file: impl Read, length: u64) -> io::Result<Self> {
        if !Self::supports(length) {
            let limit = (MAX_CHUNKS * MAX_CHUNK_SIZE) >> 30;
            let why =
                format!("one granted file can have at most {limit} GiB. Split the data, and provide it as a directory");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
        }
        let mut hasher = VersionHasher::new(io::sink(), length);
        // One more byte is enough to notice that the file has grown.
        let mut file = BufReader::with_capacity(READ_BUFFER_BYTES, file.take(length + 1));
        io::copy(&mut file, &mut hasher)?;
        let version = hasher.finish().filter(|version| version.length == length);
        version.ok_or_else(|| io::Error::other("the file changed while it was being read"))
    }

    /// Returns whether a file of `length` bytes is small enough to have a version.
    pub fn supports(length: u64) -> bool {
        length <= MAX_CHUNKS * MAX_CHUNK_SIZE
    }

    /// Returns the file's length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the offset up to which the file must be read to verify its bytes before `end`.
    pub fn end_of_chunk(&self, end: u64) -> u64 {
        end.next_multiple_of(self.piece).min(self.length)
    }

    /// Returns a single digest that identifies this version of the file. It covers the file length, the chunk size and
    /// every chunk digest.
    pub fn root(&self) -> Digest {
        let mut hasher = Hasher::default();
        hasher.update(ROOT_PREFIX);
        for number in [self.length, self.piece] {
            hasher.update(&number.to_be_bytes());
        }
        for digest in &self.digests {
            hasher.update(digest);
        }
        hasher.finish()
    }

    pub(super) fn to_json(&self) -> Value {
        json!({ "length": self.length, "piece": self.piece, "digests": BASE64_STANDARD.encode(self.digests.concat()) })
    }

    pub(super) fn from_json(value: &Value) -> Option<Self> {
        let length = value.get("length")?.as_u64()?;
        let piece = value.get("piece")?.as_u64()?;
        let digests = BASE64_STANDARD.decode(value.get("digests")?.as_str()?).ok()?;
        let (digests, rest) = digests.as_chunks::<DIGEST_LEN>();
        let is_allowed = (MIN_CHUNK_SIZE..=MAX_CHUNK_SIZE).contains(&piece);
        let is_whole = is_allowed && rest.is_empty() && digests.len() as u64 == length.div_ceil(piece);
        is_whole.then(|| Self { length, piece, digests: digests.to_vec() })
    }
}

/// A writer that computes the [`DataVersion`] of the bytes that pass through it.
#[derive(Debug)]
pub struct VersionHasher<W> {
    output: W,
    version: DataVersion,
    chunk: Hasher,
}

impl<W> VersionHasher<W> {
    /// Wraps `output`. The chunk size depends on the file's length, so it is chosen from `expected_length`.
    pub fn new(output: W, expected_length: u64) -> Self {
        let version =
            DataVersion { length: 0, piece: chunk_size_for(expected_length).min(MAX_CHUNK_SIZE), digests: Vec::new() };
        Self { output, version, chunk: Hasher::default() }
    }

    /// Returns the version of the written bytes, or `None` if their length needs another chunk size than expected.
    pub fn finish(mut self) -> Option<DataVersion> {
        if !self.version.length.is_multiple_of(self.version.piece) {
            self.version.digests.push(self.chunk.finish());
        }
        (chunk_size_for(self.version.length) == self.version.piece).then_some(self.version)
    }
}

impl<W: Write> Write for VersionHasher<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let DataVersion { length, piece, digests } = &mut self.version;
        let room = usize::try_from(*piece - *length % *piece).unwrap_or(usize::MAX);
        let written = self.output.write(bytes.get(..room).unwrap_or(bytes))?;
        // With more chunks than this, `finish` returns no version.
        if (digests.len() as u64) < MAX_CHUNKS {
            self.chunk.update(bytes.get(..written).unwrap_or_default());
            if written == room {
                digests.push(std::mem::take(&mut self.chunk).finish());
            }
        }
        *length += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Returns the chunk size for a file of `length` bytes.
fn chunk_size_for(length: u64) -> u64 {
    length.div_ceil(MAX_CHUNKS).next_power_of_two().max(MIN_CHUNK_SIZE)
}

/// Keeps one file's verified chunks for its other readers.
pub trait ChunkCache: fmt::Debug + Send + Sync {
    /// Returns the chunk `number`, which has at most `size` bytes. Calls `load` unless the chunk is cached.
    ///
    /// # Errors
    /// Returns the error of `load`.
    fn get(&self, number: u64, size: u64, load: &mut dyn FnMut() -> io::Result<Vec<u8>>) -> io::Result<Arc<Vec<u8>>>;
}

/// A reader that verifies a file against a [`DataVersion`], holding one chunk in memory at a time.
#[derive(Debug)]
pub struct VersionedFile<R> {
    file: R,
    version: Arc<DataVersion>,
    position: u64,
    /// Index of the chunk that is currently in memory.
    present: Option<u64>,
    piece: Arc<Vec<u8>>,
    cache: Option<Arc<dyn ChunkCache>>,
}

impl<R: Read + Seek> VersionedFile<R> {
    /// Wraps a file that is `length` bytes long.
    ///
    /// # Errors
    /// Returns [`ExchangedData`] if `length` does not match the version.
    pub fn new(file: R, length: u64, version: Arc<DataVersion>) -> io::Result<Self> {
        if length != version.length {
            let granted = version.length;
            return Err(ExchangedData::Length { found: length, granted }.into());
        }
        Ok(Self { file, version, position: 0, present: None, piece: Arc::default(), cache: None })
    }

    /// Shares the verified chunks with the other readers of the same file.
    #[must_use]
    pub fn with_cache(self, cache: Arc<dyn ChunkCache>) -> Self {
        Self { cache: Some(cache), ..self }
    }

    /// Reads and verifies the chunk with index `number`, unless it is already in memory.
    fn load(&mut self, number: u64) -> io::Result<()> {
        if self.present == Some(number) {
            return Ok(());
        }
        self.present = None;
        self.piece = Arc::default();
        self.piece = match self.cache.clone() {
            Some(cache) => cache.get(number, self.version.piece, &mut || self.read_verified(number))?,
            None => Arc::new(self.read_verified(number)?),
        };
        self.present = Some(number);
        Ok(())
    }

    fn read_verified(&mut self, number: u64) -> io::Result<Vec<u8>> {
        let start = number * self.version.piece;
        self.file.seek(SeekFrom::Start(start))?;
        let size = self.version.end_of_chunk(start + 1) - start;
        let mut piece = Vec::with_capacity(usize::try_from(size).unwrap_or_default());
        let mut chunk = self.file.by_ref().take(self.version.piece);
        let mut hasher = Hasher::default();
        loop {
            let hashed = piece.len();
            if chunk.by_ref().take(HASH_STEP).read_to_end(&mut piece)? == 0 {
                break;
            }
            hasher.update(piece.get(hashed..).unwrap_or_default());
        }
        let expected = usize::try_from(number).ok().and_then(|at| self.version.digests.get(at));
        if expected != Some(&hasher.finish()) {
            return Err(ExchangedData::Piece(start).into());
        }
        Ok(piece)
    }
}

impl<R: Read + Seek> Read for VersionedFile<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.version.length || to.is_empty() {
            return Ok(0);
        }
        self.load(self.position / self.version.piece)?;
        let passed = usize::try_from(self.position % self.version.piece).unwrap_or(usize::MAX);
        let read = self.piece.get(passed..).unwrap_or_default().read(to)?;
        self.position += read as u64;
        Ok(read)
    }
}

impl<R> Seek for VersionedFile<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.version.length.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    const CHUNK_SIZE: usize = MIN_CHUNK_SIZE as usize;

    fn data(length: usize) -> Vec<u8> {
        (0..251).cycle().take(length).collect()
    }

    fn open_versioned(file: &[u8], version: &DataVersion) -> io::Result<VersionedFile<Cursor<Vec<u8>>>> {
        let length = file.len() as u64;
        VersionedFile::new(Cursor::new(file.to_vec()), length, Arc::new(version.clone()))
    }

    #[test]
    fn versioned_file_reads_from_any_offset() {
        for length in [0, 1, CHUNK_SIZE, CHUNK_SIZE + 1, 3 * CHUNK_SIZE + 5] {
            let file = data(length);
            let version = DataVersion::of(&*file, length as u64).unwrap();
            let digests: Vec<Digest> = file.chunks(CHUNK_SIZE).map(crate::sha256).collect();
            assert_eq!(version.digests, digests);
            assert_eq!(DataVersion::from_json(&version.to_json()), Some(version.clone()));
            let mut reader = open_versioned(&file, &version).unwrap();
            for from in [0, length / 2, length] {
                reader.seek(SeekFrom::Start(from as u64)).unwrap();
                let mut rest = Vec::new();
                reader.read_to_end(&mut rest).unwrap();
                assert!(rest == file[from..], "{length} from {from}");
            }
        }
    }

    #[test]
    fn modified_chunk_is_rejected_before_its_data_is_returned() {
        let file = data(2 * CHUNK_SIZE + 5);
        let version = DataVersion::of(&*file, file.len() as u64).unwrap();
        let mut changed = file.clone();
        changed[CHUNK_SIZE + 7] ^= 1;
        assert_ne!(DataVersion::of(&*changed, file.len() as u64).unwrap().root(), version.root());
        let mut reader = open_versioned(&changed, &version).unwrap();
        let mut before = vec![0; CHUNK_SIZE];
        reader.read_exact(&mut before).unwrap();
        let why = reader.read(&mut [0]).unwrap_err();
        assert!(why.to_string().contains("at byte 1048576"), "{why}");
        let why = open_versioned(&file[1..], &version).unwrap_err();
        assert!(why.get_ref().is_some_and(|why| why.is::<ExchangedData>()), "{why}");
    }

    #[test]
    fn largest_version_fits_in_a_secret_and_larger_chunks_are_refused() {
        let version = |piece: u64| DataVersion {
            length: MAX_CHUNKS * piece,
            piece,
            digests: vec![Digest::default(); MAX_CHUNKS as usize],
        };
        let largest = version(MAX_CHUNK_SIZE);
        assert!(largest.to_json().to_string().len() < 25_600 / 2);
        assert_eq!(DataVersion::from_json(&largest.to_json()).as_ref(), Some(&largest));
        for piece in [0, 2 * MAX_CHUNK_SIZE] {
            assert_eq!(DataVersion::from_json(&version(piece).to_json()), None);
        }
        let why = DataVersion::of(io::empty(), largest.length + 1).unwrap_err();
        assert_eq!(why.kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn hasher_returns_a_version_only_with_the_chunk_size_of_the_actual_length() {
        let file = data(CHUNK_SIZE + 5);
        let version = DataVersion::of(&*file, file.len() as u64).unwrap();
        for (expected_length, expected) in [(0, Some(version)), (1 << 30, None), (u64::MAX, None)] {
            let mut copy = Vec::new();
            let mut hasher = VersionHasher::new(&mut copy, expected_length);
            file.chunks(70_001).for_each(|part| hasher.write_all(part).unwrap());
            assert_eq!(hasher.finish(), expected);
            assert!(copy == file);
        }
        for wrong_length in [file.len() - 1, file.len() + 1] {
            assert!(DataVersion::of(&*file, wrong_length as u64).is_err());
        }
    }

    #[test]
    fn chunk_count_is_bounded_for_large_files() {
        assert_eq!(chunk_size_for(5), MIN_CHUNK_SIZE);
        assert_eq!(chunk_size_for(MAX_CHUNKS * MIN_CHUNK_SIZE), MIN_CHUNK_SIZE);
        for length in [MAX_CHUNKS * MIN_CHUNK_SIZE + 1, 1 << 40, 3 << 45] {
            assert!(length.div_ceil(chunk_size_for(length)) <= MAX_CHUNKS, "{length}");
        }
    }
}
