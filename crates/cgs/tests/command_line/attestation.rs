//! Tests `cgs attestation verify` with genuine and tampered evidence.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    io::{Read as _, Write as _},
};

use crate::support::{TestUser, clean_room::genuine};
use outside_samples::{Origin, test_each_origin};
use serde_json::{Value, json};

/// A test user with a scratch directory for evidence files.
struct VerifyFixture {
    scratch: tempfile::TempDir,
    person: TestUser,
}

impl VerifyFixture {
    fn new() -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let person = TestUser::new(scratch.path(), "config");
        Self { scratch, person }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> &str {
        fs::write(self.scratch.path().join(name), content).unwrap();
        Box::leak(name.to_owned().into_boxed_str())
    }

    fn verify(&self, arguments: &str) -> crate::support::CommandOutput {
        self.person.run_line(&format!("attestation verify {arguments}"))
    }
}

/// Returns the path of an outside sample or of its simulated counterpart.
fn sample(origin: Origin, name: &str) -> String {
    genuine(&origin.name(name))
}

fn outcomes(json: &Value) -> Vec<&str> {
    json["checks"].as_array().unwrap().iter().map(|check| check["outcome"].as_str().unwrap()).collect()
}

fn genuine_evidence_verifies_in_every_format(origin: Origin) {
    let place = VerifyFixture::new();
    let wire = {
        let mut canned: Value =
            serde_json::from_slice(&fs::read(genuine("caci/signing/attestation.json")).unwrap()).unwrap();
        let part = canned["report"]["snpCACI"].take();
        json!({"evidence": part["attestation"], "endorsements": part["platformCertificates"], "uvm_endorsements": part["uvmEndorsements"]})
    };
    let machine = {
        let mut canned: Value =
            serde_json::from_slice(&fs::read(sample(origin, "cvm/encryption/attestation.json")).unwrap()).unwrap();
        canned["report"]["snpCvm"].take()
    };
    for (arguments, platform, claim) in [
        (genuine("caci/encryption/attestation.json"), "snp-caci", "uvm_endorsements-feed"),
        (sample(origin, "cvm/encryption/attestation.json"), "snp-cvm", "pcr23"),
        (place.write("wire.json", wire.to_string()).to_owned(), "snp-caci", "x-ms-sevsnpvm-hostdata"),
        (place.write("machine.json", machine.to_string()).to_owned(), "snp-cvm", "pcr0"),
        (
            format!("{} --chain {}", sample(origin, "genoa/report.bin"), sample(origin, "genoa/chain.pem")),
            "snp-caci",
            "x-ms-ver",
        ),
        (
            format!("{} --chain {}", sample(origin, "vlek/report.bin"), sample(origin, "vlek/chain.pem")),
            "snp-caci",
            "x-ms-ver",
        ),
    ] {
        let json = place.verify(&format!("{arguments} --output json")).json(0);
        assert_eq!((&json["verified"], &json["platform"]), (&json!(true), &json!(platform)), "{arguments}");
        assert!(outcomes(&json).iter().all(|outcome| *outcome == "passed"), "{arguments}");
        assert!(json["claims"].get(claim).is_some(), "{arguments}: {json}");
        assert!(json.get("policy").is_none() && json.get("key").is_none());
    }
}
test_each_origin!(genuine_evidence_verifies_in_every_format);

