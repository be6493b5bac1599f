use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use handler::{Caller, Input, Request};
use serde_json::json;

use super::*;
use crate::{
    AttestedContext, AttestedOutput, AttestedResult, RELEASES,
    attested::release::inconsistency,
    ca, charges, delegates, events, oidc, records, sealed_text, secrets, signing,
    terms::CONTRACT_TERMS,
    testing::{
        CleanRoom, NOW, body, commit, container, input, member, refused, remove_hardware_policy, run_attested,
        stored_record, trusted_host, with_policy,
    },
};

const NOT_ALLOWED: (u16, &str) = (403, "TrustedHostNotAllowed");

type Handler<B, T> = fn(&mut Tx, &Caller, Request<'_, B>, &mut AttestedContext) -> AttestedResult<T>;
type PlainHandler = fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult;

/// A service whose contract `c` admits a trusted host as well as attested clean rooms.
struct World {
    tx: Tx,
    host: CleanRoom,
}

/// Builds a request for the secret or delegate `name`.
fn request(name: &str, query: &str, body: &Value) -> Input {
    let mut request = input("contractId", "c", query, body.to_string().as_bytes());
    request.params.extend([
        ("secretName", name.to_owned()),
        ("delegateType", "secrets".to_owned()),
        ("delegateId", name.to_owned()),
    ]);
    request
}

impl World {
    fn new() -> Self {
        let mut tx = with_policy();
        tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), "2");
        let host = trusted_host(&mut tx);
        Self { tx: commit(tx), host }
    }

    fn call<B, T>(&mut self, handler: Handler<B, T>, caller: &Caller, request: &Input) -> Result<AttestedOutput> {
        run_attested(&mut self.tx, |tx, context| handler(tx, caller, request.into(), context))
    }

    fn call_plain(&mut self, handler: PlainHandler, request: &Input) -> Result<AttestedOutput> {
        run_attested(&mut self.tx, |tx, context| handler(tx, &Caller::anonymous(), request, context))
    }

    /// Stores the secret `active_key`.
    fn store(&mut self, secret: &Value) -> Result<Value> {
        let stored = self.call(secrets::put_secret, &member("active"), &request("key", "", secret))?;
        Ok(body(stored.output()))
    }

    fn read(&mut self, proof: &Value, id: &str) -> Result<String> {
        let released = self.call_plain(secrets::get_secret, &request(id, "", proof))?;
        Ok(self.host.unwrap_response(released))
    }

    fn read_as_host(&mut self, id: &str) -> Result<String> {
        self.read(&self.host.request(), id)
    }

    fn last_release(&mut self) -> Value {
        stored_record(&mut self.tx, RELEASES, b"c").unwrap().unwrap()
    }
}

#[test]
fn secret_is_released_only_while_its_owner_allows_trusted_hosts() {
    let mut world = World::new();
    world.store(&json!({"value": "aGk=", "encoding": "base64"})).unwrap();
    assert_eq!(refused(world.read_as_host("active_key")), NOT_ALLOWED);
    assert!(!world.tx.has(RELEASES, b"c"));

    let stored = world.store(&json!({"valueIfAbsent": "aGk=", "allowTrustedHost": true}));
    let allowed = json!({"secretId": "active_key", "allowTrustedHost": true});
    assert_eq!(stored.unwrap(), allowed);
    assert_eq!(
        world.tx.get("secrets-c", b"active_key").unwrap(),
        r#"{"value":"aGk=","encoding":"base64","allowTrustedHost":true}"#
    );
    let listed = secrets::list_secrets(&mut world.tx, &member("active"), &request("", "", &Value::Null));
    assert_eq!(body(&listed.unwrap())["value"], json!([allowed]));
    assert_eq!(world.read_as_host("active_key").unwrap(), "aGk=");
    assert_eq!(world.last_release()["trustedHost"], "Elm");

    world.store(&json!({"valueIfAbsent": "aGk="})).unwrap();
    assert_eq!(refused(world.read_as_host("active_key")), NOT_ALLOWED);
    assert_eq!(world.read(&container().request(), "active_key").unwrap(), "aGk=");
    assert_eq!(world.last_release().get("trustedHost"), None);
}

