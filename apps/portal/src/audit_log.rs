//! The team portal's audit log: an append-only file with one JSON object per line.
//!
//! Each entry contains the hash of the previous line and is signed with the portal's log key. That key is generated at
//! each start and exists only in memory, so earlier entries cannot be rewritten even with full access to the disk. The
//! first entry after a start contains the member's signature over the new key. A member key on a hardware token
//! therefore signs once per start, not once per line.

mod export;
mod lines;
mod search;
mod verification;

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use agent::Agent;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Curve, SigningKey, sha256_hex};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use web_ui::FormPermission;

pub(crate) use export::{write_csv, write_lines};
pub(crate) use lines::{LineReader, parse_entry};
use lines::{ReverseLineReader, parse_chained_entry};
use search::Search;
use verification::verify_last_line;
pub use verification::{AuditLogFault, RecordedSignature, VerifiedAuditLog, signatures_in, verify_audit_log};

use crate::{
    PortalError, Result,
    form_subject::{form_contract, form_subject},
    session::UserIdentity,
};

/// Message type of the member's signature over the portal's log key.
const STATEMENT_MESSAGE_TYPE: &str = "cgs.desk_key";
/// Maximum length of a free-text field in an audit log entry.
pub(crate) const MAX_TEXT_CHARS: usize = 500;
/// The value of `previous` in the log's first entry.
const INITIAL_PREVIOUS_DIGEST: &str = "";
/// Size of the test write that checks whether a full disk has space again.
const PROBE_BYTES: usize = 8 << 10;

/// The kind of event that an audit log entry records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AuditEvent {
    #[default]
    Started,
    SignedIn,
    SignedOut,
    /// The identity provider refused to renew the user's session. Most providers respond in this way to a disabled
    /// account and to an expired sign-in alike.
    SessionEnded,
    /// The identity provider no longer recognises the user, or the user has lost a role.
    Removed,
    /// A draft or comment was saved.
    Drafted,
    /// A user requested a second approval for a signature.
    Asked,
    /// The second approver declined.
    Declined,
    /// A pending approval was closed without being approved or declined.
    Expired,
    /// The portal is about to use the member's key to sign on a user's behalf.
    Signing,
    /// The service accepted the signed request.
    Signed,
    /// A result's key is about to be fetched.
    Opening,
    /// The service released a result's key.
    Opened,
    /// The service rejected the request or did not respond.
    Failed,
    /// The portal rejected a form.
    Refused,
}

impl AuditEvent {
    /// Returns a description of the event, phrased to follow the user's name.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Started => "The portal started",
            Self::SignedIn => "signed in",
            Self::SignedOut => "signed out",
            Self::Removed => "lost access rights at the identity provider",
            Self::SessionEnded => "was no longer accepted by the identity provider",
            Self::Drafted => "saved",
            Self::Asked => "asked a second person to sign",
            Self::Declined => "declined to sign",
            Self::Expired => "did not get a second signature for",
            Self::Signing => "began to sign",
            Self::Signed => "signed",
            Self::Opening => "began to open",
            Self::Opened => "opened",
            Self::Failed => "failed to sign",
            Self::Refused => "was refused",
        }
    }
}

/// An audit log entry. `number`, `time` and `previous` are set when the entry is written.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct AuditEntry {
    pub(crate) number: u64,
    /// RFC 3339 timestamp in UTC.
    pub(crate) time: String,
    pub(crate) event: AuditEvent,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) person: Option<UserIdentity>,
    /// Under dual approval, the user who requested the signature that `person` approved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) asked_by: Option<UserIdentity>,
    /// ID of the related dual approval request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) act: Option<FormPermission>,
    /// Path to which the form was submitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) form: Option<String>,
    /// The decision submitted in the form, such as `yes`, `off` or `reject`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) choice: Option<String>,
    /// The action as worded on the page, such as `approve trial`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) about: Option<String>,
    /// ID of the run or query that the form starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) run: Option<String>,
    /// When the user last authenticated according to the identity provider, in UTC. Present only if the portal limits
    /// the authentication age.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proven: Option<String>,
    /// Digest of the content that the web UI page showed the user when the form was submitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seen: Option<String>,
    /// Transaction IDs that the service returned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) transactions: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<AuditLogKey>,
    /// Hex-encoded SHA-256 hash of the previous line.
    pub(crate) previous: String,
}

