//! Crash tests that interrupt every kind of log operation. They check that acknowledged records survive, truncated
//! records do not reappear, and every sync is necessary.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::*;

/// A log's contents as seen by openraft.
#[derive(Debug, Clone, PartialEq)]
struct LogContents {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: Vec<LogEntry>,
}

impl LogContents {
    fn from_log(log: &SegmentLog) -> Self {
        Self { vote: log.vote(), purged: log.purged(), entries: log.entries().collect() }
    }

    fn last(&self) -> Option<LogId> {
        self.entries.last().map(|entry| entry.log_id).or(self.purged)
    }

    /// Picks a random openraft operation, and returns it with the expected log contents afterwards.
    fn step(&self, random: &mut Rng) -> (Step, Self) {
        let mut after = self.clone();
        let term = self.last().map_or(1, |last| last.leader_id.term);
        let next = self.last().map_or(0, |last| last.index + 1);
        let pick = self.entries.get(random.usize(..self.entries.len().max(1)));
        let step = match (random.u64(..12), pick) {
            (0 | 1, _) => {
                let vote = Vote::new(random.u64(..100), random.u64(..5));
                after.vote = Some(vote);
                Step::Vote(vote)
            }
            (2, Some(picked)) => {
                after.entries.retain(|entry| entry.log_id.index < picked.log_id.index);
                Step::Truncate(picked.log_id.index)
            }
            (3 | 4, Some(picked)) => {
                after.entries.retain(|entry| entry.log_id.index > picked.log_id.index);
                after.purged = Some(picked.log_id);
                Step::Purge(picked.log_id)
            }
            _ => {
                let batch = |index| {
                    let content = vec![random.u8(..); random.usize(..900)];
                    entry(term + random.u64(..2), index, content)
                };
                let entries: Vec<LogEntry> = (next..next + 1 + self.entries.len() as u64 % 3).map(batch).collect();
                after.entries.extend(entries.clone());
                Step::Append(entries)
            }
        };
        (step, after)
    }
}

enum Step {
    Append(Vec<LogEntry>),
    Vote(Vote),
    Truncate(u64),
    Purge(LogId),
}

impl Step {
    fn run(self, log: &mut SegmentLog) -> Result<(), LogError> {
        match self {
            Self::Append(entries) => log.append_entries(entries),
            Self::Vote(vote) => log.set_vote(vote),
            Self::Truncate(index) => log.truncate_since(index),
            Self::Purge(upto) => log.purge_upto(upto),
        }
    }
}

/// The acceptable log contents after a crash, which are the states before and after the interrupted operation.
type AllowedOutcomes = [LogContents; 2];

fn steps_until_failure(log: &mut SegmentLog, mut seen: LogContents, random: &mut Rng) -> AllowedOutcomes {
    for _ in 0..60 {
        let (step, after) = seen.step(random);
        if step.run(log).is_err() {
            return [seen, after];
        }
        assert_eq!(LogContents::from_log(log), after);
        seen = after;
    }
    [seen.clone(), seen]
}

/// Writes, crashes and reopens a log several times. Returns the labels of all syncs performed, or an error that
/// describes the lost data.
fn run(seed: u64, ignored: Option<&'static str>) -> Result<BTreeSet<&'static str>, String> {
    let mut random = Rng::with_seed(seed);
    let mut disk = SimDisk::new();
    if let Some(what) = ignored {
        disk.ignore_syncs(what);
    }
    let nothing = LogContents { vote: None, purged: None, entries: Vec::new() };
    let mut allowed = [nothing.clone(), nothing];
    for _ in 0..6 {
        // Some crashes happen while the log is being opened.
        disk.fail_after(if random.u64(..4) == 0 { random.u64(..12) } else { random.u64(..150) });
        let opened = open(&disk, 2048);
        if let Ok((mut log, _)) = opened {
            let seen = LogContents::from_log(&log);
            if !allowed.contains(&seen) {
                return Err(format!("seed {seed}: found {seen:?}, not one of {allowed:?}"));
            }
            allowed = steps_until_failure(&mut log, seen, &mut random);
        } else if disk.exists(Path::new("/")).is_ok() {
            return Err(format!("seed {seed}: {}", opened.err().unwrap()));
        }
        // Simulate either a killed process or a power loss.
        disk = if random.u64(..3) == 0 { disk.restart() } else { disk.crash(random.u64(..)) };
    }
    Ok(disk.syncs_seen())
}

#[test]
fn crash_loses_no_acknowledged_records() {
    for seed in 0..400 {
        run(seed, None).unwrap();
    }
}

#[test]
fn every_sync_is_needed() {
    let syncs: BTreeSet<_> = (0..50).flat_map(|seed| run(seed, None).unwrap()).collect();
    assert_eq!(syncs.len(), 7, "{syncs:?}");
    for what in syncs {
        let noticed = (0..2000).find(|seed| run(*seed, Some(what)).is_err());
        assert!(noticed.is_some(), "not detected when omitted: {what}");
    }
}
