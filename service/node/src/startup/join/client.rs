//! An HTTP client for a node that is not yet part of the service, or does not know whether it still is.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use crypto::{Certificate, SigningKey};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use kv::State;
use net::http::root_cause;
use net::tls_verifier::{PeerVerifier, PresentedServer};
use protocol::{
    JsonFields,
    nodes::{NodeInterface, NodeRecord, NodeStatus},
};
use rustls::{CertificateError, ClientConfig, client::Resumption, crypto::aws_lc_rs, version::TLS13};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{error::Elapsed, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{
    NodeError,
    cluster::directory,
    config::{CommandKind, Config},
};

/// Timeout for one attempt, from name resolution to the last byte of the response.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum size of a response in bytes, which is enough for thousands of ledger secrets.
const MAX_BODY: usize = 4 << 20;

/// Maximum number of redirects to follow in order to reach the primary.
const MAX_REDIRECTS: usize = 4;

/// Timeout for a query that is sent to all nodes in parallel.
pub(super) const BROADCAST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) type Result<T, E = Failure> = std::result::Result<T, E>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Failure {
    /// No node responded, or the service is temporarily unable to. A later attempt may succeed.
    Unavailable(String),
    /// The service rejected the request, or the node belongs to a different service.
    Refused {
        /// The OData error code, or an empty string if there is none.
        code: String,
        why: String,
    },
}

impl Failure {
    fn refused(why: impl ToString) -> Self {
        Self::Refused { code: String::new(), why: why.to_string() }
    }

    fn unavailable(why: impl ToString) -> Self {
        Self::Unavailable(why.to_string())
    }
}

/// Sends requests to the service over TLS 1.3, authenticating with the node's key.
pub(super) struct Client {
    tls: TlsConnector,
    /// The `host:port` of the node to contact.
    address: String,
    follows_redirects: bool,
}

