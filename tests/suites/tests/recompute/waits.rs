//! Audits a member's removal by all other members after the 30-day waiting period, and forgeries of its timestamps. The
//! ledger comes from the `years` suite, which advances the clock.

use std::process::Command;

use serde_json::Value;
use suites::{chunks, forge::Tables, repository, run, scratch};

use crate::recompute::{Result, assert_both_audits_pass, forgery, recompute};

const WAITS: &str = "public:cgs.waiting_decisions";
const DAY: i64 = 86_400;

#[test]
fn d43_removal_after_waiting_period_is_recomputed() -> Result<()> {
    let directory = scratch("recompute-waits")?;
    let archive = repository().join("tests/data/member-removed.tar.xz");
    run(Command::new("tar").arg("xJf").arg(archive).arg("-C").arg(&directory))?.expect_success("tar")?;
    let ledger = directory.join("ledger");
    assert_both_audits_pass(&ledger, &directory.join("service_cert.pem"))?;

    let entries = chunks::read(&ledger)?;
    let forgeries = [("too-early", too_early as fn(&mut Tables) -> Option<String>), ("shorter", shorter)];
    for (name, forge) in forgeries {
        let copy = directory.join(name);
        let (seqno, expected) = forgery::write_forged_ledger(&entries, forge, &copy)?.ok_or("nowhere to forge")?;
        let found = recompute(&copy, &["--json"])?;
        let report: Value = serde_json::from_str(&found.stdout)?;
        let differences = report["differences"].as_array().ok_or("the report has no differences")?;
        assert!(
            found.code == 1 && differences.iter().all(|difference| difference["seqno"] == seqno),
            "{name}: {report}"
        );
        let is_expected = |difference: &Value| difference["what"].as_str().is_some_and(|what| what.contains(&expected));
        assert!(differences.iter().any(is_expected), "{name}: {report}");
    }
    Ok(())
}

/// Forges the record so that the removal takes effect a day before the waiting period ends.
fn too_early(tables: &mut Tables) -> Option<String> {
    let until = change(tables, |wait| {
        let until = wait["until"].as_i64()?;
        *wait.get_mut("over")? = (until - DAY).into();
        Some(until)
    });
    until.map(|_| "public:ccf.gov.proposals_info".into())
}

/// Forges the record so that the waiting period is one day shorter.
fn shorter(tables: &mut Tables) -> Option<String> {
    let until = change(tables, |wait| {
        let until = wait["until"].as_i64()?;
        wait["until"] = (until - DAY).into();
        Some(until)
    });
    until.map(|_| WAITS.into())
}

fn change(tables: &mut Tables, change: impl Fn(&mut Value) -> Option<i64>) -> Option<i64> {
    let value = tables.get_mut(WAITS)?.values_mut().next()?.as_mut()?;
    let mut record: Value = serde_json::from_slice(value).ok()?;
    let changed = change(&mut record)?;
    *value = record.to_string().into_bytes();
    Some(changed)
}
