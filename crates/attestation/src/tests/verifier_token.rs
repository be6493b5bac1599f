//! Tests for verifier tokens, using genuine tokens and tokens signed with a test key.

use base64::prelude::*;
use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
use serde_json::{Value, json};

use super::{
    forge::{Authority, authority, leaf},
    samples::external_sample,
};
use crate::{
    Check, EvidenceKind, ParsedEvidence, Proven, Rejection, Result, Trail, Verifier, VerifierToken, policy::Policy,
    report_data_of, simulated::TokenIssuer,
};

fn verify(evidence: &dyn ParsedEvidence) -> Result<Proven> {
    let mut trail = Trail::new();
    let result = evidence.verify(&mut Verifier::new(0), &mut trail);
    let passed = trail.passed().len();
    assert_eq!(evidence.checks()[..passed], *trail.passed());
    result
}

/// Creates a token signed by a new simulated verifier.
fn token(claims: &Value) -> VerifierToken {
    let issuer = TokenIssuer::new().unwrap();
    VerifierToken::new(issuer.token(claims).unwrap(), Some(issuer.keys()))
}

/// Returns a rejection caused by `check`, which must be a token-specific check.
pub(super) fn provoke(check: Check) -> Rejection {
    let genuine = token(&json!({"iat": 1_800_000_000}));
    let evidence = match check {
        Check::TokenFormat => token(&json!({})),
        Check::TokenKey => VerifierToken::new(genuine.token, None),
        _ => {
            let other = token(&json!({}));
            VerifierToken::new(genuine.token, other.keys)
        }
    };
    verify(&evidence).unwrap_err()
}