impl Client {
    /// Creates a client that accepts only servers whose certificate was issued by `service`. `identity` is this node's
    /// key and self-signed certificate.
    pub(super) fn new(
        address: &str,
        follows_redirects: bool,
        service: &Certificate,
        identity: Option<(&SigningKey, &Certificate)>,
    ) -> Result<Self, NodeError> {
        // Checking the issuer is enough, because the service issues certificates only to its nodes. Validity dates are
        // not checked, because the host controls the clock.
        let service = service.clone();
        let is_issued = move |server: &PresentedServer<'_>| {
            Certificate::from_der(server.certificate)
                .ok()
                // The service also certifies its previous keys, but as authorities.
                .filter(|node| !node.may_sign_certificates())
                .and_then(|node| node.verify_issued_by(&service).ok())
                .ok_or_else(|| CertificateError::UnknownIssuer.into())
        };
        Self::with_check(address, follows_redirects, identity, is_issued)
    }

    fn with_check(
        address: &str,
        follows_redirects: bool,
        identity: Option<(&SigningKey, &Certificate)>,
        check: impl Fn(&PresentedServer<'_>) -> Result<(), rustls::Error> + Send + Sync + 'static,
    ) -> Result<Self, NodeError> {
        let failed = |why: rustls::Error| NodeError::Tls(why.into());
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = Arc::new(PeerVerifier::for_server_certs(&provider, check));
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut tls = match identity {
            None => builder.with_no_client_auth(),
            Some((key, certificate)) => {
                let key = PrivateKeyDer::Pkcs8(key.to_pkcs8_der()?.to_vec().into());
                let chain = vec![CertificateDer::from(certificate.der().to_vec())];
                builder.with_client_auth_cert(chain, key).map_err(failed)?
            }
        };
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        tls.resumption = Resumption::disabled();
        Ok(Self { tls: TlsConnector::from(Arc::new(tls)), address: address.to_owned(), follows_redirects })
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    pub(super) fn set_address(&mut self, address: &str) {
        address.clone_into(&mut self.address);
    }

    /// Returns whether a TLS handshake succeeds with a node that has a certificate from the service, whether or not
    /// that node is serving requests. A node that has handed over does not count.
    async fn is_reachable(&mut self) -> bool {
        if !matches!(timeout(ATTEMPT_TIMEOUT, self.connect()).await, Ok(Ok(_))) {
            return false;
        }
        let answer = timeout(BROADCAST_TIMEOUT / 3, self.send::<Value>(Method::GET, "/node/version", None)).await;
        !matches!(answer, Ok(Err(Failure::Refused { code, .. })) if code == protocol::codes::SERVICE_HANDED_OVER)
    }

    /// Sends a request and parses the JSON response. After a redirect to the primary, subsequent requests go there too.
    pub(super) async fn send<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T> {
        let body = Bytes::from(body.map(Value::to_string).unwrap_or_default());
        for _ in 0..=MAX_REDIRECTS {
            let exchange = self.exchange(&method, path, body.clone());
            let (status, location, answer) = match timeout(ATTEMPT_TIMEOUT, exchange).await {
                Ok(exchanged) => exchanged?,
                Err(_) => {
                    return Err(Failure::unavailable(format!("no complete response within {ATTEMPT_TIMEOUT:?}")));
                }
            };
            if !status.is_redirection() {
                return read(status, &answer);
            }
            let primary = location.as_deref().and_then(|location| authority(location, path));
            let primary = primary.ok_or_else(|| {
                Failure::refused(format!("received status {status} without an HTTPS address to redirect to"))
            })?;
            if !self.follows_redirects {
                let why = format!(
                    "the primary is at {primary}. Set command.join.target_rpc_address to that address, or enable \
                     command.join.follow_redirect"
                );
                return Err(Failure::refused(why));
            }
            self.address = primary;
        }
        Err(Failure::unavailable(format!("more than {MAX_REDIRECTS} redirects")))
    }

    async fn exchange(&self, method: &Method, path: &str, body: Bytes) -> Result<(StatusCode, Option<String>, Bytes)> {
        let stream = self.connect().await?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|why| Failure::unavailable(root_cause(&why)))?;
        // The connection runs in a `JoinSet`, so that dropping this future also closes the connection.
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, &self.address)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::CONNECTION, "close")
            .body(Full::new(body))
            .map_err(Failure::refused)?;
        let response = sender.send_request(request).await.map_err(|why| Failure::unavailable(root_cause(&why)))?;
        collect(response).await
    }

    async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let stream = net::dial::connect(&self.address).await.map_err(Failure::unavailable)?;
        // The server name is a placeholder and is not verified. The server's certificate must instead be issued by the
        // service key, which is a stronger proof.
        let name = ServerName::try_from("service").map_err(Failure::refused)?;
        self.tls.connect(name, stream).await.map_err(|why| {
            let cause = why.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
            if matches!(cause, Some(rustls::Error::InvalidCertificate(_))) {
                return Failure::refused(
                    "the certificate at that address was not issued by the service in \
                     command.service_certificate_file. Use the certificate of the service that you want to join, or \
                     correct command.join.target_rpc_address. You cannot join through an interface whose \
                     endorsement.authority is Node",
                );
            }
            Failure::unavailable(format!("TLS: {why}"))
        })
    }
}

/// Returns the service certificate that the node at `address` reports, if its key has the ID `key`. That ID makes it
/// unnecessary to authenticate the node.
pub(super) async fn fetch_certificate(address: &str, key: &str) -> Result<Option<Certificate>, NodeError> {
    let mut client = Client::with_check(address, false, None, |_| Ok(()))?;
    let network: Value = client.send(Method::GET, "/node/network", None).await.unwrap_or_default();
    let certificate = network.text("service_certificate").and_then(|pem| Certificate::from_pem(pem).ok());
    Ok(certificate.filter(|certificate| certificate.public_key().is_ok_and(|found| found.id() == key)))
}

async fn collect(response: Response<Incoming>) -> Result<(StatusCode, Option<String>, Bytes)> {
    let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok()).map(str::to_owned);
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_BODY).collect().await;
    let body = body.map_err(|why| Failure::unavailable(format!("the response is incomplete: {why}")))?;
    Ok((status, location, body.to_bytes()))
}

fn read<T: DeserializeOwned>(status: StatusCode, body: &[u8]) -> Result<T> {
    if status.is_success() {
        // Discard the JSON error, because its message could quote a key.
        return serde_json::from_slice(body).map_err(|_| Failure::refused("the response is invalid"));
    }
    let error: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |name: &str| error.pointer(&format!("/error/{name}")).and_then(Value::as_str).unwrap_or_default();
    let why = match text("message") {
        "" => format!("status {status}"),
        message => message.chars().filter(|letter| !letter.is_control()).take(1000).collect(),
    };
    let is_busy =
        status.is_server_error() || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
    Err(if is_busy { Failure::Unavailable(why) } else { Failure::Refused { code: text("code").to_owned(), why } })
}

