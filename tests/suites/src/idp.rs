//! A mock token issuer: a TLS server with its own CA that either publishes its signing keys or simulates a fault.
//!
//! The responses imitate real identity providers. The functions below cite the source for each behaviour.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crypto::issue::{Validity, node_certificate, service_certificate};
use crypto::{Curve, SigningKey};
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::{Result, TokenKey};

/// Response delay that exceeds the node's request timeout.
const SLOW_RESPONSE_DELAY: Duration = Duration::from_secs(20);

/// How the mock issuer responds to requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IssuerBehaviour {
    Good,
    /// Responds to key requests with a redirect.
    Redirects,
    /// Advertises a JWKS URL that does not use TLS.
    PlainKeys,
    /// Advertises a different issuer in the discovery document.
    OtherIssuer,
    /// Responds with a body that exceeds the node's size limit.
    Huge,
    /// Responds with something other than JSON.
    NoJson,
    /// Responds with an empty key set.
    NoKeys,
    /// Responds only after the node's request has timed out.
    Slow,
    /// Rate-limits clients with `429 Too Many Requests`.
    Throttles,
    /// Responds that the tenant in the URL does not exist.
    NoTenant,
}

/// A mock identity provider. The server stops when the test's async runtime shuts down.
pub struct Idp {
    /// The issuer URL, which also serves as the issuer identifier.
    pub issuer: String,
    /// The PEM certificate of the CA that issued the server's TLS certificate.
    pub authority: String,
    shared: Arc<IdpState>,
}

struct IdpState {
    issuer: String,
    manner: Mutex<IssuerBehaviour>,
    keys: Mutex<BTreeMap<String, Value>>,
    requests: AtomicUsize,
}

impl Idp {
    /// Starts a server on a free local port.
    pub async fn start() -> Result<Self> {
        let authority = SigningKey::generate(Curve::P384)?;
        let key = SigningKey::generate(Curve::P256)?;
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        let validity = Validity { from: now - 60, days: 1 };
        let root = service_certificate(&authority, "CN=authority of the issuer", validity)?;
        let names = ["dNSName:localhost".to_owned()];
        let leaf = node_certificate(key.public(), "CN=issuer", &names, validity, &authority, &root)?;
        let chain = vec![CertificateDer::from(leaf.der().to_vec())];
        let private = PrivateKeyDer::Pkcs8(key.to_pkcs8_der()?.to_vec().into());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, private)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let issuer = format!("https://localhost:{}/idp", listener.local_addr()?.port());
        let shared = Arc::new(IdpState {
            issuer: issuer.clone(),
            manner: Mutex::new(IssuerBehaviour::Good),
            keys: Mutex::default(),
            requests: AtomicUsize::new(0),
        });
        tokio::spawn(serve(listener, TlsAcceptor::from(Arc::new(tls)), shared.clone()));
        Ok(Self { issuer, authority: root.to_pem(), shared })
    }

    /// Replaces the published key set with this single key.
    pub fn publish(&self, kid: &str, key: &TokenKey) {
        *self.shared.keys.lock().expect("no panic") =
            BTreeMap::from([(kid.to_owned(), key.jwk(kid).expect("a key of ours"))]);
    }

    /// Adds a key to the published key set without removing the existing keys. Real issuers publish a key before they
    /// sign with it (MicrosoftDocs/entra-docs, `docs/identity-platform/signing-key-rollover.md`), and keep publishing
    /// the previous key so that recently issued tokens still verify.
    pub fn announce(&self, kid: &str, key: &TokenKey) {
        self.shared.keys.lock().expect("no panic").insert(kid.to_owned(), key.jwk(kid).expect("a key of ours"));
    }

    pub fn set_behaviour(&self, manner: IssuerBehaviour) {
        *self.shared.manner.lock().expect("no panic") = manner;
    }

    /// Returns the number of requests received after a successful TLS handshake.
    pub fn requests(&self) -> usize {
        self.shared.requests.load(SeqCst)
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, shared: Arc<IdpState>) {
    while let Ok((stream, _)) = listener.accept().await {
        let acceptor = acceptor.clone();
        let shared = shared.clone();
        tokio::spawn(async move {
            // Ignore errors: a client closes the connection if it rejects the certificate or has read enough of the
            // response.
            let _ = handle_connection(stream, &acceptor, &shared).await;
        });
    }
}

