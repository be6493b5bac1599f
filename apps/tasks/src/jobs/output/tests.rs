use serde_json::{Value, json};

use super::*;

const JOB_DIGEST: &str = "d0";
const KEY: [u8; 32] = [7; 32];

/// The parts of an answer, which a test can alter before they are assembled and announced.
struct Parts {
    job: Value,
    manifest: Value,
    record: Value,
    /// The entries after `run.json`, as paths and contents.
    entries: Vec<(String, Vec<u8>)>,
}

impl Parts {
    fn new(files: &[(&str, &[u8])]) -> Self {
        let list = |(name, content): &(&str, &[u8])| FileRecord {
            name: (*name).to_owned(),
            size: content.len() as u64,
            sha256: sha256_hex(content),
            salt: "5a".repeat(32),
        };
        let listed: Vec<FileRecord> = files.iter().map(list).collect();
        let leaves: Vec<String> = listed.iter().map(|file| file.leaf().unwrap()).collect();
        let mut entries = vec![("stdout.txt".into(), b"done\n".to_vec()), ("stderr.txt".into(), vec![])];
        let entry = |(name, content): &(&str, &[u8])| (format!("outputs/{name}"), content.to_vec());
        entries.extend(files.iter().map(entry));
        let version = "1".repeat(64);
        Self {
            job: json!({
                "kind": "python", "runs": 1, "store": {"kind": "service"},
                "inputs": {"patients": {"owner": "ada", "data": "patients", "format": "csv", "version": version}},
                "limits": {"seconds": 60, "memoryMiB": 64, "processes": 8, "scratchMiB": 1, "outputKiB": 32},
                "results": {"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]},
            }),
            manifest: json!({
                "salt": "00".repeat(32), "job": JOB_DIGEST, "inputs": {"patients": version}, "outcome": "succeeded",
                "files": leaves,
            }),
            record: json!({
                "outcome": "succeeded", "exitStatus": 0, "signal": null, "seconds": 1.2, "files": listed, "notes": [],
            }),
            entries,
        }
    }

    fn sample() -> Self {
        Self::new(&[("model.json", b"{}"), ("plots/a.bin", b"\0\xff")])
    }

    /// Returns a run with the private output `model.bin` for birch. `change` alters the plaintext.
    fn with_private(key: &age::Identity, size_kib: usize, change: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut parts = Self::new(&[("metrics.txt", b"0.9"), ("model.bin", b"weights")]);
        let file = parts.record["files"].as_array_mut().unwrap().remove(1);
        let mut plain = format!("{:1024}weights", file.to_string()).into_bytes();
        plain.resize((size_kib + 1) << 10, 0);
        change(&mut plain);
        let mut encryptor = age::Encryptor::new(&[key.recipient()], Vec::new()).unwrap();
        encryptor.write_all(&plain).unwrap();
        let encrypted = encryptor.finish().unwrap();
        parts.record["privateFiles"] = json!([{
            "name": "model.bin", "size": encrypted.len(), "sha256": sha256_hex(&encrypted),
            "leaf": parts.manifest["files"][1],
        }]);
        parts.entries[3] = ("private/model.bin".into(), encrypted);
        parts.job["privateOutputs"]["model.bin"] =
            json!({"recipient": "birch", "key": key.recipient().to_string(), "sizeKiB": size_kib});
        parts.job["limits"]["outputKiB"] = (size_kib + 36).into();
        parts
    }

    fn open_as(&self, member: &str, key: Option<&age::Identity>) -> RunAnswer {
        self.inline(&self.archive()).unwrap().with_keys(member, key.into_iter().cloned().collect())
    }

    fn archive(&self) -> Vec<u8> {
        let mut archive = Vec::new();
        let record = ("run.json".to_owned(), self.record.to_string().into_bytes());
        for (path, content) in [&record].into_iter().chain(&self.entries) {
            archive.extend(header(path, content.len()));
            archive.extend(content);
            archive.resize(archive.len().next_multiple_of(512), 0);
        }
        let kib: usize = serde_json::from_value(self.job["limits"]["outputKiB"].clone()).unwrap();
        archive.resize(kib << 10, 0);
        archive
    }

    fn answer(&self, archive: &Value) -> Value {
        json!({"manifest": self.manifest.to_string(), "archive": archive, "nonce": "0".repeat(64), "space": "  "})
    }

    fn verify(&self, answer: &Value) -> Result<RunAnswer, OutputError> {
        self.verify_announced(answer, answer)
    }

    fn verify_announced(&self, answer: &Value, announced: &Value) -> Result<RunAnswer, OutputError> {
        let announced = announced.to_string();
        let result = json!({"id": "r", "state": "Pending", "commitment": "", "needs": 1, "approvals": []});
        let mut result: CleanRoomResult = serde_json::from_value(result).unwrap();
        let description = json!({
            "name": "r", "summary": "", "digest": sha256_hex(announced.as_bytes()), "size": announced.len(),
            "manifest": sha256_hex(self.manifest.to_string().as_bytes()),
        });
        result.description = Some(serde_json::from_value(description).unwrap());
        let question = json!({
            "id": "r", "state": "Answered", "by": "ada", "analysis": "c.train.job-1", "digest": JOB_DIGEST,
            "parameters": {}, "time": "2027-06-30T00:00:00Z",
        });
        let question = serde_json::from_value(question).unwrap();
        let job = serde_json::from_value(self.job.clone()).unwrap();
        RunAnswer::verify(answer.to_string().as_bytes(), result, question, job)
    }

    fn inline(&self, archive: &[u8]) -> Result<RunAnswer, OutputError> {
        self.verify(&self.answer(&json!({"content": STANDARD.encode(archive)})))
    }
}

/// Writes a header as Python's `tarfile` does in the ustar format.
fn header(path: &str, size: usize) -> [u8; 512] {
    let (prefix, name) = if path.len() > 100 { path.split_once('/').unwrap() } else { ("", path) };
    let numbers = format!("0000644\0{0:07o}\0{0:07o}\0{size:011o}\0{0:011o}\0", 0);
    let mut header = [0; 512];
    for (offset, text) in [(0, name), (100, &numbers), (156, "0"), (257, "ustar\x0000"), (345, prefix)] {
        header[offset..][..text.len()].copy_from_slice(text.as_bytes());
    }
    set_checksum(&mut header);
    header
}

fn set_checksum(header: &mut [u8]) {
    header[148..156].fill(b' ');
    let sum: u32 = header[..512].iter().copied().map(u32::from).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
}

#[track_caller]
fn assert_mismatch<T>(outcome: Result<T, OutputError>, says: &str) {
    match outcome {
        Err(OutputError::Mismatch(why)) => assert!(why.contains(says), "{why}"),
        other => panic!("expected {says:?}, but got {:?}", other.err()),
    }
}

#[test]
fn reader_is_told_what_the_text_does_not_show() {
    let mut parts =
        Parts::new(&[("plain.csv", b"a b\r\n2\r\n"), ("blanks.csv", b"a\r\n2 \t\r\n"), ("endings.csv", b"a\r\n2\n")]);
    parts.job["inputs"]["patients"]["laterVersions"] = true.into();
    parts.manifest["inputs"]["patients"] = "2".repeat(64).into();
    parts.manifest["outcome"] = "memory_limit".into();
    parts.record["outcome"] = "memory_limit".into();
    parts.record["exitStatus"] = 71.into();
    let answer = parts.inline(&parts.archive()).unwrap();
    let output = answer.read(None).unwrap();
    assert!(output.record.describe(&answer.job.limits).ends_with("status was 71."));
    let notes = answer.notes(&output);
    let expected = [&*"2".repeat(64), "outputs/blanks.csv", "outputs/endings.csv"].map(str::to_owned);
    assert_eq!(notes.len(), expected.len(), "{notes:?}");
    assert!(notes.iter().zip(expected).all(|(note, part)| note.contains(&part)));
}

#[test]
fn archive_is_read_copied_and_unpacked() {
    let long = "n".repeat(100);
    let parts = Parts::new(&[("model.json", b"{}"), ("plots/a.bin", b"\0\xff"), (&long, b"")]);
    let answer = parts.inline(&parts.archive()).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let output = answer.unpack(None, directory.path()).unwrap();
    let files: Vec<_> = output.files.iter().map(|file| (file.name(), file.text())).collect();
    assert_eq!(files, [("model.json", Some("{}")), ("plots/a.bin", None), (&*long, Some(""))]);
    assert_eq!(output.stdout.text(), Some("done\n"));
    assert_eq!(output.record.describe(&answer.job.limits), "Succeeded after 1.2 seconds.");
    for (path, content) in &parts.entries {
        assert_eq!(&std::fs::read(directory.path().join(path)).unwrap(), content);
    }
    let mut copy = Vec::new();
    assert_eq!(answer.copy(None, "outputs/plots/a.bin", &mut copy).unwrap(), output);
    assert_eq!(copy, b"\0\xff");
}

#[test]
fn answer_must_match_description_question_and_job() {
    let honest = Parts::sample();
    let content = json!({"content": STANDARD.encode(honest.archive())});
    let answer = honest.answer(&content);
    assert_mismatch(honest.verify_announced(&answer, &json!({})), "answer differs");
    let stored = json!({"key": STANDARD.encode(KEY), "sha256": "", "size": 32 << 10, "file": "a"});
    for (field, value, says) in [
        ("space", json!(" x"), "padding or nonce"),
        ("nonce", json!("Jane Doe"), "padding or nonce"),
        ("rows", json!("secret"), "unknown field"),
        ("manifest", json!("{}"), "manifest differs"),
        ("archive", json!({"content": "AAAA"}), "has 3 bytes"),
        ("archive", json!({"content": content["content"], "rows": 1}), "malformed"),
        ("archive", stored, "not in the store"),
    ] {
        let mut answer = answer.clone();
        answer[field] = value;
        assert_mismatch(honest.verify(&answer), says);
    }
    let later = json!({"patients": "2".repeat(64)});
    for (field, value, says) in [
        ("job", json!("d1"), "different job"),
        ("inputs", json!({}), "does not list the job's inputs"),
        ("inputs", later.clone(), "read version 2222"),
        ("salt", json!("Jane Doe"), "invalid salt"),
        ("outcome", json!("failed"), "different outcomes"),
        ("files", json!([]), "different files"),
    ] {
        let mut parts = Parts::sample();
        parts.manifest[field] = value;
        let read = parts.inline(&parts.archive()).and_then(|answer| answer.read(None));
        assert_mismatch(read, says);
    }
    let mut parts = Parts::sample();
    parts.manifest["inputs"] = later;
    parts.job["inputs"]["patients"]["laterVersions"] = true.into();
    assert!(parts.inline(&parts.archive()).is_ok());
}

#[test]
fn unsafe_names_are_refused_before_they_are_written() {
    for (names, says) in [
        (&["../escape"][..], "invalid or repeated"),
        (&["/etc/passwd"], "invalid or repeated"),
        (&["a/./b"], "invalid or repeated"),
        (&["a\u{1b}[2J"], "invalid or repeated"),
        (&["a", "a"], "invalid or repeated"),
        (&["a/b/c", "a/b"], "both a file and a directory"),
    ] {
        let files: Vec<(&str, &[u8])> = names.iter().map(|name| (*name, &b"x"[..])).collect();
        let parts = Parts::new(&files);
        let directory = tempfile::tempdir().unwrap();
        assert_mismatch(parts.inline(&parts.archive()).unwrap().unpack(None, directory.path()), says);
        assert_eq!(directory.path().read_dir().unwrap().count(), 1, "only run.json");
    }
}

#[test]
fn unlisted_and_changed_entries_are_refused() {
    let read = |change: fn(&mut Parts)| {
        let mut parts = Parts::sample();
        change(&mut parts);
        parts.inline(&parts.archive()).unwrap().read(None)
    };
    let extra = read(|parts| parts.entries.push(("outputs/rows.csv".into(), vec![1])));
    assert_mismatch(extra, "does not list");
    assert_mismatch(read(|parts| parts.entries[2].1 = b"[]".into()), "differs from the file");
    assert_mismatch(read(|parts| parts.entries.swap(0, 1)), "\"stdout.txt\"");
    assert_mismatch(read(|parts| parts.entries.truncate(3)), "plots/a.bin");
    assert_mismatch(read(|parts| parts.record["rows"] = 1.into()), "unknown field");
    assert_mismatch(read(|parts| parts.entries[0].1 = vec![0; 40_000]), "beyond the end");
}

/// This covers links, devices, extended headers, owner names, times and both kinds of padding.
#[test]
fn no_byte_of_a_header_or_of_the_padding_can_carry_data() {
    let parts = Parts::new(&[]);
    let honest = parts.archive();
    let RunAnswer { manifest, job, reader, .. } = parts.inline(&honest).unwrap();
    let read = |archive: &[u8]| ArchiveReader::new(archive, 4096).read(&manifest, &job, &reader, &mut Discard);
    assert!(read(&honest[..4096]).is_ok());
    // The header of stderr.txt follows the two blocks of run.json and the two blocks of stdout.txt.
    let header = 2048..2560;
    let padding = 1536 + b"done\n".len()..2048;
    for offset in header.clone().chain(padding).chain([2560, 4095]) {
        let mut archive = honest[..4096].to_vec();
        archive[offset] = if header.contains(&offset) { b'z' } else { 1 };
        if !(2048 + 148..2048 + 156).contains(&offset) {
            set_checksum(&mut archive[2048..]);
        }
        assert!(matches!(read(&archive), Err(OutputError::Mismatch(_))), "{offset}");
    }
    for (offset, byte) in [(156, b'2'), (146, b'1'), (104, b'7')] {
        let mut archive = honest[..4096].to_vec();
        archive[2048 + offset] = byte;
        set_checksum(&mut archive[2048..]);
        assert_mismatch(read(&archive), "with blank metadata");
    }
}

#[test]
fn stored_archive_is_decrypted_and_verified_in_pieces() {
    let text = "€".repeat(400_000);
    let mut parts = Parts::new(&[("large.txt", text.as_bytes())]);
    parts.job["store"] = json!({"kind": "host"});
    parts.job["limits"]["outputKiB"] = 1200.into();
    let archive = parts.archive();
    let encrypt = |key, plain: &[u8]| {
        let mut encrypted = Vec::new();
        crypto::streaming_aead::encrypt(key, plain, &mut encrypted).unwrap();
        encrypted
    };
    let mut stored = json!({
        "key": STANDARD.encode(KEY), "sha256": sha256_hex(&archive), "size": archive.len(), "file": "r.tar.enc",
    });
    let answer = parts.verify(&parts.answer(&stored)).unwrap();
    assert!(matches!(answer.read(None), Err(OutputError::ArchiveNeeded(file)) if file == "r.tar.enc"));

    let encrypted = encrypt(&KEY, &archive);
    let mut copy = Vec::new();
    let output = answer.copy(Some(&mut encrypted.as_slice()), "outputs/large.txt", &mut copy);
    let file = output.unwrap().files.remove(0);
    assert!(file.is_cut() && copy == text.as_bytes());
    assert_eq!(file.text().map(str::len), Some(65_535));

    let read = |encrypted: &[u8]| answer.read(Some(&mut &*encrypted));
    for damaged in [&[][..], &encrypted[..PIECE], &encrypt(&[8; 32], &archive)] {
        assert_mismatch(read(damaged), "damaged or incomplete");
    }
    assert_mismatch(read(&encrypt(&KEY, &[&archive[..], &[0]].concat())), "longer");
    // Every reviewer has the key, so a reviewer could encrypt an archive with another log.
    parts.entries[0].1 = b"fake\n".into();
    assert_mismatch(read(&encrypt(&KEY, &parts.archive())), "archive differs");

    stored["file"] = "../r.tar.enc".into();
    assert_mismatch(parts.verify(&parts.answer(&stored)), "file name");
}

#[test]
fn leaf_matches_an_independent_computation() {
    let file = FileRecord { name: "a b.csv".into(), size: 2, sha256: sha256_hex(b"{}"), salt: "5a".repeat(32) };
    assert_eq!(file.leaf().unwrap(), "f100285be23ac0b520dbc2cb26e52e3cbdecebabed4442e9a945caf5a0074371");
}

#[test]
fn d66_only_the_recipient_gets_a_private_output() {
    let [key, other] = [(); 2].map(|()| age::Identity::generate().unwrap());
    // With its description, the file fills exactly two age chunks.
    let parts = Parts::with_private(&key, 127, |_| ());
    for (member, key, state, note) in [
        ("ada", Some(&other), "withheld", "You cannot read"),
        ("birch", None, "keyMissing", "NOT DECRYPTED"),
        ("birch", Some(&key), "decrypted", "is your private output"),
    ] {
        let answer = parts.open_as(member, key);
        let (output, mut contents) = answer.collect(None).unwrap();
        assert_eq!(output.private[0].to_json()["state"], state);
        assert!(answer.notes(&output)[0].contains(note));
        let expected = (state == "decrypted").then(|| b"weights".to_vec());
        assert_eq!(output.readable_files().count(), 1 + usize::from(expected.is_some()));
        assert_eq!(contents.remove("outputs/model.bin"), expected);
        assert_eq!(contents.len(), 4, "the ciphertext is not delivered");
    }
    let absent = Parts::with_private(&key, 1, |plain| {
        plain.fill(0);
        plain[..1024].copy_from_slice(format!("{:1024}", "null").as_bytes());
    });
    let output = absent.open_as("birch", Some(&key)).read(None).unwrap();
    assert_eq!(output.private[0].content, PrivateContent::Absent);
}

#[test]
fn reviewers_refuse_encrypted_files_that_the_job_does_not_declare() {
    let key = age::Identity::generate().unwrap();
    let read = |change: fn(&mut Parts)| {
        let mut parts = Parts::with_private(&key, 2, |_| ());
        change(&mut parts);
        parts.open_as("ada", None).read(None)
    };
    let undeclared = "names and sizes";
    assert_mismatch(read(|parts| parts.job["privateOutputs"] = json!({})), undeclared);
    assert_mismatch(read(|parts| parts.job["privateOutputs"]["model.bin"]["sizeKiB"] = 1.into()), undeclared);
    assert_mismatch(read(|parts| parts.record["privateFiles"][0]["name"] = "../a".into()), undeclared);
    assert_mismatch(read(|parts| parts.record["privateFiles"][0]["leaf"] = "0".into()), "different files");
    assert_mismatch(read(|parts| parts.entries[3].1[500] ^= 1), "differs from the file");
    assert_mismatch(read(|parts| parts.entries[3].1.push(0)), "differs from the file");

    let without_ciphertext = |files: &[(&str, &[u8])], outcome: &str| {
        let mut parts = Parts::new(files);
        parts.job = Parts::with_private(&key, 2, |_| ()).job;
        parts.record["outcome"] = outcome.into();
        parts.manifest["outcome"] = outcome.into();
        parts.open_as("ada", None).read(None)
    };
    assert!(without_ciphertext(&[], "runner_error").is_ok());
    assert_mismatch(without_ciphertext(&[], "failed"), undeclared);
    assert_mismatch(without_ciphertext(&[("model.bin", b"a")], "runner_error"), "not encrypted");
}

#[test]
fn recipient_verifies_a_private_output_against_the_manifest() {
    let [key, other] = [(); 2].map(|()| age::Identity::generate().unwrap());
    // The offsets are in the name, the salt, the description's padding, the content and the content's padding.
    for (offset, says) in [
        (10, "in the manifest"),
        (150, "in the manifest"),
        (1000, "malformed"),
        (1024, "in the manifest"),
        (2047, "does not list"),
    ] {
        let parts = Parts::with_private(&key, 1, |plain| plain[offset] = b'0');
        assert_mismatch(parts.open_as("birch", Some(&key)).read(None), says);
    }
    let mut parts = Parts::with_private(&other, 1, |_| ());
    parts.job["privateOutputs"]["model.bin"]["key"] = key.recipient().to_string().into();
    assert_mismatch(parts.open_as("birch", Some(&key)).read(None), "a different key");
}
