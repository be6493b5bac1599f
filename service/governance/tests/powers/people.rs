//! Test fixtures: members, nodes, certificates and keys.

use std::{collections::BTreeMap, sync::OnceLock};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Certificate, Curve, PublicKey, SigningKey, issue};
use sandbox::DEFAULT_CONSTITUTION;
use serde_json::{Value, json};

pub(crate) const VALIDITY: issue::Validity = issue::Validity { from: 1_700_000_000, days: 365 };
pub(crate) const MEASUREMENT: &str = "Insecure hard-coded virtual measurement v1";
/// Names of the non-voting members.
pub(crate) const NON_VOTING: [&str; 5] = ["oper", "boss", "reco", "cgso", "cont"];

/// Name of a voting member that is added only after the service is created.
pub(crate) const LATE_MEMBER: &str = "carol";

pub(crate) struct TestMember {
    pub(crate) id: String,
    pub(crate) key: SigningKey,
    pub(crate) certificate: String,
    pub(crate) data: Value,
    pub(crate) has_share: bool,
}

/// A test node, either pending or trusted.
pub(crate) struct TestNode {
    pub(crate) id: String,
    pub(crate) info: Value,
    pub(crate) certificate: String,
    /// The claims that the service has verified, if any.
    pub(crate) claims: Option<Value>,
}

pub(crate) struct TestFixtures {
    pub(crate) members: BTreeMap<&'static str, TestMember>,
    pub(crate) machines: BTreeMap<&'static str, TestNode>,
    pub(crate) encryption_key: String,
    pub(crate) service_key: SigningKey,
    pub(crate) service_certificate: String,
    /// Values for the placeholders in `powers.tsv`.
    pub(crate) values: BTreeMap<String, Value>,
}

/// Returns the fixtures shared by all tests.
pub(crate) fn people() -> &'static TestFixtures {
    static PEOPLE: OnceLock<TestFixtures> = OnceLock::new();
    PEOPLE.get_or_init(TestFixtures::new)
}

impl TestFixtures {
    fn new() -> Self {
        let service_key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = issue::service_certificate(&service_key, "CCF Service", VALIDITY).unwrap();
        let mut new = Self {
            members: members(),
            machines: machines(),
            encryption_key: crypto::wrap::generate_rsa_pair().unwrap().0,
            service_key,
            service_certificate: certificate.to_pem(),
            values: BTreeMap::new(),
        };
        new.values = new.values();
        new
    }

    fn values(&self) -> BTreeMap<String, Value> {
        let mut values: BTreeMap<String, Value> = BTreeMap::new();
        for (name, person) in &self.members {
            values.insert((*name).into(), json!(person.id));
            values.insert(format!("{name}.pem"), json!(person.certificate));
        }
        for (name, machine) in &self.machines {
            values.insert((*name).into(), json!(machine.id));
        }
        for (name, digit) in [("nobody", "0"), ("hash1", "1"), ("hash2", "2")] {
            values.insert(name.into(), json!(digit.repeat(64)));
        }
        for (name, digit) in [("measurement1", "1"), ("measurement2", "2")] {
            values.insert(name.into(), json!(digit.repeat(96)));
        }
        values.insert("constitution".into(), json!(format!("{DEFAULT_CONSTITUTION}\n")));
        values.insert("key".into(), json!(self.encryption_key));
        values.insert("service.pem".into(), json!(self.service_certificate));
        values.insert("earlier.pem".into(), json!(self_signed("earlier service").1.to_pem()));
        values.extend(certificates());
        values.extend(key_sets());
        values
    }
}

fn members() -> BTreeMap<&'static str, TestMember> {
    let all = json!({
        "isOperator": true,
        "isRecoveryOperator": true,
        "cgsRoles": { "cgsOperator": "true", "contractOperator": "true" },
    });
    let roles = [
        ("alice", json!({ "identifier": "alice" }), true),
        ("bob", json!({ "identifier": "bob" }), true),
        (LATE_MEMBER, json!({ "identifier": LATE_MEMBER }), false),
        ("oper", json!({ "isOperator": true }), false),
        ("boss", json!({ "isOperator": true }), false),
        ("reco", json!({ "isRecoveryOperator": true }), true),
        ("cgso", json!({ "cgsRoles": { "cgsOperator": "true" } }), false),
        ("cont", json!({ "cgsRoles": { "contractOperator": "true" } }), true),
        ("zoe", all, false),
    ];
    roles.into_iter().map(|(name, data, has_share)| (name, person(name, data, has_share))).collect()
}

fn person(name: &str, data: Value, has_share: bool) -> TestMember {
    let (key, certificate) = self_signed(name);
    TestMember { id: certificate.id(), key, certificate: certificate.to_pem(), data, has_share }
}

fn self_signed(name: &str) -> (SigningKey, Certificate) {
    let key = SigningKey::generate(Curve::P384).unwrap();
    let certificate = issue::self_signed(&key, name, &[], VALIDITY).unwrap();
    (key, certificate)
}

