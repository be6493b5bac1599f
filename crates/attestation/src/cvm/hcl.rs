//! The paravisor's report (*HCL report*), which contains the CPU's report and the runtime claims that the CPU's report
//! binds.

use crypto::{PeerPublicKey, sha256};
use serde_json::Value;
use strict_input::json::from_unique_json;

use crate::{
    Check, Rejection, Result,
    bytes::{is_zero, u32_at},
    snp::{self, Report},
};

/// Length of the header that precedes the CPU's report. The header has eight four-byte fields: magic, version, size
/// without padding, request type, status and three reserved words.
const HEADER_LEN: usize = 32;
const MAGIC: &[u8; 4] = b"HCLA";
/// Supported HCL report versions, which share the same layout.
const VERSIONS: std::ops::RangeInclusive<u32> = 1..=2;
/// The value of the HCL header's request type field in reports that are issued for guests.
const GUEST_REQUEST_TYPE: u32 = 2;
/// Length of the header that follows the CPU's report. The header has five four-byte fields: size including the claims,
/// version, report type, hash type and claims size.
const CLAIMS_HEADER_LEN: usize = 20;
/// Expected values of the claims header's version and hash type (SHA-256) fields.
const VERSION_AND_HASH: [u32; 2] = [1, 1];
/// The report type value for SEV-SNP.
const SNP: u32 = 2;
/// The report type value for Intel TDX.
pub(super) const TDX: u32 = 4;
/// The privilege level (VMPL) at which the paravisor runs.
const PARAVISOR_VMPL: u32 = 0;
/// Key ID of the virtual TPM's attestation key.
const ATTESTATION_KEY: &str = "HCLAkPub";

/// Splits an HCL report into the CPU's report and the runtime claims, without verifying either. If `beside` is given,
/// it must equal the CPU's report. The headers are unsigned, so they must have exactly the expected values.
///
/// # Errors
/// [`Check::HclReport`]
pub fn parts<'a>(bytes: &'a [u8], beside: Option<&[u8]>) -> Result<(&'a [u8], &'a [u8])> {
    let (report, claims) = split(bytes, SNP)?;
    match beside {
        Some(beside) if beside != report => Err(reject("a report that differs from the accompanying report")),
        _ => Ok((report, claims)),
    }
}

fn reject(found: &str) -> Rejection {
    Rejection::new(Check::HclReport, "an HCL report containing one processor report", found)
}

/// Splits an HCL report that contains a CPU report of type `report_type`. On Intel TDX, the CPU report is shorter and
/// padded with zeros.
pub(super) fn split(bytes: &[u8], report_type: u32) -> Result<(&[u8], &[u8])> {
    let (header, rest) = bytes.split_at_checked(HEADER_LEN).ok_or_else(|| reject("too few bytes"))?;
    let (report, rest) = rest.split_at_checked(snp::SIZE).ok_or_else(|| reject("too few bytes"))?;
    let (claims_header, rest) = rest.split_at_checked(CLAIMS_HEADER_LEN).ok_or_else(|| reject("too few bytes"))?;
    let size = u32_at(claims_header, 16);
    let claims = usize::try_from(size).ok().and_then(|size| rest.split_at_checked(size));
    let (claims, padding) = claims.ok_or_else(|| reject("claims that are shorter than their declared size"))?;
    check_header(header, bytes.len() - padding.len()).map_err(reject)?;
    check_claims_header(claims_header, size, report_type).map_err(reject)?;
    if !is_zero(padding, 0..padding.len()) {
        return Err(reject("trailing bytes after the claims"));
    }
    Ok((report, claims))
}

fn check_header(header: &[u8], size: usize) -> Result<(), &'static str> {
    if header.get(..4) != Some(MAGIC) {
        return Err("the wrong magic value");
    }
    if !VERSIONS.contains(&u32_at(header, 4)) {
        return Err("an unsupported paravisor version");
    }
    if usize::try_from(u32_at(header, 8)) != Ok(size) {
        return Err("an incorrect size field");
    }
    let is_for_guests = u32_at(header, 12) == GUEST_REQUEST_TYPE && is_zero(header, 16..HEADER_LEN);
    if is_for_guests { Ok(()) } else { Err("the wrong request type, or a non-zero status or reserved field") }
}

fn check_claims_header(header: &[u8], size: u32, report_type: u32) -> Result<(), &'static str> {
    if u32_at(header, 8) != report_type || [4, 12].map(|at| u32_at(header, at)) != VERSION_AND_HASH {
        return Err("an unsupported version, report type or hash type");
    }
    if Some(u32_at(header, 0)) == size.checked_add(20) { Ok(()) } else { Err("inconsistent claim sizes") }
}

/// Checks that the report was requested by the paravisor rather than the guest. A guest chooses the report data in its
/// own reports, so it could otherwise pass off arbitrary claims as the paravisor's.
pub(super) fn check_privilege(report: &Report) -> Result<()> {
    let found = report.vmpl();
    Rejection::unless(
        found == PARAVISOR_VMPL,
        Check::HclPrivilege,
        format!("level {PARAVISOR_VMPL}"),
        format!("level {found}"),
    )
}

/// Checks that the report data is the digest of the claims, followed by zeros.
pub(crate) fn check_binding(claims: &[u8], found: &[u8]) -> Result<()> {
    let expected = [sha256(claims), [0; 32]].concat();
    Rejection::unless(expected == found, Check::HclBinding, hex::encode(expected), hex::encode(found))
}

/// Returns the leading DER value if only zeros follow it.
pub(super) fn der_prefix(bytes: &[u8]) -> Option<&[u8]> {
    let (rest, _) = x509_parser::der_parser::der::parse_der(bytes).ok()?;
    let der = bytes.get(..bytes.len().checked_sub(rest.len())?)?;
    rest.iter().all(|byte| *byte == 0).then_some(der)
}

/// The paravisor's runtime claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuntimeClaims {
    json: Value,
    attestation_key: PeerPublicKey,
}

impl RuntimeClaims {
    /// Parses runtime claims. They must not be trusted until a verified CPU report binds them.
    ///
    /// # Errors
    /// [`Check::HclClaims`]
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let reject = |found: &dyn std::fmt::Display| {
            Rejection::new(Check::HclClaims, "JSON with one RSA key whose kid is HCLAkPub", found)
        };
        let json = from_unique_json(bytes).map_err(|why| reject(&why))?;
        let keys = json.get("keys").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
        let mut named = keys.iter().filter(|key| key.get("kid").and_then(Value::as_str) == Some(ATTESTATION_KEY));
        let (Some(key), None) = (named.next(), named.next()) else {
            return Err(reject(&"no such key, or more than one"));
        };
        let attestation_key = PeerPublicKey::from_jwk(key).ok().filter(PeerPublicKey::is_rsa);
        let attestation_key = attestation_key.ok_or_else(|| reject(&"a different key type"))?;
        Ok(Self { json, attestation_key })
    }

    /// Returns the claims as JSON.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Returns the hex-encoded data that the guest chose to bind (`user-data`).
    pub fn user_data(&self) -> Option<&str> {
        self.json.get("user-data")?.as_str()
    }

    /// Returns the key with which the virtual TPM signs quotes.
    pub fn attestation_key(&self) -> &PeerPublicKey {
        &self.attestation_key
    }
}
