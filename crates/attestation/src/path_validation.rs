//! Certification path validation (RFC 5280 section 6.1), without checking validity periods (D30) or revocation.

mod names;
mod policies;

use crypto::{Certificate, cose::Sign1};
use x509_parser::{certificate::X509Certificate, prelude::FromDer, x509::X509Version};

/// A description of why a certificate is invalid.
type Reason = String;

/// OIDs of the critical extensions that this module or [`crate::did`] processes: basic constraints, key usage, extended
/// key usage, subject alternative name, name constraints, certificate policies, policy mappings, policy constraints and
/// inhibitAnyPolicy.
const SUPPORTED_CRITICAL_EXTENSIONS: [&str; 9] = [
    "2.5.29.19",
    "2.5.29.15",
    "2.5.29.37",
    "2.5.29.17",
    "2.5.29.30",
    "2.5.29.32",
    "2.5.29.33",
    "2.5.29.36",
    "2.5.29.54",
];

/// Maximum number of extensions in a certificate. Real certificates have ten.
const MAX_EXTENSIONS: usize = 32;

/// Maximum number of certificates in a chain.
const MAX_CERTIFICATES: usize = 8;

/// Validates and returns a signed message's certificate chain (RFC 9360), signer first.
pub(crate) fn validated_chain(message: &Sign1) -> Result<Vec<Certificate>, Reason> {
    let chain = linked_chain(message)?;
    check_constraints(&chain)?;
    Ok(chain)
}

/// Like [`validated_chain`], but does not check name or policy constraints.
pub(crate) fn linked_chain(message: &Sign1) -> Result<Vec<Certificate>, Reason> {
    let chain = message.x5chain().ok_or("no x5chain")?;
    if !(2..=MAX_CERTIFICATES).contains(&chain.len()) {
        return Err(format!("{} certificates (the supported range is 2 to {MAX_CERTIFICATES})", chain.len()));
    }
    let chain: Vec<Certificate> =
        chain.into_iter().map(Certificate::from_der).collect::<crypto::Result<_>>().map_err(|why| why.to_string())?;
    check_chain(&chain)?;
    Ok(chain)
}

/// Validates a chain. An error identifies the invalid certificate.
fn check_chain(chain: &[Certificate]) -> Result<(), Reason> {
    check_links(&chain.iter().collect::<Vec<_>>())?;
    let (Some(signer), Some(last)) = (chain.first(), chain.last()) else {
        return Ok(());
    };
    check_signer(signer).map_err(|why| format!("{}: {why}", signer.subject()))?;
    // The chain can end with a trusted intermediate, but if it ends with a root, the root must be correctly
    // self-signed.
    if is_self_issued(last) {
        check_issued(last, last, chain.len() - 2)?;
    }
    Ok(())
}

/// Checks that `issuer` is allowed to issue `certificate`, given `between` intermediate CAs below the issuer. The
/// signature is not verified.
pub(crate) fn check_allowed(certificate: &Certificate, issuer: &Certificate, between: usize) -> Result<(), Reason> {
    let certificate = parse(certificate)?;
    let issuer = parse(issuer)?;
    check_extensions(&certificate)?;
    if certificate.issuer().as_raw() != issuer.subject().as_raw() {
        return Err(format!("the certificate was issued by {}, not by {}", certificate.issuer(), issuer.subject()));
    }
    check_authority(&issuer, between)
}

/// Validates a path from a signer up to a CA, in which each certificate must be issued by the next. An error identifies
/// the offending certificate.
pub(crate) fn check_path<'a>(path: impl IntoIterator<Item = &'a Certificate>) -> Result<(), Reason> {
    let path: Vec<&Certificate> = path.into_iter().collect();
    check_links(&path)?;
    check_constraints(path)
}

fn check_links(path: &[&Certificate]) -> Result<(), Reason> {
    for (between, pair) in path.windows(2).enumerate() {
        let [certificate, issuer] = pair else { continue };
        check_issued(certificate, issuer, between)?;
    }
    Ok(())
}

