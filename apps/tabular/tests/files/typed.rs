//! Tests that text files and workbooks are imported for jobs with their exact values, or raise a question.

use std::{io::Cursor, sync::Arc};

use parquet::{
    file::reader::{FileReader, SerializedFileReader},
    record::Field,
};
use tabular::typed::{
    ColumnChoice, ImportError, Input, NormalisationKind as Code, Options, Plan, Question, QuestionKind as Kind, Schema,
    inspect,
};

use super::formats::{gzip, workbook};

pub(super) fn upload(bytes: impl AsRef<[u8]>) -> Input {
    let bytes = bytes.as_ref().to_vec();
    let size = bytes.len() as u64;
    Input::opener("upload", size, Arc::new(move || Ok(Cursor::new(bytes.clone()).into())))
}

/// Parses options such as `a=text b=day-first`.
pub(super) fn choices(text: &str) -> Options {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    Options {
        columns: pairs.map(|(name, choice)| (name.into(), choice.parse().unwrap())).collect(),
        ..Options::default()
    }
}

/// Returns the options for a refresh, with a schema that has been stored and read again.
pub(super) fn after(plan: &Plan, chosen: &str) -> Options {
    let stored = serde_json::to_string(plan.schema()).unwrap();
    Options { agreed: Some(serde_json::from_str(&stored).unwrap()), ..choices(chosen) }
}

pub(super) fn plan(input: &Input, options: &Options) -> Result<Plan, ImportError> {
    let mut read = 0;
    let plan = inspect(input, options, &mut |bytes| {
        read += bytes;
        Ok(())
    })?;
    assert_eq!(read, plan.parts().iter().map(|part| part.size).sum::<u64>());
    Ok(plan)
}

pub(super) fn written(plan: &Plan, part: usize) -> Vec<u8> {
    let mut output = Vec::new();
    plan.write_part(part, &mut output, &mut |_| Ok(())).unwrap();
    output
}

/// Returns the columns, and then the rows as the Parquet library reads them. `~` is a null.
pub(super) fn content(plan: &Plan) -> String {
    let columns = plan.schema().columns().map(|(name, kind)| format!("{name} {kind}"));
    let mut lines = vec![columns.collect::<Vec<_>>().join(", ")];
    for part in 0..plan.parts().len() {
        let file = SerializedFileReader::new(bytes::Bytes::from(written(plan, part))).unwrap();
        for row in file.get_row_iter(None).unwrap() {
            let fields = row.unwrap().into_columns().into_iter().map(|(_, field)| match field {
                Field::Null => "~".to_owned(),
                Field::Str(text) => text,
                Field::Double(double) => format!("{double:?}"),
                Field::TimestampMicros(micros) => {
                    let time = jiff::Timestamp::from_microsecond(micros).unwrap();
                    time.to_string().replace('Z', "")
                }
                field => field.to_string().trim_end_matches('.').to_owned(),
            });
            lines.push(fields.collect::<Vec<_>>().join("|"));
        }
    }
    assert_eq!(plan.report().rows, lines.len() as u64 - 1);
    lines.join(" / ")
}

pub(super) fn import(file: impl AsRef<[u8]>, options: &Options) -> String {
    content(&plan(&upload(file), options).unwrap())
}

pub(super) fn refusal(file: impl AsRef<[u8]>, options: &Options) -> ImportError {
    plan(&upload(file), options).unwrap_err()
}

pub(super) fn questions(why: ImportError) -> Vec<Question> {
    match why {
        ImportError::Ambiguous(questions) | ImportError::Misfits(questions) => questions,
        why => panic!("{why}"),
    }
}

/// Returns a file whose column `v` has the values between the bars.
fn column(values: &str) -> String {
    let rows = values.split('|').map(|value| format!("k\t{value}\n"));
    format!("key\tv\n{}", rows.collect::<String>())
}

/// Returns the type and the values of the column `v`.
fn values(file: &str, options: &Options) -> String {
    let content = import(column(file), options);
    content.replace("key text, v ", "").replace(" / k|", " ")
}

/// Imports the column `v` with confirmed names, which a file of only text needs.
fn text_plan(file: &str, chosen: &str) -> Plan {
    plan(&upload(column(file)), &Options { header: Some(vec!["key".into(), "v".into()]), ..choices(chosen) }).unwrap()
}

