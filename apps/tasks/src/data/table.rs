//! Tables for queries: suggesting a description, checking a file against it, and signing it.

mod notes;
mod publication;
mod suggestion;

use std::{
    fs::File,
    io::{Seek as _, Write},
};

use crypto::age::{Decryptor, Encryptor, Identity};
use tabular::{
    ConversionSummary, FileError, KeyShape, Misfits, Source, Table, convert, convert_leaving_out,
    typed::{ColumnChoice, KnownShapes, QuestionKind},
};

use super::{
    Original,
    copy::{IoLocation, Progress},
};
use crate::{
    error::{Result, TaskError, argument},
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
    /// The converted rows in a file without a name, and its key, which only this process has.
    rows: (File, Identity),
    /// What the conversion does to the rows.
    pub report: ConversionSummary,
    /// Whether to encrypt the file for the current key where that is possible, so that queries continue until the owner has
    /// delivered the file.
    pub keeps_key: bool,
    /// Whether the current grant states the shape of this file's IDs.
    pub(super) keeps_shape: bool,
    /// Whether the owner also consents to queries again.
    pub gives_consent: bool,
}

impl CheckedTable {
    /// Converts the rows, and compares their IDs with the `known` ones. If it `leaves_out`, invalid values are omitted
    /// and any number of values can be capped. The inner error is a problem that the owner can settle.
    pub async fn new(
        description: Table,
        original: Original,
        known: KnownShapes,
        leaves_out: bool,
    ) -> Result<Result<Self, FileError>> {
        InterruptibleWork::run(move |work| {
            let key = Identity::generate()?;
            let place = temporary_place();
            let unwritable = place.error_mapper();
            let file = tempfile::tempfile().map_err(&unwritable)?;
            let mut output = Encryptor::new(&[key.recipient()], file).map_err(|why| unwritable(why.into()))?;
            let write = |source: Source<'_>| match leaves_out {
                true => convert_leaving_out(&description, source, &mut output),
                false => convert(&description, source, &mut output),
            };
            let mut report = match original.open().and_then(|source| with_progress(source, work, write)) {
                Ok(report) => report,
                Err(FileError::Write(why)) => return Err(unwritable(why)),
                Err(why) => return Ok(Err(why)),
            };
            description.compare_shape(&known, &mut report);
            let mut open = Misfits::default();
            open.questions.clone_from(&report.questions);
            open.questions.retain(|question| !leaves_out || question.kind != QuestionKind::Range);
            if !open.questions.is_empty() {
                return Ok(Err(FileError::Misfits(open)));
            }
            let rows = (output.finish().map_err(&unwritable)?, key);
            let keeps_shape = description.shared_shape(&report).map(ToString::to_string)
                == known.previous.as_ref().map(ToString::to_string);
            Ok(Ok(Self { description, original, rows, report, keeps_key: false, keeps_shape, gives_consent: false }))
        })
        .await
    }

    pub fn description(&self) -> &Table {
        &self.description
    }

    /// Returns the shape of the IDs, if the parties will see one.
    pub fn shared_shape(&self) -> Option<&KeyShape> {
        self.description.shared_shape(&self.report)
    }

    pub(super) fn original(&self) -> &Original {
        &self.original
    }

    /// Writes the rows whose report the owner has seen.
    pub(super) fn write(self, (mut output, to): (impl Write, &IoLocation), work: &InterruptibleWork) -> Result {
        let from = temporary_place();
        let (mut file, key) = self.rows;
        file.rewind().map_err(from.error_mapper())?;
        let mut rows = Decryptor::new(&[key], file).map_err(|why| from.error_mapper()(why.into()))?;
        Progress::new(None, work).copy((&mut rows, &from), (&mut output, to)).map(drop)
    }
}

fn temporary_place() -> IoLocation {
    IoLocation::File(std::env::temp_dir())
}

/// Applies an owner's choice to a description, and returns whether that has the column.
pub fn apply_choice(description: &mut Table, column: &str, choice: &ColumnChoice) -> Result<bool> {
    let outcome = description.apply(column, choice);
    if outcome == Some(false) {
        return Err(argument!("the choice {choice} does not suit the column {column:?}"));
    }
    description.check().map_err(|why| argument!("the choice {choice} for the column {column:?}: {why}"))?;
    Ok(outcome.is_some())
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
