//! Tests of the voter set while nodes are being removed, and of handovers. Each test covers one scenario.

use std::time::Duration;

use fastrand::Rng;
use kv::TxId;
use replication::{
    SubmitError,
    failpoints::{self, Failpoint},
};
use tokio::{
    task::{JoinSet, yield_now},
    time::{sleep, timeout},
};

use crate::{
    common::write,
    network::{LinkConditions, Network},
    nodes::{Cluster, name_of},
    simulation::{KEYS, isolate},
};

/// Maximum duration of a scenario, in simulated time.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(20);

/// Checks that a scenario passes in every variant, and that at least one variant fails once the failpoint `bug` is
/// enabled.
pub(crate) async fn check<F: Future<Output = Result<(), String>>>(
    variants: &[u64],
    bug: Failpoint,
    run: impl Fn(u64) -> F,
) {
    let run = async |variant: u64| {
        let done = timeout(SCENARIO_TIMEOUT, run(variant)).await;
        done.unwrap_or_else(|_| Err("it does not end".into()))
    };
    for variant in variants {
        let done = run(*variant).await;
        assert_eq!(done, Ok(()), "variant {variant}");
    }
    failpoints::enable(bug);
    let mut is_revealed = false;
    for variant in variants {
        if let Err(why) = run(*variant).await {
            println!("{bug:?}: detected by variant {variant}: {why:.160}");
            is_revealed = true;
            // Stop at the first detection, because the failed variant's nodes keep running and slow the test down.
            break;
        }
    }
    failpoints::enable(None);
    assert!(is_revealed, "{bug:?} is not detected");
}

/// Starts a cluster, and returns it with the IDs of its leader and the other nodes.
pub(crate) async fn start(seed: u64) -> (Cluster, u64, Vec<u64>) {
    let mut random = Rng::with_seed(seed);
    let network = Network::new(random.fork());
    let cluster = Cluster::bootstrap(&KEYS, &mut random, network).await.unwrap();
    let leader = cluster.leader().unwrap();
    let others = cluster.ids().into_iter().filter(|id| *id != leader).collect();
    (cluster, leader, others)
}

/// A call to `set_voters` can race with the rekey that removes nodes, or be based on the state from before the removal.
/// The removed nodes lack the new ledger secret, so they must not become voters.
#[tokio::test(start_paused = true)]
async fn nodes_excluded_from_rekey_do_not_become_voters() {
    let steps = [0, 1, 2, 3, 4, 6, 8, 12];
    check(&steps, Failpoint::VotersNotLocked, set_voters_during_removal).await;
}

/// Removes all nodes except the leader, and concurrently tries to make them voters after yielding `steps` times.
async fn set_voters_during_removal(steps: u64) -> Result<(), String> {
    let (cluster, leader, others) = start(0).await;
    let replica = cluster.node(leader).replica;
    replica.set_voters(&[name_of(leader)].into()).await.unwrap();
    let all = cluster.ids().into_iter().map(name_of).collect();
    let naming = async {
        for _ in 0..steps {
            yield_now().await;
        }
        replica.set_voters(&all).await
    };
    let (left_out, named) = tokio::join!(cluster.retire_and_rekey(&others), naming);
    let accepted = cluster.wait_for_working_leader().await;
    cluster.network().end();
    left_out.and(accepted).map(drop).map_err(|why| format!("{named:?}, {why}"))
}

/// One node is removed by a rekey while others are unreachable, so that the reachable nodes form a majority only if the
/// removed node is counted. The group must still accept transactions afterwards.
#[tokio::test(start_paused = true)]
async fn rekey_after_removal_does_not_wait_for_down_nodes() {
    let seeds = [0, 1, 2, 3];
    check(&seeds, Failpoint::RemainingVotesKept, remove_while_others_are_down).await;
}

