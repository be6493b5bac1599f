//! `cargo xtask dist`: packages of the reproducible binaries, in one directory.

mod archive;
mod baseline;
mod build;
mod bundled;
mod check;
mod checksums;
mod debian;
mod elf;
mod guest;
mod image;
mod json;
mod libraries;
mod notices;
mod pins;
mod sbom;
mod system;
#[cfg(test)]
mod testing;
mod wheel;

use std::{
    fs::Permissions,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    Result,
    binaries::Binary,
    packages,
    places::{command_output, remove_directory, repository, target},
};
use build::toolchain;
use check::ReproducibilityCheck;
use checksums::Checksums;
use guest::Role;
use image::{
    Image,
    python::{JOB_RUNNER, PythonWorkload, QUERY_ENGINE, SPARK_RUNNER},
};
use json::Json;

const IMAGE_SUFFIX: &str = ".oci.tar";

const STRICT: &str = "--strict";

/// What to build.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Selection {
    #[default]
    Everything,
    Guests(&'static [Role]),
    /// The container images that the Kubernetes manifests use.
    Kubernetes,
    /// The `cgs` binary and the wheel that contains it.
    Wheel,
}

impl Selection {
    fn binaries(self) -> Vec<Binary> {
        match self {
            Self::Everything => Binary::ALL.into(),
            Self::Wheel => vec![Binary::Full],
            Self::Kubernetes => vec![Binary::Node, Binary::Sidecar],
            Self::Guests(roles) => {
                let is_needed =
                    |binary: &Binary| *binary == Binary::Init || roles.iter().any(|role| role.program() == *binary);
                Binary::ATTESTED.into_iter().filter(is_needed).collect()
            }
        }
    }

    fn default_directory(self) -> PathBuf {
        target().join(match self {
            Self::Everything => "dist/packages",
            Self::Guests(_) => "dist/guests",
            Self::Kubernetes => "dist/kubernetes",
            Self::Wheel => "dist/wheel",
        })
    }

    /// Writes the selected packages and their digests to a directory, using the binaries beside `full`. `lock` lists
    /// the libraries of the job runner's guest image.
    fn pack(self, full: &Path, lock: &Path, directory: &Path, release: &Release) -> Result<Vec<PathBuf>> {
        std::fs::create_dir_all(directory)?;
        let binaries = full.parent().unwrap_or(full);
        let write_guests = |roles: &[Role]| guest::write(roles, binaries, lock, directory, release);
        let packages = match self {
            Self::Everything if release.is_for_clean_rooms() => {
                // The Debian package contains the node image's measurements.
                let guests = write_guests(&Role::ALL)?;
                [pack(full, directory, release)?, guests].concat()
            }
            Self::Everything => pack(full, directory, release)?,
            Self::Guests(roles) => write_guests(roles)?,
            Self::Wheel => {
                let [plain, notices] = write_binary(Binary::Full, full, directory, release)?;
                vec![wheel::write(&plain, &notices, directory, release)?, plain, notices]
            }
            Self::Kubernetes => {
                let mut images = Vec::from_iter(JOB_RUNNER.image(&JOB_RUNNER.requirements(), release)?);
                images.extend(SPARK_RUNNER.image(&SPARK_RUNNER.requirements(), release)?);
                for binary in self.binaries() {
                    let mut image = image::service::image(binary, &binaries.join(binary.name()))?;
                    image.add_notices(&notices::notices(binary)?);
                    images.push(image);
                }
                write_images(&images, directory, release)?
            }
        };
        let list = Checksums::from_packages(&packages)?;
        std::fs::write(directory.join(checksums::FILE_NAME), list.to_string())?;
        Ok(packages)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    selection: Selection,
    check: bool,
    against: Option<PathBuf>,
    check_directory: Option<PathBuf>,
    binary: Option<PathBuf>,
    output_directory: Option<PathBuf>,
    requirements: Option<PathBuf>,
}

impl Options {
    fn parse(words: &[&str]) -> Option<Self> {
        let mut options = Self::default();
        let mut words = words.iter().copied();
        while let Some(word) = words.next() {
            match word {
                "--check" => options.check = true,
                "--against" => options.against = Some(std::path::absolute(words.next()?).ok()?),
                "--in" => options.check_directory = Some(std::path::absolute(words.next()?).ok()?),
                "--binary" => options.binary = Some(std::path::absolute(words.next()?).ok()?),
                "--to" => options.output_directory = Some(std::path::absolute(words.next()?).ok()?),
                "--requirements" => options.requirements = Some(std::path::absolute(words.next()?).ok()?),
                "--only" => {
                    options.selection = match words.next()? {
                        "guests" => Selection::Guests(&Role::ALL),
                        "node-guest" => Selection::Guests(&[Role::Node]),
                        "clean-room-guest" => Selection::Guests(&[Role::CleanRoom]),
                        "jobs-guest" => Selection::Guests(&[Role::Jobs]),
                        "kubernetes" => Selection::Kubernetes,
                        "wheel" => Selection::Wheel,
                        _ => return None,
                    };
                }
                _ => return None,
            }
        }
        let is_consistent = if options.check {
            options.binary.is_none() && options.output_directory.is_none()
        } else {
            options.check_directory.is_none() && options.against.is_none()
        };
        let takes_requirements = matches!(options.selection, Selection::Guests(roles) if roles.contains(&Role::Jobs));
        (is_consistent && (takes_requirements || options.requirements.is_none())).then_some(options)
    }

