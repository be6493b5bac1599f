//! The raft group of this node: messages to its other nodes, elections and membership.
//!
//! openraft decides what is committed. This module adds parts that it lacks:
//!
//! - [`links`]: messages go on when openraft gives up waiting for them, and large ones are sent in parts.
//! - [`elections`]: a node stands for election only if a majority would vote for it, so a returning node deposes nobody.
//!   A leader falls silent when no majority answers it, so that the others elect another one.
//! - [`seat`]: a node that has started again votes once it cannot do harm, whatever its disk has lost.
//! - [`members`]: changes of the membership, and handing over the leadership.
//! - [`voters`]: the rule for the choice of voters.
//!
//! All of this runs outside of the commit thread, which blocks while it writes to its disk.

mod elections;
mod links;
mod members;
mod message_parts;
mod node;
mod receiver;
mod seat;
mod status;
mod voters;

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use openraft::{BasicNode, Config, Raft, SnapshotPolicy, StoredMembership};
use tokio::{runtime::Handle, sync::watch};

pub use links::{NodeAhead, Returning};
pub use members::GroupError;
pub(crate) use members::{SettledVoters, take_votes_of_removed};
pub use node::{GroupNode, Participation, RestartRecorder, SecretOpener, Timing, raft_id};
pub use status::{GroupMember, GroupRole, GroupStatus, GroupView};
pub use voters::{EligibleMember, MemberHealth, choose_voters};

pub(crate) use links::GroupLinks;
pub(crate) use node::CREATOR;

use crate::{ReplicationError, catch_up::CatchUp, transfer::FileServer, types::TypeConfig};
use elections::Elections;
use message_parts::Parts;
use seat::SeatKeeper;

/// This node as a member of its group, for the commit path.
pub(crate) struct Member {
    pub(crate) links: GroupLinks,
    /// Whether it creates the group, or resumes it as its only voter.
    pub(crate) bootstraps: bool,
    pub(crate) runtime: Option<Handle>,
    pub(crate) secret_opener: Option<Arc<dyn SecretOpener>>,
    pub(crate) restart_recorder: Option<Arc<dyn RestartRecorder>>,
    pub(crate) max_log_bytes: u64,
}

impl GroupNode {
    /// Returns this node as a member of the group whose log ends with `membership`.
    pub(crate) fn member(self, membership: &StoredMembership<u64, BasicNode>) -> Result<Member, ReplicationError> {
        let id = self.id(membership)?;
        let bootstraps = self.participation == Participation::Leads;
        let links = GroupLinks::new(id, &self, bootstraps && membership.nodes().count() <= 1);
        let Self {
            runtime,
            secret_opener,
            restart_recorder,
            max_log_bytes,
            ..
        } = self;
        Ok(Member {
            links,
            bootstraps,
            runtime,
            secret_opener,
            restart_recorder,
            max_log_bytes,
        })
    }
}

/// Returns the configuration of openraft.
pub(crate) fn raft_config(timing: Timing) -> Result<Config, String> {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX - 1);
    let config = Config {
        cluster_name: "cgs".into(),
        heartbeat_interval: milliseconds(timing.heartbeat),
        // Elections are held by this module. This is the time for which a node refuses its vote after a message of the
        // leader, and the limit of a request for votes.
        election_timeout_min: milliseconds(timing.heartbeat * 2),
        election_timeout_max: milliseconds(timing.heartbeat * 2) + 1,
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    config.validate().map_err(|why| why.to_string())
}

/// The group of a running node.
pub(crate) struct Group {
    raft: Raft<TypeConfig>,
    links: GroupLinks,
    parts: Parts,
    files: FileServer,
    catch_up: CatchUp,
    view: watch::Receiver<GroupView>,
    /// Term of the leader that hands over to this node, which stands for election; 0 if there is none.
    stands_after: Arc<AtomicU64>,
}

impl Group {
    /// Starts elections. They end with openraft.
    pub(crate) fn start(raft: Raft<TypeConfig>, links: GroupLinks, files: FileServer, catch_up: CatchUp) -> Self {
        let (view, watched) = watch::channel(GroupView::default());
        let elected = raft.clone();
        let linked = links.clone();
        links.runtime().spawn(async move {
            // Without elections, the group would not replace a lost leader.
            let hold = || Elections::new(elected.clone(), linked.clone(), view.clone()).run();
            supervisor::restarted("elections", hold).await;
        });
        let seated = raft.clone();
        let linked = links.clone();
        links.runtime().spawn(async move {
            let keep = || SeatKeeper::new(seated.clone(), linked.clone()).run();
            supervisor::restarted("return to the group", keep).await;
        });
        Self {
            raft,
            links,
            parts: Parts::default(),
            files,
            catch_up,
            view: watched,
            stands_after: Arc::default(),
        }
    }

    pub(crate) fn raft(&self) -> &Raft<TypeConfig> {
        &self.raft
    }

    pub(crate) fn links(&self) -> &GroupLinks {
        &self.links
    }

    /// Watches the leader and the members.
    pub(crate) fn watch(&self) -> watch::Receiver<GroupView> {
        self.view.clone()
    }
}
