//! Tests that a proposed description reveals nothing that only a few people share, and that the data owner is warned
//! about the resulting loss of detail.

use serde_json::{Value, json};
use tabular::{FileError, Guess, LeftOut, Table, TableWarning, convert, guess};

use super::{converted, table_from_json};

pub(super) fn file(header: &str, rows: usize, row: impl Fn(usize) -> String) -> String {
    let lines = (0..rows).map(|number| row(number) + "\n");
    format!("{header}\n{}", lines.collect::<String>())
}

fn guessed(file: &str) -> Guess {
    guess(file.as_bytes(), u64::MAX, None).unwrap()
}

pub(super) fn proposed(file: &str) -> Table {
    guessed(file).table("ada/visits", "privacy").unwrap()
}

fn column(table: &Table, name: &str) -> Value {
    table.to_document()["table"]["columns"][name].clone()
}

fn conversion_warnings(table: &Table, file: &str) -> Vec<TableWarning> {
    let mut warnings = convert(table, file.as_bytes(), Vec::new()).unwrap().warnings;
    // The tests of join keys cover these.
    warnings.retain(|warning| !matches!(warning, TableWarning::Key(_)));
    warnings
}

#[test]
fn calendar_years_get_a_fixed_range() {
    for (first, expected) in [(2023, json!([1900, 2100])), (1, json!([0, 5]))] {
        let file = file("email,year", 90, |row| format!("p{row}@ada.example,{}", first + row % 3));
        let year = column(&proposed(&file), "year");
        assert_eq!(json!([year["least"], year["most"]]), expected);
    }
}

#[test]
fn choice_is_proposed_only_if_twenty_people_share_it() {
    // Each of 100 people has 30 rows, split between two spellings of the same email address.
    let file = file("email,name,drug", 3000, |row| {
        let person = row % 100;
        let drug = match person {
            0..19 => "dolutegravir",
            19..39 => "insulin",
            _ => "aspirin",
        };
        format!("{}{person}@ada.example,Name {person},{drug}", ["p", "P"][row / 100 % 2])
    });
    let table = proposed(&file);
    let expected = json!({ "drug": { "type": "text", "choices": ["aspirin", "insulin", "other"], "other": "other" } });
    assert_eq!(table.to_document()["table"]["columns"], expected);
    let names = TableWarning::LeftOut { column: "name".into(), why: LeftOut::PersonalDetails };
    let folded = TableWarning::Folded { column: "drug".into(), values: 570, other: "other".into() };
    assert_eq!(guessed(&file).warnings(), [names]);
    assert_eq!(conversion_warnings(&table, &file), [folded]);
    let text = converted(&table, file.as_bytes()).unwrap();
    assert!(text.starts_with("email\tdrug\np0@ada.example\tother\n"));
}

#[test]
fn email_address_is_never_proposed_as_choice() {
    let file =
        file("patient_id,contact", 90, |row| format!("{row},{}", ["ann@ada.example", "desk", "nobody"][row % 3]));
    assert_eq!(column(&proposed(&file), "contact")["choices"], json!(["desk", "nobody", "other"]));
}

#[test]
fn error_for_file_without_header_quotes_no_record() {
    for file in ["ann@ada.example;31.01.2025;Bonn;1\n", "ann@ada.example;31.01.2025;email;1\n"] {
        let error = converted(&super::payments(), file.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("starts with a header row") && !error.contains("ann@"), "{error}");
    }
}

#[test]
fn rows_without_person_do_not_make_value_common() {
    let file = file("patient_id,ward", 100, |row| match row {
        0..40 => ",isolation".into(),
        _ => format!("{row},heart"),
    });
    let table = proposed(&file);
    assert_eq!(column(&table, "ward")["choices"], json!(["heart", "other"]));
    assert_eq!(conversion_warnings(&table, &file), [TableWarning::WithoutPerson { rows: 40 }]);
}

#[test]
fn twenty_outliers_do_not_change_description() {
    let with_outliers = |outliers: usize| {
        file("patient_id,amount,day,ward", 3000, |row| match row % 300 {
            person if person < outliers && row % 600 < 300 => format!("{person},2125000,1931-05-04,heart"),
            person if person < outliers => format!("{person},-70000,2044-01-01,heart"),
            person => format!("{person},{},2025-03-01,heart", 3 * person),
        })
    };
    let file = with_outliers(20);
    let table = proposed(&file);
    assert_eq!(table, proposed(&with_outliers(0)));
    assert_eq!(column(&table, "amount"), json!({ "type": "integer", "least": 0, "most": 1000, "clamp": true }));
    let warnings = [
        TableWarning::Clamped { column: "amount".into(), values: 200, range: "0 to 1000".into() },
        TableWarning::DatesDropped { column: "day".into(), values: 200, range: "2025-01-01 to 2026-12-31".into() },
    ];
    let said = warnings[0].to_string();
    assert!(said.contains("make sums too low") && said.contains("widen the column's range"), "{said}");
    assert_eq!(conversion_warnings(&table, &file), warnings);
    let text = converted(&table, file.as_bytes()).unwrap();
    assert!(text.contains("\n0\t1000\t\theart\n") && text.contains("\n0\t0\t\theart\n"));

    let wider = proposed(&with_outliers(21));
    let expected = json!({ "type": "integer", "least": -100_000, "most": 5_000_000, "clamp": true });
    assert_eq!(column(&wider, "amount"), expected);
    let expected = json!({ "type": "date", "least": "1930-01-01", "most": "2049-12-31", "clamp": true });
    assert_eq!(column(&wider, "day"), expected);
}

