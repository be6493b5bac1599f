//! Uploaded files whose table descriptions are not signed yet. They are encrypted on disk, with keys that only this
//! process holds.

use std::{
    collections::VecDeque,
    fmt, fs,
    io::{self, Write as _},
    path::Path,
    sync::{Arc, Once},
    time::{Duration, Instant},
};

use agent::Agent;
use axum::{
    body::Bytes,
    extract::{Multipart, multipart::MultipartError},
};
use client::Precondition;
use crypto::age::{Decryptor, Encryptor, Identity};
use http::StatusCode;
use supervisor::Mutex;
use tabular::{Guess, TableWarning};
use tempfile::TempPath;
use tokio::sync::mpsc;

use crate::{
    error_page::{Refusal, Result},
    form::check_token,
    state::Site,
    user::current_user,
};

pub(super) const MAX_FILE_BYTES: u64 = 256 << 20;
/// Maximum size of a request body that is read to the end, in bytes. Browsers do not display a response until they have
/// sent the whole file.
pub(super) const MAX_UPLOAD_BYTES: usize = 16 << 30;

/// Form field that requests omitting values that do not match the description.
pub(super) const LEAVE_OUT: &str = "leave-out";
/// Name of the form field that carries the ledger position at which a consent form was rendered. A withdrawal of
/// consent after that position invalidates the form.
const READ_AT: &str = "read_at";

/// Maximum number of pending uploads per user. A further upload evicts the oldest.
const MAX_UPLOADS_PER_USER: usize = 4;
const MAX_PENDING_UPLOADS: usize = 24;
/// Time after which an unused upload is discarded.
const MAX_IDLE: Duration = Duration::from_secs(2 * 3600);
/// Number of upload chunks buffered while waiting to be written to disk.
const QUEUE: usize = 4;

/// Uploads that are waiting to be signed, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct PendingUploads {
    files: Arc<Mutex<VecDeque<Arc<PendingUpload>>>>,
    /// Lock held while a table is updated, from writing the new file until the previous file is deleted. It guards
    /// against duplicate form submissions.
    pub(super) changing: Arc<tokio::sync::Mutex<()>>,
}

/// Cache key for the warnings from a trial conversion of an uploaded file: the table description's file schema and its
/// row limit, which together determine those warnings.
type DryRunKey = (String, u32);

/// An uploaded file that is waiting to be signed, encrypted on disk.
pub(super) struct PendingUpload {
    /// Unguessable ID that identifies the upload in URLs.
    pub(super) id: String,
    /// Original file name on the user's machine.
    pub(super) name: String,
    pub(super) contract: String,
    /// ID of the user who uploaded the file. Empty in single-user mode.
    person: String,
    content: SealedFile,
    /// Whether to omit values that do not match the description.
    pub(super) leaves_out: bool,
    /// The ledger position at which the upload form was rendered, if the form submitted one. It is the precondition for
    /// giving consent to the table.
    pub(super) read_at: Option<Precondition>,
    /// The file's inferred structure, computed with the most recently selected person column.
    pub(super) guess: Mutex<Option<Arc<Guess>>>,
    /// Warnings from the last dry-run conversion.
    pub(super) warnings: Mutex<Option<(DryRunKey, Vec<TableWarning>)>>,
    used: Mutex<Instant>,
}

/// An encrypted temporary file that is deleted when its last reference is dropped.
struct SealedFile {
    path: TempPath,
    key: Identity,
}

impl fmt::Debug for PendingUpload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WaitingFile")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl PendingUpload {
    /// Returns a reader that decrypts the file's contents as they are read.
    pub(super) fn open(&self) -> io::Result<Decryptor<fs::File>> {
        let file = fs::File::open(&self.content.path)?;
        Ok(Decryptor::new(std::slice::from_ref(&self.content.key), file)?)
    }
}

