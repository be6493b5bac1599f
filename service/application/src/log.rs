//! The log of a service, newest first: signed requests of members, drafts, consent, releases, questions, results, events and
//! registered statements.

mod describe;

use std::collections::{BTreeMap, BTreeSet};

use handler::{Caller, Input, Output};
use kv::{State, Tx};
use ledger::tables::{MEMBERS_INFO, PROPOSALS, PROPOSALS_INFO, SERVICE_INFO};
use protocol::tables::{DELEGATES, DOCUMENT_CONSENT, EVENTS, RECOVERY_REHEARSALS};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::{
    authorisation::authorise,
    drafts::{CONTRACT, MEMBER_DOCUMENT, USER_DOCUMENT},
    history::{HistoryError, Keys, LedgerHistory, Search, encode, number, page_size, parsed, wrong},
    option_status::EXECUTION_STATUS,
    records::{
        ACCEPTANCES, CHARGES, DELETED_SECRETS, JsonFields, MEMBER_KEYS, QUESTIONS, RELEASES, RESTARTS, RESULT_STEPS,
        lossy,
    },
    statements::STATEMENTS,
    user_proposals,
};

/// Most transactions on a page.
const MAX_PER_PAGE: usize = 1000;

const DEFAULT_PER_PAGE: usize = 100;

/// Longest text of an entry, in characters. Events and ids of clean rooms can be longer.
const MAX_TEXT_CHARS: usize = 500;

/// Longest name in a summary, in characters: that of a member id.
const MAX_SUBJECT_CHARS: usize = 64;

/// Arguments that name the subject of an action.
const SUBJECTS: [&str; 4] = ["/documentId", "/member_data/identifier", "/member_id", "/option"];

/// Tables whose keys are documents.
const BY_DOCUMENT: [&str; 2] = [MEMBER_DOCUMENT.drafts, USER_DOCUMENT.drafts];

/// A log entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
struct LogEntry {
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    transaction_id: String,
    /// The time in Unix seconds, according to the node's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<i64>,
    kind: &'static str,
    /// The ID of the member or user who acted.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["member", "user"]))]
    by_type: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    contract: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposal: Option<String>,
    /// The actions in a proposal, or the ID of a document, released item, result, question, event or invitation.
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    /// A description of what happened.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    /// The reason that a member gave for a vote, or the failure code of a question.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

/// Log entries, newest first.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    value: Vec<LogEntry>,
    /// The path of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_link: Option<String>,
}

/// `GET /app/log?contract=&proposal=&since=&to_seqno=&limit=`: what happened, newest first. `since` is a time in seconds since
/// 1970; `limit` is a number of transactions, each with any number of entries.
///
/// # Errors
/// As [`authorise`]; 400 `InvalidQueryParameterValue` that names the parameter; an error of the ledger.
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
        return Err(wrong("contract and proposal cannot be used together").into());
    }
    let since = number::<i64>(input, "since")?;
    let limit = page_size(input, DEFAULT_PER_PAGE, MAX_PER_PAGE)?;
    let to = number::<u64>(input, "to_seqno")?.unwrap_or(input.committed.seqno);
    let selection = Selection::new(tx, contract, proposal);
    let keys = |table: &str| selection.keys(table);
    let (transactions, next) = ledger.search(&Search {
        to,
        since,
        at_most: limit,
        keys: &keys,
    })?;
    let mut proposals = Proposals::default();
    let mut entries = Vec::new();
    for transaction in &transactions {
        entries.extend(describe::describe(transaction, tx, &mut proposals, ledger)?);
    }
    entries.retain(|entry| selection.has(entry));
    let next_link = next.map(|next| {
        let mut link = format!("/app/log?to_seqno={next}&limit={limit}");
        let since = since.map(|since| since.to_string());
        for (name, value) in [
            ("contract", contract),
            ("proposal", proposal),
            ("since", since.as_deref()),
        ] {
            link.extend(value.map(|value| format!("&{name}={}", encode(value))));
        }
        link
    });
    let log = Log {
        value: entries,
        next_link,
    };
    Ok(Output::of(&log)?)
}

// Summaries of proposals.

/// The actions of a proposal, and the contract that it is about.
#[derive(Debug, Clone, Default)]
struct Summary {
    /// The actions, separated by commas.
    actions: String,
    contract: Option<String>,
}

/// Summaries of the proposals on a page. Each is parsed once, since many ballots may be on the same one.
#[derive(Default)]
struct Proposals(BTreeMap<String, Summary>);

impl Proposals {
    /// Returns the summary of a proposal.
    fn get(&mut self, tx: &Tx, id: &str) -> &Summary {
        self.0.entry(id.to_owned()).or_insert_with(|| {
            let text = tx.base().get(PROPOSALS, id.as_bytes());
            text.map(|text| summary(&parsed(&text.value))).unwrap_or_default()
        })
    }
}

fn summary(proposal: &Value) -> Summary {
    let names: BTreeSet<String> = actions(proposal).filter_map(name).collect();
    let actions = names.into_iter().collect::<Vec<_>>().join(", ");
    Summary {
        actions,
        contract: contracts_of_proposal(proposal).next().map(str::to_owned),
    }
}

/// Returns the name of an action with that of its document, member or option, such as `set_member birch`. Contracts are a
/// field of their own.
fn name(action: &Value) -> Option<String> {
    let name = action.text("name")?;
    let args = action.get("args");
    let subject = SUBJECTS.into_iter().find_map(|at| args?.pointer(at)?.as_str());
    let subject = subject.map(|subject| subject.chars().take(MAX_SUBJECT_CHARS).collect::<String>());
    Some(subject.map_or_else(|| name.to_owned(), |subject| format!("{name} {subject}")))
}

