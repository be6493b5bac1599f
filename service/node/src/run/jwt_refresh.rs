//! Refreshes token issuer keys from each issuer's JSON Web Key Set (OpenID Connect Discovery 1.0).
//!
//! Only issuers that the members approved with `auto_refresh` are contacted, over TLS that trusts only the approved CA
//! bundle. A refresh runs:
//!
//! - immediately when the issuer's record or CA bundle changes
//! - every `jwt.key_refresh_interval`
//! - when a token refers to an unknown key ([`crate::execute::jwks_refresh_requests`])
//!
//! The published keys replace the issuer's stored keys, in a transaction that re-reads the approved records (D32). On
//! failure the old keys stay in place, and the failure is counted, logged and retried soon.
//!
//! Only the primary refreshes keys. A new primary starts with a fresh schedule.

mod discovery;
mod fetch;

use std::{collections::BTreeMap, time::Duration};

use governance::jwt::{self, IssuerCaBundle};
use handler::{ApiError, Output};
use kv::{State, Tx, TxId};
use ledger::tables;
use serde_json::{Value, json};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use crate::{NodeService, clock, cluster::primary};
use fetch::{Failure, Fetcher};

/// Maximum number of issuers that are refreshed. Issuers beyond this number, in name order, are ignored.
const MAX_ISSUERS: usize = 64;

const MAX_CONCURRENT: usize = 4;

/// Minimum delay between checks of the issuer records. A busy service commits thousands of times a second.
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// Delay before the first retry of a failed refresh. It doubles with each failure, up to the refresh interval.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Time to sleep when there is no issuer to refresh.
const IDLE: Duration = Duration::from_secs(3600);

/// Number of consecutive failures, about half a minute's worth, after which the failure is reported to the members.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// Maximum `Retry-After` delay that is honoured.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Refreshes token issuer keys until the node stops.
pub(crate) async fn run(service: NodeService, interval: Duration, mut stopping: watch::Receiver<bool>) {
    let refresh = || {
        Refresher {
            service: service.clone(),
            plan: KeyRefreshSchedule::new(interval),
            seen: None,
            running: JoinSet::new(),
        }
        .work()
    };
    tokio::select! {
        () = primary::run(&service, refresh) => {}
        _ = stopping.wait_for(|stop| *stop) => {}
    }
}

struct Refresher {
    service: NodeService,
    plan: KeyRefreshSchedule,
    seen: Option<Versions>,
    running: JoinSet<(IssuerRefreshTarget, Result<KeyRefreshOutcome, Failure>)>,
}

/// The IDs of the transactions that last changed the issuer table and the CA bundle table.
type Versions = [TxId; 2];

fn versions(state: &State) -> Versions {
    [state.changed(tables::JWT_ISSUERS), state.changed(tables::TLS_CA_CERT_BUNDLES)]
}

impl Refresher {
    async fn work(mut self) {
        let service = self.service.clone();
        loop {
            self.update_schedule();
            self.schedule_requested();
            self.start();
            let may_start = self.running.len() < MAX_CONCURRENT;
            tokio::select! {
                Some(Ok((due, outcome))) = self.running.join_next() => self.finish(&due, outcome).await,
                () = sleep_until(self.plan.next(Instant::now())), if may_start => {}
                () = wait_for_change(&service, self.seen) => {}
                () = service.wanted_keys().wait_for_requests() => {}
            }
        }
    }

    /// Updates the refresh schedule if the issuers or CA bundles have changed.
    fn update_schedule(&mut self) {
        let state = self.service.state();
        let now = versions(&state);
        if self.seen.replace(now) != Some(now) {
            self.plan.update(issuers_to_refresh(state), Instant::now());
        }
    }

    /// Schedules an immediate refresh for each issuer whose keys a request is waiting for.
    fn schedule_requested(&mut self) {
        for issuer in self.service.wanted_keys().take() {
            if !self.plan.expedite(&issuer, Instant::now()) {
                self.service.wanted_keys().mark_finished(&issuer);
            }
        }
    }

    /// Starts the refreshes that are due.
    fn start(&mut self) {
        let free = MAX_CONCURRENT - self.running.len();
        for due in self.plan.start(free, Instant::now()) {
            let service = self.service.clone();
            self.running.spawn(async move {
                let refreshed = supervisor::catch_panic(refresh_one(&service, &due)).await;
                let outcome = refreshed.unwrap_or_else(|panicked| Err(panicked.to_string().into()));
                (due, outcome)
            });
        }
    }

