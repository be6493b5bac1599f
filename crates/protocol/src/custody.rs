//! The custody chain: a permanent, hash-linked record of who could decrypt the ledger, and under which constitutions.
//!
//! Every change of the share holders, their recovery keys, the threshold or the rules that decide them replaces the
//! ledger secret and starts an [`Epoch`]. Each secret decrypts all earlier secrets, so a record can be read by a quorum
//! of the epoch in which it was written, or of any later epoch ([`CustodyChain::readers`]).

mod chain;
mod confirmation;
mod epoch;
mod origin;
mod stored;

use std::str::FromStr;

pub use chain::{ChainEntry, CustodyChain, CustodyError, CustodyPage, PageEntry, Readers};
pub use confirmation::{Confirmation, MemberConfirmation, Risk};
pub use epoch::{Epoch, Holder, recovery_key_digest};
pub use origin::{AttestedBaseline, AttestedOrigin, Binding, Origin, Program, SnpEvidence, meets_tcb};
use serde::{Deserialize, Serialize};
pub use stored::{
    CustodyTip, append, append_origin, baseline_of, departure, entry, has_level, has_same_constitution_since,
    is_current_but_for_terms, is_strict, origin_of, page, record_countersigner, tip,
};

/// The format level from which nodes keep the custody chain and enforce the rules that depend on it.
pub const LEVEL: u64 = 3;

/// The response header that carries the [`CustodyHead`] of the state from which a node responded.
pub const HEADER: &str = "x-cgs-custody";

const LINK_LABEL: &[u8] = b"cgs custody\0";

/// An entry of the chain, as the ledger stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustodyRecord {
    pub event: CustodyEvent,
    /// A random value, so that two copies of a service never produce the same entry.
    pub nonce: String,
}

/// A record with the field that an origin's entry can add. Clients of 0.2 ignore the field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRecord {
    #[serde(flatten)]
    pub record: CustodyRecord,
    /// The firmware baseline that a bound key's program enforces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<AttestedBaseline>,
}

/// An event that affects who can obtain the service's secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum CustodyEvent {
    /// The first entry.
    Start {
        /// Whether the service was created as a strict service (D63).
        strict: bool,
        /// Whether the service existed before this entry, so that its earlier history is not in the chain.
        upgraded: bool,
    },
    /// A constitution took effect.
    Constitution {
        /// The hex-encoded SHA-256 of its source code.
        digest: String,
    },
    /// The ledger secret was replaced because the share holders, or the rules that decide them, have changed.
    Epoch(Epoch),
    /// The service restarted from a disk.
    Restart,
    /// A node of a cluster in a TEE became the primary.
    Term,
    /// A disaster recovery or a successor replaced the service key.
    Recovery,
    /// The origin of the key that the same transaction introduced.
    Origin(Box<AttestedOrigin>),
    /// The service committed its final transaction.
    Handover {
        /// The ID of the successor's service key.
        successor: String,
    },
    /// A new countersigner, which has no variant because clients match on this type, or an event of a later cgs version.
    #[serde(other)]
    Unknown,
}

/// Identifies a chain by its length and its last hash. The text form is `LENGTH.HASH`, and the default is the empty
/// chain.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "String", into = "String")]
#[display("{length}.{}", hex::encode(self.hash))]
pub struct CustodyHead {
    pub length: u64,
    pub hash: crypto::Digest,
}

impl CustodyHead {
    /// Returns the head after an entry whose stored record has the SHA-256 `digest`.
    #[must_use]
    pub fn extended(&self, digest: &crypto::Digest) -> Self {
        Self { length: self.length.saturating_add(1), hash: crypto::sha256_parts(&[LINK_LABEL, &self.hash, digest]) }
    }
}

impl FromStr for CustodyHead {
    type Err = CustodyError;

    fn from_str(text: &str) -> Result<Self, CustodyError> {
        let (length, digits) = text.split_once('.').ok_or(CustodyError::InvalidHead)?;
        let length = length.parse().map_err(|_| CustodyError::InvalidHead)?;
        let mut hash = [0; 32];
        hex::decode_to_slice(digits, &mut hash).map_err(|_| CustodyError::InvalidHead)?;
        Ok(Self { length, hash })
    }
}

impl TryFrom<String> for CustodyHead {
    type Error = CustodyError;

    fn try_from(text: String) -> Result<Self, CustodyError> {
        text.parse()
    }
}

impl From<CustodyHead> for String {
    fn from(head: CustodyHead) -> Self {
        head.to_string()
    }
}

#[cfg(test)]
mod tests;
