use std::{sync::Arc, time::Duration};

use application::{
    contracts,
    personal_data::{self, PersonalData},
    terms,
};
use crypto::{
    AesKey, Certificate, Digest,
    issue::{self, Validity},
};
use governance::{
    Issuer, NodeEffect, PlaceholderIssuer, Scripts, ServiceContext, custody,
    envelope::SignedRequest,
    features, handover, join, member_keys,
    proposals::{self, DecidedRequest, ValidatedProposal, Viewer},
    recovery::{self, CompleteInput},
    resume, script_budget,
    state_digests::{self, AckOutcome},
};
use handler::{ApiError, Output, Result};
use kv::{ReadSet, State, Tx, TxId};
use ledger::secrets::{LedgerSecrets, Secret};
use protocol::codes;
use replication::{CommittedState, PendingTransaction, PreparedSecret};
use sandbox::Engine;
use serde_json::Value;

use super::{Kind, QueueId, ReplayClass, VerifiedGovernanceRequest};
use crate::{
    clock,
    execute::signed,
    keys::{
        keystore::Identity,
        ledger_secrets::{DecisionSecrets, LedgerSecretStore},
    },
};

/// Time allowed for evaluating a request, in addition to its script budget.
const SLACK: Duration = Duration::from_millis(500);

/// Evaluates signed requests against a state. The methods run scripts, so they must be called on a blocking thread.
pub(crate) struct Decider {
    /// The engine that runs the consortium's scripts.
    pub(crate) engine: Arc<dyn Engine>,
    /// Total time allowed for all of a request's scripts (D41), unless the members have raised the limit.
    pub(crate) budget: Duration,
    /// The ledger secrets. Recovery shares are derived from the current secret, and a rekey activates the next secret.
    pub(crate) secrets: LedgerSecretStore,
    /// The service keys, which sign the certificates that proposals request.
    pub(crate) issuer: Arc<Identity>,
    /// The service's endorsement of its own identity, which is recorded when the service opens.
    pub(crate) identity_endorsement: Vec<u8>,
}

/// A governance transaction, and what the node must do when it commits.
pub(super) struct Change {
    pub(super) tx: Tx,
    effects: Vec<NodeEffect>,
    /// The secret that a [`NodeEffect::Rekey`] introduces.
    next_secret: PreparedSecret,
}

impl Change {
    pub(super) fn into_transaction(self, claims_digest: Digest) -> PendingTransaction {
        let transaction = PendingTransaction::new(self.tx, claims_digest).with_precedence();
        self.effects.iter().fold(transaction, |transaction, effect| match effect {
            NodeEffect::ChunkLedger => transaction.with_chunk_after(),
            NodeEffect::Snapshot => transaction.with_snapshot(),
            NodeEffect::Rekey(_) => transaction.with_next_secret(self.next_secret.clone()),
            _ => transaction,
        })
    }
}

pub(super) struct Outcome {
    pub(super) change: Change,
    pub(super) output: Output,
    pub(super) follow_up: Option<FollowUp>,
}

/// Work to perform after a request has been committed.
#[derive(Clone)]
pub(super) enum FollowUp {
    /// The members have submitted enough recovery shares. Carries the last ledger secret from before the recovery,
    /// reconstructed from those shares.
    ReadPrivateTables(AesKey),
    /// Enough members have confirmed the restart.
    ResumeConfirmed,
}

/// A proposal that the constitution has validated, with the read set on which the validation depends.
#[derive(Clone)]
pub(super) struct ProposalValidation {
    validated: ValidatedProposal,
    reads: ReadSet,
}

impl Decider {
    pub(super) fn validate(&self, request: &VerifiedGovernanceRequest, state: State) -> Result<ProposalValidation> {
        let mut tx = Tx::new(state);
        let signed = request.authenticate(&mut tx)?;
        let mut scripts = self.scripts(&mut tx);
        let validated = admit(&mut tx, signed, &request.proposal, &request.personal_data, &mut scripts)?;
        proposals::check_numbers(signed)?;
        Ok(ProposalValidation { validated, reads: tx.into_parts().0 })
    }

