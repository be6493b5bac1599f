//! Fuzz target for ledger entries.

use std::sync::OnceLock;

use crypto::AesKey;
use ledger::{
    entry::{EntryInput, EntryType, decode, encode, split_first},
    secrets::LedgerSecrets,
    show::{Filter, record},
    verify::{Options, Validator},
};

/// Ledger secret of the test service that produced the corpus.
const KEY: [u8; 32] = [1; 32];
/// Byte range of the commit evidence digest in an entry. It follows the header, tag, IV, length, entry type, seqno and
/// claims digest.
const EVIDENCE: std::ops::Range<usize> = 85..117;
/// Byte range of the authentication tag, whose value depends on the commit evidence digest.
const TAG: std::ops::Range<usize> = 8..24;
/// Offset of the public domain in an entry, including its length prefix.
const DOMAIN: usize = 36;

/// Decodes the input as a ledger entry.
///
/// # Panics
/// Panics if an accepted entry is not canonically encoded, or if a modified entry decrypts successfully.
pub fn run(data: &[u8]) {
    if let Ok((entry, rest)) = split_first(data) {
        assert_eq!([entry, rest].concat(), data);
    }
    let Ok(entry) = decode(data) else { return };
    assert_eq!(entry.bytes(), data);
    assert!(entry.public.maps().all(|(name, _)| kv::is_public(name)));
    record(&entry, &Filter::default()).expect("nothing is opened");
    // The entry is validated as a ledger's first transaction, so there is no certificate to verify a signature against.
    let _ = Validator::new(Options::default()).add(&entry);
    if entry.entry_type != EntryType::WriteSetWithCommitEvidenceAndClaims {
        return;
    }
    let claims_digest = entry.claims_digest.expect("type 4 has one");
    let tx_id = entry.tx_id;
    let flags = entry.header.flags;
    let (writes, from) = match entry.open(secrets()) {
        Ok(writes) => (writes, 0),
        Err(_) if entry.private.is_empty() => (entry.public.clone(), DOMAIN),
        Err(_) => return,
    };
    let input = EntryInput { tx_id, flags, writes: &writes, claims_digest, secrets: secrets() };
    let again = encode(input).expect("it was read").bytes;
    assert_eq!(again.len(), data.len());
    let mut pairs = again.iter().zip(data).enumerate().skip(from);
    let differing = pairs.find(|(at, (again, data))| again != data && !(EVIDENCE.contains(at) || TAG.contains(at)));
    assert_eq!(differing, None, "the encoding is canonical");
}

fn secrets() -> &'static LedgerSecrets {
    static SECRETS: OnceLock<LedgerSecrets> = OnceLock::new();
    SECRETS.get_or_init(|| LedgerSecrets::from_keys([(1, AesKey::from_bytes(KEY).expect("a key"))]).expect("one key"))
}
