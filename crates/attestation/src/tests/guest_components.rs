//! Modifications of SEV-SNP reports in the field-by-field JSON of the guest components.

use outside_samples::{Origin, test_each_origin};
use serde_json::{Value, json};

use super::{forge, samples};
use crate::{Check, guest_components::from_guest_components, snp::Family};

/// Length of the part of a report that the signature covers.
const SIGNED_BYTES: usize = 0x2a0;

/// Splits a report into fields (AMD publication 56860, `ATTESTATION_REPORT`).
pub(super) fn to_fields(report: &[u8], family: Family) -> Value {
    let bytes = |offset: usize, length: usize| &report[offset..offset + length];
    let word = |offset: usize| u32::from_le_bytes(bytes(offset, 4).try_into().unwrap());
    let long = |offset: usize| u64::from_le_bytes(bytes(offset, 8).try_into().unwrap());
    let tcb = |offset: usize| {
        let tcb = bytes(offset, 8);
        if family == Family::Turin {
            json!({"fmc": tcb[0], "bootloader": tcb[1], "tee": tcb[2], "snp": tcb[3], "microcode": tcb[7]})
        } else {
            json!({"bootloader": tcb[0], "tee": tcb[1], "snp": tcb[6], "microcode": tcb[7]})
        }
    };
    let firmware =
        |offset: usize| json!({"build": report[offset], "minor": report[offset + 1], "major": report[offset + 2]});
    json!({
        "version": word(0), "guest_svn": word(4), "policy": long(8), "family_id": bytes(0x10, 16),
        "image_id": bytes(0x20, 16), "vmpl": word(0x30), "sig_algo": word(0x34), "current_tcb": tcb(0x38),
        "plat_info": long(0x40), "key_info": word(0x48), "report_data": bytes(0x50, 64),
        "measurement": bytes(0x90, 48), "host_data": bytes(0xc0, 32), "id_key_digest": bytes(0xe0, 48),
        "author_key_digest": bytes(0x110, 48), "report_id": bytes(0x140, 32), "report_id_ma": bytes(0x160, 32),
        "reported_tcb": tcb(0x180), "cpuid_fam_id": report[0x188], "cpuid_mod_id": report[0x189],
        "cpuid_step": report[0x18a], "chip_id": bytes(0x1a0, 64), "committed_tcb": tcb(0x1e0),
        "current": firmware(0x1e8), "committed": firmware(0x1ec), "launch_tcb": tcb(0x1f0),
        "launch_mit_vector": long(0x1f8), "current_mit_vector": long(0x200),
        "signature": {"r": bytes(0x2a0, 72), "s": bytes(0x2e8, 72)},
    })
}

/// Returns the JSON pointer of every number in `value`. For an array, only the first and last elements are included.
fn number_pointers(value: &Value, pointer: &str) -> Vec<String> {
    match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, field)| number_pointers(field, &format!("{pointer}/{name}"))).collect()
        }
        Value::Array(bytes) => vec![format!("{pointer}/0"), format!("{pointer}/{}", bytes.len() - 1)],
        _ => vec![pointer.to_owned()],
    }
}

#[test]
fn modified_field_or_missing_vcek_is_rejected() {
    for family in [Family::Genoa, Family::Turin] {
        let chip = forge::ChipChainBuilder::for_vcek(family).make();
        let mut report = forge::report(family);
        // The mitigation vectors exist from version 5 on.
        report[0] = 5;
        chip.sign(&mut report);
        let fields = to_fields(&report, family);
        let to_bytes = |fields: &Value| {
            let evidence = from_guest_components(json!({ "attestation_report": fields }));
            evidence.unwrap().report
        };
        assert_eq!(to_bytes(&fields), report);
        chip.verify_signed(&report).unwrap();
        for pointer in number_pointers(&fields, "") {
            let mut modified = fields.clone();
            let number = modified.pointer_mut(&pointer).unwrap();
            *number = (number.as_u64().unwrap() ^ 1).into();
            let modified = to_bytes(&modified);
            let field = pointer.split('/').nth(1).unwrap();
            let changes_signed_bytes = modified[..SIGNED_BYTES] != report[..SIGNED_BYTES];
            assert_eq!(changes_signed_bytes, field != "signature", "{family} {pointer}");
            // Report fields that must match the chip's certificate are compared with the certificate before the
            // signature is verified, so changing them can fail an earlier check.
            let earlier_check = match field {
                "reported_tcb" => Some(Check::ChainTcb),
                "cpuid_fam_id" | "cpuid_mod_id" => Some(Check::ChainFamily),
                "chip_id" => Some(Check::ChainChipId),
                _ => None,
            };
            let check = chip.verify_signed(&modified).expect_err(&pointer).check;
            assert!(check == Check::ReportSignature || Some(check) == earlier_check, "{family} {pointer}: {check:?}");
        }
    }
}

fn report_without_a_processor_certificate_is_rejected(origin: Origin) {
    let fields = to_fields(&samples::bare(origin, "genoa").report, Family::Genoa);
    for chain in [Value::Null, json!([{ "cert_type": "ASK", "data": [] }])] {
        let evidence = from_guest_components(json!({ "attestation_report": fields, "cert_chain": chain })).unwrap();
        let rejection = samples::verify(&evidence).unwrap_err();
        assert_eq!(rejection.check, Check::ChainCount);
    }
}
test_each_origin!(report_without_a_processor_certificate_is_rejected);

#[test]
fn lone_vcek_is_completed_with_built_in_authorities() {
    let genuine = samples::container("encryption");
    let chip = crypto::certificates_from_pem(&genuine.chain).unwrap().remove(0);
    let evidence = from_guest_components(json!({
        "attestation_report": to_fields(&genuine.report, Family::Milan),
        "cert_chain": [{ "cert_type": "VCEK", "data": chip.der() }],
    }));
    samples::verify(&evidence.unwrap()).unwrap();
}
