//! Writes an image as an initramfs, which the kernel unpacks into memory as the guest's root file system.

use std::path::Path;

use super::{Image, compress};
use crate::{Result, binaries::Binary};

/// The directories in which Debian packages install programs.
const PROGRAM_DIRECTORIES: [&str; 3] = ["bin", "sbin", "libexec"];

const PAGE_BYTES: usize = 4096;

impl Image {
    /// Returns the memory that the unpacked files take in a guest.
    pub(in crate::dist) fn unpacked_mib(&self) -> Result<usize> {
        Ok(self.files.size(PAGE_BYTES)?.div_ceil(1 << 20))
    }

    /// Writes a compressed initramfs. Fails if a package has contributed a program, such as a shell, that the guest is
    /// not meant to run.
    pub(in crate::dist) fn write_initramfs(&self, to: &Path) -> Result<()> {
        if let Some(program) = self.files.file_paths().find(|path| self.is_unexpected_program(path)) {
            return Err(format!("{} must not contain the program /{program}", self.name).into());
        }
        let mut files = self.files.clone();
        // The kernel opens this device as the standard streams of `/init`, before anything can mount `/dev`.
        files.character_device("dev/console", 0o600, 5, 1);
        // Rust's runtime opens this device if a standard stream is closed, as it is in a VM without a serial port.
        files.character_device("dev/null", 0o666, 1, 3);
        let archive = tempfile::TempPath::try_from_path(to.with_extension("cpio"))?;
        files.write_cpio(&archive)?;
        compress(&archive, to)
    }

    fn is_unexpected_program(&self, path: &str) -> bool {
        let is_own = |(binary, _): &(Binary, String)| path == format!("usr/bin/{}", binary.name());
        let is_workload = self.workload_programs.contains(&format!("/{path}"));
        let top = path.trim_start_matches("usr/").split('/').next().unwrap_or_default();
        PROGRAM_DIRECTORIES.contains(&top) && !is_workload && !self.programs.iter().any(is_own)
    }
}
