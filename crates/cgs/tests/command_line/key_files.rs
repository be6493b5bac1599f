//! Tests common certificate and key files: combined files, key vault exports, passphrase-protected keys and other
//! members' files.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, path::Path, process::Output};

use crate::support::{Node, TestUser, login, open_service};
use crypto::{
    KeyParts,
    issue::{Validity, carrier},
    wrap::generate_rsa_pair,
};

fn sample(name: &str) -> String {
    format!("{}/../../tests/data/key-files/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the contents of a node's ledger files as a lossy string.
fn ledger(node: &Node) -> String {
    let files = fs::read_dir(node.directory.join("ledger")).unwrap();
    files.map(|file| String::from_utf8_lossy(&fs::read(file.unwrap().path()).unwrap()).into_owned()).collect()
}

fn join(to: &Path, files: &[&Path]) {
    let texts: Vec<String> = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    fs::write(to, texts.concat()).unwrap();
}

#[test]
#[ignore = "slow"]
fn private_keys_never_leave_their_files() {
    let scratch = tempfile::tempdir().unwrap();
    let mut node = Node::prepare(scratch.path());
    let [key, certificate] = ["member0_privk.pem", "member0_cert.pem"].map(|name| node.directory.join(name));
    let plain = fs::read_to_string(&certificate).unwrap();
    let both = scratch.path().join("both.pem");
    join(&both, &[&key, &certificate]);
    fs::copy(&both, &certificate).unwrap();
    node.start();
    let founder = TestUser::new(scratch.path(), "profiles");
    founder.run_line(&login("me", &node).replace("_privk", "_cert")).expect_exit(0);
    founder.run_line("service verify").expect_exit(12);
    founder.run_line("member activate").expect_exit(0);
    founder.run_line("service open").expect_exit(0);
    assert_eq!(founder.run_json("member show")["certificate"], plain);

    let said = founder.run_line("ca-bundle set corp --file both.pem --vote").expect_exit(0);
    assert!(said.contains("private key, which will not be sent"), "{said}");
    assert_eq!(founder.run_json("ca-bundle list")["corp"], plain);
    let key = fs::read_to_string(&key).unwrap();
    founder.write("note.json", &serde_json::json!({"identifier": "member0", "tls": key}));
    let said = founder.run_line("member set-data member0 --data note.json").expect_exit(1);
    assert!(said.contains("nothing was sent") && said.contains("member_data.tls"), "{said}");
    founder.write("contract.json", &serde_json::json!({"server": {"key": key}}));
    let said = founder.run_line("contract create trial --file contract.json").expect_exit(1);
    assert!(said.contains("(PEM) in data.server.key"), "{said}");
    assert!(!ledger(&node).contains("PRIVATE KEY"));
    assert_eq!(founder.run_json("ledger verify node/ledger")["privateKeys"], serde_json::json!([]));

    // A data key may be stored as a clean room secret but not as contract text. A member's key must never be sent at
    // all.
    founder.write_data_key("data.key");
    let said = founder.run_line("contract create trial --text --file data.key").expect_exit(1);
    assert!(said.contains("a private key (age)"), "{said}");
    founder.write("contract.json", &serde_json::json!({"a": 1}));
    founder.run_line("contract create trial --file contract.json").expect_exit(0);
    founder.run_line("secret put trial data --file data.key").expect_exit(0);
    for options in ["", "--base64", "--replace"] {
        let said =
            founder.run_line(&format!("secret put trial other --file node/member0_privk.pem {options}")).expect_exit(1);
        assert!(said.contains("the private key of member member0"), "{said}");
    }
    founder.run_line("member keygen server").expect_exit(0);
    founder.run_line("secret put trial tls --file server_privk.pem").expect_exit(0);
    assert_eq!(founder.run_json("secret list trial").as_array().unwrap().len(), 2);
}

#[test]
#[ignore = "slow"]
fn key_vault_exports_work_as_member_credentials() {
    let (_scratch, node, founder) = open_service();
    fs::write(founder.directory.join("passphrase"), "correct\n").unwrap();
    let with_passphrase = |person: &TestUser, line: &str| -> Output {
        let mut command = person.command(&line.split_whitespace().collect::<Vec<_>>());
        command.env("CGS_PASSPHRASE_FILE", founder.directory.join("passphrase")).output().unwrap()
    };
    let vault = sample("rc2.pfx");
    let said = founder.run_line(&format!("member add vault --cert {vault} --vote")).expect_exit(1);
    assert!(said.contains("CGS_PASSPHRASE_FILE"), "{said}");
    let added = with_passphrase(&founder, &format!("member add vault --cert {vault} --vote"));
    assert!(added.status.success(), "{added:?}");
    let member = TestUser::new(&founder.directory, "vault");
    // Activation saves the spare key beside this file.
    fs::copy(sample("aes.key.pem"), founder.directory.join("aes.key.pem")).unwrap();
    let log_in = format!(
        "login vault --url {} --service-cert node/service_cert.pem --member-cert {} --member-key aes.key.pem",
        node.url,
        sample("member.cer")
    );
    for line in [log_in.as_str(), "member activate"] {
        if line == "member activate" {
            assert!(with_passphrase(&member, "service verify --accept virtual-platform").status.success());
        }
        let output = with_passphrase(&member, line);
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(founder.run_json("member show vault")["status"], "Active");
}

#[test]
fn keygen_on_full_disk_leaves_no_partial_file_and_can_be_retried() {
    let scratch = tempfile::tempdir().unwrap();
    let ada = TestUser::new(scratch.path(), "profiles");
    // Limit the file size so that the key fits but the certificate does not.
    let full = ada.paste("trap '' XFSZ; ulimit -f 1; cgs member keygen ada").expect_exit(1);
    assert!(full.contains("ada_cert.pem: "), "{full}");
    let key = scratch.path().join("ada_privk.pem");
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 1);
    let before = fs::read(&key).unwrap();
    ada.run_line("member keygen ada").expect_exit(0);
    assert!(fs::read(&key).unwrap() == before, "the key stays");
    client::read_identity(&scratch.path().join("ada_cert.pem"), &key).unwrap();
}

/// Extracts the `cgs login` command that an error message suggests.
fn suggested_login(said: &str) -> &str {
    said[said.find("cgs login ").unwrap()..].lines().next().unwrap()
}

#[test]
#[ignore = "slow"]
fn stale_profile_is_pointed_to_renewed_certificate() {
    let (_scratch, node, founder) = open_service();
    let agent = TestUser::new(&founder.directory, "agent");
    agent.run_line(&login("me", &node)).expect_exit(0);
    founder.run_line("member renew").expect_exit(0);
    let refused = agent.run_line("contract list").expect_exit(4);
    assert!(refused.starts_with("cgs: Your certificate was renewed"), "{refused}");
    agent.paste(suggested_login(&refused)).expect_exit(0);
    agent.run_line("contract list").expect_exit(0);

    // Limit the file size so that the new certificate fits, but a profile containing this long path does not.
    let long = format!("{0}/{0}", "x".repeat(200));
    let renewed =
        founder.paste(&format!("trap '' XFSZ; ulimit -f 2; cgs member renew --same-key --dir {long}")).expect_exit(1);
    assert!(renewed.contains("the certificate was renewed and"), "{renewed}");
    assert!(
        founder
            .run_line("contract list")
            .expect_exit(4)
            .contains("If you replaced the certificate, update this profile")
    );
    founder.paste(suggested_login(&renewed)).expect_exit(0);
    founder.run_line("contract list").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn d43_member_activates_with_spare_key_and_replaces_it_when_lost() {
    let (_scratch, node, founder) = open_service();
    founder.run_line("service verify").expect_exit(12);
    let joined = founder.run_json("member activate --spare");
    assert_eq!(joined["spareKey"], "member0_spare_privk.pem");
    let pem = fs::read_to_string(founder.directory.join("member0_spare_privk.pem")).unwrap();
    assert!(pem.contains("BEGIN PRIVATE KEY"), "no passphrase protects the everyday key");
    founder.run_line("service verify").expect_exit(12);
    assert_eq!(founder.run_json("member activate --spare").get("spareKey"), None, "one is enough");

    let refused = founder.run_line("member spare-key").expect_exit(1);
    assert!(refused.contains("you already have a spare key") && refused.contains("--lost"), "{refused}");
    let replaced = founder.run_line("member spare-key --lost").expect_exit(0);
    assert!(replaced.contains("will replace the lost one on "), "{replaced}");
    let inbox = founder.inbox();
    assert_eq!((&inbox[0]["kind"], inbox[0]["next"][0].as_str()), (&"spareKey".into(), Some("cgs member show")));
    assert!(founder.run_line("member show").expect_exit(0).contains("reported lost, and due to be replaced on "));

    // Simulate an attacker having used a stolen signing key to report the spare key as lost. Using the original spare
    // key cancels its replacement.
    founder.run_line(&login("me", &node).replace("login me", "login me --replace")).expect_exit(0);
    founder.run_line("member renew --spare-key member0_spare_privk.pem").expect_exit(0);
    assert_eq!(founder.inbox(), serde_json::json!([]));
    assert!(!founder.run_line("member show").expect_exit(0).contains("reported lost"));
}

#[test]
#[ignore = "needs openssl"]
fn unusable_and_foreign_certificates_are_refused() {
    let (_scratch, _node, founder) = open_service();
    let rsa = KeyParts::from_pem(&generate_rsa_pair().unwrap().0).unwrap().to_spki_der().unwrap();
    let rsa = carrier(&rsa, "vault", Validity { from: client::now(), days: 1 }).unwrap().to_pem();
    fs::write(founder.directory.join("rsa.pem"), &rsa).unwrap();
    let said = founder.run_line("member add vault --cert rsa.pem --vote").expect_exit(1);
    assert!(said.contains("rsa.pem") && said.contains("RSA with 2048 bits") && said.contains("P-256"), "{said}");
    let said = founder.run_line("user add rsa.pem").expect_exit(0);
    assert!(said.contains("but not with `cgs login`"), "{said}");
    // The service itself also refuses a member certificate with this RSA key, in case another client proposes it.
    let action = |cert: &str| serde_json::json!({"actions": [{"name": "set_member", "args": {"cert": cert}}]});
    founder.write("rsa.json", &action(&rsa));
    let said = founder.run_line("proposal create rsa.json").expect_exit(4);
    assert!(said.contains("actions[0].args.cert: the key is RSA with 2048 bits"), "{said}");

    founder.run_line("member keygen uni --encryption-key").expect_exit(0);
    founder.decide("member add uni --cert uni_cert.pem --encryption-key uni_enc_pubk.pem");
    let said = founder.run_line("member add bank --cert uni_cert.pem --vote").expect_exit(1);
    assert!(said.contains("belongs to uni") && said.contains("cgs member keygen bank"), "{said}");
    let uni = founder.run_json("member show uni");
    assert_eq!((&uni["recoveryRole"], uni["publicEncryptionKey"].is_string()), (&"Participant".into(), true));
    let private =
        founder.run_line("member add x --cert uni_cert.pem --encryption-key uni_enc_privk.pem").expect_exit(1);
    let command = private.split("openssl ").nth(1).unwrap().split(". ").next().unwrap().to_owned();
    let made = std::process::Command::new("sh")
        .args(["-c", &format!("openssl {command}")])
        .current_dir(&founder.directory)
        .status()
        .unwrap();
    assert!(made.success(), "{command}");
    assert_eq!(
        fs::read_to_string(founder.directory.join("uni_enc_privk.new.pem")).unwrap(),
        fs::read_to_string(founder.directory.join("uni_enc_pubk.pem")).unwrap()
    );
}
