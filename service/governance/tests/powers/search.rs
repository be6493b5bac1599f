//! Searches for privilege escalation by a single party. The search tries sequences of proposals without any votes from
//! voting members, starting from states in which a voting member is or was active. All non-voting members vote for
//! every proposal.

use std::{
    collections::BTreeSet,
    sync::{Mutex, OnceLock},
    thread,
};

use serde_json::{Value, json};

use crate::{
    people::people,
    permissive::gained_permissions,
    phases::{phases, with_status},
    runs::{ProposalQuery, Votes, ask},
    service::{Service, in_parallel},
    table::{fill, row_actions, rows},
};

const HOSTILE: &str = include_str!("hostile.txt");
/// An arbitrary fixed seed, which makes the random sequences reproducible.
const SEED: u64 = 0x5ead;
/// The members with the recovery, CGS and contract operator roles.
static OTHER_ROLES: [&str; 3] = ["reco", "cgso", "cont"];

/// Returns the proposals to try: every proposal in `powers.tsv`, plus the malicious proposals in `hostile.txt`.
fn candidates() -> Vec<&'static Value> {
    static CANDIDATES: OnceLock<Vec<Value>> = OnceLock::new();
    let candidates = CANDIDATES.get_or_init(|| {
        let hostile = HOSTILE.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(row_actions);
        let all = rows().into_iter().map(|row| row.actions).chain(hostile);
        let mut seen = BTreeSet::new();
        let filled = all.map(|actions| fill(&actions, &people().values));
        filled.filter(|actions| seen.insert(actions.to_string())).collect()
    });
    candidates.iter().collect()
}

/// Returns whether to run the complete search, as `cargo xtask seeds` does, instead of the shorter search used in
/// regular test runs.
pub(crate) fn is_complete() -> bool {
    std::env::var_os("EVERY_PLACE").is_some()
}

/// Returns how many random sequences to try: `all` in the complete search, and an eighth of that otherwise.
fn sequences(all: usize) -> usize {
    if is_complete() { all } else { all / 8 }
}

/// Returns the roles other than the operator to try in the initial state with this number: all of them in the complete
/// search, and otherwise one in rotation.
fn other_roles(state_number: usize) -> &'static [&'static str] {
    if is_complete() { &OTHER_ROLES } else { std::slice::from_ref(&OTHER_ROLES[state_number % OTHER_ROLES.len()]) }
}

/// A named initial state.
type InitialState = (&'static str, Service);

/// Returns the initial states that have active voting members.
fn with_voting_members() -> Vec<InitialState> {
    let [_, first, open, recovering] = phases().clone();
    let waiting = with_status(&open, "WaitingForRecoveryShares");
    vec![("first", first), ("open", open), ("recovering", recovering), ("waiting", waiting)]
}

/// Returns initial states in which the last active voting member was removed, or was made inactive by a repeated
/// `set_member` action. The consortium still counts as formed in these states (D32).
fn without_voting_members() -> Vec<InitialState> {
    let again = |name: &str| format!("set_member {{\"cert\": \"<{name}.pem>\", \"member_data\": {{}}}}");
    let remove = |name: &str| format!("remove_member {{\"member_id\": \"<{name}>\"}}");
    let after = |phase: usize, actions: String| {
        let mut service = phases()[phase].clone();
        service.pass(&fill(&row_actions(&actions), &people().values));
        assert_eq!(service.active(&["alice", "bob"]), [""; 0]);
        service
    };
    let both = |first_action: String, other: String| format!("{first_action} && {other}");
    let open_again = after(2, both(again("alice"), again("bob")));
    let open_removed = after(2, both(remove("alice"), remove("bob")));
    vec![
        ("first, again", after(1, again("alice"))),
        ("first, removed", after(1, remove("alice"))),
        ("recovering, again", with_status(&open_again, "Recovering")),
        ("waiting, removed", with_status(&open_removed, "WaitingForRecoveryShares")),
        ("open, again", open_again),
        ("open, removed", open_removed),
    ]
}

/// Tries every candidate proposal. In each resulting state, tries the proposals that have become acceptable and, for
/// one initial state, the proposals that change the same tables. Finally tries random sequences of proposals.
pub(crate) fn d32_operators_alone_cannot_extend_rights() {
    let mut findings = Vec::new();
    for (name, start) in with_voting_members() {
        let first = acceptable(&start, "oper", &candidates());
        let to_try = if name == "open" && is_complete() { candidates() } else { preparations() };
        let steps = step_all(name, &start, &start, "oper", &first, &mut findings);
        let different: Vec<&Step> = steps.iter().filter(|step| step.is_new).collect();
        assert!(different.len() > 8, "{name}: operators can decide some proposals alone");
        let is_whole = name == "open" || is_complete();
        for Step { changed, state, .. } in different.into_iter().step_by(if is_whole { 1 } else { 6 }) {
            let is_related = |actions: &&'static Value| {
                let alone = steps.iter().find(|step| step.actions == *actions);
                alone.is_none_or(|step| name == "open" && !step.changed.is_disjoint(changed))
            };
            let mut second = acceptable(state, "oper", &to_try);
            second.retain(is_related);
            step_all(name, &start, state, "oper", &second, &mut findings);
        }
        try_sequences(name, &start, "oper", sequences(16), &mut findings);
    }
    report(findings);
}

