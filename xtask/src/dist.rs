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
mod libraries;
mod manual;
mod notices;
mod pins;
mod release_images;
mod sbom;
mod system;
#[cfg(test)]
mod testing;
mod wheel;

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::{
    Result,
    binaries::Binary,
    book, packages,
    places::{remove_directory, repository, target},
    shell::{self, output},
};
use build::toolchain;
use check::ReproducibilityCheck;
use checksums::Checksums;
use guest::Role;
use image::{
    Image,
    python::{JOB_RUNNER, PythonWorkload, QUERY_ENGINE, SPARK_RUNNER},
};
use release_images::ReleaseImages;

const IMAGE_SUFFIX: &str = ".oci.tar";

const IMAGES_REQUIRED: &str = "this build makes no node or clean room images, so its cgs could not identify them. Run \
                               `cargo xtask dist` on x86_64, and pass its cgs-*.images.json with --release-images";

const CHECK_OPTIONS: [&str; 3] = ["check", "against", "check_directory"];

#[derive(Debug, clap::Args)]
#[command(args_override_self = true)]
pub(crate) struct Options {
    /// What to build
    #[arg(long = "only", value_name = "PART", default_value = "all")]
    selection: Selection,
    /// Build the last commit twice, and keep the packages if they match
    #[arg(long)]
    check: bool,
    /// Build once, and compare the packages with this list
    #[arg(long, value_name = "SHA256SUMS", value_parser = absolute, requires = "check")]
    against: Option<PathBuf>,
    /// Run the check's builds in DIR/dist-check instead of target/dist-check
    #[arg(long = "in", value_name = "DIR", value_parser = absolute, requires = "check")]
    check_directory: Option<PathBuf>,
    /// Package an existing cgs, with the cgs-node, cgs-sidecar and cgs-init beside it
    #[arg(long, value_name = "FILE", value_parser = absolute, conflicts_with_all = CHECK_OPTIONS)]
    binary: Option<PathBuf>,
    /// Write the packages to this directory
    #[arg(long, value_name = "DIR", value_parser = absolute, conflicts_with_all = CHECK_OPTIONS)]
    to: Option<PathBuf>,
    /// Replace the lock file of the job runner's libraries. Needs --only guests, jobs-guest, jobs or spark
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    requirements: Option<PathBuf>,
    /// The cgs-*.images.json of a complete build of this version on x86_64. Required by --only wheel, and on aarch64
    #[arg(long, value_name = "FILE", value_parser = absolute)]
    release_images: Option<PathBuf>,
    /// Fail instead of skipping a package or including locally modified files
    #[arg(long)]
    strict: bool,
    /// Pin the current versions of the guest images' Debian packages, and build nothing
    #[arg(long, conflicts_with_all = CHECK_OPTIONS, conflicts_with_all = ["selection", "binary", "to"])]
    update_pins: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Selection {
    /// Everything, in target/dist/packages
    All,
    /// cgs and its wheel, in target/dist/wheel
    Wheel,
    /// The images of the Kubernetes manifests, in target/dist/kubernetes
    Kubernetes,
    /// The three guest images, in target/dist/guests
    Guests,
    /// The node's guest image
    NodeGuest,
    /// The query engine's guest image
    CleanRoomGuest,
    /// The job runner's guest image
    JobsGuest,
    /// The query engine's container image, in target/dist/answers
    Answers,
    /// The job runner's container image, in target/dist/jobs
    Jobs,
    /// The Spark runner's container image, in target/dist/spark
    Spark,
}

impl Selection {
    fn guests(self) -> &'static [Role] {
        match self {
            Self::All | Self::Guests => &Role::ALL,
            Self::NodeGuest => &[Role::Node],
            Self::CleanRoomGuest => &[Role::CleanRoom],
            Self::JobsGuest => &[Role::Jobs],
            _ => &[],
        }
    }

