//! Password-based encryption of private keys, using PBES2 with PBKDF2 (RFC 8018). The older PKCS#12 schemes (RFC 7292
//! appendices B and C) are supported for decryption only, because Windows and Azure Key Vault still write them.

use std::num::NonZeroU32;

use aws_lc_rs::{
    cipher::{
        self, AES_128, AES_192, AES_256, DecryptionContext, PaddedBlockDecryptingKey, PaddedBlockEncryptingKey,
        UnboundCipherKey,
    },
    digest::{SHA1_FOR_LEGACY_USE_ONLY, digest},
    iv::FixedLength,
    pbkdf2,
};
use des::{
    TdesEde3,
    cipher::{Array, BlockCipherDecrypt as _, KeyInit as _, consts::U8},
};
use rc2::Rc2;
use zeroize::Zeroizing;

use crate::{
    CryptoError, Result, SigningKey,
    der::{self, Der, INTEGER, OCTET_STRING, OID, SEQUENCE},
    random_bytes,
};

/// Maximum number of key derivation iterations. Common tools use up to a million.
const MAX_ROUNDS: u32 = 10_000_000;

const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 0x0d];

const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 0x0c];

/// OID prefix for HMAC algorithms. The next byte selects the hash: 7 is SHA-1, and 9 to 11 are SHA-256, SHA-384 and
/// SHA-512.
pub(crate) const HMAC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2];

/// OID prefix for AES. The next byte selects the key size and mode: 2, 22 and 42 are CBC with 128, 192 and 256 bits.
pub(crate) const AES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1];

const DES_EDE3_CBC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];

/// OID prefix for PKCS#12 password-based encryption. The next byte selects the cipher: 3 is triple DES, and 5 and 6 are
/// RC2 with 128 and 40 bits.
const PKCS12_PBE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 0x0c, 1];

/// Number of key derivation iterations used when encrypting (OWASP's recommendation for PBKDF2 with HMAC-SHA-256).
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

const AES_BLOCK_LEN: usize = 16;

const NULL: u8 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DecryptError {
    /// Wrong passphrase, or a damaged file.
    Passphrase,
    /// The encryption scheme is not supported.
    Algorithm,
}

type Plain = Zeroizing<Vec<u8>>;

/// Returns whether `algorithm`, the contents of an `AlgorithmIdentifier` sequence, specifies password-based encryption.
pub(crate) fn is_password_based(mut algorithm: Der<'_>) -> bool {
    algorithm.take(OID).is_some_and(|oid| oid == PBES2 || oid.starts_with(PKCS12_PBE))
}

/// Decrypts data with a passphrase. `algorithm` is the contents of the `AlgorithmIdentifier` sequence that specifies
/// the scheme and its parameters.
pub(crate) fn decrypt(mut algorithm: Der<'_>, encrypted: &[u8], passphrase: &str) -> Result<Plain, DecryptError> {
    let oid = algorithm.take(OID).ok_or(DecryptError::Algorithm)?;
    let parameters = algorithm.sequence().ok_or(DecryptError::Algorithm)?;
    if oid == PBES2 {
        return pbes2(parameters, encrypted, passphrase)
            .ok_or(DecryptError::Algorithm)?
            .ok_or(DecryptError::Passphrase);
    }
    let kind = oid.strip_prefix(PKCS12_PBE).ok_or(DecryptError::Algorithm)?;
    let mut secrets = vec![utf_16(passphrase)];
    if passphrase.is_empty() {
        // For the PKCS#12 schemes, some tools encode an empty passphrase as an empty byte string, while others include
        // the NUL terminator. Try both.
        secrets.push(Zeroizing::default());
    }
    for secret in secrets {
        if let Some(plain) = pkcs12(kind, parameters, encrypted, &secret).ok_or(DecryptError::Algorithm)? {
            return Ok(plain);
        }
    }
    Err(DecryptError::Passphrase)
}

/// Decrypts PBES2 data. Returns `None` if the scheme is unsupported, and `Some(None)` if the passphrase is wrong.
fn pbes2(mut parameters: Der<'_>, encrypted: &[u8], passphrase: &str) -> Option<Option<Plain>> {
    let mut derivation = parameters.sequence()?;
    let mut scheme = parameters.sequence()?;
    if derivation.take(OID)? != PBKDF2 {
        return None;
    }
    let mut derivation = derivation.sequence()?;
    let salt = derivation.take(OCTET_STRING)?;
    let rounds = rounds(derivation.number()?)?;
    let _length = derivation.number();
    let function = match derivation.sequence() {
        None => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(mut function) => match function.take(OID)?.strip_prefix(HMAC)? {
            [7] => pbkdf2::PBKDF2_HMAC_SHA1,
            [9] => pbkdf2::PBKDF2_HMAC_SHA256,
            [10] => pbkdf2::PBKDF2_HMAC_SHA384,
            [11] => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return None,
        },
    };
    let oid = scheme.take(OID)?;
    let iv = scheme.take(OCTET_STRING)?;
    let derive = |length: usize| {
        let mut key = Zeroizing::new(vec![0; length]);
        pbkdf2::derive(function, rounds, salt, passphrase.as_bytes(), &mut key);
        key
    };
    if oid == DES_EDE3_CBC {
        return Some(triple_des(&derive(24), iv, encrypted));
    }
    match oid.strip_prefix(AES)? {
        [2] => Some(aes(&AES_128, &derive(16), iv, encrypted)),
        [22] => Some(aes(&AES_192, &derive(24), iv, encrypted)),
        [42] => Some(aes(&AES_256, &derive(32), iv, encrypted)),
        _ => None,
    }
}

