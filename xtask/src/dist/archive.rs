//! Writes reproducible tar and cpio archives. Entries are sorted and share one timestamp, so the bytes depend only on
//! the content.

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
/// Maximum length of the directories that a ustar header can put in front of a name.
const MAX_PREFIX: usize = 155;

/// Maximum file size in a tar header without extensions.
const MAX_SIZE: u64 = 0o77_777_777_777;

/// Names and contents in a cpio archive are padded to a multiple of this size.
const CPIO_ALIGNMENT: u64 = 4;

/// A numeric user ID, which is also used as the group ID.
pub(super) type Owner = u32;

pub(super) const ROOT: Owner = 0;

#[derive(Debug, Clone)]
enum Content {
    Directory,
    Bytes(Vec<u8>),
    Copy(PathBuf),
    /// A character device with its major and minor number.
    Device(u32, u32),
}

impl Content {
    /// Returns a reader for the content, and the content's size.
    fn open(&self) -> Result<(Box<dyn Read + '_>, u64)> {
        Ok(match self {
            Self::Directory | Self::Device(..) => (Box::new(io::empty()), 0),
            Self::Bytes(bytes) => (Box::new(bytes.as_slice()), bytes.len() as u64),
            Self::Copy(from) => {
                let file = File::open(from).map_err(|why| format!("{}: {why}", from.display()))?;
                let size = file.metadata()?.len();
                (Box::new(file), size)
            }
        })
    }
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
        self.add(path, TreeEntry { mode, owner, content: Content::Directory });
    }

    /// Adds a world-readable file with the given content.
    pub(super) fn text(&mut self, path: &str, text: impl Into<Vec<u8>>) {
        self.add(path, TreeEntry { mode: 0o644, owner: ROOT, content: Content::Bytes(text.into()) });
    }

    /// Adds a copy of the file at `from`. The file is only read when the archive is written.
    pub(super) fn copy(&mut self, path: &str, from: &Path, mode: u32) {
        self.add(path, TreeEntry { mode, owner: ROOT, content: Content::Copy(from.to_path_buf()) });
    }

    pub(super) fn character_device(&mut self, path: &str, mode: u32, (major, minor): (u32, u32)) {
        self.add(path, TreeEntry { mode, owner: ROOT, content: Content::Device(major, minor) });
    }

    /// Returns the paths of all entries except directories.
    pub(super) fn file_paths(&self) -> impl Iterator<Item = &str> {
        let files = self.0.iter().filter(|(_, entry)| !matches!(entry.content, Content::Directory));
        files.map(|(path, _)| path.as_str())
    }

    /// Returns the total size of the files, each rounded up to a multiple of `unit` bytes.
    pub(super) fn size(&self, unit: u64) -> Result<u64> {
        let rounded = |entry: &TreeEntry| Ok(entry.content.open()?.1.next_multiple_of(unit));
        self.0.values().map(rounded).sum()
    }

    /// Adds an entry along with any missing parent directories.
    fn add(&mut self, path: &str, entry: TreeEntry) {
        for (at, _) in path.match_indices('/') {
            let above = path.get(..at).unwrap_or_default().to_owned();
            self.0.entry(above).or_insert(TreeEntry { mode: 0o755, owner: ROOT, content: Content::Directory });
        }
        self.0.insert(path.to_owned(), entry);
    }

    /// Writes a tar archive to a new file. `time` is the timestamp of every entry, in seconds since the Unix epoch.
    pub(super) fn write(&self, to: &Path, time: i64) -> Result<()> {
        let mut archive = io::BufWriter::new(File::create(to)?);
        self.write_entries(&mut archive, BLOCK_SIZE, |path, entry, size| header(path, entry, size, time))?;
        io::copy(&mut io::repeat(0).take(2 * BLOCK_SIZE), &mut archive)?;
        Ok(archive.flush()?)
    }

    /// Writes a cpio archive to a new file. Every timestamp is zero, so that a guest's launch measurement changes only
    /// when its files do.
    pub(super) fn write_cpio(&self, to: &Path) -> Result<()> {
        let mut archive = io::BufWriter::new(File::create(to)?);
        let mut inode = 0;
        self.write_entries(&mut archive, CPIO_ALIGNMENT, |path, entry, size| {
            inode += 1;
            let (file_type, device) = match entry.content {
                Content::Directory => (0o040_000, (0, 0)),
                Content::Bytes(_) | Content::Copy(_) => (0o100_000, (0, 0)),
                Content::Device(major, minor) => (0o020_000, (major, minor)),
            };
            cpio_header(path, inode, file_type | entry.mode, entry.owner, size, device)
        })?;
        archive.write_all(&cpio_header("TRAILER!!!", 0, 0, ROOT, 0, (0, 0))?)?;
        Ok(archive.flush()?)
    }

    /// Writes each entry's header, followed by its content padded to a multiple of `alignment`. Sorting by path puts
    /// every directory before its contents.
    fn write_entries(
        &self,
        archive: &mut impl Write,
        alignment: u64,
        mut header: impl FnMut(&str, &TreeEntry, u64) -> Result<Vec<u8>>,
    ) -> Result<()> {
        for (path, entry) in &self.0 {
            let (mut content, size) = entry.content.open()?;
            archive.write_all(&header(path, entry, size)?)?;
            if io::copy(&mut content, archive)? != size {
                return Err(format!("the content of {path} changed while it was read").into());
            }
            io::copy(&mut io::repeat(0).take(size.next_multiple_of(alignment) - size), archive)?;
        }
        Ok(())
    }
}

