//! Packs folders into tar archives and unpacks them. Archives contain only regular files and directories, with no
//! owners or links.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Read, Write},
    os::unix::{
        ffi::{OsStrExt as _, OsStringExt as _},
        fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    },
    path::{Component, Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use crypto::dataset::FOLDER_MARKER;
use rustix::fs::{Access, access};
use tar::{Archive, EntryType, Header};

use super::copy::{IoLocation, Progress};
use crate::{
    error::{Result, TaskError, usage},
    new_file::{InterruptibleWork, directory, make_directory},
};

const BLOCK: usize = 512;
/// Maximum length of a path in an archive, in bytes, matching Linux.
const MAX_PATH: u64 = 4096;
const MAX_LISTED_ENTRIES: usize = 5;

/// A folder whose entries have all been checked to be readable.
pub struct Folder {
    path: PathBuf,
    follows_links: bool,
    /// Total size of all files, in bytes.
    size: u64,
}

impl Folder {
    /// Scans all entries, so that problems are reported before anything is written.
    pub fn new(path: &Path, follows_links: bool) -> Result<Self> {
        let path = path.canonicalize().map_err(TaskError::file(path))?;
        let mut folder = Self { path, follows_links, size: 0 };
        let mut size = 0;
        let mut faults = Vec::new();
        folder.walk(&mut |path, found| {
            match found {
                Ok(found) if found.is_file() => size += found.len(),
                Ok(_) => {}
                Err(why) => faults.push(format!("{}: {why}", path.display())),
            }
            Ok(())
        })?;
        if faults.is_empty() {
            folder.size = size;
            return Ok(folder);
        }
        let faults = crate::abridge(faults, MAX_LISTED_ENTRIES);
        Err(usage!("nothing was encrypted, because these entries cannot be archived:\n  {}", faults.join("\n  ")))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the folder's name, which is the top-level directory in the archive.
    pub fn name(&self) -> String {
        self.path.file_name().map_or("data".into(), |name| name.to_string_lossy().into_owned())
    }

    /// Returns the paths of all files, relative to the folder.
    pub fn files(&self) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        self.walk(&mut |path, found| {
            if found.map_err(|why| usage!("{}: {why}", path.display()))?.is_file() {
                files.push(path.strip_prefix(&self.path).unwrap_or(path).to_owned());
            }
            Ok(())
        })?;
        Ok(files)
    }

    /// Returns the total size of all files, in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Fails if `path`, which `what` describes, is inside the folder.
    pub fn check_outside(&self, path: &Path, what: &str) -> Result {
        if !path.canonicalize().is_ok_and(|path| path.starts_with(&self.path)) {
            return Ok(());
        }
        Err(usage!("{what} would be included in the encrypted data. Keep it outside {}", self.path.display()))
    }

    /// Calls `visit` for each entry, directories before their contents, passing either its metadata or the reason why
    /// it cannot be archived.
    fn walk(&self, visit: &mut Visit) -> Result {
        let own = fs::metadata(&self.path).map_err(TaskError::file(&self.path))?;
        visit(&self.path, Ok(&own))?;
        self.enter(&self.path, &mut vec![(own.dev(), own.ino())], visit)
    }

    fn enter(&self, folder: &Path, above: &mut Vec<(u64, u64)>, visit: &mut Visit) -> Result {
        let names = fs::read_dir(folder)
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<OsString>>>());
        let mut names = match names {
            Ok(names) => names,
            Err(why) => return visit(folder, Err(why.to_string())),
        };
        names.sort();
        for name in names {
            let path = folder.join(name);
            match self.inspect_entry(&path) {
                Err(why) => visit(&path, Err(why))?,
                Ok(found) if found.is_dir() => {
                    let id = (found.dev(), found.ino());
                    if above.contains(&id) {
                        visit(&path, Err("a symbolic link to one of its parent directories".into()))?;
                        continue;
                    }
                    visit(&path, Ok(&found))?;
                    above.push(id);
                    self.enter(&path, above, visit)?;
                    above.pop();
                }
                Ok(found) => visit(&path, Ok(&found))?,
            }
        }
        Ok(())
    }

    /// Returns an entry's metadata, or the reason why it cannot be archived.
    fn inspect_entry(&self, path: &Path) -> Result<Metadata, String> {
        let mut found = path.symlink_metadata().map_err(|why| why.to_string())?;
        if found.is_symlink() {
            if !self.follows_links {
                return Err("a symbolic link; use --follow-links to include its target".into());
            }
            found = path.metadata().map_err(|why| format!("a symbolic link whose target cannot be read: {why}"))?;
        }
        if !found.is_dir() && !found.is_file() {
            return Err("a socket, pipe or device; remove it from the directory".into());
        }
        access(path, Access::READ_OK).map_err(|why| io::Error::from(why).to_string())?;
        Ok(found)
    }
}