/// Returns the `host:port` from a redirect location, provided that it is an https URL with the same path.
fn authority(location: &str, path: &str) -> Option<String> {
    let uri: http::Uri = location.parse().ok()?;
    let authority =
        uri.authority().filter(|_| uri.scheme_str() == Some("https") && Some(uri.path()) == path.split('?').next())?;
    Some(format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(443)))
}

// Node addresses recorded in the ledger.

/// Returns the published client-facing addresses of all nodes in `state`, except for `own` and nodes that have left.
pub(super) fn published_except(state: &State, own: &str) -> Vec<String> {
    let others = directory::records(state).filter(|(id, _)| id != own);
    let present = others.filter(|(_, record)| NodeRecord::new(record).status() != Some(NodeStatus::Left));
    present.flat_map(|(_, record)| published_in(&record).collect::<Vec<_>>()).collect()
}

/// Returns the published client-facing addresses of all nodes in `state`, except for nodes that have left.
pub fn published_addresses(state: &State) -> Vec<String> {
    published_except(state, "")
}

/// Returns the published client-facing addresses in a node record.
pub(super) fn published_in(record: &Value) -> impl Iterator<Item = String> {
    let interfaces = NodeRecord::new(record).rpc_interfaces.and_then(Value::as_object);
    let published = |interface: &Value| Some(NodeInterface::new(interface).published_address?.to_owned());
    interfaces.into_iter().flat_map(|interfaces| interfaces.values()).filter_map(published)
}

// Discovery of a service's running nodes, for a machine that has no usable keys.

/// Returns the client-facing addresses of the other nodes: the addresses in `state` and the configured join target,
/// excluding this machine's own addresses.
pub(super) fn addresses_of_others(config: &Config, state: &State) -> BTreeSet<String> {
    let mut addresses: BTreeSet<String> = published_except(state, "").into_iter().collect();
    if let CommandKind::Join(join) = &config.command.kind {
        addresses.insert(join.target_rpc_address.clone());
    }
    for interface in &config.network.rpc_interfaces {
        addresses.remove(&interface.address.bind);
        addresses.remove(&interface.address.published);
    }
    addresses
}

/// Returns the address of another running node that has a certificate from `service`, if any responds.
///
/// # Errors
/// Fails if TLS cannot be set up.
pub(crate) async fn find_running_node(
    config: &Config,
    service: &Certificate,
    state: &State,
) -> Result<Option<String>, NodeError> {
    let mut questions = JoinSet::new();
    for address in addresses_of_others(config, state) {
        let mut client = Client::new(&address, false, service, None)?;
        questions.spawn(async move { client.is_reachable().await.then_some(address) });
    }
    let living = first_accepted_result(questions, BROADCAST_TIMEOUT, |address| address);
    Ok(living.await.unwrap_or_default())
}

/// Returns the first task result for which `judge` returns `Some`, or `None` if all tasks finish without one.
///
/// # Errors
/// Fails if neither happens within `limit`.
pub(super) async fn first_accepted_result<T: 'static, R>(
    mut questions: JoinSet<T>,
    limit: Duration,
    mut judge: impl FnMut(T) -> Option<R>,
) -> Result<Option<R>, Elapsed> {
    let answer = async {
        while let Some(answer) = questions.join_next().await {
            if let Some(found) = answer.ok().and_then(&mut judge) {
                return Some(found);
            }
        }
        None
    };
    timeout(limit, answer).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_must_use_https_and_same_path() {
        let to = |location: &str| authority(location, "/node/join");
        assert_eq!(to("https://node2:8080/node/join").as_deref(), Some("node2:8080"));
        assert_eq!(to("https://node2/node/join").as_deref(), Some("node2:443"));
        for wrong in ["http://node2:8080/node/join", "https://node2:8080/other", "/node/join", ""] {
            assert_eq!(to(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_temporary_errors_are_retryable() {
        let body = br#"{"error":{"code":"InvalidQuote","message":"no \u001b[1m"}}"#;
        let refused = Failure::Refused { code: "InvalidQuote".into(), why: "no [1m".into() };
        assert_eq!(read::<Value>(StatusCode::UNAUTHORIZED, body), Err(refused));
        for status in [StatusCode::SERVICE_UNAVAILABLE, StatusCode::TOO_MANY_REQUESTS] {
            assert_eq!(read::<Value>(status, b""), Err(Failure::Unavailable(format!("status {status}"))));
        }
        assert_eq!(read::<Value>(StatusCode::OK, br#"{"a":1}"#).unwrap()["a"], 1);
    }
}
