use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use crypto::{Hash, PeerPublicKey, Scheme};
use handler::{ApiError, Caller, Input, Query, Result};
use kv::Tx;
use serde_json::{Value, json};

use super::{KEY, *};
use crate::{
    oidc,
    testing::{
        NOW, body, container, input, member, refused, run_attested, run_attested_at, text, token, user, with_policy,
    },
};

const NOW_SECONDS: u64 = NOW / 1000;

pub(super) fn with_issuer_enabled() -> Tx {
    let mut tx = with_policy();
    vote(&mut tx, "1");
    tx.put(KEY.settings, "issuerUrl", "https://issuer.example.com");
    tx
}

fn vote(tx: &mut Tx, request: &'static str) {
    for (name, value) in [("enabled", "true"), ("generateSigningKeyRequestId", request), ("generateSigningKeyKid", "k")]
    {
        tx.put(KEY.settings, name, value);
    }
}

pub(super) fn generate(tx: &mut Tx) -> Result<Value> {
    let caller = member("active");
    run_attested(tx, |tx, context| generate_key(tx, &caller, &Input::default(), context))
        .map(|outcome| body(outcome.output()))
}

fn keys_at(now: u64, tx: &mut Tx) -> Vec<Value> {
    let outcome =
        run_attested_at(now, tx, |tx, context| get_keys(tx, &Caller::anonymous(), &Input::default(), context)).unwrap();
    body(outcome.output())["keys"].as_array().unwrap().clone()
}

pub(super) fn request_token(tx: &mut Tx, query: &str) -> Result<String> {
    let clean_room = container();
    let input = Input {
        query: Query::parse(query),
        ..input("contractId", "c", "", clean_room.request().to_string().as_bytes())
    };
    let outcome = run_attested(tx, |tx, context| issue_token(tx, &Caller::anonymous(), &input, context))?;
    Ok(clean_room.unwrap_response(outcome))
}

pub(super) fn token_query(change: &[(&str, &str)]) -> String {
    let exp = (NOW_SECONDS + 300).to_string();
    let iat = NOW_SECONDS.to_string();
    let all = [("exp", exp.as_str()), ("iat", &iat), ("jti", "j"), ("sub", "s"), ("tid", "t"), ("aud", "a")];
    let of = |name: &str, value: &str| {
        let value = change.iter().find(|(changed, _)| *changed == name).map_or(value, |(_, value)| value);
        format!("{name}={value}")
    };
    let more = change.iter().filter(|(name, _)| all.iter().all(|(known, _)| known != name));
    let all = all.iter().map(|(name, value)| of(name, value)).chain(more.map(|(name, value)| of(name, value)));
    all.collect::<Vec<_>>().join("&")
}

pub(super) fn decode_token(token: &str) -> (Value, String) {
    let parts: Vec<&str> = token.split('.').collect();
    let part = |at: usize| String::from_utf8(URL_SAFE_NO_PAD.decode(parts[at]).unwrap()).unwrap();
    (serde_json::from_str(&part(0)).unwrap(), part(1))
}

fn verifies(token: &str, key: &Value) -> bool {
    verifies_as(Scheme::RS256, token, key)
}

fn verifies_as(scheme: Scheme, token: &str, key: &Value) -> bool {
    let number = |name: &str| URL_SAFE_NO_PAD.decode(key[name].as_str().unwrap()).unwrap();
    let key = PeerPublicKey::from_rsa(&number("n"), &number("e")).unwrap();
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
    key.verify(scheme, signed.as_bytes(), &signature).is_ok()
}

