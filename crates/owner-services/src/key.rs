//! The key services that can hold an owner's key-encryption key (KEK).
//!
//! The owner wraps a data key once, with [`Kek::wrap`], and puts the resulting [`KeyService`] into its grant. A clean
//! room calls [`KeyService::unwrap`] whenever it opens the data.

mod azure;
mod call;
mod vault;

use crypto::{
    Zeroizing,
    age::{Identity, read_key_file},
};
use protocol::owner_access::AZURE_AUDIENCE;
use serde::{Deserialize, Serialize};

use crate::{Cause, Network, OwnerError, Result, Step};
pub use azure::ReleasableKey;
pub use vault::TransitKey;

/// A key-encryption key in an owner's key service, and the way in which a clean room signs in to use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[allow(clippy::large_enum_variant, reason = "a grant has only one")]
pub enum Kek {
    /// A transit key in Vault or OpenBao.
    #[display("transit key {} in {}", _0.key, _0.vault)]
    Vault(TransitKey),
    /// An exportable key in Azure Key Vault or Managed HSM.
    #[display("key {}", _0.key)]
    Azure(ReleasableKey),
}

/// An owner's key service, with the data key that it has wrapped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyService {
    #[serde(flatten)]
    kek: Kek,
    wrapped: WrappedKey,
    /// The public key of each key in the wrapped key file.
    public_keys: Vec<String>,
}

/// A wrapped data key, or its location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum WrappedKey {
    /// The ciphertext from Vault's transit engine, which includes the KEK's version.
    Transit(String),
    /// A version of a Key Vault secret, and the version of the KEK that wrapped it.
    Secret { version: String, kek_version: String },
}

impl Kek {
    /// Checks the settings without contacting a server.
    ///
    /// # Errors
    /// Fails if a name or an address is malformed or is not allowed.
    pub fn check(&self) -> Result<()> {
        match self {
            Self::Vault(key) => key.check(),
            Self::Azure(key) => key.check(),
        }
    }

    /// Returns the audience of the ID token that the key service accepts.
    pub fn audience(&self) -> String {
        match self {
            Self::Vault(key) => key.vault.base().to_owned(),
            Self::Azure(_) => AZURE_AUDIENCE.to_owned(),
        }
    }

    /// Checks with the owner's own credentials that clean rooms whose tokens have `subject` can sign in. The check
    /// passes if those credentials cannot read the setting, which is always the case on Azure.
    ///
    /// # Errors
    /// Fails if the vault's role is missing, or is bound to other subjects.
    pub async fn check_role(&self, network: &Network, subject: &str) -> Result<()> {
        match self {
            Self::Vault(key) => key.check_role(network, &vault::owner_token()?, subject).await,
            Self::Azure(_) => Ok(()),
        }
    }

    /// Wraps the keys in an age key file, with the owner's own credentials from this machine's environment.
    ///
    /// # Errors
    /// Fails if the owner is not signed in, or if the KEK is missing or unsuitable. A KEK is never created.
    pub async fn wrap(self, network: &Network, key_file: &str) -> Result<KeyService> {
        self.check()?;
        let invalid = |why: String| OwnerError::invalid(why, "Use the key file that the data was encrypted for.");
        let keys = read_key_file(key_file).map_err(|why| invalid(why.to_string()))?;
        let plaintext = key_file_of(&keys).map_err(|why| invalid(why.to_string()))?;
        let wrapped = match &self {
            Self::Vault(key) => WrappedKey::Transit(key.wrap(network, &vault::owner_token()?, &plaintext).await?),
            Self::Azure(key) => {
                let (version, kek_version) = key.wrap(network, &plaintext).await?;
                WrappedKey::Secret { version, kek_version }
            }
        };
        Ok(KeyService { kek: self, wrapped, public_keys: public_keys_of(&keys) })
    }
}

impl KeyService {
    /// Returns the KEK that wrapped the data key.
    pub fn kek(&self) -> &Kek {
        &self.kek
    }

    /// Returns the public keys (`age1…`) of the wrapped key file.
    pub fn public_keys(&self) -> &[String] {
        &self.public_keys
    }

    /// Returns the audience of the ID token that the key service accepts.
    pub fn audience(&self) -> String {
        self.kek.audience()
    }

    /// Signs in to the key service with a clean room's ID token, and returns the data key as an age key file.
    ///
    /// # Errors
    /// Fails if the key service refuses or is unavailable, or if it returns a key other than the granted key.
    pub async fn unwrap(&self, network: &Network, id_token: &str) -> Result<Zeroizing<String>> {
        // The owner can store any text as its grant, so the checks of `Kek::wrap` may not have run.
        self.kek.check()?;
        let plaintext = match (&self.kek, &self.wrapped) {
            (Kek::Vault(key), WrappedKey::Transit(ciphertext)) => key.unwrap(network, id_token, ciphertext).await?,
            (Kek::Azure(key), WrappedKey::Secret { version, kek_version }) => {
                key.unwrap(network, id_token, version, kek_version).await?
            }
            _ => {
                let detail = "the grant's wrapped key belongs to another kind of key service";
                return Err(OwnerError::invalid(detail, GRANT_AGAIN));
            }
        };
        // The file is rebuilt from its keys, so that a key service cannot add lines to the grant.
        let keys = str::from_utf8(&plaintext).ok().and_then(|text| read_key_file(text).ok());
        let keys = keys.filter(|keys| public_keys_of(keys) == self.public_keys);
        keys.and_then(|keys| key_file_of(&keys).ok()).ok_or_else(|| {
            let detail = format!("{} unwrapped a key other than the granted key", self.kek);
            OwnerError::new(Step::Unwrap, Cause::Refused, detail, GRANT_AGAIN)
        })
    }
}

const GRANT_AGAIN: &str = "Provide the data again.";

fn public_keys_of(keys: &[Identity]) -> Vec<String> {
    keys.iter().map(|key| key.recipient().to_string()).collect()
}

/// Returns a key file without comments.
fn key_file_of(keys: &[Identity]) -> crypto::Result<Zeroizing<String>> {
    let lines = keys.iter().map(Identity::to_text).collect::<crypto::Result<Vec<_>>>()?;
    let parts: Vec<&str> = lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
    Ok(Zeroizing::new(parts.concat()))
}

#[cfg(test)]
mod tests;
