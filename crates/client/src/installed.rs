//! Reads the `images.json` that a cgs package installs beside its binaries.

use std::{
    fs::{File, Metadata},
    io::Read as _,
    path::Path,
};

/// Path to the file, relative to the directory that contains the binaries.
const IMAGES_PATH: &str = "../share/cgs/images.json";

const MAX_BYTES: u64 = 1 << 20;

/// The `images.json` that was installed with a program.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct InstalledImages {
    /// The file's contents.
    pub text: String,
    /// Whether the file is as hard to modify as the program. If the program is in `/tmp/cgs`, for example, any user can
    /// create `/tmp/share`.
    pub is_protected: bool,
}

impl InstalledImages {
    /// Reads the running program's file, if there is one.
    pub fn read() -> Option<Self> {
        Self::read_beside(&std::env::current_exe().ok()?)
    }

    fn read_beside(program: &Path) -> Option<Self> {
        let file = File::open(program.parent()?.join(IMAGES_PATH)).ok()?;
        let metadata = file.metadata().ok()?;
        let is_protected = program.metadata().is_ok_and(|program| has_no_other_writers(&metadata, &program));
        let mut text = String::new();
        file.take(MAX_BYTES).read_to_string(&mut text).ok()?;
        Some(Self { text, is_protected })
    }
}

#[cfg(unix)]
fn has_no_other_writers(file: &Metadata, program: &Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;

    [0, program.uid()].contains(&file.uid()) && file.mode() & 0o022 == 0
}

#[cfg(not(unix))]
fn has_no_other_writers(_: &Metadata, _: &Metadata) -> bool {
    false
}
