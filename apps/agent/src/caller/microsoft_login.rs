//! Tokens for a Microsoft account: reads the ID token from the MSAL cache, and renews it while the sign-in remains
//! valid.

use std::{path::Path, time::Duration};

use client::Identity;
use crypto::{Certificate, Digest, KeyFile, SigningKey, Zeroizing, sha256};
use signer::{RefreshToken, SignerError, sign_in_server};
use tokio::{sync::Mutex, task::spawn_blocking, time::Instant};

use super::msal_cache::{CachedRefreshToken, MsalCache, SignIn, expiry};
use crate::reply::Failure;

/// Tenant and scope that cgs-client requests. `az cleanroom` uses the same values when it signs the user in.
const MS_TENANT: &str = "common";

const MS_SCOPE: &str = "User.Read";

/// Number of seconds before expiry at which a token is renewed. The value matches MSAL.
const RENEWAL_MARGIN: i64 = 300;

/// Back-off after a failed renewal, matching MSAL. Without it, every request to the agent would retry the renewal.
const RENEWAL_PAUSE: Duration = Duration::from_secs(60);

const SIGN_IN: &str = "`az cleanroom governance client deploy --use-microsoft-identity`";

/// A Microsoft account sign-in, backed by a token cache directory.
#[derive(Debug)]
pub(crate) struct MsLogin {
    cache: MsalCache,
    /// URL of the server that renews the sign-in, or `None` to take it from the environment.
    server: Option<String>,
    /// The last renewal attempt. This lock also serialises concurrent renewals.
    last: Mutex<Option<Renewal>>,
}

#[derive(derive_more::Debug)]
#[debug("Renewal {{ at: {at:?}, .. }}")]
struct Renewal {
    /// Digest of the refresh token with which this renewal was attempted. The outcome is reused only for the same
    /// refresh token.
    of: Digest,
    at: Instant,
    /// The new ID token, retained in case the cache could not be written, or the reason why the renewal failed.
    outcome: Result<Zeroizing<String>, String>,
}

impl MsLogin {
    pub(crate) fn in_directory(directory: &Path) -> Self {
        Self { cache: MsalCache::in_directory(directory), server: None, last: Mutex::default() }
    }

    /// Returns an ID token, first renewing the sign-in if the token expires soon. `now` is in seconds since the Unix
    /// epoch.
    ///
    /// # Errors
    /// Fails if the cache is missing or invalid, or if the sign-in has expired or cannot currently be renewed. The
    /// message never contains a token.
    pub(super) async fn id_token(&self, now: i64) -> Result<Zeroizing<String>, String> {
        let found = self.read().await?;
        if found.expires > now + RENEWAL_MARGIN {
            return Ok(found.id_token);
        }
        let mut last = self.last.lock().await;
        // Another request or program may have renewed the token while this request waited for the lock.
        let found = self.read().await?;
        if found.expires > now + RENEWAL_MARGIN {
            return Ok(found.id_token);
        }
        let still_valid = (found.expires > now).then(|| found.id_token.clone());
        let renewed = self.renew_or_reuse(found, &mut last, now).await;
        renewed.or_else(|why| still_valid.ok_or(why))
    }

    pub(super) async fn read(&self) -> Result<SignIn, String> {
        let cache = self.cache.clone();
        let found = spawn_blocking(move || cache.sign_in()).await.map_err(|why| why.to_string())?;
        let file = self.cache.path().display();
        let found = found.map_err(|why| {
            format!(
                "The token cache {file} cannot be read: {why}. Sign in with {SIGN_IN}, then start the agent with \
                 MSAL_TOKEN_CACHE_DIR set to the cache directory."
            )
        })?;
        found.ok_or_else(|| format!("The token cache {file} does not contain an ID token. {}", sign_in_instructions()))
    }

