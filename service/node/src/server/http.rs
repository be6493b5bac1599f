//! The HTTP server: sockets, TLS sessions, HTTP/1.1 and HTTP/2. It delivers requests with their bodies, and sends
//! responses.
//!
//! This layer refuses excess sessions, data that is not HTTP, and too large headers and bodies, and closes idle
//! sessions. Everything else goes to the [`HttpHandler`].

mod activity;
mod body;
mod connection;
mod opening;
mod respond;
mod response;

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Method, Uri};
use limiter::{Exceeded, Limit, Limiter, Permit};
use rustls::ServerConfig;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use super::tls::ClientCertificate;
use crate::config::{HttpLimits, RedirectTarget, RpcInterface};
use activity::Sessions;
pub(crate) use respond::TRANSACTION_ID;
pub use respond::{ErrorForm, empty, refuse_in, relay, respond, respond_in_pieces, respond_within, stream};
pub use response::Answer;

/// How long open sessions may take to end when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Maximum interval between checks for idle sessions.
const SWEEP_INTERVAL: Duration = Duration::from_secs(15);

/// Pause after a connection could not be accepted, for example for lack of file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Requests in progress. Sessions of HTTP/1.1 have one each, those of HTTP/2 up to a hundred.
pub(crate) const REQUESTS: Limit = Limit::slots("requests per interface", 16 << 10);

/// Memory of requests that arrive or are being answered, at least four times that of the largest body. Senders are not
/// authenticated yet, may be slow, and have up to a hundred requests in each session of HTTP/2.
pub(crate) const REQUEST_MEMORY: Limit = Limit::bytes("requests in progress", 256 << 20);

/// Memory of responses until their clients have read them.
pub(crate) const RESPONSE_MEMORY: Limit = Limit::bytes("unread responses", 256 << 20);

/// Responses up to this many bytes are not counted.
const SMALL_RESPONSE: usize = 4 << 10;

/// An HTTP response.
pub type HttpResponse = http::Response<Answer>;

/// The client of a session.
#[derive(Debug)]
pub struct Peer {
    /// The client certificate whose key was proven, if there is one.
    pub certificate: Option<ClientCertificate>,
    /// The interface of the session.
    pub interface: Arc<HttpInterface>,
}

/// A request with its complete body.
#[derive(Debug, Clone)]
pub struct HttpRequest {
    /// The method.
    pub method: Method,
    /// The request target.
    pub uri: Uri,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
    /// The client.
    pub peer: Arc<Peer>,
}

/// Handles requests.
pub trait HttpHandler: Send + Sync + 'static {
    /// Returns the response to a request.
    fn answer(&self, request: HttpRequest) -> impl Future<Output = HttpResponse> + Send;

    /// Returns the form of errors that the client of a request reads, also of those that the server finds before the handler.
    fn error_form(&self, _: &Uri, _: &HeaderMap) -> ErrorForm {
        ErrorForm::JSON
    }
}

// Listening.

/// A listening socket with its settings.
pub struct Endpoint {
    /// The name and limits.
    pub interface: Arc<HttpInterface>,
    /// The socket.
    pub listener: TcpListener,
    /// TLS; `None` for an interface without it.
    pub tls: Option<Arc<ServerConfig>>,
    /// How long a session may be idle.
    pub idle_timeout: Duration,
}

/// Accepts and serves sessions until `stop` holds `true` or its sender is dropped. Requests in progress may then finish
/// within [`SHUTDOWN_GRACE`].
pub async fn serve<H: HttpHandler>(endpoint: Endpoint, handler: Arc<H>, stop: watch::Receiver<bool>) {
    let name = format!("interface {}", endpoint.interface.name);
    supervisor::restarted(&name, || accept(&endpoint, handler.clone(), stop.clone())).await;
}

async fn accept<H: HttpHandler>(endpoint: &Endpoint, handler: Arc<H>, mut stop: watch::Receiver<bool>) {
    let acceptor = endpoint.tls.clone().map(TlsAcceptor::from);
    let sessions = Arc::new(Sessions::default());
    let mut tasks = JoinSet::new();
    let mut sweep = interval((endpoint.idle_timeout / 4).clamp(Duration::from_millis(10), SWEEP_INTERVAL));
    sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            accepted = endpoint.listener.accept() => match accepted {
                Ok((stream, _)) => admit(stream, &acceptor, &endpoint.interface, &sessions, &handler, &mut tasks),
                Err(error) => {
                    tracing::warn!(interface = endpoint.interface.name, %error, "failed to accept a connection");
                    sleep(ACCEPT_RETRY_PAUSE).await;
                }
            },
            _ = sweep.tick() => sessions.end_idle(endpoint.idle_timeout),
            () = stopped(&mut stop) => break,
        }
        // Removes finished tasks, so that the set does not grow.
        while tasks.try_join_next().is_some() {}
    }
    sessions.end_all();
    let ended = async { while tasks.join_next().await.is_some() {} };
    if timeout(SHUTDOWN_GRACE, ended).await.is_err() {
        tasks.shutdown().await;
    }
}

/// Returns when `stop` holds `true`.
pub(crate) async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A dropped sender counts as a stop too.
    let _ = stop.wait_for(|stop| *stop).await;
}