    /// Returns the duration of an exclusive slot long enough to evaluate one request: the script budget in `state` plus
    /// some slack.
    pub(super) fn exclusive_slot_duration(&self, state: State) -> Duration {
        script_budget(&mut Tx::new(state), self.budget).remaining() + SLACK
    }

    /// Evaluates a signed request against one state. An error is returned with the ID of the last transaction in that
    /// state.
    pub(super) fn decide(
        &self,
        request: &VerifiedGovernanceRequest,
        valid: Option<ProposalValidation>,
        base: &CommittedState,
    ) -> Result<Outcome, (ApiError, TxId)> {
        let decided = self.change(base.state.clone(), |tx, context| {
            let signed = request.authenticate(tx)?;
            let (decided, follow_up) = self.dispatch_request(tx, request, signed, valid, base, context)?;
            Ok((decided.effects, (decided.output, follow_up)))
        });
        let (change, (output, follow_up)) = decided.map_err(|error| (error, base.state.tx_id()))?;
        Ok(Outcome { change, output, follow_up })
    }

    /// Runs `decide` in a transaction on `state`, with the node's secrets. `decide` returns its effects and a value.
    fn change<T>(
        &self,
        state: State,
        decide: impl FnOnce(&mut Tx, &ServiceContext<'_>) -> Result<(Vec<NodeEffect>, T)>,
    ) -> Result<(Change, T)> {
        let seed = share_seed()?;
        let secrets = self.secrets_after(&state)?;
        let mut tx = Tx::new(state);
        let (effects, value) = decide(&mut tx, &self.context(&seed, &secrets))?;
        let change = Change { tx, effects, next_secret: secrets.next };
        Ok((change, value))
    }

    fn dispatch_request(
        &self,
        tx: &mut Tx,
        request: &VerifiedGovernanceRequest,
        signed: &SignedRequest,
        valid: Option<ProposalValidation>,
        base: &CommittedState,
        context: &ServiceContext<'_>,
    ) -> Result<(DecidedRequest, Option<FollowUp>)> {
        let mut scripts = self.scripts(tx);
        let proposal = request.input.param("proposalId");
        let member = &member_keys::resolve_member_id(tx, request.input.param("memberId"));
        let quiet = |output| DecidedRequest { output, effects: Vec::new() };
        Ok(match request.kind {
            Kind::Create => {
                let validated = revalidate_if_stale(valid, signed, request, &base.state, &mut scripts)?;
                let decided = proposals::create(tx, signed, &validated, &base.root, &mut scripts, context)?;
                request.personal_data.store(tx);
                (decided, None)
            }
            Kind::Ballot => (proposals::submit_ballot(tx, signed, proposal, member, &mut scripts, context)?, None),
            Kind::Withdraw => (quiet(proposals::withdraw(tx, signed, proposal)?), None),
            Kind::StateDigestUpdate => (quiet(state_digests::update(tx, signed, member)?), None),
            Kind::StateDigestAck => {
                let AckOutcome { output, effects, .. } = state_digests::acknowledge(tx, signed, member, context)?;
                (DecidedRequest { output, effects }, None)
            }
            Kind::RecoveryShare => {
                let submitted = recovery::submit_share(tx, signed, member, context)?;
                (quiet(submitted.output), submitted.ledger_secret.map(FollowUp::ReadPrivateTables))
            }
            Kind::Rehearsal => (quiet(recovery::rehearse(tx, signed, member, context)?), None),
            Kind::ApproveKey => (quiet(handover::approve(tx, signed, member)?), None),
            Kind::Witness => {
                let witnessed = resume::witness(tx, signed, member)?;
                (quiet(witnessed.output), witnessed.completed.then_some(FollowUp::ResumeConfirmed))
            }
            Kind::RenewCertificate => (member_keys::renew(tx, signed, member, context)?, None),
            Kind::NameSpareKey => (quiet(member_keys::set_spare_key(tx, signed, member)?), None),
        })
    }

    /// Builds the transaction that opens a recovered service. `state` must already contain the private tables.
    pub(super) fn complete_recovery(&self, state: State, secrets: &LedgerSecrets) -> Result<Tx> {
        let mut tx = Tx::new(state);
        let share_seed = share_seed()?;
        let input = CompleteInput {
            secrets,
            service_key: &self.issuer.service_key,
            share_seed: &share_seed,
            now: clock::now(),
        };
        recovery::complete(&mut tx, &input)?;
        Ok(tx)
    }

    /// Re-evaluates an open proposal after a signed request from `member` (D20). Returns `None` if the proposal stays
    /// open.
    pub(super) fn resolve_again(
        &self,
        state: State,
        proposal: &str,
        member: &str,
        created_at: i64,
    ) -> Result<Option<PendingTransaction>> {
        let (change, output) = self.change(state, |tx, context| {
            let mut scripts = self.scripts(tx);
            let decided = proposals::resolve_again(tx, proposal, member, created_at, &mut scripts, context)?;
            Ok(decided.map_or((Vec::new(), None), |decided| (decided.effects, Some(decided.output))))
        })?;
        let output = output.filter(|_| !change.tx.is_read_only());
        Ok(output.map(|output| change.into_transaction(output.claims_digest)))
    }

    /// Builds the transaction that starts the custody chain or a due epoch. Returns `None` if nothing is due.
    pub(super) fn settle_custody(&self, state: State) -> Result<Option<PendingTransaction>> {
        let (change, ()) = self.change(state, |tx, context| {
            let is_due = custody::is_due(tx)?;
            Ok((if is_due { custody::settle(tx, context)? } else { Vec::new() }, ()))
        })?;
        Ok((!change.tx.is_read_only()).then(|| change.into_transaction([0; 32])))
    }

    /// Runs the members' policy script on verified statements about a node's host data.
    pub(super) fn evaluate_host_data_policy(&self, state: State, statements: Value) -> Result<String> {
        let mut tx = Tx::new(state);
        let mut scripts = self.scripts(&mut tx);
        join::evaluate_statements(&mut tx, &mut scripts, statements, clock::now())
    }

    /// Previews a proposal's effect and returns it with its read set.
    pub(super) fn preview(&self, state: State, proposal: &str, member: &str) -> Result<(Output, ReadSet)> {
        let mut tx = Tx::new(state);
        let mut scripts = self.scripts(&mut tx);
        let viewer = Viewer { member_id: member, now: clock::now() };
        let output =
            self.without_keys(|context| proposals::preview(&mut tx, proposal, viewer, &mut scripts, context))?;
        Ok((output, tx.into_parts().0))
    }

    /// Calls `run` with a context that contains neither the ledger secrets nor the service key: recovery shares are
    /// derived from a random secret, and certificates are signed with a temporary key.
    pub(super) fn without_keys<T>(&self, run: impl FnOnce(&ServiceContext<'_>) -> Result<T>) -> Result<T> {
        let seed = share_seed()?;
        let none = || AesKey::generate().map_err(ApiError::internal);
        let no_secrets = DecisionSecrets { current: Secret::new(1, none()?), next: none()?.into() };
        let stand_in = PlaceholderIssuer::new().map_err(ApiError::internal)?;
        run(&ServiceContext { issuer: &stand_in, ..self.context(&seed, &no_secrets) })
    }

    pub(super) fn scripts(&self, tx: &mut Tx) -> Scripts<'_> {
        Scripts { engine: &*self.engine, budget: script_budget(tx, self.budget) }
    }

    /// Returns the current and next ledger secrets, for evaluating a governance request against `base`.
    fn secrets_after(&self, base: &State) -> Result<DecisionSecrets> {
        self.secrets.for_decision(base).map_err(|why| {
            tracing::error!(
                error = %why,
                "cannot decide proposals because the next ledger secret cannot be stored safely"
            );
            ApiError::internal("The service cannot store its next ledger secret safely.")
        })
    }

    fn context<'a>(&'a self, share_seed: &'a [u8; 32], secrets: &'a DecisionSecrets) -> ServiceContext<'a> {
        ServiceContext {
            ledger_secret: &secrets.current,
            next_secret: secrets.next.key(),
            share_seed,
            identity_endorsement: &self.identity_endorsement,
            issuer: &*self.issuer,
            now: clock::now(),
        }
    }
}

