//! Tests the service as a transparency ledger, using third-party tools instead of `cgs`.

use std::path::Path;

use serde_json::{Value, json};
use suites::{
    Consortium, KeyFolder, Node, Result, Settings, action, cgs, run_with_statements, scratch, wait_until_recovered,
};

/// Runs `cgs` as the first member, and returns the JSON output.
fn run_json(profiles: &Path, arguments: &[&str]) -> Result<Value> {
    let arguments = [arguments, &["--output", "json"]].concat();
    let said = cgs(profiles, &arguments)?.expect_success(&arguments.join(" "))?;
    Ok(serde_json::from_str(&said)?)
}

/// Writes the service's published keys to the location where pyscitt expects them.
async fn write_keys(node: &Node, directory: &Path) -> Result<()> {
    let keys = node.api(None)?.get("/.well-known/scitt-keys").await?.expect_status(200)?;
    std::fs::create_dir_all(directory.join("keys"))?;
    Ok(std::fs::write(directory.join("keys/service.cbor"), &keys.body)?)
}

/// Has a publisher sign and register a statement with pyscitt. Registration succeeds only after the members have
/// admitted the publisher.
async fn publish(node: &Node, consortium: &Consortium, files: &str) -> Result<()> {
    let made = run_with_statements("statements.py", &["issuer", files])?;
    let issuer = made.expect_success("statements.py issuer")?;
    let certificate = node.service_certificate().display().to_string();
    let url = node.url();
    let register = ["register", files, url.as_str(), certificate.as_str()];
    let register = || run_with_statements("statements.py", &register);
    let refused = register()?;
    assert!(refused.code != 0 && refused.stderr.contains("CallerNotAuthorized"), "{refused:?}");
    let admission = action("set_statement_publisher", &json!({"issuer": issuer, "subjects": ["helio/model"]}));
    consortium.pass(&node.api(None)?, &[admission]).await?;
    register()?.expect_success("statements.py register")?;
    Ok(())
}

fn verify_with_others(files: &str, number: usize) -> Result<()> {
    let said = run_with_statements("statements.py", &["verify", files])?;
    let said = said.expect_success("statements.py verify")?;
    assert!(said.starts_with(&format!("{number} statements verify")), "{said}");
    Ok(())
}

/// The statements must also verify after a recovery, which gives the service a new key.
#[tokio::test]
async fn external_tools_verify_decision_and_release_statements() -> Result<()> {
    let directory = scratch("statements")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let api = node.api(None)?;
    let contract = json!({"contractId": "trial", "contract": {"data": "helio pays 10"}});
    let proposal = consortium.pass(&api, &[action("set_contract", &contract)]).await?;
    let profiles = directory.join("cli");
    node.log_in(&profiles, "first", consortium.first(), &[])?.expect_success("cgs login")?;

    let files = directory.join("files");
    std::fs::create_dir(&files)?;
    let place = files.display().to_string();
    let decided = files.join("trial.cose").display().to_string();
    let get = ["receipt", "get", "trial", "--format", "statement", "--file", &decided];
    let first = run_json(&profiles, &get)?;
    assert_eq!(run_json(&profiles, &get)?, first, "a decision is stated once");
    let proven = &run_json(&profiles, &["receipt", "verify", &decided])?["statement"];
    assert_eq!(proven["isDecision"], true);
    assert_eq!(proven["subject"], "contracts/trial");
    assert_eq!(proven["payload"]["proposalId"], proposal);
    assert_eq!(proven["payload"]["actions"][0]["args"]["contract"]["data"], "helio pays 10");
    write_keys(&node, &files).await?;
    publish(&node, &consortium, &place).await?;
    let number = std::fs::read_dir(&files)?.flatten().filter(|file| file.path().extension() == Some("cose".as_ref()));
    let number = number.count();
    verify_with_others(&place, number)?;

    let earlier = node.identity()?;
    let old_certificate = directory.join("old_cert.pem").display().to_string();
    std::fs::write(&old_certificate, &earlier)?;
    node.stop().await?;
    let settings = Settings::on_free_port()?;
    let mut recovered = Node::for_recovery(&directory.join("recovered"), &node.ledger(), &earlier, settings)?;
    recovered.start().await?;
    consortium.recover(&recovered, &keys, &earlier).await?;
    wait_until_recovered(&recovered).await?;
    write_keys(&recovered, &files).await?;
    let transaction = first["transactionId"].as_str().unwrap_or_default();
    let api = recovered.api(None)?;
    let again = api.get(&format!("/entries/{transaction}/statement")).await?.expect_status(200)?;
    let fetched = files.join("fetched.cose");
    std::fs::write(&fetched, &again.body)?;
    verify_with_others(&place, number + 1)?;
    let fetched = fetched.display().to_string();
    let certificate = recovered.service_certificate().display().to_string();
    let mut signers = Vec::new();
    for (file, certificate) in [(&decided, &old_certificate), (&fetched, &certificate)] {
        let shown = run_json(&profiles, &["receipt", "verify", file, "--service-cert", certificate])?;
        assert_eq!(shown["statement"]["isDecision"], true, "{file}");
        signers.push(shown["statement"]["signedBy"].clone());
    }
    assert_eq!(signers[0], signers[1], "the earlier identity");
    let refused = cgs(&profiles, &["receipt", "verify", &decided, "--service-cert", &certificate])?;
    assert!(refused.code == 14 && refused.stderr.contains("after a recovery"), "{refused:?}");
    Ok(())
}
