//! Records that a member holds its recovery key, which risks it accepts, and whether it requires all recovery shares.

use std::collections::BTreeMap;

use base64::prelude::*;
use handler::ApiError;
use kv::Tx;
use ledger::tables;
use protocol::{
    api::RecoveryRole,
    codes,
    custody::{self, Confirmation, Epoch, Holder, MemberConfirmation, recovery_key_digest},
    tables::MEMBER_CONFIRMATIONS,
};

use super::current_epoch;
use crate::{
    GovernanceError, Result,
    envelope::SignedRequest,
    members, service,
    stored::{self, Table},
};

const CONFIRMATIONS: Table<MemberConfirmation> = Table::plain(MEMBER_CONFIRMATIONS);

/// Records the [`Confirmation`] in an acknowledgement, if it contains one. `is_activation` says whether the
/// acknowledgement has activated the member.
///
/// # Errors
/// 400 `InvalidInput` or 409 `RecoveryKeyMismatch`.
pub(crate) fn record_confirmation(tx: &mut Tx, signed: &SignedRequest, is_activation: bool) -> Result<(), ApiError> {
    if !custody::has_level(tx) {
        return Ok(());
    }
    let confirmation: Confirmation = serde_json::from_value(stored::signed_json(&signed.payload)?).map_err(|why| {
        ApiError::bad_request(codes::INVALID_INPUT, format!("The acknowledgement is invalid: {why}."))
    })?;
    if confirmation == Confirmation::default() {
        return Ok(());
    }
    let member = &signed.member_id;
    let mut record = read(tx, member)?;
    if let Some(confirmed) = confirmation.recovery_key {
        if registered_key(tx, member).as_ref() != Some(&confirmed) {
            let message = format!(
                "The recovery key that is registered for member m[{member}] is not the key that the member holds. Ask \
                 the other members to add the member again with its own public key."
            );
            return Err(ApiError::new(409, codes::RECOVERY_KEY_MISMATCH, message));
        }
        record.recovery_key = Some(confirmed);
    }
    if confirmation.require_all_shares && !record.require_all_shares {
        check_may_require_all_shares(tx, member, is_activation)?;
        record.require_all_shares = true;
    }
    record.request = Some(BASE64_STANDARD.encode(&signed.raw));
    put(tx, member, &record);
    Ok(())
}

/// Confirms the recovery key that a member has just registered with its own signature.
pub(crate) fn confirm_renewed_key(tx: &mut Tx, member: &str) -> Result {
    if custody::has_level(tx) {
        let record = MemberConfirmation { recovery_key: registered_key(tx, member), ..read(tx, member)? };
        put(tx, member, &record);
    }
    Ok(())
}

/// Raises the threshold to the number of participants if one has joined since the `latest` epoch, and any participant
/// requires all shares.
pub(super) fn apply_required_shares(tx: &mut Tx, latest: Option<&Epoch>) -> Result {
    let current = current_epoch(tx)?;
    let participants = participants(&current);
    let earlier = latest.map(self::participants).unwrap_or_default();
    if participants.iter().all(|member| earlier.contains(member)) {
        return Ok(());
    }
    for member in &participants {
        if read(tx, member)?.require_all_shares {
            return service::raise_threshold_to(tx, participants.len());
        }
    }
    Ok(())
}

/// Checks that a strict service's `next` epoch does not let a member decrypt the ledger with unconfirmed keys, unless it
/// could in the `latest` epoch. The member that proposes a newcomer also supplies the newcomer's recovery key.
pub(super) fn check_unconfirmed_keys(tx: &mut Tx, latest: &Epoch, next: &Epoch) -> Result {
    let is_unconfirmed = |holder: &&Holder| next.unconfirmed.contains(&holder.key);
    let Some(unconfirmed) = next.holders.iter().find(is_unconfirmed) else {
        return Ok(());
    };
    let confirmations = all(tx)?;
    let gains = |reader: &Holder| {
        next.may_be_read_by(&reader.member, |_| false)
            && !next.is_quorum(|holder| holder.member == reader.member)
            && !latest.may_be_read_by(&reader.member, |holder| holder.is_confirmed(&confirmations))
    };
    if custody::is_strict(tx)? && next.holders.iter().any(gains) {
        let member = unconfirmed.member.clone();
        return Err(GovernanceError::UnconfirmedRecoveryKey { member });
    }
    Ok(())
}

pub(super) fn all(tx: &mut Tx) -> Result<BTreeMap<String, MemberConfirmation>> {
    CONFIRMATIONS.all(tx)
}

/// Allows the requirement only as a condition of joining, or if it changes nothing today. Otherwise, any member could
/// raise the threshold without a vote.
fn check_may_require_all_shares(tx: &mut Tx, member: &str, is_activation: bool) -> Result<(), ApiError> {
    let refuse = |why: &str| Err(ApiError::bad_request(codes::INVALID_INPUT, format!("requireAllShares: {why}")));
    let is_voting_participant = members::info(tx, member)?.is_some_and(|info| {
        info.is_counted() && members::recovery_role(tx, member, &info) == RecoveryRole::Participant
    });
    if !is_voting_participant {
        return refuse("only a member with a vote and a recovery share can require all shares.");
    }
    let epoch = current_epoch(tx)?;
    if !is_activation && epoch.is_quorum(|holder| holder.member != member && !holder.owner) {
        return refuse("the member is already active, so the members must first vote to raise the recovery threshold.");
    }
    Ok(())
}

fn participants(epoch: &Epoch) -> Vec<&str> {
    let holders = epoch.holders.iter().filter(|holder| !holder.owner);
    holders.map(|holder| holder.member.as_str()).collect()
}

fn registered_key(tx: &mut Tx, member: &str) -> Option<String> {
    recovery_key_digest(&tx.text(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, member)?)
}

fn read(tx: &mut Tx, member: &str) -> Result<MemberConfirmation> {
    CONFIRMATIONS.get_or_default(tx, member)
}

fn put(tx: &mut Tx, member: &str, record: &MemberConfirmation) {
    CONFIRMATIONS.put(tx, member, record);
}
