//! Claims from verified evidence, named as in clean room policies.

use std::collections::BTreeMap;

use serde_json::Value;

pub use crate::kinds::{
    container::{
        CONTAINER_REPORT_KNOWN, HOST_DATA, LAUNCH_MEASUREMENT, NO_HOST_DATA, UVM_FEED, UVM_ISSUER,
        add_endorsement_ledgers, endorsement_in, of_snp,
    },
    machine::{MACHINE_REPORT_KNOWN, PARAVISOR, PROCESSOR, of_cvm},
    process::of_virtual,
};
use crate::snp;

/// Claims by name. The values have the JSON types that policies compare against.
pub type Claims = BTreeMap<String, Value>;

/// Returns the platform firmware versions, sorted by name. The names are the ones that Microsoft Azure Attestation
/// uses.
pub(crate) fn firmware_versions(verified: &snp::Verified) -> [(&'static str, u8); 4] {
    let tcb = verified.tcb();
    [
        ("bootloader-svn", tcb.boot_loader()),
        ("microcode-svn", tcb.microcode()),
        ("snpfw-svn", tcb.snp()),
        ("tee-svn", tcb.tee()),
    ]
}
