//! Keeps the [custody chain](protocol::custody) and the ledger secret in step with the membership (D64).
//!
//! The founder keeps every old disk and may have chosen the constitution, so these rules are enforced here rather than
//! by the constitution. They apply from format level 3. Below that level, the functions in this module do nothing.

mod confirmations;
mod membership;

use crypto::{Digest, hmac_sha256, sha256, sha256_hex};
use kv::{Tx, UNIT_KEY, lossy};
use ledger::tables;
use protocol::{
    api::ServiceStatus,
    custody::{
        self, AttestedBaseline, AttestedOrigin, CustodyEvent, CustodyPage, CustodyRecord, CustodyTip, Epoch,
        StoredRecord,
    },
    tables::{CUSTODY, OPEN_PROPOSALS},
};

use crate::{
    GovernanceError, NodeEffect, Result, ServiceContext, members, recovery_shares, rekey::rekey,
    secret_chain::is_rekeyed, service,
};
pub(crate) use confirmations::{confirm_renewed_key, record_confirmation};
pub(crate) use membership::{Membership, check_distinct_keys, find_duplicate_key, may_remove_absent_member};

/// Label used to derive an entry's nonce from the transaction's random seed.
const NONCE_LABEL: &[u8] = b"custody nonce";

/// The service option that lets an operator replace the constitution without a vote.
const DELEGATED_CONSTITUTION: &str = "autoapprove-constitution-proposal";

/// Returns whether the primary must call [`settle`] without a member's request. This is the case once after an upgrade
/// to format level 3, after a recovery during which a recovery key or the rules changed, and after a proposal about the
/// members or the rules has closed without taking effect.
pub fn is_due(tx: &mut Tx) -> Result<bool> {
    if !custody::has_level(tx) {
        return Ok(false);
    }
    let tip = custody::tip(tx)?;
    Ok(match service::status(tx)? {
        ServiceStatus::Open => !tip.is_settled(),
        ServiceStatus::Opening => tip.head.length == 0,
        ServiceStatus::Recovering | ServiceStatus::WaitingForRecoveryShares => false,
    })
}

/// Rekeys the ledger and starts an epoch if the share holders, their recovery keys, the threshold or the voters differ
/// from the latest epoch, or if a rekey is due. Every transaction that can change them calls this function last.
///
/// The rekey is deferred while the service is not open. Opening always rekeys, because a copy of the unopened service
/// has the same first secret, and could issue shares of it to other holders.
///
/// # Errors
/// [`GovernanceError::Stored`], [`GovernanceError::Shares`] or [`GovernanceError::UnconfirmedRecoveryKey`]
pub fn settle(tx: &mut Tx, context: &ServiceContext<'_>) -> Result<Vec<NodeEffect>> {
    let nonce = nonce(context);
    if !start_if_upgraded(tx, &nonce)? || service::status(tx)? != ServiceStatus::Open {
        return Ok(Vec::new());
    }
    let latest = latest_epoch(tx)?;
    confirmations::apply_required_shares(tx, latest.as_ref())?;
    let epoch = current_epoch(tx)?;
    if let Some(latest) = &latest {
        if latest.has_same_members(&epoch) && custody::tip(tx)?.is_settled() {
            return Ok(Vec::new());
        }
        confirmations::check_unconfirmed_keys(tx, latest, &epoch)?;
    }
    append(tx, CustodyEvent::Epoch(epoch), &nonce)?;
    if is_rekeyed(tx) {
        // The constitution has already asked for a rekey, but the threshold may have risen since.
        return recovery_shares::issue(tx, context).map(|()| Vec::new());
    }
    rekey(tx, context)
}

/// Records a restart, so that the chain of a restarted copy differs from the original's. `nonce` must be random.
pub fn record_restart(tx: &mut Tx, nonce: &Digest) -> Result {
    record(tx, CustodyEvent::Restart, nonce)
}

/// Records a new primary, so that two copies of a cluster have different chains (D90). `nonce` must be random.
pub fn record_term(tx: &mut Tx, nonce: &Digest) -> Result {
    record(tx, CustodyEvent::Term, nonce)
}

/// Records the beginning of a recovery, whose new service certificate makes the entry unique.
pub(crate) fn record_recovery(tx: &mut Tx, service_certificate: &str) -> Result {
    record(tx, CustodyEvent::Recovery, &sha256(service_certificate.as_bytes()))
}

/// Records the origin of the key that this transaction introduces.
pub(crate) fn record_origin(tx: &mut Tx, origin: &AttestedOrigin, baseline: Option<&AttestedBaseline>) -> Result {
    let nonce = sha256(&origin.origin.attested_bytes());
    if !start_if_upgraded(tx, &nonce)? {
        return Ok(());
    }
    let record = CustodyRecord { event: CustodyEvent::Origin(Box::new(origin.clone())), nonce: hex::encode(nonce) };
    let baseline = origin.origin.binding.as_ref().and(baseline.cloned());
    Ok(custody::append_origin(tx, &StoredRecord { record, baseline })?)
}

/// Records a handover's final transaction. `successor` is the ID of the next service key.
pub(crate) fn record_handover(tx: &mut Tx, successor: &str) -> Result {
    record(tx, CustodyEvent::Handover { successor: successor.to_owned() }, &sha256(successor.as_bytes()))
}

