//! Reads a lost service's final member list from the ledger that its successor serves.
//!
//! A profile's stored members are only as recent as its last connection, so they can lack the operator or the renewed
//! key that opened the recovered service. The recovered service is not trusted yet, and cannot simply be asked. Its
//! ledger can, up to the recovery: that part is signed by the service identity that the profile already trusts. The
//! result is the list that the profile would have stored if it had connected at the last recovered transaction. Whoever
//! recovers the service chooses that transaction, so the list can include a member that was removed later.

use std::{io::Cursor, time::Duration};

use connection::witnesses::key_id;
use crypto::Certificate;
use kv::{State, TxId, UNIT_KEY, WriteSet};
use ledger::{
    LedgerError,
    chunk::{ChunkName, ChunkReader},
    entry::{self, Entry},
    tables,
    verify::{Continuation, VerifyError},
};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;

use super::Recovery;
use crate::{ClientError, Connection, Member, Witness, Witnesses, pin::Pin};

/// Maximum number of bytes to download before a trusted identity's signature covers them. The server is not trusted
/// yet, and could otherwise fill this machine's memory with a ledger that it signed itself.
const MAX_UNSIGNED_BYTES: usize = 256 << 20;

/// Maximum time to read the ledger up to one recovery, however slowly the server sends it.
const READ_MINUTES: u64 = 10;

const MEMBER_TABLES: [&str; 3] = [tables::MEMBERS_INFO, tables::MEMBERS_CERTS, tables::SERVICE_CONFIG];

