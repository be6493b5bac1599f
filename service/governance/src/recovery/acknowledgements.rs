//! Tracks which members have signed a state of the recovered service. Key releases that are subject to limits wait for
//! these signatures, because releases after the last recovered transaction are not counted. Releases to
//! publisher-signed software also wait, because a party may have withdrawn that software.

use handler::sorted_text;
use kv::Tx;
use ledger::tables;
use protocol::tables::{
    CONTRACT_TERMS, RECOVERY_CONFIRMATIONS as CONFIRMATIONS, TRANSPARENCY_LEDGERS, UNCONFIRMED_RECOVERY as UNCONFIRMED,
};
use serde_json::json;

use super::{creation_tx_id, rollback};
use crate::{Result, service};

/// Records that a member is participating in a service that went through disaster recovery, by removing the member from
/// the table of members that have yet to confirm the recovery. A member that has accepted a rollback may stay in that
/// table, as `stays_unconfirmed` determines.
pub(super) fn record_participation(tx: &mut Tx, member_id: &str) {
    if tx.has(UNCONFIRMED, member_id) && !rollback::stays_unconfirmed(tx, member_id) {
        tx.remove(UNCONFIRMED, member_id.to_owned());
    }
}

/// Counts a ballot as participation if its proposal was created after the recovery. A proposal ID depends on all
/// preceding transactions, so such a ballot shows that the member is using the recovered service.
pub(crate) fn note_ballot(tx: &mut Tx, member_id: &str, proposal_id: &str) -> Result {
    if !tx.has(UNCONFIRMED, member_id) {
        return Ok(());
    }
    let created = creation_tx_id(&service::record(tx)?)?;
    if tx.written(tables::PROPOSALS, proposal_id) > Some(created) {
        record_participation(tx, member_id);
    }
    Ok(())
}

/// Counts a member's acknowledgement as confirmation of a recovered service. The confirmation is recorded if any
/// contract has terms or any transparency ledger is trusted for software versions. Call this before writing the
/// acknowledgement.
///
/// A state digest that the member requested before the recovery does not count, because it does not show where the
/// ledger was truncated.
pub(crate) fn confirm(tx: &mut Tx, member_id: &str) -> Result {
    let info = service::record(tx)?;
    if info.recovery_count == 0 {
        return Ok(());
    }
    let created = creation_tx_id(&info)?;
    let requested = tx.written(tables::MEMBERS_ACKS, member_id);
    let is_early = requested.is_none_or(|requested| requested.seqno <= created.seqno);
    if is_early {
        return Ok(());
    }
    record_participation(tx, member_id);
    let mut reasons = [CONTRACT_TERMS, TRANSPARENCY_LEDGERS].into_iter();
    if !reasons.any(|table| !tx.is_empty(table)) {
        return Ok(());
    }
    let record = sorted_text(&json!({ "createTransactionId": created.to_string() }));
    if tx.get(CONFIRMATIONS, member_id).is_none_or(|known| *known != *record.as_bytes()) {
        tx.put(CONFIRMATIONS, member_id.to_owned(), record);
    }
    Ok(())
}
