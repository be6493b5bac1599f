//! Tables for queries: suggesting a description, checking a file against it, and signing it.

mod notes;
mod publication;
mod suggestion;

use std::io::{self, Write};

use tabular::{
    ConversionSummary, FileError, Misfits, Source, Table, convert, convert_again, convert_leaving_out,
    typed::QuestionKind,
};

use super::{
    Original,
    copy::{IoLocation, Progress},
};
use crate::{
    error::{Result, TaskError},
    hint::Hint,
    new_file::InterruptibleWork,
    note,
};
pub use notes::{inherited_note, report_undescribed};
pub use publication::{Publication, check_description, latest_description, own_table};
pub use suggestion::{
    ReadOptions, described_headers, keep_out, own_budgets, own_key, owner_name, stays_out, suggest, suggest_wider,
    undescribed_columns, unknown_person_error, widen_to,
};

/// A file that fits a table's description.
pub struct CheckedTable {
    description: Table,
    original: Original,
    /// What the conversion does to the rows.
    pub report: ConversionSummary,
    /// Whether to encrypt the file for the current key where that is possible, so that queries continue until the owner has
    /// delivered the file.
    pub keeps_key: bool,
    /// Whether the owner also consents to queries again.
    pub gives_consent: bool,
}

/// What the owner accepts in a file that does not fit its description.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tolerance {
    Nothing,
    /// Invalid values are omitted, and any number of values can be capped.
    Misfits,
    /// The owner has also seen the file's questions, and keeps the values as the description reads them.
    Doubts,
}

impl Tolerance {
    /// Fails if a question is still open.
    fn check(self, report: ConversionSummary) -> Result<ConversionSummary, FileError> {
        let mut open = Misfits::default();
        open.questions.clone_from(&report.questions);
        open.questions.retain(|question| self == Self::Nothing || question.kind != QuestionKind::Range);
        if self == Self::Doubts || open.questions.is_empty() { Ok(report) } else { Err(FileError::Misfits(open)) }
    }
}

impl CheckedTable {
    /// Converts the rows without storing them. The inner error is a problem that the owner can settle.
    pub async fn new(description: Table, original: Original, tolerance: Tolerance) -> Result<Result<Self, FileError>> {
        InterruptibleWork::run(move |work| {
            let source = original.open();
            let leaves_out = tolerance != Tolerance::Nothing;
            let report = source.and_then(|source| write(&description, leaves_out, source, io::sink(), work));
            let report = report.and_then(|report| tolerance.check(report));
            Ok(report.map(|report| Self { description, original, report, keeps_key: false, gives_consent: false }))
        })
        .await
    }

    pub fn description(&self) -> &Table {
        &self.description
    }

    pub(super) fn original(&self) -> &Original {
        &self.original
    }

    /// Converts the rows, which must still be those whose report the owner has seen.
    pub(super) fn write(&self, (output, to): (impl Write, &IoLocation), work: &InterruptibleWork) -> Result {
        let from = self.original.place();
        let convert = |source: Source<'_>| convert_again(&self.description, source, output, &self.report);
        let is_same = self.original.open().and_then(|source| with_progress(source, work, convert));
        if is_same.map_err(|why| to_cli_error(why, &from, to))? {
            return Ok(());
        }
        Err(TaskError::Conflict(format!(
            "{from} changed while it was being read, so nothing was provided. Try again once it is complete"
        )))
    }
}

/// Converts a table to the text format that clean rooms read.
fn write(
    description: &Table,
    leaves_out: bool,
    source: Source<'_>,
    output: impl Write,
    work: &InterruptibleWork,
) -> Result<ConversionSummary, FileError> {
    with_progress(source, work, |source| match leaves_out {
        true => convert_leaving_out(description, source, output),
        false => convert(description, source, output),
    })
}

/// Passes `read` a source that reports its progress, and that fails once the command is interrupted.
pub fn with_progress<T>(source: Source<'_>, work: &InterruptibleWork, read: impl FnOnce(Source<'_>) -> T) -> T {
    let mut progress = Progress::new(source.size(), work);
    let result = read(source.on_progress(|bytes| progress.add_or_stop(bytes)));
    progress.end();
    result
}

/// Converts a `FileError` to a `TaskError` that identifies the affected file.
pub fn to_cli_error(why: FileError, from: &IoLocation, to: &IoLocation) -> TaskError {
    let note = note!("{from}: {why}").with_settings(why.setting());
    let note = match why {
        FileError::Read(why) => return from.error_mapper()(why),
        FileError::Write(why) => return to.error_mapper()(why),
        FileError::Misfits(misfits) if misfits.total > 0 || !misfits.excessive.is_empty() => {
            note.text("\n").hint(Hint::CorrectFile { has_changes: !misfits.excessive.is_empty() })
        }
        _ => note,
    };
    TaskError::noted(TaskError::Usage, note)
}
