//! The signals that stop a clean room.

use std::{fs, future::pending, io, sync::Arc};

use rustix::process::Signal;
use tasks::error::{Result, TaskError};
use tokio::{
    signal::unix::{self, SignalKind, signal},
    sync::Notify,
};

/// Handlers that stay installed for the whole run, so that no signal is lost between two waits.
pub struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// `None` under `nohup`.
    hangup: Option<unix::Signal>,
    /// Stops the clean room from within this process, as SIGTERM does.
    pub stop: Arc<Notify>,
}

impl Signals {
    pub fn install() -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: (!ignores_hangup(&status)).then(|| signal(SignalKind::hangup())).transpose()?,
            stop: Arc::default(),
        })
    }

    /// Runs `work`, and abandons it if a signal arrives.
    pub async fn unless_interrupted<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            outcome = work => outcome,
            _ = self.next() => Err(TaskError::Interrupted),
        }
    }

    /// Waits for SIGINT, SIGTERM or SIGHUP.
    pub async fn next(&mut self) -> Signal {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            () = self.stop.notified() => Signal::TERM,
            _ = hangup => Signal::HUP,
        }
    }
}

/// Returns whether a process ignores SIGHUP, which is the lowest bit of `SigIgn` in its status (proc_pid_status(5)).
fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nohup_is_recognised_from_the_ignored_signals() {
        assert!(ignores_hangup("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!ignores_hangup("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"));
        assert!(!ignores_hangup(""));
    }
}
