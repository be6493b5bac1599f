//! Tests budgets and approved analyses with a real node and sidecar, and runs both audits on the resulting ledger.

use std::{path::Path, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::forge::Tables;
use suites::{Api, Member, Node, ProgramOutput, Result, action, audit_report, cgs_binary, recompute, run};

use crate::audit::forger::{LedgerSigningKeys, rewrite};
use crate::releases::{
    ReleaseFixture,
    terms::{agree, decide},
};
use crate::sidecar::place::Sidecar;

const BUDGET: &str = "privacy of vitals-2025";
const CHARGES: &str = "public:cgs.charges";
const SUMS: &str = "public:cgs.budgets";

/// Drafts and proposes an analysis, and has its approvers accept it. Only `signer` signs its ballot.
async fn approve(apis: &[(Api, &str)], signer: &Member, id: &str) -> Result<()> {
    let parameters = json!({"since": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"}});
    let analysis = json!({
        "language": "sql", "text": "select count(*) from vitals", "parameters": parameters, "smallestGroup": 10,
        "amounts": {BUDGET: 500, "delta": "0.000001"},
    });
    let approver = |(_, id): &(Api, &str)| json!({"approverId": id, "approverIdType": "member"});
    let approvers: Value = apis.iter().map(approver).collect();
    let mut draft = json!({"contractId": "ours", "data": {"analysis": analysis}, "approvers": approvers});
    let (first, _) = apis.first().ok_or("there is an approver")?;
    let path = format!("/app/contracts/ours/userdocuments/{id}");
    first.put(&path, &draft).await?.expect_status(200)?;
    draft["version"] = first.post(&path).await?.expect_status(200)?.json()?["version"].clone();
    let arguments = json!({"documentId": id, "document": draft});
    let proposal = json!({"name": "set_user_document", "approvers": approvers, "args": arguments});
    let path = format!("/app/users/proposals/{id}");
    first.put(&path, &proposal).await?.expect_status(200)?;
    let digest = hex::encode(crypto::sha256(draft["data"].to_string().as_bytes()));
    let vote =
        json!({"contractId": "ours", "documentId": id, "proposalId": id, "digest": digest, "ballot": "accepted"});
    let signed = STANDARD.encode(signer.sign("document_ballot", None, vote.to_string().as_bytes())?);
    for (api, member) in apis {
        let request = (*member == signer.id).then_some(&signed);
        api.post_json(&format!("{path}/ballots/submit"), &json!({"ballot": "accepted", "request": request}))
            .await?
            .expect_status(200)?;
    }
    Ok(())
}

/// Has the parties raise the budget, then replace the contract with a new one that carries over the remaining budget.
async fn renew(stage: &ReleaseFixture, parties: &Value, sidecar: &Sidecar) -> Result<()> {
    let charge = |amount: u32| json!({"amounts": {BUDGET: amount}});
    let more = json!({"contractId": "ours", "budgets": [{"name": BUDGET, "most": 2500}]});
    decide(&stage.consortium, &stage.node.api(None)?, &[action("extend_contract", &more)]).await?;
    let charged = sidecar.send("POST", "/budgets/charge", &charge(1200))?.json(200)?;
    assert_eq!(charged["left"], json!({BUDGET: 300}));
    let budgets = json!([{"name": BUDGET, "most": 3000}]);
    let terms = json!({"parties": parties, "replaces": "ours", "budgets": budgets});
    agree(stage, "ours-2", &terms).await?;
    let refused = sidecar.send("POST", "/budgets/charge", &charge(1))?.json(403)?;
    assert_eq!(refused["error"]["code"], "ContractEnded", "{refused}");
    let next = Sidecar::start(&stage.node, "budgets-2", &["--contract", "ours-2"])?;
    let charged = next.send("POST", "/budgets/charge", &charge(100))?.json(200)?;
    assert_eq!(charged["left"], json!({BUDGET: 700}));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_audits_detect_forged_budget_total() -> Result<()> {
    let mut stage = ReleaseFixture::prepare("releases-budgets").await?;
    let [ada, birch, _] = &stage.consortium.members[..] else {
        return Err("there are three members".into());
    };
    let birch_id = birch.id.clone();
    let delta = json!({"name": "delta", "most": 1, "exactMost": "0.000010"});
    let budgets = json!([{"name": BUDGET, "most": 2000, "warnAt": 50}, delta]);
    agree(&stage, "ours", &json!({"parties": [ada.id, birch.id], "budgets": budgets})).await?;
    let parties = [(stage.node.api(Some(ada))?, &*ada.id), (stage.node.api(Some(birch))?, &*birch.id)];
    approve(&parties, ada, "monthly").await?;

    let sidecar = Sidecar::start(&stage.node, "budgets", &["--contract", "ours"])?;
    let post = |path: &str, body: &Value| sidecar.send("POST", path, body);
    let charge = json!({"amounts": {BUDGET: 500}, "purpose": "a first look", "requestId": "look-1"});
    let charged = post("/budgets/charge", &charge)?;
    assert_eq!(charged.json(200)?["left"], json!({BUDGET: 1500}));
    let mut first = charged.json(200)?;
    first["repeated"] = json!(true);
    assert_eq!(post("/budgets/charge", &charge)?.json(200)?, first, "it counts once");
    let ran = post("/analyses/monthly/run", &json!({"parameters": {"since": "2025-06-01"}}))?.json(200)?;
    assert_eq!(ran["analysis"]["text"], "select count(*) from vitals");
    assert_eq!(
        (&ran["parameters"], &ran["left"], ran["warnings"].as_array().map(Vec::len)),
        (&json!({"since": "2025-06-01"}), &json!({BUDGET: 1000, "delta": 0}), Some(1))
    );
    assert_eq!(ran["exactLeft"], json!({"delta": "0.000009"}));
    let refused = post("/analyses/monthly/run", &json!({"parameters": {"since": "2026-01-01"}}))?.json(403)?;
    assert_eq!(refused["error"]["code"], "ParameterNotApproved", "{refused}");
    let refused = post("/budgets/charge", &json!({"amounts": {BUDGET: 1001}}))?.json(403)?;
    assert_eq!(refused["error"]["code"], "BudgetExhausted", "{refused}");
    let left = sidecar.curl(&["/budgets"])?.json(200)?;
    assert_eq!(
        left,
        json!({"budgets": [
            {"name": BUDGET, "most": 2000, "left": 1000, "warnAt": 50},
            {"name": "delta", "most": 1, "left": 0, "exactMost": "0.00001", "exactLeft": "0.000009"},
        ]})
    );

    let (member, _) = &parties[0];
    let listed = member.get("/app/contracts/ours/charges").await?.expect_status(200)?.json()?;
    let transactions = [&listed["value"][0], &listed["value"][1]].map(|record| &record["transactionId"]);
    assert_eq!(transactions, [&ran["transactionId"], &charged.json(200)?["transactionId"]], "{listed}");
    let inbox = member.get("/app/inbox").await?.expect_status(200)?.json()?;
    assert_eq!(inbox["value"], json!([{"kind": "budget", "id": BUDGET, "contractId": "ours", "share": 50}]));
    renew(&stage, &json!([ada.id, birch.id]), &sidecar).await?;
    drop(sidecar);
    stage.node.stop().await?;

    let ledger = stage.node.ledger();
    let recomputed = recompute(&ledger, &[])?.expect_success("recompute.mjs")?;
    assert!(recomputed.contains("1 signed, 1 unsigned"), "{recomputed}");
    assert_forged_approvals_are_detected(&stage.node, &birch_id)?;
    for contract in ["ours", "ours-2"] {
        report(&stage.node, &ledger, contract)?.expect_success("cgs audit report")?;
    }
    let copy = stage.node.directory().join("forged");
    rewrite(&ledger, &copy, Some(&LedgerSigningKeys::steal(&stage.node)?), &forge_smaller_charge)?;
    let found = recompute(&copy, &[])?;
    assert!(
        found.code == 1 && found.stdout.contains("add up to 0.500 of 2.000; recorded are 5, and 1995 left"),
        "{found:?}"
    );
    assert_older_copy_exposes_forgery(&stage.node, &ledger, &copy)?;
    let found = report(&stage.node, &copy, "ours")?;
    assert!(found.code == 15 && found.stdout.contains("budget totals"), "{found:?}");
    Ok(())
}

/// Forges approvals as an attacker with the service's keys would. `unsigned` is the member that did not sign.
fn assert_forged_approvals_are_detected(node: &Node, unsigned: &str) -> Result<()> {
    let added_signer = format!(r#""signedBy":["{unsigned}","#);
    let forgeries = [
        ("public:user_proposals", "count(*)", "*", "ballot on"),
        ("public:accepted_user_documents", r#""signedBy":["#, &added_signer, "accepted user document"),
    ];
    for (at, (table, genuine, forged, subject)) in forgeries.into_iter().enumerate() {
        let forge = |tables: &mut Tables, _: &mut Option<[u8; 32]>| {
            let record = tables.get_mut(table)?.values_mut().next()?;
            *record = Some(String::from_utf8(record.clone()?).ok()?.replace(genuine, forged).into_bytes());
            Some(())
        };
        let copy = node.directory().join(format!("approval-{at}"));
        rewrite(&node.ledger(), &copy, Some(&LedgerSigningKeys::steal(node)?), &forge)?;
        let found = recompute(&copy, &[])?;
        assert!(found.code == 1 && found.stdout.contains(subject), "{found:?}");
        let found = report(node, &copy, "ours")?;
        assert!(found.code == 15 && found.stdout.contains(subject), "{found:?}");
    }
    Ok(())
}

/// Checks that `cgs ledger verify --earlier` detects the forgery. The forged ledger does not extend the genuine copy
/// that an auditor obtained earlier.
fn assert_older_copy_exposes_forgery(node: &Node, ledger: &Path, forged: &Path) -> Result<()> {
    for (of, code) in [(ledger, 0), (forged, 11)] {
        let mut verification = Command::new(cgs_binary());
        verification.args(["ledger", "verify"]).arg(of);
        verification.arg("--service-cert").arg(node.service_certificate());
        let found = run(verification.arg("--earlier").arg(ledger))?;
        assert_eq!(found.code, code, "{found:?}");
    }
    Ok(())
}

/// Lowers the first charge as an attacker with the service's keys would, keeping the total consistent with the charge
/// record.
fn forge_smaller_charge(tables: &mut Tables, claims: &mut Option<[u8; 32]>) -> Option<()> {
    let record = tables.get_mut(CHARGES)?.values_mut().next()?;
    let forged = String::from_utf8(record.clone()?).ok()?.replace("1500", "1995").into_bytes();
    *claims = Some(crypto::sha256(&forged));
    *record = Some(forged);
    for sum in tables.get_mut(SUMS)?.values_mut().flatten() {
        *sum = String::from_utf8(sum.clone()).ok()?.replace(r#""spent":500"#, r#""spent":5"#).into_bytes();
    }
    Some(())
}

fn report(node: &Node, ledger: &Path, contract: &str) -> Result<ProgramOutput> {
    audit_report(ledger, &node.service_certificate(), &["--contract", contract])
}
