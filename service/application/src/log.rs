//! The service's activity log, newest first: members' signed requests, drafts, consent changes, key releases,
//! questions, results, events and registered statements.

mod describe;

use std::collections::{BTreeMap, BTreeSet};

use handler::{Caller, Input, Output};
use kv::{State, Tx, lossy};
use ledger::tables::{MEMBERS_INFO, PROPOSALS, PROPOSALS_INFO, SERVICE_INFO};
use protocol::{
    api::LogEntry,
    tables::{DELEGATES, DOCUMENT_CONSENT, EVENTS, RECOVERY_REHEARSALS},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::{
    attested::hold::undelivered,
    authorisation::authorise,
    drafts::{CONTRACT, MEMBER_DOCUMENT, USER_DOCUMENT},
    history::{
        HistoryError, Keys, LedgerHistory, Search, encode_url_component, invalid_query_value, page_size, parse_or_null,
        query_number,
    },
    option_status::EXECUTION_STATUS,
    records::{
        ACCEPTANCES, CHARGES, DELETED_SECRETS, DocumentRecord, JsonFields, MEMBER_KEYS, QUESTIONS, RELEASES, RESTARTS,
        RESULT_STEPS,
    },
    statements::STATEMENTS,
    user_proposals,
};

/// Maximum number of transactions per page.
const MAX_PER_PAGE: usize = 1000;

const DEFAULT_PER_PAGE: usize = 100;

/// Maximum length of a log entry's text, in characters. Events and IDs supplied by clean rooms can be longer, and are
/// truncated.
const MAX_TEXT_CHARS: usize = 500;

/// Maximum length of a subject in a proposal summary, in characters. This is the length of a member ID.
const MAX_SUBJECT_CHARS: usize = 64;

/// JSON pointers to the action arguments that identify what an action applies to.
const SUBJECT_POINTERS: [&str; 4] = ["/documentId", "/member_data/identifier", "/member_id", "/option"];

/// Tables keyed by document ID.
const BY_DOCUMENT: [&str; 2] = [MEMBER_DOCUMENT.drafts.name, USER_DOCUMENT.drafts.name];

/// Log entries, newest first.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    value: Vec<LogEntry>,
    /// The path of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_link: Option<String>,
}

/// `GET
/// /app/log?contract=&proposal=&kind=&since=&to_seqno=&limit=`: lists the activity log, newest first. `since` is a time in seconds since the Unix epoch. `limit`
/// counts transactions, each of which can produce any number of entries.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
pub fn list_entries(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    ledger: &dyn LedgerHistory,
) -> Result<Output<Log>, HistoryError> {
    authorise(tx, caller)?;
    let text = |name: &str| input.query.get(name).filter(|value| !value.is_empty());
    let contract = text("contract");
    let proposal = text("proposal");
    if contract.is_some() && proposal.is_some() {
        return Err(invalid_query_value("contract and proposal cannot be used together").into());
    }
    let kind = text("kind");
    let since = query_number::<i64>(input, "since")?;
    let limit = page_size(input, DEFAULT_PER_PAGE, MAX_PER_PAGE)?;
    let to = query_number::<u64>(input, "to_seqno")?.unwrap_or(input.committed.seqno);
    let selection = LogFilter::new(tx, contract, proposal);
    // Carry-overs read all of a contract's ballots, which its runs and events must not spread over many pages.
    let is_skipped = |table: &str| kind == Some("documentBallot") && table != user_proposals::PROPOSALS_INFO;
    let keys = |table: &str| if is_skipped(table) { Keys::None } else { selection.keys(table) };
    let (transactions, next) = ledger.search(&Search { to, since, at_most: limit, keys: &keys })?;
    let mut proposals = ProposalSummaryCache::default();
    let mut entries = Vec::new();
    for transaction in &transactions {
        entries.extend(describe::describe(transaction, tx, &mut proposals, ledger)?);
    }
    entries.retain(|entry| selection.matches(entry) && kind.is_none_or(|kind| kind == entry.kind));
    for entry in entries.iter_mut().filter(|entry| entry.kind == "release") {
        let withheld = undelivered(tx, entry.contract.as_deref().unwrap_or_default())?;
        entry.reason = withheld.iter().any(|(_, id)| *id == entry.transaction_id).then(|| "NotDelivered".into());
    }
    let next_link = next.map(|next| {
        let mut link = format!("/app/log?to_seqno={next}&limit={limit}");
        let since = since.map(|since| since.to_string());
        for (name, value) in
            [("contract", contract), ("proposal", proposal), ("kind", kind), ("since", since.as_deref())]
        {
            link.extend(value.map(|value| format!("&{name}={}", encode_url_component(value))));
        }
        link
    });
    let log = Log { value: entries, next_link };
    Ok(Output::from_body(&log)?)
}

