//! Detects and parses evidence in the native formats that hardware and vendor tools produce: binary or text-encoded,
//! either bare or nested in a JSON object.

use std::borrow::Cow;

use crypto::{Certificate, certificates_from_pem};
use serde_json::{Map, Value, json};
use strict_input::json::from_unique_json;

use super::{EvidenceKind, KINDS, ParsedEvidence, RawFormat, base64, gpu, reject, tdx};
use crate::{
    Caci, Result, cvm, encoding, gpu as devices,
    guest_components::{any_from_guest_components, complete_chain, is_structured_evidence},
    snp::SIZE,
    tdx::Collateral,
};

/// Names of the JSON fields that hold a list of NVIDIA evidence, in requests to NVIDIA's verifier and in guest
/// components evidence.
const NVIDIA_LIST_FIELDS: [&str; 2] = ["evidence_list", "device_evidence_list"];

/// Field names that mark an object as evidence in the request format. The parts of such an object must not be treated
/// as evidence on their own. For example, the report beneath a virtual TPM says nothing about the guest that is
/// running.
const REQUEST_FORMAT_FIELDS: [&str; 7] =
    ["collateral", "endorsements", "platformCertificates", "keys", "gpus", "host_data", "tpmQuote"];

/// Prefix of the output line on which Intel's attestation client prints a TDX quote.
const QUOTE_LINE: &str = "Quote:";

/// Maximum number of certificates to sort into a chain. A GPU's chain has five.
const MAX_SORTED: usize = 8;

/// Description of the document needed to verify a TDX quote.
const COLLATERAL: &str = "Intel collateral in JSON format";

/// Evidence whose format has been detected.
enum DetectedEvidence {
    /// Raw bytes of a known evidence kind.
    Bytes(&'static EvidenceKind, &'static RawFormat, Vec<u8>),
    /// Already parsed evidence: either guest components JSON, which lacks Intel's collateral, or a report with
    /// accompanying certificates.
    Parsed(Result<Box<dyn ParsedEvidence>>),
}

impl EvidenceKind {
    /// Parses evidence in the native format of the hardware or its vendor's tools. `beside` is the accompanying
    /// document, for formats that need one. Returns `None` if the bytes are not in such a format.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`](crate::Check::DocumentFormat), including if the accompanying document is missing.
    pub fn parse_raw(bytes: &[u8], beside: Option<&[u8]>) -> Option<Result<Box<dyn ParsedEvidence>>> {
        Some(match detect(bytes)? {
            DetectedEvidence::Bytes(_, raw, _) if beside.is_none() && !raw.beside.is_empty() => {
                Err(reject(format!("{} without {}", raw.name, raw.beside)))
            }
            DetectedEvidence::Bytes(kind, raw, bytes) => {
                (raw.to_json)(&bytes, beside.unwrap_or_default()).and_then(|json| kind.parse(json))
            }
            DetectedEvidence::Parsed(evidence) => evidence.and_then(|evidence| with_collateral(evidence, beside)),
        })
    }

