//! Tests that files saved by users and spreadsheets are either read as the same table, or rejected with the location of
//! the problem.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

#[path = "files/adjustments.rs"]
mod adjustments;
#[path = "files/disclosure.rs"]
mod disclosure;
#[path = "files/exports.rs"]
mod exports;
#[path = "files/formats.rs"]
mod formats;
#[path = "files/hidden.rs"]
mod hidden;
#[path = "files/inference.rs"]
mod inference;
#[path = "files/keys.rs"]
mod keys;
#[path = "files/questions.rs"]
mod questions;
#[path = "files/report.rs"]
mod report;
#[path = "files/times.rs"]
mod times;
#[path = "files/typed.rs"]
mod typed;
#[path = "files/typed_headers.rs"]
mod typed_headers;
#[path = "files/typed_losses.rs"]
mod typed_losses;
#[path = "files/typed_parts.rs"]
mod typed_parts;
#[path = "files/values.rs"]
mod values;

use serde_json::{Value, json};
use tabular::{FileError, LeftOut, Misfits, Reason, Table, TableWarning, convert, convert_leaving_out, guess};

fn table_from_json(document: Value) -> Table {
    Table::from_document(&json!({ "table": document })).unwrap()
}

/// Returns the description of a payments table, with allowed values for each column.
fn payments() -> Table {
    table_from_json(json!({
        "data": "birch/payments", "budget": "privacy of people",
        "person": { "column": "email", "kind": "email" },
        "rows": { "several": "day" },
        "columns": {
            "day": { "type": "date", "least": "2025-01-01", "most": "2025-12-31" },
            "place": { "type": "text", "choices": ["Köln", "Bonn"], "from": "Ort" },
            "amount": { "type": "integer", "least": 0, "most": 5000, "from": "Betrag (EUR)", "written": "1.234,5" },
        },
    }))
}

const TEXT: &str =
    "email\tday\tplace\tamount\nann@ada.example\t2025-01-31\tKöln\t1235\nbob@ada.example\t2025-02-01\t\t7\n";

/// A file as exported by a German spreadsheet program.
const FILE: &str = "email;Name;day;Ort;Betrag (EUR)\n\
                    ann@ada.example;\"Ann; the first\";31.01.2025;Köln;1.234,50\n\
                    bob@ada.example;\"Bob\nBirch\";01.02.2025;;7\n";

fn converted(table: &Table, file: &[u8]) -> Result<String, FileError> {
    let mut text = Vec::new();
    convert(table, file, &mut text)?;
    Ok(String::from_utf8(text).unwrap())
}

fn misfits(table: &Table, file: &str) -> Misfits {
    match converted(table, file.as_bytes()) {
        Err(FileError::Misfits(misfits)) => misfits,
        other => panic!("{other:?}"),
    }
}

#[test]
fn spreadsheet_export_variants_convert_identically() {
    let utf16 = |text: &str, to_bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>();
    let windows = FILE.replace('\n', "\r\n");
    let tabs = FILE.replace("Ann; the", "Ann, the").replace(';', "\t");
    let commas = FILE.replace("1.234,50", "\"1.234,50\"").replace(';', ",");
    for (saved, file) in [
        ("as it is", FILE.as_bytes().to_vec()),
        ("on Windows", windows.clone().into_bytes()),
        ("on an old Mac", FILE.replace('\n', "\r").into_bytes()),
        ("with a mark", format!("\u{feff}{windows}").into_bytes()),
        ("in UTF-16", utf16(&format!("\u{feff}{tabs}"), u16::to_le_bytes)),
        ("in big-endian UTF-16", utf16(&format!("\u{feff}{tabs}"), u16::to_be_bytes)),
        ("with commas", commas.into_bytes()),
        ("with accents as macOS writes them", FILE.replace('ö', "o\u{308}").into_bytes()),
        ("with other capital letters", FILE.replace("email;Name;day;Ort", "EMAIL;NAME;Day;ORT").into_bytes()),
        ("with its separator", format!("sep=;\r\n{windows}").into_bytes()),
        ("with a title", format!("Payments 2025;;;;\n\n{FILE}").into_bytes()),
        ("with blanks before fields", FILE.replace(';', ";  ").into_bytes()),
        ("with empty lines", format!("{FILE};;;;\n\n ; ;;;\n").into_bytes()),
        ("without the last line end", FILE.trim_end().as_bytes().to_vec()),
    ] {
        assert_eq!(converted(&payments(), &file).unwrap(), TEXT, "{saved}");
    }
}

