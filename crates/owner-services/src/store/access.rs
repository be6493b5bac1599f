//! Authorised requests for single files in a store.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use object_store::client::{HttpRequest, HttpRequestBody};
use reqwest::{
    Client, Method, RequestBuilder, Response, StatusCode,
    header::{CONTENT_RANGE, HeaderMap},
};

use super::{Store, credential::Credential, refusal::Refusal};
use crate::{Endpoint, Network, OwnerError, Result, Step, backoff::Backoff, request, retry::Outlook};

/// A store whose settings have been checked, and the HTTP client for its server.
#[derive(Debug, Clone)]
pub(super) struct StoreAccess {
    pub(super) store: Store,
    pub(super) endpoint: Endpoint,
    pub(super) http: Client,
    /// Whether the server handled the last request, which shows that a failure is an outage and not a wrong address.
    was_available: Arc<AtomicBool>,
}

impl StoreAccess {
    pub(super) fn new(store: &Store, network: &Network) -> Result<Self> {
        let endpoint = store.endpoint()?;
        Ok(Self { store: store.clone(), http: network.client(&endpoint)?, was_available: Arc::default(), endpoint })
    }

    /// Returns access to the same store under other network rules.
    pub(super) fn with_network(&self, network: &Network) -> Result<Self> {
        Ok(Self { http: network.client(&self.endpoint)?, ..self.clone() })
    }

    /// Sends an authorised request, and waits longer for the server if a transfer would otherwise be lost.
    pub(super) async fn send_with_retries(
        &self,
        step: Step,
        build: impl Fn() -> Result<RequestBuilder> + Send + Sync,
    ) -> Result<Response> {
        let mut backoff = match step {
            _ if self.was_available.load(Ordering::Relaxed) => Backoff::transfer(),
            Step::Upload => Backoff::upload_start(),
            _ => Backoff::brief(),
        };
        let outcome = request::send(step, &self.endpoint, &mut backoff, build).await;
        // After a failure, a caller's own retries must not multiply the long wait.
        let was_available = matches!(outcome, Ok((_, Outlook::Final)));
        self.was_available.store(was_available, Ordering::Relaxed);
        outcome.map(|(response, _)| response)
    }

    /// Sends a request without a body for the file `name`. The statuses 412 and 416 are not refusals, because they
    /// answer the caller's `If-Match` and `Range` headers.
    pub(super) async fn send(
        &self,
        step: Step,
        credential: &Credential,
        method: Method,
        name: &str,
        headers: HeaderMap,
    ) -> Result<Result<Response, Refusal>> {
        let url = self.store.url_of(&self.endpoint, name)?;
        let unsigned = |why: &dyn std::fmt::Display| {
            let fix = "Check the storage's address and the file's name.";
            OwnerError::invalid(format!("the request for {name} cannot be signed: {why}"), fix)
        };
        let mut signed = HttpRequest::new(HttpRequestBody::empty());
        *signed.method_mut() = method.clone();
        *signed.uri_mut() = url.as_str().parse::<http::Uri>().map_err(|why| unsigned(&why))?;
        credential.authorise(&mut signed).map_err(|why| unsigned(&why))?;
        // The caller's headers are added after signing, since they can hold an ETag that is not valid UTF-8.
        let mut all = signed.into_parts().0.headers;
        all.extend(headers);
        let build = || Ok(self.http.request(method.clone(), url.clone()).headers(all.clone()));
        let response = self.send_with_retries(step, build).await?;
        let status = response.status();
        if status.is_success() || [StatusCode::PRECONDITION_FAILED, StatusCode::RANGE_NOT_SATISFIABLE].contains(&status)
        {
            return Ok(Ok(response));
        }
        Ok(Err(self.refusal(credential, &all, response).await))
    }

    /// Reads the error response to a request that had the headers `sent`.
    pub(super) async fn refusal(&self, credential: &Credential, sent: &HeaderMap, response: Response) -> Refusal {
        let mut secrets = credential.secrets();
        let authorisation = sent.get(reqwest::header::AUTHORIZATION);
        secrets.extend(authorisation.and_then(|value| value.to_str().ok()));
        Refusal::read(&self.endpoint, response, &secrets).await
    }
}

/// Returns a file's total length in bytes from the `Content-Range` header of a response.
pub fn whole_length(headers: &HeaderMap) -> Option<u64> {
    let (_, length) = headers.get(CONTENT_RANGE)?.to_str().ok()?.rsplit_once('/')?;
    length.parse().ok()
}
