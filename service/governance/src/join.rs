//! Handles requests from nodes to join the service.
//!
//! The service first verifies the node's evidence and records the proven [`Claims`], which the members' join policy
//! must allow. The node is then Pending until a vote admits it, or an operator admits it under that policy (D32).
//!
//! As in CCF, verified evidence that meets the policy is enough for admission if the service has never been open.
//! Evidence from the `virtual` platform proves nothing, so a virtual node always waits for admission. Otherwise, any
//! host that can reach the service would receive the service keys.

mod policy;

use crypto::{
    Certificate, PublicKey,
    issue::{self, Validity},
};
use handler::{ApiError, Result};
use kv::Tx;
use ledger::tables;
use protocol::{
    api::ServiceStatus,
    codes,
    nodes::{NodeRecord, NodeStatus},
    tables::HANDOVER_NODES,
};
use serde_json::{Value, json};

use crate::{
    Issuer, binding, handover, nodes, service,
    stored::{NODES, Table},
};
pub use policy::{
    CLAIMS, Claims, HostDataStatement, JOIN_PROGRAM, Platform, UvmClaims, evaluate_statements, join_program,
};

const NODE_CLAIMS: Table<Claims> = Table::plain(CLAIMS);

/// Maximum number of nodes that can be waiting for admission.
pub const MAX_PENDING: usize = 32;

/// A join request from a node whose evidence has been verified.
#[derive(Debug, Clone)]
pub struct JoinRequest {
    /// The node's public key. The evidence is bound to this key, and the caller has proven possession of it.
    pub key: PublicKey,
    /// The node's record for `nodes.info`, without a status.
    pub info: Value,
    /// The claims proven by the node's evidence.
    pub claims: Claims,
}

/// The existing node that handles a join request.
pub struct JoinResponder<'a> {
    pub node_id: &'a str,
    /// The responding node's PEM-encoded RSA key for receiving ledger secrets. A single-node service needs no such key,
    /// so the key is added to the responding node's record when another node joins, if it is still missing.
    pub encryption_key: &'a str,
    /// Issues the certificate of an admitted node.
    pub issuer: &'a dyn Issuer,
    /// Validity period of an admitted node's certificate.
    pub validity: Validity,
    /// The first sequence number encrypted with the latest ledger secret.
    pub secret_version: u64,
}

/// Records a node's join request, or finds the existing record for the same node, and returns the node's status.
///
/// # Errors
/// - 401 `InvalidQuote` if the join policy does not allow the claims.
/// - 400 `CSRPublicKeyInvalid`.
/// - 403 `NodeRetired`.
/// - 503 `ServiceRecovering` or `TooManyPendingNodes`.
pub fn join(tx: &mut Tx, request: &JoinRequest, host: &JoinResponder<'_>) -> Result<NodeStatus> {
    let id = request.key.id();
    match status(tx, &id)? {
        None => {}
        Some(NodeStatus::Retired | NodeStatus::Left) => return Err(retired(&id)),
        Some(NodeStatus::Trusted) => return renew(tx, request, host).map(|()| NodeStatus::Trusted),
        Some(NodeStatus::Pending) => return Ok(NodeStatus::Pending),
    }
    let service = service::record(tx)?;
    if service.status.is_recovering() {
        let text = "The service is being recovered. Nodes can join after the members have reopened it.";
        return Err(ApiError::new(503, codes::SERVICE_RECOVERING, text).with_header("retry-after", "10"));
    }
    request.claims.check(tx).map_err(|why| ApiError::new(401, codes::INVALID_QUOTE, why))?;
    let signing_request = check_signing_request(&request.info, &request.key)?;
    let is_trusted = needs_no_vote(tx, &id, &request.claims)?;
    let status = if is_trusted { NodeStatus::Trusted } else { NodeStatus::Pending };
    let mut info = request.info.clone();
    let members = info.as_object_mut().ok_or_else(|| ApiError::internal("the node record is not a JSON object"))?;
    members.insert("status".into(), json!(status.name()));
    if is_trusted {
        tx.remove_existing(HANDOVER_NODES, &id);
        members.insert("ledger_secret_seqno".into(), host.secret_version.into());
        let service = Certificate::from_pem(&service.cert).map_err(ApiError::internal)?;
        let certificate = host.issuer.endorse(signing_request, host.validity, &service).map_err(ApiError::internal)?;
        tx.put(tables::NODES_ENDORSED_CERTIFICATES, id.clone(), certificate.to_pem());
    } else {
        replace_pending(tx, &info)?;
        check_pending_limit(tx)?;
    }
    NODES.put(tx, &id, &info);
    NODE_CLAIMS.put(tx, &id, &request.claims);
    record_encryption_key(tx, host)?;
    Ok(status)
}

/// Returns whether a node that meets the join policy is trusted at once: the service has never been open, or the members
/// have approved the node together with the current key.
pub fn needs_no_vote(tx: &mut Tx, node_id: &str, claims: &Claims) -> Result<bool> {
    let is_approved = match handover::approved_key_of(tx, node_id) {
        Some(key) => key == binding::current_key(tx)?,
        None => false,
    };
    Ok(claims.platform != Platform::Virtual && (is_approved || service::status(tx)? == ServiceStatus::Opening))
}

