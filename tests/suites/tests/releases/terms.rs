//! Tests a contract with terms from draft to renewal on a real node, and replays it from the ledger with both audits.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use suites::{Api, CleanRoom, Consortium, Node, Result, action, audit_report, recompute};

use crate::releases::ReleaseFixture;

/// Submits a proposal as the first member, and votes for it as the first two members, which are the contract's parties.
pub(super) async fn decide(consortium: &Consortium, api: &Api, actions: &[Value]) -> Result<()> {
    let proposal = consortium.propose(api, 0, actions).await?.json()?;
    assert_eq!(proposal["proposalState"], "Open", "{proposal}");
    let id = proposal["proposalId"].as_str().unwrap_or_default();
    consortium.accept(api, 0, id).await?;
    let state = consortium.accept(api, 1, id).await?.json()?;
    if state["proposalState"] == "Accepted" { Ok(()) } else { Err(format!("not accepted: {state}").into()) }
}

/// Drafts a contract, and has the parties accept it together with its policy.
pub(super) async fn agree(stage: &ReleaseFixture, id: &str, terms: &Value) -> Result<()> {
    let api = stage.node.api(None)?;
    let member = stage.node.api(Some(stage.consortium.first()))?;
    let path = format!("/app/contracts/{id}");
    member.put(&path, &json!({"data": "what may be computed", "terms": terms})).await?.expect_status(200)?;
    let contract = member.post(&path).await?.expect_status(200)?.json()?;
    assert_eq!(&contract["terms"], terms);
    let claims = json!({"x-ms-sevsnpvm-hostdata": stage.room.host_data});
    let actions = [
        action("set_contract", &json!({"contractId": id, "contract": contract})),
        action("set_clean_room_policy", &json!({"contractId": id, "type": "replace", "claims": claims})),
    ];
    decide(&stage.consortium, &api, &actions).await
}

