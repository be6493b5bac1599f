//! The sidecar's local REST API for the workloads in a clean room.
//!
//! The API needs no credential: each of its [`Callers`] can obtain everything that is released to the clean room.

mod data_routes;
mod encryption_routes;
mod managed_identity;
mod output_routes;
mod restarts;
mod routes;
mod run_routes;

use std::{future::Future, io, ops::Deref, sync::Arc, time::Duration};

use axum::{
    body::Bytes,
    extract::{
        ConnectInfo, FromRequest, FromRequestParts, MatchedPath, Query, Request, State, rejection::QueryRejection,
    },
    http::{HeaderMap, HeaderValue, StatusCode, header, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
};
use connection::ClientError;
use crypto::Zeroizing;
use evidence::EvidenceError;
use kv::TxId;
use limiter::{Limit, Limiter};
use owner_services::{Cause, Step};
use prometheus_client::{
    encoding::prometheus_text,
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use serde::Serialize;
use serde_json::{Value, json};
use strict_input::json::{StorableJsonError, from_storable_json};
use tokio::{net::TcpListener, sync::Notify};

use crate::{
    CleanRoom, Committed, Secret, SidecarError,
    callers::{Callers, Client},
    data::{self, DataPlace, DataPlaces},
};

/// Time allowed for in-flight requests to finish at shutdown. Container runtimes often allow only ten seconds in total.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// Maximum interval between updates of the pinned receipt, with which the sidecar detects a rollback or fork of the
/// service's ledger.
const PIN_INTERVAL: Duration = Duration::from_secs(60);

/// Delay before retrying to obtain evidence and connect to the service after an error.
const PREPARE_INTERVAL: Duration = Duration::from_secs(5);

/// Limit on the number of concurrent requests.
const REQUESTS: Limit = Limit::slots("requests", 256);

/// Time limit for a workload's request to the sidecar, including reading its body. It exceeds the time that the sidecar
/// waits for the governance service.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Seconds that a workload should wait before it retries after an outage of a data owner's service. Each attempt is
/// recorded in the ledger.
const OWNER_RETRY_SECONDS: u16 = 10;

const METRICS_TYPE: &str = prometheus_text::CONTENT_TYPE;

const TRANSACTION_ID: &str = "x-ms-ccf-transaction-id";

/// The request header that selects a contract by its API path, overriding the configured contract.
const PREFIX_HEADER: &str = "x-ms-ccr-governance-api-path-prefix";

/// Serves the local API to `callers` until `stop` completes, then waits for in-flight requests to finish. Decrypts the
/// files in `places` at `GET /data/{owner}/{name}`.
///
/// # Errors
/// Fails if the listener fails, or with [`io::ErrorKind::InvalidInput`] if a location is invalid.
pub async fn serve(
    listener: TcpListener,
    room: CleanRoom,
    places: Vec<DataPlace>,
    callers: Callers,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let places = DataPlaces::new(places).map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
    let stopping = Arc::new(Notify::new());
    let stopped = stopping.clone();
    let stop = async move {
        stop.await;
        stopped.notify_one();
    };
    let app = routes::router(room.clone(), places, Arc::new(RequestGuard::default()));
    let app = app.layer(from_fn_with_state((room.clone(), restarts::process_id()?), restarts::check));
    let app = app.layer(from_fn_with_state(callers, admit)).into_make_service_with_connect_info::<Client>();
    let grace = async {
        stopping.notified().await;
        tokio::time::sleep(SHUTDOWN_GRACE).await;
    };
    tokio::select! {
        served = axum::serve(listener, app).with_graceful_shutdown(stop) => served,
        () = grace => {
            tracing::warn!("dropping requests that did not complete within {SHUTDOWN_GRACE:?}");
            Ok(())
        }
        () = keep_ready(&room) => Ok(()),
    }
}

/// Obtains attestation evidence and connects to the service ahead of the workload's first request. Then periodically
/// renews the evidence and updates the pinned receipt, which is used to detect a ledger rollback.
async fn keep_ready(room: &CleanRoom) {
    while let Err(why) = room.prepare().await {
        tracing::warn!(%why, "not ready; retrying in {PREPARE_INTERVAL:?}");
        tokio::time::sleep(PREPARE_INTERVAL).await;
    }
    tracing::info!("ready");
    loop {
        // Renew expiring evidence in the background, so that no request has to wait for it.
        let _ = room.credentials.proof().await;
        if let Err(why) = room.pin().await {
            tracing::warn!(%why, "failed to update the pinned receipt");
        }
        let _ = tokio::time::timeout(PIN_INTERVAL, room.link().restarted()).await;
    }
}

/// Checks the caller first, so that other users cannot take the workload's request slots.
async fn admit(
    State(callers): State<Callers>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    match callers.check(&client, &parts.uri, &parts.headers).await {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(why) => refuse(StatusCode::FORBIDDEN, why.code(), &why.to_string()),
    }
}

// Concurrency limits and metrics.

/// Shared state of the middleware that limits concurrent requests and records metrics.
struct RequestGuard {
    limiter: Limiter,
    metrics: Metrics,
}

impl Default for RequestGuard {
    fn default() -> Self {
        Self { limiter: Limiter::new(REQUESTS), metrics: Metrics::default() }
    }
}

async fn guard(State(guard): State<Arc<RequestGuard>>, request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map_or("unknown", MatchedPath::as_str).to_owned();
    let timeout =
        if route.starts_with(output_routes::PREFIX) { output_routes::OUTPUT_TIMEOUT } else { REQUEST_TIMEOUT };
    let response = match guard.limiter.admit() {
        _ if request.headers().contains_key(data::STORAGE_REQUEST_HEADER) => {
            let message = "A data URL leads to the sidecar's own API. Set --data-url to the address of the storage.";
            refuse(StatusCode::LOOP_DETECTED, "DataUrlInvalid", message)
        }
        Ok(_permit) => match tokio::time::timeout(timeout, next.run(request)).await {
            Ok(response) => response,
            Err(_) => {
                refuse(StatusCode::GATEWAY_TIMEOUT, "Timeout", &format!("The request timed out after {timeout:?}."))
            }
        },
        Err(exceeded) => {
            let message = format!("The request was not sent to the service: {exceeded}. Try again.");
            let mut response = refuse(StatusCode::SERVICE_UNAVAILABLE, "TooManyRequests", &message);
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            response
        }
    };
    guard.metrics.count(route, response.status());
    response.into_response()
}

/// Prometheus metrics that count requests by route and status.
struct Metrics {
    registry: Registry,
    requests: Family<Vec<(&'static str, String)>, Counter>,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let requests = Family::default();
        let help = "Requests from workloads in the clean room, by route and status";
        registry.register("cgs_sidecar_requests", help, requests.clone());
        Self { registry, requests }
    }
}

impl Metrics {
    fn count(&self, route: String, status: StatusCode) {
        self.requests.get_or_create(&vec![("route", route), ("status", status.as_str().to_owned())]).inc();
    }

    fn render_page(&self) -> String {
        let mut page = String::new();
        // Writing to a String cannot fail.
        let _ = prometheus_text::encode(&mut page, &self.registry);
        page
    }
}

// Responses.

/// The result type of route handlers.
type Reply = Result<Response, SidecarError>;

/// Builds a 200 response with a JSON body and the transaction ID header.
fn reply(committed: Committed<impl Serialize>) -> Reply {
    Ok(with_transaction(json(&json!(committed.value)), committed.transaction))
}

/// Builds a 200 response with a JSON body.
fn json(body: &Value) -> Response {
    json_text(StatusCode::OK, body.to_string())
}

/// Builds a 200 response with the transaction ID header and no body.
fn empty(committed: &Committed<()>) -> Response {
    with_transaction(StatusCode::OK.into_response(), committed.transaction)
}

/// An error response from the sidecar's local API.
struct SidecarErrorResponse {
    status: StatusCode,
    code: String,
    message: String,
    /// Whether the request never reached the service, so that it is always safe to retry.
    is_unsent: bool,
    /// The step that failed, if the failure was at a data owner's key service or storage.
    step: Option<Step>,
}

impl SidecarErrorResponse {
    fn new(status: StatusCode, code: impl Into<String>, message: impl Into<String>) -> Self {
        Self { status, code: code.into(), message: message.into(), is_unsent: false, step: None }
    }
}

impl IntoResponse for SidecarErrorResponse {
    /// Serialises the error in the same JSON format that the service uses.
    fn into_response(self) -> Response {
        let mut error = json!({ "code": self.code, "message": self.message });
        if let Some(error) = error.as_object_mut().filter(|_| self.is_unsent) {
            error.insert("isSent".into(), false.into());
        }
        if let Some((error, step)) = error.as_object_mut().zip(self.step) {
            error.insert("step".into(), step.to_string().into());
        }
        let mut response = json_text(self.status, json!({ "error": error }).to_string());
        if self.step.is_some() && self.status == StatusCode::SERVICE_UNAVAILABLE {
            let seconds = HeaderValue::from(OWNER_RETRY_SECONDS);
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        response
    }
}

/// Builds an error response in the same JSON format that the service uses.
fn refuse(status: StatusCode, code: &str, message: &str) -> Response {
    SidecarErrorResponse::new(status, code, message).into_response()
}

fn json_text(status: StatusCode, text: String) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], text).into_response()
}

