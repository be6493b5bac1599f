//! What an import has found, and everything that it changes. A report contains no values from the rows.

use std::fmt;

use serde::Serialize;

use super::value_type::ValueType;
use crate::{KeyShape, Setting, wording::pluralise};

/// The width beyond which a column name no longer widens the printed table.
const MAX_NAME_WIDTH: usize = 32;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Report {
    pub rows: u64,
    /// The number of source files.
    pub parts: usize,
    /// The number of Parquet files that are stored byte for byte.
    pub unchanged_parts: usize,
    pub columns: Vec<ColumnReport>,
    /// The normalisations that concern whole rows or files.
    pub normalisations: Vec<Normalisation>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ColumnReport {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: ValueType,
    /// The number of nulls. It is unknown for a nested column.
    pub missing: Option<u64>,
    /// The shape of the column's IDs, unless the owner keeps it from the other parties.
    #[serde(skip)]
    pub shape: Option<KeyShape>,
    pub normalisations: Vec<Normalisation>,
}

/// A change or an assumption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Normalisation {
    pub code: NormalisationKind,
    /// The number of values, rows, columns or files that it concerns.
    pub count: u64,
    /// A whole sentence that includes the count.
    pub text: String,
    /// The setting that the sentence suggests.
    #[serde(skip)]
    pub setting: Option<Setting>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum NormalisationKind {
    MissingWords,
    KeptWords,
    DeclaredMissing,
    UnreadableCells,
    Padding,
    UnicodeForm,
    LineBreaks,
    KeptAsText,
    Lookalikes,
    PossibleDates,
    PossibleMissing,
    DecimalComma,
    ThousandsSeparators,
    Currency,
    Percent,
    Parentheses,
    Signs,
    LeadingZeros,
    TrailingZeros,
    Notation,
    Rounded,
    FloatingPoint,
    DateOrder,
    TwoDigitYears,
    Midnight,
    Offsets,
    AssumedUtc,
    Truncated,
    Renamed,
    Partition,
    Converted,
    NewColumn,
    UncertainHeader,
    TitleRows,
    Totals,
    DroppedRows,
    RemovedColumns,
    EmptyRows,
    RepeatedHeaders,
    EmptyColumns,
    IgnoredFiles,
    Sheet,
    MergedCells,
    HiddenCells,
    Encoding,
    Quoting,
    UnreadableTypes,
}

/// A list of normalisations that leaves out those that concern nothing.
#[derive(Debug, Default)]
pub(super) struct Normalisations(pub(super) Vec<Normalisation>);

impl Normalisations {
    /// Adds a sentence such as "3 values are trimmed", in which `rest` follows the verb.
    pub(super) fn count(&mut self, code: NormalisationKind, count: u64, noun: &str, rest: impl fmt::Display) {
        if count > 0 {
            let subject = pluralise(count, &format!("{noun} is"), &format!("{noun}s are"));
            self.state(code, count, format!("{subject} {rest}."));
        }
    }

    pub(super) fn values(&mut self, code: NormalisationKind, count: u64, rest: impl fmt::Display) {
        self.count(code, count, "value", rest);
    }

    pub(super) fn state(&mut self, code: NormalisationKind, count: u64, text: String) {
        self.0.push(Normalisation { code, count, text, setting: None });
    }

    /// Records that the sentence with this code suggests a setting, if that sentence has just been added.
    pub(super) fn suggests(&mut self, code: NormalisationKind, setting: Setting) {
        if let Some(last) = self.0.last_mut().filter(|last| last.code == code) {
            last.setting = Some(setting);
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = pluralise(self.columns.len() as u64, "column", "columns");
        write!(f, "The table has {} and {columns}", pluralise(self.rows, "row", "rows"))?;
        match (self.parts, self.unchanged_parts) {
            (1, 0) => f.write_str(".")?,
            (1, _) => f.write_str(". The file is stored unchanged.")?,
            (parts, 0) => write!(f, " in {parts} parts.")?,
            (parts, unchanged) => write!(f, " in {parts} parts ({unchanged} stored unchanged).")?,
        }
        let widths = self.columns.iter().map(|column| column.name.chars().count());
        let width = widths.max().unwrap_or_default().min(MAX_NAME_WIDTH);
        for column in &self.columns {
            write!(f, "\n  {:width$}  ", column.name)?;
            let shape = column.shape.as_ref().map(|shape| format!(", like {shape}")).unwrap_or_default();
            let kind = format!("{}{shape}", column.kind);
            match column.missing {
                Some(missing @ 1..) => write!(f, "{kind:14}  {missing} missing")?,
                _ => f.write_str(&kind)?,
            }
            for normalisation in &column.normalisations {
                write!(f, "\n      {}", normalisation.text)?;
            }
        }
        self.normalisations.iter().try_for_each(|normalisation| write!(f, "\n{}", normalisation.text))
    }
}
