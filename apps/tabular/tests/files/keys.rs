//! Tests that join keys are normalised as described, and that the data owner learns of anything that breaks a join.

use base64::{Engine as _, engine::general_purpose};
use serde_json::{Value, json};
use tabular::{
    ContractKey, Guess, JoinKey, KeyHints, KeyNote, PersonKind, Table, TableWarning, convert, guess_with_hints,
};

use super::table_from_json;

fn key_notes(warnings: Vec<TableWarning>) -> Vec<KeyNote> {
    let notes = warnings.into_iter().filter_map(|warning| match warning {
        TableWarning::Key(note) => Some(note),
        _ => None,
    });
    notes.collect()
}

fn table(kind: &str, matching: &Value) -> Value {
    json!({
        "data": "ada/t", "budget": "privacy", "person": { "column": "key", "kind": kind, "matching": matching },
        "rows": "several", "columns": {},
    })
}

fn key(kind: &str, matching: &Value) -> JoinKey {
    table_from_json(table(kind, matching)).person.key()
}

fn file(header: &str, rows: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    rows.into_iter().fold(format!("{header}\n"), |file, row| file + row.as_ref() + "\n")
}

/// Returns the keys that are written for clean rooms, and the notes about them.
fn written(table: &Table, file: &str) -> (Vec<String>, Vec<KeyNote>) {
    let mut text = Vec::new();
    let summary = convert(table, file.as_bytes(), &mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    let keys = text.lines().skip(1).map(|line| line.split('\t').next().unwrap().to_owned());
    (keys.collect(), key_notes(summary.warnings))
}

fn propose(file: &str, contract: Option<&ContractKey>) -> Guess {
    let hints = KeyHints { contract, ..KeyHints::default() };
    guess_with_hints(file.as_bytes().into(), u64::MAX, hints).unwrap()
}

fn proposed(file: &str, contract: Option<&ContractKey>) -> (Table, Vec<KeyNote>) {
    let found = propose(file, contract);
    (found.table("ada/t", "privacy").unwrap(), key_notes(found.warnings()))
}

fn hash(text: &str) -> String {
    hex::encode(crypto::sha256(text.as_bytes()))
}

#[test]
fn keys_are_normalised_by_their_matching_rules() {
    let ann = hash("ann@ada.example");
    let bytes = hex::decode(&ann).unwrap();
    let standard = general_purpose::STANDARD.encode(&bytes);
    let url_safe = general_purpose::URL_SAFE_NO_PAD.encode(&bytes);
    for (kind, matching, text, expected) in [
        ("id", json!({}), "00 12a", "00 12a"),
        ("id", json!({ "spaces": "remove", "leadingZeros": "remove" }), "00 12a", "12a"),
        ("id", json!({ "leadingZeros": "remove" }), "000", "0"),
        ("email", json!({}), "a.nn+shop@gmail.com", "a.nn+shop@gmail.com"),
        ("email", json!({ "gmail": true }), "a.nn+shop@GMail.com", "ann@GMail.com"),
        ("email", json!({ "gmail": true }), "a.nn+shop@ada.example", "a.nn+shop@ada.example"),
        ("phone", json!({ "region": "US" }), "(555) 010-0001", "+15550100001"),
        ("email-sha256", json!({}), &format!("0x{}", ann.to_uppercase()), &ann),
        ("email-sha256", json!({}), &standard, &ann),
        ("phone-sha256", json!({}), &url_safe, &ann),
    ] {
        let table = table_from_json(table(kind, &matching));
        assert_eq!(written(&table, &file("key", [text])).0, [expected], "{text}");
    }
    for (kind, matching) in [("id", json!({ "gmail": true })), ("phone", json!({ "region": "Germany" }))] {
        let refused = Table::from_document(&json!({ "table": table(kind, &matching) }));
        assert_eq!(refused.unwrap_err().field, "table.person.matching");
    }
}

#[test]
fn placeholders_and_totals_are_nobody_and_do_not_change_the_kind() {
    let addresses = (0..20).map(|person| format!("p{person}@ada.example"));
    let others = ["none", "-", "NONE", "noemail@ada.example", "Total"].map(String::from);
    let addresses = file("contact", addresses.chain(others));
    let (table, _) = proposed(&addresses, None);
    let (keys, notes) = written(&table, &addresses);
    assert_eq!((table.person.kind, &table.rows, keys.len()), (PersonKind::Email, &tabular::Rows::One, 20));
    assert_eq!(notes, [KeyNote::Placeholders { rows: 4 }, KeyNote::Totals { rows: 1, line: 26 }]);

    let hashes = file("email_hash", ["ann@ada.example", "", "", "null"].map(hash));
    let (keys, notes) = written(&proposed(&hashes, None).0, &hashes);
    assert_eq!((keys.len(), notes), (1, vec![KeyNote::Placeholders { rows: 3 }]));
}

#[test]
fn ids_that_differ_in_case_are_kept_apart_or_reported() {
    let ids = file("customer_id", ["0035g00000aBcDe", "0035g00000AbCdE", "0035g00000zzzzz"]);
    let (mut table, notes) = proposed(&ids, None);
    assert_eq!((table.person.key(), notes), (key("id", &json!({ "case": "keep" })), vec![KeyNote::CaseKept]));
    let summary = convert(&table, ids.as_bytes(), Vec::new()).unwrap();
    assert_eq!((&table.rows, summary.people), (&tabular::Rows::One, 3));

    table.person.matching = tabular::Matching::default();
    table.rows = tabular::Rows::Several(None);
    let collision = KeyNote::Collisions { people: 1, line: 3, kind: PersonKind::Id, is_exact: true };
    assert!(!collision.to_string().contains("0035g"));
    assert_eq!(written(&table, &ids).1, [collision]);
}

#[test]
fn frequent_and_rounded_ids_are_reported() {
    let table = table_from_json(table("id", &json!({})));
    let ids = (0..200).map(|row| if row % 10 == 3 { 99_999 } else { row }.to_string());
    let frequent = KeyNote::FrequentKeys { keys: 1, rows: 20, line: 5, usual: 1 };
    assert_eq!(written(&table, &file("key", ids)).1, [frequent]);
    let cards = |last: u64| file("key", (10..20).map(|card| format!("4111111111111{card}{last}")));
    assert_eq!(written(&table, &cards(0)).1, [KeyNote::RoundedIds]);
    assert_eq!(written(&table, &cards(7)).1, []);
}

#[test]
fn proposal_states_what_it_assumes_about_the_key() {
    let plain = |kind| key(kind, &json!({}));
    let assumed = |kind| vec![KeyNote::AssumedHash { key: plain(kind) }];
    let hashes = ["a", "b"].map(hash);
    let encoded = ["a", "b"].map(|text| general_purpose::STANDARD.encode(crypto::sha256(text.as_bytes())));
    let region = vec![KeyNote::AssumedRegion { region: "US".into() }];
    let mixed = KeyNote::MixedKinds { rows: 1, kind: PersonKind::Email };
    for (file, expected, notes) in [
        (file("phone", ["+15550000001", "+4915112345678"]), plain("phone"), vec![]),
        (file("phone", ["+15550000001", "(555) 010-0001"]), key("phone", &json!({ "region": "US" })), region),
        (file("phone", ["999 000 2383", "(555) 010-0001"]), plain("id"), vec![KeyNote::UnknownRegion]),
        (file("phone_sha256", &hashes), plain("phone-sha256"), assumed("phone-sha256")),
        (file("hash", &hashes), plain("email-sha256"), assumed("email-sha256")),
        (file("hash", &encoded), plain("email-sha256"), assumed("email-sha256")),
        (file("email", ["a.nn@gmail.com", "bob@gmail.com"]), plain("email"), vec![KeyNote::GmailDots { rows: 1 }]),
        (file("mrn", ["000123", "124"]), plain("id"), vec![]),
        (file("user", ["ann@ada.example", "bob"]), plain("id"), vec![mixed]),
        // A phone number does not compete with a column that could be used before phone numbers were recognised.
        (file("customer_id,phone", ["1,+15550000001", "2,+15550000002"]), plain("id"), vec![]),
    ] {
        let (table, found) = proposed(&file, None);
        assert_eq!((table.person.key(), found), (expected, notes), "{file}");
    }
}

#[test]
fn later_tables_follow_and_are_checked_against_the_first() {
    let first = |column: &str, kind, matching: Value| ContractKey {
        table: "orders".into(),
        column: column.into(),
        key: key(kind, &matching),
    };
    let rows = ["7,007,ann@ada.example,0151 12345678", "8,008,bob@ada.example,0151 12345679"];
    let customers = file("order_id,CustomerID,email,phone", rows);
    assert_eq!(propose(&customers, None).person, None);
    for (contract, header) in [
        (first("customer_id", "id", json!({ "leadingZeros": "remove" })), "CustomerID"),
        (first("hash", "email-sha256", json!({ "gmail": true })), "email"),
        (first("mobile", "phone", json!({ "region": "DE" })), "phone"),
    ] {
        let (table, _) = proposed(&customers, Some(&contract));
        assert_eq!((table.person.header(), &table.person.matching), (header, &contract.key.matching));
        assert_eq!(contract.check(&table.person.key()), None);
    }

    let phones = first("mobile", "phone", json!({ "region": "DE" }));
    let (hashed, _) = proposed(&file("hash", ["a", "b"].map(hash)), Some(&phones));
    assert_eq!(hashed.person.kind, PersonKind::PhoneSha256);
    assert_eq!(phones.check(&key("phone", &json!({ "region": "US" }))), None);
    assert!(phones.check(&key("email-sha256", &json!({}))).is_some());
    let ids = first("id", "id", json!({}));
    assert!(ids.check(&key("id", &json!({ "case": "keep" }))).is_some());
}
