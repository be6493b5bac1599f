//! Builds the images of the query engine and the job runners. Each contains Debian's Python, the workload's published
//! dependencies and this repository's Python packages.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use walkdir::{DirEntry, WalkDir};
use xshell::Shell;

use super::{
    Image, Wheel, bytecode, relative, source_packages,
    spark::{Java, SUPPORT_DIRECTORY},
};
use crate::{
    Result,
    dist::{Release, digest, git, libraries::Package, output, shell::command, system::System},
    places::{install_once, remove_directory, repository, succeed, target},
};

/// Path of the build machine's Python interpreter.
const PYTHON: &str = "/usr/bin/python3";

/// The directory in which Debian's Python looks for packages.
const PACKAGES: &str = "usr/lib/python3/dist-packages";

/// The job runner's copy of its lock file, relative to [`PACKAGES`].
const LOCK_FILE: &str = "cgs_jobs/environment.lock";
/// The default locks of jobs, by their paths in the image. The runner also serves each one whose packages it has.
const DEFAULT_LOCKS: [(&str, &str); 2] = [
    ("cgs_jobs/locks/sql.lock", "packages/jobs/requirements-sql.txt"),
    ("cgs_jobs/locks/standard.lock", "packages/jobs/requirements.txt"),
];

/// Source directory of the Python SDK, which every workload uses.
const SDK_SOURCES: &str = "packages/python/src/";

/// The platform tag of the wheels to download, which limits how recent a glibc their binaries may require.
const PLATFORM: &str = "manylinux_2_28_x86_64";

/// The platform tag of wheels that are built only for an older glibc.
const OLDER_PLATFORM: &str = "manylinux2014_x86_64";

/// Python modules that no image needs. They are omitted together with the libraries that they load.
const UNUSED_MODULES: [&str; 8] =
    ["_crypt", "_curses", "_curses_panel", "_dbm", "_gdbm", "_tkinter", "nis", "readline"];

/// Name prefixes of the modules that only Python's own tests use.
const TEST_MODULE_PREFIXES: [&str; 4] = ["_test", "_ctypes_test", "_xx", "xx"];

/// A workload of this repository that is written in Python.
pub(in crate::dist) struct PythonWorkload {
    /// The workload's directory in `packages`.
    package: &'static str,
    /// The default lock file in that directory.
    lock: &'static str,
    /// The module that the image runs.
    module: &'static str,
    pub(in crate::dist) image: &'static str,
    description: &'static str,
    /// Python modules that are omitted in addition to [`UNUSED_MODULES`].
    unused_modules: &'static [&'static str],
    /// The Debian packages that provide further programs, each with the program's path.
    programs: &'static [(&'static str, &'static str)],
    /// Whether the image contains bytecode. Without it, every new process compiles the modules that it imports.
    has_bytecode: bool,
    /// Whether the workload reads the lock file of its libraries from [`LOCK_FILE`].
    reads_lock: bool,
    /// Whether the image contains Java and PySpark.
    has_spark: bool,
}

pub(in crate::dist) const QUERY_ENGINE: PythonWorkload = PythonWorkload {
    package: "answers",
    lock: "requirements.txt",
    module: "answers",
    image: "cgs-answers",
    description: "Answers questions in a clean room",
    unused_modules: &["_bz2", "_hashlib", "_lzma", "_sqlite3", "_ssl", "_uuid"],
    programs: &[],
    has_bytecode: false,
    reads_lock: false,
    has_spark: false,
};

pub(in crate::dist) const JOB_RUNNER: PythonWorkload = PythonWorkload {
    package: "jobs",
    lock: "requirements.txt",
    module: "cgs_jobs",
    image: "cgs-jobs",
    description: "Runs approved scripts in a clean room",
    unused_modules: &[],
    programs: &[("bubblewrap", "/usr/bin/bwrap")],
    has_bytecode: true,
    reads_lock: true,
    has_spark: false,
};

pub(in crate::dist) const SPARK_RUNNER: PythonWorkload = PythonWorkload {
    lock: "requirements-spark.txt",
    image: "cgs-spark",
    description: "Runs approved Spark jobs in a group of clean rooms",
    has_spark: true,
    ..JOB_RUNNER
};

