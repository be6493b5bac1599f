//! Replays a transaction's governance decision against the preceding state, and compares the resulting writes with the
//! ledger.

use std::{thread, time::Duration};

use bytes::Bytes;
use crypto::{AesKey, Digest};
use governance::{
    Scripts, ServiceContext,
    envelope::{MessageType, SignedRequest},
    proposals::{self, ProposalInfo, Wait},
};
use handler::{ApiError, Body, Output};
use kv::{State, Tx, UNIT_KEY};
use ledger::{entry::Entry, secrets::Secret, tables};
use protocol::api::ProposalState;
use sandbox::{Budget, Engine};

use crate::{
    compare::{Difference, differences},
    records::{json, text, written_keys, written_records, written_value},
    replay::{RecordedCertificates, ReplayEngine, ReplayNotes},
    request::{RecordedRequest, refusal},
};

/// CPU time limit for the scripts of one request. Scripts that exceeded the service's own limit are not replayed, so
/// this only constrains scripts in a forged ledger.
const BUDGET: Duration = Duration::from_secs(20);

/// Delays between retries of a decision that the auditor's machine failed to replay.
const RETRY_DELAYS: [Duration; 3] = [Duration::from_millis(20), Duration::from_millis(100), Duration::from_millis(500)];

/// The context in which a transaction is replayed: the state immediately before it, and a script engine.
#[derive(Clone, Copy)]
pub(crate) struct ReplayBase<'a> {
    /// The key-value state before the transaction.
    pub(crate) state: &'a State,
    pub(crate) root: &'a Digest,
    /// The JavaScript engine that runs the constitution and ballots.
    pub(crate) engine: &'a dyn Engine,
}

impl<'a> ReplayBase<'a> {
    /// Starts a transaction on the state before the one that is being replayed.
    pub(crate) fn tx(self) -> Tx {
        Tx::new(self.state.clone())
    }

    /// Returns a key's value before the transaction.
    pub(crate) fn record(self, table: &str, key: &[u8]) -> Option<&'a Bytes> {
        self.state.get(table, key).map(|stored| &stored.value)
    }
}

/// How a signed request led to a decision on a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DecisionTrigger {
    /// The request asked for the decision directly.
    Requested,
    /// The signed request activated a member whose vote on the proposal was outstanding, so the proposal was
    /// re-evaluated (D20).
    Activated,
    /// The proposal was re-evaluated because a previous decision, triggered by the same signed request, changed the
    /// voters or the rules.
    Changed,
}

/// The outcome of replaying a governance decision.
pub(crate) struct Decision {
    pub(crate) request: RecordedRequest,
    /// How the request led to this decision.
    pub(crate) reason: DecisionTrigger,
    /// Whether the request is validly signed by a member who was entitled to make it.
    pub(crate) is_signed: bool,
    /// ID of the proposal that was decided.
    pub(crate) proposal: String,
    /// Notes from replaying the constitution and ballot scripts: each member's vote, and any scripts that were skipped
    /// or could not run.
    pub(crate) notes: ReplayNotes,
    /// Differences from the recorded decision.
    pub(crate) differences: Vec<Difference>,
}

impl Decision {
    /// Returns whether the replay completed and reproduced the recorded result.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.differences.is_empty() && self.notes.unable.is_none()
    }

    /// Returns a message for each part of the decision that could not be verified.
    pub(crate) fn unchecked(&self) -> Vec<String> {
        let limits = self.notes.limits.iter().map(|limit| {
            format!("Not verified, because the ledger records that a script exceeded its time or memory limit: {limit}")
        });
        let unable = self.notes.unable.iter();
        let unable = unable.map(|why| format!("This decision could not be replayed on this machine: {why}"));
        limits.chain(unable).collect()
    }

    /// Scores how poorly this replay explains the recorded writes, where 0 is an exact match. A replay that could not
    /// run still counts as a possible explanation.
    fn mismatch(&self) -> usize {
        match (&self.notes.unable, self.differences.len()) {
            (Some(_), _) => 1,
            (None, 0) => 0,
            (None, differences) => 1 + differences,
        }
    }
}

