//! Stateless pod sessions. The nonce and the token are authenticated with a service-held key and carry everything that
//! the next request needs, so a session survives a change of primary.
//!
//! Whoever knows the key can claim to be any pod. From format level 3, it is therefore derived from the current ledger
//! secret, and pods attest again after every rekey or restart.

use attestation::{Claims, EvidenceKind};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use crypto::{Digest, Zeroizing, hmac_sha256, sha256};
use handler::{ApiError, from_unique_json, to_js_text};
use kv::{Tx, UNIT_KEY};
use protocol::{custody, json_record};
use serde_json::{Map, Value, json};
use time::{OffsetDateTime, format_description::BorrowedFormatItem, macros::format_description};

use super::evidence::Tee;
use crate::attested::{AttestedContext, SessionProof};

/// Private table that holds the MAC key below format level 3: 32 random bytes, generated on the first request.
const KEYS: &str = "key_broker_keys";

/// Lifetime of a nonce or token from the time it is issued, in milliseconds.
const LIFETIME_MS: u64 = 300_000;

/// Maximum size of a token, in bytes. HTTP clients and servers accept headers of up to 8 KiB.
pub(super) const MAX_TOKEN_BYTES: usize = 8 << 10;

const JWT_HEADER: &str = r#"{"typ":"JWT","alg":"HS256"}"#;

/// The HTTP date format (RFC 9110 section 5.6.7).
const HTTP_DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");

/// The MAC key that authenticates nonces, session IDs and tokens.
pub(super) struct SessionKeys(Zeroizing<Vec<u8>>);

/// A session nonce, with the platform and expiry time encoded in it.
#[derive(Debug)]
pub(super) struct Challenge {
    /// Layout: the platform code (1 byte), the session expiry in milliseconds since the Unix epoch (7 bytes), random
    /// data (8 bytes) and a MAC (16 bytes).
    nonce: [u8; 32],
    pub(super) tee: &'static Tee,
    ends: u64,
}

/// Removes the key that was stored below format level 3.
pub(crate) fn remove_stored_session_key(tx: &mut Tx) {
    tx.remove_existing(KEYS, &UNIT_KEY);
}

impl SessionKeys {
    /// Returns the MAC key, or `None` if it would be stored and no session has ever been started.
    pub(super) fn get(tx: &mut Tx, context: &AttestedContext) -> Result<Option<Self>, ApiError> {
        if !custody::has_level(tx) {
            return Ok(tx.get(KEYS, &UNIT_KEY).map(|key| Self(Zeroizing::new(key.to_vec()))));
        }
        // This read makes the transaction conflict with a new epoch, so that no release under the old key follows it.
        custody::tip(tx).map_err(ApiError::internal)?;
        Ok(Some(Self(Zeroizing::new(context.session_key()?.to_vec()))))
    }

    pub(super) fn get_or_create(tx: &mut Tx, context: &AttestedContext) -> Result<Self, ApiError> {
        Ok(Self::get(tx, context)?.unwrap_or_else(|| {
            let key = context.random("key of the sessions of pods").to_vec();
            tx.put(KEYS, UNIT_KEY.to_vec(), key.clone());
            Self(Zeroizing::new(key))
        }))
    }

    pub(super) fn challenge(&self, tee: &'static Tee, context: &AttestedContext) -> Challenge {
        let ends = context.now() + LIFETIME_MS;
        let [_, end @ ..] = ends.to_be_bytes();
        let random = context.random("nonce of a pod");
        let mut said = [0; 16];
        let bytes = [tee.code].into_iter().chain(end).chain(random.iter().copied());
        said.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
        let nonce = self.append_mac(said);
        Challenge { nonce, tee, ends }
    }

    /// Decodes a nonce, checking that this service issued it and that it has not expired.
    ///
    /// # Errors
    /// A message that explains why the nonce was rejected.
    pub(super) fn open(&self, nonce: &str, now: u64) -> Result<Challenge, String> {
        let foreign = || "the nonce was not issued by this service".to_owned();
        let nonce: [u8; 32] =
            STANDARD.decode(nonce).ok().and_then(|nonce| nonce.try_into().ok()).ok_or_else(foreign)?;
        let (said, _) = nonce.split_first_chunk::<16>().ok_or_else(foreign)?;
        if !is_equal(&self.append_mac(*said), &nonce) {
            return Err(foreign());
        }
        let [code, a, b, c, d, e, f, g, ..] = *said;
        let ends = u64::from_be_bytes([0, a, b, c, d, e, f, g]);
        if ends <= now {
            return Err("the session has expired".into());
        }
        let tee = Tee::from_code(code).ok_or_else(foreign)?;
        Ok(Challenge { nonce, tee, ends })
    }