fn pkcs12(kind: &[u8], mut parameters: Der<'_>, encrypted: &[u8], secret: &[u8]) -> Option<Option<Plain>> {
    const KEY: u8 = 1;
    const IV: u8 = 2;
    let salt = parameters.take(OCTET_STRING)?;
    let rounds = rounds(parameters.number()?)?;
    let derive = |purpose, length| derive(purpose, length, salt, rounds.get(), secret);
    let iv = derive(IV, 8);
    match kind {
        [3] => Some(triple_des(&derive(KEY, 24), &iv, encrypted)),
        [5] => Some(rc2(&derive(KEY, 16), &iv, encrypted)),
        [6] => Some(rc2(&derive(KEY, 5), &iv, encrypted)),
        _ => None,
    }
}

fn rounds(rounds: u32) -> Option<NonZeroU32> {
    NonZeroU32::new(rounds).filter(|rounds| rounds.get() <= MAX_ROUNDS)
}

/// Encodes a passphrase as in PKCS#12: big-endian UTF-16 with a terminating zero.
fn utf_16(passphrase: &str) -> Plain {
    Zeroizing::new(passphrase.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect())
}

/// The PKCS#12 key derivation function with SHA-1 (RFC 7292 appendix B.2).
fn derive(purpose: u8, length: usize, salt: &[u8], rounds: u32, secret: &[u8]) -> Plain {
    const BLOCK: usize = 64;
    let filled =
        |bytes: &[u8]| -> Vec<u8> { bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(BLOCK)).collect() };
    let mut input = Zeroizing::new([filled(salt), filled(secret)].concat());
    let mut key = Zeroizing::new(Vec::with_capacity(length + 20));
    while key.len() < length {
        let first = Zeroizing::new([&[purpose; BLOCK], input.as_slice()].concat());
        let hash = (0..rounds)
            .fold(first, |before, _| Zeroizing::new(digest(&SHA1_FOR_LEGACY_USE_ONLY, &before).as_ref().to_vec()));
        key.extend_from_slice(&hash);
        let added = Zeroizing::new(hash.iter().copied().cycle().take(BLOCK).collect::<Vec<u8>>());
        for block in input.chunks_mut(BLOCK) {
            let mut carry = 1;
            for (byte, add) in block.iter_mut().zip(added.iter()).rev() {
                let sum = u16::from(*byte) + u16::from(*add) + carry;
                [_, *byte] = sum.to_be_bytes();
                carry = sum >> 8;
            }
        }
    }
    key.truncate(length);
    key
}

fn aes(algorithm: &'static cipher::Algorithm, key: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Plain> {
    let key = PaddedBlockDecryptingKey::cbc_pkcs7(UnboundCipherKey::new(algorithm, key).ok()?).ok()?;
    let iv = DecryptionContext::Iv128(FixedLength::try_from(iv).ok()?);
    let mut plain = Zeroizing::new(encrypted.to_vec());
    let length = key.decrypt(&mut plain, iv).ok()?.len();
    plain.truncate(length);
    Some(plain)
}