    /// Returns the directory that `--check` builds in and then deletes. The user's directory may contain other files.
    fn scratch_directory(&self) -> PathBuf {
        self.check_directory.clone().unwrap_or_else(target).join("dist-check")
    }
}

/// Builds the packages. Returns `true` if the build succeeds and, with `--check`, is reproducible.
pub(crate) fn run(words: &[&str]) -> Result<bool> {
    let is_strict = words.contains(&STRICT);
    let words: Vec<&str> = words.iter().copied().filter(|word| *word != STRICT).collect();
    let build_image = |workload, requirements: &Path| build_workload_image(workload, requirements, is_strict);
    let options = match words.as_slice() {
        ["--only", "answers"] => return build_image(&QUERY_ENGINE, &QUERY_ENGINE.requirements()),
        ["--only", "jobs"] => return build_image(&JOB_RUNNER, &JOB_RUNNER.requirements()),
        ["--only", "jobs", "--requirements", file] => return build_image(&JOB_RUNNER, Path::new(file)),
        ["--only", "spark"] => return build_image(&SPARK_RUNNER, &SPARK_RUNNER.requirements()),
        ["--only", "spark", "--requirements", file] => return build_image(&SPARK_RUNNER, Path::new(file)),
        ["--update-pins"] => return pins::update(),
        words => Options::parse(words).ok_or(crate::USAGE)?,
    };
    if matches!(options.selection, Selection::Guests(_) | Selection::Kubernetes) && std::env::consts::ARCH != "x86_64" {
        return Err(format!("these images are built on x86_64 only, not on {}", std::env::consts::ARCH).into());
    }
    let default_lock = || repository().join(guest::DEFAULT_JOB_LOCK);
    let lock = options.requirements.clone().unwrap_or_else(default_lock);
    if !lock.is_file() {
        return Err(format!("--requirements: {} is not a file", lock.display()).into());
    }
    // The images are built last, so report a missing program before the long compilation.
    if matches!(options.selection, Selection::Everything | Selection::Kubernetes) && std::env::consts::ARCH == "x86_64"
    {
        JOB_RUNNER.program_packages(&system::System::Installed)?;
    }
    baseline::warn_if_old()?;
    if options.check { check_reproducible(&options, &lock, is_strict) } else { package_once(options, &lock, is_strict) }
}

fn package_once(options: Options, lock: &Path, is_strict: bool) -> Result<bool> {
    let binary = &match options.binary {
        Some(binary) => binary,
        None => {
            let epoch = Release::from_last_commit()?.epoch;
            build_binaries(options.selection, &repository(), &target().join("dist"), epoch)?
        }
    };
    // A directory that the user chose may contain other files, so only the default directories are emptied.
    let directory = match options.output_directory {
        Some(directory) => directory,
        None => cleared(options.selection.default_directory())?,
    };
    let release = Release::from_working_tree()?.strict(is_strict);
    let packages = options.selection.pack(binary, lock, &directory, &release)?;
    println!("{}:", directory.display());
    print!("{}", std::fs::read_to_string(directory.join(checksums::FILE_NAME))?);
    if options.selection != Selection::Everything {
        println!("built by {}", toolchain()?);
        return Ok(true);
    }
    let is_image = |package: &&PathBuf| package.to_string_lossy().ends_with(IMAGE_SUFFIX);
    if release.is_for_clean_rooms() {
        for image in packages.iter().filter(is_image) {
            println!("{}", image::describe(binary, image, "table")?);
        }
    }
    println!("built by {}", toolchain()?);
    let digest = digest(&directory.join(release.file(Binary::Node.name(), "")))?;
    println!("a node that runs cgs-node is known by: cgs service verify --expect-build {digest}");
    Ok(true)
}

/// Builds the selected binaries, and returns the path of `cgs` in their directory.
fn build_binaries(selection: Selection, source: &Path, target: &Path, epoch: i64) -> Result<PathBuf> {
    build::build(&selection.binaries(), source, target, epoch)?;
    Ok(target.join(Binary::Full.name()))
}

/// Removes a directory if it exists, and returns its path.
fn cleared(directory: PathBuf) -> Result<PathBuf> {
    remove_directory(&directory)?;
    Ok(directory)
}

/// Builds only a Python workload's image, which contains no binary from this repository.
fn build_workload_image(workload: &'static PythonWorkload, requirements: &Path, is_strict: bool) -> Result<bool> {
    let release = Release::from_working_tree()?.strict(is_strict);
    let Some(image) = workload.image(requirements, &release)? else {
        return Ok(false);
    };
    let directory = target().join("dist").join(workload.name());
    std::fs::create_dir_all(&directory)?;
    let file = directory.join(image.archive(&release));
    image.write(&file, &release)?;
    println!("{}  {}", digest(&file)?, file.display());
    Ok(true)
}

/// Checks that the packages of the last commit are reproducible.
fn check_reproducible(options: &Options, lock: &Path, is_strict: bool) -> Result<bool> {
    let release = Release::from_last_commit()?.strict(is_strict);
    let check = ReproducibilityCheck {
        against: options.against.clone(),
        scratch: options.scratch_directory(),
        output: options.selection.default_directory(),
    };
    // Only the binaries are built from the exported commit, and the working tree can change while they compile.
    let report_local_changes = || {
        if !release.has_local_changes()? {
            return Ok(());
        }
        release.deviate(&format!(
            "the working tree differs from commit {}, and provides the packages' scripts and other files",
            release.commit
        ))
    };
    let is_same = check.run(&release.version, |place, packages| {
        report_local_changes()?;
        build::export(&release.commit, place)?;
        let binary = build_binaries(options.selection, place, &place.join("target"), release.epoch)?;
        options.selection.pack(&binary, lock, packages, &release)?;
        report_local_changes()
    })?;
    println!("built by {}", toolchain()?);
    Ok(is_same)
}

/// Writes all packages except the guest images to a directory. `cgs-node` and `cgs-sidecar` must be beside the `full`
/// binary.
fn pack(full: &Path, directory: &Path, release: &Release) -> Result<Vec<PathBuf>> {
    let mut packages = Vec::new();
    let mut images = Vec::new();
    for binary in [Binary::Full, Binary::Node, Binary::Sidecar] {
        let materials = directory.join(release.file(binary.name(), ".cdx.json"));
        let built = match binary {
            Binary::Full => full.to_path_buf(),
            _ => full.with_file_name(binary.name()),
        };
        let [plain, notices] = write_binary(binary, &built, directory, release)?;
        if binary == Binary::Full {
            packages.push(wheel::write(&plain, &notices, directory, release)?);
        }
        let mut image = image::service::image(binary, &plain)?;
        image.add_notices(&std::fs::read_to_string(&notices)?);
        let mut described = vec![image];
        if binary == Binary::Full && release.is_for_clean_rooms() {
            for workload in [&QUERY_ENGINE, &JOB_RUNNER, &SPARK_RUNNER] {
                described.extend(workload.image(&workload.requirements(), release)?);
            }
        }
        sbom::write(binary, &plain, &described, &materials, release)?;
        images.extend(described);
        packages.extend([plain, notices, materials]);
    }
    let [plain, node] = [Binary::Full, Binary::Node].map(|binary| directory.join(release.file(binary.name(), "")));
    let files = write_images(&images, directory, release)?;
    let measured = if release.is_for_clean_rooms() {
        let file = directory.join(release.file("cgs", ".images.json"));
        let nodes = guest::node_measurements(&plain, directory, release)?;
        std::fs::write(&file, measure(&plain, &images, &files, &nodes, release)?)?;
        Some(file)
    } else {
        None
    };
    let debian = directory.join(release.debian_file());
    debian::write(&plain, &node, measured.as_deref(), &debian, release)?;
    packages.push(debian);
    packages.extend(files);
    packages.extend(measured);
    packages.extend(packages::build(directory, &release.version, |why| release.deviate(why))?);
    Ok(packages)
}

/// Writes a copy of a binary and its licence notices to a directory, and returns both paths.
fn write_binary(binary: Binary, built: &Path, directory: &Path, release: &Release) -> Result<[PathBuf; 2]> {
    let [plain, notices] = ["", ".notices.txt"].map(|end| directory.join(release.file(binary.name(), end)));
    // `fs::copy` would empty the binary if it is already in its place.
    let content = std::fs::read(built).map_err(|error| format!("{}: {error}", built.display()))?;
    std::fs::write(&plain, content)?;
    set_mode(&plain, 0o755)?;
    std::fs::write(&notices, notices::notices(binary)?)?;
    Ok([plain, notices])
}

/// Writes each image's archive to a directory, and returns their paths.
fn write_images(images: &[Image], directory: &Path, release: &Release) -> Result<Vec<PathBuf>> {
    let write = |image: &Image| {
        let file = directory.join(image.archive(release));
        image.write(&file, release)?;
        Ok(file)
    };
    images.iter().map(write).collect()
}

/// Returns a JSON document with the images' digests and layer hashes, from which `cgs` generates container policies for
/// clean rooms, and with the node image's launch measurements. No image can include this document, because it contains
/// the images' digests.
fn measure(binary: &Path, images: &[Image], files: &[PathBuf], nodes: &str, release: &Release) -> Result<String> {
    let mut measured = Vec::new();
    for (image, file) in images.iter().zip(files) {
        let about = image::describe(binary, file, "json")?;
        measured.push(format!("{}:{about}", Json::from(image.name)));
    }
    let version = Json::from(release.version.as_str());
    Ok(format!("{{\"version\":{version},\"nodes\":{nodes},\"images\":{{{}}}}}\n", measured.join(",")))
}

fn digest(file: &Path) -> Result<String> {
    let line = command_output(Command::new("sha256sum").arg("--").arg(file))?;
    Ok(line.split(' ').next().unwrap_or_default().to_owned())
}

/// Metadata about the commit from which the packages are built.
struct Release {
    /// The full ID of the commit. `HEAD` is resolved once, because it can move during a build.
    commit: String,
    /// The project version, followed by the commit's time and hash, so that a later commit has a higher version.
    version: String,
    /// The architecture in Debian's naming, which OCI also uses.
    architecture: &'static str,
    /// The commit time in seconds since the Unix epoch. Every file in the packages has this timestamp.
    epoch: i64,
    /// The commit author's name and email address.
    maintainer: String,
    /// Whether the build fails if its files would differ from those of other builds of the commit.
    is_strict: bool,
}

impl Release {
    /// Describes the last commit, adding `.modified` to the version if the working tree has changes.
    fn from_working_tree() -> Result<Self> {
        let mut release = Self::from_last_commit()?;
        if release.has_local_changes()? {
            release.version += ".modified";
        }
        Ok(release)
    }

