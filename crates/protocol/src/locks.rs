//! Locks, which keep an owner's secrets and results from everybody who can decrypt the ledger (D243).
//!
//! The owner's profile encrypts a secret under a [`LockKey`], and the ledger holds only the ciphertext and an [`outline`].
//! With each checkpoint, the profile sends the keys for the requests that it signs, and the values that unlock results.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, CryptoError, Zeroizing, hmac_sha256, sha256_hex};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    countersigning::{Checkpoint, Position},
    custody::CustodyHead,
    delivery::DELIVERY_LINE,
    imported_tables::{COLUMNS_LINE, COMPLETE_LINE, SHAPES_LINE},
    owner_access::{
        FILE_LINE, INPUT_LINE, KEY_LINE, OUTPUTS_FIELD, STORE_LINE, data_keys, grant_line, is_grant, output_location,
    },
};

/// Prefix of an outline's first line, which has the lock's ID.
const LOCK_LINE: &str = "cgs-lock: ";

/// Prefix of an outline's line with the SHA-256 of one of the grant's data keys.
pub const KEY_DIGEST_LINE: &str = "cgs-key-digest: ";

/// Prefix of an outline's line with the [`receipt_digest`] of the grant.
pub const RECEIPT_LINE: &str = "cgs-receipt-digest: ";

/// The key of one value of one secret.
#[derive(Clone, derive_more::Debug, Serialize, Deserialize)]
#[debug("LockKey(…)")]
#[serde(into = "String", try_from = "String")]
pub struct LockKey(Zeroizing<[u8; 32]>);

/// A secret that only its [`LockKey`] decrypts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockedValue {
    /// The lock's ID.
    pub id: String,
    /// The value in base64, encrypted with AES-256-GCM and bound to the secret's ID.
    pub sealed: String,
}

/// What makes a deposit a locked one. The deposit's value is then the secret's outline.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DepositLock {
    #[serde(flatten)]
    pub value: LockedValue,
    /// The PEM-encoded ECDSA key for which the lineage's results are locked from now on.
    pub result_key: String,
}

/// What waits for the keys of a countersigner that has locked a deposit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockStatus {
    /// The IDs of the locks on the caller's current secrets. Present only if the caller has links to sign.
    pub current: Option<Vec<String>>,
    /// The requests for those secrets among these links.
    pub tickets: Vec<LockedTicket>,
    /// The results that lack the caller's value, and whose contract and data have consent.
    pub results: Vec<LockedResult>,
}

/// A clean room's request for a locked secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockedTicket {
    /// The digest of the contract, the clean room's key, and the secret's ID and version.
    pub ticket: String,
    /// The lock's ID.
    pub lock: String,
}

/// A result that needs a countersigner's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LockedResult {
    /// Identifies the result within its lineage.
    pub result: String,
    /// The link that stored the result.
    pub link: Position,
    /// The value in hex, encrypted with HPKE to the countersigner's key for results, and bound to the link.
    pub sealed: String,
}

/// A checkpoint, with the keys for what it covers.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyedCheckpoint {
    #[serde(flatten)]
    pub checkpoint: Checkpoint,
    /// Absent if the countersigner has locked nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlock: Option<Unlock>,
}

/// The keys that a countersigner sends with a checkpoint.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Unlock {
    /// The custody chain that the countersigner has checked. No key is used under a later constitution.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub custody: CustodyHead,
    /// Each ticket with its hex-encoded lock key, or with null if the profile no longer has that key.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<(String, Option<String>)>"))]
    pub tickets: Vec<(String, Option<LockKey>)>,
    /// Each result with its hex-encoded value.
    #[cfg_attr(feature = "schema", schemars(with = "Vec<(String, String)>"))]
    pub results: Vec<(String, LockKey)>,
}

impl LockKey {
    pub fn generate() -> crypto::Result<Self> {
        Ok(Self::new(Zeroizing::new(crypto::random_bytes()?)))
    }

    #[must_use]
    pub fn new(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }

    pub fn from_slice(bytes: &[u8]) -> crypto::Result<Self> {
        Ok(Self::new(Zeroizing::new(bytes.try_into().map_err(|_| CryptoError::Decryption)?)))
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Encrypts `value`, bound to `name`. The same arguments give the same result, so that a deposit can be repeated.
    pub fn lock(&self, name: &str, value: &str) -> crypto::Result<LockedValue> {
        let content = Zeroizing::new(json!([name, value]).to_string());
        let mac = hmac_sha256(&hmac_sha256(&*self.0, b"cgs lock ID"), content.as_bytes());
        let (iv, id) = mac.split_first_chunk().ok_or(CryptoError::Encryption)?;
        let sealed = self.cipher()?.seal_blob(*iv, name.as_bytes(), value.as_bytes())?;
        Ok(LockedValue { id: hex::encode(id), sealed: STANDARD.encode(sealed) })
    }

    pub fn unlock(&self, name: &str, locked: &LockedValue) -> crypto::Result<Zeroizing<String>> {
        let sealed = STANDARD.decode(&locked.sealed).map_err(|_| CryptoError::Decryption)?;
        let plain = self.cipher()?.open_blob(name.as_bytes(), &sealed)?;
        Ok(Zeroizing::new(std::str::from_utf8(&plain).map_err(|_| CryptoError::Decryption)?.to_owned()))
    }

    fn cipher(&self) -> crypto::Result<AesKey> {
        AesKey::from_bytes(hmac_sha256(&*self.0, b"cgs lock cipher"))
    }
}

impl From<LockKey> for String {
    fn from(key: LockKey) -> Self {
        hex::encode(key.as_bytes())
    }
}

impl TryFrom<String> for LockKey {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut bytes = Zeroizing::new([0; 32]);
        hex::decode_to_slice(Zeroizing::new(text).as_str(), &mut *bytes).or(Err("expected 64 hexadecimal digits"))?;
        Ok(Self(bytes))
    }
}

