//! Tests for parsing evidence in the raw formats that machines and vendor tools produce.

use base64::prelude::*;
use outside_samples::{Origin, test_each_origin};
use serde_json::{Value, json};

use super::samples;
use crate::{
    Check, Cvm, EvidenceKind, ParsedEvidence, Proven, Result, Trail, Verifier, any_from_guest_components,
    simulated::{self, Gpu, NitroMachine, TdxMachine},
};

/// The current time for simulated machines, in Unix seconds.
const NOW: i64 = 1_800_000_000;

fn accept(root: &crypto::Certificate) {
    simulated::accept_root(&hex::encode(crypto::sha256(root.der())));
}

fn verify(evidence: &dyn ParsedEvidence) -> Result<Proven> {
    evidence.verify(&mut Verifier::new(0), &mut Trail::new())
}

/// Returns `bytes` in each of the text encodings that vendor tools use.
fn encodings(bytes: &[u8]) -> Vec<Vec<u8>> {
    let digits = hex::encode(bytes);
    let base64 = BASE64_STANDARD.encode(bytes);
    let (first, rest) = base64.split_at(64);
    let texts = [
        digits.clone(),
        format!("0x{}\n", digits.to_uppercase()),
        format!("\u{feff}{first}\r\n{rest}\r\n"),
        BASE64_URL_SAFE_NO_PAD.encode(bytes),
        json!(bytes).to_string(),
        json!(base64).to_string(),
    ];
    let utf_16 = std::iter::once(0xfeff).chain(digits.encode_utf16());
    let utf_16: Vec<u8> = utf_16.flat_map(u16::to_le_bytes).collect();
    texts.map(String::into_bytes).into_iter().chain([utf_16]).collect()
}

#[test]
fn tdx_quotes_are_parsed_from_tool_output() {
    let machine = TdxMachine::new(NOW).unwrap();
    accept(machine.root());
    let evidence = machine.evidence(&[7; 64]).unwrap();
    let quote = &evidence.quote;
    let collateral = evidence.collateral.to_json().to_string();
    let base64 = BASE64_STANDARD.encode(quote);
    let objects = [
        json!({"quote": hex::encode(quote), "event_log": "[]", "report_data": ""}),
        json!({"quote": base64, "cc_eventlog": null}),
        json!({"tdx": {"quote": base64, "runtime_data": ""}}),
        json!({"nvgpu": {"evidence_list": [{"evidence": ""}]}, "tdx": {"quote": base64}}),
        json!({"result": {"tdxQuote": quote, "token": "eyJ.eyJ.a"}}),
    ];
    let printed = format!("Quote: {base64}\nruntime_data: AA==\n").into_bytes();
    let texts = objects.iter().map(|object| object.to_string().into_bytes());
    let forms = encodings(quote).into_iter().chain(texts).chain([quote.clone(), printed]);
    for form in forms {
        let shown = String::from_utf8_lossy(&form[..20]).into_owned();
        assert_eq!(EvidenceKind::needed_beside(&form), Some("Intel collateral in JSON format"), "{shown}");
        assert_eq!(EvidenceKind::raw_quote(&form).as_ref(), Some(quote), "{shown}");
        let parsed = EvidenceKind::parse_raw(&form, Some(collateral.as_bytes())).unwrap().unwrap();
        assert_eq!(verify(&*parsed).unwrap().claims["tdx-reportdata"], "07".repeat(64), "{shown}");
        assert!(EvidenceKind::parse_raw(&form, None).unwrap().is_err());
    }
}

