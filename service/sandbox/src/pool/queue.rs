//! A bounded queue that schedules scripts fairly. Each caller runs one script at a time, and callers are served round
//! robin.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};

use super::PoolOptions;
use crate::ScriptError;

/// A fair queue that grants a limited number of permits to run scripts.
pub(super) struct Queue {
    state: Mutex<QueueState>,
    changed: Condvar,
    max_queued: usize,
    max_queued_per_caller: usize,
    timeout: Duration,
}

struct QueueState {
    free_permits: usize,
    /// Callers that currently hold a permit.
    running: HashSet<String>,
    /// IDs of the queued requests, by caller.
    queued: HashMap<String, VecDeque<u64>>,
    /// The callers in `queued`, in scheduling order.
    round_robin: VecDeque<String>,
    /// Requests that have been granted a permit but whose thread has not woken up yet.
    granted: HashSet<u64>,
    next_id: u64,
}

/// Permission to run one script. Released on drop.
pub(super) struct Permit<'q> {
    queue: &'q Queue,
    caller: String,
}

impl Queue {
    pub(super) fn new(options: &PoolOptions) -> Self {
        Self {
            state: Mutex::new(QueueState {
                free_permits: options.size.max(1),
                running: HashSet::new(),
                queued: HashMap::new(),
                round_robin: VecDeque::new(),
                granted: HashSet::new(),
                next_id: 0,
            }),
            changed: Condvar::new(),
            max_queued: options.max_queued,
            max_queued_per_caller: options.max_queued_per_caller,
            timeout: options.queue_timeout,
        }
    }

    /// Blocks until `caller` is granted a permit.
    ///
    /// # Errors
    /// Returns [`ScriptError::Busy`] if the queue is full or the timeout expires.
    pub(super) fn acquire(&self, caller: &str) -> Result<Permit<'_>, ScriptError> {
        let deadline = Instant::now() + self.timeout;
        let mut state = self.state.lock();
        let id = self.enqueue(&mut state, caller)?;
        state.grant_permits();
        while !state.granted.remove(&id) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                state.cancel(caller, id);
                return Err(ScriptError::Busy { limit: self.max_queued });
            }
            self.changed.wait_for(&mut state, left);
        }
        Ok(Permit { queue: self, caller: caller.to_owned() })
    }

    fn enqueue(&self, state: &mut QueueState, caller: &str) -> Result<u64, ScriptError> {
        let all: usize = state.queued.values().map(VecDeque::len).sum();
        if all >= self.max_queued {
            return Err(ScriptError::Busy { limit: self.max_queued });
        }
        if state.queued.get(caller).is_some_and(|own| own.len() >= self.max_queued_per_caller) {
            return Err(ScriptError::Busy { limit: self.max_queued_per_caller });
        }
        let id = state.next_id;
        state.next_id = id.wrapping_add(1);
        let own = state.queued.entry(caller.to_owned()).or_default();
        own.push_back(id);
        if own.len() == 1 {
            state.round_robin.push_back(caller.to_owned());
        }
        Ok(id)
    }
}

impl QueueState {
    /// Grants the free permits to queued callers that have no running script.
    fn grant_permits(&mut self) {
        while self.free_permits > 0 {
            let Some(at) = self.round_robin.iter().position(|caller| !self.running.contains(caller)) else {
                return;
            };
            let Some(caller) = self.round_robin.remove(at) else {
                return;
            };
            let Some(id) = self.queued.get_mut(&caller).and_then(VecDeque::pop_front) else {
                continue;
            };
            if self.queued.get(&caller).is_some_and(VecDeque::is_empty) {
                self.queued.remove(&caller);
            } else {
                self.round_robin.push_back(caller.clone());
            }
            self.free_permits -= 1;
            self.granted.insert(id);
            self.running.insert(caller);
        }
    }

    /// Removes a request from the queue before it has been granted a permit.
    fn cancel(&mut self, caller: &str, id: u64) {
        let Some(own) = self.queued.get_mut(caller) else { return };
        own.retain(|other| *other != id);
        if own.is_empty() {
            self.queued.remove(caller);
            self.round_robin.retain(|other| other != caller);
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        state.running.remove(&self.caller);
        state.free_permits += 1;
        state.grant_permits();
        drop(state);
        self.queue.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread};

    use super::*;

    fn queue(size: usize, max_queued: usize, timeout: Duration) -> Queue {
        let mut options = PoolOptions::new("/nothing", []);
        (options.size, options.max_queued, options.queue_timeout) = (size, max_queued, timeout);
        Queue::new(&options)
    }

    #[test]
    fn caller_holds_one_permit_at_a_time() {
        let queue = queue(2, 10, Duration::ZERO);
        let _a = queue.acquire("a").unwrap();
        assert!(matches!(queue.acquire("a"), Err(ScriptError::Busy { .. })));
        let _b = queue.acquire("b").unwrap();
        assert!(matches!(queue.acquire("c"), Err(ScriptError::Busy { .. })));
    }

    #[test]
    fn timed_out_request_is_dequeued() {
        let queue = queue(1, 10, Duration::from_millis(5));
        let a = queue.acquire("a").unwrap();
        assert!(queue.acquire("b").is_err());
        drop(a);
        let _c = queue.acquire("c").unwrap();
        assert!(queue.state.lock().queued.is_empty() && queue.state.lock().round_robin.is_empty());
    }

    #[test]
    fn full_queue_fails_immediately() {
        let queue = queue(1, 0, Duration::from_secs(60));
        assert_eq!(queue.acquire("a").err(), Some(ScriptError::Busy { limit: 0 }));
    }

    #[test]
    fn callers_are_scheduled_round_robin() {
        let queue = queue(1, 100, Duration::from_secs(10));
        let (sender, order) = mpsc::channel();
        let first = queue.acquire("z").unwrap();
        thread::scope(|scope| {
            for (number, caller) in ["a", "a", "a", "b"].into_iter().enumerate() {
                let queue = &queue;
                let sender = sender.clone();
                scope.spawn(move || {
                    let _permit = queue.acquire(caller).unwrap();
                    sender.send(caller).unwrap();
                });
                while queue.state.lock().queued.values().map(VecDeque::len).sum::<usize>() <= number {
                    thread::yield_now();
                }
            }
            drop(first);
        });
        drop(sender);
        assert_eq!(order.iter().collect::<String>(), "abaa");
    }
}
