//! Paths and external programs.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::Result;

/// Time limit for each program that a suite runs.
pub const PROGRAM_LIMIT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(5);

/// Returns the root of the repository.
#[must_use]
pub fn repository() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().and_then(Path::parent).unwrap_or(here).to_path_buf()
}

/// Returns the binary under test.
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

/// Runs a `cgs` command with a profile directory.
///
/// # Errors
/// As [`run`].
pub fn cgs(profiles: &Path, arguments: &[&str]) -> Result<Finished> {
    run(Command::new(cgs_binary())
        .arg("--profile-dir")
        .arg(profiles)
        .args(arguments))
}

/// A process that is killed when this is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `cgs audit report` on a ledger, with more arguments.
///
/// # Errors
/// As [`run`].
pub fn audit_report(ledger: &Path, service_certificate: &Path, more: &[&str]) -> Result<Finished> {
    run(Command::new(cgs_binary())
        .args(["--profile-dir", "none", "audit", "report"])
        .arg(ledger)
        .arg("--service-cert")
        .arg(service_certificate)
        .args(more))
}

/// Runs the second audit, `tools/audit/recompute.mjs`, on a ledger, with more arguments.
///
/// # Errors
/// As [`run`].
pub fn recompute(ledger: &Path, more: &[&str]) -> Result<Finished> {
    let program = repository().join("tools/audit/recompute.mjs");
    run(Command::new("node").arg(program).arg(ledger).args(more))
}

/// Returns a Python interpreter with `ccf`, `cryptography` and `cbor2<6`.
#[must_use]
pub fn python() -> PathBuf {
    match std::env::var_os("CGS_PYTHON") {
        Some(path) => path.into(),
        None => target_directory().join("venv/bin/python"),
    }
}

/// Runs a script of `tests/interop` with each package of CCF, 6.0 and 7.0, and returns the outcomes.
///
/// # Errors
/// As [`run`].
pub fn run_with_ccf(script: &str, arguments: &[&Path]) -> Result<Vec<Finished>> {
    let script = repository().join("tests/interop").join(script);
    python_with_ccf()
        .iter_mut()
        .map(|python| run(python.arg(&script).args(arguments)))
        .collect()
}

/// Reads a ledger with the program `read_ledger` of each package of CCF, which verifies it.
///
/// # Errors
/// It does not verify.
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

/// Runs a script of `tests/interop` with the packages for signed statements.
///
/// # Errors
/// As [`run`].
pub fn run_with_statements(script: &str, arguments: &[&str]) -> Result<Finished> {
    let python = python();
    let environment = python.parent().and_then(Path::parent);
    let environment = environment.unwrap_or(Path::new(""));
    let packages = std::env::join_paths(["pyscitt", "ccf7"].map(|folder| environment.join(folder)))?;
    let script = repository().join("tests/interop").join(script);
    run(Command::new(&python)
        .env("PYTHONPATH", packages)
        .arg(script)
        .args(arguments))
}

/// Returns Python with each package: the newer one has a folder of its own beside the environment's.
fn python_with_ccf() -> [Command; 2] {
    let python = python();
    let newer = python
        .parent()
        .and_then(Path::parent)
        .map(|environment| environment.join("ccf7"));
    let mut with_newer = Command::new(&python);
    with_newer.env("PYTHONPATH", newer.unwrap_or_default());
    [Command::new(&python), with_newer]
}

/// Returns the genuine evidence for the clean room in the conformance scenario.
#[must_use]
pub fn evidence() -> PathBuf {
    repository().join("tests/data/attestation/caci/encryption")
}

/// Creates an empty directory below `target/suites`. The files of a previous run are deleted; those of this run remain
/// for inspection after a failure.
///
/// # Errors
/// For errors of the file system.
pub fn scratch(name: &str) -> Result<PathBuf> {
    let directory = target_directory().join("suites").join(name);
    if directory.exists() {
        std::fs::remove_dir_all(&directory)?;
    }
    std::fs::create_dir_all(&directory)?;
    Ok(directory)
}

fn target_directory() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| repository().join("target"), PathBuf::from)
}

/// Copies a directory file by file, as a host can, while nothing writes to it.
///
/// # Errors
/// For errors of the file system.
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

/// The result of a program.
#[derive(Debug)]
pub struct Finished {
    /// The exit status; -1 after a signal.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl Finished {
    /// Returns the output if the program succeeded.
    ///
    /// # Errors
    /// Otherwise; the text contains the complete output.
    pub fn succeeded(self, what: &str) -> Result<String> {
        if self.code == 0 {
            return Ok(self.stdout);
        }
        Err(format!("{what} ended with {}\n{}\n{}", self.code, self.stdout, self.stderr).into())
    }
}

/// Runs a program to its end, within [`PROGRAM_LIMIT`].
///
/// # Errors
/// If it cannot be started, or is killed after the time limit.
pub fn run(command: &mut Command) -> Result<Finished> {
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
        if started.elapsed() > PROGRAM_LIMIT {
            child.kill()?;
            child.wait()?;
            return Err(format!(
                "{name} did not end within {PROGRAM_LIMIT:?}\n{}{}",
                stdout.text(),
                stderr.text()
            )
            .into());
        }
        std::thread::sleep(POLL);
    };
    Ok(Finished {
        code: status.code().unwrap_or(-1),
        stdout: stdout.text(),
        stderr: stderr.text(),
    })
}

/// Output that a thread reads from a pipe, so that the program never blocks on it.
struct Collected(Option<JoinHandle<String>>);

impl Collected {
    fn text(self) -> String {
        self.0.and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

fn collect(pipe: Option<impl Read + Send + 'static>) -> Collected {
    Collected(pipe.map(|mut pipe| {
        std::thread::spawn(move || {
            let mut bytes = Vec::new();
            // After a failure, the partial output is still useful.
            let _ = pipe.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        })
    }))
}
