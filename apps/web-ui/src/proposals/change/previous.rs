//! Compares a proposal with the last unsuccessful proposal on the same subject, such as a policy, deployment, member
//! data or option. Contracts and documents are compared through their draft versions instead.

use client::{Action, Proposal, ProposalState};
use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use tasks::voting::decisions::ProposalDetails;

use super::{ChangeSection, policy_part, proposal_url};
use crate::{
    context::PageContext,
    document_view::{self, TimeLimit},
    error_page::Result,
    proposals,
};

/// Maximum number of recent unsuccessful proposals to search.
const MAX_COMPARED: usize = 10;

const POLICY_ACTION: &str = "set_clean_room_policy";
const UNCOMPARED: [&str; 4] = ["set_contract", "set_member_document", "set_constitution", "assert_service_identity"];

/// The action arguments that identify an action's subject.
const SUBJECT_ARGS: [&str; 9] =
    ["cert", "contractId", "member_id", "user_id", "node_id", "option", "issuer", "invitationId", "name"];

/// Returns a key for matching actions across proposals: the action's name and subject.
fn subject(action: &Action) -> String {
    let named = |name: &&str| action.args.as_ref()?.get(*name).cloned();
    let subject = SUBJECT_ARGS.iter().find_map(named);
    // An action without a subject argument matches only actions with identical arguments.
    let subject = subject.unwrap_or_else(|| json!(action.args));
    format!("{} {subject}", action.name)
}

/// Returns the matching key of each action.
fn subjects(actions: &[&Action]) -> Vec<String> {
    actions.iter().map(|action| subject(action)).collect()
}

/// Returns the actions that are not compared through draft versions. They are sorted by subject, because two proposals
/// may list them in different orders.
fn comparable_actions(actions: &[Action]) -> Vec<&Action> {
    let is_other = |action: &&Action| !UNCOMPARED.contains(&action.name.as_str());
    let mut others: Vec<&Action> = actions.iter().filter(is_other).collect();
    others.sort_by_cached_key(|action| subject(action));
    others
}

/// Returns sections that compare an open proposal with the last unsuccessful proposal on the same subject.
pub(super) async fn parts(
    details: &ProposalDetails,
    visit: &PageContext,
    limit: TimeLimit,
) -> Result<Vec<ChangeSection>> {
    let now = comparable_actions(&details.actions);
    if !details.proposal.is_open() || now.is_empty() {
        return Ok(Vec::new());
    }
    let service = visit.service();
    let mut ended = proposals::latest_first(service).await?;
    ended.retain(|candidate| {
        matches!(
            candidate.state,
            ProposalState::Rejected | ProposalState::Withdrawn | ProposalState::Failed | ProposalState::Dropped
        )
    });
    ended.truncate(MAX_COMPARED);
    let actions = ended.iter().map(|candidate| service.proposal_actions(&candidate.id));
    let actions = join_all(actions.collect::<Vec<_>>()).await;
    let wanted = subjects(&now);
    for (proposal, actions) in ended.iter().zip(actions) {
        let actions = actions?;
        let before = comparable_actions(&actions);
        if subjects(&before) == wanted {
            return Ok(comparison_sections(proposal, &before, &now, limit));
        }
    }
    Ok(Vec::new())
}

fn comparison_sections(
    proposal: &Proposal,
    before: &[&Action],
    now: &[&Action],
    limit: TimeLimit,
) -> Vec<ChangeSection> {
    let state = proposal.state.lowercase_name();
    let link =
        format!("<p class=\"note\"><a href=\"{}\">View the {state} proposal</a></p>", proposal_url(&proposal.id));
    let title = "Compared with the previous proposal";
    if before == now {
        let note = format!("This is identical to the {state} proposal");
        return vec![ChangeSection::new(title, note, askama::filters::Safe(link))];
    }
    let note = format!("Differences from the {state} proposal are highlighted");
    let is_policy = |action: &&Action| action.name == POLICY_ACTION;
    let mut parts = Vec::new();
    for (before, now) in before.iter().zip(now).filter(|(before, now)| before != now) {
        let claims = |action: &Action| -> Map<String, Value> {
            let claims = action.args.as_ref().and_then(|args| args.get("claims")?.as_object());
            claims.cloned().unwrap_or_default()
        };
        let part = policy_part("", claims(before), claims(now)).filter(|_| is_policy(now));
        let part = part.unwrap_or_else(|| {
            let [before, now] = [before, now].map(|action| json!(action.args));
            ChangeSection::new(title, "", document_view::difference(Some(&before), Some(&now), limit).changed)
        });
        parts.push(ChangeSection { title: title.to_owned(), note: note.clone(), ..part });
    }
    if let Some(part) = parts.first_mut() {
        part.body.0 += &link;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(option: &str, status: &str) -> Action {
        Action::new("set_cgs_runtime_options", json!({"option": option, "status": status}))
    }

    fn compared_with(before: &[Action], now: &[Action]) -> Vec<ChangeSection> {
        let proposal = json!({"proposalId": "ab", "proposalState": "Rejected", "proposerId": "m"});
        let proposal: Proposal = serde_json::from_value(proposal).unwrap();
        comparison_sections(&proposal, &comparable_actions(before), &comparable_actions(now), TimeLimit::start())
    }

    #[test]
    fn differences_from_rejected_proposal_are_marked() {
        let parts = compared_with(&[option("a", "enabled")], &[option("a", "disabled")]);
        assert!(parts[0].body.0.contains("<ins>") && parts[0].body.0.contains("/ui/proposals/ab"));
        assert!(parts[0].note.starts_with("Differences from the rejected proposal"));
        let same = compared_with(&[option("a", "enabled")], &[option("a", "enabled")]);
        assert!(same[0].note.ends_with("identical to the rejected proposal"));
        let policy = |debug: bool| {
            let claims = json!({"x-ms-sevsnpvm-is-debuggable": [debug]});
            Action::new(POLICY_ACTION, json!({"contractId": "trial", "type": "add", "claims": claims}))
        };
        let parts = compared_with(&[policy(false)], &[policy(true)]);
        assert!(parts[0].body.0.contains("can see inside"), "{}", parts[0].body.0);
    }

    #[test]
    fn proposals_match_by_action_and_subject() {
        let before = [option("a", "enabled"), option("b", "enabled")];
        let now = [option("b", "disabled"), option("a", "enabled")];
        assert_eq!(subjects(&comparable_actions(&before)), subjects(&comparable_actions(&now)));
        assert_eq!(compared_with(&before, &now).len(), 1);
        assert_ne!(subjects(&comparable_actions(&before[..1])), subjects(&comparable_actions(&now[..1])));
    }
}