/// The files from which a workload's image is built.
pub(in crate::dist) struct WorkloadFiles {
    pub(super) workload: &'static PythonWorkload,
    /// The Python version, such as `3.11`.
    pub(super) python: String,
    pub(super) wheels: Vec<PathBuf>,
    /// The directory into which the wheels are unpacked.
    pub(super) unpacked: PathBuf,
    /// Each module's path relative to the package directory, paired with its file.
    pub(super) sources: Vec<(String, PathBuf)>,
}

impl PythonWorkload {
    /// Returns the workload's name on the command line.
    pub(in crate::dist) fn name(&self) -> &'static str {
        self.image.trim_start_matches("cgs-")
    }

    /// Returns the file that pins the workload's published dependencies by version and digest.
    pub(in crate::dist) fn requirements(&self) -> PathBuf {
        repository().join("packages").join(self.package).join(self.lock)
    }

    /// Returns the Debian packages of the programs that the workload needs besides Python.
    pub(in crate::dist) fn program_packages(&self, system: &System) -> Result<Vec<Package>> {
        let find = |(package, path): &(&str, &str)| {
            let found = system.package_with(package, |file| file == *path);
            found.map_err(|why| format!("the image {} needs the Debian package {package}: {why}", self.image).into())
        };
        self.programs.iter().map(find).collect()
    }

    /// Builds the image with the dependencies in `requirements`. If they cannot be downloaded, or the image needs Java
    /// and it is not installed, a build that is not strict gets `None`.
    pub(in crate::dist) fn image(&'static self, requirements: &Path, release: &Release) -> Result<Option<Image>> {
        if self.has_spark
            && let Err(why) = Java::find()
        {
            release.deviate(&format!("skipped: the image {}, which needs Java: {why}", self.image))?;
            return Ok(None);
        }
        let python = System::Installed.python_version()?;
        match self.download_wheels(&python, requirements, &format!("{}-packages", self.name())) {
            Ok(folder) => self.files(python, &folder, requirements)?.image().map(Some),
            Err(why) => {
                release.deviate(&format!(
                    "skipped: the image {}, whose packages could not be fetched: {why}",
                    self.image
                ))?;
                Ok(None)
            }
        }
    }

    /// Downloads the published dependencies for a guest, whose Python version can differ from the build machine's.
    pub(in crate::dist) fn for_guest(&'static self, system: &System, requirements: &Path) -> Result<WorkloadFiles> {
        let python = system.python_version()?;
        let folder = self.download_wheels(&python, requirements, &format!("guest-packages/{}-wheels", self.package))?;
        self.files(python, &folder, requirements)
    }

    /// Returns the directory `name` in the target directory, after downloading the published dependencies into it.
    fn download_wheels(&self, python: &str, requirements: &Path, name: &str) -> Result<PathBuf> {
        let mut content =
            format!("the packages for Python {python} in the requirements with SHA-256 {}", digest(requirements)?);
        if self.has_spark {
            content += &format!(", built with {}", digest(&source_packages::backend_lock())?);
        }
        let folder = target().join(name);
        install_once(&folder, &content, || {
            remove_directory(&folder)?;
            if self.has_spark {
                fetch_with_pyspark(python, requirements, &folder)
            } else {
                succeed(&mut pip_download(Path::new("python3"), python, requirements, &folder)?)
            }
        })?;
        Ok(folder)
    }

    fn files(&'static self, python: String, folder: &Path, requirements: &Path) -> Result<WorkloadFiles> {
        let is_wheel = |file: &PathBuf| file.extension().is_some_and(|end| end == "whl");
        let mut sources = Vec::new();
        for folder in [SDK_SOURCES, &format!("packages/{}/src/", self.package)] {
            for file in git(&["ls-files", "--", folder])?.lines() {
                let name = file.strip_prefix(folder).unwrap_or(file).to_owned();
                sources.push((name, repository().join(file)));
            }
        }
        let wheels: Vec<PathBuf> = Shell::new()?.read_dir(folder)?.into_iter().filter(is_wheel).collect();
        if self.reads_lock {
            // The runner would refuse to start with a lock file that differs from its packages.
            if pin_count(&fs::read_to_string(requirements)?) == wheels.len() {
                sources.push((LOCK_FILE.to_owned(), requirements.to_path_buf()));
                sources.extend(DEFAULT_LOCKS.map(|(name, file)| (name.to_owned(), repository().join(file))));
            } else {
                println!(
                    "{} does not list exactly the downloaded packages, so the runner cannot offer it as an environment",
                    requirements.display()
                );
            }
        }
        Ok(WorkloadFiles { workload: self, python, wheels, unpacked: folder.join("unpacked"), sources })
    }
}