// Proposal summaries.

/// A proposal's actions and the contract that it concerns.
#[derive(Debug, Clone, Default)]
struct ProposalSummary {
    /// The action names, separated by commas.
    actions: String,
    contract: Option<String>,
}

/// A per-page cache of proposal summaries. Many ballots can refer to the same proposal, so each proposal is parsed only
/// once.
#[derive(Default)]
struct ProposalSummaryCache(BTreeMap<String, ProposalSummary>);

impl ProposalSummaryCache {
    /// Returns a proposal's summary, parsing the proposal on first use.
    fn get(&mut self, tx: &Tx, id: &str) -> &ProposalSummary {
        self.0.entry(id.to_owned()).or_insert_with(|| {
            let text = tx.base().get(PROPOSALS, id.as_bytes());
            text.map(|text| summarise_proposal(&parse_or_null(&text.value))).unwrap_or_default()
        })
    }
}

fn summarise_proposal(proposal: &Value) -> ProposalSummary {
    let names: BTreeSet<String> = actions(proposal).filter_map(action_label).collect();
    let actions = names.into_iter().collect::<Vec<_>>().join(", ");
    ProposalSummary { actions, contract: contracts_of_proposal(proposal).next().map(str::to_owned) }
}

/// Returns an action's name followed by the document, member or option that it applies to, such as `set_member birch`.
/// The contract is reported in a separate field.
fn action_label(action: &Value) -> Option<String> {
    let name = action.text("name")?;
    let args = action.get("args");
    let subject = SUBJECT_POINTERS.into_iter().find_map(|at| args?.pointer(at)?.as_str());
    let subject = subject.map(|subject| subject.chars().take(MAX_SUBJECT_CHARS).collect::<String>());
    Some(subject.map_or_else(|| name.to_owned(), |subject| format!("{name} {subject}")))
}

/// Returns the IDs of the contracts that a proposal's actions refer to.
fn contracts_of_proposal(proposal: &Value) -> impl Iterator<Item = &str> {
    actions(proposal).filter_map(|action| action.pointer("/args/contractId")?.as_str())
}

fn actions(proposal: &Value) -> impl Iterator<Item = &Value> {
    proposal.list("actions").iter()
}

// Filtering the log.

/// Tables keyed by contract ID.
const BY_CONTRACT: [&str; 6] =
    [CONTRACT.drafts.name, CHARGES, DELETED_SECRETS, EXECUTION_STATUS.table.name, RELEASES, RESULT_STEPS];

/// Tables whose writes appear in the activity log, apart from those keyed by contract ID or document ID and those that
/// exist once per contract.
const OTHER_TABLES: [&str; 8] = [
    MEMBERS_INFO,
    MEMBER_KEYS,
    SERVICE_INFO,
    RESTARTS,
    RECOVERY_REHEARSALS,
    ACCEPTANCES.name,
    DOCUMENT_CONSENT,
    STATEMENTS,
];

/// Name prefixes of the tables that exist once per contract.
const CONTRACT_TABLE_PREFIXES: [&str; 4] = [EVENTS[0], EVENTS[1], DELEGATES, QUESTIONS];

type Set = BTreeSet<Vec<u8>>;

enum LogFilter {
    All,
    /// Selects one contract, with the keys of all the records that belong to it.
    Contract {
        id: String,
        contract: Set,
        proposals: Set,
        documents: Set,
        document_consent: Set,
        user_proposals: Set,
    },
    Proposal {
        id: String,
        proposal: Set,
    },
}