/// The key that signs the audit log from this entry onwards, endorsed by the member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AuditLogKey {
    /// The log's public key, in PEM format.
    public: String,
    /// The member's certificate, in PEM format.
    member: String,
    /// The member's signature over a [`KeyStatement`], as base64-encoded COSE Sign1.
    signed: String,
}

/// The payload that the member signs to endorse a log key at a specific position in the log.
#[derive(Debug, Serialize, Deserialize, PartialEq, Eq)]
struct KeyStatement {
    desk_key: String,
    previous: String,
}

impl KeyStatement {
    fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }
}

/// Extracts the PEM certificate from `member`, dropping any keys that follow it.
fn leading_certificate(member: &str) -> String {
    let certificate = member.split_inclusive("-----END CERTIFICATE-----\n").next();
    certificate.unwrap_or_default().to_owned()
}

impl AuditEntry {
    /// Creates the first entry after a start, which introduces the key that signs subsequent entries.
    fn for_new_key(statement: KeyStatement, member: String, signed: &[u8]) -> Self {
        let key = AuditLogKey { public: statement.desk_key, member, signed: STANDARD.encode(signed) };
        Self { key: Some(key), ..Self::new(AuditEvent::Started, None) }
    }

    /// Creates an entry for an event, optionally attributed to a user.
    pub(crate) fn new(event: AuditEvent, person: Option<&UserIdentity>) -> Self {
        Self { event, person: person.cloned(), ..Self::default() }
    }

    pub(crate) fn with_note(self, note: impl Into<String>) -> Self {
        Self { note: Some(note.into()), ..self }
    }

    /// Truncates externally supplied strings to `MAX_TEXT_CHARS`.
    fn truncate_fields(mut self) -> Self {
        let names = self.person.iter_mut().chain(&mut self.asked_by).map(|who| &mut who.name);
        let texts = [&mut self.form, &mut self.choice, &mut self.about, &mut self.run, &mut self.seen, &mut self.note];
        for text in names.chain(texts.into_iter().flatten()) {
            if let Some((end, _)) = text.char_indices().nth(MAX_TEXT_CHARS) {
                text.truncate(end);
            }
        }
        self
    }

    /// Returns what the entry is about, with its contract and run, to follow the event's description. An entry that
    /// lacks the page's wording is described by its form.
    pub(crate) fn subject(&self) -> Option<String> {
        let form = self.form.as_deref().unwrap_or_default();
        let subject = self.about.clone().or_else(|| form_subject(self.act, form))?;
        let is_named = |contract: &str| self.about.is_some() && subject.split([' ', ',']).any(|word| word == contract);
        let contract = form_contract(form).filter(|contract| !is_named(contract));
        let contract = contract.map_or_else(String::new, |contract| format!(" in {contract}"));
        let run = self.run.as_ref().map_or_else(String::new, |run| format!(", with the ID {run}"));
        Some(format!("{subject}{contract}{run}"))
    }
}

/// The open audit log file and the state needed to append the next entry.
#[derive(Debug)]
struct LogWriter {
    file: File,
    length: u64,
    number: u64,
    previous: String,
    /// ID of the member that endorsed the signing key of the last entry already in the audit log when the portal
    /// started.
    member: Option<String>,
}

/// A shared handle to the team portal's audit log.
#[derive(Debug, Clone)]
pub(crate) struct AuditLog(Arc<AuditLogInner>);

#[derive(Debug)]
struct AuditLogInner {
    path: PathBuf,
    key: SigningKey,
    end: Mutex<LogWriter>,
    /// Whether the most recent write failed.
    has_failed: AtomicBool,
}

