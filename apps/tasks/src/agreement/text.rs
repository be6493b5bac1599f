//! Reads the current contracts and documents that members agree on, and writes their drafts.

use std::{collections::BTreeMap, time::Duration};

use client::{
    Action, Approver, ClientError, ContractState, DraftId, EarlierDraft, Service, TxId, UserDocument, UserDraft, Vote,
    sealed_commitment,
};
use protocol::terms::Terms;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::agreement::{
    purpose::{self, Purpose, StatedText},
    terms::is_sealed,
};

/// Maximum time to wait for a draft's timestamp and author, which are unavailable while the service is still reading
/// its ledger.
const MAX_WAIT: Duration = Duration::from_millis(500);

const MAX_TITLE_CHARS: usize = 120;

/// Placeholder for the contract ID in requests about a removed document, whose contract is unknown. Any value works,
/// because the service looks documents up by their own ID alone.
const NO_CONTRACT: &str = "-";

/// The kinds of item that start as a draft and are then approved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum TextKind {
    #[default]
    Contract,
    /// A document on which the members vote.
    Document,
    /// A document that has its own list of approvers.
    UserDocument,
}

/// The current version of a contract or document, in any approval state.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CurrentText {
    #[serde(skip)]
    pub kind: TextKind,
    pub id: String,
    /// The approval state, such as draft or accepted.
    pub state: ContractState,
    /// ID of the transaction that last wrote this contract or document.
    #[serde(default)]
    pub version: String,
    /// The content or, if the [seal is closed](Seal::Closed) to the caller, the commitment to it.
    pub data: Value,
    /// For a contract, what it is for, unless the seal is closed. The service stores it with the content.
    #[serde(skip)]
    pub purpose: Option<Purpose>,
    /// Whether the content is sealed, and whether the caller can read it.
    #[serde(skip)]
    pub seal: Seal,
    /// ID of the proposal to accept this contract or document. Empty for a draft.
    #[serde(default, rename = "proposalId")]
    pub proposal: String,
    /// For a document, the ID of the contract to which it belongs.
    #[serde(default, rename = "contractId")]
    pub contract: Option<String>,
    /// For a contract, its terms, if it has any.
    pub terms: Option<Value>,
    /// The members' final votes, once accepted.
    #[serde(default, rename = "finalVotes")]
    pub votes: Option<Vec<Vote>>,
    /// For a user document, the full record with its approvers and labels.
    #[serde(skip)]
    pub user_document: Option<UserDocument>,
    /// The contract or member document exactly as the service returned it, which is what a proposal must contain. Null
    /// for a user document.
    #[serde(skip)]
    pub whole: Value,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Seal {
    /// The text is not sealed.
    #[default]
    None,
    /// The text is sealed, and the caller is a party and can read it.
    Open,
    /// The text is sealed, and the caller is not a party and cannot read it.
    Closed,
}

/// The metadata that is written along with a draft's content.
#[derive(Debug, Clone, Default)]
pub struct DraftDetails {
    /// For a document, the ID of the contract to which it belongs.
    pub contract: Option<String>,
    /// For a contract, its terms.
    pub terms: Option<Value>,
    /// For a contract, what it is for.
    pub purpose: Option<Purpose>,
    /// For a user document, its labels.
    pub labels: BTreeMap<String, Value>,
    /// For a user document, its approvers, or `None` if they have not been chosen yet.
    pub approvers: Option<Vec<Approver>>,
}

impl TextKind {
    pub const ALL: [Self; 3] = [Self::Contract, Self::Document, Self::UserDocument];

