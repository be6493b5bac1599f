//! The identity of the agent: a member's key, or the source of a user's tokens, such as the cached sign-in of a Microsoft
//! account.

mod msal_cache;

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base64::prelude::*;
use client::{Identity, KeyReference, Token};
use crypto::{Certificate, Digest, KeyFile, SigningKey, Zeroizing, sha256};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sidecar::LocalIdp;
use signer::{RefreshToken, SignerError, sign_in_server};
use tokio::{sync::Mutex, task::spawn_blocking, time::Instant};

use crate::reply::Failure;
use msal_cache::{MsalCache, Refresh, SignIn, expiry};

/// Azure Resource Manager, the audience of the tokens that cgs-client sends.
const AZURE_SCOPE: &str = "https://management.azure.com/.default";

const OF_MICROSOFT_ACCOUNTS: [&str; 5] = ["oid", "preferred_username", "name", "sub", "tid"];

/// Tenant and scope of the requests of cgs-client and of `az cleanroom`, which signs the user in.
const MS_TENANT: &str = "common";

const MS_SCOPE: &str = "User.Read";

/// Seconds before its expiration at which a token is renewed, as by MSAL.
const RENEWAL_MARGIN: i64 = 300;

/// Pause after a failed renewal, as in MSAL: each request to the agent asks for a token.
const RENEWAL_PAUSE: Duration = Duration::from_secs(60);

const SIGN_IN: &str = "`az cleanroom governance client deploy --use-microsoft-identity`";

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

// Tokens of a Microsoft account: the ID token in MSAL's cache, which is renewed as long as the sign-in lasts.

/// The sign-in of a Microsoft account, in a directory with a token cache.
#[derive(Debug)]
pub(crate) struct MsLogin {
    cache: MsalCache,
    /// URL of the server that renews it; `None` for the one of the environment.
    server: Option<String>,
    /// The last renewal. Requests that need one wait for each other here.
    last: Mutex<Option<Renewal>>,
}

struct Renewal {
    /// Digest of the refresh token that was used.
    of: Digest,
    at: Instant,
    /// The new ID token, in case that the cache could not be written, or the reason why there is none.
    outcome: Result<Zeroizing<String>, String>,
}

impl fmt::Debug for Renewal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewal").field("at", &self.at).finish_non_exhaustive()
    }
}