/// Replays the governance decision in a transaction.
///
/// # Errors
/// Fails if the transaction does not record a valid request.
pub(crate) fn recompute(base: ReplayBase<'_>, entry: &Entry<'_>) -> Result<Decision, Difference> {
    let request = RecordedRequest::from_decision(entry, base.state)?;
    let first = if request.kind == MessageType::Ack { DecisionTrigger::Activated } else { DecisionTrigger::Requested };
    let again = request.is_recorded(base.state).then_some(DecisionTrigger::Changed);
    let mut best: Option<Decision> = None;
    for reason in std::iter::once(first).chain(again) {
        for explanation in explanations(base, entry, &request, reason) {
            if explanation.mismatch() == 0 {
                return Ok(explanation);
            }
            if best.as_ref().is_none_or(|best| explanation.mismatch() < best.mismatch()) {
                best = Some(explanation);
            }
        }
    }
    best.ok_or_else(|| Difference::new("proposal decided by the request", "an open proposal", "none"))
}

/// Replays each decision that could explain the transaction for the given `reason`: either the proposal that the
/// request refers to, or each open proposal that the transaction updates.
fn explanations(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    request: &RecordedRequest,
    reason: DecisionTrigger,
) -> impl Iterator<Item = Decision> {
    let is_named = reason == DecisionTrigger::Requested;
    let subjects = if is_named { vec![String::new()] } else { updated_open_proposals(base, entry) };
    subjects.into_iter().map(move |id| {
        let mut decision = attempt(base, entry, request, reason, &id);
        // Retry if the auditor's machine is too busy to run the scripts.
        for delay in RETRY_DELAYS {
            if decision.notes.unable.is_none() {
                break;
            }
            thread::sleep(delay);
            decision = attempt(base, entry, request, reason, &id);
        }
        decision
    })
}

