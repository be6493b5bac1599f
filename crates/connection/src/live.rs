//! A service connection for long-running programs.
//!
//! A [`Connection`] stops working when the service gets a new certificate.
//! [`LiveService`] opens a connection on the first request and reopens it when necessary. It retries requests that a
//! busy service rejected, and checks for missing transactions after each service restart. It also tracks the cluster's
//! nodes, so that it keeps working after all the original nodes have been replaced.
//!
//! The command line, member agents and clean rooms differ only in how they open the service and where they store the
//! pinned receipt. Each provides this through a [`ServiceSource`].

mod nodes;

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;

pub use nodes::NODES_INTERVAL;

use crate::{Answer, ClientError, Connection, Result};

/// Maximum number of attempts per request.
const MAX_ATTEMPTS: u32 = 4;

/// Delay before the first retry. The delay doubles with each further retry.
const MIN_BACKOFF: Duration = Duration::from_millis(100);

/// Upper limit on the delay that the service can request with `Retry-After`.
const MAX_BACKOFF: Duration = Duration::from_secs(3);

/// How long to keep retrying a request that no node received. A restarting service refuses connections immediately.
const RETRY_WINDOW: Duration = Duration::from_secs(3);

/// How long to keep retrying a request whose response was lost. This leaves time for the nodes to elect a new primary,
/// even if the old primary hung while handling the request.
const LOST_RESPONSE_WINDOW: Duration = Duration::from_secs(10);

/// An application's error type that can wrap a [`ClientError`].
pub trait ServiceError: From<ClientError> + Send {
    /// Returns the wrapped [`ClientError`], or `None` for any other kind of error.
    fn as_client_error(&self) -> Option<&ClientError>;
}

impl ServiceError for ClientError {
    fn as_client_error(&self) -> Option<&ClientError> {
        Some(self)
    }
}

/// A [`Connection`], or a client that is built on one.
pub trait Connected: std::fmt::Debug + Send + Sync + 'static {
    /// Returns the connection through which the requests are sent.
    fn connection(&self) -> &Connection;
}

impl Connected for Connection {
    fn connection(&self) -> &Connection {
        self
    }
}

/// Defines how a program opens its service and where it stores the pinned receipt.
pub trait ServiceSource: Send + Sync {
    /// The client that the program uses.
    type Service: Connected;
    /// The error returned when the service cannot be used.
    type Error: ServiceError;

    /// Opens the service and checks that its ledger extends the history that this program has seen. `earlier` is the
    /// previously opened service, if any.
    fn open(
        &self,
        earlier: Option<Arc<Self::Service>>,
    ) -> impl Future<Output = Result<Self::Service, Self::Error>> + Send;

    /// Checks the pinned receipt against an open service, and advances it to the latest response.
    fn keep_pin(&self, service: &Self::Service) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// Checks that a restarted service still has every transaction that it reported before.
    fn check(&self, service: &Self::Service) -> impl Future<Output = Result<(), Self::Error>> + Send {
        self.keep_pin(service)
    }

    /// Returns whether requests can be sent over the existing connection to the service. If this returns `false`,
    /// [`LiveService`] opens a new connection.
    ///
    /// # Errors
    /// Fails if no requests at all should be sent for now, not even to check the service.
    fn admits(&self) -> Result<bool, Self::Error> {
        Ok(true)
    }

    /// Called when the service presents a different certificate from the trusted one, as it does after a recovery.
    /// Returns whether opening a new connection could verify the new certificate.
    fn can_follow(&self) -> bool {
        true
    }
}

/// A service connection that is opened on the first request and reopened when necessary.
#[derive(Debug)]
pub struct LiveService<S: ServiceSource> {
    source: S,
    opened: Mutex<OpenServiceState<S::Service>>,
    attempts: SingleFlight,
    /// Whether the latest check found that the service's ledger does not extend the pinned receipt.
    is_refused: Arc<AtomicBool>,
}

/// A future that opens or rechecks the service. It is boxed because callers nest it in their own futures, and the
/// compiler limits the nesting depth of types.
type RenewFuture<'a, T, E> = Pin<Box<dyn Future<Output = Result<Arc<T>, E>> + Send + 'a>>;

