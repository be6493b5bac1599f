//! A mock consortium for testing disaster recovery.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{Identity, Receipt, SignedWitnesses};
use crypto::{
    Certificate, Curve, SigningKey,
    cose::{Sign1, sign_governance},
    issue::{node_certificate, self_signed},
    sha256, sha256_parts,
};
use serde_json::{Value, json};

use super::{CannedResponses, Keys, json, receipt_path, validity};

const API: &str = "api-version=2024-07-01";

pub fn member(name: &str) -> Identity {
    let key = SigningKey::generate(Curve::P384).unwrap();
    Identity::new(self_signed(&key, name, &[], validity()).unwrap(), key).unwrap()
}

/// A consortium with two members and an operator, and a recovery threshold of two.
pub struct Consortium {
    pub ada: Identity,
    pub grace: Identity,
    pub operator: Identity,
}

impl Consortium {
    pub fn new() -> Self {
        Self { ada: member("ada"), grace: member("grace"), operator: member("operator") }
    }

    pub fn members(&self) -> Value {
        let describe = |member: &Identity, data: Value| {
            json!({
                "memberId": member.id(), "certificate": member.certificate().to_pem(), "memberData": data,
                "recoveryRole": "Participant", "status": "Active",
            })
        };
        json!({ "value": [
            describe(&self.ada, json!({ "name": "Ada" })),
            describe(&self.grace, json!({ "name": "Grace" })),
            describe(&self.operator, json!({ "name": "Olga", "isOperator": true })),
        ] })
    }

    /// Returns the member list, signed by the node in `keys`.
    pub fn signed_witnesses(&self, keys: &Keys) -> SignedWitnesses {
        let describe = |member: &Identity, is_operator: bool| json!({ "id": member.id(), "certificate": member.certificate().to_pem(), "isOperator": is_operator });
        let members = [describe(&self.ada, false), describe(&self.grace, false), describe(&self.operator, true)];
        let service = keys.service.public_key().unwrap().id();
        let payload = json!({ "serviceKey": service, "recoveryThreshold": 2, "members": members }).to_string();
        let node = keys.node_key.public().id();
        let message = sign_governance(&keys.node_key, &node, "witnesses", client::now(), None, payload.as_bytes());
        let signed = json!({ "certificate": keys.node.to_pem(), "message": STANDARD.encode(message.unwrap()) });
        serde_json::from_value(signed).unwrap()
    }

    /// Returns canned responses for an open service that serves the given pinned receipt.
    pub fn responses(&self, service: &Certificate, pinned: &Receipt) -> CannedResponses {
        let ok = |body: Value| ("200 OK", "", body.to_string());
        let network = json!({ "service_status": "Open", "service_certificate": service.to_pem() });
        let info = json!({ "certificate": "", "configuration": { "recoveryThreshold": 2 }, "status": "Open" });
        CannedResponses::from([
            ("/node/network".into(), ("200 OK", "x-ms-ccf-transaction-id: 2.5\r\n", network.to_string())),
            ("/node/service/witnesses".into(), ("404 Not Found", "", String::new())),
            ("/node/network/nodes".into(), ok(json!({ "nodes": [] }))),
            (format!("/gov/service/members?{API}"), ok(self.members())),
            (format!("/gov/service/info?{API}"), ok(info)),
            (receipt_path("2.5"), ("200 OK", "", json(pinned))),
        ])
    }
}

pub struct OpenServiceProposal {
    pub id: String,
    pub requests: Vec<Value>,
}

impl OpenServiceProposal {
    pub fn new(by: &Identity, previous: &Keys, next: &Keys) -> Self {
        let args = json!({
            "previous_service_identity": previous.service.to_pem(), "next_service_identity": next.service.to_pem(),
        });
        let payload = json!({ "actions": [{ "name": "transition_service_to_open", "args": args }] }).to_string();
        let message = by.sign("proposal", None, payload.as_bytes()).unwrap();
        let root = [7; 32];
        let signature = Sign1::from_bytes(&message).unwrap().signature().to_vec();
        let id = hex::encode(sha256_parts(&[&root, &sha256(&signature)]));
        let request = json!({
            "memberId": by.id(), "proposalId": id, "type": "proposal", "request": STANDARD.encode(message),
            "root": hex::encode(root),
        });
        Self { id, requests: vec![request] }
    }

    pub fn with_ballot(self, by: &Identity, ballot: &str) -> Self {
        let id = self.id.clone();
        self.with_ballot_on(&id, by, ballot)
    }

    pub fn with_ballot_on(mut self, proposal: &str, by: &Identity, ballot: &str) -> Self {
        let message = by.sign("ballot", Some(proposal), json!({ "ballot": ballot }).to_string().as_bytes()).unwrap();
        let request = json!({
            "memberId": by.id(), "proposalId": self.id, "type": "ballot", "request": STANDARD.encode(message),
        });
        self.requests.push(request);
        self
    }
}

pub const YES: &str = "export function vote (proposal, proposerId) {\n  return true\n}";
pub const NO: &str = "export function vote (proposal, proposerId) { return false }";

pub fn recovery(number: u64, previous: &Keys, next: &Keys, requests: &[Value]) -> Value {
    json!({
        "recovery": number, "previousServiceIdentity": previous.service.to_pem(),
        "serviceIdentity": next.service.to_pem(), "lastTransactionId": "2.8", "createTransactionId": "4.9",
        "requests": requests,
    })
}

pub fn recoveries(all: &[Value]) -> (String, (&'static str, &'static str, String)) {
    ("/node/service/recoveries".into(), ("200 OK", "", json!({ "recoveries": all }).to_string()))
}

/// Adds the endorsements that link the previous service identities to the current one.
pub fn with_endorsements(receipt: &Receipt, earlier: &[&Keys], current: &Keys) -> Receipt {
    let mut receipt = receipt.clone();
    for (position, keys) in earlier.iter().enumerate() {
        let by = earlier.get(position + 1).copied().unwrap_or(current);
        let endorsement =
            node_certificate(keys.service_key.public(), "CCF Service", &[], validity(), &by.service_key, &by.service);
        receipt.service_endorsements.push(endorsement.unwrap().to_pem());
    }
    receipt
}