/// The reason why a ledger does not prove a more recent member list.
#[derive(Debug, thiserror::Error)]
pub(super) enum HistoryError {
    #[error(transparent)]
    Request(#[from] ClientError),
    #[error(transparent)]
    Unreadable(#[from] LedgerError),
    #[error(transparent)]
    Invalid(#[from] VerifyError),
    /// The ledger may be older than the stored member list, so it could reinstate a removed member or a stolen key.
    #[error("the ledger does not contain transaction {0}, which this client has seen")]
    LacksPin(String),
    #[error("the previous service did not sign the ledger up to transaction {0}")]
    Unsigned(String),
    #[error("the node has no usable ledger chunk that starts at seqno {0}")]
    MissingChunk(u64),
    #[error("more than {} MiB of the ledger were not signed by the previous service", MAX_UNSIGNED_BYTES >> 20)]
    TooLarge,
    #[error("the ledger could not be downloaded within {READ_MINUTES} minutes")]
    TooSlow,
}

/// The member tables of a ledger, as far as the ledger has been verified.
pub(super) struct MemberHistory {
    /// The last transaction that the client had seen when it stored its member list.
    pin: Pin,
    has_pin: bool,
    verified: Continuation,
    tables: State,
}

impl MemberHistory {
    pub(super) fn new(pin: Pin) -> Self {
        Self { pin, has_pin: false, verified: Continuation::new(), tables: State::default() }
    }

    /// Continues reading the ledger up to `recovery`, and returns the members at that point. `trusted` lists the
    /// service identities that the client has accepted so far, and must end with the one that `recovery` replaced.
    pub(super) async fn read_until(
        self,
        connection: &Connection,
        recovery: &Recovery,
        trusted: &[Certificate],
    ) -> Result<(Self, Witnesses), HistoryError> {
        let read = self.read_chunks(connection, recovery, trusted);
        let read = timeout(Duration::from_secs(READ_MINUTES * 60), read).await;
        read.map_err(|_| HistoryError::TooSlow)?
    }

    async fn read_chunks(
        mut self,
        connection: &Connection,
        recovery: &Recovery,
        trusted: &[Certificate],
    ) -> Result<(Self, Witnesses), HistoryError> {
        let unsigned = || HistoryError::Unsigned(recovery.last_transaction_id.clone());
        let last: TxId = recovery.last_transaction_id.parse().map_err(|_| unsigned())?;
        if self.pin.tx_id().is_none_or(|pinned| pinned.seqno > last.seqno) {
            return Err(self.lacks_pin());
        }
        let mut allowance = MAX_UNSIGNED_BYTES;
        // A recovery completes the previous service's last chunk, so `last` is the end of a chunk.
        while self.verified.next_seqno() <= last.seqno {
            let (name, bytes) = download_chunk(connection, self.verified.next_seqno(), allowance).await?;
            allowance -= bytes.len();
            let added = tokio::task::spawn_blocking(move || self.add_chunk(name, &bytes, last).map(|()| self)).await;
            self = added.map_err(|why| ClientError::malformed("a ledger chunk", why))??;
            let report = self.verified.report()?;
            if trusted.iter().any(|service| report.is_of(service)) {
                allowance = MAX_UNSIGNED_BYTES;
            } else if self.has_pin {
                // Only the chunks before the pinned transaction can be from an identity that this client never knew.
                return Err(unsigned());
            }
        }
        if !self.has_pin {
            return Err(self.lacks_pin());
        }
        let report = self.verified.report()?;
        let signer = trusted.last().filter(|service| report.is_of(service));
        let signer = signer.filter(|_| report.verified == Some(last)).ok_or_else(unsigned)?;
        let witnesses = self.witnesses(signer)?;
        Ok((self, witnesses))
    }

    fn lacks_pin(&self) -> HistoryError {
        HistoryError::LacksPin(self.pin.transaction_id.clone())
    }

    fn add_chunk(&mut self, name: ChunkName, bytes: &[u8], last: TxId) -> Result<(), HistoryError> {
        self.verified.add(ChunkReader::open(name, Cursor::new(bytes))?)?;
        let pinned = self.pin.tx_id().map(|pinned| pinned.seqno);
        let mut chunk = ChunkReader::open(name, Cursor::new(bytes))?;
        while let Some(positioned) = chunk.next_entry()? {
            let entry = entry::decode(&positioned.bytes)?;
            if Some(entry.tx_id.seqno) == pinned {
                if !is_pinned(&entry, &self.pin)? {
                    return Err(self.lacks_pin());
                }
                self.has_pin = true;
            }
            // `last` is the final signature, which does not cover its own writes.
            if entry.tx_id.seqno < last.seqno {
                self.tables.apply(entry.tx_id, &member_writes(&entry.public));
            }
        }
        Ok(())
    }

    fn witnesses(&self, service: &Certificate) -> crate::Result<Witnesses> {
        #[derive(Deserialize)]
        struct MemberRecord {
            status: String,
            #[serde(default)]
            member_data: Value,
        }
        #[derive(Deserialize)]
        struct ConfigurationRecord {
            recovery_threshold: u64,
        }
        let malformed = |why: serde_json::Error| ClientError::malformed("a member record in the ledger", why);
        let read = |table, key: &[u8]| self.tables.get(table, key).map(|stored| stored.value.clone());
        let mut members = Vec::new();
        for (id, stored) in self.tables.iter(tables::MEMBERS_INFO) {
            let record: MemberRecord = serde_json::from_slice(&stored.value).map_err(malformed)?;
            let member = Member {
                certificate: String::from_utf8_lossy(&read(tables::MEMBERS_CERTS, id).unwrap_or_default()).into_owned(),
                ..Member::newcomer(String::from_utf8_lossy(id).into_owned(), record.member_data)
            };
            members.extend((record.status == "Active").then(|| Witness::from(&member)));
        }
        let configuration = read(tables::SERVICE_CONFIG, &UNIT_KEY).unwrap_or_default();
        let configuration: ConfigurationRecord = serde_json::from_slice(&configuration).map_err(malformed)?;
        Ok(Witnesses {
            service_key: key_id(service)?,
            recovery_threshold: configuration.recovery_threshold,
            members,
            binding: None,
            custody: None,
        })
    }
}

/// Returns whether `entry` is the transaction that the pinned receipt proves.
fn is_pinned(entry: &Entry<'_>, pin: &Pin) -> Result<bool, LedgerError> {
    if let Some(components) = pin.receipt.components()? {
        return Ok(components.leaf() == entry.leaf());
    }
    // The receipt of a signature transaction contains the Merkle root that the transaction signed.
    let signature = entry.public.get(tables::SIGNATURES, &UNIT_KEY).flatten();
    let signature = signature.and_then(|json| serde_json::from_slice::<Value>(json).ok());
    let root = signature.as_ref().and_then(|signature| signature.get("root")?.as_str());
    Ok(root.is_some() && root == pin.receipt.leaf.as_deref())
}

fn member_writes(writes: &WriteSet) -> WriteSet {
    let mut kept = WriteSet::default();
    for table in MEMBER_TABLES {
        for (key, value) in writes.map(table).into_iter().flatten() {
            kept.set(table, key.clone(), value.clone());
        }
    }
    kept
}

/// Downloads the complete ledger chunk that starts at seqno `start`, unless it is larger than `limit` bytes.
async fn download_chunk(
    connection: &Connection,
    start: u64,
    limit: usize,
) -> Result<(ChunkName, Vec<u8>), HistoryError> {
    let file = connection.file_name(&format!("/node/ledger-chunk?since={start}")).await?;
    let name = file.and_then(|file| file.parse::<ChunkName>().ok());
    let name = name.filter(|name| name.committed && name.start == start && name.end >= Some(start));
    let name = name.ok_or(HistoryError::MissingChunk(start))?;
    let mut stream = connection.download_from(&format!("/node/ledger-chunk/{name}"), 0).await?;
    let mut bytes = Vec::new();
    while let Some(piece) = stream.next_with_timeout().await? {
        if bytes.len() + piece.len() > limit {
            return Err(HistoryError::TooLarge);
        }
        bytes.extend_from_slice(&piece);
    }
    Ok((name, bytes))
}