/// Returns the IDs of the proposals that were open before the transaction and that it updates.
fn updated_open_proposals(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<String> {
    let state = |id: &str| ProposalInfo::read(&mut base.tx(), id).ok().flatten().map(|info| info.state);
    written_keys(entry, tables::PROPOSALS_INFO).filter(|id| state(id) == Some(ProposalState::Open)).collect()
}

/// Processes a signed governance request and returns the ID of its proposal.
fn decide(
    base: ReplayBase<'_>,
    request: &RecordedRequest,
    tx: &mut Tx,
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result<String, ApiError> {
    let signed = request.verify(tx)?;
    let proposal = signed.proposal_id.clone().unwrap_or_default();
    match request.kind {
        MessageType::Proposal => {
            let validated = proposals::validate(&mut base.tx(), &signed, scripts)?;
            let decided = proposals::create(tx, &signed, &validated, base.root, scripts, context)?;
            return Ok(proposal_id_from_output(&decided.output));
        }
        MessageType::Ballot => {
            proposals::submit_ballot(tx, &signed, &proposal, &request.member, scripts, context)?;
        }
        _ => {
            proposals::withdraw(tx, &signed, &proposal)?;
        }
    }
    Ok(proposal)
}

fn proposal_id_from_output(output: &Output) -> String {
    let Body::Json(answer) = &output.body else {
        return String::new();
    };
    text(&json(answer.as_bytes()), "proposalId").to_owned()
}

/// Replays a decision once, as a node would. `reconsidered` is the proposal to decide, unless the request itself
/// specifies one. Results that a replay cannot reproduce, such as a script exceeding a time limit, are taken from the
/// ledger.
fn attempt(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    request: &RecordedRequest,
    reason: DecisionTrigger,
    reconsidered: &str,
) -> Decision {
    let engine = ReplayEngine::new(base.engine, entry);
    let mut tx = base.tx();
    let decided = with_context(entry, |context| {
        let mut scripts = Scripts { engine: &engine, budget: Budget::new(BUDGET) };
        if reason == DecisionTrigger::Requested {
            return decide(base, request, &mut tx, &mut scripts, context);
        }
        // Verify the signed request only if it activated a member. Otherwise a previous transaction has already
        // recorded the request, and its effects may have removed the signer, so it can no longer be verified.
        if reason == DecisionTrigger::Activated {
            request.verify(&mut tx)?;
        }
        proposals::resolve_again(&mut tx, reconsidered, &request.member, request.signed_at, &mut scripts, context)?;
        Ok(reconsidered.to_owned())
    });
    // The request's signature needs no separate check in two cases: a successful replay has verified it, and a request
    // that a previous transaction recorded was verified with that transaction's decision.
    let is_verified = reason == DecisionTrigger::Changed || decided.is_ok();
    let is_signed = is_verified || request.verify(&mut base.tx()).is_ok();
    let recorded = written_keys(entry, tables::PROPOSALS_INFO).next().unwrap_or_default();
    let notes = engine.into_notes();
    let (proposal, differences) = match decided {
        Ok(id) if is_new_proposal(request, reason) && !has_proposal(entry, &id) => {
            (recorded.clone(), vec![different_history(&id, &recorded)])
        }
        Ok(id) => (id, differences(tx.writes(), &entry.public)),
        // The auditor's machine running out of time or memory is not a contradiction.
        Err(_) if notes.unable.is_some() => (recorded, Vec::new()),
        Err(error) => (recorded, vec![refusal(&error)]),
    };
    Decision { request: request.clone(), reason, is_signed, proposal, notes, differences }
}

fn is_new_proposal(request: &RecordedRequest, reason: DecisionTrigger) -> bool {
    request.kind == MessageType::Proposal && reason == DecisionTrigger::Requested
}

fn has_proposal(entry: &Entry<'_>, id: &str) -> bool {
    entry.public.get(tables::PROPOSALS, id.as_bytes()).is_some()
}

/// Builds the difference for a mismatched proposal ID. The ID depends on the Merkle root before the proposal and is
/// signed by the voters, so a mismatch means that the history was modified.
fn different_history(expected: &str, found: &str) -> Difference {
    let what = "proposal ID, which depends on all previous transactions";
    Difference::new(what, expected, format!("{found}, so a previous transaction was modified"))
}

/// Calls `run` with the service context that a node would supply. The secrets are dummies, because encrypted values are
/// not compared.
pub(crate) fn with_context<T>(
    entry: &Entry<'_>,
    run: impl FnOnce(&ServiceContext<'_>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let failed = |why: crypto::CryptoError| ApiError::internal(why.to_string());
    let no_secret = || AesKey::from_bytes([1; 32]).map_err(failed);
    let endorsement = written_value(entry, tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, &UNIT_KEY);
    run(&ServiceContext {
        ledger_secret: &Secret::new(1, no_secret()?),
        next_secret: &no_secret()?,
        share_seed: &[1; 32],
        identity_endorsement: endorsement.map_or(&[], |value| value.as_ref()),
        issuer: &RecordedCertificates::from_entry(entry),
        now: decision_time(entry),
    })
}

/// Replays a request with `process`, and returns the differences from the recorded writes.
pub(crate) fn replay_request<T>(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    request: &RecordedRequest,
    process: impl FnOnce(&mut Tx, &SignedRequest, &ServiceContext<'_>) -> Result<T, ApiError>,
) -> Vec<Difference> {
    replay(base, entry, |tx| {
        with_context(entry, |context| {
            let signed = request.verify(tx)?;
            process(tx, &signed, context)
        })
    })
}

/// Replays a transaction with `process`, and returns the differences from the recorded writes.
pub(crate) fn replay<T>(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    process: impl FnOnce(&mut Tx) -> Result<T, ApiError>,
) -> Vec<Difference> {
    let mut tx = base.tx();
    match process(&mut tx) {
        Ok(_) => differences(tx.writes(), &entry.public),
        Err(error) => vec![refusal(&error)],
    }
}

/// Returns the node's clock reading at the time of a decision. The ledger records it whenever the decision depends on
/// it.
fn decision_time(entry: &Entry<'_>) -> i64 {
    let running = written_records::<Wait>(entry, proposals::WAITS).find(|wait| wait.ended_by.is_none());
    running.map_or(0, |wait| wait.over.unwrap_or(wait.since))
}
