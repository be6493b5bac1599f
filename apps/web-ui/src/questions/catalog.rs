//! What the parties of a contract have agreed on for questions: descriptions of tables, and analyses. Both are documents whose
//! approvers have accepted them, so each is read once.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, LazyLock},
};

use client::{ChangeKind, ClientError, ContractState, Service, Switch, UserBallot, UserDocument};
use futures_util::future::join_all;
use serde::Deserialize as _;
use serde_json::Value;
use supervisor::Mutex;
use tabular::{Table, is_name};

use super::analysis::Analysis;
use crate::context::AT_ONCE;

/// Most drafts and proposals that are looked through for analyses.
const MAX_OPEN: usize = 20;

/// A table that an owner of data has described.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Described {
    /// Its name in analyses.
    pub(crate) name: String,
    /// Id of the document with the description.
    pub(crate) document: String,
    /// Member id of the owner, who has accepted it.
    pub(crate) owner: String,
    /// Time since which it is agreed, in seconds since 1970; `None` while the service does not know it.
    pub(crate) time: Option<i64>,
    /// Whether clean rooms may use it now.
    pub(crate) is_allowed: bool,
    /// The description.
    pub(crate) table: Table,
}

/// An analysis that its approvers have accepted.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Approved {
    /// Id of its document.
    pub(super) document: String,
    /// Ids of those who have accepted it. Each can stop it.
    pub(super) approvers: Vec<String>,
    pub(super) analysis: Analysis,
}

/// An accepted document, with the time of its acceptance.
#[derive(Debug)]
struct Agreed {
    document: Arc<UserDocument>,
    time: Option<i64>,
}

/// Accepted documents of a service, whose text never changes again.
#[derive(Debug, Default)]
struct KnownDocuments {
    /// Address of the service.
    url: String,
    documents: HashMap<String, Arc<UserDocument>>,
}

/// The pages of one process speak to one service at a time.
static KNOWN: LazyLock<Mutex<KnownDocuments>> = LazyLock::new(Mutex::default);

/// Returns whether a contract has tables.
///
/// # Errors
/// Those of the service.
pub(crate) async fn has_tables(service: &Service, contract: &str) -> client::Result<bool> {
    Ok(!all_tables(service, contract).await?.is_empty())
}

/// Returns the tables of a contract, by name.
///
/// # Errors
/// Those of the service.
pub(crate) async fn tables(service: &Service, contract: &str) -> client::Result<Vec<Described>> {
    let mut found = all_tables(service, contract).await?;
    let allowed = found
        .iter()
        .map(|table| service.document_consent(contract, &table.document));
    let allowed = join_all(allowed.collect::<Vec<_>>()).await;
    for (table, consent) in found.iter_mut().zip(allowed) {
        table.is_allowed = consent?.status.status == Switch::Enabled;
    }
    Ok(found)
}

/// Returns the tables of a contract, by name, as if the use of all was allowed.
pub(super) async fn all_tables(service: &Service, contract: &str) -> client::Result<Vec<Described>> {
    let prefix = format!("{contract}.");
    let mut found = Vec::new();
    for agreed in agreed(service, contract).await? {
        let UserDocument { id, data, .. } = &*agreed.document;
        let name = id.strip_prefix(&prefix).filter(|name| is_name(name));
        let table = only_member(data, "table").and_then(|table| Table::deserialize(table).ok());
        if let Some((name, table)) = name.zip(table) {
            found.push(Described {
                name: name.to_owned(),
                document: id.clone(),
                owner: owner(&agreed.document),
                time: agreed.time,
                is_allowed: true,
                table,
            });
        }
    }
    found.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(found)
}

/// Returns the analyses in words of a contract, the latest first.
pub(super) async fn analyses(service: &Service, contract: &str) -> client::Result<Vec<Approved>> {
    let mut found = Vec::new();
    let mut all = agreed(service, contract).await?;
    all.sort_by(|one, other| (other.time, &other.document.id).cmp(&(one.time, &one.document.id)));
    for agreed in all {
        if let Some(analysis) = Analysis::of(&agreed.document.data) {
            found.push(Approved {
                document: agreed.document.id.clone(),
                approvers: approvers(&agreed.document).cloned().collect(),
                analysis,
            });
        }
    }
    Ok(found)
}