#[test]
fn no_range_is_proposed_for_twenty_people() {
    let found = guessed(&file("patient_id,age,day", 200, |row| format!("{},{},2025-01-01", row % 20, row % 90)));
    assert_eq!(found.columns[1].values, Err(LeftOut::FewPeople));
    assert_eq!(found.columns[2].values, Err(LeftOut::FewPeople));
}

#[test]
fn person_column_is_proposed_only_if_obvious() {
    // The columns are a unique number, a number for each of 60 people, an age, a name, a short number for each person,
    // and two kinds of email address.
    let value = |kind: char, row: usize| match kind {
        'u' => format!("{}", 70_000 + row),
        'p' => format!("{}", 5000 + row % 60),
        'a' => format!("{}", 18 + row % 70),
        'n' => format!("Name {}", row % 60),
        'k' => format!("{}", 1 + row % 60),
        'f' => format!("Name {}", row % 15),
        'e' => format!("p{}@ada.example", row % 60),
        _ => format!("staff{}@ada.example", row % 6),
    };
    for (header, kinds, expected) in [
        ("email,name", "en", Some(0)),
        ("age,patientId,full_name", "apn", Some(1)),
        ("id,patient_age", "ua", Some(0)),
        ("patient_zip,MRN", "pu", Some(1)),
        ("encounter_id,mrn", "up", None),
        ("visit_id,nhs_number", "up", None),
        ("claim_id,bene_id", "up", None),
        ("Fallnr,Versichertennr", "up", None),
        ("patient_id,doctor_email", "ps", None),
        ("rep_email,customer_email", "se", None),
        ("ticket,manager_email", "us", None),
        ("id,full_name", "un", None),
        ("visit_id,age", "ua", None),
        ("patient_episode_id,name", "un", None),
        ("patient_spell_id,name", "un", None),
        ("member_rx_number,member_name", "un", None),
        ("prescription_id,surname", "uf", None),
        ("script_id,surname", "uf", None),
        ("id,pat", "uk", None),
        ("id,who", "uk", None),
        ("patient_zip", "p", None),
        ("Kundennummer,Nachname", "pn", Some(0)),
        ("pat_no,name", "kn", Some(0)),
        ("patient_age", "a", None),
    ] {
        let file = file(header, 360, |row| kinds.chars().map(|kind| value(kind, row)).collect::<Vec<_>>().join(","));
        let found = guessed(&file);
        assert_eq!(found.person, expected, "{header}");
        let has_values = found.columns.iter().any(|column| column.values.is_ok());
        assert!(expected.is_some() || !has_values, "{header}");
    }
}

#[test]
fn guessed_person_column_is_first_warning() {
    for (header, people, is_unique) in [
        ("id", 300, Some(true)),
        ("patient_spell_id", 300, Some(true)),
        ("account_id", 100, Some(false)),
        ("patient_id", 300, None),
        ("CustomerID", 100, None),
        ("nhs_number", 300, None),
    ] {
        let file = file(&format!("{header},ward"), 300, |row| format!("{},heart", row % people));
        let expected = is_unique.map(|is_unique| TableWarning::GuessedPerson { column: header.into(), is_unique });
        assert_eq!(guessed(&file).warnings(), Vec::from_iter(expected), "{header}");
        assert_eq!(guess(file.as_bytes(), u64::MAX, Some(header)).unwrap().warnings(), []);
    }
}

#[test]
fn personal_details_are_omitted_even_with_wrong_person_column() {
    let values = |header: &str| {
        let file = file(&format!("visit_id,{header}"), 600, |row| format!("{row},Word {}", row % 15));
        let mut found = guess(file.as_bytes(), u64::MAX, Some("visit_id")).unwrap();
        found.columns.remove(1).values
    };
    for header in [
        "name",
        "surname",
        "member_name",
        "FirstName",
        "name_last",
        "LAST",
        "Nachname",
        "doctor_name",
        "doctor",
        "Sales Rep",
        "employee_name",
        "Address Line 1",
        "street_name",
        "Straße",
        "home_phone",
    ] {
        assert_eq!(values(header), Err(LeftOut::PersonalDetails), "{header}");
    }
    assert_eq!(values("patient"), Err(LeftOut::Ids));
    for header in ["drug_name", "address_city", "last_ward"] {
        assert!(values(header).is_ok(), "{header}");
    }
}

