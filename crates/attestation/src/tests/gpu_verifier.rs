//! Comparison with NVIDIA's own verifier, on the samples of its package and on changed ones. `cargo xtask test` installs it.

use std::{
    io::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use base64::prelude::*;
use fastrand::Rng;
use serde_json::{Value, json};

use super::samples::external_sample;
use crate::gpu::{DeviceEvidence, ReferenceManifest};

/// Returns how many modified reports, and how many modified reference documents, to test. `DIFFERENTIAL_CASES`
/// overrides the small default.
fn case_count() -> usize {
    std::env::var("DIFFERENTIAL_CASES").map_or(6, |text| text.parse().unwrap())
}

/// Runs NVIDIA's verifier on `cases`. If `cases` is empty, returns the verifier's bundled samples.
fn run_nvidia_verifier(python: &PathBuf, cases: &[Value]) -> Value {
    let script = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/interop/gpu_verifier.py");
    let mut child = Command::new(python)
        .arg(script)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(json!(cases).to_string().as_bytes()).unwrap();
    drop(input);
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "tests/interop/gpu_verifier.py failed");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Evaluates a case with this crate's verifier, returning the result in the same form as `gpu_verifier.py`.
fn evaluate_case(case: &Value) -> Value {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let device = DeviceEvidence {
        report: BASE64_STANDARD.decode(text(&case["report"])).unwrap(),
        chain: text(&case["certificate"]),
    };
    let report = device.parse().ok();
    let report = report.filter(|report| report.check_chain().and_then(|()| report.check_signature()).is_ok());
    let references = case["references"].as_array().unwrap().iter();
    let references: Vec<_> = references.map(|document| ReferenceManifest::verify(&text(document))).collect();
    let is_signed: Vec<bool> = references.iter().map(Result::is_ok).collect();
    let references: Vec<ReferenceManifest> = references.into_iter().flatten().collect();
    let is_equal = match (&report, &references[..]) {
        (Some(report), [driver, firmware]) => Some(report.mismatches(driver, firmware).is_empty()),
        _ => None,
    };
    json!({ "signature": report.is_some(), "references": is_signed, "measurements": is_equal })
}

/// Returns a copy of `bytes` with one bit flipped at a random offset before `end`.
fn flip_random_bit(bytes: &[u8], end: usize, random: &mut Rng) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    changed[random.usize(..end)] ^= 1;
    changed
}

#[test]
#[ignore = "needs nv-local-gpu-verifier"]
fn results_match_nvidia_verifier() {
    compare_verifiers(None);
}

#[test]
#[ignore = "needs nv-local-gpu-verifier, $CGS_SAMPLES/attestation/nvidia"]
fn nvidia_verifier_agrees_on_matching_reference_values() {
    // NVIDIA's verifier package does not include the reference values for its own sample report, so load them from the
    // external samples.
    let names = ["DRIVER_GH100_550.90.07", "VBIOS_1010_0200_882_96009F0001"];
    let documents = names.map(|name| external_sample(&format!("nvidia/rim/NV_GPU_{name}.xml")));
    compare_verifiers(Some(documents.map(|text| json!(String::from_utf8(text).unwrap()))));
}

/// Asserts that this crate and NVIDIA's verifier agree on the sample report in NVIDIA's package, and on modified copies
/// of the report and its reference values. `matching`, if given, holds the driver and VBIOS reference values that
/// belong to that report.
fn compare_verifiers(matching: Option<[Value; 2]>) {
    let python = PathBuf::from(std::env::var_os("CGS_GPU_VERIFIER").expect("CGS_GPU_VERIFIER is not set"));
    let samples = run_nvidia_verifier(&python, &[]);
    let mut documents = samples["references"].as_array().unwrap().clone();
    let is_driver =
        |document: &Value| !ReferenceManifest::verify(document.as_str().unwrap()).unwrap().version.contains("96.00");
    let mut driver = documents.remove(documents.iter().position(is_driver).unwrap());
    if let Some([of_driver, of_firmware]) = matching {
        driver = of_driver;
        documents.push(of_firmware);
    }
    let case = |report: &Value, firmware: &Value| json!({ "report": report, "certificate": samples["certificate"], "references": [driver, firmware] });
    let report = &samples["report"];
    let mut cases: Vec<Value> = documents.iter().map(|firmware| case(report, firmware)).collect();
    let mut random = Rng::with_seed(1);
    let bytes = BASE64_STANDARD.decode(report.as_str().unwrap()).unwrap();
    for _ in 0..case_count() {
        let other = BASE64_STANDARD.encode(flip_random_bit(&bytes, bytes.len(), &mut random));
        cases.push(case(&json!(other), &documents[0]));
        let text = documents[random.usize(..documents.len())].as_str().unwrap();
        // Flip a bit only in the signed part of the XML reference document, because its signature element has several
        // valid encodings.
        let signed = text.find("<ds:Signature").unwrap();
        let other = String::from_utf8(flip_random_bit(text.as_bytes(), signed, &mut random)).unwrap();
        cases.push(case(report, &json!(other)));
    }
    let theirs = run_nvidia_verifier(&python, &cases);
    for (case, theirs) in cases.iter().zip(theirs.as_array().unwrap()) {
        assert_eq!(evaluate_case(case), *theirs);
    }
}
