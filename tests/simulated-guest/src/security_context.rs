//! The files that Azure's utility VM gives each confidential container in `$UVM_SECURITY_CONTEXT_DIR`.

use attestation::snp::Family;
use attestation::uvm::AZURE_FEED;
use base64::prelude::*;
use coset::{CoseSign1Builder, HeaderBuilder, TaggedCborSerializable as _, cbor::value::Value, iana};
use rcgen::{ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose};
use serde_json::json;

use crate::Result;
use crate::authority::{Authority, key_from_seed, params_with_common_name};
use crate::chip::Chip;

/// The container policy of a guest that was not given one.
pub const DEFAULT_SECURITY_POLICY: &str = "package policy\n\ncontainers := []\n";
/// The extended key usage that marks a certificate for endorsing utility VMs.
const ENDORSER_USAGE: [u64; 11] = [1, 3, 6, 1, 4, 1, 311, 76, 59, 1, 2];
/// The security version of the simulated utility VM.
const SVN: &str = "103";

/// Returns the `did:x509` that endorses the simulated utility VM. Only Microsoft can sign as Azure's issuer, so clients
/// treat this endorser as a third party.
///
/// # Errors
/// If the simulated root cannot be loaded.
pub fn uvm_issuer() -> Result<String> {
    let fingerprint = BASE64_URL_SAFE_NO_PAD.encode(crypto::sha256(Authority::root(Family::Milan)?.certificate.der()));
    let usage = ENDORSER_USAGE.map(|arc| arc.to_string()).join(".");
    Ok(format!("did:x509:0:sha256:{fingerprint}::eku:{usage}"))
}

/// Returns the name and content of each file.
pub(crate) fn files(chip: &Chip, measurement: &[u8; 48], policy: &[u8]) -> Result<[(&'static str, String); 3]> {
    let [vcek, intermediate, root] = chip.certificates();
    let certificates = json!({
        "vcekCert": vcek.to_pem(),
        "tcbm": chip.tcb().to_hex().to_uppercase(),
        "certificateChain": intermediate.to_pem() + &root.to_pem(),
        "cacheControl": "86400",
    });
    Ok([
        ("host-amd-cert-base64", BASE64_STANDARD.encode(certificates.to_string())),
        ("security-policy-base64", BASE64_STANDARD.encode(policy)),
        ("reference-info-base64", BASE64_STANDARD.encode(endorsement(measurement)?)),
    ])
}

/// Endorses a launch measurement in the format that has a JSON payload.
fn endorsement(measurement: &[u8; 48]) -> Result<Vec<u8>> {
    let name = "Simulated utility VM";
    let key = key_from_seed(name.as_bytes())?;
    let mut params = params_with_common_name(name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Other(ENDORSER_USAGE.to_vec())];
    let root = Authority::root(Family::Milan)?;
    let chain = [root.issue(&params, &key)?, root.certificate].map(|certificate| Value::from(certificate.der()));
    let header = HeaderBuilder::new()
        .algorithm(iana::Algorithm::ES384)
        .content_type("application/json".into())
        .value(iana::HeaderParameter::X5Chain as i64, Value::Array(chain.into()))
        .text_value("iss".into(), uvm_issuer()?.into())
        .text_value("feed".into(), AZURE_FEED.into());
    let payload = json!({"x-ms-sevsnpvm-guestsvn": SVN, "x-ms-sevsnpvm-launchmeasurement": hex::encode(measurement)});
    let message = CoseSign1Builder::new()
        .protected(header.build())
        .payload(payload.to_string().into_bytes())
        .try_create_signature(b"", |signed| key.sign(signed))?;
    Ok(message.build().to_tagged_vec().map_err(|why| why.to_string())?)
}
