use std::collections::BTreeSet;

use super::*;

/// Sets every term and every optional field, in the order in which clients write them.
fn complete_terms() -> Value {
    json!({
        "parties": ["ada", "birch"],
        "validUntil": "2027-06-30T00:00:00Z",
        "limits": [{"kind": "secret", "item": "ada_key", "most": 20, "perSeconds": 60}],
        "budgets": [
            {"name": "delta", "most": 1, "exactMost": "0.000010", "warnAt": 80, "owners": ["ada"],
             "onlyApproved": true},
            {"name": "privacy", "most": 1000, "unit": "rho"},
        ],
        "replaces": "old",
        "sealed": true,
        "results": {
            "reviewers": ["ada"], "needs": 1, "recipients": [{"id": "u", "idType": "user"}], "firstReviewers": ["ada"],
        },
        "privateOutputs": true,
        "spark": true,
    })
}

/// Reads a constant array of strings from `constitution/terms.js`.
fn constitution_list(constant: &str) -> Vec<String> {
    let source = include_str!("../../../../constitution/terms.js");
    let (_, rest) = source.split_once(&format!("const {constant} = [")).unwrap();
    let (entries, _) = rest.split_once("];").unwrap();
    serde_json::from_str(&format!("[{}]", entries.trim_end().trim_end_matches(','))).unwrap()
}

#[test]
fn constitution_and_type_list_the_same_terms() {
    assert_eq!(constitution_list("TERMS"), ALL);
    let terms = Terms::parse(&complete_terms()).unwrap();
    let written: BTreeSet<String> = terms.to_json().keys().cloned().collect();
    assert_eq!(written, ALL.map(str::to_owned).into());
    let features: BTreeSet<String> = terms.required_features().map(str::to_owned).collect();
    assert_eq!(features, constitution_list("LATER_PARTS").into_iter().collect());
}

#[cfg(feature = "schema")]
#[test]
fn every_field_of_the_type_has_a_term_name() {
    let schema = schemars::schema_for!(Terms);
    let fields = schema.get("properties").unwrap().as_object().unwrap().keys();
    assert_eq!(fields.map(String::as_str).collect::<BTreeSet<_>>(), ALL.into());
}

#[test]
fn strict_and_lossy_readers_round_trip_valid_terms() {
    let json = complete_terms();
    let terms = Terms::parse(&json).unwrap();
    assert_eq!(Terms::from_json_lossy(&json), terms);
    assert_eq!(Value::from(terms.to_json()).to_string(), json.to_string());
    let document = TermsDocument::read(&json).unwrap();
    assert_eq!(document.unknown().count(), 0);
    assert_eq!(document.known, terms);
}

#[test]
fn private_outputs_term_is_a_boolean_that_needs_result_terms() {
    for value in [json!(true), json!("yes")] {
        let error = Terms::parse(&json!({"parties": ["ada"], "privateOutputs": value})).unwrap_err();
        assert!(error.0.contains("terms.privateOutputs"), "{error}");
    }
    assert_eq!(Terms::parse(&json!({"privateOutputs": false})), Ok(Terms::default()));
}

#[test]
fn spark_term_is_a_boolean_that_needs_result_terms() {
    for value in [json!(true), json!("yes")] {
        let error = Terms::parse(&json!({"parties": ["ada"], "spark": value})).unwrap_err();
        assert!(error.0.contains("terms.spark"), "{error}");
    }
    assert_eq!(Terms::parse(&json!({"spark": false})), Ok(Terms::default()));
}

#[test]
fn strict_parser_never_accepts_an_unknown_limit_kind() {
    for kind in [json!("moon"), json!("unknown"), json!({"unknown": "moon"})] {
        let error = Terms::parse(&json!({"limits": [{"kind": kind, "most": 1}]})).unwrap_err();
        assert!(error.0.ends_with("`secret`, `token`, `certificate`, `signature`."), "{error}");
    }
}

#[test]
fn document_keeps_terms_from_a_newer_service() {
    let json = json!({
        "results": {"reviewers": ["ada"], "needs": 1, "recipients": [], "quorum": 2},
        "moon": {"full": true},
        "validUntil": "2027-06-30T00:00:00+02:00",
        "limits": [{"kind": "moon", "most": 5, "burst": 2}],
        "budgets": [{"name": "privacy", "most": 8000, "unit": "epsilon"}],
    });
    let document = TermsDocument::read(&json).unwrap();
    let unknown: Vec<&str> = document.unknown().map(|(name, _)| name).collect();
    assert_eq!(unknown, ["results", "moon"]);
    assert_eq!(document.expiry_text(), json["validUntil"].as_str());
    assert_eq!(document.known.limits[0].kind.name(), "moon");
    assert_eq!(document.known.budgets[0].name, "privacy");
    assert_eq!(Terms::from_json_lossy(&json).results.unwrap().reviewers, ["ada"]);
}

#[test]
fn document_with_a_malformed_basic_term_is_unreadable() {
    for json in [
        json!([]),
        json!({"parties": ["ada", 7]}),
        json!({"validUntil": 5}),
        json!({"limits": [{"kind": "token"}]}),
        json!({"budgets": {}}),
        json!({"replaces": true}),
    ] {
        assert!(TermsDocument::read(&json).is_none(), "{json}");
    }
}
