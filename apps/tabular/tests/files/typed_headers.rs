//! Tests that a row of data never becomes the column names, and is never skipped as a title.

use tabular::{
    FileError, guess,
    typed::{ImportError, NormalisationKind as Code, Options},
};

use super::{
    formats::workbook,
    typed::{after, content, counts, import, plan, refusal, upload},
};

const SHORT_HEADER: &str = "name,diagnosis\nAnn Lee,HIV,urgent\nBob Ray,flu,later\nCy Fox,cold,soon\n";

fn named(names: &str) -> Options {
    Options { header: Some(names.split(',').map(Into::into).collect()), ..Options::default() }
}

#[test]
fn row_that_could_be_a_header_or_data_is_not_skipped() {
    let second = format!("\nregion,total,count\n{}", "north,5,6\n".repeat(15));
    let sheet: &[&[&str]] = &[&["Report"], &["a", "b"], &["c", "d", "e", "f", "g"], &["1", "2", "3", "4", "5"]];
    for (file, line) in [
        (SHORT_HEADER.into(), 1),
        (format!("Patients\n\n{SHORT_HEADER}").into_bytes(), 3),
        (format!("id,amount\n{}{second}", "1,2\n".repeat(12)).into_bytes(), 1),
        (format!("id;amount\n1;2\n{second}").into_bytes(), 1),
        (format!("ward\n{}{second}", "heart\n".repeat(6)).into_bytes(), 1),
        (format!("email\nann@ada.example\n{second}").into_bytes(), 2),
        (workbook(&[("Data", "visible", sheet)]), 2),
    ] {
        let why = refusal(&file, &Options::default());
        assert!(matches!(why, ImportError::DoubtfulTitle(found) if found == line), "{line}: {why}");
    }
    assert!(matches!(refusal(SHORT_HEADER, &named("name,diagnosis")), ImportError::LongRow(2)));
    for title in ["Payments, by ward", "Payments;;\nMay 2025;;"] {
        let file = format!("{title}\nward;n;m\nheart;1;2\nlung;3;4\n");
        assert_eq!(import(file, &Options::default()), "ward text, n integer, m integer / heart|1|2 / lung|3|4");
    }
}

#[test]
fn query_table_does_not_take_its_names_from_below_a_short_header() {
    assert!(matches!(guess(SHORT_HEADER.as_bytes(), u64::MAX, None), Err(FileError::NoHeader)));
}

#[test]
fn listed_names_confirm_only_the_titles_that_the_owner_has_seen() {
    let table = "email,n,ward\na@ada.example,1,heart\nb@ada.example,2,lung\n";
    let file = format!("Exported by,Ann Birch\n{table}");
    assert!(matches!(refusal(&file, &Options::default()), ImportError::DoubtfulTitle(1)));
    let first = plan(&upload(&file), &named("email,n,ward")).unwrap();
    let expected = import(table, &Options::default());
    assert_eq!((&content(&first), counts(&first)), (&expected, vec![(Code::TitleRows, 1)]));
    assert_eq!(import(&file, &after(&first, "")), expected);
    assert_eq!(import(table, &after(&first, "")), expected);
    let longer = format!("c@ada.example,3,lung\n{file}");
    assert!(matches!(refusal(longer, &after(&first, "")), ImportError::DoubtfulTitle(1)));
    let plain = plan(&upload(table), &Options::default()).unwrap();
    assert!(matches!(refusal(&file, &after(&plain, "")), ImportError::DoubtfulTitle(1)));

    let reported = named("column_1,a,a_2");
    assert_eq!(import(",a,a,\nx,y,z,\n", &reported), "column_1 text, a text, a_2 text / x|y|z");
    assert_eq!(import("x\nkind\n", &named("kind")), "kind text / x / kind");
}

#[test]
fn header_is_certain_only_with_evidence() {
    let words = "Alice Smith,HIV positive,Leeds\nBob Ray,flu,York\nCy Fox,cold,Hull\n";
    let wards = format!("name,ward\n{}", "Ann,heart\nBob,lung\n".repeat(5));
    for (file, is_certain) in [
        ("email,ward\nann@ada.example,heart\nbob@ada.example,lung\n", true),
        ("name,q1\nAnn,3\n", true),
        ("name,smoker\nAnn,true\n", true),
        ("patient,ward\nP17,heart\nP204,lung\n", true),
        // The first row can be the only one with a rare category.
        (&wards, false),
        ("Alice Smith,HIV,unknown\nBob Ray,flu,41\nCy Fox,cold,52\n", false),
        (words, false),
        ("Alice Smith,Rose Cottage\nBob Ray,12 High St\nCy Fox,3 Low Rd\n", false),
        ("Alice Smith,NA\nBob Ray,3\n", false),
        ("name,ward\n", false),
    ] {
        let plan = plan(&upload(file), &Options::default()).unwrap();
        assert_eq!(plan.is_header_certain(), is_certain, "{file}");
        assert_eq!(plan.report().settings().contains(&tabular::Setting::Header), !is_certain);
    }
    let listed = plan(&upload(words), &named("name,diagnosis,city")).unwrap();
    assert!(listed.is_header_certain() && listed.report().rows == 3);
    let file = "name,city\nAnn,York\n";
    let confirmed = plan(&upload(file), &named("name,city")).unwrap();
    assert!(confirmed.is_header_certain() && counts(&confirmed).is_empty());
    let changed = "city,name,ward\nYork,Ann,lung\n";
    assert_eq!(import(changed, &after(&confirmed, "")), "name text, city text, ward text / Ann|York|lung");
    assert!(matches!(refusal(changed, &named("name,city,ward")), ImportError::OtherNames));
    let first = plan(&upload(file), &Options::default()).unwrap();
    assert!(plan(&upload(file), &after(&first, "")).unwrap().is_header_certain());
}

#[test]
fn first_row_that_resembles_its_columns_is_refused() {
    let late = format!("Alice Smith,HIV\n{}Cy Fox,HIV\n", "Bob Ray,flu\n".repeat(60));
    for file in [&late, "Alice Smith,LS1 4AB\nBob Ray,M1 2CD\nCy Fox,YO10 5DD\n"] {
        assert!(matches!(refusal(file, &Options::default()), ImportError::NoHeader), "{file}");
    }
}

#[test]
fn confirmed_title_does_not_excuse_a_data_row_in_a_refresh() {
    let table = "a,b,c,d,e\n1,2,3,4,5\n6,7,8,9,10\n";
    let confirmed = plan(&upload(format!("Report,Q1\n{table}")), &named("a,b,c,d,e")).unwrap();
    assert!(plan(&upload(format!("Report,Q2\n{table}")), &after(&confirmed, "")).is_ok());
    let why = refusal(format!("9,99,1,1,1\n{table}"), &after(&confirmed, ""));
    assert!(matches!(why, ImportError::DoubtfulTitle(1)), "{why}");
}

#[test]
fn chosen_person_column_confirms_the_header_of_a_query_table() {
    let file = "Exported by,Ann\nlogin,tier,ward,site,kind\nann,gold,heart,york,new\nbob,blue,lung,hull,old\n";
    let found = tabular::guess(file.as_bytes(), u64::MAX, Some("login")).unwrap();
    assert_eq!((found.rows, found.person), (2, Some(0)));
}
