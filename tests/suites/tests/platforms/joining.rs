//! A node that joins a service, whose report binds the service's nonce as well as the node's key.

use std::time::{Duration, Instant};

use base64::prelude::*;
use suites::{Node, Result, Settings, trust_node_action};

use super::host::{Service, isolated};

const JOIN_TIMEOUT: Duration = Duration::from_secs(120);

async fn wait_for<T>(node: &Node, find: impl AsyncFn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = find().await {
            return found;
        }
        assert!(started.elapsed() < JOIN_TIMEOUT, "{}", node.log_tail());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn member_accepts_the_evidence_of_a_node_that_joined() -> Result<()> {
    isolated(async |host| {
        let mut service = Service::found(&host, "google").await?;
        let settings = Settings {
            join: Some(service.node.url().replace("https://", "")),
            ..Settings::on_free_port()?
        };
        let mut second = Node::prepare(&host.directory.join("second"), service.keys.path(), settings)?;
        std::fs::copy(service.node.service_certificate(), second.service_certificate())?;
        second.set_launcher(host.launcher("google"));
        second.spawn()?;

        let api = service.node.api(None)?;
        let pending = wait_for(&second, async || {
            let nodes = api.get("/node/network/nodes?status=Pending").await.ok()?.json().ok()?;
            nodes["nodes"][0]["node_id"].as_str().map(str::to_owned)
        });
        service
            .consortium
            .pass(&api, &[trust_node_action(&pending.await)])
            .await?;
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
        assert_eq!(
            service.protection(&["--expect-measurement", &measurement])?,
            "memory-encrypted"
        );
        Ok(())
    })
}