fn with_transaction(mut response: Response, transaction: Option<TxId>) -> Response {
    if let Some(value) = transaction.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
        response.headers_mut().insert(TRANSACTION_ID, value);
    }
    response
}

impl From<SidecarError> for SidecarErrorResponse {
    /// Passes on the status, code and message of errors from the service. Failures between the sidecar and the service
    /// become 502 or 503, or 504 if the service may have processed the request.
    fn from(why: SidecarError) -> Self {
        let (status, code) = match &why {
            SidecarError::Service(error) if error.is_outcome_unknown() => {
                (StatusCode::GATEWAY_TIMEOUT, "OutcomeUnknown")
            }
            SidecarError::Service(ClientError::Unreachable { .. }) => {
                return Self {
                    is_unsent: true,
                    ..Self::new(StatusCode::BAD_GATEWAY, "ServiceUnreachable", why.to_string())
                };
            }
            SidecarError::Service(ClientError::Refused { status, code, message }) => {
                let status = StatusCode::from_u16(*status).unwrap_or(StatusCode::BAD_GATEWAY);
                return Self::new(status, code, message);
            }
            SidecarError::Input { code, message } if *code == data::NOT_FOUND => {
                return Self::new(StatusCode::NOT_FOUND, *code, message);
            }
            SidecarError::Input { code, message } => return Self::new(StatusCode::BAD_REQUEST, *code, message),
            SidecarError::Service(why) => (StatusCode::BAD_GATEWAY, error_code(why)),
            SidecarError::Evidence(EvidenceError::NoNonce { .. }) => (StatusCode::BAD_REQUEST, "NonceMissing"),
            SidecarError::Evidence(_) => (StatusCode::SERVICE_UNAVAILABLE, "EvidenceMissing"),
            SidecarError::Discovery { .. } => (StatusCode::BAD_GATEWAY, "ServiceNotProven"),
            SidecarError::Token { .. } => (StatusCode::BAD_GATEWAY, "TokenMissing"),
            SidecarError::Answer(_) => (StatusCode::BAD_GATEWAY, "AnswerInvalid"),
            SidecarError::Key(_) => (StatusCode::INTERNAL_SERVER_ERROR, "KeyInvalid"),
            SidecarError::Storage { .. } => (StatusCode::SERVICE_UNAVAILABLE, "DataUnreachable"),
            SidecarError::Owner { source, .. } => {
                let (status, code) = match source.cause {
                    Cause::NotFound => (StatusCode::NOT_FOUND, data::NOT_FOUND),
                    Cause::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "OwnerServiceUnavailable"),
                    _ => (StatusCode::FORBIDDEN, "OwnerServiceRefused"),
                };
                return Self { step: Some(source.step), ..Self::new(status, code, why.to_string()) };
            }
        };
        Self::new(status, code, why.to_string())
    }
}

