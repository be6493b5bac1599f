//! Shows a proposal: its votes, its description, and whatever else its actions contain.

use client::{Action, Ballot, Effect, PersonalValue, Proposal, Write, sealed_commitment};
use serde::Serialize;
use serde_json::Value;
use tasks::{
    error::{Result, TaskError},
    format_minute,
    voting::{
        decisions::{OwnFiles, failure_reason},
        description::recovery_shares,
    },
};

use crate::{
    context::{Context, Session},
    output::{Table, one_line, short},
    support::{
        gate, review,
        voting::{self, LoadedProposal},
    },
};

/// The JSON form of a proposal.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownProposal<'a> {
    proposal: &'a Proposal,
    actions: &'a [Action],
    votes: &'a [ShownVote<'a>],
    /// The personal data values whose digests appear in the actions.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    personal_data: &'a [PersonalValue],
    /// The previewed effect, if the proposal is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    effect: Option<&'a Effect>,
    /// The reason why the effect is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    effect_unknown: Option<&'a String>,
    /// The contracts and rights that would end for the members that the proposal removes.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    leaving: &'a [String],
    /// The recovery shares that new members would receive.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    shares: Vec<String>,
    /// The deployments that the proposal would create.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deployments: Vec<Value>,
}

/// An active member's vote. `vote` is `None` if the member has not voted.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownVote<'a> {
    member_id: &'a str,
    vote: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
}

pub(crate) async fn run(proposal: &Proposal, has_details: bool, session: &Session, context: &Context) -> Result {
    let loaded = LoadedProposal::load(&proposal.id, OwnFiles::default(), session).await?;
    describe(&loaded, has_details, session, context).await?;
    if proposal.is_open() && !context.output.is_json() {
        let review = context.command(&format!("review {}", short(&proposal.id)));
        context.show(&(), || format!("\nvote: {review}"))?;
    }
    loaded.decision.check_failure.map_or(Ok(()), |why| Err(TaskError::Usage(why)))
}

/// Prints everything about a proposal, and records that the user has read it.
pub(crate) async fn describe(
    loaded: &LoadedProposal,
    has_details: bool,
    session: &Session,
    context: &Context,
) -> Result {
    let details = &loaded.decision.details;
    let proposal = &details.proposal;
    let mut votes = Vec::new();
    for member in loaded.people.iter().filter(|member| member.is_active()) {
        let ballot = details.ballot(&member.id);
        votes.push(ShownVote {
            member_id: &member.id,
            vote: vote(session, proposal, &member.id).await?,
            time: ballot.and_then(|ballot| ballot.time),
            reason: ballot.and_then(|ballot| ballot.reason.as_deref()),
        });
    }
    let shown = ShownProposal {
        proposal,
        actions: &details.actions,
        votes: &votes,
        personal_data: &details.personal,
        effect: details.known_effect(),
        effect_unknown: details.effect.as_ref().and_then(|effect| effect.as_ref().err()),
        leaving: &loaded.decision.departures,
        shares: if proposal.is_open() { recovery_shares(&details.actions) } else { Vec::new() },
        deployments: loaded.deployments().map(|checked| checked.value()).collect(),
    };
    context.show(&shown, || {
        let actions: String = details
            .actions
            .iter()
            .map(|action| {
                let is_whole = has_details || !proposal.is_open() && action.name == "set_constitution";
                format_action(action, details.writes(), is_whole)
            })
            .collect();
        let outlook = loaded.outlook.as_ref().map(|outlook| format!("\n{}\n", one_line(&outlook.to_string())));
        let omission = if has_details { "" } else { " (--details also repeats what is shown above)" };
        format!(
            "{}{}\nSigned actions, as reported by the service{omission}:\n{}{}",
            head(loaded, &votes),
            loaded.text(|_| true, session, context),
            loaded.people.replace_ids_with_names(&actions),
            outlook.unwrap_or_default()
        )
    })?;
    if context.output.is_json() && proposal.is_open() {
        voting::note_changes(&details.actions, Some(&proposal.id), session, context).await?;
    }
    loaded.warn(context);
    if proposal.is_open() {
        match session.ballot_risks(&details.actions).await {
            Ok(risks) => gate::warn(&risks, context),
            Err(why) => context.note(format!("warning: could not check who could then decrypt your secrets: {why}")),
        }
    }
    review::record_proposal(&details.actions, session, context)
}

