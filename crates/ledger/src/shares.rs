//! CCF-compatible recovery shares. A random secret wraps the latest ledger secret and is split among the recovery
//! members.
//!
//! The secret consists of ten elements of the field of integers modulo 2^31 - 1. Each element is split with Shamir's
//! scheme, using a separate polynomial. This module generates no randomness: the caller of [`split`] must supply a
//! fresh seed.

mod field;

use std::{collections::BTreeMap, fmt};

use crypto::{AesKey, Digest, Zeroizing, hkdf_sha256, hmac_sha256, sha256_parts};
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

use crate::{LedgerError, Result, error::parse_record, tables};
use field::{add, invert, is_field_element, mul, reduce, sub};

/// Number of field elements in a secret.
const LIMBS: usize = 10;

/// Size of a share in bytes: the x coordinate, followed by each polynomial's value at x.
pub const SHARE_LEN: usize = 4 + 4 * LIMBS;

/// The x coordinate of an owner's share. At this point the polynomials evaluate to the secret itself.
const OWNER_X: u32 = 0;

/// Maximum number of recovery participants. Every participant is a consortium member.
const MAX_PARTICIPANTS: usize = 10_000;

/// One member's recovery share.
#[derive(Clone, PartialEq, Eq)]
pub struct Share {
    x: u32,
    y: [u32; LIMBS],
}

impl Drop for Share {
    fn drop(&mut self) {
        self.y.zeroize();
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Share").field("x", &self.x).finish_non_exhaustive()
    }
}

impl Share {
    /// Serialises the share as x followed by the ten y values, each a 32-bit little-endian integer.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut bytes = Zeroizing::new(Vec::with_capacity(SHARE_LEN));
        bytes.extend_from_slice(&self.x.to_le_bytes());
        self.y.iter().for_each(|y| bytes.extend_from_slice(&y.to_le_bytes()));
        bytes
    }

    /// Parses a share serialised by [`Share::to_bytes`].
    ///
    /// # Errors
    /// Fails if the input is not 44 bytes long or a value is outside the field.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let (words, rest) = bytes.as_chunks::<4>();
        let (Some((x, y)), []) = (words.split_first(), rest) else {
            return Err(bad_length(bytes));
        };
        let y: &[[u8; 4]; LIMBS] = y.try_into().map_err(|_| bad_length(bytes))?;
        let share = Self { x: u32::from_le_bytes(*x), y: y.map(u32::from_le_bytes) };
        if share.y.iter().chain([&share.x]).any(|element| !is_field_element(*element)) {
            return Err(LedgerError::Shares {
                reason: "a value is out of range (it must be less than 2^31 - 1)".into(),
            });
        }
        Ok(share)
    }

    /// Returns a proof of possession of this share. The proof is a digest and reveals nothing about the share's 310
    /// random bits.
    pub fn proof(&self) -> Digest {
        sha256_parts(&[b"cgs recovery rehearsal\0", &self.to_bytes()])
    }

    /// Returns whether this is an owner's share, which contains the secret itself.
    pub fn is_full(&self) -> bool {
        self.x == OWNER_X
    }
}

/// Returns the digest to record for a share, so that a [proof](Share::proof) can later be verified without the share.
pub fn expected_proof(proof: &Digest) -> Digest {
    sha256_parts(&[b"cgs recovery rehearsal, expected\0", proof])
}

/// The random secret that is split into recovery shares and wraps the latest ledger secret.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("SharedSecret(…)")]
pub struct SharedSecret([u32; LIMBS]);

impl Drop for SharedSecret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl SharedSecret {
    /// Returns the share for a recovery owner, which contains the secret itself.
    pub fn owner_share(&self) -> Share {
        Share { x: OWNER_X, y: self.0 }
    }

    /// Encrypts the latest ledger secret. The result is stored, base64-encoded, as `wrapped_latest_ledger_secret`.
    ///
    /// # Errors
    /// Fails only on an internal encryption error, never because of the input.
    pub fn wrap(&self, secret: &AesKey) -> Result<Vec<u8>> {
        // The wrapping key encrypts only this message, so the fixed IV is not reused.
        Ok(self.wrapping_key()?.seal_blob([0; 12], b"", secret.as_bytes())?)
    }

