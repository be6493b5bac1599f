//! Recognises the secrets that are data grants with an owner's own key service or storage.

use handler::{ApiError, Result};
use protocol::{
    JsonFields,
    owner_access::{KEY_LINE, OUTPUTS_FIELD, STORE_LINE, code, grant_line},
};
use serde_json::{Map, Value};

use super::CLEAN_ROOM;
pub(crate) use crate::principal::owner_of;

/// Prefix of a data key in a grant.
const AGE_KEY_LINE: &str = "AGE-SECRET-KEY-1";

/// Maximum length of an output folder's address, in bytes.
const MAX_LOCATION_BYTES: usize = 1024;

/// One of an owner's services, as far as the node needs to understand it.
pub(crate) struct OwnerService {
    /// The audience of the token that the service accepts, or `None` if it needs no sign-in.
    pub(crate) audience: Option<String>,
}

/// Parses a service's line in a grant. A secret that a clean room stored has no owner, and therefore no services.
pub(crate) fn owner_service(id: &str, grant: &str, prefix: &str) -> Option<OwnerService> {
    let line = grant_line(grant, prefix).filter(|_| owner_of(id) != CLEAN_ROOM)?;
    let fields: Map<String, Value> = serde_json::from_str(line).ok()?;
    let audience = fields.text("audience").map(str::to_owned);
    Some(OwnerService { audience })
}

pub(crate) fn key_service(id: &str, grant: &str) -> Option<OwnerService> {
    owner_service(id, grant, KEY_LINE).filter(|service| service.audience.is_some())
}

/// Returns whether a secret contains a data key, or names the key service that holds one.
pub(crate) fn is_data_grant(id: &str, value: &str) -> bool {
    key_service(id, value).is_some() || grant_line(value, AGE_KEY_LINE).is_some()
}

/// Returns the data keys in a secret.
pub(super) fn data_keys(value: &str) -> impl Iterator<Item = &str> {
    value.lines().map(str::trim).filter(|line| line.starts_with(AGE_KEY_LINE))
}

/// Returns the address of the folder in which the grant allows jobs to store their outputs. The parties can read the
/// address, so it is ignored if it could contain a credential.
pub(crate) fn output_location(grant: &str) -> Option<String> {
    let stored: Value = serde_json::from_str(grant_line(grant, STORE_LINE)?).ok()?;
    let location = stored.text(OUTPUTS_FIELD)?;
    let host = location.strip_prefix("https://")?.split('/').next()?;
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'?' | b'#');
    let is_plain = location.len() <= MAX_LOCATION_BYTES && location.bytes().all(is_allowed) && !host.contains('@');
    is_plain.then(|| location.to_owned())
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
