//! The parts of a description, which the terminal and the web UI only lay out.

use deployment::{DeploymentFinding, Plan};
use serde_json::Value;
use text_diff::{TimeLimit, describe_renumbering};

use super::ProposedText;
use crate::{
    Phrase,
    agreement::terms::comparison::{Replacement, TermChange},
    policies::description::ComparedRequirements,
    voting::description::ProposalDescription,
};

const INHERITED_LIMITS: &str =
    "earlier releases count towards each limit with the same kind, item and period, once all nodes are upgraded";

/// One subject of a decision. Any of its strings can contain text that members have written.
pub struct Section {
    pub title: String,
    /// A short remark that accompanies the title.
    pub note: String,
    pub content: Content,
    /// Whether the other sections and the findings already say in plain words what this section contains.
    pub is_detail: bool,
}

pub enum Content {
    Description(ProposalDescription),
    /// Statements without a full stop.
    List(Vec<Phrase>),
    /// Values with their labels.
    Facts(Vec<(String, String)>),
    TermChanges(Vec<TermChange>),
    /// The old and the new text of a contract.
    TextChanges([Value; 2]),
    Text(ProposedText),
    /// The current and the proposed constitution.
    Rules([String; 2]),
    Policy(Vec<ComparedRequirements>),
    Deployment(Box<Plan>, Vec<DeploymentFinding>),
    Records(Vec<ChangedRecord>),
}

/// A ledger record that a proposal would write, or an action whose effect is unknown.
pub struct ChangedRecord {
    pub title: Phrase,
    /// The record's table, or the action's name.
    pub source: String,
    pub before: Option<Value>,
    pub after: Option<Value>,
    pub remarks: Vec<String>,
}

impl Section {
    pub(super) fn new(title: impl Into<String>, content: Content) -> Self {
        Self { title: title.into(), note: String::new(), content, is_detail: false }
    }

    pub(super) fn with_note(self, note: impl Into<String>) -> Self {
        Self { note: note.into(), ..self }
    }

    /// Returns `None` if there is nothing to list.
    pub(super) fn list(title: &str, items: Vec<Phrase>) -> Option<Self> {
        (!items.is_empty()).then(|| Self::new(title, Content::List(items)))
    }

    pub(super) fn statement(title: &str, text: &str) -> Self {
        Self::new(title, Content::List(vec![Phrase::new(text)]))
    }

    /// Describes what a replacement changes in the text and in the terms, even if that is nothing, who can newly
    /// read results, and who countersigns.
    pub fn of_replacement(
        Replacement { replaced, changes, texts, new_readers, countersigners, has_limits, .. }: Replacement,
    ) -> Vec<Self> {
        let title = format!("Changes to the text of {replaced}");
        let text = match texts {
            None => Self::statement(&title, "unknown, because you cannot read both texts"),
            Some([before, after]) if before == after => Self::statement(&title, "none"),
            Some(texts) if texts.iter().any(|text| super::SignedFile::from_data(text).is_some()) => Self::statement(
                &title,
                "unknown, because cgs cannot mark the changes in a file that it does not display",
            ),
            Some([before, after]) => {
                let both = before.as_str().zip(after.as_str());
                let note = both.and_then(|(before, after)| describe_renumbering(before, after, TimeLimit::start()));
                Self::new(title, Content::TextChanges([before, after])).with_note(note.unwrap_or_default())
            }
        };
        [text, Self::of_terms(&replaced, changes)]
            .into_iter()
            .chain(Self::list("New readers of results", new_readers))
            .chain(has_limits.then(|| Self::statement("Key release limits", INHERITED_LIMITS)))
            .chain(Self::list("Inherited countersigners", countersigners))
            .collect()
    }

    pub(super) fn of_terms(contract: &str, changes: Option<Vec<TermChange>>) -> Self {
        let title = format!("Changes to the terms of {contract}");
        match changes {
            None => Self::statement(
                &title,
                "unknown, because the terms could not be compared. Omitted terms do not carry over",
            ),
            Some(changes) if changes.is_empty() => Self::statement(&title, "none"),
            Some(changes) => Self::new(title, Content::TermChanges(changes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of_texts(texts: Option<[Value; 2]>) -> Content {
        let replacement = Replacement {
            replaced: "study".into(),
            changes: Some(Vec::new()),
            texts,
            recorded: json!(1),
            new_readers: Vec::new(),
            countersigners: Vec::new(),
            has_limits: false,
        };
        Section::of_replacement(replacement).remove(0).content
    }

    #[test]
    fn text_is_called_unchanged_only_if_both_texts_are_known_and_equal() {
        let says =
            |texts, word: &str| matches!(of_texts(texts), Content::List(items) if items[0].plain().starts_with(word));
        assert!(says(Some([json!("a"), json!("a")]), "none") && says(None, "unknown"));
        assert!(matches!(of_texts(Some([json!("a"), json!("a ")])), Content::TextChanges(_)));
        let file = super::super::SignedFile::new("a.pdf", b"%PDF").unwrap().to_data();
        assert!(says(Some([file.clone(), file.clone()]), "none") && says(Some([file, json!("a")]), "unknown"));
    }
}
