//! Endpoints that read node state: the `/node` endpoints, the endpoints shared by all three path prefixes, and some
//! `/gov` and `/app` endpoints.

mod countersigners;
pub(crate) mod custody;
pub(crate) mod file_store;
mod files;
pub(crate) mod handover;
mod ledger;
mod network;
mod process;
mod restart;
pub(crate) mod statements;
mod witnesses;

use std::future::ready;

use ::ledger::tables;
use application::{Application, dry_run::DryRun};
use base64::prelude::*;
use governance::service::GovernedTransaction;
use handler::{ApiError, Body, Input, Output, Request, Result, paging::invalid_query_value};
use http::Method;
use kv::{Tx, TxId};
use protocol::{
    JsonFields,
    api::{CommitResponse, Quote, ServiceInfo, Transaction},
    nodes::{NodeRecord, QuoteInfo},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

pub(crate) use self::{
    countersigners::{Chains, countersigners},
    files::{DOWNLOAD_LIMIT, DownloadLimiter, FileEndpoint, serve_file},
    ledger::{ReceiptFormat, history, query_ledger, read_archived, receipt},
    network::{config, consensus, network, node, node_primary, node_self, nodes, removable_nodes},
    process::{jwt_refresh, memory, metrics, recoveries, self_signed_certificate, state, version},
};
use super::{
    actor::Actor,
    context::{ApiReply, HandlerResult, NodeContext, json, not_found, with_tx_id, without_tx_id},
    routes::{HandlerFuture, WaitingRequest},
};
use crate::{
    cluster::{directory, primary},
    info::APPLICATION_NAME,
};
pub(crate) use network::{JoinEndpoint, join};
pub(crate) use process::public_recoveries;
pub(crate) use restart::resume_status;
pub(crate) use witnesses::{public_witnesses, renewal, witnesses};

/// A nonce for attestation evidence.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Nonce {
    /// The nonce in padded base64.
    #[schemars(extend("format" = "byte"))]
    nonce: String,
}

/// `GET /app/nonce` (D28)
pub(crate) fn nonce(context: &NodeContext, _: &Input) -> HandlerResult<Nonce> {
    let nonce = BASE64_STANDARD.encode(context.service.nonce()?);
    without_tx_id(json(&Nonce { nonce }))
}

/// `GET /app/version`
pub(crate) fn app_version(context: &NodeContext, _: &Input) -> HandlerResult<Application> {
    let node = context.service.node();
    without_tx_id(application::app_version(&Application {
        name: APPLICATION_NAME.into(),
        version: env!("CARGO_PKG_VERSION").into(),
        build_digest: node.build_digest.clone(),
        node_measurement: node.quote.measurement.clone(),
        format_level: replication::format_level(&context.service.state()),
        accepts_simulated: application::attested::accepts_simulated(),
    })?)
}

/// An OpenAPI description.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Interface")]
pub(crate) struct OpenApiDocument {
    openapi: String,
    paths: Map<String, Value>,
}

/// `GET /app/api`
pub(crate) fn app_openapi(context: &NodeContext, _: &Input) -> HandlerResult<OpenApiDocument> {
    openapi_document(context, Actor::App)
}

/// `GET /gov/api`
pub(crate) fn gov_openapi(context: &NodeContext, _: &Input) -> HandlerResult<OpenApiDocument> {
    openapi_document(context, Actor::Gov)
}

/// `GET /node/api`
pub(crate) fn node_openapi(context: &NodeContext, _: &Input) -> HandlerResult<OpenApiDocument> {
    openapi_document(context, Actor::Node)
}

fn openapi_document(context: &NodeContext, actor: Actor) -> HandlerResult<OpenApiDocument> {
    without_tx_id(Output::with_json(context.document(actor).to_owned()))
}

/// `GET /gov/service/info`
pub(crate) fn service_info(context: &NodeContext, _: &Input) -> HandlerResult<ServiceInfo> {
    let mut tx = context.committed_tx();
    let history = context.service.view_history();
    let view_of = |seqno| history.iter().rev().find(|first| first.seqno <= seqno).map(|first| first.view);
    let output = governance::service::info(&mut tx, &view_of)?;
    with_tx_id(output, &tx)
}

