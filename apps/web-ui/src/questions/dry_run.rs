//! Runs analyses on synthetic data and computes their margins of error, so that parties can see both before approving.

use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use supervisor::Mutex;
use tokio::sync::Semaphore;
use workflows::answers::Answer;

use super::{analysis::Analysis, catalog::DescribedTable};
use crate::{AnalysisDryRunError, state::Site};

/// Limits concurrent dry runs. Each uses one CPU for about a second.
static DRY_RUN_PERMITS: Semaphore = Semaphore::const_new(2);

/// Limits concurrent margin of error computations. They are quick and block a page load, so they do not queue behind
/// dry runs.
static ACCURACY_PERMITS: Semaphore = Semaphore::const_new(2);

/// Maximum number of cached outcomes. Identical requests always produce the same response.
const MAX_CACHED: usize = 64;

/// How long a failure is cached. A busy machine can cause a failure, so the request is retried after this time.
const FAILURE_LIFETIME: Duration = Duration::from_secs(600);

static OUTCOME_CACHE: LazyLock<Mutex<OutcomeCache>> = LazyLock::new(Mutex::default);

type Outcome = Result<Value, AnalysisDryRunError>;

/// Recent outcomes, each with its request's digest and the time it was cached.
#[derive(Debug, Default)]
struct OutcomeCache(VecDeque<(String, Instant, Outcome)>);

impl OutcomeCache {
    fn get(&self, digest: &str, now: Instant) -> Option<Outcome> {
        let (_, time, outcome) = self.0.iter().rfind(|(known, ..)| known == digest)?;
        (outcome.is_ok() || now.saturating_duration_since(*time) < FAILURE_LIFETIME).then(|| outcome.clone())
    }

    fn insert(&mut self, digest: String, now: Instant, outcome: &Outcome) {
        // Do not cache the error that the query engine is not installed, because the user can install it at any time.
        if matches!(outcome, Err(AnalysisDryRunError::Unavailable(_))) {
            return;
        }
        if self.0.len() >= MAX_CACHED {
            self.0.pop_front();
        }
        self.0.push_back((digest, now, outcome.clone()));
    }
}

/// A command supported by the query engine.
#[derive(Debug, Clone, Copy)]
enum Command {
    Try,
    Accuracy,
}

/// The outcome of running an analysis on synthetic data.
#[derive(Debug, Clone)]
pub(super) enum DryRun {
    /// The answer computed from synthetic data.
    Answer(Arc<Answer>),
    /// The analysis text contains an error.
    Refused(AnalysisMistake),
    /// The query engine is missing or failed. The message says what to do.
    Missing(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AnalysisMistake {
    /// One-based line number.
    pub(super) line: usize,
    text: String,
    way_out: String,
}

impl fmt::Display for AnalysisMistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Line {}: {} {}", self.line, self.text, self.way_out)
    }
}

#[derive(Serialize)]
struct Request<'a> {
    tables: Map<String, Value>,
    analysis: Analysis,
    parameters: &'a Map<String, Value>,
}

pub(super) async fn dry_run(
    site: &Site,
    tables: &[DescribedTable],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> DryRun {
    parse_dry_run(run(site, Command::Try, tables, analysis, parameters).await)
}

/// Returns the response from [`crate::AnalysisDryRun::accuracy`].
///
/// # Errors
/// Fails if the query engine could not be run or did not respond.
pub(super) async fn accuracy(
    site: &Site,
    tables: &[DescribedTable],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> Outcome {
    run(site, Command::Accuracy, tables, analysis, parameters).await
}

async fn run(
    site: &Site,
    command: Command,
    tables: &[DescribedTable],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> Outcome {
    let unavailable =
        || AnalysisDryRunError::Unavailable("Previews with synthetic data are not available in this web UI.".into());
    let trial = site.trial().ok_or_else(unavailable)?;
    let described = tables.iter().map(|table| (table.name.clone(), json!(table.table)));
    let request = json!(Request {
        tables: described.collect(),
        // The title does not affect the outcome, so leave it out of the cache key.
        analysis: Analysis {
            title: None,
            ..analysis.clone()
        },
        parameters,
    });
    let digest = hex::encode(crypto::sha256(format!("{command:?} {request}").as_bytes()));
    if let Some(outcome) = cached_outcome(&digest) {
        return outcome;
    }
    let slots = match command {
        Command::Try => &DRY_RUN_PERMITS,
        Command::Accuracy => &ACCURACY_PERMITS,
    };
    // The semaphores are never closed, so acquiring a permit cannot fail.
    let slot = slots.acquire().await;
    if let Some(outcome) = cached_outcome(&digest) {
        return outcome;
    }
    // The task keeps its permit and caches its outcome even if the browser stops waiting.
    let running = tokio::task::spawn_blocking(move || {
        let outcome = match command {
            Command::Try => trial.answer(&request),
            Command::Accuracy => trial.accuracy(&request),
        };
        OUTCOME_CACHE.lock().insert(digest, Instant::now(), &outcome);
        drop(slot);
        outcome
    });
    running
        .await
        .map_err(|why| AnalysisDryRunError::Failed(why.to_string()))?
}

fn cached_outcome(digest: &str) -> Option<Outcome> {
    OUTCOME_CACHE.lock().get(digest, Instant::now())
}

fn parse_dry_run(response: Outcome) -> DryRun {
    let answer = match response {
        Ok(answer) => answer,
        Err(why) => return DryRun::Missing(why.to_string()),
    };
    if let Some(mistake) = answer.get("refused") {
        return match AnalysisMistake::deserialize(mistake) {
            Ok(mistake) => DryRun::Refused(mistake),
            Err(why) => DryRun::Missing(format!(
                "The preview returned a response that this version of cgs cannot read: {why}."
            )),
        };
    }
    match Answer::deserialize(&answer) {
        Ok(answer) => DryRun::Answer(Arc::new(answer)),
        Err(_) => DryRun::Missing("The preview returned a response that this version of cgs cannot read.".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dry_run_yields_answer_or_actionable_error() {
        let tried = parse_dry_run;
        let counts = json!({"by": [], "groups": [{"group": [], "people": 12}], "peopleWithin": 6, "smallestShown": 22});
        assert!(matches!(tried(Ok(counts)), DryRun::Answer(_)));
        let refused = json!({"refused": {"line": 2, "text": "No table is called `x`.", "wayOut": "Write another."}});
        assert!(matches!(
            tried(Ok(refused)),
            DryRun::Refused(AnalysisMistake { line: 2, .. })
        ));
        assert!(matches!(tried(Ok(json!({"groups": 7}))), DryRun::Missing(_)));
        assert!(
            matches!(tried(Err(AnalysisDryRunError::Unavailable("Install it.".into()))), DryRun::Missing(why) if why == "Install it.")
        );
    }

    #[test]
    fn failures_are_cached_briefly_unless_engine_is_missing() {
        let start = Instant::now();
        let mut known = OutcomeCache::default();
        let timeout = Err(AnalysisDryRunError::TimedOut(Duration::from_secs(10)));
        known.insert("slow".into(), start, &timeout);
        known.insert(
            "missing".into(),
            start,
            &Err(AnalysisDryRunError::Unavailable("Install it.".into())),
        );
        assert_eq!(
            (known.get("slow", start), known.get("missing", start)),
            (Some(timeout), None)
        );
        assert_eq!(known.get("slow", start + FAILURE_LIFETIME), None);
        known.insert("slow".into(), start, &Ok(json!(7)));
        assert_eq!(known.get("slow", start + FAILURE_LIFETIME), Some(Ok(json!(7))));
    }
}
