use std::io::BufRead;

use aws_lc_rs::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey},
    constant_time::verify_slices_are_equal,
};
use base64::prelude::*;
use zeroize::Zeroizing;

use super::{AgeError, Identity, Recipient};
use crate::{CryptoError, hkdf_sha256, hmac_sha256};

const VERSION: &str = "age-encryption.org/v1\n";
/// The prefix shared by all versions of the age format.
const MAGIC: &[u8] = b"age-encryption.org/";
const ARMOR: &[u8] = b"-----BEGIN AGE";
const X25519: &[u8] = b"X25519";
const SCRYPT: &[u8] = b"scrypt";
const WRAP_INFO: &[u8] = b"age-encryption.org/v1/X25519";
/// The stanza type that carries a file's label. Other age implementations are required to skip unknown stanza types.
const LABEL_STANZA: &str = "cgs-label";
const LABEL_INFO: &[u8] = b"cgs-label";
/// Maximum label length, in bytes.
const MAX_LABEL: usize = 4 << 10;
/// Length of a full line in a stanza body.
const COLUMNS: usize = 64;
/// Maximum header size in bytes, enough for several hundred recipients.
const MAX_HEADER: usize = 64 << 10;
/// Length of the file key, in bytes.
const FILE_KEY_LEN: usize = 16;
const TAG_LEN: usize = 16;

pub(super) type FileKey = Zeroizing<[u8; FILE_KEY_LEN]>;

/// A header entry, which normally holds the file key wrapped for one recipient.
struct Stanza {
    arguments: Vec<Vec<u8>>,
    body: Vec<u8>,
}

impl Stanza {
    fn has_type(&self, kind: &[u8]) -> bool {
        self.arguments.first().is_some_and(|name| name == kind)
    }
}

/// The contents of a successfully decrypted header.
pub(super) struct AgeHeader {
    pub(super) length: u64,
    pub(super) key: FileKey,
    pub(super) label: Option<Vec<u8>>,
}

/// Builds the header for a new file. The label is encrypted, so only the file's recipients can read it.
pub(super) fn write(key: &FileKey, recipients: &[Recipient], label: Option<&[u8]>) -> Result<Vec<u8>, AgeError> {
    let mut header = VERSION.to_owned();
    for recipient in recipients {
        let ephemeral = Identity::generate()?;
        let share = ephemeral.recipient();
        let secret = ephemeral.agree(recipient).ok_or(CryptoError::Encryption)?;
        let cipher = derive_wrapping_key(&secret, &share, recipient)?;
        let mut body = Zeroizing::new(key.to_vec());
        let tag = cipher.seal_in_place_separate_tag(Nonce::assume_unique_for_key([0; 12]), Aad::empty(), &mut body);
        let tag = tag.map_err(|_| CryptoError::Encryption)?;
        let body = [body.as_slice(), tag.as_ref()].concat();
        let [share, body] = [share.as_bytes().as_slice(), &body].map(|bytes| BASE64_STANDARD_NO_PAD.encode(bytes));
        header.push_str(&format!("-> X25519 {share}\n{body}\n"));
    }
    if let Some(label) = label {
        let sealed = seal_label(key, label)?;
        header.push_str(&format!("-> {LABEL_STANZA}\n{}", body_lines(&sealed)));
    }
    header.push_str("---");
    let mac = mac(key, header.as_bytes())?;
    header.push_str(&format!(" {}\n", BASE64_STANDARD_NO_PAD.encode(mac)));
    Ok(header.into_bytes())
}