/// `GET /gov/members/proposals`
pub(crate) fn all_proposals(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move {
        let context = request.context;
        let paging = handler::paging::Paging::parse(request.input)?;
        if paging.is_bounded() {
            let mut tx = Tx::new(context.service.state());
            let page = governance::proposals::list_part(&mut tx, &paging)?;
            return with_tx_id(page.untyped(), &tx);
        }
        if !paging.is_whole_list() {
            let message = "limit is required when order or after is specified";
            return Err(invalid_query_value(message));
        }
        let (text, tx) = context.proposals.list(|| context.service.state()).await?;
        with_tx_id(Output::new(200, Body::Raw(text)).with_header("content-type", "application/json"), &tx)
    })
}

/// `GET /gov/members/proposals/{proposalId}/effect`: previews the effect that an open proposal would have if accepted.
pub(crate) fn preview_proposal(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move {
        let proposal = request.input.param("proposalId");
        let preview = request.context.service.preview(&request.caller.id, proposal);
        preview.await.map(ApiReply::from)
    })
}

/// `POST /app/proposals/dry-run`: reports whether the service would refuse a sequence of proposals.
pub(crate) fn dry_run(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move {
        application::authorise(&mut request.context.committed_tx(), &request.caller)?;
        let steps = Request::<DryRun>::from(request.input).read()?;
        let result = request.context.service.dry_run(request.caller, steps);
        result.await.map(ApiReply::from)
    })
}

/// `POST /node/snapshot:create`: requests a snapshot after the next signature transaction.
pub(crate) fn create_snapshot(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move { request.context.service.request_snapshot().await.map(ApiReply::from) })
}

/// `GET /node/service/configuration`
pub(crate) fn service_configuration(context: &NodeContext, _: &Input) -> HandlerResult<Map<String, Value>> {
    let mut tx = context.committed_tx();
    let stored = tx.text(tables::SERVICE_CONFIG, &kv::UNIT_KEY);
    let stored = stored.ok_or_else(|| not_found("Service configuration not found."))?;
    with_tx_id(Output::with_json(stored), &tx)
}

/// The service identity from before the most recent recovery.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PreviousIdentity {
    /// The previous service certificate, PEM-encoded.
    previous_service_identity: String,
}

/// `GET /node/service/previous_identity`
pub(crate) fn previous_identity(context: &NodeContext, _: &Input) -> HandlerResult<PreviousIdentity> {
    let mut tx = context.committed_tx();
    let stored = tx.get(tables::SERVICE_PREVIOUS_SERVICE_IDENTITY, &kv::UNIT_KEY);
    let stored = stored.ok_or_else(|| not_found("This service is not a recovery of a previous service."))?;
    let previous_service_identity = serde_json::from_slice(&stored).map_err(ApiError::internal)?;
    with_tx_id(json(&PreviousIdentity { previous_service_identity }), &tx)
}

/// `GET` and `HEAD /node/primary`: succeeds on the primary. Any other node redirects a `HEAD` request to the primary's
/// interface of the same name.
pub(crate) fn primary(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(ready(find_primary(&request)))
}

fn find_primary(request: &WaitingRequest<'_>) -> HandlerResult {
    let service = &request.context.service;
    if primary::is_this_node(service) {
        return without_tx_id(Output::empty());
    }
    if request.method != Method::HEAD {
        return Err(not_found("Node is not primary"));
    }
    let address = primary::address(service, &request.interface.name).ok_or_else(network::primary_unknown)?;
    without_tx_id(Output::new(308, Body::Empty).with_header("location", format!("https://{address}/node/primary")))
}

/// `GET /node/backup`
pub(crate) fn backup(context: &NodeContext, _: &Input) -> HandlerResult {
    if primary::is_leader(context.service.replica()) {
        Err(not_found("Node is not backup"))
    } else {
        without_tx_id(Output::empty())
    }
}

/// `GET /node/ready/app`
pub(crate) fn ready_app(context: &NodeContext, _: &Input) -> HandlerResult {
    readiness(context.is_open(&context.service.committed().state) && primary::is_available(&context.service))
}

/// `GET /node/ready/gov`: governance is ready as soon as there is a primary.
pub(crate) fn ready_gov(context: &NodeContext, _: &Input) -> HandlerResult {
    readiness(primary::is_available(&context.service))
}

fn readiness(is_ready: bool) -> HandlerResult {
    without_tx_id(Output::new(if is_ready { 204 } else { 503 }, Body::Empty))
}

// Attestation evidence endpoints.

/// The evidence of all trusted nodes.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Quotes {
    quotes: Vec<Quote>,
}

