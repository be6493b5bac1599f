//! Evidence from Azure confidential VMs.
//!
//! A paravisor (*HCL*) runs below the guest and provides a virtual TPM. The CPU's report attests the paravisor and
//! binds the *runtime claims*, which contain the virtual TPM's attestation key. A quote signed with that key binds the
//! platform configuration registers (PCRs), which hold the measurements of the guest's boot.
//!
//! The chain of trust therefore runs from AMD's root through the report, the runtime claims and the quote to the PCRs.
//! The attestation key's certificate is only checked to match that key. Its issuers are not part of the evidence, and
//! nothing depends on it.
//!
//! The PCRs do not prove *which* paravisor is running, because the owner of an SEV-SNP machine can launch a modified
//! paravisor that reports arbitrary values. The claims therefore also identify the paravisor (`paravisor-…`,
//! [`crate::claims::PARAVISOR`]). A policy that does not trust the machine's owner must require either the paravisor
//! vendor's key (`paravisor-idkeydigest`) with a minimum version, or the launch measurement of a reviewed paravisor.

mod hcl;

use std::collections::BTreeMap;

use crypto::{Certificate, Digest, Hash, PeerPublicKey, Scheme, sha256, sha256_parts};

use crate::{
    Check, Rejection, Result, Trail,
    snp::{self, ChainCache},
};
pub(crate) use hcl::check_binding;
pub use hcl::{RuntimeClaims, parts};

/// Number of PCRs in a bank.
const PCR_COUNT: u8 = 24;

/// Maximum size of each part of the evidence, in bytes.
const MAX_BYTES: usize = 64 * 1024;

/// The evidence from a confidential VM, decoded from base64.
#[derive(Debug, Clone)]
pub struct Evidence<'a> {
    /// The TPM quote: a TPM2B_ATTEST followed by a TPMT_SIGNATURE.
    pub quote: &'a [u8],
    /// The paravisor's report, which contains the CPU's report and the runtime claims.
    pub hcl_report: &'a [u8],
    /// A second copy of the CPU's report, sent separately. If present, it must equal the copy in the HCL report.
    pub snp_report: Option<&'a [u8]>,
    /// The optional attestation key certificate as stored in the TPM: DER with trailing zeros.
    pub aik_certificate: Option<&'a [u8]>,
    /// PCR values from the SHA-256 bank, by index.
    pub pcrs: &'a BTreeMap<u8, [u8; 32]>,
    /// The nonce that the quote must contain.
    pub nonce: &'a [u8],
    /// The CPU's PEM-encoded certificate chain.
    pub chain: &'a str,
}

/// Verified evidence from a confidential VM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The CPU's report, which attests the paravisor.
    pub snp: snp::Verified,
    /// The paravisor's runtime claims.
    pub runtime_claims: RuntimeClaims,
    /// PCR values by index.
    pub pcrs: BTreeMap<u8, [u8; 32]>,
    /// SHA-256 hash of the quote's signed bytes.
    pub statement: Digest,
}

/// Verifies confidential VM evidence. `trail` records the checks that passed, even if a later check fails.
///
/// # Errors
/// The first check that fails.
pub fn verify(evidence: &Evidence<'_>, cache: &mut ChainCache, trail: &mut Trail) -> Result<Verified> {
    trail.record(Check::CvmFormat, check_format(evidence))?;
    let (report, claims) = trail.record(Check::HclReport, hcl::parts(evidence.hcl_report, evidence.snp_report))?;
    let snp_evidence = snp::Evidence { report, chain: evidence.chain, endorsed_tcb: None };
    let snp = snp::verify(&snp_evidence, cache, trail)?;
    verify_with_report(evidence, claims, snp, trail)
}

