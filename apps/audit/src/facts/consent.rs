//! The `stopped` fact: whether key releases stopped after a party withdrew its consent to a contract.

use std::collections::BTreeMap;

use kv::TxId;

use crate::{
    findings::{ChecklistAnswer, FindingList, TableFinding},
    formatting::quoted,
};

/// The table name in the form that `cgs ledger show --table` accepts.
const CONSENT_TABLE_ARG: &str = "contracts_execution_status";

#[derive(Debug)]
struct Withdrawal {
    /// The member's display name.
    who: String,
    at: TxId,
    /// Whether the contract had had a key release. Otherwise, there was nothing to stop.
    had_run: bool,
    /// The first key release after the withdrawal.
    next_release: Option<TxId>,
}

/// Follows each withdrawal of consent until the member restores its consent.
#[derive(Debug, Default)]
pub(super) struct ConsentWithdrawals {
    /// Withdrawals in force, by contract and member ID.
    open: BTreeMap<String, BTreeMap<String, Withdrawal>>,
    findings: FindingList,
}

impl ConsentWithdrawals {
    pub(super) fn withdraw(&mut self, contract: &str, member: &str, who: String, at: TxId, had_run: bool) {
        let withdrawal = Withdrawal { who, at, had_run, next_release: None };
        let open = self.open.entry(contract.to_owned()).or_default();
        open.entry(member.to_owned()).or_insert(withdrawal);
    }

    pub(super) fn restore(&mut self, contract: &str, member: &str) {
        if let Some(withdrawal) = self.open.get_mut(contract).and_then(|open| open.remove(member)) {
            self.add_finding(contract, &withdrawal, "until that consent was restored");
        }
    }

    pub(super) fn record_release(&mut self, contract: &str, at: TxId) {
        for withdrawal in self.open.get_mut(contract).into_iter().flat_map(BTreeMap::values_mut) {
            withdrawal.next_release.get_or_insert(at);
        }
    }

    pub(super) fn into_findings(mut self) -> FindingList {
        for (contract, open) in std::mem::take(&mut self.open) {
            for withdrawal in open.values() {
                self.add_finding(&contract, withdrawal, "since then");
            }
        }
        self.findings
    }

    fn add_finding(&mut self, contract: &str, withdrawal: &Withdrawal, period: &str) {
        let withdrew = format!("{} withdrew its consent to {}", withdrawal.who, quoted(contract));
        let (answer, text) = match withdrawal.next_release {
            // This is no contradiction, because the member may have changed its ID. Below format level 3, a withdrawal
            // also lapsed when the member left.
            Some(release) => (
                ChecklistAnswer::NotShown,
                format!("{withdrew} and had not restored it under that member ID before the key release at {release}"),
            ),
            None if withdrawal.had_run => (
                ChecklistAnswer::Shown,
                format!(
                    "{withdrew}, and the ledger records no key release under this contract {period}. Clean rooms keep \
                     what they have already received"
                ),
            ),
            None => return,
        };
        self.findings.add(TableFinding::new(answer, text, CONSENT_TABLE_ARG, withdrawal.at));
    }
}
