//! Selects the evidence with which a clean room attests.

use std::path::{Path, PathBuf};

use attestation::statement::{MAX_STATEMENTS, Statement};
use sidecar::Credentials;

use crate::{
    error::{Result, argument, usage},
    machine::EvidenceSourceArgs,
    statement, unless_empty,
};

/// Options for a clean room's evidence.
#[derive(Debug, clap::Args)]
#[command(mut_args(unless_empty))]
pub struct EvidenceArgs {
    /// Read evidence and its key from this file instead of the hardware; for testing only
    #[arg(long, env = "attestationReport", value_name = "FILE")]
    attestation_report: Option<PathBuf>,
    /// Run on a trusted host without a TEE, and sign evidence with this operator key from `cgs room keygen`. No
    /// hardware protects the data
    #[arg(long, env = "ccrgovTrustedHostKey", value_name = "FILE", conflicts_with = "attestation_report")]
    pub trusted_host_key: Option<PathBuf>,
    /// Publisher's signed statement for this clean room's software, including a ledger receipt. Required by policies
    /// that allow software by publisher; can be given up to 4 times
    #[arg(long = "software-statement", env = "ccrgovSoftwareStatements", value_name = "FILE", value_delimiter = ',')]
    software_statements: Vec<PathBuf>,
    /// Directory that contains test evidence at encryption/attestation.json, as in ccr-governance images
    #[arg(long, env = "INSECURE_VIRTUAL_DIR", hide = true)]
    insecure_virtual_dir: Option<PathBuf>,
    #[command(flatten)]
    machine: EvidenceSourceArgs,
}

impl EvidenceArgs {
    /// Returns credentials with the selected evidence, which by default comes from this machine's hardware.
    pub fn credentials(&self) -> Result<Credentials> {
        self.select(None)
    }

    /// Like [`Self::credentials`], but uses this operator key unless the options select other evidence.
    pub fn credentials_or_trusted_host(&self, key: &Path) -> Result<Credentials> {
        self.select(Some(key))
    }

    fn select(&self, default_key: Option<&Path>) -> Result<Credentials> {
        let in_directory = |directory: &PathBuf| directory.join("encryption/attestation.json");
        let canned = self.attestation_report.clone();
        let canned = canned.or_else(|| self.insecure_virtual_dir.as_ref().map(in_directory));
        self.complete(|| match (&self.trusted_host_key, canned) {
            (Some(key), _) => Credentials::trusted_host(key),
            (None, Some(file)) => Credentials::canned(&file),
            (None, None) => default_key.map_or_else(|| self.machine.credentials(), Credentials::trusted_host),
        })
    }

    /// Creates credentials, and adds the options that apply to every kind of authentication.
    pub(crate) fn complete(&self, create: impl FnOnce() -> sidecar::Result<Credentials>) -> Result<Credentials> {
        if self.software_statements.len() > MAX_STATEMENTS {
            return Err(argument!(
                "--software-statement was given {} times, but the service accepts at most {MAX_STATEMENTS}",
                self.software_statements.len()
            ));
        }
        for file in &self.software_statements {
            Statement::from_bytes(&statement::read(file)?).map_err(|why| usage!("{}: {why}", file.display()))?;
        }
        let credentials = create()?.with_skr_port(self.machine.skr_port);
        Ok(credentials.with_software_statements(self.software_statements.clone()))
    }
}
