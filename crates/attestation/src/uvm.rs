//! Endorsements of the *utility VM* (UVM), the small virtual machine in which Azure runs a deployment's containers. The
//! UVM vendor endorses the launch measurement of each version.
//!
//! An endorsement is a COSE_Sign1 message (RFC 9052) that contains the vendor's certificates (`x5chain`, RFC 9360), the
//! vendor's did:x509, the product line name (*feed*) and a security version. The caller or its policy decides whether
//! to trust the vendor.
//!
//! | Format | Vendor and feed | Version | Payload | File that Azure writes |
//! |---|---|---|---|---|
//! | up to ContainerPlat 0.2.9 | headers `iss`, `feed` | in the payload, as a string or integer | JSON with the measurement | `reference-info-base64` |
//! | from ContainerPlat 0.2.10 | CWT claims `iss`, `sub` (RFC 9597) | CWT claim `svn` | the measurement (COSE Hash Envelope) | `transparent-reference-info-base64` |
//!
//! Azure still provides the older format alongside the newer format.

use crypto::{Certificate, Digest, cose::Sign1, sha256};
use serde::Deserialize;
use strict_input::json::from_unique_json;

use crate::{Check, Rejection, Result, Trail, cache::FifoCache, did, path_validation};

/// Maximum size of an endorsement, in bytes. Real endorsements are about 11 KiB.
const MAX_BYTES: usize = 64 * 1024;

/// Maximum length of the feed name in bytes.
const MAX_FEED_BYTES: usize = 256;

/// Content type of the JSON payload in the older endorsement format.
const CONTENT_TYPE: &str = "application/json";

/// Accepted content types for the measured memory in the hash envelope format.
const PREIMAGE_CONTENT_TYPES: [&str; 2] = ["application/octet-stream", CONTENT_TYPE];

/// COSE algorithm ID of SHA-384, which launch measurements use.
const SHA384: i64 = -43;

/// Name of the CWT claim that holds the security version.
const SVN_CLAIM: &str = "svn";

/// The did:x509 of the vendor of Azure's utility VMs, as found in [`Endorsement::did`].
pub const AZURE_ISSUER: &str =
    "did:x509:0:sha256:I__iuL25oXEVFdTP_aBLx_eT1RPHbCQ_ECBQfYZpt9s::eku:1.3.6.1.4.1.311.76.59.1.2";

/// The feed for Azure confidential containers, as found in [`Endorsement::feed`].
pub const AZURE_FEED: &str = "ContainerPlat-AMD-UVM";

/// A verified endorsement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endorsement {
    /// The vendor's did:x509, resolved against the endorsement's certificates.
    pub did: String,
    /// The product line.
    pub feed: String,
    /// The security version, which only increases.
    pub svn: String,
    /// The endorsed launch measurement.
    pub measurement: [u8; 48],
    /// SHA-256 digest of the signed part of the endorsement.
    pub statement: Digest,
}

/// Values read from an endorsement's protected header.
struct Headers {
    did: String,
    feed: String,
    /// The security version, or `None` if the format stores it in the payload.
    svn: Option<String>,
}

/// The relevant claims of a JSON payload.
#[derive(Deserialize)]
struct Payload {
    #[serde(rename = "x-ms-sevsnpvm-launchmeasurement")]
    measurement: String,
    #[serde(rename = "x-ms-sevsnpvm-guestsvn")]
    svn: Svn,
}

/// A security version, encoded either as a string of decimal digits or as a number.
#[derive(Deserialize)]
#[serde(untagged)]
enum Svn {
    Text(String),
    Number(u64),
}

/// Verifies a UVM endorsement. The checks that pass are recorded in `trail`.
///
/// # Errors
/// Returns the first `uvm.*` check that fails.
pub fn verify(message: &[u8], trail: &mut Trail) -> Result<Endorsement> {
    let (message, Headers { did, feed, svn }) = trail.record(Check::UvmFormat, parse(message))?;
    let chain = trail.record(Check::UvmChain, chain(&message))?;
    trail.record(Check::UvmIssuer, did::resolve(&did, &chain))?;
    trail.record(Check::UvmSignature, check_signature(&message, &chain))?;
    let (measurement, svn) = trail.record(Check::UvmPayload, payload(&message, svn))?;
    Ok(Endorsement { did, feed, svn, measurement, statement: sha256(&message.signed()) })
}

impl Endorsement {
    /// Checks that a guest's launch measurement matches the endorsed measurement.
    ///
    /// # Errors
    /// [`Check::UvmMeasurement`]
    pub fn check_measurement(&self, measurement: &[u8; 48]) -> Result<()> {
        let wanted = hex::encode(self.measurement);
        let found = hex::encode(measurement);
        Rejection::unless(self.measurement == *measurement, Check::UvmMeasurement, wanted, found)
    }
}

/// Parses an endorsement. Only the protected headers, and the certificates that they identify, are used. The
/// unprotected headers contain an unsigned timestamp.
fn parse(bytes: &[u8]) -> Result<(Sign1, Headers)> {
    let expected = "a COSE_Sign1 message that identifies its issuer and feed";
    let reject = |found: String| Rejection::new(Check::UvmFormat, expected, found);
    if bytes.len() > MAX_BYTES {
        return Err(reject(format!("{} bytes (the limit is {MAX_BYTES})", bytes.len())));
    }
    let message = Sign1::from_bytes(bytes).map_err(|why| reject(why.to_string()))?;
    if message.has_critical_headers() {
        return Err(reject("critical headers, which are not supported".into()));
    }
    let headers = if message.has_cwt_claims() { read_cwt_headers(&message) } else { read_legacy_headers(&message) };
    let headers = headers.map_err(reject)?;
    if headers.feed.len() > MAX_FEED_BYTES {
        return Err(reject(format!("a feed of {} bytes (the limit is {MAX_FEED_BYTES})", headers.feed.len())));
    }
    Ok((message, headers))
}