/// Returns the HPKE context of the values of the result that `link` has stored.
#[must_use]
pub fn result_context(first_contract: &str, link: &Position) -> Vec<u8> {
    json!(["cgs result lock", first_contract, link.count, link.digest]).to_string().into_bytes()
}

/// Returns what verifies a clean room's proof that it has `received` a grant, which is the grant's SHA-256.
#[must_use]
pub fn receipt_digest(received: &str) -> String {
    sha256_hex(received)
}

/// Returns the lines of a locked secret that the node needs while it is locked. They contain no key and no credential, and
/// nothing from which a secret other than a data grant could be guessed.
#[must_use]
pub fn outline(lock: &str, value: &str) -> String {
    let mut lines = vec![format!("{LOCK_LINE}{lock}")];
    if is_grant(value) {
        lines.push(format!("{RECEIPT_LINE}{}", receipt_digest(&sha256_hex(value))));
        lines.extend(data_keys(value).map(|key| format!("{KEY_DIGEST_LINE}{}", sha256_hex(key))));
        let public_fields: [(&str, &[&str]); 3] = [
            (KEY_LINE, &["audience"]),
            (STORE_LINE, &["audience", "file", OUTPUTS_FIELD]),
            (INPUT_LINE, &["root", "length", "format"]),
        ];
        for (prefix, names) in public_fields {
            let line = grant_line(value, prefix).and_then(|line| serde_json::from_str(line).ok());
            lines.extend(line.map(|mut fields: Map<String, Value>| {
                fields.retain(|name, _| names.contains(&name.as_str()));
                fields.retain(|name, _| name != OUTPUTS_FIELD || output_location(value).is_some());
                format!("{prefix}{}", Value::Object(fields))
            }));
        }
        for prefix in [FILE_LINE, DELIVERY_LINE, COLUMNS_LINE, COMPLETE_LINE, SHAPES_LINE] {
            lines.extend(grant_line(value, prefix).map(|line| format!("{prefix}{line}")));
        }
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d243_only_the_lock_key_and_the_secrets_id_open_a_value() {
        let [key, other] = [(); 2].map(|()| LockKey::generate().unwrap());
        let locked = key.lock("ada_rows", "hunter2").unwrap();
        assert_eq!(*key.unlock("ada_rows", &locked).unwrap(), "hunter2");
        assert!(other.unlock("ada_rows", &locked).is_err() && key.unlock("ada_more", &locked).is_err());
        assert_eq!(key.lock("ada_rows", "hunter2").unwrap(), locked);
        for different in [key.lock("ada_rows", "hunter3"), other.lock("ada_rows", "hunter2")] {
            assert_ne!(different.unwrap().id, locked.id);
        }
        assert_eq!(format!("{key:?}"), "LockKey(…)");
    }

    #[test]
    fn d243_outline_has_no_key_and_no_credential() {
        let store = json!({"url": "https://s.example/?sig=hunter2", "file": "a.age", "jobOutputs": "https://s.example/?hunter2"});
        let grant = format!(
            "# hunter2\nAGE-SECRET-KEY-1hunter2\n{KEY_LINE}{}\n{STORE_LINE}{store}\n{INPUT_LINE}{}\n{FILE_LINE}a.age\n",
            json!({"audience": "vault", "wrapped": "hunter2"}),
            json!({"root": "r", "digests": "hunter2"}),
        );
        let outlined = outline("id", &grant);
        assert!(!outlined.contains("hunter2") && !outlined.contains(&sha256_hex(&grant)), "{outlined}");
        assert!(is_grant(&outlined));
        for (prefix, expected) in [
            (KEY_LINE, r#"{"audience":"vault"}"#),
            (STORE_LINE, r#"{"file":"a.age"}"#),
            (INPUT_LINE, r#"{"root":"r"}"#),
            (FILE_LINE, "a.age"),
        ] {
            assert_eq!(grant_line(&outlined, prefix), Some(expected));
        }
        assert_eq!(outline("id", &format!("password\n{FILE_LINE}a.age")), "cgs-lock: id");
    }
}
