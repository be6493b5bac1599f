//! Validates and normalises the values of a person column.

use std::{borrow::Cow, collections::HashSet, sync::LazyLock};

use super::{JoinKey, LetterCase, PersonKind, Removal, hash::read_hash, phone::PhoneShape};
use crate::{
    Reason,
    values::{is_digits, is_graphic, is_missing, is_shortened, lower_case, without_exponent},
};

/// Maximum length of a person identifier, in characters.
const MAX_PERSON_CHARS: usize = 200;
/// The number of digits up to which a floating-point number can hold an ID exactly.
const MAX_FLOAT_DIGITS: usize = 16;

/// Words that people and programs write when they have no identifier, in lower case.
const PLACEHOLDERS: [&str; 26] = [
    "none",
    "null",
    "(null)",
    "<null>",
    "nil",
    "nan",
    "na",
    "<na>",
    "n/a",
    "n.a.",
    "unknown",
    "undefined",
    "missing",
    "(blank)",
    "(not set)",
    "not available",
    "not provided",
    "anonymous",
    "unbekannt",
    "keine",
    "k.a.",
    "#n/a",
    "#ref!",
    "#value!",
    "#name?",
    "#div/0!",
];
/// Local parts of addresses that are entered to satisfy a mandatory field.
const PLACEHOLDER_MAILBOXES: [&str; 9] =
    ["none", "null", "unknown", "noemail", "no-email", "no_email", "nomail", "noreply", "no-reply"];
/// Labels of the summary rows that spreadsheets and reports add, in lower case.
const TOTALS: [&str; 11] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "gesamtergebnis",
    "insgesamt",
    "ergebnis",
];

/// The hashes that result from hashing a column with missing values.
static PLACEHOLDER_HASHES: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let others = ["", " ", "-", "0", "None", "NaN", "\\N"].map(str::to_owned);
    let words = PLACEHOLDERS.iter().flat_map(|word| [(*word).to_owned(), word.to_uppercase()]);
    let hashes = words.chain(others).map(|word| crypto::sha256(word.as_bytes()));
    hashes.chain([[0; 32]]).map(hex::encode).collect()
});

/// The meaning of a value in the person column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Identifier<'a> {
    /// A person's identifier, in the form that is written for clean rooms.
    Key(Cow<'a, str>),
    Missing,
    /// A value such as `none`, which stands for a missing identifier.
    Placeholder,
    /// The label of a summary row.
    Total,
}

#[derive(Debug, Clone)]
pub(crate) struct KeyReader(pub(crate) JoinKey);

impl KeyReader {
    /// Reads a trimmed value.
    pub(crate) fn read<'a>(&self, text: &'a str) -> Result<Identifier<'a>, Reason> {
        if let Some(nobody) = without_person(text) {
            return Ok(nobody);
        }
        if !is_graphic(text) && text.contains(char::is_control) {
            return Err(Reason::Control);
        }
        let key = match self.0.kind {
            PersonKind::Id => self.read_id(text)?,
            PersonKind::Email if !is_email(text) => return Err(Reason::NoEmail),
            PersonKind::Email if self.0.matching.gmail => apply_gmail_rule(text).map_or(text.into(), Cow::Owned),
            PersonKind::Email => text.into(),
            PersonKind::EmailSha256 | PersonKind::PhoneSha256 => read_hash(text).ok_or(Reason::NoHash)?.into(),
            PersonKind::Phone => {
                let number = PhoneShape::read(&whole_id(text)?).ok_or(Reason::NoPhone)?;
                number.to_e164(self.0.matching.region.as_deref())?.into()
            }
        };
        if key.len() > MAX_PERSON_CHARS && key.chars().count() > MAX_PERSON_CHARS {
            return Err(Reason::LongId);
        }
        Ok(Identifier::Key(key))
    }

    /// Returns a key in the form in which clean rooms compare it.
    pub(crate) fn comparable<'a>(&self, key: &'a str) -> Cow<'a, str> {
        if self.0.matching.case == LetterCase::Keep { key.into() } else { lower_case(key) }
    }

    fn read_id<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, Reason> {
        let mut id = whole_id(text)?;
        if self.0.matching.spaces == Removal::Remove && id.contains(char::is_whitespace) {
            id = id.replace(char::is_whitespace, "").into();
        }
        if self.0.matching.leading_zeros == Removal::Remove && id.starts_with('0') {
            let rest = id.trim_start_matches('0').trim_start();
            id = if rest.is_empty() { "0" } else { rest }.to_owned().into();
        }
        Ok(id)
    }
}

/// Returns whether a value stands for no person, whatever the kind of its column.
pub(crate) fn is_placeholder(text: &str) -> bool {
    without_person(text).is_some()
}