/// Reads and verifies a header, unwrapping the file key with one of `identities`.
pub(super) fn read(input: &mut impl BufRead, identities: &[Identity]) -> Result<AgeHeader, AgeError> {
    let mut lines = HeaderReader { input, read: Vec::new() };
    lines.version()?;
    let mut stanzas = Vec::new();
    let given = loop {
        let line = lines.next()?;
        if let Some(arguments) = line.strip_prefix(b"-> ") {
            let arguments = arguments.split(|byte| *byte == b' ').map(<[u8]>::to_vec).collect::<Vec<_>>();
            if arguments.iter().any(|argument| argument.is_empty() || !argument.iter().all(u8::is_ascii_graphic)) {
                return Err(AgeError::Header("a recipient has an invalid name"));
            }
            stanzas.push(Stanza { arguments, body: lines.body()? });
        } else {
            break line
                .strip_prefix(b"--- ")
                .ok_or(AgeError::Header("a line is neither a recipient nor the end of the header"))?
                .to_vec();
        }
    };
    let given = decode(&given).filter(|mac| mac.len() == 32).ok_or(AgeError::Header("the checksum is malformed"))?;
    let key = unwrap_file_key(&stanzas, identities)?;
    // The MAC covers the whole header except its own 43 characters, the preceding space and the trailing newline.
    let end = lines.read.len().saturating_sub(45);
    let signed = lines.read.get(..end).unwrap_or_default();
    verify_slices_are_equal(&mac(&key, signed)?, &given)
        .map_err(|_| AgeError::Header("the checksum does not match"))?;
    let label = stanzas.iter().find(|stanza| stanza.has_type(LABEL_STANZA.as_bytes()));
    Ok(AgeHeader {
        length: lines.read.len() as u64,
        label: label.map(|stanza| open_label(&key, &stanza.body)).transpose()?,
        key,
    })
}

fn seal_label(key: &FileKey, label: &[u8]) -> Result<Vec<u8>, AgeError> {
    if label.len() > MAX_LABEL {
        return Err(AgeError::Header("the label is too long"));
    }
    let mut sealed = label.to_vec();
    // The key derived for the label encrypts only this one message, so a fixed nonce is safe.
    let nonce = Nonce::assume_unique_for_key([0; 12]);
    let tag = label_key(key)?.seal_in_place_separate_tag(nonce, Aad::empty(), &mut sealed);
    sealed.extend_from_slice(tag.map_err(|_| CryptoError::Encryption)?.as_ref());
    Ok(sealed)
}

fn open_label(key: &FileKey, sealed: &[u8]) -> Result<Vec<u8>, AgeError> {
    let mut label = sealed.to_vec();
    let nonce = Nonce::assume_unique_for_key([0; 12]);
    let opened = label_key(key)?.open_in_place(nonce, Aad::empty(), &mut label);
    opened.map(|label| label.to_vec()).map_err(|_| AgeError::Header("the label is damaged"))
}

fn label_key(key: &FileKey) -> crate::Result<LessSafeKey> {
    cipher(&Zeroizing::new(hkdf_sha256(&**key, b"", LABEL_INFO)?))
}

/// Encodes a stanza body as base64 lines. The last line is always shorter than a full line and may be empty.
fn body_lines(body: &[u8]) -> String {
    let encoded = BASE64_STANDARD_NO_PAD.encode(body);
    let mut rest = encoded.as_str();
    let mut lines = String::new();
    while let Some((line, following)) = rest.split_at_checked(COLUMNS) {
        lines.push_str(line);
        lines.push('\n');
        rest = following;
    }
    lines.push_str(rest);
    lines.push('\n');
    lines
}

/// Unwraps the file key from a stanza that matches one of `identities`.
fn unwrap_file_key(stanzas: &[Stanza], identities: &[Identity]) -> Result<FileKey, AgeError> {
    if stanzas.is_empty() {
        return Err(AgeError::Header("there are no recipients"));
    }
    if stanzas.iter().any(|stanza| stanza.has_type(SCRYPT)) {
        return Err(AgeError::Passphrase);
    }
    for stanza in stanzas.iter().filter(|stanza| stanza.has_type(X25519)) {
        let [_, share] = stanza.arguments.as_slice() else {
            return Err(AgeError::Header("a recipient has invalid arguments"));
        };
        let share = decode(share).and_then(|share| share.try_into().ok()).map(Recipient::from_bytes);
        let share = share.ok_or(AgeError::Header("a recipient's key share is invalid"))?;
        if stanza.body.len() != FILE_KEY_LEN + TAG_LEN {
            return Err(AgeError::Header("a wrapped key has the wrong length"));
        }
        for identity in identities {
            let secret = identity.agree(&share).ok_or(AgeError::Header("a recipient's key share is invalid"))?;
            let cipher = derive_wrapping_key(&secret, &share, &identity.recipient())?;
            let mut body = Zeroizing::new(stanza.body.clone());
            let nonce = Nonce::assume_unique_for_key([0; 12]);
            if let Ok(key) = cipher.open_in_place(nonce, Aad::empty(), &mut body) {
                let key: &[u8] = key;
                return key
                    .try_into()
                    .map(Zeroizing::new)
                    .map_err(|_| AgeError::Header("a wrapped key has the wrong length"));
            }
        }
    }
    Err(AgeError::OtherKey)
}

