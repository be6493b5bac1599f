//! The credentials with which requests to a store are authorised.

use std::sync::Arc;

use object_store::{
    aws::{AwsAuthorizer, AwsCredential},
    azure::{AzureAuthorizer, AzureCredential},
    client::HttpRequest,
};

use super::cryptography::Cryptography;

/// A clean room's session or the owner's own credential.
#[derive(Clone)]
pub(super) enum Credential {
    Aws {
        key: Arc<AwsCredential>,
        region: String,
    },
    /// A Microsoft Entra access token.
    Azure(crypto::Zeroizing<String>),
    /// The URL is public or contains its own token.
    None,
}

impl Credential {
    /// Adds the headers that authorise `request`.
    pub(super) fn authorise(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        match self {
            Self::Aws { key, region } => {
                AwsAuthorizer::new(key, "s3", region).with_crypto(&Cryptography).try_authorize(request, None)
            }
            Self::Azure(token) => {
                // Only a shared key's signature covers the account's name.
                AzureAuthorizer::new(&AzureCredential::BearerToken(token.to_string()), "").try_authorize(request)
            }
            Self::None => Ok(()),
        }
    }

    /// Returns the values that must not appear in an error.
    pub(super) fn secrets(&self) -> Vec<&str> {
        match self {
            Self::Aws { key, .. } => key.token.iter().chain([&key.secret_key]).map(String::as_str).collect(),
            Self::Azure(token) => vec![token.as_str()],
            Self::None => Vec::new(),
        }
    }
}
