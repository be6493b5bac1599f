//! The consent that a question requires from the time it is started until its answer is opened.
//!
//! Audits do not replay this check, because it reads private tables, and ledgers from older versions of cgs contain
//! answers that would fail it.

mod read_tables;
mod removals;

use std::collections::BTreeSet;

use handler::{ApiError, Result};
use kv::Tx;
use protocol::{
    SecretId, codes,
    table_documents::{MAX_VERSIONS, document_id},
};
use serde_json::Value;

use crate::{
    attested::AdmittedRequest,
    authorisation::PrincipalKind,
    drafts::USER_DOCUMENT,
    jobs,
    languages::{PEOPLE_1, PEOPLE_2, PEOPLE_3},
    principal::stored_approvers,
    queries::{ApprovedQuery, job_of},
    records::DocumentRecord,
    run_record::RunRecord,
    runtime_options::require_document_consent,
    secrets,
    table_documents::table_key_name,
    terms, trusted_host,
};
pub(crate) use removals::Removals;

/// Blocks starting or answering a question, and releasing its answer, while consent to its analysis or to one of its
/// tables is withdrawn, or while a table's key is deleted. A deletion also closes the earlier questions for good
/// ([`Removals`]). For a job, its inputs take the place of the tables. `id` can be any result ID. A result that does
/// not answer a question passes unless a removal has closed it, or an owner is about to remove its data.
///
/// # Errors
/// 403 `UserDocumentRuntimeOptionDisabled` or `TableKeyDeleted`, and for a job `PartyMissing`; 503 while an approver
/// has not confirmed a restart or recovery.
pub(crate) fn require_data_consent(tx: &mut Tx, contract: &str, id: &str) -> Result {
    if let Some(closure) = Removals::new(contract).closure(tx, id)? {
        return Err(ApiError::forbidden(codes::TABLE_KEY_DELETED, closure.message));
    }
    secrets::pause::require_unaffected(tx, contract, id)?;
    let Some(question) = RunRecord::find(tx, contract, id)? else {
        return Ok(());
    };
    let approved = ApprovedQuery::read(tx, contract, &question.analysis)?;
    // After a replacement, an owner pauses or removes its data under the later contract.
    let successors = terms::successors(tx, contract)?;
    for contract in std::iter::once(contract).chain(successors.iter().map(String::as_str)) {
        if let Some(job) = approved.analysis.job() {
            jobs::inputs::require_consent(tx, contract, job)?;
            continue;
        }
        for table in tables_of(tx, contract, &question, &approved)? {
            require_table_consent(tx, contract, &table)?;
        }
    }
    Ok(())
}

/// Withholds the key `id` while its table is paused, or has not been carried over to `contract` (D214). `holder` is the
/// contract under which the key is stored.
///
/// # Errors
/// 403 `UserDocumentRuntimeOptionDisabled`; 503 while an approver has not confirmed a restart or recovery.
pub(crate) fn require_table_approval(tx: &mut Tx, contract: &str, holder: &str, id: &str) -> Result {
    let keys = Vec::from_iter(SecretId::parse(id));
    for version in terms::lineage(tx, contract)? {
        let descriptions = jobs::inputs::table_descriptions(tx, &version, &keys)?;
        if let Some(earlier) = descriptions.first().filter(|_| version != contract) {
            let message = format!(
                "The table {earlier} has not been carried over to contract '{contract}', so its key is withheld. Its \
                 owner can carry it over from its inbox, or provide the data again."
            );
            return Err(ApiError::forbidden(codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED, message));
        }
        for document in &descriptions {
            require_document_consent(tx, contract, document)?;
        }
        if !descriptions.is_empty() || version == holder {
            break;
        }
    }
    Ok(())
}