async fn remove_while_others_are_down(seed: u64) -> Result<(), String> {
    let (cluster, _, others) = start(seed).await;
    let (removed, left) = others.split_first().unwrap();
    for down in left.iter().take(others.len() / 2) {
        isolate(&cluster, *down, true, true);
    }
    let left_out = cluster.retire_and_rekey(&[*removed]).await;
    let accepted = cluster.wait_for_working_leader().await;
    cluster.network().end();
    left_out.and(accepted).map(drop)
}

/// Shortly after all nodes have restarted, the leader hands over. Its successor asks it whether any entries were lost,
/// at a time when it has already stopped sending to the other nodes. The successor must not record the restart again.
#[tokio::test(start_paused = true)]
async fn handover_right_after_restart_records_no_second_restart() {
    let delays = [0, 20, 60, 120];
    check(&delays, Failpoint::SuccessorNotTold, hand_over_after_restart).await;
}

/// Restarts all nodes, and makes the leader hand over after `delay` milliseconds.
async fn hand_over_after_restart(delay: u64) -> Result<(), String> {
    let (cluster, ..) = start(0).await;
    let ids = cluster.ids();
    let disks = cluster.kill_nodes(&ids, None).await?;
    for (id, disk) in ids.iter().zip(disks) {
        cluster.restart_node(*id, disk).await?;
    }
    let first = cluster.wait_for_working_leader().await?;
    cluster.wait_until_all_caught_up().await?;
    sleep(Duration::from_millis(delay)).await;
    let restarted = last_restart(&cluster, first);
    let next = ids.into_iter().find(|id| *id != first).unwrap();
    let replica = cluster.node(first).replica;
    replica.hand_over(&name_of(next)).await.map_err(|why| why.to_string())?;
    let leader = cluster.wait_for_working_leader().await?;
    let last = last_restart(&cluster, next);
    cluster.network().end();
    if (leader, last) == (next, restarted) {
        Ok(())
    } else {
        Err(format!("{leader} leads, and has recorded a restart in {last}"))
    }
}

/// A leader hands over while clients keep writing. Each write must be committed or cleanly rejected. A write that is
/// left in the old leader's log would also stop that leader from voting for its successor.
#[tokio::test(start_paused = true)]
async fn handover_under_load_leaves_no_write_unconfirmed() {
    check(&[0, 1, 2, 3, 10, 17], Failpoint::HandOverNotDrained, hand_over_under_load).await;
}

/// Makes the leader hand over `delay` milliseconds after its clients have started writing. The last client
/// starts late, so that its small batch waits behind a larger one.
async fn hand_over_under_load(delay: u64) -> Result<(), String> {
    let (cluster, first, others) = start(0).await;
    cluster.wait_until_all_caught_up().await?;
    cluster.network().set_conditions(LinkConditions { delay: 4, ..LinkConditions::default() });
    let replica = cluster.node(first).replica;
    let mut clients = JoinSet::new();
    for number in 0..4 {
        let replica = replica.clone();
        clients.spawn(async move {
            loop {
                sleep(Duration::from_millis(1)).await;
                if let Err(why) = replica.submit(write(replica.state(), "key", b"value")).await {
                    return why;
                }
            }
        });
        if number >= 2 {
            sleep(Duration::from_millis(1)).await;
        }
    }
    sleep(Duration::from_millis(delay)).await;
    let handed_over = replica.hand_over(&name_of(others[0])).await;
    let refusals = clients.join_all().await;
    let leader = cluster.wait_for_working_leader().await?;
    cluster.network().end();
    if leader == others[0] && refusals.iter().all(|why| matches!(why, SubmitError::NotLeader)) {
        handed_over.map_err(|why| why.to_string())
    } else {
        Err(format!("{leader} leads, and the last writes ended with {refusals:?}"))
    }
}

/// Returns the ID of the transaction that recorded the last restart.
fn last_restart(cluster: &Cluster, node: u64) -> TxId {
    let committed = cluster.node(node).replica.committed();
    let record = committed.state.get("public:test.resumes", b"last");
    record.unwrap().written
}
