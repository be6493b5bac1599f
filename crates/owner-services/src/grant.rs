//! The lines of a grant that name the owner's key service and storage, and the file that jobs read.

use crypto::{
    Zeroizing,
    dataset::{DataGrant, GrantedFiles, InputVersion},
};
use protocol::owner_access::{INPUT_LINE, KEY_LINE, MAX_SECRET_UTF16_UNITS, STORE_LINE, grant_line};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{KeyService, OwnerError, Result, Store};

/// The owner's services that a grant names.
#[derive(Debug, Clone, Default)]
pub struct Grant {
    /// The key service that can unwrap the data key, or `None` if the grant contains the data key itself.
    pub key: Option<KeyService>,
    /// The encrypted file's location, or `None` if the clean room's host supplies the file.
    pub stored: Option<StoredFile>,
}

/// An encrypted file in an owner's storage.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredFile {
    /// The storage.
    pub store: Store,
    /// The file's path within the storage, such as `patients.csv.age`.
    pub file: String,
    /// The result of [`Store::output_location`], if the owner allows jobs to store their outputs there. The service
    /// shows this field to the parties ([`protocol::owner_access::OUTPUTS_FIELD`]).
    #[serde(rename = "jobOutputs", default, skip_serializing_if = "Option::is_none")]
    pub job_outputs: Option<String>,
}

impl Grant {
    /// Parses the services that a grant names.
    ///
    /// # Errors
    /// Fails if a line is malformed, or describes a kind of service that this cgs version does not support.
    pub fn read(text: &str) -> Result<Self> {
        Ok(Self { key: read_line(text, KEY_LINE, "key service")?, stored: read_line(text, STORE_LINE, "storage")? })
    }

    /// Returns the secret to store in the service. It contains `key_file` only if the grant names no key service.
    ///
    /// # Errors
    /// Fails if a setting cannot be serialised.
    pub fn write(&self, key_file: &str, files: &GrantedFiles) -> Result<Zeroizing<String>> {
        let mut text = match &self.key {
            Some(key) => DataGrant::write(&write_line(KEY_LINE, key, Some(key.audience()))?, files),
            None => DataGrant::write(key_file, files),
        };
        if let Some(stored) = &self.stored {
            let line = write_line(STORE_LINE, stored, stored.store.audience())?;
            let end = if text.ends_with('\n') { "" } else { "\n" };
            text = Zeroizing::new([text.as_str(), end, &line].concat());
        }
        Ok(text)
    }

    /// Returns the grant `text`, which covers `files`, with a line that identifies the file that jobs read. Returns
    /// `None` if the result would be too long for a secret, which can happen with long CA files.
    pub fn with_input(text: &str, files: &GrantedFiles, input: &InputVersion) -> Option<Zeroizing<String>> {
        let line = format!("{INPUT_LINE}{}\n", input.to_json(files));
        let end = if text.ends_with('\n') { "" } else { "\n" };
        let text = Zeroizing::new([text, end, &line].concat());
        (text.encode_utf16().count() <= MAX_SECRET_UTF16_UNITS).then_some(text)
    }

    /// Returns the file that jobs read under the grant `text`, which covers `files`.
    pub fn read_input(text: &str, files: &GrantedFiles) -> Option<InputVersion> {
        InputVersion::from_json(&serde_json::from_str(grant_line(text, INPUT_LINE)?).ok()?, files)
    }

    /// Returns the grant `text` with the unwrapped `key_file` in place of its key service, as [`DataGrant::read`]
    /// expects it.
    pub fn with_key_file(text: &str, key_file: &str) -> Zeroizing<String> {
        let others = text.lines().filter(|line| !line.starts_with(KEY_LINE));
        let lines: Vec<&str> = key_file.lines().chain(others).collect();
        Zeroizing::new(lines.join("\n"))
    }
}

fn read_line<T: DeserializeOwned>(text: &str, prefix: &str, what: &str) -> Result<Option<T>> {
    let parsed = grant_line(text, prefix).map(serde_json::from_str).transpose();
    parsed.map_err(|why| {
        OwnerError::invalid(
            format!("this cgs version cannot use the grant's {what}: {why}"),
            "Upgrade the sidecar, or provide the data again.",
        )
    })
}

/// Formats a service's line. The node reads only the `audience` field, so a new kind of service needs no node upgrade.
fn write_line(prefix: &str, service: &impl Serialize, audience: Option<String>) -> Result<String> {
    let failed = |why: serde_json::Error| OwnerError::invalid(why.to_string(), "Check the options.");
    let mut value = serde_json::to_value(service).map_err(failed)?;
    if let (Value::Object(fields), Some(audience)) = (&mut value, audience) {
        fields.insert("audience".into(), audience.into());
    }
    Ok(format!("{prefix}{value}\n"))
}
