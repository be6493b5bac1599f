//! Mutual TLS 1.3 between nodes. Keys are compared, and dates are ignored: connections need neither a renewal of
//! certificates nor a clock.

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

/// Protocol name for ALPN (RFC 7301). A connection that the network diverts to another interface of the same node fails.
const PROTOCOL: &[u8] = b"cgs-node";

/// The key of this node with its certificate.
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

    /// Returns the configuration for connections to one node.
    pub(crate) fn client(&self, node: &str) -> Result<Arc<ClientConfig>, Error> {
        let node = node.to_owned();
        let accepts = move |server: &PresentedServer<'_>| check(node_id(server.certificate)? == node);
        let verifier = PeerVerifier::of_servers(&self.provider, accepts).tls13_only();
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(self.certified.clone());
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }

    /// Returns the configuration for connections from the nodes that the directory admits.
    pub(crate) fn server(&self, directory: Arc<dyn Directory>) -> Result<Arc<ServerConfig>, Error> {
        let accepts = move |client: &CertificateDer<'_>| check(directory.admits(&node_id(client)?, client));
        let verifier = PeerVerifier::of_clients(&self.provider, accepts).tls13_only();
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(self.certified.clone());
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.max_early_data_size = 0;
        Ok(Arc::new(config))
    }
}

/// Returns whether the two sides have agreed on the protocol. A side without ALPN does not fail by itself.
pub(crate) fn speaks_protocol(alpn: Option<&[u8]>) -> bool {
    alpn == Some(PROTOCOL)
}

/// Returns the node id of a certificate: SHA-256 of its public key.
pub(crate) fn node_id(certificate: &CertificateDer<'_>) -> Result<String, Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    Ok(hex::encode(crypto::sha256(&parsed.subject_public_key_info())))
}

/// Refuses a node with the alert `access_denied` unless it is accepted.
fn check(is_accepted: bool) -> Result<(), Error> {
    if is_accepted {
        Ok(())
    } else {
        Err(CertificateError::ApplicationVerificationFailure.into())
    }
}
