//! Endpoints that describe the node as a process.

use std::sync::atomic::Ordering::Relaxed;

use governance::{genesis::ResumeMode, recovery, resume, service};
use handler::{Input, Output};
use protocol::api::{NodeStage, ServiceStatus};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    api::context::{HandlerResult, NodeContext, json, with_tx_id, without_tx_id},
    execute::{counters::JwtRefreshCounts, signed::ReadProgress},
    info::Quote,
    server::http::HttpInterface,
};

/// The CCF version with which the API and the ledger format are compatible (D1).
const CCF_VERSION: &str = "ccf-7.0.0-dev5";

/// The CCF version that the node is compatible with.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NodeVersion {
    ccf_version: &'static str,
    #[serde(rename = "unsafe")]
    is_unsafe: bool,
}

/// `GET /node/version`
pub(crate) fn version(_: &NodeContext, _: &Input) -> HandlerResult<NodeVersion> {
    without_tx_id(json(&NodeVersion { ccf_version: CCF_VERSION, is_unsafe: false }))
}

/// The state of a node.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NodeState {
    last_signed_seqno: u64,
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    pub(super) node_id: String,
    resume: RestartMode,
    startup_seqno: u64,
    state: NodeStage,
    stop_notice: bool,
    /// The last transaction whose private tables have been recovered.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_recovered_seqno: Option<u64>,
    /// The last transaction before the recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery_target_seqno: Option<u64>,
}

/// `GET /node/state`
pub(crate) fn state(context: &NodeContext, _: &Input) -> HandlerResult<NodeState> {
    let node = context.service.node();
    let mut tx = context.committed_tx();
    let is_recovering = service::status(&mut tx).is_ok_and(ServiceStatus::is_recovering);
    let progress = context.service.private_tables_progress().filter(|_| is_recovering);
    let mode = resume::mode::recorded(&mut tx)?.unwrap_or(node.resume);
    let state = NodeState {
        last_signed_seqno: context.service.last_signature(),
        node_id: node.node_id.clone(),
        resume: describe_resume(mode, &node.quote, resume::awaited(&mut tx)?),
        startup_seqno: node.startup_seqno,
        state: match (is_recovering, &progress) {
            (true, Some(_)) => NodeStage::ReadingPrivateLedger,
            (true, None) => NodeStage::PartOfPublicNetwork,
            (false, _) => NodeStage::PartOfNetwork,
        },
        stop_notice: node.stop_notice.load(Relaxed),
        last_recovered_seqno: progress.as_ref().map(|progress| progress.done),
        recovery_target_seqno: progress.as_ref().map(|progress| progress.total),
    };
    with_tx_id(json(&state), &tx)
}

/// `GET /node/service/recoveries`
pub(crate) fn recoveries(context: &NodeContext, _: &Input) -> HandlerResult<Value> {
    let mut tx = context.committed_tx();
    let mut body = recovery::status(&mut tx)?;
    if let (Some(ReadProgress { done, total }), Some(members)) =
        (context.service.private_tables_progress(), body.as_object_mut())
    {
        members.insert("private".into(), json!({ "done": done, "total": total }));
    }
    with_tx_id(json(&body), &tx)
}

/// `GET /node/service/recoveries` for anonymous callers under members-only governance. The response contains the proof
/// that links each service identity to the next, but omits who has run a recovery drill and who holds a recovery share.
pub(crate) fn public_recoveries(context: &NodeContext, _: &Input) -> HandlerResult {
    let mut tx = context.committed_tx();
    let mut status = recovery::status(&mut tx)?;
    let mut recoveries = status.get_mut("recoveries").map(Value::take).unwrap_or_default();
    for record in recoveries.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        record.shift_remove("shares");
    }
    with_tx_id(Output::json(&json!({ "recoveries": recoveries })), &tx)
}

/// How the service resumes after a restart, and which guarantees clients have.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(inline)]
struct RestartMode {
    #[schemars(with = "String", extend("enum" = ["auto", "witnessed", "recovery"]))]
    mode: ResumeMode,
    #[schemars(extend("enum" = ["virtual", "snp"]))]
    platform: &'static str,
    /// A description of what the host can do in this mode.
    warning: &'static str,
    /// The IDs of the members who have not yet confirmed the last restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    awaited: Option<Vec<String>>,
}

fn describe_resume(mode: ResumeMode, quote: &Quote, awaited: Vec<String>) -> RestartMode {
    let (platform, warning) = match (quote.format, quote.is_canned, mode) {
        ("Insecure_Virtual", ..) => (
            "virtual",
            "This node has no hardware protection. The host can read all data and roll the service back to an \
             earlier state.",
        ),
        (_, true, _) => {
            ("snp", "This node uses pre-recorded evidence whose private key is public, so the evidence proves nothing.")
        }
        (.., ResumeMode::Auto) => (
            "snp",
            "The host can restart the service from an earlier state. Clients can only detect this with their pinned \
             receipts.",
        ),
        (.., ResumeMode::Witnessed) => (
            "snp",
            "After the last node restarts, nothing is released to clean rooms until all members have confirmed that \
             no transaction is missing. If the node cannot unseal its keys, the members must recover the service \
             with their recovery shares.",
        ),
        (.., ResumeMode::Recovery) => {
            ("snp", "If the last node stops, the members must recover the service with their recovery shares.")
        }
    };
    RestartMode { mode, platform, warning, awaited: Some(awaited).filter(|awaited| !awaited.is_empty()) }
}

