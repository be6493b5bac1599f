//! `cgs consent`: consent to the execution of a contract.

use client::{Status, Switch};
use serde_json::json;

use crate::{
    context::{Context, Session},
    error::{CliError, Result},
    people::People,
};

const WITHDRAWAL_LIMITS: &str = "note: a clean room keeps the keys and data that it has already received. Tokens and cloud \
    sessions that were already issued remain valid until they expire; to end that access sooner, revoke it at the cloud provider";

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConsentCommand {
    /// Withdraw my consent: clean rooms of the contract get nothing from now on
    ///
    /// New releases stop immediately, without a vote, until I give consent again. A clean room keeps
    /// the keys and data that it has already received. Tokens and cloud sessions that were already
    /// issued remain valid until they expire; to end that access sooner, revoke it at the cloud
    /// provider.
    ///
    ///   cgs consent withdraw trial
    #[command(verbatim_doc_comment)]
    Withdraw(ContractArgs),
    /// Give my consent again after a withdrawal
    ///
    ///   cgs consent give trial
    #[command(verbatim_doc_comment)]
    Give(ContractArgs),
    /// Show whether all members consent to the execution
    ///
    ///   cgs consent show trial
    #[command(verbatim_doc_comment)]
    Show(ContractArgs),
}

/// Selects a contract, or a user document of it.
#[derive(Debug, clap::Args)]
pub(crate) struct ContractArgs {
    /// Contract; must be accepted
    contract: String,
    /// Consent only to the use of this user document, as one of its approvers
    #[arg(long, value_name = "ID")]
    document: Option<String>,
}

pub(crate) async fn run(verb: &ConsentCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            ConsentCommand::Withdraw(one) => set(one, Switch::Disabled, session, context).await,
            ConsentCommand::Give(one) => set(one, Switch::Enabled, session, context).await,
            ConsentCommand::Show(one) => show(one, false, session, context).await,
        })
        .await
}

async fn set(one: &ContractArgs, to: Switch, session: &Session, context: &Context) -> Result {
    match &one.document {
        Some(document) => {
            session
                .set_document_option(&one.contract, document, "execution", to)
                .await?
        }
        None => {
            let refused = CliError::about("contract show", &one.contract);
            session.set_consent(&one.contract, to).await.map_err(refused)?;
        }
    }
    show(one, to == Switch::Disabled, session, context).await?;
    if to == Switch::Disabled {
        context.note(WITHDRAWAL_LIMITS);
    }
    Ok(())
}

async fn show(one: &ContractArgs, has_withdrawn: bool, session: &Session, context: &Context) -> Result {
    let (item, status) = match &one.document {
        Some(id) => (id, session.document_option(&one.contract, id, "execution").await?),
        None => (
            &one.contract,
            session.contract_option(&one.contract, "execution").await?,
        ),
    };
    let value = json!({ "consent": status.status == Switch::Enabled, "reason": status.reason });
    // The reason has the ids of the members who do not consent.
    let people = match &status.reason {
        Some(_) if !context.output.is_json() => People::new(session.members().await?),
        _ => People::new(Vec::new()),
    };
    // A hold after a recovery replaces the reason, which then does not mention the withdrawal.
    let is_held = status
        .reason
        .as_ref()
        .is_some_and(|reason| reason.code == "RecoveryNotConfirmed");
    context.show(&value, || match has_withdrawn && is_held {
        true => format!("you have withdrawn your consent: clean rooms may NOT use {item}"),
        false => people.in_text(&text(item, &status)),
    })
}

fn text(item: &str, status: &Status) -> String {
    match (status.status, &status.reason) {
        (Switch::Enabled, _) => format!("all consent: clean rooms may use {item}"),
        (Switch::Disabled, None) => format!("clean rooms may NOT use {item}"),
        (Switch::Disabled, Some(reason)) => format!("clean rooms may NOT use {item}: {}", reason.message),
    }
}
