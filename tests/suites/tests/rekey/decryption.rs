//! Works out what each set of recovery keys can decrypt, given the ledgers of all copies of a service. It uses only the
//! ledger files and the private keys, and ignores what the service says about its share holders.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use suites::Result;
use suites::chunks::Entry;
use suites::secrets::{RecoveryShareSet, Share, open_with};

use super::founded::RecoveryKey;

/// A set of recovery keys. Bit `n` stands for the key at index `n`.
pub(crate) type KeySet = u32;

type Secret = [u8; 32];

/// The secrets that the sets of recovery keys reach, and the private data that each secret decrypts.
pub(crate) struct Decryption {
    /// Each set of keys whose shares in one share set unwrap a secret.
    unwrapped: Vec<(KeySet, Secret)>,
    /// The secrets that each secret decrypts directly.
    earlier: BTreeMap<Secret, Vec<Secret>>,
    plaintext: BTreeMap<Secret, String>,
}

impl Decryption {
    pub(crate) fn new(entries: &[Entry], keys: &[RecoveryKey]) -> Result<Self> {
        let mut unwrapped = Vec::new();
        for issued in RecoveryShareSet::all(entries)? {
            unwrapped.extend(unwrap_with_every_subset(&issued, keys));
        }
        let links = encrypted_secrets(entries)?;
        let mut earlier = BTreeMap::new();
        let mut pending: Vec<Secret> = unwrapped.iter().map(|(_, secret)| *secret).collect();
        while let Some(secret) = pending.pop() {
            if earlier.contains_key(&secret) {
                continue;
            }
            let key = crypto::AesKey::from_bytes(secret)?;
            let open = |link: &Vec<u8>| Secret::try_from(key.open_blob(b"", link).ok()?.as_slice()).ok();
            let opened: Vec<Secret> = links.iter().filter_map(open).collect();
            pending.extend(&opened);
            earlier.insert(secret, opened);
        }
        let private: Vec<&Entry> = entries.iter().filter(|entry| !entry.private.is_empty()).collect();
        let decrypt = |secret: &Secret| {
            let opened = private.iter().filter_map(|entry| open_with(*secret, entry).ok());
            (*secret, String::from_utf8_lossy(&opened.collect::<Vec<_>>().concat()).into_owned())
        };
        let plaintext = earlier.keys().map(decrypt).collect();
        Ok(Self { unwrapped, earlier, plaintext })
    }

    /// Returns every subset of the first `keys` recovery keys that can decrypt a transaction that contains `text`.
    pub(crate) fn readers(&self, text: &str, keys: usize) -> Vec<KeySet> {
        let containing = self.plaintext.iter().filter(|(_, plaintext)| plaintext.contains(text));
        let containing: BTreeSet<Secret> = containing.map(|(secret, _)| *secret).collect();
        (0..1 << keys).filter(|set| !self.secrets(*set).is_disjoint(&containing)).collect()
    }

    /// Returns everything that all keys together decrypt.
    pub(crate) fn all_plaintext(&self) -> impl Iterator<Item = &String> {
        self.plaintext.values()
    }

    fn secrets(&self, keys: KeySet) -> BTreeSet<Secret> {
        let unwrapped = self.unwrapped.iter().filter(|(needed, _)| needed & !keys == 0);
        let mut pending: Vec<Secret> = unwrapped.map(|(_, secret)| *secret).collect();
        let mut reached = BTreeSet::new();
        while let Some(secret) = pending.pop() {
            if reached.insert(secret) {
                pending.extend(&self.earlier[&secret]);
            }
        }
        reached
    }
}

fn unwrap_with_every_subset(issued: &RecoveryShareSet, keys: &[RecoveryKey]) -> Vec<(KeySet, Secret)> {
    let mut shares: Vec<(KeySet, Share)> = Vec::new();
    for holder in issued.holders() {
        let decrypt =
            |(index, key): (usize, &RecoveryKey)| Some((1 << index, issued.share(holder, &key.private).ok()?));
        shares.extend(keys.iter().enumerate().find_map(decrypt));
    }
    let unwrap = |selection: u32| {
        let selected = (0..shares.len()).filter(|index| selection >> index & 1 == 1);
        let (sets, selected): (Vec<KeySet>, Vec<Share>) = selected.map(|index| shares[index].clone()).unzip();
        Some((sets.into_iter().fold(0, |all, set| all | set), issued.unwrap(&selected).ok()?))
    };
    (1..1 << shares.len()).filter_map(unwrap).collect()
}

/// Returns each ledger secret that is stored encrypted with a later secret.
fn encrypted_secrets(entries: &[Entry]) -> Result<Vec<Vec<u8>>> {
    let mut links = Vec::new();
    for entry in entries {
        let tables = entry.public_tables()?;
        let records = tables.get("public:ccf.internal.historical_encrypted_ledger_secret");
        for record in records.into_iter().flat_map(|writes| writes.values().flatten()) {
            let record: Value = serde_json::from_slice(record)?;
            if let Some(encrypted) = record["previous_ledger_secret"]["encrypted_data"].as_str() {
                links.push(STANDARD.decode(encrypted)?);
            }
        }
    }
    Ok(links)
}