pub(super) fn counts(plan: &Plan) -> Vec<(Code, u64)> {
    let of_columns = plan.report().columns.iter().flat_map(|column| &column.normalisations);
    let all = of_columns.chain(&plan.report().normalisations);
    all.map(|found| (found.code, found.count)).collect()
}

#[test]
fn values_keep_their_exact_meaning() {
    for (file, expected) in [
        ("1|-2||9223372036854775807", "integer 1 -2 ~ 9223372036854775807"),
        (".5|9.5|12.5", "decimal(19,1) 0.5 9.5 12.5"),
        ("1|NA|2.25|null", "decimal(19,2) 1.00 ~ 2.25 ~"),
        ("1,5|1.234|1.234.567,25", "decimal(19,2) 1.50 1234.00 1234567.25"),
        ("1.234|0.5", "decimal(19,3) 1.234 0.500"),
        ("$1,200.50|($3)|7", "decimal(19,2) 1200.50 -3.00 7.00"),
        ("45%|4.5 %", "decimal(19,1) 45.0 4.5"),
        ("1e+05|2", "integer 100000 2"),
        ("12345678901234567890.12|1", "decimal(38,2) 12345678901234567890.12 1.00"),
        ("0.30000000000000004|1.5", "double 0.30000000000000004 1.5"),
        ("1.234567890123456789012|1", "decimal(38,21) 1.234567890123456789012 1.000000000000000000000"),
        ("1e-300|-inf", "double 1e-300 -inf"),
        ("007|7|NA", "text 007 7 NA"),
        ("9223372036854775808|1", "text 9223372036854775808 1"),
        ("+4930123456|+12025550100", "text +4930123456 +12025550100"),
        ("1e5|2E3", "text 1e5 2E3"),
        ("192.168.100.200|172.116.100.101", "text 192.168.100.200 172.116.100.101"),
        ("NA|DE|None", "text NA DE None"),
        ("TRUE|false|NA", "boolean true false ~"),
        ("10:30|23:59:01", "text 10:30 23:59:01"),
        ("|", "text ~ ~"),
        ("01/02/2026|12/31/2025", "date 2026-01-02 2025-12-31"),
        ("01/02/2026|31/12/2025", "date 2026-02-01 2025-12-31"),
        ("01.02.2026|31 Jan 2024|9999-12-30", "date 2026-02-01 2024-01-31 9999-12-30"),
        ("2025-01-31|1969-12-31 23:59:59.000001", "timestamp 2025-01-31T00:00:00 1969-12-31T23:59:59.000001"),
        ("2025-01-31T10:00:00.1234560Z", "timestamptz 2025-01-31T10:00:00.123456"),
        ("2025-01-01T01:30:05+02:00", "timestamptz 2024-12-31T23:30:05"),
    ] {
        assert_eq!(values(file, &Options::default()), expected, "{file}");
    }
}

#[test]
fn ambiguous_column_raises_a_question_whose_every_answer_settles_it() {
    for (file, kind, line, first_answer) in [
        ("7.5|pending|2", Kind::MixedValues, 3, "decimal(19,1) 7.5 ~ 2.0"),
        ("pending|pending|open|17", Kind::MixedValues, 2, "integer ~ ~ ~ 17"),
        ("2025-01-31|soon", Kind::MixedValues, 3, "date 2025-01-31 ~"),
        ("2025-01-31|2025-02-30", Kind::MixedValues, 3, "text 2025-01-31 2025-02-30"),
        ("1.5|2,5", Kind::MixedValues, 3, "text 1.5 2,5"),
        ("13/01/2025|01/13/2025", Kind::MixedValues, 3, "text 13/01/2025 01/13/2025"),
        ("17|8.765", Kind::NumberForm, 3, "decimal(19,3) 17.000 8.765"),
        ("8,765", Kind::NumberForm, 2, "integer 8765"),
        ("11/30/2025|01.02.2026", Kind::DateOrder, 3, "date 2025-11-30 2026-01-02"),
        ("$15|€16", Kind::Units, 3, "integer 15 16"),
        ("45%|0.5", Kind::Units, 3, "decimal(19,1) 45.0 0.5"),
        ("250.01|008.45", Kind::LeadingZeros, 3, "decimal(19,2) 250.01 8.45"),
        ("4.91522E+12", Kind::ShortenedNumbers, 2, "integer 4915220000000"),
        ("1e+40|0.12345678901234567890123", Kind::TooManyDigits, 3, "double 1e40 0.12345678901234568"),
        ("02/02/2024|01/02/2024", Kind::DateOrder, 3, "date 2024-02-02 2024-02-01"),
        ("31.01.25|01.05.31", Kind::TwoDigitYears, 2, "date 2025-01-31 1931-05-01"),
        ("2025-01-31 10:00Z|2025-01-31 11:00", Kind::Offsets, 3, "timestamptz 2025-01-31T10:00:00 2025-01-31T11:00:00"),
        ("2025-01-31 10:00:00.1234567", Kind::Nanoseconds, 2, "timestamp 2025-01-31T10:00:00.123456"),
    ] {
        let why = refusal(column(file), &Options::default());
        let message = why.to_string();
        assert!(matches!(why, ImportError::Ambiguous(_)), "{file}");
        assert!(file.split('|').all(|value| !message.contains(value) || value.len() == 1), "{message}");
        assert!(message.contains(&format!("column \"v\", line {line}:")), "{file}: {message}");
        assert!(message.contains("--column v=text"), "{message}");
        let question = questions(why).remove(0);
        assert_eq!(question.kind, kind, "{file}");
        let answers = question.choices.iter().map(|(choice, _)| values(file, &choices(&format!("v={choice}"))));
        assert_eq!(answers.collect::<Vec<_>>()[0], first_answer);
    }
}