    /// Renews the sign-in, unless the last renewal can be reused. A successful renewal is reused while its token is
    /// valid, and a failure is reused until the back-off has elapsed.
    async fn renew_or_reuse(
        &self,
        found: SignIn,
        last: &mut Option<Renewal>,
        now: i64,
    ) -> Result<Zeroizing<String>, String> {
        let file = self.cache.path().display();
        let Some(refresh) = &found.refresh else {
            return Err(format!(
                "The session in {file} has expired, and there is no refresh token. {}",
                sign_in_instructions()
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
        *last = Some(Renewal { of, at: Instant::now(), outcome: outcome.clone() });
        outcome
    }

    /// Builds the token refresh request. The refresh token is sent only to the server that issued it.
    fn request(&self, refresh: &CachedRefreshToken) -> Result<RefreshToken, String> {
        let server = self.server.clone().map_or_else(sign_in_server, Ok).map_err(|why| why.to_string())?;
        let host = server.parse::<http::Uri>().ok().and_then(|url| url.host().map(str::to_owned));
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
            SignerError::Refused { why, .. } => {
                format!("The session in {file} is no longer valid: {why}. {}", sign_in_instructions())
            }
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

/// Returns instructions for signing in again. The cache file must be deleted first, because the command would otherwise
/// reuse a sign-in that still has an access token.
fn sign_in_instructions() -> String {
    format!("Delete this file and sign in again with {SIGN_IN}.")
}

/// Parses a certificate and key in any format that the CLI accepts.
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
        None => certificates.member_certificate().map_err(|why| of_certificate(&why))?.clone(),
    };
    let copy =
        SigningKey::from_pkcs8_der(&key.to_pkcs8_der().map_err(|why| of_key(&why))?).map_err(|why| of_key(&why))?;
    Identity::new(certificate.clone(), copy).map_err(|why| of_key(&why))?;
    Ok((certificate, key))
}

#[cfg(test)]
mod tests {
    use base64::prelude::*;
    use std::{
        collections::BTreeMap,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::SeqCst},
        },
    };

    use axum::{Router, http::StatusCode, routing::post};
    use percent_encoding::percent_decode_str;
    use serde_json::{Value, json};

    use super::*;

    const NOW: i64 = 1_700_000_000;

    fn token(expires: i64) -> String {
        format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(json!({ "exp": expires }).to_string()))
    }

    /// Mocks the Microsoft Entra token endpoint, as documented in MicrosoftDocs/entra-docs under
    /// `docs/identity-platform`. Each refresh returns a new refresh token (`v2-oauth2-auth-code-flow.md`). Errors carry
    /// an Entra error code followed by lines of IDs, and a busy server returns `temporarily_unavailable`
    /// (`reference-error-codes.md`).
    fn mock_token_endpoint(form: &str) -> (StatusCode, [(&'static str, &'static str); 1], String) {
        let decoded = |value: &str| percent_decode_str(value).decode_utf8_lossy().into_owned();
        let fields: BTreeMap<_, _> = form.split('&').filter_map(|field| field.split_once('=')).collect();
        let value = |name: &str| fields.get(name).map(|value| decoded(value)).unwrap_or_default();
        let is_complete = value("grant_type") == "refresh_token"
            && value("client_id") == "client"
            && value("scope") == "User.Read openid profile offline_access";
        let (status, body) = match value("refresh_token").as_str() {
            "first" | "second" if is_complete => {
                let tokens =
                    json!({"access_token": "access", "refresh_token": "second", "id_token": token(NOW + 3900)});
                (StatusCode::OK, tokens)
            }
            "busy" => (StatusCode::SERVICE_UNAVAILABLE, json!({"error": "temporarily_unavailable"})),
            _ => {
                let text = "AADSTS700082: The refresh token has expired due to inactivity.\r\nTrace ID: 0000aaaa-11bb";
                let error = json!({"error": "invalid_grant", "error_description": text, "error_codes": [700_082]});
                (StatusCode::BAD_REQUEST, error)
            }
        };
        (status, [("retry-after", "0")], body.to_string())
    }

