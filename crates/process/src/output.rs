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

/// Prints results to standard output, and remarks to standard error.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    format: Format,
}

impl Printer {
    /// Creates a printer for the format that `--output` selects.
    pub fn new(format: Format) -> Self {
        Self { format }
    }

    /// Whether the output is JSON.
    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Prints a result: `value` as JSON, or `text`.
    pub fn show<T: Serialize>(self, value: &T, text: impl FnOnce() -> String) -> io::Result<()> {
        match self.format {
            Format::Json => self.json(value),
            Format::Table => self.line(visible(text().trim_end())),
        }
    }

    /// Prints one entry of a stream: as JSON in one line, or as text. An error ends the stream once the reader has left.
    pub fn entry<T: Serialize>(self, value: &T, text: impl FnOnce() -> String) -> io::Result<()> {
        match self.format {
            Format::Json => self.row(visible_in_json(&serde_json::to_string(value)?)),
            Format::Table => self.row(visible(&text())),
        }
    }

    /// Prints a value as JSON in both formats.
    pub fn json<T: Serialize>(self, value: &T) -> io::Result<()> {
        self.line(visible_in_json(&serde_json::to_string_pretty(value)?))
    }

    /// Prints a line unchanged in both formats. The command goes on if the reader has left: it may have more to do, and its exit
    /// code may be a verdict.
    pub fn line(self, text: impl fmt::Display) -> io::Result<()> {
        match self.row(text) {
            Err(why) if why.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            printed => printed,
        }
    }

    /// As [`Self::line`], for one of many lines: an error ends the command once the reader has left.
    pub fn row(self, text: impl fmt::Display) -> io::Result<()> {
        writeln!(io::stdout().lock(), "{text}")
    }

    /// Prints text without a line break.
    pub fn part(self, text: impl fmt::Display) -> io::Result<()> {
        write!(io::stdout().lock(), "{text}")
    }

    /// Prints a remark to standard error, so that results on standard output stay machine-readable.
    pub fn remark(self, text: impl fmt::Display) {
        logging::line(&visible(&text.to_string()));
    }
}
