//! Tests that hidden cells need a decision, and that exclusions hold without the previous schema.

use serde_json::json;
use tabular::{
    FileError, HiddenChoice, Source, convert, guess,
    typed::{ImportError, NormalisationKind as Code, Options},
};

use super::{
    formats::{described, edited_workbook, read, workbook},
    typed::{after, choices, content, import, plan, refusal, upload},
};

const ROWS: &[&[&str]] =
    &[&["patient", "ssn", "age"], &["p1", "ZZ-1", "30"], &["p2", "ZZ-2", "40"], &["p3", "ZZ-3", "50"]];

/// Builds a workbook whose table is on the second sheet, with these attributes on the row of `p2` and on a column.
fn people(row: &str, column: &str) -> Vec<u8> {
    let second = r#"><c t="inlineStr"><is><t>p2"#;
    edited_workbook(&[("Empty", "visible", &[]), ("People", "visible", ROWS)], |xml| {
        let xml = xml.replace(&format!("<row{second}"), &format!("<row {row}{second}"));
        xml.replace("<sheetData><row", &format!("<cols><col {column}/></cols><sheetData><row"))
    })
}

fn filtered() -> Vec<u8> {
    people(r#"hidden="1""#, r#"min="2" max="2" hidden="true""#)
}

#[test]
fn d209_hidden_values_stop_every_reader() {
    for (file, expected) in [
        (filtered(), r#"1 hidden or filtered row and 1 hidden column ("B")"#),
        (people(r#"r="3" ht="0""#, ""), "1 hidden or filtered row"),
        (people("", r#"min="2" max="99999" width="0.0""#), r#"2 hidden columns ("B", "C")"#),
    ] {
        assert_eq!(Source::from(file.as_slice()).undecided_cells().unwrap().to_string(), expected);
        assert!(matches!(refusal(&file, &Options::default()), ImportError::HiddenCells(_)));
        assert!(matches!(guess(file.as_slice(), u64::MAX, None), Err(FileError::HiddenCells(_))));
        let table = described("patient", "id", &json!({}));
        assert!(matches!(convert(&table, file.as_slice(), Vec::new()), Err(FileError::HiddenCells(_))));
    }
    let unused = people(r#"hidden="0" ht="15""#, r#"min="4" max="16384" hidden="1""#);
    assert_eq!(import(unused, &Options::default()), import(people("", ""), &Options::default()));
}

#[test]
fn d209_hidden_sheet_is_read_only_by_name() {
    let file = workbook(&[("Cover", "visible", &[]), ("Old", "veryHidden", ROWS)]);
    assert!(matches!(refusal(&file, &Options::default()), ImportError::File(FileError::HiddenSheets(_))));
    assert!(import(&file, &Options { sheet: Some("Old".into()), ..Options::default() }).contains("p3"));
}

#[test]
fn d209_decision_holds_for_refreshes_even_if_the_column_is_shown_again() {
    let decided = |choice| plan(&upload(filtered()), &Options { hidden: Some(choice), ..Options::default() }).unwrap();
    let omitted = decided(HiddenChoice::Omit);
    assert_eq!(content(&omitted), "patient text, age integer / p1|30 / p3|50");
    let codes: Vec<Code> = omitted.report().normalisations.iter().map(|note| note.code).collect();
    assert_eq!(codes, [Code::HiddenCells, Code::RemovedColumns]);
    let elsewhere = Options { excluded: omitted.schema().exclusions(), ..Options::default() };
    for options in [after(&omitted, ""), elsewhere] {
        assert_eq!(import(filtered(), &options), content(&omitted));
        assert_eq!(import(people("", ""), &options), "patient text, age integer / p1|30 / p2|40 / p3|50");
    }
    let included = decided(HiddenChoice::Include);
    assert_eq!(import(filtered(), &after(&included, "")), import(people("", ""), &Options::default()));
}

#[test]
fn d209_omitted_cells_reach_neither_a_description_nor_its_rows() {
    let file = filtered();
    let source = |choice| Source::from(file.as_slice()).with_hidden(Some(choice));
    let found = guess(source(HiddenChoice::Omit), u64::MAX, None).unwrap();
    assert!(found.rows == 2 && found.columns.iter().all(|column| column.header != "ssn"));
    let table = described("patient", "id", &json!({ "age": { "type": "integer", "least": 0, "most": 99 } }));
    assert_eq!(read(&table, source(HiddenChoice::Omit)).0, "p1\t30\np3\t50\n");
    assert_eq!(read(&table, source(HiddenChoice::Include)).0.lines().count(), 3);
    let table = described("patient", "id", &json!({ "ssn": { "type": "text", "choices": ["ZZ-1", "ZZ-3"] } }));
    assert!(matches!(convert(&table, source(HiddenChoice::Omit), Vec::new()), Err(FileError::MissingColumn { .. })));
}

#[test]
fn d208_exclusions_apply_without_a_schema_and_need_their_filter_column() {
    let file = "n,SSN,consent\n1,ZZ-1,yes\n2,ZZ-2,no\n";
    let first = plan(&upload(file), &choices("ssn=removed consent=drop-empty+missing:no")).unwrap();
    let stored = serde_json::to_string(&first.schema().exclusions()).unwrap();
    let later = |chosen| Options { excluded: serde_json::from_str(&stored).unwrap(), ..choices(chosen) };
    assert_eq!(import(file, &later("")), content(&first));
    assert!(!content(&first).contains("ZZ-") && first.report().rows == 1);
    assert!(import(file, &later("ssn=text")).contains("ZZ-1"));

    let renamed = "n,agreed\n1,yes\n2,no\n";
    assert!(matches!(refusal(renamed, &later("")), ImportError::MissingColumn(name) if name == "consent"));
    assert!(matches!(refusal("n\n1\n", &later("consent=removed+drop-empty")), ImportError::MissingColumn(_)));
    let given_up = plan(&upload(renamed), &later("consent=removed+gone ssn=gone")).unwrap();
    let kept = given_up.schema().exclusions();
    assert!(kept.removes("SSN") && kept.removes("consent"));
    assert_eq!(import(renamed, &after(&given_up, "")), content(&given_up));
}

#[test]
fn d208_removed_column_does_not_return_under_another_name() {
    let first = plan(&upload("n,ssn\n1,ZZ-1\n"), &choices("ssn=removed")).unwrap();
    assert_eq!(import("n\n1\n", &after(&first, "")), "n integer / 1");
    let renamed = "n,Social\n1,ZZ-1\n";
    let elsewhere = Options { excluded: first.schema().exclusions(), ..Options::default() };
    for (options, expected) in [(after(&first, ""), &["Social"][..]), (elsewhere, &["n", "Social"])] {
        let refused = refusal(renamed, &options);
        assert!(matches!(refused, ImportError::RenamedColumn { missing, new } if missing == "ssn" && new == expected));
    }
    let answered = Options { excluded: first.schema().exclusions(), ..choices("social=removed ssn=gone") };
    assert_eq!(import(renamed, &answered), "n integer / 1");
    assert!(matches!(refusal("n,\n1,ZZ-1\n", &after(&first, "")), ImportError::RenamedColumn { .. }));
    assert_eq!(import("n,\n1,\n", &after(&first, "")), "n integer / 1");
    let decided = plan(&upload(renamed), &after(&first, "social=removed")).unwrap();
    assert_eq!(content(&decided), "n integer / 1");
    assert_eq!(import(renamed, &after(&decided, "")), "n integer / 1");
    assert!(import(renamed, &after(&first, "ssn=gone")).contains("ZZ-1"));
    for repeated in ["ssn=removed", "n=removed", "social=missing:NA"] {
        assert!(matches!(refusal(renamed, &after(&first, repeated)), ImportError::RenamedColumn { .. }), "{repeated}");
    }

    let unnamed = plan(&upload("n,,x\n1,ZZ-1,a\n"), &choices("column_2=removed")).unwrap();
    assert_eq!(import("n,,x\n1,ZZ-1,a\n", &after(&unnamed, "")), content(&unnamed));
    assert!(matches!(refusal("n,,,x\n1,,ZZ-1,a\n", &after(&unnamed, "")), ImportError::RenamedColumn { .. }));
}

#[test]
fn d208_removed_column_does_not_return_under_a_generated_name() {
    for (before, removed, later) in [
        ("n,notes\n1,ZZ-1\n", "notes", "n,notes,notes\n1,a,ZZ-1\n"),
        ("n,notes,notes\n1,a,ZZ-1\n", "notes_2", "n,notes,notes,notes\n1,a,b,ZZ-1\n"),
        ("n,notes,notes\n1,a,ZZ-1\n", "notes_2", "n,notes\n1,ZZ-1\n"),
        ("n,,x\n1,ZZ-1,a\n", "column_2", "n,,social,x\n1,,ZZ-1,a\n"),
        ("n,x,,,y\n1,2,a,ZZ-1,3\n", "column_4", "n,x,,y\n1,2,ZZ-1,3\n"),
    ] {
        let first = plan(&upload(before), &choices(&format!("{removed}=removed"))).unwrap();
        assert_eq!(import(before, &after(&first, "")), content(&first));
        let refused = refusal(later, &after(&first, ""));
        assert!(matches!(refused, ImportError::RenamedColumn { missing, .. } if missing == removed), "{later}");
    }

    let first = plan(&upload("n,x,,,y\n1,2,ZZ-1,a,3\n"), &choices("column_3=removed")).unwrap();
    let described = Options { described: Some(vec!["n".into()]), ..after(&first, "") };
    assert!(matches!(refusal("n,x,,,,y\n1,2,b,ZZ-1,a,3\n", &described), ImportError::RenamedColumn { .. }));

    let file = "n,phone_1,phone_2\n1,a,ZZ-1\n";
    let first = plan(&upload(file), &choices("phone_2=removed")).unwrap();
    assert_eq!(import(file, &Options { excluded: first.schema().exclusions(), ..choices("") }), content(&first));
}

#[test]
fn d208_column_that_is_called_gone_is_left_out() {
    let first = plan(&upload("n,ssn\n1,ZZ-1\n"), &choices("ssn=gone")).unwrap();
    assert_eq!(content(&first), "n integer / 1");
    assert!(first.schema().exclusions().removes("ssn"));
}

#[test]
fn d208_columns_outside_an_earlier_description_become_exclusions() {
    let file = "N,ssn,ward\n1,ZZ-1,heart\n";
    let described = Options { described: Some(vec!["n".into()]), ..choices("ward=text ssn=keep-null") };
    let planned = plan(&upload(file), &described).unwrap();
    assert_eq!(content(&planned), "N integer, ward text / 1|heart");
    assert!(planned.schema().exclusions().removes("ssn"));

    let later = Options { described: Some(vec!["n".into()]), ..after(&planned, "") };
    let elsewhere = Options { agreed: None, excluded: planned.exclusions(), ..later.clone() };
    let narrow = plan(&upload("N\n1\n"), &Options::default()).unwrap();
    let stale = Options { agreed: Some(narrow.schema().clone()), ..elsewhere.clone() };
    for options in [later, elsewhere, stale] {
        let refreshed = plan(&upload("N,ward,phone\n1,heart,ZZ-2\n"), &options).unwrap();
        assert_eq!(content(&refreshed), content(&planned));
        assert_eq!(refreshed.exclusions().added, ["ward".to_owned()].into());
    }
}

#[test]
fn d208_description_selects_the_same_column_among_similar_headers() {
    let described = Options { described: Some(vec!["n".into(), "ID".into()]), ..Options::default() };
    assert_eq!(import("n,id,ID\n1,ZZ-1,a\n", &described), "n integer, ID_2 text / 1|a");
    assert_eq!(import("n,ID,ID\n1,ZZ-1,a\n", &described), "n integer / 1");
}

#[test]
fn d209_hidden_values_are_found_on_any_sheet() {
    let has_hidden = |file: Vec<u8>| Source::from(file.as_slice()).has_hidden_values().unwrap();
    assert!(has_hidden(filtered()));
    assert!(has_hidden(workbook(&[("People", "visible", ROWS), ("Old", "hidden", ROWS)])));
    assert!(!has_hidden(workbook(&[("People", "visible", ROWS), ("Old", "hidden", &[])])));
}
