//! `cgs policy`: attestation policies for clean rooms.

pub(crate) mod nonce;
mod propose;
mod show;

use std::path::PathBuf;

use ::attestation::EvidenceKind;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use clap::builder::{PossibleValue, PossibleValuesParser};
use client::{Action, Judgement};
use operations::{policy_input::InitialPolicyArgs, terms::parse};
use serde_json::{Map, Value, json};
use toolkit::{
    error::{CliError, Exit, Result, bail, usage},
    files,
    output::Printer,
};
use workflows::{
    policy_change::{Operation, PolicyChange},
    policy_lint,
};

use crate::{
    commands::attestation::{self, SignedSoftware, SupportingFiles, VerifyArgs, policy},
    context::{Context, Session},
    support::{
        terms,
        voting::{self, ProposeOptions},
    },
};
use propose::ProposedClaims;
pub(crate) use propose::admit;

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
    #[command(verbatim_doc_comment, alias = "keep")]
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

/// Propose changes to a contract's attestation policy
///
/// An attestation policy is a JSON object that lists the allowed values for each claim. Evidence must
/// match every claim. Proposed values are added to the existing values, or removed if you pass
/// --remove.
///
/// A policy usually specifies the container group's host data, which is the SHA-256 hash of its
/// container policy (CCE policy). However, a machine's owner can run any software with any host data.
/// For this reason, --host-data and --container-policy also require that Microsoft has endorsed the
/// utility VM and that debugging is disabled. Because a policy without host data would allow any
/// container, removing a host data value with --remove also adds the placeholder value `none`, which
/// matches no machine.
///
/// --container-policy accepts the policy text, the base64 output of `az confcom`, or a complete
/// template that contains a ccePolicy. The command warns about values that can never match, such as a
/// digest in the wrong encoding or an empty list.
///
/// --evidence takes evidence from a clean room that you have reviewed, on any supported platform. The
/// command verifies the evidence, then proposes allowing the attested software and GPUs. Evidence only
/// needs to match the policy for its own platform, so a contract's clean rooms can run on several
/// platforms.
///
/// --statement allows software signed by a publisher, so that you do not need to vote on every patch.
/// The policy then allows the version that the statement identifies. It also allows later versions in
/// the same product line, provided that they are registered in the same transparency ledger. Members
/// must trust that ledger with `cgs software trust`. Any party can withdraw a version.
///
/// --trusted-host admits a machine without a TEE, whose operator all parties trust. No hardware protects
/// the data there: the operator can run any program and read whatever the clean room receives. A trusted
/// host receives only the data and secrets that their owners store with --allow-trusted-host. The
/// operator creates its key pair with `cgs room keygen`.
///
/// With a strict profile, a new policy from --evidence requires fresh evidence, except for containers on
/// Azure, whose sidecar usually cannot supply it. Other policies that do not require it get a warning.
///
///   cgs policy propose trial \
///       --host-data 2c7b0a1d3f5e4c6b8a9d0e1f2a3b4c5d6e7f8091a2b3c4d5e6f708192a3b4c5d
///   cgs policy propose trial --container-policy template.json --vote
///   cgs policy propose trial --file policy.json --kind snp-cvm
///   cgs policy propose trial --evidence attestation.json
///   cgs policy propose trial --evidence quote.dat --collateral collateral.json
///   cgs policy propose trial --statement room.cose
///   cgs policy propose trial --trusted-host operator.key.pub --operator "Elm University"
///   cgs policy propose trial --file old.json --remove
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ProposeArgs {
    /// ID of an accepted contract
    contract: String,
    #[command(flatten)]
    claims: Claims,
    /// Propose removing these values instead of adding them
    #[arg(long)]
    remove: bool,
    /// Type of evidence that the claims in --file apply to
    #[arg(long, value_parser = evidence_kind_parser(), default_value = EvidenceKind::of_unnamed().name, requires = "file")]
    kind: String,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Propose replacing a contract's attestation policy
///
/// `cgs policy propose` only adds allowed values, so previously allowed workloads keep their access.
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
}

/// The claims of a policy, with what their evidence needs.
#[derive(Debug, clap::Args)]
struct Claims {
    #[command(flatten)]
    source: ClaimSource,
    /// Name of the trusted host's operator, which appears in votes, tokens, results and audits
    #[arg(long, value_name = "NAME")]
    operator: Option<String>,
    #[command(flatten)]
    beside: SupportingFiles,
}

