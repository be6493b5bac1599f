//! Encoding declarations, with which Python and pip would read a file differently than its reviewers.

/// Returns the encoding that a Python script declares in one of its first two lines (PEP 263), unless it is UTF-8.
pub(super) fn declared_encoding(script: &str) -> Option<&str> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let comments = script.lines().take(2).filter(|line| line.trim_start().starts_with('#'));
    let declarations = comments.flat_map(|line| line.split("coding").skip(1));
    declarations
        .filter_map(|rest| rest.strip_prefix([':', '='])?.trim_start().split(|c| !is_part(c)).next())
        .find(|name| !matches!(name.to_ascii_lowercase().as_str(), "" | "utf-8" | "utf8" | "utf_8"))
}
