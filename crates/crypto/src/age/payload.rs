use std::{
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write},
    sync::Arc,
};

use aws_lc_rs::aead::{Aad, LessSafeKey, Nonce};
use zeroize::Zeroizing;

use super::{AgeError, Identity, Recipient, header};
use crate::{CryptoError, hkdf_sha256, random_bytes};

/// Plaintext length of a full chunk, in bytes.
const CHUNK_LEN: usize = 64 << 10;
const TAG_LEN: usize = 16;
const NONCE_LEN: usize = 16;
/// Length of a file ID, in bytes.
const FILE_ID_LEN: usize = 16;

/// Length of a header with one X25519 stanza and no label, in bytes.
const SINGLE_HEADER_LEN: usize = 168;

/// Returns the length of the file that [`Encryptor::new`] writes for one recipient and `content` bytes.
pub fn encrypted_length(content: u64) -> u64 {
    let tags = content.div_ceil(CHUNK_LEN as u64).max(1) * TAG_LEN as u64;
    content.saturating_add(tags + (SINGLE_HEADER_LEN + NONCE_LEN) as u64)
}

/// A writer that encrypts its input as an age file. The file is incomplete until [`Self::finish`] is called.
pub struct Encryptor<W> {
    output: W,
    chunks: ChunkCipher,
    /// Buffered plaintext of the current chunk. It is not encrypted until it is known whether this is the file's final
    /// chunk.
    buffer: Zeroizing<Vec<u8>>,
}

impl<W: Write> Encryptor<W> {
    /// Starts a file that each of `recipients` can decrypt.
    ///
    /// # Errors
    /// Propagates errors from the writer. Returns [`AgeError::Crypto`] if the operating system's random number
    /// generator fails.
    pub fn new(recipients: &[Recipient], output: W) -> Result<Self, AgeError> {
        Self::begin(recipients, None, output)
    }

    /// Like [`Self::new`], but adds an encrypted label that only the recipients can read. Other age tools ignore the
    /// label.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::new`], or if the label exceeds 4 KiB.
    pub fn labelled(recipients: &[Recipient], label: &[u8], output: W) -> Result<Self, AgeError> {
        Self::begin(recipients, Some(label), output)
    }

    fn begin(recipients: &[Recipient], label: Option<&[u8]>, mut output: W) -> Result<Self, AgeError> {
        let key = Zeroizing::new(random_bytes()?);
        let nonce: [u8; NONCE_LEN] = random_bytes()?;
        output.write_all(&header::write(&key, recipients, label)?)?;
        output.write_all(&nonce)?;
        let buffer = Zeroizing::new(Vec::with_capacity(CHUNK_LEN));
        Ok(Self { output, chunks: ChunkCipher::new(&key, &nonce)?, buffer })
    }

    /// Writes the final chunk and returns the underlying writer.
    pub fn finish(mut self) -> io::Result<W> {
        self.seal(true)?;
        self.output.flush()?;
        Ok(self.output)
    }

    fn seal(&mut self, is_last: bool) -> io::Result<()> {
        let nonce = self.chunks.next(is_last).map_err(AgeError::from)?;
        let tag = self.chunks.key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut self.buffer);
        let tag = tag.map_err(|_| AgeError::from(CryptoError::Encryption))?;
        self.output.write_all(&self.buffer)?;
        self.output.write_all(tag.as_ref())?;
        self.buffer.clear();
        Ok(())
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == CHUNK_LEN && !data.is_empty() {
            self.seal(false)?;
        }
        let part = data.get(..data.len().min(CHUNK_LEN - self.buffer.len())).unwrap_or_default();
        self.buffer.extend_from_slice(part);
        Ok(part.len())
    }

    /// Does nothing. A partial chunk cannot be written early, because the age format requires every chunk except the
    /// last to be full.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

opaque!(Encryptor<W>);

/// A reader that decrypts an age file.
///
/// All returned data is authenticated, but the file is only known to be complete once a read returns 0 bytes. After an
/// error, discard everything read so far. Every later read fails too.
pub struct Decryptor<R> {
    input: BufReader<R>,
    chunks: ChunkCipher,
    /// File offset of the first chunk.
    start: u64,
    /// Index of the final chunk, if the file length is known.
    last: Option<u64>,
    /// The plaintext length on which the caller relies, if any.
    length: Option<u64>,
    label: Option<Vec<u8>>,
    id: [u8; FILE_ID_LEN],
    /// Plaintext of the current chunk.
    buffer: Zeroizing<Vec<u8>>,
    /// Number of bytes of the current chunk already returned to the caller.
    passed: usize,
    /// Plaintext offset of the current chunk.
    before: u64,
    is_last: bool,
    /// Whether a chunk could not be read or authenticated, so that `buffer` does not hold plaintext.
    has_failed: bool,
}

