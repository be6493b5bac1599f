//! Command-line tests for proposal previews and for consortium decisions other than contracts.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use std::fs;

use crate::support::{Person, open_service};
use serde_json::{Value, json};

fn accepted_contract(founder: &Person) {
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.say("contract create trial --file trial.json").ended_with(0);
    founder.decide("contract propose trial");
}

#[test]
fn proposal_preview_shows_changes() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("data.json", &json!({"identifier": "ada", "department": "research"}));
    let proposed = founder.ask("member set-data ada --data data.json");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap()[..8].to_owned();
    let shown = ada.ask(&format!("proposal show {id}"));
    let effect = &shown["effect"];
    let mut members: Vec<String> = founder
        .ask("member list")
        .as_array()
        .unwrap()
        .iter()
        .filter(|member| member["status"] == "Active")
        .map(|member| member["memberId"].as_str().unwrap().to_owned())
        .collect();
    members.sort();
    assert_eq!(
        (&effect["wouldBe"], &effect["waitingFor"]),
        (&json!("Accepted"), &json!(members))
    );
    let [write] = effect["writes"].as_array().unwrap().as_slice() else {
        unreachable!("{effect:#}")
    };
    assert_eq!(
        (&write["table"], &write["format"]),
        (&json!("public:ccf.gov.members.info"), &json!("json"))
    );
    assert_eq!(write["before"]["member_data"], json!({"identifier": "ada"}));
    assert_eq!(
        write["after"]["member_data"],
        json!({"identifier": "ada", "department": "research"})
    );

    let text = ada.say(&format!("proposal show {id}")).ended_with(0);
    for part in [
        "Signed actions, as reported by the service",
        "set_member_data {",
        "changed: member ada",
        "+    \"department\": \"research\"",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(
        text.contains("needs approval from") && text.contains("ada (you)") && text.contains("member0"),
        "{text}"
    );
    founder.say(&format!("proposal vote {id} --accept")).ended_with(0);
    let waiting = ada.ask(&format!("proposal show {id}"))["effect"]["waitingFor"].clone();
    assert_eq!(waiting.as_array().unwrap().len(), 1, "{waiting}");
    ada.say(&format!("proposal vote {id} --accept")).ended_with(0);

    let data = founder.ask("member show ada")["memberData"].clone();
    assert_eq!(data, write["after"]["member_data"], "what was shown is what happened");
    let resolved = ada.ask(&format!("proposal show {id}"));
    assert_eq!(
        (&resolved["effect"], &resolved["proposal"]["proposalState"]),
        (&Value::Null, &json!("Accepted"))
    );
    let late = ada.say(&format!("proposal vote {id} --accept")).ended_with(4);
    assert!(
        late.contains("ProposalNotOpen") && late.contains(&format!("votes. Run `cgs proposal show {id}")),
        "{late}"
    );
    assert!(
        ada.say(&format!("proposal withdraw {id}"))
            .ended_with(4)
            .contains("AuthorizationFailed")
    );
}

#[test]
fn failing_proposal_preview_is_members_only() {
    let (scratch, node, founder) = open_service();
    let _ada = founder.with_member("ada");
    let action = json!({"name": "set_member_data", "args": {"member_id": "ab".repeat(32), "member_data": {}}});
    founder.write("nobody.json", &json!({"actions": [action]}));
    let proposed = founder.ask("proposal create nobody.json");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(
        founder.ask(&format!("proposal show {id}"))["effect"]["wouldBe"],
        "Failed"
    );
    let text = founder.say(&format!("proposal show {id}")).ended_with(0);
    assert!(
        text.contains("FAIL and change nothing") && text.contains("does not exist"),
        "{text}"
    );

    let stranger = Person::new(scratch.path(), "profiles-stranger");
    stranger
        .say(&format!(
            "login x --url {} --service-cert node/service_cert.pem",
            node.url
        ))
        .ended_with(0);
    let shown = stranger.ask(&format!("proposal show {id}"));
    assert!(shown["effect"].is_null() && shown["effectUnknown"].as_str().unwrap().contains("only members"));
    assert!(
        stranger
            .say(&format!("proposal vote {id} --accept"))
            .ended_with(1)
            .contains("cgs login")
    );
    founder.say(&format!("proposal withdraw {id}")).ended_with(0);
}

