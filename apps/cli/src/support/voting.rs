//! Shared logic for creating proposals and casting ballots.

mod action_summary;
mod changes;
mod proposing;

use std::collections::BTreeSet;

use client::{Action, Ballot, ClientError, sealed_commitment};
use operations::nodes::node_changes;
use serde_json::{Map, Value, json};
use toolkit::{
    error::{CliError, Result, bail},
    members::MemberDirectory,
    output::{one_line, short},
};

use crate::{
    context::{Context, Session},
    support::{
        deployment_check::{self, CheckedDeployment},
        personal_data::CheckedPersonalData,
        service_key, terms,
    },
};
use action_summary::{proposed_terms, truncate_lines};
pub(crate) use changes::{format_changes, format_replacement, note_changes, summarise_changes};
pub(crate) use proposing::{
    ProposalOutcome, ProposeOptions, decided_removals, finish, print_findings, propose, propose_action,
    propose_with_personal_data, submit_planned, warn_of_conflicts,
};

pub(crate) use action_summary::{FormattedTerms, describe_actions, format_all_terms, without_terms};

/// Number of actions that a proposal's one-line summary is guaranteed to mention.
const MAX_SUMMARISED: usize = 2;

/// The vote of a member or approver: yes or no.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct YesOrNo {
    /// Vote yes
    #[arg(long)]
    accept: bool,
    /// Vote no
    #[arg(long)]
    reject: bool,
}

impl YesOrNo {
    pub(crate) fn ballot(&self) -> Ballot {
        if self.is_yes() { Ballot::Accept } else { Ballot::Reject }
    }

    pub(crate) fn is_yes(&self) -> bool {
        self.accept && !self.reject
    }
}

/// The vote of a member, yes or no, with an optional reason.
#[derive(Debug, clap::Args)]
pub(crate) struct Choice {
    #[command(flatten)]
    answer: YesOrNo,
    #[command(flatten)]
    pub(crate) reason: Reason,
}

impl Choice {
    pub(crate) fn new(is_yes: bool, reason: Reason) -> Self {
        let answer = YesOrNo { accept: is_yes, reject: !is_yes };
        Self { answer, reason }
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.answer.ballot()
    }

    pub(crate) fn is_yes(&self) -> bool {
        self.answer.is_yes()
    }
}

/// The reason for a vote, which is signed with the ballot.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Reason {
    /// Reason for your vote, as a single line that anyone can read
    #[arg(long = "reason", value_name = "TEXT")]
    text: Option<String>,
}

/// Summarises the actions being voted on, signs and submits the ballot, and prints the proposal's resulting state.
pub(crate) async fn cast(
    id: &str,
    actions: &[Action],
    ballot: &Ballot,
    reason: &Reason,
    session: &Session,
    context: &Context,
) -> Result {
    if reason.text.is_some() {
        reject_reason_for_sealed_text(actions, session).await?;
    }
    let personal = CheckedPersonalData::fetch(id, actions, session).await?;
    if !context.output.is_json() {
        let people = session.people().await?;
        let request = workflows::request(actions, people.names()).to_string();
        let details = if context.verbose {
            details(id, actions, &people, session, context).await?
        } else {
            essentials(actions, &people, session).await?
        };
        let text = format!("voting on the request to {}\n{details}{}", one_line(&request), personal.text());
        context.note(text.trim_end());
    }
    if !matches!(ballot, Ballot::Reject) {
        personal.require()?;
        print_findings(actions, session, context).await?;
        let deployments = deployment_check::check_proposed_deployments(id, actions, &[], session, context).await?;
        deployments.iter().filter_map(CheckedDeployment::warning).for_each(|warning| context.note(warning));
    }
    submit(id, actions, ballot, reason.text.as_deref(), session, context).await
}

/// Signs and submits a ballot, and prints the proposal's resulting state.
pub(crate) async fn submit(
    id: &str,
    actions: &[Action],
    ballot: &Ballot,
    reason: Option<&str>,
    session: &Session,
    context: &Context,
) -> Result {
    let after = match reason {
        None => session.vote(id, ballot).await,
        Some(reason) => session.vote_with_reason(id, ballot, reason).await,
    };
    let after = after.map_err(CliError::for_object("proposal show", short(id)))?;
    let outcome = ProposalOutcome::from_actions(actions, after, session).await?;
    outcome.show(Map::from_iter([("actions".to_owned(), json!(actions))]), context)?;
    if outcome.proposal.state == "Accepted" {
        service_key::generate_accepted_keys(actions, session, context).await;
    }
    node_changes::wait_if_accepted(&outcome.proposal, actions, session, context.reporter()).await?;
    outcome.check()
}

/// Formats what a voter must see even without `--verbose`: the actions that a one-line summary can omit, and whether
/// a replacement contract resets a budget.
async fn essentials(actions: &[Action], people: &MemberDirectory, session: &Session) -> Result<String> {
    let mut lines = Vec::new();
    if actions.len() > MAX_SUMMARISED {
        let requests = actions.chunks(1).map(|action| workflows::request(action, people.names()));
        lines.extend(requests.map(|request| format!("  - {}\n", one_line(&request.to_string()))));
    }
    for (_, terms) in actions.iter().filter_map(proposed_terms) {
        let budgets = terms::renewed_budgets(terms, session).await?;
        lines.extend(budgets.iter().map(|budget| format!("budget {}\n", one_line(&budget.to_string()))));
    }
    Ok(lines.concat())
}

/// Formats the terms and the signed actions of a proposal, for `--verbose`.
async fn details(
    id: &str,
    actions: &[Action],
    people: &MemberDirectory,
    session: &Session,
    context: &Context,
) -> Result<String> {
    let without_terms: Vec<Action> = actions.iter().map(without_terms).collect();
    let text = describe_actions(&without_terms, session).await?;
    let rest = context.command(&format!("proposal show {}", short(id)));
    let terms = format_all_terms(actions, session, people).await?;
    let terms: String = terms.iter().map(|terms| format!("\n{}", terms.text)).collect();
    Ok(terms + &people.replace_ids_with_names(&truncate_lines(&text, &rest)))
}

/// Rejects a vote reason if the proposal concerns a contract with sealed text, because reasons are public and could
/// reveal that text.
pub(crate) async fn reject_reason_for_sealed_text(actions: &[Action], session: &Session) -> Result {
    let mut contracts = BTreeSet::new();
    for args in actions.iter().filter_map(|action| action.args.as_ref()) {
        let Some(id) = args.get("contractId").and_then(Value::as_str) else {
            continue;
        };
        let proposed = args.get("contract").and_then(|contract| contract.get("data"));
        let is_sealed = match proposed {
            Some(data) => sealed_commitment(data).is_some(),
            None if !contracts.insert(id) => false,
            None => match session.contract(id).await {
                Err(ClientError::Refused { status: 404, .. }) => false,
                contract => sealed_commitment(&contract?.data).is_some(),
            },
        };
        if is_sealed {
            bail!("the reason for a vote is public, so it could reveal the sealed text of {id}. Vote without --reason");
        }
    }
    Ok(())
}
