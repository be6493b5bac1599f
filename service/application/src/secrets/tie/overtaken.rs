//! Finds the policy changes that lost a requirement because they were applied to another policy than their voters read.
//!
//! The last voter chooses when a proposal passes, and the host's clock decides whether a scheduled policy appears to be in
//! force. A voter may therefore have read any policy that was current or scheduled while the proposal was open (D162).

use std::collections::{BTreeMap, BTreeSet};

use attestation::EvidenceKind;
use handler::{ApiError, Result};
use kv::Tx;
use protocol::{
    actions_in,
    consent::{PolicyEdit, VotedChange, claims_digest, policy_votes_since},
};
use serde_json::{Map, Value};

use crate::records::{self, PROPOSALS};

type Claims = Map<String, Value>;

/// Returns the sequence numbers after `since` of the changes to a contract's policy that their votes do not approve.
///
/// # Errors
/// 500 if a record is invalid.
pub(super) fn find(tx: &mut Tx, contract: &str, since: u64) -> Result<Vec<u64>> {
    let mut history = PolicyHistory::default();
    let mut overtaken = Vec::new();
    // A proposal can have been overtaken before the deposit, so the earlier changes count too.
    for recorded in policy_votes_since(tx, contract, 0).map_err(ApiError::internal)? {
        let [change, scheduled @ ..] = recorded.vote.claims.as_slice() else {
            continue;
        };
        let proposal = records::get(tx, PROPOSALS, &recorded.proposal)?;
        let (proposal, proposed) = proposal
            .zip(tx.written(PROPOSALS, &recorded.proposal))
            .ok_or_else(|| ApiError::internal("the proposal of a policy change is missing"))?;
        let edit = PolicyEdit::new(contract, actions_in(&proposal));
        history.advance(&edit, change, scheduled.first(), recorded.seqno);
        if recorded.seqno > since && !history.is_as_voted(&edit, change, proposed.seqno) {
            overtaken.push(recorded.seqno);
        }
    }
    Ok(overtaken)
}

/// A contract's policies, each identified by its digest.
#[derive(Default)]
struct PolicyHistory {
    /// The policies that follow from the proposals. A custom constitution, or a change from before the votes were
    /// recorded, leaves some unknown.
    claims: BTreeMap<String, Claims>,
    current: Option<String>,
    /// A cancellation is not recorded, so this lasts until a later change shows that it has ended.
    scheduled: Option<String>,
    /// The sequence number of the latest change before which each policy could be read.
    readable_until: BTreeMap<String, u64>,
}

impl PolicyHistory {
    fn advance(&mut self, edit: &PolicyEdit, change: &VotedChange, scheduled: Option<&VotedChange>, seqno: u64) {
        let mut results = vec![Map::new(), edit.apply(&Map::new())];
        for base in [&self.current, &self.scheduled, &change.from].into_iter().flatten() {
            self.readable_until.insert(base.clone(), seqno);
            results.extend(self.claims.get(base).map(|claims| edit.apply(claims)));
        }
        self.claims
            .extend(results.into_iter().map(|claims| (claims_digest(&claims), claims)));
        let is_taken_over = change.from == self.scheduled && change.from != self.current;
        if is_taken_over || edit.replaces() {
            self.scheduled = scheduled.map(|next| next.to.clone());
        }
        self.current = Some(change.to.clone());
    }

    /// Returns whether `change` is what the voters expected of the latest edit, whichever policy they read.
    fn is_as_voted(&self, edit: &PolicyEdit, change: &VotedChange, proposed: u64) -> bool {
        if edit.replaces() {
            return !edit.is_ambiguous();
        }
        let readable = self.readable_until.iter().filter(|(_, until)| **until > proposed);
        let readable: Vec<Option<&Claims>> = readable.map(|(digest, _)| self.claims.get(digest)).collect();
        // A tie follows a change without `from` whatever preceded it, so that policy can justify nothing.
        let nothing = Claims::new();
        let actual = change
            .from
            .as_ref()
            .map_or(Some(&nothing), |from| self.claims.get(from));
        let Some(actual) = actual.filter(|actual| claims_digest(&edit.apply(actual)) == change.to) else {
            return readable.len() <= 1;
        };
        let is_kept = |read: &Claims| edit.keeps_requirements(read, actual, kind_of);
        readable.iter().all(|read| read.is_some_and(is_kept))
            && !self.readmits_with_fewer_claims(actual, &edit.apply(actual))
    }

    /// Returns whether a kind of evidence returns without a claim that it last had. A proposer may not know that the kind
    /// has been retired, because the host can let that happen just before the proposal arrives.
    fn readmits_with_fewer_claims(&self, before: &Claims, after: &Claims) -> bool {
        let added = &kinds(after) - &kinds(before);
        added.into_iter().any(|kind| {
            let earlier = self
                .readable_until
                .iter()
                .filter_map(|(digest, until)| Some((until, self.claims.get(digest)?)));
            let last = earlier
                .filter(|(_, claims)| kinds(claims).contains(&kind))
                .max_by_key(|(until, _)| *until);
            last.is_some_and(|(_, claims)| {
                claims
                    .keys()
                    .any(|claim| kind_of(claim) == kind && !after.contains_key(claim))
            })
        })
    }
}

fn kind_of(claim: &str) -> Option<&'static str> {
    EvidenceKind::of_claim(claim).map(|kind| kind.name)
}

fn kinds(claims: &Claims) -> BTreeSet<Option<&'static str>> {
    claims.keys().map(|claim| kind_of(claim)).collect()
}