#[test]
fn permission_is_never_stored_in_doubt() {
    let mut world = World::new();
    let unclear = world.store(&json!({"value": "v", "allowTrustedHost": "false"}));
    assert_eq!(refused(unclear), (400, "InvalidInput"));
    world.tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), "1");
    let early = world.store(&json!({"value": "v", "allowTrustedHost": true}));
    assert_eq!(refused(early), (400, "TrustedHostNotSupported"));
    assert!(!world.tx.has("secrets-c", b"active_key"));
}

#[test]
fn evidence_needs_listed_key_and_nonce() {
    let mut world = World::new();
    world.store(&json!({"value": "v", "allowTrustedHost": true})).unwrap();
    let mut stale = world.host.request();
    stale.as_object_mut().unwrap().remove("nonce");
    assert_eq!(refused(world.read(&stale, "active_key")), (400, "NonceMissing"));

    let not_admitted = (400, "VerifySnpAttestationFailed");
    let stranger = trusted_host(&mut with_policy()).request();
    assert_eq!(refused(world.read(&stranger, "active_key")), not_admitted);
    world.tx = with_policy();
    for platform in ["trusted-host", "verifier-token", "snp-caci", "snp-cvm"] {
        let mut proof = world.host.request();
        proof["platform"] = platform.into();
        assert_eq!(refused(world.read(&proof, "active_key")), not_admitted, "{platform}");
    }
}

