//! Kills script hosts that exceed their time limit, and reaps killed processes.

use std::{
    collections::HashMap,
    panic::{AssertUnwindSafe, catch_unwind},
    process::Child,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};

use super::cpu_time::{CpuClock, TICK};
use crate::ScriptError;

/// A process's wall-clock limit, as a multiple of its CPU time limit.
const WALL_CLOCK_FACTOR: u32 = 10;

/// Interval at which killed processes are polled for their exit.
const REAP_INTERVAL: Duration = Duration::from_millis(20);

/// Delay before the watchdog loop restarts after a panic.
const RESTART_PAUSE: Duration = Duration::from_millis(100);

/// A child process that both its owner and the watchdog may kill. Only the final reaping in [`WatchdogHandle::run`]
/// blocks while holding the lock.
pub(super) type Process = Arc<Mutex<Child>>;

/// A thread that kills each guarded process at its deadline. Killing a process closes its pipes, so no blocked read or
/// write outlives the deadline.
pub(super) struct Watchdog {
    shared: Arc<WatchdogHandle>,
    thread: Option<JoinHandle<()>>,
}

/// State shared between the watchdog thread and the owners of the guarded processes.
#[derive(Default)]
pub(super) struct WatchdogHandle {
    state: Mutex<WatchdogState>,
    changed: Condvar,
}

#[derive(Default)]
struct WatchdogState {
    guarded: HashMap<u64, GuardedProcess>,
    next_id: u64,
    /// When the watchdog thread next wakes up on a timer, or `None` if it is waiting only for a notification.
    wakeup: Option<Instant>,
    /// Killed processes that have not been reaped yet. They run at low priority, so they can take a while to exit.
    killed: Vec<Process>,
    stop: bool,
}

struct GuardedProcess {
    process: Process,
    limit: Limit,
    next_check: Instant,
    killed: Option<KillReason>,
}

enum Limit {
    /// A wall-clock limit. The watchdog first checks the process at the deadline, so any check of this limit kills the
    /// process.
    WallClock,
    /// The process can use `time` of CPU time on top of the baseline `before`, and must finish by the wall-clock
    /// deadline `latest`.
    Cpu { pid: u32, before: Option<Duration>, time: Duration, latest: Instant },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KillReason {
    /// The process exceeded its time limit.
    TimeLimit,
    /// The wall-clock deadline passed before the process had received its CPU time.
    Starved,
}

/// Keeps a process under the watchdog's time limit until this guard is dropped.
pub(super) struct Guard {
    shared: Arc<WatchdogHandle>,
    id: u64,
}

impl Watchdog {
    pub(super) fn start() -> Result<Self, ScriptError> {
        let shared = Arc::<WatchdogHandle>::default();
        let thread = thread::Builder::new()
            .name("script-watchdog".to_owned())
            .spawn({
                let shared = Arc::clone(&shared);
                // Restart the watchdog after a panic, since otherwise endless scripts would never be killed.
                move || {
                    while catch_unwind(AssertUnwindSafe(|| shared.run())).is_err() {
                        thread::sleep(RESTART_PAUSE);
                    }
                }
            })
            .map_err(|error| ScriptError::host(format!("failed to start the watchdog thread: {error}")))?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Returns the handle that process owners use to guard and kill their processes.
    pub(super) fn shared(&self) -> Arc<WatchdogHandle> {
        Arc::clone(&self.shared)
    }
}

impl Guard {
    /// Returns why the watchdog killed the process, or `None` if it has not.
    pub(super) fn kill_reason(&self) -> Option<KillReason> {
        self.shared.state.lock().guarded.get(&self.id).and_then(|guarded| guarded.killed)
    }
}

impl WatchdogHandle {
    /// Kills `process` after `time` of wall-clock time, unless the returned guard is dropped first.
    pub(super) fn guard_wall_clock(self: &Arc<Self>, process: &Process, time: Duration) -> Guard {
        self.guard(process, Limit::WallClock, time)
    }

