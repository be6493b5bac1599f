//! The registry of evidence kinds.
//!
//! Each kind has its own module, which defines how its evidence is parsed, serialised, verified and bound, and which
//! claims policies can use. Other crates consult the registry, so adding a kind requires only a module here and a row
//! in `kinds!`.
//!
//! Tokens are also a kind, because policies can admit their holders even though no hardware attestation is involved.
//!
//! [`Proven`] is the result of verifying evidence of any kind.

mod claims;
pub(crate) mod container;
pub(crate) mod delegation;
mod dstack;
pub(crate) mod gpu;
pub(crate) mod machine;
pub(crate) mod nitro;
pub(crate) mod process;
mod raw;
mod sample;
pub(crate) mod software;
pub(crate) mod tdx;
pub(crate) mod tdx_machine;
mod token;
pub(crate) mod trusted_host;
pub(crate) mod verifier_token;
mod workload_claims;

use std::{any::Any, fmt};

use base64::prelude::*;
use crypto::{Digest, sha256_parts};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use strict_input::json::from_unique_json;

use crate::{Bound, Check, Claims, Rejection, Result, Trail, Verifier, snp, tdx::Collateral, uvm};
use software::SoftwareClaims;
use workload_claims::WorkloadClaims;

/// Builds an array of claim names by appending each number to a prefix.
macro_rules! numbered {
    ($prefix:literal; $($number:literal)+) => {
        [$(concat!($prefix, $number)),+]
    };
    ($kind:literal, $prefix:literal; $($number:literal)+) => {
        [$(concat!($kind, $prefix, $number)),+]
    };
}
use numbered;

