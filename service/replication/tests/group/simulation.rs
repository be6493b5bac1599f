//! Simulates five nodes on an unreliable network. Checks that a leader is always elected promptly, and that a healthy
//! leader is never deposed.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use fastrand::Rng;
use replication::failpoints::Failpoint;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    seeds::{find_failing, run_seeds, sample_step},
    service::{Service, put},
};

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Maximum time without a leader while a majority is connected.
const MAX_LEADERLESS_TIME: Duration = Duration::from_secs(5);
/// Maximum time for a reconnected node to catch up, which includes the backoff after a lost message.
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(3);
/// Maximum time for a pre-vote on the healed network, which takes one round trip.
const MAX_POLL_TIME: Duration = Duration::from_millis(30);
/// Maximum duration of a simulation, in simulated time.
const SIMULATION_TIMEOUT: Duration = Duration::from_secs(3600);

/// Counts of simulated events.
#[derive(Debug, Default, Clone, Copy)]
struct Summary {
    elections: u64,
    /// Maximum time without a leader after any leader loss, in milliseconds.
    longest: u128,
    handed_over: u64,
    unchanged: u64,
}

impl std::ops::AddAssign for Summary {
    fn add_assign(&mut self, more: Self) {
        self.elections += more.elections;
        self.longest = self.longest.max(more.longest);
        self.handed_over += more.handed_over;
        self.unchanged += more.unchanged;
    }
}

#[test]
fn there_is_a_leader_soon_and_a_healthy_one_stays() {
    println!("{:?}", run_seeds("there_is_a_leader_soon_and_a_healthy_one_stays", 5, simulate));
}

#[test]
fn enabled_failpoints_are_detected() {
    let failpoints = [
        Failpoint::ElectionWithoutPoll,
        Failpoint::PatienceNotRandom,
        Failpoint::IsolatedLeaderNotSilent,
        Failpoint::AppendBegunAnew,
    ];
    for failpoint in failpoints.into_iter().step_by(sample_step(2)) {
        let (seed, why) = find_failing(Some(failpoint), 40, simulate).unwrap_or_else(|| panic!("{failpoint:?}"));
        println!("{failpoint:?}: detected by seed number {}: {why:.160}", seed + 1);
    }
}

fn simulate(seed: u64) -> Result<Summary, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let run = async { timeout(SIMULATION_TIMEOUT, run(Rng::with_seed(seed))).await };
    let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(run)));
    result.unwrap_or_else(|_| Ok(Err("panic".into()))).unwrap_or_else(|_| Err("the simulation does not end".into()))
}

async fn run(mut random: Rng) -> Result<Summary, String> {
    let service = Service::create(&NODES, random.fork()).await;
    service.board.lock().delay = 1 + random.u64(..15);
    let mut simulation = Simulation { service, random, done: Summary::default() };
    for round in 0..12 {
        let leader = simulation.settle().await.map_err(|why| format!("round {round}: {why}"))?;
        let event = simulation.random.u64(..5);
        let result = match event {
            0 => simulation.minority_returns(&leader).await,
            1 | 2 => simulation.leader_is_lost(&leader).await,
            3 => simulation.isolate_all_nodes().await,
            _ => simulation.leader_hands_over(&leader).await,
        };
        result.map_err(|why| format!("round {round}, event {event}: {why}"))?;
    }
    simulation.large_transaction().await?;
    Ok(simulation.done)
}

struct Simulation {
    service: Service,
    random: Rng,
    done: Summary,
}