impl<R: Read> Decryptor<R> {
    /// Reads the header and the first chunk, so that a wrong key is detected immediately.
    ///
    /// # Errors
    /// Returns an [`AgeError`] that describes what is wrong with the file.
    pub fn new(identities: &[Identity], input: R) -> Result<Self, AgeError> {
        let mut input = BufReader::with_capacity(CHUNK_LEN, input);
        let header = header::read(&mut input, identities)?;
        let mut nonce = [0; NONCE_LEN];
        input.read_exact(&mut nonce).map_err(|why| match why.kind() {
            io::ErrorKind::UnexpectedEof => AgeError::Truncated,
            _ => AgeError::Io(why),
        })?;
        let mut this = Self {
            input,
            chunks: ChunkCipher::new(&header.key, &nonce)?,
            start: header.length + NONCE_LEN as u64,
            last: None,
            length: None,
            id: *hkdf_sha256(&*header.key, &nonce, b"cgs-id")?.first_chunk().unwrap_or(&[0; FILE_ID_LEN]),
            label: header.label,
            buffer: Zeroizing::new(Vec::with_capacity(CHUNK_LEN + TAG_LEN)),
            passed: 0,
            before: 0,
            is_last: false,
            has_failed: false,
        };
        this.decrypt_next_chunk()?;
        Ok(this)
    }

    /// Returns the plaintext length for an encrypted file of `file` bytes, or `None` if that is not a valid length for
    /// a complete file.
    pub fn content_length(&self, file: u64) -> Option<u64> {
        content_length(self.start, file)
    }

    /// Withholds the end of the plaintext unless it has exactly `length` bytes. A reader that stops at a length from
    /// untrusted storage needs this, because it would otherwise accept a prefix.
    ///
    /// # Errors
    /// Returns [`AgeError::Damaged`] if the first chunk already contradicts the length.
    pub fn expecting_length(mut self, length: Option<u64>) -> Result<Self, AgeError> {
        self.length = length;
        self.check_length().map(|()| self)
    }

    /// Returns the label that was attached during encryption, if any.
    pub fn label(&self) -> Option<&[u8]> {
        self.label.as_deref()
    }

    /// Returns a handle for random access to this file, whose encrypted length is `file` bytes. Returns `None` if that
    /// is not a valid length for a complete file.
    pub fn parts(&self, file: u64) -> Option<Parts> {
        Some(Parts {
            id: self.id,
            key: self.chunks.key.clone(),
            start: self.start,
            file,
            content: self.content_length(file)?,
        })
    }

    fn decrypt_next_chunk(&mut self) -> Result<(), AgeError> {
        self.before += self.buffer.len() as u64;
        self.buffer.clear();
        self.passed = 0;
        self.input.by_ref().take((CHUNK_LEN + TAG_LEN) as u64).read_to_end(&mut self.buffer)?;
        self.is_last = match self.last {
            Some(last) => self.chunks.next == last,
            None => self.input.fill_buf()?.is_empty(),
        };
        let is_first = self.before == 0;
        if self.buffer.len() < TAG_LEN || (self.buffer.len() == TAG_LEN && !is_first) {
            return Err(AgeError::Truncated);
        }
        let nonce = self.chunks.next(self.is_last)?;
        let opened = self.chunks.key.open_in_place(nonce, Aad::empty(), &mut self.buffer);
        let length = opened.map(|plain| plain.len()).map_err(|_| AgeError::Damaged(self.before))?;
        self.buffer.truncate(length);
        self.check_length()
    }

    /// Refuses the current chunk unless it ends before the expected length, or is the final chunk and ends exactly there.
    fn check_length(&self) -> Result<(), AgeError> {
        let end = self.before + self.buffer.len() as u64;
        let fits = |length| if self.is_last { end == length } else { end < length };
        self.length.is_none_or(fits).then_some(()).ok_or(AgeError::Damaged(self.before))
    }
}

/// A handle for decrypting an age file from any offset without reading its header again. The file's length is
/// authenticated only after a range that includes the last byte has been read.
#[derive(Clone)]
pub struct Parts {
    id: [u8; FILE_ID_LEN],
    key: Arc<LessSafeKey>,
    start: u64,
    file: u64,
    content: u64,
}

impl Parts {
    /// Returns the plaintext length, in bytes.
    pub fn content_length(&self) -> u64 {
        self.content
    }

    /// Returns an ID that is unique to this file and reveals nothing about its content or key.
    pub fn id(&self) -> [u8; FILE_ID_LEN] {
        self.id
    }

