//! What a proposal does to an attestation policy.

use serde_json::{Map, Value};
use strict_input::json::as_list;

use super::policy::canonical;
use crate::{ActionView, action_names::SET_CLEAN_ROOM_POLICY};

type Claims = Map<String, Value>;

/// One proposal's changes to one contract's attestation policy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyEdit {
    /// The `type` and the claims of each action.
    changes: Vec<(String, Claims)>,
    is_scheduled: bool,
}

impl PolicyEdit {
    /// Collects those of a proposal's actions that change the policy of `contract`.
    pub fn new<'a>(contract: &str, actions: impl IntoIterator<Item = impl Into<ActionView<'a>>>) -> Self {
        let mut edit = Self::default();
        for action in actions {
            let action: ActionView<'_> = action.into();
            if action.name == SET_CLEAN_ROOM_POLICY
                && action.text("contractId") == Some(contract)
                && let Some(claims) = action.arguments.get("claims").and_then(Value::as_object)
            {
                let change = action.text("type").unwrap_or_default();
                edit.changes.push((change.to_owned(), claims.clone()));
                edit.is_scheduled |= action.text("from").is_some();
            }
        }
        edit
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns whether the edit discards the previous policy, now or on a date.
    pub fn replaces(&self) -> bool {
        self.changes.iter().any(|(change, _)| change == "replace")
    }

    pub fn is_scheduled(&self) -> bool {
        self.is_scheduled
    }

    /// Returns whether a scheduled replacement comes with other changes. They apply to the old policy or to the new one,
    /// depending on the date of the last vote.
    pub fn is_ambiguous(&self) -> bool {
        self.is_scheduled && self.changes.len() > 1
    }

    pub fn removes(&self) -> bool {
        self.changes.iter().any(|(change, _)| change == "remove")
    }

    #[must_use]
    pub fn only_removes(&self) -> bool {
        self.changes.iter().all(|(change, _)| change == "remove")
    }

    /// Returns the policy once all the changes have taken effect.
    #[must_use]
    pub fn apply(&self, policy: &Claims) -> Claims {
        let mut policy = policy.clone();
        for (change, claims) in &self.changes {
            change_policy(&mut policy, change, claims);
        }
        policy
    }

    /// Returns whether the constitution would refuse to apply the edit, because it removes values that are absent.
    pub fn fails_on(&self, policy: &Claims) -> bool {
        let mut policy = policy.clone();
        self.changes.iter().any(|(change, claims)| {
            let is_absent = |(name, values): (&String, &Value)| {
                let is_listed = |value| policy.get(name).is_some_and(|listed| contains(as_list(listed), value));
                as_list(values).iter().all(|value| !value.is_boolean() && !is_listed(value))
            };
            let fails = change == "remove" && claims.iter().any(is_absent);
            change_policy(&mut policy, change, claims);
            fails
        })
    }
}

/// Compares numbers as JavaScript does, for which `1.0` is `1`.
fn contains(values: &[Value], wanted: &Value) -> bool {
    let wanted = canonical(wanted);
    values.iter().any(|value| canonical(value) == wanted)
}

/// Applies an `add`, `remove` or `replace` change to an attestation policy, as the constitution does. A value list that
/// starts with a boolean replaces or removes the whole claim (see `withValues` and `withoutValues` in
/// `constitution/claims.js`).
pub fn change_policy(policy: &mut Claims, change: &str, claims: &Claims) {
    if change == "replace" {
        policy.clear();
    }
    for (name, given) in claims {
        let given = as_list(given);
        let is_boolean = given.first().is_some_and(Value::is_boolean);
        let mut values = policy.get(name).filter(|_| !is_boolean).map(as_list).unwrap_or_default().to_vec();
        values.retain(|value| !contains(given, value));
        if change != "remove" {
            values.extend_from_slice(given);
        }
        if values.is_empty() {
            policy.shift_remove(name);
        } else {
            policy.insert(name.clone(), values.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Parses a change such as `add a1=x a2=y`.
    fn edit(change: &str) -> PolicyEdit {
        let (verb, claims) = change.split_once(' ').unwrap();
        let claims = claims.split(' ').map(|claim| claim.split_once('=').unwrap());
        let claims = claims.map(|(name, values)| (name.to_owned(), values.split(',').collect()));
        let args = json!({"contractId": "study", "type": verb, "claims": claims.collect::<Claims>()});
        let action = json!({"name": SET_CLEAN_ROOM_POLICY, "args": args});
        PolicyEdit::new("study", [ActionView::of_json(&action)])
    }

    #[test]
    fn numbers_are_removed_however_they_are_written() {
        let versions = |values: Value| Claims::from_iter([("svn".to_owned(), values)]);
        let mut policy = versions(json!([101, 102]));
        change_policy(&mut policy, "remove", &versions(json!([101, 102.0])));
        assert_eq!(policy, Claims::new());
    }

    #[test]
    fn removal_of_an_absent_value_fails() {
        let policy = edit("add a1=x").apply(&Claims::new());
        let fails =
            ["remove a1=x", "remove a1=y", "remove b1=x", "add b1=x"].map(|change| edit(change).fails_on(&policy));
        assert_eq!(fails, [false, true, true, false]);
    }
}
