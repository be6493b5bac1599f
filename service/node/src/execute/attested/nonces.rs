use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use attestation::Bound;
use crypto::{Zeroizing, hmac_sha256};
use handler::{ApiError, Result};
use parking_lot::Mutex;
use protocol::codes;

/// Lifetime of a nonce (D28).
const NONCE_LIFETIME: Duration = Duration::from_secs(300);

/// Maximum number of used, unexpired nonces that are tracked.
const MAX_USED: usize = 65_536;

/// Issues single-use nonces for callers to bind into their evidence.
///
/// Issued nonces are not stored, so unauthenticated callers cannot exhaust memory. A nonce consists of its expiry time
/// (8 bytes, in milliseconds since the node started), 8 random bytes and a 16-byte MAC. The expiry uses the monotonic
/// clock, which the host cannot turn back by changing the time of day.
pub(super) struct Nonces {
    key: Zeroizing<[u8; 32]>,
    started: Instant,
    used: Mutex<UsedNonces>,
}

/// The nonces that can no longer be used. A nonce begins with its expiry time, so older nonces sort first.
///
/// Anyone can use up nonces, because some kinds of evidence are self-signed and meet a policy only afterwards. A full
/// table therefore expires its oldest nonce early instead of refusing new ones. To invalidate a clean room's nonce, an
/// attacker must use [`MAX_USED`] newer nonces before the clean room's request arrives.
#[derive(Default)]
struct UsedNonces {
    tracked: BTreeSet<[u8; 32]>,
    /// The newest nonce that was dropped from `tracked`. It and all older nonces count as used.
    dropped: [u8; 32],
}

impl UsedNonces {
    /// Marks a nonce as used, and returns whether it was still usable.
    fn insert(&mut self, nonce: &[u8; 32], now: u64) -> bool {
        if *nonce <= self.dropped || !self.tracked.insert(*nonce) {
            return false;
        }
        while let Some(&oldest) = self.tracked.first()
            && (self.tracked.len() > MAX_USED || oldest.first_chunk() <= Some(&now.to_be_bytes()))
        {
            self.tracked.remove(&oldest);
            self.dropped = oldest;
        }
        true
    }
}

impl Nonces {
    pub(super) fn new(key: [u8; 32]) -> Self {
        Self { key: Zeroizing::new(key), started: Instant::now(), used: Mutex::default() }
    }

    pub(super) fn issue(&self) -> crypto::Result<[u8; 32]> {
        let ends = self.now() + millis(NONCE_LIFETIME);
        Ok(self.nonce(ends, &crypto::random_bytes::<8>()?))
    }

    /// Marks `nonce` as used if the evidence binds it. A nonce that the evidence does not bind remains usable.
    ///
    /// # Errors
    /// Returns 400 `NonceUnknown`.
    pub(super) fn take(&self, nonce: &[u8; 32], bound: &Bound) -> Result {
        if bound.check_nonce(nonce).is_err() {
            return Ok(());
        }
        self.take_at(nonce, self.now())
    }

    fn take_at(&self, nonce: &[u8; 32], now: u64) -> Result {
        let is_current = self.verified_expiry(nonce).is_some_and(|ends| ends > now);
        if is_current && self.used.lock().insert(nonce, now) { Ok(()) } else { Err(unknown()) }
    }

    fn nonce(&self, ends: u64, random: &[u8; 8]) -> [u8; 32] {
        let said = [ends.to_be_bytes(), *random].concat();
        let mac = hmac_sha256(&*self.key, &said);
        let mut nonce = [0; 32];
        nonce.iter_mut().zip(said.iter().chain(&mac)).for_each(|(byte, from)| *byte = *from);
        nonce
    }

    /// Returns a nonce's expiry time, or `None` if this node did not issue the nonce.
    fn verified_expiry(&self, nonce: &[u8; 32]) -> Option<u64> {
        let (ends, rest) = nonce.split_first_chunk::<8>()?;
        let (random, _) = rest.split_first_chunk::<8>()?;
        let ends = u64::from_be_bytes(*ends);
        // This comparison is not constant-time. Learning the MAC from its timing would take more attempts than are
        // possible within a nonce's lifetime.
        (self.nonce(ends, random) == *nonce).then_some(ends)
    }

    fn now(&self) -> u64 {
        millis(self.started.elapsed())
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn unknown() -> ApiError {
    let text = "The nonce was not issued by this node, has already been used, or is more than five minutes old. \
         Request a new nonce with GET /app/nonce.";
    ApiError::bad_request(codes::NONCE_UNKNOWN, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d28_nonce_is_single_use_and_expires_after_five_minutes() {
        let nonces = Nonces::new([7; 32]);
        let one = nonces.issue().unwrap();
        let two = nonces.issue().unwrap();
        assert_ne!(one, two);
        assert_eq!(nonces.take_at(&one, 0), Ok(()));
        assert_eq!(nonces.take_at(&one, 0).unwrap_err().code, "NonceUnknown");
        assert_eq!(nonces.take_at(&two, millis(NONCE_LIFETIME) + 1_000).unwrap_err().code, "NonceUnknown");
        assert_eq!(nonces.take_at(&two, 1), Ok(()));
    }

    #[test]
    fn flood_of_used_nonces_neither_blocks_new_nonces_nor_permits_replay() {
        let nonce = |ends: usize| {
            let mut nonce = [0; 32];
            nonce[..8].copy_from_slice(&u64::try_from(ends).unwrap().to_be_bytes());
            nonce
        };
        let mut used = UsedNonces::default();
        assert!((1..=MAX_USED + 2).all(|ends| used.insert(&nonce(ends), 0)));
        assert_eq!(used.tracked.len(), MAX_USED);
        for replayed in [1, 2, 3, MAX_USED + 2] {
            assert!(!used.insert(&nonce(replayed), 0), "{replayed}");
        }
        assert!(used.insert(&nonce(MAX_USED + 3), 1_000));
        assert_eq!(used.tracked.first(), Some(&nonce(1_001)), "expired nonces are dropped");
    }

    #[test]
    fn d28_foreign_and_forged_nonces_are_rejected() {
        let nonces = Nonces::new([7; 32]);
        let others = Nonces::new([8; 32]);
        let mut forged = nonces.issue().unwrap();
        forged[0] = 0xff;
        for nonce in [[0; 32], others.issue().unwrap(), forged] {
            assert_eq!(nonces.take_at(&nonce, 0).unwrap_err().code, "NonceUnknown");
        }
    }

    #[test]
    fn d28_nonce_not_bound_by_evidence_is_not_consumed() {
        let nonces = Nonces::new([7; 32]);
        let nonce = nonces.issue().unwrap();
        let bound = |nonce: &[u8; 32]| Bound::ReportData(format!("{}{}", "ab".repeat(32), hex::encode(nonce)));
        assert_eq!(nonces.take(&nonce, &bound(&[0; 32])), Ok(()));
        assert_eq!(nonces.take(&nonce, &bound(&nonce)), Ok(()));
        assert_eq!(nonces.take(&nonce, &bound(&nonce)).unwrap_err().code, "NonceUnknown");
    }
}
