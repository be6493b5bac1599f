//! The record of who did what: a file that only grows, one JSON object a line.
//!
//! Each entry has the digest of the line before it, and a signature by the key of the desk. That key is made at each start, and
//! never leaves the memory: nobody can write earlier entries again, not even with the whole disk. The first entry after a start has
//! the signature of the member for the new key, so a key in a token signs once, and not for each line.

mod export;
mod lines;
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
use crypto::{Curve, SigningKey, sha256};
use serde::{Deserialize, Serialize};
use supervisor::Mutex;
use web_ui::Act;

pub(crate) use export::{write_csv, write_lines};
use lines::{Latest, follow};
pub(crate) use lines::{Lines, entry};
use verification::check_end;
pub use verification::{RecordFault, RecordedSignature, Verified, signatures_in, verify_record};

use crate::{DeskError, Result, session::Who};

/// Message type of the member's signature for the key of a desk.
const STATEMENT: &str = "cgs.desk_key";
/// Longest text of a field, in characters.
pub(crate) const MAX_TEXT_CHARS: usize = 500;
/// Digest of the line before the first one.
const NOTHING: &str = "";
/// Bytes with which a disk is tried that was full.
const TRIAL_BYTES: usize = 8 << 10;

/// What has happened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Event {
    /// The desk was started.
    #[default]
    Started,
    SignedIn,
    SignedOut,
    /// The provider knows a person no more, or with other groups that have no role.
    Removed,
    /// A draft or comment was written.
    Drafted,
    /// A signature waits for a second person.
    Asked,
    /// A second person has refused.
    Declined,
    /// A request for a second person has ended without an answer.
    Expired,
    /// The key of the member is about to be used.
    Signing,
    /// The service has accepted what was signed.
    Signed,
    /// The key of a result is about to be fetched.
    Opening,
    /// The service has released the key of a result.
    Opened,
    /// The service has not accepted it, or has not answered.
    Failed,
    /// The desk has refused a form.
    Refused,
}

impl Event {
    /// Returns it in words, after the name of a person.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Self::Started => "The team portal started",
            Self::SignedIn => "signed in",
            Self::SignedOut => "signed out",
            Self::Removed => "was signed out because the identity provider no longer confirms their role",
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

/// An entry. `number`, `time` and `previous` are set when it is written.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) number: u64,
    /// In UTC, as in RFC 3339.
    pub(crate) time: String,
    pub(crate) event: Event,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) person: Option<Who>,
    /// Who has asked for the signature that this person has confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) asked_by: Option<Who>,
    /// Id of the request for a second person.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) act: Option<Act>,
    /// Address of the form.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) form: Option<String>,
    /// The answer in the form, such as `yes`, `off` or `reject`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) choice: Option<String>,
    /// What it is about, in the words of the page: `approve trial`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) about: Option<String>,
    /// Time at which the person had last proven who they are, as the provider says, in UTC. Only desks that limit it ask for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proven: Option<String>,
    /// Digest of what the page showed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seen: Option<String>,
    /// Transactions that the service has answered with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) transactions: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<DeskKey>,
    /// SHA-256 of the line before, in hexadecimal.
    pub(crate) previous: String,
}

/// The key that signs the entries from here on.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DeskKey {
    /// Public key, PEM.
    public: String,
    /// Certificate of the member, PEM.
    member: String,
    /// Signature of the member for a [`Statement`], as COSE Sign1, in base64.
    signed: String,
}

/// What the member signs.
#[derive(Debug, Serialize, Deserialize, PartialEq, Eq)]
struct Statement {
    desk_key: String,
    previous: String,
}