    /// Returns the workload if only its image is selected.
    fn workload(self) -> Option<&'static PythonWorkload> {
        match self {
            Self::Answers => Some(&QUERY_ENGINE),
            Self::Jobs => Some(&JOB_RUNNER),
            Self::Spark => Some(&SPARK_RUNNER),
            _ => None,
        }
    }

    fn binaries(self) -> Vec<Binary> {
        match self {
            Self::All => Binary::ALL.into(),
            Self::Wheel => vec![Binary::Full],
            Self::Kubernetes => vec![Binary::Node, Binary::Sidecar],
            _ => {
                let is_needed =
                    |binary: &Binary| self.guests().iter().any(|role| [Binary::Init, role.program()].contains(binary));
                Binary::ATTESTED.into_iter().filter(is_needed).collect()
            }
        }
    }

    fn default_directory(self) -> PathBuf {
        target().join(match self {
            Self::All => "dist/packages",
            Self::Kubernetes => "dist/kubernetes",
            Self::Wheel => "dist/wheel",
            _ => "dist/guests",
        })
    }

    /// Writes the selected packages and their digests to a directory, using the binaries beside `full`. `lock` lists
    /// the libraries of the job runner's guest image. `supplied` is the content of `--release-images`.
    fn pack(
        self,
        full: &Path,
        lock: &Path,
        supplied: Option<&ReleaseImages>,
        directory: &Path,
        release: &Release,
    ) -> Result<Vec<PathBuf>> {
        fs::create_dir_all(directory)?;
        let binaries = full.parent().unwrap_or(full);
        let write_guests = || guest::write(self.guests(), binaries, lock, directory, release);
        let packages = match self {
            // The guest images come first, because the other packages contain their measurements.
            Self::All if release.is_for_clean_rooms() => {
                [write_guests()?, pack(full, None, directory, release)?].concat()
            }
            Self::All => pack(full, Some(supplied.ok_or(IMAGES_REQUIRED)?), directory, release)?,
            Self::Wheel => {
                let images = supplied.ok_or(IMAGES_REQUIRED)?;
                let [plain, notices] = write_binary(Binary::Full, full, directory, release)?;
                let built = manual::build(release)?;
                let manual = built.as_ref().map(TempDir::path);
                vec![wheel::write(&plain, &notices, images, manual, directory, release)?, plain, notices]
            }
            Self::Kubernetes => {
                let mut images = workload_images(&[&JOB_RUNNER, &SPARK_RUNNER], release)?;
                for binary in self.binaries() {
                    let mut image = image::service::image(binary, &binaries.join(binary.name()))?;
                    image.add_notices(&notices::notices(binary)?);
                    images.push(image);
                }
                images.iter().map(|image| image.write_to(directory, release)).collect::<Result<_>>()?
            }
            _ => write_guests()?,
        };
        Checksums::from_packages(&packages)?.write_to(directory)?;
        Ok(packages)
    }
}

impl Options {
    /// Checks the rules that depend on the value of `--only`, which clap cannot express.
    fn validate(&self) -> Result<()> {
        use Selection::{Guests, Jobs, JobsGuest, Spark};
        if self.requirements.is_some() && !matches!(self.selection, Guests | JobsGuest | Jobs | Spark) {
            return Err("--requirements needs --only guests, jobs-guest, jobs or spark".into());
        }
        if self.selection.workload().is_some() && (self.check || self.binary.is_some() || self.to.is_some()) {
            return Err("--check, --binary and --to do not apply to --only answers, jobs or spark".into());
        }
        Ok(())
    }

    /// Reads `--release-images`, which a build needs if it packages `cgs` without building the images.
    fn supplied_images(&self, release: &Release) -> Result<Option<ReleaseImages>> {
        let is_needed = match self.selection {
            Selection::All => !release.is_for_clean_rooms(),
            selection => selection == Selection::Wheel,
        };
        match (&self.release_images, is_needed) {
            (None, false) => Ok(None),
            (None, true) => Err(IMAGES_REQUIRED.into()),
            (Some(_), false) => Err("--release-images applies only to --only wheel, and to builds on aarch64".into()),
            (Some(file), true) => {
                Ok(Some(ReleaseImages::read(file, release).map_err(|why| format!("--release-images: {why}"))?))
            }
        }
    }

    /// Returns the directory that `--check` builds in and then deletes. The user's directory may contain other files.
    fn scratch_directory(&self) -> PathBuf {
        self.check_directory.clone().unwrap_or_else(target).join("dist-check")
    }
}

fn absolute(path: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(path)
}

