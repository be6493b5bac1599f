//! The actions of the shipped constitution, as far as programs need to know them.
//!
//! Members may have voted another constitution. What it says is no instruction for this program: phrases and facts always
//! come from the shipped one, and an action that it lacks is unknown.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The plain fields of `constitution/actions.js`. A test writes this file from them.
const TEXT: &str = include_str!("actions.json");

static ACTIONS: LazyLock<BTreeMap<String, ShippedAction>> =
    LazyLock::new(|| serde_json::from_str(TEXT).unwrap_or_default());

/// Description of an action of the shipped constitution. `constitution/actions.js` explains the fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShippedAction {
    /// The request of a proposal, as it follows "asks to".
    pub phrase: Phrases,
    /// The argument that names the contract to which it belongs, with dots between nested names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// The part of this contract that it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// Whether one vote against it ends the proposal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub veto: bool,
    /// Whether one party decides on it alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_party: bool,
    /// The value that it replaces as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// A table that it writes and that no other decision depends on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_table: Option<String>,
}

/// A phrase, or several, of which the first counts whose arguments are all given.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Phrases {
    /// One for all arguments.
    One(String),
    /// The last one needs the fewest arguments.
    Several(Vec<String>),
}

impl Phrases {
    /// Returns all phrases in their order.
    #[must_use]
    pub fn all(&self) -> &[String] {
        match self {
            Self::One(phrase) => std::slice::from_ref(phrase),
            Self::Several(phrases) => phrases,
        }
    }
}

/// An action of a proposal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Action {
    /// Name of an action that the constitution defines.
    pub name: String,
    /// Arguments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub args: Option<Value>,
}

impl Action {
    /// Creates an action with its arguments.
    #[must_use]
    pub fn new(name: &str, args: Value) -> Self {
        Self {
            name: name.to_owned(),
            args: Some(args),
        }
    }
}

impl ShippedAction {
    /// Returns the contract to which an action with these arguments belongs, so that its parties decide.
    #[must_use]
    pub fn contract_in<'a>(&self, arguments: &'a Value) -> Option<&'a str> {
        argument(arguments, self.contract.as_ref()?)?.as_str()
    }
}

/// Returns an argument by its name in a phrase, with dots between nested names.
#[must_use]
pub fn argument<'a>(arguments: &'a Value, name: &str) -> Option<&'a Value> {
    name.split('.').try_fold(arguments, |value, field| value.get(field))
}

/// Returns an action of the shipped constitution.
#[must_use]
pub fn shipped_action(name: &str) -> Option<&'static ShippedAction> {
    ACTIONS.get(name)
}

/// Returns all actions of the shipped constitution by name.
#[must_use]
pub fn shipped_actions() -> &'static BTreeMap<String, ShippedAction> {
    &ACTIONS
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_action_belongs_to_the_contract_in_its_arguments() {
        let contract = |name: &str, arguments: Value| {
            let found = shipped_action(name)?.contract_in(&arguments)?.to_owned();
            Some(found)
        };
        assert_eq!(contract("enable_ca", json!({"contractId": "a"})).as_deref(), Some("a"));
        let document = json!({"contractId": "a", "document": {"contractId": "b"}});
        assert_eq!(contract("set_member_document", document).as_deref(), Some("b"));
        assert_eq!(contract("set_constitution", json!({"contractId": "a"})), None);
        assert_eq!(contract("of_tomorrow", json!({"contractId": "a"})), None);
    }
}
