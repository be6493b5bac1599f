//! A member's side of a recovery drill.

use base64::prelude::*;
use connection::recovery::fetch_recoveries;
use ledger::shares::Share;
use serde::Deserialize;

use super::Recoveries;
use crate::{API_VERSION, Body, ClientError, Result, Service};

/// Maximum number of attempts in a recovery drill to prove that the member can decrypt its recovery share. Retries are
/// needed because every drill makes the service reissue all shares, so another member's drill can invalidate the share
/// that was just fetched.
const MAX_ATTEMPTS: usize = 10;

impl Service {
    /// Returns the caller's recovery share, encrypted to its key and base64-encoded.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], or [`ClientError::Refused`] if the member has no share.
    pub async fn encrypted_recovery_share(&self) -> Result<String> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct EncryptedShareResponse {
            encrypted_share: String,
        }
        let member = self.connection().identity()?.id();
        let path = format!("/gov/recovery/encrypted-shares/{member}?{API_VERSION}");
        let answer: EncryptedShareResponse = self.connection().get(&path).await?.json("the recovery share")?;
        Ok(answer.encrypted_share)
    }

    /// Returns the service's recoveries and each member's last recovery drill.
    pub async fn recoveries(&self) -> Result<Recoveries> {
        fetch_recoveries(self.connection()).await
    }

    /// Runs a recovery drill, proving to the service that the caller can decrypt its recovery share. `open` performs
    /// the decryption. The share never leaves the client, which sends only a digest of it. The service then issues new
    /// shares to all holders.
    ///
    /// # Errors
    /// Any error from `open` or [`Self::encrypted_recovery_share`]. Returns [`ClientError::Refused`] with
    /// `SharesRenewed` if other members keep causing the shares to be reissued.
    pub async fn rehearse_recovery<E: From<ClientError>>(
        &self,
        open: impl Fn(&[u8]) -> Result<Share, E>,
    ) -> Result<(), E> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let encrypted = self.encrypted_recovery_share().await?;
            let encrypted =
                BASE64_STANDARD.decode(encrypted).map_err(|why| ClientError::malformed("the recovery share", why))?;
            let share = open(&encrypted)?;
            match self.submit_share_proof(&share).await {
                Ok(true) => return Ok(()),
                Ok(false) if attempts < MAX_ATTEMPTS => {}
                Err(why) if why.code() == Some("SharesRenewed") && attempts < MAX_ATTEMPTS => {}
                Ok(false) => {
                    return Err(ClientError::malformed(
                        "the response to the recovery drill",
                        "the recovery shares were reissued during every attempt",
                    )
                    .into());
                }
                Err(why) => return Err(why.into()),
            }
        }
    }

    /// Sends the service a signed proof that the member has decrypted its recovery share. Returns false if the proof
    /// did not count as a recovery drill, because an older cgs version had issued the shares and the service only
    /// reissued them.
    async fn submit_share_proof(&self, share: &Share) -> Result<bool> {
        #[derive(Deserialize)]
        struct RecoveryDrillResponse {
            state: String,
        }
        let identity = self.connection().identity()?;
        let payload = format!(r#"{{"proof":"{}"}}"#, hex::encode(share.proof()));
        let message = identity.sign_request("recovery_rehearsal", None, payload.as_bytes()).await?;
        let path = format!("/gov/recovery/members/{}:rehearse?{API_VERSION}", identity.id());
        let answer: RecoveryDrillResponse =
            self.connection().post(&path, Body::Cose(message)).await?.json("the response to the recovery drill")?;
        Ok(answer.state == "Rehearsed")
    }
}
