//! `cgs analysis`: checks and proposes queries for the query engine.

mod check;
mod options;
pub(crate) mod review;
mod text;

use client::ContractState;
use serde_json::json;
use toolkit::{
    error::{CliError, Result},
    files,
    members::MemberDirectory,
};
use workflows::{analyses::NewAnalysis, jobs::list_members};

use crate::context::{Context, Session};
use check::CheckedAnalysis;
use options::AnalysisArgs;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum AnalysisCommand {
    /// Check a query, and show its margins of error and a preview
    ///
    /// The query is written in a subset of SQL or in the query language. The command reads the contract's
    /// table descriptions, translates SQL, and runs the query on synthetic rows. It changes nothing in the
    /// service and uses no privacy budget. It exits with 1 if the query has an error or lacks a bound.
    ///
    /// Requires Python 3.10 or later. Missing Python packages are downloaded on first use.
    ///
    ///   cgs analysis check study wards.sql
    ///   cgs analysis check study spending.sql --bound spent=0..3000 --unit spent=EUR
    #[command(verbatim_doc_comment)]
    Check(AnalysisArgs),
    /// Check a query and propose it to the owners of its privacy budgets
    ///
    /// SQL is not stored: the approvers sign its translation into the query language. Proposing an
    /// analysis does not approve it, even if you are one of its approvers.
    ///
    ///   cgs analysis propose study wards.sql --title "Patients by ward" --parameter youngest=18..70
    #[command(verbatim_doc_comment)]
    Propose(AnalysisArgs),
}

pub(crate) async fn run(verb: &AnalysisCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            AnalysisCommand::Check(args) => {
                let checked = CheckedAnalysis::new(args, "check", session, context).await?;
                let next = args.command("propose", context);
                context.show(&checked.to_json(), || {
                    format!("{}\n{}\n\nnext: {next}", checked.describe(), checked.describe_preview())
                })
            }
            AnalysisCommand::Propose(args) => propose(args, session, context).await,
        })
        .await
}

async fn propose(args: &AnalysisArgs, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    let name = args.name()?;
    let id = format!("{contract}.{name}");
    let checked = CheckedAnalysis::new(args, "propose", session, context).await?;
    let people = MemberDirectory::new(session.members().await?);
    let taken = || {
        CliError::Conflict(format!(
            "nothing was proposed: the document {id} exists with other content. Choose another name with --name"
        ))
    };
    let new = NewAnalysis::with_id(session, contract, &id, checked.analysis.clone()).await?;
    let new = new.ok_or_else(taken)?;
    let done = if new.was_proposed() {
        format!("nothing was proposed, because {id} is identical")
    } else {
        let proposed = new.propose(session).await?.ok_or_else(taken)?;
        let approvers: Vec<&str> = proposed.approvers.iter().map(|approver| approver.id.as_str()).collect();
        format!("proposed {id} to {}", list_members(&approvers, people.names()))
    };
    let values: String = new
        .analysis
        .parameters
        .keys()
        .flat_map(|name| [" ", name, "=VALUE"])
        .collect();
    let ask = context.command(&format!("ask {contract} {name}{values} --wait"));
    let (state, next) = if new.state == Some(ContractState::Accepted) {
        (ContractState::Accepted, ask)
    } else {
        let vote = format!("cgs user-document show {id}\n  cgs user-document vote {id} --accept");
        (
            ContractState::Proposed,
            format!("each approver reads the analysis and votes:\n  {vote}\nthen: {ask}"),
        )
    };
    let mut value = checked.to_json();
    files::extend(
        &mut value,
        "",
        json!({"id": id, "state": state, "isNew": !new.was_proposed()}),
    );
    context.show(&value, || format!("{}\n{done}\nnext: {next}", checked.describe()))
}
