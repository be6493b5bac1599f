//! `cgs consent`, which manages consent to execute a contract.

mod countersigner;
mod table_note;

use std::io::IsTerminal as _;

use client::{AccessWithdrawal, Status, Switch};
use crypto::shell_word;
use itertools::Itertools;
use protocol::codes;
use serde_json::json;
use tasks::{
    agreement::consent::{ConsentPlan, EXECUTION_OPTION},
    data::guarantee,
    error::{Result, TaskError},
    members::directory::MemberDirectory,
};

use crate::{
    commands::user_document,
    context::{Context, Session},
    hints::{self, with_advice},
    output::one_line,
};

/// How long access continues after consent to a contract is withdrawn.
const SESSION_LIFETIMES: &str = "\
note: no new key or token is released, but clean rooms keep the keys and data they have already received. Open reads \
and cloud sessions last until they end:
  S3 sessions for granted data   15 minutes. A trusted host's operator can choose as long as your storage allows
  Microsoft Entra tokens         60 to 90 minutes
  tokens from --token-file       5 minutes by default, or up to the voted maximum (an hour by default), plus any \
session opened with them
To end that access sooner, revoke it with the cloud provider.";

const WITHDRAWAL_LIMITS: &str = "note: clean rooms keep the keys and data they have already received. Tokens \
    and cloud sessions that were already issued remain valid until they expire; to end that access sooner, revoke it \
    with the cloud provider";

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConsentCommand {
    /// Withdraw your consent, which suspends the contract
    ///
    /// The service immediately stops releasing keys and tokens, without a vote, until you give consent
    /// again. Clean rooms keep the keys and data they have already received. Open reads and cloud
    /// sessions last until they end, and the command prints how long that can take. To end that access
    /// sooner, revoke it with the cloud provider.
    ///
    /// If the service is unreachable or its restart is unconfirmed, the command fails, but your profile
    /// keeps the withdrawal and sends it again. `cgs status` shows it as pending until it is final. In the
    /// profile that countersigns the contract, the withdrawal holds at once, and the command succeeds.
    ///
    ///   cgs consent withdraw trial
    #[command(verbatim_doc_comment)]
    Withdraw(ContractArgs),
    /// Give your consent again after withdrawing it, or to resume countersigning
    ///
    /// A profile stops countersigning if it was restored, and after a recovery, an upgrade or a new
    /// constitution.
    ///
    ///   cgs consent give trial
    #[command(verbatim_doc_comment)]
    Give(ContractArgs),
    /// Show whether all parties consent to running a contract
    ///
    /// Also lists any of the contract's tables and analyses for which consent has been withdrawn.
    ///
    ///   cgs consent show trial
    #[command(verbatim_doc_comment)]
    Show(ContractArgs),
    /// Countersign and unlock your data until interrupted
    ///
    /// Every command starts this in the background once the profile has locked data, unless
    /// CGS_COUNTERSIGNER is off.
    ///
    ///   cgs consent countersign
    #[command(verbatim_doc_comment)]
    Countersign,
    #[command(flatten)]
    Countersigner(countersigner::CountersignerCommand),
}

/// Selects a contract, or a user document of it.
#[derive(Debug, clap::Args)]
pub(crate) struct ContractArgs {
    /// ID of an accepted contract
    contract: String,
    /// Apply the command to a single user document, such as a table or an analysis. Only the document's approvers can
    /// give or withdraw consent. This only pauses a table; `cgs data remove` also deletes its key
    #[arg(long, value_name = "ID")]
    document: Option<String>,
}

impl ContractArgs {
    fn withdrawal(&self) -> AccessWithdrawal {
        match &self.document {
            Some(document) => AccessWithdrawal::document(&self.contract, document, EXECUTION_OPTION),
            None => AccessWithdrawal::contract(&self.contract),
        }
    }
}

pub(crate) async fn run(verb: &ConsentCommand, context: &Context) -> Result {
    match verb {
        ConsentCommand::Countersigner(verb) => Box::pin(countersigner::run(verb, context)).await,
        ConsentCommand::Countersign => {
            if !std::io::stdin().is_terminal() {
                crate::passphrase::answer_from_input();
            }
            Box::pin(hosting::countersigner::run(&context.active_profile()?, crate::passphrase::typed_passphrase)).await
        }
        ConsentCommand::Withdraw(one) => {
            let work = async |session: &Session| set(one, Switch::Disabled, session, context).await;
            context.withdrawing(&[one.withdrawal()], work).await
        }
        ConsentCommand::Give(one) => {
            context.online(async |session| set(one, Switch::Enabled, session, context).await).await
        }
        ConsentCommand::Show(one) => {
            context
                .online(async |session| {
                    show(one, false, session, context).await?;
                    if one.document.is_none() && !context.output.is_json() {
                        show_withdrawn_documents(&one.contract, session, context).await?;
                    }
                    Ok(())
                })
                .await
        }
    }
}