fn admit<H: HttpHandler>(
    stream: TcpStream,
    acceptor: &Option<TlsAcceptor>,
    interface: &Arc<HttpInterface>,
    sessions: &Arc<Sessions>,
    handler: &Arc<H>,
    tasks: &mut JoinSet<()>,
) {
    // Above the hard limit the connection is dropped without a response.
    if let Some(session) = sessions.enter(interface) {
        tasks.spawn(connection::run(stream, acceptor.clone(), session, handler.clone()));
    }
}

// Interfaces, with their limits and counters.

/// A named address of the node, with its limits and counters.
#[derive(Debug)]
pub struct HttpInterface {
    /// Its name in the configuration.
    pub name: String,
    /// Soft limit of sessions. Requests of further ones get 503.
    pub soft_cap: usize,
    /// Hard limit of sessions. Further connections are dropped.
    pub hard_cap: usize,
    /// Limits of HTTP.
    pub limits: HttpLimits,
    /// How long the primary may take for a forwarded request, if configured.
    pub forwarding_timeout: Option<Duration>,
    /// The address to which requests for the primary are redirected; `None` to forward them.
    pub redirection: Option<RedirectTarget>,
    sessions: Limiter,
    entered: AtomicUsize,
    peak: AtomicUsize,
    /// Counters of refusals.
    refused: Refused,
    request_memory: Limiter,
    response_memory: Limiter,
    requests: Limiter,
}

#[derive(Debug, Default)]
struct Refused {
    parsing: AtomicUsize,
    header_too_large: AtomicUsize,
    body_too_large: AtomicUsize,
    handshake: AtomicUsize,
    no_room: AtomicUsize,
    busy: AtomicUsize,
    surplus: AtomicUsize,
    dropped: AtomicUsize,
}

/// Counters of an interface, for `GET /node/metrics` and the metrics of the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Counts {
    /// Open sessions.
    pub active: usize,
    /// Most sessions that were open at the same time.
    pub peak: usize,
    /// Requests that were not HTTP.
    pub parsing: usize,
    /// Requests whose head was too large.
    pub header_too_large: usize,
    /// Requests whose body was too large.
    pub body_too_large: usize,
    /// Sessions that were opened within the soft limit.
    pub opened: usize,
    /// Sessions that ended during the TLS handshake.
    pub handshake: usize,
    /// Requests over the memory limit.
    pub no_room: usize,
    /// Requests over the limit of concurrent requests.
    pub busy: usize,
    /// Sessions over the soft limit.
    pub surplus: usize,
    /// Connections over the hard limit.
    pub dropped: usize,
}

impl HttpInterface {
    /// Creates an interface from its configuration.
    #[must_use]
    pub fn new(config: &RpcInterface) -> Self {
        Self {
            name: config.name.clone(),
            soft_cap: config.max_open_sessions_soft,
            hard_cap: config.max_open_sessions_hard,
            limits: config.http.clone(),
            forwarding_timeout: config.forwarding_timeout,
            redirection: config.redirection.clone(),
            sessions: Limiter::new(Limit::slots("sessions per interface", config.max_open_sessions_hard)),
            entered: AtomicUsize::new(0),
            peak: AtomicUsize::new(0),
            refused: Refused::default(),
            request_memory: Limiter::new(
                REQUEST_MEMORY.and_bytes(REQUEST_MEMORY.bytes.max(4 * config.http.max_body_size.bytes)),
            ),
            response_memory: Limiter::new(RESPONSE_MEMORY),
            requests: Limiter::new(REQUESTS),
        }
    }

    /// Returns the counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            active: self.sessions.in_use(),
            peak: self.peak.load(Relaxed),
            parsing: self.refused.parsing.load(Relaxed),
            header_too_large: self.refused.header_too_large.load(Relaxed),
            body_too_large: self.refused.body_too_large.load(Relaxed),
            opened: self.entered.load(Relaxed),
            handshake: self.refused.handshake.load(Relaxed),
            no_room: self.refused.no_room.load(Relaxed),
            busy: self.refused.busy.load(Relaxed),
            surplus: self.refused.surplus.load(Relaxed),
            dropped: self.refused.dropped.load(Relaxed),
        }
    }

    /// Admits a new session, or drops it over the hard limit.
    fn admit_session(&self) -> Option<Permit> {
        let Ok(permit) = self.sessions.admit() else {
            increment(&self.refused.dropped);
            return None;
        };
        increment(if self.is_surplus(&permit) {
            &self.refused.surplus
        } else {
            &self.entered
        });
        self.peak.fetch_max(permit.position(), Relaxed);
        Some(permit)
    }

    /// Returns whether a session is over the soft limit: its requests are answered 503, then it ends.
    fn is_surplus(&self, session: &Permit) -> bool {
        session.position() > self.soft_cap
    }

    /// Admits a request, which is in progress until the permit is dropped.
    fn admit_request(&self) -> Result<Permit, Exceeded> {
        self.requests.admit().inspect_err(|_| increment(&self.refused.busy))
    }

    /// Admits a response of so many bytes until its client has read it. Small ones need no permit.
    fn admit_response(&self, bytes: usize) -> Result<Option<Permit>, Exceeded> {
        if bytes <= SMALL_RESPONSE {
            return Ok(None);
        }
        self.response_memory
            .admit_bytes(u64::try_from(bytes).unwrap_or(u64::MAX))
            .map(Some)
    }
}

fn increment(counter: &AtomicUsize) {
    counter.fetch_add(1, Relaxed);
}

#[cfg(test)]
mod tests;
