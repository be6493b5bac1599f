//! Matches audit log entries against a search, in the words of both the page and the file.

use jiff::{Timestamp, ZonedDateTime, fmt::strtime, tz::TimeZone};

use super::AuditEntry;

/// The terms that an entry must all contain.
#[derive(Debug)]
pub(super) struct Search {
    /// Lower-case terms. A date is one term with a leading space, so that `5 January` does not match `15 January`.
    terms: Vec<String>,
    /// The time zone in which pages display times.
    zone: TimeZone,
}

impl Search {
    pub(super) fn new(text: &str, now: &ZonedDateTime) -> Self {
        let text = text.to_lowercase();
        let mut words = text.split(|c: char| c.is_whitespace() || c == ',').filter(|word| !word.is_empty()).peekable();
        let mut terms = Vec::new();
        while let Some(word) = words.next() {
            let date = word.parse::<u8>().ok().and_then(|day| {
                let month = words.next_if(|month| strtime::parse("%B", month).is_ok())?;
                Some(format!(" {day} {month}"))
            });
            terms.push(match date {
                Some(date) => date,
                None if word == "today" => now.strftime(" %-d %B %Y").to_string().to_lowercase(),
                None => word.to_owned(),
            });
        }
        Self { terms, zone: now.time_zone().clone() }
    }

    pub(super) fn matches(&self, entry: &AuditEntry) -> bool {
        self.terms.is_empty() || {
            let text = self.text_of(entry);
            self.terms.iter().all(|term| text.contains(term))
        }
    }

    fn text_of(&self, entry: &AuditEntry) -> String {
        let local = entry.time.parse::<Timestamp>().ok().map(|at| at.to_zoned_datetime(self.zone.clone()));
        let derived = [
            local.map(|at| at.strftime("%-d %B %Y %H:%M").to_string()),
            serde_json::to_string(&entry.event).ok(),
            entry.act.map(|act| format!("{act:?}")),
            entry.subject(),
        ];
        let people = entry.person.iter().chain(&entry.asked_by).flat_map(|who| [&who.name, &who.id]);
        let stored = [&entry.request, &entry.form, &entry.choice, &entry.note];
        let texts = derived.iter().chain(stored).flatten().chain(people).chain(&entry.transactions);
        let texts: Vec<&str> = texts.map(String::as_str).collect();
        format!("{} {} {}", entry.time, entry.event.description(), texts.join(" ")).to_lowercase()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit_log::AuditEvent;

    #[test]
    fn search_finds_event_names_and_dates_as_pages_show_them() {
        let now: Timestamp = "2027-01-15T12:00:00Z".parse().unwrap();
        let now = now.to_zoned_datetime(TimeZone::fixed(jiff::tz::offset(1)));
        let entries = [("2027-01-04T23:30:00Z", AuditEvent::Removed), ("2027-01-15T09:05:00Z", AuditEvent::SignedIn)]
            .map(|(time, event)| AuditEntry { time: time.into(), ..AuditEntry::new(event, None) });
        for (text, expected) in [
            ("removed", [true, false]),
            ("lost access", [true, false]),
            ("signed-in", [false, true]),
            ("5 January", [true, false]),
            ("05 january 2027", [true, false]),
            ("5 January, 00:30", [true, false]),
            ("5 January signed", [false, false]),
            ("4 January", [false, false]),
            ("January", [true, true]),
            ("today", [false, true]),
            ("2027-01-04", [true, false]),
        ] {
            let search = Search::new(text, &now);
            assert_eq!(entries.each_ref().map(|entry| search.matches(entry)), expected, "{text}");
        }
    }
}
