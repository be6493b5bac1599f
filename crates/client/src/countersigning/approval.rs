//! Stops a profile that has locked data at every change with which the other members could take over a copy (D243).

use std::collections::BTreeMap;

use protocol::custody::{CustodyChain, CustodyEvent, CustodyHead};

use super::{Chains, StateFile};
use crate::{Result, Service};

/// For each lineage with locks, the custody chain under which the profile may sign, or `None` if the owner must approve it.
pub(crate) type Approvals = BTreeMap<String, Option<CustodyHead>>;

impl Service {
    /// Checks the custody chain of the response `chains`, for the lineages with locks that `is_needed` selects.
    pub(super) async fn approvals(
        &self,
        file: &StateFile,
        chains: &Chains,
        is_needed: impl Fn(&str) -> bool + Send,
    ) -> Result<Approvals> {
        let member = self.calling_member().unwrap_or_default();
        let mut approvals = Approvals::new();
        let mut keyrings = file.keyrings()?;
        keyrings.retain(|first, _| is_needed(first));
        for (first, keyring) in keyrings {
            let Some(approved) = keyring.approved else { continue };
            let mut head = chains.custody;
            if let Some(new) = head.filter(|head| *head != keyring.checked) {
                let chain = Box::pin(self.custody()).await?.chain.up_to(&new).unwrap_or_default();
                if [keyring.checked, approved].iter().any(|since| needs_no_approval(&chain, since, member)) {
                    file.note_custody(&first, new, false)?;
                } else {
                    head = None;
                }
            }
            approvals.insert(first, head);
        }
        Ok(approvals)
    }

    /// Returns whether the owner must approve the custody chain of `chains` for the lineage that starts with `first`.
    pub(super) async fn is_unapproved(&self, file: &StateFile, chains: &Chains, first: &str) -> Result<bool> {
        Ok(Box::pin(self.approvals(file, chains, |id| id == first)).await?.get(first) == Some(&None))
    }
}

/// Returns whether `chain` extends `since` without a new service key or constitution, and with `member` as a voter.
fn needs_no_approval(chain: &CustodyChain, since: &CustodyHead, member: &str) -> bool {
    let mut later = chain.entries().iter().skip_while(|entry| entry.head.length <= since.length);
    chain.up_to(since).is_some()
        && later.all(|entry| match &entry.event {
            CustodyEvent::Restart | CustodyEvent::Term | CustodyEvent::Unknown => true,
            CustodyEvent::Epoch(epoch) => epoch.voters.iter().any(|voter| voter == member),
            _ => false,
        })
}

#[cfg(test)]
mod tests {
    use protocol::custody::PageEntry;
    use serde_json::{Value, json};

    use super::*;

    fn chain(events: &[Value]) -> CustodyChain {
        let mut chain = CustodyChain::default();
        let start = json!({"kind": "start", "strict": true, "upgraded": false});
        for (event, seqno) in [&start].into_iter().chain(events).zip(1..) {
            let record = json!({"event": event, "nonce": ""}).to_string();
            chain.push(&PageEntry { digest: crypto::sha256_hex(&record), seqno, record: Some(record) }).unwrap();
        }
        chain
    }

    #[test]
    fn d243_new_key_constitution_or_loss_of_the_vote_needs_the_owners_approval() {
        let epoch = |voters: &[&str]| json!({"kind": "epoch", "threshold": 1, "holders": [], "voters": voters});
        let since = chain(&[]).head();
        for (event, expected) in [
            (json!({"kind": "restart"}), true),
            (json!({"kind": "term"}), true),
            (json!({"kind": "countersigner"}), true),
            (epoch(&["ada", "me"]), true),
            (epoch(&["ada"]), false),
            (epoch(&[]), false),
            (json!({"kind": "constitution", "digest": "00"}), false),
            (json!({"kind": "recovery"}), false),
            (json!({"kind": "handover", "successor": "00"}), false),
        ] {
            // A later, harmless entry must not hide the event.
            let chain = chain(&[event.clone(), epoch(&["me"])]);
            assert_eq!(needs_no_approval(&chain, &since, "me"), expected, "{event}");
            assert!(needs_no_approval(&chain, &chain.head(), "me"));
        }
        let [one, other] = ["restart", "term"].map(|kind| chain(&[json!({ "kind": kind })]));
        assert!(!needs_no_approval(&one, &other.head(), "me"));
    }
}
