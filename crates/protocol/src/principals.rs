//! Members and users, as records and requests name them.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::JsonFields;

/// Kind of an id. Ids are unique within a kind only (D15): a user may have the id of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub enum PrincipalKind {
    /// A member.
    Member,
    /// A user with a certificate or a token.
    User,
}

impl PrincipalKind {
    /// Returns the name in records.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::User => "user",
        }
    }

    /// Parses the name in a record.
    #[must_use]
    pub fn of_json(name: &Value) -> Option<Self> {
        [Self::Member, Self::User].into_iter().find(|kind| *name == kind.name())
    }
}

/// A member or user who proposes, approves, receives or consents.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Principal {
    /// Id of the member or user.
    pub id: String,
    /// Kind of the id.
    #[serde(rename = "idType")]
    pub kind: PrincipalKind,
}

impl Principal {
    /// Returns the member with this id.
    #[must_use]
    pub fn member(id: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            kind: PrincipalKind::Member,
        }
    }

    /// Reads a principal from the fields `id` and `kind` of a record; `None` if either is missing or invalid.
    #[must_use]
    pub fn from_record(record: &Value, id: &str, kind: &str) -> Option<Self> {
        Some(Self {
            kind: PrincipalKind::of_json(record.get(kind)?)?,
            id: record.text(id)?.to_owned(),
        })
    }

    /// Returns whether this is the member with an id.
    #[must_use]
    pub fn is_member(&self, id: &str) -> bool {
        self.kind == PrincipalKind::Member && self.id == id
    }
}

/// A member or user who has to accept a document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Approver {
    /// Member or user id.
    #[serde(rename = "approverId")]
    pub id: String,
    /// Kind of the id.
    #[serde(rename = "approverIdType")]
    pub kind: PrincipalKind,
}
