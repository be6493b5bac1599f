//! Commands that propose contracts, and that handle sealed contract text, which only the parties can read.

use std::path::{Path, PathBuf};

use client::{Action, Member, RecoveryRole, SealedText};
use hosting::rooms::operator_key::OperatorKey;
use serde_json::{Value, json};
use tasks::{
    DraftDetails, TextKind,
    agreement::terms::args::TermsArgs,
    error::{Result, bail, usage},
    files,
    policies::{change::PolicyChange, input::InitialPolicyArgs},
    voting::decisions::SignedFile,
};

use super::preset::PresetArgs;
use crate::{
    commands::policy::{initial_actions, read_operator},
    context::{Context, Session},
    support::{
        deployment_check,
        draft::{AtVersion, TextTarget},
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Returns draft details with the terms given on the command line.
pub(super) async fn details(
    args: &TermsArgs,
    is_update: bool,
    session: &Session,
    context: &Context,
) -> Result<DraftDetails> {
    let terms = args.read(is_update, session).await?;
    context.note_each(args.remark());
    Ok(DraftDetails { terms, ..DraftDetails::default() })
}

/// Propose a contract to its parties
///
/// With --file, the terms follow from the owners. You and they are the parties and receive the results.
/// Every owner must approve each result, and the owner that requested it reads it last.
/// A contract for queries also gets a privacy budget. The parties then decide with `cgs review`.
///
///   cgs contract propose study --file study.md --for jobs --owner ada --owner birch --host-here --vote
///
/// For other terms, first write a draft with `cgs contract create`. If the draft has terms, you can
/// include its attestation policy in the same proposal.
///
///   cgs contract propose trial --version 2.35 --vote
///   cgs contract propose trial --container-policy template.json --vote
///   cgs contract propose trial --trusted-host operator.key.pub --operator Helio --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ProposeArgs {
    /// Contract ID
    id: String,
    #[command(flatten)]
    preset: PresetArgs,
    /// Run the clean rooms on this machine, without a TEE, so that you can read all data that they receive
    #[arg(long, conflicts_with = "trusted_host")]
    host_here: bool,
    #[command(flatten)]
    at: AtVersion,
    #[command(flatten)]
    policy: InitialPolicyArgs,
    /// Also propose admitting a machine without a TEE, whose operator has this public key from `cgs room keygen`. No
    /// hardware protects the data
    #[arg(long, value_name = "FILE", requires = "operator")]
    trusted_host: Option<PathBuf>,
    /// Name of the trusted host's operator, which appears in votes, tokens, results and audits
    #[arg(long, value_name = "NAME", requires = "trusted_host")]
    operator: Option<String>,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(super) async fn propose(args: &ProposeArgs, session: &Session, context: &Context) -> Result {
    args.accept.deposit(session, context, async |session| submit(args, session, context).await).await
}

/// Returns the actions that set the contract's first attestation policy.
async fn policy_actions(args: &ProposeArgs, session: &Session, context: &Context) -> Result<Vec<Action>> {
    let mut policy = initial_actions(&args.policy, &args.id, context)?;
    let operator = match (&args.trusted_host, &args.operator) {
        (Some(file), Some(name)) => read_operator(file, name)?,
        _ if args.host_here => {
            let people = session.people().await?;
            let name = people.name(session.require_me()?);
            OperatorKey::find_or_create(&context.active_profile_named(session.profile.clone())?)?.operator(name)
        }
        _ => return Ok(policy),
    };
    policy.push(PolicyChange::for_trusted_host(&operator).action(&args.id));
    Ok(policy)
}

async fn submit(args: &ProposeArgs, session: &Session, context: &Context) -> Result {
    let id = &args.id;
    // A mistake in the policy must not leave a draft behind.
    let policy = policy_actions(args, session, context).await?;
    args.preset.create(id, session, context).await?;
    let target = TextTarget::new(TextKind::Contract, id, session, context);
    let contract = target.proposable(&args.at).await?;
    // Check here that a sealed contract can be deployed. Unsealed text is part of the proposal, and is checked along
    // with the proposal's actions.
    if contract.seal != tasks::Seal::None {
        deployment_check::warn_if_undeployable(id, &contract.data, context);
    }
    // Another member may have written the draft.
    let file = SignedFile::in_data(&contract.data).filter(|_| args.proposing.votes() && !args.preset.has_file());
    if let Some(file) = file {
        bail!("{}. Propose without --vote, and then run `cgs review --copy FILE`", file.describe_missing());
    }
    if !policy.is_empty() && contract.terms.is_none() {
        bail!(
            "{id} has no terms, so it must be accepted before its attestation policy can be proposed. Once it is \
             accepted, run: cgs policy propose {id}"
        );
    }
    let actions: Vec<Action> = contract.action().into_iter().chain(policy).collect();
    voting::propose(session, context, &actions, args.proposing).await
}

// Sealed contract text (`terms.sealed`), which only the contract's parties can read.

/// Warns if a single member who is not a party could read sealed text from a copy of the ledger.
pub(super) async fn warn_of_sole_holder(session: &Session, context: &Context) -> Result {
    let is_owner = |member: &Member| member.recovery_role == RecoveryRole::Owner;
    let threshold = session.service_info().await?.configuration.recovery_threshold;
    if threshold == 1 || session.members().await?.iter().any(is_owner) {
        context.remark(
            "warning: a single recovery share is enough to decrypt this service's private tables. A member who holds \
             such a share can read this text from a copy of the ledger, even without being a party",
        );
    }
    Ok(())
}

/// Saves a contract's sealed text and its proof to a file.
pub(super) async fn save_sealed(id: &str, file: &Path, session: &Session, context: &Context) -> Result {
    let contract = session.contract(id).await?;
    let text = session.sealed_text(id).await?;
    text.open(id, &contract.data)?;
    files::write_private(file, &json!(text))?;
    let value = json!({ "id": id, "version": contract.version, "commitment": text.commitment()? });
    context.show(&value, || {
        let receipt = context.command(&format!("receipt get {} --file receipt.json", contract.version));
        let file = file.display();
        if contract.state != client::ContractState::Accepted {
            return format!(
                "saved the text of {id} to {file}. The contract has not been accepted yet, so this file is not proof \
                 of an agreement. Run this command again once the contract is accepted"
            );
        }
        format!(
            "saved the text of {id} to {file}. Together with the receipt, this file proves what was agreed:\n  \
             {receipt}\n  cgs contract verify-text {file}"
        )
    })
}

/// Shows the sealed text in a file, and the commitment that the contract's receipt must contain for that text.
pub(super) fn check_sealed(file: &Path, context: &Context) -> Result {
    let malformed = |why: serde_json::Error| usage!("{}: {why}", file.display());
    let text: SealedText = serde_json::from_value(files::json(file)?).map_err(malformed)?;
    let commitment = text.commitment()?;
    let document: Value = serde_json::from_str(&text.document).map_err(malformed)?;
    let value = json!({ "commitment": commitment, "text": document });
    context.show(&value, || {
        format!(
            "{}\n\nThis is the agreed text if the contract's receipt contains this commitment:\n  {{\"sealed\": \
             \"{commitment}\"}}",
            serde_json::to_string_pretty(&document).unwrap_or_default()
        )
    })
}
