//! The routes of the sidecar's local REST API.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{DefaultBodyLimit, Path, State},
    http::{HeaderMap, StatusCode, Uri, header},
    middleware::from_fn_with_state,
    response::Response,
    routing::{get, post, put},
};
use base64::prelude::*;
use protocol::JsonFields;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    JsonBody, Params, Reply, RequestCleanRoom, RequestGuard, bearer, data_routes, empty, encryption_routes, guard,
    managed_identity, output_routes, refuse, reply, run_routes,
};
use crate::{
    Announced, CleanRoom, Committed, Secret, SidecarError, TokenAlgorithm, TokenOptions, TokenRequest, Trust,
    data::DataPlaces, requests::NewResult, server,
};

/// Maximum size of a request body in bytes, matching the service's own limit.
const MAX_BODY_BYTES: usize = 1 << 20;

/// Timeout for the readiness check, which sends a request to the service.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn router(room: CleanRoom, places: DataPlaces, watched: Arc<RequestGuard>) -> Router {
    let page = watched.clone();
    Router::new()
        .route("/show", get(show))
        .route("/ready", get(ready))
        .route("/secrets/{id}", post(secret).put(store_secret))
        .route("/secrets/{id}/cleanroompolicy", post(delegate_secret))
        .route("/secrets/{owner}/{name}", post(secret_of))
        .route("/cleanroompolicy/delegates/{type}/{id}", post(delegate))
        .route("/consentcheck/{option}", post(consent))
        .route("/userdocuments/{id}/consentcheck/{option}", post(document_consent))
        .route("/events", put(event))
        .route("/oauth/token", post(token).get(token_for_cloud))
        .route("/msi/token", get(managed_identity::token))
        .route("/ca/generateEndorsedCert", post(certificate))
        .route("/ca/info", get(certificate_authority))
        .route("/signing/sign", post(sign))
        .route("/memberdocuments/{id}", post(member_document))
        .route("/documents/{id}", post(member_document))
        .route("/userdocuments/{id}", post(user_document))
        .merge(terms_routes())
        .merge(data_routes::router(places))
        .merge(encryption_routes::router())
        .merge(output_routes::router())
        .route("/members", post(members))
        .route("/users/isactive", post(user_status))
        .route(
            "/metrics",
            get(move || async move { ([(header::CONTENT_TYPE, server::METRICS_TYPE)], page.metrics.render_page()) }),
        )
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(from_fn_with_state(watched, guard))
        .with_state(room)
}

async fn not_found(uri: Uri) -> Response {
    let message =
        format!("The path {} does not exist. Valid paths include /secrets/ID, /events and /oauth/token.", uri.path());
    refuse(StatusCode::NOT_FOUND, "ResourceNotFound", &message)
}

async fn method_not_allowed(uri: Uri) -> Response {
    refuse(
        StatusCode::METHOD_NOT_ALLOWED,
        "UnsupportedHttpVerb",
        &format!("{} does not support this method.", uri.path()),
    )
}

async fn show(State(room): State<CleanRoom>) -> Response {
    let (certificate, discovery) = match room.link().trust() {
        Trust::Certificate(certificate) => (Some(certificate.to_pem()), None),
        Trust::Discovery(discovery) => (None, Some(discovery.to_json())),
    };
    let shown = json!({
        "ccrgovEndpoint": room.link().url(), "serviceCert": certificate, "serviceCertDiscovery": discovery,
    });
    server::json(&shown)
}

async fn ready(State(room): State<CleanRoom>) -> Reply {
    let why = match tokio::time::timeout(READY_TIMEOUT, room.prepare()).await {
        Ok(Ok(())) => return Ok(server::json(&json!({ "status": "up" }))),
        Ok(Err(why)) => why.to_string(),
        Err(_) => format!("The service could not be reached within {READY_TIMEOUT:?}."),
    };
    Ok(refuse(StatusCode::SERVICE_UNAVAILABLE, "NotReady", &why))
}

/// Responds with a secret as the JSON object `{value}`.
fn secret_response(told: Committed<Secret>) -> Reply {
    let text = told.value.as_text()?.to_owned();
    reply(told.map(|_| json!({ "value": text })))
}

