//! The endorsement of the earlier service identity by the new one (CCF, `previous_service_identity_endorsement`).

use base64::prelude::*;
use crypto::{Digest, PublicKey, cose};
use kv::{Tx, TxId, UNIT_KEY};
use ledger::tables;
use protocol::tables::{
    CONTRACT_TERMS, RECOVERY_CONFIRMATIONS as CONFIRMATIONS, TRANSPARENCY_LEDGERS, UNCONFIRMED_RECOVERY as UNCONFIRMED,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{CompleteInput, rollback};
use crate::{
    GovernanceError, Result, service,
    stored::{self, sorted_text},
};

const TABLE: &str = tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT;

/// Number of views between the last one of a service and the first one after its recovery.
const VIEWS: u64 = 2;

/// A record of the table.
#[derive(Serialize, Deserialize)]
struct Endorsement {
    endorsement: String,
    endorsement_epoch_begin: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    endorsement_epoch_end: Option<String>,
    endorsing_key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_version: Option<u64>,
}

/// Endorses the last identity that made an endorsement, for its transactions up to the recovery at `created`. If there is
/// none, the service endorses itself, as when it is opened for the first time.
pub(super) fn of_earlier_identity(tx: &mut Tx, created: TxId, input: &CompleteInput<'_>) -> Result<Vec<u8>> {
    let own = input.service_key.public();
    let record = match stored::single::<Endorsement>(tx, TABLE)? {
        None => {
            let begin = created.to_string();
            let message = cose::endorse_identity(input.service_key, own, input.now, &begin, None).map_err(failed)?;
            Endorsement {
                endorsement: BASE64_STANDARD.encode(message),
                endorsement_epoch_begin: begin,
                endorsement_epoch_end: None,
                endorsing_key: BASE64_STANDARD.encode(own.spki_der()),
                previous_version: None,
            }
        }
        Some(last) => {
            let begin = begin_of(&last)?.to_string();
            let end = TxId::new(created.view.saturating_sub(VIEWS), created.seqno.saturating_sub(1)).to_string();
            let key = key_of(&last)?;
            let root = last_signed_root(tx)?;
            let epoch_end = Some((end.as_str(), &root));
            let message =
                cose::endorse_identity(input.service_key, &key, input.now, &begin, epoch_end).map_err(failed)?;
            Endorsement {
                endorsement: BASE64_STANDARD.encode(message),
                endorsement_epoch_begin: begin,
                endorsement_epoch_end: Some(end),
                endorsing_key: BASE64_STANDARD.encode(own.spki_der()),
                previous_version: tx.written(TABLE, &UNIT_KEY).map(|written| written.seqno),
            }
        }
    };
    serde_json::to_vec(&record).map_err(failed)
}

/// Returns the first transaction of the identity that made an endorsement.
fn begin_of(last: &Endorsement) -> Result<TxId> {
    let id = |text: &str| {
        text.parse::<TxId>()
            .map_err(|_| GovernanceError::stored(TABLE, format!("{text:?} is not VIEW.SEQNO")))
    };
    match &last.endorsement_epoch_end {
        None => id(&last.endorsement_epoch_begin),
        Some(end) => id(end).map(|end| TxId::new(end.view + VIEWS, end.seqno + 1)),
    }
}

fn key_of(last: &Endorsement) -> Result<PublicKey> {
    let der = BASE64_STANDARD
        .decode(&last.endorsing_key)
        .map_err(|why| GovernanceError::stored(TABLE, why))?;
    PublicKey::from_spki_der(&der).map_err(|why| GovernanceError::stored(TABLE, why))
}

fn last_signed_root(tx: &mut Tx) -> Result<Digest> {
    const ROOT: &str = tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT;
    let text: String = stored::required(tx, ROOT)?;
    let mut root = Digest::default();
    hex::decode_to_slice(&text, &mut root).map_err(|why| GovernanceError::stored(ROOT, why))?;
    Ok(root)
}

fn failed(why: impl std::fmt::Display) -> GovernanceError {
    GovernanceError::Recovery(format!("endorsement of the previous service identity: {why}"))
}

// Members who have signed a state of the recovered service. Releases under limits wait for them, since what was released after the last
// recovered transaction is not counted; and so do releases to software that its maker signs, since a party may have withdrawn it.

/// Notes that a member takes part in the recovered service. That confirms the recovery, unless the member has accepted a rollback.
pub(super) fn end_absence(tx: &mut Tx, member_id: &str) {
    if tx.has(UNCONFIRMED, member_id.as_bytes()) && !rollback::stays_unconfirmed(tx, member_id) {
        tx.remove(UNCONFIRMED, member_id.to_owned());
    }
}

/// Notes a ballot. The id of a proposal depends on all transactions before it, so a ballot on one that was made after the recovery shows
/// that the member takes part.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub(crate) fn note_ballot(tx: &mut Tx, member_id: &str, proposal_id: &str) -> Result {
    if !tx.has(UNCONFIRMED, member_id.as_bytes()) {
        return Ok(());
    }
    let created = service::record(tx)?.current_service_create_txid;
    let created = created.and_then(|id| id.parse::<TxId>().ok());
    if tx.written(tables::PROPOSALS, proposal_id.as_bytes()) > created {
        end_absence(tx, member_id);
    }
    Ok(())
}

/// Notes that a member acknowledges a state of a recovered service, and records it once contracts have terms or releases of software are
/// believed. Call it before the acknowledgement is written.
///
/// A digest that the member requested before the recovery does not count, as it says nothing about where the ledger was cut.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub(crate) fn confirm(tx: &mut Tx, member_id: &str) -> Result {
    let info = service::record(tx)?;
    let created = info
        .current_service_create_txid
        .as_deref()
        .filter(|_| info.recovery_count > 0);
    let Some(created) = created.and_then(|id| id.parse::<TxId>().ok()) else {
        return Ok(());
    };
    let requested = tx.written(tables::MEMBERS_ACKS, member_id.as_bytes());
    let is_early = requested.is_none_or(|requested| requested.seqno <= created.seqno);
    if is_early {
        return Ok(());
    }
    end_absence(tx, member_id);
    let mut reasons = [CONTRACT_TERMS, TRANSPARENCY_LEDGERS].into_iter();
    if !reasons.any(|table| !tx.is_empty(table)) {
        return Ok(());
    }
    let record = sorted_text(&json!({ "createTransactionId": created.to_string() }));
    if tx
        .get(CONFIRMATIONS, member_id.as_bytes())
        .is_none_or(|known| *known != *record.as_bytes())
    {
        tx.put(CONFIRMATIONS, member_id.to_owned(), record);
    }
    Ok(())
}
