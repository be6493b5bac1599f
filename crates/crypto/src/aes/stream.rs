//! Incremental AES-256-GCM for data that arrives in chunks.

use std::fmt;

use aws_lc_rs::{
    cipher::{AES_256, EncryptionContext, StreamingEncryptingKey, UnboundCipherKey},
    constant_time::verify_slices_are_equal,
};
use ghash::{
    Block, GHash,
    universal_hash::{KeyInit, UniversalHash},
};
use zeroize::Zeroizing;

use super::AesKey;
use crate::{CryptoError, Result};

const BLOCK_LEN: usize = 16;

/// Maximum number of bytes passed to the crypto provider per call. The provider's output buffer must be one block
/// larger.
pub(super) const CHUNK_LEN: usize = 1 << 14;

/// Maximum number of bytes encrypted under one IV: 2^32 - 2 blocks (NIST SP 800-38D section 5.2.1.1). The CTR counter
/// cannot wrap within this limit.
const MAX_DATA: u64 = (1 << 36) - 32;

/// Maximum length of the additional authenticated data, in bytes.
const MAX_AAD: u64 = (1 << 61) - 1;

/// Streaming AES-256-GCM, for data that is never entirely in memory (NIST SP 800-38D).
///
/// The crypto provider only supports GCM on whole messages, so this type combines the provider's CTR mode with GHASH
/// from a constant-time crate. All additional authenticated data (AAD) must be supplied before the data. Chunk
/// boundaries do not affect the result.
pub struct GcmStream {
    ctr: StreamingEncryptingKey,
    hash: Authenticator,
    /// The first keystream block, which masks the tag.
    mask: Zeroizing<[u8; BLOCK_LEN]>,
    scratch: Zeroizing<Vec<u8>>,
    aad: u64,
    data: u64,
    /// Whether any data has been processed. After that, no more AAD is accepted.
    in_data: bool,
}

impl fmt::Debug for GcmStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GcmStream").field("aad", &self.aad).field("data", &self.data).finish_non_exhaustive()
    }
}

impl GcmStream {
    pub(crate) fn new(key: &AesKey, iv: &[u8; 12]) -> Result<Self> {
        let mut subkey = Zeroizing::new([0; BLOCK_LEN]);
        let mut scratch = Zeroizing::new(vec![0; CHUNK_LEN + BLOCK_LEN]);
        apply_keystream(&mut ctr(key, [0; BLOCK_LEN])?, &mut scratch, subkey.as_mut_slice())?;
        let mut first = [0; BLOCK_LEN];
        first.iter_mut().zip(iv.iter().chain(&[0, 0, 0, 1])).for_each(|(to, from)| *to = *from);
        let mut ctr = ctr(key, first)?;
        let mut mask = Zeroizing::new([0; BLOCK_LEN]);
        apply_keystream(&mut ctr, &mut scratch, mask.as_mut_slice())?;
        Ok(Self { ctr, hash: Authenticator::new(&subkey), mask, scratch, aad: 0, data: 0, in_data: false })
    }

    /// Adds the next chunk of additional data, which is authenticated but not encrypted.
    ///
    /// # Errors
    /// Returns [`CryptoError::Encryption`] if called after the first chunk of data.
    pub fn aad(&mut self, piece: &[u8]) -> Result<()> {
        self.aad = checked_total(self.aad, piece, MAX_AAD).filter(|_| !self.in_data).ok_or(CryptoError::Encryption)?;
        self.hash.update(piece);
        Ok(())
    }

    /// Encrypts the next chunk of data in place.
    ///
    /// # Errors
    /// Returns [`CryptoError::Encryption`] if the total exceeds GCM's limit for one IV (64 GiB).
    pub fn encrypt(&mut self, piece: &mut [u8]) -> Result<()> {
        self.begin(piece)?;
        apply_keystream(&mut self.ctr, &mut self.scratch, piece)?;
        self.hash.update(piece);
        Ok(())
    }

    /// Authenticates the next chunk of ciphertext without decrypting it. See [`Self::open`]. Must not be mixed with
    /// [`Self::encrypt`] on the same stream.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::encrypt`].
    pub fn authenticate(&mut self, encrypted: &[u8]) -> Result<()> {
        self.begin(encrypted)?;
        self.hash.update(encrypted);
        Ok(())
    }

    /// Finishes the stream and returns the authentication tag.
    #[must_use]
    pub fn finish(mut self) -> [u8; BLOCK_LEN] {
        self.tag()
    }

    fn tag(&mut self) -> [u8; BLOCK_LEN] {
        self.hash.pad();
        let mut lengths = [0; BLOCK_LEN];
        let fields = (self.aad * 8).to_be_bytes().into_iter().chain((self.data * 8).to_be_bytes());
        lengths.iter_mut().zip(fields).for_each(|(to, from)| *to = from);
        self.hash.update(&lengths);
        let mut tag: [u8; BLOCK_LEN] = self.hash.hash.clone().finalize().into();
        tag.iter_mut().zip(self.mask.iter()).for_each(|(tag, mask)| *tag ^= mask);
        tag
    }

