//! Finds the trusted hosts of a ledger: clean rooms without a TEE, which a policy admits by their operator's key.

use std::collections::BTreeMap;

use application::{CHARGES, RELEASES};
use attestation::TrustedOperator;
use kv::State;
use ledger::entry::Entry;
use protocol::{
    JsonFields as _,
    tables::{NEXT_POLICIES, POLICIES},
};
use serde_json::{Map, Value};

use crate::{
    records::{AuditScope, contract_records, json, utf8},
    report::TrustedHost,
};

/// Counts the key releases and charges of each contract and operator name.
#[derive(Debug, Default)]
pub(crate) struct TrustedHosts(BTreeMap<(String, String), u64>);

impl TrustedHosts {
    /// Counts a transaction's records. Another check of the audit compares each record's operator with its policy.
    pub(crate) fn add(&mut self, entry: &Entry<'_>, scope: AuditScope<'_>) {
        for (contract, record) in contract_records(entry, &[RELEASES, CHARGES], scope) {
            if let Some(operator) = record.text("trustedHost") {
                *self.0.entry((contract, operator.to_owned())).or_default() += 1;
            }
        }
    }

    /// Returns the trusted hosts that have been used, and those that the final or scheduled policies admit.
    pub(crate) fn into_report(mut self, state: &State, scope: AuditScope<'_>) -> Vec<TrustedHost> {
        let mut admit = |contract: &str, policy: &Map<String, Value>| {
            for operator in TrustedOperator::listed_in(policy).into_iter().filter(|_| scope.has(contract)) {
                self.0.entry((contract.to_owned(), operator.name)).or_default();
            }
        };
        for table in state.map_names() {
            let operators = state.get(table, TrustedOperator::CLAIM.as_bytes());
            if let Some((contract, operators)) = table.strip_prefix(POLICIES).zip(operators) {
                admit(contract, &Map::from_iter([(TrustedOperator::CLAIM.to_owned(), json(&operators.value))]));
            }
        }
        for (contract, next) in kv::Tx::new(state.clone()).entries(NEXT_POLICIES) {
            if let Some(policy) = json(&next).get("claims").and_then(Value::as_object) {
                admit(&utf8(&contract), policy);
            }
        }
        let host = |((contract, operator), records)| TrustedHost { contract, operator, records };
        self.0.into_iter().map(host).collect()
    }
}
