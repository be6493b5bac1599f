//! Tests joining a service.

use std::fs;

use serde_json::{Value, json};

use super::{BIRCH_KEYS, Consortium, succeed};
use crate::support::{TestUser, write_keys};

const VERIFY: &str = "service verify --accept virtual-platform";

fn status(person: &TestUser) -> Value {
    person.run_json("status")["me"].clone()
}

#[test]
#[ignore = "slow"]
fn member_joins_only_after_a_passed_verification_and_then_deposits() {
    let consortium = Consortium::found();
    let Consortium { founder, birch, .. } = &consortium;
    consortium.invite("");
    consortium.log_in();
    birch.run_line("member activate").expect_exit(13);
    birch.run_line("service verify").expect_exit(12);
    let said = birch.run_line("member activate").expect_exit(12);
    assert!(said.contains("--accept virtual-platform"), "{said}");
    assert_eq!(status(birch)["status"], "Accepted");

    let report = birch.run_json(VERIFY);
    assert!(report["custody"].is_object() && !report["quorums"].is_null(), "{report:#}");
    let activated = birch.run_line("member activate --output json");
    assert!(activated.err.contains("copy of every data key"), "{activated:#?}");
    let activated = activated.json(0);
    assert_eq!(activated["recoveryKey"], "confirmed");
    assert!(birch.directory.join(activated["spareKey"].as_str().unwrap()).exists());
    let me = status(birch);
    assert_eq!(me["status"], "Active");

    succeed(founder, &["contract create study --file text.json --party member0 --party birch"]);
    founder.decide_with(birch, "study");
    fs::write(birch.directory.join("claims.json"), json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)]}).to_string())
        .unwrap();
    let said = birch.run_line("policy propose study --file claims.json --vote").expect_exit(0);
    assert!(said.contains("does not require fresh evidence"), "{said}");
    founder.approve("").expect_exit(0);
    succeed(birch, &["secret put study key --file text.json"]);
    let said = birch.run_line(VERIFY).expect_exit(0);
    let deposit = said.lines().find(|line| line.contains("deposits"));
    assert!(deposit.is_some() && said.contains("transferable"), "{said}");
}

#[test]
#[ignore = "slow"]
fn activation_refuses_a_recovery_key_of_somebody_else() {
    let consortium = Consortium::found();
    let birch = &consortium.birch;
    write_keys("other", &birch.directory);
    consortium.invite("--encryption-key other_enc_pubk.pem");
    consortium.log_in();
    assert!(birch.run_line(VERIFY).expect_exit(13).contains("is not your own"));
    // Without the private key, the verification cannot find the mismatch, so the activation must.
    let [own, safe] = ["birch_enc_privk.pem", "safe.pem"].map(|file| birch.directory.join(file));
    fs::rename(own, safe).unwrap();
    succeed(birch, &[VERIFY]);
    let said = birch.run_line("member activate --encryption-key safe.pem").expect_exit(13);
    assert!(said.contains("recovery key"), "{said}");
    assert_eq!(status(birch)["status"], "Accepted");
    assert!(!birch.directory.join("birch_spare_privk.pem").exists());
}

#[test]
#[ignore = "slow"]
fn missing_recovery_key_is_confirmed_by_a_later_acknowledgement() {
    let consortium = Consortium::found();
    let birch = &consortium.birch;
    fs::rename(birch.directory.join("birch_enc_privk.pem"), birch.directory.join("safe.pem")).unwrap();
    consortium.invite("");
    consortium.log_in();
    succeed(birch, &[VERIFY]);
    assert_eq!(birch.run_json("member activate")["recoveryKey"], "unconfirmed");
    succeed(birch, &[VERIFY]);
    let inbox = birch.inbox();
    assert_eq!(inbox[0]["kind"], "recoveryKey", "{inbox:#}");
    assert!(inbox[0]["next"].to_string().contains("service acknowledge"), "{inbox:#}");
    let acknowledged = birch.run_json("service acknowledge --encryption-key safe.pem");
    assert_eq!(acknowledged["recoveryKey"], "confirmed");
    assert_eq!(birch.inbox(), serde_json::json!([]));
}

