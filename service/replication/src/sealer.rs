//! Encodes transactions as ledger entries, and signs them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    thread,
};

use arc_swap::ArcSwap;
use bytes::{BufMut, Bytes, BytesMut};
use crypto::{Digest, SigningKey, cose};
use kv::{State, TxId, WriteSet};
use ledger::{
    LedgerError,
    entry::{self, Domains, FLAG_CHUNK_AFTER, FLAG_CHUNK_BEFORE, Sealed},
    merkle::Tree,
    secrets::LedgerSecrets,
    signature::{self, NodeSignature},
};

use crate::{
    ReplicationError, Result,
    failpoints::{self, Failpoint},
    history_index::SigningTime,
    types::Batch,
};

/// Version of the batch layout.
const BATCH_VERSION: u8 = 1;

const BATCH_HEADER_LEN: usize = 1 + 8 + 8;

/// A transaction to which the sequencer has assigned an ID.
pub(crate) struct OrderedTransaction {
    pub(crate) tx_id: TxId,
    pub(crate) domains: Domains,
    pub(crate) claims_digest: Digest,
}

/// An encoded batch, with the metadata needed to apply it.
pub(crate) struct SealedBatch {
    pub(crate) batch: Batch,
    /// The length and Merkle leaf of each entry, including the signature transaction.
    pub(crate) entries: Vec<(usize, Digest)>,
    /// Merkle root over all transactions, including the batch's signature transaction.
    pub(crate) root: Digest,
    /// Timestamp of the batch's signature.
    pub(crate) time: SigningTime,
    /// Whether the chunk file ends with this batch.
    pub(crate) ends_chunk: bool,
}

/// Encodes batches. Each batch ends with a signature transaction.
pub(crate) struct Sealer {
    signer: Arc<Signer>,
    node: NodeSigner,
    tree: Tree,
    chunk_size: u64,
    chunk_bytes: u64,
    last_signature: u64,
    /// Seqno of a recovery's first transaction, whose entry must be flagged.
    recovery_start: Option<u64>,
}

impl Sealer {
    pub(crate) fn new(signer: Arc<Signer>, tree: Tree, last_signature: u64, chunk_size: u64, chunk_bytes: u64) -> Self {
        let node = NodeSigner::start(signer.clone());
        Self { signer, node, tree, chunk_size, chunk_bytes, last_signature, recovery_start: None }
    }

    /// Sets the seqno whose entry is flagged as the first entry of a recovery.
    pub(crate) fn with_recovery_start(self, recovery_start: Option<u64>) -> Self {
        Self { recovery_start, ..self }
    }

    /// Encodes and signs a batch, and applies the signature transaction to `head`. Each entry is encrypted with the
    /// ledger secret that applies at its seqno, so a rekey takes effect within the batch.
    pub(crate) fn seal(
        &mut self,
        first: TxId,
        ordered: Vec<OrderedTransaction>,
        force_chunk: bool,
        head: &mut State,
        secrets: &LedgerSecrets,
    ) -> Result<SealedBatch, LedgerError> {
        let entries_len: usize = ordered.iter().map(|transaction| transaction.domains.entry_len()).sum();
        // Reserve room for the signature transaction, which includes the batch's Merkle leaves.
        let capacity = entries_len + size_of::<Digest>() * ordered.len() + 4096;
        let mut bytes = BatchContent::start(first, capacity);
        let mut entries = Vec::with_capacity(ordered.len() + 1);
        let mut next = first;
        for OrderedTransaction { tx_id, domains, claims_digest } in ordered {
            let flags = if self.recovery_start == Some(tx_id.seqno) { FLAG_CHUNK_BEFORE } else { 0 };
            let sealed = domains.seal(tx_id, flags, &claims_digest, secrets.require(tx_id.seqno)?)?;
            self.push(&mut bytes, &mut entries, &sealed);
            next.seqno = tx_id.seqno + 1;
        }
        let now = (self.signer.now)();
        let writes = self.signature(next, now)?;
        let ends_chunk = force_chunk || self.chunk_bytes >= self.chunk_size;
        let flags = if ends_chunk { FLAG_CHUNK_AFTER } else { 0 };
        let secret = secrets.require(next.seqno)?;
        let sealed = Domains::from_writes(&writes).seal(next, flags, &[0; 32], secret)?;
        self.push(&mut bytes, &mut entries, &sealed);
        self.last_signature = next.seqno;
        // The next signature transaction only includes the Merkle tree from this signature onwards, so older leaves can
        // be dropped.
        self.tree.forget(next.seqno);
        if ends_chunk {
            self.chunk_bytes = 0;
        }
        head.apply_decoded(next, writes);
        Ok(SealedBatch {
            batch: Batch(bytes.freeze()),
            entries,
            root: self.tree.root(),
            time: SigningTime::from_seconds(now),
            ends_chunk,
        })
    }

    fn signature(&self, tx_id: TxId, now: i64) -> Result<WriteSet, LedgerError> {
        let root = self.tree.root();
        let (node, service) = self.node.sign_while(tx_id, root, || self.signer.sign_as_service(tx_id, &root, now));
        signature::write_set(&node?, &service?, &self.tree, self.last_signature)
    }