    /// Decrypts the output of [`SharedSecret::wrap`].
    ///
    /// # Errors
    /// Fails if this is the wrong secret, because too few shares were combined or the shares came from a different
    /// split.
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<AesKey> {
        let plain = self.wrapping_key()?.open_blob(b"", wrapped)?;
        let key = plain
            .as_slice()
            .try_into()
            .map_err(|_| LedgerError::differs("length of the wrapped ledger secret", 32, plain.len()))?;
        Ok(AesKey::from_bytes(key)?)
    }

    /// Derives the key that wraps the ledger secret from this shared secret, using HKDF. The shared secret is passed as
    /// both the input key and `info`. This matches CCF, which declares a label for `info` but does not use it.
    fn wrapping_key(&self) -> Result<AesKey> {
        let bytes: Zeroizing<Vec<u8>> = Zeroizing::new(self.0.iter().flat_map(|limb| limb.to_le_bytes()).collect());
        Ok(AesKey::from_bytes(hkdf_sha256(&bytes, b"", &bytes)?)?)
    }
}

/// Derives a new secret from `seed` and splits it into `participants` shares.
///
/// Any `threshold` shares determine the secret, and fewer reveal nothing. The shares have x = 1, 2, … and are assigned
/// to the participants in order of member ID.
///
/// The seed must be freshly drawn from a random number generator and must not be stored.
///
/// # Errors
/// Fails unless the threshold is between 1 and the number of participants. As an exception, a service with only
/// recovery owners uses threshold 1 and no participants.
pub fn split(seed: &[u8; 32], threshold: usize, participants: usize) -> Result<(SharedSecret, Vec<Share>)> {
    let owners_only = participants == 0 && threshold == 1;
    if participants > MAX_PARTICIPANTS || threshold == 0 || (threshold > participants && !owners_only) {
        let reason = format!("a threshold of {threshold} cannot be met by {participants} participants");
        return Err(LedgerError::Shares { reason });
    }
    let polynomials: Zeroizing<Vec<[u32; LIMBS]>> =
        Zeroizing::new((0..threshold).map(|at| random_limbs(seed, at)).collect());
    let secret = SharedSecret(polynomials.first().copied().unwrap_or_default());
    let shares = (1u32..).take(participants).map(|x| Share { x, y: evaluate(&polynomials, x) }).collect();
    Ok((secret, shares))
}

/// Derives ten pseudorandom field elements from `seed`. Each is reduced from 64 bits, so the modulo bias is negligible.
fn random_limbs(seed: &[u8; 32], at: usize) -> [u32; LIMBS] {
    std::array::from_fn(|limb| {
        let block = Zeroizing::new(hmac_sha256(seed, &[at.to_le_bytes(), limb.to_le_bytes()].concat()));
        reduce(block.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)))
    })
}

/// Evaluates the ten polynomials at `x` with Horner's rule. `coefficients` starts with the constant terms.
fn evaluate(coefficients: &[[u32; LIMBS]], x: u32) -> [u32; LIMBS] {
    coefficients.iter().rev().fold([0; LIMBS], |sum, coefficient| {
        let mut next = sum.map(|sum| mul(sum, x));
        next.iter_mut().zip(coefficient).for_each(|(next, c)| *next = add(*next, *c));
        next
    })
}

/// Reconstructs the secret from at least a threshold number of shares, or from a single owner's share.
///
/// Too few shares yield a wrong secret, which [`SharedSecret::unwrap`] detects.
///
/// # Errors
/// Fails if `shares` is empty or two shares have the same x coordinate.
pub fn combine(shares: &[Share]) -> Result<SharedSecret> {
    if let Some(owner) = shares.iter().find(|share| share.is_full()) {
        return Ok(SharedSecret(owner.y));
    }
    if shares.is_empty() || shares.len() > MAX_PARTICIPANTS {
        return Err(LedgerError::Shares { reason: format!("{} shares were given", shares.len()) });
    }
    let mut secret = SharedSecret([0; LIMBS]);
    for share in shares {
        let weight = lagrange_coefficient(share, shares)?;
        secret.0.iter_mut().zip(&share.y).for_each(|(sum, y)| *sum = add(*sum, mul(*y, weight)));
    }
    Ok(secret)
}

fn bad_length(bytes: &[u8]) -> LedgerError {
    LedgerError::Shares { reason: format!("a share is {} bytes long, expected {SHARE_LEN}", bytes.len()) }
}

