//! Builds proposals about members, users and invitations.

use client::{Action, Member, UserInvitation};
use crypto::{Certificate, KeyFile};
use serde_json::{Map, Value, json};
use tasks::{members::member_entry::gets_share_by_default, voting::decisions::departures::remaining_holders};

use super::{
    ProposeError,
    fields::{ProposalFields, unusable_file_error},
};
use crate::context::PageContext;

/// Returns the actions for the proposal form or link `what`, or `None` if this module does not handle it.
pub(super) async fn actions(
    what: &str,
    fields: &mut ProposalFields,
    visit: &PageContext,
) -> Result<Option<Vec<Action>>, ProposeError> {
    let service = visit.service();
    let of = fields.text("of").to_owned();
    let action = match what {
        "member" => member_action(fields, visit)?,
        "member-data" => member_data_action(fields, visit)?,
        "member-removal" => {
            let member = visit.member(&of)?;
            if remaining_holders(member, visit.members.iter()).is_some_and(|holders| holders.is_empty()) {
                return Err(ProposeError::input(
                    "This member holds the only recovery share, so removing it would make the service unrecoverable. \
                     The other members must first take shares.",
                ));
            }
            Action::remove_member(&member.id, None)
        }
        "user" => user_action(fields, visit).await?,
        "user-removal" => {
            require_known_id(service.users().await?.iter().map(|user| user.id.as_str()), &of)?;
            Action::remove_user(&of)
        }
        "identity" => identity_action(fields, visit).await?,
        "identity-removal" => {
            require_known_id(service.user_identities().await?.iter().map(|user| user.id.as_str()), &of)?;
            Action::remove_user_identity(&of)
        }
        "invitation" => invitation_action(fields, visit).await?,
        "invitation-removal" => {
            require_known_id(service.user_invitations().await?.iter().map(|open| open.id.as_str()), &of)?;
            Action::remove_user_invitation_by_jwt_claims(&of)
        }
        _ => return Ok(None),
    };
    Ok(Some(vec![action]))
}

fn require_known_id<'a>(mut all: impl Iterator<Item = &'a str>, id: &str) -> Result<(), ProposeError> {
    if all.any(|known| known == id) {
        Ok(())
    } else {
        Err(ProposeError::input("This user or invitation no longer exists."))
    }
}

/// Extracts the certificate and the recovery share encryption key from the uploaded files, and preserves both in the
/// form for resubmission.
fn read_member_keys(fields: &mut ProposalFields) -> Result<(Certificate, Option<String>), ProposeError> {
    let files = fields.keys()?;
    let certificate = files.iter().find_map(|file| file.member_certificate().ok());
    let Some(certificate) = certificate.cloned() else {
        let why = files.first().and_then(|file| file.member_certificate().err());
        return Err(why.map_or_else(
            || ProposeError::input("Choose a certificate file."),
            |why| unusable_file_error(fields.file_name(), &why),
        ));
    };
    let share_key = files.iter().find_map(|file: &KeyFile| file.encryption_key().ok());
    fields.set("kept", certificate.to_pem() + share_key.as_deref().unwrap_or_default());
    Ok((certificate, share_key))
}

fn member_action(fields: &mut ProposalFields, visit: &PageContext) -> Result<Action, ProposeError> {
    let (certificate, share_key) = read_member_keys(fields)?;
    let name = fields.required("name", "a name")?;
    if certificate.spki_der() == visit.service().connection().service().spki_der() {
        let why = "This is the service certificate. Ask the new member for its own certificate.";
        return Err(ProposeError::input(why));
    }
    let id = certificate.id();
    let is_operator = !fields.text("operator").is_empty();
    let share_key = share_key.filter(|_| gets_share_by_default(is_operator));
    if let Some(known) = visit.members.iter().find(|member| member.id == id) {
        check_existing_member(known, &name, share_key.is_some(), is_operator)?;
    }
    let mut data = Map::from_iter([("identifier".to_owned(), Value::from(name))]);
    if is_operator {
        data.insert("isOperator".into(), true.into());
    }
    Ok(Action::set_member(&certificate.to_pem(), &data.into(), share_key.as_deref(), None))
}

