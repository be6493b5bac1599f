//! Who must agree to a proposal under the shipped constitution, as `constitution/parties.js` says: the parties of the contracts that
//! it is about, or the consortium, which is every active member with a vote.
//!
//! The terms in force of some contracts decide, too. So a caller first reads those of [`Matter::contracts`], each in its own way, and
//! then asks for the [`Deciders`].

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::{
    Action, shipped_action,
    terms::{Parties, key, parties_in},
};

/// Confirms which service is meant, and is no decision.
const NO_DECISION: &str = "assert_service_identity";

/// An action of a proposal.
#[derive(Debug, Clone, Copy)]
pub struct ActionView<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its arguments; null if it has none.
    pub arguments: &'a Value,
}

impl<'a> From<&'a Action> for ActionView<'a> {
    fn from(action: &'a Action) -> Self {
        Self {
            name: &action.name,
            arguments: action.args.as_ref().unwrap_or(&Value::Null),
        }
    }
}

impl<'a> ActionView<'a> {
    /// Reads an action of a proposal as it is stored.
    #[must_use]
    pub fn of_json(action: &'a Value) -> Self {
        Self {
            name: action.get("name").and_then(Value::as_str).unwrap_or_default(),
            arguments: action.get("args").unwrap_or(&Value::Null),
        }
    }

    /// Returns an argument that is text.
    #[must_use]
    pub fn text(&self, argument: &str) -> Option<&'a str> {
        self.arguments.get(argument)?.as_str()
    }

    /// Returns the contract to which it belongs, so that its parties decide.
    #[must_use]
    pub fn contract(&self) -> Option<&'a str> {
        shipped_action(self.name)?.contract_in(self.arguments)
    }

    /// Returns the terms of the contract that it would accept; null if that has none.
    fn new_terms(&self) -> Option<&'a Value> {
        let contract = self.arguments.get("contract").unwrap_or(&Value::Null);
        (self.name == "set_contract").then(|| contract.get("terms").unwrap_or(&Value::Null))
    }

    /// Returns the members who would become parties in the place of others.
    fn successors(&self) -> impl Iterator<Item = &'a str> {
        let parties = self.arguments.get("parties").filter(|_| self.name == "extend_contract");
        let parties = parties.and_then(Value::as_array).into_iter().flatten();
        parties.filter_map(|party| party.get("newId")?.as_str())
    }
}

/// Returns the actions of a proposal as it is stored. JSON of another form has none: the constitution refuses it.
pub fn actions_in(proposal: &Value) -> impl Iterator<Item = ActionView<'_>> {
    let actions = proposal.get("actions").and_then(Value::as_array);
    actions.into_iter().flatten().map(ActionView::of_json)
}

/// What a proposal is about.
#[derive(Debug)]
pub struct Matter<'a> {
    actions: Vec<ActionView<'a>>,
    /// Terms of the contracts that it would accept.
    new: BTreeMap<&'a str, &'a Value>,
}

impl<'a> Matter<'a> {
    /// Takes all actions of a proposal.
    #[must_use]
    pub fn new(actions: impl IntoIterator<Item: Into<ActionView<'a>>>) -> Self {
        let actions: Vec<ActionView<'a>> = actions
            .into_iter()
            .map(Into::into)
            .filter(|action| action.name != NO_DECISION)
            .collect();
        let new = actions
            .iter()
            .filter_map(|action| Some((action.contract()?, action.new_terms()?)));
        Self {
            new: new.collect(),
            actions,
        }
    }

    /// Returns the accepted contracts whose parties in force have a say.
    #[must_use]
    pub fn contracts(&self) -> BTreeSet<&'a str> {
        let changed = self.actions.iter().filter_map(ActionView::contract);
        let changed = changed.filter(|contract| !self.new.contains_key(contract));
        changed
            .chain(self.new.values().filter_map(|terms| replaced(terms)))
            .collect()
    }

    /// Returns who must agree. `in_force` has the parties of [`Self::contracts`]; one that is missing has none.
    #[must_use]
    pub fn deciders(&self, in_force: &BTreeMap<String, Parties>) -> Deciders {
        let of_contract = |contract: &str| in_force.get(contract).cloned().flatten();
        let mut deciders = Deciders {
            consortium: self.actions.is_empty(),
            parties: BTreeSet::new(),
        };
        for action in &self.actions {
            let parties = action.contract().and_then(|contract| match self.new.get(contract) {
                Some(terms) => parties_of_new(terms, &of_contract),
                None => of_contract(contract),
            });
            match parties {
                None => deciders.consortium = true,
                Some(parties) => {
                    deciders.parties.extend(parties);
                    deciders.parties.extend(action.successors().map(str::to_owned));
                }
            }
        }
        // The parties of a replaced contract agree to its end, also where the consortium decides on the new one.
        let replaced = self.new.values().filter_map(|terms| of_contract(replaced(terms)?));
        deciders.parties.extend(replaced.flatten());
        deciders
    }
}