/// Updates the software, addresses, names and keys in the record of a trusted node that has restarted. Fields that the
/// members decided on are preserved.
fn renew(tx: &mut Tx, request: &JoinRequest, host: &JoinResponder<'_>) -> Result {
    let id = request.key.id();
    request.claims.check(tx).map_err(|why| ApiError::new(401, codes::INVALID_QUOTE, why))?;
    let signing_request = check_signing_request(&request.info, &request.key)?;
    let stored = NODES.get(tx, &id)?;
    let (Some(Value::Object(stored)), Value::Object(renewed)) = (stored, &request.info) else {
        return Err(ApiError::internal("the node record is not a JSON object"));
    };
    let has_moved = NodeRecord::new(&stored).rpc_interfaces != NodeRecord::new(renewed).rpc_interfaces;
    // Compare with the certificate, because an older primary may have stored the request without issuing one.
    let is_renamed = tx
        .text(tables::NODES_ENDORSED_CERTIFICATES, &id)
        .and_then(|pem| Certificate::from_pem(&pem).ok())
        .is_some_and(|current| !issue::fulfils_request(&current, signing_request));
    let mut info = renewed.clone();
    for decided in binding::DECIDED_NODE_FIELDS {
        if let Some(value) = stored.get(decided) {
            info.insert(decided.to_owned(), value.clone());
        }
    }
    if info == stored && !is_renamed {
        return Ok(());
    }
    if has_moved || is_renamed {
        let service = Certificate::from_pem(&service::record(tx)?.cert).map_err(ApiError::internal)?;
        let certificate = host.issuer.endorse(signing_request, host.validity, &service).map_err(ApiError::internal)?;
        tx.put(tables::NODES_ENDORSED_CERTIFICATES, id.clone(), certificate.to_pem());
    }
    NODES.put(tx, &id, &Value::Object(info));
    NODE_CLAIMS.put(tx, &id, &request.claims);
    Ok(())
}

/// Removes any pending join request from a previous node process that had the same RPC addresses. That process's key is
/// lost, so its request can no longer be admitted.
fn replace_pending(tx: &mut Tx, info: &Value) -> Result {
    // Compare only the RPC interfaces, because the node-to-node port can change at each start.
    let address = NodeRecord::new(info).rpc_interfaces;
    for (id, other) in nodes::with_status(tx, NodeStatus::Pending)? {
        if address.is_some() && NodeRecord::new(&other).rpc_interfaces == address {
            NODES.remove(tx, &id);
            NODE_CLAIMS.remove(tx, &id);
        }
    }
    Ok(())
}

/// Returns a node's status, or `None` if the node has no record.
pub fn status(tx: &mut Tx, node_id: &str) -> Result<Option<NodeStatus>> {
    let Some(info) = NODES.get(tx, node_id)? else { return Ok(None) };
    let invalid = || NODES.invalid(format!("status of node {node_id}")).into();
    NodeRecord::new(&info).status().map(Some).ok_or_else(invalid)
}

#[must_use]
pub fn retired(node_id: &str) -> ApiError {
    let text = format!(
        "Node {node_id} was removed from the service. To run a node on this machine again, start a new node with \
         empty directories and `command.type` set to Join."
    );
    ApiError::forbidden(codes::NODE_RETIRED, text)
}

/// Returns the certificate signing request from a node record, after checking that the request is for the node's `key`.
fn check_signing_request<'a>(info: &'a Value, key: &PublicKey) -> Result<&'a str> {
    let refused = |why: String| {
        ApiError::bad_request(codes::CSR_PUBLIC_KEY_INVALID, format!("certificate_signing_request: {why}."))
    };
    let request = NodeRecord::new(info).signing_request;
    let request = request.ok_or_else(|| refused("the field is missing".into()))?;
    match issue::requested_key(request) {
        Ok(found) if found == *key => Ok(request),
        Ok(found) => Err(refused(format!("the request is for key {}, but the node's key is {}", found.id(), key.id()))),
        Err(why) => Err(refused(why.to_string())),
    }
}

/// Enforces the limit on pending nodes, which is needed because anyone can ask to join.
fn check_pending_limit(tx: &mut Tx) -> Result {
    let pending = nodes::with_status(tx, NodeStatus::Pending)?.len();
    if pending < MAX_PENDING {
        return Ok(());
    }
    let text = format!(
        "{pending} nodes are already waiting to be admitted. Ask the members or an operator to admit or remove them."
    );
    Err(ApiError::new(503, codes::TOO_MANY_PENDING_NODES, text).with_header("retry-after", "30"))
}

/// Adds the responding node's encryption key to its record if the key is missing, as it can be for the first node. Once
/// other nodes join, they need this key to send the node a new ledger secret when the ledger is rekeyed.
fn record_encryption_key(tx: &mut Tx, host: &JoinResponder<'_>) -> Result {
    let own = NODES.get(tx, host.node_id)?;
    let Some(Value::Object(mut own)) = own.filter(|own| NodeRecord::new(own).encryption_key.is_none()) else {
        return Ok(());
    };
    own.insert("encryption_pub_key".into(), host.encryption_key.into());
    NODES.put(tx, host.node_id, &Value::Object(own));
    Ok(())
}

#[cfg(test)]
mod tests;
