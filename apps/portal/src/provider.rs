//! The OpenID Connect client: the authorisation code flow with PKCE, and later checks that a user still belongs to the
//! organisation. The `oauth2` crate implements the protocol. This module checks the nonce and the response issuer (RFC
//! 9207), and [`token`](crate::token) performs all other token validation.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::Zeroizing;
use oauth2::{
    AccessToken, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet, EndpointSet,
    ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken, RequestTokenError, Scope,
    StandardRevocableToken, StandardTokenResponse, TokenResponse as _, TokenUrl,
    basic::{
        BasicErrorResponse, BasicErrorResponseType, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
        BasicTokenType,
    },
    url::form_urlencoded::byte_serialize,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    PortalError, Result,
    config::{ProviderSettings, Secret},
    discovery::{DiscoveryCache, ProviderMetadata},
    http_client::{HttpClient, ProviderError, ProviderResult, verification_error},
    roles::{Claims, claim},
    token::{MAX_CLOCK_SKEW, TokenError, check_access_token, check_age, string_claim, subject, verify},
};

/// Minimum age of the cached keys before a token signed by an unknown key triggers a refresh.
const MIN_KEY_REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum size of an ID token sent as `id_token_hint` in a logout URL. Servers reject overlong URLs, so larger tokens
/// are posted as a form, which every provider accepts (OpenID Connect RP-Initiated Logout 1.0, section 2).
const MAX_HINT_BYTES: usize = 4 << 10;
const REQUIRED_ID_TOKEN_CLAIMS: [&str; 4] = ["exp", "iss", "aud", "sub"];
/// Error codes that require the user to sign in again (OpenID Connect Core 1.0, section 3.1.2.6).
const REAUTHENTICATION_ERRORS: [&str; 4] =
    ["interaction_required", "login_required", "consent_required", "account_selection_required"];
/// Authorisation endpoint errors that indicate a bad request, and therefore a portal misconfiguration (RFC 6749,
/// section 4.1.2.1).
const CONFIGURATION_ERRORS: [&str; 4] =
    ["invalid_request", "invalid_scope", "unauthorized_client", "unsupported_response_type"];
/// The code at the start of Entra ID's error description when it throttles a client.
const ENTRA_THROTTLED_CODE: &str = "AADSTS50196";
/// Maximum length of an error description from the provider.
const MAX_EXPLANATION_CHARS: usize = 300;
/// The authorisation code with which the client is tested. It is long enough to be the PKCE verifier too (RFC 7636,
/// section 4.1).
const UNISSUED_CODE: &str = "cgs-portal-configuration-check-not-a-real-code";
/// The event type that identifies a logout token (OpenID Connect Back-Channel Logout 1.0, section 2.4).
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

#[derive(Clone, Default, Serialize, Deserialize)]
struct IdToken {
    #[serde(default)]
    id_token: Option<String>,
}

impl fmt::Debug for IdToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IdToken")
    }
}

impl ExtraTokenFields for IdToken {}

type Tokens = StandardTokenResponse<IdToken, BasicTokenType>;

type TokenExchangeResult = Result<Tokens, RequestTokenError<ProviderError, BasicErrorResponse>>;

type Client = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

/// The OAuth tokens used to revalidate a user with the identity provider. They are never written to disk.
#[derive(Debug, Clone)]
pub(crate) struct Grant {
    access: AccessToken,
    /// When the access token expires, if the provider specified a lifetime.
    ends: Option<Instant>,
    refresh: Option<RefreshToken>,
    /// Scopes to request on the next refresh. Entra ID returns an ID token only if they include `openid` (Microsoft
    /// identity platform, authorization code flow, "Refresh the access token").
    scopes: Vec<Scope>,
    /// Whether the identity provider has reported the user's groups in an ID token, rather than only through its
    /// UserInfo endpoint.
    has_groups: bool,
}

