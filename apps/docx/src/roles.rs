//! The paragraph styles of the Word documents that the web UI exports. They control the formatting, and allow the
//! original text to be reconstructed on import.

/// The role of a paragraph in an exported Word document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) kind: Kind,
    /// Whether the paragraph directly follows the previous line, with no blank line between them.
    pub(super) is_next_line: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Title,
    Heading,
    Text,
    /// A clause with a hanging number, such as `3.1`.
    Clause,
    /// A sub-clause, such as `(a)`.
    Part,
    /// An item within a sub-clause, such as `(ii)`.
    Detail,
}

/// Every paragraph kind, with its style ID and the style name that word processors display.
pub(super) const KINDS: [(Kind, &str, &str); 6] = [
    (Kind::Title, "ContractTitle", "Contract title"),
    (Kind::Heading, "ContractHeading", "Contract heading"),
    (Kind::Text, "ContractText", "Contract text"),
    (Kind::Clause, "ContractClause", "Contract clause"),
    (Kind::Part, "ContractPart", "Contract part"),
    (Kind::Detail, "ContractDetail", "Contract detail"),
];

/// Suffix of the style name for paragraphs that follow without a blank line.
pub(super) const NEXT_LINE_SUFFIX: &str = " next line";

/// Maximum length of a clause number, in bytes.
const MAX_MARK_BYTES: usize = 16;

impl Role {
    /// Looks up a role by style name. Word processors change style IDs but preserve names.
    pub(super) fn from_style_name(name: &str) -> Option<Self> {
        let kind = name.strip_suffix(NEXT_LINE_SUFFIX).unwrap_or(name);
        let (found, ..) = KINDS.iter().find(|(_, _, known)| known.eq_ignore_ascii_case(kind))?;
        Some(Self { kind: *found, is_next_line: kind.len() < name.len() })
    }

    /// Returns `true` if paragraphs with this role have a hanging number.
    pub(super) fn has_mark(self) -> bool {
        !matches!(self.kind, Kind::Title | Kind::Text)
    }

    /// Restores a paragraph's original text by replacing the tab after its hanging number with a space.
    pub(super) fn text(self, text: String) -> String {
        let Some((mark, words)) = text.split_once('\t').filter(|_| self.has_mark()) else {
            return text;
        };
        let line = format!("{mark} {words}");
        let is_hung = Mark::parse(&line).is_some_and(|found| found.length == mark.len());
        if is_hung { line } else { text }
    }
}

/// The number or marker at the start of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) kind: Kind,
    /// Length of the marker in bytes, excluding the space after it.
    pub(super) length: usize,
}

impl Mark {
    /// Parses the marker at the start of a line, which must be followed by exactly one space: `3.`, `3.1`, `§ 3`,
    /// `(a)`, `ii)` or a dash.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let sign = if line.starts_with("§ ") { "§ ".len() } else { 0 };
        let length = sign + line.get(sign..)?.find(char::is_whitespace)?;
        let mark = line.get(..length)?;
        let words = line.get(length..)?.strip_prefix(' ')?;
        if words.is_empty() || words.starts_with(char::is_whitespace) || length > MAX_MARK_BYTES {
            return None;
        }
        let inner = mark.trim_start_matches(['§', ' ', '(']).trim_end_matches([')', '.']);
        let is_closed = mark.len() > inner.len();
        let is_number =
            inner.split('.').all(|part| (1..=3).contains(&part.len()) && part.chars().all(|c| c.is_ascii_digit()));
        let is_roman = inner.chars().all(|c| "ivx".contains(c)) && !matches!(inner, "v" | "x");
        let is_letter = inner.len() <= 2 && inner.chars().all(|c| c.is_ascii_lowercase());
        let kind = match inner {
            "•" | "-" | "–" => Kind::Part,
            "" => return None,
            _ if is_number && (is_closed || inner.contains('.')) => Kind::Clause,
            _ if !is_closed => return None,
            _ if is_roman => Kind::Detail,
            _ if is_letter => Kind::Part,
            _ => return None,
        };
        Some(Self { kind, length })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_marker_determines_paragraph_kind() {
        for (line, expected) in [
            ("1. Purpose", Some((Kind::Clause, 2))),
            ("12.3 Data", Some((Kind::Clause, 4))),
            ("§ 3 Ende", Some((Kind::Clause, 4))),
            ("(a) rows", Some((Kind::Part, 3))),
            ("ii) rows", Some((Kind::Detail, 3))),
            ("- rows", Some((Kind::Part, 1))),
            ("10 EUR are due", None),
            ("2026. ", None),
            ("Data. Ada", None),
            ("1.\tPurpose", None),
        ] {
            assert_eq!(Mark::parse(line).map(|mark| (mark.kind, mark.length)), expected, "{line}");
        }
    }
}
