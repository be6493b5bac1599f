//! Parses an edited draft, merges it with versions that others have saved in the meantime, and saves it.

use client::{ClientError, ContractState, Service, TxId};
use serde::Deserialize;
use serde_json::Value;
use strict_input::json::StorableJsonError;
use tasks::{CurrentText, Seal, TextKind};
use text_diff::{Conflict, Decision, combine};

use super::effect::UploadPreview;

/// The contents of the draft editor form.
#[derive(Debug, Default, Deserialize)]
pub(super) struct EditedText {
    pub(super) text: String,
    /// The version being edited.
    #[serde(default)]
    pub(super) version: String,
    /// Whether the text is JSON.
    #[serde(default)]
    pub(super) json: bool,
    /// The unedited text of the version being edited. The form carries it as the merge base if the service keeps only
    /// the latest version, as it does for sealed text.
    pub(super) before: Option<String>,
    /// Whether the text came from an uploaded file.
    #[serde(default)]
    pub(super) is_from_file: bool,
    /// Notes for the user about the uploaded file.
    #[serde(skip)]
    pub(super) remarks: Vec<String>,
    /// A preview of what the uploaded file changes.
    #[serde(skip)]
    pub(super) effect: Option<UploadPreview>,
}

impl EditedText {
    /// Fills the editor form with the current text.
    pub(super) fn from_current(now: &CurrentText) -> Self {
        let (text, is_text) = text_diff::editable(&now.data);
        let before = (now.seal == Seal::Open).then(|| text.clone());
        Self { text, version: now.version.clone(), json: !is_text, before, ..Self::default() }
    }
}

/// Maximum number of concurrent versions to merge before giving up on a save.
const MAX_MERGES: usize = 10;

/// An edit to a draft, ready to be saved.
#[derive(Debug, Clone)]
pub(super) struct TextChange {
    pub(super) data: Value,
    /// The version on which the edit is based.
    pub(super) version: String,
    /// The base version's text, or `None` if it can be fetched from the service.
    pub(super) before: Option<Value>,
}

pub(super) enum SaveOutcome {
    /// The edit was saved. `version` is set if a new version was created, and `merged` is the other author's version
    /// that was merged in, if any.
    Saved { merged: Option<String>, version: Option<TxId> },
    /// A concurrent version changed the same part of the text.
    Conflict(Box<EditConflict>),
    /// Nothing was saved, for the given reason.
    Refused(String),
}

/// Two concurrent edits that change the same parts of a draft.
pub(super) struct EditConflict {
    pub(super) base: Value,
    pub(super) mine: TextChange,
    pub(super) theirs: CurrentText,
    pub(super) conflicts: Vec<Conflict>,
}

/// Saves an edit as the draft's next version, merging it with any versions that others have saved in the meantime.
pub(super) async fn save_draft(
    service: &Service,
    kind: TextKind,
    id: &str,
    mut change: TextChange,
) -> client::Result<SaveOutcome> {
    let mut merged = None;
    for _ in 0..MAX_MERGES {
        let now = kind.read(service, id).await?;
        if let Some(why) = locked_reason(&now) {
            return Ok(SaveOutcome::Refused(why));
        }
        if now.version == change.version {
            if now.data == change.data {
                return Ok(SaveOutcome::Saved { merged, version: None });
            }
            let version = match now.replace(service, &change.data).await {
                Err(ClientError::Refused { status: 412, .. }) => continue,
                written => Some(written?),
            };
            return Ok(SaveOutcome::Saved { merged, version });
        }
        let base = match change.before.take() {
            Some(before) => before,
            None => merge_base(service, &now, &change.version).await?,
        };
        let (both, conflicts) = merge(&base, &change.data, &now.data);
        if !conflicts.is_empty() {
            return Ok(SaveOutcome::Conflict(Box::new(EditConflict { base, mine: change, theirs: now, conflicts })));
        }
        merged = Some(now.version.clone());
        change = TextChange { data: both, version: now.version, before: Some(now.data) };
    }
    Ok(SaveOutcome::Refused(
        "Your changes could not be merged because others keep saving new versions. Coordinate with them, then save \
         again."
            .into(),
    ))
}

/// Performs a three-way merge, returning the merged text and the conflicts.
pub(super) fn merge(base: &Value, mine: &Value, theirs: &Value) -> (Value, Vec<Conflict>) {
    let mut conflicts = Vec::new();
    let merged = combine(base, mine, theirs, &mut |conflict| {
        conflicts.push(conflict.clone());
        Decision::Mine
    });
    (merged.unwrap_or_default(), conflicts)
}

/// Returns the reason why a contract or document cannot be edited, or `None` if it is a draft.
pub(super) fn locked_reason(now: &CurrentText) -> Option<String> {
    let why = match now.state {
        ContractState::Draft => return None,
        ContractState::Proposed => {
            "is being voted on, so its text is locked until the vote ends. To edit it, reject the proposal or ask \
             the proposer to withdraw it."
        }
        ContractState::Accepted => "has been agreed and can no longer be changed. Create a new draft to replace it.",
    };
    Some(format!("This {} {why}", now.kind.noun()))
}

/// Returns the text of a previous version, as the base for a merge. If the service no longer has it, the base is empty,
/// so both edits count as replacing the whole text.
pub(super) async fn merge_base(service: &Service, now: &CurrentText, version: &str) -> client::Result<Value> {
    match now.earlier(service, version).await {
        Ok(earlier) if now.seal == Seal::None => Ok(earlier.data),
        Ok(_) | Err(ClientError::Refused { status: 404, .. } | ClientError::Malformed { .. }) => {
            Ok(if now.data.is_string() { "".into() } else { Value::Null })
        }
        Err(other) => Err(other),
    }
}

/// Parses the editor's contents as plain text or JSON.
///
/// # Errors
/// Returns a user-facing message that describes the problem.
pub(super) fn parse(text: &str, is_json: bool) -> Result<Value, String> {
    if text.trim().is_empty() {
        return Err("The text is empty.".into());
    }
    if !is_json {
        return Ok(text.into());
    }
    match strict_input::json::from_storable_json(text.as_bytes()) {
        Ok(Value::Null | Value::Bool(_) | Value::Number(_)) => {
            Err("Enter a text or a JSON document, not a single value.".into())
        }
        Ok(Value::String(text)) if text.is_empty() => Err("The text is empty.".into()),
        Ok(document) => Ok(document),
        Err(StorableJsonError::Json(why)) => Err(format!("The text is not valid JSON: {why}.")),
        Err(StorableJsonError::Number(number)) => {
            Err(format!("The service cannot store one of the numbers exactly: {number}."))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn editor_input_parses_as_text_or_json() {
        assert_eq!(parse("{\"a\": 1}", false), Ok(json!("{\"a\": 1}")));
        assert_eq!(parse("{\"a\": 1}", true), Ok(json!({"a": 1})));
        for (text, is_json, says) in [
            (" \n", false, "is empty"),
            ("{\"a\": 1,}", true, "not valid JSON: trailing comma"),
            ("{\"a\": 1, \"a\": 2}", true, "duplicate member"),
            ("{\"a\": 9007199254740993}", true, "9007199254740993"),
            ("7", true, "single value"),
        ] {
            assert!(parse(text, is_json).unwrap_err().contains(says), "{text}");
        }
    }
}
