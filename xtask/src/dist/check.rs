//! `cargo xtask dist --check`: compares a fresh build with a second build, or with another machine's checksums.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{
    checksums::{self, Checksums},
    cleared,
};
use crate::Result;

pub(super) struct ReproducibilityCheck {
    /// The checksum file that replaces the first build.
    pub(super) against: Option<PathBuf>,
    /// Contains the builds, and is deleted if they match.
    pub(super) scratch: PathBuf,
    /// Is replaced with the packages if they match.
    pub(super) output: PathBuf,
}

impl ReproducibilityCheck {
    /// Returns whether the packages match. `build` receives a new working directory, and the directory to which it must
    /// write the packages of `version` and their checksum file.
    pub(super) fn run(&self, version: &str, mut build: impl FnMut(&Path, &Path) -> Result<()>) -> Result<bool> {
        let is_inside =
            |file: &Path, directory: &Path| directory.canonicalize().is_ok_and(|directory| file.starts_with(directory));
        if let Some(Ok(list)) = self.against.as_deref().map(Path::canonicalize)
            && (is_inside(&list, &self.scratch) || is_inside(&list, &self.output))
        {
            return Err(format!(
                "{} is in a directory that this check replaces. Move it elsewhere first",
                list.display()
            )
            .into());
        }
        let mut build_in = |name: &str| -> Result<PathBuf> {
            let place = cleared(self.scratch.join(name))?;
            let packages = place.join("packages");
            build(&place, &packages)?;
            Ok(packages)
        };
        let list = match &self.against {
            Some(file) => file.clone(),
            None => build_in("first")?.join(checksums::FILE_NAME),
        };
        let expected = Checksums::read(&list)?;
        if !expected.names().any(|name| name.contains(version)) {
            return Err(format!(
                "{} lists no file of version {version}. Check out the commit whose ID ends the listed files' version",
                list.display()
            )
            .into());
        }
        // This path differs from the first build's in length and depth.
        let packages = build_in("second/one-that-lies-deeper")?;
        let built = Checksums::read(&packages.join(checksums::FILE_NAME))?;
        let differences = built.differences(&expected);
        if !differences.is_empty() {
            println!("{}", differences.join("\n"));
            println!("DIFFERENT: {} does not match {}", packages.display(), list.display());
            return Ok(false);
        }
        fs::create_dir_all(cleared(self.output.clone())?)?;
        // The scratch directory can be on another file system, so renaming could fail.
        for name in built.names().chain([checksums::FILE_NAME]) {
            fs::copy(packages.join(name), self.output.join(name))?;
        }
        fs::remove_dir_all(&self.scratch)?;
        println!("{}:\n{built}identical", self.output.display());
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: &str = "1.0+abc";
    const PACKAGE: &str = "cgs-1.0+abc";

    fn write_package(directory: &Path, content: &str) -> Result<()> {
        fs::create_dir_all(directory)?;
        fs::write(directory.join(PACKAGE), content)?;
        Checksums::from_packages(&[directory.join(PACKAGE)])?.write_to(directory)
    }

    /// Runs a check that must build exactly once for each of `contents`.
    fn check(directory: &Path, against: Option<&str>, contents: &[&str]) -> Result<bool> {
        let check = ReproducibilityCheck {
            against: against.map(|file| directory.join(file)),
            scratch: directory.join("scratch"),
            output: directory.join("output"),
        };
        let mut contents = contents.iter();
        let result = check.run(VERSION, |_, packages| write_package(packages, contents.next().unwrap()));
        assert_eq!(contents.next(), None);
        result
    }

    #[test]
    fn check_keeps_the_packages_only_if_both_builds_match() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let output = directory.join("output");
        assert!(!check(directory, None, &["one", "other"]).unwrap());
        assert!(!output.exists() && directory.join("scratch/first/packages").join(PACKAGE).exists());
        fs::create_dir_all(output.join("stale")).unwrap();
        assert!(check(directory, None, &["same", "same"]).unwrap());
        assert_eq!(fs::read_to_string(output.join(PACKAGE)).unwrap(), "same");
        assert!(output.join(checksums::FILE_NAME).exists());
        assert!(!output.join("stale").exists() && !directory.join("scratch").exists());
    }

    #[test]
    fn check_against_a_list_builds_once_and_never_compares_a_build_with_itself() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        write_package(&directory.join("received"), "released").unwrap();
        for (content, matches) in [("altered", false), ("released", true)] {
            assert_eq!(check(directory, Some("received/SHA256SUMS"), &[content]).unwrap(), matches);
        }
        for place in ["output", "scratch/second/one-that-lies-deeper/packages"] {
            write_package(&directory.join(place), "released").unwrap();
            check(directory, Some(&format!("{place}/SHA256SUMS")), &[]).unwrap_err();
            assert!(directory.join(place).join(PACKAGE).exists());
        }
    }

    #[test]
    fn unusable_list_is_rejected_before_the_build() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        fs::write(directory.join("empty"), "").unwrap();
        fs::write(directory.join("older"), "0".repeat(64) + "  cgs-0.9+def\n").unwrap();
        for (file, reason) in [("absent", "No such file"), ("empty", "no files"), ("older", VERSION)] {
            let error = check(directory, Some(file), &[]).unwrap_err().to_string();
            assert!(error.contains(file) && error.contains(reason), "{error}");
        }
    }
}
