//! Warns of the answers that are lost when a contract is replaced: those that are not approved yet, and all of them if
//! the replacement lacks a party (D139). Their charges carry over to the replacement.

use std::collections::BTreeMap;

use client::{Action, CleanRoomResult, ResultState, RunState, RunStatus, Service};
use protocol::{JsonFields as _, jobs::parse_document_id, terms::Terms};
use serde_json::Value;

use super::{ProposalFinding, arguments_of, unless_refused};
use crate::{
    data::tables::{read_terms, replaced_contracts},
    hint::Hint,
    jobs::is_run,
};

/// Maximum number of answers that get a warning of their own.
const MAX_LISTED: usize = 20;

/// Returns the warnings for the contracts that the actions replace, or in which they give a party a new ID.
pub(crate) async fn check_replacements(actions: &[Action], service: &Service) -> client::Result<Vec<ProposalFinding>> {
    let mut findings = Vec::new();
    for terms in arguments_of(actions, "set_contract").filter_map(|args| args.pointer("/contract/terms")) {
        findings.extend(check_replacement(&Terms::from_json_lossy(terms), service).await?);
    }
    for extension in arguments_of(actions, "extend_contract") {
        let (Some(contract), Some(Value::Array(changes))) = (extension.text("contractId"), extension.get("parties"))
        else {
            continue;
        };
        let mut terms = unless_refused(read_terms(service, contract).await)?.unwrap_or_default();
        let is_leaving = |party: &String| changes.iter().any(|change| change.get("id").is_some_and(|id| id == party));
        terms.parties.iter_mut().for_each(|parties| parties.retain(|party| !is_leaving(party)));
        findings.extend(unless_refused(check_earlier_contracts(contract, &terms, service).await)?.unwrap_or_default());
    }
    Ok(findings)
}

/// Warns of the approved results of the contracts that `contract` has replaced, if the `next` terms lack one of their parties.
async fn check_earlier_contracts(
    contract: &str,
    next: &Terms,
    service: &Service,
) -> client::Result<Vec<ProposalFinding>> {
    let mut findings = Vec::new();
    for earlier in replaced_contracts(service, contract).await? {
        if next.keeps_parties_of(&read_terms(service, &earlier).await?) {
            continue;
        }
        let results = service.results(&earlier).await?;
        if results.iter().any(|result| result.state == ResultState::Approved && result.closed.is_none()) {
            findings.push(ProposalFinding::warning(format!(
                "the approved results of {earlier} cannot be opened once one of its parties is no longer a party. Save them before the parties sign"
            )));
        }
    }
    Ok(findings)
}

/// Returns a warning for each paid answer that a contract with these terms would make unavailable. The answers that nobody can
/// have saved yet come first.
pub async fn check_replacement(terms: &Terms, service: &Service) -> client::Result<Vec<ProposalFinding>> {
    let Some(contract) = terms.replaces.as_deref() else {
        return Ok(Vec::new());
    };
    let status = unless_refused(service.contract_terms(contract).await)?;
    let Some(status) = status.filter(|status| status.replaced_by.is_none()) else {
        return Ok(Vec::new());
    };
    let keeps_approved = terms.keeps_parties_of(&crate::agreement::terms::in_force(&status));
    let questions = unless_refused(service.runs(contract).await)?.unwrap_or_default();
    let results = unless_refused(service.results(contract).await)?.unwrap_or_default();
    let earlier = unless_refused(check_earlier_contracts(contract, terms, service).await)?.unwrap_or_default();
    Ok([warnings(contract, &questions, &results, keeps_approved), earlier].concat())
}

