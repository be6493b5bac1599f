//! Tests the import of Parquet files and folders for jobs.

use std::{fs, io, os::unix::fs::symlink};

use tabular::{
    FileError, FolderProblem,
    typed::{ImportError, Input, Options, Plan, QuestionKind, inspect, is_table},
};
use tempfile::TempDir;

use super::{
    exports::folder,
    formats::parquet,
    typed::{after, choices, content, plan, questions, upload, written},
};

fn to_parquet(text: &str, chosen: &str) -> Vec<u8> {
    written(&plan(&upload(text), &choices(chosen)).unwrap(), 0)
}

fn plan_folder(root: &TempDir, options: &Options) -> Result<Plan, ImportError> {
    plan(&Input::path(root.path(), false), options)
}

fn problem(why: ImportError) -> FolderProblem {
    match why {
        ImportError::Part(_, why) => problem(*why),
        ImportError::File(FileError::Folder(problem)) => problem,
        why => panic!("{why}"),
    }
}

#[test]
fn consistent_parquet_passes_through_unchanged() {
    let text = "id,price,seen,paid\n007,-1.50,2025-01-31T10:00:00Z,true\n,,,\n8,,,\n";
    let first = plan(&upload(text), &Options::default()).unwrap();
    let file = written(&first, 0);
    let root = folder(&[("a.parquet", &file), ("b.parquet", &file), ("manifest.json", b"{}"), ("_SUCCESS", b"")]);
    let parts = plan_folder(&root, &Options::default()).unwrap();
    assert!(parts.is_folder() && parts.parts().iter().all(|part| part.is_unchanged));
    assert_eq!(written(&parts, 1), file);
    assert!(parts.report().to_string().contains("manifest.json"));
    let again = plan(&upload(&file), &Options::default()).unwrap();
    assert_eq!(content(&again), content(&first));
    assert_eq!(again.report().columns[1].missing, Some(1));
}

#[test]
fn types_that_engines_read_differently_are_converted_exactly() {
    // The files differ in their compression, and one date is beyond the year 9999.
    let options = choices("day=missing-words email_hash=binary");
    let expected = content(&plan(&upload(parquet("snappy")), &choices("")).unwrap());
    assert!(expected.starts_with(
        "id decimal(20,0), day date, seen timestamptz, wall timestamp, price decimal(20,3), dose float, paid boolean, \
         ward text, email_hash binary, rounded double / 18446744073709551615|1969-12-31|2025-03-01T02:00:00|\
         1969-12-31T23:59:59.5|1.234|0.1|true|Köln|"
    ));
    assert!(expected.contains("Bad\r\nEms"));
    let asked = questions(plan(&upload(parquet("brotli")), &choices("")).unwrap_err());
    assert_eq!((asked[0].kind, asked[0].line), (QuestionKind::UnreadableCells, 3));
    let recoded = content(&plan(&upload(parquet("brotli")), &options).unwrap());
    assert_eq!(recoded, expected.replace("+10000-01-01", "~"));

    let interval = plan(&upload(parquet("spark")), &Options::default()).unwrap();
    assert_eq!(content(&interval), "id int, stay (seconds) decimal(38,6) / 1|90.000000");
    for name in ["nested", "recorded"] {
        let why = plan(&upload(parquet(name)), &Options::default()).unwrap_err();
        assert!(matches!(why, ImportError::UnsupportedColumn(_)), "{why}");
    }
}

#[test]
fn nested_columns_survive_a_rewrite() {
    let file = parquet("lists");
    assert!(plan(&upload(&file), &Options::default()).unwrap().parts()[0].is_unchanged);
    let root = folder(&[("year=2025/a.parquet", &file)]);
    let rewritten = plan_folder(&root, &choices("id=text")).unwrap();
    assert_eq!(content(&rewritten), "codes nested, id text, note text, year integer / [1, 2]|1||2025 / ~|2|~|2025");
    let flat = plan_folder(&root, &after(&rewritten, "codes=removed year=removed")).unwrap();
    assert_eq!(content(&flat), "id text, note text / 1| / 2|~");
    assert!(matches!(plan_folder(&root, &choices("codes=text")), Err(ImportError::NestedColumn(_))));
}

#[test]
fn types_of_parts_are_widened() {
    let whole = to_parquet("k,v\na,9007199254740993\n", "");
    let root = folder(&[("a.parquet", &whole), ("b.parquet", &to_parquet("v,k\n0.25,b\n", ""))]);
    let widened = plan_folder(&root, &Options::default()).unwrap();
    assert_eq!(content(&widened), "k text, v decimal(38,2) / a|9007199254740993.00 / b|0.25");

    for (other, chosen, kind, part) in [
        ("k,v\nb,0.5\n", "v=double", QuestionKind::Misfit, "a.parquet"),
        ("k,v\nb,007\n", "", QuestionKind::PartTypes, "b.parquet"),
    ] {
        let root = folder(&[("a.parquet", &whole), ("b.parquet", &to_parquet(other, chosen))]);
        let question = questions(plan_folder(&root, &Options::default()).unwrap_err()).remove(0);
        assert_eq!((question.kind, question.part.as_deref()), (kind, Some(part)));
        assert!(content(&plan_folder(&root, &choices("v=text")).unwrap()).contains("a|9007199254740993 / b|0"));
    }
    let root = folder(&[("a.parquet", &parquet("untyped")), ("b.parquet", &parquet("zoned"))]);
    let nulls = content(&plan_folder(&root, &Options::default()).unwrap());
    assert!(nulls.starts_with("email text, start timestamptz, end text / p0@ada.example|~|~"), "{nulls}");
    assert!(nulls.ends_with("p49@ada.example|2025-01-31T23:00:00|~"), "{nulls}");
}

