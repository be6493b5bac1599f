//! Selects the proposal that a command operates on, so that users rarely need to copy an ID.

use client::{Action, InboxKind, LogFilter, Proposal, summarize_actions};
use tasks::{
    error::{Result, TaskError, bail, did_you_mean},
    members::directory::MemberDirectory,
};

use crate::{
    context::{Context, Session},
    output::{one_line, short},
};

/// Length of the abbreviated IDs that cgs prints. At this length, an attacker cannot choose a name or create a proposal
/// that matches a given ID.
const SHORT_ID_LEN: usize = 12;
const MIN_ID_PREFIX: usize = 4;
/// Action arguments that identify the action's subject.
const SUBJECT_ARGUMENTS: [&str; 7] =
    ["contractId", "documentId", "member_id", "user_id", "invitationId", "issuer", "option"];

/// Selects a proposal.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ProposalSelector {
    /// Proposal ID (at least 4 digits), or the name of the contract, document or member that an open proposal concerns
    /// [default: the only proposal waiting for you]
    #[arg(value_name = "ID")]
    id: Option<String>,
}

/// The proposals that a command chooses from if no ID is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DefaultSelection {
    /// Proposals that await the caller's vote or, if there are none, all open proposals.
    Open,
    /// The caller's own open proposals.
    Mine,
}

struct Candidate {
    proposal: Proposal,
    actions: Vec<Action>,
}

impl ProposalSelector {
    /// Finds the proposal that the arguments select.
    ///
    /// # Errors
    /// Fails if no proposal matches, or if several do. In the latter case, the message lists the full command for each
    /// match.
    pub(super) async fn find(
        &self,
        default: DefaultSelection,
        session: &Session,
        context: &Context,
    ) -> Result<Proposal> {
        let Some(given) = &self.id else {
            return find_default(default, session, context).await;
        };
        let id = given.to_ascii_lowercase();
        let is_id = id.len() >= MIN_ID_PREFIX && id.chars().all(|c| c.is_ascii_hexdigit());
        if is_id && id.len() == 64 {
            return Ok(session.proposal(&id).await?);
        }
        let all = session.proposals().await?;
        let with_id = |proposal: &Proposal| is_id && proposal.id.starts_with(&id);
        if id.len() >= SHORT_ID_LEN
            && let Some(found) = all.iter().find(|proposal| with_id(proposal))
        {
            return Ok(found.clone());
        }
        let (mut found, other): (Vec<_>, Vec<_>) = all.into_iter().partition(with_id);
        let people = session.people().await?;
        let open = candidates(other.into_iter().filter(Proposal::is_open), session).await?;
        let subjects: Vec<String> = open.iter().flat_map(|candidate| candidate.subjects(&people)).collect();
        let named = open.into_iter().filter(|candidate| candidate.subjects(&people).iter().any(|name| name == given));
        found.extend(named.map(|candidate| candidate.proposal));
        if found.is_empty()
            && default == DefaultSelection::Open
            && let Some(latest) = latest_for_contract(given, session).await?
        {
            return Ok(latest);
        }
        if found.is_empty() {
            let given = one_line(given);
            let digits = if is_id { "" } else { " (an ID must have at least 4 hex digits)" };
            let question = did_you_mean(&given, subjects.iter().map(String::as_str));
            bail!("no open proposal matches {given:?}{digits}. Run `cgs proposal list` to see all proposals{question}");
        }
        choose(found, &format!("{:?} matches", one_line(given)), Some(given), session, context).await
    }
}

/// Finds the proposal to use when no ID was given, which must be the only candidate.
async fn find_default(default: DefaultSelection, session: &Session, context: &Context) -> Result<Proposal> {
    let mut open = session.open_proposals().await?;
    let (none, why) = if default == DefaultSelection::Mine {
        open.retain(|proposal| Some(proposal.proposer_id.as_str()) == session.me());
        ("you have no open proposals", "you can withdraw")
    } else {
        let inbox = if session.me().is_some() { session.inbox().await?.items } else { Vec::new() };
        let awaits =
            |proposal: &Proposal| inbox.iter().any(|item| item.kind == InboxKind::Proposal && item.id == proposal.id);
        if open.iter().any(awaits) {
            open.retain(awaits);
            ("no proposals are waiting for your vote", "your vote is needed on")
        } else {
            ("there are no open proposals", "there are")
        }
    };
    if open.is_empty() {
        bail!("{none}. Run `cgs proposal list` to see all proposals");
    }
    choose(open, why, None, session, context).await
}

