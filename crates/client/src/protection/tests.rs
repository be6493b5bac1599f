use attestation::{Proven, Trail, snp::Report, uvm};
use base64::prelude::*;
use connection::node_attestation::verify_report;
use serde_json::{Value, json};

use super::{
    Protection::{MemoryEncrypted, ProgramAttested},
    *,
};
use crate::{Action, Quote};

/// The ID of the key in the recorded evidence, and the digest of that key's PEM file, which the evidence binds.
const RECORDED_NODE_ID: &str = "ef6dada6f58a9773adc0e1a9a748c663e7376c723ce55c1d419f7fb49a13eaa5";
const BOUND_ID: &str = "33e5dcd4b0ed8556b2420998a7e0832dfcc0343f6691229bae5e54ae5e234f87";

const POLICY: &str = "abababababababababababababababababababababababababababababababab";

/// Returns genuine evidence from an Azure container with an allow-all policy.
fn recorded_quote() -> Quote {
    let file = std::fs::read("../../tests/data/attestation/caci/signing/attestation.json").unwrap();
    let file: Value = serde_json::from_slice(&file).unwrap();
    let report = &file["report"]["snpCACI"];
    let quote = json!({
        "format": "AMD_SEV_SNP_v1", "node_id": "", "raw": report["attestation"],
        "endorsements": report["platformCertificates"], "uvm_endorsements": report["uvmEndorsements"],
    });
    serde_json::from_value(quote).unwrap()
}

/// Returns the result of verifying the recorded evidence, with [`POLICY`] as its host data.
fn verified_container() -> Proven {
    let quote = recorded_quote();
    let mut proven = verify_report(&quote).unwrap();
    let mut report = BASE64_STANDARD.decode(quote.raw).unwrap();
    report[0xc0..0xe0].fill(0xab);
    proven.snp.as_mut().unwrap().report = Report::parse(&report, &mut Trail::new()).unwrap();
    proven
}

fn trusting(measurements: &[&str], host_data: &[&str]) -> TrustedPrograms {
    let image = |measurement: &&str| TrustedImage {
        measurement: (*measurement).to_owned(),
        version: "1.0.0".into(),
        processors: 2,
        build: String::new(),
        manifest_digest: String::new(),
        runs_aml: false,
    };
    TrustedPrograms {
        images: measurements.iter().map(image).collect(),
        host_data: host_data.iter().map(|digest| (*digest).to_owned()).collect(),
    }
}

#[test]
fn container_is_attested_only_with_microsoft_endorsement_and_own_host_data() {
    let level = |proven: &Proven, host_data: &[&str]| {
        NodeProtection::from_verified(BOUND_ID, proven, &trusting(&[], host_data)).level
    };
    let container = verified_container();
    assert_eq!(level(&container, &[POLICY]), ProgramAttested);
    assert_eq!(level(&container, &[]), MemoryEncrypted);
    assert_eq!(level(&container, &[&"cd".repeat(32)]), MemoryEncrypted);
    let changes: [fn(&mut Proven); 3] = [
        |proven| proven.uvm = None,
        |proven| proven.uvm.as_mut().unwrap().did = "did:x509:0:sha256:host::subject:CN:host".into(),
        |proven| proven.uvm.as_mut().unwrap().feed = "Other".into(),
    ];
    for change in changes {
        let mut other = container.clone();
        change(&mut other);
        assert_eq!(level(&other, &[POLICY]), MemoryEncrypted);
    }
    let allow_all = verify_report(&recorded_quote()).unwrap();
    assert_eq!(level(&allow_all, &ALLOW_ALL_HOST_DATA), MemoryEncrypted);
}

#[test]
fn recorded_invalid_and_virtual_evidence_gives_no_protection() {
    let genuine = recorded_quote();
    let measurement = hex::encode(verify_report(&genuine).unwrap().snp.unwrap().report.measurement());
    let trusted = trusting(&[&measurement], &ALLOW_ALL_HOST_DATA);
    let level = |id: &str, quote: &Quote| NodeProtection::evaluate(id, quote, &trusted).level;
    assert_eq!(level(BOUND_ID, &genuine), ProgramAttested);
    assert_eq!(level(RECORDED_NODE_ID, &genuine), Protection::None);
    let mut report = BASE64_STANDARD.decode(&genuine.raw).unwrap();
    report[0xc0] ^= 1;
    let raw = BASE64_STANDARD.encode(report);
    assert_eq!(level(BOUND_ID, &Quote { raw, ..genuine.clone() }), Protection::None);
    let format = "Insecure_Virtual".to_owned();
    assert_eq!(level(BOUND_ID, &Quote { format, ..genuine }), Protection::None);
}

