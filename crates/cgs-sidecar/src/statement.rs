//! Reading of signed statements.

use std::path::Path;

use process::input;

use crate::error::{Result, usage};

/// Reads a signed statement in COSE format. Rejects JSON, which other signing tools produce but this kind of
/// transparency ledger does not accept.
pub fn read(file: &Path) -> Result<Vec<u8>> {
    let statement = input::bytes(file)?;
    if statement.trim_ascii_start().starts_with(b"{") {
        return Err(usage!(
            "{} contains JSON (possibly a Sigstore bundle). Expected a signed statement in COSE format (RFC 9052)",
            file.display()
        ));
    }
    Ok(statement)
}
