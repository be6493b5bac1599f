//! Finds the policy changes that lost a requirement because they were applied to another policy than their voters read.
//!
//! The last voter chooses when a proposal passes, and the host's clock decides whether a scheduled policy appears to be in
//! force. A voter may therefore have read any policy that was current or scheduled while the proposal was open (D162).
//! A proposer who votes at once may have read an even older one, which matters if its change weakens the policy.

use std::collections::{BTreeMap, BTreeSet};

use attestation::{
    EvidenceKind,
    policy::{weakens, with_defaults},
};
use handler::{ApiError, Result};
use kv::Tx;
use protocol::{
    actions_in,
    consent::{PolicyEdit, RecordedVote, VotedChange, claims_digest, policy_votes_since},
};
use serde_json::{Map, Value, json};

use crate::records::{self, PROPOSALS};

type Claims = Map<String, Value>;

/// Removes the policy changes that their voters did not approve from `votes`, which are a contract's votes since a deposit.
/// `checked` are the digests of the policies that the depositor read. Returns whether a change was overtaken.
///
/// # Errors
/// 500 if a record is invalid.
pub(super) fn discard(
    tx: &mut Tx,
    contract: &str,
    votes: &mut [RecordedVote],
    checked: Option<&BTreeSet<String>>,
) -> Result<bool> {
    if votes.iter().all(|recorded| recorded.vote.claims.is_empty()) {
        return Ok(false);
    }
    let mut history = PolicyHistory::default();
    let mut has_overtaken = false;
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
        let counted = votes.iter_mut().find(|vote| vote.seqno == recorded.seqno);
        if history.current.is_none() {
            // The policy starts empty, unless it is older than the records of votes.
            let empty = change.from.is_none().then(|| claims_digest(&Claims::new()));
            let initial = checked.filter(|_| counted.is_some()).into_iter().flatten().cloned();
            history
                .readable_until
                .extend(initial.chain(empty).map(|digest| (digest, recorded.seqno)));
        }
        history.advance(&edit, change, scheduled.first(), recorded.seqno);
        let Some(counted) = counted else { continue };
        if !history.is_as_voted(&edit, change, proposed.seqno) {
            has_overtaken = true;
            counted.vote.claims.clear();
        } else if !edit.is_scheduled() {
            // The record also lists another proposal's scheduled policy, if that equals the added claims.
            counted.vote.claims.truncate(1);
        }
    }
    Ok(has_overtaken)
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
        let mut readable: Vec<_> = self.last_readable(|until| until > proposed).collect();
        if readable.iter().any(|policy| may_weaken(edit, *policy)) {
            let earlier = self.last_readable(|until| until <= proposed);
            // Every policy starts empty, and nobody would have meant to weaken that one.
            readable.extend(earlier.filter(|policy| policy.is_none_or(|claims| !claims.is_empty())));
        }
        // A tie follows a change without `from` whatever preceded it, so that policy can justify nothing.
        let nothing = Claims::new();
        let actual = change
            .from
            .as_ref()
            .map_or(Some(&nothing), |from| self.claims.get(from));
        let Some(actual) = actual.filter(|actual| claims_digest(&edit.apply(actual)) == change.to) else {
            return readable.len() <= 1;
        };
        let is_kept = |read: &Claims| edit.keeps_requirements(read, actual, kind_of, with_defaults);
        readable.iter().all(|read| read.is_some_and(is_kept))
            && !self.readmits_with_fewer_claims(actual, &edit.apply(actual), proposed)
    }

    /// Selects policies by the sequence number until which they could be read. Returns `None` for each unknown one.
    fn last_readable(&self, is_wanted: impl Fn(u64) -> bool) -> impl Iterator<Item = Option<&Claims>> {
        let readable = self.readable_until.iter().filter(move |(_, until)| is_wanted(**until));
        readable.map(|(digest, _)| self.claims.get(digest))
    }

    /// Returns whether a kind of evidence returns without a claim that it last had. A proposer may not know that the kind
    /// has been retired, because the host can let that happen just before the proposal arrives.
    fn readmits_with_fewer_claims(&self, before: &Claims, after: &Claims, proposed: u64) -> bool {
        let added = &kinds(after) - &kinds(before);
        added.into_iter().any(|kind| {
            let earlier = self
                .readable_until
                .iter()
                .filter_map(|(digest, until)| Some((until, self.claims.get(digest)?)));
            let last = earlier
                .filter(|(_, claims)| kinds(claims).contains(&kind))
                .max_by_key(|(until, _)| *until);
            let retired = last.filter(|(until, _)| **until <= proposed);
            retired.is_some_and(|(_, claims)| {
                claims
                    .keys()
                    .any(|claim| kind_of(claim) == kind && !after.contains_key(claim))
            })
        })
    }
}

fn may_weaken(edit: &PolicyEdit, policy: Option<&Claims>) -> bool {
    let is_weakened = |policy: &Claims| weakens(policy, &edit.apply(policy));
    match policy {
        Some(policy) => is_weakened(policy),
        // An unknown policy may admit containers, and so imply an endorser that an addition would replace.
        None => edit.removes() || is_weakened(&Claims::from_iter([("x-ms-sevsnpvm-hostdata".to_owned(), json!([""]))])),
    }
}

fn kind_of(claim: &str) -> Option<&'static str> {
    EvidenceKind::of_claim(claim).map(|kind| kind.name)
}

fn kinds(claims: &Claims) -> BTreeSet<Option<&'static str>> {
    claims.keys().map(|claim| kind_of(claim)).collect()
}
