//! Secrets that are tied to the release policy that their owner checked.
//!
//! A tie starts from the digests of that policy's parts, and follows every later change for which the owner votes. Only
//! the parts in force are compared, so a change that is merely scheduled, or that only restricts the software, withholds
//! nothing. A replacement contract has other terms, and therefore needs the owner's vote or a new deposit.

mod ledgers;
mod overtaken;
mod unrecorded;

use std::collections::BTreeSet;

use handler::{ApiError, Result, Table};
use kv::{Tx, TxId, lossy};
use protocol::consent::{PolicyVote, VotedChange, claims_digest, code, policy_votes_since};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::grants::owner_of;
use crate::{
    attested::{delegation, matching::DelegateName},
    records::composite_key,
    release_policy, terms,
};

/// Private table that maps a contract ID and a secret ID to the secret's [`Tie`].
const TIES: Table = Table::plain("secret_ties");

/// Maximum number of secrets that [`withheld_owners`] examines.
const MAX_EXAMINED: usize = 1024;

/// The digests of the policy parts that a secret's owner has approved.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Tie {
    terms: BTreeSet<String>,
    claims: BTreeSet<String>,
    /// The secret's own delegate, if it had one.
    delegate: Option<String>,
}

/// A secret, and the circumstances in which it would be released.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TiedRelease<'a> {
    pub(crate) id: &'a str,
    /// The contract under which the secret is stored.
    pub(crate) holder: &'a str,
    /// The clean room's contract: `holder`, or a contract that replaces it.
    pub(crate) contract: &'a str,
    /// Whether the clean room meets only the policy of the secret's delegate.
    pub(crate) is_delegated: bool,
    /// The node's clock, in milliseconds since the Unix epoch.
    pub(crate) clock: u64,
}

impl Tie {
    /// Ties the secret `id` to the contract's release policy, which must have the given `digest`.
    ///
    /// # Errors
    /// 412 `PolicyChanged`
    pub(super) fn new(tx: &mut Tx, contract: &str, id: &str, digest: &str, clock: u64) -> Result<Self> {
        let policy = release_policy::read(tx, contract, clock)?;
        if policy.digest() != digest {
            let message = format!(
                "Nothing was stored, because the terms, policy or delegates of contract '{contract}' are not the ones \
                 that you checked. Review them, then try again."
            );
            return Err(ApiError::new(412, code::POLICY_CHANGED, message));
        }
        let scheduled = policy.scheduled.iter().map(|scheduled| &scheduled.claims);
        let mut delegates = policy.delegates.iter();
        let delegate = delegates.find(|delegate| delegate.delegate_type == "secrets" && delegate.delegate_id == id);
        Ok(Self {
            terms: BTreeSet::from([policy.terms_digest()]),
            claims: scheduled.chain([&policy.claims]).map(claims_digest).collect(),
            delegate: delegate.map(|delegate| claims_digest(&delegate.claims)),
        })
    }

    /// Adds the changes for which `owner` voted. Returns whether others lifted a restriction without the owner.
    fn follow(&mut self, owner: &str, votes: Vec<PolicyVote>) -> bool {
        let mut voter = owner.to_owned();
        let mut is_widened = false;
        for vote in votes {
            if !vote.voters.contains(&voter) {
                is_widened |= vote.lifts_restriction;
                continue;
            }
            for change in vote.claims {
                approve(&mut self.claims, change);
            }
            if let Some(change) = vote.terms {
                approve(&mut self.terms, change);
                // The owner's former key may have been stolen, so only its successor speaks for it from here on.
                voter = vote.successors.get(&voter).cloned().unwrap_or(voter);
            }
        }
        is_widened
    }
}

/// Writes or removes the tie of a secret that is being stored or deleted.
pub(super) fn set(tx: &mut Tx, contract: &str, id: &str, tie: Option<&Tie>) {
    let key = composite_key(contract, id);
    match tie {
        Some(tie) => TIES.put(tx, &key, &json!(tie)),
        None => tx.remove_existing(TIES.name, &key),
    }
}

/// Returns the transaction that tied a secret, or `None` if the secret is not tied.
pub(crate) fn tied_in(tx: &mut Tx, holder: &str, id: &str) -> Option<TxId> {
    TIES.written(tx, &composite_key(holder, id))
}

