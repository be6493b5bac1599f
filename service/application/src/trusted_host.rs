//! Restrictions on trusted hosts: clean rooms without a TEE, which a contract's policy admits by their operator's key.
//!
//! **Invariant:** the vote that admits a trusted host gives it nothing that a party entrusted to hardware, and does not
//! let it pass for an attested clean room.
//!
//! | Request | Rule for a trusted host |
//! |---|---|
//! | Reading a secret | Only with the owner's permission (`secrets::find`) |
//! | Storing a secret | Under IDs of its own (`secrets::put_secret`) |
//! | Tokens | A different subject (`oidc`) |
//! | Certificates, signatures, sealed text, delegation | Refused ([`require_hardware`]) |
//! | Questions | Only about tables whose keys it may receive (`run_consent::is_open_to`) |
//! | Other budget charges | Only if the policy admits no attested clean room ([`is_beside_hardware`]) |
//! | Events | In a scope of its own, if the policy also admits attested clean rooms |
//! | Results | The description names the operator |

use attestation::{EvidenceKind, Platform, policy::Kind};
use handler::{ApiError, Result};
use kv::Tx;
use protocol::{codes, owner_access::claim};
use serde_json::{Map, Value};

use crate::attested::{AdmittedRequest, matching::policy_in_force};

/// The claim that tells a relying party in words what a trusted host's token does not prove.
const PROTECTION_CLAIM: (&str, &str) = ("cgs_protection", "no hardware protects the data");

/// Returns the claims that every token of a trusted host carries. The result is empty for other clean rooms.
pub(crate) fn token_claims(request: &AdmittedRequest) -> Map<String, Value> {
    let Some(operator) = request.trusted_host_operator() else {
        return Map::new();
    };
    let claims = [(claim::PLATFORM, request.kind().name), (claim::OPERATOR, operator), PROTECTION_CLAIM];
    Map::from_iter(claims.map(|(name, value)| (name.to_owned(), value.into())))
}

/// Refuses a trusted host. `action` completes the sentence "A trusted host cannot …".
///
/// # Errors
/// 403 `TrustedHostNotAllowed`
pub(crate) fn require_hardware(request: &AdmittedRequest, action: &str) -> Result {
    match request.trusted_host_operator() {
        None => Ok(()),
        Some(_) => Err(not_allowed(format!(
            "A trusted host cannot {action}, because the parties rely on a TEE for that. Run this workload in an \
             attested clean room."
        ))),
    }
}

/// Returns whether the request comes from a trusted host whose contract also admits attested clean rooms. `clock` is
/// the node's clock, in milliseconds since the Unix epoch.
pub(crate) fn is_beside_hardware(tx: &mut Tx, request: &AdmittedRequest, clock: u64) -> Result<bool> {
    if request.trusted_host_operator().is_none() {
        return Ok(false);
    }
    let policy = policy_in_force(tx, request.contract(), clock)?;
    let without_hardware: [&EvidenceKind; 2] = [Platform::TrustedHost.kind(), Kind::Jwt.into()];
    let is_for_hardware = |claim: &String| !without_hardware.iter().any(|kind| kind.has(claim));
    Ok(policy.keys().any(is_for_hardware))
}

pub(crate) fn not_allowed(message: String) -> ApiError {
    ApiError::forbidden(codes::TRUSTED_HOST_NOT_ALLOWED, message)
}

#[cfg(test)]
mod tests;
