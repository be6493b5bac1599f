//! Checks which public tables can change without a governance decision. Both audits are tested against every table in
//! the service's source code, so neither can miss a new table.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};
use suites::chunks::{self, Entry};
use suites::forge::{Tables, entry_with};
use suites::{audit_report, open_service, repository};

use crate::recompute::{Result, recompute};

/// Tables that can change without a governance decision, grouped by who writes them. Any table not listed here must be
/// guarded by both audits: [`audit::ungoverned_writes`] and `ungoverned-writes.mjs`.
const UNGOVERNED_TABLES: [(&str, &[&str]); 6] = [
    (
        "nodes, when they join, start and renew certificates and secrets",
        &[
            "public:ccf.gov.nodes.claims",
            "public:ccf.gov.nodes.info",
            "public:ccf.internal.encrypted_ledger_secrets",
            "public:ccf.internal.historical_encrypted_ledger_secret",
            "public:ccf.internal.recovery_shares",
            "public:cgs.format",
            "public:cgs.recovery_share_digests",
            "public:cgs.recovery_share_proofs",
        ],
    ),
    (
        "recoveries; their transactions are compared as a whole",
        &[
            "public:ccf.internal.last_recovery_type",
            "public:ccf.internal.previous_service_identity_endorsement",
            "public:ccf.internal.previous_service_last_signed_root",
        ],
    ),
    ("the primary, about token issuers that do not answer", &["public:cgs.issuer_failures"]),
    (
        "signatures and snapshots",
        &["public:ccf.internal.cose_signatures", "public:ccf.internal.snapshot_evidence", "public:ccf.internal.tree"],
    ),
    (
        "members and users",
        &[
            "public:cgs.authors.contracts",
            "public:cgs.authors.documents",
            "public:cgs.authors.user_documents",
            "public:cgs.federation_subjects",
            "public:cgs.last_consents",
            "public:cgs.oidc_expiries",
            "public:cgs.oidc_retired_keys",
            "public:cgs.open_user_proposals",
            "public:cgs.rejected_jobs",
            "public:contracts_execution_status",
            "public:documents",
            "public:oidc_issuer.tenantid_issuer_url",
            "public:oidc_issuer.user_tenantid_issuer_url",
            "public:user_documents",
            "public:user_documents_runtime_option_status",
            "public:user_invitations_info",
            "public:user_proposals",
            "public:user_proposals_info",
            "public:accepted_user_documents",
        ],
    ),
    ("clean rooms", &["public:cgs.current_software", "public:policies.cleanroom-delegates-"]),
];

/// Tables whose records only `cgs audit report` verifies.
const SINGLE_AUDIT_TABLES: [&str; 5] = [
    "public:ccf.gov.nodes.endorsed_certificates",
    "public:ccf.internal.signatures",
    "public:contracts",
    "public:events-",
    "public:scoped_events-",
];

/// The crates that define table name constants.
const CRATES: [&str; 6] = [
    "crates/ledger",
    "crates/protocol",
    "service/governance",
    "service/application",
    "service/node",
    "service/replication",
];

#[tokio::test]
async fn both_audits_guard_every_governed_table() -> Result<()> {
    let (directory, mut node, consortium) = open_service("recompute-tables").await?;
    let api = node.api(Some(consortium.first()))?;
    api.put("/app/contracts/draft", &json!({"data": "x"})).await?.expect_status(200)?;
    node.kill()?;
    let tables: Vec<String> = table_names_in_sources()?.into_iter().collect();
    let copy = directory.join("forged");
    let first = forge(&chunks::read_after_kill(&node.ledger())?, &tables, &copy)?;

    let told = recompute(&copy, &["--json"])?;
    let second: Value = serde_json::from_str(&told.stdout).map_err(|why| format!("{why}: {told:?}"))?;
    let told = audit_report(&copy, &node.service_certificate(), &["--output", "json"])?;
    let report: Value = serde_json::from_str(&told.stdout).map_err(|why| format!("{why}: {told:?}"))?;
    let report = seqnos(&report["contradictions"]);
    let second = seqnos(&second["differences"]);
    let free: Vec<&str> = UNGOVERNED_TABLES.iter().flat_map(|(_, tables)| tables.iter().copied()).collect();
    let mut unexpected = Vec::new();
    for (seqno, table) in (first..).zip(&tables) {
        let expected = match table.as_str() {
            table if free.contains(&table) => (false, false),
            table if SINGLE_AUDIT_TABLES.contains(&table) => (true, false),
            _ => (true, true),
        };
        let found = (report.contains(&seqno), second.contains(&seqno));
        if found != expected {
            unexpected.push((table, found));
        }
    }
    assert!(
        unexpected.is_empty(),
        "whether `cgs audit report` and tools/audit name a write without a decision: {unexpected:#?}"
    );
    Ok(())
}

fn seqnos(found: &Value) -> BTreeSet<u64> {
    found.as_array().into_iter().flatten().filter_map(|finding| finding["seqno"].as_u64()).collect()
}

/// Returns every public table name that appears as a string literal in the service's source code.
fn table_names_in_sources() -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for name in CRATES {
        collect(&repository().join(name).join("src"), &mut names)?;
    }
    Ok(names)
}

fn collect(place: &Path, names: &mut BTreeSet<String>) -> Result<()> {
    for file in std::fs::read_dir(place)? {
        let path = file?.path();
        if path.file_stem().is_some_and(|name| name == "tests" || name == "testing") {
            continue;
        }
        if path.is_dir() {
            collect(&path, names)?;
            continue;
        }
        let text = std::fs::read_to_string(&path)?;
        // Skip the unit tests at the end of the file, which define their own tables.
        let text = text.split("#[cfg(test)]").next().unwrap_or_default();
        let literals = text.split("\"public:").skip(1).filter_map(|rest| rest.split('"').next());
        let is_name = |name: &&str| !name.is_empty() && !name.ends_with('.') && !name.contains(['{', '[']);
        names.extend(literals.filter(is_name).map(|name| format!("public:{name}")));
    }
    Ok(())
}

/// Copies the ledger and appends one transaction per table, which only writes a record to that table. Returns the
/// sequence number of the first appended transaction.
fn forge(entries: &[Entry], tables: &[String], copy: &Path) -> Result<u64> {
    let last = entries.last().ok_or("an empty ledger")?;
    let mut chunk: Vec<u8> = [0; 8].into_iter().chain(entries.iter().flat_map(|entry| entry.bytes.clone())).collect();
    for (seqno, table) in (last.seqno + 1..).zip(tables) {
        let mut entry = last.clone();
        entry.iv[..8].copy_from_slice(&seqno.to_le_bytes());
        entry.public[1..9].copy_from_slice(&seqno.to_le_bytes());
        let record = BTreeMap::from([("ab".repeat(32).into_bytes(), Some(b"{}".to_vec()))]);
        chunk.extend(entry_with(&entry, &Tables::from([(table.clone(), record)]), None));
    }
    std::fs::create_dir_all(copy)?;
    std::fs::write(copy.join("ledger_1"), chunk)?;
    Ok(last.seqno + 1)
}
