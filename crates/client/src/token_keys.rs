//! The token signing keys that an owner gives to its own key service and storage.

use std::collections::{BTreeMap, BTreeSet};

use crypto::KeyParts;
use protocol::JsonFields;
use serde_json::Value;

use crate::{
    ClientError, CopyWatch, Hint, Result, Service,
    custody::{Concern, RiskFinding},
    pin::Fork,
};

/// The profile's record of the key IDs that the owner last pinned, by contract.
const PINNED_FILE: &str = "token-keys.json";

type PinnedKeys = BTreeMap<String, BTreeSet<String>>;

/// The token signing keys of the copy of the service that passed the deposit gate.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenKeys {
    /// The keys as a JSON Web Key Set (RFC 7517).
    pub key_set: Value,
    /// The ID of each key.
    pub ids: Vec<String>,
    /// Each key in PEM format.
    pub public_keys: Vec<String>,
}

/// A contract for which the owner has pinned other token signing keys than the service now publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutdatedTokenKeys {
    /// The contract ID.
    pub contract: String,
    /// The IDs of the keys that the owner pinned.
    pub pinned: Vec<String>,
    /// The IDs of the keys that the service publishes.
    pub current: Vec<String>,
}

impl TokenKeys {
    fn parse(key_set: Value) -> Result<Self> {
        let malformed = |why: String| ClientError::malformed("the issuer's keys", why);
        let keys = key_set.get("keys").and_then(Value::as_array);
        let keys = keys.filter(|keys| !keys.is_empty());
        let mut ids = Vec::new();
        let mut public_keys = Vec::new();
        for key in keys.ok_or_else(|| malformed("the key set is empty".into()))? {
            let id = key.text("kid");
            ids.push(id.ok_or_else(|| malformed("a key has no ID".into()))?.to_owned());
            let pem = KeyParts::from_jwk(key).and_then(|parts| parts.to_pem());
            public_keys.push(pem.map_err(|why| malformed(why.to_string()))?);
        }
        Ok(Self { key_set, ids, public_keys })
    }
}

impl Service {
    /// Checks that the owner accepts that its services fetch token signing keys from `source`, which it does not control.
    ///
    /// # Errors
    /// [`ClientError::Blocked`] unless this handle [accepts](Self::accepting) `unlocked-key`.
    pub fn check_token_key_source(&self, source: &str) -> Result<()> {
        let hint = Hint::HostTokenKeys;
        let text = format!(
            "your services would fetch the token signing keys from {source}. Whoever controls the responses, for example \
             with an old disk of the service, can sign in to your services as a clean room. Vault can store the keys \
             instead, and {hint}"
        );
        let finding = RiskFinding::caused_by(Concern::UnlockedKey, text, [format!("token-keys:{source}")]);
        self.require_acceptance(vec![finding.stating([hint])])
    }

    /// Runs the [deposit gate](Self::check_deposit) for a contract, and returns the token signing keys of the same copy
    /// of the service. Whoever holds one of these keys can sign in to the services that trust it.
    ///
    /// # Errors
    /// Any error from the gate or [`Self::issuer_keys`], or [`ClientError::Forked`] if the keys come from another copy.
    pub async fn verified_token_keys(&self, contract: &str) -> Result<TokenKeys> {
        let clearance = self.check_deposit(contract).await?;
        let watch = CopyWatch::new(clearance.head().unwrap_or_default());
        let key_set = self.watched(&watch).issuer_keys().await?;
        match clearance.head().zip(watch.other_copy()) {
            Some((known, reported)) => Err(ClientError::Forked { fork: Fork::OtherCopy { known, reported } }),
            None => TokenKeys::parse(key_set),
        }
    }

    /// Records in the profile that the owner's services for a contract trust exactly `keys`.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn record_pinned_token_keys(&self, contract: &str, keys: &TokenKeys) -> Result<()> {
        let Some((profiles, name)) = self.profile() else {
            return Ok(());
        };
        let mut pinned: PinnedKeys = self.recall(PINNED_FILE)?.unwrap_or_default();
        pinned.insert(contract.to_owned(), keys.ids.iter().cloned().collect());
        profiles.remember(name, PINNED_FILE, &pinned)
    }

    /// Returns the contracts for which the owner must update its services, because a token signing key has been added or
    /// retired. Sends no request if the profile has pinned no keys.
    ///
    /// # Errors
    /// See [`Self::issuer_keys`] and [`Self::record_pinned_token_keys`].
    pub async fn outdated_token_keys(&self) -> Result<Vec<OutdatedTokenKeys>> {
        let pinned: PinnedKeys = self.recall(PINNED_FILE)?.unwrap_or_default();
        if pinned.is_empty() {
            return Ok(Vec::new());
        }
        let current: BTreeSet<String> = match self.issuer_keys().await {
            Err(why) if why.code() == Some("SigningKeyNotAvailable") => BTreeSet::new(),
            key_set => TokenKeys::parse(key_set?)?.ids.into_iter().collect(),
        };
        let outdated = pinned.into_iter().filter(|(_, pinned)| *pinned != current);
        let describe = |(contract, pinned): (String, BTreeSet<String>)| OutdatedTokenKeys {
            contract,
            pinned: pinned.into_iter().collect(),
            current: current.iter().cloned().collect(),
        };
        Ok(outdated.map(describe).collect())
    }
}
