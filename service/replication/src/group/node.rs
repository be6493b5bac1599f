//! Configuration of this node in its raft group, and the ledger secrets that the group gets from it.

use std::{sync::Arc, time::Duration};

use crypto::AesKey;
use kv::WriteSet;
use ledger::{LedgerError, secrets::LedgerSecrets};
use openraft::{BasicNode, StoredMembership};
use tokio::runtime::Handle;

use crate::{CommittedState, PendingTransaction, ReplicationError, Transport, message::NoTransport};

/// Raft ID of the node that creates a group.
pub(crate) const CREATOR: u64 = 1;

/// How a node becomes a member of its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Participation {
    /// It creates the group, or is the only voter of an existing one.
    Leads,
    /// It waits until the leader adds it.
    Joins,
    /// It is a member already, and starts again from its disk.
    Returns,
}

/// Timing of heartbeats and elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between signs of life of the leader.
    pub heartbeat: Duration,
    /// Minimum time without a sign of life after which a node stands for election; drawn anew each time, up to twice as
    /// long. A leader falls silent after the minimum without answers of a majority.
    pub patience: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(200),
            patience: Duration::from_secs(1),
        }
    }
}

/// Configuration of this node in its raft group.
pub struct GroupNode {
    /// ID of the node: hex SHA-256 of its public key.
    pub node_id: String,
    /// Connections to the other nodes.
    pub transport: Arc<dyn Transport>,
    /// Timing of heartbeats and elections.
    pub timing: Timing,
    /// How the node becomes a member.
    pub participation: Participation,
    /// Runtime for the commit path instead of a thread of its own, so that simulated nodes share a clock.
    pub runtime: Option<Handle>,
    /// Obtains the ledger secrets of rekeys that other nodes have ordered. Required once the group has other nodes.
    pub secret_opener: Option<Arc<dyn SecretOpener>>,
    /// Records that the group goes on from the disks of its nodes. Without it, a node that returns waits until a majority of
    /// others has a leader.
    pub restart_recorder: Option<Arc<dyn RestartRecorder>>,
    /// Maximum size of the transactions that the leader keeps in memory for members that lack them, in bytes. A member
    /// that is later than that fetches files.
    pub max_log_bytes: u64,
}

/// Default of [`GroupNode::max_log_bytes`]: 256 MiB.
const MAX_LOG_BYTES: u64 = 256 << 20;

/// Obtains the ledger secret of a rekey that another node has ordered, or of its restart. The transaction contains the secret
/// for each trusted node, encrypted with the node's key ([`ledger::secrets::encrypted_for_node`]).
pub trait SecretOpener: Send + Sync + 'static {
    /// Returns the secret that applies from seqno `version` on, given the writes of the committed transaction that
    /// introduces it (the public ones for a restart); `None` if they have none for this node, which then cannot follow any more.
    ///
    /// If this node can restart from its disk, the secret must be stored durably before this returns. Blocks the commit
    /// path.
    ///
    /// # Errors
    /// The secret cannot be decrypted or stored.
    fn open(&self, version: u64, writes: &WriteSet) -> Result<Option<AesKey>, LedgerError>;
}

/// Records that a group of nodes goes on from their disks, which the host may have put back.
///
/// An earlier leader may then have used the view of the new one, so the record introduces a ledger secret that this process
/// has drawn. It is a rekey: its first transaction has no private writes, and all later ones are under the new secret.
pub trait RestartRecorder: Send + Sync + 'static {
    /// Returns the first transaction of a new leader, based on the committed state. `secrets` are those in use. The new one must
    /// be stored durably before this returns. Blocks the commit path.
    ///
    /// # Errors
    /// The reason why the service cannot go on. The node stops.
    fn record(&self, before: &CommittedState, secrets: &LedgerSecrets) -> Result<PendingTransaction, String>;
}

