//! Passes the demo's narration to the front end.

use std::{fmt::Display, time::Duration};

use tasks::error::Result;

/// A piece of the narration. A front end shows either the summaries or the steps.
#[derive(Debug)]
pub enum Line {
    Text(String),
    /// One sentence about several steps that have succeeded.
    Summary(String),
    Step {
        who: String,
        what: String,
    },
    /// A step in which anybody runs the subcommand `command` on files alone.
    OfflineCheck {
        command: &'static str,
        outcome: String,
    },
}

/// A function that shows a line, and returns how long the demo then pauses.
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("Timeline")]
pub struct Timeline<'a>(pub &'a dyn Fn(Line) -> Result<Duration>);

impl Timeline<'_> {
    pub(super) fn heading(self, title: &str) -> Result {
        self.print_text(format!("\n{title}"))
    }

    pub(super) fn print_text(self, text: impl Display) -> Result {
        (self.0)(Line::Text(text.to_string())).map(drop)
    }

    pub(super) async fn summarise(self, text: impl Display) -> Result {
        self.show(Line::Summary(text.to_string())).await
    }

    pub(super) async fn print_step(self, who: &str, what: impl Into<String>) -> Result {
        self.show(Line::Step { who: who.to_owned(), what: what.into() }).await
    }

    pub(super) async fn print_offline_check(self, command: &'static str, outcome: String) -> Result {
        self.show(Line::OfflineCheck { command, outcome }).await
    }

    async fn show(self, line: Line) -> Result {
        let pause = (self.0)(line)?;
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }
}
