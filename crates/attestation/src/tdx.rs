//! Intel TDX quotes, versions 4 and 5 (*Intel TDX DCAP Quote Generation Library and Quote Verification Library*), and
//! the collateral needed to verify them.
//!
//! The chain of trust runs from Intel's root through the CPU's PCK certificate, the quoting enclave's report and the
//! attestation key to the quote. A quote on its own only proves that Intel certified the CPU. The *collateral*, a set
//! of documents that Intel re-signs every month, shows whether the microcode and TDX module are up to date. The clean
//! room sends the collateral with its quote.
//!
//! The `dcap-qvl` crate verifies the quote as of the time at which the newest part of the evidence was issued. The
//! result therefore depends only on the evidence and can be cached. The dates are exposed as claims, so that policies
//! can reject old collateral. The `diagnosis` module identifies which check failed.

mod collateral;
mod diagnosis;
mod provider;

use crypto::{Digest, sha256};
use dcap_qvl::{
    QuoteClaims, QuotePolicy,
    intel::{quote_ca_with, quote_fmspc_with},
    quote::{Quote, TDReport10},
    verify::QuoteVerifier,
};

use crate::{Check, Rejection, Result, Trail, bytes::date_number, simulated};
pub use collateral::Collateral;
use collateral::Dates;
use provider::Provider;

/// Maximum size of a quote, in bytes. Real quotes are about 5 KiB, and some are zero-padded to 8,000 bytes.
const MAX_BYTES: usize = 64 * 1024;

/// SHA-256 of the certificate "Intel SGX Root CA".
const ROOT: &str = "44a0196b2b99f889b8e149e95b807a350e7424964399e885a7cbb8ccfab674d3";

/// TEE type in the header of a TDX guest's quote.
const TEE_TYPE_TDX: u32 = 0x81;

/// Attestation key type for ECDSA on P-256, as stated in the quote header.
const ECDSA_P256: u16 = 2;

/// Certification data type for a quote that embeds the CPU's PCK certificate chain.
const CERT_TYPE_PCK_CHAIN: u16 = 5;

#[derive(Debug)]
pub(crate) struct VerifiedQuote {
    quote: QuoteClaims,
    /// SHA-256 digest of the signed bytes of the TDX quote.
    pub(crate) statement: Digest,
    /// Issue date of the oldest collateral document that Intel renews monthly, in the format of [`date_number`].
    pub(crate) collateral_date: u64,
}

/// Returns the checks that [`verify`] runs, in order.
pub(crate) fn checks() -> impl Iterator<Item = Check> {
    [Check::TdxQuote, Check::TdxCollateral].into_iter().chain(diagnosis::CHECKS)
}

/// Verifies a TDX quote. The checks that pass are recorded in `trail`, even if a later check fails.
pub(crate) fn verify(bytes: &[u8], collateral: &Collateral, trail: &mut Trail) -> Result<VerifiedQuote> {
    let quote = trail.record(Check::TdxQuote, parse(bytes))?;
    let collateral = collateral.for_quote(&quote);
    let certificates = collateral.certificates(&quote);
    let dates = trail.record(Check::TdxCollateral, Dates::from_collateral(&collateral, &certificates))?;
    let root = certificates.into_iter().find(|certificate| simulated::is_root(certificate, ROOT));
    let now = u64::try_from(dates.newest).unwrap_or_default();
    let verdict = match &root {
        Some(root) => QuoteVerifier::<Provider>::new_with_config(root.der().to_vec())
            .verify_with_policy(bytes, collateral.parts(), now, &QuotePolicy::claims_only(now))
            .map_err(|why| format!("{why:#}")),
        None => Err("no root".to_owned()),
    };
    match verdict {
        Ok(claims) => {
            for check in diagnosis::CHECKS {
                trail.record(check, Ok(()))?;
            }
            Ok(VerifiedQuote {
                quote: claims,
                statement: sha256(bytes.get(..quote.signed_length()).unwrap_or_default()),
                collateral_date: dates.collateral,
            })
        }
        Err(why) => Err(diagnosis::explain(&quote, bytes, &collateral, root.as_ref(), &dates, &why, trail)),
    }
}

