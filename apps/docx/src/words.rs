//! Converts the runs of a paragraph to plain text. Superscripts and subscripts become Unicode characters, and
//! struck-through text is omitted.

use strict_input::visible::collapse_whitespace;

use super::styles::Position;

/// Placeholder for a note reference, used until all notes are numbered.
pub(super) const NOTE: char = '\u{fffc}';

/// Maximum length of a superscript or subscript that counts as an exponent or index, in characters. Anything longer is
/// treated as small print.
const MAX_RAISED_CHARS: usize = 24;

/// Number suffixes that are often written as superscripts but are not exponents, as in 1st, 2e or Art. 5bis.
const NUMBER_SUFFIXES: [&str; 17] = [
    "st",
    "nd",
    "rd",
    "th",
    "er",
    "re",
    "ère",
    "e",
    "ème",
    "ste",
    "de",
    "bis",
    "ter",
    "quater",
    "quinquies",
    "sexies",
    "septies",
];

#[derive(Debug, Default)]
pub(super) struct ParagraphBuilder {
    text: String,
    /// Superscript or subscript text that is not yet converted. It is buffered because a word processor can split it
    /// into runs at any point.
    pending: (Position, String),
    /// Passages that were omitted because they are struck through.
    struck: Vec<String>,
    /// Whether the most recent run was struck through.
    is_after_struck: bool,
    /// Whether a page break follows the text so far.
    has_break: bool,
    /// Superscripts and subscripts that have no Unicode equivalent.
    marked: Vec<String>,
}

/// A converted paragraph, with its omitted passages and its approximated superscripts and subscripts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ParagraphText {
    pub(super) text: String,
    pub(super) struck: Vec<String>,
    pub(super) marked: Vec<String>,
}

impl ParagraphBuilder {
    pub(super) fn is_empty(&self) -> bool {
        self.text.trim().is_empty() && self.pending.1.trim().is_empty()
    }

    /// Appends a run of text at the given vertical position.
    pub(super) fn push(&mut self, words: &str, position: Position) {
        if words.is_empty() {
            return;
        }
        // Do not treat a footnote or endnote reference as a superscript. Word displays it raised, but the imported text
        // shows it as `[n]`.
        let position = if words.contains(NOTE) { Position::Line } else { position };
        if self.pending.0 != position {
            self.flush_pending();
            self.pending.0 = position;
        }
        if std::mem::take(&mut self.has_break) && !self.text.ends_with('\n') {
            self.text.push('\n');
        }
        let was_struck = std::mem::take(&mut self.is_after_struck);
        let has_gap = self.text.is_empty() || self.text.ends_with(char::is_whitespace);
        let words = match words.strip_prefix(' ') {
            Some(rest) if was_struck && has_gap => rest,
            _ => words,
        };
        match position {
            Position::Line => self.text.push_str(words),
            _ => self.pending.1.push_str(words),
        }
    }

    /// Records struck-through text as omitted.
    pub(super) fn strike(&mut self, words: &str) {
        if words.is_empty() {
            return;
        }
        self.flush_pending();
        match self.struck.last_mut().filter(|_| self.is_after_struck) {
            Some(last) => last.push_str(words),
            None => self.struck.push(words.to_owned()),
        }
        self.is_after_struck = true;
    }

    /// Records a page break, which becomes a line break if more text follows.
    pub(super) fn break_page(&mut self) {
        self.flush_pending();
        self.has_break = !self.text.is_empty();
    }

    /// Converts the pending superscript or subscript and appends it to the text.
    fn flush_pending(&mut self) {
        let (position, words) = std::mem::take(&mut self.pending);
        let small = words.trim();
        if small.is_empty() {
            self.text.push_str(&words);
            return;
        }
        let written = match position {
            Position::Line => small.to_owned(),
            Position::Raised => convert_superscript(&self.text, small),
            Position::Lowered => convert_subscript(&self.text, small),
        };
        if written.starts_with(['^', '_']) {
            let base = self.text.chars().rev().take(MAX_RAISED_CHARS).take_while(|c| !c.is_whitespace());
            let base: Vec<char> = base.collect();
            let base: String = base.iter().rev().collect();
            self.marked.push(base + &written);
        }
        let (before, after) = words.split_once(small).unwrap_or_default();
        self.text.extend([before, &written, after]);
    }

    /// Returns the paragraph's text, along with a record of what was omitted or approximated.
    pub(super) fn finish(mut self) -> ParagraphText {
        self.flush_pending();
        let struck = self.struck.iter().map(|words| collapse_whitespace(words));
        ParagraphText {
            struck: struck.filter(|words| !words.is_empty()).collect(),
            text: self.text,
            marked: self.marked,
        }
    }
}

/// Returns `true` if a superscript or subscript attaches to the preceding word.
fn has_base(before: &str, small: &str) -> bool {
    let is_short = small.chars().count() <= MAX_RAISED_CHARS;
    is_short && before.chars().next_back().is_some_and(|c| c.is_alphanumeric() || ")]}%°₀₁₂₃₄₅₆₇₈₉".contains(c))
}

