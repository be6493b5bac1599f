//! Helpers for application records: table names, the fields that an audit reads, and which records belong to the
//! audited contract.

use application::{
    GROUPS, LEASES, QUESTIONS, RESULTS, SEATS,
    software::CURRENT,
    terms::{BUDGETS, CONFIRMATIONS, EffectiveTerms, RECOVERIES, SIGNED_TIME, VOTELESS_WITHDRAWALS},
    user_proposals,
};
use bytes::Bytes;
use governance::{
    RESUME_MODE,
    member_keys::{MEMBER_CERTIFICATES, MEMBER_KEYS},
    proposals::WAITS,
    recovery::{REHEARSALS, SHARE_PROOFS},
    resume::{RESUME_WITNESSES, RESUMES},
    running_time::RUNNING_TIME,
};
pub(crate) use kv::lossy as utf8;
use kv::{State, Tx, WriteSet};
use ledger::{entry::Entry, tables};
pub(crate) use protocol::tables::{
    ACCEPTED_USER_DOCUMENTS as ANALYSES, DELEGATES, DOCUMENT_CONSENT, EVENTS, EXECUTION_CONSENT as EXECUTION,
};
use protocol::{
    JsonFields as _, Principal, ResultTerms,
    tables::{
        AWAITED_JOIN_POLICY, CUSTODY, CUSTODY_TIP, DEPARTURES, HANDOVER, HANDOVER_NODES, KEY_APPROVALS,
        MEMBER_CONFIRMATIONS, ORIGINS,
    },
};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The table of contract draft authors. Every transaction that writes a draft records its author here.
pub(crate) const AUTHORS: &str = "public:cgs.authors.contracts";

/// The tables of contract documents, each paired with the table of its authors.
pub(crate) const DOCUMENTS: [(&str, &str); 2] = [
    ("public:documents", "public:cgs.authors.documents"),
    ("public:user_documents", "public:cgs.authors.user_documents"),
];

/// The audited contract and its replacements, oldest first, or `None` for all contracts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AuditScope<'a>(pub(crate) Option<&'a [String]>);

/// Tables in which a contract's records (consent and current software versions) also apply to the contracts that
/// replace it.
const LINEAGE_TABLES: [&str; 2] = [EXECUTION, CURRENT];

/// Prefixes of the tables that exist once for each contract.
const CONTRACT_TABLES: [&str; 6] = [DELEGATES, RESULTS, QUESTIONS, LEASES, GROUPS, SEATS];

/// Tables needed to check key releases and charges against a contract's terms.
const TERMS_TABLES: [&str; 5] = [BUDGETS, SIGNED_TIME, RECOVERIES, CONFIRMATIONS, protocol::tables::FORMAT];

/// Tables needed to check restarts and their confirmations.
const RESTART_TABLES: [&str; 3] = [RESUME_MODE, RESUMES, RESUME_WITNESSES];

/// Tables needed to verify the signatures of members that have renewed their certificates.
const MEMBER_KEY_TABLES: [&str; 2] = [MEMBER_CERTIFICATES, MEMBER_KEYS];

/// Additional tables on which governance decisions and recovery drills depend.
const DECISION_INPUT_TABLES: [&str; 5] = [WAITS, RUNNING_TIME, DOCUMENT_CONSENT, REHEARSALS, SHARE_PROOFS];

/// Tables on which the rules for rekeying and departures depend.
const CUSTODY_TABLES: [&str; 11] = [
    HANDOVER_NODES,
    protocol::tables::RETIREMENT_DUE,
    ORIGINS,
    KEY_APPROVALS,
    HANDOVER,
    AWAITED_JOIN_POLICY,
    CUSTODY,
    CUSTODY_TIP,
    DEPARTURES,
    MEMBER_CONFIRMATIONS,
    VOTELESS_WITHDRAWALS,
];

/// Large tables in signature transactions that the audit does not keep in its state, because no later check reads them.
/// The table of node signatures is not listed, because members acknowledge the last signed root that it holds.
const UNUSED: [&str; 2] = [tables::COSE_SIGNATURES, tables::TREE];

