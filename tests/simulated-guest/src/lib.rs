//! A simulated SEV-SNP guest, so that tests can run unmodified nodes and sidecars without the hardware.
//!
//! | Part | Type | Source |
//! |---|---|---|
//! | The processor's firmware | [`Chip`] | AMD 56860, "SEV Secure Nested Paging Firmware ABI" |
//! | `/dev/sev-guest` and configfs-tsm | [`GuestFiles`] | `drivers/virt/coco` in Linux 6.12 |
//! | What each platform's host provides | [`Profile`] | `docs/reference/sev-snp.md` |
//! | An Azure VM's paravisor and virtual TPM | [`record_azure_vm`] | OpenHCL; TPM 2.0 Library, part 2 |
//! | AMD's Key Distribution Service | [`KeyDistributionService`] | AMD 57230, "VCEK Certificate and KDS Interface" |
//!
//! All certificates chain to a root whose private key is in this repository. Only debug builds with the
//! `simulated-processor` feature of the `attestation` crate accept that root.

mod authority;
mod azure_vm;
mod chip;
mod chip_directory;
mod driver;
mod files;
mod fuse;
mod kds;
mod profile;
mod security_context;
#[cfg(test)]
mod tests;
mod tsm;

pub use azure_vm::record_azure_vm;
pub use chip::{Chip, Claims, KeyRequest, Refusal};
pub use chip_directory::ChipDirectory;
pub use files::{CONFIGFS, DEVICE, GuestFiles, SECURITY_CONTEXT};
pub use fuse::Mount;
pub use kds::{KeyDistributionService, Transport};
pub use profile::{GuestOptions, HostCertificates, Profile};
pub use security_context::{DEFAULT_SECURITY_POLICY, uvm_issuer};

/// The result of a step in the simulation. Errors are only ever printed.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
