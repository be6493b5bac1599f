//! Tests that the index contains exactly the open proposals after any sequence of operations.

use std::{collections::BTreeSet, time::Instant};

use kv::UNIT_KEY;
use proptest::prelude::*;

use super::*;
use crate::OPEN_PROPOSALS;

fn indexed(consortium: &Consortium) -> BTreeSet<String> {
    let mut tx = consortium.tx();
    tx.entries(OPEN_PROPOSALS).iter().map(|(id, _)| String::from_utf8(id.to_vec()).unwrap()).collect()
}

fn open(consortium: &Consortium) -> BTreeSet<String> {
    let mut tx = consortium.tx();
    let records = tx.entries(tables::PROPOSALS_INFO).into_iter();
    let records = records.map(|(id, record)| (id, serde_json::from_slice::<ProposalInfo>(&record).unwrap()));
    let open = records.filter(|(_, info)| info.state == ProposalState::Open);
    open.map(|(id, _)| String::from_utf8(id.to_vec()).unwrap()).collect()
}

/// Returns the writes with which `set_constitution` drops all other open proposals. The open proposals are found
/// without using the index.
fn drop_others(id: &str, tables: &mut dyn sandbox::Tables) -> Vec<TableWrite> {
    let write = |(key, record): (Vec<u8>, Vec<u8>)| {
        let mut info: ProposalInfo = serde_json::from_slice(&record).unwrap();
        if key == id.as_bytes() || info.state != ProposalState::Open {
            return None;
        }
        info.state = ProposalState::Dropped;
        Some(record_write(&key, Some(&json!(info).to_string())))
    };
    tables.entries(tables::PROPOSALS_INFO).into_iter().filter_map(write).collect()
}

fn record_write(key: &[u8], record: Option<&str>) -> TableWrite {
    TableWrite { table: tables::PROPOSALS_INFO.into(), key: key.to_vec(), value: record.map(Into::into) }
}

/// Returns a mock constitution in which keywords in a proposal's text determine the outcome.
fn constitution() -> ClosureEngine {
    let says = |call: &sandbox::Call, word: &str| call.arguments[0].as_str().unwrap().contains(word);
    ClosureEngine::unanimous()
        .with("resolve", move |call, _| {
            let votes: Vec<bool> =
                call.arguments[2].as_array().unwrap().iter().map(|vote| vote["vote"] == true).collect();
            let rejected = says(call, "refused") || votes.contains(&false);
            let accepted = says(call, "at once") || votes.len() == 2;
            value(json!(if rejected {
                "Rejected"
            } else if accepted {
                "Accepted"
            } else {
                "Open"
            }))
        })
        .with("apply", move |call, tables| {
            let writes = match says(call, "constitution") {
                true => drop_others(call.arguments[1].as_str().unwrap(), tables),
                false => Vec::new(),
            };
            let fails = says(call, "fails");
            let effects = if fails { vec![Effect::RekeyLedger] } else { Vec::new() };
            Ok(ScriptOutcome { value: Value::Null, writes, effects })
        })
}

#[derive(Debug, Clone)]
enum Step {
    Create { text: &'static str },
    Vote { proposal: prop::sample::Index, member: usize, ballot: &'static str },
    Withdraw { proposal: prop::sample::Index },
    Reresolve { proposal: prop::sample::Index },
}

fn step() -> impl Strategy<Value = Step> {
    let text = prop::sample::select(vec![
        "waits",
        "waits",
        "constitution",
        "constitution fails",
        "refused",
        "at once",
        "constitution at once",
        "constitution at once fails",
    ]);
    let ballot = prop::sample::select(vec!["yes", "yes", "yes", "no", "throws", "loops", "broken"]);
    let proposal = any::<prop::sample::Index>();
    prop_oneof![
        4 => text.prop_map(|text| Step::Create { text }),
        6 => (proposal.clone(), 0..3usize, ballot)
            .prop_map(|(proposal, member, ballot)| Step::Vote { proposal, member, ballot }),
        1 => proposal.clone().prop_map(|proposal| Step::Withdraw { proposal }),
        1 => proposal.prop_map(|proposal| Step::Reresolve { proposal }),
    ]
}

fn chosen<'a>(proposal: &prop::sample::Index, ids: &'a [String]) -> &'a str {
    proposal.get::<String>(ids)
}

