//! The index of a data set that consists of many files (D94).
//!
//! Each part is an age file with its own key. The index has one line of JSON for each part, and is encrypted with the
//! granted key. A grant pins the index, which pins the parts, so a host cannot omit, swap or repeat one.

use std::{
    collections::BTreeSet,
    io::{self, BufRead as _, BufReader, Read, Write},
    sync::Arc,
};

use serde_json::{Value, json};

use super::{DataVersion, format_of};
use crate::{Zeroizing, age::Identity};

/// Maximum number of parts in a data set.
pub const MAX_PARTS: usize = 100_000;

/// The PAX record that distinguishes a folder's archive from a tar file that was encrypted as an ordinary file.
pub const FOLDER_MARKER: &[u8] = b"28 comment=cgs data encrypt\n";

/// A reader holds the index in memory.
const MAX_INDEX_BYTES: u64 = 64 << 20;
const MAX_LINE_BYTES: u64 = 64 << 10;
const MAX_PATH_BYTES: usize = 1024;

/// A job's format has at most 32 bytes, including `.parts`.
const MAX_FORMAT_BYTES: usize = 26;

/// One file of a data set.
#[derive(Debug, Clone)]
pub struct Part {
    /// The file's path within the owner's folder.
    pub path: String,
    /// The length of the decrypted file, in bytes.
    pub size: u64,
    /// The encrypted file's path, relative to the folder that contains the index.
    pub object: String,
    /// The key that decrypts only this part.
    pub key: Identity,
    /// The digests of the encrypted file.
    pub version: Arc<DataVersion>,
}

impl Part {
    /// Returns whether an index can contain this path, which must stay within its folder.
    #[must_use]
    pub fn is_valid_path(path: &str) -> bool {
        let is_plain = |name: &str| !matches!(name, "" | "." | "..") && !name.contains(char::is_control);
        path.len() <= MAX_PATH_BYTES && path.split('/').all(is_plain)
    }

    fn parse(line: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(line).ok()?;
        let path = |field: &str| value.get(field)?.as_str().filter(|path| Self::is_valid_path(path)).map(str::to_owned);
        let version = DataVersion::from_json(value.get("version")?)?;
        Some(Self {
            path: path("path")?,
            size: value.get("size")?.as_u64().filter(|size| *size < version.length())?,
            object: path("object")?,
            key: value.get("key")?.as_str()?.parse().ok()?,
            version: Arc::new(version),
        })
    }
}

/// Writes the index of `parts`, which must be sorted by path.
///
/// # Errors
/// Fails if writing fails, or if the index is too large to be read.
pub fn write_index(parts: &[Part], mut output: impl Write) -> io::Result<()> {
    let mut length = 0;
    for Part { path, size, object, key, version } in parts {
        let key = key.to_text().map_err(io::Error::other)?;
        let part = json!({ "path": path, "size": size, "object": object, "key": *key, "version": version.to_json() });
        let line = Zeroizing::new(format!("{part}\n"));
        length += line.len() as u64;
        check_size(parts.len(), length)?;
        output.write_all(line.as_bytes())?;
    }
    Ok(())
}

/// Reads an index.
///
/// # Errors
/// Fails if reading fails, or if the index is too large, invalid or not sorted by path.
pub fn read_index(input: impl Read) -> io::Result<Vec<Part>> {
    let mut input = BufReader::new(input);
    let mut parts: Vec<Part> = Vec::new();
    let mut length = 0;
    loop {
        let mut line = Zeroizing::new(String::new());
        if input.by_ref().take(MAX_LINE_BYTES).read_line(&mut line)? == 0 {
            return Ok(parts);
        }
        length += line.len() as u64;
        let number = parts.len() + 1;
        check_size(number, length)?;
        let part = Part::parse(&line).filter(|part| parts.last().is_none_or(|last| last.path < part.path));
        parts.push(part.ok_or_else(|| io::Error::other(format!("line {number} of the index is invalid")))?);
    }
}

fn check_size(parts: usize, length: u64) -> io::Result<()> {
    if parts <= MAX_PARTS && length <= MAX_INDEX_BYTES {
        return Ok(());
    }
    let megabytes = MAX_INDEX_BYTES >> 20;
    Err(io::Error::other(format!("an index is limited to {MAX_PARTS} parts and {megabytes} MiB. Split the data set")))
}

/// Returns the format of a data set with these paths, such as `parquet.parts`, or `files.parts` if they differ. As in
/// Spark, names that start with `.` or `_` are not data, unless they are partitions such as `_day=1`.
pub fn format_of_parts<'a>(paths: impl IntoIterator<Item = &'a str>) -> String {
    let is_hidden = |name: &str| name.starts_with('.') || (name.starts_with('_') && !name.contains('='));
    let data = paths.into_iter().filter(|path| !path.split('/').any(is_hidden));
    let formats: BTreeSet<String> = data.map(format_of).collect();
    let common = formats.first().filter(|format| formats.len() == 1 && (1..=MAX_FORMAT_BYTES).contains(&format.len()));
    format!("{}.parts", common.map_or("files", String::as_str))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(paths: &[&str], object: &str) -> io::Result<Vec<String>> {
        let part = |path: &&str| Part {
            path: (*path).into(),
            size: 1,
            object: object.into(),
            key: Identity::generate().unwrap(),
            version: Arc::new(DataVersion::of(&b"abc"[..], 3).unwrap()),
        };
        let mut index = Vec::new();
        write_index(&paths.iter().map(part).collect::<Vec<_>>(), &mut index)?;
        Ok(read_index(&*index)?.into_iter().map(|part| part.path).collect())
    }

    #[test]
    fn index_lists_each_path_once_and_within_its_folder() {
        assert_eq!(round_trip(&["a/ü 1", "b"], "x/1.age").unwrap(), ["a/ü 1", "b"]);
        for paths in [&["a", "a"][..], &["../a"], &["/a"], &["a\n"]] {
            assert!(round_trip(paths, "1.age").is_err(), "{paths:?}");
        }
        assert!(round_trip(&["a"], "../1.age").is_err());
    }

    #[test]
    fn format_ignores_markers_and_checksums() {
        assert_eq!(format_of_parts(["_SUCCESS", "_d=1/.0.crc", "_d=1/0.snappy.parquet"]), "parquet.parts");
        assert_eq!(format_of_parts(["a.csv", "b.json"]), "files.parts");
    }
}
