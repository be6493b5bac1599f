//! The directories in which one job writes its files.

use std::hash::{BuildHasher as _, RandomState};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use crate::places::target;

/// Directories that are still empty are removed on drop.
pub(super) struct Files {
    /// It is outside `target/`, because the path of a Unix socket must be short.
    temporary: PathBuf,
    /// For the suites' nodes, which need a real disk.
    scratch: PathBuf,
}

impl Files {
    pub(super) fn create() -> io::Result<Self> {
        let name = format!("cgs-{:08x}", RandomState::new().hash_one(()) >> 32);
        let files = Self { temporary: std::env::temp_dir().join(&name), scratch: target().join("suites").join(name) };
        fs::create_dir_all(&files.scratch)?;
        fs::create_dir(&files.temporary)?;
        // Some tests change to another user, so the directory has the permissions of /tmp.
        fs::set_permissions(&files.temporary, fs::Permissions::from_mode(0o1777))?;
        Ok(files)
    }

    pub(super) fn variables(&self) -> [(&'static str, &Path); 2] {
        [("TMPDIR", &self.temporary), ("CGS_SCRATCH", &self.scratch)]
    }

    /// Returns the directories that contain anything.
    pub(super) fn used(&self) -> impl Iterator<Item = &Path> {
        let directories = self.variables().into_iter().map(|(_, directory)| directory);
        directories.filter(|directory| fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some()))
    }

    pub(super) fn remove(self) {
        for directory in self.used() {
            let removed = fs::remove_dir_all(directory).or_else(|_| {
                // Some tests leave read-only directories.
                Command::new("chmod").args(["-R", "u+rwX"]).arg(directory).output()?;
                fs::remove_dir_all(directory)
            });
            if let Err(why) = removed {
                println!("cannot delete {}: {why}", directory.display());
            }
        }
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        for (_, directory) in self.variables() {
            let _ = fs::remove_dir(directory);
        }
    }
}
