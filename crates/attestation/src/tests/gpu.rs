//! Tests for NVIDIA GPU reports: genuine reports on their own, and simulated reports attached to simulated or genuine
//! machine evidence.

use base64::prelude::*;
use rcgen::KeyUsagePurpose::{DigitalSignature, KeyAgreement};
use serde_json::{Value, json};

use super::{
    forge::{Authority, leaf},
    samples::{external_sample, one_in, split},
};
use crate::{
    Check, EvidenceKind, ParsedEvidence, Proven, Rejection, Result, Trail, Verifier,
    gpu::ReferenceManifest,
    policy::Policy,
    quote_nonce_of,
    simulated::{self, Gpu, TdxMachine},
};

/// The current time for simulated devices, in Unix seconds.
const NOW: i64 = 1_800_000_000;

/// The report data that the simulated machine's evidence is bound to.
const REPORT_DATA: [u8; 64] = [7; 64];

fn gpu() -> Gpu {
    let gpu = Gpu::new(NOW).unwrap();
    simulated::accept_root(&hex::encode(crypto::sha256(gpu.root().der())));
    gpu
}

fn verify(evidence: &dyn ParsedEvidence) -> Result<Proven> {
    let mut trail = Trail::new();
    let result = evidence.verify(&mut Verifier::new(0), &mut trail);
    let passed = trail.passed().len();
    assert_eq!(evidence.checks()[..passed], *trail.passed());
    if result.is_ok() {
        assert_eq!(passed, evidence.checks().len());
    }
    result
}

/// Returns the evidence of a simulated TDX guest with these GPU reports attached.
fn machine(gpus: &[Value]) -> Box<dyn ParsedEvidence> {
    with_references(gpus, &[])
}

fn with_references(gpus: &[Value], references: &[String]) -> Box<dyn ParsedEvidence> {
    let machine = TdxMachine::new(NOW).unwrap();
    simulated::accept_root(&hex::encode(crypto::sha256(machine.root().der())));
    let mut json = machine.evidence(&REPORT_DATA).unwrap().to_json();
    json["gpus"] = gpus.into();
    json["gpuReferences"] = references.into();
    let parsed = EvidenceKind::parse_any(json.to_string().as_bytes()).unwrap();
    assert_eq!(parsed.to_json()["gpus"][0]["evidence"], json["gpus"][0]["evidence"]);
    parsed
}

fn changed(entry: &Value, change: impl FnOnce(&mut Vec<u8>)) -> Value {
    let mut entry = entry.clone();
    let mut bytes = BASE64_STANDARD.decode(entry["evidence"].as_str().unwrap()).unwrap();
    change(&mut bytes);
    entry["evidence"] = BASE64_STANDARD.encode(bytes).into();
    entry
}

/// Returns a rejection caused by `check`, which must be a GPU-specific check.
pub(super) fn provoke(check: Check) -> Rejection {
    let nonce = quote_nonce_of(&REPORT_DATA);
    let mut gpu = gpu();
    let entry = gpu.evidence(&nonce).unwrap();
    let entry = match check {
        Check::GpuFormat => changed(&entry, |bytes| bytes.truncate(100)),
        Check::GpuChain => Gpu::new(NOW).unwrap().evidence(&nonce).unwrap(),
        Check::GpuSignature => changed(&entry, |bytes| bytes[10] ^= 1),
        Check::GpuFirmware => {
            gpu.firmware = [1; 48];
            gpu.evidence(&nonce).unwrap()
        }
        Check::GpuReferences => {
            let references = gpu.references().unwrap().map(|text| text.replace("590.12", "590.13"));
            return verify(&*with_references(&[entry], &references)).unwrap_err();
        }
        _ => gpu.evidence(&[1; 32]).unwrap(),
    };
    verify(&*machine(&[entry])).unwrap_err()
}