fn warnings(
    contract: &str,
    questions: &[RunStatus],
    results: &[CleanRoomResult],
    keeps_approved: bool,
) -> Vec<ProposalFinding> {
    let reviews: BTreeMap<&str, ResultState> =
        results.iter().map(|result| (result.id.as_str(), result.state)).collect();
    let mut lost = Vec::new();
    for question in questions.iter().filter(|question| question.closed.is_none()) {
        let (urgency, advice) = match (question.state, reviews.get(question.id.as_str())) {
            (RunState::Begun, _) if keeps_approved => (0, "It is still being computed. Wait for it, and review it"),
            (RunState::Begun, _) => (0, "It is still being computed. Wait for it, then review and save it"),
            (RunState::Answered, Some(ResultState::Pending)) if keeps_approved => (1, "Review it"),
            (RunState::Answered, Some(ResultState::Pending)) => (1, "Review and save it"),
            (RunState::Answered, Some(ResultState::Rejected)) => continue,
            (RunState::Answered, _) if !keeps_approved => {
                (2, "It is approved, but the replacement lacks a party or a node is too old to keep it. Save it")
            }
            _ => continue,
        };
        let loss = match parse_document_id(contract, &question.analysis) {
            Some((job, _)) => {
                format!("the output of run {} (job {job}) will be lost when {contract} is replaced", question.id)
            }
            None => format!(
                "the paid answer to query {} (analysis {}) will be lost when {contract} is replaced, and its budget \
                 charge is not refunded",
                question.id, question.analysis
            ),
        };
        lost.push((urgency, format!("{loss}. {advice} before the parties sign")));
    }
    let is_answer = |result: &&CleanRoomResult| questions.iter().any(|question| question.id == result.id);
    for result in results.iter().filter(|result| !result.has_content && !is_answer(result)) {
        let (urgency, advice) = match result.state {
            ResultState::Pending => (1, "Review and save it"),
            ResultState::Approved if !keeps_approved => (2, "Save it"),
            _ => continue,
        };
        lost.push((
            urgency,
            format!(
                "the result {} will be lost when {contract} is replaced. {advice} before the parties sign",
                result.id
            ),
        ));
    }
    lost.sort_by_key(|(urgency, _)| *urgency);
    let mut findings: Vec<ProposalFinding> =
        lost.iter().take(MAX_LISTED).map(|(_, text)| ProposalFinding::warning(text)).collect();
    if lost.len() > MAX_LISTED {
        let has_runs = questions.iter().any(|question| is_run(contract, question));
        let outputs = if has_runs { " and job outputs" } else { "" };
        findings.push(
            ProposalFinding::warning(format!(
                "{} paid answers{outputs} of {contract} will be lost in total",
                lost.len()
            ))
            .then(Hint::ListResults { contract: contract.to_owned() }),
        );
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn question(id: &str, state: &str) -> RunStatus {
        let question = json!({
            "id": id, "state": state, "by": "ada", "analysis": "wards", "digest": "", "parameters": {}, "time": "",
        });
        serde_json::from_value(question).unwrap()
    }

    #[test]
    fn each_paid_answer_that_can_still_be_read_gets_a_warning() {
        let reviewed = ["Approved", "Pending", "Rejected"];
        let results: [CleanRoomResult; 3] = reviewed.map(|state| {
            serde_json::from_value(json!({"id": state, "state": state, "commitment": "", "needs": 1, "approvals": []}))
                .unwrap()
        });
        let mut questions = reviewed.map(|id| question(id, "Answered")).to_vec();
        questions.extend(["Asked", "Begun", "Failed"].map(|state| question(state, state)));
        assert_eq!(warnings("study", &questions, &results, true).len(), 2);
        let found = warnings("study", &questions, &results, false);
        assert_eq!(found.len(), 3);
        for (finding, id) in found.iter().zip(["Begun", "Pending", "Approved"]) {
            assert!(finding.text.contains(&format!("query {id} ")), "{finding}");
        }

        let [file] = warnings("study", &[], &results, true).try_into().unwrap();
        assert!(file.text.starts_with("the result Pending will be lost"));

        let mut run = question("r", "Begun");
        run.analysis = "study.train.job-1".into();
        let [warning] = warnings("study", &[run], &[], true).try_into().unwrap();
        assert!(warning.text.contains("run r (job train)") && !warning.text.contains("budget"));

        let mut closed = question("Pending", "Answered");
        closed.closed = Some(client::Reason { code: "TableKeyDeleted".into(), message: String::new() });
        assert!(warnings("study", &[closed], &results[1..2], true).is_empty());

        let many = warnings("study", &vec![question("q", "Begun"); 25], &[], true);
        assert_eq!(many.len(), MAX_LISTED + 1);
        assert!(many[MAX_LISTED].text.starts_with("25 paid answers"));
    }
}
