//! Checks the first part of `tests/data/terms.tsv`, which specifies the members that decide on contracts with terms.

use std::sync::OnceLock;

use ledger::tables;
use serde_json::{Value, json};

use crate::{
    people::{LATE_MEMBER, people},
    phases::{enable, phases},
    runs::{ProposalQuery, Votes, ask},
    service::{Service, in_parallel},
    table::{OPTIONS, fill, row_actions},
};

const TEXT: &str = include_str!("../../../../tests/data/terms.tsv");
/// Expected number of rows. It is hard-coded so that accidentally deleted rows are detected.
const ROWS: usize = 66;
const PROPOSERS: [&str; 4] = ["alice", LATE_MEMBER, "cont", "cgso"];
const TERMS_TABLE: &str = "public:ccf.gov.contract_terms";

struct Row {
    name: String,
    /// The expected outcome codes, indexed by proposer and then by state.
    letters: Vec<Vec<char>>,
    actions: Value,
}

fn rows() -> Vec<Row> {
    let decisions = TEXT.split("# == Requests").next().unwrap();
    let lines = decisions.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let rows: Vec<Row> = lines.map(row).collect();
    assert_eq!(rows.len(), ROWS, "a row was added or lost: count again");
    rows
}

fn row(line: &str) -> Row {
    let (head, actions) = line.split_once(" | ").unwrap_or_else(|| panic!("no actions: {line}"));
    let mut words: Vec<&str> = head.split_whitespace().collect();
    let letters = words.split_off(words.len() - PROPOSERS.len());
    let letters: Vec<Vec<char>> = letters.iter().map(|word| word.chars().collect()).collect();
    assert!(letters.iter().all(|letters| letters.len() == 2), "{line}");
    Row { name: words.join(" "), letters, actions: fill(&row_actions(actions), &people().values) }
}

/// Returns the two service states under test: live and paused.
fn states() -> &'static [Service; 2] {
    static STATES: OnceLock<[Service; 2]> = OnceLock::new();
    STATES.get_or_init(|| {
        let mut live = phases()[2].clone();
        let carol = &people().members[LATE_MEMBER];
        live.pass(&json!([{ "name": "set_member", "args": { "cert": carol.certificate, "member_data": carol.data } }]));
        live.activate(LATE_MEMBER);
        let contract = |id: &str, terms: Value| {
            json!([{ "name": "set_contract", "args": { "contractId": id, "contract": { "data": 1, "terms": terms } } }])
        };
        let parties = json!([people().members["alice"].id, people().members["bob"].id]);
        let limits = json!([{ "kind": "secret", "most": 20 }]);
        accept(&mut live, &contract("ours", json!({
            "parties": parties, "validUntil": "2027-06-30T00:00:00Z", "limits": limits,
            "budgets": [{ "name": "privacy", "most": 8000, "owners": [parties[1]] }],
        })), &["alice", "bob"]);
        let end = json!({ "validUntil": "2027-06-30T00:00:00Z" });
        accept(&mut live, &contract("all", end), &["alice", "bob", LATE_MEMBER]);
        accept(&mut live, &json!([{ "name": "set_clean_room_policy", "args": {
            "contractId": "ours", "type": "replace", "from": "2027-01-31T00:00:00Z",
            "claims": { "x-ms-sevsnpvm-hostdata": "aa" },
        } }]), &["alice", "bob"]);
        let both = ["alice", "bob"].map(|name| people().members[name].id.as_str());
        live.write(&stuck_contract_records(both));
        let live = enable(&live, &OPTIONS.map(|(_, option)| option));
        let mut paused = live.clone();
        let mut writes = kv::WriteSet::default();
        writes.remove(tables::MEMBERS_INFO, people().members["bob"].id.clone());
        paused.write(&writes);
        [live, paused]
    })
}

/// Returns the records of a contract that older rules accepted, but whose results can never be approved because no
/// reviewer is allowed to see them first.
fn stuck_contract_records(parties: [&str; 2]) -> kv::WriteSet {
    let recipients = parties.map(|id| json!({ "id": id, "idType": "member" }));
    let results = json!({ "reviewers": parties, "needs": 2, "recipients": recipients });
    let terms = json!({ "parties": parties, "validUntil": "2027-06-30T00:00:00Z", "results": results });
    let mut writes = kv::WriteSet::default();
    writes.put("public:ccf.gov.accepted_contracts", "stuck", json!({ "data": 1, "terms": terms }).to_string());
    writes.put(TERMS_TABLE, "stuck", json!({ "terms": terms, "unanimous": false }).to_string());
    writes
}

