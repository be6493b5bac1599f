//! Forges ledgers, with or without the service's signing keys.

use std::path::Path;

use crypto::{AesKey, Digest, SigningKey, cose::sign_ledger_root, sha256, sha256_parts};
use kv::{TxId, UNIT_KEY};
use ledger::merkle::Tree;
use ledger::signature::{NodeSignature, write_set};
use serde_json::Value;
use suites::chunks::{self, Entry};
use suites::forge::{Tables, entry_with, write_with_same_chunks};
use suites::{Node, Result};

const SIGNATURES_TABLE: &str = "public:ccf.internal.signatures";
const TREE_TABLE: &str = "public:ccf.internal.tree";

/// The service and node keys that sign the ledger.
pub struct LedgerSigningKeys {
    service: SigningKey,
    node: SigningKey,
}

impl LedgerSigningKeys {
    /// Reads the keys from the disk of a node that runs without a TEE.
    pub fn steal(node: &Node) -> Result<Self> {
        let state = node.directory().join("ledger.state");
        let sealing: [u8; 32] = std::fs::read(state.join("sealing.key"))?.as_slice().try_into()?;
        let name = "identity.sealed";
        let identity = AesKey::from_bytes(sealing)?.open_blob(name.as_bytes(), &std::fs::read(state.join(name))?)?;
        let identity: Value = serde_json::from_slice(&identity)?;
        let key = |name: &str| SigningKey::from_pem(identity[name].as_str().unwrap_or_default());
        Ok(Self { service: key("service_key")?, node: key("node_key")? })
    }
}

/// A function that tampers with a transaction's tables and claims digest. It returns `None` if it does not apply to the
/// transaction.
pub type Forge<'a> = &'a dyn Fn(&mut Tables, &mut Option<[u8; 32]>) -> Option<()>;

/// Copies a ledger, applying `forge` to the first transaction that it can modify and recomputing every later Merkle
/// root. If `keys` is given, the signatures are recomputed too. Returns the sequence number of the modified
/// transaction.
pub fn rewrite(original: &Path, copy: &Path, keys: Option<&LedgerSigningKeys>, forge: Forge<'_>) -> Result<u64> {
    let mut tree = Tree::new();
    let mut flushed = 0;
    let mut forged = None;
    let mut written = Vec::new();
    for entry in chunks::read(original)? {
        let mut tables = entry.public_tables()?;
        let mut claims = None;
        let mut bytes = entry.bytes.clone();
        if tables.contains_key(SIGNATURES_TABLE) {
            if forged.is_some() {
                sign_again(&entry, &mut tables, &tree, flushed, keys)?;
                bytes = entry_with(&entry, &tables, None);
            }
            flushed = entry.seqno;
        } else if forged.is_none() && entry.seqno > 1 && forge(&mut tables, &mut claims).is_some() {
            forged = Some(entry.seqno);
            bytes = entry_with(&entry, &tables, claims);
        }
        tree.append(leaf(&bytes, &entry, claims));
        written.push(bytes);
    }
    write_with_same_chunks(original, copy, &written)?;
    forged.ok_or_else(|| "there was nothing to forge".into())
}

fn leaf(bytes: &[u8], entry: &Entry, claims: Option<[u8; 32]>) -> Digest {
    let digest = |from: usize| -> Digest { entry.public[from..from + 32].try_into().unwrap() };
    sha256_parts(&[&sha256(bytes), &digest(41), &claims.unwrap_or_else(|| digest(9))])
}

fn sign_again(
    entry: &Entry,
    tables: &mut Tables,
    tree: &Tree,
    flushed: u64,
    keys: Option<&LedgerSigningKeys>,
) -> Result<()> {
    let tx_id = TxId::new(entry.view.into(), entry.seqno);
    let value = |tables: &Tables, table: &str| tables[table][UNIT_KEY.as_slice()].clone().unwrap_or_default();
    let mut signature = NodeSignature::from_json(&value(tables, SIGNATURES_TABLE))?;
    let Some(keys) = keys else {
        // Without the keys, update the Merkle root and tree, and leave the signature values unchanged.
        signature.root = hex::encode(tree.root());
        put(tables, SIGNATURES_TABLE, signature.to_json()?);
        put(tables, TREE_TABLE, tree.serialise(flushed, entry.seqno)?);
        return Ok(());
    };
    let certificate = signature.cert.unwrap_or_default();
    let root = tree.root();
    let txid = tx_id.to_string();
    let now = 1_796_000_000;
    let node = NodeSignature::sign(tx_id, &root, &keys.node, &certificate)?;
    let cose = sign_ledger_root(&keys.service, &root, &txid, now, "service.example.com", "ledger.signature")?;
    for (table, writes) in write_set(&node, &cose, tree, flushed)?.maps() {
        let written = writes.iter().map(|(key, value)| (key.to_vec(), value.as_ref().map(|value| value.to_vec())));
        tables.insert(table.to_owned(), written.collect());
    }
    Ok(())
}

fn put(tables: &mut Tables, table: &str, value: Vec<u8>) {
    tables.entry(table.to_owned()).or_default().insert(UNIT_KEY.to_vec(), Some(value));
}
