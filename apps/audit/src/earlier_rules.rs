//! Flags key releases that an older version of cgs granted under weaker attestation rules (D54, D55). They were correct
//! at the time, so they are reported as remarks rather than contradictions.

use std::collections::BTreeSet;

use application::{CHARGES, RELEASES, attested::release};
use kv::Tx;
use ledger::entry::Entry;

use crate::{
    decision::Base,
    evidence::Evidence,
    formatting::quoted,
    records::{Scope, json, text, utf8, written},
};

/// Tracks the remarks about older attestation rules, so that each is reported only once, at the first key release that
/// it affects.
#[derive(Default)]
pub(crate) struct EarlierRules {
    reported: BTreeSet<String>,
}

impl EarlierRules {
    /// Returns any new remarks about the key releases and budget charges in a transaction.
    pub(crate) fn remarks(
        &mut self,
        base: Base<'_>,
        entry: &Entry<'_>,
        scope: Scope<'_>,
        mut evidence: Option<&mut Evidence<'_>>,
    ) -> Vec<String> {
        let mut remarks = Vec::new();
        for (contract, record) in written(entry, RELEASES).chain(written(entry, CHARGES)) {
            let contract = utf8(contract);
            let record = record.as_ref().filter(|_| scope.has(&contract));
            let Some(record) = record
                .map(|record| json(record))
                .filter(release::is_under_earlier_rules)
            else {
                continue;
            };
            let digest = text(&record, "evidenceDigest");
            let proven = evidence.as_mut().and_then(|evidence| evidence.claims(digest));
            let gap = release::earlier_rules_gap(&mut Tx::new(base.state.clone()), &contract, &record, proven.as_ref());
            // An invalid policy is reported as a contradiction elsewhere.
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
