//! Printing of command results, as text or JSON.

use std::{
    fmt,
    io::{self, Write},
};

use clap::ValueEnum;
use serde::Serialize;
use strict_input::visible::{visible, visible_in_json};

use crate::logging;

/// Output formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    Table,
    /// A single JSON document.
    Json,
}

/// Prints results to standard output and notes to standard error.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    format: Format,
}

impl Printer {
    /// Creates a printer for the format that `--output` selects.
    pub fn new(format: Format) -> Self {
        Self { format }
    }

    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Prints a result: `value` in JSON mode, or the output of `text` otherwise.
    pub fn show<T: Serialize>(self, value: &T, text: impl FnOnce() -> String) -> io::Result<()> {
        match self.format {
            Format::Json => self.json(value),
            Format::Table => self.line(visible(text().trim_end())),
        }
    }

    /// Prints one entry of a stream, as single-line JSON or as text. Fails if the reader has closed the pipe, which
    /// stops the stream.
    pub fn entry<T: Serialize>(self, value: &T, text: impl FnOnce() -> String) -> io::Result<()> {
        match self.format {
            Format::Json => self.row(visible_in_json(&serde_json::to_string(value)?)),
            Format::Table => self.row(visible(&text())),
        }
    }

    /// Prints a value as JSON regardless of the output format.
    pub fn json<T: Serialize>(self, value: &T) -> io::Result<()> {
        self.line(visible_in_json(&serde_json::to_string_pretty(value)?))
    }

    /// Prints a line verbatim regardless of the output format. A closed pipe is ignored, because the command may have
    /// more work to do, and its exit code may report the outcome of a check.
    pub fn line(self, text: impl fmt::Display) -> io::Result<()> {
        match self.row(text) {
            Err(why) if why.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            printed => printed,
        }
    }

    /// Like [`Self::line`], but fails on a closed pipe, so that a command printing many lines stops early.
    pub fn row(self, text: impl fmt::Display) -> io::Result<()> {
        writeln!(io::stdout().lock(), "{text}")
    }

    /// Prints text without a trailing newline.
    pub fn part(self, text: impl fmt::Display) -> io::Result<()> {
        write!(io::stdout().lock(), "{text}")
    }

    /// Prints a note to standard error, so that results on standard output stay machine-readable.
    pub fn remark(self, text: impl fmt::Display) {
        logging::line(&visible(&text.to_string()));
    }
}