impl GroupNode {
    /// Creates the configuration of a node with the default timing.
    pub fn new(node_id: impl Into<String>, transport: Arc<dyn Transport>, participation: Participation) -> Self {
        Self {
            node_id: node_id.into(),
            transport,
            timing: Timing::default(),
            participation,
            runtime: None,
            secret_opener: None,
            restart_recorder: None,
            max_log_bytes: MAX_LOG_BYTES,
        }
    }

    /// Creates the configuration of a node whose group always has one member.
    pub(crate) fn alone() -> Self {
        Self::new("", Arc::new(NoTransport), Participation::Leads)
    }

    /// Returns the raft ID of this node. `membership` is the last one in its log.
    pub(crate) fn id(&self, membership: &StoredMembership<u64, BasicNode>) -> Result<u64, ReplicationError> {
        let voters: Vec<u64> = membership.voter_ids().collect();
        match (self.participation, voters.as_slice()) {
            (Participation::Returns, _) => self.own_id(membership).ok_or(ReplicationError::NotMember),
            (Participation::Joins, []) => Ok(raft_id(&self.node_id)),
            (Participation::Leads, []) => Ok(CREATOR),
            (Participation::Leads, [only]) if self.is_own(*only, membership) => Ok(*only),
            _ => Err(ReplicationError::OtherVoters),
        }
    }

    /// Returns the raft ID under which the membership names this node.
    fn own_id(&self, membership: &StoredMembership<u64, BasicNode>) -> Option<u64> {
        membership
            .nodes()
            .find(|(_, node)| node.addr == self.node_id)
            .map(|(id, _)| *id)
    }

    /// Returns whether the only voter of a group is this node. A node that only had a copy of the ledger must not resume
    /// in its place.
    fn is_own(&self, voter: u64, membership: &StoredMembership<u64, BasicNode>) -> bool {
        let name = membership
            .membership()
            .get_node(&voter)
            .map(|node| node.addr.as_str())
            .unwrap_or_default();
        // The creator of a group had no name until another node joined.
        let is_unnamed = name.is_empty() && membership.nodes().count() == 1;
        is_unnamed || name == self.node_id || self.node_id.is_empty()
    }
}

/// Returns the raft ID of a node that joins a group: the first 8 bytes of its node ID, big-endian. An ID that is not
/// hexadecimal, which only tests use, is hashed first.
#[must_use]
pub fn raft_id(node_id: &str) -> u64 {
    let digits = node_id
        .get(..16)
        .and_then(|digits| u64::from_str_radix(digits, 16).ok());
    digits.unwrap_or_else(|| {
        let [a, b, c, d, e, f, g, h, ..] = crypto::sha256(node_id.as_bytes());
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_node_resumes_only_as_the_only_voter() {
        let members = |voters: &[u64], names: &[(u64, &str)]| {
            let nodes = names.iter().map(|(id, name)| {
                (
                    *id,
                    BasicNode {
                        addr: (*name).to_owned(),
                    },
                )
            });
            let membership = openraft::Membership::new(
                vec![voters.iter().copied().collect()],
                nodes.collect::<BTreeMap<_, _>>(),
            );
            StoredMembership::new(None, membership)
        };
        let resumes = |name: &str, members| {
            GroupNode::new(name, Arc::new(NoTransport), Participation::Leads)
                .id(&members)
                .ok()
        };
        assert_eq!(resumes("a", members(&[1], &[(1, "")])), Some(1), "alone so far");
        assert_eq!(resumes("a", members(&[1], &[(1, "a"), (2, "b")])), Some(1));
        assert_eq!(
            resumes("b", members(&[1], &[(1, "a"), (2, "b")])),
            None,
            "it has only a copy"
        );
        assert_eq!(
            resumes("b", members(&[2], &[(2, "b")])),
            Some(2),
            "the last one of its group"
        );
        assert_eq!(resumes("a", members(&[1, 2, 3], &[(1, "a"), (2, "b"), (3, "c")])), None);
    }

    #[test]
    fn the_raft_id_is_the_start_of_the_node_id() {
        assert_eq!(raft_id(&format!("00000000000000ff{}", "7".repeat(48))), 255);
        assert_ne!(raft_id("n1"), raft_id("n2"));
    }
}
