//! Checks that a service still has the transactions that this client has seen, and fetches their receipts.

use std::time::Duration;

use http::Method;
use kv::TxId;
use ledger::receipt::{self, Receipt};
use protocol::api::TransactionStatus;

use crate::{
    Answer, Body, ClientError, Connection, Result,
    pin::{Fork, Pin},
};

/// Maximum number of attempts at a GET request while the service responds that the result is still pending (status
/// 202).
const MAX_ATTEMPTS: u32 = 8;

const MAX_RETRY_AFTER_SECONDS: u64 = 3;

impl Connection {
    /// Checks that the service can still produce the pinned receipt. A node that does not have the transaction yet is
    /// retried [for a limited time](Self::with_max_lag), and then the other nodes are tried.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service cannot produce the receipt, or [`ClientError::NotYet`] while it is
    /// rebuilding its index (D22).
    pub async fn check_pin(&self, pin: &Pin) -> Result<()> {
        let tx_id = pin.tx_id().unwrap_or_default();
        self.require_at_least(tx_id);
        let receipt = self.fetch_known_receipt(tx_id).await?;
        pin.compare(&receipt).map_err(|fork| ClientError::Forked { fork })?;
        self.verify_receipt(tx_id, &receipt)
    }

    /// Checks that the service still has every transaction seen in its responses, by checking the last transaction of
    /// each Raft view since the previous check. Call this before relying on a response if the connection [suspects a
    /// rollback](Connection::is_doubtful).
    ///
    /// # Errors
    /// [`ClientError::Forked`] if a transaction is missing.
    pub async fn check_seen(&self) -> Result<()> {
        let seen = self.rollback_detector().highest_per_view();
        let mut lag = self.lag();
        for tx_id in seen.iter().copied() {
            loop {
                match self.transaction_status(tx_id).await? {
                    TransactionStatus::Committed => break,
                    TransactionStatus::Pending | TransactionStatus::Unknown if lag.wait(self).await => {}
                    status => return Err(self.missing_tx_error(tx_id, format!("{status:?}")).await),
                }
            }
        }
        self.rollback_detector().confirm(&seen);
        Ok(())
    }

    /// Returns a committed transaction's receipt, verified against the service certificate.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service has lost a transaction from a previous response, [`ClientError::Refused`]
    /// if the transaction is unknown, or [`ClientError::Receipt`] or [`ClientError::OtherReceipt`] if the receipt is
    /// invalid.
    pub async fn receipt(&self, tx_id: TxId) -> Result<Receipt> {
        if self.highest_seen() == Some(tx_id) {
            return self.known_receipt(tx_id).await;
        }
        let receipt = self.fetch_receipt(tx_id).await?;
        self.verify_receipt(tx_id, &receipt)?;
        Ok(receipt)
    }

    /// Returns the verified receipt for a transaction that appeared in a previous response.
    pub async fn known_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        let receipt = self.fetch_known_receipt(tx_id).await?;
        self.verify_receipt(tx_id, &receipt)?;
        Ok(receipt)
    }

    /// Fetches, without verifying, the receipt for a transaction that appeared in a previous response.
    async fn fetch_known_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        self.get_for_known_tx(tx_id, &receipt_path(tx_id)).await?.json("the receipt")
    }

    /// Sends a GET request whose response includes the receipt for a previously seen transaction. A node that does not
    /// have the transaction is assumed to be lagging. If all nodes lag for too long, or the transaction is invalid, the
    /// service was rolled back.
    pub async fn get_for_known_tx(&self, tx_id: TxId, path: &str) -> Result<Answer> {
        let mut lag = self.lag();
        loop {
            match self.get_when_available(path, &format!("the receipt for {tx_id}")).await {
                Err(ClientError::Refused { status: 404, code, .. }) => {
                    if code != "TransactionPendingOrUnknown" || !lag.wait(self).await {
                        return Err(self.missing_tx_error(tx_id, code).await);
                    }
                }
                answer => return answer,
            }
        }
    }

    /// Builds the error for a transaction that the service does not have. A recovering service serves no receipts for
    /// previous transactions, so that case is not reported as a fork.
    async fn missing_tx_error(&self, tx_id: TxId, code: String) -> ClientError {
        match self.network().await {
            Ok(network) if network.is_recovering() => {
                ClientError::Recovering { url: self.url().to_owned(), status: network.service_status }
            }
            _ => ClientError::Forked { fork: Fork::Missing { tx_id, code } },
        }
    }

    async fn fetch_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        self.get_when_available(&receipt_path(tx_id), &format!("the receipt for {tx_id}")).await?.json("the receipt")
    }

    pub fn verify_receipt(&self, tx_id: TxId, receipt: &Receipt) -> Result<()> {
        let verified =
            receipt::verify(receipt, self.service()).map_err(|source| ClientError::Receipt { tx_id, source })?;
        match verified.tx_id {
            Some(got) if got != tx_id => Err(ClientError::OtherReceipt { tx_id, got }),
            _ => Ok(()),
        }
    }

    /// Sends a GET request and retries while the result is pending, as indicated by status 202 or, from the
    /// transparency ledger, 302.
    pub async fn get_when_available(&self, path: &str, what: &str) -> Result<Answer> {
        for _ in 0..MAX_ATTEMPTS {
            let answer = self.send(Method::GET, path, Body::Empty).await?.success()?;
            if ![202, 302].contains(&answer.status) {
                return Ok(answer);
            }
            let seconds = answer.retry_after.unwrap_or(1).min(MAX_RETRY_AFTER_SECONDS);
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
        Err(ClientError::NotYet { what: what.to_owned() })
    }
}

fn receipt_path(tx_id: TxId) -> String {
    format!("/node/receipt?transaction_id={tx_id}")
}
