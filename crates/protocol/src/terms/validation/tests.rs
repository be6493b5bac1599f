use serde_json::json;

use super::*;
use crate::PrincipalKind;

fn refusal(terms: Value) -> String {
    let why = Terms::parse(&terms).unwrap_err();
    why.0
}

#[test]
fn all_terms_are_parsed() {
    let terms = Terms::parse(&json!({
        "parties": ["a", "b"],
        "sealed": true,
        "validUntil": "2027-06-30T00:00:00Z",
        "limits": [
            {"kind": "secret", "item": "a_key", "most": 20},
            {"kind": "token", "most": 1, "perSeconds": 3600},
        ],
        "budgets": [{"name": "privacy of vitals-2025", "most": 8000, "warnAt": 80, "owners": ["a"], "onlyApproved": true}],
        "results": {"reviewers": ["a"], "needs": 1, "recipients": [{"id": "u", "idType": "user"}]},
        "replaces": "trial",
    }))
    .unwrap();
    assert_eq!((terms.has_party("a"), terms.has_party("c"), terms.sealed), (Some(true), Some(false), true));
    assert_eq!(terms.valid_until.unwrap().0, 1_814_313_600);
    assert_eq!(terms.valid_until.unwrap().to_string(), "2027-06-30T00:00:00Z");
    assert_eq!(terms.limits[0].identity(), (&LimitedKind::Secret, Some("a_key"), None));
    assert_eq!((terms.limits[1].most, terms.limits[1].per_seconds), (1, Some(3600)));
    assert_eq!(terms.results.unwrap().recipients[0].kind, PrincipalKind::User);
    assert_eq!(terms.replaces.as_deref(), Some("trial"));
    assert_eq!(Terms::parse(&json!({"parties": null, "limits": []})).unwrap(), Terms::default());
}

#[test]
fn validation_errors_identify_term() {
    for (terms, says) in [
        (json!([]), "terms must be an object"),
        (json!({"validUntl": "2027-06-30T00:00:00Z"}), "terms.validUntl: unknown term"),
        (json!({"validUntil": "2027-06-30"}), "terms.validUntil: \"2027-06-30\" is not a valid UTC time"),
        (json!({"validUntil": "2027-06-30T00:00:00+02:00"}), "terms.validUntil"),
        (json!({"validUntil": "2027-02-30T00:00:00Z"}), "terms.validUntil"),
        (json!({"validUntil": 5}), "terms.validUntil: invalid type"),
        (json!({"parties": []}), "terms.parties must have 1 to 64"),
        (json!({"parties": ["a", "a"]}), "terms.parties contains a duplicate entry"),
        (json!({"sealed": true}), "terms.parties is missing"),
        (json!({"limits": [{"kind": "secret", "most": 0}]}), "terms.limits[0] must set most to a number"),
        (json!({"limits": [{"kind": "secret", "most": 1.5}]}), "terms.limits[0]: invalid type"),
        (json!({"limits": [{"kind": "secrets", "most": 1}]}), "terms.limits[0]: unknown variant `secrets`"),
        (json!({"limits": [{"kind": "secret", "most": 1, "per": 5}]}), "terms.limits[0]: unknown field `per`"),
        (json!({"limits": [{"kind": "token", "item": "a", "most": 1}]}), "terms.limits[0] can only set item"),
        (json!({"limits": [{"kind": "token", "most": 1, "perSeconds": 5}]}), "requires terms.validUntil"),
        (json!({"budgets": [{"name": "privacy", "most": 0.5}]}), "terms.budgets[0]: invalid type"),
        (json!({"budgets": [{"name": "a\u{200b}", "most": 5}]}), "terms.budgets[0].name must be 1 to"),
        (
            json!({"budgets": [{"name": "donne\u{301}es", "most": 5}]}),
            "terms.budgets[0].name must be in Unicode Normalization Form C",
        ),
        (json!({"budgets": [{"name": "a", "most": 5, "warnAt": 101}]}), "terms.budgets[0].warnAt"),
        (json!({"budgets": [{"name": "a", "most": 5, "owners": ["a"]}]}), "a is not in terms.parties"),
        (
            json!({"budgets": [{"name": "a", "most": 5}, {"name": "a", "most": 6}]}),
            "terms.budgets[1] has the same name",
        ),
        (
            json!({"limits": [{"kind": "token", "most": 1}, {"kind": "token", "most": 2}]}),
            "terms.limits[1] repeats another limit",
        ),
    ] {
        let message = refusal(terms);
        assert!(message.contains(says), "{message}");
    }
}

#[test]
fn d44_unreviewable_result_terms_parse_but_are_not_accepted() {
    let recipients = json!([{"id": "a", "idType": "member"}, {"id": "b", "idType": "member"}]);
    let of = |more: Value| {
        let mut results = json!({"reviewers": ["a", "b"], "needs": 2, "recipients": recipients});
        results.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        Terms::parse(&json!({"parties": ["a", "b"], "results": results}))
    };
    let why = of(json!({})).unwrap().check_reviewable().unwrap_err();
    assert!(why.0.contains("firstReviewers") && why.0.contains("who is not a recipient"), "{why}");
    for more in [
        json!({"firstReviewers": ["b"]}),
        json!({"needs": 1}),
        json!({"recipients": [{"id": "a", "idType": "member"}, {"id": "b", "idType": "user"}]}),
    ] {
        assert!(of(more.clone()).unwrap().check_reviewable().is_ok(), "{more}");
    }
    for first in [json!([]), json!(["c"]), json!(["a", "a"])] {
        assert!(of(json!({"firstReviewers": first})).unwrap_err().0.contains("firstReviewers"), "{first}");
    }
}

#[test]
fn result_terms_require_party_reviewers_and_one_approval() {
    let results = |reviewers: Value, needs: i64| {
        let recipients = json!([{"id": "a", "idType": "member"}]);
        let results = json!({"reviewers": reviewers, "needs": needs, "recipients": recipients});
        json!({"parties": ["a", "b"], "results": results})
    };
    assert!(Terms::parse(&results(json!(["a", "b"]), 2)).is_ok());
    for (terms, says) in [
        (results(json!(["a", "c"]), 1), "c is not in terms.parties"),
        (results(json!(["a"]), 0), "needs must be between 1 and the number of reviewers, which is 1"),
        (results(json!(["a"]), 2), "needs must be between 1 and the number of reviewers, which is 1"),
        (results(json!(["a"]), -1), "terms.results: invalid value"),
    ] {
        assert!(refusal(terms.clone()).contains(says), "{terms}");
    }
}
