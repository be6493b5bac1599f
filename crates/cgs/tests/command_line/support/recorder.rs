//! A server that records everything that a member sends to a real node.
//!
//! A node's sealing key is readable without a TEE or with a simulated one. The recorder uses it to terminate TLS with the
//! node's own key and certificate, so clients cannot tell the two apart.

use std::{
    fs,
    path::Path,
    sync::{Arc, Mutex},
};

use base64::{Engine as _, engine::general_purpose};
use crypto::{AesKey, Certificate, SigningKey};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The plaintext that clients have sent, with one buffer for each connection.
type Recording = Arc<Mutex<Vec<Vec<u8>>>>;

/// Forwards connections to a node as one member, until it is dropped.
pub struct Recorder {
    /// The URL that the member's profile must use.
    pub url: String,
    recording: Recording,
    _runtime: Runtime,
}

impl Recorder {
    /// Starts a recorder for the running node in `directory`. It authenticates to the node with the member's PEM files.
    pub fn start(directory: &Path, node_url: &str, member_certificate: &Path, member_key: &Path) -> Self {
        let identity = node_identity(directory);
        let field = |name: &str| identity[name].as_str().unwrap();
        let provider = Arc::new(aws_lc_rs::default_provider());
        // Neither side offers ALPN, so both use HTTP/1.1, which does not split a body into frames.
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate(field("node_certificate"))], key(field("node_key")))
            .unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate(field("service_certificate"))).unwrap();
        let read = |file| fs::read_to_string(file).unwrap();
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate(&read(member_certificate))], key(&read(member_key)))
            .unwrap();
        let route = Route {
            acceptor: TlsAcceptor::from(Arc::new(server)),
            connector: TlsConnector::from(Arc::new(client)),
            node: node_url.trim_start_matches("https://").to_owned(),
            recording: Recording::default(),
        };
        let recording = route.recording.clone();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).unwrap();
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(route.clone().forward(stream));
            }
        });
        Self { url, recording, _runtime: runtime }
    }

    /// Returns whether a client has sent `secret` as it is, in hexadecimal, or in up to two layers of base64.
    pub fn has_seen(&self, secret: impl AsRef<[u8]>) -> bool {
        let mut forms = vec![secret.as_ref().to_vec()];
        forms.extend([hex::encode(&secret), hex::encode_upper(&secret)].map(String::into_bytes));
        for _ in 0..2 {
            let encoded: Vec<Vec<u8>> = forms.iter().flat_map(|form| base64_forms(form)).collect();
            forms.extend(encoded);
        }
        let contains = |sent: &[u8], form: &[u8]| sent.windows(form.len()).any(|window| window == form);
        let recording = self.recording.lock().unwrap();
        recording.iter().any(|sent| forms.iter().any(|form| contains(sent, form)))
    }

    /// Returns the number of bytes that clients have sent since the last [`Self::clear`].
    pub fn received(&self) -> usize {
        self.recording.lock().unwrap().iter().map(Vec::len).sum()
    }

    pub fn clear(&self) {
        self.recording.lock().unwrap().iter_mut().for_each(Vec::clear);
    }
}

#[derive(Clone)]
struct Route {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    node: String,
    recording: Recording,
}

impl Route {
    async fn forward(self, client: TcpStream) -> std::io::Result<()> {
        let node = TcpStream::connect(&self.node).await?;
        client.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let name = ServerName::from(node.peer_addr()?.ip());
        let (mut from_client, mut to_client) = tokio::io::split(self.acceptor.accept(client).await?);
        let (mut from_node, mut to_node) = tokio::io::split(self.connector.connect(name, node).await?);
        let index = {
            let mut recording = self.recording.lock().unwrap();
            recording.push(Vec::new());
            recording.len() - 1
        };
        let requests = async {
            let mut buffer = vec![0; 16 * 1024];
            while let length @ 1.. = from_client.read(&mut buffer).await? {
                self.recording.lock().unwrap()[index].extend(&buffer[..length]);
                to_node.write_all(&buffer[..length]).await?;
                to_node.flush().await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = requests => ended,
            ended = tokio::io::copy(&mut from_node, &mut to_client) => ended.map(drop),
        }
    }
}

/// Returns the base64 text that `bytes` produces inside a longer message, for each alignment and alphabet.
fn base64_forms(bytes: &[u8]) -> Vec<Vec<u8>> {
    let groups = (0..3).map(|skipped| &bytes[skipped..][..(bytes.len() - skipped) / 3 * 3]);
    let engines = [general_purpose::STANDARD, general_purpose::URL_SAFE];
    let encode = |group| engines.each_ref().map(|engine| engine.encode(group).into_bytes());
    let mut forms: Vec<Vec<u8>> = groups.flat_map(encode).collect();
    forms.dedup();
    forms
}

fn node_identity(directory: &Path) -> Value {
    const FILE: &str = "identity.sealed";
    let configuration: Value = serde_json::from_slice(&fs::read(directory.join("node.json")).unwrap()).unwrap();
    let state = directory.join(configuration["node_state"]["directory"].as_str().unwrap());
    let sealing_key =
        super::guest::unseal(directory, &state).unwrap_or_else(|| fs::read(state.join("sealing.key")).unwrap());
    let sealed = fs::read(state.join(FILE)).unwrap();
    let opened = AesKey::from_bytes(sealing_key.try_into().unwrap()).unwrap().open_blob(FILE.as_bytes(), &sealed);
    serde_json::from_slice(&opened.unwrap()).unwrap()
}

fn certificate(pem: &str) -> CertificateDer<'static> {
    Certificate::from_pem(pem).unwrap().der().to_vec().into()
}

fn key(pem: &str) -> PrivateKeyDer<'static> {
    let der = SigningKey::from_pem(pem).unwrap().to_pkcs8_der().unwrap();
    PrivateKeyDer::Pkcs8(der.to_vec().into())
}
