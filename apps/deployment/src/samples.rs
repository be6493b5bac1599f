//! Sample output from Azure's tools, which is stored outside the repository.

use std::{fs::DirEntry, path::PathBuf};

use crate::release::Files;

fn path(name: &str) -> PathBuf {
    outside_samples::path("deployment").join(name)
}

/// Reads a sample, and panics if it is missing.
pub(crate) fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).expect(name)
}

/// Reads the sample Azure Clean Room release, whose sidecar documents have the form in which Azure publishes them.
pub(crate) fn read_release() -> Files {
    let entries = std::fs::read_dir(path("generated/sidecars")).unwrap();
    let read_file = |entry: DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        (name, std::fs::read(entry.path()).unwrap())
    };
    entries.map(Result::unwrap).map(read_file).collect()
}