/// Guards against accidentally overwriting an existing member. A member is identified by its certificate, so proposing
/// the same certificate replaces that member's record.
fn check_existing_member(known: &Member, name: &str, with_share: bool, is_operator: bool) -> Result<(), ProposeError> {
    match known.name() {
        Some(other) if other != name => Err(ProposeError::input(format!(
            "This certificate belongs to {other}, which is already a member. {name} needs its own certificate."
        ))),
        _ if known.public_encryption_key.is_some() && is_operator => Err(ProposeError::input(format!(
            "{name} is already a member and would lose its recovery share. Change its role on its own page instead."
        ))),
        _ if known.public_encryption_key.is_some() && !with_share => Err(ProposeError::input(format!(
            "{name} is already a member and would lose its recovery share. Select its public recovery key as well."
        ))),
        _ => Ok(()),
    }
}

fn member_data_action(fields: &ProposalFields, visit: &PageContext) -> Result<Action, ProposeError> {
    let member = visit.member(fields.text("of"))?;
    let data = changed_data(fields)?;
    if data == member.member_data {
        return Err(ProposeError::input("You have not made any changes."));
    }
    Ok(Action::set_member_data(&member.id, &data))
}

/// Returns the initial field values for the form that edits a member's data.
pub(crate) fn data_fields(member: &Member) -> ProposalFields {
    let mut rest = member.member_data.as_object().cloned().unwrap_or_default();
    rest.remove("isOperator");
    rest.remove("identifier");
    let rest = if rest.is_empty() { String::new() } else { serde_json::to_string_pretty(&rest).unwrap_or_default() };
    let operator = if member.flag("isOperator") { "yes" } else { "" };
    let fields = [
        ("of", member.id.as_str()),
        ("name", member.name().unwrap_or_default()),
        ("operator", operator),
        ("data", &rest),
    ];
    ProposalFields::from(fields.map(|(name, text)| (name.to_owned(), text.to_owned())).to_vec())
}

/// Builds a member's data from the form: the name, the operator flag and the remaining JSON.
fn changed_data(fields: &ProposalFields) -> Result<Value, ProposeError> {
    let name = fields.required("name", "a name")?;
    let rest = if fields.text("data").is_empty() { "{}" } else { fields.text("data") };
    let mut data: Map<String, Value> = serde_json::from_str(rest)
        .map_err(|why| ProposeError::input(format!("“Other data” must be a JSON object enclosed in braces: {why}.")))?;
    // Some services store member names in `name` instead of `identifier`.
    if data.get("name").is_none_or(|known| *known != name) {
        data.insert("identifier".into(), name.into());
    }
    if !fields.text("operator").is_empty() {
        data.insert("isOperator".into(), true.into());
    }
    Ok(data.into())
}

async fn user_action(fields: &mut ProposalFields, visit: &PageContext) -> Result<Action, ProposeError> {
    let files = fields.keys()?;
    let certificate = files.iter().find_map(|file| file.certificate().ok()).cloned();
    let certificate = certificate.ok_or_else(|| ProposeError::input("This file does not contain a certificate."))?;
    let id = certificate.id();
    if visit.service().users().await?.iter().any(|user| user.id == id) {
        return Err(ProposeError::input("A user with this certificate already exists."));
    }
    Ok(Action::set_user(&certificate.to_pem(), None))
}