#[test]
fn every_change_of_notation_is_counted() {
    for (file, expected) in [
        ("100-|-5|7", vec![(Code::Signs, 1)]),
        ("+4412|+1|7", vec![(Code::Signs, 2)]),
        ("-0|0", vec![(Code::Signs, 1)]),
        ("1.1|1.10", vec![(Code::TrailingZeros, 1)]),
        ("250.0|250.00|250", vec![(Code::TrailingZeros, 2)]),
        ("12e-3|5.", vec![(Code::Notation, 2)]),
        ("2025-01-31|2025-01-31 10:00", vec![(Code::Midnight, 1)]),
        ("1.10|-2.25|30.00", vec![]),
    ] {
        let plan = plan(&upload(column(file)), &Options::default()).unwrap();
        let has_codes = expected.iter().any(|(code, _)| *code == Code::TrailingZeros);
        assert_eq!(plan.report().to_string().contains("\"v=text\""), has_codes);
        assert_eq!(plan.report().settings().contains(&tabular::Setting::Column), has_codes);
        assert_eq!(counts(&plan), expected, "{file}");
    }
}

#[test]
fn serial_numbers_under_the_name_of_a_date_raise_a_question() {
    let file = "day,start_time,salary\n45688,45688.75,45688\n";
    let asked = questions(refusal(file, &Options::default()));
    assert_eq!(asked.iter().map(|question| question.kind).collect::<Vec<_>>(), [Kind::SpreadsheetDates; 2]);
    let first = plan(&upload(file), &choices("day=spreadsheet-dates start_time=spreadsheet-dates")).unwrap();
    let expected = "day date, start_time timestamp, salary integer / 2025-01-31|2025-01-31T18:00:00|45688";
    assert_eq!(content(&first), expected);
    assert_eq!(import(file, &after(&first, "")), expected);
}

#[test]
fn all_questions_come_from_one_pass_over_every_row() {
    let file = format!("a,b,c\n{}1,01/02/2024,pending\n", "1,01/02/2024,5\n".repeat(30_000));
    let asked = questions(refusal(&file, &Options::default()));
    let places: Vec<_> = asked.iter().map(|question| (&*question.column, question.line)).collect();
    assert_eq!(places, [("b", 2), ("c", 30_002)]);
}

#[test]
fn choices_combine_and_never_lose_digits_silently() {
    for (file, choice, expected) in [
        ("01/02/2024|pending", "month-first+missing:pending", "date 2024-01-02 ~"),
        ("01.02.2024", "month-first", "date 2024-01-02"),
        ("20250131", "date", "date 2025-01-31"),
        ("007|-999", "integer+missing:-999", "integer 7 ~"),
        ("1.5", "decimal(38,4)", "decimal(38,4) 1.5000"),
        ("1.5", "decimal(5,2)", "decimal(5,2) 1.50"),
        (" a |e\u{301}", "verbatim", "text  a  e\u{301}"),
    ] {
        assert_eq!(choice.parse::<ColumnChoice>().unwrap().to_string(), choice);
        assert_eq!(values(file, &choices(&format!("v={choice}"))), expected);
    }
    for (file, choice) in
        [("1.5", "integer"), ("1.55", "decimal(5,1)"), ("100", "decimal(3,1)"), ("2025-01-31 10:00", "date")]
    {
        let why = refusal(column(file), &choices(&format!("v={choice}")));
        assert!(matches!(why, ImportError::Misfits(_)), "{why}");
    }
    for choice in ["", "number", "decimal(39,0)", "nested", "missing:", "text+"] {
        assert!(choice.parse::<ColumnChoice>().is_err(), "{choice}");
    }
    assert!(matches!(refusal(column("1"), &choices("w=text")), ImportError::UnknownColumn { .. }));
}

