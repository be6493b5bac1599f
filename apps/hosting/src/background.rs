//! A process that outlives the command that started it, such as the node of `cgs service start`.

use std::{
    fs, io,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use tasks::{
    error::{Result, TaskError, bail},
    files,
};

use crate::child_process::Process;

pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A background process, which has the files `NAME.pid` and `NAME.log` in its directory.
#[derive(Debug)]
pub struct Background {
    pub directory: PathBuf,
    /// The name of the files, and of the process in messages.
    pub name: &'static str,
    /// Returns whether the recorded ID still belongs to this process. After a reboot, another program can have the ID.
    pub is_own: fn(&Background, Pid) -> bool,
}

impl Background {
    pub fn pid_file(&self) -> PathBuf {
        self.directory.join(self.name).with_extension("pid")
    }

    pub fn log(&self) -> PathBuf {
        self.pid_file().with_extension("log")
    }

    /// Starts the process, which is killed on drop unless it has been detached.
    pub fn spawn(&self, command: Command) -> Result<Process> {
        Process::start(command, &self.log(), None)
    }

    pub fn record(&self, id: u32) -> Result {
        fs::write(self.pid_file(), format!("{id}\n")).map_err(TaskError::file(self.pid_file()))
    }

    /// Returns the ID of the process, if it is running.
    pub fn running(&self) -> Option<Pid> {
        let id: i32 = files::text(&self.pid_file()).ok()?.trim().parse().ok()?;
        Pid::from_raw(id.max(0)).filter(|id| (self.is_own)(self, *id))
    }

    /// Sends a signal to the process. Returns whether it was running.
    pub fn signal(&self, signal: Signal) -> Result<bool> {
        let sent = self.running().map(|id| kill_process(id, signal)).transpose();
        Ok(sent.map_err(io::Error::from)?.is_some())
    }

    /// Stops the process, and waits until it has exited. Returns whether it was running.
    pub async fn stop(&self, timeout: Duration) -> Result<bool> {
        let was_running = self.signal(Signal::TERM)?;
        let deadline = Instant::now() + timeout;
        while self.running().is_some() {
            if Instant::now() > deadline {
                let name = self.name;
                let seconds = timeout.as_secs();
                bail!("the {name} has not stopped within {seconds} seconds. See {}", self.log().display());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(was_running)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_or_invalid_pid_file_is_never_signalled() {
        let directory = tempfile::tempdir().unwrap();
        let stale = Background { directory: directory.path().to_owned(), name: "node", is_own: |_, _| false };
        stale.record(std::process::id()).unwrap();
        assert!(!stale.signal(Signal::TERM).unwrap());
        let trusting = Background { is_own: |_, _| true, ..stale };
        assert!(trusting.running().is_some());
        for text in ["", "0", "-1", "x"] {
            fs::write(trusting.pid_file(), text).unwrap();
            assert!(trusting.running().is_none(), "{text}");
        }
    }
}
