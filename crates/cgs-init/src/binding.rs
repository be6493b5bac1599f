//! Binds a clean room's guest image to one service and one contract.

use crypto::Certificate;

/// Distinguishes this digest from other uses of host data, such as the digest of a container policy.
const DOMAIN: &[u8] = b"cgs clean room 1\0";
const ANCHORED_DOMAIN: &[u8] = b"cgs clean room 2\0";

/// Returns the host data with which a clean room for `contract` must be launched. `anchor` is the contents of the anchor's
/// PEM block, if the clean room has one.
///
/// The clean room's attestation policy pins this value, and the init program compares it with its own report. A host
/// therefore cannot obtain acceptable evidence from a clean room that takes its instructions from another service.
pub fn host_data(service_certificate: &Certificate, anchor: Option<&[u8]>, contract: &str) -> [u8; 32] {
    let certificate = crypto::sha256(service_certificate.der());
    match anchor.map(crypto::sha256) {
        None => crypto::sha256_parts(&[DOMAIN, &certificate, contract.as_bytes()]),
        Some(anchor) => crypto::sha256_parts(&[ANCHORED_DOMAIN, &certificate, &anchor, contract.as_bytes()]),
    }
}