#[test]
fn deployment_proposal_requires_accepted_contract() {
    let (_scratch, _node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "trial"}));
    founder.write("template.json", &json!({"resources": [1, 2]}));
    founder.say("contract create trial --file trial.json").ended_with(0);
    let early = founder
        .say("deployment spec propose trial --file template.json")
        .ended_with(1);
    assert!(
        early.contains("trial is Draft") && early.contains("cgs contract propose trial"),
        "{early}"
    );
    founder.decide("contract propose trial");
    assert!(
        founder
            .say("deployment spec show trial")
            .ended_with(0)
            .contains("no deployment spec")
    );
    founder.decide("deployment spec propose trial --file template.json");
    assert_eq!(
        founder.ask("deployment spec show trial")["data"],
        json!({"resources": [1, 2]})
    );
    founder.write("where.json", &json!({"url": "https://room"}));
    let open = founder.ask("deployment info propose trial --file where.json");
    let id = open["proposal"]["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(founder.ask("deployment info show trial")["proposalIds"], json!([id]));
    founder.say(&format!("proposal vote {id} --accept")).ended_with(0);
    assert!(
        founder
            .say("deployment info show trial")
            .ended_with(0)
            .contains("https://room")
    );
    for (line, code, says) in [
        (
            "deployment spec propose nope --file template.json",
            4,
            "cgs contract list",
        ),
        ("deployment spec propose trial --file gone.json", 1, "gone.json"),
        ("deployment spec propose trial", 2, "--file"),
    ] {
        assert!(founder.say(line).ended_with(code).contains(says), "{line}");
    }
    fs::write(founder.directory.join("bad.json"), "{").unwrap();
    assert!(
        founder
            .say("deployment info propose trial --file bad.json")
            .ended_with(1)
            .contains("is not JSON")
    );
    let piped = founder
        .paste("cgs deployment info propose trial --file - <bad.json")
        .ended_with(1);
    assert!(piped.contains("standard input is not JSON"), "{piped}");
}

/// A vote cannot be changed, so the CLI must not send a ballot that would not be counted.
#[test]
fn failing_ballot_script_is_not_signed() {
    let (_scratch, node, founder) = open_service();
    founder.write("data.json", &json!({"identifier": "member0"}));
    let proposed = founder.ask("member set-data member0 --data data.json");
    let id = &proposed["proposal"]["proposalId"].as_str().unwrap()[..8];
    for (ballot, code, says) in [
        ("yes", 1, "nothing was signed"),
        (
            "export function vote(proposal) { return propsal.length > 0 }",
            1,
            "propsal is not defined",
        ),
        ("export function votes() { return true }", 4, "exports vote()"),
        (
            "export function vote(proposal) { return JSON.parse(proposal).actions.length == 1 }",
            0,
            "is Accepted",
        ),
    ] {
        fs::write(founder.directory.join("ballot.js"), ballot).unwrap();
        let said = founder
            .say(&format!("proposal vote {id} --ballot ballot.js"))
            .ended_with(code);
        assert!(said.contains(says), "{ballot}: {said}");
    }
    drop(node);
}