impl Grant {
    /// Creates a grant from a token response. `asked` lists the scopes that were requested.
    fn new(tokens: &Tokens, asked: &[Scope], has_groups: bool) -> Self {
        // A refresh may request only scopes that were granted (RFC 6749, section 6). Responses do not always list
        // `openid` and `offline_access`, even when they include the corresponding tokens.
        let is_granted = |scope: &&Scope| {
            let granted = tokens.scopes().is_none_or(|granted| granted.contains(scope));
            granted || ["openid", "offline_access"].contains(&scope.as_str())
        };
        Self {
            scopes: asked.iter().filter(is_granted).cloned().collect(),
            access: tokens.access_token().clone(),
            ends: tokens.expires_in().and_then(|time| Instant::now().checked_add(time)),
            refresh: tokens.refresh_token().cloned(),
            has_groups,
        }
    }
}

/// The values that bind the provider's response to a sign-in attempt.
#[derive(Debug)]
pub(crate) struct PendingSignIn {
    /// The OAuth `state` parameter, which the provider echoes in the callback.
    pub(crate) state: String,
    /// The nonce that the provider must echo in the ID token.
    pub(crate) nonce: String,
    /// The PKCE verifier, which proves that the portal completing the sign-in also started it (RFC 7636).
    pub(crate) verifier: Secret,
}

/// The authorisation response that the browser delivers to the callback URL.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Callback {
    pub(crate) code: Option<String>,
    pub(crate) state: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

#[derive(Debug)]
pub(crate) struct AuthenticatedUser {
    pub(crate) subject: String,
    pub(crate) name: String,
    /// The provider's session ID, which a logout token can refer to.
    pub(crate) sid: Option<String>,
    pub(crate) claims: Claims,
    /// When the user last authenticated, in Unix seconds.
    pub(crate) proven: i64,
    pub(crate) grant: Grant,
    /// Sent as `id_token_hint` to identify the session at sign-out.
    pub(crate) id_token: Secret,
}

/// A request that signs a user out at the identity provider.
pub(crate) struct LogoutRequest {
    pub(crate) endpoint: String,
    pub(crate) fields: Vec<(&'static str, String)>,
    /// Whether the fields are too long for a URL and must be posted as a form.
    pub(crate) is_long: bool,
}

impl LogoutRequest {
    /// Returns the logout URL with the fields as query parameters.
    pub(crate) fn url(&self) -> Option<String> {
        let mut url = oauth2::url::Url::parse(&self.endpoint).ok()?;
        url.query_pairs_mut().extend_pairs(&self.fields);
        Some(url.into())
    }

    /// Returns the logout endpoint's origin, for the Content Security Policy of the page whose form posts to it.
    pub(crate) fn origin(&self) -> Option<String> {
        let url = oauth2::url::Url::parse(&self.endpoint).ok()?;
        Some(url.origin().ascii_serialization())
    }
}

/// The user or session that a back-channel logout token identifies.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LogoutNotice {
    pub(crate) subject: Option<String>,
    pub(crate) sid: Option<String>,
    /// The logout token's unique ID (`jti`).
    pub(crate) id: String,
}

/// The portal's OpenID Connect client for its identity provider.
#[derive(Debug)]
pub(crate) struct IdentityProvider {
    settings: ProviderSettings,
    /// The most recently loaded client secret.
    secret: Mutex<Option<Arc<Secret>>>,
    /// The claim that lists a user's groups.
    groups: String,
    callback: String,
    /// Maximum authentication age in seconds, if limited.
    proof_seconds: Option<i64>,
    /// Whether the token endpoint rejected the client secret when it was sent as the discovery document suggests, so
    /// that the portal now uses the other method (`Authorization` header or form field).
    is_secret_elsewhere: AtomicBool,
    http: HttpClient,
    discovery: DiscoveryCache,
}

impl IdentityProvider {
    /// Creates the client. `groups` is the claim that lists a user's groups, `callback` is the portal's redirect URL,
    /// and `proof_seconds` is the maximum authentication age.
    pub(crate) fn new(
        settings: &ProviderSettings,
        groups: &str,
        callback: String,
        proof_seconds: Option<i64>,
    ) -> Result<Self> {
        RedirectUrl::new(callback.clone()).map_err(|why| PortalError::setting("public_url", why))?;
        let http = HttpClient::new(&settings.ca_certificates()?)?;
        Ok(Self {
            secret: Mutex::new(settings.client_secret()?.map(Arc::new)),
            proof_seconds,
            is_secret_elsewhere: AtomicBool::new(false),
            discovery: DiscoveryCache::new(settings, http.clone()),
            http,
            settings: settings.clone(),
            groups: groups.to_owned(),
            callback,
        })
    }

