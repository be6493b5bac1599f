//! Reading of key and certificate files.

use std::path::Path;

use client::recovery::Anchor;
use crypto::{Certificate, KeyFile, KeyFileError, Zeroizing};

use crate::{error::Result, files, usage};

/// Parses a key file and extracts an item with `take`. `expected` describes the item in error messages. Also returns
/// whether the file contains a private key.
pub fn take<T>(
    file: &Path,
    expected: &str,
    take: impl FnOnce(&KeyFile) -> Result<T, KeyFileError>,
) -> Result<(T, bool)> {
    parse(file, &Zeroizing::new(files::bytes(file)?), expected, take)
}

fn parse<T>(
    file: &Path,
    bytes: &[u8],
    expected: &str,
    take: impl FnOnce(&KeyFile) -> Result<T, KeyFileError>,
) -> Result<(T, bool)> {
    let read = KeyFile::read(file, bytes, &|| client::passphrase_for(file));
    let taken = read.and_then(|keys| Ok((take(&keys)?, keys.has_private_key())));
    taken.map_err(|why| usage!("{} is not {expected}: {why}", file.display()))
}

/// Reads a service certificate, which is the first certificate in the file.
pub fn of_service(file: &Path) -> Result<Certificate> {
    take(file, "a certificate", first_certificate).map(|(certificate, _)| certificate)
}

/// Reads a clean room's service certificate, and its anchor if it has one.
pub fn of_clean_room(file: &Path) -> Result<(Certificate, Option<Anchor>)> {
    let bytes = Zeroizing::new(files::bytes(file)?);
    let (certificate, _) = parse(file, &bytes, "a certificate", first_certificate)?;
    let anchor = Anchor::read(&certificate, &bytes);
    Ok((certificate, anchor.map_err(|why| usage!("the anchor in {} is invalid: {why}", file.display()))?))
}

fn first_certificate(keys: &KeyFile) -> Result<Certificate, KeyFileError> {
    keys.certificates().first().map_or_else(|| keys.certificate(), Ok).cloned()
}
