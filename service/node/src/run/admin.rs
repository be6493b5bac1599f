//! The admin listener, which serves metrics and health probes to the operator. It uses plain HTTP, is read-only,
//! exposes no secrets and by default binds to the loopback address.
//!
//! The listener responds from the moment the process starts, because a node may wait days for the members to trust it.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use limiter::{Limit, Limiter};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    NodeService,
    cluster::primary,
    readiness,
    run::metrics::{CONTENT_TYPE, Metrics},
    server::http::stopped,
};

/// Limit on open admin connections. Excess connections are dropped.
pub(crate) const ADMIN_CONNECTIONS: Limit = Limit::slots("admin connections", 8);
/// Maximum lifetime of an admin connection, which carries a single request and response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request head, in bytes. This is the smallest limit that hyper allows.
const MAX_HEAD: usize = 8192;
/// Delay after a failure to accept a connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time for which the disk must hang before the liveness probe fails. Readiness fails sooner, but a restart is costly:
/// the members may have to confirm it.
const MAX_LIVE_STALL: Duration = Duration::from_secs(30);

/// The node status and metrics that the admin listener serves.
pub(crate) struct Overview {
    metrics: Metrics,
    /// The running service, or `None` until this node serves requests.
    service: Option<NodeService>,
}

impl Overview {
    /// Creates the initial overview for a node that is starting up. It is swapped out once the node serves requests.
    pub(crate) fn for_startup() -> Arc<ArcSwap<Self>> {
        Arc::new(ArcSwap::from_pointee(Self { metrics: Metrics::for_startup(), service: None }))
    }

    pub(crate) fn for_service(service: NodeService, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self { metrics, service: Some(service) })
    }

    /// Describes a disk that has hung for at least `tolerated`.
    fn stall_reason(&self, tolerated: Duration) -> Option<String> {
        let waited = self.service.as_ref()?.replica().stalled_for()?;
        (waited >= tolerated).then(|| format!("has waited {} seconds for its disk", waited.as_secs()))
    }

    /// Returns the reason why this node is not ready for requests, or `None` if it is ready.
    fn unready_reason(&self) -> Option<String> {
        let Some(service) = &self.service else {
            return Some(format!("is not serving requests yet: {}", readiness::status()));
        };
        if service.node().stop_notice.load(Relaxed) {
            return Some("is about to stop".into());
        }
        if protocol::handover::has_handed_over(&service.state()) {
            return Some("has handed over to its successor".into());
        }
        self.stall_reason(Duration::ZERO)
            .or_else(|| (!primary::is_available(service)).then(|| "cannot reach a primary".into()))
    }
}

/// Serves admin requests until `stop` becomes `true`.
pub(crate) async fn serve(listener: &TcpListener, overview: &ArcSwap<Overview>, mut stop: watch::Receiver<bool>) {
    let limiter = Limiter::new(ADMIN_CONNECTIONS);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stopped(&mut stop) => break,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    let Ok(permit) = limiter.admit() else { continue };
                    let overview = overview.load_full();
                    connections.spawn(async move {
                        let _permit = permit;
                        let _ = timeout(CONNECTION_TIMEOUT, serve_connection(stream, overview)).await;
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection on the admin listener");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
        while connections.try_join_next().is_some() {}
    }
    // Abort in-flight admin requests, which need not finish when the node stops.
    connections.shutdown().await;
}

async fn serve_connection(stream: TcpStream, overview: Arc<Overview>) {
    let service = service_fn(|request| handle_request(request, overview.clone()));
    let connection = http1::Builder::new()
        .keep_alive(false)
        .header_read_timeout(None)
        .max_buf_size(MAX_HEAD)
        .serve_connection(TokioIo::new(stream), service);
    // Connection errors, such as a client disconnecting, are ignored.
    let _ = connection.await;
}

async fn handle_request(
    request: Request<Incoming>,
    overview: Arc<Overview>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let known = ["/metrics", "/livez", "/readyz"].contains(&request.uri().path());
    // Uptime monitors send `HEAD`, so treat it as `GET`. The server omits the response body.
    let method = match *request.method() {
        Method::HEAD => &Method::GET,
        _ => request.method(),
    };
    let response = match (method, request.uri().path()) {
        (&Method::GET, "/metrics") => match tokio::task::spawn_blocking(move || overview.metrics.page()).await {
            Ok(Ok(page)) => text(StatusCode::OK, CONTENT_TYPE, page),
            _ => text(StatusCode::INTERNAL_SERVER_ERROR, "text/plain", "Failed to encode the metrics.\n".into()),
        },
        (&Method::GET, "/livez") => probe_response(overview.stall_reason(MAX_LIVE_STALL)),
        (&Method::GET, "/readyz") => probe_response(overview.unready_reason()),
        _ if known => {
            let mut refused =
                text(StatusCode::METHOD_NOT_ALLOWED, "text/plain", "Only GET and HEAD are supported.\n".into());
            refused.headers_mut().insert(header::ALLOW, header::HeaderValue::from_static("GET, HEAD"));
            refused
        }
        _ => text(
            StatusCode::NOT_FOUND,
            "text/plain",
            "Not found. Available paths: /metrics, /livez and /readyz.\n".into(),
        ),
    };
    Ok(response)
}

fn probe_response(failure: Option<String>) -> Response<Full<Bytes>> {
    match failure {
        None => text(StatusCode::OK, "text/plain", "ok\n".into()),
        Some(why) => text(StatusCode::SERVICE_UNAVAILABLE, "text/plain", format!("This node {why}.\n")),
    }
}

fn text(status: StatusCode, kind: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    response
}