/// Checks the name and policy constraints that each CA in a path imposes on the certificates below it. An error
/// identifies the offending certificate.
pub(crate) fn check_constraints<'a>(path: impl IntoIterator<Item = &'a Certificate>) -> Result<(), Reason> {
    let path: Vec<X509Certificate<'_>> = path.into_iter().map(parse).collect::<Result<_, _>>()?;
    names::check(&path)?;
    policies::check(&path)
}

/// Checks that `issuer` signed `certificate` and was allowed to issue it (see [`check_allowed`]).
pub(crate) fn check_issued(certificate: &Certificate, issuer: &Certificate, between: usize) -> Result<(), Reason> {
    let named = |why: String| format!("{}: {why}", certificate.subject());
    check_allowed(certificate, issuer, between).map_err(named)?;
    certificate.verify_peer(issuer).map_err(|why| named(why.to_string()))
}

/// Returns whether a certificate is valid at the given Unix time, in seconds.
pub(crate) fn is_valid_at(certificate: &Certificate, time: i64) -> bool {
    (certificate.not_before()..=certificate.not_after()).contains(&time)
}

/// Checks that a certificate's key usage allows digital signatures.
pub(crate) fn check_signer(certificate: &Certificate) -> Result<(), Reason> {
    let certificate = parse(certificate)?;
    check_extensions(&certificate)?;
    match certificate.key_usage().map_err(|why| why.to_string())? {
        Some(usage) if !usage.value.digital_signature() => {
            Err("the certificate's key usage does not allow signatures".into())
        }
        _ => Ok(()),
    }
}

pub(crate) fn is_authority(certificate: &Certificate) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.is_ca())
}

pub(crate) fn is_self_issued(certificate: &Certificate) -> bool {
    parse(certificate).is_ok_and(|parsed| parsed.issuer().as_raw() == parsed.subject().as_raw())
}

/// Parses a certificate. [`Certificate`] has already run the same parser, so there are no trailing bytes.
pub(crate) fn parse(certificate: &Certificate) -> Result<X509Certificate<'_>, Reason> {
    X509Certificate::from_der(certificate.der()).map(|(_, parsed)| parsed).map_err(|why| why.to_string())
}

fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Reason> {
    if certificate.version() != X509Version::V3 {
        return Err("the certificate is not X.509 version 3".into());
    }
    if certificate.extensions().len() > MAX_EXTENSIONS {
        return Err(format!("the certificate has more than {MAX_EXTENSIONS} extensions"));
    }
    let mut seen: Vec<String> = Vec::new();
    for extension in certificate.extensions() {
        let oid = extension.oid.to_id_string();
        if extension.critical && !SUPPORTED_CRITICAL_EXTENSIONS.contains(&oid.as_str()) {
            return Err(format!("the critical extension {oid} is not supported"));
        }
        if extension.critical && extension.parsed_extension().error().is_some() {
            return Err(format!("the critical extension {oid} is malformed"));
        }
        if seen.contains(&oid) {
            return Err(format!("the extension {oid} appears twice"));
        }
        seen.push(oid);
    }
    Ok(())
}

fn check_authority(issuer: &X509Certificate<'_>, between: usize) -> Result<(), Reason> {
    check_extensions(issuer).map_err(|why| format!("in the issuer's certificate ({}): {why}", issuer.subject()))?;
    let constraints = issuer.basic_constraints().map_err(|why| why.to_string())?;
    let constraints = constraints.filter(|found| found.value.ca).ok_or("the issuer is not a CA")?;
    if constraints.value.path_len_constraint.is_some_and(|most| between > most as usize) {
        return Err("the chain exceeds the issuer's path length constraint".into());
    }
    match issuer.key_usage().map_err(|why| why.to_string())? {
        Some(usage) if !usage.value.key_cert_sign() => {
            Err("the issuer's key usage does not allow certificate signing".into())
        }
        _ => Ok(()),
    }
}
