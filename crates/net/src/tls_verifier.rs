//! Verifies the other side of a TLS connection: that it has the key of its certificate, and that the caller accepts this
//! certificate.
//!
//! The connections of this project trust the certificate of a service, the key of a node, or attested keys, and never the
//! roots of the system. Each states in a function which certificates it accepts. [`PeerVerifier`] calls this function,
//! and verifies the signature of the handshake, which is the same for all of them.

use std::fmt;

use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

/// Certificates and name of a server in a handshake.
#[derive(Debug, Clone, Copy)]
pub struct PresentedServer<'a> {
    /// Certificate of the server.
    pub certificate: &'a CertificateDer<'a>,
    /// Certificates between that of the server and its root.
    pub intermediates: &'a [CertificateDer<'a>],
    /// Name by which the client has called the server.
    pub name: &'a ServerName<'a>,
    /// Stapled response about revocation (RFC 6066 section 8); empty if there is none.
    pub ocsp_response: &'a [u8],
    /// Time of the handshake.
    pub now: UnixTime,
}

/// Verifier of servers or of clients, whose certificates `C` accepts or refuses with the error of the handshake.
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
    /// Creates a verifier of servers, for clients.
    pub fn of_servers(provider: &CryptoProvider, accepts: C) -> Self {
        Self::new(provider, accepts)
    }
}

impl<C> PeerVerifier<C>
where
    C: Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync,
{
    /// Creates a verifier of clients, for servers. Each client must present a certificate, unless it is
    /// [optional](Self::optional).
    pub fn of_clients(provider: &CryptoProvider, accepts: C) -> Self {
        Self::new(provider, accepts)
    }

    /// Also serves clients without a certificate.
    #[must_use]
    pub fn optional(self) -> Self {
        Self {
            is_optional: true,
            ..self
        }
    }
}

impl<C> PeerVerifier<C> {
    fn new(provider: &CryptoProvider, accepts: C) -> Self {
        Self {
            accepts,
            algorithms: provider.signature_verification_algorithms,
            is_optional: false,
            allows_tls12: true,
        }
    }

    /// Refuses handshakes of TLS 1.2, also if the configuration allows them by mistake.
    #[must_use]
    pub fn tls13_only(self) -> Self {
        Self {
            allows_tls12: false,
            ..self
        }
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

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }
}

impl<C> fmt::Debug for PeerVerifier<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerVerifier")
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
        (self.accepts)(&PresentedServer {
            certificate,
            intermediates,
            name,
            ocsp_response,
            now,
        })?;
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
        self.verify_tls13(message, certificate, signature)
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

    /// No names of issuers are sent, so clients present the certificate that they have.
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
        self.verify_tls13(message, certificate, signature)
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

    /// A key and the certificate that its owner presents.
    struct Party {
        key: SigningKey,
        certificate: Certificate,
    }

    impl Party {
        fn new(name: &str) -> Self {
            let key = SigningKey::generate(Curve::P384).unwrap();
            let validity = issue::Validity {
                from: 1_700_000_000,
                days: 1,
            };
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

    /// Accepts this certificate only.
    fn pinned(expected: &Certificate) -> impl Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync + 'static {
        let expected = expected.der().to_vec();
        move |certificate| match **certificate == *expected {
            true => Ok(()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }

    /// Accepts servers with this certificate only.
    fn of_server(expected: &Certificate) -> impl ServerCertVerifier + 'static {
        let accepts = pinned(expected);
        PeerVerifier::of_servers(&aws_lc_rs::default_provider(), move |server: &PresentedServer<'_>| {
            accepts(server.certificate)
        })
    }

    /// Accepts clients with this certificate only.
    fn of_client(
        expected: &Certificate,
    ) -> PeerVerifier<impl Fn(&CertificateDer<'_>) -> Result<(), Error> + Send + Sync + 'static> {
        PeerVerifier::of_clients(&aws_lc_rs::default_provider(), pinned(expected))
    }

    /// Makes a handshake in memory, and returns the first error. Each party comes with the verifier of the other side.
    fn handshake(
        version: &'static SupportedProtocolVersion,
        client: (Option<&Party>, impl ClientCertVerifier + 'static),
        server: (&Party, impl ServerCertVerifier + 'static),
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
    fn each_side_needs_an_accepted_certificate_and_its_key() {
        let client = Party::new("CN=client");
        let server = Party::new("CN=server");
        let other = Party::new("CN=other");
        // Presents a certificate without having its key.
        let impostor_of = |owner: &Party| Party {
            key: SigningKey::generate(Curve::P384).unwrap(),
            certificate: owner.certificate.clone(),
        };
        let refused = Err(CertificateError::ApplicationVerificationFailure.into());
        let unproven = Err(CertificateError::BadSignature.into());
        for version in [&TLS12, &TLS13] {
            let run = |shown_client: &Party, shown_server: &Party| {
                handshake(
                    version,
                    (Some(shown_client), of_client(&client.certificate)),
                    (shown_server, of_server(&server.certificate)),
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
    fn only_optional_certificates_can_be_left_out() {
        let server = Party::new("CN=server");
        let known = &server.certificate;
        let shown = || (&server, of_server(known));
        assert_eq!(handshake(&TLS13, (None, of_client(known).optional()), shown()), Ok(()));
        assert_eq!(
            handshake(&TLS13, (None, of_client(known)), shown()),
            Err(Error::NoCertificatesPresented)
        );
    }

    #[test]
    fn tls_12_can_be_refused() {
        let party = Party::new("CN=both");
        let known = &party.certificate;
        let run = |version| {
            let clients = of_client(known).tls13_only();
            handshake(version, (Some(&party), clients), (&party, of_server(known)))
        };
        assert_eq!(run(&TLS13), Ok(()));
        assert!(matches!(run(&TLS12), Err(Error::General(_))));
    }
}
