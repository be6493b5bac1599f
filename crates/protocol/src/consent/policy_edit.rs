//! What a proposal does to an attestation policy, and whether that depends on when the proposal passes (D162).
//!
//! A claim that a policy lacks matches any value. An addition that only tightens the policy that its voters read can
//! therefore admit any workload once the other claims are gone, and two removals can together delete a claim.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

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
    #[must_use]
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

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns whether the edit discards the previous policy, now or on a date.
    #[must_use]
    pub fn replaces(&self) -> bool {
        self.changes.iter().any(|(change, _)| change == "replace")
    }

    #[must_use]
    pub fn is_scheduled(&self) -> bool {
        self.is_scheduled
    }

    /// Returns whether a scheduled replacement comes with other changes. They apply to the old policy or to the new one,
    /// depending on the date of the last vote.
    #[must_use]
    pub fn is_ambiguous(&self) -> bool {
        self.is_scheduled && self.changes.len() > 1
    }

    #[must_use]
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
    #[must_use]
    pub fn fails_on(&self, policy: &Claims) -> bool {
        let mut policy = policy.clone();
        self.changes.iter().any(|(change, claims)| {
            let is_absent = |(name, values): (&String, &Value)| {
                let is_listed = |value| policy.get(name).is_some_and(|listed| contains(list(listed), value));
                list(values)
                    .iter()
                    .all(|value| !value.is_boolean() && !is_listed(value))
            };
            let fails = change == "remove" && claims.iter().any(is_absent);
            change_policy(&mut policy, change, claims);
            fails
        })
    }

    /// Returns whether the edit, applied to `actual`, admits only what `actual` admitted before, and what a voter expects
    /// who has read the edit against `read`. `kind_of` finds a claim's kind of evidence, and `with_defaults` adds the
    /// claims that a policy implies.
    #[must_use]
    pub fn keeps_requirements<K: Ord>(
        &self,
        read: &Claims,
        actual: &Claims,
        kind_of: impl Fn(&str) -> K,
        with_defaults: fn(Claims) -> Claims,
    ) -> bool {
        let policies = [&self.apply(read), actual, &self.apply(actual)];
        let changed = self.changes.iter().flat_map(|(_, claims)| claims.keys());
        let kinds: BTreeSet<K> = changed.map(|claim| kind_of(claim)).collect();
        kinds.iter().all(|kind| {
            let [expected, before, result] = policies.map(|policy| {
                let mut part = with_defaults(policy.clone());
                part.retain(|claim, _| kind_of(claim) == *kind);
                part
            });
            // A kind without any claims is not admitted at all.
            result.is_empty()
                || match [&expected, &before].map(|policy| looser_claims(&result, policy)) {
                    [Some(looser), _] | [_, Some(looser)] if looser.is_empty() => true,
                    // Each alternative of a single claim comes from one of the two. Two claims would form new pairs.
                    [Some(one), Some(other)] => one.len() == 1 && one == other,
                    _ => false,
                }
        })
    }
}

/// Returns the claims for which `result` lists further alternatives, or `None` if it may be looser than `policy` in
/// another way. Both are for one kind of evidence.
fn looser_claims<'a>(result: &Claims, policy: &'a Claims) -> Option<Vec<&'a String>> {
    let mut looser = Vec::new();
    for (claim, required) in policy {
        let required = list(required);
        let found = list(result.get(claim)?);
        let has_more = !found.iter().all(|value| contains(required, value));
        // Numbers can be minimum versions, which must all be met.
        let is_text = |value: &Value| value.as_str().is_some_and(|text| text.parse::<u64>().is_err());
        if required.iter().chain(found).all(is_text) {
            looser.extend(has_more.then_some(claim));
        } else if has_more || !required.iter().all(|value| contains(found, value)) {
            return None;
        }
    }
    (!policy.is_empty()).then_some(looser)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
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
        let given = list(given);
        let is_boolean = given.first().is_some_and(Value::is_boolean);
        let mut values = policy
            .get(name)
            .filter(|_| !is_boolean)
            .map(list)
            .unwrap_or_default()
            .to_vec();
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

    /// Parses a change such as `add a1=x a2=y`. A claim's first letter is its kind of evidence.
    fn edit(change: &str) -> PolicyEdit {
        let (verb, claims) = change.split_once(' ').unwrap();
        let claims = claims.split(' ').map(|claim| claim.split_once('=').unwrap());
        let claims = claims.map(|(name, values)| (name.to_owned(), values.split(',').collect()));
        let args = json!({"contractId": "study", "type": verb, "claims": claims.collect::<Claims>()});
        let action = json!({"name": SET_CLEAN_ROOM_POLICY, "args": args});
        PolicyEdit::new("study", [ActionView::of_json(&action)])
    }

    #[test]
    fn d162_overtaken_edit_counts_only_if_no_requirement_is_lost() {
        let read = edit("add a1=x,y a2=x c1=1,9,10").apply(&Claims::new());
        for (earlier, later, expected) in [
            ("add a1=z", "add b1=x", true),
            ("add a1=z", "remove a1=x", true),
            ("remove a1=x", "add a1=z", true),
            ("remove a1=x", "remove a1=y", false),
            ("remove a2=x", "add a1=z", false),
            ("remove a1=x,y a2=x", "add a3=x", false),
            ("add a3=x", "remove a1=x,y a2=x", false),
            ("replace b1=x", "add a3=x", false),
            ("replace b1=x", "add a1=z", false),
            ("replace b1=x", "add a1=z a2=x", true),
            ("replace a3=x", "add a3=y", false),
            ("replace a1=z a2=x a3=x", "add a1=w", true),
            ("replace a1=z a2=x", "add a2=y", false),
            ("add a1=z a2=z", "add a1=w a2=w", false),
            ("add a1=z", "add a1=w", true),
            ("replace a3=x", "add a4=x", true),
            ("remove c1=9", "remove c1=10", false),
            ("replace a1=x a2=x", "remove a1=x", false),
            ("remove a2=x", "replace a3=x", true),
        ] {
            let actual = edit(earlier).apply(&read);
            let found = edit(later).keeps_requirements(&read, &actual, |claim| claim.chars().next(), |policy| policy);
            assert_eq!(found, expected, "{later} after {earlier}");
        }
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
