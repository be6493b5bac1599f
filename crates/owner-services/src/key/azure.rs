//! Exportable keys in Azure Key Vault and Managed HSM.
//!
//! The wrapped data key is a Key Vault secret. A clean room reads the secret, obtains the KEK's private key by secure
//! key release, and unwraps the data key itself. Azure's clean rooms use the same arrangement with plain RSA-OAEP. That
//! cannot hold a key file with several keys, so the secret is wrapped with `RSA-OAEP-AES-KWP` instead.

mod address;
mod skr;
mod vault_error;

use base64::prelude::*;
use crypto::{KeyParts, Zeroizing, random_bytes, wrap};
use protocol::JsonFields;
use reqwest::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    GRANT_AGAIN,
    call::{Call, Reply},
};
use crate::{Cause, Endpoint, EntraApplication, Network, OwnerError, Result, Step};
use address::{KeyAddress, KeyVault};
use vault_error::VaultError;

const API_VERSION: &str = "api-version=7.4";

/// The bearer token that an emulator on loopback receives in place of the owner's Azure token.
const EMULATOR_TOKEN: &str = "emulator";

/// An RSA key that Azure releases to attested clean rooms, and the application with which a clean room signs in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReleasableKey {
    /// The key's URL, `https://NAME.vault.azure.net/keys/KEY`. Without a version, the latest version wraps the data key.
    pub key: Endpoint,
    /// The vault that stores the wrapped data key, or `None` for the key's own vault. A Managed HSM stores no secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_vault: Option<Endpoint>,
    /// The Azure Attestation provider that the key's release policy lists as its authority.
    pub attestation: Endpoint,
    /// The Entra application that trusts the clean room's ID token.
    pub application: EntraApplication,
}

impl ReleasableKey {
    /// Returns the key's name.
    ///
    /// # Errors
    /// Fails if the key's URL is malformed.
    pub fn name(&self) -> Result<&str> {
        Ok(KeyAddress::parse(&self.key)?.name)
    }

    /// Returns whether the key is in a Managed HSM, which has its own roles.
    pub fn is_managed_hsm(&self) -> bool {
        KeyAddress::parse(&self.key).is_ok_and(|key| key.vault.is_managed_hsm())
    }

    /// Returns the URL of the secret whose versions hold this key's wrapped data keys. The name depends only on the
    /// key's name, so that a clean room's role can be limited to this secret before any data is granted.
    ///
    /// # Errors
    /// Fails if an address is malformed, or if no vault that can store secrets is specified.
    pub fn secret_url(&self) -> Result<String> {
        let (key, secrets) = self.addresses()?;
        Ok(secrets.url(&key.secret_path()))
    }

    pub(super) fn check(&self) -> Result<()> {
        self.addresses()?;
        address::attestation_host(&self.attestation).map(drop)
    }

    /// Wraps `plaintext` and stores it with the owner's own sign-in. Returns the versions of the secret and the KEK.
    pub(super) async fn wrap(&self, network: &Network, plaintext: &str) -> Result<(String, String)> {
        let (key, secrets) = self.addresses()?;
        let token = self.owner_token(&key.vault).await?;
        let read = VaultRequest {
            step: Step::Wrap,
            vault: &key.vault,
            path: &key.path(key.version),
            token: &token,
            caller: "your Azure account",
            role: match key.vault.is_managed_hsm() {
                true => "Managed HSM Crypto User",
                false => "Key Vault Crypto User",
            },
            if_missing: "Check the key's URL, or create the key with the contract's setup script.",
        };
        let bundle = read.send(network, Method::GET, None).await?.json();
        let public_key = self.releasable_public_key(&bundle)?;
        let kek_version = address::version_in(bundle.pointer("/key/kid"));
        let kek_version = kek_version.ok_or_else(|| self.unsuitable("the vault did not report its version"))?;
        let wrapped = random_bytes()
            .map(Zeroizing::new)
            .and_then(|fresh| wrap::wrap_for(&public_key, &fresh, plaintext.as_bytes()))
            .map_err(|why| self.unsuitable(&why.to_string()))?;

        let token = self.owner_token(&secrets).await?;
        let write = VaultRequest {
            vault: &secrets,
            path: &key.secret_path(),
            token: &token,
            role: "Key Vault Secrets Officer",
            if_missing: "Check the vault's address.",
            ..read
        };
        let secret = json!({ "value": BASE64_STANDARD.encode(wrapped), "contentType": "cgs wrapped data key" });
        let stored = write.send(network, Method::PUT, Some(&secret)).await?.json();
        let version = address::version_in(stored.get("id")).ok_or_else(|| {
            let detail = format!("{} did not report the secret's version", secrets.endpoint);
            OwnerError::new(Step::Wrap, Cause::Refused, detail, "Check the vault's address.")
        })?;
        Ok((version, kek_version))
    }

