//! The signed member list that clients store.

use base64::prelude::*;
use crypto::cose::sign_governance;
use governance::{members, service};
use handler::{ApiError, Input};
use kv::Tx;
use ledger::tables;
use protocol::{add_some, api::MemberStatus};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    api::context::{ApiReply, HandlerResult, NodeContext, json, with_tx_id},
    clock,
};

/// The list of active members, signed by a node.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Witnesses {
    /// The node's PEM-encoded certificate.
    certificate: String,
    /// A base64-encoded COSE_Sign1 message. Its JSON payload contains `serviceKey`, `recoveryThreshold` and `members`.
    /// For a bound key, it also contains `binding` and `custody`.
    #[schemars(extend("format" = "byte"))]
    message: String,
}

/// `GET /node/service/witnesses`: returns the signed list of active members. A clean room receives the list through its
/// host, and uses it to recognise the service after a disaster recovery.
pub(crate) fn witnesses(context: &NodeContext, _: &Input) -> HandlerResult<Witnesses> {
    sign_witnesses(context, true)
}

/// `GET /node/service/witnesses` for anonymous callers under members-only governance. Member names are omitted, because
/// verification needs only the certificates.
pub(crate) fn public_witnesses(context: &NodeContext, _: &Input) -> HandlerResult {
    sign_witnesses(context, false).map(ApiReply::untyped)
}

/// `GET /node/service/renewals/{memberId}/{digest}`: returns the proof that a listed member has a new certificate.
pub(crate) fn renewal(context: &NodeContext, input: &Input) -> HandlerResult<protocol::anchor::Renewal> {
    let mut tx = context.committed_tx();
    let renewal = governance::member_keys::renewal(&mut tx, input.param("memberId"), input.param("digest"))?;
    with_tx_id(json(&renewal), &tx)
}

fn sign_witnesses(context: &NodeContext, with_names: bool) -> HandlerResult<Witnesses> {
    let mut tx = context.committed_tx();
    let node = context.service.node();
    let certificates = node.certificates.current();
    let mut list = json!({
        "serviceKey": certificates.service.public_key().map_err(ApiError::internal)?.id(),
        "recoveryThreshold": service::configuration(&mut tx)?.recovery_threshold,
        "members": active_members(&mut tx, with_names)?,
    });
    if let (Some(binding), Some(list)) = (context.service.identity().binding(), list.as_object_mut()) {
        let custody = protocol::custody::tip(&mut tx).map_err(ApiError::internal)?.head;
        list.insert("binding".into(), json!(binding));
        list.insert("custody".into(), json!(custody));
    }
    let key = &context.service.identity().node_key;
    let signed = sign_governance(key, &node.node_id, "witnesses", clock::now(), None, list.to_string().as_bytes());
    let witnesses = Witnesses {
        certificate: certificates.endorsed.to_pem(),
        message: BASE64_STANDARD.encode(signed.map_err(ApiError::internal)?),
    };
    with_tx_id(json(&witnesses), &tx)
}

fn active_members(tx: &mut Tx, with_names: bool) -> Result<Vec<Value>, ApiError> {
    let mut active = Vec::new();
    for (id, info) in members::all(tx)?.into_iter().filter(|(_, info)| info.status == MemberStatus::Active) {
        let certificate = tx.text(tables::MEMBERS_CERTS, &id).unwrap_or_default();
        let has = |flag: &str| info.member_data.get(flag).is_some_and(protocol::is_truthy);
        let mut member = Map::new();
        member.insert("id".into(), id.into());
        member.insert("certificate".into(), certificate.into());
        member.insert("isOperator".into(), has("isOperator").into());
        member.insert("isCounted".into(), info.is_counted().into());
        add_some(&mut member, "name", info.name().filter(|_| with_names));
        active.push(member.into());
    }
    Ok(active)
}
