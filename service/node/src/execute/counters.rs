//! Counters of requests, commits and scripts, exported by `metrics`.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use prometheus_client::{
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::Registry,
};

use crate::api::actor::Actor;

/// Buckets of durations, in seconds: from a read to a script that exhausts its budget.
const SECONDS: [f64; 12] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 5.0,
];

/// Classes of status codes.
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// Labels of one series.
pub(crate) type Labels = Vec<(&'static str, &'static str)>;

/// Outcome of a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It returned a result.
    Returned,
    /// It threw an exception.
    Failed,
    /// It exceeded its time limit.
    TimeLimit,
    /// It exceeded its memory limit, or crashed its process.
    MemoryLimit,
    /// The queue was full.
    Busy,
    /// The node could not run it.
    NotRun,
}

impl Ending {
    const ALL: [Self; 6] = [
        Self::Returned,
        Self::Failed,
        Self::TimeLimit,
        Self::MemoryLimit,
        Self::Busy,
        Self::NotRun,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Returned => "returned",
            Self::Failed => "failed",
            Self::TimeLimit => "time_limit",
            Self::MemoryLimit => "memory_limit",
            Self::Busy => "busy",
            Self::NotRun => "not_run",
        }
    }
}

/// Reason for a response 503 that asks the client to retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// The queue of the commit thread is full.
    CommitPath,
    /// The transaction was submitted, and not committed in time.
    Late,
    /// The member has too many governance requests in progress.
    Governance,
    /// Too many queries read ledger files.
    Past,
    /// Responses that clients have not read hold the memory of the interface.
    Answer,
    /// Too many attested requests, or too many releases to one piece of evidence.
    CleanRoom,
    /// Too many event streams.
    Stream,
}

impl RefusalReason {
    const ALL: [Self; 7] = [
        Self::CommitPath,
        Self::Late,
        Self::Governance,
        Self::Past,
        Self::Answer,
        Self::CleanRoom,
        Self::Stream,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::CommitPath => "commit_path",
            Self::Late => "late",
            Self::Governance => "governance",
            Self::Past => "past",
            Self::Answer => "answer",
            Self::CleanRoom => "clean_room",
            Self::Stream => "stream",
        }
    }
}

/// The counters. Frequent series are resolved once, so that counting needs no lookup.
pub(crate) struct RequestCounters {
    requests: Family<Labels, Counter>,
    by_actor: [[Counter; CLASSES.len()]; Actor::ALL.len()],
    request_seconds: Family<Labels, Histogram, fn() -> Histogram>,
    seconds_by_actor: [Histogram; Actor::ALL.len()],
    commit_seconds: Histogram,
    scripts: Family<Labels, Counter>,
    by_ending: [Counter; Ending::ALL.len()],
    script_seconds: Histogram,
    refused: Family<Labels, Counter>,
    by_reason: [Counter; RefusalReason::ALL.len()],
}

impl Default for RequestCounters {
    fn default() -> Self {
        let requests = Family::<Labels, Counter>::default();
        let labels = |actor: Actor, class| vec![("actor", actor.name()), ("status", class)];
        let by_actor = Actor::ALL.map(|actor| CLASSES.map(|class| requests.get_or_create_owned(&labels(actor, class))));
        let request_seconds = Family::<Labels, Histogram, fn() -> Histogram>::new_with_constructor(seconds);
        let seconds_by_actor =
            Actor::ALL.map(|actor| request_seconds.get_or_create_owned(&vec![("actor", actor.name())]));
        let scripts = Family::<Labels, Counter>::default();
        let by_ending = Ending::ALL.map(|ending| scripts.get_or_create_owned(&vec![("outcome", ending.name())]));
        let commit_seconds = seconds();
        let script_seconds = seconds();
        let refused = Family::<Labels, Counter>::default();
        let by_reason = RefusalReason::ALL.map(|reason| refused.get_or_create_owned(&vec![("reason", reason.name())]));
        Self {
            requests,
            by_actor,
            request_seconds,
            seconds_by_actor,
            commit_seconds,
            scripts,
            by_ending,
            script_seconds,
            refused,
            by_reason,
        }
    }
}

fn seconds() -> Histogram {
    Histogram::new(SECONDS)
}

impl RequestCounters {
    /// Counts a response.
    pub(crate) fn request(&self, actor: Actor, status: u16, started: Instant) {
        let at = Actor::ALL.iter().position(|other| *other == actor).unwrap_or_default();
        let class = usize::from(status / 100).saturating_sub(1);
        if let Some(counter) = self.by_actor.get(at).and_then(|classes| classes.get(class)) {
            counter.inc();
        }
        if let Some(histogram) = self.seconds_by_actor.get(at) {
            histogram.observe(started.elapsed().as_secs_f64());
        }
    }

    /// Counts a committed transaction and the time since it was submitted.
    pub(crate) fn commit(&self, took: Duration) {
        self.commit_seconds.observe(took.as_secs_f64());
    }

    /// Counts a refusal.
    pub(crate) fn refused(&self, reason: RefusalReason) {
        let at = RefusalReason::ALL
            .iter()
            .position(|other| *other == reason)
            .unwrap_or_default();
        if let Some(counter) = self.by_reason.get(at) {
            counter.inc();
        }
    }

    /// Counts a script.
    pub(crate) fn script(&self, ending: Ending, took: Duration) {
        let at = Ending::ALL
            .iter()
            .position(|other| *other == ending)
            .unwrap_or_default();
        if let Some(counter) = self.by_ending.get(at) {
            counter.inc();
        }
        self.script_seconds.observe(took.as_secs_f64());
    }

    /// Registers the counters, under names with the prefix of the registry.
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register(
            "http_requests",
            "HTTP responses, by status class",
            self.requests.clone(),
        );
        let help = "Time from receiving a complete request to sending its response";
        registry.register("http_request_duration_seconds", help, self.request_seconds.clone());
        let help = "Time from submitting a transaction until it is durable, committed and signed";
        registry.register("commit_duration_seconds", help, self.commit_seconds.clone());
        registry.register("scripts", "Governance script runs, by outcome", self.scripts.clone());
        let help = "Script run time, including time spent in the queue";
        registry.register("script_duration_seconds", help, self.script_seconds.clone());
        let help = "Requests rejected with status 503, by reason";
        registry.register("requests_refused", help, self.refused.clone());
    }
}

/// How often issuers were asked for their keys, since the node started.
#[derive(Debug, Default)]
pub struct JwtCounters {
    successes: AtomicU64,
    failures: AtomicU64,
}

/// The numbers at one moment (CCF, `/node/jwt_keys/refresh/metrics`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Counts {
    /// Issuers that were asked, each time.
    pub attempts: u64,
    /// Requests that were answered with valid keys.
    pub successes: u64,
    /// All other requests.
    pub failures: u64,
}

impl JwtCounters {
    pub(crate) fn count(&self, success: bool) {
        let counter = if success { &self.successes } else { &self.failures };
        counter.fetch_add(1, Relaxed);
    }

    /// The numbers now.
    #[must_use]
    pub fn read(&self) -> Counts {
        let successes = self.successes.load(Relaxed);
        let failures = self.failures.load(Relaxed);
        Counts {
            attempts: successes + failures,
            successes,
            failures,
        }
    }
}
