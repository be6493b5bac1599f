//! Runs the conformance kit against a new node. Every response must match the recorded response from Azure CGS.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use suites::{KeyFolder, Node, Result, Settings, evidence, python, repository, run, scratch};

/// Number of areas in the conformance scenario that have expected responses.
const AREAS: usize = 25;

/// The number of matching exchanges, and the total, for one conformance area.
#[derive(Clone, Copy)]
struct Score {
    matched: u64,
    total: u64,
}

#[tokio::test]
async fn responses_match_azure_cgs() -> Result<()> {
    let directory = scratch("conformance")?;
    let kit = repository().join("tests/conformance");
    let keys = directory.join("keys");
    run(Command::new(python()).arg(kit.join("make_keys.py")).arg(&keys))?.expect_success("make_keys.py")?;
    let keys = KeyFolder::existing(&keys);
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;

    let target = directory.join("info.json");
    let info = json!({
        "url": node.url(), "ca": node.service_certificate(), "keys": keys.path(), "evidence": evidence(),
    });
    std::fs::write(&target, info.to_string())?;
    let exchanges = directory.join("run");
    run_scenario(&kit, &target, &exchanges)?;
    let report = compare(&kit, &exchanges)?;
    std::fs::write(directory.join("report.txt"), &report)?;
    assert!(!node.has_exited()?, "the node did not survive the scenario:\n{}", node.log_tail());

    let scores = scores(&report)?;
    println!("{}", summary(&scores));
    assert!(scores.len() >= AREAS, "only {} areas were compared", scores.len());
    assert!(scores.values().all(|score| score.matched == score.total), "{report}");
    Ok(())
}

fn run_scenario(kit: &Path, target: &Path, out: &Path) -> Result<()> {
    let mut command = Command::new(python());
    command.arg(kit.join("run.py")).arg("--target").arg(target);
    let finished = run(command.arg("--out").arg(out))?;
    // Accept exit code 2 from `run.py`, which means that the scenario stopped early. The later comparison with the
    // recorded responses then lists the missing exchanges.
    if finished.code != 0 && finished.code != 2 {
        finished.expect_success("run.py")?;
    }
    Ok(())
}

fn compare(kit: &Path, exchanges: &Path) -> Result<String> {
    let mut command = Command::new(python());
    command.arg(kit.join("compare.py")).arg(exchanges);
    let finished = run(&mut command)?;
    let complete = finished.stdout.lines().last().is_some_and(|line| line.starts_with("matched "));
    if complete {
        Ok(finished.stdout)
    } else {
        Err(format!("compare.py: {}{}", finished.stdout, finished.stderr).into())
    }
}

/// Parses the `area: matched/total` lines of a conformance report.
fn scores(report: &str) -> Result<BTreeMap<String, Score>> {
    let mut scores = BTreeMap::new();
    for line in report.lines().filter(|line| !line.starts_with(' ')) {
        let Some((area, rest)) = line.split_once(": ") else {
            continue;
        };
        let Some((matched, total)) = rest.split(' ').next().and_then(|score| score.split_once('/')) else {
            continue;
        };
        scores.insert(area.to_owned(), Score { matched: matched.parse()?, total: total.parse()? });
    }
    Ok(scores)
}

fn summary(scores: &BTreeMap<String, Score>) -> String {
    let matched: u64 = scores.values().map(|score| score.matched).sum();
    let total: u64 = scores.values().map(|score| score.total).sum();
    let complete = scores.values().filter(|score| score.matched == score.total).count();
    format!("matched {matched} of {total}; {complete} of {} areas completely", scores.len())
}
