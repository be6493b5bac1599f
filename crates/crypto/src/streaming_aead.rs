//! Streaming authenticated encryption for files of any size.
//!
//! The format is Tink's AES-GCM-HKDF streaming AEAD, with the parameters of the `AES256_GCM_HKDF_1MB` template and no
//! associated data, so programs in other languages can use it.
//!
//! A file starts with a header that consists of one length byte (40), a 32-byte salt and a 7-byte IV prefix. The file's
//! key is derived from the salt with HKDF-SHA256. The rest of the file is 1 MiB segments, the first of which is
//! shortened by the header's length. Each segment is encrypted with AES-256-GCM and ends with its tag. A segment's IV
//! encodes its index and marks the final segment, so reordering and truncation are detected (the STREAM construction).
//! The IV consists of the prefix, the index (four bytes, big-endian) and a byte that is 1 for the last segment and 0
//! otherwise.

use std::io::{self, Read, Write};

use zeroize::Zeroizing;

use crate::{AesKey, CryptoError, Digest, Hasher, Result, hkdf_sha256, random_bytes};

/// Length of an encrypted segment including its tag, in bytes.
const SEGMENT_LEN: usize = 1 << 20;
/// Size in bytes of the ciphertext chunks that [`Decryption`] accepts. The final chunk can be shorter.
pub const PIECE: usize = SEGMENT_LEN;
const TAG_LEN: usize = 16;
const SALT_LEN: usize = 32;
const IV_PREFIX_LEN: usize = 7;
const HEADER_LEN: usize = 1 + SALT_LEN + IV_PREFIX_LEN;

/// The length and SHA-256 digest of a file's plaintext.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plaintext {
    /// The plaintext length, in bytes.
    pub size: u64,
    /// The SHA-256 digest of the plaintext.
    pub digest: Digest,
}

impl Plaintext {
    /// Reads `input` to the end and computes its length and digest.
    pub fn of(mut input: impl Read) -> io::Result<Self> {
        let mut measure = PlaintextHasher::default();
        loop {
            let part = read_full(&mut input, SEGMENT_LEN)?;
            if part.is_empty() {
                return Ok(measure.finish());
            }
            measure.add(&part);
        }
    }
}

/// Returns the encrypted length of a file with `plain` bytes of plaintext.
pub fn encrypted_length(plain: u64) -> u64 {
    let segments = (plain + HEADER_LEN as u64).div_ceil((SEGMENT_LEN - TAG_LEN) as u64).max(1);
    plain + HEADER_LEN as u64 + segments * TAG_LEN as u64
}

/// Encrypts a file and returns the plaintext's length and digest.
pub fn encrypt(key: &[u8; 32], input: impl Read, output: impl Write) -> io::Result<Plaintext> {
    let salt = random_bytes().map_err(invalid)?;
    let prefix = random_bytes().map_err(invalid)?;
    encrypt_segments(key, (&salt, prefix), SEGMENT_LEN, input, output)
}

/// Like [`encrypt`], but deterministic: the same salt produces the same ciphertext. The key must not be used to encrypt
/// anything else.
pub fn encrypt_once(key: &[u8; 32], salt: &[u8; 32], input: impl Read, output: impl Write) -> io::Result<Plaintext> {
    encrypt_segments(key, (salt, [0; IV_PREFIX_LEN]), SEGMENT_LEN, input, output)
}

/// Decrypts a file. Only authenticated data is written, but truncation or modification is not detected until decryption
/// reaches it. After an error, discard the output.
///
/// # Errors
/// Returns [`io::ErrorKind::InvalidData`] if the key is wrong or the file was modified or truncated. Propagates errors
/// from the reader and the writer.
pub fn decrypt(key: &[u8; 32], input: impl Read, output: impl Write) -> io::Result<Plaintext> {
    decrypt_segments(key, SEGMENT_LEN, input, output)
}

fn encrypt_segments(
    key: &[u8; 32],
    (salt, prefix): (&[u8; SALT_LEN], [u8; IV_PREFIX_LEN]),
    length: usize,
    mut input: impl Read,
    mut output: impl Write,
) -> io::Result<Plaintext> {
    let mut cipher = SegmentCipher::new(key, salt, prefix).map_err(invalid)?;
    output.write_all(&[&[u8::try_from(HEADER_LEN).unwrap_or(u8::MAX)][..], salt, &prefix].concat())?;
    let mut measure = PlaintextHasher::default();
    let mut segment = read_full(&mut input, length - HEADER_LEN - TAG_LEN)?;
    loop {
        let next = read_full(&mut input, length - TAG_LEN)?;
        measure.add(&segment);
        let iv = cipher.next_iv(next.is_empty()).map_err(invalid)?;
        let tag = cipher.key.seal_in_place(&iv, b"", &mut segment).map_err(invalid)?;
        output.write_all(&segment)?;
        output.write_all(&tag)?;
        if next.is_empty() {
            output.flush()?;
            return Ok(measure.finish());
        }
        segment = next;
    }
}