    /// Checks that the provider's discovery document and keys can be loaded.
    pub(crate) async fn check(&self) -> ProviderResult<()> {
        self.discovery.get_or_fetch().await.map(drop)
    }

    /// Tests the client ID and secret by redeeming a code that was never issued. Success does not prove them right,
    /// because a provider may reject the code before it authenticates the client.
    ///
    /// # Errors
    /// Returns [`ProviderError::Settings`] if the provider rejects the client (RFC 6749, section 5.2).
    pub(crate) async fn check_client(&self) -> ProviderResult<()> {
        use BasicErrorResponseType::{InvalidClient, UnauthorizedClient};

        let known = self.discovery.get_or_fetch().await?;
        match self.redeem_code(UNISSUED_CODE, UNISSUED_CODE, &known.metadata).await? {
            Err(why) if is_error(&why, &InvalidClient) || is_error(&why, &UnauthorizedClient) => {
                Err(classify_token_error(why))
            }
            Ok(_) | Err(RequestTokenError::ServerResponse(_)) => Ok(()),
            Err(why) => Err(classify_token_error(why)),
        }
    }

    /// Returns the client secret, reloading it on each use so that it can be rotated without a restart.
    fn secret(&self) -> Option<Arc<Secret>> {
        let mut kept = self.secret.lock();
        match self.settings.client_secret() {
            Ok(secret) => *kept = secret.map(Arc::new),
            Err(why) => tracing::warn!(%why, "failed to reload the client secret; using the previous one"),
        }
        kept.clone()
    }

    fn scopes(&self) -> Vec<Scope> {
        self.settings.scopes.iter().cloned().map(Scope::new).collect()
    }

    fn sends_secret_in_form(&self, metadata: &ProviderMetadata) -> bool {
        metadata.takes_secret_in_form() != self.is_secret_elsewhere.load(Ordering::Relaxed)
    }

    /// Sends a request to the token endpoint. Whether the client secret goes in the header or the form depends on the
    /// client registration (OpenID Connect Dynamic Client Registration 1.0, `token_endpoint_auth_method`), which the
    /// portal cannot see. If the client is rejected, this retries with the other method.
    async fn exchange<R>(
        &self,
        metadata: &ProviderMetadata,
        send: impl Fn(Client) -> R,
    ) -> ProviderResult<TokenExchangeResult>
    where
        R: Future<Output = TokenExchangeResult>,
    {
        let is_refused = |answer: &TokenExchangeResult| {
            let why = answer.as_ref().err();
            why.is_some_and(|why| is_error(why, &BasicErrorResponseType::InvalidClient))
        };
        let answer = send(self.client(metadata)?).await;
        if !is_refused(&answer) || self.secret().is_none() {
            return Ok(answer);
        }
        self.is_secret_elsewhere.fetch_xor(true, Ordering::Relaxed);
        let second = send(self.client(metadata)?).await;
        if is_refused(&second) {
            // The provider rejected the client secret in both the header and the form, so the secret itself is wrong.
            // Switch back to the previous method.
            self.is_secret_elsewhere.fetch_xor(true, Ordering::Relaxed);
        }
        Ok(second)
    }

