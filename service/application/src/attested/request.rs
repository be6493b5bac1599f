//! Verification of requests that carry evidence.
//!
//! The checks run in the same order as in Azure CGS. The evidence must be present, be valid, meet the policy, and bind
//! the key that wraps the response or signs the request.

use attestation::{BindingError, Claims, EvidenceKind};
use crypto::{Digest, JweRecipient, anchor_pem, wrap};
use handler::{ApiError, Caller, CallerPolicy, Input, Result};
use kv::Tx;
use protocol::codes;
use serde_json::Value;

use super::{
    AttestedContext, HandlerError, VerifiedEvidence,
    admission::{self, MatchedPolicy},
    anchors::{self, AnchorSigners, RoomSoftware},
    caches::EvidenceKey,
    input::AttestedRequest,
    matching::{self, DelegateName, PolicyMismatch},
    statements::{self, SignedClaims},
};
use crate::{
    authorisation::authorise,
    records::invalid,
    software::{self, ProvenSoftware},
};

/// Returns whether a caller is treated as a clean room, and must therefore present evidence. This applies to any caller
/// without valid credentials.
pub(crate) fn is_clean_room(caller: &Caller) -> bool {
    caller.policy == CallerPolicy::NoAuth
}

/// A request with valid evidence that meets a policy of the contract and binds the key of the request.
#[derive(Debug, Clone)]
pub(crate) struct AdmittedRequest {
    contract: String,
    evidence: Digest,
    policy: MatchedPolicy,
    kind: &'static EvidenceKind,
    claims: Claims,
    /// The key that the evidence binds, or `None` for [`KeyBinding::None`].
    key: Option<BoundKey>,
    anchor_signers: Option<AnchorSigners>,
    id: Option<String>,
    /// The node's clock when the evidence met the policy, in milliseconds since the Unix epoch.
    clock: u64,
}

/// A public key in the exact encoding that the evidence binds.
#[derive(Debug, Clone, PartialEq, Eq)]
enum BoundKey {
    Pem(String),
    /// A pod's session key, as a JSON Web Key.
    Jwk(String),
}

/// The public key that a response is encrypted for.
pub(super) enum ResponseKey {
    /// A clean room's PEM-encoded RSA key.
    CleanRoom(String),
    /// A pod's session key.
    Pod(JweRecipient),
}

/// The attestation result for a key broker session: the claims from verified evidence, and the key that the evidence
/// binds.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SessionProof {
    pub(crate) kind: &'static EvidenceKind,
    pub(crate) claims: Claims,
    /// The digest that identifies the evidence.
    pub(crate) evidence: Digest,
    /// The session key as a canonical JSON Web Key, or `None` for callers that receive no data.
    pub(crate) key: Option<String>,
    /// The random session ID, used to recognise retried requests.
    pub(crate) id: Option<String>,
}

/// Selects which of a request's keys its evidence must bind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyBinding {
    /// `encrypt.publicKey`, used for key releases and for all writes except events.
    Encryption,
    /// `sign.publicKey`, used for events.
    Signing,
    /// The evidence does not have to bind a key. Used for consent checks, whose status may be reported to anyone who
    /// holds the evidence (S6). A clean room that may have an anchor must still send `encrypt.publicKey`.
    None,
}

impl AttestedRequest {
    /// Verifies that the evidence meets the contract's or the delegate's policy and binds `encrypt.publicKey`.
    ///
    /// # Errors
    /// See [`Self::verify_binding`].
    pub(crate) fn verify(
        &self,
        tx: &mut Tx,
        context: &AttestedContext,
        contract: &str,
        delegate: Option<DelegateName<'_>>,
    ) -> Result<AdmittedRequest, HandlerError> {
        self.verify_binding(tx, context, contract, delegate, KeyBinding::Encryption)
    }

