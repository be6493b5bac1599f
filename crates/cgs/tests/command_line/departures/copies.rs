//! Tests a sidecar under members-only governance, and when its host switches it to another copy of the service.

use std::path::Path;

use client::{ClientError, pin::Fork};
use sidecar::{Credentials, Link, SidecarError, Trust};

use super::*;
use crate::support::{clean_room::genuine, copy, login};

fn sidecar_of(node: &Node, contract: &str) -> sidecar::CleanRoom {
    let certificate = fs::read_to_string(node.directory.join("service_cert.pem")).unwrap();
    let trust = Trust::Certificate(crypto::Certificate::from_pem(&certificate).unwrap());
    let credentials = Credentials::canned(Path::new(&genuine("caci/encryption/attestation.json"))).unwrap();
    let room = sidecar::CleanRoom::new(Link::new(&node.url, trust, None).unwrap(), credentials);
    room.of_contract(contract).unwrap()
}

#[test]
#[ignore = "slow"]
fn only_admitted_sidecar_finds_owner_by_name_under_members_only_governance() {
    let (_scratch, node, founder) = with_policy();
    founder.run_json("secret put trial key --value hunter2");
    founder.run_json("contract create other --file trial.json");
    founder.decide("contract propose other");
    founder.decide(&format!("policy propose other --host-data {}", "ab".repeat(32)));
    founder.decide("option enable members-only-governance");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let secret = sidecar_of(&node, "trial").secret_of("member0", "key").await.unwrap();
        assert_eq!(secret.value.as_bytes(), b"hunter2");
        let refusal = sidecar_of(&node, "other").members().await.unwrap_err().to_string();
        assert!(refusal.contains("rejected this clean room's evidence"), "{refusal}");
    });
}

#[test]
fn sidecar_stores_nothing_on_other_copy() {
    let (scratch, mut node, _founder) = with_policy();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let room = sidecar_of(&node, "trial");
    let store = |name: &str| runtime.block_on(room.store_secret(name, "value"));
    store("first").unwrap();

    let old_disk = scratch.path().join("old");
    node.kill();
    copy(&node.directory, &old_disk);
    node.start();
    let seen = store("restarted").unwrap().transaction.unwrap();

    node.kill();
    let mut other = Node::in_directory(old_disk, node.url.trim_start_matches("https://"));
    other.start();
    let host = TestUser::new(scratch.path(), "host");
    host.run_line(&login("me", &other)).expect_exit(0);
    // Give the copy a transaction with every ID that the sidecar has seen, so that only the custody chains differ.
    host.online("me", async |service| {
        while service.connection().highest_seen() < Some(seen) {
            service.update_state_digest().await?;
        }
        Ok(())
    });
    let refusal = store("switched").unwrap_err();
    let SidecarError::Service(ClientError::Forked { fork }) = &refusal else { unreachable!("{refusal}") };
    assert!(matches!(fork, Fork::OtherCopy { .. }), "{fork}");
    let stored = host.run_line("secret list trial").expect_exit(0);
    assert!(stored.contains("first") && !stored.contains("switched"), "{stored}");
}
