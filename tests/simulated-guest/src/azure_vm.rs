//! Evidence of an Azure confidential VM: the paravisor's report (OpenHCL) and a quote of its virtual TPM (TPM 2.0
//! Library, part 2).

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use attestation::{Cvm, ParsedEvidence, report_data_of, snp};
use base64::prelude::*;
use crypto::{RsaKey, rsa_numbers, sha256};
use serde_json::json;

use crate::authority::params_with_common_name;
use crate::{Chip, Claims, Result};

/// The sizes of the TPM's non-volatile indices, which Azure's agent returns with their padding.
const HCL_REPORT_BYTES: usize = 2600;
const AIK_CERTIFICATE_BYTES: usize = 4096;

/// Generates a VM with a new key, and writes `attestation.json`, `pub_key.pem` and `priv_key.pem` in the form of a
/// recording.
///
/// # Errors
/// If a key cannot be generated, or a file cannot be written.
pub fn record_azure_vm(directory: &Path) -> Result {
    let key = RsaKey::generate()?;
    let public = key.public_pem()?;
    let private = key.to_pem()?;
    let evidence = evidence(&report_data_of(public.as_bytes(), None))?.to_json();
    let recording = json!({ "report": { "snpCvm": evidence }, "publicKey": public, "privateKey": *private });
    fs::create_dir_all(directory)?;
    fs::write(directory.join("attestation.json"), format!("{recording:#}\n"))?;
    fs::write(directory.join("pub_key.pem"), public)?;
    Ok(fs::write(directory.join("priv_key.pem"), private)?)
}

fn evidence(user_data: &[u8]) -> Result<Cvm> {
    let attestation_key = RsaKey::generate()?;
    let claims = runtime_claims(&attestation_key, user_data)?;
    let chip = Chip::new()?;
    let mut report = chip.report(&Claims::default(), &sha256(claims.as_bytes()))?;
    // The paravisor is launched with an identity block, which sets GUEST_SVN and ID_KEY_DIGEST.
    report[0x04] = 10;
    report[0xe0..0x110].fill(0x44);
    chip.sign(&mut report)?;
    let pcrs = (0..24).map(|number| (number, sha256(&[number]))).collect();
    let nonce = sha256(b"simulated boot").to_vec();
    Ok(Cvm {
        quote: quote(&attestation_key, &nonce, &pcrs)?,
        hcl_report: hcl_report(&report, claims.as_bytes()),
        snp_report: Some(report),
        aik_certificate: Some(aik_certificate(&attestation_key)?),
        pcrs,
        nonce,
        chain: chip.chain(),
    })
}

fn runtime_claims(attestation_key: &RsaKey, user_data: &[u8]) -> Result<String> {
    let (modulus, exponent) = rsa_numbers(&attestation_key.public_pem()?)?;
    let [n, e] = [modulus, exponent].map(|number| BASE64_URL_SAFE_NO_PAD.encode(number));
    let key = json!({ "kid": "HCLAkPub", "key_ops": ["sign"], "kty": "RSA", "e": e, "n": n });
    Ok(json!({ "keys": [key], "user-data": hex::encode_upper(user_data) }).to_string())
}

fn hcl_report(report: &[u8], claims: &[u8]) -> Vec<u8> {
    let size = |headers: usize| (headers + claims.len()) as u32;
    // The signature, version, size and request type, followed by the status and reserved words.
    let header = [u32::from_le_bytes(*b"HCLA"), 1, size(32 + snp::SIZE + 20), 2, 0, 0, 0, 0];
    // The size, version, report type (SEV-SNP), hash type (SHA-256) and length of the claims.
    let claims_header = [size(20), 1, 2, 1, size(0)];
    let mut bytes = header.map(u32::to_le_bytes).concat();
    bytes.extend(report);
    bytes.extend(claims_header.map(u32::to_le_bytes).concat());
    bytes.extend(claims);
    bytes.resize(HCL_REPORT_BYTES, 0);
    bytes
}

/// Returns a `TPM2B_ATTEST` over all registers of the SHA-256 bank, followed by its `TPMT_SIGNATURE`.
fn quote(attestation_key: &RsaKey, nonce: &[u8], pcrs: &BTreeMap<u8, [u8; 32]>) -> Result<Vec<u8>> {
    const MAGIC_AND_TYPE: &[u8] = &[0xff, 0x54, 0x43, 0x47, 0x80, 0x18];
    const SIGNER_NAME: &[u8] = &[0; 34];
    const CLOCK_AND_FIRMWARE: &[u8] = &[0; 25];
    const SELECTION: &[u8] = &[0, 0, 0, 1, 0, 0x0b, 3, 0xff, 0xff, 0xff];
    const RSASSA_SHA256: &[u8] = &[0, 0x14, 0, 0x0b];
    let values: Vec<u8> = pcrs.values().flatten().copied().collect();
    let attest =
        [MAGIC_AND_TYPE, &sized(SIGNER_NAME), &sized(nonce), CLOCK_AND_FIRMWARE, SELECTION, &sized(&sha256(&values))]
            .concat();
    let signature = attestation_key.sign_pkcs1(&attest)?;
    Ok([&sized(&attest), RSASSA_SHA256, &sized(&signature)].concat())
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u16).to_be_bytes(), bytes].concat()
}

/// Returns a self-signed certificate, which suffices because evidence never includes the issuer.
fn aik_certificate(attestation_key: &RsaKey) -> Result<Vec<u8>> {
    let key = rcgen::KeyPair::from_pem(&attestation_key.to_pem()?)?;
    let mut der = params_with_common_name("vm.example").self_signed(&key)?.der().to_vec();
    der.resize(AIK_CERTIFICATE_BYTES, 0);
    Ok(der)
}