    /// Verifies that the evidence meets the contract's or the delegate's policy and binds the key selected by
    /// `binding`.
    ///
    /// # Errors
    /// - 400 `UnsupportedPlatform` for an unknown platform.
    /// - 400 `InvalidInput` for a malformed nonce.
    /// - 400 `NonceUnknown` for a nonce that this service did not issue or that has already been used.
    /// - 400 `NonceMissing` if fresh evidence would meet a policy.
    /// - 400 `VerifySnpAttestationFailed` if the evidence is invalid or meets no policy.
    /// - 400 `SoftwareNotProven` if the signed software statement is missing or is not accepted.
    /// - 403 `SoftwareWithdrawn` or `SoftwareHeld` if a party has blocked the software.
    /// - 403 `AnchorRefused` if the evidence declares an anchor that does not protect every party.
    /// - 400 `ReportDataMismatch` if the evidence binds a different key or nonce, or if the request contains two
    ///   different keys (D8).
    pub(crate) fn verify_binding(
        &self,
        tx: &mut Tx,
        context: &AttestedContext,
        contract: &str,
        delegate: Option<DelegateName<'_>>,
        binding: KeyBinding,
    ) -> Result<AdmittedRequest, HandlerError> {
        let RequestEvidence { kind, verified } = self.evidence(context)?;
        let proven = verified.outcome.map_err(|why| verification_failed(why.to_string()))?;
        let signed = statements::add_claims(tx, context, self, (kind, &proven.claims))?;
        let claims = kind.claims(&signed.claims, verified.nonce.is_some());
        let mut find = |claims: &Claims| admission::find_match(tx, contract, delegate, (kind, claims), context.now());
        let policy = match find(&claims)? {
            Ok(policy) => policy,
            Err(_) if find(&kind.with_nonce(&claims))?.is_ok() => return Err(nonce_required().into()),
            Err(why) => {
                let needs_release =
                    software::requires_signed_release(&matching::policy_in_force(tx, contract, context.now())?, kind);
                return Err(signed.refuse(why, needs_release, delegate.is_some()).into());
            }
        };
        let room = RoomSoftware { contract, kind, claims: &proven.claims };
        let key = match binding {
            KeyBinding::Encryption => Some(self.public_key("encrypt")?),
            KeyBinding::Signing => Some(self.public_key("sign")?),
            // A trusted host controls its clean room, whatever the anchor says.
            KeyBinding::None if policy.operator.is_none() && room.may_have_anchor(tx, context.now())? => {
                Some(self.public_key("encrypt").map_err(|_| anchors::key_required())?)
            }
            KeyBinding::None => self.public_key("encrypt").ok().filter(|key| !anchor_pem::split(key).0.is_empty()),
        };
        match (&key, verified.nonce) {
            (Some(key), nonce) => {
                proven.bound.check_key_and_nonce(key.as_bytes(), nonce.as_ref()).map_err(binding_failed)?;
            }
            (None, Some(nonce)) => proven.bound.check_nonce(&nonce).map_err(binding_failed)?,
            (None, None) => {}
        }
        self.check_single_key()?;
        let (anchor, key) = key.as_deref().map(anchor_pem::split).unzip();
        let anchor_signers = AnchorSigners::verify(tx, contract, anchor.unwrap_or_default())?;
        if anchor_signers.is_some() {
            room.record_anchor(tx)?;
        }
        let is_by_maker = policy.software.as_ref().is_some_and(ProvenSoftware::is_signed);
        software::record_first_use(tx, contract, (kind, &claims), is_by_maker, context.now())?;
        let key = key.filter(|_| binding != KeyBinding::None);
        let key = key.map(|key| BoundKey::Pem(key.to_owned()));
        let contract = contract.to_owned();
        let evidence = proven.identity;
        let id = self.id()?;
        Ok(AdmittedRequest { contract, evidence, policy, kind, claims, key, anchor_signers, id, clock: context.now() })
    }

