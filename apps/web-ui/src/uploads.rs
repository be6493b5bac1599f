//! Uploaded files that have not been granted yet, because a table's description is unsigned or an attempt failed.
//! They are encrypted on disk, with keys that only this process holds.

mod sealed;

use std::{
    collections::{BTreeMap, VecDeque},
    fs, io,
    sync::{Arc, Once, OnceLock},
    time::{Duration, Instant},
};

use agent::Agent;
use axum::extract::{Multipart, multipart::MultipartError};
use client::Precondition;
use crypto::age::Decryptor;
use http::StatusCode;
use parking_lot::Mutex;
use tabular::{ContractKey, ConversionSummary, FileError, Guess, HiddenChoice, Source};
use tasks::data::{Original, TableEncoding};

use self::sealed::{PREFIX, SealedContent, SealedFile, SealedPart};
use crate::{
    contract_tabs::Tab,
    error_page::{Refusal, Result},
    form::check_token,
    host_permission,
    state::Site,
    user::{FormPermission, current_user_id, has_permission},
};

pub(crate) const MAX_FILE_BYTES: u64 = 256 << 20;
/// Maximum size of a request body that is read to the end, in bytes. Browsers do not display a response until they have
/// sent the whole file.
pub(crate) const MAX_UPLOAD_BYTES: usize = 16 << 30;

/// The encodings that the forms offer, with their labels.
pub(crate) const ENCODINGS: [(&str, &str); 13] = [
    ("utf-8", "Unicode (UTF-8)"),
    ("utf-16le", "Unicode (UTF-16LE)"),
    ("utf-16be", "Unicode (UTF-16BE)"),
    ("windows-1252", "Western European (Windows-1252)"),
    ("windows-1250", "Central European (Windows-1250)"),
    ("windows-1251", "Cyrillic (Windows-1251)"),
    ("windows-1253", "Greek (Windows-1253)"),
    ("windows-1254", "Turkish (Windows-1254)"),
    ("windows-1257", "Baltic (Windows-1257)"),
    ("macintosh", "Mac OS Roman"),
    ("shift_jis", "Japanese (Shift JIS)"),
    ("gbk", "Simplified Chinese (GBK)"),
    ("euc-kr", "Korean (EUC-KR)"),
];

/// Form field that requests omitting values that do not match the description.
pub(crate) const LEAVE_OUT: &str = "leave-out";
/// Form field that confirms storing the new key in the service although the owner's key service holds the current key.
const MOVE_KEY: &str = "move-key";
/// Name of the form field that carries the ledger position at which a consent form was rendered. A withdrawal of
/// consent after that position invalidates the form.
const READ_AT: &str = "read_at";

/// Maximum number of pending uploads per user. A further upload evicts the oldest.
const MAX_UPLOADS_PER_USER: usize = 4;
const MAX_PENDING_UPLOADS: usize = 24;
/// Time after which an unused upload is discarded.
const MAX_IDLE: Duration = Duration::from_secs(2 * 3600);
/// Form field for the files of a folder, whose names are paths that start with the folder's name.
const PART: &str = "part";
/// Maximum number of files in an uploaded folder.
const MAX_PARTS: usize = 5000;
/// Maximum length of the path of such a file, in bytes.
const MAX_PATH_BYTES: usize = 4096;

/// Uploads that are waiting to be signed, oldest first.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingUploads {
    files: Arc<Mutex<VecDeque<Arc<PendingUpload>>>>,
    /// The IDs of the latest uploads that have been signed, oldest first.
    signed: Arc<Mutex<VecDeque<String>>>,
    /// Lock held while a table is updated, from writing the new file until the previous file is deleted. It guards
    /// against duplicate form submissions.
    pub(crate) changing: Arc<tokio::sync::Mutex<()>>,
}

/// The inferred structure of a file, and the key of the contract's first table that it follows.
type InferredStructure = (Arc<Guess>, Option<ContractKey>);

