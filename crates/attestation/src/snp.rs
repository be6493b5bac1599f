//! AMD SEV-SNP attestation: a guest report signed by the CPU, and the certificate chain to AMD's root.
//!
//! Sources: AMD 56860, "SEV Secure Nested Paging Firmware ABI Specification" (the report), and AMD 57230, "VCEK
//! Certificate and KDS Interface Specification" (the certificates). Like CCF, this module also requires debugging and
//! migration agents to be disabled.

pub(crate) mod authorities;
mod chain;
mod processor;
mod report;
mod verify;

pub use chain::Chain;
pub use processor::{ACCEPTS_SIMULATED_PROCESSOR, ChipKey, Family};
pub use report::{GuestPolicy, Report, SIZE, Tcb};
pub(crate) use verify::checks;
#[cfg(test)]
pub(crate) use verify::verify_against_chain;
pub use verify::{ChainCache, Evidence, REPORT_CHECKS, Verified, verify};
