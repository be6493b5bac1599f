//! Tests recovery when a member is absent (D46), or takes part even though transactions that it saw are missing (D57).

use serde_json::{Value, json};
use suites::{API_VERSION, Node, Result, action, recompute, wait_until_recovered};

use crate::drill::lost::{CONTRACT, LostService, SECRET, lost_service};

/// Recovers the service with only the first two of its three members.
async fn recover_without_third_member(lost: &LostService, node: &Node) -> Result<()> {
    let consortium = lost.consortium();
    consortium.approve_recovery(node, &lost.identity).await?;
    let api = node.api(None)?;
    for member in [0, 1] {
        let share = consortium.share(&api, &lost.keys, member).await?;
        let taken = consortium.submit_share(&api, member, &share).await?;
        taken.expect_status(200)?;
    }
    wait_until_recovered(node).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d46_recovery_by_two_members_preserves_absent_members_say() -> Result<()> {
    let lost = lost_service().await?;
    let consortium = lost.consortium();
    let node = lost.start("drill-absent", &lost.ledger()).await?;
    recover_without_third_member(lost, &node).await?;
    let api = node.api(None)?;

    // The contract lists no parties, so the absent third member is also a party to it.
    let status = format!("/app/contracts/{CONTRACT}/runtimeoptions/execution/status");
    let reason = async || -> Result<Value> {
        let answer = lost.member(&node)?.post(&status).await?.expect_status(200)?.json()?;
        Ok(answer["reason"]["code"].clone())
    };
    assert_eq!(reason().await?, "RecoveryNotConfirmed");
    let third = &consortium.members[2];
    let inbox = node.api(Some(third))?.get("/app/inbox").await?.expect_status(200)?.json()?;
    assert_eq!(inbox["value"], json!([{"kind": "recovery", "id": third.id}]));

    // The other two members cannot pass a proposal that needs all members.
    let option = json!({"option": "autoapprove-constitution-proposal", "status": "enabled"});
    let proposed = consortium.propose(&api, 0, &[action("set_cgs_runtime_options", &option)]).await?.json()?;
    let proposal = proposed["proposalId"].as_str().ok_or("no id")?;
    for member in [0, 1] {
        let voted = consortium.accept(&api, member, proposal).await?.json()?;
        assert_eq!(voted["proposalState"], "Open");
    }

    // The third member votes on a proposal created after the recovery. This shows that it is no longer absent, so key
    // releases under its contract resume.
    let voted = consortium.accept(&api, 2, proposal).await?.json()?;
    assert_eq!(voted["proposalState"], "Accepted");
    assert_eq!(reason().await?, Value::Null);
    assert_eq!(lost.secret(&node).await?, SECRET);
    assert_both_audits_pass(&node)
}

/// Signs a statement about a rollback as `member`, with the state digest in the JSON field `field`. Returns the
/// response status.
async fn sign_rollback_statement(lost: &LostService, node: &Node, member: usize, field: &str) -> Result<u16> {
    let (api, member) = (node.api(None)?, &lost.consortium().members[member]);
    let path = |verb: &str| format!("/gov/members/state-digests/{}:{verb}?{API_VERSION}", member.id);
    let request = member.sign("state_digest", None, b"")?;
    let digest = api.post_signed(&path("update"), request).await?.json()?;
    let payload = json!({ field: digest["stateDigest"] }).to_string();
    let request = member.sign("ack", None, payload.as_bytes())?;
    Ok(api.post_signed(&path("ack"), request).await?.status)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d57_member_accepting_rollback_must_still_confirm_consents() -> Result<()> {
    let lost = lost_service().await?;
    let consortium = lost.consortium();
    let node = lost.start("drill-rollback", &lost.ledger()).await?;
    assert_eq!(sign_rollback_statement(lost, &node, 1, "rollbackAccepted").await?, 204);
    assert_eq!(sign_rollback_statement(lost, &node, 1, "consentsConfirmed").await?, 400, "not open yet");
    recover_without_third_member(lost, &node).await?;
    let api = node.api(None)?;
    // The absent member accepts the rollback later.
    assert_eq!(sign_rollback_statement(lost, &node, 2, "rollbackAccepted").await?, 204);

    // Submitting a recovery share, an acknowledgement or a ballot does not confirm the member's consents.
    let option = json!({"option": "autoapprove-constitution-proposal", "status": "enabled"});
    let actions = [action("set_cgs_runtime_options", &option)];
    let proposed = consortium.propose(&api, 0, &actions).await?.json()?;
    let proposal = proposed["proposalId"].as_str().ok_or("no id")?;
    consortium.activate(&api).await?;
    for member in [0, 1, 2] {
        let voted = consortium.accept(&api, member, proposal).await?.json()?;
        assert_eq!(voted["proposalState"], "Open");
    }
    for index in [2, 1] {
        assert_eq!(lost.limited_secret(&node).await?, "RecoveryNotConfirmed");
        let voted = consortium.accept(&api, 0, proposal).await?.json()?;
        assert_eq!(voted["proposalState"], "Open");
        let member = &consortium.members[index];
        let inbox = node.api(Some(member))?.get("/app/inbox").await?.json()?;
        assert_eq!(inbox["value"], json!([{"kind": "rollback", "id": member.id}]));
        assert_eq!(sign_rollback_statement(lost, &node, index, "consentsConfirmed").await?, 204);
    }
    assert_eq!(lost.secret(&node).await?, SECRET);
    assert_both_audits_pass(&node)
}

fn assert_both_audits_pass(node: &Node) -> Result<()> {
    recompute(&node.ledger(), &[])?.expect_success("recompute.mjs")?;
    let report = node.directory().join("report.json").display().to_string();
    let audited = suites::audit_report(&node.ledger(), &node.service_certificate(), &["--file", &report])?;
    audited.expect_success("cgs audit report").map(drop)
}