/// Returns the only proposal in `found`, or an error that lists the command for each candidate.
async fn choose(
    mut found: Vec<Proposal>,
    why: &str,
    given: Option<&str>,
    session: &Session,
    context: &Context,
) -> Result<Proposal> {
    if found.len() == 1
        && let Some(only) = found.pop()
    {
        return Ok(only);
    }
    let people = session.people().await?;
    let mut text = format!("{why} {} proposals. Choose one:", found.len());
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    for Candidate { proposal, actions } in candidates(found.into_iter(), session).await? {
        let command = context.follow_up().repeat(&with_id(arguments.clone(), given, short(&proposal.id)));
        let summary = summarize_actions(&actions);
        let by = people.name(&proposal.proposer_id);
        text += &format!("\n  {command}\n      {}, by {}", one_line(&summary), one_line(by));
    }
    Err(TaskError::Ambiguous(text))
}

/// Returns the most recent proposal concerning a contract. If no open proposal concerns the contract, this proposal has
/// already been decided.
async fn latest_for_contract(contract: &str, session: &Session) -> Result<Option<Proposal>> {
    let Ok(mut log) = session.log(&LogFilter::of_contract(contract)) else {
        return Ok(None);
    };
    // Not every caller can read the activity log.
    let Ok(Some(entries)) = log.next().await else {
        return Ok(None);
    };
    match entries.into_iter().find_map(|entry| entry.proposal) {
        Some(id) => Ok(Some(session.proposal(&id).await?)),
        None => Ok(None),
    }
}

async fn candidates(proposals: impl Iterator<Item = Proposal>, session: &Session) -> Result<Vec<Candidate>> {
    let mut candidates = Vec::new();
    for proposal in proposals {
        let actions = session.proposal_actions(&proposal.id).await?;
        candidates.push(Candidate { proposal, actions });
    }
    Ok(candidates)
}

impl Candidate {
    /// Returns the IDs and names of the contracts, documents, members and other objects that the proposal concerns.
    fn subjects(&self, people: &MemberDirectory) -> Vec<String> {
        let mut subjects = Vec::new();
        for args in self.actions.iter().filter_map(|action| action.args.as_ref()) {
            let text = |name: &str| args.get(name)?.as_str();
            let new_member = args.pointer("/member_data/identifier").and_then(|name| name.as_str());
            let member = text("member_id").map(|id| people.name(id));
            subjects.extend(
                SUBJECT_ARGUMENTS.into_iter().filter_map(text).chain(new_member).chain(member).map(str::to_owned),
            );
        }
        subjects
    }
}

/// Rewrites a command's arguments to select the proposal `id`. The ID replaces `given` after the `proposal` subcommand,
/// or is appended.
fn with_id(mut arguments: Vec<String>, given: Option<&str>, id: &str) -> Vec<String> {
    let noun = arguments.iter().position(|word| word == "proposal").unwrap_or_default();
    let name = arguments.iter_mut().skip(noun + 1).find(|word| Some(word.as_str()) == given);
    match name {
        Some(name) => id.clone_into(name),
        None => arguments.push(id.to_owned()),
    }
    arguments
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::people;

    #[test]
    fn suggested_command_includes_proposal_id() {
        let command = |typed: &str, given| {
            let words = typed.split(' ').map(str::to_owned).collect();
            with_id(words, given, "4f2a91c07d55").join(" ")
        };
        assert_eq!(command("proposal show --details", None), "proposal show --details 4f2a91c07d55");
        assert_eq!(
            command("--profile trial proposal show trial --profile-dir trial", Some("trial")),
            "--profile trial proposal show 4f2a91c07d55 --profile-dir trial"
        );
    }

    #[test]
    fn proposal_is_found_by_subject_name() {
        let is_about = |args, name: &str| {
            let proposal = json!({"proposalId": "ab", "proposalState": "Open", "proposerId": "m"});
            let proposal = serde_json::from_value(proposal).unwrap();
            let candidate = Candidate { proposal, actions: vec![Action::new("x", args)] };
            candidate.subjects(&people()).iter().any(|subject| subject == name)
        };
        assert!(is_about(json!({"contractId": "trial"}), "trial"));
        assert!(!is_about(json!({"contractId": "trial"}), "tria"));
        assert!(is_about(json!({"documentId": "terms", "document": {}}), "terms"));
        assert!(is_about(json!({"member_id": "aaaa1111"}), "ada"));
        assert!(is_about(json!({"cert": "PEM", "member_data": {"identifier": "cedar"}}), "cedar"));
        assert!(!is_about(json!({}), ""));
    }
}