#[test]
#[ignore = "slow"]
fn profile_keeps_its_invitation() {
    let consortium = Consortium::found();
    let birch = &consortium.birch;
    consortium.invite("");
    consortium.amend_constitution();
    consortium.log_in();
    birch.run_line(VERIFY).expect_exit(13);
    birch.run_line("member activate").expect_exit(13);
    assert_eq!(status(birch)["status"], "Accepted");

    let again = format!("login birch --url {}", consortium.recorder.url);
    birch.run_json(&again);
    birch.run_line(VERIFY).expect_exit(13);
}

#[test]
#[ignore = "slow"]
fn proposer_is_warned_of_a_policy_file_without_a_nonce() {
    let consortium = Consortium::found();
    let founder = &consortium.founder;
    fs::create_dir(founder.directory.join("agreed")).unwrap();
    founder.write("agreed/text.json", &json!({ "purpose": "counts" }));
    let mut claims = json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)], "x-ms-sevsnpvm-is-debuggable": [false]});
    let is_warned = |contract: &str, claims: &Value| {
        founder.write("agreed/policy.json", claims);
        let text = format!(
            "cgs: 1\ncontracts:\n  {contract}:\n    file: text.json\n    party: member0\n    policy: policy.json\n    \
             allow-unreviewed: true\n"
        );
        fs::write(founder.directory.join("agreed/consortium.yaml"), text).unwrap();
        founder.run_line("apply agreed").expect_exit(0).contains("does not require fresh evidence")
    };
    assert!(is_warned("first", &claims));
    claims["container-nonce-bound"] = json!([true]);
    assert!(!is_warned("second", &claims));
}

#[test]
#[ignore = "slow"]
fn stored_choice_of_all_shares_binds_later_activations() {
    let consortium = Consortium::found();
    let Consortium { founder, birch, .. } = &consortium;
    consortium.invite("");
    consortium.log_in();
    succeed(birch, &[VERIFY]);
    // Version 0.4 sent this acknowledgement.
    birch.online("birch", async |service| {
        let payload = json!({"stateDigest": service.update_state_digest().await?, "requireAllShares": true});
        let (path, body) = service.sign(client::MemberRequest::Acknowledgement(&payload.to_string())).await?;
        service.connection().post(&path, body).await.map(drop)
    });
    write_keys("cedar", &founder.directory);
    succeed(founder, &["member add cedar --cert cedar_cert.pem --vote"]);
    birch.approve("").expect_exit(0);
    founder.welcome("cedar");
    let service = founder.online("me", async |service| service.service_info().await);
    assert_eq!(service.configuration.recovery_threshold, 3);
}

#[test]
#[ignore = "slow"]
fn spare_key_replaces_a_lost_signing_key_although_governance_is_members_only() {
    let consortium = Consortium::found();
    consortium.join("");
    let directory = &consortium.birch.directory;
    fs::remove_file(directory.join("birch_privk.pem")).unwrap();
    let birch = TestUser::new(directory, "profiles-new-laptop");
    let url = &consortium.node.url;
    succeed(&birch, &[&format!("login birch --url {url} --service-cert node/service_cert.pem")]);
    let assert_outsider = |line: &str| assert!(birch.run_line(line).expect_exit(4).contains("SignInNeeded"));
    assert_outsider("member list");
    assert_outsider("member renew --spare-key node/member0_privk.pem");

    let replaced = birch.run_json("member spare-key --spare-key birch_spare_privk.pem");
    assert_outsider("member renew --spare-key birch_spare_privk.pem");
    let spare = replaced["spareKey"].as_str().unwrap();
    succeed(&birch, &[&format!("member renew --spare-key {spare}")]);
    let me = status(&birch);
    assert!(me["name"] == "birch" && me["status"] == "Active", "{me}");
}

#[test]
#[ignore = "slow"]
fn d92_recovery_key_serves_no_second_service() {
    let first = Consortium::found();
    first.join("");
    let birch = &first.birch;
    let (_scratch, _node, other) = crate::support::open_service_by(crate::support::Node::start);
    let home = birch.directory.display();
    other.decide(&format!("member add birch --cert {home}/birch_cert.pem"));
    succeed(&other, &[&format!("member invite birch --file {home}/second.json")]);
    succeed(birch, &[&format!("login second --invitation second.json {BIRCH_KEYS}"), VERIFY]);
    let said = birch.run_line("member activate").expect_exit(13);
    assert!(said.contains("the profile birch uses the same recovery key"), "{said}");
    succeed(birch, &["--profile birch member rehearse"]);
}
