mod histories;
mod queries;

use std::sync::Arc;

use attestation::{Claims, EvidenceKind};
use handler::{Caller, Result};
use kv::Tx;
use serde_json::{Value, json};

use super::*;
use crate::{
    attested::SessionProof,
    drafts::USER_DOCUMENT,
    history::tests::{MockLedger, refusal},
    terms::CONTRACT_TERMS,
    testing::{NOW, body, commit, container, input, member, refused, run_attested_at, user, with_policy},
};

const OTHER: &str = "other";

/// Sets up contract `c` with the given budgets and the parties `active` and `other`.
fn with_budgets(budgets: &Value) -> Tx {
    let mut tx = with_policy();
    tx.put("public:ccf.gov.members.info", OTHER, r#"{"status":"Active"}"#);
    set_budgets(&mut tx, budgets);
    commit(tx)
}

fn set_budgets(tx: &mut Tx, budgets: &Value) {
    let terms = json!({"parties": ["active", OTHER], "budgets": budgets});
    tx.put(CONTRACT_TERMS, "c", json!({"terms": terms, "unanimous": true}).to_string());
}

/// Stores an accepted analysis that charges 500 to the `privacy` budget, with the given approvers and accepting votes.
fn approve(tx: &mut Tx, id: &str, approvers: &[&str], votes: &[&str]) {
    let analysis = json!({
        "language": "sql", "text": "select 1", "smallestGroup": 10, "amounts": {"privacy": 500},
        "parameters": {"top": {"type": "integer", "least": 1, "most": 50}},
    });
    let approver = |id: &&str| json!({"approverId": id, "approverIdType": "member"});
    let vote = |id: &&str| json!({"approverId": id, "ballot": "accepted"});
    let record = json!({
        "contractId": "c", "data": {"analysis": analysis},
        "approvers": approvers.iter().map(approver).collect::<Value>(),
        "finalVotes": votes.iter().map(vote).collect::<Value>(),
    });
    tx.put(USER_DOCUMENT.accepted.name, id.to_owned(), record.to_string());
}

type JsonResult = Result<Value>;

/// Sends a signed charge or analysis run from a clean room of contract `c`, and commits the transaction. Any resulting
/// record is also audited.
fn send(tx: &mut Tx, now: u64, analysis: Option<&str>, data: &Value, request: Option<&str>) -> JsonResult {
    send_to(tx, "c", now, analysis, data, request)
}

fn send_to(
    tx: &mut Tx,
    contract: &str,
    now: u64,
    analysis: Option<&str>,
    data: &Value,
    request: Option<&str>,
) -> JsonResult {
    let mut sent = container().signed_request(&data.to_string());
    if let Some(request) = request {
        sent["requestId"] = request.into();
    }
    let params = vec![("contractId", contract.to_owned()), ("documentId", analysis.unwrap_or_default().to_owned())];
    let asked = Input { params, ..input("", "", "", sent.to_string().as_bytes()) };
    let handler = if analysis.is_some() { run_query } else { charge_budgets };
    *tx = commit(tx.clone());
    let outcome = run_attested_at(now, tx, |tx, context| handler(tx, &Caller::anonymous(), &asked, context))?;
    if outcome.record().is_some() {
        assert_eq!(audit_contract(tx, contract, |_| ()), None, "as an auditor sees it");
    }
    let answer = body(outcome.output());
    *tx = commit(tx.clone());
    Ok(answer)
}

/// Applies `change` to the last charge record of contract `c`, then audits the record against the state before its
/// transaction.
fn audit(tx: &Tx, change: impl Fn(&mut Value)) -> Option<String> {
    audit_contract(tx, "c", change)
}

fn audit_contract(tx: &Tx, contract: &str, change: impl Fn(&mut Value)) -> Option<String> {
    let record = tx.clone().get(CHARGES, contract.as_bytes()).unwrap();
    let mut record: Value = serde_json::from_slice(&record).unwrap();
    change(&mut record);
    let mut before = Tx::new(tx.base().clone());
    let found = inconsistency(&mut before, contract, &record).unwrap();
    if found.is_none() {
        let written = |tx: &Tx| tx.writes().map(terms::BUDGETS).cloned();
        assert_eq!(written(&before), written(tx), "the sums are written again");
    }
    found
}

fn charge(tx: &mut Tx, amount: u64) -> JsonResult {
    send(tx, NOW, None, &json!({"amounts": {"privacy": amount}}), None)
}

#[test]
fn budget_is_charged_until_exhausted() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 8000, "warnAt": 80}, {"name": "time", "most": 5}]));
    assert_eq!(charge(&mut tx, 500).unwrap(), json!({"left": {"privacy": 7500}}));
    let both = json!({"amounts": {"privacy": 6000, "time": 1}, "purpose": "monthly report"});
    let answer = send(&mut tx, NOW, None, &both, None).unwrap();
    assert_eq!(answer["left"], json!({"privacy": 1500, "time": 4}));
    assert_eq!(answer["warnings"], json!(["At least 80% of budget 'privacy' has been spent, leaving 1.500 of 8.000."]));
    let record: Value = serde_json::from_slice(&tx.get(CHARGES, b"c").unwrap()).unwrap();
    assert_eq!(
        (&record["purpose"], &record["amounts"], &record["left"]),
        (&both["purpose"], &both["amounts"], &answer["left"])
    );
    let why = charge(&mut tx, 1501).unwrap_err();
    assert_eq!((why.status, why.code), (403, "BudgetExhausted"));
    assert!(
        why.message.contains("'privacy' in contract 'c' has 1.500 left out of 8.000, but this request needs 1.501"),
        "{why}"
    );
    // A request is atomic: either all of its amounts are charged or none are.
    let partly = json!({"amounts": {"privacy": 1, "time": 5}});
    assert_eq!(refused(send(&mut tx, NOW, None, &partly, None)), (403, "BudgetExhausted"));
    assert_eq!(charge(&mut tx, 1500).unwrap()["left"], json!({"privacy": 0}));
    let asked = input("contractId", "c", "", b"");
    let listed = run_attested_at(NOW, &mut tx, |tx, context| list_budgets(tx, &user("u"), &asked, context));
    assert_eq!(
        body(listed.unwrap().output())["budgets"],
        json!([{"name": "privacy", "most": 8000, "left": 0, "warnAt": 80}, {"name": "time", "most": 5, "left": 4}])
    );
}