#[test]
fn users_are_added_updated_and_removed() {
    let (_scratch, _node, founder) = open_service();
    assert!(founder.say("user list").ended_with(0).contains("cgs user add"));
    founder.say("member keygen analyst").ended_with(0);
    founder.write("analyst.json", &json!({"team": "a"}));
    founder.decide("user add analyst_cert.pem --data analyst.json");
    let users = founder.ask("user list");
    let id = users[0]["userId"].as_str().unwrap().to_owned();
    assert_eq!(users[0]["userData"], json!({"user_data": {"team": "a"}}));
    founder.write("analyst.json", &json!({"team": "b"}));
    founder.decide(&format!("user set-data {} --data analyst.json", &id[..8]));
    assert!(founder.say("user list").ended_with(0).contains(r#"{"team":"b"}"#));
    founder.decide(&format!("user remove {id}"));
    assert_eq!(founder.ask("user list"), json!([]));
    assert!(
        founder
            .say("user remove 00000000")
            .ended_with(1)
            .contains("cgs user list")
    );
    assert!(
        founder
            .say("user add analyst.json")
            .ended_with(1)
            .contains("not a certificate")
    );
    founder.write("list.json", &json!([1]));
    assert!(
        founder
            .say("user add analyst_cert.pem --data list.json")
            .ended_with(1)
            .contains("but contains a list")
    );
}

#[test]
fn members_are_removed_and_their_data_changed() {
    let (_scratch, _node, founder) = open_service();
    let keys = founder.say("member keygen ada").ended_with(0);
    assert!(keys.contains("ada_enc_privk.pem (keep this secret"), "{keys}");
    founder.decide("member add ada --cert ada_cert.pem");
    founder.write("ada.json", &json!({"identifier": "ada", "isOperator": true}));
    founder.decide("member set-data ada --data ada.json");
    assert!(founder.say("member show ada").ended_with(0).contains("operator"));
    founder.write("ada.json", &json!({"isOperator": false}));
    let told = founder.say("member set-data ada --data ada.json").ended_with(0);
    assert!(told.contains("would remove \"identifier\""), "{told}");
    let told = founder.say("member add ada --cert ada_cert.pem").ended_with(0);
    assert!(told.contains("would remove \"isOperator\""), "{told}");
    assert!(told.contains("found the encryption key ada_enc_pubk.pem"), "{told}");
    founder.decide("member remove ada");
    assert!(
        founder
            .say("member remove ada")
            .ended_with(1)
            .contains("cgs member list")
    );
    assert!(
        founder
            .say("member set-data member0 --data gone.json")
            .ended_with(1)
            .contains("gone.json")
    );
}

/// Without a warning, the later of two accepted proposals would silently overwrite the earlier one.
#[test]
fn conflicting_open_proposals_are_reported() {
    let (_scratch, _node, founder) = open_service();
    founder.say("member keygen root").ended_with(0);
    founder.write("data.json", &json!({"identifier": "member0"}));
    founder.write(
        "file.json",
        &json!({"actions": [{"name": "remove_ca_cert_bundle", "args": {"name": "roots"}}]}),
    );
    for (line, value) in [
        ("ca-bundle set roots --file root_cert.pem", "the CA bundle roots"),
        ("member set-data member0 --data data.json", "the data of member "),
    ] {
        let first = founder.say(line).ended_with(0);
        assert!(!first.contains("another open proposal"), "{first}");
        let second = founder.say(line).ended_with(0);
        let warning = format!("warning: another open proposal sets {value}");
        assert!(
            second.contains(&warning) && second.contains("To review it, run: cgs proposal show "),
            "{second}"
        );
    }
    let other = founder.say("ca-bundle set other --file root_cert.pem").ended_with(0);
    assert!(!other.contains("another open proposal"), "{other}");
    let from_file = founder.say("proposal create file.json").ended_with(0);
    assert_eq!(
        from_file
            .matches("another open proposal sets the CA bundle roots")
            .count(),
        2,
        "{from_file}"
    );
}

#[test]
fn personal_data_is_shown_to_voters_and_not_signed() {
    let (_scratch, _node, founder) = open_service();
    let id = |proposed: Value| proposed["proposal"]["proposalId"].as_str().unwrap().to_owned();
    let proposed = id(founder.ask("invitation create analyst --user-name ana@example.com"));
    let shown = founder.ask(&format!("proposal show {proposed}"));
    assert!(!shown["actions"].to_string().contains("ana@example.com"), "{shown:#}");
    let value = &shown["personalData"][0];
    assert_eq!(
        (&value["value"], &value["state"]),
        (&json!("ana@example.com"), &json!("verified"))
    );
    let line = "preferred_username of invitation analyst: \"ana@example.com\"";
    for command in ["show", "vote --accept"] {
        let (verb, rest) = command.split_once(' ').unwrap_or((command, ""));
        let said = founder.say(&format!("proposal {verb} {proposed} {rest}")).ended_with(0);
        assert!(said.contains(line), "{said}");
    }
    assert!(founder.say("invitation list").ended_with(0).contains("ana@example.com"));
    founder.decide("invitation remove analyst");
    let shown = founder.say(&format!("proposal show {proposed}")).ended_with(0);
    assert!(
        !shown.contains("ana@example.com") && shown.contains("the value has been deleted"),
        "{shown}"
    );

    let public = id(founder.ask("user identity add --id u --tenant t --name Ana --public"));
    let shown = founder.ask(&format!("proposal show {public}"));
    assert_eq!(
        (
            &shown["actions"][0]["args"]["data"]["identifier"],
            &shown["personalData"]
        ),
        (&json!("Ana"), &Value::Null)
    );
    founder.write("file.json", &json!({"actions": shown["actions"]}));
    let said = founder.say("proposal create file.json").ended_with(0);
    assert!(
        said.contains("in plaintext") && said.contains("cgs user identity add"),
        "{said}"
    );
}

#[test]
fn invalid_proposals_are_refused_locally() {
    let (_scratch, _node, founder) = open_service();
    for (value, says) in [
        (json!([]), "expected an object"),
        (json!({"actions": []}), "is empty"),
        (json!({"actions": [{"args": {}}]}), "action 0 has no \"name\""),
    ] {
        founder.write("odd.json", &value);
        let said = founder.say("proposal create odd.json").ended_with(1);
        assert!(said.contains(says) && said.contains("set_member_data"), "{said}");
    }
    assert_eq!(
        founder.ask("proposal list").as_array().unwrap().len(),
        1,
        "nothing was sent"
    );
    founder.write("unknown.json", &json!({"actions": [{"name": "no_such_action"}]}));
    let unknown = founder.say("proposal create unknown.json").ended_with(4);
    assert!(
        unknown.contains("no such action") && unknown.contains("constitution show --shipped"),
        "{unknown}"
    );
    founder
        .say("constitution show --shipped --file shipped.js")
        .ended_with(0);
    assert!(
        founder
            .say("constitution diff shipped.js")
            .ended_with(0)
            .contains("no difference")
    );
    accepted_contract(&founder);
    let mut command = founder.command(&["proposal", "create", "-", "--vote", "--output", "json"]);
    let mut child = command
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let text = json!({"actions": [{"name": "trigger_ledger_chunk"}]}).to_string();
    std::io::Write::write_all(child.stdin.as_mut().unwrap(), text.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let made: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(made["proposal"]["proposalState"], "Accepted");
}
