//! Keys in Azure Key Vault and Managed HSM. Signing happens in the vault, so only digests and signatures are
//! transmitted.
//!
//! A key or certificate can have several versions, each of which is a different key. A reference without a version
//! means the latest version at the time of the request. Use [`resolve`] to pin it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base64::prelude::*;
use crypto::{Certificate, Curve, PublicKey, Zeroizing};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{ExternalKey, KeyReference, OpenKey, Result, SignerError, VaultReference, azure, http as client};

/// Maximum number of key versions that are listed for comparison.
const MAX_VERSIONS: usize = 16;

/// Maximum number of pages to read when listing versions. Each page holds 25 versions.
const MAX_PAGES: usize = 40;

const API_VERSION_PARAMETER: &str = "api-version=7.4";

/// Placeholder bearer token for emulators, which require a token but accept any value.
const EMULATOR_TOKEN: &str = "emulator";

/// Maps a vault's base URL to its tenant, for vaults in a different tenant from the current Azure login.
static TENANTS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// A specific version of a key in a vault.
#[derive(Debug)]
struct VaultKey {
    reference: VaultReference,
    public: PublicKey,
}

/// Opens a vault key, or the key that belongs to a vault certificate.
pub(crate) fn open(reference: &VaultReference) -> Result<OpenKey> {
    let answer = read(reference)?;
    if !reference.is_certificate {
        return key_from_response(reference, &answer);
    }
    let certificate = certificate_from_response(reference, &answer)?;
    let key = answer.get("kid").and_then(Value::as_str).and_then(|kid| reference.key(kid));
    let key = key.ok_or_else(|| unsuitable(reference, "the vault did not return the key for this certificate"))?;
    let public = certificate.public_key().map_err(|why| unsuitable(reference, why))?;
    let key = Arc::new(VaultKey { reference: key, public });
    let reference = KeyReference::Vault(version_from_response(reference, &answer)?);
    Ok(OpenKey { key, certificate: Some(certificate), reference })
}

/// Fetches a certificate from the vault.
pub(crate) fn certificate(reference: &VaultReference) -> Result<Certificate> {
    if !reference.is_certificate {
        return Err(unsuitable(reference, "this key has no certificate in the vault. Specify a certificate file"));
    }
    certificate_from_response(reference, &read(reference)?)
}

/// Pins `reference` to the version that it currently refers to.
pub(crate) fn resolve(reference: &VaultReference) -> Result<VaultReference> {
    match reference.version {
        Some(_) => Ok(reference.clone()),
        None => version_from_response(reference, &read(reference)?),
    }
}

/// Lists the versions of a key or certificate, newest first. The vault does not list versions chronologically, so all
/// pages must be read.
pub(crate) fn versions(reference: &VaultReference) -> Result<Vec<VaultReference>> {
    let newest = VaultReference { version: None, ..reference.clone() };
    let mut versions = Vec::new();
    let mut page = Some(String::new());
    for _ in 0..MAX_PAGES {
        let Some(parameters) = page else { break };
        let request = VaultRequest { parameters, ..VaultRequest::get(&newest, "/versions") };
        let answer = request.call()?;
        versions.extend(parse_versions_page(reference, &answer));
        page = next_page(&answer);
    }
    versions.sort_by_key(|(created, _)| std::cmp::Reverse(*created));
    versions.truncate(MAX_VERSIONS);
    Ok(versions.into_iter().map(|(_, version)| version).collect())
}

/// Parses one page of a version list into creation times and references.
fn parse_versions_page(reference: &VaultReference, answer: &Value) -> Vec<(Option<i64>, VaultReference)> {
    let listed = answer.get("value").and_then(Value::as_array).into_iter().flatten();
    let versions = listed.filter_map(|item| {
        let created = item.pointer("/attributes/created").and_then(Value::as_i64);
        let id = item.get(if reference.is_certificate { "id" } else { "kid" })?.as_str()?;
        let version = if reference.is_certificate { reference.certificate(id) } else { reference.key(id) };
        Some((created, version?))
    });
    versions.collect()
}

/// Returns the query parameters for the next page, if there is one. The rest of `nextLink` is ignored, because the
/// vault must not control where the access token is sent.
fn next_page(answer: &Value) -> Option<String> {
    let (_, query) = answer.get("nextLink")?.as_str()?.split_once('?')?;
    let parameters = query.split('&').filter(|parameter| !parameter.starts_with("api-version="));
    let parameters: String = parameters.map(|parameter| format!("&{parameter}")).collect();
    // Treat a `nextLink` without paging parameters as the end of the list, because following it would fetch the first
    // page again.
    Some(parameters).filter(|parameters| !parameters.is_empty())
}

