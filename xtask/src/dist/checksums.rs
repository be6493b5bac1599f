//! Reads, writes and compares lists of packages in the format of `sha256sum`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
};

use regex::Regex;

use super::digest;
use crate::Result;

pub(super) const FILE_NAME: &str = "SHA256SUMS";

/// The SHA-256 digest of each package, by file name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Checksums(BTreeMap<String, String>);

impl Checksums {
    pub(super) fn from_packages(packages: &[PathBuf]) -> Result<Self> {
        let entry =
            |package: &PathBuf| Ok((package.file_name().unwrap_or_default().display().to_string(), digest(package)?));
        packages.iter().map(entry).collect::<Result<_>>().map(Self)
    }

    pub(super) fn read(file: &Path) -> Result<Self> {
        let read = || Self::parse(&std::fs::read_to_string(file)?);
        read().map_err(|why| format!("{}: {why}", file.display()).into())
    }

    pub(super) fn write_to(&self, directory: &Path) -> Result<()> {
        Ok(std::fs::write(directory.join(FILE_NAME), self.to_string())?)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns a line for each file that is missing, extra or different in this build.
    pub(super) fn differences(&self, expected: &Self) -> Vec<String> {
        let names: BTreeSet<&str> = self.names().chain(expected.names()).collect();
        let describe = |name| match (self.0.get(name), expected.0.get(name)) {
            (None, _) => Some(format!("missing: {name} is listed, but was not built")),
            (_, None) => Some(format!("extra: {name} was built, but is not listed")),
            (Some(built), Some(listed)) => {
                (built != listed).then(|| format!("different: {name} has SHA-256 {built} instead of {listed}"))
            }
        };
        names.into_iter().filter_map(describe).collect()
    }

    fn parse(text: &str) -> Result<Self> {
        // `sha256sum --binary` writes an asterisk in place of the second space.
        let pattern = Regex::new(r"^([[:xdigit:]]{64}) [ *]([[:graph:]--/]+)$")?;
        let mut digests = BTreeMap::new();
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty()) {
            let (_, [digest, name]) = pattern.captures(line).map(|found| found.extract()).ok_or_else(|| {
                format!("line {number} must have 64 hexadecimal digits, two spaces and a file name without a directory")
            })?;
            if digests.insert(name.to_owned(), digest.to_ascii_lowercase()).is_some() {
                return Err(format!("line {number} lists {name} a second time").into());
            }
        }
        if digests.is_empty() {
            return Err("no files are listed".into());
        }
        Ok(Self(digests))
    }
}

impl fmt::Display for Checksums {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, digest)| writeln!(formatter, "{digest}  {name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(digit: &str, name: &str) -> String {
        format!("{}  {name}\n", digit.repeat(64))
    }

    #[test]
    fn every_missing_extra_and_different_file_is_reported() {
        let [built, expected] =
            [[line("0", "same"), line("1", "b"), line("2", "c")], [line("3", "c"), line("1", "a"), line("0", "same")]]
                .map(|lines| Checksums::parse(&lines.concat()).unwrap());
        let different = format!("different: c has SHA-256 {} instead of {}", "2".repeat(64), "3".repeat(64));
        assert_eq!(
            built.differences(&expected),
            ["missing: a is listed, but was not built", "extra: b was built, but is not listed", &different]
        );
        assert!(built.differences(&built).is_empty());
    }

    #[test]
    fn binary_mode_capitals_and_line_endings_are_normalised() {
        let text = format!("{} *file\r\n\r\n", "A".repeat(64));
        assert_eq!(Checksums::parse(&text).unwrap().to_string(), line("a", "file"));
    }

    #[test]
    fn malformed_lists_are_rejected() {
        for (text, reason) in [
            ("\n".to_owned(), "no files"),
            (line("0", "a") + "<html>", "line 2 must"),
            (line("g", "a"), "line 1 must"),
            (line("00", "a"), "line 1 must"),
            (line("0", ""), "line 1 must"),
            (line("0", "../a"), "line 1 must"),
            (line("0", "\u{1b}[2J"), "line 1 must"),
            (line("0", "a") + &line("1", "a"), "a second time"),
        ] {
            let error = Checksums::parse(&text).unwrap_err().to_string();
            assert!(error.contains(reason), "{text:?}: {error}");
        }
    }
}
