//! Endpoints for contract documents: member documents, which all members vote on, and user documents, which their
//! approvers accept.

use client::Ballot;
use serde_json::{Value, json};

use super::{
    drafts::{MEMBER_DOCUMENT, USER_DOCUMENT, propose_draft, required_ballot, vote, vote_with_script, write},
    relay::{get, list},
    users::{propose, submit_ballot},
};
use crate::{
    call::Call,
    reply::EndpointResult,
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/memberdocuments" => get("memberdocuments");
    GET "/memberdocuments/{id}" => get("memberdocuments/{id}");
    PUT "/memberdocuments/{id}" => write(&MEMBER_DOCUMENT);
    POST "/memberdocuments/{id}/propose" => propose_draft(&MEMBER_DOCUMENT);
    POST "/memberdocuments/{id}/vote_accept" => vote(&MEMBER_DOCUMENT, Ballot::Accept);
    POST "/memberdocuments/{id}/vote_reject" => vote(&MEMBER_DOCUMENT, Ballot::Reject);
    POST "/memberdocuments/{id}/vote" => vote_with_script(&MEMBER_DOCUMENT);
    GET "/userdocuments" => list("userdocuments", "labelSelector");
    GET "/userdocuments/{id}" => get("userdocuments/{id}");
    PUT "/userdocuments/{id}" => write(&USER_DOCUMENT);
    POST "/userdocuments/{id}/propose" => propose_to_approvers;
    POST "/userdocuments/{id}/vote_accept" => decide("accepted");
    POST "/userdocuments/{id}/vote_reject" => decide("rejected");
    POST "/userdocuments/{id}/vote" => decide_with_ballot;
};

async fn propose_to_approvers(call: Call) -> EndpointResult {
    let (document, args) = USER_DOCUMENT.prepare_proposal(&call).await?;
    let approvers = document.get("approvers").unwrap_or(&Value::Null);
    let proposal = json!({ "name": "set_user_document", "approvers": approvers, "args": args });
    propose(&call, proposal).await
}

async fn decide(call: Call, ballot: &str) -> EndpointResult {
    let proposal = USER_DOCUMENT.proposal(&call).await?;
    submit_ballot(&call, &proposal, &json!({ "ballot": ballot })).await
}

async fn decide_with_ballot(call: Call) -> EndpointResult {
    let ballot = required_ballot(&call)?;
    let proposal = USER_DOCUMENT.proposal(&call).await?;
    submit_ballot(&call, &proposal, ballot).await
}