fn decrypt_segments(
    key: &[u8; 32],
    length: usize,
    mut input: impl Read,
    mut output: impl Write,
) -> io::Result<Plaintext> {
    let mut decryption = Decryption::new(key);
    let mut piece = read_full(&mut input, length)?;
    loop {
        let next = read_full(&mut input, length)?;
        output.write_all(&decryption.open(piece, next.is_empty())?)?;
        if next.is_empty() {
            output.flush()?;
            return Ok(decryption.finish());
        }
        piece = next;
    }
}

/// Decrypts a file that arrives in chunks of [`PIECE`] bytes.
pub struct Decryption {
    key: Zeroizing<[u8; 32]>,
    /// The file's segment cipher, available once the header has arrived.
    cipher: Option<SegmentCipher>,
    measure: PlaintextHasher,
}

opaque!(Decryption);

impl Decryption {
    /// Starts decrypting a file with `key`.
    pub fn new(key: &[u8; 32]) -> Self {
        Self { key: Zeroizing::new(*key), cipher: None, measure: PlaintextHasher::default() }
    }

    /// Decrypts the next chunk. After an error, discard all previous output.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::InvalidData`] if the key is wrong or the file was modified, reordered or truncated.
    pub fn open(&mut self, mut piece: Zeroizing<Vec<u8>>, is_last: bool) -> io::Result<Zeroizing<Vec<u8>>> {
        let cipher = match &mut self.cipher {
            Some(cipher) => cipher,
            empty => {
                let cipher = SegmentCipher::from_header(&self.key, &piece)?;
                piece.drain(..HEADER_LEN);
                empty.insert(cipher)
            }
        };
        let iv = cipher.next_iv(is_last).map_err(invalid)?;
        let tag = piece.last_chunk::<TAG_LEN>().copied().ok_or_else(|| invalid(CryptoError::Decryption))?;
        let end = piece.len() - TAG_LEN;
        piece.truncate(end);
        cipher.key.open_in_place(&iv, b"", &mut piece, &tag).map_err(invalid)?;
        self.measure.add(&piece);
        Ok(piece)
    }

    /// Returns the length and digest of the decrypted data.
    #[must_use]
    pub fn finish(self) -> Plaintext {
        self.measure.finish()
    }
}

/// A file's derived key and the state needed to generate its segment IVs.
struct SegmentCipher {
    key: AesKey,
    prefix: [u8; IV_PREFIX_LEN],
    /// Index of the next segment, or `None` once the counter is exhausted.
    next: Option<u32>,
}

impl SegmentCipher {
    /// Creates the cipher from the salt and IV prefix in an encrypted file's header.
    fn from_header(key: &[u8; 32], piece: &[u8]) -> io::Result<Self> {
        let header = piece.first_chunk::<HEADER_LEN>();
        let parts = header.and_then(|[first, rest @ ..]| {
            let (salt, prefix) = rest.split_first_chunk::<SALT_LEN>()?;
            (usize::from(*first) == HEADER_LEN).then_some((salt, <[u8; IV_PREFIX_LEN]>::try_from(prefix).ok()?))
        });
        let (salt, prefix) = parts.ok_or_else(|| invalid(CryptoError::Decryption))?;
        Self::new(key, salt, prefix).map_err(invalid)
    }

    fn new(key: &[u8; 32], salt: &[u8; SALT_LEN], prefix: [u8; IV_PREFIX_LEN]) -> Result<Self> {
        Ok(Self { key: AesKey::from_bytes(hkdf_sha256(key, salt, b"")?)?, prefix, next: Some(0) })
    }

    /// Returns the next segment's IV: the prefix, a 4-byte big-endian segment index, and a byte that is 1 for the final
    /// segment and 0 otherwise.
    fn next_iv(&mut self, is_last: bool) -> Result<[u8; 12]> {
        let number = self.next.ok_or(CryptoError::Encryption)?;
        self.next = number.checked_add(1);
        let iv = [&self.prefix[..], &number.to_be_bytes(), &[u8::from(is_last)]].concat();
        iv.try_into().map_err(|_| CryptoError::Encryption)
    }
}

