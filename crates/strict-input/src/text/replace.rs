//! Atomic file replacement. Readers see either the old or the new content, even after a power failure.

use std::{
    fs::{self, File, OpenOptions, Permissions},
    io::{
        self, ErrorKind,
        ErrorKind::{InvalidInput, PermissionDenied, Unsupported},
        Write as _,
    },
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
    time::Duration,
};

/// The end of a temporary file's name.
const UNFINISHED: &str = ".cgs-unfinished";

/// Age after which a temporary file is assumed to have been left by a killed process. Writing a file takes only
/// seconds.
const MAX_AGE: Duration = Duration::from_secs(3600);

/// The permissions to give a replaced file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Keep the existing file's permissions. A new file gets the default permissions allowed by the umask.
    Kept,
    /// Only the file's owner has access.
    Owner,
}

/// Atomically replaces or creates a file. If `path` is a symbolic link, its target is replaced. Devices and pipes are
/// written to directly.
///
/// # Errors
/// Returns any file system error, in which case an existing file is left unchanged.
pub fn replace(path: &Path, content: &[u8], access: Access) -> io::Result<()> {
    replace_with(path, access, |file| file.write_all(content))
}

/// Like [`replace`], but `fill` writes the content to the new file.
///
/// # Errors
/// See [`replace`].
pub fn replace_with(path: &Path, access: Access, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let present = match fs::metadata(path) {
        Err(why) if why.kind() == ErrorKind::NotFound => None,
        present => Some(present?),
    };
    if present.as_ref().is_some_and(|present| !present.is_file()) {
        return fill(&mut OpenOptions::new().write(true).open(path)?);
    }
    let target = match &present {
        Some(_) => path.canonicalize()?,
        None => path.to_path_buf(),
    };
    let directory = target.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    let (new_mode, kept_bits) = match access {
        Access::Kept => (0o666, 0o7777),
        Access::Owner => (0o600, 0o700),
    };
    // Unlike `tempfile_in`, this keeps the temporary name out of error messages.
    let create = |path: &Path| OpenOptions::new().write(true).create_new(true).mode(new_mode).open(path);
    remove_unfinished(directory);
    let mut new = tempfile::Builder::new().suffix(UNFINISHED).make_in(directory, create)?;
    if let Some(present) = present {
        new.as_file().set_permissions(Permissions::from_mode(present.permissions().mode() & kept_bits))?;
    }
    fill(new.as_file_mut())?;
    new.as_file().sync_all()?;
    new.persist(&target)?;
    sync_directory(directory)
}

/// Removes the temporary files of killed processes, which can hold secrets. A failure does not block the replacement.
fn remove_unfinished(directory: &Path) {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_string_lossy().ends_with(UNFINISHED)) {
        let changed = entry.metadata().and_then(|metadata| metadata.modified());
        if changed.is_ok_and(|changed| changed.elapsed().is_ok_and(|age| age > MAX_AGE)) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Syncs a directory so that its new entries are durable. Succeeds without effect if the file system does not support
/// this, which is common for network shares.
///
/// # Errors
/// Returns any other I/O error, such as a disk failure.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory).and_then(|opened| opened.sync_all()) {
        Err(why) if matches!(why.kind(), InvalidInput | PermissionDenied | Unsupported) => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn replace_preserves_symlinks_and_permissions_and_cleans_up() {
        let folder = tempfile::tempdir().unwrap();
        let [file, link] = ["file", "link"].map(|name| folder.path().join(name));
        replace(&file, b"new", Access::Kept).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
        symlink(&file, &link).unwrap();
        replace(&link, b"newer", Access::Kept).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"newer");
        assert!(link.is_symlink());
        assert_eq!(mode(&file), 0o640);
        replace(&link, b"private", Access::Owner).unwrap();
        assert_eq!((mode(&file), fs::read(&file).unwrap()), (0o600, b"private".to_vec()));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    fn stale_temp_files_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let own = folder.path().join(".notes.new");
        let [left, written] = ["left", "written"].map(|name| folder.path().join(format!(".{name}{UNFINISHED}")));
        for file in [&left, &written, &own] {
            fs::write(file, "secret").unwrap();
        }
        for old in [&left, &own] {
            let time = std::time::SystemTime::now() - 2 * MAX_AGE;
            File::options().write(true).open(old).unwrap().set_modified(time).unwrap();
        }
        let fill = |_: &mut File| {
            let names = fs::read_dir(folder.path())?.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            assert_eq!(names.filter(|name| name.ends_with(UNFINISHED)).count(), 2, "the new file has such a name");
            Ok(())
        };
        replace_with(&folder.path().join("file"), Access::Kept, fill).unwrap();
        assert_eq!([left, written, own].map(|file| file.exists()), [false, true, true]);
    }

    #[test]
    fn failed_write_keeps_the_old_content_and_leaves_no_other_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("file");
        fs::write(&file, "old").unwrap();
        let fail = |new: &mut File| new.write_all(b"half").and(Err(ErrorKind::StorageFull.into()));
        assert_eq!(replace_with(&file, Access::Kept, fail).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read(&file).unwrap(), b"old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn new_private_file_has_owner_only_mode() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("key");
        replace(&file, b"secret", Access::Owner).unwrap();
        assert_eq!(mode(&file), 0o600);
    }

    #[test]
    fn devices_are_written_directly_and_missing_directory_fails() {
        replace(Path::new("/dev/null"), b"nowhere", Access::Owner).unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        let folder = tempfile::tempdir().unwrap();
        let nowhere = replace(&folder.path().join("no/file"), b"", Access::Kept).unwrap_err();
        assert_eq!(nowhere.kind(), ErrorKind::NotFound);
        assert!(replace(folder.path(), b"", Access::Kept).is_err(), "a folder is no file");
    }
}
