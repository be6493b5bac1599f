//! Proposals and ballots, as all commands make them.

mod proposing;

use std::collections::BTreeSet;

use client::{Action, Ballot, ClientError, sealed_commitment};
use protocol::terms::Terms;
use serde_json::{Map, Value, json};
use workflows::Phrase;

use crate::{
    commands::deployment::{self, Judged},
    context::{Context, Session},
    error::{CliError, Result, bail},
    output::{Table, one_line, short},
    support::{files, members::People, personal_data::CheckedPersonalData, review::Text, service_key, terms},
};
pub(crate) use proposing::{
    Outcome, Proposing, decided_removals, find_open, make, not_recorded, print_findings, propose, propose_action,
    propose_person, reason, warn_of_conflicts,
};

/// Most lines of the actions that are repeated before a vote.
const MAX_LINES: usize = 60;

/// The number of actions that the one-line summary of a proposal always names.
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
    /// The ballot for this answer.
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
    pub(crate) fn ballot(&self) -> Ballot {
        self.answer.ballot()
    }

    pub(crate) fn is_yes(&self) -> bool {
        self.answer.is_yes()
    }
}

/// The reason for a vote, which is signed with the ballot.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Reason {
    /// Reason for your vote, as a single line that anyone can read
    #[arg(long = "reason", value_name = "TEXT")]
    text: Option<String>,
}

/// Summarises the actions that a ballot decides on, signs and sends the ballot, and prints the resulting state of
/// the proposal.
pub(crate) async fn cast(
    id: &str,
    actions: &[Action],
    ballot: &Ballot,
    reason: &Reason,
    session: &Session,
    context: &Context,
) -> Result {
    if reason.text.is_some() {
        refuse_for_sealed_text(actions, session).await?;
    }
    let personal = CheckedPersonalData::of(id, actions, session).await?;
    let mut known_people = None;
    if !context.output.is_json() {
        let people = People::new(session.members().await?);
        let request = workflows::request(actions, people.names()).to_string();
        let details = if context.verbose {
            details(id, actions, &people, session, context).await?
        } else {
            essentials(actions, &people, session).await?
        };
        let text = format!(
            "voting on the request to {}\n{details}{}",
            one_line(&request),
            personal.text()
        );
        context.note(text.trim_end());
        known_people = Some(people);
    }
    if !matches!(ballot, Ballot::Reject) {
        personal.require()?;
        print_findings(actions, session, context).await?;
        let deployments = deployment::of_proposal(id, actions, session, context).await?;
        deployments
            .iter()
            .filter_map(Judged::warning)
            .for_each(|warning| context.note(warning));
    }
    let after = match &reason.text {
        None => session.vote(id, ballot).await,
        Some(reason) => session.vote_with_reason(id, ballot, reason).await,
    };
    let after = after.map_err(CliError::about("proposal show", short(id)))?;
    let outcome = Outcome::about(actions, known_people, after, session).await?;
    outcome.show(Map::from_iter([("actions".to_owned(), json!(actions))]), context)?;
    if outcome.proposal.state == "Accepted" {
        service_key::make_accepted(actions, session, context).await;
    }
    outcome.check()
}

/// Formats what a voter must see even without `--verbose`: the actions that a one-line summary can omit, and whether
/// a replacement contract resets a budget.
async fn essentials(actions: &[Action], people: &People, session: &Session) -> Result<String> {
    let mut lines = Vec::new();
    if actions.len() > MAX_SUMMARISED {
        let requests = actions
            .chunks(1)
            .map(|action| workflows::request(action, people.names()));
        lines.extend(requests.map(|request| format!("  - {}\n", one_line(&request.to_string()))));
    }
    for (_, terms) in actions.iter().filter_map(proposed_terms) {
        let budgets = terms::renewed_budgets(terms, session).await?;
        lines.extend(
            budgets
                .iter()
                .map(|budget| format!("budget {}\n", one_line(&budget.to_string()))),
        );
    }
    Ok(lines.concat())
}

