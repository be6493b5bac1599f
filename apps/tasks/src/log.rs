//! Describes service log entries in plain language.

mod grants;

use std::borrow::Cow;

use client::LogEntry;
use text_diff::one_line;

pub use grants::Grants;

/// Describes a log entry in one line. Text supplied by members or clean rooms is quoted.
pub fn line(entry: &LogEntry) -> String {
    let words = fill(templates(entry).0, entry, one_line);
    let reason = entry.reason.as_deref();
    let reason = reason.map(|reason| format!(": \"{}\"", one_line(reason)));
    words + &reason.unwrap_or_default()
}

/// Briefly describes what the actor of a log entry did, for a web page that already shows the context. Returns `None`
/// if the entry is of no interest there. Member-supplied text is not escaped.
pub fn activity_summary(entry: &LogEntry) -> Option<String> {
    let template = templates(entry).1;
    (!template.is_empty()).then(|| fill(template, entry, verbatim))
}

fn verbatim(text: &str) -> Cow<'_, str> {
    text.into()
}

/// Returns an entry's templates for [`line()`] and [`activity_summary`], in that order.
fn templates(entry: &LogEntry) -> (&'static str, &'static str) {
    let text = entry.text.as_deref().unwrap_or_default();
    let subject = entry.subject.as_deref().unwrap_or_default();
    let is_run = entry.job.is_some();
    match (&*entry.kind, text, subject) {
        ("proposal", ..) => ("proposed {actions}", "made a proposal"),
        ("ballot", "accept", _) => ("voted yes on {actions}", "voted yes on a proposal"),
        ("ballot", "reject", _) => ("voted no on {actions}", "voted no on a proposal"),
        ("ballot", ..) => ("voted with a script on {actions}", "voted on a proposal with a script"),
        ("withdrawal", ..) => ("withdrew {actions}", "withdrew a proposal"),
        ("decision", ..) => ("{text}: {actions}", ""),
        ("documentProposal", ..) => ("proposed {draft}", "proposed the document {subject}"),
        ("documentBallot", "accept", _) => ("voted yes on {draft}", "voted on the document {subject}"),
        ("documentBallot", "reject", _) => ("voted no on {draft}", "voted on the document {subject}"),
        ("documentBallot", ..) => ("voted with a script on {draft}", "voted on the document {subject}"),
        ("documentWithdrawal", ..) => ("withdrew the proposal for {draft}", "withdrew the document {subject}"),
        ("activation", ..) => ("became an active member", "became an active member"),
        ("keys", "spare", "certificate") => {
            ("renewed its certificate, signed with its spare key", "renewed its certificate with its spare key")
        }
        ("keys", _, "certificate") => {
            ("renewed its certificate, signed with its previous key", "renewed its certificate")
        }
        ("keys", "spare", _) => {
            ("registered a spare key, signed with its existing spare key", "registered a spare key")
        }
        ("keys", ..) => ("registered a spare key, signed with its signing key", "registered a spare key"),
        ("invitation", ..) => ("accepted invitation {subject}", "accepted an invitation"),
        ("draft", "deleted", _) => ("deleted the draft of {draft}", "deleted the draft of {name}"),
        ("draft", ..) => ("wrote a draft of {draft}", "wrote a draft of {name}"),
        ("secret", ..) => ("{text} secret {subject}{ of}", "{text} the secret {secret}"),
        ("consent", "withdrawn", "") => ("withdrew consent to run {contract}", "withdrew consent"),
        ("consent", "withdrawn", _) => ("withdrew consent to use {draft}", "withdrew consent to use {subject}"),
        // The service gives no direction for a request that repeats the current state, such as a pending withdrawal.
        ("consent", "", "") => ("no known change of consent to run {contract}", ""),
        ("consent", "", _) => ("no known change of consent to use {draft}", ""),
        ("consent", _, "") => ("gave consent to run {contract}", "restored consent"),
        ("consent", ..) => ("gave consent to use {draft}", "restored consent to use {subject}"),
        ("release", ..) if entry.reason.is_some() => ("requested {text}{ subject}{ of}", ""),
        ("release", ..) => ("received {text}{ subject}{ of}", ""),
        ("charge", ..) if is_run => ("used one approved run of job {job}", "used one approved run of the job {job}"),
        ("question", "asked", _) if is_run => {
            ("requested run {subject} of job {job}", "requested a run of the job {job}")
        }
        ("question", "begun", _) if is_run => ("started run {subject} of job {job}", ""),
        ("question", "failed", _) if is_run => ("could not start run {subject} of job {job}", ""),
        ("question", "cancelled", _) if is_run => ("cancelled run {subject} of job {job}", ""),
        ("question", "answered", _) if is_run => ("submitted the output of run {subject} of job {job}", ""),
        ("charge", _, "") => ("charged {text}{ of}", "charged {text}"),
        ("charge", ..) => ("charged {text}{ of}, for {subject}", "charged {text}, for {subject}"),
        ("question", "asked", _) => ("submitted query {subject}{ of}", "submitted the query {subject}"),
        ("question", "begun", _) => ("started on query {subject}{ of}", ""),
        ("question", "failed", _) => ("could not start on query {subject}{ of}", ""),
        ("question", ..) => ("{text} query {subject}{ of}", ""),
        ("result", ..) => ("{text} result {subject}{ of}", ""),
        // A sealed event's text is visible only to the parties, so it is empty here.
        ("event", "", _) => ("event {subject}{ of}", ""),
        ("event", ..) => ("event {subject}{ of}: \"{text}\"", ""),
        ("delegation", ..) => ("policy for {subject}{ of}{ text}", ""),
        ("service", ..) => ("the service is {text}", ""),
        ("restart", ..) => ("the service restarted", ""),
        ("rehearsal", ..) => ("proved that it can decrypt its recovery share", ""),
        ("statement", ..) if entry.proposal.is_some() => (
            "obtained a signed statement of the decision on {subject}",
            "obtained a signed statement of this decision for third parties",
        ),
        ("statement", ..) => ("registered a statement: {subject}{ text}", "registered a statement about {subject}"),
        // Fall back to the raw fields for a kind of log entry that a newer version of the service wrote.
        _ => ("{kind}{ text}{ subject}{ contract}", ""),
    }
}