#[test]
fn nitro_documents_and_gpu_reports_are_parsed_from_tool_output() {
    let machine = NitroMachine::new(NOW).unwrap();
    accept(machine.root());
    let document = machine.evidence(&[7; 64]).unwrap().document;
    let base64 = BASE64_STANDARD.encode(&document);
    let objects = [
        json!({"version": 1, "attestation_document": base64}),
        json!({"attestationDocument": base64, "pcrs": {"0": "ab"}}),
    ];
    let objects = objects.map(|object| object.to_string().into_bytes());
    for form in encodings(&document).into_iter().chain(objects) {
        let parsed = EvidenceKind::parse_raw(&form, None).unwrap().unwrap();
        verify(&*parsed).unwrap();
    }
    let gpu = Gpu::new(NOW).unwrap();
    accept(gpu.root());
    let entry = gpu.evidence(&[7; 32]).unwrap();
    let digits = hex::encode(BASE64_STANDARD.decode(entry["evidence"].as_str().unwrap()).unwrap());
    let certificate = &entry["certificate"];
    for form in [
        json!({"nonce": "07", "arch": "HOPPER", "evidence_list": [entry]}),
        json!({"device_evidence_list": [entry]}),
        json!({"nvgpu": {"nonce": "07", "evidence_list": [entry]}}),
        json!({"nonce": "07", "evidence": BASE64_STANDARD.encode(&digits), "certificate": certificate}),
        json!([{"attestationReportHexStr": digits, "certChainBase64Encoded": certificate}]),
    ] {
        let parsed = EvidenceKind::parse_raw(form.to_string().as_bytes(), None).unwrap().unwrap();
        assert_eq!(verify(&*parsed).unwrap().claims["gpu-count"], 1, "{form}");
    }
    assert_eq!(EvidenceKind::parse_any(b" \n").unwrap_err().found, "nothing");
    let tokens = json!([["JWT", "a.b.c"], {"GPU-0": "a.b.c"}]);
    for tokens in [tokens.clone(), json!({"result_code": 0, "claims": [], "detached_eat": tokens})] {
        let refused = EvidenceKind::parse_any(tokens.to_string().as_bytes()).unwrap_err();
        assert!(refused.found.contains("nvattest collect-evidence"), "{refused}");
    }
}

fn snp_certificates_are_accepted_in_any_format(origin: Origin) {
    let genuine = samples::amd_signed(origin);
    let mut certificates = samples::split(&genuine.chain);
    let chip = crypto::Certificate::from_pem(&certificates[0]).unwrap();
    certificates.reverse();
    let reversed = certificates.concat().into_bytes();
    let ders = crypto::certificates_from_pem(&genuine.chain).unwrap();
    let ders = ders.iter().map(crypto::Certificate::der).collect::<Vec<_>>().concat();
    // Azure hosts provide the certificates in this JSON format.
    let of_host = json!({"vcekCert": chip.to_pem(), "tcbm": "DB18000000000004", "certificateChain": certificates[1]});
    for chain in [
        &reversed[..],
        chip.to_pem().as_bytes(),
        chip.der(),
        genuine.chain.as_bytes(),
        &[&ders[..], &[0; 8]].concat(),
        hex::encode(chip.der()).as_bytes(),
        BASE64_STANDARD.encode(chip.to_pem()).as_bytes(),
        of_host.to_string().as_bytes(),
    ] {
        for report in encodings(&genuine.report).into_iter().chain([genuine.report.clone()]) {
            assert!(EvidenceKind::is_report(&report));
            let parsed = EvidenceKind::parse_report(&report, chain).unwrap();
            assert_eq!(verify(&*parsed).unwrap().platform.name(), "snp-caci");
        }
    }
    let gpu = Gpu::new(NOW).unwrap();
    accept(gpu.root());
    let entry = gpu.evidence(&[7; 32]).unwrap();
    let part = |name: &str| BASE64_STANDARD.decode(entry[name].as_str().unwrap()).unwrap();
    let parsed = EvidenceKind::parse_report(hex::encode(part("evidence")).as_bytes(), &part("certificate"));
    assert_eq!(verify(&*parsed.unwrap()).unwrap().claims["gpu-driver"], "590.12");
}
test_each_origin!(snp_certificates_are_accepted_in_any_format);

fn embedded_certificates_and_zero_padding_are_recognised(origin: Origin) {
    let genuine = samples::amd_signed(origin);
    let chip = crypto::Certificate::from_pem(&samples::split(&genuine.chain)[0]).unwrap();
    let report = BASE64_STANDARD.encode(&genuine.report);
    for object in [
        json!({"attestation_report": report, "cert_chain": {"vcek": BASE64_URL_SAFE_NO_PAD.encode(chip.der())}}),
        json!({"platform": "snp", "evidence": {"signed": report, "certificates": genuine.chain}}),
    ] {
        let object = object.to_string().into_bytes();
        assert!(!EvidenceKind::is_report(&object));
        let parsed = EvidenceKind::parse_raw(&object, None).unwrap().unwrap();
        assert_eq!(verify(&*parsed).unwrap().platform.name(), "snp-caci");
    }
    let padded = [&genuine.report[..], &[0; 2816]].concat();
    assert!(EvidenceKind::is_report(&padded));
    verify(&*EvidenceKind::parse_report(&padded, chip.der()).unwrap()).unwrap();
    let followed = [&genuine.report[..], &[1]].concat();
    assert!(!EvidenceKind::is_report(&followed));
}
test_each_origin!(embedded_certificates_and_zero_padding_are_recognised);

