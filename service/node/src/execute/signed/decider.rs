use std::{sync::Arc, time::Duration};

use application::{contracts, personal_data, terms};
use crypto::{
    AesKey, Certificate,
    issue::{self, Validity},
};
use governance::{
    Issuer, NodeEffect, Scripts, ServiceContext, StandIn,
    envelope::Signed,
    features, join, member_keys,
    proposals::{self, DecidedRequest, Validated, Viewer},
    recovery::{self, CompleteInput},
    resume, script_budget, state_digests,
};
use handler::{ApiError, Output, Result};
use kv::{ReadSet, State, Tx, TxId};
use ledger::secrets::{LedgerSecrets, Secret};
use replication::CommittedState;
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

/// Time to decide a request without its scripts.
const SLACK: Duration = Duration::from_millis(500);

/// Decides signed requests on a state. Its functions run scripts, so they need threads that may block.
pub(crate) struct Decider {
    /// Runs the scripts of the consortium.
    pub(crate) engine: Arc<dyn Engine>,
    /// Time for all scripts of one request (D41), unless members have raised it.
    pub(crate) budget: Duration,
    /// The ledger secrets: recovery shares are made of the current one, a rekey introduces the next one.
    pub(crate) secrets: LedgerSecretStore,
    /// The keys of the service, which issue the certificates that proposals ask for.
    pub(crate) issuer: Arc<Identity>,
    /// The service's endorsement of its own identity, recorded when it opens.
    pub(crate) identity_endorsement: Vec<u8>,
}

/// A decision on one state.
pub(super) struct Outcome {
    pub(super) tx: Tx,
    pub(super) output: Output,
    pub(super) effects: Vec<NodeEffect>,
    pub(super) follow_up: Option<FollowUp>,
}

/// Work that follows a request once it is committed.
#[derive(Clone)]
pub(super) enum FollowUp {
    /// The members have submitted enough recovery shares, which give the latest ledger secret before the recovery.
    ReadPrivateTables(AesKey),
    /// All members have confirmed the restart.
    ResumeConfirmed,
}

/// A validated proposal, with the read set of the validation.
#[derive(Clone)]
pub(super) struct Valid {
    validated: Validated,
    reads: ReadSet,
}

impl Decider {
    /// Has the constitution validate a proposal.
    pub(super) fn validate(&self, request: &VerifiedGovernanceRequest, state: State) -> Result<Valid> {
        let mut tx = Tx::new(state);
        let signed = request.authenticate(&mut tx)?;
        let mut scripts = self.scripts(&mut tx);
        let validated = admit(&mut tx, signed, request, &mut scripts)?;
        proposals::check_numbers(signed)?;
        Ok(Valid {
            validated,
            reads: tx.into_parts().0,
        })
    }

    /// Returns the duration of an exclusive slot in which a request can be decided: the script budget on this state, and some slack.
    pub(super) fn hold_limit(&self, state: State) -> Duration {
        script_budget(&mut Tx::new(state), self.budget).remaining() + SLACK
    }

    /// Decides a request on one state. A refusal comes with the transaction that it rests on.
    pub(super) fn decide(
        &self,
        request: &VerifiedGovernanceRequest,
        valid: Option<Valid>,
        base: &CommittedState,
    ) -> Result<Outcome, (ApiError, TxId)> {
        let mut tx = Tx::new(base.state.clone());
        let decided = request
            .authenticate(&mut tx)
            .and_then(|signed| self.take(&mut tx, request, signed, valid, base))
            .map_err(|error| (error, base.state.tx_id()))?;
        let (DecidedRequest { output, effects, .. }, follow_up) = decided;
        Ok(Outcome {
            tx,
            output,
            effects,
            follow_up,
        })
    }

