//! Where an owner's services get the keys that verify the clean rooms' tokens.
//!
//! An old disk of the service still publishes its old token key, which the founder may have been able to read, under the
//! same service certificate. cgs therefore hands the owner's services the keys that it has verified, and lets them
//! fetch keys from the service or another party only if the owner accepts that risk (D63).

use std::path::PathBuf;

use client::TokenKeys;
use tasks::error::{Result, bail};

use crate::{
    commands::oidc::write_site,
    context::{Context, Session},
};

#[derive(Debug, clap::Args)]
pub(super) struct KeyOptions {
    /// Make Vault fetch the token signing keys from the issuer URL, instead of storing them
    #[arg(long, requires = "vault")]
    keys_from_issuer: bool,
    /// Write the verified token signing keys to this directory, which you publish at the issuer URL. Use this only if
    /// you alone control that URL
    #[arg(long, value_name = "DIR")]
    host_keys: Option<PathBuf>,
}

/// The services that verify tokens.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verifiers {
    pub(super) has_vault: bool,
    /// Whether AWS, Azure or MinIO is used, which can only fetch keys from the issuer URL.
    pub(super) has_cloud: bool,
}

impl KeyOptions {
    /// Checks where `verifiers` would get their keys, and writes the key set if the owner hosts it. Returns the keys to
    /// store in Vault, or `None` if Vault fetches them.
    pub(super) async fn prepare(
        &self,
        contract: &str,
        issuer: &str,
        verifiers: Verifiers,
        session: &Session,
        context: &Context,
    ) -> Result<Option<TokenKeys>> {
        let is_served = |url: &str| issuer.strip_prefix(url).is_some_and(|path| path.starts_with('/'));
        if self.host_keys.is_some() && session.connection().urls().any(is_served) {
            bail!(
                "--host-keys: the issuer URL {issuer} is an address of the service, so you cannot host its keys. \
                 Propose a URL that you control: cgs oidc issuer set URL --vote"
            );
        }
        let pins_vault = verifiers.has_vault && !self.keys_from_issuer;
        if (verifiers.has_cloud || self.keys_from_issuer) && self.host_keys.is_none() {
            session.check_token_key_source(issuer)?;
        }
        if !pins_vault && self.host_keys.is_none() {
            return Ok(None);
        }
        let keys = session.verified_token_keys(contract).await?;
        if let Some(directory) = &self.host_keys {
            write_site(directory, issuer, &keys.key_set, session).await?;
            context.note(format!(
                "written: the token signing keys to {}. Publish this directory at {issuer} before you run the script",
                directory.display()
            ));
        }
        session.record_pinned_token_keys(contract, &keys)?;
        Ok(pins_vault.then_some(keys))
    }
}
