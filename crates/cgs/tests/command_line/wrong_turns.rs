//! Tests common mistakes. Each error must give the cause and the next step, and have a specific exit code.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, process::Command};

use crate::support::{
    CGS, Node, TestUser,
    clean_room::{CleanRoom, HOST_DATA, genuine},
    login, open_service,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use crypto::{Curve, SigningKey};
use serde_json::{Value, json};

#[track_caller]
fn assert_contains_all(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part:?} is not in: {said}");
    }
}

#[test]
fn wrong_key_is_explained() {
    let (_scratch, node, founder) = open_service();
    founder.run_line("member keygen stranger").expect_exit(0);
    let stranger = TestUser::new(&founder.directory, "stranger");
    let mixed = login("me", &node).replace("node/member0_privk.pem", "stranger_privk.pem");
    assert_contains_all(
        &stranger.run_line(&mixed).expect_exit(1),
        &["stranger_privk.pem", "the key does not match", "node/member0_cert.pem"],
    );
    let unknown = login("me", &node).replace("node/member0", "stranger");
    stranger.run_line(&unknown).expect_exit(0);
    let said = stranger.run_line("contract list").expect_exit(4);
    assert_contains_all(&said, &["Could not find matching member certificate", "cgs member list", "cgs proposal list"]);
    assert_contains_all(&stranger.run_line("service refresh-shares").expect_exit(4), &["cgs member list"]);
    let public = login("me", &node).replace("member0_privk.pem", "member0_cert.pem");
    assert_contains_all(
        &stranger.run_line(&public).expect_exit(1),
        &["member0_cert.pem is not a member's private key"],
    );
}

#[test]
fn other_service_certificate_is_explained() {
    let (_scratch, node, founder) = open_service();
    let (_elsewhere, _other_node, stranger) = open_service();
    let certificate = stranger.directory.join("node/service_cert.pem");
    fs::copy(certificate, founder.directory.join("node/other_cert.pem")).unwrap();
    let other = login("other", &node).replace("service_cert.pem", "other_cert.pem");
    let said = founder.run_line(&other).expect_exit(10);
    assert_contains_all(
        &said,
        &[
            "could not be verified as the pinned service",
            "Get the current certificate from another member",
            "cgs login",
        ],
    );
    assert!(!said.contains("does not look like"), "{said}");
}

#[test]
fn member_cert_given_as_service_cert_is_explained() {
    let (_scratch, node, founder) = open_service();
    for profile in ["new", "me"] {
        let own = login(profile, &node).replace("service_cert.pem", "member0_cert.pem");
        assert_contains_all(
            &founder.run_line(&own).expect_exit(2),
            &["member0_cert.pem is your member certificate, not the service certificate"],
        );
    }
    founder.run_line("member keygen ada").expect_exit(0);
    let of_ada = login("new", &node).replace("node/service_cert.pem", "ada_cert.pem");
    assert_contains_all(
        &founder.run_line(&of_ada).expect_exit(10),
        &["ada_cert.pem does not look like a service certificate"],
    );
}

#[test]
fn guessed_commands_suggest_correct_command() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    for (typed, tip) in [
        ("init", "`cgs service create`"),
        ("--profile ada vote --accept", "`cgs review`"),
        ("consent revoke trial", "`cgs consent withdraw`"),
        ("contract approve trial", "`cgs review`"),
        ("secret get trial key", "secrets are write-only"),
    ] {
        let said = person.run_line(typed).expect_exit(2);
        assert!(said.contains(tip) && !said.contains("similar"), "{typed}: {said}");
    }
    assert_contains_all(&person.run_line("contrct list").expect_exit(2), &["similar", "'contract'"]);
}

#[test]
fn invalid_argument_values_exit_with_2() {
    let (_scratch, _node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    for line in [
        "cgs contract create 'My Study' --file trial.json --allow-unreviewed",
        "cgs --profile 'my profile' status",
        "cgs login new --url ftp://127.0.0.1 --service-cert node/service_cert.pem",
        "cgs login new --service-cert node/service_cert.pem",
        "cgs dev --secret ada/key=a --secret ada/key=b",
    ] {
        founder.paste(line).expect_exit(2);
    }
}

#[test]
fn refusal_shows_member_names() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create trial --file trial.json");
    founder.run_json("contract propose trial");
    let said = ada.run_line("proposal withdraw trial").expect_exit(4);
    let id = ada.run_json("member show")["memberId"].as_str().unwrap().to_owned();
    assert_contains_all(&said, &["member0 (", &format!("ada ({})", &id[..12])]);
    assert!(!said.contains("m["), "{said}");
}