type Visit<'a> = dyn FnMut(&Path, Result<&Metadata, String>) -> Result + 'a;

/// Copies a file, and fails if it changes meanwhile. Returns its size.
pub fn copy_file(
    mut file: File,
    from: &IoLocation,
    output: (&mut impl Write, &IoLocation),
    work: &InterruptibleWork,
) -> Result<u64> {
    let before = file.metadata().map_err(from.error_mapper())?;
    if !before.is_file() {
        // A pipe or device has no known length.
        return Progress::new(None, work).copy((&mut file, from), output);
    }
    let mut progress = Progress::new(Some(before.len()), work);
    // Read only as many bytes as the file had at the start, because copying a file that grows faster than it is read
    // would never end.
    let size = progress.copy((&mut Read::take(&mut file, before.len()), from), output)?;
    progress.end();
    check_unchanged(&file, &before, size, from)?;
    Ok(size)
}

/// Fails if a file has changed since `before`, or if it was not read completely.
pub fn check_unchanged(file: &File, before: &Metadata, read: u64, place: &IoLocation) -> Result {
    let after = file.metadata().map_err(place.error_mapper())?;
    let is_same =
        after.len() == before.len() && read == before.len() && after.modified().ok() == before.modified().ok();
    if is_same {
        return Ok(());
    }
    Err(TaskError::Conflict(format!(
        "{place} changed while it was being read, so nothing was written. Encrypt it again once it is complete"
    )))
}

/// Writes a folder as a tar archive, and returns the total size of its files in bytes.
pub fn pack(folder: &Folder, (output, to): (&mut impl Write, &IoLocation), work: &InterruptibleWork) -> Result<u64> {
    let mut progress = Progress::new(Some(folder.size), work);
    let prefix = folder.name();
    let mut size = 0;
    write_extension((output, to), EntryType::XGlobalHeader, "pax_global_header", FOLDER_MARKER)?;
    folder.walk(&mut |path, found| {
        let from = IoLocation::File(path.to_owned());
        let found = found.map_err(|why| {
            TaskError::Conflict(format!("{from} changed during encryption and can no longer be archived: {why}"))
        })?;
        let inner = path.strip_prefix(&folder.path).unwrap_or(path);
        let mut name = Path::new(&prefix).join(inner).into_os_string().into_vec();
        while name.last() == Some(&b'/') {
            name.pop();
        }
        let mut header = Header::new_gnu();
        header.set_mode(found.permissions().mode() & 0o777);
        header.set_mtime(u64::try_from(found.mtime()).unwrap_or_default());
        if found.is_dir() {
            name.push(b'/');
            header.set_entry_type(EntryType::Directory);
            return write_header((output, to), header, &name, 0);
        }
        let mut file = File::open(path).map_err(from.error_mapper())?;
        let before = file.metadata().map_err(from.error_mapper())?;
        header.set_entry_type(EntryType::Regular);
        write_header((output, to), header, &name, before.len())?;
        let read = progress.copy((&mut Read::take(&mut file, before.len()), &from), (output, to))?;
        check_unchanged(&file, &before, read, &from)?;
        size += read;
        pad((output, to), read)
    })?;
    progress.end();
    output.write_all(&[0; 2 * BLOCK]).map_err(to.error_mapper())?;
    Ok(size)
}

