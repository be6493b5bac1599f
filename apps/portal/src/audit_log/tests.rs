use crypto::{cose::sign_governance, issue};

use super::*;

/// Opens an audit log as the portal does at startup, using a newly generated member key.
fn open(path: &Path) -> AuditLog {
    let end = LogWriter::open(path).unwrap();
    let member = SigningKey::generate(Curve::P384).unwrap();
    let validity = issue::Validity { from: 1_700_000_000, days: 1 };
    let certificate = issue::self_signed(&member, "CN=ada", &[], validity).unwrap();
    let key = SigningKey::generate(Curve::P256).unwrap();
    let statement = KeyStatement { desk_key: key.public().to_pem(), previous: end.previous.clone() };
    let payload = statement.to_json().unwrap();
    let signed = sign_governance(&member, "ada", STATEMENT_MESSAGE_TYPE, 1, None, &payload).unwrap();
    let first = AuditEntry::for_new_key(statement, certificate.to_pem(), &signed);
    let record = AuditLog(Arc::new(AuditLogInner {
        path: path.to_path_buf(),
        key,
        end: Mutex::new(end),
        has_failed: AtomicBool::new(false),
    }));
    record.write(first).unwrap();
    record
}

fn ada() -> UserIdentity {
    UserIdentity { id: "1".into(), name: "=Ada \"A\"".into() }
}

fn signed(form: &str) -> AuditEntry {
    AuditEntry {
        act: Some(FormPermission::Votes),
        form: Some(form.into()),
        transactions: vec!["2.45".into()],
        ..AuditEntry::new(AuditEvent::Signed, Some(&ada()))
    }
}

fn fault(path: &Path) -> (u64, String) {
    match verify_audit_log(path).unwrap_err() {
        PortalError::Record { fault, .. } => (fault.line, fault.why),
        other => panic!("{other}"),
    }
}

#[test]
fn verification_detects_changed_or_missing_lines() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("record.jsonl");
    let first = open(&path);
    first.write(signed("/ui/proposals/1/vote")).unwrap();
    drop(first);
    let second = open(&path);
    second.write(signed("/ui/proposals/2/vote")).unwrap();
    let verified = verify_audit_log(&path).unwrap();
    assert_eq!((verified.entries, verified.members.len()), (4, 2));

    let text = fs::read_to_string(&path).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    let copy = folder.path().join("copy.jsonl");
    let write = |lines: &[&str]| fs::write(&copy, lines.join("\n") + "\n").unwrap();
    write(&[lines[0], &lines[1].replace("2.45", "2.46"), lines[2], lines[3]]);
    assert_eq!(fault(&copy), (2, "is not signed by the portal".into()));
    write(&[lines[0], lines[2], lines[3]]);
    assert_eq!(fault(&copy), (2, "does not match the hash of the previous line".into()));
    let start = LogWriter::open(&copy).unwrap_err().to_string();
    assert!(start.contains("line 2 does not match") && start.contains("To start a new log"), "{start}");
    // The portal refuses to append to a log whose last line has an invalid signature.
    write(&[lines[0], lines[1], lines[2], &lines[3].replace("2.45", "2.46")]);
    let start = LogWriter::open(&copy).unwrap_err().to_string();
    assert!(start.contains("line 4 is not signed by the portal"), "{start}");
    write(&lines[..2]);
    let end = LogWriter::open(&copy).unwrap();
    assert_eq!((end.number, end.member.as_ref()), (2, verified.members.first()));
    drop(end);
    fs::write(&copy, "").unwrap();
    assert_eq!((fault(&copy).0, LogWriter::open(&copy).unwrap().number), (1, 0));
    // Corrupt the member's signature over the log key.
    write(&[&lines[0].replace("\"signed\":\"0", "\"signed\":\"1")]);
    assert_eq!(fault(&copy).0, 1);
    // A log truncated at the end still verifies, but its digest differs from the full copy's.
    write(&lines[..3]);
    assert_ne!(verify_audit_log(&copy).unwrap().digest, verified.digest);
}

