//! Command output: results as text, tables or JSON, as well as notes and progress.

pub(crate) mod confirmation;
mod source_line;
mod table;
mod wrap;

pub(crate) use process::output::{Format, Printer};
use tasks::error::{Result, TaskError};
pub(crate) use tasks::{format_date as date, pluralise, short};
pub(crate) use text_diff::{indent_continuation_lines, one_line, visible, visible_in_json};

use client::Member;
use serde::Serialize;

pub(crate) use source_line::point_at;
pub(crate) use table::{Columns, Table, cut};
pub(crate) use wrap::{PAGE_WIDTH, paragraph, width, wrap};

const MAX_NAME_WIDTH: usize = 40;

/// Prints content that is usually redirected to a file. If there is no content in text mode, returns the reason as an
/// error, so that the file is not mistaken for a complete one.
pub(crate) fn show_file<T: Serialize>(output: Printer, value: &T, text: Result<&str, String>) -> Result {
    match text {
        Err(why) if !output.is_json() => Err(TaskError::Usage(why)),
        text => Ok(output.show(value, || text.unwrap_or_default().to_owned())?),
    }
}

/// Formats text that another party has written. Each line gets a margin, so that it cannot imitate this program's output.
pub(crate) fn quoted(text: &str) -> String {
    let text = text_diff::count_blanks(text);
    text.lines().map(|line| format!("  | {}\n", tasks::jobs::visible_script(line))).collect()
}

/// Returns a member's name, truncated to fit in a table column.
pub(crate) fn name_in_column(member: &Member) -> String {
    cut(member.name().unwrap_or("-"), MAX_NAME_WIDTH).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_cannot_push_quoted_words_out_of_sight() {
        let text = format!("Forbidden{}unless{}Ada agrees", " ".repeat(900), "\n".repeat(100));
        assert_eq!(quoted(&text), "  | Forbidden [900 blanks] unless\n  | [99 blank lines]\n  | Ada agrees\n");
    }

    #[test]
    fn ids_and_dates_are_short() {
        assert_eq!((short("0123456789abcdef"), short("ab")), ("0123456789ab", "ab"));
        assert_eq!(date(1_700_000_000), "2023-11-14");
    }
}