    fn from_last_commit() -> Result<Self> {
        let commit = git(&["rev-parse", "HEAD"])?;
        let show = |format| git(&["log", "-1", "--abbrev=9", "--date=format-local:%Y%m%d%H%M", format, &commit]);
        Ok(Self {
            version: format!("{}+{}", env!("CARGO_PKG_VERSION"), show("--format=%cd.%h")?),
            architecture: architecture(std::env::consts::ARCH)?,
            epoch: show("--format=%ct")?.parse()?,
            maintainer: show("--format=%an <%ae>")?,
            commit,
            is_strict: false,
        })
    }

    fn has_local_changes(&self) -> Result<bool> {
        Ok(!git(&["diff", "--name-only", &self.commit, "--"])?.is_empty())
    }

    fn strict(self, is_strict: bool) -> Self {
        Self { is_strict, ..self }
    }

    /// Reports that this build omits a package, or includes a local change. A strict build fails instead.
    fn deviate(&self, notice: &str) -> Result<()> {
        if self.is_strict {
            return Err(format!("{notice}\nThe build stops, because {STRICT} requires reproducible files").into());
        }
        println!("{notice}");
        Ok(())
    }

    /// Returns whether clean rooms can run images for this architecture. Clean rooms require AMD CPUs.
    fn is_for_clean_rooms(&self) -> bool {
        self.architecture == "amd64"
    }

