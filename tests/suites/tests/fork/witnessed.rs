//! Tests a rollback to a stale disk copy when members must confirm each restart of the service.

use serde_json::Value;
use suites::{API_VERSION, Api, CleanRoom, Member, audit_report, recompute};

use super::*;

const SECRET_PATH: &str = "/app/contracts/c/secrets/data";

/// Confirms a restart as a member whose client has pinned the transaction `seen`. Like the real client, signs only if
/// the service still has that receipt. Returns whether the member signed.
async fn confirm(api: &Api, member: &Member, seen: &(String, Value)) -> Result<bool> {
    let shown = api.get(&format!("/node/service/resume?seen={}", seen.0)).await?;
    if shown.status == 404 || shown.json()?["seen"]["receipt"]["leaf_components"] != seen.1 {
        return Ok(false);
    }
    sign(api, member, &shown.json()?["resume"]["statement"]).await.map(|()| true)
}

async fn sign(api: &Api, member: &Member, statement: &Value) -> Result<()> {
    let request = member.sign("resume", None, statement.to_string().as_bytes())?;
    let path = format!("/gov/resume/members/{}:witness?{API_VERSION}", member.id);
    api.post_signed(&path, request).await?.expect_status(200).map(drop)
}

/// Returns a transaction ID and its receipt's leaf, which together form a client's pinned receipt.
async fn pin(api: &Api, transaction: Option<String>) -> Result<(String, Value)> {
    let id = transaction.ok_or("the answer names no transaction")?;
    let receipt = api.get(&format!("/node/receipt?transaction_id={id}")).await?.expect_status(200)?.json()?;
    Ok((id, receipt["leaf_components"].clone()))
}

/// Requests a secret as the clean room. Returns the secret, or the error code if the request is rejected.
async fn request_secret(api: &Api, room: &CleanRoom, secret: &str) -> Result<String> {
    let answer = api.post_json(&format!("/app/contracts/c/secrets/{secret}"), &room.request()).await?;
    if answer.status == 200 {
        return room.unwrap(&answer);
    }
    Ok(answer.json()?["error"]["code"].as_str().unwrap_or_default().to_owned())
}

/// A member withdraws its consent, and the host then restores an older disk on which the consent is still in force.
#[tokio::test]
async fn d31_rolled_back_service_releases_nothing_to_clean_rooms() -> Result<()> {
    let directory = scratch("witnessed")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let settings = Settings { resume: Some("witnessed"), ..Settings::on_free_port()? };
    let mut today = Node::prepare(&directory.join("today"), keys.path(), settings)?;
    today.start().await?;
    consortium.activate_and_open(&today).await?;
    let room = CleanRoom::genuine()?;
    room.admit(&consortium, &today, "c").await?;
    let api = today.api(Some(consortium.first()))?;
    let put = api.put(SECRET_PATH, &json!({"value": "hidden"})).await?.expect_status(200)?;
    let secret = put.json()?["secretId"].as_str().ok_or("the secret has no id")?.to_owned();
    let yesterday_seen = pin(&api, put.transaction).await?;
    assert_eq!(request_secret(&api, &room, &secret).await?, "hidden");
    let profiles = directory.join("profiles");
    today.log_in(&profiles, "here", consortium.first(), &[])?.expect_success("cgs login")?;
    cgs(&profiles, &["contract", "show", "c"])?.expect_success("cgs contract show")?;
    today.kill()?;
    copy_directory(today.directory(), &directory.join("yesterday"))?;

    // The genuine service restarts, and its members confirm the restart.
    today.start().await?;
    let anybody = today.api(None)?;
    assert_eq!(request_secret(&anybody, &room, &secret).await?, "ServiceResuming");
    cgs(&profiles, &["member", "confirm-restart"])?.expect_success("cgs member confirm-restart")?;
    for member in &consortium.members[1..] {
        assert!(confirm(&anybody, member, &yesterday_seen).await?, "{}", member.name);
    }
    assert_eq!(request_secret(&anybody, &room, &secret).await?, "hidden");
    cgs(&profiles, &["consent", "withdraw", "c"])?.expect_success("cgs consent withdraw")?;
    assert_eq!(request_secret(&anybody, &room, &secret).await?, "ContractDisabled");
    // The audits must also accept a withdrawal that is recorded during an unconfirmed restart (D124).
    today.stop().await?;
    today.start().await?;
    let api = today.api(Some(consortium.first()))?;
    api.post(&format!("{SECRET_PATH}/delete")).await?.expect_status(503)?;
    assert_eq!(api.get("/app/contracts/c/secrets").await?.json()?["value"], json!([]));
    assert_eq!(cgs(&profiles, &["consent", "withdraw", "c"])?.code, 6);
    today.stop().await?;
    assert_both_audits_pass(&today)?;

    // Two members saw none of the lost transactions, so they confirm the stale copy. The member that withdrew consent
    // refuses.
    let mut yesterday = Node::prepare(&directory.join("yesterday"), keys.path(), today.settings().clone())?;
    yesterday.start().await?;
    let anybody = yesterday.api(None)?;
    let refused = cgs(&profiles, &["member", "confirm-restart"])?;
    assert_eq!(refused.code, ROLLED_BACK, "{refused:?}");
    for member in &consortium.members[1..] {
        assert!(confirm(&anybody, member, &yesterday_seen).await?, "{}", member.name);
    }
    assert_eq!(request_secret(&anybody, &room, &secret).await?, "ServiceResuming");
    let status = "/app/contracts/c/runtimeoptions/execution/status";
    anybody.post_json(status, &room.request()).await?.expect_status(503)?;
    // Restarting the stale copy again does not bypass the confirmation. It still releases nothing, and all members must
    // confirm the new restart.
    yesterday.kill()?;
    yesterday.start().await?;
    assert_eq!(request_secret(&anybody, &room, &secret).await?, "ServiceResuming");
    let state = anybody.get("/node/service/resume").await?.expect_status(200)?.json()?;
    assert_eq!(state["resume"]["awaited"].as_array().map(Vec::len), Some(3), "{state}");

    // The secret is protected only by one member's refusal to confirm the restart. If every member signs the
    // confirmation, the stale copy releases the secret.
    for member in &consortium.members {
        sign(&anybody, member, &state["resume"]["statement"]).await?;
    }
    assert_eq!(request_secret(&anybody, &room, &secret).await?, "hidden");
    Ok(())
}

/// Checks that both audit implementations, `cgs audit report` and `recompute.mjs`, accept the ledger of a service whose
/// restart the members confirmed.
fn assert_both_audits_pass(node: &Node) -> Result<()> {
    recompute(&node.ledger(), &["--ids"])?.expect_success("recompute.mjs")?;
    let file = node.directory().join("report.json");
    let name = file.display().to_string();
    audit_report(&node.ledger(), &node.service_certificate(), &["--file", &name])?
        .expect_success("cgs audit report")?;
    let report: Value = serde_json::from_slice(&std::fs::read(file)?)?;
    assert_eq!(report["agrees"], true, "{}", report["contradictions"]);
    let told = report["timeline"].to_string();
    // All three members confirmed the first restart, and the withdrawal's command confirmed the second.
    assert_eq!(told.matches("was missing after the restart in").count(), 4, "{told}");
    Ok(())
}
