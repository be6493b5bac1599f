//! Evidence from Azure confidential containers, and from any other machine that provides an SEV-SNP report with its
//! certificate chain.

use crypto::Digest;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::{
    ClaimForm::{Hex, Number, Text, Truth, Version},
    EvidenceFormat, EvidenceKind, GpuClaims, NONCE_BOUND, ParsedEvidence, Platform, base64, decode, deserialize_fields,
    gpu::gpu_claims,
    reject,
    software::{ledgers_claim_value, software},
    workload_claims::WorkloadClaims,
};
use crate::{Bound, Check, Claims, Proven, Result, Trail, Verifier, claims::firmware_versions, snp, statement, uvm};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "snp-caci",
    summary: "Confidential containers",
    holder: "A container group",
    holders: "confidential containers",
    claims: &[
        (Hex(16), &["x-ms-sevsnpvm-familyId", "x-ms-sevsnpvm-imageId"]),
        (Hex(32), &[HOST_DATA, "x-ms-sevsnpvm-reportid"]),
        (Hex(48), &["x-ms-sevsnpvm-authorkeydigest", "x-ms-sevsnpvm-idkeydigest", "x-ms-sevsnpvm-launchmeasurement"]),
        (Hex(64), &["x-ms-sevsnpvm-reportdata"]),
        (Number, &["x-ms-sevsnpvm-guestsvn", "x-ms-sevsnpvm-vmpl"]),
        (
            Version,
            &[
                "x-ms-sevsnpvm-bootloader-svn",
                "x-ms-sevsnpvm-microcode-svn",
                "x-ms-sevsnpvm-snpfw-svn",
                "x-ms-sevsnpvm-tee-svn",
                "uvm_endorsements-svn",
            ],
        ),
        (Truth, &["x-ms-sevsnpvm-is-debuggable", "x-ms-sevsnpvm-smt-allowed", NONCE_BOUND]),
        (
            Text,
            &[
                "x-ms-attestation-type",
                "x-ms-compliance-status",
                "x-ms-policy-hash",
                "x-ms-ver",
                "x-ms-sevsnpvm-migration-allowed",
                "vm-configuration-secure-boot",
                "vm-configuration-secure-boot-template-id",
                "vm-configuration-tpm-enabled",
                "vm-configuration-vmUniqueId",
                "uvm_endorsements-did",
                "uvm_endorsements-feed",
                UVM_LEDGERS,
                CONTAINER_REPORT_KNOWN,
            ],
        ),
    ],
    gpu: Some(GpuClaims { prefix: "container-", claims: gpu_claims!("container") }),
    software: software!("container-", &[HOST_DATA]),
    identifying: &[HOST_DATA, "x-ms-sevsnpvm-is-debuggable", "uvm_endorsements-did", "uvm_endorsements-feed"],
    workload: WorkloadClaims {
        stages: &[HOST_DATA],
        settings: &["x-ms-sevsnpvm-reportdata", "x-ms-sevsnpvm-reportid"],
        image: Some(LAUNCH_MEASUREMENT),
    },
    required: &[],
    nonce_claim: NONCE_BOUND,
    format: Some(EvidenceFormat {
        origin: "a container",
        canned: Some("snpCACI"),
        matches: |_| true,
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: None,
    }),
};

/// The claim that holds the host data, which identifies a container policy or a guest's configuration.
pub const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";

/// A placeholder host data value that no machine reports.
///
/// It is added when values are removed, because a policy without host data would admit any container, and a concurrent
/// proposal may remove the remaining values.
pub const NO_HOST_DATA: &str = "none";

/// The claim that holds the guest's launch measurement.
pub const LAUNCH_MEASUREMENT: &str = "x-ms-sevsnpvm-launchmeasurement";

/// The claim that holds the utility VM's endorser.
pub const UVM_ISSUER: &str = "uvm_endorsements-did";

/// The claim that holds the utility VM's product line (feed).
pub const UVM_FEED: &str = "uvm_endorsements-feed";

/// The claim that lists the transparency ledgers that registered the utility VM endorsement.
const UVM_LEDGERS: &str = "uvm_endorsements-ledgers";

/// The claim that indicates whether this verifier understands every field in a container's report version. If the
/// firmware is newer than the verifier, only the known fields are checked. A policy can require this claim to be
/// `true`.
pub const CONTAINER_REPORT_KNOWN: &str = "container-report-known";

