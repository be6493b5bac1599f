//! Checks and records what an accepted proposal has changed about the members and the constitution.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::{Tx, UNIT_KEY, lossy};
use ledger::tables;
use protocol::{
    api::ServiceStatus,
    custody::{self, Holder, recovery_key_digest},
    tables::{DEPARTURES, MEMBER_CONFIRMATIONS},
};

use super::{latest_epoch, nonce, record_constitution, require_rekey, settle, start_if_upgraded};
use crate::{
    GovernanceError, MEMBERS_ONLY, NodeEffect, Result, ServiceContext,
    members::{self, MemberInfo},
    recovery_shares, service,
};

/// The members, share holders and constitution before a proposal is applied.
pub(crate) struct Membership {
    members: Vec<(String, MemberInfo)>,
    /// The members' recovery keys, including those of members that are not active yet.
    keys: Vec<(Bytes, Bytes)>,
    constitution: Option<Bytes>,
    threshold_follows: bool,
    /// The status, the threshold and the share holders, if a recovery is in progress.
    recovery: Option<(ServiceStatus, (u64, Vec<Holder>))>,
}

impl Membership {
    /// Reads the membership, or returns `None` below format level 3.
    pub(crate) fn read(tx: &mut Tx, context: &ServiceContext<'_>) -> Result<Option<Self>> {
        if !start_if_upgraded(tx, &nonce(context))? {
            return Ok(None);
        }
        let status = service::status(tx)?;
        let recovery = match status.is_recovering() {
            true => Some((status, recovery_shares::holders(tx)?)),
            false => None,
        };
        Ok(Some(Self {
            members: members::all(tx)?,
            keys: tx.entries(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS),
            constitution: tx.get(tables::CONSTITUTION, &UNIT_KEY),
            threshold_follows: tx.has(service::THRESHOLD_FOLLOWS, &UNIT_KEY),
            recovery,
        }))
    }

    /// Compares this membership with the state after a proposal was accepted with `votes`. Records departures and a new
    /// constitution, and [settles](settle) the epoch.
    ///
    /// # Errors
    /// Fails if the change is not allowed. The error becomes the reason why the proposal failed.
    pub(crate) fn conclude(
        self,
        tx: &mut Tx,
        votes: &BTreeMap<String, bool>,
        context: &ServiceContext<'_>,
    ) -> Result<Vec<NodeEffect>> {
        if let Some((status, holders)) = &self.recovery
            && *holders != recovery_shares::holders(tx)?
        {
            return Err(GovernanceError::Status {
                status: format!("{status:?}"),
                why: "the holders of recovery shares cannot be changed before the recovery is complete",
            });
        }
        for (id, before) in &self.members {
            let after = members::info(tx, id)?;
            let loses_vote = before.is_voting_member() && !after.as_ref().is_some_and(MemberInfo::is_voting_member);
            if loses_vote && votes.get(id) != Some(&true) && !may_remove_absent_member(tx, votes)? {
                return Err(GovernanceError::RemovalWithoutQuorum { member: id.clone() });
            }
            if before.is_counted() && !after.as_ref().is_some_and(MemberInfo::is_counted) {
                tx.put(DEPARTURES, id.clone(), "{}");
            }
            if after.is_none() && tx.has(MEMBER_CONFIRMATIONS, id) {
                tx.remove(MEMBER_CONFIRMATIONS, id.clone());
            }
        }
        self.check_threshold_was_voted(tx, votes)?;
        check_distinct_keys(tx)?;
        if custody::is_strict(tx)? && !service::has_option(tx, MEMBERS_ONLY)? {
            return Err(GovernanceError::StrictMembersOnly);
        }
        if self.constitution != tx.get(tables::CONSTITUTION, &UNIT_KEY) {
            record_constitution(tx, &nonce(context))?;
        }
        if self.has_other_rules(tx)? {
            require_rekey(tx)?;
        }
        settle(tx, context)
    }

    /// Keeps an operator from fixing the threshold, which would then not rise when invited members become active (D91).
    fn check_threshold_was_voted(&self, tx: &mut Tx, votes: &BTreeMap<String, bool>) -> Result {
        let is_fixed = self.threshold_follows && !tx.has(service::THRESHOLD_FOLLOWS, &UNIT_KEY);
        let voters = || self.members.iter().filter(|(_, info)| info.is_voting_member());
        let agreed = voters().filter(|(id, _)| votes.get(id) == Some(&true)).count();
        let count = voters().count();
        if is_fixed && count > 0 && agreed * 2 <= count && crate::binding::is_bound(tx)? {
            return Err(GovernanceError::ThresholdWithoutVote);
        }
        Ok(())
    }

    /// Returns whether a proposal has replaced anything that determines who could obtain shares later. A copy of the disk
    /// still has the previous roles, invitations and rules, so it must not have the secret that encrypts later deposits.
    /// A new invitation replaces nothing.
    fn has_other_rules(&self, tx: &mut Tx) -> Result<bool> {
        for (id, before) in &self.members {
            if members::info(tx, id)?.as_ref() != Some(before) {
                return Ok(true);
            }
        }
        let keys = tx.entries(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS);
        Ok(!self.keys.iter().all(|key| keys.contains(key))
            || self.constitution != tx.get(tables::CONSTITUTION, &UNIT_KEY)
            || self.threshold_follows != tx.has(service::THRESHOLD_FOLLOWS, &UNIT_KEY))
    }
}

/// Returns whether `votes` can remove a voting member that has not agreed.
///
/// The new ledger secret decrypts all earlier secrets, and a removal can mature on a copy of the service that the member
/// never sees. A strict service therefore requires that the members who agree can already decrypt the ledger.
pub(crate) fn may_remove_absent_member(tx: &mut Tx, votes: &BTreeMap<String, bool>) -> Result<bool> {
    if !custody::is_strict(tx)? {
        return Ok(true);
    }
    let latest = latest_epoch(tx)?;
    Ok(latest.is_none_or(|epoch| epoch.is_quorum(|holder| votes.get(&holder.member) == Some(&true))))
}

/// Checks that no two members of a strict service have the same recovery key, including members that are not active yet.
pub(crate) fn check_distinct_keys(tx: &mut Tx) -> Result {
    if !custody::is_strict(tx)? {
        return Ok(());
    }
    find_duplicate_key(tx).map_or(Ok(()), |member| Err(GovernanceError::DuplicateRecoveryKey { member }))
}

/// Returns a member that has the same recovery key as another member.
pub(crate) fn find_duplicate_key(tx: &mut Tx) -> Option<String> {
    let mut digests = BTreeSet::new();
    let mut keys = tx.entries(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS).into_iter();
    let duplicate =
        keys.find(|(_, key)| recovery_key_digest(&lossy(key)).is_some_and(|digest| !digests.insert(digest)));
    duplicate.map(|(id, _)| lossy(&id))
}
