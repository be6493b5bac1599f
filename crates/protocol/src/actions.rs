//! Metadata about the actions of the built-in constitution, for use by Rust code.
//!
//! The members may have voted in a different constitution, but its descriptions are not trusted here. Phrases and
//! metadata always come from the built-in constitution, and any action that it does not define is treated as unknown.

mod constructors;

use std::{collections::BTreeMap, sync::LazyLock};

pub use constructors::{IssuerTrust, Validity};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The data fields of the actions in `constitution/actions.js`, as JSON. A test generates the included file.
const ACTIONS_JSON: &str = include_str!("actions.json");

static ACTIONS: LazyLock<BTreeMap<String, ShippedAction>> =
    LazyLock::new(|| serde_json::from_str(ACTIONS_JSON).unwrap_or_default());

/// Metadata about an action of the built-in constitution. The fields are explained in `constitution/actions.js`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShippedAction {
    /// A description of what the action does, worded to complete a sentence such as "The proposal asks to …".
    pub phrase: Phrases,
    /// Dotted path of the argument that holds the ID of the contract that the action applies to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// The part of the contract that the action changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// Whether a single vote against the action rejects the proposal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub veto: bool,
    /// Whether a single party can decide on the action alone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_party: bool,
    /// A description of the value that the action replaces in its entirety, such as `the CA bundle {name}`. If two
    /// proposals replace the same value, the later one wins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// The name of a key-value table that the action writes to, if no decision on another proposal depends on that
    /// table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_table: Option<String>,
}

/// The phrase templates that describe an action. If there are several, the first whose arguments are all present is
/// used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Phrases {
    /// A single phrase that is used regardless of the arguments.
    One(String),
    /// Alternative phrases, of which the last requires the fewest arguments.
    Several(Vec<String>),
}

impl Phrases {
    /// Returns the alternative descriptions of an action, starting with the one that uses the most arguments.
    pub fn all(&self) -> &[String] {
        match self {
            Self::One(phrase) => std::slice::from_ref(phrase),
            Self::Several(phrases) => phrases,
        }
    }
}

/// An action in a proposal. Its name and arguments are open, because the members can vote in a constitution that defines
/// other actions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Action {
    /// Name of the action, as defined by the constitution.
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub args: Option<Value>,
}

impl Action {
    pub fn new(name: &str, args: Value) -> Self {
        Self { name: name.to_owned(), args: Some(args) }
    }
}

impl ShippedAction {
    /// Returns the ID of the contract that this action applies to, given its arguments. That contract's parties decide
    /// on the action.
    pub fn contract_in<'a>(&self, arguments: &'a Value) -> Option<&'a str> {
        argument(arguments, self.contract.as_ref()?)?.as_str()
    }
}

/// Looks up an action argument by dotted path, as used in phrase templates.
pub fn argument<'a>(arguments: &'a Value, name: &str) -> Option<&'a Value> {
    name.split('.').try_fold(arguments, |value, field| value.get(field))
}

pub fn shipped_action(name: &str) -> Option<&'static ShippedAction> {
    ACTIONS.get(name)
}

/// Returns all actions of the built-in constitution, keyed by name.
pub fn shipped_actions() -> &'static BTreeMap<String, ShippedAction> {
    &ACTIONS
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn action_contract_is_read_from_its_arguments() {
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
