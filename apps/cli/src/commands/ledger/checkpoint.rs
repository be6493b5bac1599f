//! Checks that the current ledger extends the history that an auditor saved previously, as a ledger copy, a receipt or
//! a pinned receipt.

use std::{collections::HashSet, fs, path::Path};

use kv::{TxId, UNIT_KEY};
use ledger::{
    signature::NodeSignature,
    tables,
    verify::{EntrySeen, Options, Report, verify_and_read},
};
use protocol::JsonFields as _;
use serde_json::Value;
use tasks::error::{Result, TaskError, argument, usage};

use super::directory::resolve_ledger_directory;

/// The hex-encoded Merkle roots that are signed in a ledger.
#[derive(Default)]
pub(super) struct SignedRoots {
    all: HashSet<String>,
    /// The most recent signed root and its transaction ID.
    last: Option<(TxId, String)>,
}

impl SignedRoots {
    pub(super) fn record_entries(&mut self, entries: &[EntrySeen<'_>]) {
        for EntrySeen { entry, .. } in entries {
            let signature = entry.public.get(tables::SIGNATURES, &UNIT_KEY).flatten();
            let Some(Ok(signature)) = signature.map(|json| NodeSignature::from_json(json)) else {
                continue;
            };
            self.last = Some((entry.tx_id, signature.root.clone()));
            self.all.insert(signature.root);
        }
    }

    /// Checks that a verified ledger extends the ledger copy, receipt or pinned receipt at `kept`. Returns the last
    /// transaction that this proves, if `kept` identifies it.
    ///
    /// # Errors
    /// Returns [`TaskError::Rewritten`] if the ledger does not extend `kept`. Other errors describe a problem with the
    /// file.
    pub(super) fn check(&self, kept: &Path, report: &Report) -> Result<Option<TxId>> {
        let proofs = if kept.is_dir() { vec![proof_from_copy(kept)?] } else { proofs_from_file(kept, report)? };
        for (tx_id, root) in &proofs {
            if let Some(later) = tx_id.filter(|tx_id| Some(*tx_id) > report.verified) {
                let end = report.verified.map(|end| end.to_string()).unwrap_or_default();
                return Err(argument!(
                    "this ledger ends at transaction {end}, but {} proves transaction {later}. Verify a newer copy. \
                     If the service has no newer ledger, its ledger has been truncated",
                    kept.display()
                ));
            }
            if !self.all.contains(root) {
                let at = tx_id.map(|tx_id| format!(" at transaction {tx_id}")).unwrap_or_default();
                return Err(TaskError::Rewritten(format!(
                    "this ledger was REWRITTEN or truncated: it does not contain the state that {} proves{at}",
                    kept.display()
                )));
            }
        }
        Ok(proofs.into_iter().filter_map(|(tx_id, _)| tx_id).max())
    }
}

/// A transaction ID, if known, and a Merkle root that was signed after that transaction.
type RootProof = (Option<TxId>, String);

/// Verifies a previous ledger copy and returns its last signed root.
fn proof_from_copy(copy: &Path) -> Result<RootProof> {
    let options = Options { incomplete_tail: true, ..Options::default() };
    let mut roots = SignedRoots::default();
    verify_and_read(&resolve_ledger_directory(copy)?, options, &mut |entries| roots.record_entries(entries))?;
    let unsigned = || usage!("{}: this copy contains no signed transactions", copy.display());
    let (tx_id, root) = roots.last.ok_or_else(unsigned)?;
    Ok((Some(tx_id), root))
}

/// Verifies a receipt file, or the receipts in a pin file, against any of the service's past or current identities.
fn proofs_from_file(file: &Path, report: &Report) -> Result<Vec<RootProof>> {
    let content = fs::read(file).map_err(TaskError::file(file))?;
    let pins: Vec<Vec<u8>> = pinned_receipts(&content);
    let receipts = if pins.is_empty() { vec![content] } else { pins };
    let proof = |receipt: Vec<u8>| {
        let mut fault = None;
        for seen in report.services.iter().rev() {
            match client::receipts::verify(receipt.clone(), &seen.certificate) {
                Ok(proven) => return Ok((proven.tx_id, hex::encode(proven.root))),
                Err(why) => fault = fault.or(Some(why)),
            }
        }
        let why = fault.map(|why| why.to_string()).unwrap_or_default();
        Err(usage!("{}: not a ledger copy, receipt or pinned receipt from this service: {why}", file.display()))
    };
    receipts.into_iter().map(proof).collect()
}

/// Extracts the receipts from a profile's pin file.
fn pinned_receipts(content: &[u8]) -> Vec<Vec<u8>> {
    let Ok(file) = serde_json::from_slice::<Value>(content) else {
        return Vec::new();
    };
    let pins = std::iter::once(&file).chain(file.list("earlier").iter());
    let receipts = pins.filter_map(|pin| pin.get("receipt"));
    receipts.map(|receipt| receipt.to_string().into_bytes()).collect()
}
