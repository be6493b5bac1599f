//! Finds or installs the libraries of an embedded Python workload.
//!
//! The libraries come either from the `python3` on the `PATH`, or from a virtual environment that is created once in
//! the user's data directory from hash-pinned requirements.

use std::{
    borrow::Cow,
    collections::BTreeSet,
    fs::{self, File},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use process::environment::variable;
use protocol::jobs::SPARK_PACKAGE;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::mpsc;

use super::reuse;
use crate::{
    error::{Result, TaskError, bail, usage},
    jobs::Lock,
    new_file::{InterruptibleWork, directory, make_directory},
    program,
    reporter::Reporter,
};

pub const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum amount of pip's output, taken from the end, that is included in an error, in bytes.
const MAX_ERROR_OUTPUT_BYTES: usize = 2000;
/// The highest minor version of Python 3 that is looked for by name if `python3` is too old.
const NEWEST_PYTHON: u8 = 14;
const PYTHON: &str = "bin/python3";
const BESIDE: &str = "beside";
const LOG: &str = "install.log";
/// A sandbox cannot cache bytecode. pip would also compile the packages' tests, which takes much of its time.
const COMPILE_MODULES: &str =
    "import compileall, re, sys; compileall.compile_dir(sys.prefix, quiet=2, rx=re.compile('site-packages/.*/tests/'))";
/// The tools that build [`SPARK_PACKAGE`], which has no wheel. No other package is built from source.
const BUILD_REQUIREMENTS: &str = include_str!("../../../../packages/jobs/requirements-build.txt");
const NO_WHEEL: &str = "the package index has no wheel of a locked package for this Python. If the lock file is your \
     own, create it with `uv pip compile --generate-hashes --only-binary :all:`. Otherwise, check PIP_INDEX_URL";
/// Time allowed for an abandoned installation to stop pip and delete its files.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The third-party libraries that a workload needs.
#[derive(Debug, Clone)]
pub struct Libraries {
    /// Hash-pinned pip requirements.
    pub requirements: Cow<'static, str>,
    /// Further requirements, which are installed in [`Self::beside_folder`], where Python does not look by default.
    pub beside: Option<&'static str>,
    /// The main libraries, which messages mention, and which an existing `python3` must have at the pinned versions.
    pub names: &'static [&'static str],
    /// The lowest supported minor version of Python 3.
    pub oldest_python: u8,
    pub download_mb: Option<u32>,
    /// Whether Python must have all the requirements and nothing else, not even pip.
    pub is_exact: bool,
}

impl Libraries {
    /// Returns the pinned version of each library in [`Self::names`].
    pub fn pinned_versions(&self) -> Vec<&str> {
        let version = |library: &&str| self.pins().find(|(name, _)| name == library).map(|(_, version)| version);
        self.names.iter().filter_map(version).collect()
    }

    /// Returns a Python that has the libraries: `python3` on the `PATH`, or the virtual environment's.
    pub fn find_python(&self) -> Result<Option<PathBuf>> {
        let mut candidates = [PathBuf::from("python3"), self.own_python()?];
        if self.is_exact {
            // Only the virtual environment is known to match the hashes.
            candidates.reverse();
        }
        Ok(candidates.into_iter().find(|python| self.are_installed_for(python)))
    }

    /// Returns whether `python` exists and is recent enough.
    pub fn support(&self, python: &Path) -> bool {
        self.ask_versions(python, &[]).is_some()
    }

    /// Returns a Python that has the libraries, after installing them if necessary.
    pub async fn find_or_install(&self, reporter: &Reporter) -> Result<PathBuf> {
        match self.find_python()? {
            Some(python) => Ok(python),
            None => self.install(reporter).await,
        }
    }

