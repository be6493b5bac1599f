//! NVIDIA GPU evidence, attached to a machine's evidence in the `gpus` field, in the format of NVIDIA's SDK.
//!
//! GPU claims belong to the host machine's evidence kind and have kind-specific names, so a GPU policy for one kind of
//! machine does not apply to other kinds. GPUs can also be verified on their own, but no policy can admit them.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    EvidenceFormat, EvidenceKind, NONCE_BOUND, ParsedEvidence, Platform, RawFormat, base64, decode, deserialize_fields,
    identity, reject, workload_claims::WorkloadClaims,
};
use crate::{
    Bound, Check, Claims, Proven, Rejection, Result, Trail, Verifier,
    gpu::{DeviceEvidence, ReferenceManifest, Report},
    tdx::Collateral,
};

/// Declares the GPU claims for an evidence kind, with names prefixed by `$kind`.
macro_rules! gpu_claims {
    ($kind:literal) => {
        &[
            (
                crate::ClaimForm::Number,
                &[concat!($kind, "-gpu-count"), concat!($kind, "-gpu-switches")],
            ),
            (
                crate::ClaimForm::Text,
                &[
                    concat!($kind, "-gpu-model"),
                    concat!($kind, "-gpu-driver"),
                    concat!($kind, "-gpu-vbios"),
                    concat!($kind, "-gpu-board"),
                    concat!($kind, "-gpu-ueid"),
                    concat!($kind, "-gpu-mode"),
                    concat!($kind, "-gpu-measres"),
                    concat!($kind, "-gpu-differences"),
                    concat!($kind, "-gpu-dbgstat"),
                ],
            ),
            (crate::ClaimForm::Truth, &[concat!($kind, "-gpu-secboot")]),
            (
                crate::ClaimForm::Hex(48),
                &$crate::kinds::numbered!($kind, "-gpu-measurement";
                    0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31
                    32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63),
            ),
        ]
    };
}
pub(super) use gpu_claims;

pub(super) static KIND: EvidenceKind = EvidenceKind {
    name: "nvidia-gpu",
    summary: "NVIDIA GPUs, without evidence from their machine",
    holder: "A standalone GPU",
    holders: "standalone GPUs",
    claims: &[],
    gpu: None,
    software: None,
    identifying: &[],
    workload: WorkloadClaims::NONE,
    required: &[],
    // Every evidence kind must specify a nonce claim. This one has no effect, since no policy for standalone GPUs can
    // require it.
    nonce_claim: NONCE_BOUND,
    format: Some(EvidenceFormat {
        origin: "GPUs",
        canned: None,
        matches: |object| ["evidence", "evidences"].iter().any(|name| object.get(*name).is_some_and(Value::is_array)),
        parse: |json| {
            let members: GpuEvidenceFields = deserialize_fields(json)?;
            Ok(Box::new(Gpus::parse(members.evidence, members.references)?))
        },
        raw: Some(RawFormat {
            name: "a list of NVIDIA evidence",
            matches: |bytes| {
                let list = bytes.trim_ascii_start().strip_prefix(b"[");
                list.is_some_and(|first| first.trim_ascii_start().starts_with(b"{"))
            },
            beside: "",
            to_json: |list, references| {
                let references = String::from_utf8_lossy(references);
                let references: Vec<&str> = references.split_inclusive(MANIFEST_END_TAG).map(str::trim).collect();
                let references: Vec<&str> = references.into_iter().filter(|text| !text.is_empty()).collect();
                Ok(json!({ "evidence": super::json(list)?, "references": references }))
            },
        }),
    }),
};

/// Maximum number of devices. A fully equipped machine has eight GPUs and four switches.
const MAX_DEVICES: usize = 16;

/// Maximum number of reference manifests, which cover the driver and each board's firmware.
const MAX_REFERENCES: usize = 8;

/// The characters with which every hex-encoded GPU report starts: the first two bytes of its SPDM request.
const HEX_REPORT_PREFIX: &[u8] = b"11e0";

/// The closing tag of a reference manifest. A file can contain several manifests in a row.
const MANIFEST_END_TAG: &str = "</SoftwareIdentity>";