/// Executes one test step. A rejected step leaves the state unchanged.
fn run_step(consortium: &mut Consortium, engine: &ClosureEngine, number: usize, step: &Step, ids: &mut Vec<String>) {
    match step {
        Step::Create { text } => {
            let at = i64::try_from(number).unwrap();
            ids.push(propose_text(consortium, engine, at, text));
        }
        _ if ids.is_empty() => {}
        Step::Vote { proposal, member, ballot } => {
            let _ = vote(consortium, engine, chosen(proposal, ids), *member, ballot);
        }
        Step::Withdraw { proposal } => {
            let signed = consortium.signed(0, MessageType::Withdrawal, Some(chosen(proposal, ids)), "");
            let mut tx = consortium.tx();
            if withdraw(&mut tx, &signed, chosen(proposal, ids)).is_ok() {
                consortium.commit(tx);
            }
        }
        Step::Reresolve { proposal } => {
            let member = consortium.member(0).id.clone();
            let mut tx = consortium.tx();
            with_scripts(engine, |scripts| {
                resolve_again(&mut tx, chosen(proposal, ids), &member, 100, scripts, &context()).unwrap()
            });
            consortium.commit(tx);
        }
    }
}

fn propose_text(consortium: &mut Consortium, engine: &ClosureEngine, created_at: i64, text: &str) -> String {
    let payload = json!({ "actions": [text] }).to_string();
    let signed = SignedRequest { created_at, ..consortium.signed(0, MessageType::Proposal, None, payload) };
    let mut tx = consortium.tx();
    let decided = with_scripts(engine, |scripts| {
        let validated = validate(&mut consortium.tx(), &signed, scripts).unwrap();
        let root = crypto::sha256(&created_at.to_le_bytes());
        create(&mut tx, &signed, &validated, &root, scripts, &context()).unwrap()
    });
    consortium.commit(tx);
    body(&decided.output)["proposalId"].as_str().unwrap().to_owned()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn d05_index_contains_exactly_open_proposals(steps in prop::collection::vec(step(), 1..40)) {
        let mut consortium = Consortium::active(3);
        let engine = constitution();
        let mut ids = Vec::new();
        for (number, step) in steps.iter().enumerate() {
            run_step(&mut consortium, &engine, number, step, &mut ids);
            prop_assert_eq!(indexed(&consortium), open(&consortium));
        }
        let indexed: BTreeSet<String> = open_ids(&mut consortium.tx()).unwrap().into_iter().collect();
        prop_assert_eq!(indexed, open(&consortium));
    }
}

/// Applies a proposal that overwrites or removes the record of another proposal, which is either open or rejected.
fn apply_writes(is_open: bool, record: Option<&'static str>) -> (Consortium, String, Value) {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous().with("apply", move |call, tables| {
        let own = call.arguments[1].as_str().unwrap().as_bytes();
        let (other, _) = tables.entries(tables::PROPOSALS_INFO).into_iter().find(|(id, _)| id != own).unwrap();
        Ok(ScriptOutcome { value: Value::Null, writes: vec![record_write(&other, record)], effects: Vec::new() })
    });
    let other = propose(&mut consortium, &engine);
    if !is_open {
        vote(&mut consortium, &engine, &other, 0, "no").unwrap();
    }
    let id = propose_text(&mut consortium, &engine, 101, "x");
    let decided = vote(&mut consortium, &engine, &id, 0, "yes").unwrap();
    (consortium, other, decided)
}

#[test]
fn index_drops_records_removed_by_scripts() {
    let (consortium, _, decided) = apply_writes(true, None);
    assert_eq!(decided["proposalState"], "Accepted");
    assert!(indexed(&consortium).is_empty());
}

