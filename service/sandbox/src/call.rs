//! Calls of scripts, and their results.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::RuntimeLimits;

/// A call of one function of one module. Nothing that earlier calls did is left.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Call {
    /// Name of the module in traces and error texts, such as `public:ccf.gov.constitution[0]`.
    pub module_name: String,
    /// Source text of the ES module. Shared, since a constitution has more than 100 kB. A host has it from an earlier
    /// message.
    #[serde(skip)]
    pub module_text: Arc<str>,
    /// Name of the exported function to call.
    pub function: String,
    /// Arguments, turned into JavaScript values as `JSON.parse` would.
    pub arguments: Vec<serde_json::Value>,
    /// Access to tables.
    pub context: Context,
    /// The time that `Date` reports (D39): the signing time of the request, in milliseconds since 1970.
    pub created_at_ms: i64,
    /// Seed of `Math.random` (D39).
    pub seed: [u8; 32],
    /// Memory limits.
    pub limits: RuntimeLimits,
}

/// Access of a script to tables, as in CCF.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Context {
    /// `validate`, `resolve` and ballots: read access to the governance and internal tables.
    ReadOnly,
    /// `apply`: also write access to the governance tables and the application's public tables.
    Apply,
}

/// The result of a call: returned value, writes and effects.
#[derive(Clone, Debug, PartialEq)]
pub struct ScriptOutcome {
    /// The returned value as converted by `JSON.stringify`; `undefined` is `Null`.
    pub value: serde_json::Value,
    /// The last value written to each key, ordered by table and key. Empty for [`Context::ReadOnly`].
    pub writes: Vec<TableWrite>,
    /// Effects for the service to carry out after the script, in order of request. Empty for [`Context::ReadOnly`].
    pub effects: Vec<Effect>,
}

/// A write to one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableWrite {
    /// Full name of the table, such as `public:ccf.gov.members.info`.
    pub table: String,
    /// The key.
    pub key: Vec<u8>,
    /// The new value; `None` removes the key.
    pub value: Option<Vec<u8>>,
}

/// A request of `apply` for a certificate. Unlike an [`Effect`], it is served while the script runs, which can use the
/// result.
///
/// Serial number and signature are random, so a repeated run gets a different certificate. An audit therefore takes the
/// certificate from the ledger and checks it (D39).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateRequest {
    /// A certificate for a node's key, issued by the service.
    Endorsed {
        /// Certificate signing request, PEM.
        request: String,
        /// Start of validity, as given by the script.
        valid_from: String,
        /// Validity in days.
        days: u32,
    },
    /// A renewed certificate of the service, for the same key and subject.
    Network {
        /// Start of validity, as given by the script.
        valid_from: String,
        /// Validity in days.
        days: u32,
    },
}

impl CertificateRequest {
    /// Returns the number of bytes that come from the script.
    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Endorsed {
                request, valid_from, ..
            } => request.len() + valid_from.len(),
            Self::Network { valid_from, .. } => valid_from.len(),
        }
    }
}

/// An action of the service itself, requested in `apply` through a function of `ccf.node`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Effect {
    /// Open the service, or complete its recovery.
    TransitionServiceToOpen {
        /// PEM certificate of the service before a recovery.
        previous: Option<String>,
        /// PEM certificate of the service that is opened.
        next: String,
    },
    /// Start a new ledger secret.
    RekeyLedger,
    /// Issue new recovery shares.
    RefreshRecoveryShares,
    /// Close the ledger chunk after this transaction.
    ChunkLedger,
    /// Write a snapshot after this transaction.
    Snapshot,
    /// Replace all signing keys of a JWT issuer.
    SetJwtPublicSigningKeys {
        /// The issuer.
        issuer: String,
        /// A JWK set (RFC 7517 section 5), as given by the script.
        jwks: serde_json::Value,
    },
    /// Remove all signing keys of a JWT issuer.
    RemoveJwtPublicSigningKeys {
        /// The issuer.
        issuer: String,
    },
    /// Delete all secrets that a member has stored for clean rooms.
    DeleteSecrets {
        /// The member.
        member: String,
    },
}

impl Effect {
    /// Returns the number of bytes that come from the script.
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
