//! Processes members' signed governance requests: evaluates them with the constitution's scripts and commits the
//! result.
//!
//! The envelope and its signature are verified only once ([`VerifiedGovernanceRequest`]). However, other requests are
//! processed between the steps below, and may remove the signer. Every step that uses its own state therefore looks up
//! the signer again, and re-reads the proposal record for the same reason.
//!
//! [`Governance::run`] performs the steps in this order:
//!
//! 1. [`decider::select_queue`] rejects replays and invalid dates, and selects the queue that serialises the member's
//!    requests.
//! 2. The constitution validates a new proposal, or a ballot is checked against its member's quota. Nothing is written
//!    yet.
//! 3. [`RequestDecision`] runs in a transaction, and is retried if another transaction commits in between. It records
//!    the request, runs the ballots, has the constitution resolve the proposal and applies it.
//! 4. After the commit, [`Governance::resolve_open_again`] re-evaluates the other open proposals if the voting members
//!    or the rules have changed.

mod decider;
mod decisions;
mod dry_run;
mod private_tables;
mod reevaluate;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use application::{
    personal_data::{self, PersonalData},
    results,
};
use crypto::AesKey;
use governance::envelope::{CONTENT_TYPE, MAX_CREATED_AT, MessageType, Policy, SignedRequest, VerifiedEnvelope};
use handler::{ApiError, Input, Result};
use kv::{State, Tx};
use limiter::{Limit, LimitExceeded, Limiter, Permit};
use parking_lot::Mutex;
use protocol::codes;
use replication::SlotPurpose;
use serde_json::Value;
use time::{Duration, OffsetDateTime, format_description::well_known::Rfc3339};
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

use super::{
    admission,
    counters::RefusalReason,
    executor::{Executor, Retries, TransactionOutput},
};
use crate::{clock, keys::keystore::Identity};
pub(crate) use decider::Decider;
use decider::{FollowUp, ProposalValidation};
use decisions::{RequestDecision, ResolveDecision, SettleDecision, blocking};
pub(crate) use private_tables::{PrivateTablesReader, ReadProgress};
use reevaluate::PreviewCache;

/// Number of attempts that a governance request makes concurrently with other transactions before it takes an exclusive
/// slot, in which no conflict is possible. The number is low because scripts run long enough for every concurrent
/// attempt to conflict on a busy service.
const OPTIMISTIC_ATTEMPTS: usize = 2;

/// Maximum number of attempts to commit the re-evaluation of a proposal.
const RESOLVE_ATTEMPTS: usize = 5;

/// Evaluates signed governance requests and commits the results.
pub(crate) struct Governance {
    executor: Executor,
    decider: Arc<Decider>,
    queues: Queues,
    previews: PreviewCache,
    private_tables: PrivateTablesReader,
    /// Seqno of the last governance decision after which personal data that is no longer needed was deleted.
    people_up_to: AtomicU64,
    /// Seqno of the last change of the format level after which no result's content was left to move to the ledger.
    results_moved_at: tokio::sync::Mutex<u64>,
}

