//! Nodes that join a service, whose reports bind the service's nonce as well as the node's key.

use std::time::{Duration, Instant};

use base64::prelude::*;
use serde_json::json;
use suites::{Node, Result, Settings, cgs, trust_node_action};

use super::host::{Host, Service, isolated};

const JOIN_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn wait_for<T>(node: &Node, find: impl AsyncFn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = find().await {
            return found;
        }
        assert!(started.elapsed() < JOIN_TIMEOUT, "{}", node.log_tail());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a second node in `guest`, and returns the node and its ID once it is pending.
async fn request_to_join(host: &Host, service: &Service<'_>, guest: &str) -> Result<(Node, String)> {
    let mut second = service.node.prepare_newcomer(&host.directory.join("second"), Settings::on_free_port()?)?;
    second.set_launcher(host.launcher(guest));
    second.spawn()?;

    let api = service.node.api(None)?;
    let pending = wait_for(&second, async || {
        let nodes = api.get("/node/network/nodes?status=Pending").await.ok()?.json().ok()?;
        nodes["nodes"][0]["node_id"].as_str().map(str::to_owned)
    })
    .await;
    Ok((second, pending))
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn node_is_replaced_only_once_the_profile_accepts_the_new_node() -> Result<()> {
    isolated(async |host| {
        let old = "ab".repeat(48);
        let new = "cd".repeat(48);
        let guest = |measurement: &str| format!("kvm --certificates chain --measurement {measurement}");
        let service = Service::found(&host, &guest(&old)).await?;
        let api = service.node.api(None)?;
        let mut actions = vec![json!({"name": "add_snp_measurement", "args": {"measurement": new}})];
        // `cgs node replace` would wait for the other members' votes.
        let others = service.consortium.members.iter().skip(1);
        actions.extend(others.map(|member| json!({"name": "remove_member", "args": {"member_id": member.id}})));
        service.consortium.pass(&api, &actions).await?;
        let (_second, pending) = request_to_join(&host, &service, &guest(&new)).await?;

        let profiles = host.directory.join("profiles");
        let address = service.node.url().replace("https://", "");
        let replace = |expectations: &[&str]| {
            let member = service.consortium.first();
            let login = service.node.log_in(&profiles, "service", member, expectations)?;
            login.expect_success("cgs login")?;
            cgs(&profiles, &["node", "replace", &address, "--with", &pending])
        };
        let refused = replace(&["--expect-measurement", &old])?;
        assert_eq!(refused.code, 13, "{}", refused.stderr);
        let trusted = api.get("/node/network/nodes?status=Trusted").await?.json()?;
        assert_eq!(trusted["nodes"].as_array().map(Vec::len), Some(2), "{trusted}");

        let replaced = replace(&["--expect-measurement", &old, "--expect-measurement", &new])?;
        assert_eq!(replaced.code, 0, "{}", replaced.stderr);
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn member_accepts_the_evidence_of_a_node_that_joined() -> Result<()> {
    isolated(async |host| {
        let mut service = Service::found(&host, "google").await?;
        let (second, pending) = request_to_join(&host, &service, "google").await?;
        let api = service.node.api(None)?;
        service.consortium.pass(&api, &[trust_node_action(&pending)]).await?;
        wait_for(&second, async || {
            let ready = second.api(None).ok()?.get("/node/ready/app").await.ok()?;
            (ready.status == 204).then_some(())
        })
        .await;

        let _first = std::mem::replace(&mut service.node, second);
        let quote = service.quote().await?;
        let report = BASE64_STANDARD.decode(quote["raw"].as_str().ok_or("the quote has no report")?)?;
        assert_ne!(report[0x70..0x90], [0; 32], "the report data has no nonce");
        let measurement = hex::encode(&report[0x90..0xc0]);
        assert_eq!(service.protection(&["--expect-measurement", &measurement])?, "memory-encrypted");
        Ok(())
    })
}