impl VerifiedQuote {
    /// Returns the part of the guest report that is common to all report versions.
    pub(crate) fn report(&self) -> Option<&TDReport10> {
        self.quote.report.as_td10()
    }

    /// Returns Intel's TCB status for the CPU, TDX module and quoting enclave, such as `UpToDate`.
    pub(crate) fn status(&self) -> String {
        self.quote.tcb.status.to_string()
    }

    /// Returns the IDs of the Intel security advisories that apply to the quote's TCB level.
    pub(crate) fn advisories(&self) -> &[String] {
        &self.quote.tcb.advisory_ids
    }

    /// Returns the date of the quote's TCB level, in the format of [`date_number`].
    pub(crate) fn status_date(&self) -> u64 {
        i64::try_from(self.quote.platform.tcb_date_tag).map_or(0, date_number)
    }

    /// Returns Intel's TCB evaluation data number, which identifies the round of security updates that determined the
    /// TCB status.
    pub(crate) fn evaluation_number(&self) -> u32 {
        self.quote.tcb.eval_data_number
    }

    /// Returns the CPU model identifier (FMSPC).
    pub(crate) fn model(&self) -> [u8; 6] {
        self.quote.platform.pck.fmspc
    }
}

/// The properties of a CPU that determine which collateral applies to it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Processor {
    /// The CPU model identifier (FMSPC).
    pub model: [u8; 6],
    /// The Intel CA that issued the CPU's certificate: `platform` or `processor`.
    pub authority: &'static str,
}

impl Processor {
    /// Reads the model and issuing CA from the PCK certificate in a quote, without verifying the quote.
    ///
    /// # Errors
    /// [`Check::TdxQuote`]
    pub fn of_quote(bytes: &[u8]) -> Result<Self> {
        let quote = parse(bytes)?;
        let reject =
            |why: String| Rejection::new(Check::TdxQuote, "a quote that includes the processor's certificate", why);
        let model = quote_fmspc_with::<Provider>(&quote).map_err(|why| reject(format!("{why:#}")))?;
        let authority = quote_ca_with::<Provider>(&quote).map_err(|why| reject(format!("{why:#}")))?;
        Ok(Self { model, authority: authority.as_id_str() })
    }
}

/// Parses a TDX guest's quote. Bytes beyond the declared length are ignored, because some machines return a fixed-size
/// buffer.
fn parse(bytes: &[u8]) -> Result<Quote> {
    let reject = |found: String| {
        let expected = "a version 4 or 5 TDX quote of at most 64 KiB, signed with ECDSA on P-256";
        Rejection::new(Check::TdxQuote, expected, found)
    };
    if bytes.len() > MAX_BYTES {
        return Err(reject(format!("{} bytes", bytes.len())));
    }
    let quote = Quote::parse(bytes).map_err(|why| reject(format!("{why:#}")))?;
    let header = &quote.header;
    let is_known = header.tee_type == TEE_TYPE_TDX
        && [4, 5].contains(&header.version)
        && header.attestation_key_type == ECDSA_P256
        && header.qe_vendor_id == dcap_qvl::INTEL_QE_VENDOR_ID
        && quote.report.as_td10().is_some();
    if is_known {
        Ok(quote)
    } else {
        let found = format!(
            "version {}, TEE type {:#x}, key type {}, quoting enclave vendor {}",
            header.version,
            header.tee_type,
            header.attestation_key_type,
            hex::encode(header.qe_vendor_id)
        );
        Err(reject(found))
    }
}

/// Returns whether `bytes` starts with a TDX quote header.
pub(crate) fn is_quote(bytes: &[u8]) -> bool {
    matches!(bytes, [4 | 5, 0, 2, 0, 0x81, 0, 0, 0, ..])
}