/// The most recently opened service.
#[derive(Debug)]
struct OpenServiceState<T> {
    service: Option<Arc<T>>,
    /// Whether the service has presented a different certificate since it was opened.
    is_outdated: bool,
}

impl<T: Connected> OpenServiceState<T> {
    /// Returns whether the connection must be replaced, because the service has a new certificate or the connection
    /// cannot learn any more node URLs.
    fn must_reopen(&self) -> bool {
        let is_full = |service: &Arc<T>| service.connection().is_full();
        self.is_outdated || self.service.as_ref().is_some_and(is_full)
    }
}

impl<S: ServiceSource> LiveService<S> {
    /// Creates the connection without sending anything.
    pub fn new(source: S) -> Self {
        let opened = Mutex::new(OpenServiceState { service: None, is_outdated: false });
        Self { source, opened, attempts: SingleFlight::default(), is_refused: Arc::default() }
    }

    /// Returns the [`ServiceSource`] that opens the service.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// Closes the connection and returns the [`ServiceSource`].
    pub fn into_source(self) -> S {
        self.source
    }

    /// Returns the service if it has been opened.
    pub fn opened(&self) -> Option<Arc<S::Service>> {
        self.opened.lock().service.clone()
    }

    /// Returns the open service, after ensuring that its ledger extends the pinned receipt and still has every
    /// transaction seen so far.
    ///
    /// # Errors
    /// Any error from [opening the service](ServiceSource::open). Callers that wait for the same attempt receive the
    /// same error.
    pub async fn service(&self) -> Result<Arc<S::Service>, S::Error> {
        self.attempts.run(|| self.usable_service(), self.renew()).await
    }

    fn usable_service(&self) -> Result<Option<Arc<S::Service>>, S::Error> {
        if !self.source.admits()? {
            return Ok(None);
        }
        let opened = self.opened.lock();
        let current = opened.service.as_ref().filter(|_| !opened.must_reopen());
        Ok(current.filter(|service| !service.connection().is_doubtful()).cloned())
    }

