//! Verifies a TLS peer: that it holds the private key for its certificate, and that the caller accepts the certificate.
//!
//! Connections in this project trust a service certificate, a node key or attested keys, and never the system's root
//! certificates. Each caller supplies a function that decides which certificates to accept. [`PeerVerifier`] calls that
//! function and verifies the handshake signature, which works the same way for every caller.

use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

/// The certificates that a server presents in a TLS handshake, with the context needed to verify them.
#[derive(Debug, Clone, Copy)]
pub struct PresentedServer<'a> {
    /// The server's end-entity certificate.
    pub certificate: &'a CertificateDer<'a>,
    /// The intermediate certificates between the server's certificate and its root.
    pub intermediates: &'a [CertificateDer<'a>],
    /// The server name that the client connected to.
    pub name: &'a ServerName<'a>,
    /// Stapled OCSP response (RFC 6066 section 8). Empty if the server sent none.
    pub ocsp_response: &'a [u8],
    /// Time of the handshake.
    pub now: UnixTime,
}

/// A rustls verifier for servers or clients. The callback `C` either accepts the peer's certificate or returns the
/// error that aborts the handshake.
#[derive(derive_more::Debug)]
#[debug("PeerVerifier")]
pub struct PeerVerifier<C> {
    accepts: C,
    algorithms: WebPkiSupportedAlgorithms,
    is_optional: bool,
    allows_tls12: bool,
}

impl<C> PeerVerifier<C>
where
    C: Fn(&PresentedServer<'_>) -> Result<(), Error> + Send + Sync,
{
    /// Creates a verifier with which a client checks server certificates.
    pub fn for_server_certs(provider: &CryptoProvider, accepts: C) -> Self {
        Self::new(provider, accepts)
    }
}

impl<C> PeerVerifier<C>
where
    C: Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync,
{
    /// Creates a verifier with which a server checks client certificates. Every client must present a certificate,
    /// unless the verifier is made [optional](Self::optional).
    pub fn for_client_certs(provider: &CryptoProvider, accepts: C) -> Self {
        Self::new(provider, accepts)
    }

    /// Also accepts clients that present no certificate.
    #[must_use]
    pub fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }
}

impl<C> PeerVerifier<C> {
    fn new(provider: &CryptoProvider, accepts: C) -> Self {
        Self { accepts, algorithms: provider.signature_verification_algorithms, is_optional: false, allows_tls12: true }
    }

    /// Rejects TLS 1.2 handshakes, even if the TLS configuration allows them by mistake.
    #[must_use]
    pub fn tls13_only(self) -> Self {
        Self { allows_tls12: false, ..self }
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !self.allows_tls12 {
            return Err(Error::General("this connection requires TLS 1.3".into()));
        }
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }
}

