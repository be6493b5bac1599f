//! End-to-end tests of the `cgs` command line.

mod small_binaries;

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use suites::{ProgramOutput, Result, cgs_binary, copy_directory, python, repository, run, scratch};

fn cgs(arguments: &[&str]) -> Result<ProgramOutput> {
    run(Command::new(cgs_binary()).args(arguments))
}

/// Runs `cgs demo`, the first command in the README, and verifies the resulting files with external tools.
#[test]
fn demo_runs_to_completion() -> Result<()> {
    let directory = scratch("demo")?;
    let started = Instant::now();
    let place = directory.display().to_string();
    let said = cgs(&["demo", "--dir", &place])?.expect_success("cgs demo")?;
    println!("{said}\n{:.2} s", started.elapsed().as_secs_f64());
    let file = |name: &str| directory.join(name);
    let script = |name: &str| {
        let mut command = Command::new(python());
        command.arg(repository().join("tests/interop").join(name));
        command
    };
    let service = file("node/service_cert.pem");
    let mut ledger = script("ledger.py");
    ledger.arg(file("node/ledger")).arg("--receipts").arg(file("receipts")).arg("--service-cert").arg(&service);
    run(&mut ledger)?.expect_success("ledger.py")?;
    let mut receipts = script("receipts.py");
    run(receipts.arg(file("receipts")).arg("--service-cert").arg(&service))?.expect_success("receipts.py")?;
    let mut token = script("id_token.py");
    token.arg(file("issued/token.txt")).arg(file("issued/jwks.json"));
    token.args(["https://cgs.example/oidc", "api://cloud.example", "sepsis-early-warning"]);
    run(&mut token)?.expect_success("id_token.py")?;
    let mut openssl = Command::new("openssl");
    openssl.args(["verify", "-verify_hostname", "sepsis.example", "-CAfile"]);
    openssl.arg(file("issued/authority.pem")).arg(file("issued/certificate.pem"));
    run(&mut openssl)?.expect_success("openssl verify")?;
    Ok(())
}

#[test]
fn ledger_verify_accepts_genuine_ledger_and_explains_tampering() -> Result<()> {
    let stored = scratch("genuine-ledger")?;
    let archive = repository().join("tests/data/released/b4d24f8-three-nodes.tar.xz");
    run(Command::new("tar").arg("xJf").arg(archive).arg("-C").arg(&stored))?.expect_success("tar")?;
    let genuine = stored.join("node-0/ledger");
    verify(&genuine)?.expect_success("cgs ledger verify")?;
    let changed = scratch("changed-ledger")?;
    copy_directory(&genuine, &changed)?;
    let chunk = changed.join("ledger_1-22.committed");
    let mut bytes = std::fs::read(&chunk)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&chunk, bytes)?;
    let finished = verify(&changed)?;
    let said = format!("{}{}", finished.stdout, finished.stderr);
    assert_ne!(finished.code, 0, "{said}");
    assert!(said.contains("ledger_1-22.committed"), "the file is not named: {said}");
    Ok(())
}

fn verify(ledger: &Path) -> Result<ProgramOutput> {
    cgs(&["ledger", "verify", "--any-service", &ledger.display().to_string()])
}
