//! A mock OpenID Connect provider on the loopback interface that can be made to misbehave. Users sign in without a
//! password.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use crypto::{Curve, SigningKey, sha256};
use serde_json::{Value, json};

pub const CLIENT_ID: &str = "cgs-desk";

/// The mock identity provider. Clones share the same state.
#[derive(Clone)]
pub struct MockProvider {
    pub issuer: String,
    state: Arc<Mutex<Behaviour>>,
}

/// The mock provider's configurable behaviour and state.
pub struct Behaviour {
    /// Each user's groups. A user without an entry does not belong to the organisation.
    pub groups: BTreeMap<String, Vec<&'static str>>,
    /// Whether UserInfo responses include groups.
    pub has_groups: bool,
    /// Whether all requests fail.
    pub is_down: bool,
    /// Claim overrides for subsequent ID tokens. A null value removes the claim.
    pub lies: Value,
    /// Header overrides for subsequent tokens.
    pub header: Value,
    /// Whether ID tokens are signed with an unpublished key.
    pub has_stolen_key: bool,
    /// The client secret that the provider requires.
    pub secret: Option<&'static str>,
    /// Whether the client is registered to send its secret in the form body, which the discovery document does not
    /// reveal (OpenID Connect Dynamic Client Registration 1.0, `token_endpoint_auth_method`).
    pub has_secret_in_form: bool,
    /// Number of token refreshes allowed before throttling, or `None` for no limit. Entra ID rejects the 15th identical
    /// request within five minutes (Microsoft identity platform, breaking changes, AADSTS50196).
    pub renewals_left: Option<u32>,
    /// Whether the provider issues single-use refresh tokens.
    pub has_refresh_tokens: bool,
    /// Tokens for which revocation was requested.
    pub revoked: Vec<String>,
    /// Artificial delay when refreshing or revoking tokens.
    pub delay: Duration,
    /// Whether a refresh that requests the `openid` scope returns an ID token. Entra ID returns none without that scope
    /// (Microsoft identity platform, authorization code flow, "Refresh the access token").
    pub renews_id_tokens: bool,
    /// Whether refresh requests that specify scopes are rejected. A server may decide that they exceed the granted
    /// scopes (RFC 6749, section 6).
    pub refuses_scopes: bool,
    /// Whether the provider rotates the refresh token but its response is lost.
    pub loses_answers: bool,
    /// The advertised lifetime of access tokens.
    pub token_seconds: u64,
    /// Whether all access tokens are treated as expired.
    pub has_ended_tokens: bool,
    key: Arc<SigningKey>,
    kid: u32,
    /// Maps each authorisation code to its user, nonce and PKCE challenge.
    codes: BTreeMap<String, (String, String, String)>,
    number: u32,
}

fn encode(value: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(value)
}

fn now() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs())
}

