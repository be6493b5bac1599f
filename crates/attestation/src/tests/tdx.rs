//! Tests for Intel TDX quotes, using genuine quotes verified as of their collateral's date and simulated quotes with
//! flipped bits.

use base64::prelude::*;
use crypto::{Curve, SigningKey};
use rcgen::{CustomExtension, KeyUsagePurpose};
use serde_json::Value;

use super::{
    forge::{Authority, authority, leaf},
    machine::TestCvm,
    samples::{external_sample, one_in},
};
use crate::{
    Check, EvidenceKind, ParsedEvidence, Proven, Rejection, Result, Tdx, TdxCvm, Trail, Verifier,
    policy::Policy,
    simulated::{self, TcbAssessment, TdxMachine},
    tdx::Collateral,
};

/// The issue time of the simulated collateral, in Unix seconds.
const NOW: i64 = 1_800_000_000;

/// The TCB status of an up-to-date CPU.
const UP_TO_DATE: TcbAssessment = TcbAssessment { status: "UpToDate", advisories: &[], is_revoked: false };

fn machine(judgement: &TcbAssessment) -> TdxMachine {
    let machine = TdxMachine::with_assessment(NOW, judgement).unwrap();
    simulated::accept_root(&hex::encode(crypto::sha256(machine.root().der())));
    machine
}

fn verify(evidence: &dyn ParsedEvidence) -> (Result<Proven>, Vec<Check>) {
    let mut trail = Trail::new();
    let result = evidence.verify(&mut Verifier::new(0), &mut trail);
    (result, trail.passed().to_vec())
}

fn refused(evidence: &Tdx) -> Rejection {
    let (result, passed) = verify(evidence);
    let rejection = result.unwrap_err();
    let checks = evidence.checks();
    assert_eq!(checks[..passed.len()], passed, "the trail has the checks in their order");
    assert_eq!(checks[passed.len()], rejection.check);
    rejection
}

fn with_collateral_field(evidence: &Tdx, name: &str, change: impl FnOnce(&str) -> String) -> Tdx {
    let mut json = evidence.collateral.to_json();
    json[name] = change(json[name].as_str().unwrap()).into();
    Tdx::new(evidence.quote.clone(), Collateral::from_json(json).unwrap())
}

/// Returns a rejection caused by `check`, which must be a TDX-specific check.
pub(super) fn provoke(check: Check) -> Rejection {
    let mut machine = machine(&UP_TO_DATE);
    let genuine = machine.evidence(&[0; 64]).unwrap();
    let byte = |at: usize| {
        let mut evidence = genuine.clone();
        evidence.quote[at] ^= 1;
        evidence
    };
    refused(&match check {
        Check::TdxQuote => byte(0),
        Check::TdxCollateral => with_collateral_field(&genuine, "pck_crl", |_| String::new()),
        Check::TdxChain => {
            let other = TdxMachine::new(NOW).unwrap();
            other.evidence(&[0; 64]).unwrap()
        }
        Check::TdxTcbInfo => {
            with_collateral_field(&genuine, "tcb_info", |text| text.replace("OutOfDate", "UpToDate") + " ")
        }
        Check::TdxQeIdentity => with_collateral_field(&genuine, "qe_identity", |text| text.to_owned() + " "),
        Check::TdxRevocation => {
            let revoked = TcbAssessment { is_revoked: true, ..UP_TO_DATE };
            self::machine(&revoked).evidence(&[0; 64]).unwrap()
        }
        Check::TdxQuotingEnclave => byte(48 + 584 + 4 + 128 + 6),
        Check::TdxSignature => byte(48 + 520),
        Check::TdxAttributes => {
            machine.attributes = [1, 0, 0, 0x10, 0, 0, 0, 0];
            machine.evidence(&[0; 64]).unwrap()
        }
        _ => {
            let revoked = TcbAssessment { status: "Revoked", ..UP_TO_DATE };
            self::machine(&revoked).evidence(&[0; 64]).unwrap()
        }
    })
}

#[test]
fn simulated_quote_verifies_only_with_accepted_root() {
    let machine = machine(&UP_TO_DATE);
    let evidence = machine.evidence(&[7; 64]).unwrap();
    let (proven, passed) = verify(&evidence);
    let proven = proven.unwrap();
    assert_eq!(passed, evidence.checks());
    assert_eq!(proven.claims["tdx-tcb-status"], "UpToDate");
    assert_eq!(proven.claims["tdx-reportdata"], "07".repeat(64));
    assert_eq!(proven.claims["tdx-collateral-date"], 20_270_115);
    let other = TdxMachine::new(NOW).unwrap().evidence(&[7; 64]).unwrap();
    assert_eq!(refused(&other).check, Check::TdxChain);
}