    fn client(&self, metadata: &ProviderMetadata) -> ProviderResult<Client> {
        let wrong = |why: oauth2::url::ParseError| {
            ProviderError::Unanswered(format!("the identity provider specified an invalid URL: {why}"))
        };
        let by = if self.sends_secret_in_form(metadata) { AuthType::RequestBody } else { AuthType::BasicAuth };
        let client = oauth2::Client::new(ClientId::new(self.settings.client_id.clone()))
            .set_auth_type(by)
            .set_redirect_uri(RedirectUrl::new(self.callback.clone()).map_err(wrong)?)
            .set_auth_uri(AuthUrl::new(metadata.authorization_endpoint.clone()).map_err(wrong)?)
            .set_token_uri(TokenUrl::new(metadata.token_endpoint.clone()).map_err(wrong)?);
        Ok(match self.secret() {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.to_string())),
            None => client,
        })
    }

    /// Returns the provider URL to which the browser is redirected to sign in.
    pub(crate) async fn authorization_url(&self, begun: &PendingSignIn) -> ProviderResult<String> {
        let known = self.discovery.get_or_fetch().await?;
        let client = self.client(&known.metadata)?;
        let verifier = PkceCodeVerifier::new(begun.verifier.to_string());
        let mut request = client
            .authorize_url(|| CsrfToken::new(begun.state.clone()))
            .add_scopes(self.scopes())
            .add_extra_param("nonce", begun.nonce.clone())
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier));
        if let Some(seconds) = self.proof_seconds {
            // With `max_age`, the provider reauthenticates users whose last authentication is older, and reports
            // `auth_time` (OpenID Connect Core 1.0, section 3.1.2.1). Allow for a slow provider clock, or the provider
            // could accept an authentication that the portal considers stale, causing a redirect loop.
            let age = seconds - MAX_CLOCK_SKEW.min(seconds / 2);
            request = request.add_extra_param("max_age", age.to_string());
        }
        if let Some(prompt) = &self.settings.prompt {
            request = request.add_extra_param("prompt", prompt.clone());
        }
        let (url, _) = request.url();
        Ok(url.into())
    }

    /// Completes a sign-in from the authorisation response delivered by the browser.
    pub(crate) async fn complete_sign_in(
        &self,
        callback: Callback,
        begun: PendingSignIn,
    ) -> ProviderResult<AuthenticatedUser> {
        let known = self.discovery.get_or_fetch().await?;
        let metadata = &known.metadata;
        match &callback.iss {
            Some(iss) if *iss != metadata.issuer => {
                return Err(verification_error("the response is from a different issuer (iss)"));
            }
            None if metadata.authorization_response_iss_parameter_supported => {
                return Err(verification_error("the response does not specify its issuer (iss)"));
            }
            _ => {}
        }
        if let Some(error) = callback.error {
            let why = format_provider_error(&error, callback.error_description.as_ref());
            return Err(match error.as_str() {
                "server_error" | "temporarily_unavailable" => ProviderError::Unanswered(why),
                error if CONFIGURATION_ERRORS.contains(&error) => ProviderError::Settings(format!(
                    "{why}. Check provider.scopes and the portal's registration with the identity provider"
                )),
                _ => ProviderError::Refused(why),
            });
        }
        let code =
            callback.code.ok_or_else(|| verification_error("the response does not contain an authorisation code"))?;
        let tokens = self.redeem_code(&code, &begun.verifier, metadata).await?.map_err(classify_token_error)?;
        let id_token = tokens.extra_fields().id_token.clone();
        let id_token: Secret =
            id_token.ok_or_else(|| verification_error("the identity provider did not return an ID token"))?.into();
        let claims = self.verify_token(&id_token, &REQUIRED_ID_TOKEN_CLAIMS).await?;
        if string_claim(&claims, "nonce") != Some(&begun.nonce) {
            return Err(verification_error("the ID token belongs to a different sign-in (nonce)"));
        }
        check_age(&claims)?;
        check_access_token(&id_token, &claims, tokens.access_token().secret())?;
        let subject = subject(&claims)?;
        let proven = self.authentication_time(&claims)?;
        let grant = Grant::new(&tokens, &self.scopes(), claim(&claims, &self.groups).is_some());
        let claims = if grant.refresh.is_some() {
            self.with_groups(claims, &grant, &subject, metadata).await?
        } else {
            // Without a refresh token, the portal can recheck the user's groups only through the UserInfo endpoint, so
            // verify at sign-in that the endpoint reports them.
            let told = self.with_groups(Claims::new(), &grant, &subject, metadata).await?;
            let is_mute = claim(&claims, &self.groups).is_some() || metadata.userinfo_endpoint.is_none();
            if is_mute && claim(&told, &self.groups).is_none() {
                let why = "the identity provider returned no refresh token and its UserInfo response contains no \
                     groups, so the portal cannot recheck a user's access: add offline_access to provider.scopes";
                return Err(ProviderError::Settings(why.into()));
            }
            claims.into_iter().chain(told).collect()
        };
        let name = ["name", "preferred_username", "email"]
            .iter()
            .find_map(|name| string_claim(&claims, name).map(str::trim).filter(|name| !name.is_empty()));
        Ok(AuthenticatedUser {
            proven,
            name: name.unwrap_or(&subject).chars().take(100).collect(),
            sid: string_claim(&claims, "sid").map(str::to_owned),
            subject,
            claims,
            grant,
            id_token,
        })
    }

    async fn redeem_code(
        &self,
        code: &str,
        verifier: &str,
        metadata: &ProviderMetadata,
    ) -> ProviderResult<TokenExchangeResult> {
        let send = |client: Client| async move {
            let request = client.exchange_code(AuthorizationCode::new(code.to_owned()));
            request.set_pkce_verifier(PkceCodeVerifier::new(verifier.to_owned())).request_async(&self.http).await
        };
        self.exchange(metadata, send).await
    }

    /// Returns when the user last authenticated, in Unix seconds.
    fn authentication_time(&self, claims: &Claims) -> ProviderResult<i64> {
        let now = client::now();
        let Some(seconds) = self.proof_seconds else {
            return Ok(now);
        };
        let proven = claims.get("auth_time").and_then(Value::as_i64).ok_or_else(|| {
            let why = "sessions.sign_minutes requires the sign-in time, which the identity provider does not report: \
                 add the auth_time claim to its ID tokens";
            ProviderError::Settings(why.into())
        })?;
        if now - proven > seconds + MAX_CLOCK_SKEW {
            return Err(verification_error("the identity provider did not reauthenticate the user (max_age)"));
        }
        Ok(proven.min(now))
    }

    /// Checks that a user still belongs to the organisation, and returns claims with the user's current groups.
    ///
    /// # Errors
    /// Returns [`ProviderError::Refused`] if the user no longer belongs to it, and [`ProviderError::Ended`] if
    /// the user must sign in again.
    pub(crate) async fn revalidate_user(&self, grant: &mut Grant, person: &str) -> ProviderResult<Claims> {
        let known = self.discovery.get_or_fetch().await?;
        let Some(refresh) = grant.refresh.clone() else {
            return self.with_groups(Claims::new(), grant, person, &known.metadata).await;
        };
        let mut answer = self.refresh_tokens(&refresh, &grant.scopes, &known.metadata).await?;
        if answer.as_ref().is_err_and(|why| is_error(why, &BasicErrorResponseType::InvalidScope)) {
            // The provider rejected the scopes, but the refresh token is still valid. Retry without scopes, which
            // requests those granted at sign-in.
            grant.scopes.clear();
            answer = self.refresh_tokens(&refresh, &[], &known.metadata).await?;
        }
        let tokens = answer.map_err(classify_token_error)?;
        let next = Grant::new(&tokens, &grant.scopes, grant.has_groups);
        *grant = Grant { refresh: next.refresh.or(Some(refresh)), ..next };
        let mut claims = Claims::new();
        let id_token = &tokens.extra_fields().id_token;
        if let Some(id_token) = id_token {
            claims = self.verify_token(id_token, &REQUIRED_ID_TOKEN_CLAIMS).await?;
            if subject(&claims)? != person {
                return Err(verification_error("the new ID token is for a different user"));
            }
        }
        let claims = self.with_groups(claims, grant, person, &known.metadata).await?;
        if id_token.is_none() && grant.has_groups && claim(&claims, &self.groups).is_none() {
            let why = "the identity provider issues ID tokens only at sign-in and its UserInfo response contains no \
                 groups, so the portal cannot recheck a user's groups: add the groups to the UserInfo response";
            return Err(ProviderError::Settings(why.into()));
        }
        Ok(claims)
    }

    async fn refresh_tokens(
        &self,
        refresh: &RefreshToken,
        scopes: &[Scope],
        metadata: &ProviderMetadata,
    ) -> ProviderResult<TokenExchangeResult> {
        let send = |client: Client| async move {
            let request = client.exchange_refresh_token(refresh).add_scopes(scopes.to_vec());
            request.request_async(&self.http).await
        };
        self.exchange(metadata, send).await
    }

    /// Adds the claims from the UserInfo endpoint, unless `claims` already includes the groups.
    async fn with_groups(
        &self,
        mut claims: Claims,
        grant: &Grant,
        person: &str,
        metadata: &ProviderMetadata,
    ) -> ProviderResult<Claims> {
        let Some(url) = metadata.userinfo_endpoint.as_ref().filter(|_| claim(&claims, &self.groups).is_none()) else {
            return Ok(claims);
        };
        let (status, body) = self.http.get(url, Some(grant.access.secret())).await?;
        match status {
            200 => {}
            401 if grant.ends.is_some_and(|end| end <= Instant::now()) => {
                return Err(ProviderError::Ended(
                    "the access token has expired, and the identity provider did not issue a refresh token".into(),
                ));
            }
            401 | 403 => {
                return Err(ProviderError::Refused(format!(
                    "the identity provider responded with {status} for this user"
                )));
            }
            _ => return Err(ProviderError::Unanswered(format!("{url}: status {status}"))),
        }
        let more: Claims = serde_json::from_slice(&body)
            .map_err(|why| ProviderError::Unanswered(format!("{url}: the UserInfo response must be JSON: {why}")))?;
        if subject(&more)? != person {
            return Err(verification_error("the UserInfo response is for a different user (sub)"));
        }
        claims.extend(more);
        Ok(claims)
    }

    /// Verifies and parses a logout token (OpenID Connect Back-Channel Logout 1.0, section 2.6).
    pub(crate) async fn verify_logout_token(&self, token: &str) -> ProviderResult<LogoutNotice> {
        let claims = self.verify_token(token, &["iss", "aud"]).await?;
        let events = claims.get("events").and_then(Value::as_object);
        if !events.is_some_and(|events| events.contains_key(LOGOUT_EVENT)) || claims.contains_key("nonce") {
            return Err(verification_error("the token is not a logout token"));
        }
        check_age(&claims)?;
        let own = |name: &str| string_claim(&claims, name).map(str::to_owned);
        let signed_out = LogoutNotice {
            subject: own("sub"),
            sid: own("sid"),
            id: own("jti").ok_or_else(|| verification_error("the logout token has no jti claim"))?,
        };
        if signed_out.subject.is_none() && signed_out.sid.is_none() {
            return Err(verification_error("the logout token does not identify a user or session"));
        }
        Ok(signed_out)
    }

    /// Builds a request that signs the user out at the provider and then redirects to `back`. Without an ID token, the
    /// provider identifies the user by its own cookie. Returns `None` if no logout endpoint is known.
    pub(crate) async fn logout_request(&self, id_token: Option<&str>, back: &str) -> Option<LogoutRequest> {
        let known = match self.discovery.cached() {
            Some(known) => known,
            None => self.discovery.get_or_fetch().await.ok()?,
        };
        let hint = id_token.map(|id_token| ("id_token_hint", id_token));
        let fields = [("client_id", self.settings.client_id.as_str()), ("post_logout_redirect_uri", back)];
        Some(LogoutRequest {
            endpoint: known.metadata.end_session_endpoint.clone()?,
            is_long: id_token.is_some_and(|id_token| id_token.len() > MAX_HINT_BYTES),
            fields: hint.into_iter().chain(fields).map(|(name, value)| (name, value.to_owned())).collect(),
        })
    }

    /// Revokes the tokens of a user who signed out of the portal, if the provider supports revocation (RFC 7009).
    pub(crate) async fn revoke(&self, grant: &Grant) -> ProviderResult<()> {
        let known = self.discovery.get_or_fetch().await?;
        let Some(endpoint) = &known.metadata.revocation_endpoint else {
            return Ok(());
        };
        let (token, kind) = match &grant.refresh {
            Some(refresh) => (refresh.secret(), "refresh_token"),
            None => (grant.access.secret(), "access_token"),
        };
        let client = &self.settings.client_id;
        let secret = self.secret();
        let mut fields = vec![("token", token.as_str()), ("token_type_hint", kind)];
        let mut authorization = None;
        match &secret {
            Some(secret) if !self.sends_secret_in_form(&known.metadata) => {
                authorization = Some(basic_auth_header(client, secret))
            }
            secret => {
                fields.push(("client_id", client));
                fields.extend(secret.as_ref().map(|secret| ("client_secret", &***secret)));
            }
        }
        match self.http.post(endpoint, &fields, authorization.as_deref()).await? {
            200 => Ok(()),
            status => Err(ProviderError::Unanswered(format!("{endpoint}: status {status}"))),
        }
    }

    /// Verifies a token issued to this portal, refetching the provider's keys if they have been rotated.
    async fn verify_token(&self, token: &str, required: &[&str]) -> ProviderResult<Claims> {
        let client = &self.settings.client_id;
        let known = self.discovery.get_or_fetch().await?;
        match verify(token, &known, client, required) {
            Err(TokenError::Key(_)) => {
                let renewed = self.discovery.refresh_if_older_than(MIN_KEY_REFRESH_INTERVAL).await?;
                Ok(verify(token, &renewed, client, required)?)
            }
            verified => Ok(verified?),
        }
    }
}