    /// Signs in with a clean room's ID token, and unwraps one version of the secret with one version of the KEK.
    pub(super) async fn unwrap(
        &self,
        network: &Network,
        id_token: &str,
        version: &str,
        kek_version: &str,
    ) -> Result<Zeroizing<Vec<u8>>> {
        let (key, secrets) = self.addresses()?;
        if !signer::is_vault_name(version) || !signer::is_vault_name(kek_version) {
            return Err(OwnerError::invalid("the grant has an invalid version", GRANT_AGAIN));
        }
        network.check(&key.vault.endpoint).await?;
        network.check(&self.attestation).await?;
        let sign_in = |scope| self.application.access_token(network, Step::KeySignIn, id_token, scope);
        let mut token = sign_in(secrets.scope()).await?.text;
        let read = VaultRequest {
            step: Step::WrappedKey,
            vault: &secrets,
            path: &format!("{}/{version}", key.secret_path()),
            token: &token,
            caller: &format!("the application {}", self.application.client_id),
            role: "Key Vault Secrets User",
            if_missing: "Recover the secret, or provide the data again.",
        };
        let wrapped = read.send(network, Method::GET, None).await?.text("/value");
        let wrapped = wrapped.and_then(|text| BASE64_STANDARD.decode(&*text).ok());
        let wrapped = wrapped.ok_or_else(|| {
            let detail = format!("{} is not a wrapped data key", secrets.url(read.path));
            OwnerError::new(Step::WrappedKey, Cause::Refused, detail, GRANT_AGAIN)
        })?;

        if key.vault.scope() != secrets.scope() {
            token = sign_in(key.vault.scope()).await?.text;
        }
        let release = skr::Release {
            key: &key,
            version: kek_version,
            attestation: &self.attestation,
            client_id: &self.application.client_id,
            token: &token,
        };
        let kek = release.send(network).await?;
        wrap::unwrap_with_jwk(&kek, &wrapped).map_err(|why| {
            let detail = format!("the released key {} does not unwrap the secret: {why}", self.key);
            OwnerError::new(Step::Unwrap, Cause::Refused, detail, GRANT_AGAIN)
        })
    }

    /// Returns the KEK's address, and the vault that stores the secret.
    fn addresses(&self) -> Result<(KeyAddress<'_>, KeyVault)> {
        let key = KeyAddress::parse(&self.key)?;
        let secrets = match &self.secret_vault {
            Some(vault) => KeyVault::parse(vault)?,
            None => key.vault.clone(),
        };
        if secrets.is_managed_hsm() {
            return Err(OwnerError::invalid(
                format!("the Managed HSM {} cannot store the wrapped data key", secrets.endpoint),
                "Specify a key vault for it with --secret-vault.",
            ));
        }
        Ok((key, secrets))
    }

