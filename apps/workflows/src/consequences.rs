//! What a page says about an action before a member signs it. The sentences are data, in `consequences.json`: they are not in
//! `constitution/actions.js`, whose text the members have voted on.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;

static ALL: LazyLock<BTreeMap<String, Consequences>> =
    LazyLock::new(|| serde_json::from_str(include_str!("consequences.json")).unwrap_or_default());

/// What follows from an action of the shipped constitution, and what is signed with it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Consequences {
    /// What follows when the members have agreed, in sentences.
    pub follows: Vec<String>,
    /// Labels of digests that are signed, each with the argument that has it.
    pub digests: Vec<(String, String)>,
    /// Labels of texts that are signed, each with the argument that has it.
    pub facts: Vec<(String, String)>,
    /// Further arguments that a page says in other words, or that change nothing for a reader.
    pub told: Vec<String>,
    /// Whether pages show the whole action, such as a text, so that it needs no sentence.
    pub is_shown_whole: bool,
}

impl Consequences {
    /// Returns whether the words about an action tell an argument.
    #[must_use]
    pub fn tell(&self, argument: &str) -> bool {
        let named = self.facts.iter().chain(&self.digests);
        let mut roots = named.filter_map(|(_, name)| name.split('.').next());
        roots.any(|root| root == argument) || self.told.iter().any(|told| told == argument)
    }
}

/// Returns what follows from an action; `None` for one that has no words.
#[must_use]
pub fn consequences(action: &str) -> Option<&'static Consequences> {
    ALL.get(action)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_about_actions_of_the_shipped_constitution() {
        assert!(ALL.len() > 30, "{}", ALL.len());
        for name in ALL.keys() {
            assert!(protocol::shipped_action(name).is_some(), "{name}");
        }
        let issuer = consequences("set_jwt_issuer").unwrap();
        assert!(issuer.tell("issuer") && issuer.tell("jwks") && !issuer.tell("moon"));
        assert!(consequences("set_user_identity").unwrap().tell("data"));
    }
}
