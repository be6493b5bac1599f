//! Tests that fetch from a real TLS server on this machine.

use crypto::{Certificate, Curve, SigningKey, issue};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::server::tls;

/// A test certificate authority, and a `localhost` server with a certificate that it issued.
struct Server {
    authority: Certificate,
    listener: TcpListener,
    acceptor: TlsAcceptor,
}

impl Server {
    async fn new() -> Self {
        let ca = SigningKey::generate(Curve::P256).unwrap();
        let key = SigningKey::generate(Curve::P256).unwrap();
        let now = time::OffsetDateTime::now_utc().unix_timestamp();
        let validity = issue::Validity { from: now - 60, days: 1 };
        let authority = issue::service_certificate(&ca, "CN=authority", validity).unwrap();
        let names = ["dNSName:localhost".to_owned()];
        let leaf = issue::node_certificate(key.public(), "CN=idp", &names, validity, &ca, &authority).unwrap();
        let identity = tls::CertificateResolver::empty();
        identity.replace(&leaf, &key).unwrap();
        let acceptor = TlsAcceptor::from(tls::server_config(identity, &[b"http/1.1"]).unwrap());
        Self { authority, listener: TcpListener::bind("127.0.0.1:0").await.unwrap(), acceptor }
    }

    fn url(&self, host: &str) -> String {
        format!("https://{host}:{}/doc?a=b", self.listener.local_addr().unwrap().port())
    }

    /// Responds to one request with the given head and body, and returns the request.
    ///
    /// Like the Kubernetes API server, this server rejects a client that does not accept the key set media type
    /// (`pkg/routes/openidmetadata.go` in kubernetes/kubernetes). It also compresses the response if the client
    /// specifies no encoding, as RFC 9110 section 12.5.3 allows.
    async fn respond_once(&self, head: &str, body: &[u8]) -> String {
        let (stream, _) = self.listener.accept().await.unwrap();
        let Ok(mut stream) = self.acceptor.accept(stream).await else {
            return String::new();
        };
        let mut request = vec![0; 4096];
        let length = stream.read(&mut request).await.unwrap();
        let request = String::from_utf8_lossy(&request[..length]).into_owned();
        let names = |text| request.to_lowercase().contains(text);
        let (head, body) = match (names("application/jwk-set+json"), names("accept-encoding: identity")) {
            (true, true) => (head, body),
            (true, false) => ("200 OK\r\ncontent-encoding: gzip", &b"\x1f\x8b"[..]),
            (false, _) => ("406 Not Acceptable", &b""[..]),
        };
        // Ignore write errors, because the client may close the connection early.
        let _ = stream.write_all(format!("HTTP/1.1 {head}\r\n\r\n").as_bytes()).await;
        let _ = stream.write_all(body).await;
        let _ = stream.shutdown().await;
        request
    }

    async fn fetch(&self, url: &str, head: &str, body: &[u8]) -> (Result<Value, Failure>, String) {
        let fetcher = Fetcher::from_bundle(&bundle(&self.authority.to_pem())).unwrap();
        tokio::join!(fetcher.get(url, HostOrigin::ByMembers), self.respond_once(head, body))
    }

    async fn fetch_error(&self, head: &str, body: &[u8]) -> String {
        let url = self.url("localhost");
        let error = self.fetch(&url, head, body).await.0.unwrap_err().why;
        error.strip_prefix(&format!("{url}: ")).unwrap_or(&error).to_owned()
    }
}

fn bundle(text: &str) -> IssuerCaBundle {
    IssuerCaBundle { name: "b".into(), text: text.into() }
}

