//! Parsing of attested requests from clean rooms: their fields, public keys and signature.

use std::ops::RangeInclusive;

use attestation::EvidenceKind;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Hash, PeerPublicKey, Scheme, anchor_pem};
use handler::{ApiError, Caller, Input, Result};
use protocol::{codes, json_record};
use serde_json::Value;

use crate::records::{self, invalid};

/// Maximum size of a PEM public key, in bytes. An 8192-bit RSA key needs fewer than 1500.
const MAX_KEY_BYTES: usize = 4096;
/// Allowed lengths of a request ID, in hex digits. A shorter ID could be guessed from the key release record.
const REQUEST_ID_DIGITS: RangeInclusive<usize> = 32..=64;
const NONCE_BYTES: usize = 32;

/// A request whose evidence has not been verified yet.
pub(crate) struct AttestedRequest {
    body: Value,
}

json_record! {
    /// The `sign` or `encrypt` field of a clean room's request.
    struct KeySection<'a> {
        public_key: Option<&'a Value> = "publicKey",
        signature: Option<&'a Value> = "signature",
    }
}

impl AttestedRequest {
    /// Parses a request that must contain evidence.
    ///
    /// # Errors
    /// If the evidence is missing: 401 for a caller with invalid credentials (D12), or 400 `AttestationMissing` or
    /// `InvalidInput` for a caller without credentials.
    pub(crate) fn read(caller: &Caller, input: &Input) -> Result<Self> {
        let body = if input.body.is_empty() { Ok(Value::Null) } else { input.json() };
        match (body, &caller.refused) {
            (Ok(body), _) if records::truthy_field(&body, "attestation").is_some() => Ok(Self { body }),
            (_, Some(refused)) => Err((**refused).clone()),
            (Err(why), None) => Err(why),
            (Ok(_), None) => {
                Err(ApiError::bad_request(codes::ATTESTATION_MISSING, "Attestation payload must be supplied."))
            }
        }
    }

    /// Parses a request whose caller is authenticated by other means.
    ///
    /// # Errors
    /// 400 `InvalidInput`
    pub(crate) fn read_without_evidence(input: &Input) -> Result<Self> {
        Ok(Self { body: records::read_body(input)? })
    }

    /// Returns a field of the request body, or `None` if the field is absent or falsy.
    pub(crate) fn field(&self, name: &str) -> Option<&Value> {
        records::truthy_field(&self.body, name)
    }

    /// Rejects a request that lacks the `encrypt` field, which holds the key to wrap the response for.
    ///
    /// # Errors
    /// 400 `EncryptionMissing`
    pub(crate) fn require_encryption_key(&self) -> Result {
        let missing = || ApiError::bad_request(codes::ENCRYPTION_MISSING, "Encrypt payload must be supplied.");
        self.field("encrypt").map(|_| ()).ok_or_else(missing)
    }

    /// Verifies the request's signature and returns the signed data.
    ///
    /// # Errors
    /// 400 `InvalidInput`, identifying a field that is missing or is not valid base64 or JSON (D4); 400
    /// `SignatureMismatch`.
    pub(crate) fn signed_data(&self) -> Result<Value> {
        let data = base64(self.body.get("data"), "data, the signed payload,")?;
        let mismatch =
            |_| ApiError::bad_request(codes::SIGNATURE_MISMATCH, "Signature verification was not successful.");
        let signature = base64(self.key_section("sign").signature, "sign.signature")?;
        let key = PeerPublicKey::from_pem(anchor_pem::split(&self.public_key("sign")?).1).map_err(mismatch)?;
        key.verify(Scheme::RsaPss(Hash::Sha256), &data, &signature).map_err(mismatch)?;
        handler::from_storable_json(&data).map_err(|why| {
            invalid(format!("data must be base64-encoded JSON that can be stored exactly as written: {why}."))
        })
    }