    /// Creates a sign-in whose ID token expires at `expires`, and a counter of the refresh requests that the mock
    /// server receives.
    async fn signed_in(expires: i64, refresh_token: &str) -> (tempfile::TempDir, MsLogin, Arc<AtomicUsize>) {
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = requests.clone();
        let endpoint = move |form: String| {
            counted.fetch_add(1, SeqCst);
            async move { mock_token_endpoint(&form) }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Some(format!("http://{}", listener.local_addr().unwrap()));
        let routes = Router::new().route("/common/oauth2/v2.0/token", post(endpoint));
        tokio::spawn(async move { axum::serve(listener, routes).await });

        let entry = |secret: &str| json!({"secret": secret, "home_account_id": "ana", "environment": "127.0.0.1", "client_id": "client"});
        let directory = tempfile::tempdir().unwrap();
        let login = MsLogin { server, ..MsLogin::in_directory(directory.path()) };
        let cache = json!({"IdToken": {"i": entry(&token(expires))}, "RefreshToken": {"r": entry(refresh_token)}});
        std::fs::write(login.cache.path(), cache.to_string()).unwrap();
        (directory, login, requests)
    }

    #[tokio::test]
    async fn sign_in_is_renewed_once_before_expiry() {
        let (_directory, login, requests) = signed_in(NOW + RENEWAL_MARGIN + 1, "first").await;
        assert_eq!(*login.id_token(NOW).await.unwrap(), token(NOW + RENEWAL_MARGIN + 1));
        assert_eq!(requests.load(SeqCst), 0);
        let [one, other] = [login.id_token(NOW + 1), login.id_token(NOW + 1)];
        let (one, other) = tokio::join!(one, other);
        assert_eq!((one.unwrap().as_str(), other.unwrap().as_str()), (&*token(NOW + 3900), &*token(NOW + 3900)));
        assert_eq!(requests.load(SeqCst), 1, "both share a renewal");
        let stored: Value = serde_json::from_slice(&std::fs::read(login.cache.path()).unwrap()).unwrap();
        assert_eq!(
            (&stored["IdToken"]["i"]["secret"], &stored["RefreshToken"]["r"]["secret"]),
            (&json!(token(NOW + 3900)), &json!("second"))
        );
    }

    #[tokio::test]
    async fn expired_sign_in_explains_how_to_sign_in_again() {
        let (_directory, login, requests) = signed_in(NOW, "old").await;
        for _ in 0..2 {
            let why = login.id_token(NOW).await.unwrap_err();
            assert!(why.contains("is no longer valid: 400 invalid_grant: AADSTS700082"), "{why}");
            assert!(why.contains("Delete this file") && !why.contains("Trace") && !why.contains("c2ln"), "{why}");
        }
        assert_eq!(requests.load(SeqCst), 1, "each request to the agent asks for a token");
    }

    #[tokio::test]
    async fn valid_token_is_used_while_renewal_fails() {
        let (_directory, login, _) = signed_in(NOW + 1, "busy").await;
        assert_eq!(*login.id_token(NOW).await.unwrap(), token(NOW + 1));
        let why = login.id_token(NOW + 1).await.unwrap_err();
        assert!(why.contains("could not be refreshed") && why.contains("503 temporarily_unavailable"), "{why}");
    }

    #[tokio::test]
    async fn refresh_token_is_sent_only_to_its_issuer() {
        let (_directory, login, requests) = signed_in(NOW, "first").await;
        let cache = std::fs::read_to_string(login.cache.path()).unwrap();
        std::fs::write(login.cache.path(), cache.replace("127.0.0.1", "login.example")).unwrap();
        let why = login.id_token(NOW).await.unwrap_err();
        assert!(why.contains("login.example") && why.contains("AZURE_AUTHORITY_HOST"), "{why}");
        assert_eq!(requests.load(SeqCst), 0);
    }

    #[tokio::test]
    async fn renewed_token_is_used_when_cache_is_unwritable() {
        let (directory, login, requests) = signed_in(NOW, "first").await;
        // Make writes to the cache fail by creating a directory at the path of its lock file.
        std::fs::create_dir_all(directory.path().join("token_cache.json.lockfile")).unwrap();
        for _ in 0..2 {
            assert_eq!(*login.id_token(NOW).await.unwrap(), token(NOW + 3900));
        }
        assert_eq!(requests.load(SeqCst), 1);
    }
}
