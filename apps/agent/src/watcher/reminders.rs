//! Reminder settings: who is notified of pending items, and how soon a response is due.

use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::{chat::WebhookFormat, mail::MailSettings};
use crate::{AgentError, error::Result, private_files::read_file};

const MAX_DAYS: u32 = 365;

/// Settings that determine who is notified of the member's pending items, and how soon a response is due.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Reminders {
    /// Number of days allowed for a response. Messages and the web UI show the deadline, and a reminder is sent before
    /// it.
    pub answer_within_days: Option<u32>,
    pub webhook_file: Option<PathBuf>,
    /// Payload format of the webhook, if it cannot be inferred from the URL.
    pub webhook_format: Option<WebhookFormat>,
    pub mail: Option<MailSettings>,
}

impl Reminders {
    /// Reads the settings from a JSON file. Relative paths are resolved against the file's directory.
    ///
    /// # Errors
    /// Returns [`AgentError::Setting`] if the file cannot be read or a setting is invalid.
    pub fn read(file: &Path) -> Result<Self> {
        let wrong = |why: String| AgentError::Setting(format!("{}: {why}", file.display()));
        let bytes = read_file(file).map_err(|why| wrong(why.to_string()))?;
        let bytes = bytes.ok_or_else(|| wrong("the file does not exist".into()))?;
        let document = strict_input::json::from_unique_json(&bytes)
            .map_err(|why| wrong(format!("the file is not valid JSON: {why}")))?;
        let settings = serde_path_to_error::deserialize(document);
        let mut settings: Self =
            settings.map_err(|why| wrong(format!("{} is invalid: {}", why.path(), why.inner())))?;
        settings.check().map_err(|(field, why)| wrong(format!("{field} {why}")))?;
        settings.resolve_paths(file.parent().unwrap_or(Path::new("")));
        Ok(settings)
    }

    /// Resolves relative paths in the settings against `directory`.
    pub fn resolve_paths(&mut self, directory: &Path) {
        if let Some(file) = &mut self.webhook_file {
            *file = directory.join(&file);
        }
        if let Some(mail) = &mut self.mail {
            mail.resolve_paths(directory);
        }
    }

    /// Validates the values without reading any files.
    ///
    /// # Errors
    /// Returns the name of the invalid setting and the reason.
    pub fn check(&self) -> Result<(), (String, String)> {
        if self.answer_within_days.is_some_and(|days| !(1..=MAX_DAYS).contains(&days)) {
            let why = "is out of range: use a value from 1 to 365, or omit it";
            return Err(("answer_within_days".into(), why.into()));
        }
        match &self.mail {
            Some(mail) => mail.check().map_err(|(field, why)| (format!("mail.{field}"), why.into())),
            None => Ok(()),
        }
    }
}
