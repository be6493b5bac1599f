//! Tests that a restarted service releases nothing to clean rooms until its members confirm that no transactions are
//! missing (D31).

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::{Duration, Instant},
};

use crate::{
    support::{
        Node, TestUser,
        clean_room::{CleanRoom, HOST_DATA},
        copy, login, open_service, write_keys,
    },
    ui::Browser,
};
use serde_json::json;
use tempfile::TempDir;

/// Much longer than a member agent needs to react, and much shorter than the interval between its periodic checks.
const AGENT_TIMEOUT: Duration = Duration::from_secs(25);

/// Starts a service whose two members, `me` and `ada`, must confirm its restarts.
fn witnessed_service() -> (TempDir, Node, TestUser, TestUser) {
    let (scratch, node, me) = open_service();
    let ada = me.with_member("ada");
    (scratch, node, me, ada)
}

/// Returns the names of the members that the service is waiting for. Unlike a command, this confirms nothing.
fn awaited(person: &TestUser) -> Vec<String> {
    let profile = client::Profiles::in_directory(person.profiles.clone()).current().unwrap().unwrap();
    let (status, members) =
        person.online(&profile, async |service| Ok((service.resume_status().await?, service.members().await?)));
    let names = client::Names::new(&members);
    let mut awaited: Vec<String> = status.unwrap().waits_for().map(|id| names.of(id).to_owned()).collect();
    awaited.sort_unstable();
    awaited
}

/// Logs the founder in on a second machine.
fn second_profile(me: &TestUser, node: &Node) -> TestUser {
    let laptop = TestUser::new(&me.directory, "laptop");
    assert!(laptop.run_line(&login("me", node)).expect_exit(0).contains("run `cgs status` there now"));
    laptop
}

fn restore(node: &mut Node, backup: &Path) {
    node.kill();
    for name in ["ledger", "ledger.state"] {
        fs::remove_dir_all(node.directory.join(name)).unwrap();
        copy(&backup.join(name), &node.directory.join(name));
    }
    node.start();
}

/// A `cgs agent serve` process, which is killed on drop.
struct Agent {
    child: Child,
    log: PathBuf,
}

