use base64::prelude::*;
use crypto::{Curve, SigningKey, sign_rs256, wrap::generate_rsa_pair};
use governance::jwt;
use kv::{State, Tx};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

const ISSUER: &str = "https://idp.example.com/x";

const NOW: i64 = 1_700_000_000;

fn part(value: &Value) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(value.to_string())
}

/// A mock identity provider with a single P-256 key.
struct Idp {
    key: SigningKey,
    issuer: &'static str,
    constraint: Option<&'static str>,
}

impl Idp {
    fn new() -> Self {
        Self { key: SigningKey::generate(Curve::P256).unwrap(), issuer: ISSUER, constraint: None }
    }

    fn jwk(&self) -> Value {
        let spki = self.key.public().spki_der();
        let number = |range| BASE64_URL_SAFE_NO_PAD.encode(&spki[range]);
        let mut jwk = json!({"kty": "EC", "kid": "k1", "crv": "P-256", "x": number(27..59), "y": number(59..91)});
        if let Some(constraint) = self.constraint {
            jwk["issuer"] = constraint.into();
        }
        jwk
    }

    fn register(&self, tx: &mut Tx) {
        jwt::set_keys(tx, self.issuer, &json!({"keys": [self.jwk()]})).unwrap();
    }

    fn sign(&self, header: &str, payload: &str) -> String {
        let signed = format!("{header}.{payload}");
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()).unwrap()))
    }

    fn token(&self, claims: &Value) -> String {
        let mut payload = json!({"iss": ISSUER, "exp": NOW + 60, "oid": "o1"});
        payload.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        self.sign(&part(&json!({"alg": "ES256", "kid": "k1"})), &part(&payload))
    }
}

fn tx_with_issuers(idps: &[&Idp]) -> Tx {
    let mut tx = Tx::new(State::default());
    idps.iter().for_each(|idp| idp.register(&mut tx));
    tx
}