    /// Creates the virtual environment, and returns the path of its interpreter.
    pub(crate) async fn install(&self, reporter: &Reporter) -> Result<PathBuf> {
        let base = self.base_python()?;
        let libraries = self.clone();
        let (is_working, finished) = std::sync::mpsc::channel();
        // If this future is dropped, `steps` is closed first, which tells the thread to stop.
        let _cleanup = WaitOnDrop(finished);
        let (progress, mut steps) = mpsc::unbounded_channel();
        let making = InterruptibleWork::run(move |work| {
            let _is_working = is_working;
            libraries.make_environment(&base, &Installation { work, progress })
        });
        let reporting = async {
            while let Some(step) = steps.recv().await {
                reporter.note(step);
            }
            std::future::pending().await
        };
        let made = tokio::select! {
            made = making => made,
            never = reporting => never,
        };
        while let Ok(step) = steps.try_recv() {
            reporter.note(step);
        }
        made.and_then(|()| self.own_python())
    }

    /// Returns the path of the virtual environment's interpreter, which need not exist.
    pub(crate) fn own_python(&self) -> Result<PathBuf> {
        Ok(self.environment_folder()?.join(PYTHON))
    }

    /// Returns the folder that contains the packages of [`Self::beside`].
    pub(crate) fn beside_folder(&self) -> Result<PathBuf> {
        Ok(self.environment_folder()?.join(BESIDE))
    }

    fn make_environment(&self, base: &Path, installation: &Installation<'_>) -> Result {
        let folder = self.environment_folder()?;
        make_directory(directory(&folder))?;
        let mut notice = Some("waiting for another cgs command, which is installing Python packages");
        let _turn = reuse::lock_installations(directory(&folder), || {
            if let Some(notice) = notice.take() {
                installation.note(notice);
            }
            installation.check()
        })?;
        let python = folder.join(PYTHON);
        if folder.exists() {
            // Another command may have just created the environment.
            if self.are_installed_for(&python) {
                return Ok(());
            }
            // The existing environment is unusable, because its Python or its packages were changed.
            fs::remove_dir_all(&folder).map_err(TaskError::file(&folder))?;
        }
        let fill = |new: &Path| self.fill_environment(base, new, installation);
        let made = installation.work.make_folder(&folder, fill);
        // Without a lock, a failure can mean that another command has created the environment.
        if !self.are_installed_for(&python) {
            made?;
            bail!("the Python environment in {} is broken. Remove it and try again", folder.display());
        }
        Ok(())
    }

    /// Returns the name and version of each requirement.
    fn pins(&self) -> impl Iterator<Item = (&str, &str)> {
        let words = self.requirements.lines().filter_map(|line| line.split(' ').next());
        words.filter_map(|word| word.split_once("=="))
    }

    fn has_spark(&self) -> bool {
        self.lock().is_ok_and(|lock| crate::jobs::runner::has_spark(&lock))
    }

    fn lock(&self) -> Result<Lock, String> {
        Lock::parse(self.requirements.as_bytes().into())
    }

    fn environment_folder(&self) -> Result<PathBuf> {
        let content = format!("{}{}", self.requirements, self.beside.unwrap_or_default());
        let folder = data_folder(reuse::FOLDER_NAME, &content)?;
        if reuse::is_shipped(&content) {
            return Ok(folder);
        }
        // A party can vary its lock until a short digest equals that of another environment.
        let digest = crypto::sha256_hex(&content);
        Ok(folder.with_file_name(format!("{}-{digest:.32}", reuse::FOLDER_NAME)))
    }

    pub(crate) fn are_installed_for(&self, python: &Path) -> bool {
        let is_own = || self.own_python().is_ok_and(|own| own == python);
        if self.beside.is_some() && !(is_own() && self.beside_folder().is_ok_and(|folder| folder.is_dir())) {
            return false;
        }
        if self.is_exact {
            return self.list_packages(python).is_some_and(|found| found == self.locked_packages());
        }
        let found = self.ask_versions(python, self.names);
        found.is_some_and(|found| found.split_whitespace().eq(self.pinned_versions()))
    }

    /// Returns the requirements in the form of [`Self::list_packages`].
    fn locked_packages(&self) -> BTreeSet<String> {
        let lock = self.lock();
        let packages = lock.iter().flat_map(|lock| &lock.environment().packages);
        packages.map(|(name, version)| format!("{name}=={version}")).collect()
    }

    /// Lists everything that is installed for `python`. Returns `None` if `python` is missing or too old.
    fn list_packages(&self, python: &Path) -> Option<BTreeSet<String>> {
        let script = include_str!("installed_packages.py");
        let listed = output_of(program::tool(python).args(["-I", "-c", script, &self.oldest_python.to_string()]))?;
        Some(listed.split_whitespace().map(str::to_owned).collect())
    }