/// The evidence of all trusted nodes.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Attestations {
    attestations: Vec<Quote>,
}

/// `GET /node/quotes`
pub(crate) fn quotes(context: &NodeContext, _: &Input) -> HandlerResult<Quotes> {
    let tx = context.committed_tx();
    let quotes = all_evidence(&tx);
    with_tx_id(json(&Quotes { quotes }), &tx)
}

/// `GET /node/attestations`
pub(crate) fn attestations(context: &NodeContext, _: &Input) -> HandlerResult<Attestations> {
    let tx = context.committed_tx();
    let attestations = all_evidence(&tx);
    with_tx_id(json(&Attestations { attestations }), &tx)
}

/// `GET /node/quotes/self` and `GET /node/attestations/self`
pub(crate) fn quote_self(context: &NodeContext, _: &Input) -> HandlerResult<Quote> {
    let tx = context.committed_tx();
    let id = &context.service.node().node_id;
    let record = directory::record(tx.base(), id).ok_or_else(|| not_found("Could not find node quote."))?;
    with_tx_id(json(&describe_evidence(id, &record)), &tx)
}

fn all_evidence(tx: &Tx) -> Vec<Quote> {
    let trusted = directory::trusted(tx.base());
    trusted.map(|(id, record)| describe_evidence(&id, &record)).collect()
}

/// Converts the evidence in a node record to the response format of the quote and attestation endpoints.
fn describe_evidence(id: &str, record: &Value) -> Quote {
    let stored = NodeRecord::new(record).quote_info;
    let info = QuoteInfo::new(stored);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Quote {
        endorsements: text(info.endorsements),
        format: text(info.format),
        measurement: Some(measurement(stored).unwrap_or_default()),
        node_id: id.to_owned(),
        raw: text(info.quote),
        uvm_endorsements: info.uvm_endorsements.map(text),
    }
}

/// Extracts the hex-encoded launch measurement from the raw evidence.
fn measurement(info: &Value) -> Option<String> {
    let info = QuoteInfo::new(info);
    let raw = BASE64_STANDARD.decode(info.quote.as_str()?).ok()?;
    match info.format.as_str()? {
        "Insecure_Virtual" => {
            let evidence: Value = serde_json::from_slice(&raw).ok()?;
            Some(hex::encode(evidence.text("measurement")?))
        }
        // The SEV-SNP ABI places the 48-byte MEASUREMENT field at offset 0x90 of the attestation report.
        "AMD_SEV_SNP_v1" => raw.get(0x90..0x90 + 48).map(hex::encode),
        _ => None,
    }
}

// Endpoints for Azure CGS features that cgs does not implement. They respond like an Azure CGS node that has no data.

/// The resource limits for scripts, using CCF's field names.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ScriptLimits {
    bytecode_size: u64,
    bytecode_used: bool,
    max_cached_interpreters: u64,
    /// The time limit, in milliseconds.
    max_execution_time: u64,
    /// The heap limit, in bytes.
    max_heap_size: usize,
    /// The heap limit, in bytes.
    max_stack_size: usize,
}

/// `GET /node/js_metrics`: reports the script limits. No bytecode or cached interpreters are reported, because scripts
/// are compiled for each call.
pub(crate) fn js_metrics(context: &NodeContext, _: &Input) -> HandlerResult<ScriptLimits> {
    let mut tx = context.committed_tx();
    let limits = governance::script_limits(&mut tx);
    let limits = ScriptLimits {
        bytecode_size: 0,
        bytecode_used: false,
        max_cached_interpreters: 0,
        max_execution_time: u64::try_from(limits.time().as_millis()).unwrap_or(u64::MAX),
        max_heap_size: limits.heap_bytes(),
        max_stack_size: limits.stack_bytes(),
    };
    with_tx_id(json(&limits), &tx)
}

/// `GET /node/index/strategies`: always returns an empty list, because indexes are updated on each commit instead of by
/// asynchronous strategies.
pub(crate) fn index_strategies(_: &NodeContext, _: &Input) -> HandlerResult<Vec<Value>> {
    without_tx_id(json(&Vec::new()))
}

/// `DELETE /node/network/nodes/{node_id}`
pub(crate) fn remove_node(tx: &mut Tx, _: &handler::Caller, input: &Input) -> Result<Output<bool>> {
    governance::nodes::remove(tx, input.param("node_id"))
}

// Transaction status endpoints.