#[tokio::test]
async fn json_is_fetched_from_trusted_server() {
    let server = Server::new().await;
    let (document, request) = server.fetch(&server.url("localhost"), "200 OK", br#"{"a":1}"#).await;
    assert_eq!(document.unwrap(), serde_json::json!({"a": 1}));
    assert!(request.starts_with("GET /doc?a=b HTTP/1.1\r\nhost: localhost:"), "{request}");
}

/// A certificate created by `openssl req -x509` can be trusted through the bundle, but TLS rejects it as a server
/// certificate.
#[tokio::test]
async fn ca_certificate_used_by_server_gets_helpful_error() {
    let key = SigningKey::generate(Curve::P256).unwrap();
    let validity = issue::Validity { from: time::OffsetDateTime::now_utc().unix_timestamp() - 60, days: 1 };
    let authority = issue::service_certificate(&key, "CN=localhost", validity).unwrap();
    let identity = tls::CertificateResolver::empty();
    identity.replace(&authority, &key).unwrap();
    let acceptor = TlsAcceptor::from(tls::server_config(identity, &[b"http/1.1"]).unwrap());
    let server = Server { authority, listener: TcpListener::bind("127.0.0.1:0").await.unwrap(), acceptor };
    let why = server.fetch_error("200 OK", b"{}").await;
    assert!(why.contains("CA:TRUE") && why.contains("add that CA to the bundle"), "{why}");
}

#[tokio::test]
async fn untrusted_servers_receive_no_request() {
    let server = Server::new().await;
    let other = Server::new().await.authority.to_pem();
    let fetcher = Fetcher::from_bundle(&bundle(&other)).unwrap();
    let url = server.url("localhost");
    let (error, request) = tokio::join!(fetcher.get(&url, HostOrigin::ByMembers), server.respond_once("200 OK", b"{}"));
    let error = error.unwrap_err().why;
    assert!(error.starts_with(&format!("{url}: TLS: invalid peer certificate")), "{error}");
    assert_eq!(request, "");
    let (error, request) = server.fetch(&server.url("127.0.0.1"), "200 OK", b"{}").await;
    let error = error.unwrap_err().why;
    assert!(error.contains("TLS: invalid peer certificate: certificate not valid for name"), "{error}");
    assert_eq!(request, "");
}

#[tokio::test]
async fn internal_addresses_chosen_by_issuer_are_rejected() {
    let server = Server::new().await;
    let fetcher = Fetcher::from_bundle(&bundle(&server.authority.to_pem())).unwrap();
    let url = server.url("localhost");
    let error = fetcher.get(&url, HostOrigin::ByIssuer).await.unwrap_err().why;
    assert!(error.contains("fetching keys from that address is not allowed"), "{error}");
    let knocked = timeout(Duration::from_millis(50), server.listener.accept()).await;
    assert!(knocked.is_err(), "nobody knocks");
    assert!(same_host("https://IDP.example.com/x", "https://idp.example.com:8443/keys").unwrap());
    assert!(!same_host("https://idp.example.com/x", "https://idp.example.com.evil.example/keys").unwrap());
}

#[tokio::test]
async fn redirects_and_invalid_responses_are_rejected() {
    let server = Server::new().await;
    let moved = server.fetch_error("302 Found\r\nlocation: https://localhost/", b"").await;
    assert_eq!(moved, "status 302 Found; redirects are not followed");
    assert_eq!(server.fetch_error("404 Not Found", b"{}").await, "status 404 Not Found");
    let busy = server.fetch(&server.url("localhost"), "429 Too Many Requests\r\nretry-after: 60", b"").await.0;
    assert_eq!(busy.unwrap_err().retry_after, Some(Duration::from_secs(60)));
    let date = "503 X\r\ndate: Mon, 05 Jan 2026 07:00:00 GMT\r\nretry-after: Mon, 05 Jan 2026 07:02:00 GMT";
    let busy = server.fetch(&server.url("localhost"), date, b"").await.0;
    assert_eq!(busy.unwrap_err().retry_after, Some(Duration::from_secs(120)));
    assert_eq!(
        server.fetch_error("200 OK", &[b' '; MAX_BODY + 1]).await,
        "the response exceeds the limit of 1048576 bytes"
    );
    let head = format!("200 OK\r\nx: {}", "x".repeat(4 * MAX_HEAD));
    assert!(!server.fetch_error(&head, b"{}").await.is_empty());
    assert!(server.fetch_error("200 OK", b"<html>").await.starts_with("the response is not valid JSON"));
    let twice = server.fetch_error("200 OK", br#"{"jwks_uri":"a","jwks_uri":"b"}"#).await;
    assert!(twice.contains("duplicate member"), "{twice}");
    let cut = server.fetch_error("200 OK\r\ncontent-length: 10", b"{}").await;
    assert!(!cut.is_empty());
}

#[tokio::test]
async fn fetches_time_out() {
    let server = Server::new().await;
    let mut fetcher = Fetcher::from_bundle(&bundle(&server.authority.to_pem())).unwrap();
    fetcher.timeout = Duration::from_millis(100);
    let url = server.url("localhost");
    let error = fetcher.get(&url, HostOrigin::ByMembers).await.unwrap_err().why;
    assert_eq!(error, format!("{url}: no complete response within 100ms"), "it never accepted");
    let drip = async {
        let (stream, _) = server.listener.accept().await.unwrap();
        let mut stream = server.acceptor.accept(stream).await.unwrap();
        while stream.write_all(b"HTTP/1.1 200 OK\r\nx: y\r\n").await.is_ok() && stream.flush().await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // Discard the first connection, which is still in the listener's accept queue.
    drop(server.listener.accept().await);
    tokio::select! {
        fetched = fetcher.get(&url, HostOrigin::ByMembers) => assert!(fetched.is_err()),
        () = drip => panic!("the client hung up without an answer"),
    }
}

#[test]
fn only_https_urls_are_valid_targets() {
    let target = Target::from_url("https://[::1]:8443/a?b=c").unwrap();
    assert_eq!((target.host.as_str(), target.port), ("::1", 8443));
    let request = target.request().unwrap();
    assert_eq!(request.uri().to_string(), "/a?b=c");
    assert_eq!(request.headers()["host"], "[::1]:8443");
    assert_eq!(Target::from_url("https://idp.example.com").unwrap().port, 443);
    for url in ["http://a/", "a", "/a", "https://", "https://u@a/", "https://a b/", "https://a..b/", "ftp://a", ""] {
        assert!(Target::from_url(url).is_err(), "{url}");
    }
}

#[test]
fn bundle_without_valid_certificates_is_rejected() {
    for text in ["", "nonsense", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
        let error = Fetcher::from_bundle(&bundle(text)).map(|_| ()).unwrap_err();
        assert!(error.starts_with(r#"the CA bundle "b" cannot be used"#), "{error}");
    }
}
