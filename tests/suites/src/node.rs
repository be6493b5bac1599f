//! Configures a node, and reaches its API and files.

use std::ffi::OsString;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use test_support::node::{NodeProcess, TIMEOUT};

use crate::{Api, Member, ProgramOutput, Result, Settings, cgs, cgs_binary, chunks, launched_by, node_binary, run};

/// A node in its own directory. It dereferences to its process, which is killed on drop. The directory remains.
pub struct Node {
    process: NodeProcess,
    settings: Settings,
    binary: PathBuf,
    launcher: Vec<OsString>,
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
        Self { process: NodeProcess::new(directory), settings, binary: node_binary(), launcher: Vec::new() }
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
        self.process.launch(&mut self.node_command())
    }

    /// Like [`Self::spawn`], but redirects standard output to `output` and standard error to `log`.
    ///
    /// # Errors
    /// See [`Self::spawn`].
    pub fn spawn_with(&mut self, output: impl Into<Stdio>, log: impl Into<Stdio>) -> Result<()> {
        self.process.launch_unlogged(self.node_command().stdout(output).stderr(log))
    }

    fn node_command(&self) -> Command {
        let mut command = self.process.command(launched_by(&self.launcher, &self.binary));
        command.envs(self.settings.log.iter().map(|log| ("CGS_LOG", log)));
        command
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
        let (url, file) = (self.url(), self.service_certificate());
        // Creating a client takes longer than a refused connection does, so keep it until the certificate changes.
        let mut client: Option<(Vec<u8>, Api)> = None;
        let is_responding = async move || {
            let Ok(certificate) = std::fs::read(&file) else { return false };
            if client.as_ref().is_none_or(|(trusted, _)| *trusted != certificate) {
                client = Api::new(&url, &file, None).ok().map(|api| (certificate, api));
            }
            match &client {
                Some((_, api)) => api.get("/node/network").await.is_ok_and(|answer| answer.status == 200),
                None => false,
            }
        };
        self.process.wait_until(TIMEOUT, is_responding).await
    }

    /// Reads the ledger while the node is suspended, so that the node cannot append to a chunk or rename it during the
    /// read.
    ///
    /// # Errors
    /// If a system call fails, or the ledger is malformed.
    pub fn read_ledger(&self) -> Result<Vec<chunks::Entry>> {
        self.run_while_suspended(|| chunks::read(&self.ledger()))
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

    /// Returns the directory that contains the ledger chunk files.
    #[must_use]
    pub fn ledger(&self) -> PathBuf {
        self.directory().join("ledger")
    }

    /// Returns the path of the service certificate, which the node writes when it first starts.
    #[must_use]
    pub fn service_certificate(&self) -> PathBuf {
        self.directory().join("service_cert.pem")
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
        run(Command::new(cgs_binary()).args(["ledger", "verify", "--any-service"]).arg(self.ledger()))
    }
}

impl Deref for Node {
    type Target = NodeProcess;

    fn deref(&self) -> &NodeProcess {
        &self.process
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut NodeProcess {
        &mut self.process
    }
}