#[test]
fn files_are_read_as_people_save_them() {
    let plain = "city,amount\nKöln,1.5\n\"a \"\"b\"\", c\",2\n";
    let expected = "city text, amount decimal(19,1) / Köln|1.5 / a \"b\", c|2.0";
    let utf16 = format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin: Vec<u8> = plain.chars().map(|c| c as u8).collect();
    let western = Options { encoding: Some("windows-1252".into()), ..Options::default() };
    let chosen = plan(&upload(latin), &western).unwrap();
    assert_eq!((&*content(&chosen), counts(&chosen)), (expected, vec![(Code::Encoding, 1)]));
    // A byte order mark overrides the table's encoding, which the report then must not name.
    let marked = plan(&upload(format!("\u{feff}{plain}")), &after(&chosen, "")).unwrap();
    assert_eq!((&*content(&marked), counts(&marked)), (expected, vec![]));
    let text = |text: &str| text.as_bytes().to_vec();
    for (file, reported) in [
        (text(plain), vec![]),
        (gzip(plain.as_bytes()), vec![]),
        (utf16, vec![]),
        (text(&format!("Payments\n\n{}", plain.replace('\n', "\r\n"))), vec![(Code::TitleRows, 1)]),
        (text(&plain.replace("\"\"", "\\\"")), vec![(Code::Quoting, 1)]),
        (
            text(&plain.replace("1.5\n", "1.5\n\n,\ncity,amount\n")),
            vec![(Code::EmptyRows, 2), (Code::RepeatedHeaders, 1)],
        ),
        (text(&plain.replace('\n', ",\n")), vec![(Code::EmptyColumns, 1)]),
        (text(&plain.replace(",1.5\n", ",  1.5 \n  ")), vec![(Code::Padding, 1)]),
        (text(&plain.replace('ö', "o\u{308}")), vec![(Code::UnicodeForm, 1)]),
        (text("city;amount\nKöln;1,5\n\"a \"\"b\"\", c\";2\n"), vec![(Code::DecimalComma, 1)]),
    ] {
        let plan = plan(&upload(&file), &Options::default()).unwrap();
        assert_eq!((&*content(&plan), counts(&plan)), (expected, reported));
    }
    for (file, expected) in [
        (",a,A,a_2\n0,x,y,z\n1,u,v,w\n", "column_1 integer, a text, A_3 text, a_2 text / 0|x|y|z / 1|u|v|w"),
        ("a,\"b\nc\"\n1,\"x\n y\"\n", "a integer, b c text / 1|x\n y"),
        ("a,b\n", "a text, b text"),
        ("kind\nx\n\"\"\nkind\n", "kind text / x / ~ / kind"),
    ] {
        assert_eq!(import(file, &Options::default()), expected);
    }
}