    /// Returns the installed versions of `libraries`, or `None` if one is missing or if `python` is missing or too old.
    fn ask_versions(&self, python: &Path, libraries: &[&str]) -> Option<String> {
        let script = format!(
            "import sys; from importlib.metadata import version; sys.version_info >= (3, {}) or sys.exit(1); \
             print(*map(version, sys.argv[1:]))",
            self.oldest_python
        );
        output_of(
            program::tool(python)
                .args(libraries.is_empty().then_some("-I"))
                .args(["-c", &script])
                .args(libraries)
                .env("PYTHONSAFEPATH", "1"),
        )
    }

    /// Returns the interpreter for a new virtual environment. Distributions install newer versions beside `python3`.
    pub(crate) fn base_python(&self) -> Result<PathBuf> {
        let versioned = (self.oldest_python..=NEWEST_PYTHON).map(|minor| format!("python3.{minor}"));
        let mut candidates = ["python3".to_owned()].into_iter().chain(versioned).map(PathBuf::from);
        let found = candidates.find(|python| self.support(python));
        found.ok_or_else(|| usage!("no suitable Python is on the PATH: {}", self.python_advice()))
    }

    fn python_advice(&self) -> String {
        format!(
            "install Python 3.{} or later with the venv module (on Debian and Ubuntu: apt install python3-venv)",
            self.oldest_python
        )
    }

    fn fill_environment(&self, base: &Path, folder: &Path, installation: &Installation<'_>) -> Result {
        let check = || installation.check();
        let mut make = program::tool(base);
        make.args(["-I", "-m", "venv", "--without-pip"]).arg(folder);
        self.run(make, folder, &self.python_advice(), check)?;
        let lock = self.lock().map_err(TaskError::Usage)?;
        let folder_of = |content: &str| data_folder(reuse::FOLDER_NAME, content).ok();
        let linked = reuse::link_packages(&folder.join(PYTHON), &lock, folder_of);
        let file = folder.join(reuse::REQUIREMENTS);
        fs::write(&file, lock.text()).map_err(TaskError::file(&file))?;
        let missing = lock.environment().packages.len().saturating_sub(linked.len());
        let needs_pip = missing > 0 || self.beside.is_some();
        if needs_pip {
            let packages = match self.names {
                [] => crate::pluralise(missing as u64, "Python package"),
                names => format!("the Python packages {}", names.join(", ")),
            };
            let size = self.download_mb.map(|size| format!(" of up to {size} MB"));
            installation.note(format!(
                "installing {packages} in {} (a one-time download{})",
                self.environment_folder()?.display(),
                size.unwrap_or_default()
            ));
            self.download(folder, &linked, installation)?;
        }
        let mut compile = program::tool(folder.join(PYTHON));
        compile.args(["-I", "-c", COMPILE_MODULES]);
        self.run(compile, folder, "check the free disk space", check)?;
        // Under root, a job's script runs as another user, which must be able to read the libraries.
        let mut publish = program::tool("chmod");
        publish.args(["-R", "go+rX"]).arg(folder);
        self.run(publish, folder, "check the directory's permissions", check)?;
        if needs_pip {
            installation.note("installed");
        }
        Ok(())
    }

