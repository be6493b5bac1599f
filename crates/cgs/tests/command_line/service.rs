//! Tests voting on the service's constitution, settings, certificates, ledger secrets, nodes and token issuers.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use crate::support::open_service;
use crypto::Certificate;
use serde_json::json;

#[test]
#[ignore = "slow"]
fn constitutions_are_compared_and_replaced() {
    let (scratch, _node, founder) = open_service();
    let said = founder.run_line("constitution show --to rules.js").expect_exit(0);
    assert!(said.contains("matches the"), "{said}");
    assert!(founder.run_line("constitution diff rules.js").expect_exit(0).contains("no difference"));
    let same = founder.run_line("constitution propose rules.js").expect_exit(1);
    assert!(same.contains("nothing to propose"), "{same}");
    let rules = scratch.path().join("rules.js");
    let text = fs::read_to_string(&rules).unwrap();
    fs::write(&rules, format!("{text}// Agreed in May.\n")).unwrap();
    assert_eq!(founder.run_json("constitution diff rules.js")["equal"], false);
    for broken in ["export function", "export function validate() {}"] {
        fs::write(scratch.path().join("broken.js"), broken).unwrap();
        let said = founder.run_line("constitution propose broken.js --vote").expect_exit(1);
        assert!(said.contains("is invalid"), "{said}");
    }
    let proposed = founder.run_json("constitution propose rules.js");
    assert!(proposed["diff"].as_str().unwrap().contains("+// Agreed in May."), "{proposed:#}");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap().to_owned();
    let shown = founder.run_line(&format!("proposal show {id}")).expect_exit(0);
    assert!(shown.contains("+++ the proposed constitution") && shown.contains("\n+// Agreed in May.\n"), "{shown}");
    let said = founder.approve(&id).expect_exit(0);
    assert!(said.contains("Accepted"), "{said}");
    let now = founder.run_json("constitution show");
    assert_eq!((&now["digest"], &now["shipped"]), (&proposed["digest"], &json!(false)));
    assert!(founder.run_line("service verify").expect_exit(12).contains("+// Agreed in May."));
    let said = founder.run_line("constitution diff gone.js").expect_exit(1);
    assert!(said.contains("gone.js"), "{said}");
}

#[test]
fn service_settings_are_changed_by_vote() {
    let (_scratch, _node, founder) = open_service();
    founder.decide("option enable autoapprove-deploymentspec-proposal");
    founder.decide("service set recovery-threshold 1");
    founder.decide("service set recent-proposals 200");
    founder.decide("service set script-limits --heap-bytes 104857600 --stack-bytes 1048576 --time-ms 1000");
    assert_eq!(founder.run_json("service info")["service"]["configuration"]["recentCoseProposalsWindowSize"], 200);
    let unknown = founder.run_line("option enable no-such-option").expect_exit(4);
    assert!(unknown.contains("not an allowed option"), "{unknown}");
    for wrong in [
        "service set recovery-threshold 0",
        "service set certificate-validity --days 0",
        "service set certificate-validity --from yesterday",
        "service set colour blue",
    ] {
        founder.run_line(wrong).expect_exit(2);
    }
    assert!(founder.run_line("service set --help").expect_exit(0).contains("cgs service set recovery-threshold 2"));
}

#[test]
#[ignore = "slow"]
fn d38_certificates_are_renewed_by_vote() {
    let (_scratch, _node, founder) = open_service();
    let info = founder.run_json("service info");
    assert_eq!(info["warnings"], json!([]));
    founder.decide("service set certificate-validity --days 2");
    let node = &founder.run_json("node list")[0]["certificate"].as_str().unwrap().to_owned();
    let service = Certificate::from_pem(info["service"]["certificate"].as_str().unwrap()).unwrap();
    let proposed = founder.run_json("service set node-certificate-validity --days 2");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    let foreseen = &founder.run_json(&format!("proposal show {id}"))["effect"]["writes"][0];
    assert_eq!(&foreseen["before"], node);
    let stand_in = Certificate::from_pem(foreseen["after"].as_str().unwrap()).unwrap();
    assert!(stand_in.verify_issued_by(&service).is_err(), "a certificate that was not voted on must not exist");
    assert!(founder.run_line(&format!("proposal show {id}")).expect_exit(0).contains("is a placeholder"));
    founder.approve(id).expect_exit(0);
    let made = &founder.run_json("node list")[0]["certificate"];
    let made = Certificate::from_pem(made.as_str().unwrap()).unwrap();
    made.verify_issued_by(&service).unwrap();
    assert_eq!(made.not_after() - made.not_before(), 2 * 86_400 - 1);
    let from = time::OffsetDateTime::from_unix_timestamp(client::now() - 9 * 86_400).unwrap().date();
    founder.decide(&format!("service set certificate-validity --days 10 --from {from}"));
    let warnings = founder.run_json("service info")["warnings"].to_string();
    assert!(warnings.contains("the service certificate expires in"), "{warnings}");
    assert!(founder.run_line("service info").expect_exit(0).contains("cgs service set certificate-validity"));
    assert!(founder.run_line("service verify").expect_exit(12).contains("WARNING"));
    let long = founder.run_line("service set certificate-validity --days 100000").expect_exit(4);
    assert!(long.contains("greater than maximum allowed"), "{long}");
}