    async fn finish(&mut self, due: &IssuerRefreshTarget, outcome: Result<KeyRefreshOutcome, Failure>) {
        self.service.jwt_refresh().count(outcome.is_ok());
        if self.plan.done(due, outcome.as_ref().map(|_| ()), Instant::now()) {
            self.service.wanted_keys().mark_finished(&due.issuer);
        }
        let is_fetched = outcome.is_ok();
        report(&due.issuer, outcome);
        if is_fetched || self.plan.failures(&due.issuer) >= FAILURES_BEFORE_REPORT {
            self.record_fetch_status(&due.issuer, is_fetched).await;
        }
    }

    /// Records in the ledger, where members can see it, whether a token issuer's keys could be fetched. Writes nothing
    /// if the recorded status is unchanged.
    async fn record_fetch_status(&self, issuer: &str, is_fetched: bool) {
        let is_noted = self.service.committed().state.get(jwt::FAILURES, issuer.as_bytes()).is_some();
        if is_noted != is_fetched {
            return;
        }
        let note = |tx: &mut Tx| {
            jwt::record_fetch_outcome(tx, issuer, is_fetched, clock::now());
            Ok(Output::no_content())
        };
        if let Err(error) = self.service.write(note).await {
            tracing::warn!(issuer, %error, "failed to record a token issuer's refresh status for the members");
        }
    }
}

/// Waits until the issuers or CA bundles differ from the versions in `seen`.
async fn wait_for_change(service: &NodeService, seen: Option<Versions>) {
    loop {
        let committed = service.committed();
        if seen != Some(versions(&committed.state)) {
            return;
        }
        let next = committed.state.tx_id().seqno + 1;
        // Drop the state now, so that its memory is not retained during a potentially long wait.
        drop(committed);
        if service.replica().wait_for_commit(next).await.is_err() {
            // The node is about to stop.
            std::future::pending::<()>().await;
        }
        sleep(CHECK_PAUSE).await;
    }
}

/// Returns the issuers to refresh, each with its CA bundle or the reason why it has none.
fn issuers_to_refresh(state: State) -> Vec<IssuerRefreshTarget> {
    let mut tx = Tx::new(state);
    let names = tx.text_keys(tables::JWT_ISSUERS);
    let of = |issuer: String| {
        let bundle = IssuerCaBundle::for_issuer(&mut tx, &issuer).transpose()?;
        Some(IssuerRefreshTarget { issuer, bundle: bundle.map_err(|why| why.to_string()) })
    };
    let mut wanted: Vec<_> = names.into_iter().filter_map(of).collect();
    if wanted.len() > MAX_ISSUERS {
        tracing::warn!(
            MAX_ISSUERS,
            found = wanted.len(),
            "too many token issuers; the keys of some issuers will not be refreshed"
        );
        wanted.truncate(MAX_ISSUERS);
    }
    wanted
}

enum KeyRefreshOutcome {
    /// The issuer's keys were replaced in the given transaction.
    Changed(TxId),
    /// The keys are unchanged.
    Same,
    /// The issuer's record or CA bundle changed during the refresh.
    Superseded,
}

async fn refresh_one(service: &NodeService, due: &IssuerRefreshTarget) -> Result<KeyRefreshOutcome, Failure> {
    let bundle = due.bundle.as_ref().map_err(Clone::clone)?;
    let (name, jwks) = discovery::fetch_issuer_keys(&due.issuer, &Fetcher::from_bundle(bundle)?).await?;
    let (keys, odd) = jwt::usable_keys(&due.issuer, &jwks, Some(&name))?;
    // If none of the issuer's keys is usable, pass the unfiltered key set to `commit`, so that the resulting error
    // lists the reason for each key.
    let jwks = if keys.is_empty() { jwks } else { json!({ "keys": keys }) };
    for key in odd.iter().filter(|key| !key.is_for_others) {
        tracing::warn!(issuer = due.issuer, why = key.why, "ignoring a token issuer's key");
    }
    Ok(commit(service, &due.issuer, bundle, &name, &jwks).await?)
}

/// Commits an issuer's fetched keys. `name` is the issuer name from its discovery document.
async fn commit(
    service: &NodeService,
    issuer: &str,
    bundle: &IssuerCaBundle,
    name: &str,
    jwks: &Value,
) -> Result<KeyRefreshOutcome, String> {
    let mut wanted = false;
    let mut same = false;
    let run = |tx: &mut Tx| {
        wanted = jwt::refresh_keys(tx, issuer, bundle, jwks, name)?;
        same = tx.is_read_only();
        Ok::<_, ApiError>(Output::no_content())
    };
    let answer = service.write(run).await.map_err(|error| error.message)?;
    Ok(match (wanted, same) {
        (false, _) => KeyRefreshOutcome::Superseded,
        (true, true) => KeyRefreshOutcome::Same,
        (true, false) => KeyRefreshOutcome::Changed(answer.tx_id),
    })
}

