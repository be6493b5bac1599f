//! Tests for pods that use several nodes, and for a pod in a TEE.

use std::time::{Duration, Instant};

use serde_json::json;
use suites::{Group, KeyFolder, Processor, Result, action, guest_evidence, open_service, scratch};

use crate::pods::client::{KbsClient, Pod, sample};

#[tokio::test]
async fn pod_requests_work_across_nodes_and_survive_primary_loss() -> Result<()> {
    let directory = scratch("pods-nodes")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut group = Group::create(&directory, &keys).await?;
    group.join().await?;
    group.join().await?;
    let (_, first) = group.nodes.first().ok_or("no node")?;
    let api = first.api(None)?;
    group
        .consortium
        .pass(&api, &[action("set_contract", &json!({"contractId": "c", "contract": {"data": 1}}))])
        .await?;
    let policy = json!({"contractId": "c", "type": "add", "policyType": "sample", "claims": {"sample-svn": "1"}});
    group.consortium.pass(&api, &[action("set_clean_room_policy", &policy)]).await?;
    let member = first.api(Some(group.consortium.first()))?;
    member.post_json("/kbs/v0/resource/c/key/1", &json!("k")).await?.expect_status(200)?;

    let wires: Vec<KbsClient> = group.nodes.iter().map(|(_, node)| KbsClient::for_node(node)).collect::<Result<_>>()?;
    let pod = Pod::attest([&wires[1], &wires[2]], "sample", &sample).await?;
    for wire in &wires {
        pod.get(wire, "c/key/1").await?.body(200)?;
    }
    // The other nodes must be Raft voters before they can elect a new primary.
    group.wait_until_voting().await?;
    // Kill the first node, which is the primary.
    let (_, mut first) = group.nodes.remove(0);
    first.kill()?;
    // The remaining nodes respond with 503 until they have elected a primary.
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut answer = pod.get(&wires[2], "c/key/1").await?;
    while answer.status == 503 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(100)).await;
        answer = pod.get(&wires[2], "c/key/1").await?;
    }
    answer.body(200)?;
    assert_eq!(pod.get(&wires[1], "c/key/2").await?.status, 404);
    Ok(())
}

#[tokio::test]
async fn tee_pod_gets_resources_based_on_attested_claims() -> Result<()> {
    let (_, node, consortium) = open_service("pods-protected").await?;
    let api = node.api(None)?;
    let claims = json!({"x-ms-sevsnpvm-hostdata": "33".repeat(32), "container-nonce-bound": true});
    let contract = action("set_contract", &json!({"contractId": "c", "contract": {"data": 1}}));
    let policy = action("set_clean_room_policy", &json!({"contractId": "c", "type": "add", "claims": claims}));
    consortium.pass(&api, &[contract]).await?;
    consortium.pass(&api, &[policy]).await?;
    let member = node.api(Some(consortium.first()))?;
    member.post_json("/kbs/v0/resource/c/key/1", &json!("k")).await?.expect_status(200)?;

    let wire = KbsClient::for_node(&node)?;
    let pod = Pod::attest([&wire, &wire], "snp", &guest_evidence).await?;
    // A pod has no UVM endorsement, so the policy must pin its launch measurement (D54).
    let refused = pod.get(&wire, "c/key/1").await?.body(403)?;
    assert!(refused["detail"].to_string().contains("uvm_endorsements-did is missing"), "{refused}");
    let [_, measurement, ..] = Processor::login_arguments();
    let pinned = json!({"contractId": "c", "type": "add", "claims": {"x-ms-sevsnpvm-launchmeasurement": measurement}});
    consortium.pass(&api, &[action("set_clean_room_policy", &pinned)]).await?;
    let jwe = pod.get(&wire, "c/key/1").await?.body(200)?;
    let answer = json!({"jwe": jwe, "key": *pod.key.to_pem()?, "content": "Imsi"});
    crate::pods::recorded::decrypt_responses(node.directory(), &[answer])?;
    let other = Pod::attest([&wire, &wire], "sample", &sample).await?;
    let refused = other.get(&wire, "c/key/1").await?.body(403)?;
    assert!(
        refused["detail"].as_str().is_some_and(|why| why.contains("does not allow any pods without a TEE")),
        "{refused}"
    );
    Ok(())
}