fn triple_des(key: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Plain> {
    let key = TdesEde3::new_from_slice(key).ok()?;
    cbc(|block| key.decrypt_block(block), iv, encrypted)
}

fn rc2(key: &[u8], iv: &[u8], encrypted: &[u8]) -> Option<Plain> {
    let key = Rc2::new_with_eff_key_len(key, key.len() * 8);
    cbc(|block| key.decrypt_block(block), iv, encrypted)
}

/// Decrypts CBC for ciphers with 8-byte blocks, and removes the PKCS#7 padding.
fn cbc(decrypt: impl Fn(&mut Array<u8, U8>), iv: &[u8], encrypted: &[u8]) -> Option<Plain> {
    let mut before = <[u8; 8]>::try_from(iv).ok()?;
    let (blocks, []) = encrypted.as_chunks::<8>() else {
        return None;
    };
    let mut plain = Zeroizing::new(Vec::with_capacity(encrypted.len()));
    for block in blocks {
        let mut opened = Array::from(*block);
        decrypt(&mut opened);
        plain.extend(opened.iter().zip(before).map(|(opened, before)| opened ^ before));
        before = *block;
    }
    let padding = *plain.last()?;
    let length = plain.len().checked_sub(padding.into()).filter(|_| (1..=8).contains(&padding))?;
    if plain.iter().skip(length).any(|byte| *byte != padding) {
        return None;
    }
    plain.truncate(length);
    Some(plain)
}

// Encryption to PKCS#8 with PBES2 (RFC 5958, RFC 8018), which OpenSSL can also read.

impl SigningKey {
    /// Returns the key encrypted with a passphrase, as PEM (`ENCRYPTED PRIVATE KEY`).
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::to_pkcs8_der`], or with [`CryptoError::Randomness`].
    pub fn to_encrypted_pem(&self, passphrase: &str) -> Result<Zeroizing<String>> {
        let block = pem::Pem::new("ENCRYPTED PRIVATE KEY", encrypt(&self.to_pkcs8_der()?, passphrase)?);
        Ok(Zeroizing::new(crate::pem_file::encode_pem(&block)))
    }
}

/// Encrypts a private key of any type with a passphrase. `pem` must be a PKCS#8 `PRIVATE KEY` block, and the result is
/// an `ENCRYPTED PRIVATE KEY` block.
///
/// # Errors
/// Returns [`CryptoError::Key`] for any other input format. Otherwise fails in the same cases as
/// [`SigningKey::to_encrypted_pem`].
pub fn encrypt_private_key(pem: &str, passphrase: &str) -> Result<Zeroizing<String>> {
    let block = crate::pem_file::parse_first(pem).map_err(|why| CryptoError::key("private key", why))?;
    if block.tag() != "PRIVATE KEY" {
        return Err(CryptoError::key("private key", format!("unexpected PEM block {:?}", block.tag())));
    }
    let plain = Zeroizing::new(block.into_contents());
    let block = pem::Pem::new("ENCRYPTED PRIVATE KEY", encrypt(&plain, passphrase)?);
    Ok(Zeroizing::new(crate::pem_file::encode_pem(&block)))
}

fn encrypt(plain: &[u8], passphrase: &str) -> Result<Vec<u8>> {
    let failed = |_| CryptoError::key("private key", "encryption");
    let salt: [u8; 16] = random_bytes()?;
    let mut key = Zeroizing::new([0; 32]);
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, &salt, passphrase.as_bytes(), key.as_mut_slice());
    let key = UnboundCipherKey::new(&AES_256, key.as_slice()).and_then(PaddedBlockEncryptingKey::cbc_pkcs7);
    // Reserve space for the padding, so that a reallocation cannot leave a copy of the private key in memory.
    let mut buffer = Vec::with_capacity(plain.len() + AES_BLOCK_LEN);
    buffer.extend_from_slice(plain);
    let context = key.and_then(|key| key.encrypt(&mut buffer)).map_err(failed)?;
    let DecryptionContext::Iv128(iv) = &context else {
        return Err(CryptoError::key("private key", "encryption"));
    };

    let [.., first, second, third] = ROUNDS.get().to_be_bytes();
    let function = der::encode(SEQUENCE, &[der::encode(OID, &[HMAC, &[9]]), vec![NULL, 0]]);
    let derivation = der::encode(
        SEQUENCE,
        &[der::encode(OCTET_STRING, &[&salt]), der::encode(INTEGER, &[&[first, second, third]]), function],
    );
    let derivation = der::encode(SEQUENCE, &[der::encode(OID, &[PBKDF2]), derivation]);
    let scheme = der::encode(SEQUENCE, &[der::encode(OID, &[AES, &[42]]), der::encode(OCTET_STRING, &[iv.as_ref()])]);
    let algorithm = der::encode(SEQUENCE, &[der::encode(OID, &[PBES2]), der::encode(SEQUENCE, &[derivation, scheme])]);
    Ok(der::encode(SEQUENCE, &[algorithm, der::encode(OCTET_STRING, &[&buffer])]))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Curve, KeyFile};

    #[test]
    fn encrypted_ecdsa_key_requires_correct_passphrase() {
        for curve in [Curve::P256, Curve::P384, Curve::P521] {
            let key = SigningKey::generate(curve).unwrap();
            let pem = key.to_encrypted_pem("correct").unwrap();
            assert!(pem.starts_with("-----BEGIN ENCRYPTED PRIVATE KEY-----"));
            let read = |passphrase: &'static str| {
                let ask = || Ok(Zeroizing::new(passphrase.to_owned()));
                KeyFile::read(Path::new("key.pem"), pem.as_bytes(), &ask).unwrap().signing_key(&ask)
            };
            assert_eq!(read("correct").unwrap().public(), key.public());
            assert!(read("wrong").is_err());
        }
    }

    #[test]
    fn encrypted_rsa_key_requires_correct_passphrase() {
        let (_, plain) = crate::wrap::generate_rsa_pair().unwrap();
        let pem = encrypt_private_key(&plain, "correct").unwrap();
        let read = |passphrase: &'static str| {
            let ask = || Ok(Zeroizing::new(passphrase.to_owned()));
            KeyFile::read(Path::new("key.pem"), pem.as_bytes(), &ask).unwrap().decryption_key(&ask)
        };
        assert_eq!(read("correct").unwrap(), plain);
        assert!(read("wrong").is_err());
        assert!(encrypt_private_key(&pem, "again").is_err());
    }
}
