//! Cluster simulation that injects random network and node faults while clients run.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::LazyLock,
    time::Duration,
};

use fastrand::Rng;
use replication::failpoints::{self, Failpoint};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    clients::Clients,
    common::Keys,
    invariants::Invariants,
    network::{LinkConditions, Network},
    nodes::{Cluster, metrics, name_of},
    seeds::{are_selected, one_in},
};

/// The service keys, which all seeds share because generating them takes longer than a simulation.
pub(crate) static KEYS: LazyLock<Keys> = LazyLock::new(Keys::new);
/// Maximum duration of a simulation, in simulated time.
const SIMULATION_TIMEOUT: Duration = Duration::from_secs(3600);

/// Counts of simulated events, which show that a test exercised what it was meant to.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) answered: u64,
    pub(crate) unanswered: u64,
    pub(crate) reads: u64,
    pub(crate) views: u64,
    pub(crate) replaced: u64,
    /// Number of processes that were killed and restarted.
    pub(crate) restarted: u64,
    /// Number of disks that were rolled back.
    pub(crate) put_back: u64,
    pub(crate) rekeys: u64,
    pub(crate) chunks: u64,
    pub(crate) messages: u64,
    /// Number of Raft snapshots sent.
    pub(crate) snapshots: u64,
    /// Number of state snapshots that nodes reproduced from the leader's evidence or fetched.
    pub(crate) copies: u64,
    /// Number of ledger file requests.
    pub(crate) files: u64,
    /// Number of stale batches that were submitted late.
    pub(crate) late: u64,
    /// Hash over all network events.
    pub(crate) trace: u64,
}

impl std::ops::AddAssign for Summary {
    fn add_assign(&mut self, more: Self) {
        self.answered += more.answered;
        self.unanswered += more.unanswered;
        self.reads += more.reads;
        self.views += more.views;
        self.replaced += more.replaced;
        self.restarted += more.restarted;
        self.put_back += more.put_back;
        self.rekeys += more.rekeys;
        self.chunks += more.chunks;
        self.messages += more.messages;
        self.snapshots += more.snapshots;
        self.copies += more.copies;
        self.files += more.files;
        self.late += more.late;
        self.trace ^= more.trace;
    }
}

pub(crate) fn simulate(seed: u64) -> Result<Summary, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let all = async { timeout(SIMULATION_TIMEOUT, run(Rng::with_seed(seed))).await };
    let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(all)));
    let result = result.unwrap_or_else(|_| Ok(Err("panic".into())));
    result.unwrap_or_else(|_| Err("the simulation does not end".into()))
}

async fn run(mut random: Rng) -> Result<Summary, String> {
    let network = Network::new(random.fork());
    let done = work(&mut random, network.clone()).await;
    network.end();
    done.map_err(|why| format!("{why}\nevents, in milliseconds: {}", network.events()))
}

async fn work(random: &mut Rng, network: Network) -> Result<Summary, String> {
    let cluster = Cluster::bootstrap(&KEYS, random, network).await?;
    let clients = Clients::start(&cluster, random);
    let late = tokio::spawn(submit_late_batches(cluster.clone()));
    let mut faults = Summary::default();
    for _ in 0..5 + random.u64(..10) {
        faults += inject_fault(&cluster, random).await?;
    }
    cluster.network().heal();
    cluster.network().set_conditions(LinkConditions::default());
    let observed = clients.end().await?;
    late.abort();
    let mut done = Invariants { cluster: &cluster, observed: &observed }.check().await?;
    (done.replaced, done.restarted, done.put_back) = (faults.replaced, faults.restarted, faults.put_back);
    cluster.network().count(&mut done);
    Ok(done)
}