    /// Returns a package's file name, with the version, the architecture and the suffix `end`.
    fn file(&self, name: &str, end: &str) -> String {
        // Drop the `cgs-` prefix from names such as `cgs-node`, so that patterns such as `cgs-*.oci.tar` match only the
        // files of the full `cgs` binary.
        let name = name.trim_start_matches("cgs-");
        format!("{name}-{}-{}{end}", self.version, self.architecture)
    }

    /// Returns the file name of the `.deb` package, following Debian's naming convention.
    fn debian_file(&self) -> String {
        format!("cgs_{}_{}.deb", self.version, self.architecture)
    }
}

fn architecture(name: &str) -> Result<&'static str> {
    match name {
        "x86_64" => Ok("amd64"),
        "aarch64" => Ok("arm64"),
        other => Err(format!("packages are made on x86_64 and aarch64 only, not on {other}").into()),
    }
}

fn git(words: &[&str]) -> Result<String> {
    command_output(Command::new("git").current_dir(repository()).args(words).env("TZ", "UTC"))
}

/// Sets a file's permissions explicitly, so that they do not depend on the umask.
fn set_mode(file: &Path, mode: u32) -> Result<()> {
    Ok(std::fs::set_permissions(file, Permissions::from_mode(mode))?)
}

#[cfg(test)]
mod tests {
    use super::{testing::sample_release, *};

