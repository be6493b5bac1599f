//! An HTTP client for the identity provider, with time and size limits and no redirects, and its error type.

use std::{sync::Arc, time::Duration};

use crypto::Certificate;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Method, header};
use oauth2::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::Client;
use rustls::{ClientConfig, crypto::aws_lc_rs};
use rustls_pki_types::CertificateDer;
use rustls_platform_verifier::Verifier;

use crate::{PortalError, Result, config::is_trusted_url};

/// Timeout for each request to the identity provider. Users wait for such a request before every signature.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum response size. The key sets of large providers are around 10 KiB.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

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
        let failed = |why: &dyn ToString| PortalError::Setting(format!("failed to set up TLS: {}", why.to_string()));
        let provider = Arc::new(aws_lc_rs::default_provider());
        let roots = authorities.iter().map(|authority| CertificateDer::from(authority.der().to_vec()));
        let verifier = Verifier::new_with_extra_roots(roots.collect::<Vec<_>>(), provider.clone());
        let verifier = verifier.map_err(|why| {
            let why = format!(
                "{why}. Install the ca-certificates package, or specify a file that contains the identity provider's \
                 CA certificate"
            );
            PortalError::setting("provider.ca_file", why)
        })?;
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|why| failed(&why))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        let client = net::proxy::client_builder()
            .tls_backend_preconfigured(tls)
            .timeout(TIMEOUT)
            .proxy(net::proxy::for_any_server())
            .build();
        client.map(Self).map_err(|why| failed(&why))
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
        let unanswered = |why: reqwest::Error| ProviderError::Unanswered(format!("{url}: {}", describe_error(why)));
        let request = self.0.request(head.method.clone(), &url).headers(head.headers);
        let request = if head.method == Method::GET { request } else { request.body(body) };
        let mut response = request.send().await.map_err(unanswered)?;
        let status = response.status();
        let headers: HeaderMap = response.headers().clone();
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unanswered)? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(ProviderError::Unanswered(format!(
                    "{url}: the response is larger than {MAX_RESPONSE_BYTES} bytes"
                )));
            }
            body.extend_from_slice(&chunk);
        }
        let mut answer = HttpResponse::new(body);
        *answer.status_mut() = status;
        *answer.headers_mut() = headers;
        Ok(answer)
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

fn describe_error(error: reqwest::Error) -> String {
    if error.is_timeout() {
        format!("no response within {} seconds", TIMEOUT.as_secs())
    } else {
        net::proxy::root_cause(&error.without_url())
    }
}
