//! `cgs query`: private queries on the parties' tables, from the first try to the answer.

use tasks::error::Result;

use crate::{
    commands::{
        query_proposal::{self, ProposeArgs, options::QueryArgs},
        query_run::{self, AskArgs, ListArgs},
        user_document,
    },
    context::Context,
    support::draft::OutputFile,
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum QueryCommand {
    /// Check a query, and show its margins of error and a preview
    ///
    /// The query is written in a subset of SQL or in the query language. The command reads the contract's
    /// table descriptions, translates SQL, and runs the query on synthetic rows. It changes nothing in the
    /// service and uses no privacy budget. It exits with 1 if the query has an error or lacks a bound.
    ///
    /// Requires Python 3.10 or later. Missing Python packages are downloaded on first use.
    ///
    ///   cgs query try study wards.sql
    ///   cgs query try study spending.sql --bound spent=0..3000 --unit spent=EUR
    #[command(verbatim_doc_comment)]
    Try(QueryArgs),
    /// Check a query and propose it to the owners of its privacy budgets
    ///
    /// The SQL is stored with its comments. The owners read it, and sign its translation, with `cgs review`.
    ///
    ///   cgs query propose study spending.sql --bound spent=0..3000 --vote
    ///   cgs query propose study wards.sql --title "Patients by ward" --parameter youngest=18..70
    #[command(verbatim_doc_comment)]
    Propose(ProposeArgs),
    /// Run an approved query
    ///
    /// A clean room answers the query once and charges its budgets. The reviewers must approve the answer
    /// before its recipients can read it.
    ///
    /// If the query has already been run with the same parameters, the command shows that run and
    /// charges nothing. If a table has been refreshed since, it exits with 5 unless you pass --again for a
    /// new answer.
    ///
    /// With --wait, the command prints the answer once you can read it. It exits with 6 if --timeout passes
    /// first.
    ///
    ///   cgs query run study spending --review
    ///   cgs query run study wards --set youngest=60 --wait --timeout 600
    #[command(verbatim_doc_comment)]
    Run(AskArgs),
    /// List the queries that have been run under a contract, and their status
    ///
    ///   cgs query list study
    ///   cgs query list study --limit 20
    #[command(verbatim_doc_comment)]
    List(ListArgs),
    /// Show a proposed or approved query, with its approvers, cost and margins of error
    ///
    ///   cgs query show study spending
    #[command(verbatim_doc_comment)]
    Show {
        /// Contract ID
        contract: String,
        /// Name of the query
        name: String,
    },
}

pub(crate) async fn run(verb: &QueryCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            QueryCommand::Try(args) => query_proposal::check(args, session, context).await,
            QueryCommand::Propose(args) => query_proposal::propose(args, session, context).await,
            QueryCommand::Run(args) => query_run::ask(args, session, context).await,
            QueryCommand::List(args) => query_run::list(args, session, context).await,
            QueryCommand::Show { contract, name } => {
                let document = query_run::fetch_query(contract, name, session).await?;
                user_document::show(&document.id, None, &OutputFile::default(), session, context).await
            }
        })
        .await
}
