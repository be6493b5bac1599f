//! Reports progress while a ledger is read.

use std::{
    io::{IsTerminal, Write, stderr},
    path::Path,
};

use ::ledger::{chunk::ChunkName, files};

/// A progress line on the terminal, shown while reading or downloading a ledger.
pub struct ProgressLine {
    /// Total number of bytes to process, or `None` if standard error is not a terminal.
    total: Option<u64>,
    percent: Option<u64>,
    /// Maximum number of characters that fit on one line.
    pub(super) width: usize,
}

impl ProgressLine {
    pub fn for_directory(directory: &Path) -> Self {
        Self::with_total(|| total_chunk_bytes(directory))
    }

    /// Creates a progress line for a download of `total` bytes.
    pub fn for_bytes(total: u64) -> Self {
        Self::with_total(|| total)
    }

    fn with_total(total: impl FnOnce() -> u64) -> Self {
        let total = stderr().is_terminal().then(total);
        let terminal = terminal_size::terminal_size_of(stderr());
        let width = terminal.map_or(80, |(width, _)| usize::from(width.0)).saturating_sub(1);
        Self { total, percent: None, width }
    }

    /// Redraws the line if the percentage has changed. `done` is the number of bytes processed, and `text` is shown
    /// next to the percentage.
    pub fn show(&mut self, done: u64, text: impl std::fmt::Display) {
        let Some(total) = self.total else { return };
        let percent = percent(done, total);
        if self.percent.replace(percent) != Some(percent) {
            // Ignore errors, since progress output does not matter once the terminal is closed.
            let _ = write!(stderr(), "\r{}", fit_to_width(&format!("{percent:3} % {text}"), self.width));
        }
    }

    /// Like [`Self::show`], with the total size as the text.
    pub fn show_bytes(&mut self, done: u64) {
        let megabytes = self.total.unwrap_or_default().div_ceil(1_000_000);
        self.show(done, format_args!("of {megabytes} MB"));
    }

    pub fn end(self) {
        if self.percent.is_some() {
            let _ = write!(stderr(), "\r{}\r", fit_to_width("", self.width));
        }
    }
}

/// Pads or truncates `text` to `width` characters, so that it fully overwrites the previous progress line.
fn fit_to_width(text: &str, width: usize) -> String {
    format!("{text:width$.width$}")
}

/// Returns the percentage completed. It may stop at 99, because the position tables in ledger chunks are not read.
fn percent(done: u64, total: u64) -> u64 {
    (done.saturating_mul(100) / total.max(1)).min(100)
}

/// Returns the total size of the ledger chunks in bytes. Unreadable files are skipped here and reported by the
/// verifier.
fn total_chunk_bytes(directory: &Path) -> u64 {
    let names = files::names(directory).unwrap_or_default();
    let chunks = names.iter().filter(|name| name.parse::<ChunkName>().is_ok());
    chunks.filter_map(|name| std::fs::metadata(directory.join(name)).ok()).map(|file| file.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_fitted_to_the_line() {
        assert_eq!([fit_to_width("größer", 4), fit_to_width("ab", 4)], ["größ", "ab  "]);
    }

    #[test]
    fn percentage_is_capped_at_100() {
        assert_eq!([percent(0, 0), percent(5, 10), percent(11, 10)], [0, 50, 100]);
    }
}