    async fn owner_token(&self, vault: &KeyVault) -> Result<Zeroizing<String>> {
        match vault.azure_scope {
            Some(scope) => self.application.owner_token(Step::KeySignIn, scope).await,
            None => Ok(Zeroizing::new(EMULATOR_TOKEN.to_owned())),
        }
    }

    /// Returns the public key in a vault's key bundle as PEM, after checking that a clean room can obtain the private key.
    fn releasable_public_key(&self, bundle: &Value) -> Result<String> {
        let field = |pointer| bundle.pointer(pointer).unwrap_or(&Value::Null);
        if field("/attributes/enabled") == false {
            let detail = format!("{} is disabled", self.key);
            return Err(OwnerError::new(Step::Wrap, Cause::Refused, detail, "Enable the key."));
        }
        if field("/key/kty") != "RSA-HSM" && field("/key/kty") != "RSA" {
            return Err(self.unsuitable("it is not an RSA key"));
        }
        if field("/attributes/exportable") != true {
            return Err(self.unsuitable("it is not exportable"));
        }
        let policy = field("/release_policy/data").as_str();
        let policy = policy.ok_or_else(|| self.unsuitable("it has no release policy"))?;
        if !lists_authority(policy, &address::attestation_host(&self.attestation)?) {
            let why = format!("its release policy does not list the authority {}", self.attestation);
            return Err(self.unsuitable(&why));
        }
        let jwk = json!({ "kty": "RSA", "n": field("/key/n"), "e": field("/key/e") });
        let public_key = KeyParts::from_jwk(&jwk).and_then(|parts| parts.to_pem());
        public_key.map_err(|why| self.unsuitable(&why.to_string()))
    }

    fn unsuitable(&self, why: &str) -> OwnerError {
        let detail = format!("a clean room could not use {}: {why}", self.key);
        let fix = "Use an exportable RSA-HSM key with the release policy from the contract's setup script.";
        OwnerError::new(Step::Wrap, Cause::Refused, detail, fix)
    }
}

/// Returns whether a base64url-encoded release policy trusts the attestation provider at `host`.
fn lists_authority(policy: &str, host: &str) -> bool {
    let policy = BASE64_URL_SAFE_NO_PAD.decode(policy.trim_end_matches('='));
    let policy: Value = serde_json::from_slice(&policy.unwrap_or_default()).unwrap_or_default();
    let rules = policy.list("anyOf").iter();
    rules
        .filter_map(|rule| rule.text("authority"))
        .map(|authority| authority.trim_start_matches("https://").trim_end_matches('/'))
        .any(|authority| authority.eq_ignore_ascii_case(host))
}

/// A request for a key or a secret, and the advice to give if the vault refuses it.
#[derive(Clone, Copy)]
struct VaultRequest<'a> {
    step: Step,
    vault: &'a KeyVault,
    path: &'a str,
    token: &'a str,
    /// The identity that `token` belongs to.
    caller: &'a str,
    /// The least privileged role that permits the request.
    role: &'a str,
    if_missing: &'a str,
}

impl VaultRequest<'_> {
    /// Returns the vault's response if it is successful.
    async fn send(&self, network: &Network, method: Method, body: Option<&Value>) -> Result<Reply> {
        let client = network.client(&self.vault.endpoint)?;
        let url = self.vault.url(self.path);
        let call = Call { step: self.step, server: &url, secrets: &[self.token] };
        let request = || {
            let request = client.request(method.clone(), format!("{url}?{API_VERSION}"));
            let request = request.bearer_auth(self.token).header("accept", "application/json");
            match body {
                Some(body) => request.json(body),
                None => request,
            }
        };
        let reply = call.send(request).await?;
        if reply.status.is_success() {
            return Ok(reply);
        }
        let error = VaultError::from_json(&reply.json());
        let fix = match reply.status {
            StatusCode::NOT_FOUND => self.if_missing.to_owned(),
            status => error.fix(status, self.caller, self.role),
        };
        Err(call.rejected(reply.status, &error.message, fix))
    }
}
