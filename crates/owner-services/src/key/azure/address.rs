//! The addresses of Azure's vaults and attestation providers.
//!
//! Only Azure's own host names and loopback are accepted. The owner's Azure token must reach no other server, and `skr`
//! resolves names and follows redirects itself, beyond the reach of [`crate::Network`].

use std::net::IpAddr;

use serde_json::Value;
use signer::is_vault_name;

use crate::{Endpoint, OwnerError, Result};

/// The token scope for an emulator on loopback, which is treated as a vault in the public cloud.
const EMULATOR_SCOPE: &str = "https://vault.azure.net/.default";
/// The domains of Azure Attestation in the public, US Government and China clouds.
const ATTESTATION_DOMAINS: [&str; 3] = [".attest.azure.net", ".attest.azure.us", ".attest.azure.cn"];
/// The suffix that turns a KEK's name into its secret's name.
const SECRET_SUFFIX: &str = "-data-keys";
/// Maximum length of the name of a key or a secret.
const MAX_NAME_CHARS: usize = 127;

/// A key vault or a Managed HSM.
#[derive(Clone)]
pub(super) struct KeyVault {
    /// The vault's URL, without a path.
    pub(super) endpoint: Endpoint,
    /// The scope of the vault's access tokens, or `None` for an emulator on loopback.
    pub(super) azure_scope: Option<&'static str>,
}

/// The parts of a key's URL.
pub(super) struct KeyAddress<'a> {
    pub(super) vault: KeyVault,
    pub(super) name: &'a str,
    pub(super) version: Option<&'a str>,
}

impl KeyVault {
    pub(super) fn parse(endpoint: &Endpoint) -> Result<Self> {
        let vault = Self::containing(endpoint).filter(|vault| vault.endpoint == *endpoint);
        vault.ok_or_else(|| {
            let fix = "Use an address such as https://NAME.vault.azure.net, without a path.";
            OwnerError::invalid(format!("{endpoint} is not the address of an Azure key vault"), fix)
        })
    }

    fn containing(object: &Endpoint) -> Option<Self> {
        let azure_scope = signer::vault_scope(&host_and_port(object));
        let endpoint = Endpoint::new(&object.url().origin().ascii_serialization(), object.ca()).ok()?;
        (azure_scope.is_some() || is_loopback(object)).then_some(Self { endpoint, azure_scope })
    }

    pub(super) fn scope(&self) -> &'static str {
        self.azure_scope.unwrap_or(EMULATOR_SCOPE)
    }

    pub(super) fn is_managed_hsm(&self) -> bool {
        self.scope().starts_with("https://managedhsm.")
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.endpoint.base())
    }
}

impl<'a> KeyAddress<'a> {
    pub(super) fn parse(key: &'a Endpoint) -> Result<Self> {
        let invalid = || {
            let fix = "Use a URL such as https://NAME.vault.azure.net/keys/KEY or \
                       https://NAME.managedhsm.azure.net/keys/KEY.";
            OwnerError::invalid(format!("{key} is not the URL of a key in Azure"), fix)
        };
        let vault = KeyVault::containing(key).ok_or_else(invalid)?;
        let parts: Vec<&str> = key.url().path().trim_matches('/').split('/').collect();
        let (name, version) = match *parts.as_slice() {
            ["keys", name] => (name, None),
            ["keys", name, version] => (name, Some(version)),
            _ => return Err(invalid()),
        };
        if !is_vault_name(name) || !version.is_none_or(is_vault_name) || key.url().query().is_some() {
            return Err(invalid());
        }
        if name.len() + SECRET_SUFFIX.len() > MAX_NAME_CHARS {
            let fix = format!("Use at most {} characters.", MAX_NAME_CHARS - SECRET_SUFFIX.len());
            return Err(OwnerError::invalid("the key's name is too long for its secret", fix));
        }
        Ok(Self { vault, name, version })
    }

    /// Returns the path of one version of the key, or of its latest version.
    pub(super) fn path(&self, version: Option<&str>) -> String {
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        format!("keys/{}{version}", self.name)
    }

    pub(super) fn secret_path(&self) -> String {
        format!("secrets/{}{SECRET_SUFFIX}", self.name)
    }
}

/// Checks the address of an attestation provider, and returns it in the form that `skr` expects.
pub(super) fn attestation_host(provider: &Endpoint) -> Result<String> {
    let host = host_and_port(provider);
    let is_azure = ATTESTATION_DOMAINS.iter().any(|domain| host.ends_with(domain));
    if (is_azure || is_loopback(provider)) && provider.base() == format!("https://{host}") {
        return Ok(host);
    }
    Err(OwnerError::invalid(
        format!("{provider} is not the address of an Azure Attestation provider"),
        "Use an address such as https://sharedweu.weu.attest.azure.net, without a path.",
    ))
}

/// Returns the endpoint's host, followed by its port unless that is 443.
pub(super) fn host_and_port(endpoint: &Endpoint) -> String {
    endpoint.url().authority().to_owned()
}

/// Returns the version at the end of an identifier such as `https://NAME.vault.azure.net/secrets/SECRET/VERSION`.
pub(super) fn version_in(identifier: Option<&Value>) -> Option<String> {
    let version = identifier?.as_str()?.splitn(6, '/').nth(5)?;
    is_vault_name(version).then(|| version.to_owned())
}

fn is_loopback(endpoint: &Endpoint) -> bool {
    let host = endpoint.url().host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(url: &str) -> Endpoint {
        Endpoint::new(url, None).unwrap()
    }

    #[test]
    fn key_url_determines_scope_and_secret() {
        let url = endpoint("https://Ada.vault.azure.net:443/keys/kek/0a1b/");
        let key = KeyAddress::parse(&url).unwrap();
        assert_eq!((key.name, key.version), ("kek", Some("0a1b")));
        assert_eq!(key.vault.scope(), "https://vault.azure.net/.default");
        let secret = key.vault.url(&key.secret_path());
        assert_eq!(secret, "https://ada.vault.azure.net/secrets/kek-data-keys");

        let url = endpoint("https://ada.managedhsm.azure.net/keys/kek");
        let hsm = KeyAddress::parse(&url).unwrap().vault;
        assert!(hsm.is_managed_hsm() && !key.vault.is_managed_hsm());
        assert_eq!(hsm.scope(), "https://managedhsm.azure.net/.default");
    }

    #[test]
    fn addresses_outside_azure_are_refused() {
        for url in [
            "https://vault.example/keys/kek",
            "https://ada.vault.azure.net.example/keys/kek",
            "https://ada.vault.azure.net:8443/keys/kek",
            "https://192.0.2.1/keys/kek",
            "https://ada.vault.azure.net/secrets/kek",
            "https://ada.vault.azure.net/keys/kek/1/release",
            "https://ada.vault.azure.net/keys/kek%2F1",
            "https://ada.vault.azure.net/keys/kek?x=1",
        ] {
            assert!(KeyAddress::parse(&endpoint(url)).is_err(), "{url}");
        }
        assert!(KeyVault::parse(&endpoint("https://ada.vault.azure.net/")).is_ok());
        assert!(KeyVault::parse(&endpoint("https://ada.vault.azure.net/secrets")).is_err());
        let provider = attestation_host(&endpoint("https://sharedweu.weu.attest.azure.net/"));
        assert_eq!(provider.unwrap(), "sharedweu.weu.attest.azure.net");
        for url in ["https://attest.example", "https://ada.weu.attest.azure.net/certs"] {
            assert!(attestation_host(&endpoint(url)).is_err(), "{url}");
        }
    }
}