impl MsLogin {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self {
            cache: MsalCache::in_directory(directory),
            server: None,
            last: Mutex::default(),
        }
    }

    /// Returns an ID token, after renewing the sign-in if it expires soon. `now` is in seconds since 1970.
    ///
    /// # Errors
    /// A text for a missing or invalid cache, and for a sign-in that has ended or cannot be renewed now. It has no token.
    async fn id_token(&self, now: i64) -> Result<Zeroizing<String>, String> {
        let found = self.read().await?;
        if found.expires > now + RENEWAL_MARGIN {
            return Ok(found.id_token);
        }
        let mut last = self.last.lock().await;
        // Another request or program can have renewed it meanwhile.
        let found = self.read().await?;
        if found.expires > now + RENEWAL_MARGIN {
            return Ok(found.id_token);
        }
        let still_valid = (found.expires > now).then(|| found.id_token.clone());
        let renewed = self.renewed(found, &mut last, now).await;
        renewed.or_else(|why| still_valid.ok_or(why))
    }

    async fn read(&self) -> Result<SignIn, String> {
        let cache = self.cache.clone();
        let found = spawn_blocking(move || cache.sign_in())
            .await
            .map_err(|why| why.to_string())?;
        let file = self.cache.path().display();
        let found = found.map_err(|why| {
            format!(
                "The token cache {file} cannot be read: {why}. Sign in with {SIGN_IN}, then start the agent with \
                 MSAL_TOKEN_CACHE_DIR set to the cache directory."
            )
        })?;
        found.ok_or_else(|| format!("The token cache {file} does not contain an ID token. {}", again()))
    }

    /// Returns the token of the last renewal while it is valid, and its error while a repetition would be too early. Else
    /// renews the sign-in.
    async fn renewed(&self, found: SignIn, last: &mut Option<Renewal>, now: i64) -> Result<Zeroizing<String>, String> {
        let file = self.cache.path().display();
        let Some(refresh) = &found.refresh else {
            return Err(format!(
                "The session in {file} has expired, and there is no refresh token. {}",
                again()
            ));
        };
        let of = sha256(refresh.secret.as_bytes());
        let is_current = |last: &&Renewal| {
            last.of == of
                && match &last.outcome {
                    Ok(token) => expiry(token).is_some_and(|expires| expires > now + RENEWAL_MARGIN),
                    Err(_) => last.at.elapsed() < RENEWAL_PAUSE,
                }
        };
        if let Some(last) = last.as_ref().filter(is_current) {
            return last.outcome.clone();
        }
        let request = self.request(refresh)?;
        let outcome = self.renew(request, found).await;
        *last = Some(Renewal {
            of,
            at: Instant::now(),
            outcome: outcome.clone(),
        });
        outcome
    }

    /// Returns the request for new tokens. It goes only to the server that issued the refresh token.
    fn request(&self, refresh: &Refresh) -> Result<RefreshToken, String> {
        let server = self
            .server
            .clone()
            .map_or_else(sign_in_server, Ok)
            .map_err(|why| why.to_string())?;
        let host = server
            .parse::<http::Uri>()
            .ok()
            .and_then(|url| url.host().map(str::to_owned));
        if host.as_ref() != Some(&refresh.environment) {
            return Err(format!(
                "The session in {} was issued by {}, but AZURE_AUTHORITY_HOST is set to {server}.",
                self.cache.path().display(),
                refresh.environment
            ));
        }
        Ok(RefreshToken {
            server,
            tenant: MS_TENANT.into(),
            client: refresh.client.clone(),
            scope: MS_SCOPE.into(),
            secret: refresh.secret.clone(),
        })
    }

    async fn renew(&self, request: RefreshToken, found: SignIn) -> Result<Zeroizing<String>, String> {
        let file = self.cache.path().display();
        let renewed = request.redeem().await.map_err(|why| match why {
            SignerError::Refused { why, .. } => format!("The session in {file} is no longer valid: {why}. {}", again()),
            why => format!("The session in {file} could not be refreshed: {why}. Try again in a minute."),
        })?;
        let id_token = renewed.id_token.clone();
        let cache = self.cache.clone();
        let store = move || {
            let next = renewed.refresh_token.as_ref().map(|token| token.as_str());
            cache.store(&found, &renewed.id_token, next)
        };
        match spawn_blocking(store).await {
            Ok(Ok(())) => tracing::debug!(%file, "refreshed the session"),
            Ok(Err(why)) => tracing::warn!(%file, %why, "using the refreshed session, but failed to save it"),
            Err(why) => tracing::warn!(%file, %why, "using the refreshed session, but did not save it"),
        }
        Ok(id_token)
    }
}

/// Says how to sign in. With the file, the command would keep a sign-in that still has an access token.
fn again() -> String {
    format!("Delete this file and sign in again with {SIGN_IN}.")
}

/// Parses certificate and key in any format that the command line takes too.
pub(crate) fn parse_identity(
    certificate: &[u8],
    key: &[u8],
    passphrase: &dyn Fn() -> Result<Zeroizing<String>, String>,
) -> Result<(Certificate, SigningKey), Failure> {
    let invalid =
        |name: &'static str| move |why: &dyn std::fmt::Display| Failure::text(format!("{name} cannot be used: {why}"));
    let of_certificate = invalid("SigningCertPemFile");
    let of_key = invalid("SigningKeyPemFile");
    let certificates =
        KeyFile::read(Path::new("SigningCertPemFile"), certificate, passphrase).map_err(|why| of_certificate(&why))?;
    let keys = KeyFile::read(Path::new("SigningKeyPemFile"), key, passphrase).map_err(|why| of_key(&why))?;
    let key = keys.signing_key(passphrase).map_err(|why| of_key(&why))?;
    let certificate = match certificates.certificate_for(key.public()) {
        Some(certificate) => certificate.clone(),
        None => certificates
            .member_certificate()
            .map_err(|why| of_certificate(&why))?
            .clone(),
    };
    let copy =
        SigningKey::from_pkcs8_der(&key.to_pkcs8_der().map_err(|why| of_key(&why))?).map_err(|why| of_key(&why))?;
    Identity::new(certificate.clone(), copy).map_err(|why| of_key(&why))?;
    Ok((certificate, key))
}

#[cfg(test)]
mod tests;
