//! Converts data files to the format that clean rooms read: UTF-8 with tab-separated fields, `\n` after each row and no
//! quoting. The first line holds the names of the described columns, and an empty field is a missing value.

mod adjustments;
mod report;

use std::{
    borrow::Cow,
    io::{BufWriter, Read, Write},
};

use indexmap::IndexSet;
use time::Date;

use self::{
    adjustments::Adjustment,
    report::{ConversionReport, Outcome},
};
use crate::{
    Column, DateForm, FileError, NumberForm, PersonKind, Reason, Rows, Table, TableWarning,
    description::parse_date_bound,
    file::{Layout, Row, TableFile, decode},
    misfits::Misfits,
    repeats::Repeats,
    values::{WrittenDay, WrittenNumber, check_person, is_missing, normalise_person_id, whole_id},
};

/// Maximum number of people whose rows are counted exactly. With more people than this, duplicate or excess rows can go
/// undetected.
const MAX_TRACKED_PEOPLE: usize = 1 << 20;

/// Statistics and warnings from converting a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConversionSummary {
    pub rows: u64,
    /// Number of rows dropped because they identify no person and so cannot contribute to any answer.
    pub without_person: u64,
    /// Number of values omitted because they do not match the table description.
    pub left_out: u64,
    /// Warnings for the data owner about the written rows.
    pub warnings: Vec<TableWarning>,
}

