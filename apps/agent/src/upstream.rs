//! The target service of a request, and the identity used to call it.

use std::sync::Arc;

use client::{
    API_VERSION, AccessWithdrawal, Answer, Body, MemberRequest, Precondition, RequestFilter, Service, Switch, TxId,
    WriteLog,
};
use crypto::Zeroizing;
use futures_util::future::BoxFuture;
use http::Method;
use serde_json::Value;

use crate::{
    caller::Caller,
    link::{PinCheck, ServiceLink},
    reply::Failure,
};

/// The service and identity for one request. The service is either the configured service or the service specified in
/// the request's headers.
#[derive(Debug)]
pub(crate) struct Upstream {
    link: Option<Arc<ServiceLink>>,
    caller: Option<Arc<Caller>>,
    /// Bearer token forwarded from the request. It is used instead of the agent's identity.
    forwarded: Option<Zeroizing<String>>,
    /// Whether the request is read-only. The upstream method cannot show this, because the service uses `POST` for many
    /// reads.
    is_read: bool,
    /// Authorises the signatures, and filters the requests of the typed client.
    guard: Option<Arc<dyn SigningGuard>>,
}

impl Upstream {
    pub(crate) fn new(
        link: Option<Arc<ServiceLink>>,
        caller: Option<Arc<Caller>>,
        forwarded: Option<Zeroizing<String>>,
    ) -> Self {
        Self { link, caller, forwarded, is_read: false, guard: None }
    }

    pub(crate) fn with_guard(self, guard: Option<Arc<dyn SigningGuard>>) -> Self {
        Self { guard, ..self }
    }

    /// Marks the request as read-only if the client's method is `GET`.
    pub(crate) fn for_method(self, method: &Method) -> Self {
        Self { is_read: method == Method::GET, ..self }
    }

    /// Returns the link to the target service.
    ///
    /// # Errors
    /// Returns 500 if there is no service. cgs-client uses this status, and its clients expect it.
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
    /// Returns 500 if there is none, as cgs-client does.
    pub(crate) fn caller(&self) -> Result<&Arc<Caller>, Failure> {
        self.caller.as_ref().ok_or_else(Failure::not_configured)
    }

    /// Returns the caller's token, or `None` if the caller is a member.
    ///
    /// # Errors
    /// Returns 502 if the token provider does not supply a token.
    pub(crate) async fn token(&self) -> Result<Option<Zeroizing<String>>, Failure> {
        if let Some(token) = &self.forwarded {
            return Ok(Some(token.clone()));
        }
        match self.caller()?.tokens() {
            Some(source) => source.token().await.map(Some),
            None => Ok(None),
        }
    }

    /// Sends a request to the application API. `path` is relative to `/app/` and may include a query.
    ///
    /// # Errors
    /// Returns the service's status and body if it rejects the request. Also fails on connection errors.
    pub(crate) async fn app(&self, method: Method, path: &str, body: Body) -> Result<Answer, Failure> {
        let link = self.link()?;
        let token = self.token().await?;
        let token = token.as_ref().map(|token| token.as_str());
        let path = format!("/app/{path}");
        let answer = match body {
            Body::Empty if self.is_read => link.read(method, &path, token).await?,
            body => link.send(method, &path, body, token).await?,
        };
        error_for_status(answer)
    }

    /// Sends a request that gives consent or stores a secret under a contract. It first reads the contract's consent
    /// status and attaches the transaction ID of that read to the request as a precondition (D56). `contract` is an
    /// encoded path segment.
    ///
    /// # Errors
    /// See [`Self::app`].
    pub(crate) async fn grant<F>(&self, contract: &str, request: impl Fn(Arc<Service>) -> F) -> Result<Answer, Failure>
    where
        F: Future<Output = client::Result<Answer>>,
    {
        let token = self.token().await?;
        let token = token.as_ref().map(|token| token.as_str());
        // Read the contract's consent status to obtain a transaction ID for the precondition. `Service::precondition`
        // does the same read, but this version accepts any contract ID and uses the link's retries.
        let status = format!("/app/contracts/{contract}/runtimeoptions/execution/status");
        let read = self.link()?.read(Method::POST, &status, token).await?;
        if read.status >= 500 {
            return Err(Failure::from_service_response(&read));
        }
        // Continue even if the service refused to return the consent status, because the write that follows will report
        // its own error.
        let precondition = Precondition::from(read.tx_id.unwrap_or_default());
        let request = |service: Arc<Service>| request(Arc::new(service.unchanged_since(precondition)));
        let sending = self.link()?.send_with(token, request);
        let remedy = format!("To review and accept the risks, open the agent's page /ui/contracts/{contract}/risks.");
        error_for_status(sending.await.map_err(|why| why.with_remedy(&remedy))?)
    }