impl WorkloadFiles {
    pub(super) fn image(&self) -> Result<Image> {
        let mut image = Image::new(self.workload.image, self.workload.description, &System::Installed)?;
        self.add_to(&mut image)?;
        Ok(image)
    }

    /// Adds Python and the workload to an image, and makes the workload its entry point.
    pub(in crate::dist) fn add_to(&self, image: &mut Image) -> Result<()> {
        let program = format!("/usr/bin/python{}", self.python);
        // `-I` isolates Python, so neither the host's environment variables nor files in the working directory affect
        // what is loaded. `-B` prevents writing bytecode.
        image.entrypoint = [program.as_str(), "-I", "-B", "-m", self.workload.module].map(str::to_owned).into();
        let mut packages = self.interpreter(&image.system, &program)?;
        image.workload_programs.push(program.clone());
        let programs = self.workload.programs.iter().map(|(_, path)| (*path).to_owned());
        image.workload_programs.extend(programs);
        packages.extend(self.workload.program_packages(&image.system)?);
        // Each file's path in the image, paired with its path on the build machine.
        let mut files: Vec<(String, PathBuf)> = Vec::new();
        for file in packages.iter().flat_map(|package| &package.files) {
            files.push((relative(file)?.to_owned(), image.system.locate(file)));
        }
        image.install(packages)?;
        let mut installed = self.unpack_wheels(image)?;
        if self.workload.has_spark {
            installed.extend(self.add_spark(image, &program)?);
        }
        for (name, file) in installed.iter().chain(&self.sources) {
            let path = format!("{PACKAGES}/{name}");
            image.files.copy(&path, file, 0o644);
            files.push((path, file.clone()));
            if name == LOCK_FILE {
                image.environment = Some(digest(file)?);
            }
        }
        let binaries = files.iter().filter(|(path, _)| is_library(path) || path.starts_with("usr/bin/"));
        image.install(image.system.libraries_of(binaries.map(|(_, file)| file.as_path()))?)?;
        if self.workload.has_bytecode {
            let python = image.system.python(&program)?;
            for (path, file) in bytecode::compile(python, &files, &self.unpacked.join(".bytecode"))? {
                image.files.copy(&path, &file, 0o644);
            }
        }
        Ok(())
    }

    /// Adds Java, and returns the runner's support files with their paths relative to the package directory.
    fn add_spark(&self, image: &mut Image, program: &str) -> Result<Vec<(String, PathBuf)>> {
        let java = Java::find()?;
        java.add_to(image)?;
        let wheels = image.wheels.iter().map(|wheel| self.unpacked.join(&wheel.name));
        let scratch = self.unpacked.join(".spark");
        let support = java.prepare(image.system.python(program)?, &self.sources, wheels, &scratch)?;
        Ok(files_below(&support)?
            .into_iter()
            .map(|(name, file)| (format!("{SUPPORT_DIRECTORY}/{name}"), file))
            .collect())
    }

    /// Records the wheels in the image, and returns their files with their paths relative to the package directory.
    fn unpack_wheels(&self, image: &mut Image) -> Result<Vec<(String, PathBuf)>> {
        remove_directory(&self.unpacked)?;
        let mut files = Vec::new();
        for wheel in &self.wheels {
            let about = Wheel::read(wheel)?;
            let place = self.unpacked.join(&about.name);
            output!("{PYTHON} -m zipfile --extract {wheel} {place}")?;
            for (name, file) in files_below(&place)? {
                files.extend(installed_path(&name).map(|path| (path.to_owned(), file)));
            }
            image.wheels.push(about);
        }
        Ok(files)
    }