#[test]
fn partitions_become_columns_and_parts_keep_their_names() {
    let root = folder(&[
        ("month=02/part-0.csv", b"id,note\n1,\"C:\\\\\"\n"),
        ("month=10/part-0.csv", b"note,id\n\"a \\\"b\\\" c\",2.5\n"),
        ("month=__HIVE_DEFAULT_PARTITION__/part-0.csv", b"id,note\n"),
    ]);
    let first = plan_folder(&root, &Options::default()).unwrap();
    assert_eq!(content(&first), "id decimal(19,1), note text, month text / 1.0|C:\\|02 / 2.5|a \"b\" c|10");

    fs::create_dir(root.path().join("month=01")).unwrap();
    fs::write(root.path().join("month=01/part-0.csv"), "id,note\n3,x\n").unwrap();
    let second = plan_folder(&root, &after(&first, "")).unwrap();
    assert_eq!(second.fingerprint(), first.fingerprint());
    let paths = |plan: &Plan| plan.parts().iter().map(|part| part.path.clone()).collect::<Vec<_>>();
    assert_eq!(paths(&second)[1..], paths(&first));
    assert!(!paths(&first).contains(&paths(&second)[0]));
    assert!(paths(&second).iter().all(|path| path.starts_with("part-0-") && !path.contains(['=', '/'])));
}

#[test]
fn folders_that_are_not_one_table_are_refused() {
    let (narrow, wide) = ("a,b\n1,x\n", "a,b,c\n1,x,y\n");
    for (first, second) in [(narrow.into(), wide.into()), (to_parquet(narrow, ""), to_parquet(wide, ""))] {
        let why = plan_folder(&folder(&[("1", &first), ("2", &second)]), &Options::default()).unwrap_err();
        assert_eq!(problem(why), FolderProblem::OtherColumns(vec!["c".into()]));
    }
    let file = to_parquet(narrow, "");
    for (other, expected) in [
        ("_delta_log/0.json", FolderProblem::Managed("Delta Lake")),
        ("metadata/v1.metadata.json", FolderProblem::Managed("Iceberg")),
        ("b.csv", FolderProblem::OtherFormat),
    ] {
        let root = folder(&[("a.parquet", &file), (other, narrow.as_bytes())]);
        assert!(is_table(&Input::path(root.path(), false)));
        assert_eq!(problem(plan_folder(&root, &Options::default()).unwrap_err()), expected);
    }
}

#[test]
fn only_tables_are_recognised_as_tables() {
    let file = to_parquet("a\n1\n", "");
    let root = folder(&[
        ("parts/day=1/a.CSV.gz", b"x"),
        ("parts/manifest.json", b"{}"),
        ("export/0000_part_00", &file),
        ("images/labels.csv", b"x"),
        ("images/cats/1.png", b"x"),
        ("model/config.json", b"{}"),
    ]);
    let is_table = |name: &str| is_table(&Input::path(&root.path().join(name), false));
    assert!(["parts", "export", "export/0000_part_00", "images/labels.csv"].into_iter().all(is_table));
    assert!(!["images", "model", "model/config.json", "absent"].into_iter().any(is_table));

    symlink(root.path().join("export/0000_part_00"), root.path().join("export/link")).unwrap();
    let rows = |follows_links| plan(&Input::path(&root.path().join("export"), follows_links), &Options::default());
    assert!(rows(false).is_err());
    assert_eq!(rows(true).unwrap().report().rows, 2);
}

#[test]
fn second_pass_fails_if_the_source_has_changed() {
    let versions = ["a,b\n1,x\n", "a,b\n2,x\n"];
    for [first, second] in [versions.map(Vec::from), versions.map(|text| to_parquet(text, ""))] {
        let root = folder(&[("table", &first)]);
        let path = root.path().join("table");
        let plan = plan(&Input::path(&path, false), &Options::default()).unwrap();
        fs::write(path, second).unwrap();
        assert!(matches!(plan.write_part(0, &mut Vec::new(), &mut |_| Ok(())), Err(ImportError::Changed)));
    }
}

#[test]
fn errors_of_the_progress_function_and_the_output_are_passed_on() {
    let stop = &mut |_| Err(io::Error::from(io::ErrorKind::TimedOut));
    for file in [b"a\n1\n".to_vec(), to_parquet("a\n1\n", "")] {
        let stopped = inspect(&upload(&file), &Options::default(), stop);
        assert!(matches!(stopped, Err(ImportError::Read(why)) if why.kind() == io::ErrorKind::TimedOut));
        let plan = plan(&upload(&file), &Options::default()).unwrap();
        let full = plan.write_part(0, &mut &mut [0; 10][..], &mut |_| Ok(()));
        assert!(matches!(full, Err(ImportError::Write(why)) if why.kind() == io::ErrorKind::WriteZero));
    }
}
