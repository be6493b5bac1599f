//! Authorisation of endpoint callers, and the principals (members and users) that appear in records.

pub(crate) use protocol::{Principal, PrincipalKind};

use handler::{ApiError, Caller, CallerPolicy, Result, Table};
use kv::Tx;
use protocol::codes;
use serde::Deserialize;
use serde_json::Value;
use strict_input::json::unquoted;

use crate::records::{IDENTITIES, MEMBERS_INFO};

/// Authorises a caller for read access. The following callers are allowed:
///
/// - members in any status (D17);
/// - users with a certificate;
/// - users with a token, if they are registered with the token's tenant or, for an issuer without tenants, with the
///   issuer.
///
/// # Errors
/// 400 `OidClaimMissing` (D4), 403 `CallerNotAuthorized` or `CallerTenantNotAuthorized`, 400
/// `UnknownAuthenticationPolicy`.
pub fn authorise(tx: &mut Tx, caller: &Caller) -> Result {
    match caller.policy {
        CallerPolicy::MemberCert | CallerPolicy::UserCert => Ok(()),
        CallerPolicy::Jwt => authorise_token(tx, caller),
        other => {
            let message = format!("Validation for {} is not supported.", policy_name(other));
            Err(ApiError::bad_request(codes::UNKNOWN_AUTHENTICATION_POLICY, message))
        }
    }
}

/// The part of a member's record that determines whether the member has write access.
#[derive(Deserialize)]
struct MemberInfo {
    #[serde(default)]
    status: Value,
}

/// Requires the caller to be an Active member. Every write by a member needs this status (D17).
///
/// # Errors
/// 403 `CallerNotAuthorized`, reporting the member's status.
pub fn require_active_member(tx: &mut Tx, caller: &Caller) -> Result {
    let info = Table::<MemberInfo>::new(MEMBERS_INFO).get(tx, &caller.id)?;
    let status = info.as_ref().and_then(|info| info.status.as_str());
    if caller.policy == CallerPolicy::MemberCert && status == Some("Active") {
        return Ok(());
    }
    let message = match status {
        Some(status) if caller.policy == CallerPolicy::MemberCert => format!(
            "Member {} has status {status} and read-only access. To make changes, the member must become Active by \
             acknowledging the service state.",
            caller.id
        ),
        _ => format!("{} is not a member of the consortium.", caller.id),
    };
    Err(ApiError::forbidden(codes::CALLER_NOT_AUTHORIZED, message))
}

/// Authorises a caller for write access. The rules are the same as in [`authorise`], except that members must be Active
/// (D17).
///
/// # Errors
/// Any error from [`authorise`] or [`require_active_member`].
pub fn authorise_write(tx: &mut Tx, caller: &Caller) -> Result {
    match caller.policy {
        CallerPolicy::MemberCert => require_active_member(tx, caller),
        _ => authorise(tx, caller),
    }
}

fn authorise_token(tx: &mut Tx, caller: &Caller) -> Result {
    if caller.id.is_empty() {
        let message = "OID claim is not present in the JWT token. Cannot get caller ID.";
        return Err(ApiError::bad_request(codes::OID_CLAIM_MISSING, message));
    }
    let Some(identity) = IDENTITIES.get(tx, &caller.id)? else {
        let message = format!("User {} is not authorized to invoke this endpoint.", caller.id);
        return Err(ApiError::forbidden(codes::CALLER_NOT_AUTHORIZED, message));
    };
    // Compare as text, so that a number equals the string of its digits.
    let expected = identity.get("data").and_then(|data| data.get("tenantId")).map(unquoted);
    let tenant = caller.tenant().as_ref().map(unquoted);
    if tenant == expected {
        return Ok(());
    }
    let shown = |value: Option<String>| value.unwrap_or_else(|| "undefined".into());
    let message = format!(
        "Tenant {} is not authorized to invoke this endpoint. Expected tenant ID is {}.",
        shown(tenant),
        shown(expected)
    );
    Err(ApiError::forbidden(codes::CALLER_TENANT_NOT_AUTHORIZED, message))
}

fn policy_name(policy: CallerPolicy) -> &'static str {
    match policy {
        CallerPolicy::MemberCert => "member_cert",
        CallerPolicy::UserCert => "user_cert",
        CallerPolicy::Jwt => "jwt",
        CallerPolicy::MemberCoseSign1 => "member_cose_sign1",
        CallerPolicy::NoAuth => "no_auth",
    }
}

