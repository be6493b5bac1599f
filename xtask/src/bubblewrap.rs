//! Bubblewrap, which starts programs on a file system of their own, for the test of generated clean rooms.

use std::path::PathBuf;

use crate::{Result, debian};

/// Names the program to the tests.
pub(crate) const VARIABLE: &str = "CGS_BWRAP";

/// Returns the program, which is unpacked if it is not installed.
pub(crate) fn program() -> Result<PathBuf> {
    debian::provide(VARIABLE, "bubblewrap", "usr/bin/bwrap")
}
