//! Formats dates, numbers and lists for people.

use std::collections::BTreeMap;

use strict_input::amount::Amount;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::queries::privacy;

/// Formats a Unix time as `YYYY-MM-DD`.
pub fn format_date(seconds: i64) -> String {
    let date = OffsetDateTime::from_unix_timestamp(seconds).map(OffsetDateTime::date);
    date.map_or_else(|_| seconds.to_string(), |date| date.to_string())
}

/// Formats a Unix time as `YYYY-MM-DD HH:MM` in UTC.
pub fn format_minute(seconds: i64) -> String {
    let form = time::macros::format_description!("[year]-[month]-[day] [hour]:[minute]");
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&form).ok()).unwrap_or_else(|| "-".into())
}

/// Formats a number with thousands separators, such as `-10,412.5`.
pub fn format_number(number: impl ToString) -> String {
    let mut text = number.to_string();
    let start = usize::from(text.starts_with('-'));
    let mut end = text.find('.').unwrap_or(text.len());
    while end > start + 3 {
        end -= 3;
        text.insert(end, ',');
    }
    text
}

/// Joins items into an English list: `a`, `a and b`, or `a, b and c`.
pub fn format_list(parts: &[String]) -> String {
    match parts {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Formats a number with a noun that has a regular plural.
pub fn pluralise(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns the 12-character prefix of an ID, which commands accept in place of the full ID.
pub fn short(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// Returns the first `max` items, followed by "and N more" if there are others.
pub fn abridge(items: impl IntoIterator<Item = String>, max: usize) -> Vec<String> {
    let mut items = items.into_iter();
    let mut listed: Vec<String> = items.by_ref().take(max).collect();
    let more = items.count();
    listed.extend((more > 0).then(|| format!("and {more} more")));
    listed
}

/// Formats a byte count in kB, MB or GB.
#[expect(clippy::cast_precision_loss, reason = "one decimal is shown")]
pub fn format_size(bytes: u64) -> String {
    match bytes {
        0..100_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        100_000..1_000_000_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

/// Formats a budget amount from its two fields in a record.
pub(crate) fn amount(thousandths: u64, exact: Option<&str>) -> String {
    privacy::format_amount(Amount::from_record(thousandths, exact))
}

/// Formats an RFC 3339 time from a contract's terms as `YYYY-MM-DD HH:MM UTC`.
pub fn format_moment(text: &str) -> String {
    let short = text.strip_suffix(":00Z").or_else(|| text.strip_suffix('Z')).unwrap_or(text);
    short.replace('T', " ") + " UTC"
}

/// Says when the owners provided the inputs of a result, given each input's RFC 3339 time.
pub(crate) fn describe_input_dates(dates: &BTreeMap<String, String>) -> Option<String> {
    let dated: Vec<String> = dates.iter().map(|(name, date)| format!("{name} of {}", format_moment(date))).collect();
    (!dated.is_empty()).then(|| format!("Computed from {}.", format_list(&dated)))
}

/// The current time as `YYYY-MM-DD HH:MM:SS` in UTC.
pub fn format_now() -> String {
    let form = time::macros::format_description!("[year]-[month]-[day] [hour]:[minute]:[second]");
    OffsetDateTime::now_utc().format(&form).unwrap_or_default()
}

/// Formats a Unix time as RFC 3339, for machine-readable output.
pub fn format_timestamp(seconds: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| seconds.to_string())
}
