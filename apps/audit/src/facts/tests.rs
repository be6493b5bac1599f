//! Tests fact collection from records taken at face value. Whether such records are valid in a ledger is checked
//! elsewhere.

use application::terms::CONTRACT_TERMS;
use crypto::Digest;
use kv::WriteSet;
use serde_json::json;

use super::*;
use crate::testing::MockConstitution;

const ROOT: Digest = [0; 32];

/// Returns the answer for each fact, for a contract with `terms` that has had one key release. `then` records any later
/// activity.
fn answers(
    terms: &Value,
    then: impl FnOnce(&mut FactCollector<'_>, ReplayBase<'_>),
) -> BTreeMap<&'static str, ChecklistAnswer> {
    let mut state = State::default();
    let mut writes = WriteSet::default();
    writes.put(CONTRACT_TERMS, "c", json!({ "terms": terms }).to_string());
    state.apply(TxId::new(2, 1), &writes);
    let rules = MockConstitution::default();
    let base = ReplayBase { state: &state, root: &ROOT, engine: &rules };
    let mut facts = FactCollector::default();
    let key = json!({"kind": "secret", "item": "ada_data"});
    facts.record_release(base, TxId::new(2, 2), "c", &key);
    then(&mut facts, base);
    let evidence = facts.into_evidence(&state, FindingList::default(), &Members::default(), CommandPaths::default());
    let answer =
        |(fact, found): (&&'static str, &Vec<ChecklistFinding>)| (*fact, ChecklistAnswer::from_findings(found));
    evidence.found.iter().map(answer).collect()
}

#[test]
fn reported_fact_requires_clean_room_event() {
    let silent = answers(&json!({}), |_, _| {});
    assert_eq!((silent["released"], silent["reported"]), (ChecklistAnswer::Shown, ChecklistAnswer::NotShown));
    let told = answers(&json!({}), |facts, _| {
        facts.reported.entry("c".into()).or_default().note(TxId::new(2, 3));
    });
    assert_eq!(told["reported"], ChecklistAnswer::Shown);
}

#[test]
fn reviewed_fact_requires_approval_before_opening() {
    let reviewed = |terms: &Value, steps: &[(&str, &str, &str)]| {
        let found = answers(terms, |facts, base| {
            for (step, member, state) in steps {
                let by = json!({"id": member, "idType": "member"});
                let step = json!({"resultId": "r", "step": step, "by": by, "state": state});
                facts.reviewed.record_step(base.state, TxId::new(2, 4), "c", &step, &Members::default());
            }
        });
        found["reviewed"]
    };
    let recipient = json!({"id": "ada", "idType": "member"});
    let results = json!({"reviewers": ["ada", "birch"], "needs": 2, "recipients": [recipient]});
    let terms = json!({"parties": ["ada", "birch"], "results": results});
    assert_eq!(reviewed(&json!({}), &[]), ChecklistAnswer::NotShown, "nobody reviews");
    assert_eq!(reviewed(&terms, &[]), ChecklistAnswer::NoCase);
    let announced = ("announced", "", "Pending");
    assert_eq!(reviewed(&terms, &[announced]), ChecklistAnswer::NoCase);
    let first = ("approved", "birch", "Pending");
    let looks = ("reviewed", "ada", "Pending");
    let last = ("approved", "ada", "Approved");
    assert_eq!(reviewed(&terms, &[announced, first, looks, last]), ChecklistAnswer::Shown);
    assert_eq!(reviewed(&terms, &[announced, looks, first, last]), ChecklistAnswer::NotShown);
    let results = json!({"reviewers": ["ada"], "needs": 1, "recipients": [recipient]});
    let self_review = json!({"parties": ["ada", "birch"], "results": results});
    for step in [looks, last] {
        assert_eq!(reviewed(&self_review, &[announced, step]), ChecklistAnswer::NotShown, "{step:?}");
    }
}

#[test]
fn stopped_fact_requires_a_withdrawal_that_stopped_key_releases() {
    let stopped = |contract: &str, steps: &[&str]| {
        let found = answers(&json!({}), |facts, base| {
            let at = TxId::new(2, 3);
            for step in steps {
                if step.ends_with("abled") {
                    facts.record_consent(at, contract, ("ada", *step == "enabled"), &Members::default());
                } else {
                    facts.record_release(base, at, contract, &json!({ "kind": step }));
                }
            }
        });
        found["stopped"]
    };
    assert_eq!(stopped("c", &["disabled", "document-consent"]), ChecklistAnswer::Shown);
    assert_eq!(stopped("c", &["disabled", "enabled", "secret"]), ChecklistAnswer::Shown);
    assert_eq!(stopped("c", &["disabled", "secret"]), ChecklistAnswer::NotShown);
    assert_eq!(stopped("unused", &["consent", "disabled"]), ChecklistAnswer::NoCase);
}

#[test]
fn questions_fact_requires_a_charge_to_a_budget() {
    for (amounts, expected) in
        [(json!({"privacy": 500}), ChecklistAnswer::Shown), (json!({}), ChecklistAnswer::NotShown)]
    {
        let found = answers(&json!({}), |facts, base| {
            facts.record_charge(base.state, TxId::new(2, 3), &json!({"question": "q", "amounts": amounts}));
            facts.answered.note(TxId::new(2, 4));
        });
        assert_eq!(found["questions"], expected);
    }
}

#[test]
fn recovery_drill_counts_only_if_it_is_known_to_be_recent() {
    let holder = ShareHolder { who: "ada".into(), rehearsed: Some((0, TxId::new(2, 3))), issued: TxId::new(2, 1) };
    let answers = [Some(SECONDS_PER_DAY), Some(SECONDS_PER_DAY + 1), None]
        .map(|end| holder.finding(end, 1, CommandPaths::default()).answer);
    assert_eq!(answers, [ChecklistAnswer::Shown, ChecklistAnswer::NotShown, ChecklistAnswer::NotShown]);
}
