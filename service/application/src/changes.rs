//! Lists the last change to each record, so that clients can show dates and authors.

mod draft_versions;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use handler::{Caller, Input, Output, Result, paging::selected_ids};
use kv::{State, Tx, TxId, lossy};
use protocol::{SecretId, api, tables::POLICIES};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    authorisation::authorise,
    drafts::{CONTRACT, MEMBER_DOCUMENT, USER_DOCUMENT},
    history::{HistoryError, LedgerHistory, Transaction, encode_url_component, invalid_query_value, query_number},
    option_status::EXECUTION_STATUS,
    records::{
        ACCEPTANCES, FINALIZED, INVITATIONS, MEMBERS_INFO, PROPOSAL_STATES, PROPOSALS, PROPOSALS_INFO, ProposalRecord,
        RELEASES, RESULTS, USER_IDENTITIES, USERS_CERTS,
    },
};
pub use draft_versions::{
    CONTRACT_VERSION, CONTRACT_VERSIONS, DraftVersion, MEMBER_DOCUMENT_VERSION, MEMBER_DOCUMENT_VERSIONS,
    USER_DOCUMENT_VERSION, USER_DOCUMENT_VERSIONS, WholeDraftVersion,
};

/// Maximum number of changes per page. A page can exceed this limit, because one transaction's changes are never split
/// across pages.
const MAX_PER_PAGE: usize = 1000;

/// The allowed values of the `kind` query parameter.
const KINDS: &str = "contracts, acceptedContracts, proposals, decisions, documents, acceptedDocuments, userDocuments, \
    acceptedUserDocuments, members, users, identities, invitations, policies, consent, releases, secrets or results";

/// The transaction that last changed a record.
struct Change {
    id: String,
    written: TxId,
}

/// The most recent change to each record, newest first.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Changes {
    value: Vec<api::Change>,
    /// The path of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_link: Option<String>,
}

/// `GET /app/changes?kind=&contract=&ids=&to_seqno=`: lists the last change to every record of one kind, or to the
/// records in `ids`, newest first, each with its transaction, time and author. `contract` is required for secrets and
/// results.
///
/// While the ledger is being indexed, times and authors are omitted rather than failing the request.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidQueryParameterValue`, identifying the parameter; a ledger error.
pub fn list_changes(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    ledger: &dyn LedgerHistory,
) -> Result<Output<Changes>, HistoryError> {
    authorise(tx, caller)?;
    let query = |name: &str| input.query.get(name).filter(|value| !value.is_empty());
    let kind = query("kind").unwrap_or_default();
    let contract = query("contract");
    let listed = ChangeSource::new(kind, contract)?;
    let to = query_number(input, "to_seqno")?.unwrap_or(u64::MAX);
    let (mut changes, mut next) = listed.newest(tx.base(), selected_ids(input)?.as_ref(), to);
    let authors = authors(tx, kind, &changes, ledger)?;
    if let Some(unread) = authors.unread {
        changes.retain(|change| change.written.seqno > unread);
        next = Some(unread);
    }
    let filter = |name: &str| Some(format!("&{name}={}", encode_url_component(query(name)?)));
    let filters: String = ["contract", "ids"].into_iter().filter_map(filter).collect();
    let body = Changes {
        value: changes.into_iter().map(|change| with_time_and_author(change, &authors, ledger)).collect(),
        next_link: next.map(|next| format!("/app/changes?kind={kind}{filters}&to_seqno={next}")),
    };
    Ok(Output::from_body(&body)?)
}

/// The set of records whose last changes are listed.
enum ChangeSource {
    /// Records spread over one or more tables that share the same keys.
    Tables(Vec<String>),
    /// Clean room policies, each of which is stored as its own table.
    Policies,
}

impl ChangeSource {
    /// Selects the records for a value of the `kind` query parameter.
    ///
    /// # Errors
    /// 400 `InvalidQueryParameterValue`
    fn new(kind: &str, contract: Option<&str>) -> Result<Self> {
        let of_contract = |prefix: &str| {
            let missing = || invalid_query_value(format!("contract is required when kind is {kind}"));
            contract.map(|contract| format!("{prefix}{contract}")).ok_or_else(missing)
        };
        let tables: &[&str] = match kind {
            "contracts" => &[CONTRACT.drafts.name],
            "acceptedContracts" => &[CONTRACT.accepted.name],
            "documents" => &[MEMBER_DOCUMENT.drafts.name],
            "acceptedDocuments" => &[MEMBER_DOCUMENT.accepted.name],
            "userDocuments" => &[USER_DOCUMENT.drafts.name],
            "acceptedUserDocuments" => &[USER_DOCUMENT.accepted.name],
            "proposals" => &[PROPOSALS],
            "decisions" => &[PROPOSALS_INFO],
            "members" => &[MEMBERS_INFO],
            "users" => &[USERS_CERTS],
            "identities" => &[USER_IDENTITIES],
            "invitations" => &[INVITATIONS.name, ACCEPTANCES.name, FINALIZED],
            "consent" => &[EXECUTION_STATUS.table.name],
            "releases" => &[RELEASES],
            "secrets" => &[&of_contract("secrets-")?],
            "results" => &[&of_contract(RESULTS)?],
            "policies" => return Ok(Self::Policies),
            _ => return Err(invalid_query_value(format!("kind must be {KINDS}"))),
        };
        Ok(Self::Tables(tables.iter().map(|&table| table.to_owned()).collect()))
    }

