use kv::{State, TxId, WriteSet};
use serde_json::json;

use super::*;

fn certificate(id: &str) -> ClientCertificate {
    ClientCertificate { id: id.into(), not_before: 0, not_after: i64::MAX, der: Vec::new() }
}

fn state() -> State {
    let mut writes = WriteSet::default();
    writes.put(tables::MEMBERS_CERTS, "m1", "pem");
    writes.put(tables::USERS_CERTS, "u1", "pem");
    let mut state = State::default();
    state.apply(TxId::new(2, 1), &writes);
    state
}

fn ask(policies: &[AuthnPolicy], certificate: Option<&ClientCertificate>) -> Result<Caller, ApiError> {
    let headers = HeaderMap::new();
    authenticate(policies, &RequestCredentials { certificate, headers: &headers }, &mut &state())
}

const ALL: [AuthnPolicy; 3] = [AuthnPolicy::MemberCert, AuthnPolicy::UserCert, AuthnPolicy::Jwt];

#[test]
fn first_successful_policy_determines_caller() {
    let member = ask(&ALL, Some(&certificate("m1"))).unwrap();
    assert_eq!((member.policy, member.id.as_str()), (CallerPolicy::MemberCert, "m1"));
    let user = ask(&ALL, Some(&certificate("u1"))).unwrap();
    assert_eq!((user.policy, user.id.as_str()), (CallerPolicy::UserCert, "u1"));
    let anyone = ask(&[AuthnPolicy::MemberCert, AuthnPolicy::NoAuth], Some(&certificate("x"))).unwrap();
    assert_eq!(anyone.policy, CallerPolicy::NoAuth);
    assert_eq!(ask(&[], None).unwrap().policy, CallerPolicy::NoAuth);
}

#[test]
fn d12_invalid_credentials_fall_back_to_anonymous_with_reason() {
    let open = [AuthnPolicy::MemberCert, AuthnPolicy::UserCert, AuthnPolicy::Jwt, AuthnPolicy::NoAuth];
    let stranger = ask(&open, Some(&certificate("x"))).unwrap();
    assert_eq!(stranger.policy, CallerPolicy::NoAuth);
    let refused = stranger.refused.unwrap();
    assert_eq!((refused.status, refused.code, refused.details.len()), (401, "InvalidAuthenticationInfo", 3));
    assert!(ask(&open, None).unwrap().refused.is_none());
    assert!(ask(&open, Some(&certificate("m1"))).unwrap().refused.is_none());
    // An unknown client certificate is not reported as a failed authentication if none of the route's policies checks
    // certificates.
    assert!(ask(&[AuthnPolicy::Jwt, AuthnPolicy::NoAuth], Some(&certificate("x"))).unwrap().refused.is_none());
    let headers = HeaderMap::from_iter([(http::header::AUTHORIZATION, "Bearer x".parse().unwrap())]);
    let credentials = RequestCredentials { certificate: None, headers: &headers };
    let caller = authenticate(&[AuthnPolicy::Jwt, AuthnPolicy::NoAuth], &credentials, &mut &state()).unwrap();
    assert_eq!(caller.refused.unwrap().status, 401);
}

#[test]
fn missing_credentials_error_matches_ccf_response() {
    let error = ask(&ALL, None).unwrap_err();
    let body: serde_json::Value = serde_json::from_str(&error.body()).unwrap();
    let code = "InvalidAuthenticationInfo";
    let detail = |policy: &str, message: &str| json!({"auth_policy": policy, "code": code, "message": message});
    assert_eq!(
        body,
        json!({"error": {
            "code": "InvalidAuthenticationInfo",
            "details": [
                detail("member_cert", "No caller member certificate"),
                detail("user_cert", "No caller user certificate"),
                detail("jwt", "Missing authorization header"),
            ],
            "message": "Invalid authentication credentials.",
        }})
    );
    let challenge = "Bearer realm=\"JWT bearer token access\", error=\"invalid_token\"".to_owned();
    assert_eq!((error.status, error.headers), (401, vec![("www-authenticate", challenge)]));
}

#[test]
fn unknown_certificate_error_matches_ccf_response() {
    let error = ask(&[AuthnPolicy::MemberCert], Some(&certificate("x"))).unwrap_err();
    assert_eq!(error.details[0].message, "Could not find matching member certificate");
    assert!(error.headers.is_empty());
    let error = ask(&ALL, Some(&certificate("x"))).unwrap_err();
    assert_eq!(error.details[1].message, "Could not find matching user certificate");
}

#[test]
fn validity_periods_are_checked_for_users_only() {
    let mut old = certificate("u1");
    old.not_after = 5;
    let error = ask(&[AuthnPolicy::UserCert], Some(&old)).unwrap_err();
    assert!(error.details[0].message.ends_with("is after certificate's Not After validity period 5"));
    old.id = "m1".into();
    assert!(ask(&[AuthnPolicy::MemberCert], Some(&old)).is_ok());
    let mut young = certificate("u1");
    young.not_before = i64::MAX;
    let error = ask(&[AuthnPolicy::UserCert], Some(&young)).unwrap_err();
    assert!(error.details[0].message.contains("is before certificate's Not Before validity period"));
}

#[test]
fn credentials_are_in_transaction_read_set() {
    let known = certificate("m1");
    let headers = HeaderMap::new();
    let mut tx = Tx::new(state());
    let credentials = RequestCredentials { certificate: Some(&known), headers: &headers };
    authenticate(&[AuthnPolicy::MemberCert], &credentials, &mut tx).unwrap();
    let mut removed = state();
    let mut writes = WriteSet::default();
    writes.remove(tables::MEMBERS_CERTS, "m1");
    removed.apply(TxId::new(2, 2), &writes);
    assert!(tx.into_parts().0.check(&removed).is_err());
}
