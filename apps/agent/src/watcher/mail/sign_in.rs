//! SMTP authentication, with either a password or an access token from Microsoft or Google (XOAUTH2).

use std::{env, path::PathBuf};

use crypto::{Certificate, RsaKey, Zeroizing};
use parking_lot::Mutex;
use serde::Deserialize;
use signer::{AccessToken, Application, ApplicationCredential, ServiceAccount};

use super::{MailError, MailSettings, read_secret_file, read_text_file};
use crate::{AgentError, error::Result};

/// OAuth scope for an application that sends mail without a signed-in user (Microsoft, "Authenticate an IMAP, POP or
/// SMTP connection using OAuth").
const MICROSOFT_SCOPE: &str = "https://outlook.office365.com/.default";

/// OAuth scope for SMTP (Gmail, "OAuth 2.0 Mechanism").
const GOOGLE_SCOPE: &str = "https://mail.google.com/";

/// Number of seconds before expiry at which an access token is replaced.
const TOKEN_EXPIRY_MARGIN: i64 = 300;

/// The `mail.microsoft` settings: a Microsoft Entra application that may send from the mailbox. It authenticates with a
/// client secret or a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MicrosoftApplication {
    /// Tenant ID or domain.
    pub tenant: String,
    pub client_id: String,
    pub client_secret_file: Option<PathBuf>,
    pub client_secret_variable: Option<String>,
    /// PEM file with the application's certificate.
    pub certificate_file: Option<PathBuf>,
    /// PEM file with the certificate's RSA key.
    pub key_file: Option<PathBuf>,
}

/// The `mail.google` settings: a Google service account with delegated access to the mailbox.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GoogleAccount {
    /// The service account's JSON key file, as issued by Google.
    pub key_file: PathBuf,
}

pub(super) enum Credential {
    Password { user: String, password: Zeroizing<String> },
    Token { user: String, token: Zeroizing<String> },
}

impl MicrosoftApplication {
    /// Returns mutable references to the file paths in these settings.
    pub(super) fn files(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        [&mut self.client_secret_file, &mut self.certificate_file, &mut self.key_file].into_iter().flatten()
    }

    fn check(&self) -> Result<(), (&'static str, &'static str)> {
        let has_certificate = self.certificate_file.is_some();
        if has_certificate != self.key_file.is_some() {
            return Err((
                "microsoft.certificate_file",
                "requires key_file, which must contain the certificate's RSA key",
            ));
        }
        let secrets = [self.client_secret_file.is_some(), self.client_secret_variable.is_some(), has_certificate];
        if secrets.into_iter().filter(|is_there| *is_there).count() != 1 {
            return Err((
                "microsoft",
                "requires exactly one of client_secret_file, client_secret_variable, or certificate_file with \
                 key_file",
            ));
        }
        Ok(())
    }

    fn open(&self) -> Result<Application> {
        let credential = match (&self.certificate_file, &self.key_file) {
            (Some(certificate), Some(key)) => {
                let wrong = |file: &PathBuf, why: String| {
                    AgentError::Setting(format!("mail.microsoft: {}: {why}", file.display()))
                };
                let text = read_text_file(certificate).map_err(|why| wrong(certificate, why))?;
                let parsed = Certificate::from_pem(&text).map_err(|why| wrong(certificate, why.to_string()))?;
                let text = read_text_file(key).map_err(|why| wrong(key, why))?;
                let opened = RsaKey::from_pem(&text).map_err(|why| wrong(key, why.to_string()))?;
                ApplicationCredential::Certificate(parsed, Box::new(opened))
            }
            _ => {
                let secret = secret(
                    "the client secret in mail.microsoft",
                    self.client_secret_variable.as_deref(),
                    self.client_secret_file.as_ref(),
                )?;
                ApplicationCredential::Secret(secret.unwrap_or_default())
            }
        };
        let application = Application::new(self.tenant.clone(), self.client_id.clone(), credential);
        application.map_err(|why| AgentError::Setting(why.to_string()))
    }
}

impl GoogleAccount {
    fn open(&self) -> Result<ServiceAccount> {
        let wrong = |why: String| AgentError::Setting(format!("mail.google: {}: {why}", self.key_file.display()));
        let text = read_text_file(&self.key_file).map_err(wrong)?;
        ServiceAccount::from_json(&text).map_err(|why| wrong(why.to_string()))
    }
}

