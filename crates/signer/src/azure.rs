//! Obtains Azure access tokens from the credentials available on this machine.
//!
//! The first configured source is used, with no fallback: a Kubernetes workload identity, a managed identity from App
//! Service or a compatible platform, or the Azure CLI's login. The instance metadata service of Azure virtual machines
//! is never contacted.

mod application;

use std::{
    collections::BTreeMap,
    env,
    io::ErrorKind,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use crypto::Zeroizing;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::{
    Result, SignerError,
    http::{self, one_line},
};

pub use application::{Application, ApplicationCredential};

const SIGN_IN: &str = "Azure sign-in";

/// The Microsoft Entra sign-in server of Azure's public cloud.
pub const DEFAULT_AUTHORITY: &str = "https://login.microsoftonline.com";

/// Characters that are percent-encoded in a tenant name.
const TENANT_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');

/// A cached token is refreshed this long before it expires.
const REFRESH_MARGIN: Duration = Duration::from_secs(300);

/// Assumed lifetime of a token whose expiry is unknown.
const UNKNOWN_VALIDITY: Duration = Duration::from_secs(600);

/// Maximum size of a federated token, in bytes.
const MAX_ASSERTION_BYTES: u64 = 1 << 16;

/// Cache of access tokens, keyed by scope and requested tenant.
static TOKEN_CACHE: Mutex<BTreeMap<(String, Option<String>), AccessToken>> = Mutex::new(BTreeMap::new());

/// Timeout for the Azure CLI, which takes several seconds just to start.
const CLI_TIMEOUT: Duration = Duration::from_secs(60);

/// Scopes that Microsoft's libraries add to every request. `openid` is needed for the response to include an ID token,
/// and `offline_access` for a refresh token.
const STANDARD_SCOPES: &str = "openid profile offline_access";

/// Maximum total backoff when redeeming a refresh token while the identity provider is overloaded. It is short because
/// a client is waiting for the member agent to respond in the meantime.
const MAX_REFRESH_BACKOFF: Duration = Duration::from_secs(3);

/// Returns an access token for a scope such as `https://vault.azure.net/.default`.
///
/// # Errors
/// Returns [`SignerError::NotFound`] if no Azure credentials are available, or [`SignerError::Refused`] or
/// [`SignerError::Unreachable`] with the token source's response. Errors never contain a token.
pub async fn azure_token(scope: &str) -> Result<Zeroizing<String>> {
    let scope = scope.to_owned();
    http::run(async move { token(&scope, None).await }).await
}

/// Like [`azure_token`], but for a resource in `tenant`, which can differ from the tenant of the current sign-in.
///
/// # Errors
/// See [`azure_token`].
pub async fn azure_token_in_tenant(scope: &str, tenant: &str) -> Result<Zeroizing<String>> {
    let (scope, tenant) = (scope.to_owned(), tenant.to_owned());
    http::run(async move { token(&scope, Some(&tenant)).await }).await
}

/// Like [`azure_token`], but must run on the `http` module's runtime. If `tenant` is `None`, the token is for the
/// tenant that the machine is signed in to.
pub(crate) async fn token(scope: &str, tenant: Option<&str>) -> Result<Zeroizing<String>> {
    let name = (scope.to_owned(), tenant.map(str::to_owned));
    let known = TOKEN_CACHE.lock().get(&name).cloned();
    if let Some(known) = known.filter(|known| known.expires > now() + REFRESH_MARGIN.as_secs()) {
        return Ok(known.text);
    }
    let source = TokenSource::from(env_variable)?;
    let token = source.token(scope, tenant).await?;
    let text = token.text.clone();
    TOKEN_CACHE.lock().insert(name, token);
    Ok(text)
}

/// Evicts a rejected token from the cache. Returns the tenant that issued it, if known.
pub(crate) fn forget(scope: &str, tenant: Option<&str>) -> Option<String> {
    let name = (scope.to_owned(), tenant.map(str::to_owned));
    TOKEN_CACHE.lock().remove(&name)?.tenant
}

/// Extracts the tenant from the challenge that a vault sends when it rejects a token: `Bearer
/// authorization="https://login.microsoftonline.com/TENANT", resource="…"`. The rest of the challenge is ignored,
/// because the vault must not control where credentials are sent.
pub(crate) fn tenant_from_challenge(challenge: &str) -> Option<&str> {
    let (_, authority) = challenge.split_once("authorization")?;
    let (_, address) = authority.split_once("://")?;
    let tenant = address.split(['/', '"', ',', ' ']).nth(1)?;
    let is_name = tenant.starts_with(|c: char| c.is_ascii_alphanumeric())
        && tenant.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    is_name.then_some(tenant)
}

/// A source of Azure access tokens.
#[derive(Debug, PartialEq, Eq)]
enum TokenSource {
    /// Exchanges a token issued by the platform for an Azure token.
    WorkloadIdentity { application: FederatedApplication, assertion: PathBuf },
    /// The token endpoint that App Service, Azure Functions and Container Apps provide to a process.
    ManagedIdentity { endpoint: String, secret: String, client: Option<String> },
    /// Obtains tokens by running the Azure CLI (`az account get-access-token`). If the hosting platform offers a
    /// managed identity through an interface that this crate does not support, `unused` holds the platform's name.
    CommandLine { program: PathBuf, unused: Option<&'static str> },
}

impl TokenSource {
    /// Selects a token source from the environment variables that the Azure SDKs use.
    fn from(variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        if let Some(assertion) = variable("AZURE_FEDERATED_TOKEN_FILE") {
            let application = FederatedApplication::from_variables(&variable, None)?;
            return Ok(Self::WorkloadIdentity { application, assertion: assertion.into() });
        }
        let endpoint = variable("IDENTITY_ENDPOINT");
        // Detect the platform from its environment variables, like `get_managed_identity_source` in Microsoft's MSAL.
        let unused = if endpoint.is_some() && variable("IDENTITY_SERVER_THUMBPRINT").is_some() {
            Some("Service Fabric")
        } else if let Some((endpoint, secret)) = endpoint.clone().zip(variable("IDENTITY_HEADER")) {
            return Ok(Self::ManagedIdentity { endpoint, secret, client: variable("AZURE_CLIENT_ID") });
        } else if endpoint.is_some() && variable("IMDS_ENDPOINT").is_some() {
            Some("Azure Arc")
        } else {
            None
        };
        Ok(Self::CommandLine { program: "az".into(), unused })
    }

    /// Requests a token. `tenant` is ignored for a managed identity, which belongs to a single tenant.
    async fn token(&self, scope: &str, tenant: Option<&str>) -> Result<AccessToken> {
        match self {
            Self::WorkloadIdentity { application, assertion } => {
                let file =
                    std::fs::File::open(assertion).and_then(|file| strict_input::text::read(file, MAX_ASSERTION_BYTES));
                let unreadable = |why| {
                    refused(format!(
                        "cannot read {}, the file specified by AZURE_FEDERATED_TOKEN_FILE: {why}",
                        assertion.display()
                    ))
                };
                let assertion = Zeroizing::new(file.map_err(unreadable)?);
                let tenant = tenant.unwrap_or(&application.tenant).to_owned();
                FederatedApplication { tenant, ..application.clone() }.exchange(&assertion, scope).await
            }
            Self::ManagedIdentity { endpoint, secret, client } => {
                let resource = scope.strip_suffix("/.default").unwrap_or(scope);
                let client = client.as_ref().map(|id| format!("&client_id={}", encode(id))).unwrap_or_default();
                let separator = if endpoint.contains('?') { '&' } else { '?' };
                let query = format!("api-version=2019-08-01&resource={}{client}", encode(resource));
                let url = format!("{endpoint}{separator}{query}");
                let request = |client: &reqwest::Client| {
                    client.get(&url).header("metadata", "true").header("x-identity-header", secret)
                };
                token_from_response(SIGN_IN, &http::send(SIGN_IN, true, http::MAX_TOTAL_BACKOFF, request).await?)
            }
            Self::CommandLine { program, unused } => {
                let program = program.clone();
                let scope = scope.to_owned();
                let tenant = tenant.map(str::to_owned);
                let run = tokio::task::spawn_blocking(move || token_from_cli(&program, &scope, tenant.as_deref()));
                let answer = run.await.map_err(|_| refused("the sign-in task panicked".into()))?;
                token_from_json(SIGN_IN, &answer.map_err(|why| note_unsupported_identity(why, *unused))?)
            }
        }
    }
}

/// A Microsoft Entra application that trusts an external ID token issuer (workload identity federation).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FederatedApplication {
    authority: String,
    tenant: String,
    client: String,
}

/// An OAuth 2.0 access token.
#[derive(Clone)]
pub struct AccessToken {
    /// The bearer token string.
    pub text: Zeroizing<String>,
    /// Expiry time, in seconds since the Unix epoch.
    pub expires: u64,
    /// The tenant that issued the token, if the source reports it.
    tenant: Option<String>,
}

impl AccessToken {
    /// Parses a token endpoint's response. Returns `None` if it contains no token that can be sent in a header.
    pub fn from_json(response: &Value) -> Option<Self> {
        token_from_json(SIGN_IN, response).ok()
    }

    /// Returns the time until the token expires.
    pub fn remaining(&self) -> Duration {
        Duration::from_secs(self.expires.saturating_sub(now()))
    }
}

impl FederatedApplication {
    /// Creates an application whose tenant signs in at the URL `authority`. The caller must have validated the URL.
    pub fn new(authority: &str, tenant: &str, client: &str) -> Self {
        Self { authority: authority.to_owned(), tenant: tenant.to_owned(), client: client.to_owned() }
    }

    /// Reads `AZURE_TENANT_ID`, `AZURE_CLIENT_ID` and `AZURE_AUTHORITY_HOST`, as the Azure SDKs do. If given, `client`
    /// overrides `AZURE_CLIENT_ID`.
    ///
    /// # Errors
    /// Returns [`SignerError::NotFound`] if a required variable is missing, or [`SignerError::Refused`] if the
    /// authority URL is insecure.
    pub fn from_environment(client: Option<String>) -> Result<Self> {
        Self::from_variables(&env_variable, client)
    }

    fn from_variables(variable: &dyn Fn(&str) -> Option<String>, client: Option<String>) -> Result<Self> {
        let missing = |name: &str| SignerError::NotFound(format!("{SIGN_IN} requires the environment variable {name}"));
        let required = |name: &str| variable(name).ok_or_else(|| missing(name));
        Ok(Self {
            authority: authority(variable)?,
            tenant: required("AZURE_TENANT_ID")?,
            client: client.map_or_else(|| required("AZURE_CLIENT_ID"), Ok)?,
        })
    }

    /// Returns the application's client ID.
    pub fn client(&self) -> &str {
        &self.client
    }

    /// Exchanges an ID token for an access token with a scope such as `https://vault.azure.net/.default`.
    ///
    /// # Errors
    /// Returns [`SignerError::Refused`] or [`SignerError::Unreachable`] with the server's response. Errors never
    /// contain a token.
    pub async fn access_token(self, id_token: Zeroizing<String>, scope: &str) -> Result<AccessToken> {
        let scope = scope.to_owned();
        http::run(async move { self.exchange(&id_token, &scope).await }).await
    }

    /// Builds the request that [`Self::access_token`] sends, for a caller that must use its own HTTP client. Parse the
    /// response with [`AccessToken::from_json`].
    pub fn exchange_request(&self, http: &reqwest::Client, id_token: &str, scope: &str) -> reqwest::RequestBuilder {
        self.build_request(http, &assertion_parameters(id_token.trim()), scope)
    }

    async fn exchange(&self, id_token: &str, scope: &str) -> Result<AccessToken> {
        self.request(&assertion_parameters(id_token.trim()), scope).await
    }

    /// Requests a token with the client credentials grant. `proof` holds the URL-encoded form parameters that
    /// authenticate the application.
    async fn request(&self, proof: &str, scope: &str) -> Result<AccessToken> {
        let request = |client: &reqwest::Client| self.build_request(client, proof, scope);
        let is_local = self.authority.starts_with("http://");
        let answer = http::send(SIGN_IN, is_local, http::MAX_TOTAL_BACKOFF, request).await?;
        Ok(AccessToken { tenant: Some(self.tenant.clone()), ..token_from_response(SIGN_IN, &answer)? })
    }

    fn build_request(&self, http: &reqwest::Client, proof: &str, scope: &str) -> reqwest::RequestBuilder {
        let form = format!(
            "grant_type=client_credentials&client_id={}&scope={}&{proof}",
            encode(&self.client),
            encode(scope),
        );
        http.post(self.token_url()).header("content-type", "application/x-www-form-urlencoded").body(form)
    }

    /// Returns the token endpoint URL. The URL is also the audience of client assertions, so tenant IDs and domains
    /// must appear in it unescaped.
    fn token_url(&self) -> String {
        let tenant = utf8_percent_encode(&self.tenant, TENANT_ESCAPED);
        format!("{}/{tenant}/oauth2/v2.0/token", self.authority)
    }
}

/// Returns the form parameters for client authentication with a signed assertion (RFC 7523 section 2.2).
fn assertion_parameters(assertion: &str) -> Zeroizing<String> {
    Zeroizing::new(format!(
        "client_assertion_type={}&client_assertion={}",
        encode("urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
        encode(assertion),
    ))
}

/// Returns the Entra authority URL. `AZURE_AUTHORITY_HOST` overrides the default for national clouds.
/// The server receives secrets, so it must be `https://HOST` or the loopback URL `http://127.0.0.1:PORT`.
fn authority(variable: &dyn Fn(&str) -> Option<String>) -> Result<String> {
    const NAME: &str = "AZURE_AUTHORITY_HOST";
    let url = variable(NAME).unwrap_or_else(|| DEFAULT_AUTHORITY.into());
    let url = url.trim_end_matches('/');
    if http::is_safe_for_secrets(url) {
        return Ok(url.into());
    }
    Err(refused(format!("{NAME} must be an https:// URL")))
}

pub(crate) fn encode(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

fn refused(why: String) -> SignerError {
    SignerError::Refused { key: SIGN_IN.into(), why }
}

/// Adds a note to `error` that the platform's managed identity is unsupported, since the user may have expected it to
/// be used.
fn note_unsupported_identity(error: SignerError, platform: Option<&str>) -> SignerError {
    let Some(platform) = platform else { return error };
    let note = format!(". This machine uses a managed identity from {platform}, which is not supported");
    match error {
        SignerError::NotFound(why) => SignerError::NotFound(why + &note),
        SignerError::Refused { key, why } => SignerError::Refused { key, why: why + &note },
        other => other,
    }
}

/// Parses a token from an HTTP response. `from` identifies the token source in errors.
pub(crate) fn token_from_response(from: &str, answer: &http::BufferedResponse) -> Result<AccessToken> {
    if !answer.status.is_success() {
        return Err(SignerError::Refused { key: from.into(), why: answer.error() });
    }
    token_from_json(from, &answer.json(from)?)
}

/// Parses a token from the JSON that any of the token sources returns.
fn token_from_json(from: &str, answer: &Value) -> Result<AccessToken> {
    let text = answer.get("access_token").or_else(|| answer.get("accessToken")).and_then(Value::as_str);
    let text = text.filter(|text| !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic()));
    let text = text.ok_or_else(|| SignerError::Refused {
        key: from.into(),
        why: "the response does not contain an access token".into(),
    })?;
    // Some token sources encode numbers as strings.
    let number = |name| answer.get(name).and_then(|value| value.as_u64().or_else(|| value.as_str()?.parse().ok()));
    let expires = number("expires_on").or_else(|| Some(now().saturating_add(number("expires_in")?)));
    let expires = expires.unwrap_or_else(|| now() + (REFRESH_MARGIN + UNKNOWN_VALIDITY).as_secs());
    let tenant = answer.get("tenant").and_then(Value::as_str).map(str::to_owned);
    Ok(AccessToken { text: Zeroizing::new(text.to_owned()), expires, tenant })
}

pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

// Obtains tokens from the Azure CLI.

/// Runs `az account get-access-token` and returns its JSON output. Blocks until the command exits.
fn token_from_cli(program: &Path, scope: &str, tenant: Option<&str>) -> Result<Value> {
    let mut command = Command::new(program);
    command.args(["account", "get-access-token", "--output", "json", "--scope", scope]);
    if let Some(tenant) = tenant {
        command.args(["--tenant", tenant]);
    }
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.map_err(|why| match why.kind() {
        ErrorKind::NotFound => SignerError::NotFound(
            "no Azure credentials were found. Install the Azure CLI and run `az login`. Inside Azure, set either \
             IDENTITY_ENDPOINT and IDENTITY_HEADER, or AZURE_FEDERATED_TOKEN_FILE"
                .into(),
        ),
        _ => refused(format!("failed to start az: {why}")),
    })?;
    let started = Instant::now();
    // The output fits into the pipe buffers, so waiting before reading it cannot deadlock.
    while child.try_wait().map_err(|why| refused(why.to_string()))?.is_none() {
        if started.elapsed() > CLI_TIMEOUT {
            let _ = child.kill();
            let _ = child.wait();
            return Err(refused(format!("az did not respond within {} seconds", CLI_TIMEOUT.as_secs())));
        }
        thread::sleep(Duration::from_millis(50));
    }
    let output = child.wait_with_output().map_err(|why| refused(why.to_string()))?;
    let stdout = Zeroizing::new(output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        let advice = tenant.map(|tenant| format!(". Sign in to the vault's tenant with `az login --tenant {tenant}`"));
        return Err(refused(format!("az reported: {}{}", one_line(&stderr), advice.unwrap_or_default())));
    }
    serde_json::from_slice(&stdout).map_err(|_| refused("the output of az is not valid JSON".into()))
}

// Renews a user's sign-in with a refresh token (RFC 6749 section 6).

/// A refresh token, together with the parameters that it was issued for.
#[derive(Clone)]
pub struct RefreshToken {
    /// Authority URL, as returned by [`sign_in_server`]. The token is sent only to this server.
    pub server: String,
    /// Tenant ID or domain, or `common`.
    pub tenant: String,
    /// OAuth client ID.
    pub client: String,
    /// The OAuth scope to request when redeeming the refresh token. The access token issued for this scope is
    /// discarded, because only the ID token and the new refresh token are needed.
    pub scope: String,
    /// The refresh token string.
    pub secret: Zeroizing<String>,
}

/// The tokens obtained by redeeming a refresh token.
pub struct RenewedSignIn {
    /// The ID token. Its signature is not verified, because it was received directly from its issuer over TLS.
    pub id_token: Zeroizing<String>,
    /// A new refresh token, if the server issued one. The previous refresh token remains valid.
    pub refresh_token: Option<Zeroizing<String>>,
}

/// Returns the authority URL at which users sign in to Azure: `AZURE_AUTHORITY_HOST` if it is set, and otherwise the
/// public cloud's URL.
///
/// # Errors
/// Returns [`SignerError::Refused`] if the variable specifies an insecure URL.
pub fn sign_in_server() -> Result<String> {
    authority(&env_variable)
}

/// Returns the value of an environment variable, unless it is unset or empty.
fn env_variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

impl RefreshToken {
    /// Exchanges the refresh token for new tokens.
    ///
    /// # Errors
    /// Returns [`SignerError::Refused`] if the user must sign in again, or [`SignerError::Unreachable`] or
    /// [`SignerError::Overloaded`] if a retry may succeed. Errors never contain a token.
    pub async fn redeem(self) -> Result<RenewedSignIn> {
        http::run(async move { redeem(&self).await }).await
    }
}

async fn redeem(token: &RefreshToken) -> Result<RenewedSignIn> {
    let url = format!("{}/{}/oauth2/v2.0/token", token.server, encode(&token.tenant));
    let form = Zeroizing::new(format!(
        "grant_type=refresh_token&client_id={}&scope={}&refresh_token={}",
        encode(&token.client),
        encode(&format!("{} {STANDARD_SCOPES}", token.scope)),
        encode(&token.secret),
    ));
    let answer = http::post_form(SIGN_IN, &url, &form, MAX_REFRESH_BACKOFF).await?;
    if answer.status.is_success() {
        return parse_refresh_response(&answer);
    }
    let error = answer.json(SIGN_IN).ok().and_then(|body| body.get("error")?.as_str().map(str::to_owned));
    let is_temporary = !answer.status.is_client_error() || error.as_deref() == Some("temporarily_unavailable");
    if is_temporary {
        return Err(SignerError::Unreachable { key: SIGN_IN.into(), why: answer.error() });
    }
    Err(refused(answer.error()))
}

fn parse_refresh_response(answer: &http::BufferedResponse) -> Result<RenewedSignIn> {
    let body = answer.json(SIGN_IN)?;
    let token = |name: &str| {
        let text = body.get(name)?.as_str()?;
        let is_token = !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic());
        is_token.then(|| Zeroizing::new(text.to_owned()))
    };
    let id_token = token("id_token").ok_or_else(|| refused("the response does not contain an ID token".into()))?;
    Ok(RenewedSignIn { id_token, refresh_token: token("refresh_token") })
}

#[cfg(test)]
mod tests;