impl MockProvider {
    /// Starts the provider with the given users and their groups.
    pub async fn start(people: &[(&str, &[&'static str])]) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let groups = people.iter().map(|(person, groups)| ((*person).to_owned(), groups.to_vec()));
        let company = Self {
            issuer: format!("http://{}", listener.local_addr().unwrap()),
            state: Arc::new(Mutex::new(Behaviour {
                groups: groups.collect(),
                has_groups: true,
                is_down: false,
                lies: json!({}),
                header: json!({}),
                has_stolen_key: false,
                secret: None,
                has_secret_in_form: false,
                renewals_left: None,
                has_refresh_tokens: false,
                revoked: Vec::new(),
                delay: Duration::ZERO,
                renews_id_tokens: true,
                refuses_scopes: false,
                loses_answers: false,
                token_seconds: 300,
                has_ended_tokens: false,
                key: Arc::new(SigningKey::generate(Curve::P256).unwrap()),
                kid: 1,
                codes: BTreeMap::new(),
                number: 0,
            })),
        };
        let router = Router::new()
            .route("/.well-known/openid-configuration", get(discovery))
            .route("/keys", get(keys))
            .route("/token", post(token))
            .route("/revoke", post(revoke))
            .route("/userinfo", get(userinfo))
            .with_state(company.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        company
    }

    /// Locks the provider's behaviour so that a test can inspect or change it.
    pub fn behaviour(&self) -> MutexGuard<'_, Behaviour> {
        self.state.lock().unwrap()
    }

    /// Rotates the signing key and publishes only the new key.
    pub fn rotate(&self) {
        let mut behaviour = self.behaviour();
        behaviour.key = Arc::new(SigningKey::generate(Curve::P256).unwrap());
        behaviour.kid += 1;
    }

    /// Invalidates all authorisation codes and refresh tokens issued so far.
    pub fn invalidate_tokens(&self) {
        self.behaviour().codes.clear();
    }

    /// Signs a user in at the authorisation URL `address`. Returns the callback's query string.
    pub fn sign_in(&self, address: &str, person: &str) -> String {
        let query = address.split_once('?').unwrap().1;
        let field = |name: &str| {
            let value = query.split('&').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            value.unwrap_or_else(|| panic!("no {name} in {query}")).to_owned()
        };
        assert_eq!((field("response_type"), field("code_challenge_method")), ("code".into(), "S256".into()));
        let mut behaviour = self.behaviour();
        behaviour.number += 1;
        let code = format!("code-{}", behaviour.number);
        let begun = (person.to_owned(), field("nonce"), field("code_challenge"));
        behaviour.codes.insert(code.clone(), begun);
        let issuer = self.issuer.replace(':', "%3A").replace('/', "%2F");
        format!("code={code}&state={}&iss={issuer}", field("state"))
    }

    pub fn sign_token(&self, claims: &Value) -> String {
        let behaviour = self.behaviour();
        let mut header = json!({"alg": "ES256", "kid": behaviour.kid.to_string()});
        replace(&mut header, &behaviour.header);
        let signed = format!("{}.{}", encode(header.to_string().as_bytes()), encode(claims.to_string().as_bytes()));
        let stolen = SigningKey::generate(Curve::P256).unwrap();
        let key = if behaviour.has_stolen_key { &stolen } else { &*behaviour.key };
        format!("{signed}.{}", encode(&key.sign(signed.as_bytes()).unwrap()))
    }

    fn id_token(&self, person: &str, nonce: &str, access: &str) -> String {
        let mut claims = json!({
            "iss": self.issuer, "aud": CLIENT_ID, "sub": person, "name": format!("{person} of ada"), "nonce": nonce,
            "iat": now(), "exp": now() + 300, "sid": format!("sid-{person}"),
            "at_hash": encode(&sha256(access.as_bytes())[..16]),
        });
        replace(&mut claims, &self.behaviour().lies);
        self.sign_token(&claims)
    }
}

/// Overrides the fields of a JSON object. A null value removes the field.
fn replace(object: &mut Value, by: &Value) {
    for (name, value) in by.as_object().unwrap() {
        match value {
            Value::Null => drop(object.as_object_mut().unwrap().remove(name)),
            value => object[name] = value.clone(),
        }
    }
}

fn json_response(status: StatusCode, value: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

async fn discovery(State(company): State<MockProvider>) -> Response {
    if company.behaviour().is_down {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let issuer = &company.issuer;
    let document = json!({
        "issuer": issuer, "authorization_endpoint": format!("{issuer}/authorize"),
        "token_endpoint": format!("{issuer}/token"), "userinfo_endpoint": format!("{issuer}/userinfo"),
        "jwks_uri": format!("{issuer}/keys"), "end_session_endpoint": format!("{issuer}/end"),
        "revocation_endpoint": format!("{issuer}/revoke"),
        "authorization_response_iss_parameter_supported": true,
    });
    json_response(StatusCode::OK, &document)
}

async fn keys(State(company): State<MockProvider>) -> Response {
    let behaviour = company.behaviour();
    // An uncompressed EC point is a tag byte followed by x and y.
    let point = behaviour.key.public().point();
    let (x, y) = point[1..].split_at(32);
    let key = json!({"kty": "EC", "crv": "P-256", "kid": behaviour.kid.to_string(), "use": "sig", "x": encode(x), "y": encode(y)});
    json_response(StatusCode::OK, &json!({"keys": [key]}))
}

fn oauth_error(code: &str) -> Response {
    oauth_error_with_description(code, "Look it up.")
}

fn oauth_error_with_description(code: &str, why: &str) -> Response {
    let answer = json!({"error": code, "error_description": why});
    json_response(StatusCode::BAD_REQUEST, &answer)
}

/// Returns a form field without percent-decoding it, which none of the fields read here needs.
fn field(form: &str, name: &str) -> String {
    let value = form.split('&').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_default().to_owned()
}

impl Behaviour {
    /// Returns whether a request carries the client secret, if one is required.
    fn authenticates_client(&self, headers: &HeaderMap, form: &str) -> bool {
        if self.has_secret_in_form {
            let is_there = self.secret.is_none_or(|secret| field(form, "client_secret") == secret);
            return is_there && !headers.contains_key(header::AUTHORIZATION);
        }
        let expected = self.secret.map(|secret| format!("Basic {}", STANDARD.encode(format!("{CLIENT_ID}:{secret}"))));
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        expected.is_none() || given == expected.as_deref()
    }
}

/// Revokes a token (RFC 7009).
async fn revoke(State(company): State<MockProvider>, headers: HeaderMap, form: String) -> Response {
    let delay = company.behaviour().delay;
    tokio::time::sleep(delay).await;
    let mut behaviour = company.behaviour();
    if behaviour.is_down {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    if !behaviour.authenticates_client(&headers, &form) {
        return oauth_error("invalid_client");
    }
    let token = field(&form, "token");
    behaviour.codes.remove(&token);
    behaviour.revoked.push(token);
    StatusCode::OK.into_response()
}

async fn token(State(company): State<MockProvider>, headers: HeaderMap, form: String) -> Response {
    let field = |name: &str| field(&form, name);
    let refresh = field("refresh_token");
    let (person, nonce) = {
        let mut behaviour = company.behaviour();
        if behaviour.is_down {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        }
        if !behaviour.authenticates_client(&headers, &form) {
            return oauth_error("invalid_client");
        }
        if !refresh.is_empty()
            && let Some(left) = &mut behaviour.renewals_left
        {
            if *left == 0 {
                let why =
                    "AADSTS50196: The server terminated an operation because it encountered a client request loop.";
                return oauth_error_with_description("invalid_grant", why);
            }
            *left -= 1;
        }
        if behaviour.refuses_scopes && !refresh.is_empty() && !field("scope").is_empty() {
            return oauth_error("invalid_scope");
        }
        let Some((person, nonce, challenge)) =
            behaviour.codes.remove(&field("code")).or_else(|| behaviour.codes.remove(&refresh))
        else {
            return oauth_error("invalid_grant");
        };
        if refresh.is_empty() && encode(&sha256(field("code_verifier").as_bytes())) != challenge {
            return oauth_error("invalid_grant");
        }
        (person, nonce)
    };
    let access = format!("access-{person}");
    let id_token = company.id_token(&person, &nonce, &access);
    let mut tokens = json!({"access_token": access, "token_type": "Bearer"});
    let delay = {
        let mut behaviour = company.behaviour();
        if behaviour.loses_answers && !refresh.is_empty() {
            return StatusCode::BAD_GATEWAY.into_response();
        }
        tokens["expires_in"] = json!(behaviour.token_seconds);
        let asks_for_id_token = field("scope").split('+').any(|scope| scope == "openid");
        if refresh.is_empty() || behaviour.renews_id_tokens && asks_for_id_token {
            tokens["id_token"] = json!(id_token);
        }
        if behaviour.has_refresh_tokens {
            behaviour.number += 1;
            let next = format!("refresh-{}", behaviour.number);
            tokens["refresh_token"] = json!(next);
            behaviour.codes.insert(next, (person, nonce, String::new()));
        }
        behaviour.delay
    };
    if !refresh.is_empty() {
        tokio::time::sleep(delay).await;
    }
    json_response(StatusCode::OK, &tokens)
}

async fn userinfo(State(company): State<MockProvider>, headers: HeaderMap) -> Response {
    let behaviour = company.behaviour();
    if behaviour.is_down {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    }
    let token = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let person = token.and_then(|token| token.strip_prefix("Bearer access-")).unwrap_or_default();
    match behaviour.groups.get(person).filter(|_| !behaviour.has_ended_tokens) {
        Some(_) if !behaviour.has_groups => json_response(StatusCode::OK, &json!({"sub": person})),
        Some(groups) => json_response(StatusCode::OK, &json!({"sub": person, "groups": groups})),
        None => StatusCode::UNAUTHORIZED.into_response(),
    }
}
