//! The agent's identity: either a member's key, or a source of user tokens such as a cached Microsoft account sign-in.

mod microsoft_login;
mod msal_cache;

use std::{path::PathBuf, sync::Arc};

use base64::prelude::*;
use client::{KeyReference, Token};
use crypto::Zeroizing;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sidecar::LocalIdp;

use crate::reply::Failure;
pub(crate) use microsoft_login::{MsLogin, parse_identity};

/// OAuth scope of Azure Resource Manager, which is the audience of the tokens that cgs-client sends.
const AZURE_SCOPE: &str = "https://management.azure.com/.default";

const MICROSOFT_ACCOUNT_CLAIMS: [&str; 5] = ["oid", "preferred_username", "name", "sub", "tid"];

#[derive(Debug)]
pub(crate) enum Caller {
    /// A member. The key is not copied: each connection reads it from its original location.
    Member(Member),
    User(TokenSource),
}

/// A member's certificate and the location of its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: String,
    /// PEM-encoded certificate.
    pub(crate) certificate: String,
    /// File path or key reference from which the certificate is read.
    pub(crate) certificate_file: PathBuf,
    /// File path or key reference of the signing key.
    pub(crate) key_file: PathBuf,
}

impl Member {
    /// Reads the member's certificate and key. This can be slow if the key is in a hardware token or a vault.
    ///
    /// A vault creates new certificate versions automatically, and each version would be a different member, so the
    /// references are pinned to the current version.
    pub(crate) async fn read(certificate_file: PathBuf, key_file: PathBuf) -> client::Result<Self> {
        let read = move || {
            let identity = client::read_identity(&certificate_file, &key_file)?;
            let id = identity.id().to_owned();
            let certificate = identity.certificate().to_pem();
            let is_one = certificate_file == key_file;
            let key_file = identity.key_reference().map_or(key_file, |reference| reference.to_string().into());
            let certificate_file = if is_one { key_file.clone() } else { certificate_file };
            Ok(Self { id, certificate, certificate_file, key_file })
        };
        let stopped = |why: tokio::task::JoinError| client::ClientError::File {
            path: PathBuf::new(),
            source: std::io::Error::other(why),
        };
        tokio::task::spawn_blocking(read).await.map_err(stopped)?
    }

    /// Returns `true` if the key is in a hardware token, which may block waiting for a touch while unattended.
    pub(crate) fn uses_hardware_token(&self) -> bool {
        matches!(KeyReference::parse(&self.key_file), Some(Ok(KeyReference::Token(_))))
    }
}

/// Source of a user's tokens. The variant names match cgs-client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AuthMode {
    AzureLogin,
    MsLogin,
    /// An identity provider on this machine.
    LocalIdp,
}

/// Provider of user tokens. It is queried on every request, because only the provider knows how long a token is valid.
#[derive(Debug, Clone)]
pub(crate) enum TokenSource {
    /// The token file of a profile.
    File(PathBuf),
    /// URL of a local identity provider.
    LocalIdp(String),
    MsLogin(Arc<MsLogin>),
    AzureLogin,
}

impl TokenSource {
    /// Returns the corresponding authentication mode, or `None` for a token file.
    pub(crate) fn mode(&self) -> Option<AuthMode> {
        match self {
            Self::File(_) => None,
            Self::LocalIdp(_) => Some(AuthMode::LocalIdp),
            Self::MsLogin(_) => Some(AuthMode::MsLogin),
            Self::AzureLogin => Some(AuthMode::AzureLogin),
        }
    }

    /// Obtains a token from the provider.
    ///
    /// # Errors
    /// Returns 502 `TokenMissing` if the provider does not supply a token.
    pub(crate) async fn token(&self) -> Result<Zeroizing<String>, Failure> {
        let missing = |why: String| Failure::new(502, "TokenMissing", why);
        let token = match self {
            Self::File(path) => Zeroizing::new(
                std::fs::read_to_string(path)
                    .map_err(|why| missing(format!("The token file {} cannot be read: {why}.", path.display())))?,
            ),
            Self::LocalIdp(url) => {
                let secret = async { LocalIdp::at(url)?.token().await };
                let secret = secret.await.map_err(|why| missing(why.to_string()))?;
                Zeroizing::new(secret.as_text().map_err(|why| missing(why.to_string()))?.to_owned())
            }
            Self::MsLogin(login) => login.id_token(client::now()).await.map_err(missing)?,
            Self::AzureLogin => signer::azure_token(AZURE_SCOPE).await.map_err(|why| missing(why.to_string()))?,
        };
        let token = Zeroizing::new(token.trim().to_owned());
        Token::from_text(&token).map_err(|why| missing(why.to_string()))?;
        Ok(token)
    }
}

impl Caller {
    /// Returns the user's token source, or `None` if the caller is a member.
    pub(crate) fn tokens(&self) -> Option<&TokenSource> {
        match self {
            Self::Member(_) => None,
            Self::User(source) => Some(source),
        }
    }

    pub(crate) fn member(&self) -> Option<&Member> {
        match self {
            Self::Member(member) => Some(member),
            Self::User(_) => None,
        }
    }

    pub(crate) fn member_id(&self) -> Option<&str> {
        self.member().map(|member| member.id.as_str())
    }
}

/// Token claims that `GET /show` reports for work accounts. Microsoft accounts have a separate list.
const WORK_ACCOUNT_CLAIMS: [&str; 9] =
    ["oid", "unique_name", "name", "family_name", "given_name", "idtyp", "sub", "upn", "tid"];

/// Returns the claims that identify a token's owner, with null for missing claims. The token is not verified, because
/// it is the caller's own.
pub(crate) fn claims(token: &str, mode: Option<AuthMode>) -> Value {
    let payload =
        token.split('.').nth(1).and_then(|part| BASE64_URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok());
    let payload: Map<String, Value> = payload.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    let names = if mode == Some(AuthMode::MsLogin) { &MICROSOFT_ACCOUNT_CLAIMS[..] } else { &WORK_ACCOUNT_CLAIMS[..] };
    names.iter().map(|name| ((*name).to_owned(), payload.get(*name).cloned().unwrap_or_default())).collect()
}

#[cfg(test)]
mod tests;
