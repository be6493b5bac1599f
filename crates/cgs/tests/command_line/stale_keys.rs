//! Tests that a second member's activation ends the use of the keys that the founder could read alone.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use client::Body;
use protocol::stale_keys::StaleKeyKind;
use serde_json::Value;

use crate::support::{Node, TestUser, open_service, open_service_with};

fn stale_kinds(founder: &TestUser) -> Vec<StaleKeyKind> {
    let stale = founder.online("me", async |service| service.stale_keys().await);
    stale.iter().map(|key| key.kind).collect()
}

/// Returns the published token keys and the signing key.
fn public_keys(founder: &TestUser) -> [Value; 2] {
    founder.online("me", async |service| {
        let connection = service.connection();
        let mut tokens: Value = connection.get("/app/oidc/keys").await?.json("the key set")?;
        let mut signing: Value = connection.post("/app/signing/info", Body::Empty).await?.json("the key")?;
        Ok([tokens["keys"].take(), signing["publicKeyPem"].take()])
    })
}

fn generate_keys(founder: &TestUser) -> [Value; 2] {
    founder.run_line("oidc enable --vote").expect_exit(0);
    founder.run_line("signing enable --vote").expect_exit(0);
    public_keys(founder)
}

/// Returns whether a client that trusts only the CA certificate `authority` can connect to the node.
fn connects(node: &Node, authority: &str) -> bool {
    let file = node.directory.join("pods.pem");
    fs::write(&file, authority).unwrap();
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--noproxy", "*", "--max-time", "20", "--cacert"]).arg(file);
    curl.arg(format!("{}/node/network", node.url)).output().unwrap().status.success()
}

#[track_caller]
fn wait_until(mut is_true: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_true() {
        assert!(started.elapsed() < Duration::from_secs(20), "timed out");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
#[ignore = "needs curl"]
fn strict_service_replaces_the_founders_keys_and_rotates_the_pod_authority_by_vote() {
    let (_scratch, node, founder) = open_service_with(|config| config["command"]["start"]["strict"] = true.into());
    let [tokens, signing] = generate_keys(&founder);
    let first_authority = founder.run_line("service pod-authority").out;
    assert_eq!(stale_kinds(&founder), []);

    let birch = founder.with_member("birch");
    let [new_tokens, _] = public_keys(&founder);
    assert_eq!(new_tokens.as_array().unwrap().len(), 1);
    assert_ne!(new_tokens[0]["n"], tokens[0]["n"]);
    wait_until(|| public_keys(&founder)[1] != "");
    let replaced = public_keys(&founder);
    assert_eq!(replaced[0], new_tokens);
    assert_ne!(replaced[1], signing);
    assert_eq!(stale_kinds(&founder), [StaleKeyKind::PodCa]);

    let proposed = founder.run_json("service rotate-pod-authority --vote");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    assert_eq!(founder.run_line("service pod-authority").out, first_authority);
    assert!(connects(&node, &first_authority));
    let shown = birch.run_line(&format!("proposal show {id}")).expect_exit(0);
    assert!(shown.contains("replaces the CA that pods trust"), "{shown}");
    birch.approve(id).expect_exit(0);
    let second_authority = birch.run_line("service pod-authority").out;
    assert_eq!(stale_kinds(&founder), []);
    wait_until(|| connects(&node, &second_authority));
    assert!(!connects(&node, &first_authority));
    assert_eq!(public_keys(&founder), replaced);
}

#[test]
#[ignore = "slow"]
fn ordinary_service_reports_stale_keys_until_members_replace_them() {
    let (_scratch, _node, founder) = open_service();
    let before = generate_keys(&founder);
    let birch = founder.with_member("birch");
    assert_eq!(stale_kinds(&founder), [StaleKeyKind::TokenKey, StaleKeyKind::SigningKey]);
    assert_eq!(public_keys(&founder), before);
    for line in ["oidc rotate --compromised --vote", "signing rotate --vote"] {
        let proposed = founder.run_json(line);
        let id = proposed["proposal"]["proposalId"].as_str().unwrap();
        birch.run_line(&format!("proposal show {id}")).expect_exit(0);
        birch.approve(id).expect_exit(0);
    }
    assert_eq!(stale_kinds(&founder), []);
}
