//! Child processes that run this executable, such as local nodes and sidecars.

use std::{
    fs::{File, OpenOptions},
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use tasks::{
    error::{Result, TaskError},
    new_file,
    program::this_program,
};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// A child process that runs `cgs` as a node or a sidecar.
#[derive(Debug)]
pub struct Process {
    child: Option<Child>,
}

impl Process {
    /// Starts `cgs` with `arguments`, using [`Self::start`]. Unless `outlives` is set, the child stops when this
    /// process exits for any reason.
    pub fn spawn(arguments: &[&str], log: &Path, output: Option<&Path>, outlives: bool) -> Result<Self> {
        let mut command = this_program();
        command.args(arguments);
        if !outlives {
            command.arg("--stop-with-parent");
        }
        Self::start(command, log, output)
    }

    /// Starts a command in the directory that contains `log`, unless the command has a directory. Standard output also
    /// goes to the log, unless an `output` file is given.
    pub fn start(command: Command, log: &Path, output: Option<&Path>) -> Result<Self> {
        Self::start_with_input(command, Stdio::null(), log, output)
    }

    /// Like [`Self::start`], with the process's standard input.
    pub fn start_with_input(mut command: Command, input: Stdio, log: &Path, output: Option<&Path>) -> Result<Self> {
        let directory = new_file::directory(log);
        let log = OpenOptions::new().create(true).append(true).open(log).map_err(TaskError::file(log))?;
        let output = match output {
            Some(file) => File::create(file).map_err(TaskError::file(file))?,
            None => log.try_clone()?,
        };
        // Put the child in its own process group, so that Ctrl-C reaches only this process, which then stops its
        // children.
        command.process_group(0).stdin(input).stdout(output).stderr(log);
        if command.get_current_dir().is_none() {
            command.current_dir(directory);
        }
        Ok(Self { child: Some(command.spawn()?) })
    }

    /// Returns the exit status, or `None` if the process has not exited.
    pub fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        match &mut self.child {
            Some(child) => Ok(child.try_wait()?),
            None => Ok(None),
        }
    }

    /// Sends SIGTERM, and kills the process if it has not exited after a timeout.
    pub async fn stop(&mut self) {
        self.stop_within(STOP_TIMEOUT).await;
    }

    /// Like [`Self::stop`], for a process that needs more time.
    pub async fn stop_within(&mut self, timeout: Duration) {
        let Some(mut child) = self.child.take() else { return };
        // An error means that the process has already exited.
        let _ = kill_process(Pid::from_child(&child), Signal::TERM);
        let deadline = tokio::time::Instant::now() + timeout;
        while tokio::time::Instant::now() < deadline {
            if !matches!(child.try_wait(), Ok(None)) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let _ = child.kill();
        let _ = child.wait();
    }

    /// Returns the process ID, unless the process was stopped or detached.
    pub fn id(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Detaches the process so that it keeps running, and returns its process ID.
    pub fn detach(&mut self) -> u32 {
        self.child.take().map_or(0, |child| child.id())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// `cgs` arguments that run a node with the configuration in its working directory.
pub const NODE_ARGS: [&str; 3] = ["node", "--config", "node.json"];