#[test]
fn d23_token_time_claims_are_numbers() {
    let mut tx = with_issuer_enabled();
    assert_eq!(refused(request_token(&mut tx, &token_query(&[]))), (405, "SigningKeyNotAvailable"));
    assert_eq!(generate(&mut tx).unwrap(), json!({"reqId": "1", "kid": "k-1"}));
    let token = request_token(&mut tx, &token_query(&[("nbf", "5")])).unwrap();
    let (header, claims) = decode_token(&token);
    assert_eq!(header, json!({"alg": "RS256", "typ": "JWT", "kid": "k-1"}));
    let exp = NOW_SECONDS + 300;
    let iat = NOW_SECONDS;
    assert_eq!(
        claims,
        format!(
            r#"{{"aud":"a","exp":{exp},"iss":"https://issuer.example.com","jti":"j","nbf":5,"sub":"s","iat":{iat}}}"#
        )
    );
    let keys = keys_at(NOW, &mut tx);
    assert_eq!(keys.len(), 1);
    assert!(keys[0].get("alg").is_none() && keys[0]["kid"] == "k-1" && verifies(&token, &keys[0]));
    assert!(!decode_token(&request_token(&mut tx, &token_query(&[])).unwrap()).1.contains("nbf"));
    let record: Value = serde_json::from_slice(&tx.get("public:cgs.releases", b"c").unwrap()).unwrap();
    assert_eq!([&record["kind"], &record["item"], &record["subject"]], ["token", "k-1", "s"]);
    assert_eq!([&record["issuer"], &record["audience"]], ["https://issuer.example.com", "a"]);
    let discovery = body(&get_discovery(&mut tx, &Caller::anonymous(), &Input::default()).unwrap());
    assert_eq!(discovery["subject_types_supported"], json!(["public"]));
    assert!(discovery["authorization_endpoint"].is_string(), "OpenID Connect Discovery 1.0, section 3: required");
    assert_eq!(discovery["id_token_signing_alg_values_supported"], json!(["RS256", "PS256"]));
    assert_eq!(discovery["claims_supported"], json!(["aud", "exp", "iat", "iss", "jti", "nbf", "sub"]));
    assert_eq!(discovery["jwks_uri"], "https://issuer.example.com/keys");
}

/// Microsoft Entra supports only RS256 (MicrosoftDocs/entra-docs,
/// `docs/workload-id/workload-identity-federation-considerations.md`), as do AWS and Google.
#[test]
fn d45_tokens_are_rs256_unless_ps256_is_requested_or_voted() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    let keys = keys_at(NOW, &mut tx);
    let mut signed = |asked: &[(&str, &str)], voted: Option<&'static str>| {
        if let Some(voted) = voted {
            tx.put(KEY.settings, "tokenAlgorithm", voted);
        }
        let token = request_token(&mut tx, &token_query(asked)).unwrap();
        let name = decode_token(&token).0["alg"].as_str().unwrap().to_owned();
        let scheme = if name == "RS256" { Scheme::RS256 } else { Scheme::RsaPss(Hash::Sha256) };
        assert!(verifies_as(scheme, &token, &keys[0]), "{name}");
        name
    };
    assert_eq!(signed(&[], None), "RS256");
    assert_eq!(signed(&[("aud", "api://AzureADTokenExchange")], None), "RS256");
    assert_eq!(signed(&[("alg", "PS256")], None), "PS256");
    assert_eq!(signed(&[], Some("PS256")), "PS256");
    assert_eq!(signed(&[("alg", "")], None), "PS256");
    assert_eq!(signed(&[("alg", "RS256")], None), "RS256");
    assert_eq!(signed(&[], Some("RS256")), "RS256");
    for wrong in ["none", "HS256", "rs256", "ES256"] {
        let why = request_token(&mut tx, &token_query(&[("alg", wrong)])).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"));
        assert!(why.message.contains("alg") && why.message.contains("PS256 or RS256"), "{why}");
    }
}

/// Generates the voted key at time `now` and returns the response.
fn generate_at(now: u64, tx: &mut Tx) -> Value {
    let caller = member("active");
    let outcome =
        run_attested_at(now, tx, |tx, context| generate_key(tx, &caller, &Input::default(), context)).unwrap();
    body(outcome.output())
}

