//! Fixtures for the tests of the packages.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Release, architecture, command_output};

/// A directory that is removed on drop.
pub(super) struct TemporaryDirectory(pub(super) PathBuf);

impl TemporaryDirectory {
    pub(super) fn new(name: &str) -> Self {
        let directory = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        Self(directory)
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        // Ignore errors, because the test has finished and nothing depends on the files.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Describes a release without running git.
pub(super) fn sample_release() -> Release {
    Release {
        commit: "abcdef0123".repeat(4),
        version: "0.1.0+202601020304.abcdef012".to_owned(),
        architecture: architecture(std::env::consts::ARCH).unwrap(),
        epoch: 1_767_323_040,
        maintainer: "Ada <ada@cgs.example>".to_owned(),
        is_strict: false,
    }
}

/// Compares the bytes, which is much faster than hashing two unoptimised binaries.
#[track_caller]
pub(super) fn assert_same_content(one: &Path, other: &Path) {
    command_output(Command::new("cmp").args([one, other])).unwrap();
}
