//! Runs analyses on synthetic data and computes their margins of error, so that parties can see both before approving.

use std::{
    collections::VecDeque,
    sync::LazyLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use serde_json::{Map, Value};
use tasks::queries::{AvailableTables, SqlQuery, Translation, engine_request};
pub(super) use tasks::queries::{DryRun, QueryMistake};
use tokio::sync::Semaphore;

use super::{catalog::DescribedTable, query::QueryDefinition};
use crate::{QueryDryRunError, state::Site};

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

type Outcome = Result<Value, QueryDryRunError>;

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
        if matches!(outcome, Err(QueryDryRunError::Unavailable(_) | QueryDryRunError::LibrariesMissing)) {
            return;
        }
        if self.0.len() >= MAX_CACHED {
            self.0.pop_front();
        }
        self.0.push_back((digest, now, outcome.clone()));
    }
}

/// A command supported by the query engine or the SQL translator.
#[derive(Debug, Clone, Copy)]
enum Command {
    Try,
    Accuracy,
    Translate,
}

/// The outcome of translating SQL.
#[derive(Debug, Clone)]
pub(super) enum TranslationOutcome {
    Translated(Translation),
    Refused(QueryMistake),
    /// The translator is being installed. The sentence reports the progress.
    Installing(String),
    /// SQL cannot be translated for this contract or on this machine. The message says what to do.
    Missing(String),
}

/// Why a program that needs libraries has not responded. Displays as whole sentences.
#[derive(Debug, derive_more::Display)]
pub(super) enum NoResponse {
    /// With the progress.
    #[display("The Python libraries for queries are being installed for their first use. {_0}")]
    Installing(String),
    Failed(String),
}

pub(super) async fn ask_translator(site: &Site, request: Value) -> Result<Value, NoResponse> {
    run_or_install(site, Command::Translate, request).await
}

async fn run_or_install(site: &Site, command: Command, request: Value) -> Result<Value, NoResponse> {
    match (run(site, command, request).await, site.tools.trial.clone()) {
        (Err(QueryDryRunError::LibrariesMissing), Some(trial)) => {
            Err(trial.install_translator_in_background().map_or_else(NoResponse::Failed, NoResponse::Installing))
        }
        (response, _) => response.map_err(|why| NoResponse::Failed(why.to_string())),
    }
}

/// Translates SQL. If the translator's libraries are missing, starts to install them.
pub(super) async fn translate(site: &Site, tables: &AvailableTables, query: &SqlQuery<'_>) -> TranslationOutcome {
    let request = match query.request(tables) {
        Ok(request) => request,
        Err(why) => return TranslationOutcome::Missing(why),
    };
    let response = match ask_translator(site, request).await {
        Err(NoResponse::Installing(progress)) => return TranslationOutcome::Installing(progress),
        response => response.map_err(|why| why.to_string()),
    };
    match response.and_then(|response| Translation::from_response(&response)) {
        Ok(Ok(translation)) => TranslationOutcome::Translated(translation),
        Ok(Err(mistake)) => TranslationOutcome::Refused(mistake),
        Err(why) => TranslationOutcome::Missing(why),
    }
}

pub(super) async fn dry_run(
    site: &Site,
    tables: &[DescribedTable],
    analysis: &QueryDefinition,
    parameters: &Map<String, Value>,
) -> DryRun {
    let request = engine_request(tables.iter().map(DescribedTable::entry), analysis, parameters);
    DryRun::from_response(run_or_install(site, Command::Try, request).await.as_ref())
}

/// Returns the response from [`crate::QueryDryRun::accuracy`].
///
/// # Errors
/// Fails if the query engine could not be run or did not respond.
pub(super) async fn accuracy(
    site: &Site,
    tables: &[DescribedTable],
    analysis: &QueryDefinition,
    parameters: &Map<String, Value>,
) -> Outcome {
    let request = engine_request(tables.iter().map(DescribedTable::entry), analysis, parameters);
    run(site, Command::Accuracy, request).await
}

async fn run(site: &Site, command: Command, request: Value) -> Outcome {
    let unavailable = || {
        QueryDryRunError::Unavailable("SQL and previews with synthetic data are not available in this web UI.".into())
    };
    let trial = site.tools.trial.clone().ok_or_else(unavailable)?;
    let digest = crypto::sha256_hex(format!("{command:?} {request}"));
    if let Some(outcome) = cached_outcome(&digest) {
        return outcome;
    }
    let slots = match command {
        Command::Try | Command::Translate => &DRY_RUN_PERMITS,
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
            Command::Translate => trial.translate(&request),
        };
        OUTCOME_CACHE.lock().insert(digest, Instant::now(), &outcome);
        drop(slot);
        outcome
    });
    running.await.map_err(|why| QueryDryRunError::Failed(why.to_string()))?
}

fn cached_outcome(digest: &str) -> Option<Outcome> {
    OUTCOME_CACHE.lock().get(digest, Instant::now())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn failures_are_cached_briefly_unless_engine_is_missing() {
        let start = Instant::now();
        let mut known = OutcomeCache::default();
        let timeout = Err(QueryDryRunError::TimedOut(Duration::from_secs(10)));
        known.insert("slow".into(), start, &timeout);
        known.insert("missing".into(), start, &Err(QueryDryRunError::Unavailable("Install it.".into())));
        assert_eq!((known.get("slow", start), known.get("missing", start)), (Some(timeout), None));
        assert_eq!(known.get("slow", start + FAILURE_LIFETIME), None);
        known.insert("slow".into(), start, &Ok(json!(7)));
        assert_eq!(known.get("slow", start + FAILURE_LIFETIME), Some(Ok(json!(7))));
    }
}