/// A renewal keeps the key, so the old certificate still identifies the service.
#[test]
fn renewed_certificate_identifies_same_service() {
    let (scratch, _node, founder) = open_service();
    std::fs::copy(scratch.path().join("node/service_cert.pem"), scratch.path().join("old.pem")).unwrap();
    let proposed = founder.run_json("service set certificate-validity --days 2");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    let effect = &founder.run_json(&format!("proposal show {id}"))["effect"];
    assert!(effect["failure"].is_null() && effect["writes"][0]["table"] == "public:ccf.gov.service.info", "{effect:#}");
    founder.approve(id).expect_exit(0);
    let renewed =
        format!("login me --url {} --service-cert", founder.run_json("service info")["url"].as_str().unwrap());
    let pin = || std::fs::read(founder.profiles.join("me/pin.json")).unwrap();
    let before = pin();
    for certificate in ["node/service_cert.pem", "old.pem"] {
        founder.run_line(&format!("ledger verify node/ledger --service-cert {certificate}")).expect_exit(0);
        let report = founder.run_line(&format!("audit report node/ledger --service-cert {certificate}")).expect_exit(0);
        assert!(report.starts_with("verdict:") && report.contains("no inconsistencies found"), "{report}");
        founder.run_line(&format!("{renewed} {certificate}")).expect_exit(0);
        assert_eq!(pin(), before, "the pin is kept");
    }
}

/// Passing the wrong certificate or directory is not evidence that a ledger or receipt is invalid.
#[test]
fn wrong_audit_arguments_produce_no_verdict() {
    let (scratch, _node, founder) = open_service();
    founder.run_line("member keygen stranger").expect_exit(0);
    founder.run_line("receipt get 2.1 --file receipt.json").expect_exit(0);
    let commands = ["ledger verify node/ledger", "audit report node/ledger", "receipt verify receipt.json"];
    for command in commands {
        founder.run_line(&format!("{command} --service-cert node/service_cert.pem")).expect_exit(0);
        // With an unrelated certificate, it is impossible to tell whether the ledger or the certificate is wrong.
        let other = founder.run_line(&format!("{command} --service-cert stranger_cert.pem")).expect_exit(14);
        assert!(other.contains("stranger_cert.pem") && other.contains("Either"), "{other}");
        assert!(!other.contains("INCONSISTENC"), "{other}");
    }
    for command in &commands[..2] {
        let member = founder.run_line(&format!("{command} --service-cert node/member0_cert.pem")).expect_exit(2);
        assert!(member.contains("node/member0_cert.pem belongs to a member in this ledger"), "{member}");
    }
    let node = founder.run_line("receipt verify receipt.json --service-cert node/nodecert.pem").expect_exit(2);
    assert!(node.contains("node/nodecert.pem belongs to a node"), "{node}");

    let part = scratch.path().join("part");
    std::fs::create_dir(&part).unwrap();
    std::fs::write(part.join("ledger_5"), [0; 8]).unwrap();
    let part = founder.run_line("audit report part --service-cert node/service_cert.pem").expect_exit(2);
    assert!(part.contains("starts at transaction 5") && part.contains("cgs service backup"), "{part}");
}

#[test]
fn ledger_secret_and_shares_are_renewed_by_vote() {
    let (_scratch, _node, founder) = open_service();
    let proposed = founder.run_json("service rekey");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap().to_owned();
    let shown = founder.run_line(&format!("proposal show {id}")).expect_exit(0);
    assert!(shown.contains("a new ledger secret and new recovery shares"), "{shown}");
    let shown = founder.run_json(&format!("proposal show {id}"));
    assert!(!shown["effect"].to_string().contains("share\""), "no share is shown: {shown:#}");
    let said = founder.approve(&id).expect_exit(0);
    assert!(said.contains("Accepted"), "{said}");
    founder.decide("service refresh-shares");
}