/// An uploaded file that is waiting to be signed, encrypted on disk.
#[derive(derive_more::Debug)]
#[debug("WaitingFile {{ name: {name:?}, .. }}")]
pub(crate) struct PendingUpload {
    /// Unguessable ID that identifies the upload in URLs.
    pub(crate) id: String,
    /// Original file name on the user's machine.
    pub(crate) name: String,
    pub(crate) contract: String,
    /// Name of the table whose data the file replaces, or `None` if the file is for a new table.
    replaces: Option<String>,
    /// ID of the user who uploaded the file. Empty in single-user mode.
    person: String,
    /// Whether that user lacks the permission to sign a table's description.
    needs_signer: bool,
    content: SealedContent,
    pub(crate) fields: UploadFields,
    /// The ledger position at which the data set was first read for this upload. A later removal or change of its grant
    /// invalidates the upload.
    pub(crate) first_read_at: OnceLock<Precondition>,
    /// The owner's earlier decision about the hidden cells of the table that the file replaces.
    pub(crate) earlier_hidden: OnceLock<Option<HiddenChoice>>,
    /// The encoding that the profile remembers for that table.
    pub(crate) earlier_encoding: OnceLock<TableEncoding>,
    attempt: Mutex<Attempt>,
    /// The file's inferred structure, computed with the most recently selected person column.
    pub(crate) guess: Mutex<Option<InferredStructure>>,
    /// The import report from the last dry-run conversion, after its description without the table's name.
    pub(crate) report: Mutex<Option<(tabular::Table, ConversionSummary)>>,
    used: Mutex<Instant>,
}

/// The state of the latest attempt to make an uploaded file a table's data. An attempt can outlast the browser's
/// request, so later pages report it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Attempt {
    #[default]
    Idle,
    Running,
    /// The attempt failed for the given reason.
    Failed(String),
}

/// Marks an attempt as running until it ends or is dropped.
pub(crate) struct RunningAttempt<'a> {
    file: &'a PendingUpload,
    failure: Option<String>,
}

impl RunningAttempt<'_> {
    /// Ends the attempt, with the reason for its failure if later pages should report it.
    pub(crate) fn end(mut self, failure: Option<String>) {
        self.failure = failure;
    }
}

impl Drop for RunningAttempt<'_> {
    fn drop(&mut self) {
        *self.file.attempt.lock() = self.failure.take().map_or(Attempt::Idle, Attempt::Failed);
        *self.file.used.lock() = Instant::now();
    }
}

/// The text fields of an upload form.
#[derive(Default)]
pub(crate) struct UploadFields {
    /// Whether to omit values that do not match the description.
    pub(crate) leaves_out: bool,
    /// The ledger position at which the upload form was rendered, if the form submitted one. It is the precondition for
    /// giving consent to the table.
    pub(crate) read_at: Option<Precondition>,
    /// The submitted value of the checkbox that allows trusted hosts, which is empty if the box was not ticked.
    pub(crate) host_choice: String,
    /// Whether the owner accepts that the service will hold a key that the owner's key service has held so far.
    pub(crate) moves_key: bool,
    /// Whether the table gets a new key, even if its current key could open the file.
    pub(crate) rotates_key: bool,
    /// The name that the owner has entered for a data set, or an empty string.
    pub(crate) data_name: String,
    /// Whether the data set replaces a secret that was stored in another way.
    pub(crate) is_replacing: bool,
    /// Whether the owner provides the data set despite the warnings about its columns or about jobs.
    pub(crate) accepts_warnings: bool,
    /// Whether the file is stored as it is, although the contract would import it as a table.
    pub(crate) is_raw: bool,
    /// Whether the owner agrees to deliver its files through the service's machine.
    pub(crate) delivers: bool,
    pub(crate) hidden: Option<HiddenChoice>,
    pub(crate) encoding: Option<String>,
}

impl UploadFields {
    fn set(&mut self, name: &str, value: String) -> Result<()> {
        let invalid = || upload_refusal("The form data is invalid. Reload the page and choose the file again.");
        match name {
            "name" => self.data_name = value,
            "replace" => self.is_replacing = true,
            "accept-columns" => self.accepts_warnings = true,
            "raw" => self.is_raw = true,
            "deliver" => self.delivers = true,
            "new-key" => self.rotates_key = true,
            "hidden-cells" => self.hidden = value.parse().ok(),
            "encoding" => self.encoding = Some(value).filter(|value| !value.is_empty()),
            LEAVE_OUT => self.leaves_out = true,
            MOVE_KEY => self.moves_key = true,
            host_permission::FIELD => self.host_choice = value,
            READ_AT => self.read_at = Some(value.parse().map_err(|_| invalid())?),
            _ => return Err(invalid()),
        }
        Ok(())
    }
}

/// A file of an upload form, and the result of storing it.
struct ReceivedFile {
    name: String,
    is_part: bool,
    length: u64,
    stored: io::Result<SealedFile>,
}

impl PendingUpload {
    pub(crate) fn attempt(&self) -> Attempt {
        self.attempt.lock().clone()
    }

