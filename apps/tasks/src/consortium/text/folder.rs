//! The directory of `consortium.yaml` and the files that it refers to. None of them may contain a private key, because
//! repositories are widely read and long-lived.

use std::{
    cell::Cell,
    fs,
    path::{Component, Path, PathBuf},
};

use crypto::ExposedKey;

use crate::{
    error::{Result, TaskError, usage},
    files,
};

/// Maximum total size of all referenced files, in bytes.
const MAX_BYTES: u64 = 64 << 20;

#[derive(Debug)]
pub(super) struct Folder {
    /// The path as the user typed it.
    shown: PathBuf,
    /// The canonical path, with symlinks resolved.
    real: PathBuf,
    /// Remaining size allowance for further files, in bytes.
    left: Cell<u64>,
}

impl Folder {
    pub(super) fn open(folder: &Path) -> Result<Self> {
        Ok(Self {
            shown: folder.to_owned(),
            real: fs::canonicalize(folder).map_err(TaskError::file(folder))?,
            left: Cell::new(MAX_BYTES),
        })
    }

    /// Resolves a file that `consortium.yaml` refers to, checking that it is inside the directory and safe to store in
    /// a repository.
    pub(super) fn file(&self, name: &str) -> Result<PathBuf> {
        let is_below =
            Path::new(name).components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        let elsewhere = || {
            usage!("{name:?} is outside {}; all referenced files must be inside that directory", self.shown.display())
        };
        if !is_below || name.is_empty() {
            return Err(elsewhere());
        }
        let path = self.shown.join(name);
        let real = fs::canonicalize(&path).map_err(TaskError::file(&path))?;
        if !real.starts_with(&self.real) {
            return Err(elsewhere());
        }
        let found = real.metadata().map_err(TaskError::file(&path))?;
        if !found.is_file() {
            return Err(usage!("{} is not a regular file", path.display()));
        }
        let left = self.left.get().checked_sub(found.len());
        let left =
            left.ok_or_else(|| usage!("the referenced files exceed the total size limit of {} MiB", MAX_BYTES >> 20))?;
        self.left.set(left);
        if let Some(key) = ExposedKey::find(&files::plain(files::bytes(&path)?)) {
            return Err(usage!(
                "found {key} in {}. Remove it, because anyone with access to the repository could use the key",
                path.display()
            ));
        }
        Ok(path)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use crypto::age::Identity;

    use super::*;

    #[test]
    fn files_must_be_inside_folder_and_contain_no_keys() {
        let outside = tempfile::tempdir().unwrap();
        let folder = outside.path().join("text");
        fs::create_dir_all(folder.join("terms")).unwrap();
        fs::write(outside.path().join("passwords"), "x").unwrap();
        fs::write(folder.join("terms/a.md"), "# A").unwrap();
        symlink("terms/a.md", folder.join("inside")).unwrap();
        symlink("../passwords", folder.join("outside")).unwrap();
        let key = Identity::generate().unwrap().to_key_file().unwrap();
        fs::write(folder.join("data.key"), &*key).unwrap();
        let folder = Folder::open(&folder).unwrap();
        for name in ["terms/a.md", "./terms/a.md", "inside"] {
            assert_eq!(fs::read(folder.file(name).unwrap()).unwrap(), b"# A", "{name}");
        }
        for (name, says) in [
            ("../passwords", "is outside"),
            ("/etc/passwd", "is outside"),
            ("", "is outside"),
            ("outside", "is outside"),
            ("terms", "is not a regular file"),
            ("b.md", "b.md: No such file"),
            ("data.key", "found a private key (age)"),
        ] {
            let error = folder.file(name).unwrap_err().to_string();
            assert!(error.contains(says), "{name}: {error}");
        }
    }
}
