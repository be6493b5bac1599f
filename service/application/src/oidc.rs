//! The service's OpenID Connect issuer, which issues ID tokens to clean rooms and with which cloud providers can
//! federate. This module covers the discovery documents and issuer URLs.

mod owner_tokens;
mod rotation;
mod subjects;
mod token;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use handler::{ApiError, Caller, CallerPolicy, Input, Output, Request, Result, StoredJson, Table, UncheckedField};
use kv::Tx;
use protocol::{TenantIssuer, api::GeneratedKey, codes};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::{
    attested::{AttestedContext, AttestedResult},
    authorisation::{authorise, authorise_write},
    records::{self, MEMBERS_INFO, USERS_INFO},
    service_key::ServiceKey,
};
pub use owner_tokens::{access_grant, get_owner_identity};
pub use rotation::generate_key;
pub(crate) use rotation::{is_key_missing, published_keys, replace_stale_key};
pub(crate) use subjects::{FEDERATION, claim_subject};
pub use token::issue_token;

/// Placeholder for the required authorization endpoint, without which strict relying parties reject the discovery
/// document. Clean rooms request tokens with evidence, so there is no sign-in endpoint. Kubernetes issuers also use a
/// URN here.
const AUTHORIZATION_ENDPOINT: &str = "urn:cgs:attestation";

/// Maps a tenant ID to the issuer URL set by the tenant's members.
const MEMBER_ISSUERS: &str = "public:oidc_issuer.tenantid_issuer_url";

/// Maps a tenant ID to the issuer URL set by the tenant's users.
const USER_ISSUERS: &str = "public:oidc_issuer.user_tenantid_issuer_url";

/// Maximum length of an issuer URL, in bytes.
const MAX_URL_BYTES: usize = 2048;

/// The discovery document.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Discovery {
    issuer: String,
    /// A placeholder. Clean rooms request tokens by presenting evidence instead.
    authorization_endpoint: &'static str,
    jwks_uri: String,
    response_types_supported: &'static [&'static str],
    subject_types_supported: &'static [&'static str],
    id_token_signing_alg_values_supported: &'static [&'static str],
    /// The standard claims of the tokens.
    claims_supported: &'static [&'static str],
}

/// `GET /app/oidc/.well-known/openid-configuration`: returns the discovery document (OpenID Connect Discovery 1.0,
/// section 3).
pub fn get_discovery(tx: &mut Tx, _: &Caller, _: &Input) -> Result<Output<Discovery>> {
    let issuer = KEY.setting(tx, b"issuerUrl").unwrap_or_else(|| "{placeholder}".into());
    let jwks_uri = format!("{issuer}/keys");
    Output::from_body(&Discovery {
        issuer,
        authorization_endpoint: AUTHORIZATION_ENDPOINT,
        jwks_uri,
        response_types_supported: &["id_token"],
        subject_types_supported: &["public"],
        id_token_signing_alg_values_supported: &["RS256", "PS256"],
        claims_supported: &["aud", "exp", "iat", "iss", "jti", "nbf", "sub"],
    })
}

/// A JSON Web Key Set (RFC 7517).
#[derive(Debug, Serialize, JsonSchema)]
pub struct KeySet {
    keys: Vec<RsaJwk>,
}

/// An RSA key in a key set. `alg` is omitted so that strict relying parties accept both signing algorithms.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(inline)]
pub struct RsaJwk {
    #[serde(rename = "use")]
    purpose: &'static str,
    kty: &'static str,
    kid: String,
    e: String,
    n: String,
}

/// `GET /app/oidc/keys`: returns the JSON Web Key Set. It contains the current key, the next key during its waiting
/// period, and retired keys whose tokens may still be valid (D23).
///
/// # Errors
/// 405 `SigningKeyNotAvailable`
pub fn get_keys(tx: &mut Tx, _: &Caller, _: &Input, context: &mut AttestedContext) -> AttestedResult<KeySet> {
    // Owners fetch the key set right after they join, possibly before the primary's own replacement is committed.
    replace_stale_key(tx, context)?;
    let current = KEY.require_current(tx)?;
    let mut keys = vec![jwk(&current.kid, &current.public_pem)?];
    if let Some(next) = rotation::next_key(tx)? {
        keys.push(jwk(&next.pair.kid, &next.pair.public_pem)?);
    }
    for retired in rotation::valid_retired_keys(tx, now_seconds(context))? {
        keys.push(jwk(&retired.kid, &retired.public_pem)?);
    }
    Ok(Output::from_body(&KeySet { keys })?.into())
}

fn jwk(kid: &str, public_pem: &str) -> Result<RsaJwk> {
    let (n, e) = crypto::rsa_numbers(public_pem).map_err(|why| records::invalid_record("a signing key table", why))?;
    let text = |number: Vec<u8>| URL_SAFE_NO_PAD.encode(number);
    Ok(RsaJwk { purpose: "sig", kty: "RSA", kid: kid.to_owned(), e: text(e), n: text(n) })
}

// Issuer URLs.

/// The token issuer for the caller's tenant.
#[derive(JsonSchema)]
pub struct IssuerUrl {
    /// The issuer URL.
    #[schemars(url, length(max = MAX_URL_BYTES))]
    pub url: String,
}

/// The token issuers and the approved settings for tokens and keys.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Issuer {
    enabled: bool,
    /// The service's issuer URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    issuer_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant_data: Option<TenantIssuer>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["PS256", "RS256"]))]
    token_algorithm: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_lifetime_seconds: Option<StoredJson<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_waiting_seconds: Option<StoredJson<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_key: Option<GeneratedKey>,
}