    pub(crate) fn begin_attempt(&self) -> RunningAttempt<'_> {
        *self.attempt.lock() = Attempt::Running;
        RunningAttempt { file: self, failure: None }
    }

    /// Returns whether the file is for this contract, and replaces the given table's data or is for a new table.
    fn is_for(&self, contract: &str, table: Option<&str>) -> bool {
        self.contract == contract && self.replaces.as_deref() == table
    }

    /// Returns a reader that decrypts the file's contents as they are read.
    pub(crate) fn open(&self) -> io::Result<Decryptor<fs::File>> {
        self.content.open()
    }

    /// Returns the uploaded file or folder as the source of a table.
    pub(crate) fn table_source(&self) -> Result<Source<'static>, FileError> {
        Ok(self.content.table_source()?.with_hidden(self.hidden()).with_encoding(self.encoding().name()))
    }

    fn encoding(&self) -> TableEncoding {
        let chosen = self.fields.encoding.clone().map(TableEncoding::Chosen);
        chosen.or_else(|| self.earlier_encoding.get().cloned()).unwrap_or(TableEncoding::Utf8)
    }

    fn hidden(&self) -> Option<HiddenChoice> {
        self.fields.hidden.or_else(|| *self.earlier_hidden.get()?)
    }

    /// Returns the upload as a table that can be read repeatedly.
    pub(crate) fn original(self: &Arc<Self>) -> Original {
        let file = Arc::clone(self);
        let mut original = Original::from_upload(&self.name, move || file.table_source());
        original.hidden = self.hidden();
        original.encoding = self.encoding();
        original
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

    /// Looks up a pending upload that replaces the data of `table`, or that is for a new table. Its pages describe
    /// the owner's data, so only a user that can provide data or sign gets it.
    ///
    /// # Errors
    /// Returns 403 for any other user, and 404 if the upload has already been signed or discarded.
    pub(crate) fn get(&self, contract: &str, table: Option<&str>, id: &str) -> Result<Arc<PendingUpload>> {
        if !has_permission(FormPermission::Keys) && !has_permission(FormPermission::Proposals) {
            let why = "Only colleagues who can provide data or sign can open an upload.";
            return Err(Refusal::new(StatusCode::FORBIDDEN, "You cannot open this upload.", why));
        }
        if self.signed.lock().iter().any(|signed| signed == id) {
            let refusal = Refusal::not_found("This file has already been provided.", "You need not upload it again.");
            return Err(refusal.with_next_step(Tab::Data.url(contract), "See the contract's data"));
        }
        let all = self.files.lock();
        let found = all.iter().find(|upload| upload.id == id && upload.is_for(contract, table));
        let found = found.ok_or_else(|| {
            let why = "Uploads are removed when you sign them, after two hours of inactivity, or when the web UI \
                 restarts. Upload the file again on the contract's Data tab.";
            Refusal::not_found("This upload is no longer available.", why)
        })?;
        *found.used.lock() = Instant::now();
        Ok(Arc::clone(found))
    }

    /// Returns the current user's pending uploads for `table`, or for new tables, newest first.
    pub(crate) fn for_current_user(&self, contract: &str, table: Option<&str>) -> Vec<Arc<PendingUpload>> {
        let reader = current_user_id();
        let all = self.files.lock();
        let own = all.iter().rev();
        let own = own.filter(|upload| {
            upload.is_for(contract, table) && upload.person == reader && upload.used.lock().elapsed() < MAX_IDLE
        });
        own.cloned().collect()
    }

    /// Returns the new tables that colleagues have uploaded but cannot sign, if the current user can.
    pub(crate) fn awaiting_signer(&self, contract: &str) -> Vec<Arc<PendingUpload>> {
        let can_sign = has_permission(FormPermission::Proposals);
        let is_awaiting = |upload: &&Arc<PendingUpload>| {
            can_sign && upload.needs_signer && upload.is_for(contract, None) && upload.used.lock().elapsed() < MAX_IDLE
        };
        self.files.lock().iter().filter(is_awaiting).cloned().collect()
    }

    /// Discards an upload that has been signed, and remembers that for an owner who goes back to its page.
    pub(crate) fn finish(&self, id: &str) {
        self.remove(id);
        let mut signed = self.signed.lock();
        if signed.len() >= MAX_PENDING_UPLOADS {
            signed.pop_front();
        }
        signed.push_back(id.to_owned());
    }

    pub(crate) fn remove(&self, id: &str) {
        self.files.lock().retain(|upload| upload.id != id);
    }

    /// Discards every user's pending replacement for a table, so that a retry cannot undo a later change.
    pub(crate) fn remove_replacements(&self, contract: &str, table: &str) {
        self.files.lock().retain(|upload| !upload.is_for(contract, Some(table)));
    }

    /// Receives the file or folder from a multipart form, as new data for `table` or as a new table. The contents are
    /// encrypted before they reach the disk.
    ///
    /// # Errors
    /// Returns 400 if the form has no file and 413 if the file is too large. Also fails on disk I/O errors.
    pub(crate) async fn receive(
        &self,
        site: &Site,
        contract: &str,
        table: Option<&str>,
        mut form: Multipart,
    ) -> Result<Arc<PendingUpload>> {
        check_leading_token(site, &mut form, incomplete_upload).await?;
        let mut fields = UploadFields::default();
        let directory = directory(&site.agent)?;
        let mut files: Vec<ReceivedFile> = Vec::new();
        let mut room = MAX_FILE_BYTES;
        while let Some(field) = form.next_field().await.map_err(|why| incomplete_upload(&why))? {
            let field_name = field.name().unwrap_or_default().to_owned();
            let is_part = field_name == PART;
            match field.file_name().map(str::to_owned) {
                Some(name) if name.len() > MAX_PATH_BYTES => return Err(upload_refusal("A file name is too long.")),
                Some(name) if !name.is_empty() && files.len() <= MAX_PARTS => {
                    let received = SealedFile::receive(&directory, field, room).await;
                    let (length, stored) = received.map_err(|why| incomplete_upload(&why))?;
                    room = room.saturating_sub(length);
                    files.push(ReceivedFile { name, is_part, length, stored });
                }
                None if field_name != "file" && !is_part => {
                    fields.set(&field_name, field.text().await.map_err(|why| incomplete_upload(&why))?)?;
                }
                // Browsers also submit the file inputs in which nothing is chosen.
                _ => {}
            }
        }
        let (name, content) = assemble(files)?;
        self.add(PendingUpload {
            id: agent::random_id::<16>()?,
            name,
            contract: contract.to_owned(),
            replaces: table.map(str::to_owned),
            person: current_user_id(),
            needs_signer: !has_permission(FormPermission::Proposals),
            content,
            fields,
            first_read_at: OnceLock::new(),
            earlier_hidden: OnceLock::new(),
            earlier_encoding: OnceLock::new(),
            attempt: Mutex::default(),
            guess: Mutex::default(),
            report: Mutex::default(),
            used: Mutex::new(Instant::now()),
        })
    }
}