#[test]
fn person_column_can_be_chosen_by_name() {
    let file = file("visit_id,MRN (local),drug", 1800, |row| {
        format!("{row},{},{}", row % 60, if row % 60 == 7 { "rare" } else { "common" })
    });
    assert_eq!(guessed(&file).candidates, [0, 1]);
    for name in ["MRN (local)", "mrn_local"] {
        let table = guess(file.as_bytes(), u64::MAX, Some(name)).unwrap().table("ada/visits", "privacy").unwrap();
        assert_eq!(column(&table, "drug")["choices"], json!(["common", "other"]));
    }
    let warning = |name| guess(file.as_bytes(), u64::MAX, Some(name)).unwrap().person_warning();
    let unique = TableWarning::UniquePerson { column: "visit_id".into(), other: "MRN (local)".into() };
    assert_eq!((warning("visit_id"), warning("mrn_local")), (Some(unique), None));
    let unknown = guess(file.as_bytes(), u64::MAX, Some("patient"));
    assert!(matches!(unknown, Err(FileError::UnknownPerson { .. })), "{unknown:?}");
}

#[test]
fn first_data_row_is_not_mistaken_for_header() {
    let rows: [fn(usize) -> String; 7] = [
        |row| format!("{:064x}", row + 0xabc),
        |row| format!("{row:08x}-1f0c-4b6e-9a77-5c1d2e3f4a5b,heart"),
        |row| format!("patient-{row},word{}", "s".repeat(row)),
        |row| format!("{}{}=", char::from(b'A' + u8::try_from(row % 26).unwrap()), "xY".repeat(21)),
        |row| format!("Ann {},Bonn", "B".repeat(row + 1)),
        |row| format!("Ann {},{}.5", "B".repeat(row + 1), row + 40),
        |row| format!("{},heart", row + 1001),
    ];
    for row in rows {
        let file = file(&row(0), 50, |number| row(number + 1));
        let found = guess(file.as_bytes(), u64::MAX, None);
        assert!(matches!(found, Err(FileError::NoHeader)), "{}", row(0));
    }
    // Genuine column names can resemble values.
    let file = file("patient_id,smoker,2024,hba1c", 50, |row| format!("{row},smoker,{row},{row}"));
    assert_eq!(proposed(&file).columns.len(), 3);
}

#[test]
fn conversion_reports_rare_choices_and_excess_rows() {
    let mut table = table_from_json(json!({
        "data": "ada/visits", "budget": "privacy", "person": { "column": "id", "kind": "id" }, "rows": "several",
        "columns": { "ward": { "type": "text", "choices": ["heart", "isolation", "unused"] } },
    }));
    let file = file("id,ward", 2031, |row| match row {
        0..1001 => "A,isolation".into(),
        1001..2001 => "B,heart".into(),
        _ => format!("{row},heart"),
    });
    let rare = TableWarning::RareChoices { column: "ward".into(), choices: vec!["isolation".into()] };
    let above = |people, most| TableWarning::TooManyRows { people, most, is_exact: true };
    assert_eq!(conversion_warnings(&table, &file), [rare.clone(), above(1, 1000)]);
    table.most_rows = Some(10);
    assert_eq!(conversion_warnings(&table, &file), [rare, above(2, 10)]);
    assert_eq!(converted(&table, file.as_bytes()).unwrap().lines().count(), 2032);
}

#[test]
fn d171_na_and_none_are_choices_of_a_text_column() {
    let file = file("email,region,plan,visits,paid,tag", 400, |row| {
        let region = ["NA", "EMEA", "NULL", "\\N"][row % 4];
        let plan = ["None", "none", "none", "gold"][row % 4];
        let (visits, paid) = (["NA", "1", "2", "3"][row % 4], ["NA", "TRUE", "FALSE"][row % 3]);
        // A frequent `NA` must not make a column of mostly rare values publishable.
        let tag = match row {
            0..25 => "common".to_owned(),
            25..100 => format!("rare{row}"),
            _ => "NA".to_owned(),
        };
        format!("p{row}@ada.example,{region},{plan},{visits},{paid},{tag}")
    });
    let table = proposed(&file);
    assert_eq!(column(&table, "region")["choices"], json!(["EMEA", "NA", "other"]));
    assert_eq!(column(&table, "plan")["choices"], json!(["None", "gold", "none", "other"]));
    assert_eq!(column(&table, "paid")["choices"], json!(["FALSE", "TRUE", "other"]));
    assert_eq!((&column(&table, "visits")["type"], column(&table, "tag")), (&json!("integer"), Value::Null));
    let mut text = Vec::new();
    let region =
        convert(&table, file.as_bytes(), &mut text).unwrap().columns.into_iter().find(|own| own.name == "region");
    assert!(String::from_utf8(text).unwrap().contains("\np0@ada.example\tNA\tNone\t\t\n"));
    let region = region.unwrap();
    let kept = &region.assumptions[0];
    assert_eq!((region.missing, kept.assumption, kept.values), (200, tabular::Assumption::KeptWord, 100));
}