impl Simulation {
    /// Waits until all nodes follow the same leader and that leader commits a transaction. Returns the leader's name.
    async fn settle(&self) -> Result<String, String> {
        self.service.board.heal();
        let settled = async {
            loop {
                if let Some(leader) = self.agreed_leader()
                    && put(&self.service.node(&leader), "settled").await.is_ok()
                {
                    // A node can rightly win its pre-vote just as the previous leader resumes after an outage.
                    sleep(MAX_POLL_TIME).await;
                    if self.agreed_leader().as_ref() == Some(&leader) {
                        return leader;
                    }
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(MAX_LEADERLESS_TIME, settled).await.map_err(|_| "the nodes do not agree on a leader".to_owned())
    }

    /// Returns the leader, if all nodes follow it in its current term.
    fn agreed_leader(&self) -> Option<String> {
        let leader = self.service.leader()?;
        let term = self.service.node(&leader).group().term;
        let mut views = NODES.iter().map(|name| self.service.node(name).group());
        views.all(|view| view.term == term && view.leader.as_ref() == Some(&leader)).then_some(leader)
    }

    async fn pause(&mut self, milliseconds: u64) {
        let pause = self.random.u64(..milliseconds);
        sleep(Duration::from_millis(pause)).await;
    }

    /// Isolates one or two followers for a while, and checks that the term does not change.
    async fn minority_returns(&mut self, leader: &str) -> Result<(), String> {
        let term = self.service.node(leader).group().term;
        let mut others: Vec<&str> = NODES.into_iter().filter(|name| *name != leader).collect();
        self.random.shuffle(&mut others);
        for away in others.iter().take(1 + self.random.usize(..2)) {
            self.service.board.isolate(away);
        }
        self.pause(20_000).await;
        self.service.board.heal();
        self.pause(4_000).await;
        let now = self.service.node(leader).group();
        self.done.unchanged += 1;
        if now.term == term { Ok(()) } else { Err(format!("a returning node deposed {leader} of term {term}")) }
    }

    /// Cuts the leader's incoming links, its outgoing links, or both.
    async fn leader_is_lost(&mut self, leader: &str) -> Result<(), String> {
        let (is_deaf, is_dumb) = [(true, true), (true, false), (false, true)][self.random.usize(..3)];
        for other in NODES.into_iter().filter(|name| *name != leader) {
            if is_deaf {
                self.service.board.cut(other, leader);
            }
            if is_dumb {
                self.service.board.cut(leader, other);
            }
        }
        let begin = Instant::now();
        // Retry the write until it commits, because two nodes may start elections at the same time and the second
        // winner may depose the first.
        let written = async {
            while put(&self.service.node(&self.service.next_leader(leader).await), "next").await.is_err() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let written = timeout(MAX_LEADERLESS_TIME, written).await;
        written.map_err(|_| format!("no leader after {leader}, deaf {is_deaf}, dumb {is_dumb}"))?;
        self.done.elections += 1;
        self.done.longest = self.done.longest.max(begin.elapsed().as_millis());
        self.pause(3_000).await;
        Ok(())
    }

    /// Isolates every node, and checks that no node accepts transactions.
    async fn isolate_all_nodes(&mut self) -> Result<(), String> {
        NODES.into_iter().for_each(|name| self.service.board.isolate(name));
        sleep(Duration::from_secs(2)).await;
        self.pause(10_000).await;
        match self.service.leader() {
            Some(leader) => Err(format!("{leader} accepts transactions, but reaches nobody")),
            None => Ok(()),
        }
    }

    async fn leader_hands_over(&mut self, leader: &str) -> Result<(), String> {
        let next = NODES[self.random.usize(..NODES.len())];
        // A leader refuses to hand over to a node that is still catching up after an outage. The write puts the
        // successor one batch behind again, as it usually is.
        let node = self.service.node(leader);
        let last = node.committed().state.tx_id().seqno;
        let caught_up = timeout(MAX_CATCH_UP_TIME, self.service.node(next).wait_for_commit(last)).await;
        if !matches!(caught_up, Ok(Ok(()))) {
            return Err(format!("{next} does not catch up"));
        }
        put(&node, "last").await.map_err(|why| why.to_string())?;
        let begin = Instant::now();
        let done = node.hand_over(next).await;
        done.map_err(|why| format!("{leader} does not hand over to {next}: {why}"))?;
        if begin.elapsed() > Duration::from_millis(1500) {
            return Err(format!("handing over took {:?}", begin.elapsed()));
        }
        self.done.handed_over += 1;
        Ok(())
    }

    /// Commits a transaction that takes several seconds to transfer.
    async fn large_transaction(&mut self) -> Result<(), String> {
        let leader = self.settle().await?;
        let node = self.service.node(&leader);
        self.service.board.lock().speed = 1_000;
        let transaction = crate::common::write(node.committed().state.clone(), "large", &vec![7; 1 << 20]);
        let written = timeout(Duration::from_secs(30), node.submit(transaction)).await;
        if matches!(written, Ok(Ok(_))) { Ok(()) } else { Err("a large transaction is not committed".into()) }
    }
}
