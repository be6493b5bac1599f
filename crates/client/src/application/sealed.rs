//! Sealed contracts, whose text only their parties can read.

use connection::path;
use crypto::hmac_sha256;
use kv::TxId;
use protocol::{add_some, consent::ConsentItem};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::deposit_request::DepositRequest;
use crate::{ClientError, Result, Service};

const TEXT: &str = "the sealed text";

/// A contract's sealed text, with the salt that proves that it is the text that the members voted on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SealedText {
    /// The JSON text that the commitment covers: `{contractId, terms, data}`.
    pub document: String,
    /// The commitment's HMAC key, hex-encoded.
    pub salt: String,
}

/// The content of a verified [`SealedText`].
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ContractText {
    /// The contract's ID.
    pub contract_id: String,
    /// The contract's terms.
    pub terms: Value,
    /// The contract's text.
    pub data: Value,
}

impl SealedText {
    /// Computes the commitment to this text, the hex-encoded HMAC-SHA-256 of `document`. The draft, the proposal and
    /// the accepted contract contain it as `{"sealed": "…"}` in place of the text.
    ///
    /// # Errors
    /// [`ClientError::Malformed`] if the salt is not 32 hex-encoded bytes.
    pub fn commitment(&self) -> Result<String> {
        let salt = hex::decode(&self.salt).ok().filter(|salt| salt.len() == 32);
        let salt = salt.ok_or_else(|| ClientError::malformed(TEXT, "the salt must be 32 bytes of hex"))?;
        Ok(hex::encode(hmac_sha256(&salt, self.document.as_bytes())))
    }

    /// Verifies the text against the commitment in the contract's `data`, and parses it.
    ///
    /// # Errors
    /// [`ClientError::Malformed`] if the text does not match the commitment or the contract ID.
    pub fn open(&self, contract: &str, data: &Value) -> Result<ContractText> {
        let text: ContractText = serde_json::from_str(&self.document)
            .map_err(|_| ClientError::malformed(TEXT, "the content is not valid JSON"))?;
        if sealed_commitment(data) == Some(self.commitment()?.as_str()) && text.contract_id == contract {
            return Ok(text);
        }
        Err(ClientError::malformed(TEXT, "the text does not match the contract's commitment"))
    }
}

/// Extracts the commitment from a contract's `data`, or returns `None` if the text is not sealed.
pub fn sealed_commitment(data: &Value) -> Option<&str> {
    let object = data.as_object().filter(|object| object.len() == 1)?;
    object.get("sealed")?.as_str().filter(|text| crypto::is_sha256(text))
}

impl Service {
    /// Writes a contract draft whose text only its parties and clean rooms can read, and returns its new version.
    /// `terms` must set `sealed`. `version` is the version to replace, or `None` to create the draft.
    ///
    /// # Errors
    /// Any error from [`Self::put_contract`] or [`Self::check_deposit`]; 400 if the service does not enforce one of the
    /// terms.
    pub async fn put_sealed_contract(
        &self,
        id: &str,
        data: &Value,
        terms: &Value,
        version: Option<&str>,
    ) -> Result<TxId> {
        let mut draft = Map::from_iter([("data".to_owned(), data.clone()), ("terms".to_owned(), terms.clone())]);
        add_some(&mut draft, "version", version);
        ClientError::check_public(Value::from(draft.clone()).to_string().as_bytes())?;
        let deposit = DepositRequest {
            contract: id,
            item: ConsentItem::SealedText,
            path: path::contract(id)? + "/text",
            body: draft,
            read_at: self.connection().highest_seen().unwrap_or_default(),
        };
        let answer = Box::pin(self.send_deposit(deposit)).await?.success()?;
        answer
            .tx_id
            .ok_or_else(|| ClientError::malformed("the response to the draft request", "the transaction ID is missing"))
    }

    /// Fetches a contract's sealed text as one of its parties. Use [`SealedText::open`] to verify it.
    ///
    /// # Errors
    /// 403 if the caller is not a party, 404 if the text is not sealed.
    pub async fn sealed_text(&self, id: &str) -> Result<SealedText> {
        self.read(&(path::contract(id)? + "/text"), TEXT).await
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sealed_text_opens_only_with_matching_commitment() {
        let text = SealedText { document: r#"{"contractId":"c","terms":{},"data":"x"}"#.into(), salt: "ab".repeat(32) };
        let data = json!({ "sealed": text.commitment().unwrap() });
        assert_eq!(text.open("c", &data).unwrap().data, "x");
        assert!(text.open("d", &data).is_err() && text.open("c", &json!({"sealed": "ab".repeat(32)})).is_err());
        assert!(SealedText { document: text.document.replace('x', "y"), ..text.clone() }.open("c", &data).is_err());
        assert!(SealedText { salt: "ab".into(), ..text }.commitment().is_err());
        assert_eq!(sealed_commitment(&json!({"sealed": "yes"})), None);
        assert_eq!(sealed_commitment(&json!({"sealed": "ab".repeat(32), "more": 1})), None);
    }
}
