//! The restart that a service's members must confirm.

use http::Method;
use kv::TxId;
use ledger::receipt::Receipt;
use serde::{Deserialize, Serialize};

use crate::{Body, ClientError, Connection, Result, pin::Fork};

pub const RESUME_PATH: &str = "/node/service/resume";

/// The latest restart that members must confirm (`GET /node/service/resume`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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

/// The latest restart, and the transaction that the caller has asked about.
#[derive(Deserialize)]
pub struct ResumeResponse {
    pub resume: Option<Status>,
    pub seen: Option<SeenTransaction>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SeenTransaction {
    pub transaction_id: String,
    pub receipt: Receipt,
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
    pub fn boundary(&self) -> Result<(TxId, TxId)> {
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
    pub fn check_not_lost(&self, tx_id: TxId) -> Result<()> {
        let (last, first) = self.boundary()?;
        let is_before = tx_id.view <= last.view && tx_id.seqno <= last.seqno;
        if is_before || tx_id >= first && tx_id.seqno >= first.seqno {
            return Ok(());
        }
        Err(ClientError::Forked { fork: Fork::LeftOut { tx_id, last, first } })
    }
}

impl Connection {
    /// Returns the latest restart that members must confirm, including which members have yet to sign. Returns `None`
    /// if the service has not restarted, restarted without needing confirmation, or is too old to support confirmation.
    pub async fn resume_status(&self) -> Result<Option<Status>> {
        let answer = self.send(Method::GET, RESUME_PATH, Body::Empty).await?;
        match answer.status {
            404 | 405 => Ok(None),
            _ => Ok(answer.success()?.json::<ResumeResponse>(RESUME_PATH)?.resume),
        }
    }
}
