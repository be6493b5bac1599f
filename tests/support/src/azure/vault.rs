//! A mock Azure Key Vault.
//!
//! The mock follows Microsoft's documentation, which the comments cite by short name. "REST API" is the data plane
//! reference for version 7.4 (`keys.json` in Azure/azure-rest-api-specs). "Requests", "error codes" and "About keys"
//! are `authentication-requests-and-responses.md`, `rest-error-codes.md` and `about-keys-details.md` in
//! MicrosoftDocs/azure-security-docs.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
};

use aws_lc_rs::{
    digest::{self, Digest},
    signature::{self, EcdsaKeyPair},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use crypto::{
    Certificate, Curve, PublicKey, SigningKey,
    issue::{Validity, self_signed},
};
use serde_json::{Value, json};

use super::entra;
use crate::http::{Reply, Request, Server};

/// Base URL used in all key and certificate identifiers, regardless of where the mock listens.
const HOST: &str = "https://ada.vault.azure.net";
/// Audience that access tokens must have.
const RESOURCE: &str = "https://vault.azure.net";
/// Creation time of a key's first version, in seconds since the Unix epoch. Each later version is created one day after
/// the previous one.
const FIRST_VERSION_TIME: i64 = 1_700_000_000;
/// Number of versions per page. "If not specified the service will return up to 25 results" (REST API, Get Key
/// Versions).
const PAGE: usize = 25;

pub struct Vault {
    server: Server,
    content: Arc<Mutex<VaultState>>,
}

#[derive(Default)]
struct VaultState {
    /// The versions of each key, oldest first.
    keys: BTreeMap<String, Vec<Version>>,
    /// The names of deleted keys.
    deleted: BTreeSet<String>,
    /// Canned responses for the next requests, returned regardless of what is requested.
    refusals: VecDeque<Reply>,
    /// The tenant whose access tokens are accepted. If `None`, the mock acts as an emulator and accepts any token.
    tenant: Option<String>,
}

struct Version {
    id: String,
    created: i64,
    key: SigningKey,
    certificate: Option<Certificate>,
    /// Error code and message to return instead of a signature, if signing is forbidden.
    defect: Option<(&'static str, &'static str)>,
}

impl Vault {
    pub fn start() -> Self {
        let content: Arc<Mutex<VaultState>> = Arc::default();
        let served = content.clone();
        Self { server: Server::start(move |request| served.lock().unwrap().answer(request)), content }
    }

    pub fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.server.url)
    }

    /// Returns and clears the requests received so far.
    pub fn requests(&self) -> Vec<Request> {
        self.server.requests()
    }

    fn content(&self) -> MutexGuard<'_, VaultState> {
        self.content.lock().unwrap()
    }

    /// Creates a key, or rotates it if it already exists. Returns the new version.
    pub fn add_key(&self, name: &str, curve: Curve) -> String {
        self.content().add(name, SigningKey::generate(curve).unwrap(), None)
    }

    /// Creates a certificate, or renews it if it already exists, and returns the new version. "When a Key Vault
    /// certificate is created, an addressable key and secret are also created with the same name" (About certificates),
    /// and "each new version is a new certificate" (About renewal).
    pub fn add_certificate(&self, name: &str) -> String {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = self_signed(&key, name, &[], Validity { from: FIRST_VERSION_TIME, days: 3650 }).unwrap();
        self.content().add(name, key, Some(certificate))
    }

    pub fn public_key(&self, name: &str) -> PublicKey {
        self.content().keys[name].last().unwrap().key.public().clone()
    }

    pub fn certificate(&self, name: &str) -> Certificate {
        self.content().keys[name].last().unwrap().certificate.clone().unwrap()
    }

    /// Disables a key. Key Vault forbids signing with a key that is disabled or outside its validity period (About
    /// keys, key attributes).
    pub fn disable(&self, name: &str) {
        self.restrict(name, "KeyDisabled", "Operation sign is not allowed on a disabled key.");
    }

    /// Removes `sign` from a key's permitted operations (About keys, key operations). The resulting error is taken from
    /// `sdk/security/keyvault/TROUBLESHOOTING.md` in Azure/azure-sdk-for-go.
    pub fn forbid_signing(&self, name: &str) {
        self.restrict(name, "KeyOperationForbidden", "Operation sign is not permitted on this key.");
    }

    fn restrict(&self, name: &str, code: &'static str, message: &'static str) {
        let mut content = self.content();
        let newest = content.keys.get_mut(name).unwrap().last_mut().unwrap();
        newest.defect = Some((code, message));
    }

    /// Soft-deletes a key. Its name cannot be reused while the key is still recoverable (`soft-delete-overview.md`).
    pub fn delete(&self, name: &str) {
        let mut content = self.content();
        content.keys.remove(name).unwrap();
        content.deleted.insert(name.to_owned());
    }

    /// Queues canned responses for the next requests.
    pub fn refuse_next(&self, replies: impl IntoIterator<Item = Reply>) {
        self.content().refusals.extend(replies);
    }

    /// Makes the mock accept only vault access tokens issued by `tenant`.
    pub fn require_sign_in(&self, tenant: &str) {
        self.content().tenant = Some(tenant.to_owned());
    }
}