/// Returns the action that admits a token-authenticated user, who either accepted an invitation or comes from another
/// issuer.
async fn identity_action(fields: &ProposalFields, visit: &PageContext) -> Result<Action, ProposeError> {
    let invitation = Some(fields.text("invitation")).filter(|id| !id.is_empty());
    let mut name = Some(fields.text("name").to_owned()).filter(|name| !name.is_empty());
    let (id, tenant) = match invitation {
        None => {
            let issuer = fields.required("issuer", "an issuer")?;
            if !visit.session.service().token_issuers().await?.issuers.contains_key(&issuer) {
                return Err(ProposeError::input(format!("{issuer} is not a trusted issuer.")));
            }
            (fields.required("subject", "the user ID")?, issuer)
        }
        Some(invitation) => {
            let found = visit.service().user_invitation(invitation).await?;
            let user =
                found.user_info.ok_or_else(|| ProposeError::input("The invitation has not been accepted yet."))?;
            let account = found.claims.get("preferred_username").and_then(|names| names.first()?.as_str());
            name = name.or(account.map(str::to_owned));
            (user.user_id, user.data.tenant_id)
        }
    };
    Ok(Action::set_user_identity(&id, &tenant, name.as_deref(), invitation))
}

async fn invitation_action(fields: &ProposalFields, visit: &PageContext) -> Result<Action, ProposeError> {
    let account = fields.required("account", "the user's sign-in name")?;
    let known = visit.service().user_invitations().await?;
    let id = new_id(fields.text("role"), &known)?;
    let claims = json!({ "preferred_username": [account] });
    Ok(Action::set_user_invitation_by_jwt_claims(&id, &claims))
}

/// Returns an unused ID for a new invitation. Reusing an ID would make one invitation valid for both users.
fn new_id(role: &str, known: &[UserInvitation]) -> Result<String, ProposeError> {
    if role.is_empty() {
        return Ok(format!("user-{}", agent::random_id::<4>()?));
    }
    if known.iter().any(|existing| existing.id == role) {
        return Err(ProposeError::input(format!("An invitation named “{role}” already exists. Choose another role.")));
    }
    Ok(role.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn why<T>(result: Result<T, ProposeError>) -> String {
        match result {
            Err(ProposeError::Input(why)) => why,
            _ => String::new(),
        }
    }

    #[test]
    fn certificate_of_another_member_is_rejected() {
        let known = json!({
            "memberId": "a", "certificate": "", "memberData": {"identifier": "uni"}, "publicEncryptionKey": "key",
            "recoveryRole": "Participant", "status": "Active",
        });
        let known: Member = serde_json::from_value(known).unwrap();
        assert!(why(check_existing_member(&known, "bank", true, false)).contains("belongs to uni"));
        assert!(why(check_existing_member(&known, "uni", false, false)).contains("lose its recovery share"));
        assert!(why(check_existing_member(&known, "uni", false, true)).contains("Change its role"));
        assert_eq!(why(check_existing_member(&known, "uni", true, false)), "");
    }

    #[test]
    fn member_data_round_trips_through_form() {
        for data in [
            json!({"identifier": "uni", "isOperator": true, "cgsRoles": {"cgsOperator": "true"}}),
            json!({"name": "uni", "tenantId": "t"}),
            json!({"identifier": "uni"}),
        ] {
            let member = json!({
                "memberId": "a", "certificate": "", "memberData": data, "recoveryRole": "Participant", "status": "Active",
            });
            let mut fields = data_fields(&serde_json::from_value(member).unwrap());
            assert_eq!(changed_data(&fields).ok(), Some(data.clone()));
            fields.set("data", "[1]".into());
            assert!(why(changed_data(&fields)).contains("in braces"));
        }
    }

    #[test]
    fn new_invitation_gets_unique_id() {
        let known = json!([{"invitationId": "analyst", "status": "Open"}]);
        let known: Vec<UserInvitation> = serde_json::from_value(known).unwrap();
        assert!(why(new_id("analyst", &known)).contains("Choose another role"));
        assert_eq!(new_id("auditor", &known).ok().as_deref(), Some("auditor"));
        let one = new_id("", &known).ok();
        let other = new_id("", &known).ok();
        assert!(one.is_some() && one != other);
    }
}
