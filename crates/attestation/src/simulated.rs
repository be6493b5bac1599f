//! Simulated TEEs for demonstrations and tests. Each uses its own root certificate instead of the hardware vendor's, so
//! its evidence is rejected unless the process has explicitly accepted that root. This module also simulates software
//! publishers and transparency ledgers, whose keys are trusted in the same way as real ones.

#[cfg(feature = "simulated-roots")]
mod authority;
#[cfg(feature = "simulated-roots")]
mod gpu;
#[cfg(feature = "simulated-roots")]
mod nitro;
#[cfg(feature = "simulated-roots")]
mod tdx;
#[cfg(feature = "simulated-roots")]
mod transparency;
#[cfg(feature = "simulated-roots")]
mod verifier;

use crypto::{Certificate, sha256_hex};
#[cfg(feature = "simulated-roots")]
use parking_lot::RwLock;

#[cfg(feature = "simulated-roots")]
pub use gpu::Gpu;
#[cfg(feature = "simulated-roots")]
pub use nitro::NitroMachine;
#[cfg(test)]
pub(crate) use tdx::TcbAssessment;
#[cfg(feature = "simulated-roots")]
pub use tdx::TdxMachine;
#[cfg(feature = "simulated-roots")]
pub use transparency::{Ledger, Publisher, Release};
#[cfg(feature = "simulated-roots")]
pub use verifier::TokenIssuer;

/// Hex-encoded SHA-256 fingerprints of the simulated root certificates that this process accepts.
#[cfg(feature = "simulated-roots")]
static ACCEPTED_ROOTS: RwLock<Vec<String>> = RwLock::new(Vec::new());

/// Error returned when a simulated machine cannot be created or cannot produce evidence.
#[derive(Debug, thiserror::Error)]
#[error("the machine cannot be simulated: {0}")]
pub struct SimulationError(pub(crate) String);

/// Makes this process accept evidence from simulated machines whose root certificate has the given hex-encoded SHA-256
/// fingerprint. Call this only in a demonstration or test, since anyone with that root's private key can forge
/// evidence.
///
/// Requires the `simulated-roots` feature, which is enabled by default.
#[cfg(feature = "simulated-roots")]
pub fn accept_root(fingerprint: &str) {
    let mut accepted = ACCEPTED_ROOTS.write();
    accepted.push(fingerprint.to_owned());
}

/// Returns whether this process accepts evidence from simulated machines. If it does, a TEE-protected service refuses
/// to start.
pub fn are_accepted() -> bool {
    any_accepted_root(|_| true)
}

/// Returns whether `certificate` has this SHA-256 fingerprint, or is a simulated root that this process accepts.
pub(crate) fn is_root(certificate: &Certificate, fingerprint: &str) -> bool {
    let found = sha256_hex(certificate.der());
    found == fingerprint || any_accepted_root(|root| root == found)
}

#[cfg(feature = "simulated-roots")]
fn any_accepted_root(predicate: impl Fn(&str) -> bool) -> bool {
    let accepted = ACCEPTED_ROOTS.read();
    accepted.iter().any(|root| predicate(root))
}

#[cfg(not(feature = "simulated-roots"))]
fn any_accepted_root(_: impl Fn(&str) -> bool) -> bool {
    false
}
