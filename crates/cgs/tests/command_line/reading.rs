//! Tests that a review shows the text that an approval signs.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use crate::support::{TestUser, open_service};
use serde_json::json;

const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

fn proposed(founder: &TestUser, line: &str) -> String {
    founder.run_json(line)["proposal"]["proposalId"].as_str().unwrap().to_owned()
}

/// Adds a second member, has both members accept a contract, and writes the files to propose. Returns the second
/// member.
fn prepare(founder: &TestUser) -> TestUser {
    let ada = founder.with_member("ada");
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    founder.run_json("contract propose trial --vote");
    ada.approve("trial").expect_exit(0);
    founder.write("template.json", &json!({"resources": ["clean room"]}));
    let admitted = json!({
        "host_data": hex::encode(crypto::sha256(b"package policy")), "security_policy": "package policy",
    });
    founder.write("host.json", &json!({"actions": [{"name": "add_snp_host_data", "args": admitted}]}));
    founder.run_line("constitution show --to rules.js").expect_exit(0);
    let rules = founder.directory.join("rules.js");
    fs::write(&rules, fs::read_to_string(&rules).unwrap() + "// Agreed in May.\n").unwrap();
    ada
}

#[test]
#[ignore = "slow"]
fn every_text_kind_is_shown_and_approved_only_by_its_digest() {
    let (_scratch, _node, founder) = open_service();
    let ada = prepare(&founder);
    for (line, shown) in [
        ("deployment spec propose trial --file template.json", "clean room"),
        ("deployment info propose trial --file template.json", "clean room"),
        (&format!("policy propose trial --host-data {HOST_DATA}"), HOST_DATA),
        ("proposal create host.json", "package policy"),
        ("constitution propose rules.js", "\n+// Agreed in May.\n"),
    ] {
        let id = proposed(&founder, line);
        ada.run_line(&format!("review {id} --approve")).expect_exit(2);
        ada.run_line(&format!("review {id} --approve --digest {HOST_DATA}")).expect_exit(5);
        let signed = ada.approve(&id).expect_exit(0);
        assert!(signed.contains(shown) && signed.contains("is Open"), "{line}: {signed}");
        assert!(founder.approve(&id).expect_exit(0).contains("is Accepted"), "{line}");
    }
}

#[test]
#[ignore = "slow"]
fn rejection_needs_no_digest() {
    let (_scratch, _node, founder) = open_service();
    let ada = prepare(&founder);
    let id = proposed(&founder, "deployment spec propose trial --file template.json --vote");
    assert!(ada.run_line(&format!("review {id} --reject")).expect_exit(0).contains("is Rejected"));
}
