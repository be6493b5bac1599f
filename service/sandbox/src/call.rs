//! Types for script calls and their results.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::RuntimeLimits;

/// A call to one function of a JavaScript module. No state carries over from previous calls.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Call {
    /// Module name shown in stack traces and error messages, such as `public:ccf.gov.constitution[0]`.
    pub module_name: String,
    /// Source of the ES module. Reference-counted, because a constitution is larger than 100 kB. Not serialised with
    /// the call, because the script host receives it in a preceding message.
    #[serde(skip)]
    pub module_text: Arc<str>,
    /// Name of the exported function to call.
    pub function: String,
    /// Arguments, which are converted to JavaScript values as if by `JSON.parse`.
    pub arguments: Vec<serde_json::Value>,
    /// Determines which tables the script can read and write.
    pub context: Context,
    /// The time that `Date` reports (D39). This is the request's signing time, in milliseconds since the Unix epoch.
    pub created_at_ms: i64,
    /// Seed for `Math.random` (D39).
    pub seed: [u8; 32],
    pub limits: RuntimeLimits,
}

/// The execution context of a script, which determines its table access as in CCF.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Context {
    /// Used for `validate`, `resolve` and ballots. Allows reading the governance and internal tables.
    ReadOnly,
    /// Used for `apply`. Additionally allows writing the governance tables and the application's public tables.
    Apply,
}

/// The result of a script call: its return value, table writes and requested effects.
#[derive(Clone, Debug, PartialEq)]
pub struct ScriptOutcome {
    /// The return value, converted by `JSON.stringify`. `undefined` becomes `Null`.
    pub value: serde_json::Value,
    /// The last value written to each key, ordered by table and key. Empty for [`Context::ReadOnly`].
    pub writes: Vec<TableWrite>,
    /// Effects for the service to execute after the script finishes, in the order requested. Empty for
    /// [`Context::ReadOnly`].
    pub effects: Vec<Effect>,
}

/// A script's write to a single key of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableWrite {
    /// Full name of the table, such as `public:ccf.gov.members.info`.
    pub table: String,
    pub key: Vec<u8>,
    /// The new value, or `None` to remove the key.
    pub value: Option<Vec<u8>>,
}

/// A certificate request made by the `apply` function. Unlike an [`Effect`], it is served while the script is running,
/// so the script can use the certificate.
///
/// The serial number and signature are random, so re-running the script yields a different certificate. An audit
/// therefore reads the certificate from the ledger and verifies it (D39).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateRequest {
    /// A certificate for a node's key, issued by the service.
    Endorsed {
        /// PEM-encoded certificate signing request.
        request: String,
        /// Start of the validity period, as supplied by the script.
        valid_from: String,
        /// Validity in days.
        days: u32,
    },
    /// A renewed service certificate with the same key and subject.
    Network {
        /// Start of the validity period, as supplied by the script.
        valid_from: String,
        /// Validity in days.
        days: u32,
    },
}

impl CertificateRequest {
    /// Returns the size of the script-supplied data, in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Endorsed { request, valid_from, .. } => request.len() + valid_from.len(),
            Self::Network { valid_from, .. } => valid_from.len(),
        }
    }
}

/// An operation that the `apply` function asks the service to perform, by calling a `ccf.node` function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Effect {
    /// Open the service, or complete its recovery.
    TransitionServiceToOpen {
        /// PEM-encoded service certificate from before the recovery, if any.
        previous: Option<String>,
        /// PEM-encoded certificate of the service being opened.
        next: String,
    },
    /// Rotate the ledger secret.
    RekeyLedger,
    /// Issue new recovery shares.
    RefreshRecoveryShares,
    /// Close the ledger chunk after this transaction.
    ChunkLedger,
    /// Write a snapshot after this transaction.
    Snapshot,
    /// Replace all signing keys of a JWT issuer.
    SetJwtPublicSigningKeys {
        issuer: String,
        /// A JWK set (RFC 7517 section 5), as supplied by the script.
        jwks: serde_json::Value,
    },
    /// Remove all signing keys of a JWT issuer.
    RemoveJwtPublicSigningKeys { issuer: String },
    /// Delete all secrets that a member has stored for clean rooms.
    DeleteSecrets {
        /// ID of the member whose secrets are deleted.
        member: String,
    },
}

impl Effect {
    /// Returns the size of the script-supplied data, in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::TransitionServiceToOpen { previous, next } => previous.as_ref().map_or(0, String::len) + next.len(),
            Self::SetJwtPublicSigningKeys { issuer, jwks } => issuer.len() + jwks.to_string().len(),
            Self::RemoveJwtPublicSigningKeys { issuer } => issuer.len(),
            Self::DeleteSecrets { member } => member.len(),
            Self::RekeyLedger | Self::RefreshRecoveryShares | Self::ChunkLedger | Self::Snapshot => 0,
        }
    }
}
