//! The options that say where a grant's key and file are, and whether a trusted host can receive the key.

use std::path::PathBuf;

use owner_services::{Endpoint, Store};
use tasks::{
    data::{
        owner_store::require_owner_tokens,
        services::{KeyChoices, LocationChoices, Placement, ServiceChoices},
    },
    error::{Result, argument},
};

use super::kek_options::{KekOptions, invalid, read_ca};
use crate::context::{Context, Session};

/// The options of `cgs data grant` that concern the owner's services.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ServiceOptions {
    #[command(flatten)]
    key: KeyOptions,
    #[command(flatten)]
    location: LocationOptions,
}

/// The options that say who holds and receives the key.
#[derive(Debug, Default, clap::Args)]
pub(super) struct KeyOptions {
    /// Also release the key to a trusted host that the contract's policy lists. No hardware protects your data from
    /// the operator of such a host
    #[arg(long, conflicts_with = "no_trusted_host")]
    allow_trusted_host: bool,
    /// Withdraw a previous --allow-trusted-host
    #[arg(long)]
    no_trusted_host: bool,
    /// Store the data key in the service, although a previous grant kept it in your key service
    #[arg(long, conflicts_with_all = ["vault", "key_vault"])]
    key_in_service: bool,

    #[command(flatten)]
    kek: KekOptions,
}

impl ServiceOptions {
    pub(super) async fn choices(&self, contract: &str, session: &Session, context: &Context) -> Result<ServiceChoices> {
        Ok(ServiceChoices {
            location: self.location.choices()?,
            key: self.key.choices(contract, session, context).await?,
        })
    }
}

/// The options that say where clean rooms find the encrypted file.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Storage options")]
struct LocationOptions {
    /// Name of the encrypted file in your profile's store [default: the name of the granted file]
    #[arg(long, value_name = "NAME")]
    object: Option<String>,
    /// HTTPS address of the encrypted file, instead of your profile's store. It can have a signature in its query
    /// string
    #[arg(long, value_name = "URL", conflicts_with_all = ["object", "job_outputs"])]
    url: Option<String>,
    /// The CA certificate for --url, if the server is not publicly trusted
    #[arg(long, value_name = "FILE", requires = "url")]
    url_ca: Option<PathBuf>,
    /// Name no storage in the grant, so that the clean room's host must supply the file
    #[arg(long, conflicts_with_all = ["object", "url", "job_outputs"])]
    no_store: bool,
    #[command(flatten)]
    outputs: OutputOptions,
}

#[derive(Debug, Default, clap::Args)]
pub(super) struct OutputOptions {
    /// Let jobs that you approve store their encrypted outputs in the folder job-outputs of your store. The contract's
    /// parties will see the folder's address
    #[arg(long, conflicts_with = "no_job_outputs")]
    job_outputs: bool,
    /// Withdraw a previous --job-outputs
    #[arg(long)]
    no_job_outputs: bool,
}

impl KeyOptions {
    pub(super) async fn choices(&self, contract: &str, session: &Session, context: &Context) -> Result<KeyChoices> {
        let mut kek = None;
        if self.kek.is_given() {
            let identity = require_owner_tokens(session, contract).await;
            let setup = tasks::data::key_services::remembered(context.profiles()?, &session.profile, contract)?;
            kek = self.kek.read_after(setup, identity?.as_ref())?;
        }
        Ok(KeyChoices {
            trusted_host: switch(self.allow_trusted_host, self.no_trusted_host),
            in_service: self.key_in_service,
            kek,
        })
    }
}

impl LocationOptions {
    fn choices(&self) -> Result<LocationChoices> {
        let placement = match (&self.url, &self.object) {
            (Some(url), _) => {
                let ca = read_ca(self.url_ca.as_deref())?;
                let (folder, file) = split_url(url)?;
                let url = Endpoint::new(&folder, ca.as_deref()).map_err(invalid("--url"))?;
                Placement::Published(Store::Https { url }, file)
            }
            (_, Some(object)) => Placement::Object(object.clone()),
            _ if self.no_store => Placement::Declined,
            _ => Placement::AsBefore,
        };
        Ok(LocationChoices { placement, job_outputs: self.outputs.choice() })
    }
}

impl OutputOptions {
    pub(super) fn choice(&self) -> Option<bool> {
        switch(self.job_outputs, self.no_job_outputs)
    }
}

fn switch(on: bool, off: bool) -> Option<bool> {
    (on || off).then_some(on)
}

/// Splits a file's URL into its folder's URL, which keeps the query string, and the file's name.
fn split_url(url: &str) -> Result<(String, String)> {
    let endpoint = Endpoint::new(url, None).map_err(invalid("--url"))?;
    let mut folder = endpoint.url().clone();
    let (path, file) = endpoint.url().path().rsplit_once('/').unwrap_or_default();
    if file.is_empty() || file.contains('%') {
        return Err(argument!(
            "--url: {endpoint} must end with the name of the encrypted file, without spaces or other escaped characters"
        ));
    }
    folder.set_path(path);
    Ok((folder.into(), file.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_url_keeps_its_query_string_out_of_the_file_name() {
        let (folder, file) = split_url("https://store.example/a/patients.age?sig=x/y").unwrap();
        assert_eq!((&*folder, &*file), ("https://store.example/a?sig=x/y", "patients.age"));
        let refused = split_url("https://store.example/a/?sig=hunter2").unwrap_err();
        assert!(!refused.to_string().contains("hunter2"), "{refused}");
    }
}
