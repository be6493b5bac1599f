//! Members' keys and their changes.

use serde::{Deserialize, Serialize};

/// The key that signed a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub enum SigningRole {
    /// The member's signing key.
    Certificate,
    /// The spare key.
    Spare,
}

/// The state of a member's keys after their most recent change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MemberKeys {
    /// ID of the member that owns the keys.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub member_id: String,
    /// The number of key changes so far. The next request must specify this number plus one.
    pub change: u64,
    /// The SHA-256 hash of the member's certificate as of the most recent change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub certificate: Option<String>,
    /// The key that signed the most recent change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signed_by: Option<SigningRole>,
    /// The pending replacement for a lost spare key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_spare_key: Option<NextSpareKey>,
    /// PEM-encoded public spare key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spare_key: Option<String>,
    /// ID of the transaction that made the last change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub transaction_id: Option<String>,
}

/// A pending replacement for a lost spare key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub struct NextSpareKey {
    /// Unix time, in seconds, at which this key replaces the current spare key. Any use of the current spare key before
    /// then cancels the replacement.
    pub from: i64,
    /// PEM-encoded public key of the replacement.
    pub spare_key: String,
}

/// A public record that contains a private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub struct ExposedRecord {
    /// Name of the table that holds the record.
    pub table: String,
    /// The record's key in the table, such as a member ID.
    pub key: String,
    /// ID of the transaction that wrote the record.
    pub transaction_id: String,
    /// Format of the private key, for example `PEM`.
    pub form: String,
}
