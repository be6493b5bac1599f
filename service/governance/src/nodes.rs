//! Node records: API responses about nodes and the join policy, node removal, and consistency checks.

use std::collections::BTreeSet;

use base64::prelude::*;
use crypto::{Certificate, PublicKey};
use handler::{ApiError, Output};
use kv::{Tx, lossy};
use ledger::tables;
use protocol::{
    api::{Extensible, Node, SnpPolicy},
    codes, json_record,
    nodes::{NodeRecord, NodeStatus, QuoteInfo},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, Result,
    join::{self, CLAIMS},
    stored::{self, NODES, Table, json_response},
};

/// The nodes.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Nodes {
    value: Vec<Node>,
}

/// Handles `GET /gov/service/nodes`.
pub fn list(tx: &mut Tx) -> Result<Output<Nodes>, ApiError> {
    let mut value = Vec::new();
    for (id, info) in NODES.iter(tx) {
        value.push(describe(tx, &id, &info?));
    }
    Ok(json_response(&Nodes { value }))
}

/// Handles `GET /gov/service/nodes/{nodeId}`.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ResourceNotFound`.
pub fn read(tx: &mut Tx, node_id: &str) -> Result<Output<Node>, ApiError> {
    stored::check("node", node_id)?;
    let Some(info) = NODES.get(tx, node_id)? else {
        return Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("Node n[{node_id}] does not exist.")));
    };
    Ok(json_response(&describe(tx, node_id, &info)))
}

/// Handles `DELETE /node/network/nodes/{nodeId}`, which removes the records of a node whose retirement has been
/// committed.
///
/// # Errors
/// 404 `ResourceNotFound`, 400 `NodeNotRetiredCommitted`.
pub fn remove(tx: &mut Tx, node_id: &str) -> Result<Output<bool>, ApiError> {
    let info = NODES.get(tx, node_id)?;
    let info = info.ok_or_else(|| ApiError::not_found(codes::RESOURCE_NOT_FOUND, "No such node"))?;
    if NodeRecord::new(&info).status() != Some(NodeStatus::Left) {
        return Err(ApiError::bad_request(codes::NODE_NOT_RETIRED_COMMITTED, "Node is not completely retired"));
    }
    NODES.remove(tx, node_id);
    tx.remove(tables::NODES_ENDORSED_CERTIFICATES, node_id.to_owned());
    tx.remove_existing(CLAIMS, node_id);
    Ok(json_response(&true))
}

/// Marks retired nodes as having permanently left the cluster, so that their records can be removed. Nodes that are not
/// retired are left unchanged.
pub fn record_retired(tx: &mut Tx, nodes: &BTreeSet<String>) -> Result<Output, ApiError> {
    for id in nodes {
        let info = NODES.get(tx, id)?;
        let is_retired = |info: &Value| NodeRecord::new(info).status().is_some_and(NodeStatus::is_retired);
        if let Some(Value::Object(mut info)) = info.filter(is_retired) {
            info.insert("retired_committed".into(), true.into());
            NODES.put(tx, id, &Value::Object(info));
        }
    }
    Ok(Output::no_content())
}

/// Returns whether a node's status is Trusted.
pub fn is_trusted(tx: &mut Tx, node_id: &str) -> Result<bool> {
    let info = NODES.get(tx, node_id)?;
    Ok(info.is_some_and(|info| NodeRecord::new(&info).is_trusted()))
}

/// Checks that the service has at least one trusted node, which it needs in order to restart. Also checks that each
/// trusted node has a valid certificate for its key, which is needed to verify that node's ledger signatures.
///
/// # Errors
/// [`GovernanceError::NoTrustedNode`], [`GovernanceError::Stored`].
pub fn check(tx: &mut Tx) -> Result {
    let trusted = with_status(tx, NodeStatus::Trusted)?;
    if trusted.is_empty() {
        return Err(GovernanceError::NoTrustedNode);
    }
    trusted.iter().try_for_each(|(id, info)| check_certificate(tx, id, info))
}

fn check_certificate(tx: &mut Tx, id: &str, info: &Value) -> Result {
    let table = tables::NODES_ENDORSED_CERTIFICATES;
    let wrong = |why: String| GovernanceError::stored(table, format!("node {id}: {why}"));
    let certificate = tx.text(table, id).ok_or_else(|| wrong("it has none".into()))?;
    let certificate = Certificate::from_pem(&certificate).map_err(|why| wrong(why.to_string()))?;
    let key = NodeRecord::new(info).public_key.unwrap_or_default();
    let key = PublicKey::from_pem(key).map_err(|why| wrong(why.to_string()))?;
    match certificate.public_key() {
        Ok(certified) if certified == key => Ok(()),
        _ => Err(wrong("it is for another key".into())),
    }
}

