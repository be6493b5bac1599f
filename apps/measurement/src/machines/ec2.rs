//! Launch measurements of guests on Amazon EC2.
//!
//! EC2 starts each vCPU with 0x600 in RDX, whereas version 8 of the `sev` crate assumes 0. This module lets that crate
//! measure the guest's memory, and then adds the corrected state of each vCPU.

use sev::{
    error::MeasurementError,
    measurement::{
        ovmf::OVMF,
        snp::{SnpLaunchDigest, SnpMeasurementArgs, snp_calc_launch_digest},
        vmsa::{VMMType, VMSA},
    },
};

const INITIAL_RDX: u64 = 0x600;
/// Offset of RDX in a vCPU's save area (AMD64 Architecture Programmer's Manual, volume 2, appendix B).
const RDX_OFFSET: usize = 0x310;

// Fields of `PAGE_INFO` for a save area (SEV-SNP Firmware ABI Specification, `SNP_LAUNCH_UPDATE`).
const PAGE_INFO_LENGTH: u16 = 0x70;
const PAGE_TYPE: u8 = 2;
const GUEST_ADDRESS: u64 = 0xFFFF_FFFF_F000;

/// Returns the launch digest of a guest on EC2.
pub(super) fn launch_digest(arguments: SnpMeasurementArgs<'_>) -> Result<SnpLaunchDigest, MeasurementError> {
    let reset_address = OVMF::new(arguments.ovmf_file.clone())?.sev_es_reset_eip()?;
    let state = VMSA::new(reset_address.into(), arguments.vcpu_type, VMMType::EC2, None, arguments.guest_features);
    let save_areas = state.pages(arguments.vcpus as usize)?;
    // The vCPUs are measured last, so a guest without any yields the digest of the memory alone.
    let mut digest: Vec<u8> = snp_calc_launch_digest(SnpMeasurementArgs { vcpus: 0, ..arguments })?.try_into()?;
    for mut save_area in save_areas {
        for (byte, value) in save_area.iter_mut().skip(RDX_OFFSET).zip(INITIAL_RDX.to_le_bytes()) {
            *byte = value;
        }
        digest = extend(&digest, &save_area);
    }
    digest.as_slice().try_into()
}

/// Returns the launch digest after the firmware has measured one more save area.
fn extend(digest: &[u8], save_area: &[u8]) -> Vec<u8> {
    let sha384 = |data: &[u8]| crypto::Hash::Sha384.digest(data);
    let page_info = [
        digest,
        &sha384(save_area),
        &PAGE_INFO_LENGTH.to_le_bytes(),
        // The page is not part of a migration image, and grants no permissions to other VMPLs.
        &[PAGE_TYPE, 0, 0, 0, 0, 0],
        &GUEST_ADDRESS.to_le_bytes(),
    ];
    sha384(&page_info.concat())
}