impl MailSettings {
    /// Validates the authentication settings. On failure, returns the name of the invalid setting and the reason.
    pub(super) fn check_sign_in(&self) -> Result<(), (&'static str, &'static str)> {
        let has_password = self.password_file.is_some() || self.password_variable.is_some();
        let has_tokens = self.microsoft.is_some() || self.google.is_some();
        if self.microsoft.is_some() && self.google.is_some() || has_password && has_tokens {
            return Err((
                "user",
                "can authenticate with only one of a password, microsoft or google: remove the others",
            ));
        }
        if self.user.is_some() != has_password && !has_tokens {
            return Err((
                "user",
                "must be set together with a password, from either password_file or password_variable",
            ));
        }
        if self.password_file.is_some() && self.password_variable.is_some() {
            return Err(("password_variable", "cannot be used together with password_file: remove one of them"));
        }
        self.microsoft.as_ref().map_or(Ok(()), MicrosoftApplication::check)
    }

    /// Checks that all secrets can be read, without sending anything.
    pub(super) fn check_secrets(&self) -> Result<()> {
        if let Some(application) = &self.microsoft {
            application.open()?;
        }
        if let Some(account) = &self.google {
            account.open()?;
        }
        self.password().map(drop)
    }

    fn password(&self) -> Result<Option<Zeroizing<String>>> {
        secret("the mail server password", self.password_variable.as_deref(), self.password_file.as_ref())
    }
}

/// Reads a secret from an environment variable or a file, or returns `None` if neither is given. `what` describes the
/// secret in error messages.
fn secret(what: &str, variable: Option<&str>, file: Option<&PathBuf>) -> Result<Option<Zeroizing<String>>> {
    let missing = |why: String| AgentError::Setting(format!("{what}: {why}"));
    let secret = match (variable, file) {
        (Some(name), _) => {
            let secret = env::var(name);
            Zeroizing::new(secret.map_err(|_| missing(format!("the environment variable {name} is not set")))?)
        }
        (None, Some(file)) => read_secret_file(file).map_err(|why| missing(format!("{}: {why}", file.display())))?,
        (None, None) => return Ok(None),
    };
    if secret.is_empty() {
        return Err(missing("the value is empty".into()));
    }
    Ok(Some(secret))
}

/// Provides SMTP credentials, caching an access token until shortly before it expires.
#[derive(Default, derive_more::Debug)]
#[debug("SignIn(…)")]
pub(super) struct SignIn(Mutex<Option<AccessToken>>);

impl SignIn {
    /// Returns the credential for the mail server, or `None` if no authentication is configured. `sender` is the
    /// sender's email address.
    pub(super) async fn credential(
        &self,
        settings: &MailSettings,
        sender: &str,
    ) -> Result<Option<Credential>, MailError> {
        let unusable = |why: AgentError| MailError::Unusable(why.to_string());
        let user = settings.user.clone().unwrap_or_else(|| sender.to_owned());
        if let Some(token) = self.cached_token() {
            return Ok(Some(Credential::Token { user, token }));
        }
        let issued = match (&settings.microsoft, &settings.google) {
            (Some(application), _) => {
                let application = application.open().map_err(unusable)?;
                application.access_token(MICROSOFT_SCOPE).await
            }
            (None, Some(account)) => {
                let account = account.open().map_err(unusable)?;
                account.access_token(&user, GOOGLE_SCOPE).await
            }
            (None, None) => {
                let password = settings.password().map_err(unusable)?;
                return Ok(password.map(|password| Credential::Password { user, password }));
            }
        };
        let issued = issued.map_err(|why| MailError::Unusable(format!("failed to obtain an access token: {why}")))?;
        let token = issued.text.clone();
        *self.0.lock() = Some(issued);
        Ok(Some(Credential::Token { user, token }))
    }

    fn cached_token(&self) -> Option<Zeroizing<String>> {
        let kept = self.0.lock();
        let is_fresh = |token: &&AccessToken| {
            i64::try_from(token.expires).is_ok_and(|end| end > client::now() + TOKEN_EXPIRY_MARGIN)
        };
        kept.as_ref().filter(is_fresh).map(|token| token.text.clone())
    }

    /// Discards the cached access token.
    pub(super) fn forget(&self) {
        *self.0.lock() = None;
    }
}