    /// Returns the offset up to which the encrypted file must be read to decrypt the plaintext before offset `end`.
    pub fn end_in_file(&self, end: u64) -> u64 {
        let chunks = end.div_ceil(CHUNK_LEN as u64);
        (self.start + chunks * (CHUNK_LEN + TAG_LEN) as u64).min(self.file)
    }

    /// Returns a reader that starts at plaintext `offset`, which may be the end of the content. The chunk that contains
    /// `offset` is verified immediately.
    ///
    /// # Errors
    /// Fails in the same cases as [`Decryptor::new`].
    pub fn read_from<R: Read + Seek>(&self, offset: u64, mut input: R) -> Result<Decryptor<R>, AgeError> {
        let offset = offset.min(self.content);
        let last = self.content.saturating_sub(1) / CHUNK_LEN as u64;
        let number = (offset / CHUNK_LEN as u64).min(last);
        input.seek(SeekFrom::Start(self.start + number * (CHUNK_LEN + TAG_LEN) as u64))?;
        let before = number * CHUNK_LEN as u64;
        let mut content = Decryptor {
            input: BufReader::with_capacity(CHUNK_LEN, input),
            chunks: ChunkCipher { key: self.key.clone(), next: number },
            start: self.start,
            last: Some(last),
            length: Some(self.content),
            label: None,
            id: self.id,
            buffer: Zeroizing::new(Vec::with_capacity(CHUNK_LEN + TAG_LEN)),
            passed: 0,
            before,
            is_last: false,
            has_failed: false,
        };
        content.decrypt_next_chunk()?;
        content.passed = usize::try_from(offset - before).unwrap_or(usize::MAX);
        Ok(content)
    }
}

opaque!(Parts);

/// Computes the plaintext length from the first chunk's offset (`start`) and the encrypted file's length (`file`).
fn content_length(start: u64, file: u64) -> Option<u64> {
    let payload = file.checked_sub(start)?;
    let chunks = payload.div_ceil((CHUNK_LEN + TAG_LEN) as u64);
    payload.checked_sub(chunks.max(1) * TAG_LEN as u64)
}

impl<R: Read> Read for Decryptor<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.has_failed {
            return Err(AgeError::Damaged(self.before).into());
        }
        if self.passed == self.buffer.len() && !self.is_last {
            self.decrypt_next_chunk().inspect_err(|_| self.has_failed = true)?;
        }
        let mut rest = self.buffer.get(self.passed..).unwrap_or_default();
        let read = rest.read(to)?;
        self.passed += read;
        Ok(read)
    }
}

opaque!(Decryptor<R>);

/// The payload key and the counter from which chunk nonces are derived.
struct ChunkCipher {
    key: Arc<LessSafeKey>,
    next: u64,
}

impl ChunkCipher {
    fn new(key: &header::FileKey, nonce: &[u8; NONCE_LEN]) -> crate::Result<Self> {
        let key = Zeroizing::new(hkdf_sha256(&**key, nonce, b"payload")?);
        Ok(Self { key: Arc::new(header::cipher(&key)?), next: 0 })
    }

    /// Returns the next nonce: an 11-byte big-endian chunk index, followed by a byte that is 1 for the final chunk and
    /// 0 otherwise.
    fn next(&mut self, is_last: bool) -> crate::Result<Nonce> {
        let mut nonce = [0; 12];
        let parts = self.next.to_be_bytes().into_iter().chain([u8::from(is_last)]);
        nonce.iter_mut().skip(3).zip(parts).for_each(|(to, from)| *to = from);
        self.next = self.next.checked_add(1).ok_or(CryptoError::Encryption)?;
        Ok(Nonce::assume_unique_for_key(nonce))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encrypted_length_depends_only_on_content_length() {
        for length in [0, 1, CHUNK_LEN, CHUNK_LEN + 1] {
            let mut encryptor = Encryptor::new(&[Identity::generate().unwrap().recipient()], Vec::new()).unwrap();
            encryptor.write_all(&vec![1; length]).unwrap();
            assert_eq!(encryptor.finish().unwrap().len() as u64, encrypted_length(length as u64));
        }
    }

    #[test]
    fn reads_keep_failing_after_damaged_chunk() {
        let keys = [Identity::generate().unwrap()];
        let mut encryptor = Encryptor::new(&[keys[0].recipient()], Vec::new()).unwrap();
        encryptor.write_all(&vec![1; CHUNK_LEN + 100]).unwrap();
        let file = encryptor.finish().unwrap();
        for missing in [1, 100 + TAG_LEN - 1] {
            let mut decryptor = Decryptor::new(&keys, &file[..file.len() - missing]).unwrap();
            decryptor.read_to_end(&mut Vec::new()).unwrap_err();
            let again = decryptor.read(&mut [0; 200]).unwrap_err();
            assert_eq!(again.kind(), io::ErrorKind::InvalidData);
        }
    }
}
