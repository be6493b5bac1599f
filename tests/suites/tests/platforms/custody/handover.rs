//! Handovers that run to completion, and the approvals that they need.

use serde_json::{Value, json};
use suites::{KeyFolder, Node, Result, Settings, action, read_ledger_with_ccf, trust_node_action};

use super::strict_service::{NEW, OLD, StrictService, UNTRUSTED};
use crate::platforms::{
    host::{Host, isolated},
    joining::wait_for,
};
use crate::rekey::other_program::assert_refuses_program;
use crate::sidecar::place::Sidecar;

pub const CLEAN_ROOM: &str = "kvm --certificates chain";

/// Deposits a key for clean rooms with fresh evidence, and returns the key's path in the sidecar's API.
pub async fn deposit_key(strict: &StrictService<'_>) -> Result<String> {
    deposit_under(strict, "c", json!({"data": "text"})).await
}

/// Like [`deposit_key`], under a contract whose parties are the current members.
pub async fn deposit_for_parties(strict: &StrictService<'_>, id: &str) -> Result<String> {
    let parties: Vec<_> = strict.service.consortium.members.iter().map(|member| &member.id).collect();
    deposit_under(strict, id, json!({"data": "text", "terms": {"parties": parties}})).await
}

async fn deposit_under(strict: &StrictService<'_>, id: &str, contract: Value) -> Result<String> {
    let service = &strict.service;
    let api = service.api()?;
    api.put(&format!("/app/contracts/{id}"), &contract).await?.expect_status(200)?;
    let contract = json!({"contractId": id, "contract": contract});
    service.pass(&[action("set_contract", &contract)]).await?;
    let claims = json!({
        "x-ms-sevsnpvm-launchmeasurement": "22".repeat(48),
        "x-ms-sevsnpvm-hostdata": "00".repeat(32),
        "x-ms-sevsnpvm-is-debuggable": false,
        "container-nonce-bound": true,
    });
    let policy = json!({"contractId": id, "type": "add", "claims": claims});
    service.pass(&[action("set_clean_room_policy", &policy)]).await?;
    let stored = api.put(&format!("/app/contracts/{id}/secrets/key"), &json!({"value": "the key"})).await?;
    Ok(format!("/secrets/{}", stored.expect_status(200)?.json()?["secretId"].as_str().ok_or("no ID")?))
}

/// Starts a clean room that requires the nodes to run one of the trusted images.
pub fn start_clean_room(host: &Host, strict: &StrictService<'_>) -> Result<Sidecar> {
    spawn_clean_room(host, strict)?.ready()
}

/// Like [`start_clean_room`], but does not wait for the clean room.
pub fn spawn_clean_room(host: &Host, strict: &StrictService<'_>) -> Result<Sidecar> {
    let measurements = [OLD, NEW].map(|image| strict.images[image].measurement.as_str()).join(",");
    let options = ["--contract", "c", "--expect-measurement", &measurements];
    Sidecar::spawn_in(&host.launcher(CLEAN_ROOM), &strict.service.node, "sidecar", &options, &[])
}

