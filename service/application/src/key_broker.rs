//! The Confidential Containers key broker (KBS) protocol, version 0.4.0. It lets pods fetch the resources that their
//! contract grants without running any cgs-specific software.
//!
//! 1. `POST /kbs/v0/auth` issues a nonce.
//! 2. `POST /kbs/v0/attest` verifies evidence that binds the nonce and a session key, and issues a token that certifies
//!    the result.
//! 3. `GET /kbs/v0/resource/{contract}/{type}/{tag}` releases a resource, encrypted for the session key.
//!
//! Each step may reach a different node. The nonce and the token therefore carry everything that the next step needs,
//! and are authenticated with a key that all nodes share (see `session`). The contract's policy, consent and terms are
//! checked by [`crate::attested`] when a resource is released, as for any other clean room.
//!
//! Refusals use status 403 or 404, which the client logs immediately. A 401 makes the client restart the handshake, so
//! it is used only when a new session would help.

mod authority;
mod evidence;
mod resource;
mod session;

use attestation::policy::{Explained, explain};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::JweRecipient;
use handler::{ApiError, Caller, Input, Output, Result, from_unique_json};
use kv::Tx;
use protocol::{SecretId, codes};
use serde_json::{Value, json};

use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedResult, ReleasedItem, SessionProof,
        matching::{self, PolicyMismatch},
        release_secret,
    },
    authorisation::authorise_write,
    secrets::{self, SecretReference},
};
pub use authority::{AUTHORITY, AuthorityOfPods, PodAuthority, create_authority, get_authority, prepare_authority};
pub(crate) use authority::{adopt_voted_authority, trusted_keys};
use evidence::{AttestationPayload, Tee, attestation_error};
use resource::ResourceLocation;
pub(crate) use session::remove_stored_session_key;
use session::{Challenge, MAX_TOKEN_BYTES, SessionKeys};

/// The only supported version of the KBS protocol.
const PROTOCOL_VERSION: &str = "0.4.0";

const SESSION_COOKIE: &str = "kbs-session-id";

/// `POST /kbs/v0/auth`: starts a session and returns the nonce that the evidence must bind.
///
/// # Errors
/// 401 `AttestationError` for a malformed request, or an unsupported protocol version or platform.
pub fn begin_session(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let request = parse_body(input)?;
    let version = text(&request, "/version")?;
    if version != PROTOCOL_VERSION {
        return Err(attestation_error(format!(
            "KBS Client Protocol Version Mismatch: expect ={PROTOCOL_VERSION} while the request is {version}. Guests use \
             {PROTOCOL_VERSION} in Kata Containers 3.19 and later"
        ))
        .into());
    }
    let tee = Tee::named(text(&request, "/tee")?).map_err(attestation_error)?;
    tee.check_service(tx).map_err(attestation_error)?;
    let keys = SessionKeys::get_or_create(tx, context)?;
    let challenge = keys.challenge(tee, context);
    let body = json!({ "nonce": challenge.nonce(), "extra-params": "" });
    Ok(Output::json(&body).with_header("set-cookie", cookie(&keys, &challenge)).into())
}

/// `POST /kbs/v0/attest`: verifies evidence that binds the session's nonce and a key, and returns a token that
/// certifies the key.
///
/// # Errors
/// 401 `AttestationError`, stating whether the problem is the session, the key, the evidence or its binding.
pub fn attest(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let request = parse_body(input)?;
    let nonce = text(&request, "/runtime-data/nonce")?;
    let keys = SessionKeys::get(tx, context)?.ok_or_else(|| attestation_error("unknown session".into()))?;
    let challenge = keys.open(nonce, context.now()).map_err(attestation_error)?;
    let session = keys.session(&challenge);
    if session_id(input) != Some(session.as_str()) {
        return Err(attestation_error(format!(
            "the {SESSION_COOKIE} cookie is missing or belongs to a different nonce"
        ))
        .into());
    }
    let key = request.pointer("/runtime-data/tee-pubkey").unwrap_or(&Value::Null);
    JweRecipient::from_jwk(key).map_err(|why| attestation_error(format!("tee-pubkey: {why}")))?;
    let attested = AttestationPayload {
        nonce,
        key,
        evidence: request.pointer("/tee-evidence/primary_evidence").unwrap_or(&Value::Null),
        further: text(&request, "/tee-evidence/additional_evidence")?,
    };
    let (claims, evidence) = challenge.tee.verify(tx, context, &attested)?;
    let token = keys.token(&challenge, key, &claims, &evidence, context.now());
    // The caller controls the fields of the key and therefore the token's size. Reject an oversized token now, rather
    // than caching it and rejecting it on use.
    if token.len() > MAX_TOKEN_BYTES {
        let why = format!("tee-pubkey or the evidence is too large to fit in a token of {MAX_TOKEN_BYTES} bytes");
        return Err(attestation_error(why).into());
    }
    let output = Output::json(&json!({ "token": token }));
    context.caches().sessions.insert(session, token, 1);
    Ok(output.with_header("set-cookie", cookie(&keys, &challenge)).into())
}

