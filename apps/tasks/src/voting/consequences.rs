//! The explanations that the web UI shows for an action before a member signs it.
//!
//! The wording lives in `consequences.json` rather than in `constitution/actions.js`, whose text the members have voted
//! on.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;

static CONSEQUENCES: LazyLock<BTreeMap<String, Consequences>> =
    LazyLock::new(|| serde_json::from_str(include_str!("consequences.json")).unwrap_or_default());

/// Describes the consequences of an action in the default constitution, and which of its signed arguments to display.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Consequences {
    /// Sentences that describe what happens once the members accept the action.
    pub follows: Vec<String>,
    /// The signed digests to display, as pairs of label and argument name.
    pub digests: Vec<(String, String)>,
    /// The signed text values to display, as pairs of label and argument name.
    pub facts: Vec<(String, String)>,
    /// Other arguments that need no separate display, because the web UI explains them elsewhere or they do not matter
    /// to the reader.
    pub told: Vec<String>,
    /// Whether the web UI shows the action in full, as it does a contract text, so that no explanation is needed.
    pub is_shown_whole: bool,
}

impl Consequences {
    /// Returns whether the action's explanation accounts for `argument`.
    #[must_use]
    pub fn covers_argument(&self, argument: &str) -> bool {
        let named = self.facts.iter().chain(&self.digests);
        let mut roots = named.filter_map(|(_, name)| name.split('.').next());
        roots.any(|root| root == argument) || self.told.iter().any(|told| told == argument)
    }
}

/// Returns the explanation for an action, or `None` if it has none.
pub fn consequences(action: &str) -> Option<&'static Consequences> {
    CONSEQUENCES.get(action)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consequences_refer_only_to_default_constitution_actions() {
        assert!(CONSEQUENCES.len() > 30, "{}", CONSEQUENCES.len());
        for name in CONSEQUENCES.keys() {
            assert!(protocol::shipped_action(name).is_some(), "{name}");
        }
        let issuer = consequences("set_jwt_issuer").unwrap();
        assert!(issuer.covers_argument("issuer") && issuer.covers_argument("jwks") && !issuer.covers_argument("moon"));
        assert!(consequences("set_user_identity").unwrap().covers_argument("data"));
    }
}
