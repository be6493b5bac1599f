//! Describes clean room log entries in plain language.

use askama::filters::Safe;
use client::{ApproverKind, LogEntry, Names, ReleaseDetails};
use itertools::Itertools;
use protocol::{
    JsonFields as _,
    owner_access::{RENEWAL_KIND, describe_access},
};
use serde::Deserialize as _;
use serde_json::Value;
use strict_input::visible::shorten;
use tasks::{data::deliveries::MissingFiles, jobs::execution::ExecutionEvent, log};

use crate::text::{self, escape};

/// Maximum length of an event's text on a page. The event's receipt has the full text.
const MAX_CHARS: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LogPhrase {
    /// A message quoted from a clean room.
    Quoted(String),
    /// A fact that the service has recorded about a clean room.
    Fact(String),
    /// An action by a member: the member's name and what it did.
    Act(String, String),
}

impl LogPhrase {
    /// Returns a self-contained sentence, as HTML.
    pub(super) fn sentence(&self) -> Safe<String> {
        Safe(match self {
            Self::Quoted(text) => format!("A clean room reported: <q dir=\"auto\">{}</q>", escape(text)),
            Self::Fact(text) => format!("A clean room {}.", escape(text)),
            Self::Act(party, done) => format!("{} {}.", text::name(party), escape(done)),
        })
    }
}

pub(super) fn release(kind: &str, item: &str, details: Option<&ReleaseDetails>) -> LogPhrase {
    let access = details.and_then(|details| details.access.as_deref()).map(describe_access);
    let details = details.map(|details| &details.release);
    let subject = details.and_then(|details| details.subject.as_deref());
    LogPhrase::Fact(match (kind, subject) {
        ("consent", _) => "confirmed that all parties consent".into(),
        ("document-consent", _) => format!("confirmed that it has consent to use {item}"),
        ("secret", _) => match access {
            Some(access) => format!("received access to {} at its owner’s services ({access})", secret_name(item)),
            None => format!("received the key for {}", secret_name(item)),
        },
        (RENEWAL_KIND, _) => {
            let access = access.map_or_else(String::new, |access| format!(" ({access})"));
            format!("renewed its access to {} at its owner’s services{access}", secret_name(item))
        }
        ("token", Some(subject)) => match details.and_then(|details| details.audience.as_deref()) {
            Some(audience) => format!("received a token for {audience} with the subject {subject}"),
            None => format!("received a token with the subject {subject}"),
        },
        ("certificate", Some(subject)) => format!("received a certificate for {subject}"),
        ("signature", _) => "received a signature made with the contract’s key".into(),
        ("text", _) => "read the contract text".into(),
        (kind, _) => format!("received a {kind}: {item}"),
    })
}

pub(super) fn charge(entry: &LogEntry) -> LogPhrase {
    LogPhrase::Fact(log::activity_summary(entry).unwrap_or_default())
}

/// Describes a log entry about the result `name`, such as its submission, approval or opening. Returns `None` for a
/// reviewer fetching its key share, which only prepares a decision.
pub(super) fn result(entry: &LogEntry, name: &str, names: &Names) -> Option<LogPhrase> {
    let done = match entry.text.as_deref()? {
        "announced" => return Some(LogPhrase::Fact(format!("submitted the result {name}"))),
        // A reviewer fetched its key share, which also happens as part of approving.
        "reviewed" => return None,
        other => other,
    };
    Some(LogPhrase::Act(actor_name(entry, names), format!("{done} {name}")))
}

/// Describes a change of consent. Returns `None` if the entry repeats the existing state.
pub(super) fn consent(entry: &LogEntry, names: &Names) -> Option<LogPhrase> {
    entry.by.as_ref()?;
    self::entry(entry, names)
}

/// Describes an action by a member or user. Returns `None` for entries that are of no interest to a reader.
pub(super) fn entry(entry: &LogEntry, names: &Names) -> Option<LogPhrase> {
    if entry.kind == "decision" {
        let state = entry.text.as_deref().unwrap_or_default().to_lowercase();
        return Some(LogPhrase::Act("The proposal".into(), format!("is now {state}")));
    }
    Some(LogPhrase::Act(actor_name(entry, names), log::activity_summary(entry)?))
}

/// Returns the data of an event that a clean room logged. If the event's text is sealed, the log entry omits it, and
/// the caller passes the event's data in `sealed`. A report on missing files is put into words, because only the entry
/// has its ID.
pub(super) fn event_data(entry: &LogEntry, sealed: Option<&Value>) -> Value {
    let data = match &entry.text {
        // The log stores the event's data as serialised JSON.
        Some(text) => serde_json::from_str(text).unwrap_or_else(|_| Value::from(text.as_str())),
        None => sealed.cloned().unwrap_or_default(),
    };
    match MissingFiles::deserialize(&data).ok().filter(|_| entry.subject.as_deref() == Some(MissingFiles::EVENT)) {
        Some(missing) if missing.files.is_empty() => "no encrypted file is missing".into(),
        Some(missing) => format!("still waiting for {}", text::list(&missing.files)).into(),
        None => data,
    }
}

