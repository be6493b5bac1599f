//! Assembles the file systems of container images and guest images, without a container engine. The same binaries,
//! packages and sources always produce the same bytes.

mod bytecode;
mod initramfs;
mod layout;
pub(super) mod python;
pub(super) mod service;
mod source_packages;
mod spark;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use super::{
    IMAGE_SUFFIX, Release,
    archive::{ROOT, Tree},
    digest,
    libraries::Package,
    output,
    release_images::{self, ReleaseImages},
    shell::command,
    system::System,
};
use crate::{
    Result,
    binaries::Binary,
    places::{repository, succeed},
};

/// The user and group ID that container processes run as.
const USER: u32 = 65532;

/// The user's home and working directory, where a volume for the state is mounted.
const DATA: &str = "data";

const LICENCES: &str = "/usr/share/common-licenses/";

/// The file system of a single-layer container image, or of a guest.
#[derive(Default)]
pub(super) struct Image {
    /// The image name, without a registry.
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    /// The container's program and its initial arguments.
    pub(super) entrypoint: Vec<String>,
    /// The container's environment variables, as `NAME=VALUE`.
    variables: Vec<String>,
    files: Tree,
    system: System,
    /// The project's binaries in the image, with their SHA-256 digests.
    pub(super) programs: Vec<(Binary, String)>,
    /// The Debian packages that the image's files come from.
    pub(super) packages: Vec<Package>,
    /// The Python packages in the image.
    pub(super) wheels: Vec<Wheel>,
    /// The SHA-256 digest of the job runner's lock file.
    pub(super) environment: Option<String>,
    /// The absolute paths of the Debian programs that the workload runs.
    workload_programs: Vec<String>,
}

/// A published Python package.
#[derive(serde::Serialize)]
pub(super) struct Wheel {
    pub(super) name: String,
    pub(super) version: String,
    #[serde(rename = "sha256")]
    pub(super) digest: String,
}

impl Image {
    /// Creates an image that contains only the directories and the user that all images share.
    pub(super) fn new(name: &'static str, description: &'static str, system: &System) -> Result<Self> {
        let mut files = Tree::default();
        // The working directory is accessible to all users, because some clusters run the process under a different
        // user ID. Secret files have their own restrictive permissions.
        files.directory(DATA, 0o755, USER);
        files.directory("tmp", 0o1777, ROOT);
        // Create the mount points for the kernel's file systems, because some runtimes cannot create directories in a
        // read-only image.
        for place in ["dev", "proc", "sys"] {
            files.directory(place, 0o755, ROOT);
        }
        files.text(
            "etc/passwd",
            format!("root:x:0:0:root:/:/sbin/nologin\ncgs:x:{USER}:{USER}:cgs:/{DATA}:/sbin/nologin\n"),
        );
        files.text("etc/group", format!("root:x:0:\ncgs:x:{USER}:\n"));
        files.text("etc/nsswitch.conf", "hosts: files dns\n");
        files.copy("etc/os-release", &system.locate(Path::new("/etc/os-release")), 0o644);
        files.copy("usr/share/doc/cgs/copyright", &repository().join("LICENSE"), 0o644);
        let variables = vec!["PATH=/usr/bin".into()];
        Ok(Self { name, description, variables, files, system: system.clone(), ..Self::default() })
    }

    /// Adds one of the project's binaries at the absolute path `path`, with the shared libraries that it loads.
    pub(super) fn add_program(&mut self, kind: Binary, binary: &Path, path: &str) -> Result<()> {
        self.programs.push((kind, digest(binary)?));
        self.files.copy(path.trim_start_matches('/'), binary, 0o755);
        self.install(self.system.libraries_of([binary])?)
    }

    /// Adds a world-readable file at the absolute path `path`.
    pub(super) fn add_file(&mut self, path: &str, content: impl Into<Vec<u8>>) {
        self.files.text(path.trim_start_matches('/'), content);
    }

    /// Adds the certificates from the Debian package, because the build machine's trust store may contain other CAs.
    pub(super) fn add_ca_certificates(&mut self) -> Result<()> {
        let authorities = self.system.ca_certificates()?;
        let mut certificates = String::new();
        for file in &authorities.files {
            certificates += std::fs::read_to_string(self.system.locate(file))?.trim_end();
            certificates.push('\n');
        }
        self.files.text("etc/ssl/certs/ca-certificates.crt", certificates);
        self.record(authorities)
    }

    /// Adds the required files from Debian packages at their original paths.
    fn install(&mut self, packages: Vec<Package>) -> Result<()> {
        for package in packages {
            for file in &package.files {
                let is_program = file.starts_with("/usr/bin") || file.to_string_lossy().contains(".so");
                let mode = if is_program { 0o755 } else { 0o644 };
                self.files.copy(relative(file)?, &self.system.locate(file), mode);
            }
            self.record(package)?;
        }
        Ok(())
    }

