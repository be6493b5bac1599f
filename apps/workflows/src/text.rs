//! The texts that members agree on: contracts and documents, as the service has them now, and how their drafts are written.

use std::{collections::BTreeMap, time::Duration};

use client::{
    Action, Approver, ClientError, ContractState, DraftId, EarlierDraft, Service, TxId, UserDocument, UserDraft, Vote,
    sealed_commitment,
};
use protocol::terms::Terms;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::terms::is_sealed;

/// Longest wait for time and author of a draft, which a service that still reads its ledger does not know yet.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// Longest title in lists and headlines, in characters.
const MAX_TITLE_CHARS: usize = 120;

/// The contract in requests about a removed document: the service finds documents by their own id.
const NO_CONTRACT: &str = "-";

/// The kinds of texts with drafts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum TextKind {
    /// A contract.
    #[default]
    Contract,
    /// A document that the members vote on.
    Document,
    /// A document that its approvers decide on.
    UserDocument,
}

/// A contract or document as the service has it now, in any state.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CurrentText {
    /// Its kind.
    #[serde(skip)]
    pub kind: TextKind,
    /// Its id.
    pub id: String,
    /// Its state.
    pub state: ContractState,
    /// The transaction of the last write.
    #[serde(default)]
    pub version: String,
    /// The text; for a [closed seal](Seal::Closed), the commitment to it.
    pub data: Value,
    /// Who can read the text.
    #[serde(skip)]
    pub seal: Seal,
    /// Id of the proposal that accepts or has accepted it; empty for a draft.
    #[serde(default, rename = "proposalId")]
    pub proposal: String,
    /// Contract that a document belongs to.
    #[serde(default, rename = "contractId")]
    pub contract: Option<String>,
    /// Terms of a contract; `None` without any.
    pub terms: Option<Value>,
    /// Votes of the members that have accepted it.
    #[serde(default, rename = "finalVotes")]
    pub votes: Option<Vec<Vote>>,
    /// A user document, with its approvers and labels.
    #[serde(skip)]
    pub user_document: Option<UserDocument>,
    /// A contract or member document as the service sends it, null for a user document. Proposals contain it.
    #[serde(skip)]
    pub whole: Value,
}

/// Who can read a text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Seal {
    /// Everybody.
    #[default]
    None,
    /// The parties, and the caller is one.
    Open,
    /// The parties, and the caller is none.
    Closed,
}

/// What is written with the text of a draft.
#[derive(Debug, Clone, Default)]
pub struct DraftDetails {
    /// Contract that a document belongs to.
    pub contract: Option<String>,
    /// Terms of a contract.
    pub terms: Option<Value>,
    /// Labels of a user document.
    pub labels: BTreeMap<String, Value>,
    /// Approvers of a user document; `None` until they are named.
    pub approvers: Option<Vec<Approver>>,
}

