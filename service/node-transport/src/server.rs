use std::{convert::Infallible, io, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::{
    body::{Body, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use limiter::{Limit, Limiter, Permit};
use rustls::ServerConfig;
use rustls_pki_types::CertificateDer;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::{
    Call, Directory, Peers, Service, SetupError,
    calls::receive,
    link::{self, CONNECTION_WINDOW, MAX_FRAME, STREAM_WINDOW, VERSIONS},
    tls::{node_id, speaks_protocol},
};

/// Limit on connections that have not been authenticated yet. Excess connections are dropped. The per-address quota
/// prevents a single client from taking every slot.
pub const HANDSHAKES: Limit = Limit::slots("handshakes with other nodes", 256).per_caller(16);
/// Limit on authenticated connections from other nodes. Each node opens one connection, and opens another only after
/// losing it.
pub const CONNECTIONS: Limit = Limit::slots("connections from other nodes", 256).per_caller(8);
/// Timeout for the TLS handshake and greeting together.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after `accept` fails, for example because the process has run out of file descriptors.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Interval between keep-alive pings, and the time after which an unacknowledged ping closes the connection.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent calls per connection. Their memory use is limited separately for each kind of call.
const MAX_CALLS: u32 = 4096;
/// Time that in-flight calls have to finish when the node shuts down.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);

/// State shared by all incoming connections.
struct Server {
    acceptor: TlsAcceptor,
    directory: Arc<dyn Directory>,
    service: Arc<dyn Service>,
    connections: Limiter,
}

impl Peers {
    /// Returns a future that serves calls from other nodes once `listener` resolves. The future accepts connections
    /// until `stopping` becomes `true` or its sender is dropped. In-flight calls then have one second to finish.
    ///
    /// # Errors
    /// Returns [`SetupError`] if the TLS server configuration cannot be built.
    pub fn serve<L: Future<Output = TcpListener> + Send + 'static>(
        &self,
        listener: L,
        service: Arc<dyn Service>,
        stopping: watch::Receiver<bool>,
    ) -> Result<impl Future<Output = ()> + Send + use<L>, SetupError> {
        let directory = self.dialer.directory.clone();
        let tls: Arc<ServerConfig> =
            self.dialer.credentials.server_config(directory.clone()).map_err(SetupError::new)?;
        let server = Server { acceptor: tls.into(), directory, service, connections: Limiter::new(CONNECTIONS) };
        let server = Arc::new(server);
        Ok(async move {
            let listener = listener.await;
            supervisor::restart_on_panic("listener for other nodes", || {
                accept(&listener, server.clone(), stopping.clone())
            })
            .await;
        })
    }
}

async fn accept(listener: &TcpListener, server: Arc<Server>, mut stopping: watch::Receiver<bool>) {
    let handshakes = Limiter::new(HANDSHAKES);
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => {
                    let Ok(permit) = handshakes.admit_caller(address.ip().to_string()) else { continue };
                    tasks.spawn(serve_connection(stream, permit, server.clone(), stopping.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection from another node");
                    sleep(ACCEPT_RETRY_PAUSE).await;
                }
            },
            () = wait_for_stop(&mut stopping) => break,
        }
        // Reap finished tasks so that the set does not grow without bound.
        while tasks.try_join_next().is_some() {}
    }
    let finish = async { while tasks.join_next().await.is_some() {} };
    if timeout(SHUTDOWN_GRACE, finish).await.is_err() {
        tasks.shutdown().await;
    }
}

async fn wait_for_stop(stopping: &mut watch::Receiver<bool>) {
    // A dropped sender also counts as a stop signal.
    let _ = stopping.wait_for(|stop| *stop).await;
}

/// Serves a connection until it closes.
async fn serve_connection(
    stream: TcpStream,
    handshake: Permit,
    server: Arc<Server>,
    mut stopping: watch::Receiver<bool>,
) {
    let welcomed = timeout(HANDSHAKE_TIMEOUT, authenticate_peer(stream, &server)).await;
    let (stream, caller) = match welcomed {
        Ok(Ok(welcomed)) => welcomed,
        // Log at debug level only, because anyone who can reach the port can trigger this error.
        Ok(Err(error)) => return tracing::debug!(%error, "rejected a connection to the node-to-node interface"),
        Err(_) => return,
    };
    drop(handshake);
    let Ok(_permit) = server.connections.admit_caller(caller.node.clone()) else {
        return;
    };
    let service = service_fn(move |request| handle_request(request, caller.clone(), server.clone()));
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .max_concurrent_streams(MAX_CALLS)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    tokio::select! {
        // Ignore the outcome, because the calling node detects a lost connection itself.
        _ = connection.as_mut() => {}
        () = wait_for_stop(&mut stopping) => {
            connection.as_mut().graceful_shutdown();
            let _ = connection.await;
        }
    }
}

/// The authenticated peer of an incoming connection.
struct CallingNode {
    node: String,
    certificate: CertificateDer<'static>,
}

async fn authenticate_peer(stream: TcpStream, server: &Server) -> io::Result<(TlsStream<TcpStream>, Arc<CallingNode>)> {
    let service =
        server.directory.service().ok_or_else(|| io::Error::other("this node is not part of a service yet"))?;
    stream.set_nodelay(true)?;
    let mut stream = server.acceptor.accept(stream).await?;
    let session = stream.get_ref().1;
    if !speaks_protocol(session.alpn_protocol()) {
        return Err(io::Error::other("the peer does not support the node-to-node protocol"));
    }
    let certificate = session.peer_certificates().and_then(<[_]>::first);
    let certificate =
        certificate.ok_or_else(|| io::Error::other("the peer did not present a certificate"))?.clone().into_owned();
    let node = node_id(&certificate).map_err(io::Error::other)?;
    link::exchange_greetings(&mut stream, service, &VERSIONS).await?;
    Ok((stream, Arc::new(CallingNode { node, certificate })))
}

async fn handle_request(
    request: Request<Incoming>,
    caller: Arc<CallingNode>,
    server: Arc<Server>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (status, body) = match execute_call(request, &caller, &server).await {
        Ok(answer) => (StatusCode::OK, answer),
        Err((status, why)) => (status, why.into()),
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    Ok(response)
}

async fn execute_call(
    request: Request<Incoming>,
    caller: &CallingNode,
    server: &Server,
) -> Result<Bytes, (StatusCode, String)> {
    // Check the directory again for each call, because the calling node may have been retired since it connected.
    if !server.directory.admits(&caller.node, &caller.certificate) {
        return Err((StatusCode::FORBIDDEN, "the calling node is no longer trusted".into()));
    }
    let kind = request.uri().path().trim_start_matches('/').to_owned();
    let limits = server.service.limits(&kind).filter(|_| request.method() == Method::POST);
    let limits = limits.ok_or_else(|| (StatusCode::NOT_FOUND, format!("unknown call type: {kind}")))?;
    let body = request.into_body();
    let memory = limits.memory.admit_bytes(body.size_hint().lower());
    let _memory = memory.map_err(|exceeded| (StatusCode::SERVICE_UNAVAILABLE, exceeded.to_string()))?;
    let body = receive(body, limits.body).await.map_err(|why| (StatusCode::PAYLOAD_TOO_LARGE, why))?;
    let answer = server.service.answer(Call { from: caller.node.clone(), kind, body }).await;
    answer.map_err(|refusal| (StatusCode::CONFLICT, refusal.to_string()))
}
