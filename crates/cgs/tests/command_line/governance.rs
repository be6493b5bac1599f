//! Command-line tests for proposal previews and for consortium decisions other than contracts.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use crate::support::{TestUser, open_service};
use client::{Action, DryRunStep};
use serde_json::{Value, json};

fn accepted_contract(founder: &TestUser) {
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    founder.decide("contract propose trial");
}

#[test]
#[ignore = "slow"]
fn proposal_preview_shows_changes() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("data.json", &json!({"identifier": "ada", "department": "research"}));
    let proposed = founder.run_json("member set-data ada --data data.json");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap()[..12].to_owned();
    let shown = ada.run_json(&format!("proposal show {id}"));
    let effect = &shown["effect"];
    let mut members: Vec<String> = founder
        .run_json("member list")
        .as_array()
        .unwrap()
        .iter()
        .filter(|member| member["status"] == "Active")
        .map(|member| member["memberId"].as_str().unwrap().to_owned())
        .collect();
    members.sort();
    assert_eq!((&effect["wouldBe"], &effect["waitingFor"]), (&json!("Accepted"), &json!(members)));
    let [write] = effect["writes"].as_array().unwrap().as_slice() else { unreachable!("{effect:#}") };
    assert_eq!((&write["table"], &write["format"]), (&json!("public:ccf.gov.members.info"), &json!("json")));
    assert_eq!(write["before"]["member_data"], json!({"identifier": "ada"}));
    assert_eq!(write["after"]["member_data"], json!({"identifier": "ada", "department": "research"}));

    let text = ada.run_line(&format!("proposal show {id}")).expect_exit(0);
    for part in [
        "Signed actions, as reported by the service",
        "set_member_data {",
        "Changed: member ada",
        "+    \"department\": \"research\"",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(text.contains("takes effect as soon as member0 and you have signed"), "{text}");
    founder.approve(&id).expect_exit(0);
    let waiting = ada.run_json(&format!("proposal show {id}"))["effect"]["waitingFor"].clone();
    assert_eq!(waiting.as_array().unwrap().len(), 1, "{waiting}");
    ada.approve(&id).expect_exit(0);

    let data = founder.run_json("member show ada")["memberData"].clone();
    assert_eq!(data, write["after"]["member_data"], "what was shown is what happened");
    let resolved = ada.run_json(&format!("proposal show {id}"));
    assert_eq!((&resolved["effect"], &resolved["proposal"]["proposalState"]), (&Value::Null, &json!("Accepted")));
    assert!(ada.run_line(&format!("review {id} --reject")).expect_exit(1).contains("waits for your decision"));
    assert!(ada.run_line(&format!("proposal withdraw {id}")).expect_exit(4).contains("AuthorizationFailed"));
}

#[test]
#[ignore = "slow"]
fn member_whose_vote_is_not_needed_can_vote_once_by_id() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("own.json", &json!({"purpose": "trial"}));
    founder.run_json("contract create own --file own.json --party member0");
    let id = founder.run_json("contract propose own")["proposal"]["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(ada.run_json("review"), json!([]));
    ada.run_json(&format!("review {id} --reject"));
    assert_eq!(ada.run_json(&format!("proposal show {id}"))["proposal"]["ballotCount"], 1);
    assert!(ada.run_line(&format!("review {id} --reject")).expect_exit(1).contains("waits for your decision"));
}