impl TextKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Contract, Self::Document, Self::UserDocument];

    /// Returns the name of the kind, as in `cgs user-document show`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Contract => "contract",
            Self::Document => "document",
            Self::UserDocument => "user-document",
        }
    }

    /// Returns the word for a text of this kind in a sentence.
    #[must_use]
    pub fn noun(self) -> &'static str {
        if self == Self::Contract { "contract" } else { "document" }
    }

    /// Names a text for requests about its history. The contract of a removed document is unknown.
    #[must_use]
    pub fn draft<'a>(self, contract: Option<&'a str>, id: &'a str) -> DraftId<'a> {
        let contract = contract.unwrap_or(NO_CONTRACT);
        match self {
            Self::Contract => DraftId::Contract(id),
            Self::Document => DraftId::MemberDocument { contract, id },
            Self::UserDocument => DraftId::UserDocument { contract, id },
        }
    }

    /// Reads a text, and opens its seal if the caller is a party.
    ///
    /// # Errors
    /// Those of the service; 404 for an unknown id.
    pub async fn read(self, service: &Service, id: &str) -> client::Result<CurrentText> {
        match self {
            Self::Contract => {
                let mut contract = self.parse(service.contract_json(id).await?)?;
                contract.open(service).await?;
                Ok(contract)
            }
            Self::Document => self.parse(service.member_document_json(id).await?),
            Self::UserDocument => {
                let document = service.user_document(id).await?;
                let common = UserDocument {
                    final_votes: None,
                    ..document.clone()
                };
                Ok(CurrentText {
                    user_document: Some(document),
                    whole: Value::Null,
                    ..self.parse(json!(common))?
                })
            }
        }
    }

    /// Parses a text as the service sends it.
    fn parse(self, whole: Value) -> client::Result<CurrentText> {
        let text = serde_json::from_value(whole.clone()).map_err(|why| ClientError::Malformed {
            what: if self == Self::Contract {
                "the contract"
            } else {
                "the document"
            },
            why: why.to_string(),
        })?;
        let CurrentText { terms, .. } = &text;
        let has_terms = terms
            .as_ref()
            .and_then(Value::as_object)
            .is_some_and(|terms| !terms.is_empty());
        Ok(CurrentText {
            kind: self,
            terms: text.terms.filter(|_| has_terms),
            whole,
            ..text
        })
    }

    /// Writes a draft in place of a version, or a new one. The text is sealed if the terms say so.
    ///
    /// # Errors
    /// Those of the service; 409 if there is a text of this name already, 412 if there is a newer version.
    pub async fn write(
        self,
        service: &Service,
        id: &str,
        data: &Value,
        details: &DraftDetails,
        version: Option<&str>,
    ) -> client::Result<TxId> {
        let contract = details.contract.as_deref().unwrap_or_default();
        match (self, &details.terms) {
            (Self::Contract, Some(terms)) if is_sealed(Some(terms)) => {
                service.put_sealed_contract(id, data, terms, version).await
            }
            (Self::Contract, terms) => service.put_contract_with_terms(id, data, terms.as_ref(), version).await,
            (Self::Document, _) => service.put_member_document(contract, id, data, version).await,
            (Self::UserDocument, _) => {
                let draft = UserDraft {
                    contract,
                    data: data.clone(),
                    labels: details.labels.clone(),
                    approvers: details.approvers.clone(),
                    version,
                };
                service.put_user_document(id, &draft).await
            }
        }
    }
}

/// Returns the title of a text: its first line, or the member `title` of JSON.
#[must_use]
pub fn title(data: &Value) -> Option<&str> {
    let title = match data {
        Value::String(text) => text_diff::title(text),
        other => other.get("title")?.as_str().map(str::trim),
    };
    title.filter(|title| !title.is_empty() && title.chars().count() <= MAX_TITLE_CHARS && !title.contains('\n'))
}

impl CurrentText {
    /// Returns the terms that this version can read. They are empty for a document or a contract without terms.
    #[must_use]
    pub fn known_terms(&self) -> Terms {
        self.terms.as_ref().map(Terms::from_json_lossy).unwrap_or_default()
    }

    /// Takes the text of a sealed contract in place of the commitment to it, if the caller can read it.
    async fn open(&mut self, service: &Service) -> client::Result<()> {
        if sealed_commitment(&self.data).is_none() {
            return Ok(());
        }
        match service.sealed_text(&self.id).await {
            Ok(text) => {
                self.data = text.open(&self.id, &self.data)?.data;
                self.seal = Seal::Open;
            }
            // A text that looks like the commitment to one.
            Err(why) if why.code() == Some("ContractNotSealed") => {}
            Err(why) if why.code() == Some("NotParty") => self.seal = Seal::Closed,
            Err(why) => return Err(why),
        }
        Ok(())
    }

    /// Returns the title that the text has; `None` without one, or if the reader cannot read it.
    #[must_use]
    pub fn title(&self) -> Option<&str> {
        (self.seal != Seal::Closed).then(|| title(&self.data)).flatten()
    }

    /// Returns the text as it is recorded for all members, and proposed. Of a sealed text that is the commitment to it.
    #[must_use]
    pub fn recorded(&self) -> &Value {
        self.whole.get("data").unwrap_or(&self.data)
    }

