//! The service's report of its stale keys.

use protocol::stale_keys::{StaleKey, StaleKeyKind};

use crate::{Hint, Result, Service};

impl Service {
    /// Lists the keys in use that a group which is no longer a recovery quorum could read. The list is empty if the
    /// service does not keep a custody chain yet.
    pub async fn stale_keys(&self) -> Result<Vec<StaleKey>> {
        self.connection().get("/app/stale-keys").await?.list("the list of stale keys")
    }
}

/// Says how to replace the keys, without a final full stop, and returns the hint if those are its words.
pub(crate) fn remedy(key: &StaleKey) -> (String, Option<Hint>) {
    let words = |text: &str| (text.to_owned(), None);
    let hint = match key.kind {
        StaleKeyKind::TokenKey => Hint::ReplaceTokenKey,
        StaleKeyKind::SigningKey => Hint::ReplaceSigningKey,
        StaleKeyKind::ContractCa => {
            Hint::ReplaceContractCa { contract: key.contract.as_deref().unwrap_or("CONTRACT").to_owned() }
        }
        StaleKeyKind::PodCa => Hint::ReplacePodCa,
        StaleKeyKind::EventKey => return words("Continue under a replacement contract, which gets its own event key"),
        StaleKeyKind::CleanRoomSecret => {
            return words("Have a clean room store new values, or use a new contract that does not replace this one");
        }
        _ => return words("Upgrade cgs to see how to replace it"),
    };
    (hint.to_string(), Some(hint))
}
