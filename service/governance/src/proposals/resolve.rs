//! Resolves proposals by counting the ballots, calling the constitution and applying accepted proposals.

use std::collections::BTreeMap;

use handler::{ApiError, Result, is_truthy};
use kv::{Tx, WriteSet, lossy};
use ledger::{ballots::constant_vote, tables};
use protocol::{
    JsonFields,
    api::{ProposalState, ScriptFailure},
    codes,
    consent::{AppliedProposal, has_policy_changed, record_policy_votes},
};
use sandbox::{ScriptOutcome, TableWrite};
use serde_json::{Value, json};

use super::{
    DecidedRequest, ProposalInfo, abandoned,
    records::{reindex, written_by as written_proposals},
    waits,
};
use crate::{
    GovernanceError, NodeEffect, ServiceContext, binding,
    custody::{self, Membership},
    effects, members, nodes, proposals, recovery, recovery_shares, resume,
    scripts::{self, ScriptFault, ScriptRequest, Scripts},
    service, signed_times,
    stored::DECIDING_REQUESTS,
};

/// A proposal that is being decided, with the context that its scripts need. Changes to `info` have not been written
/// yet.
pub(super) struct UndecidedProposal<'a, 's> {
    pub(super) id: String,
    pub(super) text: String,
    pub(super) info: ProposalInfo,
    request: ScriptRequest<'a>,
    scripts: &'a mut Scripts<'s>,
    context: &'a ServiceContext<'a>,
}

#[derive(Clone, Default)]
pub(super) struct BallotResults {
    pub(super) votes: BTreeMap<String, bool>,
    pub(super) failures: BTreeMap<String, ScriptFailure>,
}

impl BallotResults {
    /// Removes the yes votes that do not count until their members have confirmed a restart, and returns those members.
    pub(super) fn suspend(&mut self, tx: &mut Tx, proposal: &str) -> Result<Vec<String>> {
        let mut suspended = resume::suspended_voters(tx, proposal)?;
        suspended.retain(|member| self.votes.get(member) == Some(&true));
        self.votes.retain(|member, _| !suspended.contains(member));
        Ok(suspended)
    }

    /// Returns a copy of these results with a yes vote added for each of `members`.
    pub(super) fn with_yes<'a>(&self, members: impl IntoIterator<Item = &'a String>) -> Self {
        let mut votes = self.clone();
        votes.votes.extend(members.into_iter().map(|member| (member.clone(), true)));
        votes
    }
}