async fn set(one: &ContractArgs, to: Switch, session: &Session, context: &Context) -> Result {
    let changed = match (to, one.document.as_deref()) {
        (Switch::Enabled, document) => {
            let plan = ConsentPlan::read(&one.contract, document, session).await?;
            if let Some(warning) = plan.warning() {
                countersigner::confirm(&one.contract, &format!("is {warning}"), context)?;
            }
            plan.apply(session).await
        }
        (Switch::Disabled, Some(document)) => {
            session.set_document_option(&one.contract, document, EXECUTION_OPTION, to).await
        }
        (Switch::Disabled, None) => session.set_consent(&one.contract, to).await,
    };
    if one.document.is_some() {
        changed?;
    } else {
        changed.map_err(hints::for_object("contract show", &one.contract)).map_err(|why| match why.code() {
            Some(codes::NOT_PARTY) => TaskError::Named {
                text: format!("{why} Run `cgs secret delete {} NAME`.", shell_word(&one.contract)),
                source: Box::new(why),
            },
            _ => why,
        })?;
    }
    let moved = match context.versions(session).await {
        Some(versions) if one.document.is_none() && to == Switch::Disabled => {
            Some(ContractArgs { contract: versions.latest().to_owned(), document: None })
        }
        _ => None,
    };
    let one = moved.as_ref().unwrap_or(one);
    show(one, to == Switch::Disabled, session, context).await?;
    if let Some(document) = &one.document {
        match table_note::consent_note(session, &one.contract, document).await {
            Ok(Some(note)) => context.remark(&format!("note: {}", one_line(&note))),
            Ok(None) => {}
            Err(why) => context.note(format!("warning: could not read the table's state: {why}")),
        }
    }
    if to == Switch::Disabled {
        context.note(if context.verbose && one.document.is_none() { SESSION_LIFETIMES } else { WITHDRAWAL_LIMITS });
        guarantee::report_withdrawals(&one.contract, &[one.withdrawal()], session, context.reporter()).await;
    }
    Ok(())
}

async fn show(one: &ContractArgs, has_withdrawn: bool, session: &Session, context: &Context) -> Result {
    let (item, status) = match &one.document {
        Some(id) => (id, session.document_option(&one.contract, id, EXECUTION_OPTION).await?),
        None => (&one.contract, session.contract_option(&one.contract, EXECUTION_OPTION).await?),
    };
    let value = json!({ "consent": status.status == Switch::Enabled, "reason": status.reason });
    // The service's reason for blocking execution lists non-consenting members by ID, so fetch the members to display
    // their names.
    let people = match &status.reason {
        Some(_) if !context.output.is_json() => session.people().await?,
        _ => MemberDirectory::new(Vec::new()),
    };
    // While a recovery is unconfirmed, the service gives that as its reason for blocking clean rooms, and the reason no
    // longer mentions a withdrawal of consent.
    let is_held = status.reason.as_ref().is_some_and(|reason| reason.code == "RecoveryNotConfirmed");
    context.show(&value, || match has_withdrawn && is_held {
        true => format!("you have withdrawn your consent, so clean rooms are not allowed to use {item}"),
        false => people.replace_ids_with_names(&text(item, &status)),
    })
}

/// Prints the tables, analyses and other user documents of a contract for which an approver has withdrawn consent.
async fn show_withdrawn_documents(contract: &str, session: &Session, context: &Context) -> Result {
    match withdrawn_documents(contract, session).await {
        Ok(lines) if lines.is_empty() => {}
        Ok(lines) => context.output.show(&lines, || lines.join("\n"))?,
        // Any member can create so many documents that listing them fails, so only warn instead of failing the command.
        Err(why) => context.note(format!("warning: could not check consent for tables and analyses: {why}")),
    }
    Ok(())
}

async fn withdrawn_documents(contract: &str, session: &Session) -> Result<Vec<String>> {
    let people = session.people_if_readable().await;
    let mut lines = Vec::new();
    for document in user_document::accepted(contract, session).await? {
        let consent = session.document_consent(contract, &document.id).await?;
        if consent.disabled_by.is_empty() {
            continue;
        }
        let mut kinds = ["table", "analysis"].into_iter();
        let kind = kinds.find(|kind| document.data.get(kind).is_some()).unwrap_or("document");
        let kind = if tasks::jobs::is_job(&document.data) { "job" } else { kind };
        let names = consent.disabled_by.iter().map(|id| people.name(id)).join(", ");
        let line = format!(
            "clean rooms are not allowed to use the {kind} {}: consent was withdrawn by {}",
            document.id, names
        );
        lines.push(one_line(&line).into_owned());
    }
    Ok(lines)
}

fn text(item: &str, status: &Status) -> String {
    match (status.status, &status.reason) {
        (Switch::Enabled, _) => format!("all parties consent, so clean rooms may use {item}"),
        (Switch::Disabled, None) => format!("clean rooms are not allowed to use {item}"),
        (Switch::Disabled, Some(reason)) => {
            format!("clean rooms are not allowed to use {item}: {}", with_advice(&reason.code, &reason.message))
        }
    }
}
