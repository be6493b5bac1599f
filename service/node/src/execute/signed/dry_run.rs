//! Evaluates unsigned proposals with the handlers of the real requests, in a transaction that is never committed.

use application::{
    deposits::withheld_after,
    dry_run::{DryRun, DryRunStep, write_drafts},
    personal_data::PersonalData,
};
use bytes::Bytes;
use governance::{
    Scripts, ServiceContext,
    envelope::{MessageType, SignedRequest},
    members,
    proposals::{self, Viewer},
    resume, state_digests,
};
use handler::{ApiError, Caller, CallerPolicy, Output, Result};
use kv::Tx;
use ledger::tables;
use protocol::{
    ActionView, Reason, action_names,
    api::{DryRunResult, SigningRole},
    codes,
};
use sandbox::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables};
use serde_json::{Value, json};

use super::{
    Governance, ReplayClass,
    decider::{Decider, admit},
    decisions::blocking,
};
use crate::{
    clock,
    execute::{admission, executor::TransactionOutput},
};

/// Maximum number of steps in a dry run. Each step has the script budget of a proposal and a ballot.
const MAX_DRY_RUN_STEPS: usize = 32;

/// The queue that all users share, so that together they occupy only one of the slots that members need for voting.
const USER_QUEUE: &str = "users";

/// The tables that determine which scripts run, and with which limits. A dry run uses only their committed values.
const RULE_TABLES: [&str; 2] = [tables::CONSTITUTION, tables::JS_RUNTIME_OPTIONS];

/// Stands in for the Merkle root from which a proposal's ID is derived.
const NO_ROOT: [u8; 32] = [0; 32];

impl Governance {
    /// Evaluates a dry run for a member or user.
    pub(crate) async fn dry_run(&self, caller: &Caller, request: DryRun) -> Result<TransactionOutput> {
        check_steps(&request.steps)?;
        let queue = match caller.policy {
            CallerPolicy::MemberCert => caller.id.clone(),
            _ => USER_QUEUE.to_owned(),
        };
        let _turn = self.enter((queue.clone(), ReplayClass::New)).await?;
        let mut tx = Tx::new(self.executor.state());
        let tx_id = tx.base().tx_id();
        let mut refusal = None;
        for step in request.steps {
            if RULE_TABLES.iter().any(|table| tx.writes().map(table).is_some()) {
                let message = "A dry run cannot continue after a step that changes the constitution or the script \
                     limits. Make that step the last one.";
                return Err(ApiError::bad_request(codes::INVALID_INPUT, message));
            }
            // Take a turn for each step, so that a long dry run does not hold up previews and other dry runs.
            let _one = self.previews.turn.lock().await;
            let (decider, queue) = (self.decider.clone(), queue.clone());
            let outcome;
            (outcome, tx) = blocking(move || (run_step(&decider, &mut tx, &queue, &step), tx)).await?;
            let Err(error) = outcome else { continue };
            if error.status >= 500 && error.code != codes::SERVICE_RESUMING {
                return Err(error);
            }
            refusal = Some(Reason { code: error.code.to_owned(), message: error.message });
            break;
        }
        let caller = caller.clone();
        let withheld = match refusal {
            Some(_) => Vec::new(),
            None => blocking(move || withheld_after(&tx, &caller, clock::now_millis())).await??,
        };
        let output = Output::from_body(&DryRunResult { refusal, withheld })?.untyped();
        Ok(TransactionOutput { output, tx_id })
    }
}

/// Schedules all of a dry run's scripts as its caller's. A member can run only one script at a time, so the caller
/// could otherwise delay any member's votes by naming that member as the proposer.
struct CallerEngine<'a> {
    engine: &'a dyn Engine,
    caller: &'a str,
}

impl Engine for CallerEngine<'_> {
    fn run(
        &self,
        _: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        self.engine.run(self.caller, call, tables, budget)
    }
}

fn check_steps(steps: &[DryRunStep]) -> Result {
    let count = steps.len();
    if count > MAX_DRY_RUN_STEPS {
        let message = format!("The dry run has {count} steps, but the limit is {MAX_DRY_RUN_STEPS}.");
        return Err(ApiError::bad_request(codes::TOO_MANY_STEPS, message));
    }
    // Validating a constitution runs its code, and only a signed request may supply code.
    let is_constitution = |action: &Value| ActionView::of_json(action).name == action_names::SET_CONSTITUTION;
    let supplies_code = |step: &DryRunStep| match step {
        DryRunStep::Propose { actions, .. } => actions.iter().any(is_constitution),
        DryRunStep::Accept(_) | DryRunStep::Activate(_) => false,
    };
    if steps.iter().any(supplies_code) {
        let message = "A dry run cannot propose set_constitution. Submit the proposal and preview it instead.";
        return Err(ApiError::bad_request(codes::INVALID_INPUT, message));
    }
    Ok(())
}

fn run_step(decider: &Decider, tx: &mut Tx, caller: &str, step: &DryRunStep) -> Result {
    let engine = CallerEngine { engine: &*decider.engine, caller };
    let scripts = |tx: &mut Tx| Scripts { engine: &engine, ..decider.scripts(tx) };
    decider.without_keys(|context| {
        let id = match step {
            DryRunStep::Propose { proposer, actions } => {
                let mut scripts = scripts(tx);
                propose(tx, proposer, &json!({ "actions": actions }), &mut scripts, context)?
            }
            DryRunStep::Accept(id) => id.clone(),
            DryRunStep::Activate(member) => return activate(tx, member),
        };
        let viewer = Viewer { member_id: caller, now: context.now };
        let mut scripts = scripts(tx);
        proposals::assume_accepted(tx, &id, viewer, &mut scripts, context)
    })
}

/// Writes a proposal's drafts and creates the proposal as if `proposer` had signed it. Returns the proposal's ID.
fn propose(
    tx: &mut Tx,
    proposer: &str,
    proposal: &Value,
    scripts: &mut Scripts<'_>,
    context: &ServiceContext<'_>,
) -> Result<String> {
    let author = Caller::identified(CallerPolicy::MemberCert, proposer);
    application::require_active_member(tx, &author)?;
    let signed = SignedRequest {
        member_id: proposer.to_owned(),
        signed_by: SigningRole::Certificate,
        msg_type: MessageType::Proposal,
        created_at: clock::now(),
        proposal_id: None,
        payload: proposal.to_string().into(),
        // The proposal ID and the replay protection are derived from the signature, so it must be unique.
        signature: crypto::random_bytes::<32>().map_err(ApiError::internal)?.to_vec(),
        raw: Bytes::new(),
    };
    admission::check_public(&signed.payload)?;
    if write_drafts(tx, &author, proposal)? {
        resume::check_caller(tx, &signed.member_id)?;
    }
    admission::check_proposal(tx, proposal)?;
    let validated = admit(tx, &signed, proposal, &PersonalData::default(), scripts)?;
    proposals::check_numbers(&signed)?;
    proposals::create(tx, &signed, &validated, &NO_ROOT, scripts, context)?;
    Ok(proposals::proposal_id(&signed, &NO_ROOT))
}

fn activate(tx: &mut Tx, member: &str) -> Result {
    if members::info(tx, member)?.is_none() {
        return Err(ApiError::not_found(codes::MEMBER_NOT_FOUND, format!("Member m[{member}] does not exist.")));
    }
    state_digests::activate(tx, member)?;
    Ok(())
}
