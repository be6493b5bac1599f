//! The checks performed during verification, and the error that reports a failed check.

use std::fmt;

use strict_input::visible::shorten;

/// Declares the [`Check`] enum, with a name and description for each check.
macro_rules! checks {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// A check performed during evidence verification.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Check {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Check {
            /// All checks, in declaration order.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// Returns the check's name, such as `report.signature`.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Returns a sentence describing the property that the check verifies.
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($($doc),+).trim_ascii(),)+
                }
            }
        }
    };
}

// All checks are declared in one list, because evidence kinds share checks and callers match on them.
checks! {
    /// The evidence is JSON in a known format, with valid base64 and PEM.
    DocumentFormat = "document.format",
    /// The report is exactly 1184 bytes long.
    ReportSize = "report.size",
    /// The report version is 2 or later. Fields added by unknown versions are ignored.
    ReportVersion = "report.version",
    /// The report's reserved fields are zero, and its guest policy is well-formed.
    ReportReserved = "report.reserved",
    /// The report is signed with ECDSA on P-384 and SHA-384.
    ReportAlgorithm = "report.algorithm",
    /// The report is signed by a VCEK or VLEK, and the certificate chain matches that key type.
    ReportSigningKey = "report.signing_key",
    /// The report is signed by the chip's key.
    ReportSignature = "report.signature",
    /// The host cannot debug the guest.
    PolicyDebug = "policy.debug",
    /// The guest has no migration agent that could move its state elsewhere.
    PolicyMigration = "policy.migration_agent",
    /// The report was requested from a guest privilege level (0 to 3).
    Vmpl = "report.vmpl",
    /// The certificate chain is in PEM format and within the size limit.
    ChainFormat = "chain.format",
    /// The chain consists of three certificates: chip, intermediate and root.
    ChainCount = "chain.count",
    /// The root certificate is one of the built-in AMD roots.
    ChainRoot = "chain.root",
    /// The root certificate is self-signed.
    ChainRootSignature = "chain.root_signature",
    /// The intermediate certificate is signed by the root.
    ChainIntermediate = "chain.intermediate",
    /// The chip certificate is signed by the intermediate.
    ChainChip = "chain.chip",
    /// The certificates have the names and key usages that AMD specifies, and each is allowed to issue the previous
    /// one.
    ChainNames = "chain.names",
    /// The processor that generated the report belongs to the root certificate's product family.
    ChainFamily = "chain.family",
    /// The chip certificate contains exactly one well-formed copy of each AMD extension.
    ChainExtensions = "chain.extensions",
    /// The product in the chip certificate belongs to the root certificate's product family.
    ChainProduct = "chain.product",
    /// The chip certificate matches the chip ID in the report, unless the host masks the ID.
    ChainChipId = "chain.chip_id",
    /// The chip certificate matches the firmware versions in the report.
    ChainTcb = "chain.tcb",
    /// The firmware versions supplied with the evidence match those in the report.
    EndorsedTcb = "report.endorsed_tcb",
    /// The firmware meets the required minimum version.
    MinimumTcb = "report.minimum_tcb",
    /// The UVM endorsement is a COSE_Sign1 message in a known format, has the required headers and is within the size
    /// limit.
    UvmFormat = "uvm.format",
    /// Each certificate in the endorsement is issued by the next, which is authorised to issue it (RFC 5280).
    UvmChain = "uvm.chain",
    /// The endorsement's did:x509 issuer matches its certificates.
    UvmIssuer = "uvm.issuer",
    /// The endorsement's signature is valid.
    UvmSignature = "uvm.signature",
    /// The endorsement contains a launch measurement and a security version.
    UvmPayload = "uvm.payload",
    /// The guest's launch measurement matches the endorsement.
    UvmMeasurement = "uvm.measurement",
    /// The virtual machine's evidence is complete, and each part is within the size limit.
    CvmFormat = "cvm.format",
    /// The HCL report is well-formed and contains the same processor report as the accompanying evidence.
    HclReport = "hcl.report",
    /// The processor report was requested by the paravisor at privilege level 0, not by the guest.
    HclPrivilege = "hcl.privilege",
    /// The HCL report's runtime claims are valid JSON and contain the virtual TPM's key.
    HclClaims = "hcl.claims",
    /// The processor report binds the runtime claims.
    HclBinding = "hcl.binding",
    /// The virtual TPM's attestation key certificate matches the key in the runtime claims.
    AikCertificate = "aik.certificate",
    /// The quote is a TPM 2.0 quote with the magic value that marks TPM-generated structures.
    QuoteFormat = "quote.format",
    /// The quote is signed by the virtual TPM's attestation key.
    QuoteSignature = "quote.signature",
    /// The quote contains the requested nonce.
    QuoteNonce = "quote.nonce",
    /// The quote selects exactly the registers in the evidence, from a single SHA-256 bank.
    QuoteSelection = "quote.selection",
    /// The digest in the quote matches the registers in the evidence.
    QuoteDigest = "quote.digest",
    /// The quote comes from a TDX guest, has a known version and is within the size limit.
    TdxQuote = "tdx.quote",
    /// The quote's collateral is well-formed, and all of its parts were valid at the same time.
    TdxCollateral = "tdx.collateral",
    /// A valid certificate chain links the processor's key to Intel's root.
    TdxChain = "tdx.chain",
    /// The TCB info, which lists the TCB levels for the processor model, is signed by Intel.
    TdxTcbInfo = "tdx.tcb_info",
    /// The quoting enclave identity is signed by Intel.
    TdxQeIdentity = "tdx.qe_identity",
    /// The revocation lists are signed by Intel, and none of the certificates has been revoked.
    TdxRevocation = "tdx.revocation",
    /// The quoting enclave's report is signed by the processor's key and binds the attestation key.
    TdxQuotingEnclave = "tdx.quoting_enclave",
    /// The quote is signed by the attestation key.
    TdxSignature = "tdx.signature",
    /// The host cannot debug, profile or migrate the guest.
    TdxAttributes = "tdx.attributes",
    /// Intel lists the TCB level of the processor, TDX module and quoting enclave, and has not revoked it.
    TdxTcb = "tdx.tcb",
    /// The document is a COSE_Sign1 message that has all the fields defined by AWS and is within the size limit.
    NitroFormat = "nitro.format",
    /// The certificate chain links the signer to the AWS root and was valid when the document was created.
    NitroChain = "nitro.chain",
    /// The document is signed by the certified key.
    NitroSignature = "nitro.signature",
    /// The enclave is not in debug mode, which disables measurement and lets the parent instance read its output.
    NitroDebug = "nitro.debug",
    /// Each GPU and switch has an SPDM measurement report and a certificate chain.
    GpuFormat = "gpu.format",
    /// Each GPU and switch has a certificate chain to NVIDIA's root, and no device has more than one report.
    GpuChain = "gpu.chain",
    /// The reports are signed by the certified keys.
    GpuSignature = "gpu.signature",
    /// The firmware that generated each report matches the device certificate.
    GpuFirmware = "gpu.firmware",
    /// The reports contain a nonce that is bound by the machine's evidence.
    GpuNonce = "gpu.nonce",
    /// The reference values supplied with the reports are signed by NVIDIA.
    GpuReferences = "gpu.references",
    /// The token has a header, claims, a signature and an issue time.
    TokenFormat = "token.format",
    /// The token's signing key is known, and its certificates were valid when the token was issued.
    TokenKey = "token.key",
    /// The token's signature is valid for that signing key.
    TokenSignature = "token.signature",
    /// The software statement is a COSE_Sign1 message that identifies its issuer and is within the size limit.
    StatementFormat = "statement.format",
    /// The statement is signed by the key in its first certificate.
    StatementSignature = "statement.signature",
    /// The statement has a receipt in a known format, with proof that a ledger registered it.
    ReceiptFormat = "receipt.format",
    /// The receipt's key belongs to a trusted ledger.
    ReceiptKey = "receipt.key",
    /// The receipt is for this statement.
    ReceiptStatement = "receipt.statement",
    /// The ledger's key signed the root of a Merkle tree that includes the statement.
    ReceiptSignature = "receipt.signature",
    /// Each certificate in the statement is issued by the next, and was valid when the ledger registered the statement.
    StatementChain = "statement.chain",
    /// The statement's did:x509 issuer matches its certificates.
    StatementIssuer = "statement.issuer",
    /// The statement describes the software that the evidence attests.
    StatementSoftware = "statement.software",
    /// The verifier itself runs on the `virtual` platform and is configured to accept virtual evidence, which proves
    /// nothing.
    VirtualAllowed = "virtual.allowed",
    /// The runtime claims bind the user data document, and every GPU that the document counts has a report.
    CvmUserData = "cvm.user_data",
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The checks that evidence has passed, in order, for display alongside the result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trail {
    passed: Vec<Check>,
}

impl Trail {
    /// Creates a trail in which no verification check has passed yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the passed checks, in order.
    pub fn passed(&self) -> &[Check] {
        &self.passed
    }

    /// Records `check` as passed if `result` is `Ok`, and returns `result` unchanged.
    pub(crate) fn record<T>(&mut self, check: Check, result: Result<T>) -> Result<T> {
        if result.is_ok() {
            self.passed.push(check);
        }
        result
    }

    /// Records `check` as passed if `holds` is true, and returns a rejection otherwise.
    pub(crate) fn require(
        &mut self,
        check: Check,
        holds: bool,
        expected: impl fmt::Display,
        found: impl fmt::Display,
    ) -> Result<()> {
        let result = if holds { Ok(()) } else { Err(Rejection::new(check, expected, found)) };
        self.record(check, result)
    }
}

/// The result of verification.
pub type Result<T, E = Rejection> = std::result::Result<T, E>;

/// The reason why evidence was rejected. It contains only data from the evidence itself.
///
/// For checks that CCF also performs, `Display` uses CCF's error messages.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Rejection {
    /// The failed check.
    pub check: Check,
    /// The expected value.
    pub expected: String,
    /// The actual value.
    pub found: String,
}

