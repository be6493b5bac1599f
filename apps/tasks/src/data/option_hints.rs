//! Names the command line's option, or the description's field, for each of the importer's settings.

use std::fmt::Display;

use tabular::Setting;

/// Returns a sentence, without its full stop, that says how to apply a setting.
pub fn hint(setting: Setting) -> &'static str {
    match setting {
        Setting::Column => "Pass a column choice with --column NAME=CHOICE",
        Setting::Header => "Pass the column names with --header NAME,NAME",
        Setting::Sheet => "Pass the sheet with --sheet NAME",
        Setting::Encoding => "Pass the encoding with --encoding NAME",
        Setting::HiddenCells => "Pass --hidden-cells omit or --hidden-cells include",
        Setting::Unquoted => "If the file never quotes its values, use --unquoted",
        Setting::Raw => "To store the data without importing it, use --raw",
        Setting::Region => {
            r#"Pass it as in `cgs table describe --region DE`, or set "matching": {"region": "DE"} under "person""#
        }
        Setting::LetterCase => r#"In a description, the rule is "matching": {"case": "keep"} under "person""#,
        Setting::LeadingZeros => {
            r#"In a description, the rule is "matching": {"leadingZeros": "remove"} under "person""#
        }
        Setting::Gmail => r#"In a description, the rule is "matching": {"gmail": true} under "person""#,
    }
}

/// Appends the hint for each setting to a message.
pub fn with_hints(message: impl Display, settings: impl IntoIterator<Item = Setting>) -> String {
    let append = |text: String, setting| format!("{}. {}", text.trim_end_matches('.'), hint(setting));
    settings.into_iter().fold(message.to_string(), append)
}

#[cfg(test)]
mod tests {
    use tabular::typed::ImportError;

    use super::*;

    #[test]
    fn importer_error_ends_with_its_options() {
        let why = ImportError::ShortRow(3);
        let text = with_hints(&why, why.settings());
        assert!(text.starts_with("line 3 ") && text.contains("use --unquoted. ") && text.ends_with("--raw"), "{text}");
        assert_eq!(with_hints("Unchanged.", None), "Unchanged.");
    }
}