/// Builds an error response in Key Vault's format (see "Requests").
pub fn error(status: u16, code: &str, message: &str, inner: Option<&str>) -> Reply {
    let mut error = json!({ "code": code, "message": message });
    if let Some(inner) = inner {
        error["innererror"] = json!({ "code": inner });
    }
    (status, json!({ "error": error })).into()
}

/// Builds the response for a throttled request (see "error codes", HTTP 429).
pub fn throttled() -> Reply {
    error(429, "Throttled", "Request was not processed because too many requests were received.", None)
}

impl VaultState {
    fn add(&mut self, name: &str, key: SigningKey, certificate: Option<Certificate>) -> String {
        let versions = self.keys.entry(name.to_owned()).or_default();
        let number = versions.len();
        // Derive the version ID by hashing the version number, so that sorting versions by ID does not order them by
        // time.
        let id = hex::encode(&crypto::sha256(&number.to_be_bytes())[..16]);
        let created = FIRST_VERSION_TIME + i64::try_from(number).unwrap() * 86_400;
        versions.push(Version { id: id.clone(), created, key, certificate, defect: None });
        id
    }

    fn answer(&mut self, request: &Request) -> Reply {
        if let Some(refusal) = self.refusals.pop_front() {
            return refusal;
        }
        if let Some(refusal) = reject_request(self.tenant.as_deref(), request) {
            return refusal;
        }
        let (method, path, parameters) = parse_line(request);
        match (method, path.split('/').skip(1).collect::<Vec<_>>().as_slice()) {
            ("GET", [kind @ ("keys" | "certificates"), name, "versions"]) => {
                let start = parameters.get("$skiptoken").map_or(0, |start| start.parse().unwrap());
                self.list(kind, name, start)
            }
            ("GET", ["keys", name, version @ ..]) => {
                self.with_version(name, version, |found| (200, found.key_bundle(name)).into())
            }
            ("GET", ["certificates", name, version @ ..]) => {
                self.with_version(name, version, |found| match &found.certificate {
                    Some(certificate) => (200, found.certificate_bundle(name, certificate)).into(),
                    None => missing("certificate", name),
                })
            }
            ("POST", ["keys", name, "create"]) if self.deleted.contains(*name) => {
                let message = format!(
                    "Key {name} is currently in a deleted but recoverable state, and its name cannot be reused; in this state, the \
                     key can only be recovered or purged."
                );
                error(409, "Conflict", &message, Some("ObjectIsDeletedButRecoverable"))
            }
            ("POST", ["keys", name, "create"]) => {
                // "If the named key already exists, Azure Key Vault creates a new version of the key" (REST API, Create Key).
                assert_eq!(request.body, r#"{"kty":"EC","crv":"P-384","key_ops":["sign","verify"]}"#);
                self.add(name, SigningKey::generate(Curve::P384).unwrap(), None);
                self.with_version(name, &[], |found| (200, found.key_bundle(name)).into())
            }
            ("POST", ["keys", name, version, "sign"]) => {
                let body: Value = serde_json::from_str(&request.body).unwrap();
                self.with_version(name, &[*version], |found| found.sign(&body, name))
            }
            _ => error(404, "NotFound", "Resource not found.", None),
        }
    }

    /// Responds using the requested key version, or the latest if none is given: "If this parameter is not specified,
    /// the latest version of the key is returned" (REST API, Get Key).
    fn with_version(&self, name: &str, version: &[&str], answer: impl Fn(&Version) -> Reply) -> Reply {
        let versions = self.keys.get(name).into_iter().flatten();
        let found = versions.rev().find(|known| version.first().is_none_or(|wanted| *wanted == known.id));
        found.map_or_else(|| missing("key", name), answer)
    }

    /// Returns one page of versions in non-chronological order, with a link to the next page (REST API, Get Key
    /// Versions and Get Certificate Versions).
    fn list(&self, kind: &str, name: &str, start: usize) -> Reply {
        let mut versions: Vec<_> = self.keys.get(name).into_iter().flatten().collect();
        versions.sort_by_key(|version| &version.id);
        let end = start + PAGE;
        let next = (end < versions.len())
            .then(|| format!("{HOST}:443/{kind}/{name}/versions?api-version=7.4&$skiptoken={end}&maxresults={PAGE}"));
        let page = versions.into_iter().skip(start).take(PAGE).map(|version| {
            let id = format!("{HOST}/{kind}/{name}/{}", version.id);
            json!({ if kind == "keys" { "kid" } else { "id" }: id, "attributes": version.attributes() })
        });
        (200, json!({ "value": page.collect::<Vec<_>>(), "nextLink": next })).into()
    }
}

/// Splits a request line into its method, path and query parameters.
pub fn parse_line(request: &Request) -> (&str, &str, BTreeMap<&str, &str>) {
    let (line, query) = request.line.split_once('?').unwrap_or((&request.line, ""));
    let (method, path) = line.split_once(' ').unwrap();
    let parameters = query.split('&').filter_map(|pair| pair.split_once('='));
    (method, path, parameters.collect())
}

/// Applies the checks that precede every operation. If `tenant` is `None`, any bearer token is accepted.
pub fn reject_request(tenant: Option<&str>, request: &Request) -> Option<Reply> {
    if let Some(refusal) = reject_authorization(tenant, request.header("authorization")) {
        return Some(refusal);
    }
    let (method, _, parameters) = parse_line(request);
    // The API version is mandatory: "There is no default" (see "Requests", supported versions).
    if parameters.get("api-version") != Some(&"7.4") {
        let message = "The request URI contains an invalid api-version.";
        return Some(error(400, "BadParameter", message, None));
    }
    // "The request body content type must be application/json", and "the Accept request header must contain" it (requests).
    let is_json = method == "GET" || request.header("content-type") == "application/json";
    let is_supported = is_json && request.header("accept").contains("application/json");
    (!is_supported).then(|| error(400, "BadParameter", "The media type is not supported.", None))
}

/// "When an access token is not supplied, or when the service does not accept a token, an HTTP 401 error is returned to
/// the client and includes the WWW-Authenticate header" (requests).
pub fn reject_authorization(tenant: Option<&str>, authorization: &str) -> Option<Reply> {
    let why = reject_token(tenant, authorization)?;
    let authority = format!("https://login.microsoftonline.com/{}", tenant.unwrap_or("common"));
    let challenge = format!("Bearer authorization=\"{authority}\", resource=\"{RESOURCE}\"");
    Some(error(401, "Unauthorized", &why, None).with_header("WWW-Authenticate", &challenge))
}

/// Returns the reason for rejecting an access token, if any, such as "The token lacks the correct resource" or "The
/// token is expired" (see "error codes", HTTP 401).
fn reject_token(tenant: Option<&str>, authorization: &str) -> Option<String> {
    let Some(token) = authorization.strip_prefix("Bearer ") else {
        return Some("AKV10000: Request is missing a Bearer or PoP token.".to_owned());
    };
    let tenant = tenant?;
    let claims = entra::claims(token).unwrap_or_default();
    let audience = claims["aud"].as_str().unwrap_or_default();
    if audience != RESOURCE {
        let message = format!("AKV10022: Invalid audience. Expected {RESOURCE}, found: {audience}.");
        return Some(message);
    }
    if claims["tid"] != tenant {
        return Some("AKV10032: Invalid issuer.".to_owned());
    }
    let is_expired = claims["exp"].as_i64().is_none_or(|end| end <= entra::now());
    is_expired.then(|| "The token is expired.".to_owned())
}

fn missing(kind: &str, name: &str) -> Reply {
    let code = if kind == "key" { "KeyNotFound" } else { "CertificateNotFound" };
    let message = format!("A {kind} with (name/id) {name} was not found in this key vault.\nSecond line.");
    error(404, code, &message, None)
}

impl Version {
    fn has_defect(&self, wanted: &str) -> bool {
        self.defect.is_some_and(|(code, _)| code == wanted)
    }

