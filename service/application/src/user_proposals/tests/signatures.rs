//! Tests for signed ballots, as the service accepts them and as an audit checks them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{
    Curve, SigningKey, cose,
    issue::{Validity, self_signed},
};
use protocol::{DocumentBallot, tables::FORMAT};

use super::*;
use crate::testing::stored_record;

/// The proposal `p`, whose approvers are the member `active`, which holds `key`, and a user with the same ID.
struct World {
    tx: Tx,
    key: SigningKey,
}

fn payload() -> Value {
    let digest = hex::encode(crypto::sha256(br#"{"n":1}"#));
    json!({"contractId": "c", "documentId": "u", "proposalId": "p", "digest": digest, "ballot": "accepted"})
}

fn sign(key: &SigningKey, kind: &str, payload: &Value) -> String {
    let message = cose::sign_governance(key, "active", kind, 1_796_000_000, None, payload.to_string().as_bytes());
    STANDARD.encode(message.unwrap())
}

impl World {
    fn at_level(level: &str) -> Self {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let days = Validity { from: 1_700_000_000, days: 1 };
        let certificate = self_signed(&key, "active", &[], days).unwrap();
        let mut tx = with_proposal();
        tx.put(records::MEMBERS_CERTS, "active", certificate.to_pem());
        tx.put(FORMAT, kv::UNIT_KEY.to_vec(), level.to_owned());
        Self { tx: commit(tx), key }
    }

    fn genuine(&self) -> String {
        sign(&self.key, DocumentBallot::MESSAGE_TYPE, &payload())
    }

    fn accept(&mut self, caller: &Caller, request: &str) -> Result<Value> {
        let ballot = json!({"ballot": "accepted", "request": request}).to_string();
        let request = input("proposalId", "p", "", ballot.as_bytes());
        submit_ballot(&mut self.tx, caller, (&request).into()).map(|output| body(&output))
    }

    fn record(&mut self, table: &str, key: &str) -> Value {
        stored_record(&mut self.tx, table, key.as_bytes()).unwrap().unwrap()
    }

    fn before(&self) -> Tx {
        Tx::new(self.tx.base().clone())
    }
}

#[test]
fn d59_accepted_document_lists_only_signed_approvals() {
    let mut world = World::at_level("2");
    let signed = world.genuine();
    assert_eq!(world.accept(&member("active"), &signed).unwrap()["signedBy"], json!(["active"]));
    // A user's ballot stays unsigned, even with the signature of a member that has the same ID.
    assert_eq!(world.accept(&user("active"), &signed).unwrap()["state"], "Accepted");
    let info = world.record(PROPOSALS_INFO, "p");
    assert_eq!(info["ballots"][0]["request"], signed);
    assert_eq!(info["ballots"][1].get("request"), None);
    assert!(document(&mut world.tx, "u").ends_with(r#","signedBy":["active"]}"#));
}

#[test]
fn d59_signature_must_cover_this_exact_vote() {
    let mut world = World::at_level("2");
    let other_key = SigningKey::generate(Curve::P384).unwrap();
    let mut wrong =
        vec![sign(&other_key, DocumentBallot::MESSAGE_TYPE, &payload()), sign(&world.key, "ballot", &payload())];
    for field in ["contractId", "documentId", "proposalId", "digest", "ballot", "extra"] {
        let mut changed = payload();
        changed[field] = "rejected".into();
        wrong.push(sign(&world.key, DocumentBallot::MESSAGE_TYPE, &changed));
    }
    for request in wrong {
        assert_eq!(refused(world.accept(&member("active"), &request)), (400, "BallotInvalid"));
    }
    assert_eq!(refused(world.accept(&member("active"), "%")), (400, "InvalidInput"));
    assert_eq!(status(&mut world.tx, "p").unwrap()["ballots"], json!([]));
}

#[test]
fn ballot_is_stored_unsigned_until_all_nodes_are_upgraded() {
    let mut world = World::at_level("1");
    let status = world.accept(&member("active"), &world.genuine()).unwrap();
    assert_eq!((status["ballots"][0]["ballot"].as_str(), status.get("signedBy")), (Some("accepted"), None));
}

#[test]
fn d59_audit_detects_forged_ballots_and_documents() {
    let mut world = World::at_level("2");
    world.accept(&member("active"), &world.genuine()).unwrap();
    let mut info = world.record(PROPOSALS_INFO, "p");
    assert_eq!(audit::ballot_inconsistency(&mut world.before(), "p", &info).unwrap(), None);
    info["ballots"][0]["ballot"] = "rejected".into();
    let found = audit::ballot_inconsistency(&mut world.before(), "p", &info).unwrap();
    assert!(found.unwrap().contains("does not match the vote"));

    world.tx = commit(world.tx.clone());
    let found = audit::ballot_inconsistency(&mut world.before(), "p", &info).unwrap();
    assert_eq!(found.unwrap(), "a previous ballot was changed or removed");
    vote(&mut world.tx, &user("active"), "accepted").unwrap();
    let info = world.record(PROPOSALS_INFO, "p");
    let accepted = world.record(USER_DOCUMENT.accepted.name, "u");
    let check = |id: &str, record: &Value, info: Option<&Value>| {
        audit::acceptance_inconsistency(&mut world.before(), id, record, info).unwrap()
    };
    assert_eq!(check("u", &accepted, Some(&info)), None);
    assert!(check("free", &accepted, Some(&info)).is_some() && check("u", &accepted, None).is_some());
    for (field, value) in [("data", json!({"n": 2})), ("signedBy", json!(["active", "other"]))] {
        let mut forged = accepted.clone();
        forged[field] = value;
        assert!(check("u", &forged, Some(&info)).unwrap().starts_with(field));
    }
}
