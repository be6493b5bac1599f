//! Tests the OpenAPI descriptions with schemathesis, which generates valid and invalid requests and checks the
//! responses against the descriptions.
//!
//! Every run sends the systematic requests for all operations. Random requests take much longer to generate, so they are
//! only added if `EVERY_PLACE` is set, as in `cargo xtask seeds`.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use suites::{Result, World, python, repository, run, scratch};

/// Probability of using a known parameter value instead of a random string.
const KNOWN_VALUE_PROBABILITY: f32 = 0.8;

#[tokio::test]
async fn responses_match_openapi_description() -> Result<()> {
    let mut world = World::start("openapi").await?;
    world.generate_keys().await?;
    let directory = scratch("openapi-run")?;
    let config = directory.join("schemathesis.toml");
    let usual = std::fs::read_to_string(repository().join("tests/openapi/schemathesis.toml"))?;
    std::fs::write(&config, format!("{}\n{usual}\n{}", connection_settings(&world), parameter_settings(&world)?))?;
    let mut failures = String::new();
    for actor in ["app", "gov", "node"] {
        let said = run_schemathesis(&config, &directory, &format!("{}/{actor}/api", world.node.url()))?;
        assert!(!world.node.has_exited()?, "the node did not survive /{actor}:\n{}", world.node.log_tail());
        println!(
            "/{actor}: {}",
            said.1.lines().rev().find(|line| line.contains("generated")).unwrap_or_default().trim()
        );
        if !said.0 {
            let _ = write!(failures, "/{actor}:\n{}", said.1);
        }
    }
    assert!(failures.is_empty(), "{failures}");
    Ok(())
}

/// Runs schemathesis, and returns whether it succeeded along with its output.
fn run_schemathesis(config: &Path, directory: &Path, description: &str) -> Result<(bool, String)> {
    let program = python().with_file_name("schemathesis");
    let mut command = Command::new(program);
    command.current_dir(directory).arg("--config-file").arg(config).args(["run", "--no-color", description]);
    if std::env::var_os("EVERY_PLACE").is_none() {
        command.arg("--phases=examples,coverage");
    }
    let finished = run(&mut command)?;
    Ok((finished.code == 0, format!("{}{}", finished.stdout, finished.stderr)))
}

/// Returns the schemathesis connection settings: the hooks file, the trusted certificate and the client identity.
fn connection_settings(world: &World) -> String {
    let first = world.consortium.first();
    format!(
        "hooks = {}\ntls-verify = {}\nrequest-cert = {}\nrequest-cert-key = {}",
        json!(repository().join("tests/openapi/hooks.py")),
        json!(world.node.service_certificate()),
        json!(first.certificate_file),
        json!(first.key_file),
    )
}

/// Returns schemathesis settings with known parameter values, so that generated requests get past the initial checks.
fn parameter_settings(world: &World) -> Result<String> {
    let shown = world.room.full_request(&json!({"value": "v"}))?;
    let ids = json!(["c", "d", "md", "ud", "p-ud", "p-decided", "i", world.user_id(), "execution", "telemetry"]);
    let people = json!([world.consortium.first().id, world.invited.id, world.user.id]);
    let one = |pointer: &str| json!([shown.pointer(pointer).unwrap_or(&Value::Null)]);
    let places = [
        (
            "ids",
            ids,
            vec![
                "path.contractId",
                "path.documentId",
                "path.proposalId",
                "path.option",
                "path.identityId",
                "path.invitationId",
                "body.contractId",
            ],
        ),
        ("people", people, vec!["path.memberId", "path.userId", "body.approvers.[*].approverId"]),
        ("evidence", one("/attestation/evidence"), vec!["body.attestation.evidence"]),
        ("endorsements", one("/attestation/endorsements"), vec!["body.attestation.endorsements"]),
        ("key", one("/encrypt/publicKey"), vec!["body.encrypt.publicKey", "body.sign.publicKey"]),
        ("signature", one("/sign/signature"), vec!["body.sign.signature"]),
        ("data", one("/data"), vec!["body.data"]),
    ];
    let mut dictionaries = String::new();
    let mut parameters = String::from("[parameters]\n");
    for (name, values, used) in places {
        writeln!(dictionaries, "[dictionaries.{name}]\nvalues = {values}")?;
        for place in used {
            writeln!(
                parameters,
                "\"{place}\" = {{ dictionary = \"{name}\", probability = {KNOWN_VALUE_PROBABILITY} }}"
            )?;
        }
    }
    Ok(dictionaries + &parameters)
}