/// Converts the superscript `small`, which follows `before`, to plain text.
fn convert_superscript(before: &str, small: &str) -> String {
    let has_digit = before.ends_with(|c: char| c.is_ascii_digit());
    let characters = small.chars().map(superscript).collect::<Option<String>>();
    match (small, characters) {
        (_, Some(characters)) => characters,
        ("n", _) if has_base(before, small) => "ⁿ".into(),
        ("i", _) if has_base(before, small) => "ⁱ".into(),
        ("a", _) if has_digit => "ª".into(),
        ("o", _) if has_digit => "º".into(),
        ("TM", _) => "™".into(),
        (small, _) if has_digit && NUMBER_SUFFIXES.contains(&small) => small.into(),
        (small, _) if has_base(before, small) => with_sign('^', small),
        (small, _) => small.into(),
    }
}

/// Converts the subscript `small`, which follows `before`, to plain text.
fn convert_subscript(before: &str, small: &str) -> String {
    let characters = small.chars().map(subscript).collect::<Option<String>>();
    let mut letters = small.chars();
    let letter = letters.next().filter(|_| letters.next().is_none()).and_then(small_letter);
    match (characters, letter) {
        (Some(characters), _) => characters,
        (_, Some(letter)) if has_base(before, small) => letter.into(),
        _ if has_base(before, small) => with_sign('_', small),
        _ => small.into(),
    }
}

/// Prefixes a superscript or subscript with `sign` (`^` or `_`), adding parentheses if it has several characters.
/// Symbols such as ® are left unchanged.
fn with_sign(sign: char, small: &str) -> String {
    match small.chars().count() {
        _ if !small.contains(char::is_alphanumeric) => small.into(),
        1 => format!("{sign}{small}"),
        _ => format!("{sign}({small})"),
    }
}

fn superscript(c: char) -> Option<char> {
    Some(match c {
        '1' => '¹',
        '2' => '²',
        '3' => '³',
        '0' | '4'..='9' => char::from_u32(u32::from('⁰') + c.to_digit(10)?)?,
        '+' => '⁺',
        '-' | '−' | '–' | '\u{2011}' => '⁻',
        '(' => '⁽',
        ')' => '⁾',
        _ => return None,
    })
}

fn subscript(c: char) -> Option<char> {
    Some(match c {
        '0'..='9' => char::from_u32(u32::from('₀') + c.to_digit(10)?)?,
        '+' => '₊',
        '-' | '−' | '–' | '\u{2011}' => '₋',
        '(' => '₍',
        ')' => '₎',
        _ => return None,
    })
}

fn small_letter(c: char) -> Option<char> {
    const LETTERS: &str = "aehijklmnoprstuvx";
    const SMALL: &str = "ₐₑₕᵢⱼₖₗₘₙₒₚᵣₛₜᵤᵥₓ";
    LETTERS.chars().zip(SMALL.chars()).find(|(letter, _)| *letter == c).map(|(_, small)| small)
}

#[cfg(test)]
mod tests {
    use super::{Position::*, *};

    fn text(parts: &[(&str, Position)]) -> String {
        let mut words = ParagraphBuilder::default();
        parts.iter().for_each(|(part, position)| words.push(part, *position));
        words.finish().text
    }

    #[test]
    fn superscripts_and_subscripts_keep_their_meaning() {
        for (before, small, position, expected) in [
            ("10", "6", Raised, "10⁶"),
            ("10", "-12", Raised, "10⁻¹²"),
            ("10", "n", Raised, "10ⁿ"),
            ("10", "n+1", Raised, "10^(n+1)"),
            ("x", "y", Raised, "x^y"),
            ("1", "st", Raised, "1st"),
            ("Art. 5", "bis", Raised, "Art. 5bis"),
            ("Data", "TM", Raised, "Data™"),
            ("Data", "®", Raised, "Data®"),
            ("see ", "note", Raised, "see note"),
            ("H", "2", Lowered, "H₂"),
            ("x", "i", Lowered, "xᵢ"),
            ("V", "max", Lowered, "V_(max)"),
        ] {
            assert_eq!(text(&[(before, Line), (small, position)]), expected);
        }
        assert_eq!(text(&[("10", Line), ("1", Raised), ("2 ", Raised), ("rows", Line)]), "10¹² rows");
        assert_eq!(text(&[("a", Line), (&NOTE.to_string(), Raised)]), format!("a{NOTE}"));
    }

    #[test]
    fn struck_through_text_leaves_single_space() {
        let mut words = ParagraphBuilder::default();
        words.push("EUR ", Line);
        words.strike("5,");
        words.strike("000");
        words.push(" 50,000", Line);
        let finished = words.finish();
        assert_eq!((finished.text.as_str(), finished.struck), ("EUR 50,000", vec!["5,000".to_owned()]));
    }
}