/// Maximum number of characters of a value to include in a message, since evidence is untrusted input.
const MAX_SHOWN_CHARS: usize = 200;

impl Rejection {
    pub(crate) fn new(check: Check, expected: impl fmt::Display, found: impl fmt::Display) -> Self {
        Self {
            check,
            expected: shorten(&expected.to_string(), MAX_SHOWN_CHARS),
            found: shorten(&found.to_string(), MAX_SHOWN_CHARS),
        }
    }

    /// Returns a rejection for `check` unless `holds` is true.
    pub(crate) fn unless(
        holds: bool,
        check: Check,
        expected: impl fmt::Display,
        found: impl fmt::Display,
    ) -> Result<()> {
        if holds { Ok(()) } else { Err(Self::new(check, expected, found)) }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { check, expected, found } = self;
        match check {
            Check::ReportSize => {
                write!(f, "Input SEV-SNP attestation report is not of expected size {expected}: {found}")
            }
            Check::ChainCount => write!(f, "Expected {expected} endorsement certificates but got {found}"),
            Check::ReportSignature => f.write_str("SEV-SNP: Chip certificate (VCEK) did not sign this attestation"),
            _ => write!(f, "{check}: {} Expected {expected}, found {found}.", check.meaning()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_match_ccf() {
        let text = |check, expected: &str, found: &str| Rejection::new(check, expected, found).to_string();
        assert_eq!(
            text(Check::ReportSize, "1184", "3"),
            "Input SEV-SNP attestation report is not of expected size 1184: 3"
        );
        assert_eq!(
            text(Check::ReportSignature, "a signature", "another"),
            "SEV-SNP: Chip certificate (VCEK) did not sign this attestation"
        );
        assert_eq!(text(Check::ChainCount, "3", "2"), "Expected 3 endorsement certificates but got 2");
        assert_eq!(
            text(Check::PolicyDebug, "0", "1"),
            "policy.debug: The host cannot debug the guest. Expected 0, found 1."
        );
    }

    #[test]
    fn values_in_errors_are_truncated() {
        let rejection = Rejection::new(Check::ChainFormat, "PEM", "é".repeat(100_000));
        assert_eq!(rejection.found.chars().count(), MAX_SHOWN_CHARS + 1);
    }
}