/// Creates a new key in the vault.
pub(crate) fn generate(reference: &VaultReference) -> Result<OpenKey> {
    if reference.is_certificate || reference.version.is_some() {
        return Err(unsuitable(
            reference,
            "specify the new key as https://NAME.vault.azure.net/keys/KEY, without a version",
        ));
    }
    match read(reference) {
        Err(SignerError::NotFound(_)) => {}
        Ok(_) => {
            return Err(unsuitable(
                reference,
                "the vault already has a key with this name, and existing keys are never replaced",
            ));
        }
        Err(why) => return Err(why),
    }
    let kind = if reference.is_hsm() { "EC-HSM" } else { "EC" };
    let wanted = json!({ "kty": kind, "crv": Curve::P384.name(), "key_ops": ["sign", "verify"] });
    let answer = VaultRequest::post(reference, "/create", wanted).call()?;
    key_from_response(reference, &answer)
}

fn read(reference: &VaultReference) -> Result<Value> {
    VaultRequest::get(reference, "").call()
}

/// Returns a reference to the version that the vault returned in its response.
fn version_from_response(reference: &VaultReference, answer: &Value) -> Result<VaultReference> {
    let pointer = if reference.is_certificate { "/id" } else { "/key/kid" };
    let id = answer.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let version = if reference.is_certificate { reference.certificate(id) } else { reference.key(id) };
    version.ok_or_else(|| unsuitable(reference, "the vault did not return the key version"))
}

/// Parses the public key and version from a vault response. Later signatures use this version even if a newer one has
/// been created.
fn key_from_response(reference: &VaultReference, answer: &Value) -> Result<OpenKey> {
    let jwk = answer.get("key").unwrap_or(&Value::Null);
    let text = |name| jwk.get(name).and_then(Value::as_str);
    let curve = text("crv").and_then(Curve::named).ok_or_else(|| {
        let kind = client::one_line(text("kty").unwrap_or("unknown"));
        unsuitable(
            reference,
            format!("the key type is {kind}, but members must sign with EC keys, preferably on P-384"),
        )
    })?;
    let may = jwk.get("key_ops").and_then(Value::as_array);
    if may.is_some_and(|operations| !operations.iter().any(|operation| operation == "sign")) {
        return Err(unsuitable(reference, "the key's permitted operations do not include sign"));
    }
    let length = curve.signature_length() / 2;
    let coordinate = |name| -> Option<Vec<u8>> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text(name)?.trim_end_matches('=')).ok()?;
        Some([vec![0; length.checked_sub(bytes.len())?], bytes].concat())
    };
    let public =
        coordinate("x").zip(coordinate("y")).and_then(|(x, y)| PublicKey::from_coordinates(curve, &x, &y).ok());
    let public = public.ok_or_else(|| unsuitable(reference, "the vault did not return a valid public key"))?;
    let reference = version_from_response(reference, answer)?;
    let key = Arc::new(VaultKey { reference: reference.clone(), public });
    Ok(OpenKey { key, certificate: None, reference: KeyReference::Vault(reference) })
}

fn certificate_from_response(reference: &VaultReference, answer: &Value) -> Result<Certificate> {
    let der = answer.get("cer").and_then(Value::as_str).and_then(|text| BASE64_STANDARD.decode(text).ok());
    let der = der.ok_or_else(|| {
        unsuitable(reference, "the vault did not return a certificate. The certificate request may still be pending")
    })?;
    Certificate::from_der(&der).map_err(|why| unsuitable(reference, why))
}

impl ExternalKey for VaultKey {
    fn public(&self) -> &PublicKey {
        &self.public
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>> {
        self.sign_within(message, client::MAX_TOTAL_BACKOFF)
    }

    fn sign_within(&self, message: &[u8], limit: Duration) -> Result<Vec<u8>> {
        let curve = self.public.curve();
        let algorithm = match curve {
            Curve::P256 => "ES256",
            Curve::P384 => "ES384",
            Curve::P521 => "ES512",
        };
        let body = json!({ "alg": algorithm, "value": BASE64_URL_SAFE_NO_PAD.encode(curve.hash(message)) });
        let answer = VaultRequest::post(&self.reference, "/sign", body).within(limit).call()?;
        let signature = answer.get("value").and_then(Value::as_str).map(|text| text.trim_end_matches('='));
        let signature = signature.and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok()).unwrap_or_default();
        let wrong = |_| unsuitable(&self.reference, "the signature does not match the public key");
        self.public.verify(message, &signature).map_err(wrong)?;
        Ok(signature)
    }
}

fn unsuitable(reference: &VaultReference, why: impl ToString) -> SignerError {
    SignerError::Unsuitable { key: reference.to_string(), why: why.to_string() }
}

// Vault requests: authentication and error reporting.

/// A request for an operation on a vault key or certificate.
#[derive(Debug)]
struct VaultRequest {
    reference: VaultReference,
    method: Method,
    /// Path relative to the key or certificate, such as `/sign`.
    operation: &'static str,
    /// Additional query parameters, each preceded by `&`.
    parameters: String,
    body: Option<Value>,
    /// Maximum total backoff while the vault is overloaded.
    patience: Duration,
}