/// Returns the IDs and records of all nodes with the given status.
pub(crate) fn with_status(tx: &mut Tx, status: NodeStatus) -> Result<Vec<(String, Value)>> {
    let mut nodes: Vec<_> = NODES.all(tx)?;
    nodes.retain(|(_, info)| NodeRecord::new(info).status() == Some(status));
    Ok(nodes)
}

fn describe(tx: &mut Tx, node_id: &str, info: &Value) -> Node {
    let node = NodeRecord::new(info);
    Node {
        certificate: tx.text(tables::NODES_ENDORSED_CERTIFICATES, node_id),
        node_data: node.node_data.cloned().unwrap_or_default(),
        id: node_id.to_owned(),
        quote_info: describe_quote(node.quote_info),
        retired_committed: Some(node.retired_committed),
        rpc_interfaces: node.rpc_interfaces.map(describe_interfaces).unwrap_or_default(),
        status: Extensible::from_json(node.stored_status),
    }
}

/// Converts a node's stored evidence to the API's field names. A virtual node's evidence is also decoded.
fn describe_quote(stored: &Value) -> Value {
    const NAMES: [(&str, &str); 5] = [
        ("endorsed_tcb", "endorsedTcb"),
        ("endorsements", "endorsements"),
        ("format", "format"),
        ("quote", "quote"),
        ("uvm_endorsements", "uvmEndorsements"),
    ];
    let evidence = QuoteInfo::new(stored);
    if evidence.is_virtual() {
        return describe_virtual(evidence.quote);
    }
    let named = |(from, to): (&str, &str)| Some((to.to_owned(), stored.get(from)?.clone()));
    Value::Object(NAMES.into_iter().filter_map(named).collect())
}

fn describe_virtual(raw: &Value) -> Value {
    let quote = raw.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    let quote: Value = quote.and_then(|quote| serde_json::from_slice(&quote).ok()).unwrap_or_default();
    let field = |name: &str| quote.get(name).cloned().unwrap_or_default();
    json!({
        "details": {
            "hostData": field("host_data"),
            "measurement": field("measurement"),
            "reportData": field("report_data"),
        },
        "format": "Insecure_Virtual",
        "rawQuote": raw,
    })
}

fn describe_interfaces(stored: &Value) -> Map<String, Value> {
    let describe = |(name, interface): (&String, &Value)| {
        let mut shown = Map::new();
        if let Some(protocol) = interface.get("app_protocol").filter(|protocol| !protocol.is_null()) {
            shown.insert("protocol".into(), protocol.clone());
        }
        shown.insert("publishedAddress".into(), interface.get("published_address").cloned().unwrap_or_default());
        (name.clone(), Value::Object(shown))
    };
    stored.as_object().into_iter().flatten().map(describe).collect()
}

/// The claims that a joining node's evidence must contain, for each platform.
#[derive(Debug, Serialize, JsonSchema)]
pub struct JoinPolicy {
    sgx: SgxPolicy,
    snp: SnpPolicy,
    #[serde(rename = "virtual")]
    unprotected: VirtualPolicy,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(inline)]
struct SgxPolicy {
    measurements: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
struct VirtualPolicy {
    host_data: Vec<String>,
    measurements: Vec<String>,
}

/// Handles `GET /gov/service/join-policy`.
pub fn join_policy(tx: &mut Tx) -> Result<Output<JoinPolicy>, ApiError> {
    Ok(json_response(&JoinPolicy {
        sgx: SgxPolicy { measurements: allowed_to_join(tx, tables::NODES_CODE_IDS) },
        snp: SnpPolicy {
            host_data: Table::new(tables::NODES_SNP_HOST_DATA).all(tx)?,
            join_program: join::join_program(tx)?,
            measurements: allowed_to_join(tx, tables::NODES_SNP_MEASUREMENTS),
            signed_host_data: Some(signed_host_data(tx)?).filter(|signed| !signed.is_empty()),
            tcb_versions: Table::new(tables::NODES_SNP_TCB_VERSIONS).all(tx)?,
            uvm_endorsements: Table::new(tables::NODES_SNP_UVM_ENDORSEMENTS).all(tx)?,
        },
        unprotected: VirtualPolicy {
            host_data: tx.text_keys(tables::NODES_VIRTUAL_HOST_DATA),
            measurements: allowed_to_join(tx, tables::NODES_VIRTUAL_MEASUREMENTS),
        },
    }))
}

json_record! {
    /// The fields of a node's recorded claims that show how its host data was admitted.
    struct HostDataClaims<'a> {
        host_data: Option<&'a str> = "host_data",
        statement: Option<&'a Value> = "host_data_statement",
    }
}

