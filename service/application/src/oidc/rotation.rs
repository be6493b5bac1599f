//! Rotation of the key that signs tokens. A new key is published for the voted waiting time before it signs, so that relying
//! parties which cache the key set know it by then.

use bytes::Bytes;
use handler::{Caller, Input, Output, Result, to_js_text};
use kv::Tx;
use serde_json::json;

use super::{KEY, seconds};
use crate::{
    attested::{AttestedContext, AttestedResult},
    records::{self, JsonFields},
    service_key::{GeneratedKey, KeyPair},
};

/// Key of the next key pair in the table of key pairs: a record like the current one, with `publishedAt` in seconds since 1970.
const NEXT: &[u8] = b"nextSigningKey";

/// Key id to the latest expiry of a token that the key signed, in seconds since 1970, rounded up to an hour to save writes.
const EXPIRIES: &str = "public:cgs.oidc_expiries";

/// Key id to `{publicKey, until}`. The private keys are not kept, except encrypted in earlier entries of the ledger.
const RETIRED: &str = "public:cgs.oidc_retired_keys";

const HOUR: u64 = 3600;

/// A key pair that is published and does not sign yet.
pub(super) struct NextKey {
    pub(super) pair: KeyPair,
    /// Time from which it signs, in seconds since 1970.
    signs_from: u64,
}

/// `POST /app/oidc/generateSigningKey`: generates the voted key, once. The first key signs at once, a later one after the voted
/// waiting time; until then the response has `signsFrom`. The replaced key stays published until the last token that it signed
/// has expired (D23). A compromised one is replaced at once, and not published any more (D53).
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
    let current = advance(tx, context)?;
    if let Some(pair) = current.as_ref().filter(|pair| pair.request == request) {
        return Ok(Output::of(&pair.summary())?.into());
    }
    if let Some(next) = next_key(tx)?.filter(|next| next.pair.request == request) {
        return Ok(Output::of(&next.summary())?.into());
    }
    let pair = KEY.new_pair(tx, context, &request)?;
    let waiting = waiting_time(tx)?;
    if waiting == 0 || current.is_none() {
        replace(tx, context, current.as_ref(), &pair)?;
        // Without a current key, one that still waits is compromised; otherwise this has replaced it.
        if tx.has(KEY.table, NEXT) {
            tx.remove(KEY.table, NEXT);
        }
        return Ok(Output::of(&pair.summary())?.into());
    }
    let now = seconds(context);
    let mut record = pair.record();
    if let Some(record) = record.as_object_mut() {
        record.insert("publishedAt".into(), now.into());
    }
    // This may overwrite another next key, which has signed nothing.
    tx.put(KEY.table, NEXT, to_js_text(&record));
    let signs_from = now.saturating_add(waiting);
    let next = NextKey { pair, signs_from };
    Ok(Output::of(&next.summary())?.into())
}

/// Returns the key pair that signs now.
///
/// # Errors
/// 405 `SigningKeyNotAvailable`
pub(super) fn signing_key(tx: &mut Tx, context: &AttestedContext) -> Result<KeyPair> {
    match advance(tx, context)? {
        Some(pair) => Ok(pair),
        None => KEY.require_current(tx),
    }
}

/// Returns the next key pair, if there is one.
///
/// # Errors
/// 500 if a record is invalid.
pub(super) fn next_key(tx: &mut Tx) -> Result<Option<NextKey>> {
    let Some(record) = records::get(tx, KEY.table, NEXT)? else {
        return Ok(None);
    };
    let published = record.number("publishedAt");
    let published = published.ok_or_else(|| records::invalid_record(KEY.table, "publishedAt is missing"))?;
    // The waiting time is not stored with the key, so that members can shorten it to replace a key early.
    let signs_from = published.saturating_add(waiting_time(tx)?);
    let pair = KEY.parse(record)?;
    let is_compromised = KEY.is_compromised(tx, &pair.request);
    Ok((!is_compromised).then_some(NextKey { pair, signs_from }))
}

impl NextKey {
    /// Returns the key for a response.
    pub(super) fn summary(&self) -> GeneratedKey {
        let mut summary = self.pair.summary();
        summary.signs_from = Some(self.signs_from);
        summary
    }
}

