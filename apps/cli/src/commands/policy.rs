//! `cgs policy`: attestation policies for clean rooms.

mod claim_args;
mod propose;
mod show;

use std::path::PathBuf;

use ::attestation::EvidenceKind;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{Action, Judgement};
use serde_json::{Map, json};
use tasks::{
    agreement::terms::parse,
    error::{Exit, Result, TaskError, bail, usage},
    files,
    policies::{change::Operation, input::InitialPolicyArgs, plan::PolicyPlan},
};

use crate::{
    commands::attestation::{self, SignedSoftware, SupportingFiles, VerifyArgs, policy},
    context::{Context, Session},
    support::{
        gate::AcceptArgs,
        terms,
        voting::{self, ProposeOptions},
    },
};
use claim_args::{Claims, evidence_kind_parser};
pub(crate) use propose::read_operator;
use propose::{ProposeArgs, ProposedClaims};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PolicyCommand {
    Propose(ProposeArgs),
    Replace(ReplaceArgs),
    /// Cancel a scheduled policy replacement
    ///
    /// Keeps the current attestation policy by cancelling a replacement that was scheduled with
    /// `cgs policy replace --from`. Any party can do this alone, at any time before the replacement date,
    /// and it takes effect immediately. If the contract lists no parties, any voting member can do it.
    ///
    ///   cgs policy cancel-replacement trial
    #[command(verbatim_doc_comment)]
    CancelReplacement {
        /// Contract ID
        contract: String,
    },
    /// Show the attestation policies for a contract and its delegated workloads
    ///
    ///   cgs policy show trial
    ///   cgs policy show trial --output json > policy.json    # for `cgs policy test`
    #[command(verbatim_doc_comment)]
    Show {
        /// Contract ID
        contract: String,
    },
    Explain(ExplainArgs),
    Test(TestArgs),
}

