//! Caches shared between requests: evidence verification results, verified statements, parsed signing keys and pod
//! session tokens.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, HashMap},
    fmt,
    hash::Hash,
    mem,
    sync::Arc,
};

use attestation::{EvidenceKind, Proven, Rejection, statement::VerifiedStatement};
use crypto::{CryptoError, Digest, Hasher, RsaKey, sha256};
use parking_lot::Mutex;
use protocol::api::CleanRoomEvidence;
use serde_json::Value;

use crate::countersigning::unlocking::SentKey;

/// Maximum total size of the evidence whose verification results are cached, in bytes. Evidence is about 20 KiB, and
/// its verification result is smaller.
const MAX_EVIDENCE_BYTES: usize = 32 << 20;

/// Maximum number of cached statement verification results.
const MAX_CACHED_STATEMENTS: usize = 256;

/// Maximum number of pod sessions whose tokens are cached.
const MAX_SESSIONS: usize = 8192;

/// Maximum number of lock keys that wait for their clean rooms. An owner is asked again for one that was evicted.
const MAX_LOCK_KEYS: usize = 8192;

/// A verified statement, or the check that failed.
pub(super) type StatementOutcome = Result<Arc<VerifiedStatement>, Rejection>;

/// Results of slow operations, shared between requests.
#[derive(Debug)]
pub struct Caches {
    /// Verification results, keyed by the evidence digest.
    ///
    /// A clean room sends the same evidence with every request. Verification is a pure function of the evidence (it
    /// uses no clock or revocation lists), so the result stays valid. Key and nonce binding, policies and consent are
    /// still checked on every request. Invalid evidence is not cached.
    pub(super) evidence: Cache<Digest, Arc<Proven>>,
    /// Evidence documents, keyed by their identifying digest. They are held so that they can be stored for a contract's
    /// parties when the clean room receives something under that contract.
    pub(crate) documents: Cache<Digest, Arc<CleanRoomEvidence>>,
    /// Statement verification results, keyed by a digest of their only inputs: the statement and the keys. A clean room
    /// sends the same statement with every request.
    pub(super) statements: Cache<Digest, StatementOutcome>,
    pub(crate) signing_keys: SigningKeyCache,
    /// Pod tokens, keyed by session ID, for clients that present only the session cookie. Only the primary that issued
    /// a token has it cached, so after a failover these clients get a 401 response and attest again.
    pub(crate) sessions: Cache<String, String>,
    /// Owners' lock keys by ticket, until they are delivered.
    pub(crate) lock_keys: Cache<String, SentKey>,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            evidence: Cache::new(MAX_EVIDENCE_BYTES),
            documents: Cache::new(MAX_EVIDENCE_BYTES),
            statements: Cache::new(MAX_CACHED_STATEMENTS),
            signing_keys: SigningKeyCache::default(),
            sessions: Cache::new(MAX_SESSIONS),
            lock_keys: Cache::new(MAX_LOCK_KEYS),
        }
    }
}

/// A cache bounded by the total size of its entries. When full, it evicts the least recently used entries, about half
/// of the cache at a time.
pub(crate) struct Cache<K, V> {
    limit: usize,
    generations: Mutex<Generations<K, V>>,
}

struct Generations<K, V> {
    young: HashMap<K, Entry<V>>,
    young_size: usize,
    /// The older of the cache's two generations of entries. When `young` fills up, it replaces this map, whose entries
    /// are evicted. A lookup moves an entry back to `young`.
    old: HashMap<K, Entry<V>>,
}

struct Entry<V> {
    value: V,
    size: usize,
}

impl<K: Eq + Hash, V: Clone> Cache<K, V> {
    fn new(limit: usize) -> Self {
        let generations = Generations { young: HashMap::new(), young_size: 0, old: HashMap::new() };
        Self { limit, generations: Mutex::new(generations) }
    }

    /// Looks up `key` and marks the entry as recently used.
    pub(crate) fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut generations = self.generations.lock();
        if let Some(known) = generations.young.get(key) {
            return Some(known.value.clone());
        }
        let (key, known) = generations.old.remove_entry(key)?;
        let value = known.value.clone();
        generations.insert(key, known, self.limit);
        Some(value)
    }

    /// Caches `value`, counting `size` against the cache's limit.
    pub(crate) fn insert(&self, key: K, value: V, size: usize) {
        self.generations.lock().insert(key, Entry { value, size }, self.limit);
    }

    pub(crate) fn remove(&self, key: &K) {
        let mut generations = self.generations.lock();
        generations.old.remove(key);
        generations.young_size -= generations.young.remove(key).map_or(0, |entry| entry.size);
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

#[derive(Debug, Clone, Copy)]
pub(super) struct EvidenceKey {
    pub(super) digest: Digest,
    /// Size of the evidence, in bytes.
    pub(super) bytes: usize,
}

impl EvidenceKey {
    /// Computes the cache key from the kind of evidence and a request's `attestation` field. The key depends on the
    /// order of the JSON fields.
    pub(super) fn new(kind: &EvidenceKind, attestation: &Value) -> Self {
        let mut hasher = Hasher::default();
        let mut bytes = 0;
        let mut add = |piece: &[u8]| {
            hasher.update(piece);
            bytes += piece.len();
        };
        add(kind.name.as_bytes());
        hash(attestation, &mut add);
        Self { digest: hasher.finish(), bytes }
    }
}

/// Feeds a JSON value to `add` as tag, length and content, so that different values never produce the same bytes.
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

/// Caches the most recently used signing key for each table. Parsing a PEM key validates its primes, which takes
/// several times as long as signing.
#[derive(Default, derive_more::Debug)]
#[debug("SigningKeyCache(…)")]
pub(crate) struct SigningKeyCache(Mutex<BTreeMap<&'static str, (Digest, Arc<RsaKey>)>>);

impl SigningKeyCache {
    /// Returns the parsed form of `pem`, the signing key stored in `table`.
    ///
    /// # Errors
    /// If `pem` is not an RSA key.
    pub(crate) fn get(&self, table: &'static str, pem: &str) -> Result<Arc<RsaKey>, CryptoError> {
        let digest = sha256(pem.as_bytes());
        if let Some((_, key)) = self.0.lock().get(table).filter(|(known, _)| *known == digest) {
            return Ok(key.clone());
        }
        let key = Arc::new(RsaKey::from_pem(pem)?);
        self.0.lock().insert(table, (digest, key.clone()));
        Ok(key)
    }

    /// Evicts the cached key for `table` when the key is being replaced.
    pub(crate) fn remove(&self, table: &str) {
        self.0.lock().remove(table);
    }
}

#[cfg(test)]
mod tests {
    use attestation::Platform;
    use serde_json::json;

    use super::*;

    #[test]
    fn different_evidence_has_different_cache_keys() {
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
    fn cache_bounds_total_size_and_retains_used_entries() {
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
    fn full_cache_retains_most_recent_half() {
        let cache = Cache::new(8);
        for key in 0..=8 {
            cache.insert(key, key, 1);
        }
        assert_eq!((0..=8).filter_map(|key| cache.get(&key)).collect::<Vec<_>>(), [4, 5, 6, 7, 8]);
    }

    #[test]
    fn signing_key_is_parsed_once_until_replaced() {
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