fn signer_at(now: u64, tx: &mut Tx) -> String {
    let clean_room = container();
    let times = [("exp", (now / 1000 + 60).to_string()), ("iat", (now / 1000).to_string())];
    let query = Query::parse(&token_query(&times.each_ref().map(|(name, time)| (*name, time.as_str()))));
    let input = Input { query, ..input("contractId", "c", "", clean_room.request().to_string().as_bytes()) };
    let outcome =
        run_attested_at(now, tx, |tx, context| issue_token(tx, &Caller::anonymous(), &input, context)).unwrap();
    decode_token(&clean_room.unwrap_response(outcome)).0["kid"].as_str().unwrap().to_owned()
}

fn kids_at(now: u64, tx: &mut Tx) -> Vec<String> {
    keys_at(now, tx).iter().map(|key| key["kid"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn d23_new_key_is_published_for_waiting_period_before_use() {
    const DAY: u64 = 86_400_000;
    let mut tx = with_issuer_enabled();
    tx.put(KEY.settings, "keyWaitingTime", "86400");
    assert_eq!(generate_at(NOW, &mut tx), json!({"reqId": "1", "kid": "k-1"}), "the first key signs at once");
    assert_eq!(signer_at(NOW, &mut tx), "k-1");
    vote(&mut tx, "2");
    let waits = json!({"reqId": "2", "kid": "k-2", "signsFrom": (NOW + DAY) / 1000});
    assert_eq!(generate_at(NOW, &mut tx), waits);
    assert_eq!(generate_at(NOW + DAY / 2, &mut tx), waits, "a repeated request changes nothing");
    assert_eq!(kids_at(NOW, &mut tx), ["k-1", "k-2"]);
    let info = get_issuer_info(&mut tx, &member("accepted"), &Input::default()).unwrap();
    assert_eq!((&body(&info)["nextKey"], &body(&info)["keyWaitingSeconds"]), (&waits, &json!(86_400)));
    assert_eq!(signer_at(NOW + DAY - 1000, &mut tx), "k-1");
    assert_eq!(kids_at(NOW + DAY, &mut tx), ["k-1", "k-2"]);
    assert_eq!(signer_at(NOW + DAY, &mut tx), "k-2");
    assert_eq!(kids_at(NOW + DAY, &mut tx), ["k-2", "k-1"], "tokens of the retired key are still valid");
    assert_eq!(tx.entries(KEY.table.name).len(), 1, "the retired private key is removed");
    assert_eq!(generate_at(NOW + DAY, &mut tx), json!({"reqId": "2", "kid": "k-2"}));
    assert_eq!(kids_at(NOW + DAY + 7_200_000, &mut tx), ["k-2"]);
}

#[test]
fn d23_members_can_shorten_waiting_period_or_replace_waiting_key() {
    let mut tx = with_issuer_enabled();
    tx.put(KEY.settings, "keyWaitingTime", "86400");
    generate(&mut tx).unwrap();
    for request in ["2", "3"] {
        vote(&mut tx, request);
        generate(&mut tx).unwrap();
    }
    assert_eq!(kids_at(NOW, &mut tx), ["k-1", "k-3"], "the second key has signed nothing");
    tx.put(KEY.settings, "keyWaitingTime", "0");
    assert_eq!(signer_at(NOW, &mut tx), "k-3");
    vote(&mut tx, "4");
    assert_eq!(generate(&mut tx).unwrap(), json!({"reqId": "4", "kid": "k-4"}));
    assert_eq!(kids_at(NOW, &mut tx), ["k-4", "k-3"]);
}

#[test]
fn d23_replaced_key_stays_published_until_last_token_expires() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    vote(&mut tx, "2");
    generate(&mut tx).unwrap();
    assert_eq!(keys_at(NOW, &mut tx).len(), 1, "the first key had signed nothing");
    let token = request_token(&mut tx, &token_query(&[])).unwrap();
    vote(&mut tx, "3");
    assert_eq!(generate(&mut tx).unwrap()["kid"], "k-3");
    let keys = keys_at(NOW, &mut tx);
    assert_eq!(keys.iter().map(|key| key["kid"].as_str().unwrap()).collect::<Vec<_>>(), ["k-3", "k-2"]);
    assert!(verifies(&token, &keys[1]) && !verifies(&token, &keys[0]));
    let rows = tx.entries(KEY.table.name);
    assert_eq!(rows.len(), 1, "the retired private key is removed");
    assert_eq!(keys_at(NOW + 300_000, &mut tx).len(), 2);
    assert_eq!(keys_at(NOW + 2 * 3_600_000, &mut tx).len(), 1);
    vote(&mut tx, "4");
    let caller = member("active");
    run_attested_at(NOW + 9_000_000, &mut tx, |tx, context| generate_key(tx, &caller, &Input::default(), context))
        .unwrap();
    assert!(tx.entries("public:cgs.oidc_retired_keys").is_empty(), "expired keys are removed");
}

#[test]
fn unreadable_compromise_record_stops_tokens_until_it_is_replaced() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    tx.put(KEY.settings, "compromisedBefore", "NaN");
    assert_eq!(refused(request_token(&mut tx, &token_query(&[]))), (500, "InternalError"));
    tx.put(KEY.settings, "compromisedBefore", "1");
    request_token(&mut tx, &token_query(&[])).unwrap();
}

#[test]
fn d53_compromised_key_is_unpublished_as_soon_as_vote_passes() {
    let mut tx = with_issuer_enabled();
    tx.put(KEY.settings, "keyWaitingTime", "86400");
    generate(&mut tx).unwrap();
    request_token(&mut tx, &token_query(&[])).unwrap();
    vote(&mut tx, "2");
    generate(&mut tx).unwrap();
    assert_eq!(kids_at(NOW, &mut tx), ["k-1", "k-2"]);
    vote(&mut tx, "3");
    tx.put(KEY.settings, "compromisedBefore", "3");
    assert_eq!(refused(request_token(&mut tx, &token_query(&[]))), (405, "SigningKeyNotAvailable"));
    assert_eq!(generate(&mut tx).unwrap(), json!({"reqId": "3", "kid": "k-3"}), "it signs without the waiting time");
    assert_eq!(kids_at(NOW, &mut tx), ["k-3"]);
    assert_eq!(tx.entries(KEY.table.name).len(), 1, "the compromised private keys are removed");
    request_token(&mut tx, &token_query(&[])).unwrap();
    tx.put(KEY.settings, "keyWaitingTime", "0");
    vote(&mut tx, "4");
    generate(&mut tx).unwrap();
    assert_eq!(kids_at(NOW, &mut tx), ["k-4", "k-3"], "the third key was not compromised");
}

#[test]
fn d24_token_lifetime_is_bounded() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    let at = |seconds: u64| (NOW_SECONDS + seconds).to_string();
    let of = |exp: &str, iat: &str| token_query(&[("exp", exp), ("iat", iat)]);
    assert!(request_token(&mut tx, &of(&at(3600), &at(0))).is_ok());
    for query in [of(&at(3601), &at(0)), of(&at(0), &at(1)), of(&at(7201), &at(7200))] {
        let why = request_token(&mut tx, &query).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"), "{query}");
        assert!(why.message.contains("exp"), "{why}");
    }
    assert!(request_token(&mut tx, &of("99", "1")).is_ok(), "an expired token is harmless");
    tx.put(KEY.settings, "maximumTokenLifetime", "60");
    assert_eq!(refused(request_token(&mut tx, &of(&at(61), &at(0)))), (400, "InvalidInput"));
    assert!(request_token(&mut tx, &of(&at(60), &at(0))).is_ok());
}

