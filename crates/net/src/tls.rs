//! TLS configurations for servers that are identified by a root certificate and a name.

use std::sync::Arc;

use crypto::Certificate;
use rustls::{ClientConfig, ConfigBuilder, Error, RootCertStore, WantsVerifier, crypto::aws_lc_rs};
use rustls_pki_types::CertificateDer;
use rustls_platform_verifier::Verifier;

/// Returns a configuration that trusts the operating system's root certificates, and also `extra_roots`.
///
/// # Errors
/// Fails if there is no usable root certificate, or if an extra root is invalid.
pub fn trusting_system(extra_roots: &[Certificate]) -> Result<ClientConfig, Error> {
    let builder = builder()?;
    let roots = extra_roots.iter().map(|root| CertificateDer::from(root.der().to_vec()));
    let verifier = Verifier::new_with_extra_roots(roots, builder.crypto_provider().clone())?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

/// Returns a configuration that trusts only `roots`.
///
/// # Errors
/// Fails if the cryptography provider supports no safe TLS version.
pub fn trusting_only(roots: RootCertStore) -> Result<ClientConfig, Error> {
    Ok(builder()?.with_root_certificates(roots).with_no_client_auth())
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, Error> {
    ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider())).with_safe_default_protocol_versions()
}
