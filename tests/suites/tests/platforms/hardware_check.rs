//! `tools/hardware-check` inside simulated confidential VMs. `tests/hardware-check` covers the other platforms.

use std::fs;
use std::path::Path;

use attestation::snp::ChipKey;
use serde_json::{Value, json};
use simulated_guest::{KeyDistributionService, Transport};
use suites::{Result, cgs_binary, launched_by, repository, run};

use super::host::{Host, isolated};

/// Runs the script in `guest`, asserts that it leaves only its report, and returns its exit code and the report.
fn check(host: &Host, guest: &str, options: &[&str]) -> Result<(i32, Value)> {
    let home = host.directory.join(guest);
    fs::create_dir(&home)?;
    let mut command = launched_by(&host.launcher(guest), Path::new("python3"));
    command.arg("-B");
    command.arg(repository().join("tools/hardware-check/hardware_check.py"));
    command.arg("--cgs").arg(cgs_binary()).args(["--report", "report.json"]);
    for variable in ["HOME", "XDG_CONFIG_HOME", "CGS_PROFILE_DIR", "TMPDIR"] {
        command.env(variable, &home);
    }
    let output = run(command.args(options).env("CGS_PROFILE", "mine").current_dir(&home))?;
    assert_eq!(fs::read_dir(&home)?.count(), 1, "{output:?}");
    Ok((output.code, serde_json::from_slice(&fs::read(home.join("report.json"))?)?))
}

fn passed_steps(report: &Value) -> String {
    let steps = report["steps"].as_array().into_iter().flatten();
    let passed = steps.filter(|step| step["result"] == "passed");
    Vec::from_iter(passed.filter_map(|step| step["name"].as_str())).join(" ")
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn check_completes_without_the_guarantee_in_a_vm_and_omits_the_chip_id() -> Result<()> {
    isolated(async |host| {
        let (code, report) = check(&host, "google", &[])?;
        assert_eq!((code, &report["result"]), (1, &json!("passed")), "{report:#}");
        let steps = "prerequisites found verify write backup restart confirm recover audit clean-up";
        assert_eq!(passed_steps(&report), steps);
        assert_eq!(report["protection"], "memory-encrypted");
        assert_eq!(report["guarantee"]["holds"], false);
        assert_eq!(report["keysSurviveRestart"], true);
        let chip = host.chip.chip(host.chip.firmware()?, ChipKey::Vcek)?;
        let text = report.to_string();
        assert!(!text.contains(&hex::encode(chip.id())) && !text.contains("PRIVATE KEY"));
        assert_eq!(report["evidence"][0]["quote"], Value::Null);
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn check_expects_an_aws_node_to_lose_its_keys() -> Result<()> {
    isolated(async |host| {
        let server = KeyDistributionService::start(host.chip.clone(), 0, Transport::Http)?;
        let (code, report) = check(&host, "aws", &["--certificate-server", &server.url()])?;
        assert_eq!((code, &report["result"]), (1, &json!("passed")), "{report:#}");
        let steps = "prerequisites found verify write backup restart recover audit clean-up";
        assert_eq!(passed_steps(&report), steps);
        assert_eq!(report["keysSurviveRestart"], false);
        assert_ne!(server.requests(), 0);
        Ok(())
    })
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn check_fails_without_the_guest_device() -> Result<()> {
    isolated(async |host| {
        let (code, report) = check(&host, "azure-vm", &[])?;
        assert_eq!((code, &report["result"]), (1, &json!("failed")));
        assert_eq!(passed_steps(&report), "clean-up");
        Ok(())
    })
}