#[test]
fn nodes_are_listed_and_their_data_is_changed() {
    let (_scratch, _node, founder) = open_service();
    let nodes = founder.run_json("node list");
    let id = nodes[0]["nodeId"].as_str().unwrap().to_owned();
    assert_eq!(
        (&nodes[0]["status"], &nodes[0]["quoteInfo"]["format"]),
        (&json!("Trusted"), &json!("Insecure_Virtual"))
    );
    assert_eq!(nodes[0]["role"], "primary");
    let itself = founder.run_line(&format!("node replace {} --with {id}", &id[..8])).expect_exit(1);
    assert!(itself.contains("cannot replace itself"), "{itself}");
    founder.write("rack.json", &json!({"rack": 7}));
    founder.decide(&format!("node set-data {} --data rack.json", &id[..8]));
    assert!(founder.run_line("node list").expect_exit(0).contains(r#"{"rack":7}"#));
    let failed = founder.run_line(&format!("node remove {id} --vote --output json")).json(1);
    assert_eq!(failed["proposal"]["proposalState"], "Failed", "the last node stays: {failed:#}");
    assert!(founder.run_line("node trust 00000000").expect_exit(1).contains("cgs node list"));
}

#[test]
#[ignore = "slow"]
fn token_issuers_and_ca_bundles_are_managed_by_vote() {
    let (_scratch, _node, founder) = open_service();
    let add = "jwt-issuer add https://127.0.0.1:1 --auto-refresh --ca-bundle example";
    let early = founder.run_line(&format!("{add} --any-audience")).expect_exit(1);
    assert!(early.contains("cgs ca-bundle set example --file PEM"), "{early}");
    founder.run_line("member keygen root").expect_exit(0);
    founder.decide("ca-bundle set example --file root_cert.pem");
    assert!(founder.run_json("ca-bundle list")["example"].as_str().unwrap().contains("BEGIN CERTIFICATE"));
    let refusal = founder.run_line(add).expect_exit(1);
    assert!(refusal.contains("Pass --audience") && refusal.contains("--any-audience"), "{refusal}");
    founder.decide(&format!("{add} --any-audience"));
    founder.decide(add);
    let issuers = founder.run_json("jwt-issuer list")["issuers"].clone();
    assert_eq!(issuers, json!({"https://127.0.0.1:1": {"autoRefresh": true, "caCertBundleName": "example"}}));
    let pem = fs::read_to_string(founder.directory.join("root_cert.pem")).unwrap();
    let x5c: String = pem.lines().filter(|line| !line.starts_with("-----")).collect();
    founder.write("keys.json", &json!({"keys": [{"kid": "k1", "kty": "EC", "x5c": [x5c]}]}));
    founder.decide("jwt-issuer add https://other.example --jwks keys.json --any-audience");
    founder.decide("jwt-issuer set-keys https://127.0.0.1:1 --jwks keys.json");
    let listed = founder.run_line("jwt-issuer list").expect_exit(0);
    assert!(listed.contains("k1") && listed.contains("with CA bundle example"), "{listed}");
    let open = founder.run_line("service verify").expect_exit(12);
    assert!(
        open.contains("tokens from https://127.0.0.1:1, https://other.example are accepted for any audience"),
        "{open}"
    );
    founder.decide("jwt-issuer set-audiences https://127.0.0.1:1 api://cgs cgs");
    let needs = founder.run_line("jwt-issuer add https://third.example --jwks keys.json --audience api://cgs --vote");
    assert!(needs.expect_exit(0).contains("tokens from https://third.example must be signed with RS256 or ES256"));
    let voted = json!({"https://127.0.0.1:1": ["api://cgs", "cgs"], "https://other.example": [], "https://third.example": ["api://cgs"]});
    assert_eq!(founder.run_json("jwt-issuer list")["audiences"], voted);
    assert!(
        founder.run_line("service verify").expect_exit(12).contains("tokens from https://other.example are accepted")
    );
    founder.decide("user identity add --issuer https://other.example --subject s1 --name ana");
    assert_eq!(founder.run_json("user identity list")[0]["data"]["tenantId"], "https://other.example");
    let warned = founder.run_line("ca-bundle remove example --vote").expect_exit(0);
    assert!(warned.contains("the keys for https://127.0.0.1:1 will no longer be refreshed"), "{warned}");
    founder.decide("jwt-issuer remove https://127.0.0.1:1");
    for (line, code, says) in [
        ("jwt-issuer remove https://127.0.0.1:1", 1, "cgs jwt-issuer list"),
        ("jwt-issuer set-audiences https://127.0.0.1:1 a", 1, "cgs jwt-issuer list"),
        ("user identity add --issuer https://127.0.0.1:1 --subject s", 1, "cgs jwt-issuer list"),
        ("jwt-issuer add http://x --auto-refresh --ca-bundle example", 1, "https://"),
        ("jwt-issuer add https://x --auto-refresh", 2, "--ca-bundle"),
        ("jwt-issuer add https://x", 2, "--jwks"),
        ("jwt-issuer add https://x --jwks root_cert.pem", 1, "is not JSON"),
        ("ca-bundle set x --file keys.json", 1, "not a certificate bundle"),
        ("ca-bundle remove x", 1, "cgs ca-bundle list"),
    ] {
        assert!(founder.run_line(line).expect_exit(code).contains(says), "{line}");
    }
}
