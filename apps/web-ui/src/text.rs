//! Escapes and formats strings, names, numbers and times for the web UI.

mod time;

use std::fmt;

use askama::filters::{Escaper, Safe};
pub use tasks::queries::answers::csv_field;
pub(crate) use tasks::short;
use tasks::{Part, Phrase};
pub(crate) use tasks::{format_list as list, format_number as count};

pub use time::moment;
pub(crate) use time::{
    clock, day, for_all, in_full, last_day, last_day_plain, moment_suffix, parse, plain, whole_day_before, zone,
};

/// Characters that are percent-encoded in a URL path segment. Dots are included, because `..` would escape the path.
const ESCAPED: &percent_encoding::AsciiSet = &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// HTML escaper that also reveals invisible characters, changes of the text direction and long runs of blanks, because
/// most displayed text comes from other parties. `askama.toml` applies this escaper to every template value.
#[derive(Debug, Clone, Copy, Default)]
pub struct Html;

impl Escaper for Html {
    fn write_escaped_str<W: fmt::Write>(&self, dest: W, string: &str) -> fmt::Result {
        askama::filters::Html.write_escaped_str(dest, &text_diff::visible(&text_diff::count_blanks(string)))
    }
}

/// Formats the `Content-Disposition` header for a download (RFC 6266). Clean rooms choose the file name, so path
/// separators and special characters are replaced.
pub(crate) fn attachment(name: &str) -> String {
    let name: String = name.chars().map(|c| if c.is_control() || "/\\".contains(c) { '_' } else { c }).collect();
    let plain = |c: char| {
        if c.is_ascii_alphanumeric() || "._- ".contains(c) { c } else { '_' }
    };
    let encoded = percent_encoding::utf8_percent_encode(&name, percent_encoding::NON_ALPHANUMERIC);
    format!("attachment; filename=\"{}\"; filename*=UTF-8''{encoded}", name.chars().map(plain).collect::<String>())
}

/// Converts a name into a form that is safe in a file name on every operating system.
pub(crate) fn file_name(name: &str) -> String {
    let plain = any_ascii::any_ascii(name).to_lowercase();
    let words = plain.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).take(8).collect();
    if words.is_empty() { "member".into() } else { words.join("-") }
}

