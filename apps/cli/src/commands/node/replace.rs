//! `cgs node replace`.

use client::Proposal;
use hosting::nodes::{
    handover,
    replace::{Newcomer, Replacement, ReplacementRequest},
};
use serde_json::json;
use tasks::error::Result;

use crate::{
    context::{Context, Session},
    output::short,
    support::voting::ProposalOutcome,
};

/// Replace a node, or hand the service over to a new program
///
/// Start the new node on any machine, with the cgs version you want and its own join configuration. If
/// the old node does not respond, one proposal trusts the new node and removes the old one. With a
/// bound key that tolerates no flaw, a majority can usually accept it. A running node is removed by a
/// second proposal, once the new node has the ledger. It then hands over its role and stops
/// automatically.
///
/// The command shows each step and any votes that are still needed. If you interrupt it with Ctrl-C,
/// run it again to continue. Do the same if it exits with code 6, which means that a node made no
/// progress for 30 seconds.
///
/// On SEV-SNP, the members must approve a new launch measurement before the new node can join. Use
/// --measurement to propose it. If no trusted node still uses the old node's measurement or host data,
/// the final step removes those values from the join policy.
///
/// A bound service key never leaves its program, so a node with another program waits as a
/// successor. Every voting member then runs this command, which checks the successor against the
/// profile and signs its new key. The successor replaces all nodes after a short outage, and has a new
/// service certificate. `cgs review` does this too, and also updates the join policy and admits the
/// other waiting nodes.
///
///   cgs node replace 9b1c04                         # use the pending node, or wait for one
///   cgs node replace 9b1c04 --with 77aa01
///   cgs node replace 9b1c04 --measurement 5e1f...   # upgrade a node on SEV-SNP
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(super) struct NodeReplaceArgs {
    /// The old node's ID, ID prefix or address
    id: String,
    /// The new node's ID, ID prefix or address [default: the pending node, or the next node to join]
    #[arg(long, value_name = "ID")]
    with: Option<String>,
    /// First propose allowing this launch measurement for the new node's software
    #[arg(long, value_name = "HEX", value_parser = parse_measurement)]
    measurement: Option<String>,
}

pub(super) async fn run(args: &NodeReplaceArgs, context: &Context) -> Result {
    let request =
        ReplacementRequest { old: &args.id, new: args.with.as_deref(), measurement: args.measurement.as_deref() };
    if let Some(new) = request.new
        && let Some(node) = context.online(async |session| handover::completed(session, request.old, new).await).await?
    {
        return context.show(&json!({ "replaced": null, "by": node, "handover": true }), || {
            format!("node {} has already taken over the service", short(&node))
        });
    }
    let (old, new) = context.online(async |session| replacement(session, context)?.add(request).await).await?;
    let new = match new {
        Newcomer::Joined(new) => new,
        Newcomer::Successor(successor) => {
            handover::approve_and_follow(&successor, &context.active_profile()?).await?;
            let node = &successor.offer.key.origin.node;
            let value = json!({ "replaced": old.id, "by": node, "handover": true });
            return context.show(&value, || handover::completion(node, &context.command("service backup DIRECTORY")));
        }
    };
    // Open a new connection before removing the old node. The profile now includes the new node's address, which is
    // needed if the old node was the only one.
    context
        .online(async |session| {
            replacement(session, context)?.remove(&old).await?;
            let value = json!({ "replaced": old.id, "by": new });
            context.show(&value, || {
                let new = new.as_deref().map_or("another node".into(), |new| format!("node {}", short(new)));
                format!(
                    "{new} has replaced {}, which stops automatically if it is still running. Once it has stopped, you \
                     can delete its directories. If you started the new node in the same directories, delete only \
                     the ones ending in .earlier",
                    short(&old.id)
                )
            })
        })
        .await
}

fn replacement<'a>(
    session: &'a Session,
    context: &'a Context,
) -> Result<Replacement<'a, impl AsyncFn(Proposal) -> Result<String>>> {
    let profile = context.active_profile_named(session.profile.clone())?;
    let describe = async move |proposal: Proposal| Ok(ProposalOutcome::fetch(session, proposal).await?.text(context));
    Ok(Replacement::new(session, profile, describe))
}

/// Parses a 48-byte SEV-SNP launch measurement from hex.
fn parse_measurement(text: &str) -> Result<String, String> {
    let is_valid = text.len() == 96 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    if is_valid { Ok(text.to_ascii_lowercase()) } else { Err("a launch measurement must be 96 hex digits".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn launch_measurement_must_be_48_bytes() {
        assert_eq!(parse_measurement(&"aB".repeat(48)), Ok("ab".repeat(48)));
        for bad in ["", "ab", &"xy".repeat(48), &"ab".repeat(49)] {
            assert!(parse_measurement(bad).is_err(), "{bad}");
        }
    }
}
