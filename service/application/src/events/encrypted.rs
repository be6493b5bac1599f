//! Encrypted events, for contracts whose results require approval. A clean room could otherwise leak a result in an
//! event, so the event data is encrypted in the ledger and the service decrypts it for the parties.

use std::{borrow::Cow, fmt::Display};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{AesKey, Zeroizing};
use handler::{ApiError, Body, Caller, Input, Output, Result, StoredJson, to_js_text};
use kv::Tx;
use serde_json::{Value, json, value::RawValue};

use super::{Event, IsoTime, SEALED, StoredEvent, id, page::PageWriter, scope};
use crate::{
    attested::AttestedContext,
    authorisation::PrincipalKind,
    drafts,
    history::{HistoryError, HistoryPage, Write},
    key_age::{self, KeyInUse},
    records, terms,
};

/// Private table that maps a contract ID to the random key that encrypts the contract's events. The keys that it has
/// replaced follow, newest first, and decrypt earlier events.
const KEYS: &str = "event-keys";

const KEY_BYTES: usize = 32;

/// Maximum number of keys that one transaction replaces.
const MAX_REPLACEMENTS: usize = 256;

/// The number of bytes by which an event in a response exceeds its stored size, not counting its ID and scope.
const EVENT_OVERHEAD_BYTES: usize = 128;

/// A contract's record in [`KEYS`].
pub(super) struct SealingKeys(Zeroizing<Vec<u8>>);

impl SealingKeys {
    fn read(tx: &mut Tx, contract: &str) -> Result<Option<Self>> {
        match tx.get(KEYS, contract) {
            Some(keys) if keys.is_empty() || keys.len() % KEY_BYTES != 0 => Err(invalid_key()),
            keys => Ok(keys.map(|keys| Self(Zeroizing::new(keys.to_vec())))),
        }
    }

    /// Stores a new key in front of the `previous` keys.
    fn generate(tx: &mut Tx, context: &AttestedContext, contract: &str, previous: Option<&Self>) -> Self {
        let key = context.random(&format!("key of the events of {contract}"));
        let previous = previous.map(|keys| keys.0.as_slice()).unwrap_or_default();
        let keys = Zeroizing::new([key.as_slice(), previous].concat());
        tx.put(KEYS, contract.to_owned(), keys.to_vec());
        Self(keys)
    }

    /// Returns the key for new events.
    pub(super) fn current(&self) -> &[u8] {
        self.0.get(..KEY_BYTES).unwrap_or_default()
    }

    /// Returns the keys that have been replaced, newest first.
    pub(super) fn replaced(&self) -> impl Iterator<Item = &[u8]> {
        self.0.chunks(KEY_BYTES).skip(1)
    }
}

fn is_withdrawn(tx: &mut Tx, contract: &str) -> Result<bool> {
    let written = key_age::from_entry(tx, KEYS, contract.as_bytes());
    key_age::is_withdrawn(tx, written)
}

/// Returns the key that the contract's next event would use, if it exists already.
pub(crate) fn keys_in_use(tx: &mut Tx, contract: &str) -> Result<Vec<KeyInUse>> {
    if !tx.has(KEYS, contract) || is_withdrawn(tx, contract)? {
        return Ok(Vec::new());
    }
    let written = key_age::from_entry(tx, KEYS, contract.as_bytes());
    Ok(vec![KeyInUse::unnamed(written)])
}

/// Replaces up to [`MAX_REPLACEMENTS`] withdrawn keys.
pub(crate) fn replace_stale_keys(tx: &mut Tx, context: &AttestedContext) -> Result {
    let mut replaced = 0;
    for contract in drafts::ids(tx, KEYS) {
        if replaced < MAX_REPLACEMENTS && is_withdrawn(tx, &contract)? {
            let previous = SealingKeys::read(tx, &contract)?;
            SealingKeys::generate(tx, context, &contract, previous.as_ref());
            replaced += 1;
        }
    }
    Ok(())
}

/// Returns the keys for a contract's events, generating one for the first event or to replace a withdrawn key. Returns
/// `None` if the terms do not require results to be reviewed, in which case events are stored in plaintext.
pub(super) fn sealing_keys(tx: &mut Tx, context: &AttestedContext, contract: &str) -> Result<Option<SealingKeys>> {
    if terms::read_terms(tx, contract)?.results.is_none() {
        return Ok(None);
    }
    let stored = SealingKeys::read(tx, contract)?;
    if stored.is_some() && !is_withdrawn(tx, contract)? {
        return Ok(stored);
    }
    Ok(Some(SealingKeys::generate(tx, context, contract, stored.as_ref())))
}

