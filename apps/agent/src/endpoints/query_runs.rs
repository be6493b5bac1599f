//! Endpoints for questions, which ask a clean room to run an approved analysis with specific parameters. The answer is
//! a result with the same ID as the question.

use std::sync::Arc;

use client::{Names, RunStatus, Service};
use serde_json::{Map, Value, json};

use super::{member_names, names_for_list};
use crate::{
    call::Call,
    json::with_field,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/questions" => list;
    PUT "/contracts/{id}/questions/{question}" => ask;
};

async fn list(call: Call) -> EndpointResult {
    let service = call.upstream.service().await?;
    let contract = call.param("id");
    let questions = service.runs(contract).await?;
    let names = names_for_list(&service, contract, &questions).await?;
    Ok(Reply::list(questions.iter().map(|question| run_json(question, &names))))
}

/// Signs and submits a question, `{"analysis", "parameters"?}`, under the ID given in the path.
async fn ask(call: Call) -> EndpointResult {
    let invalid = |message: &str| Failure::invalid("InvalidInput", message);
    let analysis = call.text("analysis");
    let analysis =
        analysis.ok_or_else(|| invalid("The analysis field is missing. Specify the ID of the analysis document."))?;
    let parameters = match call.field("parameters") {
        None => Map::new(),
        Some(Value::Object(parameters)) => parameters.clone(),
        Some(_) => return Err(invalid("parameters must be an object that maps names to values.")),
    };
    let contract = call.param("id");
    let id = call.param("question");
    let given = &parameters;
    let asking =
        call.upstream.signed(|service: Arc<Service>| async move { service.ask(contract, id, analysis, given).await });
    let question = asking.await?;
    let service = call.upstream.service().await?;
    let names = member_names(&service).await?;
    Ok(Reply::value(&run_json(&question, &names)))
}

/// Serialises a question in the service's format, adding the asker's name as `byName`.
fn run_json(question: &RunStatus, names: &Names) -> Value {
    with_field(json!(question), "byName", names.of(&question.by))
}
