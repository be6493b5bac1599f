//! `cgs event`: audit events that clean rooms record.

use client::{Event, Events};
use tasks::error::Result;

use crate::{
    context::Context,
    support::history::{self, Entry, FollowOptions, RangeArgs},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum EventCommand {
    /// List the audit events recorded by a contract's clean rooms, oldest first
    ///
    /// Each event is signed by a clean room that met the attestation policy. Timestamps come from the clean
    /// room, but events are listed in ledger order. To prove that an event was recorded, get the receipt
    /// for its transaction.
    ///
    ///   cgs event list trial
    ///   cgs event list trial --scope run-7 --from 120 --output json
    #[command(verbatim_doc_comment)]
    List {
        #[command(flatten)]
        which: EventFilterArgs,
        #[command(flatten)]
        range: RangeArgs,
    },
    /// Stream audit events as they are recorded
    ///
    /// Runs until you press Ctrl-C. If the connection drops, the command resumes after the last event it
    /// printed, so no events are missed. With --output json, each line is a separate JSON document.
    ///
    ///   cgs event follow trial
    ///   cgs event follow trial --from 1 --output json | jq .data
    #[command(verbatim_doc_comment)]
    Follow {
        #[command(flatten)]
        which: EventFilterArgs,
        #[command(flatten)]
        following: FollowOptions,
    },
}

/// Selects events.
#[derive(Debug, clap::Args)]
pub(crate) struct EventFilterArgs {
    /// Contract ID
    contract: String,
    /// Only show events with this ID [default: the contract ID]
    #[arg(long)]
    id: Option<String>,
    /// Only show events with this scope
    #[arg(long)]
    scope: Option<String>,
}

impl EventFilterArgs {
    fn events(&self) -> Events<'_> {
        Events { id: self.id.as_deref(), scope: self.scope.as_deref() }
    }
}

impl Entry for Event {
    const HEAD: [&'static str; 4] = ["SEQNO", "TIME", "ID", "DATA"];

    fn row(&self) -> [String; 4] {
        let id = if self.scope.is_empty() { self.id.clone() } else { format!("{}/{}", self.scope, self.id) };
        [self.seqno.to_string(), self.time.clone(), id, self.data.to_string()]
    }
}

pub(crate) async fn run(verb: &EventCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            EventCommand::List { which, range } => {
                let events = session.events(&which.contract, which.events(), range.range())?;
                let none = format!("no matching events have been recorded for {}", which.contract);
                history::list(events, &which.contract, &none, session, context).await
            }
            EventCommand::Follow { which, following } => {
                history::require_contract(&which.contract, session).await?;
                let events = session.follow_events(&which.contract, which.events(), following.from).await?;
                history::follow(events, *following, context).await
            }
        })
        .await
}