/// Tracks the running length and digest of the plaintext.
#[derive(Default)]
struct PlaintextHasher {
    size: u64,
    hasher: Hasher,
}

impl PlaintextHasher {
    fn add(&mut self, part: &[u8]) {
        self.size += part.len() as u64;
        self.hasher.update(part);
    }

    fn finish(self) -> Plaintext {
        Plaintext { size: self.size, digest: self.hasher.finish() }
    }
}

/// Reads `length` bytes, or fewer if the input ends first.
fn read_full(input: &mut impl Read, length: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    // Reserve space for the tag that decryption appends, because a reallocation would leave a copy of the data in
    // memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(length + TAG_LEN));
    input.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn invalid(why: CryptoError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: [u8; 32] = *b"\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\
                             \x10\x11\x12\x13\x14\x15\x16\x17\x18\x19\x1a\x1b\x1c\x1d\x1e\x1f";

    fn data(length: usize) -> Vec<u8> {
        (0..251).cycle().take(length).collect()
    }

    fn decrypt_to_vec(sealed: &[u8], length: usize) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        decrypt_segments(&KEY, length, sealed, &mut out).map(|_| out)
    }

    /// The test vectors were encrypted by tink-py 1.16 with 128-byte segments.
    #[test]
    fn decrypts_files_encrypted_by_tink() {
        for (length, sealed) in [(0, TINK_EMPTY), (73, TINK_TWO_SEGMENTS)] {
            assert_eq!(decrypt_to_vec(&hex::decode(sealed).unwrap(), 128).unwrap(), data(length));
        }
    }

    #[test]
    fn files_of_any_length_round_trip() {
        for length in [0, 1, 71, 72, 73, 183, 184, 185, 300] {
            let mut sealed = Vec::new();
            let read =
                encrypt_segments(&KEY, (&[7; SALT_LEN], [1; IV_PREFIX_LEN]), 128, &*data(length), &mut sealed).unwrap();
            assert_eq!(read, Plaintext { size: length as u64, digest: crate::sha256(&data(length)) });
            assert_eq!(decrypt_to_vec(&sealed, 128).unwrap(), data(length), "{length}");
        }
        for length in [0, SEGMENT_LEN - HEADER_LEN - TAG_LEN, SEGMENT_LEN - HEADER_LEN - TAG_LEN + 1, 3 * SEGMENT_LEN] {
            let mut sealed = Vec::new();
            encrypt(&KEY, &*data(length), &mut sealed).unwrap();
            assert_eq!(encrypted_length(length as u64), sealed.len() as u64, "{length}");
        }
        let long = data(3 * SEGMENT_LEN);
        let mut sealed = Vec::new();
        let mut out = Vec::new();
        let read = encrypt(&KEY, &*long, &mut sealed).unwrap();
        assert_eq!((read, read), (decrypt(&KEY, &*sealed, &mut out).unwrap(), Plaintext::of(&*long).unwrap()));
        assert_eq!(out, long);
    }

    #[test]
    fn modified_truncated_and_reordered_files_are_rejected() {
        let mut sealed = Vec::new();
        encrypt_segments(&KEY, (&[7; SALT_LEN], [1; IV_PREFIX_LEN]), 128, &*data(300), &mut sealed).unwrap();
        let refused = |sealed: &[u8]| decrypt_to_vec(sealed, 128).unwrap_err().kind() == io::ErrorKind::InvalidData;
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(refused(&changed) && refused(&sealed[..at]), "{at}");
        }
        let reordered = [&sealed[..128], &sealed[256..384], &sealed[128..256], &sealed[384..]].concat();
        assert!(refused(&reordered) && refused(&[&sealed[..], b"x"].concat()));
        assert!(decrypt_segments(&[0; 32], 128, &*sealed, io::sink()).is_err());
    }

    const TINK_EMPTY: &str = "28a5a8f3cc08999d1af9f23ec16ab1863c587cd136bae263d1ee19320de9c0acd371d135549636669e6e30107dc2\
                              aaed21332c67ae73dd2b";
    const TINK_TWO_SEGMENTS: &str = "28ec1ce4519b223f58fcb84a3997f5c04ff00cee44697a0c916aab245163e3bec826cab1c5137c3b2dff\
                                     bda466496af50314017eb84dd390515d8fa86b2486755fa52a38bf3a158a4f1efc93693c9050df58c282\
                                     a523bc93232cc28419e5848bcdce7e856e0effa0a9287a2cc425aa9c7e0ad0ba6c89dc4a7e14c31fcbd8\
                                     2cf4bfb2b237156c850f1ae0d4f23c5acfff25";
}
