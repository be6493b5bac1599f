//! Parallel signature verification. Signatures can be verified in any order, so they are checked on all CPUs while the
//! ledger is being read.

use std::{
    collections::VecDeque,
    panic,
    sync::Arc,
    thread::{self, JoinHandle},
};

use crypto::{Digest, MlDsaKey, PublicKey};
use kv::TxId;
use parking_lot::{Condvar, Mutex};

use super::VerifyError;
use crate::{
    Result,
    chunk::ChunkName,
    signature::{NodeSignature, check_cose},
};

/// Maximum number of worker threads. With more, the thread that reads the ledger becomes the bottleneck.
const MAX_THREADS: usize = 16;
/// Queue length at which it is worth spawning another worker thread.
const SPAWN_THRESHOLD: usize = 4;
/// Number of queued signature checks above which the thread that reads the ledger also runs checks itself. This bounds
/// memory use, as each queued check takes about 2 KiB.
const MAX_WAITING: usize = 4096;

/// A deferred signature check, with all the inputs that it needs.
#[derive(Debug, Clone)]
pub(super) enum SignatureCheck {
    /// A node's signature over the Merkle root in its signature record.
    Node { signature: Box<NodeSignature>, key: Arc<PublicKey> },
    /// The service's COSE signature.
    Service { cose: Vec<u8>, key: Arc<PublicKey>, root: Digest, tx_id: TxId },
    /// The COSE signature made with the service's ML-DSA key.
    PostQuantum { cose: Vec<u8>, key: MlDsaKey, root: Digest, tx_id: TxId },
}

impl SignatureCheck {
    /// Verifies the signature.
    ///
    /// # Errors
    /// Fails if the signature is invalid or covers different content.
    pub(super) fn run(&self) -> Result {
        match self {
            Self::Node { signature, key } => signature.verify(key),
            Self::Service { cose, key, root, tx_id } => check_cose(cose, &**key, root, *tx_id),
            Self::PostQuantum { cose, key, root, tx_id } => check_cose(cose, key, root, *tx_id),
        }
    }
}

/// A thread pool that verifies a ledger's signatures while the ledger is being read.
pub(super) struct SignatureCheckPool {
    queue: Arc<SharedCheckQueue>,
    threads: Vec<JoinHandle<()>>,
    max_threads: usize,
    /// Whether the workers run at low priority, yielding to other work in this process.
    gives_way: bool,
}

/// A signature check, with the file and seqno of the signature for error reporting.
struct LocatedCheck {
    file: ChunkName,
    seqno: u64,
    check: SignatureCheck,
}

/// State shared with the worker threads.
#[derive(Default)]
struct SharedCheckQueue {
    state: Mutex<CheckQueue>,
    changed: Condvar,
}

#[derive(Default)]
struct CheckQueue {
    /// Pending checks, in ledger order.
    waiting: VecDeque<LocatedCheck>,
    /// Number of checks dequeued so far.
    taken: u64,
    /// The earliest invalid signature found so far, with its check's position in the queue order.
    fault: Option<(u64, VerifyError)>,
    /// Whether no more checks will be added, so that workers exit once the queue is empty.
    is_complete: bool,
}

impl SignatureCheckPool {
    /// Creates a pool that uses all CPUs.
    pub(super) fn new() -> Self {
        Self::with_priority(false)
    }

    /// Creates a pool that uses only the CPU time left over by other work in this process.
    pub(super) fn low_priority() -> Self {
        Self::with_priority(true)
    }

    fn with_priority(gives_way: bool) -> Self {
        Self {
            queue: Arc::default(),
            threads: Vec::new(),
            max_threads: thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS),
            gives_way,
        }
    }

    /// Queues a check for the signature at `seqno` in `file`.
    pub(super) fn add(&mut self, file: ChunkName, seqno: u64, check: SignatureCheck) {
        let waiting = self.queue.add(LocatedCheck { file, seqno, check });
        if waiting >= SPAWN_THRESHOLD && self.threads.len() < self.max_threads {
            self.start_thread();
        }
        if waiting > MAX_WAITING {
            self.queue.run_one();
        }
    }

    /// Returns `Ok` without waiting if no check has failed yet. Otherwise, returns the first invalid signature in
    /// ledger order.
    pub(super) fn fail_fast(&mut self) -> Result<(), VerifyError> {
        let is_valid = self.queue.state.lock().fault.is_none();
        if is_valid { Ok(()) } else { self.finish() }
    }

    /// Waits for all checks to finish, and fails with the first invalid signature in ledger order.
    pub(super) fn finish(&mut self) -> Result<(), VerifyError> {
        self.queue.complete();
        self.queue.work();
        for thread in self.threads.drain(..) {
            if let Err(panic) = thread.join() {
                panic::resume_unwind(panic);
            }
        }
        let mut state = self.queue.state.lock();
        state.is_complete = false;
        match state.fault.take() {
            Some((_, fault)) => Err(fault),
            None => Ok(()),
        }
    }

    fn start_thread(&mut self) {
        let queue = self.queue.clone();
        let gives_way = self.gives_way;
        let work = move || {
            if gives_way {
                // Lower this worker thread's priority. Otherwise, signature checks would starve the processes that run
                // JavaScript (script hosts).
                disk::give_way();
            }
            queue.work();
        };
        // A failure to spawn is harmless: the thread that reads the ledger then runs the checks itself.
        let started = thread::Builder::new().name("signatures".into()).spawn(work);
        self.threads.extend(started.ok());
    }
}