/// Builds the packages. Returns `true` if the build succeeds and, with `--check`, is reproducible.
pub(crate) fn run(options: &Options) -> Result<bool> {
    options.validate()?;
    if options.update_pins {
        return pins::update();
    }
    if let Some(workload) = options.selection.workload() {
        return build_workload_image(workload, options);
    }
    let release = Release::from_last_commit()?.strict(options.strict);
    if !matches!(options.selection, Selection::All | Selection::Wheel) && !release.is_for_clean_rooms() {
        return Err(format!("these images are built on x86_64 only, not on {}", std::env::consts::ARCH).into());
    }
    let lock = options.requirements.clone().unwrap_or_else(|| repository().join(guest::DEFAULT_JOB_LOCK));
    if !lock.is_file() {
        return Err(format!("--requirements: {} is not a file", lock.display()).into());
    }
    // The images and the manual are built last, so report a missing program before the long compilation.
    if matches!(options.selection, Selection::All | Selection::Kubernetes) && release.is_for_clean_rooms() {
        JOB_RUNNER.program_packages(&system::System::Installed)?;
    }
    if matches!(options.selection, Selection::All | Selection::Wheel) && options.strict {
        book::install().map_err(|why| format!("--strict needs micromamba to install mdBook for the manual: {why}"))?;
    }
    baseline::warn_if_old(release.epoch)?;
    if options.check {
        check_reproducible(options, &lock, &release)
    } else {
        package_once(options, &lock, release.epoch)
    }
}

fn package_once(options: &Options, lock: &Path, epoch: u64) -> Result<bool> {
    let supplied = options.supplied_images(&Release::from_working_tree()?)?;
    let binary = &match &options.binary {
        Some(binary) => binary.clone(),
        None => build::build(&options.selection.binaries(), &repository(), &target().join("dist"), epoch)?,
    };
    // A directory that the user chose may contain other files, so only the default directories are emptied.
    let directory = match &options.to {
        Some(directory) => directory.clone(),
        None => cleared(options.selection.default_directory())?,
    };
    let release = Release::from_working_tree()?.strict(options.strict);
    let packages = options.selection.pack(binary, lock, supplied.as_ref(), &directory, &release)?;
    print!("{}:\n{}", directory.display(), fs::read_to_string(directory.join(checksums::FILE_NAME))?);
    let is_complete = options.selection == Selection::All;
    if is_complete && release.is_for_clean_rooms() {
        for image in packages.iter().filter(|package| package.to_string_lossy().ends_with(IMAGE_SUFFIX)) {
            println!("{}", image::describe(binary, image, "table")?);
        }
    }
    println!("built by {}", toolchain()?);
    if is_complete {
        let digest = digest(&directory.join(release.file(Binary::Node.name(), "")))?;
        println!("a node that runs cgs-node is known by: cgs service verify --expect-build {digest}");
    }
    Ok(true)
}

/// Removes a directory if it exists, and returns its path.
fn cleared(directory: PathBuf) -> Result<PathBuf> {
    remove_directory(&directory)?;
    Ok(directory)
}

/// Builds only a Python workload's image, which contains no binary from this repository.
fn build_workload_image(workload: &'static PythonWorkload, options: &Options) -> Result<bool> {
    let release = Release::from_working_tree()?.strict(options.strict);
    let requirements = options.requirements.clone().unwrap_or_else(|| workload.requirements());
    let Some(image) = workload.image(&requirements, &release)? else {
        return Ok(false);
    };
    let file = image.write_to(&target().join("dist").join(workload.name()), &release)?;
    println!("{}  {}", digest(&file)?, file.display());
    Ok(true)
}

/// Checks that the packages of the last commit are reproducible.
fn check_reproducible(options: &Options, lock: &Path, release: &Release) -> Result<bool> {
    let supplied = options.supplied_images(release)?;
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
        let binary = build::build(&options.selection.binaries(), place, &place.join("target"), release.epoch)?;
        options.selection.pack(&binary, lock, supplied.as_ref(), packages, release)?;
        report_local_changes()
    })?;
    println!("built by {}", toolchain()?);
    Ok(is_same)
}

