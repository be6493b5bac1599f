//! Evidence from Azure confidential VMs on SEV-SNP: a virtual TPM quote, and the paravisor and CPU reports that attest
//! the TPM.

pub(super) mod nested;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    ClaimForm::{Base64, Hex, Number, Text, Truth, Version},
    EvidenceFormat, EvidenceKind, GpuClaims, ParsedEvidence, Platform, base64, decode, deserialize_fields,
    gpu::gpu_claims,
    numbered, reject,
    software::software,
    workload_claims::WorkloadClaims,
};
use crate::{Bound, Check, Claims, Proven, Result, Trail, Verifier, claims::firmware_versions, cvm};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "snp-cvm",
    summary: "Confidential virtual machines",
    holder: "A virtual machine",
    holders: "confidential virtual machines",
    claims: &[
        (Base64(32), &REGISTERS),
        (Hex(16), &["paravisor-familyId", "paravisor-imageId"]),
        (Hex(48), &["paravisor-authorkeydigest", "paravisor-idkeydigest", "paravisor-launchmeasurement"]),
        (Version, &["paravisor-guestsvn"]),
        (Version, &PROCESSOR),
        (Truth, &[NONCE_BOUND]),
        (Text, &[MACHINE_REPORT_KNOWN]),
        (Number, &[GPU_COUNT]),
        (Truth, &APPRAISED_GPU_CLAIMS),
    ],
    gpu: Some(GpuClaims { prefix: "machine-", claims: gpu_claims!("machine") }),
    software: software!("machine-", &["pcr4", "pcr9", "pcr11"]),
    identifying: &["pcr4", "pcr9", "pcr11", "paravisor-idkeydigest"],
    workload: WorkloadClaims {
        stages: &["pcr4", "pcr9", "pcr11"],
        settings: &numbered!("pcr"; 5 8 10 12 13 14 15 16 17 18 19 20 21 22 23),
        image: None,
    },
    required: &[],
    nonce_claim: NONCE_BOUND,
    format: Some(EvidenceFormat {
        origin: "a virtual machine",
        canned: Some("snpCvm"),
        matches: |object| {
            object.get("evidence").is_some_and(Value::is_object) || object.contains_key(nested::VTPM_FIELD)
        },
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: None,
    }),
};

/// Name of the claim that is set if a confidential VM's evidence binds a nonce issued by the cgs service (D28).
const NONCE_BOUND: &str = "machine-nonce-bound";

/// The claim that indicates whether this verifier understands every field in a confidential VM's report version. See
/// [`CONTAINER_REPORT_KNOWN`](crate::claims::CONTAINER_REPORT_KNOWN).
pub const MACHINE_REPORT_KNOWN: &str = "machine-report-known";

/// Azure's claim for the number of GPUs. Only evidence with a user data document has it, because only there is the
/// number signed.
const GPU_COUNT: &str = "gpuCount";

/// Azure's claims that every GPU's measurements match NVIDIA's reference values.
const APPRAISED_GPU_CLAIMS: [&str; 5] =
    ["gpuRIMAppraisal", "gpuSecureBoot", "gpuDebugDisabled", "gpuDriverRIM", "gpuVbiosRIM"];

/// Claim names for the virtual TPM's PCRs.
const REGISTERS: [&str; 24] = [
    "pcr0", "pcr1", "pcr2", "pcr3", "pcr4", "pcr5", "pcr6", "pcr7", "pcr8", "pcr9", "pcr10", "pcr11", "pcr12", "pcr13",
    "pcr14", "pcr15", "pcr16", "pcr17", "pcr18", "pcr19", "pcr20", "pcr21", "pcr22", "pcr23",
];

/// The paravisor claims that confidential VM policies can use in addition to the PCRs. The names differ from the
/// container claims, so that evidence from another platform can never satisfy such a policy.
pub const PARAVISOR: [&str; 6] = [
    "paravisor-authorkeydigest",
    "paravisor-familyId",
    "paravisor-guestsvn",
    "paravisor-idkeydigest",
    "paravisor-imageId",
    "paravisor-launchmeasurement",
];

/// The CPU firmware version claims that confidential VM policies can use, compared as minimums. They matter because AMD
/// also certifies keys for old versions, so a machine's owner could downgrade to vulnerable firmware.
pub const PROCESSOR: [&str; 4] =
    ["processor-bootloader-svn", "processor-microcode-svn", "processor-snpfw-svn", "processor-tee-svn"];

