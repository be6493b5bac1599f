//! The handover of a service to a successor with a new key (D81).
//!
//! Every voting member [approves](approve) the successor's origin. The successor then copies the ledger, asks for the
//! [final transaction](conclude), receives the ledger secret and continues as a [recovery] does.

use handler::{ApiError, Output};
use kv::{Tx, UNIT_KEY};
use protocol::{
    REHEARSAL_DAYS, codes,
    custody::{self, Origin},
    handover::{KeyApproval, LEVEL, Offer},
    tables::{FORMAT, HANDOVER, OPEN_PROPOSALS},
};

use crate::{
    Result, binding,
    custody::{find_duplicate_key, record_handover},
    envelope::SignedRequest,
    key_approvals, recovery, resume,
    service::{self, ServiceStatus},
    stored,
};

/// Maximum number of open proposals that a refusal lists.
const MAX_LISTED: usize = 8;

/// Handles `POST /gov/recovery/members/{memberId}:approve`, in which a voting member approves the key of a successor or
/// of the latest recovery.
///
/// # Errors
/// 400 `InvalidInput` or `InvalidCreatedAt`, 403 `AuthorizationFailed`, or 409 `HandoverRefused`.
pub fn approve(tx: &mut Tx, signed: &SignedRequest, member_id: &str) -> Result<Output, ApiError> {
    signed.check_signer(member_id)?;
    let approval = key_approvals::parse(tx, signed)?;
    if !approval.origin.is_handover() {
        return recovery::approve_key(tx, signed, &approval);
    }
    if let Some(why) = obstacle(tx, &approval.origin)? {
        return Err(refused(&why));
    }
    if approval.custody != Some(custody::tip(tx).map_err(ApiError::internal)?.head) {
        return Err(refused(
            "it has restarted, or its primary or members have changed. Approve the successor again",
        ));
    }
    // If the successor fails after the final transaction, only the shares can restore the service.
    if recovery::shares_rehearsed_since(tx)? < Some(signed.created_at - REHEARSAL_DAYS * 86_400) {
        return Err(refused(
            "too few members have recently shown that they can decrypt their recovery shares. Each share holder must \
             first run `cgs member rehearse` in its own profile",
        ));
    }
    let number = service::record(tx)?.recovery_count + 1;
    key_approvals::store(tx, number, signed, &approval)
}

/// Returns the reason why the service cannot hand over to `successor` now, apart from missing approvals.
///
/// # Errors
/// Fails if a record is invalid.
pub fn obstacle(tx: &mut Tx, successor: &Origin) -> Result<Option<String>> {
    let is_bound = binding::is_bound(tx)?;
    let why = if !successor.is_handover() || successor.previous_key != Some(binding::current_key(tx)?) {
        "the successor's key was not generated for this service".into()
    } else if is_bound && successor.binding.is_none() {
        "the service key is bound to its program, but the successor has no TEE".into()
    } else if stored::single(tx, FORMAT)? < Some(LEVEL) {
        format!("the service has not reached format level {LEVEL}. Upgrade all nodes first")
    } else if service::status(tx)? != ServiceStatus::Open || !custody::tip(tx)?.is_settled() {
        "the service is not open, or is replacing its ledger secret".into()
    } else if !resume::missing(tx)?.is_empty() {
        "a member has yet to run `cgs member confirm-restart`".into()
    } else if let Some(member) = find_duplicate_key(tx) {
        format!("member m[{member}] has the same recovery key as another member. It must run `cgs member renew`")
    } else if !is_bound && !tx.is_empty(OPEN_PROPOSALS) {
        // Another program may have held the key, and may have forged the ballots.
        let open = tx.entries(OPEN_PROPOSALS);
        let ids: Vec<String> = open.iter().take(MAX_LISTED).map(|(id, _)| stored::lossy(id)).collect();
        format!(
            "proposals are still open. Decide or withdraw them first: {}",
            ids.join(", ")
        )
    } else {
        return Ok(None);
    };
    Ok(Some(why))
}

/// Returns the voting members that have not approved `successor` for this copy of the service.
///
/// # Errors
/// Fails if a record is invalid.
pub fn awaited(tx: &mut Tx, successor: &Origin) -> Result<Vec<String>> {
    let expected = Some(KeyApproval {
        origin: successor.clone(),
        custody: Some(custody::tip(tx)?.head),
    });
    let missing = approvals(tx)?.into_iter().filter(|(_, approval)| *approval != expected);
    Ok(missing.map(|(id, _)| id).collect())
}

/// Returns the successor that every voting member has approved, or to which the service has handed over.
///
/// # Errors
/// Fails if a record is invalid.
pub fn approved(tx: &mut Tx) -> Result<Option<Origin>> {
    if let Some(offer) = accepted_offer(tx)? {
        return Ok(Some(offer.key.origin));
    }
    let Some((_, Some(approval))) = approvals(tx)?.pop() else {
        return Ok(None);
    };
    Ok(awaited(tx, &approval.origin)?.is_empty().then_some(approval.origin))
}

/// Writes the service's final transaction. The caller must have verified the offer's evidence, and must close the ledger
/// chunk with this transaction.
///
/// # Errors
/// 409 `HandoverRefused`
pub fn conclude(tx: &mut Tx, offer: &Offer) -> Result<(), ApiError> {
    let origin = &offer.key.origin;
    if let Some(why) = obstacle(tx, origin)? {
        return Err(refused(&why));
    }
    if tx.has(HANDOVER, &UNIT_KEY) || approved(tx)?.as_ref() != Some(origin) {
        return Err(refused("not every voting member has approved the successor"));
    }
    stored::put_single(tx, HANDOVER, offer);
    Ok(record_handover(tx, &origin.service_key)?)
}

/// Returns the offer that the final transaction accepted, if the service has handed over.
///
/// # Errors
/// Fails if the record is invalid.
pub fn accepted_offer(tx: &mut Tx) -> Result<Option<Offer>> {
    stored::single(tx, HANDOVER)
}

/// Returns the 409 `HandoverRefused` error for a reason.
#[must_use]
pub fn refused(why: &str) -> ApiError {
    ApiError::new(
        409,
        codes::HANDOVER_REFUSED,
        format!("The service cannot hand over, because {why}."),
    )
}

fn approvals(tx: &mut Tx) -> Result<Vec<(String, Option<KeyApproval>)>> {
    let number = service::record(tx)?.recovery_count + 1;
    key_approvals::of_voters(tx, number)
}
