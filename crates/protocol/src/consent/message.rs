//! What a member signs when it changes its consent, or stores or deletes a deposit.

use crypto::Certificate;
use kv::TxId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::DepositConditions;

/// The payload of a signed consent message. It contains nothing that is derived from a secret or a sealed text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ConsentMessage {
    /// The [`service_key_digest`] of the service to which the message is addressed.
    pub service_key: String,
    /// The contract ID in the request's path.
    pub contract_id: String,
    pub item: ConsentItem,
    pub action: ConsentAction,
    /// The transaction that the member last read. Unless the message is a withdrawal, this is also the request's
    /// precondition (D56).
    #[serde(serialize_with = "write_tx_id", deserialize_with = "read_tx_id")]
    pub read_at: TxId,
    /// A random value that distinguishes a repeated decision from a replayed message.
    pub nonce: String,
}

/// The subject of a consent message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum ConsentItem {
    /// The execution of the contract.
    Execution,
    /// A runtime option of a user document.
    Document { document_id: String, option: String },
    /// One of the signer's secrets, by its name without the owner's ID.
    Secret { name: String },
    /// The contract's sealed text.
    SealedText,
}

/// The decision in a consent message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum ConsentAction {
    /// Gives or restores consent.
    Enable,
    /// Withdraws consent.
    Disable,
    /// Stores a secret or a sealed text.
    Deposit { conditions: DepositConditions, allow_trusted_host: bool },
    /// Deletes a secret.
    Delete,
}

impl ConsentMessage {
    /// The message type in the header of a signed consent message.
    pub const MESSAGE_TYPE: &str = "consent";
}

/// Returns the hex-encoded SHA-256 of the public key (DER `SubjectPublicKeyInfo`) in a service certificate. A renewal
/// of the certificate does not change this value, but a recovery does.
pub fn service_key_digest(service: &Certificate) -> String {
    crypto::sha256_hex(service.spki_der())
}

fn write_tx_id<S: Serializer>(id: &TxId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

fn read_tx_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TxId, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
}
