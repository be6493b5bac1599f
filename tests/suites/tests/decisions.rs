//! Tests for the compatibility decisions (docs/internals/decisions.md) that can only be observed from outside the node.
//! Each test name starts with the decision number.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use reqwest::Method;
use serde_json::json;
use suites::{Consortium, KeyFolder, Node, Result, Settings, World, action, scratch};

async fn start(name: &str) -> Result<(Node, Consortium)> {
    let directory = scratch(name)?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    Ok((node, consortium))
}

/// An invited member can read before it accepts the invitation, but can only write afterwards.
#[tokio::test]
async fn d17_accepted_member_can_read_but_not_write() -> Result<()> {
    let (node, consortium) = start("d17").await?;
    let api = node.api(None)?;
    for member in &consortium.members[..2] {
        consortium.acknowledge(&api, member).await?;
    }
    consortium.open(&node).await?;
    let active = node.api(Some(&consortium.members[0]))?;
    let invited = node.api(Some(&consortium.members[2]))?;
    active.put("/app/contracts/c", &json!({"data": "x"})).await?.expect_status(200)?;
    invited.post("/app/contracts/c").await?.expect_status(200)?;
    let refused = invited.put("/app/contracts/d", &json!({"data": "x"})).await?;
    assert_eq!(refused.status, 403, "{refused:?}");
    consortium.acknowledge(&api, &consortium.members[2]).await?;
    invited.put("/app/contracts/d", &json!({"data": "x"})).await?.expect_status(200)?;
    Ok(())
}

/// Committed historical data is returned on the first request, without a retry.
#[tokio::test]
async fn d22_historical_query_succeeds_on_first_request() -> Result<()> {
    let (node, consortium) = start("d22").await?;
    consortium.activate_and_open(&node).await?;
    let contract = json!({"contractId": "c", "contract": {"data": "x"}});
    let proposal = consortium.pass(&node.api(None)?, &[action("set_contract", &contract)]).await?;
    let member = node.api(Some(consortium.first()))?;
    let history = member.get(&format!("/app/proposals/{proposal}/historical")).await?.expect_status(200)?.json()?;
    let states = history["value"].as_array().map_or(0, Vec::len);
    assert!(states >= 2, "at least its creation and its acceptance: {history}");
    Ok(())
}

/// Older sidecars set a secret's policy through a route that Azure CGS has since removed, and clients still read the
/// policy through that route.
#[tokio::test]
async fn d29_clients_read_policies_set_by_older_sidecars() -> Result<()> {
    let world = World::start("d29").await?;
    let member = world.member()?;
    let sidecar = world.node.api(None)?;
    for (old, new) in [
        ("secrets/s/cleanroompolicy", "cleanroompolicy/delegates/secrets/s"),
        ("oauth/federation/subjects/s/cleanroompolicy", "cleanroompolicy/delegates/oauth-federation-subjects/s"),
    ] {
        let data = json!({"type": "add", "claims": {"x-ms-sevsnpvm-hostdata": old}});
        let old = format!("/app/contracts/c/{old}");
        let new = format!("/app/contracts/c/{new}");
        let body = world.room.full_request(&data)?.to_string().into_bytes();
        sidecar.send(Method::POST, &old, "application/json", body).await?.expect_status(200)?;
        let set = member.post(&new).await?.expect_status(200)?.json()?;
        assert_eq!(set["claims"]["x-ms-sevsnpvm-hostdata"], json!([data["claims"]["x-ms-sevsnpvm-hostdata"]]));
        assert_eq!(member.get(&old).await?.expect_status(200)?.json()?, set);
    }
    member
        .send(Method::POST, "/app/oidc/setIssuerUrl", "application/json", br#"{"issuerUrl":"https://i"}"#.to_vec())
        .await?
        .expect_status(200)?;
    assert_eq!(member.get("/app/oidc/issuerInfo").await?.json()?["tenantData"]["issuerUrl"], "https://i");
    Ok(())
}

/// Files that are not part of CCF's format are stored in a separate state directory that only its owner can read. The
/// ledger directory contains only ledger chunks.
#[tokio::test]
async fn d35_state_directory_is_owner_only() -> Result<()> {
    let (node, consortium) = start("d35").await?;
    consortium.activate_and_open(&node).await?;
    let state = node.directory().join("ledger.state");
    assert!(assert_owner_only(&state)? >= 3, "the state directory holds keys, secrets and a log");
    for file in std::fs::read_dir(node.ledger())? {
        let name = file?.file_name().to_string_lossy().into_owned();
        assert!(name.starts_with("ledger_"), "{name} does not belong into the ledger");
    }
    Ok(())
}

/// Asserts that only the owner can access `directory` and everything in it. Returns the number of files.
fn assert_owner_only(directory: &Path) -> Result<usize> {
    let mode = |path: &Path| -> Result<u32> { Ok(std::fs::metadata(path)?.permissions().mode() & 0o777) };
    assert_eq!(mode(directory)?, 0o700, "{}", directory.display());
    let mut files = 0;
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files += assert_owner_only(&path)?;
        } else {
            assert_eq!(mode(&path)?, 0o600, "{}", path.display());
            files += 1;
        }
    }
    Ok(files)
}