/// Writes an entry's header, preceded by a GNU long-name entry if the name does not fit.
fn write_header((output, to): (&mut impl Write, &IoLocation), mut header: Header, name: &[u8], size: u64) -> Result {
    header.set_size(size);
    let field = &mut header.as_old_mut().name;
    if name.len() > field.len() {
        write_extension((output, to), EntryType::GNULongName, "././@LongLink", &[name, b"\0"].concat())?;
    }
    field.iter_mut().zip(name).for_each(|(to, from)| *to = *from);
    header.set_cksum();
    output.write_all(header.as_bytes()).map_err(to.error_mapper())
}

/// Writes a metadata entry, such as a PAX global header or a GNU long name.
fn write_extension(
    (output, to): (&mut impl Write, &IoLocation),
    kind: EntryType,
    name: &str,
    content: &[u8],
) -> Result {
    let mut header = if kind.is_pax_global_extensions() { Header::new_ustar() } else { Header::new_gnu() };
    header.set_entry_type(kind);
    header.set_mode(0o644);
    write_header((output, to), header, name.as_bytes(), content.len() as u64)?;
    output.write_all(content).map_err(to.error_mapper())?;
    pad((output, to), content.len() as u64)
}

/// Pads an entry's content to a whole number of blocks.
fn pad((output, to): (&mut impl Write, &IoLocation), length: u64) -> Result {
    let rest = usize::try_from(length.next_multiple_of(BLOCK as u64) - length).unwrap_or_default();
    output.write_all([0; BLOCK].get(..rest).unwrap_or_default()).map_err(to.error_mapper())
}

/// Returns `true` if the first two blocks of decrypted data identify a packed folder.
pub fn is_packed(start: &[u8]) -> bool {
    start.get(BLOCK..).is_some_and(|record| record.starts_with(FOLDER_MARKER))
}

/// Extracts an archive into a new folder, stripping the top-level directory, and returns the total size of the files in
/// bytes. Only regular files and directories are accepted, so nothing can be written outside the folder.
pub fn unpack(
    (archive, from): (&mut impl Read, &IoLocation),
    folder: &Path,
    progress: &mut Progress<'_>,
) -> Result<u64> {
    let mut archive = Archive::new(archive);
    let mut long_name = None;
    let mut size = 0;
    for entry in archive.entries().map_err(from.error_mapper())?.raw(true) {
        let mut entry = entry.map_err(from.error_mapper())?;
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() {
            continue;
        }
        if kind.is_gnu_longname() {
            let mut name = Vec::new();
            Read::take(&mut entry, MAX_PATH + 1).read_to_end(&mut name).map_err(from.error_mapper())?;
            long_name = Some(name);
            continue;
        }
        let name = long_name.take().unwrap_or_else(|| entry.path_bytes().into_owned());
        let name = name.split(|byte| *byte == 0).next().unwrap_or_default();
        let path = folder.join(
            inner_path(name)
                .ok_or_else(|| unexpected_entry(from, name, "its path points outside the output directory"))?,
        );
        let mode = entry.header().mode().unwrap_or_default();
        let modified = entry.header().mtime().unwrap_or_default();
        if kind.is_dir() {
            if path != folder {
                fs::create_dir(&path).map_err(TaskError::file(&path))?;
            }
        } else if kind.is_file() {
            make_directory(directory(&path))?;
            let to = IoLocation::File(path.clone());
            let mode = if mode & 0o100 == 0 { 0o600 } else { 0o700 };
            let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
            let mut file = file.map_err(to.error_mapper())?;
            size += progress.copy((&mut entry, from), (&mut file, &to))?;
            // An out-of-range modification time is ignored rather than failing the extraction.
            let _ = UNIX_EPOCH.checked_add(Duration::from_secs(modified)).map(|time| file.set_modified(time));
        } else {
            return Err(unexpected_entry(from, name, "it is neither a regular file nor a directory"));
        }
    }
    // Read the source to its end, which verifies that it was not truncated.
    io::copy(archive.into_inner(), &mut io::sink()).map_err(from.error_mapper())?;
    Ok(size)
}

