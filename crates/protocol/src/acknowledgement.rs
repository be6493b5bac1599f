//! The statements that a member can sign about a state digest.

use serde_json::Value;

use crate::JsonFields;

/// The statement that a member makes by signing a state digest. The signed payload is a JSON object with the digest
/// under [`Self::field`].
///
/// The two statements about a rollback each use their own field, rather than a flag next to `stateDigest`, so that a
/// node running an older version rejects them. Such a node would ignore a flag and count the signature as an ordinary
/// acknowledgement, which confirms the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckStatement {
    /// The member acknowledges the state, as in CCF.
    State,
    /// The member accepts that transactions may be lost. None of its data is released until it signs [`Self::ConsentsConfirmed`].
    RollbackAccepted,
    /// The member has reviewed the consents and secrets that are in force after a rollback, and confirms them.
    ConsentsConfirmed,
}

impl AckStatement {
    /// Returns the name of the JSON field that contains the digest.
    pub const fn field(self) -> &'static str {
        match self {
            Self::State => "stateDigest",
            Self::RollbackAccepted => "rollbackAccepted",
            Self::ConsentsConfirmed => "consentsConfirmed",
        }
    }

    /// Returns the statement that a payload makes. For compatibility with previous versions, a payload with
    /// `stateDigest` is an ordinary acknowledgement regardless of its other fields. So is a payload with none of the
    /// statement fields.
    pub fn of(payload: &Value) -> Self {
        [Self::State, Self::RollbackAccepted, Self::ConsentsConfirmed]
            .into_iter()
            .find(|statement| payload.text(statement.field()).is_some())
            .unwrap_or(Self::State)
    }
}