/// Who must agree to a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deciders {
    /// Whether every active member with a vote must.
    pub consortium: bool,
    /// Members who must in any case, since they are parties.
    pub parties: BTreeSet<String>,
}

impl Deciders {
    /// Returns whether a member with a vote must agree.
    #[must_use]
    pub fn includes(&self, member: &str) -> bool {
        self.consortium || self.parties.contains(member)
    }

    /// Returns all members who must agree. `consortium` are the active ones with a vote.
    #[must_use]
    pub fn among<'m>(&self, consortium: impl IntoIterator<Item = &'m str>) -> BTreeSet<String> {
        let consortium = consortium.into_iter().filter(|_| self.consortium);
        consortium
            .map(str::to_owned)
            .chain(self.parties.iter().cloned())
            .collect()
    }
}

/// A contract that replaces another one needs the parties of both. If either has none, that is the consortium.
fn parties_of_new(terms: &Value, of_contract: &dyn Fn(&str) -> Parties) -> Parties {
    let parties = parties_in(terms)?;
    match replaced(terms) {
        None => Some(parties),
        Some(earlier) => Some([parties, of_contract(earlier)?].concat()),
    }
}

fn replaced(terms: &Value) -> Option<&str> {
    terms.get(key::REPLACES)?.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns who must agree, "all" for the consortium. The contract `old` is one of ada and birch, `open` is one without parties.
    fn deciders(actions: Value) -> String {
        let actions = actions.as_array().unwrap();
        let matter = Matter::new(actions.iter().map(ActionView::of_json));
        let old = Some(vec!["ada".to_owned(), "birch".to_owned()]);
        let in_force = BTreeMap::from([("old".to_owned(), old), ("open".to_owned(), None)]);
        for contract in matter.contracts() {
            assert!(in_force.contains_key(contract), "{contract}");
        }
        let deciders = matter.deciders(&in_force);
        let parties = deciders.parties.into_iter().collect::<Vec<_>>().join(" ");
        if deciders.consortium {
            format!("all {parties}")
        } else {
            parties
        }
        .trim()
        .to_owned()
    }

    fn action(name: &str, args: Value) -> Value {
        json!({ "name": name, "args": args })
    }

    fn contract(id: &str, terms: Value) -> Value {
        action(
            "set_contract",
            json!({"contractId": id, "contract": {"data": "", "terms": terms}}),
        )
    }

    #[test]
    fn the_parties_of_a_contract_decide_on_all_that_belongs_to_it() {
        let policy = |contract: &str| action("set_clean_room_policy", json!({"contractId": contract}));
        let new = contract("new", json!({"parties": ["ada", "cedar"]}));
        assert_eq!(deciders(json!([policy("old")])), "ada birch");
        assert_eq!(deciders(json!([policy("open")])), "all");
        assert_eq!(deciders(json!([new])), "ada cedar");
        assert_eq!(deciders(json!([new, policy("new")])), "ada cedar");
        assert_eq!(deciders(json!([policy("new"), new])), "ada cedar", "whatever the order");
        assert_eq!(deciders(json!([new, policy("old")])), "ada birch cedar");
    }

    #[test]
    fn the_consortium_decides_on_the_rest() {
        let open = action("transition_service_to_open", json!({}));
        let confirmed = action("assert_service_identity", json!({}));
        let new = contract("new", json!({"parties": ["ada"]}));
        assert_eq!(deciders(json!([])), "all");
        assert_eq!(deciders(json!([open, new])), "all ada");
        assert_eq!(deciders(json!([confirmed, new])), "ada");
        assert_eq!(deciders(json!([contract("new", json!({"parties": null}))])), "all");
        assert_eq!(
            deciders(json!([action("of_tomorrow", json!({"contractId": "old"}))])),
            "all"
        );
    }

    #[test]
    fn the_parties_of_a_replaced_contract_agree_to_its_end() {
        let new = |replaced: &str| contract("new", json!({"parties": ["cedar"], "replaces": replaced}));
        assert_eq!(deciders(json!([new("old")])), "ada birch cedar");
        assert_eq!(deciders(json!([new("open")])), "all");
        assert_eq!(
            deciders(json!([contract("new", json!({"replaces": "old"}))])),
            "all ada birch"
        );
    }

    #[test]
    fn a_successor_agrees_to_become_a_party() {
        let parties = json!({"contractId": "old", "parties": [{"id": "ada", "newId": "cedar"}]});
        assert_eq!(deciders(json!([action("extend_contract", parties)])), "ada birch cedar");
    }

    #[test]
    fn members_are_named_once() {
        let deciders = Deciders {
            consortium: true,
            parties: BTreeSet::from(["ada".to_owned()]),
        };
        assert!(deciders.includes("birch"));
        assert_eq!(deciders.among(["ada", "birch"]).len(), 2);
        let deciders = Deciders {
            consortium: false,
            ..deciders
        };
        assert!(!deciders.includes("birch"));
        assert_eq!(deciders.among(["ada", "birch"]).len(), 1);
    }
}