    fn push(&mut self, bytes: &mut BytesMut, entries: &mut Vec<(usize, Digest)>, sealed: &Sealed) {
        bytes.extend_from_slice(&sealed.bytes);
        entries.push((sealed.bytes.len(), sealed.leaf));
        self.chunk_bytes += sealed.bytes.len() as u64;
        self.tree.append(sealed.leaf);
    }
}

/// Payload of a Raft log entry, consisting of consecutive ledger entries that end with a signature transaction.
///
/// The layout is little-endian: version (1 byte), view (8 bytes), first seqno (8 bytes), then the entries back to back.
/// Each entry encodes its own length. The view and first seqno identify the batch's position, and every node skips a
/// batch that does not continue its ledger.
#[derive(Debug, Clone)]
pub(crate) struct BatchContent {
    pub(crate) first: TxId,
    pub(crate) entries: Bytes,
}

impl BatchContent {
    /// Starts a batch with room for `capacity` bytes of entries.
    pub(crate) fn start(first: TxId, capacity: usize) -> BytesMut {
        let mut bytes = BytesMut::with_capacity(BATCH_HEADER_LEN + capacity);
        bytes.put_u8(BATCH_VERSION);
        bytes.put_u64_le(first.view);
        bytes.put_u64_le(first.seqno);
        bytes
    }

    /// Parses a batch, returning `None` if it is malformed.
    pub(crate) fn read(batch: &Batch) -> Option<Self> {
        let (version, rest) = batch.0.split_first()?;
        let (view, rest) = rest.split_first_chunk::<8>()?;
        let (seqno, _) = rest.split_first_chunk::<8>()?;
        (*version == BATCH_VERSION).then(|| Self {
            first: TxId::new(u64::from_le_bytes(*view), u64::from_le_bytes(*seqno)),
            entries: batch.0.slice(BATCH_HEADER_LEN..),
        })
    }

    /// Returns whether the batch directly follows `last` and was sealed by the leader of `term`, the term of its log
    /// entry. A batch that was sealed in an older term and logged late is stale, because its seqnos may have been
    /// reused since.
    pub(crate) fn follows(&self, last: TxId, term: u64) -> bool {
        let is_next = self.first.seqno == last.seqno + 1 && self.first.view >= last.view;
        let is_lenient = failpoints::active(Failpoint::StaleBatchApplied) || failpoints::active(Failpoint::ViewReused);
        is_next && (self.first.view == view_of(term) || is_lenient)
    }

    /// Iterates over the entries with their seqnos.
    pub(crate) fn split(&self) -> impl Iterator<Item = Result<(u64, &[u8])>> {
        split(self.first.seqno, &self.entries)
    }
}

/// Returns the view in which the leader of `term` orders transactions. The first view is 2, as in CCF.
pub(crate) fn view_of(term: u64) -> u64 {
    term + 1
}

/// Splits concatenated entries, the first of which has seqno `first`. The iterator ends after an error.
pub(crate) fn split(first: u64, entries: &[u8]) -> impl Iterator<Item = Result<(u64, &[u8])>> {
    let mut rest = entries;
    let mut seqno = first;
    std::iter::from_fn(move || {
        let at = seqno;
        seqno += 1;
        let found = if rest.is_empty() {
            return None;
        } else {
            entry::split_first(std::mem::take(&mut rest))
        };
        Some(found.map_err(|why| ReplicationError::ledger("Raft log", at, why)).map(|(bytes, remaining)| {
            rest = remaining;
            (at, bytes)
        }))
    })
}

// Node signatures, which are computed in parallel with service signatures.

type SignatureResult = Result<NodeSignature, LedgerError>;

/// Computes node signatures on a separate thread, so that a batch's two signatures take only as long as one.
///
/// If the thread is not scheduled in time, for example on a busy machine, the caller computes the signature itself.
pub(crate) struct NodeSigner {
    signer: Arc<Signer>,
    jobs: mpsc::Sender<Arc<SigningJob>>,
    signed: mpsc::Receiver<SignatureResult>,
}

/// A signing request, which is fulfilled by whichever thread claims it first.
struct SigningJob {
    tx_id: TxId,
    root: Digest,
    is_claimed: AtomicBool,
}

impl SigningJob {
    fn claim(&self) -> bool {
        !self.is_claimed.swap(true, Relaxed)
    }

    fn sign(&self, signer: &Signer) -> SignatureResult {
        signer.sign_as_node(self.tx_id, &self.root)
    }
}

impl NodeSigner {
    /// Starts the signing thread. If the thread cannot be spawned, the caller computes all signatures itself.
    pub(crate) fn start(signer: Arc<Signer>) -> Self {
        let (jobs, incoming) = mpsc::channel::<Arc<SigningJob>>();
        let (done, signed) = mpsc::channel();
        let thread_signer = signer.clone();
        let work = move || {
            for job in incoming.into_iter().filter(|job| job.claim()) {
                // Sending fails only if the sealer has been dropped, in which case the job channel closes too.
                let _ = done.send(job.sign(&thread_signer));
            }
        };
        if let Err(why) = thread::Builder::new().name("node-signature".into()).spawn(work) {
            tracing::warn!(
                %why,
                "cannot start the signing thread; node and service signatures will be computed sequentially"
            );
        }
        Self { signer, jobs, signed }
    }

