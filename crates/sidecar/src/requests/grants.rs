//! Requests for grants that name their owner's key service or storage.

use crypto::Zeroizing;
use protocol::owner_access::{AccessPurpose, SentFile};
use serde::{Deserialize, Deserializer};

use crate::{
    CleanRoom, Result, SidecarError,
    path::{query, segment},
};

/// A grant, and the ID tokens with which to sign in to the services that it names.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GrantAccess {
    /// The grant's text. Absent if only the storage token was renewed.
    #[serde(default, deserialize_with = "secret_text")]
    pub(crate) grant: Option<Zeroizing<String>>,
    #[serde(default, deserialize_with = "secret_text")]
    pub(crate) key_token: Option<Zeroizing<String>>,
    #[serde(default, deserialize_with = "secret_text")]
    pub(crate) store_token: Option<Zeroizing<String>>,
}

fn secret_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Zeroizing<String>>, D::Error> {
    Ok(Some(Zeroizing::new(String::deserialize(from)?)))
}

impl CleanRoom {
    /// Returns the name of the encrypted file, if the grant `id` states it. No key is released.
    pub(crate) async fn sent_file(&self, id: &str) -> Result<Option<String>> {
        Ok(self.fetch::<SentFile>(&format!("secrets/{}/file", segment("secret ID", id)?)).await?.value.name)
    }

    /// Requests access to the services that the grant `id` names. When this returns, the service has checked consent and
    /// committed the access to the ledger. `received` is the grant's digest, if this clean room has already received it.
    pub(crate) async fn grant_access(
        &self,
        id: &str,
        purpose: AccessPurpose,
        received: Option<&str>,
    ) -> Result<GrantAccess> {
        let mut asked = vec![("purpose", purpose.name())];
        asked.extend(received.map(|digest| ("received", digest)));
        let path = format!("secrets/{}/access{}", segment("secret ID", id)?, query(&asked)?);
        let response = self.fetch_wrapped(&path).await?;
        // Discard the parser's error, which could quote the grant.
        serde_json::from_slice(response.value.as_bytes())
            .map_err(|_| SidecarError::invalid_response("the decrypted value is not a grant with tokens"))
    }
}
