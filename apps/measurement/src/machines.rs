//! Computes what machines of one's own will prove, so that members can vote for it before the first machine starts.
//!
//! | | Measures | Claim |
//! |---|---|---|
//! | [`Guest`] | firmware, kernel, initial file system and command line of a virtual machine | `x-ms-sevsnpvm-launchmeasurement` |
//! | [`Pod`] | the policy in the annotation of a Kubernetes pod | `x-ms-sevsnpvm-hostdata` |
//!
//! [`PodSpec`] has what else the manifest of a pod decides about its guest, such as the number of its processors.

mod firmware;
mod guest;
mod pod;
mod spec;

pub use guest::{Guest, Hypervisor};
pub use pod::{Platform, Pod};
pub use spec::PodSpec;

/// The reason why something cannot be measured.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file cannot be read.
    #[error("cannot read {file}: {source}")]
    Read {
        /// The file.
        file: String,
        /// The reason.
        source: std::io::Error,
    },
    /// The firmware does not support this kind of start.
    #[error("{file} is not valid SEV-SNP guest firmware: {why}")]
    Firmware {
        /// The file.
        file: String,
        /// The reason.
        why: String,
    },
    /// A setting of the machine.
    #[error("{0}")]
    Setting(String),
    /// The pod has no policy, or several, or an invalid one.
    #[error("{0}")]
    Pod(String),
}

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;
