//! Locates test files and runs external programs.

use std::ffi::OsString;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::Result;

/// Time limit for each program that a suite runs. Some run hundreds of tests, while other suites share the processors.
pub const PROGRAM_TIMEOUT: Duration = Duration::from_secs(1200);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[must_use]
pub fn repository() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().and_then(Path::parent).unwrap_or(here).to_path_buf()
}

/// Returns the path of the `cgs` binary under test.
#[must_use]
pub fn cgs_binary() -> PathBuf {
    match std::env::var_os("CGS_BIN") {
        Some(path) => path.into(),
        None => target_directory().join("debug/cgs"),
    }
}

/// Returns the binary that runs nodes: `CGS_NODE_BIN`, or else the full binary.
#[must_use]
pub fn node_binary() -> PathBuf {
    std::env::var_os("CGS_NODE_BIN").map_or_else(cgs_binary, PathBuf::from)
}

/// Returns the binary that runs sidecars: `CGS_SIDECAR_BIN`, or else the full binary.
#[must_use]
pub fn sidecar_binary() -> PathBuf {
    std::env::var_os("CGS_SIDECAR_BIN").map_or_else(cgs_binary, PathBuf::from)
}

/// Returns the simulated SEV-SNP guest: `CGS_SIMULATED_GUEST_BIN`, or else the binary next to `cgs`.
#[must_use]
pub fn simulated_guest_binary() -> PathBuf {
    let beside_cgs = || cgs_binary().with_file_name("simulated-guest");
    std::env::var_os("CGS_SIMULATED_GUEST_BIN").map_or_else(beside_cgs, PathBuf::from)
}

/// Returns a command that runs `program` with the words of `launcher`, which may be empty, in front of it.
#[must_use]
pub fn launched_by(launcher: &[OsString], program: &Path) -> Command {
    let Some((first, options)) = launcher.split_first() else {
        return Command::new(program);
    };
    let mut command = Command::new(first);
    command.args(options).arg(program);
    command
}

/// Runs a `cgs` command with `profiles` as the profile directory, and [accepts its risks](run_accepting).
///
/// # Errors
/// See [`run`].
pub fn cgs(profiles: &Path, arguments: &[&str]) -> Result<ProgramOutput> {
    run_accepting(Command::new(cgs_binary()).arg("--profile-dir").arg(profiles).args(arguments))
}

/// Like [`cgs`], but accepts only the risks that `arguments` name.
///
/// # Errors
/// See [`run`].
pub fn wary_cgs(profiles: &Path, arguments: &[&str]) -> Result<ProgramOutput> {
    run(Command::new(cgs_binary()).arg("--profile-dir").arg(profiles).args(arguments))
}

/// Runs a `cgs` command. If it refuses because of risks, runs it again with the options that it suggests.
///
/// # Errors
/// See [`run`].
pub fn run_accepting(command: &mut Command) -> Result<ProgramOutput> {
    let mut accepted = Vec::new();
    loop {
        let output = run(command)?;
        let options = test_support::risks::suggested_options(&output.stderr, &mut accepted);
        if output.code == 0 || options.is_empty() {
            return Ok(output);
        }
        command.args(options);
    }
}

