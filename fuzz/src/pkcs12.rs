//! Fuzz target for the readers of PKCS#12 and PKCS#7 files, and for password-based decryption.
//!
//! The corpus holds whole files and bare lists of PKCS#12 bags. Its files use one round of key derivation, and the
//! passphrase [`PASSPHRASE`] or none. The reader does not verify the MAC, so it can accept a modified file.

use std::path::Path;

use base64::prelude::*;
use crypto::{KeyFile, KeyFileError, Zeroizing, hmac_sha256};
use des::{
    TdesEde3,
    cipher::{Array, BlockCipherEncrypt as _, KeyInit as _},
};

use crate::Reach;

const PASSPHRASE: &str = "correct";

/// Maximum length of the bags that are encrypted, in bytes. Triple DES is slow in a test build.
const MAX_ENCRYPTED_BYTES: usize = 2048;

const INTEGER: u8 = 2;
const OCTET_STRING: u8 = 4;
const SEQUENCE: u8 = 0x30;
const IMPLICIT_0: u8 = 0x80;
const EXPLICIT_0: u8 = 0xa0;

/// The certificates in a file, and the public key of its signing key, all in DER.
#[derive(Debug, PartialEq, Eq)]
struct Contents {
    certificates: Vec<Vec<u8>>,
    key: Option<Vec<u8>>,
}

/// Reads the input as a file, and as the bags of a plain and of an encrypted file. An input is past the first checks if
/// its outer length is right.
///
/// # Panics
/// Panics if base64 or encryption changes what is read, if a wrong passphrase is accepted, if a certificate is not part
/// of the input, or if a private key does not match its public key.
pub fn run(data: &[u8]) -> Reach {
    let whole = read(data, PASSPHRASE).ok();
    let has_length = matches!(data, [SEQUENCE, 0x82, high, low, rest @ ..]
        if usize::from(u16::from_be_bytes([*high, *low])) == rest.len());
    if has_length && whole.is_some() {
        assert_eq!(read(BASE64_STANDARD.encode(data).as_bytes(), PASSPHRASE).ok(), whole);
    }
    let bags = read(&file(1, &der(OCTET_STRING, &[data])), PASSPHRASE).ok();
    for certificate in bags.iter().flat_map(|bags| &bags.certificates) {
        assert!(data.windows(certificate.len()).any(|part| part == certificate));
    }
    if has_length && data.len() <= MAX_ENCRYPTED_BYTES {
        let encrypted = file(6, &encrypted_data(data));
        assert_eq!(read(&encrypted, PASSPHRASE).ok(), bags);
        assert_eq!(read(&encrypted, "wrong"), Err(KeyFileError::Passphrase("file")));
    }
    let has_contents = |contents: &Contents| contents.key.is_some() || !contents.certificates.is_empty();
    if whole.iter().chain(&bags).any(has_contents) {
        return Reach::Accepted;
    }
    Reach::of_rejected(has_length)
}

fn read(bytes: &[u8], passphrase: &str) -> Result<Contents, KeyFileError> {
    let ask = || Ok(Zeroizing::new(passphrase.to_owned()));
    let file = KeyFile::read(Path::new("member.pfx"), bytes, &ask)?;
    let key = file.signing_key(&ask).ok();
    if let Some(key) = &key {
        assert!(file.has_private_key());
        let message = crypto::cose::sign_governance(key, "member", "ack", 1, None, b"").expect("a message");
        let message = crypto::cose::Sign1::from_bytes(&message).expect("a message");
        assert_eq!(message.verify(key.public()), Ok(()));
    }
    if let Ok(certificate) = file.certificate() {
        assert!(file.certificates().contains(certificate));
    }
    Ok(Contents {
        certificates: file.certificates().iter().map(|one| one.der().to_vec()).collect(),
        key: key.map(|key| key.public().spki_der().to_vec()),
    })
}

/// Builds a PKCS#12 file with one `ContentInfo`, whose PKCS#7 type is `kind` (RFC 7292 section 4).
fn file(kind: u8, content: &[u8]) -> Vec<u8> {
    let info = |kind: u8, content: &[u8]| der(SEQUENCE, &[&oid(&[1, 7, kind]), &der(EXPLICIT_0, &[content])]);
    let safe = der(OCTET_STRING, &[&der(SEQUENCE, &[&info(kind, content)])]);
    der(SEQUENCE, &[&[INTEGER, 1, 3], &info(1, &safe)])
}

/// Builds an `EncryptedData` with PBES2 and triple DES. One round of PBKDF2 is one HMAC (RFC 8018 section 5.2).
fn encrypted_data(plain: &[u8]) -> Vec<u8> {
    let (salt, iv) = (b"salt", [3; 8]);
    let key = hmac_sha256(PASSPHRASE.as_bytes(), &[&salt[..], &[0, 0, 0, 1]].concat());
    let cipher = TdesEde3::new_from_slice(&key[..24]).expect("a key");
    let padding = 8 - plain.len() % 8;
    let mut encrypted = [plain, &vec![padding as u8; padding]].concat();
    let mut previous = iv;
    for block in encrypted.as_chunks_mut::<8>().0 {
        let mut mixed = Array::from((u64::from_be_bytes(*block) ^ u64::from_be_bytes(previous)).to_be_bytes());
        cipher.encrypt_block(&mut mixed);
        block.copy_from_slice(&mixed);
        previous = *block;
    }
    let hmac_with_sha256 = der(SEQUENCE, &[&oid(&[2, 9])]);
    let parameters = der(SEQUENCE, &[&der(OCTET_STRING, &[salt]), &[INTEGER, 1, 1], &hmac_with_sha256]);
    let pbkdf2 = der(SEQUENCE, &[&oid(&[1, 5, 12]), &parameters]);
    let triple_des = der(SEQUENCE, &[&oid(&[3, 7]), &der(OCTET_STRING, &[&iv])]);
    let pbes2 = der(SEQUENCE, &[&oid(&[1, 5, 13]), &der(SEQUENCE, &[&pbkdf2, &triple_des])]);
    let info = der(SEQUENCE, &[&oid(&[1, 7, 1]), &pbes2, &der(IMPLICIT_0, &[&encrypted])]);
    der(SEQUENCE, &[&[INTEGER, 1, 0], &info])
}

/// Encodes an OID below 1.2.840.113549.
fn oid(arcs: &[u8]) -> Vec<u8> {
    der(6, &[&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d], arcs])
}

/// Encodes a value with a four-byte length, which the reader accepts for every size.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let length = u32::try_from(contents.len()).expect("a short input");
    [&[tag, 0x84][..], &length.to_be_bytes(), &contents].concat()
}