/// Validates each row of a file, and writes the described columns in the format that clean rooms read.
///
/// # Errors
/// Returns [`FileError`], in which case the output written so far is incomplete. Validation continues to the end of the
/// file after the first mismatch.
pub fn convert(table: &Table, source: impl Read, target: impl Write) -> Result<ConversionSummary, FileError> {
    let (converted, misfits) = write_table(table, source, target, false)?;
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
pub fn convert_leaving_out(
    table: &Table,
    source: impl Read,
    target: impl Write,
) -> Result<ConversionSummary, FileError> {
    let (converted, misfits) = write_table(table, source, target, true)?;
    Ok(ConversionSummary {
        left_out: misfits.total,
        ..converted
    })
}

/// Writes the converted table. If `leaves_out` is set, invalid values are omitted. Otherwise the output stops at the
/// first invalid value.
fn write_table(
    table: &Table,
    source: impl Read,
    target: impl Write,
    leaves_out: bool,
) -> Result<(ConversionSummary, Misfits), FileError> {
    table.check()?;
    let fields = Field::all(table)?;
    let headers: Vec<&str> = fields.iter().map(|field| field.header).collect();
    let mut file = TableFile::open(source, |readings| find_header(readings, &headers))?;
    let positions = positions(&file.headers, &headers);
    let columns = file.headers.len();
    let fields: Vec<(usize, Field<'_>)> = positions.into_iter().flatten().zip(fields).collect();

    let mut target = BufWriter::with_capacity(64 << 10, target);
    let names = std::iter::once(table.person.column.as_str()).chain(table.columns.keys().map(String::as_str));
    let names: Vec<&str> = names.collect();
    writeln!(target, "{}", names.join("\t")).map_err(FileError::Write)?;
    let mut converted = ConversionSummary::default();
    let mut misfits = Misfits::default();
    let mut line = Vec::new();
    let mut people = (table.rows == Rows::One).then(|| Repeats::new(MAX_TRACKED_PEOPLE));
    let mut outcomes = Vec::new();
    let mut report = ConversionReport::new(table);
    while let Some(row) = file.next_row()? {
        line.clear();
        outcomes.clear();
        let before = misfits.total;
        let has_person = write_row(&fields, row, columns, &mut line, &mut outcomes, &mut misfits);
        if misfits.total > before && !leaves_out {
            continue;
        }
        if !has_person {
            converted.without_person += 1;
            continue;
        }
        let person = person_of(&line);
        if people
            .as_mut()
            .is_some_and(|people| people.add(normalise_person_id(&person)))
        {
            misfits.add(row.line(), table.person.header(), Reason::SecondRow);
            continue;
        }
        converted.rows += 1;
        report.add(&person, &outcomes);
        // Stop writing after the first mismatch, because the output will be discarded.
        if misfits.total == 0 || leaves_out {
            target.write_all(&line).map_err(FileError::Write)?;
        }
    }
    if converted.rows == 0 && (misfits.total == 0 || leaves_out) {
        return Err(FileError::NoRows);
    }
    target.flush().map_err(FileError::Write)?;
    converted.warnings = report.warnings(converted.without_person);
    misfits.excessive = report.excessive_adjustments();
    Ok((converted, misfits))
}

/// Appends a row's valid values to `line` and records an outcome for each field. Returns whether the row identifies a
/// person.
fn write_row(
    fields: &[(usize, Field<'_>)],
    row: Row<'_>,
    columns: usize,
    line: &mut Vec<u8>,
    outcomes: &mut Vec<Outcome>,
    misfits: &mut Misfits,
) -> bool {
    if row.has_extra_fields(columns) {
        let last = fields.iter().max_by_key(|(at, _)| *at);
        let header = last.map(|(_, field)| field.header).unwrap_or_default();
        misfits.add(row.line(), header, Reason::LongRow);
        return false;
    }
    let mut has_person = true;
    let mut is_short = false;
    for (at, field) in fields {
        let start = line.len();
        let written = match row.field(*at) {
            Some(value) => field.write(value, line),
            // Report a short row only once, not for every missing field.
            None if is_short => Ok(Outcome::Missing),
            None => {
                is_short = true;
                Err(Reason::ShortRow)
            }
        };
        outcomes.push(written.unwrap_or_else(|reason| {
            misfits.add(row.line(), field.header, reason);
            Outcome::Missing
        }));
        if matches!(field.values, Values::Person(_)) {
            has_person = line.len() > start;
        }
        line.push(b'\t');
    }
    line.pop();
    line.push(b'\n');
    has_person
}

/// Returns the person identifier, which is the first field of a converted line.
fn person_of(line: &[u8]) -> Cow<'_, str> {
    let person = line.split(|byte| *byte == b'\t').next().unwrap_or_default();
    String::from_utf8_lossy(person)
}

/// A column from the table description, prepared for validating values.
struct Field<'a> {
    /// The column's header in the file.
    header: &'a str,
    values: Values<'a>,
}

enum Values<'a> {
    Person(PersonKind),
    Date {
        least: Date,
        most: Date,
        clamp: bool,
        written: Option<DateForm>,
    },
    Text {
        choices: IndexSet<&'a str>,
        other: Option<&'a str>,
    },
    Integer {
        least: i64,
        most: i64,
        clamp: bool,
        written: Option<NumberForm>,
    },
}

impl<'a> Field<'a> {
    /// Returns a table's fields in output order, starting with the person column.
    fn all(table: &'a Table) -> Result<Vec<Self>, FileError> {
        let mut fields = vec![Self {
            header: table.person.header(),
            values: Values::Person(table.person.kind),
        }];
        for (name, column) in &table.columns {
            let values = match column {
                Column::Date {
                    least,
                    most,
                    clamp,
                    written,
                    ..
                } => Values::Date {
                    least: parse_date_bound(name, least)?,
                    most: parse_date_bound(name, most)?,
                    clamp: *clamp,
                    written: *written,
                },
                Column::Text { choices, other, .. } => Values::Text {
                    choices: choices.iter().map(String::as_str).collect(),
                    other: other.as_deref(),
                },
                Column::Integer {
                    least,
                    most,
                    clamp,
                    written,
                    ..
                } => Values::Integer {
                    least: *least,
                    most: *most,
                    clamp: *clamp,
                    written: *written,
                },
            };
            fields.push(Self {
                header: column.header(name),
                values,
            });
        }
        Ok(fields)
    }

    /// Validates a value and appends it to `line` in the output format. Appends nothing for a missing value.
    fn write(&self, value: &[u8], line: &mut Vec<u8>) -> Result<Outcome, Reason> {
        let decoded = decode(value);
        let text = decoded.trim();
        if let Values::Text { choices, .. } = &self.values
            && let Some(at) = choices.get_index_of(text)
        {
            line.extend_from_slice(text.as_bytes());
            return Ok(Outcome::Choice(at));
        }
        if is_missing(text) {
            return Ok(Outcome::Missing);
        }
        let mut outcome = Outcome::Unchanged;
        match &self.values {
            Values::Text { other: Some(other), .. } => {
                outcome = Outcome::Adjusted(Adjustment::for_unlisted(text));
                line.extend_from_slice(other.as_bytes());
            }
            Values::Text { .. } if may_be_misdecoded(value, text) => return Err(Reason::Encoding),
            Values::Text { .. } => return Err(Reason::NoChoice),
            Values::Person(_) if may_be_misdecoded(value, text) => return Err(Reason::Encoding),
            Values::Person(_) if text.contains(char::is_control) => return Err(Reason::Control),
            Values::Person(kind) => {
                check_person(text, *kind)?;
                let person = match kind {
                    PersonKind::Id => whole_id(text),
                    PersonKind::Email | PersonKind::EmailSha256 => text.into(),
                };
                line.extend_from_slice(person.as_bytes());
            }
            Values::Date {
                least,
                most,
                clamp,
                written,
            } => {
                let day = WrittenDay::read(text, *written).map_err(|why| {
                    let is_other = written.is_some() && WrittenDay::read(text, None).is_ok();
                    if is_other { Reason::OtherForm } else { why }
                })?;
                let day = match day.within(*least, *most) {
                    Err(Reason::DayOutside) if *clamp => {
                        return Ok(Outcome::Adjusted(Adjustment::out_of_range(
                            day.with_default_century()? < *least,
                        )));
                    }
                    day => day?,
                };
                write!(line, "{day}").map_err(|_| Reason::NoDay)?;
            }
            Values::Integer {
                least,
                most,
                clamp,
                written,
            } => {
                let number = WrittenNumber::read(text, *written).map_err(|why| {
                    let is_other = written.is_some() && WrittenNumber::read(text, None).is_ok();
                    if is_other { Reason::OtherForm } else { why }
                })?;
                if let (Some(form), None) = (number.decimals, written) {
                    return Err(Reason::Decimals(form));
                }
                let is_outside = !(*least..=*most).contains(&number.whole);
                if is_outside && !clamp {
                    return Err(Reason::NumberOutside);
                }
                outcome = Outcome::Number {
                    clamped: is_outside.then(|| Adjustment::out_of_range(number.whole < *least)),
                    is_rounded: number.decimals.is_some(),
                };
                write!(line, "{}", number.whole.clamp(*least, *most)).map_err(|_| Reason::NoNumber)?;
            }
        }
        Ok(outcome)
    }
}

/// Returns whether decoding may have altered a field, because it is not valid UTF-8 or contains a replacement
/// character.
fn may_be_misdecoded(value: &[u8], text: &str) -> bool {
    std::str::from_utf8(value).is_err() || text.contains(char::REPLACEMENT_CHARACTER)
}

// Header row detection.

/// Finds the separator and header row under which the file contains all described columns.
fn find_header(readings: &[(u8, Vec<Vec<String>>)], described: &[&str]) -> Result<Layout, FileError> {
    let mut best: Option<(usize, Layout)> = None;
    for (separator, rows) in readings {
        for (at, row) in rows.iter().enumerate() {
            let found = positions(row, described).into_iter().flatten().count();
            // Prefer the candidate header row that contains the most described columns, and then the row with the most
            // fields. The tie-break is needed because a single described column can match under every separator.
            let rank = |found: usize, headers: &[String]| (found, headers.len());
            let is_better = best
                .as_ref()
                .is_none_or(|(most, layout)| rank(found, row) > rank(*most, &layout.headers));
            if found > 0 && is_better {
                let layout = Layout {
                    separator: *separator,
                    at,
                    headers: row.clone(),
                };
                best = Some((found, layout));
            }
        }
    }
    let Some((_, layout)) = best else {
        let widest = readings
            .iter()
            .filter_map(|(_, rows)| rows.first())
            .max_by_key(|row| row.len());
        return Err(match (described.first(), widest) {
            (Some(missing), Some(row)) => FileError::MissingColumn {
                missing: (*missing).to_owned(),
                found: row.clone(),
            },
            _ => FileError::NoHeader,
        });
    };
    for (header, position) in described.iter().zip(positions(&layout.headers, described)) {
        if layout.headers.iter().filter(|found| found == header).count() > 1 {
            return Err(FileError::RepeatedColumn((*header).to_owned()));
        }
        if position.is_none() {
            return Err(FileError::MissingColumn {
                missing: (*header).to_owned(),
                found: layout.headers,
            });
        }
    }
    Ok(layout)
}

/// Returns the position of each described column in a header row. Matching is case-insensitive, unless two headers
/// differ only in case.
fn positions(row: &[String], described: &[&str]) -> Vec<Option<usize>> {
    let position = |header: &&str| {
        let is_like = |found: &String| found.to_lowercase() == header.to_lowercase();
        let exact = row.iter().position(|found| found == header);
        exact.or_else(|| {
            row.iter()
                .position(is_like)
                .filter(|at| row.iter().skip(at + 1).all(|found| !is_like(found)))
        })
    };
    described.iter().map(position).collect()
}
