//! Fuzz target for the reader of a job's output archive, whose names and contents the job's script chooses.
//!
//! The input's first line is `run.json`, with the placeholder `$FILES` for the list of files. Every other line is an
//! output file, as `NAME=CONTENT`. The input can use `template::expand`.

use std::{
    io::{Read, Write as _},
    ops::Range,
    path::{Component, Path},
};

use base64::prelude::*;
use client::CleanRoomResult;
use crypto::{age, sha256, streaming_aead};
use serde_json::{Value, json};
use tasks::jobs::output::{EntryContents, FileRecord, OutputError, RunAnswer, RunOutput};

use crate::{Reach, mutate::Mutator, template};

const BLOCK_BYTES: usize = 512;
const CHECKSUM: Range<usize> = 148..156;
const KEY: [u8; 32] = [7; 32];

/// The number of files after which the input is ignored. It exceeds the reader's limit.
const MAX_FILES: usize = 110;

/// Builds an archive from the input and reads it, and then reads modified copies with correct checksums. An input is
/// past the first checks if its `run.json` is valid JSON.
///
/// # Panics
/// Panics if the reader reports other entries than were written or than a general tar reader finds, if a path leaves
/// its directory, or if a modified output file or a modified encrypted archive is accepted.
pub fn run(data: &[u8]) -> Reach {
    let text = template::expand(&String::from_utf8_lossy(data));
    let mut lines = text.lines();
    let record = lines.next().unwrap_or_default();
    let files: Vec<_> = lines.filter_map(|line| line.split_once('=')).take(MAX_FILES).collect();
    let listed: Vec<FileRecord> = files.iter().map(|(name, content)| list(name, content)).collect();
    let record = record.replacen("$FILES", &json!(listed).to_string(), 1);
    let Ok(parsed) = serde_json::from_str::<Value>(&record) else {
        return Reach::Stopped;
    };
    let manifest = json!({
        "salt": "00", "job": "d0", "inputs": {}, "outcome": parsed["outcome"],
        "files": listed.iter().map(FileRecord::leaf).collect::<Vec<_>>(),
    });
    let manifest = manifest.to_string();
    let logs = [("run.json", record.as_str()), ("stdout.txt", "done\n"), ("stderr.txt", "")];
    let logs = logs.map(|(path, content)| (path.to_owned(), content));
    let outputs = files.iter().map(|(name, content)| (format!("outputs/{name}"), *content));
    let entries: Vec<(String, &str)> = logs.into_iter().chain(outputs).collect();
    let archive = archive(&entries);

    let Ok((output, contents)) = read_inline(&manifest, &archive) else {
        return Reach::Entered;
    };
    let written = entries.into_iter().map(|(path, content)| (path, content.into()));
    assert_eq!(contents, written.collect::<EntryContents>());
    let mut mutator = Mutator::for_input(data);
    for mut modified in [mutator.modified(&archive), mutator.slightly_modified(&archive)] {
        modified.resize(archive.len(), 0);
        set_checksums(&mut modified);
        // The manifest commits to the output files, but not to the logs.
        if let Ok((other, _)) = read_inline(&manifest, &modified) {
            assert_eq!(other.files, output.files);
        }
    }
    if mutator.below(8) == 0 {
        check_encrypted(&manifest, &archive, &output, &mut mutator);
    }
    if mutator.below(8) == 0 {
        check_private(files.first().map_or("", |(_, content)| content), &mut mutator);
    }
    Reach::Accepted
}

/// Reads a private output as its recipient, and again after its plaintext has been modified.
fn check_private(content: &str, mutator: &mut Mutator) {
    let key = age::Identity::derive(&KEY, b"").expect("a key");
    let file = list("model", content);
    let size_kib = content.len() / 1024 + 1;
    let manifest = json!({"salt": "00", "job": "d0", "inputs": {}, "outcome": "succeeded", "files": [file.leaf()]});
    let read = |mut plain: Vec<u8>| {
        plain.resize((size_kib + 1) << 10, 0);
        let mut encryptor = age::Encryptor::new(&[key.recipient()], Vec::new()).expect("an encryptor");
        encryptor.write_all(&plain).expect("a write to memory");
        let encrypted = encryptor.finish().expect("an encrypted file");
        let listed =
            json!({"name": "model", "size": encrypted.len(), "sha256": digest(&encrypted), "leaf": file.leaf()});
        let record = json!({"outcome": "succeeded", "seconds": 1, "files": [], "notes": [], "privateFiles": [listed]});
        let archive = archive(&[
            ("run.json".into(), record.to_string().into_bytes()),
            ("stdout.txt".into(), Vec::new()),
            ("stderr.txt".into(), Vec::new()),
            ("private/model".into(), encrypted),
        ]);
        let fields = json!({"content": BASE64_STANDARD.encode(&archive)});
        let mut answer = answer(&manifest.to_string(), "service", &fields, archive.len()).expect("a valid answer");
        let declared = json!({"model": {"recipient": "ada", "key": key.recipient().to_string(), "sizeKiB": size_kib}});
        answer.job.private_outputs = serde_json::from_value(declared).expect("a private output");
        let (_, mut contents) = answer.with_keys("ada", vec![key.clone()]).collect(None).ok()?;
        contents.remove("outputs/model")
    };
    let plain = format!("{:1024}{content}", json!(file).to_string()).into_bytes();
    assert!(read(mutator.modified(&plain)).is_none_or(|found| found == content.as_bytes()));
    assert_eq!(read(plain), Some(content.into()));
}