/// Every bit in the signed parts of a quote is covered by a signature. No later check relies on the unsigned bytes.
#[test]
fn bit_flip_in_quote_fails_corresponding_check() {
    let machine = machine(&UP_TO_DATE);
    let genuine = machine.evidence(&[7; 64]).unwrap();
    let signed = 48 + 584;
    let key = signed + 4 + 64;
    let enclave = key + 64 + 6;
    // The length and type fields between the quote's parts are not signed.
    let is_signed = |at: &usize| !(signed..signed + 4).contains(at) && !(key + 64..enclave).contains(at);
    for at in (0..enclave + 384 + 64).filter(is_signed).step_by(one_in(7)) {
        let mut changed = genuine.clone();
        changed.quote[at] ^= 1 << (at % 8);
        let expected = match at {
            // Quote header: version, key type, TEE type and vendor ID.
            0..=7 | 12..=27 => Check::TdxQuote,
            _ if at < key => Check::TdxSignature,
            _ => Check::TdxQuotingEnclave,
        };
        assert_eq!(refused(&changed).check, expected, "byte {at}");
    }
}

#[test]
fn modified_collateral_fails_corresponding_check() {
    let genuine = machine(&UP_TO_DATE).evidence(&[7; 64]).unwrap();
    let flip_hex = |text: &str| {
        let mut bytes = hex::decode(text).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        hex::encode(bytes)
    };
    for (name, expected) in [
        ("tcb_info_signature", Check::TdxTcbInfo),
        ("qe_identity_signature", Check::TdxQeIdentity),
        ("root_ca_crl", Check::TdxRevocation),
        ("pck_crl", Check::TdxRevocation),
    ] {
        assert_eq!(refused(&with_collateral_field(&genuine, name, flip_hex)).check, expected, "{name}");
    }
    for (name, expected) in [("tcb_info", Check::TdxTcbInfo), ("qe_identity", Check::TdxQeIdentity)] {
        let length = genuine.collateral.to_json()[name].as_str().unwrap().len();
        for at in (0..length).step_by(one_in(23)) {
            let changed = with_collateral_field(&genuine, name, |text| {
                let mut bytes = text.as_bytes().to_vec();
                bytes[at] ^= 1;
                String::from_utf8(bytes).unwrap()
            });
            let check = refused(&changed).check;
            assert!([expected, Check::TdxCollateral].contains(&check), "{name} {at}: {check}");
        }
    }
}

/// Certifies the processor and signs the collateral again under a new accepted root, so that modified collateral has
/// valid signatures.
fn signed_again(evidence: &Tdx) -> Tdx {
    // Offsets of the quoting enclave's report, its signature and the certificate chain in a simulated quote.
    let (report_at, signature_at, chain_at) = (770, 1154, 1258);
    let ca = |name: &str| {
        let mut params = authority(name, KeyUsagePurpose::KeyCertSign);
        params.key_usages.push(KeyUsagePurpose::CrlSign);
        params
    };
    let root = Authority::self_signed_with(ca("root"), SigningKey::generate(Curve::P256).unwrap());
    simulated::accept_root(&root.certificate.id());
    let platform = root.issue(ca("Platform CA"));
    let mut params = leaf(KeyUsagePurpose::DigitalSignature);
    let signer = root.issue(params.clone());
    let mut quote = evidence.quote.clone();
    let chain = crypto::certificates_from_pem(&String::from_utf8(quote.split_off(chain_at)).unwrap()).unwrap();
    let original = crate::path_validation::parse(&chain[0]).unwrap();
    let versions = original.extensions().last().unwrap().value.to_vec();
    params.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 840, 113_741, 1, 13, 1], versions)];
    let processor = platform.issue(params);

    let pem = |chain: &[&Authority]| -> String { chain.iter().map(|link| link.certificate.to_pem()).collect() };
    let signature = processor.key.sign(&quote[report_at..signature_at]).unwrap();
    quote[signature_at..signature_at + 64].copy_from_slice(&signature);
    quote.extend(pem(&[&processor, &platform, &root]).bytes());
    // Three nested parts end with the chain, and each is preceded by its length.
    for start in [48 + 584 + 4, report_at, chain_at] {
        let length = u32::try_from(quote.len() - start).unwrap();
        quote[start - 4..start].copy_from_slice(&length.to_le_bytes());
    }

    let mut json = evidence.collateral.to_json();
    json["root_ca_crl"] = hex::encode(root.empty_revocation_list()).into();
    json["pck_crl"] = hex::encode(platform.empty_revocation_list()).into();
    json["pck_crl_issuer_chain"] = pem(&[&platform, &root]).into();
    for name in ["tcb_info", "qe_identity"] {
        let signature = signer.key.sign(json[name].as_str().unwrap().as_bytes()).unwrap();
        json[format!("{name}_signature")] = hex::encode(signature).into();
        json[format!("{name}_issuer_chain")] = pem(&[&signer, &root]).into();
    }
    Tdx::new(quote, Collateral::from_json(json).unwrap())
}

