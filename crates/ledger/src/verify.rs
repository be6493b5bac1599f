//! Offline verification of a complete ledger.
//!
//! Checks the file structure, the transaction order and every signature, and that no transaction was modified, removed
//! or inserted after it was signed.

mod checks;
mod identity_chain;
mod network;
mod snapshot;
mod validator;
mod walk;

use std::{
    fmt,
    io::{Read, Seek},
    path::Path,
};

use crypto::{Certificate, Digest};
use kv::TxId;

pub use crate::snapshot::SnapshotName;
use crate::{
    LedgerError, Result,
    chunk::{ChunkName, ChunkReader, Selection},
    entry::Entry,
    files,
    secrets::LedgerSecrets,
    snapshot::Snapshot,
};
pub use network::{ServiceSeen, WrongService};
use snapshot::verify_snapshot_receipt;
pub use snapshot::{SnapshotSeen, Voucher};
pub use validator::Validator;
use walk::LedgerWalk;

/// Options for verifying a ledger.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options<'a> {
    /// The ledger files to read.
    pub selection: Selection,
    /// The service certificate that the ledger must have at its last signature.
    ///
    /// If this is `None`, any self-consistent ledger verifies, so the caller must check the service identities in the
    /// report and [`Report::nodes_alone`].
    pub service: Option<&'a Certificate>,
    /// Ledger secrets for decrypting private domains and recomputing commit evidence.
    pub secrets: Option<&'a LedgerSecrets>,
    /// Whether an open chunk may end partway through an entry, as it can when the node is still running or was killed.
    pub incomplete_tail: bool,
}

/// Result of a successful verification.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Number of chunk files.
    pub chunks: usize,
    /// The first transaction.
    pub first: Option<TxId>,
    /// The last transaction.
    pub last: Option<TxId>,
    /// The last signature transaction. All preceding transactions are fully verified, but only the signed parts of this
    /// transaction are.
    pub verified: Option<TxId>,
    /// The Merkle root of all transactions up to and including the last signature. Two verification runs that report
    /// the same root have read the same transactions.
    pub root: Option<Digest>,
    /// The first of the signatures at the end of the ledger that are backed only by a node, and not endorsed by the
    /// service.
    ///
    /// For these signatures, the service neither added its own COSE signature nor issued the signing node's
    /// certificate, so only the ledger itself says that the node may sign. This is the case for CCF 1 nodes, and for a
    /// forged continuation of a ledger.
    ///
    /// `None` if the service endorses the last signature, which covers all previous signatures.
    pub nodes_alone: Option<TxId>,
    /// Number of signature transactions.
    pub signatures: u64,
    /// Number of signature transactions that also carry the service's COSE signature.
    pub cose_signatures: u64,
    /// Number of transactions with private writes.
    pub private: u64,
    /// Every service certificate and status that a signature covers, in ledger order.
    pub services: Vec<ServiceSeen>,
    /// Number of verified endorsements in the chain that links each service identity to the previous identity.
    pub endorsements: u64,
    /// The snapshots that were checked against the ledger.
    pub snapshots: Vec<SnapshotSeen>,
    /// Size in bytes of an incomplete entry at the end of the ledger (see [`Options::incomplete_tail`]).
    pub incomplete_tail: u64,
}

impl Report {
    /// Returns the number of transactions after the last signature, which are not verified.
    pub fn unverified_tail(&self) -> u64 {
        let seqno = |tx_id: Option<TxId>| tx_id.map_or(0, |tx_id| tx_id.seqno);
        seqno(self.last) - seqno(self.verified)
    }

    /// Checks that `expected` is the service certificate at the last signature. Certificates are compared by key, so a
    /// renewed certificate matches.
    ///
    /// If [`Options::service`] is not set, calling this and [`Report::check_signers`] distinguishes a wrong certificate
    /// from an invalid ledger.
    ///
    /// # Errors
    /// Returns [`WrongService`] if the certificate does not match.
    pub fn check_service(&self, expected: &Certificate) -> Result<(), WrongService> {
        network::check_service(&self.services, expected)
    }

    /// Checks that the service endorses the last signature (see [`Report::nodes_alone`]).
    ///
    /// # Errors
    /// Fails at the first signature that is backed only by a node.
    pub fn check_signers(&self) -> Result<(), VerifyError> {
        let Some(from) = self.nodes_alone else { return Ok(()) };
        let by = "the service, or a node with a certificate issued by the service";
        let got = "a node that only the ledger itself vouches for (always the case in CCF 1, whose ledgers can only be \
             checked for internal consistency)";
        Err(VerifyError::new("the ledger", Some(from.seqno), LedgerError::differs("signer", by, got)))
    }
}