#[test]
fn join_policy_limits_level_to_weakest_admitted_node() {
    let microsoft = json!({ uvm::AZURE_ISSUER: { uvm::AZURE_FEED: {"svn": "100"} } });
    let trusted = trusting(&["image"], &[POLICY, ALLOW_ALL_HOST_DATA[0]]);
    let levels = |policy: Value| -> Vec<Protection> {
        let limits = AdmittedNodes::from_join_policy(&policy).limits(&trusted);
        limits.iter().map(|limit| limit.level).collect()
    };
    for harmless in [
        json!({"measurements": ["image"], "hostData": {"any": ""}, "joinProgram": "export"}),
        json!({"measurements": ["image"], "hostData": {POLICY: ""}, "uvmEndorsements": microsoft}),
    ] {
        assert_eq!(levels(json!({ "snp": harmless })), [], "{harmless}");
    }
    for permissive in [
        json!({"measurements": ["image", "other"]}),
        json!({"hostData": {POLICY: "", "other": ""}, "uvmEndorsements": microsoft}),
        json!({"hostData": {ALLOW_ALL_HOST_DATA[0]: ""}, "uvmEndorsements": microsoft}),
        json!({"hostData": {POLICY: ""}, "uvmEndorsements": microsoft, "joinProgram": "export"}),
        json!({"hostData": {POLICY: ""}, "uvmEndorsements": {"did:x509:host": {uvm::AZURE_FEED: {}}}}),
    ] {
        assert_eq!(levels(json!({ "snp": permissive })), [MemoryEncrypted], "{permissive}");
    }
    assert_eq!(levels(json!({"virtual": {"measurements": ["any"]}})), [Protection::None]);
}

#[test]
fn values_removed_from_join_policy_are_restored() {
    let microsoft = json!({ uvm::AZURE_ISSUER: { uvm::AZURE_FEED: {"svn": "100"} } });
    let policy = json!({"snp": {"hostData": {POLICY: ""}, "uvmEndorsements": microsoft}});
    for (name, args, limits) in [
        ("remove_snp_measurement", json!({"measurement": "other"}), 1),
        ("remove_snp_measurement", json!({"measurement": "image"}), 0),
        ("remove_snp_host_data", json!({"host_data": "other"}), 1),
        ("remove_snp_uvm_endorsement", json!({"did": "did", "feed": "feed"}), 1),
        ("remove_node_join_policy", Value::Null, 1),
        ("remove_node", json!({"node_id": "other"}), 0),
    ] {
        let mut admitted = AdmittedNodes::from_join_policy(&policy);
        admitted.restore(&Action { name: name.into(), args: Some(args) });
        assert_eq!(admitted.limits(&trusting(&["image"], &[POLICY])).len(), limits, "{name}");
    }
}

#[test]
fn service_has_level_of_weakest_node_or_limit() {
    let attested = NodeProtection::from_verified(BOUND_ID, &verified_container(), &trusting(&[], &[POLICY]));
    let service = ServiceProtection::new(vec![attested.clone()], Vec::new());
    assert_eq!(service.level, ProgramAttested);
    let limited = service.with_limit(ProtectionLimit::new(MemoryEncrypted, "a limit"));
    assert_eq!((limited.level, limited.explanation().as_str()), (MemoryEncrypted, "a limit"));
    let weak = ["a", "b"].map(|id| NodeProtection::unprotected(id, "weak"));
    let mixed = ServiceProtection::new([attested].into_iter().chain(weak).collect(), limited.limits);
    assert_eq!((mixed.level, mixed.explanation().as_str()), (Protection::None, "node a, node b: weak"));
    assert_eq!(ServiceProtection::new(Vec::new(), Vec::new()).level, Protection::None);
}
