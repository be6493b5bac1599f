//! The agent's HTTP server: connection handling, limits, and dispatch of requests to endpoints.

use std::{future::Future, io, net::SocketAddr, sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, to_bytes},
    response::{IntoResponse, Response},
};
use client::ClientError;
use http::{HeaderMap, Method, Request, Uri, header, request::Parts};
use limiter::{Limit, Limiter};
use sidecar::callers::Client;
use tokio::net::{TcpListener, TcpStream};
use tower::ServiceExt as _;

use crate::{
    agent::{Agent, Inner},
    browser_sessions::{self, Browsers},
    call::{Call, CallContent},
    connections::{Connection, ConnectionLimits, Connections, respond_within},
    control_socket::LoginSocket,
    endpoints,
    guard::{Origin, Peer},
    reply::{Failure, Reply},
};

/// Maximum number of concurrent requests.
const REQUESTS: Limit = Limit::slots("requests", 128);
/// Base timeout for a request. A large body extends it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const LIMITS: ConnectionLimits = ConnectionLimits {
    connections: 256,
    headers: Duration::from_secs(30),
    request: REQUEST_TIMEOUT,
    grace: Duration::from_secs(5),
};
/// Time allowed for updating the pinned receipts at shutdown.
const PIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Path prefix of the web UI. It is also the route label for web UI requests in the metrics.
const PAGES: &str = "/ui";
/// Path prefix of resources that need no signed-in browser, such as the stylesheet.
const PUBLIC_PAGES: &str = "/ui/static/";
/// Path of the page shown to browsers that are not signed in.
const LOCKED_PAGE: &str = "/ui/static/locked";

/// State shared by all connections.
#[derive(Debug, Clone)]
struct Server {
    agent: Agent,
    limiter: Arc<Limiter>,
    pages: Router,
    browsers: Arc<Browsers>,
}

/// Serves the API and monitors the service until `stop` completes. Then finishes in-flight requests and saves the
/// pinned receipts.
///
/// `pages` receives the accepted requests for `/`, `/ui` and every path under
/// `/ui`. If the agent requires a signed-in browser, other browsers can reach only `/ui/static/`, and are shown
/// `/ui/static/locked` for everything else.
///
/// # Errors
/// Fails if the listener is reachable from other machines and the agent has no token.
pub async fn serve(
    listener: TcpListener,
    agent: Agent,
    pages: Router,
    stop: impl Future<Output = ()>,
) -> io::Result<()> {
    if !listener.local_addr()?.ip().to_canonical().is_loopback() && !agent.has_token() {
        return Err(io::Error::other(
            "this address is reachable from other machines, so the agent requires an access token",
        ));
    }
    let browsers = Arc::new(Browsers::new(listener.local_addr()?.port()));
    let entrance = if pages.has_routes() { open_entrance(&agent) } else { None };
    let server = Server { agent: agent.clone(), limiter: Arc::new(Limiter::new(REQUESTS)), pages, browsers };
    let mut connections = Connections::new(LIMITS);
    let serve = |stream, client, connection| serve_connection(stream, client, connection, server.clone());
    tokio::select! {
        () = connections.accept(&listener, serve) => {}
        () = serve_login_links(entrance.as_ref(), &server.browsers) => {}
        () = agent.watch() => {}
        () = stop => {}
    }
    drop(listener);
    connections.shut_down().await;
    if tokio::time::timeout(PIN_TIMEOUT, agent.keep_pins()).await.is_err() {
        tracing::warn!("failed to pin a receipt for the latest transactions within {PIN_TIMEOUT:?}");
    }
    Ok(())
}

/// Opens the socket from which `cgs ui` obtains login links. If this fails, the agent runs without it.
fn open_entrance(agent: &Agent) -> Option<LoginSocket> {
    let entrance = LoginSocket::open(agent.0.home.directory());
    entrance.inspect_err(|why| tracing::warn!(%why, "`cgs ui` will not be able to open this agent's web UI")).ok()
}