/// Converts the recorded confidential VM sample to the evidence format of the guest components.
fn guest_machine(genuine: &Cvm) -> Value {
    let (message, signature) =
        genuine.quote[2..].split_at(usize::from(u16::from_be_bytes([genuine.quote[0], genuine.quote[1]])));
    let pcrs: Vec<String> = genuine.pcrs.values().map(hex::encode).collect();
    let chip = crypto::Certificate::from_pem(&samples::split(&genuine.chain)[0]).unwrap();
    json!({
        "version": 2,
        "tpm_quote": {"signature": hex::encode(&signature[6..]), "message": hex::encode(message), "pcrs": pcrs},
        "hcl_report": BASE64_URL_SAFE_NO_PAD.encode(&genuine.hcl_report),
        "vcek": BASE64_URL_SAFE_NO_PAD.encode(chip.der()),
    })
}

#[test]
fn incomplete_cvm_evidence_is_not_parsed_as_bare_report() {
    let mut request = samples::machine().to_json();
    request.as_object_mut().unwrap().remove("platformCertificates").unwrap();
    let request = request.to_string().into_bytes();
    assert!(!EvidenceKind::is_report(&request));
    assert!(EvidenceKind::parse_raw(&request, None).is_none());
    let refused = EvidenceKind::parse_any(&request).unwrap_err();
    assert!(refused.found.contains("platformCertificates"), "{refused}");
}

fn guest_components_evidence_verifies_as_cvm(origin: Origin) {
    let genuine = samples::machine_from(origin);
    let verify = |parsed: &dyn ParsedEvidence| match origin {
        Origin::Outside => verify(parsed),
        // This format has only the chip's certificate, and the simulated authorities are not built in.
        Origin::Repository => {
            let mut json = parsed.to_json();
            let chip = json["platformCertificates"].as_str().unwrap();
            json["platformCertificates"] = format!("{chip}{}", samples::split(&genuine.chain)[1..].concat()).into();
            verify(&*parsed.platform().kind().parse(json).unwrap())
        }
    };
    let evidence = guest_machine(&genuine);
    let parsed = EvidenceKind::parse_raw(evidence.to_string().as_bytes(), None).unwrap().unwrap();
    assert_eq!(verify(&*parsed).unwrap().platform.name(), "snp-cvm");
    let text = evidence.to_string();
    for request in [
        json!({"tee-evidence": text}),
        json!({"verification_requests": [{"tee": "az-snp-vtpm", "evidence": BASE64_URL_SAFE_NO_PAD.encode(&text)}]}),
    ] {
        let parsed = EvidenceKind::parse_raw(request.to_string().as_bytes(), None).unwrap();
        assert_eq!(verify(&*parsed.unwrap()).unwrap().platform.name(), "snp-cvm");
    }
    let with = |report_data: &[u8]| {
        let parsed = any_from_guest_components(evidence.clone(), Some(report_data)).unwrap();
        verify(&*parsed)
    };
    assert!(with(&genuine.nonce).is_ok());
    let numbers = |name: &str| json!(hex::decode(evidence["tpm_quote"][name].as_str().unwrap()).unwrap());
    let earlier = json!({
        "quote": {
            "signature": numbers("signature"), "message": numbers("message"),
            "pcrs": genuine.pcrs.values().map(|value| json!(value)).collect::<Vec<_>>(),
        },
        "report": genuine.hcl_report,
        "vcek": samples::split(&genuine.chain)[0],
    });
    let parsed = EvidenceKind::parse_raw(earlier.to_string().as_bytes(), None).unwrap();
    assert_eq!(verify(&*parsed.unwrap()).unwrap().platform.name(), "snp-cvm");
    let is_bare = |evidence: &Value| EvidenceKind::is_report(evidence.to_string().as_bytes());
    assert!(!is_bare(&evidence) && !is_bare(&earlier));
    assert_eq!(with(&[7; 48]).unwrap_err().check, Check::QuoteNonce);
    let mut odd = evidence.clone();
    odd["tpm_quote"]["pcrs"][3] = "00".into();
    let refused = any_from_guest_components(odd, None).unwrap_err();
    assert!(refused.found.contains("register 3"), "{refused}");
}
test_each_origin!(guest_components_evidence_verifies_as_cvm);