#[test]
fn invalid_values_are_reported_by_line_and_column() {
    let table = payments();
    let first = "email,day,Ort,Betrag (EUR)\n\"ann@ada.example\",2025-01-31,\"Köln\",1\n";
    let file = format!(
        "{first}\nann,2025-13-01,Essen,-1\nann@ada.example,2026-01-01,Bonn\nann@ada.example,2025-01-01,Bonn,1,2\n,2025-01-01,Bonn,1\n"
    );
    let found = misfits(&table, &file);
    let places: Vec<(u64, &str, &Reason)> =
        found.first.iter().map(|misfit| (misfit.line, misfit.column.as_str(), &misfit.reason)).collect();
    let expected = [
        (4, "email", &Reason::NoEmail),
        (4, "day", &Reason::NoDay),
        (4, "Ort", &Reason::NoChoice),
        (4, "Betrag (EUR)", &Reason::NumberOutside),
        (5, "day", &Reason::DayOutside),
        (5, "Betrag (EUR)", &Reason::ShortRow),
        (6, "Betrag (EUR)", &Reason::LongRow),
    ];
    assert_eq!((places.as_slice(), found.total), (&expected[..], 7));
    let shown = found.to_string();
    assert!(
        shown.contains("\n  line 4, column \"day\": the value is not a date such as") && !shown.contains("Essen"),
        "{shown}"
    );

    let many = format!("{first}{}", "ann@ada.example,soon,Bonn,1\n".repeat(25));
    let many = misfits(&table, &many);
    assert_eq!((many.first.len(), many.total), (10, 25));
}

#[test]
fn unrelated_file_is_rejected() {
    let table = payments();
    for (file, says) in [
        (&b"PK\x03\x04 and more"[..], "Excel"),
        (b"PAR1\x15\x00\x15\x00", "export it as CSV"),
        (b"", "the file has no header row"),
        (b"email;day;Ort;Betrag (EUR)\n;31.01.2025;Bonn;1\n", "no row identifies a person"),
        (b"email;day;Ort\n", "no column \"Betrag (EUR)\". Its columns are \"email\", \"day\", \"Ort\""),
        (b"email;day;Ort;Ort;Betrag (EUR)\n", "more than one column named \"Ort\""),
    ] {
        let error = converted(&table, file).unwrap_err().to_string();
        assert!(error.contains(says), "{says}: {error}");
    }
    let person = table.person.clone();
    let wrong = Table { data: "payments".into(), ..table };
    assert!(
        matches!(converted(&wrong, FILE.as_bytes()), Err(FileError::Description(why)) if why.field == "table.data")
    );
    assert_eq!(person.header(), "email");
}

#[test]
fn guessed_description_fits_its_file() {
    let mut file = "Kundennr;E-Mail;Geburtstag;Station;Betrag (EUR);Betrag (EUR);Notiz;;PLZ\n".to_owned();
    for row in 0..120 {
        let (station, day, year) = (["Herz", "Lunge"][row % 2], row % 28 + 1, 1950 + row / 3);
        file += &format!(
            "{:05};p{row}@ada.example;{day:02}.03.{year};{station};{row}.100,25;1;note {row};;0{}\n",
            row % 20,
            1000 + row % 3
        );
    }
    let guess = guess(file.as_bytes(), u64::MAX, Some("E-Mail")).unwrap();
    assert_eq!((guess.person, guess.rows), (Some(1), 120));
    let left_out: Vec<(&str, LeftOut)> =
        guess.columns.iter().filter_map(|column| Some((column.name.as_str(), column.values.clone().err()?))).collect();
    let expected = [
        ("Kundennr", LeftOut::Ids),
        ("e_mail", LeftOut::Ids),
        ("betrag_eur", LeftOut::NoName),
        ("betrag_eur_2", LeftOut::NoName),
        ("Notiz", LeftOut::RareWords),
        ("column_8", LeftOut::Empty),
    ];
    assert_eq!(left_out, expected);
    let table = guess.table("ada/patients", "privacy of people").unwrap();
    let plzs = ["01000", "01001", "01002", "other"];
    let document = json!({ "table": {
        "data": "ada/patients", "budget": "privacy of people",
        "person": { "column": "e_mail", "kind": "email", "from": "E-Mail" },
        "rows": "one",
        "columns": {
            "Geburtstag": { "type": "date", "least": "1955-01-01", "most": "1984-12-31", "clamp": true },
            "Station": { "type": "text", "choices": ["Herz", "Lunge", "other"], "other": "other" },
            "PLZ": { "type": "text", "choices": plzs, "other": "other" },
        },
    }});
    assert_eq!(table.to_document(), document);
    assert_eq!(converted(&table, file.as_bytes()).unwrap().lines().count(), 121);
}

