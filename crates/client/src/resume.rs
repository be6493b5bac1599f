//! Witnessed restarts, which the members must confirm.
//!
//! A service in the `witnessed` resume mode restarts automatically, but releases nothing to clean rooms and accepts no
//! application writes other than withdrawals until enough voting members have signed the restart. Because the host could
//! have restored an older disk or be running two copies, a member signs only if the ledger contains everything that the
//! member saw before:
//!
//! ```no_run
//! # async fn example(service: client::Service) -> client::Result<()> {
//! if let Some(checked) = service.check_resume(client::PinPolicy::Enforce).await? {
//!     service.witness_resume(&checked).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A single response contains both the statement to sign and the receipt for a transaction that the caller has seen. A
//! host with two copies therefore cannot serve the receipt from one copy and have the other copy signed.

mod profiles;

use connection::restart::{RESUME_PATH, ResumeResponse, SeenTransaction};
use kv::TxId;
use protocol::api::Signatures;
use serde_json::json;

use crate::{
    ClientError, PinPolicy, Result, Service,
    pin::{Fork, Pin},
};
pub use connection::restart::{Statement, Status};
pub use profiles::ProfileDoubt;

/// Message type of a signed restart confirmation.
const MESSAGE_TYPE: &str = "resume";
/// Maximum number of attempts to check all pinned receipts against the same restart. The service can restart again
/// between requests.
const MAX_ATTEMPTS: usize = 3;

/// A restart whose ledger contains everything that the caller saw before. Returned by [`Service::check_resume`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checked {
    /// The restart that was checked.
    pub status: Status,
    /// The last transaction that the caller saw before the restart, or `None` if the check was
    /// [skipped](PinPolicy::Forget).
    pub last_seen: Option<TxId>,
    /// The receipts that were checked. The profile can inherit others before it signs.
    pins: Vec<Pin>,
}

impl Service {
    /// If the caller has yet to sign a restart, checks that the restarted service has everything that the profile saw
    /// before. With [`PinPolicy::Forget`] the check is skipped, and the caller's data is
    /// [withheld](Self::report_rollback) after it signs.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if a transaction is missing, [`ClientError::NothingSeen`] if the profile saw nothing
    /// before the restart, [`ClientError::NoIdentity`], or a request error.
    pub async fn check_resume(&self, policy: PinPolicy) -> Result<Option<Checked>> {
        let me = self.connection().identity()?.id();
        for _ in 0..MAX_ATTEMPTS {
            let Some(status) = self.resume_status().await?.filter(|status| status.awaits(me)) else {
                return Ok(None);
            };
            if policy == PinPolicy::Forget {
                return Ok(Some(Checked { status, last_seen: None, pins: self.pins().unwrap_or_default() }));
            }
            // Transactions seen since the last pin have no stored receipt, but must also still be in the ledger.
            self.check_seen().await?;
            let pins = self.pins()?;
            if self.has_pinned_transactions(&status.statement, &pins).await? {
                let (_, first) = status.statement.boundary()?;
                let last_seen = pins.iter().filter_map(Pin::tx_id).filter(|pinned| *pinned < first).max();
                let nothing = || ClientError::NothingSeen { transaction: status.statement.transaction_id.clone() };
                let last_seen = Some(last_seen.ok_or_else(nothing)?);
                return Ok(Some(Checked { status, last_seen, pins }));
            }
        }
        Err(ClientError::Forked { fork: Fork::Alternates })
    }

    /// Checks that the ledger that contains the restart in `statement` also contains the transaction of every pinned
    /// receipt. Returns false if a response refers to a different restart, or to none.
    async fn has_pinned_transactions(&self, statement: &Statement, pins: &[Pin]) -> Result<bool> {
        for pin in pins {
            let tx_id = pin.tx_id().unwrap_or_default();
            let answer: ResumeResponse =
                self.get_for_known_tx(tx_id, &format!("{RESUME_PATH}?seen={tx_id}")).await?.json(RESUME_PATH)?;
            if answer.resume.is_none_or(|now| now.statement != *statement) {
                return Ok(false);
            }
            self.check_seen_transaction(pin, answer.seen)?;
            statement.check_not_lost(tx_id)?;
        }
        Ok(true)
    }

    /// Checks that the copy which sent `seen` contains the pinned transaction.
    pub(crate) fn check_seen_transaction(&self, pin: &Pin, seen: Option<SeenTransaction>) -> Result<()> {
        let tx_id = pin.tx_id().unwrap_or_default();
        let seen = seen.filter(|seen| seen.transaction_id == pin.transaction_id);
        let seen =
            seen.ok_or_else(|| ClientError::malformed("the response", format!("it has no receipt for {tx_id}")))?;
        pin.compare(&seen.receipt).map_err(|fork| ClientError::Forked { fork })?;
        self.verify_receipt(tx_id, &seen.receipt)
    }

    /// Signs a restart that has been checked, after sending it the profile's pending withdrawals. The call is idempotent.
    ///
    /// # Errors
    /// [`ClientError::Refused`] with the code `ResumeMismatch` if the service has restarted again, or
    /// `ServiceNotResuming` if the signature is no longer needed.
    pub async fn witness_resume(&self, checked: &Checked) -> Result<Signatures> {
        if let Some(file) = self.rollback_file().filter(|_| checked.last_seen.is_none()) {
            file.record()?;
        }
        self.deliver_withdrawals_to_restart(&checked.status.statement.nonce).await?;
        self.report_rollback().await?;
        let path = format!("resume/members/{}:witness", self.connection().identity()?.id());
        let statement = json!(checked.status.statement).to_string();
        let answer = self.sign_and_post(&path, MESSAGE_TYPE, statement.as_bytes()).await?;
        let signatures = answer.json("the restart signatures")?;
        self.forget_checked_pins(&checked.pins)?;
        if let Err(why) = self.deliver_withdrawals().await {
            tracing::debug!(%why, "a withdrawal is still pending after the confirmation");
        }
        Ok(signatures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement() -> Statement {
        let statement = json!({
            "counter": 3, "nonce": "ab", "previousRoot": "cd", "previousTransactionId": "2.17", "transactionId": "4.18",
        });
        serde_json::from_value(statement).unwrap()
    }

    #[test]
    fn transaction_in_gap_before_restart_is_reported_lost() {
        let has = |view, seqno| statement().check_not_lost(TxId::new(view, seqno));
        for (view, seqno) in [(2, 1), (2, 17), (4, 18), (4, 40), (5, 41)] {
            has(view, seqno).unwrap();
        }
        for (view, seqno) in [(2, 18), (3, 17), (3, 18), (2, 40), (5, 3)] {
            let lost = has(view, seqno).unwrap_err().to_string();
            assert!(lost.contains(&format!("{view}.{seqno}")) && lost.contains("2.17"), "{lost}");
        }
    }

    #[test]
    fn statement_with_unknown_or_inconsistent_fields_is_rejected() {
        let mut other = json!(statement());
        other["alsoAgreed"] = "everything".into();
        assert!(serde_json::from_value::<Statement>(other).is_err());
        let reversed = Statement { transaction_id: "2.16".into(), ..statement() };
        assert!(reversed.boundary().unwrap_err().to_string().contains("does not follow 2.17"));
    }
}