impl PendingUploads {
    /// Stores an upload. If the user has reached the limit, their oldest upload is evicted.
    ///
    /// # Errors
    /// Returns 503 if there are too many pending uploads across all users.
    fn add(&self, file: PendingUpload) -> Result<Arc<PendingUpload>> {
        let mut all = self.files.lock();
        all.retain(|upload| upload.used.lock().elapsed() < MAX_IDLE);
        let own = all.iter().filter(|upload| upload.person == file.person).count();
        if own >= MAX_UPLOADS_PER_USER
            && let Some(oldest) = all.iter().position(|upload| upload.person == file.person)
        {
            all.remove(oldest);
        }
        if all.len() >= MAX_PENDING_UPLOADS {
            let why = format!(
                "Your colleagues already have {MAX_PENDING_UPLOADS} uploads waiting to be signed, which is the limit. Try \
                 again later."
            );
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The upload failed.", why));
        }
        let file = Arc::new(file);
        all.push_back(Arc::clone(&file));
        Ok(file)
    }

    /// Looks up a pending upload for a contract.
    ///
    /// # Errors
    /// Returns 404 if the upload has already been signed or discarded.
    pub(super) fn get(&self, contract: &str, id: &str) -> Result<Arc<PendingUpload>> {
        let all = self.files.lock();
        let found = all.iter().find(|upload| upload.id == id && upload.contract == contract);
        let found = found.ok_or_else(|| {
            let why = "Uploads are removed when you sign them, after two hours of inactivity, or when the web UI \
                 restarts. Upload the file again from the contract page.";
            Refusal::new(StatusCode::NOT_FOUND, "This upload is no longer available.", why)
        })?;
        *found.used.lock() = Instant::now();
        Ok(Arc::clone(found))
    }

    /// Returns the current user's unsigned uploads for a contract, newest first.
    pub(super) fn for_current_user(&self, contract: &str) -> Vec<Arc<PendingUpload>> {
        let reader = current_user_id();
        let all = self.files.lock();
        let own = all.iter().rev();
        let own = own.filter(|upload| {
            upload.contract == contract && upload.person == reader && upload.used.lock().elapsed() < MAX_IDLE
        });
        own.cloned().collect()
    }

    pub(super) fn remove(&self, id: &str) {
        self.files.lock().retain(|upload| upload.id != id);
    }

    /// Receives the file from a multipart form. The contents are encrypted before they reach the disk.
    ///
    /// # Errors
    /// Returns 400 if the form has no file and 413 if the file is too large. Also fails on disk I/O errors.
    pub(super) async fn receive(&self, site: &Site, contract: &str, mut form: Multipart) -> Result<Arc<PendingUpload>> {
        let token = form
            .next_field()
            .await
            .map_err(|why| incomplete_upload(&why))?
            .filter(|field| field.name() == Some("form_token"));
        let token = match token {
            Some(token) => Some(token.text().await.map_err(|why| incomplete_upload(&why))?),
            None => None,
        };
        check_token(site, token.as_deref())?;
        let mut leaves_out = false;
        let mut read_at = None;
        let chosen = loop {
            match form.next_field().await.map_err(|why| incomplete_upload(&why))? {
                Some(field) if field.name() == Some(LEAVE_OUT) => leaves_out = true,
                Some(field) if field.name() == Some(READ_AT) => {
                    let text = field.text().await.map_err(|why| incomplete_upload(&why))?;
                    let invalid =
                        |_| upload_refusal("The form data is invalid. Reload the page and choose the file again.");
                    read_at = Some(text.parse::<Precondition>().map_err(invalid)?);
                }
                field => break field,
            }
        };
        let chosen = chosen.filter(|field| field.file_name().is_some_and(|name| !name.is_empty()));
        let mut chosen = chosen.ok_or_else(|| upload_refusal("Choose a CSV file first."))?;
        let name = chosen.file_name().unwrap_or_default().to_owned();
        let directory = directory(site.agent())?;
        let (sender, receiver) = mpsc::channel(QUEUE);
        let writing = tokio::task::spawn_blocking(move || seal(&directory, receiver));
        let mut length = 0;
        while let Some(part) = chosen.chunk().await.map_err(|why| incomplete_upload(&why))? {
            length += part.len() as u64;
            // Once the size limit is exceeded or a disk write fails, the rest of the upload is read and discarded.
            if length <= MAX_FILE_BYTES {
                let _ = sender.send(part).await;
            }
        }
        drop(sender);
        let written = writing.await.map_err(io::Error::other).flatten();
        if length > MAX_FILE_BYTES {
            let why = format!(
                "The file is {} MB, but the upload limit is {} MB. For larger files, use the command line: cgs data \
                 encrypt FILE --table TABLE.json",
                length.div_ceil(1 << 20),
                MAX_FILE_BYTES >> 20
            );
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "The upload failed.", why));
        }
        if length == 0 {
            return Err(upload_refusal(
                "The file is empty. Choose the file that contains your table.",
            ));
        }
        let content = written.map_err(|why| disk_refusal(&why))?;
        let id = crypto::random_bytes::<16>().map_err(client::ClientError::from)?;
        self.add(PendingUpload {
            id: hex::encode(id),
            name,
            contract: contract.to_owned(),
            person: current_user_id(),
            content,
            leaves_out,
            read_at,
            guess: Mutex::default(),
            warnings: Mutex::default(),
            used: Mutex::new(Instant::now()),
        })
    }
}

