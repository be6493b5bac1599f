//! The shape of a column's IDs, such as `HH-099999`, by which owners find out that their keys cannot match (D248).

use std::{collections::BTreeMap, hash::BuildHasher as _, str::FromStr};

use foldhash::quality::FixedState;
use itertools::Itertools as _;

use crate::{MIN_PEOPLE, values::is_digits};

/// Number of distinct IDs from which a shape is derived.
const SAMPLE_SIZE: usize = 2000;
/// The share of the IDs that must have a shape.
const MIN_PERCENT: usize = 90;
/// The share from which the other IDs raise no question.
const WHOLE_PERCENT: usize = 99;
const MAX_CHARS: usize = 80;
/// Ends a shape whose numbers can be longer.
const OPEN_END: &str = "...";
const ANY: &str = "any";

/// What nearly all IDs of a column have in common. `9` is a digit, `0` starts a number that is padded with zeros, and
/// `A` and `a` are letters or digits. A prefix that the IDs share appears as it is.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{text}")]
pub struct KeyShape {
    text: String,
    /// Whether enough IDs lack the shape to change a figure. Only their owner knows this.
    pub(crate) is_partial: bool,
}

impl FromStr for KeyShape {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:# ".contains(&byte);
        let is_valid = (1..=MAX_CHARS).contains(&text.len()) && text.bytes().all(is_allowed);
        is_valid.then(|| Self::new(text)).ok_or(())
    }
}

impl KeyShape {
    fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_partial: false }
    }

    /// Returns the value for IDs that have no common shape, which is never shared. As an answer, it accepts any IDs.
    pub(crate) fn any() -> Self {
        Self::new(ANY)
    }

    pub(crate) fn is_any(&self) -> bool {
        self.text == ANY
    }

    /// Returns whether IDs of the two shapes can be written alike.
    pub fn agrees(&self, other: &Self) -> bool {
        let [short, long] = if self.pattern().len() <= other.pattern().len() { [self, other] } else { [other, self] };
        let is_alike = |(own, theirs): (u8, u8)| {
            let covers = |class: u8, byte: u8| match class {
                b'A' => byte.is_ascii_uppercase() || byte.is_ascii_digit(),
                b'a' => byte.is_ascii_lowercase() || byte.is_ascii_digit(),
                _ => class == byte || (class.is_ascii_digit() && byte.is_ascii_digit()),
            };
            covers(own, theirs) || covers(theirs, own)
        };
        // A letter before a number is no digit.
        let has_same_parts = short.prefix().zip(long.prefix()).is_none_or(|(own, theirs)| own.len() == theirs.len());
        // A table of early customers has only short numbers, which are too rare in a large one to show in its shape.
        let rest = long.pattern().get(short.pattern().len()..).unwrap_or_default();
        let can_grow = (short.is_open() || long.is_open()) && !long.is_padded() && is_digits(rest);
        has_same_parts
            && (rest.is_empty() || can_grow)
            && short.pattern().bytes().zip(long.pattern().bytes()).all(is_alike)
    }

    /// Returns the text before the number, if the IDs have that form.
    pub(crate) fn prefix(&self) -> Option<&str> {
        split_number(self.pattern()).map(|(prefix, _)| prefix)
    }

    /// Returns the shape of the numbers without the prefix, with and without their leading zeros.
    pub(crate) fn numbers(&self) -> Option<[Self; 2]> {
        let padded = Self::new(self.text.strip_prefix(self.prefix()?)?);
        let bare = if self.is_padded() { Self::new(format!("9{OPEN_END}")) } else { padded.clone() };
        Some([padded, bare])
    }

    fn is_padded(&self) -> bool {
        split_number(self.pattern()).is_some_and(|(_, digits)| digits.starts_with('0'))
    }

    fn is_open(&self) -> bool {
        self.text.ends_with(OPEN_END)
    }

    fn pattern(&self) -> &str {
        self.text.strip_suffix(OPEN_END).unwrap_or(&self.text)
    }
}