/// Renders a digest in groups of eight digits. The groups are copied to the clipboard as a single word.
pub(crate) fn hash(digest: &str) -> Safe<String> {
    let mut html = String::from(r#"<code class="hash">"#);
    let digits: Vec<char> = digest.chars().collect();
    for group in digits.chunks(8) {
        html += &format!("<span>{}</span>", escape(&group.iter().collect::<String>()));
    }
    Safe(html + "</code>")
}

/// Escapes a string for HTML, revealing invisible characters.
pub(crate) fn escape(text: &str) -> String {
    let mut html = String::with_capacity(text.len() + 16);
    // Writing to a string cannot fail.
    let _ = Html.write_escaped_str(&mut html, text);
    html
}

/// Returns a message as HTML, with each pair of backticks turned into a `code` element.
pub(crate) fn with_code(message: &str) -> Safe<String> {
    let mut html = String::new();
    let mut rest = message;
    while let Some((before, after)) = rest.split_once('`')
        && let Some((code, after)) = after.split_once('`')
    {
        html += &format!("{}<code>{}</code>", escape(before), escape(code));
        rest = after;
    }
    Safe(html + &escape(rest))
}

/// Escapes a string for a `textarea`, preserving every character. A line break is prepended because browsers drop the
/// first one.
pub fn exact(text: &str) -> Safe<String> {
    Safe(format!("\n{}", value(text).0))
}

/// Escapes a string for a form field's value. The value is submitted again, so invisible characters must be preserved
/// rather than spelled out.
pub(crate) fn value(text: &str) -> Safe<String> {
    let mut html = String::with_capacity(text.len() + 16);
    // Writing to a string cannot fail.
    let _ = askama::filters::Html.write_escaped_str(&mut html, text);
    Safe(html)
}

/// Renders a member's or user's name as HTML, isolated from the direction of the surrounding text.
pub(crate) fn name(name: &str) -> String {
    format!("<bdi>{}</bdi>", escape(name))
}

/// Wraps the old HTML in `<del>` and the new HTML in `<ins>`.
pub(crate) fn mark_change(before: Option<&str>, after: Option<&str>) -> String {
    let before = before.map(|before| format!("<del>{before}</del>"));
    let after = after.map(|after| format!("<ins>{after}</ins>"));
    before.into_iter().chain(after).collect::<Vec<_>>().join(" ")
}

pub(crate) const MAX_LISTED_NAMES: usize = 8;

/// Joins names into an HTML list, like [`list`]. If there are too many, lists the first few and links to `all`, the
/// page with the full list.
pub(crate) fn first_names(names: &[String], all: &str) -> Safe<String> {
    let mut parts: Vec<String> = names.iter().take(MAX_LISTED_NAMES).map(|entry| name(entry)).collect();
    let more = names.len() - parts.len();
    if more > 0 {
        parts.push(format!("<a href=\"{}\">{} more</a>", escape(all), count(more)));
    }
    Safe(list(&parts))
}

/// Renders the steps of a task as a list. Each step has its name, and whether it is the current step.
pub(crate) fn steps(steps: &[(&str, bool)]) -> Safe<String> {
    let items = steps.iter().map(|(name, is_current)| {
        let current = if *is_current { r#" aria-current="step""# } else { "" };
        format!("<li{current}>{}</li>", escape(name))
    });
    let items: String = items.collect();
    Safe(format!(r#"<ol class="stages" aria-label="Steps">{items}</ol>"#))
}

/// Percent-encodes a URL path segment.
pub(crate) fn segment(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, ESCAPED).to_string()
}

/// Renders a phrase as HTML, isolating each name from the direction of the surrounding text.
pub(crate) fn phrase(phrase: &Phrase) -> Safe<String> {
    let part = |part: &Part| match part {
        Part::Name(text) => name(text),
        Part::Text(text) => escape(text),
        Part::Jargon(_) => String::new(),
    };
    Safe(phrase.parts().iter().map(part).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paired_backticks_become_escaped_code() {
        let html = format!("Run <code>cgs {}</code> or ` {}", escape("<a>"), escape("<b>"));
        assert_eq!(with_code("Run `cgs <a>` or ` <b>").0, html);
    }

    #[test]
    fn escape_neutralises_markup_and_hidden_characters() {
        assert_eq!(escape("<b>\u{202e}a&\""), "&#60;b&#62;\\u{202e}a&#38;&#34;");
        assert_eq!(escape("größe مستشفى"), "größe مستشفى");
    }

    #[test]
    fn textarea_value_preserves_exact_text() {
        assert_eq!(exact("\n</textarea>\u{202e}a").0, "\n\n&#60;/textarea&#62;\u{202e}a");
    }

    #[test]
    fn lists_are_joined_with_commas_and_and() {
        let of = |parts: &[&str]| list(&parts.iter().map(|&part| part.to_owned()).collect::<Vec<_>>());
        assert_eq!([of(&[]), of(&["a"]), of(&["a", "b"]), of(&["a", "b", "c"])], ["", "a", "a and b", "a, b and c"]);
    }

    #[test]
    fn long_name_lists_are_truncated() {
        let names: Vec<String> = (1..=3000).map(|number| format!("<{number}>")).collect();
        let all = first_names(&names[..2], "/all").0;
        assert_eq!(all, "<bdi>&#60;1&#62;</bdi> and <bdi>&#60;2&#62;</bdi>");
        let cut = first_names(&names, "/all").0;
        assert!(cut.ends_with("<bdi>&#60;8&#62;</bdi> and <a href=\"/all\">2,992 more</a>"), "{cut}");
        assert!(!first_names(&names[..MAX_LISTED_NAMES], "/all").0.contains("more"));
    }

    #[test]
    fn large_numbers_have_thousands_separators() {
        assert_eq!([0, 999, 10_412, 1_000_007].map(count), ["0", "999", "10,412", "1,000,007"]);
    }

    #[test]
    fn digest_is_split_into_groups() {
        assert_eq!(hash("0123456789<").0, r#"<code class="hash"><span>01234567</span><span>89&#60;</span></code>"#);
    }

    #[test]
    fn path_segment_encodes_special_characters() {
        assert_eq!(segment("a/../b?c#d"), "a%2F%2E%2E%2Fb%3Fc%23d");
    }

    #[test]
    fn file_name_strips_header_injection() {
        assert_eq!(file_name("Ada Hospital"), "ada-hospital");
        assert_eq!(file_name("a\"; x=\r\n../b"), "a-x-b");
        assert_eq!(file_name("Universität Zürich, EBPI"), "universitat-zurich-ebpi");
        assert_eq!(file_name("…"), "member");
    }
}
