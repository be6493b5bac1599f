//! TLS configuration for connecting to a service: server verification by service certificate or attested key, client
//! authentication, and readable errors.

use std::{
    error::Error,
    sync::{Arc, LazyLock},
    time::Duration,
};

use crypto::{Certificate, Curve};
use net::tls_verifier::{PeerVerifier, PresentedServer};
use reqwest::{RequestBuilder, Response};
use rustls::{
    CertificateError, ClientConfig, OtherError, RootCertStore, SignatureAlgorithm, SignatureScheme,
    client::{ResolvesClientCert, WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer},
    sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey},
};
use signer::{ExternalKey, SignerError};
use tokio::{
    runtime::{Builder, Handle, Runtime, RuntimeFlavor},
    task::{JoinSet, block_in_place},
};

use crate::{ClientError, Identity, Result, identity::IdentityKey, node_attestation::AttestedKeys};

/// Timeout for signing a TLS handshake with an external key, such as a key in a vault. It is shorter than the ten
/// seconds after which a node abandons the handshake, so that the caller sees the vault's error rather than a closed
/// connection.
const SIGNATURE_TIMEOUT: Duration = Duration::from_secs(8);

/// Creates a TLS 1.2 and 1.3 client configuration that trusts only certificates issued by `service`. If `proven` is
/// set, the server's key must also be attested.
///
/// # Errors
/// [`ClientError::Crypto`] for a certificate or key that TLS does not support.
pub(crate) fn config(
    service: &Certificate,
    identity: Option<&Identity>,
    proven: Option<Arc<AttestedKeys>>,
) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(service.der().to_vec())).map_err(config_error)?;
    let provider = Arc::new(aws_lc_rs::default_provider());
    let webpki = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
    let webpki = webpki.map_err(|why| ClientError::Crypto(crypto::CryptoError::Certificate(why.to_string())))?;
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(config_error)?;
    // Check during the handshake that the server's key is attested, so that an unattested server receives neither the
    // client certificate nor any request.
    let accepts = move |server: &PresentedServer<'_>| {
        // Intermediates are ignored. Receipts endorse the service's previous keys, which must not stand in for it here.
        webpki.verify_server_cert(server.certificate, &[], server.name, server.ocsp_response, server.now)?;
        proven.as_ref().map_or(Ok(()), |proven| check_attested(proven, server.certificate))
    };
    let builder = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PeerVerifier::for_server_certs(&provider, accepts)));
    let mut config = match identity {
        Some(identity) => match identity.key() {
            IdentityKey::Local(key) => {
                let chain = vec![CertificateDer::from(identity.certificate().der().to_vec())];
                let key = PrivateKeyDer::Pkcs8(key.to_pkcs8_der()?.to_vec().into());
                builder.with_client_auth_cert(chain, key).map_err(config_error)?
            }
            IdentityKey::External(key) => builder.with_client_cert_resolver(resolver(identity.certificate(), key)),
        },
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// Checks that the certificate is for a key that a node has attested.
fn check_attested(proven: &AttestedKeys, certificate: &CertificateDer<'_>) -> Result<(), rustls::Error> {
    if proven.contains(certificate) { Ok(()) } else { Err(CertificateError::ApplicationVerificationFailure.into()) }
}

/// Creates a client configuration for a service whose certificate is not known yet. Any certificate is accepted or, if
/// `proven` is set, any certificate for an attested key. TLS does not authenticate anything received over such a
/// connection.
///
/// # Errors
/// See [`config`].
pub(crate) fn unknown_service_config(proven: Option<Arc<AttestedKeys>>) -> Result<ClientConfig> {
    anonymous_config(move |server| match &proven {
        Some(proven) => check_attested(proven, server.certificate),
        None => Ok(()),
    })
}

/// Creates a client configuration that accepts any node certificate issued by `service`, ignoring its validity period
/// and host names.
///
/// # Errors
/// See [`config`].
pub(crate) fn any_node_config(service: &Certificate) -> Result<ClientConfig> {
    let service = service.clone();
    anonymous_config(move |server| {
        Certificate::from_der(server.certificate)
            .and_then(|node| node.verify_issued_by(&service))
            .map_err(|_| CertificateError::UnknownIssuer.into())
    })
}

/// Creates a client configuration with no client certificate, using `accepts` to verify the server.
fn anonymous_config(
    accepts: impl Fn(&PresentedServer<'_>) -> Result<(), rustls::Error> + Send + Sync + 'static,
) -> Result<ClientConfig> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(config_error)?;
    let mut config = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PeerVerifier::for_server_certs(&provider, accepts)))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

#[expect(clippy::needless_pass_by_value, reason = "the shape that map_err wants")]
fn config_error(why: rustls::Error) -> ClientError {
    ClientError::Crypto(crypto::CryptoError::Certificate(why.to_string()))
}