/// Splits an ID such as `HH-0105`, which has digits only at its end.
fn split_number(id: &str) -> Option<(&str, &str)> {
    Some(id.split_at(id.find(|c: char| c.is_ascii_digit())?)).filter(|(_, digits)| is_digits(digits))
}

/// Removes `prefix`, in any letter case, from an ID in which a number follows it.
pub(crate) fn without_prefix<'a>(id: &'a str, prefix: &str) -> &'a str {
    let found = split_number(id).filter(|(own, _)| own.trim_end().eq_ignore_ascii_case(prefix));
    found.map_or(id, |(_, digits)| digits)
}

/// A sample of a column's distinct IDs that depends neither on their order nor on how often they occur.
#[derive(Debug, Default)]
pub(crate) struct ShapeCensus {
    /// The IDs with the smallest hashes.
    sample: BTreeMap<u64, String>,
    /// The largest of those hashes, once the sample is full.
    limit: Option<u64>,
}

impl ShapeCensus {
    pub(crate) fn add(&mut self, id: &str) {
        let hash = FixedState::default().hash_one(id);
        if self.limit.is_none_or(|limit| hash < limit) {
            self.sample.entry(hash).or_insert_with(|| id.chars().take(MAX_CHARS + 1).collect());
            if self.sample.len() > SAMPLE_SIZE {
                self.limit = self.sample.pop_last().map(|(hash, _)| hash);
            }
        }
    }

    /// Returns `None` if the IDs are so few that a shape would reveal them. `stored` returns an ID as it is compared.
    pub(crate) fn shape(&self, stored: fn(&str) -> &str) -> Option<KeyShape> {
        let ids: Vec<&str> = self.sample.values().map(|id| stored(id)).collect();
        let shape_of = |percent| numbered_shape(&ids, percent).or_else(|| fixed_shape(&ids, percent))?.parse().ok();
        let shape = shape_of(MIN_PERCENT).unwrap_or_else(KeyShape::any);
        (ids.len() >= MIN_PEOPLE)
            .then(|| KeyShape { is_partial: shape_of(WHOLE_PERCENT).as_ref() != Some(&shape), ..shape })
    }
}

/// Returns the key that this `percent` of the `ids` have, and those IDs.
fn majority<'a>(
    ids: &[&'a str],
    percent: usize,
    key: impl Fn(&str) -> Option<String>,
) -> Option<(String, Vec<&'a str>)> {
    let groups = ids.iter().filter_map(|id| Some((key(id)?, *id))).into_group_map();
    groups.into_iter().find(|(_, group)| group.len() * 100 >= ids.len() * percent)
}

fn class(character: char) -> char {
    match character {
        '0'..='9' => '9',
        'A'..='Z' => 'A',
        'a'..='z' => 'a',
        other => other,
    }
}

fn numbered_shape(ids: &[&str], percent: usize) -> Option<String> {
    let (prefix, ids) = majority(ids, percent, |id| Some(split_number(id)?.0.to_owned()))
        .or_else(|| majority(ids, percent, |id| Some(split_number(id)?.0.chars().map(class).collect())))?;
    let numbers = ids.iter().filter_map(|id| id.get(prefix.len()..));
    // The shortest and the longest percent can be test entries or mistakes.
    let lengths = numbers.clone().map(str::len).sorted().collect_vec();
    let outliers = (ids.len() / 100).max(2);
    let least = *lengths.get(outliers)?;
    let most = *lengths.iter().nth_back(outliers)?;
    let with_zeros = numbers.filter(|number| number.len() > 1 && number.starts_with('0')).collect_vec();
    let padded = with_zeros.iter().filter(|number| number.len() == least).count();
    let first = if padded > outliers && padded * 2 > with_zeros.len() { '0' } else { '9' };
    Some(format!("{prefix}{first}{}{}", "9".repeat(least - 1), if most > least { OPEN_END } else { "" }))
}