/// Returns the current user's ID, or an empty string in single-user mode.
fn current_user_id() -> String {
    current_user().map(|person| person.id.clone()).unwrap_or_default()
}

/// Returns the directory for pending uploads. Files left by a previous process are deleted, because their keys no
/// longer exist.
fn directory(agent: &Agent) -> Result<std::path::PathBuf> {
    static CLEANED: Once = Once::new();
    let directory = agent.page_files()?;
    CLEANED.call_once(|| {
        for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                let _ = fs::remove_file(entry.path());
            }
        }
    });
    Ok(directory)
}

const PREFIX: &str = "waiting-";

/// Encrypts the chunks of an upload as they arrive.
fn seal(directory: &Path, mut parts: mpsc::Receiver<Bytes>) -> io::Result<SealedFile> {
    let key = Identity::generate().map_err(io::Error::other)?;
    let (file, path) = tempfile::Builder::new()
        .prefix(PREFIX)
        .tempfile_in(directory)?
        .into_parts();
    let mut output = Encryptor::new(&[key.recipient()], io::BufWriter::new(file))?;
    while let Some(part) = parts.blocking_recv() {
        output.write_all(&part)?;
    }
    output.finish()?;
    Ok(SealedFile { path, key })
}

fn upload_refusal(why: &str) -> Refusal {
    Refusal::invalid("The upload failed.", why)
}

/// Converts a local disk error into a user-facing error.
pub(super) fn disk_refusal(why: &io::Error) -> Refusal {
    let words = match why.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "The disk on this machine is full. Free up some space, then upload the file again.".to_owned()
        }
        _ => format!("The file could not be stored on this machine: {why}."),
    };
    Refusal::new(StatusCode::INSUFFICIENT_STORAGE, "The upload failed.", words)
}

fn incomplete_upload(why: &MultipartError) -> Refusal {
    let status = why.status();
    let detail = format!("The upload was incomplete: {}. Try again.", why.body_text());
    Refusal::new(status, "The upload failed.", detail)
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Read as _;

    use super::*;

    pub(in crate::tables) fn pending_upload(directory: &Path, content: &'static str) -> PendingUpload {
        let (sender, receiver) = mpsc::channel(2);
        sender.try_send(Bytes::from_static(content.as_bytes())).unwrap();
        drop(sender);
        PendingUpload {
            id: content.len().to_string(),
            name: "patients.csv".into(),
            contract: "trial".into(),
            person: String::new(),
            content: seal(directory, receiver).unwrap(),
            leaves_out: false,
            read_at: None,
            guess: Mutex::default(),
            warnings: Mutex::default(),
            used: Mutex::new(Instant::now()),
        }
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
        assert!(files.get("trial", "1").is_err() && files.get("other", "5").is_err());
        let begun: Vec<String> = files
            .for_current_user("trial")
            .iter()
            .map(|upload| upload.id.clone())
            .collect();
        assert_eq!(begun, ["5", "4", "3", "2"]);
        assert!(files.for_current_user("other").is_empty());
        let last = files.get("trial", "5").unwrap();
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
}
