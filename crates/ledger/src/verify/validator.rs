mod signed;

pub(super) use signed::is_signature;

use crypto::{Certificate, Digest};
use kv::{TxId, UNIT_KEY, WriteSet};

use super::{
    Options, Report, WrongService,
    checks::SignatureCheck,
    identity_chain::{IdentityChain, PostQuantumKeys},
    network::LedgerSigners,
};
use crate::{
    LedgerError, Result,
    entry::Entry,
    merkle::Tree,
    secrets::{HistoricalSecret, LedgerSecrets, check_chain},
    signature::check_cose,
    snapshot::Snapshot,
    tables,
};
use signed::SignatureTx;

/// Number of consecutive signatures after which some transaction must have been committed. CCF 1 and 2 report the last
/// committed transaction in each signature, so a ledger with this many signatures that report none was written by a
/// later version.
const MAX_SIGNATURES_WITHOUT_COMMIT: u64 = 4;

/// Verifies a ledger's transactions one at a time, in order.
#[derive(Debug, Clone)]
pub struct Validator<'a> {
    options: Options<'a>,
    tree: Tree,
    network: LedgerSigners,
    identities: IdentityChain,
    post_quantum: PostQuantumKeys,
    /// The last signed Merkle root.
    signed: Option<Digest>,
    /// The last signature transaction, which no other signature covers.
    last: Option<SignatureTx>,
    /// IDs of the signature transactions since the service's last COSE signature, excluding the latest. CCF 1 and 2
    /// report one of these in each signature as the last committed transaction.
    earlier: Vec<TxId>,
    /// Number of consecutive signature transactions, counting back from the second to last, that did not report a
    /// committed transaction. Only CCF 1 and 2 signatures report one.
    without_commit: u64,
    /// Index of the first leaf in the serialised tree of each of the last two signatures.
    tree_starts: (u64, u64),
    /// The last record of the secret chain, and its seqno.
    secret: Option<(u64, HistoricalSecret)>,
    report: Report,
}

impl<'a> Validator<'a> {
    /// Creates a validator that expects transaction 1.
    pub fn new(options: Options<'a>) -> Self {
        Self {
            options,
            tree: Tree::new(),
            network: LedgerSigners::default(),
            identities: IdentityChain::default(),
            post_quantum: PostQuantumKeys::default(),
            signed: None,
            last: None,
            earlier: Vec::new(),
            without_commit: 0,
            tree_starts: (0, 0),
            secret: None,
            report: Report::default(),
        }
    }

    /// Creates a validator that expects the transaction after `snapshot`.
    ///
    /// The snapshot's contents are trusted to the extent that later signatures cover them: those signatures are over a
    /// Merkle tree that includes the snapshot's last transaction.
    pub(super) fn from_snapshot(snapshot: &Snapshot, options: Options<'a>) -> Result<Self> {
        let mut validator = Self::new(options);
        let state = &snapshot.tables;
        validator.tree = snapshot.tree()?;
        let mut nodes = WriteSet::default();
        for table in [tables::NODES_INFO, tables::NODES_ENDORSED_CERTIFICATES] {
            state.iter(table).for_each(|(key, stored)| nodes.put(table, key.clone(), stored.value.clone()));
        }
        validator.network.update_nodes(&nodes)?;
        let only = |table| state.get(table, &UNIT_KEY);
        if let Some(info) = only(tables::SERVICE_INFO) {
            let mut service = WriteSet::default();
            service.put(tables::SERVICE_INFO, UNIT_KEY.as_slice(), info.value.clone());
            validator.network.update_service(info.written, &service)?;
        }
        if let Some(link) = only(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT) {
            let root = only(tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT).map(|root| root.value.as_ref());
            validator.identities.resume(link.written, &link.value, root)?;
        }
        validator.post_quantum = PostQuantumKeys::resume(state)?;
        if let Some(stored) = only(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET) {
            validator.secret = Some((stored.written.seqno, HistoricalSecret::from_json(&stored.value)?));
        }
        let at = Some(state.tx_id());
        validator.signed = validator.tree.root_at(state.tx_id().seqno).ok();
        validator.report = Report { last: at, verified: at, root: Some(validator.tree.root()), ..Report::default() };
        Ok(validator)
    }

    /// Returns the Merkle tree of all transactions so far.
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Verifies the next transaction.
    ///
    /// # Errors
    /// Fails if the transaction is invalid. Returns [`LedgerError::Changed`] if its signature reveals that a previous
    /// transaction was modified.
    pub fn add(&mut self, entry: &Entry<'_>) -> Result {
        check_private(entry, self.options.secrets)?;
        let mut checks = Vec::new();
        self.add_deferred(entry, entry.leaf(), &mut checks)?;
        checks.iter().try_for_each(SignatureCheck::run)
    }

