//! Finds a contract's tables and their versions among the accepted documents, and pins analyses to those versions.

use std::collections::BTreeMap;

use client::{ApproverKind, ContractState, Service, UserBallot, UserDocument};
use protocol::{
    table_documents::{MAX_VERSIONS, document_id},
    terms::Terms,
};
use serde_json::Value;
use tabular::{Table, is_name};

use crate::batches::fetch_all;

/// One signed description of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct TableVersion {
    /// ID of the document that contains the description.
    pub document: String,
    /// The digest with which an analysis pins this version.
    pub digest: String,
    /// The document's data, exactly as it was signed.
    pub data: Value,
    pub table: Table,
}

/// A table that a party has published.
#[derive(Debug, Clone, PartialEq)]
pub struct PublishedTable {
    pub name: String,
    /// ID of the member that signed the description, or an empty string if several members did.
    pub owner: String,
    signers: Vec<String>,
    pub first: TableVersion,
    /// The later versions, oldest first.
    pub later: Vec<TableVersion>,
}

impl TableVersion {
    /// Returns `None` unless the document is a valid description that was accepted under `contract`.
    fn from_document(contract: &str, document: &UserDocument) -> Option<Self> {
        if document.state != ContractState::Accepted || document.contract_id != contract {
            return None;
        }
        Some(Self {
            table: Table::from_document(&document.data).ok()?,
            digest: digest(document.data.get("table")?),
            document: document.id.clone(),
            data: document.data.clone(),
        })
    }
}

