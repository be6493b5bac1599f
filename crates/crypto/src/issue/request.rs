//! Certificate signing requests (RFC 2986).

use rcgen::{CertificateParams, CertificateSigningRequestParams, DistinguishedName, SanType};
use x509_parser::{certification_request::X509CertificationRequest, prelude::FromDer};

use super::{Validity, certificate_error, distinguished_name, endorse, is_named, key_pair, subject_alt_names};
use crate::{Certificate, CryptoError, PublicKey, Result, SigningKey, pem_file};

const REQUEST_TAG: &str = "CERTIFICATE REQUEST";

/// Issues a certificate for the key, subject and alternative names in a PEM certificate signing request (RFC 2986).
/// Other requested extensions are ignored.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] if the request cannot be parsed, is not signed with its own key (P-256 or
/// P-384) or contains unknown extensions, or if `service_certificate` does not match the `service` key.
pub fn endorse_request(
    request: &str,
    validity: Validity,
    service: &SigningKey,
    service_certificate: &Certificate,
) -> Result<Certificate> {
    let SigningRequest { key, name, names } = SigningRequest::from_pem(request)?;
    endorse(&key, name, names, validity, service, service_certificate)
}

/// Verifies a PEM certificate signing request and returns its public key.
///
/// # Errors
/// Returns [`CryptoError::Certificate`] for an invalid request, as [`endorse_request`] does.
pub fn requested_key(request: &str) -> Result<PublicKey> {
    SigningRequest::from_pem(request).map(|request| request.key)
}

/// Returns whether a certificate has the subject and the alternative names in a PEM certificate signing request.
#[must_use]
pub fn fulfils_request(certificate: &Certificate, request: &str) -> bool {
    SigningRequest::from_pem(request).is_ok_and(|request| is_named(certificate, &request.name, &request.names))
}

/// Creates a PEM certificate signing request (RFC 2986) for a node key.
///
/// # Errors
/// Fails in the same cases as [`service_certificate`](super::service_certificate).
pub fn signing_request(key: &SigningKey, common_name: &str, names: &[String]) -> Result<String> {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished_name(common_name);
    params.subject_alt_names = subject_alt_names(names)?;
    params
        .serialize_request(&key_pair(key)?)
        .and_then(|request| request.pem())
        .map_err(certificate_error)
        .map(normalise_line_endings)
}

/// The supported fields of a certificate signing request (RFC 2986). The request's signature proves possession of the
/// private key.
struct SigningRequest {
    key: PublicKey,
    name: DistinguishedName,
    names: Vec<SanType>,
}

impl SigningRequest {
    /// Parses a request and verifies its signature.
    fn from_pem(text: &str) -> Result<Self> {
        let block = pem_file::parse_first(text).map_err(request_error)?;
        if block.tag() != REQUEST_TAG {
            return Err(request_error(format!("expected a {REQUEST_TAG:?} PEM block, but found {:?}", block.tag())));
        }
        let key = key_in_request(block.contents())?;
        // `from_der` also verifies the request's signature.
        let asked = CertificateSigningRequestParams::from_der(&block.contents().into()).map_err(request_error)?;
        Ok(Self { key, name: asked.params.distinguished_name, names: asked.params.subject_alt_names })
    }
}

/// Reads the public key directly from the request, so that its curve is not inferred from the signature algorithm.
fn key_in_request(der: &[u8]) -> Result<PublicKey> {
    let (rest, request) = X509CertificationRequest::from_der(der).map_err(request_error)?;
    if !rest.is_empty() {
        return Err(request_error("trailing bytes after the request"));
    }
    PublicKey::from_spki_der(request.certification_request_info.subject_pki.raw)
}

#[expect(clippy::needless_pass_by_value, reason = "signature required by map_err")]
fn request_error(why: impl ToString) -> CryptoError {
    CryptoError::Certificate(format!("certificate signing request: {}", why.to_string()))
}

#[expect(clippy::needless_pass_by_value, reason = "signature required by map")]
fn normalise_line_endings(text: String) -> String {
    text.replace("\r\n", "\n")
}
