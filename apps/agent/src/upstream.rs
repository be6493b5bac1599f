//! The service that a request is for, with the identity that it uses.

use std::{fmt::Debug, pin::Pin, sync::Arc};

use client::{API_VERSION, Answer, Body, MemberRequest, Precondition, Service, TxId};
use crypto::Zeroizing;
use http::Method;
use serde_json::Value;

use crate::{
    caller::Caller,
    link::{Pinned, ServiceLink},
    reply::Failure,
};

/// A service with the identity that a request uses: the configured service, or the one that headers of the request name.
#[derive(Debug)]
pub(crate) struct Upstream {
    link: Option<Arc<ServiceLink>>,
    caller: Option<Arc<Caller>>,
    /// Token of the request, which replaces the identity of the agent.
    forwarded: Option<Zeroizing<String>>,
    /// Whether the request only reads. The service has many reads with the method `POST`.
    is_read: bool,
}

impl Upstream {
    pub(crate) fn new(
        link: Option<Arc<ServiceLink>>,
        caller: Option<Arc<Caller>>,
        forwarded: Option<Zeroizing<String>>,
    ) -> Self {
        Self {
            link,
            caller,
            forwarded,
            is_read: false,
        }
    }

    /// Returns the service for a request with this method. Those with `GET` change nothing.
    pub(crate) fn for_method(self, method: &Method) -> Self {
        Self {
            is_read: method == Method::GET,
            ..self
        }
    }

    /// Returns the connection.
    ///
    /// # Errors
    /// 500 without a service: cgs-client has this status, and its clients know it.
    pub(crate) fn link(&self) -> Result<&Arc<ServiceLink>, Failure> {
        self.link.as_ref().ok_or_else(|| {
            let message = "CCF endpoint is mandatory. Invoke /configure first, or specify the service in the \
                 x-ms-ccf-endpoint header.";
            Failure::unconfigured(message)
        })
    }

    /// Returns the configured identity.
    ///
    /// # Errors
    /// 500 without one, as cgs-client.
    pub(crate) fn caller(&self) -> Result<&Arc<Caller>, Failure> {
        self.caller.as_ref().ok_or_else(Failure::not_configured)
    }

    /// Returns the token of the caller; `None` for a member.
    ///
    /// # Errors
    /// 502 if the provider of the tokens gives none.
    pub(crate) async fn token(&self) -> Result<Option<Zeroizing<String>>, Failure> {
        if let Some(token) = &self.forwarded {
            return Ok(Some(token.clone()));
        }
        match self.caller()?.tokens() {
            Some(source) => source.token().await.map(Some),
            None => Ok(None),
        }
    }

    /// Sends a request to the application. `path` begins after `/app/`, and may have a query.
    ///
    /// # Errors
    /// The status and body of a refusal, and errors of the connection.
    pub(crate) async fn app(&self, method: Method, path: &str, body: Body) -> Result<Answer, Failure> {
        let link = self.link()?;
        let token = self.token().await?;
        let token = token.as_ref().map(|token| token.as_str());
        let path = format!("/app/{path}");
        let answer = match body {
            Body::Empty if self.is_read => link.read(method, &path, token).await?,
            body => link.send(method, &path, body, token).await?,
        };
        accepted(answer)
    }

    /// Sends a request that gives consent or stores a secret under a contract, conditional on the current state (D56). `contract` is a
    /// path segment, and `path` begins after `/app/`.
    ///
    /// # Errors
    /// As [`Self::app`].
    pub(crate) async fn grant(
        &self,
        contract: &str,
        method: Method,
        path: &str,
        body: Body,
    ) -> Result<Answer, Failure> {
        let token = self.token().await?;
        let token = token.as_ref().map(|token| token.as_str());
        // The same read as in `Service::precondition`, but for any contract id and with the retries of the link.
        let status = format!("/app/contracts/{contract}/runtimeoptions/execution/status");
        let read = self.link()?.read(Method::POST, &status, token).await?;
        if read.status >= 500 {
            return Err(Failure::of(&read));
        }
        // If the read is refused, the write will report its own error.
        let precondition = Precondition::from(read.tx_id.unwrap_or_default());
        self.app(method, &precondition.add_to(path), body).await
    }

    /// Reads from the governance API, which is public. `path` begins after `/gov/`, and may have a query; the API version
    /// is added.
    ///
    /// # Errors
    /// As [`Self::app`].
    pub(crate) async fn gov(&self, path: &str) -> Result<Answer, Failure> {
        self.get(&with_version(path)).await
    }

    /// Reads a public endpoint. `path` starts with `/`.
    ///
    /// # Errors
    /// As [`Self::app`].
    pub(crate) async fn get(&self, path: &str) -> Result<Answer, Failure> {
        accepted(self.link()?.send(Method::GET, path, Body::Empty, None).await?)
    }

    /// Signs a request of the member, and returns the answer as the service has sent it.
    ///
    /// # Errors
    /// As [`Self::app`]; 400 `PrivateKeyInRequest` for a request that would publish a private key.
    pub(crate) async fn submit(&self, request: MemberRequest<'_>) -> Result<Answer, Failure> {
        self.require_member()?;
        let link = self.link()?;
        self.signed(|service| async move {
            // Signed once, so that the service recognises it if it is repeated.
            let (path, body) = service.sign(request).await?;
            accepted(link.send(Method::POST, &path, body, None).await?)
        })
        .await
    }

