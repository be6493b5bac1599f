//! The service signs payloads on behalf of clean rooms. All contracts share one signing key (S8).

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Zeroizing, sha256_hex};
use handler::{ApiError, Caller, Input, Output, Request, Result, Table};
use kv::Tx;
use protocol::{
    api::{GeneratedKey, Signing},
    codes,
};
use schemars::JsonSchema;

use crate::{
    attested::{
        AttestedContext, AttestedRequest, AttestedResult, HandlerError, ReleasedItem, bodies::WithKey,
        matching::DelegateName, release,
    },
    authorisation::authorise,
    key_age::KeyInUse,
    service_key::{KeyPair, ServiceKey},
    terms,
    trusted_host::require_hardware,
};

const KEY: ServiceKey = ServiceKey {
    settings: "public:ccf.gov.signing",
    table: Table::new("signing.signing_keys"),
    not_enabled: (codes::SIGNING_NOT_ENABLED, "Signing support has not been enabled."),
    not_generated: "Propose enable_signing and generate signing key before attempting to sign.",
};

/// `POST /app/signing/generateSigningKey`: generates the key that the members voted for, once per vote.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17), 405 `SigningNotEnabled`.
pub fn generate_key(
    tx: &mut Tx,
    caller: &Caller,
    _: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<GeneratedKey> {
    KEY.generate(tx, caller, context)
}

/// Replaces the key if it is withdrawn, and returns whether it was.
///
/// # Errors
/// [`HandlerError::Needs`] until the node has generated a key.
pub(crate) fn replace_stale_key(tx: &mut Tx, context: &AttestedContext) -> Result<bool, HandlerError> {
    let Some(withdrawn) = KEY.withdrawn(tx)? else {
        return Ok(false);
    };
    let pair = KEY.new_pair(tx, context, &withdrawn.request)?;
    KEY.set_current(tx, context, &pair);
    Ok(true)
}

/// Returns whether the members have voted for a key that nobody has generated.
pub(crate) fn is_key_missing(tx: &mut Tx) -> Result<bool> {
    Ok(KEY.unmet_request(tx)?.is_some())
}

pub(crate) fn keys_in_use(tx: &mut Tx) -> Result<Vec<KeyInUse>> {
    Ok(KEY.current(tx)?.iter().map(KeyPair::in_use).collect())
}

/// `POST /app/signing/info`: returns whether signing is enabled, and the public key for verifying signatures.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_info(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<Signing>> {
    authorise(tx, caller)?;
    let public_key_pem = KEY.current(tx)?.map(|pair| pair.public_pem).unwrap_or_default();
    let enabled = KEY.is_enabled(tx);
    Output::from_body(&Signing { enabled, public_key_pem })
}

/// A payload that a clean room asks the service to sign.
#[derive(JsonSchema)]
#[schemars(inline)]
pub struct Payload {
    /// The payload in padded base64.
    #[schemars(extend("format" = "byte"))]
    pub payload: String,
}

/// `POST /app/contracts/{contractId}/signing/sign`: signs a payload for a clean room that meets the contract's policy
/// or the policy of the `podpolicies/admin` delegate. The signature is RSASSA-PSS with SHA-256 over the decoded
/// payload. The response is the base64-encoded signature, wrapped for the clean room.
///
/// # Errors
/// Evidence errors; 400 `EncryptionMissing`, `PayloadMissing` or `PayloadInvalid`, 405 `SigningKeyNotAvailable`, 403
/// `ContractDisabled` or `TrustedHostNotAllowed`; 503 `KeyBeingReplaced`.
pub fn sign(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithKey<Payload>>,
    context: &mut AttestedContext,
) -> AttestedResult {
    let request = AttestedRequest::read(caller, &input)?;
    request.require_encryption_key()?;
    let payload = payload(&request)?;
    let delegate = DelegateName { kind: "podpolicies", id: "admin" };
    let verified = request.verify(tx, context, input.param("contractId"), Some(delegate))?;
    require_hardware(&verified, "have payloads signed with the service's key")?;
    terms::require_unanimous(tx, verified.contract(), "The service's signing key")?;
    let pair = KEY.require_current(tx)?;
    let digest = sha256_hex(&payload);
    let caches = context.caches().clone();
    let item = ReleasedItem { kind: "signature", id: &digest, statements: &[], content: &digest };
    release(tx, context, &verified, item, move || {
        let signature = pair.private_key(&caches.signing_keys)?.sign_pss(&payload);
        let signature = signature.map_err(ApiError::internal)?;
        Ok(Zeroizing::new(STANDARD.encode(signature).into_bytes()))
    })
}