async fn secret(room: RequestCleanRoom, Path(id): Path<String>) -> Reply {
    secret_response(room.secret(&id).await?)
}

async fn secret_of(room: RequestCleanRoom, Path((owner, name)): Path<(String, String)>) -> Reply {
    secret_response(room.secret_of(&owner, &name).await?)
}

async fn store_secret(room: RequestCleanRoom, Path(name): Path<String>, JsonBody(body): JsonBody) -> Reply {
    let value = body.text("value");
    let value = value.ok_or_else(|| SidecarError::input("ValueMissing", "value must be a string."))?;
    let stored = room.store_secret(&name, value).await?;
    reply(stored.map(|id| json!({ "secretId": id })))
}

async fn delegate_secret(room: RequestCleanRoom, Path(id): Path<String>, change: JsonBody) -> Reply {
    delegate(room, Path(("secrets".into(), id)), change).await
}

async fn delegate(
    room: RequestCleanRoom,
    Path((kind, id)): Path<(String, String)>,
    JsonBody(change): JsonBody,
) -> Reply {
    Ok(empty(&room.delegate(&kind, &id, &change).await?))
}

async fn consent(room: RequestCleanRoom, Path(option): Path<String>) -> Reply {
    reply(room.consent(&option).await?)
}

async fn document_consent(room: RequestCleanRoom, Path((id, option)): Path<(String, String)>) -> Reply {
    reply(room.document_consent(&id, &option).await?)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EventQuery {
    id: Option<String>,
    scope: Option<String>,
    request_id: Option<String>,
}

async fn event(room: RequestCleanRoom, Params(about): Params<EventQuery>, JsonBody(data): JsonBody) -> Reply {
    let given = |text: Option<String>| text.filter(|text| !text.is_empty());
    let id = given(about.id);
    let scope = given(about.scope);
    let recorded = match about.request_id {
        Some(request) => room.event_once(&data, id.as_deref(), scope.as_deref(), &request).await?,
        None => room.event(&data, id.as_deref(), scope.as_deref()).await?,
    };
    Ok(empty(&recorded))
}

/// The query parameters that select a token's signature algorithm.
#[derive(Deserialize)]
struct SignatureParams {
    alg: Option<String>,
}

impl SignatureParams {
    fn options(&self) -> Result<TokenOptions, SidecarError> {
        let algorithm = match self.alg.as_deref() {
            None | Some("") => return Ok(TokenOptions::default()),
            Some("PS256") => TokenAlgorithm::Ps256,
            Some("RS256") => TokenAlgorithm::Rs256,
            Some(other) => {
                let message = format!("{other:?} is not a valid alg. Use PS256 or RS256.");
                return Err(SidecarError::input("InvalidInput", message));
            }
        };
        Ok(TokenOptions::default().signed_with(algorithm))
    }
}

async fn token(
    room: RequestCleanRoom,
    Params(wanted): Params<TokenRequest>,
    Params(signed): Params<SignatureParams>,
) -> Reply {
    secret_response(room.token_with(&wanted, &signed.options()?).await?)
}

/// The query parameters for a token that a cloud SDK fetches directly.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CloudTokenQuery {
    aud: String,
    sub: Option<String>,
    tenant_id: Option<String>,
    iss: Option<String>,
}

/// Issues a token for SDKs that fetch it from a URL, such as Google's `external_account` credentials with a `url` in
/// `credential_source`. These SDKs accept only RS256.
async fn token_for_cloud(
    room: RequestCleanRoom,
    Params(params): Params<CloudTokenQuery>,
    Params(signed): Params<SignatureParams>,
) -> Reply {
    let usual = room.token_for(&params.aud)?;
    let wanted = TokenRequest {
        subject: params.sub.unwrap_or(usual.subject),
        tenant_id: params.tenant_id.unwrap_or(usual.tenant_id),
        issuer: params.iss,
        ..usual
    };
    let options = match signed.options()? {
        options if options == TokenOptions::default() => options.signed_with(TokenAlgorithm::Rs256),
        options => options,
    };
    secret_response(room.token_with(&wanted, &options).await?)
}

async fn certificate(room: RequestCleanRoom, JsonBody(wanted): JsonBody) -> Reply {
    reply(room.certificate(&wanted).await?)
}

