//! Tests how an operator and the members recover a service that has lost its machine.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic is the failure report of a test"
)]

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use crate::support::{CGS, Node, TestUser, copy, free_port, open_service};
use serde_json::json;

pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts the node of a recovered service, which simulates a new machine.
fn start_recovery_node(directory: &Path, address: &str) -> Node {
    fs::File::create(directory.join("node.log")).unwrap();
    let mut node = Node::in_directory(directory.to_path_buf(), address);
    node.spawn();
    node.wait_until_listening();
    node
}

pub(crate) fn add_second_node(scratch: &Path, first: &Node, me: &TestUser) -> Node {
    let mut second = Node::join(scratch, "second", first);
    admit(&mut second, me);
    second
}

/// Votes to trust a pending node, and waits until it has joined.
pub(crate) fn admit(node: &mut Node, me: &TestUser) {
    let begun = Instant::now();
    while me.run_line("node trust --vote").code != 0 {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "{}", node.log());
        std::thread::sleep(Duration::from_millis(50));
    }
    node.wait_until_open();
}

/// Simulates the loss of a node's machine by deleting its data and configuration. The member's keys are kept.
pub(crate) fn lose_machine(node: &mut Node) {
    node.kill();
    for part in ["ledger", "ledger.state", "snapshots"] {
        let _ = fs::remove_dir_all(node.directory.join(part));
    }
    fs::remove_file(node.directory.join("node.json")).unwrap();
}

/// Prepares a recovery node from the ledger backup `copy`, and returns the node's address.
fn prepare(scratch: &Path, me: &TestUser, copy: &str) -> String {
    let address = format!("127.0.0.1:{}", free_port());
    let prepared = me.run_line(&format!("service recover new --from {copy} --address {address}")).expect_exit(0);
    assert!(prepared.contains("cd new && cgs node --config node.json"), "{prepared}");
    let ledger = scratch.join("new/ledger").metadata().unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&ledger) & 0o777, 0o700);
    let file = scratch.join("new/node.json");
    let mut configuration: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    configuration["admin"]["bind_address"] = "127.0.0.1:0".into();
    fs::write(&file, configuration.to_string()).unwrap();
    address
}

/// Prepares and starts a recovery node from the ledger backup `copy`.
pub(crate) fn recover(scratch: &Path, me: &TestUser, copy: &str) -> Node {
    let address = prepare(scratch, me, copy);
    start_recovery_node(&scratch.join("new"), &address)
}

#[test]
#[ignore = "slow"]
fn service_is_recovered_from_backup_with_two_commands() {
    let (scratch, mut node, me) = open_service();
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    let last = me.run_json("service backup copy")["verified"].as_str().unwrap().to_owned();
    lose_machine(&mut node);
    let later = me.run_line("contract list").expect_exit(3);
    assert!(later.contains("is unreachable"), "{later}");

    let successor = recover(scratch.path(), &me, "copy");
    let waits = me.run_line(&format!("service recover --url {} --no-wait", successor.url)).expect_exit(6);
    assert!(waits.contains("recovery shares submitted") && waits.contains("cgs member recover"), "{waits}");
    let early = me.run_line("contract list").expect_exit(6);
    assert!(early.contains("member recover"), "the next step is named: {early}");
    let given = me.run_line("member recover").expect_exit(0);
    assert!(given.contains("submitted your recovery share") && given.contains("the service is open"), "{given}");
    assert!(given.contains(&last), "{given}");
    let open = me.run_line("service recover").expect_exit(0);
    assert!(open.contains("the service is open"), "{open}");

    let contract = me.run_json("contract show trial");
    assert_eq!(contract["data"]["text"], "§ 1");
    me.run_line("contract create second --file trial.json").expect_exit(0);
    let again = me.run_line("member recover").expect_exit(0);
    assert!(again.contains("the service is open"), "{again}");
    let verified = me.run_line("ledger verify new/ledger --service-cert new/service_cert.pem").expect_exit(0);
    assert!(verified.contains("recovered as:"), "{verified}");
    let grown = me.run_json("service backup copy");
    assert!(grown["files"].as_array().unwrap().len() > 1, "the copy goes on: {grown:#}");
    me.run_line("ledger verify copy --service-cert new/service_cert.pem").expect_exit(0);
}

