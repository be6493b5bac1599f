use std::{io::Read as _, path::Path};

use axum::body::Bytes;
use tokio::sync::mpsc;

use super::*;

pub(crate) fn pending_upload(directory: &Path, content: &'static str) -> PendingUpload {
    let (sender, receiver) = mpsc::channel(2);
    sender.try_send(Bytes::from_static(content.as_bytes())).unwrap();
    drop(sender);
    PendingUpload {
        id: content.len().to_string(),
        name: "patients.csv".into(),
        contract: "trial".into(),
        person: String::new(),
        needs_signer: false,
        content: SealedContent::File(sealed::seal(directory, receiver).unwrap()),
        replaces: None,
        fields: UploadFields::default(),
        first_read_at: OnceLock::new(),
        earlier_hidden: OnceLock::new(),
        earlier_encoding: OnceLock::new(),
        attempt: Mutex::default(),
        guess: Mutex::default(),
        report: Mutex::default(),
        used: Mutex::new(Instant::now()),
    }
}

#[test]
fn upload_is_one_file_or_one_folder_within_the_size_limit() {
    let directory = tempfile::tempdir().unwrap();
    let name_of = |names: &[&str], length| {
        let files = names.iter().map(|name| ReceivedFile {
            name: (*name).to_owned(),
            is_part: name.contains('/'),
            length,
            stored: {
                let (_, receiver) = mpsc::channel(1);
                sealed::seal(directory.path(), receiver)
            },
        });
        assemble(files.collect()).ok().map(|(name, _)| name)
    };
    assert_eq!(name_of(&["a.csv"], MAX_FILE_BYTES).as_deref(), Some("a.csv"));
    assert_eq!(name_of(&["ads/a.csv", "ads/b.csv"], 1).as_deref(), Some("ads"));
    assert_eq!(name_of(&["ads/a.csv", "ads/b.csv"], MAX_FILE_BYTES), None);
    for names in [["a.csv", "b.csv"], ["a.csv", "ads/b.csv"], ["ads/a.csv", "sales/b.csv"]] {
        assert_eq!(name_of(&names, 1), None);
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn upload_is_open_to_those_who_can_act_on_it_until_it_is_signed() {
    use crate::user::{DenyAllGuard, PortalUser, with_current_user};

    let directory = tempfile::tempdir().unwrap();
    let files = PendingUploads::default();
    files.add(PendingUpload { needs_signer: true, ..pending_upload(directory.path(), "a") }).unwrap();
    for (act, expected) in
        [(FormPermission::Look, (false, 0)), (FormPermission::Keys, (true, 0)), (FormPermission::Proposals, (true, 1))]
    {
        let user = Arc::new(PortalUser {
            id: "sam".into(),
            name: "Sam".into(),
            acts: vec![act],
            member: None,
            errands: Vec::new(),
            here: None,
            notice: None,
            is_approval: false,
            guard: Arc::new(DenyAllGuard),
        });
        let seen = || (files.get("trial", None, "1").is_ok(), files.awaiting_signer("trial").len());
        assert_eq!(with_current_user(&user, seen), expected, "{act:?}");
    }
    files.finish("1");
    let headline = |id| files.get("trial", None, id).unwrap_err().headline;
    assert!(headline("1").contains("already been provided") && headline("2").contains("no longer available"));
}

#[test]
fn pending_uploads_are_encrypted_and_deleted_after_use() {
    let directory = tempfile::tempdir().unwrap();
    let files = PendingUploads::default();
    let texts = ["a", "ab", "abc", "abcd", "abcde"];
    for text in texts {
        files.add(pending_upload(directory.path(), text)).unwrap();
    }
    // The last upload exceeded the per-user limit and evicted the first.
    let count = || fs::read_dir(directory.path()).unwrap().count();
    assert_eq!(count(), MAX_UPLOADS_PER_USER);
    assert!(files.get("trial", None, "1").is_err() && files.get("other", None, "5").is_err());
    assert!(files.get("trial", Some("patients"), "5").is_err());
    let begun: Vec<String> = files.for_current_user("trial", None).iter().map(|upload| upload.id.clone()).collect();
    assert_eq!(begun, ["5", "4", "3", "2"]);
    assert!(files.for_current_user("other", None).is_empty());
    let last = files.get("trial", None, "5").unwrap();
    let mut text = String::new();
    last.open().unwrap().read_to_string(&mut text).unwrap();
    assert_eq!(text, "abcde");
    for entry in fs::read_dir(directory.path()).unwrap() {
        let stored = fs::read(entry.unwrap().path()).unwrap();
        assert!(stored.starts_with(b"age-encryption.org/v1"));
    }
    files.remove("5");
    assert_eq!(count(), MAX_UPLOADS_PER_USER, "somebody still reads it");
    drop(last);
    assert_eq!(count(), MAX_UPLOADS_PER_USER - 1);
}
