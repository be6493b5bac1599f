//! Member records, and each member's role in votes and recoveries.

use kv::Tx;
use ledger::tables;
use protocol::api::{MemberStatus, RecoveryRole};
use serde::Deserialize;
use serde_json::Value;

use crate::{Result, stored::Table};

const MEMBERS: Table<MemberInfo> = Table::new(tables::MEMBERS_INFO);

/// A member's record in `members.info`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct MemberInfo {
    pub status: MemberStatus,
    /// Arbitrary data that the consortium has attached to the member.
    #[serde(default)]
    pub member_data: Value,
    /// The explicitly assigned recovery role. If `None`, the role depends on whether the member has an encryption key.
    pub recovery_role: Option<RecoveryRole>,
}

impl MemberInfo {
    /// Returns the name that the consortium has given the member.
    pub fn name(&self) -> Option<&str> {
        protocol::given_name(&self.member_data)
    }

    /// Returns whether this member's vote counts.
    pub fn is_counted(&self) -> bool {
        protocol::is_counted(&self.member_data)
    }

    /// Returns whether this is a voting member, meaning that it is active and its vote counts.
    pub fn is_voting_member(&self) -> bool {
        self.status == MemberStatus::Active && self.is_counted()
    }
}

/// Reads a member's record.
pub fn info(tx: &mut Tx, member_id: &str) -> Result<Option<MemberInfo>> {
    MEMBERS.get(tx, member_id)
}

/// Returns a member's recovery role. Without an explicit role, a member is a participant if it has an encryption key.
pub fn recovery_role(tx: &mut Tx, member_id: &str, info: &MemberInfo) -> RecoveryRole {
    let has_key = tx.has(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, member_id);
    info.recovery_role.unwrap_or(if has_key { RecoveryRole::Participant } else { RecoveryRole::NonParticipant })
}

/// Returns all members with their records, ordered by ID.
pub fn all(tx: &mut Tx) -> Result<Vec<(String, MemberInfo)>> {
    MEMBERS.all(tx)
}
