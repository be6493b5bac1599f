//! Mocks of the services that issue Azure access tokens.
//!
//! The mocks follow Microsoft's documentation, which the comments cite by short name. "Client credentials", "scopes"
//! and "error codes" are `v2-oauth2-client-creds-grant-flow.md`, `scopes-oidc.md` and `reference-error-codes.md` under
//! `docs/identity-platform` in MicrosoftDocs/entra-docs. "App Service" is
//! `articles/app-service/overview-managed-identity.md` in MicrosoftDocs/azure-docs.

use std::{
    collections::BTreeMap,
    time::{SystemTime, UNIX_EPOCH},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::http::{Reply, Request, Server};

/// Client ID of the only application whose federated assertions the mock accepts.
pub const CLIENT: &str = "11111111-aaaa";

/// Required parameters of a token request with a federated credential (see "client credentials", third case).
const REQUIRED: [&str; 5] = ["grant_type", "client_id", "scope", "client_assertion_type", "client_assertion"];

/// Creates a mock access token for `audience` that expires after `seconds`.
pub fn access_token(tenant: &str, audience: &str, seconds: i64) -> String {
    access_token_of(CLIENT, tenant, audience, seconds)
}

/// Creates an access token for the application `client`, with the claims of a v1.0 token
/// (`access-token-claims-reference.md`). Its signature is a placeholder.
fn access_token_of(client: &str, tenant: &str, audience: &str, seconds: i64) -> String {
    let claims = json!({
        "aud": audience, "iss": format!("https://sts.windows.net/{tenant}/"), "tid": tenant, "appid": client,
        "iat": now() - 1, "nbf": now() - 1, "exp": now() + seconds,
    });
    let [header, claims] = [json!({ "typ": "JWT", "alg": "RS256" }), claims].map(|part| part.to_string());
    format!("{}.{}.c2ln", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims))
}

/// Returns the claims of an access token.
pub fn claims(token: &str) -> Option<Value> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    serde_json::from_slice(&payload).ok()
}

pub fn now() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    i64::try_from(elapsed.as_secs()).unwrap()
}

/// Starts a mock Microsoft Entra token endpoint.
pub fn start() -> Server {
    Server::start(|request| {
        exchange(request, |_, client, _| {
            // Entra also returns this error for a few minutes after an issuer is registered
            // (`docs/workload-id/workload-identity-federation-considerations.md`).
            let message = "No matching federated identity record found for presented assertion.";
            (client != CLIENT).then(|| error_response(401, "invalid_client", 70_021, message))
        })
    })
}

/// Responds to a token request. `refusal` receives the tenant, the client ID and the assertion, and returns the error
/// response if the assertion is not accepted.
pub fn exchange(request: &Request, refusal: impl Fn(&str, &str, &str) -> Option<Reply>) -> Reply {
    let path = request.line.strip_prefix("POST /");
    let Some(tenant) = path.and_then(|path| path.strip_suffix("/oauth2/v2.0/token")) else {
        return (404, json!({})).into();
    };
    let is_form = request.header("content-type") == "application/x-www-form-urlencoded";
    let form = if is_form { parameters(&request.body) } else { BTreeMap::new() };
    if let Some(missing) = REQUIRED.iter().find(|name| !form.contains_key(**name)) {
        let message = format!("The request body must contain the following parameter: '{missing}'.");
        return error_response(400, "invalid_request", 900_144, &message);
    }
    let is_assertion = form["client_assertion_type"] == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
    if form["grant_type"] != "client_credentials" || !is_assertion || claims(&form["client_assertion"]).is_none() {
        return error_response(400, "invalid_request", 90_013, "The input from the user isn't valid.");
    }
    if let Some(refusal) = refusal(tenant, &form["client_id"], &form["client_assertion"]) {
        return refusal;
    }
    // "Including scopes for multiple resources will result in an error", and the `/.default` suffix is required (see
    // "client credentials").
    let resource = form["scope"].strip_suffix("/.default");
    let Some(resource) = resource.filter(|resource| !resource.contains(' ')) else {
        let message = format!("The scope {} is not valid.", form["scope"]);
        return error_response(400, "invalid_scope", 70_011, &message);
    };
    // "A trailing slash on the resource URI means the slash must be present when the token is requested" (see
    // "scopes"). The response reports expiry only as a relative lifetime (see "client credentials", successful
    // response).
    let token = access_token_of(&form["client_id"], tenant, resource, 3599);
    let answer = json!({ "token_type": "Bearer", "expires_in": 3599, "access_token": token });
    (200, answer).into()
}

/// Builds an Entra error response with a multi-line description (see "client credentials", error response).
pub fn error_response(status: u16, error: &str, code: u32, message: &str) -> Reply {
    let description = format!("AADSTS{code}: {message}\r\nTrace ID: 255d1aef\r\nTimestamp: 2026-01-09 02:02:12Z");
    let answer = json!({ "error": error, "error_description": description, "error_codes": [code] });
    (status, answer).into()
}

/// Starts a mock of the token endpoint that App Service provides to a process in `tenant`. It accepts only requests
/// with the secret header and all required parameters, and reports the token's expiry as a string (see "App Service",
/// REST endpoint reference).
pub fn start_app_service(tenant: &'static str, secret: &'static str) -> Server {
    Server::start(move |request| {
        let (_, query) = request.line.split_once('?').unwrap_or_default();
        let query = parameters(query);
        let is_known = request.header("x-identity-header") == secret;
        let is_current = query.get("api-version").is_some_and(|version| version == "2019-08-01");
        let Some(resource) = query.get("resource").filter(|_| is_known && is_current) else {
            return (400, json!({ "statusCode": 400, "message": "Bad Request" }));
        };
        let token = access_token(tenant, resource, 3600);
        let end = (now() + 3600).to_string();
        let answer = json!({
            "access_token": token, "expires_on": end, "resource": resource, "token_type": "Bearer",
            "client_id": query.get("client_id"),
        });
        (200, answer)
    })
}

/// Decodes the parameters of a form body or query string.
fn parameters(text: &str) -> BTreeMap<String, String> {
    let url = reqwest::Url::parse(&format!("http://localhost/?{text}")).unwrap();
    url.query_pairs().into_owned().collect()
}
