//! Registration and invitation of users who authenticate with tokens.
//!
//! An invitation describes a new user by a set of claims, and any caller whose token contains those claims can accept
//! it. Members and users can read all invitations. Other callers can read and accept only the invitations that their
//! token satisfies, and learn nothing about the rest (D11).

use handler::{ApiError, Caller, Input, Output, Result, StoredJson, Token, to_js_text};
use kv::{Tx, lossy};
use protocol::{api::InvitationState, codes, json_record};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    authorisation::authorise,
    drafts::ids,
    personal_data::{self, Field, PersonalRecord, has_digest, reveal},
    records::{ACCEPTANCES, FINALIZED, INVITATIONS, RawObject, USER_IDENTITIES, add_some, invitation_claims},
    schemas::{AcceptedClaims, IdentityData, InvitedUser},
};

/// An invitation with its required claims.
struct Invitation {
    id: String,
    account_type: Value,
    /// Maps each required claim to its allowed values. Deleted values are omitted, so no token can match them.
    claims: Map<String, Value>,
    /// The acceptance record, if a user has accepted the invitation.
    acceptance: Option<Value>,
    finalized: bool,
}

/// An invitation and its status.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Invitation")]
pub struct InvitationStatus {
    invitation_id: String,
    account_type: StoredJson<String>,
    claims: StoredJson<AcceptedClaims>,
    /// The user who accepted the invitation.
    #[serde(skip_serializing_if = "Option::is_none")]
    user_info: Option<StoredJson<InvitedUser>>,
    status: InvitationState,
}

/// Invitations and their status.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Invitations {
    value: Vec<InvitationStatus>,
}