/// `POST /app/oidc/setIssuerUrl`: sets the issuer URL for the caller's tenant. Any caller from that tenant can replace
/// it (S14).
///
/// # Errors
/// Any error from [`authorise_write`]; 400 `InvalidInput` (D4), `InvalidUrl` or `NoTenantId`.
pub fn set_issuer_url(tx: &mut Tx, caller: &Caller, request: Request<'_, UncheckedField<IssuerUrl>>) -> Result<Output> {
    authorise_write(tx, caller)?;
    let body = request.read()?;
    // Older API specifications call this field `issuerUrl` (D29).
    let url = body.get("url").or_else(|| body.get("issuerUrl")).and_then(Value::as_str);
    let url = url.ok_or_else(|| invalid("url is required and must be a string."))?;
    check_url(url)?;
    let message = "Cannot set issuer as tenantId information was not found in registered identity.";
    let tenant = tenant(tx, caller)?.ok_or_else(|| ApiError::bad_request(codes::NO_TENANT_ID, message))?;
    tx.put(issuer_table(caller), tenant, url.to_owned());
    Ok(Output::empty())
}

/// `POST /app/oidc/issuerInfo`: returns the issuer URLs for the service and the caller's tenant, the voted token and
/// key settings, and the next key if one is waiting to take over.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_issuer_info(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<Issuer>> {
    authorise(tx, caller)?;
    let mut tenant_data = None;
    if let Some(tenant_id) = tenant(tx, caller)?
        && let Some(issuer_url) = tx.text(issuer_table(caller), &tenant_id)
    {
        tenant_data = Some(TenantIssuer { tenant_id, issuer_url });
    }
    Output::from_body(&Issuer {
        enabled: KEY.is_enabled(tx),
        issuer_url: KEY.setting(tx, b"issuerUrl"),
        tenant_data,
        token_algorithm: KEY.setting(tx, b"tokenAlgorithm"),
        token_lifetime_seconds: seconds_setting(tx, b"maximumTokenLifetime"),
        key_waiting_seconds: seconds_setting(tx, b"keyWaitingTime"),
        next_key: rotation::next_key(tx)?.map(|next| next.summary()),
    })
}

/// Returns a voted issuer setting that is measured in seconds.
fn seconds_setting(tx: &mut Tx, name: &[u8]) -> Option<StoredJson<u64>> {
    let text = KEY.setting(tx, name)?;
    let value = text.parse::<u64>().map_or_else(|_| Value::from(text), Value::from);
    Some(StoredJson::from(&value))
}

fn issuer_table(caller: &Caller) -> &'static str {
    if caller.policy == CallerPolicy::MemberCert { MEMBER_ISSUERS } else { USER_ISSUERS }
}

/// Returns the caller's tenant. For a certificate, this is the registered tenant. For a token, it is the token's
/// tenant, which authorisation has already checked against the registration.
fn tenant(tx: &mut Tx, caller: &Caller) -> Result<Option<String>> {
    let registered = |tx: &mut Tx, table: &'static str, data: &str| -> Result<_> {
        let info = Table::<Value>::new(table).get(tx, &caller.id)?;
        Ok(info.and_then(|info| info.get(data)?.get("tenantId").cloned()))
    };
    let tenant = match caller.policy {
        CallerPolicy::MemberCert => registered(tx, MEMBERS_INFO, "member_data")?,
        CallerPolicy::UserCert => registered(tx, USERS_INFO, "user_data")?,
        _ => caller.tenant(),
    };
    Ok(tenant.and_then(|tenant| tenant.as_str().map(str::to_owned)).filter(|tenant| !tenant.is_empty()))
}

fn check_url(url: &str) -> Result {
    let scheme = url.split_once(':').map(|(scheme, _)| scheme);
    let Some(scheme @ ("http" | "https")) = scheme else {
        let scheme = scheme.unwrap_or("undefined");
        return Err(invalid(format!("Url should have http or https as its scheme but scheme is {scheme}.")));
    };
    let after_scheme = url.get(scheme.len()..).and_then(|rest| rest.strip_prefix("://")).unwrap_or_default();
    let host = after_scheme.split(['/', '?', '#']).next().unwrap_or_default();
    let plain = url.bytes().all(|byte| byte.is_ascii_graphic()) && url.len() <= MAX_URL_BYTES;
    if plain && !host.is_empty() { Ok(()) } else { Err(invalid(format!("{} is not a valid URL.", truncate_url(url)))) }
}

fn truncate_url(url: &str) -> String {
    url.chars().take(200).collect()
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::bad_request(codes::INVALID_URL, message)
}

/// Describes the key that signs ID tokens. Its settings table also holds the issuer settings.
const KEY: ServiceKey = ServiceKey {
    settings: "public:ccf.gov.oidc_issuer",
    table: Table::new("oidc_issuer.signing_keys"),
    not_enabled: (codes::OIDC_ISSUER_NOT_ENABLED, "Oidc issuer support has not been enabled."),
    not_generated: "Propose enable_oidc_issuer and generate signing key before attempting to fetch it.",
};

/// Returns the request time in seconds since the Unix epoch.
fn now_seconds(context: &AttestedContext) -> u64 {
    context.now() / 1000
}

#[cfg(test)]
mod tests;