fn text_output_includes_checks_cpu_and_claims(origin: Origin) {
    let place = VerifyFixture::new();
    let evidence = genuine("caci/encryption/attestation.json");
    let brief = place.verify(&evidence).expect_exit(0);
    assert!(brief.starts_with("verdict:   verified\n") && brief.contains("uvm_endorsements-svn:"), "{brief}");
    assert!(!brief.contains("report.signature") && !brief.contains("ARK-Milan"), "{brief}");
    assert!(brief.contains("chip:") && brief.contains("(db18000000000004)"), "{brief}");
    let text = place.verify(&format!("{evidence} --verbose")).expect_exit(0);
    for part in [
        "verdict:   verified\n",
        "✓ report.signature       The report is signed by the chip's key.",
        "✓ uvm.measurement",
        "product:      AMD EPYC, Milan-B0 (Milan)",
        "ARK-Milan, built in, key 9f056bee4437…",
        "firmware:     boot_loader 4, tee 0, snp 24, microcode 219 (db18000000000004)",
        "uvm_endorsements-svn:             \"103\"",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let provider = origin.pick("provider", "cc-eu-west-1.amazonaws.com");
    let lent = place.verify(&format!(
        "{} --chain {} --verbose",
        sample(origin, "vlek/report.bin"),
        sample(origin, "vlek/chain.pem")
    ));
    assert!(lent.expect_exit(0).contains(&format!("VLEK, issued to CN={provider}")));
}
test_each_origin!(text_output_includes_checks_cpu_and_claims);

fn tdx_quote_collateral_is_fetched(origin: Origin) {
    let place = VerifyFixture::new();
    let machine = attestation::simulated::TdxMachine::new(1_800_000_000).unwrap();
    let quote = hex::encode(machine.evidence(&[7; 64]).unwrap().quote) + "\n";
    let quote = place.write("quote.hex", quote);
    let with_certificates = format!("{quote} --chain {}", sample(origin, "genoa/chain.pem"));
    for arguments in [quote, &with_certificates] {
        let text = place.verify(arguments).expect_exit(1);
        assert!(text.contains("--collateral") && text.contains("https://"), "{text}");
    }
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let service = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 1024];
        let length = stream.read(&mut request).unwrap();
        stream.write_all(b"HTTP/1.1 404 x\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").unwrap();
        String::from_utf8_lossy(&request[..length]).into_owned()
    });
    let text = place.verify(&format!("{quote} --collateral {url}")).expect_exit(1);
    assert!(text.contains("failed to fetch collateral from Intel") && text.contains("404"), "{text}");
    assert!(service.join().unwrap().starts_with("GET /tdx/certification/v4/tcb?fmspc="));
}
test_each_origin!(tdx_quote_collateral_is_fetched);

fn failed_check_is_explained_and_stops_verification(origin: Origin) {
    let place = VerifyFixture::new();
    let mut report = fs::read(sample(origin, "genoa/report.bin")).unwrap();
    report[0x50] ^= 1;
    let changed = place.write("changed.bin", &report);
    let arguments = format!("{changed} --chain {}", sample(origin, "genoa/chain.pem"));
    let text = place.verify(&arguments).expect_exit(14);
    assert!(text.contains("NOT VERIFIED: SEV-SNP: Chip certificate (VCEK) did not sign this attestation"), "{text}");
    assert!(text.contains("✗ report.signature") && !text.contains("\nclaims\n"), "{text}");
    let json = place.verify(&format!("{arguments} --output json")).json(14);
    assert_eq!(json["verified"], false);
    let outcomes = outcomes(&json);
    assert_eq!((outcomes[0], *outcomes.last().unwrap()), ("passed", "failed"));
    let json = place.verify(&format!("{changed} --chain {} --output json", sample(origin, "vlek/chain.pem"))).json(14);
    let failed: Vec<&Value> =
        json["checks"].as_array().unwrap().iter().filter(|check| check["outcome"] == "failed").collect();
    assert_eq!((failed.len(), &failed[0]["check"]), (1, &json!("chain.family")));
    assert!(self::outcomes(&json).ends_with(&["failed", "not reached", "not reached", "not reached", "not reached"]));
    assert!(json.get("claims").is_none() && json.get("processor").is_none());
}
test_each_origin!(failed_check_is_explained_and_stops_verification);

