//! Verifies an SEV-SNP report against its certificate chain, and caches verified chains.

use crypto::{Certificate, Curve, Hash, Scheme, sha256_parts};

use super::{Chain, Report, Tcb, chain};
use crate::{Check, Rejection, Result, Trail, cache::FifoCache};

/// SEV-SNP evidence to verify.
#[derive(Debug, Clone, Copy)]
pub struct Evidence<'a> {
    /// The raw report, [`super::SIZE`] bytes long.
    pub report: &'a [u8],
    /// The PEM certificate chain, in the order chip, intermediate, root.
    pub chain: &'a str,
    /// The firmware versions stated in the endorsements, in the format of [`Tcb::from_hex`]. If `None`, the report is
    /// not compared with them.
    pub endorsed_tcb: Option<&'a str>,
}

/// A verified report and its certificate chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The verified attestation report.
    pub report: Report,
    /// The verified certificate chain of the key that signed the report.
    pub chain: Chain,
}

impl Verified {
    /// Returns the platform firmware versions stated in the report.
    pub fn tcb(&self) -> Tcb {
        self.report.reported_tcb(self.chain.family())
    }

    /// Checks that no firmware component is older than in `minimum`.
    ///
    /// # Errors
    /// [`Check::MinimumTcb`]
    pub fn check_minimum(&self, minimum: Tcb) -> Result<()> {
        let tcb = self.tcb();
        Rejection::unless(tcb.is_at_least(minimum), Check::MinimumTcb, format!("at least {minimum}"), tcb)
    }
}

/// Verifies SEV-SNP evidence. The checks that pass are recorded in `trail`, even if a later check fails.
///
/// # Errors
/// Returns the first check that fails.
pub fn verify(evidence: &Evidence<'_>, cache: &mut ChainCache, trail: &mut Trail) -> Result<Verified> {
    let report = Report::parse(evidence.report, trail)?;
    trail.record(Check::ReportAlgorithm, check_algorithm(&report))?;
    check_guest(&report, trail)?;
    let chain = cache.verify(evidence.chain, trail)?;
    verify_against_chain(report, chain, evidence.endorsed_tcb, trail)
}

/// The report checks that do not need a certificate chain, in execution order.
pub const REPORT_CHECKS: [Check; 7] = [
    Check::ReportSize,
    Check::ReportVersion,
    Check::ReportReserved,
    Check::ReportAlgorithm,
    Check::Vmpl,
    Check::PolicyDebug,
    Check::PolicyMigration,
];

/// Returns the checks that [`verify`] runs, in order.
pub(crate) fn checks(has_endorsed_tcb: bool) -> impl Iterator<Item = Check> {
    use Check::{
        ChainChipId, ChainCount, ChainFamily, ChainFormat, ChainTcb, EndorsedTcb, ReportSignature, ReportSigningKey,
    };
    let together = [ChainFamily, ReportSigningKey, ChainChipId, ChainTcb, ReportSignature];
    let endorsed = [EndorsedTcb].into_iter().filter(move |_| has_endorsed_tcb);
    REPORT_CHECKS.into_iter().chain([ChainFormat, ChainCount]).chain(chain::CHECKS).chain(together).chain(endorsed)
}

/// Checks the requirements that CCF places on every guest: a VMPL from 0 to 3, no debugging and no migration agent.
fn check_guest(report: &Report, trail: &mut Trail) -> Result<()> {
    let vmpl = report.vmpl();
    let policy = report.policy();
    trail.require(Check::Vmpl, vmpl <= 3, "0 to 3", vmpl)?;
    trail.require(Check::PolicyDebug, !policy.debug(), 0, 1)?;
    trail.require(Check::PolicyMigration, !policy.migration_agent(), 0, 1)
}

/// Checks that the report matches the chain and is signed by the chain's chip key.
pub(crate) fn verify_against_chain(
    report: Report,
    chain: Chain,
    endorsed_tcb: Option<&str>,
    trail: &mut Trail,
) -> Result<Verified> {
    chain.check_report(&report, trail)?;
    trail.record(Check::ReportSignature, check_signature(&report, chain.chip()))?;
    let verified = Verified { report, chain };
    if let Some(endorsed) = endorsed_tcb {
        trail.record(Check::EndorsedTcb, check_endorsed(&verified, endorsed))?;
    }
    Ok(verified)
}

fn check_endorsed(verified: &Verified, endorsed: &str) -> Result<()> {
    let reported = verified.tcb();
    let wanted = Tcb::from_hex(verified.chain.family(), endorsed);
    Rejection::unless(wanted == Some(reported), Check::EndorsedTcb, reported.to_hex(), endorsed)
}

/// Algorithm ID for ECDSA on P-384 with SHA-384, which all released CPUs use.
const ECDSA_P384_SHA384: u32 = 1;

/// Verifies the report signature with the chip's key.
pub(super) fn check_signature(report: &Report, chip: &Certificate) -> Result<()> {
    let fits = || {
        let (r, s) = report.signature()?;
        let key = chip.peer_public_key().ok()?;
        key.verify(Scheme::EcdsaFixed(Curve::P384, Hash::Sha384), report.signed_bytes(), &[r, s].concat()).ok()
    };
    let expected = "a signature by the chip's key";
    fits().ok_or_else(|| Rejection::new(Check::ReportSignature, expected, "another"))
}

/// Checks that the report specifies the only supported signature algorithm.
pub(super) fn check_algorithm(report: &Report) -> Result<()> {
    let found = report.signature_algorithm();
    Rejection::unless(found == ECDSA_P384_SHA384, Check::ReportAlgorithm, ECDSA_P384_SHA384, found)
}

/// A cache of verified certificate chains. A chip sends the same chain with every report, and checking the chain's
/// three 4096-bit RSA signatures dominates verification time.
///
/// The cache has a fixed capacity and evicts the oldest entry. Entries are keyed by DER rather than PEM, so an attacker
/// needs as many distinct genuine chains as the cache holds to evict all other entries.
#[derive(Debug)]
pub struct ChainCache(FifoCache<Chain>);

impl ChainCache {
    /// Creates a cache that holds at most `capacity` chains of about 3 KiB each. A capacity of 0 disables caching.
    pub fn new(capacity: usize) -> Self {
        Self(FifoCache::new(capacity))
    }

    /// Verifies a PEM certificate chain, or returns it from the cache. Failures are not cached.
    ///
    /// # Errors
    /// See [`Chain::verify`].
    pub fn verify(&mut self, pem: &str, trail: &mut Trail) -> Result<Chain> {
        let certificates = chain::parse(pem, trail)?;
        let digest = sha256_parts(&certificates.each_ref().map(Certificate::der));
        self.0.get_or_verify(digest, &chain::CHECKS, trail, |trail| Chain::from_certificates(certificates, trail))
    }

    /// Returns the number of cached chains.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.0.len() == 0
    }
}
