//! Tests times of day and the ends of periods.

use serde_json::{Value, json};
use tabular::{
    FileError, Guess, Reason, Table, TableWarning, convert, convert_leaving_out, guess, typed::QuestionKind,
};

use super::{disclosure::file, table_from_json};

fn described(settings: Value) -> Table {
    let mut column = settings;
    column["type"] = "date".into();
    column["least"] = "2005-01-01".into();
    column["most"] = "2025-12-31".into();
    table_from_json(json!({
        "data": "ada/visits", "budget": "privacy", "person": { "column": "id", "kind": "id" }, "rows": "several",
        "columns": { "at": column },
    }))
}

/// Returns each value's converted fields, and the warnings.
fn import(table: &Table, values: &[&str]) -> (Vec<String>, Vec<TableWarning>) {
    let source = file("id,at", values.len(), |row| format!("p{row},\"{}\"", values[row]));
    let mut text = Vec::new();
    let report = convert_leaving_out(table, source.as_bytes(), &mut text).unwrap();
    let text = String::from_utf8(text).unwrap();
    let mut lines = text.lines().map(|line| line.split_once('\t').unwrap().1.to_owned());
    let header = if table.columns[0].has_time() { "at\tat.time" } else { "at" };
    assert_eq!(lines.next().unwrap(), header);
    (lines.collect(), report.warnings)
}

fn guessed(headers: &str, row: impl Fn(usize) -> String) -> Guess {
    let source = file(&format!("email,{headers}"), 120, |at| format!("p{at}@ada.example,{}", row(at)));
    let found = guess(source.as_bytes(), u64::MAX, None).unwrap();
    convert(&proposal(&found), source.as_bytes(), Vec::new()).unwrap();
    found
}

fn proposal(found: &Guess) -> Table {
    found.table("ada/visits", "privacy").unwrap()
}

#[test]
fn time_is_kept_to_the_microsecond_without_changing_the_date() {
    for (written, value, time) in [
        (None, "2025-01-31 09:30", "901800000000"),
        (None, "1/31/25 12:00:01.5 AM", "1500000"),
        (None, "2025-01-31T00:00:00.123456789", "123456"),
        (None, "2025-01-30T19:30:02-08:00", "401802000000"),
        (None, "2025-01-31 24:00", "2303600000000"),
        (None, "2025-01-31 09:30:99", ""),
        (None, "2025-01-31", ""),
        (Some("unix-seconds"), "1738281601.25", "100001250000"),
        (Some("unix-milliseconds"), "1738281601250", "100001250000"),
        (Some("spreadsheet"), "45688.3333333333", "800000000000"),
        (Some("spreadsheet"), "45688", "0"),
    ] {
        let table = |time| described(json!({ "time": time, "timeZone": "Europe/Berlin", "written": written }));
        assert_eq!(import(&table(true), &[value]).0, [format!("2025-01-31\t{time}")], "{value}");
        assert_eq!(import(&table(false), &[value]).0, ["2025-01-31"], "{value}");
    }
    let zoneless = described(json!({ "time": true }));
    let refused = convert(&zoneless, &b"id,at\na,2025-01-31T09:30Z\n"[..], Vec::new());
    assert!(matches!(refused, Err(FileError::Misfits(misfits)) if misfits.first[0].reason == Reason::NoTimeZone));
}

#[test]
fn times_stay_in_order_when_clocks_change() {
    for (zone, change) in [
        ("Europe/Berlin", "2025-10-26T01:00Z"),
        ("Europe/Berlin", "2025-03-30T01:00Z"),
        ("America/Santiago", "2024-04-07T03:00Z"),
        ("America/Havana", "2024-11-03T05:00Z"),
        ("Australia/Lord_Howe", "2024-04-06T15:00Z"),
        ("Pacific/Chatham", "2024-04-06T14:00Z"),
        ("Antarctica/Troll", "2024-10-27T01:00Z"),
    ] {
        let change = change.parse::<jiff::Timestamp>().unwrap().as_second();
        let instants: Vec<String> = (-80..80).map(|step| (change + step * 300).to_string()).collect();
        let table = described(json!({ "time": true, "timeZone": zone, "written": "unix-seconds" }));
        let (rows, _) = import(&table, &instants.iter().map(String::as_str).collect::<Vec<_>>());
        let rows = rows.iter().map(|row| row.split_once('\t').unwrap());
        let rows = rows.map(|(day, time)| (day, time.parse::<u64>().unwrap()));
        assert!(rows.is_sorted_by(|earlier, later| earlier < later), "{zone}");
    }
    let berlin = described(json!({ "time": true, "timeZone": "Europe/Berlin" }));
    let (rows, _) = import(&berlin, &["2025-10-26T02:10+01:00", "2025-10-26T03:00+01:00"]);
    assert_eq!(rows, ["2025-10-26\t204200000000", "2025-10-26\t300000000000"]);
}

