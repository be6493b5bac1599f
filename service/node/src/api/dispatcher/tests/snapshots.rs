//! Tests for snapshots requested by operators.

use ledger::verify::{Options, verify_directory};

use super::*;

const CREATE: &str = "/node/snapshot:create";

#[tokio::test]
async fn snapshot_requests_require_interface_that_allows_them() {
    let mut world = world().await;
    let before = world.dispatcher.context.service.last_signature();
    let mut settings = world.dispatcher.context.service.node().config.network.rpc_interfaces[0].clone();
    settings.name = "other".into();
    let open = std::mem::replace(&mut world.interface, Arc::new(HttpInterface::new(&settings)));
    let refused = world.request("POST", CREATE).await;
    assert_eq!((refused.status, refused.code()), (404, "ResourceNotFound"));
    assert_eq!(world.dispatcher.context.service.last_signature(), before);

    world.interface = open;
    let done = world.request("POST", CREATE).await;
    assert_eq!((done.status, done.header("content-length")), (204, None));
    let find = format!("/node/snapshot?since={before}");
    let written = async {
        while world.request_as_member("GET", &find, "").await.status != 308 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), written).await.unwrap();
    // The snapshot request modified no table, and the ledger must still verify.
    let options = Options { service: Some(&world.service), ..Options::default() };
    assert!(verify_directory(&world.directory.path().join("ledger"), options).unwrap().signatures > 0);
}
