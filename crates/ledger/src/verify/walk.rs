use std::io::{Read, Seek};

use super::{
    EntrySeen, Options, Progress, Report, VerifyError,
    checks::{SignatureCheck, SignatureCheckPool},
    network::certificates,
    snapshot::SnapshotCheck,
    validator::{Validator, check_private, is_signature},
};
use crate::{
    LedgerError, Result,
    chunk::{ChunkName, ChunkReader, Positioned},
    entry,
    parallel::in_parallel,
    secrets::LedgerSecrets,
    snapshot::Snapshot,
};

/// Size limit for a batch of entries, in bytes. Large enough to occupy several threads while keeping memory bounded.
const BATCH_BYTES: usize = 8 << 20;
const BATCH_ENTRIES: usize = 8192;
/// Minimum number of entries to assign to each thread.
const MIN_ENTRIES_PER_THREAD: usize = 4;

/// A callback that receives batches of ledger entries.
type BatchConsumer<'t> = dyn FnMut(&[EntrySeen<'_>]) + 't;

/// Reads and verifies a ledger in batches.
///
/// Hashing, decryption and signature checks run on all CPUs, and order-dependent checks run on one thread. Memory use
/// is limited to one batch plus the pending signatures of previous batches.
pub(super) struct LedgerWalk<'a, 'b> {
    validator: Validator<'a>,
    names: &'b [ChunkName],
    options: Options<'a>,
    snapshots: Vec<SnapshotCheck>,
    progress: &'b mut dyn FnMut(Progress),
    bytes: u64,
    checks: SignatureCheckPool,
    /// Receives each batch while its signatures are still being verified.
    take: Option<&'b mut BatchConsumer<'b>>,
}

/// The reason why reading a batch of entries stopped.
enum BatchEnd {
    Full,
    End,
    Fault(LedgerError),
}

impl<'a, 'b> LedgerWalk<'a, 'b> {
    pub(super) fn new(
        names: &'b [ChunkName],
        snapshots: Vec<Snapshot>,
        options: Options<'a>,
        progress: &'b mut dyn FnMut(Progress),
    ) -> Self {
        Self {
            validator: Validator::new(options),
            names,
            options,
            snapshots: snapshots.into_iter().map(SnapshotCheck::new).collect(),
            progress,
            bytes: 0,
            checks: SignatureCheckPool::new(),
            take: None,
        }
    }

