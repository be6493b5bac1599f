//! Installs a job runner's libraries when the runner asks for them, so that a host that runs only SQL needs only DuckDB.

use std::{
    io,
    os::{fd::OwnedFd, unix::net},
    process::Command,
};

use serde_json::json;
use tasks::{
    jobs::{Lock, runner},
    reporter::Reporter,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
};

/// The connection on which a runner asks. Each byte is a request, whose answer is a line of JSON with the path of the
/// environment's Python, or `null`. The runner cannot choose what is installed.
pub struct Installer<'a> {
    lock: &'a Lock,
    requests: UnixStream,
}

impl<'a> Installer<'a> {
    /// Makes the other end of the connection the standard input of `runner`.
    pub fn connect(lock: &'a Lock, runner: &mut Command) -> io::Result<Self> {
        let (ours, theirs) = net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        runner.stdin(OwnedFd::from(theirs));
        let requests = UnixStream::from_std(ours)?;
        Ok(Self { lock, requests })
    }

    /// Answers requests until the runner exits. After a failure, the run waits and the runner asks again later.
    pub async fn serve(mut self, reporter: &Reporter) {
        while self.requests.read_u8().await.is_ok() {
            let python = runner::install_libraries(self.lock, reporter).await;
            let python = python
                .inspect_err(|why| reporter.note(format!("warning: could not install the job's libraries: {why}")))
                .ok();
            let answer = format!("{}\n", json!(python.as_deref().and_then(|python| python.to_str())));
            if self.requests.write_all(answer.as_bytes()).await.is_err() {
                return;
            }
        }
    }
}
