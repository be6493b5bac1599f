//! Tests `cgs contract create --for`, and the commands that show a contract's purpose and data.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use serde_json::{Value, json};

use crate::support::{TestUser, open_service};

const TEXT: &str = "# Study\n\nOnly totals leave.\n";
const TERMS: &str = "--party member0 --reviewer member0 --recipient member0";

#[track_caller]
fn assert_prints(person: &TestUser, line: &str, part: &str) {
    let said = person.run_line(line).expect_exit(0);
    assert!(said.contains(part), "{part:?} is missing from:\n{said}");
    assert!(!said.contains("cgs-purpose"), "{said}");
}

#[test]
#[ignore = "slow"]
fn purpose_stays_with_a_contract_from_draft_to_replacement() {
    let (_scratch, _node, founder) = open_service();
    let file = |name: &str| founder.directory.join(name);
    let show = |id: &str| founder.run_json(&format!("contract show {id}"));
    let version = |saved: &Value| saved["version"].as_str().unwrap().to_owned();
    fs::write(file("study.md"), TEXT).unwrap();

    let create = "contract create study --file study.md --for jobs";
    assert!(founder.run_line(create).expect_exit(2).contains("--reviewer"));
    assert!(founder.run_line(&format!("{create} {TERMS} --budget privacy:1")).expect_exit(2).contains("bypass"));
    founder.run_line("contract show study").expect_exit(4);
    let first = version(&founder.run_json(&format!("{create} {TERMS}")));
    assert_prints(&founder, "contract show study --to copy.md", "jobs, so tables are imported");
    assert_eq!(fs::read_to_string(file("copy.md")).unwrap(), TEXT);

    // Both edits start from the first version, so the second is merged.
    let update = format!("contract update study --file copy.md --version {first}");
    assert_prints(&founder, &format!("{update} --for queries"), "privacy of people: rho 1");
    fs::write(file("copy.md"), format!("{TEXT}\nNo rows.\n")).unwrap();
    assert_prints(&founder, &format!("{update} --merge"), "-jobs\n+queries");
    assert_prints(&founder, &format!("contract diff study --from {first}"), "-jobs\n+queries");
    founder.run_json("contract propose study");
    assert_prints(&founder, "proposal show study", "queries, so tables are published");
    founder.approve("study").expect_exit(0);
    assert_eq!(show("study")["purpose"], "queries");

    founder.run_json("export agreement");
    let exported = fs::read_to_string(file("agreement/consortium.yaml")).unwrap();
    assert!(exported.contains("for: queries"), "{exported}");
    founder.run_line("plan agreement --check").expect_exit(0);
    fs::write(file("agreement/consortium.yaml"), exported.replace("for: queries", "for: none")).unwrap();
    assert!(founder.run_line("plan agreement").expect_exit(5).contains("different purpose"));

    // A key alone is no table.
    founder.run_json("room keygen host.key");
    founder.run_json("policy propose study --trusted-host host.key.pub --operator member0 --vote");
    founder.write_data_key("data.key");
    founder.encrypt("data.key", "study.md", "study.md.age");
    founder.run_json("data grant study study --only study.md.age --allow-trusted-host");
    assert_prints(&founder, "data list study", "member0/study: file (md), 0.");
    assert!(founder.run_json("data list study")[0]["grantedAt"].is_i64());
    let status = founder.run_json("status study");
    assert_eq!(status["steps"][3], json!({"step": "data", "done": false, "summary": "No table published"}));
    assert_eq!(status["next"]["command"], "cgs data provide study PATH --allow-trusted-host");

    let replace = format!("--file study.md --replaces study {TERMS}");
    founder.run_json(&format!("contract create sealed {replace} --sealed"));
    assert_eq!([&show("sealed")["purpose"], &show("sealed")["text"]], ["queries", TEXT]);
    founder.run_json("contract propose sealed");
    assert_prints(&founder, "proposal show sealed", "queries, so tables are published");
    founder.run_json(&format!("contract create plain {replace} --for none"));
    assert_prints(&founder, "contract show plain", "purpose:  [-queries-]");
    assert_eq!([&show("plain")["purpose"], &show("plain")["data"]], [&Value::Null, &json!(TEXT)]);
}