/// Verifies a confidential VM's runtime claims and TPM quote, given the CPU report `snp`, which the caller has already
/// verified.
pub(crate) fn verify_with_report(
    evidence: &Evidence<'_>,
    claims: &[u8],
    snp: snp::Verified,
    trail: &mut Trail,
) -> Result<Verified> {
    trail.record(Check::HclPrivilege, hcl::check_privilege(&snp.report))?;
    trail.record(Check::HclBinding, check_binding(claims, &snp.report.report_data()))?;
    let guest = verify_guest(evidence, claims, trail)?;
    Ok(Verified { snp, runtime_claims: guest.runtime_claims, pcrs: evidence.pcrs.clone(), statement: guest.statement })
}

/// The facts about the guest that are proven through the paravisor's runtime claims.
pub(crate) struct VerifiedGuest {
    pub(crate) runtime_claims: RuntimeClaims,
    /// SHA-256 hash of the signed bytes in the virtual TPM's quote.
    pub(crate) statement: Digest,
}

/// Verifies the virtual TPM's quote with the key in the runtime claims. The claims must already be bound by a verified
/// CPU report.
pub(crate) fn verify_guest(evidence: &Evidence<'_>, claims: &[u8], trail: &mut Trail) -> Result<VerifiedGuest> {
    let runtime_claims = trail.record(Check::HclClaims, RuntimeClaims::parse(claims))?;
    if let Some(certificate) = evidence.aik_certificate {
        trail.record(Check::AikCertificate, check_aik(certificate, &runtime_claims))?;
    }
    let quote = check_quote(evidence, &runtime_claims, trail)?;
    let statement = sha256(quote.attest());
    Ok(VerifiedGuest { runtime_claims, statement })
}

/// Extracts the runtime claims from a paravisor's report on Intel TDX. The claims are not verified yet.
pub(crate) fn runtime_claims_on_tdx<'a>(evidence: &Evidence<'a>, trail: &mut Trail) -> Result<&'a [u8]> {
    trail.record(Check::CvmFormat, check_format(evidence))?;
    let (_, claims) = trail.record(Check::HclReport, hcl::split(evidence.hcl_report, hcl::TDX))?;
    Ok(claims)
}

/// Returns the checks that [`verify`] performs, in order.
pub(crate) fn checks(has_aik_certificate: bool) -> impl Iterator<Item = Check> {
    let head = [Check::CvmFormat, Check::HclReport].into_iter();
    let paravisor = [Check::HclPrivilege, Check::HclBinding];
    head.chain(snp::checks(false)).chain(paravisor).chain(guest_checks(has_aik_certificate))
}

/// Returns the checks that [`verify_guest`] performs, in order.
pub(crate) fn guest_checks(has_aik_certificate: bool) -> impl Iterator<Item = Check> {
    use Check::{AikCertificate, HclClaims, QuoteDigest, QuoteFormat, QuoteNonce, QuoteSelection, QuoteSignature};
    let aik = [AikCertificate].into_iter().filter(move |_| has_aik_certificate);
    let quote = [QuoteFormat, QuoteSignature, QuoteNonce, QuoteSelection, QuoteDigest];
    [HclClaims].into_iter().chain(aik).chain(quote)
}

fn check_format(evidence: &Evidence<'_>) -> Result<()> {
    let parts = [
        ("quote", evidence.quote.len()),
        ("HCL report", evidence.hcl_report.len()),
        ("processor report", evidence.snp_report.map_or(0, <[u8]>::len)),
        ("attestation key certificate", evidence.aik_certificate.map_or(0, <[u8]>::len)),
        ("nonce", evidence.nonce.len()),
    ];
    let too_long = parts.iter().find(|(_, length)| *length > MAX_BYTES);
    let too_high = evidence.pcrs.keys().find(|number| **number >= PCR_COUNT);
    let found = match (too_long, too_high) {
        (Some((name, length)), _) => format!("{length} bytes in the {name}"),
        (None, Some(number)) => format!("register {number}"),
        (None, None) if evidence.pcrs.is_empty() => "no registers".into(),
        (None, None) if evidence.nonce.is_empty() => "an empty nonce".into(),
        (None, None) => return Ok(()),
    };
    let expected = "fields of at most 64 KiB, a nonce, and registers numbered 0 to 23";
    Err(Rejection::new(Check::CvmFormat, expected, found))
}