/// Serves login links to `cgs ui`. Never returns.
async fn serve_login_links(entrance: Option<&LoginSocket>, browsers: &Browsers) {
    match entrance {
        Some(entrance) => entrance.serve_links(browsers).await,
        None => std::future::pending().await,
    }
}

async fn serve_connection(stream: TcpStream, client: SocketAddr, connection: Connection, server: Server) {
    let client = Client::new(client, stream.local_addr().ok());
    let answer = move |request| {
        let server = server.clone();
        let client = client.clone();
        async move { respond(&server, &client, request).await }
    };
    connection.serve(stream, answer).await;
}

/// Handles a request within the concurrency and time limits, and records it in the metrics.
async fn respond(server: &Server, client: &Client, request: Request<Body>) -> Response {
    let agent = &server.agent.0;
    let mut route = "unknown";
    let outcome = match server.limiter.admit() {
        Ok(_permit) => {
            let noted = &mut route;
            let answering = respond_within(REQUEST_TIMEOUT, request, move |request| async move {
                if agent.guard.refuses_other_users() && !client.is_own_user().await {
                    tracing::warn!(
                        "rejected a connection that could not be verified as coming from the current user. To use a \
                         Windows browser with WSL, run `cgs ui --any-user`"
                    );
                    return reject_other_user(request.uri().path());
                }
                let peer = classify(agent, client).await;
                if is_page(request.uri().path()) {
                    *noted = PAGES;
                    return page(server, peer, request).await;
                }
                handle_api_request(agent, peer, request, noted).await.map(IntoResponse::into_response)
            });
            let timeout = || Failure::new(504, "Timeout", format!("The request timed out after {REQUEST_TIMEOUT:?}."));
            answering.await.unwrap_or_else(|| Err(timeout()))
        }
        Err(exceeded) => {
            Err(Failure::new(503, "TooManyRequests", format!("The request was not processed: {exceeded}. Try again."))
                .retry_after(1))
        }
    };
    let response = outcome.unwrap_or_else(IntoResponse::into_response);
    agent.metrics.count_request(route, response.status().as_u16());
    response
}

/// Decides how far a client is trusted.
async fn classify(agent: &Inner, client: &Client) -> Peer {
    match Peer::from(client.ip()) {
        // `cgs ui` has its own rule, which `--any-user` can lift.
        peer if agent.guard.is_for_own_user() => peer,
        Peer::Local if !client.is_own_user().await => Peer::OtherUser,
        peer => peer,
    }
}

/// Rejects a request from another OS user, with an HTML page for web UI paths and an API error otherwise.
fn reject_other_user(path: &str) -> Result<Response, Failure> {
    let message = "This agent accepts requests only from the user who started it.";
    if !is_page(path) {
        return Err(Failure::new(403, "AnotherUser", message));
    }
    let html = "<!doctype html><html lang=\"en-GB\"><meta charset=\"utf-8\"><title>Access denied</title><h1>Only the \
         user who started this web UI can open it.</h1><p>If your browser runs on Windows and <code>cgs</code> runs on \
         WSL, the system cannot tell that the connection is yours. Stop <code>cgs ui</code> with Ctrl-C and run \
         <code>cgs ui --any-user</code> instead. Any user of this machine can then connect, but the printed link \
         still works only once, in one browser.</p></html>";
    Ok((http::StatusCode::FORBIDDEN, axum::response::Html(html)).into_response())
}