fn report(issuer: &str, outcome: Result<KeyRefreshOutcome, Failure>) {
    match outcome {
        Ok(KeyRefreshOutcome::Changed(tx_id)) => tracing::info!(issuer, %tx_id, "a token issuer's keys have changed"),
        Ok(KeyRefreshOutcome::Same) => tracing::debug!(issuer, "a token issuer's keys are unchanged"),
        Ok(KeyRefreshOutcome::Superseded) => {
            tracing::info!(issuer, "a token issuer was changed while its keys were being fetched")
        }
        Err(Failure { why: reason, .. }) => {
            tracing::warn!(issuer, reason, "failed to fetch a token issuer's keys; keeping the previous keys");
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct IssuerRefreshTarget {
    /// The issuer's name, which is also its URL.
    issuer: String,
    /// The CA certificates to trust for the issuer's server, or the reason why there are none.
    bundle: Result<IssuerCaBundle, String>,
}

struct KeyRefreshSchedule {
    interval: Duration,
    issuers: BTreeMap<String, ScheduledKeyRefresh>,
}

struct ScheduledKeyRefresh {
    due: IssuerRefreshTarget,
    at: Instant,
    failures: u32,
    /// The earliest time for the next request, if the server sent `Retry-After`.
    held_until: Option<Instant>,
    is_running: bool,
    /// Whether a request has asked for this issuer's keys since the last refresh started.
    is_wanted: bool,
}

impl ScheduledKeyRefresh {
    fn new(due: IssuerRefreshTarget, now: Instant) -> Self {
        Self { due, at: now, failures: 0, held_until: None, is_running: false, is_wanted: false }
    }
}

impl KeyRefreshSchedule {
    fn new(interval: Duration) -> Self {
        Self { interval, issuers: BTreeMap::new() }
    }

    /// Replaces the set of scheduled issuers. New and changed issuers are due immediately.
    fn update(&mut self, wanted: Vec<IssuerRefreshTarget>, now: Instant) {
        let mut before = std::mem::take(&mut self.issuers);
        let plan = |due: IssuerRefreshTarget| {
            let same = before.remove(&due.issuer).filter(|planned| planned.due == due);
            (due.issuer.clone(), same.unwrap_or_else(|| ScheduledKeyRefresh::new(due, now)))
        };
        self.issuers = wanted.into_iter().map(plan).collect();
    }

    /// Marks up to `most` due issuers as running, and returns them.
    fn start(&mut self, most: usize, now: Instant) -> Vec<IssuerRefreshTarget> {
        let due = self.issuers.values_mut().filter(|planned| planned.at <= now && !planned.is_running);
        due.take(most)
            .map(|planned| {
                planned.is_running = true;
                planned.is_wanted = false;
                planned.due.clone()
            })
            .collect()
    }

    /// Makes an issuer due immediately, because a request is waiting for its keys. Returns `false` if the issuer is not
    /// scheduled, or if its server has asked for a longer delay.
    fn expedite(&mut self, issuer: &str, now: Instant) -> bool {
        let planned = self.issuers.get_mut(issuer);
        let Some(planned) = planned.filter(|planned| planned.held_until.is_none_or(|until| until <= now)) else {
            return false;
        };
        planned.at = now;
        planned.is_wanted = true;
        true
    }

    /// Returns the number of consecutive failed refreshes for an issuer.
    fn failures(&self, issuer: &str) -> u32 {
        self.issuers.get(issuer).map_or(0, |planned| planned.failures)
    }

    fn next(&self, now: Instant) -> Instant {
        let waiting = self.issuers.values().filter(|planned| !planned.is_running);
        waiting.map(|planned| planned.at).min().unwrap_or(now + IDLE)
    }

    /// Schedules a token issuer's next key refresh after an attempt, honouring any `Retry-After` from its server.
    /// Returns `false` if another refresh is due immediately because a request is waiting for the issuer's keys.
    fn done(&mut self, due: &IssuerRefreshTarget, outcome: Result<(), &Failure>, now: Instant) -> bool {
        let planned = self.issuers.get_mut(&due.issuer);
        let Some(planned) = planned.filter(|planned| planned.due == *due) else {
            return true;
        };
        planned.is_running = false;
        planned.failures = if outcome.is_ok() { 0 } else { planned.failures.saturating_add(1) };
        let wait = match planned.failures {
            0 => self.interval,
            failures => self.interval.min(FIRST_RETRY_PAUSE.saturating_mul(1 << (failures - 1).min(16))),
        };
        let asked = outcome.err().and_then(|failure| failure.retry_after);
        planned.held_until = asked.map(|pause| now + pause.min(MAX_RETRY_AFTER));
        planned.at = (now + with_jitter(wait)).max(planned.held_until.unwrap_or(now));
        if planned.is_wanted && planned.held_until.is_none() {
            planned.at = now;
            return false;
        }
        true
    }
}

/// Shortens `wait` by a random amount of up to 10%, so that nodes that started together spread out their requests.
fn with_jitter(wait: Duration) -> Duration {
    let random = crypto::random_bytes::<1>().map_or(0, |[byte]| u32::from(byte));
    wait - wait * random / 2560
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1800);

    fn wanted(issuer: &str, text: &str) -> IssuerRefreshTarget {
        IssuerRefreshTarget {
            issuer: issuer.into(),
            bundle: Ok(IssuerCaBundle { name: "b".into(), text: text.into() }),
        }
    }

    /// Starts every refresh that is due and finishes it with `outcome`. Returns the names of the refreshed issuers.
    fn run_due_refreshes(plan: &mut KeyRefreshSchedule, outcome: Result<(), &Failure>, now: Instant) -> Vec<String> {
        let due = plan.start(MAX_ISSUERS, now);
        due.into_iter()
            .map(|due| {
                plan.done(&due, outcome, now);
                due.issuer
            })
            .collect()
    }

    #[test]
    fn changed_issuers_are_due_immediately_and_removed_ones_never() {
        let now = Instant::now();
        let mut plan = KeyRefreshSchedule::new(INTERVAL);
        plan.update(vec![wanted("a", "1"), wanted("b", "1")], now);
        assert_eq!(run_due_refreshes(&mut plan, Ok(()), now), ["a", "b"]);
        assert_eq!(run_due_refreshes(&mut plan, Ok(()), now + INTERVAL / 2), [""; 0]);
        plan.update(vec![wanted("a", "2"), wanted("b", "1")], now);
        assert_eq!(run_due_refreshes(&mut plan, Ok(()), now), ["a"]);
        assert_eq!(run_due_refreshes(&mut plan, Ok(()), now + INTERVAL), ["a", "b"]);
        plan.update(vec![], now);
        plan.done(&wanted("a", "2"), Ok(()), now);
        assert_eq!(run_due_refreshes(&mut plan, Ok(()), now + INTERVAL * 2), [""; 0]);
        assert_eq!(plan.next(now), now + IDLE);
    }

    #[test]
    fn requested_issuer_is_due_immediately() {
        let now = Instant::now();
        let mut plan = KeyRefreshSchedule::new(INTERVAL);
        let a = wanted("a", "1");
        plan.update(vec![a.clone()], now);
        assert!(!plan.expedite("unknown", now));
        assert_eq!(plan.start(1, now), std::slice::from_ref(&a));
        assert!(plan.expedite("a", now));
        assert_eq!(plan.start(1, now), [], "one request to an issuer at a time");
        assert!(!plan.done(&a, Ok(()), now), "the refresh may have begun too early");
        assert_eq!(plan.start(1, now), std::slice::from_ref(&a));
        assert!(plan.done(&a, Ok(()), now));
        let throttled = Failure { retry_after: Some(INTERVAL), ..String::new().into() };
        plan.done(&a, Err(&throttled), now);
        assert!(!plan.expedite("a", now), "its server has named a later time");
        assert!(plan.expedite("a", now + INTERVAL));
    }

    #[test]
    fn failures_are_retried_with_exponential_backoff() {
        let now = Instant::now();
        let mut plan = KeyRefreshSchedule::new(INTERVAL);
        plan.update(vec![wanted("a", "1")], now);
        let failure = Failure::from(String::new());
        let mut wait = |success: bool| {
            plan.done(&wanted("a", "1"), if success { Ok(()) } else { Err(&failure) }, now);
            plan.next(now) - now
        };
        for seconds in [5, 10, 20, 40, 80, 160, 320, 640, 1280, 1800, 1800] {
            let waited = wait(false);
            let most = Duration::from_secs(seconds);
            assert!(waited <= most && waited >= most * 9 / 10, "{waited:?} of {most:?}");
        }
        assert!(wait(true) > INTERVAL * 8 / 10);
        assert!(wait(false) <= FIRST_RETRY_PAUSE);
    }

    #[test]
    fn retry_after_sets_next_attempt_up_to_one_day() {
        let now = Instant::now();
        let mut plan = KeyRefreshSchedule::new(INTERVAL);
        plan.update(vec![wanted("a", "1")], now);
        for (asked, waited) in [(60, 60), (u64::MAX, 24 * 3600)] {
            let throttled = Failure { retry_after: Some(Duration::from_secs(asked)), ..String::new().into() };
            plan.done(&wanted("a", "1"), Err(&throttled), now);
            assert_eq!(plan.next(now) - now, Duration::from_secs(waited));
        }
    }
}