impl IntoResponse for SidecarError {
    fn into_response(self) -> Response {
        SidecarErrorResponse::from(self).into_response()
    }
}

fn error_code(why: &ClientError) -> &'static str {
    match why {
        ClientError::ServiceChanged { .. }
        | ClientError::ServiceLives { .. }
        | ClientError::TlsCertificate { .. }
        | ClientError::NotProven { .. } => "ServiceNotProven",
        ClientError::Forked { .. } => "ServiceRolledBack",
        ClientError::NotYet { .. } | ClientError::Recovering { .. } => "ServiceNotReady",
        _ => "ServiceAnswerInvalid",
    }
}

// Request extractors.

/// Extracts the clean room client for the contract that the request selects.
struct RequestCleanRoom(CleanRoom);

impl Deref for RequestCleanRoom {
    type Target = CleanRoom;

    fn deref(&self) -> &CleanRoom {
        &self.0
    }
}

impl FromRequestParts<CleanRoom> for RequestCleanRoom {
    type Rejection = SidecarError;

    async fn from_request_parts(parts: &mut Parts, room: &CleanRoom) -> Result<Self, SidecarError> {
        let Some(prefix) = parts.headers.get(PREFIX_HEADER) else {
            return Ok(Self(room.clone()));
        };
        room.at(prefix.to_str().unwrap_or("?")).map(Self)
    }
}