/// Starts a node that is expected to refuse to run, and returns its error output.
pub(crate) fn expect_startup_failure(directory: &Path) -> String {
    let mut command = Command::new(CGS);
    command.args(["node", "--config", "node.json", "--stop-with-parent"]).current_dir(directory);
    let ended = command.stdin(Stdio::null()).output().unwrap();
    let log = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert_eq!(ended.status.code(), Some(1), "{log}");
    log
}

/// Members accept a rollback one after another during a recovery, and only the last of them sees the service open. The
/// profiles of the earlier members must still switch to the recovered service.
#[test]
#[ignore = "slow"]
fn profile_that_accepted_rollback_early_follows_service() {
    let (scratch, mut node, me) = open_service();
    me.run_line("service backup copy").expect_exit(0);
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create late --file trial.json").expect_exit(0);
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    me.run_line(&format!("--accept-rollback service recover --url {} --no-wait", successor.url)).expect_exit(6);
    me.run_line("contract list").expect_exit(6);
    me.run_line("--accept-rollback member recover --no-wait").expect_exit(0);
    let begun = Instant::now();
    loop {
        let listed = me.run_line("contract list");
        if listed.code == 0 {
            break;
        }
        assert!(listed.code == 6 && begun.elapsed() < WAIT_TIMEOUT, "{listed:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn recover_rejects_mismatched_service_certificate() {
    let (scratch, _node, me) = open_service();
    me.run_line("service backup copy").expect_exit(0);
    let refused = me.run_line("service recover new --from copy --service-cert node/nodecert.pem").expect_exit(2);
    assert!(refused.contains("belongs to a node"), "{refused}");
    assert!(!scratch.path().join("new").exists());
}

#[test]
fn recovery_refuses_to_start_while_service_is_running() {
    let (scratch, mut node, me) = open_service();
    me.run_line("service backup copy").expect_exit(0);
    prepare(scratch.path(), &me, "copy");
    let new = scratch.path().join("new");
    let why = expect_startup_failure(&new);
    assert!(
        why.contains(&format!("still running at {}", node.url.trim_start_matches("https://")))
            && why.contains("cgs node init"),
        "{why}"
    );
    assert!(!new.join("ledger.state").exists());
    lose_machine(&mut node);
}

/// A recovery node is started while the original service is down, and the original then comes back. Members must refuse
/// to open the recovered copy, because there would then be two services.
#[test]
#[ignore = "slow"]
fn member_refuses_to_open_duplicate_service() {
    let (scratch, mut node, me) = open_service();
    me.run_line("service backup copy").expect_exit(0);
    node.kill();
    let copy = recover(scratch.path(), &me, "copy");
    node.start();
    let profile = || {
        let files = ["profile.json", "pin.json", "service.json"];
        files.map(|file| fs::read_to_string(me.profiles.join("me").join(file)).unwrap())
    };
    let before = profile();
    for command in ["member recover", "service recover", "--accept-rollback member recover", "login me"] {
        let refused = me.run_line(&format!("{command} --url {}", copy.url)).expect_exit(13);
        assert!(refused.contains(&format!("still running at {}", node.url)), "{refused}");
        assert_eq!(profile(), before, "{command}");
    }
    // Even a new profile that trusts the recovered copy's certificate must refuse to open the copy, because the user's
    // other profile still identifies the original service.
    let by_hand = format!(
        "login copy --url {} --service-cert new/service_cert.pem --member-cert node/member0_cert.pem --member-key \
         node/member0_privk.pem",
        copy.url
    );
    me.run_line(&by_hand).expect_exit(0);
    for command in ["member recover", "service open"] {
        let refused = me.run_line(command).expect_exit(13);
        assert!(refused.contains(&format!("still running at {}", node.url)), "{refused}");
    }
    let proposals = me.run_json("proposal list");
    assert_eq!(proposals.as_array().unwrap().len(), 1, "only the one that opened the earlier service: {proposals:#}");

    me.run_line("profile use me").expect_exit(0);
    node.kill();
    me.run_line(&format!("member recover --url {}", copy.url)).expect_exit(0);
    me.run_line("contract list").expect_exit(0);
}

/// A join request leaves a sealed key on the disk of the node that received it. That file must not prevent a recovery
/// in the same directory after the sealing key is lost.
#[test]
#[ignore = "slow"]
fn node_with_pending_join_request_is_recovered_in_place() {
    let (scratch, mut node, me) = open_service();
    let mut second = Node::join(scratch.path(), "second", &node);
    let state = node.directory.join("ledger.state");
    let begun = Instant::now();
    while !state.join("encryption_key.sealed").exists() {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "{}", second.log());
        std::thread::sleep(Duration::from_millis(20));
    }
    second.kill();
    node.kill();
    fs::remove_file(state.join("sealing.key")).unwrap();
    me.run_line("service recover node").expect_exit(0);
    let address = node.url.trim_start_matches("https://");
    let recovered = start_recovery_node(&node.directory, address);
    me.run_line("member recover").expect_exit(0);
    drop(recovered);
    let _again = start_recovery_node(&node.directory, address);
    me.run_line("contract list").expect_exit(0);
}

#[test]
fn recovery_of_sealed_keys_without_device_needs_new_directory() {
    let (scratch, mut node, me) = open_service();
    node.kill();
    let state = node.directory.join("ledger.state");
    fs::rename(state.join("sealing.key"), state.join("sealing_key.sealed")).unwrap();
    for line in ["service recover node", "service recover new --from node"] {
        let output = me.run_line(line).expect_exit(0);
        assert!(output.contains("`modprobe sev-guest`"), "{output}");
    }
    let why = expect_startup_failure(&node.directory);
    assert!(why.contains("/dev/sev-guest does not exist"), "{why}");

    me.run_line("node init remote --founder ada --published-address cgs.example:8080").expect_exit(0);
    let why = expect_startup_failure(&scratch.path().join("remote"));
    assert!(why.contains("attestation.require_tee"), "{why}");
}

/// After a recovery, the node's configuration still requests one. The node must not recover again automatically, even
/// when its machine loses its keys a second time.
#[test]
#[ignore = "slow"]
fn reboot_does_not_repeat_recovery() {
    let (scratch, mut node, me) = open_service();
    me.run_line("service backup copy").expect_exit(0);
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    me.run_line(&format!("member recover --url {}", successor.url)).expect_exit(0);
    let address = successor.url.trim_start_matches("https://").to_owned();
    drop(successor);
    let new = scratch.path().join("new");
    let successor = start_recovery_node(&new, &address);
    me.run_line("contract list").expect_exit(0);
    drop(successor);

    fs::remove_file(new.join("ledger.state/sealing.key")).unwrap();
    let why = expect_startup_failure(&new);
    assert!(why.contains("is not repeated on restart") && why.contains("`cgs service recover ."), "{why}");
    me.run_line("service recover new").expect_exit(0);
    let _again = start_recovery_node(&new, &address);
    me.run_line("member recover").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn node_without_keys_is_advised_to_join_running_service() {
    let (scratch, node, me) = open_service();
    let mut second = add_second_node(scratch.path(), &node, &me);
    second.kill();
    fs::remove_file(second.directory.join("ledger.state/sealing.key")).unwrap();
    let why = expect_startup_failure(&second.directory);
    let address = node.url.trim_start_matches("https://");
    assert!(why.contains(&format!("still running at {address}")) && why.contains("cgs node init"), "{why}");
}

/// The service loses its only voting node. The remaining node has the whole ledger but cannot continue alone, so its
/// files are the source for a recovery.
#[test]
#[ignore = "slow"]
fn service_is_recovered_from_surviving_node() {
    let (scratch, mut node, me) = open_service();
    let mut second = add_second_node(scratch.path(), &node, &me);
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    lose_machine(&mut node);

    let early = me.run_line("service recover new --from second").expect_exit(1);
    assert!(early.contains("Stop that node first"), "{early}");
    second.kill();
    let found = me.paste("cd second && cgs node check node.json").expect_exit(0);
    assert!(found.contains("rejoin the other nodes"), "{found}");
    let in_place = me.run_line("service recover second").expect_exit(1);
    assert!(in_place.contains("`cgs service recover NEW_DIRECTORY --from second`"), "{in_place}");
    let new = prepare(scratch.path(), &me, "second");
    let successor = start_recovery_node(&scratch.path().join("new"), &new);
    me.run_line(&format!("member recover --url {}", successor.url)).expect_exit(0);
    assert_eq!(me.run_json("contract show trial")["data"]["text"], "§ 1");
}

#[test]
#[ignore = "slow"]
fn member_refuses_recovery_from_outdated_backup() {
    let (scratch, mut node, me) = open_service();
    me.run_line("service backup copy").expect_exit(0);
    me.write("trial.json", &json!({"text": "§ 1"}));
    let missing = me.run_json("contract create trial --file trial.json")["version"].as_str().unwrap().to_owned();
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    for command in ["service recover --no-wait", "member recover --no-wait"] {
        let refused = me.run_line(&format!("{command} --url {}", successor.url)).expect_exit(11);
        let seqno = |id: &str| id.split_once('.').unwrap().1.parse::<u64>().unwrap();
        let named = refused.split_whitespace().any(|word| {
            let word = word.trim_matches(|c: char| !c.is_ascii_digit());
            word.contains('.') && word.split('.').count() == 2 && seqno(word) >= seqno(&missing)
        });
        assert!(named, "the missing transaction: {refused}");
    }
    let state = me.run_line(&format!("service recover --url {} --no-wait --accept-rollback", successor.url));
    assert!(state.expect_exit(6).contains("recovery shares"), "with the explicit consent");
    let pinned = me.run_line("member recover --no-wait").expect_exit(1);
    assert!(pinned.contains("accept-rollback"), "the loss is accepted once more before the share is given: {pinned}");
    me.run_line("member recover --accept-rollback").expect_exit(0);
    me.run_line("contract list").expect_exit(0);
    me.run_line("service backup copy").expect_exit(0);
}

/// Three members have seen a consent withdrawal that a recovery from an older backup loses. One member proposes opening
/// the recovered service, one votes and one is absent. Each must confirm its consents in a step of its own, after
/// accepting the rollback.
#[test]
#[ignore = "slow"]
fn d57_members_confirm_consents_separately_after_rollback() {
    let (scratch, mut node, me) = open_service();
    let ada = me.with_member("ada");
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.decide_with(&ada, "trial");
    let bob = crate::resume::add_third_member("bob", &me, &ada);
    ada.run_line("secret put trial key --value very-secret").expect_exit(0);
    me.run_line("service backup copy").expect_exit(0);
    ada.run_line("consent withdraw trial").expect_exit(0);
    for member in [&me, &bob] {
        member.run_line("consent show trial").expect_exit(0);
    }
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    let accept = format!("--url {} --accept-rollback", successor.url);
    let proposed = ada.run_line(&format!("service recover --no-wait {accept}")).expect_exit(6);
    assert!(proposed.contains("none of your data will be released"), "{proposed}");
    me.run_line(&format!("member recover {accept}")).expect_exit(0);
    let (_, hint) = proposed.split_once("pass the flag again: ").unwrap();
    ada.paste(hint.lines().next().unwrap()).expect_exit(0);
    me.run_line("contract list").expect_exit(0);
    // Accept the rollback in one command, then run a command that would normally confirm the recovery. The member's
    // data must stay withheld.
    bob.run_line(&format!("login bob {accept}")).expect_exit(0);
    bob.run_line("member recover").expect_exit(0);
    ada.run_line("service verify --accept virtual-platform").expect_exit(0);
    let activated = ada.run_line("member activate").expect_exit(0);
    assert!(activated.contains("still being withheld"), "{activated}");

    let contract = json!({"contract": "trial", "kind": "contract", "name": "trial"});
    let secret = json!({"contract": "trial", "kind": "secret", "name": "key"});
    assert!(ada.run_line("member confirm").expect_exit(1).contains("cgs member review"));
    assert_eq!(ada.run_json("member review")["permissions"], json!([contract, secret]));
    let withdrawn = ada.run_line("consent withdraw trial").expect_exit(0);
    assert!(withdrawn.contains("you have withdrawn your consent"), "{withdrawn}");
    ada.run_line("secret delete trial key").expect_exit(0);
    ada.run_line("secret put trial other --value x").expect_exit(0);
    assert!(ada.run_line("member confirm").expect_exit(13).contains("secret other"));
    ada.run_line("secret delete trial other").expect_exit(0);
    assert_eq!(ada.run_json("member confirm"), json!({"hasSigned": true, "permissions": []}));
    for member in [&me, &bob] {
        assert_eq!(me.run_json("consent show trial")["reason"]["code"], "RecoveryNotConfirmed");
        let inbox = member.inbox();
        let item = inbox.as_array().unwrap().iter().find(|item| item["kind"] == "rollback");
        let review = member.paste(item.unwrap()["next"][0].as_str().unwrap()).expect_exit(0);
        assert!(review.contains("consent withdraw trial"), "{review}");
        assert_eq!(member.run_json("member confirm")["permissions"], json!([contract]));
    }
    assert_eq!(me.run_json("consent show trial")["reason"]["code"], "ContractDisabled");
}

#[test]
#[ignore = "slow"]
fn d124_recovery_withholds_data_until_a_pending_withdrawal_arrives() {
    let (scratch, mut node, me) = open_service();
    me.write("trial.json", &json!({"text": "§ 1"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.run_line("contract propose trial --vote").expect_exit(0);
    me.run_line("service backup copy").expect_exit(0);
    lose_machine(&mut node);
    me.run_line("consent withdraw trial").expect_exit(3);
    let successor = recover(scratch.path(), &me, "copy");
    let recovered = me.run_line(&format!("member recover --url {}", successor.url)).expect_exit(0);
    assert!(recovered.contains("still being withheld"), "{recovered}");
    assert_eq!(me.run_json("member review")["permissions"], json!([]));
    me.run_line("member confirm").expect_exit(0);
    assert_eq!(me.run_json("consent show trial")["reason"]["code"], "ContractDisabled");
}

#[test]
#[ignore = "slow"]
fn d88_new_profile_cannot_confirm_a_recovery_without_review() {
    let (scratch, mut node, me) = open_service();
    let ada = me.with_member("ada");
    crate::resume::add_third_member("bob", &me, &ada);
    me.run_line("service backup copy").expect_exit(0);
    lose_machine(&mut node);
    let successor = recover(scratch.path(), &me, "copy");
    let url = &successor.url;
    me.run_line(&format!("service recover --no-wait --url {url}")).expect_exit(6);
    ada.run_line(&format!("member recover --url {url}")).expect_exit(0);
    me.run_line(&format!("member recover --url {url} --accept virtual-platform")).expect_exit(0);
    me.run_line("contract list").expect_exit(0);
    let certificate = me.online("me", async |service| Ok(service.connection().service().to_pem()));
    fs::write(me.directory.join("recovered.pem"), certificate).unwrap();

    // Ada's vote has confirmed the recovery, whereas Bob was absent.
    for (name, holds) in [("ada", false), ("bob", true)] {
        let laptop = TestUser::new(&me.directory, &format!("laptop-{name}"));
        let keys = format!("--member-cert {name}_cert.pem --member-key {name}_privk.pem");
        let login = format!("login {name} --url {url} --service-cert recovered.pem {keys}");
        laptop.run_line(&login).expect_exit(0);
        let is_held = laptop.online(name, async |service| {
            service.acknowledge(&service.update_state_digest().await?).await?;
            service.awaits_consent_review().await
        });
        assert_eq!(is_held, holds, "{name}");
    }
    // The audit replays the proposal to reopen, which is bound to the new service key (D86).
    me.run_line("service backup after").expect_exit(0);
    me.run_line("audit report after --service-cert recovered.pem").expect_exit(0);
}

/// The host recovers the service a second time, from a backup that lacks the absent member's rollback statement.
#[test]
#[ignore = "needs curl"]
fn d57_host_cannot_erase_accepted_rollback() {
    let (scratch, mut node, me) = open_service();
    let ada = me.with_member("ada");
    let bob = crate::resume::add_third_member("bob", &me, &ada);
    store_under_foreign_ids(&bob, "bob", &node.url);
    me.run_line("service backup copy").expect_exit(0);
    bob.write("lost.json", &json!({"text": "§ 1"}));
    bob.run_line("contract create lost --file lost.json").expect_exit(0);
    lose_machine(&mut node);
    let reopen = |copy: &str| {
        let successor = recover(scratch.path(), &me, copy);
        let url = &successor.url;
        ada.run_line(&format!("service recover --no-wait --url {url}")).expect_exit(6);
        for member in [&me, &ada] {
            member.run_line(&format!("member recover --url {url}")).expect_exit(0);
        }
        me.run_line("contract list").expect_exit(0);
        (format!("member recover --url {url}"), successor)
    };
    let (follow, first) = reopen("copy");
    me.run_line("service backup before").expect_exit(0);
    let accepted = bob.run_line(&format!("{follow} --accept-rollback")).expect_exit(0);
    assert!(accepted.contains("none of your data will be released"), "{accepted}");
    drop(first);
    fs::remove_dir_all(scratch.path().join("new")).unwrap();

    let (follow, _second) = reopen("before");
    bob.run_line(&follow).expect_exit(11);
    bob.run_line(&format!("{follow} --accept-rollback")).expect_exit(0);
    assert_eq!(bob.run_json("member review")["awaitsConfirmation"], true);

    // A second profile of the same member withdraws all its consents and confirms the rollback, so that the service
    // stops withholding the member's data. The first profile must not mistake that for the host erasing the member's
    // rollback report.
    let other = TestUser::new(scratch.path(), "profiles-other");
    copy(&scratch.path().join("profiles-bob"), &scratch.path().join("profiles-other"));
    let review = other.run_line("member review").expect_exit(0);
    let removals: Vec<&str> = review.lines().filter_map(|line| line.strip_prefix("  to remove it: ")).collect();
    assert_eq!(removals.len(), 2, "{review}");
    for removal in removals {
        other.paste(removal).expect_exit(0);
    }
    assert_eq!(other.run_json("member confirm"), json!({"hasSigned": true, "permissions": []}));
    assert_eq!(bob.run_json("member review")["awaitsConfirmation"], false);
}

/// Stores a contract draft, a secret and an approved document under IDs that only other clients can create.
fn store_under_foreign_ids(member: &TestUser, name: &str, url: &str) {
    let send = |method: &str, path: &str, body: &serde_json::Value| {
        let options = format!("--silent --fail --insecure --cert {name}_cert.pem --key {name}_privk.pem -X {method}");
        let body = format!("-H 'content-type: application/json' --data '{body}'");
        member.paste(&format!("curl {options} {body} '{url}/app/{path}'")).expect_exit(0)
    };
    let certificate = fs::read_to_string(member.directory.join(format!("{name}_cert.pem"))).unwrap();
    let id = crypto::Certificate::from_pem(&certificate).unwrap().id();
    let approvers = json!([{"approverId": id, "approverIdType": "member"}]);
    send("PUT", "contracts/.hid", &json!({"data": 1}));
    send("PUT", "contracts/-no%20draft/secrets/k=1", &json!({"value": "x"}));
    send("PUT", "userdocuments/d=1", &json!({"contractId": ".hid", "data": 1}));
    let draft = send("POST", "contracts/.hid/userdocuments/d=1", &json!({}));
    let args = json!({"documentId": "d=1", "document": serde_json::from_str::<serde_json::Value>(&draft).unwrap()});
    let proposal = json!({"name": "set_user_document", "approvers": approvers, "args": args});
    send("PUT", "users/proposals/p1", &proposal);
    send("POST", "users/proposals/p1/ballots/submit", &json!({"ballot": "accepted"}));
}

#[test]
fn recovery_mistakes_suggest_correct_step() {
    let (scratch, _node, me) = open_service();
    let nothing = me.run_line("service recover new").expect_exit(1);
    assert!(nothing.contains("--from"), "{nothing}");
    let open = me.run_line("service recover").expect_exit(0);
    assert!(open.contains("the service is open"), "{open}");
    let open = me.run_line("member recover").expect_exit(0);
    assert!(open.contains("the service is open"), "{open}");
    me.run_line("service backup copy").expect_exit(0);
    me.run_line("member keygen other").expect_exit(0);
    let other = me.run_line("service recover new --from copy --service-cert other_cert.pem").expect_exit(14);
    assert!(other.contains("identity at the last signature"), "{other}");
    assert!(!scratch.path().join("new").exists());
    let empty = me.run_line("service recover new --from keys").expect_exit(1);
    assert!(empty.contains("keys"), "{empty}");
}
