//! Verification of requests that carry evidence.
//!
//! The checks have the order of the reference: there is evidence; it is valid; it meets the policy; it binds the key that the
//! response is wrapped for, or that signs the request.

use attestation::{BindingError, Claims, EvidenceKind};
use crypto::{Digest, JweRecipient, wrap};
use handler::{ApiError, Caller, CallerPolicy, Input, Result};
use kv::Tx;
use serde_json::Value;

use super::{
    AttestedContext, HandlerError, VerifiedEvidence,
    admission::{self, MatchedPolicy},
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

/// Returns whether a caller must present evidence, because it has no valid credentials.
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
    /// `None` for [`KeyBinding::None`].
    key: Option<BoundKey>,
    id: Option<String>,
}

/// A key that evidence binds, exactly as it does.
#[derive(Debug, Clone, PartialEq, Eq)]
enum BoundKey {
    /// In PEM.
    Pem(String),
    /// The session key of a pod, as a JSON Web Key.
    Jwk(String),
}

/// Key that a response is encrypted for.
pub(super) enum ResponseKey {
    /// The RSA key of a clean room, in PEM.
    CleanRoom(String),
    /// The session key of a pod.
    Pod(JweRecipient),
}

/// Proof of a session of the key broker: the claims of verified evidence, and the key that it binds.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SessionProof {
    pub(crate) kind: &'static EvidenceKind,
    pub(crate) claims: Claims,
    /// Identifies the evidence.
    pub(crate) evidence: Digest,
    /// A JSON Web Key, canonical; `None` for those who are given no data.
    pub(crate) key: Option<String>,
    /// Random id of the session, under which a request can be repeated.
    pub(crate) id: Option<String>,
}

/// Key of a request that its evidence must bind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyBinding {
    /// `encrypt.publicKey`: for releases, and for writes except events.
    Encryption,
    /// `sign.publicKey`: for events.
    Signing,
    /// No key: the consent may be reported to every holder of the evidence (S6).
    None,
}

impl AttestedRequest {
    /// Verifies that the evidence meets the policy of the contract, or that of a delegate, and binds `encrypt.publicKey`.
    ///
    /// # Errors
    /// As [`Self::verify_binding`].
    pub(crate) fn verify(
        &self,
        tx: &mut Tx,
        context: &AttestedContext,
        contract: &str,
        delegate: Option<DelegateName<'_>>,
    ) -> Result<AdmittedRequest, HandlerError> {
        self.verify_binding(tx, context, contract, delegate, KeyBinding::Encryption)
    }

    /// Verifies that the evidence meets the policy of the contract, or that of a delegate, and has the given key binding.
    ///
    /// # Errors
    /// 400 `UnsupportedPlatform`; `InvalidInput` for a malformed nonce; `NonceUnknown` for a nonce that this service has not
    /// issued or that was used; `NonceMissing` if a policy would be met by fresh evidence; `VerifySnpAttestationFailed` for
    /// evidence that is invalid or meets no policy; `SoftwareNotProven` if the signed statement about the software is missing or
    /// does not count; 403 `SoftwareWithdrawn` or `SoftwareHeld` if a party has stopped it; `ReportDataMismatch` if it binds another
    /// key or nonce, or if the request has two different keys (D8).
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
                    software::demands_release(&matching::of_contract(tx, contract, context.now())?, kind);
                return Err(signed.refuse(why, needs_release, delegate.is_some()).into());
            }
        };
        let key = match binding {
            KeyBinding::Encryption => Some(self.public_key("encrypt")?),
            KeyBinding::Signing => Some(self.public_key("sign")?),
            KeyBinding::None => None,
        };
        match (&key, verified.nonce) {
            (Some(key), nonce) => {
                proven
                    .bound
                    .check_key_and_nonce(key.as_bytes(), nonce.as_ref())
                    .map_err(binding_failed)?;
            }
            (None, Some(nonce)) => proven.bound.check_nonce(&nonce).map_err(binding_failed)?,
            (None, None) => {}
        }
        self.check_single_key()?;
        let is_by_maker = policy.software.as_ref().is_some_and(ProvenSoftware::is_signed);
        software::note_use(tx, contract, (kind, &claims), is_by_maker, context.now())?;
        let key = key.map(BoundKey::Pem);
        let contract = contract.to_owned();
        let evidence = proven.identity;
        let id = self.id()?;
        Ok(AdmittedRequest {
            contract,
            evidence,
            policy,
            kind,
            claims,
            key,
            id,
        })
    }

    /// Has the evidence verified, without comparing it with a policy.
    ///
    /// # Errors
    /// Those of [`Self::verify_binding`] for evidence that cannot be parsed.
    pub(crate) fn evidence(&self, context: &AttestedContext) -> Result<RequestEvidence, HandlerError> {
        let kind = self.kind()?;
        let nonce = self.nonce()?;
        let attestation = self.field("attestation").unwrap_or(&Value::Null);
        if attestation.get("evidence").is_none() {
            // Clients of the reference match the beginning of this text.
            let text = "cannot read property 'replace' of undefined: attestation must be an object with evidence and \
                 endorsements.";
            return Err(verification_failed(text.into()).into());
        }
        let parse = || {
            let parsed = kind.parse(attestation.clone());
            parsed.map_err(|why| verification_failed(why.to_string()))
        };
        let key = EvidenceKey::new(kind, attestation);
        Ok(RequestEvidence {
            kind,
            verified: context.verified(&key, nonce, parse)?,
        })
    }
}