/// A child process that is killed when the guard is dropped.
pub struct ChildGuard(pub Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `cgs audit report` on a ledger, with the extra arguments in `more`.
///
/// # Errors
/// See [`run`].
pub fn audit_report(ledger: &Path, service_certificate: &Path, more: &[&str]) -> Result<ProgramOutput> {
    run(Command::new(cgs_binary())
        .args(["--profile-dir", "none", "audit", "report"])
        .arg(ledger)
        .arg("--service-cert")
        .arg(service_certificate)
        .args(more))
}

/// Runs the independent audit implementation, `tools/audit/recompute.mjs`, on a ledger, with the extra arguments in
/// `more`.
///
/// # Errors
/// See [`run`].
pub fn recompute(ledger: &Path, more: &[&str]) -> Result<ProgramOutput> {
    let program = repository().join("tools/audit/recompute.mjs");
    // The audit opens no connection, and loading extra certificates doubles the start-up time of Node.js.
    run(Command::new("node").env_remove("NODE_EXTRA_CA_CERTS").arg(program).arg(ledger).args(more))
}

/// Returns the path of a Python interpreter that has `ccf`, `cryptography` and `cbor2<6` installed.
#[must_use]
pub fn python() -> PathBuf {
    match std::env::var_os("CGS_PYTHON") {
        Some(path) => path.into(),
        None => target_directory().join("venv/bin/python"),
    }
}

/// Runs a script from `tests/interop` with versions 6.0 and 7.0 of the `ccf` Python package, and returns the output of
/// each run.
///
/// # Errors
/// See [`run`].
pub fn run_with_ccf(script: &str, arguments: &[&Path]) -> Result<Vec<ProgramOutput>> {
    let script = repository().join("tests/interop").join(script);
    python_with_ccf().iter_mut().map(|python| run(python.arg(&script).args(arguments))).collect()
}

/// Verifies a ledger with the `read_ledger` tool from each version of the `ccf` Python package.
///
/// # Errors
/// If the ledger fails verification.
pub fn read_ledger_with_ccf(ledger: &Path) -> Result<()> {
    for mut python in python_with_ccf() {
        let read = run(python.args(["-m", "ccf.read_ledger", "--uncommitted"]).arg(ledger))?;
        let said = format!("{}{}", read.stdout, read.stderr);
        if read.code != 0 || !said.contains("Ledger verification complete") {
            return Err(format!("{python:?}: {said}").into());
        }
    }
    Ok(())
}

/// Runs a script from `tests/interop` with the Python packages that handle signed statements, which are pyscitt and
/// version 7 of `ccf`.
///
/// # Errors
/// See [`run`].
pub fn run_with_statements(script: &str, arguments: &[&str]) -> Result<ProgramOutput> {
    let python = python();
    let environment = python.parent().and_then(Path::parent);
    let environment = environment.unwrap_or(Path::new(""));
    let packages = std::env::join_paths(["pyscitt", "ccf7"].map(|folder| environment.join(folder)))?;
    let script = repository().join("tests/interop").join(script);
    run(Command::new(&python).env("PYTHONPATH", packages).arg(script).args(arguments))
}

/// Returns a Python command for each version of the `ccf` package. The newer version is installed in its own `ccf7`
/// directory, separately from the virtual environment's packages.
fn python_with_ccf() -> [Command; 2] {
    let python = python();
    let newer = python.parent().and_then(Path::parent).map(|environment| environment.join("ccf7"));
    let mut with_newer = Command::new(&python);
    with_newer.env("PYTHONPATH", newer.unwrap_or_default());
    [Command::new(&python), with_newer]
}

/// Returns the directory with real attestation evidence for the clean room in the conformance scenario.
#[must_use]
pub fn evidence() -> PathBuf {
    repository().join("tests/data/attestation/caci/encryption")
}

/// Creates an empty directory, deleting any files from a previous run. It is below `CGS_SCRATCH`, which
/// `cargo xtask test` deletes if the test passes, or else below `target/suites`.
///
/// # Errors
/// If a file system operation fails.
pub fn scratch(name: &str) -> Result<PathBuf> {
    let parent = std::env::var_os("CGS_SCRATCH").map_or_else(|| target_directory().join("suites"), PathBuf::from);
    let directory = parent.join(name);
    if directory.exists() {
        std::fs::remove_dir_all(&directory)?;
    }
    std::fs::create_dir_all(&directory)?;
    Ok(directory)
}

/// Returns the directory that contains the tools and the files of the tests.
pub fn target_directory() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| repository().join("target"), PathBuf::from)
}

/// Recursively copies a directory, as a node's host could. The directory must not be written to during the copy.
///
/// # Errors
/// If a file system operation fails.
pub fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    let permissions = std::fs::metadata(from)?.permissions();
    std::fs::set_permissions(to, permissions)?;
    Ok(())
}

/// The exit code and output of a program that has finished.
#[derive(Debug)]
pub struct ProgramOutput {
    /// The exit code, or -1 if the program was terminated by a signal.
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl ProgramOutput {
    /// Returns the standard output if the program succeeded.
    ///
    /// # Errors
    /// If the exit code is not 0. The error message includes the program's complete output.
    pub fn expect_success(self, what: &str) -> Result<String> {
        if self.code == 0 {
            return Ok(self.stdout);
        }
        Err(ProgramFailure(format!("{what} ended with {}\n{}\n{}", self.code, self.stdout, self.stderr)).into())
    }
}

/// The output of a failed program. The test harness prints errors with `Debug`, which would escape a string's line
/// breaks.
struct ProgramFailure(String);

impl std::fmt::Debug for ProgramFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::fmt::Display for ProgramFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ProgramFailure {}

/// Runs a program to completion, with a timeout of [`PROGRAM_TIMEOUT`].
///
/// # Errors
/// If the program cannot be started, or is killed because it timed out.
pub fn run(command: &mut Command) -> Result<ProgramOutput> {
    // Tests decide when an owner is online.
    if command.get_envs().all(|(name, _)| name != "CGS_COUNTERSIGNER") {
        command.env("CGS_COUNTERSIGNER", "off");
    }
    let name = command.get_program().display().to_string();
    let started = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|why| format!("{name} cannot be started: {why}"))?;
    let stdout = collect(child.stdout.take());
    let stderr = collect(child.stderr.take());
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if started.elapsed() > PROGRAM_TIMEOUT {
            child.kill()?;
            child.wait()?;
            return Err(ProgramFailure(format!(
                "{name} did not end within {PROGRAM_TIMEOUT:?}\n{}{}",
                stdout.text(),
                stderr.text()
            ))
            .into());
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    Ok(ProgramOutput { code: status.code().unwrap_or(-1), stdout: stdout.text(), stderr: stderr.text() })
}

/// Drains a program's output pipe on a background thread, so that the program never blocks on a full pipe.
struct OutputCollector(Option<JoinHandle<String>>);

impl OutputCollector {
    fn text(self) -> String {
        self.0.and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

fn collect(pipe: Option<impl Read + Send + 'static>) -> OutputCollector {
    OutputCollector(pipe.map(|mut pipe| {
        std::thread::spawn(move || {
            let mut bytes = Vec::new();
            // Ignore read errors, because partial output is still useful.
            let _ = pipe.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        })
    }))
}
