//! Computes the claims that self-hosted machines will attest to, so that members can vote on them before the first
//! machine starts.
//!
//! | | Measures | Claim |
//! |---|---|---|
//! | [`Guest`] | a virtual machine's firmware, kernel, initrd and command line | `x-ms-sevsnpvm-launchmeasurement` |
//! | [`Pod`] | the policy in a Kubernetes pod's annotation | `x-ms-sevsnpvm-hostdata` |
//!
//! [`PodSpec`] provides the other guest properties that a pod manifest determines, such as the number of vCPUs.

mod firmware;
mod guest;
mod pod;
mod spec;

pub use guest::{Guest, Hypervisor};
pub use pod::{Platform, Pod};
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
    #[error("{0}")]
    Setting(String),
    /// The pod's policy is missing, ambiguous or invalid.
    #[error("{0}")]
    Pod(String),
}

pub type Result<T> = std::result::Result<T, Error>;
