//! Collects copyright notices and licences, which most authors require with each copy.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use super::{
    bundled::source,
    sbom::{crates, tree},
};
use crate::{Result, binaries::Binary, places::repository};

/// Lower-case file name prefixes that identify licence files.
const LICENCE_FILE_PREFIXES: [&str; 6] = ["license", "licence", "copying", "copyright", "notice", "unlicense"];

/// Directories inside crates whose contents are not linked into the binary.
const UNLINKED_DIRECTORIES: [&str; 6] = ["tests", "benches", "examples", "fuzz", "googletest", "wasi-libc"];

/// The licence of the evidence sample that `cgs` embeds to simulate a clean room.
const SAMPLE_LICENCE: &str = "tests/data/attestation/caci/LICENSE";

const RULE: &str = "\n--------------------------------------------------------------------------------\n\n";

/// Returns the project's licence, followed by each distinct third-party licence text and the names of the crates that
/// use it.
pub(super) fn notices(binary: Binary) -> Result<String> {
    let mut users: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in crates(&tree(binary)?).0.values() {
        let name = format!("{} {}", one.name, one.version);
        let mut files = Vec::new();
        find_licence_files(&source(one)?, &mut files)?;
        let mut texts = files.iter().map(fs::read_to_string).collect::<std::io::Result<Vec<_>>>()?;
        if texts.is_empty() {
            texts.push(format!("The crate has no text of its licence, which is {}.", one.licence));
        }
        for text in texts {
            let users = users.entry(text.replace('\r', "").trim().to_owned()).or_default();
            if users.last() != Some(&name) {
                users.push(name.clone());
            }
        }
    }
    if binary == Binary::Full {
        let text = fs::read_to_string(repository().join(SAMPLE_LICENCE))?;
        let name = "the evidence sample from Azure/azure-cleanroom".to_owned();
        users.entry(text.replace('\r', "").trim().to_owned()).or_default().push(name);
    }
    let mut parts: Vec<(Vec<String>, String)> = users.into_iter().map(|(text, users)| (users, text)).collect();
    parts.sort_unstable();
    let own = fs::read_to_string(repository().join("LICENSE"))?;
    let others = parts.iter().map(|(users, text)| format!("{RULE}{}:\n\n{text}\n", users.join(", ")));
    Ok(own
        + "\nThe binary also contains the following, and the standard library of Rust (MIT OR Apache-2.0).\n"
        + &others.collect::<String>())
}

/// Recursively adds the licence files under `directory` to `found`, sorted by name.
fn find_licence_files(directory: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    let mut entries = fs::read_dir(directory)?.collect::<std::io::Result<Vec<_>>>()?;
    entries.sort_unstable_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let kind = entry.file_type()?;
        if kind.is_dir() && !UNLINKED_DIRECTORIES.contains(&name.as_str()) {
            find_licence_files(&entry.path(), found)?;
        } else if kind.is_file()
            && LICENCE_FILE_PREFIXES.iter().any(|start| name.starts_with(start))
            && !name.ends_with(".rs")
        {
            found.push(entry.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs cargo fetch"]
    fn notices_include_libraries_bundled_in_crates() {
        let text = notices(Binary::Full).unwrap();
        assert!(text.starts_with("MIT License"));
        for holder in ["Fabrice Bellard", "Jason Evans", "The OpenSSL Project", "Sean McArthur"] {
            assert!(text.contains(holder), "{holder}");
        }
        assert!(!text.contains(env!("CARGO_MANIFEST_DIR")));
    }

    #[test]
    #[ignore = "needs cargo fetch"]
    fn sidecar_notices_omit_the_script_engine() {
        let text = notices(Binary::Sidecar).unwrap();
        assert!(text.contains("The OpenSSL Project") && !text.contains("Fabrice Bellard"));
    }
}
