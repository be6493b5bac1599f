//! The guest images that `cargo xtask dist` builds, as described by their manifests.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use serde::Deserialize;

use crate::machines::{Error, Guest, Hypervisor, Result};

/// The manifest format that this version reads.
const FORMAT: u64 = 1;

/// Maximum size of a manifest, in bytes.
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// QEMU's CPU model for all guest images. The model is measured, and every SEV-SNP processor can provide this one, so an
/// image has the same measurement on all hosts.
pub(super) const CPU_MODEL: &str = "EPYC-v4";

/// The `SEV_FEATURES` that QEMU gives a guest by default: SEV-SNP and nothing else.
const SEV_FEATURES: u64 = 1;

const MIB_PER_GIB: u32 = 1024;

/// The program that a guest image runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuestRole {
    /// A service node.
    Node,
    /// A clean room with the query engine.
    CleanRoom,
    /// A clean room with the job runner.
    Jobs,
}

/// A guest image whose firmware, kernel and initramfs match the digests in its manifest.
///
/// A manifest is not signed. It proves nothing about the image's contents unless it comes from a trusted build.
#[derive(Debug, Clone)]
pub struct GuestImage {
    pub(super) firmware: PathBuf,
    pub(super) kernel: PathBuf,
    pub(super) initrd: PathBuf,
    pub(super) command_line: String,
    role: GuestRole,
    version: String,
    programs: BTreeMap<String, String>,
    manifest_digest: String,
    environment: Option<String>,
    unpacked_mib: u32,
}

#[derive(Deserialize)]
struct ManifestHeader {
    format: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Manifest {
    role: GuestRole,
    version: String,
    firmware: BootFile,
    kernel: BootFile,
    initrd: BootFile,
    command_line: String,
    programs: BTreeMap<String, String>,
    environment: Option<String>,
    #[serde(rename = "unpackedMiB")]
    unpacked_mib: Option<u32>,
}

/// A file in the manifest's directory.
#[derive(Deserialize)]
struct BootFile {
    file: String,
    sha256: String,
}

impl GuestImage {
    /// The number of vCPUs that commands assume unless they are given another.
    pub const DEFAULT_PROCESSORS: u32 = 2;

    /// Reads a manifest, and checks the digests of the files beside it.
    ///
    /// # Errors
    /// Returns [`Error::Read`] if a file cannot be read, and [`Error::Manifest`] if the manifest is invalid or does not
    /// match a file.
    pub fn open(manifest: &Path) -> Result<Self> {
        let invalid = |why: String| Error::Manifest { file: manifest.display().to_string(), why };
        if manifest.is_dir() {
            return Err(invalid(
                "expected a manifest, but this is a directory. Specify the .guest.json file in it".into(),
            ));
        }
        let bytes = read_manifest(manifest)?;
        let parsed = Manifest::parse(&bytes).map_err(invalid)?;
        let absolute = std::path::absolute(manifest).map_err(|source| Error::unreadable(manifest, source))?;
        let locate = |boot_file: &BootFile| {
            let path = absolute.with_file_name(&boot_file.file);
            if !path.exists() {
                return Err(invalid(format!(
                    "{} is missing. Keep the image's firmware, kernel and initramfs in the manifest's directory",
                    boot_file.file
                )));
            }
            let found = file_digest(&path)?;
            if found == boot_file.sha256 {
                return Ok(path);
            }
            Err(invalid(format!(
                "{} has the SHA-256 digest {found}, but the manifest lists {}. Use the files that were built together \
                 with this manifest",
                boot_file.file, boot_file.sha256
            )))
        };
        Ok(Self {
            firmware: locate(&parsed.firmware)?,
            kernel: locate(&parsed.kernel)?,
            initrd: locate(&parsed.initrd)?,
            command_line: parsed.command_line,
            role: parsed.role,
            version: parsed.version,
            programs: parsed.programs,
            environment: parsed.environment,
            unpacked_mib: parsed.unpacked_mib.unwrap_or_default(),
            manifest_digest: crypto::sha256_hex(&bytes),
        })
    }

    /// Returns whether the image runs a node or a clean room.
    pub fn role(&self) -> GuestRole {
        self.role
    }

    /// Returns the SHA-256 digest of the lock file that lists a job runner's libraries.
    pub fn environment(&self) -> Option<&str> {
        self.environment.as_deref()
    }

    /// Returns the memory that the image needs to start, in MiB. The kernel unpacks the whole image into memory, and
    /// uses at most half of the memory for it.
    pub fn min_memory(&self) -> u32 {
        match self.role {
            GuestRole::Node => MIB_PER_GIB,
            GuestRole::CleanRoom => 2 * MIB_PER_GIB,
            GuestRole::Jobs => {
                // The last third is for the kernel, its bounce buffers and the compressed image.
                let gib = self.unpacked_mib.saturating_mul(3).div_ceil(MIB_PER_GIB);
                gib.max(2).saturating_mul(MIB_PER_GIB)
            }
        }
    }

