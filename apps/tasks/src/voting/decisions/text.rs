//! The contracts and member documents that a proposal contains.

use client::{Action, DraftId, Names, Service, sealed_commitment};
use protocol::JsonFields as _;
use serde_json::Value;

use super::SignedFile;
use crate::{
    TextKind,
    agreement::{
        purpose::{StatedText, read_recorded},
        terms::comparison::Replacement,
    },
};

/// A contract or a member document, as a proposal states it.
#[derive(Debug, Clone)]
pub struct ProposedText {
    pub kind: TextKind,
    pub id: String,
    /// The contract to which a document belongs.
    pub contract: Option<String>,
    /// The version of the draft that was proposed.
    pub version: Option<String>,
    pub is_sealed: bool,
    pub text: StatedText,
    /// Null if there are none.
    pub terms: Value,
    /// The ID and the recorded data of the replaced contract, if another section compares the two texts.
    pub compared_with: Option<(String, Value)>,
}

impl ProposedText {
    /// Sends a request only for a sealed text.
    pub async fn read_all(actions: &[Action], service: &Service) -> client::Result<Vec<Self>> {
        let mut texts = Vec::new();
        for action in actions {
            let Some((kind, id, whole)) = draft_in(action) else { continue };
            let data = whole.get("data").unwrap_or(&Value::Null);
            let is_contract = kind == TextKind::Contract;
            texts.push(Self {
                kind,
                id: id.to_owned(),
                contract: whole.text("contractId").filter(|_| !is_contract).map(str::to_owned),
                version: whole.text("version").map(str::to_owned),
                is_sealed: is_contract && sealed_commitment(data).is_some(),
                text: if is_contract { read_recorded(service, id, data).await? } else { Some((data.clone(), None)) },
                terms: whole.get("terms").filter(|_| is_contract).cloned().unwrap_or_default(),
                compared_with: None,
            });
        }
        Ok(texts)
    }

    pub fn draft(&self) -> DraftId<'_> {
        self.kind.draft(self.contract.as_deref(), &self.id)
    }

    /// Returns the text, unless it is sealed from the caller.
    pub fn data(&self) -> Option<&Value> {
        self.text.as_ref().map(|(data, _)| data)
    }

    /// Like [`Self::data`], but omits data that only identifies a file, which has its own section.
    pub fn readable(&self) -> Option<&Value> {
        self.data().filter(|data| SignedFile::from_data(data).is_none())
    }

    pub fn file(&self) -> Option<SignedFile> {
        SignedFile::in_data(self.data()?)
    }

    /// Returns `None` unless this contract replaces another.
    pub async fn replacement(&self, service: &Service, names: &Names) -> client::Result<Option<Replacement>> {
        Replacement::fetch(service, &self.terms, &self.text, names).await
    }
}

/// Returns the kind, the ID and the whole draft of the contract or document that an action proposes.
pub(super) fn draft_in(action: &Action) -> Option<(TextKind, &str, &Value)> {
    let (kind, id) = match action.name.as_str() {
        "set_contract" => (TextKind::Contract, "contractId"),
        "set_member_document" => (TextKind::Document, "documentId"),
        _ => return None,
    };
    let args = action.args.as_ref()?;
    Some((kind, args.text(id)?, args.get(kind.noun())?))
}
