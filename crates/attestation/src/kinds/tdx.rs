//! Evidence from Intel TDX guests: a quote, and the collateral that shows whether the CPU is up to date.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    EvidenceFormat, EvidenceKind, GpuClaims, ParsedEvidence, Platform, RawFormat, base64, decode, deserialize_fields,
    gpu::gpu_claims, reject, software::software, workload_claims::WorkloadClaims,
};
use crate::{
    Bound, Check, Claims, Proven, Result, Trail, Verifier,
    tdx::{self, Collateral},
};

/// Declares the claims for an evidence kind that contains a TDX quote, with names prefixed by `$kind`.
macro_rules! quote_claims {
    ($kind:literal $(, $more:expr)*) => {
        &[
            (crate::ClaimForm::Hex(6), &[concat!($kind, "-model")]),
            (crate::ClaimForm::Hex(8), &[concat!($kind, "-attributes"), concat!($kind, "-xfam")]),
            (
                crate::ClaimForm::Hex(48),
                &[
                    concat!($kind, "-mrtd"),
                    concat!($kind, "-rtmr0"),
                    concat!($kind, "-rtmr1"),
                    concat!($kind, "-rtmr2"),
                    concat!($kind, "-rtmr3"),
                    concat!($kind, "-mrconfigid"),
                    concat!($kind, "-mrowner"),
                    concat!($kind, "-mrownerconfig"),
                    concat!($kind, "-mrseam"),
                ],
            ),
            (crate::ClaimForm::Hex(64), &[concat!($kind, "-reportdata")]),
            (
                crate::ClaimForm::Version,
                &[
                    concat!($kind, "-tcb-date"),
                    concat!($kind, "-tcb-evaluation"),
                    concat!($kind, "-collateral-date"),
                ],
            ),
            (
                crate::ClaimForm::Age(concat!($kind, "-collateral-date")),
                &[concat!($kind, "-collateral-age")],
            ),
            (crate::ClaimForm::Text, &[concat!($kind, "-tcb-status"), concat!($kind, "-advisories")]),
            (crate::ClaimForm::Truth, &[concat!($kind, "-nonce-bound")]),
            $($more,)*
        ]
    };
}

pub(super) use quote_claims;

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "tdx",
    summary: "Virtual machines on Intel TDX",
    holder: "A virtual machine on Intel TDX",
    holders: "virtual machines on Intel TDX",
    claims: quote_claims!("tdx"),
    gpu: Some(GpuClaims { prefix: "tdx-", claims: gpu_claims!("tdx") }),
    software: software!("tdx-", &["tdx-mrtd", "tdx-rtmr1", "tdx-rtmr2"]),
    identifying: &["tdx-mrtd", "tdx-rtmr1", "tdx-rtmr2", "tdx-tcb-status"],
    workload: WorkloadClaims {
        stages: &["tdx-rtmr1", "tdx-rtmr2"],
        settings: &["tdx-rtmr3", "tdx-mrconfigid", "tdx-reportdata"],
        image: None,
    },
    // MRTD is required because the runtime registers hold whatever the guest firmware put there, and only MRTD
    // identifies that firmware.
    required: &["tdx-mrtd", "tdx-tcb-status"],
    nonce_claim: "tdx-nonce-bound",
    format: Some(EvidenceFormat {
        origin: "a TDX guest",
        canned: Some("tdx"),
        matches: |object| object.contains_key("collateral") && object.get("evidence").is_some_and(Value::is_string),
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: Some(RawFormat {
            name: "a TDX quote",
            matches: tdx::is_quote,
            beside: "Intel collateral in JSON format",
            to_json: |quote, collateral| {
                Ok(json!({ "evidence": base64(quote), "collateral": super::json(collateral)? }))
            },
        }),
    }),
};

/// Describes what verifying a quote against its collateral does not check.
pub(super) const UNCHECKED_UPDATES: &str =
    "any updates that Intel has published since the collateral was issued (collateral-date)";

/// Evidence from [`Platform::Tdx`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tdx {
    /// The raw TDX quote.
    pub quote: Vec<u8>,
    /// Intel's collateral for verifying the quote.
    pub collateral: Collateral,
}

#[derive(Deserialize)]
struct TdxFields {
    evidence: String,
    collateral: Value,
}

fn parse(json: Value) -> Result<Tdx> {
    let members: TdxFields = deserialize_fields(json)?;
    Ok(Tdx { quote: decode("evidence", &members.evidence)?, collateral: Collateral::from_json(members.collateral)? })
}

impl Tdx {
    /// Creates evidence from a quote and its collateral.
    pub fn new(quote: Vec<u8>, collateral: Collateral) -> Self {
        Self { quote, collateral }
    }
}

impl Collateral {
    /// Parses Intel collateral. Also accepts the variants that other tools write under the same field names: complete
    /// responses from Intel's service, certificates encoded as in its response headers, and revocation lists in PEM or
    /// base64.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`] if a field is missing or malformed.
    pub fn from_json(json: Value) -> Result<Self> {
        Self::read(json).map_err(|why| reject(format!("collateral: {why}")))
    }
}

impl ParsedEvidence for Tdx {
    fn platform(&self) -> Platform {
        Platform::Tdx
    }

    fn to_json(&self) -> Value {
        json!({ "evidence": base64(&self.quote), "collateral": self.collateral.to_json() })
    }

    fn checks(&self) -> Vec<Check> {
        tdx::checks().collect()
    }

    fn unchecked(&self) -> Vec<&'static str> {
        vec![UNCHECKED_UPDATES]
    }

    fn verify(&self, _verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let verified = tdx::verify(&self.quote, &self.collateral, trail)?;
        let report_data = verified.report().map_or([0; 64], |report| report.report_data);
        Ok(Proven::new(
            self.platform(),
            claims_from_quote(KIND.name, &verified),
            Bound::ReportData(hex::encode(report_data)),
            &[verified.statement],
        ))
    }

    fn quote_without_collateral(&self) -> Option<&[u8]> {
        self.collateral.is_missing().then_some(&self.quote)
    }

    fn add_collateral(&mut self, collateral: Collateral) {
        self.collateral = collateral;
    }
}

/// Returns a TDX quote's claims, with names prefixed by `kind`.
pub(super) fn claims_from_quote(kind: &str, verified: &tdx::VerifiedQuote) -> Claims {
    let mut claims = Claims::new();
    let mut put = |name: &str, value: Value| claims.insert(format!("{kind}-{name}"), value);
    if let Some(report) = verified.report() {
        let registers = [
            ("mrtd", report.mr_td),
            ("rtmr0", report.rt_mr0),
            ("rtmr1", report.rt_mr1),
            ("rtmr2", report.rt_mr2),
            ("rtmr3", report.rt_mr3),
            ("mrconfigid", report.mr_config_id),
            ("mrowner", report.mr_owner),
            ("mrownerconfig", report.mr_owner_config),
            ("mrseam", report.mr_seam),
        ];
        for (name, register) in registers {
            put(name, hex::encode(register).into());
        }
        put("attributes", hex::encode(report.td_attributes).into());
        put("xfam", hex::encode(report.xfam).into());
        put("reportdata", hex::encode(report.report_data).into());
    }
    put("model", hex::encode(verified.model()).into());
    put("tcb-status", verified.status().into());
    put("tcb-date", verified.status_date().into());
    put("tcb-evaluation", verified.evaluation_number().into());
    put("advisories", verified.advisories().join(" ").into());
    put("collateral-date", verified.collateral_date.into());
    claims
}
