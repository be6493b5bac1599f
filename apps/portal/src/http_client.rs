//! An HTTP client for the identity provider, with time and size limits and no redirects, and its error type.

use std::time::Duration;

use crypto::Certificate;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, header};
use net::http::Limits;
use oauth2::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::Client;

use crate::{PortalError, Result, config::is_trusted_url};

/// Users wait for a request before every signature. The key sets of large providers are around 10 KiB.
const LIMITS: Limits = Limits { timeout: Duration::from_secs(8), max_body_bytes: 1 << 20 };

#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ProviderError {
    /// The provider is currently unavailable.
    #[error("{0}")]
    Unanswered(String),
    /// The portal or its client registration is misconfigured, so no user can sign in.
    #[error("{0}")]
    Settings(String),
    /// The provider rejected the user, who has either left the organisation or must sign in again.
    #[error("{0}")]
    Refused(String),
    /// The user must sign in again. This implies nothing about whether the user still belongs to the organisation.
    #[error("{0}")]
    Ended(String),
    /// A token or response failed verification.
    #[error("{0}")]
    False(String),
}

pub(crate) fn verification_error(why: impl Into<String>) -> ProviderError {
    ProviderError::False(why.into())
}

pub(crate) type ProviderResult<T> = Result<T, ProviderError>;

#[derive(Debug, Clone)]
pub(crate) struct HttpClient(Client);

impl HttpClient {
    /// Creates a client that trusts `authorities` in addition to the system roots.
    pub(crate) fn new(authorities: &[Certificate]) -> Result<Self> {
        let tls = net::tls::trusting_system(authorities).map_err(|why| {
            let why = format!(
                "{why}. Install the ca-certificates package, or specify a file that contains the identity provider's \
                 CA certificate"
            );
            PortalError::setting("provider.ca_file", why)
        })?;
        let client = net::http::builder(tls).build();
        client.map(Self).map_err(|why| PortalError::Setting(format!("failed to set up TLS: {why}")))
    }

    /// Sends a GET request with an optional bearer token. Returns the status and body.
    pub(crate) async fn get(&self, url: &str, token: Option<&str>) -> ProviderResult<(u16, Vec<u8>)> {
        let authorization = token.map(|token| format!("Bearer {token}"));
        let mut request = build_request(url, Vec::new(), authorization.as_deref())?;
        let json = HeaderValue::from_static("application/json, application/jwk-set+json");
        request.headers_mut().insert(header::ACCEPT, json);
        let response = self.send(request).await?;
        Ok((response.status().as_u16(), response.into_body()))
    }

    /// Posts a form with an optional `Authorization` header, and returns the response's HTTP status code.
    pub(crate) async fn post(
        &self,
        url: &str,
        fields: &[(&str, &str)],
        authorization: Option<&str>,
    ) -> ProviderResult<u16> {
        let form = serde_urlencoded::to_string(fields).map_err(|why| ProviderError::Unanswered(why.to_string()))?;
        let mut request = build_request(url, form.into_bytes(), authorization)?;
        *request.method_mut() = Method::POST;
        let urlencoded = HeaderValue::from_static("application/x-www-form-urlencoded");
        request.headers_mut().insert(header::CONTENT_TYPE, urlencoded);
        Ok(self.send(request).await?.status().as_u16())
    }

    async fn send(&self, request: HttpRequest) -> ProviderResult<HttpResponse> {
        let (head, body) = request.into_parts();
        let url = head.uri.to_string();
        if !is_trusted_url(&url) {
            return Err(ProviderError::Unanswered(format!(
                "the identity provider specified a URL that does not use HTTPS: {url}"
            )));
        }
        let request = self.0.request(head.method.clone(), &url).headers(head.headers);
        let request = if head.method == Method::GET { request } else { request.body(body) };
        let response = LIMITS.fetch(request).await.map_err(|why| ProviderError::Unanswered(format!("{url}: {why}")))?;
        Ok(response.map(|body| body.to_vec()))
    }
}

impl<'c> AsyncHttpClient<'c> for HttpClient {
    type Error = ProviderError;
    type Future = BoxFuture<'c, ProviderResult<HttpResponse>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}

/// Builds a request to a URL supplied by the identity provider.
fn build_request(url: &str, body: Vec<u8>, authorization: Option<&str>) -> ProviderResult<HttpRequest> {
    let mut request = HttpRequest::new(body);
    *request.uri_mut() = url
        .parse()
        .map_err(|_| ProviderError::Unanswered(format!("the identity provider specified an invalid URL: {url:?}")))?;
    if let Some(authorization) = authorization {
        let value = HeaderValue::from_str(authorization);
        let mut value = value
            .map_err(|_| ProviderError::Unanswered("the identity provider returned a malformed access token".into()))?;
        value.set_sensitive(true);
        request.headers_mut().insert(header::AUTHORIZATION, value);
    }
    Ok(request)
}
