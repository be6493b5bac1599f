//! What follows if members leave, or lose their vote.

use client::{Action, Member, Names, REMOVAL_DAYS, Service};
use itertools::Itertools;
use protocol::JsonFields as _;

use super::{ProposalDetails, Viewer};
use crate::{departing_voters, describe_departure, format_minute, voting::check::has_action};

/// Lists the contracts and rights that the actions would end, and who would hold the recovery shares.
pub async fn consequences(actions: &[Action], viewer: Viewer<'_>) -> client::Result<Vec<String>> {
    let mut lines = Vec::new();
    let removed = has_action(actions, &["remove_member"]);
    for id in departing_voters(actions, viewer.members.iter()) {
        let contracts = viewer.service.contracts_of_member(id).await?;
        lines.extend(describe_departure(viewer.names.of(id), &contracts, removed));
    }
    if let Some(keys) = actions.iter().find_map(|action| action.args.as_ref()?.get("recovery_keys")?.as_array()) {
        let names = keys.iter().filter_map(|key| key.text("member_id")).map(|id| viewer.names.of(id)).join(", ");
        lines.push(format!(
            "recovery shares: {names} will each receive one, and recovery will require the shares of all holders"
        ));
    }
    Ok(lines)
}

/// Describes each pending removal that all other members have voted for in `proposal`.
pub async fn decided_removals(proposal: &str, service: &Service, names: &Names) -> client::Result<Vec<String>> {
    let decided = service.removals().await?;
    let by_this = decided.iter().filter(|(_, removal)| removal.proposal_id == proposal);
    Ok(by_this.map(|(id, removal)| describe_removal(names.of(id), removal.until)).collect())
}

pub fn describe_removal(name: &str, until: i64) -> String {
    format!(
        "all other members have voted to remove {name}. The removal takes effect on {} unless the member signs any request \
         before then",
        format_minute(until)
    )
}

/// Explains that the voting members in `leaving` must agree to their own removal, if the service is strict and the other
/// voting members cannot already decrypt the ledger. Returns `None` if the others can decide after the waiting period.
pub async fn why_removal_needs_own_vote(leaving: &[&str], viewer: Viewer<'_>) -> client::Result<Option<String>> {
    let voters = || viewer.members.iter().filter(|member| member.decides());
    let is_leaving = |member: &&Member| leaving.contains(&member.id.as_str());
    let names: Vec<&str> = voters().filter(is_leaving).map(|member| viewer.names.of(&member.id)).collect();
    // A strict service shows its chain only to authenticated callers, so anybody else reads an ordinary service.
    if names.is_empty() || viewer.me.is_none() {
        return Ok(None);
    }
    let chain = viewer.service.custody().await?.chain;
    let Some(epoch) = chain.current_epoch().filter(|_| chain.is_strict()) else {
        return Ok(None);
    };
    if epoch.is_quorum(|holder| voters().any(|voter| voter.id == holder.member && !is_leaving(&voter))) {
        return Ok(None);
    }
    Ok(Some(format!(
        "This removal needs the vote of {names}. The other voting members do not hold a quorum of the recovery shares, \
         so the service starts no {REMOVAL_DAYS}-day wait for their votes. A member that has lost its key must \
         renew it with its spare key. Otherwise, start a new service",
        names = names.join(", ")
    )))
}

/// Returns all of the above for an open proposal.
pub(super) async fn describe(details: &ProposalDetails, viewer: Viewer<'_>) -> client::Result<Vec<String>> {
    let mut lines = consequences(&details.actions, viewer).await?;
    if has_action(&details.actions, &["remove_member"]) {
        lines.extend(decided_removals(&details.proposal.id, viewer.service, viewer.names).await?);
    }
    let leaving = departing_voters(&details.actions, viewer.members.iter());
    lines.extend(why_removal_needs_own_vote(&leaving, viewer).await?);
    Ok(lines)
}

/// Returns the other active members that could still recover the service, or `None` if `leaving` has no part in that.
pub fn remaining_holders<'a>(leaving: &Member, members: impl Iterator<Item = &'a Member>) -> Option<Vec<&'a Member>> {
    let holds = |member: &Member| member.holds_share() || member.holds_recovery_secret();
    let others = members.filter(|other| other.id != leaving.id && other.is_active() && holds(other));
    holds(leaving).then(|| others.collect())
}
