//! Provides bubblewrap, which runs programs in an isolated file system, for the test of generated clean rooms.

use std::path::PathBuf;

use crate::{Result, debian};

/// Environment variable that passes the path of `bwrap` to the tests.
pub(crate) const VARIABLE: &str = "CGS_BWRAP";

/// Returns the path of `bwrap`, unpacking the Debian package if it is not installed.
pub(crate) fn program() -> Result<PathBuf> {
    debian::provide(VARIABLE, "bubblewrap", "usr/bin/bwrap")
}
