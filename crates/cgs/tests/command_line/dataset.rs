//! Tests `cgs data` from the data owner's side.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs::{self, Permissions},
    os::unix::{fs::PermissionsExt, net::UnixListener},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::support::TestUser;

fn owner() -> (tempfile::TempDir, TestUser) {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    person.run_line("data keygen").expect_exit(0);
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
fn encrypted_directory_round_trips() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    assert_eq!(file("data.key").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(person.run_line("data keygen").expect_exit(1).contains("already exists"));
    write_folder(&file("patients"));
    let said = person.run_line("data encrypt patients").expect_exit(0);
    assert!(said.contains("encrypted patients.tar.age (400010 bytes") && said.contains("cgs data grant"), "{said}");
    assert!(
        person
            .run_line("data encrypt patients")
            .expect_exit(1)
            .contains("patients.tar.age already exists. Move it away, or use --to FILE")
    );
    assert!(person.run_line("data decrypt patients.tar.age").expect_exit(1).contains("patients already exists"));
    person.run_line("data decrypt patients.tar.age --to back").expect_exit(0);
    assert_same(&file("patients"), &file("back"));
    assert_eq!(file("back/run.sh").metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
#[ignore = "needs age"]
fn encrypted_folder_can_be_read_with_age_and_tar() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    write_folder(&file("patients"));
    person.run_line("data encrypt patients").expect_exit(0);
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
fn file_encryption_works_with_pipes_and_other_tools() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    fs::write(file("a.csv"), "row\n".repeat(50_000)).unwrap();
    let recipient = person.run_json("data keygen other.key")["recipient"].as_str().unwrap().to_owned();
    person.run_line(&format!("data encrypt a.csv --recipient {recipient}")).expect_exit(0);
    let pipe = |arguments: &[&str], from: &str, to: &str| {
        let mut command = person.command(arguments);
        command.stdin(fs::File::open(file(from)).unwrap()).stdout(fs::File::create(file(to)).unwrap());
        assert!(command.status().unwrap().success(), "{arguments:?}");
    };
    pipe(&["data", "decrypt", "-", "--key", "other.key", "--to", "-"], "a.csv.age", "b.csv");
    pipe(&["data", "encrypt", "-"], "b.csv", "b.csv.age");
    person.run_line("data decrypt b.csv.age --to c.csv").expect_exit(0);
    assert!(fs::read(file("a.csv")).unwrap() == fs::read(file("c.csv")).unwrap());
}

#[test]
#[ignore = "needs age"]
fn file_encrypted_by_age_can_be_decrypted() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    fs::write(file("a.csv"), "row\n".repeat(50_000)).unwrap();
    let key = person.run_json("data keygen other.key");
    let recipient = key["recipient"].as_str().unwrap();
    let mut command = Command::new(age());
    command.current_dir(&person.directory).args(["-r", recipient, "-o", "d.csv.age", "a.csv"]);
    assert!(command.status().unwrap().success());
    person.run_line("data decrypt d.csv.age --key other.key").expect_exit(0);
    assert!(fs::read(file("a.csv")).unwrap() == fs::read(file("d.csv")).unwrap());
}

#[test]
fn errors_are_explained_and_leave_no_files() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    fs::write(file("a.csv"), "row\n".repeat(50_000)).unwrap();
    person.run_line("data encrypt a.csv").expect_exit(0);
    person.run_line("data keygen other.key").expect_exit(0);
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
    fs::create_dir(file("with-key")).unwrap();
    fs::copy(file("data.key"), file("with-key/my.key")).unwrap();
    let before = fs::read_dir(&person.directory).unwrap().count();
    for (arguments, code, says) in [
        ("decrypt a.csv.age --key other.key --to x", 13, "encrypted to a different key"),
        ("decrypt short.age", 13, "damaged or truncated, starting at byte 65536"),
        ("decrypt plain.age", 13, "not encrypted in the age format"),
        ("decrypt a.csv", 2, "--to"),
        ("decrypt none.age", 1, "No such file"),
        ("encrypt a.csv --key none.key --to x", 1, "cgs data keygen none.key"),
        ("encrypt a.csv --key password --to x", 2, "AGE-SECRET-KEY-1"),
        ("decrypt a.csv.age --key a.csv.age --to x", 2, "expected an age key file, but a.csv.age is an encrypted file"),
        ("encrypt a.csv --key binary --to x", 2, "expected an age key file"),
        ("encrypt a.csv --recipient age1x --to x", 2, "62 characters"),
        ("encrypt a.csv --to none/x", 1, "No such file"),
        ("encrypt odd", 1, "--follow-links"),
        ("encrypt odd --follow-links", 1, "a socket, pipe or device"),
        ("encrypt loop --follow-links", 1, "one of its parent directories"),
        ("encrypt with-key --key with-key/my.key", 1, "the key would be included"),
        ("encrypt with-key --to with-key/x", 1, "the encrypted file would be included"),
    ] {
        let said = person.run_line(&format!("data {arguments}")).expect_exit(code);
        assert!(said.contains(says) && !said.contains("hunter2"), "{arguments}: {said}");
        assert_eq!(fs::read_dir(&person.directory).unwrap().count(), before, "{arguments}");
    }
    assert!(!file("x").exists() && !file("odd.tar.age").exists());
    // Simulate a full disk.
    let full = person
        .command(&["data", "encrypt", "a.csv", "--to", "-"])
        .stdout(fs::File::create("/dev/full").unwrap())
        .output();
    let said = String::from_utf8(full.unwrap().stderr).unwrap();
    assert!(said.contains("No space left") && said.contains("free some disk space"), "{said}");
}

