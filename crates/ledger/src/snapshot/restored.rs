use std::{
    collections::VecDeque,
    fmt,
    io::{self, Read},
};

use crypto::{AesKey, Certificate, Digest, GcmOpened, GcmStream, Zeroizing};
use kv::{State, TxId, UNIT_KEY};

use super::{FieldReader, SnapshotName, malformed, scan::ScannedSnapshot};
use crate::{
    LedgerError, Result,
    merkle::Tree,
    secrets::{HistoricalSecret, LedgerSecrets, Secret},
    signature::NodeSignature,
    tables,
};

/// A verified snapshot.
pub struct Restored {
    /// The key-value state stored in the snapshot.
    pub state: State,
    /// Merkle leaf of the snapshot's last transaction, which is a signature transaction.
    pub leaf: Digest,
    /// The Merkle tree up to and including `leaf`. It retains the leaves since the previous signature.
    pub tree: Tree,
    /// First transaction of each non-empty view, oldest first.
    pub view_history: Vec<TxId>,
    /// The ledger secrets passed by the caller, plus any secret that a rekey in the snapshot introduced.
    pub secrets: LedgerSecrets,
    /// SHA-256 digest of the snapshot entry, as recorded by the evidence transaction.
    pub digest: Digest,
    /// The evidence transaction, which records the snapshot's digest.
    pub evidence: TxId,
}

impl fmt::Debug for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.tx_id();
        let digest = hex::encode(self.digest);
        f.debug_struct("Restored").field("state", &state).field("digest", &digest).finish_non_exhaustive()
    }
}

/// Reads and verifies a snapshot.
///
/// The file must be well formed, its receipt must match the entry and chain to `service`, its GCM tag must be valid,
/// and the Merkle tree in the state must be the tree that was signed.
///
/// `secrets` are the ledger secrets whose versions are known. `candidates` are keys that a rekey recorded in the
/// snapshot may have introduced (see [`LedgerSecrets::apply_record`]).
///
/// The private domain is decrypted only after the receipt and tag have been verified, so an attacker cannot learn its
/// contents by modifying it and observing the outcome. The private domain is held in memory in addition to the state.
///
/// # Errors
/// Fails if a field is invalid or an I/O error occurs. [`LedgerError::UnknownSecret`] and [`LedgerError::NoSecret`]
/// mean that the snapshot is authentic, but the secrets do not belong to this ledger.
pub fn restore(
    name: SnapshotName,
    reader: impl Read,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
    service: &Certificate,
) -> Result<Restored> {
    restore_if(name, reader, secrets, candidates, |scan| check_receipt(scan, service))
}

/// Like [`restore`], but also accepts a snapshot from before a recovery, when the service had a different identity.
///
/// The receipt of such a snapshot is verified against the certificate stored in the snapshot itself, so the caller must
/// check that the ledger contains the snapshot's evidence transaction.
///
/// # Errors
/// See [`restore`].
pub fn restore_of_any_identity(
    name: SnapshotName,
    reader: impl Read,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
    service: &Certificate,
) -> Result<Restored> {
    restore_if(name, reader, secrets, candidates, |scan| {
        let checked = check_receipt(scan, service);
        match recorded_service(scan.maps.so_far()) {
            Some(earlier) if checked.is_err() && earlier.spki_der() != service.spki_der() => {
                check_receipt(scan, &earlier)
            }
            _ => checked,
        }
    })
}

fn recorded_service(state: &State) -> Option<Certificate> {
    let info = &state.get(tables::SERVICE_INFO, &UNIT_KEY)?.value;
    let info: serde_json::Value = serde_json::from_slice(info).ok()?;
    Certificate::from_pem(info.get("cert")?.as_str()?).ok()
}

/// Restores a snapshot, using `check` to verify its receipt and return the ID of the evidence transaction.
fn restore_if(
    name: SnapshotName,
    reader: impl Read,
    secrets: &LedgerSecrets,
    candidates: &[AesKey],
    check: impl FnOnce(&mut ScannedSnapshot) -> Result<TxId>,
) -> Result<Restored> {
    let keys: Vec<_> = secrets.for_seqno(name.seqno).map(Secret::key).into_iter().chain(candidates).collect();
    let mut scan = ScannedSnapshot::read(name, reader, Some(&keys))?;
    let evidence = check(&mut scan)?;
    let secrets = apply_latest_secret_record(scan.maps.so_far(), secrets, candidates)?;
    let secret = secrets.require(name.seqno)?;
    let plain = decrypt(scan.streams, &keys, secret, &scan.tag, scan.private)?;
    let len = plain.len();
    scan.maps.read(&mut FieldReader::new(name, plain, len), false)?;
    let (state, views) = scan.maps.finish();
    let tree = frontier(&state, scan.leaf)?;
    let ScannedSnapshot { digest, leaf, .. } = scan;
    Ok(Restored { state, leaf, tree, view_history: views.into_firsts(), secrets, digest, evidence })
}

