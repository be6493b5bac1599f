//! Signals that stop a process.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
};

use tokio::{
    signal::{
        ctrl_c,
        unix::{SignalKind, signal},
    },
    sync::watch,
};

static IS_CAUGHT: AtomicBool = AtomicBool::new(false);

/// Ignores SIGHUP for the rest of the process's lifetime, because log rotation sends that signal to all services.
pub fn ignore_hangup() -> io::Result<()> {
    signal(SignalKind::hangup()).map(drop)
}

/// Returns whether [`stop_requested`] has run. From then on, the signals have no effect unless somebody waits for them.
pub fn is_stop_caught() -> bool {
    IS_CAUGHT.load(Ordering::Relaxed)
}

/// Waits for SIGINT or SIGTERM.
pub async fn stop_requested() -> io::Result<()> {
    IS_CAUGHT.store(true, Ordering::Relaxed);
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = ctrl_c() => interrupted,
        _ = terminate.recv() => Ok(()),
    }
}

#[derive(Debug, Clone)]
pub struct StopSignal(watch::Receiver<bool>);

impl StopSignal {
    pub async fn requested(mut self) {
        // An error means that the sender was dropped because the process is exiting.
        let _ = self.0.wait_for(|stopped| *stopped).await;
    }
}

/// Runs a server until a signal arrives, then lets it drain in-flight responses unless a second signal arrives.
pub async fn serve_until_stopped<F, E>(serve: impl FnOnce(StopSignal) -> F) -> Result<(), E>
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
        served = serve(StopSignal(stopped)) => served,
        asked_again = signals => Ok(asked_again?),
    }
}
