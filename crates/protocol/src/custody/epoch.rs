//! The share holders of one ledger secret, and the groups of recovery keys that can decrypt it.

use std::collections::BTreeSet;

use crypto::PeerPublicKey;
use serde::{Deserialize, Serialize};

/// The share holders, the threshold and the voters for the ledger secrets of one period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epoch {
    /// The number of participants' shares that reconstruct the secret.
    pub threshold: u64,
    /// The holders, ordered by member ID.
    pub holders: Vec<Holder>,
    /// The IDs of the voting members, in order. Together they can choose other holders, also on a copy of a disk from
    /// this epoch. Empty if an operator can replace the constitution without their votes.
    #[serde(default)]
    pub voters: Vec<String>,
    /// The digests of the holders' keys that were unconfirmed when the epoch started. Any member may hold such a key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<String>,
}

/// An active member that holds a recovery share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The member ID.
    pub member: String,
    /// The [digest](recovery_key_digest) of the key that decrypts the member's share.
    pub key: String,
    /// Whether the member is a recovery owner, whose share is the whole secret.
    pub owner: bool,
}

/// Returns the hex-encoded SHA-256 of a PEM public key's DER encoding, or `None` if `pem` is not a public key.
pub fn recovery_key_digest(pem: &str) -> Option<String> {
    let key = PeerPublicKey::from_pem(pem).ok()?;
    Some(crypto::sha256_hex(key.spki_der()))
}

impl Epoch {
    /// Returns whether the holders for which `is_included` is true can reconstruct the secret together.
    pub fn is_quorum(&self, is_included: impl Fn(&Holder) -> bool) -> bool {
        let included = self.holders.iter().filter(|holder| is_included(holder));
        included.map(|holder| self.weight(holder)).sum::<u64>() >= self.needed()
    }

    /// Returns the members that can reconstruct the secret with their own recovery key alone. This includes members
    /// whose key is registered for enough other members.
    pub fn sole_readers(&self) -> impl Iterator<Item = &Holder> {
        let holders = self.holders.iter();
        holders.filter(|holder| self.key_weight(&holder.key) >= self.needed())
    }

    /// Returns whether a member and the unconfirmed keys form a quorum. `is_confirmed` says whether a holder has confirmed
    /// its key since the epoch started.
    pub fn may_be_read_by(&self, member: &str, is_confirmed: impl Fn(&Holder) -> bool) -> bool {
        self.is_quorum(|holder| {
            holder.member == member || (self.unconfirmed.contains(&holder.key) && !is_confirmed(holder))
        })
    }

    /// Returns whether `other` has the same holders, threshold and voters. Confirming a key does not change who can read.
    pub fn has_same_members(&self, other: &Self) -> bool {
        self.threshold == other.threshold && self.holders == other.holders && self.voters == other.voters
    }

    /// Returns whether every group that could obtain the secrets of `earlier`, with its shares or with its votes, can also
    /// obtain the secrets of this epoch.
    #[must_use]
    pub fn keeps_readers_of(&self, earlier: &Self) -> bool {
        let still_decide = self.voters.iter().all(|voter| earlier.voters.contains(voter));
        let are_quorum = self.is_quorum(|holder| earlier.voters.contains(&holder.member));
        self.keeps_quorums_of(earlier) && (still_decide || are_quorum)
    }

    /// Returns whether every set of recovery keys that is a quorum of `earlier` is also a quorum of this epoch.
    #[must_use]
    pub fn keeps_quorums_of(&self, earlier: &Self) -> bool {
        // A knapsack problem: `least[n]` is the lowest weight, in this epoch, of the key sets whose weight in the
        // earlier epoch is at least `n`. Listing the quorums instead would take exponential time.
        let total: u64 = earlier.holders.iter().map(|holder| earlier.weight(holder)).sum();
        if total < earlier.needed() {
            return true;
        }
        let needed = usize::try_from(earlier.needed()).unwrap_or(usize::MAX);
        let mut least: Vec<u64> = (0..=needed).map(|n| if n == 0 { 0 } else { u64::MAX }).collect();
        let keys: BTreeSet<&str> = earlier.holders.iter().map(|holder| holder.key.as_str()).collect();
        for key in keys {
            let weight_before = usize::try_from(earlier.key_weight(key)).unwrap_or(usize::MAX);
            let weight_now = self.key_weight(key);
            let with_key =
                |n: usize| least.get(n.saturating_sub(weight_before)).map(|rest| rest.saturating_add(weight_now));
            let lowest = |(n, without): (usize, &u64)| with_key(n).map_or(*without, |with| with.min(*without));
            least = least.iter().enumerate().map(lowest).collect();
        }
        least.last().is_some_and(|weight| *weight >= self.needed())
    }

    /// Returns the weight that a quorum needs. No epoch has more than 254 shares.
    fn needed(&self) -> u64 {
        self.threshold.clamp(1, 255)
    }

    fn weight(&self, holder: &Holder) -> u64 {
        if holder.owner { self.needed() } else { 1 }
    }

    fn key_weight(&self, key: &str) -> u64 {
        let holders = self.holders.iter().filter(|holder| holder.key == key);
        holders.map(|holder| self.weight(holder)).sum()
    }
}
