//! Tests that gzip, workbooks and Parquet are read like CSV, and that damaged files are rejected.

use std::{
    fs::File,
    io::{Cursor, Write as _},
};

use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};
use tabular::{
    CellChange, FileError, FileFormat, FileNote, KeyNote, LeftOut, Letters, Reason, Source, Table, TableWarning,
    convert, convert_leaving_out, guess,
};
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use super::{FILE, TEXT, converted, payments, table_from_json};

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn parquet_path(name: &str) -> String {
    format!("{}/tests/files/parquet/{name}.parquet", env!("CARGO_MANIFEST_DIR"))
}

pub(super) fn parquet(name: &str) -> Vec<u8> {
    std::fs::read(parquet_path(name)).unwrap()
}

/// The start of a cell that is merged with the first cell of the row above it. Such cells must come first in their row.
const MERGED: &str = r#"s="0">"#;

/// Builds a workbook from each sheet's name, state and rows. A cell is a string, or `ATTRIBUTES>CONTENT` of its XML.
/// Style 1 is a date, and style 2 pads with zeros. The parts are not compressed, so that tests can damage them.
pub(super) fn workbook(sheets: &[(&str, &str, &[&[&str]])]) -> Vec<u8> {
    edited_workbook(sheets, |xml| xml)
}