impl AuditScope<'_> {
    /// Returns whether the audit covers `contract`.
    pub(crate) fn has(self, contract: &str) -> bool {
        self.0.is_none_or(|audited| audited.iter().any(|id| id == contract))
    }

    /// Returns the contract ID that follows `prefix` in a table's name, if the audit covers that contract.
    pub(crate) fn contract_in<'t>(self, table: &'t str, prefix: &str) -> Option<&'t str> {
        table.strip_prefix(prefix).filter(|contract| self.has(contract))
    }

    /// Returns whether the audit covers a proposal whose actions concern `contracts`. Only proposals that solely
    /// concern other contracts are excluded.
    pub(crate) fn has_any(self, contracts: &[Option<String>]) -> bool {
        contracts.is_empty() || contracts.iter().any(|scope| scope.as_deref().is_none_or(|contract| self.has(contract)))
    }

    /// Filters a write set down to the records needed to check later transactions: governance records and the audited
    /// contracts' records.
    pub(crate) fn retained_writes(self, writes: &WriteSet) -> WriteSet {
        let mut kept = WriteSet::default();
        for (table, entries) in writes.maps() {
            let is_governance = table.starts_with("public:ccf.") && !UNUSED.contains(&table);
            let of_contract = CONTRACT_TABLES.iter().any(|prefix| self.contract_in(table, prefix).is_some());
            let of_service = application::countersigning::audit::is_table(table)
                || [
                    &TERMS_TABLES[..],
                    &RESTART_TABLES,
                    &MEMBER_KEY_TABLES,
                    &LINEAGE_TABLES,
                    &DECISION_INPUT_TABLES,
                    &CUSTODY_TABLES,
                    &[user_proposals::audit::PROPOSALS_INFO],
                ]
                .iter()
                .any(|tables| tables.contains(&table));
            let by_key = table == application::CONTRACTS;
            let by_value = table == ANALYSES || DOCUMENTS.iter().any(|(drafts, _)| *drafts == table);
            for (key, value) in entries {
                let belongs = (by_key && self.has(&String::from_utf8_lossy(key)))
                    || (by_value && value.as_ref().is_none_or(|value| self.has(&contract_of(value))));
                let is_proposal = table == user_proposals::audit::PROPOSALS
                    && value.as_ref().is_none_or(|value| self.has(&proposed_contract(value)));
                if is_governance || of_contract || belongs || is_proposal || of_service {
                    kept.set(table, key.clone(), value.clone());
                }
            }
        }
        kept
    }
}

/// Returns the contract of the document in a user document proposal.
pub(crate) fn proposed_contract(proposal: &[u8]) -> String {
    let proposal = json(proposal);
    let contract = proposal.pointer("/actions/0/args/document/contractId");
    contract.and_then(Value::as_str).unwrap_or_default().to_owned()
}

pub(crate) fn is_member_key_table(table: &str) -> bool {
    [tables::MEMBERS_CERTS, tables::MEMBERS_INFO].contains(&table) || MEMBER_KEY_TABLES.contains(&table)
}

pub(crate) fn is_active(state: &State, member: &str) -> bool {
    text(&stored_json(state, tables::MEMBERS_INFO, member), "status") == "Active"
}

pub(crate) fn result_terms(state: &State, contract: &str) -> Option<ResultTerms> {
    EffectiveTerms::read(&mut Tx::new(state.clone()), contract).ok()?.terms.results
}

/// Returns whether `reader` had to read the result last, because it had requested it.
pub(crate) fn is_requester(state: &State, contract: &str, id: &str, reader: &Principal) -> bool {
    let record = stored_json(state, &format!("{RESULTS}{contract}"), id);
    reader.is_member(text(&record, "requester"))
}

/// Parses a record as JSON, returning `null` if it is invalid.
pub(crate) fn json(record: &[u8]) -> Value {
    serde_json::from_slice(record).unwrap_or_default()
}

/// Like [`json()`], but a missing record is also `null`.
pub(crate) fn json_or_null(record: Option<&Bytes>) -> Value {
    record.map(|record| json(record)).unwrap_or_default()
}

/// Reads a record from the state as JSON, returning `null` if it is missing or invalid.
pub(crate) fn stored_json(state: &State, table: &str, key: &str) -> Value {
    state.get(table, key.as_bytes()).map(|stored| json(&stored.value)).unwrap_or_default()
}

/// Returns a string field of a JSON record, or an empty string if it is missing.
pub(crate) fn text<'a>(record: &'a Value, name: &str) -> &'a str {
    record.text(name).unwrap_or_default()
}

/// Iterates over a transaction's writes to one public table.
pub(crate) fn table_writes<'e>(
    entry: &'e Entry<'_>,
    table: &str,
) -> impl Iterator<Item = (&'e Bytes, &'e Option<Bytes>)> {
    entry.public.map(table).into_iter().flatten()
}

/// Iterates over the valid records that a transaction sets in a public table.
pub(crate) fn written_records<T: DeserializeOwned>(entry: &Entry<'_>, table: &str) -> impl Iterator<Item = T> {
    table_writes(entry, table).filter_map(|(_, record)| serde_json::from_slice(record.as_ref()?).ok())
}

