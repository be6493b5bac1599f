use serde_json::json;

use super::*;

fn analysis(change: &Value) -> Value {
    let mut analysis = json!({"language": "sql", "text": "select count(*) from vitals where day >= $since"});
    analysis.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
    json!({ "analysis": analysis })
}

#[test]
fn validation_errors_identify_invalid_field() {
    let parameter = |parameter: Value| json!({"parameters": {"since": parameter}});
    for (change, says) in [
        (json!({"language": "Structured Query Language"}), "language must be"),
        (json!({"text": " "}), "text must not be empty"),
        (json!({"txt": "select 2"}), "unknown field `txt`"),
        (json!({"smallestGroup": 0}), "smallestGroup"),
        (json!({"amounts": {"privacy": 0}}), "the amount for \"privacy\""),
        (json!({"amounts": {"privacy": 1.5}}), "an amount must be an integer"),
        (json!({"parameters": {"a b": {}}}), "is not a valid name"),
        (parameter(json!({"type": "day"})), "parameters.since: unknown variant `day`"),
        (parameter(json!({"type": "date"})), "missing field `least`"),
        (parameter(json!({"type": "date", "least": "2025-02-30", "most": "2025-12-31"})), "must be dates"),
        (parameter(json!({"type": "date", "least": "2025-12-31", "most": "2025-01-01"})), "must not be after most"),
        (parameter(json!({"type": "integer", "least": 2, "most": 1})), "must not exceed most"),
        (parameter(json!({"type": "text", "choices": []})), "choices must contain 1"),
        (parameter(json!({"type": "text", "choices": ["a"], "most": 1})), "unknown field `most`"),
    ] {
        let why = QueryDefinition::from_document_data(&analysis(&change)).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidAnalysis"));
        assert!(why.message.contains(says), "{why}");
    }
}

#[test]
fn other_documents_are_not_parsed_as_analyses() {
    for data in [json!("text"), json!({"analysis": "of last year"}), json!({"analysis": {}, "title": "report"})] {
        assert_eq!(QueryDefinition::from_document_data(&data).unwrap(), None, "{data}");
    }
}

#[test]
fn parameters_are_checked_against_approved_ranges() {
    let parameters = json!({
        "since": {"type": "date", "least": "2025-01-01", "most": "2025-12-31"},
        "top": {"type": "integer", "least": -1, "most": 50},
        "ward": {"type": "text", "choices": ["a", "b"]},
    });
    let analysis =
        QueryDefinition::from_document_data(&analysis(&json!({ "parameters": parameters }))).unwrap().unwrap();
    let good = json!({"ward": "b", "since": "2025-12-31", "top": -1});
    let checked = analysis.check_parameters(good.as_object().unwrap()).unwrap();
    assert_eq!(checked.keys().collect::<Vec<_>>(), ["since", "top", "ward"]);
    for (name, value, range) in [
        ("since", json!("2026-01-01"), "a date from 2025-01-01 to 2025-12-31"),
        ("since", json!("2025-6-1"), "a date"),
        ("since", json!("2025-06-01; drop table vitals"), "a date"),
        ("since", json!(20250601), "a date"),
        ("top", json!(51), "a whole number from -1 to 50"),
        ("top", json!(true), "a whole number"),
        ("ward", json!("c"), r#"one of "a", "b""#),
        ("ward", json!(["a"]), "one of"),
    ] {
        let mut given = good.as_object().unwrap().clone();
        given.insert(name.into(), value);
        let why = analysis.check_parameters(&given).unwrap_err();
        assert!(why.message.starts_with(&format!("Parameter '{name}' must be {range}")), "{why}");
    }
}
