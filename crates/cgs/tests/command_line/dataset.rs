//! Tests `cgs data` from the data owner's side.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs::{self, Permissions},
    os::unix::{fs::PermissionsExt, net::UnixListener},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::{
    provide::Site,
    support::{CGS, TestUser},
};

fn owner() -> (tempfile::TempDir, TestUser) {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    (scratch, person)
}

/// Creates a realistic directory tree, with long and non-ASCII names, empty entries and an executable file.
fn write_folder(folder: &Path) {
    let deep = folder.join("2025").join("a long name of a folder, ".repeat(4)).join("wards/north");
    fs::create_dir_all(&deep).unwrap();
    fs::create_dir(folder.join("empty")).unwrap();
    fs::write(folder.join("nothing.csv"), "").unwrap();
    fs::write(deep.join("größe €.csv"), "row\n".repeat(100_000)).unwrap();
    fs::write(folder.join("run.sh"), "#!/bin/sh\n").unwrap();
    fs::set_permissions(folder.join("run.sh"), Permissions::from_mode(0o755)).unwrap();
}

fn assert_same(one: &Path, other: &Path) {
    let output = Command::new("diff").arg("--recursive").args([one, other]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn age() -> PathBuf {
    std::env::var_os("CGS_AGE").unwrap_or_else(|| "age".into()).into()
}

#[test]
#[ignore = "slow"]
fn encrypted_directory_round_trips() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    write_folder(&file("patients"));
    let open = format!("CGS_WORK_DIR=. {CGS} data open ada/patients --to");
    let script = format!("{open} back; {open} - > patients.tar; mkdir other; tar -xf patients.tar -C other");
    person.cgs(&["dev", "--data", "ada/patients=patients", "--", "sh", "-ec", &script]).expect_exit(0);
    assert_same(&file("patients"), &file("back"));
    assert_same(&file("patients"), &file("other/patients"));
    assert_eq!(file("back/run.sh").metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
#[ignore = "needs age"]
fn encrypted_folder_can_be_read_with_age_and_tar() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    write_folder(&file("patients"));
    person.write_data_key("data.key");
    person.encrypt("data.key", "patients", "patients.tar.age");
    let mut age = Command::new(age());
    let age = age.args(["-d", "-i", "data.key", "patients.tar.age"]).current_dir(&person.directory);
    let mut age = age.stdout(Stdio::piped()).spawn().unwrap();
    fs::create_dir(file("other")).unwrap();
    let mut tar = Command::new("tar");
    let tar = tar.args(["-x", "-C"]).arg(file("other")).stdin(age.stdout.take().unwrap()).output().unwrap();
    assert!(age.wait().unwrap().success() && tar.status.success() && tar.stderr.is_empty(), "{tar:?}");
    assert_same(&file("patients"), &file("other/patients"));
}

#[test]
#[ignore = "needs age"]
fn file_encrypted_by_age_is_read_in_a_clean_room() {
    let site = Site::new(&["trial"]);
    let rows = "row\n".repeat(50_000);
    site.write("a.csv", &rows);
    site.owner.write_data_key("data.key");
    let mut command = Command::new(age());
    command.current_dir(&site.owner.directory).args(["-e", "-i", "data.key", "-o", "store/a.csv.age", "a.csv"]);
    assert!(command.status().unwrap().success());
    let grant = |files: &str| site.owner.run_line(&format!("data grant trial a --allow-trusted-host {files}"));
    assert!(grant("--since store/a.csv.age").expect_exit(1).contains("--only"));
    grant("--only store/a.csv.age").expect_exit(0);
    assert!(site.read("trial", "a").unwrap().trim() == rows.trim());
}

#[test]
#[ignore = "slow"]
fn errors_are_explained_and_leave_no_files() {
    let site = Site::new(&["trial"]);
    let person = &site.owner;
    let file = |name: &str| person.directory.join(name);
    fs::write(file("a.csv"), "row\n".repeat(50_000)).unwrap();
    person.write_data_key("data.key");
    person.encrypt("data.key", "a.csv", "a.csv.age");
    person.write_data_key("other.key");
    let whole = fs::read(file("a.csv.age")).unwrap();
    fs::write(file("short.age"), &whole[..100_000]).unwrap();
    fs::write(file("plain.age"), "row\n").unwrap();
    fs::write(file("password"), "hunter2").unwrap();
    fs::write(file("binary"), [7, 0, 0, 0, 255, 1]).unwrap();
    fs::create_dir(file("odd")).unwrap();
    std::os::unix::fs::symlink("/etc/hostname", file("odd/link")).unwrap();
    let _socket = UnixListener::bind(file("odd/socket")).unwrap();
    fs::create_dir(file("loop")).unwrap();
    std::os::unix::fs::symlink(".", file("loop/again")).unwrap();
    site.write("nested/out/rows", "row\n");
    let before = fs::read_dir(&person.directory).unwrap().count();
    for (arguments, code, says) in [
        ("grant trial a --only a.csv.age --key other.key", 13, "encrypted to a different key"),
        ("grant trial a --only short.age", 13, "truncated"),
        ("grant trial a --only plain.age", 13, "not encrypted in the age format"),
        ("grant trial a --only none.age", 1, "No such file"),
        ("grant trial a --only a.csv.age --key none.key", 1, "none.key does not exist"),
        ("grant trial a --only a.csv.age --key password", 2, "AGE-SECRET-KEY-1"),
        ("grant trial a --any --key a.csv.age", 2, "expected an age key file, but a.csv.age is an encrypted file"),
        ("grant trial a --any --key binary", 2, "expected an age key file"),
        ("provide trial odd", 1, "--follow-links"),
        ("provide trial odd --follow-links", 1, "a socket, pipe or device"),
        ("provide trial loop --follow-links", 1, "one of its parent directories"),
        ("provide trial nested --to nested/out", 1, "the encrypted files would be included"),
    ] {
        let said = person.run_line(&format!("data {arguments} --allow-trusted-host")).expect_exit(code);
        assert!(said.contains(says) && !said.contains("hunter2"), "{arguments}: {said}");
        assert_eq!(fs::read_dir(&person.directory).unwrap().count(), before, "{arguments}");
    }
    assert!(site.objects("").is_empty());
    // Simulate a full disk.
    person.run_json("data provide trial a.csv --allow-trusted-host");
    let said = site.run("trial", &format!("{CGS} data open member0/a --to - > /dev/full")).unwrap_err();
    assert!(said.contains("No space left") && said.contains("free some disk space"), "{said}");
}

#[test]
#[ignore = "slow"]
fn describe_requires_person_column_and_omits_rare_values() {
    let site = Site::new(&[]);
    let person = &site.owner;
    let terms = "--party member0 --reviewer member0 --recipient member0 --budget 'privacy of people: rho 8'";
    person.paste(&format!("cgs contract create study --file text.json {terms}")).expect_exit(0);
    person.decide("contract propose study");
    let provide = |file: &str| {
        format!("data provide study {file} --description visits.json --publish-values --column amount=capped")
    };
    let file = |name: &str| person.directory.join(name);
    let row = |visit: usize| match visit % 60 {
        7 => format!("{visit},7,dolutegravir,2125000\n"),
        patient => format!("{visit},{patient},aspirin,{}\n", patient * 10),
    };
    let rows: String = (0..1800).map(row).collect();
    fs::write(file("visits.csv"), format!("visit_id,mrn,drug,amount\n{rows}")).unwrap();
    let said = person.run_line("table describe visits.csv --data member0/visits").expect_exit(1);
    assert!(said.contains(r#""visit_id", "mrn""#) && said.contains("--person"), "{said}");

    let description = person.run_json("table describe visits.csv --data member0/visits --person mrn");
    let columns = &description["table"]["columns"];
    assert_eq!(columns["drug"]["choices"], serde_json::json!(["aspirin", "other"]));
    assert_eq!(columns["amount"]["most"], 500);
    fs::write(file("visits.json"), description.to_string()).unwrap();
    for command in ["table describe visits.csv --person mrn", &provide("visits.csv")] {
        let said = person.run_line(command).expect_exit(0);
        for warning in [
            "1800 rows read and 0 dropped, which leaves 1800 rows for 60 people",
            "30 values are not among the choices",
            "300 values are outside the range 0 to 500",
            "can never be changed or removed",
        ] {
            assert!(said.contains(warning) && !said.contains("dolutegravir"), "{command}: {said}");
        }
    }

    let report = person.run_json(&provide("visits.csv"))["table"]["report"].take();
    assert_eq!((&report["people"], &report["columns"][0]["folded"]), (&60.into(), &30.into()));
    fs::write(file("drugs.txt"), "aspirin\ninsulin\n").unwrap();
    let listed = person.run_json("table describe visits.csv --person mrn --choices drug=drugs.txt");
    assert_eq!(listed["table"]["columns"]["drug"]["choices"][1], "insulin");

    // Providing a later file requires `--leave-out` if a drug that the table description does not list has replaced
    // the most common value.
    let rows = rows.replace("aspirin", "insulin");
    fs::write(file("later.csv"), format!("visit_id,mrn,drug,amount\n{rows}")).unwrap();
    let before = site.objects("");
    let said = person.run_line(&provide("later.csv")).expect_exit(1);
    assert!(said.contains("1800 values are not among") && said.contains("--leave-out"), "{said}");
    assert_eq!(site.objects(""), before);
    person.run_line(&provide("later.csv --leave-out")).expect_exit(0);
    assert_ne!(site.objects(""), before);
}
