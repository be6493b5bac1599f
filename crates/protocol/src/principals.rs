//! Identifies members and users in records and requests.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::JsonFields;

/// Whether an ID refers to a member or a user. IDs are unique only within a kind (D15), so a user can have the same ID
/// as a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
pub enum PrincipalKind {
    /// A member.
    Member,
    /// A user, authenticated by a certificate or a token.
    User,
}

impl PrincipalKind {
    /// Returns the string that represents this kind in records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::User => "user",
        }
    }

    /// Parses a kind from the string that represents it in records.
    pub fn of_json(name: &Value) -> Option<Self> {
        [Self::Member, Self::User].into_iter().find(|kind| *name == kind.name())
    }
}

/// A member or user that can propose, approve, receive results or give consent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Principal {
    /// Id of the member or user.
    pub id: String,
    /// Whether `id` refers to a member or a user.
    #[serde(rename = "idType")]
    pub kind: PrincipalKind,
}

impl Principal {
    pub fn member(id: impl Into<String>) -> Self {
        Self { id: id.into(), kind: PrincipalKind::Member }
    }

    /// Reads a principal from the record fields whose names are given by `id` and `kind`. Returns `None` if either
    /// field is missing or invalid.
    pub fn from_record(record: &Value, id: &str, kind: &str) -> Option<Self> {
        Some(Self { kind: PrincipalKind::of_json(record.get(kind)?)?, id: record.text(id)?.to_owned() })
    }

    pub fn is_member(&self, id: &str) -> bool {
        self.kind == PrincipalKind::Member && self.id == id
    }
}

/// A member or user that must approve a document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Approver {
    /// Member or user id.
    #[serde(rename = "approverId")]
    pub id: String,
    /// Whether `id` refers to a member or a user.
    #[serde(rename = "approverIdType")]
    pub kind: PrincipalKind,
}
