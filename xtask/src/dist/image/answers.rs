//! Builds the query engine image, which contains Debian's Python, the engine's published dependencies and this
//! repository's Python packages.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Image, Wheel};
use crate::{
    Result,
    dist::{command_output, digest, git, libraries::Package, system::System},
    places::{install_once, remove_directory, repository, succeed, target},
};

/// Path of the build machine's Python interpreter.
const PYTHON: &str = "/usr/bin/python3";

/// The directory in which Debian's Python looks for packages.
const PACKAGES: &str = "usr/lib/python3/dist-packages";

/// The requirements file that pins the published dependencies by version and digest.
const REQUIREMENTS: &str = "packages/answers/requirements.txt";

/// Source directories of this repository's Python packages.
const SOURCES: [&str; 2] = ["packages/python/src/", "packages/answers/src/"];

/// The platform tag of the wheels to download, which limits how recent a glibc their binaries may require.
const PLATFORM: &str = "manylinux_2_28_x86_64";

/// Python modules that are omitted because they need libraries that the query engine does not use, such as OpenSSL.
const EXCLUDED_MODULES: [&str; 14] = [
    "_bz2",
    "_crypt",
    "_curses",
    "_curses_panel",
    "_dbm",
    "_gdbm",
    "_hashlib",
    "_lzma",
    "_sqlite3",
    "_ssl",
    "_tkinter",
    "_uuid",
    "nis",
    "readline",
];

/// Name prefixes of the modules that only Python's own tests use.
const TEST_MODULE_PREFIXES: [&str; 4] = ["_test", "_ctypes_test", "_xx", "xx"];

/// The inputs of the query engine.
pub(in crate::dist) struct Engine {
    /// The Python version, such as `3.11`.
    pub(super) python: String,
    pub(super) wheels: Vec<PathBuf>,
    /// The directory into which the wheels are unpacked.
    pub(super) unpacked: PathBuf,
    /// Each module's path relative to the package directory, paired with its file.
    pub(super) sources: Vec<(String, PathBuf)>,
}

/// Builds the query engine image. If the published dependencies cannot be downloaded, prints a notice and returns
/// `None`.
pub(in crate::dist) fn image() -> Result<Option<Image>> {
    let python = System::Installed.python_version()?;
    match download_wheels(&python, "answers-packages") {
        Ok(folder) => Engine::new(python, &folder)?.image().map(Some),
        Err(why) => {
            println!("skipped: the image that answers questions, whose packages could not be fetched: {why}");
            Ok(None)
        }
    }
}

impl Engine {
    /// Downloads the published dependencies for a guest, whose Python version can differ from the build machine's.
    pub(in crate::dist) fn for_guest(system: &System) -> Result<Self> {
        let python = system.python_version()?;
        let folder = download_wheels(&python, "guest-packages/wheels")?;
        Self::new(python, &folder)
    }

    fn new(python: String, folder: &Path) -> Result<Self> {
        let is_wheel = |file: &PathBuf| file.extension().is_some_and(|end| end == "whl");
        let mut sources = Vec::new();
        for folder in SOURCES {
            for file in git(&["ls-files", "--", folder])?.lines() {
                let name = file.strip_prefix(folder).unwrap_or(file).to_owned();
                sources.push((name, repository().join(file)));
            }
        }
        Ok(Self {
            python,
            wheels: entries(folder)?.into_iter().filter(is_wheel).collect(),
            unpacked: folder.join("unpacked"),
            sources,
        })
    }

    pub(super) fn image(&self) -> Result<Image> {
        let mut image = Image::new("cgs-answers", "Answers questions in a clean room", &System::Installed)?;
        self.add_to(&mut image)?;
        Ok(image)
    }

