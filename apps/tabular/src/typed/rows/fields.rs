//! Normalises and trims the fields of a row.

use std::borrow::Cow;

use crate::{
    file::{CellKind, Record, decode, is_composed, trim},
    typed::cell::Cell,
};

pub(super) struct Row<'a> {
    record: &'a Record,
    /// All fields, which the reader has checked to be UTF-8.
    text: &'a str,
    is_composed: bool,
    pub(super) has_line_break: bool,
}

impl<'a> Row<'a> {
    pub(super) fn new(record: &'a Record) -> Self {
        let bytes = record.fields.as_slice();
        Self {
            record,
            text: std::str::from_utf8(bytes).unwrap_or_default(),
            is_composed: is_composed(bytes),
            has_line_break: memchr::memchr(b'\n', bytes).is_some(),
        }
    }

    /// Returns the index of the first field that is not empty.
    pub(super) fn first_filled(&self) -> Option<usize> {
        self.record.fields.iter().position(|field| !field.is_empty())
    }

    #[inline]
    pub(super) fn field(&self, at: usize, is_verbatim: bool) -> Field<'a> {
        // A field beyond the end of the row is empty.
        let text: &'a str = self.record.fields.range(at).and_then(|range| self.text.get(range)).unwrap_or_default();
        let mut field = Field::plain(text);
        if !is_verbatim && !self.is_composed {
            field.text = decode(text.as_bytes());
            field.is_recomposed = field.text != text;
        }
        field.kind = self.record.kinds.get(at).copied().unwrap_or(CellKind::Text);
        field.is_quoted = self.record.quoted.binary_search(&at).is_ok();
        if !is_verbatim && trim(&field.text).len() < field.text.len() {
            field.is_trimmed = true;
            field.text = match field.text {
                Cow::Borrowed(text) => text.trim().into(),
                Cow::Owned(text) => text.trim().to_owned().into(),
            };
        }
        field
    }
}

pub(super) struct Field<'a> {
    pub(super) text: Cow<'a, str>,
    pub(super) kind: CellKind,
    is_quoted: bool,
    pub(super) is_trimmed: bool,
    pub(super) is_recomposed: bool,
}

impl<'a> Field<'a> {
    pub(super) fn plain(text: &'a str) -> Self {
        Self { text: text.into(), kind: CellKind::Text, is_quoted: false, is_trimmed: false, is_recomposed: false }
    }

    pub(super) fn cell(&self) -> Cell<'_> {
        match self.kind {
            CellKind::Number => Cell::Typed(&self.text),
            _ if self.is_quoted && !self.text.is_empty() => Cell::Written(&self.text),
            _ => Cell::written(&self.text),
        }
    }
}