/// The test container's host data.
const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

/// Changes a subject's federation policy on behalf of one of the contract's clean rooms.
fn delegate(tx: &mut Tx, contract: &str, subject: &str, (change, value): (&str, &str)) {
    let data = json!({"type": change, "claims": {"x-ms-sevsnpvm-hostdata": value}}).to_string();
    let params = vec![
        ("contractId", contract.to_owned()),
        ("delegateType", FEDERATION.to_owned()),
        ("delegateId", subject.to_owned()),
    ];
    let input = Input { params, body: container().signed_request(&data).to_string().into(), ..Input::default() };
    run_attested(tx, |tx, context| crate::delegates::put_delegate(tx, &Caller::anonymous(), (&input).into(), context))
        .unwrap();
}

#[test]
fn d55_clean_room_can_still_get_tokens_after_delegating_subject() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    delegate(&mut tx, "c", "other", ("add", "aa"));
    delegate(&mut tx, "c", "mine", ("add", HOST_DATA));
    assert!(request_token(&mut tx, &token_query(&[("sub", "other")])).is_ok());
    assert!(request_token(&mut tx, &token_query(&[("sub", "mine")])).is_ok());
    assert!(request_token(&mut tx, &token_query(&[("sub", "nobody-s")])).is_ok());
}

#[test]
fn d36_token_cannot_use_another_contracts_subject() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    tx.put("public:ccf.gov.accepted_contracts", "d", "{}");
    let policy = "public:ccf.gov.policies.cleanroom-d";
    tx.put(policy, "x-ms-sevsnpvm-hostdata", json!([HOST_DATA]).to_string());
    delegate(&mut tx, "d", "theirs", ("add", HOST_DATA));
    for subject in ["d", "theirs"] {
        assert_eq!(
            refused(request_token(&mut tx, &token_query(&[("sub", subject)]))),
            (403, "SubjectNotAllowed"),
            "{subject}"
        );
    }
    for subject in ["c", "free"] {
        assert!(request_token(&mut tx, &token_query(&[("sub", subject)])).is_ok(), "{subject}");
    }
    delegate(&mut tx, "d", "theirs", ("remove", HOST_DATA));
    assert_eq!(refused(request_token(&mut tx, &token_query(&[("sub", "theirs")]))), (403, "SubjectNotAllowed"));
    assert_eq!(refused(claim_subject(&mut tx, "d", "free")), (403, "SubjectNotAllowed"), "a token reserves it too");
}