    /// Describes the accompanying document, such as "Intel's collateral, JSON", if the bytes are raw evidence that
    /// cannot be verified on its own.
    pub fn needed_beside(bytes: &[u8]) -> Option<&'static str> {
        match detect(bytes)? {
            DetectedEvidence::Bytes(_, raw, _) => (!raw.beside.is_empty()).then_some(raw.beside),
            DetectedEvidence::Parsed(evidence) => evidence.ok()?.quote_without_collateral().map(|_| COLLATERAL),
        }
    }

    /// Returns the Intel TDX quote from raw evidence that needs separate collateral.
    pub fn raw_quote(bytes: &[u8]) -> Option<Vec<u8>> {
        match detect(bytes)? {
            DetectedEvidence::Bytes(kind, _, quote) => (*kind == tdx::KIND).then_some(quote),
            DetectedEvidence::Parsed(evidence) => evidence.ok()?.quote_without_collateral().map(<[u8]>::to_vec),
        }
    }

    /// Returns whether the bytes are a bare report that [`Self::parse_report`] accepts.
    pub fn is_report(bytes: &[u8]) -> bool {
        detect(bytes).is_none() && is_bare_report(&unwrap_encoding(bytes))
    }

    /// Parses an SEV-SNP or NVIDIA GPU report whose certificates are in a separate file, as PEM or DER in any order.
    /// AMD's CA certificates can be omitted.
    ///
    /// # Errors
    /// See [`Self::parse_raw`].
    pub fn parse_report(report: &[u8], certificates: &[u8]) -> Result<Box<dyn ParsedEvidence>> {
        let chain = chain_from_file(certificates);
        if let Some(DetectedEvidence::Parsed(evidence)) = detect(report) {
            let mut evidence = evidence?;
            evidence.replace_chain(chain);
            return Ok(evidence);
        }
        parse_with_chain(&unwrap_encoding(report), chain)
    }
}

/// Parses a bare report together with its certificate chain.
fn parse_with_chain(report: &[u8], chain: String) -> Result<Box<dyn ParsedEvidence>> {
    if report.starts_with(&devices::REQUEST) {
        let entry = json!({ "evidence": base64(report), "certificate": base64(&chain) });
        return gpu::KIND.parse(json!({ "evidence": [entry] }));
    }
    // An Azure paravisor's report wraps the CPU's report, so unwrap it if necessary.
    let report = cvm::parts(report, None).map_or(report, |(of_processor, _)| of_processor);
    Ok(Box::new(Caci { report: unpadded(report).to_vec(), chain, uvm_endorsements: None, endorsed_tcb: None }))
}

fn detect(bytes: &[u8]) -> Option<DetectedEvidence> {
    let object = parse_json_object(bytes);
    if let Some(evidence) = object.clone().and_then(find_structured_evidence) {
        return Some(DetectedEvidence::Parsed(any_from_guest_components(evidence, None)));
    }
    if let Some((kind, raw)) = detect_raw_kind(bytes) {
        return Some(DetectedEvidence::Bytes(kind, raw, bytes.to_vec()));
    }
    let inner = unwrap_encoding(bytes);
    if let Some((kind, raw)) = detect_raw_kind(&inner) {
        return Some(DetectedEvidence::Bytes(kind, raw, inner));
    }
    let certificates = object.filter(|_| is_bare_report(&inner)).map(|value| certificates_in_json(&value))?;
    (!certificates.is_empty()).then(|| DetectedEvidence::Parsed(parse_with_chain(&inner, to_pem_chain(certificates))))
}

/// Parses a file as a JSON object.
fn parse_json_object(bytes: &[u8]) -> Option<Value> {
    let text = as_text(bytes).filter(|text| text.trim_start().starts_with('{'))?;
    from_unique_json(text.as_bytes()).ok()
}

/// Searches a JSON value, such as a request to a verifier, for nested guest components evidence.
fn find_structured_evidence(value: Value) -> Option<Value> {
    match value {
        Value::Object(object) if is_structured_evidence(&object) => Some(object.into()),
        Value::Object(object) if !is_request_format(&object) => {
            object.into_iter().find_map(|(_, value)| find_structured_evidence(value))
        }
        Value::Array(list) => list.into_iter().find_map(find_structured_evidence),
        Value::String(text) => {
            let inner = encoding::decode_text(&text).unwrap_or_else(|| text.into_bytes());
            find_structured_evidence(parse_json_object(&inner)?)
        }
        _ => None,
    }
}

/// Returns whether a JSON object is evidence in the request format.
fn is_request_format(object: &Map<String, Value>) -> bool {
    REQUEST_FORMAT_FIELDS.iter().any(|name| object.contains_key(*name))
}

