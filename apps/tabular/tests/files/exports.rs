//! Tests that warehouse exports keep their meaning or are rejected: folders of parts, recorded types and escapes.

use std::{fs, io::Cursor};

use serde_json::json;
use tabular::{
    FileError, FileNote, FolderProblem, LeftOut, PartFolder, Reason, Source, Table, TableWarning, TypeReading, convert,
    convert_leaving_out, guess,
};
use tempfile::TempDir;

use super::{
    converted,
    formats::{described, gzip, parquet, read},
};

pub(super) fn folder(files: &[(&str, &[u8])]) -> TempDir {
    let root = TempDir::new().unwrap();
    for (name, bytes) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    root
}

fn source(root: &TempDir) -> Source<'static> {
    Source::folder(PartFolder::open(root.path()).unwrap())
}

fn regions() -> Table {
    let columns = json!({
        "n": { "type": "integer", "least": 0, "most": 9 },
        "region": { "type": "text", "choices": ["a/b+ü", "north"] },
    });
    described("id", "id", &columns)
}

#[test]
fn folder_is_one_table_with_its_partition_columns() {
    let files: &[(&str, &[u8])] = &[
        ("_SUCCESS", b""),
        ("_metadata_old.csv", b"id,n\nZ,9\n"),
        ("region=__HIVE_DEFAULT_PARTITION__/0.csv", b"id,n\nA,1\nid,n\n"),
        ("region=a%2Fb+%C3%BC/.0.csv.crc", b"crc\0"),
        ("region=a%2Fb+%C3%BC/0.csv", b"n,id\nn,id\n2,B"),
        ("region=north/0.csv", b""),
        ("region=north/1.csv", b"id,n\n"),
        ("region=north/2.csv.gz", &gzip(b"")),
        ("region=north/3.csv.gz", &gzip(b"id,n\nC,3\n")),
    ];
    let root = folder(files);
    let notes = vec![
        FileNote::Parts { files: 5, columns: vec!["region".into()] },
        FileNote::SkippedFiles { names: vec!["_metadata_old.csv".into()] },
        FileNote::RepeatedHeaders { rows: 2 },
    ];
    let expected = ("A\t1\t\nB\t2\ta/b+ü\nC\t3\tnorth\n".to_owned(), notes);
    assert_eq!(read(&regions(), source(&root)), expected);
    let found = guess(source(&root), u64::MAX, None).unwrap();
    assert_eq!((found.rows, found.columns[2].header.as_str()), (3, "region"));

    let sizes = files.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.len() as u64));
    let uploaded = PartFolder::from_uploads(sizes.collect(), move |name| {
        Ok(Box::new(Cursor::new(fs::read(root.path().join(name))?)))
    });
    assert_eq!(read(&regions(), Source::folder(uploaded.unwrap())), expected);
}

#[test]
fn invalid_rows_are_located_in_their_part() {
    let root = folder(&[("region=north/0.csv", b"id,n\nA,1\n"), ("region=north/1.csv", b"id,n\nB\nC,1,north\n")]);
    let Err(FileError::Misfits(misfits)) = convert(&regions(), source(&root), Vec::new()) else {
        panic!("invalid rows were accepted")
    };
    let part = "region=north/1.csv".to_owned();
    let found = misfits.first.into_iter().map(|misfit| (misfit.part.unwrap(), misfit.line, misfit.reason));
    assert_eq!(Vec::from_iter(found), [(part.clone(), 2, Reason::ShortRow), (part.clone(), 3, Reason::LongRow)]);
    let report = convert_leaving_out(&regions(), source(&root), Vec::new()).unwrap();
    let note = FileNote::LineInPart { line: 4, part, part_line: 2 };
    assert!(report.warnings.contains(&TableWarning::File(note)));
}

fn problem(folder: Result<PartFolder, FileError>) -> FolderProblem {
    let error = match folder.and_then(|folder| guess(Source::folder(folder), u64::MAX, None)).unwrap_err() {
        FileError::Part(_, error) => *error,
        error => error,
    };
    let FileError::Folder(problem) = error else { panic!("{error}") };
    problem
}

