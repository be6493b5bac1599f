//! The query engine (`packages/answers`), and the Python interpreter that runs it.
//!
//! The engine's sources are embedded in this binary. Its libraries come either from the `python3` on the `PATH`, or
//! from a virtual environment that is created once in the user's data directory from hash-pinned requirements.

#[cfg(feature = "web")]
mod dry_run;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

#[cfg(feature = "web")]
pub(crate) use dry_run::AnalysisTestRunner;

use crate::{
    context::Context,
    error::{CliError, Result, bail, usage},
    support::{
        environment::variable,
        new_file::{InterruptibleWork, directory, make_directory},
        program,
    },
};

/// Embedded source files of the `answers` and `cgs` Python packages, as pairs of relative path and contents.
const SOURCES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/answers.rs"));
/// The query engine's hash-pinned pip requirements.
const REQUIREMENTS: &str = include_str!("../../../../packages/answers/requirements.txt");
/// Libraries that an existing `python3` must have at exactly the pinned versions.
const LIBRARIES: [&str; 2] = ["duckdb", "opendp"];
/// Python script that prints the versions of the libraries given as arguments. It fails before Python 3.10.
const VERSIONS_SCRIPT: &str = "import sys; from importlib.metadata import version; \
                        assert sys.version_info >= (3, 10); print(*map(version, sys.argv[1:]))";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum amount of pip's output, taken from the end, that is included in an error, in bytes.
const MAX_ERROR_OUTPUT_BYTES: usize = 2000;

/// An installed query engine that is ready to run.
#[derive(Debug, Clone)]
pub(crate) struct QueryEngine {
    python: PathBuf,
    /// Folder that contains the engine's Python modules.
    sources: PathBuf,
}

impl QueryEngine {
    /// Writes the engine's sources into `folder`, and finds a suitable Python or creates a virtual environment.
    pub(crate) async fn install(folder: &Path, context: &Context) -> Result<Self> {
        let python = match find_python()? {
            Some(python) => python,
            None => make_environment(context).await?,
        };
        Self::write(python, folder)
    }

    /// Sets up the engine in the user's data directory, or returns `None` if no Python has the required libraries.
    fn find() -> Result<Option<Self>> {
        find_python()?.map(Self::in_data_folder).transpose()
    }

    /// Sets up the engine for commands that need no libraries, and therefore run with any `python3`.
    fn without_libraries() -> Result<Self> {
        Self::in_data_folder(PathBuf::from("python3"))
    }

    fn in_data_folder(python: PathBuf) -> Result<Self> {
        let sources: String = SOURCES.iter().map(|(path, text)| format!("{path}\n{text}\n")).collect();
        Self::write(python, &data_folder("answers", &sources)?)
    }

    fn write(python: PathBuf, folder: &Path) -> Result<Self> {
        for (path, text) in SOURCES {
            let file = folder.join(path);
            // Do not rewrite a source file that is up to date, because an engine started by another web UI may be
            // reading it.
            if fs::read(&file).is_ok_and(|found| found == text.as_bytes()) {
                continue;
            }
            make_directory(file.parent().unwrap_or(folder))?;
            fs::write(&file, text).map_err(CliError::file(&file))?;
        }
        Ok(Self {
            python,
            sources: folder.to_owned(),
        })
    }

    /// Returns `true` if all source files still exist. Users may clean up their data directories.
    fn is_complete(&self) -> bool {
        SOURCES.iter().all(|(path, _)| self.sources.join(path).is_file())
    }

    /// Returns the command that runs the engine in a clean room.
    pub(crate) fn command(&self) -> Command {
        let mut command = program::command(&self.command_line());
        command.envs(self.variables());
        command
    }

    /// Returns the arguments of the command `python3 -m answers`.
    pub(crate) fn command_line(&self) -> [&std::ffi::OsStr; 3] {
        [self.python.as_os_str(), "-m".as_ref(), "answers".as_ref()]
    }

    /// Returns the environment variables that make Python import the engine, and not modules from the working
    /// directory.
    pub(crate) fn variables(&self) -> [(&'static str, String); 3] {
        [
            ("PYTHONPATH", self.sources.display().to_string()),
            ("PYTHONSAFEPATH", "1".to_owned()),
            ("PYTHONDONTWRITEBYTECODE", "1".to_owned()),
        ]
    }
}

/// Returns the pinned version of each library in [`LIBRARIES`].
fn pinned_versions() -> Vec<&'static str> {
    let version = |library: &&str| {
        let pin = REQUIREMENTS
            .lines()
            .find_map(|line| line.strip_prefix(library)?.strip_prefix("=="));
        pin.and_then(|pin| pin.split_whitespace().next())
    };
    LIBRARIES.iter().filter_map(version).collect()
}

/// Returns a Python that has the required libraries, trying `python3` on the `PATH` and then the virtual environment.
fn find_python() -> Result<Option<PathBuf>> {
    let own = environment_folder()?.join("bin/python3");
    let candidates = [PathBuf::from("python3"), own];
    Ok(candidates.into_iter().find(|python| has_libraries(python)))
}