/// `GET /app/users/invitations`: lists all invitations for members and users. Other callers see only the invitations
/// that their token satisfies.
///
/// # Errors
/// Any error from [`authorise`] whose status is not 403.
pub fn list_invitations(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<Invitations>> {
    let is_authorised = authorisation_refusal(tx, caller)?.is_none();
    let mut value = Vec::new();
    for id in ids(tx, INVITATIONS.name) {
        let Some(invitation) = Invitation::find(tx, &id)? else {
            continue;
        };
        if is_authorised || check_token(caller, &invitation).is_ok() {
            value.push(invitation.summary());
        }
    }
    Output::from_body(&Invitations { value })
}

/// `POST /app/users/invitations/{invitationId}`: returns one invitation.
///
/// # Errors
/// 404 `InvitationNotFound`; the error from [`authorise`] if the caller is not authorised and does not satisfy the
/// invitation.
pub fn get_invitation(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<InvitationStatus>> {
    let refusal = authorisation_refusal(tx, caller)?;
    let id = input.param("invitationId");
    let found = Invitation::find(tx, id)?;
    match (found, refusal) {
        (Some(invitation), None) => Output::from_body(&invitation.summary()),
        (None, None) => Err(not_found(id)),
        (Some(invitation), Some(_)) if check_token(caller, &invitation).is_ok() => {
            Output::from_body(&invitation.summary())
        }
        (_, Some(refusal)) => Err(refusal),
    }
}

/// `POST /app/users/invitations/{invitationId}/accept`: accepts an invitation with the caller's token.
///
/// # Errors
/// 404 `InvitationNotFound`, 409 `InvitationNotOpen`, 400 `OidClaimMissing` or `InvitationClaimsMissing` (D4), 403
/// `TokenClaimMissing` or `TokenClaimMismatch`.
pub fn accept_invitation(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output> {
    let id = input.param("invitationId");
    let invitation = Invitation::find(tx, id)?.ok_or_else(|| not_found(id))?;
    let status = invitation.status();
    if status != InvitationState::Open {
        let message = format!("Invitation with ID {id} is not open. Status is: {status}");
        return Err(ApiError::new(409, codes::INVITATION_NOT_OPEN, message));
    }
    if caller.id.is_empty() {
        return Err(ApiError::bad_request(codes::OID_CLAIM_MISSING, "Incoming token must have oid claim."));
    }
    check_token(caller, &invitation)?;
    let mut data = Map::new();
    add_some(&mut data, "tenantId", caller.tenant());
    let acceptance = json!({ "status": "Accepted", "userInfo": { "userId": caller.id, "data": data } });
    ACCEPTANCES.put(tx, id, &acceptance);
    Ok(Output::empty())
}

/// Returns the 403 error if the caller is not authorised, or `None` if it is. Other errors are propagated.
fn authorisation_refusal(tx: &mut Tx, caller: &Caller) -> Result<Option<ApiError>> {
    match authorise(tx, caller) {
        Ok(()) => Ok(None),
        Err(refusal) if refusal.status == 403 => Ok(Some(refusal)),
        Err(other) => Err(other),
    }
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(codes::INVITATION_NOT_FOUND, format!("Invitation with ID {id} not found."))
}

json_record! {
    /// The record of an invitation that a user has accepted.
    struct AcceptanceRecord<'a> {
        user_info: Option<&'a Value> = "userInfo",
    }
}

impl Invitation {
    fn find(tx: &mut Tx, id: &str) -> Result<Option<Self>> {
        let Some(record) = INVITATIONS.get(tx, id)? else {
            return Ok(None);
        };
        let mut claims = Map::new();
        for (name, values) in invitation_claims(id).iter(tx) {
            let values =
                personal_data::reveal(tx, &Field { kind: PersonalRecord::Invitation, id, name: &name }, values?)?;
            claims.insert(name, values.unwrap_or_else(|| json!([])));
        }
        let account_type = record.get("accountType").cloned().unwrap_or_default();
        let acceptance = ACCEPTANCES.get(tx, id)?;
        let finalized = tx.has(FINALIZED, id);
        Ok(Some(Self { id: id.to_owned(), account_type, claims, acceptance, finalized }))
    }

    fn status(&self) -> InvitationState {
        match (self.finalized, &self.acceptance) {
            (true, _) => InvitationState::Finalized,
            (false, Some(_)) => InvitationState::Accepted,
            (false, None) => InvitationState::Open,
        }
    }

    fn summary(&self) -> InvitationStatus {
        let user = self.acceptance.as_ref().and_then(|acceptance| AcceptanceRecord::new(acceptance).user_info);
        InvitationStatus {
            invitation_id: self.id.clone(),
            account_type: StoredJson::from(&self.account_type),
            claims: StoredJson::from(&Value::from(self.claims.clone())),
            user_info: user.map(StoredJson::from),
            status: self.status(),
        }
    }
}

// Matching a token against an invitation.

/// Checks that the caller's token has the invited account type, and an allowed value for every claim.
///
/// # Errors
/// 400 `InvitationClaimsMissing`, 403 `TokenClaimMissing` or `TokenClaimMismatch`. The messages do not reveal the
/// allowed values (D11).
fn check_token(caller: &Caller, invitation: &Invitation) -> Result {
    if invitation.claims.is_empty() {
        let message = "The invitation claims is missing. Please update the invitation with a few claims.";
        return Err(ApiError::bad_request(codes::INVITATION_CLAIMS_MISSING, message));
    }
    let Some(token) = &caller.token else {
        return Err(claim_missing("iss"));
    };
    check_account(token, &invitation.account_type)?;
    invitation.claims.iter().try_for_each(|(name, values)| check_claim(token, name, values))
}

/// Checks the account type, which is determined by the token's issuer. Both the `iss` claim and the token's signing key
/// must belong to that issuer.
fn check_account(token: &Token, account_type: &Value) -> Result {
    if account_type == "microsoft" && token.of_entra {
        return Ok(());
    }
    Err(claim_mismatch("iss", token.payload.get("iss").unwrap_or(&Value::Null)))
}

fn check_claim(token: &Token, name: &str, values: &Value) -> Result {
    let name = name_in_token(token, name);
    let claim = token.payload.get(name).ok_or_else(|| claim_missing(name))?;
    let values = values.as_array().map_or(&[][..], Vec::as_slice);
    if values.iter().any(|value| is_strictly_equal(value, claim)) { Ok(()) } else { Err(claim_mismatch(name, claim)) }
}

/// Maps a claim name to the name used in the token. Microsoft Entra v1.0 tokens use `upn` instead of
/// `preferred_username`.
fn name_in_token<'a>(token: &Token, name: &'a str) -> &'a str {
    let first_version = token.payload.get("ver").is_some_and(|version| version == "1.0");
    if name == "preferred_username" && token.of_entra && first_version { "upn" } else { name }
}