/// Returns the evidence kind whose raw format matches these bytes without any decoding.
fn detect_raw_kind(bytes: &[u8]) -> Option<(&'static EvidenceKind, &'static RawFormat)> {
    let raw = |kind: &&'static EvidenceKind| Some((*kind, kind.format.as_ref()?.raw.as_ref()?));
    KINDS.iter().filter_map(raw).find(|(_, raw)| (raw.matches)(bytes))
}

fn with_collateral(mut evidence: Box<dyn ParsedEvidence>, beside: Option<&[u8]>) -> Result<Box<dyn ParsedEvidence>> {
    if evidence.quote_without_collateral().is_none() {
        return Ok(evidence);
    }
    let collateral = beside.ok_or_else(|| reject(format!("a quote without {COLLATERAL}")))?;
    evidence.add_collateral(Collateral::from_json(super::json(collateral)?)?);
    Ok(evidence)
}

/// Strips the zero padding that some tools write after an SEV-SNP report.
fn unpadded(bytes: &[u8]) -> &[u8] {
    let parts = bytes.split_at_checked(SIZE);
    let report = parts.filter(|(_, rest)| rest.iter().all(|byte| *byte == 0));
    report.map_or(bytes, |(report, _)| report)
}

/// Returns whether the bytes are an SEV-SNP report, a paravisor report or a GPU report.
fn is_bare_report(bytes: &[u8]) -> bool {
    let is_text = matches!(bytes.first(), Some(b'{' | b'['));
    let is_report =
        || unpadded(bytes).len() == SIZE || bytes.starts_with(&devices::REQUEST) || cvm::parts(bytes, None).is_ok();
    !is_text && is_report()
}

/// Decodes a file as text, honouring any byte order mark. Returns `None` for binary evidence.
fn as_text(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let is_marked = matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0xef, 0xbb, 0xbf, ..]);
    if is_marked {
        return strict_input::text::decode(bytes.to_vec()).ok().map(Cow::Owned);
    }
    let text = std::str::from_utf8(bytes).ok()?;
    Some(text.trim_end_matches('\0').into())
}

/// Extracts binary evidence from the text formats that tools write: hex, base64, an array of numbers, or a field of a
/// JSON object.
fn unwrap_encoding(bytes: &[u8]) -> Vec<u8> {
    let Some(text) = as_text(bytes) else {
        return bytes.to_vec();
    };
    let found = match from_unique_json(text.as_bytes()) {
        Ok(Value::Object(object)) => find_evidence_field(object),
        Ok(value @ (Value::Array(_) | Value::String(_))) => encoding::bytes_from_json(&value),
        _ => {
            let printed = text.lines().find_map(|line| line.trim_start().strip_prefix(QUOTE_LINE));
            encoding::decode_text(printed.unwrap_or(&text))
        }
    };
    found.unwrap_or_else(|| text.into_owned().into_bytes())
}

/// Finds the evidence in a tool's JSON output, whatever its field names. Machine evidence takes priority over GPU
/// evidence and tokens.
fn find_evidence_field(object: Map<String, Value>) -> Option<Vec<u8>> {
    let mut found = Vec::new();
    collect_candidates(&object.into(), &mut found);
    let place = |bytes: &Vec<u8>| {
        let kind = detect_raw_kind(bytes).map(|(kind, _)| kind);
        kind.and_then(|kind| KINDS.iter().position(|candidate| *candidate == kind))
    };
    let of_kind = found.iter().filter_map(|bytes| Some((place(bytes)?, bytes)));
    let first = of_kind.min_by_key(|(place, _)| *place).map(|(_, bytes)| bytes);
    first.or_else(|| found.iter().find(|bytes| is_bare_report(bytes))).cloned()
}