async fn vote(session: &Session, proposal: &Proposal, member: &str) -> Result<Option<String>> {
    if let Some(decided) = proposal.final_votes.as_ref().and_then(|votes| votes.get(member)) {
        return Ok(Some(if *decided { "yes" } else { "no" }.to_owned()));
    }
    let ballot = session.ballot(&proposal.id, member).await?;
    Ok(ballot.map(|ballot| match ballot {
        Ballot::Accept => "yes".to_owned(),
        Ballot::Reject => "no".to_owned(),
        Ballot::Script(script) => format!("script: {script}"),
    }))
}

fn head(LoadedProposal { decision, people, .. }: &LoadedProposal, votes: &[ShownVote<'_>]) -> Table {
    let details = &decision.details;
    let at = |time: Option<i64>| time.map(|time| format!(", {}", format_minute(time))).unwrap_or_default();
    let mut head = Table::pairs();
    head.pair("proposal", &details.proposal.id);
    head.pair("by", format!("{}{}", people.name(&details.proposal.proposer_id), at(details.created_at())));
    head.pair("state", format!("{}{}", details.proposal.state, at(details.decided_at())));
    if let Some(failure) = &details.proposal.failure {
        head.pair("failure", failure_reason(failure));
    }
    let missing = details.missing_voters().unwrap_or_default();
    for one in votes.iter().filter(|vote| vote.vote.is_some() || missing.iter().any(|id| id == vote.member_id)) {
        let reason = one.reason.map(|reason| format!("\nreason: {}", one_line(reason))).unwrap_or_default();
        let vote = one.vote.as_deref().unwrap_or("has not voted");
        head.pair(people.name(one.member_id), format!("{vote}{}{reason}", at(one.time)));
    }
    head
}

/// Formats an action. Unless `is_whole`, it omits the texts, terms and keys that the sections have shown.
fn format_action(action: &Action, writes: &[Write], is_whole: bool) -> String {
    let mut arguments = action.args.clone().unwrap_or_default();
    let (place, shown): (&str, &[&str]) = match action.name.as_str() {
        "set_contract" => ("/contract", &["data", "terms", "id", "state", "version", "proposalId"]),
        "set_member_document" => ("/document", &["data"]),
        "set_constitution" => ("", &["constitution"]),
        _ => ("", &[]),
    };
    if let Some(fields) = arguments.pointer_mut(place).and_then(Value::as_object_mut).filter(|_| !is_whole) {
        fields.retain(|name, value| !shown.contains(&name.as_str()) || sealed_commitment(value).is_some());
        let is_written = |value: &Value| writes.iter().any(|write| write.after.as_ref() == Some(value));
        fields.retain(|_, value| !(action.name == "set_member" && value.is_string() && is_written(value)));
    }
    let arguments = if arguments.is_null() { String::new() } else { text_diff::lines(&arguments) };
    format!("\n{} {arguments}\n", one_line(&action.name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn action_keeps_every_argument_that_no_section_shows() {
        let shown = |name: &str, arguments: Value| format_action(&Action::new(name, arguments), &[], false);
        let contract =
            shown("set_contract", json!({"contractId": "c", "contract": {"data": "text", "new": 2, "terms": {}}}));
        assert!(contract.contains("\"new\": 2") && !contract.contains("text"), "{contract}");
        let rules = shown("set_constitution", json!({"constitution": "export a", "reason": "hidden"}));
        assert!(rules.contains("\"reason\": \"hidden\"") && !rules.contains("export"), "{rules}");
        assert_eq!(
            shown("set_x", json!({"constitution": "a\nb\n"})),
            "\nset_x {\n  \"constitution\": |\n    | a\n    | b\n}\n"
        );
        assert_eq!(format_action(&Action { name: "trigger\nx".into(), args: None }, &[], false), "\ntrigger\\nx \n");
    }
}