/// `GET /kbs/v0/resource/{contractId}/{type}/{tag}`: releases one of a contract's resources to a pod that meets the
/// contract's policy, encrypted for the pod's session key.
///
/// # Errors
/// 401 `TokenNotFound` or `TokenVerifierError`, after which the client attests again; 403 `PolicyDeny`, listing the
/// mismatched claims; errors from checking consent and the terms; 404 `ResourceNotFound`; 409 `ResourceAmbiguous`.
pub fn get_resource(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let proof = authenticate_session(tx, input, context)?;
    let contract = input.param("contractId");
    let located = ResourceLocation::find(tx, contract, input.param("type"), input.param("tag"))?;
    let delegate = located.delegate();
    let verified = AdmittedRequest::from_session(tx, contract, delegate, proof.clone(), context.now())?;
    let verified = match verified {
        Ok(verified) => verified,
        Err(why) => {
            // The refusal is the same for every resource name, so a refused pod does not learn which secrets exist.
            let reason = match why {
                // Guests are often configured with a repository name copied from an example, such as `default`, instead
                // of a contract ID.
                PolicyMismatch::NoPolicy => format!(
                    "Contract '{contract}' does not exist or has no attestation policy. Resource URIs have the form \
                     kbs:///CONTRACT/TYPE/TAG."
                ),
                PolicyMismatch::ClaimsDiffer => {
                    why.message(false) + &describe_mismatched_claims(tx, contract, ("pod", &proof), context.now())?
                }
                _ => why.message(false),
            };
            return Err(ApiError::forbidden(codes::POLICY_DENY, reason).into());
        }
    };
    let found = located.read(tx, &verified)?;
    let item = ReleasedItem { kind: found.kind, id: &found.id, statements: &[], content: &found.content };
    release_secret(tx, context, &verified, (item, found.value), move |_, value| {
        let bytes = if found.is_encoded { STANDARD.decode(value) } else { Ok(value.into()) };
        bytes.map(crypto::Zeroizing::new).map_err(|_| ApiError::internal("the resource is not valid base64"))
    })
}

/// `POST /kbs/v0/resource/{contractId}/{type}/{tag}`: stores the request body as a resource, in a secret named
/// `{type}.{tag}` that the caller owns.
///
/// # Errors
/// Any error from [`authorise_write`]; 403 `SecretOwnerNotSupported`, 400 `ValueMissing` or `ValueTooLarge`; 412
/// `PreconditionFailed` (D56).
pub fn put_resource(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    _: &mut AttestedContext,
) -> AttestedResult<SecretReference> {
    authorise_write(tx, caller)?;
    let owner = secrets::owner(caller)?;
    let name = resource::secret_name(input.param("type"), input.param("tag"));
    let id = SecretId::new(owner, &name).to_string();
    let record = resource::record(&input.body)?;
    secrets::store(tx, input, &id, &record)?;
    Ok(Output::from_body(&SecretReference::new(id))?.into())
}

/// Authenticates a request's session and returns its attestation result. Like the reference key broker, it tries the
/// session cookie first, and it falls back to the bearer token if the cookie's session has expired.
fn authenticate_session(tx: &mut Tx, input: &Input, context: &AttestedContext) -> Result<SessionProof> {
    let of_cookie = session_id(input).and_then(|id| context.caches().sessions.get(id));
    let of_header = input.param("authorization").strip_prefix("Bearer ").map(str::to_owned);
    let missing = || ApiError::new(401, codes::TOKEN_NOT_FOUND, "Attestation Token not found");
    let invalid = |why: &str| {
        ApiError::new(
            401,
            codes::TOKEN_VERIFIER_ERROR,
            format!("The token was rejected: {why}. Attest again to get a new token."),
        )
    };
    let keys = SessionKeys::get(tx, context)?;
    let verify = |token: &String| match &keys {
        Some(keys) => keys.verify(token, context.now()).map_err(invalid),
        None => Err(invalid("it was not issued by this service")),
    };
    let mut proofs = of_cookie.iter().chain(&of_header).map(verify);
    let first = proofs.next().ok_or_else(missing)?;
    first.or_else(|why| proofs.next().unwrap_or(Err(why)))
}

/// Describes the claims for which a machine fails the contract's policy, with the machine's actual values. The result
/// is a sentence to append to an error message, in which `who` refers to the machine.
pub(crate) fn describe_mismatched_claims(
    tx: &mut Tx,
    contract: &str,
    (who, proof): (&str, &SessionProof),
    clock: u64,
) -> Result<String> {
    let claims = matching::policy_in_force(tx, contract, clock)?;
    if proof.kind.part(&claims).is_empty() {
        return Ok(format!(" The policy does not allow any {}.", proof.kind.holders));
    }
    let policy = matching::for_kind(&claims, proof.kind)?;
    let present = matching::claims_with_current_age(tx, (contract, &claims), (proof.kind, &proof.claims), clock)?;
    let explained = explain(&[(contract, &policy)], &present);
    let claims = explained.alternatives.into_iter().flat_map(|policy| policy.claims);
    let differing: Vec<String> = claims
        .filter(|claim| !claim.met)
        .map(|Explained { claim, found, .. }| match found {
            Some(value) => format!("{claim} is {value}"),
            None => format!("{claim} is missing"),
        })
        .collect();
    Ok(format!(" Claims from the {who} that do not match: {}.", differing.join(", ")))
}

fn cookie(keys: &SessionKeys, challenge: &Challenge) -> String {
    format!("{SESSION_COOKIE}={}; Expires={}", keys.session(challenge), challenge.expiry())
}

fn session_id(input: &Input) -> Option<&str> {
    let mut cookies = input.param("cookie").split(';').map(str::trim);
    cookies.find_map(|cookie| cookie.strip_prefix(SESSION_COOKIE)?.strip_prefix('='))
}

/// Parses a KBS request body. [`Input::json`] cannot be used, because it rejects the 64-bit integers that these bodies
/// contain.
fn parse_body(input: &Input) -> Result<Value> {
    from_unique_json(&input.body).map_err(|why| attestation_error(format!("the request body is not valid JSON: {why}")))
}

fn text<'a>(request: &'a Value, pointer: &str) -> Result<&'a str> {
    let text = request.pointer(pointer).and_then(Value::as_str);
    text.ok_or_else(|| attestation_error(format!("{} is missing or is not a string", pointer.trim_start_matches('/'))))
}

#[cfg(test)]
mod tests;
