//! Tests that the import report accounts for every row and value.

use serde_json::json;
use tabular::{Reason, TableWarning, convert_leaving_out};

use super::table_from_json;

#[test]
fn report_counts_rows_people_and_changed_values() {
    let table = table_from_json(json!({
        "data": "ada/visits", "budget": "privacy", "person": { "column": "id", "kind": "id" }, "rows": "several",
        "columns": {
            "cost": { "type": "integer", "least": -1, "most": 10, "decimals": 1, "clamp": true, "missing": ["-99"] },
            "ward": { "type": "text", "choices": ["heart", "other"], "other": "other" },
        },
    }));
    let file = "id,cost,ward\na,-0.04,Heart\na,10.5,lungs\nb,-99.0,NA\nc,soon,\n,1,heart\n";
    let mut text = Vec::new();
    let report = convert_leaving_out(&table, file.as_bytes(), &mut text).unwrap();
    assert_eq!(text, b"id\tcost\tward\na\t0.0\theart\na\t10.0\tother\nb\t\t\nc\t\t\n");
    let expected = [
        "import report: 5 rows read and 1 dropped, which leaves 4 rows for 3 people.",
        "  Column  Missing  Invalid  Out of range  Rounded  Unlisted",
        "  cost          1        1             1        1         0",
        "  ward          2        0             0        0         1",
    ];
    assert!(report.to_string().starts_with(&expected.join("\n")), "{report}");
    let stated: Vec<&str> = report.assumptions().map(|stated| stated.text.as_str()).collect();
    assert_eq!(stated.len(), 3, "{stated:?}");
    assert!(stated[0].starts_with("Column \"cost\": 1 value written as \"-99\" and treated as missing."));
    assert!(stated[2].starts_with("Column \"ward\": 1 value written as NA and treated as missing."));
    assert_eq!(json!(report.columns[1])["assumptions"][0]["code"], "letterCase");
    assert!(report.warnings[0].to_string().contains("The first is on line 5"));
}

#[test]
fn invalid_rows_are_distinguished_from_rows_without_a_person() {
    let file = "email;day;Ort;Betrag (EUR)\nann@ada.example;;;1\n;;;2\nbob;;;3\ncem@ada.example;;;4;5\n";
    let report = convert_leaving_out(&super::payments(), file.as_bytes(), Vec::new()).unwrap();
    let invalid = TableWarning::InvalidRows { rows: 2, line: 4, reason: Reason::NoEmail };
    assert_eq!(report.warnings, [invalid, TableWarning::WithoutPerson { rows: 1 }]);
}
