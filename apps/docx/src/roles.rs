//! The styles of the documents that the page writes. They give a text its looks, and tell how it was written when it comes back.

/// What a paragraph of such a document is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Role {
    pub(super) kind: Kind,
    /// Whether it stands on the next line, without an empty one before it.
    pub(super) is_next_line: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Title,
    Heading,
    Text,
    /// A clause whose number hangs beside it, such as `3.1`.
    Clause,
    /// A part of a clause, such as `(a)`.
    Part,
    /// A part of that, such as `(ii)`.
    Detail,
}

/// All kinds with their ids and the names that word processors show.
pub(super) const KINDS: [(Kind, &str, &str); 6] = [
    (Kind::Title, "ContractTitle", "Contract title"),
    (Kind::Heading, "ContractHeading", "Contract heading"),
    (Kind::Text, "ContractText", "Contract text"),
    (Kind::Clause, "ContractClause", "Contract clause"),
    (Kind::Part, "ContractPart", "Contract part"),
    (Kind::Detail, "ContractDetail", "Contract detail"),
];

/// Ends the name of the style for paragraphs on the next line.
pub(super) const NEXT_LINE: &str = " next line";

/// Longest number of a clause, in bytes.
const MAX_MARK_BYTES: usize = 16;

impl Role {
    /// Returns the role of a style by its name. Word processors change ids, and keep names.
    pub(super) fn named(name: &str) -> Option<Self> {
        let kind = name.strip_suffix(NEXT_LINE).unwrap_or(name);
        let (found, ..) = KINDS.iter().find(|(_, _, known)| known.eq_ignore_ascii_case(kind))?;
        Some(Self {
            kind: *found,
            is_next_line: kind.len() < name.len(),
        })
    }

    /// Returns whether the number of such a paragraph hangs beside its words.
    pub(super) fn has_mark(self) -> bool {
        !matches!(self.kind, Kind::Title | Kind::Text)
    }

    /// Returns the text of a paragraph as it was before its number was hung beside it.
    pub(super) fn text(self, text: String) -> String {
        let Some((mark, words)) = text.split_once('\t').filter(|_| self.has_mark()) else {
            return text;
        };
        let line = format!("{mark} {words}");
        let is_hung = Mark::of(&line).is_some_and(|found| found.length == mark.len());
        if is_hung { line } else { text }
    }
}

/// The number that begins a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) kind: Kind,
    /// Its length in bytes, without the blank after it.
    pub(super) length: usize,
}

impl Mark {
    /// Finds the number of a line, which one blank divides from its words: `3.`, `3.1`, `§ 3`, `(a)`, `ii)` or a dash.
    pub(super) fn of(line: &str) -> Option<Self> {
        let sign = if line.starts_with("§ ") { "§ ".len() } else { 0 };
        let length = sign + line.get(sign..)?.find(char::is_whitespace)?;
        let mark = line.get(..length)?;
        let words = line.get(length..)?.strip_prefix(' ')?;
        if words.is_empty() || words.starts_with(char::is_whitespace) || length > MAX_MARK_BYTES {
            return None;
        }
        let inner = mark.trim_start_matches(['§', ' ', '(']).trim_end_matches([')', '.']);
        let is_closed = mark.len() > inner.len();
        let is_number = inner
            .split('.')
            .all(|part| (1..=3).contains(&part.len()) && part.chars().all(|c| c.is_ascii_digit()));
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
    fn the_number_of_a_line_tells_its_place() {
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
            assert_eq!(Mark::of(line).map(|mark| (mark.kind, mark.length)), expected, "{line}");
        }
    }
}
