//! Tests the commands that help users orient themselves: status, inbox, profiles and shell completion.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    net::TcpListener,
    time::{Duration, Instant},
};

use crate::support::{Node, TestUser, free_port, login, open_service};
use serde_json::{Value, json};

/// Returns the shell completions for the last of `words`.
fn completions_for(person: &TestUser, words: &[&str]) -> Vec<String> {
    let lines = person.cgs(&[&["complete", "--"], words].concat()).expect_exit(0);
    lines.lines().filter_map(|line| line.split('\t').next()).map(str::to_owned).collect()
}

/// Reconfigures the node to listen on a different free port, keeping the names in its certificate.
fn move_to_another_port(node: &mut Node) {
    let port = free_port();
    let file = node.directory.join("node.json");
    let mut configuration: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let interface = &mut configuration["network"]["rpc_interfaces"]["primary_rpc_interface"];
    for name in ["bind_address", "published_address"] {
        interface[name] = format!("127.0.0.1:{port}").into();
    }
    fs::write(&file, configuration.to_string()).unwrap();
    node.url = format!("https://127.0.0.1:{port}");
}

#[test]
#[ignore = "slow"]
fn inbox_leads_from_open_proposal_to_vote() {
    let (_scratch, node, founder) = open_service();
    let ada = founder.with_member("ada");
    for (line, words) in [("status", "nothing recent"), ("status --verbose", "empty")] {
        let status = ada.run_line(line).expect_exit(0);
        assert!(status.lines().any(|row| row.starts_with("inbox:") && row.ends_with(words)), "{status}");
    }
    founder.write("trial.json", &json!({"purpose": "trial"}));
    let created = founder.run_line("contract create trial --file trial.json");
    assert!(created.err.contains(&format!("acting as member0 on {} (profile me)", node.url)), "{created:?}");
    assert!(founder.run_line("contract create other --file trial.json --output json").err.is_empty());
    let proposed = founder.run_json("contract propose trial --vote");
    assert!(founder.run_line("contract list").err.is_empty(), "nothing was changed");

    let status = ada.run_line("status").expect_exit(0);
    for part in
        [node.url.as_str(), "Open, 2 members", "ada, Active, votes", "1 item", "set_contract trial, from member0"]
    {
        assert!(status.contains(part), "{part}: {status}");
    }
    let status = ada.run_json("status");
    assert_eq!((&status["me"]["name"], &status["service"]["activeMembers"]), (&json!("ada"), &json!(2)));
    let item = &status["inbox"][0];
    assert_eq!((&item["kind"], &item["id"]), (&json!("proposal"), &proposed["proposal"]["proposalId"]));
    let next = item["next"].as_array().unwrap().iter();
    let shown: String = next.map(|next| ada.paste(next.as_str().unwrap()).expect_exit(0)).collect();
    ada.cgs(&test_support::review::approval(&shown)).expect_exit(0);
    assert_eq!(ada.inbox(), json!([]));
    assert!(founder.run_line("contract list").expect_exit(0).contains("Accepted"));
}

#[test]
#[ignore = "slow"]
fn lists_show_latest_change_first_with_author() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("text.json", &json!({"purpose": "trial"}));
    founder.run_line("contract create a-first --file text.json").expect_exit(0);
    ada.run_line("contract create b-second --file text.json").expect_exit(0);
    let order = |list: &Value| -> Vec<String> {
        list.as_array().unwrap().iter().map(|row| row["id"].as_str().unwrap().to_owned()).collect()
    };
    let listed = founder.run_json("contract list");
    assert_eq!(order(&listed), ["b-second", "a-first"]);
    let time = listed[0]["changedAt"].as_str().unwrap();
    assert!(time.starts_with("20") && time.ends_with('Z'), "{listed:#}");
    assert_eq!(listed[0]["changedBy"], ada.run_json("member show")["memberId"]);
    let text = founder.run_line("contract list").expect_exit(0);
    let row = text.lines().find(|line| line.starts_with("b-second")).unwrap();
    assert!(row.ends_with("ada") && row.contains(&time[..10]), "{text}");

    let update = format!(
        "contract update a-first --file text.json --version {}",
        founder.run_json("contract show a-first")["version"].as_str().unwrap()
    );
    founder.run_line(&update).expect_exit(0);
    assert_eq!(order(&founder.run_json("contract list")), ["a-first", "b-second"]);
    founder.run_line("contract propose a-first --vote").expect_exit(0);
    let proposals = founder.run_json("proposal list");
    assert!(proposals.as_array().unwrap().iter().all(|row| row["createdAt"].is_string()), "{proposals:#}");
    assert!(ada.inbox()[0]["since"].is_string());
    assert_eq!(founder.run_json("member list")[0]["memberData"]["identifier"], "ada");
}

