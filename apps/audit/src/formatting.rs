//! Formats values as text for the report.

use std::time::Duration;

use serde_json::Value;
use tasks::Phrase;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Maximum size in bytes of a value shown within a sentence or comparison.
const MAX_VALUE: usize = 600;

/// Maximum size in bytes of a standalone block of text. Even long contracts and constitutions fit.
const MAX_TEXT: usize = 256 << 10;

/// Time limit for diffing two drafts. A ledger can contain thousands of drafts.
const DIFF_TIMEOUT: Duration = Duration::from_millis(50);

/// Number of ID digits shown after a name, since names need not be unique.
pub(crate) const ID_DIGITS: usize = 12;

/// Maximum size in bytes of each text block when the timeline is long.
const MAX_EXCERPT: usize = 2000;

/// Formats a Unix time as RFC 3339 in UTC. Returns `None` if the year has more than four digits.
pub(crate) fn utc(seconds: i64) -> Option<String> {
    OffsetDateTime::from_unix_timestamp(seconds).ok()?.format(&Rfc3339).ok()
}

/// Converts an RFC 3339 time to the form `2026-11-30 00:53:20 UTC`.
pub(crate) fn display_time(time: &str) -> String {
    time.replace('T', " ").replace('Z', " UTC")
}

/// Truncates a value to `MAX_VALUE` bytes.
pub(crate) fn truncate_value(text: &str) -> String {
    truncate_to(text, MAX_VALUE)
}

/// Truncates a text block to `MAX_EXCERPT` bytes, for use in a long timeline.
pub(crate) fn excerpt(text: &str) -> String {
    match text.get(..text.floor_char_boundary(MAX_EXCERPT)) {
        Some(begin) if begin.len() < text.len() => format!("{begin}… (the rest is in the ledger)"),
        _ => text.to_owned(),
    }
}

/// Formats a document for display. Strings are shown unchanged, and other values as indented JSON.
pub(crate) fn readable(value: &Value) -> String {
    truncate_to(&text_diff::lines(value), MAX_TEXT)
}

/// Returns a line-by-line diff of two versions of a document.
pub(crate) fn format_diff(before: &Value, after: &Value) -> String {
    match text_diff::changes_within(DIFF_TIMEOUT, Some(before), Some(after)) {
        same if same.is_empty() => "no changes".into(),
        changes => truncate_to(&changes, MAX_TEXT),
    }
}

/// Formats a raw table value with [`readable()`] if it is JSON, and as text otherwise.
pub(crate) fn readable_bytes(bytes: &[u8]) -> String {
    match serde_json::from_slice(bytes) {
        Ok(value) => readable(&value),
        Err(_) => truncate_to(&String::from_utf8_lossy(bytes), MAX_TEXT),
    }
}

/// Formats a phrase as plain text. Names are quoted, so that a name containing a comma is not mistaken for two members.
pub(crate) fn format_phrase(phrase: &Phrase) -> String {
    phrase.format_names(quoted)
}

/// Quotes participant-supplied text for use in a sentence.
///
/// Quotation marks within the text are replaced. Otherwise, a member named `a” and “b` would appear to be two members.
pub(crate) fn quoted(text: &str) -> String {
    quoted_up_to(text, 100)
}

/// Like [`quoted`], but truncates the text to `most` bytes.
pub(crate) fn quoted_up_to(text: &str, most: usize) -> String {
    let mut line = String::new();
    for c in text.chars() {
        match c {
            c if c.is_control() => line.push(' '),
            // Two apostrophes in a row would look like a quotation mark.
            c if is_quotation_mark(c) => line.extend((!line.ends_with(APOSTROPHE)).then_some(APOSTROPHE)),
            c => line.push(c),
        }
    }
    format!("“{}”", truncate_to(&line, most))
}

/// Shortens an ID for use in a sentence. An invalid ID is escaped with [`quoted`].
pub(crate) fn short_id(id: &str) -> String {
    let short = id.get(..ID_DIGITS).unwrap_or(id);
    if short.bytes().all(|digit| digit.is_ascii_hexdigit() || digit == b'-') { short.to_owned() } else { quoted(short) }
}

fn truncate_to(text: &str, most: usize) -> String {
    match text.get(..text.floor_char_boundary(most)) {
        Some(begin) if begin.len() < text.len() => format!("{begin}… ({} bytes in total)", text.len()),
        _ => text.to_owned(),
    }
}

const APOSTROPHE: char = '’';

/// Returns whether a character is a quotation mark in any language (Unicode `Quotation_Mark`) or resembles one, as
/// primes, accents and ornaments do.
fn is_quotation_mark(c: char) -> bool {
    matches!(
        c,
        '"' | '\'' | '`' | '«' | '»' | '¨' | '´' | '‹' | '›'
        | '\u{2b9}'..='\u{2bf}' | '\u{2c8}' | '\u{2ca}' | '\u{2cb}' | '\u{2dd}' | '\u{2ee}' | '\u{2f4}'..='\u{2f6}'
        | '\u{55a}' | '\u{5f3}' | '\u{5f4}' | '\u{2018}'..='\u{201f}' | '\u{2032}'..='\u{2037}' | '\u{2057}'
        | '\u{275b}'..='\u{2760}' | '\u{276e}' | '\u{276f}' | '\u{2e42}' | '\u{3003}' | '\u{300c}'..='\u{300f}'
        | '\u{301d}'..='\u{301f}' | '\u{fe41}'..='\u{fe44}' | '\u{ff02}' | '\u{ff07}' | '\u{ff40}' | '\u{ff62}' | '\u{ff63}'
        | '\u{1f676}'..='\u{1f678}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_strings_are_truncated_visibly() {
        assert_eq!(truncate_value("short"), "short");
        let long = truncate_value(&"ö".repeat(500));
        assert!(long.ends_with("ö… (1000 bytes in total)"), "{long}");
        assert_eq!(quoted("a\nb"), "“a b”");
    }

    #[test]
    fn documents_are_described_line_by_line() {
        let proposal = br#"{"actions":[{"args":{"contract":{"data":"one\ntwo\n"}}}]}"#;
        assert!(readable_bytes(proposal).contains("\"data\": |\n            | one\n            | two\n"));
        let [before, after] = ["one\ntwo\n", "one\n2\n"].map(Value::from);
        assert!(format_diff(&before, &after).ends_with(" one\n-two\n+2\n"));
        assert_eq!(format_diff(&before, &before), "no changes");
    }

    #[test]
    fn names_cannot_forge_quotation_marks() {
        for (name, shown) in [
            ("Ada” (0123456789ab) and “Bob", "“Ada’ (0123456789ab) and ’Bob”"),
            ("Ada\" and \"Bob", "“Ada’ and ’Bob”"),
            ("Ada'' and ``Bob", "“Ada’ and ’Bob”"),
            ("Ada„ʺ″» and «‹Bob", "“Ada’ and ’Bob”"),
            ("O’Brien", "“O’Brien”"),
        ] {
            assert_eq!(quoted(name), shown);
        }
        assert_eq!(short_id("0123456789abcdef"), "0123456789ab");
        assert_eq!(short_id("Ada and Bob, with others"), "“Ada and Bob,”");
    }

    #[test]
    fn times_are_shown_in_utc() {
        assert_eq!(utc(1_796_000_000).as_deref(), Some("2026-11-30T00:53:20Z"));
        assert_eq!(utc(i64::MAX), None);
        assert_eq!(display_time("2026-11-30T00:53:20Z"), "2026-11-30 00:53:20 UTC");
    }
}
