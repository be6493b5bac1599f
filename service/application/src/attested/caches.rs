//! Caches of slow results that requests share: the proofs of evidence, verified statements, parsed signing keys, and the tokens of
//! pods.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, HashMap},
    fmt,
    hash::Hash,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use attestation::{EvidenceKind, Proven, Rejection, statement::VerifiedStatement};
use crypto::{CryptoError, Digest, Hasher, RsaKey, sha256};
use serde_json::Value;

use super::raw_evidence::Evidence;

/// Bytes of evidence whose proofs are kept. A proof is smaller than its evidence of about 20 KiB.
const MAX_EVIDENCE_BYTES: usize = 32 << 20;

/// Verified statements that are kept.
const MAX_KEPT_STATEMENTS: usize = 256;

/// Sessions of pods whose tokens are kept.
const MAX_SESSIONS: usize = 8192;

/// What a verified statement says, or the check that failed.
pub(super) type StatementOutcome = Result<Arc<VerifiedStatement>, Rejection>;

/// Results of slow operations that requests share.
#[derive(Debug)]
pub struct Caches {
    /// Proofs, by the digest of the evidence.
    ///
    /// A clean room sends the same evidence with each request. Verification is a pure function of it (no clock, no revocation
    /// lists), so its result stays valid. The binding of keys and nonces, policies and consent are checked for each request.
    /// Evidence that is invalid is not kept.
    pub(super) evidence: Cache<Digest, Arc<Proven>>,
    /// Evidence by the digest that identifies it, for the parties of the contract from which its clean room gets something.
    pub(crate) documents: Cache<Digest, Arc<Evidence>>,
    /// Results by the digest of a statement and the keys, on which they depend alone. Clean rooms bring the same statement with each
    /// request.
    pub(super) statements: Cache<Digest, StatementOutcome>,
    pub(crate) signing_keys: SigningKeyCache,
    /// Tokens of pods by the id of their session, for clients that show the cookie alone. Only the primary that has issued a token
    /// knows it here; on the next one these clients get 401, and attest again.
    pub(crate) sessions: Cache<String, String>,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            evidence: Cache::new(MAX_EVIDENCE_BYTES),
            documents: Cache::new(MAX_EVIDENCE_BYTES),
            statements: Cache::new(MAX_KEPT_STATEMENTS),
            signing_keys: SigningKeyCache::default(),
            sessions: Cache::new(MAX_SESSIONS),
        }
    }
}

/// A cache that is bounded by the sum of the sizes of its entries. It forgets those that were not used for the longest time, about half
/// of them at once.
pub(crate) struct Cache<K, V> {
    limit: usize,
    generations: Mutex<Generations<K, V>>,
}

struct Generations<K, V> {
    young: HashMap<K, Entry<V>>,
    young_size: usize,
    /// Dropped when `young` is full and takes its place. Entries that are used return to `young`.
    old: HashMap<K, Entry<V>>,
}

/// A value with its size.
struct Entry<V> {
    value: V,
    size: usize,
}

impl<K: Eq + Hash, V: Clone> Cache<K, V> {
    fn new(limit: usize) -> Self {
        let generations = Generations {
            young: HashMap::new(),
            young_size: 0,
            old: HashMap::new(),
        };
        Self {
            limit,
            generations: Mutex::new(generations),
        }
    }

    /// Returns the value of a key.
    pub(crate) fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut generations = self.lock();
        if let Some(known) = generations.young.get(key) {
            return Some(known.value.clone());
        }
        let (key, known) = generations.old.remove_entry(key)?;
        let value = known.value.clone();
        generations.insert(key, known, self.limit);
        Some(value)
    }

    /// Keeps a value, whose size counts against the limit.
    pub(crate) fn insert(&self, key: K, value: V, size: usize) {
        self.lock().insert(key, Entry { value, size }, self.limit);
    }

    fn lock(&self) -> MutexGuard<'_, Generations<K, V>> {
        self.generations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Eq + Hash, V> Generations<K, V> {
    fn insert(&mut self, key: K, entry: Entry<V>, limit: usize) {
        if self.young_size + entry.size > limit / 2 {
            self.old = mem::take(&mut self.young);
            self.young_size = 0;
        }
        let size = entry.size;
        if self.young.insert(key, entry).is_none() {
            self.young_size += size;
        }
    }
}

impl<K, V> fmt::Debug for Cache<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cache(…)")
    }
}

/// Identifies evidence in the cache.
#[derive(Debug, Clone, Copy)]
pub(super) struct EvidenceKey {
    pub(super) digest: Digest,
    /// Size of the evidence.
    pub(super) bytes: usize,
}

