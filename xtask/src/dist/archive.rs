//! Writes reproducible tar archives. Entries are sorted and share one timestamp, so the bytes depend only on the
//! content.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use crate::Result;

const BLOCK_SIZE: u64 = 512;

/// Maximum length of a file name in a tar header without extensions.
const MAX_NAME: usize = 100;

/// Maximum file size in a tar header without extensions.
const MAX_SIZE: u64 = 0o77_777_777_777;

/// A numeric user ID, which is also used as the group ID.
pub(super) type Owner = u32;

pub(super) const ROOT: Owner = 0;

#[derive(Debug, Clone)]
enum Content {
    Directory,
    Bytes(Vec<u8>),
    Copy(PathBuf),
}

#[derive(Debug, Clone)]
struct TreeEntry {
    mode: u32,
    owner: Owner,
    content: Content,
}

/// The files and directories of an archive, keyed by path relative to the root.
#[derive(Debug, Clone, Default)]
pub(super) struct Tree(BTreeMap<String, TreeEntry>);

impl Tree {
    pub(super) fn directory(&mut self, path: &str, mode: u32, owner: Owner) {
        self.add(
            path,
            TreeEntry {
                mode,
                owner,
                content: Content::Directory,
            },
        );
    }

    /// Adds a world-readable file with the given content.
    pub(super) fn text(&mut self, path: &str, text: impl Into<Vec<u8>>) {
        self.add(
            path,
            TreeEntry {
                mode: 0o644,
                owner: ROOT,
                content: Content::Bytes(text.into()),
            },
        );
    }

    /// Adds a copy of the file at `from`. The file is only read when the archive is written.
    pub(super) fn copy(&mut self, path: &str, from: &Path, mode: u32) {
        self.add(
            path,
            TreeEntry {
                mode,
                owner: ROOT,
                content: Content::Copy(from.to_path_buf()),
            },
        );
    }

    /// Adds an entry along with any missing parent directories.
    fn add(&mut self, path: &str, entry: TreeEntry) {
        for (at, _) in path.match_indices('/') {
            let above = path.get(..at).unwrap_or_default().to_owned();
            self.0.entry(above).or_insert(TreeEntry {
                mode: 0o755,
                owner: ROOT,
                content: Content::Directory,
            });
        }
        self.0.insert(path.to_owned(), entry);
    }

    /// Writes the archive to a new file. `time` is the timestamp of every entry, in seconds since the Unix epoch.
    pub(super) fn write(&self, to: &Path, time: i64) -> Result<()> {
        let mut archive = io::BufWriter::new(File::create(to)?);
        for (path, entry) in &self.0 {
            let (mut content, size): (Box<dyn Read>, u64) = match &entry.content {
                Content::Directory => (Box::new(io::empty()), 0),
                Content::Bytes(bytes) => (Box::new(bytes.as_slice()), bytes.len() as u64),
                Content::Copy(from) => {
                    let file = File::open(from).map_err(|why| format!("{}: {why}", from.display()))?;
                    let size = file.metadata()?.len();
                    (Box::new(file), size)
                }
            };
            archive.write_all(&header(path, entry, size, time)?)?;
            if io::copy(&mut content, &mut archive)? != size {
                return Err(format!("the content of {path} changed while it was read").into());
            }
            io::copy(
                &mut io::repeat(0).take(size.next_multiple_of(BLOCK_SIZE) - size),
                &mut archive,
            )?;
        }
        io::copy(&mut io::repeat(0).take(2 * BLOCK_SIZE), &mut archive)?;
        archive.flush()?;
        Ok(())
    }
}

/// Returns an entry's header in the POSIX ustar format.
fn header(path: &str, entry: &TreeEntry, size: u64, time: i64) -> Result<Vec<u8>> {
    let is_directory = matches!(entry.content, Content::Directory);
    let name = if is_directory {
        format!("{path}/")
    } else {
        path.to_owned()
    };
    if name.len() > MAX_NAME || size > MAX_SIZE || !(0..=MAX_SIZE.cast_signed()).contains(&time) {
        return Err(format!("{name} does not fit into an archive: its name, size or time is too long").into());
    }
    let octal = |number: u64, width: usize| format!("{number:0width$o}\0").into_bytes();
    let with = |checksum: &[u8]| {
        let owner = octal(entry.owner.into(), 7);
        let fields: [(&[u8], usize); 9] = [
            (name.as_bytes(), MAX_NAME),
            (&octal(entry.mode.into(), 7), 8),
            (&owner, 8),
            (&owner, 8),
            (&octal(size, 11), 12),
            (&octal(time.cast_unsigned(), 11), 12),
            (checksum, 8),
            (if is_directory { b"5" } else { b"0" }, 101),
            (b"ustar\x0000", 255),
        ];
        let padded = fields
            .iter()
            .flat_map(|(field, width)| field.iter().copied().chain(std::iter::repeat(0)).take(*width));
        padded.collect::<Vec<u8>>()
    };
    let sum: u64 = with(&[b' '; 8]).into_iter().map(u64::from).sum();
    Ok(with(format!("{sum:06o}\0 ").as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::dist::command_output;

    #[test]
    fn archives_are_readable_by_tar() {
        let directory = std::env::temp_dir().join(format!("xtask-tar-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let mut tree = Tree::default();
        tree.directory("data", 0o700, 65532);
        tree.text("b/long/file", vec![b'x'; 1000]);
        tree.copy("a", Path::new("/bin/true"), 0o755);
        let archive = directory.join("x.tar");
        tree.write(&archive, 1_000_000_000).unwrap();
        let listing = command_output(
            Command::new("tar")
                .env("TZ", "UTC")
                .args(["--numeric-owner", "-tvf"])
                .arg(&archive),
        )
        .unwrap();
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>().join(" ");
        let size = std::fs::metadata("/bin/true").unwrap().len();
        assert_eq!(
            listing.lines().map(words).collect::<Vec<_>>(),
            [
                &format!("-rwxr-xr-x 0/0 {size} 2001-09-09 01:46 a"),
                "drwxr-xr-x 0/0 0 2001-09-09 01:46 b/",
                "drwxr-xr-x 0/0 0 2001-09-09 01:46 b/long/",
                "-rw-r--r-- 0/0 1000 2001-09-09 01:46 b/long/file",
                "drwx------ 65532/65532 0 2001-09-09 01:46 data/",
            ]
        );
        tree.text(&"n".repeat(101), "");
        let refused = tree.write(&archive, 0).unwrap_err().to_string();
        std::fs::remove_dir_all(directory).unwrap();
        assert!(refused.contains("does not fit"), "{refused}");
    }
}