#[test]
fn guess_hides_individual_values_and_detects_formats() {
    let mut file = "patient,day,age,cost,grade\n".to_owned();
    for row in 0..90 {
        file += &format!(
            "P{},{}/{}/2025,{},\"{},{:03}.5\",{}\n",
            row % 60,
            row % 12 + 1,
            row % 28 + 1,
            23 + row,
            row + 1,
            row,
            row % 5
        );
    }
    let table = guess(file.as_bytes(), u64::MAX, None).unwrap().table("ada/costs", "privacy").unwrap();
    let document = json!({ "table": {
        "data": "ada/costs", "budget": "privacy",
        "person": { "column": "patient", "kind": "id" },
        "rows": { "several": "day" },
        "columns": {
            "day": { "type": "date", "least": "2025-01-01", "most": "2026-12-31", "clamp": true, "written": "12/31/2025" },
            "age": { "type": "integer", "least": 0, "most": 100, "clamp": true },
            "cost": { "type": "integer", "least": 0, "most": 100_000, "decimals": 1, "clamp": true, "written": "1,234.5" },
            "grade": { "type": "integer", "least": 0, "most": 5, "clamp": true },
        },
    }});
    assert_eq!(table.to_document(), document);
    let text = converted(&table, file.as_bytes()).unwrap();
    assert!(text.starts_with("patient\tday\tage\tcost\tgrade\nP0\t2025-01-01\t23\t1000.5\t0\n"), "{text}");
}

#[test]
fn invalid_descriptions_are_rejected() {
    let table = |change: fn(&mut Value)| {
        let mut document = payments().to_document();
        change(&mut document["table"]);
        Table::from_document(&document).unwrap_err().to_string()
    };
    for (error, says) in [
        (table(|table| table["columns"]["day"]["least"] = "2025-02-30".into()), "table.columns.day: least and most"),
        (table(|table| table["columns"]["day"]["type"] = "day".into()), "table.columns.day"),
        (table(|table| table["colums"] = json!({})), "colums"),
        (table(|table| table["columns"]["a b"] = table["columns"]["day"].clone()), "\"a b\" is not a valid name"),
        (
            table(|table| table["columns"]["email"] = table["columns"]["day"].clone()),
            "this column identifies the person",
        ),
        (table(|table| table["rows"] = json!({ "several": "place" })), "table.rows.several: specify a date column"),
        (table(|table| table["rows"] = "many".into()), "table.rows: use \"one\""),
        (table(|table| table["data"] = "payments".into()), "table.data: use the form OWNER/NAME"),
        // The data name becomes the encrypted file's name, so it must not contain a path.
        (table(|table| table["data"] = "birch/../claims".into()), "table.data: use the form OWNER/NAME"),
        (table(|table| table["columns"]["place"]["choices"] = json!(["a", "a"])), "\"a\" is listed twice"),
        (table(|table| table["columns"]["place"]["other"] = "Rom".into()), "\"Rom\" is not one of the choices"),
        (
            table(|table| table["mostRows"] = 0.into()),
            "table.mostRows: the row limit must be between 1 and 10000, but is 0",
        ),
        (table(|table| table["columns"]["amount"]["decimals"] = 7.into()), "decimals must be at most 6, but is 7"),
        (
            table(|table| {
                table["columns"]["amount"]["decimals"] = 6.into();
                table["columns"]["amount"]["most"] = 9_007_199_255_i64.into();
            }),
            "must be at most 9007199254 in magnitude",
        ),
        (table(|table| table["mostRows"] = 10_001.into()), "10000, but is 10001"),
    ] {
        assert!(error.contains(says), "{says}: {error}");
    }
    assert!(Table::from_document(&json!({ "analysis": {} })).is_err());
}

#[test]
fn file_schema_is_stable_and_ignores_owner_budget_and_row_limit() {
    let mut table = payments();
    table.data = "ada/payments".into();
    table.budget = "another".into();
    table.most_rows = Some(5);
    table.columns.reverse();
    let expected = concat!(
        r#"[{"column":"email","kind":"email"},{"several":"day"},{"#,
        r#""amount":{"type":"integer","least":0,"most":5000,"from":"Betrag (EUR)","written":"1.234,5"},"#,
        r#""day":{"type":"date","least":"2025-01-01","most":"2025-12-31"},"#,
        r#""place":{"type":"text","choices":["Köln","Bonn"],"from":"Ort"}}]"#,
    );
    assert_eq!(table.file_schema(), expected);
}