impl AuditLog {
    /// Opens the audit log and appends a startup entry signed by the member. A final line left incomplete by a crash is
    /// removed.
    ///
    /// # Errors
    /// Returns [`PortalError::Record`] if the hash chain is broken.
    pub(crate) async fn open(path: PathBuf, agent: &Agent) -> Result<Self> {
        let reading = path.clone();
        let opened = tokio::task::spawn_blocking(move || LogWriter::open(&reading)).await;
        let end = opened.map_err(|why| PortalError::Setting(why.to_string()))??;
        let failed =
            |why: &dyn ToString| PortalError::Setting(format!("failed to sign the audit log: {}", why.to_string()));
        let key = SigningKey::generate(Curve::P256).map_err(|why| failed(&why))?;
        let public = key.public().to_pem();
        let member = agent.member_key().ok_or_else(|| {
            let why = "the portal requires a member key, but this profile has none: log in with a member key";
            PortalError::setting("profile", why)
        })?;
        let statement = KeyStatement { desk_key: public, previous: end.previous.clone() };
        let payload = statement.to_json().map_err(|why| failed(&why))?;
        let signed = agent.sign_statement(STATEMENT_MESSAGE_TYPE, &payload).await;
        let signed = signed.map_err(|why| failed(&why.message()))?;
        let mut first = AuditEntry::for_new_key(statement, leading_certificate(&member.public), &signed);
        if let Some(earlier) = end.member.as_ref().filter(|earlier| **earlier != member.id) {
            // Note in the log that a different member key endorsed the previous entries. That is expected right after
            // the member rotates its key. At any other time, it means that another party wrote those entries.
            first = first.with_note(format!("the previous entries were signed with a different member key, {earlier}"));
        }
        let record = Self(Arc::new(AuditLogInner {
            path: path.clone(),
            key,
            end: Mutex::new(end),
            has_failed: AtomicBool::new(false),
        }));
        record.append(first).await.map_err(|why| PortalError::file(&path, io::Error::other(why)))?;
        Ok(record)
    }

    /// Appends an entry and waits until it is on disk. A failed write leaves no partial entry.
    ///
    /// # Errors
    /// Returns a user-facing message with the reason.
    pub(crate) async fn append(&self, entry: AuditEntry) -> Result<(), String> {
        let record = self.clone();
        let writing = tokio::task::spawn_blocking(move || record.write(entry));
        let written = writing.await.unwrap_or_else(|why| Err(io::Error::other(why)));
        written.map_err(|why| {
            tracing::error!(%why, record = %self.0.path.display(), "failed to write the audit log; signing is \
                disabled");
            format!("The portal cannot write to its audit log: {why}.")
        })
    }

    fn write(&self, entry: AuditEntry) -> io::Result<()> {
        let mut end = self.0.end.lock();
        let place = &self.0.path;
        let written = end.prepare_append(place).and_then(|()| end.append(entry, &self.0.key));
        self.0.has_failed.store(written.is_err(), Ordering::Relaxed);
        written
    }

    /// Returns whether the audit log is writable. After a failed write, this probes the file again in case disk space
    /// has been freed.
    pub(crate) async fn is_writable(&self) -> bool {
        if !self.0.has_failed.load(Ordering::Relaxed) {
            return true;
        }
        let record = self.clone();
        let trying = tokio::task::spawn_blocking(move || record.probe_writable());
        trying.await.unwrap_or(false)
    }