#[test]
fn replacing_contract_does_not_reset_budget() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 8000}]));
    charge(&mut tx, 6000).unwrap();
    let budgets = json!([{"name": "privacy", "most": 7000, "warnAt": 80}, {"name": "privacy of 2026", "most": 7000}]);
    let terms = json!({"parties": ["active", OTHER], "replaces": "c", "budgets": budgets});
    tx.put("public:ccf.gov.accepted_contracts", "d", r#"{"data":1}"#);
    tx.put(CONTRACT_TERMS, "d", json!({ "terms": terms }).to_string());
    let left = |tx: &mut Tx| {
        let asked = input("contractId", "d", "", b"");
        let listed = run_attested_at(NOW, tx, |tx, context| list_budgets(tx, &user("u"), &asked, context));
        let listed = body(listed.unwrap().output());
        [0, 1].map(|at| listed["budgets"][at]["left"].as_u64().unwrap())
    };
    assert_eq!(left(&mut tx), [1000, 7000]);
    let lineage = Lineage::read(&mut tx, "d").unwrap();
    let charged = Amounts::from([("privacy".to_owned(), Amount::from_thousandths(400))]);
    spending::spend(&mut tx, &lineage, &charged).unwrap();
    assert_eq!(left(&mut tx), [600, 7000]);
}