/// Declares [`Platform`] and [`KINDS`]. Each row pairs a platform with the module that implements its evidence kind.
macro_rules! kinds {
    ($($(#[doc = $doc:literal])+ $platform:ident = $module:ident,)+) => {
        /// The platform that evidence comes from.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Platform {
            $($(#[doc = $doc])+ $platform,)+
        }

        impl Platform {
            /// Returns the kind of evidence that the platform produces.
            pub fn kind(self) -> &'static EvidenceKind {
                match self {
                    $(Self::$platform => &$module::KIND,)+
                }
            }
        }

        /// All kinds of evidence.
        static KINDS: &[&EvidenceKind] = &[
            $(&$module::KIND,)+
            &token::KIND,
            &sample::KIND,
            &dstack::APPLICATION,
            &dstack::KEY_SERVICE,
        ];
    };
}

kinds! {
    /// An Azure confidential container, or any machine that provides an SEV-SNP report and certificate chain.
    SnpCaci = container,
    /// An Azure confidential VM on SEV-SNP.
    SnpCvm = machine,
    /// A process running without a TEE.
    Virtual = process,
    /// An Intel TDX guest.
    Tdx = tdx,
    /// An Azure confidential VM on Intel TDX.
    TdxCvm = tdx_machine,
    /// An AWS Nitro enclave.
    Nitro = nitro,
    /// NVIDIA GPUs, without evidence from the machine that hosts them.
    NvidiaGpu = gpu,
    /// A machine that a third-party verifier vouches for.
    VerifierToken = verifier_token,
    /// A machine without a TEE whose operator the parties trust.
    TrustedHost = trusted_host,
}

impl Platform {
    /// The SEV-SNP container, SEV-SNP confidential VM and virtual platforms. This list is not exhaustive: use
    /// [`EvidenceKind::all`] for every evidence kind.
    pub const ALL: [Self; 3] = [Self::SnpCaci, Self::SnpCvm, Self::Virtual];

    /// Returns the platform's name as used in requests.
    pub fn name(self) -> &'static str {
        self.kind().name
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The format of a claim's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimForm {
    /// The given number of bytes, as lower-case hex.
    Hex(usize),
    /// The given number of bytes, as base64.
    Base64(usize),
    /// A number.
    Number,
    /// The version of a component that the guest runs on, such as CPU firmware, as a number or a string of digits.
    /// Policy values are minimums (D27).
    Version,
    /// The number of days since the date in the named claim. Policy values are maximums. Evidence never contains this
    /// claim; [`EvidenceKind::claims_at`] computes it when the evidence is evaluated.
    Age(&'static str),
    /// A boolean.
    Truth,
    /// Any other value.
    Text,
}

/// A kind of evidence.
#[derive(Debug)]
pub struct EvidenceKind {
    /// The kind's name as used in requests and proposals.
    pub name: &'static str,
    /// A short description for lists of kinds, such as "Confidential containers".
    pub summary: &'static str,
    /// A noun phrase for one holder of this evidence, used to start a sentence, such as "A group of containers".
    pub holder: &'static str,
    /// A plural noun phrase for holders of this evidence, such as "confidential containers".
    pub holders: &'static str,
    /// The claims that policies for this evidence kind can contain, grouped by value format. The list is exhaustive
    /// (D15), and no other kind uses the same names. If it is empty, no policy can admit this kind.
    claims: &'static [(ClaimForm, &'static [&'static str])],
    /// Claims about attached GPUs, if this kind of machine can have any.
    gpu: Option<GpuClaims>,
    /// Claims about a signed software version, if a signed version can substitute for the digest in the evidence.
    software: Option<SoftwareClaims>,
    /// The claims that identify the software and its protection. Used to generate a policy that admits an attested
    /// machine.
    identifying: &'static [&'static str],
    /// The claims that identify the workload rather than the platform. A delegate, which is another workload that a
    /// clean room authorises, can replace these claims with its own values (D55).
    workload: WorkloadClaims,
    /// Claims that a policy must contain to admit this kind, because nothing else checks the properties that they
    /// express.
    required: &'static [&'static str],
    /// Name of the claim that is set if the evidence binds a nonce issued by the cgs service, and is therefore fresh
    /// (D28).
    nonce_claim: &'static str,
    /// The evidence's JSON format. `None` for tokens.
    format: Option<EvidenceFormat>,
}

/// Name of the claim that is set if a container's evidence binds a nonce issued by the cgs service (D28). Evidence
/// kinds whose policies cannot require a nonce also use this name, as a placeholder with no effect.
const NONCE_BOUND: &str = "container-nonce-bound";

/// The JSON encodings of an evidence kind.
#[derive(Debug)]
struct EvidenceFormat {
    /// The evidence's source as described in error messages, such as "a container".
    origin: &'static str,
    /// The field of the `report` object that holds this kind of evidence in files of pre-recorded ("canned") evidence.
    canned: Option<&'static str>,
    /// Returns whether a JSON object that does not specify its platform is evidence of this kind.
    matches: fn(&Map<String, Value>) -> bool,
    /// Parses a request's `attestation` object, which has an `evidence` field.
    parse: fn(Value) -> Result<Box<dyn ParsedEvidence>>,
    /// The native format produced by the hardware or the vendor's tools, if it is not JSON.
    raw: Option<RawFormat>,
}

/// The GPU claims for one kind of machine.
#[derive(Debug)]
struct GpuClaims {
    /// The claim name prefix, which is followed by `gpu-`.
    prefix: &'static str,
    claims: &'static [(ClaimForm, &'static [&'static str])],
}

/// Evidence in its native binary format, which may need an accompanying document for verification.
#[derive(Debug)]
struct RawFormat {
    /// The format's name in messages, such as "a TDX quote".
    name: &'static str,
    /// Returns whether the bytes are evidence in this format.
    matches: fn(&[u8]) -> bool,
    /// A description of the additional document needed to verify evidence in this format, such as "Intel's collateral,
    /// JSON". Empty if none is needed.
    beside: &'static str,
    /// Converts the raw evidence and its accompanying document to a request's `attestation` object.
    to_json: fn(&[u8], &[u8]) -> Result<Value>,
}

/// Parsed, unverified evidence of one kind.
pub trait ParsedEvidence: Any + fmt::Debug + Send + Sync {
    /// Returns the platform that the evidence comes from.
    fn platform(&self) -> Platform;

    /// Serialises the evidence as a request's `attestation` field, which [`EvidenceKind::parse`] can parse.
    fn to_json(&self) -> Value;

    /// Returns the checks that verification performs, in order.
    fn checks(&self) -> Vec<Check>;

    /// Verifies the evidence. `trail` records the checks that passed, even if a later check fails. On success, these
    /// are exactly [`Self::checks`].
    ///
    /// # Errors
    /// The first check that fails.
    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven>;

    /// Returns the SEV-SNP report and its PEM-encoded certificate chain, if the evidence contains such a report.
    fn snp_report(&self) -> Option<(&[u8], &str)> {
        None
    }

    /// Replaces the certificate chain returned by [`Self::snp_report`].
    fn replace_chain(&mut self, _chain: String) {}

    /// Returns the properties that verification does not cover, each phrased to follow "not checked".
    fn unchecked(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns the Intel TDX quote if it arrived without collateral, which is how pods send it.
    fn quote_without_collateral(&self) -> Option<&[u8]> {
        None
    }

    /// Adds Intel's collateral for the quote from [`Self::quote_without_collateral`].
    fn add_collateral(&mut self, _collateral: Collateral) {}
}

impl dyn ParsedEvidence {
    /// Returns the evidence as a `T`, or `None` if it is of another kind.
    pub fn downcast<T: ParsedEvidence>(self: Box<Self>) -> Option<T> {
        let evidence: Box<dyn Any> = self;
        evidence.downcast().ok().map(|evidence| *evidence)
    }
}

impl EvidenceKind {
    /// Default field values for defining an evidence kind: no claims, no evidence format, and a nonce claim that no
    /// policy can require.
    const EMPTY: Self = Self {
        name: "",
        summary: "",
        holder: "",
        holders: "",
        claims: &[],
        gpu: None,
        software: None,
        identifying: &[],
        workload: WorkloadClaims::NONE,
        required: &[],
        nonce_claim: NONCE_BOUND,
        format: None,
    };

    /// Returns all kinds.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        KINDS.iter().copied()
    }

    /// Returns the evidence kinds that policies can admit.
    pub fn of_policies() -> impl Iterator<Item = &'static Self> {
        Self::all().filter(|kind| !kind.claims.is_empty())
    }

    /// Returns the kinds of evidence that clean rooms present in requests.
    pub fn of_clean_rooms() -> impl Iterator<Item = &'static Self> {
        Self::of_policies().filter(|kind| kind.format.is_some())
    }

    /// Looks up an evidence kind by the name used in proposals.
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|kind| kind.name == name)
    }

    /// Returns the default evidence kind, for requests and proposals that do not specify one.
    pub fn of_unnamed() -> &'static Self {
        &container::KIND
    }

    /// Returns the evidence kind through which policies admit token holders.
    pub(crate) fn token_kind() -> &'static Self {
        &token::KIND
    }

    /// Parses the `attestation` field of a request that specifies this kind.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`], including for evidence of another kind.
    pub fn parse(&self, attestation: Value) -> Result<Box<dyn ParsedEvidence>> {
        if *self == machine::KIND && attestation.get(machine::nested::VTPM_FIELD).is_some() {
            return machine::nested::parse(attestation);
        }
        match (&self.format, attestation) {
            (Some(format), Value::Object(members)) if self.gpu.is_some() => {
                gpu::MachineWithGpus::parse(members, format.parse)
            }
            (Some(_), Value::Object(members)) if members.get(gpu::GPUS_FIELD).is_some_and(|gpus| !gpus.is_null()) => {
                Err(gpu::reject_unsupported_gpus(self))
            }
            (Some(format), attestation) => (format.parse)(attestation),
            (None, _) => Err(reject(format!("the kind {}, which does not support this evidence format", self.name))),
        }
    }

    /// Parses evidence from a request, an attestation agent's response, a canned evidence file or a node without a TEE.
    /// The format is detected from the JSON fields.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`]
    pub fn parse_any(json: &[u8]) -> Result<Box<dyn ParsedEvidence>> {
        if json.len() > MAX_BYTES {
            return Err(reject(format!("{} bytes (the limit is {MAX_BYTES})", json.len())));
        }
        if json.trim_ascii().is_empty() {
            return Err(reject("nothing"));
        }
        let json: Value = from_unique_json(json).map_err(reject)?;
        // Detect NVIDIA verifier tokens, either as NVIDIA's service returns them or as `nvattest attest` writes them.
        let tokens = json.get("detached_eat").unwrap_or(&json);
        if tokens.pointer("/0/0").is_some_and(|first| first == "JWT") {
            let found = "tokens from NVIDIA's verifier, which do not identify the GPU's machine. Use the raw reports \
                 from `nvattest collect-evidence` instead";
            return Err(reject(found));
        }
        let Value::Object(mut object) = json else {
            return Err(reject("JSON that is not an object"));
        };
        if let Some(report) = object.remove("report") {
            return parse_canned(report);
        }
        // Search `KINDS` in reverse, so that the container kind, which comes first, is tried last. It accepts anything
        // that no other kind recognises.
        let matches = |kind: &&&Self| kind.format.as_ref().is_some_and(|format| (format.matches)(&object));
        let kind = KINDS.iter().rev().find(matches);
        kind.copied().unwrap_or(Self::of_unnamed()).parse(object.into())
    }
}