    /// Returns the kind of evidence selected by the request's `platform` field.
    pub(super) fn kind(&self) -> Result<&'static EvidenceKind> {
        let Some(platform) = self.field("platform") else {
            return Ok(EvidenceKind::of_unnamed());
        };
        let platform = records::text(platform, "platform")?;
        let unknown = || {
            let names: Vec<&str> = EvidenceKind::of_clean_rooms().map(|kind| kind.name).collect();
            let names = names.join(", ");
            let message = format!("Unknown TEE platform '{platform}'. Supported values: {names}.");
            ApiError::bad_request(codes::UNSUPPORTED_PLATFORM, message)
        };
        EvidenceKind::of_clean_rooms().find(|kind| kind.name == platform).ok_or_else(unknown)
    }

    pub(super) fn nonce(&self) -> Result<Option<[u8; NONCE_BYTES]>> {
        let Some(nonce) = self.field("nonce") else {
            return Ok(None);
        };
        let wrong = |_| {
            invalid(format!("nonce must be the base64-encoded {NONCE_BYTES}-byte value returned by GET /app/nonce."))
        };
        base64(Some(nonce), "nonce")?.try_into().map(Some).map_err(wrong)
    }

    /// Returns the request ID, which a clean room reuses when it retries after a lost response.
    pub(crate) fn id(&self) -> Result<Option<String>> {
        let Some(id) = self.field("requestId") else {
            return Ok(None);
        };
        let id = records::text(id, "requestId")?;
        if REQUEST_ID_DIGITS.contains(&id.len()) && id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Ok(Some(id.to_owned()));
        }
        let (least, most) = REQUEST_ID_DIGITS.into_inner();
        Err(invalid(format!("requestId must be a random string of {least} to {most} hexadecimal digits.")))
    }

    /// Returns the PEM public key in `section`, byte for byte as the evidence binds it.
    pub(super) fn public_key(&self, section: &str) -> Result<String> {
        let mismatch = |message: String| ApiError::bad_request(codes::REPORT_DATA_MISMATCH, message);
        let key = self.key_section(section).public_key;
        let key = key.ok_or_else(|| {
            mismatch(format!("{section}.publicKey is missing. It must contain the key that is bound to the evidence."))
        })?;
        let bytes = base64(Some(key), &format!("{section}.publicKey"))?;
        if anchor_pem::split(&String::from_utf8_lossy(&bytes)).1.len() > MAX_KEY_BYTES {
            return Err(invalid(format!("{section}.publicKey exceeds the limit of {MAX_KEY_BYTES} bytes.")));
        }
        String::from_utf8(bytes)
            .map_err(|_| invalid(format!("{section}.publicKey must be a PEM key, encoded as base64.")))
    }

    fn key_section(&self, name: &str) -> KeySection<'_> {
        KeySection::new(self.body.get(name).unwrap_or(&Value::Null))
    }

    /// Rejects a request whose signing and encryption keys differ, because the evidence binds only one key (D8).
    pub(super) fn check_single_key(&self) -> Result {
        let has_key = |section: &str| self.key_section(section).public_key.is_some();
        if !(has_key("sign") && has_key("encrypt")) {
            return Ok(());
        }
        let sign = self.public_key("sign")?;
        let encrypt = self.public_key("encrypt")?;
        let same = sign == encrypt
            || PeerPublicKey::from_pem(&sign).is_ok_and(|key| PeerPublicKey::from_pem(&encrypt) == Ok(key));
        let message = "sign.publicKey must match encrypt.publicKey, which is the only key bound to the evidence.";
        if same { Ok(()) } else { Err(ApiError::bad_request(codes::REPORT_DATA_MISMATCH, message)) }
    }
}

fn base64(value: Option<&Value>, name: &str) -> Result<Vec<u8>> {
    let text = value.and_then(Value::as_str).ok_or_else(|| invalid(format!("{name} must be a base64 string.")))?;
    STANDARD.decode(text).map_err(|why| invalid(format!("{name} is not valid base64: {why}.")))
}