    /// Returns Python's Debian packages, limited to the files that the workload can use.
    fn interpreter(&self, system: &System, program: &str) -> Result<Vec<Package>> {
        let version = &self.python;
        let library = format!("/usr/lib/python{version}/");
        let is_needed = |file: &str| {
            let module = Path::new(file).file_name().unwrap_or_default().to_string_lossy();
            let module = module.split('.').next().unwrap_or_default();
            let is_unused = UNUSED_MODULES.contains(&module)
                || self.workload.unused_modules.contains(&module)
                || TEST_MODULE_PREFIXES.iter().any(|start| module.starts_with(start));
            let is_native = file.contains("/lib-dynload/");
            file == program || (file.starts_with(&library) && !(is_native && is_unused))
        };
        let names = [
            format!("libpython{version}-minimal"),
            format!("libpython{version}-stdlib"),
            format!("python{version}-minimal"),
        ];
        names.iter().map(|name| system.package_with(name, is_needed)).collect()
    }
}

impl Wheel {
    /// Parses the package name and version from a wheel's file name, and computes the published file's digest. For a
    /// wheel that was built here, that file is the source archive beside it.
    fn read(file: &Path) -> Result<Self> {
        let text = file.file_name().unwrap_or_default().to_string_lossy();
        let mut words = text.split('-').map(str::to_owned);
        let mut next = || words.next().ok_or_else(|| format!("{text} names no version"));
        let (name, version) = (next()?, next()?);
        let source = file.with_file_name(format!("{name}-{version}{}", source_packages::SUFFIX));
        let digest = digest(if source.exists() { &source } else { file })?;
        Ok(Self { name, version, digest })
    }
}

/// Counts the `name==version` entries of a requirements file.
pub(super) fn pin_count(requirements: &str) -> usize {
    let lines = requirements.trim_start_matches('\u{feff}').lines().map(str::trim_start);
    lines.filter(|line| line.starts_with(char::is_alphanumeric) && line.contains("==")).count()
}

/// Matches `name.so` and `name.so.1`.
fn is_library(path: &str) -> bool {
    let without_version = path.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    without_version.ends_with(".so")
}

/// Downloads the published dependencies into `folder`, and builds a wheel of PySpark, which is published without one.
fn fetch_with_pyspark(python: &str, requirements: &Path, folder: &Path) -> Result<()> {
    let builder = source_packages::build_environment(&folder.join("builder"))?;
    let mut pip = pip_download(&builder, python, requirements, folder)?;
    succeed(pip.args(["--no-binary", "pyspark", "--no-build-isolation"]))?;
    let is_source = |file: &PathBuf| file.to_string_lossy().ends_with(source_packages::SUFFIX);
    let archive = Shell::new()?.read_dir(folder)?.into_iter().find(is_source);
    let archive = archive.ok_or_else(|| format!("{} does not list pyspark", requirements.display()))?;
    source_packages::build_wheel(&builder, &archive, folder)
}

/// Returns the command with which `interpreter` downloads the wheels for the Python version `python` into `folder`.
fn pip_download(interpreter: &Path, python: &str, requirements: &Path, folder: &Path) -> Result<Command> {
    let abi = python.replace('.', "");
    Ok(command!(
        "{interpreter} -m pip download --quiet --disable-pip-version-check --no-deps --require-hashes --only-binary :all:
         --platform {PLATFORM} --platform {OLDER_PLATFORM} --python-version {python}
         --implementation cp --abi cp{abi} --abi abi3 --abi none --dest {folder} --requirement {requirements}"
    )?)
}

/// Returns the path of a wheel's file in the package directory. Returns `None` for the programs, headers and manual
/// pages in the wheel's `.data` directory (PEP 427), which a job's sandbox would not show either.
fn installed_path(name: &str) -> Option<&str> {
    match name.split_once('/') {
        Some((top, rest)) if top.ends_with(".data") => {
            rest.strip_prefix("purelib/").or_else(|| rest.strip_prefix("platlib/"))
        }
        _ => Some(name),
    }
}

/// Returns the relative and the full path of each file in an unpacked Python package, excluding compiled bytecode and
/// type stubs.
fn files_below(folder: &Path) -> Result<Vec<(String, PathBuf)>> {
    let is_needed = |entry: &DirEntry| {
        let name = entry.file_name().to_string_lossy();
        name != "__pycache__" && !name.ends_with("-stubs") && !name.ends_with(".pyc")
    };
    let mut files = Vec::new();
    for entry in
        WalkDir::new(folder).min_depth(1).follow_links(true).sort_by_file_name().into_iter().filter_entry(is_needed)
    {
        let file = entry?.into_path();
        if !file.is_dir() {
            files.push((file.strip_prefix(folder)?.display().to_string(), file));
        }
    }
    Ok(files)
}