/// Recursively collects the decoded bytes of every string in a JSON value, along with any lists of NVIDIA evidence.
fn collect_candidates(value: &Value, found: &mut Vec<Vec<u8>>) {
    match value {
        Value::String(text) => found.push(encoding::decode_text(text).unwrap_or_else(|| text.clone().into_bytes())),
        Value::Array(_) => found.extend(encoding::bytes_from_json(value)),
        Value::Object(object) => {
            let has = |name: &&str| object.contains_key(*name);
            if let Some(list) = NVIDIA_LIST_FIELDS.iter().find_map(|name| object.get(*name)) {
                found.push(list.to_string().into_bytes());
            } else if ["evidence", "certificate"].iter().all(has) {
                // An object with `evidence` and `certificate` fields is a request to NVIDIA's verifier for a single
                // GPU. Wrap it in a list, as for several GPUs.
                found.push(json!([object]).to_string().into_bytes());
            } else if !is_request_format(object) {
                object.values().for_each(|value| collect_candidates(value, found));
            }
        }
        _ => {}
    }
}

/// Returns the certificates in a file as a PEM chain, ordered from the device to the root. A file without certificates
/// is returned unchanged, so that verification reports the problem.
fn chain_from_file(file: &[u8]) -> String {
    match certificates_in(file) {
        Ok(certificates) if !certificates.is_empty() => to_pem_chain(certificates),
        _ => String::from_utf8_lossy(file).into_owned(),
    }
}

/// Returns the certificates as a PEM chain. If there are too many for one chain, they are not sorted.
fn to_pem_chain(certificates: Vec<Certificate>) -> String {
    let is_short = certificates.len() <= MAX_SORTED;
    complete_chain(&if is_short { sort_chain(certificates) } else { certificates })
}

/// Returns the certificates found among the strings in a JSON object.
fn certificates_in_json(object: &Value) -> Vec<Certificate> {
    let mut found = Vec::new();
    collect_candidates(object, &mut found);
    let certificates = found.iter().filter_map(|bytes| certificates_in(bytes).ok());
    certificates.flatten().collect()
}

/// Parses the concatenated PEM or DER certificates in a file, which can also be wrapped in hex, base64 or JSON.
fn certificates_in(file: &[u8]) -> crypto::Result<Vec<Certificate>> {
    let Some(text) = as_text(file) else {
        return certificates_in_der(file);
    };
    if text.contains("-----BEGIN") {
        return certificates_from_pem(&text.replace("\\n", "\n"));
    }
    match encoding::decode_text(&text) {
        Some(inner) => certificates_in(&inner),
        None => Ok(parse_json_object(file).map(|value| certificates_in_json(&value)).unwrap_or_default()),
    }
}

/// Parses concatenated DER certificates, ignoring trailing zeros.
fn certificates_in_der(mut bytes: &[u8]) -> crypto::Result<Vec<Certificate>> {
    let mut certificates = Vec::new();
    while certificates.len() <= MAX_SORTED && bytes.iter().any(|byte| *byte != 0) {
        let parsed = x509_parser::der_parser::der::parse_der(bytes);
        let rest = parsed.map(|(rest, _)| rest).unwrap_or_default();
        let der = bytes.get(..bytes.len() - rest.len()).unwrap_or_default();
        certificates.push(Certificate::from_der(der)?);
        bytes = rest;
    }
    Ok(certificates)
}

/// Sorts certificates from the device to the root. If they do not form a single chain, their order is unchanged.
fn sort_chain(certificates: Vec<Certificate>) -> Vec<Certificate> {
    let is_issuer = |issuer: &Certificate, of: &Certificate| issuer != of && of.verify_peer(issuer).is_ok();
    let has_issued = |candidate: &Certificate| certificates.iter().any(|other| is_issuer(candidate, other));
    let mut next = certificates.iter().find(|candidate| !has_issued(candidate));
    let mut chain = Vec::new();
    while let Some(certificate) = next.filter(|_| chain.len() < certificates.len()) {
        chain.push(certificate.clone());
        next = certificates.iter().find(|candidate| is_issuer(candidate, certificate));
    }
    if chain.len() == certificates.len() { chain } else { certificates }
}
