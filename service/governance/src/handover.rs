//! The handover of a service to a successor with a new key (D81).
//!
//! Every voting member [approves](approve) the successor's origin. The successor then copies the ledger, asks for the
//! [final transaction](conclude), receives the ledger secret and continues as a [recovery] does.

mod terms;

use handler::{ApiError, Output};
use kv::{Tx, UNIT_KEY};
use protocol::{
    REHEARSAL_DAYS,
    api::ServiceStatus,
    codes, continuity,
    custody::{self, Origin},
    handover::{LEVEL, Offer, UpgradeStatus},
    tables::{FORMAT, HANDOVER, OPEN_PROPOSALS},
};

use crate::{
    Result, binding,
    custody::{find_duplicate_key, record_handover},
    envelope::SignedRequest,
    key_approvals::{self, Approval},
    recovery, resume, service,
    stored::Table,
};
pub use terms::approved_key_of;

const OFFER: Table<Offer> = Table::sorted(HANDOVER);

/// Maximum number of open proposals that a refusal lists.
const MAX_LISTED: usize = 8;

const NOT_REHEARSED: &str = "too few members have recently shown that they can decrypt their recovery shares. Each \
     share holder must first run a recovery drill in its own profile";

/// Handles `POST /gov/recovery/members/{memberId}:approve`, in which a voting member approves the key of a successor or
/// of the latest recovery.
///
/// # Errors
/// 400 `InvalidInput` or `InvalidCreatedAt`, 403 `AuthorizationFailed`, or 409 `HandoverRefused`.
pub fn approve(tx: &mut Tx, signed: &SignedRequest, member_id: &str) -> Result<Output, ApiError> {
    signed.check_signer(member_id)?;
    let approval = key_approvals::parse(tx, signed)?;
    if !approval.key.origin.is_handover() {
        return recovery::approve_key(tx, signed, &approval);
    }
    if let Some(why) = approval_obstacle(tx, &approval.key.origin)? {
        return Err(refused(&why));
    }
    // A copy that has since had an election of its own must not be able to use the approval.
    if approval.key.custody != Some(custody::tip(tx).map_err(ApiError::internal)?.head) {
        let why =
            "it has restarted, or its primary, members or countersigners have changed. Approve the successor again";
        return Err(refused(why));
    }
    // Members that approve with terms each run their drill at the same time, so `obstacle` counts the drills afterwards.
    if approval.terms.is_none() && !has_rehearsed(tx, signed.created_at)? {
        return Err(refused(NOT_REHEARSED));
    }
    let number = service::record(tx)?.recovery_count + 1;
    let output = key_approvals::store(tx, number, signed, &approval)?;
    if !tx.is_read_only() {
        terms::request_retirement(tx, &approval);
    }
    Ok(output)
}

/// Returns the reason why the service cannot hand over to `successor` now, apart from missing approvals.
pub fn obstacle(tx: &mut Tx, successor: &Origin) -> Result<Option<String>> {
    if let Some(why) = approval_obstacle(tx, successor)? {
        return Ok(Some(why));
    }
    let Tally { given, awaited } = tally(tx, successor)?;
    // The earliest date counts, so that one member's wrong clock cannot make the drills look old.
    let first = given.iter().map(|approval| approval.created_at).min().unwrap_or_default();
    let is_due = awaited.is_empty() && given.iter().any(|approval| approval.terms.is_some());
    Ok((is_due && !has_rehearsed(tx, first)?).then(|| NOT_REHEARSED.into()))
}

/// If the successor fails after the final transaction, only the shares can restore the service.
fn has_rehearsed(tx: &mut Tx, at: i64) -> Result<bool> {
    Ok(recovery::shares_rehearsed_since(tx)? >= Some(at - REHEARSAL_DAYS * 86_400))
}

