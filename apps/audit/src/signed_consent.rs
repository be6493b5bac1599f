//! Checks changes of consent and deletions of secrets against the messages that members signed for them.
//!
//! From format level 3, the transaction that makes a signed change also records the message. A change without a message
//! is valid, and is labelled as unsigned. The messages of deposits are private, so an audit cannot check them.

use std::collections::{BTreeMap, BTreeSet};

use application::{DELETED_SECRETS, countersigning::audit::hides_withdrawal, signed_consent::recorded_message};
use crypto::Digest;
use kv::TxId;
use ledger::entry::Entry;
use protocol::{
    SecretId,
    consent::{ConsentAction, ConsentItem, ConsentMessage, SIGNED_CONSENT},
    custody,
};
use serde_json::{Value, json};

use crate::{
    compare::{Difference, key_text},
    consent_changes::StatusChange,
    decision::ReplayBase,
    records::{DOCUMENT_CONSENT, EXECUTION, json, json_or_null, single_write, table_writes, text, utf8, writes_to},
    report::ConsentCounts,
    timeline::Description,
};

/// The signed messages and the withdrawals in the transactions so far.
#[derive(Debug, Default)]
pub(crate) struct ConsentSignatures {
    /// The digest of each signer and message.
    used: BTreeSet<Digest>,
    /// The transaction of each member's last withdrawal, by table, key and member ID.
    withdrawals: BTreeMap<(&'static str, String, String), TxId>,
    pub(crate) counts: ConsentCounts,
}

impl ConsentSignatures {
    /// Checks a transaction that is not a governance decision. If it changes consent or deletes a secret, labels its
    /// `descriptions`, which are empty if the contract is outside the audit's scope.
    pub(crate) fn check(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        descriptions: &mut [Description],
    ) -> Vec<Difference> {
        let changes: Vec<StatusChange> = StatusChange::all(base, &entry.public).collect();
        let mut found = Vec::new();
        for (member, record) in table_writes(entry, SIGNED_CONSENT) {
            let record = json_or_null(record.as_ref());
            if let Err(why) = self.verify(base, entry, &changes, &utf8(member), &record) {
                let what = format!("signed consent of member {}", key_text(member));
                found.push(Difference::new(what, "the change that the member signed", why));
            }
        }
        for change in &changes {
            for member in change.withdrawn_members() {
                let key = (change.table, change.key.clone(), member.to_owned());
                self.withdrawals.insert(key, entry.tx_id);
            }
        }
        found.extend(hidden_withdrawals(base, entry, &changes));
        if !changes.is_empty() || writes_to(entry, DELETED_SECRETS) {
            let is_signed = writes_to(entry, SIGNED_CONSENT) && found.is_empty();
            descriptions.iter_mut().for_each(|description| self.label(description, is_signed));
        }
        found
    }

    fn label(&mut self, description: &mut Description, is_signed: bool) {
        if is_signed {
            self.counts.signed += 1;
            description.confirm("The member's signature covers the service, the item and this change.");
        } else {
            self.counts.unsigned += 1;
            description.fact("Signature", "none, so only the service vouches for this change");
        }
    }

    /// Verifies one recorded message. The error describes what the ledger contains instead of the signed change.
    fn verify(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        changes: &[StatusChange],
        member: &str,
        record: &Value,
    ) -> Result<(), String> {
        let mut tx = base.tx();
        if !custody::has_level(&mut tx) {
            return Err("a signed message below format level 3".into());
        }
        let message = recorded_message(&mut tx, member, record).map_err(|why| format!("a message that {why}"))?;
        let digest = crypto::sha256(json!([member, message]).to_string().as_bytes());
        if !self.used.insert(digest) {
            return Err("a message that was used before".into());
        }
        let deletions = table_writes(entry, DELETED_SECRETS).count();
        match changes {
            [] if is_signed_deletion(entry, member, &message) => Ok(()),
            [change] if deletions == 0 && is_signed_status(change, member, &message) => {
                self.check_order(change, member, &message)
            }
            _ => Err("a change other than the signed one".into()),
        }
    }

    /// Rejects a consent that was held back until after the member had withdrawn it (D56).
    fn check_order(&self, change: &StatusChange, member: &str, message: &ConsentMessage) -> Result<(), String> {
        match self.withdrawals.get(&(change.table, change.key.clone(), member.to_owned())) {
            Some(withdrawal) if message.action == ConsentAction::Enable && *withdrawal > message.read_at => {
                Err(format!("a consent that was signed before the member's withdrawal at {withdrawal}"))
            }
            _ => Ok(()),
        }
    }
}

/// Reports each withdrawal by a countersigner that is missing from the chain of disclosures.
fn hidden_withdrawals(base: ReplayBase<'_>, entry: &Entry<'_>, changes: &[StatusChange]) -> Vec<Difference> {
    let mut withdrawals: Vec<(String, String)> = Vec::new();
    for (contract, record) in table_writes(entry, DELETED_SECRETS) {
        let record = json_or_null(record.as_ref());
        withdrawals.push((utf8(contract), text(&record, "id").to_owned()));
    }
    for change in changes {
        let Some(contract) = change.contract(base) else {
            continue;
        };
        withdrawals.extend(change.withdrawn_members().map(|member| (contract.clone(), member.to_owned())));
    }
    withdrawals.retain(|(contract, member)| hides_withdrawal(base.state, &entry.public, contract, member));
    let describe = |(_, member): (String, String)| {
        let found = format!("a withdrawal by member {} without its link", key_text(member.as_bytes()));
        Difference::new("countersigning", "a link for a countersigner's withdrawal", found)
    };
    withdrawals.into_iter().map(describe).collect()
}

fn is_signed_deletion(entry: &Entry<'_>, member: &str, message: &ConsentMessage) -> bool {
    let (ConsentItem::Secret { name }, ConsentAction::Delete) = (&message.item, &message.action) else {
        return false;
    };
    single_write(entry, DELETED_SECRETS).is_some_and(|(contract, record)| {
        let record = json(record);
        *contract == message.contract_id
            && text(&record, "secretId") == SecretId::new(member, name).to_string()
            && text(&record, "id") == member
    })
}

fn is_signed_status(change: &StatusChange, member: &str, message: &ConsentMessage) -> bool {
    let (table, key) = match &message.item {
        ConsentItem::Execution => (EXECUTION, message.contract_id.clone()),
        ConsentItem::Document { document_id, option } => (DOCUMENT_CONSENT, format!("{document_id}_{option}")),
        ConsentItem::Secret { .. } | ConsentItem::SealedText => return false,
    };
    let is_enabled = match message.action {
        ConsentAction::Enable => true,
        ConsentAction::Disable => false,
        ConsentAction::Deposit { .. } | ConsentAction::Delete => return false,
    };
    change.table == table && change.key == key && change.sets_only(member, is_enabled)
}

#[cfg(test)]
mod tests;