fn caller(tx: &mut Tx, token: &str) -> Result<Caller, String> {
    let mut headers = HeaderMap::new();
    headers.insert(header::AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
    check(&headers, tx, NOW)
}

fn ask(tx: &mut Tx, token: &str) -> Result<Token, String> {
    caller(tx, token).map(|caller| caller.token.unwrap())
}

fn refused(token: &str) -> String {
    ask(&mut tx_with_issuers(&[]), token).unwrap_err()
}

#[test]
fn valid_token_identifies_caller() {
    let idp = Idp::new();
    let token = ask(&mut tx_with_issuers(&[&idp]), &idp.token(&json!({"nbf": NOW, "tid": "t"}))).unwrap();
    assert_eq!(token.key_issuer, ISSUER);
    assert_eq!(
        (&token.header["alg"], &token.payload["oid"], &token.payload["tid"]),
        (&json!("ES256"), &json!("o1"), &json!("t"))
    );
}

#[test]
fn only_auto_refresh_issuers_are_checked_for_new_key() {
    let idp = Idp::new();
    let asked = |tx: &Tx, iss: &str, exp: i64| {
        let payload = part(&json!({"iss": iss, "exp": exp}));
        let token = idp.sign(&part(&json!({"alg": "ES256", "kid": "new"})), &payload);
        let mut headers = HeaderMap::new();
        headers.insert(header::AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
        let mut state = State::default();
        state.apply(kv::TxId::new(2, 1), tx.writes());
        issuers_of_new_key(&headers, &state, NOW)
    };
    let mut tx = Tx::new(State::default());
    tx.put(tables::JWT_ISSUERS, ISSUER, "{}");
    assert_eq!(asked(&tx, ISSUER, NOW + 1), [""; 0], "its keys are set by vote");
    tx.put(tables::JWT_ISSUERS, ISSUER, r#"{"auto_refresh":true,"ca_cert_bundle_name":"b"}"#);
    assert_eq!(asked(&tx, ISSUER, NOW + 1), [ISSUER], "it has no key yet");
    assert_eq!(asked(&tx, "https://idp.example.com/y", NOW + 1), [""; 0]);
    assert_eq!(asked(&tx, ISSUER, NOW), [""; 0], "the token has expired");
    let record = |issuer: &str, constraint: &str| {
        json!([{"issuer": issuer, "public_key": "", "constraint": constraint}]).to_string()
    };
    let keys = tables::JWT_PUBLIC_SIGNING_KEYS_METADATA;
    tx.put(keys, "old", record(ISSUER, "https://idp.example.com/new"));
    assert_eq!(asked(&tx, "https://idp.example.com/new", NOW + 1), [ISSUER]);
    tx.put(keys, "new", record("https://other.example", "https://other.example"));
    assert_eq!(asked(&tx, "https://idp.example.com/new", NOW + 1), [ISSUER], "another issuer has this id");
    tx.put(keys, "new", record(ISSUER, "https://idp.example.com/new"));
    assert_eq!(asked(&tx, "https://idp.example.com/new", NOW + 1), [""; 0]);
}

#[test]
fn voted_audiences_exclude_tokens_for_other_services() {
    let idp = Idp::new();
    let mut tx = tx_with_issuers(&[&idp]);
    for anybody in [json!({}), json!({"aud": "other"}), json!({"aud": 5})] {
        ask(&mut tx, &idp.token(&anybody)).unwrap();
    }
    tx.put(AUDIENCES, "https://another.example", r#"["x"]"#);
    ask(&mut tx, &idp.token(&json!({"aud": "other"}))).unwrap();
    tx.put(AUDIENCES, ISSUER, r#"["api://cgs","cgs"]"#);
    for good in [json!("api://cgs"), json!("cgs"), json!(["other", "cgs"])] {
        ask(&mut tx, &idp.token(&json!({"aud": good}))).unwrap();
    }
    for bad in [Value::Null, json!("other"), json!("CGS"), json!([]), json!(["api://cgs "]), json!({"cgs": "cgs"})] {
        let why = ask(&mut tx, &idp.token(&json!({"aud": bad}))).unwrap_err();
        let voted = format!("is not one of the approved audiences for issuer {ISSUER}: api://cgs, cgs");
        assert!(why.starts_with(&format!("Token's audience (aud) {bad} ")) && why.ends_with(&voted), "{why}");
    }
    tx.put(AUDIENCES, ISSUER, "no list");
    assert!(
        ask(&mut tx, &idp.token(&json!({"aud": "cgs"}))).unwrap_err().contains("Cannot read the approved audiences")
    );
}

#[test]
fn rsa_tokens_are_verified_too() {
    let (public, private) = generate_rsa_pair().unwrap();
    let spki: String = public.lines().filter(|line| !line.starts_with('-')).collect();
    let record = json!([{"issuer": ISSUER, "public_key": spki}]);
    let mut tx = tx_with_issuers(&[]);
    tx.put(tables::JWT_PUBLIC_SIGNING_KEYS_METADATA, "k1", record.to_string());
    let signed = |alg: &str| {
        let payload = part(&json!({"iss": "anybody", "exp": NOW + 1}));
        let signed = format!("{}.{payload}", part(&json!({"alg": alg, "kid": "k1"})));
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(sign_rs256(&private, signed.as_bytes()).unwrap()))
    };
    ask(&mut tx, &signed("RS256")).unwrap();
    assert_eq!(ask(&mut tx, &signed("ES256")).unwrap_err(), "Signature verification failed");
}

#[test]
fn error_messages_match_ccf() {
    let mut tx = tx_with_issuers(&[]);
    assert_eq!(check(&HeaderMap::new(), &mut tx, NOW).unwrap_err(), "Missing authorization header");
    let mut headers = HeaderMap::new();
    headers.insert(header::AUTHORIZATION, "Basic abc".parse().unwrap());
    assert_eq!(check(&headers, &mut tx, NOW).unwrap_err(), "Authorization header does not have Bearer scheme");
    headers.append(header::AUTHORIZATION, "Bearer a.b.c".parse().unwrap());
    assert_eq!(check(&headers, &mut tx, NOW).unwrap_err(), "The request has more than one authorization header");
    for token in ["abc", "a.b", "a.b.c.d", ""] {
        assert_eq!(refused(token), "Malformed JWT: must contain exactly 3 parts");
    }
    assert_eq!(
        refused("eyJhbGciOiJub25lIn0.e30."),
        "JWT header does not follow schema: At #/alg: \"none\" is not convertible to JwtCryptoAlgorithm"
    );
    let header = part(&json!({"alg": "RS256", "kid": "k1"}));
    let payload = part(&json!({"tid": "t", "iss": "i", "iat": 1}));
    assert_eq!(
        refused(&format!("{header}.{payload}.c2ln")),
        "JWT payload is missing required field: At #/: Missing required field 'exp' in object: \
         {\"iat\":1,\"iss\":\"i\",\"tid\":\"t\"}"
    );
    let payload = part(&json!({"iss": "i", "exp": 1}));
    assert_eq!(refused(&format!("{header}.{payload}.c2ln")), "JWT signing key not found for kid k1");
}

#[test]
fn signature_times_and_issuer_are_checked_in_this_order() {
    let idp = Idp { constraint: Some(ISSUER), ..Idp::new() };
    let stranger = Idp::new();
    let mut tx = tx_with_issuers(&[&idp]);
    let mut reason = |idp: &Idp, claims: Value| ask(&mut tx, &idp.token(&claims)).unwrap_err();
    assert_eq!(reason(&stranger, json!({"exp": 1})), "Signature verification failed");
    assert_eq!(
        reason(&idp, json!({"nbf": NOW + 1, "exp": 1})),
        format!("Current time {NOW} is before token's Not Before (nbf) claim optional({})", NOW + 1)
    );
    assert_eq!(
        reason(&idp, json!({"exp": NOW - 1, "iss": "x"})),
        format!("Current time {NOW} is after token's Expiration Time (exp) claim {}", NOW - 1)
    );
    let other = format!("Kid k1 failed issuer constraint validation {ISSUER}");
    assert_eq!(reason(&idp, json!({"iss": "https://other.example.com/"})), other);
    assert_eq!(reason(&idp, json!({"tid": "t"})), other);
    ask(&mut tx, &idp.token(&json!({}))).unwrap();
}

/// The current time must be before `exp` (RFC 7519 section 4.1.4).
#[test]
fn token_is_rejected_at_expiration_time() {
    let idp = Idp::new();
    let mut tx = tx_with_issuers(&[&idp]);
    ask(&mut tx, &idp.token(&json!({"exp": NOW + 1}))).unwrap();
    let error = ask(&mut tx, &idp.token(&json!({"exp": NOW}))).unwrap_err();
    assert_eq!(error, format!("Current time {NOW} is after token's Expiration Time (exp) claim {NOW}"));
}

#[test]
fn several_issuers_may_use_the_same_key_id() {
    let one = Idp::new();
    let two = Idp { issuer: "https://two.example.com", ..Idp::new() };
    let mut tx = tx_with_issuers(&[&one, &two]);
    assert_eq!(ask(&mut tx, &one.token(&json!({}))).unwrap().key_issuer, ISSUER);
    assert_eq!(ask(&mut tx, &two.token(&json!({}))).unwrap().key_issuer, "https://two.example.com");
    jwt::remove_keys(&mut tx, ISSUER).unwrap();
    assert_eq!(ask(&mut tx, &one.token(&json!({}))).unwrap_err(), "Signature verification failed");
}

#[test]
fn entra_token_issuer_must_match_tenant() {
    let issuer = "https://login.microsoftonline.com/common/v2.0";
    let constraint = Some("https://login.microsoftonline.com/{tenantid}/v2.0");
    let idp = Idp { issuer, constraint, ..Idp::new() };
    let mut tx = tx_with_issuers(&[&idp]);
    let iss = "https://login.microsoftonline.com/t1/v2.0";
    ask(&mut tx, &idp.token(&json!({"iss": iss, "tid": "t1"}))).unwrap();
    for claims in [json!({"iss": iss, "tid": "t2"}), json!({"iss": iss}), json!({"tid": "t1"})] {
        let error = ask(&mut tx, &idp.token(&claims)).unwrap_err();
        assert!(error.starts_with("Kid k1 failed issuer constraint validation https://login"), "{error}");
    }
    let error = ask(&mut tx, &idp.token(&json!({"iss": iss, "tid": "t2"}))).unwrap_err();
    assert!(error.ends_with(&format!("the token was issued by {iss} (iss) for tenant t2 (tid)")), "{error}");
}

/// A default app registration issues version 1.0 tokens, whose audience is the application's URI if the client requests
/// them by that URI (MicrosoftDocs/entra-docs, `docs/identity-platform/access-token-claims-reference.md`).
#[test]
fn entra_v1_tokens_are_accepted_and_audience_is_explained() {
    let issuer = "https://login.microsoftonline.com/t1/v2.0";
    let idp = Idp { issuer, constraint: Some(issuer), ..Idp::new() };
    let mut tx = tx_with_issuers(&[&idp]);
    tx.put(AUDIENCES, issuer, r#"["4711"]"#);
    let first =
        |aud: &str| idp.token(&json!({"iss": "https://sts.windows.net/t1/", "tid": "t1", "aud": aud, "ver": "1.0"}));
    assert!(ask(&mut tx, &first("4711")).unwrap().of_entra);
    let error = ask(&mut tx, &first("api://4711")).unwrap_err();
    assert!(
        error.contains("version 1.0 Microsoft Entra token. In version 2.0 the audience is the application ID"),
        "{error}"
    );
}

#[test]
fn github_workflow_is_identified_by_repository_ids() {
    let issuer = "https://token.actions.githubusercontent.com";
    let idp = Idp { issuer, ..Idp::new() };
    let mut tx = tx_with_issuers(&[&idp]);
    let named = "repo:ada/trial:ref:refs/heads/main";
    let with_ids = "repo:ada@1/trial@2:ref:refs/heads/main";
    let token = |subject: &str, id: &str| {
        let claims =
            json!({"sub": subject, "repository": "ada/trial", "repository_id": id, "repository_owner_id": "1"});
        // GitHub's tokens have no `oid` claim.
        let mut payload = json!({"iss": issuer, "exp": NOW + 60});
        payload.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        idp.sign(&part(&json!({"alg": "ES256", "kid": "k1"})), &part(&payload))
    };
    assert_eq!(caller(&mut tx, &token(named, "2")).unwrap().id, named);
    tx.put(USER_IDENTITIES, with_ids, "{}");
    assert_eq!(caller(&mut tx, &token(named, "2")).unwrap().id, with_ids);
    assert_eq!(caller(&mut tx, &token(with_ids, "2")).unwrap().id, with_ids);
    assert_eq!(caller(&mut tx, &token(named, "3")).unwrap().id, named, "another repository with the name");
    tx.put(USER_IDENTITIES, named, "{}");
    assert_eq!(caller(&mut tx, &token(named, "2")).unwrap().id, named, "it was registered so");
}

#[test]
fn fetched_key_verifies_issuer_tokens_for_any_tenant() {
    let idp = Idp::new();
    let mut tx = tx_with_issuers(&[]);
    tx.put(tables::JWT_ISSUERS, ISSUER, r#"{"auto_refresh":true,"ca_cert_bundle_name":"b"}"#);
    tx.put(tables::TLS_CA_CERT_BUNDLES, "b", r#""PEM""#);
    let bundle = jwt::IssuerCaBundle { name: "b".into(), text: "PEM".into() };
    assert!(jwt::refresh_keys(&mut tx, ISSUER, &bundle, &json!({"keys": [idp.jwk()]}), ISSUER).unwrap());
    ask(&mut tx, &idp.token(&json!({"tid": "t"}))).unwrap();
    let error = ask(&mut tx, &idp.token(&json!({"iss": "https://other.example.com"}))).unwrap_err();
    assert_eq!(error, format!("Kid k1 failed issuer constraint validation {ISSUER}"));
}

#[test]
fn d04_malformed_tokens_are_refused() {
    let header = part(&json!({"alg": "ES256", "kid": "k1"}));
    let payload = part(&json!({"iss": "i", "exp": 1}));
    let raw = |text: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(text);
    for (token, text) in [
        ("*.e30.x".into(), "Malformed JWT: the header is not base64url"),
        ("bm8.e30.x".into(), "Malformed JWT: the header is not a JSON object: expected ident at line 1 column 2"),
        (format!("{}.e30.x", raw(b"[]")), "Malformed JWT: the header is not a JSON object"),
        (format!("{}.e30.x", raw(b"\"\xff\"")), "Malformed JWT: the header is not UTF-8"),
        (format!("{header}.{}.x", raw(b"{\"a\":\"\xff\"}")), "Malformed JWT: the payload is not UTF-8"),
        (format!("{header}.*.x"), "Malformed JWT: the payload is not base64url"),
        (format!("{header}.{payload}.*"), "Malformed JWT: the signature is not base64url"),
        (
            format!("{}.e30.x", part(&json!({"alg": "ES256", "kid": 5}))),
            "JWT header does not follow schema: At #/kid: Not a string: 5",
        ),
    ] {
        assert_eq!(refused(&token), text);
    }
    let error = refused(&format!("{}.e30.x", part(&json!({"alg": "ES256"}))));
    assert!(error.ends_with("Missing required field 'kid' in object: {\"alg\":\"ES256\"}"), "{error}");
}

#[test]
fn ambiguous_tokens_are_refused() {
    let idp = Idp::new();
    let mut tx = tx_with_issuers(&[&idp]);
    let raw = |text: &str| BASE64_URL_SAFE_NO_PAD.encode(text);
    let header = part(&json!({"alg": "ES256", "kid": "k1"}));
    let payload = raw(&format!(r#"{{"iss":"{ISSUER}","exp":{},"oid":"o1","oid":"o2"}}"#, NOW + 60));
    let error = ask(&mut tx, &idp.sign(&header, &payload)).unwrap_err();
    assert!(error.starts_with(r#"Malformed JWT: the payload is not a JSON object: duplicate member "oid""#), "{error}");
    let payload = part(&json!({"iss": ISSUER, "exp": NOW + 60}));
    let twice = raw(r#"{"alg":"none","alg":"ES256","kid":"k1"}"#);
    let error = ask(&mut tx, &idp.sign(&twice, &payload)).unwrap_err();
    assert!(error.starts_with(r#"Malformed JWT: the header is not a JSON object: duplicate member "alg""#), "{error}");
    let critical = part(&json!({"alg": "ES256", "kid": "k1", "crit": ["b64"], "b64": false}));
    assert_eq!(
        ask(&mut tx, &idp.sign(&critical, &payload)).unwrap_err(),
        "JWT header does not follow schema: At #/crit: critical extensions are not supported"
    );
}

#[test]
fn claim_types_and_token_size_are_validated() {
    let idp = Idp::new();
    let mut tx = tx_with_issuers(&[&idp]);
    for (claims, text) in [
        (json!({"exp": "1700000060"}), "At #/exp: Not a time in seconds: \"1700000060\""),
        (json!({"exp": -1}), "At #/exp: Not a time in seconds: -1"),
        (json!({"exp": 1e300}), "At #/exp: Not a time in seconds: 1e+300"),
        (json!({"nbf": null}), "At #/nbf: Not a time in seconds: null"),
        (json!({"iss": 5}), "At #/iss: Not a string: 5"),
        (json!({"tid": ["t"]}), "At #/tid: Not a string: [\"t\"]"),
    ] {
        let error = ask(&mut tx, &idp.token(&claims)).unwrap_err();
        assert_eq!(error, format!("JWT payload does not follow schema: {text}"));
    }
    ask(&mut tx, &idp.token(&json!({"exp": NOW as f64 + 1.5}))).unwrap();
    let long = idp.token(&json!({"x": "x".repeat(MAX_TOKEN_BYTES)}));
    assert_eq!(
        refused(&long),
        format!("Malformed JWT: the token is {} bytes long, but the limit is 16384 bytes", long.len())
    );
    let deep =
        format!("{}.{}.", part(&json!({"alg": "ES256", "kid": "k1"})), BASE64_URL_SAFE_NO_PAD.encode("[".repeat(500)));
    assert!(refused(&deep).contains("recursion limit exceeded"), "{}", refused(&deep));
}

proptest! {
    #[test]
    fn modified_token_is_never_valid(at in 0_usize..300, bit in 0_u8..6) {
        let idp = Idp::new();
        let mut tx = tx_with_issuers(&[&idp]);
        let mut token = idp.token(&json!({})).into_bytes();
        let at = at % token.len();
        token[at] ^= 1 << bit;
        if let Ok(token) = String::from_utf8(token) && http::HeaderValue::from_str(&token).is_ok() {
            prop_assert!(ask(&mut tx, &token).is_err());
        }
    }

    #[test]
    fn arbitrary_string_is_rejected(token in "[ -~]{0,60}(\\.[ -~]{0,20}){0,3}") {
        prop_assert!(verify(&token, &mut |_, _| None, NOW).is_err());
    }
}