    /// Gives or withdraws consent to a contract, or to one option of a user document. The IDs are encoded path segments.
    ///
    /// # Errors
    /// See [`Self::app`].
    pub(crate) async fn consent(
        &self,
        contract: &str,
        document: Option<&str>,
        option: &str,
        to: Switch,
    ) -> Result<Answer, Failure> {
        let request = |service: Arc<Service>| async move { service.send_consent(contract, document, option, to).await };
        if to == Switch::Enabled {
            return self.grant(contract, request).await;
        }
        self.keep_withdrawal(&match document {
            Some(document) => AccessWithdrawal::document(contract, document, option),
            None => AccessWithdrawal::contract(contract),
        });
        let token = self.token().await?;
        let token = token.as_ref().map(|token| token.as_str());
        error_for_status(self.link()?.send_with(token, request).await?)
    }

    /// Keeps a member's withdrawal before any request, because even opening the connection can fail. A user's withdrawal
    /// is not kept, because a later token could be another user's.
    pub(crate) fn keep_withdrawal(&self, withdrawal: &AccessWithdrawal) {
        if let (Some(link), Some(member)) = (&self.link, self.member_id()) {
            link.keep_withdrawal(member, withdrawal);
        }
    }

    /// Keeps and sends withdrawals, if the guard allows it.
    ///
    /// # Errors
    /// Returns 503 `WithdrawalPending` for any failure after which the profile will send a withdrawal again.
    pub(crate) async fn withdraw_access(&self, withdrawals: &[AccessWithdrawal]) -> Result<(), Failure> {
        let writes = &WriteLog::default();
        let request = async {
            withdrawals.iter().for_each(|withdrawal| self.keep_withdrawal(withdrawal));
            match self
                .signed(|service| async move { service.logging_writes(writes).withdraw_access(withdrawals).await })
                .await
            {
                Err(why) if self.link()?.is_any_pending(withdrawals) => {
                    Err(Failure::new(503, "WithdrawalPending", why.message()))
                }
                outcome => outcome,
            }
        };
        self.guarded(writes, request).await
    }

    /// Runs `request` if the guard allows it, and reports to the guard its outcome and what it has logged in `writes`.
    async fn guarded<T>(
        &self,
        writes: &WriteLog,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let Some(guard) = &self.guard else { return request.await };
        guard.before().await?;
        let answer = request.await;
        let failure = answer.as_ref().err().cloned();
        guard.after(&writes.transactions(), failure.as_ref()).await;
        answer
    }

    /// Reads from the public governance API. `path` is relative to `/gov/` and may include a query. The API version is
    /// appended.
    ///
    /// # Errors
    /// See [`Self::app`].
    pub(crate) async fn gov(&self, path: &str) -> Result<Answer, Failure> {
        self.get(&with_version(path)).await
    }

    /// Reads a public endpoint. `path` starts with `/`.
    ///
    /// # Errors
    /// See [`Self::app`].
    pub(crate) async fn get(&self, path: &str) -> Result<Answer, Failure> {
        let link = self.link()?;
        let mut answer = link.send(Method::GET, path, Body::Empty, None).await?;
        // Under members-only governance, as on every strict service, a user must present its token here too.
        if answer.status == 401
            && (self.caller.is_some() || self.forwarded.is_some())
            && let Some(token) = self.token().await?
        {
            answer = link.send(Method::GET, path, Body::Empty, Some(&token)).await?;
        }
        error_for_status(answer)
    }

    /// Signs and submits a member request, and returns the service's response unchanged.
    ///
    /// # Errors
    /// See [`Self::app`]. Also returns 400 `PrivateKeyInRequest` if the request would publish a private key.
    pub(crate) async fn submit(&self, request: MemberRequest<'_>) -> Result<Answer, Failure> {
        self.require_member()?;
        let link = self.link()?;
        self.signed(|service| async move {
            // Sign only once, so that the service recognises a retry as the same request.
            let (path, body) = service.sign(request).await?;
            error_for_status(link.send(Method::POST, &path, body, None).await?)
        })
        .await
    }

    /// Signs and submits a proposal.
    ///
    /// # Errors
    /// See [`Self::submit`].
    pub(crate) async fn propose(&self, proposal: &Value) -> Result<Answer, Failure> {
        self.submit(MemberRequest::Proposal(&proposal.to_string())).await
    }

    /// Signs and submits a ballot, `{"ballot": "…"}`.
    ///
    /// # Errors
    /// See [`Self::submit`]. Also returns 404 if no proposal has this ID.
    pub(crate) async fn ballot(&self, proposal: &str, ballot: &Value) -> Result<Answer, Failure> {
        let request = MemberRequest::Ballot { proposal: segment(proposal)?, ballot: &ballot.to_string(), reason: None };
        self.submit(request).await
    }

    /// Withdraws one of the member's proposals.
    ///
    /// # Errors
    /// See [`Self::ballot`].
    pub(crate) async fn withdraw(&self, proposal: &str) -> Result<Answer, Failure> {
        self.submit(MemberRequest::Withdrawal(segment(proposal)?)).await
    }

