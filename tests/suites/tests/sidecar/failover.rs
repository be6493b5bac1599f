//! Tests sidecar failover when the service's nodes change. The sidecar's settings list only the first node.

use std::time::{Duration, Instant};

use suites::{Group, KeyFolder, Node, Result, Settings, World, scratch};

use super::{CONTRACT, place::Sidecar};

/// Maximum time for the sidecar to fail over. The remaining nodes elect a primary within two seconds.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test]
async fn sidecar_fails_over_when_configured_node_dies() -> Result<()> {
    let directory = scratch("sidecar-living-nodes")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut first = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    first.start().await?;
    let World { node: first, .. } = World::from_node(first, &keys).await?;
    let mut group = Group::from_node(&directory.join("nodes"), &keys, first).await?;
    group.join().await?;
    group.join().await?;
    group.wait_until_voting().await?;
    let (_, mut first) = group.nodes.remove(0);
    let sidecar = Sidecar::start(&first, "sidecar", &CONTRACT)?;
    // The sidecar discovers the other nodes at startup.
    sidecar.wait_for_log("ready")?;
    tokio::time::sleep(Duration::from_secs(1)).await;

    first.kill()?;
    let died = Instant::now();
    let checked = sidecar.post("/consentcheck/execution")?;
    assert_eq!(checked.status, 200, "{checked:?}");
    assert!(died.elapsed() < FAILOVER_TIMEOUT, "{:?}", died.elapsed());

    // The next clean room's settings also list only the dead node. Its sidecar learns the other nodes' addresses from
    // the pinned receipt that the previous sidecar exported.
    let (code, pin) = sidecar.stop()?;
    assert_eq!(code, 0);
    let next = Sidecar::start(&first, "next", &[&CONTRACT[..], &["--pin-json", pin.trim()]].concat())?;
    assert_eq!(next.post("/consentcheck/execution")?.status, 200);
    Ok(())
}