#[test]
fn saving_the_constitution_keeps_local_edits_unless_forced() {
    let (_scratch, _node, founder) = open_service();
    let file = founder.directory.join("rules.js");
    for _ in 0..2 {
        founder.run_line("constitution show --to rules.js").expect_exit(0);
    }
    let current = fs::read_to_string(&file).unwrap();
    fs::write(&file, "// edited").unwrap();
    assert_contains_all(&founder.run_line("constitution show --to rules.js").expect_exit(1), &["--force"]);
    assert_eq!(fs::read_to_string(&file).unwrap(), "// edited");
    founder.run_line("constitution show --to rules.js --force").expect_exit(0);
    assert_eq!(fs::read_to_string(&file).unwrap(), current);
}

#[test]
fn stopped_node_is_reported_as_unreachable() {
    let (_scratch, mut node, founder) = open_service();
    node.kill();
    let said = founder.run_line("contract list").expect_exit(3);
    assert_contains_all(&said, &[&format!("{} is unreachable", node.url), "Check that the node is running"]);
}

#[test]
fn unaccepted_contract_is_explained() {
    let (_scratch, node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    assert_contains_all(&founder.run_line("policy show trial").expect_exit(0), &["trial has no attestation policy"]);
    let policy = format!("policy propose trial --host-data {HOST_DATA}");
    assert_contains_all(&founder.run_line(&policy).expect_exit(4), &["ContractNotFound", "cgs contract list"]);
    founder.run_json("contract create trial --file trial.json");
    assert_contains_all(
        &founder.run_line(&policy).expect_exit(1),
        &["trial is Draft", "First run: cgs contract propose trial"],
    );
    founder.run_json("contract propose trial");
    for command in [policy.as_str(), "ca enable trial", "option enable logging --contract trial"] {
        let said = founder.run_line(command).expect_exit(1);
        assert_contains_all(&said, &["trial is Proposed", "First run: cgs status trial"]);
    }
    assert_contains_all(
        &founder.run_line("consent withdraw trial").expect_exit(4),
        &["ContractNotAccepted", "`cgs contract show trial`"],
    );
    drop(node);
}

#[test]
fn missing_policy_and_mismatched_evidence_are_explained() {
    let (_scratch, node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create trial --file trial.json");
    founder.decide("contract propose trial");
    let explain = format!("policy explain trial --evidence {}", genuine("caci/encryption/attestation.json"));
    assert_contains_all(
        &founder.run_line(&explain).expect_exit(13),
        &["trial has no attestation policy", "next: cgs policy propose trial"],
    );
    assert_eq!(CleanRoom::connect(&node).request_status("/app/contracts/trial/secrets/x"), 400);

    let other = "7ec5120f0f497e22b18e59ed702ed82e2732562245c9a944f54cd41db4f491af";
    founder.decide(&format!("policy propose trial --host-data {other}"));
    let said = founder.run_line(&explain).expect_exit(13);
    let claim = format!("✗ x-ms-sevsnpvm-hostdata: expected \"{other}\"; found \"{HOST_DATA}\"");
    assert_contains_all(&said, &["policy: NOT met", &claim]);
}

#[test]
#[ignore = "slow"]
fn expired_token_is_explained() {
    let (_scratch, node, founder) = open_service();
    let key = SigningKey::generate(Curve::P256).unwrap();
    let issuer = "https://login.microsoftonline.com/t/v2.0";
    let spki = key.public().spki_der().to_vec();
    let [x, y] = [64, 32].map(|from| URL_SAFE_NO_PAD.encode(&spki[spki.len() - from..][..32]));
    founder.write("keys.json", &json!({"keys": [{"kid": "k", "kty": "EC", "crv": "P-256", "x": x, "y": y}]}));
    founder.decide(&format!("jwt-issuer add {issuer} --jwks keys.json --any-audience"));
    founder.decide("user invitation create analyst --user-name ana@example.com");
    let write_token = |until: i64| {
        let part = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let claims =
            json!({"iss": issuer, "exp": until, "oid": "ana", "tid": "t", "preferred_username": "ana@example.com"});
        let signed = format!("{}.{}", part(json!({"alg": "ES256", "kid": "k", "typ": "JWT"})), part(claims));
        let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).unwrap());
        fs::write(founder.directory.join("token.jwt"), format!("{signed}.{signature}\n")).unwrap();
    };
    write_token(client::now() - 60);
    let ana = TestUser::new(&founder.directory, "ana");
    let login = format!("login ana --url {} --service-cert node/service_cert.pem --token-file token.jwt", node.url);
    assert_contains_all(&ana.run_line(&login).expect_exit(0), &["the token's user"]);
    let said = ana.run_line("contract list").expect_exit(4);
    assert_contains_all(&said, &["after token's Expiration Time", "Get a new one", "token"]);
    assert!(!said.contains("activate your membership"), "{said}");

    write_token(client::now() + 3600);
    assert_contains_all(
        &ana.run_line("contract list").expect_exit(4),
        &["CallerNotAuthorized", "cgs user invitation list"],
    );
    assert_contains_all(
        &founder.run_line("user identity add --invitation analyst").expect_exit(1),
        &["cgs user invitation accept analyst"],
    );
    assert_contains_all(
        &ana.run_line("user invitation accept analyst").expect_exit(0),
        &["Accepted", "cgs user identity add --invitation analyst"],
    );
    founder.decide("user identity add --invitation analyst --name ana");
    assert_eq!(founder.run_json("user invitation show analyst")["status"], "Finalized");
    assert_contains_all(&founder.run_line("user identity list").expect_exit(0), &["ana", "TENANT"]);
    assert_contains_all(&ana.run_line("contract list").expect_exit(0), &["no contracts found"]);
    founder.decide("user identity remove ana");
    ana.run_line("contract list").expect_exit(4);
}

