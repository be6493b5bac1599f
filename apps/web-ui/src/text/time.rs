//! Formats times for display in the local time zone. Printed pages use UTC and include the year, so that all parties
//! read the same text.

use std::borrow::Borrow;

use askama::filters::Safe;
use jiff::{Timestamp, ZonedDateTime, civil::Date, tz::TimeZone};

/// Formats a Unix timestamp as, for example, `today, 09:41`, `12 January, 16:20` or `3 March 2026, 10:12`.
pub fn moment(seconds: impl Borrow<i64>) -> Safe<String> {
    with_print_form(*seconds.borrow(), brief_moment)
}

/// Formats a time like [`moment`] after a comma, to follow a name or a state. The result is empty for an unknown time.
pub(crate) fn moment_suffix(seconds: impl Borrow<Option<i64>>) -> Safe<String> {
    let seconds: Option<i64> = *seconds.borrow();
    Safe(seconds.map(|seconds| format!(", {}", moment(seconds).0)).unwrap_or_default())
}

/// Formats a Unix timestamp as a date, such as `12 January` or `3 March 2026`.
pub(crate) fn day(seconds: impl Borrow<i64>) -> Safe<String> {
    with_print_form(*seconds.borrow(), date)
}

/// Formats a time like [`moment`], but without markup, for use in a drop-down option.
pub(crate) fn plain(seconds: impl Borrow<i64>) -> String {
    let seconds = *seconds.borrow();
    local(seconds).map_or_else(|| seconds.to_string(), |at| brief_moment(&at, &ZonedDateTime::now()))
}

/// Formats the time of day, including seconds.
pub(crate) fn clock(seconds: impl Borrow<i64>) -> Safe<String> {
    with_print_form(*seconds.borrow(), |at, _| at.strftime("%H:%M:%S").to_string())
}

/// Formats a contract's end, identically for all parties. An end at midnight UTC is shown as the contract's last day
/// (`30 June 2027`). Any other end includes the time (`30 June 2027, 12:00 UTC`).
pub(crate) fn last_day(seconds: impl Borrow<i64>) -> Safe<String> {
    let seconds = *seconds.borrow();
    time(seconds, &last_day_plain(seconds))
}

/// Like [`last_day`], but without markup.
pub(crate) fn last_day_plain(seconds: impl Borrow<i64>) -> String {
    let seconds = *seconds.borrow();
    match whole_day_before(seconds) {
        Some(day) => day.strftime("%-d %B %Y").to_string(),
        None => in_full(seconds),
    }
}

/// Returns the UTC day that ends at the given time, or `None` if the time is not midnight UTC.
pub(crate) fn whole_day_before(seconds: i64) -> Option<Date> {
    let at = Timestamp::from_second(seconds).ok()?.to_zoned_datetime(TimeZone::UTC);
    let is_midnight = at.time() == jiff::civil::Time::midnight();
    is_midnight.then(|| at.date().yesterday().ok()).flatten()
}

/// Formats a time in UTC with its year, such as `1 July 2027, 00:00 UTC`.
pub(crate) fn in_full(seconds: impl Borrow<i64>) -> String {
    let seconds = *seconds.borrow();
    let at = Timestamp::from_second(seconds).map(|at| at.to_zoned_datetime(TimeZone::UTC));
    at.map_or_else(|_| seconds.to_string(), |at| at.strftime("%-d %B %Y, %H:%M UTC").to_string())
}

/// Renders a `<time>` element in the [`in_full`] format, for times that must read the same for all parties.
pub(crate) fn for_all(seconds: impl Borrow<i64>) -> Safe<String> {
    let seconds = *seconds.borrow();
    time(seconds, &in_full(seconds))
}

/// Returns the name of the time zone in which the web UI displays times.
pub(crate) fn zone() -> String {
    let zone = TimeZone::system();
    let name = zone.iana_name().map(|name| name.trim_start_matches("Etc/").to_owned());
    name.unwrap_or_else(|| ZonedDateTime::now().strftime("UTC%:z").to_string())
}

/// Parses a timestamp in the service's format, such as `2027-06-30T00:00:00Z`, into seconds since the Unix epoch.
pub(crate) fn parse(text: &str) -> Option<i64> {
    text.parse::<Timestamp>().ok().map(Timestamp::as_second)
}

fn brief_moment(at: &ZonedDateTime, now: &ZonedDateTime) -> String {
    let clock = at.strftime("%H:%M");
    if at.date() == now.date() { format!("today, {clock}") } else { format!("{}, {clock}", date(at, now)) }
}

fn date(at: &ZonedDateTime, now: &ZonedDateTime) -> String {
    at.strftime(if at.year() == now.year() { "%-d %B" } else { "%-d %B %Y" }).to_string()
}

fn local(seconds: i64) -> Option<ZonedDateTime> {
    let at = Timestamp::from_second(seconds).ok()?;
    Some(at.to_zoned_datetime(TimeZone::system()))
}

/// Renders a time in two forms: brief for the screen, and in full for print.
fn with_print_form(seconds: i64, brief: impl FnOnce(&ZonedDateTime, &ZonedDateTime) -> String) -> Safe<String> {
    let Some(at) = local(seconds) else {
        return Safe(seconds.to_string());
    };
    let brief = time(seconds, &brief(&at, &ZonedDateTime::now())).0;
    Safe(format!(r#"{brief}<span class="paper">{}</span>"#, in_full(seconds)))
}

fn time(seconds: i64, text: &str) -> Safe<String> {
    let Ok(at) = Timestamp::from_second(seconds) else {
        return Safe(seconds.to_string());
    };
    Safe(format!(r#"<time datetime="{at}">{text}</time>"#))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_elements_carry_exact_timestamp() {
        let this = Timestamp::now().as_second();
        let old = 1_700_000_000;
        assert!(moment(this).0.contains(">today, "), "{}", moment(this).0);
        assert!(day(old).0.starts_with(r#"<time datetime="2023-11-14T22:13:20Z">1"#), "{}", day(old).0);
        let paper = r#" November 2023</time><span class="paper">14 November 2023, 22:13 UTC</span>"#;
        assert!(day(old).0.ends_with(paper), "{}", day(old).0);
        assert!(plain(old).contains(" November 2023, ") && !plain(old).contains('<'), "{}", plain(old));
        assert_eq!(parse("2023-11-14T22:13:20Z"), Some(old));
        assert_eq!(parse("yesterday"), None);
        assert_eq!(moment(i64::MAX).0, i64::MAX.to_string());
    }

    #[test]
    fn contract_end_is_formatted_in_utc() {
        let end = |text: &str| last_day(parse(text).unwrap()).0;
        assert_eq!(end("2027-07-01T00:00:00Z"), r#"<time datetime="2027-07-01T00:00:00Z">30 June 2027</time>"#);
        assert!(end("2027-06-30T12:00:00Z").contains(">30 June 2027, 12:00 UTC<"));
    }
}