    /// Adds the metadata and licences that vulnerability scanners and licence reviews need for a package whose files
    /// are in the image.
    pub(super) fn record(&mut self, package: Package) -> Result<()> {
        if let Some(recorded) = self.packages.iter_mut().find(|recorded| recorded.name == package.name) {
            recorded.modified_targets.extend(package.modified_targets);
            recorded.modified_targets.sort();
            recorded.modified_targets.dedup();
            return Ok(());
        }
        describe_package(&package, &self.system, &mut self.files)?;
        // A guest's packages come from several releases, so the C library's release identifies the distribution.
        if package.name == "libc6"
            && let Some((file, text)) = release_file(&package.distribution)
        {
            self.files.text(file, text);
        }
        self.packages.push(package);
        Ok(())
    }

    /// Adds the licences of the crates in the image's binary.
    pub(super) fn add_notices(&mut self, notices: &str) {
        self.files.text("usr/share/doc/cgs/notices.txt", notices);
    }

    /// Adds the list of images, which the full `cgs` binary needs.
    pub(super) fn add_release_images(&mut self, images: &ReleaseImages) {
        self.files.text(release_images::PATH, images.text());
    }

    /// Writes the image's OCI archive to a directory, and returns its path.
    pub(super) fn write_to(&self, directory: &Path, release: &Release) -> Result<PathBuf> {
        let has_cgs = self.programs.iter().any(|(binary, _)| *binary == Binary::Full);
        if has_cgs && !self.files.file_paths().any(|path| path == release_images::PATH) {
            return Err(format!("the image {} contains cgs, but not /{}", self.name, release_images::PATH).into());
        }
        for package in &self.packages {
            for file in &package.modified_targets {
                release.deviate(&format!(
                    "the image {} contains this machine's changes to {}: build it with the original file of {}",
                    self.name,
                    file.display(),
                    package.name
                ))?;
            }
        }
        std::fs::create_dir_all(directory)?;
        let parts = tempfile::tempdir_in(directory)?;
        let file = directory.join(release.file(self.name, IMAGE_SUFFIX));
        self.layout(parts.path(), release)?.write(&file, release.epoch)?;
        Ok(file)
    }
}

/// Returns an image's digest and the layer hashes that container policies need. `format` selects human-readable or JSON
/// output.
pub(super) fn describe(binary: &Path, image: &Path, format: &str) -> Result<String> {
    output!("{binary} deployment layers --output {format} {image}")
}

/// Returns the path and content of the file from which Trivy identifies the distribution. Trivy does not read
/// `os-release` for Debian or Ubuntu. The point release is omitted, because it can differ between machines with the
/// same packages.
fn release_file((name, release): &(String, String)) -> Option<(&'static str, String)> {
    match name.as_str() {
        "debian" => Some(("etc/debian_version", format!("{release}\n"))),
        "ubuntu" => Some(("etc/lsb-release", format!("DISTRIB_ID=Ubuntu\nDISTRIB_RELEASE={release}\n"))),
        _ => None,
    }
}

/// Adds a package's dpkg status record, from which scanners identify the package, and its licence files.
fn describe_package(package: &Package, system: &System, tree: &mut Tree) -> Result<()> {
    let Package { name, version, architecture, source: (source, source_version), .. } = package;
    let record = format!(
        "Package: {name}\nStatus: install ok installed\nArchitecture: {architecture}\nSource: {source} ({source_version})\n\
         Version: {version}\n"
    );
    tree.text(&format!("var/lib/dpkg/status.d/{name}"), record);
    let file = format!("/usr/share/doc/{name}/copyright");
    let text = std::fs::read(system.locate(Path::new(&file)));
    let text = text.map_err(|why| format!("{file}, which has to be in the image: {why}"))?;
    for mention in String::from_utf8_lossy(&text).split(LICENCES).skip(1) {
        let mut words = mention.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter));
        let file = Path::new(LICENCES).join(words.next().unwrap_or_default().trim_end_matches('.'));
        let source = system.locate(&file);
        if source.is_file() {
            tree.copy(relative(&file)?, &source, 0o644);
        }
    }
    tree.text(relative(Path::new(&file))?, text);
    Ok(())
}

/// Converts an absolute path on the build machine to the corresponding path in the image.
fn relative(file: &Path) -> Result<&str> {
    let path = file.to_str().and_then(|path| path.strip_prefix('/'));
    path.ok_or_else(|| format!("{} is no absolute path in UTF-8", file.display()).into())
}

/// Compresses an archive, omitting the name and timestamp from the gzip header.
fn compress(archive: &Path, compressed: &Path) -> Result<()> {
    // The tests pack unoptimised binaries, which are several times larger than released ones.
    let level = cfg!(test).then_some("--fast");
    let mut gzip = command!("gzip {level...} --no-name")?;
    succeed(gzip.env_remove("GZIP").stdin(File::open(archive)?).stdout(File::create(compressed)?))
}

#[cfg(test)]
mod tests;
