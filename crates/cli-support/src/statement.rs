//! Reading of signed statements.

use std::path::Path;

use crate::{error::Result, files, usage};

/// Reads a signed statement. Other tools sign as well, in a form that no transparency ledger of this kind takes.
pub fn read(file: &Path) -> Result<Vec<u8>> {
    let statement = files::bytes(file)?;
    if statement.trim_ascii_start().starts_with(b"{") {
        return Err(usage!(
            "{} contains JSON (possibly a Sigstore bundle). Expected a signed statement in COSE format (RFC 9052), as \
             written by `cgs software sign`",
            file.display()
        ));
    }
    Ok(statement)
}
