//! Adds up what clean rooms have charged to the budgets of contracts, by analysis and program.

use std::collections::BTreeMap;

use application::{charges, terms::CONTRACT_TERMS};
use kv::{State, Tx};
use ledger::entry::Entry;
use serde_json::Value;
use strict_input::amount::Amount;

use crate::{
    formatting::short_id,
    records::{Scope, json, text, utf8, written},
    report::{Budget, Spender},
};

/// Most spenders of a budget that are named. What others have charged is one more line.
const MAX_SPENDERS: usize = 200;

/// An approved analysis, or a program that charges by itself, with the software that ran.
type Name = (Option<String>, String);

/// What was charged under each contract, by budgets.
#[derive(Debug, Default)]
pub(crate) struct Spending(BTreeMap<(String, String), BTreeMap<Name, (Amount, u64)>>);

impl Spending {
    /// Adds the charges of a transaction.
    pub(crate) fn add(&mut self, entry: &Entry<'_>, scope: Scope<'_>) {
        for (contract, record) in written(entry, application::CHARGES) {
            let contract = utf8(contract);
            let Some(record) = record.as_ref().filter(|_| scope.has(&contract)) else {
                continue;
            };
            let record = json(record);
            let analysis = record.get("analysis").and_then(Value::as_str).map(str::to_owned);
            let name = (analysis, program(&record));
            for (budget, amount) in charges::exact_amounts(&record) {
                let spenders = self.0.entry((contract.clone(), budget)).or_default();
                let is_named = spenders.len() < MAX_SPENDERS || spenders.contains_key(&name);
                let name = if is_named {
                    name.clone()
                } else {
                    (None, "others".into())
                };
                let (sum, charges) = spenders.entry(name).or_default();
                *sum = sum.plus(amount);
                *charges += 1;
            }
        }
    }

    /// Returns the budgets of the contracts at the end of the ledger.
    pub(crate) fn into_budgets(mut self, state: &State, scope: Scope<'_>) -> Vec<Budget> {
        let mut tx = Tx::new(state.clone());
        let contracts = tx.entries(CONTRACT_TERMS);
        let contracts = contracts.iter().map(|(contract, _)| utf8(contract));
        let mut budgets = Vec::new();
        for contract in contracts.filter(|contract| scope.has(contract)) {
            // Terms that cannot be read are a contradiction of the transaction that has written them.
            for (status, spent) in charges::sums(&mut tx, &contract).unwrap_or_default() {
                let spenders = self.0.remove(&(contract.clone(), status.name.clone()));
                budgets.push(budget(&contract, &status, spent, spenders.unwrap_or_default()));
            }
        }
        budgets
    }
}

fn budget(
    contract: &str,
    status: &application::terms::RemainingBudget,
    spent: Amount,
    spenders: BTreeMap<Name, (Amount, u64)>,
) -> Budget {
    let here = spenders
        .values()
        .fold(Amount::default(), |sum, (amount, _)| sum.plus(*amount));
    let spender = |((analysis, program), (amount, charges)): (Name, (Amount, u64))| Spender {
        analysis,
        program,
        spent: amount.to_string(),
        charges,
    };
    Budget {
        contract: contract.to_owned(),
        name: status.name.clone(),
        agreed: status.agreed().to_string(),
        spent: spent.to_string(),
        left: status.rest().to_string(),
        charges: spenders.values().map(|(_, charges)| charges).sum(),
        before: Some(spent.minus(here))
            .filter(|before| !before.is_zero())
            .map(|before| before.to_string()),
        by: spenders.into_iter().map(spender).collect(),
    }
}

/// Returns the software that has charged, as far as its evidence says that; else the policy that it met.
fn program(record: &Value) -> String {
    let software = record.get("software").unwrap_or(&Value::Null);
    let (feed, digest) = (text(software, "feed"), text(software, "digest"));
    match software.get("svn").and_then(Value::as_u64) {
        Some(version) if !feed.is_empty() => format!("{feed}, version {version}"),
        _ if !digest.is_empty() => format!("software {}", short_id(digest)),
        _ => format!(
            "software that satisfied policy {}",
            short_id(text(record, "policyVersion"))
        ),
    }
}
