//! Notices from the transaction IDs in responses that a service may have lost transactions.

use std::collections::BTreeMap;

use kv::TxId;
use parking_lot::Mutex;

/// Maximum number of Raft views to track. A view change triggers a check of the previous views, so there are rarely
/// more than two.
const MAX_VIEWS: usize = 32;

/// Tracks the transactions seen in responses until the service proves that it still has them (D31).
///
/// A service that restarts from an older disk continues in a new Raft view. Its new transaction IDs then sort above the
/// lost transactions, so tracking only the highest ID would not detect the rollback.
#[derive(Debug, Default)]
pub(crate) struct RollbackDetector(Mutex<SeenViews>);

#[derive(Debug, Default)]
struct SeenViews {
    /// The highest sequence number seen in each Raft view.
    highest: BTreeMap<u64, u64>,
    /// Whether a response was older than a transaction that was already known when its request was sent.
    went_back: bool,
}

impl RollbackDetector {
    /// Records a response's transaction ID. `before` is the highest ID that was known when the request was sent.
    pub(crate) fn record(&self, tx_id: TxId, before: Option<TxId>) {
        let mut views = self.0.lock();
        views.went_back |= Some(tx_id) < before;
        let highest = views.highest.entry(tx_id.view).or_default();
        *highest = tx_id.seqno.max(*highest);
        if views.highest.len() > MAX_VIEWS {
            let last_but_one = views.highest.keys().nth_back(1).copied();
            last_but_one.map(|view| views.highest.remove(&view));
        }
    }

    /// Returns the highest transaction ID seen so far.
    pub(crate) fn highest(&self) -> Option<TxId> {
        self.0.lock().highest.last_key_value().map(|(view, seqno)| TxId::new(*view, *seqno))
    }

    /// Returns whether a rollback is possible, so that the recorded transactions need to be checked.
    pub(crate) fn is_doubtful(&self) -> bool {
        let views = self.0.lock();
        views.went_back || views.highest.len() > 1
    }

    /// Returns the highest transaction ID seen in each Raft view.
    pub(crate) fn highest_per_view(&self) -> Vec<TxId> {
        self.0.lock().highest.iter().map(|(view, seqno)| TxId::new(*view, *seqno)).collect()
    }

    /// Stops tracking the transactions that the service has confirmed it still has, except in the latest view.
    pub(crate) fn confirm(&self, there: &[TxId]) {
        let mut views = self.0.lock();
        let last = views.highest.last_key_value().map(|(view, _)| *view);
        views.highest.retain(|view, seqno| Some(*view) == last || !there.contains(&TxId::new(*view, *seqno)));
        views.went_back = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detector_with(tx_ids: &[(u64, u64)]) -> RollbackDetector {
        let seen = RollbackDetector::default();
        tx_ids.iter().for_each(|(view, seqno)| seen.record(TxId::new(*view, *seqno), None));
        seen
    }

    #[test]
    fn d31_previous_views_are_tracked_until_confirmed() {
        let seen = detector_with(&[(2, 150), (2, 149)]);
        assert_eq!((seen.highest(), seen.is_doubtful()), (Some(TxId::new(2, 150)), false));
        seen.record(TxId::new(3, 121), seen.highest());
        assert_eq!((seen.highest(), seen.is_doubtful()), (Some(TxId::new(3, 121)), true));
        let all = seen.highest_per_view();
        assert_eq!(all, [TxId::new(2, 150), TxId::new(3, 121)]);
        // A transaction that is seen after a rollback check began is not covered by that check, and must stay tracked.
        seen.record(TxId::new(2, 151), None);
        seen.confirm(&all);
        assert_eq!(seen.highest_per_view(), [TxId::new(2, 151), TxId::new(3, 121)]);
        seen.confirm(&seen.highest_per_view());
        assert_eq!((seen.highest_per_view(), seen.is_doubtful()), (vec![TxId::new(3, 121)], false));
    }

    #[test]
    fn d31_response_older_than_known_transaction_is_doubtful() {
        let seen = detector_with(&[(2, 150)]);
        // An older response is fine if its request was sent before the newer response arrived.
        seen.record(TxId::new(2, 120), Some(TxId::new(2, 119)));
        assert!(!seen.is_doubtful());
        seen.record(TxId::new(2, 121), Some(TxId::new(2, 150)));
        assert!(seen.is_doubtful());
        seen.confirm(&seen.highest_per_view());
        assert_eq!((seen.highest(), seen.is_doubtful()), (Some(TxId::new(2, 150)), false));
    }

    #[test]
    fn tracked_views_are_bounded_and_oldest_are_kept() {
        let seen = detector_with(&(2..100).map(|view| (view, 10 * view)).collect::<Vec<_>>());
        let all = seen.highest_per_view();
        assert_eq!((all.len(), all[0], seen.highest()), (MAX_VIEWS, TxId::new(2, 20), Some(TxId::new(99, 990))));
    }
}