impl Governance {
    pub(crate) fn new(executor: Executor, decider: Decider) -> Self {
        let decider = Arc::new(decider);
        let private_tables = PrivateTablesReader::new(executor.clone(), decider.clone());
        Self {
            executor,
            decider,
            queues: Queues::default(),
            previews: PreviewCache::default(),
            private_tables,
            people_up_to: AtomicU64::new(0),
            results_moved_at: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the service's keys and certificates.
    pub(crate) fn identity(&self) -> &Arc<Identity> {
        &self.decider.issuer
    }

    /// Returns the reader that completes a disaster recovery by loading the private tables.
    pub(crate) fn private_tables(&self) -> &PrivateTablesReader {
        &self.private_tables
    }

    /// Evaluates a signed request and commits the result. If the request submitted the last required recovery share,
    /// also returns the reconstructed ledger secret.
    pub(crate) async fn run(&self, request: GovernanceRequest) -> Result<(TransactionOutput, Option<AesKey>)> {
        let state = self.executor.state();
        let request = Arc::new(VerifiedGovernanceRequest::verify(request, state.clone())?);
        admission::check_public(request.payload())?;
        match request.kind {
            Kind::Create => admission::check_proposal(&mut Tx::new(state.clone()), &request.proposal)?,
            Kind::RenewCertificate | Kind::NameSpareKey => admission::check_key_change(request.payload())?,
            _ => {}
        }
        let _turn = self.enter(decider::select_queue(&request, state, clock::now())?).await?;
        let valid = match request.kind {
            Kind::Create => Some(self.validate(&request).await?),
            Kind::Ballot => self.check_ballot_quota(&request).await.map(|()| None)?,
            _ => None,
        };
        let slot = self.decider.exclusive_slot_duration(self.executor.state());
        let decision = RequestDecision { decider: self.decider.clone(), request, valid };
        let retries = Retries::then_exclusive(OPTIMISTIC_ATTEMPTS, SlotPurpose::Governance, slot);
        let ((output, follow_up), tx_id) = self.executor.execute(retries, decision).await?;
        let ledger_secret = match follow_up {
            Some(FollowUp::ReadPrivateTables(ledger_secret)) => Some(ledger_secret),
            Some(FollowUp::ResumeConfirmed) => {
                tracing::info!(%tx_id, "enough members have confirmed the restart; the service has resumed");
                None
            }
            None => None,
        };
        Ok((TransactionOutput { output, tx_id }, ledger_secret))
    }

    /// Previews the effect of an open proposal for a member, without writing anything.
    pub(crate) async fn preview(&self, member: &str, proposal: &str) -> Result<TransactionOutput> {
        let _turn = self.enter((member.to_owned(), ReplayClass::New)).await?;
        let _one = self.previews.turn.lock().await;
        let state = self.executor.state();
        let tx_id = state.tx_id();
        if let Some(output) = self.previews.get(proposal, &state) {
            return Ok(TransactionOutput { output, tx_id });
        }
        let decider = self.decider.clone();
        let id = proposal.to_owned();
        let who = member.to_owned();
        let (output, reads) = blocking(move || decider.preview(state, &id, &who)).await??;
        self.previews.insert(proposal, &output, reads);
        Ok(TransactionOutput { output, tx_id })
    }

    /// Starts the custody chain and rekeys the ledger, if that is due. Returns whether it was due.
    pub(crate) async fn settle_custody(&self) -> Result<bool> {
        if !governance::custody::is_due(&mut Tx::new(self.executor.state()))? {
            return Ok(false);
        }
        let decision = SettleDecision(self.decider.clone());
        let ((), tx_id) = self.executor.execute(Retries::HANDLER, decision).await?;
        tracing::info!(%tx_id, "recorded the holders of the recovery shares in the custody chain");
        Ok(true)
    }

    /// Deletes personal data whose invitation, identity or proposal no longer exists. Runs after every decision, and at
    /// startup in case the node stopped between a decision and the deletion.
    pub(crate) async fn delete_unused_personal_data(&self) {
        let state = self.executor.state();
        let Some(change) = personal_data::last_change(&state) else {
            return;
        };
        if change <= self.people_up_to.load(SeqCst) {
            return;
        }
        let unused = blocking(move || personal_data::has_unused(state)).await.and_then(std::convert::identity);
        let deleted = match unused {
            Ok(true) => self.executor.write(personal_data::forget_unused).await.map(drop),
            unused => unused.map(drop),
        };
        match deleted {
            Ok(()) => drop(self.people_up_to.fetch_max(change, SeqCst)),
            Err(error) => {
                tracing::warn!(%error, "failed to delete personal data that is no longer needed; it will be deleted \
                     with the next decision");
            }
        }
    }

    /// Moves the content of results from before format level 7 out of the state.
    pub(crate) async fn move_results_to_ledger(&self) {
        let Ok(mut moved_at) = self.results_moved_at.try_lock() else {
            return;
        };
        let level_change = self.executor.state().changed(protocol::tables::FORMAT).seqno;
        while *moved_at < level_change {
            let state = self.executor.state();
            match blocking(move || results::has_content_in_memory(state)).await {
                Ok(false) => *moved_at = level_change,
                // Only the primary can write. Any other node tries again, and then finds nothing left to move.
                Ok(true) if self.executor.write(results::move_content_to_ledger).await.is_ok() => {}
                _ => return,
            }
        }
    }

    /// Runs the members' policy script on verified statements about a node's host data.
    ///
    /// # Errors
    /// Returns any error from [`governance::join::evaluate_statements`].
    pub(crate) async fn evaluate_host_data_policy(&self, statements: Value) -> Result<String> {
        let decider = self.decider.clone();
        let state = self.executor.state();
        blocking(move || decider.evaluate_host_data_policy(state, statements)).await?
    }

    async fn enter(&self, queue: QueueId) -> Result<Turn> {
        let turn = self.queues.enter(queue).await;
        Ok(turn.inspect_err(|_| self.executor.counters().record_refusal(RefusalReason::Governance))?)
    }

    /// Runs the constitution's validation of a new proposal, before anything is written.
    async fn validate(&self, request: &Arc<VerifiedGovernanceRequest>) -> Result<ProposalValidation> {
        let decider = self.decider.clone();
        let request = request.clone();
        let state = self.executor.state();
        blocking(move || decider.validate(&request, state)).await?
    }

    /// Checks a ballot against its member's quota before the ballot script runs.
    async fn check_ballot_quota(&self, request: &Arc<VerifiedGovernanceRequest>) -> Result {
        let request = request.clone();
        let state = self.executor.state();
        blocking(move || decider::check_ballot_quota(&request, state)).await?
    }

    async fn resolve_again(&self, proposal: &str, member: &str, created_at: i64) -> Result {
        let decision = ResolveDecision {
            decider: self.decider.clone(),
            proposal: proposal.to_owned(),
            member: member.to_owned(),
            created_at,
        };
        self.executor.execute(Retries::optimistic(RESOLVE_ATTEMPTS), decision).await.map(|((), _)| ())
    }
}

/// A governance API operation that requires a member's signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `POST /gov/members/proposals:create`
    Create,
    /// `POST /gov/members/proposals/{proposalId}:withdraw`
    Withdraw,
    /// `POST /gov/members/proposals/{proposalId}/ballots/{memberId}:submit`
    Ballot,
    /// `POST /gov/members/state-digests/{memberId}:update`
    StateDigestUpdate,
    /// `POST /gov/members/state-digests/{memberId}:ack`
    StateDigestAck,
    /// `POST /gov/recovery/members/{memberId}:recover`
    RecoveryShare,
    /// `POST /gov/recovery/members/{memberId}:rehearse`
    Rehearsal,
    /// `POST /gov/recovery/members/{memberId}:approve`
    ApproveKey,
    /// `POST /gov/resume/members/{memberId}:witness`
    Witness,
    /// `POST /gov/members/keys/{memberId}:renew`
    RenewCertificate,
    /// `POST /gov/members/keys/{memberId}:spare`
    NameSpareKey,
}

impl Kind {
    /// Returns the policy that determines which members may sign this operation, and the message type that the signed
    /// envelope must declare.
    fn message(self) -> (Policy, MessageType) {
        match self {
            Self::Create => (Policy::ACTIVE, MessageType::Proposal),
            Self::Withdraw => (Policy::ACTIVE, MessageType::Withdrawal),
            Self::Ballot => (Policy::ACTIVE, MessageType::Ballot),
            Self::StateDigestUpdate => (Policy::ANY, MessageType::StateDigest),
            Self::StateDigestAck => (Policy::ANY, MessageType::Ack),
            Self::RecoveryShare => (Policy::ACTIVE, MessageType::RecoveryShare),
            Self::Rehearsal => (Policy::ACTIVE, MessageType::Rehearsal),
            Self::ApproveKey => (Policy::ACTIVE, MessageType::ServiceKey),
            Self::Witness => (Policy::ACTIVE, MessageType::Resume),
            Self::RenewCertificate => (Policy::ANY, MessageType::Certificate),
            Self::NameSpareKey => (Policy::ANY, MessageType::SpareKey),
        }
    }
}

/// A signed governance request that has not been verified yet.
#[derive(Debug, Clone)]
pub struct GovernanceRequest {
    pub kind: Kind,
    /// The path parameters (`proposalId`, `memberId`), and the COSE_Sign1 message as the body.
    pub input: Input,
    pub content_type: Option<String>,
    /// The personal data that was sent along with a proposal.
    pub personal_data: PersonalData,
}

impl GovernanceRequest {
    /// Builds a proposal creation request from a body that contains both the signed message and its personal data.
    ///
    /// # Errors
    /// Returns any error from [`PersonalData::read`].
    pub fn with_personal_data(mut input: Input) -> Result<Self> {
        let (message, personal_data) = PersonalData::read(&input)?;
        input.body = message.into();
        Ok(Self { kind: Kind::Create, input, content_type: Some(CONTENT_TYPE.into()), personal_data })
    }
}

/// A governance request whose signature has been verified. The signature is checked once, however many states the
/// request is evaluated against.
#[derive(Debug)]
struct VerifiedGovernanceRequest {
    kind: Kind,
    input: Input,
    personal_data: PersonalData,
    /// The proposal to create. Null if the payload is not valid JSON, in which case the constitution rejects it.
    proposal: Value,
    envelope: VerifiedEnvelope,
}

impl VerifiedGovernanceRequest {
    /// Verifies the request's signature and authenticates the signer.
    ///
    /// # Errors
    /// Returns any error from [`VerifiedEnvelope::verify`].
    fn verify(request: GovernanceRequest, state: State) -> Result<Self> {
        let GovernanceRequest { kind, input, content_type, personal_data } = request;
        let (policy, message) = kind.message();
        let mut tx = Tx::new(state);
        let envelope = VerifiedEnvelope::verify(&mut tx, &input.body, content_type.as_deref(), policy, message)?;
        let proposal = if kind == Kind::Create {
            serde_json::from_slice(&envelope.signed().payload).unwrap_or_default()
        } else {
            Value::Null
        };
        Ok(Self { kind, input, personal_data, proposal, envelope })
    }