fn malformed_evidence_is_reported(origin: Origin) {
    let place = VerifyFixture::new();
    for (content, part) in [
        (&b"{}"[..], "missing field `evidence`"),
        (b"[1]", "not an object"),
        (b"\xfe\xfe", "expected value"),
        (br#"{"evidence":"?","endorsements":""}"#, "invalid base64 in evidence"),
        (br#"{"evidence":"","evidence":""}"#, "duplicate member"),
    ] {
        let file = place.write("odd", content);
        let text = place.verify(file).expect_exit(14);
        assert!(text.contains("✗ document.format") && text.contains(part), "{part}: {text}");
    }
    let bare = sample(origin, "genoa/report.bin");
    assert!(place.verify(&bare).expect_exit(1).contains("with --chain"));
    place.verify("missing.json").expect_exit(1);
    place.verify("").expect_exit(2);
    let large = place.write("large", vec![b' '; (1 << 20) + 1]);
    assert!(place.verify(large).expect_exit(1).contains("larger than"));
    let unprotected = json!({"measurement": "m", "host_data": "00".repeat(32), "report_data": ""}).to_string();
    let text = place.verify(place.write("virtual.json", unprotected)).expect_exit(14);
    assert!(text.contains("✗ virtual.allowed") && text.contains("platform:  virtual"), "{text}");
}
test_each_origin!(malformed_evidence_is_reported);

#[test]
fn a_policy_is_explained_claim_by_claim() {
    let place = VerifyFixture::new();
    let evidence = genuine("caci/encryption/attestation.json");
    let host = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
    let good = json!({"x-ms-sevsnpvm-hostdata": [host], "uvm_endorsements-svn": [100]});
    let good = place.write("good.json", json!({"policy": good, "proposalIds": []}).to_string());
    let bad = json!({"x-ms-sevsnpvm-hostdata": ["ab", "cd"], "x-ms-sevsnpvm-vmpl": [0], "other": []});
    let bad = place.write("bad.json", json!({"type": "add", "claims": bad}).to_string());
    let text = place.verify(&format!("{evidence} --policy {good}")).expect_exit(0);
    assert!(text.contains("policy: met") && text.contains("✓ uvm_endorsements-svn: \"103\""), "{text}");
    let text = place.verify(&format!("{evidence} --policy {bad}")).expect_exit(13);
    for part in [
        "verdict:   verified, but the evidence does NOT match",
        "policy: NOT met",
        &format!("✗ x-ms-sevsnpvm-hostdata: expected \"ab\" or \"cd\"; found \"{host}\""),
        "✓ x-ms-sevsnpvm-vmpl: 0",
        "✗ other: no value is accepted; found nothing",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let json = place.verify(&format!("{evidence} --policy {bad} --policy {good} --output json")).json(0);
    assert_eq!((&json["policy"]["met"], &json["policy"]["closest"]), (&json!(true), &json!("good.json")));
    let empty = place.write("empty.json", "{}");
    let text = place.verify(&format!("{evidence} --policy {bad} --policy {empty}")).expect_exit(13);
    assert!(
        text.contains("bad.json: NOT met (closest match)") && text.contains("empty.json: can never be met"),
        "{text}"
    );
    let odd = place.write("odd.json", r#"{"a": 1}"#);
    assert!(place.verify(&format!("{evidence} --policy {odd}")).expect_exit(1).contains("\"a\""));
}

#[test]
fn d16_cvm_pcrs_are_compared_with_policy() {
    let place = VerifyFixture::new();
    let evidence = genuine("simulated/cvm/encryption/attestation.json");
    let canned: Value = serde_json::from_slice(&fs::read(&evidence).unwrap()).unwrap();
    let value = &canned["report"]["snpCvm"]["evidence"]["pcrs"]["4"];
    let policy = place.write("policy.json", json!({"pcr4": [value]}).to_string());
    place.verify(&format!("{evidence} --policy {policy}")).expect_exit(0);
    let policy = place.write("policy.json", json!({"pcr5": [value]}).to_string());
    place.verify(&format!("{evidence} --policy {policy}")).expect_exit(13);
}

#[test]
fn key_binding_requires_exact_match() {
    let place = VerifyFixture::new();
    let container = genuine("caci/encryption/attestation.json");
    let machine = genuine("simulated/cvm/encryption/attestation.json");
    let key = |name: &str| genuine(&format!("{name}/encryption/pub_key.pem"));
    let text = place.verify(&format!("{container} --key {}", key("caci"))).expect_exit(0);
    assert!(text.contains("✓ bound"), "{text}");
    place.verify(&format!("{machine} --key {}", key("simulated/cvm"))).expect_exit(0);
    let text = place.verify(&format!("{container} --key {}", key("simulated/cvm"))).expect_exit(13);
    assert!(text.contains("Attestation report_data value did not match calculated value."), "{text}");
    let json = place.verify(&format!("{machine} --key {} --output json", key("caci"))).json(13);
    assert_eq!(
        json["key"],
        json!({"bound": false, "reason": "Attestation runtimeClaims user-data value did not match calculated value."})
    );
    let longer = place.write("longer.pem", [fs::read(key("caci")).unwrap(), b"\n".to_vec()].concat());
    place.verify(&format!("{container} --key {longer}")).expect_exit(13);
}

#[test]
fn control_characters_in_evidence_are_escaped() {
    let place = VerifyFixture::new();
    let file = place.write("odd.json", "{\"evidence\":{\"pcrs\":{\"\\u001b[2K\\n✓ x\":\"\"},\"tpmQuote\":\"\",\"hclReport\":\"\"},\"nonce\":\"\",\"platformCertificates\":\"\"}");
    let text = place.verify(file).expect_exit(14);
    assert!(!text.contains('\u{1b}') && text.contains("a register named"), "{text}");
}

#[test]
fn the_help_has_examples_and_exit_codes() {
    let help = VerifyFixture::new().verify("--help").expect_exit(0);
    for part in [
        "cgs attestation verify attestation.json --policy policy.json",
        "Exit codes:\n   0  The evidence is valid",
        "--chain",
    ] {
        assert!(help.contains(part), "{part}: {help}");
    }
}
