use application::{DELETED_SECRETS, QUESTIONS, RELEASES, RESULT_STEPS};
use governance::{member_keys::MEMBER_KEYS, running_time::RUNNING_TIME};
use kv::{State, UNIT_KEY, WriteSet};
use ledger::tables;
use serde_json::{Value, json};

use super::*;
use crate::{
    findings::CommandPaths,
    records::{ANALYSES, AUTHORS, DOCUMENT_CONSENT, EXECUTION},
    testing::MockConstitution,
};

fn log(member: &str, days: [u8; 2], transactions: &[&str]) -> PortalAuditLog {
    let signer = PortalSigner {
        name: "Lin".into(),
        id: "7".into(),
        asked_by: Some("Bo".into()),
        proven: Some("2027-01-03T11:55:00Z".into()),
    };
    let [from, until] = days.map(|day| format!("2027-01-0{day}T00:00:00Z"));
    PortalAuditLog {
        members: vec![member.into()],
        from,
        until,
        signers: transactions.iter().map(|at| ((*at).into(), signer.clone())).collect(),
    }
}

#[test]
fn every_action_without_an_entry_in_its_own_members_log_is_not_shown() {
    // Ada has started a new log, and her first log also claims Birch's transaction 2.13.
    let logs = [log("ada", [2, 4], &["2.12", "2.13", "2.19"]), log("ada", [6, 8], &["2.18"])];
    let members = Members::default();
    let mut people = SignerAttribution::new(&logs);
    let mut named = Vec::new();
    for (seqno, day, actor) in [
        (10, 1, "ada"),
        (12, 3, "ada"),
        (13, 3, "birch"),
        (14, 3, "ada"),
        (16, 5, "ada"),
        (18, 7, "ada"),
        (19, 7, ""),
        (20, 7, ""),
    ] {
        let at = TxId::new(2, seqno);
        let kind = match actor {
            "" => ActionKind::PrivateWrite,
            _ => ActionKind::Governance,
        };
        people.attribute(Action::new(kind, actor), at, &members);
        named.extend(people.fact(at).map(|fact| (seqno, fact.value)));
        people.resolve_pending(Some(&format!("2027-01-0{day}T12:00:00Z")));
    }
    let person = "“Lin” (7), requested by “Bo”, signed in on 2027-01-03 11:55:00 UTC";
    assert_eq!(named, [12, 18, 19].map(|seqno| (seqno, person.to_owned())));
    let findings = people.into_findings(&members).unwrap();
    let findings = findings.into_findings("people", CommandPaths::default());
    let expected = [
        (ChecklistAnswer::NotShown, "2.14", "once outside its portal"),
        (ChecklistAnswer::NotShown, "2.20", "someone acted once"),
        (ChecklistAnswer::NotShown, "2.10", "(transactions 2.10, 2.16)"),
        (ChecklistAnswer::NotShown, "2.13", "no audit log"),
        (ChecklistAnswer::Shown, "2.12", "signed on behalf of"),
        (ChecklistAnswer::Shown, "2.18", "signed on behalf of"),
        (ChecklistAnswer::Shown, "2.19", "acted on behalf of"),
    ];
    assert_eq!(findings.len(), expected.len(), "{findings:?}");
    for (finding, (answer, transaction, words)) in findings.iter().zip(expected) {
        assert_eq!((finding.answer, finding.transaction.as_deref()), (answer, Some(transaction)));
        assert!(finding.text.contains(words), "{finding:?}");
    }
    assert!(SignerAttribution::new(&[]).into_findings(&members).is_none());
}

/// Reads the actions in a series of transactions under contract `c`.
struct TestLedger {
    reader: ActionReader,
    state: State,
    scope: AuditScope<'static>,
}

impl TestLedger {
    fn new(contract: &'static str) -> Self {
        let audited: &'static [String] = vec![contract.to_owned()].leak();
        Self { reader: ActionReader::default(), state: State::default(), scope: AuditScope(Some(audited)) }
    }

    fn write(&mut self, records: &[(&str, &[u8], Value)], has_private: bool) -> Option<Action> {
        let mut writes = WriteSet::default();
        for (table, key, record) in records {
            writes.put(table, key.to_vec(), record.to_string());
        }
        let base = ReplayBase { state: &self.state, root: &[0; 32], engine: &MockConstitution::default() };
        let action = self.reader.read(base, &writes, has_private, self.scope);
        self.state.apply(TxId::new(2, self.state.tx_id().seqno + 1), &writes);
        action
    }
}