    /// Returns the SHA-256 of the [recorded](Self::recorded) text, hex, as audit reports have it.
    #[must_use]
    pub fn digest(&self) -> String {
        let recorded = self.recorded();
        let text = recorded
            .as_str()
            .map_or_else(|| handler::to_js_text(recorded), str::to_owned);
        hex::encode(crypto::sha256(text.as_bytes()))
    }

    /// Returns what a proposal of the text signs, for a comparison with what a page has shown.
    #[must_use]
    pub fn signed(&self) -> (&str, &Value, &Option<Value>, &Option<String>) {
        (&self.version, &self.data, &self.terms, &self.contract)
    }

    /// Returns the action by which members accept the text; `None` for a user document, which its approvers decide on.
    #[must_use]
    pub fn action(&self) -> Option<Action> {
        let Self { id, whole, .. } = self;
        match self.kind {
            TextKind::Contract => Some(Action::new(
                "set_contract",
                json!({ "contractId": id, "contract": whole }),
            )),
            TextKind::Document => {
                let arguments = json!({ "documentId": id, "document": whole });
                Some(Action::new("set_member_document", arguments))
            }
            TextKind::UserDocument => None,
        }
    }

    /// Returns the name of the draft for requests about its history.
    #[must_use]
    pub fn draft(&self) -> DraftId<'_> {
        self.kind.draft(self.contract.as_deref(), &self.id)
    }

    /// Returns the record of the present draft, with time and author; `None` while the service does not know them.
    pub async fn written(&self, service: &Service) -> Option<EarlierDraft> {
        tokio::time::timeout(MAX_WAIT, self.earlier(service, &self.version))
            .await
            .ok()?
            .ok()
    }

    /// Returns an earlier version.
    ///
    /// # Errors
    /// Those of the service; 404 `VersionNotFound`.
    pub async fn earlier(&self, service: &Service, version: &str) -> client::Result<EarlierDraft> {
        let malformed = |_| ClientError::Malformed {
            what: "the version",
            why: "expected a transaction ID, such as 2.31".into(),
        };
        let version: TxId = version.parse().map_err(malformed)?;
        service.draft_version(self.draft(), version).await
    }

    /// Returns everything that was written with the text.
    #[must_use]
    pub fn details(&self) -> DraftDetails {
        let document = self.user_document.as_ref();
        DraftDetails {
            contract: self.contract.clone(),
            terms: self.terms.clone(),
            labels: document
                .and_then(|document| document.labels.clone())
                .unwrap_or_default(),
            approvers: document.and_then(|document| document.approvers.clone()),
        }
    }

    /// Replaces the text of this version. Terms, labels and approvers stay.
    ///
    /// # Errors
    /// Those of the service; 412 if there is a newer version.
    pub async fn replace(&self, service: &Service, data: &Value) -> client::Result<TxId> {
        self.kind
            .write(service, &self.id, data, &self.details(), Some(&self.version))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_has_the_fields_of_its_kind() {
        let whole = json!({
            "id": "trial", "state": "Accepted", "version": "2.31", "data": {"sealed": "x"}, "terms": {}, "proposalId": "4f2a",
            "finalVotes": [{"memberId": "ada", "vote": true}],
        });
        let contract = TextKind::Contract.parse(whole.clone()).unwrap();
        assert_eq!(
            (contract.terms.as_ref(), contract.votes.as_ref().map(Vec::len)),
            (None, Some(1))
        );
        assert_eq!(contract.draft(), DraftId::Contract("trial"));
        assert_eq!((&contract.whole, contract.recorded()), (&whole, &whole["data"]));

        let whole = json!({"id": "annex", "state": "Draft", "data": "Title\n\ntext", "contractId": "trial"});
        let document = TextKind::Document.parse(whole).unwrap();
        assert_eq!(document.title(), Some("Title"));
        let (contract, id) = ("trial", "annex");
        assert_eq!(document.draft(), DraftId::MemberDocument { contract, id });
        let removed = TextKind::Document.draft(None, id);
        assert_eq!(removed, DraftId::MemberDocument { contract: "-", id });
    }
}
