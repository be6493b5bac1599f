//! The service's report of its stale keys.

use protocol::stale_keys::{StaleKey, StaleKeyKind};

use crate::{Result, Service};

impl Service {
    /// Lists the keys in use that a group which is no longer a recovery quorum could read. The list is empty if the
    /// service does not keep a custody chain yet.
    pub async fn stale_keys(&self) -> Result<Vec<StaleKey>> {
        self.connection().get("/app/stale-keys").await?.list("the list of stale keys")
    }
}

/// Returns a sentence that tells members how to replace the keys.
pub(crate) fn remedy(key: &StaleKey) -> String {
    let contract = key.contract.as_deref().unwrap_or("CONTRACT");
    match key.kind {
        StaleKeyKind::TokenKey => "Propose `cgs oidc rotate --compromised`, run `cgs oidc generate-key` after \
             the vote, and update every copy of the key set."
            .to_owned(),
        StaleKeyKind::SigningKey => {
            "Propose `cgs signing rotate`, and run `cgs signing generate-key` after the vote.".to_owned()
        }
        StaleKeyKind::EventKey => "Continue under a replacement contract, which gets its own event key.".to_owned(),
        StaleKeyKind::ContractCa => format!(
            "Propose `cgs ca rotate {contract} --compromised`, and run `cgs ca generate-key {contract}` after \
             the vote."
        ),
        StaleKeyKind::PodCa => "Propose `cgs service rotate-pod-authority`, run `cgs service pod-authority` after \
             the vote, and put the new certificate in the pods' init data."
            .to_owned(),
        StaleKeyKind::CleanRoomSecret => {
            "Have a clean room store new values, or use a new contract that does not replace this one.".to_owned()
        }
        _ => "Upgrade cgs to see how to replace it.".to_owned(),
    }
}