impl VaultRequest {
    fn get(reference: &VaultReference, operation: &'static str) -> Self {
        let reference = reference.clone();
        Self {
            reference,
            method: Method::GET,
            operation,
            parameters: String::new(),
            body: None,
            patience: client::MAX_TOTAL_BACKOFF,
        }
    }

    fn post(reference: &VaultReference, operation: &'static str, body: Value) -> Self {
        Self { method: Method::POST, body: Some(body), ..Self::get(reference, operation) }
    }

    /// Sends the request and returns the JSON response. Blocks until it completes.
    fn call(self) -> Result<Value> {
        client::wait(async move {
            let mut answer = self.send().await?;
            if answer.status == StatusCode::UNAUTHORIZED
                && let Some(scope) = self.reference.scope
            {
                // After a 401 response, retry once with a new access token. The cached token may have been revoked, or
                // issued by a tenant other than the vault's.
                let issuer = azure::forget(scope, self.tenant().as_deref());
                let wanted = answer.challenge.as_deref().and_then(azure::tenant_from_challenge);
                if let Some(wanted) = wanted.filter(|wanted| issuer.as_deref() != Some(wanted)) {
                    let mut tenants = TENANTS.lock();
                    tenants.insert(self.reference.base.clone(), wanted.to_owned());
                }
                answer = self.send().await?;
            }
            self.read(&answer)
        })
    }

    /// Limits the total time spent waiting for an overloaded vault.
    fn within(self, limit: Duration) -> Self {
        Self { patience: limit.min(client::MAX_TOTAL_BACKOFF), ..self }
    }

    /// Returns the vault's tenant if it differs from the tenant of the current Azure login.
    fn tenant(&self) -> Option<String> {
        TENANTS.lock().get(&self.reference.base).cloned()
    }

    async fn send(&self) -> Result<client::BufferedResponse> {
        let token = match self.reference.scope {
            Some(scope) => azure::token(scope, self.tenant().as_deref()).await?,
            None => Zeroizing::new(EMULATOR_TOKEN.to_owned()),
        };
        let url = format!("{}{}?{API_VERSION_PARAMETER}{}", self.reference, self.operation, self.parameters);
        let request = |client: &reqwest::Client| {
            let request = client.request(self.method.clone(), &url).bearer_auth(token.as_str());
            match &self.body {
                Some(body) => request.json(body),
                None => request,
            }
        };
        client::send(&self.reference.base, self.reference.is_local(), self.patience, request).await
    }

    fn read(&self, answer: &client::BufferedResponse) -> Result<Value> {
        let key = self.reference.to_string();
        let why = answer.error();
        match answer.status {
            StatusCode::OK => answer.json(&key),
            StatusCode::NOT_FOUND => Err(SignerError::NotFound(format!("{key} does not exist: {why}"))),
            StatusCode::UNAUTHORIZED => {
                let tenant = answer.challenge.as_deref().and_then(azure::tenant_from_challenge);
                let advice = tenant.map(|tenant| format!(" The vault only accepts sign-ins to tenant {tenant}"));
                Err(SignerError::Refused { key, why: why + &advice.unwrap_or_default() })
            }
            StatusCode::FORBIDDEN => Err(SignerError::Refused { key, why: why + &self.remedy(answer) }),
            status if status.is_server_error() => Err(SignerError::Unreachable { key, why }),
            _ => Err(SignerError::Refused { key, why }),
        }
    }

    /// Returns advice for an HTTP 403 response, which can be caused by the caller's roles, the caller's IP address or
    /// the key's state.
    fn remedy(&self, answer: &client::BufferedResponse) -> String {
        let message = answer.text("/error/message").unwrap_or_default();
        let cause = answer.text("/error/innererror/code").unwrap_or_default();
        let is_about = |words: &str| message.contains(words);
        match cause.as_str() {
            "ForbiddenByFirewall" | "ForbiddenByConnection" => {
                let address = message.lines().find(|line| line.starts_with("Client address:")).unwrap_or_default();
                let address = client::one_line(address);
                format!(" Allow this machine through the vault's firewall. {address}").trim_end().to_owned()
            }
            "KeyDisabled" | "KeyExpired" | "KeyNotYetValid" => {
                " To change a key's state or validity dates, use `az keyvault key set-attributes`".into()
            }
            "KeyOperationForbidden" => {
                " To change a key's permitted operations, use `az keyvault key set-attributes --ops`".into()
            }
            _ if is_about("perform action") || is_about("permission") || is_about("access policy") => {
                format!(" This operation requires the role {}", self.role())
            }
            _ => String::new(),
        }
    }

    /// Returns the least privileged Azure role that permits this operation.
    fn role(&self) -> &'static str {
        match self.operation {
            _ if self.reference.is_hsm() => "Managed HSM Crypto User, which is a local role on the HSM",
            "/create" => "Key Vault Crypto Officer",
            _ if self.reference.is_certificate => "Key Vault Certificate User",
            _ => "Key Vault Crypto User",
        }
    }
}

#[cfg(test)]
mod tests;