/// Derives the single-use key that wraps the file key for one recipient.
fn derive_wrapping_key(secret: &[u8; 32], share: &Recipient, recipient: &Recipient) -> crate::Result<LessSafeKey> {
    let salt = [share.as_bytes().as_slice(), recipient.as_bytes()].concat();
    cipher(&Zeroizing::new(hkdf_sha256(secret, &salt, WRAP_INFO)?))
}

pub(super) fn cipher(key: &[u8; 32]) -> crate::Result<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, key).map(LessSafeKey::new).map_err(|_| CryptoError::Encryption)
}

fn mac(key: &FileKey, header: &[u8]) -> crate::Result<[u8; 32]> {
    Ok(hmac_sha256(&*Zeroizing::new(hkdf_sha256(&**key, b"", b"header")?), header))
}

/// Decodes canonical base64 without padding.
fn decode(text: &[u8]) -> Option<Vec<u8>> {
    BASE64_STANDARD_NO_PAD.decode(text).ok()
}

/// Reads header lines and retains them for MAC verification.
struct HeaderReader<'a, R> {
    input: &'a mut R,
    read: Vec<u8>,
}

impl<R: BufRead> HeaderReader<'_, R> {
    fn version(&mut self) -> Result<(), AgeError> {
        // Stop as soon as the input differs from the version line, because a file in another format could be one very
        // long line.
        while self.read.len() < VERSION.len() && VERSION.as_bytes().starts_with(&self.read) {
            let mut byte = [0];
            if self.input.read(&mut byte)? == 0 {
                break;
            }
            self.read.extend(byte);
        }
        match self.read.as_slice() {
            whole if whole == VERSION.as_bytes() => Ok(()),
            b"-" if self.input.fill_buf()?.starts_with(ARMOR.get(1..).unwrap_or_default()) => Err(AgeError::Armored),
            b"" => Err(AgeError::Truncated),
            other if other.starts_with(MAGIC) => Err(AgeError::Header("only version 1 is supported")),
            _ => Err(AgeError::NotAge),
        }
    }

    /// Reads the next line, without its trailing newline.
    fn next(&mut self) -> Result<Vec<u8>, AgeError> {
        let start = self.read.len();
        let left = MAX_HEADER.saturating_sub(self.read.len());
        std::io::Read::take(&mut *self.input, left as u64).read_until(b'\n', &mut self.read)?;
        let line = self.read.get(start..).unwrap_or_default();
        match line.strip_suffix(b"\n") {
            Some(line) => Ok(line.to_vec()),
            None if line.len() == left => Err(AgeError::Header("the header is too long")),
            None => Err(AgeError::Truncated),
        }
    }

    /// Reads and decodes a stanza body, which is terminated by a short (possibly empty) line.
    fn body(&mut self) -> Result<Vec<u8>, AgeError> {
        let mut body = Vec::new();
        loop {
            let line = self.next()?;
            let bytes = decode(&line).filter(|_| line.len() <= COLUMNS);
            body.extend(bytes.ok_or(AgeError::Header("a wrapped key is invalid"))?);
            if line.len() < COLUMNS {
                return Ok(body);
            }
        }
    }
}