#[test]
#[ignore = "slow"]
fn port_in_use_is_explained() {
    let scratch = tempfile::tempdir().unwrap();
    let node = Node::prepare(scratch.path());
    let taken = std::net::TcpListener::bind(node.url.trim_start_matches("https://")).unwrap();
    let person = TestUser::new(&node.directory, "profiles");
    let said = person.run_line("node --config node.json").expect_exit(1);
    let address = taken.local_addr().unwrap().to_string();
    assert_contains_all(
        &said,
        &[&format!("cannot listen on {address}"), "If another process is using", "network.rpc_interfaces"],
    );
}

#[test]
fn full_disk_is_explained() {
    let (_scratch, node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create trial --file trial.json");
    let said = founder.run_line("contract show trial --to /dev/full").expect_exit(1);
    assert_contains_all(&said, &["/dev/full", "No space left on device", "next: free some disk space"]);
    drop(node);
}

/// Runs the node on a small, full file system. Mounting that file system requires user namespaces.
#[test]
#[ignore = "needs user namespaces"]
fn node_on_full_disk_reports_cause() {
    let unshare = |script: &str, directory: &std::path::Path| {
        let arguments = ["--user", "--map-root-user", "--mount", "sh", "-euc", script];
        Command::new("unshare").args(arguments).current_dir(directory).output()
    };
    let scratch = tempfile::tempdir().unwrap();
    let mount = "mkdir small; mount -t tmpfs -o size=1m tmpfs small";
    let mounted = unshare(mount, scratch.path()).unwrap();
    assert!(mounted.status.success(), "{mounted:?}");
    let node = Node::prepare(scratch.path());
    let script = format!(
        "mount -t tmpfs -o size=1m tmpfs small; cp -r node/. small; cd small; \
         head -c 1m /dev/zero > filler || true; exec {CGS} node --config node.json"
    );
    let output = unshare(&script, scratch.path()).unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert_contains_all(&said, &["No space left on device", "next: free some disk space"]);
    drop(node);
}