/// An analysis that is not accepted yet.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Open {
    /// Id of its document.
    pub(super) document: String,
    pub(super) analysis: Analysis,
    /// Whether its approvers decide on it. Else it is a draft.
    pub(super) is_proposed: bool,
}

/// Returns the latest analyses in words that are not accepted yet.
pub(super) async fn open_analyses(service: &Service, contract: &str) -> client::Result<Vec<Open>> {
    let (written, accepted) = tokio::join!(
        service.changes(ChangeKind::UserDocuments),
        service.changes(ChangeKind::AcceptedUserDocuments)
    );
    let accepted: BTreeSet<String> = accepted?.into_iter().map(|change| change.id).collect();
    let mut written = written?;
    written.retain(|change| !accepted.contains(&change.id));
    written.sort_by_key(|change| std::cmp::Reverse(change.time));
    let read = written
        .iter()
        .take(MAX_OPEN)
        .map(|change| service.user_document(&change.id));
    let mut found = Vec::new();
    for document in join_all(read.collect::<Vec<_>>()).await {
        let document = match document {
            // It was removed in the meantime.
            Err(ClientError::Refused { status: 404, .. }) => continue,
            document => document?,
        };
        let analysis = Analysis::of(&document.data).filter(|_| document.contract_id == contract);
        found.extend(analysis.map(|analysis| Open {
            is_proposed: document.state == ContractState::Proposed,
            document: document.id,
            analysis,
        }));
    }
    Ok(found)
}

/// Returns whether a document is shown as a table or an analysis of its contract, and so not among its annexes.
pub(crate) fn is_for_questions(data: &Value) -> bool {
    only_member(data, "table").is_some() || Analysis::of(data).is_some()
}

/// Returns the accepted documents of a contract.
async fn agreed(service: &Service, contract: &str) -> client::Result<Vec<Agreed>> {
    let accepted = service.changes(ChangeKind::AcceptedUserDocuments).await?;
    let times: BTreeMap<String, Option<i64>> = accepted.into_iter().map(|change| (change.id, change.time)).collect();
    let url = service.connection().url().to_owned();
    let missing: Vec<String> = {
        let mut known = KNOWN.lock();
        if known.url != url {
            *known = KnownDocuments {
                url: url.clone(),
                ..KnownDocuments::default()
            };
        }
        let is_missing = |id: &&String| !known.documents.contains_key(*id);
        times.keys().filter(is_missing).cloned().collect()
    };
    for some in missing.chunks(AT_ONCE) {
        let read = some.iter().map(|id| service.user_document(id));
        for document in join_all(read.collect::<Vec<_>>()).await {
            let document = document?;
            if document.state != ContractState::Accepted {
                continue;
            }
            let mut known = KNOWN.lock();
            if known.url == url {
                known.documents.insert(document.id.clone(), Arc::new(document));
            }
        }
    }
    let known = KNOWN.lock();
    let found = times.iter().filter_map(|(id, time)| {
        let document = known.documents.get(id)?;
        Some(Agreed {
            document: Arc::clone(document),
            time: *time,
        })
    });
    Ok(found.filter(|agreed| agreed.document.contract_id == contract).collect())
}

/// Returns the member of an object that has no other one.
fn only_member<'a>(data: &'a Value, name: &str) -> Option<&'a Value> {
    let members = data.as_object().filter(|members| members.len() == 1)?;
    members.get(name)
}

/// Returns the member who has accepted the description alone; empty if there were several.
fn owner(document: &UserDocument) -> String {
    let mut accepted = approvers(document);
    match (accepted.next(), accepted.next()) {
        (Some(owner), None) => owner.clone(),
        _ => String::new(),
    }
}

/// Returns the ids of those who have accepted a document.
fn approvers(document: &UserDocument) -> impl Iterator<Item = &String> {
    let votes = document.final_votes.as_deref().unwrap_or_default();
    let accepted = votes.iter().filter(|vote| vote.ballot == UserBallot::Accepted);
    accepted.map(|vote| &vote.approver_id)
}