fn payload(request: &AttestedRequest) -> Result<Vec<u8>> {
    let missing = || ApiError::bad_request(codes::PAYLOAD_MISSING, "Payload to sign must be supplied.");
    let payload = request.field("payload").ok_or_else(missing)?;
    let decoded = payload.as_str().and_then(|text| STANDARD.decode(text).ok());
    decoded
        .ok_or_else(|| ApiError::bad_request(codes::PAYLOAD_INVALID, "Payload must be a valid base64 encoded string."))
}

#[cfg(test)]
mod tests {
    use crypto::{Hash, PeerPublicKey, Scheme};
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{body, container, input, member, refused, run_attested, with_policy};

    fn signature(tx: &mut Tx, body: &Value) -> Result<crate::AttestedOutput> {
        let input = input("contractId", "c", "", body.to_string().as_bytes());
        run_attested(tx, |tx, context| sign(tx, &Caller::anonymous(), (&input).into(), context))
    }

    fn generate(tx: &mut Tx, by: &str) -> Result<Value> {
        let caller = member(by);
        run_attested(tx, |tx, context| generate_key(tx, &caller, &Input::default(), context))
            .map(|outcome| body(outcome.output()))
    }

    fn info(tx: &mut Tx) -> Value {
        body(&get_info(tx, &member("accepted"), &Input::default()).unwrap())
    }

    #[test]
    fn payloads_are_signed_with_published_key() {
        let mut tx = with_policy();
        let clean_room = container();
        let mut asked = clean_room.request();
        asked["payload"] = STANDARD.encode("hello").into();
        assert_eq!(info(&mut tx), json!({"enabled": false, "publicKeyPem": ""}));
        assert_eq!(refused(generate(&mut tx, "active")), (405, "SigningNotEnabled"));
        for (name, value) in [("enabled", "true"), ("generateSigningKeyRequestId", "1"), ("generateSigningKeyKid", "k")]
        {
            tx.put(KEY.settings, name, value);
        }
        assert_eq!(refused(signature(&mut tx, &asked)), (405, "SigningKeyNotAvailable"));
        assert_eq!(refused(generate(&mut tx, "accepted")), (403, "CallerNotAuthorized"));
        assert_eq!(generate(&mut tx, "active").unwrap(), json!({"reqId": "1", "kid": "k-1"}));
        let first = info(&mut tx);
        assert_eq!(generate(&mut tx, "active").unwrap()["kid"], "k-1");
        assert_eq!(info(&mut tx), first);
        let signature = STANDARD.decode(clean_room.unwrap_response(signature(&mut tx, &asked).unwrap())).unwrap();
        let key = PeerPublicKey::from_pem(first["publicKeyPem"].as_str().unwrap()).unwrap();
        key.verify(Scheme::RsaPss(Hash::Sha256), b"hello", &signature).unwrap();
        let record: Value = serde_json::from_slice(&tx.get("public:cgs.releases", b"c").unwrap()).unwrap();
        assert_eq!((&record["kind"], &record["item"]), (&json!("signature"), &sha256_hex(b"hello").into()));
        tx.put(KEY.settings, "generateSigningKeyRequestId", "2");
        assert_eq!(generate(&mut tx, "active").unwrap()["kid"], "k-2");
        assert_ne!(info(&mut tx), first);
    }

    #[test]
    fn signing_errors_follow_fixed_order() {
        let mut body = json!({});
        for (member, value, code) in [
            ("attestation", json!({"evidence": "AAAA"}), "AttestationMissing"),
            ("encrypt", json!({}), "EncryptionMissing"),
            ("payload", json!("?"), "PayloadMissing"),
            ("payload", json!("aGVsbG8="), "PayloadInvalid"),
            ("x", json!(0), "VerifySnpAttestationFailed"),
        ] {
            assert_eq!(refused(signature(&mut with_policy(), &body)), (400, code));
            body[member] = value;
        }
    }
}
