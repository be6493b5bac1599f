//! The new service identity's endorsement of the previous identity (`previous_service_identity_endorsement` in CCF).

use base64::prelude::*;
use crypto::{Digest, PublicKey, cose};
use kv::{Tx, TxId, UNIT_KEY};
use ledger::tables;
use serde::{Deserialize, Serialize};

use super::CompleteInput;
use crate::{GovernanceError, Result, stored::Table};

const TABLE: &str = tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT;

/// Difference between a service's last view and the first view after its recovery.
const RECOVERY_VIEW_GAP: u64 = 2;

/// A record in `previous_service_identity_endorsement`.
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

/// Builds the record in which the service key endorses the previous service identity, meaning the most recent identity
/// that itself recorded an endorsement. The endorsement covers that identity's transactions up to the disaster recovery
/// that began at `created`. If there is no such identity, the service endorses itself, as it does when it first opens.
pub(super) fn endorse_previous_identity(tx: &mut Tx, created: TxId, input: &CompleteInput<'_>) -> Result<Vec<u8>> {
    let own = input.service_key.public();
    let record = match Table::<Endorsement>::new(TABLE).single(tx)? {
        None => {
            let begin = created.to_string();
            let message =
                cose::endorse_identity(input.service_key, own, input.now, &begin, None).map_err(endorsement_error)?;
            Endorsement {
                endorsement: BASE64_STANDARD.encode(message),
                endorsement_epoch_begin: begin,
                endorsement_epoch_end: None,
                endorsing_key: BASE64_STANDARD.encode(own.spki_der()),
                previous_version: None,
            }
        }
        Some(last) => {
            let begin = endorser_first_tx_id(&last)?.to_string();
            let end =
                TxId::new(created.view.saturating_sub(RECOVERY_VIEW_GAP), created.seqno.saturating_sub(1)).to_string();
            let key = key_of(&last)?;
            let root = last_signed_root(tx)?;
            let epoch_end = Some((end.as_str(), &root));
            let message = cose::endorse_identity(input.service_key, &key, input.now, &begin, epoch_end)
                .map_err(endorsement_error)?;
            Endorsement {
                endorsement: BASE64_STANDARD.encode(message),
                endorsement_epoch_begin: begin,
                endorsement_epoch_end: Some(end),
                endorsing_key: BASE64_STANDARD.encode(own.spki_der()),
                previous_version: tx.written(TABLE, &UNIT_KEY).map(|written| written.seqno),
            }
        }
    };
    serde_json::to_vec(&record).map_err(endorsement_error)
}

/// Returns the ID of the first transaction of the service identity that signed the endorsement `last`.
fn endorser_first_tx_id(last: &Endorsement) -> Result<TxId> {
    let id = |text: &str| {
        text.parse::<TxId>().map_err(|_| GovernanceError::stored(TABLE, format!("{text:?} is not VIEW.SEQNO")))
    };
    match &last.endorsement_epoch_end {
        None => id(&last.endorsement_epoch_begin),
        Some(end) => id(end).map(|end| TxId::new(end.view + RECOVERY_VIEW_GAP, end.seqno + 1)),
    }
}

fn key_of(last: &Endorsement) -> Result<PublicKey> {
    let der = BASE64_STANDARD.decode(&last.endorsing_key).map_err(|why| GovernanceError::stored(TABLE, why))?;
    PublicKey::from_spki_der(&der).map_err(|why| GovernanceError::stored(TABLE, why))
}

fn last_signed_root(tx: &mut Tx) -> Result<Digest> {
    const ROOT: &str = tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT;
    let text: String = Table::new(ROOT).required(tx)?;
    let mut root = Digest::default();
    hex::decode_to_slice(&text, &mut root).map_err(|why| GovernanceError::stored(ROOT, why))?;
    Ok(root)
}

fn endorsement_error(why: impl std::fmt::Display) -> GovernanceError {
    GovernanceError::Recovery(format!("endorsement of the previous service identity: {why}"))
}
