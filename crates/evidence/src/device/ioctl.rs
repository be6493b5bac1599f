//! The device's three requests (AMD 56860, "MSG_REPORT_REQ" and "MSG_KEY_REQ").

use attestation::host_certificate;
use crypto::Zeroizing;
use sev::{
    error::{FirmwareError, SevError, UserApiError},
    firmware::{
        guest::{DerivedKey, Firmware, GuestFieldSelect},
        host::{CertTableEntry, CertType},
    },
};

use crate::{EvidenceError, KeyInputs, Result, table::CertificateTable};

/// Version 1 is the only version of the report request. A version 2 key request is longer than the request that Linux
/// forwards to the firmware.
const MESSAGE_VERSION: Option<u32> = Some(1);

/// The least privileged VMPL.
const MAX_VMPL: u32 = 3;

/// Returns the guest's VMPL, and a report for that VMPL.
pub(super) fn report(data: &[u8; 64]) -> Result<(u32, Vec<u8>)> {
    let mut device = open()?;
    at_own_vmpl(|vmpl| device.get_report(MESSAGE_VERSION, Some(*data), Some(vmpl)))
}

pub(super) fn host_certificates() -> Result<CertificateTable> {
    let mut device = open()?;
    let (_, (_, entries)) = at_own_vmpl(|vmpl| device.get_ext_report(MESSAGE_VERSION, None, Some(vmpl)))?;
    Ok(parse_entries(&entries.unwrap_or_default()))
}

pub(super) fn derive_key(inputs: KeyInputs) -> Result<Zeroizing<[u8; 32]>> {
    let key = open()?.get_derived_key(MESSAGE_VERSION, key_request(inputs));
    key.map(Zeroizing::new).map_err(|why| EvidenceError::DerivedKey { why: describe(&why) })
}

fn open() -> Result<Firmware> {
    Firmware::open().map_err(EvidenceError::Device)
}

/// Returns the error's message without a final full stop, so that it can be part of a longer sentence.
fn describe(why: &UserApiError) -> String {
    why.to_string().trim_end_matches('.').to_owned()
}

/// Sends a report request for each VMPL in turn, and returns the first VMPL that the firmware accepts, with its
/// response. Under an SVSM, the guest does not run at VMPL 0, and the firmware rejects more privileged levels as an
/// invalid parameter. That rejection is inside the encrypted response, so it leaves the device usable.
fn at_own_vmpl<T>(mut request: impl FnMut(u32) -> Result<T, UserApiError>) -> Result<(u32, T)> {
    let mut vmpl = 0;
    loop {
        match request(vmpl) {
            Ok(response) => return Ok((vmpl, response)),
            Err(UserApiError::FirmwareError(FirmwareError::KnownSevError(SevError::InvalidParam)))
                if vmpl < MAX_VMPL =>
            {
                vmpl += 1;
            }
            Err(why) => return Err(EvidenceError::Report { why: describe(&why) }),
        }
    }
}

/// Parses the certificates in the host's table. Malformed entries are skipped without a message, because their bytes
/// may come from elsewhere in this process's memory.
fn parse_entries(entries: &[CertTableEntry]) -> CertificateTable {
    let find = |types: &[CertType]| {
        let mut matching = entries.iter().filter(|entry| types.contains(&entry.cert_type));
        matching.find_map(|entry| host_certificate(&entry.data).ok())
    };
    CertificateTable {
        chip: find(&[CertType::VCEK, CertType::VLEK]),
        intermediate: find(&[CertType::ASK]),
        root: find(&[CertType::ARK]),
    }
}

/// Builds a key request that uses the chip's root key, never a migration agent's, and mixes in every field that
/// identifies the guest. The firmware adds the host data automatically.
fn key_request(inputs: KeyInputs) -> DerivedKey {
    const USE_MIGRATION_AGENT_KEY: bool = false;
    let mut fields = GuestFieldSelect::default();
    fields.set_guest_policy(true);
    fields.set_measurement(true);
    fields.set_tcb_version(true);
    DerivedKey::new(USE_MIGRATION_AGENT_KEY, fields, inputs.vmpl, 0, inputs.tcb, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::tests::genuine;

    #[test]
    fn key_request_selects_chip_policy_measurement_and_tcb() {
        let message = key_request(KeyInputs { tcb: 0xdb18_0000_0000_0004, vmpl: 2 });
        assert_eq!((message.get_root_key_select(), message.tcb_version, message.vmpl), (0, 0xdb18_0000_0000_0004, 2));
        // Bits 0, 3 and 5 of GUEST_FIELD_SELECT.
        assert_eq!(message.guest_field_select.0, 0b10_1001);
    }

    #[test]
    fn reports_use_most_privileged_vmpl_that_firmware_accepts() {
        const INVALID_PARAM: u32 = 0x16;
        const INVALID_GUEST: u32 = 0x10;
        for (own, status, expected, requests) in [
            (0, INVALID_PARAM, Some(0), 1),
            (2, INVALID_PARAM, Some(2), 3),
            (4, INVALID_PARAM, None, 4),
            (2, INVALID_GUEST, None, 1),
        ] {
            let mut sent = 0;
            let found = at_own_vmpl(|vmpl| {
                sent += 1;
                (vmpl >= own).then_some(()).ok_or(FirmwareError::from(status).into())
            });
            assert_eq!((found.ok().map(|(vmpl, ())| vmpl), sent), (expected, requests));
        }
    }

    #[test]
    fn host_table_entries_form_chain_and_malformed_entries_are_skipped() {
        let (_, chain) = genuine("simulated");
        let certificates = crypto::certificates_from_pem(&chain).unwrap();
        let entries = [
            CertTableEntry::new(CertType::ARK, certificates[2].der().to_vec()),
            CertTableEntry::new(CertType::ASK, certificates[1].der().to_vec()),
            CertTableEntry::new(CertType::VCEK, vec![0x30]),
            CertTableEntry::new(CertType::VLEK, certificates[0].der().to_vec()),
        ];
        assert_eq!(parse_entries(&entries).chain(), Some(chain));
        assert_eq!(parse_entries(&entries[..3]).chip, None);
        assert_eq!(parse_entries(&[]), CertificateTable::default());
    }
}