/// The verification checks for GPU evidence. Each check covers all the devices in the evidence.
const CHECKS: [Check; 4] = [Check::GpuFormat, Check::GpuChain, Check::GpuSignature, Check::GpuFirmware];

/// Standalone GPU evidence: a list of device reports. The alias is the field name that `nvattest collect-evidence`
/// writes.
#[derive(Deserialize)]
struct GpuEvidenceFields {
    #[serde(alias = "evidences")]
    evidence: Value,
    #[serde(default)]
    references: Value,
}

/// One device in the list that NVIDIA's SDK writes. The aliases are the field names from the previous SDK. Other fields
/// are ignored, because they are not attested.
#[derive(Deserialize)]
struct GpuListEntry {
    #[serde(alias = "attestationReportHexStr")]
    evidence: String,
    #[serde(alias = "certChainBase64Encoded")]
    certificate: String,
}

impl GpuListEntry {
    /// Decodes the report, which is normally base64. Older tools write hex, or base64-encoded hex.
    fn report(&self) -> Result<Vec<u8>> {
        let of_digits = |text: &[u8]| text.starts_with(HEX_REPORT_PREFIX).then(|| hex::decode(text).ok()).flatten();
        if let Some(report) = of_digits(self.evidence.as_bytes()) {
            return Ok(report);
        }
        let decoded = decode("evidence", &self.evidence)?;
        Ok(of_digits(&decoded).unwrap_or(decoded))
    }
}

/// GPU and switch reports, with NVIDIA's reference manifests for them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Gpus {
    devices: Vec<DeviceEvidence>,
    references: Vec<String>,
}

/// GPU and switch reports that have passed verification.
struct VerifiedGpus<'a>(Vec<Report<'a>>);

impl Gpus {
    /// Parses a device list from NVIDIA's SDK, and a list of reference manifests, which can be null.
    pub(super) fn parse(list: Value, references: Value) -> Result<Self> {
        let references: Option<Vec<String>> = deserialize_fields(references)?;
        let references = references.unwrap_or_default();
        if references.len() > MAX_REFERENCES {
            let found = format!("{} reference value documents (the limit is {MAX_REFERENCES})", references.len());
            return Err(reject(found));
        }
        let entries: Vec<GpuListEntry> = deserialize_fields(list)?;
        if entries.is_empty() || entries.len() > MAX_DEVICES {
            return Err(reject(format!("{} GPUs (the allowed range is 1 to {MAX_DEVICES})", entries.len())));
        }
        let device = |entry: GpuListEntry| {
            let chain = decode("certificate", &entry.certificate)?;
            Ok(DeviceEvidence {
                report: entry.report()?,
                chain: String::from_utf8(chain).map_err(|_| reject("certificates that are not text"))?,
            })
        };
        let devices = entries.into_iter().map(device).collect::<Result<_>>()?;
        Ok(Self { devices, references })
    }

    pub(super) fn references(&self) -> &[String] {
        &self.references
    }

    /// Returns the checks that [`Self::verify_attached`] performs, in order.
    pub(super) fn attached_checks(&self) -> Vec<Check> {
        let checks = CHECKS.into_iter().chain([Check::GpuNonce]);
        checks.chain(self.references_check()).collect()
    }

    /// Verifies the GPUs of the machine that `proven` describes, and extends its claims and identity. Each report must
    /// contain one of `nonces`, which the machine's evidence must bind.
    pub(super) fn verify_attached(&self, proven: &mut Proven, nonces: &[[u8; 32]], trail: &mut Trail) -> Result<()> {
        let verified = self.verify_reports(trail)?;
        let foreign = verified.0.iter().find(|report| !nonces.iter().any(|nonce| nonce == report.nonce));
        let found = foreign.map(|report| hex::encode(report.nonce)).unwrap_or_default();
        let expected = nonces.first().map(hex::encode).unwrap_or_default();
        trail.record(Check::GpuNonce, Rejection::unless(foreign.is_none(), Check::GpuNonce, expected, found))?;
        let references = self.verified_references(trail)?;
        let kind = proven.platform.kind();
        if let Some(gpu) = &kind.gpu {
            proven.claims.extend(verified.claims(gpu.prefix, &references));
        }
        // Sort the digests of the GPU reports, so that the evidence's identity does not depend on their order. The list
        // is not signed and could be reordered in transit.
        let mut statements: Vec<_> = verified.0.iter().map(Report::statement).collect();
        statements.sort_unstable();
        statements.insert(0, proven.identity);
        proven.identity = identity(proven.platform, &statements);
        Ok(())
    }

