//! The web page in a real browser: the scripts of `tests/browser`.

use std::process::Command;

use suites::{Result, python, repository, run};

/// Runs all scripts in one process: they share the browser and a finished demonstration, which take longer to start than most of them.
#[test]
#[ignore = "needs Chromium, oidc-provider"]
fn members_work_on_their_pages() -> Result<()> {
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
    // Plugins of other packages would only cost time.
    command
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .env("PYTHONDONTWRITEBYTECODE", "1");
    let done = run(command.arg(repository().join("tests/browser")))?;
    print!("{}", done.succeeded("tests/browser")?);
    Ok(())
}