    /// Returns the verification result for the request's evidence, without matching it against a policy.
    ///
    /// # Errors
    /// The same errors as [`Self::verify_binding`] for evidence that cannot be parsed.
    pub(crate) fn evidence(&self, context: &AttestedContext) -> Result<RequestEvidence, HandlerError> {
        let kind = self.kind()?;
        let nonce = self.nonce()?;
        let attestation = self.field("attestation").unwrap_or(&Value::Null);
        if !attestation.is_object() {
            // Azure CGS reports this JavaScript error, and its tests compare the whole message.
            return Err(verification_failed("cannot read property 'replace' of undefined".into()).into());
        }
        if ["evidence", "vtpm"].iter().all(|field| attestation.get(field).is_none()) {
            // Azure CGS clients match on the start of this message.
            let text = "cannot read property 'replace' of undefined: attestation must be an object with evidence and \
                 endorsements.";
            return Err(verification_failed(text.into()).into());
        }
        let parse = || {
            let parsed = kind.parse(attestation.clone());
            parsed.map_err(|why| verification_failed(why.to_string()))
        };
        let key = EvidenceKey::new(kind, attestation);
        Ok(RequestEvidence { kind, verified: context.verify_cached(&key, nonce, parse)? })
    }
}

impl SignedClaims {
    /// Builds the error response for evidence that was not admitted. `needs_release` indicates whether the policy
    /// admits software by its publisher's signature.
    fn refuse(&self, why: PolicyMismatch, needs_release: bool, has_delegate: bool) -> ApiError {
        let message = why.message(has_delegate);
        match (why, &self.refusal) {
            (PolicyMismatch::Withdrawn | PolicyMismatch::NotIdentified(_), _) => {
                ApiError::forbidden(codes::SOFTWARE_WITHDRAWN, message)
            }
            (PolicyMismatch::Held, _) => ApiError::forbidden(codes::SOFTWARE_HELD, message),
            (PolicyMismatch::ClaimsDiffer, Some(failed)) if needs_release => {
                let text = format!("The signed statement about the clean room's software was not accepted. {failed}");
                ApiError::bad_request(codes::SOFTWARE_NOT_PROVEN, text)
            }
            (PolicyMismatch::ClaimsDiffer, None) if needs_release && !self.has_release => {
                let text = "The policy requires software signed by its publisher. The clean room must present the \
                     signed statement together with a ledger receipt.";
                ApiError::bad_request(codes::SOFTWARE_NOT_PROVEN, text)
            }
            _ => verification_failed(message),
        }
    }
}

/// The verification result for a request's evidence, and the kind of evidence, which selects the policy claims that
/// apply.
pub(crate) struct RequestEvidence {
    pub(crate) kind: &'static EvidenceKind,
    pub(crate) verified: VerifiedEvidence,
}

impl AdmittedRequest {
    /// Matches a key broker session's claims against the contract's or the delegate's policy. `clock` is the node's
    /// clock, in milliseconds since the Unix epoch.
    pub(crate) fn from_session(
        tx: &mut Tx,
        contract: &str,
        delegate: Option<DelegateName<'_>>,
        proof: SessionProof,
        clock: u64,
    ) -> Result<Result<Self, PolicyMismatch>> {
        let SessionProof { kind, claims, evidence, key, id } = proof;
        let matched = admission::find_match(tx, contract, delegate, (kind, &claims), clock)?;
        Ok(matched.map(|policy| Self {
            contract: contract.to_owned(),
            evidence,
            policy,
            kind,
            claims,
            key: key.map(BoundKey::Jwk),
            anchor_signers: None,
            id,
            clock,
        }))
    }

    /// Returns the contract whose policy the evidence meets.
    pub(crate) fn contract(&self) -> &str {
        &self.contract
    }

    /// Returns the node's clock at which the policy was evaluated, in milliseconds since the Unix epoch.
    pub(crate) fn clock(&self) -> u64 {
        self.clock
    }