/// Writes out the data of an event that cgs does not know, such as `rows: 2, sites: (Basel, Bern)`.
fn plain(data: &Value) -> String {
    let nested = |value: &Value| match value {
        Value::Array(_) | Value::Object(_) => format!("({})", plain(value)),
        _ => plain(value),
    };
    match data {
        Value::Object(fields) => fields.iter().map(|(name, value)| format!("{name}: {}", nested(value))).join(", "),
        Value::Array(items) => items.iter().map(nested).join(", "),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Extracts the message from an event's data.
pub(super) fn event(data: &Value) -> LogPhrase {
    let text = match (data, data.get("message")) {
        (Value::String(text), _) | (_, Some(Value::String(text))) => text.clone(),
        (Value::Null, _) => return LogPhrase::Fact("recorded an event that only the parties can read".into()),
        _ if data.text("ready") == Some("answers") => {
            return LogPhrase::Fact("reported that it is ready for queries".into());
        }
        _ if data.text("ready") == Some("jobs") => {
            return LogPhrase::Fact("reported that it is ready for jobs".into());
        }
        (other, _) => match ExecutionEvent::deserialize(other) {
            Ok(ExecutionEvent::Started { workload }) => format!("starting {workload}"),
            Ok(ExecutionEvent::Ended { exit_code: Some(code), .. }) => {
                return LogPhrase::Fact(format!("reported that its workload exited with code {code}"));
            }
            Ok(ExecutionEvent::Ended { .. }) => {
                return LogPhrase::Fact("reported that its workload was stopped".into());
            }
            Err(_) => plain(other),
        },
    };
    LogPhrase::Quoted(shorten(&text, MAX_CHARS))
}

/// Returns a secret's name without the owner's member ID that prefixes it.
fn secret_name(id: &str) -> &str {
    id.split_once('_').filter(|(owner, _)| owner.len() == 64).map_or(id, |(_, name)| name)
}

fn actor_name(entry: &LogEntry, names: &Names) -> String {
    match (entry.by.as_deref(), entry.by_type) {
        (Some(id), Some(ApproverKind::User)) => format!("user {}", text::short(id)),
        (Some(id), _) => names.of(id).to_owned(),
        (None, _) => "Someone".into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn key_release_shows_secret_name_without_owner_id() {
        let owner = "a".repeat(64);
        let got = |item: &str| release("secret", item, None);
        assert_eq!(got(&format!("{owner}_vitals_2025")), LogPhrase::Fact("received the key for vitals_2025".into()));
        assert_eq!(got("db_key"), LogPhrase::Fact("received the key for db_key".into()));
    }

    #[test]
    fn access_to_owner_services_lists_what_is_accessed() {
        let item = format!("{}_vitals", "a".repeat(64));
        for (kind, access, expected) in [
            (
                "secret",
                "wrapped-key kek data",
                "received access to vitals at its owner’s services (wrapped key, KEK and data)",
            ),
            (RENEWAL_KIND, "data", "renewed its access to vitals at its owner’s services (data)"),
        ] {
            let record = json!({
                "seqno": 1, "transactionId": "2.1", "kind": kind, "item": item, "subject": "urn:cgs:owner:a:c",
                "access": access, "evidenceDigest": "", "policy": "contract", "policyVersion": "",
            });
            let details = serde_json::from_value(record).unwrap();
            assert_eq!(release(kind, &item, Some(&details)), LogPhrase::Fact(expected.into()));
        }
    }

    #[test]
    fn event_text_is_quoted_and_truncated() {
        assert_eq!(event(&json!({"source": "x", "message": "done"})), LogPhrase::Quoted("done".into()));
        let started = json!({"execution": "started", "workload": "the query engine"});
        assert_eq!(event(&started), LogPhrase::Quoted("starting the query engine".into()));
        assert_eq!(event(&json!({"rows": [2, "x"]})), LogPhrase::Quoted("rows: (2, x)".into()));
        let LogPhrase::Quoted(long) = event(&json!("ü".repeat(2 * MAX_CHARS))) else { panic!("not quoted") };
        assert_eq!(long.chars().count(), MAX_CHARS + 1);
        assert!(matches!(event(&Value::Null), LogPhrase::Fact(_)));
    }

    #[test]
    fn missing_files_are_reported_in_words() {
        let entry = json!({"transactionId": "2.1", "kind": "event", "subject": MissingFiles::EVENT});
        let data = event_data(&serde_json::from_value(entry).unwrap(), Some(&json!({"files": ["patients.1.age"]})));
        assert_eq!(event(&data), LogPhrase::Quoted("still waiting for patients.1.age".into()));
    }

    #[test]
    fn repeated_consent_entry_is_omitted() {
        let change = |by: Option<&str>| {
            let entry = json!({"transactionId": "2.1", "kind": "consent", "by": by, "text": "withdrawn"});
            consent(&serde_json::from_value(entry).unwrap(), &Names::default())
        };
        assert_eq!(change(Some("4f2a")), Some(LogPhrase::Act("4f2a".into(), "withdrew consent".into())));
        assert_eq!(change(None), None);
    }

    #[test]
    fn entries_describe_actor_and_action() {
        let names = Names::default();
        let said = |members: Value| {
            let mut members = members;
            members["transactionId"] = "2.1".into();
            entry(&serde_json::from_value(members).unwrap(), &names)
        };
        let act = |done: &str| Some(LogPhrase::Act("4f2a".into(), done.into()));
        assert_eq!(said(json!({"kind": "ballot", "by": "4f2a", "text": "accept"})), act("voted yes on a proposal"));
        let drafted = json!({"kind": "draft", "by": "4f2a", "contract": "trial"});
        assert_eq!(said(drafted), act("wrote a draft of trial"));
        assert_eq!(said(json!({"kind": "of tomorrow"})), None);
    }
}
