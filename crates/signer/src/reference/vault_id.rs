//! Identifiers of keys and certificates in Azure Key Vault, as printed by `az keyvault`.

use super::malformed;
use crate::Result;

/// Substring that identifies a Managed HSM host name.
const MANAGED_HSM_MARKER: &str = ".managedhsm.";

const CERTIFICATES: &str = "/certificates/";

const MAX_NAME_CHARS: usize = 127;

/// Allowed vault host name suffixes, each with the scope of its access token. Access tokens are never sent to any other
/// host.
const CLOUDS: [(&str, &str); 6] = [
    (".vault.azure.net", "https://vault.azure.net/.default"),
    (".vault.azure.cn", "https://vault.azure.cn/.default"),
    (".vault.usgovcloudapi.net", "https://vault.usgovcloudapi.net/.default"),
    (".managedhsm.azure.net", "https://managedhsm.azure.net/.default"),
    (".managedhsm.azure.cn", "https://managedhsm.azure.cn/.default"),
    (".managedhsm.usgovcloudapi.net", "https://managedhsm.usgovcloudapi.net/.default"),
];

/// A reference to a key or certificate in Azure Key Vault or Managed HSM. A loopback URL (`http://127.0.0.1:PORT`)
/// refers to an emulator, which is never sent an Azure access token.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{base}/{}", self.path())]
pub struct VaultReference {
    /// Base URL of the vault, without a trailing slash.
    pub(crate) base: String,
    /// Scope of the access token for this vault, or `None` for an emulator.
    pub(crate) scope: Option<&'static str>,
    pub(crate) is_certificate: bool,
    pub(crate) name: String,
    pub(crate) version: Option<String>,
}

impl VaultReference {
    /// Returns the path of the key or certificate, without a leading slash.
    pub(crate) fn path(&self) -> String {
        let kind = if self.is_certificate { "certificates" } else { "keys" };
        let version = self.version.as_ref().map(|version| format!("/{version}")).unwrap_or_default();
        format!("{kind}/{}{version}", self.name)
    }

    /// Returns whether the vault has a loopback URL.
    pub(crate) fn is_local(&self) -> bool {
        self.base.starts_with("http://")
    }

    /// Returns whether the vault is a Managed HSM, which stores no certificates and has its own set of roles.
    pub(crate) fn is_hsm(&self) -> bool {
        self.base.contains(MANAGED_HSM_MARKER)
    }

    /// Returns a reference to the key with the identifier `kid` in this vault.
    pub(crate) fn key(&self, kid: &str) -> Option<Self> {
        self.with_identifier(kid, "/keys/")
    }

    /// Returns a reference to the certificate with the identifier `id` in this vault.
    pub(crate) fn certificate(&self, id: &str) -> Option<Self> {
        self.with_identifier(id, CERTIFICATES)
    }

    /// Builds a reference from the name and version in a vault identifier. The identifier's host is ignored, because
    /// access tokens are sent to the reference's base URL.
    fn with_identifier(&self, id: &str, kind: &str) -> Option<Self> {
        let (_, path) = id.split_once(kind)?;
        let (name, version) = path.split_once('/')?;
        let is_certificate = kind == CERTIFICATES;
        let found = || Self { is_certificate, name: name.into(), version: Some(version.into()), ..self.clone() };
        (is_vault_name(name) && is_vault_name(version)).then(found)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let refuse = |why: &str| malformed(text, why);
        let form = "use the form https://NAME.vault.azure.net/keys/KEY or …/certificates/CERTIFICATE, optionally \
             followed by a version";
        let (scheme, rest) = text.split_once("://").ok_or_else(|| refuse(form))?;
        let (host, path) = rest.split_once('/').ok_or_else(|| refuse(form))?;
        let host = host.to_ascii_lowercase();
        let (base, scope) = match (scheme.to_ascii_lowercase().as_str(), vault_scope(&host)) {
            ("https", Some(scope)) => (format!("https://{host}"), Some(scope)),
            ("http", None) if is_loopback_host(&host) => (format!("http://{host}"), None),
            _ => {
                return Err(refuse("expected an Azure Key Vault URL such as https://NAME.vault.azure.net"));
            }
        };
        let mut parts = path.trim_matches('/').split('/');
        let is_certificate = match parts.next() {
            Some("keys") => false,
            Some("certificates") if host.contains(MANAGED_HSM_MARKER) => {
                return Err(refuse(
                    "a Managed HSM does not store certificates. Use /keys/ and provide the certificate as a file",
                ));
            }
            Some("certificates") => true,
            Some("secrets") => {
                return Err(refuse(
                    "secrets are not supported, because using one would download the key from the vault. Use /keys/ \
                     instead",
                ));
            }
            _ => return Err(refuse(form)),
        };
        let name = parts.next().unwrap_or_default();
        let version = parts.next();
        if parts.next().is_some() || !is_vault_name(name) || !version.is_none_or(is_vault_name) {
            return Err(refuse(form));
        }
        Ok(Self { base, scope, is_certificate, name: name.into(), version: version.map(str::to_owned) })
    }
}

