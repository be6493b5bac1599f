//! A contract with a budget and an approved analysis, whose queries a test or benchmark answers itself.

use std::path::Path;
use std::process::{Command, Stdio};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{ChildGuard, CleanRoom, Consortium, Member, Node, Result, action, cgs, cgs_binary, reserve_port};

/// The contract's ID.
pub const CONTRACT: &str = "study";
const QUERY: &str = "study.counts";

/// Returns the path of one of the contract's resources.
#[must_use]
pub fn path(rest: &str) -> String {
    format!("/app/contracts/{CONTRACT}/{rest}")
}

/// Returns terms under which the first party reviews and receives up to `answers` results.
#[must_use]
pub fn terms(parties: &[&Member], answers: u64) -> Value {
    let parties: Vec<&String> = parties.iter().map(|party| &party.id).collect();
    let first = parties.first();
    json!({
        "parties": parties,
        "budgets": [{"name": "privacy", "most": answers, "unit": "rho", "onlyApproved": true}],
        "results": {"reviewers": [first], "needs": 1, "recipients": [{"id": first, "idType": "member"}]},
    })
}

/// Accepts the contract, a policy for `room` and the analysis, which every party approves. Returns the analysis's digest.
///
/// # Errors
/// Fails if a vote fails or the service rejects a request.
pub async fn agree(node: &Node, consortium: &Consortium, room: &CleanRoom, terms: &Value) -> Result<String> {
    let api = node.api(Some(consortium.first()))?;
    let contract = json!({"data": "what may be computed", "terms": terms});
    let draft = api.put(&format!("/app/contracts/{CONTRACT}"), &contract).await?;
    draft.expect_status(200)?;
    let claims = json!({"x-ms-sevsnpvm-hostdata": room.host_data, "x-ms-sevsnpvm-is-debuggable": false});
    let policy = json!({"contractId": CONTRACT, "type": "add", "claims": claims});
    let actions = [
        action("set_contract", &json!({"contractId": CONTRACT, "contract": contract})),
        action("set_clean_room_policy", &policy),
    ];
    consortium.pass(&node.api(None)?, &actions).await?;

    let data = json!({"analysis": {
        "language": "people_3", "text": "people in patients\nwith patients.age $low to 99", "amounts": {"privacy": 1},
        "parameters": {"low": {"type": "integer", "least": 0, "most": 1_000_000}},
    }});
    let mut document = json!({"contractId": CONTRACT, "data": data});
    let draft = api.put(&path(&format!("userdocuments/{QUERY}")), &document).await?;
    document["version"] = draft.expect_status(200)?.transaction.into();
    let listed = terms["parties"].as_array().ok_or("the terms list no parties")?;
    let is_party = |member: &&Member| listed.contains(&json!(member.id));
    let parties: Vec<&Member> = consortium.members.iter().filter(is_party).collect();
    let approver = |party: &&Member| json!({"approverId": party.id, "approverIdType": "member"});
    let proposal = json!({
        "name": "set_user_document",
        "approvers": parties.iter().map(approver).collect::<Vec<_>>(),
        "args": {"documentId": QUERY, "document": document},
    });
    api.put("/app/users/proposals/counts", &proposal).await?.expect_status(200)?;
    for party in parties {
        let api = node.api(Some(party))?;
        let ballot = json!({"ballot": "accepted"});
        let vote = api.post_json("/app/users/proposals/counts/ballots/submit", &ballot).await?;
        vote.expect_status(200)?;
    }
    Ok(hex::encode(crypto::sha256(data.to_string().as_bytes())))
}

/// Returns the body with which `member` asks a query, in which `low` is the analysis's parameter.
///
/// # Errors
/// Fails if signing fails.
pub fn question(member: &Member, id: &str, digest: &str, low: usize) -> Result<Value> {
    let question = json!({
        "contractId": CONTRACT, "questionId": id, "analysis": QUERY, "digest": digest, "parameters": {"low": low},
    });
    let signed = member.sign("result_question", None, question.to_string().as_bytes())?;
    Ok(json!({"request": STANDARD.encode(signed)}))
}

/// Returns the limit with which version 0.4 made a member countersign.
#[must_use]
pub fn countersigning_term(member: &Member) -> Value {
    json!({"kind": "secret", "item": format!("{}_cgs-countersigned", member.id), "most": 1})
}

/// Creates the profile `owner` in `profiles`, and provides the data set `rows` from it. Without a TEE, that
/// countersigns only under the owner's [`countersigning_term`].
///
/// # Errors
/// Fails if a command fails.
pub fn provide_countersigned(node: &Node, owner: &Member, profiles: &Path) -> Result<()> {
    node.log_in(profiles, "owner", owner, &[])?.expect_success("cgs login")?;
    let file = profiles.join("rows.txt");
    std::fs::write(&file, "the rows")?;
    let [file, store] = [file, profiles.join("store")].map(|path| path.display().to_string());
    let arguments = ["data", "provide", CONTRACT, &file, "--raw", "--to", &store];
    cgs(profiles, &arguments)?.expect_success("cgs data provide").map(drop)
}

/// Starts the agent of the profile `owner` in `profiles`.
///
/// # Errors
/// Fails if the process cannot be started.
pub fn start_agent(profiles: &Path) -> Result<ChildGuard> {
    let mut command = Command::new(cgs_binary());
    command.arg("--profile-dir").arg(profiles).args(["agent", "serve", "--profile", "owner", "--address"]);
    command.arg(format!("127.0.0.1:{}", reserve_port()?)).env("CGS_COUNTERSIGNER", "off");
    let log = std::fs::File::create(profiles.join("agent.log"))?;
    Ok(ChildGuard(command.stdout(Stdio::null()).stderr(log).spawn()?))
}
