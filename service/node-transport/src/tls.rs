//! Mutual TLS 1.3 between nodes. Peers are identified by public key and validity dates are ignored, so connections
//! depend on neither certificate renewal nor a clock.

use std::sync::Arc;

use crypto::{Certificate, SigningKey};
use net::tls_verifier::{PeerVerifier, PresentedServer};
use rustls::{
    CertificateError, ClientConfig, Error, ServerConfig,
    client::Resumption,
    crypto::{CryptoProvider, aws_lc_rs},
    server::{NoServerSessionStorage, ParsedCertificate},
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::{Directory, SetupError};

/// ALPN protocol name (RFC 7301). It makes a connection fail if the network redirects it to a different interface of
/// the same node.
const ALPN_PROTOCOL: &[u8] = b"cgs-node";

/// This node's private key and certificate.
pub(crate) struct Credentials {
    provider: Arc<CryptoProvider>,
    certified: Arc<SingleCertAndKey>,
}

impl Credentials {
    pub(crate) fn new(key: &SigningKey, certificate: &Certificate) -> Result<Self, SetupError> {
        let der = key.to_pkcs8_der().map_err(SetupError::new)?;
        let der = PrivateKeyDer::try_from(der.as_slice()).map_err(SetupError::new)?;
        let key = aws_lc_rs::sign::any_ecdsa_type(&der).map_err(SetupError::new)?;
        let certified = CertifiedKey::new(vec![CertificateDer::from(certificate.der().to_vec())], key);
        certified.keys_match().map_err(SetupError::new)?;
        Ok(Self {
            provider: Arc::new(aws_lc_rs::default_provider()),
            certified: Arc::new(SingleCertAndKey::from(certified)),
        })
    }

    /// Returns a TLS client configuration that accepts only the given node as the server.
    pub(crate) fn client_config(&self, node: &str) -> Result<Arc<ClientConfig>, Error> {
        let node = node.to_owned();
        let accepts = move |server: &PresentedServer<'_>| require_accepted(node_id(server.certificate)? == node);
        let verifier = PeerVerifier::for_server_certs(&self.provider, accepts).tls13_only();
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(self.certified.clone());
        config.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// Returns a TLS server configuration that accepts only the nodes that `directory` admits.
    pub(crate) fn server_config(&self, directory: Arc<dyn Directory>) -> Result<Arc<ServerConfig>, Error> {
        let accepts = move |client: &CertificateDer<'_>| require_accepted(directory.admits(&node_id(client)?, client));
        let verifier = PeerVerifier::for_client_certs(&self.provider, accepts).tls13_only();
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(self.certified.clone());
        config.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.max_early_data_size = 0;
        Ok(Arc::new(config))
    }
}

/// Returns whether ALPN negotiated the node-to-node protocol. This must be checked explicitly, because the handshake
/// succeeds if the peer does not use ALPN.
pub(crate) fn speaks_protocol(alpn: Option<&[u8]>) -> bool {
    alpn == Some(ALPN_PROTOCOL)
}

/// Returns the node ID for a certificate, which is the SHA-256 hash of its public key.
pub(crate) fn node_id(certificate: &CertificateDer<'_>) -> Result<String, Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    Ok(crypto::sha256_hex(parsed.subject_public_key_info()))
}

/// If `is_accepted` is false, returns the error that rejects the peer with an `access_denied` alert.
fn require_accepted(is_accepted: bool) -> Result<(), Error> {
    if is_accepted { Ok(()) } else { Err(CertificateError::ApplicationVerificationFailure.into()) }
}
