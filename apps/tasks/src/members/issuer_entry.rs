//! A token issuer, as `cgs jwt-issuer` and `consortium.yaml` describe it.

use std::path::PathBuf;

use crate::error::{Result, bail};

/// What the members agree on about an issuer.
#[derive(Debug, clap::Args)]
pub struct IssuerEntry {
    /// A file containing the issuer's JSON Web Key Set: {"keys": [...]}
    #[arg(long, value_name = "FILE", required_unless_present = "auto_refresh")]
    pub jwks: Option<PathBuf>,
    /// Refresh the issuer's keys periodically
    #[arg(long, requires = "ca_bundle")]
    pub auto_refresh: bool,
    /// The CA bundle used to verify the issuer's TLS certificate
    #[arg(long, value_name = "NAME")]
    pub ca_bundle: Option<String>,
    /// Accept tokens with this `aud` claim (can be repeated). For a new issuer, pass either this option or
    /// --any-audience
    #[arg(long = "audience", value_name = "AUDIENCE")]
    pub audiences: Vec<String>,
    /// Accept tokens for any audience. This allows other services to replay their users' tokens against this service
    #[arg(long, conflicts_with = "audiences")]
    pub any_audience: bool,
}

impl IssuerEntry {
    /// Returns an error if the service would be unable to fetch the issuer's keys automatically.
    pub fn check(&self, issuer: &str) -> Result {
        if self.auto_refresh && !issuer.starts_with("https://") {
            bail!("{issuer:?} must start with https:// for the service to fetch its keys");
        }
        Ok(())
    }
}
