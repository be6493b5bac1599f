//! Reads the `images.json` that a cgs package installs beside its binaries.

use std::{
    fs::{File, Metadata},
    io::Read as _,
    path::Path,
};

/// Path to the file, relative to the directory that contains the binaries.
const IMAGES_PATH: &str = "../share/cgs/images.json";

const MAX_BYTES: u64 = 1 << 20;

/// The `images.json` that was installed with a program.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct InstalledImages {
    /// The file's contents.
    pub text: String,
    /// Whether the file is as hard to modify as the program. If the program is in `/tmp/cgs`, for example, any user can
    /// create `/tmp/share`.
    pub is_protected: bool,
}

impl InstalledImages {
    /// Reads the running program's file, if there is one.
    pub fn read() -> Option<Self> {
        Self::read_beside(&std::env::current_exe().ok()?)
    }

    fn read_beside(program: &Path) -> Option<Self> {
        let file = File::open(program.parent()?.join(IMAGES_PATH)).ok()?;
        let metadata = file.metadata().ok()?;
        let is_protected = program.metadata().is_ok_and(|program| has_no_other_writers(&metadata, &program));
        let mut text = String::new();
        file.take(MAX_BYTES).read_to_string(&mut text).ok()?;
        Some(Self { text, is_protected })
    }
}

#[cfg(unix)]
fn has_no_other_writers(file: &Metadata, program: &Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;

    const GROUP_WRITE: u32 = 0o020;
    const OTHERS_WRITE: u32 = 0o002;

    // pip applies the umask, which is often 002, to both files. A group that can replace the program gains nothing.
    let shared = if file.gid() == program.gid() { program.mode() & GROUP_WRITE } else { 0 };
    [0, program.uid()].contains(&file.uid()) && file.mode() & (GROUP_WRITE | OTHERS_WRITE) & !shared == 0
}

#[cfg(not(unix))]
fn has_no_other_writers(_: &Metadata, _: &Metadata) -> bool {
    false
}

#[cfg(all(test, unix))]
mod tests {
    use std::{
        fs::{self, Permissions},
        os::unix::fs::PermissionsExt as _,
    };

    use super::*;

    #[test]
    fn group_may_write_the_file_only_if_it_can_write_the_program() {
        let prefix = tempfile::tempdir().unwrap();
        let [program, file] = ["bin/cgs", "share/cgs/images.json"].map(|path| prefix.path().join(path));
        for (program_mode, file_mode, is_protected) in
            [(0o755, 0o644, true), (0o775, 0o664, true), (0o755, 0o664, false), (0o777, 0o666, false)]
        {
            for (path, mode) in [(&program, program_mode), (&file, file_mode)] {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, "{}").unwrap();
                fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
            }
            let images = InstalledImages::read_beside(&program).unwrap();
            assert_eq!(images.is_protected, is_protected, "{program_mode:o} and {file_mode:o}");
        }
    }
}