    /// Rechecks the open service, or opens a new connection if necessary.
    fn renew(&self) -> RenewFuture<'_, S::Service, S::Error> {
        Box::pin(async {
            let earlier = self.opened();
            let must_open_again = self.opened.lock().must_reopen();
            if let Some(service) = earlier.as_ref().filter(|_| !must_open_again)
                && self.source.admits()?
            {
                match self.record_check(self.source.check(service).await) {
                    Err(why) if is_service_changed(&why) && self.source.can_follow() => {}
                    checked => return checked.map(|()| service.clone()),
                }
            }
            let service = Arc::new(self.record_check(self.source.open(earlier).await)?);
            tokio::spawn(nodes::track_nodes(Arc::downgrade(&service), self.is_refused.clone()));
            *self.opened.lock() = OpenServiceState { service: Some(service.clone()), is_outdated: false };
            Ok(service)
        })
    }

    /// Checks the pinned receipt and advances it to the latest response. Does nothing if the service has not been
    /// opened.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service's ledger does not extend the pinned receipt.
    pub async fn keep_pin(&self) -> Result<(), S::Error> {
        match self.opened() {
            Some(service) => self.record_check(self.source.keep_pin(&service).await),
            None => Ok(()),
        }
    }

    /// Updates `is_refused` from the outcome of a pinned receipt check, and passes the outcome through.
    fn record_check<T>(&self, checked: Result<T, S::Error>) -> Result<T, S::Error> {
        match &checked {
            Ok(_) => self.is_refused.store(false, Relaxed),
            Err(why) if matches!(why.as_client_error(), Some(ClientError::Forked { .. })) => {
                self.is_refused.store(true, Relaxed);
            }
            Err(_) => {}
        }
        checked
    }

    /// Calls `request` with the open service and returns the response, whatever its status. The request is retried
    /// while the service is busy, and after the service certificate changes. Set `is_repeatable` for an idempotent
    /// request, which is also retried if no response arrives, for long enough to ride out a restart.
    ///
    /// # Errors
    /// Any error from the request or from [`Self::service`].
    pub async fn send<F>(&self, is_repeatable: bool, request: impl Fn(Arc<S::Service>) -> F) -> Result<Answer, S::Error>
    where
        F: Future<Output = Result<Answer>>,
    {
        let started = Instant::now();
        let mut backoff = MIN_BACKOFF;
        let mut lost = LostResponse::default();
        for _ in 1..MAX_ATTEMPTS {
            let outcome = self.send_once(&request).await;
            let pause = match &outcome {
                // The service lost its primary while handling the request, so the outcome is unknown. The service is
                // not busy, so retry after the usual backoff and ignore `Retry-After`.
                Ok(answer) if is_repeatable && is_uncertain(answer) => backoff,
                Ok(answer) if is_busy(answer, is_repeatable) => {
                    answer.retry_after.map_or(backoff, |seconds| Duration::from_secs(seconds).min(MAX_BACKOFF))
                }
                Err(why) if is_repeatable && started.elapsed() < retry_window(why) => backoff,
                _ => return lost.resolve(outcome),
            };
            lost.record(&outcome);
            tokio::time::sleep(pause).await;
            backoff *= 2;
        }
        lost.resolve(self.send_once(&request).await)
    }

    async fn send_once<F>(&self, request: &impl Fn(Arc<S::Service>) -> F) -> Result<Answer, S::Error>
    where
        F: Future<Output = Result<Answer>>,
    {
        let mut service = self.service().await?;
        let mut answer = request(service.clone()).await;
        if matches!(answer, Err(ClientError::ServiceChanged { .. })) && self.mark_certificate_changed(&service) {
            // The service's certificate changed, so the request was never sent. It is safe to retry on a new
            // connection.
            service = self.service().await?;
            answer = request(service.clone()).await;
        }
        let answer = answer?;
        self.check_for_rollback(&service).await?;
        Ok(answer)
    }

    /// Records that `service` presented a different certificate, and returns whether the service can be reopened.
    fn mark_certificate_changed(&self, service: &Arc<S::Service>) -> bool {
        let is_current = |opened: &OpenServiceState<S::Service>| {
            opened.service.as_ref().is_some_and(|current| Arc::ptr_eq(current, service))
        };
        if !is_current(&self.opened.lock()) {
            // `service` is no longer the current connection, because a concurrent request has already opened a new one.
            return true;
        }
        let can_follow = self.source.can_follow();
        let mut opened = self.opened.lock();
        if is_current(&opened) {
            opened.is_outdated = can_follow;
        }
        can_follow
    }

    /// Checks that a restarted service still has its previous transactions. Runs before a response is returned to the
    /// caller.
    async fn check_for_rollback(&self, service: &S::Service) -> Result<(), S::Error> {
        let settled = || {
            self.source.admits()?;
            Ok((!service.connection().is_doubtful()).then_some(Ok(())))
        };
        // Wrap a certificate change error in `Ok`, so that it is not shared with the concurrent requests waiting on
        // this rollback check. Those requests can open a new connection instead.
        let check = async {
            match self.record_check(self.source.check(service).await) {
                Err(why) if is_service_changed(&why) => Ok(Err(why)),
                checked => checked.map(Ok),
            }
        };
        let checked = self.attempts.run(settled, check).await.flatten();
        checked.map_err(|why| match why.as_client_error() {
            // Report `OutcomeUnknown` if the rollback check could not reach the service. The original errors would
            // imply that the caller's request was never sent, but its response has already arrived.
            Some(ClientError::ServiceChanged { url, why } | ClientError::Unreachable { url, why }) => {
                ClientError::OutcomeUnknown {
                    url: url.clone(),
                    request: "the check that its last response was not rolled back".into(),
                    why: why.clone(),
                }
                .into()
            }
            _ => why,
        })
    }
}

/// The error from an attempt at a request that the service may have executed although no definite response arrived. It
/// is retained because a later attempt's failure says nothing about that outcome.
#[derive(Debug, Default)]
struct LostResponse(Option<ClientError>);

impl LostResponse {
    fn record<E: ServiceError>(&mut self, outcome: &Result<Answer, E>) {
        let error = match outcome {
            Ok(answer) if is_uncertain(answer) => answer.refusal(),
            Ok(_) => return,
            Err(why) => match why.as_client_error() {
                Some(ClientError::OutcomeUnknown { url, request, why }) => {
                    ClientError::OutcomeUnknown { url: url.clone(), request: request.clone(), why: why.clone() }
                }
                _ => return,
            },
        };
        self.0 = Some(error);
    }

