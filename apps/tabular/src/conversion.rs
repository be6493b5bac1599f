//! Converts data files to the format that clean rooms read: UTF-8 with tab-separated fields, `\n` after each row and no
//! quoting. The first line holds the names of the described columns, and an empty field is a missing value.
//!
//! A date column that keeps the time of day is followed by the column `NAME.time`.

mod adjustments;
mod columns;
mod counts;
mod report;

use std::io::{BufWriter, Write};

use self::{
    columns::{ColumnConverter, UNKNOWN_MARK},
    report::{ConversionReport, Outcome},
};
use crate::{
    Column, ConversionSummary, FileError, FileNote, NumberForm, Reason, Rows, Source, Table, TableWarning,
    file::{Row, TableFile, positions},
    key::KeyCensus,
    misfits::Misfits,
    repeats::Repeats,
    typed::Doubts,
};

/// Maximum number of people whose rows are counted exactly. With more people than this, duplicate or excess rows can go
/// undetected.
const MAX_TRACKED_PEOPLE: usize = 1 << 20;

/// Validates each row of a file, and writes the described columns in the format that clean rooms read.
///
/// # Errors
/// Returns [`FileError`], in which case the output written so far is incomplete. Validation continues to the end of the
/// file after the first mismatch.
pub fn convert<'a>(
    table: &Table,
    source: impl Into<Source<'a>>,
    target: impl Write,
) -> Result<ConversionSummary, FileError> {
    let (converted, misfits) = write_table(table, source.into(), target, false)?;
    if misfits.total > 0 || !misfits.excessive.is_empty() {
        return Err(FileError::Misfits(misfits));
    }
    Ok(converted)
}

/// Like [`convert`], but writes an empty field for each value that does not match the description, so that the value
/// affects no answer. Also accepts any number of values that are clamped, emptied or replaced by the `other` choice.
///
/// # Errors
/// Returns any [`FileError`] except [`FileError::Misfits`].
pub fn convert_leaving_out<'a>(
    table: &Table,
    source: impl Into<Source<'a>>,
    target: impl Write,
) -> Result<ConversionSummary, FileError> {
    let (converted, misfits) = write_table(table, source.into(), target, true)?;
    Ok(ConversionSummary { left_out: misfits.total, ..converted })
}