#[test]
fn crash_or_full_disk_leaves_only_complete_lines() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("record.jsonl");
    let record = open(&path);
    record.write(signed("/a")).unwrap();
    let second = LogWriter::open(&path).unwrap_err().to_string();
    assert!(second.contains("another portal is writing"), "{second}");
    drop(record);
    let whole = fs::read(&path).unwrap();
    // If an editor strips the final newline, no entry is lost.
    fs::write(&path, whole.trim_ascii_end()).unwrap();
    assert_eq!(LogWriter::open(&path).unwrap().number, 2);
    assert_eq!(fs::read(&path).unwrap(), whole);
    // Simulate a crash in the middle of a multi-byte character.
    fs::write(&path, [whole.as_slice(), b"{\"entry\":{\"name\":\"J\xc3"].concat()).unwrap();
    let record = open(&path);
    assert_eq!(verify_audit_log(&path).unwrap().entries, 3);

    // Simulate a full disk with a read-only file handle.
    let writable = {
        let mut end = record.0.end.lock();
        std::mem::replace(&mut end.file, File::open(&path).unwrap())
    };
    let has_failed = || record.0.has_failed.load(Ordering::Relaxed);
    assert!(record.write(signed("/b")).is_err() && has_failed());
    assert!(!record.probe_writable() && has_failed());
    record.0.end.lock().file = writable;
    // Once the disk has space again, the probe succeeds without a new entry being written.
    assert!(record.probe_writable() && !has_failed());
    assert_eq!(verify_audit_log(&path).unwrap().entries, 3);
    record.write(signed("/c")).unwrap();
    assert_eq!(verify_audit_log(&path).unwrap().entries, 4);

    // Simulate log rotation.
    fs::rename(&path, folder.path().join("record.1")).unwrap();
    assert!(record.write(signed("/d")).is_err());
    fs::write(&path, "").unwrap();
    let moved = record.write(signed("/d")).unwrap_err().to_string();
    assert!(moved.contains("Restart the portal"), "{moved}");
}

#[test]
fn search_matches_all_words_newest_first() {
    let folder = tempfile::tempdir().unwrap();
    let record = open(&folder.path().join("record.jsonl"));
    for number in 0..5 {
        record.write(signed(&format!("/ui/proposals/{number}/vote"))).unwrap();
    }
    let numbers = |words: &str, before| {
        let found = record.find(words, before, 2).unwrap();
        found.iter().map(|entry| entry.number).collect::<Vec<_>>()
    };
    assert_eq!(numbers("", None), [6, 5]);
    assert_eq!(numbers("ADA signed", Some(5)), [4, 3]);
    assert_eq!(numbers("proposals/0", None), [2]);
    assert!(numbers("birch", None).is_empty());
    // Cover a log larger than one read block, and an incomplete final line.
    let long = Some("界".repeat(MAX_TEXT_CHARS));
    for _ in 0..40 {
        let entry = AuditEntry { note: long.clone(), seen: long.clone(), choice: long.clone(), ..signed("/a") };
        record.write(entry).unwrap();
    }
    record.0.end.lock().file.write_all(b"{\"entry\":").unwrap();
    let all = record.find("", None, 1000).unwrap();
    let all: Vec<u64> = all.iter().map(|entry| entry.number).collect();
    assert_eq!(all, (1..=46).rev().collect::<Vec<_>>());
}

#[test]
fn entries_of_earlier_versions_are_described_with_their_contract() {
    for (fields, expected) in [
        (r#""act":"prepare","form":"/ui/contracts/study/results/r-1/content""#, "the result r-1 in study"),
        (r#""act":"ask","form":"/ui/contracts/study/analyses/a/ask","about":"run it""#, "run it in study"),
        (r#""act":"consent","form":"/ui/contracts/study/consent","about":"pause study""#, "pause study"),
        (r#""act":"votes""#, "a vote"),
    ] {
        let entry = format!(r#"{{"number":2,"time":"2027-01-05T09:00:00Z","event":"refused",{fields},"previous":""}}"#);
        let line = format!(r#"{{"entry":{entry},"signature":""}}"#);
        assert_eq!(parse_entry(line.as_bytes()).unwrap().subject().as_deref(), Some(expected));
    }
}

#[test]
fn csv_export_escapes_formulas() {
    let folder = tempfile::tempdir().unwrap();
    let record = open(&folder.path().join("record.jsonl"));
    record.write(signed("/a")).unwrap();
    let mut csv = String::new();
    write_csv(record.path(), |row| {
        csv += std::str::from_utf8(&row).unwrap();
        Ok(())
    })
    .unwrap();
    assert!(csv.contains("\"'=Ada \"\"A\"\"\""), "{csv}");
    assert_eq!(csv.matches("\r\n").count(), 3);
}
