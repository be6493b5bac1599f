//! Member key changes for the test service. Tests can tamper with each transaction before it is signed.

use governance::{
    RESUME_MODE,
    member_keys::{renew, set_spare_key},
    resume::{RESUMES, begin, confirmation, witness},
};
use kv::UNIT_KEY;

use super::*;

impl TestConsortium {
    /// Renews the member's certificate, and signs with the new key from then on.
    pub(crate) fn renew_certificate(&mut self, forge: Forge<'_>) {
        let new = SigningKey::generate(Curve::P256).unwrap();
        let certificate = issue::self_signed(&new, "CN=ada", &[], VALIDITY).unwrap().to_pem();
        let signed = self.key_change(MessageType::Certificate, &new, ("certificate", certificate));
        let mut tx = Tx::new(self.state.clone());
        let last = decode(self.entries.last().unwrap()).unwrap();
        with_context(&last, |context| renew(&mut tx, &signed, &signed.member_id, context)).unwrap();
        self.commit_forged(tx, forge);
        self.member = new;
    }

    pub(crate) fn register_spare_key(&mut self, forge: Forge<'_>) {
        let spare = SigningKey::generate(Curve::P256).unwrap();
        let signed = self.key_change(MessageType::SpareKey, &spare, ("spareKey", spare.public().to_pem()));
        let mut tx = Tx::new(self.state.clone());
        set_spare_key(&mut tx, &signed, &signed.member_id).unwrap();
        self.commit_forged(tx, forge);
    }

    fn key_change(&self, kind: MessageType, new: &SigningKey, (field, pem): (&str, String)) -> SignedRequest {
        let id = self.member_id();
        let last = self.state.get(governance::member_keys::MEMBER_KEYS, id.as_bytes());
        let last: Value = last.map(|last| serde_json::from_slice(&last.value).unwrap()).unwrap_or_default();
        let change = last["change"].as_u64().unwrap_or_default() + 1;
        let service = self.service.public().id();
        let statement = json!({ "memberId": id, "service": service, "change": change, field: pem }).to_string();
        let inner = cose::sign_governance(new, "new", kind.as_str(), NOW, None, statement.as_bytes()).unwrap();
        let message = cose::sign_governance(&self.member, &id, kind.as_str(), NOW, None, &inner).unwrap();
        let mut tx = Tx::new(self.state.clone());
        envelope::authenticate(&mut tx, &Bytes::from(message), Some(envelope::CONTENT_TYPE), Policy::ANY, kind).unwrap()
    }
}

// Restarts and restart confirmations for the test service. Tests can tamper with each transaction before it is signed.

impl TestConsortium {
    /// Creates a service with resume mode `witnessed` and an active member.
    pub(crate) fn witnessed() -> Self {
        Self::with_genesis(&|writes, _| writes.put(RESUME_MODE, UNIT_KEY.to_vec(), r#""witnessed""#)).activated()
    }

    pub(crate) fn restart(&mut self, forge: Forge<'_>) {
        let mut tx = Tx::new(self.state.clone());
        let counter = tx.entries(RESUMES).len() as u64 + 1;
        let record = json!({
            "counter": counter,
            "nonce": "ab".repeat(32),
            "previousRoot": hex::encode(self.tree.root()),
            "previousTransactionId": self.last().to_string(),
        });
        tx.put(RESUMES, counter.to_string(), record.to_string());
        governance::custody::record_restart(&mut tx, &[0xab; 32]).unwrap();
        begin(&mut tx, counter).unwrap();
        self.commit_forged(tx, forge);
    }

    /// Confirms the last restart as the member.
    pub(crate) fn confirm(&mut self, forge: Forge<'_>) {
        let mut tx = Tx::new(self.state.clone());
        let statement = confirmation(&mut tx).unwrap().unwrap().statement;
        let signed = self.request(MessageType::Resume, None, &statement.to_string());
        assert!(witness(&mut tx, &signed, &signed.member_id).unwrap().completed);
        self.commit_forged(tx, forge);
    }
}
