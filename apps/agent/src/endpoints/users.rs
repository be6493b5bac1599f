//! Endpoints for users who sign in with tokens, their invitations, and the user proposals that approvers decide on.

use std::sync::Arc;

use client::{Action, Body, PrivateActions, Service, UserBallot};
use http::Method;
use protocol::JsonFields as _;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::relay::{fill, get, id, parse, pass, post, reply, require_object, segment};
use crate::{
    call::Call,
    json::with_field,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/users" => get("users/identities");
    GET "/users/{id}" => post("users/identities/{id}");
    GET "/users/identities" => get("users/identities");
    GET "/users/identities/{id}" => post("users/identities/{id}");
    POST "/users/identities/add" => propose_user;
    GET "/users/invitations" => get("users/invitations");
    GET "/users/invitations/{id}" => post("users/invitations/{id}");
    POST "/users/invitations/{id}/accept" => post("users/invitations/{id}/accept");
    POST "/users/invitations/propose" => propose_invitation;
    POST "/users/proposals/create" => create_proposal;
    GET "/users/proposals/{id}" => post("users/proposals/{id}");
    GET "/users/proposals/{id}/status" => proposal_status("users/proposals/{id}/status");
    POST "/users/proposals/{id}/withdraw" => proposal_status("users/proposals/{id}/withdraw");
    POST "/users/proposals/{id}/ballots/vote_accept" => vote("accepted");
    POST "/users/proposals/{id}/ballots/vote_reject" => vote("rejected");
};

/// Fields that a request to add a user must omit if it refers to an accepted invitation, because the invitation
/// supplies them. Each is paired with the error code for a request that includes it.
const INVITATION_FIELDS: [(&str, &str); 3] = [
    ("accountType", "CannotSpecifyAccountType"),
    ("tenantId", "CannotSpecifyTenantId"),
    ("identifier", "CannotSpecifyIdentifier"),
];

/// Proposes an action while keeping its personal data out of the ledger, and returns the proposal.
async fn propose_privately(call: &Call, action: &str, args: Value) -> Result<Value, Failure> {
    let private = PrivateActions::new(&[Action::new(action, args)])?;
    let propose = |service: Arc<Service>| async move { service.propose_privately(&private).await };
    Ok(json!(call.upstream.signed(propose).await?))
}

async fn create_proposal(call: Call) -> EndpointResult {
    let proposal = require_object(&call.body)?.clone();
    propose(&call, proposal).await
}

/// Submits a user proposal. If it lists no approvers, the [default approvers](Service::usual_approvers) are used.
pub(super) async fn propose(call: &Call, mut proposal: Value) -> EndpointResult {
    let has_approvers = |list: &Value| !list.is_null() && list.as_array().is_none_or(|list| !list.is_empty());
    if !proposal.get("approvers").is_some_and(has_approvers) {
        let approvers = usual_approvers(call, &proposal).await?;
        proposal = with_field(proposal, "approvers", approvers);
    }
    let id = crate::random_id::<16>()?;
    let path = format!("users/proposals/{id}");
    pass(call, Method::PUT, &path, Body::Json(proposal)).await
}

async fn vote(call: Call, ballot: &str) -> EndpointResult {
    submit_ballot(&call, &id(&call, "id")?, &json!({ "ballot": ballot })).await
}

/// Submits an approver's ballot on a user proposal. A member's ballot is signed. An invalid ballot is forwarded as it
/// is, so that the caller receives the service's error.
pub(super) async fn submit_ballot(call: &Call, proposal: &str, ballot: &Value) -> EndpointResult {
    let path = format!("users/proposals/{}/ballots/submit", segment(proposal)?);
    let choice = ballot.get("ballot").and_then(|choice| UserBallot::deserialize(choice).ok());
    let Some(choice) = choice.filter(|_| call.upstream.member_id().is_some()) else {
        return relay_status(call, &path, Body::Json(ballot.clone())).await;
    };
    let submit = |service: Arc<Service>| async move {
        let request = service.sign_user_ballot(proposal, choice).await?;
        let body = json!({ "ballot": choice, "request": request, "checksOutputKey": true });
        relay_status(call, &path, Body::Json(body)).await
    };
    call.upstream.signed(submit).await
}

async fn proposal_status(call: Call, template: &str) -> EndpointResult {
    relay_status(&call, &fill(&call, template)?, Body::Empty).await
}

/// Forwards a request whose response is a user proposal's status. cgs-client's status has no `signedBy`, so the agent
/// omits that field.
async fn relay_status(call: &Call, path: &str, body: Body) -> EndpointResult {
    let mut answer = call.upstream.app(Method::POST, path, body).await?;
    if let Ok(mut status) = serde_json::from_slice::<Map<String, Value>>(&answer.body)
        && status.shift_remove("signedBy").is_some()
    {
        answer.body = Value::Object(status).to_string().into();
    }
    Ok(reply(&answer))
}

