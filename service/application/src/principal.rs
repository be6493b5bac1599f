//! The members and users that records refer to.

use handler::Result;
use kv::Tx;
use protocol::{Principal, PrincipalKind, SecretId};
use serde_json::Value;

use crate::records::{self, IDENTITIES, MEMBERS, MemberRecord, USERS_CERTS, invalid};

/// Returns whether `principal` is still a registered member or user. Removed principals cannot vote (D14).
pub(crate) fn is_registered(tx: &mut Tx, principal: &Principal) -> bool {
    let id = principal.id.as_bytes();
    match principal.kind {
        PrincipalKind::Member => MEMBERS.has(tx, id),
        PrincipalKind::User => tx.has(USERS_CERTS, id) || IDENTITIES.has(tx, id),
    }
}

/// Parses a list of approvers, `[{approverId, approverIdType}]`.
///
/// # Errors
/// 400 `InvalidInput`, identifying the invalid entry. An approver of an unknown kind is rejected because it could never
/// approve (D15).
pub(crate) fn approvers(list: &Value) -> Result<Vec<Principal>> {
    let Some(list) = list.as_array() else {
        return Err(invalid("approvers must be a list."));
    };
    let approver = |(at, entry): (usize, &Value)| {
        let approver = Principal::from_record(entry, "approverId", "approverIdType");
        approver.filter(|approver| !approver.id.is_empty()).ok_or_else(|| {
            invalid(format!("approvers[{at}] must have an approverId and an approverIdType of 'member' or 'user'."))
        })
    };
    list.iter().enumerate().map(approver).collect()
}

/// Returns the approvers in a stored record.
///
/// # Errors
/// 500 if the list is invalid.
pub(crate) fn stored_approvers(record: &Value) -> Result<Vec<Principal>> {
    match record.get("approvers") {
        None | Some(Value::Null) => Ok(Vec::new()),
        Some(list) => approvers(list).map_err(|why| records::invalid_record("approvers", why)),
    }
}

/// Returns whether `member` exists and is not an operator, so that its vote counts.
pub(crate) fn is_voting_member(tx: &mut Tx, member: &str) -> Result<bool> {
    let info = MEMBERS.get(tx, member)?;
    Ok(info.is_some_and(|info| MemberRecord::new(&info).member_data.is_none_or(protocol::is_counted)))
}

pub(crate) fn is_active_voting_member(tx: &mut Tx, member: &str) -> Result<bool> {
    let info = MEMBERS.get_or_default(tx, member)?;
    Ok(MemberRecord::new(&info).is_active() && is_voting_member(tx, member)?)
}

/// Returns the ID of a secret's owner, which never contains an underscore.
pub(crate) fn owner_of(id: &str) -> &str {
    SecretId::parse(id).map_or(id, |id| id.owner)
}
