//! Flags key releases that an older version of cgs granted under weaker attestation rules (D54, D55). They were correct
//! at the time, so they are reported as remarks rather than contradictions.

use std::collections::BTreeSet;

use application::{CHARGES, RELEASES, attested::release};
use ledger::entry::Entry;

use crate::{
    decision::ReplayBase,
    evidence::EvidenceChecker,
    formatting::quoted,
    records::{AuditScope, contract_records, text},
};

/// Tracks the remarks about older attestation rules, so that each is reported only once, at the first key release that
/// it affects.
#[derive(Default)]
pub(crate) struct LegacyRuleRemarks {
    reported: BTreeSet<String>,
}

impl LegacyRuleRemarks {
    /// Returns any new remarks about the key releases and budget charges in a transaction.
    pub(crate) fn remarks(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        scope: AuditScope<'_>,
        mut evidence: Option<&mut EvidenceChecker<'_>>,
    ) -> Vec<String> {
        let mut remarks = Vec::new();
        for (contract, record) in contract_records(entry, &[RELEASES, CHARGES], scope) {
            if !release::is_under_earlier_rules(&record) {
                continue;
            }
            let digest = text(&record, "evidenceDigest");
            let proven = evidence.as_mut().and_then(|evidence| evidence.claims(digest));
            let gap = release::earlier_rules_gap(&mut base.tx(), &contract, &record, proven.as_ref());
            // Skip a record whose attestation policy is invalid, because another check of the audit reports that as a
            // contradiction.
            let Ok(Some(gap)) = gap else { continue };
            let remark = format!(
                "Policy {} of contract {} admitted a clean room under older attestation rules: {gap}. Later key \
                 releases of the same kind are not listed.",
                quoted(text(&record, "policy")),
                quoted(&contract)
            );
            if self.reported.insert(remark.clone()) {
                remarks.push(remark);
            }
        }
        remarks
    }
}