impl Drop for SignatureCheckPool {
    /// Stops the worker threads if verification is abandoned.
    fn drop(&mut self) {
        self.queue.state.lock().waiting.clear();
        self.queue.complete();
    }
}

impl SharedCheckQueue {
    /// Queues a check and returns the new queue length.
    fn add(&self, check: LocatedCheck) -> usize {
        let mut state = self.state.lock();
        state.waiting.push_back(check);
        let waiting = state.waiting.len();
        drop(state);
        self.changed.notify_one();
        waiting
    }

    fn complete(&self) {
        self.state.lock().is_complete = true;
        self.changed.notify_all();
    }

    /// Runs checks until the queue is empty and marked complete.
    fn work(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some((number, next)) = state.take_next() {
                drop(state);
                self.run(number, &next);
                state = self.state.lock();
            } else if state.is_complete {
                return;
            } else {
                self.changed.wait(&mut state);
            }
        }
    }

    /// Runs one queued check on the calling thread, if there is one.
    fn run_one(&self) {
        let next = self.state.lock().take_next();
        if let Some((number, next)) = next {
            self.run(number, &next);
        }
    }

    fn run(&self, number: u64, placed: &LocatedCheck) {
        if let Err(source) = placed.check.run() {
            let fault = VerifyError::new(placed.file, Some(placed.seqno), source);
            self.state.lock().record_failure(number, fault);
        }
    }
}

impl CheckQueue {
    /// Dequeues the next check, together with its position in the queue order.
    fn take_next(&mut self) -> Option<(u64, LocatedCheck)> {
        let next = self.waiting.pop_front()?;
        self.taken += 1;
        Some((self.taken, next))
    }

    /// Records a failure unless an earlier check has already failed. Discards the pending checks, which are all for
    /// later signatures.
    fn record_failure(&mut self, number: u64, fault: VerifyError) {
        self.waiting.clear();
        if self.fault.as_ref().is_none_or(|(first, _)| number < *first) {
            self.fault = Some((number, fault));
        }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey};

    use super::*;

    /// Runs `count` signature checks, of which the seqnos in `invalid` fail. Returns the seqno of the reported failure.
    fn run(mut checks: SignatureCheckPool, count: u64, invalid: &[u64]) -> Result<(), u64> {
        let [key, other] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let signature = Box::new(NodeSignature::sign(TxId::new(2, 1), &[7; 32], &key, "").unwrap());
        for seqno in 1..=count {
            let key = if invalid.contains(&seqno) { &other } else { &key };
            let check = SignatureCheck::Node { signature: signature.clone(), key: Arc::new(key.public().clone()) };
            checks.add(ChunkName::open(1), seqno, check);
        }
        checks.finish().map_err(|fault| fault.seqno.unwrap())
    }

    #[test]
    fn first_invalid_signature_in_ledger_order_is_reported() {
        for checks in [SignatureCheckPool::new, SignatureCheckPool::low_priority] {
            assert_eq!(run(checks(), 0, &[]), Ok(()));
            assert_eq!(run(checks(), 3, &[2, 3]), Err(2));
            assert_eq!(run(checks(), 200, &[]), Ok(()));
            assert_eq!(run(checks(), 200, &[200]), Err(200));
            assert_eq!(run(checks(), 200, &[90, 91, 92, 200]), Err(90));
        }
    }

    #[test]
    fn known_failure_is_reported_early_and_once() {
        let mut checks = SignatureCheckPool::new();
        assert!(checks.fail_fast().is_ok());
        let key = SigningKey::generate(Curve::P256).unwrap();
        let check = SignatureCheck::Node {
            signature: Box::new(NodeSignature::sign(TxId::new(2, 1), &[7; 32], &key, "").unwrap()),
            key: Arc::new(SigningKey::generate(Curve::P256).unwrap().public().clone()),
        };
        checks.add(ChunkName::open(1), 5, check);
        checks.queue.run_one();
        assert_eq!(checks.fail_fast().unwrap_err().seqno, Some(5));
        assert!(checks.finish().is_ok(), "it is returned once");
    }
}