#[test]
fn actions_under_a_contract_are_read_with_their_callers() {
    const INFO: &str = "public:user_proposals_info";
    let info = |state: &str, voters: &[&str]| {
        let ballots: Vec<Value> = voters.iter().map(|id| json!({ "approverId": id })).collect();
        json!({"proposerId": "ada", "state": state, "ballots": ballots})
    };
    let proposal = json!({"actions": [{"args": {"document": {"contractId": "c"}}}]});
    let consent = json!({"serializedMemberToStatusMap": r#"[["ada","disabled"]]"#});
    let paused = json!({"serializedApproverToStatusMap": r#"[["birch","disabled"]]"#});
    let step = |step: &str| json!({"step": step, "by": {"id": "birch"}});
    let questions = format!("{QUESTIONS}c");
    let author = json!({"draftId": "c", "id": "ada"});
    let key = b"c".as_slice();
    let transactions = [
        (vec![(AUTHORS, UNIT_KEY.as_slice(), author)], Some((ActionKind::Draft, "ada"))),
        (
            vec![("public:user_proposals", key, proposal), (INFO, key, info("Open", &[]))],
            Some((ActionKind::DocumentProposal, "ada")),
        ),
        (vec![(INFO, key, info("Open", &["birch"]))], Some((ActionKind::DocumentBallot, "birch"))),
        // The service accepts the document because the other approver has left.
        (
            vec![(INFO, key, info("Accepted", &["birch"])), (ANALYSES, b"a_b".as_slice(), json!({"contractId": "c"}))],
            None,
        ),
        (vec![(DOCUMENT_CONSENT, b"a_b_execution".as_slice(), paused)], Some((ActionKind::DocumentConsent, "birch"))),
        (vec![(EXECUTION, key, consent.clone())], Some((ActionKind::Consent, "ada"))),
        (vec![(EXECUTION, key, consent)], Some((ActionKind::Consent, ""))),
        (vec![(questions.as_str(), key, json!({"state": "Asked", "by": "ada"}))], Some((ActionKind::Question, "ada"))),
        (vec![(questions.as_str(), key, json!({"state": "Failed", "by": "ada"}))], None),
        (vec![(RESULT_STEPS, key, step("approved"))], Some((ActionKind::Review, "birch"))),
        (vec![(RESULT_STEPS, key, step("opened"))], Some((ActionKind::ResultAccess, "birch"))),
        (vec![(DELETED_SECRETS, key, json!({"id": "ada"}))], Some((ActionKind::SecretDeletion, "ada"))),
        (vec![(RELEASES, key, json!({}))], None),
    ];
    let (mut own, mut other) = (TestLedger::new("c"), TestLedger::new("d"));
    for (records, expected) in transactions {
        let expected = expected.map(|(kind, actor)| Action::new(kind, actor));
        assert_eq!(own.write(&records, true), expected, "{records:?}");
        assert_eq!(other.write(&records, true), None, "{records:?}");
    }
}

#[test]
fn actions_outside_contracts_are_read_even_without_a_caller() {
    let mut ledger = TestLedger::new("c");
    assert_eq!(ledger.write(&[], true), Some(Action::new(ActionKind::PrivateWrite, "")));
    let signed = json!({"cose_sign1_req": "AA=="});
    for (table, record, expected) in [
        (tables::MEMBERS_ACKS, json!({"state_digest": "00"}), None),
        (tables::MEMBERS_ACKS, signed, Some((ActionKind::Acknowledgement, "ada"))),
        (MEMBER_KEYS, json!({}), Some((ActionKind::KeyChange, "ada"))),
        (tables::ENCRYPTED_SUBMITTED_SHARES, json!(""), Some((ActionKind::RecoveryShare, "ada"))),
        ("public:a_future_table", json!({}), Some((ActionKind::OtherWrite, ""))),
        (tables::NODES_INFO, json!({}), None),
        (RUNNING_TIME, json!(1), None),
    ] {
        let expected = expected.map(|(kind, actor)| Action::new(kind, actor));
        assert_eq!(ledger.write(&[(table, b"ada".as_slice(), record)], false), expected, "{table}");
    }
}