impl Statement {
    fn to_json(&self) -> Vec<u8> {
        // Texts always serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// Returns the certificate without the keys that follow it, PEM.
fn certificate(member: &str) -> String {
    let certificate = member.split_inclusive("-----END CERTIFICATE-----\n").next();
    certificate.unwrap_or_default().to_owned()
}

impl Entry {
    /// Creates the first entry after a start, with the key for those that follow.
    fn introducing(statement: Statement, member: String, signed: &[u8]) -> Self {
        let key = DeskKey {
            public: statement.desk_key,
            member,
            signed: STANDARD.encode(signed),
        };
        Self {
            key: Some(key),
            ..Self::new(Event::Started, None)
        }
    }

    /// Creates an entry about a person.
    pub(crate) fn new(event: Event, person: Option<&Who>) -> Self {
        Self {
            event,
            person: person.cloned(),
            ..Self::default()
        }
    }

    pub(crate) fn with_note(self, note: impl Into<String>) -> Self {
        Self {
            note: Some(note.into()),
            ..self
        }
    }

    /// Shortens the texts of others.
    fn limited(mut self) -> Self {
        let names = self
            .person
            .iter_mut()
            .chain(&mut self.asked_by)
            .map(|who| &mut who.name);
        let texts = [
            &mut self.form,
            &mut self.choice,
            &mut self.about,
            &mut self.seen,
            &mut self.note,
        ];
        for text in names.chain(texts.into_iter().flatten()) {
            if let Some((end, _)) = text.char_indices().nth(MAX_TEXT_CHARS) {
                text.truncate(end);
            }
        }
        self
    }

    /// Returns the words by which it is found, in lower case.
    fn words(&self) -> String {
        let people = self.person.iter().chain(&self.asked_by);
        let people = people.map(|who| format!("{} {}", who.name, who.id));
        let texts = [&self.request, &self.form, &self.choice, &self.about, &self.note];
        let texts = texts.into_iter().flatten().cloned();
        let act = self.act.map(|act| format!("{act:?}"));
        let all = people.chain(texts).chain(act).chain(self.transactions.iter().cloned());
        let words = all.collect::<Vec<_>>().join(" ");
        format!("{} {} {words}", self.time, self.event.words()).to_lowercase()
    }
}

/// The end of the file.
#[derive(Debug)]
struct End {
    file: File,
    length: u64,
    number: u64,
    previous: String,
    /// Id of the member who has signed the key of the last entry that was there at the start.
    member: Option<String>,
}

/// The record of a desk.
#[derive(Debug, Clone)]
pub(crate) struct Record(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    path: PathBuf,
    key: SigningKey,
    end: Mutex<End>,
    /// Whether the last entry could not be written.
    has_failed: AtomicBool,
}

impl Record {
    /// Opens the record, and begins with an entry that the member signs. A last line that a crash has cut off is removed.
    ///
    /// # Errors
    /// [`DeskError::Record`] if the lines do not follow from each other.
    pub(crate) async fn open(path: PathBuf, agent: &Agent) -> Result<Self> {
        let reading = path.clone();
        let opened = tokio::task::spawn_blocking(move || End::read(&reading)).await;
        let end = opened.map_err(|why| DeskError::Setting(why.to_string()))??;
        let failed =
            |why: &dyn ToString| DeskError::Setting(format!("failed to sign the audit log: {}", why.to_string()));
        let key = SigningKey::generate(Curve::P256).map_err(|why| failed(&why))?;
        let public = key.public().to_pem();
        let member = agent.member_key().ok_or_else(|| {
            let why =
                "the team portal requires a member key, but this profile has none: run `cgs login` with a member key";
            DeskError::setting("profile", why)
        })?;
        let statement = Statement {
            desk_key: public,
            previous: end.previous.clone(),
        };
        let signed = agent.sign_statement(STATEMENT, &statement.to_json()).await;
        let signed = signed.map_err(|why| failed(&why.message()))?;
        let mut first = Entry::introducing(statement, certificate(&member.public), &signed);
        if let Some(earlier) = end.member.as_ref().filter(|earlier| **earlier != member.id) {
            // Right after the key was replaced. Otherwise somebody else has written them.
            first = first.with_note(format!(
                "the previous entries were signed with a different member key, {earlier}"
            ));
        }
        let record = Self(Arc::new(Shared {
            path: path.clone(),
            key,
            end: Mutex::new(end),
            has_failed: AtomicBool::new(false),
        }));
        record
            .append(first)
            .await
            .map_err(|why| DeskError::file(&path, io::Error::other(why)))?;
        Ok(record)
    }

    /// Writes an entry, and returns once it is on the disk. Nothing remains of one that could not be written.
    ///
    /// # Errors
    /// A sentence with the reason.
    pub(crate) async fn append(&self, entry: Entry) -> std::result::Result<(), String> {
        let record = self.clone();
        let writing = tokio::task::spawn_blocking(move || record.write(entry));
        let written = writing.await.unwrap_or_else(|why| Err(io::Error::other(why)));
        written.map_err(|why| {
            tracing::error!(%why, record = %self.0.path.display(), "failed to write the audit log; signing is \
                disabled");
            format!("The team portal cannot write to its audit log: {why}.")
        })
    }

    fn write(&self, entry: Entry) -> io::Result<()> {
        let mut end = self.0.end.lock();
        let place = &self.0.path;
        let written = end.check(place).and_then(|()| end.append(entry, &self.0.key));
        self.0.has_failed.store(written.is_err(), Ordering::Relaxed);
        written
    }

    /// Returns whether entries can be written. After a failure it tries, since somebody may have freed the disk.
    pub(crate) async fn is_writable(&self) -> bool {
        if !self.0.has_failed.load(Ordering::Relaxed) {
            return true;
        }
        let record = self.clone();
        let trying = tokio::task::spawn_blocking(move || record.try_again());
        trying.await.unwrap_or(false)
    }

    fn try_again(&self) -> bool {
        let end = self.0.end.lock();
        let tried = end.check(&self.0.path).and_then(|()| end.try_to_write());
        self.0.has_failed.store(tried.is_err(), Ordering::Relaxed);
        tried.is_ok()
    }

    /// Returns the file.
    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }

    /// Returns the latest entries with all these words and a number below `before`, newest first. Blocks.
    ///
    /// # Errors
    /// Those of the file.
    pub(crate) fn find(&self, words: &str, before: Option<u64>, most: usize) -> io::Result<Vec<Entry>> {
        let words: Vec<String> = words.split_whitespace().map(str::to_lowercase).collect();
        let mut found = Vec::new();
        let mut lines = Latest::open(&self.0.path)?;
        while found.len() < most
            && let Some(line) = lines.next()?
        {
            let entry = entry(&line)?;
            if before.is_some_and(|before| entry.number >= before) {
                continue;
            }
            let has_all = words.is_empty() || {
                let own = entry.words();
                words.iter().all(|word| own.contains(word))
            };
            if has_all {
                found.push(entry);
            }
        }
        Ok(found)
    }
}

impl End {
    /// Opens the file for writing. Checks that each line follows from the one before, and the signature of the last one, which is for all
    /// of them.
    fn read(path: &Path) -> Result<Self> {
        let failed = |why| DeskError::file(path, why);
        let file = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path);
        let file = file.map_err(failed)?;
        if file.try_lock().is_err() {
            let why = format!(
                "another team portal is writing to {}: choose a different directory",
                path.display()
            );
            return Err(DeskError::setting("directory", why));
        }
        let mut end = Self {
            file,
            length: 0,
            number: 0,
            previous: NOTHING.into(),
            member: None,
        };
        // The last entry with a key.
        let mut introducing = None;
        let mut lines = Lines::open(path).map_err(failed)?;
        while let Some(line) = lines.next().map_err(failed)? {
            let is_whole = line.ends_with(b"\n");
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            let entry = match follow(line, end.number, &end.previous) {
                Ok(entry) => entry,
                Err(_) if !is_whole => {
                    tracing::warn!(record = %path.display(), "removing the last line of the audit log, which was \
                        truncated by a crash");
                    end.file.set_len(end.length).map_err(failed)?;
                    break;
                }
                Err(why) => {
                    let line = end.number + 1;
                    return Err(DeskError::Record {
                        path: path.to_path_buf(),
                        fault: RecordFault { line, why },
                    });
                }
            };
            end.number = entry.number;
            end.previous = hex::encode(sha256(line));
            end.length += line.len() as u64 + 1;
            introducing = Some(entry).filter(|entry| entry.key.is_some()).or(introducing);
            if !is_whole {
                // Editors remove the last line break.
                end.file.write_all(b"\n").map_err(failed)?;
                break;
            }
        }
        let last = Latest::open(path).and_then(|mut lines| lines.next());
        if let Some(last) = last.map_err(failed)? {
            let member = check_end(&last, end.number, introducing.as_ref()).map_err(|fault| DeskError::Record {
                path: path.to_path_buf(),
                fault,
            })?;
            end.member = Some(member);
        }
        Ok(end)
    }