#[test]
fn gpu_report_is_bound_to_machine_key_or_nonce() {
    let gpu = gpu();
    let of = |nonce: &[u8; 32]| verify(&*machine(&[gpu.evidence(nonce).unwrap()]));
    for nonce in [quote_nonce_of(&REPORT_DATA), [7; 32]] {
        let claims = of(&nonce).unwrap().claims;
        assert_eq!((&claims["tdx-gpu-count"], &claims["tdx-gpu-model"]), (&json!(1), &json!("SIM100")));
        assert_eq!(claims["tdx-gpu-measurement0"], "01".repeat(48));
        let mrtd = "ab".repeat(48);
        let policy = json!({"tdx-gpu-driver": ["590.12"], "tdx-mrtd": [mrtd], "tdx-tcb-status": ["UpToDate"]});
        assert!(Policy::from_json(policy.as_object().unwrap()).unwrap().is_met(&claims));
    }
    assert_eq!(of(&[8; 32]).unwrap_err().check, Check::GpuNonce);
    // Other kinds of evidence expose the same GPU claims under their own prefix, such as `container-gpu-driver` for
    // `tdx-gpu-driver`.
    let genuine = super::samples::json("caci/encryption/attestation.json");
    let mut container = genuine["report"]["snpCACI"].clone();
    let key = genuine["publicKey"].as_str().unwrap().as_bytes();
    let nonce = quote_nonce_of(&crate::report_data_of(key, None));
    container["gpus"] = json!([gpu.evidence(&nonce).unwrap()]);
    let evidence = EvidenceKind::parse_any(container.to_string().as_bytes()).unwrap();
    assert_eq!(verify(&*evidence).unwrap().claims["container-gpu-driver"], "590.12");
}

#[test]
fn policy_can_list_permitted_gpus() {
    let claims = |gpu: &Gpu| verify(&*machine(&[gpu.evidence(&[7; 32]).unwrap()])).unwrap().claims;
    let listed = gpu();
    let policy = json!({
        "tdx-gpu-ueid": [claims(&listed)["tdx-gpu-ueid"]], "tdx-mrtd": ["ab".repeat(48)], "tdx-tcb-status": ["UpToDate"],
    });
    let policy = Policy::from_json(policy.as_object().unwrap()).unwrap();
    assert!(policy.is_met(&claims(&listed)));
    assert!(!policy.is_met(&claims(&gpu())));
}

#[test]
fn untrusted_gpu_with_accepted_root_appended_is_rejected() {
    let trusted = gpu();
    let failed_check = |gpu: &Gpu, kept: usize| {
        let mut entry = gpu.evidence(&[7; 32]).unwrap();
        let pem = BASE64_STANDARD.decode(entry["certificate"].as_str().unwrap()).unwrap();
        let chain = split(&String::from_utf8(pem).unwrap())[..kept].concat() + &trusted.root().to_pem();
        entry["certificate"] = BASE64_STANDARD.encode(chain).into();
        verify(&*machine(&[entry])).err().map(|why| why.check)
    };
    assert_eq!(failed_check(&trusted, 2), None);
    // The accepted root either replaces the GPU's own root or follows it.
    for kept in [2, 3] {
        assert_eq!(failed_check(&Gpu::new(NOW).unwrap(), kept), Some(Check::GpuChain));
    }
}

#[test]
fn reference_values_need_signing_certificate_under_accepted_root() {
    let root = Authority::root("root", 0);
    simulated::accept_root(&root.certificate.id());
    let [template, _] = gpu().references().unwrap();
    let (head, _) = template.split_once("<ds:SignatureValue>").unwrap();
    let signed = &head[head.find("<ds:SignedInfo").unwrap()..];
    let failed_check = |publisher: &Authority| {
        let signature = BASE64_STANDARD.encode(publisher.key.sign(signed.as_bytes()).unwrap());
        let [publisher, root] = [publisher, &root].map(|link| BASE64_STANDARD.encode(link.certificate.der()));
        let manifest = format!(
            "{head}<ds:SignatureValue>{signature}</ds:SignatureValue><ds:KeyInfo><ds:X509Data>\
             <ds:X509Certificate>{publisher}</ds:X509Certificate><ds:X509Certificate>{root}</ds:X509Certificate>\
             </ds:X509Data></ds:KeyInfo></ds:Signature></SoftwareIdentity>"
        );
        ReferenceManifest::verify(&manifest).err().map(|why| why.check)
    };
    assert_eq!(failed_check(&root.issue(leaf(DigitalSignature))), None);
    assert_eq!(failed_check(&root.issue(leaf(KeyAgreement))), Some(Check::GpuReferences));
    let foreign = Authority::root("root", 0).issue(leaf(DigitalSignature));
    assert_eq!(failed_check(&foreign), Some(Check::GpuReferences));
}

