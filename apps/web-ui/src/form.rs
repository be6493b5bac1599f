//! Forms that change something: plain POST requests of the site's own pages.

use std::fmt::{self, Display};

use axum::{
    body::Bytes,
    extract::{FromRequest, Multipart, Request, multipart::MultipartError},
};
use http::StatusCode;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    error_page::{Refusal, Result},
    state::Site,
};

/// Name of the field with the secret of the site.
const TOKEN: &str = "form_token";

/// The fields of a form. Line breaks in texts are `\n`.
#[derive(Debug)]
pub(crate) struct Form<T>(pub(crate) T);

/// A form without fields of its own.
#[derive(Debug, Deserialize)]
pub(crate) struct Nothing {}

impl<T: DeserializeOwned> FromRequest<Site> for Form<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, site: &Site) -> Result<Self> {
        let too_long = |_| {
            Refusal::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "Not sent.",
                "The form exceeds the 2 MB limit. Shorten the text and try again.",
            )
        };
        let body = Bytes::from_request(request, site).await.map_err(too_long)?;
        let broken =
            |why: serde_urlencoded::de::Error| Refusal::invalid("Not sent.", format!("The form is incomplete: {why}."));
        let mut fields: Vec<(String, String)> = serde_urlencoded::from_bytes(&body).map_err(broken)?;
        check_token(
            site,
            fields
                .iter()
                .find(|(name, _)| name == TOKEN)
                .map(|(_, value)| value.as_str()),
        )?;
        fields
            .iter_mut()
            .for_each(|(_, value)| *value = value.replace("\r\n", "\n"));
        let fields =
            serde_urlencoded::to_string(&fields).map_err(|why| Refusal::invalid("Not sent.", why.to_string()))?;
        serde_urlencoded::from_str(&fields).map(Self).map_err(broken)
    }
}

/// A form with files (`multipart/form-data`). Its first field is the token. A route that takes more than 2 MB sets
/// [`DefaultBodyLimit`](axum::extract::DefaultBodyLimit).
#[derive(Debug, Default)]
pub(crate) struct Files {
    texts: Vec<(String, String)>,
    files: Vec<File>,
}

/// A file of a form.
#[derive(Clone)]
pub(crate) struct File {
    field: String,
    /// Name on the machine of the reader.
    pub(crate) name: String,
    pub(crate) content: Bytes,
}

#[cfg(test)]
impl File {
    /// Creates a file for tests.
    pub(crate) fn new(field: &str, name: &str, content: &'static [u8]) -> Self {
        Self {
            field: field.into(),
            name: name.into(),
            content: Bytes::from_static(content),
        }
    }
}

impl fmt::Debug for File {
    /// Leaves out the content, which can be a private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("File").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Files {
    /// Returns the texts by the name of their field, and the chosen files.
    pub(crate) fn into_parts(self) -> (Vec<(String, String)>, Vec<File>) {
        (
            self.texts,
            self.files.into_iter().filter(|file| !file.content.is_empty()).collect(),
        )
    }

    /// Returns the texts by the names of their fields.
    pub(crate) fn texts(&self) -> &[(String, String)] {
        &self.texts
    }

    /// Returns the text of a field; empty without one.
    pub(crate) fn text(&self, field: &str) -> &str {
        self.texts
            .iter()
            .find(|(name, _)| name == field)
            .map_or("", |(_, text)| text)
    }

    /// Returns the file of a field; `None` if none was chosen.
    pub(crate) fn file(&self, field: &str) -> Option<&File> {
        self.files
            .iter()
            .find(|file| file.field == field && !(file.name.is_empty() && file.content.is_empty()))
    }
}

impl FromRequest<Site> for Files {
    type Rejection = Refusal;

    async fn from_request(request: Request, site: &Site) -> Result<Self> {
        let broken = |why: &dyn Display| Refusal::invalid("Not sent.", format!("The form is incomplete: {why}."));
        let failed = |why: &MultipartError| match why.status() {
            StatusCode::PAYLOAD_TOO_LARGE => {
                let detail = "The file is too large for this form. Check that you chose the right file.";
                Refusal::new(why.status(), "Not sent.", detail)
            }
            _ => Refusal::invalid("Not sent.", "The upload was interrupted. Submit the form again."),
        };
        let mut parts = Multipart::from_request(request, site)
            .await
            .map_err(|why| broken(&why))?;
        let mut form = Self::default();
        let mut is_checked = false;
        while let Some(part) = parts.next_field().await.map_err(|why| failed(&why))? {
            let field = part.name().unwrap_or_default().to_owned();
            let name = part.file_name().map(str::to_owned);
            if !is_checked && field != TOKEN {
                break;
            }
            let content = part.bytes().await.map_err(|why| failed(&why))?;
            if let Some(name) = name {
                form.files.push(File { field, name, content });
                continue;
            }
            let text = std::str::from_utf8(&content)
                .map_err(|why| broken(&why))?
                .replace("\r\n", "\n");
            if field == TOKEN {
                check_token(site, Some(&text))?;
                is_checked = true;
            } else {
                form.texts.push((field, text));
            }
        }
        if is_checked {
            Ok(form)
        } else {
            check_token(site, None).map(|()| form)
        }
    }
}

/// Refuses a form that none of this site's pages has made since the agent was started.
pub(crate) fn check_token(site: &Site, token: Option<&str>) -> Result<()> {
    if token.is_some_and(|token| crypto::sha256(token.as_bytes()) == crypto::sha256(site.form_token().as_bytes())) {
        return Ok(());
    }
    let why = "This form was loaded before your member agent restarted, or it came from another site. Reload the \
         page and try again.";
    Err(Refusal::new(StatusCode::FORBIDDEN, "Nothing was sent.", why))
}

/// Returns the digest of what a page shows, for a hidden field. A form that signs compares it with the present state, so that
/// nothing is signed that was not shown.
pub(crate) fn seen(shown: &impl Serialize) -> String {
    // Values with these types always serialize.
    hex::encode(crypto::sha256(&serde_json::to_vec(shown).unwrap_or_default()))
}

/// Compares what a page showed with the present state.
///
/// # Errors
/// 409 with the name of `what` that has changed.
pub(crate) fn check_seen(what: &str, given: &str, now: &impl Serialize) -> Result<()> {
    if given == seen(now) {
        return Ok(());
    }
    Err(Refusal::changed(format!(
        "{what} changed while you were reading, so nothing was sent. Go back and review the latest version."
    )))
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    #[test]
    fn nothing_is_signed_that_was_not_shown() {
        let shown = seen(&["remove", "birch"]);
        assert!(check_seen("The proposal", &shown, &["remove", "birch"]).is_ok());
        for given in [shown.as_str(), ""] {
            let refused = check_seen("The proposal", given, &["remove", "cedar"]).unwrap_err();
            assert_eq!(refused.into_response().status(), StatusCode::CONFLICT);
        }
    }
}