    fn attributes(&self) -> Value {
        let is_enabled = !self.has_defect("KeyDisabled");
        json!({ "enabled": is_enabled, "created": self.created, "updated": self.created })
    }

    /// Returns the public key and its identifier (REST API, KeyBundle). Coordinates are padded to their full length
    /// (RFC 7518 section 6.2.1).
    fn key_bundle(&self, name: &str) -> Value {
        let mut key = self.key.public().to_jwk();
        key.insert("kid".to_owned(), format!("{HOST}/keys/{name}/{}", self.id).into());
        let may_sign = !self.has_defect("KeyOperationForbidden");
        let operations = if may_sign { json!(["sign", "verify"]) } else { json!(["verify"]) };
        key.insert("key_ops".to_owned(), operations);
        json!({ "key": key, "attributes": self.attributes() })
    }

    /// Returns the certificate with its certificate, key and secret identifiers (REST API, CertificateBundle).
    fn certificate_bundle(&self, name: &str, certificate: &Certificate) -> Value {
        let [id, kid, sid] =
            ["certificates", "keys", "secrets"].map(|kind| format!("{HOST}/{kind}/{name}/{}", self.id));
        let cer = STANDARD.encode(certificate.der());
        json!({ "id": id, "kid": kid, "sid": sid, "cer": cer, "attributes": self.attributes() })
    }