/// The list must include charges under replaced contracts, because they reduce the remaining budget.
#[test]
fn charge_list_includes_replaced_contracts() {
    let mut ledger = MockLedger::default();
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 1000}]));
    let later = renewed_contract_id(1);
    for (contract, amount) in [("c", 100), (&*later, 20), (&*later, 3)] {
        if contract != "c" {
            renew(&mut tx, 1, 1000);
        }
        let sent = container().signed_request(&json!({"amounts": {"privacy": amount}}).to_string());
        let asked = input("contractId", contract, "", sent.to_string().as_bytes());
        run_attested_at(NOW, &mut tx, |tx, context| charge_budgets(tx, &Caller::anonymous(), &asked, context)).unwrap();
        tx = ledger.commit(tx);
    }
    let listed = |tx: &mut Tx, contract: &str, query: &str| {
        let asked = input("contractId", contract, query, b"");
        body(&list_charges(tx, &member("active"), &asked, &ledger).unwrap())
    };
    let entries = |list: &Value| -> Vec<(u64, Value)> {
        let of = |entry: &Value| (entry["left"]["privacy"].as_u64().unwrap(), entry["contractId"].clone());
        list["value"].as_array().unwrap().iter().map(of).collect()
    };
    let first = listed(&mut tx, &later, "");
    assert_eq!(entries(&first), [(877, Value::Null), (880, Value::Null)]);
    let next = first["nextLink"].as_str().unwrap().split_once('?').unwrap().1;
    assert_eq!(entries(&listed(&mut tx, &later, next)), [(900, json!("c"))]);
    assert_eq!(entries(&listed(&mut tx, "c", "")), [(900, Value::Null)]);
    for (query, why) in [("limit=0", "limit must be between 1 and 1000"), ("to_seqno=x", "to_seqno is not an integer")]
    {
        let asked = input("contractId", "c", query, b"");
        let refused = refusal(list_charges(&mut tx, &member("active"), &asked, &ledger));
        assert_eq!((refused.code, &*refused.message), ("InvalidQueryParameterValue", why));
    }
}

#[test]
fn owners_are_warned_about_recently_charged_low_budget() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 1000, "warnAt": 80, "owners": [OTHER]}]));
    let warned_at = |tx: &Tx, member: &str, now: u64| terms::low_budgets(&mut tx.clone(), member, now).unwrap().len();
    let warned = |tx: &Tx, member: &str| warned_at(tx, member, NOW);
    charge(&mut tx, 799).unwrap();
    assert_eq!(warned(&tx, OTHER), 0);
    // The owner is warned even if a single charge takes the budget from below the warning threshold to exhausted.
    charge(&mut tx, 201).unwrap();
    assert_eq!((warned(&tx, OTHER), warned(&tx, "active")), (1, 0));
    assert_eq!(warned_at(&tx, OTHER, NOW + 30 * 86_400_000), 0);
}

#[test]
fn invalid_charges_leave_budget_unchanged() {
    let mut tx =
        with_budgets(&json!([{"name": "privacy", "most": 8000}, {"name": "own", "most": 1, "onlyApproved": true}]));
    for (data, status, code) in [
        (json!({"amounts": {"privcy": 1}}), 404, "BudgetNotFound"),
        (json!({"amounts": {"privacy": 0.5}}), 400, "InvalidInput"),
        (json!({"amounts": {"privacy": -5}}), 400, "InvalidInput"),
        (json!({"amounts": {"privacy": 0}}), 400, "InvalidInput"),
        (json!({"amounts": {}}), 400, "InvalidInput"),
        (json!({"amount": {"privacy": 1}}), 400, "InvalidInput"),
        (json!({"amounts": {"privacy": 1}, "purpose": "x".repeat(501)}), 400, "InvalidInput"),
        (json!({"amounts": {"own": 1}}), 403, "AnalysisNeeded"),
    ] {
        assert_eq!(refused(send(&mut tx, NOW, None, &data, None)), (status, code), "{data}");
    }
    // Others may have seen a clean room's evidence, so a charge request with evidence but no signature is rejected.
    let unsigned = container().request().to_string();
    let asked = input("contractId", "c", "", unsigned.as_bytes());
    let outcome =
        run_attested_at(NOW, &mut tx, |tx, context| charge_budgets(tx, &Caller::anonymous(), &asked, context));
    assert_eq!(refused(outcome).0, 400);
    assert_eq!(charge(&mut tx, 8000).unwrap()["left"], json!({"privacy": 0}));
}

