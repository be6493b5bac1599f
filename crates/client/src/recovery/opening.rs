//! Who opens a service again that has lost all of its nodes.

use crate::{InboxItem, InboxKind, Member, Result, Service};

/// The table in which newer rules keep the members who were away. They do not wait for these.
const ABSENT_MEMBERS: &str = "members.unconfirmed_recovery";

/// Returns how many members have to vote for opening a recovered service, unless an operator does it alone. By the rules of earlier
/// releases, and unknown ones, these are all who have a vote.
#[must_use]
pub fn votes_to_reopen(members: &[Member], recovery_threshold: u64, constitution: &str) -> usize {
    let voters = members.iter().filter(|member| member.decides());
    let voters = voters.count();
    if !constitution.contains(ABSENT_MEMBERS) {
        return voters;
    }
    let holders = usize::try_from(recovery_threshold).unwrap_or(usize::MAX);
    holders.max(voters / 2 + 1)
}

impl Service {
    /// Signs the state of a recovered service if it was opened without the caller, and releases nothing that belongs to it before.
    /// Returns whether that was so. This service has the last transaction that the profile has seen, or it would not be open. A caller
    /// that has accepted a rollback instead must use [`Self::confirm_permissions`]: this method then returns `false`.
    ///
    /// # Errors
    /// As [`Self::inbox`].
    pub async fn confirm_recovery(&self) -> Result<bool> {
        self.report_rollback().await?;
        let is_asked = |item: &InboxItem| item.kind == InboxKind::Recovery && item.contract.is_none();
        if !self.inbox().await?.items.iter().any(is_asked) {
            return Ok(false);
        }
        let digest = self.update_state_digest().await?;
        self.acknowledge(&digest).await?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::types::member;

    #[test]
    fn nobody_waits_for_an_absent_member_under_the_present_rules() {
        let members = ["ada", "birch", "cedar"].map(|name| member(name, "Active", json!({})));
        let rules = include_str!("../../../../constitution/recovery.js");
        assert_eq!(votes_to_reopen(&members, 2, rules), 2);
        assert_eq!(votes_to_reopen(&members, 1, rules), 2, "more than half");
        assert_eq!(votes_to_reopen(&members, 3, rules), 3);
        assert_eq!(votes_to_reopen(&members, 2, "export function resolve() {}"), 3);
    }
}
