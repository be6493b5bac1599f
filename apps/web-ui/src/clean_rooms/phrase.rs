//! Records of clean rooms in words.

use askama::filters::Safe;
use client::{LogEntry, Names, Release};
use serde_json::Value;
use workflows::log;

use crate::text::{self, escape};

/// Longest text of an event on a page, in characters. Its receipt has all of it.
const MAX_CHARS: usize = 500;

/// What a line of the log says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phrase {
    /// Words of a clean room.
    Quoted(String),
    /// A fact that the service has recorded about a clean room.
    Fact(String),
    /// An act of a member: its name, and what it did.
    Act(String, String),
}

impl Phrase {
    /// Returns a sentence that needs no heading, as HTML.
    pub(super) fn sentence(&self) -> Safe<String> {
        Safe(match self {
            Self::Quoted(text) => format!("A clean room reported: <q dir=\"auto\">{}</q>", escape(text)),
            Self::Fact(text) => format!("A clean room {}.", escape(text)),
            Self::Act(party, done) => format!("{} {}.", text::name(party), escape(done)),
        })
    }
}

/// Describes a release.
pub(super) fn release(kind: &str, item: &str, details: Option<&Release>) -> Phrase {
    let subject = details.and_then(|details| details.subject.as_deref());
    Phrase::Fact(match (kind, subject) {
        ("consent", _) => "confirmed that all parties consent".into(),
        ("document-consent", _) => format!("confirmed that it has consent to use {item}"),
        ("secret", _) => format!("received the key for {}", secret(item)),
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

/// Describes a charge to budgets.
pub(super) fn charge(entry: &LogEntry) -> Phrase {
    Phrase::Fact(log::deed(entry).unwrap_or_default())
}

/// Describes a step of a result, which is called `name`; `None` for steps that only prepare another one.
pub(super) fn result(entry: &LogEntry, name: &str, names: &Names) -> Option<Phrase> {
    let done = match entry.text.as_deref()? {
        "announced" => return Some(Phrase::Fact(format!("submitted the result {name}"))),
        // The share of a reviewer's key, also fetched to approve.
        "reviewed" => return None,
        "approved" => "approved",
        "rejected" => "rejected",
        "opened" => "opened",
        other => other,
    };
    Some(Phrase::Act(by(entry, names), format!("{done} {name}")))
}

/// Describes a change of consent; `None` if it was given or withdrawn twice.
pub(super) fn consent(entry: &LogEntry, names: &Names) -> Option<Phrase> {
    entry.by.as_ref()?;
    self::entry(entry, names)
}

/// Describes an act of a member or user; `None` for entries that say nothing to a reader.
pub(super) fn entry(entry: &LogEntry, names: &Names) -> Option<Phrase> {
    if entry.kind == "decision" {
        let state = entry.text.as_deref().unwrap_or_default().to_lowercase();
        return Some(Phrase::Act("The proposal".into(), format!("is now {state}")));
    }
    Some(Phrase::Act(by(entry, names), log::deed(entry)?))
}

/// Describes an event. The log has its text, unless that is sealed.
pub(super) fn told(entry: &LogEntry, sealed: Option<&Value>) -> Phrase {
    match &entry.text {
        // The log has the text of JSON.
        Some(text) => event(&serde_json::from_str(text).unwrap_or_else(|_| Value::from(text.as_str()))),
        None => event(sealed.unwrap_or(&Value::Null)),
    }
}

/// Returns the message of an event.
fn event(data: &Value) -> Phrase {
    let text = match (data, data.get("message")) {
        (Value::String(text), _) | (_, Some(Value::String(text))) => text.clone(),
        (Value::Null, _) => return Phrase::Fact("recorded an event that only the parties can read".into()),
        (other, _) => other.to_string(),
    };
    Phrase::Quoted(shortened(&text))
}

/// Returns the name that the owner of a secret has given it: ids begin with that of the owner.
fn secret(id: &str) -> &str {
    id.split_once('_')
        .filter(|(owner, _)| owner.len() == 64)
        .map_or(id, |(_, name)| name)
}

fn by(entry: &LogEntry, names: &Names) -> String {
    match (entry.by.as_deref(), entry.by_type.as_deref()) {
        (Some(id), Some("user")) => format!("user {}", text::short(id)),
        (Some(id), _) => names.of(id).to_owned(),
        (None, _) => "Someone".into(),
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_is_called_by_the_name_of_its_data() {
        let owner = "a".repeat(64);
        let got = |item: &str| release("secret", item, None);
        assert_eq!(
            got(&format!("{owner}_vitals_2025")),
            Phrase::Fact("received the key for vitals_2025".into())
        );
        assert_eq!(got("db_key"), Phrase::Fact("received the key for db_key".into()));
    }

    #[test]
    fn an_event_is_quoted_and_bounded() {
        assert_eq!(
            event(&json!({"source": "x", "message": "done"})),
            Phrase::Quoted("done".into())
        );
        assert_eq!(event(&json!({"rows": 2})), Phrase::Quoted(r#"{"rows":2}"#.into()));
        let Phrase::Quoted(long) = event(&json!("ü".repeat(2 * MAX_CHARS))) else {
            panic!("not quoted")
        };
        assert_eq!(long.chars().count(), MAX_CHARS + 1);
        assert!(matches!(event(&Value::Null), Phrase::Fact(_)));
    }

    #[test]
    fn a_consent_that_was_given_already_is_no_news() {
        let change = |by: Option<&str>| {
            let entry = json!({"transactionId": "2.1", "kind": "consent", "by": by, "text": "withdrawn"});
            consent(&serde_json::from_value(entry).unwrap(), &Names::default())
        };
        assert_eq!(
            change(Some("4f2a")),
            Some(Phrase::Act("4f2a".into(), "withdrew consent".into()))
        );
        assert_eq!(change(None), None);
    }

    #[test]
    fn entries_say_who_did_what() {
        let names = Names::default();
        let said = |members: Value| {
            let mut members = members;
            members["transactionId"] = "2.1".into();
            entry(&serde_json::from_value(members).unwrap(), &names)
        };
        let act = |done: &str| Some(Phrase::Act("4f2a".into(), done.into()));
        assert_eq!(
            said(json!({"kind": "ballot", "by": "4f2a", "text": "accept"})),
            act("voted yes on a proposal")
        );
        let drafted = json!({"kind": "draft", "by": "4f2a", "contract": "trial"});
        assert_eq!(said(drafted), act("wrote a draft of trial"));
        assert_eq!(said(json!({"kind": "of tomorrow"})), None);
    }
}