fn read_inline(manifest: &str, archive: &[u8]) -> Result<(RunOutput, EntryContents), OutputError> {
    let fields = json!({"content": BASE64_STANDARD.encode(archive)});
    let (output, contents) = answer(manifest, "service", &fields, archive.len())?.collect(None)?;
    assert_eq!(contents.len(), 3 + output.files.len());
    for entry in [&output.stdout, &output.stderr].into_iter().chain(&output.files) {
        let mut components = Path::new(&entry.path).components();
        assert!(components.all(|part| matches!(part, Component::Normal(_))));
        assert_eq!(entry.preview, contents[&entry.path]);
        assert_eq!(entry.size, entry.preview.len() as u64);
    }
    // The tar crate refuses a numeric field without digits, which the reader takes as zero.
    if let Ok(unpacked) = unpack(archive) {
        assert_eq!(unpacked, contents);
    }
    Ok((output, contents))
}

fn unpack(archive: &[u8]) -> std::io::Result<EntryContents> {
    let mut contents = EntryContents::new();
    let mut archive = tar::Archive::new(archive);
    archive.set_ignore_zeros(true);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        entry.read_to_end(contents.entry(path).or_default())?;
    }
    Ok(contents)
}

fn check_encrypted(manifest: &str, archive: &[u8], output: &RunOutput, mutator: &mut Mutator) {
    let fields = json!({
        "key": BASE64_STANDARD.encode(KEY), "sha256": digest(archive), "size": archive.len(), "file": "run.enc",
    });
    let answer = answer(manifest, "host", &fields, archive.len()).expect("a valid answer");
    let mut encrypted = Vec::new();
    streaming_aead::encrypt(&KEY, archive, &mut encrypted).expect("an encrypted archive");
    let read = |mut file: &[u8]| answer.read(Some(&mut file)).ok();
    assert_eq!(read(&encrypted).as_ref(), Some(output));
    let modified = mutator.modified(&encrypted);
    assert_eq!(read(&modified).is_some(), modified == encrypted);
}

/// Verifies an answer that its runner announced correctly, for a job whose output has `size` bytes.
fn answer(manifest: &str, store: &str, archive: &Value, size: usize) -> Result<RunAnswer, OutputError> {
    let content = json!({"manifest": manifest, "archive": archive, "nonce": "0".repeat(64)}).to_string();
    let description = json!({
        "name": "r", "summary": "", "digest": digest(&content), "size": content.len(), "manifest": digest(manifest),
    });
    let result = json!({"id": "r", "state": "Pending", "commitment": "", "needs": 1, "approvals": []});
    let mut result: CleanRoomResult = serde_json::from_value(result).expect("a result");
    result.description = Some(serde_json::from_value(description).expect("a description"));
    let question = json!({
        "id": "r", "state": "Answered", "by": "ada", "analysis": "c.train.job-1", "digest": "d0", "parameters": {},
        "time": "2027-06-30T00:00:00Z",
    });
    let job = json!({
        "kind": "python", "runs": 1, "store": {"kind": store}, "inputs": {},
        "limits": {"seconds": 60, "memoryMiB": 64, "processes": 8, "scratchMiB": 1, "outputKiB": size >> 10},
        "results": {"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]},
    });
    let question = serde_json::from_value(question).expect("a question");
    RunAnswer::verify(content.as_bytes(), result, question, serde_json::from_value(job).expect("a job"))
}

fn list(name: &str, content: &str) -> FileRecord {
    FileRecord { name: name.to_owned(), size: content.len() as u64, sha256: digest(content), salt: "5a".repeat(32) }
}

/// Writes a ustar archive with blank metadata. A path that does not fit is cut off.
fn archive(entries: &[(String, impl AsRef<[u8]>)]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (path, content) in entries {
        let content = content.as_ref();
        let (prefix, name) = path.rsplit_once('/').filter(|_| path.len() > 100).unwrap_or(("", path));
        let numbers = format!("0000644\0{0:07o}\0{0:07o}\0{1:011o}\0{0:011o}\0", 0, content.len());
        let mut header = [0; BLOCK_BYTES];
        for (field, text) in
            [(0..100_usize, name), (100..148, &numbers), (156..157, "0"), (257..265, "ustar\x0000"), (345..500, prefix)]
        {
            let length = text.len().min(field.len());
            header[field][..length].copy_from_slice(&text.as_bytes()[..length]);
        }
        archive.extend_from_slice(&header);
        archive.extend_from_slice(content);
        archive.resize(archive.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    archive.resize((archive.len() + BLOCK_BYTES).next_multiple_of(1024), 0);
    set_checksums(&mut archive);
    archive
}

fn set_checksums(archive: &mut [u8]) {
    for block in archive.as_chunks_mut::<BLOCK_BYTES>().0 {
        if block[257..].starts_with(b"ustar") {
            block[CHECKSUM].fill(b' ');
            let sum: u32 = block.iter().copied().map(u32::from).sum();
            block[CHECKSUM].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        }
    }
}

fn digest(data: impl AsRef<[u8]>) -> String {
    hex::encode(sha256(data.as_ref()))
}
