//! Recognises the secrets that are data grants with an owner's own key service or storage.

use handler::{ApiError, Result};
pub(crate) use protocol::owner_access::output_location;
use protocol::{
    JsonFields,
    owner_access::{KEY_LINE, code, has_data_key, service_line},
};

use super::CLEAN_ROOM;
pub(crate) use crate::principal::owner_of;

/// One of an owner's services, as far as the node needs to understand it.
pub(crate) struct OwnerService {
    /// The audience of the token that the service accepts, or `None` if it needs no sign-in.
    pub(crate) audience: Option<String>,
}

/// Parses a service's line in a grant. A secret that a clean room stored has no owner, and therefore no services.
pub(crate) fn owner_service(id: &str, grant: &str, prefix: &str) -> Option<OwnerService> {
    let fields = service_line(grant, prefix).filter(|_| owner_of(id) != CLEAN_ROOM)?;
    let audience = fields.text("audience").map(str::to_owned);
    Some(OwnerService { audience })
}

pub(crate) fn key_service(id: &str, grant: &str) -> Option<OwnerService> {
    owner_service(id, grant, KEY_LINE).filter(|service| service.audience.is_some())
}

/// Returns whether a secret contains a data key, or names the key service that holds one.
pub(crate) fn is_data_grant(id: &str, value: &str) -> bool {
    key_service(id, value).is_some() || has_data_key(value)
}

/// Refuses to release a grant as a plain secret if its key is held by the owner's key service. The clean room could not
/// use the grant without a token, and an older sidecar would report it only as an invalid key.
///
/// # Errors
/// 400 `GrantNeedsKeyService`
pub(crate) fn require_plain_secret(id: &str, value: &str) -> Result {
    if key_service(id, value).is_none() {
        return Ok(());
    }
    let message = format!(
        "The key of the grant '{id}' is held by its owner's key service, so it cannot be requested as a secret. Read \
         the data through the sidecar's /data route. If that is what failed, upgrade the sidecar."
    );
    Err(ApiError::bad_request(code::NEEDS_KEY_SERVICE, message))
}