    /// Verifies `tag` in constant time and returns a decryptor. The caller therefore reads the ciphertext twice, first
    /// to authenticate and then to decrypt, and never decrypts unauthenticated data.
    ///
    /// # Errors
    /// Returns [`CryptoError::Decryption`] if the key, IV or additional data is wrong, or the ciphertext was modified.
    pub fn open(mut self, tag: &[u8; BLOCK_LEN]) -> Result<GcmOpened> {
        verify_slices_are_equal(&self.tag(), tag).map_err(|_| CryptoError::Decryption)?;
        Ok(GcmOpened { ctr: self.ctr, scratch: self.scratch, left: self.data })
    }

    /// Adds a chunk's length to the data total. The first data chunk also finalises the AAD.
    fn begin(&mut self, piece: &[u8]) -> Result<()> {
        self.data = checked_total(self.data, piece, MAX_DATA).ok_or(CryptoError::Encryption)?;
        if !self.in_data {
            self.hash.pad();
            self.in_data = true;
        }
        Ok(())
    }
}

impl AesKey {
    /// Starts streaming encryption or decryption with the given IV.
    ///
    /// # Errors
    /// Fails only on an internal crypto provider error, never because of the input.
    pub fn gcm_stream(&self, iv: &[u8; 12]) -> Result<GcmStream> {
        GcmStream::new(self, iv)
    }
}

/// A streaming decryptor for ciphertext whose tag has been verified.
pub struct GcmOpened {
    ctr: StreamingEncryptingKey,
    scratch: Zeroizing<Vec<u8>>,
    /// Number of authenticated bytes that have not been decrypted yet.
    left: u64,
}

impl fmt::Debug for GcmOpened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GcmOpened").field("left", &self.left).finish_non_exhaustive()
    }
}

impl GcmOpened {
    /// Decrypts the next chunk in place.
    ///
    /// # Errors
    /// Returns [`CryptoError::Decryption`] if the total exceeds the number of authenticated bytes.
    pub fn decrypt(&mut self, piece: &mut [u8]) -> Result<()> {
        self.left = self.left.checked_sub(piece.len() as u64).ok_or(CryptoError::Decryption)?;
        apply_keystream(&mut self.ctr, &mut self.scratch, piece)
    }
}

fn checked_total(sum: u64, piece: &[u8], max: u64) -> Option<u64> {
    sum.checked_add(piece.len() as u64).filter(|sum| *sum <= max)
}

fn ctr(key: &AesKey, counter: [u8; BLOCK_LEN]) -> Result<StreamingEncryptingKey> {
    UnboundCipherKey::new(&AES_256, key.as_bytes())
        .and_then(|key| StreamingEncryptingKey::less_safe_ctr(key, EncryptionContext::Iv128(counter.into())))
        .map_err(|_| CryptoError::Encryption)
}

/// XORs the keystream into a chunk in place. In CTR mode, this both encrypts and decrypts.
fn apply_keystream(ctr: &mut StreamingEncryptingKey, scratch: &mut [u8], piece: &mut [u8]) -> Result<()> {
    for part in piece.chunks_mut(CHUNK_LEN) {
        let update = ctr.update(part, scratch).map_err(|_| CryptoError::Encryption)?;
        let written = update.written();
        if written.len() != part.len() {
            return Err(CryptoError::Encryption);
        }
        part.copy_from_slice(written);
    }
    Ok(())
}

/// Computes GHASH over input that is not block-aligned.
struct Authenticator {
    hash: GHash,
    rest: [u8; BLOCK_LEN],
    /// Number of bytes buffered in `rest` until a block is complete.
    waiting: usize,
}

impl Authenticator {
    pub(super) fn new(subkey: &[u8; BLOCK_LEN]) -> Self {
        let mut key = Block::from(*subkey);
        let hash = <GHash as KeyInit>::new(&key);
        zeroize::Zeroize::zeroize(key.as_mut_slice());
        Self { hash, rest: [0; BLOCK_LEN], waiting: 0 }
    }

    fn update(&mut self, mut bytes: &[u8]) {
        if self.waiting > 0 {
            let room = self.rest.iter_mut().skip(self.waiting);
            let taken = room.zip(bytes).map(|(to, from)| *to = *from).count();
            self.waiting += taken;
            bytes = bytes.get(taken..).unwrap_or_default();
            if self.waiting < BLOCK_LEN {
                return;
            }
            self.pad();
        }
        let (blocks, rest) = Block::slice_as_chunks(bytes);
        self.hash.update(blocks);
        self.rest.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        self.waiting = rest.len();
    }

    /// Pads an incomplete block with zeros and hashes it.
    fn pad(&mut self) {
        if self.waiting > 0 {
            self.rest.iter_mut().skip(self.waiting).for_each(|byte| *byte = 0);
            self.hash.update(&[Block::from(self.rest)]);
            self.waiting = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_rejects_late_aad_and_counter_overflow() {
        let mut stream = AesKey::from_bytes([3; 32]).unwrap().gcm_stream(&[1; 12]).unwrap();
        stream.aad(b"first").unwrap();
        stream.encrypt(&mut []).unwrap();
        assert_eq!(stream.aad(b"late"), Err(CryptoError::Encryption));
        stream.data = MAX_DATA;
        assert_eq!(stream.encrypt(&mut [0]), Err(CryptoError::Encryption), "the counter would wrap");
        assert!(!format!("{stream:?}").contains("mask"));
    }
}
