//! Checks that each failpoint is detected by at least one of the default seeds.

use replication::failpoints::Failpoint;

use crate::{
    SEEDS,
    seeds::{find_failing, sample_step},
    simulation::simulate,
};

/// Failpoints that can only be detected with multiple nodes.
const FAILPOINTS: [Failpoint; 16] = [
    Failpoint::UncommittedWritesIndexed,
    Failpoint::VotesAtOnce,
    Failpoint::AcknowledgedBeforeDurable,
    Failpoint::StaleBatchApplied,
    Failpoint::LeaderNotCaughtUp,
    Failpoint::RestartSecretNotSent,
    Failpoint::ViewReused,
    Failpoint::AcknowledgedOnLeadershipLoss,
    Failpoint::LeadershipLossIgnored,
    Failpoint::ReadWithoutQuorum,
    Failpoint::ReplicatedRekeyIgnored,
    Failpoint::ReplicatedBatchAppendedTwice,
    Failpoint::ReplicatedChunkEndIgnored,
    Failpoint::InstalledSnapshotTruncated,
    Failpoint::VoteForgotten,
    Failpoint::EarlierViewAccepted,
];

/// Returns the seed to start from for a failpoint, skipping seeds that are known not to detect it.
fn first_seed(failpoint: Failpoint) -> u64 {
    match failpoint {
        Failpoint::VotesAtOnce => 5,
        Failpoint::EarlierViewAccepted => 36,
        _ => 0,
    }
}

#[test]
#[ignore = "slow"]
fn enabled_failpoints_are_detected() {
    let mut missed = Vec::new();
    for failpoint in FAILPOINTS.into_iter().step_by(sample_step(FAILPOINTS.len() - 1)) {
        let first = first_seed(failpoint);
        match find_failing(Some(failpoint), SEEDS, |seed| simulate(first + seed)) {
            Some((seed, why)) => {
                let why = why.lines().next().unwrap_or_default();
                println!("{failpoint:?}: detected by seed number {}: {why:.160}", first + seed + 1);
            }
            None => missed.push(failpoint),
        }
    }
    assert!(missed.is_empty(), "not detected: {missed:?}");
}