    /// Returns the outcome of the final attempt at a request. If that attempt had no effect but the service may have
    /// executed a previous attempt, returns the previous attempt's error instead.
    fn resolve<E: ServiceError>(self, outcome: Result<Answer, E>) -> Result<Answer, E> {
        let has_done_nothing = match &outcome {
            Ok(answer) => answer.status == 503,
            Err(why) => matches!(why.as_client_error(), Some(ClientError::Unreachable { .. })),
        };
        match self.0.filter(|_| has_done_nothing) {
            Some(lost) => Err(lost.into()),
            None => outcome,
        }
    }
}

fn is_service_changed(error: &impl ServiceError) -> bool {
    matches!(error.as_client_error(), Some(ClientError::ServiceChanged { .. }))
}

/// Returns how long to keep retrying a request after this error. Returns zero if the service responded.
fn retry_window(error: &impl ServiceError) -> Duration {
    match error.as_client_error() {
        Some(ClientError::Unreachable { .. }) => RETRY_WINDOW,
        Some(ClientError::OutcomeUnknown { .. }) => LOST_RESPONSE_WINDOW,
        _ => Duration::ZERO,
    }
}

/// Returns whether the service rejected a request only temporarily, so that it can be retried.
fn is_busy(answer: &Answer, is_repeatable: bool) -> bool {
    answer.status == 503 && (is_repeatable || !is_uncertain(answer))
}

/// Returns whether the service reports that a write's outcome is unknown, in which case a retry could apply the write
/// twice.
fn is_uncertain(answer: &Answer) -> bool {
    answer.status == 503 && answer.refusal().is_outcome_unknown()
}

// Sharing one attempt between concurrent callers.

/// Lets concurrent callers share one attempt to obtain the same value.
#[derive(Default, derive_more::Debug)]
#[debug("SingleFlight")]
struct SingleFlight(tokio::sync::Mutex<Option<FailedAttempt>>);

/// The most recent attempt of a [`SingleFlight`], if it failed with an error that is slow to occur, such as a timeout,
/// and that the waiting callers would hit too.
struct FailedAttempt {
    at: Instant,
    error: ClientError,
}

impl SingleFlight {
    /// Returns the value from `ready` if there is one, and otherwise the result of `attempt`.
    ///
    /// If a caller was waiting for an attempt that found the service unusable, it receives that attempt's error instead
    /// of starting another. Otherwise the last of n callers would have to wait for n timeouts.
    async fn run<T, E: ServiceError>(
        &self,
        ready: impl Fn() -> Result<Option<T>, E>,
        attempt: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        if let Some(ready) = ready()? {
            return Ok(ready);
        }
        let asked = Instant::now();
        let mut last = self.0.lock().await;
        if let Some(ready) = ready()? {
            return Ok(ready);
        }
        if let Some(failed) = last.as_ref().filter(|failed| failed.at >= asked)
            && let Some(error) = clone_if_shareable(&failed.error)
        {
            return Err(error.into());
        }
        let outcome = attempt.await;
        let error = outcome.as_ref().err().and_then(E::as_client_error).and_then(clone_if_shareable);
        *last = error.map(|error| FailedAttempt { at: Instant::now(), error });
        outcome
    }
}

/// Clones an error that means that the service, or the caller's hardware token or vault, is unusable. Returns `None`
/// for other errors, which occur quickly and need not be shared.
fn clone_if_shareable(error: &ClientError) -> Option<ClientError> {
    Some(match error {
        ClientError::Unreachable { url, why } => ClientError::Unreachable { url: url.clone(), why: why.clone() },
        ClientError::Recovering { url, status } => ClientError::Recovering { url: url.clone(), status: *status },
        ClientError::ServiceChanged { url, why } => ClientError::ServiceChanged { url: url.clone(), why: why.clone() },
        ClientError::NotProven { url, why } => ClientError::NotProven { url: url.clone(), why: why.clone() },
        ClientError::Forked { fork } => ClientError::Forked { fork: fork.clone() },
        ClientError::Signer(why) => ClientError::Signer(why.clone()),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
