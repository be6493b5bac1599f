//! Tests the Kata guest evidence endpoint, using a mock that serves recorded reports in the guest components' JSON
//! format.

use attestation::{ParsedEvidence, Trail, Verifier, report_data_of};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use evidence::{EvidenceError, KataAgent, Source};
use outside_samples::{Origin, test_each_origin};
use serde_json::{Value, json};

use crate::{
    genuine,
    server::{Reply, Server},
};

/// Converts a raw report to the guest components' JSON format. Supports report version 3 and later, for CPUs without an
/// FMC.
fn fields(report: &[u8]) -> Value {
    let at = |from: usize, length: usize| &report[from..from + length];
    let number = |from: usize| u32::from_le_bytes(at(from, 4).try_into().unwrap());
    let long = |from: usize| u64::from_le_bytes(at(from, 8).try_into().unwrap());
    let tcb = |from: usize| {
        json!({"fmc": null, "bootloader": report[from], "tee": report[from + 1], "snp": report[from + 6],
            "microcode": report[from + 7]})
    };
    let firmware = |from: usize| json!({"build": report[from], "minor": report[from + 1], "major": report[from + 2]});
    let vector = |from: usize| (number(0) >= 5).then(|| long(from));
    json!({
        "version": number(0), "guest_svn": number(4), "policy": long(8), "family_id": at(0x10, 16),
        "image_id": at(0x20, 16), "vmpl": number(0x30), "sig_algo": number(0x34), "current_tcb": tcb(0x38),
        "plat_info": long(0x40), "key_info": number(0x48), "report_data": at(0x50, 64), "measurement": at(0x90, 48),
        "host_data": at(0xc0, 32), "id_key_digest": at(0xe0, 48), "author_key_digest": at(0x110, 48),
        "report_id": at(0x140, 32), "report_id_ma": at(0x160, 32), "reported_tcb": tcb(0x180),
        "cpuid_fam_id": report[0x188], "cpuid_mod_id": report[0x189], "cpuid_step": report[0x18a],
        "chip_id": at(0x1a0, 64), "committed_tcb": tcb(0x1e0), "current": firmware(0x1e8),
        "committed": firmware(0x1ec), "launch_tcb": tcb(0x1f0), "launch_mit_vector": vector(0x1f8),
        "current_mit_vector": vector(0x200), "signature": {"r": at(0x2a0, 72), "s": at(0x2e8, 72)},
    })
}

fn agent_response(name: &str, kinds: [&str; 3]) -> Value {
    let chain = String::from_utf8(genuine(&format!("{name}/chain.pem"))).unwrap();
    let chain = crypto::certificates_from_pem(&chain).unwrap();
    let entry = |(kind, one): (&str, &crypto::Certificate)| json!({"cert_type": kind, "data": one.der()});
    // Hosts can list the certificates in a different order, with unrelated certificates in between.
    let mut entries: Vec<Value> = kinds.into_iter().zip(&chain).map(entry).rev().collect();
    entries.insert(1, json!({"cert_type": {"OTHER": "00000000-0000-0000-0000-000000000001"}, "data": [1]}));
    json!({"attestation_report": fields(&genuine(&format!("{name}/report.bin"))), "cert_chain": entries})
}

async fn ask(answer: &Value) -> (Result<Box<dyn ParsedEvidence>, EvidenceError>, Server) {
    let answer = answer.to_string().into_bytes();
    let server = Server::start(move |_| Reply::Ok(answer.clone()));
    (KataAgent::at(&server.url).unwrap().evidence(b"a key", Some(&[7; 32])).await, server)
}

async fn signed_report_is_rebuilt_from_json_fields(origin: Origin) {
    for (name, kinds) in [("genoa", ["VCEK", "ASK", "ARK"]), ("vlek", ["VLEK", "ASK", "ARK"])] {
        let name = origin.name(name);
        let (document, server) = ask(&agent_response(&name, kinds)).await;
        let evidence: attestation::Caci = document.unwrap().downcast().unwrap();
        assert_eq!(evidence.report, genuine(&format!("{name}/report.bin")));
        Verifier::new(0).verify(&evidence, &mut Trail::new()).unwrap();
        let [request] = &server.requests()[..] else { panic!("one request") };
        let bound = URL_SAFE_NO_PAD.encode(report_data_of(b"a key", Some(&[7; 32])));
        assert_eq!(request.line, format!("GET /aa/evidence?runtime_data={bound}&encoding=base64"));
    }
}
test_each_origin!(async signed_report_is_rebuilt_from_json_fields);

async fn evidence_without_certificates_is_accepted(origin: Origin) {
    let mut without = agent_response(&origin.name("genoa"), ["VCEK", "ASK", "ARK"]);
    without["cert_chain"] = Value::Null;
    let (document, _server) = ask(&without).await;
    assert_eq!(document.unwrap().snp_report().unwrap().1, "");
}
test_each_origin!(async evidence_without_certificates_is_accepted);

async fn malformed_responses_are_reported(origin: Origin) {
    let mut short = agent_response(&origin.name("genoa"), ["VCEK", "ASK", "ARK"]);
    short["attestation_report"]["measurement"] = json!([1]);
    let quote = json!({"quote": "AA==", "cc_eventlog": null});
    for (answer, source, cause) in [
        (short, "invalid evidence from the guest", "fields with the wrong sizes"),
        (quote, "the TDX quote", "Not enough data"),
    ] {
        let error = ask(&answer).await.0.unwrap_err().to_string();
        assert!(error.contains(source) && error.contains(cause), "{error}");
    }
}
test_each_origin!(async malformed_responses_are_reported);

#[tokio::test]
async fn disabled_evidence_api_error_includes_fix() {
    let disabled = Server::start(|_| Reply::Said(404, "x-a: b", "Attestation Feature Not Enabled"));
    let error = KataAgent::at(&disabled.url).unwrap().evidence(b"k", None).await.unwrap_err().to_string();
    for part in
        ["/aa/evidence", "Attestation Feature Not Enabled", "agent.guest_components_rest_api=all", "kernel_params"]
    {
        assert!(error.contains(part), "{part}: {error}");
    }
}

/// The mock's error responses are those of older guest-components versions, which accept only text as runtime data
/// (`api-server-rest/src/aa.rs` and `attestation-agent/attester/src`).
#[tokio::test]
async fn text_only_guest_error_includes_fix() {
    for (status, said) in [
        (405, ""),
        (500, "SNP Attester: Report data must be no more than 64 bytes"),
        (500, "Invalid data length: expected 64 bytes, got 86 (too large)"),
    ] {
        let earlier = Server::start(move |_| Reply::Said(status, "x-a: b", said));
        let agent = KataAgent::at(&earlier.url).unwrap();
        let error = agent.evidence(b"k", None).await.unwrap_err().to_string();
        assert!(error.contains("encoding=base64 (Kata 4.0.0"), "{error}");
        assert!(error.contains(said), "{error}");
    }
}
