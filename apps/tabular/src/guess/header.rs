//! Finds the header row. Column names are published, so the first data row must never be mistaken for a header.

use std::collections::BTreeMap;

use super::vocabulary::suggests_ids;
use crate::{
    FileError, NumberForm,
    file::Layout,
    values::{WrittenDay, WrittenNumber, is_missing},
};

/// Minimum length at which a field in the first row is treated as a hash or random ID rather than a column name,
/// provided that the values below it have the same length.
const TOKEN_LENGTH: usize = 20;

/// Finds the separator under which most rows have the same number of fields, and the header row above those rows.
pub(super) fn find(readings: &[(u8, Vec<Vec<String>>)]) -> Result<Layout, FileError> {
    let mut best: Option<((usize, usize), Layout)> = None;
    for (separator, rows) in readings {
        let mut lengths: BTreeMap<usize, usize> = BTreeMap::new();
        for row in rows {
            *lengths.entry(row.len()).or_default() += 1;
        }
        let usual = lengths.into_iter().max_by_key(|(length, count)| (*count, *length));
        let Some((columns, same)) = usual else { continue };
        let filled = |row: &Vec<String>| row.iter().filter(|field| !field.is_empty()).count();
        // Skip title lines, which have fewer fields than the header row.
        let header = rows
            .iter()
            .position(|row| row.len() >= columns && filled(row) * 2 >= columns);
        let Some((at, row)) = header.and_then(|at| Some((at, rows.get(at)?))) else {
            continue;
        };
        // Give the lowest rank to a separator that yields only one column, because any character that does not occur in
        // the file does that.
        let rank = if columns == 1 { (0, 1) } else { (same, columns) };
        if best.as_ref().is_none_or(|(most, _)| rank > *most) {
            let layout = Layout {
                separator: *separator,
                at,
                headers: row.clone(),
            };
            best = Some((rank, layout));
        }
    }
    best.map(|(_, layout)| layout).ok_or(FileError::NoHeader)
}

/// Rejects a header row that resembles the data rows below it. `names` are the column names that would be derived from
/// the headers.
pub(super) fn check(headers: &[String], names: &[String], rows: &[Vec<String>]) -> Result<(), FileError> {
    let evidence: Vec<HeaderFieldKind> = headers
        .iter()
        .enumerate()
        .map(|(at, header)| {
            // Skip copies of the header row, which occur in concatenated files.
            let values = rows.iter().filter(|row| *row != headers).filter_map(|row| row.get(at));
            let values: Vec<&str> = values.map(String::as_str).filter(|value| !is_missing(value)).collect();
            HeaderFieldKind::classify(header, &values)
        })
        .collect();
    let count = |kind: HeaderFieldKind| evidence.iter().filter(|found| **found == kind).count();
    let is_doubtful = count(HeaderFieldKind::MaybeValue) > count(HeaderFieldKind::Name)
        && !names.iter().any(|name| suggests_ids(name));
    let has_no_text = headers.iter().all(|header| header.is_empty() || is_number(header));
    if count(HeaderFieldKind::Value) > 0 || is_doubtful || has_no_text {
        return Err(FileError::NoHeader);
    }
    Ok(())
}

/// Whether a field in the first row looks like a column name or a data value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeaderFieldKind {
    /// An email address, a date, a hash, or an ID with the same format as the values below it.
    Value,
    /// A number, or a word that also occurs in its own column. Such fields, like `2025` and `smoker`, can still be
    /// column names.
    MaybeValue,
    /// A word above values that are not words, and therefore a column name.
    Name,
    Unknown,
}

impl HeaderFieldKind {
    fn classify(field: &str, values: &[&str]) -> Self {
        let mostly = |is: &dyn Fn(&str) -> bool| values.iter().filter(|value| is(value)).count() * 2 > values.len();
        let has_digit = |text: &str| text.contains(|c: char| c.is_ascii_digit());
        if is_missing(field) {
            return Self::Unknown;
        }
        if field.contains('@') || WrittenDay::read(field, None).is_ok() || is_hexadecimal_id(field) {
            return Self::Value;
        }
        if is_number(field) {
            return Self::MaybeValue;
        }
        let form = shape(field);
        let is_token = field.len() >= TOKEN_LENGTH || (field.len() >= 8 && has_digit(field));
        let is_like = |value: &str| value.len() == field.len() && value.contains(char::is_alphabetic);
        if (has_digit(field) && mostly(&|value| shape(value) == form))
            || (is_token && !field.contains(['_', ' ']) && mostly(&is_like))
        {
            return Self::Value;
        }
        if values.contains(&field) {
            Self::MaybeValue
        } else if !has_digit(field) && mostly(&|value| has_digit(value) || value.contains('@')) {
            Self::Name
        } else {
            Self::Unknown
        }
    }
}

fn is_number(text: &str) -> bool {
    let forms = [NumberForm::DecimalPoint, NumberForm::DecimalComma];
    text.bytes().all(|byte| byte.is_ascii_digit())
        || forms
            .into_iter()
            .any(|form| WrittenNumber::read(text, Some(form)).is_ok())
}

/// Returns whether `text` looks like a hex-encoded hash or a UUID.
fn is_hexadecimal_id(text: &str) -> bool {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    digits.len() >= 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

/// Replaces each run of digits with a single zero, so that `P7` and `P123` have the same shape.
fn shape(text: &str) -> Vec<char> {
    let mut shape: Vec<char> = text.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
    shape.dedup_by(|current, other| *current == '0' && *other == '0');
    shape
}