async fn usual_approvers(call: &Call, proposal: &Value) -> Result<Value, Failure> {
    let document = proposal.pointer("/args/document").unwrap_or(&Value::Null);
    let contract = document.text("contractId").unwrap_or_default();
    let data = document.get("data").unwrap_or(&Value::Null);
    let service = call.upstream.service().await?;
    let approvers = service.usual_approvers(contract, data).await?;
    if approvers.is_empty() {
        let message = "No approvers were specified, and the service has no voting members.";
        return Err(Failure::invalid("ApproversMissing", message));
    }
    Ok(json!(approvers))
}

/// The account of a user who is being proposed.
#[derive(Debug, PartialEq)]
struct Account {
    id: String,
    kind: String,
    tenant: String,
    identifier: Option<String>,
}

/// Proposes a new user: either the account given in the request body, or the account that accepted an invitation.
async fn propose_user(call: Call) -> EndpointResult {
    let (account, invitation) = match (call.text("objectId"), call.text("acceptedInvitationId")) {
        (None, None) => {
            return Err(Failure::invalid("ObjectIdMissing", "Specify the user with objectId or acceptedInvitationId."));
        }
        (Some(_), Some(_)) => {
            let message = "Specify either objectId or acceptedInvitationId, but not both.";
            return Err(Failure::invalid("TooManyInputs", message));
        }
        (Some(id), None) => (described_account(&call, id)?, None),
        (None, Some(id)) => (invited_account(&call, id).await?, Some(id)),
    };
    let optional = |name: &str, value: Option<&str>| value.map(|value| (name.to_owned(), Value::from(value)));
    let mut data = Map::from_iter([("tenantId".to_owned(), account.tenant.into())]);
    data.extend(optional("identifier", account.identifier.as_deref()));
    let mut args = Map::from_iter([("id".to_owned(), account.id.into()), ("accountType".into(), account.kind.into())]);
    args.extend(optional("invitationId", invitation));
    args.insert("data".into(), data.into());
    Ok(Reply::value(&propose_privately(&call, "set_user_identity", args.into()).await?))
}

/// Reads the new user's account from the request body.
fn described_account(call: &Call, id: &str) -> Result<Account, Failure> {
    let required = |name, code| {
        let missing = || Failure::invalid(code, format!("{name} is required when objectId is specified."));
        call.text(name).map(str::to_owned).ok_or_else(missing)
    };
    Ok(Account {
        id: id.to_owned(),
        kind: required("accountType", "AccountTypeNotSpecified")?,
        tenant: required("tenantId", "TenantIdNotSpecified")?,
        identifier: call.text("identifier").map(str::to_owned),
    })
}

/// Looks up the account that accepted an invitation.
async fn invited_account(call: &Call, id: &str) -> Result<Account, Failure> {
    for (name, code) in INVITATION_FIELDS {
        if call.text(name).is_some() {
            return Err(Failure::invalid(
                code,
                format!("{name} must be omitted, because it is taken from the invitation."),
            ));
        }
    }
    let path = format!("users/invitations/{}", segment(id)?);
    let answer = call.upstream.app(Method::POST, &path, Body::Empty).await?;
    account_from_invitation(&parse(&answer)?)
}

/// Extracts the account of the user who accepted an invitation. The account's identifier is the name that was invited.
fn account_from_invitation(invitation: &Value) -> Result<Account, Failure> {
    let text = |path: &str| invitation.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let status = text("/status");
    if status != "Accepted" {
        let message =
            format!("The user cannot be added until the invitation is accepted. Its current status is {status}.");
        return Err(Failure::invalid("InvitationNotAccepted", message));
    }
    let set = |value: &str, name: &str, code| {
        let missing = || Failure::invalid(code, format!("The accepted invitation does not contain {name}."));
        Some(value).filter(|value| !value.is_empty()).map(str::to_owned).ok_or_else(missing)
    };
    let names = ["/claims/preferred_username/0", "/claims/appid/0"];
    let name = names.into_iter().map(text).find(|name| !name.is_empty()).unwrap_or_default();
    Ok(Account {
        kind: set(text("/accountType"), "accountType", "AccountTypeNotSetInAcceptedInvitation")?,
        id: set(text("/userInfo/userId"), "userInfo.userId", "UserIdNotSetInAcceptedInvitation")?,
        tenant: set(text("/userInfo/data/tenantId"), "userInfo.data.tenantId", "TenantIdNotSetInAcceptedInvitation")?,
        identifier: Some(set(name, "preferred_username or appid", "UsernameClaimNotSetInAcceptedInvitation")?),
    })
}

// Invitations.