/// Resolves a proposal again after the voters or the rules have changed. Returns `None` if the proposal is no longer
/// open.
///
/// The change was caused by a request that `member_id` signed at `created_at`: either an acknowledgement that activated
/// the member (D20), or a ballot or proposal that led to an acceptance. The decision is recorded together with that
/// request, so that an audit can replay it (D39).
///
/// # Errors
/// - 404 `ProposalNotFound`.
/// - 500 if the constitution cannot resolve the proposal.
/// - 503 if no script host is available.
pub fn resolve_again(
    tx: &mut Tx,
    proposal_id: &str,
    member_id: &str,
    created_at: i64,
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result<Option<DecidedRequest>> {
    let info = ProposalInfo::existing(tx, proposal_id)?;
    if info.state != ProposalState::Open {
        return Ok(None);
    }
    let recorded = recorded_request(tx, member_id, created_at)?;
    let created_at = recorded.as_ref().map_or(created_at, |(_, created_at)| *created_at);
    let request = (member_id, created_at);
    let decided = UndecidedProposal::read(tx, proposal_id, info, request, scripts, context)?.decide(tx, None)?;
    if let Some((message, _)) = recorded
        && !tx.is_read_only()
    {
        signed_times::put_history(tx, member_id, message);
    }
    Ok(Some(decided))
}

/// Returns the recorded request that a member signed at `created_at`, in base64, together with its signing time.
///
/// The request is either an acknowledgement or the member's last request that led to a decision, which is retained even
/// for removed members. If no request matches, because a newer acknowledgement has replaced it, returns the latest
/// acknowledgement.
fn recorded_request(tx: &mut Tx, member_id: &str, created_at: i64) -> Result<Option<(String, i64)>> {
    let acknowledged = signed_times::last_acknowledgement(tx, member_id)?;
    let decided = DECIDING_REQUESTS.get(tx, member_id)?;
    let decided = decided.filter(|message| signed_times::time_of(message) == Some(created_at));
    let Some(decided) = decided else {
        return Ok(acknowledged);
    };
    let [acknowledged_in, decided_in] = [tables::MEMBERS_ACKS, tables::COSE_HISTORY]
        .map(|table| tx.written(table, member_id).map(|written| written.seqno));
    let is_acknowledged = acknowledged.as_ref().is_some_and(|(_, at)| *at == created_at);
    if is_acknowledged && acknowledged_in > decided_in { Ok(acknowledged) } else { Ok(Some((decided, created_at))) }
}

impl<'a, 's> UndecidedProposal<'a, 's> {
    /// Loads a proposal in order to decide it. `request` holds the member ID and signing time of the request that
    /// triggers the decision.
    pub(super) fn read(
        tx: &mut Tx,
        id: &str,
        info: ProposalInfo,
        request: (&'a str, i64),
        scripts: &'a mut Scripts<'s>,
        context: &'a ServiceContext<'a>,
    ) -> Result<Self> {
        let (member_id, created_at) = request;
        // Every decision about a proposal seeds `Math.random` with the proposal ID (D39).
        let mut seed = [0; 32];
        hex::decode_to_slice(id, &mut seed).map_err(|why| ApiError::internal(format!("proposal ID {id}: {why}")))?;
        Ok(Self {
            text: proposals::proposal_text(tx, id)?,
            id: id.into(),
            info,
            request: ScriptRequest { member_id, created_at, seed },
            scripts,
            context,
        })
    }

    /// Runs the ballots, resolves the proposal with the constitution, and applies the proposal if it is accepted.
    ///
    /// `new_voter` is the member whose ballot arrived with the current request.
    pub(super) fn decide(mut self, tx: &mut Tx, new_voter: Option<&str>) -> Result<DecidedRequest> {
        let now = self.context.now;
        let votes = self.count_votes(tx, new_voter)?;
        let mut counted = votes.clone();
        counted.suspend(tx, &self.id)?;
        let resolved = self.resolve(tx, &counted, now)?;
        self.info.state = resolved.state;
        waits::update_wait(tx, &self.id, (resolved.state, resolved.wait), self.request.created_at, now)?;
        let mut effects = Vec::new();
        if self.info.state != ProposalState::Open {
            self.info.final_votes = Some(votes.votes);
            self.info.vote_failures = Some(votes.failures);
        }
        // Write the proposal's record before applying the proposal, so that the constitution's `apply` sees the
        // accepted state and the final votes.
        self.info.put(tx, &self.id);
        if self.info.state == ProposalState::Accepted {
            effects = self.apply(tx)?;
        }
        abandoned::require_rekey(tx)?;
        Ok(DecidedRequest { output: self.info.to_response(&self.id).untyped(), effects })
    }

    /// Runs the ballots of current members (D18), except for ballots marked as having exceeded a limit (D41). As in
    /// CCF, a truthy result is a yes vote.
    ///
    /// Half of the time budget is reserved for `resolve`. Each ballot gets an equal share of the rest, so that no
    /// ballot can use up another ballot's time.
    pub(super) fn count_votes(&mut self, tx: &mut Tx, new_voter: Option<&str>) -> Result<BallotResults> {
        let (mut counted, to_run) = partition_ballots(tx, &self.info);
        let reserved = self.scripts.budget.remaining() / 2;
        let mut left = u32::try_from(to_run.len()).unwrap_or(u32::MAX);
        for (member, ballot) in to_run {
            let share = self.scripts.budget.remaining().saturating_sub(reserved) / left.max(1);
            left = left.saturating_sub(1);
            let module = format!("{}[{}].ballots[m[{member}]]", tables::PROPOSALS_INFO, self.id);
            let arguments = vec![self.text.as_str().into(), self.info.proposer_id.as_str().into()];
            match self.scripts.ballot(tx, self.request, (module, ballot), arguments, share) {
                Ok(outcome) => {
                    counted.votes.insert(member, is_truthy(&outcome.value));
                }
                Err(ScriptFault::Unusable(why)) if new_voter == Some(member.as_str()) => {
                    return Err(unusable_ballot(&why));
                }
                Err(fault) => {
                    let is_limit = matches!(fault, ScriptFault::Limit(_));
                    let failure = fault.into_failure("The ballot")?;
                    if is_limit {
                        self.info.limited_ballots.insert(member.clone(), failure.clone());
                    }
                    counted.failures.insert(member, failure);
                }
            }
        }
        Ok(counted)
    }

    /// Evaluates the votes with the constitution's `resolve`. `now` is the node's current time, used for decisions with
    /// a waiting period.
    pub(super) fn resolve(&mut self, tx: &mut Tx, votes: &BallotResults, now: i64) -> Result<ResolveOutcome> {
        let list: Vec<Value> =
            votes.votes.iter().map(|(member, vote)| json!({ "member_id": member, "vote": vote })).collect();
        let arguments = vec![
            self.text.as_str().into(),
            self.info.proposer_id.as_str().into(),
            list.into(),
            self.id.as_str().into(),
            waits::progress(tx, &self.id, now)?.into(),
        ];
        let outcome = self.scripts.constitution(tx, self.request, "resolve", arguments).map_err(resolve_error)?;
        let wait = outcome.value.get("wait").cloned();
        let state = if wait.is_some() { outcome.value.text("state") } else { outcome.value.as_str() };
        let state = match state {
            Some("Open") => ProposalState::Open,
            Some("Accepted") if wait.is_none() => ProposalState::Accepted,
            Some("Rejected") if wait.is_none() => ProposalState::Rejected,
            other => {
                let status = other.map_or_else(|| outcome.value.to_string(), str::to_owned);
                return Err(ApiError::internal(format!(
                    "resolve() returned invalid status value: \"{status}\"\nTrace: N/A"
                )));
            }
        };
        // A wait that could only end in a failure must not start, because it blocks the data of the members concerned.
        let wait = match wait {
            Some(wait) if custody::may_remove_absent_member(tx, &votes.votes)? => Some(wait),
            _ => None,
        };
        Ok(ResolveOutcome { state, wait })
    }

    /// Applies an accepted proposal. If `apply` fails, the proposal becomes Failed, its votes are kept and the writes
    /// from `apply` are discarded (D19).
    fn apply(&mut self, tx: &mut Tx) -> Result<Vec<NodeEffect>> {
        let before = tx.writes().clone();
        let applied = self.run_apply(tx).and_then(|outcome| carry_out(tx, outcome, &self.info, self.context));
        let failure = match applied {
            Ok(effects) => {
                self.record_votes(tx, &before);
                return Ok(effects);
            }
            Err(fault) => fault.into_failure("the constitution")?,
        };
        tx.restore_writes(before);
        self.info.state = ProposalState::Failed;
        self.info.failure =
            Some(ScriptFailure { reason: format!("Failed to apply(): {}", failure.reason), trace: failure.trace });
        self.info.put(tx, &self.id);
        Ok(Vec::new())
    }

    /// Records who voted for the policies that have changed since the writes `before`.
    pub(super) fn record_votes(&self, tx: &mut Tx, before: &WriteSet) {
        let votes = &self.info.final_votes.clone().unwrap_or_default();
        let applied = AppliedProposal { id: &self.id, text: &self.text, votes, time: self.request.created_at };
        record_policy_votes(tx, before, applied);
    }

    pub(super) fn run_apply(&mut self, tx: &mut Tx) -> Result<ScriptOutcome, ScriptFault> {
        if has_policy_changed(tx, &self.text) {
            let reason = "Error: The attestation policy has changed since this was proposed. Propose it again.".into();
            return Err(ScriptFault::Script(ScriptFailure { reason, trace: None }));
        }
        let arguments = vec![self.text.as_str().into(), self.id.as_str().into()];
        self.scripts.apply(tx, self.request, arguments, self.context)
    }
}

/// Splits a proposal's ballots into results that are already known (constant votes, and ballots marked as having
/// exceeded a limit) and ballots that must be run.
fn partition_ballots(tx: &mut Tx, info: &ProposalInfo) -> (BallotResults, Vec<(String, String)>) {
    let mut counted = BallotResults::default();
    let mut to_run = Vec::new();
    for (member, ballot) in &info.ballots {
        if !tx.has(tables::MEMBERS_INFO, member) {
            continue;
        }
        if let Some(limit) = info.limited_ballots.get(member) {
            counted.failures.insert(member.clone(), limit.clone());
        } else if let Some(vote) = constant_vote(ballot) {
            counted.votes.insert(member.clone(), vote);
        } else {
            to_run.push((member.clone(), ballot.clone()));
        }
    }
    (counted, to_run)
}

/// Builds the 400 response for a ballot that does not compile or does not export `vote` (D4).
fn unusable_ballot(why: &str) -> ApiError {
    ApiError::bad_request(
        codes::INVALID_INPUT,
        format!("The ballot {why}. It must be a JavaScript module that exports vote()."),
    )
}

pub(super) struct ResolveOutcome {
    pub(super) state: ProposalState,
    /// The waiting period that the constitution requests, if any. See [`super::waits`].
    wait: Option<Value>,
}

/// Converts a failure of the constitution's `resolve` to an API error. The proposal remains undecided.
fn resolve_error(fault: ScriptFault) -> ApiError {
    match fault {
        ScriptFault::Script(failure) | ScriptFault::Limit(failure) => {
            let trace = failure.trace.as_deref().unwrap_or("N/A");
            ApiError::internal(format!("Failed to resolve(): {}\nTrace: {trace}", failure.reason))
        }
        ScriptFault::Unusable(why) => ApiError::internal(format!("Failed to resolve(): the constitution {why}")),
        ScriptFault::Service(error) => error,
    }
}

/// Adds the writes from the constitution's `apply` to the transaction, executes the requested effects and applies the
/// [`custody`] rules. `accepted` is the proposal's record with its final votes.
pub(super) fn carry_out(
    tx: &mut Tx,
    outcome: ScriptOutcome,
    accepted: &ProposalInfo,
    context: &ServiceContext<'_>,
) -> Result<Vec<NodeEffect>, ScriptFault> {
    let before = Membership::read(tx, context).map_err(as_exception)?;
    binding::check_writes(tx, &outcome.writes).map_err(as_exception)?;
    let proposals = written_proposals(&outcome.writes);
    let records = written_by(&outcome.writes);
    scripts::put_writes(tx, outcome.writes)?;
    reindex(tx, &proposals).map_err(as_exception)?;
    check(tx, &records).map_err(as_exception)?;
    let mut node_effects = Vec::new();
    for effect in outcome.effects {
        node_effects.extend(effects::apply(tx, effect, context).map_err(as_exception)?);
    }
    if let Some(before) = before {
        let votes = accepted.final_votes.clone().unwrap_or_default();
        node_effects.extend(before.conclude(tx, &votes, context).map_err(as_exception)?);
    }
    Ok(node_effects)
}

#[expect(clippy::needless_pass_by_value, reason = "the signature for map_err")]
fn as_exception(error: GovernanceError) -> ScriptFault {
    ScriptFault::Script(ScriptFailure { reason: format!("Error: {}", error.recorded_text()), trace: None })
}

// Validates the records that the service needs in order to run or restart, after `apply` has written them.

/// Tables that hold records that the service needs in order to run or restart.
const ESSENTIAL_TABLES: [&str; 7] = [
    tables::CONSTITUTION,
    tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS,
    tables::MEMBERS_INFO,
    tables::NODES_ENDORSED_CERTIFICATES,
    tables::NODES_INFO,
    tables::SERVICE_CONFIG,
    tables::SERVICE_INFO,
];

/// Tables whose contents determine how recovery shares are issued.
const SHARE_TABLES: [&str; 4] =
    [tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, tables::MEMBERS_INFO, tables::SERVICE_CONFIG, tables::SERVICE_INFO];

/// Returns the table and key of each essential record that a script wrote or removed.
pub(super) fn written_by(writes: &[TableWrite]) -> Vec<(String, Vec<u8>)> {
    let essential = writes.iter().filter(|write| ESSENTIAL_TABLES.contains(&write.table.as_str()));
    essential.map(|write| (write.table.clone(), write.key.clone())).collect()
}

/// Validates the essential records in `written`, after the writes have been added to the transaction.
///
/// # Errors
/// Returns [`GovernanceError::Stored`] or [`GovernanceError::NoTrustedNode`] for invalid records, or
/// [`GovernanceError::Shares`] if the service would become unrecoverable.
pub(super) fn check(tx: &mut Tx, written: &[(String, Vec<u8>)]) -> Result<(), GovernanceError> {
    for (table, key) in written {
        match table.as_str() {
            tables::CONSTITUTION => service::constitution_text(tx).map(drop)?,
            tables::MEMBERS_INFO => members::info(tx, &lossy(key)).map(drop)?,
            tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS => {}
            tables::SERVICE_CONFIG => recovery::check_threshold(tx)?,
            tables::NODES_INFO | tables::NODES_ENDORSED_CERTIFICATES => nodes::check(tx)?,
            _ => service::check(tx)?,
        }
    }
    let shares = written.iter().any(|(table, _)| SHARE_TABLES.contains(&table.as_str()));
    if shares { recovery_shares::check(tx) } else { Ok(()) }
}