    pub(super) fn to_list(&self) -> Value {
        let entry = |device: &DeviceEvidence| {
            let nonce = device.parse().map(|report| hex::encode(report.nonce)).unwrap_or_default();
            json!({ "evidence": base64(&device.report), "certificate": base64(&device.chain), "nonce": nonce })
        };
        self.devices.iter().map(entry).collect()
    }

    /// Returns `Check::GpuReferences` if the evidence includes any of NVIDIA's reference manifests, since that check
    /// runs only then.
    fn references_check(&self) -> Option<Check> {
        (!self.references.is_empty()).then_some(Check::GpuReferences)
    }

    fn verified_references(&self, trail: &mut Trail) -> Result<Vec<ReferenceManifest>> {
        if self.references.is_empty() {
            return Ok(Vec::new());
        }
        let references = self.references.iter().map(|text| ReferenceManifest::verify(text));
        trail.record(Check::GpuReferences, references.collect())
    }

    fn verify_reports(&self, trail: &mut Trail) -> Result<VerifiedGpus<'_>> {
        let reports = self.devices.iter().map(DeviceEvidence::parse).collect::<Result<Vec<_>>>();
        let reports = trail.record(Check::GpuFormat, reports)?;
        let chains = reports.iter().try_for_each(|report| report.check_chain());
        trail.record(Check::GpuChain, chains.and_then(|()| check_distinct_devices(&reports)))?;
        trail.record(Check::GpuSignature, reports.iter().try_for_each(|report| report.check_signature()))?;
        trail.record(Check::GpuFirmware, reports.iter().try_for_each(|report| report.check_firmware()))?;
        Ok(VerifiedGpus(reports))
    }
}

/// Returns the names under which NVIDIA publishes the reference values for the GPUs in `list`, a device list from
/// NVIDIA's SDK. The reports are not verified.
///
/// # Errors
/// [`Check::DocumentFormat`] or [`Check::GpuFormat`]
pub fn gpu_reference_names(list: Value) -> Result<BTreeSet<String>> {
    let gpus = Gpus::parse(list, Value::Null)?;
    let reports = gpus.devices.iter().map(DeviceEvidence::parse).collect::<Result<Vec<_>>>()?;
    Ok(reports.iter().filter_map(Report::reference_names).flatten().collect())
}

/// Checks that a reference manifest is signed by NVIDIA.
///
/// # Errors
/// [`Check::GpuReferences`]
pub fn check_gpu_references(text: &str) -> Result<()> {
    ReferenceManifest::verify(text).map(drop)
}