    /// Returns the memory that a guest gets unless its operator chooses otherwise, in MiB. A job runner then has room
    /// for a job with the default limits.
    pub fn default_memory(&self) -> u32 {
        match self.role {
            GuestRole::Node | GuestRole::CleanRoom => 4 * MIB_PER_GIB,
            GuestRole::Jobs => self.min_memory().saturating_add(4 * MIB_PER_GIB),
        }
    }

    /// Returns the cgs version in the image.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Returns the SHA-256 digest of the manifest, which members can compare with a release's `SHA256SUMS`.
    pub fn manifest_digest(&self) -> &str {
        &self.manifest_digest
    }

    /// Returns the SHA-256 digest that the manifest lists for a program in the image, such as `cgs-node`.
    pub fn program_digest(&self, name: &str) -> Option<&str> {
        self.programs.get(name).map(String::as_str)
    }

    /// Returns whether the kernel runs the AML code in the ACPI tables, which the host supplies and which are not
    /// measured. The kernel loads that code in `acpi_init`.
    pub fn runs_aml(&self) -> bool {
        let skips_acpi_init = |parameter: &str| {
            let skipped = parameter.strip_prefix("initcall_blacklist=").unwrap_or_default();
            skipped.split(',').any(|function| function == "acpi_init")
        };
        let mut parameters = self.command_line.split(' ').take_while(|parameter| *parameter != "--");
        !parameters.any(|parameter| parameter == "acpi=off" || skips_acpi_init(parameter))
    }

    /// Returns the hex-encoded launch measurement of the image on QEMU with the given number of vCPUs.
    ///
    /// # Errors
    /// Returns an [`Error`] if the number is out of range, or if the firmware cannot verify a kernel.
    pub fn measurement(&self, processors: u32) -> Result<String> {
        let guest = Guest {
            firmware: self.firmware.clone(),
            kernel: Some(self.kernel.clone()),
            initrd: Some(self.initrd.clone()),
            command_line: Some(self.command_line.clone()),
            processors,
            model: CPU_MODEL.to_owned(),
            features: SEV_FEATURES,
            hypervisor: Hypervisor::Qemu,
        };
        guest.measurement()
    }
}

impl Manifest {
    fn parse(bytes: &[u8]) -> std::result::Result<Self, String> {
        let malformed = |why: serde_json::Error| {
            let why = why.to_string().escape_debug().to_string();
            format!("expected a guest image's manifest, whose name ends in .guest.json: {why}")
        };
        let ManifestHeader { format } = serde_json::from_slice(bytes).map_err(malformed)?;
        if format != FORMAT {
            return Err(format!("the manifest has format {format}, but this version of cgs reads format {FORMAT}"));
        }
        let manifest: Self = serde_json::from_slice(bytes).map_err(malformed)?;
        manifest.check()?;
        Ok(manifest)
    }

    /// Checks that the manifest stays within its directory, and that its strings are safe to display.
    fn check(&self) -> std::result::Result<(), String> {
        let boot_files = [&self.firmware, &self.kernel, &self.initrd];
        let is_file_name = |name: &str| {
            let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "+-._~".contains(letter);
            name.starts_with(|letter: char| letter.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
        };
        if let Some(BootFile { file, .. }) = boot_files.iter().find(|boot_file| !is_file_name(&boot_file.file)) {
            return Err(format!("{file:?} is not the name of a file beside the manifest"));
        }
        let digests = boot_files.iter().map(|boot_file| &boot_file.sha256);
        if let Some(digest) =
            digests.chain(self.programs.values()).chain(&self.environment).find(|digest| !crypto::is_sha256(digest))
        {
            return Err(format!("{digest:?} is not a SHA-256 digest"));
        }
        for (field, text) in [("version", &self.version), ("commandLine", &self.command_line)] {
            if text.is_empty() || !text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
                return Err(format!("{field} must be printable ASCII text, but is {text:?}"));
            }
        }
        if self.role == GuestRole::Jobs && (self.environment.is_none() || self.unpacked_mib.is_none()) {
            return Err("a job runner's manifest must contain environment and unpackedMiB".into());
        }
        let program = match self.role {
            GuestRole::Node => "cgs-node",
            GuestRole::CleanRoom | GuestRole::Jobs => "cgs-sidecar",
        };
        if !self.programs.contains_key(program) {
            return Err(format!("the image does not contain {program}"));
        }
        Ok(())
    }
}

fn read_manifest(file: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)
        .and_then(|opened| opened.take(MAX_MANIFEST_BYTES).read_to_end(&mut bytes))
        .map_err(|source| Error::unreadable(file, source))?;
    Ok(bytes)
}

fn file_digest(file: &Path) -> Result<String> {
    let digest = std::fs::metadata(file).and_then(|metadata| {
        // Reading a device or a pipe might never end, and its contents could change before they are measured.
        if !metadata.is_file() {
            return Err(std::io::Error::other("not a regular file"));
        }
        crypto::sha256_of(File::open(file)?)
    });
    digest.map(hex::encode).map_err(|source| Error::unreadable(file, source))
}

#[cfg(test)]
mod tests;
