//! Simulated machines, for demonstrations and tests. Each has a root of its own in place of its maker's, so its evidence
//! is refused, except by a process that was told that root. Also makers of software that sign their releases, and transparency
//! ledgers, whose keys are trusted like all others.

mod authority;
mod gpu;
mod nitro;
mod tdx;
mod transparency;
mod verifier;

#[cfg(feature = "simulated-roots")]
use std::sync::{PoisonError, RwLock};

use crypto::{Certificate, sha256};

pub use gpu::Gpu;
pub use nitro::NitroMachine;
#[cfg(test)]
pub(crate) use tdx::Judgement;
pub use tdx::TdxMachine;
pub use transparency::{Ledger, Publisher, Release};
pub use verifier::TokenIssuer;

/// SHA-256 of the accepted root certificates, in hexadecimal digits.
#[cfg(feature = "simulated-roots")]
static ACCEPTED: RwLock<Vec<String>> = RwLock::new(Vec::new());

/// An error in the simulation of a machine.
#[derive(Debug, thiserror::Error)]
#[error("the machine cannot be simulated: {0}")]
pub struct SimulationError(pub(crate) String);

/// Has this process accept the evidence of simulated machines whose root certificate has this SHA-256, in hexadecimal
/// digits. Only for a process that serves a demonstration or a test, since anybody with the key of that root can forge
/// evidence.
///
/// Requires the `simulated-roots` feature, which is enabled by default.
#[cfg(feature = "simulated-roots")]
pub fn accept_root(fingerprint: &str) {
    let mut accepted = ACCEPTED.write().unwrap_or_else(PoisonError::into_inner);
    accepted.push(fingerprint.to_owned());
}

/// Returns whether this process accepts simulated machines. A protected service refuses to start then.
#[must_use]
pub fn are_accepted() -> bool {
    any_accepted_root(|_| true)
}

/// Returns whether a certificate is the root with this SHA-256, or that of a simulated machine that this process accepts.
pub(crate) fn is_root(certificate: &Certificate, fingerprint: &str) -> bool {
    let found = hex::encode(sha256(certificate.der()));
    found == fingerprint || any_accepted_root(|root| root == found)
}

#[cfg(feature = "simulated-roots")]
fn any_accepted_root(predicate: impl Fn(&str) -> bool) -> bool {
    let accepted = ACCEPTED.read().unwrap_or_else(PoisonError::into_inner);
    accepted.iter().any(|root| predicate(root))
}

#[cfg(not(feature = "simulated-roots"))]
fn any_accepted_root(_: impl Fn(&str) -> bool) -> bool {
    false
}
