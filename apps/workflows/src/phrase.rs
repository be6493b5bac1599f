//! Clauses in words, in which the names that parties have chosen are set apart from the words of this program.

use std::fmt;

use time::{Duration, OffsetDateTime, Time, format_description::well_known::Rfc3339};

use crate::moment;

/// Longest name in a phrase, in characters.
const MAX_NAME_CHARS: usize = 60;

/// A clause that follows "asks to", such as "remove the member birch".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Phrase(Vec<Part>);

/// A part of a [`Phrase`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// Words of this program.
    Text(String),
    /// A name that a party has chosen, or an id.
    Name(String),
}

impl Phrase {
    /// Returns the parts, for a page that sets names apart.
    #[must_use]
    pub fn parts(&self) -> &[Part] {
        &self.0
    }

    /// Returns the phrase as the beginning of a sentence.
    #[must_use]
    pub fn capitalized(mut self) -> Self {
        if let Some(Part::Text(text)) = self.0.first_mut() {
            let first: String = text.chars().take(1).flat_map(char::to_uppercase).collect();
            *text = first + text.get(1..).unwrap_or_default();
        }
        self
    }

    /// Adds words of this program.
    #[must_use]
    pub fn text(mut self, text: &str) -> Self {
        match self.0.last_mut() {
            _ if text.is_empty() => {}
            Some(Part::Text(last)) => last.push_str(text),
            _ => self.0.push(Part::Text(text.to_owned())),
        }
        self
    }

    pub(crate) fn name(mut self, name: &str) -> Self {
        let more = if name.chars().nth(MAX_NAME_CHARS).is_some() {
            "…"
        } else {
            ""
        };
        self.0.push(Part::Name(
            name.chars().take(MAX_NAME_CHARS).chain(more.chars()).collect(),
        ));
        self
    }

    /// Adds a time of a proposal. A text that is none is one of its party.
    pub(crate) fn day(self, text: &str) -> Self {
        let is_time = text
            .bytes()
            .all(|byte| byte.is_ascii_digit() || b"-:TZ".contains(&byte));
        if is_time {
            self.text(&day(text))
        } else {
            self.name(text)
        }
    }

    /// Adds the end of a contract: its last day, if that is a whole one in UTC.
    pub(crate) fn last_day(self, text: &str) -> Self {
        match last_day(text) {
            Some(day) => self.text(&day),
            None => self.day(text),
        }
    }

    /// Adds names as a list: `ada, birch and cedar`.
    #[must_use]
    pub fn names<'a>(mut self, names: impl ExactSizeIterator<Item = &'a str>) -> Self {
        let count = names.len();
        for (at, name) in names.enumerate() {
            let separator = match count - at {
                _ if at == 0 => "",
                1 => " and ",
                _ => ", ",
            };
            self = self.text(separator).name(name);
        }
        self
    }

    pub(crate) fn then(self, next: Self) -> Self {
        next.0.into_iter().fold(self, |phrase, part| match part {
            Part::Text(text) => phrase.text(&text),
            Part::Name(name) => phrase.name(&name),
        })
    }
}

impl fmt::Display for Phrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) | Part::Name(text) => f.write_str(text),
        })
    }
}

/// Formats the time in terms, as a day if it is its beginning.
fn day(text: &str) -> String {
    let date = text.strip_suffix("T00:00:00Z").and_then(|date| {
        let date = time::Date::parse(date, time::macros::format_description!("[year]-[month]-[day]")).ok()?;
        Some(format!("{} {} {}", date.day(), date.month(), date.year()))
    });
    date.unwrap_or_else(|| moment(text))
}

/// Returns the day that ends at a time, `30 June 2027` for `2027-07-01T00:00:00Z`; `None` if that is not the end of one in UTC.
pub(crate) fn last_day(end: &str) -> Option<String> {
    let end = OffsetDateTime::parse(end, &Rfc3339).ok()?;
    if end.time() != Time::MIDNIGHT || !end.offset().is_utc() {
        return None;
    }
    let last = end.checked_sub(Duration::DAY)?.date();
    Some(format!("{} {} {}", last.day(), last.month(), last.year()))
}
