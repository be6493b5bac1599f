//! Tests of the primary's replacement of stale keys.

use std::time::Duration;

use handler::Output;
use protocol::custody::{self, CustodyChain, CustodyEvent, CustodyRecord, Holder};

use super::*;
use crate::run::key_replacement;

const EVENT_KEYS: &str = "event-keys";
const FOUNDERS_KEY: &str = "the founder can read these bytes";

/// Records an epoch in which the founder needs a second share holder.
fn add_holder(tx: &mut Tx) -> handler::Result<Output> {
    let mut epoch = CustodyChain::load(tx).unwrap().current_epoch().unwrap().clone();
    epoch.threshold = 2;
    epoch.holders.push(Holder { member: "birch".into(), key: "birch's key".into(), owner: false });
    let record = CustodyRecord { event: CustodyEvent::Epoch(epoch), nonce: String::new() };
    custody::append(tx, &record).unwrap();
    Ok(Output::empty())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_primary_replaces_keys_that_became_stale_before_it_started() {
    let mut fixture = Fixture::new();
    fixture.config["command"]["start"]["strict"] = true.into();
    let node = RunningTestNode::start(&fixture).await;
    node.activate(&fixture).await;
    node.open(&fixture, None).await;
    node.write(EVENT_KEYS, FOUNDERS_KEY).await;
    let service = &node.ready.service;
    let rekeyed = service.write(add_holder).await.unwrap().tx_id;
    key_replacement::spawn(service.clone());
    let replaced = async {
        let mut commits = service.replica().watch_committed();
        let has_changed = |_: &u64| service.committed().state.changed(EVENT_KEYS) > rekeyed;
        commits.wait_for(has_changed).await.unwrap();
    };
    tokio::time::timeout(Duration::from_secs(20), replaced).await.unwrap();
    let keys = Tx::new(service.state()).get(EVENT_KEYS, b"k").unwrap();
    let (current, previous) = keys.split_at(32);
    assert_ne!(current, FOUNDERS_KEY.as_bytes());
    assert_eq!(previous, FOUNDERS_KEY.as_bytes());
    node.stop().await;
}
