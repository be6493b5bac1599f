//! References to keys and certificates. They stand where the path of a file may stand, for example in a profile.

mod pkcs11_uri;
mod vault_id;

use std::{fmt, path::Path};

use crate::{Result, SignerError};
pub use pkcs11_uri::TokenReference;
pub use vault_id::VaultReference;

/// The place of a key, and often of its certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyReference {
    /// A PKCS#11 token: `pkcs11:token=…;object=…?module-path=…` (RFC 7512).
    Token(TokenReference),
    /// Azure Key Vault: `https://NAME.vault.azure.net/keys/KEY` or `…/certificates/CERTIFICATE`.
    Vault(VaultReference),
}

impl KeyReference {
    /// Parses a reference. Returns `None` for the path of a file.
    ///
    /// # Errors
    /// [`SignerError::Reference`] in the inner result. The error never contains a PIN.
    #[must_use]
    pub fn parse(path: &Path) -> Option<Result<Self>> {
        let text = path.to_str()?;
        let (scheme, _) = text.split_once(':')?;
        match scheme.to_ascii_lowercase().as_str() {
            "pkcs11" => Some(TokenReference::parse(text).map(Self::Token)),
            "https" | "http" => Some(VaultReference::parse(text).map(Self::Vault)),
            _ => None,
        }
    }

    /// Returns whether the reference means the newest version of a key or certificate in a vault, which can be another one tomorrow.
    #[must_use]
    pub fn follows_versions(&self) -> bool {
        matches!(self, Self::Vault(vault) if vault.version.is_none())
    }
}

impl fmt::Display for KeyReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token(token) => token.fmt(f),
            Self::Vault(vault) => vault.fmt(f),
        }
    }
}

/// Returns the error of a malformed reference.
fn malformed(text: &str, why: impl Into<String>) -> SignerError {
    SignerError::Reference {
        reference: without_secrets(text),
        why: why.into(),
    }
}

/// Attributes that contain no secret. Others are shown without their value.
const SHOWN: [&str; 8] = [
    "token",
    "manufacturer",
    "model",
    "serial",
    "slot-id",
    "object",
    "id",
    "type",
];

/// Shortens a reference for an error: without its query, without the credentials of a URL, and with the values of known
/// attributes only, since any other one may be a PIN.
fn without_secrets(text: &str) -> String {
    let text = text.split(['?', '#']).next().unwrap_or_default();
    let shown = match text.split_once("://") {
        Some((scheme, rest)) => format!("{scheme}://{}", rest.rsplit_once('@').map_or(rest, |(_, rest)| rest)),
        None => {
            let (scheme, attributes) = text.split_once(':').unwrap_or(("", text));
            let shown = attributes.split(';').map(|part| match part.split_once('=') {
                Some((name, _)) if SHOWN.contains(&name) => part.to_owned(),
                Some((name, _)) => format!("{name}=…"),
                None if part.is_empty() => String::new(),
                None => "…".to_owned(),
            });
            format!("{scheme}:{}", shown.collect::<Vec<_>>().join(";"))
        }
    };
    shown.chars().take(200).collect()
}

#[cfg(test)]
mod tests;
