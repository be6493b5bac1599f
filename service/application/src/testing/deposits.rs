//! A service at format level 3, for tests of deposits and signed consent.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{
    Certificate, Curve, SigningKey, cose,
    issue::{Validity, self_signed},
};
use handler::{Caller, Input, Result};
use kv::{Tx, UNIT_KEY};
use ledger::tables::SERVICE_INFO;
use protocol::{
    consent::{ConsentMessage, service_key_digest},
    custody::{self, CustodyEvent, CustodyRecord, Epoch},
    tables::FORMAT,
};
use serde_json::{Value, json};

use super::{NOW, commit, input, member, run_attested, with_policy};
use crate::{records::MEMBERS_CERTS, release_policy, secrets};

/// The [`with_policy`] service, in which the member `active` holds `key`. Every successful request is committed.
pub(crate) struct DepositWorld {
    pub(crate) tx: Tx,
    pub(crate) key: SigningKey,
    service: Certificate,
}

fn certificate(key: &SigningKey) -> Certificate {
    let validity = Validity { from: 1_700_000_000, days: 1 };
    self_signed(key, "test", &[], validity).unwrap()
}

/// Builds a request whose path has the given contract and secret name.
pub(crate) fn request(contract: &str, name: &str, body: &Value) -> Input {
    Input {
        params: vec![("contractId", contract.into()), ("secretName", name.into())],
        now: NOW,
        ..input("", "", "", body.to_string().as_bytes())
    }
}

impl DepositWorld {
    /// Returns an open service at level 3, with one epoch.
    pub(crate) fn new() -> Self {
        let mut world = Self::before_upgrade();
        world.raise_level();
        world.rekey();
        world
    }

    /// Returns an open service at level 2.
    pub(crate) fn before_upgrade() -> Self {
        let [key, service] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let service = certificate(&service);
        let mut tx = with_policy();
        let info = json!({ "cert": service.to_pem(), "status": "Open" });
        tx.put(SERVICE_INFO, UNIT_KEY.to_vec(), info.to_string());
        tx.put(MEMBERS_CERTS, "active", certificate(&key).to_pem());
        tx.put(FORMAT, UNIT_KEY.to_vec(), "2");
        Self { tx: commit(tx), key, service }
    }

    pub(crate) fn raise_level(&mut self) {
        self.tx.put(FORMAT, UNIT_KEY.to_vec(), "3");
        self.commit();
    }

    pub(crate) fn rekey(&mut self) {
        let record = CustodyRecord {
            event: CustodyEvent::Epoch(Epoch { threshold: 1, ..Epoch::default() }),
            nonce: String::new(),
        };
        custody::append(&mut self.tx, &record).unwrap();
        self.commit();
    }

    pub(crate) fn commit(&mut self) {
        self.tx = commit(self.tx.clone());
    }

    /// Returns the sequence number of the latest transaction.
    pub(crate) fn seqno(&self) -> u64 {
        self.tx.base().tx_id().seqno
    }

    /// Runs a handler, commits its writes if it succeeds, and returns the names of the tables that it wrote.
    pub(crate) fn run<T>(&mut self, handler: impl FnOnce(&mut Tx) -> Result<T>) -> Result<Vec<String>> {
        let mut tx = self.tx.clone();
        handler(&mut tx)?;
        let tables = tx.writes().maps().map(|(table, _)| table.to_owned()).collect();
        self.tx = commit(tx);
        Ok(tables)
    }

    /// Returns the conditions that cgs would send now.
    pub(crate) fn conditions(&mut self, contract: &str) -> Value {
        let policy = release_policy::read(&mut self.tx, contract, NOW).unwrap();
        json!({ "custody": custody::tip(&mut self.tx).unwrap().head, "policy": policy.digest() })
    }

    /// Returns the payload of a new message under contract `c`.
    pub(crate) fn payload(&self, item: &Value, action: &Value) -> Value {
        json!({
            "serviceKey": service_key_digest(&self.service), "contractId": "c", "item": item, "action": action,
            "readAt": self.tx.base().tx_id().to_string(), "nonce": self.seqno().to_string(),
        })
    }

    /// Signs a payload as `active`.
    pub(crate) fn sign(&self, payload: &Value) -> String {
        let payload = payload.to_string();
        let kind = ConsentMessage::MESSAGE_TYPE;
        STANDARD.encode(cose::sign_governance(&self.key, "active", kind, 1, None, payload.as_bytes()).unwrap())
    }

    pub(crate) fn put_as(&mut self, caller: &Caller, contract: &str, name: &str, body: &Value) -> Result<Vec<String>> {
        let input = request(contract, name, body);
        self.run(|tx| run_attested(tx, |tx, context| secrets::put_secret(tx, caller, (&input).into(), context)))
    }

    /// Sends `body` as `active`, for the secret `k` of contract `c`.
    pub(crate) fn put(&mut self, body: &Value) -> Result<Vec<String>> {
        self.put_as(&member("active"), "c", "k", body)
    }

    /// Stores the secret `k` of `active` as cgs does, without replacing another value.
    pub(crate) fn put_tied(&mut self, contract: &str) {
        let body = json!({ "deposit": { "valueIfAbsent": "secret" }, "conditions": self.conditions(contract) });
        self.put_as(&member("active"), contract, "k", &body).unwrap();
    }

    /// Deletes the secret `k` of `active`.
    pub(crate) fn delete(&mut self, contract: &str, body: &Value) -> Result<Vec<String>> {
        self.run(|tx| secrets::delete_secret(tx, &member("active"), &request(contract, "k", body)))
    }
}