/// Injects a random fault for a random duration.
async fn inject_fault(cluster: &Cluster, random: &mut Rng) -> Result<Summary, String> {
    let network = cluster.network();
    let conditions =
        LinkConditions { lost: [0, 0, 20, 6][random.usize(..4)], twice: random.u64(..8), delay: random.u64(..30) };
    network.set_conditions(conditions);
    let ids = cluster.ids();
    let any = ids[random.usize(..ids.len())];
    let one = cluster.leader().filter(|_| !one_in(random, 3)).unwrap_or(any);
    let mut done = Summary::default();
    match random.u64(..12) {
        0..=2 => isolate(cluster, one, true, true),
        3 => isolate(cluster, one, false, true),
        6 => isolate(cluster, one, true, false),
        7 => {
            network.event(format!("{one} hands over to {any}"));
            // The handover fails if `one` is not the leader or the target node does not respond.
            let _ = cluster.node(one).replica.hand_over(&name_of(any)).await;
        }
        // Only a node that is allowed to vote may start an election.
        4 if cluster.node(any).replica.returning().is_none() => {
            network.event(format!("{any} starts an election"));
            drop(cluster.node(any).replica.raft().trigger().elect().await);
        }
        5 => {
            network.heal();
            network.event(format!("{one} is replaced"));
            cluster.replace(one, random).await?;
            return Ok(Summary { replaced: 1, ..done });
        }
        8 | 9 => done.restarted = restart(cluster, random).await?,
        10 => done.put_back = roll_back_disk(cluster, random).await?,
        _ => network.event(format!("{conditions:?}")),
    }
    sleep(Duration::from_millis(100 + random.u64(..1600))).await;
    if !one_in(random, 4) {
        network.heal();
    }
    Ok(done)
}

/// Kills and restarts one, some or all nodes. Returns the number of nodes restarted.
async fn restart(cluster: &Cluster, random: &mut Rng) -> Result<u64, String> {
    let mut ids = cluster.ids();
    random.shuffle(&mut ids);
    ids.truncate(1 + random.usize(..ids.len()));
    if cluster.nodes().values().any(|node| node.replica.returning().is_some()) {
        cluster.network().heal();
        cluster.wait_until_all_caught_up().await?;
    }
    let power_loss = one_in(random, 2).then(|| random.u64(..));
    cluster.network().event(format!("{ids:?} end, power loss {}", power_loss.is_some()));
    let disks = cluster.kill_nodes(&ids, power_loss).await?;
    for (id, disk) in ids.iter().zip(disks) {
        sleep(Duration::from_millis(random.u64(..300))).await;
        cluster.network().event(format!("{id} starts again"));
        cluster.restart_node(*id, disk).await?;
    }
    Ok(ids.len() as u64)
}

/// Rolls back one follower's disk while the other nodes keep running. As soon as the restarted follower has found the
/// leader, cuts the leader off from the network.
async fn roll_back_disk(cluster: &Cluster, random: &mut Rng) -> Result<u64, String> {
    let network = cluster.network();
    network.heal();
    network.set_conditions(LinkConditions { lost: 0, twice: 0, delay: 1 + random.u64(..30) });
    sleep(Duration::from_secs(2)).await;
    let Some(leader) = cluster.leader() else { return Ok(0) };
    let mut others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    random.shuffle(&mut others);
    let node = others.remove(0);
    let earlier = cluster.copy_disk(node);
    // Isolate some of the other followers, so that the writes that the rollback will remove reach as few nodes as
    // possible.
    for late in others.iter().take(others.len().div_ceil(2)) {
        isolate(cluster, *late, true, true);
    }
    sleep(Duration::from_millis(100 + random.u64(..600))).await;
    cluster.kill_nodes(&[node], None).await?;
    network.heal();
    network.event(format!("the disk of {node} is put back"));
    cluster.restart_node(node, earlier).await?;
    let replica = cluster.node(node).replica;
    let begin = Instant::now();
    while replica.returning().is_some_and(|returning| !returning.has_leader) && begin.elapsed() < Duration::from_secs(5)
    {
        sleep(Duration::from_millis(1)).await;
    }
    isolate(cluster, leader, true, true);
    Ok(1)
}