fn approval_obstacle(tx: &mut Tx, successor: &Origin) -> Result<Option<String>> {
    let is_bound = binding::is_bound(tx)?;
    let why = if !successor.is_handover() || successor.previous_key != Some(binding::current_key(tx)?) {
        "the successor's key was not generated for this service".into()
    } else if is_bound && successor.binding.is_none() {
        "the service key is bound to its program, but the successor has no TEE".into()
    } else if Table::new(FORMAT).single(tx)? < Some(LEVEL) {
        format!("the service has not reached format level {LEVEL}. Upgrade all nodes first")
    } else if service::status(tx)? != ServiceStatus::Open || !custody::tip(tx)?.is_settled() {
        "the service is not open, or is replacing its ledger secret".into()
    } else if let Some(member) = resume::missing(tx)?.first() {
        format!("member m[{member}] has not confirmed the last restart")
    } else if let Some(member) = find_duplicate_key(tx) {
        format!("member m[{member}] has the same recovery key as another member. It must renew its keys")
    } else if !is_bound && !tx.is_empty(OPEN_PROPOSALS) {
        // Another program may have held the key, and may have forged the ballots.
        let mut ids = tx.text_keys(OPEN_PROPOSALS);
        ids.truncate(MAX_LISTED);
        format!("proposals are still open. Decide or withdraw them first: {}", ids.join(", "))
    } else {
        return Ok(None);
    };
    Ok(Some(why))
}

/// Returns the voting members that have not approved `successor` for this copy of the service.
pub fn awaited(tx: &mut Tx, successor: &Origin) -> Result<Vec<String>> {
    Ok(tally(tx, successor)?.awaited)
}

/// Returns the state of an upgrade to `successor`, or `None` if the service takes no terms. `meets_join_policy` says
/// whether the successor could join without them.
pub fn upgrade_status(tx: &mut Tx, successor: &Origin, meets_join_policy: bool) -> Result<Option<UpgradeStatus>> {
    if !key_approvals::takes_terms(tx)? {
        return Ok(None);
    }
    let given = tally(tx, successor)?.given;
    Ok(Some(UpgradeStatus {
        is_admitted: meets_join_policy || given.iter().any(|approval| approval.terms.is_some()),
        retires_anchors: terms::is_retirement_due(tx),
    }))
}

/// Returns the successor that every voting member has approved, or to which the service has handed over.
pub fn approved(tx: &mut Tx) -> Result<Option<Origin>> {
    if let Some(offer) = accepted_offer(tx)? {
        return Ok(Some(offer.key.origin));
    }
    let Some((_, Some(approval))) = approvals(tx)?.pop() else {
        return Ok(None);
    };
    Ok(awaited(tx, &approval.key.origin)?.is_empty().then_some(approval.key.origin))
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
    if OFFER.has(tx, &UNIT_KEY) || approved(tx)?.as_ref() != Some(origin) {
        return Err(refused("not every voting member has approved the successor"));
    }
    let given = tally(tx, origin)?.given;
    terms::apply(tx, origin, &given)?;
    OFFER.put_single(tx, offer);
    Ok(record_handover(tx, &origin.service_key)?)
}

/// Returns the offer that the final transaction accepted, if the service has handed over.
pub fn accepted_offer(tx: &mut Tx) -> Result<Option<Offer>> {
    OFFER.single(tx)
}

/// Returns the 409 `HandoverRefused` error for a reason.
#[must_use]
pub fn refused(why: &str) -> ApiError {
    ApiError::new(409, codes::HANDOVER_REFUSED, format!("The service cannot hand over, because {why}."))
}

/// The voting members' valid approvals of one successor, and the IDs of the other voting members.
#[derive(Default)]
struct Tally {
    given: Vec<Approval>,
    awaited: Vec<String>,
}

fn tally(tx: &mut Tx, successor: &Origin) -> Result<Tally> {
    let mut tally = Tally::default();
    for (member, approval) in approvals(tx)? {
        match approval.filter(|approval| approval.key.origin == *successor) {
            Some(approval) if is_current(tx, &approval)? => tally.given.push(approval),
            _ => tally.awaited.push(member),
        }
    }
    Ok(tally)
}

/// Returns whether a stored approval still holds. It survives elections, but no other entry of the custody chain.
fn is_current(tx: &mut Tx, approval: &Approval) -> Result<bool> {
    let head = approval.key.custody.unwrap_or_default();
    Ok(head == custody::tip(tx)?.head || (continuity::has_level(tx) && custody::is_current_but_for_terms(tx, head)?))
}

fn approvals(tx: &mut Tx) -> Result<Vec<(String, Option<Approval>)>> {
    let number = service::record(tx)?.recovery_count + 1;
    key_approvals::of_voters(tx, number)
}
