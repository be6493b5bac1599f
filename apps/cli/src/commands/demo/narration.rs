//! Prints the narration of the demo.

use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

use hosting::demo::Line;
use serde_json::json;
use tasks::error::Result;

use crate::{context::Context, output::Printer};

/// Pause after each line when printing to a terminal.
const PAUSE: Duration = Duration::from_millis(90);

const WIDTH: usize = 17;

/// Prints the demo's progress: a short summary by default, or every step with its time and actor for `--verbose` and
/// JSON output.
#[derive(Debug, Clone, Copy)]
pub(super) struct Narrator {
    output: Printer,
    verbose: bool,
    started: Instant,
    pause: Duration,
}

impl Narrator {
    pub(super) fn start(context: &Context, fast: bool) -> Self {
        let output = context.output;
        let watched = !fast && !output.is_json() && std::io::stdout().is_terminal();
        Self {
            output,
            verbose: context.verbose,
            started: Instant::now(),
            pause: if watched { PAUSE } else { Duration::ZERO },
        }
    }

    /// Prints a line if this output includes it, and returns the pause that follows.
    pub(super) fn print(self, line: Line) -> Result<Duration> {
        let is_detailed = self.verbose || self.output.is_json();
        match line {
            Line::Text(text) => return self.print_text(text).map(|()| Duration::ZERO),
            Line::Summary(text) if !is_detailed => self.print_text(format!("   {text}"))?,
            Line::Step { who, what } if is_detailed => self.print_step(&who, &what)?,
            Line::OfflineCheck { command, outcome } if is_detailed => {
                self.print_step("anybody, offline", &format!("runs `cgs {command}`: {outcome}"))?;
            }
            _ => return Ok(Duration::ZERO),
        }
        Ok(self.pause)
    }

    /// Prints a step with its time and actor. Continuation lines of `what` are indented.
    fn print_step(self, who: &str, what: &str) -> Result {
        let seconds = self.started.elapsed().as_secs_f64();
        if self.output.is_json() {
            return Ok(self.output.line(json!({ "seconds": seconds, "who": who, "what": what }))?);
        }
        let indent = format!("\n{:1$}", "", WIDTH + 12);
        Ok(self.output.line(format!("{seconds:6.2} s  {who:WIDTH$}  {}", what.trim_end().replace('\n', &indent)))?)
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
