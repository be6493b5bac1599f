//! Tests that a recovery drill predicts the outcome of a real recovery.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;
use suites::{Result, SeededRng, cgs, copy_directory, scratch};

use crate::drill::lost::lost_service;

/// Default number of recovery drills. Set `CGS_REHEARSALS` to override it.
const DRILL_COUNT: u64 = 3;

/// Exit code when too few members have completed a recovery drill, which is the case in this test.
const NOT_AS_EXPECTED: i32 = 13;

/// Truncates the ledger at a random byte, as if the last backup had been interrupted there.
fn truncate_ledger(ledger: &Path, dice: &mut SeededRng) -> Result<()> {
    let mut files: Vec<(u64, PathBuf)> = Vec::new();
    for file in fs::read_dir(ledger)? {
        let file = file?.path();
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let start = name.strip_prefix("ledger_").and_then(|range| range.split(['-', '.']).next()?.parse().ok());
        files.extend(start.map(|start| (start, file)));
    }
    files.sort();
    let total = files.len() as u64;
    // Keep the first chunk, because recovery needs the transactions that created the service.
    let last = usize::try_from(1 + dice.below(total - 1))?;
    for (_, later) in files.iter().skip(last + 1) {
        fs::remove_file(later)?;
    }
    let (start, file) = files.get(last).ok_or("there is no file to cut")?;
    let mut bytes = fs::read(file)?;
    let length = 8 + dice.below(bytes.len() as u64 - 8);
    bytes.truncate(usize::try_from(length)?);
    // Mark the chunk as incomplete: a chunk that is still being written has no table of entry positions.
    bytes.iter_mut().take(8).for_each(|byte| *byte = 0);
    fs::remove_file(file)?;
    Ok(fs::write(ledger.join(format!("ledger_{start}")), bytes)?)
}

/// Returns the contents of every file in a directory, keyed by path.
fn contents(directory: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut contents = BTreeMap::new();
    for file in fs::read_dir(directory)? {
        let file = file?.path();
        contents.insert(file.clone(), fs::read(file)?);
    }
    Ok(contents)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_drill_predicts_recovery_and_changes_nothing() -> Result<()> {
    let lost = lost_service().await?;
    let mut dice = SeededRng::roll()?;
    let text = std::env::var("CGS_REHEARSALS").ok();
    let count = text.map_or(Ok(DRILL_COUNT), |text| text.parse())?;
    for number in 0..count {
        let copy = scratch("drill-rehearsed")?.join("copy");
        copy_directory(&lost.ledger(), &copy)?;
        truncate_ledger(&copy, &mut dice)?;
        let before = contents(&copy)?;
        let place = copy.display().to_string();
        let certificate = scratch("drill-certificate")?.join("service_cert.pem");
        fs::write(&certificate, &lost.identity)?;
        let certificate = certificate.display().to_string();
        let arguments = ["service", "rehearse", &place, "--service-cert", &certificate, "--output", "json"];
        let rehearsed = cgs(&scratch("drill-nobody")?, &arguments)?;
        assert_eq!(contents(&copy)?, before, "rehearsal {number}");
        assert_eq!(rehearsed.code, NOT_AS_EXPECTED, "{rehearsed:?}");
        let found: Value = serde_json::from_str(&rehearsed.stdout)?;
        let mut node = lost.prepare("drill-rehearsed-node", &copy)?;
        let started = node.start().await;
        println!("rehearsal {number}: {} of {place}", found["remains"]["lastTransactionId"]);
        assert_eq!(found["isRecoverable"], started.is_ok(), "{found}: {started:?}");
        if started.is_err() {
            continue;
        }
        let recoveries = node.api(None)?.get("/node/service/recoveries").await?.expect_status(200)?.json()?;
        let last = recoveries["recoveries"].as_array().and_then(|all| all.last()).ok_or("no recovery")?;
        assert_eq!(found["remains"]["lastTransactionId"], last["lastTransactionId"]);
        assert_eq!(found["holders"].as_array().map(Vec::len), Some(3), "{found}");
        node.kill()?;
    }
    Ok(())
}
