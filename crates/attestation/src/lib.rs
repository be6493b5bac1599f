//! Verification of attestation evidence.
//!
//! A *verifier* takes the evidence of a machine, with the certificates and endorsements of its processor and firmware.
//! It returns the proven claims, or a [`Rejection`] with the failed [`Check`], the expected and the actual value.
//!
//! | evidence | verifier | source |
//! |---|---|---|
//! | AMD SEV-SNP report with its certificate chain | [`snp`] | AMD 56860, "SEV Secure Nested Paging Firmware ABI" |
//! | Intel TDX quote with its collateral | [`tdx`] | Intel TDX DCAP Quoting Library API |
//! | attestation document of AWS Nitro | `nitro` | AWS Nitro Enclaves NSM API, `attestation_process.md` |
//! | reports of NVIDIA GPUs beside any of these machines | `gpu` | DMTF DSP0274, "SPDM"; NVIDIA's attestation SDK |
//! | token of a verifier that has seen the evidence | `verifier_token` | JWT (RFC 7519), EAT (RFC 9711) |
//! | Azure confidential virtual machine on either processor: HCL report, quote of its virtual TPM | [`cvm`] | TPM 2.0 Library, part 2; OpenHCL |
//! | endorsement of the utility VM of Azure's containers | [`uvm`] | COSE (RFC 9052), [`did`] |
//! | signed statement about software, registered by a transparency ledger | [`statement`] | SCITT architecture, COSE Receipts |
//!
//! [`EvidenceKind`] is the table of the kinds of evidence, and parses it; [`Document`] is the same evidence as a value.
//! [`Verifier`] verifies it. [`Proven`] contains the claims, which a [`policy`] compares, the key that is [`Bound`], and
//! the [identity](Proven::identity) of the evidence.
//!
//! This crate reads neither clock nor files nor network, and only [`simulated`] machines need randomness. Evidence of Intel and AWS,
//! and tokens, are judged as of the time at which they were issued. Validity dates of the certificates of AMD and NVIDIA are not
//! checked (D30): their devices sign for years, and minimum firmware versions take the place of revocation.

#![warn(missing_docs)]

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
pub use guest_components::{any_from_guest_components, from_guest_components, host_certificate};
pub use kinds::{
    ClaimForm, Document, EvidenceKind, ParsedEvidence, Platform, Proven,
    container::Caci,
    gpu::{check_gpu_references, gpu_reference_names, with_gpus},
    machine::Cvm,
    nitro::Nitro,
    process::Virtual,
    tdx::Tdx,
    tdx_machine::TdxCvm,
    verifier_token::VerifierToken,
};
pub use verifier::{RunsAsVirtual, Verifier};
pub use verifier_token::trusted_verifiers;