/// A ledger verification failure and its location.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub struct VerifyError {
    /// The chunk or snapshot file, or the directory if the failure involves several files.
    pub file: String,
    /// Seqno of the affected transaction, if there is one.
    pub seqno: Option<u64>,
    /// Offset of the transaction in the file, if known.
    pub offset: Option<u64>,
    /// The underlying error.
    pub source: LedgerError,
}

impl VerifyError {
    /// Creates an error located in `file`, with no offset.
    pub fn new(file: impl fmt::Display, seqno: Option<u64>, source: LedgerError) -> Self {
        Self { file: file.to_string(), seqno, offset: None, source }
    }
}

impl fmt::Display for VerifyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file)?;
        if let Some(seqno) = self.seqno {
            write!(f, ", seqno {seqno}")?;
        }
        if let Some(offset) = self.offset {
            write!(f, ", offset {offset}")?;
        }
        write!(f, ": {}", self.source)
    }
}

/// A progress update during ledger verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The chunk that is being read.
    pub file: ChunkName,
    /// Seqno of the last verified transaction.
    pub seqno: u64,
    /// Total size of the verified transactions in bytes.
    pub bytes: u64,
}

/// A transaction that was read during verification, with its Merkle leaf.
#[derive(Debug)]
pub struct EntrySeen<'a> {
    /// The decoded ledger entry.
    pub entry: Entry<'a>,
    /// The transaction's leaf in the Merkle tree.
    pub leaf: Digest,
}

/// Verifies the ledger and the snapshots in a directory.
///
/// # Errors
/// Returns the first verification failure.
pub fn verify_directory(directory: &Path, options: Options<'_>) -> Result<Report, VerifyError> {
    verify_directories(directory, &[], options, &mut |_| {})
}

