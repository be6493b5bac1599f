//! Substitutes placeholders such as `$name` in a single pass. `$$` stands for a dollar sign.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::finding::quote;

/// Placeholder values, keyed by placeholder name.
pub(crate) type Values = BTreeMap<&'static str, String>;

/// Substitutes `values` for the placeholders in `text`.
pub(crate) fn fill(text: &str, values: &Values) -> Result<String, String> {
    let mut filled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        filled += before;
        if let Some(after) = after.strip_prefix('$') {
            filled.push('$');
            rest = after;
            continue;
        }
        let (name, after) = placeholder(after)
            .ok_or_else(|| format!("{} contains a dollar sign that is not followed by a name", quote(text)))?;
        filled += values.get(name).ok_or_else(|| format!("unknown placeholder ${name}"))?;
        rest = after;
    }
    Ok(filled + rest)
}

/// Splits a leading placeholder name, optionally in braces, from the rest of `text`.
fn placeholder(text: &str) -> Option<(&str, &str)> {
    let (braced, text) = text.strip_prefix('{').map_or((false, text), |text| (true, text));
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let (name, rest) = text.split_at(text.find(|c: char| !is_part(c)).unwrap_or(text.len()));
    let rest = if braced { rest.strip_prefix('}')? } else { rest };
    (!name.is_empty() && !name.starts_with(|c: char| c.is_ascii_digit())).then_some((name, rest))
}

/// Substitutes the placeholders in every string value of a JSON document. Object keys are left unchanged.
pub(crate) fn fill_all(document: &Value, values: &Values) -> Result<Value, String> {
    Ok(match document {
        Value::String(text) => fill(text, values)?.into(),
        Value::Array(items) => items.iter().map(|item| fill_all(item, values)).collect::<Result<Vec<_>, _>>()?.into(),
        Value::Object(members) => {
            let filled = |(name, value): (&String, &Value)| Ok((name.clone(), fill_all(value, values)?));
            Value::Object(members.iter().map(filled).collect::<Result<_, String>>()?)
        }
        other => other.clone(),
    })
}

/// Renders one of this crate's built-in templates. Substitutes its placeholders, then inserts each of `parts` at its
/// path under the container group's `properties`.
pub(crate) fn render_template<const N: usize>(
    text: &str,
    values: &Values,
    parts: [(&str, Value); N],
) -> Result<Value, String> {
    let template: Value = serde_json::from_str(text).map_err(|why| why.to_string())?;
    let mut template = fill_all(&template, values)?;
    for (path, part) in parts {
        let place = template.pointer_mut(&format!("/resources/0/properties/{path}"));
        *place.ok_or_else(|| format!("the template is missing {path}"))? = part;
    }
    Ok(template)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn placeholders_are_replaced_once() {
        let values = Values::from([("name", "$other".to_owned()), ("other", "x".to_owned())]);
        assert_eq!(fill("$name-a/${other}b$$name", &values).unwrap(), "$other-a/xb$name");
        assert_eq!(fill_all(&json!([1, {"$name": "$other"}]), &values).unwrap(), json!([1, {"$name": "x"}]));
        for (bad, says) in [("$unknown", "$unknown"), ("$", "dollar"), ("${name", "dollar"), ("$1", "dollar")] {
            assert!(fill(bad, &values).unwrap_err().contains(says), "{bad}");
        }
    }
}