#[test]
fn duplicate_gpu_is_rejected() {
    let gpu = gpu();
    let reports = [(); 2].map(|()| gpu.evidence(&[7; 32]).unwrap());
    assert_eq!(verify(&*machine(&reports)).unwrap_err().check, Check::GpuChain);
    let others = [(); 2].map(|()| self::gpu().evidence(&[7; 32]).unwrap());
    assert_eq!(verify(&*machine(&others)).unwrap().claims["tdx-gpu-count"], 2);
}

#[test]
fn bit_flip_in_gpu_report_fails_corresponding_check() {
    let entry = gpu().evidence(&[7; 32]).unwrap();
    let length = BASE64_STANDARD.decode(entry["evidence"].as_str().unwrap()).unwrap().len();
    // Flip bits in only a sample of the GPU report's bytes, because each attempt needs several signature operations.
    for at in (0..length).step_by(one_in(31)) {
        let changed = changed(&entry, |bytes| bytes[at] ^= 1 << (at % 8));
        let evidence = EvidenceKind::parse_raw(json!([changed]).to_string().as_bytes(), None).unwrap().unwrap();
        let check = verify(&*evidence).unwrap_err().check;
        assert!([Check::GpuFormat, Check::GpuSignature].contains(&check), "byte {at}: {check}");
        assert!(at < length - 96 || check == Check::GpuSignature, "byte {at}: {check}");
    }
}

#[test]
fn measurements_are_compared_with_reference_values() {
    let gpu = gpu();
    let entry = gpu.evidence(&[7; 32]).unwrap();
    let claims = |references: &[String]| {
        let proven = verify(&*with_references(std::slice::from_ref(&entry), references)).unwrap();
        let of = |name: &str| proven.claims.get(&format!("tdx-gpu-{name}")).cloned().unwrap_or_default();
        json!([of("measres"), of("differences"), of("secboot"), of("dbgstat")])
    };
    let [driver, firmware] = gpu.references().unwrap();
    let published = json!(["success", "", true, "disabled"]);
    assert_eq!(claims(&[driver.clone(), firmware.clone()]), published);
    let unchecked = |references: &[String]| with_references(std::slice::from_ref(&entry), references).unchecked().len();
    let both = [driver.clone(), firmware.clone()];
    let half = std::slice::from_ref(&driver);
    assert_eq!([unchecked(&both), unchecked(half), unchecked(&[])], [2, 3, 3]);
    let of_another_board = gpu.sign_reference_values("96.00.A5.00.01", 15..17).unwrap();
    assert_eq!(claims(&[driver.clone(), of_another_board.clone()]), json!(["fail", "15", null, null]));
    assert_eq!(claims(&[of_another_board, firmware, driver.clone()]), published, "one of them fits");
    assert_eq!(claims(&[driver]), json!([null, null, null, null]), "nothing is known of the firmware");
}

#[test]
fn reported_security_version_must_meet_minimum() {
    let mut gpu = gpu();
    for (version, result, differences) in [(2, "success", ""), (1, "fail", "4133")] {
        gpu.security_version = Some(version);
        let entry = gpu.evidence(&[7; 32]).unwrap();
        let claims = verify(&*with_references(&[entry], &gpu.references().unwrap())).unwrap().claims;
        assert_eq!(claims["tdx-gpu-driver"], "590.12");
        assert_eq!(claims["tdx-gpu-measres"], result);
        assert_eq!(claims["tdx-gpu-differences"], differences);
    }
    // If the reference values set a minimum security version, a driver that reports no version must not pass.
    let references = gpu.references().unwrap();
    gpu.security_version = None;
    let entry = gpu.evidence(&[7; 32]).unwrap();
    let claims = verify(&*with_references(&[entry], &references)).unwrap().claims;
    assert_eq!(claims["tdx-gpu-differences"], "4133");
}

