//! Identifies which check a rejected quote failed. `dcap-qvl` only returns an error message, so this module verifies
//! the signed parts in turn until it finds the failure. It is purely diagnostic and can never accept a quote.

use crypto::{Certificate, Curve, Hash, PeerPublicKey, Scheme, certificates_from_pem, sha256_parts};
use dcap_qvl::quote::{AuthDataV3, Quote, TDAttributes};
use x509_parser::{prelude::FromDer, revocation_list::CertificateRevocationList};

use super::{Collateral, collateral::Dates};
use crate::{Check, Rejection, Trail, path_validation};

/// The TDX checks that run, in this order, once the quote and its collateral have been parsed.
pub(super) const CHECKS: [Check; 8] = [
    Check::TdxChain,
    Check::TdxTcbInfo,
    Check::TdxQeIdentity,
    Check::TdxRevocation,
    Check::TdxQuotingEnclave,
    Check::TdxSignature,
    Check::TdxAttributes,
    Check::TdxTcb,
];

/// Intel's ECDSA signature encoding: fixed-length r ‖ s.
const FIXED_ECDSA_SCHEME: Scheme = Scheme::EcdsaFixed(Curve::P256, Hash::Sha256);

/// Byte range of the bound data within the quoting enclave's report.
const QE_REPORT_DATA_RANGE: std::ops::Range<usize> = 320..352;

/// Mask of the debugging and profiling flags in a guest's attributes.
const UNDER_DEBUG: u8 = 0xff;

/// The parts of a rejected quote and its collateral that the diagnosis re-verifies.
struct QuoteDiagnosis<'a> {
    quote: &'a Quote,
    bytes: &'a [u8],
    collateral: &'a Collateral,
    signed: AuthDataV3,
    chain: Vec<Certificate>,
    root: Option<&'a Certificate>,
    time: i64,
}

/// Repeats the TDX checks on a quote that `dcap-qvl` rejected, and returns a rejection for the first check that fails.
/// `why` is the error message from `dcap-qvl`, which is reported for the last check (the TCB check).
pub(super) fn explain(
    quote: &Quote,
    bytes: &[u8],
    collateral: &Collateral,
    root: Option<&Certificate>,
    dates: &Dates,
    why: &str,
    trail: &mut Trail,
) -> Rejection {
    let parts = QuoteDiagnosis {
        quote,
        bytes,
        collateral,
        signed: quote.auth_data.clone().into_v3(),
        chain: collateral.chain(quote),
        root,
        time: dates.newest,
    };
    for check in CHECKS {
        let result = parts.examine(check).map_err(|(expected, found)| Rejection::new(check, expected, found));
        if let Err(rejection) = trail.record(check, result) {
            return rejection;
        }
        if check == Check::TdxAttributes {
            break;
        }
    }
    let expected =
        "a TCB level that Intel lists for this processor, TDX module and quoting enclave and has not revoked";
    Rejection::new(Check::TdxTcb, expected, why)
}