    /// Verifies the next transaction, except for its private domain. Signature checks are appended to `checks` instead
    /// of being run.
    pub(super) fn add_deferred(&mut self, entry: &Entry<'_>, leaf: Digest, checks: &mut Vec<SignatureCheck>) -> Result {
        self.check_order(entry.tx_id)?;
        self.network.update_nodes(&entry.public)?;
        self.network.update_service(entry.tx_id, &entry.public)?;
        self.post_quantum.update(&entry.public)?;
        let link = self.identities.update(entry.tx_id, &entry.public, &self.network, self.signed)?;
        self.post_quantum.check_endorsement(&entry.public, link.as_ref(), self.network.current_begin())?;
        self.check_secret_chain(entry)?;
        if let Some(signature) = SignatureTx::read(entry)? {
            self.check_signature(signature, checks)?;
        }
        self.tree.append(leaf);
        if self.report.verified == Some(entry.tx_id) {
            self.report.root = Some(self.tree.root());
        }
        self.report.first.get_or_insert(entry.tx_id);
        self.report.last = Some(entry.tx_id);
        self.report.private += u64::from(!entry.private.is_empty());
        Ok(())
    }

    /// Drops the Merkle leaves that no later signature will include, so that memory use does not grow with the ledger.
    pub(super) fn prune_tree(&mut self) {
        self.tree.forget(self.tree_starts.0.min(self.tree_starts.1));
    }

    /// Runs the final checks and returns the verification report.
    ///
    /// # Errors
    /// Fails if the last signature is not endorsed by the expected service, or if that signature transaction, which no
    /// other signature covers, does not use CCF's exact encoding.
    pub fn finish(&self) -> Result<Report> {
        self.finish_with_seqno().map_err(|(_, source)| source)
    }

    /// Like [`Validator::finish`], but an error also carries the seqno of the affected transaction, if any.
    pub(super) fn finish_with_seqno(&self) -> Result<Report, (Option<u64>, LedgerError)> {
        if let Some(last) = &self.last {
            let may_name_one = self.report.cose_signatures == 0 && self.without_commit < MAX_SIGNATURES_WITHOUT_COMMIT;
            let form = last.check_encoding(&self.network, may_name_one.then_some(&self.earlier));
            form.map_err(|source| (Some(last.tx_id.seqno), source))?;
        }
        let services = self.network.services_before(self.report.verified.map_or(0, |verified| verified.seqno));
        let report = Report { services, endorsements: self.identities.links(), ..self.report.clone() };
        if let Some(expected) = self.options.service {
            report.check_signers().map_err(|fault| (fault.seqno, fault.source))?;
            report.check_service(expected).map_err(|wrong| (None, wrong_service_error(expected, &wrong)))?;
        }
        Ok(report)
    }

    pub(super) fn note_incomplete_tail(&mut self, bytes: u64) {
        self.report.incomplete_tail = bytes;
    }

    fn check_order(&self, tx_id: TxId) -> Result {
        if tx_id.seqno != self.tree.size() {
            return Err(LedgerError::differs("entry seqno", self.tree.size(), tx_id.seqno));
        }
        let view = self.report.last.map_or(1, |last| last.view);
        if tx_id.view < view {
            return Err(LedgerError::differs("entry view", format!("at least {view}"), tx_id.view));
        }
        Ok(())
    }