#[test]
fn doubtful_rows_and_encodings_are_refused() {
    let none = Options::default();
    assert!(matches!(refusal("\n", &none), ImportError::Empty));
    assert!(matches!(refusal("a,b\n1,2\n3,4,5\n6,7\n", &none), ImportError::LongRow(3)));
    assert!(matches!(refusal("a,b\n1,2\n3,4\n(2 rows)\n", &none), ImportError::ShortRow(4)));
    let undecodable = |file: &[u8], options: &Options| match refusal(file, options) {
        ImportError::File(tabular::FileError::Undecodable { line, .. }) => Some(line),
        _ => None,
    };
    assert_eq!(undecodable(b"a,b\n1,K\xf6ln\n", &none), Some(2));
    assert_eq!(undecodable(b"a,b\n1,K\xc3\xb6ln\n2,K\xf6ln\n", &none), Some(3));

    let cyrillic = b"a,b\n1,\xca\xe8\xe5\xe2\n";
    assert_eq!(undecodable(cyrillic, &none), Some(2));
    let encoding = |name: &str| Options { encoding: Some(name.into()), ..Options::default() };
    assert_eq!(undecodable(cyrillic, &encoding("utf-8")), Some(2));
    let first = plan(&upload(cyrillic), &encoding("windows-1251")).unwrap();
    assert_eq!(import(cyrillic, &after(&first, "")), "a integer, b text / 1|Киев");
    let late = format!("a,b\n{}1,Киев\n", "1,Kyiv\n".repeat(50_000));
    for file in ["a,b\n1,Киев\n", late.as_str()] {
        assert!(matches!(refusal(file, &after(&first, "")), ImportError::File(tabular::FileError::UnexpectedUtf8(_))));
    }

    let totals = "ward,beds\nnorth,1\nsouth,2\nTotal:,3\n";
    let question = questions(refusal(totals, &none)).remove(0);
    assert_eq!((question.kind, question.line), (Kind::Totals, 4));
    for other in ["ward=text", "ward=verbatim", "ward=missing:Total:"] {
        assert_eq!(questions(refusal(totals, &choices(other)))[0].kind, Kind::Totals);
    }
    let kept = plan(&upload(totals), &choices(&format!("ward={}", question.choices[0].0))).unwrap();
    assert!(content(&kept).ends_with("Total:|3"));
    assert_eq!(counts(&kept), [(Code::Totals, 1)]);
    assert_eq!(counts(&plan(&upload(totals), &after(&kept, "")).unwrap()), [(Code::Totals, 1)]);
    let as_text = plan(&upload("ward,beds\nnorth,1\n"), &choices("ward=text")).unwrap();
    assert_eq!(questions(refusal(totals, &after(&as_text, "")))[0].kind, Kind::Totals);
}

#[test]
fn file_without_header_row_needs_names_and_keeps_its_first_row() {
    let file = "ann@ada.example,1\nbob@ada.example,2\n";
    assert!(matches!(refusal(file, &Options::default()), ImportError::NoHeader));
    let named =
        |names: &str| Options { header: Some(names.split(',').map(Into::into).collect()), ..Options::default() };
    let first = plan(&upload(file), &named("email,n")).unwrap();
    let expected = "email text, n integer / ann@ada.example|1 / bob@ada.example|2";
    assert_eq!(content(&first), expected);
    assert_eq!(import(file, &after(&first, "")), expected);
    assert_eq!(import("0,1\n5,6\n", &named("0,1")), "0 integer, 1 integer / 5|6");
    for names in ["email", "a,b,c"] {
        assert!(matches!(refusal(file, &named(names)), ImportError::HeaderLength(_)), "{names}");
    }
}

#[test]
fn refresh_keeps_the_agreed_types_and_readings() {
    let refresh =
        |first: &str, chosen: &str| after(&plan(&upload(column(first)), &Options::default()).unwrap(), chosen);
    for (first, second, expected) in [
        ("1.25", "3|4.500", "decimal(19,2) 3.00 4.50"),
        ("007", "12|NA", "text 12 NA"),
        ("2025-01-31", "|NA", "date ~ ~"),
        ("12/31/2025", "01/02/2026", "date 2026-01-02"),
        ("1,5", "1.234", "decimal(19,1) 1234.0"),
    ] {
        assert_eq!(values(second, &refresh(first, "")), expected);
    }
    for (first, second, kind) in [
        ("1", "2|2.5", Kind::Misfit),
        ("1.5", "2|2.55", Kind::Misfit),
        ("1", "2|pending", Kind::Misfit),
        ("1", "2|007", Kind::LeadingZeros),
        ("€1", "2|$2", Kind::Units),
        ("2025-01-31", "2025-01-31|2025-01-31 10:00", Kind::Misfit),
        ("12/31/2025", "01/02/2026|31/12/2025", Kind::Misfit),
        ("02/02/2025", "03/03/2025|01/02/2026", Kind::DateOrder),
    ] {
        let question = questions(refusal(column(second), &refresh(first, ""))).remove(0);
        assert_eq!((question.kind, question.line), (kind, 3), "{second}");
        for (choice, _) in question.choices {
            plan(&upload(column(second)), &refresh(first, &format!("v={choice}"))).unwrap();
        }
    }

    let first = plan(&upload("a,b\n1,x\n"), &Options::default()).unwrap();
    let same = plan(&upload("B,a\ny,2\nz,3\n"), &after(&first, "")).unwrap();
    assert_eq!(content(&same), "a integer, b text / 2|y / 3|z");
    assert_eq!((same.fingerprint(), same.changes()), (first.fingerprint(), &[][..]));
    let file = "c,a\nx,2.5\n";
    assert!(matches!(refusal(file, &after(&first, "")), ImportError::MissingColumn(name) if name == "b"));
    let changed = plan(&upload(file), &after(&first, "a=decimal b=removed")).unwrap();
    assert_eq!(content(&changed), "a decimal(19,1), c text / 2.5|x");
    assert_eq!(changed.changes().len(), 3);
    assert_ne!(changed.fingerprint(), first.fingerprint());

    let shared = Schema::from_columns([("v".to_owned(), "decimal(18,2)".parse().unwrap())]);
    let options = Options { agreed: Some(shared), ..Options::default() };
    assert_eq!(import("v\n7\n", &options), "v decimal(18,2) / 7.00");
}