fn check_aik(padded: &[u8], claims: &RuntimeClaims) -> Result<()> {
    let reject =
        |found: String| Rejection::new(Check::AikCertificate, "a certificate for the key in the runtime claims", found);
    let der = hcl::der_prefix(padded).ok_or_else(|| reject("data that is not zero-padded DER".into()))?;
    let certificate = Certificate::from_der(der).map_err(|why| reject(why.to_string()))?;
    let is_same = certificate.spki_der() == claims.attestation_key().spki_der();
    if is_same { Ok(()) } else { Err(reject("a certificate for a different key".into())) }
}

fn check_quote<'a>(evidence: &Evidence<'a>, claims: &RuntimeClaims, trail: &mut Trail) -> Result<Quote<'a>> {
    let quote = trail.record(Check::QuoteFormat, Quote::parse(evidence.quote))?;
    trail.record(Check::QuoteSignature, quote.check_signature(claims.attestation_key()))?;
    trail.record(Check::QuoteNonce, quote.check_nonce(evidence.nonce))?;
    trail.record(Check::QuoteSelection, quote.check_selection(evidence.pcrs.keys().copied()))?;
    trail.record(Check::QuoteDigest, quote.check_digest(evidence.pcrs.values()))?;
    Ok(quote)
}

/// `TPM_GENERATED_VALUE`, which marks a structure as generated by a TPM.
const MAGIC: u32 = 0xff54_4347;

/// `TPM_ST_ATTEST_QUOTE`
const QUOTE: u16 = 0x8018;

/// `TPM_ALG_SHA256`
const SHA256: u16 = 0x000b;

/// `TPM_ALG_RSASSA`
const RSASSA: u16 = 0x0014;

/// Combined length of the clock information (clock, reset count, restart count and `safe` flag) and the firmware
/// version.
const CLOCK_AND_FIRMWARE_LEN: usize = 17 + 8;

/// Maximum number of PCR selections in a quote.
const MAX_SELECTIONS: u32 = 16;

/// A TPM quote: a TPMS_ATTEST structure and its signature (TPM 2.0 Library, part 2).
///
/// Parsing a quote does not verify it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quote<'a> {
    /// The TPMS_ATTEST structure, which is the part of the quote that the signature covers.
    attest: &'a [u8],
    extra_data: &'a [u8],
    /// The bank and bitmap of each PCR selection.
    selections: Vec<(u16, &'a [u8])>,
    digest: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Quote<'a> {
    /// Returns the TPMS_ATTEST structure, which is the part of the quote that the signature covers.
    pub fn attest(&self) -> &'a [u8] {
        self.attest
    }

    /// Returns the nonce contained in the quote.
    pub(crate) fn nonce(&self) -> &'a [u8] {
        self.extra_data
    }

    /// Parses TPM2B_ATTEST followed by TPMT_SIGNATURE.
    ///
    /// # Errors
    /// [`Check::QuoteFormat`]
    pub fn parse(bytes: &'a [u8]) -> Result<Self> {
        let mut reader = TpmReader(bytes);
        let quote = reader.quote().filter(|_| reader.0.is_empty());
        quote.ok_or_else(|| {
            Rejection::new(Check::QuoteFormat, "a quote with its RSASSA signature", "a different structure")
        })
    }

    /// Verifies the quote's signature with the virtual TPM's attestation key.
    ///
    /// # Errors
    /// [`Check::QuoteSignature`]
    pub fn check_signature(&self, key: &PeerPublicKey) -> Result<()> {
        let expected = "a signature by the virtual TPM's attestation key";
        key.verify(Scheme::RsaPkcs1(Hash::Sha256), self.attest, self.signature)
            .map_err(|why| Rejection::new(Check::QuoteSignature, expected, why))
    }

    /// Checks that the quote contains `nonce`.
    ///
    /// # Errors
    /// [`Check::QuoteNonce`]
    pub fn check_nonce(&self, nonce: &[u8]) -> Result<()> {
        let wanted = hex::encode(nonce);
        let found = hex::encode(self.extra_data);
        Rejection::unless(self.extra_data == nonce, Check::QuoteNonce, wanted, found)
    }

    /// Checks that the quote selects exactly these PCRs, given in ascending order, from a single SHA-256 bank.
    ///
    /// # Errors
    /// [`Check::QuoteSelection`]
    pub fn check_selection(&self, registers: impl Iterator<Item = u8>) -> Result<()> {
        let wanted: Vec<u8> = registers.collect();
        let found = match self.selections.as_slice() {
            [(SHA256, map)] => Some(selected_pcrs(map)),
            _ => None,
        };
        let fits = found.as_ref() == Some(&wanted);
        let shown =
            found.map_or_else(|| "something other than a single SHA-256 bank".to_owned(), |found| format!("{found:?}"));
        Rejection::unless(fits, Check::QuoteSelection, format!("{wanted:?}"), shown)
    }

    /// Checks that the quote's PCR digest matches these values, given in ascending order of PCR index.
    ///
    /// # Errors
    /// [`Check::QuoteDigest`]
    pub fn check_digest<'b>(&self, values: impl Iterator<Item = &'b [u8; 32]>) -> Result<()> {
        let values: Vec<&[u8]> = values.map(<[u8; 32]>::as_slice).collect();
        let wanted = sha256_parts(&values);
        let found = hex::encode(self.digest);
        Rejection::unless(self.digest == wanted, Check::QuoteDigest, hex::encode(wanted), found)
    }
}