/// Returns whether `text` is valid in Azure Key Vault as the name or version of a key or a secret.
pub fn is_vault_name(text: &str) -> bool {
    (1..=MAX_NAME_CHARS).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

/// Returns the access token scope for an Azure Key Vault or Managed HSM host name in lower case, or `None` for any other
/// host.
pub fn vault_scope(host: &str) -> Option<&'static str> {
    let (_, scope) = CLOUDS.iter().find(|(domain, _)| host.strip_suffix(domain).is_some_and(is_vault_name))?;
    Some(scope)
}

fn is_loopback_host(host: &str) -> bool {
    let (name, port) = host.rsplit_once(':').unwrap_or((host, "80"));
    ["127.0.0.1", "localhost", "[::1]"].contains(&name) && port.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn azure_vaults_and_emulators_are_recognised() {
        let key = VaultReference::parse("https://Ada-1.vault.azure.net/keys/ada/0a1b").unwrap();
        assert_eq!((key.base.as_str(), key.path().as_str()), ("https://ada-1.vault.azure.net", "keys/ada/0a1b"));
        assert_eq!(key.scope, Some("https://vault.azure.net/.default"));
        let hsm = VaultReference::parse("https://ada.managedhsm.azure.net/keys/ada/").unwrap();
        assert_eq!((hsm.scope, hsm.is_hsm()), (Some("https://managedhsm.azure.net/.default"), true));
        assert_eq!(VaultReference::parse("http://127.0.0.1:80/keys/ada").unwrap().scope, None);
    }

    #[test]
    fn non_azure_vault_hosts_are_rejected() {
        for text in [
            "https://example.com/keys/ada",
            "https://vault.azure.net/keys/ada",
            "https://vault.azure.net.example.com/keys/ada",
            "https://example.com@ada.vault.azure.net/keys/ada",
            "https://example.com#.vault.azure.net/keys/ada",
            "https://a.b.vault.azure.net/keys/ada",
            "http://ada.vault.azure.net/keys/ada",
            "http://169.254.169.254/keys/ada",
            "http://127.0.0.1.example.com/keys/ada",
            "http://127.0.0.1:80@example.com/keys/ada",
            "https://ada.vault.azure.net/keys",
            "https://ada.vault.azure.net/secrets/ada",
            "https://ada.vault.azure.net/keys/../secrets/ada",
            "https://ada.vault.azure.net/keys/ada/1/2",
            "https://ada.vault.azure.net/keys/ada?api-version=7.4",
            "https:ada",
        ] {
            assert!(VaultReference::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn managed_hsm_certificate_reference_is_rejected() {
        let error = VaultReference::parse("https://ada.managedhsm.azure.net/certificates/ada").unwrap_err().to_string();
        assert!(error.contains("Use /keys/ and provide the certificate as a file"), "{error}");
    }

    #[test]
    fn certificate_key_resolves_to_same_vault() {
        let certificate = VaultReference::parse("https://ada.vault.azure.net/certificates/ada").unwrap();
        let key = certificate.key("https://other.vault.azure.net/keys/ada/12").unwrap();
        assert_eq!(key.to_string(), "https://ada.vault.azure.net/keys/ada/12");
        assert_eq!(certificate.key("https://ada.vault.azure.net/secrets/ada/12"), None);
        assert_eq!(certificate.key("https://ada.vault.azure.net/keys/ada/12/sign?x"), None);
    }
}