/// Checks that each report comes from a different device, so that the device count claims are accurate.
fn check_distinct_devices(reports: &[Report<'_>]) -> Result<()> {
    let mut keys: Vec<_> = reports.iter().map(Report::device_key).collect();
    keys.sort_unstable();
    keys.dedup();
    let expected = "a different device in each report";
    Rejection::unless(keys.len() == reports.len(), Check::GpuChain, expected, "several reports from one device")
}

impl VerifiedGpus<'_> {
    /// Returns the GPU claims, with names prefixed by `kind`. If the GPUs differ in a property, its claim lists all
    /// their values.
    fn claims(&self, kind: &str, references: &[ReferenceManifest]) -> Claims {
        let (switches, gpus): (Vec<_>, Vec<_>) = self.0.iter().partition(|report| report.is_switch());
        let mut claims = Claims::new();
        let mut put = |name: &str, value: Value| claims.insert(format!("{kind}gpu-{name}"), value);
        put("count", gpus.len().into());
        put("switches", switches.len().into());
        let mut put_all = |name: &str, values: Vec<Option<String>>| {
            if values.iter().all(Option::is_none) {
                return;
            }
            let mut different: Vec<String> = Vec::new();
            for value in values {
                let value = value.unwrap_or_else(|| "unknown".to_owned());
                if !different.contains(&value) {
                    different.push(value);
                }
            }
            put(name, different.join(", ").into());
        };
        put_all("model", gpus.iter().map(|gpu| Some(gpu.model())).collect());
        put_all("driver", gpus.iter().map(|gpu| gpu.driver()).collect());
        put_all("vbios", gpus.iter().map(|gpu| gpu.vbios()).collect());
        put_all("board", gpus.iter().map(|gpu| gpu.board()).collect());
        let mut devices: Vec<_> = gpus.iter().map(|gpu| gpu.identifier()).collect();
        devices.sort_unstable();
        put_all("ueid", devices);
        let mode = |gpu: &&Report<'_>| gpu.mode().unwrap_or("unknown").to_owned();
        put_all("mode", gpus.iter().copied().map(|gpu| Some(mode(&gpu))).collect());
        for number in 0..64 {
            let of = |gpu: &&Report<'_>| {
                let found = gpu.measurements.iter().find(|(index, _)| *index == number);
                found.map(|(_, value)| hex::encode(value))
            };
            put_all(&format!("measurement{number}"), gpus.iter().map(of).collect());
        }
        // Omit the claims about the GPUs' measurements unless NVIDIA's reference values are available for every GPU.
        let differences: Option<Vec<Vec<u16>>> = gpus.iter().map(|gpu| gpu.differences(references)).collect();
        if let Some(differences) = differences.filter(|all| !all.is_empty()) {
            let differences: BTreeSet<u16> = differences.into_iter().flatten().collect();
            let indexes: Vec<String> = differences.iter().map(u16::to_string).collect();
            put("differences", indexes.join(" ").into());
            if differences.is_empty() {
                put("measres", "success".into());
                // Infer the secure boot and debug status from whether the measurements match the reference values, as
                // NVIDIA's verifier does.
                put("secboot", true.into());
                put("dbgstat", "disabled".into());
            } else {
                put("measres", "fail".into());
            }
        }
        claims
    }
}

impl ParsedEvidence for Gpus {
    fn platform(&self) -> Platform {
        Platform::NvidiaGpu
    }

    fn to_json(&self) -> Value {
        json!({ "evidence": self.to_list(), "references": self.references })
    }

    fn checks(&self) -> Vec<Check> {
        CHECKS.into_iter().chain(self.references_check()).collect()
    }

    fn unchecked(&self) -> Vec<&'static str> {
        let machine = "which machine uses the GPUs: submit the GPU evidence together with the machine's evidence";
        self.unchecked_properties().into_iter().chain([machine]).collect()
    }

    fn verify(&self, _verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let verified = self.verify_reports(trail)?;
        let references = self.verified_references(trail)?;
        let statements: Vec<_> = verified.0.iter().map(Report::statement).collect();
        let nonce = verified.0.first().map(|report| hex::encode(report.nonce));
        Ok(Proven::new(
            self.platform(),
            verified.claims("", &references),
            Bound::ReportData(nonce.unwrap_or_default()),
            &statements,
        ))
    }
}

impl Gpus {
    /// Returns whether the reference manifests cover every GPU's driver and firmware.
    fn references_cover_all_gpus(&self) -> bool {
        let references = self.references.iter().map(|text| ReferenceManifest::verify(text));
        // An invalid manifest already fails `Check::GpuReferences`, so do not also report it as missing coverage.
        let Ok(references) = references.collect::<Result<Vec<_>>>() else {
            return true;
        };
        let mut reports = self.devices.iter().filter_map(|device| device.parse().ok());
        reports.all(|report| report.is_switch() || report.differences(&references).is_some())
    }

    /// Returns the GPU properties that cannot be checked without more information from NVIDIA.
    pub(super) fn unchecked_properties(&self) -> Vec<&'static str> {
        let unmeasured = if self.references.is_empty() {
            Some(
                "whether the GPUs run the published firmware with developer mode off: the reports include no \
                 reference values",
            )
        } else if !self.references_cover_all_gpus() {
            Some(
                "whether the GPUs run the published firmware with developer mode off: the included reference values \
                 are for a different driver or firmware",
            )
        } else {
            None
        };
        [REVOCATION].into_iter().chain(unmeasured).collect()
    }
}

const REVOCATION: &str = "whether NVIDIA has revoked a GPU's certificate";