/// A node's certificate.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct NodeCertificate {
    /// The node's self-signed certificate, PEM-encoded.
    self_signed_certificate: String,
}

/// `GET /node/self_signed_certificate`
pub(crate) fn self_signed_certificate(context: &NodeContext, _: &Input) -> HandlerResult<NodeCertificate> {
    let certificates = context.service.node().certificates.current();
    without_tx_id(json(&NodeCertificate { self_signed_certificate: certificates.self_signed.to_pem() }))
}

/// A node's session statistics.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Sessions {
    sessions: SessionCounts,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(inline)]
struct SessionCounts {
    active: usize,
    interfaces: Map<String, Value>,
    peak: usize,
}

/// `GET /node/metrics`
pub(crate) fn metrics(context: &NodeContext, _: &Input) -> HandlerResult<Sessions> {
    let counts = context.interfaces.iter().map(|interface| interface.counts());
    let (active, peak) = counts.fold((0, 0), |sum, counts| (sum.0 + counts.active, sum.1 + counts.peak));
    let interfaces = context.interfaces.iter().map(|interface| (interface.name.clone(), describe_sessions(interface)));
    let sessions = SessionCounts { active, interfaces: interfaces.collect(), peak };
    without_tx_id(json(&Sessions { sessions }))
}

fn describe_sessions(interface: &HttpInterface) -> Value {
    let counts = interface.counts();
    json!({
        "active": counts.active,
        "errors": {
            "parsing": counts.parsing,
            "request_header_too_large": counts.header_too_large,
            "request_payload_too_large": counts.body_too_large,
        },
        "hard_cap": interface.hard_cap,
        "peak": counts.peak,
        "soft_cap": interface.soft_cap,
    })
}

/// `GET /node/jwt_keys/refresh/metrics`
pub(crate) fn jwt_refresh(context: &NodeContext, _: &Input) -> HandlerResult<JwtRefreshCounts> {
    without_tx_id(json(&context.service.jwt_refresh().read()))
}

/// The process's memory usage in bytes, using CCF's field names.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Memory {
    current_allocated_heap_size: u64,
    /// The machine's total memory.
    max_total_heap_size: u64,
    peak_allocated_heap_size: u64,
}

/// `GET /node/memory`: returns the memory figures reported by the operating system, or zeros if they cannot be read.
pub(crate) fn memory(_: &NodeContext, _: &Input) -> HandlerResult<Memory> {
    let read = |file: &str| std::fs::read_to_string(file).unwrap_or_default();
    let process = read("/proc/self/status");
    let machine = read("/proc/meminfo");
    without_tx_id(json(&Memory {
        current_allocated_heap_size: parse_kilobyte_field(&process, "VmRSS:"),
        max_total_heap_size: parse_kilobyte_field(&machine, "MemTotal:"),
        peak_allocated_heap_size: parse_kilobyte_field(&process, "VmHWM:"),
    }))
}

/// Finds the line of the form `name: 123 kB` in `text` and returns its value in bytes.
fn parse_kilobyte_field(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    number.map_or(0, |number| number.saturating_mul(1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d31_virtual_node_warns_that_it_has_no_protection() {
        let resume = |quote: Quote| json!(describe_resume(ResumeMode::Auto, &quote, Vec::new()));
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let quote = Quote::for_virtual_platform(key.public());
        let protected = Quote { format: "AMD_SEV_SNP_v1", ..quote.clone() };
        let canned = resume(Quote { is_canned: true, ..protected.clone() });
        assert!(canned["warning"].as_str().unwrap().contains("proves nothing"));
        for (mode, text) in [
            (ResumeMode::Auto, "earlier state"),
            (ResumeMode::Witnessed, "members have confirmed"),
            (ResumeMode::Recovery, "recovery shares"),
        ] {
            let resume = json!(describe_resume(mode, &protected, vec!["ab".into()]));
            assert_eq!((&resume["platform"], &resume["awaited"]), (&json!("snp"), &json!(["ab"])));
            assert!(resume["warning"].as_str().unwrap().contains(text), "{resume}");
        }
        let resume = resume(quote);
        assert_eq!((&resume["mode"], &resume["platform"]), (&json!("auto"), &json!("virtual")));
        assert_eq!(resume.get("awaited"), None);
        assert!(resume["warning"].as_str().unwrap().contains("read all data"));
    }

    #[test]
    fn memory_is_read_in_bytes() {
        assert_eq!(parse_kilobyte_field("Name:\tx\nVmRSS:\t   12 kB\n", "VmRSS:"), 12 * 1024);
        assert_eq!(parse_kilobyte_field("", "VmRSS:"), 0);
    }
}