/// Converts an HTTP client error into a [`ClientError`] with a readable explanation.
pub(crate) fn to_client_error(url: &str, error: &reqwest::Error) -> ClientError {
    let url = url.to_owned();
    match find_tls_error(error) {
        Some(rustls::Error::InvalidCertificate(why)) => explain_certificate(url, why),
        Some(rustls::Error::Other(why)) if let Some(why) = why.0.downcast_ref::<SignerError>() => why.clone().into(),
        Some(rustls::Error::InvalidMessage(_)) => {
            let why = "this port does not use TLS. It may be the node's metrics port or its node-to-node port".into();
            ClientError::Unreachable { url, why }
        }
        Some(why) => ClientError::Unreachable { url, why: format!("TLS: {why}") },
        None => {
            let cause = net::http::root_cause(error);
            // Strip the documentation link that rustls appends to its message.
            let why = cause.split(": https://").next().unwrap_or_default().to_owned();
            ClientError::Unreachable { url, why }
        }
    }
}

fn explain_certificate(url: String, error: &CertificateError) -> ClientError {
    let unusable = |why: String| ClientError::TlsCertificate { url: url.clone(), why };
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => unusable(
            "the certificate has expired. Check this machine's clock, or ask the operator to renew the certificate \
             (set_node_certificate_validity)."
                .into(),
        ),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            unusable("the certificate is not valid yet. Check the clocks on this machine and on the node.".into())
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => unusable(
            "the certificate is for a different host name. Use an address listed under \
             node_certificate.subject_alt_names in the node's configuration."
                .into(),
        ),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            let why = "its TLS certificate was not issued by the profile's service certificate".into();
            ClientError::ServiceChanged { url, why }
        }
        CertificateError::ApplicationVerificationFailure => {
            ClientError::NotProven { url, why: "the node that responded is not the node that attested".into() }
        }
        other => unusable(other.to_string()),
    }
}

/// Finds the rustls error in an error's source chain. `io::Error` does not return its inner error from `source`, so it
/// is unwrapped explicitly.
fn find_tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    let mut next: Option<&'a (dyn Error + 'static)> = Some(error);
    for _ in 0..16 {
        let current = next?;
        if let Some(found) = current.downcast_ref::<rustls::Error>() {
            return Some(found);
        }
        let inner = current.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        next = inner.map(|inner| inner as &(dyn Error + 'static)).or_else(|| current.source());
    }
    None
}

// Client authentication with a key in a hardware token or vault.

/// A dedicated runtime for connections that authenticate with a hardware token or vault key. `None` if the runtime
/// could not be started.
static EXTERNAL_KEY_RUNTIME: LazyLock<Option<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).thread_name("cgs-tls").enable_all().build().ok());

/// Sends a request on a dedicated runtime, because rustls signs synchronously during the handshake. This keeps the
/// caller's runtime responsive, even if it is single-threaded.
///
/// Returns `None` if the request task panicked.
pub(crate) async fn send_with_external_key(request: RequestBuilder) -> Option<reqwest::Result<Response>> {
    let Some(runtime) = &*EXTERNAL_KEY_RUNTIME else {
        return Some(request.send().await);
    };
    // Dropping the `JoinSet` cancels the request.
    let mut task = JoinSet::new();
    task.spawn_on(async move { request.send().await }, runtime.handle());
    task.join_next().await?.ok()
}

/// Creates a rustls client certificate resolver that signs with an external key.
fn resolver(certificate: &Certificate, key: &Arc<dyn ExternalKey>) -> Arc<dyn ResolvesClientCert> {
    let chain = vec![CertificateDer::from(certificate.der().to_vec())];
    Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, Arc::new(ClientKey(key.clone())))))
}

#[derive(Debug, Clone)]
struct ClientKey(Arc<dyn ExternalKey>);

impl SigningKey for ClientKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(SubjectPublicKeyInfoDer::from(self.0.public().spki_der()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for ClientKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let sign = || self.0.sign_within(message, SIGNATURE_TIMEOUT);
        // Use `block_in_place` where possible, so that the runtime's other connections keep running while the key
        // signs.
        let can_yield = Handle::try_current().is_ok_and(|on| on.runtime_flavor() == RuntimeFlavor::MultiThread);
        let signature = if can_yield { block_in_place(sign) } else { sign() };
        let signature = signature.map_err(|why| OtherError(Arc::new(why)))?;
        let der = self.0.public().curve().signature_to_der(&signature);
        der.ok_or_else(|| rustls::Error::General("the client key produced a signature of the wrong length".into()))
    }

    fn scheme(&self) -> SignatureScheme {
        match self.0.public().curve() {
            Curve::P256 => SignatureScheme::ECDSA_NISTP256_SHA256,
            Curve::P384 => SignatureScheme::ECDSA_NISTP384_SHA384,
            Curve::P521 => SignatureScheme::ECDSA_NISTP521_SHA512,
        }
    }
}
