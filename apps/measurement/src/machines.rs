//! Computes the claims that self-hosted machines will attest to, so that members can vote on them before the first
//! machine starts.
//!
//! | | Measures | Claim |
//! |---|---|---|
//! | [`Guest`] | a virtual machine's firmware, kernel, initrd and command line | `x-ms-sevsnpvm-launchmeasurement` |
//! | [`GuestImage`] | a [`Guest`] that boots one of cgs's own images | `x-ms-sevsnpvm-launchmeasurement` |
//! | [`Pod`] | the policy in a Kubernetes pod's annotation | `x-ms-sevsnpvm-hostdata` |
//!
//! [`PodSpec`] provides the other guest properties that a pod manifest determines, such as the number of vCPUs.

mod ec2;
mod firmware;
mod guest;
mod guest_image;
mod pod;
mod qemu;
mod spec;

pub use guest::{Guest, Hypervisor};
pub use guest_image::{GuestImage, GuestRole};
pub use pod::{Platform, Pod};
pub use qemu::{PortForward, QemuLaunch};
pub use spec::PodSpec;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("cannot read {file}: {source}")]
    Read { file: String, source: std::io::Error },
    /// The firmware does not support this way of launching a guest.
    #[error("{file} is not valid SEV-SNP guest firmware: {why}")]
    Firmware {
        /// Path of the firmware file.
        file: String,
        why: String,
    },
    /// A guest image's manifest is invalid, or does not match the image's files.
    #[error("{file}: {why}")]
    Manifest {
        /// Path of the manifest.
        file: String,
        why: String,
    },
    #[error("{0}")]
    Setting(String),
    /// The pod's policy is missing, ambiguous or invalid.
    #[error("{0}")]
    Pod(String),
}

impl Error {
    fn unreadable(file: &std::path::Path, source: std::io::Error) -> Self {
        Self::Read { file: file.display().to_string(), source }
    }
}

pub type Result<T> = std::result::Result<T, Error>;
