//! Pod evidence: its format on each platform, and how it binds the session key.

use attestation::{Bound, Claims, EvidenceKind, ParsedEvidence, Rejection, any_from_guest_components, with_gpus};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Curve, Digest, sha256_parts};
use handler::{ApiError, Result, Table, from_unique_json, to_js_text};
use kv::Tx;
use ledger::tables::NODES_INFO;
use protocol::{
    codes,
    nodes::{NodeRecord, QuoteInfo},
};
use serde_json::{Value, json};

use crate::{
    attested::{AttestedContext, HandlerError},
    records::JsonFields,
};

/// Size of the report data field in a CPU's attestation report, in bytes.
const REPORT_DATA_BYTES: usize = 64;

/// Claims whose names contain this string are left out of the session token, because 64 digests per GPU would exceed
/// the HTTP header size limit.
const GPU_MEASUREMENT_INFIX: &str = "-gpu-measurement";

/// A TEE platform, under the name that KBS clients use for it.
#[derive(Debug)]
pub(super) struct Tee {
    pub(super) name: &'static str,
    /// The stable code that identifies the platform in nonces.
    pub(super) code: u8,
    /// The kind of evidence that policies use for this platform.
    pub(super) kind: &'static str,
}

/// Name of the KBS sample platform, whose evidence has no TEE behind it and proves nothing.
const UNPROTECTED: &str = "sample";

static TEES: &[Tee] = &[
    Tee { name: UNPROTECTED, code: 0, kind: "sample" },
    Tee { name: "snp", code: 1, kind: "snp-caci" },
    Tee { name: "tdx", code: 2, kind: "tdx" },
    Tee { name: "az-snp-vtpm", code: 3, kind: "snp-cvm" },
    Tee { name: "az-tdx-vtpm", code: 4, kind: "tdx-cvm" },
];

/// The parts of a KBS attestation request: the evidence and the values that it must bind.
pub(super) struct AttestationPayload<'a> {
    pub(super) nonce: &'a str,
    /// The session key, as a JSON Web Key.
    pub(super) key: &'a Value,
    pub(super) evidence: &'a Value,
    /// Serialised evidence for additional devices, keyed by device kind. The main evidence binds all of it, and the GPU
    /// evidence in it is also verified.
    pub(super) further: &'a str,
}

impl AttestationPayload<'_> {
    /// Returns the digest that the evidence must bind: the SHA-384 of the canonical JSON (RFC 8785) of the nonce, the
    /// session key and the additional evidence.
    pub(super) fn digest(&self) -> Vec<u8> {
        canonical_digest(json!({ "additional-evidence": self.further, "nonce": self.nonce, "tee-pubkey": self.key }))
    }

    /// Returns the nonce that evidence from additional devices, such as GPUs, must bind: the first 32 bytes of the
    /// digest of the session nonce and the session key.
    fn device_nonce(&self) -> [u8; 32] {
        let digest = canonical_digest(json!({ "nonce": self.nonce, "tee-pubkey": self.key }));
        digest.first_chunk().copied().unwrap_or_default()
    }

    /// Extracts the GPU reports from the additional evidence, as a list in the format of NVIDIA's SDK.
    fn gpus(&self) -> Result<Option<Value>, String> {
        if self.further.is_empty() {
            return Ok(None);
        }
        let odd = |why: &str| format!("additional_evidence {why}");
        let further =
            from_unique_json(self.further.as_bytes()).map_err(|why| odd(&format!("is not valid JSON: {why}")))?;
        let Some(of_gpus) = further.get("nvidia") else {
            return Ok(None);
        };
        let list = of_gpus.get("device_evidence_list").cloned();
        list.map(Some).ok_or_else(|| odd("is missing nvidia.device_evidence_list"))
    }

    /// Parses the evidence of a pod that runs in a TEE, including the evidence of its GPUs.
    fn parse(&self, tee: &Tee, digest: &[u8]) -> Result<Box<dyn ParsedEvidence>> {
        let invalid = |why: Rejection| attestation_error(format!("the evidence was rejected: {why}"));
        let machine = any_from_guest_components(self.evidence.clone(), Some(digest)).map_err(invalid)?;
        let found = machine.platform().name();
        if found != tee.kind {
            let why = format!("received {found} evidence in a session for platform {:?}", tee.name);
            return Err(attestation_error(why));
        }
        match self.gpus().map_err(attestation_error)? {
            Some(list) => with_gpus(machine, list, self.device_nonce()).map_err(invalid),
            None => Ok(machine),
        }
    }
}

fn canonical_digest(mut bound: Value) -> Vec<u8> {
    bound.sort_all_objects();
    Curve::P384.hash(to_js_text(&bound).as_bytes())
}