/// Extracts query parameters, reporting any missing parameter by name.
struct Params<T>(T);

impl<T: serde::de::DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Params<T> {
    type Rejection = SidecarError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, SidecarError> {
        let invalid = |why: QueryRejection| SidecarError::input("InvalidInput", why.body_text());
        Query::from_request_parts(parts, state).await.map(|Query(params)| Self(params)).map_err(invalid)
    }
}

/// Extracts a JSON request body, regardless of its content type.
struct JsonBody(Value);

impl<S: Send + Sync> FromRequest<S> for JsonBody {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let too_large = |status: StatusCode| {
            let message = "The request body is incomplete or larger than 1 MiB.";
            refuse(status, "RequestBodyTooLarge", message)
        };
        let body = Bytes::from_request(request, state).await.map_err(|why| too_large(why.status()))?;
        if body.is_empty() {
            let message = "The request must have a JSON body.";
            return Err(SidecarError::input("InvalidInput", message).into_response());
        }
        let invalid = |why| SidecarError::input("InvalidInput", format!("The request body must be JSON: {why}."));
        parse(&body).map(Self).map_err(|why| invalid(why).into_response())
    }
}

/// Parses JSON, rejecting numbers that would not round-trip. A leading byte order mark is ignored, as it is by the
/// service.
fn parse(body: &[u8]) -> Result<Value, StorableJsonError> {
    from_storable_json(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body))
}

/// Extracts the bearer token from a request's `Authorization` header.
fn bearer(headers: &HeaderMap) -> Result<Secret, SidecarError> {
    let token = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let token = token.ok_or_else(|| {
        let message = "Send the user's token in an Authorization: Bearer TOKEN header.";
        SidecarError::input("AuthorizationMissing", message)
    })?;
    Ok(Zeroizing::new(token.as_bytes().to_vec()).into())
}

#[cfg(test)]
mod tests {
    use axum::{Router, routing::get};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    async fn get_root(address: std::net::SocketAddr) -> String {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn requests_over_limit_are_rejected_immediately() {
        let watched = Arc::new(RequestGuard::default());
        let app = Router::new().route("/", get(async || "served")).layer(from_fn_with_state(watched.clone(), guard));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, app).await });

        let others = std::iter::from_fn(|| watched.limiter.admit().ok()).collect::<Vec<_>>();
        let refused = get_root(address).await;
        assert!(refused.starts_with("HTTP/1.1 503") && refused.contains("retry-after: 1"), "{refused}");
        assert!(refused.contains("TooManyRequests"), "{refused}");
        drop(others);
        assert!(get_root(address).await.ends_with("served"));
    }

    #[tokio::test]
    async fn data_url_cannot_reach_the_local_api() {
        let app = Router::new()
            .route("/oauth/token", get(async || "a token"))
            .layer(from_fn_with_state(Arc::new(RequestGuard::default()), guard));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/oauth/token?name={{file}}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, app).await });

        let places = DataPlaces::new(vec![DataPlace::Url(url)]).unwrap();
        let found = tokio::task::spawn_blocking(move || places.file("claims.age"));
        let why = found.await.unwrap().unwrap_err();
        assert!(why.to_string().contains("508 Loop Detected"), "{why}");
    }

    #[test]
    fn failed_replication_maps_to_unknown_outcome() {
        let refused = |code: &str| {
            let why = ClientError::Refused { status: 503, code: code.into(), message: String::new() };
            let refusal = SidecarErrorResponse::from(SidecarError::from(why));
            (refusal.status.as_u16(), refusal.code)
        };
        assert_eq!(refused("TransactionReplicationFailed"), (504, "OutcomeUnknown".into()));
        assert_eq!(refused("NodeBehind"), (503, "NodeBehind".into()));
    }

    #[test]
    fn json_body_parses_with_or_without_byte_order_mark() {
        for body in [&b"{\"rows\": 1}"[..], b"\xef\xbb\xbf{\"rows\": 1}"] {
            assert_eq!(parse(body).unwrap(), serde_json::json!({"rows": 1}));
        }
        assert!(parse(b"\xef\xbb\xbf").is_err() && parse(b"rows: 1").is_err());
    }
}