#[test]
fn signed_collateral_must_be_unexpired_and_list_tcb_level() {
    let genuine = machine(&UP_TO_DATE).evidence(&[7; 64]).unwrap();
    let with =
        |name, from: &str, to| signed_again(&with_collateral_field(&genuine, name, |text| text.replace(from, to)));
    for name in ["tcb_info", "qe_identity"] {
        verify(&with(name, "2027-01-", "2026-01-")).0.unwrap();
        // Moving the expiry date too makes this part expire before the other part is issued.
        assert_eq!(refused(&with(name, "2027-", "2026-")).check, Check::TdxCollateral, "{name}");
    }
    verify(&with("tcb_info", r#""svn":3"#, r#""svn":2"#)).0.unwrap();
    let rejection = refused(&with("tcb_info", r#""svn":3"#, r#""svn":4"#));
    assert_eq!(rejection.check, Check::TdxTcb);
    assert!(rejection.found.contains("No matching TCB level"), "{rejection}");
}

#[test]
fn guest_without_sept_ve_disable_is_rejected() {
    let mut machine = machine(&UP_TO_DATE);
    verify(&machine.evidence(&[7; 64]).unwrap()).0.unwrap();
    machine.attributes = [0; 8];
    let rejection = refused(&machine.evidence(&[7; 64]).unwrap());
    assert_eq!(rejection.check, Check::TdxAttributes);
    assert!(rejection.found.contains("no SEPT_VE_DISABLE"), "{rejection}");
}

#[test]
fn collateral_accepts_whole_responses_and_text_encoded_crls() {
    let genuine = machine(&UP_TO_DATE).evidence(&[7; 64]).unwrap();
    let ours = genuine.collateral.to_json();
    let text = |name: &str| ours[name].as_str().unwrap();
    let response = |object: &str, name: &str| {
        let signature = text(&format!("{name}_signature"));
        format!("{{\"{object}\":{},\"signature\":\"{signature}\"}}", text(name))
    };
    let [info, identity] = [("tcbInfo", "tcb_info"), ("enclaveIdentity", "qe_identity")].map(|(a, b)| response(a, b));
    let list = |name: &str| hex::decode(text(name)).unwrap();
    let pem = |name: &str| {
        let base64 = BASE64_STANDARD.encode(list(name));
        format!("-----BEGIN X509 CRL-----\n{base64}\n-----END X509 CRL-----\n")
    };
    let chains = |mut json: Value, is_encoded: bool| {
        for name in ["pck_crl_issuer_chain", "tcb_info_issuer_chain", "qe_identity_issuer_chain"] {
            let chain = text(name);
            json[name] = chain.into();
            if is_encoded {
                let encoded = chain.bytes().map(|byte| format!("%{byte:02X}"));
                json[name] = encoded.collect::<Vec<_>>().concat().into();
            }
        }
        json
    };
    let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    for other in [
        serde_json::json!({
            "tcb_info": format!("{info}\0"), "qe_identity": identity, "root_ca_crl": pem("root_ca_crl"), "pck_crl": pem("pck_crl"),
        }),
        serde_json::json!({
            "version": 3, "tcb_info": parsed(&info), "qe_identity": parsed(&identity),
            "root_ca_crl": list("root_ca_crl"), "pck_crl": BASE64_STANDARD.encode(list("pck_crl")),
        }),
    ] {
        for is_encoded in [false, true] {
            let parsed = Collateral::from_json(chains(other.clone(), is_encoded));
            assert_eq!(parsed.unwrap(), genuine.collateral);
        }
    }
    let missing = Collateral::from_json(chains(serde_json::json!({}), false)).unwrap_err();
    assert!(missing.found.contains("root_ca_crl"), "{missing}");
}

#[test]
fn policy_rejects_outdated_tcb_status() {
    let outdated =
        TcbAssessment { status: "OutOfDate", advisories: &["INTEL-SA-00960", "INTEL-SA-00982"], ..UP_TO_DATE };
    let machine = machine(&outdated);
    let proven = verify(&machine.evidence(&[0; 64]).unwrap()).0.unwrap();
    assert_eq!(proven.claims["tdx-tcb-status"], "OutOfDate");
    assert_eq!(proven.claims["tdx-advisories"], "INTEL-SA-00960 INTEL-SA-00982");
    let is_met = |policy: Value| {
        let policy = Policy::from_json(policy.as_object().unwrap()).unwrap();
        policy.is_met(&proven.claims)
    };
    let mrtd = "ab".repeat(48);
    assert!(!is_met(serde_json::json!({"tdx-mrtd": [mrtd], "tdx-tcb-status": ["UpToDate"]})));
    assert!(is_met(serde_json::json!({"tdx-mrtd": [mrtd], "tdx-tcb-status": ["UpToDate", "OutOfDate"]})));
    assert!(!is_met(serde_json::json!({"tdx-mrtd": [mrtd]})), "a policy has to say which states it accepts");
    let mut policy = serde_json::json!({"tdx-rtmr3": ["00".repeat(48)], "tdx-tcb-status": ["OutOfDate"]});
    assert!(!is_met(policy.clone()), "a policy has to say which firmware filled the registers");
    policy["tdx-mrtd"] = serde_json::json!([mrtd]);
    let dated = |date: u64| {
        let mut policy = policy.clone();
        policy["tdx-collateral-date"] = serde_json::json!([date]);
        is_met(policy)
    };
    assert_eq!([20_270_115, 20_270_116].map(dated), [true, false]);
}

/// Verifies genuine quotes against all recorded collateral for their CPU models, and compares the outcomes with the
/// results of an independent verifier.
#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/tdx"]
fn genuine_quotes_have_expected_tcb_status() {
    let expected = external_sample("tdx/expected.json");
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    let mut verified = 0;
    for (name, sample) in expected.as_object().unwrap() {
        // Skip the YAML sample, which holds a virtual machine's full evidence rather than a bare TDX quote.
        if name.ends_with(".yaml") {
            continue;
        }
        let quote = external_sample(&format!("tdx/{name}"));
        for result in sample["results"].as_array().unwrap() {
            let collateral = result["collateral"].as_str().unwrap();
            let collateral = external_sample(&format!("tdx/{collateral}"));
            let evidence = EvidenceKind::parse_raw(&quote, Some(&collateral)).unwrap().unwrap();
            let (proven, _) = verify(&*evidence);
            match (proven, result["status"].as_str()) {
                (Ok(proven), Some(status)) => {
                    assert_eq!(proven.claims["tdx-tcb-status"], status, "{name}");
                    let advisories: Vec<&str> =
                        result["advisories"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
                    let found = proven.claims["tdx-advisories"].as_str().unwrap();
                    assert_eq!(
                        found.split(' ').filter(|advisory| !advisory.is_empty()).count(),
                        advisories.len(),
                        "{name}"
                    );
                    let report = &sample["report"];
                    assert_eq!(proven.claims["tdx-mrtd"], report["mr_td"]);
                    assert_eq!(proven.claims["tdx-rtmr3"], report["rtmr3"]);
                    assert_eq!(proven.claims["tdx-reportdata"], report["report_data"]);
                    assert_eq!(proven.claims["tdx-model"], sample["fmspc"]);
                    verified += 1;
                }
                (Err(rejection), None) => {
                    let why = result["error"].as_str().unwrap();
                    let checks: &[Check] = match why {
                        // Also allow `TdxAttributes` where the independent verifier reports a TCB error, because one
                        // sample guest fails the attribute check before the TCB check is reached.
                        _ if why.contains("TCB level") => &[Check::TdxTcb, Check::TdxCollateral, Check::TdxAttributes],
                        _ if why.contains("CertNotValidYet") => &[Check::TdxCollateral],
                        _ => &[Check::TdxAttributes],
                    };
                    assert!(checks.contains(&rejection.check), "{name}: {why}: {rejection}");
                }
                (found, expected) => panic!("{name}: {expected:?}, {found:?}"),
            }
        }
    }
    assert!(verified >= 20, "{verified}");
}

/// Parses the first list of bytes after `name` in a recorded machine's YAML, and returns it with the remaining text.
fn bytes_after<'a>(yaml: &'a str, name: &str) -> (Vec<u8>, &'a str) {
    let (_, rest) = yaml.split_once(name).unwrap();
    let (list, rest) = rest.split_once('[').unwrap().1.split_once(']').unwrap();
    (list.split(',').map(|number| number.trim().parse().unwrap()).collect(), rest)
}

fn text_after(yaml: &str, name: &str) -> String {
    let (_, rest) = yaml.split_once(name).unwrap();
    rest.lines().nth(1).unwrap().trim().to_owned()
}

/// Returns evidence recorded from a genuine Azure VM in December 2025.
fn azure_machine() -> Value {
    let yaml = String::from_utf8(external_sample("tdx/azure-vtpm-2025-12.yaml")).unwrap();
    let collateral: Value =
        serde_json::from_slice(&external_sample("tdx/collateral/90c06f000000-2026-02-19.json")).unwrap();
    let blob = |name: &str| {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text_after(&yaml, name).trim_end_matches('=')).unwrap();
        BASE64_STANDARD.encode(bytes)
    };
    let (signature, rest) = bytes_after(&yaml, "signature:");
    let (message, rest) = bytes_after(rest, "message:");
    let mut pcrs = serde_json::Map::new();
    let mut rest = rest.split_once("pcrs:").unwrap().1;
    for number in 0..24 {
        let (value, after) = bytes_after(rest, "- ");
        pcrs.insert(number.to_string(), BASE64_STANDARD.encode(value).into());
        rest = after;
    }
    let length = |bytes: &[u8]| u16::try_from(bytes.len()).unwrap().to_be_bytes();
    let quote = [&length(&message)[..], &message, &[0, 0x14, 0, 0x0b], &length(&signature), &signature].concat();
    let nonce = &message[4 + 2 + 2 + 34 + 2..][..32];
    serde_json::json!({
        "evidence": {
            "tpmQuote": BASE64_STANDARD.encode(quote), "hclReport": blob("hcl_report_base64:"), "tdQuote": blob("tdx_quote_base64:"),
            "pcrs": pcrs,
        },
        "nonce": BASE64_STANDARD.encode(nonce),
        "collateral": collateral,
    })
}

#[test]
#[ignore = "needs $CGS_SAMPLES/attestation/tdx"]
fn genuine_azure_tdx_vm_verifies() {
    let json = azure_machine();
    let verify = |json: &Value| {
        let evidence = EvidenceKind::parse_any(json.to_string().as_bytes()).unwrap();
        assert_eq!(evidence.platform().name(), "tdx-cvm");
        assert_eq!(evidence.to_json()["evidence"], json["evidence"]);
        let (result, passed) = verify(&*evidence);
        if result.is_ok() {
            assert_eq!(passed, evidence.checks());
        }
        result
    };
    let claims = verify(&json).unwrap().claims;
    assert_eq!(claims["tdx-cvm-tcb-status"], "UpToDate");
    assert_eq!(claims["tdx-cvm-pcr4"], json["evidence"]["pcrs"]["4"]);
    for (part, at, check) in [
        ("hclReport", 1300, Check::HclBinding),
        ("tdQuote", 100, Check::TdxSignature),
        ("tpmQuote", 20, Check::QuoteSignature),
    ] {
        let mut changed = json.clone();
        let mut bytes = BASE64_STANDARD.decode(changed["evidence"][part].as_str().unwrap()).unwrap();
        bytes[at] ^= 1;
        changed["evidence"][part] = BASE64_STANDARD.encode(bytes).into();
        assert_eq!(verify(&changed).unwrap_err().check, check, "{part}");
    }
}

#[test]
fn modified_parts_of_a_simulated_azure_vm_are_rejected() {
    let evidence = TestCvm::new().on_tdx(&machine(&UP_TO_DATE));
    let (proven, passed) = verify(&evidence);
    assert_eq!(proven.unwrap().claims["tdx-cvm-tcb-status"], "UpToDate");
    assert_eq!(passed, evidence.checks());
    let failed_check = |modify: fn(&mut TdxCvm)| {
        let mut modified = evidence.clone();
        modify(&mut modified);
        verify(&modified).0.unwrap_err().check
    };
    // Byte 1300 is in the runtime claims.
    assert_eq!(failed_check(|vm| vm.hcl_report[1300] ^= 1), Check::HclBinding);
    assert_eq!(failed_check(|vm| vm.td_quote[100] ^= 1), Check::TdxSignature);
    assert_eq!(failed_check(|vm| vm.quote[10] ^= 1), Check::QuoteSignature);
    assert_eq!(failed_check(|vm| vm.nonce[0] ^= 1), Check::QuoteNonce);
    assert_eq!(failed_check(|vm| vm.pcrs.get_mut(&9).unwrap()[0] ^= 1), Check::QuoteDigest);
}