#[test]
fn retried_charge_counts_once() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 800}]));
    let [one, two] = ["a1", "a2"].map(|digits| digits.repeat(16));
    let data = json!({"amounts": {"privacy": 500}});
    let first = send(&mut tx, NOW, None, &data, Some(&one)).unwrap();
    let counted = tx.base().tx_id().to_string();
    let again = send(&mut tx, NOW + 599_000, None, &data, Some(&one)).unwrap();
    assert_eq!((&again["left"], &again["transactionId"]), (&first["left"], &json!(counted)));
    // The `repeated` flag stops a restarted workload from producing two results for one charge.
    assert_eq!((first.get("repeated"), &again["repeated"]), (None, &json!(true)));
    for (now, data, request) in [
        (NOW, data.clone(), Some(&two)),
        (NOW, json!({"amounts": {"privacy": 501}}), Some(&one)),
        (NOW + 600_000, data.clone(), Some(&one)),
        (NOW, data, None),
    ] {
        let answer = send(&mut tx, now, None, &data, request.map(String::as_str));
        assert_eq!(refused(answer), (403, "BudgetExhausted"), "{request:?}");
    }
}

#[test]
fn retried_charge_counts_once_after_sidecar_key_change() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 800}]));
    tx.put("public:ccf.gov.policies.cleanroom-c", "sample-svn", r#"["1"]"#);
    let mut tx = commit(tx);
    let mut charge = |key: &str| {
        let proof = SessionProof {
            kind: EvidenceKind::named("sample").unwrap(),
            claims: Claims::from([("sample-svn".to_owned(), "1".into())]),
            evidence: [0; 32],
            key: Some(key.to_owned()),
            id: Some("a1".repeat(16)),
        };
        let request = AdmittedRequest::from_session(&mut tx, "c", None, proof, NOW).unwrap().unwrap();
        let charge = Charge {
            amounts: [("privacy".to_owned(), Amount::from_thousandths(500))].into(),
            purpose: None,
            run: None,
        };
        let context = AttestedContext::new(NOW, [1; 32], Arc::default());
        let outcome = charge.apply_and_respond(&mut tx, &request, &context, Map::new()).unwrap();
        tx = commit(tx.clone());
        body(outcome.output())
    };
    assert_eq!(charge("first"), json!({"left": {"privacy": 300}}));
    assert_eq!(charge("second")["repeated"], true);
}

/// Each run of a differentially private workload charges a tiny delta in addition to its epsilon.
#[test]
fn budget_has_millionth_precision() {
    let mut tx = with_budgets(&json!([{"name": "delta", "most": 1, "exactMost": "0.000010", "warnAt": 80}]));
    let mut charge = |amount: &Value| send(&mut tx, NOW, None, &json!({"amounts": {"delta": amount}}), None);
    let charged = charge(&json!("0.000007")).unwrap();
    assert_eq!(charged, json!({"left": {"delta": 0}, "exactLeft": {"delta": "0.000003"}}));
    let refused = charge(&json!(1)).unwrap_err().to_string();
    assert!(refused.contains("0.000003 left out of 0.00001, but this request needs 0.001"), "{refused}");
    let warned = charge(&json!("0.000001")).unwrap();
    assert_eq!(warned["warnings"].as_array().map(Vec::len), Some(1), "{warned}");
    let record: Value = serde_json::from_slice(&tx.get(CHARGES, b"c").unwrap()).unwrap();
    assert_eq!((&record["amounts"], &record["exactAmounts"]), (&json!({"delta": 1}), &json!({"delta": "0.000001"})));
}