#[test]
fn d36_subject_is_shared_only_by_a_vote() {
    let mut tx = with_issuer_enabled();
    tx.put("public:ccf.gov.accepted_contracts", "d", "{}");
    // Before format level 9, a contract could add itself to this list.
    tx.put("public:cgs.federation_subjects", "s", r#"["d","c"]"#);
    let may_use = |tx: &mut Tx| ["c", "d"].map(|contract| claim_subject(tx, contract, "s").is_ok());
    assert_eq!(may_use(&mut tx), [false, true]);
    for (voted, expected) in [(r#"["c","d"]"#, [true, true]), (r#"["c"]"#, [true, false]), ("[]", [false, false])] {
        tx.put("public:ccf.gov.token_subjects", "s", voted);
        assert_eq!(may_use(&mut tx), expected, "{voted}");
    }
}

#[test]
fn d36_contract_named_after_a_used_subject_does_not_take_it() {
    let mut tx = with_issuer_enabled();
    claim_subject(&mut tx, "c", "reports").unwrap();
    tx.put("public:ccf.gov.accepted_contracts", "reports", "{}");
    let may_use = |tx: &mut Tx| ["c", "reports"].map(|contract| claim_subject(tx, contract, "reports").is_ok());
    assert_eq!(may_use(&mut tx), [false, false]);
    tx.put("public:ccf.gov.token_subjects", "reports", r#"["c"]"#);
    assert_eq!(may_use(&mut tx), [true, false]);
}

#[test]
fn evidence_is_checked_after_missing_and_before_malformed_parameters() {
    let code = |exp: &str| request_token(&mut crate::testing::world(), &token_query(&[("exp", exp)])).unwrap_err().code;
    assert_eq!((code(""), code("foo")), ("InvalidInput", "VerifySnpAttestationFailed"));
}

#[test]
fn token_parameters_are_validated_in_order() {
    let mut tx = with_issuer_enabled();
    let mut query = String::new();
    for name in ["exp", "iat", "jti", "sub", "tid", "aud"] {
        let why = request_token(&mut tx, &query).unwrap_err();
        assert_eq!(why.message, format!("Value for {name} 'undefined' is invalid."));
        query.push_str(&format!("&{name}=9"));
    }
    for wrong in ["x", "-1", "1.5", "999999999999", "", "+5"] {
        let why = request_token(&mut tx, &token_query(&[("exp", wrong)])).unwrap_err();
        assert!(why.message.starts_with("Value for exp '"), "{why}");
    }
}

#[test]
fn issuer_url_falls_back_from_request_to_tenant_to_service() {
    let mut tx = with_issuer_enabled();
    generate(&mut tx).unwrap();
    let of = |tx: &mut Tx, change: &[(&str, &str)]| {
        let claims = decode_token(&request_token(tx, &token_query(change))?).1;
        Ok::<_, ApiError>(serde_json::from_str::<Value>(&claims).unwrap()["iss"].as_str().unwrap().to_owned())
    };
    assert_eq!(of(&mut tx, &[("iss", "https://x")]).unwrap(), "https://x");
    assert_eq!(refused(of(&mut tx, &[("iss", "")])), (405, "IssuerUrlNotSet"));
    tx.put(oidc::USER_ISSUERS, "t", "https://users");
    assert_eq!(of(&mut tx, &[]).unwrap(), "https://users");
    tx.put(oidc::MEMBER_ISSUERS, "t", "https://members");
    assert_eq!(of(&mut tx, &[]).unwrap(), "https://members");
    assert_eq!(of(&mut tx, &[("tid", "u")]).unwrap(), "https://issuer.example.com");
    tx.remove(KEY.settings, "issuerUrl");
    assert_eq!(refused(of(&mut tx, &[("tid", "u")])), (405, "IssuerUrlNotSet"));
}

#[test]
fn issuer_urls_are_stored_per_tenant_and_caller_kind() {
    let mut tx = with_policy();
    let set = |tx: &mut Tx, caller: &Caller, body: &str| {
        set_issuer_url(tx, caller, (&input("", "", "", body.as_bytes())).into())
    };
    for (body, message) in [
        (r#"{"url":"ftp://x"}"#, "Url should have http or https as its scheme but scheme is ftp."),
        (r#"{"url":"x"}"#, "Url should have http or https as its scheme but scheme is undefined."),
        (r#"{"url":"https://"}"#, "https:// is not a valid URL."),
        (r#"{"url":"http:x"}"#, "http:x is not a valid URL."),
        ("{}", "url is required and must be a string."),
    ] {
        let why = set(&mut tx, &member("active"), body).unwrap_err();
        assert_eq!((why.code, why.message.as_str()), ("InvalidUrl", message));
    }
    let url = r#"{"url":"https://m.example"}"#;
    assert_eq!(refused(set(&mut tx, &member("accepted"), url)), (403, "CallerNotAuthorized"));
    assert_eq!(refused(set(&mut tx, &member("active"), url)), (400, "NoTenantId"));
    let info = json!({"status": "Active", "member_data": {"tenantId": "t"}});
    tx.put("public:ccf.gov.members.info", "active", info.to_string());
    tx.put("public:ccf.gov.users.info", "u1", r#"{"user_data":{"tenantId":"t"}}"#);
    tx.put("public:ccf.gov.user_identities", "o", r#"{"data":{"tenantId":"t"}}"#);
    set(&mut tx, &member("active"), url).unwrap();
    set(&mut tx, &user("u1"), r#"{"url":"https://u.example"}"#).unwrap();
    set(&mut tx, &token(&json!({"oid": "o", "tid": "t"})), r#"{"url":"https://j.example"}"#).unwrap();
    let mut shown = |caller: &Caller| text(&get_issuer_info(&mut tx, caller, &Input::default()).unwrap()).to_owned();
    let of = |url: &str| format!(r#"{{"enabled":false,"tenantData":{{"tenantId":"t","issuerUrl":"{url}"}}}}"#);
    assert_eq!(shown(&member("active")), of("https://m.example"));
    assert_eq!(shown(&user("u1")), of("https://j.example"));
    assert_eq!(shown(&member("accepted")), r#"{"enabled":false}"#);
}
