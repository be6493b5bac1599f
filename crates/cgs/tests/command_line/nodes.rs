//! Tests changes to a service's set of nodes.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
    thread::{scope, sleep},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::support::{CGS, Node, TestUser, open_service};

#[test]
#[ignore = "slow"]
fn replacing_only_node_loses_no_data() {
    let (scratch, mut node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "a trial"}));
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    let old = founder.run_json("node list")[0]["nodeId"].as_str().unwrap().to_owned();
    let _second = Node::join(scratch.path(), "second", &node);
    let replaced = founder.run_json(&format!("node replace {}", &old[..8]));
    assert_eq!(replaced["replaced"], old.as_str());
    assert_eq!(node.exit_code(), Some(0), "{}", node.log());
    let nodes = founder.run_json("node list");
    assert_eq!((nodes.as_array().unwrap().len(), &nodes[0]["role"]), (1, &json!("primary")), "{nodes:#}");
    assert_eq!(nodes[0]["nodeId"], replaced["by"]);
    assert_eq!(founder.run_json("contract show trial")["data"]["purpose"], "a trial");
    founder.run_line("contract create second --file trial.json").expect_exit(0);
}

#[test]
#[ignore = "needs curl"]
fn restarted_node_of_a_cluster_serves_an_added_name() {
    let (scratch, first, me) = open_service();
    let mut second = Node::join(scratch.path(), "second", &first);
    second.wait_for_log("waits until");
    me.run_line("node trust --vote").expect_exit(0);
    second.kill();
    second.configure(|config| {
        config["node_certificate"]["subject_alt_names"] = json!(["iPAddress:127.0.0.1", "dNSName:all.example"]);
    });
    second.start();
    let request = format!(
        "curl --silent --fail --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors --cacert '{}' \
         --connect-to ::{} https://all.example/node/network",
        first.directory.join("service_cert.pem").display(),
        second.url.trim_start_matches("https://"),
    );
    me.paste(&request).expect_exit(0);
}

/// Without `--with`, `cgs node replace` waits for a node to join, even if the intended node is already trusted.
fn assert_replace_suggests_with(me: &TestUser, old: &str) {
    let mut command = me.command(&["node", "replace", old]);
    let mut waiting = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(waiting.stderr.take().unwrap()).lines().map_while(Result::ok);
    let message = lines.find(|line| line.starts_with("waiting"));
    waiting.kill().unwrap();
    waiting.wait().unwrap();
    assert!(message.as_ref().is_some_and(|line| line.contains("--with")), "{message:?}");
}

/// The primary is removed while the only backup is offline. Neither the command nor the primary may finish before the
/// backup returns, even after SIGTERM. The primary cannot hand over without the backup, and only the primary can tell
/// the backup whether it has missed any transactions.
#[test]
#[ignore = "slow"]
fn backup_offline_during_primary_removal_takes_over_on_return() {
    let (scratch, mut first, me) = open_service();
    // Restart the node, because that is the only way to learn its process ID.
    first.kill();
    let pid = Pid::from_raw(first.spawn_from(CGS.as_ref()).cast_signed()).unwrap();
    first.wait_until_open();
    let mut second = Node::join(scratch.path(), "second", &first);
    second.wait_for_log("waits until");
    me.run_line("node trust --vote").expect_exit(0);
    let role = |wanted: &str| {
        let nodes = me.run_json("node list");
        let found = nodes.as_array().unwrap().iter().find(|node| node["role"] == wanted);
        found.cloned().unwrap_or_default()
    };
    assert_eq!(role("learner")["status"], "Trusted", "the node has joined when the command returns");
    let old = role("primary")["nodeId"].as_str().unwrap().to_owned();
    assert_replace_suggests_with(&me, &old);
    second.kill();
    scope(|threads| {
        let removing = threads.spawn(|| me.run_line(&format!("node remove {old} --vote")));
        while !removing.is_finished() && role("primary")["status"] != "Retired" {
            sleep(Duration::from_millis(100));
        }
        kill_process(pid, Signal::TERM).unwrap();
        first.wait_for_log("completing the handover");
        assert!(!removing.is_finished(), "the command waits for the handover");
        second.start();
        removing.join().unwrap().expect_exit(0);
    });
    assert_eq!(first.exit_code(), Some(0), "{}", first.log());
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    assert!(!second.log().contains("resuming the service"), "{}", second.log());
}
