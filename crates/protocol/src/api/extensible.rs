//! Enums to which a newer node, or another constitution, can add values.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A variant of `T`, or an unknown value, which is passed on unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Extensible<T> {
    Known(T),
    Unknown(Value),
}

impl<T: Copy> Extensible<T> {
    pub fn known(&self) -> Option<T> {
        match self {
            Self::Known(known) => Some(*known),
            Self::Unknown(_) => None,
        }
    }

    /// Reads a stored value.
    pub fn from_json<'de>(value: &'de Value) -> Self
    where
        T: Deserialize<'de>,
    {
        T::deserialize(value).map_or_else(|_| Self::Unknown(value.clone()), Self::Known)
    }
}

impl<T> From<T> for Extensible<T> {
    fn from(known: T) -> Self {
        Self::Known(known)
    }
}

impl<T: PartialEq> PartialEq<T> for Extensible<T> {
    fn eq(&self, other: &T) -> bool {
        matches!(self, Self::Known(known) if known == other)
    }
}

impl<T: fmt::Display> fmt::Display for Extensible<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known(known) => known.fmt(f),
            Self::Unknown(Value::String(name)) => name.fmt(f),
            Self::Unknown(other) => other.fmt(f),
        }
    }
}

/// The API description lists the values that this version sends.
#[cfg(feature = "schema")]
impl<T: schemars::JsonSchema> schemars::JsonSchema for Extensible<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        T::schema_name()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        generator.subschema_for::<T>()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::nodes::NodeStatus;

    #[test]
    fn known_and_unknown_values_are_passed_on_unchanged() {
        for (name, known) in [("Retired", Some(NodeStatus::Retired)), ("Left", None), ("Learner", None)] {
            let status: Extensible<NodeStatus> = serde_json::from_value(json!(name)).unwrap();
            assert_eq!(status, Extensible::from_json(&json!(name)));
            assert_eq!((status.known(), status.to_string(), json!(status)), (known, name.to_owned(), json!(name)));
        }
    }
}