/// Encrypts an event's data for storage in its public record.
///
/// # Errors
/// 500 if the key is invalid.
pub(super) fn seal(context: &AttestedContext, contract: &str, keys: &SealingKeys, data: &Value) -> Result<Value> {
    // The IV is derived from the request's random seed. Each request has its own seed, so no IV is reused.
    let iv = context.random("IV of an event").first_chunk().copied().unwrap_or_default();
    let text = Zeroizing::new(to_js_text(data));
    let sealed = parse_key(keys.current())?.seal_blob(iv, contract.as_bytes(), text.as_bytes());
    let sealed = sealed.map_err(|why| ApiError::internal(format!("failed to encrypt the event: {why}")))?;
    Ok(STANDARD.encode(sealed).into())
}

/// Reads the events with a given ID and scope on behalf of one caller.
pub(super) struct EventReader<'a> {
    contract: &'a str,
    id: &'a str,
    scope: &'a str,
    /// The keys for decrypting event data, newest first. Empty if the caller is not a party, or if the contract has no
    /// encrypted events.
    keys: Vec<AesKey>,
}

impl<'a> EventReader<'a> {
    /// Creates a reader that can decrypt event data only if the caller is a party.
    pub(super) fn new(tx: &mut Tx, caller: &Caller, input: &'a Input) -> Result<Self> {
        let contract = input.param("contractId");
        let stored = if is_party(tx, caller, contract)? { SealingKeys::read(tx, contract)? } else { None };
        let keys = stored.iter().flat_map(|keys| keys.0.chunks(KEY_BYTES));
        Ok(Self { contract, id: id(input), scope: scope(input), keys: keys.map(parse_key).collect::<Result<_>>()? })
    }

    /// Responds with a page of events.
    ///
    /// # Errors
    /// Any error from [`Self::event`].
    pub(super) fn respond(&self, page: HistoryPage<Write>) -> Result<Output, HistoryError> {
        let length = |write: &Write| write.value.len() + EVENT_OVERHEAD_BYTES + self.id.len() + self.scope.len();
        let mut writer = PageWriter::new(self.scope, self.id, page.value.iter().map(length).sum());
        for write in &page.value {
            writer.push(&self.event(write)?);
        }
        Ok(Output::new(200, Body::Json(writer.finish(page.next_link))))
    }

    /// Converts a stored event to its response form.
    ///
    /// # Errors
    /// 500 if the record is invalid or cannot be decrypted.
    pub(super) fn event<'w>(&self, write: &'w Write) -> Result<Event<'w>>
    where
        'a: 'w,
    {
        let invalid = |why: &dyn Display| records::invalid_record("events", why);
        let stored: StoredEvent<'w> = serde_json::from_slice(&write.value).map_err(|why| invalid(&why))?;
        let time = IsoTime::from_millis(&stored.timestamp).ok_or_else(|| invalid(&"timestamp is not a valid time"))?;
        let data = match stored.sealed {
            Some(sealed) => Some(Cow::Owned(self.open(&sealed)?)),
            None => stored.data.map(Cow::Borrowed),
        };
        Ok(Event {
            scope: self.scope,
            id: self.id,
            seqno: write.seqno,
            timestamp: stored.timestamp,
            timestamp_iso: time,
            camel_case_timestamp_iso: time,
            data,
        })
    }

    /// Decrypts an event's data if the caller is a party. Other callers receive `{"sealed": true}`.
    fn open(&self, sealed: &str) -> Result<Box<RawValue>> {
        if self.keys.is_empty() {
            return Ok(StoredJson::<Value>::from(&json!({ SEALED: true })).into());
        }
        let invalid = || records::invalid_record("events", "the data cannot be decrypted");
        let sealed = STANDARD.decode(sealed).map_err(|_| invalid())?;
        let open = |key: &AesKey| key.open_blob(self.contract.as_bytes(), &sealed).ok();
        let data = self.keys.iter().find_map(open).ok_or_else(invalid)?;
        serde_json::from_slice(&data).map_err(|_| invalid())
    }
}

/// Returns whether the caller is a member that the terms in force list as a party.
fn is_party(tx: &mut Tx, caller: &Caller, contract: &str) -> Result<bool> {
    let is_named = terms::read_terms(tx, contract)?.has_party(&caller.id) == Some(true);
    Ok(is_named && caller.principal().kind == PrincipalKind::Member)
}

fn parse_key(key: &[u8]) -> Result<AesKey> {
    let key = key.first_chunk::<KEY_BYTES>().map(|key| AesKey::from_bytes(*key));
    key.and_then(Result::ok).ok_or_else(invalid_key)
}

fn invalid_key() -> ApiError {
    records::invalid_record(KEYS, "it has no AES key")
}