/// Sources of claims.
#[derive(Debug, Default, clap::Args)]
#[group(required = true, multiple = false)]
struct ClaimSource {
    /// JSON file that lists the allowed values for each claim; use `-` to read from standard input
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Host data, as 64 hexadecimal digits
    #[arg(long, value_name = "HEX")]
    host_data: Option<String>,
    /// Compute the host data from this container policy, given as text, as base64 or inside a template
    #[arg(long, value_name = "FILE")]
    container_policy: Option<PathBuf>,
    /// Evidence from a clean room that you have reviewed, in any format that `cgs attestation verify` accepts
    #[arg(long, value_name = "FILE")]
    evidence: Option<PathBuf>,
    /// Publisher's signed statement for the software, including a ledger receipt
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
    /// Public key of the operator of a machine without a TEE, from `cgs room keygen`. No hardware protects the data
    #[arg(long, value_name = "FILE", requires = "operator")]
    trusted_host: Option<PathBuf>,
}

/// Returns an argument parser for the kinds of evidence that attestation policies can admit.
fn evidence_kind_parser() -> PossibleValuesParser {
    let kinds = EvidenceKind::of_policies().map(|kind| PossibleValue::new(kind.name).help(kind.summary));
    PossibleValuesParser::new(kinds)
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

impl PolicyCommand {
    pub(crate) fn is_online(&self) -> bool {
        !matches!(self, Self::Test(_))
    }
}

pub(crate) fn run(verb: &PolicyCommand, context: &Context) -> Result {
    match verb {
        PolicyCommand::Test(args) => {
            let evidence = args.evidence.clone();
            let policies = args.policies.clone();
            let verified = VerifyArgs::with_policies(evidence, args.beside.clone(), policies, args.software.clone());
            attestation::verify(&verified, context)
        }
        _ => Ok(()),
    }
}

pub(crate) async fn run_online(verb: &PolicyCommand, context: &Context) -> Result {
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
        None => Err(CliError::Verdict(Exit::ProofFailed)),
        Some(explained) if !explained.met => Err(CliError::Verdict(Exit::NotAsExpected)),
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
    if explained
        .alternatives
        .iter()
        .all(|alternative| alternative.claims.is_empty())
    {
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
    let action = Action::new("keep_clean_room_policy", json!({ "contractId": contract }));
    voting::propose(session, context, &[action], ProposeOptions::default()).await
}

async fn run_replace(args: &ReplaceArgs, session: &Session, context: &Context) -> Result {
    let change = read_complete_policy(&args.claims, &args.kind, Operation::Replace, context.output)?;
    let is_generated = args.claims.source.file.is_none();
    let mut action = nonce::secure(change, is_generated, &Map::new(), session, context)?.action(&args.contract);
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
    if let (Some(from), Some(arguments)) = (from, action.args.as_mut().and_then(Value::as_object_mut)) {
        arguments.insert("from".into(), from.into());
    }
    if policy.present.claims.is_empty() {
        context.note(format!(
            "note: {} has no attestation policy yet, so there is nothing to replace",
            args.contract
        ));
    }
    voting::propose(session, context, &[action], args.proposing).await
}

/// Reads a complete attestation policy. If only host data was given, fills in the remaining claims.
fn read_complete_policy(from: &Claims, kind: &str, operation: Operation, output: Printer) -> Result<PolicyChange> {
    let wanted = ProposedClaims::read(from, kind, operation)?;
    if let Some(note) = wanted.note {
        output.remark(note);
    }
    Ok(if wanted.is_host_data {
        wanted.change.with_default_claims()
    } else {
        wanted.change
    })
}

/// Prints a note about whom an attestation policy trusts, and warnings about any mistakes in it.
fn remark_claims(policy: &Map<String, Value>, context: &Context) {
    for (level, text) in remarks(policy) {
        context.note(format!("{level}: {text}"));
    }
}

/// Returns the notes and warnings about an attestation policy, each with its level.
fn remarks(policy: &Map<String, Value>) -> Vec<(&'static str, String)> {
    let trust = policy_lint::describe_trusted_parties(policy).map(|text| ("note", text));
    let warnings = policy_lint::check_policy(policy).into_iter();
    trust
        .into_iter()
        .chain(warnings.map(|text| ("warning", text)))
        .collect()
}

/// Returns the actions that set a new contract's attestation policy, or an empty list if no policy was given.
pub(crate) fn initial_actions(
    policy: &InitialPolicyArgs,
    contract: &str,
    session: &Session,
    context: &Context,
) -> Result<Vec<Action>> {
    let secure = |part| nonce::secure(part, policy.is_host_data(), &Map::new(), session, context);
    let parts = policy.parts(context.output)?.into_iter();
    parts.map(|part| Ok(secure(part)?.action(contract))).collect()
}