/// Writes all packages except the guest images to a directory. `cgs-node` and `cgs-sidecar` must be beside the `full`
/// binary. Without `supplied` images, the guest images must already be in the directory.
fn pack(full: &Path, supplied: Option<&ReleaseImages>, directory: &Path, release: &Release) -> Result<Vec<PathBuf>> {
    let book = manual::build(release)?;
    let manual = book.as_ref().map(TempDir::path);
    let mut packages = Vec::new();
    if let Some(manual) = manual {
        packages.push(manual::write_archive(manual, directory, release)?);
    }
    let mut images = Vec::new();
    for binary in [Binary::Full, Binary::Node, Binary::Sidecar] {
        let materials = directory.join(release.file(binary.name(), ".cdx.json"));
        let built = match binary {
            Binary::Full => full.to_path_buf(),
            _ => full.with_file_name(binary.name()),
        };
        let [plain, notices] = write_binary(binary, &built, directory, release)?;
        let mut image = image::service::image(binary, &plain)?;
        image.add_notices(&fs::read_to_string(&notices)?);
        let mut described = vec![image];
        if binary == Binary::Full && release.is_for_clean_rooms() {
            described.extend(workload_images(&[&QUERY_ENGINE, &JOB_RUNNER, &SPARK_RUNNER], release)?);
        }
        sbom::write(binary, &plain, &described, &materials, release)?;
        images.extend(described);
        packages.extend([plain, notices, materials]);
    }
    let [plain, node] = [Binary::Full, Binary::Node].map(|binary| directory.join(release.file(binary.name(), "")));
    // The image of the full binary is written last. It contains `images.json`, which therefore cannot list its digest.
    let mut full_image = images.remove(0);
    let mut descriptions = Map::new();
    for image in &images {
        let file = image.write_to(directory, release)?;
        if supplied.is_none() {
            descriptions.insert(image.name.into(), image::describe(&plain, &file, "json")?.parse()?);
        }
        packages.push(file);
    }
    let listed = if let Some(supplied) = supplied {
        supplied.clone()
    } else {
        let nodes = guest::measurements(&[Role::Node], &plain, directory, release)?;
        let rooms = guest::measurements(&[Role::CleanRoom, Role::Jobs], &plain, directory, release)?;
        let list = json!({ "version": release.version, "nodes": nodes, "cleanRooms": rooms, "images": descriptions });
        ReleaseImages::new(list, release)?
    };
    let [list, notices] = [".images.json", ".notices.txt"].map(|end| directory.join(release.file("cgs", end)));
    fs::write(&list, listed.text())?;
    full_image.add_release_images(&listed);
    let debian = directory.join(release.debian_file());
    debian::write(&plain, &node, &listed, manual, &debian, release)?;
    let wheel = wheel::write(&plain, &notices, &listed, manual, directory, release)?;
    packages.extend([list, full_image.write_to(directory, release)?, debian, wheel]);
    packages.extend(packages::build(directory, &release.version, |why| release.deviate(why))?);
    Ok(packages)
}

/// Writes a copy of a binary and its licence notices to a directory, and returns both paths.
fn write_binary(binary: Binary, built: &Path, directory: &Path, release: &Release) -> Result<[PathBuf; 2]> {
    let [plain, notices] = ["", ".notices.txt"].map(|end| directory.join(release.file(binary.name(), end)));
    // `fs::copy` would empty the binary if it is already in its place.
    let content = fs::read(built).map_err(|error| format!("{}: {error}", built.display()))?;
    fs::write(&plain, content)?;
    set_mode(&plain, 0o755)?;
    fs::write(&notices, notices::notices(binary)?)?;
    Ok([plain, notices])
}

