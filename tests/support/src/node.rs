//! Starts, awaits and stops a `cgs node` process. `tests/support/servers.py` does the same for the Python tests.

use std::{
    error::Error,
    fs::{self, OpenOptions},
    path::{Path, PathBuf},
    process::{Child, ChildStderr, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::wait;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Long enough for a node to start or stop even on a heavily loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const LOG_LINES_SHOWN: usize = 40;
const NOT_RUNNING: &str = "the node does not run";

/// The process of the node in a directory, which can be started repeatedly. Dropping this kills the process.
pub struct NodeProcess {
    directory: PathBuf,
    child: Option<Child>,
}

impl NodeProcess {
    /// Uses the `node.json` in `directory`, without starting the node.
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_path_buf(), child: None }
    }

    /// Adds the arguments that run this node to `program`, whose last word must be a `cgs` or `cgs-node` binary.
    pub fn command(&self, mut program: Command) -> Command {
        program.args(["node", "--config", "node.json"]).current_dir(&self.directory).stdin(Stdio::null());
        program
    }

    /// Starts a [`Self::command`] without waiting for the node, and appends its output to `node.log`.
    pub fn launch(&mut self, command: &mut Command) -> Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.log_file())?;
        self.launch_unlogged(command.stdout(log.try_clone()?).stderr(log))
    }

    /// Like [`Self::launch`], but leaves the output where `command` sends it.
    pub fn launch_unlogged(&mut self, command: &mut Command) -> Result<()> {
        let child = command.spawn();
        let program = command.get_program().display();
        self.child = Some(child.map_err(|why| format!("{program} cannot be run ({why}): cargo build -p cgs"))?);
        Ok(())
    }

    /// Polls `is_ready` until it returns `true`.
    ///
    /// # Errors
    /// If the node exits or `timeout` passes first. The error includes the end of the node's log.
    pub async fn wait_until(&mut self, timeout: Duration, mut is_ready: impl AsyncFnMut() -> bool) -> Result<()> {
        let started = Instant::now();
        loop {
            self.check_starting(started, timeout)?;
            if is_ready().await {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Like [`Self::wait_until`] with [`TIMEOUT`], for tests without an asynchronous runtime.
    pub fn block_until(&mut self, mut is_ready: impl FnMut() -> bool) -> Result<()> {
        let started = Instant::now();
        while !is_ready() {
            self.check_starting(started, TIMEOUT)?;
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn check_starting(&mut self, started: Instant, timeout: Duration) -> Result<()> {
        if self.has_exited()? {
            return Err(self.failure("the node ended instead of starting"));
        }
        if started.elapsed() > timeout {
            return Err(self.failure(&format!("the node does not answer after {timeout:?}")));
        }
        Ok(())
    }

    /// Returns `false` only while the node is running.
    pub fn has_exited(&mut self) -> Result<bool> {
        Ok(self.child.is_none() || self.exit_status()?.is_some())
    }

    fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.as_mut().ok_or(NOT_RUNNING)?.try_wait()?)
    }

    /// Blocks until the node exits, for at most [`TIMEOUT`].
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            if let Some(status) = self.exit_status()? {
                return Ok(status);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(self.failure("the node still runs"))
    }

    /// Sends SIGTERM and waits until the node exits.
    ///
    /// # Errors
    /// If the wait times out, or the process exits with a non-zero status.
    pub async fn stop(&mut self) -> Result<()> {
        if self.child.is_none() {
            return Ok(());
        }
        self.signal(Signal::TERM)?;
        let asked = Instant::now();
        while asked.elapsed() < TIMEOUT {
            if let Some(status) = self.exit_status()? {
                self.child = None;
                return if status.success() {
                    Ok(())
                } else {
                    Err(self.failure(&format!("the node stopped with {status}")))
                };
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(self.failure(&format!("the node does not stop within {TIMEOUT:?} of SIGTERM")))
    }

    /// Kills the node with SIGKILL, if it is running.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Terminates the node with SIGABRT, as if it had detected an internal error.
    pub fn abort(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::ABORT)?;
        Ok(self.child.take().ok_or(NOT_RUNNING)?.wait()?)
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(self.child.as_ref().ok_or(NOT_RUNNING)?), signal)?)
    }

    /// Suspends the node, if it is running, while `read` accesses its files. The files are then consistent with each
    /// other, as in a disk snapshot.
    pub fn run_while_suspended<T>(&self, read: impl FnOnce() -> Result<T>) -> Result<T> {
        let Some(child) = &self.child else { return read() };
        let process = WaitId::Pid(Pid::from_child(child));
        let exited = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        // Send no signals unless the node is still running. Its process ID is stale if `has_exited` has already reaped
        // the process.
        if !matches!(waitid(process.clone(), exited | WaitIdOptions::NOHANG), Ok(None)) {
            return read();
        }
        self.signal(Signal::STOP)?;
        // Signals are asynchronous, so wait until the node has actually stopped. The kernel reports the stop once every
        // thread has stopped.
        waitid(process, exited | WaitIdOptions::STOPPED)?;
        let result = read();
        self.signal(Signal::CONT)?;
        result
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Takes the read end of the standard error pipe, if the command of [`Self::launch_unlogged`] had one.
    pub fn take_log(&mut self) -> Option<ChildStderr> {
        self.child.as_mut()?.stderr.take()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        let text = self.log();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
    }

    /// Blocks until the log contains `text`.
    pub fn wait_for_log(&self, text: &str) -> Result<()> {
        wait::wait_for_text(|| self.log(), text)
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("node.log")
    }

    fn failure(&self, problem: &str) -> Box<dyn Error + Send + Sync> {
        format!("{problem}:\n{}", self.log_tail()).into()
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let Err(why) = self.kill() {
            eprintln!("the node in {} may still be running: {why}", self.directory.display());
        }
    }
}