    /// Kills `process` once it has used `time` of CPU time beyond the baseline `before`, or after a wall-clock time of
    /// [`WALL_CLOCK_FACTOR`] × `time` + `patience`. Dropping the returned guard cancels both limits.
    pub(super) fn guard_cpu(
        self: &Arc<Self>,
        process: &Process,
        before: Option<Duration>,
        time: Duration,
        patience: Duration,
    ) -> Guard {
        let pid = process.lock().id();
        let latest = Instant::now() + time * WALL_CLOCK_FACTOR + patience;
        self.guard(process, Limit::Cpu { pid, before, time, latest }, time)
    }

    fn guard(self: &Arc<Self>, process: &Process, limit: Limit, time: Duration) -> Guard {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id = id.wrapping_add(1);
        let next_check = Instant::now() + time;
        state.guarded.insert(id, GuardedProcess { process: Arc::clone(process), limit, next_check, killed: None });
        let is_in_time = state.wakeup.is_some_and(|wakeup| wakeup <= next_check);
        drop(state);
        // Wake the watchdog thread only if it would otherwise miss the first check. Most scripts finish long before
        // that check, and a wake-up costs more than running some scripts.
        if !is_in_time {
            self.changed.notify_one();
        }
        Guard { shared: Arc::clone(self), id }
    }

    /// Kills a process and leaves it for the watchdog thread to reap.
    pub(super) fn kill(&self, process: &Process) {
        kill(process);
        self.state.lock().killed.push(Arc::clone(process));
        self.changed.notify_one();
    }

    fn run(&self) {
        let mut state = self.state.lock();
        while !state.stop {
            let now = Instant::now();
            state.kill_overdue(now);
            state.killed.retain(is_running);
            let pause = state.next_wakeup(now);
            state.wakeup = pause.map(|pause| now + pause);
            match pause {
                Some(pause) => _ = self.changed.wait_for(&mut state, pause),
                None => self.changed.wait(&mut state),
            }
        }
        for process in std::mem::take(&mut state.killed) {
            // Ignore the result, because `wait` fails only if the process has already been reaped.
            let _ = process.lock().wait();
        }
    }
}

impl WatchdogState {
    fn kill_overdue(&mut self, now: Instant) {
        for guarded in self.guarded.values_mut().filter(|guarded| guarded.killed.is_none() && guarded.next_check <= now)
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

    /// Returns the time until the next check, or `None` if no check is due until the state changes.
    fn next_wakeup(&self, now: Instant) -> Option<Duration> {
        let running = self.guarded.values().filter(|guarded| guarded.killed.is_none());
        let check = running.map(|guarded| guarded.next_check.saturating_duration_since(now)).min();
        let reap = if self.killed.is_empty() { None } else { Some(REAP_INTERVAL) };
        [check, reap].into_iter().flatten().min()
    }
}

impl Limit {
    /// Returns when to check the process next, or the reason to kill it now.
    fn check(&self, now: Instant) -> Result<Instant, KillReason> {
        let Self::Cpu { pid, before, time, latest } = self else {
            return Err(KillReason::TimeLimit);
        };
        // If the process's CPU time cannot be measured, apply the limit to wall-clock time instead. That much time has
        // already passed by the first check, so kill the process.
        let (Some(before), Some(so_far)) = (before, CpuClock::for_pid(*pid).used()) else {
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

fn kill(process: &Process) {
    // Ignore the result, because `kill` fails only if the process has already exited.
    let _ = process.lock().kill();
}

fn is_running(process: &Process) -> bool {
    matches!(process.lock().try_wait(), Ok(None))
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.shared.state.lock().guarded.remove(&self.id);
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.shared.state.lock().stop = true;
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
    fn short_limit_is_enforced_while_longer_limit_is_pending() {
        let watchdog = Watchdog::start().unwrap();
        let shared = watchdog.shared();
        let [patient, hasty] =
            [(), ()].map(|()| Arc::new(Mutex::new(Command::new("sleep").arg("60").spawn().unwrap())));
        let _long = shared.guard_wall_clock(&patient, Duration::from_secs(60));
        while shared.state.lock().wakeup.is_none() {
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