    /// Returns whether the evidence meets only a delegate's policy.
    pub(crate) fn is_delegated(&self) -> bool {
        self.policy.name != admission::CONTRACT_POLICY
    }

    /// Returns the kind of evidence, which selects the policy claims that apply.
    pub(crate) fn kind(&self) -> &'static EvidenceKind {
        self.kind
    }

    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns the operator's voted name if the clean room runs on a trusted host, which no hardware protects.
    pub(crate) fn trusted_host_operator(&self) -> Option<&str> {
        self.policy.operator.as_deref()
    }

    /// Returns who decides which service the clean room follows, if it has an anchor.
    pub(crate) fn anchor_signers(&self) -> Option<&AnchorSigners> {
        self.anchor_signers.as_ref()
    }

    /// Returns the digest that identifies the evidence.
    pub(super) fn evidence(&self) -> &Digest {
        &self.evidence
    }

    /// Returns the policy that the evidence meets.
    pub(super) fn policy(&self) -> &MatchedPolicy {
        &self.policy
    }

    /// Returns the request ID that the clean room chose.
    pub(super) fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns the key that the evidence binds.
    pub(super) fn key(&self) -> Option<&str> {
        match self.key.as_ref()? {
            BoundKey::Pem(key) | BoundKey::Jwk(key) => Some(key),
        }
    }

    /// Returns the hex-encoded SHA-256 of the key that the evidence binds, by which a group recognises its members.
    pub(crate) fn key_digest(&self) -> String {
        crypto::sha256_hex(self.key().unwrap_or_default())
    }

    /// Returns the key to encrypt the response for.
    ///
    /// # Errors
    /// 400 `InvalidInput` if the key cannot be used for encryption.
    pub(super) fn recipient(&self) -> Result<ResponseKey> {
        let wrong = |why| invalid(format!("encrypt.publicKey cannot be used to wrap the response: {why}."));
        match &self.key {
            Some(BoundKey::Jwk(key)) => {
                let jwk: Value = serde_json::from_str(key).unwrap_or_default();
                JweRecipient::from_jwk(&jwk).map(ResponseKey::Pod).map_err(wrong)
            }
            Some(BoundKey::Pem(key)) => {
                wrap::check_encryption_key(key).map_err(wrong)?;
                Ok(ResponseKey::CleanRoom(key.clone()))
            }
            None => Err(invalid("The request does not include a key to encrypt the response with.")),
        }
    }
}

/// Authorises a member or user, or else verifies the evidence of one of the contract's clean rooms. The evidence does
/// not have to bind a key (S6).
///
/// # Errors
/// Any error from [`authorise`] or, for a clean room, from [`AttestedRequest::read`] and
/// [`AttestedRequest::verify_binding`].
pub(crate) fn authorise_or_verify(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    contract: &str,
    context: &AttestedContext,
) -> Result<Option<AdmittedRequest>, HandlerError> {
    if !is_clean_room(caller) {
        authorise(tx, caller)?;
        return Ok(None);
    }
    let request = AttestedRequest::read(caller, input)?;
    request.verify_binding(tx, context, contract, None, KeyBinding::None).map(Some)
}

/// Builds the 400 `NonceMissing` error, which means that fresh evidence would meet the policy. Clients that can obtain
/// fresh evidence retry on this code.
fn nonce_required() -> ApiError {
    let text =
        "The policy requires the evidence to include a nonce from this service. Request one with GET /app/nonce.";
    ApiError::bad_request(codes::NONCE_MISSING, text)
}

fn verification_failed(message: String) -> ApiError {
    ApiError::bad_request(codes::VERIFY_SNP_ATTESTATION_FAILED, message)
}

fn binding_failed(why: BindingError) -> ApiError {
    match why {
        BindingError::UserDataMissing => verification_failed(why.to_string()),
        why => ApiError::bad_request(codes::REPORT_DATA_MISMATCH, why.to_string()),
    }
}

#[cfg(test)]
mod tests;
