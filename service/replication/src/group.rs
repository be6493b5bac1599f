//! This node's Raft group: peer messaging, elections and membership.
//!
//! openraft decides what is committed. This module adds the parts that openraft lacks:
//!
//! - [`links`]: message delivery continues after openraft stops waiting, and large messages are sent in parts.
//! - [`elections`]: a node starts an election only if a majority would vote for it (pre-vote), so a returning node
//!   cannot depose the leader. A leader that cannot reach a majority stops sending, so that the other nodes elect a new
//!   leader.
//! - [`seat`]: a restarted node votes only when that is safe, regardless of what its disk has lost.
//! - [`members`]: membership changes and leadership handover.
//! - [`voters`]: the rule for choosing voters.
//! - [`watchdog`]: a node whose disk hangs behaves as if it were down, until the disk responds again.
//!
//! All of this runs outside the commit thread, which blocks during disk writes.

mod elections;
mod links;
mod members;
mod message_parts;
mod node;
mod receiver;
mod seat;
mod status;
mod voters;
mod watchdog;

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use disk::Disk;
use openraft::{BasicNode, Config, Raft, SnapshotPolicy, StoredMembership};
use tokio::{runtime::Handle, sync::watch};

pub use links::{NodeAhead, RejoinStatus};
pub use members::GroupError;
pub(crate) use members::{VoterSetGuard, demote_removed_voters};
pub use node::{GroupNode, Participation, RaftTiming, RestartRecorder, SecretOpener, TermOpener, raft_id};
pub use status::{GroupMember, GroupRole, GroupStatus, GroupView};
pub use voters::{EligibleMember, MemberHealth, choose_voters};

pub(crate) use links::GroupLinks;
pub(crate) use node::CREATOR;

use crate::{ReplicationError, catch_up::CatchUp, transfer::FileServer, types::TypeConfig};
use elections::Elections;
use message_parts::PartsBuffer;
use seat::SeatKeeper;
use watchdog::Watchdog;

/// This node's group membership settings, as needed by the commit path.
pub(crate) struct Member {
    pub(crate) links: GroupLinks,
    /// Whether this node creates the group or resumes it as the only voter.
    pub(crate) bootstraps: bool,
    pub(crate) runtime: Option<Handle>,
    pub(crate) secret_opener: Option<Arc<dyn SecretOpener>>,
    pub(crate) required_signer: Option<crypto::Certificate>,
    pub(crate) restart_recorder: Option<Arc<dyn RestartRecorder>>,
    pub(crate) term_opener: Option<Arc<dyn TermOpener>>,
    pub(crate) max_log_bytes: u64,
}

impl GroupNode {
    /// Builds this node's [`Member`] for the group whose latest logged membership is `membership`.
    pub(crate) fn member(self, membership: &StoredMembership<u64, BasicNode>) -> Result<Member, ReplicationError> {
        let id = self.id(membership)?;
        let bootstraps = self.participation == Participation::Leads;
        let links = GroupLinks::new(id, &self, bootstraps && membership.nodes().count() <= 1);
        let Self { runtime, secret_opener, required_signer, restart_recorder, term_opener, max_log_bytes, .. } = self;
        Ok(Member {
            links,
            bootstraps,
            runtime,
            secret_opener,
            required_signer,
            restart_recorder,
            term_opener,
            max_log_bytes,
        })
    }
}

pub(crate) fn raft_config(timing: RaftTiming) -> Result<Config, String> {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX - 1);
    let config = Config {
        cluster_name: "cgs".into(),
        heartbeat_interval: milliseconds(timing.heartbeat),
        // openraft's own elections are disabled, because this module runs them. The election timeout therefore only
        // sets how long a node refuses to vote after a message from the leader, and how long a vote request may take.
        election_timeout_min: milliseconds(timing.heartbeat * 2),
        election_timeout_max: milliseconds(timing.heartbeat * 2) + 1,
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    config.validate().map_err(|why| why.to_string())
}

/// A running node's handle to its Raft group.
pub(crate) struct Group {
    raft: Raft<TypeConfig>,
    links: GroupLinks,
    parts: PartsBuffer,
    files: FileServer,
    catch_up: CatchUp,
    view: watch::Receiver<GroupView>,
    /// Term of the leader that is handing over to this node, while this node campaigns to succeed it. 0 if no handover
    /// is in progress.
    stands_after: Arc<AtomicU64>,
}

impl Group {
    /// Spawns the election tasks and the watchdog, which exit when openraft stops.
    pub(crate) fn start(
        raft: Raft<TypeConfig>,
        links: GroupLinks,
        files: FileServer,
        catch_up: CatchUp,
        disk: Arc<dyn Disk>,
    ) -> Self {
        let (view, watched) = watch::channel(GroupView::default());
        let elected = raft.clone();
        let linked = links.clone();
        links.runtime().spawn(async move {
            // Restart the election task if it fails, because otherwise the group could not replace a lost leader.
            let hold = || Elections::new(elected.clone(), linked.clone(), view.clone()).run();
            supervisor::restart_on_panic("elections", hold).await;
        });
        let seated = raft.clone();
        let linked = links.clone();
        links.runtime().spawn(async move {
            let keep = || SeatKeeper::new(seated.clone(), linked.clone()).run();
            supervisor::restart_on_panic("return to the group", keep).await;
        });
        let watchdog =
            Watchdog { raft: raft.clone(), disk, interval: links.timing().patience, stall: links.stall_sender() };
        links.runtime().spawn(async move {
            supervisor::restart_on_panic("disk watchdog", || watchdog.run()).await;
        });
        Self {
            raft,
            links,
            parts: PartsBuffer::default(),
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

    /// Subscribes to changes of the leader and the membership.
    pub(crate) fn watch(&self) -> watch::Receiver<GroupView> {
        self.view.clone()
    }
}
