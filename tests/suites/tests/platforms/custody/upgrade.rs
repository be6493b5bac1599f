//! Upgrades that each member approves with one `cgs review`.

use serde_json::{Value, json};
use suites::{API_VERSION, Node, Result};

use super::failover::wait_for_three_voters;
use super::handover::add_node;
use super::strict_service::{NEW, OLD, StrictService, UNTRUSTED};
use crate::platforms::{host::isolated, joining::wait_for};

/// Starts a node as `cgs node init --successor` configures it.
pub fn start_waiting(strict: &mut StrictService<'_>, image: usize) -> Result<Node> {
    let mut node = strict.newcomer(image, true)?;
    node.spawn()?;
    node.wait_for_log("waits as a successor")?;
    Ok(node)
}

/// Reviews and approves the only upgrade to [`NEW`]. On a terminal, this is one command.
pub fn approve(strict: &StrictService<'_>, member: usize, more: &[&str]) -> Result<String> {
    let options = [&["review"], &strict.options(&[NEW])[..], more].concat();
    let items: Value = serde_json::from_str(&strict.member(member, &[&options[..], &["--output", "json"]].concat())?)?;
    assert_eq!((items.as_array().map(Vec::len), &items[0]["kind"]), (Some(1), &json!("upgrade")));
    let [item, digest] = ["item", "digest"].map(|field| items[0][field].as_str().unwrap());
    strict.member(member, &[&options[..], &[item, "--approve", "--digest", digest]].concat())
}

/// Upgrades a single node, and returns the old node. The last member adds `options`.
pub fn upgrade(strict: &mut StrictService<'_>, options: &[&str]) -> Result<Node> {
    let successor = start_waiting(strict, NEW)?;
    for member in (0..strict.service.consortium.members.len()).rev() {
        approve(strict, member, if member == 0 { options } else { &[] })?;
    }
    Ok(std::mem::replace(&mut strict.service.node, successor))
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn d150_three_members_upgrade_three_nodes_despite_an_election() -> Result<()> {
    isolated(async |host| {
        let mut strict = StrictService::found(&host).await?;
        strict.add_member().await?;
        strict.add_member().await?;
        let backup = add_node(&mut strict, OLD).await?;
        let _third = add_node(&mut strict, OLD).await?;
        wait_for_three_voters(&strict).await;
        strict.trust_only(&[OLD])?;
        let _outsider = start_waiting(&mut strict, UNTRUSTED)?;
        let mut nodes = (0..3).map(|_| start_waiting(&mut strict, NEW)).collect::<Result<Vec<_>>>()?;
        assert!(!strict.member(1, &["status"])?.contains("upgrade"));

        assert!(approve(&strict, 0, &[])?.contains("still waits for"));
        assert_eq!(strict.member(1, &["status"])?.matches("an upgrade of the service").count(), 1);
        assert!(strict.member(0, &["status"])?.contains("to approve the upgrade"));
        let untrusted = strict.member(1, &["review"])?;
        assert!(untrusted.contains("--image") && !untrusted.contains("to approve:"), "{untrusted}");

        // The first member has not approved this node, although the others will.
        let late = start_waiting(&mut strict, NEW)?;
        let before = strict.service.get("/node/custody").await?["head"].take();
        strict.service.node.kill()?;
        strict.service.node = backup;
        wait_for(&strict.service.node, async || {
            let listed = strict.service.get("/node/handover").await.ok()?;
            (listed["successors"].as_array()?.len() == 5).then_some(())
        })
        .await;
        assert_ne!(strict.service.get("/node/custody").await?["head"], before);
        approve(&strict, 1, &[])?;
        assert!(approve(&strict, 2, &[])?.contains("has taken over"));

        for node in &mut nodes {
            node.wait_until_responding().await?;
        }
        late.wait_for_log("has handed over")?;
        let _previous = std::mem::replace(&mut strict.service.node, nodes.pop().unwrap());
        wait_for_three_voters(&strict).await;
        strict.member(0, &["service", "backup", host.directory.join("backup").to_str().unwrap()])?;
        let policy = strict.service.get(&format!("/gov/service/join-policy?{API_VERSION}")).await?;
        assert_eq!(policy["snp"]["measurements"], json!([strict.images[NEW].measurement]));
        strict.everyone(&["service", "verify"])?;

        // A node that joined the successor restarts with its unchanged configuration.
        nodes[0].stop().await?;
        nodes[0].start().await?;
        strict.assert_keys(&[OLD, NEW], &["bound", "bound"])
    })
}