    /// Calls `visit` with the ID of each record, or of each record in `ids`, and the transaction that last changed it.
    fn visit(&self, state: &State, ids: Option<&BTreeSet<String>>, mut visit: impl FnMut(&[u8], TxId)) {
        let Self::Tables(tables) = self else {
            let policies = state.maps().filter(|(_, table)| !table.is_empty());
            return policies
                .filter_map(|(name, table)| Some((name.strip_prefix(POLICIES)?, table.changed())))
                .filter(|(contract, _)| ids.is_none_or(|ids| ids.contains(*contract)))
                .for_each(|(contract, changed)| visit(contract.as_bytes(), changed));
        };
        if let Some(ids) = ids {
            for id in ids {
                let stored = tables.iter().filter_map(|table| state.get(table, id.as_bytes()));
                if let Some(written) = stored.map(|stored| stored.written).max() {
                    visit(id.as_bytes(), written);
                }
            }
            return;
        }
        for (at, table) in tables.iter().enumerate() {
            let (earlier, later) = tables.split_at(at);
            for (key, stored) in state.iter(table) {
                if earlier.iter().any(|table| state.get(table, key).is_some()) {
                    continue;
                }
                let others = later.iter().skip(1).filter_map(|table| state.get(table, key));
                visit(key, others.fold(stored.written, |last, other| last.max(other.written)));
            }
        }
    }

    /// Returns a page of the newest changes up to sequence number `to`, and the sequence number at which the next page
    /// starts.
    ///
    /// Every page has to scan all records, so the scan compares only sequence numbers and collects only the records on
    /// this page.
    fn newest(&self, state: &State, ids: Option<&BTreeSet<String>>, to: u64) -> (Vec<Change>, Option<u64>) {
        let mut seqnos = Vec::new();
        self.visit(state, ids, |_, written| seqnos.extend(Some(written.seqno).filter(|seqno| *seqno <= to)));
        let first = if seqnos.len() > MAX_PER_PAGE {
            let (_, last_of_page, _) = seqnos.select_nth_unstable_by_key(MAX_PER_PAGE - 1, |seqno| Reverse(*seqno));
            *last_of_page
        } else {
            0
        };
        let mut changes = Vec::new();
        self.visit(state, ids, |key, written| {
            if (first..=to).contains(&written.seqno) {
                changes.push(Change { id: lossy(key), written });
            }
        });
        changes.sort_by(|change, other| (other.written.seqno, &change.id).cmp(&(change.written.seqno, &other.id)));
        (changes, seqnos.into_iter().filter(|seqno| *seqno < first).max())
    }
}

/// The authors of changes, keyed by sequence number, or by record ID where the state itself identifies the author.
#[derive(Default)]
struct Authors {
    by_seqno: BTreeMap<u64, String>,
    by_id: BTreeMap<String, String>,
    /// Sequence number of the first transaction that did not fit on the page.
    unread: Option<u64>,
}

fn authors(tx: &mut Tx, kind: &str, changes: &[Change], ledger: &dyn LedgerHistory) -> Result<Authors, HistoryError> {
    let mut authors = Authors::default();
    match kind {
        // Read a proposal's author from the current state instead of the ledger, because the transaction that created
        // the proposal contains its full text and can be large.
        "proposals" => {
            for Change { id, .. } in changes {
                let record = PROPOSAL_STATES.get_or_default(tx, id)?;
                let proposer = ProposalRecord::new(&record).proposer_id;
                authors.by_id.extend(proposer.map(|proposer| (id.clone(), proposer.to_owned())));
            }
        }
        // A secret's ID starts with its owner's ID. Secrets stored by clean rooms have no author.
        "secrets" => {
            let owner = |id: &str| SecretId::parse(id).map(|id| id.owner.to_owned());
            let owners = changes.iter().filter_map(|Change { id, .. }| Some((id.clone(), owner(id)?)));
            authors.by_id.extend(owners.filter(|(_, owner)| owner != "cleanroom"));
        }
        "releases" => {}
        _ => {
            let seqnos: BTreeSet<u64> = changes.iter().map(|change| change.written.seqno).collect();
            let seqnos: Vec<u64> = seqnos.into_iter().rev().collect();
            let found = match ledger.transactions(&seqnos) {
                Err(HistoryError::NotIndexed { .. }) => return Ok(authors),
                found => found?,
            };
            authors.unread = seqnos.get(found.len()).copied();
            let author = |found: &Transaction| Some((found.tx_id.seqno, found.author()?.id));
            authors.by_seqno = found.iter().filter_map(author).collect();
        }
    }
    Ok(authors)
}

fn with_time_and_author(Change { id, written }: Change, authors: &Authors, ledger: &dyn LedgerHistory) -> api::Change {
    let author = authors.by_id.get(&id).or_else(|| authors.by_seqno.get(&written.seqno));
    api::Change { by: author.cloned(), id, transaction_id: written.to_string(), time: ledger.time(written.seqno) }
}

#[cfg(test)]
mod tests;
