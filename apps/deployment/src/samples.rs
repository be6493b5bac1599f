//! Samples of the Azure tools, which are kept outside of the repository.

use std::path::{Path, PathBuf};

pub(crate) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../shared/testdata/deployment")
        .join(name)
}

/// Reads a sample. Without the samples a test passes, and says that it was skipped.
pub(crate) fn read(name: &str) -> Option<String> {
    let text = std::fs::read_to_string(path(name)).ok();
    if text.is_none() {
        eprintln!("skipped: {} is not there", path(name).display());
    }
    text
}
