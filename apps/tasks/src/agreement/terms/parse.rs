//! Parses expiry dates, limits and budgets. `crate::agreement::terms` formats them.

use protocol::terms::{Budget, BudgetUnit, Limit, LimitedKind, Moment};
use strict_input::amount::Amount;

use crate::{
    agreement::terms::UNITS,
    error::{Result, argument},
    members::directory::MemberDirectory,
};

/// Converts a date or time to the timestamp format used in terms. A bare date means 00:00 UTC on that day.
pub fn parse_moment(text: &str) -> Result<Moment> {
    let full = match text.len() {
        10 => format!("{text}T00:00:00Z"),
        17 => text.replace('Z', ":00Z").replace(' ', "T"),
        _ => text.to_owned(),
    };
    Moment::try_from(full).map_err(|_| {
        argument!(
            "invalid date {text:?}: expected a date such as 2027-06-30, or a UTC time such as 2027-06-30T12:00:00Z"
        )
    })
}

/// Returns an error unless a contract's expiry date is valid and in the future.
pub(super) fn check_expiry(text: &str) -> Result {
    let end = parse_moment(text)?;
    let now = time::OffsetDateTime::from_unix_timestamp(client::now()).unwrap_or(time::OffsetDateTime::UNIX_EPOCH);
    if end.0 > now.unix_timestamp() {
        return Ok(());
    }
    let today = now.date();
    Err(argument!(
        "--until {text} is in the past: the contract would expire at {}, and today is {today}",
        crate::format_moment(&end.to_string())
    ))
}

/// Returns the day before a `YYYY-MM-DD` date, in the same format.
pub(super) fn day_before(date: &str) -> Option<String> {
    let date = time::Date::parse(date, time::macros::format_description!("[year]-[month]-[day]")).ok()?;
    Some(date.previous_day()?.to_string())
}

/// Parses a budget such as `privacy of vitals-2025: rho 1; warning at 80%; protects ada and birch; only approved
/// analyses`. The unit is optional, and can also follow the amount.
pub fn parse_budget(text: &str, people: &MemberDirectory) -> Result<Budget> {
    let wrong = || {
        argument!(
            "invalid budget {text:?}: expected a name and an amount with at most nine decimal places, such as \
             \"privacy of people: rho 1\". You can add \"warning at 80%\", \
             \"protects ada and birch\" or \"only approved analyses\", separated by semicolons"
        )
    };
    let mut parts = text.split(';').map(str::trim);
    let first = parts.next().and_then(|first| first.rsplit_once(':'));
    let (name, most) = first.ok_or_else(wrong)?;
    let most = most.trim();
    let rho = BudgetUnit::Rho.name();
    let in_rho = most.strip_prefix(rho).or_else(|| most.strip_suffix(rho));
    let total = Amount::parse(in_rho.unwrap_or(most).trim()).ok_or_else(wrong)?;
    let mut budget = Budget::new(name.trim(), total);
    budget.unit = in_rho.map(|_| BudgetUnit::Rho);
    for part in parts {
        let share = part.strip_prefix("warning at ").and_then(|share| share.strip_suffix('%'));
        if let Some(share) = share {
            budget.warn_at = Some(share.parse().map_err(|_| wrong())?);
        } else if let Some(owners) = part.strip_prefix("protects ") {
            let owners = owners.replace(" and ", ",");
            let owners = owners.split(',').map(|who| people.id(who.trim()));
            budget.owners = Some(owners.collect::<Result<_, _>>()?);
        } else if part == "only approved analyses" {
            budget.only_approved = true;
        } else {
            return Err(wrong());
        }
    }
    Ok(budget)
}

/// Parses a limit such as `secret KEY: 20`, `tokens: 1 an hour` or `tokens: 5 per 600 seconds`.
///
/// A secret belongs to the caller, `me`, unless it is written with an owner (`ada/KEY`) or as a full ID. Owner names
/// can contain spaces, but secret names cannot.
pub(super) fn parse_limit(text: &str, me: Option<&str>, people: &MemberDirectory) -> Result<Limit> {
    let wrong = || {
        argument!(
            "invalid limit {text:?}: expected a value such as \"secret data-key: 20\" or \"tokens: 1 an hour\". You \
             can limit secrets, tokens, certificates and signatures"
        )
    };
    let (item, amount) = text.rsplit_once(':').ok_or_else(wrong)?;
    let item = item.trim();
    let (word, name) = item.split_once(char::is_whitespace).unwrap_or((item, ""));
    let one = word.to_ascii_lowercase();
    let one = one.strip_suffix('s').unwrap_or(&one);
    let kind = LimitedKind::from_name(one).ok_or_else(wrong)?;
    let name = Some(name.trim()).filter(|name| !name.is_empty());
    let secret = name.map(|name| name.rsplit_once('/').map_or(name, |(_, secret)| secret));
    let is_name = |secret: &str| !secret.is_empty() && !secret.contains(char::is_whitespace);
    if secret.is_some_and(|secret| kind != LimitedKind::Secret || !is_name(secret)) {
        return Err(wrong());
    }
    let mut words: Vec<&str> = amount.split_whitespace().collect();
    words.retain(|word| !matches!(*word, "release" | "releases"));
    let (most, window) = words.split_first().ok_or_else(wrong)?;
    Ok(Limit {
        kind,
        most: most.parse().map_err(|_| wrong())?,
        per_seconds: window_seconds(window).ok_or_else(wrong)?,
        item: name.map(|name| secret_id(name, me, people)).transpose()?,
    })
}

