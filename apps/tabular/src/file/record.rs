//! A row of a file as text, and the text form of typed cells.

use std::{borrow::Cow, mem};

use csv::ByteRecord;
use unicode_normalization::{IsNormalized, UnicodeNormalization as _, is_nfc_quick};

use super::notes::CellChange;
use crate::FixedPoint;

/// Maximum size of a row, in bytes. Must match the message of `FileError::LongRow`. Clean rooms reject longer rows.
pub(super) const MAX_ROW_BYTES: u64 = 4 << 20;

#[derive(Debug, Clone, Default)]
pub(crate) struct Record {
    pub(crate) fields: ByteRecord,
    /// The kind of each field. Empty for delimited text.
    pub(crate) kinds: Vec<CellKind>,
    /// The indices of the quoted fields in an exact record of delimited text, in ascending order.
    pub(crate) quoted: Vec<usize>,
    pub(crate) line: u64,
    /// Whether typed cells are written without any rounding or tidying.
    pub(super) is_exact: bool,
    /// Reused for the text of each typed cell.
    pub(super) scratch: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CellKind {
    Text,
    /// A typed number, written with a decimal point.
    Number,
    /// A workbook's date, written to the second.
    Date {
        milliseconds: u16,
    },
    /// A cell that counts as missing, for the given reason.
    Unusable(CellChange),
    /// A cell of a column that is not decoded.
    Skipped,
    /// A Parquet null in an exact record, which differs from an empty string.
    Null,
}

impl Record {
    pub(super) fn new(line: u64) -> Self {
        Self { line, ..Self::default() }
    }

    pub(super) fn clear(&mut self) {
        self.fields.clear();
        self.kinds.clear();
    }

    /// Returns whether there is a non-empty field beyond the first `columns` fields.
    pub(crate) fn has_extra_fields(&self, columns: usize) -> bool {
        self.fields.len() > columns && self.fields.iter().skip(columns).any(|field| !field.trim_ascii().is_empty())
    }

    pub(super) fn has_value(&self) -> bool {
        let is_unusable = |kind: &CellKind| matches!(kind, CellKind::Unusable(why) if *why != CellChange::Merged);
        !self.fields.as_slice().trim_ascii().is_empty() || self.kinds.iter().any(is_unusable)
    }

    /// Returns the size of the row as delimited text.
    pub(super) fn size(&self) -> u64 {
        (self.fields.as_slice().len() + self.fields.len()) as u64
    }

    pub(super) fn push(&mut self, text: &[u8], kind: CellKind) {
        self.fields.push_field(text);
        self.kinds.push(kind);
    }

    /// Appends a string, with the same line endings as in delimited text.
    pub(super) fn push_text(&mut self, text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        if !self.is_exact && text.contains(&b'\r') {
            let lines: Vec<&[u8]> = text.split(|byte| *byte == b'\r').collect();
            self.push(&lines.join(&b'\n'), CellKind::Text);
        } else {
            self.push(text, CellKind::Text);
        }
    }

    pub(super) fn push_null(&mut self) {
        self.push(b"", if self.is_exact { CellKind::Null } else { CellKind::Text });
    }

    pub(super) fn push_skipped(&mut self) {
        self.push(b"", CellKind::Skipped);
    }

    pub(super) fn push_unusable(&mut self, why: CellChange) {
        self.push(b"", CellKind::Unusable(why));
    }

    /// Appends a number that is written with digits and an optional decimal point.
    pub(super) fn push_number(&mut self, text: &str) {
        let point = text.bytes().position(|byte| byte == b'.').filter(|_| !self.is_exact);
        let Some((whole, fraction)) = point.and_then(|point| text.split_at_checked(point)) else {
            return self.push(text.as_bytes(), CellKind::Number);
        };
        let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
        let digits = whole.trim_start_matches('-');
        // Without a fourth decimal, the point in 1.234 could be a thousands separator.
        if fraction.len() == 4 && digits.len() <= 3 && digits != "0" {
            return self.push(format!("{whole}{fraction}0").as_bytes(), CellKind::Number);
        }
        self.push(text.as_bytes().get(..whole.len() + fraction.len()).unwrap_or_default(), CellKind::Number);
    }

    /// Appends a number that is a multiple of the last of `scale` decimal places.
    pub(super) fn push_decimal(&mut self, unscaled: i128, scale: u8) {
        let mut text = mem::take(&mut self.scratch);
        text.clear();
        FixedPoint { scaled: unscaled, decimals: scale }.write(&mut text);
        self.push_number(std::str::from_utf8(&text).unwrap_or_default());
        self.scratch = text;
    }

    /// Appends the date or time that `write` produces, or an unusable cell if it returns `None`.
    pub(super) fn push_moment(&mut self, write: impl FnOnce(&mut Vec<u8>) -> Option<()>) {
        self.scratch.clear();
        let kind = write(&mut self.scratch).map_or(CellKind::Unusable(CellChange::InvalidDate), |()| CellKind::Text);
        self.fields.push_field(if kind == CellKind::Text { &self.scratch } else { b"" });
        self.kinds.push(kind);
    }

    /// Appends a floating-point number. From `inexact_from` upwards, the format cannot store every integer, so the
    /// number is written in the scientific notation that marks a rounded ID.
    pub(super) fn push_float(&mut self, number: f64, inexact_from: f64) {
        if self.is_exact {
            self.push_number(&number.to_string());
        } else if !number.is_finite() {
            self.push_text(number.to_string());
        } else if number.abs() >= inexact_from {
            let text = format!("{number:E}").replace('E', "E+");
            self.push(text.as_bytes(), CellKind::Number);
        } else if let scaled = (number * 1e4 + 0.5_f64.copysign(number)) as i64
            && number.abs() < 1e11
            && scaled as f64 / 1e4 == number
        {
            // Most numbers have few decimal places, and the general conversion is slow.
            self.push_decimal(scaled.into(), 4);
        } else if number.fract() == 0.0 {
            // Adding zero removes the sign of a negative zero.
            self.push_number(&(number + 0.0).to_string());
        } else {
            // Digits after the fifteenth are artefacts of binary arithmetic, as in 0.1 + 0.2.
            let rounded: f64 = format!("{number:.14e}").parse().unwrap_or(number);
            self.push_number(&rounded.to_string());
        }
    }
}

/// Returns whether UTF-8 has no character from U+0300, where combining marks begin, so that it is certainly in NFC.
pub(crate) fn is_composed(text: &[u8]) -> bool {
    text.iter().fold(0, |most, byte| most.max(*byte)) < 0xcc
}

/// Like [`str::trim`], but faster for text that needs no trimming.
#[inline]
pub(crate) fn trim(text: &str) -> &str {
    let is_visible = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_graphic);
    if is_visible(text.as_bytes().first()) && is_visible(text.as_bytes().last()) { text } else { text.trim() }
}

/// Returns the text of a field, normalised to NFC, because some systems write an accented letter as two characters.
/// Only a malformed Parquet string can be invalid here, and gets replacement characters, which the report counts.
pub(crate) fn decode(field: &[u8]) -> Cow<'_, str> {
    let text = match std::str::from_utf8(field) {
        Ok(text) if is_composed(field) => return Cow::Borrowed(text),
        Ok(text) => Cow::Borrowed(text),
        Err(_) => String::from_utf8_lossy(field),
    };
    if is_nfc_quick(text.chars()) == IsNormalized::Yes { text } else { text.nfc().collect::<String>().into() }
}