pub async fn add_node(strict: &mut StrictService<'_>, image: usize) -> Result<Node> {
    let mut node = strict.newcomer(image, false)?;
    node.spawn()?;
    let pending = wait_for(&node, async || {
        let nodes = strict.service.get("/node/network/nodes?status=Pending").await.ok()?;
        nodes["nodes"][0]["node_id"].as_str().map(str::to_owned)
    })
    .await;
    strict.service.pass(&[trust_node_action(&pending)]).await?;
    node.wait_until_responding().await?;
    Ok(node)
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d81_cluster_hands_over_and_its_profiles_and_sidecars_follow() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        let backup = add_node(&mut strict, OLD).await?;
        strict.log_in("absent", 1, &[OLD, NEW])?;
        let key = deposit_key(&strict).await?;
        let sidecar = start_clean_room(&host, &strict)?;
        assert_eq!(sidecar.post(&key)?.json(200)?["value"], "the key");
        let unattested = Sidecar::start(&strict.service.node, "unattested", &["--contract", "c"])?;

        let mut previous = strict.hand_over(NEW).await?;
        assert_ne!(previous.identity()?, strict.service.node.identity()?);
        for node in [&previous, &backup] {
            let api = node.api(Some(strict.service.consortium.first()))?;
            api.post("/app/contracts/c").await?.expect_status(410)?;
            api.put("/app/contracts/d", &json!({"data": "text"})).await?.expect_status(410)?;
        }
        // The host's `--expect-measurement` cannot lead an attested clean room to another program (D122).
        assert_refuses_program(&sidecar, &strict.images[NEW].measurement)?;
        // A clean room without a TEE reaches the successor, which then refuses its recorded evidence.
        assert_eq!(unattested.post(&key)?.json(400)?["error"]["code"], "VerifySnpAttestationFailed");
        unattested.wait_for_log("has a new certificate")?;
        let replacement = start_clean_room(&host, &strict)?;
        assert_eq!(replacement.post(&key)?.json(200)?["value"], "the key");
        strict.cgs("absent", &["contract", "show", "c"])?.expect_success("cgs contract show")?;
        strict.assert_keys(&[OLD, NEW], &["bound", "bound"])?;
        strict.assert_keys(&[NEW], &["unproven", "bound"])?;

        previous.kill()?;
        let refused = previous.start().await.unwrap_err().to_string();
        assert!(refused.contains("has handed over"), "{refused}");

        // The successor restarts with its unchanged configuration, and admits nodes of its own program.
        strict.service.node.stop().await?;
        read_ledger_with_ccf(&strict.service.node.ledger())?;
        strict.service.node.start().await?;
        strict.everyone(&["member", "confirm-restart"])?;
        let _backup = add_node(&mut strict, NEW).await?;
        strict.assert_keys(&[OLD, NEW], &["bound", "bound"])
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d81_successor_receives_nothing_until_every_voter_trusts_its_program() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        strict.admit(UNTRUSTED).await?;
        let successor = strict.successor(UNTRUSTED)?;
        let replace = ["node", "replace", &strict.address()];
        strict.log_in("founder", 0, &[OLD, UNTRUSTED])?;
        let unrehearsed = strict.cgs("founder", &replace)?;
        assert!(unrehearsed.code != 0 && unrehearsed.stderr.contains("member rehearse"), "{unrehearsed:?}");
        strict.everyone(&["member", "rehearse"])?;

        let _approving = super::interruption::start_approval(&strict, &successor)?;
        let invited = &strict.service.consortium.members[1];
        wait_for(&successor, async || {
            let listed = strict.service.get("/node/handover").await.ok()?;
            (listed["successors"][0]["awaited"] == json!([invited.id])).then_some(())
        })
        .await;
        let refused = strict.cgs(&invited.name, &replace)?;
        assert!(refused.code == 13 && refused.stderr.contains(&strict.images[UNTRUSTED].measurement), "{refused:?}");
        assert_eq!(strict.service.node.status().await?, "Open");
        assert_eq!(std::fs::read_dir(successor.ledger().join("handover.tmp"))?.count(), 0);
        strict.service.api()?.get("/node/handover/ledger").await?.expect_status(409).map(drop)
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d81_handover_makes_a_service_strict_but_does_not_prove_its_past() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        let keys = KeyFolder::with_share_holders(&host.directory.join("keys"), 3)?;
        let settings = Settings { recovery_threshold: 2, resume: Some("witnessed"), ..Settings::on_free_port()? };
        let mut node = Node::prepare(&host.directory.join("earlier"), keys.path(), settings)?;
        node.set_launcher(strict.launcher(OLD));
        node.start().await?;
        let consortium = suites::Consortium::from_keys(&keys)?;
        consortium.activate_and_open(&node).await?;
        (strict.service.node, strict.service.consortium) = (node, consortium);
        for (index, member) in strict.service.consortium.members.iter().enumerate() {
            strict.log_in(&member.name, index, &[OLD])?;
        }
        strict.assert_keys(&[OLD], &["transferable"])?;
        strict.service.api()?.put("/app/contracts/c", &json!({"data": "text"})).await?.expect_status(200)?;
        let refused = strict.cgs("member0", &["secret", "put", "c", "key", "--value", "secret"])?;
        assert!(refused.code != 0 && refused.stderr.contains("unproven-custody"), "{refused:?}");

        let mut successor = strict.newcomer(OLD, true)?;
        successor.spawn()?;
        successor.wait_for_log("waits as a successor")?;
        let address = successor.url().replace("https://", "");
        strict.everyone(&["member", "rehearse"])?;
        // Repeating the command after an interruption succeeds too.
        for _ in 0..2 {
            strict.everyone(&["node", "replace", &strict.address(), "--with", &address])?;
        }
        strict.service.node = successor;
        strict.assert_keys(&[OLD], &["transferable", "bound"])?;
        let anonymous = strict.service.node.api(None)?;
        anonymous.get(&format!("/gov/service/members?{}", suites::API_VERSION)).await?.expect_status(401)?;
        Ok(())
    })
}
