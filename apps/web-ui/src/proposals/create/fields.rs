//! The fields of a proposal form, with or without file uploads.

use std::path::Path;

use axum::extract::{FromRequest, Request};
use crypto::{KeyFile, KeyFileError};

use super::ProposeError;
use crate::{
    error_page::{Refusal, Result},
    form::{Form, MultipartForm, UploadedFile, value_of},
    saved_input::is_multipart,
    state::Site,
};

/// A form's text fields and uploaded files, by field name.
#[derive(Debug, Default)]
pub(crate) struct ProposalFields {
    texts: Vec<(String, String)>,
    files: Vec<UploadedFile>,
}

impl From<Vec<(String, String)>> for ProposalFields {
    fn from(texts: Vec<(String, String)>) -> Self {
        Self { texts, files: Vec::new() }
    }
}

impl FromRequest<Site> for ProposalFields {
    type Rejection = Refusal;

    async fn from_request(request: Request, site: &Site) -> Result<Self> {
        if !is_multipart(request.headers()) {
            return Form::<Vec<(String, String)>>::from_request(request, site).await.map(|Form(texts)| texts.into());
        }
        let (texts, files) = MultipartForm::from_request(request, site).await?.into_parts();
        Ok(Self { texts, files })
    }
}

impl ProposalFields {
    /// Returns a text field's trimmed value, or an empty string if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        value_of(&self.texts, name).unwrap_or_default().trim()
    }

    /// Returns a required text field. `what` describes it in the error message, for example "a name".
    pub(super) fn required(&self, name: &str, what: &str) -> Result<String, ProposeError> {
        match self.text(name) {
            "" => Err(ProposeError::input(format!("Enter {what}."))),
            text => Ok(text.to_owned()),
        }
    }

    /// Sets a text field, replacing any previous value.
    pub(super) fn set(&mut self, name: &str, text: String) {
        self.texts.retain(|(field, _)| field != name);
        self.texts.push((name.to_owned(), text));
    }

    /// Returns the certificates and public keys in the uploaded files, or in the `kept` field that preserves them from
    /// a previous submission. Any private keys are discarded here.
    pub(super) fn keys(&self) -> Result<Vec<KeyFile>, ProposeError> {
        let kept = self.text("kept");
        let kept =
            (self.files.is_empty() && !kept.is_empty()).then_some(("the previously selected file", kept.as_bytes()));
        let chosen = self.contents();
        let read = |(name, content): (&str, &[u8])| {
            if is_invitation(content) {
                let why = format!(
                    "{name} is an invitation to the service, not a certificate. Ask for the .pem file instead."
                );
                return Err(ProposeError::input(why));
            }
            let closed = || Err("export it without a passphrase".to_owned());
            KeyFile::read(Path::new(name), content, &closed).map_err(|why| unusable_file_error(name, &why))
        };
        let files = chosen.chain(kept).map(read).collect::<Result<Vec<_>, _>>()?;
        if files.is_empty() { Err(ProposeError::input("Choose a certificate file.")) } else { Ok(files) }
    }

    /// Iterates over the uploaded files as `(name, content)` pairs.
    pub(super) fn contents(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.files.iter().map(|file| (file.name.as_str(), file.content.as_ref()))
    }

    /// Returns the first uploaded file's name.
    pub(super) fn file_name(&self) -> &str {
        self.files.first().map_or("The file", |file| &file.name)
    }
}

/// Returns whether a file is an invitation or a profile. Both contain a service certificate and arrive in the same
/// emails as certificates, so they are easily uploaded by mistake.
fn is_invitation(content: &[u8]) -> bool {
    let content = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(content);
    let file: Option<serde_json::Value> = serde_json::from_slice(content).ok();
    let has = |name: &str| file.as_ref().is_some_and(|file| file.get(name).is_some());
    ["service_certificate", "serviceCertificate"].into_iter().any(has)
}

/// Describes why a key file is unusable, omitting the error's suggestions for terminal commands.
pub(super) fn unusable_file_error(name: &str, why: &KeyFileError) -> ProposeError {
    let why = why.to_string();
    let is_for_people = |part: &&str| !["openssl", "ssh-keygen", "cgs "].iter().any(|command| part.contains(command));
    let parts: Vec<&str> = why.split(". ").filter(is_for_people).collect();
    let why = if parts.is_empty() { "it is the wrong type of file".to_owned() } else { parts.join(". ") };
    ProposeError::input(format!("{name} cannot be used: {}.", why.trim_end_matches('.')))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(result: Result<Vec<KeyFile>, ProposeError>) -> String {
        match result {
            Err(ProposeError::Input(why)) => why,
            _ => panic!("no problem"),
        }
    }

    #[test]
    fn error_identifies_file_that_is_not_key() {
        let file = |content: &'static str| ProposalFields {
            texts: Vec::new(),
            files: vec![UploadedFile::new("file", "ada.pem", content.as_bytes())],
        };
        let why = problem(file("hello").keys());
        assert!(why.starts_with("ada.pem cannot be used: ") && !why.contains("openssl"), "{why}");
        assert!(!format!("{:?}", file("secret")).contains("secret"));
        assert!(problem(ProposalFields::default().keys()).contains("Choose a certificate file"));
        let invitation = file(r#"{"url": "https://a", "service_certificate": "-----BEGIN CERTIFICATE-----"}"#);
        assert!(problem(invitation.keys()).contains("is an invitation"));
    }

    #[test]
    fn error_omits_terminal_commands() {
        let sealed = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAAA\n-----END EC \
                      PRIVATE KEY-----\n";
        let read = KeyFile::read(Path::new("a b.pem"), sealed.as_bytes(), &|| Err(String::new()));
        let why = read.and_then(|keys| keys.certificate().cloned()).unwrap_err();
        let ProposeError::Input(shown) = unusable_file_error("a b.pem", &why) else { panic!("no problem") };
        assert!(!shown.contains("openssl"), "{shown}");
    }
}