#[cfg(test)]
mod tests {
    use handler::Token;
    use kv::State;
    use serde_json::json;

    use super::*;
    use crate::{
        records::USER_IDENTITIES,
        testing::{member, token, world},
    };

    #[test]
    fn d17_accepted_members_can_read_but_only_active_members_can_write() {
        let mut tx = world();
        for id in ["active", "accepted"] {
            assert_eq!(authorise(&mut tx, &member(id)), Ok(()));
        }
        assert_eq!(require_active_member(&mut tx, &member("active")), Ok(()));
        let error = require_active_member(&mut tx, &member("accepted")).unwrap_err();
        assert_eq!((error.status, error.code), (403, "CallerNotAuthorized"));
        assert!(error.message.contains("status Accepted"), "{error}");
        assert_eq!(require_active_member(&mut tx, &member("removed")).unwrap_err().status, 403);
        let user = Caller::identified(CallerPolicy::UserCert, "active");
        assert_eq!(require_active_member(&mut tx, &user).unwrap_err().status, 403);
        assert_eq!(authorise(&mut tx, &user), Ok(()));
        assert_eq!(authorise_write(&mut tx, &user), Ok(()));
        assert_eq!(authorise_write(&mut tx, &member("active")), Ok(()));
        assert_eq!(authorise_write(&mut tx, &member("accepted")).unwrap_err().status, 403);
    }

    #[test]
    fn token_user_must_be_registered_with_token_tenant() {
        let mut tx = Tx::new(State::default());
        tx.put(USER_IDENTITIES, "u1", r#"{"accountType":"microsoft","data":{"tenantId":"t1"}}"#);
        assert_eq!(authorise(&mut tx, &token(&json!({"oid": "u1", "tid": "t1"}))), Ok(()));
        for (claims, status, message) in [
            (json!({"oid": 1}), 400, "OID claim is not present in the JWT token. Cannot get caller ID."),
            (json!({}), 400, "OID claim is not present in the JWT token. Cannot get caller ID."),
            (json!({"oid": "u2"}), 403, "User u2 is not authorized to invoke this endpoint."),
            (
                json!({"oid": "u1", "tid": "t2"}),
                403,
                "Tenant t2 is not authorized to invoke this endpoint. Expected tenant ID is t1.",
            ),
            (
                json!({"oid": "u1"}),
                403,
                "Tenant undefined is not authorized to invoke this endpoint. Expected tenant ID is t1.",
            ),
        ] {
            let error = authorise(&mut tx, &token(&claims)).unwrap_err();
            assert_eq!((error.status, error.message.as_str()), (status, message));
        }
    }

    #[test]
    fn users_of_issuers_without_oid_are_identified_by_sub() {
        let mut tx = Tx::new(State::default());
        let github = "https://token.actions.githubusercontent.com";
        tx.put(USER_IDENTITIES, "repo:a/b:ref:refs/heads/main", json!({"data": {"tenantId": github}}).to_string());
        tx.put(USER_IDENTITIES, "u1", r#"{"data":{"tenantId":"t1"}}"#);
        let of = |key_issuer: &str, claims: Value| {
            let payload = claims.as_object().cloned().unwrap();
            let key_issuer = key_issuer.into();
            Caller::with_token(Token { key_issuer, of_entra: false, header: serde_json::Map::new(), payload })
        };
        let run = json!({"sub": "repo:a/b:ref:refs/heads/main", "iss": github});
        assert_eq!(authorise(&mut tx, &of(github, run.clone())), Ok(()));
        let refused = |tx: &mut Tx, caller: &Caller| authorise(tx, caller).unwrap_err().code;
        let elsewhere = of("https://other.example", run);
        assert_eq!(refused(&mut tx, &elsewhere), "CallerTenantNotAuthorized", "a subject belongs to its issuer");
        let forged = of(github, json!({"sub": "u1", "tid": "t1"}));
        assert_eq!(refused(&mut tx, &forged), "CallerTenantNotAuthorized", "the tenant is not the token's to choose");
        for nobody in [json!({}), json!({"sub": ""}), json!({"sub": 5}), json!({"sub": "u1", "oid": ""})] {
            assert_eq!(refused(&mut tx, &of(github, nobody.clone())), "OidClaimMissing", "{nobody}");
        }
    }

    #[test]
    fn unauthenticated_callers_are_refused() {
        let error = authorise(&mut Tx::new(State::default()), &Caller::anonymous()).unwrap_err();
        assert_eq!(error.message, "Validation for no_auth is not supported.");
    }
}
