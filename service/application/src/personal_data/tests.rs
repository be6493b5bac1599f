use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{Input, Result};

use super::*;
use crate::{
    invitations::{accept_invitation, get_identity, get_invitation, list_identities},
    testing::{body, commit, input, member, propose, refused, text, token, world},
};

const NAME: &str = "ana@example.com";

const INVITATION: Field<'_> = Field { kind: PersonalRecord::Invitation, id: "i", name: "email" };

const IDENTITY: Field<'_> = Field { kind: PersonalRecord::Identity, id: "u", name: "identifier" };

/// Salts and hashes a personal value as a client would. Returns the digest and the `personalData` entry.
fn salted_digest(field: Field<'_>, value: &str) -> (String, Value) {
    let salt = crypto::random_bytes::<32>().unwrap();
    let digest = field.digest(&salt, value);
    (digest.clone(), json!({"digest": digest, "salt": hex::encode(salt), "value": value}))
}

fn proposal(digest: &str) -> String {
    let claims = json!({"email": [digest]});
    let action = json!({"name": "set_user_invitation_by_jwt_claims", "args": {"invitationId": "i", "claims": claims}});
    json!({"actions": [action]}).to_string()
}

fn read(values: &Value) -> Result<PersonalData> {
    let request = json!({"proposal": STANDARD.encode("signed"), "personalData": values}).to_string();
    let (message, sent) = PersonalData::read(&Input { body: request.into(), ..Input::default() })?;
    assert_eq!(message, b"signed");
    Ok(sent)
}

fn check(tx: &mut Tx, proposal: &str, sent: &PersonalData) -> Result {
    let parsed = serde_json::from_str(proposal).unwrap_or_default();
    check_proposal(tx, proposal.as_bytes(), &parsed, sent)
}

/// Validates a proposal's personal values and stores them.
fn admit(tx: &mut Tx, proposal: &str, values: &Value) -> Result {
    let sent = read(values)?;
    check(tx, proposal, &sent)?;
    sent.store(tx);
    Ok(())
}

fn stored(tx: &mut Tx) -> usize {
    tx.entries(PEOPLE).len()
}

fn forget(tx: Tx) -> Tx {
    let mut tx = commit(tx);
    forget_unused(&mut tx).unwrap();
    commit(tx)
}