/// Reuses a proposal's previous validation, or validates the proposal again if anything in the read set has changed.
fn revalidate_if_stale(
    valid: Option<ProposalValidation>,
    signed: &SignedRequest,
    request: &VerifiedGovernanceRequest,
    state: &State,
    scripts: &mut Scripts<'_>,
) -> Result<ValidatedProposal> {
    match valid {
        Some(valid) if valid.reads.check(state).is_ok() => Ok(valid.validated),
        _ => {
            let mut tx = Tx::new(state.clone());
            admit(&mut tx, signed, &request.proposal, &request.personal_data, scripts)
        }
    }
}

/// Validates a new proposal with the constitution, and also checks:
///
/// - contracts that have terms against their drafts and the constitution's features
/// - retained policies against the current time
/// - digests against the personal data that was sent with the proposal
pub(super) fn admit(
    tx: &mut Tx,
    signed: &SignedRequest,
    proposal: &Value,
    personal: &PersonalData,
    scripts: &mut Scripts<'_>,
) -> Result<ValidatedProposal> {
    let validated = proposals::validate(tx, signed, scripts)?;
    contracts::check_proposal(tx, proposal, clock::now_millis())?;
    personal_data::check_proposal(tx, &signed.payload, proposal, personal)?;
    if member_keys::sets_renewed_member(tx, proposal) {
        let features = features(tx, signed, scripts)?.unwrap_or_default();
        if features.get(member_keys::RENEWED_MEMBERS) != Some(&true.into()) {
            let message = "This member has renewed its certificate, and the service's constitution would treat the new \
                 certificate as a second member. First adopt the constitution from this cgs version.";
            return Err(ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message));
        }
    }
    let terms = terms::check_proposal(tx, &signed.member_id, proposal)?;
    if !terms.is_empty() {
        terms::check_features(&terms, features(tx, signed, scripts)?.as_ref())?;
    }
    Ok(validated)
}

