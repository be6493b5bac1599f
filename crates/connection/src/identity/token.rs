//! Bearer tokens that authenticate users.

use std::path::Path;

use crypto::Zeroizing;

use crate::{ClientError, Result, files};

/// A user's JSON Web Token from an issuer that the service trusts. Because it is a bearer token, `Debug` does not print
/// it.
#[derive(Clone, derive_more::Debug)]
#[debug("Token")]
pub struct Token(Zeroizing<String>);

impl Token {
    /// Reads a token from a file that contains nothing else.
    ///
    /// # Errors
    /// [`ClientError::File`], or [`ClientError::Content`] if the file does not contain a token.
    pub fn read(path: &Path) -> Result<Self> {
        let text = Zeroizing::new(files::read_text(path)?);
        let malformed = |why| ClientError::Content { path: path.to_path_buf(), what: "a JSON Web Token", why };
        Self::parse(&text).map_err(malformed)
    }

    /// Parses a JSON Web Token from a string.
    ///
    /// # Errors
    /// [`ClientError::Malformed`]
    pub fn from_text(text: &str) -> Result<Self> {
        Self::parse(text).map_err(|why| ClientError::malformed("the token", why))
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let token = text.trim();
        let is_plain = |part: &str| part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if token.split('.').count() != 3 || !token.split('.').all(is_plain) {
            return Err("a token must consist of three base64 parts separated by dots".into());
        }
        Ok(Self(Zeroizing::new(token.to_owned())))
    }

    pub fn text(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_read_from_file_and_never_printed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "aGVhZA.Ym9keQ.c2ln\n").unwrap();
        let token = Token::read(file.path()).unwrap();
        assert_eq!((token.text(), format!("{token:?}").as_str()), ("aGVhZA.Ym9keQ.c2ln", "Token"));
        for bad in ["", "a.b", "a.b.c d", "-----BEGIN", "a.b.c\nd.e.f"] {
            std::fs::write(file.path(), bad).unwrap();
            let error = Token::read(file.path()).unwrap_err().to_string();
            assert!(error.contains("JSON Web Token") && (bad.is_empty() || !error.contains(bad)), "{error}");
        }
    }
}
