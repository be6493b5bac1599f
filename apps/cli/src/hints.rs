//! Puts commands in the place of the words with which the libraries state their hints (D239).

mod client_steps;
mod follow_up;
mod refusals;
mod task_steps;

use client::{ClientError, Profiles, backup::BackupError};
use crypto::shell_word;
use owner_services::{Cause, Step};
use sidecar::SidecarError;
use tasks::{
    error::{TaskError, did_you_mean},
    hint::Note,
};

use crate::output::one_line;

pub(crate) use follow_up::FollowUp;
pub(crate) use refusals::with_advice;
pub(crate) use task_steps::import;

const SETUP_SCRIPT: &str =
    "To print the setup script, run `cgs data setup CONTRACT`, with --allow-trusted-host for a trusted host.";

impl FollowUp {
    /// Returns a note's text with a command for each of its hints.
    pub(crate) fn word(&self, note: &Note) -> String {
        let mut worded = String::new();
        let mut rest = note.text.as_str();
        for hint in &note.hints {
            if let Some((before, after)) = rest.split_once(&hint.to_string()) {
                worded += before;
                worded += &self.complete(&task_steps::sentence(hint, self));
                rest = after;
            }
        }
        worded + rest
    }

    /// Returns an error's message, with the commands for its hints and for the service's error code.
    pub(crate) fn message(&self, error: &TaskError) -> String {
        let mut note = error.note();
        // A message of several lines can quote a document, and its own commands already have the caller's options.
        if !note.contains('\n') {
            note.text = self.complete(&note);
        }
        let text = self.word(&note);
        match error {
            TaskError::Client(source)
            | TaskError::Backup(BackupError::Client(source))
            | TaskError::CleanRoom(SidecarError::Service(source)) => self.with_refusal_advice(text, source),
            TaskError::OwnerService(why)
                if why.cause == Cause::Refused && matches!(why.step, Step::Settings | Step::Wrap) =>
            {
                format!("{text} {}", self.complete(SETUP_SCRIPT))
            }
            _ => text,
        }
    }

    /// Returns the message with which a command fails, or `None` if its output already says everything.
    pub(crate) fn final_message(&self, error: &TaskError) -> Option<String> {
        let text = self.message(error);
        Some(match error.kind() {
            TaskError::Verdict(_) => return None,
            TaskError::Client(ClientError::NoProfile { name, directory }) => {
                let names = Profiles::in_directory(directory.clone()).names().unwrap_or_default();
                text + &did_you_mean(name, names.iter().map(String::as_str))
            }
            TaskError::Done { .. } => text,
            _ => process::report::with_advice(text),
        })
    }

    fn with_refusal_advice(&self, text: String, error: &ClientError) -> String {
        let ClientError::Refused { code, message, .. } = error else { return text };
        let advice = refusals::advice_for_refusal(code, message);
        if advice.is_empty() {
            return text;
        }
        let is_open = text.ends_with(|c: char| c.is_alphanumeric() || "`\"')".contains(c));
        format!("{text}{} {}", if is_open { "." } else { "" }, self.complete(advice))
    }
}

/// Returns an error's message for use in another, which adds the caller's options to its commands.
pub(crate) fn message(error: &TaskError) -> String {
    FollowUp::default().message(error)
}

/// Like [`message`], for an error of the client.
pub(crate) fn client_message(error: &ClientError) -> String {
    let plain = FollowUp::default();
    plain.with_refusal_advice(plain.word(&error.into()), error)
}

/// Like [`message`], for a note of a task.
pub(crate) fn note(note: &Note) -> String {
    FollowUp::default().word(note)
}

/// Like [`message`], for a finding of the client.
pub(crate) fn finding(text: impl std::fmt::Display, hints: &[client::Hint]) -> String {
    note(&Note::stating(text, hints))
}

