//! Endpoints for members and their acknowledgements.

use client::{Answer, MemberRequest, custody::Acknowledge};
use serde_json::{Value, json};

use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
};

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
    Ok(Reply::json(&updated_state_digest(&call).await?))
}

async fn updated_state_digest(call: &Call) -> Result<Answer, Failure> {
    call.upstream.submit(MemberRequest::StateDigest).await
}

/// Acknowledges the current service state, which activates the member.
pub(super) async fn acknowledge(call: Call) -> EndpointResult {
    call.upstream.require_member()?;
    // The typed client refuses to activate the member of a strict profile without a passed verification.
    if call.upstream.link()?.is_strict()? {
        let signing = call.upstream.signed(|service| async move {
            let digest = service.update_state_digest().await?;
            service.acknowledge_confirming(&digest, &Acknowledge::default()).await
        });
        let (signed, written) = client::with_writes(Box::pin(signing)).await;
        return signed.map(|_| Reply::written(written.last().copied()));
    }
    let digest = updated_state_digest(&call).await?.text("the state digest")?;
    let request = MemberRequest::Acknowledgement(&digest);
    Ok(Reply::empty(&call.upstream.submit(request).await?))
}