/// Returns an entry's header and name in cpio's "newc" format, as described in Linux's
/// `Documentation/driver-api/early-userspace/buffer-format.rst`.
fn cpio_header(path: &str, inode: u32, mode: u32, owner: Owner, size: u64, device: (u32, u32)) -> Result<Vec<u8>> {
    let size = u32::try_from(size).map_err(|_| format!("{path} does not fit into a cpio archive: {size} bytes"))?;
    let name_size = u32::try_from(path.len() + 1)?;
    let links = 1;
    let time = 0;
    let checksum = 0;
    let (major, minor) = device;
    let fields = [inode, mode, owner, owner, links, time, size, 0, 0, major, minor, name_size, checksum];
    let fields = fields.map(|field| format!("{field:08x}")).concat();
    let mut header = format!("070701{fields}{path}\0").into_bytes();
    header.resize(header.len().next_multiple_of(usize::try_from(CPIO_ALIGNMENT)?), 0);
    Ok(header)
}

/// Returns an entry's header in the POSIX ustar format.
fn header(path: &str, entry: &TreeEntry, size: u64, time: i64) -> Result<Vec<u8>> {
    if matches!(entry.content, Content::Device(..)) {
        return Err(format!("{path} is a device, which only a cpio archive can contain").into());
    }
    let is_directory = matches!(entry.content, Content::Directory);
    let name = if is_directory { format!("{path}/") } else { path.to_owned() };
    let fits = size <= MAX_SIZE && (0..=MAX_SIZE.cast_signed()).contains(&time);
    let Some((prefix, name)) = split_name(&name).filter(|_| fits) else {
        return Err(format!("{name} does not fit into an archive: its name, size or time is too long").into());
    };
    let octal = |number: u64, width: usize| format!("{number:0width$o}\0").into_bytes();
    let with = |checksum: &[u8]| {
        let owner = octal(entry.owner.into(), 7);
        let fields: [(&[u8], usize); 10] = [
            (name.as_bytes(), MAX_NAME),
            (&octal(entry.mode.into(), 7), 8),
            (&owner, 8),
            (&owner, 8),
            (&octal(size, 11), 12),
            (&octal(time.cast_unsigned(), 11), 12),
            (checksum, 8),
            (if is_directory { b"5" } else { b"0" }, 101),
            (b"ustar\x0000", 88),
            // The prefix is followed by 12 bytes of padding.
            (prefix.as_bytes(), MAX_PREFIX + 12),
        ];
        let padded =
            fields.iter().flat_map(|(field, width)| field.iter().copied().chain(std::iter::repeat(0)).take(*width));
        padded.collect::<Vec<u8>>()
    };
    let sum: u64 = with(&[b' '; 8]).into_iter().map(u64::from).sum();
    Ok(with(format!("{sum:06o}\0 ").as_bytes()))
}

/// Splits a path at a slash into the prefix and name fields of a ustar header. The prefix is empty for a short path.
fn split_name(path: &str) -> Option<(&str, &str)> {
    if path.len() <= MAX_NAME {
        return Some(("", path));
    }
    let mut splits = path.match_indices('/').filter_map(|(at, _)| Some((path.get(..at)?, path.get(at + 1..)?)));
    splits.find(|(prefix, name)| prefix.len() <= MAX_PREFIX && (1..=MAX_NAME).contains(&name.len()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::dist::command_output;

    #[test]
    fn cpio_archive_has_the_newc_layout() {
        let mut tree = Tree::default();
        tree.text("init", "hello");
        tree.character_device("dev/console", 0o600, (5, 1));
        tree.directory("data", 0o700, 65532);
        let file = std::env::temp_dir().join(format!("xtask-cpio-{}", std::process::id()));
        tree.write_cpio(&file).unwrap();
        let archive = std::fs::read_to_string(&file).unwrap();
        assert!(tree.write(&file, 0).is_err(), "tar archives have no devices");
        std::fs::remove_file(file).unwrap();
        let entry = |fields: &str, rest: &str| {
            let fields: Vec<String> = fields.split(' ').map(|field| format!("{field:0>8}")).collect();
            format!("070701{}{rest}", fields.concat())
        };
        let expected = [
            entry("1 41c0 fffc fffc 1 0 0 0 0 0 0 5 0", "data\0\0"),
            entry("2 41ed 0 0 1 0 0 0 0 0 0 4 0", "dev\0\0\0"),
            entry("3 2180 0 0 1 0 0 0 0 5 1 c 0", "dev/console\0\0\0"),
            entry("4 81a4 0 0 1 0 5 0 0 0 0 5 0", "init\0\0hello\0\0\0"),
            entry("0 0 0 0 1 0 0 0 0 0 0 b 0", "TRAILER!!!\0\0\0\0"),
        ];
        assert_eq!(archive, expected.concat());
    }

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
        let listing =
            command_output(Command::new("tar").env("TZ", "UTC").args(["--numeric-owner", "-tvf"]).arg(&archive))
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
        let long = format!("{}/{}", "d".repeat(90), "f".repeat(100));
        tree.text(&long, "found");
        tree.write(&archive, 0).unwrap();
        let content = command_output(Command::new("tar").arg("-xOf").arg(&archive).arg(&long));
        assert_eq!(content.unwrap(), "found");
        tree.text(&"n".repeat(101), "");
        let refused = tree.write(&archive, 0).unwrap_err().to_string();
        std::fs::remove_dir_all(directory).unwrap();
        assert!(refused.contains("does not fit"), "{refused}");
    }
}