fn check_receipt(scan: &ScannedSnapshot, service: &Certificate) -> Result<TxId> {
    let receipt = scan.receipt.as_ref();
    let receipt = receipt.ok_or_else(|| malformed("the snapshot has no receipt, so it cannot be verified"))?;
    receipt.verify(scan.name, &scan.digest, service)
}

/// Returns `secrets` extended with the secret introduced by the latest secret chain record in the public state.
fn apply_latest_secret_record(state: &State, secrets: &LedgerSecrets, candidates: &[AesKey]) -> Result<LedgerSecrets> {
    let mut secrets = secrets.clone();
    if let Some(stored) = state.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY) {
        let record = HistoricalSecret::from_json(&stored.value)?;
        secrets.apply_record(stored.written.seqno, &record, candidates)?;
    }
    Ok(secrets)
}

/// Verifies the GCM tag over both domains, and only then returns a reader that decrypts the private domain.
fn decrypt(
    streams: Vec<GcmStream>,
    keys: &[&AesKey],
    secret: &Secret,
    tag: &[u8; 16],
    private: Vec<Vec<u8>>,
) -> Result<PrivateReader> {
    // The snapshot's receipt has already authenticated the file, so a GCM tag mismatch here means that the ledger
    // secret is wrong.
    let unknown = || LedgerError::UnknownSecret { version: secret.version() };
    let stream = streams.into_iter().zip(keys).find(|(_, key)| **key == secret.key());
    let (mut gcm, _) = stream.ok_or_else(unknown)?;
    private.iter().try_for_each(|piece| gcm.authenticate(piece))?;
    Ok(PrivateReader::new(gcm.open(tag).map_err(|_| unknown())?, private))
}

/// Reads an authenticated private domain, decrypting each block on demand and freeing it once consumed.
struct PrivateReader {
    opened: GcmOpened,
    pieces: VecDeque<Zeroizing<Vec<u8>>>,
    /// Number of bytes consumed from the first remaining block. While this is 0, that block has not been decrypted yet.
    read: usize,
}

impl PrivateReader {
    fn new(opened: GcmOpened, pieces: Vec<Vec<u8>>) -> Self {
        Self { opened, pieces: pieces.into_iter().map(Zeroizing::new).collect(), read: 0 }
    }

    fn len(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.len() as u64).sum()
    }
}

impl Read for PrivateReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(piece) = self.pieces.front_mut().filter(|_| !buffer.is_empty()) else {
            return Ok(0);
        };
        if self.read == 0 {
            self.opened.decrypt(piece).map_err(io::Error::other)?;
        }
        let len = piece.get(self.read..).unwrap_or_default().read(buffer)?;
        self.read += len;
        if self.read == piece.len() {
            self.pieces.pop_front();
            self.read = 0;
        }
        Ok(len)
    }
}

/// Rebuilds the Merkle tree up to and including `leaf`, the leaf of the last transaction in `state`. That transaction
/// must be a signature transaction, which stores the tree that it signed.
pub(super) fn frontier(state: &State, leaf: Digest) -> Result<Tree> {
    let last = state.tx_id();
    let written = |table: &'static str| match state.get(table, &UNIT_KEY) {
        Some(versioned) if versioned.written == last => Ok(&versioned.value),
        _ => Err(malformed(format_args!(
            "the last transaction, {last}, is not a signature because it did not write {table}"
        ))),
    };
    // Since CCF 7.0, the service can be the only signer, in which case any node signature in the state is left over
    // from an older transaction.
    let json = match (written(tables::SIGNATURES), written(tables::COSE_SIGNATURES)) {
        (Ok(json), _) => Some(json),
        (Err(_), Ok(_)) => None,
        (Err(why), Err(_)) => return Err(why),
    };
    let mut tree = Tree::parse(written(tables::TREE)?)?;
    let root = tree.root();
    let signature = json.map(|json| NodeSignature::from_json(json)).transpose()?;
    let (at, signed) = match &signature {
        Some(signature) => (signature.tx_id(), signature.root()?),
        None => (last, root),
    };
    if (at, tree.size()) != (last, last.seqno) || signed != root {
        let got = format!("a signature at {at} over {}", hex::encode(signed));
        let expected = format!("a signature at {last} over {}, the root of {} leaves", hex::encode(root), tree.size());
        return Err(LedgerError::differs("signature in the snapshot", expected, got));
    }
    tree.append(leaf);
    Ok(tree)
}
