//! What pages have shown of things whose earlier states the service does not keep: the clauses of sealed texts, and what is in force
//! under a contract. The agent has a note for each.

use agent::Agent;
use client::Service;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::whose;

/// Time for which changes of what is in force stay marked, in seconds since the reader has seen them first.
const MARKED_SECONDS: i64 = 24 * 3600;

/// A state that was shown, and the one before it. The changes stay marked when a page is loaded again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ShownState<T> {
    last: T,
    before: Option<T>,
    /// Time at which the last one was shown first, in seconds since 1970.
    at: i64,
}

/// Returns the name of the note about a thing, such as `sealed/trial`.
fn name(service: &Service, thing: &str) -> String {
    let digest = hex::encode(crypto::sha256(format!("{}/{thing}", whose(service)).as_bytes()));
    format!("shown-{}", digest.get(..32).unwrap_or_default())
}

/// Returns the state that the reader has seen before the present one, and how many seconds ago this one was shown first.
pub(crate) fn before<T>(agent: &Agent, service: &Service, thing: &str, now: &T) -> Option<(T, i64)>
where
    T: PartialEq + DeserializeOwned,
{
    let known: ShownState<T> = agent.note(&name(service, thing))?;
    if known.last == *now {
        return Some((known.before?, client::now() - known.at));
    }
    Some((known.last, 0))
}

/// Returns the state that the reader has seen before the present one, for a day after the first look at this one, and notes that it is
/// shown.
pub(crate) fn lately<T>(agent: &Agent, service: &Service, thing: &str, now: &T) -> Option<T>
where
    T: Clone + PartialEq + Serialize + DeserializeOwned,
{
    let before = before(agent, service, thing, now);
    note(agent, service, thing, now.clone());
    before
        .filter(|(_, age)| *age < MARKED_SECONDS)
        .map(|(before, _)| before)
}

/// Notes that a page shows the present state.
pub(crate) fn note<T>(agent: &Agent, service: &Service, thing: &str, now: T)
where
    T: PartialEq + Serialize + DeserializeOwned,
{
    let name = name(service, thing);
    let known: Option<ShownState<T>> = agent.note(&name);
    if known.as_ref().is_some_and(|known| known.last == now) {
        return;
    }
    let shown = ShownState {
        last: now,
        before: known.map(|known| known.last),
        at: client::now(),
    };
    if let Err(why) = agent.keep_note(&name, &shown) {
        tracing::warn!(why = why.message(), thing, "failed to record what was viewed");
    }
}
