//! Finds out what accepted proposals have decided. Each proposal is fetched only once for each profile.

use std::collections::BTreeMap;

use connection::concurrent::join_all;
use protocol::ActionView;

use super::{cache::Decision, state::DECISIONS_FILE};
use crate::{Action, Proposal, Result, Service};

/// The actions that can let other software receive a contract's secrets.
const POLICY_ACTIONS: [&str; 4] =
    ["set_clean_room_policy", "set_transparency_ledger", "admit_software", "restore_software"];

impl Service {
    /// Returns the decisions of these accepted proposals.
    pub(super) async fn decisions(&self, proposals: &[&Proposal]) -> Result<Vec<Decision>> {
        let unknown = || {
            let cache = self.gate_cache();
            let ids = proposals.iter().map(|proposal| proposal.id.as_str());
            ids.filter(|id| !cache.decisions.contains_key(*id)).collect::<Vec<_>>()
        };
        if let Some((profiles, name)) = self.gate_profile().filter(|_| !unknown().is_empty()) {
            let stored: Option<BTreeMap<String, Decision>> = profiles.recall(name, DECISIONS_FILE)?;
            self.gate_cache().decisions.extend(stored.into_iter().flatten());
        }
        let ids = unknown();
        let mut requests = Vec::new();
        for id in &ids {
            requests.push(self.proposal_actions(id));
        }
        let responses = join_all(requests).await;
        let mut fetched = BTreeMap::new();
        for (id, actions) in ids.iter().zip(responses) {
            fetched.insert((*id).to_owned(), summarise(&actions?));
        }
        let mut cache = self.gate_cache();
        let find = |proposal: &&Proposal| fetched.get(&proposal.id).or(cache.decisions.get(&proposal.id)).cloned();
        let decisions = proposals.iter().filter_map(find).collect();
        if !fetched.is_empty() && self.connection().is_on_one_copy() {
            cache.decisions.extend(fetched);
            if let Some((profiles, name)) = self.gate_profile() {
                profiles.remember(name, DECISIONS_FILE, &cache.decisions)?;
            }
        }
        Ok(decisions)
    }
}

fn summarise(actions: &[Action]) -> Decision {
    let mut decision = Decision::default();
    for action in actions.iter().map(ActionView::from) {
        if action.name == "set_constitution" {
            decision.constitutions.extend(action.text("constitution").map(crypto::sha256_hex));
        } else if POLICY_ACTIONS.contains(&action.name) {
            decision.policies.extend(action.contract().map(str::to_owned));
        }
    }
    decision
}
