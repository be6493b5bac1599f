//! The identity of the agent: a member's key, or the source of a user's tokens, such as the cached sign-in of a Microsoft
//! account.

mod microsoft_login;
mod msal_cache;

use std::{path::PathBuf, sync::Arc};

use base64::prelude::*;
use client::{Identity, KeyReference, Token};
use crypto::Zeroizing;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sidecar::LocalIdp;

use crate::reply::Failure;
pub(crate) use microsoft_login::{MsLogin, parse_identity};

/// Azure Resource Manager, the audience of the tokens that cgs-client sends.
const AZURE_SCOPE: &str = "https://management.azure.com/.default";

const OF_MICROSOFT_ACCOUNTS: [&str; 5] = ["oid", "preferred_username", "name", "sub", "tid"];

/// The identity of the agent.
#[derive(Debug)]
pub(crate) enum Caller {
    /// A member. The key stays where it is; each connection reads it.
    Member(Member),
    /// A user with tokens.
    User(TokenSource),
}

/// Certificate and key of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: String,
    /// Certificate, PEM.
    pub(crate) certificate: String,
    /// File or reference of the certificate.
    pub(crate) certificate_file: PathBuf,
    /// File or reference of the key.
    pub(crate) key_file: PathBuf,
}

impl Member {
    /// Reads certificate and key, which can take a while: the key can be in a token or in a vault. A vault makes new versions of a
    /// certificate by itself, and each is another member: so the references name the present one.
    pub(crate) async fn read(certificate_file: PathBuf, key_file: PathBuf) -> client::Result<Self> {
        let read = move || {
            let identity = Identity::read(&certificate_file, &key_file)?;
            let id = identity.id().to_owned();
            let certificate = identity.certificate().to_pem();
            let is_one = certificate_file == key_file;
            let key_file = identity
                .key_reference()
                .map_or(key_file, |reference| reference.to_string().into());
            let certificate_file = if is_one { key_file.clone() } else { certificate_file };
            Ok(Self {
                id,
                certificate,
                certificate_file,
                key_file,
            })
        };
        let stopped = |why: tokio::task::JoinError| client::ClientError::File {
            path: PathBuf::new(),
            source: std::io::Error::other(why),
        };
        tokio::task::spawn_blocking(read).await.map_err(stopped)?
    }

    /// Returns whether the key is in a token, which may wait for a touch when nobody is there.
    pub(crate) fn has_token(&self) -> bool {
        matches!(KeyReference::parse(&self.key_file), Some(Ok(KeyReference::Token(_))))
    }
}

/// Source of the user's tokens, by the names of cgs-client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AuthMode {
    /// The sign-in of Azure's command line, or of a managed identity.
    AzureLogin,
    /// The sign-in of a Microsoft account.
    MsLogin,
    /// An identity provider on this machine.
    LocalIdp,
}

impl AuthMode {
    /// Returns the mode with this name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        [Self::AzureLogin, Self::MsLogin, Self::LocalIdp]
            .into_iter()
            .find(|mode| mode.name() == name)
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::AzureLogin => "AzureLogin",
            Self::MsLogin => "MsLogin",
            Self::LocalIdp => "LocalIdp",
        }
    }
}

/// Provider of tokens. Each request asks for one, since only the provider knows how long it is valid.
#[derive(Debug, Clone)]
pub(crate) enum TokenSource {
    /// The token file of a profile.
    File(PathBuf),
    /// URL of a local identity provider.
    LocalIdp(String),
    /// The sign-in of a Microsoft account.
    MsLogin(Arc<MsLogin>),
    /// The sign-in of Azure.
    AzureLogin,
}

impl TokenSource {
    /// Returns the mode; `None` for a token file.
    pub(crate) fn mode(&self) -> Option<AuthMode> {
        match self {
            Self::File(_) => None,
            Self::LocalIdp(_) => Some(AuthMode::LocalIdp),
            Self::MsLogin(_) => Some(AuthMode::MsLogin),
            Self::AzureLogin => Some(AuthMode::AzureLogin),
        }
    }

    /// Returns a token.
    ///
    /// # Errors
    /// 502 `TokenMissing` if the provider gives none.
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
            Self::AzureLogin => signer::azure_token(AZURE_SCOPE)
                .await
                .map_err(|why| missing(why.to_string()))?,
        };
        let token = Zeroizing::new(token.trim().to_owned());
        Token::from_text(&token).map_err(|why| missing(why.to_string()))?;
        Ok(token)
    }
}

impl Caller {
    /// Returns the source of tokens; `None` for a member.
    pub(crate) fn tokens(&self) -> Option<&TokenSource> {
        match self {
            Self::Member(_) => None,
            Self::User(source) => Some(source),
        }
    }

    /// Returns the member; `None` for a user.
    pub(crate) fn member(&self) -> Option<&Member> {
        match self {
            Self::Member(member) => Some(member),
            Self::User(_) => None,
        }
    }

    /// Returns the id of the member; `None` for a user.
    pub(crate) fn member_id(&self) -> Option<&str> {
        self.member().map(|member| member.id.as_str())
    }
}

/// Claims that `GET /show` has, by the kind of account.
const OF_WORK_ACCOUNTS: [&str; 9] = [
    "oid",
    "unique_name",
    "name",
    "family_name",
    "given_name",
    "idtyp",
    "sub",
    "upn",
    "tid",
];

/// Returns the claims of a token that name its owner, with null for missing ones. The token is not verified: it is the
/// caller's own.
pub(crate) fn claims(token: &str, mode: Option<AuthMode>) -> Value {
    let payload = token
        .split('.')
        .nth(1)
        .and_then(|part| BASE64_URL_SAFE_NO_PAD.decode(part.trim_end_matches('=')).ok());
    let payload: Map<String, Value> = payload
        .and_then(|bytes| serde_json::from_slice(&bytes).ok())
        .unwrap_or_default();
    let names = if mode == Some(AuthMode::MsLogin) {
        &OF_MICROSOFT_ACCOUNTS[..]
    } else {
        &OF_WORK_ACCOUNTS[..]
    };
    names
        .iter()
        .map(|name| ((*name).to_owned(), payload.get(*name).cloned().unwrap_or_default()))
        .collect()
}

#[cfg(test)]
mod tests;
