//! Ledgers that a founder forges from a genuine service's records.

use std::{
    fs,
    path::{Path, PathBuf},
};

use base64::prelude::*;
use crypto::{AesKey, Curve, SigningKey, cose::sign_ledger_root, issue};
use kv::{TxId, UNIT_KEY, WriteSet};
use ledger::{
    entry::{EntryInput, decode, encode},
    merkle::Tree,
    secrets::LedgerSecrets,
    tables,
};
use serde_json::{Value, json};
use suites::{Node, Result, chunks};

/// Copies the node's first transaction into the ledger of a service whose key the test knows, and signs it with only that
/// key. `alter` receives the transaction and the key's ID. Returns the paths of the ledger and its service certificate.
pub(crate) fn forge_genesis(
    node: &Node,
    directory: &Path,
    alter: impl FnOnce(&mut WriteSet, &str) -> Result<()>,
) -> Result<[PathBuf; 2]> {
    const NOW: i64 = 1_796_000_000;
    let key = SigningKey::generate(Curve::P384)?;
    let certificate = issue::service_certificate(&key, "CCF Service", issue::Validity { from: NOW, days: 1 })?.to_pem();
    let original = chunks::read(&node.ledger())?;
    let mut genesis = decode(&original.first().ok_or("the ledger is empty")?.bytes)?.public;
    let info = genesis.get(tables::SERVICE_INFO, &UNIT_KEY).flatten();
    let info = String::from_utf8(info.ok_or("no service record")?.to_vec())?;
    let genuine = serde_json::from_str::<Value>(&info)?["cert"].to_string();
    let info = info.replace(&genuine, &json!(certificate).to_string());
    genesis.put(tables::SERVICE_INFO, UNIT_KEY.as_slice(), info);
    alter(&mut genesis, &key.public().id())?;

    let secrets = LedgerSecrets::from_keys([(1, AesKey::from_bytes([7; 32])?)])?;
    let seal = |seqno, writes: &WriteSet| {
        encode(EntryInput { tx_id: TxId::new(2, seqno), flags: 0, writes, claims_digest: [0; 32], secrets: &secrets })
    };
    let genesis = seal(1, &genesis)?;
    let mut tree = Tree::new();
    tree.append(genesis.leaf);
    let cose = sign_ledger_root(&key, &tree.root(), "2.2", NOW, "service.example", "ledger.signature")?;
    let cose = json!(BASE64_STANDARD.encode(cose)).to_string();
    let mut signature = WriteSet::default();
    signature.put(tables::COSE_SIGNATURES, UNIT_KEY.as_slice(), cose);
    signature.put(tables::TREE, UNIT_KEY.as_slice(), tree.serialise(0, 2)?);

    let [ledger, service] = [directory.to_owned(), directory.with_extension("pem")];
    fs::create_dir(&ledger)?;
    let chunk = [vec![0; 8], genesis.bytes, seal(2, &signature)?.bytes].concat();
    fs::write(ledger.join("ledger_1"), chunk)?;
    fs::write(&service, certificate)?;
    Ok([ledger, service])
}
