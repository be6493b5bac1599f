//! Personal data in proposals.

use std::{collections::BTreeMap, fmt};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{hmac_sha256, random_bytes};
use protocol::{JsonFields, api::DigestOpening};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{API_VERSION, Action, Body, ClientError, Proposal, Result, Service, governance::proposal_path};

/// Prefix of a personal data digest, which is followed by 64 hexadecimal digits.
const DIGEST_PREFIX: &str = "hmac-sha256:";

/// The only field of a user's identity that a proposal keeps in plaintext instead of replacing it with a digest,
/// because tokens are checked against it. The field identifies an organisation, not a person.
const TENANT_FIELD: &str = "tenantId";

/// Proposal actions whose personal values have been replaced by digests, together with the original values.
///
/// Personal values are an invitation's claims (`set_user_invitation_by_jwt_claims`) and an identity's data
/// (`set_user_identity`), except for its tenant.
#[derive(Clone)]
pub struct PrivateActions {
    actions: Vec<Action>,
    values: Vec<DigestOpening>,
}

/// A personal value that a proposal contains only as a digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PersonalValue {
    /// The digest as it appears in the proposal.
    pub digest: String,
    /// Kind of record that the value belongs to: `invitation` or `identity`.
    pub kind: String,
    /// ID of the invitation or identity.
    pub id: String,
    /// Name of the record's field, such as `preferred_username` or `identifier`.
    pub field: String,
    /// The plaintext value. `None` unless `state` is [`PersonalValueState::Verified`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The result of comparing the value with the digest.
    pub state: PersonalValueState,
}

/// Result of comparing a personal value with its digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum PersonalValueState {
    /// The value matches the digest for this record and field.
    Verified,
    /// The service does not have the value, because it was deleted or a recovery has not restored it yet.
    Missing,
    /// The service returned a value that the proposer did not sign.
    Forged,
}

/// The record and field that a personal value belongs to. Both are included in the digest, so that a digest cannot be
/// reused elsewhere.
struct PersonalField<'a> {
    kind: &'static str,
    id: &'a str,
    name: &'a str,
}

impl PersonalField<'_> {
    fn digest(&self, salt: &[u8], value: &str) -> String {
        let message = json!([self.kind, self.id, self.name, value]).to_string();
        format!("{DIGEST_PREFIX}{}", hex::encode(hmac_sha256(salt, message.as_bytes())))
    }
}

/// Calls `visit` for each string in the actions' personal data fields.
fn visit_values(
    actions: &mut [Action],
    mut visit: impl FnMut(&PersonalField<'_>, &mut String) -> Result<()>,
) -> Result<()> {
    for action in actions {
        let (kind, id, values) = match action.name.as_str() {
            "set_user_invitation_by_jwt_claims" => ("invitation", "invitationId", "claims"),
            "set_user_identity" => ("identity", "id", "data"),
            _ => continue,
        };
        let Some(arguments) = &mut action.args else { continue };
        let Some(id) = arguments.text(id).map(str::to_owned) else {
            continue;
        };
        let values = arguments.get_mut(values).and_then(Value::as_object_mut).into_iter().flatten();
        for (name, value) in values.filter(|(name, _)| *name != TENANT_FIELD) {
            let field = PersonalField { kind, id: &id, name };
            match value {
                Value::String(text) => visit(&field, text)?,
                Value::Array(items) => items.iter_mut().try_for_each(|item| match item {
                    Value::String(text) => visit(&field, text),
                    _ => Ok(()),
                })?,
                _ => {}
            }
        }
    }
    Ok(())
}

fn is_digest(text: &str) -> bool {
    text.strip_prefix(DIGEST_PREFIX).is_some_and(|digits| crypto::is_lower_hex(digits, 64))
}

impl PrivateActions {
    /// Replaces the personal values in `actions` with individually salted digests. Values that are already digests are
    /// left unchanged. So are claims that an action removes from an invitation, because they must match the
    /// invitation's stored claims.
    ///
    /// # Errors
    /// Fails if the operating system cannot provide randomness.
    pub fn new(actions: &[Action]) -> Result<Self> {
        let mut actions = actions.to_vec();
        let mut values = Vec::new();
        let removes = |action: &Action| {
            action.args.as_ref().and_then(|arguments| arguments.get("type")).is_some_and(|change| change == "remove")
        };
        for action in actions.iter_mut().filter(|action| !removes(action)) {
            visit_values(std::slice::from_mut(action), |field, text| {
                if is_digest(text) {
                    return Ok(());
                }
                let salt: [u8; 32] = random_bytes()?;
                let digest = field.digest(&salt, text);
                let value = std::mem::replace(text, digest.clone());
                values.push(DigestOpening { digest, salt: hex::encode(salt), value });
                Ok(())
            })?;
        }
        Ok(Self { actions, values })
    }

    /// Returns the actions to be signed, which contain digests instead of personal values.
    pub fn actions(&self) -> &[Action] {
        &self.actions
    }
}

impl fmt::Debug for PrivateActions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateActions").field("actions", &self.actions).finish_non_exhaustive()
    }
}