/// Reads the headers in the format used up to ContainerPlat 0.2.9.
fn read_legacy_headers(message: &Sign1) -> Result<Headers, String> {
    if message.content_type() != Some(CONTENT_TYPE) {
        return Err(format!("a content type other than {CONTENT_TYPE}"));
    }
    let text = |name: &str| message.text_header(name).map(str::to_owned).ok_or_else(|| format!("no {name}"));
    Ok(Headers { did: text("iss")?, feed: text("feed")?, svn: None })
}

/// Reads the headers in the format used from ContainerPlat 0.2.10.
fn read_cwt_headers(message: &Sign1) -> Result<Headers, String> {
    if !message.preimage_content_type().is_some_and(|found| PREIMAGE_CONTENT_TYPES.contains(&found)) {
        return Err(format!("a payload that is not the digest of {}", PREIMAGE_CONTENT_TYPES.join(" or ")));
    }
    if let Some(other) = message.preimage_hash().filter(|hash| *hash != SHA384) {
        return Err(format!("a payload hashed with algorithm {other} instead of SHA-384 ({SHA384})"));
    }
    let text = |claim: Option<&str>, name| claim.map(str::to_owned).ok_or_else(|| format!("no CWT claim {name}"));
    let svn =
        message.claimed_number(SVN_CLAIM).ok_or_else(|| format!("a missing or non-numeric CWT claim {SVN_CLAIM}"))?;
    Ok(Headers {
        did: text(message.claimed_issuer(), "iss")?,
        feed: text(message.claimed_subject(), "sub")?,
        svn: Some(svn.to_string()),
    })
}

/// Validates the endorsement's certificate path, ignoring validity dates (D30), and returns the certificates.
fn chain(message: &Sign1) -> Result<Vec<Certificate>> {
    path_validation::validated_chain(message)
        .map_err(|found| Rejection::new(Check::UvmChain, "a certificate chain", found))
}

fn check_signature(message: &Sign1, chain: &[Certificate]) -> Result<()> {
    let reject = |found: String| Rejection::new(Check::UvmSignature, "a signature by the first certificate", found);
    let signer = chain.first().ok_or_else(|| reject("no certificate".into()))?;
    let key = signer.peer_public_key().map_err(|why| reject(why.to_string()))?;
    message.verify_peer(&key).map_err(|why| reject(why.to_string()))
}

/// Returns the endorsed measurement and security version. `svn` is the version from the headers, if they contain one.
fn payload(message: &Sign1, svn: Option<String>) -> Result<([u8; 48], String)> {
    let bytes = message.payload().unwrap_or_default();
    let Some(svn) = svn else { return json_payload(bytes) };
    let reject =
        |_| Rejection::new(Check::UvmPayload, "a launch measurement of 48 bytes", format!("{} bytes", bytes.len()));
    Ok((bytes.try_into().map_err(reject)?, svn))
}

fn json_payload(bytes: &[u8]) -> Result<([u8; 48], String)> {
    let reject = |found: &dyn std::fmt::Display| {
        Rejection::new(Check::UvmPayload, "a launch measurement of 96 hex digits and a decimal version", found)
    };
    let json = from_unique_json(bytes).and_then(Payload::deserialize);
    let Payload { measurement, svn } = json.map_err(|why| reject(&why))?;
    let svn = match svn {
        Svn::Text(text) => text,
        Svn::Number(number) => number.to_string(),
    };
    let mut bytes = [0; 48];
    hex::decode_to_slice(&measurement, &mut bytes).map_err(|why| reject(&why))?;
    let decimal = !svn.is_empty() && svn.len() <= 20 && svn.bytes().all(|digit| digit.is_ascii_digit());
    if decimal { Ok((bytes, svn)) } else { Err(reject(&svn)) }
}

/// The checks run on an endorsement, in order.
const CHECKS: [Check; 5] =
    [Check::UvmFormat, Check::UvmChain, Check::UvmIssuer, Check::UvmSignature, Check::UvmPayload];

/// A cache of verified UVM endorsements. All clean rooms on the same UVM version send the same endorsement, and its
/// signatures cost more to verify than the report's signature.
///
/// Self-signed endorsements can evict other entries, which then have to be verified again.
#[derive(Debug)]
pub struct EndorsementCache(FifoCache<Endorsement>);

impl EndorsementCache {
    /// Creates a cache that holds at most `capacity` endorsements. A capacity of 0 disables caching.
    ///
    /// Each entry takes less than 3 KiB, most of which allows for a long issuer name. Real endorsements take a few
    /// hundred bytes.
    pub fn new(capacity: usize) -> Self {
        Self(FifoCache::new(capacity))
    }

    /// Verifies an endorsement, or returns the cached result for an identical message. Failures are not cached.
    ///
    /// # Errors
    /// See [`verify`].
    pub fn verify(&mut self, message: &[u8], trail: &mut Trail) -> Result<Endorsement> {
        self.0.get_or_verify(sha256(message), &CHECKS, trail, |trail| verify(message, trail))
    }
}
