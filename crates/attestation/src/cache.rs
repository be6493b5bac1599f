//! A cache for verified data that many pieces of evidence share.

use std::collections::{HashMap, VecDeque};

use crypto::Digest;

use crate::{Check, Result, Trail};

/// A fixed-capacity cache of verified values, keyed by the digest of their source. The oldest entry is evicted first.
#[derive(Debug)]
pub(crate) struct FifoCache<V> {
    capacity: usize,
    found: HashMap<Digest, V>,
    order: VecDeque<Digest>,
}

impl<V: Clone> FifoCache<V> {
    /// Creates a cache that holds at most `capacity` entries. A capacity of 0 disables caching.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, found: HashMap::new(), order: VecDeque::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.found.len()
    }

    /// Returns the cached value for `digest`, or runs `verify` and caches its result. `checks` lists the checks that
    /// `verify` performs, so that a cache hit can still record them as passed in `trail`. Failures are not cached.
    pub(crate) fn get_or_verify(
        &mut self,
        digest: Digest,
        checks: &[Check],
        trail: &mut Trail,
        verify: impl FnOnce(&mut Trail) -> Result<V>,
    ) -> Result<V> {
        if let Some(value) = self.found.get(&digest) {
            return checks.iter().try_for_each(|check| trail.record(*check, Ok(()))).map(|()| value.clone());
        }
        let value = verify(trail)?;
        self.insert(digest, value.clone());
        Ok(value)
    }

    fn insert(&mut self, digest: Digest, value: V) {
        if self.capacity == 0 {
            return;
        }
        if self.order.len() >= self.capacity
            && let Some(oldest) = self.order.pop_front()
        {
            self.found.remove(&oldest);
        }
        self.order.push_back(digest);
        self.found.insert(digest, value);
    }
}