/// Builds the HTTP Basic header value for client authentication (RFC 6749, section 2.3.1).
fn basic_auth_header(client: &str, secret: &str) -> Secret {
    let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
    let pair = Zeroizing::new(format!("{}:{}", encoded(client), encoded(secret)));
    format!("Basic {}", STANDARD.encode(pair.as_bytes())).into()
}

/// Formats a provider error code and its description, keeping only the characters that RFC 6749 allows.
fn format_provider_error(code: &str, description: Option<&String>) -> String {
    let plain = |text: &str| -> String {
        let characters = text.chars().filter(|c| c.is_ascii_graphic() || *c == ' ');
        characters.take(MAX_EXPLANATION_CHARS).collect()
    };
    let code = plain(code);
    let description = description.map(|text| plain(text)).unwrap_or_default();
    match description.trim_end_matches(['.', ' ']) {
        "" => format!("the identity provider returned {code}"),
        description => format!("the identity provider returned {code}: {description}"),
    }
}

/// Returns whether the provider responded with the given OAuth error.
fn is_error(why: &RequestTokenError<ProviderError, BasicErrorResponse>, error: &BasicErrorResponseType) -> bool {
    matches!(why, RequestTokenError::ServerResponse(answer) if answer.error() == error)
}

/// Classifies a token endpoint error. Only some errors say anything about the user.
fn classify_token_error(why: RequestTokenError<ProviderError, BasicErrorResponse>) -> ProviderError {
    match why {
        RequestTokenError::ServerResponse(answer) => {
            let why = format_provider_error(answer.error().as_ref(), answer.error_description());
            let code = answer.error_description().and_then(|text| text.split(':').next());
            let is_busy = code == Some(ENTRA_THROTTLED_CODE);
            match answer.error() {
                // Entra ID throttles clients with `invalid_grant`, which normally means that the sign-in has expired
                // (Microsoft identity platform, breaking changes, AADSTS50196).
                BasicErrorResponseType::InvalidGrant if is_busy => ProviderError::Unanswered(why),
                // The refresh token was revoked, has expired, or was rotated in a response that was lost (RFC 6749,
                // section 5.2).
                BasicErrorResponseType::InvalidGrant => ProviderError::Ended(why),
                BasicErrorResponseType::Extension(code) if REAUTHENTICATION_ERRORS.contains(&code.as_str()) => {
                    ProviderError::Ended(why)
                }
                // Other extension errors, such as `temporarily_unavailable`, are treated as transient.
                BasicErrorResponseType::Extension(_) => ProviderError::Unanswered(why),
                _ => ProviderError::Settings(format!("{why}. Check provider.client_id and the client secret")),
            }
        }
        RequestTokenError::Request(why) => why,
        // Omit the response body from the error, because it may contain a token.
        _ => ProviderError::Unanswered("the identity provider's token endpoint returned an invalid response".into()),
    }
}