fn accept(service: &mut Service, actions: &Value, voters: &[&str]) {
    let mut proposed = service.propose(voters[0], actions).unwrap_or_else(|why| panic!("{why}: {actions}"));
    for name in voters {
        assert_eq!(proposed.state, "Open", "{proposed:?}");
        proposed = service.accept(name, &proposed.id);
    }
    assert_eq!(proposed.state, "Accepted", "{proposed:?}: {actions}");
}

/// Returns the sets of votes to try for an outcome code in `terms.tsv`, each with the expected proposal state.
fn cases(letter: char) -> Vec<(Votes, &'static str)> {
    let yes = |names: &[&'static str]| -> Votes { names.iter().map(|name| (*name, true)).collect() };
    let others = ["oper", "boss", "reco", "cgso", "cont"];
    let everybody = yes(&[&others[..], &["alice", "bob", LATE_MEMBER]].concat());
    let with = |votes: Votes, no: &'static str| [votes, vec![(no, false)]].concat();
    match letter {
        'P' => vec![
            (Vec::new(), "Open"),
            (yes(&[&others[..], &["alice", LATE_MEMBER]].concat()), "Open"),
            (yes(&["alice", "bob"]), "Accepted"),
            (with(with(yes(&["alice", "bob"]), LATE_MEMBER), "boss"), "Accepted"),
        ],
        'B' => vec![
            (yes(&["alice", "bob"]), "Open"),
            (yes(&["alice", LATE_MEMBER]), "Open"),
            (yes(&["alice", "bob", LATE_MEMBER]), "Accepted"),
        ],
        'A' => vec![
            (yes(&[&others[..], &["alice", "bob"]].concat()), "Open"),
            (yes(&["bob", LATE_MEMBER]), "Open"),
            (everybody, "Accepted"),
        ],
        'O' => vec![(Vec::new(), "Open"), (everybody, "Open")],
        '1' => vec![(Vec::new(), "Accepted")],
        'R' => vec![(Vec::new(), "Rejected"), (everybody, "Rejected")],
        'X' => vec![(Vec::new(), "Refused")],
        other => panic!("the table has a letter {other}"),
    }
}

/// Checks every row of `terms.tsv` for every proposer in both states. Proposals that the parties accept also go through
/// the complete procedure of proposal, vote and `apply`.
pub(crate) fn parties_decide_on_contracts_with_terms() {
    let rows = rows();
    let states = states();
    let mut findings = in_parallel(&rows, |row| {
        let mut found = Vec::new();
        for (state, service) in states.iter().enumerate() {
            let cases: Vec<_> = row.letters.iter().map(|letters| cases(letters[state])).collect();
            let questions: Vec<ProposalQuery<'_>> = PROPOSERS
                .iter()
                .zip(&cases)
                .map(|(proposer, cases)| ProposalQuery {
                    actions: &row.actions,
                    proposer,
                    votes: cases.iter().map(|(votes, _)| votes.clone()).collect(),
                    id: None,
                    waiting: None,
                })
                .collect();
            for ((proposer, cases), answers) in PROPOSERS.iter().zip(&cases).zip(ask(&service.state, &questions)) {
                for ((votes, expected), answer) in cases.iter().zip(answers) {
                    if !answer.starts_with(expected) {
                        let answer = answer.lines().next().unwrap_or_default();
                        found.push(format!(
                            "{} [{proposer}, state {}], votes {votes:?}: {expected}, but {answer}",
                            row.name,
                            state + 1
                        ));
                    }
                }
            }
        }
        if row.letters[0][0] == 'P' {
            accept(&mut states[0].clone(), &row.actions, &["alice", "bob"]);
        }
        found
    });
    findings.sort();
    assert!(findings.is_empty(), "{} findings:\n{}", findings.len(), findings.join("\n"));
}

/// Checks the records written when a contract is accepted, extended and renewed.
pub(crate) fn accepted_terms_are_in_force() {
    let mut service = states()[0].clone();
    let ours = service.json(TERMS_TABLE, b"ours");
    assert_eq!((&ours["unanimous"], &ours["terms"]["limits"][0]["most"]), (&json!(false), &json!(20)));
    assert_eq!(service.json(TERMS_TABLE, b"all")["unanimous"], true);
    let raised = json!([{ "kind": "secret", "most": 30 }]);
    let more = json!({ "contractId": "ours", "validUntil": "2027-12-31T00:00:00Z", "limits": raised,
        "budgets": [{ "name": "privacy", "most": 9000 }] });
    accept(&mut service, &json!([{ "name": "extend_contract", "args": more }]), &["bob", "alice"]);
    let extended = service.json(TERMS_TABLE, b"ours");
    assert_eq!(extended["terms"]["validUntil"], "2027-12-31T00:00:00Z");
    assert_eq!((&extended["terms"]["limits"], &extended["terms"]["parties"]), (&raised, &ours["terms"]["parties"]));
    let budget = json!({ "name": "privacy", "most": 9000, "owners": ours["terms"]["budgets"][0]["owners"] });
    assert_eq!(extended["terms"]["budgets"], json!([budget]));
    let voted = service.json("public:ccf.gov.accepted_contracts", b"ours");
    assert_eq!(voted["terms"], ours["terms"], "what was voted stays");
    accept(&mut service, &json!([{ "name": "enable_ca", "args": { "contractId": "ours" } }]), &["alice", "bob"]);
    let terms = json!({ "parties": ours["terms"]["parties"], "replaces": "ours" });
    let renewal = json!({ "contractId": "two", "contract": { "data": 2, "terms": terms } });
    let renewal = json!([{ "name": "set_contract", "args": renewal }]);
    accept(&mut service, &renewal, &["alice", "bob"]);
    assert_eq!(service.json(TERMS_TABLE, b"ours")["replacedBy"], "two");
    assert_eq!(service.json("public:ccf.gov.ca", b"two"), json!({ "enabled": "true", "requestId": "1" }));
    let again = renewal.to_string().replace("\"two\"", "\"three\"");
    let refused = service.propose("alice", &serde_json::from_str(&again).unwrap()).unwrap_err();
    assert!(refused.message.contains("contract 'ours' was replaced by 'two'"), "{refused}");
    check_budgets_keep_their_units(&mut service, &ours["terms"]["parties"]);
    let signed = service.json("public:cgs.signed_time", &kv::UNIT_KEY);
    assert!(signed["createdAt"].as_i64().unwrap() > 1_760_000_000, "{signed}");
}

/// The contract `two` has no budgets, and replaces a contract whose budget `privacy` has no unit.
fn check_budgets_keep_their_units(service: &mut Service, parties: &Value) {
    let renewal = |id: &str, replaces: &str, budget: Value| {
        let terms = json!({ "parties": parties, "replaces": replaces, "budgets": [budget] });
        json!([{ "name": "set_contract", "args": { "contractId": id, "contract": { "data": 3, "terms": terms } } }])
    };
    let extension = |contract: &str, budget: Value| json!([{ "name": "extend_contract", "args": { "contractId": contract, "budgets": [budget] } }]);
    let budget = |name: &str, most: u64, unit: Option<&str>| json!({ "name": name, "most": most, "unit": unit });
    let assert_refused = |service: &mut Service, actions: Value, says: &str| {
        let refused = service.propose("alice", &actions).unwrap_err();
        assert!(refused.message.contains(says), "{refused}");
    };
    let rho = Some("rho");
    assert_refused(service, renewal("three", "two", budget("gauss", 1, Some("mu"))), "budgets[0].unit");
    accept(service, &renewal("three", "two", budget("gauss", 1000, rho)), &["alice", "bob"]);
    for (most, unit) in [(2000, None), (3000, rho)] {
        accept(service, &extension("three", budget("gauss", most, unit)), &["alice", "bob"]);
        let in_force = service.json(TERMS_TABLE, b"three");
        assert_eq!(in_force["terms"]["budgets"], json!([budget("gauss", most, rho)]));
    }
    assert_refused(service, renewal("four", "three", budget("gauss", 1, None)), "has the unit rho");
    accept(service, &renewal("four", "three", budget("privacy", 1, None)), &["alice", "bob"]);
    assert_refused(service, extension("four", budget("privacy", 2, rho)), "has no unit (epsilon)");
    accept(service, &renewal("five", "four", budget("privacy", 2, rho)), &["alice", "bob"]);
}
