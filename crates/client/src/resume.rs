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

use http::Method;
use kv::TxId;
use ledger::receipt::Receipt;
use protocol::api::Signatures;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    Body, ClientError, PinPolicy, Result, Service,
    pin::{Fork, Pin},
};

pub use profiles::ProfileDoubt;

const RESUME_PATH: &str = "/node/service/resume";
/// Message type of a signed restart confirmation.
const MESSAGE_TYPE: &str = "resume";
/// Maximum number of attempts to check all pinned receipts against the same restart. The service can restart again
/// between requests.
const MAX_ATTEMPTS: usize = 3;

/// The latest restart that members must confirm (`GET /node/service/resume`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Status {
    /// The restart's sequence number.
    pub counter: u64,
    /// The statement that members sign.
    pub statement: Statement,
    /// IDs of the members that have not signed yet.
    #[serde(default)]
    pub awaited: Vec<String>,
    /// IDs of the `awaited` members that the service does not wait for, because all the other members are removing
    /// them. Nothing that belongs to them is released until they sign.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaving: Vec<String>,
    /// IDs of the other `awaited` members, once the service has resumed without them. Their data is withheld too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub absent: Vec<String>,
    /// IDs of the members that have signed.
    #[serde(default)]
    pub signed: Vec<String>,
}

/// The details of a restart that a member signs, taken from the restart's ledger record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Statement {
    /// The restart's sequence number.
    pub counter: u64,
    /// A hex-encoded random value unique to this restart, which prevents previous signatures from being replayed.
    pub nonce: String,
    /// The hex-encoded Merkle root before the restart.
    pub previous_root: String,
    /// ID of the last transaction before the restart.
    pub previous_transaction_id: String,
    /// ID of the transaction that recorded the restart.
    pub transaction_id: String,
}

/// A restart whose ledger contains everything that the caller saw before. Returned by [`Service::check_resume`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checked {
    /// The restart that was checked.
    pub status: Status,
    /// The last transaction that the caller saw before the restart, or `None` if the check was
    /// [skipped](PinPolicy::Forget).
    pub last_seen: Option<TxId>,
}

#[derive(Deserialize)]
struct ResumeResponse {
    resume: Option<Status>,
    seen: Option<SeenTransaction>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SeenTransaction {
    transaction_id: String,
    receipt: Receipt,
}

impl Status {
    /// Returns whether the given member has yet to sign.
    pub fn awaits(&self, member: &str) -> bool {
        self.awaited.iter().any(|awaited| awaited == member)
    }

    /// Returns the IDs of the members that the service is waiting for before it resumes.
    pub fn waits_for(&self) -> impl Iterator<Item = &String> {
        self.awaited.iter().filter(|member| !self.leaving.contains(member) && !self.absent.contains(member))
    }
}

impl Statement {
    /// Returns the last transaction before the restart and the transaction that recorded the restart.
    fn boundary(&self) -> Result<(TxId, TxId)> {
        let parse = |text: &str| text.parse().map_err(|why| ClientError::malformed(RESUME_PATH, why));
        let last: TxId = parse(&self.previous_transaction_id)?;
        let first: TxId = parse(&self.transaction_id)?;
        if last.view < first.view && last.seqno < first.seqno {
            return Ok((last, first));
        }
        Err(ClientError::malformed(RESUME_PATH, format!("restart transaction {first} does not follow {last}")))
    }

    /// Checks that a transaction that the client has seen survived the restart. The transaction must be either no later
    /// than the last transaction before the restart, or no earlier than the transaction that recorded the restart. Any
    /// transaction in between was lost.
    fn check_not_lost(&self, tx_id: TxId) -> Result<()> {
        let (last, first) = self.boundary()?;
        let is_before = tx_id.view <= last.view && tx_id.seqno <= last.seqno;
        if is_before || tx_id >= first && tx_id.seqno >= first.seqno {
            return Ok(());
        }
        Err(ClientError::Forked { fork: Fork::LeftOut { tx_id, last, first } })
    }
}

impl Service {
    /// Returns the latest restart that members must confirm, including which members have yet to sign. Returns `None`
    /// if the service has not restarted, restarted without needing confirmation, or is too old to support confirmation.
    pub async fn resume_status(&self) -> Result<Option<Status>> {
        let answer = self.connection().send(Method::GET, RESUME_PATH, Body::Empty).await?;
        match answer.status {
            404 | 405 => Ok(None),
            _ => Ok(answer.success()?.json::<ResumeResponse>(RESUME_PATH)?.resume),
        }
    }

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
                return Ok(Some(Checked { status, last_seen: None }));
            }
            // Transactions seen since the last pin have no stored receipt, but must also still be in the ledger.
            self.check_seen().await?;
            let pins = self.pins()?;
            if self.has_pinned_transactions(&status.statement, &pins).await? {
                let (_, first) = status.statement.boundary()?;
                let last_seen = pins.iter().filter_map(Pin::tx_id).filter(|pinned| *pinned < first).max();
                let nothing = || ClientError::NothingSeen { transaction: status.statement.transaction_id.clone() };
                let last_seen = Some(last_seen.ok_or_else(nothing)?);
                return Ok(Some(Checked { status, last_seen }));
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
        self.forget_earlier_pins()?;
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