impl<C> ServerCertVerifier for PeerVerifier<C>
where
    C: Fn(&PresentedServer<'_>) -> Result<(), Error> + Send + Sync,
{
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.accepts)(&PresentedServer { certificate, intermediates, name, ocsp_response, now })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl<C> ClientCertVerifier for PeerVerifier<C>
where
    C: Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync,
{
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    /// Sends no issuer hints, so that clients present whichever certificate they have.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        (self.accepts)(certificate)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crypto::{Certificate, Curve, SigningKey, issue};
    use rustls::{
        CertificateError, ClientConfig, ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion,
        crypto::aws_lc_rs,
        sign::{CertifiedKey, SingleCertAndKey},
        version::{TLS12, TLS13},
    };
    use rustls_pki_types::PrivateKeyDer;

    use super::*;

    /// A test peer's private key and the certificate that it presents.
    struct TestIdentity {
        key: SigningKey,
        certificate: Certificate,
    }

    impl TestIdentity {
        fn new(name: &str) -> Self {
            let key = SigningKey::generate(Curve::P384).unwrap();
            let validity = issue::Validity { from: 1_700_000_000, days: 1 };
            let certificate = issue::self_signed(&key, name, &[], validity).unwrap();
            Self { key, certificate }
        }

        fn certified(&self) -> Arc<SingleCertAndKey> {
            let key = PrivateKeyDer::Pkcs8(self.key.to_pkcs8_der().unwrap().to_vec().into());
            let key = aws_lc_rs::sign::any_ecdsa_type(&key).unwrap();
            let chain = vec![CertificateDer::from(self.certificate.der().to_vec())];
            Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)))
        }
    }

    /// Returns a callback that accepts only the `expected` certificate.
    fn pinned(expected: &Certificate) -> impl Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync + 'static {
        let expected = expected.der().to_vec();
        move |certificate| match **certificate == *expected {
            true => Ok(()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }

    /// Returns a verifier that accepts only servers with the `expected` certificate.
    fn pinned_server_verifier(expected: &Certificate) -> impl ServerCertVerifier + 'static {
        let accepts = pinned(expected);
        PeerVerifier::for_server_certs(&aws_lc_rs::default_provider(), move |server: &PresentedServer<'_>| {
            accepts(server.certificate)
        })
    }

    /// Returns a verifier that accepts only clients with the `expected` certificate.
    fn pinned_client_verifier(
        expected: &Certificate,
    ) -> PeerVerifier<impl Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync + 'static> {
        PeerVerifier::for_client_certs(&aws_lc_rs::default_provider(), pinned(expected))
    }

    /// Performs an in-memory handshake and returns the first error. `client` and `server` each pair an identity with
    /// the verifier that the other side uses to check it.
    fn handshake(
        version: &'static SupportedProtocolVersion,
        client: (Option<&TestIdentity>, impl ClientCertVerifier + 'static),
        server: (&TestIdentity, impl ServerCertVerifier + 'static),
    ) -> Result<(), Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[version])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(server.1));
        let config = match client.0 {
            Some(client) => builder.with_client_cert_resolver(client.certified()),
            None => builder.with_no_client_auth(),
        };
        let name = ServerName::try_from("service").unwrap();
        let mut client_side = ClientConnection::new(Arc::new(config), name)?;
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])?
            .with_client_cert_verifier(Arc::new(client.1))
            .with_cert_resolver(server.0.certified());
        let mut server_side = ServerConnection::new(Arc::new(config))?;
        for _ in 0..4 {
            let mut sent = Vec::new();
            client_side.write_tls(&mut sent).unwrap();
            server_side.read_tls(&mut sent.as_slice()).unwrap();
            server_side.process_new_packets()?;
            let mut answered = Vec::new();
            server_side.write_tls(&mut answered).unwrap();
            client_side.read_tls(&mut answered.as_slice()).unwrap();
            client_side.process_new_packets()?;
        }
        assert!(!client_side.is_handshaking() && !server_side.is_handshaking());
        Ok(())
    }

    #[test]
    fn both_sides_need_accepted_certificate_and_matching_key() {
        let client = TestIdentity::new("CN=client");
        let server = TestIdentity::new("CN=server");
        let other = TestIdentity::new("CN=other");
        // An impostor presents the owner's certificate without holding its private key.
        let impostor_of = |owner: &TestIdentity| TestIdentity {
            key: SigningKey::generate(Curve::P384).unwrap(),
            certificate: owner.certificate.clone(),
        };
        let refused = Err(CertificateError::ApplicationVerificationFailure.into());
        let unproven = Err(CertificateError::BadSignature.into());
        for version in [&TLS12, &TLS13] {
            let run = |shown_client: &TestIdentity, shown_server: &TestIdentity| {
                handshake(
                    version,
                    (Some(shown_client), pinned_client_verifier(&client.certificate)),
                    (shown_server, pinned_server_verifier(&server.certificate)),
                )
            };
            assert_eq!(run(&client, &server), Ok(()), "{version:?}");
            assert_eq!(run(&other, &server), refused, "{version:?}");
            assert_eq!(run(&client, &other), refused, "{version:?}");
            assert_eq!(run(&impostor_of(&client), &server), unproven, "{version:?}");
            assert_eq!(run(&client, &impostor_of(&server)), unproven, "{version:?}");
        }
    }

    #[test]
    fn client_certificate_is_required_unless_optional() {
        let server = TestIdentity::new("CN=server");
        let known = &server.certificate;
        let shown = || (&server, pinned_server_verifier(known));
        assert_eq!(handshake(&TLS13, (None, pinned_client_verifier(known).optional()), shown()), Ok(()));
        assert_eq!(
            handshake(&TLS13, (None, pinned_client_verifier(known)), shown()),
            Err(Error::NoCertificatesPresented)
        );
    }

    #[test]
    fn tls13_only_rejects_tls12() {
        let party = TestIdentity::new("CN=both");
        let known = &party.certificate;
        let run = |version| {
            let clients = pinned_client_verifier(known).tls13_only();
            handshake(version, (Some(&party), clients), (&party, pinned_server_verifier(known)))
        };
        assert_eq!(run(&TLS13), Ok(()));
        assert!(matches!(run(&TLS12), Err(Error::General(_))));
    }
}
