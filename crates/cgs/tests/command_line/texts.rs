//! Tests that members' content is preserved exactly: numbers, plain text, amendments, and files in the encodings that
//! editors produce.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, process::Command};

use crate::support::{TestUser, open_service};
use serde_json::json;

/// Runs each command suggested in the output `answer`, as if pasted into a shell.
fn run_suggested_commands(person: &TestUser, answer: &str) {
    let commands: Vec<&str> = answer.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    assert!(!commands.is_empty() && commands.iter().all(|line| line.starts_with("cgs ")), "{answer}");
    for command in commands {
        person.paste(command).expect_exit(0);
    }
}

/// Numbers in contracts, documents, member data and deployments must not change when they are stored.
#[test]
#[ignore = "slow"]
fn numbers_are_stored_exactly_or_refused() {
    let (_scratch, node, person) = open_service();
    fs::write(
        person.directory.join("exact.json"),
        r#"{"share": 0.1, "rows": 1e3, "price": 1.50, "wei": 1000000000000000000}"#,
    )
    .unwrap();
    person.run_line("contract create trial --file exact.json").expect_exit(0);
    let draft = person.run_line("contract show trial").expect_exit(0);
    assert!(draft.contains("\"price\": 1.5,") && draft.contains("\"wei\": 1000000000000000000"), "{draft}");
    person.decide("contract propose trial");
    for (number, becomes) in [
        ("9007199254740993", "9007199254740992"),
        ("18446744073709551617", "18446744073709552000"),
        ("1e400", "too large"),
    ] {
        fs::write(person.directory.join("odd.json"), format!(r#"{{"pay": [{{"account": {number}}}]}}"#)).unwrap();
        let proposal = format!(
            r#"{{"actions": [{{"name": "set_member_data", "args": {{"member_data": {{"pay": [{{"account": {number}}}]}}}}}}]}}"#
        );
        fs::write(person.directory.join("proposal.json"), proposal).unwrap();
        for line in [
            "contract create odd --file odd.json",
            "document create odd --contract trial --file odd.json",
            "user-document create odd --contract trial --file odd.json",
            "deployment spec propose trial --file odd.json",
            "deployment info propose trial --file odd.json",
            "member set-data member0 --data odd.json",
            "policy propose trial --file odd.json",
            "proposal create proposal.json",
        ] {
            let said = person.run_line(line).expect_exit(1);
            for part in ["pay[0].account: the number", number, becomes, "write it as a string"] {
                assert!(said.contains(part), "{line}: {part}: {said}");
            }
        }
    }
    assert_eq!(
        person
            .run_json("proposal list")
            .as_array()
            .unwrap()
            .iter()
            .filter(|row| row["proposal"]["proposalState"] == "Open")
            .count(),
        0
    );
    drop(node);
}

/// The service must check numbers itself, because curl and older clients do not.
#[test]
#[ignore = "needs curl"]
fn service_rejects_number_it_cannot_store_exactly() {
    let (scratch, node, _person) = open_service();
    let member = |name: &str| scratch.path().join("node").join(name);
    let body = r#"{"data": {"account": 9007199254740993}}"#;
    let output = Command::new("curl")
        .args(["-s", "--cacert"])
        .arg(member("service_cert.pem"))
        .arg("--cert")
        .arg(member("member0_cert.pem"))
        .arg("--key")
        .arg(member("member0_privk.pem"))
        .args(["-X", "PUT", "-H", "content-type: application/json", "--data-binary", body])
        .arg(format!("{}/app/contracts/odd", node.url))
        .output()
        .unwrap();
    let answer = String::from_utf8(output.stdout).unwrap();
    assert!(
        answer.contains("data.account: the number 9007199254740993 would be rounded to 9007199254740992"),
        "{answer}"
    );
}

#[test]
#[ignore = "slow"]
fn contract_amendment_is_not_lost_during_vote() {
    let (_scratch, node, founder) = open_service();
    let ada = founder.with_member("ada");
    let data = |person: &TestUser| person.run_json("contract show trial")["data"].clone();
    founder.write("first.json", &json!({"price": 10}));
    founder.write("second version.json", &json!({"price": 20}));
    founder.write("third.json", &json!({"price": 30}));
    let version = founder.run_json("contract create trial --file first.json")["version"].as_str().unwrap().to_owned();
    founder.run_line("contract propose trial").expect_exit(0);

    let update = ["contract", "update", "trial", "--file", "second version.json", "--version", &version];
    let mine = founder.cgs(&update).expect_exit(5);
    assert!(
        mine.contains("nothing was written: trial is open for voting") && mine.contains("Withdraw your proposal"),
        "{mine}"
    );
    assert_eq!(data(&founder), json!({"price": 10}));
    run_suggested_commands(&founder, &mine);
    assert_eq!(
        (founder.run_json("contract show trial")["state"].clone(), data(&founder)),
        (json!("Proposed"), json!({"price": 20}))
    );

    let version = ada.run_json("contract show trial")["version"].as_str().unwrap().to_owned();
    let hers = ada.run_line(&format!("contract update trial --file third.json --version {version}")).expect_exit(5);
    assert!(hers.contains("or ask member0 to withdraw it (`cgs proposal withdraw "), "{hers}");
    run_suggested_commands(&ada, &hers);
    founder.run_line("contract show trial").expect_exit(0);
    for person in [&founder, &ada] {
        person.approve("trial").expect_exit(0);
    }
    let accepted = founder.run_json("contract show trial");
    assert_eq!((&accepted["state"], &accepted["data"]), (&json!("Accepted"), &json!({"price": 30})));
    drop(node);
}

#[test]
#[ignore = "slow"]
fn document_amendment_is_not_lost_during_vote() {
    let (_scratch, node, person) = open_service();
    person.write("a.json", &json!({"a": 1}));
    person.write("b.json", &json!({"a": 2}));
    person.run_json("contract create trial --file a.json");
    for noun in ["document", "user-document"] {
        let create = format!("{noun} create terms --contract trial --file a.json");
        let version = person.run_json(&create)["version"].as_str().unwrap().to_owned();
        person.run_line(&format!("{noun} propose terms")).expect_exit(0);
        let said = person.run_line(&format!("{noun} update terms --file b.json --version {version}")).expect_exit(5);
        assert!(said.contains("terms is open for voting"), "{said}");
        run_suggested_commands(&person, &said);
        assert_eq!(person.run_json(&format!("{noun} show terms"))["data"], json!({"a": 2}));
        person.approve("").expect_exit(0);
        assert_eq!(person.run_json(&format!("{noun} show terms"))["state"], "Accepted");
    }
    drop(node);
}

#[test]
#[ignore = "slow"]
fn plain_text_contract_is_shown_and_diffed_by_line() {
    let (scratch, node, person) = open_service();
    let text: String = (1..=300).map(|at| format!("§ {at}  At most {} people.\n", at * 7)).collect();
    let changed = text.replace("At most 70 people", "At most 7000 people");
    // Windows line endings do not count as changes.
    fs::write(scratch.path().join("c.txt"), &text).unwrap();
    fs::write(scratch.path().join("d.txt"), format!("\u{feff}{}", changed.replace('\n', "\r\n"))).unwrap();
    person.run_line("contract create plain --file c.txt").expect_exit(0);
    assert_eq!(person.run_json("contract show plain")["data"], text);
    fs::write(scratch.path().join("marked.txt"), "[DRAFT] Agreement").unwrap();
    person.run_line("contract create marked --file marked.txt").expect_exit(0);
    for name in ["tmp.Ab3dE9", "terms.txt"] {
        fs::write(scratch.path().join(name), "{\"purpose\": 1,}").unwrap();
        let refusal = person.run_line(&format!("contract create typo --file {name}")).expect_exit(1);
        assert!(refusal.contains("trailing comma"), "{name}");
    }
    let hint = person.run_line("document create annex --contract plain --file c.txt").expect_exit(1);
    assert!(hint.contains("pass --text"), "{hint}");
    let version = person.run_json("contract create trial --text --file c.txt")["version"].as_str().unwrap().to_owned();
    let shown = person.run_line("contract show trial --to back.txt").expect_exit(0);
    assert!(shown.contains("plain text"), "{shown}");
    assert_eq!(fs::read_to_string(scratch.path().join("back.txt")).unwrap(), text);
    assert!(person.run_line("contract show trial").expect_exit(0).contains(&text));

    let is_one_line = |difference: &str| {
        let lines = |sign: char| difference.lines().filter(|line| line.starts_with(sign) && line.contains('§')).count();
        assert_eq!((lines('-'), lines('+')), (1, 1), "{difference}");
        assert!(difference.contains("At most 7000 people."), "{difference}");
    };
    is_one_line(&person.run_line("contract diff trial --text --file d.txt").expect_exit(0));
    person.run_line(&format!("contract update trial --text --file d.txt --version {version}")).expect_exit(0);
    let conflict =
        person.run_line(&format!("contract update trial --text --file c.txt --version {version}")).expect_exit(5);
    assert!(conflict.contains("\n-§ 10  At most 7000 people.\n+§ 10  At most 70 people.\n"), "{conflict}");

    let proposed = person.run_json("contract propose trial");
    let id = &proposed["proposal"]["proposalId"].as_str().unwrap()[..8];
    let shown = person.run_line(&format!("proposal show {id}")).expect_exit(0);
    assert!(shown.contains("| § 10  At most 7000 people.\n"), "{shown}");
    person.approve("trial").expect_exit(0);

    let report = "audit report node/ledger --service-cert node/service_cert.pem --contract trial -o report.json";
    person.run_line(report).expect_exit(0);
    let report = fs::read_to_string(scratch.path().join("report.json")).unwrap();
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["contract"]["text"], changed);
    let details = report["timeline"].as_array().unwrap().iter().flat_map(|entry| entry["details"].as_array().unwrap());
    let change = details.clone().find(|detail| detail["name"] == "Changes to the draft").unwrap();
    is_one_line(change["text"].as_str().unwrap());
    let mut proposed = details.filter(|detail| detail["name"] == "Proposal");
    assert!(proposed.any(|detail| { detail["text"].as_str().unwrap().contains("| § 10  At most 7000 people.\n") }));
    drop(node);
}

/// A file's encoding must not change the contract, and a JSON syntax error must not turn it into a plain-text contract.
#[test]
#[ignore = "slow"]
fn editor_encodings_and_line_endings_are_accepted() {
    let (scratch, node, person) = open_service();
    let text = "{\r\n  \"purpose\": \"größe\"\r\n}\r\n";
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (number, content) in [text.into(), format!("\u{feff}{text}").into_bytes(), utf16].into_iter().enumerate() {
        fs::write(scratch.path().join("c.json"), content).unwrap();
        person.run_line(&format!("contract create c{number} --file c.json")).expect_exit(0);
        assert_eq!(person.run_json(&format!("contract show c{number}"))["data"], json!({"purpose": "größe"}));
    }
    for (content, says) in [
        (&b"{\"purpose\": \"gr\xf6\xdfe\"}"[..], "line 1 is not valid UTF-8 (byte 0xf6). Save the file"),
        ("{“purpose”: 1}".as_bytes(), "quotation mark"),
        (b"{\"purpose\": 1,}", "trailing comma"),
        (b"%PDF-1.7", "a PDF document"),
        (b"", "the file is empty"),
    ] {
        fs::write(scratch.path().join("c.json"), content).unwrap();
        let said = person.run_line("contract create odd --file c.json").expect_exit(1);
        assert!(said.contains("c.json") && said.contains(says) && !said.contains("--text"), "{said}");
    }
    drop(node);
}