    /// Signs a digest: "Key Vault doesn't support hashing of content as part of signature creation" (About keys). The signature is
    /// r ‖ s, as in JWS.
    fn sign(&self, body: &Value, name: &str) -> Reply {
        if let Some((code, message)) = self.defect {
            return error(403, "Forbidden", message, Some(code));
        }
        let (wanted, hash, format) = match self.key.curve() {
            Curve::P256 => ("ES256", &digest::SHA256, &signature::ECDSA_P256_SHA256_FIXED_SIGNING),
            Curve::P384 => ("ES384", &digest::SHA384, &signature::ECDSA_P384_SHA384_FIXED_SIGNING),
            Curve::P521 => ("ES512", &digest::SHA512, &signature::ECDSA_P521_SHA512_FIXED_SIGNING),
        };
        let value = URL_SAFE_NO_PAD.decode(body["value"].as_str().unwrap()).unwrap();
        let Ok(digest) = Digest::import_less_safe(&value, hash) else {
            return error(400, "BadParameter", "Invalid length of value.", None);
        };
        if body["alg"] != wanted {
            return error(400, "BadParameter", "Key and signing algorithm are incompatible.", None);
        }
        let key = EcdsaKeyPair::from_pkcs8(format, &self.key.to_pkcs8_der().unwrap()).unwrap();
        let signature = URL_SAFE_NO_PAD.encode(key.sign_digest(&digest).unwrap());
        (200, json!({ "kid": format!("{HOST}/keys/{name}/{}", self.id), "value": signature })).into()
    }
}