#[test]
#[ignore = "slow"]
fn failing_proposal_preview_is_members_only() {
    let (scratch, node, founder) = open_service();
    let _ada = founder.with_member("ada");
    let action = json!({"name": "set_member_data", "args": {"member_id": "ab".repeat(32), "member_data": {}}});
    founder.write("nobody.json", &json!({"actions": [action]}));
    let proposed = founder.run_json("proposal create nobody.json");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(founder.run_json(&format!("proposal show {id}"))["effect"]["wouldBe"], "Failed");
    let text = founder.run_line(&format!("proposal show {id}")).expect_exit(0);
    assert!(text.contains("would fail and make no changes") && text.contains("does not exist"), "{text}");

    let stranger = TestUser::new(scratch.path(), "profiles-stranger");
    stranger.run_line(&format!("login x --url {} --service-cert node/service_cert.pem", node.url)).expect_exit(0);
    let shown = stranger.run_json(&format!("proposal show {id}"));
    assert!(shown["effect"].is_null() && shown["effectUnknown"].as_str().unwrap().contains("only members"));
    assert_ne!(stranger.run_line(&format!("review {id} --reject")).code, 0);
    founder.run_line(&format!("proposal withdraw {id}")).expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn deployment_proposal_requires_accepted_contract() {
    let (_scratch, _node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.write("template.json", &json!({"resources": [1, 2]}));
    founder.run_line("contract create trial --file trial.json").expect_exit(0);
    let early = founder.run_line("deployment spec propose trial --file template.json").expect_exit(1);
    assert!(early.contains("trial is Draft") && early.contains("cgs contract propose trial"), "{early}");
    founder.decide("contract propose trial");
    assert!(founder.run_line("deployment spec show trial").expect_exit(0).contains("no deployment spec"));
    founder.decide("deployment spec propose trial --file template.json");
    assert_eq!(founder.run_json("deployment spec show trial")["data"], json!({"resources": [1, 2]}));
    founder.write("where.json", &json!({"url": "https://room"}));
    let open = founder.run_json("deployment info propose trial --file where.json");
    let id = open["proposal"]["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(founder.run_json("deployment info show trial")["proposalIds"], json!([id]));
    founder.approve(&id).expect_exit(0);
    assert!(founder.run_line("deployment info show trial").expect_exit(0).contains("https://room"));
    for (line, code, says) in [
        ("deployment spec propose nope --file template.json", 4, "cgs contract list"),
        ("deployment spec propose trial --file gone.json", 1, "gone.json"),
        ("deployment spec propose trial", 2, "--file"),
    ] {
        assert!(founder.run_line(line).expect_exit(code).contains(says), "{line}");
    }
    fs::write(founder.directory.join("bad.json"), "{").unwrap();
    assert!(founder.run_line("deployment info propose trial --file bad.json").expect_exit(1).contains("is not JSON"));
    let piped = founder.paste("cgs deployment info propose trial --file - <bad.json").expect_exit(1);
    assert!(piped.contains("standard input is not JSON"), "{piped}");
}

#[test]
#[ignore = "slow"]
fn users_are_added_updated_and_removed() {
    let (_scratch, _node, founder) = open_service();
    assert!(founder.run_line("user list").expect_exit(0).contains("cgs user add"));
    founder.run_line("member keygen analyst").expect_exit(0);
    founder.write("analyst.json", &json!({"team": "a"}));
    founder.decide("user add analyst_cert.pem --data analyst.json");
    let users = founder.run_json("user list");
    let id = users[0]["userId"].as_str().unwrap().to_owned();
    assert_eq!(users[0]["userData"], json!({"user_data": {"team": "a"}}));
    founder.write("analyst.json", &json!({"team": "b"}));
    founder.decide(&format!("user set-data {} --data analyst.json", &id[..8]));
    assert!(founder.run_line("user list").expect_exit(0).contains(r#"{"team":"b"}"#));
    founder.decide(&format!("user remove {id}"));
    assert_eq!(founder.run_json("user list"), json!([]));
    assert!(founder.run_line("user remove 00000000").expect_exit(1).contains("cgs user list"));
    assert!(founder.run_line("user add analyst.json").expect_exit(1).contains("not a certificate"));
    founder.write("list.json", &json!([1]));
    assert!(
        founder.run_line("user add analyst_cert.pem --data list.json").expect_exit(1).contains("but contains a list")
    );
}

#[test]
#[ignore = "slow"]
fn members_are_removed_and_their_data_changed() {
    let (_scratch, _node, founder) = open_service();
    let keys = founder.run_line("member keygen ada").expect_exit(0);
    assert!(keys.contains("ada_enc_privk.pem (keep this secret"), "{keys}");
    founder.decide("member add ada --cert ada_cert.pem");
    founder.write("ada.json", &json!({"identifier": "ada", "isOperator": true}));
    founder.decide("member set-data ada --data ada.json");
    assert!(founder.run_line("member show ada").expect_exit(0).contains("operator"));
    founder.write("ada.json", &json!({"isOperator": false}));
    let told = founder.run_line("member set-data ada --data ada.json").expect_exit(0);
    assert!(told.contains("would remove \"identifier\""), "{told}");
    let told = founder.run_line("member add ada --cert ada_cert.pem").expect_exit(0);
    assert!(told.contains("would remove \"isOperator\""), "{told}");
    assert!(told.contains("found the recovery key ada_enc_pubk.pem"), "{told}");
    founder.decide("member remove ada");
    assert!(founder.run_line("member remove ada").expect_exit(1).contains("cgs member list"));
    assert!(founder.run_line("member set-data member0 --data gone.json").expect_exit(1).contains("gone.json"));
}

/// Without a warning, the later of two accepted proposals would silently overwrite the earlier one.
#[test]
#[ignore = "slow"]
fn conflicting_open_proposals_are_reported() {
    let (_scratch, _node, founder) = open_service();
    founder.run_line("member keygen root").expect_exit(0);
    founder.write("data.json", &json!({"identifier": "member0"}));
    founder.write("file.json", &json!({"actions": [{"name": "remove_ca_cert_bundle", "args": {"name": "roots"}}]}));
    for (line, value) in [
        ("ca-bundle set roots --file root_cert.pem", "the CA bundle roots"),
        ("member set-data member0 --data data.json", "the data of member "),
    ] {
        let first = founder.run_line(line).expect_exit(0);
        assert!(!first.contains("another open proposal"), "{first}");
        let second = founder.run_line(line).expect_exit(0);
        let warning = format!("warning: another open proposal sets {value}");
        assert!(second.contains(&warning) && second.contains("To review it, run: cgs proposal show "), "{second}");
    }
    let other = founder.run_line("ca-bundle set other --file root_cert.pem").expect_exit(0);
    assert!(!other.contains("another open proposal"), "{other}");
    let from_file = founder.run_line("proposal create file.json").expect_exit(0);
    assert_eq!(from_file.matches("another open proposal sets the CA bundle roots").count(), 2, "{from_file}");
}

#[test]
#[ignore = "slow"]
fn personal_data_is_shown_to_voters_and_not_signed() {
    let (_scratch, _node, founder) = open_service();
    let id = |proposed: Value| proposed["proposal"]["proposalId"].as_str().unwrap().to_owned();
    let proposed = id(founder.run_json("user invitation create analyst --user-name ana@example.com"));
    let shown = founder.run_json(&format!("proposal show {proposed}"));
    assert!(!shown["actions"].to_string().contains("ana@example.com"), "{shown:#}");
    let value = &shown["personalData"][0];
    assert_eq!((&value["value"], &value["state"]), (&json!("ana@example.com"), &json!("verified")));
    let line = "preferred_username of invitation analyst:  \"ana@example.com\"";
    for said in [founder.run_line(&format!("proposal show {proposed}")), founder.approve(&proposed)] {
        let said = said.expect_exit(0);
        assert!(said.contains(line), "{said}");
    }
    assert!(founder.run_line("user invitation list").expect_exit(0).contains("ana@example.com"));
    founder.decide("user invitation remove analyst");
    let shown = founder.run_line(&format!("proposal show {proposed}")).expect_exit(0);
    assert!(!shown.contains("ana@example.com") && shown.contains("the value has been deleted"), "{shown}");

    let public = id(founder.run_json("user identity add --id u --tenant t --name Ana --public"));
    let shown = founder.run_json(&format!("proposal show {public}"));
    assert_eq!(
        (&shown["actions"][0]["args"]["data"]["identifier"], &shown["personalData"]),
        (&json!("Ana"), &Value::Null)
    );
    founder.write("file.json", &json!({"actions": shown["actions"]}));
    let said = founder.run_line("proposal create file.json").expect_exit(0);
    assert!(said.contains("in plaintext") && said.contains("cgs user identity add"), "{said}");
}

#[test]
#[ignore = "slow"]
fn invalid_proposals_are_refused_locally() {
    let (_scratch, _node, founder) = open_service();
    for (value, says) in [
        (json!([]), "expected an object"),
        (json!({"actions": []}), "is empty"),
        (json!({"actions": [{"args": {}}]}), "action 0 has no \"name\""),
    ] {
        founder.write("odd.json", &value);
        let said = founder.run_line("proposal create odd.json").expect_exit(1);
        assert!(said.contains(says) && said.contains("set_member_data"), "{said}");
    }
    assert_eq!(founder.run_json("proposal list").as_array().unwrap().len(), 1, "nothing was sent");
    founder.write("unknown.json", &json!({"actions": [{"name": "no_such_action"}]}));
    let unknown = founder.run_line("proposal create unknown.json").expect_exit(4);
    assert!(unknown.contains("no such action") && unknown.contains("constitution show --shipped"), "{unknown}");
    founder.run_line("constitution show --shipped --to shipped.js").expect_exit(0);
    assert!(founder.run_line("constitution diff shipped.js").expect_exit(0).contains("no difference"));
    accepted_contract(&founder);
    let mut command = founder.command(&["proposal", "create", "-", "--vote", "--output", "json"]);
    let mut child = command.stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped()).spawn().unwrap();
    let text = json!({"actions": [{"name": "trigger_ledger_chunk"}]}).to_string();
    std::io::Write::write_all(child.stdin.as_mut().unwrap(), text.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let made: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(made["proposal"]["proposalState"], "Accepted");
}

#[test]
fn dry_run_stays_within_the_agreed_rules() {
    let (_scratch, _node, founder) = open_service();
    founder.online("me", async |service| {
        let me = service.connection().identity()?.id();
        let propose = |name: &str, args| DryRunStep::propose(me, &[Action::new(name, args)]);
        let constitution = propose("set_constitution", json!({"constitution": "throw 1"}))?;
        let limits = json!({"max_heap_bytes": 1 << 27, "max_stack_bytes": 1 << 20, "max_execution_time_ms": 5000});
        let limits = propose("set_js_runtime_options", limits)?;
        assert!(service.dry_run(std::slice::from_ref(&limits)).await?.is_none());
        for steps in [vec![constitution], vec![limits, DryRunStep::activate(me)]] {
            assert_eq!(service.dry_run(&steps).await.unwrap_err().code(), Some("InvalidInput"));
        }
        Ok(())
    });
}
