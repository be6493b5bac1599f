//! Tests for which constitution and ballot scripts are accepted, and what those scripts can do.

use crypto::{Certificate, Curve, SigningKey};
use serde_json::{Value, json};

use crate::{
    set_contract, set_option_action,
    world::{ACCEPT, World, action},
};

pub(super) fn d02_applications_are_not_installed_by_vote() {
    let mut world = World::opened();
    let error = world.propose(0, &json!([action("set_js_app", json!({ "bundle": {} }))])).unwrap_err();
    assert_eq!((error.status, error.code), (400, "ProposalFailedToValidate"));
}

pub(super) fn d03_unusable_constitutions_are_refused() {
    let mut world = World::opened();
    for text in ["not javascript", "export function validate() {}"] {
        let error =
            world.propose(0, &json!([action("set_constitution", json!({ "constitution": text }))])).unwrap_err();
        assert_eq!((error.status, error.code), (400, "ProposalFailedToValidate"), "{error}");
    }
}

pub(super) fn d05_new_constitution_drops_open_proposals() {
    let mut world = World::opened();
    world.put_draft("c", &json!({ "hello": "world" }));
    let contract = world.contract("c");
    let waiting = world.propose_open(0, &set_contract("c", &contract));
    assert_eq!(world.open_proposals(), [waiting.as_str()]);
    let text = format!("{}\n", sandbox::DEFAULT_CONSTITUTION);
    world.pass(1, &json!([action("set_constitution", json!({ "constitution": text }))]), 3);
    assert_eq!(world.record("public:ccf.gov.proposals_info", &waiting)["state"], "Dropped");
    assert_eq!(world.open_proposals(), [""; 0]);
    assert_eq!(world.contract("c")["state"], "Draft");
    let again = world.propose_open(2, &set_contract("c", &contract));
    assert_eq!(world.open_proposals(), [again.as_str()]);
    assert_eq!(world.contract("c")["proposalId"], json!(again));
}

/// Replaces the constitution with one that accepts every proposal and runs the code in `apply` to apply it.
fn set_apply_script(world: &mut World, apply: &str) {
    let text = format!(
        "const put = (table, key, value) => ccf.kv['public:ccf.gov.' + table].set(ccf.strToBuf(key), ccf.strToBuf(value));
         export function validate(proposal) {{ return {{ valid: true, description: '' }} }}
         export function resolve(proposal, proposer, votes) {{ return 'Accepted' }}
         export function apply(proposal, id) {{ const args = JSON.parse(proposal); {apply} }}"
    );
    world.pass(0, &json!([action("set_constitution", json!({ "constitution": text }))]), 3);
}

pub(super) fn apply_can_request_certificates_and_set_keys() {
    let mut world = World::opened();
    set_apply_script(
        &mut world,
        "put('made', 'node', ccf.network.generateEndorsedCertificate(args.request, '261124034750Z', args.days));
         put('made', 'service', ccf.network.generateNetworkCertificate('2026-11-24 03:47:50', args.days));
         ccf.setJwtPublicSigningKeys('https://issuer', {}, args.jwks);",
    );
    let node = SigningKey::generate(Curve::P384).unwrap();
    let request = crypto::issue::signing_request(&node, "CN=CCF Node", &["dNSName:localhost".into()]).unwrap();
    let certificate = world.certificate(0).replace("-----BEGIN CERTIFICATE-----", "");
    let x5c = certificate.replace("-----END CERTIFICATE-----", "").replace('\n', "");
    let jwks = json!({ "keys": [{ "kid": "k", "kty": "EC", "x5c": [x5c] }] });
    let payload = |days: u32, jwks: &Value| json!({ "request": request, "days": days, "jwks": jwks }).to_string();
    let done = world.propose_raw(0, &payload(90, &jwks)).unwrap();
    assert_eq!(done["proposalState"], "Accepted", "{done}");
    let made =
        |world: &World, key: &str| Certificate::from_pem(&world.raw("public:ccf.gov.made", key).unwrap()).unwrap();
    let service = made(&world, "service");
    let endorsed = made(&world, "node");
    endorsed.verify_issued_by(&service).unwrap();
    endorsed.verify_issued_by(&world.service_certificate()).unwrap();
    assert_eq!(&endorsed.public_key().unwrap(), node.public());
    let keys = "public:ccf.gov.jwt.public_signing_keys_metadata_v2";
    assert_eq!(world.record(keys, "k")[0]["issuer"], "https://issuer");

    for (payload, why) in [
        (payload(366, &jwks), "a certificate of a node may be valid for at most 365 days, not for 366"),
        (payload(1, &json!({})), "the keys of issuer https://issuer cannot be set: "),
    ] {
        let failed = world.propose_raw(0, &payload).unwrap();
        assert_eq!(failed["proposalState"], "Failed", "{failed}");
        let reason = failed["failure"]["reason"].as_str().unwrap();
        assert!(reason.starts_with(&format!("Failed to apply(): Error: {why}")), "{reason}");
    }
    assert_eq!(made(&world, "node"), endorsed, "a proposal that failed has changed nothing");
}

pub(super) fn script_limits_can_be_raised_by_vote() {
    let mut world = World::opened();
    let options = json!({ "max_heap_bytes": 200 << 20, "max_stack_bytes": 1 << 20, "max_execution_time_ms": 4000 });
    set_apply_script(
        &mut world,
        "const heap = []; for (let i = 0; i < 120; i++) heap.push(new Uint8Array(1 << 20).fill(1));
         put('made', 'size', String(heap.length));",
    );
    assert_eq!(world.propose_raw(0, "{}").unwrap()["proposalState"], "Failed");
    world.put_record("public:ccf.gov.js_runtime_options", &options);
    let done = world.propose_raw(0, "{}").unwrap();
    assert_eq!(done["proposalState"], "Accepted", "{done}");
    assert_eq!(world.raw("public:ccf.gov.made", "size").as_deref(), Some("120"));
}

pub(super) fn d39_scripts_see_request_signing_time() {
    let ballot = "export function vote () { return Date.now() === 1760000123000 }";
    let mut world = World::opened();
    let id = world.propose_open(0, &set_option_action());
    // In scripts, `Date` returns the signing time of the request being handled, so all ballots must carry the signing
    // time that the first ballot's script expects.
    world.set_time(1_760_000_123);
    world.vote(0, &id, ballot).unwrap();
    world.vote(1, &id, ACCEPT).unwrap();
    let decided = world.vote(2, &id, ACCEPT).unwrap();
    assert_eq!(decided["finalVotes"][world.member_id(0)], true, "{decided}");
}

pub(super) fn d41_endless_ballot_is_recorded_and_counts_as_failed() {
    let mut world = World::opened();
    let id = world.propose_open(0, &set_option_action());
    let kept = world.vote(1, &id, "export function vote () { while (true) {} }").unwrap();
    assert_eq!((&kept["ballotCount"], &kept["proposalState"]), (&json!(1), &json!("Open")));
    let started = std::time::Instant::now();
    world.vote(0, &id, ACCEPT).unwrap();
    let last = world.vote(2, &id, ACCEPT).unwrap();
    assert!(started.elapsed() < std::time::Duration::from_secs(2), "the endless ballot ran again");
    assert_eq!((&last["ballotCount"], &last["proposalState"]), (&json!(3), &json!("Open")));
    let record = world.record("public:ccf.gov.proposals_info", &id);
    let marked = &record["limited_ballots"][world.member_id(1)]["reason"];
    assert_eq!(marked, "Operation took too long to complete.");
}
