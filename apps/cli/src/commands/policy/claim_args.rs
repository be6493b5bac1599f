//! The options from which `cgs policy propose` and `cgs policy replace` read claims.

use std::path::PathBuf;

use ::attestation::EvidenceKind;
use clap::builder::{PossibleValue, PossibleValuesParser};
use tasks::policies::plan::ClaimOrigin;

use crate::commands::attestation::SupportingFiles;

/// The claims of a policy, with what their evidence needs.
#[derive(Debug, clap::Args)]
pub(super) struct Claims {
    #[command(flatten)]
    pub(super) source: ClaimSource,
    /// Name of the trusted host's operator, which appears in votes, tokens, results and audits
    #[arg(long, value_name = "NAME")]
    pub(super) operator: Option<String>,
    #[command(flatten)]
    pub(super) beside: SupportingFiles,
}

impl Claims {
    pub(super) fn origin(&self) -> ClaimOrigin {
        if self.source.file.is_some() { ClaimOrigin::File } else { ClaimOrigin::Derived }
    }
}

/// Sources of claims.
#[derive(Debug, Default, clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct ClaimSource {
    /// JSON file that lists the allowed values for each claim; use `-` to read from standard input
    #[arg(long, short, value_name = "FILE")]
    pub(super) file: Option<PathBuf>,
    /// Host data, as 64 hexadecimal digits
    #[arg(long, value_name = "HEX")]
    pub(super) host_data: Option<String>,
    /// Compute the host data from this container policy, given as text, as base64 or inside a template
    #[arg(long, value_name = "FILE")]
    pub(super) container_policy: Option<PathBuf>,
    /// Evidence from a clean room that you have reviewed, in any format that `cgs attestation verify` accepts
    #[arg(long, value_name = "FILE")]
    pub(super) evidence: Option<PathBuf>,
    /// Publisher's signed statement for the software, including a ledger receipt
    #[arg(long, value_name = "FILE")]
    pub(super) statement: Option<PathBuf>,
    /// Public key of the operator of a machine without a TEE, from `cgs room keygen`. No hardware protects the data
    #[arg(long, value_name = "FILE", requires = "operator")]
    pub(super) trusted_host: Option<PathBuf>,
}

/// Returns an argument parser for the kinds of evidence that attestation policies can admit.
pub(super) fn evidence_kind_parser() -> PossibleValuesParser {
    let kinds = EvidenceKind::of_policies().map(|kind| PossibleValue::new(kind.name).help(kind.summary));
    PossibleValuesParser::new(kinds)
}