/// Returns the indices of the set bits, counting from the least significant bit of the first byte.
fn selected_pcrs(map: &[u8]) -> Vec<u8> {
    let bits = (0_u8..).zip(map).flat_map(|(at, byte)| (0..8).map(move |bit| (at * 8 + bit, byte >> bit & 1)));
    bits.filter(|(_, set)| *set == 1).map(|(number, _)| number).collect()
}

/// A cursor over the unread bytes of a TPM structure. All integers are big-endian.
struct TpmReader<'a>(&'a [u8]);

impl<'a> TpmReader<'a> {
    fn quote(&mut self) -> Option<Quote<'a>> {
        let attest = self.sized()?;
        let (extra_data, selections, digest) = TpmReader(attest).attest()?;
        if (self.u16()?, self.u16()?) != (RSASSA, SHA256) {
            return None;
        }
        Some(Quote { attest, extra_data, selections, digest, signature: self.sized()? })
    }

    #[expect(clippy::type_complexity, reason = "the parts of a quote, named where they are put together")]
    fn attest(mut self) -> Option<(&'a [u8], Vec<(u16, &'a [u8])>, &'a [u8])> {
        if (self.u32()?, self.u16()?) != (MAGIC, QUOTE) {
            return None;
        }
        let _qualified_signer = self.sized()?;
        let extra_data = self.sized()?;
        self.take(CLOCK_AND_FIRMWARE_LEN)?;
        let count = self.u32().filter(|count| *count <= MAX_SELECTIONS)?;
        let selections = (0..count).map(|_| self.selection()).collect::<Option<_>>()?;
        let digest = self.sized()?;
        self.0.is_empty().then_some((extra_data, selections, digest))
    }

    fn selection(&mut self) -> Option<(u16, &'a [u8])> {
        let bank = self.u16()?;
        let size = self.take(1)?.first().copied().filter(|size| *size <= 4)?;
        Some((bank, self.take(usize::from(size))?))
    }

    /// Reads a length-prefixed byte string (a TPM2B structure).
    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.u16()?;
        self.take(usize::from(length))
    }

    fn u16(&mut self) -> Option<u16> {
        self.take(2)?.first_chunk().copied().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4)?.first_chunk().copied().map(u32::from_be_bytes)
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }
}