/// Sets up an invitation that has a digest in place of the email address, as the constitution would write it.
fn with_invitation() -> (Tx, String) {
    let mut tx = world();
    let (digest, value) = salted_digest(INVITATION, NAME);
    admit(&mut tx, &proposal(&digest), &json!([value])).unwrap();
    tx.put("public:ccf.gov.user_invitations", "i", r#"{"accountType":"microsoft"}"#);
    tx.put("public:ccf.gov.user_invitations-i", "email", json!([digest]).to_string());
    (commit(tx), digest)
}

#[test]
fn invitation_is_read_and_matched_by_revealed_values() {
    let (mut tx, _) = with_invitation();
    let id = |claims: Value| (input("invitationId", "i", "", b""), token(&claims));
    let (request, ana) = id(json!({"oid": "u", "tid": "t", "email": NAME}));
    for caller in [member("active"), ana.clone()] {
        let shown = body(&get_invitation(&mut tx, &caller, &request).unwrap());
        assert_eq!(shown["claims"], json!({"email": [NAME]}));
    }
    let (_, other) = id(json!({"oid": "v", "tid": "t", "email": "mallory@example.com"}));
    assert_eq!(refused(accept_invitation(&mut tx, &other, &request)), (403, "TokenClaimMismatch"));
    assert!(accept_invitation(&mut tx, &ana, &request).is_ok());
}

#[test]
fn digest_is_not_accepted_as_claim_value() {
    let (mut tx, digest) = with_invitation();
    let mallory = token(&json!({"oid": "m", "tid": "t", "email": digest}));
    let request = input("invitationId", "i", "", b"");
    assert_eq!(refused(accept_invitation(&mut tx, &mallory, &request)), (403, "TokenClaimMismatch"));
}

#[test]
fn identities_are_read_with_their_values() {
    let mut tx = world();
    let (digest, value) = salted_digest(IDENTITY, "Ana");
    let action = json!({"name": "set_user_identity", "args": {"id": "u", "data": {"identifier": digest}}});
    admit(&mut tx, &json!({"actions": [action]}).to_string(), &json!([value])).unwrap();
    let record =
        |digest: &str| json!({"accountType": "microsoft", "data": {"tenantId": "t", "identifier": digest}}).to_string();
    tx.put("public:ccf.gov.user_identities", "u", record(&digest));
    // A digest copied to another user's record does not reveal the value.
    tx.put("public:ccf.gov.user_identities", "v", record(&digest));
    let ana = r#"{"id":"u","accountType":"microsoft","data":{"tenantId":"t","identifier":"Ana"}}"#;
    let output = get_identity(&mut tx, &member("active"), &input("identityId", "u", "", b"")).unwrap();
    assert_eq!(text(&output), ana);
    let output = list_identities(&mut tx, &member("active"), &Input::default()).unwrap();
    let other = r#"{"id":"v","accountType":"microsoft","data":{"tenantId":"t"}}"#;
    assert_eq!(text(&output), format!(r#"{{"value":[{ana},{other}]}}"#));
}

#[test]
fn every_digest_in_proposal_requires_matching_value() {
    let mut tx = world();
    let (digest, value) = salted_digest(INVITATION, NAME);
    let (_, other) = salted_digest(INVITATION, "other");
    let (elsewhere, moved) = salted_digest(Field { id: "j", ..INVITATION }, NAME);
    let (renamed, field) = salted_digest(Field { name: "upn", ..INVITATION }, NAME);
    let wrong = json!({"digest": digest, "salt": value["salt"], "value": "mallory"});
    let escaped = proposal(&digest).replace("hmac", "\\u0068mac");
    let tenant = json!({"name": "set_user_identity", "args": {"id": "u", "data": {"tenantId": digest}}});
    for (proposal, values, code) in [
        (proposal(&digest), json!([]), "PersonalDataMissing"),
        (proposal(&digest), json!([wrong]), "PersonalDataMismatch"),
        (proposal(&elsewhere), json!([moved]), "PersonalDataMismatch"),
        (proposal(&renamed), json!([field]), "PersonalDataMismatch"),
        (proposal(&digest), json!([value, other]), "InvalidInput"),
        (proposal("plain"), json!([other]), "InvalidInput"),
        (escaped, json!([value]), "InvalidInput"),
        (json!({"actions": [tenant]}).to_string(), json!([value]), "InvalidInput"),
    ] {
        assert_eq!(refused(admit(&mut tx, &proposal, &values)), (400, code), "{proposal} {values}");
        assert_eq!(stored(&mut tx), 0, "a refusal stores nothing");
    }
    assert!(admit(&mut tx, &proposal(&digest), &json!([value])).is_ok());
    assert!(admit(&mut tx, &proposal(&digest), &json!([])).is_ok(), "the value is stored already");
    assert!(admit(&mut tx, &proposal("plain@example.com"), &json!([])).is_ok(), "as reference clients propose");
}

#[test]
fn malformed_values_are_refused_without_being_quoted() {
    let (_, value) = salted_digest(INVITATION, NAME);
    let with = |name: &str, content: Value| {
        let mut value = value.clone();
        value[name] = content;
        json!([value])
    };
    for values in [
        json!({}),
        json!(["x"]),
        json!([value, value]),
        with("salt", json!(null)),
        with("value", json!([NAME])),
        with("value", json!(NAME.repeat(100))),
    ] {
        let error = read(&values).unwrap_err();
        assert_eq!((error.status, error.code), (400, "InvalidInput"), "{values}");
        assert!(!error.message.contains(NAME), "{error}");
    }
    let unsigned = PersonalData::read(&Input { body: "{}".into(), ..Input::default() });
    assert_eq!(refused(unsigned), (401, "InvalidAuthenticationInfo"));
    assert_eq!(format!("{:?}", read(&json!([value])).unwrap()), "PersonalData(1)");
}

#[test]
fn proposal_limits_number_of_personal_values() {
    let with = |count: usize| {
        let digests: Vec<_> = (0..count).map(|number| format!("hmac-sha256:{number:064x}")).collect();
        let arguments = json!({"invitationId": "i", "claims": {"email": digests}});
        let proposal =
            json!({"actions": [{"name": "set_user_invitation_by_jwt_claims", "args": arguments}]}).to_string();
        check(&mut world(), &proposal, &PersonalData::default()).unwrap_err()
    };
    assert_eq!(with(MAX_VALUES).code, "PersonalDataMissing");
    let error = with(MAX_VALUES + 1);
    assert!(error.code == "InvalidInput" && error.message.contains("1001 digests, but the limit is 1000"), "{error}");
}

#[test]
fn members_can_read_proposal_values_with_salts() {
    let mut tx = world();
    let (digest, value) = salted_digest(INVITATION, NAME);
    admit(&mut tx, &proposal(&digest), &json!([value])).unwrap();
    propose(&mut tx, "p", "Open", &proposal(&digest));
    let read =
        |tx: &mut Tx, id: &str| get_proposal_personal_data(tx, &member("active"), &input("proposalId", id, "", b""));
    assert_eq!(body(&read(&mut tx, "p").unwrap()), json!({"value": [value]}));
    assert_eq!(refused(read(&mut tx, "q")), (404, "ProposalNotFound"));
}

#[test]
fn values_are_deleted_when_proposal_is_not_accepted() {
    for state in ["Rejected", "Withdrawn", "Dropped", "Failed"] {
        let mut tx = world();
        let (digest, value) = salted_digest(INVITATION, NAME);
        admit(&mut tx, &proposal(&digest), &json!([value])).unwrap();
        propose(&mut tx, "p", "Open", &proposal(&digest));
        let mut tx = forget(tx);
        assert_eq!(stored(&mut tx), 1);
        propose(&mut tx, "p", state, &proposal(&digest));
        assert_eq!(stored(&mut forget(tx)), 0, "{state}");
    }
}

#[test]
fn values_are_deleted_with_the_invitation() {
    let (tx, _) = with_invitation();
    let mut tx = forget(tx);
    assert_eq!(stored(&mut tx), 1);
    tx.remove("public:ccf.gov.user_invitations", "i");
    tx.remove("public:ccf.gov.user_invitations-i", "email");
    assert_eq!(stored(&mut forget(tx)), 0);
}

#[test]
fn removing_user_deletes_invitation_values() {
    for identity in [r#"{"invitationId":"i","data":{}}"#, r#"{"data":{}}"#] {
        let (mut tx, _) = with_invitation();
        let ana = token(&json!({"oid": "u", "tid": "t", "email": NAME}));
        let request = input("invitationId", "i", "", b"");
        accept_invitation(&mut tx, &ana, &request).unwrap();
        tx.put("public:ccf.gov.accepted_user_invitations", "i", "{}");
        tx.put("public:ccf.gov.user_identities", "u", identity);
        let mut tx = forget(tx);
        assert_eq!(stored(&mut tx), 1);
        tx.remove("public:ccf.gov.user_identities", "u");
        let mut tx = forget(tx);
        assert_eq!(stored(&mut tx), 0, "{identity}");
        let shown = body(&get_invitation(&mut tx, &member("active"), &request).unwrap());
        assert_eq!((&shown["claims"], &shown["status"]), (&json!({"email": []}), &json!("Finalized")));
    }
}

#[test]
fn stored_record_length_hides_value_length() {
    let lengths: std::collections::BTreeSet<usize> = ["a", NAME]
        .map(|value| {
            let mut tx = world();
            let (digest, value) = salted_digest(INVITATION, value);
            admit(&mut tx, &proposal(&digest), &json!([value])).unwrap();
            tx.get(PEOPLE, digest.as_bytes()).unwrap().len()
        })
        .into();
    assert_eq!(lengths.into_iter().collect::<Vec<_>>(), [PADDING_BLOCK_BYTES]);
}

#[test]
fn digest_format_is_stable() {
    let field = Field { kind: PersonalRecord::Invitation, id: "i", name: "email" };
    let expected = "hmac-sha256:20d5525b77fb05d0d79649c2f91876f57a7ea31085be6911ddc50bfce044d083";
    assert_eq!(field.digest(&[7; 32], "ana@example.com"), expected);
}

#[test]
fn digests_are_found_in_records_and_proposals() {
    let digest = format!("{DIGEST_PREFIX}{}", "ab".repeat(32));
    let text = json!({"a": [digest, "hmac-sha256:ab"], "b": format!("{DIGEST_PREFIX}{}", "é".repeat(40))}).to_string();
    assert_eq!(find_digests(text.as_bytes()).collect::<Vec<_>>(), [&digest]);
    assert!(has_digest(text.as_bytes()) && !has_digest(b"{}") && !has_digest(b"\xff"));
    let action = |name: &str, arguments: Value| json!({"name": name, "args": arguments});
    let proposal = json!({"actions": [
        action("set_user_identity", json!({"id": "u", "data": {"identifier": digest, "tenantId": "t"}})),
        action("set_user_invitation_by_jwt_claims", json!({"invitationId": "i", "claims": {"email": [digest, "x"]}})),
        action("set_member_data", json!({"member_id": "m", "member_data": {"identifier": digest}})),
    ]});
    let fields = personal_fields(&proposal);
    let named: Vec<_> = fields.iter().map(|(field, _)| (field.kind, field.id, field.name)).collect();
    assert_eq!(named, [(PersonalRecord::Identity, "u", "identifier"), (PersonalRecord::Invitation, "i", "email")]);
}