    #[test]
    fn digest_returns_sha256_of_file() {
        let file = std::env::temp_dir().join(format!("xtask-digest-{}", std::process::id()));
        std::fs::write(&file, "abc").unwrap();
        let found = digest(&file).unwrap();
        std::fs::remove_file(&file).unwrap();
        assert_eq!(found, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
        assert!(digest(Path::new("/nowhere/at/all")).is_err());
    }

    #[test]
    fn selection_builds_only_the_binaries_in_the_images() {
        let binaries = |words: &[&str]| Options::parse(words).unwrap().selection.binaries();
        assert_eq!(binaries(&["--check", "--only", "guests"]), Binary::ATTESTED);
        assert_eq!(binaries(&["--only", "node-guest", "--to", "out"]), [Binary::Node, Binary::Init]);
        assert_eq!(binaries(&["--only", "jobs-guest", "--requirements", "lock.txt"]), [Binary::Sidecar, Binary::Init]);
        assert_eq!(binaries(&["--only", "kubernetes"]), [Binary::Node, Binary::Sidecar]);
        assert_eq!(binaries(&["--only", "wheel", "--check", "--against", "sums"]), [Binary::Full]);
        assert_eq!(binaries(&[]), Binary::ALL);
        for invalid in [
            "--only",
            "--only kernel",
            "--in here",
            "--against sums",
            "--check --against",
            "--check --against sums --binary cgs",
            "--requirements lock.txt",
            "--only node-guest --requirements lock.txt",
            "--check --binary cgs",
            "--check --to out",
        ] {
            assert_eq!(Options::parse(&invalid.split(' ').collect::<Vec<_>>()), None, "{invalid}");
        }
    }

    #[test]
    fn check_deletes_only_its_own_subdirectory() {
        let options = Options::parse(&["--check", "--in", "/data"]).unwrap();
        assert_eq!(options.scratch_directory(), Path::new("/data/dist-check"));
    }

    #[test]
    #[ignore = "needs git"]
    fn version_ends_with_the_time_and_id_of_the_commit() {
        let release = Release::from_last_commit().unwrap();
        let (time, id) = release.version.split_once('+').unwrap().1.split_once('.').unwrap();
        let timestamp = json::timestamp(release.epoch).unwrap().replace(['-', 'T', ':'], "");
        assert_eq!(time, &timestamp[..12]);
        assert!(id.len() >= 9 && release.commit.starts_with(id), "{id}");
    }

    #[test]
    #[ignore = "needs Debian's Python"]
    fn only_a_strict_build_fails_without_the_libraries_of_an_image() {
        let missing = Path::new("/nowhere/requirements.txt");
        let release = sample_release();
        assert!(JOB_RUNNER.image(missing, &release).unwrap().is_none());
        assert!(JOB_RUNNER.image(missing, &release.strict(true)).is_err());
    }

    #[test]
    fn package_names_include_version_and_architecture() {
        let release = Release { architecture: "arm64", ..sample_release() };
        assert_eq!(release.file("cgs", ".oci.tar"), "cgs-0.1.0+202601020304.abcdef012-arm64.oci.tar");
        assert_eq!(release.file("cgs-node", ""), "node-0.1.0+202601020304.abcdef012-arm64");
        assert_eq!(release.debian_file(), "cgs_0.1.0+202601020304.abcdef012_arm64.deb");
        assert!(architecture("riscv64").is_err());
    }
}
