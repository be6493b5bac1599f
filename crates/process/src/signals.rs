//! Signals that stop a process.

use std::io;

use tokio::{
    signal::{
        ctrl_c,
        unix::{SignalKind, signal},
    },
    sync::watch,
};

/// Keeps SIGHUP from ending this process: log rotation sends it to all services. The handler stays until the process ends.
pub fn ignore_hangup() -> io::Result<()> {
    signal(SignalKind::hangup()).map(drop)
}

/// Waits for SIGINT or SIGTERM.
pub async fn stop_requested() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = ctrl_c() => interrupted,
        _ = terminate.recv() => Ok(()),
    }
}

/// Tells a server to stop.
#[derive(Debug, Clone)]
pub struct Stop(watch::Receiver<bool>);

impl Stop {
    /// Waits until the server has to stop.
    pub async fn requested(mut self) {
        // An error means that the sender is gone, and the process ends.
        let _ = self.0.wait_for(|stopped| *stopped).await;
    }
}

/// Runs a server until a signal arrives, and then until it has sent all responses or a second signal arrives.
pub async fn serve_until_stopped<F, E>(serve: impl FnOnce(Stop) -> F) -> Result<(), E>
where
    F: Future<Output = Result<(), E>>,
    E: From<io::Error>,
{
    let (stopping, stopped) = watch::channel(false);
    let signals = async {
        stop_requested().await?;
        let _ = stopping.send(true);
        stop_requested().await
    };
    tokio::select! {
        served = serve(Stop(stopped)) => served,
        asked_again = signals => Ok(asked_again?),
    }
}
