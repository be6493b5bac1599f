//! Values that do not match the table description, collected for an error message.

use std::fmt;

use crate::{Reason, Warning};

/// Misfits that are named.
const SHOWN: usize = 10;

/// Values that do not fit the description.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misfits {
    /// The first ten.
    pub first: Vec<Misfit>,
    /// Number of all.
    pub total: u64,
    /// A warning for each column in which more values would be clamped, emptied or folded than outliers and rare words explain.
    /// These values do not count towards `total`.
    pub excessive: Vec<Warning>,
}

/// A value that does not fit the description. The value is not told, since it is somebody's.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misfit {
    /// Line of the file, beginning with 1.
    pub line: u64,
    /// Name of the column in the file.
    pub column: String,
    /// What is wrong.
    pub reason: Reason,
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, column, reason } = self;
        write!(f, "line {line}, column {column:?}: {reason}")
    }
}

impl fmt::Display for Misfits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.total > 0 {
            let values = if self.total == 1 { "value does" } else { "values do" };
            write!(f, "{} {values} not match the table description", self.total)?;
        }
        if self.total > SHOWN as u64 {
            write!(f, ". The first {SHOWN} are:")?;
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
        Ok(())
    }
}

impl Misfits {
    pub(crate) fn add(&mut self, line: u64, column: &str, reason: Reason) {
        self.total += 1;
        if self.first.len() < SHOWN {
            self.first.push(Misfit {
                line,
                column: column.to_owned(),
                reason,
            });
        }
    }
}