/// Like [`workbook`], but passes each sheet's XML through `edit`.
pub(super) fn edited_workbook(sheets: &[(&str, &str, &[&[&str]])], edit: impl Fn(String) -> String) -> Vec<u8> {
    const TYPES: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let cell = |cell: &&str| match cell.contains('>') {
        true => format!("<c {cell}</c>"),
        false => format!(r#"<c t="inlineStr"><is><t>{cell}</t></is></c>"#),
    };
    let row = |row: &&[&str]| format!("<row>{}</row>", row.iter().map(cell).collect::<String>());
    let mut parts = Vec::new();
    let mut listed = String::new();
    let mut links = String::new();
    for (at, (name, state, rows)) in sheets.iter().enumerate() {
        listed += &format!(r#"<sheet name="{name}" state="{state}" r:id="r{at}"/>"#);
        links += &format!(r#"<Relationship Id="r{at}" Type="{TYPES}/worksheet" Target="sheet{at}.xml"/>"#);
        let range = |(row, above): (&&[&str], u32)| match row.iter().take_while(|cell| cell.starts_with(MERGED)).count()
        {
            0 => String::new(),
            width => format!(r#"<mergeCell ref="A{above}:{}{}"/>"#, char::from(b'@' + width as u8), above + 1),
        };
        let merged: String = rows.iter().zip(0..).map(range).collect();
        let rows: String = rows.iter().map(row).collect();
        parts.push((
            format!("xl/sheet{at}.xml"),
            edit(format!("<worksheet><sheetData>{rows}</sheetData><mergeCells>{merged}</mergeCells></worksheet>")),
        ));
    }
    let root = format!(r#"<Relationship Id="r" Type="{TYPES}/officeDocument" Target="xl/workbook.xml"/>"#);
    let styles = r#"<styleSheet><numFmts><numFmt numFmtId="164" formatCode="000000"/></numFmts>
        <cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="164"/></cellXfs></styleSheet>"#;
    parts.extend([
        ("_rels/.rels".into(), format!("<Relationships>{root}</Relationships>")),
        ("xl/workbook.xml".into(), format!("<workbook><sheets>{listed}</sheets></workbook>")),
        ("xl/_rels/workbook.xml.rels".into(), format!("<Relationships>{links}</Relationships>")),
        ("xl/styles.xml".into(), styles.into()),
    ]);
    archive(&parts, CompressionMethod::Stored)
}

fn archive(parts: &[(String, String)], method: CompressionMethod) -> Vec<u8> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in parts {
        let options = SimpleFileOptions::default().compression_method(method);
        archive.start_file(name.as_str(), options).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

const PAYMENTS: &[&[&str]] = &[
    &["Payments 2025"],
    &["email", "day", "Ort", "Betrag (EUR)"],
    &["ann@ada.example", r#"s="1"><v>45688.75</v>"#, "Köln", "><f>2469/2</f><v>1234.5</v>"],
    &["bob@ada.example", "01.02.2025", ">", "><v>7</v>"],
];

pub(super) fn described(person: &str, kind: &str, columns: &Value) -> Table {
    table_from_json(json!({
        "data": "ada/t", "budget": "privacy", "person": { "column": person, "kind": kind }, "rows": "one",
        "columns": columns,
    }))
}

/// Converts a file, and returns its rows and the notes about the file.
pub(super) fn read<'a>(table: &Table, source: impl Into<Source<'a>>) -> (String, Vec<FileNote>) {
    let mut text = Vec::new();
    let summary = convert(table, source, &mut text).unwrap();
    let notes = summary.warnings.into_iter().filter_map(|warning| match warning {
        TableWarning::File(note) => Some(note),
        _ => None,
    });
    let text = String::from_utf8(text).unwrap();
    (text.split_once('\n').unwrap().1.to_owned(), notes.collect())
}

fn cells(column: &str, change: CellChange, cells: u64) -> FileNote {
    let column = column.into();
    FileNote::Cells { column, change, cells }
}

#[test]
fn gzip_and_workbook_convert_like_csv() {
    let (first, second) = FILE.as_bytes().split_at(50);
    for file in
        [gzip(FILE.as_bytes()), [gzip(first), gzip(second)].concat(), workbook(&[("Data", "visible", PAYMENTS)])]
    {
        assert_eq!(converted(&payments(), &file).unwrap(), TEXT);
        let found = guess(file.as_slice(), u64::MAX, None).unwrap();
        assert_eq!((found.person, found.rows), (Some(0), 2));
    }
}

#[test]
fn header_rows_of_concatenated_files_are_not_people() {
    let file = [gzip(b"id\nA1\n"), gzip("\u{feff}id\nA2\n".as_bytes())].concat();
    let (rows, notes) = read(&described("id", "id", &json!({})), file.as_slice());
    assert_eq!((rows.as_str(), notes), ("A1\nA2\n", vec![FileNote::RepeatedHeaders { rows: 1 }]));
}

#[test]
fn rows_that_are_lost_or_shifted_are_reported() {
    let table = described("id", "id", &json!({ "n": { "type": "integer", "least": 0, "most": 9 } }));
    for (file, rows, note) in [
        ("A,1\nB,2\n\nid,n\nx,3\n", "x\t3\n", Some(FileNote::AboveHeader { rows: 2, line: 4 })),
        ("id,n,note\nA,1,\nB,2,500,\n", "A\t1\nB\t2\n", Some(FileNote::ExtraSeparators { rows: 1, line: 3 })),
        ("id,n\nA,1,\nB,2,\n", "A\t1\nB\t2\n", None),
        ("id,n,to\nA,1,\"Flat 2\nMain St, Bonn, DE\"\n", "A\t1\n", Some(FileNote::QuotedRows { rows: 1, line: 2 })),
        ("id,n,note\nA,1,\"a, b\nc\"\n", "A\t1\n", None),
    ] {
        assert_eq!(read(&table, file.as_bytes()), (rows.to_owned(), Vec::from_iter(note)));
    }
}

#[test]
fn d171_rows_between_stray_quotation_marks_need_an_option() {
    let table = described("id", "id", &json!({ "n": { "type": "integer", "least": 0, "most": 9 } }));
    let file = b"id,n,note\nA,1,\"\nB,2,\nC,3,\"\n";
    let root = super::exports::folder(&[("0.csv", file), ("1.csv", b"id,n,note\n")]);
    let folder = || Source::folder(tabular::PartFolder::open(root.path()).unwrap());
    let sources: [&dyn Fn() -> Source<'static>; 2] = [&|| file.as_slice().into(), &folder];
    for source in sources {
        let Err(FileError::Misfits(misfits)) = convert(&table, source(), Vec::new()) else { panic!("rows were lost") };
        assert_eq!((misfits.first[0].line, &misfits.first[0].reason), (2, &Reason::SwallowedRows));
        let accepted = convert_leaving_out(&table, source(), Vec::new()).unwrap();
        assert!(accepted.warnings.contains(&TableWarning::File(FileNote::QuotedRows { rows: 2, line: 2 })));
        assert_eq!(read(&table, source().with_quotes(false)).0, "A\t1\nB\t2\nC\t3\n");
    }
}

#[test]
fn d171_queries_do_not_read_values_under_merged_cells() {
    let table = described("id", "id", &json!({ "n": { "type": "integer", "least": 0, "most": 9 } }));
    let rows: &[&[&str]] = &[&["n", "id"], &["><v>1</v>", "A"], &[r#"s="0"><v>9</v>"#, "B"]];
    let found = read(&table, workbook(&[("Data", "visible", rows)]).as_slice());
    assert_eq!(
        found,
        ("A\t1\nB\t\n".to_owned(), vec![cells("n", CellChange::Merged, 1), cells("n", CellChange::Hidden, 1)])
    );
}

#[test]
fn header_row_is_found_below_titles_and_beside_notes() {
    let beside: &[&[&str]] = &[&["email", "n"], &["a@ada.example", "1", ">", ">", "check"], &["b@ada.example", "2"]];
    for file in [
        b"Exported by,Ann Birch,\nemail,n,ward\na@ada.example,1,heart\nb@ada.example,2,heart\n".to_vec(),
        b"email,n\na@ada.example,1,\nb@ada.example,2,\n".to_vec(),
        workbook(&[("Data", "visible", beside)]),
    ] {
        let found = guess(file.as_slice(), u64::MAX, None).unwrap();
        assert_eq!((found.columns[1].header.as_str(), found.rows), ("n", 2));
    }
}

#[test]
fn column_without_values_is_reported_with_its_cause() {
    let rows: &[&[&str]] = &[&["email", "total"], &["ann@ada.example", "><f>1+1</f>"]];
    let found = guess(workbook(&[("Data", "visible", rows)]).as_slice(), u64::MAX, None).unwrap();
    let omitted = TableWarning::LeftOut { column: "total".into(), why: LeftOut::Empty };
    let cause = TableWarning::File(cells("total", CellChange::NoFormulaResult, 1));
    assert_eq!(found.warnings(), [cause, omitted]);

    let rows: &[&[&str]] = &[&["ward", "email"], &["heart", "a@ada.example"], &[MERGED, "b@ada.example"]];
    let found = guess(workbook(&[("Data", "visible", rows)]).as_slice(), u64::MAX, None).unwrap();
    assert_eq!(found.columns[0].values, Err(LeftOut::MergedCells));
    assert_eq!(found.notes, [TableWarning::File(cells("ward", CellChange::Merged, 1))]);
}

#[test]
fn workbook_cells_keep_their_meaning_or_are_reported() {
    let rows: &[&[&str]] = &[
        &["id", "amount", "day", "paid"],
        &[r#"s="2"><v>123</v>"#, "><v>1.234</v>", r#"s="1"><v>-5</v>"#, r#"t="b"><v>1</v>"#],
        &["><v>999999999999999</v>", "><v>0.30000000000000004</v>", r#"t="e"><v>#DIV/0!</v>"#],
        &["><v>7</v>", "><f>1+1</f>", r#"s="1"><v>61</v>"#],
    ];
    let columns = json!({
        "amount": { "type": "integer", "least": 0, "most": 5000, "decimals": 3 },
        "day": { "type": "date", "least": "1899-01-01", "most": "2025-12-31" },
        "paid": { "type": "text", "choices": ["true", "false"] },
    });
    let table = described("id", "id", &columns);
    let (text, notes) = read(&table, workbook(&[("Data", "visible", rows)]).as_slice());
    assert_eq!(text, "000123\t1.234\t\ttrue\n999999999999999\t0.300\t\t\n7\t\t1900-03-01\t\n");
    let expected = [
        cells("amount", CellChange::NoFormulaResult, 1),
        cells("day", CellChange::FormulaError, 1),
        cells("day", CellChange::InvalidDate, 1),
    ];
    assert_eq!(notes, expected);

    let rounded = workbook(&[("Data", "visible", &[rows[0], &[], &["><v>4111111111111110</v>"]])]);
    let Err(FileError::Misfits(misfits)) = converted(&table, &rounded) else { panic!("a rounded ID was accepted") };
    assert_eq!((misfits.first[0].line, &misfits.first[0].reason), (3, &Reason::Shortened));
}

#[test]
fn choice_of_sheet_is_reported_and_recorded() {
    let old: &[&[&str]] = &[PAYMENTS[1], PAYMENTS[3], PAYMENTS[3], PAYMENTS[3], PAYMENTS[3]];
    let file = workbook(&[
        ("Old", "hidden", old),
        ("Cover", "visible", &[&["Read me"]]),
        ("Data", "visible", PAYMENTS),
        ("Empty", "visible", &[]),
    ]);
    let found = guess(file.as_slice(), u64::MAX, None).unwrap();
    let note = FileNote::Sheets {
        read: "Data".into(),
        others: vec!["Old".into(), "Cover".into()],
        hidden: 1,
        has_rivals: false,
    };
    assert!(found.warnings().contains(&TableWarning::File(note)));
    assert_eq!(found.table("ada/t", "privacy").unwrap().sheet.as_deref(), Some("Data"));

    let mut table = payments();
    table.sheet = Some("old".into());
    assert_eq!(read(&table, file.as_slice()).0.lines().count(), 4);
    assert_ne!(table.file_schema(), payments().file_schema());
    let renamed = FileNote::RenamedSheet { described: "old".into(), read: "May".into() };
    assert_eq!(
        read(&table, workbook(&[("May", "visible", PAYMENTS)]).as_slice()).1,
        [renamed, FileNote::AboveHeader { rows: 1, line: 2 }]
    );
    table.sheet = Some("June".into());
    assert!(matches!(converted(&table, &file), Err(FileError::UnknownSheet { .. })));
}

fn typed_table() -> Table {
    let date = json!({ "type": "date", "least": "1960-01-01", "most": "2025-12-31", "timeZone": "America/New_York" });
    let number = json!({ "type": "integer", "least": -1, "most": 5000, "decimals": 3 });
    let columns = json!({
        "day": date, "seen": date, "wall": date, "price": number, "dose": number,
        "paid": { "type": "text", "choices": ["true", "false"] },
        "ward": { "type": "text", "choices": ["Köln", "Bad Ems"] },
    });
    described("id", "id", &columns)
}

#[test]
fn parquet_values_keep_their_meaning() {
    let expected = "18446744073709551615\t1969-12-31\t2025-02-28\t1969-12-31\t1.234\t0.100\ttrue\tKöln\n\
                    2\t\t\t\t-0.050\t1001.000\tfalse\tBad Ems\n\
                    3\t\t2025-03-01\t2025-03-01\t\t\t\t\n";
    let notes = vec![cells("day", CellChange::InvalidDate, 1), cells("ward", CellChange::LineBreak, 1)];
    for codec in ["snappy", "gzip", "zstd", "brotli", "lz4"] {
        let in_place = Source::file(File::open(parquet_path(codec)).unwrap());
        assert_eq!(read(&typed_table(), in_place), (expected.to_owned(), notes.clone()));
        assert_eq!(read(&typed_table(), parquet(codec).as_slice()).0, expected);
    }

    let file = parquet("snappy");
    let mut text = Vec::new();
    let summary = convert(&described("email_hash", "email-sha256", &json!({})), file.as_slice(), &mut text).unwrap();
    let ann = hex::encode(crypto::sha256(b"ann@ada.example"));
    assert_eq!(String::from_utf8(text).unwrap().lines().nth(1), Some(ann.as_str()));
    assert!(summary.warnings.contains(&TableWarning::Key(KeyNote::Placeholders { rows: 1 })));
    let Err(FileError::Misfits(misfits)) = converted(&described("rounded", "id", &json!({})), &file) else {
        panic!("a rounded ID was accepted")
    };
    assert_eq!((misfits.total, &misfits.first[0].reason), (1, &Reason::Shortened));
}

#[test]
fn unsupported_files_and_bombs_are_rejected() {
    let error = |file: &[u8]| guess(file, u64::MAX, None).unwrap_err();
    let document = archive(&[("content.xml".into(), "<a/>".into())], CompressionMethod::Stored);
    assert!(matches!(error(&document), FileError::NotText(_)));

    // The archive's directory claims that the only part has 4 GB.
    let mut claiming = document;
    let directory = claiming.windows(4).position(|bytes| bytes == b"PK\x01\x02").unwrap();
    claiming[directory + 27] = 0xf0;
    // A workbook is only decompressed, so that this test does not parse 20 MB of text.
    let expanding = [gzip(b"PK\x03\x04"), gzip(&[0; 1 << 20]).repeat(300)].concat();
    for (file, format) in [
        (parquet("large-page"), FileFormat::Parquet),
        (parquet("many-rows"), FileFormat::Parquet),
        (claiming, FileFormat::Workbook),
        (expanding, FileFormat::Gzip),
    ] {
        let error = error(&file);
        assert!(matches!(error, FileError::Expansion(found) if found == format), "{error}");
    }
}

#[test]
fn harmless_quirks_of_writers_are_not_damage() {
    // The time in a part's local header differs from the archive's directory.
    let mut book = workbook(&[("Data", "visible", PAYMENTS)]);
    book[10] ^= 1;
    assert_eq!(converted(&payments(), &book).unwrap(), TEXT);

    // After the first column's data offset (field 9), insert a dictionary offset of zero (field 11) and a list
    // (field 15), as Dremio writes them. The statistics then follow as field 20.
    let mut file = parquet("nested");
    let at = file.windows(3).position(|bytes| bytes == b"\x26\x08\x3c").unwrap() + 2;
    file.splice(at..=at, *b"\x26\0\x49\x1c\x15\0\0\x5c");
    let tail = file.len() - 8;
    let length = file[tail..].first_chunk_mut().unwrap();
    *length = (u32::from_le_bytes(*length) + 7).to_le_bytes();
    assert_eq!(read(&described("id", "id", &json!({})), file.as_slice()).0, "1\n");
}

#[test]
fn damaged_files_are_rejected() {
    let compressed = gzip(FILE.as_bytes());
    let book = workbook(&[("Data", "visible", PAYMENTS)]);
    let mut altered = book.clone();
    let digit = book.windows(6).position(|bytes| bytes == b"1234.5").unwrap();
    altered[digit] = b'4';
    let columns = parquet("snappy");
    for (file, format) in [
        (&compressed[..compressed.len() - 4], FileFormat::Gzip),
        (&book[..book.len() - 30], FileFormat::Workbook),
        (&altered, FileFormat::Workbook),
        (&columns[..columns.len() - 1], FileFormat::Parquet),
    ] {
        let error = converted(&payments(), file).unwrap_err();
        assert!(matches!(error, FileError::Damaged(found) if found == format), "{error}");
    }

    // Parquet has no mandatory checksum, so only some damage is detected, but none may end the process.
    let table = typed_table();
    let intact = parquet("zstd");
    let is_rejected = |at: &usize| {
        let mut file = intact.clone();
        file[*at] ^= 0xff;
        convert_leaving_out(&table, file.as_slice(), Vec::new()).is_err()
    };
    let places = (0..intact.len()).step_by(7);
    assert!(places.clone().filter(is_rejected).count() * 4 > places.count());
}

#[test]
fn other_encodings_are_refused_unless_chosen() {
    let file = [&b"email,city\n"[..], b"ann@ada.example,\xa3\xf3d\x9f\n"].concat();
    let mut table = described("email", "email", &json!({ "city": { "type": "text", "choices": ["Łódź", "£ódŸ"] } }));
    let refused_line = |table: &Table, file: &[u8]| match convert_leaving_out(table, file, Vec::new()) {
        Err(FileError::Undecodable { line, .. }) => Some(line),
        _ => None,
    };
    assert_eq!(refused_line(&table, &file), Some(2));
    assert!(matches!(guess(file.as_slice(), u64::MAX, None), Err(FileError::Undecodable { line: 2, .. })));
    // The bytes are far from the start, and would be UTF-8 without the separator between them.
    let late = [&b"email,city\n"[..], &b"ann@ada.example,\n".repeat(20_000), b"\"b\nb\xc3\",\xa9\n"].concat();
    assert_eq!(refused_line(&table, &late), Some(20_003));
    let utf16: Vec<u8> = "email,city\nann@ada.example,Łódź\n".encode_utf16().flat_map(u16::to_be_bytes).collect();
    let chosen = |encoding: &str| Table { encoding: Some(encoding.into()), ..table.clone() };
    assert_eq!(converted(&chosen("utf-16be"), &utf16).unwrap(), "email\tcity\nann@ada.example\tŁódź\n");
    assert_eq!(refused_line(&chosen("shift_jis"), &file), Some(2));
    // A description without an encoding leaves it to the source.
    let mut text = Vec::new();
    convert(&table, Source::from(file.as_slice()).with_encoding(Some("windows-1252".into())), &mut text).unwrap();
    assert_eq!(text, "email\tcity\nann@ada.example\t£ódŸ\n".as_bytes());

    let source = Source::from(file.as_slice()).with_encoding(Some("windows-1250".into()));
    table.encoding = guess(source, u64::MAX, None).unwrap().table("ada/t", "privacy").unwrap().encoding;
    let right = ("ann@ada.example\tŁódź\n".to_owned(), Vec::new());
    assert_eq!(read(&table, file.as_slice()), right);
    assert_eq!(read(&table, "\u{feff}email,city\nann@ada.example,Łódź\n".as_bytes()), right);
    // UTF-8 is refused wherever its letters are, and despite a stray byte.
    let letters = "ann@ada.example,Łódź\n";
    let late = format!("email,city\n{}{letters}", "ann@ada.example,\n".repeat(20_000)).into_bytes();
    let stray = [format!("email,city\n{}", letters.repeat(9)).as_bytes(), b"bo@ada.example,\xa3\n"].concat();
    for unmarked in [format!("email,city\n{letters}").into_bytes(), late, stray] {
        let refused = convert_leaving_out(&table, unmarked.as_slice(), Vec::new());
        assert!(matches!(refused, Err(FileError::UnexpectedUtf8("windows-1250"))));
    }
    table.encoding = Some("polish".into());
    assert_eq!(table.check().unwrap_err().field, "table.encoding");
}

#[test]
fn utf16_without_a_mark_is_refused_with_the_encoding_that_reads_it() {
    let table = described("id", "id", &json!({ "city": { "type": "text", "choices": ["Köln"] } }));
    let chosen = |encoding: Option<&str>| Table { encoding: encoding.map(str::to_owned), ..table.clone() };
    let units = || "id,city\nann,Köln\n".encode_utf16();
    let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
    for (file, cure) in [(little, "utf-16le"), (big, "utf-16be")] {
        for encoding in [None, Some("windows-1252")] {
            let why = convert(&chosen(encoding), file.as_slice(), Vec::new()).unwrap_err().to_string();
            assert!(why.contains(&format!("specify the encoding {cure}")), "{why}");
        }
        assert_eq!(convert(&chosen(Some(cure)), file.as_slice(), Vec::new()).unwrap().rows, 1);
    }
}

#[test]
fn report_names_the_described_encoding_only_if_it_was_used() {
    let mut table = described("id", "id", &json!({ "city": { "type": "text", "choices": ["Köln"] } }));
    table.encoding = Some("windows-1252".into());
    let overview = |file: &[u8]| convert(&table, file, Vec::new()).unwrap().overview();
    assert!(overview(b"id,city\nann,K\xf6ln\n").ends_with("is read as windows-1252."));
    assert!(overview("\u{feff}id,city\nann,Köln\n".as_bytes()).ends_with("for 1 person."));
}

#[test]
fn only_western_text_keeps_the_reading_of_earlier_versions() {
    for (file, expected) in [
        (&b"city\nK\xf6ln\nBonn\n"[..], Letters::Western),
        (gzip(b"city\nK\xf6ln\n").as_slice(), Letters::Western),
        (b"city\nBonn\n", Letters::Neutral),
        (b"\xff\xfea\0", Letters::Neutral),
        (b"city\nK\xc3\xb6ln\n", Letters::Other),
        (b"city\nK\xf6ln\nK\xc3\xb6ln\n", Letters::Other),
        (b"city\n\xca\xe8\xe5\xe2\n", Letters::Other),
    ] {
        assert_eq!(Source::from(file).letters().unwrap(), expected, "{file:?}");
    }
}

#[test]
fn guessed_encoding_is_reported_and_never_decides_a_persons_id() {
    let table = described("id", "id", &json!({ "city": { "type": "text", "choices": ["Köln"] } }));
    let convert_with = |file: &[u8], is_guessed: bool| {
        let source = Source::from(file).with_encoding(Some("windows-1252".into())).with_guessed_encoding(is_guessed);
        convert(&table, source, Vec::new())
    };
    let note = TableWarning::File(FileNote::UndescribedEncoding { encoding: "windows-1252" });
    assert!(convert_with(b"id,city\nann,K\xf6ln\n", true).unwrap().warnings.contains(&note));
    let accented = b"id,city\nj\xf6rg,K\xf6ln\n";
    assert!(matches!(convert_with(accented, true), Err(FileError::GuessedEncoding(_))));
    convert_with(accented, false).unwrap();
    assert!(!convert_with("\u{feff}id,city\njörg,Köln\n".as_bytes(), true).unwrap().warnings.contains(&note));
}

#[test]
fn columns_aligned_with_spaces_are_rejected() {
    for file in [
        "customer_id date cds value\n 00001 19970101  1   11.77\n 00002 19970112  1   12.00\n",
        " 00001 19970101  1   11.77\n 00002 19970112  1   12.00\n",
        "user_id age\nA1 40\nA2 41\n",
    ] {
        let refused = guess(file.as_bytes(), u64::MAX, None);
        assert!(matches!(refused, Err(FileError::SpaceAligned)), "{file}");
    }
    for file in ["full name\nAnn Birch\nBob Cedar\n", "nhs number\n943 476 5919\n943 476 5870\n"] {
        assert_eq!(guess(file.as_bytes(), u64::MAX, None).unwrap().rows, 2);
    }
}

#[test]
fn very_wide_files_are_read_and_described_within_the_column_limit() {
    let line = |first: String, columns: usize, cell: fn(usize) -> String| {
        format!("{first}{}\n", (0..columns).map(cell).collect::<String>())
    };
    let header = |columns| line("email".into(), columns, |at| format!(",measurement_{at}"));
    let row = |person: usize, columns| line(format!("p{person}@ada.example"), columns, |_| ",a".into());
    let file = header(300) + &(0..20).map(|person| row(person, 300)).collect::<String>();
    let found = guess(file.as_bytes(), u64::MAX, None).unwrap();
    let table = found.table("ada/t", "privacy").unwrap();
    assert_eq!((table.columns.len(), table.check()), (256, Ok(())));
    assert_eq!(found.columns[257].values, Err(LeftOut::TooManyColumns));

    // This header row is longer than the part of a file that is normally searched for it.
    let file = header(20_000) + &row(0, 20_000);
    let last = json!({ "measurement_19999": { "type": "text", "choices": ["a"] } });
    assert_eq!(read(&described("email", "email", &last), file.as_bytes()).0, "p0@ada.example\ta\n");
}

#[test]
fn workbook_keeps_midnight_and_milliseconds_and_marks_errors() {
    let rows: &[&[&str]] = &[
        &["id", "at"],
        &["a", r#"s="1"><v>45688</v>"#],
        &["b", r#"s="1"><v>45688.50000289352</v>"#],
        &["c", r#"t="e"><v>#REF!</v>"#],
    ];
    let at = json!({ "type": "date", "least": "2025-01-01", "most": "2025-12-31", "time": true, "openEnded": true });
    let table = described("id", "id", &json!({ "at": at }));
    assert_eq!(
        converted(&table, &workbook(&[("Data", "visible", rows)])).unwrap(),
        "id\tat\tat.time\na\t2025-01-31\t0\nb\t2025-01-31\t1200000250000\nc\t?\t\n"
    );
}

#[test]
fn oversized_workbook_is_refused_before_it_is_read() {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(b"PK\x03\x04").unwrap();
    file.set_len(400 << 20).unwrap();
    let source = Source::file(file).on_progress(|_| panic!("the file was read"));
    assert!(matches!(guess(source, u64::MAX, None), Err(FileError::TooLarge(FileFormat::Workbook, 256))));
}