    fn payload(&self) -> &[u8] {
        &self.envelope.signed().payload
    }

    /// Authenticates the signer again, against the state of `tx`.
    ///
    /// # Errors
    /// Returns any error from [`VerifiedEnvelope::authenticate`].
    fn authenticate(&self, tx: &mut Tx) -> Result<&SignedRequest> {
        self.envelope.authenticate(tx)
    }
}

/// Allowed clock skew: the number of seconds by which a signed request's date may be ahead of this node's clock.
const MAX_SECONDS_AHEAD: i64 = 5 * 60;

/// Rejects a signed request that is dated in the future. This matters because the constitution treats the date as the
/// current time, and the member's later proposals are compared with it. `now` is Unix time in seconds.
fn check_not_future_dated(signed: &SignedRequest, now: i64) -> Result {
    let ahead = signed.created_at.saturating_sub(now);
    // A `created_at` above `MAX_CREATED_AT` is too large to be a date. It passes this check, and is rejected with a
    // different error wherever the date is used.
    if ahead <= MAX_SECONDS_AHEAD || signed.created_at > MAX_CREATED_AT {
        return Ok(());
    }
    let message = format!(
        "The request is dated {}, which is {} ahead of this node's clock ({}), but the limit is {} minutes. Correct \
         the clock or time zone on the signing machine and sign again. If your clock is correct, contact the node's \
         operator",
        format_timestamp(signed.created_at),
        format_duration(ahead),
        format_timestamp(now),
        MAX_SECONDS_AHEAD / 60
    );
    Err(ApiError::bad_request(codes::INVALID_CREATED_AT, message))
}

fn format_timestamp(seconds: i64) -> String {
    let date = OffsetDateTime::from_unix_timestamp(seconds).ok();
    date.and_then(|date| date.format(&Rfc3339).ok()).unwrap_or_else(|| seconds.to_string())
}

fn format_duration(seconds: i64) -> String {
    let length = Duration::seconds(seconds);
    match (length.whole_days(), length.whole_hours()) {
        (0, 0) => format!("{} minutes", length.whole_minutes()),
        (0, hours) => format!("{hours} h {} min", length.whole_minutes() % 60),
        (days, _) => format!("{days} days"),
    }
}

/// Limit on the governance requests that each member has running or queued. Each [`ReplayClass`] has a separate queue.
pub(crate) const GOVERNANCE_REQUESTS: Limit = Limit::slots("governance requests", usize::MAX).per_caller(80);

/// Maximum number of requests that are evaluated concurrently across all members. Each may occupy a thread for a whole
/// script budget.
const MAX_CONCURRENT_DECISIONS: usize = 64;

/// Number of per-member request queues at which the empty queues are discarded.
const MAX_QUEUES: usize = 4096;

/// Classifies a signed request by whether it could be a replay. Anyone who reads the ledger can resend old requests,
/// and those replays must not delay the member's new requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum ReplayClass {
    /// A new request, which only the member could have produced.
    New,
    /// A replay, or a request that is too late to have any effect.
    Known,
    /// A request for a state digest. The message specifies neither a time nor a service, so a replay is
    /// indistinguishable from a new request.
    Question,
}