impl Agent {
    fn start(person: &TestUser, profile: &str) -> Self {
        let log = person.profiles.join("agent.log");
        let mut command = person.command(&["agent", "serve", "--address", "127.0.0.1:0", "--profile", profile]);
        let child = command.stdout(Stdio::null()).stderr(File::create(&log).unwrap()).spawn().unwrap();
        Self { child, log }
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn wait_for_log(&self, text: &str) {
        let started = Instant::now();
        while !self.log().contains(text) {
            assert!(started.elapsed() < AGENT_TIMEOUT, "{text}: {}", self.log());
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn d31_restart_blocks_key_release_until_all_members_confirm() {
    let (_scratch, mut node, me, ada) = witnessed_service();
    me.write("trial.json", &json!({"purpose": "trial"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.decide_with(&ada, "trial");
    me.run_line(&format!("policy propose trial --host-data {HOST_DATA} --vote")).expect_exit(0);
    ada.run_line("proposal show").expect_exit(0);
    ada.approve("").expect_exit(0);
    let stored = me.run_json("secret put trial key --value very-secret");
    let secret = format!("/app/contracts/trial/secrets/{}", stored["secretId"].as_str().unwrap());
    assert_eq!(CleanRoom::connect(&node).request_status(&secret), 200);
    let nothing = me.run_line("member confirm-restart").expect_exit(0);
    assert!(nothing.contains("no restart for you to confirm"), "{nothing}");

    // A second profile keeps the founder's commands from confirming the restart.
    second_profile(&me, &node);
    let agent = Agent::start(&ada, "ada");
    agent.wait_for_log("the agent is at");
    node.kill();
    node.start();
    assert_eq!(CleanRoom::connect(&node).request_status(&secret), 503);
    agent.wait_for_log("confirmed the service restart");
    assert_eq!(awaited(&me), ["member0"]);
    assert_eq!(CleanRoom::connect(&node).request_status(&secret), 503);
    let refused = me.run_line("secret put trial other --value x").expect_exit(6);
    assert!(refused.contains("ServiceResuming") && refused.contains("cgs member confirm-restart"), "{refused}");
    let status = me.run_line("status").expect_exit(0);
    assert!(status.contains("waiting for member0 (1 of 2 has confirmed)"), "{status}");
    assert!(me.run_line("service info").expect_exit(0).contains("waiting for member0"));
    // Without a terminal, the review signs nothing, and lists no item that a script could approve.
    let review = me.run_line("review").expect_exit(0);
    assert!(review.contains("to confirm the restart: ") && !review.contains("nothing waits"), "{review}");
    assert_eq!(me.run_json("review"), json!([]));
    let inbox = me.inbox();
    assert_eq!((&inbox[0]["kind"], &inbox[0]["id"]), (&json!("resume"), &json!("1")));

    let confirmed = me.paste(inbox[0]["next"][0].as_str().unwrap()).expect_exit(0);
    assert!(confirmed.contains(", the last transaction that you saw"), "{confirmed}");
    assert!(confirmed.contains("no more confirmations are needed"), "{confirmed}");
    assert_eq!(CleanRoom::connect(&node).request_status(&secret), 200);
    me.run_line("secret put trial other --value x").expect_exit(0);
    assert_eq!(me.inbox(), json!([]));
    let again = me.run_json("member confirm-restart");
    assert_eq!((&again["hasSigned"], &again["awaited"]), (&json!(false), &json!([])), "{again:#}");
    drop(agent);
    withdrawals_outlast_a_restart(&mut node, &me, &ada, &secret);
}

/// Withdraws while the service is down, and while its restart is unconfirmed (D124).
fn withdrawals_outlast_a_restart(node: &mut Node, me: &TestUser, ada: &TestUser, secret: &str) {
    with_browser(ada, |browser| {
        let page = browser.get("/ui/contracts/trial");
        node.kill();
        let response = browser.post(&page, "/ui/contracts/trial/consent", "to=off");
        assert!(response.contains("Your withdrawal is pending"), "{response}");
    });
    assert!(me.run_line("secret delete trial other").expect_exit(3).contains("nothing was removed"));
    me.run_line("secret delete trial other --yes").expect_exit(3);
    let status = me.run_line("status").expect_exit(3);
    assert!(status.contains("secret other from trial is pending"), "{status}");
    node.start();
    me.run_line("consent withdraw misspelt").expect_exit(6);
    let confirmed = me.run_line("member confirm-restart").expect_exit(0);
    assert!(confirmed.contains("misspelt was refused"), "{confirmed}");
    assert_eq!(confirmed.matches("was refused").count(), 1, "{confirmed}");
    me.run_line("consent withdraw trial").expect_exit(6);
    let checklist = me.run_line("status trial").expect_exit(0);
    assert!(checklist.contains("has restarted, and is waiting for"), "{checklist}");
    assert_eq!(me.run_json("status")["pendingWithdrawals"].as_array().unwrap().len(), 3);
    ada.run_line("status").expect_exit(0);
    let consent = ada.online("ada", async |service| service.contract_consent("trial").await);
    assert_eq!(consent.disabled_by.len(), 2);
    assert_ne!(CleanRoom::connect(node).request_status(secret), 200);
    assert_eq!(ada.run_json("secret list trial").as_array().unwrap().len(), 1);

    for member in [me, ada] {
        member.run_line("consent give trial").expect_exit(0);
        assert_eq!(member.run_json("status")["pendingWithdrawals"], json!([]));
    }
    assert_eq!(CleanRoom::connect(node).request_status(secret), 200);
    // A script that retries the failed deletion sees it succeed once.
    me.run_line("secret delete trial other").expect_exit(0);
    me.run_line("secret delete trial other").expect_exit(4);
}

/// Adds a third member, with the votes of the first two.
pub(crate) fn add_third_member(name: &str, me: &TestUser, ada: &TestUser) -> TestUser {
    write_keys(name, &me.directory);
    me.run_line(&format!("member add {name} --cert {name}_cert.pem --vote")).expect_exit(0);
    agree(&[ada]);
    me.welcome(name)
}

/// Has each of `others` review and accept the only open proposal.
fn agree(others: &[&TestUser]) {
    for other in others {
        other.run_line("proposal show").expect_exit(0);
        other.approve("").expect_exit(0);
    }
}

#[test]
#[ignore = "slow"]
fn d43_lost_key_does_not_block_other_members_contracts_after_restart() {
    let (_scratch, mut node, me, ada) = witnessed_service();
    let lost = add_third_member("birch", &me, &ada);
    me.write("trial.json", &json!({"purpose": "trial"}));
    for (contract, parties, others) in
        [("pair", "--party member0 --party ada", &[&ada][..]), ("all", "", &[&ada, &lost])]
    {
        me.run_line(&format!("contract create {contract} --file trial.json {parties}")).expect_exit(0);
        me.run_line(&format!("contract propose {contract} --vote")).expect_exit(0);
        agree(others);
        me.run_line(&format!("policy propose {contract} --host-data {HOST_DATA} --vote")).expect_exit(0);
        agree(others);
    }
    let secret = |contract: &str| {
        let stored = me.run_json(&format!("secret put {contract} key --value very-secret"));
        format!("/app/contracts/{contract}/secrets/{}", stored["secretId"].as_str().unwrap())
    };
    let secrets = ["pair", "all"].map(secret);
    let released = |node: &Node| secrets.each_ref().map(|secret| CleanRoom::connect(node).request_status(secret));
    assert_eq!(released(&node), [200, 200]);

    node.kill();
    node.start();
    for member in [&me, &ada] {
        member.run_line("member confirm-restart").expect_exit(0);
    }
    assert_eq!((released(&node), awaited(&me)), ([200, 503], Vec::new()));
    me.run_line("member remove birch --vote").expect_exit(0);
    let status = me.run_line("status").expect_exit(0);
    assert!(status.contains("withholding the data and contracts of birch"), "not all others have agreed: {status}");
    agree(&[&ada]);
    assert_eq!((released(&node), awaited(&me)), ([200, 503], Vec::new()));
    let status = me.run_line("status").expect_exit(0);
    assert!(status.contains("withholding data that belongs to birch (pending removal)"), "{status}");

    // The member whose key was thought to be lost still has it, and confirms the restart. That signature also cancels
    // the member's pending removal.
    lost.run_line("member confirm-restart").expect_exit(0);
    assert_eq!(released(&node), [200, 200]);
    let members = me.run_json("member list");
    assert!(members.as_array().unwrap().iter().all(|member| member.get("removal").is_none()), "{members:#}");
}

#[test]
#[ignore = "slow"]
fn d31_member_refuses_to_confirm_restart_from_older_disk() {
    let (scratch, mut node, me, ada) = witnessed_service();
    node.kill();
    let yesterday = scratch.path().join("yesterday");
    copy(&node.directory, &yesterday);
    node.start();
    // Advance only `me`'s pinned receipt past the saved copy of the disk, so that only this member can detect the
    // rollback.
    me.run_line("contract list").expect_exit(0);
    restore(&mut node, &yesterday);

    let refused = me.run_line("member confirm-restart").expect_exit(11);
    assert!(refused.contains("rolled back or forked"), "{refused}");
    let agent = Agent::start(&me, "me");
    agent.wait_for_log("rolled back or forked");
    ada.run_line("member confirm-restart").expect_exit(0);
    assert_eq!(awaited(&ada), ["member0"]);
    assert_eq!(agent.log().matches("confirmed the service restart").count(), 0, "{}", agent.log());

    // A new profile has no pinned receipt, so confirming the restart needs the user's explicit consent.
    let fresh = TestUser::new(scratch.path(), "profiles-fresh");
    fresh.run_line(&login("me", &node)).expect_exit(0);
    let nothing_seen = fresh.run_line("member confirm-restart").expect_exit(1);
    assert!(nothing_seen.contains("no record of the service before the restart"), "{nothing_seen}");
    fresh.run_line("member confirm-restart --accept-rollback").expect_exit(0);
    assert!(awaited(&ada).is_empty());
}

#[test]
#[ignore = "slow"]
fn d57_rollback_at_restart_blocks_release_until_consents_confirmed() {
    let (scratch, mut node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "trial"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.run_line("contract propose trial").expect_exit(0);
    me.approve("trial").expect_exit(0);
    me.run_line(&format!("policy propose trial --host-data {HOST_DATA} --vote")).expect_exit(0);
    let stored = me.run_json("secret put trial key --value very-secret");
    let secret = format!("/app/contracts/trial/secrets/{}", stored["secretId"].as_str().unwrap());
    node.kill();
    let yesterday = scratch.path().join("yesterday");
    copy(&node.directory, &yesterday);
    node.start();
    me.run_line("member confirm-restart").expect_exit(0);
    me.run_line("consent withdraw trial").expect_exit(0);
    restore(&mut node, &yesterday);

    me.run_line("member confirm-restart").expect_exit(11);
    me.run_line("member confirm-restart --accept-rollback").expect_exit(0);
    assert!(awaited(&me).is_empty());
    Agent::start(&me, "me").wait_for_log("signed the service state");
    assert_eq!(CleanRoom::connect(&node).request_status(&secret), 503);
    with_browser(&me, |browser| {
        assert!(browser.get("/ui").contains("/ui/rollback"));
        let page = browser.get("/ui/rollback");
        assert!(page.contains("Consent to the contract") && page.contains("Stored secret"), "{page}");
        let confirm = |fields: &str| browser.post(&page, "/ui/rollback/confirmation", fields);
        assert!(confirm(&format!("to=on&seen={}", "ab".repeat(32))).starts_with("HTTP/1.1 409"));
        assert!(confirm(&format!("to=off&seen={}", seen(&page))).starts_with("HTTP/1.1 4"));
        assert_eq!(CleanRoom::connect(&node).request_status(&secret), 503);
        assert!(confirm(&format!("to=on&seen={}", seen(&page))).starts_with("HTTP/1.1 303"));
    });
    assert_eq!(CleanRoom::connect(&node).request_status(&secret), 200);
}

#[test]
fn d88_profile_holds_data_although_another_profile_confirmed() {
    let (scratch, mut node, me) = open_service();
    let outdated = TestUser::new(&me.directory, "outdated");
    copy(&me.profiles, &outdated.profiles);
    node.kill();
    let yesterday = scratch.path().join("yesterday");
    copy(&node.directory, &yesterday);
    node.start();
    me.run_line("member confirm-restart").expect_exit(0);
    restore(&mut node, &yesterday);
    outdated.run_line("member confirm-restart").expect_exit(0);

    let is_held = || outdated.online("me", async |service| service.awaits_consent_review().await);
    me.run_line("status").expect_exit(11);
    assert!(!is_held());
    me.run_line("status --accept-rollback").expect_exit(0);
    assert!(is_held());
    me.run_line("member review").expect_exit(0);
    me.run_line("member confirm").expect_exit(0);
    assert!(!is_held());
}

#[test]
fn d88_second_restart_does_not_let_a_new_profile_vouch_for_the_first() {
    let (_scratch, mut node, me) = open_service();
    let laptop = TestUser::new(&me.directory, "laptop");
    let profile = client::Profiles::in_directory(me.profiles.clone()).load("me").unwrap();
    client::Profiles::in_directory(laptop.profiles.clone()).save("me", &profile).unwrap();
    node.kill();
    node.start();
    laptop.online("me", async |service| {
        // A session without the member's key must not pin the unchecked ledger either.
        let profiles = client::Profiles::in_directory(laptop.profiles.clone());
        let anonymous = client::Service::open_without_identity(&profiles, "me", client::PinPolicy::Enforce).await?;
        anonymous.members().await?;
        anonymous.keep_pin().await?;
        service.members().await
    });
    node.kill();
    node.start();
    laptop.run_line("member confirm-restart").expect_exit(0);

    let is_held = || me.online("me", async |service| service.awaits_consent_review().await);
    assert!(is_held());
    laptop.run_line("member review").expect_exit(0);
    laptop.run_line("member confirm").expect_exit(0);
    assert!(!is_held());
}

#[test]
#[ignore = "slow"]
fn d31_web_ui_signs_the_restart_it_displayed() {
    let (_scratch, mut node, me, _ada) = witnessed_service();
    node.kill();
    node.start();
    me.run_line("consent withdraw misspelt").expect_exit(6);
    with_browser(&me, |browser| {
        let inbox = browser.get("/ui");
        assert!(inbox.contains("The service has restarted") && inbox.contains("/ui/restart"), "{inbox}");
        let page = browser.get("/ui/restart");
        assert!(
            page.contains("contains everything that you have seen")
                && page.contains("confirms that nothing is missing"),
            "{page}"
        );
        assert!(page.contains("consent to misspelt was refused"), "{page}");
        let other = browser.post(&page, "/ui/restart", &format!("seen={}", "ab".repeat(32)));
        assert!(other.starts_with("HTTP/1.1 409"), "{other}");
        assert_eq!(awaited(&me), ["ada", "member0"], "neither another form nor the agent of the page has signed");
        let seen = seen(&page);
        assert!(browser.post(&page, "/ui/restart", &format!("seen={seen}")).starts_with("HTTP/1.1 303"));
        let page = browser.get("/ui/restart");
        assert!(
            page.contains("The service is waiting for the other members") && !page.contains("name=\"seen\""),
            "{page}"
        );
        assert_eq!(awaited(&me), ["ada"]);
    });
}

#[test]
fn d216_any_command_confirms_a_restart_that_lost_nothing() {
    let (_scratch, mut node, me, ada) = witnessed_service();
    me.write("trial.json", &json!({"purpose": "trial"}));
    for contract in ["first", "second"] {
        node.kill();
        node.start();
        assert_eq!(awaited(&me), ["ada", "member0"]);
        assert!(ada.run_line("contract list").expect_exit(0).contains("confirmed the service's restart"));
        me.run_line(&format!("contract create {contract} --file trial.json")).expect_exit(0);
        assert!(awaited(&me).is_empty());
        assert!(!ada.run_line("contract list").expect_exit(0).contains("restart"));
    }
}

#[test]
#[ignore = "slow"]
fn d216_profile_does_not_confirm_the_loss_of_another_profiles_withdrawal() {
    let (scratch, mut node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "trial"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.decide("contract propose trial");
    let laptop = second_profile(&me, &node);
    laptop.run_line("contract list").expect_exit(0);
    node.kill();
    let yesterday = scratch.path().join("yesterday");
    copy(&node.directory, &yesterday);
    node.start();
    laptop.run_line("member confirm-restart").expect_exit(0);
    laptop.run_line("consent withdraw trial").expect_exit(0);
    restore(&mut node, &yesterday);

    assert!(me.run_line("status").expect_exit(0).contains("as your only one"));
    Agent::start(&me, "me").wait_for_log("as your only one");
    with_browser(&me, |browser| assert!(browser.get("/ui/restart").contains("as your only one")));
    assert_eq!(awaited(&me), ["member0"]);

    me.run_line("member confirm-restart --only-profile").expect_exit(0);
    node.kill();
    node.start();
    me.run_line("status").expect_exit(0);
    assert!(awaited(&me).is_empty());
}

#[test]
#[ignore = "slow"]
fn d216_withdrawals_confirm_a_restart_but_check_a_deletion_first() {
    let (_scratch, mut node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "trial"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.decide("contract propose trial");
    me.run_line("secret put trial password --value x").expect_exit(0);
    for (line, succeeds, secrets) in [
        ("data remove trial password --yes", false, 1),
        ("secret delete trial password", true, 0),
        ("consent withdraw trial", true, 0),
    ] {
        node.kill();
        node.start();
        let output = me.run_line(line);
        assert_eq!(output.code == 0, succeeds, "{output:#?}");
        assert_eq!(me.run_json("secret list trial").as_array().unwrap().len(), secrets, "{line}");
    }
}

#[test]
fn d216_restored_profile_does_not_confirm_automatically() {
    let (_scratch, mut node, me) = open_service();
    me.run_line("contract list").expect_exit(0);
    let restored = TestUser::new(&me.directory, "restored");
    copy(&me.profiles, &restored.profiles);
    node.kill();
    node.start();
    assert!(restored.run_line("status").expect_exit(0).contains("was restored or copied"));
    assert_eq!(awaited(&restored), ["member0"]);
    restored.run_line("member confirm-restart").expect_exit(0);
    assert!(awaited(&restored).is_empty());

    let moved = TestUser::new(&me.directory, "moved");
    copy(&restored.profiles, &moved.profiles);
    moved.run_line("member confirm-restart --only-profile").expect_exit(0);
    node.kill();
    node.start();
    assert!(moved.run_line("contract list").expect_exit(0).contains("confirmed the service's restart"));
}

#[test]
#[ignore = "slow"]
fn d216_web_ui_confirms_a_restart_that_lost_nothing() {
    let (_scratch, mut node, me) = open_service();
    with_browser(&me, |_| {
        node.kill();
        node.start();
        let started = Instant::now();
        while !awaited(&me).is_empty() {
            assert!(started.elapsed() < AGENT_TIMEOUT);
            std::thread::sleep(Duration::from_millis(200));
        }
    });
}

/// Runs `cgs ui` for `person` for the duration of `visit`.
fn with_browser(person: &TestUser, visit: impl FnOnce(&Browser)) {
    let mut serving = person.command(&["ui", "--no-browser"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(serving.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address = lines.find(|line| line.contains("/ui/open?key=")).unwrap().trim().to_owned();
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| visit(&Browser::open(&address))));
    serving.kill().unwrap();
    serving.wait().unwrap();
    outcome.unwrap();
}

/// Extracts the `seen` digest from the form on an HTML page.
fn seen(page: &str) -> &str {
    let rest = page.split("name=\"seen\" value=\"").nth(1).unwrap();
    rest.split('"').next().unwrap()
}
