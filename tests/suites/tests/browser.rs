//! Tests the web UI in a real browser by running the scripts in `tests/browser`.

use std::process::Command;

use suites::{Result, python, repository};

/// The only script that needs the job sandbox.
const JOBS: &str = "tests/browser/test_jobs.py";

/// Runs the scripts in one process, so that they can share the browser and a completed demo. Setting those up takes
/// longer than most scripts do.
#[test]
#[ignore = "needs Chromium, oidc-provider"]
fn web_ui_passes_browser_tests() -> Result<()> {
    pytest(&["tests/browser", "--ignore", JOBS])
}

#[test]
#[ignore = "needs Chromium, bubblewrap, a working job sandbox"]
fn web_ui_approves_runs_and_reviews_jobs() -> Result<()> {
    pytest(&[JOBS])
}

/// Runs pytest and prints its output. The run as a whole has no time limit, because `tests/browser/conftest.py` limits
/// each test.
fn pytest(selection: &[&str]) -> Result<()> {
    let output = Command::new(python())
        .args(["-m", "pytest", "-v", "--tb=short", "--durations=5"])
        .args(["-p", "no:cacheprovider"])
        .args(selection)
        .current_dir(repository())
        // Do not load other packages' pytest plugins, which would only slow the run down.
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .output()?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    print!("{stdout}{stderr}");
    if !output.status.success() {
        return Err(format!("pytest {} failed ({})", selection.join(" "), output.status).into());
    }
    Ok(())
}
