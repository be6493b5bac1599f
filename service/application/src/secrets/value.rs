//! A secret's value on its way to a clean room, which may still need its owner's lock key (D243).

use crypto::Zeroizing;
use handler::{ApiError, Result};
use protocol::locks::{LockKey, LockedValue, outline};
use serde::Deserialize as _;
use serde_json::Value;

use super::stored_value;
use crate::records::invalid_record;

/// The field of a secret's record with its [`LockedValue`]. The record's value is then the outline.
pub(super) const LOCKED: &str = "locked";

#[derive(Default)]
pub(crate) struct SecretValue {
    id: String,
    /// The value, or the outline of a locked one.
    text: Zeroizing<String>,
    locked: Option<LockedValue>,
}

impl SecretValue {
    /// Reads the record of the secret `id` from `table`.
    ///
    /// # Errors
    /// 500 if the record is invalid.
    pub(crate) fn read(table: &str, id: &str, record: &Value) -> Result<Self> {
        let locked = record.get(LOCKED).map(LockedValue::deserialize).transpose();
        Ok(Self {
            id: id.to_owned(),
            text: stored_value(table, record)?.to_owned().into(),
            locked: locked.map_err(|_| invalid_record(table, "the lock is malformed"))?,
        })
    }

    pub(crate) fn plain(text: String) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// Returns the lines that the node can parse without a lock key.
    pub(crate) fn lines(&self) -> &str {
        &self.text
    }

    /// Returns the ID of the value's lock.
    pub(crate) fn lock(&self) -> Option<&str> {
        self.locked.as_ref().map(|locked| locked.id.as_str())
    }

    /// Returns the value. An outline is its owner's claim, so a value that it does not describe is refused.
    ///
    /// # Errors
    /// 403 `PolicyNotApproved`, which released clean rooms understand as "the owner must store it again".
    pub(crate) fn open(self, key: Option<&LockKey>) -> Result<Zeroizing<String>> {
        let Some(locked) = &self.locked else {
            return Ok(self.text);
        };
        let value = key.and_then(|key| key.unlock(&self.id, locked).ok());
        value.filter(|value| outline(&locked.id, value) == *self.text).ok_or_else(|| lost_lock(&self.id))
    }
}

pub(crate) fn lost_lock(id: &str) -> ApiError {
    let message = format!("The owner's profile cannot unlock secret '{id}', so the owner must store it again.");
    ApiError::forbidden(protocol::consent::code::POLICY_NOT_APPROVED, message)
}