    /// Installs the packages that are not `linked` with pip, and then removes pip.
    fn download(&self, folder: &Path, linked: &BTreeSet<String>, installation: &Installation<'_>) -> Result {
        let check = || installation.check();
        let mut add_pip = program::tool(folder.join(PYTHON));
        add_pip.args(["-I", "-m", "ensurepip"]);
        self.run(add_pip, folder, &self.python_advice(), check)?;
        let mut install = pip_install(folder, reuse::REQUIREMENTS, &self.requirements)?;
        // /tmp can be too small, and pip leaves its files behind when it is killed.
        let downloads = tempfile::tempdir_in(folder).map_err(TaskError::file(folder))?;
        install.env("TMPDIR", downloads.path());
        let advice =
            "check your connection to the package index (pip uses PIP_INDEX_URL and HTTPS_PROXY) and try again";
        if self.has_spark() {
            let tools = pip_install(folder, "requirements-build.txt", BUILD_REQUIREMENTS)?;
            self.run(tools, folder, advice, check)?;
            // An isolated build would download the newest tools, without hashes.
            install.args(["--no-binary", SPARK_PACKAGE, "--no-build-isolation", "--use-pep517"]);
            // With either variable, PySpark's setup.py downloads other jars than the lock covers.
            install.env_remove("PYSPARK_HADOOP_VERSION").env_remove("PYSPARK_HIVE_VERSION");
        }
        let mut reported = 0;
        self.run(install, folder, advice, || {
            let log = fs::read_to_string(folder.join(LOG)).unwrap_or_default();
            for step in self.steps(&log, linked).into_iter().skip(reported) {
                reported += 1;
                installation.note(step);
            }
            check()
        })?;
        if let Some(requirements) = self.beside {
            let mut install = pip_install(folder, "requirements-beside.txt", requirements)?;
            install.arg("--target").arg(folder.join(BESIDE));
            install.env("TMPDIR", downloads.path());
            self.run(install, folder, advice, check)?;
        }
        drop(downloads);
        let locked = self.locked_packages();
        let is_unlocked = |name: &&str| !locked.iter().any(|pin| pin.starts_with(&format!("{name}==")));
        let installers: Vec<&str> = ["setuptools", "pip"].into_iter().filter(is_unlocked).collect();
        if installers.is_empty() {
            return Ok(());
        }
        let mut remove = program::tool(folder.join(PYTHON));
        remove.args(["-I", "-m", "pip", "uninstall", "--yes"]).args(installers);
        self.run(remove, folder, "check the directory's permissions", check)
    }

    /// Runs a command until it exits or `poll` fails. On failure, the error includes the end of the command's output.
    fn run(&self, mut command: Command, folder: &Path, advice: &str, mut poll: impl FnMut() -> Result) -> Result {
        let log = folder.join(LOG);
        let output = File::create(&log).map_err(TaskError::file(&log))?;
        let errors = output.try_clone()?;
        command.stdin(Stdio::null()).stdout(output).stderr(errors);
        // `cgs dev` can abandon this installation without a Ctrl-C that would also stop the command's children.
        let has_own_group = self.has_spark();
        if has_own_group {
            command.process_group(0);
        }
        let program = command.get_program().display().to_string();
        let started = command.spawn();
        let mut child = KillOnDrop(started.map_err(|why| usage!("failed to start {program} ({why}): {advice}"))?);
        let status = loop {
            if let Some(status) = child.0.try_wait()? {
                break status;
            }
            poll().inspect_err(|_| {
                if has_own_group {
                    let _ = kill_process_group(Pid::from_child(&child.0), Signal::KILL);
                }
            })?;
            thread::sleep(POLL_INTERVAL);
        };
        if status.success() {
            return Ok(());
        }
        let said = fs::read_to_string(&log).unwrap_or_default();
        let advice = if lacks_wheel(&said) { NO_WHEEL } else { advice };
        let end = said.ceil_char_boundary(said.len().saturating_sub(MAX_ERROR_OUTPUT_BYTES));
        let said = said.get(end..).unwrap_or_default().trim();
        bail!("{program} failed ({status}): {advice}\n{said}")
    }

    /// Returns the progress messages up to the last requirement in pip's log. pip takes the requirements in order.
    fn steps(&self, log: &str, linked: &BTreeSet<String>) -> Vec<String> {
        let total = self.pins().count();
        let is_reached = |(name, version): &(&str, &str)| log.contains(&format!("{name}=={version}"));
        let mut steps = Vec::new();
        for ((name, _), number) in self.pins().take_while(is_reached).zip(1..) {
            if (self.is_exact || self.names.contains(&name)) && !linked.contains(name) {
                let size = if name == SPARK_PACKAGE { ", about 450 MB" } else { "" };
                steps.push(format!("  downloading {name} (package {number} of {total}{size})"));
            }
            if number == total {
                steps.push(match self.pins().any(|(name, _)| name == SPARK_PACKAGE) {
                    true => format!("  building {SPARK_PACKAGE} and unpacking, which can take several minutes"),
                    false => "  unpacking, which can take a minute".to_owned(),
                });
            }
        }
        steps
    }
}

