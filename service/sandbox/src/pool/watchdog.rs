//! Kills processes that exceed their time limit, and reaps killed ones.

use std::{
    collections::HashMap,
    panic::{AssertUnwindSafe, catch_unwind},
    process::Child,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use super::cpu_time::{CpuClock, TICK};
use crate::ScriptError;

/// Limit of a process's wall-clock time, as a multiple of its CPU time limit.
const WALL_CLOCK_FACTOR: u32 = 10;

/// Interval at which killed processes are polled for their exit.
const REAP_INTERVAL: Duration = Duration::from_millis(20);

/// Pause before the watchdog runs again after a panic.
const RESTART_PAUSE: Duration = Duration::from_millis(100);

/// A child process that both its owner and the watchdog may kill.
pub(super) type Process = Arc<Mutex<Child>>;

/// A thread that kills each guarded process at its deadline. That closes the process's pipes, so neither a blocked read
/// nor a blocked write outlives the deadline.
pub(super) struct Watchdog {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// State shared by the thread and the owners of processes.
#[derive(Default)]
pub(super) struct Shared {
    state: Mutex<WatchdogState>,
    changed: Condvar,
}

#[derive(Default)]
struct WatchdogState {
    guarded: HashMap<u64, Guarded>,
    next_id: u64,
    /// When the thread wakes up by itself; `None` if it waits for a change.
    wakeup: Option<Instant>,
    /// Killed processes that are not reaped yet. They run at a low priority, so their exit may take a while.
    killed: Vec<Process>,
    stop: bool,
}

struct Guarded {
    process: Process,
    limit: Limit,
    next_check: Instant,
    killed: Option<KillReason>,
}

/// Time limit of a process.
enum Limit {
    /// Wall-clock time; it has passed at the first check.
    WallClock,
    /// `time` of CPU time beyond `before`, and wall-clock time until `latest`.
    Cpu {
        pid: u32,
        before: Option<Duration>,
        time: Duration,
        latest: Instant,
    },
}

/// The limit for which the watchdog killed a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KillReason {
    /// The process used up its time.
    TimeLimit,
    /// The machine gave the process too little CPU time within the wall-clock limit.
    Starved,
}

/// Keeps a process guarded until dropped.
pub(super) struct Guard {
    shared: Arc<Shared>,
    id: u64,
}

impl Watchdog {
    pub(super) fn start() -> Result<Self, ScriptError> {
        let shared = Arc::<Shared>::default();
        let thread = thread::Builder::new()
            .name("script-watchdog".to_owned())
            .spawn({
                let shared = Arc::clone(&shared);
                // Without it, endless scripts would run for ever.
                move || {
                    while catch_unwind(AssertUnwindSafe(|| shared.run())).is_err() {
                        thread::sleep(RESTART_PAUSE);
                    }
                }
            })
            .map_err(|error| ScriptError::host(format!("failed to start the watchdog thread: {error}")))?;
        Ok(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// Returns the handle with which owners have their processes guarded and killed.
    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }
}

impl Guard {
    /// Returns the reason if the watchdog killed the process.
    pub(super) fn kill_reason(&self) -> Option<KillReason> {
        self.shared
            .lock()
            .guarded
            .get(&self.id)
            .and_then(|guarded| guarded.killed)
    }
}

impl Shared {
    /// Kills a process after `time` on the wall clock, unless the guard is dropped first.
    pub(super) fn guard_wall_clock(self: &Arc<Self>, process: &Process, time: Duration) -> Guard {
        self.guard(process, Limit::WallClock, time)
    }

    /// Kills a process once it has used `time` of CPU time since `before`, or has not been given that much within
    /// [`WALL_CLOCK_FACTOR`] times as long and `patience`, unless the guard is dropped first.
    pub(super) fn guard_cpu(
        self: &Arc<Self>,
        process: &Process,
        before: Option<Duration>,
        time: Duration,
        patience: Duration,
    ) -> Guard {
        let pid = lock(process).id();
        let latest = Instant::now() + time * WALL_CLOCK_FACTOR + patience;
        self.guard(
            process,
            Limit::Cpu {
                pid,
                before,
                time,
                latest,
            },
            time,
        )
    }

    fn guard(self: &Arc<Self>, process: &Process, limit: Limit, time: Duration) -> Guard {
        let mut state = self.lock();
        let id = state.next_id;
        state.next_id = id.wrapping_add(1);
        let next_check = Instant::now() + time;
        state.guarded.insert(
            id,
            Guarded {
                process: Arc::clone(process),
                limit,
                next_check,
                killed: None,
            },
        );
        let is_in_time = state.wakeup.is_some_and(|wakeup| wakeup <= next_check);
        drop(state);
        // Most scripts end long before their first check. Waking the thread for each would take it longer than some run.
        if !is_in_time {
            self.changed.notify_one();
        }
        Guard {
            shared: Arc::clone(self),
            id,
        }
    }

    /// Kills a process. The watchdog's thread reaps it.
    pub(super) fn kill(&self, process: &Process) {
        kill(process);
        self.lock().killed.push(Arc::clone(process));
        self.changed.notify_one();
    }

    fn run(&self) {
        let mut state = self.lock();
        while !state.stop {
            let now = Instant::now();
            state.kill_overdue(now);
            state.killed.retain(is_running);
            let pause = state.next_wakeup(now);
            state.wakeup = pause.map(|pause| now + pause);
            state = match pause {
                Some(pause) => {
                    self.changed
                        .wait_timeout(state, pause)
                        .unwrap_or_else(PoisonError::into_inner)
                        .0
                }
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
        }
        for process in std::mem::take(&mut state.killed) {
            // Fails only if the process is reaped already.
            let _ = lock(&process).wait();
        }
    }

    fn lock(&self) -> MutexGuard<'_, WatchdogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WatchdogState {
    fn kill_overdue(&mut self, now: Instant) {
        for guarded in self
            .guarded
            .values_mut()
            .filter(|guarded| guarded.killed.is_none() && guarded.next_check <= now)
        {
            match guarded.limit.check(now) {
                Ok(next_check) => guarded.next_check = next_check,
                Err(reason) => {
                    guarded.killed = Some(reason);
                    kill(&guarded.process);
                }
            }
        }
    }

    /// Returns the time until the next check; `None` if only a change of this state can require one.
    fn next_wakeup(&self, now: Instant) -> Option<Duration> {
        let running = self.guarded.values().filter(|guarded| guarded.killed.is_none());
        let check = running
            .map(|guarded| guarded.next_check.saturating_duration_since(now))
            .min();
        let reap = if self.killed.is_empty() {
            None
        } else {
            Some(REAP_INTERVAL)
        };
        [check, reap].into_iter().flatten().min()
    }
}

impl Limit {
    /// Returns the time of the next check, or the reason to kill the process now.
    fn check(&self, now: Instant) -> Result<Instant, KillReason> {
        let Self::Cpu {
            pid,
            before,
            time,
            latest,
        } = self
        else {
            return Err(KillReason::TimeLimit);
        };
        // If the CPU time cannot be measured, the limit applies to the wall clock, where it has passed by now.
        let (Some(before), Some(so_far)) = (before, CpuClock::of(*pid).used()) else {
            return Err(KillReason::TimeLimit);
        };
        let left = time.saturating_sub(so_far.saturating_sub(*before));
        if left.is_zero() {
            Err(KillReason::TimeLimit)
        } else if now >= *latest {
            Err(KillReason::Starved)
        } else {
            Ok((now + left.max(TICK)).min(*latest))
        }
    }
}

/// Locks a process. Only the final reaping in [`Shared::run`] blocks while it holds this lock.
pub(super) fn lock(process: &Process) -> MutexGuard<'_, Child> {
    process.lock().unwrap_or_else(PoisonError::into_inner)
}

fn kill(process: &Process) {
    // Fails only if the process has exited.
    let _ = lock(process).kill();
}

fn is_running(process: &Process) -> bool {
    matches!(lock(process).try_wait(), Ok(None))
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.shared.lock().guarded.remove(&self.id);
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.shared.lock().stop = true;
        self.shared.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use crate::pool::watchdog::*;

    #[test]
    fn a_short_limit_is_kept_while_a_longer_one_runs() {
        let watchdog = Watchdog::start().unwrap();
        let shared = watchdog.shared();
        let [patient, hasty] =
            [(), ()].map(|()| Arc::new(Mutex::new(Command::new("sleep").arg("60").spawn().unwrap())));
        let _long = shared.guard_wall_clock(&patient, Duration::from_secs(60));
        while shared.lock().wakeup.is_none() {
            thread::yield_now();
        }
        let short = shared.guard_wall_clock(&hasty, Duration::from_millis(10));
        let started = Instant::now();
        while short.kill_reason().is_none() {
            assert!(started.elapsed() < Duration::from_secs(30));
            thread::sleep(Duration::from_millis(1));
        }
        for process in [&patient, &hasty] {
            shared.kill(process);
        }
    }
}
