//! Installs libraries while a web page reports the progress.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{error::Result, reporter::Reporter};

/// Runs at most one installation at a time.
#[derive(Debug, Clone, Default)]
pub(crate) struct BackgroundInstallation(Arc<Mutex<State>>);

#[derive(Debug, Default)]
enum State {
    #[default]
    Idle,
    /// Holds the latest progress note.
    Running(String),
    Failed(String),
}

impl BackgroundInstallation {
    /// Starts `install` unless it is running, and returns a sentence about its progress. A failure is returned once.
    pub(crate) fn poll<F: Future<Output = Result>>(
        &self,
        install: impl FnOnce(Reporter) -> F + Send + 'static,
    ) -> Result<String, String> {
        let mut state = self.0.lock();
        let step = match std::mem::take(&mut *state) {
            State::Failed(why) => return Err(format!("The Python packages could not be installed: {why}")),
            State::Running(step) => step,
            State::Idle => {
                let [for_notes, for_outcome] = [self.clone(), self.clone()];
                let reporter = Reporter::new(move |note| {
                    *for_notes.0.lock() = State::Running(note.trim().to_owned());
                });
                // An installation also waits for Python synchronously.
                tokio::task::spawn_blocking(move || {
                    let outcome = tokio::runtime::Handle::current().block_on(install(reporter));
                    *for_outcome.0.lock() = outcome.map_or_else(|why| State::Failed(why.to_string()), |()| State::Idle);
                });
                "preparing a one-time download of Python packages".to_owned()
            }
        };
        let sentence = text_diff::sentence(&step);
        *state = State::Running(step);
        Ok(sentence)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::{error::TaskError, python::POLL_INTERVAL};

    #[tokio::test]
    async fn installation_runs_once_and_can_be_retried_after_a_failure() {
        let installation = BackgroundInstallation::default();
        let (report, reported) = oneshot::channel();
        let (fail, failing) = oneshot::channel();
        let started = installation.poll(|reporter| async move {
            reporter.note("  downloading");
            report.send(()).unwrap();
            failing.await.unwrap()
        });
        reported.await.unwrap();
        let poll = || installation.poll(|_| async { Ok(()) });
        assert_eq!(poll().unwrap(), "Downloading.");
        fail.send(Err(TaskError::usage("offline"))).unwrap();
        while matches!(*installation.0.lock(), State::Running(_)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        assert!(poll().unwrap_err().ends_with("offline"));
        assert_eq!(poll(), started);
    }
}
