//! One-shot and streaming AES-256-GCM.

mod stream;

use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use crate::{CryptoError, Result, random_bytes};
pub use stream::{GcmOpened, GcmStream};

const TAG_LEN: usize = 16;

const IV_LEN: usize = 12;

/// An AES-256-GCM key. The caller chooses the IVs and must never reuse one.
#[derive(Clone)]
pub struct AesKey {
    bytes: Zeroizing<[u8; 32]>,
    key: Arc<LessSafeKey>,
}

opaque!(AesKey);

impl PartialEq for AesKey {
    fn eq(&self, other: &Self) -> bool {
        aws_lc_rs::constant_time::verify_slices_are_equal(&*self.bytes, &*other.bytes).is_ok()
    }
}

impl Eq for AesKey {}

impl AesKey {
    /// Creates a key from raw bytes.
    ///
    /// # Errors
    /// Does not fail for a 32-byte key. The `Result` only reflects the crypto provider's interface.
    pub fn from_bytes(bytes: [u8; 32]) -> Result<Self> {
        let key = UnboundKey::new(&AES_256_GCM, &bytes).map_err(|_| CryptoError::key("AES-256 key", "length"))?;
        Ok(Self { bytes: Zeroizing::new(bytes), key: Arc::new(LessSafeKey::new(key)) })
    }

    /// Generates a random key.
    ///
    /// # Errors
    /// If the operating system's random number generator fails.
    pub fn generate() -> Result<Self> {
        Self::from_bytes(random_bytes()?)
    }

    /// Returns the raw key, for sealing or wrapping.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.bytes
    }

    /// Encrypts `data` in place and returns the tag.
    ///
    /// # Errors
    /// If the data is longer than GCM allows.
    pub fn seal_in_place(&self, iv: &[u8; IV_LEN], aad: &[u8], data: &mut [u8]) -> Result<[u8; TAG_LEN]> {
        let tag = self
            .key
            .seal_in_place_separate_tag(Nonce::assume_unique_for_key(*iv), Aad::from(aad), data)
            .map_err(|_| CryptoError::Encryption)?;
        tag.as_ref().try_into().map_err(|_| CryptoError::Encryption)
    }

    /// Verifies the tag and decrypts `data` in place.
    ///
    /// # Errors
    /// Returns [`CryptoError::Decryption`] if authentication fails, in which case `data` must not be used.
    pub fn open_in_place(&self, iv: &[u8; IV_LEN], aad: &[u8], data: &mut Vec<u8>, tag: &[u8; TAG_LEN]) -> Result<()> {
        data.extend_from_slice(tag);
        let opened = self
            .key
            .open_in_place(Nonce::assume_unique_for_key(*iv), Aad::from(aad), data)
            .map(|plain| plain.len())
            .map_err(|_| CryptoError::Decryption)?;
        data.truncate(opened);
        Ok(())
    }

    /// Encrypts `plain` into the layout of CCF's `GcmCipher`: tag ‖ IV ‖ ciphertext.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::seal_in_place`].
    pub fn seal_blob(&self, iv: [u8; IV_LEN], aad: &[u8], plain: &[u8]) -> Result<Vec<u8>> {
        let mut data = plain.to_vec();
        let tag = self.seal_in_place(&iv, aad, &mut data)?;
        Ok([&tag[..], &iv[..], &data].concat())
    }

    /// Decrypts the output of [`Self::seal_blob`].
    ///
    /// # Errors
    /// Returns [`CryptoError::Decryption`] if authentication fails or the blob is too short.
    pub fn open_blob(&self, aad: &[u8], blob: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        let (tag, rest) = blob.split_first_chunk::<TAG_LEN>().ok_or(CryptoError::Decryption)?;
        let (iv, data) = rest.split_first_chunk::<IV_LEN>().ok_or(CryptoError::Decryption)?;
        let mut plain = Zeroizing::new(Vec::with_capacity(data.len() + TAG_LEN));
        plain.extend_from_slice(data);
        self.open_in_place(iv, aad, &mut plain, tag)?;
        Ok(plain)
    }
}

#[cfg(test)]
mod tests;