fn certificates() -> BTreeMap<String, Value> {
    let [new, roots, spare, user] = ["new", "roots", "spare", "user"].map(|name| self_signed(name).1);
    BTreeMap::from([
        ("user".into(), json!(user.id())),
        ("user.pem".into(), json!(user.to_pem())),
        ("new.pem".into(), json!(new.to_pem())),
        ("roots.pem".into(), json!(roots.to_pem())),
        ("roots+new.pem".into(), json!(format!("{}{}", roots.to_pem(), new.to_pem()))),
        ("spare.pem".into(), json!(spare.to_pem())),
    ])
}

fn key_sets() -> BTreeMap<String, Value> {
    let key = |kid: &str| json!({ "kid": kid, "kty": "EC", "x5c": [STANDARD.encode(self_signed(kid).1.der())] });
    let k1 = key("k1");
    let k2 = key("k2");
    let new = key("new");
    let forged = key("k2");
    let mut abroad = k2.clone();
    abroad["issuer"] = json!("https://auto.example");
    let set = |keys: &[&Value]| json!({ "keys": keys });
    BTreeMap::from([
        ("jwks.k1".into(), set(&[&k1])),
        ("jwks.k2".into(), set(&[&k2])),
        ("jwks.new".into(), set(&[&new])),
        ("jwks.k2+new".into(), set(&[&k2, &new])),
        ("jwks.k2 forged".into(), set(&[&forged])),
        ("jwks.k2 for auto".into(), set(&[&abroad])),
    ])
}

fn machines() -> BTreeMap<&'static str, TestNode> {
    const OWN: &str = "a measurement of my own";
    let unprotected = |host_data: &str, measurement: &str| {
        Some(json!({ "host_data": host_data, "measurement": measurement, "platform": "virtual" }))
    };
    let good = || unprotected("aa", MEASUREMENT);
    BTreeMap::from([
        ("first", machine("Trusted", None, |key| virtual_evidence(key, "aa", MEASUREMENT))),
        ("node", machine("Trusted", good(), |key| virtual_evidence(key, "aa", MEASUREMENT))),
        ("passing", machine("Pending", good(), |key| virtual_evidence(key, "aa", MEASUREMENT))),
        (
            "other-host-data",
            machine("Pending", unprotected("bb", MEASUREMENT), |key| virtual_evidence(key, "bb", MEASUREMENT)),
        ),
        ("other-measurement", machine("Pending", unprotected("aa", OWN), |key| virtual_evidence(key, "aa", OWN))),
        ("no-evidence", machine("Pending", None, |_| evidence("Insecure_Virtual", ""))),
        ("mislabelled", machine("Pending", None, |key| evidence("AMD_SEV_SNP_v1", &quote(key, "aa", MEASUREMENT)))),
        ("snp", machine("Pending", Some(genuine_claims()), |_| genuine())),
    ])
}

/// Creates a test node with a new key, using `evidence` to build the evidence for that key.
fn machine(status: &str, claims: Option<Value>, evidence: impl Fn(&PublicKey) -> Value) -> TestNode {
    let (key, certificate) = self_signed("CN=CCF Node");
    let public = key.public();
    let address = json!({ "bind_address": "127.0.0.1:0", "published_address": "127.0.0.1:8000" });
    let info = json!({
        "certificate_signing_request": issue::signing_request(&key, "CN=CCF Node", &[]).unwrap(),
        "node_to_node_interface": address,
        "public_key": public.to_pem(),
        "quote_info": evidence(public),
        "rpc_interfaces": { "primary_rpc_interface": address },
        "status": status,
    });
    TestNode { id: hex::encode(crypto::sha256(public.spki_der())), info, certificate: certificate.to_pem(), claims }
}

fn evidence(format: &str, quote: &str) -> Value {
    json!({ "endorsements": "", "format": format, "quote": quote })
}

/// Returns virtual-platform evidence for `key`.
fn virtual_evidence(key: &PublicKey, host_data: &str, measurement: &str) -> Value {
    evidence("Insecure_Virtual", &quote(key, host_data, measurement))
}

fn quote(key: &PublicKey, host_data: &str, measurement: &str) -> String {
    let report_data = STANDARD.encode(crypto::sha256(key.spki_der()));
    STANDARD
        .encode(json!({ "host_data": host_data, "measurement": measurement, "report_data": report_data }).to_string())
}

/// Returns the claims in the evidence returned by [`genuine`].
fn genuine_claims() -> Value {
    let report = STANDARD.decode(genuine()["quote"].as_str().unwrap()).unwrap();
    json!({
        "cpuid": "00a00f11",
        "host_data": hex::encode(&report[0xc0..0xe0]),
        "measurement": hex::encode(&report[0x90..0xc0]),
        "platform": "snp",
        "tcb_version": "db18000000000004",
    })
}

/// Returns genuine evidence from a container whose policy is not listed in the join policy.
fn genuine() -> Value {
    let sample = include_str!("../../../../tests/data/attestation/caci/encryption/attestation.json");
    let sample: Value = serde_json::from_str(sample).unwrap();
    let report = &sample["report"]["snpCACI"];
    json!({
        "endorsements": report["platformCertificates"],
        "format": "AMD_SEV_SNP_v1",
        "quote": report["attestation"],
        "uvm_endorsements": report["uvmEndorsements"],
    })
}
