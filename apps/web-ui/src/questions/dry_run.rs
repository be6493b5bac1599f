//! Runs analyses on synthetic data and computes their margins of error, so that parties can see both before approving.

use std::{
    collections::VecDeque,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use supervisor::Mutex;
use tokio::sync::Semaphore;
use workflows::answers::Answer;

use super::{analysis::Analysis, catalog::Described};
use crate::{TrialError, state::Site};

/// Limits concurrent dry runs. Each uses one CPU for about a second.
static TRYING: Semaphore = Semaphore::const_new(2);

/// Limits concurrent margin of error computations. They are quick and block a page load, so they do not queue behind
/// dry runs.
static MEASURING: Semaphore = Semaphore::const_new(2);

/// Maximum number of cached outcomes. Identical requests always produce the same response.
const MAX_KNOWN: usize = 64;

/// How long a failure is cached. A busy machine can cause a failure, so the request is retried after this time.
const FAILURE_LIFETIME: Duration = Duration::from_secs(600);

static KNOWN: LazyLock<Mutex<KnownOutcomes>> = LazyLock::new(Mutex::default);

type Outcome = Result<Value, TrialError>;

/// Recent outcomes, each with its request's digest and the time it was cached.
#[derive(Debug, Default)]
struct KnownOutcomes(VecDeque<(String, Instant, Outcome)>);

impl KnownOutcomes {
    fn get(&self, digest: &str, now: Instant) -> Option<Outcome> {
        let (_, time, outcome) = self.0.iter().rfind(|(known, ..)| known == digest)?;
        (outcome.is_ok() || now.saturating_duration_since(*time) < FAILURE_LIFETIME).then(|| outcome.clone())
    }

    fn insert(&mut self, digest: String, now: Instant, outcome: &Outcome) {
        // Do not cache a missing dependency, because the user can install it at any time.
        if matches!(outcome, Err(TrialError::Unavailable(_))) {
            return;
        }
        if self.0.len() >= MAX_KNOWN {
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
pub(super) enum Tried {
    /// The answer computed from synthetic data.
    Answer(Arc<Answer>),
    /// The analysis text contains an error.
    Refused(Mistake),
    /// The query engine is missing or failed. The message says what to do.
    Missing(String),
}

/// An error in an analysis's text.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mistake {
    /// One-based line number.
    pub(super) line: u64,
    pub(super) text: String,
    pub(super) way_out: String,
}

#[derive(Serialize)]
struct Request<'a> {
    tables: Map<String, Value>,
    analysis: &'a Analysis,
    parameters: &'a Map<String, Value>,
}

/// Runs an analysis on synthetic data.
pub(super) async fn try_out(
    site: &Site,
    tables: &[Described],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> Tried {
    parse_trial(run(site, Command::Try, tables, analysis, parameters).await)
}

/// Returns the response from [`crate::AnalysisTrial::accuracy`].
///
/// # Errors
/// Fails if the query engine could not be run or did not respond.
pub(super) async fn accuracy(site: &Site, tables: &[Described], analysis: &Analysis) -> Outcome {
    run(site, Command::Accuracy, tables, analysis, &analysis.usual_values()).await
}

async fn run(
    site: &Site,
    command: Command,
    tables: &[Described],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> Outcome {
    let unavailable =
        || TrialError::Unavailable("Previews with synthetic data are not available in this web UI.".into());
    let trial = site.trial().ok_or_else(unavailable)?;
    let described = tables.iter().map(|table| (table.name.clone(), json!(table.table)));
    let request = json!(Request {
        tables: described.collect(),
        analysis,
        parameters,
    });
    let digest = hex::encode(crypto::sha256(format!("{command:?} {request}").as_bytes()));
    if let Some(outcome) = known(&digest) {
        return outcome;
    }
    let slots = match command {
        Command::Try => &TRYING,
        Command::Accuracy => &MEASURING,
    };
    // The semaphores are never closed, so acquiring a permit cannot fail.
    let slot = slots.acquire().await;
    if let Some(outcome) = known(&digest) {
        return outcome;
    }
    // The task keeps its permit and caches its outcome even if the browser stops waiting.
    let running = tokio::task::spawn_blocking(move || {
        let outcome = match command {
            Command::Try => trial.answer(&request),
            Command::Accuracy => trial.accuracy(&request),
        };
        KNOWN.lock().insert(digest, Instant::now(), &outcome);
        drop(slot);
        outcome
    });
    running.await.map_err(|why| TrialError::Failed(why.to_string()))?
}

fn known(digest: &str) -> Option<Outcome> {
    KNOWN.lock().get(digest, Instant::now())
}

fn parse_trial(response: Outcome) -> Tried {
    let answer = match response {
        Ok(answer) => answer,
        Err(why) => return Tried::Missing(why.to_string()),
    };
    if let Some(mistake) = answer.get("refused") {
        return match Mistake::deserialize(mistake) {
            Ok(mistake) => Tried::Refused(mistake),
            Err(why) => Tried::Missing(format!(
                "The preview returned a response that this version of cgs cannot read: {why}."
            )),
        };
    }
    match Answer::deserialize(&answer) {
        Ok(answer) => Tried::Answer(Arc::new(answer)),
        Err(_) => Tried::Missing("The preview returned a response that this version of cgs cannot read.".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dry_run_yields_answer_or_actionable_error() {
        let tried = parse_trial;
        let counts = json!({"by": [], "groups": [{"group": [], "people": 12}], "peopleWithin": 6, "smallestShown": 22});
        assert!(matches!(tried(Ok(counts)), Tried::Answer(_)));
        let refused = json!({"refused": {"line": 2, "text": "No table is called `x`.", "wayOut": "Write another."}});
        assert!(matches!(tried(Ok(refused)), Tried::Refused(Mistake { line: 2, .. })));
        assert!(matches!(tried(Ok(json!({"groups": 7}))), Tried::Missing(_)));
        assert!(
            matches!(tried(Err(TrialError::Unavailable("Install it.".into()))), Tried::Missing(why) if why == "Install it.")
        );
    }

    #[test]
    fn failures_are_cached_briefly_unless_engine_is_missing() {
        let start = Instant::now();
        let mut known = KnownOutcomes::default();
        let timeout = Err(TrialError::TimedOut(Duration::from_secs(10)));
        known.insert("slow".into(), start, &timeout);
        known.insert(
            "missing".into(),
            start,
            &Err(TrialError::Unavailable("Install it.".into())),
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
