use super::*;
use crate::{
    policy::{DelegationError, Policy, with_defaults},
    report_data_of,
    simulated::TokenIssuer,
};

fn key() -> SigningKey {
    SigningKey::generate(Curve::P256).unwrap()
}

fn evidence(operator: &SigningKey, request_key: &[u8], nonce: u8) -> TrustedHost {
    TrustedHost::sign(operator, &report_data_of(request_key, Some(&[nonce; 32])), 1).unwrap()
}

fn verify(evidence: &TrustedHost) -> Result<Proven> {
    let parsed = EvidenceKind::parse_any(evidence.to_json().to_string().as_bytes())?;
    parsed.verify(&mut Verifier::new(0), &mut Trail::new())
}

fn object(json: Value) -> Map<String, Value> {
    json.as_object().unwrap().clone()
}

fn policy_for(operators: &[(&SigningKey, &str)]) -> Map<String, Value> {
    let value = |(key, name): &(&SigningKey, &str)| TrustedOperator::new(key.public(), name).to_policy_value();
    object(json!({ TrustedOperator::CLAIM: operators.iter().map(value).collect::<Vec<_>>() }))
}

fn is_met(policy: &Map<String, Value>, claims: &Claims) -> bool {
    Policy::from_json(&with_defaults(policy.clone())).unwrap().is_met(claims)
}

#[test]
fn operator_signs_request_key_and_nonce() {
    for curve in [Curve::P256, Curve::P384, Curve::P521] {
        let operator = SigningKey::generate(curve).unwrap();
        let proven = verify(&evidence(&operator, b"room", 1)).unwrap();
        assert_eq!(proven.platform, Platform::TrustedHost);
        assert_eq!(json!(proven.claims), json!({ TrustedOperator::CLAIM: operator.public().id() }));
        assert!(proven.bound.check_key_and_nonce(b"room", Some(&[1; 32])).is_ok());
        assert!(proven.bound.check_key_and_nonce(b"room", Some(&[2; 32])).is_err());
        assert!(proven.bound.check_key_and_nonce(b"other", Some(&[1; 32])).is_err());
    }
}

#[test]
fn identity_depends_on_both_keys_but_not_on_nonce() {
    let operator = key();
    let identity =
        |operator, request_key: &[u8], nonce| verify(&evidence(operator, request_key, nonce)).unwrap().identity;
    let other = key();
    assert_eq!(identity(&operator, b"room", 1), identity(&operator, b"room", 2));
    assert_ne!(identity(&operator, b"room", 1), identity(&operator, b"other", 1));
    assert_ne!(identity(&operator, b"room", 1), identity(&other, b"room", 1));
}

#[test]
fn tokens_from_other_keys_or_for_other_purposes_are_rejected() {
    let mut forged = evidence(&key(), b"room", 1);
    forged.operator_key = key().public().to_jwk().into();
    assert_eq!(verify(&forged).unwrap_err().check, Check::TokenSignature);

    let issuer = TokenIssuer::new().unwrap();
    let failed_check = |audience: &str, bound: &[u8]| {
        let claims = json!({ "iat": 1, "aud": audience, "eat_nonce": BASE64_STANDARD.encode(bound) });
        let token = issuer.token(&claims).unwrap();
        let operator_key = issuer.keys();
        verify(&TrustedHost { token, operator_key }).err().map(|why| why.check)
    };
    assert_eq!(failed_check(AUDIENCE, &[0; 64]), None);
    assert_eq!(failed_check("other", &[0; 64]), Some(Check::TokenFormat));
    assert_eq!(failed_check(AUDIENCE, &[0; 32]), Some(Check::TokenFormat));
}

#[test]
fn policy_pairs_each_key_with_its_name_and_always_requires_nonce() {
    let [uni, lab, stranger] = [key(), key(), key()];
    let mut policy = policy_for(&[(&uni, "Uni Basel"), (&lab, "Lab")]);
    let claims = |operator| verify(&evidence(operator, b"room", 1)).unwrap().claims;
    let name = |operator| TrustedOperator::signer_of(&policy, &claims(operator)).map(|signer| signer.name);
    assert_eq!([name(&uni), name(&lab), name(&stranger)], [Some("Uni Basel".into()), Some("Lab".into()), None]);
    assert!(is_met(&policy, &KIND.with_nonce(&claims(&lab))));
    assert!(!is_met(&policy, &KIND.with_nonce(&claims(&stranger))));
    assert!(!is_met(&policy, &claims(&lab)));
    policy.insert(NONCE_BOUND.into(), json!([false]));
    assert!(!is_met(&policy, &claims(&lab)));

    let fresh = KIND.with_nonce(&claims(&uni));
    for incomplete in [
        json!({ NONCE_BOUND: [true] }),
        json!({ TrustedOperator::CLAIM: [uni.public().id()] }),
        json!({ TrustedOperator::CLAIM: [format!("{} ", uni.public().id())] }),
    ] {
        assert!(!is_met(&object(incomplete.clone()), &fresh), "{incomplete}");
    }
}

#[test]
fn delegates_cannot_be_trusted_hosts() {
    let policy = policy_for(&[(&key(), "Uni")]);
    for voted in [object(json!({ "x-ms-sevsnpvm-hostdata": ["ab"] })), policy.clone()] {
        assert_eq!(KIND.delegated_policy(&voted, &policy), Err(DelegationError::TrustedHost));
        assert_eq!(crate::policy::delegated(&voted, &policy), Map::new());
    }
}

#[test]
fn displayed_name_cannot_hide_text() {
    let operator = TrustedOperator::from_policy_value(&format!("{} Zürich\" \u{202e}x", "ab".repeat(32)).into());
    let shown = operator.unwrap().to_string();
    assert!(shown.starts_with(r#""Zürich\" \u{202e}x" (key abab"#), "{shown}");
}
