//! Audits the removal of drafts and the deletion of secrets, including forged removals.

use serde_json::{Value, json};
use suites::{Consortium, KeyFolder, Node, Settings, chunks, forge::Tables, scratch};

use crate::recompute::{Result, forgery, recompute};

const AUTHORS: &str = "public:cgs.authors.contracts";
const CONTRACTS: &str = "public:contracts";
const DELETED: &str = "public:cgs.deleted_secrets";

#[tokio::test]
async fn audit_detects_removal_by_wrong_member() -> Result<()> {
    let directory = scratch("removals")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    let consortium = Consortium::from_keys(&keys)?;
    consortium.activate_and_open(&node).await?;
    let member = node.api(Some(consortium.first()))?;
    member.put("/app/contracts/c", &json!({"data": 1})).await?.expect_status(200)?;
    member.put("/app/contracts/c/secrets/s", &json!({"value": "v"})).await?.expect_status(200)?;
    for path in ["/app/contracts/c/secrets/s/delete", "/app/contracts/c/delete"] {
        member.send(reqwest::Method::POST, path, "application/json", Vec::new()).await?.expect_status(200)?;
    }
    // Have the members sign the state digest, so that the last member signature covers the removed drafts and deleted
    // secrets.
    consortium.activate(&node.api(None)?).await?;
    node.kill()?;
    recompute(&node.ledger(), &["--ids"])?.expect_success("recompute.mjs")?;

    let entries = chunks::read_after_kill(&node.ledger())?;
    let forgeries =
        [("draft", forge_draft_author as fn(&mut Tables) -> Option<String>), ("secret", forge_secret_deleter)];
    for (name, forge) in forgeries {
        let copy = directory.join(name);
        let (seqno, expected) = forgery::write_forged_ledger(&entries, forge, &copy)?.ok_or("nowhere to forge")?;
        let found = recompute(&copy, &["--json"])?;
        let report: Value = serde_json::from_str(&found.stdout)?;
        let first = &report["differences"][0];
        assert_eq!((found.code, &first["seqno"]), (1, &json!(seqno)), "{name}: {report}");
        assert!(first["what"].as_str().is_some_and(|what| what.contains(&expected)), "{name}: {first}");
    }
    Ok(())
}

/// Replaces the author of a removed draft.
fn forge_draft_author(tables: &mut Tables) -> Option<String> {
    tables.get(CONTRACTS)?.values().any(Option::is_none).then_some(())?;
    change(tables, AUTHORS, "id")?;
    Some("public:contracts[c]".into())
}

/// Replaces the ID of the member that deleted a secret.
fn forge_secret_deleter(tables: &mut Tables) -> Option<String> {
    change(tables, DELETED, "id")?;
    Some("_s of contract c".into())
}

fn change(tables: &mut Tables, table: &str, name: &str) -> Option<()> {
    let value = tables.get_mut(table)?.values_mut().next()?.as_mut()?;
    let mut record: Value = serde_json::from_slice(value).ok()?;
    record[name] = "ef".repeat(32).into();
    *value = record.to_string().into_bytes();
    Some(())
}
