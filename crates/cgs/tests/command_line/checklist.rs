//! Tests the audit report's checklists against the ledger from `cgs demo`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{collections::BTreeSet, fs};

use serde_json::{Value, json};

use crate::support::TestUser;

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/audit.md");
/// The markers that precede and follow the checklist in the audit reference.
const CHECKLIST_MARKERS: [&str; 2] = ["<!-- checklist: written by `cargo xtask docs` -->\n\n```text\n", "```\n"];
/// Environment variable that makes the test update the guide instead of comparing against it.
const WRITE_DOCS_VARIABLE: &str = "CGS_WRITE_DOCS";

/// Extracts the checklist from a report's output, without its `checklist:` label.
fn checklist(said: &str) -> String {
    const LABEL: &str = "checklist:";
    let lines = said.lines().skip_while(|line| !line.starts_with(LABEL));
    let mut lines = lines.map(|line| line.strip_prefix(LABEL).unwrap_or(line));
    let first = lines.next().unwrap();
    let indent = LABEL.len() + first.len() - first.trim_start().len();
    let rest = lines.take_while(|line| line.starts_with(' ')).map(|line| &line[indent..]);
    let lines: Vec<&str> = std::iter::once(first.trim_start()).chain(rest).collect();
    lines.join("\n") + "\n"
}

/// Asserts that the audit reference contains this checklist. If the environment variable for regenerating the docs is set,
/// updates the guide instead.
fn check_guide(checklist: &str) {
    let guide = fs::read_to_string(GUIDE).unwrap();
    let (before, rest) = guide.split_once(CHECKLIST_MARKERS[0]).unwrap();
    let (shown, after) = rest.split_once(CHECKLIST_MARKERS[1]).unwrap();
    if std::env::var_os(WRITE_DOCS_VARIABLE).is_some() {
        fs::write(GUIDE, [before, CHECKLIST_MARKERS[0], checklist, CHECKLIST_MARKERS[1], after].concat()).unwrap();
    } else {
        assert_eq!(shown, checklist, "the audit reference is stale: cargo xtask docs");
    }
}

#[test]
#[ignore = "slow"]
fn checklist_commands_find_their_ledger_entries() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    person.run_line("demo --dir demo --fast").expect_exit(0);
    let report = "audit report demo/node/ledger --service-cert demo/node/service_cert.pem";

    let files = "-o report.html -o report.json -o entries.jsonl --time-zone Europe/Berlin";
    let said = person.run_line(&format!("{report} --for ehds {files}")).expect_exit(0);
    check_guide(&checklist(&said));
    let read = |name: &str| fs::read_to_string(scratch.path().join(name)).unwrap();
    let page = read("report.html");
    assert!(page.contains(" CET") || page.contains(" CEST"));
    let written: Value = serde_json::from_str(&read("report.json")).unwrap();
    let entries = written["timeline"].as_array().unwrap().len();
    assert_eq!(read("entries.jsonl").lines().count(), entries);

    let all = person.run_json(&format!("{report} --for ehds --for c5 --for part11"));
    let rows = all["checklists"].as_array().unwrap().iter();
    let findings =
        rows.flat_map(|list| list["rows"].as_array().unwrap()).flat_map(|row| row["findings"].as_array().unwrap());
    let commands: BTreeSet<(&str, Option<&str>)> =
        findings.filter_map(|finding| Some((finding["command"].as_str()?, finding["transaction"].as_str()))).collect();
    assert!(commands.len() > 10, "{commands:?}");
    for (command, transaction) in commands {
        let shown = person.paste(command).expect_exit(0);
        let is_there = |id: &str| shown.lines().any(|line| line.starts_with(&format!("{id} (")));
        assert!(transaction.is_none_or(is_there), "{command}: {shown}");
    }

    // The longest permitted checklist is printed as one table cell, which exceeds the maximum formatting width.
    let row = json!({"number": "7.1", "asks": "Changes to the logs can be detected", "facts": ["whole"]});
    let own = json!({"title": "Our controls", "source": "Handbook", "date": "2027", "rows": vec![row; 2000]});
    fs::write(scratch.path().join("own.json"), own.to_string()).unwrap();
    let said = person.run_line(&format!("{report} --for own.json")).expect_exit(0);
    assert!(said.contains("2000 shown, 0 partly shown"));

    let why = person.run_line(&format!("{report} --for gdpr")).expect_exit(2);
    assert!(why.contains("checklist (ehds, c5, part11)"), "{why}");
}
