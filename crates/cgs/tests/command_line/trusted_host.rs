//! Tests a trusted host from its operator's key to the audit report.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, os::unix::fs::PermissionsExt as _, process::Command};

use crypto::Certificate;
use serde_json::{Value, json};
use sidecar::{CleanRoom, Credentials, Link, Trust};

use crate::support::{Node, TestUser, open_service, shell::project};

const NO_HARDWARE: &str = "no hardware protects the data";
const PROPOSE: &str = "policy propose trial --trusted-host elm.key.pub --operator Elm-University";

#[track_caller]
fn assert_names_operator(said: &str) {
    assert!(said.contains(NO_HARDWARE) && said.contains("Elm-University"), "{said}");
}

/// Requests a secret from a new clean room with the operator key in `key_file`, and returns the value or the error.
fn request_secret(node: &Node, person: &TestUser, key_file: &str, id: &str) -> Result<String, String> {
    let certificate = fs::read_to_string(node.directory.join("service_cert.pem")).unwrap();
    let trust = Trust::Certificate(Certificate::from_pem(&certificate).unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let credentials = Credentials::trusted_host(&person.directory.join(key_file)).unwrap();
        let room = CleanRoom::new(Link::new(&node.url, trust, None).unwrap(), credentials);
        let secret = room.of_contract("trial").unwrap().secret(id).await;
        let secret = secret.map_err(|why| why.to_string())?;
        Ok(secret.value.as_text().unwrap().to_owned())
    })
}

#[test]
#[ignore = "needs Node.js"]
fn trusted_host_receives_only_allowed_secrets_and_every_view_names_its_operator() {
    let (_scratch, node, person) = open_service();
    person.write("trial.json", &json!({ "purpose": "testing" }));
    person.run_line("contract create trial --file trial.json").expect_exit(0);
    person.decide("contract propose trial");
    let key = person.run_json("room keygen elm.key")["key"].clone();
    let mode = fs::metadata(person.directory.join("elm.key")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_ne!(person.run_json("room keygen oak.key")["key"], key);
    older_constitution_must_be_replaced_first(&person);

    let proposal = person.run_json(PROPOSE)["proposal"]["proposalId"].clone();
    let proposal = proposal.as_str().unwrap();
    let shown = person.run_line(&format!("proposal show {proposal}")).expect_exit(0);
    assert_names_operator(&shown);
    assert!(shown.contains(key.as_str().unwrap()), "{shown}");
    assert_names_operator(&person.approve(proposal).expect_exit(0));
    assert_names_operator(&person.run_line("policy show trial").expect_exit(0));
    assert_names_operator(&person.run_line("contract show trial").expect_exit(0));

    let put = "secret put trial password --value hunter2";
    let id = person.run_json(put)["secretId"].clone();
    let request = |key_file: &str| request_secret(&node, &person, key_file, id.as_str().unwrap());
    assert!(request("elm.key").unwrap_err().contains("TrustedHostNotAllowed"));
    assert_names_operator(&person.run_line(&format!("{put} --allow-trusted-host")).expect_exit(0));
    assert_eq!(person.run_json("secret list trial")[0]["allowTrustedHost"], true);
    assert_eq!(request("elm.key").unwrap(), "hunter2");
    assert!(request("oak.key").unwrap_err().contains("VerifySnpAttestationFailed"));
    assert!(person.run_line(put).expect_exit(0).contains("can no longer receive"));
    assert!(request("elm.key").unwrap_err().contains("TrustedHostNotAllowed"));

    both_audits_name_the_operator(&node, &person);
    owner_learns_how_far_its_permission_reaches(&person, put);
}

fn owner_learns_how_far_its_permission_reaches(person: &TestUser, put: &str) {
    person.decide("policy replace trial --trusted-host oak.key.pub --operator Oak --from 2099-01-01");
    let said = person.run_line(&format!("{put} --allow-trusted-host")).expect_exit(0);
    assert!(said.contains(r#""Elm-University", "Oak", and any trusted host that this contract or a"#), "{said}");

    let create = "contract create trial-2 --file trial.json --replaces trial";
    person.run_line(create).expect_exit(0);
    person.decide("contract propose trial-2");
    let said = person.run_line(put).expect_exit(0);
    assert!(said.contains("trial has been replaced by trial-2"), "{said}");
}

fn older_constitution_must_be_replaced_first(person: &TestUser) {
    let entry = r#"["trusted-host", ["trusted-host-operator", "trusted-host-nonce-bound"]],"#;
    let older = sandbox::DEFAULT_CONSTITUTION.replace(entry, "");
    let adopt = |text: &str| {
        person.online("me", async |service| {
            let action = client::Action::new("set_constitution", json!({ "constitution": text }));
            let proposal = service.propose(&[action]).await?;
            service.vote(&proposal.id, &client::Ballot::Accept).await
        })
    };
    adopt(&older);
    let said = person.run_line(PROPOSE).expect_exit(4);
    assert!(said.contains("must first vote for the new constitution"), "{said}");
    adopt(sandbox::DEFAULT_CONSTITUTION);
}

fn both_audits_name_the_operator(node: &Node, person: &TestUser) {
    person.run_line("contract evidence trial --to evidence").expect_exit(0);
    let expected = json!([{ "contract": "trial", "operator": "Elm-University", "records": 1 }]);
    let checks = ["program", "proven", "fresh"].map(|fact| json!({ "number": fact, "asks": fact, "facts": [fact] }));
    person.write("own.json", &json!({ "title": "t", "source": "s", "date": "2027", "rows": checks }));
    let directory = node.directory.display();
    let report = person.run_json(&format!(
        "audit report {directory}/ledger --service-cert {directory}/service_cert.pem --evidence evidence --for own.json \
         -o report.html"
    ));
    assert_eq!(report["trustedHosts"], expected);
    let rows = report["checklists"][0]["rows"].as_array().unwrap();
    let answers: Vec<&Value> = rows.iter().map(|row| &row["answer"]).collect();
    assert_eq!(answers, ["notShown", "notShown", "shown"]);
    assert_names_operator(&fs::read_to_string(person.directory.join("report.html")).unwrap());

    let mut independent = Command::new("node");
    independent.arg(project().join("tools/audit/recompute.mjs")).arg(node.directory.join("ledger"));
    let output = independent.args(["--json", "--evidence"]).arg(person.directory.join("evidence")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["trustedHosts"], &report["evidence"]["releases"]), (&expected, &json!(1)));
}
