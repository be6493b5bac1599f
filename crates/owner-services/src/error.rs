//! Errors from an owner's services, which identify the failed step and the fix.

use strict_input::visible::{one_line, visible};

/// Maximum number of characters of a failure's description. It can quote a server that a distrusted party controls.
const MAX_DETAIL_CHARS: usize = 500;

/// Minimum length of a run of base64 characters that is taken for a credential. Tokens, keys and signatures are longer,
/// whereas IDs and path segments are shorter or are separated by other characters.
const MIN_CREDENTIAL_CHARS: usize = 80;

/// The result type of all operations on an owner's services.
pub type Result<T, E = OwnerError> = std::result::Result<T, E>;

/// A failure at an owner's key service or storage. The message never contains a token or a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{step} failed: {detail}. {fix}")]
pub struct OwnerError {
    /// The step that failed.
    pub step: Step,
    /// The kind of failure, which determines whether a retry can succeed.
    pub cause: Cause,
    detail: String,
    fix: String,
    is_at_proxy: bool,
}

/// A step in reaching an owner's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum Step {
    /// Checking the addresses and other settings of a grant or a store.
    #[display("checking the settings")]
    Settings,
    /// Obtaining a new ID token from the service.
    #[display("renewing the ID token")]
    Token,
    /// Signing in to the key service.
    #[display("signing in to the key service")]
    KeySignIn,
    /// Fetching the wrapped data key.
    #[display("fetching the wrapped data key")]
    WrappedKey,
    /// Obtaining the key-encryption key by secure key release.
    #[display("releasing the key-encryption key")]
    KeyRelease,
    /// Unwrapping the data key.
    #[display("unwrapping the data key")]
    Unwrap,
    /// Wrapping the data key, on the owner's machine.
    #[display("wrapping the data key")]
    Wrap,
    /// Signing in to the storage.
    #[display("signing in to the storage")]
    StoreSignIn,
    /// Reading the encrypted file.
    #[display("reading the encrypted file")]
    Read,
    /// Uploading the encrypted file from the owner's machine, or a job's output from a clean room.
    #[display("uploading the encrypted file")]
    Upload,
    /// Deleting the encrypted file, from the owner's machine.
    #[display("deleting the encrypted file")]
    Delete,
}

/// The kind of a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A setting is malformed or is not allowed.
    Invalid,
    /// The server refused the request, and will do so until its configuration changes.
    Refused,
    /// The encrypted file does not exist.
    NotFound,
    /// The server is unreachable, sealed or overloaded, so a later attempt can succeed.
    Unavailable,
}

impl OwnerError {
    /// Creates an error. `detail` describes the failure and can quote a server. `fix` is a whole sentence that says what
    /// the owner can do.
    ///
    /// As a last defence, anything in `detail` that looks like a credential is removed. Callers must still remove the
    /// credentials that they sent, because short ones are not recognised.
    pub fn new(step: Step, cause: Cause, detail: impl AsRef<str>, fix: impl Into<String>) -> Self {
        let detail = without_credentials(detail.as_ref());
        let detail: String = visible(&one_line(&detail)).chars().take(MAX_DETAIL_CHARS).collect();
        Self {
            step,
            cause,
            detail: detail.trim_end_matches(['.', ' ']).to_owned(),
            // A fix can repeat settings from the grant.
            fix: visible(&one_line(&fix.into())).into_owned(),
            is_at_proxy: false,
        }
    }

    /// Creates an error for a setting that is malformed or is not allowed.
    pub fn invalid(detail: impl AsRef<str>, fix: impl Into<String>) -> Self {
        Self::new(Step::Settings, Cause::Invalid, detail, fix)
    }

    /// Returns whether this machine's proxy did not provide a connection, so that the server may not be at fault.
    pub fn is_at_proxy(&self) -> bool {
        self.is_at_proxy
    }

    pub(crate) fn at_proxy(self) -> Self {
        Self { is_at_proxy: true, ..self }
    }

    /// Replaces the fix, for a caller that knows more about the server than the code that detected the failure.
    pub(crate) fn with_fix(self, fix: impl Into<String>) -> Self {
        let fix = fix.into();
        Self { fix, ..self }
    }
}

fn without_credentials(text: &str) -> String {
    let is_separator = |c: char| !(c.is_ascii_alphanumeric() || "-_+=.".contains(c));
    let words = text.split_inclusive(is_separator).map(|word| {
        let run = word.trim_end_matches(is_separator);
        let is_credential = run.len() >= MIN_CREDENTIAL_CHARS || run.starts_with("AGE-SECRET-KEY-");
        match word.strip_prefix(run).filter(|_| is_credential) {
            Some(separator) => format!("…{separator}"),
            None => word.to_owned(),
        }
    });
    words.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_loses_credentials_and_control_characters() {
        let token = format!("eyJ{0}.{0}.{0}", "a".repeat(40));
        let detail = format!("bad token \"{token}\" for AGE-SECRET-KEY-1ABC at https://vault.example/v1\u{1b}[2J.");
        let shown = OwnerError::new(Step::KeySignIn, Cause::Refused, detail, "Check the role.").to_string();
        assert!(
            shown
                .starts_with("signing in to the key service failed: bad token \"…\" for … at https://vault.example/v1"),
            "{shown}"
        );
        assert!(shown.ends_with("[2J. Check the role.") && !shown.contains('\u{1b}'), "{shown}");
    }
}
