//! `cgs-node` and `cgs-sidecar` behave like the corresponding commands of `cgs`.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use suites::{
    API_VERSION, KeyFolder, Node, Result, Settings, action, cgs_binary, node_binary, open_service, run, scratch,
    sidecar_binary,
};

/// Only `cgs` suggests its own commands (D239).
const FULL_BINARY_HINT: &str = ". To create a configuration, run `cgs node init my-service`";

/// Runs a command line with `cgs` and with the `small` binary, and compares their exit codes and output.
fn assert_same_behaviour(small: PathBuf, directory: &Path, line: &str, code: i32) -> Result<()> {
    let [full, small] = [cgs_binary(), small].map(|binary| {
        let mut command = Command::new(std::path::absolute(binary)?);
        command.env_clear().env("AWS_LC_SYS_NO_JITTER_ENTROPY", "1");
        let finished = run(command.current_dir(directory).args(line.split(' ')))?;
        Result::Ok((finished.code, finished.stdout, finished.stderr))
    });
    let (mut full, small) = (full?, small?);
    full.2 = full.2.replace(FULL_BINARY_HINT, "");
    assert_eq!(small, full, "{line}");
    assert_eq!(small.0, code, "{line}: {}", small.2);
    Ok(())
}

#[test]
fn node_output_and_exit_codes_match_the_full_binary() -> Result<()> {
    let directory = scratch("small-node-check")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    for (line, code) in [
        ("node check node.json", 0),
        ("--output json node check node.json", 0),
        ("node check node.json --new-service -o json", 0),
        ("node check absent.json", 1),
        ("node --config absent.json", 1),
    ] {
        assert_same_behaviour(node_binary(), node.directory(), line, code)?;
    }
    Ok(())
}

#[test]
fn sidecar_errors_and_exit_codes_match_the_full_binary() -> Result<()> {
    let directory = scratch("small-sidecar-errors")?;
    for (line, code) in [
        ("sidecar", 2),
        ("sidecar --port none", 2),
        ("sidecar --endpoint https://127.0.0.1:1 --service-cert absent.pem", 1),
        ("sidecar --endpoint https://127.0.0.1:1 --pin-json {} --output json", 1),
        ("sidecar --endpoint https://127.0.0.1:1 --pin https://ada:secret@pins.example", 1),
    ] {
        assert_same_behaviour(sidecar_binary(), &directory, line, code)?;
    }
    Ok(())
}

#[tokio::test]
async fn node_runs_ballot_scripts_and_reports_its_own_digest() -> Result<()> {
    let (directory, node, consortium) = open_service("small-node-serves").await?;
    let api = node.api(None)?;
    let data = json!({"member_id": consortium.members[2].id, "member_data": {}});
    let created = consortium.propose(&api, 0, &[action("set_member_data", &data)]).await?.json()?;
    let proposal = created["proposalId"].as_str().ok_or("the response has no proposal ID")?;
    let ballot = json!({"ballot": "export function vote (proposal) { return 6 * 7 === 42 }"}).to_string();
    let mut state = created.clone();
    for member in &consortium.members {
        if state["proposalState"] == "Open" {
            let path = format!("/gov/members/proposals/{proposal}/ballots/{}:submit?{API_VERSION}", member.id);
            let signed = member.sign("ballot", Some(proposal), ballot.as_bytes())?;
            state = api.post_signed(&path, signed).await?.expect_status(200)?.json()?;
        }
    }
    assert_eq!(state["proposalState"], "Accepted", "{state}");

    let profiles = directory.join("profiles");
    node.log_in(&profiles, "first", consortium.first(), &[])?.expect_success("cgs login")?;
    let digest = hex::encode(crypto::sha256_of(std::fs::File::open(node_binary())?)?);
    let verify = ["service", "verify", "--accept", "virtual-platform", "--expect-build", &digest];
    suites::cgs(&profiles, &verify)?.expect_success("cgs service verify")?;
    Ok(())
}
