//! Tests what cgs adds to a member's proposals.

use std::fs;

use client::{ClientError, MemberRequest};
use serde_json::json;

use super::succeed;
use crate::{
    support::{open_service, open_service_by},
    ui::{Browser, with_web_ui},
};

#[test]
#[ignore = "slow"]
fn d86_proposal_is_rejected_by_another_service() {
    let (_scratch, node, here) = open_service();
    let (_other_scratch, _other_node, there) = open_service_by(|other| {
        for file in ["member0_cert.pem", "member0_privk.pem"] {
            fs::copy(node.directory.join(file), other.directory.join(file)).unwrap();
        }
        other.start();
    });
    let submit_to_both = || {
        let request = MemberRequest::Proposal(r#"{"actions": [{"name": "trigger_ledger_chunk"}]}"#);
        let (path, body) = here.online("me", async |service| service.sign(request).await);
        here.online("me", async |service| service.connection().post(&path, body.clone()).await);
        there.online("me", async |service| Ok(service.connection().post(&path, body).await))
    };
    let refused = submit_to_both().unwrap_err();
    assert!(matches!(&refused, ClientError::Refused { code, .. } if code == "ProposalFailedToValidate"), "{refused}");
    succeed(&here, &["service backup copy", "audit report copy --service-cert node/service_cert.pem"]);
}

#[test]
fn web_ui_warns_of_a_policy_without_a_nonce() {
    let (_scratch, _node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "trial"}));
    succeed(&me, &["contract create trial --file trial.json", "contract propose trial --vote"]);
    let policy = json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)]}).to_string();
    with_web_ui(&me, &["--profile", "me"], |address| {
        let browser = Browser::open(address);
        let form = browser.get("/ui/contracts/trial/agreement");
        let preview =
            || browser.upload_with(&form, "/ui/propose/deployment", &[("of", "trial")], "policy.json", &policy);
        let page = preview();
        assert!(page.contains("does not require fresh evidence"), "{page}");
    });
}
