//! A verified connection to a Clean Room Governance Service.
//!
//! This is all of the client that a clean room links: TLS to an attested node, failover, the checks of the service's
//! history, and the way to its successor. Profiles, governance and an owner's safeguards are in the crate `client`.
//!
//! # Invariants
//!
//! - The service certificate is the only trust anchor. No trust is placed in system roots, proxies or redirects.
//! - A request is sent to a second node only if the first node cannot have received it, or if repeating it has no
//!   effect.
//! - A failed write reports whether a node may have received it in any attempt (`ClientError::is_outcome_unknown`).
//! - An open connection does not depend on the addresses it started with (`connection::nodes`). `cgs node replace`
//!   removes the last node that clients know about only after they have had time to discover its replacement
//!   (`NODES_INTERVAL`).
//! - A lagging node is never mistaken for a rolled-back service. A node that lacks the transaction in `x-cgs-seen`
//!   either waits or refuses the request without executing it (`NodeBehind`), in which case the client tries the next
//!   node.
//! - A published address never establishes trust. Every node must pass the same checks.
//! - If nodes must attest (`NodePolicy`), TLS must terminate at an attested key. Otherwise the client sends nothing,
//!   not even the caller's identity.
//! - A handle passes its filters and watches on to every handle that is derived from it.

pub mod concurrent;
mod connection;
mod discovery;
pub mod endpoint;
pub mod error;
pub mod files;
pub mod finding;
mod hint;
mod history;
pub mod identity;
mod live;
mod message;
pub mod names;
pub mod node_attestation;
pub mod path;
pub mod pin;
pub mod recovery;
pub mod restart;
mod rollback_detector;
mod status;
mod tls;
mod trust;
mod version;
pub mod witnesses;

pub use connection::{
    Connection, CopyWatch, FileInfo, LagBackoff, MAX_ADDRESSES, RequestFilter, ResponseStream, WriteLog,
};
pub use error::{ClientError, RefusalCause, Result, plain_reason, script_trace};
pub use hint::Hint;
pub use identity::{
    Identity, PASSPHRASE, PASSPHRASE_FILE, Prompt, Token, ask_passphrases_with, keep_passphrase, passphrase_for,
    passphrase_without_prompt,
};
pub use live::{Connected, LiveService, NODES_INTERVAL, ServiceError, ServiceSource};
pub use message::{Answer, Body};
pub use names::Names;
pub use node_attestation::NodePolicy;
pub use status::API_VERSION;
pub use trust::{TRUST_INTERVAL, TrustChange, TrustWatch};
pub use witnesses::{SignedWitnesses, Witness, Witnesses};

/// Returns the current Unix time in seconds.
pub fn now() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |since| since.as_secs().cast_signed())
}