#[test]
fn modified_reference_values_are_rejected() {
    let gpu = gpu();
    let entry = gpu.evidence(&[7; 32]).unwrap();
    let [driver, _] = gpu.references().unwrap();
    let signed = driver.find("<ds:Signature").unwrap();
    for at in (0..signed).step_by(211 * one_in(3)) {
        let mut changed = driver.clone().into_bytes();
        changed[at] ^= 1;
        let changed = String::from_utf8(changed).unwrap();
        let refused = verify(&*with_references(std::slice::from_ref(&entry), &[changed])).unwrap_err();
        assert_eq!(refused.check, Check::GpuReferences, "byte {at}");
    }
    // XML changes that the signature does not cover, such as comments, are ignored.
    let beside = driver.replace("<Payload>", "<!-- --><Payload>").replace("></Meta>", "/>");
    verify(&*with_references(&[entry], &[beside])).unwrap();
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/nvidia"]
fn genuine_measurements_match_reference_values() {
    let expected = external_sample("nvidia/expected.json");
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    let read = |name: &str| String::from_utf8(external_sample(&format!("nvidia/{name}"))).unwrap();
    for (name, values) in expected["rims"].as_object().unwrap() {
        let found = ReferenceManifest::verify(&read(&format!("rim/{name}")));
        let is_signed = values["digest"] == true && values["signature"] == true;
        assert_eq!(found.is_ok(), is_signed, "{name}: {found:?}");
        let active = found.map(|found| found.measurements.into_keys().collect::<Vec<u16>>());
        assert!(active.is_err() || json!(active.unwrap()) == values["active"], "{name}");
    }
    let report = hex::decode(read("nvidia-hopperAttestationReport.txt").trim()).unwrap();
    let report = json!({
        "evidence": BASE64_STANDARD.encode(report), "certificate": BASE64_STANDARD.encode(read("hopper_cert_chain_case1.txt")),
    });
    let references = ["DRIVER_GH100_550.90.07", "VBIOS_1010_0200_882_96009F0001"];
    let references = references.map(|name| read(&format!("rim/NV_GPU_{name}.xml"))).concat();
    let evidence = EvidenceKind::parse_raw(json!([report]).to_string().as_bytes(), Some(references.as_bytes()));
    let claims = verify(&*evidence.unwrap().unwrap()).unwrap().claims;
    assert_eq!((&claims["gpu-measres"], &claims["gpu-differences"]), (&json!("success"), &json!("")));
    assert_eq!(
        claims["gpu-ueid"], "478176379286082186618948445787393647364802107249",
        "as in the token of NVIDIA's verifier"
    );
}

#[test]
fn gpus_are_rejected_for_evidence_kinds_without_gpu_claims() {
    let nitro = simulated::NitroMachine::new(NOW).unwrap().evidence(&REPORT_DATA).unwrap();
    let mut json = nitro.to_json();
    json["gpus"] = json!([gpu().evidence(&[7; 32]).unwrap()]);
    let refused = EvidenceKind::parse_any(json.to_string().as_bytes()).unwrap_err();
    assert!(refused.found.contains("in evidence from AWS Nitro Enclaves"), "{refused}");
    json["gpus"] = Value::Null;
    assert!(EvidenceKind::parse_any(json.to_string().as_bytes()).is_ok());
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/nvidia"]
fn genuine_gpus_and_switches_verify() {
    let expected = external_sample("nvidia/expected.json");
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    for (name, devices) in expected["evidence"].as_object().unwrap() {
        let devices = devices.as_array().unwrap();
        let list: Value = serde_json::from_slice(&external_sample(&format!("nvidia/{name}"))).unwrap();
        let list = if list.is_array() { list } else { json!([list]) };
        for (entry, device) in list.as_array().unwrap().iter().zip(devices) {
            let one = EvidenceKind::parse_raw(json!([entry]).to_string().as_bytes(), None).unwrap().unwrap();
            let result = verify(&*one);
            if device["signature"] == false {
                assert_eq!(result.unwrap_err().check, Check::GpuSignature, "{name}");
                continue;
            }
            let claims = result.unwrap_or_else(|why| panic!("{name}: {why}")).claims;
            if device["driver"].is_null() {
                assert_eq!((&claims["gpu-count"], &claims["gpu-switches"]), (&json!(0), &json!(1)));
                continue;
            }
            assert_eq!(claims["gpu-driver"], device["driver"], "{name}");
            assert_eq!(claims["gpu-vbios"], device["vbios"], "{name}");
            assert_eq!(claims["gpu-board"], device["board"], "{name}");
            assert!(claims.contains_key("gpu-measurement63"));
        }
        if devices.iter().all(|device| device["signature"] == true) {
            let all = EvidenceKind::parse_raw(list.to_string().as_bytes(), None).unwrap().unwrap();
            let count = devices.iter().filter(|device| !device["driver"].is_null()).count();
            assert_eq!(verify(&*all).unwrap().claims["gpu-count"], json!(count), "{name}");
            let output = json!({ "evidences": list, "result_code": 0 }).to_string();
            let of_tool = EvidenceKind::parse_any(output.as_bytes());
            assert_eq!(of_tool.map_or(0, |evidence| evidence.checks().len()), all.checks().len(), "{name}");
        }
    }
}