impl SignedClaims {
    /// Returns the refusal of evidence. `needs_release` tells whether the policy admits software by the signature of its maker.
    fn refuse(&self, why: PolicyMismatch, needs_release: bool, has_delegate: bool) -> ApiError {
        let message = why.message(has_delegate);
        match (why, &self.refusal) {
            (PolicyMismatch::Withdrawn | PolicyMismatch::NotIdentified(_), _) => {
                ApiError::forbidden("SoftwareWithdrawn", message)
            }
            (PolicyMismatch::Held, _) => ApiError::forbidden("SoftwareHeld", message),
            (PolicyMismatch::ClaimsDiffer, Some(failed)) if needs_release => {
                let text = format!("The signed statement about the clean room's software was not accepted. {failed}");
                ApiError::bad_request("SoftwareNotProven", text)
            }
            (PolicyMismatch::ClaimsDiffer, None) if needs_release && !self.has_release => {
                let text = "The policy requires software signed by its publisher. The clean room must present the \
                     signed statement together with a ledger receipt (cgs sidecar --software-statement).";
                ApiError::bad_request("SoftwareNotProven", text)
            }
            _ => verification_failed(message),
        }
    }
}

/// Result of verifying evidence, and the kind of policy claims that it has.
pub(crate) struct RequestEvidence {
    pub(crate) kind: &'static EvidenceKind,
    pub(crate) verified: VerifiedEvidence,
}

impl AdmittedRequest {
    /// Compares what a session proves with the policy of a contract, or that of a delegate. `clock` is that of the node, in
    /// milliseconds since 1970.
    ///
    /// # Errors
    /// 500 if a policy is invalid.
    pub(crate) fn of_session(
        tx: &mut Tx,
        contract: &str,
        delegate: Option<DelegateName<'_>>,
        proof: SessionProof,
        clock: u64,
    ) -> Result<Result<Self, PolicyMismatch>> {
        let SessionProof {
            kind,
            claims,
            evidence,
            key,
            id,
        } = proof;
        let matched = admission::find_match(tx, contract, delegate, (kind, &claims), clock)?;
        Ok(matched.map(|policy| Self {
            contract: contract.to_owned(),
            evidence,
            policy,
            kind,
            claims,
            key: key.map(BoundKey::Jwk),
            id,
        }))
    }

    /// Returns the contract whose policy the evidence meets.
    pub(crate) fn contract(&self) -> &str {
        &self.contract
    }

    /// Returns the kind of the evidence, which selects the claims of policies.
    pub(crate) fn kind(&self) -> &'static EvidenceKind {
        self.kind
    }

    /// Returns the claims of the evidence.
    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns the digest that identifies the evidence.
    pub(super) fn evidence(&self) -> &Digest {
        &self.evidence
    }

    /// Returns the policy that the evidence meets.
    pub(super) fn policy(&self) -> &MatchedPolicy {
        &self.policy
    }

    /// Returns the id that the clean room has chosen for the request.
    pub(super) fn id(&self) -> Option<&str> {
        self.id.as_deref()
    }

    /// Returns the key that the evidence binds.
    pub(super) fn key(&self) -> Option<&str> {
        match self.key.as_ref()? {
            BoundKey::Pem(key) | BoundKey::Jwk(key) => Some(key),
        }
    }

    /// Returns the key to encrypt the response for.
    ///
    /// # Errors
    /// 400 `InvalidInput` if it is not a key that can encrypt.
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
            None => Err(invalid(
                "The request does not include a key to encrypt the response with.",
            )),
        }
    }
}

/// Authorises a member or user, or verifies the evidence of a clean room of the contract, which need not bind a key (S6).
///
/// # Errors
/// As [`authorise`]; for a clean room as [`AttestedRequest::read`] and [`AttestedRequest::verify_binding`].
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
    request
        .verify_binding(tx, context, contract, None, KeyBinding::None)
        .map(Some)
}

/// 400 `NonceMissing`: fresh evidence would meet the policy. Clients that can obtain some retry on this code.
fn nonce_required() -> ApiError {
    let text =
        "The policy requires the evidence to include a nonce from this service. Request one with GET /app/nonce.";
    ApiError::bad_request("NonceMissing", text)
}

fn verification_failed(message: String) -> ApiError {
    ApiError::bad_request("VerifySnpAttestationFailed", message)
}

fn binding_failed(why: BindingError) -> ApiError {
    match why {
        BindingError::UserDataMissing => verification_failed(why.to_string()),
        why => ApiError::bad_request("ReportDataMismatch", why.to_string()),
    }
}

#[cfg(test)]
mod tests;
