//! Rotation of the ID token signing key. A new key is published for a voted waiting period before it is used, so that
//! relying parties that cache the key set have time to fetch it.

use bytes::Bytes;
use handler::{Caller, Input, Output, Result, Table};
use kv::{Tx, lossy};
use protocol::{api::GeneratedKey, json_record};
use serde_json::json;

use super::{KEY, now_seconds};
use crate::{
    attested::{AttestedContext, AttestedResult, HandlerError},
    key_age::{self, KeyInUse, Written},
    records::{self, JsonFields},
    service_key::KeyPair,
};

/// The table key under which the next key pair is stored. Its record has the same form as the current key pair's, plus
/// `publishedAt` in seconds since the Unix epoch.
const NEXT: &[u8] = b"nextSigningKey";

/// Maps a key ID to the latest expiry of any token signed with that key, in seconds since the Unix epoch. The time is
/// rounded up to a full hour to reduce writes.
const EXPIRIES: &str = "public:cgs.oidc_expiries";

/// Maps a retired key's ID to `{publicKey, until, writtenAt?}`. Retired private keys are not stored, although they
/// remain in encrypted form in older ledger entries.
const RETIRED: Table = Table::new("public:cgs.oidc_retired_keys");

const HOUR: u64 = 3600;

/// A key pair that is published but not yet used for signing.
pub(super) struct NextKey {
    pub(super) pair: KeyPair,
    /// The time at which the key starts signing, in seconds since the Unix epoch.
    signs_from: u64,
}

