use super::*;
use crate::{
    BindingError, EvidenceKind,
    policy::Policy,
    quote_nonce_of,
    simulated::{self, Gpu},
    tests::{
        machine::machine_binding,
        samples::{external_sample, machine},
    },
};

const KEY: &[u8] = b"a public key";

fn verify(json: &Value) -> Result<Proven> {
    let evidence = EvidenceKind::parse_any(json.to_string().as_bytes())?;
    let evidence = Platform::SnpCvm.kind().parse(evidence.to_json())?;
    let mut trail = Trail::new();
    let proven = evidence.verify(&mut Verifier::new(0), &mut trail)?;
    assert_eq!(evidence.checks(), trail.passed());
    Ok(proven)
}

fn document(gpu_count: u64) -> Value {
    json!({"version": 1, "reportData": base64(report_data_of(KEY, None)), "gpuCount": gpu_count})
}

fn gpu() -> Gpu {
    let gpu = Gpu::new(1_800_000_000).unwrap();
    simulated::accept_root(&hex::encode(sha256(gpu.root().der())));
    gpu
}

fn proven_machine() -> Proven {
    machine().verify(&mut Verifier::new(0), &mut Trail::new()).unwrap()
}

/// Verifies a document and GPUs beside the genuine flat sample, as if its user data were the document's hash.
fn verify_as_bound(document: &str, gpus: Option<Gpus>, quoted: &[u8]) -> Result<Proven> {
    let mut proven = proven_machine();
    let user_data = hex::encode_upper(report_data_of(document.as_bytes(), None));
    proven.bound = Bound::for_cvm(Some(&user_data), quoted);
    let machine = Cvm { nonce: quoted.to_vec(), ..machine() };
    let evidence = NestedCvm { machine, document: document.into(), gpus };
    evidence.verify_attachments(proven, &mut Trail::new())
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/cvm/nested"]
fn genuine_evidence_binds_key_through_its_document() {
    let sample: Value = serde_json::from_slice(&external_sample("cvm/nested/attestation.json")).unwrap();
    check_binding_through_document(&sample, "pcr4", &json!("q2E0ay/lOjzmOOyxhvVYDbv3vVIp0mGAeumf2LzoGU4="));
}

#[test]
fn simulated_evidence_binds_key_through_its_document() {
    let key = "the bound key";
    let mut document = document(0);
    document["reportData"] = base64(report_data_of(key.as_bytes(), None));
    let document = document.to_string();
    let machine = machine_binding(document.as_bytes());
    let evidence = json!({"vtpm": machine.to_json(), "userDataDocument": base64(document)});
    let sample = json!({"publicKey": key, "report": {"snpCvm": evidence}});
    check_binding_through_document(&sample, "pcr9", &base64(machine.pcrs[&9]));
}

fn check_binding_through_document(sample: &Value, register: &str, measurement: &Value) {
    let key = sample["publicKey"].as_str().unwrap().as_bytes();
    let proven = verify(sample).unwrap();
    assert_eq!(proven.bound.check_key(key), Ok(()));
    assert_eq!(proven.bound.check_key(KEY), Err(BindingError::UserData));
    let is_met = |policy: Value| Policy::from_json(policy.as_object().unwrap()).unwrap().is_met(&proven.claims);
    assert!(is_met(json!({"gpuCount": [0], register: [measurement]})));
    assert!(!is_met(json!({"gpuCount": [1]})) && !is_met(json!({"gpuSecureBoot": [true]})));

    let mut evidence = sample["report"]["snpCvm"].clone();
    let stripped = verify(&evidence["vtpm"]).unwrap();
    assert_eq!(stripped.bound.check_key(key), Err(BindingError::UserData));
    assert!(stripped.identity != proven.identity && !stripped.claims.contains_key(GPU_COUNT));
    evidence["userDataDocument"] = base64(document(0).to_string());
    assert_eq!(verify(&evidence).unwrap_err().check, Check::CvmUserData);
}

#[test]
fn nested_evidence_without_document_proves_what_the_flat_form_proves() {
    let mut evidence = json!({"vtpm": machine().to_json(), "gpu": null, "gpuCount": 1, "gpuSecureBoot": true});
    assert_eq!(verify(&evidence).unwrap(), proven_machine());
    evidence["gpu"] = json!({"evidences": [gpu().evidence(&[0; 32]).unwrap()]});
    assert_eq!(verify(&evidence).unwrap_err().check, Check::DocumentFormat);
}

#[test]
fn bound_document_must_be_well_formed() {
    let good = document(0).to_string();
    assert_eq!(verify_as_bound(&good, None, b"n").unwrap().bound.check_key(KEY), Ok(()));
    for bad in [
        good.replace(r#""version":1"#, r#""version":2"#),
        good.replace(r#""gpuCount":0"#, r#""gpuCount":-1"#),
        good.replace(r#""gpuCount":0"#, r#""gpuCount":1,"gpuCount":0"#),
        json!({"version": 1, "reportData": base64([0; 32]), "gpuCount": 0}).to_string(),
        "[]".to_owned(),
    ] {
        assert_eq!(verify_as_bound(&bad, None, b"n").unwrap_err().check, Check::CvmUserData, "{bad}");
    }
}

#[test]
fn d28_quote_must_cover_nonce_in_document() {
    let report_data = report_data_of(KEY, Some(&[7; 32]));
    let fresh = json!({"version": 1, "reportData": base64(report_data), "gpuCount": 0}).to_string();
    let check = |quoted: &[u8]| {
        let proven = verify_as_bound(&fresh, None, quoted).unwrap();
        proven.bound.check_key_and_nonce(KEY, Some(&[7; 32]))
    };
    assert_eq!(check(&quote_nonce_of(&report_data)), Ok(()));
    assert_eq!(check(b"an earlier boot"), Err(BindingError::Quote));
}

#[test]
fn gpu_claims_come_only_from_verified_reports() {
    let report_data = proven_machine().snp.unwrap().report.report_data();
    let nonce = report_data.first_chunk::<32>().unwrap();
    let gpu = gpu();
    let report = gpu.evidence(nonce).unwrap();
    let references = json!(gpu.references().unwrap());
    let verify = |count: u64, reports: Value, references: &Value| {
        let gpus = (!reports.is_null()).then(|| Gpus::parse(reports, references.clone()).unwrap());
        let proven = verify_as_bound(&document(count).to_string(), gpus, b"n").map_err(|why| why.check)?;
        let appraised = APPRAISED_GPU_CLAIMS.iter().filter(|name| proven.claims.get(**name) == Some(&json!(true)));
        Ok::<_, Check>((proven.claims[GPU_COUNT].as_u64().unwrap(), appraised.count()))
    };
    assert_eq!(verify(1, json!([report]), &references), Ok((1, 5)));
    assert_eq!(verify(1, json!([report]), &Value::Null), Ok((1, 0)));
    assert_eq!(verify(0, Value::Null, &references), Ok((0, 0)));
    assert_eq!(verify(1, Value::Null, &references), Err(Check::CvmUserData));
    assert_eq!(verify(2, json!([report]), &references), Err(Check::CvmUserData));
    assert_eq!(verify(0, json!([report]), &references), Err(Check::CvmUserData));
    assert_eq!(verify(2, json!([report, report]), &references), Err(Check::GpuChain));
    let foreign = gpu.evidence(&[1; 32]).unwrap();
    assert_eq!(verify(1, json!([foreign]), &references), Err(Check::GpuNonce));
}
