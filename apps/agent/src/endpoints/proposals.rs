//! Endpoints for proposals and ballots, including proposals that try to install an application.

mod audiences;
mod hosted_app;

use client::{Answer, Ballot};
use http::StatusCode;
use protocol::JsonFields as _;
use serde_json::{Value, json};
use strict_input::json::unquoted;
use tasks::voting::decisions::{OwnCopy, ProposedText, VoteOutcome, copy_obstacle};

use super::{
    events::{load, rewrite_next_link},
    governance_reads::gov_json,
};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
    upstream::segment,
};
use hosted_app::propose;

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/proposals" => gov_json("members/proposals");
    POST "/proposals/create" => create;
    GET "/proposals/{id}" => read("");
    GET "/proposals/{id}/actions" => read("/actions");
    GET "/proposals/{id}/votes" => votes;
    GET "/proposals/{id}/historical" => history;
    POST "/proposals/{id}/withdraw" => withdraw;
    POST "/proposals/{id}/ballots/vote_accept" => vote(Ballot::Accept);
    POST "/proposals/{id}/ballots/vote_reject" => vote(Ballot::Reject);
    POST "/proposals/{id}/ballots/vote" => vote_with_script;
};

async fn read(call: Call, part: &str) -> EndpointResult {
    let path = format!("members/proposals/{}{part}", segment(call.param("id"))?);
    gov_json(call, &path).await
}

pub(super) async fn open_proposals(call: &Call) -> Result<Vec<String>, Failure> {
    let answer: Value = call.upstream.gov("members/proposals").await?.json("the proposal list")?;
    let all = answer.list("value").iter();
    let open = all.filter(|proposal| proposal.text("proposalState") == Some("Open"));
    Ok(open.filter_map(|proposal| Some(proposal.text("proposalId")?.to_owned())).collect())
}

pub(super) async fn actions_of(call: &Call, id: &str) -> Result<Vec<Value>, Failure> {
    let path = format!("members/proposals/{}/actions", segment(id)?);
    let actions: Value = call.upstream.gov(&path).await?.json("the proposal's action list")?;
    Ok(actions.list("actions").to_vec())
}

async fn create(call: Call) -> EndpointResult {
    if !call.body.is_object() {
        return Err(Failure::invalid("InvalidInput", "The request body must be a proposal: {\"actions\": […]}."));
    }
    Ok(Reply::json(&propose(&call).await?))
}

async fn withdraw(call: Call) -> EndpointResult {
    Ok(Reply::json(&call.upstream.withdraw(call.param("id")).await?))
}

async fn vote(call: Call, ballot: Ballot) -> EndpointResult {
    let ballot = json!({ "ballot": ballot.script() });
    Ok(Reply::json(&cast(&call, call.param("id"), &ballot).await?))
}

async fn vote_with_script(call: Call) -> EndpointResult {
    let ballot = call.field("ballot").filter(|ballot| ballot.get("ballot").is_some_and(Value::is_string));
    let missing = || Failure::invalid("BallotKeyMissing", "The body must be {\"ballot\": {\"ballot\": \"SCRIPT\"}}.");
    let ballot = ballot.ok_or_else(missing)?;
    Ok(Reply::json(&cast(&call, call.param("id"), ballot).await?))
}

/// Submits a ballot. Unless it is a rejection, a contract in a file needs the digest of the voter's copy (D166). A
/// deciding vote also generates the keys that the proposal approves.
pub(super) async fn cast(call: &Call, proposal: &str, ballot: &Value) -> Result<Answer, Failure> {
    let mut approved = None;
    if !matches!(Ballot::from_script(ballot.text("ballot").unwrap_or_default().to_owned()), Ballot::Reject) {
        let service = call.upstream.service().await?;
        let actions = service.proposal_actions(proposal).await?;
        let texts = ProposedText::read_all(&actions, &service).await?;
        let copy = call.field("copySha256").map(|digest| OwnCopy { sha256: unquoted(digest), text: None });
        if let Some(why) = copy_obstacle(&texts, copy.as_ref()) {
            let message =
                format!("Nothing was signed, because {why}. The field copySha256 takes the digest of a file.");
            return Err(Failure::invalid("CopyMismatch", message));
        }
        approved = Some((actions, service));
    }
    let answer = call.upstream.ballot(proposal, ballot).await.map_err(|why| {
        why.with_remedy(&format!(
            "To review the risks and vote, open the agent's page /ui/proposals/{proposal}.{}",
            hosted_app::withdrawal_advice(proposal).unwrap_or_default()
        ))
    })?;
    if let (Some((actions, service)), Ok(after)) = (approved, answer.json("the proposal")) {
        // The response has CCF's fields only, so the inbox reports a key that could not be generated.
        VoteOutcome::complete(after, &actions, &service).await;
    }
    Ok(answer)
}

/// Returns each member's vote on a proposal: `accepted`, `rejected`, or the script of a custom ballot.
async fn votes(call: Call) -> EndpointResult {
    let answer = call.upstream.get(&format!("/gov/proposals/{}", segment(call.param("id"))?)).await?;
    let proposal: Value = answer.json("the proposal")?;
    let ballots = proposal.get("ballots").and_then(Value::as_object).into_iter().flatten();
    let votes = ballots.map(|(member, ballot)| {
        let vote = match Ballot::from_script(ballot.as_str().unwrap_or_default().to_owned()) {
            Ballot::Accept => "accepted".to_owned(),
            Ballot::Reject => "rejected".to_owned(),
            Ballot::Script(text) => text,
        };
        json!({ "memberId": member, "vote": vote })
    });
    Ok(Reply::value(&votes.collect()).with_transaction_of(&answer))
}

/// Returns the state history of a proposal. The service may need time to load it.
async fn history(call: Call) -> EndpointResult {
    let path = format!("proposals/{}/historical", segment(call.param("id"))?);
    let answer = load(&call, &path, &call.query).await?;
    if answer.status == 202 {
        return Ok(Reply::text("").with_status(StatusCode::ACCEPTED));
    }
    let mut page: Value = answer.json("the proposal history")?;
    rewrite_next_link(&mut page);
    Ok(Reply::value(&page).with_transaction_of(&answer))
}
