//! Connection management for an HTTP server: limits on the number and duration of connections, and graceful shutdown.
//! Used by the agent and by any program that serves the web UI itself.

use std::{
    convert::Infallible,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use axum::{
    body::{Body, Bytes},
    response::Response,
};
use http::{HeaderValue, Request, header};
use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    task::JoinSet,
};

/// Maximum lifetime of a connection.
const MAX_DURATION: Duration = Duration::from_secs(3600);
/// Minimum transfer rate of a request body, in bytes per second. At this rate, a 256 MB table takes half an hour.
const MIN_BODY_RATE: u64 = 128 << 10;
/// Delay before retrying after `accept` fails, for example because file descriptors ran out.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    /// Maximum number of concurrent connections. Further connections wait in the socket's backlog.
    pub connections: usize,
    /// Timeout for receiving a request's headers, which is also the idle timeout between requests.
    pub headers: Duration,
    /// Timeout for a whole request, including its body.
    pub request: Duration,
    /// Grace period for in-flight requests when the server shuts down.
    pub grace: Duration,
}

#[derive(Debug)]
pub struct Connections {
    limits: ConnectionLimits,
    open: JoinSet<()>,
    stopping: watch::Sender<bool>,
}

impl Connections {
    pub fn new(limits: ConnectionLimits) -> Self {
        Self { limits, open: JoinSet::new(), stopping: watch::Sender::new(false) }
    }

    /// Accepts connections and spawns `serve` for each client. Never returns.
    pub async fn accept<F>(&mut self, listener: &TcpListener, serve: impl Fn(TcpStream, SocketAddr, Connection) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let slots = Arc::new(Semaphore::new(self.limits.connections));
        loop {
            // The semaphore is never closed.
            let Ok(slot) = slots.clone().acquire_owned().await else {
                return;
            };
            match listener.accept().await {
                Ok((stream, client)) => {
                    let connection = Connection { limits: self.limits, stopped: self.stopping.subscribe() };
                    let serving = serve(stream, client, connection);
                    self.open.spawn(async move {
                        serving.await;
                        drop(slot);
                    });
                }
                Err(why) => {
                    tracing::warn!(%why, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_PAUSE).await;
                }
            }
            // Reap finished tasks so that the set does not grow without bound.
            while self.open.try_join_next().is_some() {}
        }
    }

    /// Closes every connection once its in-flight request completes. Connections that outlast the grace period are
    /// dropped.
    pub async fn shut_down(mut self) {
        self.stopping.send_replace(true);
        let grace = self.limits.grace;
        let ended = async { while self.open.join_next().await.is_some() {} };
        if tokio::time::timeout(grace, ended).await.is_err() {
            tracing::warn!("dropping requests that did not complete within {grace:?}");
            self.open.shutdown().await;
        }
    }
}

/// An accepted connection, with the server's limits and shutdown signal.
#[derive(Debug)]
pub struct Connection {
    limits: ConnectionLimits,
    stopped: watch::Receiver<bool>,
}

impl Connection {
    /// Serves HTTP/1.1 on a stream until the client disconnects or the server stops. Security headers stop browsers
    /// from caching responses or sniffing their type, unless `answer` overrides this, and stop other sites from loading
    /// them.
    pub async fn serve<S, F>(mut self, stream: S, answer: impl Fn(Request<Body>) -> F)
    where
        S: AsyncRead + AsyncWrite + Unpin + 'static,
        F: Future<Output = Response>,
    {
        let service = service_fn(move |request: Request<Incoming>| {
            let answering = answer(request.map(Body::new));
            async move { Ok::<_, Infallible>(with_security_headers(answering.await)) }
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(self.limits.headers);
        let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
        let ended = tokio::select! {
            served = connection.as_mut() => Some(served),
            _ = self.stopped.wait_for(|stopped| *stopped) => None,
            () = tokio::time::sleep(MAX_DURATION) => None,
        };
        let served = match ended {
            Some(served) => served,
            None => {
                connection.as_mut().graceful_shutdown();
                let last = tokio::time::timeout(self.limits.request, connection).await;
                last.unwrap_or(Ok(()))
            }
        };
        if let Err(why) = served {
            tracing::debug!(%why, "connection closed early");
        }
    }
}

/// Runs a request handler with a timeout of `limit`, extended in proportion to the body bytes received, because large
/// files arrive slowly. Returns `None` on timeout.
pub async fn respond_within<F: Future>(
    limit: Duration,
    request: Request<Body>,
    answer: impl FnOnce(Request<Body>) -> F,
) -> Option<F::Output> {
    let received = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&received);
    let request = request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let length = frame.data_ref().map_or(0, Bytes::len);
            counter.fetch_add(length as u64, Ordering::Relaxed);
            frame
        }))
    });
    let mut answering = pin!(answer(request));
    let began = Instant::now();
    let mut end = limit;
    loop {
        let left = end.saturating_sub(began.elapsed());
        if let Ok(answer) = tokio::time::timeout(left, answering.as_mut()).await {
            return Some(answer);
        }
        end = limit + Duration::from_millis(received.load(Ordering::Relaxed).saturating_mul(1000) / MIN_BODY_RATE);
        if end <= began.elapsed() {
            return None;
        }
    }
}

fn with_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn request_timeout_grows_with_body_size() {
        let pause = Duration::from_millis(100);
        let answer = |length: usize| {
            let request = Request::new(Body::from(vec![0; length]));
            respond_within(pause / 5, request, move |request| async move {
                let read = request.into_body().collect().await.unwrap().to_bytes();
                tokio::time::sleep(pause).await;
                read.len()
            })
        };
        assert_eq!(answer(10).await, None);
        assert_eq!(answer(1 << 20).await, Some(1 << 20));
    }
}
