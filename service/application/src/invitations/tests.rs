use super::*;
use crate::testing::{input, member, refused, text, token, user, world};

const OPEN: &str =
    r#"{"invitationId":"i","accountType":"microsoft","claims":{"preferred_username":["a@x.com"]},"status":"Open"}"#;

/// Sets up a service with an invitation `i` for `a@x.com`.
fn with_invitation() -> Tx {
    let mut tx = world();
    invite(&mut tx, "i", "a@x.com");
    tx
}

fn invite(tx: &mut Tx, id: &str, name: &str) {
    tx.put(INVITATIONS.name, id.to_owned(), r#"{"accountType":"microsoft"}"#);
    tx.put(&format!("{}-{id}", INVITATIONS.name), "preferred_username", json!([name]).to_string());
}

fn caller_with_username(name: &str) -> Caller {
    token(
        &json!({"oid": "u", "tid": "t", "iss": "https://login.microsoftonline.com/t/v2.0", "preferred_username": name}),
    )
}

fn get(tx: &mut Tx, caller: &Caller, id: &str) -> Result<String> {
    get_invitation(tx, caller, &input("invitationId", id, "", b"")).map(|output| text(&output).to_owned())
}

fn list(tx: &mut Tx, caller: &Caller) -> String {
    text(&list_invitations(tx, caller, &Input::default()).unwrap()).to_owned()
}

fn accept(tx: &mut Tx, caller: &Caller, id: &str) -> Result<Output> {
    accept_invitation(tx, caller, &input("invitationId", id, "", b""))
}

#[test]
fn invitation_is_accepted_once_then_finalized() {
    let mut tx = with_invitation();
    assert_eq!(get(&mut tx, &member("accepted"), "i").unwrap(), OPEN);
    assert_eq!(accept(&mut tx, &caller_with_username("a@x.com"), "i").unwrap(), Output::empty());
    let accepted =
        OPEN.replace(r#""status":"Open""#, r#""userInfo":{"userId":"u","data":{"tenantId":"t"}},"status":"Accepted""#);
    assert_eq!(get(&mut tx, &member("accepted"), "i").unwrap(), accepted);
    let error = accept(&mut tx, &caller_with_username("a@x.com"), "i").unwrap_err();
    assert_eq!((error.status, error.code), (409, "InvitationNotOpen"));
    assert_eq!(error.message, "Invitation with ID i is not open. Status is: Accepted");
    tx.put(FINALIZED, "i", "{}");
    assert_eq!(list(&mut tx, &user("u2")), format!(r#"{{"value":[{}]}}"#, accepted.replace("Accepted", "Finalized")));
}

#[test]
fn invitation_errors_follow_fixed_order() {
    let mut tx = with_invitation();
    tx.put(INVITATIONS.name, "empty", r#"{"accountType":"microsoft"}"#);
    let error = get(&mut tx, &member("active"), "i9").unwrap_err();
    assert_eq!((error.status, error.code), (404, "InvitationNotFound"));
    assert_eq!(error.message, "Invitation with ID i9 not found.");
    let nobody = token(&json!({"tid": "t", "preferred_username": "a@x.com"}));
    let without = token(&json!({"oid": "u", "tid": "t"}));
    for (caller, id, status, code, message) in [
        (&nobody, "i9", 404, "InvitationNotFound", "Invitation with ID i9 not found."),
        (&nobody, "i", 400, "OidClaimMissing", "Incoming token must have oid claim."),
        (
            &without,
            "empty",
            400,
            "InvitationClaimsMissing",
            "The invitation claims is missing. Please update the invitation with a few claims.",
        ),
        (&without, "i", 403, "TokenClaimMissing", "Missing claim in incoming token: preferred_username"),
        (
            &caller_with_username("b@x.com"),
            "i",
            403,
            "TokenClaimMismatch",
            "Incoming claim preferred_username, value b@x.com does not match what the invitation expects.",
        ),
    ] {
        let error = accept(&mut tx, caller, id).unwrap_err();
        assert_eq!((error.status, error.code, error.message.as_str()), (status, code, message));
    }
}

#[test]
fn d11_unregistered_callers_see_only_matching_invitations() {
    let mut tx = with_invitation();
    invite(&mut tx, "other", "b@x.com");
    assert_eq!(list(&mut tx, &caller_with_username("a@x.com")), format!(r#"{{"value":[{OPEN}]}}"#));
    assert_eq!(get(&mut tx, &caller_with_username("a@x.com"), "i").unwrap(), OPEN);
    assert_eq!(list(&mut tx, &caller_with_username("c@x.com")), r#"{"value":[]}"#);
    // The response does not reveal whether the invitation exists.
    for id in ["other", "i9"] {
        let error = get(&mut tx, &caller_with_username("a@x.com"), id).unwrap_err();
        assert_eq!((error.status, error.code), (403, "CallerNotAuthorized"), "{id}");
        assert_eq!(error.message, "User u is not authorized to invoke this endpoint.");
    }
    assert_eq!(refused(list_invitations(&mut tx, &token(&json!({})), &Input::default())), (400, "OidClaimMissing"));
    tx.put("public:ccf.gov.user_identities", "u", r#"{"data":{"tenantId":"t"}}"#);
    assert!(get(&mut tx, &caller_with_username("c@x.com"), "other").is_ok());
}

#[test]
fn d11_refusals_do_not_reveal_expected_claims() {
    let error = accept(&mut with_invitation(), &caller_with_username("b@x.com"), "i").unwrap_err();
    assert!(!error.message.contains("a@x.com"), "{error}");
}

#[test]
fn d11_account_type_must_match_invitation() {
    let mut tx = with_invitation();
    let mut foreign = caller_with_username("a@x.com");
    foreign.token.as_mut().unwrap().of_entra = false;
    assert_eq!(refused(accept(&mut tx, &foreign, "i")), (403, "TokenClaimMismatch"));
    assert_eq!(refused(get(&mut tx, &foreign, "i")), (403, "CallerNotAuthorized"));
    tx.put(INVITATIONS.name, "i", r#"{"accountType":"other"}"#);
    assert_eq!(refused(accept(&mut tx, &caller_with_username("a@x.com"), "i")), (403, "TokenClaimMismatch"));
}

#[test]
fn v1_tokens_use_upn_as_username() {
    let claims = |version: &str| json!({"oid": "u", "tid": "t", "ver": version, "upn": "a@x.com"});
    assert!(accept(&mut with_invitation(), &token(&claims("1.0")), "i").is_ok());
    let error = accept(&mut with_invitation(), &token(&claims("2.0")), "i").unwrap_err();
    assert_eq!(error.message, "Missing claim in incoming token: preferred_username");
    let error = accept(&mut with_invitation(), &token(&json!({"oid": "u", "ver": "1.0"})), "i").unwrap_err();
    assert_eq!(error.message, "Missing claim in incoming token: upn");
}

#[test]
fn every_claim_must_match_an_allowed_value() {
    let mut tx = with_invitation();
    tx.put(&format!("{}-i", INVITATIONS.name), "tid", r#"["t1","t",5]"#);
    assert!(accept(&mut tx.clone(), &caller_with_username("a@x.com"), "i").is_ok());
    for (tid, good) in [(json!(5.0), true), (json!("5"), false), (json!(["t"]), false), (json!("t2"), false)] {
        let caller = token(&json!({"oid": "u", "preferred_username": "a@x.com", "tid": tid}));
        assert_eq!(accept(&mut tx.clone(), &caller, "i").is_ok(), good, "{tid}");
    }
}

#[test]
fn members_and_users_can_read_identities() {
    let mut tx = world();
    let list = |tx: &mut Tx| {
        let output = list_identities(tx, &member("accepted"), &Input::default()).unwrap();
        text(&output).to_owned()
    };
    assert_eq!(list(&mut tx), r#"{"value":[]}"#);
    tx.put(USER_IDENTITIES, "u1", r#"{"accountType":"microsoft","invitationId":"i","data":{"tenantId":"t"}}"#);
    tx.put(USER_IDENTITIES, "u2", r#"{"accountType":"microsoft","data":{"tenantId":"t"}}"#);
    let one = r#"{"id":"u1","accountType":"microsoft","invitationId":"i","data":{"tenantId":"t"}}"#;
    let two = r#"{"id":"u2","accountType":"microsoft","data":{"tenantId":"t"}}"#;
    assert_eq!(list(&mut tx), format!(r#"{{"value":[{one},{two}]}}"#));
    let mut get = |caller, id| get_identity(&mut tx, &caller, &input("identityId", id, "", b""));
    assert_eq!(text(&get(member("accepted"), "u1").unwrap()), one);
    let error = get(token(&json!({"oid": "u1", "tid": "t"})), "u9").unwrap_err();
    assert_eq!((error.status, error.code), (404, "UserIdentityNotFound"));
    assert_eq!(error.message, "User identity with ID u9 not found.");
    assert_eq!(refused(get(token(&json!({"oid": "u9", "tid": "t"})), "u1")), (403, "CallerNotAuthorized"));
}

#[test]
fn only_registered_users_have_active_status() {
    let mut tx = world();
    let caller = token(&json!({"oid": "u1", "tid": "t"}));
    assert_eq!(refused(get_own_status(&mut tx, &caller, &Input::default())), (403, "CallerNotAuthorized"));
    tx.put(USER_IDENTITIES, "u1", r#"{"data":{"tenantId":"t"}}"#);
    assert_eq!(text(&get_own_status(&mut tx, &caller, &Input::default()).unwrap()), r#"{"active":true}"#);
}