/// Formats the terms and the signed actions of a proposal, for `--verbose`.
async fn details(
    id: &str,
    actions: &[Action],
    people: &People,
    session: &Session,
    context: &Context,
) -> Result<String> {
    let without_terms: Vec<Action> = actions.iter().map(without_terms).collect();
    let text = describe_actions(&without_terms, session).await?;
    let rest = context.command(&format!("proposal show {}", short(id)));
    let terms = all_terms_in_words(actions, session, people).await?;
    let terms: String = terms.iter().map(|terms| format!("\n{}", terms.text)).collect();
    Ok(terms + &people.in_text(&beginning(&text, &rest)))
}

/// Returns an error if a proposal is about a contract whose text only its parties read: everybody can read the reason.
async fn refuse_for_sealed_text(actions: &[Action], session: &Session) -> Result {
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

// Actions in words.

/// The terms of a proposed contract, as sentences.
pub(crate) struct WrittenTerms {
    pub(crate) contract: String,
    /// The contract that ends with its acceptance.
    pub(crate) replaces: Option<String>,
    pub(crate) text: String,
}

/// Writes the terms of all proposed contracts in words.
pub(crate) async fn all_terms_in_words(
    actions: &[Action],
    session: &Session,
    people: &People,
) -> Result<Vec<WrittenTerms>> {
    let mut all = Vec::new();
    for action in actions {
        let renewed = match proposed_terms(action) {
            Some((_, terms)) => terms::renewed_budgets(terms, session).await?,
            None => Vec::new(),
        };
        all.extend(terms_in_words(action, &renewed, people));
    }
    Ok(all)
}

/// Returns the id and the terms of a proposed contract; `None` for another action, and without terms.
fn proposed_terms(action: &Action) -> Option<(&str, &Value)> {
    let contract = Text::of(action)?;
    Some((contract.id, contract.terms?))
}

/// Writes the terms of a proposed contract in words. `renewed` says which of its budgets go on.
fn terms_in_words(action: &Action, renewed: &[Phrase], people: &People) -> Option<WrittenTerms> {
    let (contract, terms) = proposed_terms(action)?;
    let mut table = Table::pairs();
    terms::describe(&mut table, terms, None, people);
    for budget in renewed {
        table.pair("budget", budget);
    }
    let text = format!(
        "The service will enforce these terms for {}:\n{table}",
        one_line(contract)
    );
    let replaces = Terms::from_json_lossy(terms).replaces;
    Some(WrittenTerms {
        contract: contract.to_owned(),
        replaces,
        text,
    })
}

/// Returns the proposal of a contract without the terms, which [`all_terms_in_words`] has, and without the fields of its draft.
pub(crate) fn without_terms(action: &Action) -> Action {
    let mut action = action.clone();
    let is_contract = action.name == "set_contract";
    let contract = action
        .args
        .as_mut()
        .filter(|_| is_contract)
        .and_then(|args| args.get_mut("contract"));
    if let Some(contract) = contract.filter(|contract| terms::of_contract(contract).is_some())
        && let Some(fields) = contract.as_object_mut()
    {
        fields.retain(|name, _| !matches!(name.as_str(), "terms" | "id" | "state" | "version" | "proposalId"));
    }
    action
}

/// Formats all actions. A new constitution is shown as its difference from the current one.
pub(crate) async fn describe_actions(actions: &[Action], session: &Session) -> Result<String> {
    let replaces = actions.iter().any(|action| constitution_in(action).is_some());
    let present = if replaces {
        Some(session.constitution().await?)
    } else {
        None
    };
    Ok(actions
        .iter()
        .map(|action| describe_action(action, present.as_deref()))
        .collect())
}

/// The first lines of a text, and the command that shows the rest.
fn beginning(text: &str, command: &str) -> String {
    let more = text.lines().count().saturating_sub(MAX_LINES);
    if more == 0 {
        return text.to_owned();
    }
    let first: Vec<&str> = text.lines().take(MAX_LINES).collect();
    format!("{}\n({more} more lines: {command})\n", first.join("\n"))
}

fn constitution_in(action: &Action) -> Option<&str> {
    action
        .args
        .as_ref()
        .filter(|_| action.name == "set_constitution")?
        .get("constitution")?
        .as_str()
}

fn describe_action(action: &Action, present: Option<&str>) -> String {
    let name = one_line(&action.name);
    let (Some(new), Some(present)) = (constitution_in(action), present) else {
        return format!(
            "\n{name} {}\n",
            action.args.as_ref().map(text_diff::lines).unwrap_or_default()
        );
    };
    let mut rest = action.args.clone().unwrap_or_default();
    if let Some(members) = rest.as_object_mut() {
        members.remove("constitution");
    }
    let rest = if rest.as_object().is_some_and(|rest| !rest.is_empty()) {
        text_diff::lines(&rest) + "\n"
    } else {
        String::new()
    };
    let difference = match text_diff::texts("the current constitution", "the proposed constitution", present, new) {
        same if same.is_empty() => "identical to the current constitution\n".to_owned(),
        difference => difference,
    };
    format!("\n{name}, SHA-256 {}\n{rest}{difference}", files::digest(new))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::support::files;

    #[test]
    fn a_new_constitution_is_shown_as_a_difference() {
        let replace = |text: &str| Action::new("set_constitution", json!({ "constitution": text }));
        let present = "export a\nexport b\n";
        let shown = describe_action(&replace("export a\nexport c\n"), Some(present));
        assert!(shown.contains("\n export a\n-export b\n+export c\n"), "{shown}");
        assert!(shown.contains(&files::digest("export a\nexport c\n")), "{shown}");
        assert!(describe_action(&replace(present), Some(present)).contains("identical to the current constitution"));
        let more = Action::new("set_constitution", json!({ "constitution": "x", "reason": "hidden" }));
        assert!(
            describe_action(&more, Some(present)).contains("\"reason\": \"hidden\""),
            "nothing signed is left out"
        );
    }

    #[test]
    fn other_actions_are_shown_with_their_arguments() {
        let action = Action::new("set_x", json!({ "constitution": "a\nb\n" }));
        assert_eq!(
            describe_action(&action, Some("p")),
            "\nset_x {\n  \"constitution\": |\n    | a\n    | b\n}\n"
        );
        assert_eq!(
            describe_action(
                &Action {
                    name: "trigger\nx".into(),
                    args: None
                },
                None
            ),
            "\ntrigger\\nx \n"
        );
    }

    #[test]
    fn terms_are_words_and_the_rest_is_kept() {
        let contract = json!({"id": "c", "state": "Draft", "data": 1, "new": 2, "terms": {"parties": ["aaaa1111"], "replaces": "b"}});
        let action = Action::new("set_contract", json!({"contractId": "c", "contract": contract}));
        let words = terms_in_words(&action, &[], &crate::support::members::tests::people()).unwrap();
        assert!(
            words
                .text
                .starts_with("The service will enforce these terms for c:\nparties:")
                && words.text.contains("ada (only the parties vote")
        );
        assert_eq!((words.contract.as_str(), words.replaces.as_deref()), ("c", Some("b")));
        assert_eq!(
            without_terms(&action).args.unwrap()["contract"],
            json!({"data": 1, "new": 2})
        );
        let plain = Action::new(
            "set_contract",
            json!({"contractId": "c", "contract": {"id": "c", "data": 1}}),
        );
        assert!(terms_in_words(&plain, &[], &crate::support::members::tests::people()).is_none());
        assert_eq!(without_terms(&plain), plain);
    }

    #[test]
    fn long_texts_are_truncated() {
        assert_eq!(beginning("a\nb\n", "cgs x"), "a\nb\n");
        let long = beginning(&"line\n".repeat(MAX_LINES + 2), "cgs proposal show 4f2a");
        assert_eq!(long.lines().count(), MAX_LINES + 1);
        assert!(long.ends_with("(2 more lines: cgs proposal show 4f2a)\n"), "{long}");
    }
}
