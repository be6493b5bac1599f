//! Compares the directory of outside samples with its manifest.

use std::path::Path;

/// The SHA-256 digest and path of every sample file, in the format of `sha256sum`.
const MANIFEST: &str = include_str!("../SHA256SUMS");

/// Returns whether `sample` exists in the sample directory, with every file that the manifest lists below it. Digests are not
/// compared here, so a modified sample never causes a skip. The test `present_samples_match_manifest` reports it.
pub fn has(sample: &str) -> bool {
    is_present(&crate::path(""), MANIFEST, sample)
}

fn is_present(directory: &Path, manifest: &str, sample: &str) -> bool {
    let mut files = entries(manifest).filter(|(_, file)| Path::new(file).starts_with(sample));
    directory.join(sample).exists() && files.all(|(_, file)| directory.join(file).is_file())
}

/// Returns the digest and path of each file in a manifest.
fn entries(manifest: &str) -> impl Iterator<Item = (&str, &str)> {
    manifest.lines().filter_map(|line| line.split_once("  "))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::process::Command;

    use super::{MANIFEST, entries, is_present};

    /// Returns the files that exist in `directory` with a different digest than in the manifest.
    fn modified_files<'a>(directory: &Path, manifest: &'a str) -> Vec<&'a str> {
        let present = entries(manifest).filter(|(_, file)| directory.join(file).exists());
        let modified = present.filter(|(digest, file)| {
            let content = fs::File::open(directory.join(file)).unwrap();
            let output = Command::new("sha256sum").stdin(content).output().unwrap();
            !output.stdout.starts_with(digest.as_bytes())
        });
        modified.map(|(_, file)| file).collect()
    }

    #[test]
    fn present_samples_match_manifest() {
        let directory = crate::path("");
        let modified = modified_files(&directory, MANIFEST);
        assert!(
            modified.is_empty(),
            "these files in {} differ from tests/outside-samples/SHA256SUMS, so restore or remove them: {modified:#?}",
            directory.display()
        );
    }

    #[test]
    fn every_manifest_line_has_digest_and_documented_source() {
        let sources = include_str!("../README.md");
        assert_eq!(entries(MANIFEST).count(), MANIFEST.lines().count());
        for (digest, file) in entries(MANIFEST) {
            assert!(digest.len() == 64 && digest.bytes().all(|byte| byte.is_ascii_hexdigit()), "{file}");
            let is_documented = |path: &Path| sources.contains(&format!("| `{}` |", path.display()));
            assert!(Path::new(file).ancestors().any(is_documented), "{file} has no source");
        }
    }

    #[test]
    fn incomplete_sample_is_absent_and_modified_sample_is_reported() {
        let empty_digest = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        let manifest = ["set/a", "set/b", "settings/c"].map(|file| format!("{empty_digest}  {file}\n"));
        let manifest = manifest.concat();
        let directory = std::env::temp_dir().join(format!("outside-samples-{}", std::process::id()));
        assert!(!is_present(&directory, &manifest, "set"));

        fs::create_dir_all(directory.join("set")).unwrap();
        fs::write(directory.join("set/a"), "").unwrap();
        assert!(is_present(&directory, &manifest, "set/a") && !is_present(&directory, &manifest, "set"));
        assert!(modified_files(&directory, &manifest).is_empty());

        fs::write(directory.join("set/b"), "modified").unwrap();
        assert!(is_present(&directory, &manifest, "set"));
        assert_eq!(modified_files(&directory, &manifest), ["set/b"]);
        fs::remove_dir_all(directory).unwrap();
    }
}
