//! Finds columns of numbers that contain text, in files that scripts read without a table description.
//!
//! A library that guesses types reads such a column as text. In pandas, its sum is then all of its values in one string.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

use crate::{
    FileError, Source,
    file::{TableFile, decode},
    guess::header,
    values::{WrittenNumber, is_missing},
    wording::pluralise,
};

/// Maximum number of distinct words that count as placeholders, however many cells they fill.
const MAX_PLACEHOLDERS: usize = 8;
/// Number of rows without a number after which a column is searched only for plain numbers. If that applies to all
/// string columns of a Parquet file, the rest of the file is skipped.
const SAMPLE_ROWS: u64 = 10_000;

/// Counts the numbers and the text in each column. Files with the same header row are parts of one table.
#[derive(Debug, Default)]
pub struct ColumnSurvey(BTreeMap<Vec<String>, Vec<CellCounts>>);

/// A column of numbers in which some cells are text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MixedColumn {
    pub header: String,
    pub text_cells: u64,
    /// The file with the first such cell.
    pub file: String,
    /// The cell's line, or `None` if the cell is in a repeated header row.
    pub line: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct CellCounts {
    /// Cells that a person reads as numbers, including `$1,200`.
    numbers: u64,
    /// Cells that a library can read as text, including `$1,200` and `NA`.
    text: u64,
    /// Cells that are neither numbers nor missing values.
    words: u64,
    /// Hashes of the distinct words, up to one more than [`MAX_PLACEHOLDERS`].
    distinct_words: BTreeSet<u64>,
    first_text: Option<(String, Option<u64>)>,
}

impl ColumnSurvey {
    /// Reads the file `name`.
    ///
    /// # Errors
    /// Fails if the file cannot be read as a table. The rows before the failure still count.
    pub fn add(&mut self, name: &str, source: Source<'_>) -> Result<(), FileError> {
        let mut file = TableFile::open(source.with_hidden(Some(crate::HiddenChoice::Include)), header::find)?;
        let is_parquet = !file.types.is_empty();
        let columns = self.0.entry(file.headers.clone()).or_default();
        columns.resize(file.headers.len(), CellCounts::default());
        while let Some(row) = file.next_row()? {
            for (at, column) in columns.iter_mut().enumerate() {
                // Parquet has one type for a whole column.
                let is_typed = is_parquet && row.is_typed_number(at);
                if let Some(cell) = row.field(at).filter(|cell| !cell.is_empty() && !is_typed) {
                    column.add(&decode(cell), name, row.line());
                }
            }
            if is_parquet && row.line() == SAMPLE_ROWS && columns.iter().all(|column| column.numbers == 0) {
                break;
            }
        }
        if file.reader.repeated_headers > 0 {
            for column in columns {
                column.add_text(file.reader.repeated_headers, name, None);
            }
        }
        Ok(())
    }

    /// Returns the columns of numbers that contain text.
    pub fn into_mixed_columns(self) -> impl Iterator<Item = MixedColumn> {
        let columns = self.0.into_iter().flat_map(|(headers, columns)| headers.into_iter().zip(columns));
        columns.filter(|(_, counts)| counts.is_numeric()).filter_map(|(header, counts)| {
            let (file, line) = counts.first_text?;
            Some(MixedColumn { header, text_cells: counts.text, file, line })
        })
    }
}

impl CellCounts {
    fn add(&mut self, cell: &str, file: &str, line: u64) {
        if let Ok(number) = cell.trim_ascii().parse::<f64>() {
            self.numbers += u64::from(number.is_finite());
            return;
        }
        self.add_text(1, file, Some(line));
        if self.numbers == 0 && self.words >= SAMPLE_ROWS {
            // Trying every number format on each date or name would dominate the time.
            self.words += 1;
            return;
        }
        let cell = cell.trim();
        if !cell.bytes().any(|byte| byte.is_ascii_alphabetic()) && WrittenNumber::is_readable(cell) {
            self.numbers += 1;
        } else if !is_missing(cell) {
            self.words += 1;
            if self.distinct_words.len() <= MAX_PLACEHOLDERS {
                self.distinct_words.insert(BuildHasherDefault::<DefaultHasher>::new().hash_one(cell));
            }
        }
    }

    fn add_text(&mut self, cells: u64, file: &str, line: Option<u64>) {
        self.text += cells;
        self.first_text.get_or_insert_with(|| (file.to_owned(), line));
    }

    fn is_numeric(&self) -> bool {
        let words = match self.distinct_words.len() {
            placeholders @ ..=MAX_PLACEHOLDERS => placeholders as u64,
            _ => self.words,
        };
        self.numbers >= words.max(1)
    }
}

impl fmt::Display for MixedColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { header, file, .. } = self;
        let cells = pluralise(self.text_cells, "cell is", "cells are");
        write!(f, "column {header:?} holds numbers, but {cells} text, first ")?;
        match self.line {
            Some(line) => write!(f, "on line {line} of {file:?}"),
            None => write!(f, "in a repeated header row of {file:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Surveys one file for each list of amounts.
    fn survey(parts: &[&[&str]]) -> Vec<MixedColumn> {
        let mut survey = ColumnSurvey::default();
        for (number, amounts) in parts.iter().enumerate() {
            let text = format!("ward;amount\nheart;{}\n", amounts.join("\nheart;"));
            survey.add(&format!("{number}.csv"), text.as_bytes().into()).unwrap();
        }
        survey.into_mixed_columns().collect()
    }

    #[test]
    fn one_text_cell_is_found_at_the_end_of_a_long_file() {
        for cell in ["pending", "NA", "-", " ", "1,200.50", "$12", "12 EUR", "12\u{a0}"] {
            let mut amounts = vec!["12.5"; 20_000];
            amounts.push(cell);
            let [found] = survey(&[&amounts]).try_into().expect(cell);
            assert_eq!(
                found.to_string(),
                r#"column "amount" holds numbers, but 1 cell is text, first on line 20002 of "0.csv""#
            );
        }
    }

    #[test]
    fn numbers_are_recognised_when_most_cells_are_text() {
        assert_eq!(survey(&[&["1", "2", "open", "open", "open"]])[0].text_cells, 3);
        assert_eq!(survey(&[&["1,5", "2,25"]])[0].text_cells, 2);
    }

    #[test]
    fn parts_form_one_table() {
        assert_eq!(survey(&[&["1", "2"], &["pending"]])[0].file, "1.csv");
    }

    #[test]
    fn repeated_header_row_counts_as_text() {
        assert_eq!(survey(&[&["1", "2\nward;amount", "3"]])[0].line, None);
    }

    #[test]
    fn consistent_columns_are_not_reported() {
        for cells in [
            ["1", "", "-.5", " 1e3", "007"],
            ["2025-01-31", "31.01.2025", "1/31/2025", "12:30", ""],
            ["a1", "b2", "33", "c4", "NA"],
        ] {
            assert_eq!(survey(&[&cells]), [], "{cells:?}");
        }
    }
}
