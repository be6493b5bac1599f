//! Transit keys in Vault and OpenBao, which share an HTTP API. The KEK never leaves the vault.

use std::{env, fs::File, path::Path, time::Duration};

use base64::prelude::*;
use crypto::Zeroizing;
use reqwest::{Client, Method, RequestBuilder, StatusCode, header::HeaderValue};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::call::{Call, Reply};
use crate::{Cause, Endpoint, Network, OwnerError, Result, Step};

/// Maximum time to wait for a token's revocation. The token expires within minutes anyway.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of a name or a mount path, in bytes.
const MAX_NAME_BYTES: usize = 256;
/// Maximum size of the file that holds the owner's token, in bytes.
const MAX_TOKEN_BYTES: u64 = 1 << 14;

/// A key in the transit engine of Vault or OpenBao, and the role with which a clean room uses it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TransitKey {
    /// The vault's address, which is also the audience of the ID token.
    pub vault: Endpoint,
    /// The namespace that contains both mounts, or `None` for the root namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The path at which the JWT auth method is mounted, without `auth/`.
    pub auth_mount: String,
    /// The JWT role with which a clean room signs in.
    pub role: String,
    /// The path at which the transit engine is mounted.
    pub transit_mount: String,
    /// The transit key's name.
    pub key: String,
}

impl TransitKey {
    /// Checks that no name can change the meaning of a request's URL.
    pub(super) fn check(&self) -> Result<()> {
        let url = self.vault.url();
        if url.query().is_some() || url.fragment().is_some() || self.vault.base().ends_with("/v1") {
            return Err(OwnerError::invalid(
                format!("the vault's address {} contains /v1, a query or a fragment", self.vault),
                "Use the same address as in VAULT_ADDR, such as https://vault.example:8200.",
            ));
        }
        check_name("transit key", &self.key, false)?;
        check_name("role", &self.role, false)?;
        check_name("auth mount", &self.auth_mount, true)?;
        check_name("transit mount", &self.transit_mount, true)?;
        let mut namespace = self.namespace.iter();
        namespace.try_for_each(|name| check_name("namespace", name.strip_suffix('/').unwrap_or(name), true))
    }

    /// Encrypts `plaintext` with the owner's `token`, and returns the ciphertext.
    pub(super) async fn wrap(&self, network: &Network, token: &str, plaintext: &str) -> Result<String> {
        let api = Api::new(self, network)?;
        let encoded = Zeroizing::new(BASE64_STANDARD.encode(plaintext));
        let secrets = [token, encoded.as_str()];
        let call = api.call(Step::Wrap, &secrets);
        api.require_key(call, token).await?;
        let path = self.path("encrypt");
        let body = json!({ "plaintext": *encoded });
        let reply = call.send(|| api.post(&path, Some(token), &body)).await?;
        if !reply.status.is_success() {
            let fix = match reply.status {
                StatusCode::FORBIDDEN => format!(
                    "Check that the transit key exists, and that your token is valid and has the capability update on \
                     {path}."
                ),
                _ => "Use a transit key of the default type, aes256-gcm96, without key derivation.".to_owned(),
            };
            return Err(rejected(call, &reply, fix));
        }
        let ciphertext = reply.text("/data/ciphertext");
        Ok(ciphertext.ok_or_else(|| call.unexpected("a ciphertext"))?.to_string())
    }

    /// Fails if the owner's `token` shows that the role is missing, or that it does not accept `subject`.
    pub(super) async fn check_role(&self, network: &Network, token: &str, subject: &str) -> Result<()> {
        let api = Api::new(self, network)?;
        let secrets = [token];
        let call = api.call(Step::Settings, &secrets);
        let path = format!("auth/{}/role/{}", self.auth_mount, self.role);
        let reply = call.send(|| api.request(Method::GET, &path, Some(token))).await?;
        let problem = match reply.status {
            StatusCode::NOT_FOUND => "does not exist",
            StatusCode::OK if excludes_subject(&reply.json(), subject) => "does not accept this contract's clean rooms",
            _ => return Ok(()),
        };
        let fix = "Run this contract's setup script, which must allow any trusted host.";
        Err(call.error(Cause::Refused, format!("{path} in {} {problem}", self.vault), fix))
    }

    /// Signs in with a clean room's ID token, and decrypts `ciphertext`.
    pub(super) async fn unwrap(
        &self,
        network: &Network,
        id_token: &str,
        ciphertext: &str,
    ) -> Result<Zeroizing<Vec<u8>>> {
        let api = Api::new(self, network)?;
        let token = api.sign_in(id_token).await?;
        let plaintext = api.decrypt(&token, id_token, ciphertext).await;
        // A failure is harmless, because the token never leaves this function.
        let revoke = api.post("auth/token/revoke-self", Some(&token), &json!({}));
        let _ = revoke.timeout(REVOKE_TIMEOUT).send().await;
        plaintext
    }