    /// Checks that a record of a new ledger secret links to the previous record, as recovery requires.
    ///
    /// A service that was never opened leaves no record of its secret, but the next service still links to that secret.
    fn check_secret_chain(&mut self, entry: &Entry<'_>) -> Result {
        let json = entry.public.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY).flatten();
        let Some(json) = json else { return Ok(()) };
        let record = (entry.tx_id.seqno, HistoricalSecret::from_json(json)?);
        if let Some(before) = self.secret.take() {
            let known = before.1.introduces(before.0);
            let previous = record.1.previous_version();
            let is_unrecorded = previous.is_some_and(|version| version > known && self.network.begins_at(version));
            if !is_unrecorded {
                check_chain(&[before, record.clone()])?;
            }
        }
        self.secret = Some(record);
        Ok(())
    }

    fn check_signature(&mut self, signature: SignatureTx, checks: &mut Vec<SignatureCheck>) -> Result {
        // Check the Merkle root first. A mismatch identifies the modified transaction, which may be the transaction
        // that recorded the node's key.
        let root = self.check_root(&signature)?;
        if let Some(node) = signature.node() {
            self.network.check_signer(node, checks)?;
        }
        if let Some(cose) = &signature.cose {
            checks.push(SignatureCheck::Service {
                cose: cose.clone(),
                key: self.network.service_key()?,
                root,
                tx_id: signature.tx_id,
            });
            self.report.cose_signatures += 1;
        }
        self.check_post_quantum(&signature, root, checks)?;
        self.record_endorsement(&signature);
        self.report.signatures += 1;
        self.report.verified = Some(signature.tx_id);
        self.signed = Some(root);
        if let Some(before) = self.last.replace(signature) {
            self.without_commit = if before.reports_commit() { 0 } else { self.without_commit.saturating_add(1) };
            self.earlier.push(before.tx_id);
            if before.cose.is_some() {
                self.earlier.clear();
            }
        }
        Ok(())
    }

    /// Checks that an ML-DSA signature is present exactly when the service has an ML-DSA key, and appends it to
    /// `checks` for later verification.
    fn check_post_quantum(&self, signature: &SignatureTx, root: Digest, checks: &mut Vec<SignatureCheck>) -> Result {
        let malformed = |why: &str| Err(LedgerError::malformed(tables::COSE_SIGNATURES, why));
        match (self.post_quantum.key()?, &signature.post_quantum) {
            (None, None) => Ok(()),
            (Some(_), None) => malformed("the signature by the service's ML-DSA key is missing"),
            (None, Some(_)) => malformed("an ML-DSA signature is present, but the service has no ML-DSA key"),
            (Some(key), Some(cose)) => {
                checks.push(SignatureCheck::PostQuantum {
                    cose: cose.clone(),
                    key: key.clone(),
                    root,
                    tx_id: signature.tx_id,
                });
                Ok(())
            }
        }
    }

    /// Records whether the service endorses this signature, and therefore all preceding transactions.
    fn record_endorsement(&mut self, signature: &SignatureTx) {
        let is_issued = signature.node().is_some_and(|node| self.network.is_issued(&node.node));
        if signature.cose.is_some() || is_issued {
            self.report.nodes_alone = None;
        } else {
            self.report.nodes_alone.get_or_insert(signature.tx_id);
        }
    }

    /// Checks the signature's Merkle root and serialised tree against the transactions read so far, and returns the
    /// root.
    fn check_root(&mut self, signature: &SignatureTx) -> Result<Digest> {
        let root = self.tree.root();
        let size = self.tree.size();
        let named = signature.node().map(|node| node.root()).transpose()?;
        let first = Tree::serialised_first(&signature.tree)?;
        self.tree_starts = (self.tree_starts.1, first);
        let is_ours = || self.tree.serialise(first, size).is_ok_and(|ours| ours == *signature.tree);
        if named.is_none_or(|named| named == root) && is_ours() {
            return Ok(root);
        }
        let theirs = Tree::parse(&signature.tree)?;
        // If there is no node signature, use the COSE signature to determine whether the serialised tree or a previous
        // transaction was modified.
        let by_service = || {
            let key = self.network.service().and_then(|service| service.public_key().ok());
            let signed = signature.cose.as_deref().zip(key);
            signed.is_some_and(|(cose, key)| check_cose(cose, &key, &root, signature.tx_id).is_ok())
        };
        let signed = named.unwrap_or_else(|| if by_service() { root } else { theirs.root() });
        if root != signed {
            return Err(self.root_mismatch_error(&theirs, signed));
        }
        // The tree stored in the signature transaction may start at a leaf that the validator has already pruned from
        // its own tree. Comparing the size and root is then enough, since they determine the leaves.
        if first < self.tree.first() && theirs.size() == size && theirs.root() == root {
            return Ok(root);
        }
        let got = format!("{} leaves with root {}", theirs.size(), hex::encode(theirs.root()));
        let expected = format!("{size} leaves with root {}", hex::encode(root));
        Err(LedgerError::differs("tree stored with the signature", expected, got))
    }

    /// Builds the error for a root mismatch. If the signature's serialised tree matches the signed root, the error
    /// identifies the modified transaction.
    fn root_mismatch_error(&self, theirs: &Tree, signed: Digest) -> LedgerError {
        let first = theirs.first().max(self.tree.first());
        let leaves = (first..theirs.size().min(self.tree.size())).filter(|_| theirs.root() == signed);
        let differing = leaves.map(|seqno| (seqno, theirs.leaf(seqno), self.tree.leaf(seqno))).find(|(_, a, b)| a != b);
        if let Some((seqno, Some(expected), Some(got))) = differing {
            return LedgerError::Changed { seqno, expected: hex::encode(expected), got: hex::encode(got) };
        }
        LedgerError::differs(
            "root of all transactions before the signature",
            hex::encode(signed),
            hex::encode(self.tree.root()),
        )
    }
}

fn wrong_service_error(expected: &Certificate, wrong: &WrongService) -> LedgerError {
    let (WrongService::Earlier { present, .. } | WrongService::Unknown { present }) = wrong;
    LedgerError::differs("service identity at the last signature", expected.id(), present)
}

/// If ledger secrets are available, decrypts the private domain, which authenticates the whole entry, and checks the
/// commit evidence.
pub(super) fn check_private(entry: &Entry<'_>, secrets: Option<&LedgerSecrets>) -> Result {
    let Some(secrets) = secrets else { return Ok(()) };
    entry.open(secrets)?;
    let expected = secrets.require(entry.tx_id.seqno)?.commit_evidence_digest(entry.tx_id);
    match entry.commit_evidence_digest {
        Some(got) if got != expected => {
            Err(LedgerError::differs("commit evidence digest", hex::encode(expected), hex::encode(got)))
        }
        _ => Ok(()),
    }
}