impl Tee {
    /// Looks up a platform by name.
    ///
    /// # Errors
    /// A message that lists the supported platforms.
    pub(super) fn named(name: &str) -> Result<&'static Self, String> {
        let unknown = || {
            let names: Vec<&str> = TEES.iter().map(|tee| tee.name).collect();
            format!("evidence from platform {name:?} is not supported. Supported platforms: {}", names.join(", "))
        };
        // Ignore hyphens, because guest components from 2025 send names such as `azsnpvtpm`.
        let is_it = |tee: &&Self| tee.name == name || tee.name.replace('-', "") == name;
        TEES.iter().find(is_it).ok_or_else(unknown)
    }

    pub(super) fn from_code(code: u8) -> Option<&'static Self> {
        TEES.iter().find(|tee| tee.code == code)
    }

    fn is_protected(&self) -> bool {
        self.name != UNPROTECTED
    }

    /// Rejects pods without a TEE, unless the service itself runs without a TEE.
    ///
    /// # Errors
    /// A message that explains the rejection.
    pub(super) fn check_service(&self, tx: &mut Tx) -> Result<(), String> {
        if self.is_protected() || is_unprotected(tx) {
            return Ok(());
        }
        Err(format!(
            "evidence from platform {:?} provides no security guarantees, and this service rejects it because its \
             nodes run in TEEs. Run the pod in a TEE",
            self.name
        ))
    }

    /// Verifies the evidence and checks that it binds the session key and the nonce. Returns the claims that policies
    /// can match, and the digest that identifies the evidence.
    ///
    /// # Errors
    /// 401 `AttestationError`, identifying the check that failed.
    pub(super) fn verify(
        &self,
        tx: &mut Tx,
        context: &AttestedContext,
        attested: &AttestationPayload<'_>,
    ) -> Result<(Claims, Digest), HandlerError> {
        let digest = attested.digest();
        let unbound = || attestation_error("the evidence does not bind the session key and the nonce".into());
        if !self.is_protected() {
            self.check_service(tx).map_err(attestation_error)?;
            let text = |name: &str| attested.evidence.text(name).unwrap_or_default();
            if text("report_data") != STANDARD.encode(&digest) {
                return Err(unbound().into());
            }
            let claims = Claims::from([("sample-svn".to_owned(), text("svn").into())]);
            return Ok((claims, sha256_parts(&[self.name.as_bytes(), &digest])));
        }
        let verified = context.verify_uncached(|| attested.parse(self, &digest))?;
        let proven = verified.outcome.map_err(|why| attestation_error(format!("the evidence was rejected: {why}")))?;
        if !is_bound(&proven.bound, digest) {
            return Err(unbound().into());
        }
        // Require virtual machine privilege level (VMPL) 0. At any other level, more privileged software in the VM can
        // read the pod's memory.
        let level = proven.claims.number("x-ms-sevsnpvm-vmpl").unwrap_or_default();
        if level != 0 {
            return Err(attestation_error(format!(
                "the report was requested at privilege level {level}, but level 0 is required"
            ))
            .into());
        }
        let kind = EvidenceKind::named(self.kind)
            .ok_or_else(|| ApiError::internal("no evidence kind is defined for this platform"))?;
        let mut claims = kind.with_nonce(&proven.claims);
        claims.retain(|name, _| kind.has(name) && !name.contains(GPU_MEASUREMENT_INFIX));
        Ok((claims, proven.identity))
    }
}

/// Returns whether the evidence binds `digest`, either in the CPU's report data or in the virtual TPM's quote. For a
/// quote this is always true, because verifying the quote already compared it with this digest.
fn is_bound(bound: &Bound, mut digest: Vec<u8>) -> bool {
    match bound {
        Bound::ReportData(found) => {
            digest.resize(REPORT_DATA_BYTES, 0);
            *found == hex::encode(digest)
        }
        Bound::UserData { .. } => true,
    }
}

/// Returns whether every trusted node runs without a TEE, in which case the host can read all secrets anyway.
fn is_unprotected(tx: &mut Tx) -> bool {
    let nodes: Result<Vec<_>> = Table::<Value>::new(NODES_INFO).iter(tx).map(|(_, node)| node).collect();
    // An unreadable record may describe a node in a TEE.
    let Ok(nodes) = nodes else { return false };
    let mut trusted = nodes.iter().map(NodeRecord::new).filter(|node| node.is_trusted()).peekable();
    trusted.peek().is_some() && trusted.all(|node| QuoteInfo::new(node.quote_info).is_virtual())
}

/// Builds the 401 `AttestationError` for a failed handshake. The client retries up to five times.
pub(super) fn attestation_error(why: String) -> ApiError {
    ApiError::new(401, codes::ATTESTATION_ERROR, format!("Attestation error: {why}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d78_unreadable_node_counts_as_protected() {
        let mut tx = crate::testing::world();
        tx.put(NODES_INFO, "a", r#"{"status":"Trusted","quote_info":{"format":"Insecure_Virtual"}}"#);
        assert!(is_unprotected(&mut tx));
        tx.put(NODES_INFO, "b", "{");
        assert!(!is_unprotected(&mut tx));
    }
}
