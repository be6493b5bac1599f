//! The table of the kinds of evidence. Everything that distinguishes a kind stands in its module: how it is parsed and
//! written, verified and bound, and the words that policies have for it. Other crates ask the table, so a new kind
//! needs a module here and a row in `kinds!`.
//!
//! Tokens are a kind as well: policies admit their holders, though no machine proves anything with them.
//!
//! [`Document`] has the evidence of the first kinds as a value, and [`Proven`] is what evidence of any kind proves.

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
pub(crate) mod verifier_token;
mod workload_claims;

use std::fmt;

use base64::prelude::*;
use crypto::{Digest, sha256_parts};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use strict_input::json::from_unique_json;

use crate::{Bound, Check, Claims, Rejection, Result, Trail, Verifier, snp, tdx::Collateral, uvm};
use container::Caci;
use machine::Cvm;
use process::Virtual;
use software::Software;
use workload_claims::WorkloadClaims;

/// Returns names that end with numbers.
macro_rules! numbered {
    ($prefix:literal; $($number:literal)+) => {
        [$(concat!($prefix, $number)),+]
    };
    ($kind:literal, $prefix:literal; $($number:literal)+) => {
        [$(concat!($kind, $prefix, $number)),+]
    };
}
use numbered;

/// Declares [`Platform`] and [`KINDS`]. A row has the platform that evidence comes from, and the module of its kind.
macro_rules! kinds {
    ($($(#[doc = $doc:literal])+ $platform:ident = $module:ident,)+) => {
        /// The platform that evidence comes from.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Platform {
            $($(#[doc = $doc])+ $platform,)+
        }

        impl Platform {
            /// Returns the kind of its evidence.
            #[must_use]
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
    /// An Azure container, or any machine that provides a report and a chain.
    SnpCaci = container,
    /// An Azure confidential virtual machine.
    SnpCvm = machine,
    /// An unprotected process.
    Virtual = process,
    /// A guest of Intel TDX.
    Tdx = tdx,
    /// An Azure confidential virtual machine on Intel TDX.
    TdxCvm = tdx_machine,
    /// An enclave of AWS Nitro.
    Nitro = nitro,
    /// GPUs without the evidence of their machine.
    NvidiaGpu = gpu,
    /// A machine that a verifier vouches for.
    VerifierToken = verifier_token,
}

impl Platform {
    /// The platforms of the first release. [`EvidenceKind::all`] has the kinds of all.
    pub const ALL: [Self; 3] = [Self::SnpCaci, Self::SnpCvm, Self::Virtual];

    /// Returns the name in requests.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.kind().name
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The form of a claim's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimForm {
    /// This number of bytes in lower-case hexadecimal digits.
    Hex(usize),
    /// This number of bytes in base64.
    Base64(usize),
    /// A number.
    Number,
    /// The version of a layer below the guest, as a number or its digits. Policies contain minimums (D27).
    Version,
    /// Days since the date in the claim that this names. Policies contain maximums. No evidence has such a claim:
    /// [`EvidenceKind::claims_at`] adds it for the time at which evidence is judged.
    Age(&'static str),
    /// `true` or `false`.
    Truth,
    /// Anything else.
    Text,
}

/// A kind of evidence.
#[derive(Debug)]
pub struct EvidenceKind {
    /// Name in requests and proposals.
    pub name: &'static str,
    /// Description for a list of kinds, such as "Confidential containers".
    pub summary: &'static str,
    /// Subject of a sentence about one holder of such evidence, such as "A group of containers".
    pub holder: &'static str,
    /// All holders of such evidence, such as "confidential containers".
    pub holders: &'static str,
    /// Claims that policies may contain, by the form of their values. The list is exact (D15), and no other kind has the
    /// same names. Without claims, no policy can admit this kind.
    claims: &'static [(ClaimForm, &'static [&'static str])],
    /// Claims about GPUs beside the machine, if there can be any.
    gpu: Option<GpuClaims>,
    /// Claims about a signed release of the software, if one can stand for the digest in the evidence.
    software: Option<Software>,
    /// Claims that identify the software and its protection, for a policy that admits what a machine has proven.
    identifying: &'static [&'static str],
    /// Claims that a delegate can replace (D55).
    workload: WorkloadClaims,
    /// Claims without which a policy admits no such evidence: what they say is not checked otherwise.
    required: &'static [&'static str],
    /// Claim that the evidence binds a nonce of this service (D28).
    nonce_claim: &'static str,
    /// The JSON of the evidence; `None` for tokens.
    format: Option<Format>,
}

/// Claim that the evidence of a container binds a nonce of this service (D28). Kinds that no policy can admit with a nonce name it
/// without effect.
const NONCE_BOUND: &str = "container-nonce-bound";

/// The JSON encodings of a kind of evidence.
#[derive(Debug)]
struct Format {
    /// Its origin in error texts, such as "a container".
    origin: &'static str,
    /// Member of `report` that contains it in canned files.
    canned: Option<&'static str>,
    /// Whether an object that does not name its platform is of this kind.
    matches: fn(&Map<String, Value>) -> bool,
    /// Parses the `attestation` of a request, which has a member `evidence`.
    parse: fn(Value) -> Result<Box<dyn ParsedEvidence>>,
    /// The form in which the machine itself or tools of its maker write it, if that is not JSON.
    raw: Option<Raw>,
}

/// Claims about the GPUs of a kind of machines.
#[derive(Debug)]
struct GpuClaims {
    /// The beginning of their names, which is followed by `gpu-`.
    prefix: &'static str,
    claims: &'static [(ClaimForm, &'static [&'static str])],
}

/// Evidence as a machine provides it, which is verified with a document beside it.
#[derive(Debug)]
struct Raw {
    /// Its name in texts, such as "a TDX quote".
    name: &'static str,
    /// Whether bytes are such evidence.
    matches: fn(&[u8]) -> bool,
    /// What is beside it, such as "Intel's collateral, JSON"; empty if it needs nothing.
    beside: &'static str,
    /// Converts it, and what is beside it, to the `attestation` of a request.
    to_json: fn(&[u8], &[u8]) -> Result<Value>,
}

/// Parsed, unverified evidence of one kind.
pub trait ParsedEvidence: fmt::Debug + Send + Sync {
    /// Returns the platform.
    fn platform(&self) -> Platform;

    /// Returns the `attestation` member of a request, which [`EvidenceKind::parse`] parses.
    fn to_json(&self) -> Value;

    /// Returns the checks that verification makes, in order.
    fn checks(&self) -> Vec<Check>;

    /// Verifies the evidence. `trail` receives the passed checks, even if a later one fails; in total they are
    /// [`Self::checks`].
    ///
    /// # Errors
    /// The first check that fails.
    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven>;

    /// Returns the report of the SEV-SNP processor and its certificate chain in PEM, if the evidence contains a report.
    fn snp_report(&self) -> Option<(&[u8], &str)> {
        None
    }

    /// Replaces the certificate chain of [`Self::snp_report`].
    fn replace_chain(&mut self, _chain: String) {}

    /// Returns what a verification leaves open, each as the end of a sentence that begins with "not checked".
    fn unchecked(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns the quote of Intel TDX, if it came without collateral, as pods send it.
    fn quote_without_collateral(&self) -> Option<&[u8]> {
        None
    }

    /// Adds Intel's collateral for [`Self::quote_without_collateral`].
    fn add_collateral(&mut self, _collateral: Collateral) {}

    /// Converts the evidence to a [`Document`]; `None` for kinds that were added after its variants were released.
    fn into_document(self: Box<Self>) -> Option<Document> {
        None
    }
}

impl EvidenceKind {
    /// A kind without claims and evidence. No policy can demand its nonce.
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

    /// Returns the kinds that policies can admit.
    pub fn of_policies() -> impl Iterator<Item = &'static Self> {
        Self::all().filter(|kind| !kind.claims.is_empty())
    }

    /// Returns the kinds of evidence that clean rooms present in requests.
    pub fn of_clean_rooms() -> impl Iterator<Item = &'static Self> {
        Self::of_policies().filter(|kind| kind.format.is_some())
    }

    /// Returns the kind with a name in proposals.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|kind| kind.name == name)
    }

    /// Returns the kind in requests and proposals that name none.
    #[must_use]
    pub fn of_unnamed() -> &'static Self {
        &container::KIND
    }

    /// Returns the kind of tokens, by which policies admit their holders.
    pub(crate) fn of_tokens() -> &'static Self {
        &token::KIND
    }

    /// Parses the `attestation` of a request that names this kind.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`], also for evidence of another kind.
    pub fn parse(&self, attestation: Value) -> Result<Box<dyn ParsedEvidence>> {
        match (&self.format, attestation) {
            (Some(format), Value::Object(members)) if self.gpu.is_some() => gpu::WithGpus::parse(members, format.parse),
            (Some(_), Value::Object(members)) if members.get(gpu::MEMBER).is_some_and(|gpus| !gpus.is_null()) => {
                Err(gpu::unjudged(self))
            }
            (Some(format), attestation) => (format.parse)(attestation),
            (None, _) => Err(reject(format!(
                "the kind {}, which does not support this evidence format",
                self.name
            ))),
        }
    }

    /// Parses the JSON of a request, of an agent's response, of a canned file, or of an unprotected node. Its members
    /// determine which of these it is.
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
        // As the service returns them, or as `nvattest attest` writes them.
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
        // Containers take what no other kind recognizes, and are the first row.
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

// Evidence of the kinds of the first release, as a value that can be compared and taken apart.

/// Parsed, unverified evidence.
///
/// Programs match on the variants, so later kinds of evidence get none: they are [`ParsedEvidence`] only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Document {
    /// A report with its chain, and the endorsement of the utility VM.
    Caci(Caci),
    /// A virtual machine with a virtual TPM.
    Cvm(Cvm),
    /// Self-asserted properties of a process.
    Virtual(Virtual),
}

impl Document {
    /// Parses the JSON of a request, of an agent's response, of a canned file, or of an unprotected node. Its members
    /// determine which of these it is.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`]
    pub fn from_json(json: &[u8]) -> Result<Self> {
        Self::of_evidence(EvidenceKind::parse_any(json)?)
    }

    /// Parses the `attestation` of a request that names its platform.
    ///
    /// # Errors
    /// [`Check::DocumentFormat`], also for evidence of another platform.
    pub fn of_platform(platform: Platform, attestation: Value) -> Result<Self> {
        Self::of_evidence(platform.kind().parse(attestation)?)
    }

    fn of_evidence(evidence: Box<dyn ParsedEvidence>) -> Result<Self> {
        let platform = evidence.platform();
        let missing = || reject(format!("{platform} evidence, which Document cannot represent"));
        evidence.into_document().ok_or_else(missing)
    }

    /// Returns the evidence without its type.
    #[must_use]
    pub fn evidence(&self) -> &dyn ParsedEvidence {
        match self {
            Self::Caci(evidence) => evidence,
            Self::Cvm(evidence) => evidence,
            Self::Virtual(evidence) => evidence,
        }
    }

    /// Converts the evidence to the form that all kinds have.
    #[must_use]
    pub fn into_evidence(self) -> Box<dyn ParsedEvidence> {
        match self {
            Self::Caci(evidence) => Box::new(evidence),
            Self::Cvm(evidence) => Box::new(evidence),
            Self::Virtual(evidence) => Box::new(evidence),
        }
    }

    /// Returns the evidence without its type, to change it.
    pub fn evidence_mut(&mut self) -> &mut dyn ParsedEvidence {
        match self {
            Self::Caci(evidence) => evidence,
            Self::Cvm(evidence) => evidence,
            Self::Virtual(evidence) => evidence,
        }
    }

    /// Returns the platform.
    #[must_use]
    pub fn platform(&self) -> Platform {
        self.evidence().platform()
    }

    /// Returns the checks that verification makes, in order.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        self.evidence().checks()
    }

    /// Returns the `attestation` member of a request, which [`Document::of_platform`] parses.
    #[must_use]
    pub fn to_json(&self) -> Value {
        self.evidence().to_json()
    }
}

// What evidence proves.

/// The result of a successful verification.
#[derive(Debug, Clone, PartialEq)]
pub struct Proven {
    /// The platform.
    pub platform: Platform,
    /// The report of an SEV-SNP processor and the chain; `None` for other machines.
    pub snp: Option<snp::Verified>,
    /// The endorsement of the utility VM, if any.
    pub uvm: Option<uvm::Endorsement>,
    /// The claims, by the names that policies use.
    pub claims: Claims,
    /// The bound data.
    pub bound: Bound,
    /// Identity of the evidence, independent of its encoding (D33): SHA-256 over the name of the platform, a zero byte,
    /// and SHA-256 of each signed statement. The statements are the signed bytes of the processor's report, which are the
    /// first 672 on SEV-SNP, or of the document or token; for a container with an endorsement, also its `Sig_structure`
    /// (RFC 9052 section 4.4); for a virtual machine, the TPMS_ATTEST of its quote. With GPUs, they are this identity of the
    /// machine and the signed bytes of their reports. Unprotected evidence has no signature; measurement, host data and
    /// report data take the place of signed statements.
    pub identity: Digest,
}

impl Proven {
    /// Creates the result for evidence without a report of SEV-SNP. `statements` are the digests for [`Self::identity`].
    fn new(platform: Platform, claims: Claims, bound: Bound, statements: &[Digest]) -> Self {
        Self {
            platform,
            snp: None,
            uvm: None,
            claims,
            bound,
            identity: identity(platform, statements),
        }
    }
}

impl Verifier {
    /// Verifies evidence. `trail` receives the passed checks, even if a later one fails; in total they are
    /// [`Document::checks`].
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(&mut self, document: &Document, trail: &mut Trail) -> Result<Proven> {
        document.evidence().verify(self, trail)
    }
}

/// Returns the identity of evidence: SHA-256 over the name of the platform, a zero byte, and SHA-256 of each signed
/// statement, in order.
///
/// A hash over the bytes would not do, since anybody who relays evidence can re-encode it and it still verifies. The
/// signature of a report has two valid forms (s, and the order of the curve minus s); unsigned parts are ignored
/// (headers beside an endorsement, zeros after a paravisor's claims, the signature of the attestation key's
/// certificate); and PEM can be wrapped differently. The identity therefore covers the *signed* content without its
/// signatures.
pub(crate) fn identity(platform: Platform, statements: &[Digest]) -> Digest {
    let head = [platform.name().as_bytes(), &[0]];
    sha256_parts(
        &head
            .into_iter()
            .chain(statements.iter().map(Digest::as_slice))
            .collect::<Vec<_>>(),
    )
}

/// Maximum size of a document in bytes.
const MAX_BYTES: usize = 256 * 1024;

/// Parses the member `report` of a canned file.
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

/// Creates the error for a malformed document.
pub(crate) fn reject(found: impl fmt::Display) -> Rejection {
    let origins = KINDS.iter().filter_map(|kind| Some(kind.format.as_ref()?.origin));
    let mut origins: Vec<&str> = origins.collect();
    let last = origins.pop().unwrap_or_default();
    let expected = format!(
        "evidence from {} or {last}, as JSON of at most 256 KiB",
        origins.join(", ")
    );
    Rejection::new(Check::DocumentFormat, expected, found)
}

/// Reads the members of a document.
pub(crate) fn typed<T: DeserializeOwned>(json: Value) -> Result<T> {
    serde_json::from_value(json).map_err(reject)
}

/// Decodes canonical base64 with padding.
pub(crate) fn decode(name: &str, text: &str) -> Result<Vec<u8>> {
    BASE64_STANDARD
        .decode(text)
        .map_err(|why| reject(format!("invalid base64 in {name}: {why}")))
}

/// Parses a document beside raw evidence.
fn json(document: &[u8]) -> Result<Value> {
    from_unique_json(document).map_err(reject)
}

fn base64(bytes: impl AsRef<[u8]>) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}

#[cfg(test)]
mod tests;
