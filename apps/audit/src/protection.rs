//! Checklist facts about what was required by the attestation policies under which keys were released to clean rooms.

use std::collections::BTreeSet;

use application::{CHARGES, RELEASES, attested::release};
use attestation::EvidenceKind;
use ledger::entry::Entry;
use protocol::tables::POLICIES;
use serde_json::{Map, Value};
use tasks::policies::lint;

use crate::{
    decision::ReplayBase,
    findings::{ChecklistAnswer, FindingList, TableFinding},
    formatting::quoted,
    records::{AuditScope, contract_records, text},
};

/// Table names in the form that `cgs ledger show --table` accepts.
const RELEASES_TABLE_ARG: &str = "cgs.releases";
const POLICIES_TABLE_ARG: &str = "policies.cleanroom";

/// Collects checklist findings about attestation policies.
#[derive(Debug, Default)]
pub(crate) struct AttestationFindings {
    /// The attestation policies already assessed, so that each is assessed only once. Each entry holds the contract,
    /// policy name and policy version, and whether the weaker attestation rules of older cgs versions applied.
    policies: BTreeSet<([String; 3], bool)>,
    /// Findings for the `program` fact: whether each policy restricts the software that a clean room can run.
    pub(crate) program: FindingList,
    /// Findings for the `fresh` fact: whether each policy requires a nonce.
    pub(crate) fresh: FindingList,
}

impl AttestationFindings {
    pub(crate) fn record_transaction(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, scope: AuditScope<'_>) {
        for (contract, record) in contract_records(entry, &[RELEASES, CHARGES], scope) {
            self.record_policy_use(base, entry, &contract, &record);
        }
    }

    /// Assesses the policy behind a key release or charge, the first time that the policy is used.
    fn record_policy_use(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, contract: &str, record: &Value) {
        let name = text(record, "policy");
        let used = [contract, name, text(record, "policyVersion")].map(str::to_owned);
        if !self.policies.insert((used, release::is_under_earlier_rules(record))) {
            return;
        }
        let found = release::policy_of(&mut base.tx(), contract, record);
        // Skip a missing or invalid attestation policy, because another check of the audit reports that as a
        // contradiction.
        let Ok(Some((kind, policy))) = found else { return };
        let whose = if name == "contract" {
            format!("the policy of {}", quoted(contract))
        } else {
            format!("policy {} of {}", quoted(name), quoted(contract))
        };
        let table = format!("{POLICIES}{contract}");
        let voted =
            policy.keys().find_map(|claim| base.state.get(&table, claim.as_bytes())).filter(|_| name == "contract");
        let (table, at) = match voted {
            Some(voted) => (POLICIES_TABLE_ARG, voted.written),
            None => (RELEASES_TABLE_ARG, entry.tx_id),
        };
        let gaps = policy_gaps(&policy);
        let (answer, text) = if gaps.is_empty() {
            let trusted = lint::describe_trusted_parties(&policy);
            let text = format!(
                "{whose} restricts the software that a clean room can run{}. The ledger does not show what that \
                 software does",
                trusted.map(|trusted| format!(", but {trusted}")).unwrap_or_default()
            );
            (ChecklistAnswer::Shown, text)
        } else {
            (ChecklistAnswer::NotShown, format!("{whose}: {}", gaps.join("; ")))
        };
        self.program.add(TableFinding::new(answer, text, table, at));
        let (answer, text) = if requires_nonce(kind, &policy) {
            (ChecklistAnswer::Shown, format!("{whose} requires fresh evidence for the request"))
        } else {
            (ChecklistAnswer::NotShown, format!("{whose} does not require a nonce, so evidence can be replayed"))
        };
        self.fresh.add(TableFinding::new(answer, text, table, at));
    }
}

/// Returns one sentence for each way in which software other than the agreed workload could satisfy the policy.
fn policy_gaps(policy: &Map<String, Value>) -> Vec<String> {
    let machine = lint::unendorsed_machine(policy).map(str::to_owned);
    lint::check_policy(policy).into_iter().chain(machine).collect()
}

/// Returns whether a policy accepts only evidence that binds a nonce from the service.
fn requires_nonce(kind: &EvidenceKind, policy: &Map<String, Value>) -> bool {
    let fresh = kind.with_nonce(&attestation::Claims::new());
    fresh.iter().any(|(claim, bound)| match policy.get(claim) {
        Some(Value::Array(accepted)) => accepted.iter().all(|value| value == bound),
        accepted => accepted == Some(bound),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn policy_must_identify_workload_and_platform() {
        let policy = |policy: Value| policy.as_object().unwrap().clone();
        let whole = policy(json!({
            "x-ms-sevsnpvm-hostdata": ["ab".repeat(32)], "uvm_endorsements-did": ["did:x509:0"],
            "container-nonce-bound": [true],
        }));
        let container = EvidenceKind::of_unnamed();
        assert_eq!((policy_gaps(&whole), requires_nonce(container, &whole)), (Vec::new(), true));
        let open = policy(json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)]}));
        assert_eq!((policy_gaps(&open).len(), requires_nonce(container, &open)), (1, false));
        for accepted in [json!([false]), json!([true, false]), json!(false)] {
            assert!(!requires_nonce(container, &policy(json!({ "container-nonce-bound": accepted }))));
        }
    }
}