/// Reads the first field of a streamed form, which must be its CSRF token. `failed` explains an error of the stream.
pub(crate) async fn check_leading_token(
    site: &Site,
    form: &mut Multipart,
    failed: fn(&MultipartError) -> Refusal,
) -> Result<()> {
    let first = form.next_field().await.map_err(|why| failed(&why))?;
    let token = match first.filter(|field| field.name() == Some("form_token")) {
        Some(token) => Some(token.text().await.map_err(|why| failed(&why))?),
        None => None,
    };
    check_token(site, token.as_deref())
}

/// Checks that the received files are one file or one folder within the limits, and returns its name and content.
fn assemble(files: Vec<ReceivedFile>) -> Result<(String, SealedContent)> {
    let first = files.first().ok_or_else(|| upload_refusal("Choose a file first."))?;
    let folder = first.name.split('/').next().unwrap_or_default().to_owned();
    let kind = if first.is_part { "folder" } else { "file" };
    let count = files.len();
    if count > MAX_PARTS {
        return Err(upload_refusal(&format!(
            "The folder has more than {MAX_PARTS} files. Use the command line: cgs data provide CONTRACT FOLDER"
        )));
    }
    let length: u64 = files.iter().map(|file| file.length).sum();
    if length > MAX_FILE_BYTES {
        let why = format!(
            "The {kind} is {} MB, but the upload limit is {} MB. For larger files, use the command line: cgs data \
             provide CONTRACT FILE",
            length.div_ceil(1 << 20),
            MAX_FILE_BYTES >> 20
        );
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "The upload failed.", why));
    }
    if length == 0 {
        return Err(upload_refusal(&format!("The {kind} is empty. Choose the {kind} that contains your data.")));
    }
    let prefix = format!("{folder}/");
    let mut parts = BTreeMap::new();
    for file in files {
        let stored = file.stored.map_err(|why| disk_refusal(&why))?;
        if count == 1 && !file.is_part {
            return Ok((file.name, SealedContent::File(stored)));
        }
        let name = file.name.strip_prefix(&prefix).filter(|_| file.is_part).ok_or_else(|| {
            upload_refusal(
                "Reload the page and choose a single file. For a table in several parts, choose only their folder.",
            )
        })?;
        let part = SealedPart { length: file.length, file: stored };
        if parts.insert(name.to_owned(), part).is_some() {
            return Err(upload_refusal("Two files in the folder have the same path."));
        }
    }
    Ok((folder, SealedContent::Folder(Arc::new(parts))))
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

fn upload_refusal(why: &str) -> Refusal {
    Refusal::invalid("The upload failed.", why)
}

/// Converts a local disk error into a user-facing error.
pub(crate) fn disk_refusal(why: &io::Error) -> Refusal {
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
pub(crate) mod tests;
