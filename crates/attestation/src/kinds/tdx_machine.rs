//! Evidence from Azure confidential VMs on Intel TDX: a virtual TPM quote, and the TDX quote of the paravisor that
//! provides the TPM.
//!
//! The guest cannot choose the TDX quote's report data. The paravisor sets it to the digest of its runtime claims,
//! which contain the virtual TPM's key and the data that the guest asked to bind. Everything else works as on SEV-SNP
//! ([`crate::cvm`]), with Intel's root instead of AMD's.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    EvidenceFormat, EvidenceKind, GpuClaims, ParsedEvidence, Platform, base64, decode, deserialize_fields,
    gpu::gpu_claims,
    machine::parse_registers,
    numbered,
    software::software,
    tdx::{UNCHECKED_UPDATES, claims_from_quote, quote_claims},
    workload_claims::WorkloadClaims,
};
use crate::{
    Bound, Check, ClaimForm, Proven, Result, Trail, Verifier, cvm,
    tdx::{self, Collateral},
};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "tdx-cvm",
    summary: "Azure confidential virtual machines on Intel TDX",
    holder: "An Azure virtual machine on Intel TDX",
    holders: "Azure virtual machines on Intel TDX",
    claims: quote_claims!("tdx-cvm", (ClaimForm::Base64(32), &REGISTERS)),
    gpu: Some(GpuClaims { prefix: "tdx-cvm-", claims: gpu_claims!("tdx-cvm") }),
    software: software!("tdx-cvm-", &["tdx-cvm-pcr4", "tdx-cvm-pcr9", "tdx-cvm-pcr11"]),
    identifying: &["tdx-cvm-pcr4", "tdx-cvm-pcr9", "tdx-cvm-pcr11", "tdx-cvm-mrtd", "tdx-cvm-tcb-status"],
    workload: WorkloadClaims {
        stages: &["tdx-cvm-pcr4", "tdx-cvm-pcr9", "tdx-cvm-pcr11"],
        settings: &numbered!("tdx-cvm-pcr"; 5 8 10 12 13 14 15 16 17 18 19 20 21 22 23),
        image: None,
    },
    // MRTD is required to prove that Azure's paravisor is running. Any other TDX guest chooses its own report data and
    // could fake a virtual TPM.
    required: &["tdx-cvm-mrtd", "tdx-cvm-tcb-status"],
    nonce_claim: "tdx-cvm-nonce-bound",
    format: Some(EvidenceFormat {
        origin: "a virtual machine on TDX",
        canned: Some("tdxCvm"),
        matches: |object| object.get("evidence").is_some_and(|evidence| evidence.get("tdQuote").is_some()),
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: None,
    }),
};

/// Claim names for the virtual TPM's PCRs.
const REGISTERS: [&str; 24] = numbered!("tdx-cvm-pcr"; 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23);

/// Evidence from [`Platform::TdxCvm`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TdxCvm {
    /// The virtual TPM's quote with its signature.
    pub quote: Vec<u8>,
    /// The paravisor's report, which contains the runtime claims.
    pub hcl_report: Vec<u8>,
    /// The paravisor's TDX quote.
    pub td_quote: Vec<u8>,
    /// The certificate for the virtual TPM's attestation key.
    pub aik_certificate: Option<Vec<u8>>,
    /// PCR values by index.
    pub pcrs: BTreeMap<u8, [u8; 32]>,
    /// The nonce that the virtual TPM's quote must contain.
    pub nonce: Vec<u8>,
    /// Intel's collateral for verifying the TDX quote.
    pub collateral: Collateral,
}

#[derive(Deserialize)]
struct TdxCvmFields {
    evidence: TdxCvmEvidenceParts,
    nonce: String,
    collateral: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TdxCvmEvidenceParts {
    tpm_quote: String,
    hcl_report: String,
    td_quote: String,
    aik_cert: Option<String>,
    pcrs: BTreeMap<String, String>,
}

fn parse(json: Value) -> Result<TdxCvm> {
    let TdxCvmFields { evidence, nonce, collateral } = deserialize_fields(json)?;
    Ok(TdxCvm {
        quote: decode("tpmQuote", &evidence.tpm_quote)?,
        hcl_report: decode("hclReport", &evidence.hcl_report)?,
        td_quote: decode("tdQuote", &evidence.td_quote)?,
        aik_certificate: evidence.aik_cert.map(|text| decode("aikCert", &text)).transpose()?,
        pcrs: parse_registers(&evidence.pcrs)?,
        nonce: decode("nonce", &nonce)?,
        collateral: Collateral::from_json(collateral)?,
    })
}

impl ParsedEvidence for TdxCvm {
    fn platform(&self) -> Platform {
        Platform::TdxCvm
    }

    fn to_json(&self) -> Value {
        let pcrs = self.pcrs.iter().map(|(number, value)| (number.to_string(), base64(value)));
        let mut evidence = Map::from_iter([
            ("tpmQuote".to_owned(), base64(&self.quote)),
            ("hclReport".to_owned(), base64(&self.hcl_report)),
            ("tdQuote".to_owned(), base64(&self.td_quote)),
            ("pcrs".to_owned(), pcrs.collect::<Map<_, _>>().into()),
        ]);
        if let Some(aik) = &self.aik_certificate {
            evidence.insert("aikCert".to_owned(), base64(aik));
        }
        json!({ "evidence": evidence, "nonce": base64(&self.nonce), "collateral": self.collateral.to_json() })
    }

    fn checks(&self) -> Vec<Check> {
        let head = [Check::CvmFormat, Check::HclReport].into_iter();
        let tail = [Check::HclBinding].into_iter().chain(cvm::guest_checks(self.aik_certificate.is_some()));
        head.chain(tdx::checks()).chain(tail).collect()
    }

    fn unchecked(&self) -> Vec<&'static str> {
        vec![UNCHECKED_UPDATES, "which firmware reports the registers: check the tdx-cvm-mrtd claim"]
    }

    fn verify(&self, _verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let evidence = cvm::Evidence {
            quote: &self.quote,
            hcl_report: &self.hcl_report,
            snp_report: None,
            aik_certificate: self.aik_certificate.as_deref(),
            pcrs: &self.pcrs,
            nonce: &self.nonce,
            chain: "",
        };
        let claims = cvm::runtime_claims_on_tdx(&evidence, trail)?;
        let verified = tdx::verify(&self.td_quote, &self.collateral, trail)?;
        let report_data = verified.report().map_or([0; 64], |report| report.report_data);
        trail.record(Check::HclBinding, cvm::check_binding(claims, &report_data))?;
        let guest = cvm::verify_guest(&evidence, claims, trail)?;
        let registers = self.pcrs.iter().map(|(number, value)| (format!("{}-pcr{number}", KIND.name), base64(value)));
        Ok(Proven::new(
            self.platform(),
            claims_from_quote(KIND.name, &verified).into_iter().chain(registers).collect(),
            Bound::for_cvm(guest.runtime_claims.user_data(), &self.nonce),
            &[verified.statement, guest.statement],
        ))
    }

    fn quote_without_collateral(&self) -> Option<&[u8]> {
        self.collateral.is_missing().then_some(&self.td_quote)
    }

    fn add_collateral(&mut self, collateral: Collateral) {
        self.collateral = collateral;
    }
}