#[test]
fn time_is_proposed_only_if_it_varies() {
    for (header, times, expected) in [
        ("seen", [" 09:00", " 10:00"], true),
        ("seen", ["T09:00Z", "T18:00Z"], true),
        ("born", [" 09:00", " 18:00"], false),
        ("seen", ["", " 00:00:00"], false),
        ("seen", [" 23:59:59", " 23:59:59"], false),
        ("seen", ["T22:00Z", "T23:00Z"], false),
        ("seen", ["T00:00+01:00", "T00:00+02:00"], false),
    ] {
        let table = proposal(&guessed(header, |row| format!("2025-01-31{}", times[row % 2])));
        assert_eq!(table.columns[0].has_time(), expected, "{header} {times:?}");
    }
    let few = guessed("seen", |row| format!("2025-01-31 00:{:02}", 19_usize.saturating_sub(row)));
    assert!(!proposal(&few).columns[0].has_time());
}

#[test]
fn wrong_time_zone_raises_a_question() {
    let questions = |zone, values: [&str; 2]| {
        let source = file("id,at", 20, |row| format!("p{row},{}", values[row % 2]));
        let report = convert_leaving_out(&described(json!({ "timeZone": zone })), source.as_bytes(), Vec::new());
        Vec::from_iter(report.unwrap().questions.iter().map(|question| question.kind))
    };
    let local = ["2025-01-01T00:00+01:00", "2025-07-01T00:00+02:00"];
    let utc = ["2024-12-31T23:00Z", "2025-06-30T22:00Z"];
    for values in [local, utc] {
        assert_eq!(questions("UTC", values), [QuestionKind::TimeZone]);
        assert_eq!(questions("Europe/Berlin", values), []);
    }
}

#[test]
fn dropped_end_does_not_look_open() {
    let values = ["", "NULL", "9999-12-31", "2026-01-01", "2004-12-31", "31.12.99", "soon"];
    let rows = |is_open| import(&described(json!({ "clamp": true, "openEnded": is_open })), &values).0;
    assert_eq!(rows(true), ["", "", "", ">", "?", "?", "?"]);
    assert_eq!(rows(false), [""; 7]);
}

#[test]
fn end_column_is_proposed_however_few_periods_have_ended() {
    for (ended, open) in [(120, ""), (30, ""), (3, ""), (0, ""), (3, "9999-12-31"), (0, "9999-12-31")] {
        let table = proposal(&guessed("born,start,paid,end,ship_to", |row| {
            format!("1980-01-01,2024-01-01,2024-02-01,{},", if row < ended { "2025-01-01" } else { open })
        }));
        let flags: Vec<bool> = table.columns.values().map(tabular::Column::is_open_ended).collect();
        assert_eq!(flags, [false, false, false, true], "{ended} {open}");
    }
}

#[test]
fn times_and_open_periods_can_be_added_later() {
    for values in ["2025-01-01 00:{},", "2025-01-01,2025-01-{}"] {
        let newer = proposal(&guessed("seen,left", |row| values.replace("{}", &(10 + row % 20).to_string())));
        let mut older = newer.clone();
        for column in older.columns.values_mut() {
            if let tabular::Column::Date { time, open_ended, .. } = column {
                (*time, *open_ended) = (false, false);
            }
        }
        assert!(!older.file_schema().contains("time") && !older.file_schema().contains("openEnded"));
    }
}