    /// Returns the kind's name on the command line, as in `cgs user-document show`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Contract => "contract",
            Self::Document => "document",
            Self::UserDocument => "user-document",
        }
    }

    /// Returns the noun for this kind in messages: "contract" or "document".
    pub fn noun(self) -> &'static str {
        if self == Self::Contract { "contract" } else { "document" }
    }

    /// Builds the identifier for requests about a draft's history. `contract` is `None` for a removed document, whose
    /// contract is unknown.
    pub fn draft<'a>(self, contract: Option<&'a str>, id: &'a str) -> DraftId<'a> {
        let contract = contract.unwrap_or(NO_CONTRACT);
        match self {
            Self::Contract => DraftId::Contract(id),
            Self::Document => DraftId::MemberDocument { contract, id },
            Self::UserDocument => DraftId::UserDocument { contract, id },
        }
    }

    /// Fetches a contract or document, unsealing it if the caller is a party.
    ///
    /// # Errors
    /// Fails if a request to the service fails, with status 404 for an unknown ID.
    pub async fn read(self, service: &Service, id: &str) -> client::Result<CurrentText> {
        match self {
            Self::Contract => {
                let mut contract = self.parse(service.contract_json(id).await?)?;
                contract.unseal(service).await?;
                contract.purpose = self.take_purpose(&mut contract.data);
                Ok(contract)
            }
            Self::Document => self.parse(service.member_document_json(id).await?),
            Self::UserDocument => {
                let document = service.user_document(id).await?;
                let common = UserDocument { final_votes: None, ..document.clone() };
                Ok(CurrentText { user_document: Some(document), whole: Value::Null, ..self.parse(json!(common))? })
            }
        }
    }

    /// Removes the purpose from data as the service stores it, which leaves the text. Documents have no purpose.
    pub fn take_purpose(self, data: &mut Value) -> Option<Purpose> {
        if self != Self::Contract {
            return None;
        }
        let (text, purpose) = purpose::split(data);
        *data = text;
        purpose
    }

    /// Parses a contract or document from the service's JSON response.
    fn parse(self, whole: Value) -> client::Result<CurrentText> {
        let text: CurrentText = serde_json::from_value(whole.clone()).map_err(|why| ClientError::Malformed {
            what: if self == Self::Contract { "the contract" } else { "the document" },
            why: why.to_string(),
        })?;
        let terms = text.terms.filter(|terms| terms.as_object().is_some_and(|terms| !terms.is_empty()));
        Ok(CurrentText { kind: self, terms, whole, ..text })
    }

    /// Writes a new draft, or replaces the draft at `version`. The text is sealed if the terms require it.
    ///
    /// # Errors
    /// Fails if the request to the service fails, with status 409 if the ID is already in use, or 412 if there is a
    /// newer version.
    pub(crate) async fn write(
        self,
        service: &Service,
        id: &str,
        data: &Value,
        details: &DraftDetails,
        version: Option<&str>,
    ) -> client::Result<TxId> {
        let contract = details.contract.as_deref().unwrap_or_default();
        let data = &purpose::join(data, details.purpose);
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

/// Returns the title of a contract or document: the first line of a string, the `title` field of a JSON object or of
/// its analysis, or the name of a file.
pub fn title(data: &Value) -> Option<&str> {
    let title = match data {
        Value::String(text) => text_diff::title(text).map(without_heading_mark),
        other => ["/title", "/analysis/title", "/cgs-pdf/name"]
            .iter()
            .find_map(|at| other.pointer(at))?
            .as_str()
            .map(str::trim),
    };
    title.filter(|title| !title.is_empty() && title.chars().count() <= MAX_TITLE_CHARS && !title.contains('\n'))
}

/// Removes the `#` signs that start a Markdown heading.
fn without_heading_mark(line: &str) -> &str {
    line.trim_start_matches('#').strip_prefix(' ').map_or(line, str::trim_start)
}

impl CurrentText {
    /// Removes a draft unless it has changed since it was read. A contract's comments are removed atomically with it.
    pub async fn delete(&self, service: &Service) -> client::Result<()> {
        let version = self.version.parse().ok();
        match self.kind {
            TextKind::Contract => {
                service.delete_contract_with(&self.id, &client::comment_prefix(&self.id), version).await
            }
            _ => service.delete_draft(self.draft(), version).await,
        }
    }

    /// Returns the contract terms that this version of cgs understands, ignoring any others. They are empty for a
    /// document or a contract without terms.
    pub fn known_terms(&self) -> Terms {
        self.terms.as_ref().map(Terms::from_json_lossy).unwrap_or_default()
    }

    /// Replaces a sealed contract's commitment with its text, if the caller is allowed to read it.
    async fn unseal(&mut self, service: &Service) -> client::Result<()> {
        if sealed_commitment(&self.data).is_none() {
            return Ok(());
        }
        match service.sealed_text(&self.id).await {
            Ok(text) => {
                self.data = text.open(&self.id, &self.data)?.data;
                self.seal = Seal::Open;
            }
            // The contract is not sealed. Its data merely looks like the commitment that stands in for sealed text, so
            // keep the data as it is.
            Err(why) if why.code() == Some("ContractNotSealed") => {}
            Err(why) if why.code() == Some("NotParty") => self.seal = Seal::Closed,
            Err(why) => return Err(why),
        }
        Ok(())
    }

    pub fn stated_text(&self) -> StatedText {
        (self.seal != Seal::Closed).then(|| (self.data.clone(), self.purpose))
    }

    /// Returns the title, or `None` if there is no title or the text is sealed from the caller.
    pub fn title(&self) -> Option<&str> {
        (self.seal != Seal::Closed).then(|| title(&self.data)).flatten()
    }

    /// Returns the content as recorded in the ledger and included in proposals. For a sealed text, this is the
    /// commitment.
    pub fn recorded(&self) -> &Value {
        self.whole.get("data").unwrap_or(&self.data)
    }

    /// Returns the [recorded](Self::recorded) content as the text whose digest audit reports show.
    pub fn recorded_text(&self) -> String {
        let recorded = self.recorded();
        recorded.as_str().map_or_else(|| handler::to_js_text(recorded), str::to_owned)
    }

    /// Returns the hex SHA-256 digest of [`Self::recorded_text`].
    pub fn digest(&self) -> String {
        crypto::sha256_hex(self.recorded_text())
    }

    /// Returns the fields that a proposal of this contract or document would sign: its version, data, purpose,
    /// terms and contract ID. The web UI compares them with what it showed the user.
    pub fn signed(&self) -> (&str, &Value, Option<Purpose>, &Option<Value>, &Option<String>) {
        (&self.version, &self.data, self.purpose, &self.terms, &self.contract)
    }

    /// Returns the action with which members accept this contract or document. Returns `None` for a user document,
    /// which its own approvers decide on.
    pub fn action(&self) -> Option<Action> {
        let Self { id, whole, .. } = self;
        match self.kind {
            TextKind::Contract => Some(Action::set_contract(id, whole)),
            TextKind::Document => Some(Action::set_member_document(id, whole)),
            TextKind::UserDocument => None,
        }
    }

    /// Returns the identifier for requests about this draft's history.
    pub fn draft(&self) -> DraftId<'_> {
        self.kind.draft(self.contract.as_deref(), &self.id)
    }

    /// Fetches the history record of the current draft, with its timestamp and author. Returns `None` if the service
    /// cannot supply it yet.
    pub async fn current_draft_record(&self, service: &Service) -> Option<EarlierDraft> {
        tokio::time::timeout(MAX_WAIT, self.earlier(service, &self.version)).await.ok()?.ok()
    }

    /// Fetches a previous version of the draft, with its text as `data`.
    ///
    /// # Errors
    /// Fails if the request to the service fails, with status 404 and code `VersionNotFound` for an unknown version.
    pub async fn earlier(&self, service: &Service, version: &str) -> client::Result<EarlierDraft> {
        Ok(self.earlier_with_purpose(service, version).await?.0)
    }

    /// Like [`Self::earlier`], but also returns that version's purpose, unless its text was sealed.
    ///
    /// # Errors
    /// See [`Self::earlier`].
    pub async fn earlier_with_purpose(
        &self,
        service: &Service,
        version: &str,
    ) -> client::Result<(EarlierDraft, Option<Purpose>)> {
        let malformed =
            |_| ClientError::Malformed { what: "the version", why: "expected a transaction ID, such as 2.31".into() };
        let version: TxId = version.parse().map_err(malformed)?;
        let mut draft = service.draft_version(self.draft(), version).await?;
        let purpose = self.kind.take_purpose(&mut draft.data);
        Ok((draft, purpose))
    }

    /// Returns the metadata that was written along with the content.
    pub fn details(&self) -> DraftDetails {
        let document = self.user_document.as_ref();
        DraftDetails {
            contract: self.contract.clone(),
            terms: self.terms.clone(),
            purpose: self.purpose,
            labels: document.and_then(|document| document.labels.clone()).unwrap_or_default(),
            approvers: document.and_then(|document| document.approvers.clone()),
        }
    }

    /// Replaces the content of this draft version, keeping its terms, purpose, labels and approvers.
    ///
    /// # Errors
    /// Fails if the request to the service fails, with status 412 if there is a newer version.
    pub async fn replace(&self, service: &Service, data: &Value) -> client::Result<TxId> {
        self.kind.write(service, &self.id, data, &self.details(), Some(&self.version)).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsed_text_has_fields_for_its_kind() {
        let whole = json!({
            "id": "trial", "state": "Accepted", "version": "2.31", "data": {"sealed": "x"}, "terms": {}, "proposalId": "4f2a",
            "finalVotes": [{"memberId": "ada", "vote": true}],
        });
        let contract = TextKind::Contract.parse(whole.clone()).unwrap();
        assert_eq!((contract.terms.as_ref(), contract.votes.as_ref().map(Vec::len)), (None, Some(1)));
        assert_eq!(contract.draft(), DraftId::Contract("trial"));
        assert_eq!((&contract.whole, contract.recorded()), (&whole, &whole["data"]));

        let whole = json!({"id": "annex", "state": "Draft", "data": "Title\n\ntext", "contractId": "trial"});
        let document = TextKind::Document.parse(whole).unwrap();
        assert_eq!(document.title(), Some("Title"));
        assert_eq!(title(&json!({"analysis": {"title": "Overlap"}})), Some("Overlap"));
        let (contract, id) = ("trial", "annex");
        assert_eq!(document.draft(), DraftId::MemberDocument { contract, id });
        let removed = TextKind::Document.draft(None, id);
        assert_eq!(removed, DraftId::MemberDocument { contract: "-", id });
    }
}