/// Notes that a rekey is due if a recovery has issued shares to keys other than the latest epoch's. The transaction that
/// completes a recovery already records one ledger secret, and cannot record a second.
pub(crate) fn note_completed_recovery(tx: &mut Tx) -> Result {
    match latest_epoch(tx)? {
        Some(latest) if !latest.has_same_members(&current_epoch(tx)?) => require_rekey(tx),
        _ => Ok(()),
    }
}

/// Starts the chain in a service's first transaction.
pub(crate) fn start_new_service(tx: &mut Tx, strict: bool, service_certificate: &str) -> Result {
    if !custody::has_level(tx) {
        return Ok(());
    }
    let start = CustodyEvent::Start { strict, upgraded: false };
    start_chain(tx, start, &sha256(service_certificate.as_bytes()))?;
    check_distinct_keys(tx)
}

/// Handles `GET /node/custody`, which returns the page that starts at the entry `from`.
pub fn page(tx: &mut Tx, from: u64) -> Result<CustodyPage> {
    Ok(CustodyPage {
        confirmations: confirmations::all(tx)?,
        threshold_follows: tx.has(service::THRESHOLD_FOLLOWS, &UNIT_KEY),
        earlier_proposals: earlier_proposals(tx)?,
        ..custody::page(tx, from)?
    })
}

/// Like [`page`], but returns only the hash links and the origins, for outsiders under members-only governance.
pub fn links(tx: &mut Tx, from: u64) -> Result<CustodyPage> {
    let mut page = custody::page(tx, from)?;
    for (entry, number) in page.entries.iter_mut().zip(from..=u64::MAX) {
        if !matches!(custody::entry(tx, number)?, CustodyEvent::Origin(_)) {
            entry.record = None;
        }
    }
    Ok(page)
}

/// Returns the open proposals that were created before the latest epoch started.
fn earlier_proposals(tx: &mut Tx) -> Result<Vec<String>> {
    let epoch = custody::tip(tx)?.epoch;
    let started = epoch.and_then(|number| tx.written(CUSTODY, &number.to_string()));
    let mut open = tx.entries(OPEN_PROPOSALS);
    open.retain(|(id, _)| tx.written(tables::PROPOSALS, id) < started);
    Ok(open.iter().map(|(id, _)| lossy(id)).collect())
}

fn record(tx: &mut Tx, event: CustodyEvent, nonce: &Digest) -> Result {
    if start_if_upgraded(tx, nonce)? {
        append(tx, event, nonce)?;
    }
    Ok(())
}

/// Starts the chain if the service has reached format level 3 without one. Returns whether the service has a chain.
fn start_if_upgraded(tx: &mut Tx, nonce: &Digest) -> Result<bool> {
    if !custody::has_level(tx) {
        return Ok(false);
    }
    if custody::tip(tx)?.head.length == 0 {
        let start = CustodyEvent::Start { strict: false, upgraded: true };
        start_chain(tx, start, nonce)?;
    }
    Ok(true)
}

fn start_chain(tx: &mut Tx, start: CustodyEvent, nonce: &Digest) -> Result {
    append(tx, start, nonce)?;
    record_constitution(tx, nonce)
}

fn record_constitution(tx: &mut Tx, nonce: &Digest) -> Result {
    let digest = sha256_hex(service::constitution_text(tx)?);
    append(tx, CustodyEvent::Constitution { digest }, nonce)
}

fn append(tx: &mut Tx, event: CustodyEvent, nonce: &Digest) -> Result {
    let nonce = hex::encode(nonce);
    Ok(custody::append(tx, &CustodyRecord { event, nonce })?)
}

/// Makes the next call of [`settle`] on an open service rekey. The first epoch always does.
pub fn require_rekey(tx: &mut Tx) -> Result {
    let tip = custody::tip(tx)?;
    if tip.is_settled() {
        CustodyTip { rekey_due: true, ..tip }.put(tx);
    }
    Ok(())
}

/// Returns the epoch that describes the state.
fn current_epoch(tx: &mut Tx) -> Result<Epoch> {
    let (threshold, holders) = recovery_shares::holders(tx)?;
    let mut members = members::all(tx)?;
    let is_delegated = service::has_option(tx, DELEGATED_CONSTITUTION)?;
    members.retain(|(_, info)| info.is_voting_member() && !is_delegated);
    let confirmations = confirmations::all(tx)?;
    let unconfirmed = holders.iter().filter(|holder| !holder.is_confirmed(&confirmations));
    Ok(Epoch {
        threshold,
        unconfirmed: unconfirmed.map(|holder| holder.key.clone()).collect(),
        holders,
        voters: members.into_iter().map(|(id, _)| id).collect(),
    })
}

pub(crate) fn latest_epoch(tx: &mut Tx) -> Result<Option<Epoch>> {
    let Some(number) = custody::tip(tx)?.epoch else {
        return Ok(None);
    };
    match custody::entry(tx, number)? {
        CustodyEvent::Epoch(epoch) => Ok(Some(epoch)),
        _ => Err(GovernanceError::from(custody::CustodyError::InvalidEntry(number))),
    }
}

fn nonce(context: &ServiceContext<'_>) -> Digest {
    hmac_sha256(context.share_seed, NONCE_LABEL)
}
