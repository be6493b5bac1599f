//! Records of the application: the names of their tables, the fields that audits read, and the records that belong to the contract
//! of a report.

use application::{
    software::CURRENT,
    terms::{BUDGETS, CONFIRMATIONS, RECOVERIES, SIGNED_TIME},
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
use kv::WriteSet;
use ledger::{entry::Entry, tables};
pub(crate) use protocol::tables::{
    ACCEPTED_USER_DOCUMENTS as ANALYSES, DELEGATES, DOCUMENT_CONSENT, EVENTS, EXECUTION_CONSENT as EXECUTION,
};
use serde_json::Value;

/// Authors of contract drafts: each transaction that writes a draft records its author here.
pub(crate) const AUTHORS: &str = "public:cgs.authors.contracts";

/// Documents that belong to contracts, each with the table of its authors.
pub(crate) const DOCUMENTS: [(&str, &str); 2] = [
    ("public:documents", "public:cgs.authors.documents"),
    ("public:user_documents", "public:cgs.authors.user_documents"),
];

/// The contract that the report covers; all contracts without one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scope<'a>(pub(crate) Option<&'a str>);

/// Tables whose records for a contract also count for those that replace it.
const OF_LINEAGE: [&str; 2] = [EXECUTION, CURRENT];

/// Tables by which the releases of contracts with terms are judged.
const OF_TERMS: [&str; 4] = [BUDGETS, SIGNED_TIME, RECOVERIES, CONFIRMATIONS];

/// Tables by which restarts and their confirmations are judged.
const OF_RESTARTS: [&str; 3] = [RESUME_MODE, RESUMES, RESUME_WITNESSES];

/// Tables by which the signatures of members are judged who have renewed their certificates.
const OF_KEYS: [&str; 2] = [MEMBER_CERTIFICATES, MEMBER_KEYS];

/// Further tables that decisions and rehearsals of a recovery depend on.
const OF_DECISIONS: [&str; 5] = [WAITS, RUNNING_TIME, DOCUMENT_CONSENT, REHEARSALS, SHARE_PROOFS];

/// Large records of signature transactions that no later check needs. (The signature itself is needed: members
/// acknowledge the last signed root.)
const UNUSED: [&str; 2] = [tables::COSE_SIGNATURES, tables::TREE];

impl Scope<'_> {
    /// Whether the report covers a contract.
    pub(crate) fn has(self, contract: &str) -> bool {
        self.0.is_none_or(|own| own == contract)
    }

    /// Whether the report covers a proposal about these contracts: all except those only about other contracts.
    pub(crate) fn has_any(self, contracts: &[Option<String>]) -> bool {
        contracts.is_empty()
            || contracts
                .iter()
                .any(|one| one.as_deref().is_none_or(|one| self.has(one)))
    }

    /// Returns the writes that checks of later transactions need: governance, and records of the contract.
    pub(crate) fn kept(self, writes: &WriteSet) -> WriteSet {
        let mut kept = WriteSet::default();
        for (table, entries) in writes.maps() {
            let is_governance = table.starts_with("public:ccf.") && !UNUSED.contains(&table);
            let of_contract = table.strip_prefix(DELEGATES).is_some_and(|contract| self.has(contract));
            let of_results = [application::RESULTS, application::QUESTIONS]
                .iter()
                .find_map(|prefix| table.strip_prefix(prefix))
                .is_some_and(|contract| self.has(contract));
            let of_service = [&OF_TERMS[..], &OF_RESTARTS, &OF_KEYS, &OF_LINEAGE, &OF_DECISIONS]
                .iter()
                .any(|tables| tables.contains(&table));
            let by_key = table == application::CONTRACTS;
            let by_value = table == ANALYSES || DOCUMENTS.iter().any(|(drafts, _)| *drafts == table);
            for (key, value) in entries {
                let belongs = (by_key && self.has(&String::from_utf8_lossy(key)))
                    || (by_value && value.as_ref().is_none_or(|value| self.has(&contract_of(value))));
                if is_governance || of_contract || of_results || belongs || of_service {
                    kept.set(table, key.clone(), value.clone());
                }
            }
        }
        kept
    }
}

/// Whether a table is needed to verify signatures of members.
pub(crate) fn is_of_member_keys(table: &str) -> bool {
    [tables::MEMBERS_CERTS, tables::MEMBERS_INFO].contains(&table) || OF_KEYS.contains(&table)
}

/// Parses a record; an invalid one is `null`.
pub(crate) fn json(record: &[u8]) -> Value {
    serde_json::from_slice(record).unwrap_or_default()
}

/// Returns a string field of a record; a missing one is empty.
pub(crate) fn text<'a>(record: &'a Value, name: &str) -> &'a str {
    record.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the text of a key or record; an invalid one has replacement characters.
pub(crate) fn utf8(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the writes of a transaction to a table.
pub(crate) fn written<'e>(entry: &'e Entry<'_>, table: &str) -> impl Iterator<Item = (&'e Bytes, &'e Option<Bytes>)> {
    entry.public.map(table).into_iter().flatten()
}

/// Returns the only write to a table, with its key; `None` for several writes, and for a removal.
pub(crate) fn only_written<'e>(entry: &'e Entry<'_>, table: &str) -> Option<(&'e Bytes, &'e Bytes)> {
    let mut written = written(entry, table);
    match (written.next(), written.next()) {
        (Some((key, Some(value))), None) => Some((key, value)),
        _ => None,
    }
}

/// Returns the id of the contract that a document belongs to.
pub(crate) fn contract_of(document: &[u8]) -> String {
    text(&json(document), "contractId").to_owned()
}

/// Returns the SHA-256 of a document: of a text itself, otherwise of the JSON as serialized by the service.
pub(crate) fn digest(data: &Value) -> String {
    let text = data.as_str().map_or_else(|| handler::to_js_text(data), str::to_owned);
    hex::encode(crypto::sha256(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scope_of_a_contract_includes_general_governance() {
        let contracts = |names: &[Option<&str>]| names.iter().map(|name| name.map(str::to_owned)).collect::<Vec<_>>();
        let scope = Scope(Some("c"));
        assert!(scope.has_any(&contracts(&[None])) && scope.has_any(&contracts(&[Some("d"), Some("c")])));
        assert!(!scope.has_any(&contracts(&[Some("d")])) && Scope(None).has_any(&contracts(&[Some("d")])));
    }

    #[test]
    fn documents_belong_to_the_contract_they_name() {
        let mut writes = WriteSet::default();
        for (id, contract) in [("a", "c"), ("b", "d")] {
            writes.put(
                "public:documents",
                id,
                format!(r#"{{"contractId":"{contract}","data":1}}"#),
            );
        }
        let kept = Scope(Some("c")).kept(&writes);
        assert!(kept.get("public:documents", b"a").is_some() && kept.get("public:documents", b"b").is_none());
    }

    #[test]
    fn events_of_other_contracts_are_dropped() {
        let mut writes = WriteSet::default();
        for table in [
            application::CONTRACTS,
            tables::MEMBERS_INFO,
            tables::TREE,
            "public:events-c",
            "public:events-d",
        ] {
            writes.put(table, "c", "x");
            writes.put(table, "d", "x");
        }
        let kept = Scope(Some("c")).kept(&writes);
        let count = |table: &str| kept.map(table).map_or(0, std::collections::BTreeMap::len);
        assert_eq!(
            (
                count(application::CONTRACTS),
                count(tables::MEMBERS_INFO),
                kept.maps().count()
            ),
            (1, 2, 2)
        );
    }
}
