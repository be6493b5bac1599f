//! Step-by-step disaster recovery for the test service. Tests can tamper with each step before it is signed.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Curve, SigningKey, issue, wrap::rsa_oaep_decrypt};
use governance::{
    envelope::MessageType,
    recovery::{BeginInput, CompleteInput, begin, complete, submit_share},
};
use kv::{Tx, UNIT_KEY};
use ledger::shares::RecoveryShares;

use super::*;

/// A callback that tampers with a transaction's writes before they are committed.
pub(crate) type Forge<'a> = &'a dyn Fn(&mut WriteSet);

/// A callback that leaves the writes unchanged.
pub(crate) const GENUINE: Forge<'static> = &|_| {};

impl TestConsortium {
    pub(crate) fn open() -> Self {
        let mut world = Self::active();
        world.transition_to_open(None);
        world
    }

    /// Opens the service with a proposal and the member's vote.
    pub(crate) fn transition_to_open(&mut self, previous: Option<&Certificate>) {
        let mut args = json!({ "next_service_identity": self.certificate.to_pem() });
        if let Some(previous) = previous {
            args["previous_service_identity"] = previous.to_pem().into();
        }
        let proposal = json!({ "actions": [{ "name": OPEN, "args": args }] }).to_string();
        let id = self.propose_text(&MockConstitution::default(), &proposal);
        self.vote(&MockConstitution::default(), &id);
    }

    pub(super) fn commit_forged(&mut self, tx: Tx, forge: Forge<'_>) {
        let mut writes = tx.into_parts().1;
        forge(&mut writes);
        self.commit(&writes);
        self.sign(true);
    }

    /// Starts a recovery with new keys, and returns the previous service certificate.
    pub(crate) fn recover(&mut self, forge: Forge<'_>) -> Certificate {
        let [service, node] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let earlier = self.certificate.clone();
        self.certificate = issue::service_certificate(&service, "CCF Service", VALIDITY).unwrap();
        self.node_certificate =
            issue::node_certificate(node.public(), "CCF Node", &[], VALIDITY, &service, &self.certificate).unwrap();
        (self.service, self.node) = (service, node);
        let created = TxId::new(self.view + 2, self.tree.size());
        (self.view, self.created) = (created.view, created);
        self.secrets.push(created.seqno, AesKey::from_bytes([created.seqno as u8; 32]).unwrap()).unwrap();
        let node = self.genesis_input().node;
        let service_certificate = self.certificate.to_pem();
        let mut tx = Tx::new(self.state.clone());
        begin(&mut tx, &BeginInput { origin: None, node, service_certificate, service_data: None, tx_id: created })
            .unwrap();
        self.commit_forged(tx, forge);
        earlier
    }

    pub(crate) fn share(&mut self, forge: Forge<'_>) {
        let issued = self.state.get(tables::RECOVERY_SHARES, &UNIT_KEY).unwrap();
        let sealed = RecoveryShares::from_json(&issued.value).unwrap().encrypted_shares;
        let sealed = STANDARD.decode(&sealed[&self.member_certificate.id()]).unwrap();
        let share = rsa_oaep_decrypt(&encryption_keys().1, &sealed).unwrap();
        let payload = json!({ "share": STANDARD.encode(&share) }).to_string();
        let signed = self.request(MessageType::RecoveryShare, None, &payload);
        let mut tx = Tx::new(self.state.clone());
        let last = decode(self.entries.last().unwrap()).unwrap();
        let submitted = with_context(&last, |context| submit_share(&mut tx, &signed, &signed.member_id, context));
        assert!(submitted.unwrap().ledger_secret.is_some());
        self.commit_forged(tx, forge);
    }

    pub(crate) fn complete(&mut self, forge: Forge<'_>) {
        let mut tx = Tx::new(self.state.clone());
        let input =
            CompleteInput { secrets: &self.secrets, service_key: &self.service, share_seed: &[5; 32], now: NOW };
        complete(&mut tx, &input).unwrap();
        self.commit_forged(tx, forge);
    }
}