/// Identifies a request queue by member ID and replay class.
type QueueId = (String, ReplayClass);

/// Per-member queues of governance requests. Each queue processes one request at a time, so that a member's scripts
/// neither conflict with each other nor take threads from other members.
struct Queues {
    limiter: Limiter,
    queues: Mutex<HashMap<QueueId, Arc<tokio::sync::Mutex<()>>>>,
    decided: Arc<Semaphore>,
}

/// A guard for a governance request that has reached the front of its member's queue. The request can be evaluated
/// while the guard is held.
struct Turn {
    _queue: OwnedMutexGuard<()>,
    _decided: Option<OwnedSemaphorePermit>,
    _permit: Permit,
}

impl Default for Queues {
    fn default() -> Self {
        Self {
            limiter: Limiter::new(GOVERNANCE_REQUESTS),
            queues: Mutex::default(),
            decided: Arc::new(Semaphore::new(MAX_CONCURRENT_DECISIONS)),
        }
    }
}

impl Queues {
    /// Waits until the request reaches the front of queue `id`.
    ///
    /// # Errors
    /// Returns [`LimitExceeded`] immediately if the queue is full.
    async fn enter(&self, id: QueueId) -> Result<Turn, LimitExceeded> {
        let _permit = self.limiter.admit_caller(format!("{} {:?}", id.0, id.1))?;
        let _queue = self.queue(id).lock_owned().await;
        // Acquiring the `decided` semaphore cannot fail, because it is never closed.
        Ok(Turn { _queue, _decided: self.decided.clone().acquire_owned().await.ok(), _permit })
    }