impl EvidenceKey {
    /// Computes the key of the `attestation` field of a request, in the order of its fields.
    pub(super) fn new(kind: &EvidenceKind, attestation: &Value) -> Self {
        let mut hasher = Hasher::default();
        let mut bytes = 0;
        let mut add = |piece: &[u8]| {
            hasher.update(piece);
            bytes += piece.len();
        };
        add(kind.name.as_bytes());
        hash(attestation, &mut add);
        Self {
            digest: hasher.finish(),
            bytes,
        }
    }
}

/// Adds a value as a tag, its length and its content, so that different values never add the same bytes.
fn hash(value: &Value, add: &mut impl FnMut(&[u8])) {
    let mut head = |tag: u8, length: usize| {
        let [a, b, c, d, e, f, g, h] = length.to_be_bytes();
        add(&[tag, a, b, c, d, e, f, g, h]);
    };
    match value {
        Value::String(text) => {
            head(b's', text.len());
            add(text.as_bytes());
        }
        Value::Array(items) => {
            head(b'a', items.len());
            items.iter().for_each(|item| hash(item, add));
        }
        Value::Object(fields) => {
            head(b'o', fields.len());
            for (name, field) in fields {
                add(&name.len().to_be_bytes());
                add(name.as_bytes());
                hash(field, add);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {
            let text = value.to_string();
            head(b'v', text.len());
            add(text.as_bytes());
        }
    }
}

/// Cache of the last used signing key of each table. Parsing a key from PEM checks its primes, which takes several times as
/// long as a signature.
#[derive(Default)]
pub(crate) struct SigningKeyCache(Mutex<BTreeMap<&'static str, (Digest, Arc<RsaKey>)>>);

impl SigningKeyCache {
    /// Returns the key in `pem`, which is stored in `table`.
    ///
    /// # Errors
    /// If `pem` is not an RSA key.
    pub(crate) fn get(&self, table: &'static str, pem: &str) -> Result<Arc<RsaKey>, CryptoError> {
        let digest = sha256(pem.as_bytes());
        if let Some((_, key)) = self.lock().get(table).filter(|(known, _)| *known == digest) {
            return Ok(key.clone());
        }
        let key = Arc::new(RsaKey::from_pem(pem)?);
        self.lock().insert(table, (digest, key.clone()));
        Ok(key)
    }

    /// Removes the key of a table, which is being replaced.
    pub(crate) fn remove(&self, table: &str) {
        self.lock().remove(table);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, (Digest, Arc<RsaKey>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for SigningKeyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKeyCache(…)")
    }
}

#[cfg(test)]
mod tests {
    use attestation::Platform;
    use serde_json::json;

    use super::*;

    #[test]
    fn different_evidence_has_different_keys() {
        let key = |platform: Platform, attestation: &Value| EvidenceKey::new(platform.kind(), attestation).digest;
        let values = [
            json!({"a": "bc"}),
            json!({"ab": "c"}),
            json!({"a": ["bc"]}),
            json!({"a": ["b", "c"]}),
            json!({"a": "b", "c": null}),
            json!({"a": {"b": "c"}}),
            json!("1"),
            json!(1),
        ];
        let mut keys: Vec<Digest> = values.iter().map(|value| key(Platform::SnpCaci, value)).collect();
        keys.push(key(Platform::SnpCvm, &values[0]));
        let count = keys.len();
        keys.sort_unstable();
        keys.dedup();
        assert_eq!(keys.len(), count);
    }

    #[test]
    fn the_size_of_all_entries_is_bounded_and_used_ones_stay() {
        let cache = Cache::new(320);
        cache.insert(0, "value", 10);
        for key in 1..100 {
            cache.insert(key, "value", 10);
            assert!(cache.get(&0).is_some(), "an entry in use stays");
        }
        let kept = (1..100).filter(|key| cache.get(key).is_some()).count();
        assert!((8..32).contains(&kept), "{kept}");
    }

    #[test]
    fn a_full_cache_keeps_the_latest_half() {
        let cache = Cache::new(8);
        for key in 0..=8 {
            cache.insert(key, key, 1);
        }
        assert_eq!(
            (0..=8).filter_map(|key| cache.get(&key)).collect::<Vec<_>>(),
            [4, 5, 6, 7, 8]
        );
    }

    #[test]
    fn a_key_is_parsed_once_until_it_is_replaced() {
        let keys = SigningKeyCache::default();
        let pems = [(); 2].map(|()| RsaKey::generate().unwrap().to_pem().unwrap());
        let read = |index: usize| keys.get("a", &pems[index]).unwrap();
        let first = read(0);
        drop(keys.get("b", &pems[1]).unwrap());
        assert!(Arc::ptr_eq(&first, &read(0)));
        assert_eq!(read(1).to_pem().unwrap(), pems[1]);
        assert!(!Arc::ptr_eq(&first, &read(0)), "the cache holds one key for each table");
        let first = read(0);
        keys.remove("a");
        assert!(!Arc::ptr_eq(&first, &read(0)));
        assert!(keys.get("a", "no key").is_err());
    }
}
