//! `cgs key-release`: lists the secrets, tokens and certificates that were released to clean rooms.

use client::ReleaseDetails;
use protocol::owner_access::describe_access;
use tasks::error::Result;

use crate::{
    context::Context,
    output::short,
    support::history::{self, Entry, FollowOptions, RangeArgs},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ReleaseCommand {
    /// List the key releases to a contract's clean rooms, oldest first
    ///
    /// Includes secrets, tokens, certificates, signatures, consent checks and each access to a data owner's
    /// own key service or storage. The list is complete, because each key release is recorded in the ledger
    /// before anything is sent. The released values themselves are not recorded.
    ///
    ///   cgs key-release list trial
    ///   cgs receipt get 2.41 --file receipt.json            # get proof of a key release
    #[command(verbatim_doc_comment)]
    List {
        /// Contract ID
        contract: String,
        #[command(flatten)]
        range: RangeArgs,
    },
    /// Stream key releases to a contract's clean rooms as they happen
    ///
    /// Runs until you press Ctrl-C. If the connection drops, the command resumes after the last key release
    /// it printed, so none are missed. With --output json, each line is a separate JSON document.
    ///
    ///   cgs key-release follow trial
    ///   cgs key-release follow trial --from 1 --count 1
    #[command(verbatim_doc_comment)]
    Follow {
        /// Contract ID
        contract: String,
        #[command(flatten)]
        following: FollowOptions,
    },
}

impl Entry for ReleaseDetails {
    const HEAD: [&'static str; 4] = ["TRANSACTION", "EVIDENCE", "POLICY", "RELEASED"];

    fn row(&self) -> [String; 4] {
        let release = &self.release;
        // An owner token's subject would only repeat the owner and the contract.
        let detail = match (&self.access, &release.subject) {
            (Some(access), _) => format!(", with access to its owner's {}", describe_access(access)),
            (None, Some(subject)) => format!(" for {subject}"),
            (None, None) => String::new(),
        };
        let released = format!("{} {}{detail}", release.kind, release.item);
        [
            release.transaction_id.clone(),
            short(&release.evidence_digest).to_owned(),
            match &self.trusted_host {
                Some(operator) => format!("{} (no TEE; run by {operator})", release.policy),
                None => release.policy.clone(),
            },
            released,
        ]
    }
}

pub(crate) async fn run(verb: &ReleaseCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            ReleaseCommand::List { contract, range } => {
                let releases = session.release_details(contract, range.range())?;
                let none = format!("no key releases have been recorded for {contract}");
                history::list(releases, contract, &none, session, context).await
            }
            ReleaseCommand::Follow { contract, following } => {
                history::require_contract(contract, session).await?;
                let releases = session.follow_release_details(contract, following.from).await?;
                history::follow(releases, *following, context).await
            }
        })
        .await
}