#[test]
#[ignore = "slow"]
fn invited_member_sees_remaining_steps() {
    let (_scratch, node, founder) = open_service();
    founder.run_line("member keygen ada").expect_exit(0);
    founder.decide("member add ada --cert ada_cert.pem");
    founder.run_line("member invite ada --file ada.json").expect_exit(0);
    let ada = TestUser::new(&founder.directory, "profiles-ada");
    ada.run_line("login ada --invitation ada.json --member-cert ada_cert.pem --member-key ada_privk.pem")
        .expect_exit(0);
    assert!(ada.run_line("status").expect_exit(0).contains("ada, Accepted"));
    let item = &ada.inbox()[0];
    assert_eq!(
        (&item["kind"], &item["next"]),
        (&json!("membership"), &json!(["cgs service verify", "cgs member activate"]))
    );
    // A profile without a key can still read the service's state.
    let reader = TestUser::new(&founder.directory, "profiles-reader");
    reader.run_line(login("x", &node).split(" --member-cert").next().unwrap()).expect_exit(0);
    let status = reader.run_line("status").expect_exit(0);
    assert!(status.contains("anonymous, with no key or token"), "{status}");
    reader.run_line("member list").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn profile_follows_moved_service_and_keeps_pin() {
    let (scratch, mut node, person) = open_service();
    person.write("trial.json", &json!({"purpose": "trial"}));
    person.run_line("contract create trial --file trial.json").expect_exit(0);
    let pin = person.profiles.join("me/pin.json");
    let before: Value = serde_json::from_slice(&fs::read(&pin).unwrap()).unwrap();
    node.kill();
    move_to_another_port(&mut node);
    node.start();
    let moved = person.run_line(&format!("login me --url {}", node.url)).expect_exit(0);
    assert!(moved.contains("service: Open") && !moved.contains("all terminals"), "{moved}");
    person.run_line("contract show trial").expect_exit(0);
    let after: Value = serde_json::from_slice(&fs::read(&pin).unwrap()).unwrap();
    let seqno =
        |pin: &Value| pin["transaction_id"].as_str().unwrap().split_once('.').unwrap().1.parse::<u64>().unwrap();
    assert!(seqno(&after) >= seqno(&before), "{before} {after}");

    // Logging in to a different service is refused and changes nothing, not even the selected profile.
    let elsewhere = scratch.path().join("elsewhere");
    fs::create_dir(&elsewhere).unwrap();
    let mut other = Node::prepare(&elsewhere);
    other.start();
    person.run_line(&format!("login second --url {} --service-cert node/service_cert.pem", node.url)).expect_exit(0);
    person.run_line(&format!("login me --url {}", other.url)).expect_exit(10);
    let profiles = person.run_json("profile list");
    let shown: Vec<_> =
        profiles.as_array().unwrap().iter().map(|entry| (&entry["name"], &entry["url"], &entry["current"])).collect();
    let url = json!(node.url);
    assert_eq!(shown, [(&json!("me"), &url, &json!(false)), (&json!("second"), &url, &json!(true))]);
}

#[test]
fn default_profile_change_is_announced() {
    let (scratch, node, person) = open_service();
    let at = |address: &str, name: &str| {
        person.run_line(&format!("login {name} --url {address} --service-cert node/service_cert.pem"))
    };
    let login = |name: &str| at(&node.url, name);
    let refused = at(&closing_server(), "wrong").expect_exit(3);
    assert!(refused.contains("no profile was saved") && !refused.contains("all terminals"), "{refused}");
    let stored = login("first").expect_exit(0);
    assert!(stored.contains("export CGS_PROFILE=me") && stored.contains("has no credentials"), "{stored}");
    assert!(login("second").expect_exit(0).contains("export CGS_PROFILE=first"));
    assert!(!login("second").expect_exit(0).contains("all terminals"), "it is selected already");
    assert!(person.run_line("profile use first").expect_exit(0).contains("export CGS_PROFILE=second"));
    let mut own = person.command(&["profile", "use", "second"]);
    let told = own.env("CGS_PROFILE", "first").output().unwrap();
    assert!(String::from_utf8(told.stderr).unwrap().contains("this terminal still uses first"));

    let removed = person.run_line("profile remove second").expect_exit(0);
    assert!(removed.contains("cgs profile use first"), "{removed}");
    assert!(!scratch.path().join("config/cgs/second").exists());
    assert!(person.run_line("contract list").expect_exit(1).contains("no profile is selected"));
    person.run_line("profile remove second").expect_exit(1);
    person.run_line("profile remove ../first").expect_exit(2);
    assert_eq!(person.run_json("profile list").as_array().unwrap().len(), 2);
}

#[test]
fn empty_profile_variables_count_as_unset() {
    let (_scratch, _node, person) = open_service();
    let status = person.paste("CGS_PROFILE= CGS_PROFILE_DIR= cgs status --output json").json(0);
    assert_eq!(status["me"]["profile"], "me");
    // An empty `--profile` from a script must not fall back to another member's key.
    person.paste("cgs --profile '' status").expect_exit(2);
}

#[test]
fn vote_lists_actions_omitted_from_summary() {
    let (_scratch, _node, founder) = open_service();
    let actions = json!([
        {"name": "trigger_snapshot", "args": null},
        {"name": "trigger_ledger_chunk", "args": null},
        {"name": "set_recovery_threshold", "args": {"recovery_threshold": 1}},
    ]);
    founder.write("three.json", &json!({ "actions": actions }));
    founder.run_json("proposal create three.json");
    let voted = founder.approve("").expect_exit(0);
    let listed: Vec<&str> = voted
        .lines()
        .skip_while(|line| *line != "Actions:")
        .skip(1)
        .take_while(|line| line.starts_with("  - "))
        .collect();
    assert!(listed.len() == 3 && listed[2].contains("recover"), "{voted}");
}

#[test]
#[ignore = "slow"]
fn completion_works_when_service_is_unresponsive() {
    let (_scratch, mut node, person) = open_service();
    person.write("trial.json", &json!({"purpose": "trial"}));
    for id in ["trial", "other"] {
        person.run_line(&format!("contract create {id} --file trial.json")).expect_exit(0);
    }
    assert_eq!(completions_for(&person, &["contract", "show", "t"]), ["trial"]);
    assert_eq!(completions_for(&person, &["member", "show", ""]), ["member0"]);
    assert_eq!(completions_for(&person, &["member", "list", "--profile="]), ["--profile=me"]);
    assert_eq!(
        person.cgs(&["complete", "--", "contract", "create", "x", "--file", ""]).code,
        1,
        "files are the shell's"
    );

    node.kill();
    let silent = TcpListener::bind(node.url.trim_start_matches("https://")).unwrap();
    let names = person.profiles.join("me/names.json");
    let mut stored: Value = serde_json::from_slice(&fs::read(&names).unwrap()).unwrap();
    stored["askedAt"] = 0.into();
    fs::write(&names, stored.to_string()).unwrap();
    let started = Instant::now();
    assert_eq!(completions_for(&person, &["contract", "show", "t"]), ["trial"]);
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
    drop(silent);
    let stranger = TestUser::new(&person.directory, "nobody");
    assert!(completions_for(&stranger, &["contract", "show", ""]).is_empty());
}

#[test]
fn node_check_validates_config_without_starting() {
    let (scratch, person) = offline();
    let init = "node init here --founder ada --address 0.0.0.0:8080 --accept virtual-platform";
    let written = person.run_line(init).expect_exit(0);
    assert!(written.contains("clients cannot verify 0.0.0.0:8080"), "{written}");
    assert!(written.contains("member keygen ada"), "{written}");
    assert!(written.contains("only ada_cert.pem and ada_enc_pubk.pem"), "{written}");
    let here = TestUser::new(&scratch.path().join("here"), "config");
    let early = here.run_line("node check node.json").expect_exit(1);
    assert!(early.contains("would refuse to start") && early.contains("ada_cert.pem"), "{early}");
    here.run_line("member keygen ada --encryption-key").expect_exit(0);
    let checked = here.run_json("node check node.json");
    assert_eq!(checked["start"], "create");
    assert!(checked["warnings"][0].as_str().unwrap().contains("published_address"), "{checked}");
    for name in ["ledger", "ledger.state", "snapshots", "service_cert.pem"] {
        assert!(!here.directory.join(name).exists(), "{name} was written");
    }
    let nobody = person.run_line("node init unnamed").expect_exit(0);
    assert!(nobody.contains("member keygen member0"), "nobody is asked without a terminal: {nobody}");
}

/// Starts a server that closes every connection, and returns its address.
fn closing_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || listener.incoming().for_each(drop));
    address
}

/// Returns a test user who has a member certificate but no service.
fn offline() -> (tempfile::TempDir, TestUser) {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    person.run_line("member keygen ada").expect_exit(0);
    (scratch, person)
}
