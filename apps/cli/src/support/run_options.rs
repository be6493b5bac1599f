//! The options that `cgs job run` and `cgs query run` share.

use std::time::Duration;

use tasks::{
    error::{Exit, TaskError},
    parameters::split_assignment,
};

#[derive(Debug, clap::Args)]
pub(crate) struct RunOptions {
    /// Value for one of the parameters; can be repeated
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = split_assignment)]
    pub(crate) values: Vec<(String, String)>,
    /// Wait until the result is ready
    #[arg(long, group = "waiting")]
    wait: bool,
    /// Wait for the result, and then review it if it waits for you
    #[arg(long, group = "waiting")]
    pub(crate) review: bool,
    /// Stop waiting after this many seconds, without cancelling the run
    #[arg(long, value_name = "SECONDS", requires = "waiting")]
    timeout: Option<u64>,
}

impl RunOptions {
    pub(crate) fn waits(&self) -> bool {
        self.wait || self.review
    }

    /// Returns how much longer to wait, after waiting for `elapsed`.
    pub(crate) fn time_left(&self, elapsed: Duration) -> Duration {
        self.timeout.map_or(Duration::MAX, |seconds| Duration::from_secs(seconds).saturating_sub(elapsed))
    }
}

/// Returns the error for a run that has outlasted `--timeout`. The command `list` shows its progress.
pub(crate) fn timed_out(id: &str, list: &str) -> TaskError {
    let text = format!("stopped waiting for {id}, which was not cancelled. To see its progress, run: {list}");
    TaskError::Done { text, exit: Exit::NotYet }
}
