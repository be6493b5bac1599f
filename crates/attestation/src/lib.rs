//! Verification of attestation evidence.
//!
//! A *verifier* takes a machine's evidence, along with the certificates and endorsements for its CPU and firmware. It
//! returns either the verified claims or a [`Rejection`], which reports the failed [`Check`] with the expected and
//! actual values.
//!
//! | Evidence | Verifier | Specification |
//! |---|---|---|
//! | AMD SEV-SNP report with its certificate chain | [`snp`] | AMD 56860, "SEV Secure Nested Paging Firmware ABI" |
//! | Intel TDX quote with its collateral | [`tdx`] | Intel TDX DCAP Quoting Library API |
//! | AWS Nitro attestation document | `nitro` | AWS Nitro Enclaves NSM API, `attestation_process.md` |
//! | Reports from NVIDIA GPUs attached to any of these machines | `gpu` | DMTF DSP0274, "SPDM"; NVIDIA's attestation SDK |
//! | Token from a third-party verifier that has checked the evidence | `verifier_token` | JWT (RFC 7519), EAT (RFC 9711) |
//! | Token from the operator of a trusted host, which has no TEE | [`TrustedHost`] | JWT (RFC 7519) |
//! | HCL report and virtual TPM quote from an Azure confidential VM (SEV-SNP or TDX) | [`cvm`] | TPM 2.0 Library, part 2; OpenHCL |
//! | Utility VM endorsement for Azure confidential containers | [`uvm`] | COSE (RFC 9052), [`did`] |
//! | Signed software statement, registered in a transparency ledger | [`statement`] | SCITT architecture, COSE Receipts |
//!
//! [`EvidenceKind`] is the registry of evidence kinds and parses evidence. [`Verifier`] verifies it and returns
//! [`Proven`]. That result contains the claims to compare with a [`policy`], the [`Bound`] key, and the evidence's
//! [identity](Proven::identity).
//!
//! This crate does not use the clock, the file system or the network, and only signing evidence needs randomness.
//! Intel and AWS evidence, and tokens, are evaluated as of the time at which they were issued. The validity periods of
//! AMD and NVIDIA certificates are not checked (D30), because their devices sign for years and minimum firmware
//! versions are used instead of revocation.

#![warn(missing_docs)]
#![cfg_attr(not(feature = "simulated-roots"), allow(dead_code, unused_imports))]

mod binding;
mod bytes;
mod cache;
mod check;
pub mod claims;
pub mod cvm;
pub mod did;
mod encoding;
mod gpu;
mod guest_components;
mod kinds;
mod nitro;
mod path_validation;
pub mod pins;
pub mod policy;
pub mod simulated;
pub mod snp;
pub mod statement;
pub mod tdx;
#[cfg(test)]
mod tests;
pub mod uvm;
mod verifier;
mod verifier_token;

pub use binding::{BindingError, Bound, quote_nonce_of, report_data_of};
pub use check::{Check, Rejection, Result, Trail};
pub use claims::Claims;
pub use guest_components::{any_from_guest_components, complete_chain, from_guest_components, host_certificate};
pub use kinds::{
    ClaimForm, EvidenceKind, ParsedEvidence, Platform, Proven,
    container::Caci,
    gpu::{check_gpu_references, gpu_reference_names, with_gpus},
    machine::Cvm,
    nitro::Nitro,
    process::Virtual,
    tdx::Tdx,
    tdx_machine::TdxCvm,
    trusted_host::{TrustedHost, TrustedOperator},
    verifier_token::VerifierToken,
};
pub use verifier::{RunsAsVirtual, Verifier};
pub use verifier_token::trusted_verifiers;