#[test]
fn workbook_cells_keep_all_digits() {
    let rows: &[&[&str]] = &[
        &["id", "seen", "share", "price"],
        &[r#"s="2"><v>7</v>"#, r#"s="1"><v>45688.500001</v>"#, "><v>0.30000000000000004</v>", "><v>1.234</v>"],
        &["A8", r#"s="1"><v>45689</v>"#, "><v>1</v>", r#"t="e"><v>#DIV/0!</v>"#],
    ];
    let book = workbook(&[("Data", "visible", rows)]);
    let found = plan(&upload(&book), &Options::default()).unwrap();
    let expected = "id text, seen timestamp, share double, price decimal(19,3) / \
                    000007|2025-01-31T12:00:00.086|0.30000000000000004|1.234 / A8|2025-02-01T00:00:00|1.0|~";
    assert_eq!(content(&found), expected);
    assert!(counts(&found).contains(&(Code::UnreadableCells, 1)));

    let long = workbook(&[("Data", "visible", &[&["card"], &["><v>12345678901234567</v>"]])]);
    assert_eq!(questions(refusal(&long, &Options::default()))[0].kind, Kind::ShortenedNumbers);
    assert_eq!(counts(&plan(&upload(&long), &choices("card=text")).unwrap()), [(Code::Rounded, 1)]);

    let uncomputed: &[&[&str]] = &[&["a", "b"], &["x", "><f>1+1</f>"]];
    let book = workbook(&[("Data", "visible", rows), ("Sums", "visible", uncomputed)]);
    assert!(matches!(refusal(&book, &Options::default()), ImportError::SeveralSheets(_)));
    let sheet = |name: &str| Options { sheet: Some(name.into()), ..Options::default() };
    assert_eq!(import(&book, &sheet("Data")), expected);
    assert_eq!(questions(refusal(&book, &sheet("Sums")))[0].kind, Kind::UnreadableCells);
}

#[test]
fn d171_unquoted_null_is_missing_in_text_and_other_words_are_values() {
    let file = r#"DE|NULL|\N| null|"NULL"| "\N"|NA|None|Null"#;
    for (choice, expected) in [
        ("", r"text DE ~ ~ ~ NULL \N NA None Null"),
        ("v=keep-null", r"text DE NULL \N null NULL \N NA None Null"),
        ("v=verbatim", r"text DE NULL \N  null NULL \N NA None Null"),
        ("v=missing:NA+missing:NULL", r"text DE ~ ~ ~ ~ \N ~ None Null"),
    ] {
        assert_eq!(values(file, &choices(choice)), expected, "{choice}");
        let first = plan(&upload(column(file)), &choices(choice)).unwrap();
        assert_eq!(values(file, &after(&first, "")), expected, "{choice}");
    }
    let found = text_plan(file, "");
    assert_eq!(counts(&found), [(Code::MissingWords, 3), (Code::KeptWords, 5), (Code::Padding, 1)]);
    assert_eq!(found.report().columns[1].missing, Some(3));
    assert_eq!(values(r#"1|NULL|"NULL""#, &choices("v=keep-null")), "integer 1 ~ ~");

    // Parquet has real nulls, so its strings stay as they are.
    let stored = plan(&upload(written(&found, 0)), &Options::default()).unwrap();
    assert_eq!((content(&stored), counts(&stored)), (content(&found), vec![(Code::KeptWords, 5)]));
}

#[test]
fn quoting_is_tracked_for_each_field_of_a_long_file() {
    let rows = "1,\"a,\n\"\"b\"\"\",\"NULL\",NULL\n\n2,NULL, NULL,\"NULL\"\n".repeat(5000);
    let expected = " / 1|a,\n\"b\"|NULL|~ / 2|~|~|NULL".repeat(5000);
    let found = import(format!("n,a,b,c\n{rows}"), &Options::default());
    assert!(found == format!("n integer, a text, b text, c text{expected}"));
}

#[test]
fn text_that_resembles_numbers_or_dates_is_a_question() {
    let sample = |file: &str| {
        let options = Options { header: Some(vec!["key".into(), "v".into()]), ..Options::default() };
        let asked = plan(&upload(column(file)), &options).err().map(|why| questions(why).remove(0).kind);
        let found = counts(&plan(&upload(column(file)), &Options { is_sample: true, ..options }).unwrap());
        assert_eq!(asked, (!found.is_empty()).then_some(Kind::Lookalikes));
        found
    };
    for (file, noted) in [
        ("1.50 EUR|1 200,00 EUR", 2),
        ("CHF 1.50|CHF 20.00", 2),
        ("70kg|80.5kg|9kg|75", 3),
        ("02JAN2025|31DEC2024:10:00:00", 2),
        ("2025-01-31 10:00 PST", 1),
        ("P17|P18", 0),
        ("12B|7A", 0),
        ("1st|2nd|3rd", 0),
        ("12 Main St|1.50 EUR", 0),
    ] {
        assert_eq!(sample(file), Vec::from_iter((noted > 0).then_some((Code::Lookalikes, noted))), "{file}");
        assert_eq!(counts(&text_plan(file, "v=text")), []);
    }
    let long: Vec<String> = (0..20_000).map(|amount| format!("{amount} EUR")).collect();
    assert_eq!(sample(&long.join("|")), [(Code::Lookalikes, 20_000)]);
}

#[test]
fn d171_rows_between_stray_quotation_marks_are_refused() {
    let file = "n\titem\tamount\n1\t\"Deluxe lamp\t10\n2\tChair\t20\n\n3\tMonitor 24\"\t30\n4\tDesk\t40\n";
    let question = questions(refusal(file, &Options::default())).remove(0);
    assert_eq!((question.kind, &*question.column, question.line), (Kind::SwallowedRows, "item", 2));
    let [unquoted, quoted] =
        [0, 1].map(|at| plan(&upload(file), &choices(&format!("item={}", question.choices[at].0))).unwrap());
    assert!(content(&unquoted).ends_with("1|\"Deluxe lamp|10 / 2|Chair|20 / 3|Monitor 24\"|30 / 4|Desk|40"));
    assert_eq!(questions(refusal(file, &after(&unquoted, "")))[0].kind, Kind::SwallowedRows);
    assert!(import("n,item,amount\n1,\"a \"\"b\"\"\",2\n", &after(&unquoted, "")).ends_with("1|a \"b\"|2"));
    assert_eq!(import(file, &after(&quoted, "")), content(&quoted));
    assert_eq!(import(file, &after(&quoted, "n=unquoted")), content(&unquoted));
    assert_eq!((quoted.report().rows, counts(&quoted).pop()), (2, Some((Code::Quoting, 2))));

    let open = "n,item\n1, \"lamp\n2,desk\n";
    assert!(refusal(open, &Options::default()).settings().contains(&tabular::Setting::Unquoted));
    assert_eq!(
        import(open, &Options { is_unquoted: true, ..Options::default() }),
        "n integer, item text / 1|\"lamp / 2|desk"
    );

    for addresses in ["1,\"Main St,\nBonn\"\n", "1,\"Main St\nAustin, TX\"\n2,\"Box 7\nBonn\"\n"] {
        plan(&upload(format!("n,address\n{addresses}")), &Options::default()).unwrap();
    }
}

#[test]
fn d171_owner_can_leave_out_total_rows() {
    let file = "ward,kind,beds\nnorth,Total,1\nsouth,a,2\nTotal: Account,--,3\n";
    let expected = "ward text, kind text, beds integer / north|Total|1 / south|a|2";
    let question = questions(refusal(file, &Options::default())).remove(0);
    let dropped = plan(&upload(file), &choices(&format!("ward={} kind=drop-totals", question.choices[1].0))).unwrap();
    assert_eq!((&*content(&dropped), counts(&dropped)), (expected, vec![(Code::DroppedRows, 1)]));
    assert_eq!(import(file, &after(&dropped, "")), expected);
    assert!(import(file, &after(&dropped, "ward=keep-totals")).ends_with("Total: Account|--|3"));
    assert!(matches!(refusal(written(&dropped, 0), &after(&dropped, "")), ImportError::ParquetRows(_)));

    for (label, choice) in [("", "ward=drop-empty"), ("All", "ward=drop-empty+missing:All")] {
        let file = file.replace("Total: Account", label).replace("north,Total", "north,b");
        let first = plan(&upload(&file), &choices(choice)).unwrap();
        let removed = plan(&upload(&file), &after(&first, "ward=removed")).unwrap();
        let restored = plan(&upload(&file), &after(&removed, "ward=text")).unwrap();
        assert_eq!(content(&removed), "kind text, beds integer / b|1 / a|2");
        assert_eq!((first.report().rows, restored.report().rows), (2, 2));
    }
    assert_eq!(questions(refusal(file, &choices("ward=removed")))[0].kind, Kind::Totals);
    let both = plan(&upload(file), &choices("ward=removed+drop-totals")).unwrap();
    assert_eq!(import(file, &after(&both, "")), "kind text, beds integer / Total|1 / a|2");
}

#[test]
fn d171_column_stays_left_out_until_the_owner_gives_it_a_type() {
    let text = "n,SSN\n1,123456789\n2,pending\n";
    let parquet = written(&plan(&upload(text), &choices("ssn=text")).unwrap(), 0);
    for file in [text.as_bytes(), &parquet] {
        let first = plan(&upload(file), &choices("ssn=removed")).unwrap();
        assert_eq!((&*content(&first), counts(&first)), ("n integer / 1 / 2", vec![(Code::RemovedColumns, 1)]));
        assert!(!String::from_utf8_lossy(&written(&first, 0)).contains("123456789"));
        let without = plan(&upload("n\n3\n"), &after(&first, "ssn=removed")).unwrap();
        for choice in ["", "ssn=quoted", "ssn=text+removed"] {
            assert_eq!(import(file, &after(&without, choice)), content(&first));
        }
        let restored = plan(&upload(file), &after(&first, "ssn=text")).unwrap();
        assert_eq!(import(file, &after(&restored, "")), "n integer, SSN text / 1|123456789 / 2|pending");
        let again = plan(&upload(file), &after(&restored, "ssn=removed")).unwrap();
        assert_eq!(again.changes(), ["Column \"SSN\" is removed."]);
        assert!(matches!(refusal(file, &choices("n=removed ssn=removed")), ImportError::AllRemoved));
    }
}

#[test]
fn d171_refresh_that_empties_a_table_warns() {
    let first = plan(&upload("a,b\n1,x\n"), &Options::default()).unwrap();
    let emptied = plan(&upload("a,b\n"), &Options { allows_empty: true, ..after(&first, "") }).unwrap();
    assert_eq!(content(&emptied), "a integer, b text");
    assert!(first.changes().is_empty() && emptied.changes()[0].contains("no rows"));
}

#[test]
fn d171_values_under_merged_cells_are_not_stored() {
    let covered = r#"s="0"><v>9</v>"#;
    let rows: &[&[&str]] = &[
        &["a", "b", "c"],
        &["><v>1</v>", "><v>8</v>", "w"],
        &[covered, covered, "x"],
        &["><v>2</v>", "><v>3</v>", "y"],
        &[covered, "><v>4</v>", "z"],
    ];
    let found = plan(&upload(workbook(&[("Data", "visible", rows)])), &Options::default()).unwrap();
    assert_eq!(content(&found), "a integer, b integer, c text / 1|~|w / ~|~|x / 2|3|y / ~|4|z");
    assert_eq!(counts(&found), [(Code::MergedCells, 2); 3]);
}

#[test]
fn d171_inferred_decimals_leave_room_for_exact_products() {
    for (file, choice, expected) in [
        ("1250000.25", "", "decimal(19,2) 1250000.25"),
        ("0.0003", "", "decimal(19,5) 0.00030"),
        ("1.0912345678", "", "decimal(19,11) 1.09123456780"),
        ("7", "v=decimal", "decimal(18,0) 7"),
    ] {
        assert_eq!(values(file, &choices(choice)), expected);
        let first = plan(&upload(column(file)), &choices(choice)).unwrap();
        assert_eq!(values(file, &after(&first, "v=decimal")), expected);
    }
    let previous = plan(&upload(column("0.0003")), &choices("v=decimal(18,4)")).unwrap();
    for choice in ["", "v=decimal"] {
        assert_eq!(values("0.0007", &after(&previous, choice)), "decimal(18,4) 0.0007");
    }
}