/// Cuts all links to node `id` if `is_deaf` is set, and all links from it if `is_dumb` is set.
pub(crate) fn isolate(cluster: &Cluster, id: u64, is_deaf: bool, is_dumb: bool) {
    cluster.network().event(format!("{id} is isolated, deaf {is_deaf}, dumb {is_dumb}"));
    for other in cluster.ids().into_iter().filter(|other| *other != id) {
        if is_dumb {
            cluster.network().cut(id, other);
        }
        if is_deaf {
            cluster.network().cut(other, id);
        }
    }
}

/// Simulates commit threads that stall between sealing a batch and submitting it to Raft, until their node is the
/// leader again. Such a batch was sealed in an older view than the term that logs it, but its seqno still continues the
/// ledger.
async fn submit_late_batches(cluster: Cluster) {
    loop {
        sleep(Duration::from_millis(10)).await;
        let Some(node) = cluster.leader().map(|id| cluster.node(id)) else {
            continue;
        };
        let next = node.replica.committed().state.tx_id().seqno + 1;
        let view = metrics(&node).current_term + 1;
        if let Some(batch) = cluster.network().take_late(next, view) {
            cluster.network().event(format!("{batch} for seqno {next} is submitted late"));
            tokio::spawn(async move { node.replica.raft().client_write(batch).await });
        }
    }
}

/// A restarted learner's disk may predate its promotion to voter, and so may lack entries that it has since
/// acknowledged.
#[tokio::test(start_paused = true)]
async fn restarted_learner_queries_peers_first() {
    let mut random = Rng::with_seed(0);
    let network = Network::new(random.fork());
    let cluster = Cluster::bootstrap(&KEYS, &mut random, network).await.unwrap();
    let leader = cluster.leader().unwrap();
    let copy = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let voters = cluster.ids().into_iter().filter(|id| *id != copy).map(name_of).collect();
    cluster.node(leader).replica.set_voters(&voters).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert!(!cluster.node(copy).replica.group().members[&name_of(copy)].is_voter);

    isolate(&cluster, copy, true, true);
    for disk in cluster.kill_nodes(&[copy], None).await.unwrap() {
        cluster.restart_node(copy, disk).await.unwrap();
    }
    sleep(Duration::from_millis(100)).await;
    assert!(cluster.node(copy).replica.returning().is_some(), "it has asked nobody");
    cluster.network().heal();
    cluster.wait_until_all_caught_up().await.unwrap();
    cluster.network().end();
}

/// Removed nodes receive no further ledger secrets, and stop without them. A group that still needed their votes would
/// be permanently unavailable.
#[tokio::test(start_paused = true)]
async fn group_restarts_while_most_voters_are_being_removed() {
    let mut leading = None;
    for seed in 0..8 {
        let leads = restart_while_removing_most(seed).await.unwrap();
        leading = leading.or(leads.then_some(seed));
        // `cargo xtask seeds` runs all seeds instead of stopping early.
        if leading.is_some() && !are_selected() {
            break;
        }
    }
    failpoints::enable(Failpoint::VotesOfRemovedKept);
    // The failpoint should make the restart hang, whereas a correct restart takes a few seconds. Use a short timeout,
    // because the stuck nodes would keep trying for two minutes.
    let stuck = timeout(Duration::from_secs(20), restart_while_removing_most(leading.unwrap())).await;
    assert!(!matches!(stuck, Ok(Ok(_))), "the bug is not detected");
    failpoints::enable(None);
}

/// Restarts a group after all nodes but one have been marked as removed in the ledger. Returns whether the remaining
/// node becomes the leader.
async fn restart_while_removing_most(seed: u64) -> Result<bool, String> {
    let mut random = Rng::with_seed(seed);
    let network = Network::new(random.fork());
    let cluster = Cluster::bootstrap(&KEYS, &mut random, network).await?;
    let mut ids = cluster.ids();
    let left = ids.remove(random.usize(..ids.len()));
    cluster.retire(&ids).await?;
    ids.push(left);
    let disks = cluster.kill_nodes(&ids, None).await?;
    for (id, disk) in ids.into_iter().zip(disks) {
        cluster.restart_node(id, disk).await?;
    }
    let leader = cluster.wait_for_working_leader().await;
    cluster.network().end();
    leader.map(|leader| leader == left)
}