/// `GET /{actor}/tx?transaction_id=`
pub(crate) fn transaction_status(context: &NodeContext, input: &Input) -> HandlerResult<Transaction> {
    let Some(text) = input.query.get("transaction_id") else {
        return Err(invalid_query_value("Missing query parameter 'transaction_id'"));
    };
    let id: TxId = text.parse().map_err(|_| {
        let message = format!(
            "The value '{text}' passed as query parameter 'transaction_id' could not be converted to a valid \
             Transaction ID."
        );
        invalid_query_value(message)
    })?;
    without_tx_id(json(&Transaction { status: context.service.tx_status(id), transaction_id: id.to_string() }))
}

/// `GET /{actor}/commit?view_history=&view_history_since=`
pub(crate) fn commit(context: &NodeContext, input: &Input) -> HandlerResult<CommitResponse> {
    let committed = context.service.committed().state.tx_id();
    let view_history = requested_history(input, committed.view)?.map(|since| {
        let history = context.service.view_history();
        let wanted = history.iter().filter(|first| first.view >= since);
        wanted.map(TxId::to_string).collect()
    });
    without_tx_id(json(&CommitResponse { transaction_id: committed.to_string(), view_history }))
}

/// Returns the view at which the requested view history starts, or `None` if the query requests no history.
fn requested_history(input: &Input, current: u64) -> Result<Option<u64>> {
    if let Some(view) = files::number_param(input, "view_history_since")? {
        if !(1..=current).contains(&view) {
            let message = format!("Invalid value for 'view_history_since': {view} is not between 1 and {current}.");
            return Err(invalid_query_value(message));
        }
        return Ok(Some(view));
    }
    Ok(files::flag_param(input, "view_history")?.then_some(1))
}

/// `GET /gov/service/transactions/{transactionId}`
pub(crate) fn transaction(context: &NodeContext, input: &Input) -> HandlerResult<GovernedTransaction> {
    let status = |id| context.service.tx_status(id);
    without_tx_id(governance::service::transaction(input.param("transactionId"), &status)?)
}

/// `GET /gov/service/transactions/commit`
pub(crate) fn transaction_commit(_: &NodeContext, input: &Input) -> HandlerResult<GovernedTransaction> {
    without_tx_id(governance::service::transaction_commit(input.committed))
}

#[cfg(test)]
mod tests {
    use handler::Query;
    use serde_json::json;

    use super::*;

    #[test]
    fn measurement_is_read_from_evidence() {
        let info = |format: &str, raw: &[u8]| json!({"format": format, "quote": BASE64_STANDARD.encode(raw)});
        let virtual_evidence = json!({"measurement": "ab"}).to_string();
        assert_eq!(measurement(&info("Insecure_Virtual", virtual_evidence.as_bytes())), Some("6162".into()));
        let mut report = vec![0; 0x4a0];
        report[0x90] = 7;
        assert!(measurement(&info("AMD_SEV_SNP_v1", &report)).unwrap().starts_with("0700"));
        assert_eq!(measurement(&info("AMD_SEV_SNP_v1", b"short")), None);
    }

    #[test]
    fn quote_fields_match_ccf_response() {
        let record = json!({"quote_info": {"endorsements": "", "format": "Insecure_Virtual", "quote": "e30="}});
        let names = |quote: &Quote| json!(quote).as_object().unwrap().keys().cloned().collect::<Vec<_>>();
        assert_eq!(
            names(&describe_evidence("n", &record)),
            ["endorsements", "format", "measurement", "node_id", "raw"]
        );
    }

    fn parse_history_query(raw: &str) -> Result<Option<u64>, ApiError> {
        requested_history(&Input { query: Query::parse(raw), ..Input::default() }, 4)
    }

    #[test]
    fn view_history_is_returned_on_request() {
        assert_eq!(parse_history_query(""), Ok(None));
        assert_eq!(parse_history_query("view_history=false"), Ok(None));
        assert_eq!(parse_history_query("view_history=true"), Ok(Some(1)));
        assert_eq!(parse_history_query("view_history_since=4"), Ok(Some(4)));
        for bad in ["view_history=1", "view_history_since=0", "view_history_since=5", "view_history_since=x"] {
            assert_eq!(
                parse_history_query(bad).unwrap_err().code,
                protocol::codes::INVALID_QUERY_PARAMETER_VALUE,
                "{bad}"
            );
        }
    }
}