async fn handle_connection(stream: TcpStream, acceptor: &TlsAcceptor, shared: &IdpState) -> Result<()> {
    let mut stream = acceptor.accept(stream).await?;
    let mut request = vec![0; 8192];
    let length = stream.read(&mut request).await?;
    let request = String::from_utf8_lossy(&request[..length]).into_owned();
    shared.requests.fetch_add(1, SeqCst);
    let manner = *shared.manner.lock().expect("no panic");
    if manner == IssuerBehaviour::Slow {
        tokio::time::sleep(SLOW_RESPONSE_DELAY).await;
    }
    let path = request.split(' ').nth(1).unwrap_or_default();
    let (head, body) = if path == "/keys" && !request.to_lowercase().contains("application/jwk-set+json") {
        // The Kubernetes API server offers its keys with this media type only (kubernetes/kubernetes,
        // `pkg/routes/openidmetadata.go`).
        ("406 Not Acceptable".to_owned(), String::new())
    } else {
        shared.response_for(path, manner)
    };
    // Use the same response headers as Entra (recorded in Azure/azure-sdk-for-js, `sdk/identity/identity/recordings`).
    let usual = "cache-control: max-age=86400, private\r\ncontent-type: application/json; charset=utf-8";
    let head = format!("HTTP/1.1 {head}\r\n{usual}\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(body.as_bytes()).await?;
    Ok(stream.shutdown().await?)
}

impl IdpState {
    fn response_for(&self, path: &str, manner: IssuerBehaviour) -> (String, String) {
        let ok = |body: String| ("200 OK".to_owned(), body);
        match (path, manner) {
            // Entra sends a `Retry-After` header (AzureAD/microsoft-authentication-library-for-dotnet,
            // `RetryAfterProvider.cs`).
            (_, IssuerBehaviour::Throttles) => ("429 Too Many Requests\r\nretry-after: 2".into(), String::new()),
            // Entra's error for an unknown tenant (MicrosoftDocs/entra-docs,
            // `docs/identity-platform/reference-error-codes.md`).
            (_, IssuerBehaviour::NoTenant) => {
                let text = "AADSTS90002: Tenant 'idp' not found.\r\nTrace ID: 0000aaaa-11bb-cccc-dd33-eeeeee333333";
                let error = json!({"error": "invalid_tenant", "error_description": text, "error_codes": [90002]});
                ("400 Bad Request".into(), error.to_string())
            }
            ("/idp/.well-known/openid-configuration", _) => ok(self.discovery_document(manner).to_string()),
            ("/keys", IssuerBehaviour::Redirects) => {
                ("307 Temporary Redirect\r\nlocation: /moved".into(), String::new())
            }
            ("/keys" | "/moved", IssuerBehaviour::Huge) => ok(" ".repeat(2 << 20) + &self.key_set().to_string()),
            ("/keys" | "/moved", IssuerBehaviour::NoJson) => ok("<html></html>".into()),
            ("/keys" | "/moved", IssuerBehaviour::NoKeys) => ok(json!({"keys": []}).to_string()),
            ("/keys" | "/moved", _) => ok(self.key_set().to_string()),
            _ => ("404 Not Found".into(), String::new()),
        }
    }

    fn discovery_document(&self, manner: IssuerBehaviour) -> Value {
        let base = self.issuer.trim_end_matches("/idp");
        let issuer = if manner == IssuerBehaviour::OtherIssuer { format!("{base}/other") } else { self.issuer.clone() };
        let keys = format!("{base}/keys");
        let keys = if manner == IssuerBehaviour::PlainKeys { keys.replacen("https", "http", 1) } else { keys };
        // The required metadata fields (OpenID Connect Discovery 1.0, section 3), with the values that Entra uses.
        json!({
            "issuer": issuer, "jwks_uri": keys, "authorization_endpoint": format!("{base}/oauth2/v2.0/authorize"),
            "token_endpoint": format!("{base}/oauth2/v2.0/token"), "response_types_supported": ["code", "id_token"],
            "subject_types_supported": ["pairwise"], "id_token_signing_alg_values_supported": ["RS256"],
        })
    }

    /// Returns a JWKS with the published signing keys and one encryption key. A JWKS may contain both kinds if every
    /// key specifies its `use` (OpenID Connect Discovery 1.0, section 3, `jwks_uri`).
    fn key_set(&self) -> Value {
        let number = "q".repeat(342);
        let for_encryption =
            json!({"kty": "RSA", "kid": "encryption", "use": "enc", "alg": "RSA-OAEP", "n": number, "e": "AQAB"});
        let mut keys = vec![for_encryption];
        for key in self.keys.lock().expect("no panic").values() {
            let mut key = key.clone();
            key["use"] = "sig".into();
            keys.push(key);
        }
        json!({"keys": keys})
    }
}