    /// Runs `request`, which sends a signed request through the typed service client. Beforehand, checks that the
    /// service's ledger still contains the pinned receipt's transaction. Afterwards, advances the pinned receipt.
    ///
    /// # Errors
    /// Fails if the pinned receipt check or `request` fails.
    pub(crate) async fn signed<T, E, F>(&self, request: impl FnOnce(Arc<Service>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, E>>,
        Failure: From<E>,
    {
        let link = self.link()?;
        let service = self.service().await?;
        // A copy of the service running from an older disk can return plausible transaction IDs, so check the pinned
        // receipt before signing anything.
        link.service().await?.check_stored_pin().await?;
        let answer = request(service).await?;
        // A failure to update the pinned receipt is only a warning, because the signed request has already taken
        // effect. If the service loses that transaction, the next request is refused.
        link.keep_pin_or_warn().await;
        Ok(answer)
    }

    /// Returns the member's ID, or `None` if the request is made as a user.
    pub(crate) fn member_id(&self) -> Option<&str> {
        self.caller.as_ref().filter(|_| self.forwarded.is_none())?.member_id()
    }

    /// Returns the member's ID.
    ///
    /// # Errors
    /// Returns 500 with cgs-client's message if the caller is a user, since users cannot sign.
    pub(crate) fn require_member(&self) -> Result<&str, Failure> {
        self.member_id().ok_or_else(Failure::not_configured)
    }

    /// Returns a typed client for the service.
    ///
    /// # Errors
    /// Fails if the connection cannot be opened, no token is available, or the pinned receipt check fails.
    pub(crate) async fn service(&self) -> Result<Arc<Service>, Failure> {
        let service = match self.token().await? {
            Some(token) => self.link()?.service_as(&token).await?,
            None => self.link()?.service().await?,
        };
        Ok(match &self.guard {
            Some(guard) => Arc::new(service.filtered(guard.clone())),
            None => service,
        })
    }
}

fn error_for_status(answer: Answer) -> Result<Answer, Failure> {
    if answer.status < 400 {
        return Ok(answer);
    }
    let failure = Failure::from_service_response(&answer);
    match answer.success() {
        Err(why) if why.is_outcome_unknown() => Err(why.into()),
        _ => Err(failure),
    }
}

fn with_version(path: &str) -> String {
    format!("/gov/{path}{}{API_VERSION}", if path.contains('?') { '&' } else { '?' })
}

/// Validates that a proposal ID is safe to use in a path.
///
/// # Errors
/// Returns 404, as the service does for any unknown ID.
pub(crate) fn segment(id: &str) -> Result<&str, Failure> {
    let is_safe = !id.is_empty() && id.len() <= 256 && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if is_safe {
        return Ok(id);
    }
    Err(Failure::new(404, "ProposalNotFound", "A proposal ID can contain only letters and digits."))
}

// Access to the agent's service and identity for a web UI in the same process.

/// Authorises requests that commit the member to something, and observes their outcome. A multi-user web UI creates one
/// guard per browser request, and the guard also filters every request that is sent to the service for it.
pub trait SigningGuard: RequestFilter {
    /// Called before [`Self::before`] by a form whose choices only its handler can read, such as a file upload. `action`
    /// is a phrase such as `store the key claims`.
    fn describe(&self, _action: &str) {}

    /// Called before [`Self::before`] by a form that allows trusted hosts to read data that they could not read before.
    fn allow_trusted_host(&self) {}

    /// Called before the member's identity is used. If this returns an error, nothing is sent and the error becomes the
    /// response.
    fn before(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Called after the request, with the transactions that it wrote and its error if it failed.
    fn after<'a>(&'a self, written: &'a [TxId], failure: Option<&'a Failure>) -> BoxFuture<'a, ()>;
}

/// A connection to the configured service, using the agent's identity.
#[derive(Debug)]
pub struct Session {
    pub(crate) upstream: Upstream,
    pub(crate) service: Arc<Service>,
}

impl Session {
    /// Returns the service client, for reads and for changes that need no signature.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Returns the member's ID, or `None` if the agent acts for a user.
    pub fn member_id(&self) -> Option<&str> {
        self.upstream.member_id()
    }

    /// Makes [`Self::service`] send identical reads only once. See [`Service::sharing_reads`].
    pub fn share_reads(&mut self) {
        self.service = Arc::new(self.service.sharing_reads());
    }

    /// Sends a request that commits the caller to something, such as a vote or a proposal. The service's ledger must
    /// contain everything that this agent has seen, and the pinned receipt is advanced afterwards.
    ///
    /// # Errors
    /// Fails if the guard refuses, or if the pinned receipt check or the request fails.
    pub async fn signed<T, F>(&self, request: impl FnOnce(Arc<Service>) -> F) -> Result<T, Failure>
    where
        F: Future<Output = client::Result<T>>,
    {
        let writes = &WriteLog::default();
        let request = |service: Arc<Service>| request(Arc::new(service.logging_writes(writes)));
        self.upstream.guarded(writes, Box::pin(self.upstream.signed(request))).await
    }

    /// Returns the last successful check of the service's history against the pinned receipt.
    #[must_use]
    pub fn pinned(&self) -> Option<PinCheck> {
        self.upstream.link().ok()?.pinned()
    }
}