    fn take(
        &self,
        tx: &mut Tx,
        request: &VerifiedGovernanceRequest,
        signed: &Signed,
        valid: Option<Valid>,
        base: &CommittedState,
    ) -> Result<(DecidedRequest, Option<FollowUp>)> {
        let seed = share_seed()?;
        let secrets = self.secrets_after(base.state.tx_id())?;
        let context = self.context(&seed, &secrets);
        let mut scripts = self.scripts(tx);
        let proposal = request.input.param("proposalId");
        let member = &member_keys::named(tx, request.input.param("memberId"));
        let quiet = |output| DecidedRequest {
            output,
            effects: Vec::new(),
        };
        Ok(match request.kind {
            Kind::Create => {
                let validated = still_valid(valid, signed, request, &base.state, &mut scripts)?;
                let decided = proposals::create(tx, signed, &validated, &base.root, &mut scripts, &context)?;
                request.personal_data.store(tx);
                (decided, None)
            }
            Kind::Ballot => (
                proposals::submit_ballot(tx, signed, proposal, member, &mut scripts, &context)?,
                None,
            ),
            Kind::Withdraw => (quiet(proposals::withdraw(tx, signed, proposal)?), None),
            Kind::StateDigestUpdate => (quiet(state_digests::update(tx, signed, member)?), None),
            Kind::StateDigestAck => (
                quiet(state_digests::acknowledge(tx, signed, member, &context)?.output),
                None,
            ),
            Kind::RecoveryShare => {
                let submitted = recovery::submit_share(tx, signed, member, &context)?;
                (
                    quiet(submitted.output),
                    submitted.ledger_secret.map(FollowUp::ReadPrivateTables),
                )
            }
            Kind::Rehearsal => (quiet(recovery::rehearse(tx, signed, member, &context)?), None),
            Kind::Witness => {
                let witnessed = resume::witness(tx, signed, member)?;
                (
                    quiet(witnessed.output),
                    witnessed.completed.then_some(FollowUp::ResumeConfirmed),
                )
            }
            Kind::RenewCertificate => (quiet(member_keys::renew(tx, signed, member, &context)?), None),
            Kind::NameSpareKey => (quiet(member_keys::name_spare(tx, signed, member)?), None),
        })
    }

    /// Builds the transaction that opens a recovered service, whose private tables are in `state`.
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

    /// Resolves an open proposal again after a signed request of `member` (D20). Returns `None` if it stays open.
    pub(super) fn resolve_again(
        &self,
        state: State,
        proposal: &str,
        member: &str,
        created_at: i64,
    ) -> Result<Option<(Tx, DecidedRequest)>> {
        let seed = share_seed()?;
        let secrets = self.secrets_after(state.tx_id())?;
        let context = self.context(&seed, &secrets);
        let mut tx = Tx::new(state);
        let mut scripts = self.scripts(&mut tx);
        let decided = proposals::resolve_again(&mut tx, proposal, member, created_at, &mut scripts, &context)?;
        Ok(decided.filter(|_| !tx.is_read_only()).map(|decided| (tx, decided)))
    }

    /// Has the program of the members judge verified statements about the host data of a node.
    pub(super) fn judge_host_data(&self, state: State, statements: Value) -> Result<String> {
        let mut tx = Tx::new(state);
        let mut scripts = self.scripts(&mut tx);
        join::judge_statements(&mut tx, &mut scripts, statements, clock::now())
    }

    /// Previews the effect of a proposal, and returns it with its read set. Neither ledger secrets nor the service key are used:
    /// recovery shares are made of a random secret, and certificates are signed with a temporary key.
    pub(super) fn preview(&self, state: State, proposal: &str, member: &str) -> Result<(Output, ReadSet)> {
        let seed = share_seed()?;
        let none = || AesKey::generate().map_err(ApiError::internal);
        let no_secrets = DecisionSecrets {
            current: Secret::new(1, none()?),
            next: none()?,
        };
        let stand_in = StandIn::new().map_err(ApiError::internal)?;
        let context = ServiceContext {
            issuer: &stand_in,
            ..self.context(&seed, &no_secrets)
        };
        let mut tx = Tx::new(state);
        let mut scripts = self.scripts(&mut tx);
        let viewer = Viewer {
            member_id: member,
            now: clock::now(),
        };
        let output = proposals::preview(&mut tx, proposal, viewer, &mut scripts, &context)?;
        Ok((output, tx.into_parts().0))
    }

    fn scripts(&self, tx: &mut Tx) -> Scripts<'_> {
        Scripts {
            engine: &*self.engine,
            budget: script_budget(tx, self.budget),
        }
    }

    /// Returns the ledger secrets for a decision on the state at `base`.
    fn secrets_after(&self, base: TxId) -> Result<DecisionSecrets> {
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
            next_secret: &secrets.next,
            share_seed,
            identity_endorsement: &self.identity_endorsement,
            issuer: &*self.issuer,
            now: clock::now(),
        }
    }
}