/// Makes the next key pair the current one if its time has come, and returns the current one.
fn advance(tx: &mut Tx, context: &AttestedContext) -> Result<Option<KeyPair>> {
    let current = KEY.current(tx)?;
    let Some(next) = next_key(tx)?.filter(|next| next.signs_from <= seconds(context)) else {
        return Ok(current);
    };
    replace(tx, context, current.as_ref(), &next.pair)?;
    tx.remove(KEY.table, NEXT);
    Ok(Some(next.pair))
}

/// Retires the current key pair (D23) and stores its successor.
fn replace(tx: &mut Tx, context: &AttestedContext, current: Option<&KeyPair>, successor: &KeyPair) -> Result {
    if let Some(current) = current {
        retire_key(tx, current, seconds(context))?;
    }
    KEY.set_current(tx, context, successor);
    Ok(())
}

/// Returns the voted time in seconds between publication and first use of a key, by default 0.
fn waiting_time(tx: &mut Tx) -> Result<u64> {
    let Some(text) = KEY.setting(tx, b"keyWaitingTime") else {
        return Ok(0);
    };
    text.parse().map_err(|why| records::invalid_record(KEY.settings, why))
}

// Retired keys, which stay published while tokens that they signed can be valid.

/// A retired public key.
pub(super) struct RetiredKey {
    pub(super) kid: String,
    pub(super) public_pem: String,
    /// Latest expiry of its tokens, in seconds since 1970.
    until: u64,
}

/// Records the expiry of a token that the key `kid` signs.
///
/// # Errors
/// 500 if a record is invalid.
pub(super) fn record_expiry(tx: &mut Tx, kid: &str, expiry: u64) -> Result {
    let until = expiry.div_ceil(HOUR).saturating_mul(HOUR);
    if last_expiry(tx, kid)?.is_none_or(|known| known < until) {
        tx.put(EXPIRIES, kid.to_owned(), until.to_string());
    }
    Ok(())
}

/// Retires a replaced key until its last token has expired, and removes retired keys whose tokens have all expired.
///
/// # Errors
/// 500 if a record is invalid.
fn retire_key(tx: &mut Tx, replaced: &KeyPair, now: u64) -> Result {
    for expired in all_retired_keys(tx)?.iter().filter(|key| key.until <= now) {
        tx.remove(RETIRED, expired.kid.clone());
    }
    let Some(until) = last_expiry(tx, &replaced.kid)? else {
        return Ok(());
    };
    tx.remove(EXPIRIES, replaced.kid.clone());
    let record = json!({ "publicKey": replaced.public_pem, "until": until });
    tx.put(RETIRED, replaced.kid.clone(), to_js_text(&record));
    Ok(())
}

/// Returns the retired keys whose tokens can still be valid.
///
/// # Errors
/// 500 if a record is invalid.
pub(super) fn valid_retired_keys(tx: &mut Tx, now: u64) -> Result<Vec<RetiredKey>> {
    let mut keys = all_retired_keys(tx)?;
    keys.retain(|key| key.until > now && !KEY.is_compromised(tx, request_of(&key.kid)));
    Ok(keys)
}

/// Returns the request that a key was generated for, with which its id ends.
fn request_of(kid: &str) -> &str {
    kid.rsplit_once('-').map_or("", |(_, request)| request)
}

fn all_retired_keys(tx: &mut Tx) -> Result<Vec<RetiredKey>> {
    let parse = |(kid, record): &(Bytes, Bytes)| {
        let record = records::parse(RETIRED, record)?;
        let public = record.text("publicKey");
        let until = record.number("until");
        let (Some(public), Some(until)) = (public, until) else {
            return Err(records::invalid_record(RETIRED, "publicKey or until is missing"));
        };
        Ok(RetiredKey {
            kid: records::lossy(kid),
            public_pem: public.to_owned(),
            until,
        })
    };
    tx.entries(RETIRED).iter().map(parse).collect()
}

fn last_expiry(tx: &mut Tx, kid: &str) -> Result<Option<u64>> {
    let Some(text) = tx.get(EXPIRIES, kid.as_bytes()) else {
        return Ok(None);
    };
    records::lossy(&text)
        .parse()
        .map(Some)
        .map_err(|why| records::invalid_record(EXPIRIES, why))
}