#[test]
fn secrets_of_attested_clean_rooms_are_neither_read_nor_replaced() {
    let mut world = World::new();
    let writes = [
        (container().signed_request(r#"{"value":"attested"}"#), "cleanroom_state"),
        (world.host.signed_request(r#"{"value":"unattested"}"#), "cleanroom_trusted-host_state"),
    ];
    for (signed, id) in writes {
        let stored = world.call(secrets::put_secret, &Caller::anonymous(), &request("state", "", &signed));
        assert_eq!(body(stored.unwrap().output())["secretId"], id);
    }
    assert_eq!(world.read(&container().request(), "cleanroom_state").unwrap(), "attested");
    assert_eq!(refused(world.read_as_host("cleanroom_state")), NOT_ALLOWED);
    assert_eq!(world.read_as_host("cleanroom_trusted-host_state").unwrap(), "unattested");
}

#[test]
fn certificates_signatures_sealed_text_and_delegation_need_hardware() {
    let mut world = World::new();
    remove_hardware_policy(&mut world.tx);
    let mut signed = world.host.signed_request(r#"{"type":"remove","claims":{}}"#);
    signed["payload"] = "aGk=".into();
    let (caller, request) = (Caller::anonymous(), request("active_key", "", &signed));
    assert_eq!(refused(world.call(ca::endorse, &caller, &request)), NOT_ALLOWED);
    assert_eq!(refused(world.call(signing::sign, &caller, &request)), NOT_ALLOWED);
    assert_eq!(refused(world.call(delegates::put_delegate, &caller, &request)), NOT_ALLOWED);
    assert_eq!(refused(world.call_plain(sealed_text::get_text, &request)), NOT_ALLOWED);
}

#[test]
fn attested_clean_room_cannot_delegate_to_trusted_host() {
    let mut world = World::new();
    let voted = policy_in_force(&mut world.tx, "c", NOW).unwrap();
    let claims = Platform::TrustedHost.kind().part(&voted);
    let change = json!({"type": "add", "policyType": "trusted-host", "claims": claims});
    let request = request("active_key", "", &container().signed_request(&change.to_string()));
    let why = world.call(delegates::put_delegate, &Caller::anonymous(), &request).unwrap_err();
    assert!(why.message.contains("a trusted host cannot be a delegate"), "{why:?}");
}

#[test]
fn tokens_have_their_own_subject_and_name_the_operator() {
    let mut world = World::new();
    let (settings, tx) = ("public:ccf.gov.oidc_issuer", &mut world.tx);
    tx.put(settings, "enabled", "true");
    tx.put(settings, "generateSigningKeyRequestId", "1");
    tx.put(settings, "generateSigningKeyKid", "k");
    run_attested(tx, |tx, context| oidc::generate_key(tx, &member("active"), &Input::default(), context)).unwrap();
    let now = NOW / 1000;
    let proof = world.host.request();
    let mut claims_of = |proof: Value| -> Value {
        let query = format!("exp={}&iat={now}&jti=j&sub=c&tid=t&aud=a&iss=https://issuer.example", now + 60);
        let released = world.call_plain(oidc::issue_token, &request("", &query, &proof));
        let token = container().unwrap_response(released.unwrap());
        let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap());
        serde_json::from_slice(&claims.unwrap()).unwrap()
    };
    let mut expected = claims_of(container().request());
    assert_eq!((&expected["sub"], expected.get("cgs_operator")), (&json!("c"), None));
    expected["sub"] = "urn:cgs:trusted-host:subject:c".into();
    expected["cgs_platform"] = "trusted-host".into();
    expected["cgs_operator"] = "Elm".into();
    expected["cgs_protection"] = "no hardware protects the data".into();
    assert_eq!(claims_of(proof), expected);
    assert_eq!(world.last_release()["subject"], expected["sub"]);
}

#[test]
fn budgets_and_events_of_attested_clean_rooms_are_out_of_reach() {
    let mut world = World::new();
    let terms = json!({"terms": {"budgets": [{"name": "privacy", "most": 800}]}, "unanimous": true});
    world.tx.put(CONTRACT_TERMS, "c", terms.to_string());
    let mut signed = world.host.signed_request(r#"{"amounts":{"privacy":100}}"#);
    signed["timestamp"] = "1".into();
    let request = request("", "", &signed);
    assert_eq!(refused(world.call_plain(charges::charge_budgets, &request)), NOT_ALLOWED);
    assert_eq!(refused(world.call_plain(charges::run_query, &request)), NOT_ALLOWED);
    world.call(events::put_event, &Caller::anonymous(), &request).unwrap();
    assert!(world.tx.has("public:scoped_events-c", &records::composite_key("trusted-host", "c")));
    assert!(!world.tx.has("public:events-c", b"c"));

    remove_hardware_policy(&mut world.tx);
    let charged = world.call_plain(charges::charge_budgets, &request).unwrap();
    assert_eq!(body(charged.output())["left"], json!({"privacy": 700}));
    world.call(events::put_event, &Caller::anonymous(), &request).unwrap();
    assert!(world.tx.has("public:events-c", b"c"));
}

#[test]
fn audit_checks_operator_and_kind_of_record() {
    let mut world = World::new();
    world.store(&json!({"value": "v", "allowTrustedHost": true})).unwrap();
    world.read(&container().request(), "active_key").unwrap();
    let attested = world.last_release();
    world.read_as_host("active_key").unwrap();
    let unattested = world.last_release();
    let mut is_consistent = |record: &Value, field: &str, value: Value| {
        let mut record = record.as_object().unwrap().clone();
        record.insert(field.to_owned(), value);
        record.retain(|_, value| !value.is_null());
        inconsistency(&mut world.tx, "c", &record.into()).unwrap().is_none()
    };
    assert!(is_consistent(&unattested, "trustedHost", json!("Elm")));
    assert!(!is_consistent(&unattested, "trustedHost", json!("Oak")));
    assert!(!is_consistent(&unattested, "trustedHost", Value::Null));
    assert!(!is_consistent(&unattested, "kind", json!("certificate")));
    assert!(is_consistent(&attested, "kind", json!("certificate")));
    assert!(!is_consistent(&attested, "trustedHost", json!("Elm")));
}
