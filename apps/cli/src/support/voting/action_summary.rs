//! Describes proposal actions in plain language.

use client::Action;
use protocol::terms::Terms;
use serde_json::Value;
use toolkit::{
    error::Result,
    members::MemberDirectory,
    output::{Table, one_line},
};
use workflows::{Phrase, TextKind, purpose::StatedPurpose};

use crate::{
    context::Session,
    support::{review::ReviewText, terms},
};

/// Maximum number of lines of a proposal's actions to show before a vote.
const MAX_LINES: usize = 60;

pub(crate) struct FormattedTerms {
    pub(crate) contract: String,
    /// The contract that the proposed contract replaces, and which ends when the proposal is accepted.
    pub(crate) replaces: Option<String>,
    pub(crate) text: String,
}

pub(crate) async fn format_all_terms(
    actions: &[Action],
    session: &Session,
    people: &MemberDirectory,
) -> Result<Vec<FormattedTerms>> {
    let mut all = Vec::new();
    for action in actions {
        let renewed = match proposed_terms(action) {
            Some((_, terms)) => terms::renewed_budgets(terms, session).await?,
            None => Vec::new(),
        };
        let Some(mut terms) = format_terms(action, &renewed, people) else {
            continue;
        };
        if let Some(purpose) = proposed_purpose(action, session).await?.known() {
            let line = format!("{} is for {}.\n", one_line(&terms.contract), purpose.meaning());
            terms.text.insert_str(0, &line);
        }
        all.push(terms);
    }
    Ok(all)
}

/// Returns the ID and terms of the contract that an action proposes. Returns `None` for other actions and for contracts
/// without terms.
pub(super) fn proposed_terms(action: &Action) -> Option<(&str, &Value)> {
    let contract = ReviewText::from_action(action)?;
    Some((contract.id, contract.terms?))
}

/// Returns the purpose of the contract that an action proposes.
pub(super) async fn proposed_purpose(action: &Action, session: &Session) -> Result<StatedPurpose> {
    match ReviewText::from_action(action) {
        Some(contract) => Ok(StatedPurpose::read(session, contract.id, contract.data).await?),
        None => Ok(StatedPurpose::Readable(None)),
    }
}

/// Formats a proposed contract's terms. `renewed` describes which budgets carry over from the contract that it
/// replaces.
fn format_terms(action: &Action, renewed: &[Phrase], people: &MemberDirectory) -> Option<FormattedTerms> {
    let (contract, terms) = proposed_terms(action)?;
    let mut table = Table::pairs();
    terms::describe(&mut table, terms, None, people);
    for budget in renewed {
        table.pair("budget", budget);
    }
    let text = format!("The service will enforce these terms for {}:\n{table}", one_line(contract));
    let replaces = Terms::from_json_lossy(terms).replaces;
    Some(FormattedTerms { contract: contract.to_owned(), replaces, text })
}

/// Strips the terms, purpose and draft metadata from a `set_contract` action for display. [`format_all_terms`] formats
/// the terms and purpose separately.
pub(crate) fn without_terms(action: &Action) -> Action {
    let mut action = action.clone();
    let is_contract = action.name == "set_contract";
    let contract = action.args.as_mut().filter(|_| is_contract).and_then(|args| args.get_mut("contract"));
    if let Some(contract) = contract.filter(|contract| terms::from_contract(contract).is_some())
        && let Some(fields) = contract.as_object_mut()
    {
        fields.retain(|name, _| !matches!(name.as_str(), "terms" | "id" | "state" | "version" | "proposalId"));
        if let Some(data) = fields.get_mut("data") {
            TextKind::Contract.take_purpose(data);
        }
    }
    action
}

/// Formats all actions. A new constitution is shown as a diff against the current constitution.
pub(crate) async fn describe_actions(actions: &[Action], session: &Session) -> Result<String> {
    let replaces = actions.iter().any(|action| constitution_in(action).is_some());
    let present = if replaces { Some(session.constitution().await?) } else { None };
    Ok(actions.iter().map(|action| describe_action(action, present.as_deref())).collect())
}