    /// Appends a 16-byte MAC to the nonce's payload.
    fn append_mac(&self, said: [u8; 16]) -> [u8; 32] {
        let mac = self.mac("nonce", &said);
        let mut nonce = [0; 32];
        let bytes = said.into_iter().chain(mac);
        nonce.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
        nonce
    }

    /// Returns the session ID for a nonce: 32 hex digits that cannot be derived from the nonce without the MAC key.
    pub(super) fn session(&self, challenge: &Challenge) -> String {
        let mut id = hex::encode(self.mac("session", &challenge.nonce));
        id.truncate(32);
        id
    }

    /// Issues a JSON Web Token (RFC 7519) that certifies a pod's session key. The token carries the key under the same
    /// claim name as the Confidential Containers reference key broker.
    pub(super) fn token(
        &self,
        challenge: &Challenge,
        key: &Value,
        claims: &Claims,
        evidence: &Digest,
        now: u64,
    ) -> String {
        let claims = json!({
            "iss": "cgs",
            "iat": now / 1000,
            "exp": (now + LIFETIME_MS) / 1000,
            "jti": self.session(challenge),
            "tee": challenge.tee.name,
            "evidence": hex::encode(evidence),
            "claims": claims,
            "tee-pubkey": key,
        });
        let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(JWT_HEADER), URL_SAFE_NO_PAD.encode(to_js_text(&claims)));
        let signature = self.mac("token", signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Verifies a session token and returns the attestation result that it certifies.
    ///
    /// # Errors
    /// A message that explains why the token was rejected.
    pub(super) fn verify(&self, token: &str, now: u64) -> Result<SessionProof, &'static str> {
        const FOREIGN: &str = "it was not issued by this service";
        if token.len() > MAX_TOKEN_BYTES {
            return Err("it is too long");
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(FOREIGN)?;
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| FOREIGN)?;
        if !is_equal(&self.mac("token", signed.as_bytes()), &signature) {
            return Err(FOREIGN);
        }
        let payload = signed.split_once('.').map(|(_, payload)| URL_SAFE_NO_PAD.decode(payload));
        let claims = payload.and_then(Result::ok).and_then(|json| from_unique_json(&json).ok());
        let claims = claims.ok_or(FOREIGN)?;
        let token = TokenPayload::new(&claims);
        let end = token.expiry.unwrap_or_default();
        if end <= now / 1000 {
            return Err("it has expired");
        }
        proof_of(&token).ok_or(FOREIGN)
    }

    fn mac(&self, purpose: &str, data: &[u8]) -> Digest {
        let key = Zeroizing::new(hmac_sha256(&self.0, purpose.as_bytes()));
        hmac_sha256(&*key, data)
    }
}

json_record! {
    /// The payload of a token that the key broker issued to a pod.
    struct TokenPayload<'a> {
        /// Seconds since the Unix epoch.
        expiry: Option<u64> = "exp",
        id: Option<&'a str> = "jti",
        tee: Option<&'a str> = "tee",
        claims: Option<&'a Map<String, Value>> = "claims",
        /// The hex-encoded digest of the evidence.
        evidence: Option<&'a str> = "evidence",
        public_key: Option<&'a Value> = "tee-pubkey",
    }
}

fn proof_of(token: &TokenPayload<'_>) -> Option<SessionProof> {
    let claims = token.claims?;
    let kind = EvidenceKind::named(Tee::named(token.tee?).ok()?.kind)?;
    Some(SessionProof {
        kind,
        claims: claims.iter().map(|(name, value)| (name.clone(), value.clone())).collect(),
        evidence: hex::decode(token.evidence?).ok()?.try_into().ok()?,
        key: Some(to_js_text(token.public_key?)),
        id: Some(token.id?.to_owned()),
    })
}

/// Compares two byte strings by their digests, so that timing reveals nothing about their contents.
fn is_equal(one: &[u8], other: &[u8]) -> bool {
    sha256(one) == sha256(other)
}

impl Challenge {
    /// Returns the nonce in base64, as sent to clients.
    pub(super) fn nonce(&self) -> String {
        STANDARD.encode(self.nonce)
    }

    /// Returns the session's expiry time as an HTTP date.
    pub(super) fn expiry(&self) -> String {
        let seconds = i64::try_from(self.ends / 1000).unwrap_or_default();
        let time = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        time.format(HTTP_DATE).unwrap_or_default()
    }
}
