//! Values that do not match the table description, collected for an error message.

use std::fmt;

use crate::{
    Reason, TableWarning,
    typed::{Question, list_questions},
};

/// Maximum number of invalid values that are reported individually.
const MAX_REPORTED_MISFITS: usize = 10;

/// The values in a file that do not match the table description.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misfits {
    /// The first ten mismatches.
    pub first: Vec<Misfit>,
    pub total: u64,
    /// A warning for each column in which more values would be clamped, emptied or replaced by the `other` choice than
    /// outliers and rare values can explain. These values do not count towards `total`.
    pub excessive: Vec<TableWarning>,
    /// See [`ConversionSummary::questions`](crate::ConversionSummary::questions).
    pub questions: Vec<Question>,
}

/// The location of a value that does not match the table description. The value itself is omitted, because it is
/// personal data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misfit {
    /// The file's path within the folder, if the table is a folder of parts.
    pub part: Option<String>,
    /// Line number in the file, starting at 1.
    pub line: u64,
    /// Name of the column in the file.
    pub column: String,
    pub reason: Reason,
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { part, line, column, reason } = self;
        if let Some(part) = part {
            write!(f, "{part:?}, ")?;
        }
        write!(f, "line {line}, column {column:?}: {reason}")
    }
}

impl fmt::Display for Misfits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.total > 0 {
            let values = if self.total == 1 { "value does" } else { "values do" };
            write!(f, "{} {values} not match the table description", self.total)?;
        }
        if self.total > MAX_REPORTED_MISFITS as u64 {
            write!(f, ". The first {MAX_REPORTED_MISFITS} are:")?;
        }
        for misfit in &self.first {
            write!(f, "\n  {misfit}")?;
        }
        if !self.excessive.is_empty() {
            f.write_str(if self.total > 0 { "\nIn addition, too" } else { "too" })?;
            f.write_str(
                " many values fall outside the table description to be treated as outliers or rare values. If you \
                 encrypt the file anyway:",
            )?;
        }
        for warning in &self.excessive {
            write!(f, "\n  {warning}")?;
        }
        if !self.questions.is_empty() && (self.total > 0 || !self.excessive.is_empty()) {
            f.write_str("\n")?;
        }
        f.write_str(&list_questions(&self.questions))
    }
}

impl Misfits {
    pub(crate) fn add(&mut self, line: u64, column: &str, reason: Reason) {
        self.total += 1;
        if self.first.len() < MAX_REPORTED_MISFITS {
            self.first.push(Misfit { part: None, line, column: column.to_owned(), reason });
        }
    }
}