/// Returns the host data of the trusted nodes that joined with a signed statement. Clients accept these values as if
/// the join policy listed them.
fn signed_host_data(tx: &mut Tx) -> Result<BTreeSet<String>, ApiError> {
    let mut signed = BTreeSet::new();
    for (id, claims) in Table::new(CLAIMS).iter(tx) {
        let claims: Value = claims?;
        let claims = HostDataClaims::new(&claims);
        if let Some(host_data) = claims.host_data.filter(|_| claims.statement.is_some())
            && is_trusted(tx, &id)?
        {
            signed.insert(host_data.to_owned());
        }
    }
    Ok(signed)
}

/// Returns the keys in `table` whose value is `AllowedToJoin`.
fn allowed_to_join(tx: &mut Tx, table: &'static str) -> Vec<String> {
    let entries = tx.entries(table);
    entries.iter().filter(|(_, value)| **value == *br#""AllowedToJoin""#).map(|(key, _)| lossy(key)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Consortium, body};

    #[test]
    fn virtual_evidence_is_decoded() {
        let consortium = Consortium::accepted(1);
        let node = body(&list(&mut consortium.tx()).unwrap())["value"][0].clone();
        assert_eq!(node["status"], "Trusted");
        assert_eq!(node["retiredCommitted"], false);
        assert_eq!(node["quoteInfo"]["format"], "Insecure_Virtual");
        assert_eq!(
            node["quoteInfo"]["details"],
            json!({"hostData": "aa", "measurement": "Insecure hard-coded virtual measurement v1", "reportData": "cmQ="})
        );
        assert_eq!(node["rpcInterfaces"], json!({"primary_rpc_interface": {"publishedAddress": "127.0.0.1:8080"}}));
        let id = node["nodeId"].as_str().unwrap();
        assert_eq!(body(&read(&mut consortium.tx(), id).unwrap()), node);
        assert_eq!(read(&mut consortium.tx(), &"0".repeat(64)).unwrap_err().status, 404);
    }

    fn change(tx: &mut Tx, id: &str, change: impl Fn(&mut Value)) {
        let mut info: Value = Table::new(tables::NODES_INFO).get(tx, id.as_bytes()).unwrap().unwrap();
        change(&mut info);
        tx.put(tables::NODES_INFO, id.to_owned(), info.to_string());
    }

    #[test]
    fn node_response_includes_node_data() {
        let consortium = Consortium::accepted(1);
        let mut tx = consortium.tx();
        let id = "cd".repeat(32);
        assert_eq!(body(&read(&mut tx, &id).unwrap())["nodeData"], Value::Null);
        change(&mut tx, &id, |info| info["node_data"] = json!({"rack": 7}));
        assert_eq!(body(&read(&mut tx, &id).unwrap())["nodeData"], json!({"rack": 7}));
    }

    #[test]
    fn only_retired_nodes_can_be_removed() {
        let consortium = Consortium::accepted(1);
        let mut tx = consortium.tx();
        let id = "ef".repeat(32);
        let error = remove(&mut tx, &id).unwrap_err();
        assert_eq!((error.status, error.code, &*error.message), (404, "ResourceNotFound", "No such node"));
        tx.put(tables::NODES_INFO, id.clone(), r#"{"status":"Trusted"}"#);
        tx.put(tables::NODES_ENDORSED_CERTIFICATES, id.clone(), "PEM");
        for (status, committed) in [("Trusted", true), ("Retired", false)] {
            change(&mut tx, &id, |info| *info = json!({"status": status, "retired_committed": committed}));
            let error = remove(&mut tx, &id).unwrap_err();
            assert_eq!((error.status, error.code), (400, "NodeNotRetiredCommitted"));
            assert_eq!(error.message, "Node is not completely retired");
        }
        let other = "cd".repeat(32);
        let unknown = "12".repeat(32);
        record_retired(&mut tx, &BTreeSet::from([id.clone(), other.clone(), unknown.clone()])).unwrap();
        assert_eq!(body(&read(&mut tx, &other).unwrap())["retiredCommitted"], false, "it is trusted");
        assert!(!tx.has(tables::NODES_INFO, unknown.as_bytes()));
        assert_eq!(body(&read(&mut tx, &id).unwrap())["retiredCommitted"], true);
        assert_eq!(body(&remove(&mut tx, &id).unwrap()), true);
        for table in [tables::NODES_INFO, tables::NODES_ENDORSED_CERTIFICATES] {
            assert!(!tx.has(table, id.as_bytes()), "{table}");
        }
    }

    #[test]
    fn service_requires_trusted_node_with_matching_certificate() {
        let consortium = Consortium::accepted(1);
        let mut tx = consortium.tx();
        let id = "cd".repeat(32);
        assert_eq!(check(&mut tx), Ok(()));
        let another = crate::testing::service_certificate();
        for bad in ["nonsense", another] {
            let mut tx = consortium.tx();
            tx.put(tables::NODES_ENDORSED_CERTIFICATES, id.clone(), bad);
            assert!(matches!(check(&mut tx), Err(GovernanceError::Stored { .. })), "{bad}");
        }
        change(&mut tx, &id, |info| info["status"] = "Retired".into());
        assert_eq!(check(&mut tx), Err(GovernanceError::NoTrustedNode));
        tx.remove(tables::NODES_INFO, id);
        assert_eq!(check(&mut tx), Err(GovernanceError::NoTrustedNode));
    }

    #[test]
    fn hardware_evidence_is_returned_undecoded() {
        let stored = json!({"format": "AMD_SEV_SNP_v1", "quote": "cQ==", "endorsements": "ZQ==", "endorsed_tcb": "00"});
        assert_eq!(
            describe_quote(&stored),
            json!({"format": "AMD_SEV_SNP_v1", "quote": "cQ==", "endorsements": "ZQ==", "endorsedTcb": "00"})
        );
    }

    #[test]
    fn join_policy_lists_first_node_measurement() {
        let mut tx = Consortium::accepted(1).tx();
        tx.put(tables::NODES_SNP_HOST_DATA, "ab", r#""package policy""#);
        tx.put(tables::NODES_SNP_UVM_ENDORSEMENTS, "did:x", r#"{"feed":{"svn":"100"}}"#);
        tx.put(tables::NODES_SNP_MEASUREMENTS, "cd", r#""Retired""#);
        let policy = body(&join_policy(&mut tx).unwrap());
        assert_eq!(policy["virtual"]["measurements"], json!(["Insecure hard-coded virtual measurement v1"]));
        assert_eq!(policy["virtual"]["hostData"], json!(["aa"]));
        assert_eq!(policy["sgx"], json!({"measurements": []}));
        assert_eq!(policy["snp"]["hostData"], json!({"ab": "package policy"}));
        assert_eq!(policy["snp"]["measurements"], json!([]));
        assert_eq!(policy["snp"]["uvmEndorsements"], json!({"did:x": {"feed": {"svn": "100"}}}));
    }

    #[test]
    fn join_policy_lists_join_program_and_signed_host_data() {
        let mut tx = Consortium::accepted(1).tx();
        let listed = body(&join_policy(&mut tx).unwrap())["snp"].clone();
        assert!(listed.get("joinProgram").is_none() && listed.get("signedHostData").is_none());
        tx.put(join::JOIN_PROGRAM, kv::UNIT_KEY.to_vec(), r#""the program""#);
        let claims = |host_data: &str| json!({"host_data": host_data, "host_data_statement": {"policy": "ab"}});
        let trusted = "cd".repeat(32);
        let waiting = "12".repeat(32);
        tx.put(CLAIMS, trusted, claims("aa").to_string());
        tx.put(CLAIMS, waiting.clone(), claims("bb").to_string());
        tx.put(tables::NODES_INFO, waiting, r#"{"status":"Pending"}"#);
        let shown = body(&join_policy(&mut tx).unwrap())["snp"].clone();
        assert_eq!((&shown["joinProgram"], &shown["signedHostData"]), (&json!("the program"), &json!(["aa"])));
    }
}