/// Compares values like JavaScript's `===`: 1 equals 1.0, and arrays and objects never compare equal.
fn is_strictly_equal(value: &Value, claim: &Value) -> bool {
    match (value, claim) {
        (Value::Number(_), Value::Number(_)) => to_js_text(value) == to_js_text(claim),
        (Value::Array(_) | Value::Object(_), _) => false,
        _ => value == claim,
    }
}

fn claim_missing(name: &str) -> ApiError {
    ApiError::forbidden(codes::TOKEN_CLAIM_MISSING, format!("Missing claim in incoming token: {name}"))
}

fn claim_mismatch(name: &str, claim: &Value) -> ApiError {
    let value = claim.as_str().map_or_else(|| to_js_text(claim), str::to_owned);
    let message = format!("Incoming claim {name}, value {value} does not match what the invitation expects.");
    ApiError::forbidden(codes::TOKEN_CLAIM_MISMATCH, message)
}

// Registered user identities.

/// A user who authenticates with tokens.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Identity {
    /// The `oid` claim in the user's tokens, or `sub` if the issuer does not provide `oid`.
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(required)]
    account_type: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    invitation_id: Option<StoredJson<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(required)]
    data: Option<StoredJson<IdentityData>>,
}

/// The users who authenticate with tokens.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Identities {
    value: Vec<Identity>,
}

/// Whether the caller is an active user.
#[derive(Debug, Serialize, JsonSchema)]
pub struct OwnStatus {
    active: bool,
}

/// `GET /app/users/identities`: lists all registered user identities.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_identities(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<Identities>> {
    authorise(tx, caller)?;
    let mut value = Vec::new();
    for (id, record) in tx.entries(USER_IDENTITIES) {
        value.push(identity(tx, &lossy(&id), &record)?);
    }
    Output::from_body(&Identities { value })
}

/// `POST /app/users/identities/{identityId}`: returns one registered user identity.
///
/// # Errors
/// Any error from [`authorise`]; 404 `UserIdentityNotFound`.
pub fn get_identity(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Identity>> {
    authorise(tx, caller)?;
    let id = input.param("identityId");
    let unknown =
        || ApiError::not_found(codes::USER_IDENTITY_NOT_FOUND, format!("User identity with ID {id} not found."));
    let record = tx.get(USER_IDENTITIES, id).ok_or_else(unknown)?;
    Output::from_body(&identity(tx, id, &record)?)
}

/// `POST /app/users/identities/self/status`: succeeds if the caller is a registered user.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_own_status(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<OwnStatus>> {
    authorise(tx, caller)?;
    Output::from_body(&OwnStatus { active: true })
}

fn identity(tx: &mut Tx, id: &str, record: &[u8]) -> Result<Identity> {
    let has_digest = has_digest(record);
    let record = RawObject::read(USER_IDENTITIES, record)?;
    let data = match record.get("data").filter(|_| has_digest) {
        Some(Value::Object(data)) => Some(StoredJson::from(&reveal_data(tx, id, data)?)),
        _ => record.stored("data"),
    };
    Ok(Identity {
        id: id.to_owned(),
        account_type: record.stored("accountType"),
        invitation_id: record.stored("invitationId"),
        data,
    })
}

/// Replaces the digests of personal data with the actual values, omitting values that have been deleted.
fn reveal_data(tx: &mut Tx, id: &str, data: Map<String, Value>) -> Result<Value> {
    let mut revealed = Map::new();
    for (name, content) in data {
        let field = Field { kind: PersonalRecord::Identity, id, name: &name };
        let content = reveal(tx, &field, content)?;
        revealed.extend(content.map(|content| (name, content)));
    }
    Ok(revealed.into())
}

#[cfg(test)]
mod tests;
