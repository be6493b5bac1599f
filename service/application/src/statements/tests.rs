use attestation::{
    did,
    simulated::{Publisher, Release},
};
use crypto::{Curve, SigningKey, cose::StatementHeader, issue};
use ledger::tables::PROPOSALS_INFO;
use serde_json::json;

use super::*;
use crate::testing::{NOW, commit, input, member, refused, stored_record, text, world};

/// A mock service identity: a node's signing key and its certificate chain.
struct ServiceSigner {
    node: SigningKey,
    chain: [Certificate; 2],
}

fn now() -> i64 {
    i64::try_from(NOW / 1000).unwrap()
}

fn service() -> (Tx, ServiceSigner) {
    let validity = issue::Validity { from: now() - 60, days: 30 };
    let key = SigningKey::generate(Curve::P384).unwrap();
    let node = SigningKey::generate(Curve::P384).unwrap();
    let certificate = issue::service_certificate(&key, "CCF Service", validity).unwrap();
    let endorsed = issue::node_certificate(node.public(), "CCF Node", &[], validity, &key, &certificate).unwrap();
    let mut tx = world();
    let info = json!({ "cert": certificate.to_pem(), "status": "Open" });
    tx.put(SERVICE_INFO, UNIT_KEY.to_vec(), info.to_string());
    let info =
        json!({ "proposer_id": "active", "state": "Accepted", "final_votes": { "active": true, "accepted": false } });
    tx.put(PROPOSALS_INFO, "p", info.to_string());
    let contract =
        json!({ "name": "set_contract", "args": { "contractId": "trial", "contract": { "data": "pay 10" } } });
    tx.put(PROPOSALS, "p", json!({ "actions": [contract] }).to_string());
    let info = json!({ "proposer_id": "active", "state": "Rejected" });
    tx.put(PROPOSALS_INFO, "rejected", info.to_string());
    let chain = [endorsed, certificate];
    (commit(tx), ServiceSigner { node, chain })
}

impl ServiceSigner {
    fn sign(&self, decision: &Decision) -> Vec<u8> {
        let issuer = did::of_signer(&self.chain).unwrap();
        let header = StatementHeader {
            issuer: &issuer,
            subject: &decision.subject,
            issued_at: now(),
            svn: None,
            content_type: DECISION_TYPE,
            hash: None,
            chain: &self.chain,
        };
        let sign = |data: &[u8]| self.node.sign(data);
        header.sign(Curve::P384, &decision.payload, sign).unwrap()
    }
}

fn send(tx: &mut Tx, caller: &Caller, statement: &[u8]) -> Result<Registration> {
    let mut input = input("", "", "", statement);
    input.now = NOW;
    register(tx, caller, &input)
}

fn release(publisher: &Publisher, feed: &str) -> Vec<u8> {
    let release = Release { feed, svn: 7, digest: &[7; 32] };
    publisher.sign(release).unwrap()
}

#[test]
fn member_can_register_any_statement_once() {
    let (mut tx, _) = service();
    let statement = release(&Publisher::new(now()).unwrap(), "helio/model");
    assert_eq!(refused(send(&mut tx, &member("accepted"), &statement)), (403, "CallerNotAuthorized"));
    let digest = sha256(&statement);
    let by_member = Registration::New { claims: digest, publisher: None };
    assert_eq!(send(&mut tx, &member("active"), &statement), Ok(by_member));
    assert_eq!(tx.get(REGISTERED_STATEMENT, &UNIT_KEY).unwrap(), statement);
    let mut tx = commit(tx);
    let mut record = stored_record(&mut tx, STATEMENTS, hex::encode(digest).as_bytes()).unwrap().unwrap();
    assert_eq!((&record["by"], &record["byType"]), (&json!("active"), &json!("member")));
    assert_eq!(check_record(&statement, &record), Ok(()));
    record["svn"] = json!(8);
    assert_eq!(check_record(&statement, &record), Err("a record whose svn is not 7".into()));
    for (name, is_accepted) in [("svn", true), ("issuedAt", true), ("issuer", false)] {
        record.as_object_mut().unwrap().remove(name).unwrap();
        assert_eq!(check_record(&statement, &record).is_ok(), is_accepted, "{name}");
    }
    let known = tx.base().tx_id();
    // Attaching a receipt from another ledger does not make the statement a new one, because receipts are not part of
    // the registered statement.
    let with_receipt = Sign1::from_bytes(&statement).unwrap().with_receipts(&[vec![1]]).unwrap();
    assert_eq!(send(&mut tx, &member("active"), &with_receipt), Ok(Registration::Known(known)));
    assert!(tx.is_read_only());
    let listed = list(&mut tx, &member("accepted"), &Input::default()).unwrap();
    let listed: Value = serde_json::from_str(text(&listed)).unwrap();
    assert_eq!(listed["value"][0]["transactionId"], known.to_string());
    assert_eq!(listed["value"][0]["svn"], 7);
}

