//! Endpoints for the runs of jobs: starting and following a run, reading its verified output, and exporting a
//! statement. A run's output is approved or rejected like any other result.

use std::{io::Read, sync::Arc};

use base64::prelude::*;
use client::{Names, Service};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tasks::jobs::{
    Catalogue, Run, RunStage,
    output::{EntryContents, OutputError, PrivateFile, RunAnswer, RunOutput},
    statement::{self, StatementError},
};

use super::{member_names, names_for_list, results::result_json};
use crate::{
    call::Call,
    json::with_field,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

/// Maximum size of an output that the agent reads. The request and the response each hold all of it in memory.
const MAX_OUTPUT_KIB: usize = 32 << 10;

/// Maximum body size of a request with an encrypted archive: its base64, with room for the encryption's overhead.
const MAX_ARCHIVE_BODY_BYTES: usize = (MAX_OUTPUT_KIB << 10) / 3 * 4 + (1 << 20);

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/runs" => list;
    GET "/contracts/{id}/runs/{run}" => show;
    PUT "/contracts/{id}/runs/{run}" => start;
    POST "/contracts/{id}/runs/{run}/cancel" => cancel;
    POST "/contracts/{id}/runs/{run}/output" [MAX_ARCHIVE_BODY_BYTES] => output;
    POST "/contracts/{id}/runs/{run}/statement" [MAX_ARCHIVE_BODY_BYTES] => export_statement;
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RunRequest {
    job: String,
    version: Option<u32>,
    #[serde(default)]
    parameters: Map<String, Value>,
}

/// A verified output with the content of its entries, by path.
struct OpenedOutput {
    answer: RunAnswer,
    output: RunOutput,
    contents: EntryContents,
}

/// Lists the runs of the contract's jobs, or of `?job=NAME`, newest first.
async fn list(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let service = call.upstream.service().await?;
    let runs = Run::list(&service, contract, call.query_param("job").as_deref()).await?;
    let names = names_for_list(&service, contract, &runs).await?;
    Ok(Reply::list(runs.iter().map(|run| run_json(run, &names))))
}

async fn show(call: Call) -> EndpointResult {
    let service = call.upstream.service().await?;
    reply(&service, &find_run(&call, &service).await?).await
}

/// Signs and submits a run under the ID given in the path.
async fn start(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let id = call.param("run");
    let request: RunRequest = call.parse_body()?;
    let starting = call.upstream.signed(|service: Arc<Service>| async move {
        // A retry must refer to the same version, even if a newer one has been approved since the first attempt.
        let earlier = Run::read(&service, contract, id).await?;
        let earlier = earlier.filter(|run| run.name == request.job).map(|run| run.number);
        let catalogue = Catalogue::read(&service, contract).await?;
        let version = catalogue.version_to_run(&request.job, request.version.or(earlier)).await?;
        version.run(&service, Some(id), &request.parameters).await
    });
    let run = starting.await?;
    let service = call.upstream.service().await?;
    reply(&service, &run).await
}

async fn cancel(call: Call) -> EndpointResult {
    let service = call.upstream.service().await?;
    let run = find_run(&call, &service).await?;
    let cancelling = call.upstream.signed(|service: Arc<Service>| async move { run.cancel(&service).await });
    reply(&service, &cancelling.await?).await
}

async fn find_run(call: &Call, service: &Service) -> client::Result<Run> {
    Run::find(service, call.param("id"), call.param("run")).await
}

async fn reply(service: &Service, run: &Run) -> EndpointResult {
    let names = member_names(service).await?;
    Ok(Reply::value(&run_json(run, &names)))
}

/// Serialises a run, adding a sentence about its stage and the names of the members that it mentions.
fn run_json(run: &Run, names: &Names) -> Value {
    let decided = run.result.iter();
    let decided = decided.flat_map(|result| result.approvals.iter().chain(&result.rejected_by));
    let members = decided.chain(&run.awaited).chain([&run.question.by]);
    let withdrawn = run.blocked.iter().flat_map(|why| &why.by);
    let members = members.chain(withdrawn).chain(&run.question.cancelled_by);
    let named: Map<String, Value> = members.map(|id| (id.clone(), names.of(id).into())).collect();
    let shown = with_field(run.to_json(names), "status", run.describe(names));
    with_field(shown, "names", named)
}

/// Returns a run's files and log in base64, and records that the member has read them. The body's `archive` is the
/// encrypted file in base64, unless the service stores the output.
async fn output(call: Call) -> EndpointResult {
    let service = call.upstream.service().await?;
    let names = member_names(&service).await?;
    let run = find_run(&call, &service).await?;
    if run.result.is_none() {
        let message = format!("The run has no output. {}", run.describe(&names));
        return Err(Failure::new(409, "RunHasNoOutput", message));
    }
    let OpenedOutput { answer, output, contents } = open(&call, &service).await?;
    answer.record_review(&service, call.param("id"))?;
    let content = |path: &str| BASE64_STANDARD.encode(contents.get(path).map_or(&[][..], Vec::as_slice));
    let files = output.readable_files();
    let files = files.map(|(_, file)| json!({ "name": file.name(), "content": content(&file.path) }));
    Ok(Reply::value(&json!({
        "result": result_json(&answer.result, &names), "record": output.record, "notes": answer.notes(&output),
        "summary": output.record.describe(&answer.job.limits), "inputs": answer.manifest.inputs,
        "stdout": content(&output.stdout.path), "stderr": content(&output.stderr.path),
        "files": files.collect::<Vec<_>>(),
        "privateFiles": output.private.iter().map(PrivateFile::to_json).collect::<Vec<_>>(),
    })))
}

/// Exports the statement for the file that the body's `output` names. `archive` is as for [`output`].
async fn export_statement(call: Call) -> EndpointResult {
    let missing = || Failure::invalid("InvalidInput", "The output field is missing. Specify an output file's name.");
    let name = call.text("output").ok_or_else(missing)?;
    let service = call.upstream.service().await?;
    // Check first, because the service records that a reviewer has read any output whose key it obtains.
    let stage = find_run(&call, &service).await?.stage;
    if stage != RunStage::Released {
        let message = format!("Only a released run has a statement, and this run is {}.", stage.label());
        return Err(Failure::new(403, "ResultNotApproved", message));
    }
    let opened = open(&call, &service).await?;
    let file = statement::find_file(&opened.output, name).map_err(|why| match why {
        StatementError::PrivateOutput(_) => Failure::new(403, "StatementUnavailable", why.to_string()),
        _ => Failure::new(404, "OutputNotFound", why.to_string()),
    })?;
    let manifest = &opened.answer.manifest_text;
    let exported = statement::assemble(&service, call.param("id"), call.param("run"), manifest, file).await;
    let exported = exported.map_err(|why| match why {
        StatementError::Client(why) => why.into(),
        why => Failure::new(409, "StatementUnavailable", why.to_string()),
    })?;
    Ok(Reply::value(&json!({
        "statement": exported.text, "verified": exported.verified, "disclosure": statement::DISCLOSURE,
    })))
}

async fn open(call: &Call, service: &Service) -> Result<OpenedOutput, Failure> {
    let archive = call.text("archive").map(|text| BASE64_STANDARD.decode(text)).transpose();
    let archive = archive.map_err(|_| Failure::invalid("InvalidInput", "archive must be a file in base64."))?;
    let contract = call.param("id");
    let result = service.result(contract, call.param("run")).await?;
    let fetching = call.upstream.signed(|service: Arc<Service>| async move {
        RunAnswer::fetch(&service, contract, &result).await.map_err(to_failure)
    });
    let answer = fetching.await?;
    let size = answer.job.limits.output_kib;
    if size > MAX_OUTPUT_KIB as u64 {
        let message = format!(
            "The output has {size} KiB, but the agent reads at most {MAX_OUTPUT_KIB} KiB. Use `cgs review` or \
             `cgs result open`."
        );
        return Err(Failure::new(413, "OutputTooLarge", message));
    }
    let reading = tokio::task::spawn_blocking(move || {
        let mut encrypted = archive.as_deref();
        let collected = answer.collect(encrypted.as_mut().map(|bytes| bytes as &mut dyn Read));
        collected.map(|(output, contents)| OpenedOutput { answer, output, contents })
    });
    reading.await?.map_err(to_failure)
}

fn to_failure(why: OutputError) -> Failure {
    match why {
        OutputError::Service(why) => why.into(),
        OutputError::ArchiveNeeded(file) => Failure::invalid(
            "ArchiveNeeded",
            format!("The service does not store this run's output. Pass the encrypted file {file} as archive."),
        ),
        why => Failure::invalid("ResultFileInvalid", format!("The output cannot be used: {why}.")),
    }
}