fn has_libraries(python: &Path) -> bool {
    let asked = Command::new(python)
        .args(["-c", VERSIONS_SCRIPT])
        .args(LIBRARIES)
        .env("PYTHONSAFEPATH", "1")
        .stdin(Stdio::null())
        .output();
    asked.is_ok_and(|answer| {
        let found = String::from_utf8_lossy(&answer.stdout);
        answer.status.success() && found.split_whitespace().eq(pinned_versions())
    })
}

/// Returns a folder for files that this program can regenerate. The folder name includes a digest of `content`.
pub(crate) fn data_folder(name: &str, content: &str) -> Result<PathBuf> {
    let own = variable("XDG_DATA_HOME").map(PathBuf::from);
    let base = own.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".local/share")));
    let base = base.ok_or_else(|| CliError::usage("cannot locate the data directory. Set XDG_DATA_HOME or HOME"))?;
    let digest = hex::encode(crypto::sha256(content.as_bytes()));
    let digest = digest.get(..12).unwrap_or(&digest);
    Ok(base.join("cgs").join(format!("{name}-{digest}")))
}

fn environment_folder() -> Result<PathBuf> {
    data_folder("python", REQUIREMENTS)
}

/// Creates the virtual environment, and returns the path of its interpreter.
async fn make_environment(context: &Context) -> Result<PathBuf> {
    let folder = environment_folder()?;
    make_directory(directory(&folder))?;
    if folder.exists() {
        // The existing environment is unusable, because its Python was replaced or removed.
        fs::remove_dir_all(&folder).map_err(CliError::file(&folder))?;
    }
    let [duckdb, opendp] = LIBRARIES;
    context.note(format!(
        "installing the Python packages {duckdb} and {opendp} in {} (a one-time download of about 100 MB)",
        folder.display()
    ));
    let target = folder.clone();
    let made = InterruptibleWork::run(move |work| work.make_folder(&target, |new| fill_environment(new, work))).await;
    let python = folder.join("bin/python3");
    // Ignore a failure if a concurrent `cgs dev --answers` has already created the environment.
    if !has_libraries(&python) {
        made?;
        bail!(
            "the Python environment in {} is broken. Remove it and try again",
            folder.display()
        );
    }
    context.note("installed");
    Ok(python)
}

fn fill_environment(folder: &Path, work: &InterruptibleWork) -> Result {
    let mut make = Command::new("python3");
    make.args(["-I", "-m", "venv"]).arg(folder);
    let way_out = "install Python 3.10 or later with the venv module (on Debian and Ubuntu: apt install python3-venv)";
    run(make, folder, work, way_out)?;
    let requirements = folder.join("requirements.txt");
    fs::write(&requirements, REQUIREMENTS).map_err(CliError::file(&requirements))?;
    let mut install = Command::new(folder.join("bin/python3"));
    install
        .args([
            "-I",
            "-m",
            "pip",
            "install",
            "--disable-pip-version-check",
            "--no-input",
            "--no-cache-dir",
        ])
        .args(["--only-binary", ":all:", "--require-hashes", "--requirement"])
        .arg(&requirements);
    let way_out = "check your connection to the package index (pip uses PIP_INDEX_URL and HTTPS_PROXY) and try again";
    run(install, folder, work, way_out)
}

/// Runs a command until it exits or a signal arrives. On failure, the error includes the end of the command's output.
fn run(mut command: Command, folder: &Path, work: &InterruptibleWork, way_out: &str) -> Result {
    let log = folder.join("install.log");
    let output = File::create(&log).map_err(CliError::file(&log))?;
    let errors = output.try_clone()?;
    command.stdin(Stdio::null()).stdout(output).stderr(errors);
    let program = command.get_program().display().to_string();
    let started = command.spawn();
    let mut child = KillOnDrop(started.map_err(|why| usage!("failed to start {program} ({why}): {way_out}"))?);
    let status = loop {
        if let Some(status) = child.0.try_wait()? {
            break status;
        }
        work.check()?;
        thread::sleep(POLL_INTERVAL);
    };
    if status.success() {
        return Ok(());
    }
    let said = fs::read_to_string(&log).unwrap_or_default();
    let end = said.ceil_char_boundary(said.len().saturating_sub(MAX_ERROR_OUTPUT_BYTES));
    let said = said.get(end..).unwrap_or_default().trim();
    bail!("{program} failed ({status}): {way_out}\n{said}")
}

struct KillOnDrop(std::process::Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // An error only means that the process has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_embeds_engine_sources_and_pinned_requirements() {
        for path in [
            "answers/__main__.py",
            "answers/py.typed",
            "cgs/__init__.py",
            "cgs/testing/__init__.py",
        ] {
            assert!(SOURCES.iter().any(|(source, _)| *source == path), "{path}");
        }
        assert_eq!(pinned_versions().len(), LIBRARIES.len());
        assert!(REQUIREMENTS.matches("--hash=sha256:").count() > LIBRARIES.len());
    }
}
