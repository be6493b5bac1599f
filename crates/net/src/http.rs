//! The settings that all HTTP clients share, and requests with limits on their time and size.

use std::{
    error::Error,
    time::{Duration, SystemTime},
};

use crypto::Zeroizing;
use reqwest::{
    ClientBuilder, RequestBuilder, Response,
    header::{ACCEPT_ENCODING, DATE, HeaderMap, HeaderValue, RETRY_AFTER},
    redirect::Policy,
};
use rustls::{ClientConfig, crypto::aws_lc_rs};

use crate::proxy;

/// Returns the builder for an HTTP client. It follows no redirects, and reaches other machines through the proxy that the
/// environment specifies.
pub fn builder(tls: ClientConfig) -> ClientBuilder {
    shared_settings().tls_backend_preconfigured(tls)
}

/// Like [`builder`], but the client accepts any certificate. Use it only for documents that authenticate themselves.
pub fn builder_trusting_anybody() -> ClientBuilder {
    // reqwest builds this TLS configuration from the default provider. Installing one fails only if there already is one.
    let _ = aws_lc_rs::default_provider().install_default();
    shared_settings().tls_danger_accept_invalid_certs(true)
}

fn shared_settings() -> ClientBuilder {
    ClientBuilder::new()
        .redirect(Policy::none())
        // If a caller enables redirects, this header would leak the previous URL and any token in its query.
        .referer(false)
        .proxy(proxy::for_any_server())
        // Without this header, a server can choose any content encoding (RFC 9110 section 12.5.3).
        .default_headers(HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]))
}

/// The reason why a request has no complete response. It never contains the URL, whose query can hold a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    /// The response did not end within this time.
    #[error("no response within {} seconds", .0.as_secs())]
    Timeout(Duration),
    /// The body exceeds this number of bytes.
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    /// The connection or the request failed, for this [`root_cause`].
    #[error("{0}")]
    Connection(String),
}

/// The limits of a request whose response is held in memory.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum time from name resolution to the last byte of the response.
    pub timeout: Duration,
    pub max_body_bytes: usize,
}

impl Limits {
    /// Sends a request and reads its response, whatever the status.
    pub async fn fetch(self, request: RequestBuilder) -> Result<http::Response<Zeroizing<Vec<u8>>>, HttpError> {
        let mut response = self.send(request).await?;
        let mut whole = http::Response::new(self.read(&mut response).await?);
        *whole.status_mut() = response.status();
        *whole.headers_mut() = std::mem::take(response.headers_mut());
        Ok(whole)
    }

    /// Sends a request, and returns as soon as the response's headers have arrived.
    pub async fn send(self, request: RequestBuilder) -> Result<Response, HttpError> {
        request.timeout(self.timeout).send().await.map_err(|why| self.explain(why))
    }

    /// Reads the body of a response that [`Self::send`] returned.
    pub async fn read(self, response: &mut Response) -> Result<Zeroizing<Vec<u8>>, HttpError> {
        let mut body = Zeroizing::new(Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(|why| self.explain(why))? {
            if body.len() + chunk.len() > self.max_body_bytes {
                return Err(HttpError::TooLarge(self.max_body_bytes));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    fn explain(self, error: reqwest::Error) -> HttpError {
        match error.is_timeout() {
            true => HttpError::Timeout(self.timeout),
            false => HttpError::Connection(root_cause(&error.without_url())),
        }
    }
}

/// Returns the innermost cause of a connection or request error. That cause is the most specific, whereas the outer
/// errors only repeat the URL.
pub fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// Returns the delay requested by the `Retry-After` header, which is either a number of seconds or a date (RFC 9110
/// section 10.2.3). A date is measured against the response's `Date` header, to tolerate clock skew between client and
/// server.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let asked = text(RETRY_AFTER)?;
    if let Ok(seconds) = asked.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |text| httpdate::parse_http_date(text).ok();
    let end = date(asked)?;
    let now = text(DATE).and_then(date).unwrap_or_else(SystemTime::now);
    Some(end.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use rustls::RootCertStore;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    const LIMITS: Limits = Limits { timeout: Duration::from_secs(60), max_body_bytes: 4 };

    /// Fetches from a server that sends `response` and keeps the connection open.
    async fn fetch(limits: Limits, response: &'static str) -> Result<(u16, Vec<u8>), HttpError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            while stream.read(&mut [0; 1024]).await.is_ok_and(|length| length > 0) {
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        let client = builder(crate::tls::trusting_only(RootCertStore::empty()).unwrap()).build().unwrap();
        let response = limits.fetch(client.get(url)).await?;
        Ok((response.status().as_u16(), response.body().to_vec()))
    }

    #[tokio::test]
    async fn redirect_is_returned_instead_of_followed() {
        let redirect = "HTTP/1.1 302 Found\r\nlocation: /other\r\ncontent-length: 4\r\n\r\nmove";
        assert_eq!(fetch(LIMITS, redirect).await, Ok((302, b"move".to_vec())));
    }

    #[tokio::test]
    async fn body_is_limited_in_size_and_time() {
        let large = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nlarge";
        assert_eq!(fetch(LIMITS, large).await, Err(HttpError::TooLarge(4)));
        let timeout = Duration::from_millis(100);
        let unfinished = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nun";
        assert_eq!(fetch(Limits { timeout, ..LIMITS }, unfinished).await, Err(HttpError::Timeout(timeout)));
    }
}
