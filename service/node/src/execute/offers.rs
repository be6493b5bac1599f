//! The offers of waiting successors. They are kept only in the primary's memory, because a successor's key is lost when it
//! stops, and members must not approve a node that is gone.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use governance::join::MAX_PENDING;
use protocol::handover::Offer;
use supervisor::Mutex;

/// Time after which an offer is forgotten unless the successor is heard from.
const LIFETIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Offers(Mutex<BTreeMap<String, (Offer, Instant)>>);

impl Offers {
    /// Adds or renews an offer. Returns `false` if too many other successors are waiting.
    pub(super) fn renew(&self, offer: &Offer) -> bool {
        let mut offers = self.0.lock();
        let node = &offer.key.origin.node;
        offers.retain(|id, (_, at)| id != node && at.elapsed() < LIFETIME);
        let has_room = offers.len() < MAX_PENDING;
        if has_room {
            offers.insert(node.clone(), (offer.clone(), Instant::now()));
        }
        has_room
    }

    /// Keeps the offer of a successor that is copying the ledger.
    pub(super) fn touch(&self, node: &str) {
        if let Some((_, at)) = self.0.lock().get_mut(node) {
            *at = Instant::now();
        }
    }

    pub(super) fn list(&self) -> Vec<Offer> {
        let offers = self.0.lock();
        let current = offers.values().filter(|(_, at)| at.elapsed() < LIFETIME);
        current.map(|(offer, _)| offer.clone()).collect()
    }
}
