//! Tests the web UI in a real browser by running the scripts in `tests/browser`.

use std::process::Command;

use suites::{Result, python, repository, run};

/// Runs all browser scripts in one process, so that they can share the browser and a completed demo. Setting those up
/// takes longer than most scripts do.
#[test]
#[ignore = "needs Chromium, oidc-provider"]
fn web_ui_passes_browser_tests() -> Result<()> {
    let mut command = Command::new(python());
    command.args([
        "-m",
        "pytest",
        "-v",
        "--tb=short",
        "-p",
        "no:cacheprovider",
        "--durations=5",
    ]);
    // Do not load other packages' pytest plugins, which would only slow the run down.
    command.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
    let done = run(command.arg(repository().join("tests/browser")))?;
    print!("{}", done.expect_success("tests/browser")?);
    Ok(())
}
