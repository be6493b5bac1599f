//! Batched calls to the constitution. Compiling the constitution takes longer than calling it, so a single script run
//! evaluates many proposals.
//!
//! `validate` and `resolve` receive the same arguments as they would from the service, and read the tables of a single
//! state. The `service` module runs the complete proposal procedure.

use std::sync::{Arc, LazyLock};

use kv::State;
use sandbox::{Budget, Call, Context, DEFAULT_CONSTITUTION, Engine, RuntimeLimits, Tables};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{
    people::people,
    service::{ENGINE, SCRIPT_BUDGET},
};

/// JavaScript appended to the constitution to evaluate a batch of proposals and list the action names.
const BATCH_SCRIPT: &str = "
export function ask(proposals) {
  const shown = (decision) => (decision.wait === undefined ? decision : `Waits ${decision.wait.days} days`);
  return proposals.flatMap(([text, questions]) => {
    const { valid, description } = validate(text);
    return questions.map(([proposer, ballots, id, waiting]) => {
      const decided = (votes) => resolve(text, proposer, votes, id, waiting ?? undefined);
      return ballots.map((votes) => (valid ? shown(decided(votes)) : `Refused: ${description}`));
    });
  });
}
export function names() {
  return [...ACTIONS.keys()];
}
";
/// A proposal ID that is never used by a real proposal.
const UNUSED_PROPOSAL_ID: &str = "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff";
/// Number of proposals evaluated per script call.
const BATCH_SIZE: usize = 60;

static MODULE: LazyLock<Arc<str>> = LazyLock::new(|| format!("{DEFAULT_CONSTITUTION}{BATCH_SCRIPT}").into());

/// A set of votes, as pairs of member name and vote.
pub(crate) type Votes = Vec<(&'static str, bool)>;

pub(crate) struct ProposalQuery<'a> {
    pub(crate) actions: &'a Value,
    pub(crate) proposer: &'a str,
    /// Alternative sets of votes, each evaluated separately.
    pub(crate) votes: Vec<Votes>,
    /// The proposal's ID, if the proposal is recorded in the state.
    pub(crate) id: Option<&'a str>,
    /// Progress of the decision's waiting period, or `None` to simulate a service that does not support waiting
    /// periods.
    pub(crate) waiting: Option<&'static str>,
}

/// Returns the outcome for each proposal and set of votes: `Open`, `Accepted`, `Rejected`, `Waits` followed by the
/// duration, or `Refused: ` followed by the reason.
pub(crate) fn ask(state: &State, questions: &[ProposalQuery<'_>]) -> Vec<Vec<String>> {
    let id = |name: &str| people().members[name].id.clone();
    let vote = |(name, yes): &(&str, bool)| json!({ "member_id": id(name), "vote": yes });
    let asked = |question: &ProposalQuery<'_>| {
        let votes: Vec<Vec<Value>> = question.votes.iter().map(|votes| votes.iter().map(vote).collect()).collect();
        json!([id(question.proposer), votes, question.id.unwrap_or(UNUSED_PROPOSAL_ID), question.waiting])
    };
    // Consecutive questions about one proposal share its text and its validation.
    let proposals: Vec<Value> = questions
        .chunk_by(|one, next| one.actions == next.actions)
        .map(|group| {
            let text = json!({ "actions": group[0].actions }).to_string();
            json!([text, group.iter().map(asked).collect::<Value>()])
        })
        .collect();
    proposals.chunks(BATCH_SIZE).flat_map(|some| ask_some(state, json!(some))).collect()
}

/// Returns the names of all actions that the constitution defines.
pub(crate) fn action_names() -> Vec<String> {
    call(&State::default(), "names", Vec::new())
}

fn ask_some(state: &State, proposals: Value) -> Vec<Vec<String>> {
    call(state, "ask", vec![proposals])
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
    let answer = ENGINE.run("ask", &call, &mut StateTables(state), &mut Budget::new(SCRIPT_BUDGET)).unwrap();
    serde_json::from_value(answer.value).unwrap()
}

struct StateTables<'a>(&'a State);

impl Tables for StateTables<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(table, key).map(|found| found.value.to_vec())
    }

    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.0.iter(table).map(|(key, found)| (key.to_vec(), found.value.to_vec())).collect()
    }

    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64> {
        self.0.get(table, key).map(|found| found.written.seqno)
    }
}
