//! Fetches JSON from token issuers, connecting only to IP addresses that are allowed for the issuer.

mod allowed_addresses;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use governance::jwt::IssuerCaBundle;
use handler::from_unique_json;
use http::{Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use net::http::root_cause;
use rustls::{ClientConfig, RootCertStore, client::Resumption};
use rustls_pki_types::{CertificateDer, ServerName};
use serde_json::Value;
use tokio::{
    net::{TcpStream, lookup_host},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

pub(super) use allowed_addresses::HostOrigin;
use allowed_addresses::allowed_addresses;

/// Timeout for a whole fetch, from name resolution to the last byte of the response.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a response body, in bytes.
const MAX_BODY: usize = 1 << 20;

/// Maximum size of the response headers, in bytes.
const MAX_HEAD: usize = 64 << 10;

/// The media types of discovery documents and key sets (RFC 7517 section 8.5.1). The Kubernetes API server rejects key
/// requests that accept only `application/json`.
const ACCEPTED: &str = "application/json, application/jwk-set+json";

/// Maximum number of certificates in a CA bundle.
const MAX_CERTIFICATES: usize = 512;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) why: String,
    /// The minimum delay before the next request, from the server's `Retry-After` header (RFC 9110 section 10.2.3).
    pub(super) retry_after: Option<Duration>,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self { why, retry_after: None }
    }
}

/// Fetches JSON over TLS, without following redirects or using proxies.
pub(super) struct Fetcher {
    tls: Arc<ClientConfig>,
    timeout: Duration,
}

impl Fetcher {
    /// Creates a fetcher that trusts only the certificates in `bundle`.
    pub(super) fn from_bundle(bundle: &IssuerCaBundle) -> Result<Self, String> {
        let wrong = |why: String| format!("the CA bundle {:?} cannot be used: {why}", bundle.name);
        let certificates = crypto::certificates_from_pem(&bundle.text).map_err(|why| wrong(why.to_string()))?;
        if certificates.len() > MAX_CERTIFICATES {
            return Err(wrong(format!(
                "it contains {} certificates, but the limit is {MAX_CERTIFICATES}",
                certificates.len()
            )));
        }
        let mut roots = RootCertStore::empty();
        for certificate in certificates {
            let der = CertificateDer::from(certificate.der().to_vec());
            roots.add(der).map_err(|why| wrong(why.to_string()))?;
        }
        if roots.is_empty() {
            return Err(wrong("it contains no certificates".into()));
        }
        let mut tls = net::tls::trusting_only(roots).map_err(|why| wrong(why.to_string()))?;
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        tls.resumption = Resumption::disabled();
        Ok(Self { tls: Arc::new(tls), timeout: FETCH_TIMEOUT })
    }

    /// Fetches the JSON document at an https URL. Error messages include the URL but none of the response content.
    pub(super) async fn get(&self, url: &str, chosen: HostOrigin) -> Result<Value, Failure> {
        let target = Target::from_url(url)?;
        let fetched = match timeout(self.timeout, self.exchange(&target, chosen)).await {
            Ok(fetched) => fetched,
            Err(_) => Err(format!("no complete response within {:?}", self.timeout).into()),
        };
        let body = fetched.map_err(|failure| Failure { why: format!("{url}: {}", failure.why), ..failure })?;
        from_unique_json(&body).map_err(|why| format!("{url}: the response is not valid JSON: {why}").into())
    }

    async fn exchange(&self, target: &Target, chosen: HostOrigin) -> Result<Bytes, Failure> {
        let stream = self.connect(target, chosen).await?;
        let mut client = http1::Builder::new();
        client.max_buf_size(MAX_HEAD);
        let (mut sender, connection) = client.handshake(TokioIo::new(stream)).await.map_err(|why| root_cause(&why))?;
        // The connection runs in a `JoinSet`, so that dropping this future also closes the connection.
        let mut driver = JoinSet::new();
        driver.spawn(connection);
        let response = sender.send_request(target.request()?).await.map_err(|why| root_cause(&why))?;
        read(response).await
    }

    async fn connect(&self, target: &Target, chosen: HostOrigin) -> Result<TlsStream<TcpStream>, String> {
        let found = lookup_host((target.host.as_str(), target.port)).await.map_err(|why| root_cause(&why))?;
        let addresses = allowed_addresses(&target.host, chosen, found)?;
        let stream = net::dial::connect_to_any(&addresses).await.map_err(|why| root_cause(&why))?;
        let connector = TlsConnector::from(self.tls.clone());
        connector.connect(target.name.clone(), stream).await.map_err(|why| explain(&why.to_string()))
    }
}

/// Formats a TLS error, with an explanation for the obscure `CaUsedAsEndEntity`, which results from a common mistake in
/// generating certificates.
fn explain(why: &str) -> String {
    if !why.contains("CaUsedAsEndEntity") {
        return format!("TLS: {why}");
    }
    "TLS: the server presented a CA certificate (CA:TRUE), such as `openssl req -x509` creates. Give the server a \
     certificate issued by a CA, and add that CA to the bundle"
        .into()
}

async fn read(response: Response<Incoming>) -> Result<Bytes, Failure> {
    match response.status() {
        StatusCode::OK => {}
        status if status.is_redirection() => return Err(format!("status {status}; redirects are not followed").into()),
        status => {
            return Err(Failure {
                why: format!("status {status}"),
                retry_after: net::http::retry_after(response.headers()),
            });
        }
    }
    let body = Limited::new(response.into_body(), MAX_BODY).collect().await;
    body.map(http_body_util::Collected::to_bytes).map_err(|why| {
        let why = if why.is::<http_body_util::LengthLimitError>() {
            format!("the response exceeds the limit of {MAX_BODY} bytes")
        } else {
            why.to_string()
        };
        why.into()
    })
}

/// Returns whether two https URLs have the same host.
pub(super) fn same_host(one: &str, other: &str) -> Result<bool, String> {
    Ok(Target::from_url(one)?.host.eq_ignore_ascii_case(&Target::from_url(other)?.host))
}

/// A parsed https URL: the host and port to connect to, the TLS server name and the request URI.
struct Target {
    uri: Uri,
    host: String,
    port: u16,
    name: ServerName<'static>,
}

impl Target {
    fn from_url(url: &str) -> Result<Self, String> {
        let wrong = |why: &str| format!("{url:?} is not a usable https URL: {why}");
        let uri: Uri = url.parse().map_err(|why: http::uri::InvalidUri| wrong(&why.to_string()))?;
        let authority = uri.authority().filter(|_| uri.scheme_str() == Some("https"));
        let authority = authority.filter(|authority| !authority.as_str().contains('@'));
        let authority = authority.ok_or_else(|| wrong("it must start with https://host"))?;
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
        let port = authority.port_u16().unwrap_or(443);
        let name = ServerName::try_from(host.clone()).map_err(|why| wrong(&why.to_string()))?;
        Ok(Self { uri, host, port, name })
    }

    fn request(&self) -> Result<Request<Empty<Bytes>>, String> {
        let path = self.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
        let host = self.uri.authority().map_or(self.host.as_str(), http::uri::Authority::as_str);
        let request = Request::get(path)
            .header(header::HOST, host)
            .header(header::ACCEPT, ACCEPTED)
            // Ask for an uncompressed response. Without `Accept-Encoding`, the server may choose any content encoding
            // (RFC 9110 section 12.5.3).
            .header(header::ACCEPT_ENCODING, "identity")
            .header(header::CONNECTION, "close");
        request.body(Empty::new()).map_err(|why| why.to_string())
    }
}

#[cfg(test)]
mod tests;
