//! Reading of key and certificate files.

use std::path::Path;

use crypto::{Certificate, KeyFile, KeyFileError, Zeroizing};
use protocol::anchor::Anchor;

use super::{InputError, Result};

/// Returns the passphrase of an encrypted file, or says why there is none.
pub type Passphrase = fn(&Path) -> std::result::Result<Zeroizing<String>, String>;

/// Parses a key file and extracts an item with `take`. `expected` describes the item in error messages. Also returns
/// whether the file contains a private key.
pub fn take<T>(
    file: &Path,
    passphrase: Passphrase,
    expected: &str,
    take: impl FnOnce(&KeyFile) -> std::result::Result<T, KeyFileError>,
) -> Result<(T, bool)> {
    parse(file, passphrase, &Zeroizing::new(super::bytes(file)?), expected, take)
}

fn parse<T>(
    file: &Path,
    passphrase: Passphrase,
    bytes: &[u8],
    expected: &str,
    take: impl FnOnce(&KeyFile) -> std::result::Result<T, KeyFileError>,
) -> Result<(T, bool)> {
    let read = KeyFile::read(file, bytes, &|| passphrase(file));
    let taken = read.and_then(|keys| Ok((take(&keys)?, keys.has_private_key())));
    taken.map_err(|why| InputError::Invalid(format!("{} is not {expected}: {why}", file.display())))
}

/// Reads a service certificate, which is the first certificate in the file.
pub fn of_service(file: &Path, passphrase: Passphrase) -> Result<Certificate> {
    take(file, passphrase, "a certificate", first_certificate).map(|(certificate, _)| certificate)
}

/// Reads a clean room's service certificate, and its anchor if it has one.
pub fn of_clean_room(file: &Path, passphrase: Passphrase) -> Result<(Certificate, Option<Anchor>)> {
    let bytes = Zeroizing::new(super::bytes(file)?);
    let (certificate, _) = parse(file, passphrase, &bytes, "a certificate", first_certificate)?;
    let anchor = Anchor::read(&certificate, &bytes);
    Ok((
        certificate,
        anchor.map_err(|why| InputError::Invalid(format!("the anchor in {} is invalid: {why}", file.display())))?,
    ))
}

fn first_certificate(keys: &KeyFile) -> std::result::Result<Certificate, KeyFileError> {
    keys.certificates().first().map_or_else(|| keys.certificate(), Ok).cloned()
}