#[test]
fn approved_publisher_can_register_own_subjects_without_member() {
    let (mut tx, _) = service();
    let publisher = Publisher::new(now()).unwrap();
    let statement = release(&publisher, "helio/model");
    let nobody = Caller::anonymous();
    assert_eq!(refused(send(&mut tx, &nobody, &statement)), (403, "CallerNotAuthorized"));
    tx.put(PUBLISHERS, publisher.issuer(), r#"{"subjects":["helio/room"]}"#);
    assert_eq!(refused(send(&mut tx, &nobody, &statement)), (403, "CallerNotAuthorized"));
    tx.put(PUBLISHERS, publisher.issuer(), r#"{"subjects":[]}"#);
    let by_publisher =
        Registration::New { claims: sha256(&statement), publisher: Some(sha256(publisher.issuer().as_bytes())) };
    assert_eq!(send(&mut tx, &nobody, &statement), Ok(by_publisher));
}

/// A statement is registered without its unprotected header, so its certificates must be in the protected header.
#[test]
fn statement_without_protected_certificates_is_rejected() {
    let (mut tx, _) = service();
    let publisher = Publisher::new(now()).unwrap();
    let release = Release { feed: "helio/model", svn: 7, digest: &[7; 32] };
    let statement = publisher.sign_by_thumbprint(release).unwrap();
    assert!(Statement::from_bytes(&statement).unwrap().check_signature().is_ok());
    let why = send(&mut tx, &member("active"), &statement).unwrap_err();
    assert_eq!((why.status, why.code), (400, "InvalidStatement"));
    assert!(why.message.contains("no certificate in the protected header (x5chain)"), "{why}");
    assert!(tx.is_read_only());
}

#[test]
fn tampered_or_misdated_statements_are_rejected() {
    let (mut tx, _) = service();
    let statement = release(&Publisher::new(now()).unwrap(), "helio/model");
    for at in (0..statement.len()).step_by(7) {
        let mut changed = statement.clone();
        changed[at] ^= 1;
        let answer = send(&mut tx, &member("active"), &changed);
        assert_eq!(refused(answer), (400, "InvalidStatement"), "byte {at}");
    }
    for time in [now() - 4_000 * 86_400, now() + 86_400] {
        let other = release(&Publisher::new(time).unwrap(), "helio/model");
        assert_eq!(refused(send(&mut tx, &member("active"), &other)), (400, "InvalidStatement"));
    }
    assert_eq!(refused(send(&mut tx, &member("active"), &vec![0; 1 << 16])).0, 400);
    assert!(tx.is_read_only());
}

#[test]
fn only_service_can_issue_statements_about_accepted_proposals() {
    let (mut tx, service) = service();
    let caller = member("active");
    let mut stated = None;
    let mut ask = |tx: &mut Tx, proposal: &str| {
        register_decision(tx, &caller, proposal, |_, decision| {
            let statement = service.sign(decision);
            stated = Some((decision.clone(), statement.clone()));
            Ok(statement)
        })
    };
    assert_eq!(refused(ask(&mut tx, "none")), (404, "ProposalNotFound"));
    assert_eq!(refused(ask(&mut tx, "rejected")), (409, "ProposalNotAccepted"));
    assert!(matches!(ask(&mut tx, "p"), Ok(Registration::New { .. })));
    let mut tx = commit(tx);
    assert_eq!(ask(&mut tx, "p"), Ok(Registration::Known(tx.base().tx_id())));
    let (decision, statement) = stated.unwrap();
    assert_eq!(decision.subject, "contracts/trial");
    let payload: Value = serde_json::from_slice(&decision.payload).unwrap();
    assert_eq!(payload["votes"]["active"]["accepts"], true);
    assert_eq!(payload["actions"][0]["args"]["contract"]["data"], "pay 10");
    // Submitted statements in the service's name are refused even if their signature is valid, because an attacker with
    // a stolen node key could sign a false decision.
    let forged = service.sign(&Decision { payload: b"{}".to_vec(), ..decision });
    for own in [statement, forged] {
        assert_eq!(refused(send(&mut tx, &caller, &own)), (403, "StatementRefused"));
    }
}

#[test]
fn decision_on_large_proposal_contains_only_its_digest() {
    let (mut tx, _) = service();
    let text =
        json!({ "actions": [{ "name": "set_constitution", "args": "x".repeat(MAX_ACTIONS_BYTES) }] }).to_string();
    tx.put(PROPOSALS, "p", text.clone());
    let stated = compose_decision(&mut tx, "p").unwrap();
    let payload: Value = serde_json::from_slice(&stated.payload).unwrap();
    assert_eq!((stated.subject.as_str(), payload.get("actions")), ("proposals/p", None));
    assert_eq!(payload["proposalDigest"], hex::encode(sha256(text.as_bytes())));
}

#[test]
fn keys_from_before_recovery_stay_published() {
    let (mut tx, service) = service();
    let earlier = SigningKey::generate(Curve::P384).unwrap();
    let validity = issue::Validity { from: 0, days: 1 };
    let certificate = issue::service_certificate(&earlier, "CCF Service", validity).unwrap();
    let record = json!({ "previousServiceIdentity": certificate.to_pem() });
    tx.put(RECOVERIES, "1", record.to_string());
    let [_, present] = service.chain;
    assert_eq!(service_keys(&mut tx), Ok(vec![present.public_key().unwrap(), earlier.public().clone()]));
}