fn fixed_shape(ids: &[&str], percent: usize) -> Option<String> {
    let (layout, ids) = majority(ids, percent, |id| Some(id.replace(|c: char| c.is_ascii_alphanumeric(), "9")))?;
    let class_at = |(at, sign): (usize, char)| {
        let is_common = |is_in_class: fn(&u8) -> bool| {
            let others = ids.iter().filter(|id| !id.as_bytes().get(at).is_some_and(is_in_class)).count();
            others * 100 < ids.len() * MIN_PERCENT
        };
        match sign {
            '9' if is_common(u8::is_ascii_uppercase) => 'A',
            '9' if is_common(u8::is_ascii_alphabetic) => 'a',
            _ => sign,
        }
    };
    Some(layout.char_indices().map(class_at).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(ids: impl Iterator<Item = String>) -> Option<String> {
        let mut census = ShapeCensus::default();
        ids.for_each(|id| census.add(&id));
        assert!(census.sample.len() <= SAMPLE_SIZE);
        census.shape(|id| id).map(|shape| shape.to_string())
    }

    #[test]
    fn shape_shows_what_nearly_all_ids_share() {
        type Id = fn(u64) -> String;
        let cases: [(Id, _); 9] = [
            (|n| format!("HH-{n:06}"), Some("HH-099999")),
            (|n| n.to_string(), Some("99...")),
            (|n| format!("{}", 100_000 + n), Some("999999")),
            (|n| if n == 7 { "test".into() } else { format!("{n:05}") }, Some("09999")),
            (|n| format!("{}-{}", ["CA", "NY"][n as usize % 2], 100_000 + n), Some("AA-999999")),
            (|n| format!("{:04x}-{n:05}", n * 7919 % 65536), Some("aaaa-99999")),
            (|n| format!("p{n}@ada.example"), Some("any")),
            (|n| format!("{}{n}", ["", "HH-"][n as usize % 2]), Some("any")),
            (|n| if n == 7 { "123-45-678X".into() } else { format!("123-45-{n:04}") }, Some("999-99-9999")),
        ];
        for (id, expected) in cases {
            assert_eq!(shape((1..=5000).map(id)).as_deref(), expected);
            assert_eq!(shape((1..=5000).rev().chain(1..9).map(id)).as_deref(), expected);
        }
    }

    #[test]
    fn few_ids_have_no_shape_however_many_rows_they_have() {
        assert_eq!(shape((0..1000).map(|row| format!("smith{}", row % 19))), None);
    }

    #[test]
    fn one_id_does_not_change_a_shape() {
        for odd in ["7", "012345", "123456789"] {
            let ids = (100_000..100_050).map(|id| id.to_string()).chain([odd.to_owned()]);
            assert_eq!(shape(ids).as_deref(), Some("999999"));
        }
    }

    #[test]
    fn shapes_agree_only_if_their_ids_can_be_equal() {
        for (own, other, agrees) in [
            ("HH-099999", "HH-999999", true),
            ("HH-999999", "AA-999999", true),
            ("9...", "99999...", true),
            ("999", "99999...", true),
            ("09999", "99999...", true),
            ("aaaa-9aaa", "aaaa-aaaa", true),
            ("HH-099999", "999...", false),
            ("HH-999999", "CU-999999", false),
            ("HH-999999", "hh-999999", false),
            ("A9999", "99999", false),
            ("09999", "9999...", false),
            ("09999", "0999999", false),
            ("99999", "999999999", false),
            ("999-99-9999", "9...", false),
            ("aaaa-aaaa", "AAAA-AAAA", false),
        ] {
            let [own, other] = [own, other].map(|text| text.parse::<KeyShape>().unwrap());
            assert_eq!([own.agrees(&other), other.agrees(&own)], [agrees; 2], "{own} {other}");
        }
    }

    #[test]
    fn prefix_is_removed_only_before_a_number() {
        let ids = ["HH-07", "hh-7", "HH-", "HH-7a", "XHH-7", "7"];
        assert_eq!(ids.map(|id| without_prefix(id, "HH-")), ["07", "7", "HH-", "HH-7a", "XHH-7", "7"]);
    }
}