/// Verifies the personal values returned by the service against the digests in the actions.
fn verify(actions: &[Action], openings: Vec<DigestOpening>) -> Result<Vec<PersonalValue>> {
    let mut openings: BTreeMap<String, DigestOpening> =
        openings.into_iter().map(|opening| (opening.digest.clone(), opening)).collect();
    let mut found = Vec::new();
    visit_values(&mut actions.to_vec(), |field, digest| {
        if !is_digest(digest) {
            return Ok(());
        }
        let (value, state) = match openings.remove(digest.as_str()) {
            None => (None, PersonalValueState::Missing),
            Some(opening) => match hex::decode(&opening.salt) {
                Ok(salt) if salt.len() == 32 && field.digest(&salt, &opening.value) == *digest => {
                    (Some(opening.value), PersonalValueState::Verified)
                }
                _ => (None, PersonalValueState::Forged),
            },
        };
        let [kind, id, name] = [field.kind, field.id, field.name].map(str::to_owned);
        found.push(PersonalValue { digest: digest.clone(), kind, id, field: name, value, state });
        Ok(())
    })?;
    Ok(found)
}

impl Service {
    /// Submits a proposal without writing its personal values to the ledger.
    pub async fn propose_privately(&self, actions: &PrivateActions) -> Result<Proposal> {
        if actions.values.is_empty() {
            return self.propose(&actions.actions).await;
        }
        let payload = json!({ "actions": actions.actions }).to_string();
        ClientError::check_public(payload.as_bytes())?;
        let message = self.connection().identity()?.sign_request("proposal", None, payload.as_bytes()).await?;
        let body = json!({ "proposal": STANDARD.encode(message), "personalData": actions.values });
        let path = format!("/gov/members/proposals:createWithPersonalData?{API_VERSION}");
        self.connection().post(&path, Body::Json(body)).await?.json("the proposal")
    }

    /// Fetches a proposal's personal values as a member, and verifies them against the digests in `actions`. Sends no
    /// request if there are no digests.
    pub async fn personal_data(&self, proposal: &str, actions: &[Action]) -> Result<Vec<PersonalValue>> {
        let without_values = verify(actions, Vec::new())?;
        if without_values.is_empty() {
            return Ok(without_values);
        }
        let path = format!("/gov/{}/personal-data?{API_VERSION}", proposal_path(proposal)?);
        let answer = self.connection().get(&path).await?;
        verify(actions, answer.list("the proposal's personal data")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "ana@example.com";

    fn actions() -> Vec<Action> {
        let claims = json!({"preferred_username": [NAME], "tid": "t"});
        let invitation = json!({"invitationId": "i", "type": "add", "accountType": "microsoft", "claims": claims});
        let identity = json!({"id": "u", "accountType": "microsoft", "data": {"tenantId": "t", "identifier": "Ana"}});
        vec![
            Action::new("set_user_invitation_by_jwt_claims", invitation),
            Action::new("set_user_identity", identity),
            Action::new("set_member_data", json!({"member_id": "m", "member_data": {"identifier": "birch"}})),
        ]
    }

    #[test]
    fn signed_actions_replace_personal_values_with_digests() {
        let private = PrivateActions::new(&actions()).unwrap();
        let signed = json!(private.actions()).to_string();
        assert!(!signed.contains("example.com") && !signed.contains("Ana"), "{signed}");
        assert!(signed.contains(r#""tenantId":"t""#) && signed.contains("birch"), "{signed}");
        assert_eq!(private.values.len(), 3);
        assert!(!format!("{private:?}").contains(NAME));
        let again = PrivateActions::new(private.actions()).unwrap();
        assert!(again.values.is_empty(), "digests are not replaced");
        assert_ne!(signed, json!(PrivateActions::new(&actions()).unwrap().actions()).to_string(), "the salt is random");
    }

    #[test]
    fn digests_are_bound_to_record_and_field() {
        let private = PrivateActions::new(&actions()).unwrap();
        let verified = verify(private.actions(), private.values.clone()).unwrap();
        let name = &verified[0];
        assert_eq!(
            (name.kind.as_str(), name.id.as_str(), name.field.as_str(), name.value.as_deref(), name.state),
            ("invitation", "i", "preferred_username", Some(NAME), PersonalValueState::Verified)
        );
        assert!(verified.iter().all(|value| value.state == PersonalValueState::Verified));
        assert!(verify(private.actions(), Vec::new()).unwrap().iter().all(|v| v.state == PersonalValueState::Missing));
        let mut forged = private.values.clone();
        forged[0].value = "mallory@example.com".into();
        let shown = &verify(private.actions(), forged).unwrap()[0];
        assert_eq!((shown.state, &shown.value), (PersonalValueState::Forged, &None));
        // A digest that is reused in a different invitation must be reported as forged.
        let mut moved = private.actions().to_vec();
        moved[0].args.as_mut().unwrap()["invitationId"] = "j".into();
        assert_eq!(verify(&moved, private.values.clone()).unwrap()[0].state, PersonalValueState::Forged);
    }

    #[test]
    fn digest_format_is_stable() {
        let field = PersonalField { kind: "invitation", id: "i", name: "email" };
        let expected = "hmac-sha256:20d5525b77fb05d0d79649c2f91876f57a7ea31085be6911ddc50bfce044d083";
        assert_eq!(field.digest(&[7; 32], "ana@example.com"), expected);
    }
}