fn unexpected_entry(from: &IoLocation, name: &[u8], why: &str) -> TaskError {
    let name = String::from_utf8_lossy(name);
    TaskError::NotAsExpected(format!(
        "{from} contains an entry {name:?} that cannot be extracted, because {why}. Nothing was written"
    ))
}

/// Returns an entry's path without its first component, or `None` if the path would escape the folder.
fn inner_path(name: &[u8]) -> Option<PathBuf> {
    if name.len() as u64 > MAX_PATH {
        return None;
    }
    let mut components = Path::new(OsStr::from_bytes(name)).components();
    let is_plain = |component: &Component<'_>| matches!(component, Component::Normal(_));
    components.next().filter(is_plain)?;
    let inner = components.as_path();
    inner.components().all(|component| is_plain(&component)).then(|| inner.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Unpacks a single-entry archive into `room/data`, returning the error message on failure.
    fn unpacked(room: &Path, kind: EntryType, name: &str) -> Result<(), String> {
        let place = IoLocation::Stream("an archive");
        let mut archive = Vec::new();
        write_extension((&mut archive, &place), EntryType::XGlobalHeader, "pax_global_header", FOLDER_MARKER).unwrap();
        assert!(is_packed(&archive));
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o4777);
        header.set_link_name("/etc/hostname").unwrap();
        write_header((&mut archive, &place), header, name.as_bytes(), 0).unwrap();
        archive.extend([0; 2 * BLOCK]);
        let work = InterruptibleWork::default();
        let fill = |folder: &Path| unpack((&mut &*archive, &place), folder, &mut Progress::new(None, &work));
        work.make_folder(&room.join("data"), fill).map(drop).map_err(|why| why.to_string())
    }

    #[test]
    fn entries_cannot_escape_target_folder() {
        let scratch = tempfile::tempdir().unwrap();
        let room = scratch.path().join("room");
        fs::create_dir(&room).unwrap();
        let long = format!("patients/{}", "a/".repeat(3000));
        for (kind, name, says) in [
            (EntryType::Regular, "patients/../../stray", "points outside"),
            (EntryType::Regular, "../stray", "points outside"),
            (EntryType::Regular, "/tmp/stray", "points outside"),
            (EntryType::Directory, "..", "points outside"),
            (EntryType::Regular, &long, "points outside"),
            (EntryType::Symlink, "patients/link", "neither a regular file nor a directory"),
            (EntryType::Link, "patients/link", "neither a regular file nor a directory"),
            (EntryType::Char, "patients/device", "neither a regular file nor a directory"),
            (EntryType::Regular, "patients", "data"),
        ] {
            let said = unpacked(&room, kind, name).unwrap_err();
            assert!(said.contains(says), "{name:.40}: {said}");
            assert_eq!(fs::read_dir(&room).unwrap().count(), 0, "{name:.40}");
        }
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 1);
        // The archive of a data set with parts has no entries for directories.
        unpacked(&room, EntryType::Regular, "patients/implied/file").unwrap();
        assert_eq!(room.join("data/implied/file").metadata().unwrap().permissions().mode() & 0o7777, 0o700);
    }

    #[test]
    fn file_changed_during_read_is_detected() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("growing.csv");
        fs::write(&path, "row\n").unwrap();
        let file = File::open(&path).unwrap();
        let place = IoLocation::File(path.clone());
        let before = file.metadata().unwrap();
        check_unchanged(&file, &before, 4, &place).unwrap();
        assert!(check_unchanged(&file, &before, 3, &place).is_err(), "it was truncated and written again");
        fs::write(&path, "row\nrow\n").unwrap();
        let said = check_unchanged(&file, &before, 4, &place).unwrap_err().to_string();
        assert!(said.contains("growing.csv changed while it was being read"), "{said}");
    }
}
