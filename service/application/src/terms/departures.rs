//! The rules that stop a departure from widening access (D65). A member departs when it is removed or loses its vote,
//! which governance records from format level 3 ([`departure`]). A reset to `Accepted` is not a departure.
//!
//! | What the member left behind | Rule |
//! |---|---|
//! | Secrets and grants, and the owner tokens that come with grants | Withheld under every contract until it stores them again |
//! | Approvals of documents | The documents cannot be used |
//! | Withdrawals of consent to a contract | They keep counting, but a later replacement contract does not inherit them |
//!
//! Departures below level 3 have no record, so only their withdrawals count. Audits replay these rules, which therefore
//! read only public tables, except for a secret's version.

use handler::{ApiError, Result};
use kv::{Tx, TxId};
use protocol::{
    Principal, PrincipalKind, codes,
    custody::{departure, has_level},
    tables::{ACCEPTED_USER_DOCUMENTS, CUSTODY},
};
use serde_json::json;

use super::Lineage;
use crate::{
    drafts::CONTRACT,
    principal::{is_registered, is_voting_member, owner_of},
    records::{ACCEPTED_CONTRACTS, DocumentRecord, MEMBERS, USERS_CERTS},
};

/// Withdrawals of consent that a member made without having a vote. The key is the JSON array `[contract, member]`, and
/// the value is `{}`. Such a withdrawal counts only once the member gets a vote (D14).
pub const VOTELESS_WITHDRAWALS: &str = "public:cgs.voteless_withdrawals";

/// Rejects the release of a secret that its owner stored before it departed, even if the owner has a vote again. `table`
/// holds the secret.
///
/// # Errors
/// 403 `OwnerLeft`
pub(crate) fn check_secret(tx: &mut Tx, table: &str, secret: &str) -> Result {
    if let Some(why) = removed_owner(tx, secret) {
        return Err(why);
    }
    match owner_departure(tx, secret) {
        Some((owner, left)) if !is_after(tx.written(table, secret), left) => Err(owner_left(secret, owner, left)),
        _ => Ok(()),
    }
}

/// Returns the error that withholds a secret whose owner has departed and is no longer registered. This is the part of
/// [`check_secret`] that an audit can replay, because it does not depend on when the secret was stored.
pub(crate) fn removed_owner(tx: &mut Tx, secret: &str) -> Option<ApiError> {
    let (owner, left) = owner_departure(tx, secret)?;
    let is_present = MEMBERS.has(tx, owner) || tx.has(USERS_CERTS, owner);
    (!is_present).then(|| owner_left(secret, owner, left))
}

/// Returns the error that blocks an accepted document if one of its `approvers` has departed since it was accepted. The
/// error has the status 403 and the given `code`.
pub(crate) fn document_obstacle(
    tx: &mut Tx,
    document: &str,
    approvers: &[Principal],
    code: &'static str,
) -> Option<ApiError> {
    let mut members = approvers.iter().filter(|approver| approver.kind == PrincipalKind::Member);
    members.find_map(|Principal { id, .. }| {
        let left = departure(tx, id)?;
        if is_after(tx.written(ACCEPTED_USER_DOCUMENTS, document), left) {
            return None;
        }
        let message = format!(
            "UserDocument {document} can no longer be used, because its approver m[{id}] left or lost its vote in \
             transaction {left}, which ended its consent. Propose the document again under a new ID, or under a \
             replacement contract."
        );
        Some(ApiError::forbidden(code, message))
    })
}

/// Returns whether an approver's withdrawal of consent to a document counts. It does while the approver is registered
/// (D14), and if the approver is a member that may have been removed before departures were recorded.
pub(crate) fn document_withdrawal_counts(tx: &mut Tx, document: &str, approver: &Principal) -> bool {
    if is_registered(tx, approver) {
        return true;
    }
    let upgrade = tx.written(CUSTODY, b"0").filter(|_| approver.kind == PrincipalKind::Member);
    upgrade.is_some_and(|upgrade| !is_after(tx.written(ACCEPTED_USER_DOCUMENTS, document), upgrade))
}

/// Returns whether `member`'s withdrawal of consent stops the contract of `lineage`. `recorded_under` is the contract
/// whose record holds the withdrawal: this contract, or one that it replaced.
pub(crate) fn withdrawal_counts(tx: &mut Tx, lineage: &Lineage, recorded_under: &str, member: &str) -> Result<bool> {
    if !has_level(tx) {
        return lineage.in_force.requires_consent_from(tx, member);
    }
    // Only a party can withdraw, so a list of parties that was fixed afterwards does not cancel the withdrawal.
    let is_inherited = recorded_under != lineage.contract;
    if is_inherited && lineage.in_force.terms.has_party(member) == Some(false) {
        return Ok(false);
    }
    if is_voting_member(tx, member)? {
        return Ok(true);
    }
    let voteless = tx.written(VOTELESS_WITHDRAWALS, &voteless_key(recorded_under, member));
    if let Some(left) = departure(tx, member) {
        let accepted = tx.written(ACCEPTED_CONTRACTS, &lineage.contract);
        let is_replaced_since = is_inherited && accepted.is_some_and(|accepted| accepted.seqno >= left.seqno);
        return Ok(!is_after(voteless, left) && !is_replaced_since);
    }
    if voteless.is_some() {
        return Ok(false);
    }
    // The withdrawal is older than level 3, and nothing records whether or until when the member had a vote. It counts
    // if the member has been removed, or took part in the vote on this contract.
    if !is_inherited && !MEMBERS.has(tx, member) {
        return Ok(true);
    }
    let accepted = CONTRACT.accepted.get_or_default(tx, &lineage.contract)?;
    Ok(DocumentRecord::new(&accepted).final_votes.get(member).is_some())
}

/// Records whether `member`'s current choice for a contract is a withdrawal that it made without a vote.
pub(crate) fn set_voteless(tx: &mut Tx, contract: &str, member: &str, is_voteless: bool) {
    let key = voteless_key(contract, member);
    if is_voteless {
        tx.put(VOTELESS_WITHDRAWALS, key, "{}");
    } else {
        tx.remove_existing(VOTELESS_WITHDRAWALS, &key);
    }
}

fn voteless_key(contract: &str, member: &str) -> String {
    json!([contract, member]).to_string()
}

/// Returns a secret's owner and the transaction of its latest departure, if it has ever departed.
fn owner_departure<'a>(tx: &mut Tx, secret: &'a str) -> Option<(&'a str, TxId)> {
    let owner = owner_of(secret);
    Some((owner, departure(tx, owner)?))
}

fn is_after(written: Option<TxId>, event: TxId) -> bool {
    written.is_some_and(|written| written.seqno > event.seqno)
}

fn owner_left(secret: &str, owner: &str, left: TxId) -> ApiError {
    let message = format!(
        "Secret '{secret}' is withheld under every contract, because its owner m[{owner}] left or lost its vote in \
         transaction {left}. To allow its release, the owner must be a member and store it again."
    );
    ApiError::forbidden(codes::OWNER_LEFT, message)
}

#[cfg(test)]
mod tests;
