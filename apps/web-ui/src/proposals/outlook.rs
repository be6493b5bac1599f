//! Explains what will happen to a proposal given the current votes, or how it ended.

use client::{Action, Effect, Member, Names};
use operations::proposals::failure_reason;

use super::details::ProposalDetails;
use crate::{
    context::{PageContext, PartContext},
    proposals,
    text::{escape, list},
};

/// The waiting period before a member is removed by the vote of all the others, under the default constitution
/// (`constitution/removals.js`).
const REMOVAL_DAYS: u8 = 30;

/// How long the vote on a contract without listed parties stays open for invited members (`constitution/resolve.js`).
const INVITED_DAYS: u8 = 7;

/// The viewer of a proposal, and the member details needed to describe it.
#[derive(Clone, Copy)]
pub(crate) struct ProposalViewer<'a> {
    /// The viewer's member ID, or `None` for a user.
    pub(crate) me: Option<&'a str>,
    pub(crate) names: &'a Names,
    pub(crate) members: &'a [Member],
    pub(crate) has_shipped_rules: bool,
}

impl<'a> ProposalViewer<'a> {
    pub(crate) fn new(context: &'a PartContext, has_shipped_rules: bool) -> Self {
        Self { me: context.session.member_id(), names: &context.names, members: &context.members, has_shipped_rules }
    }
}

impl<'a> From<&'a PageContext> for ProposalViewer<'a> {
    fn from(visit: &'a PageContext) -> Self {
        Self::new(visit, visit.has_shipped_rules)
    }
}

/// Returns HTML that explains what a proposal still needs, or how it ended.
pub(crate) fn lead(details: &ProposalDetails, reader: ProposalViewer<'_>) -> String {
    if let Some(failure) = &details.proposal.failure {
        return format!(
            "The proposal was accepted, but it failed and made no changes: {}",
            escape(&failure_reason(failure))
        );
    }
    let effect = match &details.effect {
        None => return proposals::summary(details, reader.names) + ".",
        Some(Err(why)) => return format!("The effect of this proposal could not be determined. {}", escape(why)),
        Some(Ok(effect)) => effect,
    };
    if let Some(failure) = &effect.failure {
        return format!(
            "If this proposal were accepted now, it would fail and make no changes: {}",
            escape(&failure_reason(failure))
        );
    }
    let mine = reader.me.and_then(|me| details.vote_of(me));
    let signed = match mine {
        Some(true) => "You approved this proposal. ",
        Some(false) => "You rejected this proposal. ",
        None => "",
    };
    signed.to_owned() + &outlook(effect, details, reader)
}

/// Returns HTML that explains what will happen given the current votes.
fn outlook(effect: &Effect, details: &ProposalDetails, reader: ProposalViewer<'_>) -> String {
    let me = reader.me;
    let missing = details.missing_voters();
    match (effect.would_be.as_str(), missing.as_deref()) {
        ("Rejected", _) => "With the current votes, the proposal would be rejected.".into(),
        ("Accepted" | "Failed", Some([])) => {
            "All required signatures are in place, so the next vote will decide the proposal.".into()
        }
        ("Accepted" | "Failed", Some([one])) if me == Some(one) => {
            "Everyone else has signed. The proposal takes effect as soon as you sign.".into()
        }
        ("Accepted" | "Failed", Some(missing))
            if reader.has_shipped_rules && removes_missing_voter(details, missing) =>
        {
            describe_removal(details, missing, reader)
        }
        ("Accepted" | "Failed", Some(missing)) => {
            format!("The proposal takes effect as soon as {} signed.", names_with_have(missing, reader))
        }
        ("Accepted" | "Failed", None) => "This service's custom rules determine whose signatures are required.".into(),
        _ => describe_obstacle(details, reader),
    }
}

/// Lists members' names followed by "has" or "have".
fn names_with_have(ids: &[String], reader: ProposalViewer<'_>) -> String {
    let names = list(&proposals::member_names(ids, reader.names, reader.me));
    match ids {
        [one] if reader.me != Some(one) => format!("{names} has"),
        _ => format!("{names} have"),
    }
}

/// Returns whether a proposal removes one of the members whose votes are missing.
fn removes_missing_voter(details: &ProposalDetails, missing: &[String]) -> bool {
    missing.iter().any(|id| is_removed(details, id))
}

fn is_removed(details: &ProposalDetails, id: &str) -> bool {
    let is_removal = |action: &Action| {
        let member = action.args.as_ref().and_then(|args| args.get("member_id"));
        action.name == "remove_member" && member.is_some_and(|member| member == id)
    };
    details.actions.iter().any(is_removal)
}

/// Explains what a removal is waiting for. The removed members' own votes are not required, since they may have lost
/// their keys.
fn describe_removal(details: &ProposalDetails, missing: &[String], reader: ProposalViewer<'_>) -> String {
    let (removed, others): (Vec<String>, Vec<String>) = missing.iter().cloned().partition(|id| is_removed(details, id));
    let own = match removed.as_slice() {
        [one] if reader.me == Some(one) => "Your signature".to_owned(),
        removed => format!("A signature from {}", list(&proposals::member_names(removed, reader.names, reader.me))),
    };
    let when = match others.as_slice() {
        [] => "Everyone else has signed.".to_owned(),
        others => format!("The proposal stays open until {} signed.", names_with_have(others, reader)),
    };
    format!(
        "{when} {own} is not required. Without it, the removal takes effect {REMOVAL_DAYS} days after everyone else \
         has signed."
    )
}

/// Explains why a proposal would not be accepted even if all remaining members approved.
fn describe_obstacle(details: &ProposalDetails, reader: ProposalViewer<'_>) -> String {
    let me = reader.me;
    let against = details.voters().into_iter();
    let (mine, others): (Vec<String>, Vec<String>) = against
        .filter(|voter| voter.is_needed && voter.vote == Some(false))
        .map(|voter| voter.id)
        .partition(|id| me == Some(id));
    if !others.is_empty() {
        let others = names_with_have(&others, reader);
        return format!("{others} rejected this proposal, so it can no longer be accepted. A new proposal is needed.");
    }
    if !mine.is_empty() {
        return "It can no longer be accepted, so a new proposal is needed.".into();
    }
    let invited = reader.members.iter().filter(|member| member.is_counted() && !member.is_active());
    let invited: Vec<String> = invited.map(|member| member.id.clone()).collect();
    if invited.is_empty() {
        return "The rules would not accept this proposal even if everyone else approved it.".into();
    }
    let at_most = if reader.has_shipped_rules { format!(" (for up to {INVITED_DAYS} days)") } else { String::new() };
    format!("The proposal also waits until {} joined the service{at_most}.", names_with_have(&invited, reader))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::proposals::details::tests::details;

    #[test]
    fn removal_waits_only_for_other_members() {
        let actions = json!([{"name": "remove_member", "args": {"member_id": "ada"}}]);
        let details = details(&actions, &json!({"waitingFor": ["ada", "birch"]}), &[]);
        let names = Names::default();
        let said = |me: &str| {
            let reader = ProposalViewer { me: Some(me), names: &names, members: &[], has_shipped_rules: true };
            lead(&details, reader)
        };
        assert!(said("ada").contains("Your signature is not required"), "{}", said("ada"));
        assert!(said("birch").contains("A signature from <bdi>ada</bdi> is not required"), "{}", said("birch"));
    }
}