/// Unless it `leaves_out` invalid values, the output stops at the first.
fn write_table(
    table: &Table,
    source: Source<'_>,
    target: impl Write,
    leaves_out: bool,
) -> Result<(ConversionSummary, Misfits), FileError> {
    table.check()?;
    table.person.kind.check_supported()?;
    let fields = Field::all(table)?;
    let headers: Vec<&str> = fields.iter().map(|field| field.header).collect();
    let is_encoding_guessed = source.is_encoding_guessed;
    let mut undescribed_encoding = None;
    let mut file = TableFile::open_described(source, table)?;
    let positions = positions(&file.headers, &headers);
    let fields: Vec<(usize, Field<'_>)> = positions.into_iter().flatten().zip(fields).collect();
    for ((at, _), column) in fields.iter().skip(1).zip(table.columns.values()) {
        if let Column::Integer { written: Some(NumberForm::DecimalComma), .. } = column {
            file.use_decimal_comma(*at);
        }
    }

    let mut target = BufWriter::with_capacity(64 << 10, target);
    writeln!(target, "{}", output_names(table).join("\t")).map_err(FileError::Write)?;
    let mut converted = ConversionSummary::default();
    let mut misfits = Misfits::default();
    let mut line = Vec::new();
    let mut people = (table.rows == Rows::One).then(|| Repeats::new(MAX_TRACKED_PEOPLE));
    let mut keys = KeyCensus::new(table);
    let mut outcomes = Vec::new();
    let mut report = ConversionReport::new(table);
    while let Some(row) = file.next_row()? {
        if table.encoding.is_some() {
            converted.encoding = converted.encoding.or(row.chosen_encoding);
        } else if let Some(encoding) = row.chosen_encoding {
            undescribed_encoding = Some(FileNote::UndescribedEncoding { encoding });
            let person = fields.first().and_then(|(at, _)| row.field(*at));
            if is_encoding_guessed && person.is_some_and(|person| !person.is_ascii()) {
                return Err(FileError::GuessedEncoding(encoding));
            }
        }
        line.clear();
        outcomes.clear();
        let before = misfits.total;
        let has_person = write_row(&fields, row, &mut keys, &mut line, &mut outcomes, &mut misfits);
        if misfits.total > before && !leaves_out {
            continue;
        }
        if !has_person {
            converted.without_person += 1;
            report.add_dropped(&outcomes);
            continue;
        }
        let person = keys.reader.comparable(person_of(&line));
        if people.as_mut().is_some_and(|people| people.add(&person)) {
            misfits.add(row.line(), table.person.header(), Reason::SecondRow);
            converted.repeated += 1;
            continue;
        }
        converted.rows += 1;
        report.add(&person, &outcomes);
        // Stop writing after the first mismatch, because the output will be discarded.
        if misfits.total == 0 || leaves_out {
            target.write_all(&line).map_err(FileError::Write)?;
        }
    }
    if let Some((column, line)) = file.swallowed_rows() {
        misfits.add(line, &column, Reason::SwallowedRows);
        converted.warnings.push(TableWarning::InvalidValues { column, values: 1, line, reason: Reason::SwallowedRows });
    }
    if converted.rows == 0 && (misfits.total == 0 || leaves_out) {
        return Err(FileError::NoRows);
    }
    target.flush().map_err(FileError::Write)?;
    converted.shape = keys.shape();
    let notes = file.notes(|at| fields.iter().any(|(used, _)| *used == at));
    converted.warnings.extend(notes.into_iter().chain(undescribed_encoding).map(TableWarning::File));
    converted.warnings.extend(keys.notes().into_iter().map(TableWarning::Key));
    report.complete(&mut converted);
    converted.questions.extend(Doubts::about_zeros(table, keys.padded_rows()));
    file.locate(&mut misfits, &mut converted.warnings);
    misfits.excessive = report.excessive_adjustments();
    misfits.questions.clone_from(&converted.questions);
    Ok((converted, misfits))
}

fn output_names(table: &Table) -> Vec<String> {
    let mut names = vec![table.person.column.clone()];
    for (name, column) in &table.columns {
        names.push(name.clone());
        names.extend(column.has_time().then(|| format!("{name}.time")));
    }
    names
}

/// Appends a row's valid values to `line` and records an outcome for each field. Returns whether the row identifies a
/// person.
fn write_row(
    fields: &[(usize, Field<'_>)],
    row: Row<'_>,
    keys: &mut KeyCensus,
    line: &mut Vec<u8>,
    outcomes: &mut Vec<Outcome>,
    misfits: &mut Misfits,
) -> bool {
    if row.is_too_long() {
        let last = fields.iter().max_by_key(|(at, _)| *at);
        let header = last.map(|(_, field)| field.header).unwrap_or_default();
        misfits.add(row.line(), header, Reason::LongRow);
        outcomes.push(Outcome::Invalid { line: row.line(), reason: Reason::LongRow });
        return false;
    }
    let mut has_person = true;
    let mut is_short = false;
    for (at, field) in fields {
        let start = line.len();
        let written = match row.text(*at) {
            // A cell such as a formula error has no text, but does not say that a period is open.
            Some(_) if field.is_open_ended && row.is_unusable(*at) => Ok(Outcome::Missing),
            Some(text) => field.write(&text, row, *at, keys, line),
            // Report a short row only once, not for every missing field.
            None if is_short => Ok(Outcome::Missing),
            None => {
                is_short = true;
                Err(Reason::ShortRow)
            }
        };
        field.finish(&written, line);
        outcomes.push(written.unwrap_or_else(|reason| {
            let line = row.line();
            misfits.add(line, field.header, reason.clone());
            Outcome::Invalid { line, reason }
        }));
        if field.converter.is_none() {
            has_person = line.len() > start;
        }
        line.push(b'\t');
    }
    line.pop();
    line.push(b'\n');
    has_person
}

/// Returns the person identifier, which is the first field of a converted line.
fn person_of(line: &[u8]) -> &str {
    let person = memchr::memchr(b'\t', line).and_then(|end| line.get(..end)).unwrap_or(line);
    std::str::from_utf8(person).unwrap_or_default()
}

/// A column from the table description, prepared for validating values.
struct Field<'a> {
    /// The column's header in the file.
    header: &'a str,
    /// `None` for the person column.
    converter: Option<ColumnConverter<'a>>,
    has_time: bool,
    is_open_ended: bool,
}

impl<'a> Field<'a> {
    /// Returns a table's fields in output order, starting with the person column.
    fn all(table: &'a Table) -> Result<Vec<Self>, FileError> {
        let mut fields =
            vec![Self { header: table.person.header(), converter: None, has_time: false, is_open_ended: false }];
        for (name, column) in &table.columns {
            fields.push(Self {
                header: column.header(name),
                converter: Some(ColumnConverter::new(name, column)?),
                has_time: column.has_time(),
                is_open_ended: column.is_open_ended(),
            });
        }
        Ok(fields)
    }

    /// Completes the field after [`Self::write`]: marks the unknown end of a period, and appends the time of day.
    fn finish(&self, written: &Result<Outcome, Reason>, line: &mut Vec<u8>) {
        let value = match written {
            Ok(Outcome::Converted(value)) => Some(value),
            _ => None,
        };
        if self.is_open_ended && value.is_none() {
            line.push(UNKNOWN_MARK);
        }
        if self.has_time {
            line.push(b'\t');
            if let Some(clock) = value.and_then(|value| value.clock) {
                line.extend_from_slice(itoa::Buffer::new().format(clock.field()).as_bytes());
            }
        }
    }

    /// Validates a value and appends it to `line` in the output format. Appends nothing for a missing value.
    fn write(
        &self,
        text: &str,
        row: Row<'_>,
        at: usize,
        keys: &mut KeyCensus,
        line: &mut Vec<u8>,
    ) -> Result<Outcome, Reason> {
        match &self.converter {
            Some(column) => match column.write(text, row.milliseconds(at), line) {
                Err(Reason::NoChoice) if text.contains(char::REPLACEMENT_CHARACTER) => Err(Reason::Encoding),
                converted => converted.map(Outcome::Converted),
            },
            None if !text.is_ascii() && text.contains(char::REPLACEMENT_CHARACTER) => Err(Reason::Encoding),
            None => {
                let Some(key) = keys.read(text, row.line())? else {
                    return Ok(Outcome::Missing);
                };
                line.extend_from_slice(key.as_bytes());
                Ok(Outcome::Person)
            }
        }
    }
}