/// Truncates `text` to `MAX_LINES` lines, and appends the command that shows the rest.
pub(super) fn truncate_lines(text: &str, command: &str) -> String {
    let more = text.lines().count().saturating_sub(MAX_LINES);
    if more == 0 {
        return text.to_owned();
    }
    let first: Vec<&str> = text.lines().take(MAX_LINES).collect();
    format!("{}\n({more} more lines: {command})\n", first.join("\n"))
}

fn constitution_in(action: &Action) -> Option<&str> {
    action.args.as_ref().filter(|_| action.name == "set_constitution")?.get("constitution")?.as_str()
}

fn describe_action(action: &Action, present: Option<&str>) -> String {
    let name = one_line(&action.name);
    let (Some(new), Some(present)) = (constitution_in(action), present) else {
        return format!("\n{name} {}\n", action.args.as_ref().map(text_diff::lines).unwrap_or_default());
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
    format!("\n{name}, SHA-256 {}\n{rest}{difference}", crypto::sha256_hex(new))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn new_constitution_is_shown_as_diff() {
        let replace = |text: &str| Action::new("set_constitution", json!({ "constitution": text }));
        let present = "export a\nexport b\n";
        let shown = describe_action(&replace("export a\nexport c\n"), Some(present));
        assert!(shown.contains("\n export a\n-export b\n+export c\n"), "{shown}");
        assert!(shown.contains(&crypto::sha256_hex("export a\nexport c\n")), "{shown}");
        assert!(describe_action(&replace(present), Some(present)).contains("identical to the current constitution"));
        let more = Action::new("set_constitution", json!({ "constitution": "x", "reason": "hidden" }));
        assert!(describe_action(&more, Some(present)).contains("\"reason\": \"hidden\""), "nothing signed is left out");
    }

    #[test]
    fn other_actions_are_shown_with_their_arguments() {
        let action = Action::new("set_x", json!({ "constitution": "a\nb\n" }));
        assert_eq!(describe_action(&action, Some("p")), "\nset_x {\n  \"constitution\": |\n    | a\n    | b\n}\n");
        assert_eq!(describe_action(&Action { name: "trigger\nx".into(), args: None }, None), "\ntrigger\\nx \n");
    }

    #[test]
    fn terms_are_formatted_and_other_fields_kept() {
        let contract = json!({"id": "c", "state": "Draft", "data": 1, "new": 2, "terms": {"parties": ["aaaa1111"], "replaces": "b"}});
        let action = Action::new("set_contract", json!({"contractId": "c", "contract": contract}));
        let words = format_terms(&action, &[], &crate::testing::people()).unwrap();
        assert!(
            words.text.starts_with("The service will enforce these terms for c:\nparties:")
                && words.text.contains("ada (only the parties vote")
        );
        assert_eq!((words.contract.as_str(), words.replaces.as_deref()), ("c", Some("b")));
        assert_eq!(without_terms(&action).args.unwrap()["contract"], json!({"data": 1, "new": 2}));
        let plain = Action::new("set_contract", json!({"contractId": "c", "contract": {"id": "c", "data": 1}}));
        assert!(format_terms(&plain, &[], &crate::testing::people()).is_none());
        assert_eq!(without_terms(&plain), plain);
    }

    #[test]
    fn long_texts_are_truncated() {
        assert_eq!(truncate_lines("a\nb\n", "cgs x"), "a\nb\n");
        let long = truncate_lines(&"line\n".repeat(MAX_LINES + 2), "cgs proposal show 4f2a");
        assert_eq!(long.lines().count(), MAX_LINES + 1);
        assert!(long.ends_with("(2 more lines: cgs proposal show 4f2a)\n"), "{long}");
    }
}
