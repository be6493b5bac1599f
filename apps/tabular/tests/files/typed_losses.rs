//! Tests that converting a Parquet column to another type changes no value silently.

use tabular::typed::{ImportError, NormalisationKind as Code, Options, Schema};

use super::typed::{choices, content, counts, import, plan, refusal, upload, written};

/// Returns a Parquet file with one value in the column `v`.
fn stored(value: &str, kind: &str) -> Vec<u8> {
    let file = upload(format!("v,w\n{value},1\n"));
    written(&plan(&file, &choices(&format!("v={kind}"))).unwrap(), 0)
}

#[test]
fn long_numbers_keep_every_digit_between_integers_and_floats() {
    for (value, kind) in [("1152921504606846976", "double"), ("123456792", "float")] {
        let expected = format!("v integer, w integer / {value}|1");
        assert_eq!(import(stored(value, kind), &choices("v=integer")), expected);
    }
    let doubles = Options {
        agreed: Some(Schema::from_columns([("v".to_owned(), "double".parse().unwrap())])),
        ..Options::default()
    };
    let why = refusal(stored("1152921504606847000", "integer"), &doubles);
    assert!(matches!(why, ImportError::Misfits(_)), "{why}");
}

#[test]
fn trimming_parsed_text_is_counted() {
    let plan = plan(&upload(stored("7 ", "verbatim")), &choices("v=integer")).unwrap();
    assert_eq!(content(&plan), "v integer, w integer / 7|1");
    assert_eq!(counts(&plan), [(Code::Converted, 1), (Code::Padding, 1)]);
    assert!(plan.is_header_certain());
}
