//! Starts, stops and inspects a `cgs node` process.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::{
    Api, Member, ProgramOutput, Result, Settings, cgs, cgs_binary, chunks, launched_by, node_binary, run, wait_for_text,
};

/// Long enough for a node to start or stop even on a heavily loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const LOG_LINES_SHOWN: usize = 40;

/// A `cgs node` process in its own directory. Dropping it kills the process; the directory remains.
pub struct Node {
    directory: PathBuf,
    settings: Settings,
    binary: PathBuf,
    launcher: Vec<OsString>,
    child: Option<Child>,
}

impl Node {
    /// Creates the node's directory and configuration file without starting the node.
    ///
    /// # Errors
    /// If a file system operation fails.
    pub fn prepare(directory: &Path, keys: &Path, settings: Settings) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        let config = serde_json::to_vec_pretty(&settings.node_json(keys))?;
        std::fs::write(directory.join("node.json"), config)?;
        Ok(Self::from_directory(directory, settings))
    }

    /// Uses a node directory whose `node.json` was written by another program. The host and port in that file must
    /// match `settings`.
    #[must_use]
    pub fn from_directory(directory: &Path, settings: Settings) -> Self {
        Self { directory: directory.to_path_buf(), settings, binary: node_binary(), launcher: Vec::new(), child: None }
    }

    /// Makes later starts run `binary` instead of [`node_binary`].
    pub fn set_binary(&mut self, binary: PathBuf) {
        self.binary = binary;
    }

    /// Makes later starts run the node through `launcher`, a command that must replace itself with its arguments.
    pub fn set_launcher(&mut self, launcher: Vec<OsString>) {
        self.launcher = launcher;
    }

    #[must_use]
    pub fn launcher(&self) -> Vec<OsString> {
        self.launcher.clone()
    }

    /// Prepares a node in `directory` that contacts this node, either to join or as a successor.
    ///
    /// # Errors
    /// If a file system operation fails.
    pub fn prepare_newcomer(&self, directory: &Path, settings: Settings) -> Result<Self> {
        let join = Some(self.url().replace("https://", ""));
        let node = Self::prepare(directory, directory, Settings { join, ..settings })?;
        std::fs::copy(self.service_certificate(), node.service_certificate())?;
        Ok(node)
    }

    /// Starts the node process without waiting for it to become ready.
    ///
    /// # Errors
    /// If the binary cannot be executed.
    pub fn spawn(&mut self) -> Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.log_file())?;
        self.spawn_with(log.try_clone()?, log)
    }

    /// Like [`Self::spawn`], but redirects standard output to `output` and standard error to `log`.
    ///
    /// # Errors
    /// See [`Self::spawn`].
    pub fn spawn_with(&mut self, output: impl Into<Stdio>, log: impl Into<Stdio>) -> Result<()> {
        let binary = &self.binary;
        let child = launched_by(&self.launcher, binary)
            .args(["node", "--config", "node.json"])
            .envs(self.settings.log.iter().map(|log| ("CGS_LOG", log)))
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(log)
            .spawn()
            .map_err(|why| format!("{} cannot be run ({why}): cargo build -p cgs", binary.display()))?;
        self.child = Some(child);
        Ok(())
    }

    /// Starts the node process and waits until it responds.
    ///
    /// # Errors
    /// If the node exits or the wait times out. The error message includes the end of the node's log.
    pub async fn start(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_until_responding().await
    }

    /// Waits until the node responds to `/node/network`.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub async fn wait_until_responding(&mut self) -> Result<()> {
        let started = Instant::now();
        let mut client = None;
        while started.elapsed() < START_TIMEOUT {
            if self.has_exited()? {
                return Err(format!("the node ended instead of starting:\n{}", self.log_tail()).into());
            }
            if self.is_responding(&mut client).await {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!("the node does not answer after {START_TIMEOUT:?}:\n{}", self.log_tail()).into())
    }

    /// Returns whether the node responds. `client` caches the HTTP client and the certificate that it trusts between
    /// attempts, because creating a client takes longer than a refused connection does.
    async fn is_responding(&self, client: &mut Option<(Vec<u8>, Api)>) -> bool {
        let Ok(certificate) = std::fs::read(self.service_certificate()) else {
            return false;
        };
        if client.as_ref().is_none_or(|(trusted, _)| *trusted != certificate) {
            *client = self.api(None).ok().map(|api| (certificate, api));
        }
        match client {
            Some((_, api)) => api.get("/node/network").await.is_ok_and(|answer| answer.status == 200),
            None => false,
        }
    }

    /// Returns whether the node process has exited.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn has_exited(&mut self) -> Result<bool> {
        match &mut self.child {
            Some(child) => Ok(child.try_wait()?.is_some()),
            None => Ok(true),
        }
    }

    /// Kills the node process with SIGKILL.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Sends a signal to the node process.
    ///
    /// # Errors
    /// If the node is not running, or a system call fails.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let child = self.child.as_ref().ok_or("the node does not run")?;
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    /// Suspends the node, if it is running, while `read` accesses its files. The files are then consistent with each
    /// other, as in a disk snapshot.
    ///
    /// # Errors
    /// If a system call fails, or `read` fails.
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

    /// Reads the ledger while the node is suspended, so that the node cannot append to a chunk or rename it during the
    /// read.
    ///
    /// # Errors
    /// If a system call fails, or the ledger is malformed.
    pub fn read_ledger(&self) -> Result<Vec<chunks::Entry>> {
        self.run_while_suspended(|| chunks::read(&self.ledger()))
    }

    /// Takes the read end of the standard error pipe, if [`Self::spawn_with`] was called with a pipe.
    pub fn take_log(&mut self) -> Option<ChildStderr> {
        self.child.as_mut()?.stderr.take()
    }

    /// Terminates the node process with SIGABRT, as if it had detected an internal error.
    ///
    /// # Errors
    /// If the node is not running, or a system call fails.
    pub fn abort(&mut self) -> Result<ExitStatus> {
        let mut child = self.child.take().ok_or("the node does not run")?;
        kill_process(Pid::from_child(&child), Signal::ABORT)?;
        Ok(child.wait()?)
    }

    /// Sends SIGTERM and waits until the node process exits.
    ///
    /// # Errors
    /// If the wait times out, or the process exits with a non-zero status.
    pub async fn stop(&mut self) -> Result<()> {
        let Some(child) = &mut self.child else { return Ok(()) };
        let pid = Pid::from_child(child);
        kill_process(pid, Signal::TERM)?;
        let asked = Instant::now();
        while asked.elapsed() < STOP_TIMEOUT {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                if status.success() {
                    return Ok(());
                }
                return Err(format!("the node stopped with {status}:\n{}", self.log_tail()).into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!("the node does not stop within {STOP_TIMEOUT:?} of SIGTERM:\n{}", self.log_tail()).into())
    }

    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Creates an HTTP client for this node. The client presents the certificate of `member`, if given.
    ///
    /// # Errors
    /// If the node has not written its service certificate yet.
    pub fn api(&self, member: Option<&Member>) -> Result<Api> {
        Api::new(&self.url(), &self.service_certificate(), member)
    }

    /// Returns `https://HOST:PORT`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("https://{}:{}", self.settings.host, self.settings.port)
    }

    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    #[must_use]
    pub fn port(&self) -> u16 {
        self.settings.port
    }

    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the directory that contains the ledger chunk files.
    #[must_use]
    pub fn ledger(&self) -> PathBuf {
        self.directory.join("ledger")
    }

    /// Returns the path of the service certificate, which the node writes when it first starts.
    #[must_use]
    pub fn service_certificate(&self) -> PathBuf {
        self.directory.join("service_cert.pem")
    }

    /// Runs `cgs login PROFILE` as `member`, with the extra arguments in `more`.
    ///
    /// # Errors
    /// See [`cgs`].
    pub fn log_in(&self, profiles: &Path, profile: &str, member: &Member, more: &[&str]) -> Result<ProgramOutput> {
        let files = [&self.service_certificate(), &member.certificate_file, &member.key_file];
        let [service, certificate, key] = files.map(|file| file.display().to_string());
        let url = self.url();
        let login = ["login", profile, "--url", &url, "--service-cert", &service];
        let identity = ["--member-cert", &certificate, "--member-key", &key];
        cgs(profiles, &[&login[..], &identity[..], more].concat())
    }

    /// Verifies the ledger with `cgs ledger verify`.
    ///
    /// # Errors
    /// If the command cannot be executed.
    pub fn verify_ledger(&self) -> Result<ProgramOutput> {
        run(Command::new(cgs_binary()).args(["ledger", "verify"]).arg(self.ledger()))
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("node.log")
    }

    fn log(&self) -> String {
        File::open(self.log_file()).and_then(std::io::read_to_string).unwrap_or_default()
    }

    /// Waits until the node's log contains `text`.
    ///
    /// # Errors
    /// If `text` does not appear before the timeout.
    pub fn wait_for_log(&self, text: &str) -> Result<()> {
        wait_for_text(|| self.log(), text)
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let text = self.log();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Err(why) = self.kill() {
            eprintln!("the node in {} may still be running: {why}", self.directory.display());
        }
    }
}