/// Returns the 403 `PolicyNotApproved` error if the secret is tied, and its owner has not approved the policy in force.
pub(crate) fn obstacle(tx: &mut Tx, release: TiedRelease<'_>) -> Result<Option<ApiError>> {
    let TiedRelease { id, holder, contract, .. } = release;
    let Some(tied) = tied_in(tx, holder, id) else {
        return Ok(None);
    };
    let record = TIES.get_or_default(tx, &composite_key(holder, id))?;
    let mut tie = Tie::deserialize(record).map_err(|why| TIES.invalid(why))?;
    let policy = release_policy::without_delegates(tx, contract, release.clock)?;
    let (votes, has_overtaken) = votes_since(tx, release, &tie, tied)?;
    let is_widened = tie.follow(owner_of(id), votes);
    let cause = if !tie.terms.contains(&policy.terms_digest()) {
        "the terms in force"
    } else if !tie.claims.contains(&claims_digest(&policy.claims)) {
        match has_overtaken {
            true => "the clean room policy in force, which may lack an earlier requirement",
            false => "the clean room policy in force",
        }
    } else if is_widened {
        "a decision that restored software, admitted new versions, or enabled logging or telemetry"
    } else if release.is_delegated && !is_delegate_approved(tx, release, &tie, tied)? {
        "the delegate that this clean room matches"
    } else if ledgers::changed_without_owner(tx, release, &policy.claims, tied)? {
        "a change of the transparency ledgers that vouch for software"
    } else {
        return Ok(None);
    };
    let message = format!(
        "Secret '{id}' is tied to the policy that its owner checked, and under contract '{contract}' the owner has not \
         approved {cause}. To allow its release, the owner must review the terms and the policy, and then store the \
         secret again under that contract."
    );
    Ok(Some(ApiError::forbidden(code::POLICY_NOT_APPROVED, message)))
}

/// Returns the owners of the secrets that have an [`obstacle`] under a contract.
pub(crate) fn withheld_owners(tx: &mut Tx, contract: &str, clock: u64) -> Result<BTreeSet<String>> {
    let mut seen = BTreeSet::new();
    let mut owners = BTreeSet::new();
    for holder in terms::lineage(tx, contract)? {
        for (id, _) in tx.entries(&super::table(&holder).name) {
            let id = lossy(&id);
            let release = TiedRelease { id: &id, holder: &holder, contract, is_delegated: false, clock };
            if seen.len() < MAX_EXAMINED && seen.insert(id.clone()) && !matches!(obstacle(tx, release), Ok(None)) {
                owners.insert(owner_of(&id).to_owned());
            }
        }
    }
    Ok(owners)
}

fn approve(approved: &mut BTreeSet<String>, change: VotedChange) {
    if change.from.is_none_or(|from| approved.contains(&from)) {
        approved.insert(change.to);
    }
}

/// Returns the votes after `since` under every contract from the secret's holder to the clean room's, oldest first.
/// Omits the policy changes that were [`overtaken`], and also returns whether there were any.
fn votes_since(tx: &mut Tx, release: TiedRelease<'_>, tie: &Tie, since: TxId) -> Result<(Vec<PolicyVote>, bool)> {
    let lineage = terms::lineage(tx, release.contract)?;
    let mut votes = Vec::new();
    let mut has_overtaken = false;
    for contract in lineage.iter().rev().skip_while(|contract| *contract != release.holder) {
        let mut own = policy_votes_since(tx, contract, since.seqno).map_err(ApiError::internal)?;
        let checked = (contract == release.holder).then_some(&tie.claims);
        has_overtaken |= overtaken::discard(tx, contract, &mut own, checked)?;
        votes.extend(own);
    }
    votes.sort_by_key(|recorded| recorded.seqno);
    let votes = votes.into_iter().map(|recorded| recorded.vote).collect();
    Ok((votes, has_overtaken))
}

/// A delegation is in force only while its delegators meet the policy, so a later delegation comes from software that the
/// owner approved. An older delegation may have been lapsed, and therefore hidden, when the owner checked the policy.
fn is_delegate_approved(tx: &mut Tx, release: TiedRelease<'_>, tie: &Tie, tied: TxId) -> Result<bool> {
    let name = DelegateName { kind: "secrets", id: release.id };
    if delegation::written(tx, release.contract, name).is_some_and(|written| written.seqno > tied.seqno) {
        return Ok(true);
    }
    let delegate = delegation::find(tx, release.contract, name, release.clock)?;
    Ok(tie.delegate == Some(claims_digest(&delegate.claims)))
}

#[cfg(test)]
mod tests;