    /// Adds Python and the query engine to an image, and makes the engine its entry point.
    pub(in crate::dist) fn add_to(&self, image: &mut Image) -> Result<()> {
        let program = format!("/usr/bin/python{}", self.python);
        // `-I` isolates Python, so neither the host's environment variables nor files in the working directory affect
        // what is loaded. `-B` prevents writing bytecode.
        image.entrypoint = [program.as_str(), "-I", "-B", "-m", "answers"]
            .map(str::to_owned)
            .into();
        let interpreter = interpreter(&image.system, &self.python, &program)?;
        let files = interpreter.iter().flat_map(|package| &package.files);
        let mut binaries: Vec<PathBuf> = files
            .filter(|file| is_library(file) || *file == Path::new(&program))
            .map(|file| image.system.locate(file))
            .collect();
        image.install(interpreter)?;
        remove_directory(&self.unpacked)?;
        for wheel in &self.wheels {
            let about = Wheel::read(wheel)?;
            let place = self.unpacked.join(&about.name);
            unpack(wheel, &place)?;
            for file in files_below(&place)? {
                let name = file.strip_prefix(&place)?.to_string_lossy().into_owned();
                if is_library(&file) {
                    binaries.push(file.clone());
                }
                image.files.copy(&format!("{PACKAGES}/{name}"), &file, 0o644);
            }
            image.wheels.push(about);
        }
        for (name, file) in &self.sources {
            image.files.copy(&format!("{PACKAGES}/{name}"), file, 0o644);
        }
        image.install(image.system.libraries_of(binaries.iter().map(PathBuf::as_path))?)
    }
}

/// Returns the directory `name` in the target directory, after downloading the published dependencies into it.
fn download_wheels(python: &str, name: &str) -> Result<PathBuf> {
    let requirements = repository().join(REQUIREMENTS);
    let content = format!(
        "the packages of {REQUIREMENTS} for Python {python}, SHA-256 {}",
        digest(&requirements)?
    );
    let folder = target().join(name);
    install_once(&folder, &content, || fetch(python, &requirements, &folder))?;
    Ok(folder)
}

impl Wheel {
    /// Parses the package name and version from a wheel's file name, and computes the file's digest.
    fn read(file: &Path) -> Result<Self> {
        let text = file.file_name().unwrap_or_default().to_string_lossy();
        let mut words = text.split('-').map(str::to_owned);
        let mut next = || words.next().ok_or_else(|| format!("{text} names no version"));
        Ok(Self {
            name: next()?,
            version: next()?,
            digest: digest(file)?,
        })
    }
}

/// Returns Python's Debian packages, limited to the files that the query engine can use.
fn interpreter(system: &System, version: &str, program: &str) -> Result<Vec<Package>> {
    let library = format!("/usr/lib/python{version}/");
    let is_needed = |file: &str| {
        let module = Path::new(file).file_name().unwrap_or_default().to_string_lossy();
        let module = module.split('.').next().unwrap_or_default();
        let is_unused =
            EXCLUDED_MODULES.contains(&module) || TEST_MODULE_PREFIXES.iter().any(|start| module.starts_with(start));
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

fn is_library(file: &Path) -> bool {
    file.extension().is_some_and(|end| end == "so")
}

/// Downloads the published dependencies into `folder`, replacing its contents.
fn fetch(python: &str, requirements: &Path, folder: &Path) -> Result<()> {
    remove_directory(folder)?;
    let own = format!("cp{}", python.replace('.', ""));
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "download", "--quiet", "--disable-pip-version-check"])
        .args(["--no-deps", "--require-hashes", "--only-binary", ":all:"])
        .args(["--platform", PLATFORM, "--python-version", python])
        .args([
            "--implementation",
            "cp",
            "--abi",
            &own,
            "--abi",
            "abi3",
            "--abi",
            "none",
        ]);
    succeed(pip.arg("--dest").arg(folder).arg("--requirement").arg(requirements))
}

/// Unpacks a wheel into a new directory.
fn unpack(wheel: &Path, folder: &Path) -> Result<()> {
    let mut python = Command::new(PYTHON);
    python.args(["-m", "zipfile", "--extract"]);
    command_output(python.arg(wheel).arg(folder))?;
    let is_elsewhere = |entry: &&PathBuf| entry.extension().is_some_and(|end| end == "data");
    match entries(folder)?.iter().find(is_elsewhere) {
        Some(data) => Err(format!("{} is for other places, which the image does not have", data.display()).into()),
        None => Ok(()),
    }
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).map_err(|why| format!("{}: {why}", folder.display()))?;
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

/// Returns the files of an unpacked Python package, excluding compiled bytecode and type stubs.
fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in entries(folder)? {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        if name == "__pycache__" || name.ends_with("-stubs") || name.ends_with(".pyc") {
            continue;
        }
        if entry.is_dir() {
            files.extend(files_below(&entry)?);
        } else {
            files.push(entry);
        }
    }
    Ok(files)
}
