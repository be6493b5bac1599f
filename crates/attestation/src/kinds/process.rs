//! Evidence from processes without a TEE, which only asserts their properties and proves nothing. It is meant for tests
//! and for nodes without a TEE, so no policy can admit it.

use crypto::sha256;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{EvidenceFormat, EvidenceKind, ParsedEvidence, Platform, base64, decode, deserialize_fields, reject};
use crate::{Bound, Check, Claims, Proven, Result, Trail, Verifier};

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "virtual",
    summary: "Processes without a TEE",
    holder: "A process without a TEE",
    holders: "processes without a TEE",
    format: Some(EvidenceFormat {
        origin: "a virtual node",
        canned: None,
        matches: |object| object.contains_key("host_data"),
        parse: |json| Ok(Box::new(parse(json)?)),
        raw: None,
    }),
    ..EvidenceKind::EMPTY
};

/// Maximum number of bytes that evidence can bind.
const MAX_REPORT_DATA_BYTES: usize = 64;

/// Evidence from [`Platform::Virtual`], which is unsigned and proves nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Virtual {
    /// Self-asserted measurement.
    pub measurement: String,
    /// Self-asserted host data, 32 bytes.
    pub host_data: [u8; 32],
    /// The bound data, at most 64 bytes. For a node, this is the SHA-256 hash of its public key.
    pub report_data: Vec<u8>,
}

/// The contents of the `raw` field of a quote in CCF's `Insecure_Virtual` format.
#[derive(Deserialize)]
struct VirtualFields {
    measurement: String,
    host_data: String,
    report_data: String,
}

fn parse(json: Value) -> Result<Virtual> {
    let members: VirtualFields = deserialize_fields(json)?;
    let mut host_data = [0; 32];
    hex::decode_to_slice(&members.host_data, &mut host_data).map_err(|why| reject(format!("host_data: {why}")))?;
    let report_data = decode("report_data", &members.report_data)?;
    if report_data.len() > MAX_REPORT_DATA_BYTES {
        return Err(reject(format!(
            "report_data of {} bytes (the limit is {MAX_REPORT_DATA_BYTES})",
            report_data.len()
        )));
    }
    Ok(Virtual { measurement: members.measurement, host_data, report_data })
}

impl ParsedEvidence for Virtual {
    fn platform(&self) -> Platform {
        Platform::Virtual
    }

    fn to_json(&self) -> Value {
        json!({
            "measurement": self.measurement,
            "host_data": hex::encode(self.host_data),
            "report_data": base64(&self.report_data),
        })
    }

    fn checks(&self) -> Vec<Check> {
        vec![Check::VirtualAllowed]
    }

    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let expected = "evidence from a TEE, because this verifier does not run on the virtual platform";
        trail.require(
            Check::VirtualAllowed,
            verifier.allows_virtual,
            expected,
            "evidence from a process without a TEE",
        )?;
        let mut report_data = self.report_data.clone();
        report_data.resize(MAX_REPORT_DATA_BYTES, 0);
        let statements = [self.measurement.as_bytes(), &self.host_data, &report_data].map(sha256);
        Ok(Proven::new(self.platform(), of_virtual(self), Bound::ReportData(hex::encode(report_data)), &statements))
    }
}

/// Returns the claims of a process without a TEE. Policies cannot use these claims, since no evidence kind lists them
/// as supported.
pub fn of_virtual(evidence: &Virtual) -> Claims {
    Claims::from([
        ("virtual-measurement".to_owned(), evidence.measurement.as_str().into()),
        ("virtual-hostdata".to_owned(), hex::encode(evidence.host_data).into()),
        ("virtual-reportdata".to_owned(), hex::encode(&evidence.report_data).into()),
    ])
}