/// `POST /app/oidc/generateSigningKey`: generates the signing key that the members voted for, once per vote.
///
/// The first key is used immediately. A later key is used after the voted waiting period, and until then the response
/// includes `signsFrom`. The replaced key stays published until the last token that it signed has expired (D23). A
/// compromised key is replaced immediately and is no longer published (D53).
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17), 405 `OidcIssuerNotEnabled`.
pub fn generate_key(
    tx: &mut Tx,
    caller: &Caller,
    _: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<GeneratedKey> {
    let request = KEY.authorise_generation(tx, caller)?;
    let current = promote_if_due(tx, context)?;
    if let Some(pair) = current.as_ref().filter(|pair| pair.request == request) {
        return Ok(Output::from_body(&pair.summary())?.into());
    }
    if let Some(next) = next_key(tx)?.filter(|next| next.pair.request == request) {
        return Ok(Output::from_body(&next.summary())?.into());
    }
    let pair = KEY.new_pair(tx, context, &request)?;
    let waiting = waiting_time(tx)?;
    if waiting == 0 || current.is_none() {
        replace(tx, context, current.as_ref(), &pair)?;
        // The new key takes effect immediately, so discard any key that was waiting to take over. That key is either
        // compromised or withdrawn (if there was no current key), or superseded by the new key.
        discard_next_key(tx);
        return Ok(Output::from_body(&pair.summary())?.into());
    }
    let now = now_seconds(context);
    let mut record = pair.record();
    if let Some(record) = record.as_object_mut() {
        record.insert("publishedAt".into(), now.into());
    }
    // Storing the new key as the next key may overwrite another key that was waiting to take over. That is safe,
    // because a waiting key has not signed anything.
    KEY.table.put(tx, NEXT, &record);
    let signs_from = now.saturating_add(waiting);
    let next = NextKey { pair, signs_from };
    Ok(Output::from_body(&next.summary())?.into())
}

/// Replaces the current key if it is withdrawn, and returns whether it was. As for a compromised key (D53), there is no
/// waiting period, and the old key is not retired. The new key also takes the place of a waiting key.
///
/// # Errors
/// [`HandlerError::Needs`] until the node has generated a key.
pub(crate) fn replace_stale_key(tx: &mut Tx, context: &AttestedContext) -> Result<bool, HandlerError> {
    let Some(withdrawn) = KEY.withdrawn(tx)? else {
        return Ok(false);
    };
    let latest = stored_next_key(tx)?.map_or(withdrawn, |next| next.pair);
    let pair = KEY.new_pair(tx, context, &latest.request)?;
    KEY.set_current(tx, context, &pair);
    discard_next_key(tx);
    Ok(true)
}

/// Returns whether the members have voted for a key that nobody has generated.
pub(crate) fn is_key_missing(tx: &mut Tx) -> Result<bool> {
    let Some(request) = KEY.unmet_request(tx)? else {
        return Ok(false);
    };
    Ok(stored_next_key(tx)?.is_none_or(|next| next.pair.request != request))
}

/// Returns the keys in the key set at `now`, in seconds since the Unix epoch.
pub(crate) fn published_keys(tx: &mut Tx, now: u64) -> Result<Vec<KeyInUse>> {
    let mut keys: Vec<KeyInUse> = KEY.current(tx)?.iter().map(KeyPair::in_use).collect();
    keys.extend(next_key(tx)?.map(|next| next.pair.in_use()));
    keys.extend(
        valid_retired_keys(tx, now)?
            .into_iter()
            .map(|retired| KeyInUse { name: Some(retired.kid), written: retired.written }),
    );
    Ok(keys)
}

/// Returns the key pair that currently signs tokens.
///
/// # Errors
/// 405 `SigningKeyNotAvailable`; 503 `KeyBeingReplaced`.
pub(super) fn signing_key(tx: &mut Tx, context: &AttestedContext) -> Result<KeyPair> {
    match promote_if_due(tx, context)? {
        Some(pair) => Ok(pair),
        None => KEY.require_current(tx),
    }
}

/// Returns the key pair that is waiting to replace the current key pair, if any.
pub(super) fn next_key(tx: &mut Tx) -> Result<Option<NextKey>> {
    match stored_next_key(tx)? {
        Some(next) if !key_age::is_withdrawn(tx, next.pair.written)? => Ok(Some(next)),
        _ => Ok(None),
    }
}

fn discard_next_key(tx: &mut Tx) {
    tx.remove_existing(KEY.table.name, NEXT);
}

/// Like [`next_key`], but also returns a withdrawn key pair.
fn stored_next_key(tx: &mut Tx) -> Result<Option<NextKey>> {
    let Some(record) = KEY.table.get(tx, NEXT)? else {
        return Ok(None);
    };
    let published = record.number("publishedAt");
    let published = published.ok_or_else(|| KEY.table.invalid("publishedAt is missing"))?;
    // Compute the key's start time from the currently voted waiting period instead of storing it, so that members can
    // shorten the period to switch keys early.
    let signs_from = published.saturating_add(waiting_time(tx)?);
    let pair = KEY.parse(tx, NEXT, record)?;
    let is_compromised = KEY.is_compromised(tx, &pair.request)?;
    Ok((!is_compromised).then_some(NextKey { pair, signs_from }))
}

impl NextKey {
    /// Returns the key's description for an API response, including when it starts signing.
    pub(super) fn summary(&self) -> GeneratedKey {
        let mut summary = self.pair.summary();
        summary.signs_from = Some(self.signs_from);
        summary
    }
}

/// Promotes the next key pair if its waiting period is over, and returns the current key pair.
fn promote_if_due(tx: &mut Tx, context: &AttestedContext) -> Result<Option<KeyPair>> {
    let current = KEY.current(tx)?;
    let Some(next) = next_key(tx)?.filter(|next| next.signs_from <= now_seconds(context)) else {
        return Ok(current);
    };
    replace(tx, context, current.as_ref(), &next.pair)?;
    KEY.table.remove(tx, NEXT);
    Ok(Some(next.pair))
}

/// Retires the current key pair (D23) and stores its successor.
fn replace(tx: &mut Tx, context: &AttestedContext, current: Option<&KeyPair>, successor: &KeyPair) -> Result {
    if let Some(current) = current {
        retire_key(tx, current, now_seconds(context))?;
    }
    KEY.set_current(tx, context, successor);
    Ok(())
}

/// Returns the voted delay between a key's publication and its first use, in seconds. The default is 0.
fn waiting_time(tx: &mut Tx) -> Result<u64> {
    let Some(text) = KEY.setting(tx, b"keyWaitingTime") else {
        return Ok(0);
    };
    text.parse().map_err(|why| records::invalid_record(KEY.settings, why))
}

// Retired keys, which stay published while any token that they signed may still be valid.

pub(super) struct RetiredKey {
    pub(super) kid: String,
    pub(super) public_pem: String,
    /// The latest expiry of any token signed with this key, in seconds since the Unix epoch.
    until: u64,
    written: Written,
}

/// Records the expiry of a token signed with the key `kid`.
pub(super) fn record_expiry(tx: &mut Tx, kid: &str, expiry: u64) -> Result {
    let until = expiry.div_ceil(HOUR).saturating_mul(HOUR);
    if last_expiry(tx, kid)?.is_none_or(|known| known < until) {
        tx.put(EXPIRIES, kid.to_owned(), until.to_string());
    }
    Ok(())
}

/// Marks a replaced key as retired until its last token expires, and removes retired keys whose tokens have all
/// expired.
fn retire_key(tx: &mut Tx, replaced: &KeyPair, now: u64) -> Result {
    for expired in all_retired_keys(tx)?.iter().filter(|key| key.until <= now) {
        RETIRED.remove(tx, &expired.kid);
    }
    let Some(until) = last_expiry(tx, &replaced.kid)? else {
        return Ok(());
    };
    tx.remove(EXPIRIES, replaced.kid.clone());
    let mut record = json!({ "publicKey": replaced.public_pem, "until": until });
    key_age::preserve(&mut record, replaced.written);
    RETIRED.put(tx, &replaced.kid, &record);
    Ok(())
}

/// Returns the retired keys whose tokens can still be valid.
pub(super) fn valid_retired_keys(tx: &mut Tx, now: u64) -> Result<Vec<RetiredKey>> {
    let mut keys = Vec::new();
    for key in all_retired_keys(tx)? {
        let is_valid = key.until > now && !KEY.is_compromised(tx, request_id_from_kid(&key.kid))?;
        if is_valid && !key_age::is_withdrawn(tx, key.written)? {
            keys.push(key);
        }
    }
    Ok(keys)
}

/// Extracts the ID of the key generation request, which is the suffix of the key ID.
fn request_id_from_kid(kid: &str) -> &str {
    kid.rsplit_once('-').map_or("", |(_, request)| request)
}

json_record! {
    /// The stored form of a [`RetiredKey`].
    struct RetiredKeyRecord<'a> {
        public_key: Option<&'a str> = "publicKey",
        until: Option<u64> = "until",
    }
}

fn all_retired_keys(tx: &mut Tx) -> Result<Vec<RetiredKey>> {
    let entries = tx.entries(RETIRED.name);
    let parse = |(kid, record): &(Bytes, Bytes)| {
        let record = RETIRED.parse(record)?;
        let stored = RetiredKeyRecord::new(&record);
        let (Some(public), Some(until)) = (stored.public_key, stored.until) else {
            return Err(RETIRED.invalid("publicKey or until is missing"));
        };
        Ok(RetiredKey {
            kid: lossy(kid),
            public_pem: public.to_owned(),
            until,
            written: key_age::from_record(tx, RETIRED.name, kid, &record)?,
        })
    };
    entries.iter().map(parse).collect()
}

fn last_expiry(tx: &mut Tx, kid: &str) -> Result<Option<u64>> {
    let Some(text) = tx.text(EXPIRIES, kid) else {
        return Ok(None);
    };
    text.parse().map(Some).map_err(|why| records::invalid_record(EXPIRIES, why))
}