/// Evidence from [`Platform::SnpCaci`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caci {
    /// The raw SEV-SNP attestation report.
    pub report: Vec<u8>,
    /// The report's PEM-encoded certificate chain.
    pub chain: String,
    /// The utility VM endorsement, if any.
    pub uvm_endorsements: Option<Vec<u8>>,
    /// The firmware (TCB) versions that the certificate chain was issued for.
    pub endorsed_tcb: Option<String>,
}

/// The JSON fields of container evidence in a request. The aliases are the names used in canned evidence files.
#[derive(Deserialize)]
struct CaciFields {
    #[serde(alias = "attestation")]
    evidence: String,
    #[serde(alias = "platformCertificates")]
    endorsements: String,
    #[serde(default, alias = "uvmEndorsements")]
    uvm_endorsements: Option<String>,
    #[serde(default, alias = "endorsedTcb")]
    endorsed_tcb: Option<String>,
}

fn parse(json: Value) -> Result<Caci> {
    let members: CaciFields = deserialize_fields(json)?;
    let chain = decode("endorsements", &members.endorsements)?;
    // Treat empty optional fields as absent, because attestation agents send empty strings for missing values.
    let there = |text: &String| !text.is_empty();
    let uvm = members.uvm_endorsements.filter(there);
    Ok(Caci {
        report: decode("evidence", &members.evidence)?,
        chain: String::from_utf8(chain).map_err(|_| reject("endorsements that are not text"))?,
        uvm_endorsements: uvm.map(|text| decode("uvm_endorsements", &text)).transpose()?,
        endorsed_tcb: members.endorsed_tcb.filter(there),
    })
}

impl ParsedEvidence for Caci {
    fn platform(&self) -> Platform {
        Platform::SnpCaci
    }

    fn to_json(&self) -> Value {
        let mut json = Map::from_iter([
            ("evidence".to_owned(), base64(&self.report)),
            ("endorsements".to_owned(), base64(&self.chain)),
        ]);
        if let Some(uvm) = &self.uvm_endorsements {
            json.insert("uvm_endorsements".to_owned(), base64(uvm));
        }
        if let Some(tcb) = &self.endorsed_tcb {
            json.insert("endorsed_tcb".to_owned(), tcb.as_str().into());
        }
        json.into()
    }

    fn checks(&self) -> Vec<Check> {
        use Check::{UvmChain, UvmFormat, UvmIssuer, UvmMeasurement, UvmPayload, UvmSignature};
        let uvm = [UvmFormat, UvmChain, UvmIssuer, UvmSignature, UvmPayload, UvmMeasurement];
        let uvm = uvm.into_iter().filter(|_| self.uvm_endorsements.is_some());
        snp::checks(self.endorsed_tcb.is_some()).chain(uvm).collect()
    }

    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let evidence =
            snp::Evidence { report: &self.report, chain: &self.chain, endorsed_tcb: self.endorsed_tcb.as_deref() };
        let snp = snp::verify(&evidence, &mut verifier.chains, trail)?;
        let message = self.uvm_endorsements.as_deref();
        let uvm = message.map(|message| verifier.endorsements.verify(message, trail)).transpose()?;
        if let Some(endorsement) = &uvm {
            trail.record(Check::UvmMeasurement, endorsement.check_measurement(&snp.report.measurement()))?;
        }
        let claims = of_snp(&snp, uvm.as_ref());
        let bound = Bound::ReportData(hex::encode(snp.report.report_data()));
        let statements: Vec<Digest> =
            [Some(snp.report.statement()), uvm.as_ref().map(|endorsement| endorsement.statement)]
                .into_iter()
                .flatten()
                .collect();
        Ok(Proven { snp: Some(snp), uvm, ..Proven::new(self.platform(), claims, bound, &statements) })
    }

    fn snp_report(&self) -> Option<(&[u8], &str)> {
        Some((&self.report, &self.chain))
    }

    fn replace_chain(&mut self, chain: String) {
        if chain != self.chain {
            // Drop the endorsed firmware (TCB) version, which applied only to the certificate chain that is being
            // replaced.
            self.endorsed_tcb = None;
        }
        self.chain = chain;
    }
}

