//! The `reviewed` fact: whether someone other than the recipient approved each result before the recipient received it.

use std::collections::BTreeMap;

use kv::{State, TxId};
use protocol::Principal;
use serde_json::Value;

use crate::{
    findings::{ChecklistAnswer, FindingList, TableFinding, TransactionTally, pluralise},
    formatting::quoted,
    narrative::Members,
    records::{is_requester, result_terms, text},
};

/// Table names in the form that `cgs ledger show --table` accepts.
const RESULTS_TABLE_ARG: &str = "cgs.result_steps";
const RELEASES_TABLE_ARG: &str = "cgs.releases";

/// Follows each result from its announcement to the reviewers' decision.
#[derive(Debug, Default)]
pub(super) struct ResultReviews {
    /// The reviewers that have approved each pending result, by contract and result ID.
    approvers: BTreeMap<(String, String), Vec<Principal>>,
    approved: TransactionTally,
    findings: FindingList,
}

impl ResultReviews {
    /// Records the first time that a clean room was admitted under a contract.
    pub(super) fn record_first_run(&mut self, state: &State, contract: &str, at: TxId) {
        if result_terms(state, contract).is_none() {
            let text = format!("the terms of {} do not require results to be reviewed", quoted(contract));
            self.findings.add(TableFinding::new(ChecklistAnswer::NotShown, text, RELEASES_TABLE_ARG, at));
        }
    }

    /// Records a step in a result's review. `state` is the state before the step.
    pub(super) fn record_step(&mut self, state: &State, at: TxId, contract: &str, record: &Value, members: &Members) {
        let by = record.get("by");
        let Some(by) = by.and_then(|by| Principal::from_record(by, "id", "idType")) else {
            return;
        };
        let id = text(record, "resultId");
        let result = (contract.to_owned(), id.to_owned());
        let recipient_terms = || result_terms(state, contract).filter(|terms| terms.recipients.contains(&by));
        let shortfall = match (text(record, "step"), text(record, "state")) {
            ("approved", "Pending") => {
                self.approvers.entry(result).or_default().push(by);
                return;
            }
            ("approved", _) => {
                self.approved.note(at);
                let is_alone = self.approvers.remove(&result).is_none();
                (is_alone && recipient_terms().is_some()).then_some("was the only reviewer to approve it")
            }
            ("rejected", _) => {
                self.approvers.remove(&result);
                return;
            }
            // The requester's share comes without the key, unless a single approval is enough.
            ("reviewed", _)
                if is_requester(state, contract, id, &by) && recipient_terms().is_some_and(|terms| terms.needs > 1) =>
            {
                None
            }
            ("opened" | "reviewed", "Pending") => {
                let approvers = self.approvers.get(&result).into_iter().flatten();
                let others = approvers.filter(|approver| **approver != by).count();
                let is_early = recipient_terms().is_some_and(|terms| others == 0 || others + 1 < terms.needed());
                is_early.then_some("had access to it before enough other reviewers had approved it")
            }
            _ => None,
        };
        if let Some(shortfall) = shortfall {
            let text = format!(
                "{} is a recipient of result {} under {}, and {shortfall}",
                members.display_name(&by.id),
                quoted(id),
                quoted(contract)
            );
            self.findings.add(TableFinding::new(ChecklistAnswer::NotShown, text, RESULTS_TABLE_ARG, at));
        }
    }

    pub(super) fn into_findings(mut self) -> FindingList {
        if self.approved.count > 0 {
            let text = format!(
                "{} the signed approvals that the terms require. The ledger does not show what a result contains, or \
                 whether a workload sent data by another route",
                pluralise(self.approved.count, "result received", "results received")
            );
            let finding = TableFinding::for_tally(ChecklistAnswer::Shown, text, RESULTS_TABLE_ARG, self.approved);
            self.findings.add(finding);
        }
        self.findings
    }
}
