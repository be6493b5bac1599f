//! Withdrawals of access, and the precondition that stops a delayed request from undoing them (D56).
//!
//! Requests to give consent or store a secret have no deadline, so a node can receive one long after
//! the sender has given up on it. The sender therefore includes the transaction at which it last read the service
//! state. The request is refused if the sender withdrew the same grant in a later transaction.
//!
//! The consent and secret records cannot show this by themselves, because all parties share one consent record and a
//! deleted secret has no record.

use handler::{ApiError, Input, Result};
use kv::{Tx, TxId, UNIT_KEY};
use protocol::{LEVEL_9, codes, tables::RESUME_MODE};
use serde_json::json;

use crate::{authorisation::Principal, format_level::has_level, records};

/// Private table with an entry for every consent that has ever been withdrawn and every secret that has ever been
/// deleted. An entry's version is the transaction of the latest withdrawal.
const WITHDRAWALS: &str = "withdrawals";

/// The query parameter that holds the transaction at which the caller read the service state.
const PARAMETER: &str = "if_unchanged_since";

/// Access that one member or user can grant and withdraw.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Grant<'a> {
    /// Consent to execute a contract.
    Contract { contract: &'a str, by: &'a Principal },
    /// Consent to a runtime option of a user document.
    Document { document: &'a str, option: &'a str, by: &'a Principal },
    /// A stored secret, whose ID includes its owner.
    Secret { contract: &'a str, id: &'a str },
}

impl Grant<'_> {
    /// Records a withdrawal. A repeated withdrawal is recorded too, because a request to restore the grant may be in transit.
    pub(crate) fn record_withdrawal(self, tx: &mut Tx) {
        tx.put(WITHDRAWALS, self.key(), "{}");
    }

    pub(crate) fn last_withdrawal(self, tx: &mut Tx) -> Option<TxId> {
        tx.written(WITHDRAWALS, &self.key())
    }

    fn key(self) -> String {
        let parts = match self {
            Self::Contract { contract, by } => json!(["contract", contract, by.kind.name(), by.id]),
            Self::Document { document, option, by } => json!(["document", document, option, by.kind.name(), by.id]),
            Self::Secret { contract, id } => json!(["secret", contract, id]),
        };
        parts.to_string()
    }
}

/// Returns the contract and the ID of every secret whose deletion has been recorded.
///
/// # Errors
/// 500 if a key is invalid.
pub(crate) fn deleted_secrets(tx: &mut Tx) -> Result<Vec<(String, String)>> {
    let parse = |key: &String| match serde_json::from_str::<[String; 3]>(key) {
        Ok([_, contract, id]) => Ok((contract, id)),
        Err(why) => Err(records::invalid_record(WITHDRAWALS, why)),
    };
    let keys = records::keys_with_prefix(tx, WITHDRAWALS, r#"["secret","#);
    keys.iter().map(parse).collect()
}

/// The transaction at which the caller read the service state. Azure CGS clients do not send one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Precondition(Option<TxId>);

impl Precondition {
    /// Parses the precondition from the request's query string.
    ///
    /// # Errors
    /// 400 `InvalidInput` if the value is not a transaction ID.
    pub(crate) fn from_query(input: &Input) -> Result<Self> {
        let parse = |text: &str| {
            text.parse().map_err(|_| {
                let shown: String = text.chars().take(50).collect();
                records::invalid(format!(
                    "{PARAMETER} must be a transaction ID such as 2.17, but is {shown:?}. Use the \
                     x-ms-ccf-transaction-id header from the response that you read."
                ))
            })
        };
        input.query.get(PARAMETER).map(parse).transpose().map(Self)
    }

    /// Adds the precondition of a signed message. If the query has one too, the earlier transaction applies.
    pub(crate) fn and_signed(self, read_at: Option<TxId>) -> Self {
        Self(self.0.into_iter().chain(read_at).min())
    }

    /// Returns whether the request has a precondition.
    pub(crate) fn is_given(&self) -> bool {
        self.0.is_some()
    }

    /// Rejects a request without a precondition if there has been a `withdrawal`, which the request may predate (D217).
    /// A service in the `auto` resume mode is exempt, because it has chosen to let its host undo withdrawals.
    ///
    /// # Errors
    /// 412 `PreconditionFailed`
    pub(crate) fn require_after(self, tx: &mut Tx, withdrawal: Option<TxId>) -> Result {
        let Some(withdrawal) = withdrawal.filter(|_| !self.is_given() && has_level(tx, LEVEL_9)) else {
            return Ok(());
        };
        if tx.get(RESUME_MODE, &UNIT_KEY).is_some_and(|mode| mode == r#""auto""#) {
            return Ok(());
        }
        let message = format!(
            "This request would undo your withdrawal in transaction {withdrawal}, and may have been sent before it. \
             Check the current state, and repeat the request with {PARAMETER} set to that response's \
             x-ms-ccf-transaction-id, or use cgs or its member agent."
        );
        Err(ApiError::new(412, codes::PRECONDITION_FAILED, message))
    }

    /// Rejects the request if `change` happened after the caller's read. `what` describes the change, and starts the
    /// error message.
    ///
    /// # Errors
    /// 412 `PreconditionFailed`
    pub(crate) fn check(self, change: Option<TxId>, what: &str) -> Result {
        match (self.0, change) {
            (Some(read), Some(change)) if change > read => {
                let message = format!(
                    "{what} in transaction {change}, after this request was prepared at transaction {read}. The \
                     request was not applied. Check the current state, and send a new request if you still want this \
                     change."
                );
                Err(ApiError::new(412, codes::PRECONDITION_FAILED, message))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
