//! Tests that a TLS session resumes with the same client certificate, and only on the same interface.

use rustls::{HandshakeKind, version};

use super::*;

/// Sends a request on a new connection. Returns the caller ID that the server echoed, and the kind of handshake.
async fn ask(server: &Server, config: &ClientConfig) -> (String, HandshakeKind) {
    let mut stream = server.connect_with(config.clone()).await.unwrap();
    let text = round_trip(&mut stream, "GET / HTTP/1.1\r\n\r\n").await;
    let kind = stream.get_ref().1.handshake_kind().unwrap();
    (text.rsplit(' ').next().unwrap().to_owned(), kind)
}

#[tokio::test]
async fn resumed_session_keeps_client_certificate() {
    let server = server().await;
    let client = client();
    let config = server.client_config(Some(&client), b"http/1.1");
    let id = client.certificate.id();
    assert_eq!(ask(&server, &config).await, (id.clone(), HandshakeKind::Full));
    for _ in 0..3 {
        assert_eq!(ask(&server, &config).await, (id.clone(), HandshakeKind::Resumed));
    }
    // A session without a client certificate resumes without one, independently of other sessions.
    let config = server.client_config(None, b"http/1.1");
    assert_eq!(ask(&server, &config).await, ("nobody".to_owned(), HandshakeKind::Full));
    assert_eq!(ask(&server, &config).await, ("nobody".to_owned(), HandshakeKind::Resumed));
}

#[tokio::test]
async fn ticket_is_single_use_and_valid_only_on_issuing_server() {
    let first = server().await;
    let client = client();
    let config = first.client_config(Some(&client), b"http/1.1");
    ask(&first, &config).await;
    // A different process or interface does not recognise the ticket, but still accepts the same client.
    let other = server().await;
    other.identity.replace(&first.node.0, &first.node.1).unwrap();
    assert_eq!(ask(&other, &config).await, (client.certificate.id(), HandshakeKind::Full));
    // The client has used up the first server's ticket, and the first server does not recognise the second server's
    // ticket.
    assert_eq!(ask(&first, &config).await.1, HandshakeKind::Full);
}

#[tokio::test]
async fn tls_1_2_is_not_resumed() {
    let server = server().await;
    let client = client();
    let mut config = server.client_config(Some(&client), b"http/1.1");
    let provider = config.crypto_provider().clone();
    let old = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&version::TLS12]).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(server.service.der().to_vec())).unwrap();
    config = old.with_root_certificates(roots).with_client_cert_resolver(config.client_auth_cert_resolver);
    for _ in 0..3 {
        assert_eq!(ask(&server, &config).await, (client.certificate.id(), HandshakeKind::Full));
    }
}