/// Returns the earlier validation, or validates again if something in its read set has changed.
fn still_valid(
    valid: Option<Valid>,
    signed: &Signed,
    request: &VerifiedGovernanceRequest,
    state: &State,
    scripts: &mut Scripts<'_>,
) -> Result<Validated> {
    match valid {
        Some(valid) if valid.reads.check(state).is_ok() => Ok(valid.validated),
        _ => admit(&mut Tx::new(state.clone()), signed, request, scripts),
    }
}

/// Validates a proposal. Checks contracts with terms against their drafts and the features of the constitution, kept
/// policies against the clock, and digests against the personal values that were sent with them.
fn admit(
    tx: &mut Tx,
    signed: &Signed,
    request: &VerifiedGovernanceRequest,
    scripts: &mut Scripts<'_>,
) -> Result<Validated> {
    let validated = proposals::validate(tx, signed, scripts)?;
    let proposal = &request.proposal;
    contracts::check_proposal(tx, proposal, clock::now_millis())?;
    personal_data::check_proposal(tx, &signed.payload, proposal, &request.personal_data)?;
    if member_keys::sets_renewed_member(tx, proposal) {
        let features = features(tx, signed, scripts)?.unwrap_or_default();
        if features.get(member_keys::RENEWED_MEMBERS) != Some(&true.into()) {
            let message = "This member has renewed its certificate, and the service's constitution would treat the new \
                 certificate as a second member. First adopt the constitution from this cgs version by running `cgs \
                 constitution propose`.";
            return Err(ApiError::bad_request("ProposalFailedToValidate", message));
        }
    }
    let terms = terms::check_proposal(tx, &signed.member_id, proposal)?;
    if !terms.is_empty() {
        terms::check_features(&terms, features(tx, signed, scripts)?.as_ref())?;
    }
    Ok(validated)
}

/// Checks a ballot against the quota of its member.
pub(super) fn check_ballot_quota(request: &VerifiedGovernanceRequest, state: State) -> Result {
    let mut tx = Tx::new(state);
    let signed = request.authenticate(&mut tx)?;
    let proposal = request.input.param("proposalId");
    let member = member_keys::named(&mut tx, request.input.param("memberId"));
    proposals::check_ballot_quota(&mut tx, signed, proposal, &member)
}

/// Returns the queue of a request: its signer, and whether it may be a replay. Replayed proposals are refused here, which costs less
/// than a decision.
pub(super) fn queue_of(request: &VerifiedGovernanceRequest, state: State, now: i64) -> Result<QueueId> {
    let mut tx = Tx::new(state);
    let signed = request.authenticate(&mut tx)?;
    signed::check(signed, now)?;
    if request.kind == Kind::NameSpareKey {
        member_keys::check_date(signed, now)?;
    }
    let is_known = match request.kind {
        Kind::Create => proposals::check_new(&mut tx, signed, now).map(|()| false)?,
        Kind::Ballot => proposals::is_known_ballot(&mut tx, signed)?,
        Kind::Withdraw => !proposals::is_open(&mut tx, signed)?,
        Kind::StateDigestAck => state_digests::is_known(&mut tx, signed)?,
        Kind::StateDigestUpdate => return Ok((signed.member_id.clone(), ReplayClass::Question)),
        // The ledger has no copy of these, since they contain a share.
        Kind::RecoveryShare => false,
        Kind::Rehearsal => recovery::is_known_rehearsal(&mut tx, signed)?,
        Kind::Witness => resume::is_known(&mut tx, signed)?,
        Kind::RenewCertificate | Kind::NameSpareKey => member_keys::is_known(&mut tx, signed)?,
    };
    Ok((
        signed.member_id.clone(),
        if is_known { ReplayClass::Known } else { ReplayClass::New },
    ))
}

fn share_seed() -> Result<[u8; 32]> {
    crypto::random_bytes().map_err(ApiError::internal)
}

// Certificates that proposals ask for.

impl Issuer for Identity {
    fn endorse(&self, request: &str, validity: Validity, service: &Certificate) -> crypto::Result<Certificate> {
        issue::endorse_request(request, validity, &self.service_key, service)
    }

    fn renew(&self, service: &Certificate, validity: Validity) -> crypto::Result<Certificate> {
        issue::renew_service_certificate(&self.service_key, service, validity)
    }
}
