//! The steps of a leased run before and after a change of primary. They leave every kind of record of format level 5 in
//! the ledger.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use protocol::{
    jobs::{JobLimits, MAX_PROJECT_BYTES},
    owner_access::INPUT_LINE,
};
use serde_json::{Value, json};
use suites::{Api, CleanRoom, Group, Member, Result, action};

pub(super) const CONTRACT: &str = "/app/contracts/study";
pub(super) const HOLDER: &str = "11111111111111111111111111111111";
pub(super) const RIVAL: &str = "22222222222222222222222222222222";

/// Rejects and then approves a project of the largest size, and starts a run under a lease.
pub(super) async fn start_run(group: &Group) -> Result<()> {
    let owner = group.consortium.first();
    let api = connect(group, Some(owner))?;
    agree(group).await?;
    let version = "a".repeat(64);
    let file = json!({"root": version, "length": 7, "format": "csv", "digests": "AA"});
    let grant = json!({"value": format!("AGE-SECRET-KEY-1TEST\n{INPUT_LINE}{file}\n")});
    api.put(&format!("{CONTRACT}/secrets/rows"), &grant).await?.expect_status(200)?;

    // JSON doubles the size of line breaks.
    let job = json!({
        "kind": "python", "limits": JobLimits::default(), "environment": {"digest": version, "packages": {}},
        "main": "train.py", "files": {"lib.py": "\n".repeat(MAX_PROJECT_BYTES - "pass".len())},
    });
    request_run(group, "r", "job_2", job).await?;
    run_steps(group, "r", &[("claim", HOLDER, 1, None), ("begin", HOLDER, 1, None)]).await
}

/// Completes `job` with the granted input, rejects and then approves it, and requests the run `run`.
pub(super) async fn request_run(group: &Group, run: &str, language: &str, mut job: Value) -> Result<()> {
    let owner = group.consortium.first();
    let api = connect(group, Some(owner))?;
    let id = format!("study.{run}.job-1");
    job["runs"] = 1.into();
    job["results"] = result_terms(group);
    job["store"] = json!({"kind": "service"});
    job["inputs"] = json!({"rows": {"owner": owner.id, "data": "rows", "format": "csv", "version": "a".repeat(64)}});
    let data = json!({"analysis": {"language": language, "text": "pass", "job": job}});
    let digest = hex::encode(crypto::sha256(data.to_string().as_bytes()));
    let mut draft = json!({"contractId": "study", "data": data});
    let document = format!("{CONTRACT}/userdocuments/{id}");
    api.put(&document, &draft).await?.expect_status(200)?;
    draft["version"] = api.post(&document).await?.json()?["version"].take();
    let proposal = json!({
        "name": "set_user_document", "args": {"documentId": id, "document": draft},
        "approvers": [{"approverId": owner.id, "approverIdType": "member"}],
    });
    for (choice, reason) in [("rejected", Some("Not yet.")), ("accepted", None)] {
        let name = format!("{run}-{choice}");
        let path = format!("/app/users/proposals/{name}");
        api.put(&path, &proposal).await?.expect_status(200)?;
        let mut vote =
            json!({"contractId": "study", "documentId": id, "proposalId": name, "digest": digest, "ballot": choice});
        if let Some(reason) = reason {
            vote["reason"] = reason.into();
        }
        let request = sign(owner, "document_ballot", &vote)?;
        let ballot = json!({"ballot": choice, "reason": reason, "request": request, "jobLanguages": [language]});
        api.post_json(&format!("{path}/ballots/submit"), &ballot).await?.expect_status(200)?;
        assert_eq!(api.post(&document).await?.json()?["rejection"]["reason"], json!(reason));
    }

    let question =
        json!({"contractId": "study", "questionId": run, "analysis": id, "digest": digest, "parameters": {}});
    let request = json!({"request": sign(owner, "result_question", &question)?});
    api.put(&format!("{CONTRACT}/questions/{run}"), &request).await?.expect_status(200)?;
    Ok(())
}

/// Checks that the lease has survived, passes the run to another runner, and cancels it.
pub(super) async fn continue_and_cancel_run(group: &Group) -> Result<()> {
    let steps = [
        ("claim", RIVAL, 2, Some("QuestionClaimed")),
        ("renew", HOLDER, 1, None),
        ("release", HOLDER, 1, None),
        ("claim", RIVAL, 2, None),
        ("begin", HOLDER, 1, Some("LeaseLost")),
        ("begin", RIVAL, 2, None),
        ("answer", HOLDER, 1, Some("LeaseLost")),
    ];
    run_steps(group, "r", &steps).await?;
    let owner = group.consortium.first();
    let request = sign(owner, "run_cancellation", &json!({"contractId": "study", "questionId": "r"}))?;
    connect(group, Some(owner))?
        .post_json(&format!("{CONTRACT}/questions/r/cancel"), &json!({"request": request}))
        .await?
        .expect_status(200)?;
    run_steps(group, "r", &[("renew", RIVAL, 2, Some("QuestionCancelled"))]).await
}

/// Sends each step with its runner and attempt, and compares the error code.
pub(super) async fn run_steps(group: &Group, run: &str, steps: &[(&str, &str, u32, Option<&str>)]) -> Result<()> {
    let api = connect(group, None)?;
    let room = CleanRoom::genuine()?;
    for (step, runner, attempt, refusal) in steps {
        let request = room.full_request(&json!({
            "runner": runner, "attempt": attempt, "address": "127.0.0.1:7077", "certificate": runner,
            "content": STANDARD.encode(format!("{:1024}", r#"{"manifest": ""}"#)),
        }))?;
        let response = api.post_json(&format!("{CONTRACT}/questions/{run}/{step}"), &request).await?.json()?;
        let error = &response["error"];
        assert_eq!(error["code"].as_str(), *refusal, "{step}: {error}");
    }
    Ok(())
}

fn result_terms(group: &Group) -> Value {
    let recipient = json!({"id": group.consortium.members[1].id, "idType": "member"});
    json!({"reviewers": [group.consortium.first().id], "needs": 1, "recipients": [recipient]})
}

async fn agree(group: &Group) -> Result<()> {
    let api = connect(group, Some(group.consortium.first()))?;
    let parties = Vec::from_iter(group.consortium.members.iter().map(|member| &member.id));
    let limits = json!([{"kind": "secret", "most": 1}]);
    let terms = json!({"parties": parties, "results": result_terms(group), "spark": true, "limits": limits});
    api.put(CONTRACT, &json!({"data": "a study", "terms": terms})).await?.expect_status(200)?;
    let contract = json!({"contractId": "study", "contract": api.post(CONTRACT).await?.json()?});
    let claims = json!({"x-ms-sevsnpvm-hostdata": CleanRoom::genuine()?.host_data});
    let policy = json!({"contractId": "study", "type": "replace", "claims": claims});
    let actions = [action("set_contract", &contract), action("set_clean_room_policy", &policy)];
    group.consortium.pass(&api, &actions).await.map(drop)
}

pub(super) fn connect(group: &Group, member: Option<&Member>) -> Result<Api> {
    group.nodes.first().ok_or("no node runs")?.1.api(member)
}

fn sign(member: &Member, kind: &str, payload: &Value) -> Result<String> {
    Ok(STANDARD.encode(member.sign(kind, None, payload.to_string().as_bytes())?))
}