/// Returns whether `text` is the label of a summary row, such as `Total:`.
pub(crate) fn is_total(text: &str) -> bool {
    let first = text.bytes().next().map(|byte| byte.to_ascii_lowercase());
    let is_label = |(start, rest): (&str, &str), word| {
        start.eq_ignore_ascii_case(word) && matches!(rest.trim_start().as_bytes(), [] | [b':' | b'(', ..])
    };
    let mut words = TOTALS.iter().filter(|word| word.bytes().next() == first);
    words.any(|word| text.split_at_checked(word.len()).is_some_and(|parts| is_label(parts, word)))
}

fn without_person(text: &str) -> Option<Identifier<'static>> {
    let is_among = |words: &[&str], text: &str| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_missing(text) {
        return Some(Identifier::Missing);
    }
    if is_total(text) {
        return Some(Identifier::Total);
    }
    let is_filler = |c: char| matches!(c, '-' | '\u{2013}' | '\u{2014}' | '.' | '?' | '_' | '*' | '/');
    // A lone zero can be the first of a series of IDs, but a phone number or UUID of zeros cannot.
    let is_zeros = text.bytes().all(|byte| b"0-+() ".contains(&byte)) && text.contains(['-', '+', '(']);
    let is_placeholder = is_among(&PLACEHOLDERS, text)
        || text.chars().all(is_filler)
        || is_zeros
        || split_address(text).is_some_and(|(local, _)| is_among(&PLACEHOLDER_MAILBOXES, local))
        || read_hash(text).is_some_and(|hash| PLACEHOLDER_HASHES.contains(&hash));
    is_placeholder.then_some(Identifier::Placeholder)
}

/// Restores a numeric ID to its plain form, so that it matches across tables. Programs that treat IDs as numbers write
/// `1001.0` if the column has missing values, or use notation such as `1e+05`. Fails if digits have been lost that way.
fn whole_id(text: &str) -> Result<Cow<'_, str>, Reason> {
    let is_whole = |digits: &&str| !digits.is_empty() && is_digits(digits);
    if let Some(whole) = text.strip_suffix(".0").filter(is_whole) {
        return if whole.len() > MAX_FLOAT_DIGITS { Err(Reason::Shortened) } else { Ok(whole.into()) };
    }
    if !text.contains('+') {
        return Ok(text.into());
    }
    match without_exponent(text) {
        Some(whole) => Ok(whole.into()),
        None if is_shortened(&text.to_ascii_uppercase()) => Err(Reason::Shortened),
        None => Ok(text.into()),
    }
}

fn split_address(text: &str) -> Option<(&str, &str)> {
    let at = memchr::memchr(b'@', text.as_bytes())?;
    text.get(..at).zip(text.get(at + 1..))
}

pub(crate) fn is_email(text: &str) -> bool {
    let has_parts = split_address(text).is_some_and(|(local, host)| {
        !local.is_empty()
            && host.bytes().rev().any(|byte| byte == b'.')
            && !host.starts_with('.')
            && !host.ends_with('.')
    });
    has_parts
        && text.bytes().filter(|byte| matches!(byte, b',' | b';' | b'<' | b'>' | b'@' | b'"')).count() == 1
        && (is_graphic(text) || !text.contains(|c: char| c.is_whitespace() || c.is_control()))
}

/// Removes the dots and any `+suffix` from the local part of a Gmail address, which Gmail ignores when it delivers
/// mail. Returns `None` if the rule does not change the address.
pub(crate) fn apply_gmail_rule(address: &str) -> Option<String> {
    let (local, host) = split_address(address)?;
    let is_gmail = ["gmail.com", "googlemail.com"].iter().any(|gmail| gmail.eq_ignore_ascii_case(host));
    let mailbox = local.split('+').next().filter(|_| is_gmail)?.replace('.', "");
    (mailbox != local && !mailbox.is_empty()).then(|| format!("{mailbox}@{host}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Matching;

    fn read(text: &str, kind: PersonKind) -> Result<Identifier<'_>, Reason> {
        let matching = Matching::default();
        KeyReader(JoinKey { kind, matching }).read(text)
    }

    #[test]
    fn malformed_person_identifiers_are_rejected() {
        for text in ["ann", "@ada.example", "ann@ada", "Ann <ann@ada.example>", "a@b.example;c@d.example"] {
            assert_eq!(read(text, PersonKind::Email), Err(Reason::NoEmail), "{text}");
        }
        for text in ["4,91522E+12", "1.2345678901234568e+17", "123456789012345677.0"] {
            assert_eq!(read(text, PersonKind::Id), Err(Reason::Shortened), "{text}");
        }
        assert_eq!(read("0f", PersonKind::EmailSha256), Err(Reason::NoHash));
    }

    #[test]
    fn numeric_ids_are_restored() {
        for (text, id) in [
            ("1001.0", "1001"),
            ("1e+05", "100000"),
            ("1001.5", "1001.5"),
            ("007", "007"),
            ("0", "0"),
            ("E+12", "E+12"),
            ("v.0", "v.0"),
            (".0", ".0"),
        ] {
            assert_eq!(read(text, PersonKind::Id), Ok(Identifier::Key(id.into())));
        }
    }
}
