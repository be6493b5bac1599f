//! The offers of waiting successors. They are kept only in the primary's memory, because a successor's key is lost when it
//! stops, and members must not approve a node that is gone.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use governance::join::MAX_PENDING;
use parking_lot::Mutex;
use protocol::handover::Offer;

/// Time after which an offer is forgotten unless the successor is heard from.
const LIFETIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Offers(Mutex<BTreeMap<String, Listing>>);

#[derive(Clone)]
pub(super) struct Listing {
    pub(super) offer: Offer,
    /// See [`protocol::handover::UpgradeStatus::is_admitted`].
    pub(super) is_admitted: bool,
    renewed: Instant,
}

impl Offers {
    /// Adds or renews an offer. Returns `false` if too many other successors are waiting. Programs that nobody has
    /// admitted are counted apart, so that they cannot crowd out the others.
    pub(super) fn renew(&self, offer: &Offer, is_admitted: bool) -> bool {
        let mut offers = self.0.lock();
        let node = &offer.key.origin.node;
        offers.retain(|id, listing| id != node && listing.renewed.elapsed() < LIFETIME);
        let has_room = offers.values().filter(|listing| listing.is_admitted == is_admitted).count() < MAX_PENDING;
        if has_room {
            offers.insert(node.clone(), Listing { offer: offer.clone(), is_admitted, renewed: Instant::now() });
        }
        has_room
    }

    /// Keeps the offer of a successor that is copying the ledger.
    pub(super) fn touch(&self, node: &str) {
        if let Some(listing) = self.0.lock().get_mut(node) {
            listing.renewed = Instant::now();
        }
    }

    pub(super) fn list(&self) -> Vec<Listing> {
        let offers = self.0.lock();
        let current = offers.values().filter(|listing| listing.renewed.elapsed() < LIFETIME);
        current.cloned().collect()
    }
}
