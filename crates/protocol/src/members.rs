//! Interprets the free-form data that a consortium attaches to its members.

use serde_json::Value;

use crate::JsonFields as _;

/// Returns whether a value is truthy in JavaScript.
pub fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(_) | Value::Object(_) => true,
    }
}

/// Returns the name in a member's or user's data: the `identifier` field, or otherwise `name`.
pub fn given_name(data: &Value) -> Option<&str> {
    ["identifier", "name"].into_iter().find_map(|key| data.text(key))
}

/// Returns whether a member with this data has a vote, meaning that it has no operator role. The built-in constitution
/// applies the same rule (`constitution/roles.js`).
pub fn is_counted(data: &Value) -> bool {
    let is = |flag: &str| data.get(flag).is_some_and(is_truthy);
    let has_role = |role: &str| data.get("cgsRoles").and_then(|roles| roles.text(role)) == Some("true");
    !(is("isOperator") || is("isRecoveryOperator") || has_role("cgsOperator") || has_role("contractOperator"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn operators_are_not_voting_members() {
        for (data, expected) in [
            (Value::Null, true),
            (json!({"identifier": "ada", "isOperator": false}), true),
            (json!({"isOperator": true}), false),
            (json!({"isRecoveryOperator": "yes"}), false),
            (json!({"cgsRoles": {"cgsOperator": "true"}}), false),
            (json!({"cgsRoles": {"contractOperator": "true"}}), false),
            (json!({"cgsRoles": {"contractOperator": "false"}}), true),
        ] {
            assert_eq!(is_counted(&data), expected, "{data}");
        }
    }

    #[test]
    fn given_name_must_be_string() {
        assert_eq!(given_name(&json!({"name": "Ada", "identifier": "ada"})), Some("ada"));
        assert_eq!(given_name(&json!({"name": "Ada", "identifier": 1})), Some("Ada"));
        assert_eq!(given_name(&Value::Null), None);
    }
}