/// The reason why a TDX check failed: a description of what was expected, and of what was found instead.
type Mismatch = (&'static str, String);

impl QuoteDiagnosis<'_> {
    fn examine(&self, check: Check) -> Result<(), Mismatch> {
        let parts = self.collateral.parts();
        match check {
            Check::TdxChain => self
                .check_chain()
                .map_err(|found| ("a valid certificate chain from the processor to Intel's root", found)),
            Check::TdxTcbInfo => self
                .check_signed(&parts.tcb_info_issuer_chain, &parts.tcb_info, &parts.tcb_info_signature)
                .map_err(|found| ("TCB info signed by Intel", found)),
            Check::TdxQeIdentity => self
                .check_signed(&parts.qe_identity_issuer_chain, &parts.qe_identity, &parts.qe_identity_signature)
                .map_err(|found| ("a quoting enclave identity signed by Intel", found)),
            Check::TdxRevocation => {
                self.check_revocation().map_err(|found| ("certificates that Intel has not revoked", found))
            }
            Check::TdxQuotingEnclave => self.check_enclave().map_err(|found| {
                ("a report that is signed by the processor's key and binds the attestation key", found)
            }),
            Check::TdxSignature => {
                self.check_signature().map_err(|found| ("a signature by the attestation key", found))
            }
            Check::TdxAttributes => self.check_attributes().map_err(|found| {
                ("a guest that has SEPT_VE_DISABLE set and that the host cannot debug, profile or migrate", found)
            }),
            _ => Ok(()),
        }
    }

    fn check_chain(&self) -> Result<(), String> {
        let root = self.root.ok_or("no Intel root certificate")?;
        let [leaf, authority, ..] = self.chain.as_slice() else {
            return Err(format!("{} certificates in the processor's chain", self.chain.len()));
        };
        check_issued_by(leaf, authority)?;
        check_issued_by(authority, root)?;
        check_issued_by(root, root)?;
        [leaf, authority, root].into_iter().try_for_each(|certificate| self.check_validity(certificate))
    }

    fn check_validity(&self, certificate: &Certificate) -> Result<(), String> {
        if path_validation::is_valid_at(certificate, self.time) {
            Ok(())
        } else {
            Err(format!("{}, which was not valid when the collateral was issued", certificate.subject()))
        }
    }

    /// Checks the signature on a collateral object, and that the signer's certificate is valid and issued by Intel's
    /// root.
    fn check_signed(&self, chain: &str, object: &str, signature: &[u8]) -> Result<(), String> {
        let chain = certificates_from_pem(chain).map_err(|why| why.to_string())?;
        let signer = chain.first().ok_or("no signer certificate")?;
        let root = self.root.ok_or("no Intel root certificate")?;
        check_issued_by(signer, root)?;
        self.check_validity(signer)?;
        verify(signer, object.as_bytes(), signature)
    }

    fn check_revocation(&self) -> Result<(), String> {
        let [leaf, authority, ..] = self.chain.as_slice() else {
            return Err("no certificates".into());
        };
        let root = self.root.ok_or("no Intel root certificate")?;
        let parts = self.collateral.parts();
        let signers = [&parts.tcb_info_issuer_chain, &parts.qe_identity_issuer_chain];
        let signers = signers.map(|chain| certificates_from_pem(chain).unwrap_or_default().into_iter().next());
        let below_root: Vec<&Certificate> = [root, authority].into_iter().chain(signers.iter().flatten()).collect();
        check_crl(&parts.root_ca_crl, root, &below_root)?;
        check_crl(&parts.pck_crl, authority, &[leaf])
    }

    fn check_enclave(&self) -> Result<(), String> {
        let signed = &self.signed;
        let leaf = self.chain.first().ok_or("no processor certificate")?;
        verify(leaf, &signed.qe_report, &signed.qe_report_signature)?;
        let binds = sha256_parts(&[&signed.ecdsa_attestation_key, &signed.qe_auth_data.data]);
        if signed.qe_report.get(QE_REPORT_DATA_RANGE) == Some(&binds) {
            Ok(())
        } else {
            Err("a report that binds a different key".into())
        }
    }

    fn check_signature(&self) -> Result<(), String> {
        let (x, y) = self.signed.ecdsa_attestation_key.split_at(32);
        let key = PeerPublicKey::from_ec(Curve::P256, x, y).map_err(|why| why.to_string())?;
        let signed = self.bytes.get(..self.quote.signed_length()).unwrap_or_default();
        key.verify(FIXED_ECDSA_SCHEME, signed, &self.signed.ecdsa_signature).map_err(|why| why.to_string())
    }

    fn check_attributes(&self) -> Result<(), String> {
        let Some(report) = self.quote.report.as_td10() else {
            return Err("a different report type".into());
        };
        let shown = hex::encode(report.td_attributes);
        let attributes = TDAttributes::parse(report.td_attributes).map_err(|why| why.to_string())?;
        let served = self.quote.report.as_td15().is_some_and(|report| report.mr_service_td != [0; 48]);
        let odd = [
            (attributes.tud & UNDER_DEBUG != 0, "debugging or profiling"),
            (attributes.sec.migratable, "migration"),
            (attributes.sec.servtd_ext || served, "an attached service TD"),
            (!attributes.sec.sept_ve_disable, "no SEPT_VE_DISABLE"),
            (attributes.reserved != 0, "reserved attributes"),
        ];
        match odd.into_iter().find(|(is_odd, _)| *is_odd) {
            Some((_, name)) => Err(format!("{name} (attributes {shown})")),
            None => Ok(()),
        }
    }
}

fn check_issued_by(certificate: &Certificate, issuer: &Certificate) -> Result<(), String> {
    let found = |why: String| format!("{}: {why}", certificate.subject());
    certificate.verify_peer(issuer).map_err(|why| found(why.to_string()))
}

/// Verifies a fixed-length r ‖ s signature with the key in `signer`.
fn verify(signer: &Certificate, message: &[u8], signature: &[u8]) -> Result<(), String> {
    let key = signer.peer_public_key().map_err(|why| why.to_string())?;
    key.verify(FIXED_ECDSA_SCHEME, message, signature).map_err(|why| why.to_string())
}

/// Checks that a revocation list is signed by `issuer` and revokes none of `certificates`.
fn check_crl(der: &[u8], issuer: &Certificate, certificates: &[&Certificate]) -> Result<(), String> {
    let (_, list) = CertificateRevocationList::from_der(der).map_err(|why| why.to_string())?;
    let key = issuer.peer_public_key().map_err(|why| why.to_string())?;
    key.verify(Scheme::Ecdsa(Hash::Sha256), list.tbs_cert_list.as_ref(), &list.signature_value.data)
        .map_err(|_| format!("a revocation list that {} did not sign", issuer.subject()))?;
    for certificate in certificates {
        let parsed = path_validation::parse(certificate)?;
        let is_revoked = list.iter_revoked_certificates().any(|entry| entry.raw_serial() == parsed.raw_serial());
        if is_revoked {
            return Err(format!("{}, which has been revoked", certificate.subject()));
        }
    }
    Ok(())
}