/// Verifies the ledger and snapshots in `directory`, and any snapshots in the `snapshots` directories.
///
/// # Errors
/// Returns the first verification failure.
pub fn verify_directories(
    directory: &Path,
    snapshots: &[&Path],
    options: Options<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, VerifyError> {
    let (names, snapshots) = load_chunks_and_snapshots(directory, snapshots, options.selection)?;
    verify_chunks(&names, |name| files::open(directory, name), snapshots, options, progress)
}

/// Verifies the ledger and snapshots in a directory, and passes the transactions to `take` in ordered batches.
///
/// Signatures are verified concurrently with `take`, so anything that `take` concludes is trustworthy only after the
/// whole ledger has been verified.
///
/// # Errors
/// Returns the first verification failure. `take` may not have received every transaction before the failure, and may
/// have received transactions after an invalid signature.
pub fn verify_and_read(
    directory: &Path,
    options: Options<'_>,
    take: &mut dyn FnMut(&[EntrySeen<'_>]),
) -> Result<Report, VerifyError> {
    verify_and_read_with(directory, &[], options, &mut |_| {}, take)
}

/// Like [`verify_directories`], but also passes the transactions to `take`, as [`verify_and_read`] does.
///
/// # Errors
/// Returns the first verification failure.
pub fn verify_and_read_with(
    directory: &Path,
    snapshots: &[&Path],
    options: Options<'_>,
    progress: &mut dyn FnMut(Progress),
    take: &mut dyn FnMut(&[EntrySeen<'_>]),
) -> Result<Report, VerifyError> {
    let (names, snapshots) = load_chunks_and_snapshots(directory, snapshots, options.selection)?;
    let walk = LedgerWalk::new(&names, snapshots, options, progress).with_consumer(take);
    verify_with(walk, &names, |name| files::open(directory, name))
}

/// Lists the ledger chunks in `directory`, and reads the snapshots there and in the `snapshots` directories.
fn load_chunks_and_snapshots(
    directory: &Path,
    snapshots: &[&Path],
    selection: Selection,
) -> Result<(Vec<ChunkName>, Vec<Snapshot>), VerifyError> {
    files::check_ledger(directory).map_err(|source| directory_error(directory, source))?;
    let names = files::chunks(directory, selection).map_err(|source| directory_error(directory, source))?;
    let mut read = Vec::new();
    for directory in [directory].iter().chain(snapshots) {
        for name in files::snapshots(directory).map_err(|source| directory_error(directory, source))? {
            let snapshot = files::read_snapshot(directory, name);
            read.push(snapshot.map_err(|source| VerifyError::new(name, Some(name.seqno), source))?);
        }
    }
    Ok((names, read))
}

fn directory_error(directory: &Path, source: LedgerError) -> VerifyError {
    VerifyError::new(directory.display(), None, source)
}

/// Verifies a ledger, calling `open` to read each chunk. `names` must come from [`sequence`](crate::chunk::sequence).
///
/// # Errors
/// Returns the first verification failure.
pub fn verify_chunks<R: Read + Seek>(
    names: &[ChunkName],
    open: impl FnMut(ChunkName) -> Result<ChunkReader<R>>,
    snapshots: Vec<Snapshot>,
    options: Options<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<Report, VerifyError> {
    verify_with(LedgerWalk::new(names, snapshots, options, progress), names, open)
}

fn verify_with<R: Read + Seek>(
    mut walk: LedgerWalk<'_, '_>,
    names: &[ChunkName],
    mut open: impl FnMut(ChunkName) -> Result<ChunkReader<R>>,
) -> Result<Report, VerifyError> {
    walk.check_start()?;
    for name in names {
        let reader = open(*name).map_err(|source| walk.fault(*name, None, source))?;
        walk.verify_chunk(reader)?;
    }
    walk.finish()
}

/// Checks that one of `issuers`, ordered oldest first, signed the certificate.
fn issued_by_any(certificate: &Certificate, issuers: &[Certificate]) -> Result {
    if issuers.iter().rev().any(|issuer| certificate.verify_issued_by(issuer).is_ok()) {
        return Ok(());
    }
    Err(LedgerError::differs(
        "issuer of the signature certificate",
        "the node itself or the service",
        certificate.subject(),
    ))
}

// Incremental verification of a ledger whose files arrive one at a time.

/// Verifies a ledger incrementally. Each chunk must follow on from the previous chunk.
///
/// A signature covers all preceding transactions, so the signer of the last signature vouches for every chunk.
#[derive(Debug, Clone)]
pub struct Continuation {
    validator: Validator<'static>,
}

impl Default for Continuation {
    fn default() -> Self {
        Self::new()
    }
}

impl Continuation {
    /// Starts verification at the first transaction of a ledger.
    pub fn new() -> Self {
        Self { validator: Validator::new(Options::default()) }
    }

    /// Starts verification at the transaction after `snapshot`, which the caller must already have
    /// [verified](verify_snapshot).
    ///
    /// # Errors
    /// Fails if the snapshot lacks the records needed to continue verification.
    pub fn after(snapshot: &Snapshot) -> Result<Self> {
        Ok(Self { validator: Validator::from_snapshot(snapshot, Options::default())? })
    }

    /// Returns the seqno of the next transaction.
    pub fn next_seqno(&self) -> u64 {
        self.validator.tree().size()
    }

    /// Verifies the next chunk. On failure, `self` is left unchanged.
    ///
    /// # Errors
    /// Returns the first verification failure in the chunk.
    pub fn add<R: Read + Seek>(&mut self, chunk: ChunkReader<R>) -> Result<(), VerifyError> {
        let names: [ChunkName; 1] = [chunk.name()];
        let mut progress = |_| {};
        let mut walk = LedgerWalk::new(&names, Vec::new(), Options::default(), &mut progress);
        walk.continue_from(self.validator.clone());
        walk.verify_chunk(chunk)?;
        self.validator = walk.into_validator()?;
        Ok(())
    }

    /// Returns the report for all chunks added so far.
    ///
    /// # Errors
    /// Fails if the last signature transaction, which no other signature covers, does not use CCF's exact encoding.
    pub fn report(&self) -> Result<Report> {
        self.validator.finish()
    }
}

impl Report {
    /// Returns whether the last signature is endorsed by a service with the same key as `service`.
    pub fn is_of(&self, service: &Certificate) -> bool {
        let last = self.services.last();
        self.nodes_alone.is_none() && last.is_some_and(|last| last.certificate.spki_der() == service.spki_der())
    }
}

/// Verifies a snapshot using only the receipt in its file. `services` lists the service certificates that may have
/// signed it, in ledger order.
///
/// # Errors
/// Fails if the snapshot has no receipt or none of the services signed it.
pub fn verify_snapshot(snapshot: &Snapshot, services: &[Certificate]) -> Result {
    let receipt =
        snapshot.receipt.as_ref().ok_or_else(|| LedgerError::malformed("snapshot", "the receipt is missing"))?;
    verify_snapshot_receipt(snapshot, receipt, services)
}
