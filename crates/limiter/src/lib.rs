//! Admission control that limits concurrent work by count, by bytes and per caller.
//!
//! Work that would exceed a limit is rejected immediately rather than queued, because a queue would need a limit of its
//! own.
//!
//! ```
//! use limiter::{Limit, Limiter};
//!
//! const STREAMS: Limit = Limit::slots("event streams", 256).per_caller(32);
//! let streams = Limiter::new(STREAMS);
//! let permit = streams.admit_caller("member 1")?;
//! assert_eq!(streams.in_use(), 1);
//! drop(permit);
//! # Ok::<(), limiter::LimitExceeded>(())
//! ```

use std::{
    collections::HashMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// A plural noun for the work, such as "event streams", used in error messages and documentation.
    pub name: &'static str,
    /// Maximum number of concurrent units of work.
    pub slots: usize,
    /// Maximum total bytes held by all concurrent units of work.
    pub bytes: u64,
    /// Maximum number of concurrent units of work for a single caller.
    pub slots_per_caller: usize,
    /// Seconds after which a rejected caller can retry. This should be roughly how long a unit of work takes.
    pub retry_after: u32,
}

impl Limit {
    /// Creates a limit on the number of concurrent units of work.
    pub const fn slots(name: &'static str, slots: usize) -> Self {
        Self { name, slots, bytes: u64::MAX, slots_per_caller: usize::MAX, retry_after: 1 }
    }

    /// Creates a limit on the total bytes held by all concurrent units of work.
    pub const fn bytes(name: &'static str, bytes: u64) -> Self {
        Self::slots(name, usize::MAX).and_bytes(bytes)
    }

    /// Adds a limit on the total bytes held.
    #[must_use]
    pub const fn and_bytes(self, bytes: u64) -> Self {
        Self { bytes, ..self }
    }

    /// Adds a limit on each caller's number of concurrent units of work.
    #[must_use]
    pub const fn per_caller(self, slots_per_caller: usize) -> Self {
        Self { slots_per_caller, ..self }
    }

    /// Sets the number of seconds after which a rejected caller can retry. The default is 1.
    #[must_use]
    pub const fn retry_after(self, retry_after: u32) -> Self {
        Self { retry_after, ..self }
    }
}

/// Admits work within a [`Limit`]. Clones share the same usage counters.
#[derive(Debug, Clone)]
pub struct Limiter {
    shared: Arc<LimiterState>,
}

#[derive(Debug)]
struct LimiterState {
    limit: Limit,
    slots: AtomicUsize,
    bytes: AtomicU64,
    /// Number of slots in use per caller. Callers with no slots have no entry.
    callers: Mutex<HashMap<String, usize>>,
}

/// A permit for one unit of work. Dropping it releases its slot and bytes.
#[derive(Debug)]
pub struct Permit {
    shared: Arc<LimiterState>,
    position: usize,
    bytes: u64,
    caller: Option<String>,
}

/// The error returned when admitting work would exceed a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LimitExceeded {
    pub limit: Limit,
    pub bound: Bound,
}

/// Identifies one of the bounds in a [`Limit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    /// The total number of slots ([`Limit::slots`]).
    Slots,
    /// The total number of bytes ([`Limit::bytes`]).
    Bytes,
    /// The number of slots per caller ([`Limit::slots_per_caller`]).
    SlotsPerCaller,
}

impl Limiter {
    pub fn new(limit: Limit) -> Self {
        let (slots, bytes, callers) = Default::default();
        Self { shared: Arc::new(LimiterState { limit, slots, bytes, callers }) }
    }

    /// Admits one unit of work.
    ///
    /// # Errors
    /// Returns [`LimitExceeded`] if all slots are in use.
    pub fn admit(&self) -> Result<Permit, LimitExceeded> {
        self.admit_bytes(0)
    }

    /// Admits one unit of work that holds `bytes`. A unit that is larger than the byte limit counts as the whole limit,
    /// so it is admitted only if no other bytes are held.
    ///
    /// # Errors
    /// Returns [`LimitExceeded`] if all slots are in use or the bytes are not available.
    pub fn admit_bytes(&self, bytes: u64) -> Result<Permit, LimitExceeded> {
        let position = self.shared.take_slot()?;
        let mut permit = Permit { shared: self.shared.clone(), position, bytes: 0, caller: None };
        permit.grow_to(bytes)?;
        Ok(permit)
    }

    /// Admits one unit of work on behalf of `caller`.
    ///
    /// # Errors
    /// Returns [`LimitExceeded`] if all slots, or all of this caller's slots, are in use.
    pub fn admit_caller(&self, caller: impl Into<String>) -> Result<Permit, LimitExceeded> {
        let caller = caller.into();
        self.shared.take_share(&caller)?;
        match self.admit() {
            Ok(mut permit) => {
                permit.caller = Some(caller);
                Ok(permit)
            }
            Err(exceeded) => {
                self.shared.release_share(&caller);
                Err(exceeded)
            }
        }
    }

    /// Returns the number of units of work in progress.
    pub fn in_use(&self) -> usize {
        self.shared.slots.load(Relaxed)
    }
}