/// Evidence from [`Platform::SnpCvm`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cvm {
    /// The virtual TPM's quote with its signature.
    pub quote: Vec<u8>,
    /// The paravisor's report.
    pub hcl_report: Vec<u8>,
    /// The CPU's report, if it was sent separately.
    pub snp_report: Option<Vec<u8>>,
    /// The certificate for the virtual TPM's attestation key.
    pub aik_certificate: Option<Vec<u8>>,
    /// PCR values by index.
    pub pcrs: BTreeMap<u8, [u8; 32]>,
    /// The nonce that the quote must contain.
    pub nonce: Vec<u8>,
    /// The CPU's PEM-encoded certificate chain.
    pub chain: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CvmFields {
    evidence: CvmEvidenceParts,
    nonce: String,
    platform_certificates: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CvmEvidenceParts {
    tpm_quote: String,
    hcl_report: String,
    snp_report: Option<String>,
    aik_cert: Option<String>,
    pcrs: BTreeMap<String, String>,
}

fn parse(json: Value) -> Result<Cvm> {
    let CvmFields { evidence, nonce, platform_certificates } = deserialize_fields(json)?;
    let optional = |name, text: Option<String>| text.map(|text| decode(name, &text)).transpose();
    Ok(Cvm {
        quote: decode("tpmQuote", &evidence.tpm_quote)?,
        hcl_report: decode("hclReport", &evidence.hcl_report)?,
        snp_report: optional("snpReport", evidence.snp_report)?,
        aik_certificate: optional("aikCert", evidence.aik_cert)?,
        pcrs: parse_registers(&evidence.pcrs)?,
        nonce: decode("nonce", &nonce)?,
        chain: platform_certificates,
    })
}

/// Parses a virtual TPM's PCRs from a map of index to base64 value.
pub(super) fn parse_registers(pcrs: &BTreeMap<String, String>) -> Result<BTreeMap<u8, [u8; 32]>> {
    pcrs.iter().map(parse_register).collect()
}

/// Parses one PCR. The index is a JSON key, which must not have leading zeros.
fn parse_register((name, value): (&String, &String)) -> Result<(u8, [u8; 32])> {
    let number = name.parse::<u8>().ok().filter(|number| number.to_string() == *name);
    let number = number.ok_or_else(|| reject(format!("a register named {name:?}")))?;
    let value = decode("pcrs", value)?;
    let length = value.len();
    let value = value
        .try_into()
        .map_err(|_| reject(format!("{length} bytes in register {number}, although a SHA-256 digest has 32")))?;
    Ok((number, value))
}

impl ParsedEvidence for Cvm {
    fn platform(&self) -> Platform {
        Platform::SnpCvm
    }

    fn to_json(&self) -> Value {
        let pcrs: Map<String, Value> =
            self.pcrs.iter().map(|(number, value)| (number.to_string(), base64(value))).collect();
        let mut evidence = Map::from_iter([
            ("tpmQuote".to_owned(), base64(&self.quote)),
            ("hclReport".to_owned(), base64(&self.hcl_report)),
            ("pcrs".to_owned(), pcrs.into()),
        ]);
        if let Some(report) = &self.snp_report {
            evidence.insert("snpReport".to_owned(), base64(report));
        }
        if let Some(aik) = &self.aik_certificate {
            evidence.insert("aikCert".to_owned(), base64(aik));
        }
        json!({ "evidence": evidence, "nonce": base64(&self.nonce), "platformCertificates": self.chain })
    }

    fn checks(&self) -> Vec<Check> {
        cvm::checks(self.aik_certificate.is_some()).collect()
    }

    fn unchecked(&self) -> Vec<&'static str> {
        vec!["which paravisor reports the registers: check the paravisor-… claims"]
    }

    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let evidence = cvm::Evidence {
            quote: &self.quote,
            hcl_report: &self.hcl_report,
            snp_report: self.snp_report.as_deref(),
            aik_certificate: self.aik_certificate.as_deref(),
            pcrs: &self.pcrs,
            nonce: &self.nonce,
            chain: &self.chain,
        };
        let verified = cvm::verify(&evidence, &mut verifier.chains, trail)?;
        let statements = [verified.snp.report.statement(), verified.statement];
        let bound = Bound::for_cvm(verified.runtime_claims.user_data(), &self.nonce);
        let proven = Proven::new(self.platform(), of_cvm(&verified), bound, &statements);
        Ok(Proven { snp: Some(verified.snp), ..proven })
    }

    /// Returns the CPU's report from inside the paravisor's report. Returns `None` if the paravisor's report is
    /// malformed, which verification then reports.
    fn snp_report(&self) -> Option<(&[u8], &str)> {
        let (report, _) = cvm::parts(&self.hcl_report, None).ok()?;
        Some((report, &self.chain))
    }

    fn replace_chain(&mut self, chain: String) {
        self.chain = chain;
    }
}

/// Returns a confidential VM's claims: its base64-encoded PCRs, and the paravisor and CPU claims.
pub fn of_cvm(verified: &cvm::Verified) -> Claims {
    let registers = verified.pcrs.iter().map(|(number, value)| (format!("pcr{number}"), base64(value)));
    let report = &verified.snp.report;
    let values: [Value; 6] = [
        hex::encode(report.author_key_digest()).into(),
        hex::encode(report.family_id()).into(),
        report.guest_svn().into(),
        hex::encode(report.id_key_digest()).into(),
        hex::encode(report.image_id()).into(),
        hex::encode(report.measurement()).into(),
    ];
    let paravisor = PARAVISOR.map(str::to_owned).into_iter().zip(values);
    let processor =
        firmware_versions(&verified.snp).map(|(name, version)| (format!("processor-{name}"), version.into()));
    let known = (MACHINE_REPORT_KNOWN.to_owned(), report.has_known_version().into());
    registers.chain(paravisor).chain(processor).chain([known]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn register_parsing_requires_canonical_index_and_digest() {
        let zeros = base64([0; 32]);
        let zeros = zeros.as_str().unwrap();
        let pcrs = |name: &str, value: &str| parse_register((&name.to_owned(), &value.to_owned()));
        assert_eq!(pcrs("23", zeros).unwrap(), (23, [0; 32]));
        for name in ["00", "+1", "", "256", "x", " 1"] {
            assert!(pcrs(name, zeros).unwrap_err().found.contains("a register named"), "{name:?}");
        }
        assert!(pcrs("1", "AA==").unwrap_err().found.contains("1 bytes in register 1"));
        assert!(pcrs("1", "?").unwrap_err().found.contains("invalid base64 in pcrs"));
    }

    #[test]
    fn all_paravisor_claims_are_allowed_in_policies() {
        assert!(PARAVISOR.iter().all(|claim| KIND.has(claim)));
    }
}