/// Returns the Lagrange coefficient of a share at 0.
fn lagrange_coefficient(share: &Share, shares: &[Share]) -> Result<u32> {
    let mut numerator = 1;
    let mut denominator = 1;
    let mut others = 0;
    for other in shares.iter().filter(|other| other.x != share.x) {
        numerator = mul(numerator, other.x);
        denominator = mul(denominator, sub(other.x, share.x));
        others += 1;
    }
    if others + 1 != shares.len() {
        return Err(LedgerError::Shares { reason: format!("share {} was given twice", share.x) });
    }
    Ok(mul(numerator, invert(denominator)))
}

/// A value in [`tables::RECOVERY_SHARES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryShares {
    /// Base64-encoded shares by member ID, each encrypted to the member's key with RSA-OAEP and SHA-256.
    pub encrypted_shares: BTreeMap<String, String>,
    /// Seqno at which the previous record of the secret chain was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_secret_stored_version: Option<u64>,
    /// The base64-encoded output of [`SharedSecret::wrap`].
    pub wrapped_latest_ledger_secret: String,
}

impl RecoveryShares {
    /// Parses the shares from their JSON table value.
    ///
    /// # Errors
    /// Fails if the JSON does not have the expected structure.
    pub fn from_json(json: &[u8]) -> Result<Self> {
        parse_record(tables::RECOVERY_SHARES, json)
    }

    /// Serialises the shares as a table value in CCF's format.
    ///
    /// # Errors
    /// Fails only on an internal serialiser error, never because of the field values.
    pub fn to_json(&self) -> Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(|error| LedgerError::malformed(tables::RECOVERY_SHARES, error))
    }
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;
    use crate::shares::field::P;

    #[test]
    fn split_rejects_unreachable_thresholds() {
        assert!(split(&[1; 32], 0, 3).is_err());
        assert!(split(&[1; 32], 4, 3).is_err());
        assert!(split(&[1; 32], 2, 0).is_err());
        let (secret, shares) = split(&[1; 32], 1, 0).unwrap();
        assert!(shares.is_empty());
        assert_eq!(combine(&[secret.owner_share()]).unwrap(), secret);
    }

    #[test]
    fn malformed_shares_are_rejected() {
        assert!(Share::from_bytes(&[0; 43]).is_err() && Share::from_bytes(&[0; 48]).is_err());
        assert!(Share::from_bytes(&[0xff; 44]).is_err());
        assert!(combine(&[]).is_err());
        let (_, shares) = split(&[1; 32], 2, 3).unwrap();
        assert!(combine(&[shares[0].clone(), shares[0].clone()]).is_err());
    }

    #[test]
    fn debug_output_hides_secret_and_shares() {
        let (secret, shares) = split(&[1; 32], 2, 3).unwrap();
        assert_eq!(format!("{secret:?} {:?}", shares[2]), "SharedSecret(…) Share { x: 3, .. }");
    }

    proptest! {
        #[test]
        fn secret_is_recovered_only_at_threshold(
            seed in any::<[u8; 32]>(), n in 1usize..9, k in any::<usize>(), skip in any::<usize>()
        ) {
            let threshold = 1 + k % n;
            let (secret, shares) = split(&seed, threshold, n).unwrap();
            let key = AesKey::from_bytes([9; 32]).unwrap();
            let wrapped = secret.wrap(&key).unwrap();
            prop_assert_eq!(wrapped.len(), 60);
            let rotated: Vec<Share> = shares.iter().cycle().skip(skip % n).take(n).cloned().collect();
            for count in 1..=n {
                let parts: Vec<Share> =
                    rotated[..count].iter().map(|share| Share::from_bytes(&share.to_bytes()).unwrap()).collect();
                let combined = combine(&parts).unwrap();
                let opened = combined.unwrap(&wrapped);
                prop_assert_eq!(opened.is_ok(), count >= threshold);
                prop_assert!(opened.is_err() || opened.unwrap() == key);
            }
        }
    }

    proptest! {
        #[test]
        fn arithmetic_obeys_field_laws(a in 0..P, b in 0..P) {
            prop_assert_eq!(sub(add(a, b), b), a);
            prop_assert_eq!(mul(a, b), mul(b, a));
            prop_assert_eq!(mul(a, invert(a)), u32::from(a != 0));
            prop_assert_eq!(add(a, sub(0, a)), 0);
        }
    }
}
