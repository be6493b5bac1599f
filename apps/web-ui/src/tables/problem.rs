//! Explains why a table description was not signed, in terms of the form rather than the underlying JSON.

use std::io;

use tabular::{FileError, HiddenCells, Misfit, Reason, Setting};

use crate::uploads::disk_refusal;
use crate::{
    error_page::Refusal,
    text::{count, list},
};

#[derive(Debug)]
pub(super) struct Problem {
    pub(super) text: String,
    /// The first few values that do not match the description.
    pub(super) misfits: Vec<Misfit>,
    /// What the description would do to the values, where that could make a figure wrong.
    pub(super) excessive: Vec<String>,
    /// The questions that the owner must answer.
    pub(super) questions: Vec<String>,
}

/// A group of values in one column that fail to match the description for the same reason.
pub(super) struct MisfitGroup<'a> {
    pub(super) column: &'a str,
    pub(super) lines: String,
    pub(super) reason: String,
}

impl Problem {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), misfits: Vec::new(), excessive: Vec::new(), questions: Vec::new() }
    }

    pub(super) fn has_only_questions(&self) -> bool {
        !self.questions.is_empty() && self.confirmation().is_none()
    }

    /// Returns the label of the checkbox with which the owner can accept the file anyway, if that is possible.
    pub(super) fn confirmation(&self) -> Option<&'static str> {
        match (self.misfits.is_empty(), self.excessive.is_empty()) {
            (true, true) => None,
            (false, true) => {
                Some("Leave out the values that do not match the description. They will not be counted in any answer.")
            }
            (true, false) => Some("Use the file anyway, with the changes listed above."),
            (false, false) => Some(
                "Leave out the values that do not match the description, and accept the other changes listed above.",
            ),
        }
    }

    /// Explains why a file was not encrypted.
    ///
    /// # Errors
    /// Fails on disk I/O errors, which the user cannot fix in the form.
    pub(super) fn from_file_error(why: FileError, file: &str) -> Result<Self, Refusal> {
        match why {
            FileError::Misfits(misfits) => Ok(Self {
                text: match misfits.total {
                    0 if misfits.excessive.is_empty() => {
                        format!("Some values in {file} could make figures wrong. Answer the questions about them.")
                    }
                    0 => format!(
                        "More values in {file} fall outside the description than outliers or rare values would explain."
                    ),
                    1 => format!("The description does not match 1 value in {file}."),
                    total => format!("The description does not match {} values in {file}.", count(total)),
                },
                excessive: misfits.excessive.iter().map(ToString::to_string).collect(),
                questions: misfits.questions.iter().map(tasks::data::import::describe_question).collect(),
                misfits: misfits.first,
            }),
            FileError::MissingColumn { missing, .. } => Ok(Self::new(format!(
                "The column {missing:?} is missing from {file}. The file must contain every column in the \
                 description, unless you remove the column under “Widen the description”."
            ))),
            FileError::HiddenCells(cells) => Ok(Self::new(ask_about_hidden(file, &cells))),
            FileError::Write(why) => Err(disk_refusal(&why)),
            FileError::Read(why) if why.kind() != io::ErrorKind::InvalidData => Err(disk_refusal(&why)),
            why => Ok(Self::new(explain(file, &why))),
        }
    }

    /// Groups the first few mismatched values by column and reason.
    pub(super) fn misfit_groups(&self) -> Vec<MisfitGroup<'_>> {
        let mut found: Vec<(&str, &Reason, Vec<String>)> = Vec::new();
        for Misfit { column, reason, line, part, .. } in &self.misfits {
            let line = part.as_ref().map_or_else(|| line.to_string(), |part| format!("{line} of {part}"));
            let same = found.iter_mut().find(|(other, why, _)| *other == column && *why == reason);
            match same {
                Some((_, _, lines)) => lines.push(line),
                None => found.push((column.as_str(), reason, vec![line])),
            }
        }
        let shown = found.into_iter().map(|(column, reason, lines)| MisfitGroup {
            column,
            lines: format!("{} {}", if lines.len() == 1 { "line" } else { "lines" }, list(&lines)),
            reason: describe_reason(reason),
        });
        shown.collect()
    }
}

/// Returns an error's own message, with the field of the upload form that can settle it.
pub(super) fn explain(file: &str, why: &FileError) -> String {
    let hint = match why.setting() {
        Some(Setting::Encoding) => " Use “Character encoding” under “More options”.",
        _ => "",
    };
    format!("{file}: {why}.{hint}")
}

pub(super) fn ask_about_hidden(file: &str, cells: &HiddenCells) -> String {
    format!("{file} has {cells}. Choose the file again, and decide about its hidden cells under “More options”.")
}

/// Explains why a value does not match the table description, in terms of the form's fields. Reasons without special
/// wording use their `Display` text, which mentions no JSON fields.
fn describe_reason(reason: &Reason) -> String {
    match reason {
        Reason::NoChoice => "not one of the allowed values".into(),
        Reason::DayOutside | Reason::NumberOutside => "outside the allowed range".into(),
        Reason::DayTwoWays => "the date is ambiguous. Select the date format".into(),
        Reason::NumberTwoWays => "the number is ambiguous. Select the number format".into(),
        Reason::Decimals(_) => "the number has decimal places. Enter how many decimal places to keep".into(),
        reason => reason.to_string(),
    }
}
