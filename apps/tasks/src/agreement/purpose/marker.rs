//! Stores a purpose in a contract's data, in a form that leaves the text readable for older clients and for workloads.
//!
//! | Text | Stored form |
//! |---|---|
//! | A JSON object, or a string that contains one | The object has the extra field `cgs-purpose` |
//! | Any other string | The string ends with a line such as `# cgs-purpose: jobs`, which YAML reads as a comment |
//! | Any other JSON value | An object with the fields `cgs-purpose` and `cgs-text` |

use protocol::JsonFields as _;
use serde_json::{Map, Value, json};

use super::Purpose;

const PURPOSE_FIELD: &str = "cgs-purpose";
const TEXT_FIELD: &str = "cgs-text";
const LINE_START: &str = "\n# cgs-purpose: ";

/// Returns the data that stores `text` with its purpose. Without a purpose, the data is the text.
pub fn join(text: &Value, purpose: Option<Purpose>) -> Value {
    let Some(purpose) = purpose else { return text.clone() };
    match text {
        Value::String(text) if is_json_object(text) => text.replacen('{', &object_start(purpose), 1).into(),
        Value::String(text) => format!("{text}{LINE_START}{purpose}\n").into(),
        Value::Object(fields) if wrapped_text(fields).is_none() => {
            let mut fields = fields.clone();
            fields.insert(PURPOSE_FIELD.into(), purpose.name().into());
            fields.into()
        }
        other => json!({ PURPOSE_FIELD: purpose, TEXT_FIELD: other }),
    }
}

/// Separates a contract's data into its text and its purpose. A purpose that this version does not know stays in the
/// text, where voters see it.
pub fn split(data: &Value) -> (Value, Option<Purpose>) {
    let found = match data {
        Value::String(text) => split_json_string(text).or_else(|| split_lines(text)),
        Value::Object(fields) => split_object(fields),
        _ => None,
    };
    // The service stores no empty text, so data that consists of a marker alone is a text.
    match found.filter(|(text, _)| handler::is_truthy(text)) {
        Some((text, purpose)) => (text, Some(purpose)),
        None => (data.clone(), None),
    }
}

fn split_object(fields: &Map<String, Value>) -> Option<(Value, Purpose)> {
    let purpose = Purpose::from_name(fields.text(PURPOSE_FIELD)?)?;
    let mut fields = fields.clone();
    fields.shift_remove(PURPOSE_FIELD);
    let wrapped = wrapped_text(&fields).cloned();
    Some((wrapped.unwrap_or_else(|| fields.into()), purpose))
}

fn wrapped_text(fields: &Map<String, Value>) -> Option<&Value> {
    fields.get(TEXT_FIELD).filter(|_| fields.len() == 1)
}

fn split_json_string(text: &str) -> Option<(Value, Purpose)> {
    let is_stated = |purpose: &Purpose| text.trim_start().starts_with(&object_start(*purpose));
    let purpose = Purpose::ALL.into_iter().find(is_stated)?;
    let text = text.replacen(&object_start(purpose), "{", 1);
    is_json_object(&text).then(|| (text.into(), purpose))
}

/// An older client shows the marker as part of the text, so its user can add clauses below it or change its line ending.
fn split_lines(text: &str) -> Option<(Value, Purpose)> {
    let (before, rest) = text.rsplit_once(LINE_START)?;
    let (name, after) = rest.split_once('\n').unwrap_or((rest, ""));
    let purpose = Purpose::from_name(name.trim_end())?;
    let separator = if after.is_empty() { "" } else { "\n" };
    Some((format!("{before}{separator}{after}").into(), purpose))
}

fn object_start(purpose: Purpose) -> String {
    format!("{{\"{PURPOSE_FIELD}\": \"{purpose}\",")
}

/// Returns whether a string contains a JSON object to which a field and a comma can be added.
fn is_json_object(text: &str) -> bool {
    serde_json::from_str::<Map<String, Value>>(text).is_ok_and(|fields| !fields.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_text_is_restored_exactly() {
        for text in [
            json!("# Study\n\nOnly totals leave.\n"),
            json!("no final newline"),
            json!("Windows\r\n\r\n"),
            json!("{Company A} agrees"),
            json!("quotes\n# cgs-purpose: queries\n"),
            json!(" {\n  \"a\": {\"b\": 1}\n}\n"),
            json!("{}"),
            json!({"for": "queries", "purpose": "jobs"}),
            json!({"cgs-text": 1}),
            json!({}),
            json!(["clause"]),
            json!(7),
        ] {
            assert_eq!(join(&text, None), text);
            for purpose in Purpose::ALL.map(Some) {
                assert_eq!(split(&join(&text, purpose)), (text.clone(), purpose));
            }
        }
    }

    #[test]
    fn ordinary_texts_state_no_purpose() {
        for data in [
            json!({"for": "jobs", "purpose": "queries"}),
            json!({"annex": {"cgs-purpose": "jobs"}}),
            json!({"cgs-purpose": "training"}),
            json!("for: jobs\npurpose: jobs\n"),
            json!("Write # cgs-purpose: jobs\n"),
            json!("Text\n# cgs-purpose: jobs and more\n"),
            json!("\n# cgs-purpose: jobs\n"),
        ] {
            assert_eq!(split(&data), (data.clone(), None));
        }
    }

    #[test]
    fn purpose_survives_edits_by_older_clients() {
        for (data, text) in
            [("One\n\n# cgs-purpose: jobs", "One\n"), ("One\n# cgs-purpose: jobs \r\nTwo\n", "One\nTwo\n")]
        {
            assert_eq!(split(&data.into()), (text.into(), Some(Purpose::Jobs)));
        }
    }

    #[test]
    fn programs_can_still_parse_the_stored_text() {
        let stored = |text: Value| join(&text, Some(Purpose::Jobs));
        let parsed: Value = serde_json::from_str(stored("{\"a\": 1}".into()).as_str().unwrap()).unwrap();
        assert_eq!(parsed, json!({"a": 1, "cgs-purpose": "jobs"}));
        // The mistake is found only in a text that is recognised as a clean room specification.
        let specification = json!({"datasources": [], "datasinks": [], "applications": 7});
        let yaml = json!("datasources: []\ndatasinks: []\napplications: 7");
        for text in [specification.to_string().into(), specification, yaml] {
            let mistake = deployment::mistake(&text);
            assert!(mistake.is_some());
            assert_eq!(deployment::mistake(&stored(text)), mistake);
        }
    }
}