pub(super) fn check_ballot_quota(request: &VerifiedGovernanceRequest, state: State) -> Result {
    let mut tx = Tx::new(state);
    let signed = request.authenticate(&mut tx)?;
    let proposal = request.input.param("proposalId");
    let member = member_keys::resolve_member_id(&mut tx, request.input.param("memberId"));
    proposals::check_ballot_quota(&mut tx, signed, proposal, &member)
}

/// Selects a request's queue from its signer and whether it could be a replay. Replayed proposals are rejected here,
/// which is cheaper than evaluating them.
pub(super) fn select_queue(request: &VerifiedGovernanceRequest, state: State, now: i64) -> Result<QueueId> {
    let mut tx = Tx::new(state);
    let signed = request.authenticate(&mut tx)?;
    signed::check_not_future_dated(signed, now)?;
    if request.kind == Kind::NameSpareKey {
        member_keys::check_date(signed, now)?;
    }
    let is_known = match request.kind {
        Kind::Create => proposals::check_new(&mut tx, signed, now).map(|()| false)?,
        Kind::Ballot => proposals::is_known_ballot(&mut tx, signed)?,
        Kind::Withdraw => !proposals::is_open(&mut tx, signed)?,
        Kind::StateDigestAck => state_digests::is_known(&mut tx, signed)?,
        Kind::StateDigestUpdate => return Ok((signed.member_id.clone(), ReplayClass::Question)),
        // A share submission contains the recovery share and is therefore not stored in the ledger, so nobody can
        // replay it from there.
        Kind::RecoveryShare => false,
        Kind::Rehearsal => recovery::is_known_rehearsal(&mut tx, signed)?,
        Kind::ApproveKey => handover::approve(&mut tx, signed, &signed.member_id).is_err() || tx.is_read_only(),
        Kind::Witness => resume::is_known(&mut tx, signed)?,
        Kind::RenewCertificate | Kind::NameSpareKey => member_keys::is_known(&mut tx, signed)?,
    };
    Ok((signed.member_id.clone(), if is_known { ReplayClass::Known } else { ReplayClass::New }))
}

fn share_seed() -> Result<[u8; 32]> {
    crypto::random_bytes().map_err(ApiError::internal)
}

// Issuing of the certificates that proposals request.

impl Issuer for Identity {
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate> {
        issue::endorse_request(request, validity, &self.service_key, service)
    }

    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate> {
        issue::renew_service_certificate(&self.service_key, service, validity)
    }
}