impl PartialEq for EvidenceKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for EvidenceKind {}

/// Adds the claims that a policy implies. The service applies these defaults to every clean room policy.
///
/// A container policy that does not pin the launch measurement requires a utility VM that [`uvm::AZURE_ISSUER`] has
/// endorsed under [`uvm::AZURE_FEED`], unless it lists another endorser (D54). A trusted host always needs a nonce.
pub fn with_defaults(policy: Map<String, Value>) -> Map<String, Value> {
    trusted_host::with_nonce_required(container::with_default_endorser(policy))
}

// Verification results.

/// The result of a successful verification.
#[derive(Debug, Clone, PartialEq)]
pub struct Proven {
    /// The platform that the evidence comes from.
    pub platform: Platform,
    /// The verified SEV-SNP report and certificate chain. `None` on other hardware.
    pub snp: Option<snp::Verified>,
    /// The verified utility VM endorsement, if any.
    pub uvm: Option<uvm::Endorsement>,
    /// The verified claims, named as in policies.
    pub claims: Claims,
    /// The data that the guest chose to include in its signed evidence, such as the hash of its public key.
    pub bound: Bound,
    /// An encoding-independent identity for the evidence (D33). It is the SHA-256 hash of the platform name, a zero
    /// byte, and the SHA-256 hash of each signed statement. The statements are:
    ///
    /// - The signed bytes of the CPU's report (the first 672 bytes on SEV-SNP), or of the attestation document or
    ///   token.
    /// - For a container with an endorsement, also the endorsement's `Sig_structure` (RFC 9052 section 4.4).
    /// - For a confidential VM, also the TPMS_ATTEST from its quote.
    /// - With GPUs, the machine's own identity followed by the signed bytes of each GPU report.
    /// - With a user data document, the identity of the machine and its GPUs followed by the document.
    /// - Without a TEE there is no signature, so the measurement, host data and report data are used instead.
    /// - For a trusted host, the operator's key ID and the request key, but not the nonce.
    pub identity: Digest,
}

