//! Key release limits (`limits`). Each key release is counted in the same transaction that performs it.

use handler::{ApiError, Result};
use kv::Tx;
use protocol::codes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{
    CONTRACT_TERMS, EffectiveTerms, Limit, Lineage, Moment, dates::latest_signed, effective_parties, has_recent_record,
    in_force_with, moment_from_clock, time_under,
};
use crate::{
    attested::{hold::is_countersigned, matching::NEXT_POLICIES},
    format_level::has_level,
    idempotency::{Effect, Slot},
    records::{self, RELEASES, USAGE},
    uptime::{Instant, LEVEL, MAX_SKEW, Uptime},
};

/// The percentage of a limit that must be used before the parties are warned.
const WARNING_PERCENT: u64 = 80;

/// Minimum number of key releases per window for a rate limit to trigger warnings. Smaller limits, such as one token
/// per hour, are expected to be used up.
const MIN_RATE_LIMIT_FOR_WARNING: u64 = 5;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CountedRelease {
    /// The time at which the terms were evaluated, as returned by [`evaluation_time`].
    pub(crate) judged_at: Option<Moment>,
    /// Whether any limit applies to the key release.
    pub(crate) is_limited: bool,
    /// Whether the key release was already counted for a previous attempt of the same request.
    pub(crate) is_repeat: bool,
}

/// The stored form of [`LimitUsage`]. Only a limit with `perSeconds` has fields other than `total`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredUsage {
    total: u64,
    since: Option<i64>,
    #[serde(default)]
    window: u64,
    #[serde(default)]
    in_window: u64,
    allowance: Option<Allowance>,
}

/// Caps a rate limit over all windows, because the host can end a window early. It starts at a date that a party has
/// signed, and extends to the contract's end, or only to the request's date if countersigners check that date.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Allowance {
    from: i64,
    used: u64,
    #[serde(skip)]
    most: u64,
}

/// The key releases counted so far against one limit.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct LimitUsage {
    /// Number of key releases across all windows.
    total: u64,
    /// The start of the rate limit's current time window. In records from older versions of cgs, this is the start of
    /// the first window, from which all windows are numbered.
    since: Option<Instant>,
    /// The index of the current window, counted from [`Self::since`].
    window: u64,
    /// Number of key releases in the current window.
    in_window: u64,
    allowance: Option<Allowance>,
}

/// Returns the time at which a key release is evaluated, which goes into its record. Returns `None` if nothing depends
/// on the time, because the contract has neither terms nor a scheduled policy replacement.
pub(crate) fn evaluation_time(tx: &mut Tx, lineage: &Lineage, clock: u64) -> Result<Option<Moment>> {
    let is_judged = [CONTRACT_TERMS, NEXT_POLICIES].into_iter().any(|table| tx.has(table, &lineage.contract));
    if is_judged { time_under(tx, &lineage.in_force.terms, clock).map(Some) } else { Ok(None) }
}

/// Counts a key release against every matching limit, unless a previous attempt of the same request was already
/// counted. `item` is the released item's kind and ID. `request` is the request digest in the key release record, if
/// the request has an ID. `clock` is the node's clock, in milliseconds since the Unix epoch.
///
/// # Errors
/// 403 `LimitReached`, identifying the limit; 500 if a record is invalid.
pub(crate) fn charge(
    tx: &mut Tx,
    lineage: &Lineage,
    item: (&str, &str),
    request: Option<&str>,
    (clock, uptime): (u64, Option<Uptime>),
) -> Result<CountedRelease> {
    let Some(date) = evaluation_time(tx, lineage, clock)? else {
        return Ok(CountedRelease::default());
    };
    let now = Instant { date, uptime };
    let contract = lineage.contract.as_str();
    let terms = &lineage.in_force.terms;
    let is_limited = is_limited(lineage, item);
    let charge = CountedRelease { judged_at: Some(date), is_limited, is_repeat: false };
    let request = request.filter(|_| is_limited);
    let slot = request.map(|request| Slot::find(tx, Effect::Release, contract, request, &now)).transpose()?;
    if let Some(Slot { earlier: Some(_), .. }) = slot {
        return Ok(CountedRelease { is_repeat: true, ..charge });
    }
    for (at, limit) in terms.limits.iter().enumerate().filter(|(_, limit)| counts(limit, item)) {
        let spent = LimitUsage::current(tx, lineage, limit, &now)?;
        if spent.left(limit, terms.valid_until) == 0 {
            return Err(limit_reached(contract, at, limit));
        }
        let allowance = spent.allowance.map(|allowance| Allowance { used: allowance.used + 1, ..allowance });
        let spent = LimitUsage { total: spent.total + 1, in_window: spent.in_window + 1, allowance, ..spent };
        USAGE.put(tx, &limit_key(contract, limit), &spent.record(limit));
    }
    if let Some(slot) = slot {
        slot.remember(tx);
    }
    Ok(charge)
}

