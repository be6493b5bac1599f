//! Signs a member's consent changes and deposits. Users send the same requests unsigned, and a node that cannot store
//! signatures ignores them.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kv::TxId;
use protocol::consent::{ConsentAction, ConsentItem, ConsentMessage, service_key_digest};
use serde_json::json;

use crate::{Body, Result, Service};

/// How long a withdrawal waits for a hardware token or vault before it is sent unsigned.
const WITHDRAWAL_SIGNING_TIMEOUT: Duration = Duration::from_secs(10);

impl Service {
    /// Returns the value of a request's `request` field, or `None` if the caller has no signing key.
    pub(super) async fn sign_consent(
        &self,
        contract: &str,
        (item, action): (ConsentItem, ConsentAction),
        read_at: TxId,
    ) -> Result<Option<String>> {
        let Ok(identity) = self.connection().identity() else {
            return Ok(None);
        };
        let message = ConsentMessage {
            service_key: service_key_digest(self.connection().service()),
            contract_id: contract.to_owned(),
            item,
            action,
            read_at,
            nonce: hex::encode(crypto::random_bytes::<16>()?),
        };
        let payload = json!(message).to_string();
        let signed = identity.sign_request(ConsentMessage::MESSAGE_TYPE, None, payload.as_bytes());
        Ok(Some(STANDARD.encode(signed.await?)))
    }

    /// Returns the body of a withdrawal, which is unsigned if signing fails or takes too long.
    pub(crate) async fn withdrawal_body(&self, contract: &str, item: ConsentItem, action: ConsentAction) -> Body {
        let read_at = self.connection().highest_seen().unwrap_or_default();
        let signing = self.sign_consent(contract, (item, action), read_at);
        match tokio::time::timeout(WITHDRAWAL_SIGNING_TIMEOUT, signing).await {
            Ok(Ok(signed)) => signed_body(signed),
            Ok(Err(_)) | Err(_) => Body::Empty,
        }
    }
}

/// Returns the body of a request that consists only of an optional signature.
pub(super) fn signed_body(signed: Option<String>) -> Body {
    signed.map_or(Body::Empty, |request| Body::Json(json!({ "request": request })))
}
