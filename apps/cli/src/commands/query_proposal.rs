//! Checks and proposes queries for the query engine.

mod check;
pub(crate) mod options;
pub(crate) mod review;
mod text;

use client::ContractState;
use crypto::shell_word;
use serde_json::json;
use tasks::{
    error::{Result, TaskError, bail},
    files,
    jobs::list_members,
    queries::{NewQuery, QueryDefinition, answers::warnings_for_approvers},
};

use crate::context::{Context, Session};
use check::CheckedQuery;
use options::QueryArgs;

#[derive(Debug, clap::Args)]
pub(crate) struct ProposeArgs {
    #[command(flatten)]
    query: QueryArgs,
    /// Also approve the query, if it charges your budget
    #[arg(long)]
    vote: bool,
}

pub(crate) async fn check(args: &QueryArgs, session: &Session, context: &Context) -> Result {
    let checked = CheckedQuery::new(args, "try", session, context).await?;
    let next = args.command("propose", context);
    context
        .show(&checked.to_json(), || format!("{}\n{}\n\nnext: {next}", checked.describe(), checked.describe_preview()))
}

pub(crate) async fn propose(
    ProposeArgs { query: args, vote }: &ProposeArgs,
    session: &Session,
    context: &Context,
) -> Result {
    let contract = &args.contract;
    let name = args.name()?;
    let id = format!("{contract}.{name}");
    // A new query could never run under a replaced contract. This failure moves the command to the later version.
    let is_replaced =
        context.versions(session).await.is_some_and(|versions| versions.latest_voted() != contract.as_str());
    if is_replaced && tasks::if_found(session.user_document(&id).await)?.is_none() {
        bail!("{contract} has been replaced");
    }
    let checked = CheckedQuery::new(args, "propose", session, context).await?;
    let people = session.people().await?;
    let taken = || {
        TaskError::Conflict(format!(
            "nothing was proposed: the document {id} exists with other content. Only an approved query can get a \
             new version, so choose another name with --name"
        ))
    };
    let (analysis, sql) = (checked.analysis.clone(), checked.sql.clone());
    let new = Box::pin(NewQuery::with_name(session, session.me(), (contract, &name), analysis, sql)).await?;
    let new = new.ok_or_else(taken)?;
    if is_replaced && !new.was_proposed() {
        bail!("{contract} has been replaced");
    }
    let id = &new.id;
    let version = id.strip_prefix(&format!("{contract}.")).unwrap_or(id);
    let done = if new.was_proposed() {
        format!("nothing was proposed, because {id} is identical")
    } else {
        let proposed = new.propose(session).await?.ok_or_else(taken)?;
        let approvers: Vec<&str> = proposed.iter().map(|approver| approver.id.as_str()).collect();
        format!("proposed {id} to {}", list_members(&approvers, people.names()))
    };
    let run = run_command(contract, &name, &new.analysis, context);
    let mut is_accepted = new.state == Some(ContractState::Accepted);
    if *vote {
        for (label, warning) in warnings_for_approvers(&new.analysis.to_document()) {
            context.note(format!("{label}: {warning}"));
        }
        is_accepted = new.approve(session.me(), session).await?;
    }
    let state = if is_accepted { ContractState::Accepted } else { ContractState::Proposed };
    let next = match state {
        ContractState::Accepted => run,
        _ => format!("each approver reads the query and decides: cgs review {contract} {version}\nthen: {run}"),
    };
    let mut value = checked.to_json();
    files::extend(&mut value, "", json!({"id": id, "state": state, "isNew": !new.was_proposed()}));
    context.show(&value, || format!("{}\n{done}\nnext: {next}", checked.describe()))
}

/// Returns the command that runs an approved query, with a placeholder for each parameter.
pub(crate) fn run_command(contract: &str, name: &str, analysis: &QueryDefinition, context: &Context) -> String {
    let values = crate::support::next_steps::placeholders("", analysis.parameters.keys());
    let query = [contract, name].map(shell_word).join(" ");
    context.command(&format!("query run {query}{values} --review"))
}