#[test]
fn folders_with_missing_extra_or_foreign_rows_are_rejected() {
    let rows: &[u8] = b"id,n\nA,1\n";
    for (name, bytes, expected) in [
        ("_delta_log/0.json", rows, FolderProblem::Managed("Delta Lake")),
        ("metadata/v1.metadata.json", rows, FolderProblem::Managed("Iceberg")),
        ("_temporary/0/1.csv", rows, FolderProblem::Unfinished),
        ("_started_7", b"", FolderProblem::Unfinished),
        ("1.csv.tmp", rows, FolderProblem::Unfinished),
        ("1.parquet", b"", FolderProblem::Unfinished),
        ("_committed_7", br#"{"removed":["0.csv"]}"#, FolderProblem::Superseded),
        ("0.csv.gz", &gzip(rows), FolderProblem::Superseded),
        ("backup/0.csv", rows, FolderProblem::NoPartition),
        ("a=1/a=2/0.csv", rows, FolderProblem::NoPartition),
        ("a=1/0.csv", rows, FolderProblem::OtherPartitions("0.csv".into())),
        ("1.csv", b"B,2\n", FolderProblem::OtherHeader),
        ("1.csv", b"id,n,m\nB,2,3\n", FolderProblem::OtherHeader),
        ("1.parquet", &parquet("nested"), FolderProblem::OtherFormat),
    ] {
        let root = folder(&[("0.csv", rows), (name, bytes)]);
        assert_eq!(problem(PartFolder::open(root.path())), expected, "{name}");
    }
    let root = folder(&[("data/a=1/0.csv", rows), ("metadata/v1.metadata.json", b"")]);
    assert_eq!(problem(PartFolder::open(&root.path().join("data/a=1"))), FolderProblem::Managed("Iceberg"));

    let root = folder(&[("0", &parquet("nested")), ("1", &parquet("snappy"))]);
    let listed = || PartFolder::open(root.path());
    assert!(matches!(problem(listed()), FolderProblem::OtherColumns(_)));
    let before = listed();
    fs::write(root.path().join("1"), parquet("nested")).unwrap();
    assert_eq!(problem(before), FolderProblem::Unfinished);
    std::os::unix::fs::symlink("0", root.path().join("latest")).unwrap();
    assert_eq!(problem(listed()), FolderProblem::NoFile);
}

#[test]
fn recorded_zones_periods_and_units_are_applied() {
    let file = parquet("recorded");
    let found = guess(file.as_slice(), u64::MAX, None).unwrap();
    assert_eq!(found.columns[0].values, Err(LeftOut::Nested));
    let table = found.table("ada/t", "privacy").unwrap();
    let columns = &table.to_document()["table"]["columns"];
    assert_eq!(columns["seen"]["timeZone"], "Europe/Berlin");
    assert!(columns["wall"]["timeZone"].is_null());
    let text = converted(&table, &file).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    let cells: Vec<_> = lines[0].split('\t').zip(lines[1].split('\t')).collect();
    for cell in [
        ("seen", "2025-02-01"),
        ("wall", "2025-02-01"),
        ("day", "2025-02-01"),
        ("week", "2025-01-30"),
        ("quarter", "2024-12-01"),
        ("stay_seconds", "172800"),
    ] {
        assert!(cells.contains(&cell), "{cells:?}");
    }
    for name in ["spark", "fastparquet"] {
        let columns = json!({ "n": { "type": "integer", "least": 0, "most": 99, "from": "stay (seconds)" } });
        assert_eq!(read(&described("id", "id", &columns), parquet(name).as_slice()).0, "1\t90\n");
    }
}

#[test]
fn descriptions_that_ignore_recorded_types_keep_their_meaning() {
    let number = json!({ "type": "integer", "least": 0, "most": 200_000_000 });
    let date = json!({ "type": "date", "least": "2025-01-01", "most": "2025-12-31" });
    let mut coded = date.clone();
    coded["timeZone"] = json!("UTC");
    coded["missing"] = json!(["2025-01-31T23:00:00Z"]);
    for (column, kind, cell, reading) in [
        ("stay", &number, "172800000", Some(TypeReading::Duration("milliseconds"))),
        ("day", &number, "20120", Some(TypeReading::Stored)),
        ("seen", &date, "2025-01-31", Some(TypeReading::UnusedZone("Europe/Berlin".into()))),
        ("seen", &coded, "", None),
    ] {
        let (rows, notes) =
            read(&described("email", "email", &json!({ column: kind })), parquet("recorded").as_slice());
        assert!(rows.starts_with(&format!("p0@ada.example\t{cell}\n")), "{rows}");
        let column = column.to_owned();
        assert_eq!(notes, Vec::from_iter(reading.map(|reading| FileNote::Type { column, reading })));
    }
}

#[test]
fn unsupported_columns_are_omitted_unless_they_are_needed() {
    let file = parquet("nested");
    let found = guess(file.as_slice(), u64::MAX, Some("id")).unwrap();
    assert_eq!(found.columns[2].values, Err(LeftOut::UnsupportedType));
    let convert = |person| converted(&described(person, "id", &json!({})), &file);
    assert_eq!(convert("id").unwrap(), "id\n1\n");
    assert!(matches!(convert("codes"), Err(FileError::NestedColumn(_))));
    assert!(matches!(convert("stay"), Err(FileError::UnsupportedType(_))));
}

#[test]
fn deeply_nested_schema_is_rejected_before_it_is_decoded() {
    // A list of 16,384 schema elements, each of which has one child.
    let footer = [b"\x29\xfc\x80\x80\x01".to_vec(), b"\x55\x02\0".repeat(16_384)].concat();
    let length = u32::try_from(footer.len()).unwrap().to_le_bytes();
    let file = [&b"PAR1\x15"[..], &footer, &length, b"PAR1"].concat();
    assert!(matches!(guess(file.as_slice(), u64::MAX, None), Err(FileError::Expansion(_))));
}

#[test]
fn backslash_escapes_are_recognised_or_reported() {
    let table = |value: &str| described("id", "id", &json!({ "v": { "type": "text", "choices": [value] } }));
    let escapes = Some(FileNote::BackslashEscapes);
    let doubt = Some(FileNote::LiteralBackslashes { line: 2 });
    for (field, value, note) in [
        (r#""Plan \"Gold\"""#, r#"Plan "Gold""#, &escapes),
        (r#""5\", wide\\""#, r#"5", wide\"#, &escapes),
        (r#""5\"""#, r#"5""#, &escapes),
        (r#""C:\dir\""#, r"C:\dir\", &None),
        (r#""a\""b""#, r#"a\"b"#, &None),
        (r#""a\\b""#, r"a\\b", &doubt),
        (r#"5\""#, r#"5\""#, &doubt),
        (r#""Ann" Birch"#, "Ann Birch", &Some(FileNote::TextAfterQuote { values: 2, line: 2 })),
    ] {
        let found = read(&table(value), format!("id,v\nA,{field}\nB,{field}\n").as_bytes());
        assert_eq!(found, (format!("A\t{value}\nB\t{value}\n"), Vec::from_iter(note.clone())));
    }
    // The first escape comes late in the file, at the edge of a buffer.
    for padding in (320 << 10) - 14..(320 << 10) - 11 {
        let file = format!("id,x,v\nA,{},\"a\\\"b\"\n", "x".repeat(padding));
        assert_eq!(read(&table("a\"b"), file.as_bytes()).0, "A\ta\"b\n");
    }
}

#[test]
fn stray_quotation_mark_does_not_turn_paths_into_escapes() {
    let columns = json!({ "v": { "type": "text", "choices": [r"C:\", r"\\host\a\b", "other"], "other": "other" } });
    for (path, stray) in [(r"C:\", r#"24""#), (r"\\host\a\b", r#""say \"hi\"""#)] {
        let file = format!("id,v\nA,\"{path}\"\nB,x\nC,{stray}\nD,\"{path}\"\n");
        let (rows, _) = read(&described("id", "id", &columns), file.as_bytes());
        assert_eq!(rows, format!("A\t{path}\nB\tother\nC\tother\nD\t{path}\n"));
    }
    let file = "id,v\nA,\"C:\\\"\nB,x\nC,24\"\n";
    assert_eq!(guess(file.as_bytes(), u64::MAX, Some("id")).unwrap().rows, 3);
}

#[test]
fn choice_that_was_signed_with_its_escapes_keeps_its_rows() {
    let choice = r#"Plan \Gold\"""#;
    let table = described("id", "id", &json!({ "v": { "type": "text", "choices": [choice] } }));
    let file = concat!("id,v\nA,", r#""Plan \"Gold\"""#);
    assert_eq!(read(&table, file.as_bytes()).0, format!("A\t{choice}\n"));
}

#[test]
fn ignored_directory_values_are_reported() {
    let root = folder(&[("region=south/0.csv", b"id,n,Region\nA,1,north\n")]);
    let (rows, notes) = read(&regions(), source(&root));
    assert_eq!(rows, "A\t1\tnorth\n");
    let columns = vec!["region".to_owned()];
    assert!(notes.contains(&FileNote::StoredPartitions { columns }));
}

#[test]
fn time_zone_is_proposed_despite_empty_parts_and_columns() {
    let zones = |source: Source<'_>| {
        let table = guess(source, u64::MAX, None).unwrap().table("ada/t", "privacy").unwrap();
        ["start", "end"].map(|name| table.to_document()["table"]["columns"][name]["timeZone"].clone())
    };
    let root = folder(&[("0", &parquet("untyped")), ("1", &parquet("zoned"))]);
    assert_eq!(zones(source(&root)), ["Europe/Berlin"; 2]);
    let rows = Vec::from_iter((0..50).map(|person| format!("p{person}@ada.example,2025-02-01T10:00:00+01:00,\n")));
    let file = format!("email,start,end\n{}", rows.concat());
    assert_eq!(zones(file.as_bytes().into()), ["UTC"; 2]);
}