impl LogFilter {
    /// Builds the filter, looking up the records that belong to the contract. Proposals are never deleted (D5) and
    /// accepted documents are kept, so the current state contains all of them.
    fn new(tx: &Tx, contract: Option<&str>, proposal: Option<&str>) -> Self {
        if let Some(id) = proposal {
            return Self::Proposal { id: id.to_owned(), proposal: Set::from([id.into()]) };
        }
        let Some(id) = contract else { return Self::All };
        let state = tx.base();
        let belongs = |record: &Value| DocumentRecord::new(record).belongs_to(id);
        let mut documents = Set::new();
        for kind in [&MEMBER_DOCUMENT, &USER_DOCUMENT] {
            documents.extend(keys_mentioning(state, kind.drafts.name, id, belongs));
            documents.extend(keys_mentioning(state, kind.accepted.name, id, belongs));
        }
        let document =
            |key: &[u8]| key.iter().rposition(|byte| *byte == b'_').and_then(|at| key.get(..at)).map(<[u8]>::to_vec);
        let consent = state.iter(DOCUMENT_CONSENT).map(|(key, _)| key.to_vec());
        Self::Contract {
            id: id.to_owned(),
            contract: Set::from([id.into()]),
            proposals: keys_mentioning(state, PROPOSALS, id, |text| {
                contracts_of_proposal(text).any(|named| named == id)
            }),
            document_consent: consent.filter(|key| document(key).is_some_and(|id| documents.contains(&id))).collect(),
            user_proposals: keys_mentioning(state, user_proposals::PROPOSALS, id, |proposal| {
                proposal.pointer("/actions/0/args/document").is_some_and(belongs)
            }),
            documents,
        }
    }

    /// Returns the keys of `table` whose writes belong in the filtered log.
    fn keys(&self, table: &str) -> Keys<'_> {
        let of_contract = |id: &str| {
            let mut prefixes = CONTRACT_TABLE_PREFIXES.iter();
            prefixes.any(|prefix| table.strip_prefix(prefix) == Some(id))
        };
        match self {
            Self::All => {
                let has_prefix = CONTRACT_TABLE_PREFIXES.iter().any(|prefix| table.starts_with(prefix));
                let exact =
                    [&BY_CONTRACT[..], &BY_DOCUMENT, &OTHER_TABLES, &[PROPOSALS_INFO, user_proposals::PROPOSALS_INFO]];
                if has_prefix || exact.iter().any(|tables| tables.contains(&table)) { Keys::All } else { Keys::None }
            }
            Self::Proposal { proposal, .. } if table == PROPOSALS_INFO => Keys::Only(proposal),
            Self::Proposal { .. } => Keys::None,
            Self::Contract { id, contract, proposals, documents, document_consent, user_proposals } => match table {
                // A signed statement about a decision is keyed by its proposal ID, so filter statements like proposals.
                // Third-party statements have other keys and never match a contract's filter.
                PROPOSALS_INFO | STATEMENTS => Keys::Only(proposals),
                DOCUMENT_CONSENT => Keys::Only(document_consent),
                user_proposals::PROPOSALS_INFO => Keys::Only(user_proposals),
                _ if BY_CONTRACT.contains(&table) => Keys::Only(contract),
                _ if BY_DOCUMENT.contains(&table) => Keys::Only(documents),
                _ if of_contract(id) => Keys::All,
                _ => Keys::None,
            },
        }
    }

    /// Returns whether a log entry passes the filter. Entries are checked individually, because one transaction can
    /// also decide unrelated proposals.
    fn matches(&self, entry: &LogEntry) -> bool {
        match self {
            Self::All => true,
            Self::Proposal { id, .. } => entry.proposal.as_ref() == Some(id),
            Self::Contract { id, proposals, .. } => {
                entry.contract.as_ref() == Some(id)
                    || entry.proposal.as_ref().is_some_and(|proposal| proposals.contains(proposal.as_bytes()))
            }
        }
    }
}

/// Returns the keys of the records in `table` that contain `name` and satisfy `condition`. Records that do not contain
/// `name` are not parsed, because there may be many large records.
fn keys_mentioning(state: &State, table: &str, name: &str, condition: impl Fn(&Value) -> bool) -> Set {
    let contains = |record: &[u8]| {
        let text = std::str::from_utf8(record);
        // JSON can encode any character as a `\u` escape, so a record with such an escape might contain `name` even if
        // the substring search fails.
        text.is_ok_and(|text| text.contains(name) || text.contains("\\u"))
    };
    let records = state.iter(table).filter(|(_, record)| contains(&record.value));
    records.filter(|(_, record)| condition(&parse_or_null(&record.value))).map(|(key, _)| key.to_vec()).collect()
}

/// Extracts the contract ID from the name of a per-contract table.
fn contract_from_table_name(table: &str) -> Option<String> {
    CONTRACT_TABLE_PREFIXES.iter().find_map(|prefix| table.strip_prefix(prefix)).map(|id| lossy(id.as_bytes()))
}

#[cfg(test)]
mod tests;