async fn certificate_authority(room: RequestCleanRoom) -> Reply {
    reply(room.certificate_authority().await?)
}

async fn sign(room: RequestCleanRoom, JsonBody(body): JsonBody) -> Reply {
    let payload = body.text("payload").filter(|text| !text.is_empty());
    let payload = payload.ok_or_else(|| SidecarError::input("PayloadMissing", "Payload to sign must be supplied."))?;
    let invalid = |_| SidecarError::input("PayloadInvalid", "Payload must be a valid base64 encoded string.");
    secret_response(room.sign(&BASE64_STANDARD.decode(payload).map_err(invalid)?).await?)
}

async fn member_document(room: RequestCleanRoom, Path(id): Path<String>) -> Reply {
    reply(room.member_document(&id).await?)
}

async fn user_document(room: RequestCleanRoom, Path(id): Path<String>) -> Reply {
    reply(room.user_document(&id).await?)
}

/// The contract matters only under members-only governance, so an invalid prefix header is ignored.
async fn members(State(room): State<CleanRoom>, requested: Result<RequestCleanRoom, SidecarError>) -> Reply {
    let room = requested.map_or(room, |RequestCleanRoom(room)| room);
    reply(room.members().await?)
}

async fn user_status(State(room): State<CleanRoom>, headers: HeaderMap) -> Reply {
    reply(room.user_status(&bearer(&headers)?).await?)
}

// Routes for features defined by contract terms: sealed text, budgets, questions and reviewed results.

fn terms_routes() -> Router<CleanRoom> {
    Router::new()
        .route("/contracttext", post(contract_text))
        .route("/budgets", get(budgets))
        .route("/budgets/charge", post(charge))
        .route("/analyses/{id}/run", post(run_query))
        .merge(run_routes::router())
        .route("/results", post(announce))
        .route("/results/{id}", put(announce_as).post(result))
}

/// Announces a result under a generated ID.
async fn announce(room: RequestCleanRoom, JsonBody(data): JsonBody) -> Reply {
    announcement_response(room.announce_new_result(data).await?)
}

/// Announces a result under the caller's ID, so that the request can be retried if the response is lost.
async fn announce_as(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(data): JsonBody) -> Reply {
    let result = NewResult::from_data(data)?.with_id(&id);
    announcement_response(room.announce_result(&result).await?)
}

fn announcement_response(announced: Announced) -> Reply {
    let key = announced.key_in_base64();
    let committed = Committed {
        value: json!({ "resultId": announced.id, "key": *key, "commitment": announced.commitment }),
        transaction: announced.transaction,
    };
    reply(committed)
}

async fn budgets(room: RequestCleanRoom) -> Reply {
    let budgets = room.budgets().await?;
    reply(budgets.map(|budgets| json!({ "budgets": budgets })))
}

async fn charge(room: RequestCleanRoom, JsonBody(body): JsonBody) -> Reply {
    let (data, request) = without_request_id(body)?;
    reply(room.charge_data(&data, request.as_deref()).await?)
}

async fn run_query(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    let (mut data, request) = without_request_id(body)?;
    let parameters = match data.get_mut("parameters").map(Value::take) {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(parameters)) => parameters,
        Some(_) => {
            let message = "parameters must be an object that maps names to values.";
            return Err(SidecarError::input("InvalidInput", message));
        }
    };
    reply(room.run_query(&id, &parameters, request.as_deref()).await?)
}

/// Removes the workload's idempotency key, `requestId`, from a request body. Returns the remaining body and the key, if
/// there was one.
fn without_request_id(mut body: Value) -> Result<(Value, Option<String>), SidecarError> {
    let id = body.as_object_mut().and_then(|fields| fields.shift_remove("requestId"));
    match id {
        None | Some(Value::Null) => Ok((body, None)),
        Some(Value::String(id)) => Ok((body, Some(id))),
        Some(_) => Err(SidecarError::input("InvalidInput", "requestId must be a string.")),
    }
}

async fn contract_text(room: RequestCleanRoom) -> Reply {
    reply(room.contract_text().await?)
}

async fn result(room: RequestCleanRoom, Path(id): Path<String>) -> Reply {
    reply(room.result(&id).await?)
}
