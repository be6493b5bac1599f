//! The settings of reminders: who is told what awaits the member, and by when to answer.

use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::{chat::WebhookFormat, mail::MailSettings};
use crate::{AgentError, error::Result, private_files::read_file};

/// Most days within which to answer.
const MAX_DAYS: u32 = 365;

/// Who is told what awaits the member, and by when to answer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Reminders {
    /// Days within which to answer. Messages and the page say the last one, and a second message comes before it.
    pub answer_within_days: Option<u32>,
    /// File with the URL of a webhook.
    pub webhook_file: Option<PathBuf>,
    /// Form in which the webhook takes messages, if its address does not say so.
    pub webhook_format: Option<WebhookFormat>,
    /// Mails to people.
    pub mail: Option<MailSettings>,
}

impl Reminders {
    /// Reads settings from a file. Its relative paths start at its directory.
    ///
    /// # Errors
    /// [`AgentError::Setting`] with the setting at fault, and errors of the file.
    pub fn read(file: &Path) -> Result<Self> {
        let wrong = |why: String| AgentError::Setting(format!("{}: {why}", file.display()));
        let bytes = read_file(file).map_err(|why| wrong(why.to_string()))?;
        let bytes = bytes.ok_or_else(|| wrong("the file does not exist".into()))?;
        let document = strict_input::json::from_unique_json(&bytes)
            .map_err(|why| wrong(format!("the file is not valid JSON: {why}")))?;
        let settings = serde_path_to_error::deserialize(document);
        let mut settings: Self =
            settings.map_err(|why| wrong(format!("{} is invalid: {}", why.path(), why.inner())))?;
        settings
            .check()
            .map_err(|(field, why)| wrong(format!("{field} {why}")))?;
        settings.start_at(file.parent().unwrap_or(Path::new("")));
        Ok(settings)
    }

    /// Lets relative paths start at a directory.
    pub fn start_at(&mut self, directory: &Path) {
        if let Some(file) = &mut self.webhook_file {
            *file = directory.join(&file);
        }
        if let Some(mail) = &mut self.mail {
            mail.start_at(directory);
        }
    }

    /// Checks the values, and reads no file.
    ///
    /// # Errors
    /// The setting at fault, and the reason.
    pub fn check(&self) -> Result<(), (String, String)> {
        if self
            .answer_within_days
            .is_some_and(|days| !(1..=MAX_DAYS).contains(&days))
        {
            let why = "is out of range: use a value from 1 to 365, or omit it";
            return Err(("answer_within_days".into(), why.into()));
        }
        match &self.mail {
            Some(mail) => mail
                .check()
                .map_err(|(field, why)| (format!("mail.{field}"), why.into())),
            None => Ok(()),
        }
    }
}
