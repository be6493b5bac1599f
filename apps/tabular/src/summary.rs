//! The import report: what a conversion read, dropped, changed and assumed. The command line and the web UI show the
//! same report. It contains exact counts, so it is only for the data owner and is never part of a description.

use std::fmt;

use serde::Serialize;

use crate::{Assumption, KeyShape, TableWarning, typed::Question, wording::pluralise};

/// The import report for one file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConversionSummary {
    /// Number of rows written.
    pub rows: u64,
    /// Number of rows dropped because they identify no person and so cannot contribute to any answer.
    pub without_person: u64,
    /// Number of rows dropped because their person already has a row, in a table with one row per person.
    pub repeated: u64,
    /// Number of distinct people in the written rows.
    pub people: u64,
    /// Whether the file has so many people that `people` is an estimate.
    pub is_people_estimated: bool,
    /// Number of values omitted because they do not match the table description.
    pub left_out: u64,
    /// The described columns in order, without the person column.
    pub columns: Vec<ColumnSummary>,
    /// Warnings for the data owner about the written rows.
    pub warnings: Vec<TableWarning>,
    /// The doubts that could change a figure, which the owner must settle before the rows are provided.
    pub questions: Vec<Question>,
    /// The name of the description's encoding, if any rows were read in it and it is not UTF-8.
    pub(crate) encoding: Option<&'static str>,
    /// The shape of the IDs of people, as clean rooms compare them.
    pub(crate) shape: Option<KeyShape>,
}

/// What happened to the values of one column in the written rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ColumnSummary {
    /// The column's name in the description.
    pub name: String,
    /// Number of values that are empty, or are a word or code for a missing value.
    pub missing: u64,
    /// Number of values that do not match the description.
    pub invalid: u64,
    /// Number of values outside the range. Such numbers are clamped, and such dates become missing values.
    pub out_of_range: u64,
    pub rounded: u64,
    /// Number of values replaced by the `other` choice.
    pub folded: u64,
    pub assumptions: Vec<StatedAssumption>,
}

/// An assumption, and the number of values in a column to which it applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StatedAssumption {
    #[serde(flatten)]
    pub assumption: Assumption,
    pub values: u64,
    /// The statement for the data owner.
    pub text: String,
}

impl ConversionSummary {
    /// Returns the number of rows read from the file.
    pub fn rows_read(&self) -> u64 {
        self.rows + self.without_person + self.repeated
    }

    /// Summarises the rows and people, and names the encoding if the description decided it.
    pub fn overview(&self) -> String {
        let about = if self.is_people_estimated { "about " } else { "" };
        let encoding = self.encoding.map(|name| format!(" Text without a byte order mark is read as {name}."));
        let encoding = encoding.unwrap_or_default();
        format!(
            "{} read and {} dropped, which leaves {} for {about}{}.{encoding}",
            pluralise(self.rows_read(), "row", "rows"),
            self.rows_read() - self.rows,
            pluralise(self.rows, "row", "rows"),
            pluralise(self.people, "person", "people")
        )
    }

    /// Returns the assumptions for all columns.
    pub fn assumptions(&self) -> impl Iterator<Item = &StatedAssumption> {
        self.columns.iter().flat_map(|column| &column.assumptions)
    }

    /// Puts the warnings about a proposed description before the conversion's own warnings, without repeating any.
    #[must_use]
    pub fn with_warnings(mut self, mut warnings: Vec<TableWarning>) -> Self {
        self.warnings.retain(|warning| !warnings.contains(warning));
        warnings.append(&mut self.warnings);
        Self { warnings, ..self }
    }
}

impl ColumnSummary {
    /// The heading for each of the [`Self::counts`].
    pub const HEADINGS: [&str; 5] = ["Missing", "Invalid", "Out of range", "Rounded", "Unlisted"];

    /// Returns the counts in the order in which reports show them.
    pub fn counts(&self) -> [u64; 5] {
        [self.missing, self.invalid, self.out_of_range, self.rounded, self.folded]
    }
}

/// Formats the report for a terminal, without its warnings.
impl fmt::Display for ConversionSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAME_HEADING: &str = "Column";
        write!(f, "import report: {}", self.overview())?;
        let names = self.columns.iter().map(|column| column.name.len());
        let Some(name_width) = names.max().map(|width| width.max(NAME_HEADING.len())) else {
            return Ok(());
        };
        let widths = ColumnSummary::HEADINGS.map(|heading| heading.len().max(self.rows.to_string().len()));
        write!(f, "\n  {NAME_HEADING:name_width$}")?;
        for (heading, width) in ColumnSummary::HEADINGS.into_iter().zip(widths) {
            write!(f, "  {heading:>width$}")?;
        }
        for column in &self.columns {
            write!(f, "\n  {:name_width$}", column.name)?;
            for (count, width) in column.counts().into_iter().zip(widths) {
                write!(f, "  {count:>width$}")?;
            }
        }
        self.assumptions().try_for_each(|assumed| write!(f, "\nassumption: {}", assumed.text))
    }
}
