//! Tests that a profile refuses a node that is older than the previous release (D231).

use client::{PinPolicy, Service};
use serde_json::json;
use test_support::service::{CannedResponses, Keys, MockServer, profiles};

const VERSION: &str = "/app/version";

/// Opens a new profile twice. Returns each error code, and how often the version was requested.
async fn open_twice(version: &str, level: Option<u64>) -> (Vec<String>, usize) {
    let keys = Keys::generate();
    let body = json!({ "name": "cgs", "version": version, "formatLevel": level }).to_string();
    let server = MockServer::start(&keys, CannedResponses::from([(VERSION.to_owned(), ("200 OK", "", body))])).await;
    let directory = tempfile::tempdir().unwrap();
    let store = profiles(directory.path(), &server.url, &keys.service);
    let mut codes = Vec::new();
    for _ in 0..2 {
        if let Err(why) = Service::open(&store, "me", PinPolicy::Enforce).await {
            assert!(why.to_string().contains(&format!("runs cgs {version}, but this version needs 0.4")), "{why}");
            codes.push(why.code().unwrap().to_owned());
        }
    }
    (codes, server.take_requested_paths().iter().filter(|path| *path == VERSION).count())
}

#[tokio::test]
async fn d231_node_older_than_the_previous_release_is_refused() {
    for (version, level) in [("0.1.0", None), ("0.3.0", Some(7))] {
        assert_eq!(open_twice(version, level).await.0, ["UpgradeIncomplete"; 2], "{version}");
    }
}

#[tokio::test]
async fn d231_version_is_requested_only_until_every_node_is_known_to_be_supported() {
    for (version, level, requests) in [("0.4.0", 8, 1), ("0.10.0", 9, 1), ("1.0.0", 9, 1), ("0.5.0", 1, 2)] {
        assert_eq!(open_twice(version, Some(level)).await, (Vec::new(), requests), "{version}");
    }
}
