//! Checks that the memory use of the process in which `tools/audit` runs scripts does not grow with the number of
//! decisions in the ledger.
//!
//! `CGS_PROPOSALS` sets the number of proposals, and `CGS_WRITES` sets the number of drafts written before each
//! proposal. `cargo xtask test --keep-files` keeps the ledger.

use std::process::Command;

use serde_json::json;
use suites::{Result, action, open_service, python, repository, run};

const PROPOSALS: usize = 60;
/// Peak memory limit. If the script process were never replaced, it would grow by about 3 MiB per decision.
const MAX_MIB: u64 = 200;

/// A Python script that runs a program and prints the peak memory of its largest process, in KiB.
const PEAK_MEMORY_SCRIPT: &str = "import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=sys.stderr)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)";

#[tokio::test]
async fn audit_memory_does_not_grow_with_decision_count() -> Result<()> {
    let proposals = env_number("CGS_PROPOSALS", PROPOSALS)?;
    let writes = env_number("CGS_WRITES", 1)?;
    let (_, mut node, consortium) = open_service("recompute-growth").await?;
    let anybody = node.api(None)?;
    let member = node.api(Some(consortium.first()))?;
    for proposal in 0..proposals {
        let contract = json!({"data": format!("contract {proposal}, {}", "and its text ".repeat(75))});
        for write in 0..writes {
            member.put(&format!("/app/contracts/c{proposal}-{write}"), &contract).await?.expect_status(200)?;
        }
        let accepted = json!({"contractId": format!("c{proposal}-0"), "contract": contract});
        consortium.pass(&anybody, &[action("set_contract", &accepted)]).await?;
    }
    node.kill()?;
    let mut audit = Command::new(python());
    audit
        .args(["-c", PEAK_MEMORY_SCRIPT, "node"])
        .arg(repository().join("tools/audit/recompute.mjs"))
        .arg(node.ledger());
    let peak = run(&mut audit)?.expect_success("recompute.mjs")?.trim().parse::<u64>()? / 1024;
    println!("{proposals} proposals: {peak} MiB");
    assert!(peak < MAX_MIB, "{peak} MiB for {proposals} proposals");
    Ok(())
}

#[test]
fn audit_scripts_are_isolated_from_each_other() -> Result<()> {
    let folder = repository().join("tools/audit");
    run(Command::new("node").args(["--test", "."]).current_dir(folder))?.expect_success("node --test").map(drop)
}

fn env_number(variable: &str, default: usize) -> Result<usize> {
    Ok(std::env::var(variable).map_or(Ok(default), |text| text.parse())?)
}
