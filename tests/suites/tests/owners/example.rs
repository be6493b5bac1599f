//! Runs `examples/owner-keys`, whose steps are the commands in the tutorial.

use std::fs;
use std::process::Command;

use suites::{Minio, Result, Vault, cgs_binary, python, repository, run, scratch};

const TUTORIAL: &str = "examples/owner-keys/README.md";
const EXAMPLE: &str = "examples/owner-keys";

/// The example appends this to the one command that is meant to fail.
const EXPECTED_FAILURE: &str = " || echo \"The clean room did not start (exit code $?).\"";

/// Runs its arguments, and then prints the sockets that are still listening. The example uses fixed ports, so it needs
/// its own network namespace.
const WRAPPER: &str = r#"ip link set lo up && "$@" && echo "listening: [$(grep -h ' 0A ' /proc/net/tcp*)]""#;

/// Returns the contents of the tutorial's code blocks whose info string starts with `info`.
fn blocks(info: &str) -> Result<String> {
    let page = fs::read_to_string(repository().join(TUTORIAL))?;
    let blocks = page.split("```").skip(1).step_by(2);
    let selected = blocks.filter(|block| block.starts_with(info));
    Ok(selected.filter_map(|block| Some(block.split_once('\n')?.1)).collect())
}

fn example_file(name: &str) -> Result<String> {
    Ok(fs::read_to_string(repository().join(EXAMPLE).join(name))?)
}

#[test]
fn tutorial_shows_exactly_the_steps_of_the_example() -> Result<()> {
    let commands = |script: String| -> Vec<String> {
        let lines = script.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| line.replace(EXPECTED_FAILURE, "")).collect()
    };
    assert_eq!(commands(blocks("sh reader")?), commands(example_file("steps.sh")?));
    assert_eq!(blocks("python reader")?, example_file("readmissions.py")?);
    Ok(())
}

#[test]
#[ignore = "needs Vault, MinIO, user namespaces"]
fn example_reaches_a_reviewed_result_and_stops_its_servers() -> Result<()> {
    let directory = scratch("owners-example")?;
    let programs = [cgs_binary(), python(), Vault::program()?].map(|program| program.with_file_name(""));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = programs.into_iter().chain([Minio::programs()?]).chain(std::env::split_paths(&path));
    let mut command = Command::new("unshare");
    command
        .args(["--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"])
        .args(["sh", "-c", WRAPPER, "sh"])
        .arg(repository().join(EXAMPLE).join("run.sh"))
        .env("PATH", std::env::join_paths(path)?)
        .env("PYTHONPATH", repository().join("packages/python/src"))
        .env("HOME", directory.join("home"))
        .env("TMPDIR", &directory);
    let output = run(&mut command)?;
    let said = format!("{}{}", output.stdout, output.stderr);
    fs::write(directory.join("output.txt"), &said)?;
    assert_eq!(output.code, 0, "{said}");
    assert!(said.contains("(exit code 13)") && said.contains("listening: []"), "{said}");
    // In the tutorial's sample output, `…` marks what differs between runs.
    for part in blocks("text")?.split(['\n', '…']) {
        assert!(said.contains(part.trim()), "the example did not print {part:?}:\n{said}");
    }
    for settings in [".config", ".mc", ".vault-token"] {
        let changed = directory.join("home").join(settings).exists();
        assert!(!changed, "the example wrote to ~/{settings}");
    }
    Ok(())
}