/// Substitutes a log entry's fields into a template. A space before a field name, as in `{ text}`, is output only if
/// the field is not empty.
fn fill(template: &str, entry: &LogEntry, shown: fn(&str) -> Cow<'_, str>) -> String {
    let mut words = String::new();
    for (at, part) in template.split(['{', '}']).enumerate() {
        if at % 2 == 0 {
            words += part;
            continue;
        }
        let value = field(part.trim_start(), entry);
        if part.starts_with(' ') && !value.is_empty() {
            words.push(' ');
        }
        words += &shown(&value);
    }
    words
}

fn field(name: &str, entry: &LogEntry) -> String {
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    let contract = text(&entry.contract);
    let subject = text(&entry.subject);
    match name {
        "kind" => entry.kind.to_string(),
        "text" => text(&entry.text),
        "job" => text(&entry.job),
        "contract" => contract,
        "secret" => protocol::SecretId::parse(&subject).map_or(subject.as_str(), |id| id.name).to_owned(),
        "of" if contract.is_empty() => contract,
        "of" => format!("of {contract}"),
        "name" if subject.is_empty() => contract,
        "draft" if subject.is_empty() => format!("contract {contract}"),
        "draft" => fill("document {subject}{ of}", entry, verbatim),
        "actions" => {
            let proposal = text(&entry.proposal);
            let id = crate::short(&proposal);
            fill("{subject}{ contract}", entry, verbatim) + &format!(" ({id})")
        }
        _ => subject,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn entry(kind: &str, members: Value) -> LogEntry {
        let mut entry = members;
        entry["kind"] = kind.into();
        entry["transactionId"] = "2.1".into();
        serde_json::from_value(entry).unwrap()
    }

    #[test]
    fn log_line_describes_each_entry_kind() {
        let of_proposal = |text: &str| json!({"proposal": "4f2a91c07d5501", "contract": "trial", "subject": "set_contract", "text": text});
        let mut ballot = of_proposal("reject");
        ballot["reason"] = "two\nlines".into();
        let contract = json!({"contract": "trial"});
        let release = json!({"contract": "trial", "text": "secret", "subject": "key"});
        let withheld = json!({"contract": "trial", "text": "secret", "subject": "key", "reason": "NotDelivered"});
        let question = json!({"contract": "trial", "subject": "age", "text": "failed", "reason": "DataMissing"});
        let run = json!({"contract": "trial", "subject": "r1", "text": "begun", "job": "trial.train.job-1"});
        let renewed = json!({"subject": "certificate", "text": "spare"});
        let document = json!({"contract": "trial", "subject": "annex", "text": "withdrawn"});
        for (kind, members, expected) in [
            ("proposal", of_proposal(""), "proposed set_contract trial (4f2a91c07d55)"),
            ("decision", of_proposal("Accepted"), "Accepted: set_contract trial (4f2a91c07d55)"),
            ("ballot", ballot, "voted no on set_contract trial (4f2a91c07d55): \"two\\nlines\""),
            ("draft", contract.clone(), "wrote a draft of contract trial"),
            ("consent", contract, "no known change of consent to run trial"),
            ("consent", json!({"contract": "trial", "text": "given"}), "gave consent to run trial"),
            ("consent", document, "withdrew consent to use document annex of trial"),
            ("release", release, "received secret key of trial"),
            ("release", withheld, "requested secret key of trial: \"NotDelivered\""),
            ("question", question, "could not start on query age of trial: \"DataMissing\""),
            ("question", run, "started run r1 of job trial.train.job-1"),
            ("keys", renewed, "renewed its certificate, signed with its spare key"),
            ("of tomorrow", json!({"contract": "trial", "text": "a"}), "of tomorrow a trial"),
        ] {
            assert_eq!(line(&entry(kind, members)), expected);
        }
    }

    #[test]
    fn supplied_text_cannot_add_lines_or_placeholders() {
        let event = json!({"contract": "trial", "subject": "run\n7", "text": "a\nb"});
        assert_eq!(line(&entry("event", event)), "event run\\n7 of trial: \"a\\nb\"");
        let braces = json!({"contract": "trial", "subject": "{text}", "text": "b"});
        assert_eq!(line(&entry("secret", braces)), "b secret {text} of trial");
    }

    #[test]
    fn activity_summary_is_brief_and_skips_unknown_kinds() {
        let said = |kind: &str, members: Value| activity_summary(&entry(kind, members));
        let by_vote = said("ballot", json!({"by": "4f2a", "text": "accept"}));
        assert_eq!(by_vote.as_deref(), Some("voted yes on a proposal"));
        let drafted = said("draft", json!({"by": "4f2a", "contract": "trial"}));
        assert_eq!(drafted.as_deref(), Some("wrote a draft of trial"));
        assert_eq!(said("of tomorrow", json!({})), None);
    }
}
