//! Prints the narration of the demo.

use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

use serde_json::json;
use tasks::error::Result;

use crate::{context::Context, output::Printer};

/// Pause after each line when printing to a terminal.
const PAUSE: Duration = Duration::from_millis(90);

const WIDTH: usize = 17;

/// Prints the demo's progress: a short summary by default, or every step with its time and actor for `--verbose` and
/// JSON output.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timeline {
    output: Printer,
    verbose: bool,
    started: Instant,
    pause: Option<Duration>,
}

impl Timeline {
    pub(super) fn start(context: &Context, fast: bool) -> Self {
        let output = context.output;
        let watched = !fast && !output.is_json() && std::io::stdout().is_terminal();
        Self { output, verbose: context.verbose, started: Instant::now(), pause: watched.then_some(PAUSE) }
    }

    pub(super) fn heading(self, title: &str) -> Result {
        self.print_text(format!("\n{title}"))
    }

    /// Prints one sentence of the short summary. Call this after the steps that it summarises have succeeded.
    pub(super) async fn summarise(self, text: impl std::fmt::Display) -> Result {
        if self.verbose || self.output.is_json() {
            return Ok(());
        }
        self.print_text(format!("   {text}"))?;
        self.pause().await;
        Ok(())
    }

    async fn pause(self) {
        if let Some(pause) = self.pause {
            tokio::time::sleep(pause).await;
        }
    }

    /// Prints a step in verbose or JSON mode. Continuation lines of `what` are indented.
    pub(super) async fn print_step(self, who: &str, what: impl Into<String>) -> Result {
        let seconds = self.started.elapsed().as_secs_f64();
        let what = what.into();
        if self.output.is_json() {
            self.output.line(json!({ "seconds": seconds, "who": who, "what": what }))?;
        } else if self.verbose {
            let indent = format!("\n{:1$}", "", WIDTH + 12);
            self.output.line(format!("{seconds:6.2} s  {who:WIDTH$}  {}", what.trim_end().replace('\n', &indent)))?;
            self.pause().await;
        }
        Ok(())
    }

    /// Prints a line of text, unless the output is JSON.
    pub(super) fn print_text(self, text: impl std::fmt::Display) -> Result {
        if self.output.is_json() { Ok(()) } else { Ok(self.output.line(text)?) }
    }

    pub(super) fn print_links(self, pages: &[(&str, String)]) -> Result {
        if self.output.is_json() {
            return pages
                .iter()
                .try_for_each(|(who, page)| Ok(self.output.line(json!({ "who": who, "page": page }))?));
        }
        let lines: String = pages.iter().map(|(who, page)| format!("\n  {who:WIDTH$}  {page}")).collect();
        self.print_text(format!(
            "The service is still running. Open a party's web UI (each link works once, in one browser):\n{lines}\n"
        ))
    }

    pub(super) fn end(self) -> Result {
        let seconds = self.started.elapsed().as_secs_f64();
        self.print_text(format!("\nFinished in {seconds:.1} s.\n"))
    }
}