impl Proven {
    /// Creates the result for evidence that has no SEV-SNP report. `statements` holds the digests from which
    /// [`Self::identity`] is computed.
    fn new(platform: Platform, claims: Claims, bound: Bound, statements: &[Digest]) -> Self {
        Self { platform, snp: None, uvm: None, claims, bound, identity: identity(platform, statements) }
    }
}

impl Verifier {
    /// Verifies evidence. `trail` records the checks that passed, even if a later check fails. On success, these are
    /// exactly [`ParsedEvidence::checks`].
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&mut self, evidence: &dyn ParsedEvidence, trail: &mut Trail) -> Result<Proven> {
        evidence.verify(self, trail)
    }
}

/// Computes the identity of evidence: the SHA-256 hash of the platform name, a zero byte, and the SHA-256 hash of each
/// signed statement, in order.
///
/// Hashing the raw evidence would not work, because anyone who relays evidence can re-encode it without invalidating
/// it:
///
/// - A report's signature has two valid forms (s, and the curve order minus s).
/// - Unsigned parts are ignored, such as an endorsement's unprotected headers, the zeros after a paravisor's claims,
///   and the signature on the attestation key certificate.
/// - PEM can be wrapped in different ways.
///
/// The identity therefore covers only the *signed* content, without the signatures.
pub(crate) fn identity(platform: Platform, statements: &[Digest]) -> Digest {
    let head = [platform.name().as_bytes(), &[0]];
    sha256_parts(&head.into_iter().chain(statements.iter().map(Digest::as_slice)).collect::<Vec<_>>())
}

/// Maximum size of an evidence document, in bytes.
const MAX_BYTES: usize = 256 * 1024;

/// Parses the `report` field of a file of pre-recorded ("canned") evidence.
fn parse_canned(report: Value) -> Result<Box<dyn ParsedEvidence>> {
    let Value::Object(mut parts) = report else {
        return Err(reject("a report that is not an object"));
    };
    let names = || EvidenceKind::all().filter_map(|kind| Some((kind, kind.format.as_ref()?.canned?)));
    let mut found = names().filter_map(|(kind, name)| Some((kind, parts.remove(name)?)));
    match (found.next(), found.next()) {
        (Some((kind, part)), None) => kind.parse(part),
        _ => {
            let names: Vec<&str> = names().map(|(_, name)| name).collect();
            let found = format!("a report that does not contain exactly one of {}", names.join(", "));
            Err(reject(found))
        }
    }
}

/// Creates the rejection for a malformed evidence document.
pub(crate) fn reject(found: impl fmt::Display) -> Rejection {
    let origins = KINDS.iter().filter_map(|kind| Some(kind.format.as_ref()?.origin));
    let mut origins: Vec<&str> = origins.collect();
    let last = origins.pop().unwrap_or_default();
    let expected = format!("evidence from {} or {last}, as JSON of at most 256 KiB", origins.join(", "));
    Rejection::new(Check::DocumentFormat, expected, found)
}

/// Deserialises an evidence document into a typed structure.
pub(crate) fn deserialize_fields<T: DeserializeOwned>(json: Value) -> Result<T> {
    serde_json::from_value(json).map_err(reject)
}

/// Decodes canonical base64 with padding.
pub(crate) fn decode(name: &str, text: &str) -> Result<Vec<u8>> {
    BASE64_STANDARD.decode(text).map_err(|why| reject(format!("invalid base64 in {name}: {why}")))
}

/// Parses the JSON document that accompanies raw evidence.
fn json(document: &[u8]) -> Result<Value> {
    from_unique_json(document).map_err(reject)
}

fn base64(bytes: impl AsRef<[u8]>) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}

#[cfg(test)]
mod tests;
