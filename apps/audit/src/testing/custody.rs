//! Upgrades and signed consent for the test service. Tests can tamper with each transaction before it is signed.

use kv::UNIT_KEY;
use ledger::{
    secrets::{HistoricalSecret, Secret},
    tables,
};
use protocol::{
    consent::{ConsentAction, ConsentItem, ConsentMessage, service_key_digest},
    tables::FORMAT,
};

use super::*;

impl TestConsortium {
    /// Sets the format level, as the primary does after an upgrade.
    pub(crate) fn set_level(&mut self, level: u64) {
        let mut tx = Tx::new(self.state.clone());
        tx.put(FORMAT, UNIT_KEY.to_vec(), level.to_string());
        governance::resume::mode::switch(&mut tx).unwrap();
        self.write_application(tx.writes());
    }

    /// Returns the writes with which the primary starts the custody chain and the first epoch.
    pub(crate) fn automatic_rekey(&self) -> WriteSet {
        let record = self.state.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY);
        let version = record
            .map_or(1, |record| HistoricalSecret::from_json(&record.value).unwrap().introduces(record.written.seqno));
        let ledger_secret = &Secret::new(version, crypto::AesKey::from_bytes([1; 32]).unwrap());
        let mut tx = Tx::new(self.state.clone());
        let last = decode(self.entries.last().unwrap()).unwrap();
        with_context(&last, |context| {
            // A real node's nonces differ from those of a replay.
            let context = ServiceContext { share_seed: &[9; 32], ledger_secret, ..*context };
            Ok(governance::custody::settle(&mut tx, &context)?)
        })
        .unwrap();
        tx.into_parts().1
    }

    /// Returns a consent message about the contract `c`, which the member prepares now.
    pub(crate) fn consent_message(&self, item: ConsentItem, action: ConsentAction) -> ConsentMessage {
        ConsentMessage {
            service_key: service_key_digest(&self.certificate),
            contract_id: "c".into(),
            item,
            action,
            read_at: self.last(),
            nonce: "ab".repeat(16),
        }
    }

    /// Signs a consent message as the member, and returns the record that the service stores.
    pub(crate) fn consent_record(&self, message: &ConsentMessage) -> String {
        let payload = json!(message).to_string();
        let kind = ConsentMessage::MESSAGE_TYPE;
        let signed = cose::sign_governance(&self.member, &self.member_id(), kind, NOW, None, payload.as_bytes());
        json!({ "request": STANDARD.encode(signed.unwrap()) }).to_string()
    }
}