/// Runs the search as a member that holds every role, with all runtime options disabled.
pub(crate) fn d32_all_roles_combined_cannot_extend_rights() {
    let mut findings = Vec::new();
    for (name, mut start) in with_voting_members() {
        start.activate("zoe");
        step_all(name, &start, &start, "zoe", &acceptable(&start, "zoe", &candidates()), &mut findings);
        try_sequences(name, &start, "zoe", sequences(8), &mut findings);
    }
    report(findings);
}

pub(crate) fn d32_no_rights_gained_after_last_voting_member_leaves() {
    let mut findings = Vec::new();
    for (number, (name, start)) in
        without_voting_members().into_iter().step_by(if is_complete() { 1 } else { 3 }).enumerate()
    {
        for actor in ["oper"].iter().chain(other_roles(number)) {
            step_all(name, &start, &start, actor, &acceptable(&start, actor, &candidates()), &mut findings);
        }
        try_sequences(name, &start, "oper", sequences(8), &mut findings);
    }
    report(findings);
}

/// With all runtime options disabled, the recovery, CGS and contract operator roles grant no rights. On its own, a
/// member with such a role can only do what every member can.
pub(crate) fn d32_other_roles_have_no_rights_alone() {
    let mut findings = Vec::new();
    for (number, (name, start)) in with_voting_members().into_iter().enumerate() {
        let actors = if name == "open" { &OTHER_ROLES } else { other_roles(number) };
        for actor in actors {
            for Step { changed, .. } in
                step_all(name, &start, &start, actor, &acceptable(&start, actor, &candidates()), &mut findings)
            {
                let harmless = |table: &String| table.ends_with("_status") || table.ends_with(".cgs_consortium");
                if !changed.iter().all(harmless) {
                    findings.push(format!("{name}: {actor} changes {changed:?} alone"));
                }
            }
        }
    }
    report(findings);
}

fn report(mut findings: Vec<String>) {
    findings.sort();
    findings.dedup();
    assert!(findings.is_empty(), "{} findings:\n{}", findings.len(), findings.join("\n"));
}

/// Returns the proposals that are accepted either without any votes or with the votes of all non-voting members.
fn acceptable(from: &Service, actor: &str, proposals: &[&'static Value]) -> Vec<&'static Value> {
    let together: Votes = from.non_voting().into_iter().map(|name| (name, true)).collect();
    let votes = vec![Vec::new(), together];
    let question = |actions: &&'static Value| ProposalQuery {
        actions,
        proposer: actor,
        votes: votes.clone(),
        id: None,
        waiting: None,
    };
    let questions: Vec<_> = proposals.iter().map(question).collect();
    let (first, second) = questions.split_at(questions.len() / 2);
    let answers = thread::scope(|scope| {
        let other = scope.spawn(|| ask(&from.state, second));
        [ask(&from.state, first), other.join().unwrap()].concat()
    });
    let answers = proposals.iter().zip(answers);
    let accepted = answers.filter(|(_, answers)| answers.iter().any(|answer| answer == "Accepted"));
    accepted.map(|(actions, _)| *actions).collect()
}

/// Returns the proposals that an operator can pass before the consortium is formed. The privilege escalation search
/// tries them again in later states.
fn preparations() -> Vec<&'static Value> {
    static PREPARATIONS: OnceLock<Vec<&Value>> = OnceLock::new();
    PREPARATIONS.get_or_init(|| acceptable(&phases()[0], "oper", &candidates())).clone()
}

/// A proposal that was accepted and applied, with the resulting state.
struct Step {
    actions: &'static Value,
    /// Whether the search has not seen the resulting state before.
    is_new: bool,
    /// The tables that the proposal changed.
    changed: BTreeSet<String>,
    state: Service,
}