/// Returns a closure for `map_err` that adds an object's ID to `command`, if the advice for the error suggests that.
pub(crate) fn for_object(command: &'static str, id: &str) -> impl FnOnce(ClientError) -> TaskError + use<> {
    let (general, particular) = (format!("`cgs {command}`"), format!("`cgs {command} {id}`"));
    move |error| match client_message(&error) {
        text if text.contains(&general) && !matches!(error, ClientError::Blocked { .. }) => {
            TaskError::Named { text: text.replace(&general, &particular), source: Box::new(error.into()) }
        }
        _ => error.into(),
    }
}

/// Quotes a value, which can come from another member, for a command on one line.
fn word(value: &str) -> String {
    shell_word(&one_line(value)).to_string()
}

#[cfg(test)]
mod tests {
    use tasks::{hint::Hint, note};

    use super::*;

    fn refused(code: &str, message: &str) -> String {
        client_message(&ClientError::Refused { status: 403, code: code.to_owned(), message: message.to_owned() })
    }

    #[test]
    fn refusal_message_ends_with_suggested_command() {
        assert_eq!(
            refused("FrontendNotOpen", "Frontend is not open."),
            "403 FrontendNotOpen: Frontend is not open. Members must vote to open the service with `cgs service open`."
        );
        assert_eq!(
            refused("ProposalNotOpen", "only open proposals can receive votes"),
            "403 ProposalNotOpen: only open proposals can receive votes. Run `cgs proposal show` to see the outcome."
        );
        assert_eq!(refused("Other", "no (reason)"), "403 Other: no (reason)");
        let token = "Missing authorization header.";
        assert!(refused("InvalidAuthenticationInfo", token).ends_with("`cgs login --token-file`."));
        let both = "Missing authorization header. No caller member certificate.";
        assert!(refused("InvalidAuthenticationInfo", both).contains("requires a key or a valid token"));
    }

    #[test]
    fn local_errors_name_their_commands() {
        let unknown = client_message(&Profiles::in_directory("nowhere".into()).load("a").unwrap_err());
        assert!(unknown.contains("cgs login a"), "{unknown}");
        assert!(client_message(&ClientError::NoIdentity).ends_with("--member-key and --member-cert"));
    }

    /// `--replace` would discard the pinned receipt, and the member could then recover only with `--accept-rollback`.
    #[test]
    fn advice_for_changed_measurement_keeps_the_pinned_receipt() {
        let text = client_message(&ClientError::NotProven { url: "https://cgs.example".into(), why: String::new() });
        assert!(text.contains("--expect-measurement") && !text.contains("--replace"), "{text}");
    }

    #[test]
    fn unknown_outcome_suggests_status_command() {
        for (request, advice) in [
            ("PUT /app/contracts/c/secrets/s", "Check with `cgs secret list` before you retry."),
            ("PUT /app/contracts/c", "Check with `cgs contract show` before you retry."),
            ("PUT /app/other", "Check the current state before you retry."),
            ("POST /gov/members/keys/ab:renew", "Check with `cgs member list` before you retry."),
        ] {
            let error = ClientError::OutcomeUnknown { url: String::new(), request: request.into(), why: String::new() };
            assert!(client_message(&error).ends_with(advice), "{request}");
        }
    }

    #[test]
    fn hints_with_the_same_words_get_their_own_commands_and_the_callers_profile() {
        let show = |contract: &str| Hint::ShowContract { contract: contract.into() };
        let note = note!("one").then(show("a")).text("\ntwo").then(show("b; c\n"));
        assert_eq!(
            FollowUp::new(None, Some("ada")).word(&note),
            "one. To review it, run: cgs --profile ada contract show a\n\
             two. To review it, run: cgs --profile ada contract show 'b; c\\n'"
        );
    }

    #[test]
    fn importer_error_ends_with_its_options() {
        let why = tabular::typed::ImportError::ShortRow(3);
        let text = FollowUp::default().word(&Note::new(&why).with_settings(why.settings()));
        assert!(text.starts_with("line 3 ") && text.contains("use --unquoted. ") && text.ends_with("--raw"), "{text}");
    }
}