/// Returns a cluster with one voter and one learner, and their IDs.
async fn voter_with_learner() -> (Cluster, u64, u64) {
    let mut random = Rng::with_seed(0);
    let network = Network::new(random.fork());
    let cluster = Cluster::bootstrap(&KEYS, &mut random, network).await.unwrap();
    let first = cluster.leader().unwrap();
    let replica = cluster.node(first).replica;
    replica.set_voters(&[name_of(first)].into()).await.unwrap();
    let others = cluster.ids().into_iter().filter(|id| *id != first);
    let mut others: Vec<u64> = others.collect();
    let copy = others.remove(0);
    let gone = others.iter().map(|id| name_of(*id)).collect();
    replica.remove_members(&gone).await.unwrap();
    cluster.kill_nodes(&others, None).await.unwrap();
    others.iter().for_each(|id| drop(cluster.nodes().remove(id)));
    sleep(Duration::from_secs(1)).await;
    (cluster, first, copy)
}

/// The only voter restarts from a rolled-back disk while a learner has later transactions. If the voter resumed,
/// acknowledged transactions would be lost and the learner would have to stop.
#[tokio::test(start_paused = true)]
async fn rolled_back_voter_does_not_resume_while_learner_is_ahead() {
    let (cluster, first, copy) = voter_with_learner().await;
    let earlier = cluster.copy_disk(first);
    cluster.wait_for_working_leader().await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let last = cluster.node(copy).replica.committed().state.tx_id();
    let newest = cluster.kill_nodes(&[first], None).await.unwrap().remove(0);

    cluster.restart_node(first, earlier).await.unwrap();
    sleep(Duration::from_secs(120)).await;
    let ahead = cluster.node(first).replica.returning().unwrap().ahead.unwrap();
    assert_eq!((ahead.node, ahead.last), (name_of(copy), last));
    assert_eq!(cluster.node(copy).replica.committed().state.tx_id(), last);

    cluster.kill_nodes(&[first], None).await.unwrap();
    cluster.restart_node(first, newest).await.unwrap();
    assert_eq!(cluster.wait_for_working_leader().await.unwrap(), first);
    cluster.wait_until_all_caught_up().await.unwrap();
    cluster.network().end();
}

/// A voter and a learner both restart, and the voter records the restart. The learner finds out from the voter that it
/// has lost no entries, so it must not record a second restart when it later becomes the leader.
#[tokio::test(start_paused = true)]
async fn learner_that_takes_over_records_no_extra_restart() {
    let (cluster, first, copy) = voter_with_learner().await;
    // The learner resumes from its disk on its own, so it cannot know whether the disk was rolled back.
    let mut disks = cluster.kill_nodes(&[first, copy], None).await.unwrap();
    cluster.restart_node(copy, disks.pop().unwrap()).await.unwrap();
    while cluster.node(copy).replica.returning().is_some() {
        sleep(Duration::from_millis(1)).await;
    }
    cluster.restart_node(first, disks.pop().unwrap()).await.unwrap();
    assert_eq!(cluster.wait_for_working_leader().await.unwrap(), first);
    let restart = |id| {
        let committed = cluster.node(id).replica.committed();
        committed.state.get("public:test.resumes", b"last").unwrap().written
    };
    let restarted = restart(first);
    let replica = cluster.node(first).replica;
    replica.set_voters(&[first, copy].map(name_of).into()).await.unwrap();
    replica.hand_over(&name_of(copy)).await.unwrap();
    assert_eq!(cluster.wait_for_working_leader().await.unwrap(), copy);
    assert_eq!(restart(copy), restarted);
    cluster.network().end();
}
