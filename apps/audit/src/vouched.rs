//! Determines how much of a ledger the members' own signatures confirm, without replaying their decisions.

use governance::envelope::MessageType;
use kv::{State, Tx, UNIT_KEY};
use ledger::{entry::Entry, signature::NodeSignature, tables, verify::EntrySeen};
use protocol::JsonFields as _;
use serde_json::Value;

use crate::{
    acknowledgement::SignedRoots,
    records::{is_member_key_table, select_tables, table_writes, written_value},
    request::RecordedRequest,
};

/// Tracks how much of a ledger is confirmed by member acknowledgements, each of which signs a Merkle root.
#[derive(Debug, Default)]
pub struct AcknowledgedHistory {
    state: State,
    roots: SignedRoots,
    up_to: u64,
    last: u64,
}

impl AcknowledgedHistory {
    /// Processes the next batch of transactions.
    pub fn take(&mut self, entries: &[EntrySeen<'_>]) {
        entries.iter().for_each(|seen| self.entry(&seen.entry));
    }

    /// Returns the last seqno that a member's acknowledgement confirms, and the last seqno read.
    pub const fn extent(&self) -> (u64, u64) {
        (self.up_to, self.last)
    }

    fn entry(&mut self, entry: &Entry<'_>) {
        self.last = entry.tx_id.seqno;
        for (member, record) in table_writes(entry, tables::MEMBERS_ACKS) {
            let signed = record.as_ref().and_then(|record| self.acknowledged_seqno(member, record));
            self.up_to = self.up_to.max(signed.unwrap_or_default());
        }
        if let Some(signature) = written_value(entry, tables::SIGNATURES, &UNIT_KEY)
            && let Ok(signature) = NodeSignature::from_json(signature)
        {
            self.roots.push(signature.root, self.last.saturating_sub(1));
        }
        self.state.apply_decoded(entry.tx_id, select_tables(&entry.public, is_member_key_table));
    }

    /// Returns the last seqno that an acknowledgement covers, or `None` unless the member validly signed it.
    fn acknowledged_seqno(&self, member: &[u8], record: &[u8]) -> Option<u64> {
        let record: Value = serde_json::from_slice(record).ok()?;
        let request = RecordedRequest::read(member, record.text("cose_sign1_req")?).ok()?;
        if request.kind != MessageType::Ack || request.verify(&mut Tx::new(self.state.clone())).is_err() {
            return None;
        }
        let payload: Value = serde_json::from_slice(&request.payload()).ok()?;
        self.roots.find(payload.get(protocol::AckStatement::of(&payload).field())?.as_str()?)
    }
}
