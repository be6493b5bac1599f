//! Reading of key and certificate files.

use std::path::Path;

use crypto::{Certificate, KeyFile, KeyFileError, Zeroizing};

use crate::{error::Result, files, usage};

/// Parses a key file and extracts an item with `take`. `expected` describes the item in error messages. Also returns
/// whether the file contains a private key.
pub fn take<T>(
    file: &Path,
    expected: &str,
    take: impl FnOnce(&KeyFile) -> Result<T, KeyFileError>,
) -> Result<(T, bool)> {
    let bytes = Zeroizing::new(files::bytes(file)?);
    let read = KeyFile::read(file, &bytes, &|| client::passphrase_for(file));
    let taken = read.and_then(|keys| Ok((take(&keys)?, keys.has_private_key())));
    taken.map_err(|why| usage!("{} is not {expected}: {why}", file.display()))
}

/// Reads a service certificate, which is the first certificate in the file.
pub fn of_service(file: &Path) -> Result<Certificate> {
    let first = |keys: &KeyFile| {
        keys.certificates()
            .first()
            .map_or_else(|| keys.certificate(), Ok)
            .cloned()
    };
    take(file, "a certificate", first).map(|(certificate, _)| certificate)
}
