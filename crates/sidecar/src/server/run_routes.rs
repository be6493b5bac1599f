//! Routes with which a workload lists, claims and answers the parties' questions.

use axum::{
    Router,
    body::Bytes,
    extract::{DefaultBodyLimit, Path},
    routing::{get, post},
};
use protocol::{JsonFields, api::RunStatus};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{JsonBody, Params, Reply, RequestCleanRoom, empty, parse, reply};
use crate::{CleanRoom, SidecarError, requests::LeaseHolder};

/// Maximum size of the request body that carries an answer. The answer's own limit applies to compact UTF-8, which
/// grows up to threefold if the workload's JSON library escapes non-ASCII characters.
const MAX_ANSWER_BODY_BYTES: usize = 2 << 20;

pub(super) fn router() -> Router<CleanRoom> {
    Router::new()
        .route("/questions", get(runs))
        .route("/questions/{id}/begin", post(begin_run))
        .route("/questions/{id}/fail", post(fail_run))
        .route("/questions/{id}/answer", post(answer_run).layer(DefaultBodyLimit::max(MAX_ANSWER_BODY_BYTES)))
        .route("/questions/{id}/claim", post(claim))
        .route("/questions/{id}/join", post(join))
        .route("/questions/{id}/renew", post(renew))
        .route("/questions/{id}/release", post(release))
}

/// An unanswered question, as returned to the workload.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OpenRun {
    contract_id: String,
    #[serde(flatten)]
    question: RunStatus,
}

#[derive(Deserialize)]
struct RunFilter {
    /// The languages that the workload understands, separated by commas.
    #[serde(default)]
    languages: String,
    /// The ID with which the workload claims runs.
    runner: Option<String>,
}

async fn runs(room: RequestCleanRoom, Params(filter): Params<RunFilter>) -> Reply {
    let languages: Vec<&str> = filter.languages.split_terminator(',').collect();
    let contract = room.contract_id()?;
    let open = |question| OpenRun { contract_id: contract.clone(), question };
    let questions = room.runs_for(&languages, filter.runner.as_deref()).await?;
    let shown = questions.map(|questions| json!({ "value": questions.into_iter().map(open).collect::<Vec<_>>() }));
    reply(shown)
}

async fn begin_run(room: RequestCleanRoom, Path(id): Path<String>, body: Bytes) -> Reply {
    // A workload without a lease can send any body, or none.
    let holder = LeaseHolder::from_body(&parse(&body).unwrap_or_default());
    reply(room.begin_attempt(&id, &holder).await?)
}

async fn fail_run(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    let code = body.text("code");
    let code =
        code.ok_or_else(|| SidecarError::input("InvalidInput", "code must be a string, such as DataMissing."))?;
    Ok(empty(&room.fail_attempt(&id, &LeaseHolder::from_body(&body), code).await?))
}

async fn answer_run(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    let answer = body.get("answer");
    let answer = answer.ok_or_else(|| {
        SidecarError::input("InvalidInput", "The answer field is required. It can be any JSON value.")
    })?;
    Ok(empty(&room.answer_attempt(&id, &LeaseHolder::from_body(&body), answer).await?))
}

async fn claim(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    reply(room.claim_run(&id, &LeaseHolder::from_body(&body)).await?)
}

async fn join(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    reply(room.join_group(&id, &body).await?)
}

async fn renew(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    Ok(empty(&room.renew_lease(&id, &LeaseHolder::from_body(&body)).await?))
}

async fn release(room: RequestCleanRoom, Path(id): Path<String>, JsonBody(body): JsonBody) -> Reply {
    let code = match body.get("code") {
        None | Some(Value::Null) => None,
        Some(Value::String(code)) => Some(code.as_str()),
        Some(_) => {
            return Err(SidecarError::input("InvalidInput", "code must be a string, such as SpaceMissing."));
        }
    };
    Ok(empty(&room.release_lease(&id, &LeaseHolder::from_body(&body), code).await?))
}