/// Iterates over the keys that a transaction sets or removes in a public table.
pub(crate) fn written_keys(entry: &Entry<'_>, table: &str) -> impl Iterator<Item = String> {
    table_writes(entry, table).map(|(key, _)| utf8(key))
}

pub(crate) fn writes_to(entry: &Entry<'_>, table: &str) -> bool {
    entry.public.map(table).is_some()
}

/// Returns the value that a transaction writes to a key, or `None` if it removes the key or leaves it unchanged.
pub(crate) fn written_value<'e>(entry: &'e Entry<'_>, table: &str, key: &[u8]) -> Option<&'e Bytes> {
    entry.public.get(table, key).flatten()
}

/// Returns a copy of the writes to the selected tables.
pub(crate) fn select_tables(writes: &WriteSet, is_selected: impl Fn(&str) -> bool) -> WriteSet {
    let mut selected = WriteSet::default();
    for (table, records) in writes.maps().filter(|(table, _)| is_selected(table)) {
        for (key, value) in records {
            selected.set(table, key.clone(), value.clone());
        }
    }
    selected
}

/// Returns the records that a transaction writes to tables keyed by contract, with their contracts. It skips removals
/// and contracts outside `scope`.
pub(crate) fn contract_records(entry: &Entry<'_>, tables: &[&str], scope: AuditScope<'_>) -> Vec<(String, Value)> {
    let writes = tables.iter().flat_map(|table| table_writes(entry, table));
    let records = writes.filter_map(|(contract, record)| Some((utf8(contract), record.as_ref()?)));
    records.filter(|(contract, _)| scope.has(contract)).map(|(contract, record)| (contract, json(record))).collect()
}

/// Returns the key and value if the transaction makes exactly one write to `table` and that write is not a removal.
pub(crate) fn single_write<'e>(entry: &'e Entry<'_>, table: &str) -> Option<(&'e Bytes, &'e Bytes)> {
    let mut written = table_writes(entry, table);
    match (written.next(), written.next()) {
        (Some((key, Some(value))), None) => Some((key, value)),
        _ => None,
    }
}

/// Like [`single_write`], but parses the value. Returns `None` if the value is invalid.
pub(crate) fn single_record<'e, T: DeserializeOwned>(entry: &'e Entry<'_>, table: &str) -> Option<(&'e Bytes, T)> {
    let (key, value) = single_write(entry, table)?;
    Some((key, serde_json::from_slice(value).ok()?))
}

/// Returns the ID of the contract to which a document belongs.
pub(crate) fn contract_of(document: &[u8]) -> String {
    text(&json(document), "contractId").to_owned()
}

/// Returns a document's hex SHA-256 digest. A string is hashed directly, and any other value is hashed as the service
/// serialises it.
pub(crate) fn digest(data: &Value) -> String {
    let text = data.as_str().map_or_else(|| handler::to_js_text(data), str::to_owned);
    crypto::sha256_hex(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contract_scope_includes_general_governance() {
        let contracts = |names: &[Option<&str>]| names.iter().map(|name| name.map(str::to_owned)).collect::<Vec<_>>();
        let audited = ["c".to_owned()];
        let scope = AuditScope(Some(audited.as_slice()));
        assert!(scope.has_any(&contracts(&[None])) && scope.has_any(&contracts(&[Some("d"), Some("c")])));
        assert!(!scope.has_any(&contracts(&[Some("d")])) && AuditScope(None).has_any(&contracts(&[Some("d")])));
    }

    #[test]
    fn documents_are_scoped_by_their_contract_id() {
        let mut writes = WriteSet::default();
        for (id, contract) in [("a", "c"), ("b", "d")] {
            writes.put("public:documents", id, format!(r#"{{"contractId":"{contract}","data":1}}"#));
        }
        let kept = AuditScope(Some(["c".to_owned()].as_slice())).retained_writes(&writes);
        assert!(kept.get("public:documents", b"a").is_some() && kept.get("public:documents", b"b").is_none());
    }

    #[test]
    fn events_of_other_contracts_are_dropped() {
        let mut writes = WriteSet::default();
        for table in [application::CONTRACTS, tables::MEMBERS_INFO, tables::TREE, "public:events-c", "public:events-d"]
        {
            writes.put(table, "c", "x");
            writes.put(table, "d", "x");
        }
        let kept = AuditScope(Some(["c".to_owned()].as_slice())).retained_writes(&writes);
        let count = |table: &str| kept.map(table).map_or(0, std::collections::BTreeMap::len);
        assert_eq!((count(application::CONTRACTS), count(tables::MEMBERS_INFO), kept.maps().count()), (1, 2, 2));
    }
}