#[test]
#[ignore = "slow"]
fn describe_requires_person_column_and_omits_rare_values() {
    let (_scratch, person) = owner();
    let file = |name: &str| person.directory.join(name);
    let row = |visit: usize| match visit % 60 {
        7 => format!("{visit},7,dolutegravir,2125000\n"),
        patient => format!("{visit},{patient},aspirin,{}\n", patient * 10),
    };
    let rows: String = (0..1800).map(row).collect();
    fs::write(file("visits.csv"), format!("visit_id,mrn,drug,amount\n{rows}")).unwrap();
    let said = person.run_line("table describe visits.csv --data ada/visits").expect_exit(1);
    assert!(said.contains(r#""visit_id", "mrn""#) && said.contains("--person"), "{said}");

    let description = person.run_json("table describe visits.csv --data ada/visits --person mrn");
    let columns = &description["table"]["columns"];
    assert_eq!(columns["drug"]["choices"], serde_json::json!(["aspirin", "other"]));
    assert_eq!(columns["amount"]["most"], 500);
    fs::write(file("visits.json"), description.to_string()).unwrap();
    for command in ["table describe visits.csv --person mrn", "data encrypt visits.csv --table visits.json"] {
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

    let report = person.run_json("data encrypt visits.csv --table visits.json --to again.age");
    assert_eq!((&report["people"], &report["columns"][0]["folded"]), (&60.into(), &30.into()));
    fs::write(file("drugs.txt"), "aspirin\ninsulin\n").unwrap();
    let listed = person.run_json("table describe visits.csv --person mrn --choices drug=drugs.txt");
    assert_eq!(listed["table"]["columns"]["drug"]["choices"][1], "insulin");

    // Encrypting a later file requires `--leave-out` if a drug that the table description does not list has replaced
    // the most common value.
    let rows = rows.replace("aspirin", "insulin");
    fs::write(file("later.csv"), format!("visit_id,mrn,drug,amount\n{rows}")).unwrap();
    let encrypt = "data encrypt later.csv --table visits.json --to later.age";
    let said = person.run_line(encrypt).expect_exit(1);
    assert!(said.contains("1800 values are not among") && said.contains("--leave-out"), "{said}");
    assert!(!file("later.age").exists());
    person.run_line(&format!("{encrypt} --leave-out")).expect_exit(0);
    assert!(file("later.age").exists());
}
