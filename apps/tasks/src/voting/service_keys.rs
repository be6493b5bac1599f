//! The keys that the service holds for clean rooms. A vote only approves a key, so the client that casts the deciding
//! vote also asks the service to generate it.

use client::{Action, GeneratedKey, Service};
use protocol::JsonFields as _;
use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceKey {
    /// The key that signs ID tokens.
    Token,
    /// The key that signs payloads.
    Signing,
    /// The key of this contract's certificate authority.
    Authority(String),
}

/// The service's description of a key that it has generated.
#[derive(Debug, Clone, Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub enum NewKey {
    Token(GeneratedKey),
    Signing(GeneratedKey),
    Authority { request_id: String },
}

/// An attempt to generate a key. After a failure, the inbox of each voting member lists the key.
#[derive(Debug)]
pub struct KeyGeneration {
    pub key: ServiceKey,
    pub outcome: client::Result<NewKey>,
}

/// A [`ServiceKey`] that serves all contracts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SharedKey {
    Token,
    Signing,
}

/// A change to a [`SharedKey`] that members can propose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyChange {
    Enable,
    Rotate,
}

impl SharedKey {
    /// Returns the action that makes a change, or `None` if the key is already enabled, or cannot be rotated yet.
    pub async fn action(self, change: KeyChange, service: &Service) -> client::Result<Option<Action>> {
        let kid = hex::encode(crypto::random_bytes::<16>()?);
        let (is_enabled, enable, rotate) = match self {
            Self::Token => (
                service.issuer().await?.enabled,
                Action::enable_oidc_issuer(&kid),
                "oidc_issuer_enable_rotate_signing_key",
            ),
            Self::Signing => {
                (service.signing().await?.enabled, Action::enable_signing(&kid), "signing_enable_rotate_signing_key")
            }
        };
        Ok(match change {
            KeyChange::Enable => (!is_enabled).then_some(enable),
            KeyChange::Rotate => is_enabled.then(|| Action::new(rotate, serde_json::json!({}))),
        })
    }
}

impl From<SharedKey> for ServiceKey {
    fn from(key: SharedKey) -> Self {
        match key {
            SharedKey::Token => Self::Token,
            SharedKey::Signing => Self::Signing,
        }
    }
}

impl ServiceKey {
    /// Returns the key that an action enables, rotates or replaces.
    pub fn requested_by(action: &Action) -> Option<Self> {
        match action.name.as_str() {
            "enable_oidc_issuer"
            | "oidc_issuer_enable_rotate_signing_key"
            | "oidc_issuer_replace_compromised_signing_key" => Some(Self::Token),
            "enable_signing" | "signing_enable_rotate_signing_key" => Some(Self::Signing),
            "enable_ca" | "ca_enable_rotate_signing_key" | "ca_replace_compromised_signing_key" => {
                Some(Self::Authority(action.args.as_ref()?.text("contractId")?.to_owned()))
            }
            _ => None,
        }
    }

    /// Generates the key that the members approved last, unless it already exists.
    pub async fn generate(&self, service: &Service) -> client::Result<NewKey> {
        Ok(match self {
            Self::Token => NewKey::Token(service.generate_issuer_key().await?),
            Self::Signing => NewKey::Signing(service.generate_signing_key().await?),
            Self::Authority(contract) => {
                NewKey::Authority { request_id: service.generate_authority_key(contract).await? }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_action_that_approves_a_key_requests_it() {
        let key = |name| ServiceKey::requested_by(&Action::new(name, json!({"contractId": "c"})));
        let quoted = sandbox::DEFAULT_CONSTITUTION.split('"');
        let names: Vec<&str> = quoted.filter(|name| name.ends_with("_signing_key") && !name.contains(' ')).collect();
        assert!(names.len() >= 5 && names.iter().all(|name| key(name).is_some()), "{names:?}");
        assert_eq!(
            ["enable_oidc_issuer", "enable_signing", "enable_ca", "set_contract"].map(key),
            [Some(ServiceKey::Token), Some(ServiceKey::Signing), Some(ServiceKey::Authority("c".into())), None]
        );
    }
}
