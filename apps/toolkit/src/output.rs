//! Command output: results as text, tables or JSON, as well as notes and progress.

pub mod confirmation;
mod progress;
mod source_line;
mod table;
mod wrap;

pub use process::output::{Format, Printer};
pub use text_diff::{indent_continuation_lines, one_line, visible, visible_in_json};
pub use workflows::{format_date as date, pluralise, short};

use serde::Serialize;

use crate::error::{CliError, Result};
pub use progress::ProgressLine;
pub use source_line::point_at;
pub use table::{Columns, Table, cut};
pub use wrap::{PAGE_WIDTH, paragraph, width, wrap};

/// Prints content that is usually redirected to a file. If there is no content in text mode, returns the reason as an
/// error, so that the file is not mistaken for a complete one.
pub fn show_file<T: Serialize>(output: Printer, value: &T, text: Result<&str, String>) -> Result {
    match text {
        Err(why) if !output.is_json() => Err(CliError::Usage(why)),
        text => Ok(output.show(value, || text.unwrap_or_default().to_owned())?),
    }
}

/// Formats text that another party has written. Each line gets a margin, so that it cannot imitate this program's output.
pub fn quoted(text: &str) -> String {
    let text = text_diff::count_blanks(text);
    text.lines().map(|line| format!("  | {}\n", workflows::jobs::visible_script(line))).collect()
}

/// The current time as `YYYY-MM-DD HH:MM:SS` in UTC.
pub fn format_now() -> String {
    let form = time::macros::format_description!("[year]-[month]-[day] [hour]:[minute]:[second]");
    time::OffsetDateTime::now_utc().format(&form).unwrap_or_default()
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
