use std::sync::Arc;

use crypto::{RsaKey, Zeroizing, sha256};
use handler::{ApiError, Caller, Output, Result, Table};
use kv::Tx;
use protocol::{api::GeneratedKey, codes};
use serde_json::{Value, json};

use crate::{
    attested::{AttestedContext, AttestedResult, HandlerError, SigningKeyCache},
    authorisation::require_active_member,
    key_age::{self, KeyInUse, Written},
    records,
};

/// The table key under which a service key's current key pair is stored.
const CURRENT: &[u8] = b"signingKey";

/// Describes one of the service's signing keys. The consortium enables and rotates the key by vote, and a member then
/// asks the service to generate it.
pub(crate) struct ServiceKey {
    /// The public table that holds the voted settings.
    pub(crate) settings: &'static str,
    /// The private table that holds the key pairs.
    pub(crate) table: Table,
    /// Error code and message to return while the key is not enabled.
    pub(crate) not_enabled: (&'static str, &'static str),
    /// Error message to return until a key pair has been generated.
    pub(crate) not_generated: &'static str,
}

pub(crate) struct KeyPair {
    pub(crate) kid: String,
    pub(crate) public_pem: String,
    /// ID of the voted request for which the key pair was generated.
    pub(crate) request: String,
    pub(crate) written: Written,
    table: &'static str,
    private_pem: Zeroizing<String>,
}

impl ServiceKey {
    /// Returns whether the members have voted to enable the key.
    pub(crate) fn is_enabled(&self, tx: &mut Tx) -> bool {
        self.setting(tx, b"enabled").as_deref() == Some("true")
    }

    /// Reads one of the key's voted settings.
    pub(crate) fn setting(&self, tx: &mut Tx, name: &[u8]) -> Option<String> {
        tx.text(self.settings, name)
    }

    /// Returns the current key pair, or `None` if none has been generated, or if it is compromised or withdrawn.
    pub(crate) fn current(&self, tx: &mut Tx) -> Result<Option<KeyPair>> {
        match self.stored(tx)? {
            Some(pair) if !key_age::is_withdrawn(tx, pair.written)? => Ok(Some(pair)),
            _ => Ok(None),
        }
    }

    /// Returns the key pair that was current until it became stale on a strict service, if it awaits its replacement.
    pub(crate) fn withdrawn(&self, tx: &mut Tx) -> Result<Option<KeyPair>> {
        match self.stored(tx)? {
            Some(pair) if key_age::is_withdrawn(tx, pair.written)? => Ok(Some(pair)),
            _ => Ok(None),
        }
    }

    /// Returns the current or withdrawn key pair.
    pub(crate) fn stored(&self, tx: &mut Tx) -> Result<Option<KeyPair>> {
        let record = self.table.get(tx, CURRENT)?;
        let pair = record.map(|record| self.parse(tx, CURRENT, record)).transpose()?;
        match pair {
            Some(pair) if !self.is_compromised(tx, &pair.request)? => Ok(Some(pair)),
            _ => Ok(None),
        }
    }

    /// Returns whether the members have voted the key pair generated for `request` compromised. Such a vote also covers
    /// every older key pair.
    ///
    /// # Errors
    /// 500 if the vote's record is invalid, because ignoring it would keep a compromised key in use.
    pub(crate) fn is_compromised(&self, tx: &mut Tx, request: &str) -> Result<bool> {
        let Some(before) = self.setting(tx, b"compromisedBefore") else {
            return Ok(false);
        };
        let invalid = |_| records::invalid_record(self.settings, "compromisedBefore is not a request ID");
        let before: u64 = before.parse().map_err(invalid)?;
        // A key pair whose request ID is not a number counts as the oldest.
        Ok(request.parse::<u64>().unwrap_or_default() < before)
    }

    /// Parses the key pair's record that is stored under `key`.
    pub(crate) fn parse(&self, tx: &mut Tx, key: &[u8], mut record: Value) -> Result<KeyPair> {
        let written = key_age::from_record(tx, self.table.name, key, &record)?;
        let mut text = |name: &str| records::take_text(&mut record, self.table.name, name);
        Ok(KeyPair {
            table: self.table.name,
            written,
            kid: text("kid")?,
            request: text("reqId")?,
            public_pem: text("publicKey")?,
            private_pem: text("privateKey")?.into(),
        })
    }