/// Parses a limit's time window, such as `an hour`, into seconds. Returns `Some(None)` if `words` is empty, and `None`
/// if it is invalid.
#[expect(clippy::option_option, reason = "no window is a valid result")]
fn window_seconds(words: &[&str]) -> Option<Option<u64>> {
    let (number, unit): (u64, _) = match words {
        [] => return Some(None),
        ["a" | "an" | "per" | "every", unit] => (1, unit),
        ["per" | "every", number, unit] => (number.parse().ok()?, unit),
        _ => return None,
    };
    let unit = unit.strip_suffix('s').unwrap_or(unit);
    let (_, seconds, _) = UNITS.into_iter().find(|(name, ..)| *name == unit)?;
    number.checked_mul(seconds).map(Some)
}

fn secret_id(name: &str, me: Option<&str>, people: &MemberDirectory) -> Result<String> {
    if let Some((owner, name)) = name.rsplit_once('/') {
        return Ok(format!("{}_{name}", people.find(owner.trim())?.id));
    }
    if people.iter().any(|member| name.strip_prefix(&member.id).is_some_and(|rest| rest.starts_with('_'))) {
        return Ok(name.to_owned());
    }
    let me = me.ok_or_else(|| argument!("the owner of the secret {name:?} is unknown. Specify it as OWNER/{name}"))?;
    Ok(format!("{me}_{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{error::Exit, format_moment, testing::people};

    #[test]
    fn limits_parse_from_natural_phrases() {
        let people = people();
        let parse = |text: &str| parse_limit(text, Some("bbbb"), &people).unwrap();
        let of = |text: &str| {
            let Limit { kind, item, most, per_seconds } = parse(text);
            (kind.name().to_owned(), item.unwrap_or_default(), most, per_seconds)
        };
        assert_eq!(of("secret key: 20 releases"), ("secret".into(), "bbbb_key".into(), 20, None));
        assert_eq!(of("secret ada/key: 20").1, "aaaa1111_key");
        assert_eq!(of("secret aaaa1111_key: 20").1, "aaaa1111_key");
        assert_eq!(of("secret birch (aaaa2222)/key: 20").1, "aaaa2222_key", "names can have blanks");
        assert_eq!(of("Tokens: 1 an hour"), ("token".into(), String::new(), 1, Some(3600)));
        assert_eq!(of("tokens: 5 per 10 minutes").3, Some(600));
        for text in [
            "20",
            "secrets",
            "moons: 5",
            "token a: 5",
            "secret my key: 5",
            "secret ada/my key: 5",
            "secret ada/: 5",
            "tokens: five",
            "tokens: 5 hour",
            "tokens: 5 per",
            "tokens:",
        ] {
            let error = parse_limit(text, Some("bbbb"), &people).unwrap_err();
            assert!(error.to_string().contains("invalid limit"), "{text}");
            assert_eq!(error.exit(), Exit::Arguments, "{text}");
        }
        for (text, shown) in [
            ("signatures: 2 per 10 seconds", "2 signatures per 10 seconds"),
            ("certificates: 3 a week", "3 certificates a week"),
            ("secret ada/key: 1", "1 release of secret key of ada"),
        ] {
            assert_eq!(crate::agreement::terms::limit(&parse(text), None, people.names()).to_string(), shown);
        }
    }

    #[test]
    fn budgets_round_trip_through_display() {
        let people = people();
        for text in [
            "privacy of vitals-2025: 8",
            "rho: rho 0.5",
            "time: used: 0.5; warning at 80%; protects ada; only approved analyses",
        ] {
            let budget = parse_budget(text, &people).unwrap();
            assert_eq!(crate::agreement::terms::budget_option(&budget, people.names()), text);
        }
        for text in [
            "8",
            "privacy",
            "privacy: much",
            "privacy: rho",
            "privacy: mu 1",
            "privacy: 0.0000000001",
            "privacy: 8; for ada",
        ] {
            let error = parse_budget(text, &people).unwrap_err().to_string();
            assert!(error.contains("invalid budget"), "{error}");
        }
    }

    #[test]
    fn bare_date_means_midnight_utc() {
        assert_eq!(parse_moment("2027-06-30").unwrap().to_string(), "2027-06-30T00:00:00Z");
        assert_eq!(parse_moment("2027-06-30 12:30Z").unwrap().to_string(), "2027-06-30T12:30:00Z");
        assert_eq!(parse_moment("2027-06-30T12:30:15Z").unwrap().to_string(), "2027-06-30T12:30:15Z");
        for text in ["30.6.2027", "2027-02-30", "tomorrow", "2027-06-30T12:30:15+02:00"] {
            assert!(parse_moment(text).is_err(), "{text}");
        }
        assert_eq!(format_moment("2027-06-30T12:30:00Z"), "2027-06-30 12:30 UTC");
    }

    #[test]
    fn expiry_must_be_in_future() {
        let error = check_expiry("2020-01-01").unwrap_err().to_string();
        assert!(error.contains("would expire at 2020-01-01 00:00 UTC"), "{error}");
        check_expiry("2999-12-31").unwrap();
        assert_eq!(day_before("2027-03-01").as_deref(), Some("2027-02-28"));
    }
}
