use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crypto::AesKey;
use serde_json::Value;

use super::single_value;
use crate::Result;
use crate::chunks::Entry;

const SHARES_TABLE: &str = "public:ccf.internal.recovery_shares";
const LIMBS: usize = 10;
/// The prime modulus of the secret-sharing field, 2^31 - 1.
const PRIME: u64 = (1 << 31) - 1;

/// A set of recovery shares that one ledger transaction issued.
pub struct RecoveryShareSet {
    /// Sequence number of the transaction that issued the shares.
    pub seqno: u64,
    encrypted: BTreeMap<String, Vec<u8>>,
    wrapped: Vec<u8>,
}

/// A member's recovery share: the values of ten polynomials at `x`. For a recovery owner, `x` is 0.
#[derive(Clone, Debug)]
pub struct Share {
    x: u64,
    y: [u64; LIMBS],
}

fn decode(value: &Value) -> Result<Vec<u8>> {
    Ok(STANDARD.decode(value.as_str().ok_or("it is not text")?)?)
}

impl RecoveryShareSet {
    /// Returns all share sets in a ledger, oldest first.
    ///
    /// # Errors
    /// If a record does not have the documented format.
    pub fn all(entries: &[Entry]) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for entry in entries {
            let Some(record) = single_value(entry, SHARES_TABLE)? else {
                continue;
            };
            let shares = record["encrypted_shares"].as_object().ok_or("no encrypted shares")?;
            let encrypted = shares.iter().map(|(id, share)| Ok((id.clone(), decode(share)?)));
            let encrypted = encrypted.collect::<Result<_>>()?;
            let wrapped = decode(&record["wrapped_latest_ledger_secret"])?;
            all.push(Self { seqno: entry.seqno, encrypted, wrapped });
        }
        Ok(all)
    }

    /// Returns the most recent share set in a ledger.
    ///
    /// # Errors
    /// If a record is malformed (see [`Self::all`]), or the ledger contains no share set.
    pub fn last(entries: &[Entry]) -> Result<Self> {
        Self::all(entries)?.pop().ok_or_else(|| "the ledger holds no recovery shares".into())
    }

    /// Returns the IDs of the members that hold a share.
    pub fn holders(&self) -> impl Iterator<Item = &str> {
        self.encrypted.keys().map(String::as_str)
    }

    /// Decrypts a member's recovery share with the private key `key`.
    ///
    /// # Errors
    /// If the member has no share, or the share is encrypted to a different key.
    pub fn share(&self, member: &str, key: &str) -> Result<Share> {
        let encrypted = self.encrypted.get(member).ok_or_else(|| format!("{member} holds no share"))?;
        let bytes = crypto::wrap::rsa_oaep_decrypt(key, encrypted)?;
        let (numbers, rest) = bytes.as_chunks::<4>();
        let numbers: Vec<u64> = numbers.iter().map(|number| u32::from_le_bytes(*number).into()).collect();
        let (x, y) = numbers.split_first().filter(|_| rest.is_empty()).ok_or("a share of no length")?;
        Ok(Share { x: *x, y: y.try_into()? })
    }

    /// Reconstructs the wrapping key from `shares`, and uses it to unwrap the ledger secret.
    ///
    /// # Errors
    /// If the shares yield the wrong key.
    pub fn unwrap(&self, shares: &[Share]) -> Result<[u8; 32]> {
        let secret: Vec<u8> =
            (0..LIMBS).flat_map(|limb| interpolate_at_zero(shares, limb).to_le_bytes()[..4].to_vec()).collect();
        let wrapping = AesKey::from_bytes(crypto::hkdf_sha256(&secret, b"", &secret)?)?;
        Ok(wrapping.open_blob(b"", &self.wrapped)?.as_slice().try_into()?)
    }
}

/// Evaluates the polynomial through the shares at 0 by Lagrange interpolation. A single share yields its own value,
/// which is the secret if the holder is a recovery owner or the threshold is one.
fn interpolate_at_zero(shares: &[Share], limb: usize) -> u64 {
    let term = |share: &Share| {
        let others = shares.iter().filter(|other| other.x != share.x);
        others.fold(share.y[limb] % PRIME, |product, other| {
            let difference = (other.x + PRIME - share.x) % PRIME;
            product * other.x % PRIME * mod_pow(difference, PRIME - 2) % PRIME
        })
    };
    shares.iter().map(term).sum::<u64>() % PRIME
}

fn mod_pow(base: u64, exponent: u64) -> u64 {
    (0..64).rev().fold(1, |result, bit| {
        let squared = result * result % PRIME;
        if exponent >> bit & 1 == 1 { squared * base % PRIME } else { squared }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a share whose limbs all equal 5 + 7x + 11x².
    fn point(x: u64) -> Share {
        Share { x, y: [5 + 7 * x + 11 * x * x; LIMBS] }
    }

    #[test]
    fn interpolation_needs_threshold_number_of_shares() {
        assert_eq!(interpolate_at_zero(&[point(1), point(2), point(3)], 0), 5);
        assert_eq!(interpolate_at_zero(&[point(9), point(1), point(4)], 7), 5);
        assert_ne!(interpolate_at_zero(&[point(1), point(2)], 0), 5);
        assert_eq!(mod_pow(3, PRIME - 2) * 3 % PRIME, 1);
    }
}
