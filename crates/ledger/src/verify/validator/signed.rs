//! Decodes and checks signature transactions. They are signed by a node (since CCF 1.0), by both a node and the service
//! (since 6.0), or optionally by the service alone (since 7.0).

use bytes::Bytes;
use crypto::Digest;
use kv::{MapWrites, TxId, UNIT_KEY, WriteSet};

use crate::{
    LedgerError, Result,
    entry::Entry,
    signature::{NodeSignature, check_cose_form, cose_bytes},
    tables,
    verify::{identity_chain::POST_QUANTUM, network::LedgerSigners},
};

/// Returns whether a transaction writes to a signature table, which makes it a signature transaction.
pub(in crate::verify) fn is_signature(writes: &WriteSet) -> bool {
    writes.map(tables::SIGNATURES).is_some() || writes.map(tables::COSE_SIGNATURES).is_some()
}

/// A decoded signature transaction.
#[derive(Debug, Clone)]
pub(super) struct SignatureTx {
    pub(super) tx_id: TxId,
    /// The node's signature and its original JSON encoding.
    node: Option<(NodeSignature, Bytes)>,
    /// The service's COSE signature.
    pub(super) cose: Option<Vec<u8>>,
    /// The COSE signature made with the service's ML-DSA key.
    pub(super) post_quantum: Option<Vec<u8>>,
    /// The serialised Merkle tree.
    pub(super) tree: Bytes,
    claims_digest: Digest,
    max_conflict_version: u64,
}

impl SignatureTx {
    /// Decodes a signature transaction. Returns `None` for any other transaction.
    pub(super) fn read(entry: &Entry<'_>) -> Result<Option<Self>> {
        if !is_signature(&entry.public) {
            return Ok(None);
        }
        check_tables(entry)?;
        let node = entry.public.map(tables::SIGNATURES).map(only_value).transpose()?;
        let node =
            node.map(|json| Ok::<_, LedgerError>((NodeSignature::from_json(json)?, json.clone()))).transpose()?;
        let cose = entry.public.map(tables::COSE_SIGNATURES).map(service_cose_signature).transpose()?;
        let post_quantum = entry.public.get(tables::COSE_SIGNATURES, &POST_QUANTUM).flatten();
        let post_quantum = post_quantum.map(|json| cose_bytes(json)).transpose()?;
        let tree = entry.public.get(tables::TREE, &UNIT_KEY).flatten();
        let tree = tree
            .ok_or_else(|| LedgerError::malformed(tables::TREE, "the tree is missing from a signature transaction"))?;
        let signature = Self {
            tx_id: entry.tx_id,
            node,
            cose,
            post_quantum,
            tree: tree.clone(),
            claims_digest: entry.claims_digest.unwrap_or_default(),
            max_conflict_version: entry.max_conflict_version,
        };
        match signature.node().map(NodeSignature::tx_id) {
            Some(named) if named != entry.tx_id => {
                Err(LedgerError::differs("transaction ID in the signature", entry.tx_id, named))
            }
            _ => Ok(Some(signature)),
        }
    }

    pub(super) fn node(&self) -> Option<&NodeSignature> {
        self.node.as_ref().map(|(signature, _)| signature)
    }

    /// Returns whether the node's signature reports a committed transaction, which only CCF 1 and 2 do.
    pub(super) fn reports_commit(&self) -> bool {
        self.node().is_some_and(|node| (node.commit_seqno, node.commit_view) != (0, 0))
    }

    /// Checks that the unsigned parts of a ledger's last signature transaction use CCF's exact encoding, since no later
    /// signature covers them.
    ///
    /// If this signature may come from CCF 1 or 2, `earlier` lists the previous signature transactions that it may
    /// report as committed. Otherwise, `earlier` is `None`.
    pub(super) fn check_encoding(&self, network: &LedgerSigners, earlier: Option<&[TxId]>) -> Result {
        if self.claims_digest != [0; 32] {
            return Err(LedgerError::differs("claims digest of a signature", "zeros", hex::encode(self.claims_digest)));
        }
        let before = self.tx_id.seqno.saturating_sub(1);
        if ![0, before].contains(&self.max_conflict_version) {
            let expected = format!("0 or {before}");
            return Err(LedgerError::differs("max conflict version", expected, self.max_conflict_version));
        }
        if let Some((node, json)) = &self.node {
            self.check_node(node, json, earlier)?;
            network.check_own_certificate(node)?;
        }
        self.cose.iter().chain(&self.post_quantum).try_for_each(|cose| check_cose_form(cose))
    }

    fn check_node(&self, node: &NodeSignature, json: &[u8], earlier: Option<&[TxId]>) -> Result {
        if node.to_json()? != json {
            return Err(LedgerError::malformed(tables::SIGNATURES, "the encoding does not match CCF's"));
        }
        let is_plain = node.hashed_nonce.len() == 64 && node.hashed_nonce.bytes().all(|digit| digit == b'0');
        let committed = TxId::new(node.commit_view, node.commit_seqno);
        let names_one =
            earlier.is_some_and(|earlier| self.cose.is_none() && self.can_report_commit(committed, earlier));
        if is_plain && (names_one || !self.reports_commit()) {
            return Ok(());
        }
        let field = "commit_seqno, commit_view and hashed_nonce of the signature";
        Err(LedgerError::differs(field, "zeros", "non-zero"))
    }

    /// Returns whether this signature, if written by CCF 1 or 2, could report `committed` as the last committed
    /// transaction.
    ///
    /// `committed` must be one of the `earlier` signature transactions or, as in later releases of those versions, a
    /// transaction in this signature's view that lies between the previous signature and this one.
    fn can_report_commit(&self, committed: TxId, earlier: &[TxId]) -> bool {
        let after = earlier.last().map_or(0, |last| last.seqno);
        let is_latest = (after..self.tx_id.seqno).contains(&committed.seqno) && committed.view == self.tx_id.view;
        is_latest || earlier.contains(&committed)
    }
}

/// Checks that a signature transaction writes only to the signature and tree tables, and has no private domain.
fn check_tables(entry: &Entry<'_>) -> Result {
    let expected = [tables::COSE_SIGNATURES, tables::SIGNATURES, tables::TREE];
    let other = entry.public.maps().map(|(name, _)| name).find(|name| !expected.contains(name));
    if let Some(other) = other.or((!entry.private.is_empty()).then_some("a private map")) {
        return Err(LedgerError::differs("tables in a signature transaction", expected.join(", "), other));
    }
    Ok(())
}

/// Returns the value of a single-value table.
fn only_value(writes: &MapWrites) -> Result<&Bytes> {
    if let Some(key) = writes.keys().find(|key| **key != UNIT_KEY.as_slice()) {
        return Err(LedgerError::differs("key of the signature record", "eight zeros", hex::encode(key)));
    }
    let value = writes.values().next().and_then(Option::as_ref);
    value.ok_or_else(|| LedgerError::malformed(tables::SIGNATURES, "the transaction removes a signature"))
}

fn service_cose_signature(writes: &MapWrites) -> Result<Vec<u8>> {
    let known = [UNIT_KEY.as_slice(), POST_QUANTUM.as_slice()];
    if let Some(key) = writes.keys().find(|key| !known.contains(&key.as_ref())) {
        return Err(LedgerError::differs("key of the COSE signature record", "eight zeros", hex::encode(key)));
    }
    let json = writes.get(UNIT_KEY.as_slice()).and_then(Option::as_ref);
    cose_bytes(json.ok_or_else(|| LedgerError::malformed(tables::COSE_SIGNATURES, "the value is missing"))?)
}