    /// Signs `root` with the node key for transaction `tx_id`, concurrently with running `work`.
    fn sign_while<T>(&self, tx_id: TxId, root: Digest, work: impl FnOnce() -> T) -> (SignatureResult, T) {
        let job = Arc::new(SigningJob { tx_id, root, is_claimed: AtomicBool::new(false) });
        // Ignore a failure to queue the job. If the signing thread is not running, this thread claims the job and signs
        // below.
        let _ = self.jobs.send(job.clone());
        let result = work();
        let signed = if job.claim() { None } else { self.signed.recv().ok() };
        (signed.unwrap_or_else(|| job.sign(&self.signer)), result)
    }
}

/// Keys and claims for ledger signatures.
pub struct Signer {
    /// The service key, used for COSE signatures.
    pub service_key: SigningKey,
    /// This node's key, used for plain signatures, which are verified against the node's endorsed certificate.
    pub node_key: SigningKey,
    /// This node's endorsed certificate, which can be renewed while the node is running.
    pub node_certificate: SigningCertificate,
    /// `iss` claim of the COSE signatures (`command.start.cose_signatures.issuer`).
    pub issuer: String,
    /// `sub` claim of the COSE signatures.
    pub subject: String,
    /// Returns the current Unix time in seconds, for the `iat` claim. Verification does not depend on this time.
    pub now: fn() -> i64,
}

impl Signer {
    fn sign_as_node(&self, tx_id: TxId, root: &Digest) -> Result<NodeSignature, LedgerError> {
        NodeSignature::sign(tx_id, root, &self.node_key, &self.node_certificate.0.load())
    }

    fn sign_as_service(&self, tx_id: TxId, root: &Digest, now: i64) -> Result<Vec<u8>, LedgerError> {
        let txid = tx_id.to_string();
        Ok(cose::sign_ledger_root(&self.service_key, root, &txid, now, &self.issuer, &self.subject)?)
    }
}

/// The endorsed PEM certificate that is included in node signatures. Clones share the certificate, so it can be
/// replaced with a new certificate for the same key while batches are being signed.
#[derive(Debug, Clone)]
pub struct SigningCertificate(Arc<ArcSwap<String>>);

impl SigningCertificate {
    /// Replaces the certificate, starting with the next signature.
    pub fn replace(&self, pem: String) {
        self.0.store(Arc::new(pem));
    }
}

impl From<String> for SigningCertificate {
    fn from(pem: String) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(pem)))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{sync::OnceLock, time::Duration};

    use crypto::Curve;

    use super::*;

    #[test]
    fn batch_round_trips() {
        let mut bytes = BatchContent::start(TxId::new(2, 7), 3);
        bytes.extend_from_slice(b"abc");
        let read = BatchContent::read(&Batch(bytes.freeze())).unwrap();
        assert_eq!((read.first, &read.entries[..]), (TxId::new(2, 7), &b"abc"[..]));
        assert!(read.follows(TxId::new(1, 6), 1) && read.follows(TxId::new(2, 6), 1));
        assert!(!read.follows(TxId::new(3, 6), 1) && !read.follows(TxId::new(2, 7), 1));
        assert!(!read.follows(TxId::new(2, 6), 2), "logged in a later term than it was sealed in");
        assert!(BatchContent::read(&Batch(Bytes::from_static(b"\x01short"))).is_none());
        assert!(BatchContent::read(&Batch(Bytes::from_static(&[2; 32]))).is_none());
    }

    /// Signs several roots concurrently with `work`, and verifies each signature.
    fn check(work: impl Fn()) {
        let signer = Arc::new(signer());
        let signing = NodeSigner::start(signer.clone());
        for seqno in 1..20 {
            let tx_id = TxId::new(2, seqno);
            let root = [seqno as u8; 32];
            let signed = signing.sign_while(tx_id, root, &work).0.unwrap();
            assert_eq!((signed.tx_id(), signed.root().unwrap()), (tx_id, root));
            signed.verify(signer.node_key.public()).unwrap();
        }
    }

    #[test]
    fn each_root_is_signed_once_by_thread_or_caller() {
        check(|| ());
        check(|| thread::sleep(Duration::from_millis(2)));
    }

    /// Returns a signer whose keys are shared by all tests in the process.
    pub(crate) fn signer() -> Signer {
        static KEYS: OnceLock<[Vec<u8>; 2]> = OnceLock::new();
        let generate = || SigningKey::generate(Curve::P256).unwrap().to_pkcs8_der().unwrap().to_vec();
        let [service, node] = KEYS.get_or_init(|| [generate(), generate()]);
        Signer {
            service_key: SigningKey::from_pkcs8_der(service).unwrap(),
            node_key: SigningKey::from_pkcs8_der(node).unwrap(),
            node_certificate: "certificate".to_owned().into(),
            issuer: "issuer".into(),
            subject: "subject".into(),
            now: || 1_700_000_000,
        }
    }
}