/// Returns a folder for files that this program can regenerate. The folder name includes a digest of `content`.
pub fn data_folder(name: &str, content: &str) -> Result<PathBuf> {
    let own = variable("XDG_DATA_HOME").map(PathBuf::from);
    let base = own.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".local/share")));
    let base = base.ok_or_else(|| TaskError::usage("cannot locate the data directory. Set XDG_DATA_HOME or HOME"))?;
    let digest = crypto::sha256_hex(content);
    Ok(base.join("cgs").join(format!("{name}-{digest:.12}")))
}

/// Returns whether pip's log shows that it reached the package index, but found no wheel for a requirement.
fn lacks_wheel(log: &str) -> bool {
    log.contains("No matching distribution found") && !log.contains("Retrying") && !log.contains("Could not fetch URL")
}

/// Writes `requirements` to the file `name`, and returns the command that installs their wheels in an environment.
fn pip_install(folder: &Path, name: &str, requirements: &str) -> Result<Command> {
    let file = folder.join(name);
    fs::write(&file, requirements).map_err(TaskError::file(&file))?;
    let mut install = program::tool(folder.join(PYTHON));
    install
        .args(["-I", "-m", "pip", "install", "--no-compile"])
        .args(["--disable-pip-version-check", "--no-input", "--no-cache-dir"])
        .args(["--only-binary", ":all:", "--require-hashes", "--requirement"])
        .arg(&file);
    Ok(install)
}

/// Runs a command, and returns its standard output if it succeeds.
fn output_of(command: &mut Command) -> Option<String> {
    let ended = command.stdin(Stdio::null()).output().ok()?;
    ended.status.success().then(|| String::from_utf8_lossy(&ended.stdout).into_owned())
}

/// The thread that installs an environment, and its connection to the command that waits for it.
struct Installation<'a> {
    work: &'a InterruptibleWork,
    progress: mpsc::UnboundedSender<String>,
}

impl Installation<'_> {
    fn note(&self, step: impl Into<String>) {
        // The receiver is gone only after an interruption.
        let _ = self.progress.send(step.into());
    }

    fn check(&self) -> Result {
        match self.progress.is_closed() {
            true => Err(TaskError::Interrupted),
            false => self.work.check(),
        }
    }
}

/// Waits until a thread has dropped the channel's sender.
struct WaitOnDrop(std::sync::mpsc::Receiver<()>);

impl Drop for WaitOnDrop {
    fn drop(&mut self) {
        let _ = self.0.recv_timeout(CLEANUP_TIMEOUT);
    }
}

pub struct KillOnDrop(pub Child);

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
    fn missing_wheel_is_distinguished_from_a_failed_connection() {
        let log = "ERROR: No matching distribution found for autograd-gamma==0.5.0\n";
        assert!(lacks_wheel(log));
        assert!(!lacks_wheel(&format!("WARNING: Retrying (Retry(total=0)) after connection broken\n{log}")));
    }

    #[test]
    fn progress_follows_the_pip_log() {
        let libraries = Libraries {
            requirements: "# a==0\nnumpy==2.0 \\\n    --hash=sha256:00\npandas==3.1 \\\n    --hash=sha256:11\n".into(),
            beside: None,
            names: &["pandas"],
            oldest_python: 11,
            download_mb: None,
            is_exact: false,
        };
        assert_eq!(libraries.pinned_versions(), ["3.1"]);
        let mut log = "Collecting numpy==2.0\n  Downloading numpy-2.0.whl\n".to_owned();
        assert!(libraries.steps(&log, &BTreeSet::new()).is_empty());
        log += "Collecting pandas==3.1 (from -r requirements.txt (line 4))\n";
        assert_eq!(libraries.steps(&log, &["pandas".into()].into()), ["  unpacking, which can take a minute"]);
        assert_eq!(
            libraries.steps(&log, &BTreeSet::new()),
            ["  downloading pandas (package 2 of 2)", "  unpacking, which can take a minute"]
        );
    }
}