fn is_page(path: &str) -> bool {
    path == "/" || path.strip_prefix(PAGES).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Dispatches a request to the web UI, if this browser is allowed to see it.
async fn page(server: &Server, peer: Peer, mut request: Request<Body>) -> Result<Response, Failure> {
    let guard = &server.agent.0.guard;
    let browsers = &server.browsers;
    let uri = request.uri();
    let headers = request.headers();
    let origin = guard.check_page(peer, request.method(), uri, headers)?;
    if uri.path() == browser_sessions::OPEN_PATH && *request.method() == Method::GET {
        match browsers.open(headers, uri.query().unwrap_or_default()).map_err(ClientError::from)? {
            Some(response) => return Ok(response),
            None => request = locked(),
        }
    } else if guard.needs_known_browser()
        && origin != Origin::Token
        && !uri.path().starts_with(PUBLIC_PAGES)
        && !browsers.is_signed_in(headers)
    {
        if origin == Origin::Link {
            return Ok(browser_sessions::same_site_redirect(uri));
        }
        request = locked();
    }
    let pages = server.pages.clone();
    if matches!(*request.method(), Method::GET | Method::HEAD) {
        let Ok(response) = pages.oneshot(request).await;
        return Ok(response);
    }
    // A browser abandons the first request when a form is submitted twice. Spawn a task so that the first submission
    // still runs to completion.
    let answering = tokio::spawn(async move { pages.oneshot(request).await });
    let Ok(response) = answering.await?;
    Ok(response)
}

fn locked() -> Request<Body> {
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = Uri::from_static(LOCKED_PAGE);
    request
}

async fn handle_api_request(
    agent: &Arc<Inner>,
    peer: Peer,
    request: Request<Body>,
    route: &mut &'static str,
) -> Result<Reply, Failure> {
    let (parts, body) = request.into_parts();
    agent.guard.check(peer, &parts.uri, &parts.headers)?;
    let found = endpoints::find(&parts.method, parts.uri.path()).map_err(|others| not_found(&parts, &others))?;
    *route = found.route.path;
    let content = CallContent::parse(&parts.headers, read(&parts.headers, body, found.route.max_body).await?)?;
    let upstream = agent.upstream(&parts.headers).await?.for_method(&parts.method);
    let query = parts.uri.query().unwrap_or_default().to_owned();
    let call = Call::new(agent.clone(), Arc::new(upstream), content, query, found.params)?;
    (found.route.endpoint)(call).await
}

fn not_found(parts: &Parts, methods: &[&str]) -> Failure {
    let path = parts.uri.path();
    if methods.is_empty() {
        return Failure::new(404, "ResourceNotFound", format!("The agent has no endpoint at {path}."));
    }
    let message = format!("{path} supports only {}.", methods.join(", "));
    Failure::new(405, "UnsupportedHttpVerb", message)
}

async fn read(headers: &HeaderMap, body: Body, max_body: usize) -> Result<bytes::Bytes, Failure> {
    let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
    let too_long = || {
        let message = format!("The request body is incomplete or larger than {max_body} bytes.");
        Failure::new(413, "RequestBodyTooLarge", message)
    };
    if length.is_some_and(|length| length > max_body) {
        return Err(too_long());
    }
    to_bytes(body, max_body).await.map_err(|_| too_long())
}

#[cfg(test)]
mod tests {
    use axum::routing::post;
    use tokio::{sync::mpsc, time::timeout};

    use super::*;
    use crate::Settings;

    #[tokio::test]
    async fn form_completes_after_browser_disconnects() {
        let directory = tempfile::tempdir().unwrap();
        let settings = Settings::new(directory.path().to_path_buf());
        let (done, mut completed) = mpsc::channel(1);
        let form = move || {
            let done = done.clone();
            async move {
                tokio::time::sleep(Duration::from_millis(500)).await;
                done.send(()).await.unwrap();
            }
        };
        let server = Server {
            agent: Agent::open(settings).await.unwrap(),
            limiter: Arc::new(Limiter::new(REQUESTS)),
            pages: Router::new().route("/ui", post(form)),
            browsers: Arc::new(Browsers::new(0)),
        };
        let request = Request::post("/ui").header("host", "localhost");
        let request = request.body(Body::empty()).unwrap();
        let answering = page(&server, Peer::Local, request);
        assert!(timeout(Duration::from_millis(10), answering).await.is_err());
        assert_eq!(timeout(Duration::from_secs(10), completed.recv()).await, Ok(Some(())));
    }
}