#[test]
fn audit_reports_forged_charge_records() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 8000}]));
    approve(&mut tx, "a", &["active", OTHER], &["active", OTHER]);
    charge(&mut tx, 500).unwrap();
    let sent = container().signed_request(r#"{"parameters":{"top":5}}"#).to_string();
    let params = vec![("contractId", "c".to_owned()), ("documentId", "a".to_owned())];
    let asked = Input { params, ..input("", "", "", sent.as_bytes()) };
    run_attested_at(NOW, &mut tx, |tx, context| run_query(tx, &Caller::anonymous(), &asked, context)).unwrap();
    assert_eq!(audit(&tx, |_| ()), None);
    for (field, value, says) in [
        (
            "left",
            json!({"privacy": 7500}),
            r#"the charges leave {"privacy":7000}, but the record shows {"privacy":7500}"#,
        ),
        ("amounts", json!({"privacy": 1}), "amounts is"),
        ("digest", json!("ab".repeat(32)), "digest is"),
        ("parameters", json!({"top": 51}), "'top' must be"),
        ("analysis", json!("b"), "UserDocument b does not exist"),
        ("policyVersion", json!("ab"), "but the version in force was"),
        ("time", json!("1999-01-01"), "no time"),
    ] {
        let found = audit(&tx, |record| record[field] = value.clone()).unwrap();
        assert!(found.contains(says), "{field}: {found}");
    }
}

#[test]
fn purpose_is_not_recorded_when_results_need_review() {
    let mut tx = with_budgets(&json!([]));
    let results = json!({"reviewers": ["active"], "needs": 1, "recipients": [{"id": "u", "idType": "user"}]});
    let terms = json!({"parties": ["active", OTHER], "results": results, "budgets": [{"name": "privacy", "most": 5}]});
    tx.put(CONTRACT_TERMS, "c", json!({"terms": terms, "unanimous": true}).to_string());
    let id = "a1".repeat(16);
    let mut charge = |purpose: &str| {
        let data = json!({"amounts": {"privacy": 1}, "purpose": purpose});
        send(&mut tx, NOW, None, &data, Some(&id)).unwrap()
    };
    charge("the mean is 7");
    // The request digest ignores the purpose, so the purpose cannot be recovered from the digest by guessing.
    assert_eq!(charge("the mean is 8")["repeated"], true);
    let record = tx.get(CHARGES, b"c").unwrap();
    assert!(!String::from_utf8_lossy(&record).contains("mean"), "{record:?}");
}

/// Returns the contract's ID after the given number of renewals.
fn renewed_contract_id(renewals: usize) -> String {
    format!("c{}", "+".repeat(renewals))
}

/// Stores the contract's terms after the given number of renewals, with a privacy budget of `most`.
fn put_renewed_terms(tx: &mut Tx, renewals: usize, most: u64) {
    let mut terms = json!({"parties": ["active", OTHER], "budgets": [{"name": "privacy", "most": most}]});
    if renewals > 0 {
        terms["replaces"] = renewed_contract_id(renewals - 1).into();
    }
    let record = json!({"terms": terms, "unanimous": true});
    tx.put(CONTRACT_TERMS, renewed_contract_id(renewals), record.to_string());
}

/// Accepts a renewal of the contract, copying the original contract's policy. `renewals` is the number of the renewal.
fn renew(tx: &mut Tx, renewals: usize, most: u64) {
    put_renewed_terms(tx, renewals, most);
    let contract = renewed_contract_id(renewals);
    let policy = format!("public:ccf.gov.policies.cleanroom-{contract}");
    for (claim, values) in tx.entries("public:ccf.gov.policies.cleanroom-c") {
        tx.put(&policy, claim, values);
    }
    tx.put("public:ccf.gov.accepted_contracts", contract, r#"{"data":1}"#);
}

#[test]
fn d78_unreadable_charge_is_not_reported_as_nothing() {
    assert_eq!(format_amounts(&json!({"amounts": {}})), "nothing");
    for record in [
        json!({}),
        json!({"amounts": 1}),
        json!({"amounts": {"privacy": []}}),
        json!({"amounts": {}, "exactAmounts": 1}),
    ] {
        assert_eq!(exact_amounts(&record), None, "{record}");
        assert_eq!(format_amounts(&record), "an unreadable amount");
    }
}