impl PublishedTable {
    /// Returns a contract's tables, sorted by name. Invalid descriptions and descriptions that no party has signed are
    /// left out, because clean rooms cannot use them.
    pub fn all_in<'a>(
        contract: &str,
        terms: &Terms,
        documents: impl IntoIterator<Item = &'a UserDocument>,
    ) -> Vec<Self> {
        let documents: BTreeMap<&str, &UserDocument> =
            documents.into_iter().map(|document| (document.id.as_str(), document)).collect();
        let prefix = format!("{contract}.");
        let names = documents.keys().filter_map(|id| id.strip_prefix(&prefix));
        names.filter_map(|name| Self::assemble(contract, name, terms, |id| documents.get(id).copied())).collect()
    }

    /// Reads one of a contract's tables.
    pub async fn read(service: &Service, contract: &str, name: &str) -> client::Result<Option<Self>> {
        if !is_name(name) {
            return Ok(None);
        }
        let mut documents = Vec::new();
        for number in 1..=MAX_VERSIONS {
            match find_document(service, &document_id(contract, name, number)).await? {
                Some(document) if document.state == ContractState::Accepted => documents.push(document),
                _ => break,
            }
        }
        if documents.is_empty() {
            return Ok(None);
        }
        let terms = read_terms(service, contract).await?;
        let find = |id: &str| documents.iter().find(|document| document.id == id);
        Ok(Self::assemble(contract, name, &terms, find))
    }

    /// Reads a contract's tables, without fetching other contracts' documents or this contract's jobs.
    pub async fn read_all(service: &Service, contract: &str, terms: &Terms) -> client::Result<Vec<Self>> {
        Ok(Self::all_in(contract, terms, &contract_documents(service, contract).await?))
    }

    /// Returns whether the table describes the data set that the member `owner` granted under the name `data`. Clean
    /// rooms use a description only if the owner of its data signed it.
    pub fn describes(&self, owner: &str, data: &str) -> bool {
        let described = self.first.table.data.rsplit_once('/');
        self.is_signed_by(owner) && described.is_some_and(|(_, name)| name == data)
    }

    fn assemble<'a>(
        contract: &str,
        name: &str,
        terms: &Terms,
        find: impl Fn(&str) -> Option<&'a UserDocument>,
    ) -> Option<Self> {
        let first = find(&document_id(contract, name, 1)).filter(|_| is_name(name))?;
        let owners = signing_members(first);
        if !owners.iter().any(|owner| terms.has_party(owner) != Some(false)) {
            return None;
        }
        let mut table = Self {
            name: name.to_owned(),
            owner: match owners.as_slice() {
                [owner] => (*owner).to_owned(),
                _ => String::new(),
            },
            signers: owners.iter().map(|owner| (*owner).to_owned()).collect(),
            first: TableVersion::from_document(contract, first)?,
            later: Vec::new(),
        };
        // Another document can have taken the ID of a version, so the numbers of the real versions can have gaps.
        let later = (2..=MAX_VERSIONS).map_while(|number| find(&document_id(contract, name, number)));
        for document in later.filter(|document| signing_members(document) == owners) {
            let version = TableVersion::from_document(contract, document);
            let version = version.filter(|version| version.table.check_follows(&table.newest().table).is_ok());
            table.later.extend(version);
        }
        Some(table)
    }

    /// Returns whether `member` is among the members that signed the description.
    #[must_use]
    pub fn is_signed_by(&self, member: &str) -> bool {
        self.signers.iter().any(|signer| signer == member)
    }

    /// Returns the version that describes the current file, and that new analyses use.
    pub fn newest(&self) -> &TableVersion {
        self.later.last().unwrap_or(&self.first)
    }

    /// Returns all versions, oldest first.
    pub fn versions(&self) -> impl Iterator<Item = &TableVersion> {
        std::iter::once(&self.first).chain(&self.later)
    }

    /// Returns whether the table's owner consents to questions. Withdrawing consent to any version stops all of them.
    pub async fn is_allowed(&self, service: &Service, contract: &str) -> client::Result<bool> {
        for version in self.versions() {
            if super::is_withdrawn(&service.document_consent(contract, &version.document).await?) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns the digest of a description, which is the `table` field of its document: the SHA-256 of its JSON with sorted
/// keys and no spaces, in hex. Clean rooms compute the same digest (`agreed.py`).
pub fn digest(description: &Value) -> String {
    let mut sorted = description.clone();
    sorted.sort_all_objects();
    crypto::sha256_hex(sorted.to_string())
}

/// Fetches the user documents whose IDs start with their contract's, apart from its jobs.
pub(crate) async fn contract_documents(service: &Service, contract: &str) -> client::Result<Vec<UserDocument>> {
    let prefix = format!("{contract}.");
    let mut ids: Vec<String> = service.user_documents(None).await?.into_keys().collect();
    ids.retain(|id| id.starts_with(&prefix) && protocol::jobs::parse_document_id(contract, id).is_none());
    let documents = fetch_all(ids.iter().map(|id| find_document(service, id)).collect()).await?;
    Ok(documents.into_iter().flatten().filter(|document| document.contract_id == contract).collect())
}

/// Fetches the accepted user documents of all contracts.
pub async fn accepted_documents(service: &Service) -> client::Result<Vec<UserDocument>> {
    let accepted = service.changes(client::ChangeKind::AcceptedUserDocuments).await?;
    fetch_all(accepted.iter().map(|change| service.user_document(&change.id)).collect()).await
}

/// Returns the contracts that `contract` has replaced, most recent first.
pub async fn replaced_contracts(service: &Service, contract: &str) -> client::Result<Vec<String>> {
    let mut replaced: Vec<String> = Vec::new();
    let mut next = read_terms(service, contract).await?.replaces;
    // A custom constitution could accept a cycle.
    while let Some(earlier) = next.filter(|earlier| earlier != contract && !replaced.contains(earlier)) {
        next = read_terms(service, &earlier).await?.replaces;
        replaced.push(earlier);
    }
    Ok(replaced)
}

/// Returns a contract's terms in force, which are empty unless the contract is accepted.
pub async fn read_terms(service: &Service, contract: &str) -> client::Result<Terms> {
    let status = crate::if_found(service.contract_terms(contract).await)?;
    Ok(status.as_ref().map(crate::agreement::terms::in_force).unwrap_or_default())
}

pub(crate) async fn find_document(service: &Service, id: &str) -> client::Result<Option<UserDocument>> {
    crate::if_found(service.user_document(id).await)
}

/// Returns the IDs of the members that accepted a document.
pub(super) fn signing_members(document: &UserDocument) -> Vec<&str> {
    let has_accepted = |id: &&str| {
        let mut votes = document.final_votes.iter().flatten();
        votes.any(|vote| vote.approver_id == *id && vote.ballot == UserBallot::Accepted)
    };
    let approvers = document.approvers.iter().flatten();
    let members = approvers.filter(|approver| approver.kind == ApproverKind::Member);
    members.map(|member| member.id.as_str()).filter(has_accepted).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unconfirmed_restart_is_not_a_withdrawal() {
        for (code, by, expected) in [
            ("ServiceResuming", json!([]), false),
            ("ServiceResuming", json!(["ada"]), true),
            ("RecoveryNotConfirmed", json!([]), false),
            // The service names nobody if the owner has left.
            ("UserDocumentRuntimeOptionDisabled", json!([]), true),
        ] {
            let consent = json!({"status": "disabled", "reason": {"code": code, "message": ""}, "disabledBy": by});
            assert_eq!(
                crate::data::tables::is_withdrawn(&serde_json::from_value(consent).unwrap()),
                expected,
                "{code}"
            );
        }
    }

    pub(in crate::data::tables) fn accepted(id: &str, signers: &[&str], data: &Value) -> UserDocument {
        let each = |entry: fn(&str) -> Value| signers.iter().map(|id| entry(id)).collect::<Vec<_>>();
        serde_json::from_value(json!({
            "id": id, "state": "Accepted", "contractId": "study", "data": data,
            "approvers": each(|id| json!({"approverId": id, "approverIdType": "member"})),
            "finalVotes": each(|id| json!({"approverId": id, "ballot": "accepted"})),
        }))
        .unwrap()
    }

    pub(in crate::data::tables) fn ages_up_to(most: i64) -> Value {
        json!({"table": {
            "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"}, "rows": "one",
            "columns": {"age": {"type": "integer", "least": 0, "most": most}},
        }})
    }

    #[test]
    fn digests_match_the_vectors_of_the_query_engine() {
        let vectors = include_str!("../../../../../packages/answers/tests/digests.json");
        let vectors: Vec<Value> = serde_json::from_str(vectors).unwrap();
        assert!(!vectors.is_empty());
        for vector in vectors {
            assert_eq!(digest(&vector["table"]), vector["digest"]);
        }
    }

    #[test]
    fn only_valid_descriptions_of_parties_and_their_later_versions_count() {
        let elsewhere =
            UserDocument { contract_id: "other".into(), ..accepted("study.visits", &["ada"], &ages_up_to(9)) };
        let mut other_budget = ages_up_to(100);
        other_budget["table"]["budget"] = json!("another");
        let documents = [
            accepted("study.patients", &["ada"], &ages_up_to(100)),
            accepted("study.patients.v2", &["birch"], &ages_up_to(150)),
            accepted("study.patients.v3", &["ada"], &other_budget),
            accepted("study.patients.v4", &["ada"], &ages_up_to(50)),
            accepted("study.claims", &["cedar"], &ages_up_to(100)),
            accepted("study.invalid", &["birch"], &ages_up_to(-1)),
            accepted("study.notes", &["ada"], &json!("text")),
            elsewhere,
        ];
        let terms = Terms::from_json_lossy(&json!({"parties": ["ada", "birch"]}));
        let [table] = PublishedTable::all_in("study", &terms, &documents).try_into().unwrap();
        assert_eq!(table.owner, "ada");
        let versions: Vec<&str> = table.versions().map(|version| version.document.as_str()).collect();
        assert_eq!(versions, ["study.patients", "study.patients.v4"]);
    }
}
