//! The rules for a recovered service's key if it has an origin (D82).

use handler::{ApiError, Output};
use kv::{Tx, UNIT_KEY, lossy};
use protocol::{
    api::ServiceStatus,
    codes,
    custody::AttestedOrigin,
    handover::Offer,
    tables::{AWAITED_JOIN_POLICY, HANDOVER},
};
use serde_json::json;

use super::BeginInput;
use crate::{
    GovernanceError, MEMBERS_ONLY, OPTIONS_OF_SERVICE, Result, binding, custody,
    envelope::SignedRequest,
    key_approvals::{self, Approval},
    service,
    stored::{SERVICE, Table},
};

const AWAITED_POLICY: Table<Vec<(String, String, String)>> = Table::sorted(AWAITED_JOIN_POLICY);

/// Checks the new key's origin against the ledger, whose last signature covers `root`.
pub(super) fn check(tx: &mut Tx, input: &BeginInput, root: &str) -> Result {
    let refuse = |why: &str| Err(GovernanceError::Recovery(why.into()));
    let origin = input.origin.as_ref().map(|attested| &attested.origin);
    let was_bound = binding::is_bound(tx)?;
    if was_bound && origin.is_none_or(|origin| origin.binding.is_none()) {
        return refuse("its key is bound to an attested program, so the recovering node must run on SEV-SNP too");
    }
    let Some(origin) = origin else { return Ok(()) };
    let is_continued = if origin.is_handover() {
        Table::<Offer>::new(HANDOVER).single(tx)?.is_some_and(|offer| offer.key.origin == *origin)
    } else {
        was_bound && origin.previous_root.as_deref() == Some(root)
    };
    let has_keys = origin.previous_key == Some(binding::current_key(tx)?)
        && origin.service_key == binding::key_id(&input.service_certificate)?
        && origin.node == input.node.id;
    if is_continued && has_keys { Ok(()) } else { refuse("the origin of the new key does not continue this ledger") }
}

/// Records the origin in a recovery's first transaction. The service is strict from then on.
pub(super) fn record(tx: &mut Tx, input: &BeginInput, attested: &AttestedOrigin) -> Result {
    if !service::has_option(tx, MEMBERS_ONLY)? {
        Table::plain(OPTIONS_OF_SERVICE).put(tx, MEMBERS_ONLY, &json!({ "status": "enabled" }));
    }
    // A successor already meets the join policy.
    if !attested.origin.is_handover() {
        let entries = input.node.join_policy.iter();
        let entries = entries.map(|(table, key, value)| ((*table).to_owned(), lossy(key), lossy(value))).collect();
        AWAITED_POLICY.put_single(tx, &entries);
    }
    custody::record_origin(tx, attested, input.node.baseline.as_ref())
}

/// Gives a successor the status that the members' vote gives a recovery. This needs its own transaction, because CCF's
/// tools reject a ledger that omits a status.
///
/// # Errors
/// [`GovernanceError::Recovery`] unless a successor has just continued the ledger.
pub fn skip_vote(tx: &mut Tx) -> Result {
    let mut info = service::record(tx)?;
    let is_handover = binding::origin(tx)?.is_some_and(|attested| attested.origin.is_handover());
    if !is_handover || info.status != ServiceStatus::Recovering {
        return Err(GovernanceError::Recovery("only a successor continues without a vote".into()));
    }
    info.status = ServiceStatus::WaitingForRecoveryShares;
    info.previous_service_identity_version = service::record_seqno(tx);
    SERVICE.put_single(tx, &info);
    Ok(())
}

/// Records a member's approval of the recovered service's key. With the approval that completes a majority of the voters,
/// the recovering node's claims enter the join policy.
pub(crate) fn approve_key(tx: &mut Tx, signed: &SignedRequest, approval: &Approval) -> Result<Output, ApiError> {
    let is_current = binding::origin(tx)?.is_some_and(|attested| attested.origin == approval.key.origin);
    if !is_current || approval.key.origin.previous_key.is_none() || approval.key.custody.is_some() {
        return Err(ApiError::bad_request(
            codes::INVALID_INPUT,
            "The approval is not for the key of this service's latest recovery.",
        ));
    }
    let recovery = service::record(tx)?.recovery_count;
    let output = key_approvals::store(tx, recovery, signed, approval)?;
    let voters = key_approvals::of_voters(tx, recovery)?;
    let given =
        voters.iter().filter(|(_, given)| given.as_ref().is_some_and(|given| given.key == approval.key)).count();
    if !tx.is_read_only()
        && given > voters.len() / 2
        && let Some(entries) = AWAITED_POLICY.single(tx)?
    {
        for (table, key, value) in entries {
            super::extend_join_policy(tx, &table, key.as_bytes(), value.as_bytes());
        }
        AWAITED_POLICY.remove(tx, &UNIT_KEY);
    }
    Ok(output)
}