#[test]
fn policy_identifies_verifier_by_its_key() {
    let nonce = [5; 32];
    let bound = BASE64_STANDARD.encode(report_data_of(b"key", Some(&nonce)));
    let claims = json!({
        "iat": 1_800_000_000, "iss": "https://confidentialcomputing.googleapis.com", "eat_nonce": ["other", bound],
        "dbgstat": "disabled-since-boot", "verifier": "google-confidential-space", "verifier-nonce-bound": true,
        "submods": {"container": {"image_digest": "sha256:1", "env": {"b": "2", "a": "1"}}},
    });
    let proven = verify(&token(&claims)).unwrap();
    assert_eq!(proven.bound.check_key_and_nonce(b"key", Some(&nonce)), Ok(()));
    let claims = &proven.claims;
    assert!(claims["verifier"].as_str().unwrap().starts_with("key:"), "a name in the token counts nothing");
    assert!(!claims.contains_key("verifier-nonce-bound"));
    assert_eq!(claims["submods.container.env"], r#"{"a":"1","b":"2"}"#);
    assert_eq!((&claims["submods.container.args"], &claims["verifier-date"]), (&json!("[]"), &json!(20_270_115)));
    let is_met = |mut policy: Value| {
        policy["submods.container.image_digest"] = json!(["sha256:1"]);
        Policy::from_json(policy.as_object().unwrap()).unwrap().is_met(claims)
    };
    assert!(is_met(json!({"verifier": [claims["verifier"]], "dbgstat": ["disabled-since-boot"]})));
    assert!(!is_met(json!({"verifier": ["google-confidential-space"], "dbgstat": ["disabled-since-boot"]})));
    assert!(!is_met(json!({"dbgstat": ["disabled-since-boot"]})), "every policy names the verifier");
}

#[test]
fn token_needs_valid_chain_to_identify_verifier_by_root() {
    let root = Authority::root("root", 1);
    let issuer = root.issue(authority("issuer", KeyCertSign));
    let signer = issuer.issue(leaf(DigitalSignature));
    let foreign = Authority::root("issuer", 0).issue(leaf(DigitalSignature));
    let mut expired = leaf(DigitalSignature);
    expired.not_after = rcgen::date_time_ymd(2026, 1, 1);
    let expired = issuer.issue(expired);
    for (case, chain, expected) in [
        ("valid", vec![&signer, &issuer, &root], Ok(json!(format!("root:{}", root.certificate.id())))),
        ("foreign leaf", vec![&foreign, &issuer, &root], Err(Check::TokenKey)),
        ("missing root", vec![&signer, &issuer], Err(Check::TokenKey)),
        ("expired leaf", vec![&expired, &issuer, &root], Err(Check::TokenKey)),
    ] {
        let x5c: Value = chain.iter().map(|link| BASE64_STANDARD.encode(link.certificate.der())).collect();
        let mut jwk = Value::Object(chain[0].key.public().to_jwk());
        jwk["x5c"] = x5c.clone();
        for (place, header, keys) in
            [("header", json!({"alg": "ES384", "x5c": x5c}), None), ("JWK", json!({"alg": "ES384"}), Some(jwk))]
        {
            let parts = [header, json!({"iat": 1_800_000_000})];
            let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
            let signature = BASE64_URL_SAFE_NO_PAD.encode(chain[0].key.sign(signed.as_bytes()).unwrap());
            let result = verify(&VerifierToken::new(format!("{signed}.{signature}"), keys));
            let verifier = result.map(|proven| proven.claims["verifier"].clone());
            assert_eq!(verifier.map_err(|why| why.check), expected, "{case} in the {place}");
        }
    }
}

#[test]
fn google_nonce_pair_binds_key() {
    let report_data = report_data_of(b"key", None);
    let (key, nonce) = report_data.split_at(32);
    let claims = json!({
        "iat": 1_800_000_000, "eat_nonce": [BASE64_STANDARD.encode(key), BASE64_STANDARD.encode(nonce)],
        "submods": {"container": {"env_override": null}},
    });
    let proven = verify(&token(&claims)).unwrap();
    assert_eq!(proven.bound.check_key(b"key"), Ok(()));
    assert!(proven.bound.check_key(b"other").is_err());
    assert_eq!(proven.claims["submods.container.env_override"], "{}");
}

#[test]
fn verifier_can_have_several_keys_with_same_id() {
    let genuine = token(&json!({"iat": 1_800_000_000.75}));
    let [other, own] =
        [token(&json!({"iat": 0})).keys, genuine.keys.clone()].map(|keys| keys.unwrap()["keys"][0].clone());
    let with = |keys: Value| verify(&VerifierToken::new(genuine.token.clone(), Some(keys)));
    let named = with(json!({"keys": [own]})).unwrap().claims["verifier"].clone();
    let mut unnamed = own.clone();
    unnamed["kid"] = Value::Null;
    for keys in [json!({"keys": [{"kid": "a"}, other, own]}), json!([unnamed, own]), own.clone()] {
        assert_eq!(with(keys).unwrap().claims["verifier"], named);
    }
    assert_eq!(with(json!({"keys": [other]})).unwrap_err().check, Check::TokenSignature);
    for keys in [json!({"keys": []}), unnamed, json!("a")] {
        assert_eq!(with(keys).unwrap_err().check, Check::TokenKey);
    }
}

#[test]
fn unknown_critical_header_is_rejected() {
    let genuine = token(&json!({"iat": 1_800_000_000}));
    let (_, rest) = genuine.token.split_once('.').unwrap();
    let header = BASE64_URL_SAFE_NO_PAD.encode(br#"{"alg":"ES256","kid":"a","crit":["b64"],"b64":false}"#);
    let changed = VerifierToken::new(format!("{header}.{rest}"), genuine.keys.clone());
    let rejection = verify(&changed).unwrap_err();
    assert_eq!(rejection.check, Check::TokenFormat, "{rejection}");
}

#[test]
fn every_modified_token_character_is_rejected() {
    let genuine = token(&json!({"iat": 1_800_000_000, "dbgstat": "disabled"}));
    for at in 0..genuine.token.len() {
        let mut text = genuine.token.clone().into_bytes();
        text[at] = if text[at] == b'A' { b'B' } else { b'A' };
        let changed = VerifierToken::new(String::from_utf8(text).unwrap(), genuine.keys.clone());
        let rejection = verify(&changed).unwrap_err();
        assert!(rejection.check.name().starts_with("token."), "{at}: {rejection}");
    }
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/verifier-tokens"]
fn genuine_tokens_verify_with_their_verifier_keys() {
    let expected = external_sample("verifier-tokens/expected.json");
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    for (name, sample) in expected.as_object().unwrap() {
        let token = external_sample(&format!("verifier-tokens/{name}"));
        let keys = sample["keys"].as_str().filter(|keys| keys.ends_with(".json"));
        let keys = keys.map(|keys| external_sample(&format!("verifier-tokens/{keys}")));
        let evidence = EvidenceKind::parse_raw(&token, keys.as_deref()).unwrap().unwrap();
        assert_eq!(evidence.platform().name(), "verifier-token");
        let result = verify(&*evidence);
        if sample["signature"].is_null() {
            assert_eq!(result.unwrap_err().check, Check::TokenKey, "{name}");
            continue;
        }
        let claims = result.unwrap_or_else(|why| panic!("{name}: {why}")).claims;
        let verifier = claims["verifier"].as_str().unwrap();
        match name.as_str() {
            "google-pki-tdx.jwt" => assert_eq!(verifier, "google-confidential-space"),
            "intel-tdx.jwt" => assert_eq!(verifier, "intel-trust-authority"),
            _ if name.contains("google") => assert!(verifier.starts_with("key:"), "{name}: {verifier}"),
            _ => assert!(!verifier.is_empty()),
        }
        for claim in ["dbgstat", "hwmodel", "tdx_mrtd"] {
            assert_eq!(claims.get(claim), sample["claims"].get(claim), "{name}");
        }
    }
}
