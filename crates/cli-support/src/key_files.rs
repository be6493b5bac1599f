//! Reading of key and certificate files.

use std::path::Path;

use crypto::{Certificate, KeyFile, KeyFileError, Zeroizing};

use crate::{error::Result, files, usage};

/// Extracts an item from a file. `expected` names the expected content. Also returns whether the file has a private key.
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

/// Reads the certificate of a service: the first one in a file.
pub fn of_service(file: &Path) -> Result<Certificate> {
    let first = |keys: &KeyFile| {
        keys.certificates()
            .first()
            .map_or_else(|| keys.certificate(), Ok)
            .cloned()
    };
    take(file, "a certificate", first).map(|(certificate, _)| certificate)
}
