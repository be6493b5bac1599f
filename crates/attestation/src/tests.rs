//! Tests that genuine evidence is accepted, and that modified or forged evidence is
//! rejected.

mod branches;
mod chain;
mod constraints;
mod documents;
mod endorsement;
mod endorsement_claims;
mod every_check;
mod forge;
mod genuine;
mod gpu;
mod gpu_verifier;
mod guest_components;
mod identity;
pub(crate) mod machine;
mod makers;
mod names;
mod nitro;
mod raw;
mod recordings;
mod report;
pub(crate) mod samples;
mod statement;
mod tdx;
mod verifier_token;
mod versions;
