//! The OpenID Connect provider of the company: authorization code flow with PKCE, and the question whether somebody is still a
//! colleague. `oauth2` speaks the protocol. The nonce, and the issuer of a response (RFC 9207), are checked here, and all else about a
//! token in [`token`](crate::token).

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
use serde::{Deserialize, Serialize};
use serde_json::Value;
use supervisor::Mutex;

use crate::{
    DeskError, Result,
    config::{ProviderSettings, Secret},
    discovery::{Discovery, Metadata},
    http_client::{Checked, Fault, HttpClient, falsehood},
    roles::{Claims, claim},
    token::{Distrust, SKEW, check_access_token, check_age, subject, text, verify},
};

/// Time after which keys are read again for a token that none of them has signed.
const MIN_AGE: Duration = Duration::from_secs(2);
/// Longest ID token that names the session in an address when a person signs out, in bytes. Servers refuse longer addresses, but not
/// forms, which every provider takes (OpenID Connect RP-Initiated Logout 1.0, section 2).
const MAX_HINT_BYTES: usize = 4 << 10;
/// Claims that an ID token must have.
const OF_ID_TOKENS: [&str; 4] = ["exp", "iss", "aud", "sub"];
/// Errors that ask a person to sign in again (OpenID Connect Core 1.0, section 3.1.2.6).
const FOR_PEOPLE: [&str; 4] = [
    "interaction_required",
    "login_required",
    "consent_required",
    "account_selection_required",
];
/// Errors of the authorization endpoint about the request, which the desk makes from its settings (RFC 6749, section 4.1.2.1).
const OF_SETTINGS: [&str; 4] = [
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_response_type",
];
/// The code with which Entra ID begins its explanation if a client has asked too often.
const ENTRA_IS_BUSY: &str = "AADSTS50196";
/// Longest explanation of an error, in characters.
const MAX_EXPLANATION_CHARS: usize = 300;
/// The event of a logout token (OpenID Connect Back-Channel Logout 1.0, section 2.4).
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// The ID token in a token response.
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

type Exchanged = std::result::Result<Tokens, RequestTokenError<Fault, BasicErrorResponse>>;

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

/// The tokens by which the provider is asked about a person. They are in memory only.
#[derive(Debug, Clone)]
pub(crate) struct Grant {
    access: AccessToken,
    /// End of the access token, if the provider has named it.
    ends: Option<Instant>,
    refresh: Option<RefreshToken>,
    /// Scopes that the next refresh asks for. Entra ID gives an ID token only if `openid` is among them (Microsoft identity platform,
    /// authorization code flow, "Refresh the access token").
    scopes: Vec<Scope>,
    /// Whether the groups of the person were in an ID token.
    has_groups: bool,
}