/// Returns whether a clean room may start and answer a question. A trusted host may do so only if the owners of the
/// question's tables or inputs allow it to receive the keys. It could otherwise spend their budget, and invent an
/// answer about data that it has never seen. `clock` is the node's clock, in milliseconds since the Unix epoch.
pub(crate) fn is_open_to(tx: &mut Tx, request: &AdmittedRequest, question: &RunRecord, clock: u64) -> Result<bool> {
    if request.trusted_host_operator().is_none() {
        return Ok(true);
    }
    if let Some(job) = job_of(tx, &question.analysis)? {
        return jobs::inputs::allow_trusted_hosts(tx, request.contract(), &job);
    }
    let approved = ApprovedQuery::read(tx, request.contract(), &question.analysis)?;
    let tables = tables_of(tx, request.contract(), question, &approved)?;
    if tables.is_empty() {
        // The service cannot tell whose data the analysis reads.
        return Ok(!trusted_host::is_beside_hardware(tx, request, clock)?);
    }
    for table in tables {
        // A table can have several approvers, of which only one stores the key.
        let mut choices = Vec::new();
        for owner in &table.owners {
            choices.extend(secrets::allows_trusted_host(tx, request.contract(), &table.secret_id(owner))?);
        }
        if choices.is_empty() || choices.contains(&false) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A data table that a question may read.
struct RunTable {
    name: String,
    /// The IDs of the table's descriptions. They share one key and one file, so withdrawing any of them stops all.
    documents: Vec<String>,
    /// The name of the secret that holds the table's key.
    key_name: String,
    /// The IDs of the members who approved the table and accepted the question's analysis.
    owners: Vec<String>,
}

impl RunTable {
    /// Reads the data table `name`, if the contract has such a table.
    fn find(tx: &mut Tx, contract: &str, name: &str, analysis: &ApprovedQuery) -> Result<Option<Self>> {
        let id = document_id(contract, name, 1);
        let document = USER_DOCUMENT.accepted.get_or_default(tx, &id)?;
        let Some(key_name) = table_key_name(&document).filter(|_| DocumentRecord::new(&document).belongs_to(contract))
        else {
            return Ok(None);
        };
        // A clean room reads a table only if the table's owner accepted the analysis, so ignore any other owner. Any
        // member or user can store a table description, and must not be able to block a question by withdrawing consent
        // to it.
        let mut owners = stored_approvers(&document)?;
        let mut documents = vec![id];
        for id in (2..=MAX_VERSIONS).map(|version| document_id(contract, name, version)) {
            let Some(wider) = USER_DOCUMENT.accepted.get(tx, &id)? else {
                break;
            };
            let is_table = DocumentRecord::new(&wider).belongs_to(contract) && wider.pointer("/data/table").is_some();
            if is_table && stored_approvers(&wider)? == owners {
                documents.push(id);
            }
        }
        owners.retain(|owner| owner.kind == PrincipalKind::Member && analysis.is_accepted_by(&owner.id));
        Ok((!owners.is_empty()).then(|| Self {
            name: name.to_owned(),
            documents,
            key_name: key_name.to_owned(),
            owners: owners.into_iter().map(|owner| owner.id).collect(),
        }))
    }

    fn secret_id(&self, owner: &str) -> String {
        SecretId::new(owner, &self.key_name).to_string()
    }
}

fn tables_of(tx: &mut Tx, contract: &str, question: &RunRecord, approved: &ApprovedQuery) -> Result<Vec<RunTable>> {
    let (language, text) = approved.analysis.source();
    let mut names = possible_table_names(language, text);
    names.extend(approved.analysis.pinned_tables().keys().map(String::as_str));
    // A question's parameter values can also be table names.
    names.extend(question.parameters.values().filter_map(Value::as_str).flat_map(words));
    let mut tables = Vec::new();
    for name in names {
        tables.extend(RunTable::find(tx, contract, name, approved)?);
    }
    Ok(tables)
}

/// Checks the consent and the key for a data table.
fn require_table_consent(tx: &mut Tx, contract: &str, table: &RunTable) -> Result {
    let name = &table.name;
    for document in &table.documents {
        require_document_consent(tx, contract, document)?;
    }
    for owner in &table.owners {
        if secrets::is_deleted(tx, contract, &table.secret_id(owner))? {
            let message = format!(
                "Member m[{owner}] has deleted the key for table {name}. Queries on this table and their answers \
                 are blocked. New queries can run once that member provides the table again."
            );
            return Err(ApiError::forbidden(codes::TABLE_KEY_DELETED, message));
        }
    }
    Ok(())
}

/// Returns the words in an analysis that could be table names. The service does not parse analyses, so the result is a
/// superset of the tables that the clean room reads.
fn possible_table_names<'a>(language: &str, text: &'a str) -> BTreeSet<&'a str> {
    let leading_keywords = match language {
        // The first term of each line is a keyword or a parameter.
        PEOPLE_1 => 1,
        // A line that defines a subset does not start with a keyword.
        PEOPLE_2 | PEOPLE_3 => 0,
        _ => return words(text).collect(),
    };
    // The query engine treats more characters as word and line separators than Rust does, such as U+001F, so split at
    // every character that cannot occur in `TABLE.COLUMN`.
    let is_separator = |c: char| !is_name_char(c) && c != '.';
    text.lines()
        .flat_map(|line| line.split(is_separator).filter(|term| !term.is_empty()).skip(leading_keywords))
        .filter_map(|term| words(term).next())
        .collect()
}

/// Splits `text` at every character that cannot occur in a table name.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !is_name_char(c)).filter(|word| !word.is_empty())
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_and_columns_are_not_table_names() {
        let names = |language, text| Vec::from_iter(possible_table_names(language, text)).join(" ");
        let text = "people in patients and claims\n  by visits.ward";
        assert_eq!(names(PEOPLE_1, text), "and claims in patients visits");
        assert_eq!(names("sql", "FROM main.visits,\"claims\""), "FROM claims main visits");
    }

    #[test]
    fn people_2_tables_are_found_in_subsets_and_exclusions() {
        let text = "readmitted is stays with stays.kind emergency\npeople in patients and not claims\n\
             by days from first readmitted.day to deaths.day each 30";
        let names = possible_table_names(PEOPLE_2, text);
        assert!(["stays", "patients", "claims", "deaths"].iter().all(|table| names.contains(table)));
        assert!(!names.contains("kind") && !names.contains("day"), "{names:?}");
    }

    #[test]
    fn people_3_tables_are_found_in_parentheses() {
        let names = possible_table_names(PEOPLE_3, "let cost be (sales.price)times(rates.factor)");
        assert_eq!(Vec::from_iter(names).join(" "), "be cost let rates sales times");
    }

    #[test]
    fn table_names_are_found_with_any_separator() {
        let spaces = (char::MIN..='\u{3000}').filter(|c| c.is_whitespace() || c.is_control());
        for space in spaces.filter(|c| *c != '\n') {
            let text = "people in patients\nby claims.kind by visits.ward\n$keyword sales.day";
            let text = text.replace(' ', &space.to_string());
            let names = possible_table_names(PEOPLE_1, &text);
            assert_eq!(Vec::from_iter(names), ["by", "claims", "in", "patients", "sales", "visits"], "{space:?}");
        }
    }
}