#[test]
fn invalid_values_can_be_omitted() {
    let rows = "email;day;Ort;Betrag (EUR)\n\
                ann@ada.example;31.01.2025;Köln;1.234,50\n\
                no address;31.01.2025;Köln;1\n\
                bob@ada.example;01.02.1925;Rom;7\n\
                cem@ada.example;01.02.2025;Köln;7;too;many\n";
    let mut text = Vec::new();
    let converted = convert_leaving_out(&payments(), rows.as_bytes(), &mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    assert_eq!(text, "email\tday\tplace\tamount\nann@ada.example\t2025-01-31\tKöln\t1235\nbob@ada.example\t\t\t7\n");
    assert_eq!((converted.rows, converted.without_person, converted.left_out), (2, 2, 4));
    assert_eq!(misfits(&payments(), rows).total, 4);
}

#[test]
fn unclosed_quote_fails_instead_of_dropping_rows() {
    let row = |note: &str| format!("ann@ada.example;31.01.2025;Köln;1;{note}\n");
    let file = |notes: [&str; 3]| format!("email;day;Ort;Betrag (EUR);Notiz\n{}", notes.map(row).concat());
    for notes in [["\"at 5 pm", "", ""], ["\"at 5 pm", "\"at 6 pm", ""], ["\"at 5 pm", "\"at 6 pm\"", ""]] {
        let refused = converted(&payments(), file(notes).as_bytes());
        assert!(matches!(refused, Err(FileError::OpenQuote(2))), "{notes:?}: {refused:?}");
        assert!(matches!(guess(file(notes).as_bytes(), u64::MAX, None), Err(FileError::OpenQuote(2))));
    }
    let whole = file(["\"a \"\"b\"\"\nc\"", "\"Ann\" Birch", "5\" nails"]);
    assert_eq!(converted(&payments(), whole.as_bytes()).unwrap().lines().count(), 4);
    let endless = file([&"x".repeat(5 << 20), "", ""]);
    assert!(matches!(converted(&payments(), endless.as_bytes()), Err(FileError::LongRow(2))));
}

#[test]
fn few_invalid_values_do_not_change_column_type() {
    let mut file = "email,day,amount,region,card\n".to_owned();
    for row in 0..200 {
        let day = if row == 190 { "unknown".into() } else { format!("2025-02-{:02}", row % 28 + 1) };
        let amount = if row > 197 { "n.a.".into() } else { format!("{}", row % 50) };
        let email = if row == 150 { "nobody".into() } else { format!("p{row}@ada.example") };
        file += &format!("{email},{day},{amount},{},999988887777{:04}\n", ["EU", "NA"][row % 2], row % 9);
    }
    let found = guess(file.as_bytes(), u64::MAX, None).unwrap();
    let table = found.table("ada/payments", "privacy").unwrap();
    table.check().unwrap();
    let columns = table.to_document()["table"]["columns"].clone();
    assert_eq!(
        (table.person.kind, &columns["day"]["most"], &columns["amount"]["type"]),
        (tabular::PersonKind::Email, &json!("2026-12-31"), &json!("integer"))
    );
    assert_eq!(misfits(&table, &file).total, 4);
}

#[test]
fn ambiguous_values_produce_warnings() {
    let file = "id;day;weight\n1001;03/04/2025;1.250\n1002;05/06/2025;2.500\n1001;07/08/2025;3.750\n";
    let found = guess(file.as_bytes(), u64::MAX, None).unwrap();
    let doubts: Vec<TableWarning> = found.columns.into_iter().flat_map(|column| column.doubts).collect();
    let ambiguous = |column: &str, why| TableWarning::Ambiguous { column: column.into(), why };
    assert_eq!(doubts, [ambiguous("day", Reason::DayTwoWays), ambiguous("weight", Reason::NumberTwoWays)]);
}

#[test]
fn one_row_per_person_is_enforced() {
    let table = table_from_json(json!({
        "data": "ada/patients", "budget": "privacy", "person": { "column": "id", "kind": "id" }, "rows": "one",
        "columns": { "ward": { "type": "text", "choices": ["heart", "lungs"] } },
    }));
    // Some programs write numeric IDs as decimals, such as `1001.0`.
    let file = "id,ward\nA7,heart\n1001.0,lungs\na7,lungs\n";
    let found = misfits(&table, file);
    assert_eq!((found.first[0].line, &found.first[0].reason), (4, &Reason::SecondRow));
    let mut text = Vec::new();
    convert_leaving_out(&table, file.as_bytes(), &mut text).unwrap();
    assert_eq!(text, b"id\tward\nA7\theart\n1001\tlungs\n");
}