impl Grant {
    /// `asked` are the scopes of the request.
    fn new(tokens: &Tokens, asked: &[Scope], has_groups: bool) -> Self {
        // A refresh may ask for no other scopes than those that were granted (RFC 6749, section 6). Answers do not always list these two,
        // whose tokens they have.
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

/// The values by which a sign-in is recognised.
#[derive(Debug)]
pub(crate) struct Begun {
    /// Comes back with the response.
    pub(crate) state: String,
    /// Comes back in the ID token.
    pub(crate) nonce: String,
    /// Proves to the provider that the same desk completes it (RFC 7636).
    pub(crate) verifier: Secret,
}

/// The response of the provider, which the browser brings.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Callback {
    pub(crate) code: Option<String>,
    pub(crate) state: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// A person who has signed in.
#[derive(Debug)]
pub(crate) struct SignedIn {
    pub(crate) subject: String,
    pub(crate) name: String,
    /// Session at the provider, which a logout token can name.
    pub(crate) sid: Option<String>,
    pub(crate) claims: Claims,
    /// Time at which the person has proven who they are, in seconds since 1970.
    pub(crate) proven: i64,
    pub(crate) grant: Grant,
    /// Names the session when the person signs out.
    pub(crate) id_token: Secret,
}

/// How a person signs out of the provider.
pub(crate) struct Leaving {
    pub(crate) endpoint: String,
    pub(crate) fields: [(&'static str, String); 3],
    /// Whether the fields are too long for an address.
    pub(crate) is_long: bool,
}

impl Leaving {
    /// Returns the address with the fields.
    pub(crate) fn address(&self) -> Option<String> {
        let mut url = oauth2::url::Url::parse(&self.endpoint).ok()?;
        url.query_pairs_mut().extend_pairs(&self.fields);
        Some(url.into())
    }

    /// Returns the origin of the provider's page, for the policy of a page whose form leads there.
    pub(crate) fn origin(&self) -> Option<String> {
        let url = oauth2::url::Url::parse(&self.endpoint).ok()?;
        Some(url.origin().ascii_serialization())
    }
}

/// Whom the provider has signed out.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SignedOut {
    pub(crate) subject: Option<String>,
    pub(crate) sid: Option<String>,
    /// Identifies the message.
    pub(crate) id: String,
}

/// The provider, as this desk knows it.
#[derive(Debug)]
pub(crate) struct Provider {
    settings: ProviderSettings,
    /// The client secret, as it was read last.
    secret: Mutex<Option<Arc<Secret>>>,
    /// Claim with the groups.
    groups: String,
    callback: String,
    /// Seconds for which a proof of who somebody is counts, if that has an end.
    proof_seconds: Option<i64>,
    /// Whether the client secret belongs elsewhere in a request than the discovery document lets expect.
    is_secret_elsewhere: AtomicBool,
    http: HttpClient,
    discovery: Discovery,
}

impl Provider {
    /// Prepares requests. `groups` is the claim with the groups, and `callback` the address of the desk to which the provider sends
    /// browsers back.
    /// A proof of who somebody is counts for `proof_seconds`.
    pub(crate) fn new(
        settings: &ProviderSettings,
        groups: &str,
        callback: String,
        proof_seconds: Option<i64>,
    ) -> Result<Self> {
        RedirectUrl::new(callback.clone()).map_err(|why| DeskError::setting("public_url", why))?;
        let http = HttpClient::new(&settings.authorities()?)?;
        Ok(Self {
            secret: Mutex::new(settings.client_secret()?.map(Arc::new)),
            proof_seconds,
            is_secret_elsewhere: AtomicBool::new(false),
            discovery: Discovery::new(settings, http.clone()),
            http,
            settings: settings.clone(),
            groups: groups.to_owned(),
            callback,
        })
    }

    /// Reads the description of the provider.
    pub(crate) async fn check(&self) -> Checked<()> {
        self.discovery.known().await.map(drop)
    }

    /// Returns the client secret. It is read for each use, since it can be replaced without a restart.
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

    fn sends_secret_in_form(&self, metadata: &Metadata) -> bool {
        metadata.takes_secret_in_form() != self.is_secret_elsewhere.load(Ordering::Relaxed)
    }

    /// Sends a request to the token endpoint. The place of the client secret is a property of the registered client (OpenID Connect Dynamic
    /// Client Registration 1.0, `token_endpoint_auth_method`), which nothing tells the desk: after a refusal it tries the other one.
    async fn exchange<R>(&self, metadata: &Metadata, send: impl Fn(Client) -> R) -> Checked<Exchanged>
    where
        R: Future<Output = Exchanged>,
    {
        let is_refused = |answer: &Exchanged| {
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
            // The secret itself is wrong.
            self.is_secret_elsewhere.fetch_xor(true, Ordering::Relaxed);
        }
        Ok(second)
    }

    fn client(&self, metadata: &Metadata) -> Checked<Client> {
        let wrong = |why: oauth2::url::ParseError| {
            Fault::Unanswered(format!("the identity provider specified an invalid URL: {why}"))
        };
        let by = if self.sends_secret_in_form(metadata) {
            AuthType::RequestBody
        } else {
            AuthType::BasicAuth
        };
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

    /// Returns the address of the provider at which a browser signs in.
    pub(crate) async fn begin(&self, begun: &Begun) -> Checked<String> {
        let known = self.discovery.known().await?;
        let client = self.client(&known.metadata)?;
        let verifier = PkceCodeVerifier::new(begun.verifier.to_string());
        let mut request = client
            .authorize_url(|| CsrfToken::new(begun.state.clone()))
            .add_scopes(self.scopes())
            .add_extra_param("nonce", begun.nonce.clone())
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier));
        if let Some(seconds) = self.proof_seconds {
            // The provider asks those again whose proof is older, and says when they have given it (OpenID Connect Core 1.0, section 3.1.2.1).
            // Its clock may be behind: then it would take a proof for new that is too old here, and lead people in a circle.
            let age = seconds - SKEW.min(seconds / 2);
            request = request.add_extra_param("max_age", age.to_string());
        }
        if let Some(prompt) = &self.settings.prompt {
            request = request.add_extra_param("prompt", prompt.clone());
        }
        let (url, _) = request.url();
        Ok(url.into())
    }

    /// Completes a sign-in with the response that the browser has brought.
    pub(crate) async fn finish(&self, callback: Callback, begun: Begun) -> Checked<SignedIn> {
        let known = self.discovery.known().await?;
        let metadata = &known.metadata;
        match &callback.iss {
            Some(iss) if *iss != metadata.issuer => {
                return Err(falsehood("the response is from a different issuer (iss)"));
            }
            None if metadata.authorization_response_iss_parameter_supported => {
                return Err(falsehood("the response does not specify its issuer (iss)"));
            }
            _ => {}
        }
        if let Some(error) = callback.error {
            let why = explained(&error, callback.error_description.as_ref());
            return Err(match error.as_str() {
                "server_error" | "temporarily_unavailable" => Fault::Unanswered(why),
                error if OF_SETTINGS.contains(&error) => Fault::Settings(format!(
                    "{why}. Check provider.scopes and the team portal's registration with the identity provider"
                )),
                _ => Fault::Refused(why),
            });
        }
        let code = callback
            .code
            .ok_or_else(|| falsehood("the response does not contain an authorisation code"))?;
        let exchanging = |client: Client| {
            let code = AuthorizationCode::new(code.clone());
            let verifier = PkceCodeVerifier::new(begun.verifier.to_string());
            async move {
                let request = client.exchange_code(code).set_pkce_verifier(verifier);
                request.request_async(&self.http).await
            }
        };
        let tokens = self.exchange(metadata, exchanging).await?.map_err(refused)?;
        let id_token = tokens.extra_fields().id_token.clone();
        let id_token: Secret = id_token
            .ok_or_else(|| falsehood("the identity provider did not return an ID token"))?
            .into();
        let claims = self.verified(&id_token, &OF_ID_TOKENS).await?;
        if text(&claims, "nonce") != Some(&begun.nonce) {
            return Err(falsehood("the ID token belongs to a different sign-in (nonce)"));
        }
        check_age(&claims)?;
        check_access_token(&id_token, &claims, tokens.access_token().secret())?;
        let subject = subject(&claims)?;
        let proven = self.proven(&claims)?;
        let grant = Grant::new(&tokens, &self.scopes(), claim(&claims, &self.groups).is_some());
        let claims = if grant.refresh.is_some() {
            self.with_groups(claims, &grant, &subject, metadata).await?
        } else {
            // This is how it is asked later.
            let told = self.with_groups(Claims::new(), &grant, &subject, metadata).await?;
            let is_mute = claim(&claims, &self.groups).is_some() || metadata.userinfo_endpoint.is_none();
            if is_mute && claim(&told, &self.groups).is_none() {
                let why = "the identity provider returned no refresh token and its UserInfo response contains no \
                     groups, so the portal cannot recheck a user's access: add offline_access to provider.scopes";
                return Err(Fault::Settings(why.into()));
            }
            claims.into_iter().chain(told).collect()
        };
        let name = ["name", "preferred_username", "email"]
            .iter()
            .find_map(|name| text(&claims, name).map(str::trim).filter(|name| !name.is_empty()));
        Ok(SignedIn {
            proven,
            name: name.unwrap_or(&subject).chars().take(100).collect(),
            sid: text(&claims, "sid").map(str::to_owned),
            subject,
            claims,
            grant,
            id_token,
        })
    }

    /// Returns the time at which somebody has proven who they are, in seconds since 1970.
    fn proven(&self, claims: &Claims) -> Checked<i64> {
        let now = client::now();
        let Some(seconds) = self.proof_seconds else {
            return Ok(now);
        };
        let proven = claims.get("auth_time").and_then(Value::as_i64).ok_or_else(|| {
            let why = "sessions.sign_minutes requires the sign-in time, which the identity provider does not report: \
                 add the auth_time claim to its ID tokens";
            Fault::Settings(why.into())
        })?;
        if now - proven > seconds + SKEW {
            return Err(falsehood(
                "the identity provider did not reauthenticate the user (max_age)",
            ));
        }
        Ok(proven.min(now))
    }

    /// Asks whether a person is still a colleague, and in which groups.
    ///
    /// # Errors
    /// [`Fault::Refused`] if it is none; [`Fault::Ended`] and [`Fault::Unconfirmed`] if the person has to sign in again.
    pub(crate) async fn ask(&self, grant: &mut Grant, person: &str) -> Checked<Claims> {
        let known = self.discovery.known().await?;
        let Some(refresh) = grant.refresh.clone() else {
            return self.with_groups(Claims::new(), grant, person, &known.metadata).await;
        };
        let mut answer = self.refreshed(&refresh, &grant.scopes, &known.metadata).await?;
        if answer
            .as_ref()
            .is_err_and(|why| is_error(why, &BasicErrorResponseType::InvalidScope))
        {
            // The refresh token is still valid, and its scopes are those of the sign-in.
            grant.scopes.clear();
            answer = self.refreshed(&refresh, &[], &known.metadata).await?;
        }
        let tokens = answer.map_err(refused)?;
        let next = Grant::new(&tokens, &grant.scopes, grant.has_groups);
        *grant = Grant {
            refresh: next.refresh.or(Some(refresh)),
            ..next
        };
        let mut claims = Claims::new();
        let id_token = &tokens.extra_fields().id_token;
        if let Some(id_token) = id_token {
            claims = self.verified(id_token, &OF_ID_TOKENS).await?;
            if subject(&claims)? != person {
                return Err(falsehood("the new ID token is for a different user"));
            }
        }
        let claims = self.with_groups(claims, grant, person, &known.metadata).await?;
        if id_token.is_none() && grant.has_groups && claim(&claims, &self.groups).is_none() {
            let why = "the identity provider issues ID tokens only at sign-in and its UserInfo response contains no \
                 groups, so the portal cannot recheck a user's groups: add the groups to the UserInfo response";
            return Err(Fault::Settings(why.into()));
        }
        Ok(claims)
    }

    /// Asks for new tokens.
    async fn refreshed(&self, refresh: &RefreshToken, scopes: &[Scope], metadata: &Metadata) -> Checked<Exchanged> {
        let send = |client: Client| async move {
            let request = client.exchange_refresh_token(refresh).add_scopes(scopes.to_vec());
            request.request_async(&self.http).await
        };
        self.exchange(metadata, send).await
    }

    /// Adds the claims of the user information, unless the groups are known already.
    async fn with_groups(
        &self,
        mut claims: Claims,
        grant: &Grant,
        person: &str,
        metadata: &Metadata,
    ) -> Checked<Claims> {
        let Some(url) = metadata
            .userinfo_endpoint
            .as_ref()
            .filter(|_| claim(&claims, &self.groups).is_none())
        else {
            return Ok(claims);
        };
        let (status, body) = self.http.get(url, Some(grant.access.secret())).await?;
        match status {
            200 => {}
            401 if grant.ends.is_some_and(|end| end <= Instant::now()) => {
                return Err(Fault::Ended(
                    "the access token has expired, and the identity provider did not issue a refresh token".into(),
                ));
            }
            401 | 403 => {
                return Err(Fault::Refused(format!(
                    "the identity provider responded with {status} for this user"
                )));
            }
            _ => return Err(Fault::Unanswered(format!("{url}: status {status}"))),
        }
        let more: Claims = serde_json::from_slice(&body)
            .map_err(|why| Fault::Unanswered(format!("{url}: the UserInfo response must be JSON: {why}")))?;
        if subject(&more)? != person {
            return Err(falsehood("the UserInfo response is for a different user (sub)"));
        }
        claims.extend(more);
        Ok(claims)
    }

    /// Reads a logout token (OpenID Connect Back-Channel Logout 1.0, section 2.6).
    pub(crate) async fn signed_out(&self, token: &str) -> Checked<SignedOut> {
        let claims = self.verified(token, &["iss", "aud"]).await?;
        let events = claims.get("events").and_then(Value::as_object);
        if !events.is_some_and(|events| events.contains_key(LOGOUT_EVENT)) || claims.contains_key("nonce") {
            return Err(falsehood("the token is not a logout token"));
        }
        check_age(&claims)?;
        let own = |name: &str| text(&claims, name).map(str::to_owned);
        let signed_out = SignedOut {
            subject: own("sub"),
            sid: own("sid"),
            id: own("jti").ok_or_else(|| falsehood("the logout token has no jti claim"))?,
        };
        if signed_out.subject.is_none() && signed_out.sid.is_none() {
            return Err(falsehood("the logout token does not identify a user or session"));
        }
        Ok(signed_out)
    }

    /// Returns how a person signs out of the provider, which then leads to `back`; `None` if it has no such page.
    pub(crate) fn end_of_session(&self, id_token: &str, back: &str) -> Option<Leaving> {
        let known = self.discovery.kept()?;
        let endpoint = known.metadata.end_session_endpoint.clone()?;
        let fields = [
            ("id_token_hint", id_token),
            ("client_id", &self.settings.client_id),
            ("post_logout_redirect_uri", back),
        ];
        Some(Leaving {
            endpoint,
            is_long: id_token.len() > MAX_HINT_BYTES,
            fields: fields.map(|(name, value)| (name, value.to_owned())),
        })
    }

    /// Has the provider revoke the tokens of a person who has signed out here (RFC 7009), if it supports that.
    pub(crate) async fn revoke(&self, grant: &Grant) -> Checked<()> {
        let known = self.discovery.known().await?;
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
            Some(secret) if !self.sends_secret_in_form(&known.metadata) => authorization = Some(basic(client, secret)),
            secret => {
                fields.push(("client_id", client));
                fields.extend(secret.as_ref().map(|secret| ("client_secret", &***secret)));
            }
        }
        match self.http.post(endpoint, &fields, authorization.as_deref()).await? {
            200 => Ok(()),
            status => Err(Fault::Unanswered(format!("{endpoint}: status {status}"))),
        }
    }

    /// Verifies a token for this desk. Keys are read again if the provider has replaced them.
    async fn verified(&self, token: &str, required: &[&str]) -> Checked<Claims> {
        let client = &self.settings.client_id;
        let known = self.discovery.known().await?;
        match verify(token, &known, client, required) {
            Err(Distrust::Key(_)) => {
                let renewed = self.discovery.renewed(MIN_AGE).await?;
                Ok(verify(token, &renewed, client, required)?)
            }
            verified => Ok(verified?),
        }
    }
}

/// Returns the header by which a client proves itself (RFC 6749, section 2.3.1).
fn basic(client: &str, secret: &str) -> Secret {
    let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
    let pair = Zeroizing::new(format!("{}:{}", encoded(client), encoded(secret)));
    format!("Basic {}", STANDARD.encode(pair.as_bytes())).into()
}

/// Returns an error of the provider with its explanation, in the characters that RFC 6749 allows.
fn explained(code: &str, description: Option<&String>) -> String {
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

/// Returns whether the provider has answered with this error.
fn is_error(why: &RequestTokenError<Fault, BasicErrorResponse>, error: &BasicErrorResponseType) -> bool {
    matches!(why, RequestTokenError::ServerResponse(answer) if answer.error() == error)
}

/// Explains an error of the token endpoint. Only some are about the person.
fn refused(why: RequestTokenError<Fault, BasicErrorResponse>) -> Fault {
    match why {
        RequestTokenError::ServerResponse(answer) => {
            let why = explained(answer.error().as_ref(), answer.error_description());
            let code = answer.error_description().and_then(|text| text.split(':').next());
            let is_busy = code == Some(ENTRA_IS_BUSY);
            match answer.error() {
                // Entra ID stops clients that ask too often with the error that stands for an ended sign-in (Microsoft identity platform,
                // breaking changes, AADSTS50196).
                BasicErrorResponseType::InvalidGrant if is_busy => Fault::Unanswered(why),
                // The token was revoked, has ended, or was replaced in an answer that was lost (RFC 6749, section 5.2).
                BasicErrorResponseType::InvalidGrant => Fault::Unconfirmed(why),
                BasicErrorResponseType::Extension(code) if FOR_PEOPLE.contains(&code.as_str()) => Fault::Ended(why),
                // Such as `temporarily_unavailable`.
                BasicErrorResponseType::Extension(_) => Fault::Unanswered(why),
                _ => Fault::Settings(format!("{why}. Check provider.client_id and the client secret")),
            }
        }
        RequestTokenError::Request(why) => why,
        // The text of the answer may have a token.
        _ => Fault::Unanswered("the identity provider's token endpoint returned an invalid response".into()),
    }
}