/// Proposes an invitation for the user or service principal in the request body, `{invitationId?, userName, tenantId?,
/// identityType?, accountType?}`. The response includes the invitation ID.
async fn propose_invitation(call: Call) -> EndpointResult {
    let claims = invited_claims(&call)?;
    let id = match call.text("invitationId") {
        Some(id) => id.to_owned(),
        None => crate::random_id::<16>()?,
    };
    let account = call.text("accountType").unwrap_or("microsoft");
    let args = json!({ "invitationId": id, "type": "add", "accountType": account, "claims": claims });
    let proposal = propose_privately(&call, "set_user_invitation_by_jwt_claims", args).await?;
    Ok(Reply::value(&with_field(proposal, "invitationId", id)))
}

/// Returns the token claims that identify the invited account.
fn invited_claims(call: &Call) -> Result<Map<String, Value>, Failure> {
    let Some(name) = call.text("userName") else {
        return Err(Failure::invalid("UserNameMissing", "userName is missing."));
    };
    let tenant = call.text("tenantId");
    let claim = match call.text("identityType").unwrap_or("User") {
        kind if kind.eq_ignore_ascii_case("User") => {
            if !is_email_address(name) {
                return Err(Failure::invalid("InvalidUserName", "For a user, userName must be an email address."));
            }
            "preferred_username"
        }
        kind if kind.eq_ignore_ascii_case("ServicePrincipal") => {
            if !is_guid(name) {
                let message = "For a service principal, userName must be its application ID (a GUID).";
                return Err(Failure::invalid("InvalidGuidUserName", message));
            }
            if tenant.is_none() {
                return Err(Failure::invalid("TenantIdMissing", "tenantId is required for a service principal."));
            }
            "appid"
        }
        kind => {
            let message = format!("identityType must be User or ServicePrincipal, not {kind:?}.");
            return Err(Failure::invalid("InvalidIdentityType", message));
        }
    };
    let tenant = tenant.map(|tenant| ("tid".to_owned(), tenant.into()));
    Ok(Map::from_iter([(claim.to_owned(), name.into())].into_iter().chain(tenant)))
}

/// Returns `true` if `name` is a bare email address, without a display name.
fn is_email_address(name: &str) -> bool {
    let forbidden = |c: char| c.is_whitespace() || c.is_control() || "<>()[],;:\\\"".contains(c);
    name.rsplit_once('@').is_some_and(|(user, host)| {
        !user.is_empty() && !host.is_empty() && !user.contains('@') && !name.contains(forbidden)
    })
}

/// Returns `true` if `name` is a GUID: 32 hexadecimal digits, with or without hyphens.
fn is_guid(name: &str) -> bool {
    let groups: Vec<&str> = name.split('-').collect();
    let lengths: Vec<usize> = groups.iter().map(|group| group.len()).collect();
    let is_grouped = lengths == [32] || lengths == [8, 4, 4, 4, 12];
    is_grouped && groups.iter().all(|group| group.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn invitation() -> Value {
        json!({
            "invitationId": "i", "accountType": "microsoft", "claims": {"preferred_username": ["ann@example.com"]},
            "userInfo": {"userId": "u", "data": {"tenantId": "t"}}, "status": "Accepted",
        })
    }

    #[test]
    fn accepted_invitation_yields_account_with_invited_name() {
        let account = account_from_invitation(&invitation()).unwrap();
        let identifier = Some("ann@example.com".to_owned());
        assert_eq!(account, Account { id: "u".into(), kind: "microsoft".into(), tenant: "t".into(), identifier });
    }

    #[test]
    fn incomplete_invitation_error_identifies_missing_field() {
        for (path, code) in [
            ("/status", "InvitationNotAccepted"),
            ("/accountType", "AccountTypeNotSetInAcceptedInvitation"),
            ("/userInfo/userId", "UserIdNotSetInAcceptedInvitation"),
            ("/userInfo/data/tenantId", "TenantIdNotSetInAcceptedInvitation"),
            ("/claims/preferred_username/0", "UsernameClaimNotSetInAcceptedInvitation"),
        ] {
            let mut invitation = invitation();
            *invitation.pointer_mut(path).unwrap() = "".into();
            let refused = account_from_invitation(&invitation).unwrap_err();
            assert_eq!((refused.status(), refused.code().as_deref()), (400, Some(code)), "{path}");
        }
    }

    #[test]
    fn user_name_must_be_email_address() {
        for good in ["ann@example.com", "a.b+c@x", "o'neil@example.com"] {
            assert!(is_email_address(good), "{good}");
        }
        for bad in ["ann", "@example.com", "ann@", "Ann <ann@example.com>", "a@b@c", "a b@example.com", ""] {
            assert!(!is_email_address(bad), "{bad}");
        }
    }

    #[test]
    fn service_principal_name_must_be_guid() {
        for good in ["11111111-2222-3333-4444-555555555555", "0123456789abcdefABCDEF0123456789"] {
            assert!(is_guid(good), "{good}");
        }
        for bad in ["", "11111111222233334444-555555555555", "1111111g-2222-3333-4444-555555555555", "ann@example.com"]
        {
            assert!(!is_guid(bad), "{bad}");
        }
    }
}