/// Refuses even a repeated request with 403 `LimitReached` while releases that were counted at a later date exceed an
/// [`Allowance`]. The countersigners would otherwise never see that date.
pub(crate) fn check_allowance(tx: &mut Tx, lineage: &Lineage, item: (&str, &str), clock: u64) -> Result {
    let (contract, terms) = (&lineage.contract, &lineage.in_force.terms);
    for (at, limit) in terms.limits.iter().enumerate().filter(|(_, limit)| counts(limit, item)) {
        let now = Instant { date: time_under(tx, terms, clock)?, uptime: None };
        let allowance = LimitUsage::current(tx, lineage, limit, &now)?.allowance;
        if allowance.is_some_and(|allowance| allowance.used > allowance.most) {
            return Err(limit_reached(contract, at, limit));
        }
    }
    Ok(())
}

/// Returns whether any limit applies to releases of `item`, which is given by its kind and ID.
pub(crate) fn is_limited(lineage: &Lineage, item: (&str, &str)) -> bool {
    lineage.in_force.terms.limits.iter().any(|limit| counts(limit, item))
}

/// Returns how many more key releases each limit currently allows, in the order of the terms.
pub(crate) fn remaining_releases(
    tx: &mut Tx,
    contract: &str,
    in_force: &EffectiveTerms,
    now: &Instant,
) -> Result<Vec<u64>> {
    let lineage = Lineage::read(tx, contract)?;
    let mut left = Vec::new();
    for limit in &in_force.terms.limits {
        let spent = LimitUsage::current(tx, &lineage, limit, now)?;
        left.push(spent.left(limit, in_force.terms.valid_until));
    }
    Ok(left)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LowLimit {
    pub(crate) contract: String,
    pub(crate) limit: Limit,
    /// Number of key releases that the limit still allows.
    pub(crate) left: u64,
}

/// Returns the nearly exhausted limits in the contracts to which a member is a party. Contracts that have ended or have
/// released nothing recently are omitted. `clock` is the node's clock, in milliseconds since the Unix epoch.
pub(crate) fn low(tx: &mut Tx, member: &str, clock: u64) -> Result<Vec<LowLimit>> {
    let now = moment_from_clock(clock);
    let mut low = Vec::new();
    for (contract, in_force) in in_force_with(tx, "limits", now) {
        low.extend(low_limits_for_contract(tx, &contract, &in_force, member, now).unwrap_or_default());
    }
    Ok(low)
}

/// Returns one contract's nearly exhausted limits. See [`low`].
fn low_limits_for_contract(
    tx: &mut Tx,
    contract: &str,
    in_force: &EffectiveTerms,
    member: &str,
    now: Moment,
) -> Result<Vec<LowLimit>> {
    let is_asked = effective_parties(tx, &in_force.terms)?.iter().any(|party| party == member);
    if !is_asked || !has_recent_record(tx, RELEASES, contract, now)? {
        return Ok(Vec::new());
    }
    let now = Instant { date: now, uptime: None };
    let left = remaining_releases(tx, contract, in_force, &now)?;
    let limits = in_force.terms.limits.iter().zip(left);
    let low = limits.filter(|(limit, left)| is_low(limit, *left));
    let describe =
        |(limit, left): (&Limit, u64)| LowLimit { contract: contract.to_owned(), limit: limit.clone(), left };
    Ok(low.map(describe).collect())
}

/// Returns the table key for a limit's counter. The second part of the key is the limit's identity as JSON, so keys
/// cannot collide.
fn limit_key(contract: &str, limit: &Limit) -> Vec<u8> {
    let (kind, item, seconds) = limit.identity();
    records::composite_key(contract, &json!([kind.name(), item, seconds]).to_string())
}

fn limit_reached(contract: &str, at: usize, limit: &Limit) -> ApiError {
    let Limit { kind, item, most, per_seconds } = limit;
    let item = item.as_ref().map(|item| format!(" for '{item}'")).unwrap_or_default();
    let window = per_seconds.map(|seconds| format!(" per {seconds} seconds")).unwrap_or_default();
    let message = format!(
        "Contract '{contract}' has reached its limit of {most} {} releases{item}{window} (terms.limits[{at}]). \
         Raising the limit requires the approval of all parties.",
        kind.name()
    );
    ApiError::forbidden(codes::LIMIT_REACHED, message)
}

/// Returns whether this limit applies to releases of the given item.
fn counts(limit: &Limit, (kind, id): (&str, &str)) -> bool {
    limit.kind.name() == kind && limit.item.as_ref().is_none_or(|item| item == id)
}

/// Returns whether enough of the limit is used that the parties should be warned.
fn is_low(limit: &Limit, left: u64) -> bool {
    let used = limit.most.saturating_sub(left);
    let is_regular = limit.per_seconds.is_some() && limit.most < MIN_RATE_LIMIT_FOR_WARNING;
    !is_regular && used > 0 && used.saturating_mul(100) >= limit.most.saturating_mul(WARNING_PERCENT)
}

/// Returns how many key releases a rate limit allows in the windows between two Unix times.
fn accrued(limit: &Limit, from: i64, end: i64) -> u64 {
    let span = u64::try_from(end.saturating_sub(from)).unwrap_or_default();
    limit.most.saturating_mul(span.div_ceil(limit.per_seconds.unwrap_or_default().max(1)).max(1))
}

impl LimitUsage {
    fn current(tx: &mut Tx, lineage: &Lineage, limit: &Limit, now: &Instant) -> Result<Self> {
        let contract = lineage.contract.as_str();
        let terms = &lineage.in_force.terms;
        let mut usage = Self::latest(tx, lineage, limit)?;
        if limit.per_seconds.is_some() && has_level(tx, LEVEL) {
            let signed = latest_signed(tx, terms)?.unwrap_or(now.date).0;
            // A party can correct a wrong date.
            let (from, used) = usage.allowance.map_or((signed, 0), |stored| (stored.from.min(signed), stored.used));
            let end = if is_countersigned(tx, contract)? { Some(Moment(now.date.0 + 1)) } else { terms.valid_until };
            let most = end.map_or(u64::MAX, |end| accrued(limit, from, end.0));
            usage.allowance = Some(Allowance { from, used, most });
        }
        Ok(usage.at(limit, now))
    }

    /// Reads a limit's usage in the latest version of the contract that has counted a release against it. Below format
    /// level 9, each version counts from zero.
    fn latest(tx: &mut Tx, lineage: &Lineage, limit: &Limit) -> Result<Self> {
        let own = limit_key(&lineage.contract, limit);
        if !USAGE.has(tx, &own) && has_level(tx, protocol::LEVEL_9) {
            let mut earlier = lineage.replaced.iter().map(|(contract, _)| limit_key(contract, limit));
            if let Some(key) = earlier.find(|key| USAGE.has(tx, key)) {
                // An allowance accrues at one version's rate, so only the total and the current window carry over.
                return Ok(Self { allowance: None, ..Self::read(tx, &key)? });
            }
        }
        Self::read(tx, &own)
    }

    /// Reads a limit's usage. An invalid record is an error, because counting from zero would restore the allowance.
    fn read(tx: &mut Tx, key: &[u8]) -> Result<Self> {
        let Some(record) = USAGE.get(tx, key)? else {
            return Ok(Self::default());
        };
        let stored = StoredUsage::deserialize(&record).map_err(|why| USAGE.invalid(why))?;
        Ok(Self {
            total: stored.total,
            since: stored.since.map(|since| Instant::from_record(Moment(since), &record)),
            window: stored.window,
            in_window: stored.in_window,
            allowance: stored.allowance,
        })
    }

    /// Returns the usage as of `now`, starting a new window if the current window has ended.
    fn at(self, limit: &Limit, now: &Instant) -> Self {
        let Some(seconds) = limit.per_seconds else { return self };
        let seconds = i64::try_from(seconds.max(1)).unwrap_or(i64::MAX);
        if now.uptime.is_none() {
            return self.at_date(seconds, now);
        }
        let is_current = self.window_start(seconds).is_some_and(|begin| match now.seconds_since(&begin) {
            Some(passed) => passed < seconds,
            // A window that was opened at a wrong date must not last until that date.
            None => self.allowance.is_some() && now.is_within(MAX_SKEW.into(), &begin),
        });
        let is_counted_so = self.since.as_ref().is_some_and(|since| since.uptime.is_some());
        if is_current && is_counted_so {
            return self;
        }
        Self { since: Some(now.clone()), window: 0, in_window: if is_current { self.in_window } else { 0 }, ..self }
    }

    fn window_start(&self, seconds: i64) -> Option<Instant> {
        let since = self.since.clone()?;
        let earlier = i64::try_from(self.window).unwrap_or(i64::MAX).saturating_mul(seconds);
        Some(Instant { date: Moment(since.date.0.saturating_add(earlier)), ..since })
    }

    /// Like [`Self::at`], but uses only the date and not the uptime. This is needed to audit ledgers from older
    /// versions of cgs.
    fn at_date(self, seconds: i64, now: &Instant) -> Self {
        let since = self.since.unwrap_or_else(|| now.clone());
        let passed = now.date.0.saturating_sub(since.date.0);
        let window = u64::try_from(passed / seconds).unwrap_or_default();
        let in_window = if window == self.window { self.in_window } else { 0 };
        Self { since: Some(since), window, in_window, ..self }
    }

    /// Returns how many more key releases `limit` allows. Records without an uptime, which older versions of cgs wrote,
    /// are capped from their first window to the contract's expiry, `end`.
    fn left(&self, limit: &Limit, end: Option<Moment>) -> u64 {
        if limit.per_seconds.is_none() {
            return limit.most.saturating_sub(self.total);
        }
        let overall = match (self.allowance, &self.since, end) {
            (Some(allowance), ..) => allowance.most.saturating_sub(allowance.used),
            (None, Some(since), Some(end)) if since.uptime.is_none() => {
                accrued(limit, since.date.0, end.0).saturating_sub(self.total)
            }
            _ => u64::MAX,
        };
        limit.most.saturating_sub(self.in_window).min(overall)
    }

    fn record(&self, limit: &Limit) -> Value {
        let mut record = Map::from_iter([("total".to_owned(), self.total.into())]);
        if limit.per_seconds.is_some() {
            let since = self.since.as_ref();
            record.extend(since.map(|since| ("since".to_owned(), since.date.0.into())));
            record.insert("window".into(), self.window.into());
            record.insert("inWindow".into(), self.in_window.into());
            if let Some(since) = since {
                since.add_uptime_to(&mut record);
            }
            record.extend(self.allowance.map(|allowance| ("allowance".to_owned(), json!(allowance))));
        }
        record.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        records::BUDGETS,
        testing::{refused, world},
    };

    #[test]
    fn invalid_usage_record_does_not_reset_limit() {
        let mut tx = world();
        assert_eq!(LimitUsage::read(&mut tx, b"limit").unwrap(), LimitUsage::default());
        tx.put(BUDGETS, "limit", r#"{"total":3}"#);
        assert_eq!(LimitUsage::read(&mut tx, b"limit").unwrap().total, 3);
        for invalid in ["null", "{}", r#"{"total":"3"}"#, r#"{"total":3,"inWindow":-1}"#, r#"{"total":3,"since":"0"}"#]
        {
            tx.put(BUDGETS, "limit", invalid);
            assert_eq!(refused(LimitUsage::read(&mut tx, b"limit")), (500, "InternalError"), "{invalid}");
        }
    }
}
