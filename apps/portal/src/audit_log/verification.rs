//! Independent verification of an audit log, using only the log file.

use std::{fmt, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Certificate, PublicKey, cose::Sign1, sha256_hex};

use super::{
    AuditEntry, AuditLogKey, KeyStatement, STATEMENT_MESSAGE_TYPE,
    lines::{LineReader, SignedLine, parse_chained_entry},
};
use crate::{PortalError, Result};

const NOT_SIGNED: &str = "is not signed by the portal";

/// The first audit log line that fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} {why}")]
pub struct AuditLogFault {
    /// One-based line number.
    pub line: u64,
    pub why: String,
}

/// A summary of an audit log whose signatures are all valid.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifiedAuditLog {
    pub entries: u64,
    /// IDs of the members that endorsed the portal's log keys. There is usually only one.
    pub members: Vec<String>,
    pub from: String,
    pub until: String,
    /// Digest of the last line. If a later copy has this digest at the same position, none of these entries has been
    /// lost.
    pub digest: String,
}

/// A use of the member's identity that changed the ledger, as recorded in the audit log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordedSignature {
    /// Transaction IDs that the service returned.
    pub transactions: Vec<String>,
    pub name: String,
    /// The user's subject identifier at the identity provider.
    pub id: String,
    /// Name of the requester, if the signature needed dual approval.
    pub asked_by: Option<String>,
    /// When the user last authenticated, if the portal limits the authentication age.
    pub proven: Option<String>,
}

/// Verifies every signature in an audit log, and that no line is missing between two others. Performs blocking I/O.
///
/// # Errors
/// Returns [`PortalError::Record`] with the first invalid line, or an error if the file cannot be read.
pub fn verify_audit_log(path: &Path) -> Result<VerifiedAuditLog> {
    verify_entries(path, |_| {})
}

/// Verifies an audit log like [`verify_audit_log`], and also returns which user caused which transactions. These
/// include drafts, opened results and the completed steps of a form that failed later.
///
/// # Errors
/// See [`verify_audit_log`].
pub fn signatures_in(path: &Path) -> Result<(VerifiedAuditLog, Vec<RecordedSignature>)> {
    let mut signatures = Vec::new();
    let verified = verify_entries(path, |entry| {
        if let Some(person) = entry.person.as_ref().filter(|_| !entry.transactions.is_empty()) {
            signatures.push(RecordedSignature {
                transactions: entry.transactions.clone(),
                name: person.name.clone(),
                id: person.id.clone(),
                asked_by: entry.asked_by.as_ref().map(|person| person.name.clone()),
                proven: entry.proven.clone(),
            });
        }
    })?;
    Ok((verified, signatures))
}

fn verify_entries(path: &Path, mut each: impl FnMut(&AuditEntry)) -> Result<VerifiedAuditLog> {
    let failed = |why| PortalError::file(path, why);
    let mut verified = VerifiedAuditLog::default();
    let mut key: Option<PublicKey> = None;
    let mut lines = LineReader::open(path).map_err(failed)?;
    while let Some(line) = lines.next().map_err(failed)? {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let number = verified.entries + 1;
        let fault = |why| PortalError::Record { path: path.to_path_buf(), fault: AuditLogFault { line: number, why } };
        let entry = parse_chained_entry(line, verified.entries, &verified.digest).map_err(fault)?;
        if let Some(new) = &entry.key {
            let (public, member) = verify_log_key(new, &entry.previous).map_err(fault)?;
            key = Some(public);
            if !verified.members.contains(&member) {
                verified.members.push(member);
            }
        }
        let signed = key.as_ref().is_some_and(|key| is_signed(line, key));
        if !signed {
            return Err(fault(NOT_SIGNED.into()));
        }
        each(&entry);
        if verified.from.is_empty() {
            verified.from.clone_from(&entry.time);
        }
        verified.until = entry.time;
        verified.entries = entry.number;
        verified.digest = sha256_hex(line);
    }
    if verified.entries == 0 {
        return Err(PortalError::Record {
            path: path.to_path_buf(),
            fault: AuditLogFault {
                line: 1,
                why: "is missing, although the portal writes an entry every time it starts".into(),
            },
        });
    }
    Ok(verified)
}

/// Verifies the last line's signature, which covers the whole log through the hash chain. `introducing` is the most
/// recent entry that introduced a log key. Returns the ID of the member that endorsed that key.
pub(super) fn verify_last_line(
    last: &[u8],
    number: u64,
    introducing: Option<&AuditEntry>,
) -> Result<String, AuditLogFault> {
    let fault = |line, why| AuditLogFault { line, why };
    let Some((entry, key)) = introducing.and_then(|entry| Some((entry, entry.key.as_ref()?))) else {
        return Err(fault(number, NOT_SIGNED.into()));
    };
    let (public, member) = verify_log_key(key, &entry.previous).map_err(|why| fault(entry.number, why))?;
    if is_signed(last, &public) { Ok(member) } else { Err(fault(number, NOT_SIGNED.into())) }
}

/// Verifies the member's endorsement of a new log key. Returns the key and the member's ID.
fn verify_log_key(key: &AuditLogKey, previous: &str) -> Result<(PublicKey, String), String> {
    let wrong = |why: &dyn fmt::Display| format!("contains a key that the member did not sign: {why}");
    let member = Certificate::from_pem(&key.member).map_err(|why| wrong(&why))?;
    let signed = STANDARD.decode(&key.signed).map_err(|why| wrong(&why))?;
    let signed = Sign1::from_bytes(&signed).map_err(|why| wrong(&why))?;
    let by = member.public_key().map_err(|why| wrong(&why))?;
    signed.verify(&by).map_err(|why| wrong(&why))?;
    let statement: Option<KeyStatement> = signed.payload().and_then(|text| serde_json::from_slice(text).ok());
    let expected = KeyStatement { desk_key: key.public.clone(), previous: previous.to_owned() };
    if signed.text_header("ccf.gov.msg.type") != Some(STATEMENT_MESSAGE_TYPE) || statement != Some(expected) {
        return Err(wrong(&"the signature covers a different statement"));
    }
    let public = PublicKey::from_pem(&key.public).map_err(|why| wrong(&why))?;
    Ok((public, member.member_id().to_owned()))
}

fn is_signed(line: &[u8], key: &PublicKey) -> bool {
    let Ok(line) = serde_json::from_slice::<SignedLine<'_>>(line) else {
        return false;
    };
    let signature = STANDARD.decode(&line.signature).unwrap_or_default();
    key.verify(line.entry.get().as_bytes(), &signature).is_ok()
}