    /// Returns the current key pair, which must exist.
    ///
    /// # Errors
    /// 405 `SigningKeyNotAvailable`; 503 `KeyBeingReplaced` until the primary has replaced a withdrawn key.
    pub(crate) fn require_current(&self, tx: &mut Tx) -> Result<KeyPair> {
        if let Some(pair) = self.current(tx)? {
            return Ok(pair);
        }
        if self.withdrawn(tx)?.is_none() {
            return Err(ApiError::new(405, codes::SIGNING_KEY_NOT_AVAILABLE, self.not_generated));
        }
        let message =
            "The service is replacing this key because the recovery quorum has changed. Try again in a second.";
        Err(ApiError::new(503, codes::KEY_BEING_REPLACED, message).with_header("retry-after", "1"))
    }

    /// Returns the ID of the voted request, if the key is enabled and the stored key pair is not for that request.
    pub(crate) fn unmet_request(&self, tx: &mut Tx) -> Result<Option<String>> {
        if !self.is_enabled(tx) {
            return Ok(None);
        }
        let request = self.setting(tx, b"generateSigningKeyRequestId").unwrap_or_default();
        Ok(self.stored(tx)?.is_none_or(|pair| pair.request != request).then_some(request))
    }

    /// Checks that the caller may trigger key generation, and returns the ID of the voted request.
    ///
    /// # Errors
    /// 403 `CallerNotAuthorized` (D17), 405 if the key is not enabled.
    pub(crate) fn authorise_generation(&self, tx: &mut Tx, caller: &Caller) -> Result<String> {
        require_active_member(tx, caller)?;
        if !self.is_enabled(tx) {
            return Err(ApiError::new(405, self.not_enabled.0, self.not_enabled.1));
        }
        Ok(self.setting(tx, b"generateSigningKeyRequestId").unwrap_or_default())
    }

    /// Generates the key pair for the voted request, unless it already exists, and makes it the current key pair.
    ///
    /// # Errors
    /// Any error from [`Self::authorise_generation`].
    pub(crate) fn generate(
        &self,
        tx: &mut Tx,
        caller: &Caller,
        context: &AttestedContext,
    ) -> AttestedResult<GeneratedKey> {
        let request = self.authorise_generation(tx, caller)?;
        let pair = match self.current(tx)?.filter(|pair| pair.request == request) {
            Some(pair) => pair,
            None => {
                let pair = self.new_pair(tx, context, &request)?;
                self.set_current(tx, context, &pair);
                pair
            }
        };
        Ok(Output::from_body(&pair.summary())?.into())
    }

    /// Creates the key pair for a voted request, without storing it.
    ///
    /// # Errors
    /// [`HandlerError::Needs`] until the node has generated a key for the context.
    pub(crate) fn new_pair(
        &self,
        tx: &mut Tx,
        context: &AttestedContext,
        request: &str,
    ) -> Result<KeyPair, HandlerError> {
        let key = context.rsa_key()?;
        let public_pem = key.public_pem().map_err(ApiError::internal)?;
        let mut prefix = self.setting(tx, b"generateSigningKeyKid").unwrap_or_default();
        // The successor of a withdrawn key can belong to the same request, but relying parties cache keys by their ID.
        if self.withdrawn(tx)?.is_some() {
            let [a, b, c, d, ..] = sha256(public_pem.as_bytes());
            prefix = format!("{prefix}-{}", hex::encode([a, b, c, d]));
        }
        Ok(KeyPair {
            table: self.table.name,
            kid: format!("{prefix}-{request}"),
            request: request.to_owned(),
            written: None,
            public_pem,
            private_pem: key.to_pem().map_err(ApiError::internal)?,
        })
    }

    /// Stores `pair` as the current key pair and evicts the previous key from the cache.
    pub(crate) fn set_current(&self, tx: &mut Tx, context: &AttestedContext, pair: &KeyPair) {
        context.caches().signing_keys.remove(self.table.name);
        self.table.put(tx, CURRENT, &pair.record());
    }
}

impl KeyPair {
    /// Returns the key's request ID and key ID for an API response.
    pub(crate) fn summary(&self) -> GeneratedKey {
        GeneratedKey { request_id: self.request.clone(), kid: self.kid.clone(), signs_from: None }
    }

    pub(crate) fn in_use(&self) -> KeyInUse {
        KeyInUse { name: Some(self.kid.clone()), written: self.written }
    }

    /// Returns the key pair's storage record, including the private key.
    pub(crate) fn record(&self) -> Value {
        let mut record = json!({
            "kid": self.kid,
            "reqId": self.request,
            "publicKey": self.public_pem,
            "privateKey": *self.private_pem,
        });
        key_age::preserve(&mut record, self.written);
        record
    }

    /// Returns the parsed private key, using the cache if possible.
    ///
    /// # Errors
    /// 500 if the stored key is invalid.
    pub(crate) fn private_key(&self, cache: &SigningKeyCache) -> Result<Arc<RsaKey>> {
        cache.get(self.table, &self.private_pem).map_err(|why| records::invalid_record("a signing key table", why))
    }
}
