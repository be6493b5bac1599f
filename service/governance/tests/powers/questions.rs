//! Batches of calls to the constitution: compiling it takes longer than the calls, so one script evaluates many
//! proposals.
//!
//! `validate` and `resolve` get the same arguments as from the service, and the tables of one state. The complete
//! procedure is in `service`.

use std::sync::{Arc, LazyLock};

use kv::State;
use sandbox::{Budget, Call, Context, DEFAULT_CONSTITUTION, Engine, RuntimeLimits, Tables};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{
    people::people,
    service::{ENGINE, SCRIPT_BUDGET},
};

/// Appended to the text of the constitution.
const ASK: &str = "
export function ask(questions) {
  return questions.map(([text, proposer, ballots, id, waiting]) => {
    const { valid, description } = validate(text);
    const decided = (votes) => resolve(text, proposer, votes, id, waiting ?? undefined);
    const shown = (decision) => (decision.wait === undefined ? decision : `Waits ${decision.wait.days} days`);
    return ballots.map((votes) => (valid ? shown(decided(votes)) : `Refused: ${description}`));
  });
}
export function names() {
  return [...ACTIONS.keys()];
}
";
/// An unused proposal id.
const UNKNOWN: &str = "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff";
/// Number of proposals in one call.
const BATCH: usize = 60;

static MODULE: LazyLock<Arc<str>> = LazyLock::new(|| format!("{DEFAULT_CONSTITUTION}{ASK}").into());

/// Votes by name.
pub(crate) type Votes = Vec<(&'static str, bool)>;

/// A proposal with sets of votes to evaluate.
pub(crate) struct Question<'a> {
    pub(crate) actions: &'a Value,
    pub(crate) proposer: &'a str,
    /// Sets of votes.
    pub(crate) votes: Vec<Votes>,
    /// The id of a recorded proposal.
    pub(crate) id: Option<&'a str>,
    /// How far the wait of the decision is, for a service whose decisions can wait.
    pub(crate) waiting: Option<&'static str>,
}

/// Returns the result for each proposal and set of votes: `Open`, `Accepted`, `Rejected`, `Waits` with the time, or
/// `Refused: ` with the reason.
pub(crate) fn ask(state: &State, questions: &[Question<'_>]) -> Vec<Vec<String>> {
    let id = |name: &str| people().members[name].id.clone();
    let vote = |(name, yes): &(&str, bool)| json!({ "member_id": id(name), "vote": yes });
    let asked = |question: &Question<'_>| {
        let text = json!({ "actions": question.actions }).to_string();
        let votes: Vec<Vec<Value>> = question
            .votes
            .iter()
            .map(|votes| votes.iter().map(vote).collect())
            .collect();
        json!([
            text,
            id(question.proposer),
            votes,
            question.id.unwrap_or(UNKNOWN),
            question.waiting
        ])
    };
    let asked: Vec<Value> = questions.iter().map(asked).collect();
    asked
        .chunks(BATCH)
        .flat_map(|some| ask_some(state, json!(some)))
        .collect()
}

/// Returns the names of all actions.
pub(crate) fn action_names() -> Vec<String> {
    call(&State::default(), "names", Vec::new())
}

fn ask_some(state: &State, questions: Value) -> Vec<Vec<String>> {
    call(state, "ask", vec![questions])
}

fn call<T: DeserializeOwned>(state: &State, function: &str, arguments: Vec<Value>) -> T {
    let call = Call {
        module_name: "public:ccf.gov.constitution[0]".into(),
        module_text: MODULE.clone(),
        function: function.into(),
        arguments,
        context: Context::ReadOnly,
        created_at_ms: 1_760_000_000_000,
        seed: [0; 32],
        limits: RuntimeLimits::BASE,
    };
    let answer = ENGINE
        .run("ask", &call, &mut StateTables(state), &mut Budget::new(SCRIPT_BUDGET))
        .unwrap();
    serde_json::from_value(answer.value).unwrap()
}

struct StateTables<'a>(&'a State);

impl Tables for StateTables<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(table, key).map(|found| found.value.to_vec())
    }

    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.0
            .iter(table)
            .map(|(key, found)| (key.to_vec(), found.value.to_vec()))
            .collect()
    }

    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64> {
        self.0.get(table, key).map(|found| found.written.seqno)
    }
}