#[test]
fn d19_script_that_corrupts_proposal_record_fails() {
    let (consortium, other, decided) = apply_writes(true, Some(r#"{"state":"Opened"}"#));
    assert_eq!(decided["proposalState"], "Failed");
    assert!(decided["failure"]["reason"].as_str().unwrap().contains(tables::PROPOSALS_INFO), "{decided}");
    assert_eq!((stored_info(&consortium, &other).state, indexed(&consortium)), (ProposalState::Open, [other].into()));
}

#[test]
fn index_adds_proposals_reopened_by_scripts() {
    let (consortium, other, _) = apply_writes(false, Some(r#"{"ballots":{},"proposer_id":"m","state":"Open"}"#));
    assert_eq!(indexed(&consortium), [other].into());
}

#[test]
fn surplus_index_entries_are_ignored() {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let id = propose(&mut consortium, &engine);
    vote(&mut consortium, &engine, &id, 0, "yes").unwrap();
    let mut tx = consortium.tx();
    for stale in [id, "0".repeat(64)] {
        tx.put(OPEN_PROPOSALS, stale, UNIT_KEY.to_vec());
    }
    assert_eq!(open_ids(&mut tx).unwrap(), [""; 0]);
}

#[test]
fn index_entries_use_ccf_set_encoding() {
    let mut consortium = Consortium::active(1);
    let id = propose(&mut consortium, &ClosureEngine::unanimous());
    assert_eq!(consortium.tx().get(OPEN_PROPOSALS, id.as_bytes()).unwrap(), UNIT_KEY.to_vec());
}

/// Members write the proposal JSON themselves, so an ID may contain escape sequences.
#[test]
fn open_proposals_are_found_by_subject() {
    let mut consortium = Consortium::active(3);
    let record = |state: ProposalState| {
        let info = ProposalInfo { state, ..ProposalInfo::open("ada") };
        json!(info).to_string()
    };
    let mut tx = consortium.tx();
    let action = |id: &str| format!(r#"{{"actions":[{{"name":"set_contract","args":{{"contractId":"{id}"}}}}]}}"#);
    for (id, text, state) in [
        ("plain", action("trial"), ProposalState::Open),
        ("escaped", action(r"tri\u0061l"), ProposalState::Open),
        ("other", action("trials"), ProposalState::Open),
        ("closed", action("trial"), ProposalState::Accepted),
        ("mentions", action("x").replace("set_contract", "trial"), ProposalState::Open),
    ] {
        tx.put(tables::PROPOSALS, id, text);
        tx.put(tables::PROPOSALS_INFO, id, record(state));
        // Add every proposal to the index of open proposals, whatever its state, because the index may still list
        // proposals that have since been resolved.
        tx.put(OPEN_PROPOSALS, id, UNIT_KEY.to_vec());
    }
    consortium.commit(tx);
    let about = |subject: &str| crate::proposals::open_ids_for_subject(&mut consortium.tx(), subject).unwrap();
    assert_eq!(about("set_contract/contractId/trial"), ["escaped", "plain"]);
    assert_eq!(about("set_contract/contractId/x"), [""; 0]);
    assert_eq!(about("set_contract/documentId/trial"), [""; 0]);
    assert_eq!(about("set_contract"), [""; 0]);
    // Cached subjects are tied to the proposal text, so changing the text must invalidate them.
    let mut tx = consortium.tx();
    tx.put(tables::PROPOSALS, "plain", action("x"));
    consortium.commit(tx);
    let about = |subject: &str| crate::proposals::open_ids_for_subject(&mut consortium.tx(), subject).unwrap();
    assert_eq!(about("set_contract/contractId/trial"), ["escaped"]);
    assert_eq!(about("set_contract/contractId/x"), ["plain"]);
}

/// Members can fill their whole quota with proposals that contain escape sequences, and such a proposal could refer to
/// any subject.
#[test]
fn large_open_proposals_are_not_reparsed_for_each_decision() {
    let mut consortium = Consortium::active(1);
    let mut tx = consortium.tx();
    let contract = r"\u00e9".repeat(300_000);
    for number in 0..5 {
        let id = format!("long {number}");
        let text = format!(
            r#"{{"actions":[{{"name":"set_contract","args":{{"contractId":"c{number}","contract":"{contract}"}}}}]}}"#
        );
        tx.put(tables::PROPOSALS, id.clone(), text);
        tx.put(tables::PROPOSALS_INFO, id.clone(), json!(ProposalInfo::open("ada")).to_string());
        tx.put(OPEN_PROPOSALS, id, UNIT_KEY.to_vec());
    }
    consortium.commit(tx);
    let find =
        || crate::proposals::open_ids_for_subject(&mut consortium.tx(), "set_contract/contractId/other").unwrap();
    let time_search = || {
        let started = Instant::now();
        assert_eq!(find(), [""; 0]);
        started.elapsed()
    };
    let first = time_search();
    // Use the median duration of the later searches. Unlike their sum, it is not affected when the scheduler suspends
    // this thread.
    let mut durations: Vec<_> = std::iter::repeat_with(time_search).take(10).collect();
    durations.sort_unstable();
    let later = 10 * durations[5];
    assert!(later < first, "10 times in {later:?}, after {first:?} for the first time");
}
