//! Blocks a service whose history does not match the known history.

use std::time::{Duration, Instant};

use connection::pin::Fork;

/// Initial delay before checking again for a missing transaction. The delay doubles after each check.
const MIN_PAUSE: Duration = Duration::from_secs(1);

const MAX_PAUSE: Duration = Duration::from_secs(60);

/// A block on a service whose history does not match the known history.
///
/// The only requests sent are periodic rechecks, since a missing transaction may still appear, for example if a node is
/// lagging. A conflicting receipt proves a fork and makes the block permanent.
#[derive(Debug)]
pub(super) struct ForkBlock {
    fork: Fork,
    pause: Duration,
    since: Instant,
}

impl ForkBlock {
    /// Creates the block for a detected fork. If there is an `earlier` block, its delay before the next recheck is
    /// carried over, and doubled if it has elapsed. A permanent `earlier` block is kept unchanged.
    pub(super) fn new(fork: Fork, earlier: Option<Self>) -> Self {
        let since = Instant::now();
        match earlier {
            Some(earlier) if earlier.is_final() => earlier,
            // The previous block has not expired, so keep its recheck delay instead of doubling it. Several callers may
            // report the result of the same failed check.
            Some(earlier) if earlier.is_in_effect() => Self { fork, ..earlier },
            Some(earlier) => Self { fork, pause: (earlier.pause * 2).min(MAX_PAUSE), since },
            None => Self { fork, pause: MIN_PAUSE, since },
        }
    }

    /// Returns how the service's history differs from the known history.
    pub(super) fn fork(&self) -> &Fork {
        &self.fork
    }

    /// Returns whether the block is still in effect, so that no recheck is due.
    pub(super) fn is_in_effect(&self) -> bool {
        self.is_final() || self.since.elapsed() < self.pause
    }

    fn is_final(&self) -> bool {
        matches!(self.fork, Fork::Differs { .. })
    }
}

#[cfg(test)]
mod tests {
    use kv::TxId;

    use super::*;

    fn missing() -> Fork {
        Fork::Missing { tx_id: TxId::new(2, 5), code: "Unknown".into() }
    }

    fn expired(refusal: ForkBlock) -> ForkBlock {
        ForkBlock { since: Instant::now().checked_sub(refusal.pause).unwrap(), ..refusal }
    }

    #[test]
    fn missing_transaction_is_rechecked_with_backoff() {
        let mut refusal = ForkBlock::new(missing(), None);
        let mut pauses = Vec::new();
        for _ in 0..8 {
            assert!(refusal.is_in_effect());
            pauses.push(refusal.pause.as_secs());
            let again = expired(refusal);
            assert!(!again.is_in_effect());
            refusal = ForkBlock::new(missing(), Some(again));
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        let pause = refusal.pause;
        assert_eq!(ForkBlock::new(missing(), Some(refusal)).pause, pause, "the same check");
    }

    #[test]
    fn conflicting_receipt_blocks_service_permanently() {
        let field = |text: &str| text.to_owned();
        let differs = Fork::Differs { tx_id: TxId::new(2, 5), field: "signature", pinned: field("a"), got: field("b") };
        let refusal = expired(ForkBlock::new(differs.clone(), Some(ForkBlock::new(missing(), None))));
        assert!(refusal.is_in_effect());
        assert_eq!(ForkBlock::new(missing(), Some(refusal)).fork(), &differs);
    }
}