/// A machine's evidence combined with the evidence from its GPUs.
#[derive(Debug)]
pub(super) struct MachineWithGpus {
    machine: Box<dyn ParsedEvidence>,
    gpus: Gpus,
    /// The nonce that the GPU reports must contain, or `None` to derive it from the data that the machine's own
    /// evidence binds.
    nonce: Option<[u8; 32]>,
}

/// Attaches GPU reports, given as a device list from NVIDIA's SDK, to their machine's evidence. The reports must
/// contain `nonce`. The caller is responsible for checking that the machine binds either that nonce or the reports.
///
/// # Errors
/// [`Check::DocumentFormat`], including if policies for this kind of machine cannot evaluate GPUs.
pub fn with_gpus(machine: Box<dyn ParsedEvidence>, list: Value, nonce: [u8; 32]) -> Result<Box<dyn ParsedEvidence>> {
    let kind = machine.platform().kind();
    if kind.gpu.is_none() {
        return Err(reject_unsupported_gpus(kind));
    }
    let gpus = Gpus::parse(list, Value::Null)?;
    Ok(Box::new(MachineWithGpus { machine, gpus, nonce: Some(nonce) }))
}

/// Builds the rejection for GPU reports attached to an evidence kind that has no GPU claims.
pub(super) fn reject_unsupported_gpus(kind: &EvidenceKind) -> Rejection {
    let holders = kind.holders;
    reject(format!("GPUs (`{GPUS_FIELD}`) in evidence from {holders}, whose policies cannot evaluate GPUs"))
}

impl MachineWithGpus {
    /// Parses a machine's evidence with `parse`, and attaches the GPUs from the `gpus` field, if present.
    pub(super) fn parse(
        mut attestation: Map<String, Value>,
        parse: fn(Value) -> Result<Box<dyn ParsedEvidence>>,
    ) -> Result<Box<dyn ParsedEvidence>> {
        let gpus = attestation.remove(GPUS_FIELD);
        let references = attestation.remove(REFERENCES_FIELD).unwrap_or_default();
        let machine = parse(attestation.into())?;
        match gpus {
            None | Some(Value::Null) => Ok(machine),
            Some(list) => Ok(Box::new(Self { machine, gpus: Gpus::parse(list, references)?, nonce: None })),
        }
    }
}

/// Name of the evidence field that holds the GPU reports.
pub(super) const GPUS_FIELD: &str = "gpus";

/// Name of the evidence field that holds NVIDIA's reference manifests.
pub(super) const REFERENCES_FIELD: &str = "gpuReferences";

impl ParsedEvidence for MachineWithGpus {
    fn platform(&self) -> Platform {
        self.machine.platform()
    }

    fn to_json(&self) -> Value {
        let mut json = self.machine.to_json();
        if let Some(members) = json.as_object_mut() {
            members.insert(GPUS_FIELD.to_owned(), self.gpus.to_list());
            if !self.gpus.references.is_empty() {
                members.insert(REFERENCES_FIELD.to_owned(), json!(self.gpus.references));
            }
        }
        json
    }

    fn checks(&self) -> Vec<Check> {
        let machine = self.machine.checks().into_iter();
        machine.chain(self.gpus.attached_checks()).collect()
    }

    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let mut proven = self.machine.verify(verifier, trail)?;
        let nonces = match self.nonce {
            Some(nonce) => vec![nonce],
            None => proven.bound.device_nonces(),
        };
        self.gpus.verify_attached(&mut proven, &nonces, trail)?;
        Ok(proven)
    }

    fn unchecked(&self) -> Vec<&'static str> {
        let of_machine = self.machine.unchecked();
        of_machine.into_iter().chain(self.gpus.unchecked_properties()).collect()
    }

    fn snp_report(&self) -> Option<(&[u8], &str)> {
        self.machine.snp_report()
    }

    fn replace_chain(&mut self, chain: String) {
        self.machine.replace_chain(chain);
    }

    fn quote_without_collateral(&self) -> Option<&[u8]> {
        self.machine.quote_without_collateral()
    }

    fn add_collateral(&mut self, collateral: Collateral) {
        self.machine.add_collateral(collateral);
    }
}