impl LimiterState {
    /// Takes a slot and returns the number of slots now in use.
    fn take_slot(&self) -> Result<usize, LimitExceeded> {
        let next = |used: usize| (used < self.limit.slots).then_some(used + 1);
        let before = self.slots.fetch_update(Relaxed, Relaxed, next).map_err(|_| self.exceeded(Bound::Slots))?;
        Ok(before + 1)
    }

    fn take_share(&self, caller: &str) -> Result<(), LimitExceeded> {
        let mut callers = self.callers.lock();
        match callers.get_mut(caller) {
            Some(used) if *used >= self.limit.slots_per_caller => Err(self.exceeded(Bound::SlotsPerCaller)),
            Some(used) => {
                *used += 1;
                Ok(())
            }
            None => {
                callers.insert(caller.to_owned(), 1);
                Ok(())
            }
        }
    }

    fn release_share(&self, caller: &str) {
        let mut callers = self.callers.lock();
        match callers.get_mut(caller) {
            Some(used) if *used > 1 => *used -= 1,
            _ => drop(callers.remove(caller)),
        }
    }

    fn exceeded(&self, bound: Bound) -> LimitExceeded {
        LimitExceeded { limit: self.limit, bound }
    }
}

impl Permit {
    /// Returns the number of units of work that were in progress when this permit was issued, including its own.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Increases the bytes held by this permit to `bytes`. Does nothing if the permit already holds at least that many.
    ///
    /// # Errors
    /// Returns [`LimitExceeded`] if the bytes are not available, leaving the permit unchanged.
    pub fn grow_to(&mut self, bytes: u64) -> Result<(), LimitExceeded> {
        let limit = self.shared.limit.bytes;
        let more = bytes.min(limit).saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        let next = |used: u64| used.checked_add(more).filter(|all| *all <= limit);
        let taken = self.shared.bytes.fetch_update(Relaxed, Relaxed, next);
        taken.map_err(|_| self.shared.exceeded(Bound::Bytes))?;
        self.bytes += more;
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Some(caller) = &self.caller {
            self.shared.release_share(caller);
        }
        if self.bytes > 0 {
            self.shared.bytes.fetch_sub(self.bytes, Relaxed);
        }
        self.shared.slots.fetch_sub(1, Relaxed);
    }
}

impl fmt::Display for LimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Limit { name, slots, bytes, slots_per_caller, .. } = self.limit;
        match self.bound {
            Bound::Slots => write!(f, "the limit of {slots} concurrent {name} has been reached"),
            Bound::Bytes => write!(f, "the limit of {} MiB for {name} has been reached", bytes >> 20),
            Bound::SlotsPerCaller => write!(f, "the limit of {slots_per_caller} {name} per caller has been reached"),
        }
    }
}

impl std::error::Error for LimitExceeded {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_permit_releases_slot() {
        let limiter = Limiter::new(Limit::slots("jobs", 2));
        let first = limiter.admit().unwrap();
        let second = limiter.admit().unwrap();
        assert_eq!((first.position(), second.position()), (1, 2));
        assert_eq!(limiter.admit().unwrap_err().to_string(), "the limit of 2 concurrent jobs has been reached");
        drop(first);
        assert_eq!(limiter.in_use(), 1);
        assert!(limiter.admit().is_ok());
    }

    #[test]
    fn growing_permit_counts_towards_byte_limit() {
        let limiter = Limiter::new(Limit::bytes("uploads", 4 << 20));
        let mut upload = limiter.admit_bytes(1 << 20).unwrap();
        upload.grow_to(3 << 20).unwrap();
        upload.grow_to(2 << 20).unwrap();
        let exceeded = limiter.admit_bytes((1 << 20) + 1).unwrap_err();
        assert_eq!(exceeded.to_string(), "the limit of 4 MiB for uploads has been reached");
        assert_eq!(limiter.in_use(), 1, "a refused unit releases its slot");
        let other = limiter.admit_bytes(1 << 20).unwrap();
        assert_eq!(upload.grow_to(4 << 20).unwrap_err().bound, Bound::Bytes);
        drop((upload, other));
        let all = limiter.admit_bytes(u64::MAX).expect("a unit larger than the limit is admitted alone");
        assert!(limiter.admit_bytes(1).is_err());
        drop(all);
        assert!(limiter.admit_bytes(4 << 20).is_ok());
    }

    #[test]
    fn per_caller_limit_leaves_slots_for_other_callers() {
        let limiter = Limiter::new(Limit::slots("streams", 3).per_caller(2));
        let mut permits = vec![limiter.admit_caller("a").unwrap(), limiter.admit_caller("a").unwrap()];
        let exceeded = limiter.admit_caller("a").unwrap_err();
        assert_eq!(exceeded.to_string(), "the limit of 2 streams per caller has been reached");
        permits.push(limiter.admit_caller("b").unwrap());
        assert_eq!(limiter.admit_caller("b").unwrap_err().bound, Bound::Slots);
        permits.clear();
        assert!(limiter.admit_caller("a").is_ok());
        assert!(limiter.shared.callers.lock().is_empty(), "callers without permits are forgotten");
    }
}