    fn path(&self, operation: &str) -> String {
        format!("{}/{operation}/{}", self.transit_mount, self.key)
    }
}

/// Returns whether a role lists its subjects literally, and `subject` is not among them.
fn excludes_subject(role: &Value, subject: &str) -> bool {
    let is_literal = role.pointer("/data/bound_claims_type").and_then(Value::as_str) == Some("string");
    let listed = role.pointer("/data/bound_claims/sub").and_then(Value::as_array);
    is_literal && listed.is_some_and(|listed| listed.iter().all(|allowed| allowed != subject))
}

/// A connection to the vault that holds a transit key.
struct Api<'a> {
    key: &'a TransitKey,
    client: Client,
}

impl<'a> Api<'a> {
    fn new(key: &'a TransitKey, network: &Network) -> Result<Self> {
        let client = network.client(&key.vault)?;
        Ok(Self { key, client })
    }

    fn call<'b>(&'b self, step: Step, secrets: &'b [&'b str]) -> Call<'b> {
        let server = self.key.vault.base();
        Call { step, server, secrets }
    }

    fn request(&self, method: Method, path: &str, token: Option<&str>) -> RequestBuilder {
        let url = format!("{}/v1/{path}", self.key.vault.base());
        // Vault Agent and Vault Proxy can be configured to require this header.
        let mut request = self.client.request(method, url).header("x-vault-request", "true");
        if let Some(namespace) = &self.key.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        if let Some(mut token) = token.and_then(|token| HeaderValue::from_str(token).ok()) {
            token.set_sensitive(true);
            request = request.header("x-vault-token", token);
        }
        request
    }

    fn post(&self, path: &str, token: Option<&str>, body: &Value) -> RequestBuilder {
        self.request(Method::POST, path, token).json(body)
    }

    /// Checks that encrypting will not create the key, as Vault does for a token with the capability `create`. A
    /// mistyped name would otherwise produce a grant that the clean room's role cannot decrypt.
    async fn require_key(&self, call: Call<'_>, token: &str) -> Result<()> {
        let path = self.key.path("keys");
        let reply = call.send(|| self.request(Method::GET, &path, Some(token))).await?;
        let fix = match reply.status {
            StatusCode::OK if reply.text("/data/name").is_some() => return Ok(()),
            // The plaintext is the next thing to be sent, so a server that is not a vault must be noticed now.
            StatusCode::OK => return Err(call.unexpected("a transit key")),
            StatusCode::FORBIDDEN if self.can_only_update(call, token).await? => return Ok(()),
            StatusCode::FORBIDDEN => format!(
                "Sign in with a token that has the capability read on {path}. For a key in a namespace, pass \
                 --vault-namespace."
            ),
            _ => format!(
                "The transit key {} was not found. Check the address, the mount and the name, or create the key with \
                 `vault write -f {path}`. For a key in a namespace, pass --vault-namespace.",
                self.key.key
            ),
        };
        Err(rejected(call, &reply, fix))
    }

    /// Returns whether the token can encrypt with an existing key, but cannot create a key by encrypting.
    async fn can_only_update(&self, call: Call<'_>, token: &str) -> Result<bool> {
        let body = json!({ "paths": [self.key.path("encrypt")] });
        let reply = call.send(|| self.post("sys/capabilities-self", Some(token), &body));
        let reply = reply.await?.json();
        let listed = reply.pointer("/data/capabilities").and_then(Value::as_array);
        let has = |name: &str| listed.is_some_and(|listed| listed.iter().any(|capability| capability == name));
        Ok(has("update") && !has("create"))
    }

    /// Exchanges an ID token for a vault token.
    async fn sign_in(&self, id_token: &str) -> Result<Zeroizing<String>> {
        let TransitKey { auth_mount, role, .. } = self.key;
        let secrets = [id_token];
        let call = self.call(Step::KeySignIn, &secrets);
        let path = format!("auth/{auth_mount}/login");
        let body = json!({ "role": role, "jwt": id_token });
        let reply = call.send(|| self.post(&path, None, &body)).await?;
        let fix = match reply.status {
            StatusCode::OK => {
                let token = reply.text("/auth/client_token");
                return token.ok_or_else(|| call.unexpected("a vault token"));
            }
            StatusCode::BAD_REQUEST => {
                format!(
                    "Compare the role {role} and auth/{auth_mount}/config with the contract's setup script, which must \
                     allow any trusted host."
                )
            }
            // Vault responds with 403 rather than 404 if the auth method is not mounted.
            _ => format!("Check the vault's address and namespace, and that JWT auth is enabled at auth/{auth_mount}."),
        };
        Err(rejected(call, &reply, fix))
    }

    async fn decrypt(&self, token: &str, id_token: &str, ciphertext: &str) -> Result<Zeroizing<Vec<u8>>> {
        let TransitKey { key, role, .. } = self.key;
        let secrets = [id_token, token];
        let call = self.call(Step::Unwrap, &secrets);
        let path = self.key.path("decrypt");
        let body = json!({ "ciphertext": ciphertext });
        let reply = call.send(|| self.post(&path, Some(token), &body)).await?;
        let fix = match reply.status {
            StatusCode::OK => {
                let encoded = reply.text("/data/plaintext");
                let plaintext = encoded.and_then(|text| BASE64_STANDARD.decode(&*text).ok());
                return plaintext.map(Zeroizing::new).ok_or_else(|| call.unexpected("a key"));
            }
            StatusCode::FORBIDDEN => format!("Give the role {role} a policy with the capability update on {path}."),
            _ => format!(
                "The transit key {key} was deleted or replaced, or its version is disabled. Restore the key, or provide \
                 the data again with your key service."
            ),
        };
        Err(rejected(call, &reply, fix))
    }
}

