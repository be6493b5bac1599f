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

/// A transaction with its ID.
pub(crate) struct OrderedTransaction {
    pub(crate) tx_id: TxId,
    pub(crate) domains: Domains,
    pub(crate) claims_digest: Digest,
}

/// An encoded batch, with the metadata that applying it needs.
pub(crate) struct SealedBatch {
    pub(crate) batch: Batch,
    /// Length and Merkle leaf of each entry, including the signature.
    pub(crate) entries: Vec<(usize, Digest)>,
    /// Merkle root over all transactions, including the signature.
    pub(crate) root: Digest,
    /// Time of the signature.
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
    /// First transaction of a recovery, whose entry is marked.
    recovery_start: Option<u64>,
}

impl Sealer {
    pub(crate) fn new(signer: Arc<Signer>, tree: Tree, last_signature: u64, chunk_size: u64, chunk_bytes: u64) -> Self {
        let node = NodeSigner::start(signer.clone());
        Self {
            signer,
            node,
            tree,
            chunk_size,
            chunk_bytes,
            last_signature,
            recovery_start: None,
        }
    }

    /// Marks the entry with this seqno as the first one of a recovery.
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
        let entries_len: usize = ordered.iter().map(|one| one.domains.entry_len()).sum();
        // The signature transaction has the leaves of the batch.
        let capacity = entries_len + size_of::<Digest>() * ordered.len() + 4096;
        let mut bytes = BatchContent::start(first, capacity);
        let mut entries = Vec::with_capacity(ordered.len() + 1);
        let mut next = first;
        for OrderedTransaction {
            tx_id,
            domains,
            claims_digest,
        } in ordered
        {
            let flags = if self.recovery_start == Some(tx_id.seqno) {
                FLAG_CHUNK_BEFORE
            } else {
                0
            };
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
        // The next signature transaction contains the tree from here on; earlier leaves are not needed.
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
        let (node, service) = self
            .node
            .sign_while(tx_id, root, || self.signer.sign_as_service(tx_id, &root, now));
        signature::write_set(&node?, &service?, &self.tree, self.last_signature)
    }

    fn push(&mut self, bytes: &mut BytesMut, entries: &mut Vec<(usize, Digest)>, sealed: &Sealed) {
        bytes.extend_from_slice(&sealed.bytes);
        entries.push((sealed.bytes.len(), sealed.leaf));
        self.chunk_bytes += sealed.bytes.len() as u64;
        self.tree.append(sealed.leaf);
    }
}

// The layout of batches.

/// Payload of a raft log entry: consecutive ledger entries, the last of which is a signature transaction.
///
/// Layout, little-endian: version (1 byte), view (8), first seqno (8), then the entries back to back; each entry
/// encodes its own length. View and first seqno identify the position of the batch. Every node skips a batch that does
/// not continue its ledger.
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

    /// Parses a batch; `None` if it is malformed.
    pub(crate) fn read(batch: &Batch) -> Option<Self> {
        let (version, rest) = batch.0.split_first()?;
        let (view, rest) = rest.split_first_chunk::<8>()?;
        let (seqno, _) = rest.split_first_chunk::<8>()?;
        (*version == BATCH_VERSION).then(|| Self {
            first: TxId::new(u64::from_le_bytes(*view), u64::from_le_bytes(*seqno)),
            entries: batch.0.slice(BATCH_HEADER_LEN..),
        })
    }

    /// Returns whether the batch directly continues the ledger after `last` and was sealed by the leader of the term
    /// that logged it. A batch sealed in an earlier term and logged late is stale: its seqnos may have been reused
    /// since.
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

/// Returns the view in which the leader of a term orders transactions. The first view is 2, as in CCF.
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
        Some(
            found
                .map_err(|why| ReplicationError::ledger("Raft log", at, why))
                .map(|(bytes, remaining)| {
                    rest = remaining;
                    (at, bytes)
                }),
        )
    })
}

// Signatures of the node, made in parallel with those of the service.

type SignatureResult = Result<NodeSignature, LedgerError>;

/// A thread for node signatures, so that a batch takes the time of one signature instead of two.
///
/// If the thread is not scheduled in time, for example on a busy machine, the caller makes the signature itself.
pub(crate) struct NodeSigner {
    signer: Arc<Signer>,
    jobs: mpsc::Sender<Arc<SigningJob>>,
    signed: mpsc::Receiver<SignatureResult>,
}

