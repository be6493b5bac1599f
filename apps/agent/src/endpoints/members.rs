//! Endpoints for members and their acknowledgements.

use client::{MemberRequest, custody::Acknowledge};
use serde_json::{Value, json};

use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
};

const VERIFY: &str = "To verify the service and become active, open the agent's page /ui/start.";

/// Lists all members. Missing `memberData` is returned as an empty object, because clients access its fields without a
/// null check.
pub(super) async fn list_members(call: Call) -> EndpointResult {
    let answer = call.upstream.gov("service/members").await?;
    let mut members: Value = answer.json("the member list")?;
    for member in members.get_mut("value").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(member) = member.as_object_mut() {
            let data = member.entry("memberData").or_insert(Value::Null);
            if data.is_null() {
                *data = json!({});
            }
        }
    }
    Ok(Reply::value(&members).with_transaction_of(&answer))
}

pub(super) async fn update_state_digest(call: Call) -> EndpointResult {
    Ok(Reply::json(&call.upstream.submit(MemberRequest::StateDigest).await?))
}

/// Acknowledges the current service state. It activates a member only in the state that the profile has verified.
pub(super) async fn acknowledge(call: Call) -> EndpointResult {
    let me = call.upstream.require_member()?;
    let writes = &client::WriteLog::default();
    let signing = call.upstream.signed(|service| async move {
        let service = service.logging_writes(writes);
        let options = Acknowledge::default();
        let is_active = service.members().await?.iter().any(|member| member.id == me && member.is_active());
        if let Some(judged) = service.verified_state()?.filter(|_| !is_active) {
            return service.activate_with(&judged, &options).await;
        }
        let digest = service.update_state_digest().await?;
        service.acknowledge_confirming(&digest, &options).await.map(Ok)
    });
    match Box::pin(signing).await.map_err(|why| why.with_remedy(VERIFY))? {
        Ok(_) => Ok(Reply::written(writes.transactions().last().copied())),
        Err(changes) => {
            let changes = changes.join("; ");
            let message = format!("The service has changed since you verified it: {changes}. {VERIFY}");
            Err(Failure::new(409, "ChangedSinceVerification", message))
        }
    }
}
