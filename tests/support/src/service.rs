//! A mock TLS server with canned responses and self-generated certificates.

pub mod consortium;

use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, Mutex},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{Profile, Profiles, Receipt};
use crypto::{
    Certificate, Curve, SigningKey,
    issue::{Validity, node_certificate, service_certificate},
};
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer},
    server::WebPkiClientVerifier,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::AbortHandle,
};
use tokio_rustls::TlsAcceptor;

/// The keys and certificates of a single-node service.
pub struct Keys {
    pub service: Certificate,
    pub service_key: SigningKey,
    pub node: Certificate,
    pub node_key: SigningKey,
}

impl Keys {
    pub fn generate() -> Self {
        let service_key = SigningKey::generate(Curve::P384).unwrap();
        let service = service_certificate(&service_key, "CCF Service", validity()).unwrap();
        Self::new(service, service_key, SigningKey::generate(Curve::P384).unwrap())
    }

    /// Returns keys for the same service with a different node key.
    pub fn with_node(&self, node_key: SigningKey) -> Self {
        let service_key = SigningKey::from_pkcs8_der(&self.service_key.to_pkcs8_der().unwrap()).unwrap();
        Self::new(self.service.clone(), service_key, node_key)
    }

    fn new(service: Certificate, service_key: SigningKey, node_key: SigningKey) -> Self {
        let names = ["iPAddress:127.0.0.1".to_owned()];
        let node = node_certificate(node_key.public(), "CCF Node", &names, validity(), &service_key, &service).unwrap();
        Self { service, service_key, node, node_key }
    }
}

/// Creates the receipt for a signature transaction whose root consists of the byte `root`, repeated.
pub fn receipt(keys: &Keys, root: u8) -> Receipt {
    let root = [root; 32];
    Receipt {
        cert: keys.node.to_pem(),
        leaf: Some(hex::encode(root)),
        leaf_components: None,
        node_id: keys.node_key.public().id(),
        proof: Vec::new(),
        service_endorsements: Vec::new(),
        signature: STANDARD.encode(keys.node_key.sign_digest_der(&root).unwrap()),
    }
}

pub fn receipt_path(tx_id: &str) -> String {
    format!("/node/receipt?transaction_id={tx_id}")
}

pub fn json(receipt: &Receipt) -> String {
    serde_json::json!(receipt).to_string()
}

pub fn profiles(directory: &Path, url: &str, service: &Certificate) -> Profiles {
    let profiles = Profiles::in_directory(directory.to_path_buf());
    let profile = Profile {
        url: url.to_owned(),
        service_certificate: service.to_pem(),
        member_certificate_file: None,
        member_key_file: None,
        nodes: None,
        token_file: None,
    };
    profiles.save("me", &profile).unwrap();
    profiles
}

/// Canned responses, mapping each path to a status line, headers and body.
pub type CannedResponses = HashMap<String, (&'static str, &'static str, String)>;

/// A sentinel status line that makes the server leave the request unanswered.
pub const NO_RESPONSE: &str = "";

/// A mock server that records the paths requested from it.
pub struct MockServer {
    pub url: String,
    asked: Arc<Mutex<Vec<String>>>,
    node: Arc<Mutex<(TlsAcceptor, CannedResponses)>>,
    listening: Option<AbortHandle>,
}

impl MockServer {
    pub async fn start(keys: &Keys, answers: CannedResponses) -> Self {
        Self::with_acceptor(acceptor(keys, None), answers).await
    }

    /// Starts a server that accepts only clients with the given member certificate.
    pub async fn for_member(keys: &Keys, answers: CannedResponses, member: &Certificate) -> Self {
        Self::with_acceptor(acceptor(keys, Some(member)), answers).await
    }

    async fn with_acceptor(acceptor: TlsAcceptor, answers: CannedResponses) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let mut server =
            Self { url, asked: Arc::default(), node: Arc::new(Mutex::new((acceptor, answers))), listening: None };
        let asked = server.asked.clone();
        let node = server.node.clone();
        let listening = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, answers) = node.lock().unwrap().clone();
                let asked = asked.clone();
                tokio::spawn(async move { serve_request(acceptor.accept(stream).await.ok()?, &answers, &asked).await });
            }
        });
        server.listening = Some(listening.abort_handle());
        server
    }

    /// Stops listening, and waits until connections are refused.
    pub async fn stop(&self) {
        self.listening.as_ref().unwrap().abort();
        let address = self.url.trim_start_matches("https://");
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    }

    /// Swaps the server's keys and responses, starting with the next connection.
    pub fn replace_node(&self, keys: &Keys, answers: CannedResponses) {
        *self.node.lock().unwrap() = (acceptor(keys, None), answers);
    }

    /// Returns the paths that were requested since the last call.
    pub fn take_requested_paths(&self) -> Vec<String> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}

pub fn validity() -> Validity {
    Validity { from: client::now() - 60, days: 1 }
}

/// Returns the TLS server of a node. With `member`, it accepts only that client certificate.
pub fn acceptor(keys: &Keys, member: Option<&Certificate>) -> TlsAcceptor {
    let chain =
        [&keys.node, &keys.service].map(|certificate| CertificateDer::from(certificate.der().to_vec())).to_vec();
    let key = PrivateKeyDer::Pkcs8(keys.node_key.to_pkcs8_der().unwrap().to_vec().into());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions().unwrap();
    let config = match member {
        None => config.with_no_client_auth(),
        Some(member) => {
            let mut roots = RootCertStore::empty();
            roots.add(CertificateDer::from(member.der().to_vec())).unwrap();
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
            config.with_client_cert_verifier(verifier)
        }
    };
    let config = config.with_single_cert(chain, key).unwrap();
    TlsAcceptor::from(Arc::new(config))
}

async fn serve_request<S: AsyncReadExt + AsyncWriteExt + Unpin>(
    mut stream: S,
    answers: &CannedResponses,
    asked: &Mutex<Vec<String>>,
) -> Option<()> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await.ok()?);
    }
    let request = String::from_utf8(request).ok()?;
    let path = request.split(' ').nth(1)?;
    asked.lock().unwrap().push(path.to_owned());
    let none = ("500 X", "", String::new());
    let (status, headers, body) = answers.get(path).unwrap_or(&none);
    if *status == NO_RESPONSE {
        return None;
    }
    let length = body.len();
    let text = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n{headers}connection: close\r\n\r\n{body}");
    stream.write_all(text.as_bytes()).await.ok()?;
    stream.shutdown().await.ok()
}