/// Propose replacing a contract's attestation policy
///
/// `cgs policy propose` adds allowed values, and does not retire previously allowed workloads.
/// This command replaces the entire policy, for all types of evidence. As soon as the proposal is
/// accepted, clean rooms that meet only the old policy lose access. They keep what they have already
/// received, and issued tokens remain valid until they expire.
///
/// Use --from to schedule the replacement, which gives the parties time to prepare. Until that date,
/// the current policy stays in force, and any party can cancel the replacement with
/// `cgs policy cancel-replacement`. Omit --from if a workload must be stopped immediately. The service
/// determines the current date from its host's clock and the latest date signed by a member.
///
///   cgs policy replace trial --container-policy template.json --vote
///   cgs policy replace trial --container-policy template.json --from 2027-06-30
///   cgs policy replace trial --file policy.json --kind snp-cvm
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ReplaceArgs {
    /// ID of an accepted contract
    contract: String,
    #[command(flatten)]
    claims: Claims,
    /// Type of evidence that the claims in --file apply to
    #[arg(long, value_parser = evidence_kind_parser(), default_value = EvidenceKind::of_unnamed().name, requires = "file")]
    kind: String,
    /// Schedule the replacement for this date or time, such as 2027-06-30 (00:00 UTC) or 2027-06-30T12:00:00Z
    #[arg(long, value_name = "DATE")]
    from: Option<String>,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

/// Explain, claim by claim, whether evidence meets a contract's attestation policies
///
/// The service verifies the evidence as it would for a clean room, but does not release anything.
///
///   cgs policy explain trial --evidence attestation.json
///   cgs policy explain trial --evidence attestation.json --statement room.cose
///
/// Exit codes:
///   0    The evidence meets a policy
///   13   The evidence does not meet any policy
///   14   The evidence failed verification
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExplainArgs {
    /// Contract ID
    contract: String,
    /// Evidence from the clean room, in any format that `cgs attestation verify` accepts
    #[arg(long, short, value_name = "FILE")]
    evidence: PathBuf,
    #[command(flatten)]
    beside: SupportingFiles,
    /// Publisher's signed statement for the clean room's software, including a ledger receipt
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
}

/// Test evidence against an attestation policy offline
///
/// The policy can be a file in the format used by `cgs policy propose`, or the output of
/// `cgs policy show --output json`, which includes delegate policies. If you pass several policies,
/// the evidence must meet at least one of them.
///
///   cgs policy test policy.json --evidence attestation.json
///
/// Exit codes:
///   0    The evidence meets a policy
///   13   The evidence does not meet any policy
///   14   The evidence failed verification
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct TestArgs {
    /// Policy files to test against
    #[arg(required = true, value_name = "POLICY")]
    policies: Vec<PathBuf>,
    /// Evidence from a clean room
    #[arg(long, short, value_name = "FILE")]
    evidence: PathBuf,
    #[command(flatten)]
    beside: SupportingFiles,
    #[command(flatten)]
    software: SignedSoftware,
}

pub(crate) async fn run(verb: &PolicyCommand, context: &Context) -> Result {
    if let PolicyCommand::Test(args) = verb {
        let evidence = args.evidence.clone();
        let verified =
            VerifyArgs::with_policies(evidence, args.beside.clone(), args.policies.clone(), args.software.clone());
        return attestation::verify(&verified, context);
    }
    context
        .online(async |session| match verb {
            PolicyCommand::Propose(args) => propose::run(args, session, context).await,
            PolicyCommand::Replace(args) => run_replace(args, session, context).await,
            PolicyCommand::CancelReplacement { contract } => run_cancel_replacement(contract, session, context).await,
            PolicyCommand::Show { contract } => show::run(contract, session, context).await,
            PolicyCommand::Explain(args) => run_explain(args, session, context).await,
            PolicyCommand::Test(_) => Ok(()),
        })
        .await
}

async fn run_explain(args: &ExplainArgs, session: &Session, context: &Context) -> Result {
    let file = args.evidence.display();
    let evidence = attestation::read(&args.evidence, &args.beside)?
        .map_err(|why| usage!("{file} is not valid attestation evidence: {why}"))?;
    let mut evidence = json!({ "platform": evidence.platform().name(), "attestation": evidence.to_json() });
    if let Some(file) = &args.statement {
        let statement = STANDARD.encode(files::bytes(file)?);
        files::extend(&mut evidence, "", json!({ "softwareStatements": [statement] }));
    }
    let judgement = session.explain_policy(&args.contract, evidence).await?;
    context.show(&judgement, || context.complete(&text(&args.contract, &judgement)))?;
    match &judgement.policy {
        None => Err(TaskError::Verdict(Exit::ProofFailed)),
        Some(explained) if !explained.met => Err(TaskError::Verdict(Exit::NotAsExpected)),
        Some(_) => Ok(()),
    }
}

fn text(contract: &str, judgement: &Judgement) -> String {
    if let Some(failed) = &judgement.failed {
        return format!(
            "the service rejected the evidence: {} expected {}, found {}\nto see every check, run: cgs attestation \
             verify FILE",
            failed.check, failed.expected, failed.found
        );
    }
    let Some(explained) = &judgement.policy else {
        return "the service did not return a policy evaluation".into();
    };
    let mut text = policy(explained);
    if explained.alternatives.iter().all(|alternative| alternative.claims.is_empty()) {
        text += &format!(
            "\n{contract} has no attestation policy for this type of evidence ({})\nnext: cgs policy propose \
             {contract} --host-data HEX",
            judgement.platform.as_deref().unwrap_or("unknown")
        );
    }
    text
}

async fn run_cancel_replacement(contract: &str, session: &Session, context: &Context) -> Result {
    if session.policy_status(contract).await?.next.is_none() {
        let show = context.command(&format!("policy show {contract}"));
        bail!(
            "there is nothing to cancel, because no policy replacement is scheduled for {contract}. To see the \
             policy, run: {show}"
        );
    }
    let action = Action::keep_clean_room_policy(contract);
    voting::propose(session, context, &[action], ProposeOptions::default()).await
}

async fn run_replace(args: &ReplaceArgs, session: &Session, context: &Context) -> Result {
    let wanted = ProposedClaims::read(&args.claims, &args.kind, Operation::Replace)?;
    wanted.trust(&args.contract, session)?;
    context.note_each(wanted.note);
    let PolicyPlan { mut actions, warnings, .. } =
        PolicyPlan::new(&args.contract, [(wanted.change, args.claims.origin())], Map::new());
    context.warn_each(warnings);
    let from = args.from.as_deref().map(parse::parse_moment).transpose()?;
    let from = from.map(|from| from.to_string());
    session.require_accepted(&args.contract).await?;
    let policy = session.policy_status(&args.contract).await?;
    if let Some(next) = policy.next.as_ref().filter(|_| from.is_some()) {
        let from = terms::format_moment(&next.from);
        let keep = context.command(&format!("policy cancel-replacement {}", args.contract));
        context.note(format!(
            "note: another policy is already scheduled to take effect at {from}. Cancel it first: {keep}"
        ));
    }
    for arguments in actions.iter_mut().filter_map(|action| action.args.as_mut()?.as_object_mut()) {
        arguments.extend(from.clone().map(|from| ("from".into(), from.into())));
    }
    if policy.present.claims.is_empty() {
        context.note(format!("note: {} has no attestation policy yet, so there is nothing to replace", args.contract));
    }
    voting::propose_accepting(session, context, &actions, args.proposing, &args.accept).await
}

/// Returns the actions that set a new contract's attestation policy, or an empty list if no policy was given.
pub(crate) fn initial_actions(policy: &InitialPolicyArgs, contract: &str, context: &Context) -> Result<Vec<Action>> {
    let parts = policy.parts(context.reporter())?.into_iter().map(|part| (part, policy.origin()));
    let plan = PolicyPlan::new(contract, parts, Map::new());
    context.warn_each(plan.warnings);
    Ok(plan.actions)
}