/// Creates the error for an unsuccessful response, whose body is `{"errors": [...]}`.
fn rejected(call: Call<'_>, reply: &Reply, fix: String) -> OwnerError {
    let body = reply.json();
    let Some(errors) = body.get("errors").and_then(Value::as_array) else {
        if reply.status == StatusCode::TEMPORARY_REDIRECT {
            // A standby node that cannot forward a request redirects it to the active node.
            let fix = "The server seems to be a standby node. Enable request forwarding, or grant the data again with \
                       an address that always reaches the active node.";
            return call.error(Cause::Unavailable, call.describe(reply.status, ""), fix);
        }
        return call.rejected(reply.status, "", "Check that the address belongs to Vault or OpenBao.");
    };
    let said = errors.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("; ");
    let outage = match reply.status {
        StatusCode::SERVICE_UNAVAILABLE => "Unseal the vault, or check that it has an active node, and try again.",
        StatusCode::PRECONDITION_FAILED => "Try again when the vault's replica has caught up.",
        status => return call.rejected(status, &said, fix),
    };
    call.error(Cause::Unavailable, call.describe(reply.status, &said), outage)
}

fn check_name(what: &str, name: &str, is_path: bool) -> Result<()> {
    let is_segment = |segment: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        segment.chars().all(is_allowed) && segment.chars().any(|c| c != '.')
    };
    if name.len() <= MAX_NAME_BYTES && name.split('/').all(is_segment) && (is_path || !name.contains('/')) {
        return Ok(());
    }
    let slashes = if is_path { ", with / only between parts" } else { "" };
    Err(OwnerError::invalid(
        format!("{name:?} is not a valid {what}"),
        format!("Use letters, digits, hyphens, underscores and dots{slashes}."),
    ))
}

/// Returns the owner's own token, from where the `vault` and `bao` commands keep it.
pub(super) fn owner_token() -> Result<Zeroizing<String>> {
    token_from(|name| env::var(name).ok())
}

pub(super) fn token_from(variable: impl Fn(&str) -> Option<String>) -> Result<Zeroizing<String>> {
    let set = |name| variable(name).filter(|value| !value.trim().is_empty());
    let from_file = || {
        let file = File::open(Path::new(&set("HOME")?).join(".vault-token")).ok()?;
        strict_input::text::read(file, MAX_TOKEN_BYTES).ok()
    };
    let token = set("VAULT_TOKEN").or_else(|| set("BAO_TOKEN")).or_else(from_file);
    let token = Zeroizing::new(token.unwrap_or_default());
    let detail = match token.trim() {
        "" => "no token was found in VAULT_TOKEN, BAO_TOKEN or ~/.vault-token",
        token if token.chars().all(|c| c.is_ascii_graphic()) => return Ok(Zeroizing::new(token.to_owned())),
        _ => "the token in VAULT_TOKEN, BAO_TOKEN or ~/.vault-token contains invalid characters",
    };
    let fix = "Run `vault login` or `bao login`, or set VAULT_TOKEN.";
    Err(OwnerError::new(Step::KeySignIn, Cause::Invalid, detail, fix))
}
