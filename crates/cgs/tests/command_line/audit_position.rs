//! Tests that an audit report starts with a contract's present position, and that the independent audit agrees.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, process::Command, thread, time::Duration};

use protocol::terms::Moment;
use serde_json::{Value, json};

use crate::support::{TestUser, open_service, shell::project};

/// Returns the parts of each position that both audits report.
fn comparable(report: &Value) -> Vec<Value> {
    let position = |position: &Value| {
        let blockers = position["blockers"].as_array().unwrap().iter();
        let blockers: Vec<Value> =
            blockers.map(|blocker| json!([blocker["cause"], blocker["id"], blocker["transaction"]])).collect();
        json!([position["contract"], position["state"], position["replacedBy"], position["validUntil"], blockers])
    };
    report["positions"].as_array().unwrap().iter().map(position).collect()
}

/// Runs both audits on one copy of the ledger, checks that they agree, and returns each contract's state.
#[track_caller]
fn agreed_states(member: &TestUser) -> Vec<String> {
    member.run_line("service backup copy").expect_exit(0);
    let own = member.run_json("audit report copy");
    let mut independent = Command::new("node");
    independent.arg(project().join("tools/audit/recompute.mjs")).arg(member.directory.join("copy/ledger"));
    let output = independent.arg("--json").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let positions = comparable(&own);
    assert_eq!(positions, comparable(&serde_json::from_slice(&output.stdout).unwrap()));
    let state = |position: &Value| format!("{} {}", position[0].as_str().unwrap(), position[1].as_str().unwrap());
    positions.iter().map(state).collect()
}

#[test]
#[ignore = "needs Node.js"]
fn report_follows_a_replacement_and_its_withdrawal() {
    let (_scratch, _node, founder) = open_service();
    let birch = founder.with_member("birch");
    founder.write("c.json", &json!({"purpose": "study"}));
    founder.run_json("contract create study --file c.json");
    founder.decide_with(&birch, "study");
    assert_eq!(agreed_states(&founder), ["study inForce"]);
    founder.run_json("contract create study-2 --file c.json --replaces study");
    founder.decide_with(&birch, "study-2");
    assert_eq!(agreed_states(&founder), ["study replaced", "study-2 inForce"]);
    birch.run_line("consent withdraw study-2").expect_exit(0);
    assert_eq!(agreed_states(&founder), ["study replaced", "study-2 suspended"]);

    let audit = "audit report copy --contract study";
    let printed = founder.run_line(&format!("{audit} -o report.html -o report.json"));
    assert!(printed.out.starts_with("position:"), "{printed:?}");
    let read = |name: &str| fs::read_to_string(founder.directory.join(name)).unwrap();
    let short = read("report.html");
    for text in [&printed.expect_exit(0), &short] {
        for part in
            ["“study” was replaced by “study-2” on ", "“study-2” is suspended. “birch” (", "withdrew its consent on "]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("remains in force"), "{text}");
    }
    let report: Value = serde_json::from_str(&read("report.json")).unwrap();
    let approvals = report["approvals"].as_array().unwrap().iter();
    let approvals: Vec<Value> = approvals
        .map(|row| json!([row["contract"], row["kind"], row["approvedBy"].as_array().unwrap().len()]))
        .collect();
    assert_eq!(approvals, [json!(["study", "contract", 2]), json!(["study-2", "contract", 2])]);

    founder.run_line(&format!("{audit} --full -o full.html")).expect_exit(0);
    let full = read("full.html");
    assert!(short.contains(report["custody"]["constitutions"][0]["digest"].as_str().unwrap()));
    for part in ["function checkReplaceable(", "<th>Merkle root</th>"] {
        assert!(full.contains(part) && !short.contains(part), "{part}");
    }
}

/// The service writes nothing when a contract expires, so the audits must use their own clocks.
#[test]
#[ignore = "needs Node.js"]
fn contract_expires_on_an_idle_service() {
    let (_scratch, _node, founder) = open_service();
    founder.write("c.json", &json!({"purpose": "study"}));
    let end = Moment(client::now() + 15);
    founder.write("terms.json", &json!({"validUntil": end}));
    founder.run_json("contract create brief --file c.json --terms terms.json");
    founder.decide("contract propose brief");
    while client::now() < end.0 {
        thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(agreed_states(&founder), ["brief expired"]);
    let printed = founder.run_line("audit report copy --contract brief").expect_exit(0);
    assert!(printed.contains("“brief” expired on "), "{printed}");
}
