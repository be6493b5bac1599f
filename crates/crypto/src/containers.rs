//! DER container formats. Windows and Azure Key Vault store a certificate and its key as PKCS#12 (RFC 7292; `.pfx`,
//! `.p12`). Certificate authorities distribute certificates as PKCS#7 (RFC 2315; `.p7b`).

use zeroize::Zeroizing;

use crate::{
    der::{Der, OCTET_STRING, OID, SEQUENCE},
    password::{self, DecryptError},
};

/// OID prefix for PKCS#7 content types. It is followed by one byte: 1 for data, 2 for signed data or 6 for encrypted
/// data.
const PKCS7: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7];

/// OID prefix for PKCS#12 bag types. It is followed by one byte: 1 for a key, 2 for an encrypted key or 3 for a
/// certificate.
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 0x0c, 0x0a, 1];

const X509_CERTIFICATE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 0x16, 1];

const PKCS12_VERSION: u32 = 3;

const SET: u8 = 0x31;

/// The DER tag for a constructed, context-specific `[0]`.
const EXPLICIT_0: u8 = 0xa0;

/// The DER tag for a primitive, context-specific `[0]`.
const IMPLICIT_0: u8 = 0x80;

#[derive(Default)]
pub(crate) struct Pkcs12Contents {
    /// DER-encoded certificates.
    pub(crate) certificates: Vec<Vec<u8>>,
    /// Private keys in PKCS#8 DER.
    pub(crate) keys: Vec<Zeroizing<Vec<u8>>>,
}

/// Returns whether `bytes` starts like a PKCS#12 file.
pub(crate) fn is_pkcs12(bytes: &[u8]) -> bool {
    authenticated_safe(bytes).is_some() || is_streamed(bytes)
}

/// Returns whether `bytes` starts like a PKCS#12 file that is encoded in BER with indefinite lengths, as Firefox and
/// macOS write it.
fn is_streamed(bytes: &[u8]) -> bool {
    bytes.starts_with(&[SEQUENCE, 0x80, 0x02, 0x01, 0x03, SEQUENCE])
}

/// Extracts the `AuthenticatedSafe` structure from a PKCS#12 file.
fn authenticated_safe(bytes: &[u8]) -> Option<Der<'_>> {
    let mut file = Der::only_sequence(bytes)?;
    file.number().filter(|version| *version == PKCS12_VERSION)?;
    let mut info = file.sequence()?;
    info.take(OID)?.strip_prefix(PKCS7).filter(|kind| *kind == [1])?;
    Der::only_sequence(Der(info.take(EXPLICIT_0)?).take(OCTET_STRING)?)
}

/// Decrypts a PKCS#12 file. The MAC is not verified, because a wrong passphrase or a damaged file does not yield a
/// certificate anyway.
pub(crate) fn decrypt_pkcs12(bytes: &[u8], passphrase: &str) -> Result<Pkcs12Contents, DecryptError> {
    let mut safe = authenticated_safe(bytes).ok_or(DecryptError::Algorithm)?;
    let mut contents = Pkcs12Contents::default();
    while let Some(mut info) = safe.sequence() {
        let kind = info.take(OID).and_then(|oid| oid.strip_prefix(PKCS7));
        let mut content = Der(info.take(EXPLICIT_0).ok_or(DecryptError::Algorithm)?);
        let opened = match kind {
            Some([1]) => Zeroizing::new(content.take(OCTET_STRING).ok_or(DecryptError::Algorithm)?.to_vec()),
            Some([6]) => {
                let (algorithm, encrypted) = encrypted_data(content).ok_or(DecryptError::Algorithm)?;
                password::decrypt(algorithm, encrypted, passphrase)?
            }
            _ => return Err(DecryptError::Algorithm),
        };
        read_bags(Der::only_sequence(&opened).ok_or(DecryptError::Passphrase)?, passphrase, &mut contents)?;
    }
    Ok(contents)
}

fn encrypted_data(mut content: Der<'_>) -> Option<(Der<'_>, &[u8])> {
    let mut data = content.sequence()?;
    data.number()?;
    let mut info = data.sequence()?;
    info.take(OID)?;
    Some((info.sequence()?, info.take(IMPLICIT_0)?))
}

fn read_bags(mut bags: Der<'_>, passphrase: &str, contents: &mut Pkcs12Contents) -> Result<(), DecryptError> {
    while let Some(mut bag) = bags.sequence() {
        let kind = bag.take(OID).and_then(|oid| oid.strip_prefix(BAG));
        let value = bag.take(EXPLICIT_0).ok_or(DecryptError::Algorithm)?;
        match kind {
            Some([1]) => contents.keys.push(Zeroizing::new(value.to_vec())),
            Some([2]) => contents.keys.push(open_key(value, passphrase)?),
            Some([3]) => contents.certificates.extend(certificate(value).map(<[u8]>::to_vec)),
            _ => {}
        }
    }
    Ok(())
}

/// Returns the contents of a PKCS#12 certificate bag if it holds an X.509 certificate.
fn certificate(bag: &[u8]) -> Option<&[u8]> {
    let mut bag = Der::only_sequence(bag)?;
    bag.take(OID).filter(|kind| *kind == X509_CERTIFICATE)?;
    Der(bag.take(EXPLICIT_0)?).take(OCTET_STRING)
}

/// Decrypts an encrypted PKCS#8 key (`EncryptedPrivateKeyInfo`, RFC 5208).
pub(crate) fn open_key(encrypted: &[u8], passphrase: &str) -> Result<Zeroizing<Vec<u8>>, DecryptError> {
    let parts = Der::only_sequence(encrypted).and_then(|mut key| Some((key.sequence()?, key.take(OCTET_STRING)?)));
    let (algorithm, encrypted) = parts.ok_or(DecryptError::Algorithm)?;
    let key = password::decrypt(algorithm, encrypted, passphrase)?;
    // A wrong passphrase yields valid padding once in 256 attempts, so check the DER structure too.
    if Der::only_sequence(&key).is_some() { Ok(key) } else { Err(DecryptError::Passphrase) }
}

/// Returns the DER certificates in a PKCS#7 file, or `None` if the input is not PKCS#7.
pub(crate) fn pkcs7(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut info = Der::only_sequence(bytes)?;
    info.take(OID)?.strip_prefix(PKCS7).filter(|kind| *kind == [2])?;
    let mut signed = Der(info.take(EXPLICIT_0)?).sequence()?;
    signed.number()?;
    signed.take(SET)?;
    signed.sequence()?;
    let mut rest = Der(signed.take(EXPLICIT_0).unwrap_or_default());
    let mut certificates = Vec::new();
    while !rest.0.is_empty() {
        let whole = rest.0;
        rest.sequence()?;
        certificates.push(whole.get(..whole.len() - rest.0.len())?.to_vec());
    }
    Some(certificates)
}
