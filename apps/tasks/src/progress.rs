//! Reports the progress of reading or transferring files.

use std::{fmt::Display, path::Path};

use ::ledger::{chunk::ChunkName, files};
use indicatif::{ProgressBar, ProgressStyle};

const TEMPLATE: &str = "{percent:>3} % {wide_msg}";

/// A progress line on standard error. It is shown only on a terminal.
pub struct ProgressLine(ProgressBar);

impl ProgressLine {
    /// Creates a progress line for reading a ledger. It may stop at 99%, because the chunks' position tables are not read.
    pub fn for_directory(directory: &Path) -> Self {
        Self::for_bytes(total_chunk_bytes(directory))
    }

    pub fn for_bytes(total: u64) -> Self {
        let style = ProgressStyle::with_template(TEMPLATE).unwrap_or_else(|_| ProgressStyle::default_bar());
        Self(ProgressBar::new(total).with_style(style))
    }

    /// Shows `done` bytes as a percentage, followed by `text`.
    pub fn show(&self, done: u64, text: impl Display) {
        if !self.0.is_hidden() {
            self.0.set_position(done);
            self.0.set_message(text.to_string());
        }
    }

    /// Like [`Self::show`], with the total size as the text.
    pub fn show_bytes(&self, done: u64) {
        let megabytes = self.0.length().unwrap_or_default().div_ceil(1_000_000);
        self.show(done, format_args!("of {megabytes} MB"));
    }

    pub fn end(self) {
        self.0.finish_and_clear();
    }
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
    fn template_is_valid() {
        assert!(ProgressStyle::with_template(TEMPLATE).is_ok());
    }
}