    fn queue(&self, id: QueueId) -> Arc<tokio::sync::Mutex<()>> {
        let mut queues = self.queues.lock();
        if queues.len() >= MAX_QUEUES {
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
        queues.entry(id).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use governance::envelope::MessageType;
    use protocol::api::SigningRole;

    use super::*;

    const NOW: i64 = 1_750_000_000;

    fn refusal(created_at: i64) -> Option<String> {
        let signed = SignedRequest {
            member_id: "m0".into(),
            signed_by: SigningRole::Certificate,
            msg_type: MessageType::Ballot,
            created_at,
            proposal_id: None,
            payload: "".into(),
            signature: Vec::new(),
            raw: "".into(),
        };
        let error = check_not_future_dated(&signed, NOW).err()?;
        assert_eq!((error.status, error.code), (400, "InvalidCreatedAt"));
        Some(error.message)
    }

    #[test]
    fn future_dated_request_is_rejected_with_both_times() {
        let message = refusal(NOW + 8 * 3600).unwrap();
        assert!(
        message.starts_with(
            "The request is dated 2025-06-15T23:06:40Z, which is 8 h 0 min ahead of this node's clock (2025-06-15T15:06:40Z)"
        ),
        "{message}"
    );
        for (ahead, told) in [(301, "5 minutes ahead"), (1800, "30 minutes ahead"), (400 * 86_400, "400 days ahead")] {
            assert!(refusal(NOW + ahead).unwrap().contains(told), "{told}");
        }
    }

    #[test]
    fn small_clock_skew_and_old_signatures_are_accepted() {
        for created_at in [NOW + MAX_SECONDS_AHEAD, NOW, NOW - 365 * 86_400, 0] {
            assert_eq!(refusal(created_at), None, "{created_at}");
        }
        // The check for future dates passes a value above `MAX_CREATED_AT`, which is rejected wherever the date is
        // used.
        assert_eq!(refusal(MAX_CREATED_AT + 1), None);
    }
}