    fn probe_writable(&self) -> bool {
        let end = self.0.end.lock();
        let tried = end.prepare_append(&self.0.path).and_then(|()| end.probe_write());
        self.0.has_failed.store(tried.is_err(), Ordering::Relaxed);
        tried.is_ok()
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns up to `most` entries that contain all of `words` and are numbered below `before`, newest first. Performs
    /// blocking I/O.
    pub(crate) fn find(&self, words: &str, before: Option<u64>, most: usize) -> io::Result<Vec<AuditEntry>> {
        let search = Search::new(words, &jiff::ZonedDateTime::now());
        let mut found = Vec::new();
        let mut lines = ReverseLineReader::open(&self.0.path)?;
        while found.len() < most
            && let Some(line) = lines.next()?
        {
            let entry = parse_entry(&line)?;
            if before.is_none_or(|before| entry.number < before) && search.matches(&entry) {
                found.push(entry);
            }
        }
        Ok(found)
    }
}

impl LogWriter {
    /// Opens the log for appending. Verifies the hash chain and the last line's signature, which covers all previous
    /// lines.
    fn open(path: &Path) -> Result<Self> {
        let failed = |why| PortalError::file(path, why);
        let file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path);
        let file = file.map_err(failed)?;
        if file.try_lock().is_err() {
            let why = format!("another portal is writing to {}: choose a different directory", path.display());
            return Err(PortalError::setting("directory", why));
        }
        let mut end = Self { file, length: 0, number: 0, previous: INITIAL_PREVIOUS_DIGEST.into(), member: None };
        // The most recent entry that introduced a new signing key for the audit log.
        let mut introducing = None;
        let mut lines = LineReader::open(path).map_err(failed)?;
        while let Some(line) = lines.next().map_err(failed)? {
            let is_whole = line.ends_with(b"\n");
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            let entry = match parse_chained_entry(line, end.number, &end.previous) {
                Ok(entry) => entry,
                Err(_) if !is_whole => {
                    tracing::warn!(record = %path.display(), "removing the last line of the audit log, which was \
                        truncated by a crash");
                    end.file.set_len(end.length).map_err(failed)?;
                    break;
                }
                Err(why) => {
                    let line = end.number + 1;
                    return Err(PortalError::Record { path: path.to_path_buf(), fault: AuditLogFault { line, why } });
                }
            };
            end.number = entry.number;
            end.previous = sha256_hex(line);
            end.length += line.len() as u64 + 1;
            introducing = Some(entry).filter(|entry| entry.key.is_some()).or(introducing);
            if !is_whole {
                // Restore the final newline, which some editors strip.
                end.file.write_all(b"\n").map_err(failed)?;
                break;
            }
        }
        let last = ReverseLineReader::open(path).and_then(|mut lines| lines.next());
        if let Some(last) = last.map_err(failed)? {
            let member = verify_last_line(&last, end.number, introducing.as_ref())
                .map_err(|fault| PortalError::Record { path: path.to_path_buf(), fault })?;
            end.member = Some(member);
        }
        Ok(end)
    }

    /// Removes any partial data left by a failed write. Fails if the file was moved, replaced or truncated, for example
    /// by log rotation, because new entries would then be lost.
    fn prepare_append(&self, path: &Path) -> io::Result<()> {
        let own = self.file.metadata()?;
        let there = fs::metadata(path)?;
        if (own.dev(), own.ino()) != (there.dev(), there.ino()) || own.len() < self.length {
            return Err(io::Error::other("the file was moved or modified. Restart the portal"));
        }
        if own.len() > self.length {
            self.file.set_len(self.length)?;
        }
        Ok(())
    }

    /// Tests for free disk space by writing an entry-sized block and then removing it.
    fn probe_write(&self) -> io::Result<()> {
        let mut file = &self.file;
        let tried = file.write_all(&[b' '; PROBE_BYTES]).and_then(|()| file.sync_data());
        self.file.set_len(self.length)?;
        tried
    }

    fn append(&mut self, entry: AuditEntry, key: &SigningKey) -> io::Result<()> {
        let entry = AuditEntry {
            number: self.number + 1,
            time: format_timestamp(jiff::Timestamp::now()),
            previous: self.previous.clone(),
            ..entry.truncate_fields()
        };
        let json = serde_json::to_string(&entry)?;
        let signature = STANDARD.encode(key.sign(json.as_bytes()).map_err(io::Error::other)?);
        let line = format!(r#"{{"entry":{json},"signature":"{signature}"}}"#);
        let written = self.file.write_all(format!("{line}\n").as_bytes()).and_then(|()| self.file.sync_data());
        if let Err(why) = written {
            // Remove the partially written line. If that fails too, it is retried before the next entry is written.
            let _ = self.file.set_len(self.length);
            return Err(why);
        }
        self.length += line.len() as u64 + 1;
        self.number = entry.number;
        self.previous = sha256_hex(&line);
        Ok(())
    }
}

/// Formats an audit log timestamp as RFC 3339 in UTC.
pub(crate) fn format_timestamp(time: jiff::Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Creates the audit log directory with owner-only permissions.
pub(crate) fn create_directory(directory: &Path) -> Result<()> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(|why| PortalError::file(directory, why))
}

#[cfg(test)]
mod tests;
