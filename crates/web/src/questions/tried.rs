//! Trials of analyses on made-up rows, and their margins of error, so that parties see both before they agree.

use std::{
    collections::VecDeque,
    sync::{Arc, LazyLock},
};

use member::answers::Answer;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tasks::Mutex;
use tokio::sync::Semaphore;

use super::{analysis::Analysis, described::Described};
use crate::site::Site;

/// Trials at the same time. Each takes a processor for about a second.
static TRYING: Semaphore = Semaphore::const_new(2);

/// Computations of margins at the same time. They are quick, and a page waits for them, so they do not queue behind trials.
static MEASURING: Semaphore = Semaphore::const_new(2);

/// Responses that are remembered: the same request has the same response.
const MAX_KNOWN: usize = 64;

static KNOWN: LazyLock<Mutex<VecDeque<(String, Value)>>> = LazyLock::new(Mutex::default);

/// A command of the clean room's program.
#[derive(Debug, Clone, Copy)]
enum Command {
    Try,
    Accuracy,
}

/// What became of a trial.
#[derive(Debug, Clone)]
pub(super) enum Tried {
    /// The answer from made-up rows.
    Answer(Arc<Answer>),
    /// The text has a mistake.
    Refused(Mistake),
    /// The program is missing, or has failed. The reason says what to do.
    Missing(String),
}

/// A mistake in a text.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mistake {
    /// Number of the line, from 1.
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

/// Answers an analysis from made-up rows.
pub(super) async fn try_out(
    site: &Site,
    tables: &[Described],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> Tried {
    parse_trial(run(site, Command::Try, tables, analysis, parameters).await)
}

/// Returns the response of [`crate::AnalysisTrial::accuracy`].
///
/// # Errors
/// A sentence that says why the program has not answered.
pub(super) async fn accuracy(site: &Site, tables: &[Described], analysis: &Analysis) -> Result<Value, String> {
    run(site, Command::Accuracy, tables, analysis, &analysis.usual_values()).await
}

async fn run(
    site: &Site,
    command: Command,
    tables: &[Described],
    analysis: &Analysis,
    parameters: &Map<String, Value>,
) -> Result<Value, String> {
    let trial = site.trial().ok_or("This program cannot try analyses on made-up rows.")?;
    let described = tables.iter().map(|table| (table.name.clone(), json!(table.table)));
    let request = json!(Request {
        tables: described.collect(),
        analysis,
        parameters,
    });
    let digest = hex::encode(crypto::sha256(format!("{command:?} {request}").as_bytes()));
    if let Some(response) = known(&digest) {
        return Ok(response);
    }
    let slots = match command {
        Command::Try => &TRYING,
        Command::Accuracy => &MEASURING,
    };
    // Nobody closes them.
    let _slot = slots.acquire().await;
    if let Some(response) = known(&digest) {
        return Ok(response);
    }
    let running = tokio::task::spawn_blocking(move || match command {
        Command::Try => trial.answer(&request),
        Command::Accuracy => trial.accuracy(&request),
    });
    let response = running.await.map_err(|why| why.to_string())??;
    let mut known = KNOWN.lock();
    if known.len() >= MAX_KNOWN {
        known.pop_front();
    }
    known.push_back((digest, response.clone()));
    Ok(response)
}

fn known(digest: &str) -> Option<Value> {
    let known = KNOWN.lock();
    let found = known.iter().find(|(one, _)| one == digest);
    found.map(|(_, response)| response.clone())
}

fn parse_trial(response: Result<Value, String>) -> Tried {
    let answer = match response {
        Ok(answer) => answer,
        Err(why) => return Tried::Missing(why),
    };
    if let Some(mistake) = answer.get("refused") {
        return match Mistake::deserialize(mistake) {
            Ok(mistake) => Tried::Refused(mistake),
            Err(why) => Tried::Missing(format!("The trial has no answer that this program knows: {why}.")),
        };
    }
    match Answer::deserialize(&answer) {
        Ok(answer) => Tried::Answer(Arc::new(answer)),
        Err(_) => Tried::Missing("The trial has no answer that this program knows.".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_answers_or_says_what_to_do() {
        let tried = parse_trial;
        let counts = json!({"by": [], "groups": [{"group": [], "people": 12}], "peopleWithin": 6, "smallestShown": 22});
        assert!(matches!(tried(Ok(counts)), Tried::Answer(_)));
        let refused = json!({"refused": {"line": 2, "text": "No table is called `x`.", "wayOut": "Write another."}});
        assert!(matches!(tried(Ok(refused)), Tried::Refused(Mistake { line: 2, .. })));
        assert!(matches!(tried(Ok(json!({"groups": 7}))), Tried::Missing(_)));
        assert!(matches!(tried(Err("Install it.".into())), Tried::Missing(why) if why == "Install it."));
    }
}