/// Returns the contracts that a proposal names.
fn contracts_of_proposal(proposal: &Value) -> impl Iterator<Item = &str> {
    actions(proposal).filter_map(|action| action.pointer("/args/contractId")?.as_str())
}

fn actions(proposal: &Value) -> impl Iterator<Item = &Value> {
    proposal.list("actions").iter()
}

// The selected part of the log.

/// Tables whose keys are contracts.
const BY_CONTRACT: [&str; 6] = [
    CONTRACT.drafts,
    CHARGES,
    DELETED_SECRETS,
    EXECUTION_STATUS.table,
    RELEASES,
    RESULT_STEPS,
];

/// Other tables of the log.
const OTHERS: [&str; 8] = [
    MEMBERS_INFO,
    MEMBER_KEYS,
    SERVICE_INFO,
    RESTARTS,
    RECOVERY_REHEARSALS,
    ACCEPTANCES,
    DOCUMENT_CONSENT,
    STATEMENTS,
];

/// Prefixes of tables that belong to one contract.
const OF_ONE_CONTRACT: [&str; 4] = [EVENTS[0], EVENTS[1], DELEGATES, QUESTIONS];

type Set = BTreeSet<Vec<u8>>;

/// The requested part of the log.
enum Selection {
    All,
    /// One contract, with the keys of the records that belong to it.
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

impl Selection {
    /// Looks up the records that belong to a contract. Proposals are never deleted (D5), and documents stay after their
    /// acceptance, so the state names all of them.
    fn new(tx: &Tx, contract: Option<&str>, proposal: Option<&str>) -> Self {
        if let Some(id) = proposal {
            return Self::Proposal {
                id: id.to_owned(),
                proposal: Set::from([id.into()]),
            };
        }
        let Some(id) = contract else { return Self::All };
        let state = tx.base();
        let belongs = |record: &Value| record.text("contractId") == Some(id);
        let mut documents = Set::new();
        for kind in [&MEMBER_DOCUMENT, &USER_DOCUMENT] {
            documents.extend(mentioning(state, kind.drafts, id, belongs));
            documents.extend(mentioning(state, kind.accepted, id, belongs));
        }
        let document = |key: &[u8]| {
            key.iter()
                .rposition(|byte| *byte == b'_')
                .and_then(|at| key.get(..at))
                .map(<[u8]>::to_vec)
        };
        let consent = state.iter(DOCUMENT_CONSENT).map(|(key, _)| key.to_vec());
        Self::Contract {
            id: id.to_owned(),
            contract: Set::from([id.into()]),
            proposals: mentioning(state, PROPOSALS, id, |text| {
                contracts_of_proposal(text).any(|named| named == id)
            }),
            document_consent: consent
                .filter(|key| document(key).is_some_and(|id| documents.contains(&id)))
                .collect(),
            user_proposals: mentioning(state, user_proposals::PROPOSALS, id, |proposal| {
                proposal.pointer("/actions/0/args/document").is_some_and(belongs)
            }),
            documents,
        }
    }

    /// Returns the keys of a table whose writes are in the log.
    fn keys(&self, table: &str) -> Keys<'_> {
        let of_contract = |id: &str| {
            let mut prefixes = OF_ONE_CONTRACT.iter();
            prefixes.any(|prefix| table.strip_prefix(prefix) == Some(id))
        };
        match self {
            Self::All => {
                let has_prefix = OF_ONE_CONTRACT.iter().any(|prefix| table.starts_with(prefix));
                let exact = [
                    &BY_CONTRACT[..],
                    &BY_DOCUMENT,
                    &OTHERS,
                    &[PROPOSALS_INFO, user_proposals::PROPOSALS_INFO],
                ];
                if has_prefix || exact.iter().any(|tables| tables.contains(&table)) {
                    Keys::All
                } else {
                    Keys::None
                }
            }
            Self::Proposal { proposal, .. } if table == PROPOSALS_INFO => Keys::Only(proposal),
            Self::Proposal { .. } => Keys::None,
            Self::Contract {
                id,
                contract,
                proposals,
                documents,
                document_consent,
                user_proposals,
            } => match table {
                // Statements of others have other keys.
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

    /// Returns whether an entry belongs to the selection. A transaction can also decide other proposals.
    fn has(&self, entry: &LogEntry) -> bool {
        match self {
            Self::All => true,
            Self::Proposal { id, .. } => entry.proposal.as_ref() == Some(id),
            Self::Contract { id, proposals, .. } => {
                entry.contract.as_ref() == Some(id)
                    || entry
                        .proposal
                        .as_ref()
                        .is_some_and(|proposal| proposals.contains(proposal.as_bytes()))
            }
        }
    }
}

/// Returns the keys of the records that contain a name and meet a condition. Records without the name are not parsed: there
/// may be many large ones.
fn mentioning(state: &State, table: &str, name: &str, condition: impl Fn(&Value) -> bool) -> Set {
    let contains = |record: &[u8]| {
        let text = std::str::from_utf8(record);
        // JSON encodes a letter as itself or as an escape.
        text.is_ok_and(|text| text.contains(name) || text.contains("\\u"))
    };
    let records = state.iter(table).filter(|(_, record)| contains(&record.value));
    records
        .filter(|(_, record)| condition(&parsed(&record.value)))
        .map(|(key, _)| key.to_vec())
        .collect()
}

/// Returns the contract of a table that belongs to one, without its prefix.
fn contract_of(table: &str) -> Option<String> {
    OF_ONE_CONTRACT
        .iter()
        .find_map(|prefix| table.strip_prefix(prefix))
        .map(|id| lossy(id.as_bytes()))
}

#[cfg(test)]
mod tests;