/// Returns the workloads' images with their default libraries, omitting those that a build that is not strict skips.
fn workload_images(workloads: &[&'static PythonWorkload], release: &Release) -> Result<Vec<Image>> {
    workloads.iter().filter_map(|workload| workload.image(&workload.requirements(), release).transpose()).collect()
}

/// Reads a file, whose path can be relative to the repository.
fn read_text(file: impl AsRef<Path>) -> Result<String> {
    let file = repository().join(file);
    Ok(fs::read_to_string(&file).map_err(|why| format!("{}: {why}", file.display()))?)
}

fn write_json(file: &Path, document: &Value) -> Result<()> {
    Ok(fs::write(file, format!("{document}\n"))?)
}

/// Returns a file's SHA-256 digest. xtask is built without optimisation, so it would be slow to hash the images itself.
fn digest(file: &Path) -> Result<String> {
    Ok(output!("sha256sum -- {file}")?.split(' ').next().unwrap_or_default().to_owned())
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
    epoch: u64,
    /// The commit time in RFC 3339 format.
    timestamp: String,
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
        let show = |format, date| git(&["log", "-1", "--abbrev=9", format, date, &commit]);
        let build = show("--format=%cd.%h", "--date=format-local:%Y%m%d%H%M")?;
        Ok(Self {
            version: format!("{}+{build}", env!("CARGO_PKG_VERSION")),
            architecture: architecture(std::env::consts::ARCH)?,
            epoch: show("--format=%cd", "--date=unix")?.parse()?,
            timestamp: show("--format=%cd", "--date=format-local:%Y-%m-%dT%H:%M:%SZ")?,
            maintainer: git(&["log", "-1", "--format=%an <%ae>", &commit])?,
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
            return Err(format!("{notice}\nThe build stops, because --strict requires reproducible files").into());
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
    let root = repository();
    output!("env TZ=UTC git -C {root} {words...}")
}

/// Sets a file's permissions explicitly, so that they do not depend on the umask.
fn set_mode(file: &Path, mode: u32) -> Result<()> {
    Ok(fs::set_permissions(file, Permissions::from_mode(mode))?)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{
        testing::{sample_images, sample_release},
        *,
    };

    fn parse(arguments: &str) -> Result<Options> {
        let task = crate::Task::try_parse_from(format!("xtask dist {arguments}").split_whitespace())?;
        let crate::Task::Dist(options) = task else { unreachable!() };
        options.validate().map(|()| options)
    }

    #[test]
    fn digest_returns_sha256_of_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "abc").unwrap();
        assert_eq!(digest(file.path()).unwrap(), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
        assert!(digest(Path::new("/nowhere/at/all")).is_err());
    }

    #[test]
    fn selection_builds_only_the_binaries_in_the_images() {
        let binaries = |arguments| parse(arguments).unwrap().selection.binaries();
        assert_eq!(binaries("--check --only guests"), Binary::ATTESTED);
        assert_eq!(binaries("--only node-guest --to out"), [Binary::Node, Binary::Init]);
        assert_eq!(binaries("--only jobs-guest --requirements lock.txt"), [Binary::Sidecar, Binary::Init]);
        assert_eq!(binaries("--only kubernetes"), [Binary::Node, Binary::Sidecar]);
        assert_eq!(binaries("--only wheel --check --against sums"), [Binary::Full]);
        assert_eq!(binaries("--only spark --requirements lock.txt --strict"), []);
        assert_eq!(binaries(""), Binary::ALL);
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
            "--against sums --to out",
            "--only jobs --check",
            "--only answers --requirements lock.txt",
            "--update-pins --check",
            "--update-pins --only wheel",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn packaging_cgs_without_building_images_requires_their_list() {
        let file = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        fs::write(&file, sample_images().text()).unwrap();
        for (architecture, selection, is_needed) in
            [("amd64", "all", false), ("amd64", "guests", false), ("amd64", "wheel", true), ("arm64", "all", true)]
        {
            let release = Release { architecture, ..sample_release() };
            let supplied = |option| parse(&format!("--only {selection} {option}")).unwrap().supplied_images(&release);
            assert_eq!(supplied(String::new()).is_err(), is_needed, "{selection} on {architecture}");
            let text = supplied(format!("--release-images {}", file.display())).ok().map(|list| list.unwrap().text());
            assert_eq!(text, is_needed.then(|| sample_images().text()), "{selection} on {architecture}");
        }
    }

    #[test]
    fn check_deletes_only_its_own_subdirectory() {
        assert_eq!(parse("--check --in /data").unwrap().scratch_directory(), Path::new("/data/dist-check"));
    }

    #[test]
    #[ignore = "needs git"]
    fn version_ends_with_the_time_and_id_of_the_commit() {
        let release = Release::from_last_commit().unwrap();
        let (time, id) = release.version.split_once('+').unwrap().1.split_once('.').unwrap();
        let epoch = release.epoch.to_string();
        assert_eq!(release.timestamp, output!("date --utc --date=@{epoch} +%FT%TZ").unwrap());
        assert_eq!(time, &release.timestamp.replace(['-', 'T', ':'], "")[..12]);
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
