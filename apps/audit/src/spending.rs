//! Totals the charges that clean rooms have made to contract budgets, by analysis and workload.

use std::collections::BTreeMap;

use application::{charges, terms::CONTRACT_TERMS};
use kv::{State, Tx};
use ledger::entry::Entry;
use protocol::JsonFields as _;
use serde_json::Value;
use strict_input::amount::Amount;

use crate::{
    formatting::short_id,
    records::{AuditScope, contract_records, text, utf8},
    report::{Budget, Spender},
};

/// Maximum number of spenders listed individually for a budget. Any others are combined into one extra line.
const MAX_SPENDERS: usize = 200;

/// Identifies a spender by its approved analysis, if any, and the software that ran.
type SpenderKey = (Option<String>, String);

/// The total amount and number of charges for each spender, by contract and budget.
#[derive(Debug, Default)]
pub(crate) struct BudgetSpending(BTreeMap<(String, String), BTreeMap<SpenderKey, (Amount, u64)>>);

impl BudgetSpending {
    /// Adds a transaction's charges to the totals.
    pub(crate) fn add(&mut self, entry: &Entry<'_>, scope: AuditScope<'_>) {
        for (contract, record) in contract_records(entry, &[application::CHARGES], scope) {
            let analysis = record.text("analysis").map(str::to_owned);
            let name = (analysis, describe_software(&record));
            // The check of the charge reports unreadable amounts as a contradiction.
            for (budget, amount) in charges::exact_amounts(&record).into_iter().flatten() {
                let spenders = self.0.entry((contract.clone(), budget)).or_default();
                let is_named = spenders.len() < MAX_SPENDERS || spenders.contains_key(&name);
                let name = if is_named { name.clone() } else { (None, "others".into()) };
                let (sum, charges) = spenders.entry(name).or_default();
                *sum = sum.plus(amount);
                *charges += 1;
            }
        }
    }

    /// Returns each contract's budgets as of the end of the ledger.
    pub(crate) fn into_budgets(mut self, state: &State, scope: AuditScope<'_>) -> Vec<Budget> {
        let mut tx = Tx::new(state.clone());
        let contracts = tx.entries(CONTRACT_TERMS);
        let contracts = contracts.iter().map(|(contract, _)| utf8(contract));
        let mut budgets = Vec::new();
        for contract in contracts.filter(|contract| scope.has(contract)) {
            // Skip unreadable terms, which are reported as a contradiction in the transaction that wrote them.
            for (status, spent) in charges::budget_totals(&mut tx, &contract).unwrap_or_default() {
                let spenders = self.0.remove(&(contract.clone(), status.name.clone()));
                budgets.push(budget(&contract, &status, spent, spenders.unwrap_or_default()));
            }
        }
        budgets
    }
}

fn budget(
    contract: &str,
    status: &protocol::api::BudgetStatus,
    spent: Amount,
    spenders: BTreeMap<SpenderKey, (Amount, u64)>,
) -> Budget {
    let here = spenders.values().fold(Amount::default(), |sum, (amount, _)| sum.plus(*amount));
    let spender = |((analysis, program), (amount, charges)): (SpenderKey, (Amount, u64))| Spender {
        analysis,
        program,
        spent: amount.to_string(),
        charges,
    };
    Budget {
        contract: contract.to_owned(),
        name: status.name.clone(),
        unit: status.unit.clone(),
        agreed: status.agreed().to_string(),
        spent: spent.to_string(),
        left: status.rest().to_string(),
        charges: spenders.values().map(|(_, charges)| charges).sum(),
        before: Some(spent.minus(here)).filter(|before| !before.is_zero()).map(|before| before.to_string()),
        by: spenders.into_iter().map(spender).collect(),
    }
}

/// Describes the software that made a charge, from its attestation evidence if possible, and otherwise by the policy
/// that it satisfied.
fn describe_software(record: &Value) -> String {
    let software = record.get("software").unwrap_or(&Value::Null);
    let (feed, digest) = (text(software, "feed"), text(software, "digest"));
    match software.number("svn") {
        Some(version) if !feed.is_empty() => format!("{feed}, version {version}"),
        _ if !digest.is_empty() => format!("software {}", short_id(digest)),
        _ => format!("software that satisfied policy {}", short_id(text(record, "policyVersion"))),
    }
}