    /// Passes every batch of transactions to `take`, and runs signature checks at low priority.
    pub(super) fn with_consumer(self, take: &'b mut dyn FnMut(&[EntrySeen<'_>])) -> Self {
        Self { take: Some(take), checks: SignatureCheckPool::low_priority(), ..self }
    }

    /// Resumes verification from the state of `validator`.
    pub(super) fn continue_from(&mut self, validator: Validator<'a>) {
        self.validator = validator;
    }

    /// Waits for pending signature checks and returns the validator, positioned after the last transaction.
    pub(super) fn into_validator(mut self) -> Result<Validator<'a>, VerifyError> {
        self.checks.finish()?;
        Ok(self.validator)
    }

    /// Checks that the ledger starts at transaction 1 or directly after a snapshot, as it does on a node that joined
    /// from a snapshot.
    pub(super) fn check_start(&mut self) -> Result<(), VerifyError> {
        let Some(first) = self.names.first().copied() else {
            let source = LedgerError::differs("first chunk", "ledger_1…", "nothing");
            return Err(VerifyError::new("ledger", None, source));
        };
        if first.start == 1 {
            return Ok(());
        }
        let before =
            self.snapshots.iter().map(SnapshotCheck::snapshot).find(|snapshot| snapshot.name.seqno + 1 == first.start);
        let before = before.ok_or_else(|| {
            let expected = format!("ledger_1…, or a snapshot of transaction {} (snapshot_{0}_…)", first.start - 1);
            VerifyError::new(first, None, LedgerError::differs("first chunk", expected, first))
        })?;
        let after = Validator::from_snapshot(before, self.options);
        self.validator = after.map_err(|source| VerifyError::new(before.name, Some(before.name.seqno), source))?;
        Ok(())
    }

    pub(super) fn verify_chunk<R: Read + Seek>(&mut self, mut reader: ChunkReader<R>) -> Result<(), VerifyError> {
        let name = reader.name();
        let mut next = name.start;
        let mut ends_signed = false;
        let expected = self.validator.tree().size();
        let is_last = self.names.last() == Some(&name);
        if next != expected {
            return Err(self.fault(name, None, LedgerError::differs("first transaction in the chunk", expected, next)));
        }
        loop {
            let (batch, stop) = read_batch(&mut reader);
            ends_signed = self.verify_batch(name, &batch)?.unwrap_or(ends_signed);
            next += batch.len() as u64;
            (self.progress)(Progress { file: name, seqno: next - 1, bytes: self.bytes });
            match stop {
                BatchEnd::Full => {}
                BatchEnd::End => break,
                BatchEnd::Fault(LedgerError::IncompleteTail { bytes, .. })
                    if self.options.incomplete_tail && is_last =>
                {
                    self.validator.note_incomplete_tail(bytes);
                    break;
                }
                BatchEnd::Fault(source) => return Err(self.entry_fault(name, (next, reader.offset()), source)),
            }
        }
        // CCF ends every committed chunk with a signature transaction. Its ledger splitting tool can end a chunk
        // elsewhere, but then another chunk must follow, so only the last chunk is checked.
        if name.committed && !ends_signed && is_last {
            let field = "last entry in a committed chunk";
            let source = LedgerError::differs(field, "a signature", "a regular transaction");
            return Err(self.fault(name, Some(next - 1), source));
        }
        Ok(())
    }

    /// Verifies a batch of entries, failing at the first error in ledger order. Returns whether the last entry is a
    /// signature, or `None` if the batch is empty.
    fn verify_batch(&mut self, name: ChunkName, batch: &[Positioned]) -> Result<Option<bool>, VerifyError> {
        let secrets = self.options.secrets;
        let prepared = in_parallel(batch, MIN_ENTRIES_PER_THREAD, |positioned| prepare(positioned, secrets));
        let mut found = Vec::new();
        let mut ends_signed = None;
        let mut seen = Vec::new();
        for (positioned, prepared) in batch.iter().zip(prepared) {
            let taken = prepared.and_then(|prepared| {
                ends_signed = Some(self.verify_entry(positioned, &prepared, &mut found)?);
                Ok(prepared)
            });
            match taken {
                Ok(prepared) => seen.push(prepared),
                // Discard the deferred signature checks of the entry that failed. After a Merkle root mismatch,
                // verifying the signature over that root adds no information.
                Err(source) => return Err(self.entry_fault(name, (positioned.seqno, positioned.offset), source)),
            }
            for check in found.drain(..) {
                self.checks.add(name, positioned.seqno, check);
            }
        }
        self.checks.fail_fast()?;
        if let Some(take) = self.take.as_deref_mut() {
            take(&seen);
        }
        self.bytes += batch.iter().map(|positioned| positioned.bytes.len() as u64).sum::<u64>();
        self.validator.prune_tree();
        Ok(ends_signed)
    }

    fn verify_entry(
        &mut self,
        positioned: &Positioned,
        prepared: &EntrySeen<'_>,
        checks: &mut Vec<SignatureCheck>,
    ) -> Result<bool> {
        let EntrySeen { entry, leaf } = prepared;
        if entry.tx_id.seqno != positioned.seqno {
            return Err(LedgerError::differs("entry seqno", positioned.seqno, entry.tx_id.seqno));
        }
        self.validator.add_deferred(entry, *leaf, checks)?;
        self.snapshots.iter_mut().for_each(|snapshot| snapshot.compare(entry, leaf));
        Ok(is_signature(&entry.public))
    }

    /// Returns the first error in ledger order, which is `source` unless a previous signature is invalid.
    ///
    /// A modified transaction is reported at its own position, rather than at the signature that revealed the
    /// modification.
    pub(super) fn fault(&mut self, name: ChunkName, seqno: Option<u64>, source: LedgerError) -> VerifyError {
        if let Err(earlier) = self.checks.finish() {
            return earlier;
        }
        match source {
            LedgerError::Changed { seqno: changed, .. } => self.fault_at(name, changed, source),
            source => VerifyError::new(name, seqno, source),
        }
    }

    /// Like [`Self::fault`], but adds the entry's file offset if the error is located in that entry.
    fn entry_fault(&mut self, name: ChunkName, (seqno, offset): (u64, u64), source: LedgerError) -> VerifyError {
        let names_offset = matches!(source, LedgerError::IncompleteTail { .. });
        let fault = self.fault(name, Some(seqno), source);
        let is_here = fault.seqno == Some(seqno) && fault.file == name.to_string();
        VerifyError { offset: Some(offset).filter(|_| is_here && !names_offset), ..fault }
    }

    /// Builds an error for `seqno`, attributed to the chunk that contains it, which is `name` or a previous chunk.
    fn fault_at(&self, name: ChunkName, seqno: u64, source: LedgerError) -> VerifyError {
        let file = self.names.iter().rev().find(|name| name.start <= seqno).unwrap_or(&name);
        VerifyError::new(file, Some(seqno), source)
    }

    /// Completes verification at the end of the ledger and returns the report.
    pub(super) fn finish(mut self) -> Result<Report, VerifyError> {
        self.checks.finish()?;
        let last = self.names.last().map_or_else(|| ChunkName::open(1), |name| *name);
        let report = self.validator.finish_with_seqno().map_err(|(seqno, source)| match seqno {
            Some(seqno) => self.fault_at(last, seqno, source),
            None => VerifyError::new(last, None, source),
        })?;
        if report.last.is_none() {
            let bytes = report.incomplete_tail;
            return Err(VerifyError::new(last, None, LedgerError::NoTransaction { bytes }));
        }
        let verified = report.verified.map_or(0, |verified| verified.seqno);
        let services = certificates(&report.services);
        let snapshots = self.snapshots.into_iter().map(|snapshot| {
            let name = snapshot.name();
            let seen = snapshot.finish(verified, &services);
            seen.map_err(|source| VerifyError::new(name, Some(name.evidence), source))
        });
        Ok(Report { chunks: self.names.len(), snapshots: snapshots.collect::<Result<_, _>>()?, ..report })
    }
}

fn prepare<'e>(positioned: &'e Positioned, secrets: Option<&LedgerSecrets>) -> Result<EntrySeen<'e>> {
    let entry = entry::decode(&positioned.bytes)?;
    check_private(&entry, secrets)?;
    Ok(EntrySeen { leaf: entry.leaf(), entry })
}

/// Reads the next batch of entries, and returns it with the reason why reading stopped.
fn read_batch<R: Read + Seek>(reader: &mut ChunkReader<R>) -> (Vec<Positioned>, BatchEnd) {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while bytes < BATCH_BYTES && batch.len() < BATCH_ENTRIES {
        match reader.next_entry() {
            Ok(Some(entry)) => {
                bytes += entry.bytes.len();
                batch.push(entry);
            }
            Ok(None) => return (batch, BatchEnd::End),
            Err(fault) => return (batch, BatchEnd::Fault(fault)),
        }
    }
    (batch, BatchEnd::Full)
}
