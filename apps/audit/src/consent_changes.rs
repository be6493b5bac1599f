//! Reads, describes and checks changes of consent to contracts and user documents.

use application::{replay_execution_consent, terms::VOTELESS_WITHDRAWALS};
use kv::WriteSet;
use ledger::entry::Entry;
use serde_json::{Value, json};

use crate::{
    compare::{Difference, differences_in},
    decision::ReplayBase,
    formatting::quoted,
    narrative::Members,
    records::{ANALYSES, AuditScope, DOCUMENT_CONSENT, EXECUTION, contract_of, is_active, json, text, utf8},
    report::Kind,
    request::refusal,
    timeline::Description,
};

/// The consent tables, each with the field that holds its statuses.
const STATUS_TABLES: [(&str, &str); 2] =
    [(EXECUTION, "serializedMemberToStatusMap"), (DOCUMENT_CONSENT, "serializedApproverToStatusMap")];

/// A write to a consent record. Each status is `[id, "enabled" | "disabled"]`, with the third item `"user"` for a user.
pub(crate) struct StatusChange {
    pub(crate) table: &'static str,
    /// The contract ID, or `DOCUMENT_OPTION`.
    pub(crate) key: String,
    before: Vec<Value>,
    after: Vec<Value>,
}

impl StatusChange {
    /// Returns a transaction's writes to consent records.
    pub(crate) fn all(base: ReplayBase<'_>, writes: &WriteSet) -> impl Iterator<Item = Self> {
        STATUS_TABLES.into_iter().flat_map(move |(table, field)| {
            let statuses = move |record: Option<&bytes::Bytes>| {
                let statuses = record.and_then(|record| serde_json::from_str(text(&json(record), field)).ok());
                statuses.unwrap_or_default()
            };
            writes.map(table).into_iter().flatten().map(move |(key, record)| Self {
                table,
                key: utf8(key),
                before: statuses(base.record(table, key)),
                after: statuses(record.as_ref()),
            })
        })
    }

    /// Returns the contract that the consent is for, unless the audit does not keep the document.
    pub(crate) fn contract(&self, base: ReplayBase<'_>) -> Option<String> {
        if self.table == EXECUTION {
            return Some(self.key.clone());
        }
        let (document, _) = self.key.rsplit_once('_')?;
        Some(contract_of(base.record(ANALYSES, document.as_bytes())?))
    }

    /// Returns the statuses that the write adds or changes.
    fn changed(&self) -> impl Iterator<Item = &Value> {
        self.after.iter().filter(|status| !self.before.contains(status))
    }

    /// Returns the ID of each principal whose status the write adds or changes, and whether it is now enabled.
    pub(crate) fn switches(&self) -> impl Iterator<Item = (&str, bool)> {
        self.changed().map(|status| (id_of(status), !is_disabled(status)))
    }

    /// Returns the IDs of the members whose consent the write withdraws.
    pub(crate) fn withdrawn_members(&self) -> impl Iterator<Item = &str> {
        let withdrawn = self.changed().filter(|status| is_disabled(status) && !is_of_user(status));
        withdrawn.map(id_of)
    }

    /// Returns whether the write leaves `member` with this status, and changes nobody else's status.
    pub(crate) fn sets_only(&self, member: &str, is_enabled: bool) -> bool {
        let is_own = |status: &&Value| id_of(status) == member && !is_of_user(status);
        let (own, others): (Vec<_>, Vec<_>) = self.after.iter().partition(is_own);
        let signed = json!([member, if is_enabled { "enabled" } else { "disabled" }]);
        own == [&signed] && others.into_iter().eq(self.before.iter().filter(|status| !is_own(status)))
    }
}

/// Describes the consent changes in a transaction that concern contracts in `scope`.
pub(crate) fn describe(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    scope: AuditScope<'_>,
    members: &Members,
) -> Vec<Description> {
    let describe = |change: StatusChange| {
        change.contract(base).filter(|contract| scope.has(contract))?;
        if change.table == EXECUTION {
            return Some(describe_execution(base, members, &change));
        }
        let (document, option) = change.key.rsplit_once('_')?;
        let subject = format!("{} for document {}", quoted(option), quoted(document));
        Some(describe_document(members, &change, &subject))
    };
    StatusChange::all(base, &entry.public).filter_map(describe).collect()
}

/// Checks the records of withdrawals that were made without a vote. A false record would cancel a withdrawal.
pub(crate) fn check_voteless_withdrawals(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Difference> {
    let mut tx = base.tx();
    for change in StatusChange::all(base, &entry.public).filter(|change| change.table == EXECUTION) {
        // A member that repeats its status changes no status, but can still change its record.
        let is_recorded = |status: &Value| {
            let key = json!([change.key, id_of(status)]).to_string();
            entry.public.get(VOTELESS_WITHDRAWALS, key.as_bytes()).is_some()
        };
        let statuses = change.after.iter();
        for status in statuses.filter(|status| !change.before.contains(status) || is_recorded(status)) {
            if let Err(error) = replay_execution_consent(&mut tx, &change.key, id_of(status), !is_disabled(status)) {
                return vec![refusal(&error)];
            }
        }
    }
    differences_in(&[VOTELESS_WITHDRAWALS], tx.writes(), &entry.public)
}

/// Describes a change of consent to a contract. The member is identified by comparing the old and new records.
fn describe_execution(base: ReplayBase<'_>, members: &Members, change: &StatusChange) -> Description {
    let contract = quoted(&change.key);
    let mut changed = change.changed();
    let (Some(status), None) = (changed.next(), changed.next()) else {
        let title = format!("Consent to execute contract {contract} did not change.");
        let mut description = Description::new(Kind::Consent, title);
        if change.after != change.before {
            description.contradict("execution consent", "a change by one member", "several changes");
        }
        return description;
    };
    let who = members.display_name(id_of(status));
    let title = format!("{who} {} its consent to execute contract {contract}.", verb(status));
    let mut description = Description::new(Kind::Consent, title);
    if is_active(base.state, id_of(status)) {
        description.confirm("The member was active at that time.");
    } else {
        description.contradict("execution consent", "a change by an active member", id_of(status));
    }
    description
}

fn describe_document(members: &Members, change: &StatusChange, subject: &str) -> Description {
    let Some(status) = change.changed().next() else {
        return Description::new(Kind::Consent, format!("Consent to {subject} did not change."));
    };
    let who = if is_of_user(status) {
        format!("The user {}", quoted(id_of(status)))
    } else {
        members.display_name(id_of(status))
    };
    Description::new(Kind::Consent, format!("{who} {} its consent to {subject}.", verb(status)))
}

fn id_of(status: &Value) -> &str {
    status.get(0).and_then(Value::as_str).unwrap_or_default()
}

fn is_disabled(status: &Value) -> bool {
    status.get(1).is_some_and(|word| word == "disabled")
}

fn is_of_user(status: &Value) -> bool {
    status.get(2).is_some_and(|kind| kind == "user")
}

fn verb(status: &Value) -> &'static str {
    if is_disabled(status) { "withdrew" } else { "restored" }
}
