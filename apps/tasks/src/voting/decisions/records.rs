//! Describes the ledger records that a proposal would write, apart from those that other sections cover.

use client::{Action, Write};
use protocol::{JsonFields as _, tables::CONTRACT_TERMS, terms::TermsDocument};
use serde_json::Value;

use super::{ChangedRecord, Content, ProposalDetails, ProposedText, Section, Viewer, policies, text::draft_in};
use crate::{
    Phrase, TextKind,
    agreement::terms::comparison::changes,
    voting::{
        changes::{RecordDescriber, describe_effect, key_of},
        check::ProposalFinding,
    },
};

/// Returns the changed terms of existing contracts, and then the other records and effects. `is_explained` says whether
/// the description covers every action.
pub(super) fn sections(
    details: &ProposalDetails,
    texts: &[ProposedText],
    (is_explained, findings): (bool, &[ProposalFinding]),
    viewer: Viewer<'_>,
) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut records = Vec::new();
    let mut effects = Vec::new();
    let preview = details.successful_effect();
    match preview {
        Some(effect) => {
            let describer = RecordDescriber::new(viewer.names, effect);
            let mut dropped = 0;
            for write in
                effect.writes.iter().filter(|write| !(viewer.has_shipped_rules && is_covered(write, details, texts)))
            {
                if drops_other_proposal(write) {
                    dropped += 1;
                } else if let Some(extension) = extension(write, viewer) {
                    sections.push(extension);
                } else {
                    records.push(record(write, &describer, findings));
                }
            }
            effects.extend(effect.effects.iter().map(|name| Phrase::new(describe_effect(name))));
            effects.extend(
                (dropped > 0)
                    .then(|| Phrase::new(&format!("other open proposals are dropped without a decision: {dropped}"))),
            );
            if effect.writes.is_empty() && effects.is_empty() {
                effects.push(Phrase::new("nothing would change"));
            }
        }
        None => {
            let is_other = |action: &&Action| draft_in(action).is_none() && action.name != policies::ACTION;
            records.extend(details.actions.iter().filter(is_other).map(|action| ChangedRecord {
                title: crate::request(std::slice::from_ref(action), viewer.names).capitalized(),
                source: action.name.clone(),
                before: None,
                after: action.args.clone(),
                remarks: Vec::new(),
            }));
        }
    }
    // Without a preview, nothing else says how an extension changes the terms.
    let is_detail = is_explained && (preview.is_some() || !details.proposal.is_open());
    let records = (!records.is_empty()).then(|| Section::new("Ledger changes", Content::Records(records)));
    let effects = Section::list("Other effects", effects);
    sections.extend(records.into_iter().chain(effects).map(|section| Section { is_detail, ..section }));
    sections
}

fn drops_other_proposal(write: &Write) -> bool {
    write.table == "public:ccf.gov.proposals_info"
        && write.after.as_ref().and_then(|after| after.text("state")) == Some("Dropped")
}

/// Returns whether a write stores a proposed text, constitution or policy, or ends the contract that is replaced. So does
/// a claim of an invitation, if its values are the digests of personal data that is shown.
fn is_covered(write: &Write, details: &ProposalDetails, texts: &[ProposedText]) -> bool {
    let table = write.table.strip_prefix("public:ccf.gov.").unwrap_or_default();
    let stores = |text: &ProposedText| match (text.kind, table) {
        (TextKind::Contract, "accepted_contracts") | (TextKind::Document, "accepted_member_documents") => {
            key_of(write) == Some(&text.id)
        }
        (TextKind::Contract, "contract_terms") => {
            key_of(write).is_some_and(|key| key == text.id || text.terms.text("replaces") == Some(key))
        }
        _ => false,
    };
    let is_known = |value: &Value| details.personal.iter().any(|personal| value == personal.digest.as_str());
    let values = write.after.as_ref().and_then(Value::as_array).filter(|_| write.before.is_none());
    let is_personal =
        table.starts_with("user_invitations-") && values.is_some_and(|values| values.iter().all(is_known));
    table == "constitution" || is_personal || policies::contract_of(write).is_some() || texts.iter().any(stores)
}

/// Compares a contract's terms before and after a write. Returns `None` if it changes none of them.
fn extension(write: &Write, viewer: Viewer<'_>) -> Option<Section> {
    let terms = |record: &Option<Value>| {
        TermsDocument::read(record.as_ref().filter(|_| write.table == CONTRACT_TERMS)?.get("terms")?)
    };
    let changes = changes(&terms(&write.before)?, &terms(&write.after)?, viewer.names);
    (!changes.is_empty()).then_some(Section::of_terms(key_of(write)?, Some(changes)))
}

fn record(write: &Write, describer: &RecordDescriber<'_>, findings: &[ProposalFinding]) -> ChangedRecord {
    let mut remarks = crate::remarks(write);
    remarks.retain(|remark| !findings.iter().any(|finding| finding.text.contains(remark.as_str())));
    ChangedRecord {
        title: describer.describe(write),
        source: write.table.clone(),
        before: write.before.clone(),
        after: write.after.clone(),
        remarks,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::voting::decisions::details::tests::{as_member, details};

    fn lines(effect: &Value) -> Vec<String> {
        let details = details(&json!([]), effect, &[]);
        let sections = as_member("ada", |viewer| sections(&details, &[], (false, &[]), viewer));
        let lines = sections.into_iter().flat_map(|section| match section.content {
            Content::Records(records) => records.into_iter().map(|record| record.title).collect(),
            Content::List(items) => items,
            _ => Vec::new(),
        });
        lines.map(|line| line.to_string()).collect()
    }

    #[test]
    fn records_and_other_effects_are_listed() {
        let removed = json!({"table": "public:ccf.gov.users.info", "key": "u", "format": "json", "before": 1});
        let listed = lines(&json!({"writes": [removed], "effects": ["snapshot", "somethingNew"]}));
        assert_eq!(listed, ["Removed: user u", "a snapshot is written", "somethingNew"]);
        assert_eq!(lines(&json!({})), ["nothing would change"]);
        assert_eq!(lines(&json!({"failure": {"reason": "no"}})), [""; 0]);
    }
}