    /// Submits a proposal.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub(crate) async fn propose(&self, proposal: &Value) -> Result<Answer, Failure> {
        self.submit(MemberRequest::Proposal(&proposal.to_string())).await
    }

    /// Submits a ballot, `{"ballot": "…"}`.
    ///
    /// # Errors
    /// As [`Self::submit`]; 404 for an id that no proposal has.
    pub(crate) async fn ballot(&self, proposal: &str, ballot: &Value) -> Result<Answer, Failure> {
        let request = MemberRequest::Ballot {
            proposal: segment(proposal)?,
            ballot: &ballot.to_string(),
            reason: None,
        };
        self.submit(request).await
    }

    /// Withdraws a proposal of the member.
    ///
    /// # Errors
    /// As [`Self::ballot`].
    pub(crate) async fn withdraw(&self, proposal: &str) -> Result<Answer, Failure> {
        self.submit(MemberRequest::Withdrawal(segment(proposal)?)).await
    }

    /// Sends a signed request with a typed call. The service must continue the pin before, and the pin moves after it.
    ///
    /// # Errors
    /// Errors of the pin, and those of `request`.
    pub(crate) async fn signed<T, E, F>(&self, request: impl FnOnce(Arc<Service>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, E>>,
        Failure: From<E>,
    {
        let link = self.link()?;
        let service = self.service().await?;
        // A copy with an older disk may answer with transaction ids that look right, and must get no signature.
        link.service().await?.check_stored_pin().await?;
        let answer = request(service).await?;
        if let Err(why) = link.keep_pin().await {
            // The request has taken effect, and the next one is refused if the service has lost it.
            tracing::warn!(
                url = link.url(),
                why = why.message(),
                "failed to update the pinned receipt"
            );
        }
        Ok(answer)
    }

    /// Returns the id of the member; `None` for a user.
    pub(crate) fn member_id(&self) -> Option<&str> {
        self.caller.as_ref().filter(|_| self.forwarded.is_none())?.member_id()
    }

    /// Returns the id of the member.
    ///
    /// # Errors
    /// 500 with the text of cgs-client for a user, who cannot sign.
    pub(crate) fn require_member(&self) -> Result<&str, Failure> {
        self.member_id().ok_or_else(Failure::not_configured)
    }

    /// Returns the service for typed calls.
    ///
    /// # Errors
    /// Errors of the connection, of the token, and of the pin of the service.
    pub(crate) async fn service(&self) -> Result<Arc<Service>, Failure> {
        match self.token().await? {
            Some(token) => self.link()?.service_as(&token).await,
            None => self.link()?.service().await,
        }
    }
}

/// Returns the answer unless its status is an error.
fn accepted(answer: Answer) -> Result<Answer, Failure> {
    if answer.status < 400 {
        return Ok(answer);
    }
    let failure = Failure::of(&answer);
    match answer.success() {
        Err(why) if why.is_outcome_unknown() => Err(why.into()),
        _ => Err(failure),
    }
}

fn with_version(path: &str) -> String {
    format!("/gov/{path}{}{API_VERSION}", if path.contains('?') { '&' } else { '?' })
}

/// Returns a proposal id that is safe in a path.
///
/// # Errors
/// 404, as for any other id that the service does not know.
pub(crate) fn segment(id: &str) -> Result<&str, Failure> {
    let is_safe = !id.is_empty() && id.len() <= 256 && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if is_safe {
        return Ok(id);
    }
    Err(Failure::new(
        404,
        "ProposalNotFound",
        "A proposal ID can contain only letters and digits.",
    ))
}

// The agent's service and identity, for pages in the same process.

/// Decides on the requests that bind the member, and learns what came of them. Pages that several people use have one for each
/// request of a browser.
pub trait SigningGuard: Debug + Send + Sync {
    /// Called before the identity of the member is used. An error is the answer, and nothing is sent.
    fn before(&self) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + '_>>;

    /// Called afterwards, with the transactions that were written, and the error of a request that has failed.
    fn after<'a>(
        &'a self,
        written: &'a [TxId],
        failure: Option<&'a Failure>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
}

/// The configured service, opened with the identity of the agent.
#[derive(Debug)]
pub struct Session {
    pub(crate) upstream: Upstream,
    pub(crate) service: Arc<Service>,
    pub(crate) guard: Option<Arc<dyn SigningGuard>>,
}

impl Session {
    /// Returns the service, for requests that read, or change what needs no signature.
    #[must_use]
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Returns the id of the member; `None` for a user.
    #[must_use]
    pub fn member_id(&self) -> Option<&str> {
        self.upstream.member_id()
    }

    /// Has a guard decide on each request that binds the caller.
    #[must_use]
    pub fn with_guard(self, guard: Arc<dyn SigningGuard>) -> Self {
        Self {
            guard: Some(guard),
            ..self
        }
    }

    /// Sends a request that binds the caller, such as a vote or a proposal. The service must have all that this agent has
    /// seen before, and the agent remembers the answer.
    ///
    /// # Errors
    /// Errors of the pin, of the request, and of the guard.
    pub async fn signed<T, F>(&self, request: impl FnOnce(Arc<Service>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = client::Result<T>>,
    {
        let Some(guard) = &self.guard else {
            return self.upstream.signed(request).await;
        };
        guard.before().await?;
        let (answer, written) = client::with_writes(self.upstream.signed(request)).await;
        let failure = answer.as_ref().err().cloned();
        guard.after(&written, failure.as_ref()).await;
        answer
    }

    /// Returns the last check of the service's history.
    #[must_use]
    pub fn pinned(&self) -> Option<Pinned> {
        self.upstream.link().ok()?.pinned()
    }
}
