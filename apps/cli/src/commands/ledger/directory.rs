//! Resolves the directory argument of the ledger commands.

use std::path::{Path, PathBuf};

use ::ledger::files;
use crypto::shell_path;
use hosting::recovery::ledger_copy::{ExternalPaths, LedgerCopy};
use tasks::error::{Result, bail};

/// Resolves the ledger directory from a path to a ledger, a backup or a node's directory.
pub(crate) fn resolve_ledger_directory(given: &Path) -> Result<PathBuf> {
    resolve_directories(given).map(|(ledger, _)| ledger)
}

/// Resolves the ledger directory, and the snapshot directory if `given` contains one. Rejects files, because receipts
/// and statements are verified by a different command.
pub(super) fn resolve_directories(given: &Path) -> Result<(PathBuf, Option<PathBuf>)> {
    if given.is_file() {
        let file = given.display();
        bail!(
            "expected a ledger directory, but {file} is a file. To verify a receipt or statement, run `cgs receipt \
             verify {}`",
            shell_path(given)
        );
    }
    if files::check_ledger(given).is_ok() {
        return Ok((given.to_owned(), None));
    }
    let LedgerCopy { ledger, snapshots, .. } = LedgerCopy::locate(given, ExternalPaths::Exclude)?;
    let snapshots = (ledger != given && snapshots.is_dir()).then_some(snapshots);
    Ok((ledger, snapshots))
}