/// Returns a container's claims, taken from its SEV-SNP report and from its utility VM endorsement, if any.
pub fn of_snp(verified: &snp::Verified, endorsement: Option<&uvm::Endorsement>) -> Claims {
    let report = &verified.report;
    let (r, s) = report.signature().unwrap_or(([0; 48], [0; 48]));
    let mut claims = Claims::from([
        ("x-ms-ver".to_owned(), report.version().to_string().into()),
        ("signature-r".to_owned(), little_endian_hex(r).into()),
        ("signature-s".to_owned(), little_endian_hex(s).into()),
    ]);
    let mut put = |name: &str, value: Value| claims.insert(format!("x-ms-sevsnpvm-{name}"), value);
    put("guestsvn", report.guest_svn().into());
    put("vmpl", report.vmpl().into());
    put("smt-allowed", report.policy().smt().into());
    put("is-debuggable", report.policy().debug().into());
    put("familyId", hex::encode(report.family_id()).into());
    put("imageId", hex::encode(report.image_id()).into());
    put("reportdata", hex::encode(report.report_data()).into());
    put("launchmeasurement", hex::encode(report.measurement()).into());
    put("hostdata", hex::encode(report.host_data()).into());
    put("idkeydigest", hex::encode(report.id_key_digest()).into());
    put("authorkeydigest", hex::encode(report.author_key_digest()).into());
    put("reportid", hex::encode(report.report_id()).into());
    for (name, version) in firmware_versions(verified) {
        put(name, version.into());
    }
    claims.insert(CONTAINER_REPORT_KNOWN.to_owned(), report.has_known_version().into());
    for (name, value) in endorsement
        .iter()
        .flat_map(|endorsed| [("did", &endorsed.did), ("feed", &endorsed.feed), ("svn", &endorsed.svn)])
    {
        claims.insert(format!("uvm_endorsements-{name}"), value.as_str().into());
    }
    claims
}

/// Adds the endorser that a container policy implies by default (D54).
///
/// Whoever launches a VM chooses its host data, so host data identifies a workload only on firmware that enforces it. A
/// container policy that does not pin the launch measurement therefore requires an endorsed utility VM. Anyone can sign
/// an endorsement, so the endorser defaults to [`uvm::AZURE_ISSUER`], and that endorser's feed defaults to
/// [`uvm::AZURE_FEED`].
pub(super) fn with_default_endorser(mut policy: Map<String, Value>) -> Map<String, Value> {
    if !policy.keys().any(|claim| KIND.has(claim)) {
        return policy;
    }
    // A policy that requires an endorsement's feed or minimum version also needs an endorser, since anyone can sign an
    // endorsement. Add the default endorser in that case, even if the launch measurement is pinned.
    let lacks_endorser =
        !policy.contains_key(UVM_ISSUER) && policy.keys().any(|claim| claim.starts_with("uvm_endorsements-"));
    if policy.contains_key(LAUNCH_MEASUREMENT) && !lacks_endorser {
        return policy;
    }
    let azure = Value::from(vec![uvm::AZURE_ISSUER]);
    if *policy.entry(UVM_ISSUER).or_insert_with(|| azure.clone()) == azure {
        policy.entry(UVM_FEED).or_insert_with(|| vec![uvm::AZURE_FEED].into());
    }
    policy
}

/// Returns the utility VM endorsement from a request's `attestation` field, if there is one.
pub fn endorsement_in(attestation: &Value) -> Option<Vec<u8>> {
    let text = attestation.get("uvm_endorsements")?.as_str()?;
    decode("uvm_endorsements", text).ok().filter(|bytes| !bytes.is_empty())
}

/// Adds a claim listing the ledgers that registered the utility VM endorsement. `endorsement` must be the endorsement
/// from the evidence. Since ContainerPlat 0.2.10, endorsements are transparent statements.
pub fn add_endorsement_ledgers(claims: &mut Claims, endorsement: &statement::VerifiedStatement) {
    claims.insert(UVM_LEDGERS.to_owned(), ledgers_claim_value(&endorsement.registrations).into());
}

/// Hex-encodes a big-endian number in the report's format: little-endian and padded to 72 bytes.
fn little_endian_hex(mut number: [u8; 48]) -> String {
    number.reverse();
    hex::encode([&number[..], &[0; 24]].concat())
}