    /// Removes what an earlier failure has left. Fails if somebody has moved, replaced or shortened the file, as programs that rotate
    /// logs do: what is written then would be lost.
    fn check(&self, path: &Path) -> io::Result<()> {
        let own = self.file.metadata()?;
        let there = fs::metadata(path)?;
        if (own.dev(), own.ino()) != (there.dev(), there.ino()) || own.len() < self.length {
            return Err(io::Error::other(
                "the file was moved or modified. Restart the team portal",
            ));
        }
        if own.len() > self.length {
            self.file.set_len(self.length)?;
        }
        Ok(())
    }

    /// Writes as much as an entry takes, and removes it.
    fn try_to_write(&self) -> io::Result<()> {
        let mut file = &self.file;
        let tried = file.write_all(&[b' '; TRIAL_BYTES]).and_then(|()| file.sync_data());
        self.file.set_len(self.length)?;
        tried
    }

    fn append(&mut self, entry: Entry, key: &SigningKey) -> io::Result<()> {
        let entry = Entry {
            number: self.number + 1,
            time: text_of(jiff::Timestamp::now()),
            previous: self.previous.clone(),
            ..entry.limited()
        };
        let json = serde_json::to_string(&entry)?;
        let signature = STANDARD.encode(key.sign(json.as_bytes()).map_err(io::Error::other)?);
        let line = format!(r#"{{"entry":{json},"signature":"{signature}"}}"#);
        let written = self
            .file
            .write_all(format!("{line}\n").as_bytes())
            .and_then(|()| self.file.sync_data());
        if let Err(why) = written {
            // It is tried again before the next entry.
            let _ = self.file.set_len(self.length);
            return Err(why);
        }
        self.length += line.len() as u64 + 1;
        self.number = entry.number;
        self.previous = hex::encode(sha256(line.as_bytes()));
        Ok(())
    }
}

/// Formats a time as the record has it: RFC 3339, in UTC.
pub(crate) fn text_of(time: jiff::Timestamp) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Creates the directory of the record, for its owner only.
pub(crate) fn create_directory(directory: &Path) -> Result<()> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(|why| DeskError::file(directory, why))
}

#[cfg(test)]
mod tests;