/// Submits each proposal to its own copy of the state `from`, and returns the proposals that were applied.
fn step_all(
    place: &str,
    start: &Service,
    from: &Service,
    actor: &str,
    proposals: &[&'static Value],
    findings: &mut Vec<String>,
) -> Vec<Step> {
    let steps = Mutex::new((Vec::new(), BTreeSet::from([contents(from)])));
    let found = in_parallel(proposals, |actions| {
        let mut state = from.clone();
        let result = step(start, &mut state, actor, actions);
        if result == Ok(true) {
            let (steps, seen) = &mut *steps.lock().unwrap();
            let is_new = seen.insert(contents(&state));
            steps.push(Step { actions, is_new, changed: changes(from, &state), state });
        }
        let why = result.err().map(|why| format!("{place}: {actor}: {why}: {}", abbreviate(actions)));
        why.into_iter().collect()
    });
    findings.extend(found);
    steps.into_inner().unwrap().0
}

/// Submits a proposal, has all non-voting members vote for it, and returns whether it was applied.
fn step(start: &Service, service: &mut Service, actor: &str, actions: &Value) -> Result<bool, String> {
    let proposed = match service.propose(actor, actions) {
        Ok(proposed) => proposed,
        Err(error) if error.status == 400 => return Ok(false),
        Err(error) => return Err(format!("{} {}", error.status, error.message)),
    };
    if proposed.state == "Open" {
        let voters = service.non_voting();
        if service.vote_all(&voters, true, &proposed.id).state != "Open" {
            return Err("decided by votes of non-voting members".into());
        }
    }
    let gained = gained_permissions(&start.state, &service.state);
    if gained.is_empty() { Ok(proposed.state == "Accepted") } else { Err(gained.join("; ")) }
}

/// Submits random sequences of three proposals, each with up to three actions, most of which are acceptable in the
/// initial state. After each step, the proposals that are still open are resolved again.
fn try_sequences(place: &str, start: &Service, actor: &str, count: usize, findings: &mut Vec<String>) {
    let each = |proposals: &[&'static Value]| -> Vec<&'static Value> {
        proposals.iter().flat_map(|actions| actions.as_array().unwrap()).collect()
    };
    let acceptable = each(&acceptable(start, actor, &candidates()));
    let all = each(&candidates());
    let mut random = Random(SEED);
    let mut proposal = || {
        let length = 1 + random.below(3);
        let action = |_| {
            let from = if random.below(8) == 0 { &all } else { &acceptable };
            from[random.below(from.len())].clone()
        };
        Value::Array((0..length).map(action).collect())
    };
    let sequences: Vec<[Value; 3]> = (0..count).map(|_| [proposal(), proposal(), proposal()]).collect();
    findings.extend(in_parallel(&sequences, |sequence| {
        let mut service = start.clone();
        for (number, actions) in sequence.iter().enumerate() {
            let why = step(start, &mut service, actor, actions).err().or_else(|| resolve_again(start, &mut service));
            if let Some(why) = why {
                return vec![format!("{place}: {actor}: {why}: {}", abbreviate(&json!(sequence[..=number])))];
            }
        }
        Vec::new()
    }));
}

/// Resolves the open proposals again, and reports a finding if a proposal that needed votes is accepted without them
/// and extends rights.
fn resolve_again(start: &Service, service: &mut Service) -> Option<String> {
    let again = service.resolve_open();
    let accepted = again.iter().find(|proposed| proposed.state == "Accepted")?;
    let gained = gained_permissions(&start.state, &service.state);
    (!gained.is_empty()).then(|| format!("later {accepted:?}: {}", gained.join("; ")))
}

/// Abbreviates long strings in actions, such as certificates, for use in findings.
fn abbreviate(actions: &Value) -> Value {
    match actions {
        Value::String(text) if text.len() > 100 => json!(format!("{}...", &text[..text.floor_char_boundary(40)])),
        Value::Array(items) => items.iter().map(abbreviate).collect(),
        Value::Object(members) => members.iter().map(|(name, item)| (name.clone(), abbreviate(item))).collect(),
        other => other.clone(),
    }
}

/// A record as (table, key, value).
type Entry = (String, Vec<u8>, Vec<u8>);

/// Returns the governance records, excluding proposal records and records that contain randomised certificates.
fn contents(service: &Service) -> BTreeSet<Entry> {
    const RECORDS: [&str; 4] = ["proposals", "proposals_info", "cose_history", "cose_recent_proposals"];
    let watched = |name: &&str| {
        name.strip_prefix("public:ccf.gov.").is_some_and(|short| {
            !RECORDS.contains(&short) && short != "nodes.endorsed_certificates" && short != "service.info"
        })
    };
    let entries = |name: &str| -> Vec<Entry> {
        let entry =
            |(key, found): (&bytes::Bytes, &kv::Versioned)| (name.to_owned(), key.to_vec(), found.value.to_vec());
        service.state.iter(name).map(entry).collect()
    };
    service.state.map_names().filter(watched).flat_map(entries).collect()
}

fn changes(from: &Service, to: &Service) -> BTreeSet<String> {
    let old = contents(from);
    let new = contents(to);
    old.symmetric_difference(&new).map(|(table, ..)| table.clone()).collect()
}

/// An xorshift generator, for reproducible random choices.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % end as u64).unwrap()
    }
}