/// Requests a secret as the clean room. Returns the secret's value, or the error code if the request is rejected.
async fn request_secret(room: &CleanRoom, api: &Api, contract: &str, secret: &str) -> Result<String> {
    let answer = api.post_json(&format!("/app/contracts/{contract}/secrets/{secret}"), &room.request()).await?;
    if answer.status == 200 {
        return room.unwrap(&answer);
    }
    Ok(answer.json()?["error"]["code"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn terms_are_enforced_from_draft_to_renewal() -> Result<()> {
    let mut stage = ReleaseFixture::prepare("releases-terms").await?;
    let anybody = stage.node.api(None)?;
    let consortium = &stage.consortium;
    let [ada, birch, other] = &consortium.members[..] else {
        return Err("there are three members".into());
    };
    let parties = json!([ada.id, birch.id]);
    let limits = |most: u32| json!([{"kind": "secret", "most": most}]);
    let terms = json!({"parties": parties, "validUntil": "2100-01-01T00:00:00Z", "limits": limits(1)});
    agree(&stage, "ours", &terms).await?;

    let stranger = stage.node.api(Some(other))?;
    let refused = stranger.post("/app/contracts/ours/runtimeoptions/execution/disable").await?.expect_status(403)?;
    assert_eq!(refused.json()?["error"]["code"], "NotParty");
    let unknown = json!({"data": 1, "terms": {"validUntl": "2100-01-01T00:00:00Z"}});
    let refused = stranger.put("/app/contracts/misspelt", &unknown).await?.expect_status(400)?;
    assert_eq!(refused.json()?["error"]["code"], "InvalidTerms");

    let member = stage.node.api(Some(ada))?;
    member.put("/app/contracts/ours/secrets/key", &json!({"value": "hidden"})).await?.expect_status(200)?;
    let secret = format!("{}_key", ada.id);
    assert_eq!(request_secret(&stage.room, &anybody, "ours", &secret).await?, "hidden");
    assert_eq!(request_secret(&stage.room, &anybody, "ours", &secret).await?, "LimitReached");
    let more = json!({"contractId": "ours", "limits": limits(2)});
    decide(consortium, &anybody, &[action("extend_contract", &more)]).await?;
    let status = stranger.get("/app/contracts/ours/terms").await?.expect_status(200)?.json()?;
    assert_eq!((&status["live"], &status["left"]), (&json!(true), &json!([1])), "{status}");
    assert_eq!(request_secret(&stage.room, &anybody, "ours", &secret).await?, "hidden");

    agree(&stage, "ours-2", &json!({"parties": parties, "replaces": "ours"})).await?;
    assert_eq!(request_secret(&stage.room, &anybody, "ours", &secret).await?, "ContractEnded");
    assert_eq!(request_secret(&stage.room, &anybody, "ours-2", &secret).await?, "hidden");
    stage.node.stop().await?;
    audit(&stage.node, "extend the contract")
}

/// Returns the time `seconds` from now, in the RFC 3339 format that contract terms use.
fn timestamp_after(seconds: u64) -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let time = rcgen::date_time_ymd(1970, 1, 1) + now + Duration::from_secs(seconds);
    let date = time.date();
    let [hour, minute, second] = [time.hour(), time.minute(), time.second()];
    Ok(format!("{date}T{hour:02}:{minute:02}:{second:02}Z"))
}

/// A key release can be retried if its response is lost, and a replacement workload can be scheduled for a later date.
#[tokio::test]
async fn releases_can_be_retried_and_workloads_replaced_on_schedule() -> Result<()> {
    let mut stage = ReleaseFixture::prepare("releases-dates").await?;
    let anybody = stage.node.api(None)?;
    let consortium = &stage.consortium;
    let room = &stage.room;
    let [ada, birch, _] = &consortium.members[..] else {
        return Err("there are three members".into());
    };
    agree(&stage, "ours", &json!({"parties": [ada.id, birch.id], "limits": [{"kind": "secret", "most": 1}]})).await?;
    let member = stage.node.api(Some(ada))?;
    member.put("/app/contracts/ours/secrets/key", &json!({"value": "hidden"})).await?.expect_status(200)?;
    let secret = format!("{}_key", ada.id);
    let mut request = room.request();
    // The second request repeats the first request's ID, as a retry does. The third has a new ID, as if it came from a
    // workload that has restarted.
    for id in ["5e", "5e", "6f"] {
        request["requestId"] = id.repeat(16).into();
        let answer = anybody.post_json(&format!("/app/contracts/ours/secrets/{secret}"), &request).await?;
        assert_eq!(room.unwrap(&answer.expect_status(200)?)?, "hidden");
    }
    assert_eq!(request_secret(room, &anybody, "ours", &secret).await?, "LimitReached");

    let replace = |from: String| {
        let claims = json!({"x-ms-sevsnpvm-hostdata": "ab".repeat(32)});
        let args = json!({"contractId": "ours", "type": "replace", "from": from, "claims": claims});
        action("set_clean_room_policy", &args)
    };
    let keep = [action("keep_clean_room_policy", &json!({"contractId": "ours"}))];
    decide(consortium, &anybody, &[replace("2100-01-01T00:00:00Z".into())]).await?;
    for (member, state) in [(2, "Rejected"), (1, "Accepted")] {
        assert_eq!(consortium.propose(&anybody, member, &keep).await?.json()?["proposalState"], state);
    }
    decide(consortium, &anybody, &[replace(timestamp_after(8)?)]).await?;
    let end = Instant::now() + Duration::from_secs(60);
    while request_secret(room, &anybody, "ours", &secret).await? == "LimitReached" && Instant::now() < end {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(request_secret(room, &anybody, "ours", &secret).await?, "VerifySnpAttestationFailed");
    assert!(consortium.propose(&anybody, 1, &keep).await.is_err(), "it was replaced already");
    stage.node.stop().await?;
    audit(&stage.node, "because the clean room retried a request after a lost response")
}

/// Replays the decisions with both audits, and checks that the report verifies the key releases and contains `says`.
fn audit(node: &Node, says: &str) -> Result<()> {
    let ledger = node.ledger();
    recompute(&ledger, &["--ids"])?.expect_success("recompute.mjs")?;
    let file = node.directory().join("report.json").display().to_string();
    let more = ["--contract", "ours", "--file", &file];
    audit_report(&ledger, &node.service_certificate(), &more)?.expect_success("cgs audit report")?;
    let report = std::fs::read_to_string(&file)?;
    for words in [
        "The record matches the consent and policy in force at that time, and the contract terms allowed the release.",
        says,
    ] {
        assert!(report.contains(words), "{words} is not in the report");
    }
    Ok(())
}