/// A requested signature, made by the thread that claims it first.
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
    /// Starts the thread. If that fails, the caller makes all signatures itself.
    pub(crate) fn start(signer: Arc<Signer>) -> Self {
        let (jobs, incoming) = mpsc::channel::<Arc<SigningJob>>();
        let (done, signed) = mpsc::channel();
        let thread_signer = signer.clone();
        let work = move || {
            for job in incoming.into_iter().filter(|job| job.claim()) {
                // The receiver is waiting, unless the sealer was dropped; then the jobs end.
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

    /// Signs `root` as the node in transaction `tx_id` while `work` runs.
    fn sign_while<T>(&self, tx_id: TxId, root: Digest, work: impl FnOnce() -> T) -> (SignatureResult, T) {
        let job = Arc::new(SigningJob {
            tx_id,
            root,
            is_claimed: AtomicBool::new(false),
        });
        // Fails if there is no thread; then the caller signs.
        let _ = self.jobs.send(job.clone());
        let result = work();
        let signed = if job.claim() { None } else { self.signed.recv().ok() };
        (signed.unwrap_or_else(|| job.sign(&self.signer)), result)
    }
}

// Keys.

/// Keys and claims for ledger signatures.
pub struct Signer {
    /// Key of the service, for COSE signatures.
    pub service_key: SigningKey,
    /// Key of this node, for plain signatures, which are verified with the node's endorsed certificate.
    pub node_key: SigningKey,
    /// Endorsed certificate of this node; it can be renewed while the node runs.
    pub node_certificate: SigningCertificate,
    /// `iss` claim of the COSE signatures (`command.start.cose_signatures.issuer`).
    pub issuer: String,
    /// `sub` claim of the COSE signatures.
    pub subject: String,
    /// Clock for the `iat` claim, in seconds since 1970. Verification does not depend on it.
    pub now: fn() -> i64,
}

impl Signer {
    fn sign_as_node(&self, tx_id: TxId, root: &Digest) -> Result<NodeSignature, LedgerError> {
        NodeSignature::sign(tx_id, root, &self.node_key, &self.node_certificate.0.load())
    }

    fn sign_as_service(&self, tx_id: TxId, root: &Digest, now: i64) -> Result<Vec<u8>, LedgerError> {
        let txid = tx_id.to_string();
        Ok(cose::sign_ledger_root(
            &self.service_key,
            root,
            &txid,
            now,
            &self.issuer,
            &self.subject,
        )?)
    }
}

/// Endorsed certificate (PEM) that signatures include. Clones share it, so it can be replaced by another one for the
/// same key while batches are signed.
#[derive(Debug, Clone)]
pub struct SigningCertificate(Arc<ArcSwap<String>>);

impl SigningCertificate {
    /// Replaces the certificate from the next signature on.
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
    fn a_batch_round_trips() {
        let mut bytes = BatchContent::start(TxId::new(2, 7), 3);
        bytes.extend_from_slice(b"abc");
        let read = BatchContent::read(&Batch(bytes.freeze())).unwrap();
        assert_eq!((read.first, &read.entries[..]), (TxId::new(2, 7), &b"abc"[..]));
        assert!(read.follows(TxId::new(1, 6), 1) && read.follows(TxId::new(2, 6), 1));
        assert!(!read.follows(TxId::new(3, 6), 1) && !read.follows(TxId::new(2, 7), 1));
        assert!(
            !read.follows(TxId::new(2, 6), 2),
            "logged in a later term than it was sealed in"
        );
        assert!(BatchContent::read(&Batch(Bytes::from_static(b"\x01short"))).is_none());
        assert!(BatchContent::read(&Batch(Bytes::from_static(&[2; 32]))).is_none());
    }

    /// Signs a few roots while `work` runs, and checks each signature.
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

    /// Returns a signer with the same keys in all tests of a process.
    pub(crate) fn signer() -> Signer {
        static KEYS: OnceLock<[Vec<u8>; 2]> = OnceLock::new();
        let generate = || {
            SigningKey::generate(Curve::P256)
                .unwrap()
                .to_pkcs8_der()
                .unwrap()
                .to_vec()
        };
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
