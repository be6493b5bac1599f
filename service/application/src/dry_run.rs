//! The request and response of a dry run (`POST /app/proposals/dry-run`), and the drafts that a dry run writes.

use handler::{Caller, Input, Result};
use kv::Tx;
use protocol::{JsonFields as _, action_names, actions_in};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    contracts::put_contract,
    documents::put_member_document,
    drafts::{CONTRACT, MEMBER_DOCUMENT},
    records,
};

/// A sequence of governance steps to evaluate without storing anything.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct DryRun {
    /// Each step sees the changes made by the steps before it.
    pub steps: Vec<DryRunStep>,
}

/// One step of a dry run.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum DryRunStep {
    /// A member writes the drafts that the actions contain and proposes the actions, and the proposal is accepted.
    Propose {
        /// The member's ID.
        proposer: String,
        /// The proposal's actions.
        actions: Vec<Value>,
    },
    /// The open proposal with this ID is accepted.
    Accept(String),
    /// The member with this ID becomes active.
    Activate(String),
}

/// Writes the contracts and member documents in a proposal as drafts, replacing any existing drafts. Returns whether
/// the proposal contains any.
///
/// # Errors
/// Any error from [`put_contract`] or [`put_member_document`].
pub fn write_drafts(tx: &mut Tx, author: &Caller, proposal: &Value) -> Result<bool> {
    let mut has_written = false;
    for action in actions_in(proposal) {
        let (kind, parameter) = match action.name {
            action_names::SET_CONTRACT => (&CONTRACT, "contractId"),
            action_names::SET_MEMBER_DOCUMENT => (&MEMBER_DOCUMENT, "documentId"),
            _ => continue,
        };
        let id = action.arguments.text(parameter).unwrap_or_default();
        let content = action.arguments.get(kind.noun).and_then(Value::as_object);
        let mut draft = content.cloned().unwrap_or_default();
        draft.insert("version".into(), json!(records::version(tx, &kind.drafts, id)));
        let input = Input {
            params: vec![(parameter, id.to_owned())],
            body: Value::from(draft).to_string().into(),
            ..Input::default()
        };
        if action.name == action_names::SET_CONTRACT {
            put_contract(tx, author, (&input).into())?;
        } else {
            put_member_document(tx, author, (&input).into())?;
        }
        has_written = true;
    }
    Ok(has_written)
}
